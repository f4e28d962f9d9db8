//! `challenge join --dry-run`: adds the checks of the data and the run time to the common preview.

use std::time::Instant;

use fieldmark_api::challenges::{ChallengeDetail, JoinPreview, Mode};
use fieldmark_api::datasets::Dataset;
use fieldmark_api::failure::Refusal;
use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_node_core::aggregation::committee::UNCERTIFIED;
use fieldmark_node_core::privacy::exposure;
use fieldmark_node_core::series::contributor;
use serde_json::{Value, json};

use super::join::Joining;
use super::{run_time, tell};
use crate::commands::contract;
use crate::commands::datasets::joining::Named;
use crate::commands::preview::{describe, indented, own_totals, unregistered, verdict};
use crate::commands::sample::Draw;
use crate::failure::classify;
use crate::output::{add_field, causes};
use crate::text;

/// Records that are scored to estimate the run time of trusted mode.
const TIMED_RECORDS: u32 = 16;

pub(super) fn preview(joining: &Joining<'_>, named: &Named) -> anyhow::Result<()> {
    joining.load_table_models();
    let name = named.name();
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
    apply_options(joining, named, &mut found, &mut value);
    if let Some(message) = super::join::over_budget(joining.epsilon(&found), joining.args) {
        found.refused.get_or_insert_with(|| refusal("budget", &message));
    }
    if joining.mode == Mode::Trusted {
        found.isolation = joining.own_isolation()?;
    }
    let mismatches = mismatches(joining, named, &mut found)?;
    let dataset = mismatches
        .data
        .as_deref()
        .filter(|_| matches!(named, Named::Registered(_)));
    // The node's warnings are about the dataset without this join's label map.
    if matches!(named, Named::Remapped(..)) || dataset.is_some() && !mismatches.binding.label_map.is_empty() {
        found.warnings.clear();
        add_field(&mut value, "warnings", &found.warnings);
    }
    let estimate = found
        .refused
        .is_none()
        .then(|| estimate(joining, dataset, &mut found))
        .flatten();
    if let Some(refused) = &mut found.refused {
        refused.message = crate::advice::advised(&refused.message, refused.remedy.as_deref());
    }
    add_field(&mut value, "isolation", found.isolation);
    add_field(&mut value, "mismatches", &mismatches);
    add_field(&mut value, "binding", mismatches.binding.to_json());
    add_field(&mut value, "refused", &found.refused);
    add_field(&mut value, "run_time", estimate.as_ref().map(|(value, _)| value));
    joining.out.result(&value, || {
        let refusal = found.refused.as_ref().map(|refusal| refusal.message.as_str());
        let verdict = match named {
            // The rest of the preview describes a guarantee that would not hold.
            _ if is_uncertified => return verdict(&found.name, refusal),
            Named::File(..) if found.refused.is_none() => unregistered(&joining.args.dataset, name),
            _ => verdict(&found.name, refusal),
        };
        let more = terms(&joining.challenge).chain(estimate.map(|(_, text)| text));
        let first = own_totals(found.per_site).into_iter();
        Vec::from_iter(first.chain([verdict, describe(&found, "one window")]).chain(more)).join("\n\n")
    })?;
    let lines = mismatches.lines();
    found.warnings.retain(|warning| !lines.contains(warning));
    tell(&[found.warnings, lines].concat(), joining.out);
    Ok(())
}

/// Corrects the node's preview and its JSON for the options that only joining would store.
fn apply_options(joining: &Joining<'_>, named: &Named, found: &mut JoinPreview, value: &mut Value) {
    if let Some(limit) = joining.args.budget.filter(|_| joining.args.follow) {
        exposure::allow_up_to(found, limit);
        add_field(value, "reveals", &found.reveals);
    }
    // The node knows the unit of privacy only of a registered dataset.
    let has_persons =
        joining.task.statistics.extra.per_person || named.has_persons(&joining.args.registration);
    if matches!(named, Named::File(..)) && has_persons {
        exposure::for_persons(found, &joining.task);
        add_field(value, "per_person", true);
        add_field(value, "windows_per_person", found.windows_per_person);
        add_field(value, "reveals", &found.reveals);
    }
    if let Named::Remapped(dataset, _) = named {
        joining.out.note(&format!(
            "joining would replace the label map of dataset '{}'",
            dataset.name
        ));
    }
}

fn refusal(code: &str, message: &str) -> Refusal {
    Refusal {
        code: code.to_owned(),
        message: message.to_owned(),
        remedy: None,
    }
}

/// Compares the data with the contract and the models. What would fail becomes the preview's refusal.
fn mismatches(joining: &Joining<'_>, named: &Named, found: &mut JoinPreview) -> anyhow::Result<Findings> {
    // No model is downloaded for a challenge that this node refuses.
    let is_admitted = found.refused.is_none();
    let mismatches = joining.bind(named, &joining.check_with(is_admitted), is_admitted)?;
    if let Some(error) = mismatches.errors.first() {
        found.refused.get_or_insert_with(|| refusal("refused", error));
    }
    if let Err(error) = named.check_options(&joining.choice()) {
        found
            .refused
            .get_or_insert_with(|| refusal(classify(&error).1, &causes(&error)));
    }
    Ok(mismatches)
}

