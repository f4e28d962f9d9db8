//! Tasks: the signed description of one private aggregation, fixed before the first report.
//! An aggregator or contributor acts only on a task that passed these checks.

use std::collections::BTreeSet;

use prost::Message;

use crate::decode::{self, DecodeError};
use crate::id::IdError;
use crate::record::PAYLOAD_BYTES_MAX;
use crate::text::{self, TextError};
use crate::{PublicKey, wire};

mod conditions;
mod contract;
mod convert;
mod example;
mod images;
mod kinds;
mod ranking;
mod recurrence;
mod scoring;
mod statistics;
mod structure;
mod task_kind;
mod training;

pub use crate::archive::TaskVersion;
pub use conditions::{
    CATEGORIES_MAX, CENTROID_VALUES_MAX, ColumnLevels, ConditionFamily, ConditionInputs, Conditions,
    ENTITY_TYPES_MAX, FAMILIES_MAX, Feature, LEVELS_MAX, LevelSet, LossEncoding, Measure, TOPICS_MAX, Topics,
};
pub use contract::{CONTRACT_BYTES_MAX, ColumnKind, Contract, ContractClass, ContractColumn, EDGES_MAX};
pub use kinds::{ScoreKind, Statistic};
pub use ranking::{PERSON_ROWS_MAX, Pairing, PersonRows, Ranking};
pub use recurrence::{FIELD_SLICE, PERIOD_MS, Recurrence, WINDOWS_MAX};
pub use scoring::{ENGINES, ExternalModel, PROMPT_BYTES_MAX, PromptTask, SCORING_BYTES_MAX, SuppliedScore};
pub use statistics::{
    BINS_MAX, CLASSES_MAX, Extra, GROUPS_MAX, PIXELS_DEFAULT, PIXELS_RANGE, Statistics, TARGET_MICRO_MAX,
    TEXT_BYTES_DEFAULT, TEXT_BYTES_RANGE, TargetRange,
};
pub use structure::{COUNT_MAX, PASSAGES_MAX, SECONDS_MAX, Structure};
pub use task_kind::TaskKind;
pub use training::{GRID_STEPS, ROUNDS_MAX, Round, SelectionUnits, Step, Training, held_out_max};

/// Version of the reports, proofs and seals that this package describes.
pub const PROTOCOL_VERSION: u32 = 1;
/// Fewest aggregators: with one there is no privacy.
pub const COMMITTEE_MIN: usize = 2;
/// Most aggregators.
pub const COMMITTEE_MAX: usize = 5;
/// Most releases of a task.
pub const RELEASES_MAX: usize = 16;
/// Most slices of a task.
pub const SLICES_MAX: usize = 32;
/// Most source records one report may count.
pub const RECORDS_MAX: u32 = 1_000_000;
/// Most identities on a list of eligible contributors.
pub const ELIGIBLE_MAX: usize = 400;
/// Fewest reports that any task may release.
pub const BATCH_MIN: u32 = 2;
/// The default minimum batch. With it, reading one company's totals takes two others in collusion.
pub const BATCH_DEFAULT: u32 = 3;
/// Most reports of one batch: what the conclusion of a batch, one message with an id for each, has room
/// for. More contributors take part in more windows.
pub const REPORTS_MAX: u32 = 100_000;
/// Most replicate groups of a task.
pub const REPLICATE_GROUPS_MAX: u32 = 16;
/// Most reports of a task that releases each by itself.
pub const SITES_MAX: u32 = 50;
/// Smallest and largest ε a task may promise, in millionths: 0.01 to 20.
pub const EPSILON_MICRO: (u64, u64) = (10_000, 20_000_000);
/// Smallest and largest δ, in units of 1e-12: 1e-12 to 1e-3.
pub const DELTA_PICO: (u64, u64) = (1, 1_000_000_000);
/// Longest window: 366 days.
pub const WINDOW_MS_MAX: u64 = 366 * 24 * 3600 * 1000;
/// How long the committee may take after the close when the task does not say: ten minutes.
pub const PATIENCE_MS: u64 = 600_000;
/// Least and most that a task may say: ten seconds to a week.
pub const PATIENCE_MS_RANGE: (u64, u64) = (10_000, 7 * 24 * 3600 * 1000);
/// The role in which an endorsement makes an identity eligible.
pub const CONTRIBUTOR_ROLE: &str = "contributor";
/// Contributors stop this long before the deadline, for clocks that differ.
pub const SKEW_MS: u64 = 2_000;
/// Largest squared noise scale or sensitivity.
pub(crate) const SQUARE_MAX: u64 = 1 << 60;

