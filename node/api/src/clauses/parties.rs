//! The clauses on who asks, who aggregates and who takes part, and on what they can learn about a company as a whole.

use fieldmark_protocol::PublicKey;
use fieldmark_protocol::task::{Eligibility, Task};

use super::{Clause, ClauseCode, ClauseSeverity, Terms, plural};
use crate::campaigns::Participant;
use crate::challenges::{JoinPreview, PerSite, PreviewedSeat};
use crate::marketplace::fingerprinted;
use crate::series::JoinKind;

/// The line of [`shows`] that applies only to served or logged requests.
pub const HISTORY: &str = "The first window of this series also takes requests from before you joined, of any age: stored ones, and those that you log while it is open.";
const FETCHED: &str = "Nodes that supply the models see that you fetched them.";
const DOMAIN_CHECKED: &str =
    "The web server of the operator's domain sees the address from which you check its proof.";
const SEND_TIME: &str = "The send time of your report can show the leader and the network your volume of data, with noise: about how \
    many records it scored, or how many of one size. The stated ε includes this. To wait for the worst case instead, set \
    `noisy_send_time = false` in policy.toml.";

/// Most eligible identities that are named.
const ELIGIBLE_MAX: usize = 10;
/// Most characters of the operator's words in a summary.
const STATEMENT_MAX: usize = 400;

/// Names with their fingerprints.
#[must_use]
pub fn names(all: &[Participant]) -> String {
    let name = |one: &Participant| fingerprinted(one.name.as_deref(), &one.identity);
    Vec::from_iter(all.iter().map(name)).join(", ")
}

/// Who may take part; `listed` are the participants or their endorsers.
#[must_use]
pub fn eligible(eligibility: &str, listed: &[Participant]) -> String {
    let first = names(listed.get(..ELIGIBLE_MAX).unwrap_or(listed));
    let named = match listed.len().saturating_sub(ELIGIBLE_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    };
    match eligibility {
        "open" => "anyone; one party can join under many identities".to_owned(),
        "members" => "all members of this private network".to_owned(),
        "invited" if listed.is_empty() => "companies that the operator invites".to_owned(),
        "invited" => format!("{named}, and companies that the operator invites"),
        "endorsed-by" => format!("companies endorsed by {named}"),
        _ => named,
    }
}

/// What others can learn about a company as a whole, which ε does not cover: the lines of a preview's `shows`.
///
/// The preview's models, send time and operator's domain must be final. `totals` replaces the usual examples of a company's totals.
#[must_use]
pub fn shows(preview: &JoinPreview, task: &Task, totals: Option<&str>) -> Vec<String> {
    let is_campaign = JoinKind::of(task) == JoinKind::Campaign;
    let totals = totals.unwrap_or(match is_campaign {
        true => "your mean gradients or features, and scores",
        false => "your record count and each model's score",
    });
    let mut lines = vec![format!(
        "ε protects a single record or person, not your totals, such as {totals}."
    )];
    lines.extend(disclosures(
        &task.eligibility,
        task.min_batch,
        is_campaign,
        PerSite::of(task),
    ));
    let extra = &task.statistics.extra;
    let fixed = [
        (!preview.models.is_empty(), FETCHED),
        (preview.noisy_send_time, SEND_TIME),
        (preview.operator_domain.is_some(), DOMAIN_CHECKED),
        (extra.starts_with_history, HISTORY),
    ];
    lines.extend(
        fixed
            .into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, line)| line.to_owned()),
    );
    lines.extend(extra.default_label.iter().map(|label| {
        format!(
            "A request that has no label after the series' label delay is scored as '{label}'. Import all other labels in time, \
             or the result is wrong."
        )
    }));
    lines
}

pub(super) fn clauses(terms: &Terms<'_>) -> Vec<Option<Clause>> {
    let Terms { preview, facts, .. } = *terms;
    let purpose = stated(ClauseCode::Purpose, "", facts.purpose.as_deref());
    vec![
        preview.per_site.map(|per_site| {
            Clause::new(ClauseCode::OwnTotals, per_site.headline())
                .at(ClauseSeverity::Warning)
                .lines(per_site.details())
        }),
        Some(operator(preview)),
        purpose.or_else(|| Some(Clause::new(ClauseCode::Purpose, "not stated"))),
        stated(ClauseCode::Contact, "contact: ", facts.contact.as_deref()),
        Some(committee(terms)),
        Some(Clause::new(
            ClauseCode::Eligibility,
            eligible(&preview.eligibility, &preview.eligible),
        )),
        (preview.eligibility == "open").then(|| {
            let summary = "a single party could send all other reports and read your totals";
            Clause::new(ClauseCode::Open, summary).at(ClauseSeverity::Warning)
        }),
        Some(company_totals(terms)),
        (preview.min_batch == 2).then(|| {
            let summary = "a result may have only two companies, and the other one can estimate your totals";
            Clause::new(ClauseCode::TwoCompanies, summary).at(ClauseSeverity::Warning)
        }),
    ]
}

