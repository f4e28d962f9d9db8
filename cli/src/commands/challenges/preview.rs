//! `challenge join --dry-run`: what leaves, to whom, what it can reveal at most, and what it costs.

use std::time::Instant;

use fieldmark_api::budgets::Price;
use fieldmark_api::challenges::{
    ChallengeDetail, JoinPreview, Mode, PreviewedModel, PreviewedSeat, ReportPart,
};
use fieldmark_api::datasets::Dataset;
use fieldmark_api::failure::Refusal;
use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_node_core::aggregation::committee::UNCERTIFIED;
use fieldmark_node_core::series::contributor;
use fieldmark_supervisor::{FileAccess, IsolationLevel};
use serde_json::{Value, json};

use super::dataset::Named;
use super::join::Joining;
use super::{run_time, tell};
use crate::commands::contract::{self, Check};
use crate::commands::{isolation, releases};
use crate::failure::classify;
use crate::output::causes;
use crate::text;

/// Records that are scored to estimate the run time of trusted mode.
const TIMED_RECORDS: u32 = 16;

/// What trusted mode assumes, in the words of `docs/privacy.md`.
pub(in crate::commands) const TRUSTED: &str = "Trusted mode: one assumption replaces a process per record and a padded send time
  The model scores each record from that record alone, and does not signal through its timing or failures.
  The same holds for a prompt, a server, or a tool that computed the scores. All other guarantees still hold: no
  aggregator sees your report, the committee adds its noise, and the budget is charged the same.";
const ISOLATED: &str = "Isolated mode: every record gets its own process and a fixed time, on the CPU";
const CONFINED: &str = "The guarantee holds against hostile models. If you trust them, --trust-models is faster and can use a GPU.";
const OBSERVABLE: &str = "Without namespaces, other processes can count the records. Do not serve untrusted Python models during the evaluation.";
const UNCONFINED: &str = "These models could read your files at this isolation level, so your records are private only if the models are honest.";

pub(super) fn preview(joining: &Joining<'_>, named: &Named) -> anyhow::Result<()> {
    let (dataset, name) = match named {
        Named::Registered(dataset) => (Some(&**dataset), &dataset.name),
        Named::File(_, name) => (None, name),
        Named::Unknown => (None, &joining.args.dataset),
    };
    let answer = joining.preview(name)?;
    let (mut value, mut found) = (serde_json::to_value(&answer)?, answer.into_read());
    let is_uncertified = found
        .refused
        .as_ref()
        .is_some_and(|refusal| refusal.code == UNCERTIFIED);
    if matches!(named, Named::File(..)) && !is_uncertified {
        found.refused = contributor::supports(&joining.task, joining.mode)
            .err()
            .map(Refusal::from);
    }
    if joining.mode == Mode::Trusted {
        found.isolation = joining.own_isolation()?;
    }
    let mismatches = mismatches(joining, named, &mut found);
    let estimate = found
        .refused
        .is_none()
        .then(|| estimate(joining, dataset, &mut found))
        .flatten();
    if let Some(refused) = &mut found.refused {
        refused.message = crate::advice::advised(&refused.message, refused.remedy.as_deref());
    }
    if let Some(fields) = value.as_object_mut() {
        fields.insert("isolation".to_owned(), json!(found.isolation));
        fields.insert("mismatches".to_owned(), json!(mismatches));
        fields.insert("refused".to_owned(), json!(found.refused));
        fields.insert(
            "run_time".to_owned(),
            json!(estimate.as_ref().map(|(value, _)| value)),
        );
    }
    joining.out.result(&value, || {
        let verdict = match named {
            // The rest of the preview describes a guarantee that would not hold.
            _ if is_uncertified => return verdict(&found),
            Named::File(..) if found.refused.is_none() => format!(
                "Nothing was sent or charged. {} is not registered, so it was not checked against your budget and your trust \
                 policy; joining would register it as dataset '{name}'. For a complete preview, run \
                 `fieldmark data add FILE --name NAME` first (with `--target text` for free-text answers, or \
                 `--target none` without labels).",
                joining.args.dataset
            ),
            _ => verdict(&found),
        };
        let more = terms(&joining.challenge).chain(estimate.map(|(_, text)| text));
        [verdict, words(&found)].into_iter().chain(more).collect::<Vec<_>>().join("\n\n")
    })?;
    let lines = mismatches.lines();
    found.warnings.retain(|warning| !lines.contains(warning));
    tell(&[found.warnings, lines].concat(), joining.out);
    Ok(())
}

