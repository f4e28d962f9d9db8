//! Campaigns: a release is trained in rounds on data that stays with its owners, and a new release comes of it.
//!
//! A Campaign record says everything that is decided before the first round. Each round is a task that its author's node
//! signs, and follows from the record, the round before and the time alone: who takes part compares.

use prost::Message;

use crate::challenge::SCENARIO_BYTES_MAX;
use crate::decode::{self, DecodeError};
use crate::id::IdError;
use crate::record::PAYLOAD_BYTES_MAX;
use crate::task::{
    Eligibility, Privacy, Round, SITES_MAX, SelectionUnits, Statistics, Step, Task, TaskError, Training,
};
use crate::text::{self, TextError};
use crate::{RecordId, wire};

mod head;
mod improvement;
mod last_layer;
mod method;

pub use head::{HeadPlan, RoundPlan};
pub use improvement::{FINDINGS_MAX, Improvement, ParentFinding, TESTED_FINDINGS_MAX};
pub use last_layer::{DIRECTIONS_MAX, EMBEDDING_WIDTH_MAX, LAYER_WIDTH_MAX, LastLayer, PUBLIC_ROWS_MAX};
pub use method::{CampaignKind, Method};

/// Most parameters that are trained, by name.
pub const PARAMETERS_MAX: usize = 64;
/// What the tasks of a statistics campaign name in place of a release. No record has this id.
pub const NO_RELEASE: RecordId = RecordId::new([0; 32]);
/// Longest name of a parameter, in bytes.
const PARAMETER_BYTES_MAX: usize = 256;
/// Clip norms and learning rates, in millionths.
const MICRO: (u64, u64) = (1, 1_000_000_000_000);
/// What the name of the comparison ends in.
const COMPARISON: &str = "-result";

/// A campaign that cannot be held.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CampaignError {
    /// The bytes do not decode.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// A name or text is not allowed.
    #[error(transparent)]
    Text(#[from] TextError),
    /// The campaign is not an id.
    #[error("invalid campaign id")]
    Id(#[source] IdError),
    /// Its rounds could not be held, or its comparison.
    #[error(transparent)]
    Task(#[from] TaskError),
    /// A part of the message is missing or not known.
    #[error("the campaign has no {0}")]
    Missing(&'static str),
    /// A number outside its bounds.
    #[error("{what} is {found}, must be {min} to {max}")]
    Range {
        what: &'static str,
        min: u64,
        max: u64,
        found: u64,
    },
}

/// What gradients are of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// Of the scores of classes.
    CrossEntropy,
    /// Of predicted numbers.
    SquaredError,
}

impl Loss {
    /// Its name in files and output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::CrossEntropy => "cross-entropy",
            Self::SquaredError => "squared-error",
        }
    }
}

/// A checked Campaign payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Campaign {
    /// What it is for, for people.
    pub about: String,
    /// Names of the trained parameters, in the order of gradients.
    pub parameters: Vec<String>,
    /// What gradients are of.
    pub loss: Loss,
    /// The norm that gradients are clipped to, in millionths.
    pub clip_micro: u64,
    /// How far one mean gradient moves the weights, in millionths.
    pub learning_rate_micro: u64,
    /// What the sum of a round is divided by. It is public, so nothing follows from who took part.
    pub records: u32,
    /// The first round, of a campaign of zeros and with an opening at 0. Its name is the campaign's, its one release the base,
    /// its ε and δ those of all rounds, and its statistics those that the comparison measures.
    pub round: Task,
    /// The promise of the comparison, or of the selection.
    pub comparison: Privacy,
    /// Until when the first round waits for the contributors it expects, in milliseconds since 1970.
    pub gathers_until_ms: u64,
    /// Version of the release that comes of it.
    pub version: String,
    /// Scores on the author's own data before and after a rehearsal, in millionths.
    pub rehearsed_micro: Option<[u32; 2]>,
    /// Whether a report to the comparison counts no more records than can be kept from training. Otherwise it counts as many as
    /// in a round, and one that lies has up to five times its part.
    pub counts_held_out: bool,
    /// What it trains.
    pub method: Method,
}