/// A task that nobody should take part in.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TaskError {
    /// The bytes do not decode.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// A name is not allowed.
    #[error(transparent)]
    Text(#[from] TextError),
    /// A key or id has the wrong length.
    #[error("{field} is not a valid id")]
    Id {
        field: &'static str,
        /// What is wrong.
        #[source]
        source: IdError,
    },
    /// A protocol version this program does not speak.
    #[error(
        "the task uses protocol version {found}, but this binary supports up to {}; update fieldmark",
        TaskVersion::CURRENT
    )]
    Version {
        /// The version found.
        found: u32,
    },
    /// Too few or many aggregators; one alone would see every report.
    #[error(
        "a committee must have {COMMITTEE_MIN} to {COMMITTEE_MAX} aggregators, found {found}; \
         a single aggregator could read every report"
    )]
    Committee { found: usize },
    /// Two seats of the committee are one party's.
    #[error("aggregators need distinct identities, node keys and HPKE keys; {key} appears twice")]
    SameAggregator {
        /// The repeated key.
        key: PublicKey,
    },
    /// A number outside its bounds.
    #[error("{what} is {found}, must be {min} to {max}")]
    Range {
        what: &'static str,
        min: u64,
        max: u64,
        found: u64,
    },
    /// Something listed twice or out of order.
    #[error("{what} are listed twice or out of order")]
    Order { what: &'static str },
    /// A unit, relation or eligibility this version does not know.
    #[error("unknown {what} {found}")]
    Unknown { what: &'static str, found: u64 },
    /// More groups than reports can fill.
    #[error(
        "{groups} replicate groups with at least {min_batch} reports each need {needed} reports, but only {most} \
         {what}; use fewer groups or a smaller minimum batch"
    )]
    Groups {
        groups: u32,
        /// Fewest reports of each.
        min_batch: u32,
        /// Their product.
        needed: u64,
        /// Most reports there can be.
        most: u64,
        /// Why there are no more.
        what: &'static str,
    },
    /// A data contract contradicts itself or its task.
    #[error("invalid data contract: {0}")]
    Contract(&'static str),
    /// A family of conditions is malformed.
    #[error("invalid conditions: {0}")]
    Conditions(&'static str),
    /// A part of the message is missing.
    #[error("the task has no {0}")]
    Missing(&'static str),
    /// A statistic or score needs something that the task does not say.
    #[error("the task measures {what}, which needs {needs}")]
    Needs {
        /// The statistic or score.
        what: &'static str,
        /// What is missing.
        needs: &'static str,
    },
}

/// A member of a committee.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Aggregator {
    /// Who answers for it.
    pub identity: PublicKey,
    /// The node that does the work.
    pub node_key: PublicKey,
    /// What shares are sealed to.
    pub hpke_key: PublicKey,
}

/// Who may contribute.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Eligibility {
    /// Any identity: the minimum batch protects nobody.
    Open,
    /// These identities.
    List(BTreeSet<PublicKey>),
    /// Whom one of these identities endorsed as a contributor, in effect until the window closes. Which
    /// endorsements there are is the ledger's knowledge.
    EndorsedBy(BTreeSet<PublicKey>),
    /// The members of the private network at the time of their report.
    Members,
    /// These identities, and those that redeemed one of the operator's invites to the series.
    Invited(BTreeSet<PublicKey>),
}

/// The minimum batch of a task that states none: 2 if exactly two companies are `listed`, or its operator has `stated` that two are
/// expected, and otherwise [`BATCH_DEFAULT`]. An inferred number of companies is not a statement.
#[must_use]
pub const fn default_min_batch(listed: Option<usize>, stated: Option<u32>) -> u32 {
    match (listed, stated) {
        (Some(2), _) | (_, Some(2)) => BATCH_MIN,
        _ => BATCH_DEFAULT,
    }
}

impl Eligibility {
    /// The number of eligible companies, if they are a fixed list.
    #[must_use]
    pub fn listed_count(&self) -> Option<usize> {
        match self {
            Self::List(keys) => Some(keys.len()),
            _ => None,
        }
    }

