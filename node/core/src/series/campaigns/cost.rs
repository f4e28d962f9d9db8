//! What a campaign costs a record, and whether its terms hold.

use fieldmark_api::challenges::Mode;
use fieldmark_api::datasets::Declaration;
use fieldmark_fl::head::{embedding, last_layer};
use fieldmark_fl::interval::Release;
use fieldmark_fl::privacy::{self, Delta, Rho};
use fieldmark_fl::rehearsal::Expected;
use fieldmark_fl::schema::{EntryKind, Schema};
use fieldmark_ledger::catalogue::ReleaseView;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::campaign::{Campaign, CampaignKind, Loss, TaskPosition};
use fieldmark_protocol::task::Task;

use crate::aggregation::params::{self, ParamsError};
use crate::series::contributor::Sample;
use crate::specs::challenges::ranking;

/// What taking part costs one record, if no step is repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cost {
    /// Of each training round, in order.
    pub rounds: Vec<Rho>,
    /// Of the step on the held-out records: the comparison or the selection.
    pub comparison: Rho,
    /// Of one noisy send time, which depends on training and held-out records alike.
    pub time: Rho,
    /// Whether a record pays either for the rounds or for the comparison.
    pub is_parallel: bool,
}

impl Cost {
    /// What a campaign costs.
    ///
    /// # Errors
    /// [`ParamsError`] if a step is invalid, or the rounds together exceed the campaign's ε.
    pub fn of(campaign: &Campaign) -> Result<Self, ParamsError> {
        if campaign.kind().is_table() {
            fieldmark_fl::table::Setup::of(campaign)?;
        }
        let first = TaskPosition::default();
        let mut rounds: Vec<Rho> = Vec::new();
        let plan = |number| campaign.method.plan().and_then(|head| head.round(number));
        for number in 0..campaign.training_rounds() {
            let rho = match rounds.last() {
                Some(rho) if plan(number) == plan(number - 1) => *rho,
                _ => params::check(&campaign.task(&TaskPosition { number, ..first }))?,
            };
            rounds.push(rho);
        }
        let time = params::time_cost(&campaign.round);
        // Otherwise all rounds are equal, and the check of one covers them all.
        if campaign.round.version.has_planned_rounds() {
            let promised = campaign.round.privacy.epsilon();
            let computed = epsilon(campaign, sum(rounds.iter().copied().chain([time])));
            if computed > promised {
                return Err(ParamsError::Noise { promised, computed });
            }
        }
        let comparison = compared(campaign).as_ref().map_or(Ok(Rho::ZERO), params::check)?;
        Ok(Self {
            rounds,
            comparison,
            time,
            is_parallel: campaign.kind().splits_once(),
        })
    }

    /// What a campaign costs a contributor, which is more if it reports a sample of its data.
    ///
    /// # Errors
    /// As [`Self::of`].
    pub fn for_contributor(campaign: &Campaign, is_sampled: bool) -> Result<Self, ParamsError> {
        let (mut cost, first) = (Self::of(campaign)?, TaskPosition::default());
        cost.is_parallel &= !is_sampled;
        if is_sampled {
            for (number, round) in (0..).zip(&mut cost.rounds) {
                *round = params::sampled_cost(&campaign.task(&TaskPosition { number, ..first }))?;
            }
            cost.comparison = compared(campaign)
                .as_ref()
                .map_or(Ok(Rho::ZERO), params::sampled_cost)?;
        }
        Ok(cost)
    }

    /// What a campaign costs a dataset in a mode.
    ///
    /// # Errors
    /// As [`Self::of`].
    pub fn for_dataset(campaign: &Campaign, data: &Declaration, mode: Mode) -> Result<Self, ParamsError> {
        Ok(Self {
            is_parallel: is_parallel(campaign, data, mode),
            ..Self::for_contributor(campaign, is_sampled(campaign, data))?
        })
    }

    /// Of all steps together.
    #[must_use]
    pub fn total(&self) -> Rho {
        let rounds = sum(self.rounds.iter().copied());
        match self.is_parallel {
            true => sum([rounds.max(self.comparison), self.time]),
            false => sum([rounds, self.comparison, self.time]),
        }
    }
}

/// Whether a campaign takes a sample of a dataset in which one record can displace another. A thinned dataset is not sampled.
#[must_use]
pub fn is_sampled(campaign: &Campaign, data: &Declaration) -> bool {
    // The scope decides only who is drawn.
    Sample::of_campaign(RecordId::new([0; 32]), campaign.round.statistics.records_max).displaces(data)
}

/// Whether no record of a dataset can influence both a round and the comparison.
pub(in crate::series) fn is_parallel(campaign: &Campaign, data: &Declaration, mode: Mode) -> bool {
    let statistics = &campaign.round.statistics;
    // An image's pixels decide its side, and without a stated limit they are scaled to fit the time that a step has left.
    let is_rescaled = data.kind == "pictures"
        && !data.has_persons
        && mode == Mode::Isolated
        && statistics.extra.pixels_max == 0;
    // A TorchScript campaign decodes its records anew in every step. In a sample, a record can displace one of the other side.
    campaign.kind().splits_once() && !is_sampled(campaign, data) && !is_rescaled
}

