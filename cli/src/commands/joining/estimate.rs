//! How long a challenge's report would take on this machine, for its dry run.

use std::time::Instant;

use fieldmark_api::challenges::{ChallengeDetail, JoinPreview, Mode};
use fieldmark_api::datasets::Dataset;
use serde_json::{Value, json};

use super::Session;
use super::dry_run::refusal;
use crate::commands::challenges::run_time;
use crate::failure::classify;
use crate::output::causes;

/// Records that are scored to estimate the run time of trusted mode.
const TIMED_RECORDS: u32 = 16;

impl Session<'_> {
    /// The run time on this machine, as JSON and as text. What this shows to fail becomes the preview's refusal.
    pub(super) fn estimate(
        &self,
        challenge: &ChallengeDetail,
        dataset: Option<&Dataset>,
        found: &mut JoinPreview,
    ) -> Option<(Value, String)> {
        let releases = Vec::from_iter(self.task.statistics.releases.iter().map(ToString::to_string));
        if self.mode() == Mode::Isolated {
            let name = dataset.map(|dataset| dataset.name.as_str());
            let timed = run_time::of_challenge(&self.client, challenge, (&releases, name), self.out)?;
            let message = "isolated mode does not fit the window on this machine; if you trust the models, use --trust-models";
            found.refused = (!timed.fits).then(|| refusal("refused", message));
            return Some((json!(timed), run_time::text(&timed)));
        }
        // A preview sends no record to another machine.
        let dataset = dataset.filter(|_| self.invocation.hosts().is_empty())?;
        let limit = (!self.invocation.has_scores()).then_some(TIMED_RECORDS);
        if let Some(Err(error)) = limit.map(|_| run_time::fetch(&self.client, &releases, self.out)) {
            self.out
                .note(&format!("cannot estimate the run time: {}", causes(&error)));
            return None;
        }
        let records = found.sample.map_or(dataset.records, |counts| counts.drawn);
        // Prompts may cost money, so their sample does not grow.
        let may_grow = self.task.statistics.extra.prompt.is_none();
        let trial = self.draw(challenge.row.task, dataset).and_then(|draw| {
            extrapolate(records, limit, may_grow, |limit| {
                let began = Instant::now();
                let scored = self.score(challenge, dataset, draw.as_ref(), limit)?;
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