impl Campaign {
    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.round.name
    }

    /// The name of its result's leaderboard, unless the model's series gives it one.
    #[must_use]
    pub fn result_name(&self) -> String {
        format!("{}{COMPARISON}", self.name())
    }

    /// What it produces.
    #[must_use]
    pub const fn kind(&self) -> CampaignKind {
        self.method.kind()
    }

    /// The release that it begins from; `None` for a statistics campaign.
    #[must_use]
    pub fn base(&self) -> Option<RecordId> {
        let first = self.round.statistics.releases.first().copied();
        first.filter(|_| self.kind() != CampaignKind::Statistics)
    }

    /// How many rounds it has, including a selection.
    #[must_use]
    pub fn rounds(&self) -> u32 {
        self.round.round().map_or(0, |round| round.rounds)
    }

    /// The task of a round, by where it stands, when it opens and how many reports end it.
    #[must_use]
    pub fn task(&self, position: &TaskPosition) -> Task {
        let head = self.method.plan();
        let length = match head {
            Some(head) if position.number > 0 => head.round_ms,
            _ => self.round.closes_at_ms,
        };
        let plan = head.and_then(|head| head.round(position.number));
        let is_after_training = position.number == self.training_rounds();
        let selection = self.method.improvement().filter(|_| is_after_training);
        let norm_max = selection
            .map(|terms| terms.selection_norm_max)
            .or(plan.map(|plan| plan.norm_max));
        let training = self.round.round().map(|round| Training {
            campaign: position.campaign,
            step: Step::Round(Round {
                number: position.number,
                previous: position.previous,
                length: selection.map_or(round.length, |terms| terms.selection_length),
                norm_max: norm_max.unwrap_or(round.norm_max),
                is_selection: selection.is_some(),
                units: position.units.map(Box::new),
                ..round.clone()
            }),
        });
        let privacy = selection.map_or(self.round.privacy, |_| self.comparison);
        Task {
            privacy: Privacy {
                sigma_squared: plan.map_or(privacy.sigma_squared, |plan| plan.sigma_squared),
                ..privacy
            },
            window: position.window,
            reports_expected: position.reports_expected,
            opens_at_ms: position.opens_at_ms,
            closes_at_ms: position.opens_at_ms.saturating_add(length),
            training,
            ..self.round.clone()
        }
    }

    /// The task that compares the release that came of the campaign with its base.
    #[must_use]
    pub fn compared(&self, position: &TaskPosition, result: RecordId) -> Task {
        let round = self.task(position);
        let releases = self.base().into_iter().chain([result]).collect();
        let mut task = Task {
            name: self.result_name(),
            statistics: Statistics {
                releases,
                ..self.round.statistics.clone()
            },
            privacy: self.comparison,
            training: Some(Training {
                campaign: position.campaign,
                step: Step::Comparison,
            }),
            ..round
        };
        if let Some(head) = self.method.plan() {
            task.closes_at_ms = position.opens_at_ms.saturating_add(head.round_ms);
        }
        if let Some(ranking) = &mut task.statistics.extra.ranking {
            // The result is binned like its base.
            ranking.edges.extend_from_within(..);
            ranking.has_constant_base = self.kind() == CampaignKind::Additive;
        }
        if self.counts_held_out {
            task.statistics.records_max = task.counted(task.statistics.records_max);
        }
        if task.is_per_site() {
            let terms = &self.round;
            let most = comparison_sites_max(terms.reports_expected.max(terms.min_batch), &terms.eligibility);
            task.reports_expected = match position.reports_expected {
                0 => most,
                joined => joined.min(most),
            };
        }
        task
    }

    /// Decodes and checks a payload.
    ///
    /// # Errors
    /// [`CampaignError`] naming the field.
    pub fn decode(payload: &[u8]) -> Result<Self, CampaignError> {
        let outer: wire::Campaign = decode::bounded("a campaign", payload, PAYLOAD_BYTES_MAX)?;
        // Releases up to 0.6.0 stored the campaign inside a placeholder.
        let nested = [&outer.nested, &outer.nested_later]
            .into_iter()
            .find(|inner| !inner.is_empty());
        Self::from_wire(match nested {
            Some(inner) => decode::bounded("a campaign", inner, PAYLOAD_BYTES_MAX)?,
            None => outer,
        })
    }

    fn from_wire(wire: wire::Campaign) -> Result<Self, CampaignError> {
        let loss = match wire.loss() {
            wire::Loss::CrossEntropy => Loss::CrossEntropy,
            wire::Loss::SquaredError => Loss::SquaredError,
            wire::Loss::Unspecified => return Err(CampaignError::Missing("supported loss function")),
        };
        let comparison = wire.comparison.ok_or(CampaignError::Missing("comparison"))?;
        let round = Task::from_wire(wire.round.ok_or(CampaignError::Missing("rounds"))?)?;
        let rounds = round.round().map_or(0, |first| first.rounds);
        let campaign = Self {
            about: wire.about,
            parameters: wire.parameters,
            loss,
            clip_micro: wire.clip_micro,
            learning_rate_micro: wire.learning_rate_micro,
            records: wire.records,
            round,
            comparison: Privacy::from_wire(&comparison),
            gathers_until_ms: wire.gathers_until_ms,
            version: wire.version,
            rehearsed_micro: match wire.rehearsed_micro.as_slice() {
                [] => None,
                [before, after] => Some([*before, *after]),
                _ => return Err(CampaignError::Missing("pair of rehearsed scores")),
            },
            counts_held_out: wire.counts_held_out,
            method: Method::from_wire(wire.head.as_ref(), wire.improvement, rounds)?
                .with_layer(wire.last_layer.as_ref())?,
        };
        campaign.check()?;
        Ok(campaign)
    }

    /// Checks every bound.
    ///
    /// # Errors
    /// [`CampaignError`] naming the field.
    pub fn check(&self) -> Result<(), CampaignError> {
        text::free("the campaign's description", &self.about, SCENARIO_BYTES_MAX)?;
        text::version("the version of the trained model", &self.version)?;
        let parameters = self.parameters.len() as u64;
        range("the number of parameters", (1, PARAMETERS_MAX as u64), parameters)?;
        for name in &self.parameters {
            text::free("a parameter's name", name, PARAMETER_BYTES_MAX)?;
        }
        range("the clip norm (in millionths)", MICRO, self.clip_micro)?;
        range(
            "the learning rate (in millionths)",
            MICRO,
            self.learning_rate_micro,
        )?;
        range("the number of records", (1, u32::MAX.into()), self.records.into())?;
        for score in self.rehearsed_micro.into_iter().flatten() {
            range("a rehearsed score (in millionths)", (0, 1_000_000), score.into())?;
        }
        if (self.loss == Loss::SquaredError) != self.round.statistics.extra.target_range.is_some() {
            return Err(CampaignError::Missing(
                "loss that matches its targets: use squared error with a target range, and cross-entropy with classes",
            ));
        }
        let releases = self.round.statistics.releases.len() as u64;
        range("the number of base releases", (1, 1), releases)?;
        if let Some(head) = self.method.plan() {
            head.check(self)?;
        }
        if let Some(layer) = self.method.last_layer() {
            layer.check(self)?;
        } else if self.round.statistics.extra.structure().is_some() {
            return Err(CampaignError::Missing(
                "last layer, which structured predictions need",
            ));
        }
        if self.round.statistics.extra.plans_by_size && !self.kind().has_backbone() {
            return Err(CampaignError::Missing("backbone, which `plans_by_size` needs"));
        }
        let first = TaskPosition::default();
        if self.round
            != self.task(&TaskPosition {
                reports_expected: self.round.reports_expected,
                ..first
            })
            || self.round.round().is_none()
        {
            return Err(CampaignError::Missing(
                "valid first round to derive the other rounds from",
            ));
        }
        if let Some(improvement) = self.method.improvement() {
            improvement.check(self)?;
        } else if self.base().is_some() {
            self.compared(&first, RecordId::new([0xff; 32])).check()?;
        } else if self.round.statistics.releases != [NO_RELEASE] {
            return Err(CampaignError::Missing("gradient round to train its release"));
        }
        Ok(self.round.check()?)
    }

    /// The payload bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.to_wire().encode_to_vec()
    }

    fn to_wire(&self) -> wire::Campaign {
        let loss = match self.loss {
            Loss::CrossEntropy => wire::Loss::CrossEntropy,
            Loss::SquaredError => wire::Loss::SquaredError,
        };
        wire::Campaign {
            about: self.about.clone(),
            parameters: self.parameters.clone(),
            loss: loss.into(),
            clip_micro: self.clip_micro,
            learning_rate_micro: self.learning_rate_micro,
            records: self.records,
            round: Some(self.round.to_wire()),
            comparison: Some(self.comparison.to_wire(1)),
            gathers_until_ms: self.gathers_until_ms,
            version: self.version.clone(),
            rehearsed_micro: self.rehearsed_micro.into_iter().flatten().collect(),
            counts_held_out: self.counts_held_out,
            head: self
                .method
                .plan()
                .map(|plan| plan.to_wire(self.kind().is_table())),
            improvement: self.method.improvement().map(Improvement::to_wire),
            last_layer: self.method.last_layer().map(LastLayer::to_wire),
            nested: Vec::new(),
            nested_later: Vec::new(),
        }
    }
}

