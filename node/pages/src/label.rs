//! The labelling page: served predictions that wait for a truth, one at a time.
//!
//! It is the one page that needs a script, because it talks to the private API with a token that must never
//! be in an address a server sees: `fieldmark label` opens it with the token behind the `#`. The page itself
//! holds no data, so it is served without the token. Script and style are known by their hashes.

use maud::{DOCTYPE, Html, html};

use crate::layout::{EXPLANATION_STYLE, STYLE, csp_hash};

const SCRIPT: &str = concat!(include_str!("label_explain.js"), include_str!("label.js"));
const LABEL_STYLE: &str = include_str!("label.css");

/// The page.
#[must_use]
pub fn label() -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                meta name="referrer" content="no-referrer";
                title { "Label · Fieldmark" }
                style { (Html::from_already_escaped_const(STYLE)) }
                style { (Html::from_already_escaped_const(EXPLANATION_STYLE)) }
                style { (Html::from_already_escaped_const(LABEL_STYLE)) }
            }
            body {
                main #main.labelling {
                    h1 { "Label predictions" }
                    p { "Add ground-truth labels to the predictions this node served. Nothing on this page leaves the machine." }
                    noscript { p.notice { "This page requires JavaScript to connect to your node. "
                        code { "fieldmark label --list" } " works without it." } }
                    p #message role="status" { "Loading …" }
                    div #tally {}
                    section #card hidden {
                        h2 #request {}
                        p #why {}
                        div #table-row tabindex="0" hidden { table #columns aria-label="Model input" {} }
                        canvas #picture width="8" height="8" role="img" aria-label="Model input" {}
                        pre #input {}
                        p #said { "The model predicted " strong #answer {} span #certainty {} "." }
                        div #written hidden {
                            p { "Model response:" }
                            pre #text {}
                            div #typed {
                                label for="correction" { "If the response is wrong, enter the correct one (optional):" }
                                textarea #correction rows="3" {}
                            }
                            p #marks-only hidden {
                                "This page only marks such predictions, and does not play audio or draw boxes. For metrics, add labels with "
                                code { "fieldmark feedback import" } "."
                            }
                        }
                        p #numeric hidden {
                            label { "True value: " input #value type="number" step="any" required; }
                        }
                        div #labels role="group" aria-label="Labels" {}
                        p { button #skip type="button" { "Skip" } }
                        details #because {
                            summary { "Explain this prediction" }
                            div #explanation.explained aria-live="polite" {}
                        }
                    }
                    fieldset {
                        legend { "Order" }
                        label { input #order-field type="radio" name="order" value="field" checked;
                            " Predictions sampled for the field score first" }
                        label { input #order-uncertain type="radio" name="order" value="uncertain";
                            " Lowest confidence first (local only, never reported)" }
                    }
                }
                script { (Html::from_already_escaped_const(SCRIPT)) }
            }
        }
    }
}

/// Its `Content-Security-Policy`: this script, these styles, this node, and nothing else.
#[must_use]
pub fn label_content_security_policy() -> String {
    format!(
        "default-src 'none'; script-src 'sha256-{}'; style-src 'sha256-{}' 'sha256-{}' 'sha256-{}'; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        csp_hash(SCRIPT),
        csp_hash(STYLE),
        csp_hash(EXPLANATION_STYLE),
        csp_hash(LABEL_STYLE)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_and_style_stand_in_the_page_as_they_are_hashed() {
        let page = label().into_string();
        assert!(page.contains(SCRIPT) && page.contains(LABEL_STYLE));
        assert!(!SCRIPT.contains("</") && !LABEL_STYLE.contains('<'));
        assert!(label_content_security_policy().contains("connect-src 'self'"));
    }

    #[test]
    fn what_the_node_says_is_never_taken_for_markup() {
        for dangerous in [
            "innerHTML",
            "outerHTML",
            "document.write",
            "eval(",
            "insertAdjacent",
        ] {
            assert!(!SCRIPT.contains(dangerous), "{dangerous}");
        }
    }
}
