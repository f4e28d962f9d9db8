//! Fills in what a request to join leaves out: the source, the mode, the limit and the options.
//!
//! Joining again changes only what the owner names. This file refuses only requests that contradict themselves; whether the node
//! would join is decided by the command.

use fieldmark_api::challenges::Mode;
use fieldmark_api::consents::{JoinChoice, TrustBasis};
use fieldmark_api::datasets::is_traffic_dataset;
use fieldmark_api::joins::{JoinRequest, JoinSource, JoinStage, TrafficSource};
use fieldmark_api::series::JoinKind;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::campaign::CampaignKind;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;

use super::{Join, Source, Target, TrafficChoice};
use crate::kernel::context::Checked;
use crate::kernel::output::CommandError;
use crate::privacy::budgets::{self, EPSILON_DEFAULT, SourceBudget};
use crate::series::consent::{EarlierChoice, earlier_choice};
use crate::series::feedback::{IMPROVEMENT_EPSILON, VERSION_WINDOWS_DEFAULT};
use crate::series::snapshots::TRAFFIC_EPSILON_DEFAULT;

/// A join's limit as a multiple of the campaign's ε. It leaves room for a few repeated rounds.
pub const MARGIN: f64 = 1.125;
/// The limit of a join of an improvement campaign, unless one is stated. It is a constant, so that no operator chooses it.
pub const LIMIT_DEFAULT: f64 = IMPROVEMENT_EPSILON * MARGIN;

/// The series that a request names.
#[derive(Debug, Clone, Copy)]
pub struct Offered<'a> {
    /// The window's task, or the template of a campaign's rounds.
    pub task: &'a Task,
    /// The Task or Campaign record that holds it.
    pub record: RecordId,
    /// The window's Challenge record; for a campaign, `record`.
    pub challenge: RecordId,
    /// The kind of campaign, if it is one.
    pub campaign: Option<CampaignKind>,
    /// Whether the owner's policies let its models run in trusted mode without being asked.
    pub trusts_vendors: bool,
}

/// The join that a request asks for. A described file becomes [`Source::Unchosen`], because only the shell can read its header.
///
/// # Errors
/// The outer error when the store fails or is damaged, and the inner one if the request contradicts itself.
pub fn resolve(store: &dyn Read, request: &JoinRequest, offered: &Offered<'_>) -> Checked<Join> {
    let earlier = earlier_choice(store, &offered.record)?;
    let resolver = Resolver {
        request,
        offered,
        earlier: earlier.as_ref(),
    };
    Ok(resolver.join())
}

/// ε of the budget that a file gets when it is registered: the stated limit, or else, for a new budget without persons, the limit of
/// the earlier join with a dataset. `None` stands for the default. A first snapshot of traffic gets enough for a series too.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn data_budget(
    store: &dyn Read,
    request: &JoinRequest,
    record: &RecordId,
    has_persons: bool,
) -> Result<Option<f64>, StoreError> {
    if let JoinSource::File(file) = &request.source
        && is_traffic_dataset(&file.registration.name)
        && request.limit.is_none()
        && !has_persons
    {
        let source = file
            .registration
            .source
            .as_ref()
            .unwrap_or(&file.registration.name);
        let is_new = matches!(budgets::closed(budgets::filter(store, source))?, Ok(None));
        return Ok(is_new.then_some(TRAFFIC_EPSILON_DEFAULT));
    }
    if request.limit.is_some() || has_persons || !request.options.new_budget {
        return Ok(request.limit);
    }
    let earlier = earlier_choice(store, record)?.map(|earlier| earlier.choice);
    Ok(earlier.and_then(|choice| choice.dataset.and(choice.budget)))
}

struct Resolver<'a> {
    request: &'a JoinRequest,
    offered: &'a Offered<'a>,
    /// The owner's latest choice for the series, which may have ended.
    earlier: Option<&'a EarlierChoice>,
}

