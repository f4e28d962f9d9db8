//! Finds and checks the column of sampling weights: that of `--weight`, or else `sample_weight`.

use std::collections::BTreeMap;
use std::path::Path;

use fieldmark_node_data::{
    Batch, DatasetFile, ReadOptions, Source, VALID_WEIGHT, alike, column_names, may_be_weights,
    named_weights, open_with, sample_weight,
};
use fieldmark_prediction::Signature;
use fieldmark_results::{CommandError, DataRefusal, advised};

use crate::evaluate::Request;
use crate::host::{Host, invalid};
use crate::reading::Selection;
use crate::sites::SiteColumn;

/// Most characters of an invalid weight that an error shows.
const SHOWN_MAX: usize = 40;

/// The column of a dataset with each record's sampling weight. All its values are valid.
#[derive(Debug, Clone)]
pub struct WeightColumn {
    column: SiteColumn,
    file_slices: Vec<String>,
    /// The total weight of each label, unless labels are numbers.
    pub(crate) labels: BTreeMap<String, f64>,
}

impl WeightColumn {
    /// Keeps a file's weight column out of the features, where `--fill` and corruptions would change it.
    pub(crate) fn reserve(name: &str, path: &Path, reading: &mut ReadOptions) {
        if column_names(path, reading)
            .iter()
            .any(|column| alike(column, name))
        {
            reading.attributes.push(name.to_owned());
        }
    }

    /// Finds the column, and reads the dataset once to check it before any model runs.
    pub(crate) fn find(
        host: &dyn Host,
        stated: &str,
        (dataset, file): (&str, &DatasetFile),
        models: &[&Signature],
        selection: &Selection,
    ) -> anyhow::Result<Self> {
        let summary = file.summary();
        if let Some(kind) = summary.target.kind().and_then(|kind| kind.structured()) {
            return Err(refusal(&format!("the target '{}'; remove it", kind.name)).into());
        }
        let column = SiteColumn::of_option("--weight", stated, (dataset, file), models)?;
        let name = column.name();
        if column.is_feature() && (file.reading().fill.is_some() || summary.file_slices.len() > 1) {
            return Err(invalid(format!(
                "{dataset}: column '{name}' given in --weight is a feature of this dataset, so it may be filled or differ between \
                 slices; add the dataset again with {}, or pass the path of its file",
                advised("--attributes", name)
            ))
            .into());
        }
        let again = match (file.again(), host.dataset(dataset)?) {
            (Some(again), _) => again,
            (None, Some(known)) => known.open(|options| open_with(&known.path, options))?,
            (None, None) => open_with(file.path(), file.reading()).map_err(invalid)?,
        };
        let (mut labels, mut is_any_positive) = (BTreeMap::new(), false);
        for (at, source) in again.records_with(&[0; 32]).map_err(invalid)?.enumerate() {
            let source = source.map_err(invalid)?;
            let cell = column.site(&source, &summary.file_slices);
            let Some(weight) = cell.as_deref().and_then(sample_weight) else {
                let shown = cell.map(|cell| format!("'{}'", String::from_iter(cell.chars().take(SHOWN_MAX))));
                return Err(invalid(format!(
                    "{dataset}: record '{}', weight column '{name}': expected {VALID_WEIGHT}, found {}; correct it, \
                     use 0 to leave the record out, or ignore the weights with --weight none",
                    source.record_id,
                    shown.as_deref().unwrap_or("a missing value")
                ))
                .into());
            };
            if selection.contains(at) {
                is_any_positive |= weight > 0.0;
                if let Some(label) = source.target.class() {
                    *labels.entry(label.to_owned()).or_insert(0.0) += weight;
                }
            }
        }
        if !is_any_positive {
            return Err(all_zero(dataset, name).into());
        }
        Ok(Self {
            column,
            file_slices: summary.file_slices.clone(),
            labels,
        })
    }

    pub(crate) fn name(&self) -> &str {
        self.column.name()
    }

    /// A record's weight. A file that has changed since [`Self::find`] ends its reading with an error.
    pub(crate) fn of(&self, source: &Source) -> f64 {
        let cell = self.column.site(source, &self.file_slices);
        cell.as_deref().and_then(sample_weight).unwrap_or(0.0)
    }

