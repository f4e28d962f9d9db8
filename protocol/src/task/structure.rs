//! What a task signs about a structured kind, such as entities or speech. Its ranking metric says which kind that is.

use super::statistics::distinct;
use super::{Extra, ScoreKind, Statistic, Task, TaskError, range};
use crate::{text, wire};

/// The largest bound on a record's counts.
pub const COUNT_MAX: u32 = 1_000_000;
/// Most passages of a query.
pub const PASSAGES_MAX: u32 = 1000;
/// The longest recording, in seconds. Every contributor generates one for its trial.
pub const SECONDS_MAX: u32 = 1800;
/// Most bytes in all passages of a query.
const PASSAGE_BYTES_MAX: u64 = 16 << 20;
const TYPES_MAX: u64 = 256;
const NAME_BYTES_MAX: usize = 64;

/// How a structured kind is scored, and its largest record. What the kind does not use is empty or 0. The threshold and the limits on
/// texts and images are those of [`Extra`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Structure {
    /// The most that one record adds to each count of the metric. A record with more is scaled down.
    pub bound: u32,
    /// The types of entities or objects that count; empty for all.
    pub types: Vec<String>,
    /// The name of the normaliser of transcripts.
    pub normaliser: String,
    /// The spoken language; empty if models detect it.
    pub language: String,
    /// Most passages of a query.
    pub passages_max: u32,
    /// The longest recording.
    pub seconds_max: u32,
    /// Whether a contributor's queries may share a corpus, which is not protected.
    pub public_corpus: bool,
    /// The passages that BM25 takes from that corpus for each query; 0: models search all of it.
    pub candidates: u32,
}

impl Structure {
    /// Whether models embed and search the whole corpus of a dataset that has one.
    #[must_use]
    pub const fn searches_corpus(&self) -> bool {
        self.public_corpus && self.candidates == 0
    }

    /// Whether every dataset must have a corpus. Otherwise its queries may have their own passages.
    #[must_use]
    pub const fn needs_corpus(&self) -> bool {
        self.public_corpus && (self.candidates > 0 || self.passages_max == 0)
    }

    pub(super) fn check(&self, extra: &Extra) -> Result<(), TaskError> {
        let passages = u64::from(self.passages_max);
        range("count_max", 1, COUNT_MAX.into(), self.bound.into())?;
        range("passages_max", 0, PASSAGES_MAX.into(), passages)?;
        range("seconds_max", 0, SECONDS_MAX.into(), self.seconds_max.into())?;
        range(
            "the number of candidates",
            0,
            if self.public_corpus { passages } else { 0 },
            self.candidates.into(),
        )?;
        range(
            "the size in bytes of a query's passages",
            0,
            PASSAGE_BYTES_MAX,
            passages * u64::from(extra.text_bytes_max),
        )?;
        range("the number of types", 0, TYPES_MAX, self.types.len() as u64)?;
        distinct("the types", &self.types)?;
        for name in self.types.iter().chain([&self.normaliser, &self.language]) {
            text::free("a type, normaliser or language", name, NAME_BYTES_MAX)?;
        }
        let applies = |statistic: &Statistic| {
            matches!(
                statistic,
                Statistic::Wins
                    | Statistic::InputDrift
                    | Statistic::Failures
                    | Statistic::Unlabelled
                    | Statistic::Logged
            )
        };
        let needs = if !extra.classes.is_empty()
            || extra.target_range.is_some()
            || !extra.collected.iter().all(applies)
        {
            "no classes, no target range and no statistics other than wins and input-drift"
        } else if extra.score != ScoreKind::Graded
            || !extra.missing_views
            || !extra.collected.contains(&Statistic::Unlabelled)
        {
            "graded scores, and a count of the records that are left out"
        } else {
            return Ok(());
        };
        Err(TaskError::Needs {
            what: "structured predictions",
            needs,
        })
    }

    pub(super) fn from_wire(wire: wire::Structure) -> Self {
        Self {
            bound: wire.bound,
            types: wire.types,
            normaliser: wire.normaliser,
            language: wire.language,
            passages_max: wire.passages_max,
            seconds_max: wire.seconds_max,
            public_corpus: wire.public_corpus,
            candidates: wire.candidates,
        }
    }

    pub(super) fn into_wire(self) -> wire::Structure {
        wire::Structure {
            bound: self.bound,
            types: self.types,
            normaliser: self.normaliser,
            language: self.language,
            passages_max: self.passages_max,
            seconds_max: self.seconds_max,
            public_corpus: self.public_corpus,
            candidates: self.candidates,
        }
    }
}

impl Task {
    pub(super) fn check_structure(&self) -> Result<(), TaskError> {
        match self.statistics.extra.structure() {
            Some(own)
                if self.is_comparison()
                    || own.needs_corpus() && (self.recurrence.is_some() || self.training.is_some()) =>
            {
                Err(TaskError::Needs {
                    what: "structured predictions",
                    needs: "a challenge, or else a feedback series or an improvement in which queries may have their own passages",
                })
            }
            _ => Ok(()),
        }
    }
}

impl Extra {
    /// Present if the task scores a structured kind.
    #[must_use]
    pub fn structure(&self) -> Option<&Structure> {
        self.ranking.as_ref()?.structure.as_deref()
    }
}
