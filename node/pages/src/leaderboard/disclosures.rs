//! Who may contribute, who cosigned the result, and what else the operator and the authors tried.

use fieldmark_api::boards::{Disclosures, OtherChallenge, Party, Role, Witness};
use fieldmark_api::challenges::SubmissionRow;
use maud::{Html, html};

use super::{Setting, fold};
use crate::layout::PageHost;
use crate::{phase, text};

/// Most submissions that are listed. Anyone can submit, so the page must not grow with them.
const SUBMISSIONS_MAX: usize = 100;

/// A collapsed section for each kind of disclosure that there is.
pub(super) fn folds(disclosures: &Disclosures, submitted: &[SubmissionRow], setting: &Setting<'_>) -> Html {
    let eligible = html! {
        @if !disclosures.eligible.is_empty() { ul { @for party in &disclosures.eligible { li { (setting.party(party)) } } } }
    };
    html! {
        (fold("Eligible companies or their endorsers", eligible))
        (fold("Witnesses", witnesses(&disclosures.witnesses, setting)))
        (fold("The operator's other challenges and series", other_challenges(disclosures, setting)))
        (fold("Entries per vendor", authors(disclosures, setting)))
        (fold("Submissions", submissions(submitted, setting)))
    }
}

pub(super) fn challenge_link(other: &OtherChallenge, setting: &Setting<'_>) -> Html {
    html! {
        @if setting.host == PageHost::File { (other.name) } @else { a href={ "/challenges/" (other.challenge) } { (other.name) } }
    }
}

/// A table with a note above it; nothing if it has no rows.
fn table(note: &str, heads: &[&str], rows: &[Html]) -> Html {
    html! {
        @if !rows.is_empty() {
            p.note { (note) }
            div.scroll role="region" aria-label=(heads.join(", ")) tabindex="0" {
                table.plain.unbroken {
                    thead { tr { @for head in heads { th scope="col" { (head) } } } }
                    tbody { @for row in rows { tr { (row) } } }
                }
            }
        }
    }
}

fn witnesses(witnesses: &[Witness], setting: &Setting<'_>) -> Html {
    let row = |witness: &Witness| {
        let role = match witness.role {
            Role::Operator => "operator",
            Role::Aggregator => "aggregator",
            Role::Named => "named by the operator",
            Role::Unnamed => "not named by the operator",
        };
        let (class, state) = match (witness.disagrees, witness.cosigned, witness.saw_same_log) {
            (true, ..) => ("bad", "cosigned a different result"),
            (_, true, true) => ("good", "cosigned"),
            (_, true, false) => ("warn", "cosigned, with a different operator log"),
            (_, false, _) => ("", "not cosigned"),
        };
        html! { th scope="row" { (setting.party(&witness.party)) } td { (role) } td { span class={ "badge " (class) } { (state) } } }
    };
    table(
        "A witness recomputes the leaderboard and signs it, together with the head of the operator's log. Anyone can create an \
         identity and cosign, so rely only on witnesses whose fingerprints are known.",
        &["Witness", "Role", "Cosignature"],
        &witnesses.iter().map(row).collect::<Vec<_>>(),
    )
}

fn other_challenges(disclosures: &Disclosures, setting: &Setting<'_>) -> Html {
    let row = |other: &OtherChallenge| {
        html! {
            th scope="row" { (challenge_link(other, setting)) }
            td { (text::day(other.opens_at_ms)) }
            td { @if other.in_series { "this series" } @else { "another series" } }
            td { (phase::badge(&other.phase)) @if let Some(reason) = &other.abort { " " q { bdi { (reason) } } } }
        }
    };
    let (others, total) = (&disclosures.other_challenges, disclosures.other_challenges_total);
    let note = format!(
        "Challenges and windows of this operator with the same models, newest first ({} of {total}). An operator who runs several \
         could publicise only the most favourable one.",
        others.len()
    );
    let rows: Vec<Html> = others.iter().rev().map(row).collect();
    table(&note, &["Challenge", "Opened", "Series", "Phase"], &rows)
}

fn authors(disclosures: &Disclosures, setting: &Setting<'_>) -> Html {
    let rows = disclosures.authors.iter().map(|author| {
        html! { th scope="row" { (setting.party(&author.party)) } td { (author.here) } td { (author.overall) } }
    });
    table(
        "Each model or variant that a vendor enters is another chance to rank first by luck.",
        &[
            "Vendor",
            "On this leaderboard",
            "Including the operator's other challenges and series",
        ],
        &rows.collect::<Vec<_>>(),
    )
}

fn submissions(submitted: &[SubmissionRow], setting: &Setting<'_>) -> Html {
    let row = |row: &SubmissionRow| {
        let author = Party {
            identity: row.author,
            name: row.author_name.clone(),
        };
        html! {
            th scope="row" { (row.model) } td { (setting.party(&author)) } td { (text::day(row.submitted_at_ms)) }
            td { (row.state.name()) } td { bdi { (row.reason) } }
        }
    };
    let rows: Vec<Html> = submitted.iter().take(SUBMISSIONS_MAX).map(row).collect();
    let (shown, total) = (rows.len(), submitted.len());
    let note = format!(
        "Models that their vendors asked to enter in this series, including refused ones ({shown} of {total})."
    );
    table(&note, &["Model", "Vendor", "Submitted", "State", "Reason"], &rows)
}