    /// Whether the task alone admits `identity`; `None` when that is for endorsements or the roster to say.
    #[must_use]
    pub fn admits(&self, identity: &PublicKey) -> Option<bool> {
        match self {
            Self::Open => Some(true),
            Self::List(list) => Some(list.contains(identity)),
            Self::Invited(list) => list.contains(identity).then_some(true),
            Self::EndorsedBy(_) | Self::Members => None,
        }
    }

    /// Its name in output.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::List(_) => "list",
            Self::EndorsedBy(_) => "endorsed-by",
            Self::Members => "members",
            Self::Invited(_) => "invited",
        }
    }
}

/// Under which privacy. The unit is one source record with all that is derived from it; neighbours
/// differ by adding or removing one. See [`Task::covers_exchange`] for feedback windows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Privacy {
    /// ε in millionths.
    pub epsilon_micro: u64,
    /// δ in units of 1e-12.
    pub delta_pico: u64,
    /// Squared scale of each aggregator's discrete Gaussian, in weighted units.
    pub sigma_squared: u64,
    /// Squared L2 sensitivity the scale was calibrated for, in weighted units.
    pub l2_squared: u64,
}

impl Privacy {
    /// ε as a number.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "bounded by 2e7, exact in f64")]
    pub fn epsilon(&self) -> f64 {
        self.epsilon_micro as f64 / 1e6
    }

    /// δ as a number.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "bounded by 1e9, exact in f64")]
    pub fn delta(&self) -> f64 {
        self.delta_pico as f64 / 1e12
    }
}

/// A checked Task payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Task {
    /// The rules under which it was signed.
    pub version: TaskVersion,
    /// Its name, for people.
    pub name: String,
    /// Leader first.
    pub committee: Vec<Aggregator>,
    /// What is measured.
    pub statistics: Statistics,
    /// Under which privacy.
    pub privacy: Privacy,
    /// Who may contribute.
    pub eligibility: Eligibility,
    /// Fewest accepted reports that are released.
    pub min_batch: u32,
    /// The window ends early with this many; 0: only by time.
    pub reports_expected: u32,
    /// Reports are taken from here (the leader's clock).
    pub opens_at_ms: u64,
    /// Until here.
    pub closes_at_ms: u64,
    /// Number of the window, from 0.
    pub window: u64,
    /// How long the committee may take after the close, in milliseconds; 0: [`PATIENCE_MS`].
    pub patience_ms: u64,
    /// How it comes again; `None` for a task of its own. Read it through [`Task::kind`].
    pub recurrence: Option<Recurrence>,
    /// Replicate groups: disjoint batches that the accepted reports are divided into, each with at least
    /// the minimum batch and with full noise, 1 to [`REPLICATE_GROUPS_MAX`]. 1: no groups. The variance of
    /// the noise in the total is multiplied by them.
    pub replicate_groups: u32,
    /// What it is to a campaign; `None` where it belongs to none. Read it through [`Task::kind`].
    pub training: Option<Training>,
}

impl Task {
    /// Fewest accepted reports with which anything is released: the minimum batch for every group.
    #[must_use]
    pub fn reports_needed(&self) -> u64 {
        u64::from(self.min_batch) * u64::from(self.replicate_groups)
    }

    /// Whether its noise covers one record in the place of another too, as that of feedback windows must. Windows of
    /// earlier versions were calibrated for one record more or less alone.
    #[must_use]
    pub const fn covers_exchange(&self) -> bool {
        self.recurrence.is_some() && self.version.covers_exchange()
    }

    /// The round of training that it is, if it is one: its reports hold gradients in place of statistics.
    #[must_use]
    pub fn round(&self) -> Option<&Round> {
        match &self.training {
            Some(Training {
                step: Step::Round(round),
                ..
            }) => Some(round),
            _ => None,
        }
    }

    /// The same round, to change it.
    pub fn round_mut(&mut self) -> Option<&mut Round> {
        match &mut self.training.as_mut()?.step {
            Step::Round(round) => Some(round),
            Step::Comparison => None,
        }
    }

    /// Whether each report is a replicate group of its own. A campaign's rounds never are, only its comparison.
    #[must_use]
    pub fn is_per_site(&self) -> bool {
        self.statistics.extra.per_site && self.round().is_none()
    }