fn operator(preview: &JoinPreview) -> Clause {
    let who = preview.operator.as_ref().map_or_else(
        || "an unknown operator".to_owned(),
        |one| fingerprinted(one.name.as_deref(), &one.identity),
    );
    let domain = preview.operator_domain.as_ref();
    let domain = domain.map_or_else(|| "no verified domain".to_owned(), ToString::to_string);
    Clause::new(ClauseCode::Operator, format!("{who}, {domain}"))
        .line("Parties choose their own names. Confirm the fingerprint beside a name with its owner.")
}

/// The operator's words, if there are any. The detail has all of a text that the summary cuts.
fn stated(code: ClauseCode, prefix: &str, words: Option<&str>) -> Option<Clause> {
    let words = words.filter(|words| !words.is_empty())?;
    let start = String::from_iter(words.chars().take(STATEMENT_MAX));
    Some(match start == words {
        true => Clause::new(code, format!("{prefix}“{words}”")),
        false => Clause::new(code, format!("{prefix}“{start}…”")).line(format!("In full: “{words}”")),
    })
}

fn committee(terms: &Terms<'_>) -> Clause {
    let preview = terms.preview;
    let all = seat_names(preview, |_| true);
    let seats = preview.committee.iter().map(seat);
    if !terms.is_protected() {
        let summary = format!(
            "{all}. You trust none of them, so nothing prevents them from colluding to read your report"
        );
        return Clause::new(ClauseCode::UntrustedCommittee, summary)
            .at(ClauseSeverity::Danger)
            .lines(seats);
    }
    let least = plural(preview.min_batch.into(), "report");
    let (readable, published) = match preview.per_site {
        None => (
            "they cannot read your report, only the noisy sum of all reports",
            format!("They publish only the total of at least {least}"),
        ),
        Some(PerSite::Report) => (
            "nobody can read your report without the noise",
            format!("Once they have at least {least}, they publish each one by itself"),
        ),
        Some(PerSite::Comparison) => (
            "they read only the noisy sum of each round, and your report to the comparison with noise",
            format!(
                "In a round they publish only the total of at least {least}, and in the comparison each report by itself"
            ),
        ),
    };
    let public = preview
        .per_site
        .map_or("the noisy sum of all reports", |_| "the noisy results");
    let summary = format!(
        "{all}, only if all collude{}; everyone sees {public}",
        assumptions(preview)
    );
    Clause::new(ClauseCode::Committee, summary)
        .lines(seats)
        .line("Each aggregator gets a secret share of your report, which reveals nothing on its own.")
        .line(format!("As long as one of the trusted aggregators is honest, {readable}."))
        .line(format!(
            "{published}, with random noise added. Everyone on this network can read that result and pass it on."
        ))
}

/// `NAME (FINGERPRINT), key KEY: trusted, leader`.
fn seat(seat: &PreviewedSeat) -> String {
    format!(
        "{}, key {}: {}{}",
        fingerprinted(seat.name.as_deref(), &seat.identity),
        seat.identity,
        if seat.trusted { "trusted" } else { "not trusted" },
        if seat.leader { ", leader" } else { "" }
    )
}

fn seat_names(preview: &JoinPreview, is_named: impl Fn(&PublicKey) -> bool) -> String {
    let seats = preview.committee.iter().filter(|seat| is_named(&seat.identity));
    Vec::from_iter(seats.map(|seat| fingerprinted(seat.name.as_deref(), &seat.identity))).join(" and ")
}

/// What the sets of the trust policy assume, in parentheses; empty without any.
fn assumptions(preview: &JoinPreview) -> String {
    if preview.assumptions.is_empty() {
        return String::new();
    }
    let assumed = preview.assumptions.iter().map(|set| {
        let members = seat_names(preview, |key| set.contains(key));
        match set.len() {
            1 => format!("{members} is honest"),
            all if all == preview.committee.len() => "one of them is honest".to_owned(),
            _ => format!("one of {members} is honest"),
        }
    });
    format!(
        " (your trust policy assumes that {})",
        Vec::from_iter(assumed).join(", and that ")
    )
}

fn company_totals(terms: &Terms<'_>) -> Clause {
    let preview = terms.preview;
    let is_campaign = terms.chosen.kind == JoinKind::Campaign;
    let mut facts = vec![match is_campaign {
        true => "everyone sees that you take part".to_owned(),
        false => "the aggregators see that you take part".to_owned(),
    }];
    match preview.min_batch {
        _ if preview.per_site == Some(PerSite::Report) => {
            facts.push("anyone can estimate your totals".to_owned())
        }
        0 | 1 => facts.push("anyone can estimate your totals if you report alone".to_owned()),
        least => {
            // A minimum of two has its own clause.
            facts.extend(
                (least > 2).then(|| "the other companies together can estimate your totals".to_owned()),
            );
            facts.push(match is_campaign {
                true => "anyone can estimate your totals by subtracting a result without your report".to_owned(),
                false => format!(
                    "no two results of this series differ in fewer than {least} companies, but three results, or other series, \
                     can still show your totals"
                ),
            });
        }
    }
    Clause::new(ClauseCode::CompanyTotals, facts.join("; ")).lines(&preview.shows)
}