/// The most reports of a comparison with results for each site: the expected number of companies, or all that are listed. It is
/// known when the campaign is created, so that their vectors are checked to fit one share before any budget is spent.
#[must_use]
pub fn comparison_sites_max(expected: u32, eligibility: &Eligibility) -> u32 {
    let listed = match eligibility {
        Eligibility::List(list) => u32::try_from(list.len()).unwrap_or(u32::MAX),
        _ => 0,
    };
    expected.max(listed.min(SITES_MAX))
}

fn range(what: &'static str, (min, max): (u64, u64), found: u64) -> Result<(), CampaignError> {
    let error = CampaignError::Range {
        what,
        min,
        max,
        found,
    };
    (min..=max).contains(&found).then_some(()).ok_or(error)
}

/// Where a task stands in its campaign.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TaskPosition {
    pub campaign: RecordId,
    /// How many tasks the campaign had before.
    pub window: u64,
    /// Number of the round.
    pub number: u32,
    /// The released round before it.
    pub previous: Option<RecordId>,
    /// The window ends early with this many reports; 0: only by time.
    pub reports_expected: u32,
    /// When it opens.
    pub opens_at_ms: u64,
    /// See [`Round::units`].
    pub units: Option<SelectionUnits>,
}

impl Default for TaskPosition {
    fn default() -> Self {
        Self {
            campaign: RecordId::new([0; 32]),
            window: 0,
            number: 0,
            previous: None,
            reports_expected: 0,
            opens_at_ms: 0,
            units: None,
        }
    }
}

/// Whether an identity takes part in a campaign from now on: the latest word in its own log counts. Rounds wait for those who
/// do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Participation {
    pub campaign: RecordId,
    /// Whether it takes part no longer.
    pub leaves: bool,
    /// The window of a step that it takes part in after it missed the one before, so that the next step waits for it again; or of
    /// the step that it is ready for, after one with too few reports; or 0.
    pub returns_in: u64,
}

impl Participation {
    /// Decodes a payload.
    ///
    /// # Errors
    /// [`CampaignError`] naming the field.
    pub fn decode(payload: &[u8]) -> Result<Self, CampaignError> {
        let wire: wire::Participation = decode::bounded("a participation", payload, PAYLOAD_BYTES_MAX)?;
        Ok(Self {
            campaign: RecordId::from_slice(&wire.campaign).map_err(CampaignError::Id)?,
            leaves: wire.leaves,
            returns_in: wire.returns_in,
        })
    }

    /// The payload bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        wire::Participation {
            campaign: self.campaign.to_vec(),
            leaves: self.leaves,
            returns_in: self.returns_in,
        }
        .encode_to_vec()
    }
}

#[cfg(test)]
mod tests;
