//! The records on which a release is judged if this node's data trained it: those that its campaign held out.
//!
//! The rule applies to every dataset of the node, because finding out whether one overlaps the training data would let a record
//! decide about the others. Only a later generation that did not train the release is exempt, which follows from the owner's commands.

use std::collections::BTreeSet;

use fieldmark_ledger::{campaigns as ledger, catalogue};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::privacy::generations;
use fieldmark_node_core::series::{campaigns, contributor};
use fieldmark_node_data::{Source, is_gap};
use fieldmark_pipeline::Fit;
use fieldmark_prediction::{ColumnReader, DatasetSchema, Preparation, Record};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::task::{Extra, Task};

use super::split::{CHOICE, is_chosen, is_held_out, known_by};
use crate::support::storage;

/// For the owner of a dataset to which a split was applied.
pub(crate) const NOTE: &str =
    "only the held-out records were scored, because this node's data trained one of the models";
/// Most columns that decide a row's side.
pub(crate) const COLUMNS_MAX: usize = 256;
/// Most successive campaigns that are followed back from a release.
const CAMPAIGNS_MAX: usize = 64;

/// What decides the side of a record without a person.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    /// For a head.
    Content,
    /// For the correction of a table model.
    Inputs,
    /// For that of a regressor from task version 13, so that rows with equal inputs are not held out together.
    InputsAndTarget,
}

impl Key {
    pub(crate) fn of(is_table: bool, extra: &Extra) -> Self {
        match (is_table, extra.counts_omissions() && extra.target_range.is_some()) {
            (false, _) => Self::Content,
            (true, false) => Self::Inputs,
            (true, true) => Self::InputsAndTarget,
        }
    }
}

/// How the campaigns that trained a release divided this node's records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Split {
    /// The trained release.
    pub release: RecordId,
    /// The names of the datasets that trained it.
    pub datasets: BTreeSet<String>,
    /// The sources that paid for that. An unreadable contribution has an empty one.
    pub(crate) sources: BTreeSet<String>,
    /// The versions of the files that they read.
    pub(crate) versions: BTreeSet<String>,
    /// One for each way in which the campaigns divided them.
    pub(crate) keys: BTreeSet<Key>,
    pub(crate) is_improvement: bool,
}

impl Split {
    /// `None` unless this node took part in a head or improvement campaign that led to the release.
    ///
    /// # Errors
    /// The store fails.
    pub fn of(store: &dyn Read, release: &RecordId) -> Result<Option<Self>, CommandError> {
        let mut split = Self {
            release: *release,
            datasets: BTreeSet::new(),
            sources: BTreeSet::new(),
            versions: BTreeSet::new(),
            keys: BTreeSet::new(),
            is_improvement: false,
        };
        let mut next = Some(*release);
        for _ in 0..CAMPAIGNS_MAX {
            if let Some(id) = next.take()
                && let Some(trained) = catalogue::release(store, &id).map_err(storage)?
                && let Some(view) = campaigns::campaign_of(store, &trained).map_err(storage)?
                && view.campaign.kind().caches_outputs()
            {
                let key = Key::of(
                    view.campaign.kind().is_table(),
                    &view.campaign.round.statistics.extra,
                );
                for step in ledger::steps(store, &view).map_err(storage)? {
                    let own = contributor::kept(store, step.batch()).map_err(storage)?;
                    split.keys.extend(own.iter().map(|_| key));
                    split.sources.extend(own.iter().map(|own| own.source.clone()));
                    split.versions.extend(own.iter().map(|own| own.version.clone()));
                    split.datasets.extend(own.map(|own| own.dataset));
                }
                split.is_improvement |= view.campaign.kind().is_improvement();
                next = view.campaign.base();
            }
        }
        Ok((!split.datasets.is_empty()).then_some(split))
    }

    /// Whether the records of a source may have trained the release.
    pub(crate) fn applies_to(&self, store: &dyn Read, source: &str) -> Result<bool, CommandError> {
        let has_trained = self.sources.contains(source) || self.sources.contains("");
        Ok(has_trained || !generations::is_later(store, source).map_err(storage)?)
    }

