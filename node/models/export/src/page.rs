//! `index.html`: the frame that the scripts fill, with the model's card and all licences.

use fieldmark_protocol::card::PURPOSE;
use fieldmark_protocol::release::Release;
use maud::{DOCTYPE, html};

/// The page reaches its own server alone, and takes that away too once it has its files. It is in the page because an export
/// cannot set a server's headers.
const POLICY: &str = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; connect-src 'self'; worker-src 'self'; \
                      style-src 'self'; img-src 'self'; manifest-src 'self'; form-action 'none'; base-uri 'none'";

pub(crate) struct Page<'a> {
    pub(crate) release: &'a Release,
    pub(crate) card: &'a str,
    /// Names and texts.
    pub(crate) licences: &'a [(String, String)],
}

impl Page<'_> {
    /// `scripts` is the name of their folder.
    pub(crate) fn html(&self, scripts: &str) -> String {
        let release = self.release;
        // A card may begin with a table of contents, or be as `import` wrote it.
        let is_prose = release.summary != PURPOSE && !release.summary.contains("](");
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta http-equiv="Content-Security-Policy" content=(POLICY);
                    meta http-equiv="x-dns-prefetch-control" content="off";
                    meta name="referrer" content="no-referrer";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (release.name) }
                    link rel="stylesheet" href={ (scripts) "/style.css" };
                    link rel="icon" href={ (scripts) "/icon.svg" };
                    link rel="manifest" href={ (scripts) "/app.json" };
                    script defer src={ (scripts) "/start.js" } {}
                }
                body data-state="loading" {
                    header {
                        h1 { (release.name) " " small { (release.version) } }
                        @if is_prose { p { (release.summary) } }
                    }
                    main {
                        section #loading {
                            p #status role="status" { "This page runs the model with JavaScript, and needs a web server." }
                            progress #progress aria-labelledby="status" {}
                        }
                        form #question {
                            div #inputs {}
                            button #ask { "Ask" }
                        }
                        section #answer aria-live="polite" {}
                        ul #notes {}
                    }
                    footer {
                        details #card { summary { "About this model" } (fieldmark_card::card(self.card)) }
                        details #licences {
                            summary { "Licence: " (release.license) }
                            p { "That is the model's. The page was written by Fieldmark, and holds:" }
                            @for (name, text) in self.licences {
                                details { summary { (name.trim_end_matches(".txt")) } pre { (text) } }
                            }
                        }
                    }
                }
            }
        };
        page.into_string()
    }
}
