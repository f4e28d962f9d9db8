//! The preview of joining a challenge, a feedback series or a campaign: who aggregates, who may take part, the cost, and what
//! others can learn.

use fieldmark_api::budgets::{Price, format_epsilon};
use fieldmark_api::campaigns::Participant;
use fieldmark_api::challenges::{
    JoinPreview, JoinStep, Mode, PerSite, PreviewedModel, PreviewedSeat, ReportPart,
};
use fieldmark_api::persons::Period;
use fieldmark_supervisor::{FileAccess, IsolationLevel};

use crate::answer::Answer;
use crate::client::{Client, encoded};
use crate::commands::{isolation, releases};
use crate::text;

/// Most eligible identities that are named.
const ELIGIBLE_MAX: usize = 10;

/// What trusted mode assumes, in the words of `docs/explanation/privacy.md`.
const TRUSTED: &str = "Trusted mode: one assumption replaces a process per record and a padded send time
  The model scores each record from that record alone, and does not signal through its timing or failures.
  The same holds for a prompt, a server, or a tool that computed the scores. All other guarantees still hold: no
  aggregator sees your report, the committee adds its noise, and the budget is charged the same.";
const ISOLATED: &str = "Isolated mode: every record gets its own process and a fixed time, on the CPU, unless this node verifies that a model is stateless";
const NO_MODEL: &str = "No model runs on your records: the node computes each report itself, and sends it at a time that does not depend on them.";
const CONFINED: &str = "The guarantee holds against hostile models.";
const OBSERVABLE: &str = "Without namespaces, other processes can count the records. Do not serve untrusted Python models during the evaluation.";
const UNCONFINED: &str = "These models could read your files at this isolation level, so your records are private only if the models are honest.";

/// The node's preview of the challenge or campaign at `path`.
pub(super) fn fetch(
    client: &Client,
    path: &str,
    (dataset, mode): (&str, Mode),
    step: JoinStep,
) -> anyhow::Result<Answer<JoinPreview>> {
    let (dataset, mode, step) = (encoded(dataset), mode.name(), super::joining::query(step));
    client.get(&format!("{path}/preview?dataset={dataset}&mode={mode}&{step}"))
}

/// What a dry run prints before anything else, if the task publishes the company's own totals.
pub(super) fn own_totals(per_site: Option<PerSite>) -> Option<String> {
    per_site.map(|per_site| format!("{}\n  {}", per_site.headline(), per_site.details().join("\n  ")))
}

/// The outcome of a dry run.
pub(super) fn verdict(name: &str, refusal: Option<&str>) -> String {
    let outcome = match refusal {
        None => "would succeed, provided that its models run on this machine and finish in time.".to_owned(),
        Some(why) => format!("would be rejected: {why}"),
    };
    text::plain(&format!(
        "Nothing was sent or charged. Joining '{name}' {outcome}"
    ))
}

/// The outcome of a dry run with a file, if nothing speaks against it.
pub(super) fn unregistered(file: &str, name: &str) -> String {
    format!(
        "Nothing was sent or charged. {file} is not registered, so it was not checked against your budget and your trust \
         policy; joining would register it as dataset '{name}'. For a complete preview, run \
         `fieldmark data add FILE --name NAME` first (with `--target text` for free-text answers, or \
         `--target none` without labels)."
    )
}

/// The preview as text. `scope` is what its cost pays for, such as "one window".
pub(super) fn describe(found: &JoinPreview, scope: &str) -> String {
    let shows = Vec::from_iter(found.shows.iter().map(|line| text::plain(line))).join("\n  ");
    let eligible = eligible(&found.eligibility, &found.eligible);
    let mut parts = vec![
        committee(found),
        format!("Who may take part: {eligible}"),
        costs(found, scope),
        format!("What others can learn about your company as a whole\n  {shows}"),
        reveals(found),
        leaves(found),
    ];
    if !found.registration.is_empty() {
        let lines = Vec::from_iter(found.registration.iter().map(|line| text::plain(line))).join("\n  ");
        parts.push(format!(
            "Found when the dataset was registered (known only to you)\n  {lines}"
        ));
    }
    match found.models.is_empty() {
        true => parts.push(NO_MODEL.to_owned()),
        false => parts.extend([mode(found), models(found)]),
    }
    parts.join("\n\n")
}

/// Names with their fingerprints.
pub(super) fn names(all: &[Participant]) -> String {
    let name = |one: &Participant| text::named(one.name.as_deref(), &one.identity);
    all.iter().map(name).collect::<Vec<_>>().join(", ")
}

