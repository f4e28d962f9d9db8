//! What a network is and how to join it, and how to take part in one of its series.

use std::collections::BTreeSet;

use crate::directions::{Directions, Entry, Network};
use fieldmark_api::marketplace::FetchStep;
use fieldmark_protocol::invite::Named;
use maud::{Html, html};

use crate::identity;
use crate::layout::{Region, on_node};
use crate::view::FrontPage;

/// The top of the front page.
pub(crate) fn introduction(page: &FrontPage) -> Html {
    let network = &page.network;
    html! {
           p.eyebrow { @if network.entry == Entry::Private { "A private" } @else { "A public" } " Fieldmark network" }
           h1 { (network.name) }
           p.scenario {
               "Researchers publish models here, and learn how they do on real work. Companies run them on their own data, which never \
                leaves them, and send back only differentially private sums."
           }
           (parties(page))
           nav.sections aria-label="Sections" { a href="#join" { "Join" } a href="#models" { "Models" } }
           (Region::new("join", "Join").around(html! {
               ol.directions {
                   li {
                       p {
                           "Install Fieldmark on Linux, with Python 3.10 or later. It is in no package index, so ask whoever runs this network \
                            for its wheel or its source. In the source, with Rust " (env!("CARGO_PKG_RUST_VERSION")) ", the first command builds the wheel in about 30 CPU minutes"
    }
                       (commands(&installation()))
                   }
                   (item(&network.join()))
               }
               div.roles { (for_companies(network)) (for_researchers(network)) }
           }))
       }
}

fn installation() -> [String; 3] {
    let version = env!("CARGO_PKG_VERSION");
    [
        "cargo xtask package".to_owned(),
        "python3 -m venv .venv && . .venv/bin/activate".to_owned(),
        format!("pip install \"$(echo target/package/fieldmark-{version}-*.whl)[sklearn]\""),
    ]
}

/// Who runs the network. Without defaults, only this node's owner and a private network's founder are known.
fn parties(page: &FrontPage) -> Html {
    let listed = |title: &str, all: &[Named]| {
        html! {
            @if !all.is_empty() {
                div { dt { (title) } @for one in all { dd { (identity::link(&one.identity, Some(&one.name))) } } }
            }
        }
    };
    html! {
        dl.facts.parties {
            @if let Some(defaults) = &page.network.defaults {
                (listed("Founded by", std::slice::from_ref(&defaults.founder)))
                (listed("Reports are summed by", &defaults.committee))
                (listed("Companies are admitted by", &defaults.endorsers))
            }
            (listed("These pages are served by", std::slice::from_ref(&page.owner)))
        }
        @if page.network.defaults.is_some() {
            p.note { "A report stays private unless all of these aggregators collude. Compare the founder's fingerprint with one from another source." }
        }
    }
}

fn for_companies(network: &Network) -> Html {
    let endorsers = BTreeSet::from_iter(network.endorsers());
    html! {
        div {
            h3 { "As a company" }
            ul.directions {
                li {
                    p { "Rank the models that fit your own data, which stays on your machine" }
                    (commands(&["fieldmark search --dataset FILE".to_owned()]))
                }
                @if !endorsers.is_empty() { (item(&network.admission(&endorsers))) }
                li {
                    p {
                        "Give feedback to a " a href="/challenges" { "series or challenge" } ", or help to train a model in a "
                        a href="/campaigns" { "campaign" } ". Each page has its own command."
                    }
                }
            }
        }
    }
}

fn for_researchers(network: &Network) -> Html {
    html! {
        div {
            h3 { "As a researcher" }
            ul.directions {
                li {
                    p { "Publish a saved model, or one from the Hugging Face Hub" }
                    (commands(&["fieldmark publish MODEL_FILE --license LICENCE".to_owned()]))
                }
                // Without endorsers, a series needs options that only its operator can choose.
                @if !network.endorsers().is_empty() {
                    li {
                        p { "Ask the admitted companies where it fails, and read the result" }
                        (commands(&["fieldmark feedback create MODEL".to_owned(), "fieldmark show MODEL".to_owned()]))
                    }
                }
            }
        }
    }
}

/// The section of a leaderboard's or a campaign's page; nothing if there is no way to take part.
pub(crate) fn series(directions: &Directions) -> Html {
    if directions.steps.is_empty() && directions.submit.is_none() {
        return html! {};
    }
    Region::new("join", "Take part").around(html! {
        (on_node(html! { p.note { a href="/#join" { "Install Fieldmark" } " first. Members of the network skip the steps that they have taken." } }))
        @if directions.steps.is_empty() { p { "No window is open for reports. The operator can open another." } }
        @else { ol.directions { @for step in &directions.steps { (item(step)) } } }
        @if let Some(reference) = &directions.feedback {
            p.note {
                "Your records stay on your machine. Once there is a result, " code.typed { "fieldmark leaderboard " (reference) " --own" }
                " shows your exact scores beside the network's, at no further privacy cost."
            }
        }
        @if let Some(command) = &directions.submit {
            p { "Enter a model of your own in the next window" }
            (commands(std::slice::from_ref(command)))
        }
    })
}

/// How to create a challenge.
pub(crate) fn new_challenge() -> Html {
    html! {
        "Draft one with " code { "fieldmark challenge new NAME --models MODEL" } ", and open it with "
        code { "fieldmark challenge create NAME.toml" } "."
    }
}

fn item(step: &FetchStep) -> Html {
    html! { li { p { (step.title) } (commands(&step.lines)) } }
}

/// Lines to copy into a shell.
pub(crate) fn commands(lines: &[String]) -> Html {
    html! { @if !lines.is_empty() { pre.commands tabindex="0" { @for line in lines { code { (line) } "\n" } } } }
}