impl Resolver<'_> {
    fn join(&self) -> Result<Join, CommandError> {
        let request = self.request;
        let mut join = Join {
            label_map: request.label_map.clone(),
            options: request.options.clone(),
            ..Join::new(self.target(), self.source())
        };
        self.check(&join)?;
        match (join.target, &join.source) {
            (Target::Window(_), _) => self.window(&mut join),
            (Target::Following(_), _) => join.limit = request.limit.or(self.earlier_limit()),
            (Target::Feedback(_), Source::Traffic(_)) => self.traffic_mode(&mut join),
            (Target::Feedback(_), _) => self.feedback_dataset(&mut join),
            (Target::Campaign(_), _) => self.campaign(&mut join),
        }
        self.keep_statements(&mut join);
        Ok(join)
    }

    fn target(&self) -> Target {
        let record = self.offered.record;
        match self.request.kind {
            JoinKind::Challenge if self.request.options.follow => Target::Following(self.offered.challenge),
            JoinKind::Challenge => Target::Window(record),
            JoinKind::Feedback => Target::Feedback(record),
            JoinKind::Campaign => Target::Campaign(record),
        }
    }

    /// Only an option for requests moves a feedback series from a dataset to requests.
    fn source(&self) -> Source {
        let request = self.request;
        let keeps_dataset = match (&request.source, self.target()) {
            (JoinSource::Traffic(stated), Target::Feedback(_)) => {
                *stated == TrafficSource::default() && request.mode != Some(Mode::Trusted)
            }
            (JoinSource::Unchosen, Target::Following(_)) => request.stage > JoinStage::Offer,
            _ => false,
        };
        let kept = self.standing().and_then(|choice| choice.dataset.as_ref());
        match (&request.source, kept.filter(|_| keeps_dataset)) {
            (_, Some(name)) | (JoinSource::Dataset(name), None) => Source::Dataset(name.clone()),
            (JoinSource::Traffic(stated), None) => Source::Traffic(Box::new(self.traffic(stated))),
            (JoinSource::Unchosen | JoinSource::File(_), None) => Source::Unchosen,
        }
    }

    fn traffic(&self, stated: &TrafficSource) -> TrafficChoice {
        let earlier = self.standing().filter(|_| stated.models.is_empty());
        TrafficChoice {
            budget: SourceBudget {
                epsilon: self.request.limit,
                delta: stated.delta,
                order: None,
            },
            traffic: earlier.map_or(&stated.models, |choice| &choice.traffic).clone(),
            population: stated.population.clone(),
            no_population: stated.no_population,
            period: stated.period,
            source: stated.source.clone(),
            ..TrafficChoice::default()
        }
    }

    /// Refuses a request that contradicts itself.
    fn check(&self, join: &Join) -> Result<(), CommandError> {
        let (request, options) = (self.request, &join.options);
        let is_real = request.stage == JoinStage::Join;
        let is_scored = request.scored.is_some() || request.scoring.is_some();
        let message = match (join.target, &join.source) {
            _ if is_real && options.dry_run => "`dry_run` needs a `stage` before `join`",
            (_, Source::Unchosen) if is_real => "a join needs a registered dataset or served requests",
            (_, Source::Traffic(_)) if options.new_records => "`new_records` applies to a `dataset`",
            (_, Source::Traffic(_)) if options.version_windows.is_some() => {
                "`version_windows` applies to a `dataset`"
            }
            (Target::Following(_), _) if is_scored => {
                "standing consent uses isolated mode; omit either scored or epsilon_max"
            }
            (Target::Feedback(_) | Target::Campaign(_), _) if request.scored.is_some() => {
                "`scored` applies to one window of a challenge"
            }
            (Target::Window(task), _) if request.scored.iter().any(|scored| scored.task != task) => {
                let message = "the window closed while the records were scored; nothing was charged, so join the next one";
                return Err(CommandError::new("conflict", message));
            }
            _ => return Ok(()),
        };
        Err(CommandError::new("invalid", message))
    }

    fn window(&self, join: &mut Join) {
        let request = self.request;
        self.set_mode(join, request.mode);
        if request.scored.is_some() || request.scoring.is_some() {
            join.mode = Mode::Trusted;
        }
        if let Some(scored) = &request.scored {
            join.vendor_trust = scored.vendor_trust;
            join.label_map.clone_from(&scored.label_map);
            join.scored = Some(scored.clone());
        }
    }

    /// Trust in the vendors is found again, so that it still ends with them.
    fn traffic_mode(&self, join: &mut Join) {
        let is_chosen = |choice: &&JoinChoice| {
            choice.dataset.is_none() && choice.trust_basis != Some(TrustBasis::Vendors)
        };
        let earlier = self.standing().filter(is_chosen).map(|choice| choice.mode);
        self.set_mode(join, self.request.mode.or(earlier));
    }

    fn feedback_dataset(&self, join: &mut Join) {
        let request = self.request;
        if matches!(request.source, JoinSource::Unchosen) {
            // The terms may be read for requests, which can be reported in either mode.
            join.mode = request.mode.unwrap_or(Mode::Isolated);
        }
        join.limit = Some(request.limit.or(self.earlier_limit()).unwrap_or(EPSILON_DEFAULT));
        let earlier = self.earlier.and_then(|earlier| earlier.choice.version_windows);
        let count = request.options.version_windows.or(earlier);
        join.options.version_windows = Some(match self.offered.task.has_version_windows() {
            true => count.unwrap_or(VERSION_WINDOWS_DEFAULT),
            false => 0,
        });
    }

    fn campaign(&self, join: &mut Join) {
        let (request, kind) = (self.request, self.offered.campaign);
        let earlier = self.standing().and_then(|choice| choice.budget);
        let default = kind
            .is_some_and(CampaignKind::is_improvement)
            .then_some(LIMIT_DEFAULT);
        join.limit = request.limit.or(earlier).or(default);
        // If no model runs, there is none to trust.
        if !kind.is_some_and(CampaignKind::runs_model) {
            return;
        }
        match (request.mode, self.standing()) {
            (None, Some(choice)) => {
                join.mode = choice.mode;
                join.vendor_trust = choice.trust_basis == Some(TrustBasis::Vendors);
            }
            (stated, _) => self.set_mode(join, stated),
        }
    }

    /// Without a choice, the trust in the vendors decides.
    fn set_mode(&self, join: &mut Join, chosen: Option<Mode>) {
        join.vendor_trust = chosen.is_none() && self.offered.trusts_vendors;
        join.mode = match join.vendor_trust {
            true => Mode::Trusted,
            false => chosen.unwrap_or(Mode::Isolated),
        };
    }

    /// Keeps what the owner stated for a consent that is in force: that anyone may report, and its label map, if that is repeated.
    fn keep_statements(&self, join: &mut Join) {
        let Some(earlier) = self.earlier.filter(|earlier| earlier.is_in_force) else {
            return;
        };
        let choice = &earlier.choice;
        let has_same_data = choice.dataset.as_deref().unwrap_or_default() == join.dataset();
        let is_repeated = has_same_data && (join.label_map.is_empty() || join.label_map == choice.label_map);
        join.options.open |= earlier.open;
        // Earlier releases did not store whether a join was forced, and confirming it asks only about who may report.
        join.options.force |= earlier.awaits_confirmation && has_same_data;
        join.options.label_map_stated |= earlier.label_map_stated && is_repeated;
    }

    /// The earlier choice, if it is in force.
    fn standing(&self) -> Option<&JoinChoice> {
        let earlier = self.earlier.filter(|earlier| earlier.is_in_force);
        earlier.map(|earlier| &earlier.choice)
    }

    /// A limit also holds for a new join after the owner has left.
    fn earlier_limit(&self) -> Option<f64> {
        self.earlier.and_then(|earlier| earlier.choice.budget)
    }
}

#[cfg(test)]
mod tests;