/// Who may take part; `listed` are the participants or their endorsers.
pub(super) fn eligible(eligibility: &str, listed: &[Participant]) -> String {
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

/// Whether the isolation level in force keeps all models from the owner's files.
pub(super) fn are_confined(found: &JoinPreview) -> bool {
    let is_confined = |model: &PreviewedModel| {
        let access = FileAccess::of(&model.runtime.as_deref().unwrap_or_default().into());
        found.isolation.is_some_and(|level| level.confines(access))
    };
    found.isolation == Some(IsolationLevel::Full) || found.models.iter().all(is_confined)
}

/// What the mode guarantees at the isolation level in force.
fn mode(found: &JoinPreview) -> String {
    let level = format!("Isolation level: {}", isolation::describe(found.isolation));
    match found.mode {
        Mode::Trusted if found.isolation.is_none() => TRUSTED.to_owned(),
        Mode::Trusted => format!("{TRUSTED}\n  {level}"),
        Mode::Isolated if found.isolation == Some(IsolationLevel::Full) => {
            format!("{ISOLATED}\n  {level}\n  {CONFINED}")
        }
        Mode::Isolated if are_confined(found) => {
            format!("{ISOLATED}\n  {level}\n  {CONFINED}\n  {OBSERVABLE}")
        }
        Mode::Isolated => format!("{ISOLATED}\n  {level}\n  {UNCONFINED}"),
    }
}

fn leaves(found: &JoinPreview) -> String {
    let leaves = &found.leaves;
    let row = |part: &ReportPart| vec![part.numbers.to_string(), part.words.clone()];
    let rows: Vec<Vec<String>> = leaves.parts.iter().map(row).collect();
    format!(
        "What is sent in a window or round: one encrypted report of {} with {} sums over all records; no records, labels or predictions\n{}",
        text::bytes(u64::try_from(leaves.bytes).unwrap_or(u64::MAX)),
        leaves.numbers,
        indented(&text::table(&["sums", "contents"], &rows))
    )
}

/// Whether any aggregator is trusted: what is promised rests on that.
pub(super) fn is_protected(found: &JoinPreview) -> bool {
    found.committee.iter().any(|seat| seat.trusted)
}

fn committee(found: &JoinPreview) -> String {
    let row = |seat: &PreviewedSeat| {
        vec![
            seat.name.clone().unwrap_or_default(),
            seat.identity.to_string(),
            text::yes(seat.trusted).to_owned(),
            if seat.leader { "leader" } else { "" }.to_owned(),
        ]
    };
    let rows: Vec<Vec<String>> = found.committee.iter().map(row).collect();
    let kept = match found.per_site {
        _ if !is_protected(found) => {
            "You trust none of them, so nothing prevents them from colluding to read your report."
        }
        None => {
            "As long as one of the trusted aggregators is honest, they cannot read your report, only the noisy sum of all reports."
        }
        Some(PerSite::Report) => {
            "As long as one of the trusted aggregators is honest, nobody can read your report without the noise."
        }
        Some(PerSite::Comparison) => {
            "As long as one of the trusted aggregators is honest, they read only the noisy sum of each round, and your report to the comparison with noise."
        }
    };
    format!(
        "Who aggregates: each aggregator gets a secret share that reveals nothing on its own\n{}\n  {kept}",
        indented(&text::table(&["aggregator", "identity", "trusted", ""], &rows))
    )
}

fn reveals(found: &JoinPreview) -> String {
    let unit = if found.per_person { "person" } else { "record" };
    if !is_protected(found) {
        return format!("Privacy guarantee per {unit}: none; the sums could be read without noise");
    }
    let reveals = &found.reveals;
    format!(
        "Privacy guarantee per {unit}: ε = {} at δ = {:e} ({})\n  An attacker who sees everything can guess \
         whether a {unit} is in the data with at most {:.1}% accuracy (chance level: 50%).\n  The odds \
         about a {unit} change by a factor of at most {:.2}, apart from rare events (δ = {:e}).\n  {}",
        format_epsilon(reveals.epsilon),
        reveals.delta,
        text::plain(&reveals.neighbouring),
        // Rounded up: it is a bound.
        (reveals.right_guess_max * 1_000.0).ceil() / 10.0,
        (reveals.odds_factor * 100.0).ceil() / 100.0,
        reveals.delta,
        found.accounting().join("\n  "),
    )
}

fn models(found: &JoinPreview) -> String {
    let row = |model: &PreviewedModel| {
        let author = model.author.as_ref();
        vec![
            model.name.clone().unwrap_or_else(|| model.release.short()),
            author.map_or_else(String::new, |author| {
                text::named(model.author_name.as_deref(), author)
            }),
            model.runtime.clone().unwrap_or_default(),
        ]
    };
    let rows: Vec<Vec<String>> = found.models.iter().map(row).collect();
    let withdrawn = found.models.iter().filter_map(|model| {
        let name = model.name.as_deref().unwrap_or("a model");
        Some(format!(
            "\n  {}",
            releases::withdrawal(name, model.withdrawn_reason.as_ref()?)
        ))
    });
    format!(
        "Models; releases run on your records on this machine\n{}{}",
        indented(&text::table(&["model", "vendor", "runtime"], &rows)),
        withdrawn.collect::<String>()
    )
}

fn costs(found: &JoinPreview, scope: &str) -> String {
    let epsilon = format_epsilon(found.reveals.epsilon);
    let mut lines = vec![format!("Privacy cost: ε = {epsilon} for {scope}")];
    lines.extend(found.costs.iter().chain(&found.organisation).map(price));
    lines.extend(sample(found));
    if found.costs.is_none() && !found.dataset.is_empty() {
        lines.push("There is no budget to charge until the dataset is registered.".to_owned());
    }
    lines.join("\n  ")
}

/// Who is in the report, and what sampling costs.
pub(super) fn sample(found: &JoinPreview) -> Vec<String> {
    let sampled = found.sampled.then(|| {
        format!(
            "The dataset is larger than the task's records_max, so it is sampled. One {} can then displace another, which raises the cost to ε = {}.",
            if found.per_person { "person" } else { "record" },
            format_epsilon(found.reveals.epsilon)
        )
    });
    let counts = found
        .sample
        .map(|counts| format!("Known only to you: {}.", counts.describe(found.per_person)));
    let windows = found.windows_per_person.map(|most| {
        format!(
            "A person enters at most {}.",
            text::plural(most as usize, "window")
        )
    });
    [sampled, counts, found.positives_limit(), windows]
        .into_iter()
        .flatten()
        .collect()
}

/// What a charge takes of one budget, in parts of the whole: ε does not add up.
pub(super) fn price(price: &Price) -> String {
    let part = |rho: f64| format!("{:.1}%", 100.0 * rho / price.rho_limit);
    if price.per_person {
        let enough = if price.rho_after.is_some() {
            "whoever cannot afford it is left out"
        } else {
            "nobody can afford it"
        };
        return format!(
            "{} of each person's budget in population '{}' (ε = {}{}); {enough}",
            part(price.rho_cost),
            text::plain(&price.source),
            price.epsilon_limit,
            Period::suffix(price.period)
        );
    }
    let whose = match text::plain(&price.source) {
        source if source.is_empty() => "the organisation's budget".to_owned(),
        source => format!("the budget of data source '{source}'"),
    };
    let after = price.rho_after.map_or_else(
        || "which is not enough".to_owned(),
        |after| format!("{} after", part(after)),
    );
    format!(
        "{} of {whose} (ε = {}): {} remaining before, {after}",
        part(price.rho_cost),
        price.epsilon_limit,
        part(price.rho_before),
    )
}

pub(super) fn indented(table: &str) -> String {
    let lines: Vec<String> = table.lines().map(|line| format!("  {line}")).collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn words(found: &JoinPreview) -> String {
        describe(found, "one window")
    }

    fn found() -> JoinPreview {
        let id = |digit: &str| digit.repeat(64);
        let found = json!({
            "challenge": id("1"), "task": id("2"), "name": "signs", "dataset": "ward-7", "refused": null,
            "leaves": {
                "numbers": 16, "bytes": 2048, "parts": [{ "name": "scores", "numbers": 16, "words": "scores of models" }],
            },
            "committee": [
                { "name": "north", "identity": id("a"), "trusted": true, "leader": true },
                { "name": "oak", "identity": id("b"), "trusted": false, "leader": false },
            ],
            "reveals": {
                "epsilon": 2.0, "delta": 1e-6, "neighbouring": "one record added or removed",
                "odds_factor": 7.389_056, "right_guess_max": 0.880_797,
            },
            "shows": ["The aggregators see that you took part, and when."],
            "models": [{
                "release": id("c"), "name": "net@1.0.0", "author": id("d"), "author_name": "ada", "runtime": "onnx",
            }],
            "costs": {
                "source": "wards", "epsilon_limit": 4.0, "delta": 1e-6, "rho_limit": 0.4, "rho_cost": 0.1, "rho_before": 0.4,
                "rho_after": 0.3,
            },
            "organisation": null, "eligibility": "list", "eligible": [{ "identity": id("e"), "name": "acme" }],
        });
        serde_json::from_value(found).unwrap()
    }

    #[test]
    fn a_preview_says_what_leaves_to_whom_and_what_it_costs() {
        let text = verdict("signs", None) + &words(&found());
        for part in [
            "would succeed",
            "2.00 KiB",
            "16 sums",
            "north",
            "Who may take part: acme (eeee",
            "ε = 2.00 for one window",
            "company as a whole\n  The aggregators see",
            "As long as one of the trusted aggregators",
            "88.1% accuracy",
            "Method: the general bound",
            "at most 7.39,",
            "net@1.0.0  ada (dddddddddddddddddddd)  onnx",
            "25.0% of the budget of data source 'wards' (ε = 4): 100.0% remaining before, 75.0% after",
        ] {
            assert!(text.contains(part), "{part:?} is missing from\n{text}");
        }
    }

    #[test]
    fn a_preview_with_results_for_each_site_does_not_promise_a_sum() {
        let mut found = found();
        assert_eq!(own_totals(found.per_site), None);
        (found.per_site, found.positives_max) = (Some(PerSite::Report), Some(300));
        let lead = own_totals(found.per_site).unwrap();
        assert!(lead.starts_with("This challenge publishes your company's own totals"));
        assert!(lead.contains("The aggregators know which row is yours"));
        let text = words(&found);
        assert!(
            !text.contains("only the noisy sum") && text.contains("at most 300 positive records"),
            "{text}"
        );
    }

    #[test]
    fn a_preview_names_its_method_earlier_spending_periods_and_the_findings_of_registration() {
        let mut found = found();
        found.registration = vec!["40 of its 100 persons were already known".to_owned()];
        found.costs.as_mut().unwrap().period = Some(Period::Year);
        found.reveals.rho = Some(0.125);
        let earlier = json!({ "rho": 0.1, "epsilon": 2.15, "right_guess_max": 0.62 });
        found.reveals.earlier = serde_json::from_value(earlier).unwrap();
        fieldmark_node_core::privacy::exposure::allow_up_to(&mut found, 4.0);
        let text = words(&found);
        for part in [
            "Rényi divergence bound for the charged ρ = 0.1250",
            "these terms allow: ε = 4.00, and an attacker's accuracy is at most 69.3%",
            "Earlier spending: ε = 2.15 for each record",
            "Including earlier spending: ε = 4.6",
            "periods add up",
            "40 of its 100 persons",
        ] {
            assert!(text.contains(part), "{part:?} is missing from\n{text}");
        }
    }

    #[test]
    fn protection_from_hostile_models_is_promised_only_where_they_are_confined() {
        for (level, runtime, is_promised) in [
            ("full", "gguf", true),
            ("reduced", "gguf", true),
            ("reduced-without-landlock", "onnx", true),
            ("reduced-without-landlock", "gguf", false),
            ("off", "onnx", false),
        ] {
            let mut found = found();
            found.isolation = serde_json::from_value(json!(level)).unwrap();
            found.models[0].runtime = Some(runtime.to_owned());
            let text = words(&found);
            assert!(text.contains(&format!("Isolation level: {level} (")), "{text}");
            assert_eq!(text.contains("holds against hostile"), is_promised, "{text}");
        }
    }

    #[test]
    fn trusted_mode_states_its_assumption_as_the_documentation_does() {
        let assumption = "model scores each record from that record alone, and does not signal through its timing or failures";
        let documentation = include_str!("../../../docs/explanation/privacy.md")
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        assert!(documentation.contains(assumption) && !words(&found()).contains(assumption));
        let trusted = JoinPreview {
            mode: Mode::Trusted,
            ..found()
        };
        assert!(words(&trusted).contains(assumption));
    }

    #[test]
    fn a_refusal_a_strange_committee_and_an_empty_budget_are_said() {
        let mut found = found();
        found.committee[0].trusted = false;
        let costs = found.costs.as_mut().unwrap();
        (costs.rho_after, costs.rho_before) = (None, 0.05);
        let text = verdict("signs", Some("the charge does not fit")) + &words(&found);
        for part in [
            "would be rejected: the charge does not fit",
            "You trust none of them",
            "the sums could be read without noise",
            "12.5% remaining before, which is not enough",
        ] {
            assert!(text.contains(part), "{part:?} is missing from\n{text}");
        }
        found.costs = None;
        assert!(words(&found).contains("no budget to charge"));
    }
}
