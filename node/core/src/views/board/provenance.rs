//! Where every cell of a board comes from, for programs: the records, the entries of the released vector,
//! the formula, the noise.

use fieldmark_api::boards::GroupOf;
use fieldmark_fl::schema::{Entry, EntryKind, Schema};
use fieldmark_ledger::batch::Phase;
use fieldmark_ledger::board as ledger_board;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::trust::TrustPolicy;

use super::{BoardError, CellOf, EntryOf, MetricCell, Noise, Provenance, model_name};
use crate::aggregation::params::{self, schema_params};
use crate::aggregation::reveal;

/// The formulas by name; v is a released entry divided by twice its amplitude (by its weight for the
/// count), so that Σ(x − ½) over records results.
const FORMULAS: [(&str, &str); 7] = [
    (
        "slice-rate",
        "1/2 + v(correct)/v(records), Fieller's interval with Bernoulli sampling variance",
    ),
    (
        "field-mean",
        "1/2 + sum of weight x v(correct) over slices / v(records); sampling variance from the squares",
    ),
    (
        "rank-set",
        "simultaneous intervals of all differences of field scores, Bonferroni at 95%; variance from the \
         squared differences, or else the worst case",
    ),
    (
        "calibration-gap",
        "(v(confidence) - mean of v(correct) over slices) / v(records)",
    ),
    ("record-count", "v(records)"),
    (
        "without-a-group",
        "field-mean and rank-set over the sum of all replicate groups but one, for each of them; the smallest \
         and the largest",
    ),
    (
        "metric",
        "the metric's formula in docs/reference/metrics.md, over the model's own entries",
    ),
];

/// The formula of scores and ranks in a task with results for each site.
const SITE_FORMULA: (&str, &str) = (
    "site-mean",
    "the random-effects mean of docs/explanation/sites.md over the values of the groups, each of which is one site",
);

/// The provenance of a challenge's board.
///
/// # Errors
/// As [`super::board`].
pub fn provenance(
    store: &dyn Read,
    challenge: &RecordId,
    policy: &TrustPolicy,
) -> Result<Provenance, BoardError> {
    let inputs = ledger_board::gather(store, challenge)?.ok_or(BoardError::NoChallenge(*challenge))?;
    let task = &inputs.task.task;
    let schema = Schema::new(&schema_params(task))?;
    let aggregators = task.committee.len();
    let reports = inputs.batch.transcript().map_or(0, |transcript| transcript.count);
    let noise = Noise {
        sigma_squared: task.privacy.sigma_squared,
        aggregators,
        groups: u32::try_from(task.groups(reports)).unwrap_or(1),
        variance: u128::from(task.privacy.sigma_squared) * u128::from(params::noises_of(task, reports)),
    };
    let maker = Maker {
        inputs: &inputs,
        schema: &schema,
        variance: noise.variance,
        trust_policy: policy.hash(),
    };
    let metrics = super::noisy_sum(task, &inputs.batch)
        .map(|sum| super::metrics::of_models(&inputs, Some(&inputs.challenge), &sum));
    let (mut groups, mut cells) = (Vec::new(), Vec::new());
    if inputs.batch.phase == Phase::Released
        && task.round().is_none()
        && reveal::refusal(task, &inputs.batch).is_none()
    {
        groups = groups_of(&inputs, schema.len());
        cells = maker.cells(&metrics.unwrap_or_default());
    }
    Ok(Provenance {
        challenge: inputs.challenge.id,
        task: inputs.task.id,
        checkpoint: ledger_board::checkpoint(&inputs, policy),
        trust_policy: policy.hash(),
        inputs: inputs.ids(),
        noise,
        groups,
        formulas: FORMULAS
            .into_iter()
            .chain(task.is_per_site().then_some(SITE_FORMULA))
            .map(|(name, formula)| (name.to_owned(), formula.to_owned()))
            .collect(),
        entries: entries(&schema),
        cells,
    })
}

/// Where each group's numbers are.
fn groups_of(inputs: &ledger_board::BoardInputs, entries: usize) -> Vec<GroupOf> {
    let task = &inputs.task.task;
    let Some(groups) = super::groups::of_batch(inputs) else {
        return Vec::new();
    };
    let shares = inputs.batch.shares().unwrap_or_default();
    let noise = u128::from(task.privacy.sigma_squared) * task.committee.len() as u128;
    let group = |((group, at), reports): ((u32, usize), &u64)| GroupOf {
        group,
        reports: *reports,
        first: at * entries,
        noise_variance: noise,
        shares: shares.iter().map(|held| held.id).collect(),
    };
    (1..).zip(0..).zip(&groups.reports).map(group).collect()
}

fn entries(schema: &Schema) -> Vec<EntryOf> {
    let entry = |(index, entry): (usize, &Entry)| EntryOf {
        index,
        counts: format!("{:?}", entry.kind),
        weight: entry.weight,
        per_record_max: entry.per_record_max,
        centred: entry.centred,
    };
    schema.entries().iter().enumerate().map(entry).collect()
}

/// Whether a metric of a model may be made from an entry.
fn uses(kind: EntryKind, model: u16) -> bool {
    match kind {
        EntryKind::Correct { model: of, .. }
        | EntryKind::Confidence { model: of }
        | EntryKind::Ranked { model: of, .. } => of == model,
        // Tables that models share have 0 in the place of the model.
        EntryKind::Cell { model: of, .. } => of == model || of == 0,
        EntryKind::Wins { winner, loser } => winner == model || loser == model,
        EntryKind::Views { .. } => true,
        _ => false,
    }
}