    /// The same for a row of a batch.
    pub(crate) fn of_row(&self, batch: &Batch, row: usize) -> f64 {
        let cell = self.column.of_row(batch, row);
        cell.as_deref().and_then(sample_weight).unwrap_or(0.0)
    }
}

/// The columns that look like weights, and that no model takes.
fn candidates(file: &DatasetFile, models: &[&Signature]) -> Vec<String> {
    let is_positional = Signature::used_columns(models).numbers.is_none() && !models.is_empty();
    let features = file.summary().columns.iter().filter(|_| !is_positional);
    let columns = features.chain(file.profile().attributes.iter().map(|column| &column.name));
    let is_input = |name: &str| {
        models
            .iter()
            .flat_map(|model| model.columns())
            .any(|input| alike(&input, name))
    };
    columns
        .filter(|name| may_be_weights(name) && !is_input(name))
        .cloned()
        .collect()
}

/// Refuses a dataset with weights for `what`, which cannot apply them, unless its owner has chosen to ignore them.
///
/// # Errors
/// [`DataRefusal::UnsupportedWeights`].
pub fn refuse(
    dataset: &str,
    file: &DatasetFile,
    models: &[&Signature],
    what: &'static str,
) -> Result<(), CommandError> {
    match candidates(file, models)
        .into_iter()
        .next()
        .filter(|_| !file.reading().no_weight)
    {
        Some(column) => Err(unsupported(dataset, column, what)),
        None => Ok(()),
    }
}

pub(crate) fn unsupported(dataset: &str, column: String, what: &'static str) -> CommandError {
    fieldmark_results::Refusal::from(DataRefusal::UnsupportedWeights { column, what }).of(dataset)
}

/// The column with the weights of an evaluation: the stated one, or else the one that is named so.
pub(crate) fn column(
    host: &dyn Host,
    request: &Request,
    file: &DatasetFile,
    models: &[&Signature],
) -> anyhow::Result<Option<String>> {
    let dataset = request.data();
    let is_ignored = request.reading.no_weight
        || host
            .dataset(dataset)?
            .is_some_and(|known| known.options.no_weight);
    let columns = candidates(file, models);
    let Some(first) = columns
        .first()
        .filter(|_| request.weight.is_none() && !is_ignored)
    else {
        return Ok(request.weight.clone());
    };
    let what = if file
        .summary()
        .target
        .kind()
        .is_some_and(|kind| kind.structured().is_some())
    {
        "the metrics of this kind of model"
    } else if request.site.is_some() {
        "results by site"
    } else if request.metrics.person_rows.is_some() {
        "results with capped rows"
    } else {
        return Ok(named_weights(&columns, |_| false).map_err(|refusal| refusal.of(dataset))?);
    };
    Err(unsupported(dataset, first.clone(), what).into())
}

/// Refuses the options whose results cannot be weighted.
pub(crate) fn check_options(request: &Request) -> Result<(), CommandError> {
    let conflict = match request.weight {
        Some(_) if request.site.is_some() => "--site",
        Some(_) if request.metrics.person_rows.is_some() => "--rows-per-person or --positives-per-person",
        _ => return Ok(()),
    };
    Err(CommandError::usage(format!(
        "--weight cannot be combined with {conflict}, whose results are not weighted; remove one of them"
    )))
}

/// `what` continues "does not apply to", and ends with the fix.
pub(crate) fn refusal(what: &str) -> CommandError {
    CommandError::usage(format!("--weight does not apply to {what}"))
}

pub(crate) fn all_zero(dataset: &str, column: &str) -> CommandError {
    invalid(format!(
        "{dataset}: column '{column}' given in --weight is 0 in every evaluated record; name another column"
    ))
}

/// Whole numbers in the proportions of weights, for [`fieldmark_eval::Targets::counts`].
pub(crate) fn as_counts(weights: &[f64]) -> Vec<u64> {
    let total: f64 = weights.iter().sum();
    Vec::from_iter(
        weights
            .iter()
            .map(|weight| fieldmark_fl::cast::to_u64((weight / total * 1e12).ceil())),
    )
}
