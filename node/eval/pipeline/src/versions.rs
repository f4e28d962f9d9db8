//! Versions of one model in a comparison: which is whose parent, and which records did not train them.

use std::sync::Arc;

use fieldmark_node_data::{DatasetFile, Source, open_with};
use fieldmark_prediction::{DatasetSchema, Preparation};
use fieldmark_protocol::RecordId;
use fieldmark_results::CommandError;

use crate::host::invalid;
use crate::packaged::Run;
use crate::reading::{Selection, interrupted};
use crate::runner::Fit;

/// Whether a record was held out.
pub type HeldOutRule = Box<dyn Fn(&Source) -> bool + Send>;

/// How a campaign divided the user's records, if they trained a model.
pub trait TrainingSplit: std::fmt::Debug + Send + Sync {
    /// Whether this is one of the datasets that trained it.
    fn was_trained_on(&self, file: &DatasetFile) -> bool;
    /// The rule for a dataset, given how the model reads it.
    fn rule(&self, schema: &DatasetSchema, preparation: &Preparation) -> HeldOutRule;
}

/// Where a compared model comes from.
#[derive(Debug, Clone, Default)]
pub struct Lineage {
    /// Its Release record; `None` for a package directory.
    pub id: Option<RecordId>,
    /// The model's name.
    pub name: String,
    /// Its version, such as `1.1.0`.
    pub version: String,
    /// The release that it names as its parent.
    pub parent: Option<RecordId>,
    /// `None` unless the user's records trained it.
    pub split: Option<Arc<dyn TrainingSplit>>,
}

/// For each model, the index of its parent, or else of the latest earlier version with its name.
pub(crate) fn parents(models: &[Lineage]) -> Vec<Option<usize>> {
    let numbers = |model: &Lineage| {
        let parts = model.version.split(['.', '+', '-']);
        Vec::from_iter(parts.map_while(|part| part.parse::<u64>().ok()))
    };
    let parent = |own: &Lineage| {
        let stated = models
            .iter()
            .position(|other| other.id.is_some() && other.id == own.parent);
        let earlier = models
            .iter()
            .enumerate()
            .filter(|(_, other)| other.name == own.name && numbers(other) < numbers(own));
        stated.or_else(|| earlier.max_by_key(|(_, other)| numbers(other)).map(|(at, _)| at))
    };
    models.iter().map(parent).collect()
}

/// The run without the records that trained one of its models, or whose label is `left_out`. A limit then applies to the others.
pub(crate) async fn scored_records(
    run: &Run,
    file: &DatasetFile,
    fits: &[Fit],
    left_out: std::collections::BTreeSet<String>,
) -> Result<Run, CommandError> {
    let mut held_out = run.clone();
    let mut rules = Vec::new();
    for (model, fit) in run.lineages.iter().zip(fits) {
        let Some(split) = &model.split else { continue };
        let name = &fit.name;
        held_out.sample.notes.push(if split.was_trained_on(file) {
            rules.push(split.rule(&DatasetSchema::of(file), &fit.inputs.preparation));
            format!("this dataset trained {name}, so only its held-out fifth is evaluated")
        } else {
            format!("another of your datasets trained {name}; if this one repeats its records, the scores are too good")
        });
    }
    if rules.is_empty() && left_out.is_empty() {
        return Ok(held_out);
    }
    let spelled = Vec::from_iter(
        fits.iter()
            .flat_map(|fit| fit.inputs.preparation.spelled_columns()),
    );
    let again = file.again();
    let path = file.path().to_owned();
    let options = file.reading().clone();
    let version = file.summary().version.clone();
    let secret = run.secret;
    let marks = tokio::task::spawn_blocking(move || {
        let file = again
            .map_or_else(|| open_with(&path, &options), Ok)
            .map_err(invalid)?;
        if file.summary().version != version {
            return Err(invalid("the dataset changed while it was read; try again"));
        }
        let records = file
            .with_spellings(&spelled)
            .records_with(&secret)
            .map_err(invalid)?;
        let marks = records.map(|source| {
            source.map(|source| {
                source
                    .target
                    .class()
                    .is_none_or(|label| !left_out.contains(label))
                    && rules.iter().all(|holds_out| holds_out(&source))
            })
        });
        marks.collect::<Result<Vec<bool>, _>>().map_err(invalid)
    });
    let mut marks = marks.await.map_err(interrupted)??;
    let count = marks.iter().filter(|is_held_out| **is_held_out).count();
    if count == 0 {
        return Err(invalid(
            "every record of this dataset trained one of the models, or has a label that is not scored; evaluate them on other records",
        ));
    }
    let limited = Selection::limited(u32::try_from(run.selection.count(count)).ok(), count);
    for (at, mark) in marks.iter_mut().filter(|is_held_out| **is_held_out).enumerate() {
        *mark = limited.contains(at);
    }
    run.bar
        .iter()
        .for_each(|bar| bar.set_length(limited.count(count) as u64));
    held_out.sample.notes.extend(limited.note());
    held_out.selection = Selection::Marked(marks.into());
    Ok(held_out)
}