/// What all cells share.
struct Maker<'a> {
    inputs: &'a ledger_board::BoardInputs,
    schema: &'a Schema,
    variance: u128,
    trust_policy: ContentHash,
}

impl Maker<'_> {
    fn cells(&self, metrics: &[Vec<MetricCell>]) -> Vec<CellOf> {
        let statistics = &self.inputs.task.task.statistics;
        let mut cells = vec![self.cell(None, "records".to_owned(), "record-count", |_| false)];
        for (model, release) in (0u16..).zip(&statistics.models()) {
            let own = |kind: EntryKind| matches!(kind, EntryKind::Correct { model: of, .. } if of == model);
            cells.extend(self.scores(model, release));
            let compared = |kind: EntryKind| match kind {
                _ if statistics.extra.ranking.is_some() => {
                    matches!(kind, EntryKind::Ranked { .. } | EntryKind::Paired { .. })
                }
                EntryKind::Correct { .. } | EntryKind::Square { .. } => true,
                EntryKind::Difference { first, second } => first == model || second == model,
                _ => false,
            };
            cells.push(self.cell(Some(release), "rank".to_owned(), "rank-set", compared));
            if self.inputs.task.task.replicate_groups > 1 {
                let column = "without_a_group".to_owned();
                let mut cell = self.cell(Some(release), column, "without-a-group", compared);
                // One group's noise is not in it.
                let groups = u128::from(self.inputs.task.task.replicate_groups);
                cell.noise_variance = cell.noise_variance / groups * (groups - 1);
                cells.push(cell);
            }
            let has_confidence = self.schema.position(EntryKind::Confidence { model }).is_some();
            if has_confidence && super::calibration::applies(self.inputs, release) {
                let gap = |kind| own(kind) || kind == EntryKind::Confidence { model };
                let column = "calibration_gap".to_owned();
                cells.push(self.cell(Some(release), column, "calibration-gap", gap));
            }
            for metric in metrics.get(usize::from(model)).into_iter().flatten() {
                cells.push(self.cell(Some(release), metric.column(), "metric", |kind| {
                    uses(kind, model) || self.corrects(kind).is_some()
                }));
            }
        }
        cells
    }

    /// The slice on which an entry corrects the tables of every model, in a paired task.
    fn corrects(&self, kind: EntryKind) -> Option<u16> {
        self.inputs.task.task.statistics.extra.pairing()?;
        match kind {
            EntryKind::Ranked { slice, .. } | EntryKind::Paired { slice, .. } => Some(slice),
            _ => None,
        }
    }

    /// A model's field score and slice scores.
    fn scores(&self, model: u16, release: &RecordId) -> Vec<CellOf> {
        let statistics = &self.inputs.task.task.statistics;
        let is_ranked = statistics.extra.ranking.is_some();
        let slice_of = |kind| match (kind, is_ranked) {
            (EntryKind::Correct { model: of, slice }, false)
            | (EntryKind::Ranked { model: of, slice, .. }, true)
                if of == model =>
            {
                Some(slice)
            }
            _ => self.corrects(kind),
        };
        let [mean, rate] = if is_ranked {
            ["metric"; 2]
        } else {
            ["field-mean", "slice-rate"]
        };
        let field = |kind| slice_of(kind).is_some() || kind == EntryKind::Square { model };
        let mut cells = vec![self.cell(Some(release), "field".to_owned(), mean, field)];
        for (slice, name) in (0u16..).zip(&statistics.slices) {
            let of = |kind| slice_of(kind) == Some(slice) || kind == EntryKind::Views { slice };
            cells.push(self.cell(Some(release), format!("slice:{name}"), rate, of));
        }
        cells
    }

    /// A cell over the count of records and the entries that `takes` names.
    fn cell(
        &self,
        release: Option<&RecordId>,
        column: String,
        formula: &'static str,
        takes: impl Fn(EntryKind) -> bool,
    ) -> CellOf {
        let all = self.schema.entries().iter().enumerate();
        let used = all.filter(|(_, entry)| entry.kind == EntryKind::Records || takes(entry.kind));
        let is_score = ["field", "rank"].contains(&column.as_str()) || column.starts_with("slice:");
        let is_site_mean = is_score && self.inputs.task.task.is_per_site();
        let formula = if is_site_mean { SITE_FORMULA.0 } else { formula };
        CellOf {
            release: release.copied(),
            model: release.map(|id| model_name(self.inputs, id)),
            column,
            formula: formula.to_owned(),
            entries: used.map(|(index, _)| index).collect(),
            noise_variance: self.variance,
            records: self.records(release),
            trust_policy: self.trust_policy,
        }
    }

    fn records(&self, release: Option<&RecordId>) -> Vec<RecordId> {
        let mut records = vec![self.inputs.task.id];
        records.extend(release);
        for seat in &self.inputs.batch.seats {
            records.extend(seat.transcript.as_ref().map(|held| held.id));
            records.extend(seat.commitment.as_ref().map(|held| held.id));
            records.extend(seat.share.as_ref().map(|held| held.id));
        }
        records
    }
}
