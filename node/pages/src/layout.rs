//! The frame of every page: head, header, footer, style sheet, and the policy that keeps every script out
//! but the project's own.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use maud::{DOCTYPE, Html, ToHtml, html};
use sha2::{Digest, Sha256};

use fieldmark_protocol::text;

use crate::view::Site;

/// Renews a page when its node says that what it shows has changed.
const LIVE: &str = include_str!("live.js");
/// Finds records in the file that has it.
const COMPARISON: &str = include_str!("comparison.js");
pub(crate) const STYLE: &str = include_str!("style.css");
/// What pages with explanations have beside it.
pub(crate) const EXPLANATION_STYLE: &str = include_str!("explanation.css");

/// Seconds after which a page of something under way loads itself again.
const REFRESH_SECONDS: u32 = 10;

/// The mark: a score in the lab (hollow), the interval in the field (filled).
const ICON: &str = "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 32 32'%3E\
    %3Cpath d='M2 21h22' stroke='%230d6b54' stroke-width='2'/%3E\
    %3Crect x='6' y='17' width='14' height='8' rx='2' fill='%230d6b54'/%3E\
    %3Ccircle cx='25' cy='9' r='4.5' fill='none' stroke='%23687a72' stroke-width='2.5'/%3E%3C/svg%3E";

/// What a page is part of, which decides what it links to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PageHost {
    /// The site of a node, with other pages.
    Site(Site, Section),
    /// A file of its own.
    File,
    /// A server of models, which has no other page and knows no records.
    Server,
    /// A file about what never happened.
    Simulation,
    /// A file with records of its owner.
    Comparison,
    /// Another such file, with explanations.
    Explanation,
    /// A file with exact statistics of its owner's traffic.
    Traffic,
    /// A file with exact statistics of its owner's dataset.
    Dataset,
    /// The private console of a node, which has its own frame.
    Console,
}

impl PageHost {
    /// Whether it has no other pages beside it.
    fn is_alone(self) -> bool {
        !matches!(self, Self::Site(..))
    }

    /// Whether a running node serves it.
    pub(crate) fn is_node(self) -> bool {
        self == Self::Console || matches!(self, Self::Site(site, _) if !site.is_static)
    }
}

/// Comments around the two versions of a passage. Authors cannot write them: their text is escaped, and cards lose comments.
const ON_NODE: [&str; 2] = ["<!--node-->", "<!--/node-->"];
const OFF_NODE: [&str; 2] = ["<!--file-->", "<!--/file-->"];

/// A passage that only a running node shows, such as one about its owner's trust. Passages must not be nested.
pub(crate) fn on_node(passage: impl ToHtml) -> Html {
    let [start, end] = ON_NODE.map(Html::from_already_escaped_const);
    html! { (start) (passage) (end) }
}

/// A passage with one version for a running node and one for files.
pub(crate) fn by_host(node: impl ToHtml, file: impl ToHtml) -> Html {
    let [start, end] = OFF_NODE.map(Html::from_already_escaped_const);
    html! { (on_node(node)) (start) (file) (end) }
}

/// Names the policy under which a page was computed.
pub(crate) fn trust_policy() -> Html {
    by_host("your trust policy", "this page's trust policy")
}

/// The page with only the passages for its host.
fn select_passages(page: &str, host: PageHost) -> String {
    let ([start, end], kept) = match host.is_node() {
        true => (OFF_NODE, ON_NODE),
        false => (ON_NODE, OFF_NODE),
    };
    let outside = page
        .split(start)
        .map(|part| part.split_once(end).map_or(part, |(_, after)| after));
    kept.iter().fold(outside.collect(), |page: String, comment| {
        page.replace(comment, "")
    })
}

/// The part of the site a page belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Section {
    Models,
    Tasks,
    Challenges,
    Campaigns,
    Other,
}

/// A section that screen readers name by its heading.
pub(crate) struct Region<'a> {
    id: &'static str,
    title: &'a str,
}

impl<'a> Region<'a> {
    pub(crate) fn new(id: &'static str, title: &'a str) -> Self {
        Self { id, title }
    }

    pub(crate) fn around(self, body: Html) -> Html {
        html! { section aria-labelledby=(self.id) { h2 id=(self.id) { (self.title) } (body) } }
    }
}

/// A whole document.
pub(crate) struct Document<'a> {
    pub(crate) title: &'a str,
    pub(crate) host: PageHost,
    /// Whether it loads itself again where scripts are off.
    pub(crate) refreshes: bool,
    /// Where the node says by server-sent events that the page has changed.
    pub(crate) live: Option<&'a str>,
    pub(crate) body: Html,
}