    /// The splits that apply to a task with a dataset of this source.
    ///
    /// # Errors
    /// The store fails.
    pub fn of_task(store: &dyn Read, task: &Task, source: &str) -> Result<Vec<Self>, CommandError> {
        let mut splits = Vec::new();
        for id in task.statistics.releases.iter().filter(|_| !task.splits_dataset()) {
            if let Some(split) = Self::of(store, id)?
                && split.applies_to(store, source)?
            {
                splits.push(split);
            }
        }
        Ok(splits)
    }

    /// The rule for a dataset, given how the release reads it and the data directory's dataset secret.
    #[must_use]
    pub fn rule(&self, schema: &DatasetSchema, preparation: &Preparation, secret: &[u8; 32]) -> Rule {
        Rule::new(self.keys.clone(), schema, preparation, secret)
    }
}

/// The rules of those among a task's models that have a split.
pub(crate) fn rules<'f>(
    splits: &[Split],
    secret: &[u8; 32],
    schema: &DatasetSchema,
    models: impl Iterator<Item = (&'f RecordId, &'f Fit)>,
) -> Vec<Rule> {
    let rule = |(id, fit): (&RecordId, &Fit)| {
        let split = splits.iter().find(|split| split.release == *id)?;
        Some(split.rule(schema, &fit.inputs.preparation, secret))
    };
    models.filter_map(rule).collect()
}

/// Decides a record's side from its person, or else from its own content. No model runs for that.
///
/// Equal rows are not counted here, unlike in [`super::split::RowSplit`]: a later task draws other rows, and may distinguish them by their groups.
#[derive(Debug, Clone)]
pub struct Rule {
    columns: Vec<String>,
    keys: BTreeSet<Key>,
    /// Empty for a head.
    readers: Vec<ColumnReader>,
    /// A table may have few distinct rows, so companies must not all hold out the same ones.
    key: [u8; 32],
}

impl Rule {
    pub(crate) fn new(
        keys: BTreeSet<Key>,
        schema: &DatasetSchema,
        preparation: &Preparation,
        secret: &[u8; 32],
    ) -> Self {
        let columns = preparation.columns();
        let read = columns
            .iter()
            .take(COLUMNS_MAX)
            .filter(|_| keys.iter().any(|key| *key != Key::Content))
            .map(|name| (name.as_str(), &[][..]));
        let readers = ColumnReader::all(schema, &Vec::from_iter(read));
        Self {
            readers: readers.into_iter().flatten().collect(),
            keys,
            columns,
            key: blake3::derive_key(CHOICE, secret),
        }
    }

    /// Whether a record never trains. A table's row stays on its side if the file has other columns or another order, and whether
    /// a column is read as numbers or as strings. Call it before texts are truncated.
    #[must_use]
    pub fn holds_out(&self, source: &Source) -> bool {
        let (None, Some(view)) = (source.person, known_by(source)) else {
            return is_held_out(source, &self.columns);
        };
        let words = &source.attributes;
        let record = Record { view, words };
        let mut hasher = blake3::Hasher::new_keyed(&self.key);
        for reader in &self.readers {
            let number = reader.number(&record);
            if !number.is_nan() {
                // Adding zero removes the sign of a negative zero.
                hasher.update(&(number + 0.0).to_le_bytes());
            } else if let Some(text) = Some(reader.category(&record)).filter(|text| !is_gap(text.trim())) {
                hasher.update(text.trim().to_ascii_lowercase().as_bytes());
            }
            hasher.update(b",");
        }
        self.keys.iter().all(|key| match key {
            Key::Content => is_held_out(source, &self.columns),
            Key::Inputs => is_chosen(&hasher),
            Key::InputsAndTarget => {
                let written = || source.target.class()?.trim().parse().ok();
                #[expect(clippy::cast_possible_truncation, reason = "copies are often rounded")]
                let target = source.target.value().or_else(written).unwrap_or(0.0) as f32;
                is_chosen(hasher.clone().update(&(target + 0.0).to_le_bytes()))
            }
        })
    }
}