/// The run time on this machine, as JSON and as text. What this shows to fail becomes the preview's refusal.
fn estimate(
    joining: &Joining<'_>,
    dataset: Option<&Dataset>,
    found: &mut JoinPreview,
) -> Option<(Value, String)> {
    let (client, out, args) = (&joining.session.client, joining.out, joining.args);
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
        let message = "isolated mode does not fit the window on this machine; if you trust the models, use --trust-models";
        found.refused = (!timed.fits).then(|| refusal("refused", message));
        return Some((json!(timed), run_time::text(&timed)));
    }
    // A preview sends no record to another machine.
    let dataset = dataset.filter(|_| args.servers.send_data_to.is_empty())?;
    let limit = args.scores.is_empty().then_some(TIMED_RECORDS);
    if let Some(Err(error)) = limit.map(|_| run_time::fetch(client, &releases, out)) {
        out.note(&format!("cannot estimate the run time: {}", causes(&error)));
        return None;
    }
    let draw = Draw::new(
        joining.global,
        None,
        (joining.challenge.row.task, &joining.task),
        dataset,
    );
    let records = found.sample.map_or(dataset.records, |counts| counts.drawn);
    // Prompts may cost money, so their sample does not grow.
    let may_grow = joining.task.statistics.extra.prompt.is_none();
    let trial = draw.and_then(|draw| {
        extrapolate(records, limit, may_grow, |limit| {
            let began = Instant::now();
            let scored = joining.score(dataset, draw.as_ref(), limit)?;
            Ok((scored, began.elapsed().as_secs_f64()))
        })
    });
    let ((scored, notes), timed, seconds) = trial
        .inspect_err(|error| found.refused = Some(refusal(classify(error).1, &causes(error))))
        .ok()?;
    found.warnings = notes.into_iter().chain(scored.counts.warnings()).collect();
    let text = format!(
        "Run time on this machine in trusted mode: about {} or less, from loading the models and scoring {timed} of {records} records here",
        run_time::span(seconds),
    );
    Some((json!({ "seconds": seconds }), text))
}

/// Times `run` on a sample. Returns its result, the sample's size, and the seconds extrapolated to all records.
///
/// Every run reads the whole file and loads the models. While that fixed cost may explain a long estimate, the sample grows.
fn extrapolate<T>(
    records: u64,
    mut limit: Option<u32>,
    may_grow: bool,
    run: impl Fn(Option<u32>) -> anyhow::Result<(T, f64)>,
) -> anyhow::Result<(T, u64, f64)> {
    const LONG_ESTIMATE_SECONDS: f64 = 300.0;
    const LONG_RUN_SECONDS: f64 = 20.0;
    let mut first = None;
    loop {
        let (result, took) = run(limit)?;
        let timed = limit.map_or(records, u64::from).min(records).max(1);
        let seconds = took * records as f64 / timed as f64;
        let is_quick = took < LONG_RUN_SECONDS.min(2.0 * *first.get_or_insert(took));
        limit = limit.and_then(|limit| limit.checked_mul(8));
        if !(may_grow && is_quick && seconds > LONG_ESTIMATE_SECONDS && limit.is_some()) {
            return Ok((result, timed, seconds));
        }
    }
}

/// The prompt, the settings of the metric and the data contract of a challenge, if it has them.
pub(super) fn terms(challenge: &ChallengeDetail) -> impl Iterator<Item = String> {
    let prompt = challenge.prompt.iter().map(|prompt| {
        let prompt = indented(&text::lines(prompt));
        format!("Prompt and scorer for language models\n{prompt}")
    });
    let settings = challenge
        .ranking
        .iter()
        .filter(|metric| !metric.settings.is_empty())
        .map(|metric| {
            let lines = Vec::from_iter(metric.settings.iter().map(|line| text::plain(line)));
            format!("Metric: {}\n  {}", text::plain(&metric.label), lines.join("\n  "))
        });
    prompt
        .chain(settings)
        .chain(challenge.contract.as_deref().map(contract::describe))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_grows_only_while_a_fixed_cost_inflates_the_estimate() {
        for (records, each, may_grow, sample, expected) in [
            (800_000, 2e-5, true, 65_536, 77.0),
            (800_000, 0.1, true, 128, 111_250.0),
            (800_000, 1.0, true, 16, 1_050_000.0),
            (800_000, 0.0, false, 16, 250_000.0),
            (160, 0.0, true, 16, 50.0),
        ] {
            let run = |limit: Option<u32>| Ok(((), 5.0 + each * f64::from(limit.unwrap())));
            let ((), timed, seconds) = extrapolate(records, Some(16), may_grow, run).unwrap();
            assert_eq!(timed, sample);
            assert!((seconds - expected).abs() < 1.0, "{seconds}");
        }
    }
}