impl Document<'_> {
    /// Renders a page that does not update itself.
    pub(crate) fn fixed(title: &str, host: PageHost, body: Html) -> Html {
        Document {
            title,
            host,
            refreshes: false,
            live: None,
            body,
        }
        .render()
    }

    /// The document. Characters that turn the direction of text are left out: in a name they make it look like another.
    pub(crate) fn render(&self) -> Html {
        self.render_described("")
    }

    /// The document with a description for link previews.
    pub(crate) fn render_described(&self, description: &str) -> Html {
        let page = select_passages(&self.page(description).into_string(), self.host);
        Html::from_already_escaped(page.replace(|c: char| text::is_obeyed(c) && !c.is_control(), ""))
    }

    fn page(&self, description: &str) -> Html {
        let live = self.live.filter(|_| self.host.is_node());
        html! {
            (DOCTYPE)
            html lang="en" {
                head { (self.head(description)) }
                @if self.host == PageHost::Console { body.console { (self.body) } } @else { body {
                    a.skip href="#main" { "Skip to content" }
                    (header(self.host))
                    @if let PageHost::Site(Site { isolation_off: true, .. }, _) = self.host {
                        div.bar { (isolation_off("Models on this node can read files and access the network \
                            with all of the node user's permissions.")) }
                    }
                    main #main data-live=[live] { (self.body) }
                    (footer(self.host))
                    @if live.is_some() { script { (Html::from_already_escaped_const(LIVE)) } }
                    @if self.host == PageHost::Comparison { script { (Html::from_already_escaped_const(COMPARISON)) } }
                } }
            }
        }
    }

    fn head(&self, description: &str) -> Html {
        let is_static = matches!(self.host, PageHost::Site(site, _) if site.is_static);
        html! {
            meta charset="utf-8";
            @if !self.host.is_node() {
                meta http-equiv="Content-Security-Policy" content=(content_security_policy_of_file(self.host));
            }
            meta name="viewport" content="width=device-width, initial-scale=1";
            meta name="color-scheme" content="light dark";
            // With this policy, browsers would send `Origin: null` with the console's forms.
            @if self.host != PageHost::Console { meta name="referrer" content="no-referrer"; }
            // Browsers otherwise resolve the hosts that a card links to, which no content security policy prevents.
            meta http-equiv="x-dns-prefetch-control" content="off";
            @if self.refreshes && !is_static {
                @if self.live.is_some() {
                    noscript { meta http-equiv="refresh" content=(REFRESH_SECONDS); }
                } @else {
                    meta http-equiv="refresh" content=(REFRESH_SECONDS);
                }
            }
            @if !description.is_empty() { meta name="description" content=(description); }
            @if is_static || !description.is_empty() {
                meta property="og:type" content="website";
                meta property="og:site_name" content="Fieldmark";
                meta property="og:title" content=(self.title);
                @if !description.is_empty() { meta property="og:description" content=(description); }
                meta name="twitter:card" content="summary";
            }
            title { (self.title) " · Fieldmark" }
            link rel="icon" href=(Html::from_already_escaped_const(ICON));
            style { (Html::from_already_escaped_const(STYLE)) }
            @if self.host == PageHost::Console { style { (Html::from_already_escaped_const(crate::console::STYLE)) } }
            @if self.host == PageHost::Explanation { style { (Html::from_already_escaped_const(EXPLANATION_STYLE)) } }
        }
    }
}

fn header(host: PageHost) -> Html {
    let current = |section| matches!(host, PageHost::Site(_, at) if at == section).then_some("page");
    html! {
        header.site {
            div.bar {
                @if host.is_alone() {
                    span.brand { (mark()) "Fieldmark" }
                } @else if !host.is_node() {
                    a.brand href="/" { (mark()) "Fieldmark" }
                    nav aria-label="Pages" { a href="/" aria-current=[current(Section::Challenges)] { "Leaderboards" } }
                } @else {
                    a.brand href="/" { (mark()) "Fieldmark" }
                    nav aria-label="Pages" {
                        a href="/#models" aria-current=[current(Section::Models)] { "Models" }
                        a href="/tasks" aria-current=[current(Section::Tasks)] { "Tasks" }
                        a href="/challenges" aria-current=[current(Section::Challenges)] { "Challenges" }
                        a href="/campaigns" aria-current=[current(Section::Campaigns)] { "Campaigns" }
                        a href="/#join" { "Join" }
                    }
                }
            }
        }
    }
}