/// Compares the data with the contract and the models. What would fail becomes the preview's refusal.
fn mismatches(joining: &Joining<'_>, named: &Named, found: &mut JoinPreview) -> Findings {
    let mut check = Check::new(&joining.task, joining.mode);
    // No model is downloaded for a challenge that this node refuses.
    if found.refused.is_none() && joining.args.scores.is_empty() {
        check = check.with_models(joining.global, joining.out);
    }
    let mismatches = joining.findings(&check, named);
    if let Some(error) = mismatches.errors.first() {
        found.refused.get_or_insert_with(|| Refusal {
            code: "refused".to_owned(),
            message: error.clone(),
            remedy: None,
        });
    }
    mismatches
}

/// The run time on this machine, as JSON and as text. What this shows to fail becomes the preview's refusal.
fn estimate(
    joining: &Joining<'_>,
    dataset: Option<&Dataset>,
    found: &mut JoinPreview,
) -> Option<(Value, String)> {
    let Joining {
        client, out, args, ..
    } = joining;
    let releases: Vec<String> = joining
        .task
        .statistics
        .releases
        .iter()
        .map(ToString::to_string)
        .collect();
    if joining.mode == Mode::Isolated {
        let name = dataset.map(|dataset| dataset.name.as_str());
        let timed = run_time::of_challenge(client, &joining.challenge, (&releases, name), out)?;
        found.refused = (!timed.fits).then(|| Refusal {
            code: "refused".to_owned(),
            message: "isolated mode does not fit the window on this machine; if you trust the models, use --trust-models".to_owned(),
            remedy: None,
        });
        return Some((json!(timed), run_time::text(&timed)));
    }
    // A preview sends no record to another machine.
    let dataset = dataset.filter(|_| args.servers.send_data_to.is_empty())?;
    let limit = args.scores.is_empty().then_some(TIMED_RECORDS);
    if let Some(Err(error)) = limit.map(|_| run_time::fetch(client, &releases, out)) {
        out.note(&format!("cannot estimate the run time: {}", causes(&error)));
        return None;
    }
    let began = Instant::now();
    let scored = joining.score(dataset, limit).inspect_err(|error| {
        let (code, message) = (classify(error).1.to_owned(), causes(error));
        found.refused = Some(Refusal {
            code,
            message,
            remedy: None,
        });
    });
    let (scored, notes) = scored.ok()?;
    let timed = limit
        .map_or(dataset.records, u64::from)
        .min(dataset.records)
        .max(1);
    let seconds = began.elapsed().as_secs_f64() * dataset.records as f64 / timed as f64;
    found.warnings = notes.into_iter().chain(scored.counts.warnings()).collect();
    let text = format!(
        "Run time on this machine in trusted mode: about {} or less, from loading the models and scoring {timed} of {} records here",
        run_time::span(seconds),
        dataset.records
    );
    Some((json!({ "seconds": seconds }), text))
}

/// The prompt and the data contract of a challenge, if it has them.
pub(super) fn terms(challenge: &ChallengeDetail) -> impl Iterator<Item = String> {
    prompt(challenge)
        .into_iter()
        .chain(challenge.contract.as_deref().map(contract::describe))
}

fn prompt(challenge: &ChallengeDetail) -> Option<String> {
    let prompt = challenge.prompt.as_ref()?;
    Some(format!(
        "Prompt and scorer for language models\n{}",
        indented(&text::lines(prompt))
    ))
}

fn words(found: &JoinPreview) -> String {
    let shows: Vec<String> = found.shows.iter().map(|line| text::plain(line)).collect();
    let parts = [
        leaves(found),
        committee(found),
        reveals(found),
        mode(found),
        format!("What participation reveals\n  {}", shows.join("\n  ")),
        models(found),
        costs(found),
    ];
    parts.join("\n\n")
}

/// What the mode guarantees at the isolation level in force.
fn mode(found: &JoinPreview) -> String {
    let is_confined = |model: &PreviewedModel| {
        let access = FileAccess::of(&model.runtime.as_deref().unwrap_or_default().into());
        found.isolation.is_some_and(|level| level.confines(access))
    };
    let level = format!("Isolation level: {}", isolation::describe(found.isolation));
    match found.mode {
        Mode::Trusted if found.isolation.is_none() => TRUSTED.to_owned(),
        Mode::Trusted => format!("{TRUSTED}\n  {level}"),
        Mode::Isolated if found.isolation == Some(IsolationLevel::Full) => {
            format!("{ISOLATED}\n  {level}\n  {CONFINED}")
        }
        Mode::Isolated if found.models.iter().all(is_confined) => {
            format!("{ISOLATED}\n  {level}\n  {CONFINED}\n  {OBSERVABLE}")
        }
        Mode::Isolated => format!("{ISOLATED}\n  {level}\n  {UNCONFINED}"),
    }
}