    /// Whether the accepted reports are divided into groups.
    #[must_use]
    pub fn has_groups(&self) -> bool {
        self.replicate_groups > 1 || self.is_per_site()
    }

    /// The number of groups, each with its own noise, in a batch of so many reports.
    #[must_use]
    pub fn groups(&self, reports: u64) -> usize {
        let groups = match self.is_per_site() {
            true => reports.clamp(1, SITES_MAX.into()),
            false => self.replicate_groups.into(),
        };
        usize::try_from(groups).unwrap_or(1)
    }

    /// The most reports that a batch can have.
    #[must_use]
    pub fn reports_max(&self) -> u64 {
        let expected = (self.reports_expected != 0).then_some(u64::from(self.reports_expected));
        let listed = match &self.eligibility {
            Eligibility::List(list) => Some(list.len() as u64),
            _ => None,
        };
        expected
            .into_iter()
            .chain(listed)
            .min()
            .unwrap_or(REPORTS_MAX.into())
    }

    /// Until when the committee may take, by the clocks of its members: a batch without any public share
    /// is aborted then, and a seat whose share is missing is late.
    #[must_use]
    pub fn due_at_ms(&self) -> u64 {
        let patience = if self.patience_ms == 0 {
            PATIENCE_MS
        } else {
            self.patience_ms
        };
        self.closes_at_ms.saturating_add(patience)
    }

    /// Decodes and checks a payload.
    ///
    /// # Errors
    /// [`TaskError`] naming the field.
    pub fn decode(payload: &[u8]) -> Result<Self, TaskError> {
        let wire: wire::Task = decode::bounded("a task", payload, PAYLOAD_BYTES_MAX)?;
        crate::archive::check_known(wire.protocol_version)?;
        Self::from_wire(wire)
    }

    pub(crate) fn from_wire(wire: wire::Task) -> Result<Self, TaskError> {
        let task = convert::from_wire(wire)?;
        task.check()?;
        Ok(task)
    }

    pub(crate) fn to_wire(&self) -> wire::Task {
        convert::to_wire(self)
    }

    /// Checks every bound.
    ///
    /// # Errors
    /// [`TaskError`] naming the field.
    pub fn check(&self) -> Result<(), TaskError> {
        self.check_version()?;
        text::name("the task's name", &self.name)?;
        self.check_committee()?;
        self.statistics.check()?;
        let p = &self.privacy;
        range(
            "epsilon (in millionths)",
            EPSILON_MICRO.0,
            EPSILON_MICRO.1,
            p.epsilon_micro,
        )?;
        range(
            "delta (in units of 1e-12)",
            DELTA_PICO.0,
            DELTA_PICO.1,
            p.delta_pico,
        )?;
        range("the squared noise scale", 1, SQUARE_MAX, p.sigma_squared)?;
        range("the squared sensitivity", 1, SQUARE_MAX, p.l2_squared)?;
        range(
            "the minimum batch",
            u64::from(BATCH_MIN),
            u64::from(REPORTS_MAX),
            u64::from(self.min_batch),
        )?;
        self.check_reports()?;
        if let Eligibility::EndorsedBy(endorsers) = &self.eligibility {
            let found = endorsers.len() as u64;
            range("the number of endorsers", 1, ELIGIBLE_MAX as u64, found)?;
        }
        if self.patience_ms != 0 {
            let (least, most) = PATIENCE_MS_RANGE;
            range(
                "the committee's timeout (patience) in milliseconds",
                least,
                most,
                self.patience_ms,
            )?;
        }
        let length = self.closes_at_ms.saturating_sub(self.opens_at_ms);
        if let Some(recurrence) = &self.recurrence {
            recurrence.check(self.window, length)?;
        }
        self.check_purpose()?;
        self.check_labels()?;
        self.check_unscheduled()?;
        self.check_structure()?;
        if let Some(training) = &self.training {
            training.check(self)?;
        }
        range("the window's length in milliseconds", 1, WINDOW_MS_MAX, length)
    }