/// Who can isolate a company's report, and who sees that it took part.
fn disclosures(
    eligibility: &Eligibility,
    min_batch: u32,
    is_campaign: bool,
    per_site: Option<PerSite>,
) -> Vec<String> {
    let others = other_participants(eligibility).to_owned();
    let elimination = "companies that reveal their own rows narrow down which one is yours.";
    let mut lines = match per_site {
        Some(PerSite::Report) => vec![
            format!("Anyone can read your totals, up to the noise, however many take part; {elimination}"),
            others,
        ],
        None | Some(PerSite::Comparison) => vec![
            within_result(min_batch),
            others,
            between_results(min_batch, is_campaign),
        ],
    };
    if per_site == Some(PerSite::Comparison) {
        lines.push(format!(
            "In the comparison, anyone can read your totals, up to the noise; {elimination}"
        ));
    }
    let who = if is_campaign {
        "Everyone sees"
    } else {
        "The aggregators see"
    };
    lines.push(format!(
        "{who} that you took part, and when. The number of companies is public."
    ));
    lines
}

fn within_result(min_batch: u32) -> String {
    let subtraction = match min_batch {
        0 | 1 => "A result may consist of your report alone: anyone can then".to_owned(),
        2 => "A result may have only 2 companies: the other can then subtract its own report and".to_owned(),
        count => format!(
            "A result may have only {count} companies: the others together can subtract their reports and"
        ),
    };
    format!("{subtraction} read your totals, up to the noise.")
}

/// The aggregators compare the windows of a challenge or feedback series, but not the steps of a campaign.
fn between_results(min_batch: u32, is_campaign: bool) -> String {
    if is_campaign || min_batch < 2 {
        return "Anyone can also estimate your totals by comparing a result that includes your report with one that does not, in this \
                or another series."
            .to_owned();
    }
    format!(
        "No two results of this series differ in fewer than {min_batch} companies. Three results, or other series, can still show \
         your totals."
    )
}

fn other_participants(eligibility: &Eligibility) -> &'static str {
    match eligibility {
        Eligibility::List(_) => {
            "The eligible identities are public. Check that they are independent parties."
        }
        Eligibility::Invited(_) => {
            "The admitted identities are public. The operator can invite more later, including identities of its own."
        }
        Eligibility::Members => {
            "Every member may take part, including later ones. An administrator can admit identities of its own."
        }
        Eligibility::EndorsedBy(_) => {
            "The endorsed identities are public. An endorser can admit identities of its own."
        }
        _ => {
            "Anyone may take part, so all other reports could come from a single party, however many there are."
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disclosures_name_who_can_isolate_a_report() {
        let keys = || [PublicKey::new([1; 32])].into();
        for (eligibility, min_batch, is_campaign, expected) in [
            (Eligibility::List(keys()), 1, false, "your report alone"),
            (Eligibility::List(keys()), 2, false, "subtract its own report"),
            (
                Eligibility::List(keys()),
                3,
                true,
                "Everyone sees that you took part",
            ),
            (Eligibility::EndorsedBy(keys()), 3, false, "identities of its own"),
            (Eligibility::Open, 50, false, "only 50 companies"),
        ] {
            let text = disclosures(&eligibility, min_batch, is_campaign, None).join(" ");
            assert!(text.contains(expected), "{text}");
            assert_eq!(text.contains("single party"), eligibility == Eligibility::Open);
        }
    }

    #[test]
    fn only_the_windows_of_a_series_are_promised_to_differ_in_a_minimum_batch() {
        let promises = |is_campaign, per_site| {
            let text = disclosures(&Eligibility::Members, 3, is_campaign, per_site).join(" ");
            text.contains("differ in fewer than 3 companies")
        };
        assert!(promises(false, None));
        assert!(!promises(true, None) && !promises(false, Some(PerSite::Report)));
    }

    #[test]
    fn with_results_for_each_site_no_minimum_batch_is_said_to_hide_a_report() {
        let report = disclosures(&Eligibility::Members, 5, false, Some(PerSite::Report)).join(" ");
        assert!(report.contains("Anyone can read your totals") && !report.contains("only 5 companies"));
        let comparison = disclosures(&Eligibility::Members, 5, true, Some(PerSite::Comparison)).join(" ");
        assert!(comparison.contains("In the comparison, anyone") && comparison.contains("only 5 companies"));
    }
}