/// The selection, or the comparison with a placeholder for the result, if the campaign has one.
fn compared(campaign: &Campaign) -> Option<Task> {
    campaign.base()?;
    let comparison = || campaign.compared(&TaskPosition::default(), RecordId::new([0xff; 32]));
    Some(campaign.selection().unwrap_or_else(comparison))
}

/// The saturating sum of costs.
pub(super) fn sum(costs: impl IntoIterator<Item = Rho>) -> Rho {
    Rho::from_units(costs.into_iter().map(Rho::units).fold(0, u64::saturating_add))
}

/// ε of a sum of costs at the campaign's δ.
#[must_use]
pub fn epsilon(campaign: &Campaign, spent: Rho) -> f64 {
    Delta::new(campaign.round.privacy.delta())
        .map_or(f64::INFINITY, |delta| privacy::epsilon_of(spent, delta))
}

/// Why a campaign cannot train its base release, as far as the two records show.
pub(super) fn mismatch(campaign: &Campaign, base: &ReleaseView) -> Option<String> {
    let (label, release) = (base.label(), &base.release);
    let length = campaign.round.round().map_or(0, |round| round.length);
    let outputs = u32::try_from(release.labels.len().max(1)).unwrap_or(u32::MAX);
    if let Some(terms) = campaign.method.improvement()
        && (!release.labels.is_empty() && terms.classes != release.labels
            || terms.selection_length != fieldmark_fl::improvement::selection_length(terms, &campaign.round))
    {
        return Some(format!(
            "the campaign's selection does not fit the classes of {label}"
        ));
    }
    let trains_head = match campaign.kind() {
        // Before each charge, the `Trial` port checks that the base is the constant model, or runs the one that is improved.
        CampaignKind::Additive | CampaignKind::Statistics | CampaignKind::Correction => return None,
        CampaignKind::LastLayer => {
            // The tags of a token classifier are in its files.
            let fits = last_layer::Setup::of(campaign).is_some_and(|setup| setup.has_words || outputs > 1)
                && !release.has_head();
            return (!fits).then(|| format!("the campaign's rounds do not fit the last layer of {label}"));
        }
        CampaignKind::Embedding => {
            let fits = embedding::Setup::of(campaign).is_some() && !release.has_head();
            return (!fits).then(|| format!("the campaign's rounds do not fit the embeddings of {label}"));
        }
        CampaignKind::Head | CampaignKind::HeadImprovement => true,
        CampaignKind::Part => false,
    };
    match (trains_head, release.has_head()) {
        (false, true) => Some(format!(
            "{label} has a head, so the parameters inside its model cannot be trained"
        )),
        (false, false) if !release.runtime.has_gradients() => Some(format!(
            "{label} uses the runtime '{}'; gradients can only be computed for TorchScript models",
            release.runtime
        )),
        (true, false) => Some(format!("the campaign trains a head, but {label} has none")),
        (true, true) if release.labels.is_empty() != (campaign.loss == Loss::SquaredError) => Some(format!(
            "the campaign's loss, {}, does not fit the head of {label}",
            campaign.loss.name()
        )),
        (true, true) if !length.is_multiple_of(outputs) || length / outputs < 2 => Some(format!(
            "the campaign trains {length} parameters, which does not fit the {outputs} outputs of {label}"
        )),
        _ => None,
    }
}

/// About how many held-out records the comparison needs, from all companies together, to show scores despite its noise.
#[must_use]
pub fn held_out_needed(campaign: &Campaign) -> Option<u32> {
    let mut task = compared(campaign).filter(|task| !task.is_selection())?;
    let mut sites = 1;
    if task.is_per_site() {
        // Each company needs enough records for its own noise.
        sites = campaign.round.reports_expected.max(1);
        task.reports_expected = 1;
    }
    if campaign.kind().is_table() {
        super::table::fit_bins(&mut task, [0.0; 2]);
    }
    let schema = Schema::new(&params::schema_params(&task)).ok()?;
    let position = schema.position(EntryKind::Records)?;
    let weight = i128::from(schema.entries().get(position)?.weight);
    let mut ranked = task
        .statistics
        .extra
        .ranking
        .as_ref()
        .and_then(|_| ranking::one_record(&task));
    if let Some(ranked) = ranked.as_mut().filter(|_| campaign.kind().is_table()) {
        // Only round 1 shows the class balance, so assume the best case.
        ranked.assumed.prevalence = 0.5;
    }
    let shows = |records: &u32| {
        let entry = |at| i128::from(at == position) * weight * i128::from(*records);
        let vector: Vec<i128> = (0..schema.len()).map(entry).collect();
        let release = Release::new(
            &schema,
            &vector,
            task.privacy.sigma_squared,
            params::noises(&task),
        );
        release.is_ok_and(|release| release.shows_any())
            && ranked
                .as_ref()
                .and_then(|ranked| ranked.expect_more(f64::from(*records), 1.0).ok())
                .is_none_or(|expected| !Expected::is_hidden(expected.field))
    };
    let each =
        std::iter::successors(Some(1_u32), |records| records.checked_add(records / 20 + 1)).find(shows)?;
    Some(each.saturating_mul(sites))
}