    /// Some choices belong only to a series, to a campaign, or to neither.
    fn check_purpose(&self) -> Result<(), TaskError> {
        let extra = &self.statistics.extra;
        if self.recurrence.is_none() && extra.scores_logs() && !extra.external.is_empty() {
            return Err(TaskError::Needs {
                what: "the logged predictions of an external model",
                needs: "a feedback series",
            });
        }
        if !self.is_comparison() && extra.ranking.as_ref().is_some_and(|one| one.has_constant_base) {
            return Err(TaskError::Missing("campaign for its constant base"));
        }
        if extra.person_rows().is_some() && (self.recurrence.is_some() || self.training.is_some()) {
            return Err(TaskError::Needs {
                what: "several rows of a person",
                needs: "a challenge on datasets",
            });
        }
        self.check_sites()
    }

    /// Results for each site need room for every report. A limit on the positives displaces records, which only the noise of a
    /// challenge allows for.
    fn check_sites(&self) -> Result<(), TaskError> {
        let extra = &self.statistics.extra;
        let (what, needs) =
            if extra.positives_max != 0 && (self.recurrence.is_some() || self.training.is_some()) {
                ("a limited number of positives", "a challenge on datasets")
            } else if extra.per_site && self.recurrence.is_some() {
                (
                    "each site by itself",
                    "a challenge or a campaign, not a feedback series",
                )
            } else if extra.per_site && self.replicate_groups > 1 {
                ("each site by itself", "no other replicate groups")
            } else if self.is_per_site() && self.reports_max() > SITES_MAX.into() {
                (
                    "each site by itself",
                    "at most 50 companies, stated by `eligible` or `reports_expected`",
                )
            } else {
                return Ok(());
            };
        Err(TaskError::Needs { what, needs })
    }

    /// Every group must be able to have the minimum batch.
    fn check_reports(&self) -> Result<(), TaskError> {
        range(
            "the number of replicate groups",
            1,
            u64::from(REPLICATE_GROUPS_MAX),
            u64::from(self.replicate_groups),
        )?;
        let expected = (self.reports_expected != 0).then_some(u64::from(self.reports_expected));
        let listed = match &self.eligibility {
            Eligibility::List(list) => Some(list.len() as u64),
            _ => None,
        };
        if let Eligibility::Invited(list) = &self.eligibility {
            range(
                "the number of eligible contributors",
                0,
                ELIGIBLE_MAX as u64,
                list.len() as u64,
            )?;
        }
        let least = u64::from(self.min_batch);
        if let Some(expected) = expected {
            let most = u64::from(REPORTS_MAX);
            range("the number of expected reports", least, most, expected)?;
        }
        if let Some(listed) = listed {
            let most = ELIGIBLE_MAX as u64;
            range("the number of eligible contributors", least, most, listed)?;
        }
        let most = [
            ("reports fit into a batch", Some(u64::from(REPORTS_MAX))),
            ("reports are expected", expected),
            ("contributors are eligible", listed),
        ];
        for (what, most) in most {
            if let Some(most) = most.filter(|most| *most < self.reports_needed()) {
                return Err(TaskError::Groups {
                    groups: self.replicate_groups,
                    min_batch: self.min_batch,
                    needed: self.reports_needed(),
                    most,
                    what,
                });
            }
        }
        Ok(())
    }

    fn check_committee(&self) -> Result<(), TaskError> {
        let found = self.committee.len();
        if !(COMMITTEE_MIN..=COMMITTEE_MAX).contains(&found) {
            return Err(TaskError::Committee { found });
        }
        for key in [
            |a: &Aggregator| a.identity,
            |a: &Aggregator| a.node_key,
            |a: &Aggregator| a.hpke_key,
        ] {
            let mut seen = BTreeSet::new();
            for aggregator in &self.committee {
                if !seen.insert(key(aggregator)) {
                    return Err(TaskError::SameAggregator { key: key(aggregator) });
                }
            }
        }
        Ok(())
    }

    /// The payload bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.to_wire().encode_to_vec()
    }

    /// The seat of the aggregator with this node key; 0 leads.
    #[must_use]
    pub fn seat(&self, node_key: &PublicKey) -> Option<usize> {
        self.committee.iter().position(|a| a.node_key == *node_key)
    }

    /// The leader; a checked task always has one.
    #[must_use]
    pub fn leader(&self) -> Option<&Aggregator> {
        self.committee.first()
    }
}

fn range(what: &'static str, min: u64, max: u64, found: u64) -> Result<(), TaskError> {
    if found < min || found > max {
        return Err(TaskError::Range {
            what,
            min,
            max,
            found,
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
