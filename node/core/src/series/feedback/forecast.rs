//! What a series can show, from its public parameters: the leaderboard's own arithmetic on an assumed, noiseless result.

use fieldmark_api::feedback::Forecast;
use fieldmark_fl::board::ModelScores;
use fieldmark_fl::interval::Release;
use fieldmark_fl::privacy::{self, Delta};
use fieldmark_fl::rehearsal::{self, Expected};
use fieldmark_fl::schema::{Details, RecordOutcome, Schema, SchemaParams, ViewOutcome};
use fieldmark_protocol::task::{Eligibility, FIELD_SLICE, Task};

use crate::aggregation::params;
use crate::specs::challenges::ranking;

/// Requests assumed for each slice, of which all but one are predicted correctly.
const GROUP: usize = 5;

/// The forecast for reports with this many labelled requests, spread evenly over the slices. `None` for an invalid task.
#[must_use]
pub fn forecast(task: &Task, records: u32, now_ms: u64) -> Option<Forecast> {
    let (recurrence, extra) = (task.recurrence?, &task.statistics.extra);
    let listed = match &task.eligibility {
        Eligibility::List(list) => u32::try_from(list.len()).ok(),
        _ => None,
    };
    let most = Some(task.reports_expected)
        .filter(|expected| *expected > 0)
        .or(listed);
    let reports = most.or_else(|| u32::try_from(task.reports_needed()).ok())?;
    let assumed = Assumed::of(task)?;
    // The smallest number that shows a score, by bisection.
    let (mut low, mut high) = (0u64, 1 << 32);
    while high - low > 1 {
        let middle = low.midpoint(high);
        (low, high) = if assumed.half_width(middle).is_some() {
            (low, middle)
        } else {
            (middle, high)
        };
    }
    let (sensitivity, delta) = (
        assumed.schema.l2_exchange_squared(),
        Delta::new(task.privacy.delta()).ok()?,
    );
    let passed = now_ms
        .saturating_add(recurrence.label_delay_ms)
        .checked_sub(task.opens_at_ms);
    let passed = task
        .window
        .saturating_add(passed.map_or(0, |ms| ms / recurrence.period_ms.max(1) + 1));
    Some(Forecast {
        reports,
        may_have_more: most.is_none(),
        records,
        half_width: assumed.half_width(u64::from(reports) * u64::from(records)),
        records_needed: high,
        assumptions: extra
            .ranking
            .is_some()
            .then(|| ranking::assumptions(extra, &rehearsal::Assumed::default())),
        delta: task.privacy.delta(),
        has_ratings: task.reports_ratings(),
        epsilon: match task.covers_exchange() {
            true => task.privacy.epsilon(),
            false => privacy::epsilon_at(sensitivity, task.privacy.sigma_squared, delta),
        },
        windows: recurrence
            .windows
            .saturating_sub(u32::try_from(passed).unwrap_or(u32::MAX)),
    })
}

/// The released vector of a few assumed requests. It grows linearly with their number.
struct Assumed<'a> {
    task: &'a Task,
    schema: Schema,
    vector: Vec<i128>,
    records: usize,
}

impl<'a> Assumed<'a> {
    fn of(task: &'a Task) -> Option<Self> {
        let slices = &task.statistics.slices;
        let mut named: Vec<&String> = slices.iter().filter(|slice| *slice != FIELD_SLICE).collect();
        if named.is_empty() {
            named.extend(slices);
        }
        let layout = params::schema_params(task);
        let outcome = |(slice, at): (&String, usize)| {
            let view = ViewOutcome::of_score(f64::from(u8::from(at > 0)));
            let views = slices
                .iter()
                .map(|other| super::is_in(other, Some(slice)).then_some(view));
            RecordOutcome::detailed(Details {
                views: vec![views.collect(); usize::from(layout.models)],
                ..Details::default()
            })
        };
        let requests = named
            .iter()
            .flat_map(|slice| (0..GROUP).map(move |at| (*slice, at)));
        let outcomes: Vec<RecordOutcome> = requests.map(outcome).collect();
        let cap = layout.cap.max(u32::try_from(outcomes.len()).ok()?);
        let roomy = Schema::new(&SchemaParams { cap, ..layout }).ok()?;
        Some(Self {
            task,
            schema: Schema::new(&layout).ok()?,
            vector: roomy.release(&roomy.measure(&outcomes).ok()?),
            records: outcomes.len(),
        })
    }

    /// The half-width of the widest slice interval with this many labelled requests; `None` if a slice shows no score.
    fn half_width(&self, records: u64) -> Option<f64> {
        if let Some(expected) =
            ranking::expected(self.task, records as f64 * GROUP as f64 / self.records as f64)
        {
            return Some(expected.slice).filter(|width| !Expected::is_hidden(*width));
        }
        let scaled = |entry: &i128| entry * i128::from(records) / self.records as i128;
        let vector: Vec<i128> = self.vector.iter().map(scaled).collect();
        let release = Release::new(
            &self.schema,
            &vector,
            self.task.privacy.sigma_squared,
            params::noises(self.task),
        );
        let slices = ModelScores::of(&release.ok()?, 0).slices;
        let mut widths = slices
            .iter()
            .map(|score| score.full().map(|full| full.high.to_f64() - full.low.to_f64()));
        widths.try_fold(0.0, |widest, width| Some(f64::max(widest, width? / 2.0)))
    }
}