fn verdict(found: &JoinPreview) -> String {
    let (name, dataset) = (text::plain(&found.name), text::plain(&found.dataset));
    let verdict = match &found.refused {
        None => {
            "would succeed, provided that its models run on this machine and finish before the window closes."
                .to_owned()
        }
        Some(refused) => format!("would be rejected: {}", text::plain(&refused.message)),
    };
    format!("Nothing was sent or charged. Joining '{name}' with dataset '{dataset}' {verdict}")
}

fn leaves(found: &JoinPreview) -> String {
    let leaves = &found.leaves;
    let row = |part: &ReportPart| vec![part.numbers.to_string(), part.words.clone()];
    let rows: Vec<Vec<String>> = leaves.parts.iter().map(row).collect();
    format!(
        "What is sent: one encrypted report of {} with {} sums over all records; no records, labels or predictions\n{}",
        text::bytes(u64::try_from(leaves.bytes).unwrap_or(u64::MAX)),
        leaves.numbers,
        indented(&text::table(&["sums", "contents"], &rows))
    )
}

/// Whether any aggregator is trusted: what is promised rests on that.
fn is_protected(found: &JoinPreview) -> bool {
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
    let kept = if is_protected(found) {
        "As long as one aggregator you trust is honest, they learn only the noisy sum of all reports."
    } else {
        "You trust none of them, so nothing prevents them from colluding to read your report."
    };
    format!(
        "Recipients: each aggregator gets a secret share that reveals nothing on its own\n{}\n  {kept}",
        indented(&text::table(&["aggregator", "identity", "trusted", ""], &rows))
    )
}

fn reveals(found: &JoinPreview) -> String {
    if !is_protected(found) {
        return "Privacy guarantee per record: none; the sums could be read without noise".to_owned();
    }
    let reveals = &found.reveals;
    format!(
        "Privacy guarantee per record: ε = {} at δ = {:e} ({})\n  An attacker who sees everything can guess \
         whether a record is in the data with at most {:.1}% accuracy (chance level: 50%).\n  The odds \
         about a record change by a factor of at most {:.2}, apart from rare events (δ = {:e}).",
        reveals.epsilon,
        reveals.delta,
        text::plain(&reveals.neighbouring),
        // Rounded up: it is a bound.
        (reveals.right_guess_max * 1_000.0).ceil() / 10.0,
        (reveals.odds_factor * 100.0).ceil() / 100.0,
        reveals.delta,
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
        indented(&text::table(&["model", "author", "runtime"], &rows)),
        withdrawn.collect::<String>()
    )
}

fn costs(found: &JoinPreview) -> String {
    let told: Vec<String> = found.costs.iter().chain(&found.organisation).map(price).collect();
    if told.is_empty() {
        return format!(
            "Privacy cost: ε = {}, but there is no budget to charge until the dataset is registered",
            found.reveals.epsilon
        );
    }
    format!("Privacy cost\n  {}", told.join("\n  "))
}

/// What a charge takes of one budget, in parts of the whole: ε does not add up.
fn price(price: &Price) -> String {
    let part = |rho: f64| format!("{:.1}%", 100.0 * rho / price.rho_limit);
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

fn indented(table: &str) -> String {
    let lines: Vec<String> = table.lines().map(|line| format!("  {line}")).collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use fieldmark_api::failure::Refusal;
    use serde_json::json;

    use super::*;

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
            "organisation": null,
        });
        serde_json::from_value(found).unwrap()
    }

    #[test]
    fn a_preview_says_what_leaves_to_whom_and_what_it_costs() {
        let text = verdict(&found()) + &words(&found());
        for part in [
            "would succeed",
            "2.00 KiB",
            "16 sums",
            "north",
            "As long as one aggregator you trust",
            "88.1% accuracy",
            "at most 7.39,",
            "net@1.0.0  ada (dddddddddddddddddddd)  onnx",
            "25.0% of the budget of data source 'wards' (ε = 4): 100.0% remaining before, 75.0% after",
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
        let documentation = include_str!("../../../../docs/privacy.md")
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
        found.refused = Some(Refusal {
            code: "budget".to_owned(),
            message: "the charge does not fit".to_owned(),
        });
        found.committee[0].trusted = false;
        let costs = found.costs.as_mut().unwrap();
        (costs.rho_after, costs.rho_before) = (None, 0.05);
        let text = verdict(&found) + &words(&found);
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