/// Said wherever models run without isolation.
pub(crate) fn isolation_off(what_follows: &str) -> Html {
    html! { p.banner.bad role="alert" { strong { "The sandbox is disabled." } " " (what_follows) } }
}

pub(crate) fn mark() -> Html {
    html! {
        svg.mark viewBox="0 0 32 32" width="28" height="28" aria-hidden="true" {
            path.mark-line d="M2 21h22" {}
            rect.mark-bar x="6" y="17" width="14" height="8" rx="2" {}
            circle.mark-lab cx="25" cy="9" r="4.5" {}
        }
    }
}

fn footer(host: PageHost) -> Html {
    html! {
        footer.site {
            div.bar {
                p {
                    "A benchmark shows how a model performs in the lab. Fieldmark shows how it performs in production."
                    @match host {
                        PageHost::Server => " Every number here was measured by this server since it started.",
                        PageHost::Traffic => " This page has exact statistics of your traffic, without privacy noise.",
                        PageHost::Dataset => " This page has exact statistics of your dataset, without privacy noise.",
                        PageHost::Simulation => " Every number here is simulated.",
                        PageHost::Comparison | PageHost::Explanation => " This page contains raw records and predictions. \
                            Share it only with people who may see that data.",
                        _ => " Every number comes from signed records that anyone can recompute and check.",
                    }
                }
                @if host.is_node() {
                    p {
                        "The owner of this node decides who is trusted here. Names are not verified, so compare fingerprints. "
                        a href="/status" { "About this node" }
                    }
                } @else if !host.is_alone() { p { "Names are not verified, so compare fingerprints." } }
            }
        }
    }
}

/// The `Content-Security-Policy` header for every page: nothing loads, and nothing runs but the script that
/// renews a page, which asks only its own node. Script and style sheet are known by their hashes.
#[must_use]
pub fn content_security_policy() -> String {
    format!(
        "default-src 'none'; style-src 'sha256-{}'; script-src 'sha256-{}'; connect-src 'self'; img-src data:; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
        csp_hash(STYLE),
        csp_hash(LIVE)
    )
}

/// The policy of a page that carries it itself: without scripts but its own, and without `frame-ancestors`, which has
/// no meaning there.
fn content_security_policy_of_file(host: PageHost) -> String {
    let own = match host {
        PageHost::Comparison => format!("; script-src 'sha256-{}'", csp_hash(COMPARISON)),
        PageHost::Explanation => format!(" 'sha256-{}'", csp_hash(EXPLANATION_STYLE)),
        _ => String::new(),
    };
    format!(
        "default-src 'none'; style-src 'sha256-{}'{own}; img-src data:; form-action 'none'; base-uri 'none'",
        csp_hash(STYLE)
    )
}

/// The hash by which a `Content-Security-Policy` allows an inline script or style sheet.
pub(crate) fn csp_hash(text: &str) -> String {
    base64(&Sha256::digest(text.as_bytes()))
}

/// RFC 4648 §4, with padding.
fn base64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

/// The image as a data URL.
pub(crate) fn png(image: &image::RgbImage) -> Option<String> {
    let mut bytes = Vec::new();
    image
        .write_with_encoder(image::codecs::png::PngEncoder::new(&mut bytes))
        .ok()?;
    Some(format!("data:image/png;base64,{}", base64(&bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_is_that_of_the_rfc() {
        for (plain, coded) in [
            ("f", "Zg=="),
            ("fo", "Zm8="),
            ("foo", "Zm9v"),
            ("foobar", "Zm9vYmFy"),
        ] {
            assert_eq!(base64(plain.as_bytes()), coded);
        }
    }

    #[test]
    fn scripts_cannot_end_their_element_and_name_no_other_machine() {
        for script in [LIVE, COMPARISON] {
            assert!(!script.contains("</") && !script.contains("://") && !script.contains("eval"));
        }
    }

    #[test]
    fn records_are_never_taken_for_markup_and_go_nowhere() {
        for dangerous in [
            "innerHTML",
            "outerHTML",
            "document.write",
            "insertAdjacent",
            "fetch",
            "XMLHttp",
        ] {
            assert!(!COMPARISON.contains(dangerous), "{dangerous}");
        }
    }

    #[test]
    fn the_style_sheet_loads_nothing_and_cannot_end_its_element() {
        assert!(!STYLE.contains("url(") && !STYLE.contains("@import") && !STYLE.contains('<'));
    }
}
