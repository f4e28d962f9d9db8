//! What the other columns of a log say about its rows: which model answered, and whether they were sampled at different rates.
//!
//! If there are such columns, the whole log is read once before anything is stored. That can refuse it, but never changes a row.

use std::collections::BTreeSet;

use fieldmark_node_data::{TableStream, cell_number, is_gap, named_weights, whole_number};
use fieldmark_results::traffic::LogSource;
use fieldmark_results::{DataRefusal, LogRefusal, Refusal};

use super::outputs::listed;
use super::table::Source;

/// The keys with which responses and their metadata name a model.
pub(super) const MODEL_KEYS: [&str; 10] = [
    "model",
    "model_name",
    "model_version",
    "model_id",
    "modelName",
    "modelVersion",
    "modelId",
    "deployedModelId",
    "modelVersionId",
    "variant",
];
/// How the names of columns that identify a model end, before any of [`SUFFIXES`].
const MODEL_NAMES: [&str; 11] = [
    "modelversion",
    "modelvariant",
    "servedentity",
    "servedmodel",
    "deployedmodel",
    "inferenceservice",
    "productionvariant",
    "servedby",
    "scoredby",
    "predictedby",
    "answeredby",
];
/// Whole names that can also be those of a feature, such as the model of a car.
const AMBIGUOUS_NAMES: [&str; 13] = [
    "model",
    "mlmodel",
    "variant",
    "abvariant",
    "version",
    "revision",
    "deployment",
    "endpoint",
    "checkpoint",
    "predictor",
    "classifier",
    "arm",
    "experimentarm",
];
const SUFFIXES: [&str; 9] = [
    "", "id", "name", "version", "ver", "revision", "uri", "tag", "alias",
];
/// With more values, a column with an ambiguous name is a feature.
const MODELS_MAX: usize = 8;
/// The two words of a name such as `sampling_rate` or `inclusion_prob`.
const SAMPLING: [&str; 6] = [
    "sample",
    "sampling",
    "downsampling",
    "inclusion",
    "selection",
    "keep",
];
const RATES: [&str; 5] = ["rate", "ratio", "fraction", "prob", "probability"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Meaning {
    Model,
    ModelOrFeature,
    Weight,
    Rate,
}

/// A column that describes the rows.
#[derive(Debug)]
pub(super) struct Surveyed {
    name: String,
    at: usize,
    meaning: Meaning,
    /// Its first distinct values.
    values: BTreeSet<String>,
}

impl Surveyed {
    /// `None` unless its name has such a meaning.
    pub(super) fn new(name: &str, at: usize, is_input: bool) -> Option<Self> {
        let key = name
            .rsplit('.')
            .next()?
            .to_lowercase()
            .replace(['_', '-', ' '], "");
        let stems = || SUFFIXES.iter().filter_map(|suffix| key.strip_suffix(suffix));
        let meaning = if stems().any(|stem| MODEL_NAMES.iter().any(|known| stem.ends_with(known))) {
            Meaning::Model
        } else if stems().any(|stem| AMBIGUOUS_NAMES.contains(&stem)) {
            Meaning::ModelOrFeature
        } else if named_weights(&[name], |_| is_input) != Ok(None) || key == "sampleweight" {
            Meaning::Weight
        } else {
            let mut ends = SAMPLING.iter().filter_map(|word| key.strip_prefix(word));
            ends.any(|end| RATES.contains(&end)).then_some(Meaning::Rate)?
        };
        Some(Self {
            name: name.to_owned(),
            at,
            meaning,
            values: BTreeSet::new(),
        })
    }

    /// Adds the current row.
    pub(super) fn add(&mut self, table: &TableStream) {
        if self.values.len() > MODELS_MAX {
            return;
        }
        let cell = table.text(self.at);
        self.values.extend(match self.meaning {
            Meaning::Model | Meaning::ModelOrFeature => {
                (!is_gap(&cell)).then(|| format!("{:.256}", value(&cell)))
            }
            // A row without a weight was not sampled, and a rate above 1 is that of a recording.
            _ => Some(
                cell_number(&cell)
                    .filter(|rate| self.meaning == Meaning::Weight || *rate <= 1.0)
                    .unwrap_or(1.0)
                    .to_string(),
            ),
        });
    }
}

/// A cell as it is compared: pandas writes 2 as `2.0` if a value is missing.
pub(super) fn value(cell: &str) -> &str {
    whole_number(cell).unwrap_or(cell)
}

/// The description of a log of the model `name`, whose `earlier` logs it must agree with.
pub(super) fn describe(
    columns: Vec<Surveyed>,
    name: &str,
    earlier: &[LogSource],
    stated: &Source<'_>,
) -> Result<LogSource, Refusal> {
    let mut source = LogSource::default();
    for Surveyed {
        name: column,
        meaning,
        values,
        ..
    } in columns
    {
        let (values, name) = (Vec::from_iter(values), name.to_owned());
        match (meaning, values.as_slice()) {
            (_, []) => {}
            (Meaning::Weight | Meaning::Rate, _) if stated.reading.no_weight => source.sample.notes.push(format!(
                "the weights in the log's column '{column}' are ignored, so results describe the logged rows and not their population"
            )),
            (Meaning::Weight | Meaning::Rate, [only]) => source.weights.extend(cell_number(only).map(|weight| (column, weight))),
            (Meaning::Weight | Meaning::Rate, _) => {
                let what = "results on logs";
                return Err(DataRefusal::UnsupportedWeights { column, what }.into());
            }
            (Meaning::ModelOrFeature, _) if values.len() > MODELS_MAX => {}
            _ if stated.is_one_model => source.sample.notes.push(format!(
                "all values of the log's column '{column}' count as one model"
            )),
            (_, [only]) => {
                let mut known = earlier.iter().filter_map(|source| source.models.get(&column));
                if let Some(earlier) = known.find(|other| *other != only).cloned() {
                    let value = only.clone();
                    return Err(LogRefusal::OtherModel { column, value, earlier, name }.into());
                }
                source.models.insert(column, only.clone());
            }
            (_, [first, ..]) => {
                let first = first.clone();
                return Err(LogRefusal::SeveralModels { column, values: listed(&values), name, first }.into());
            }
        }
    }
    if !stated.reading.no_weight {
        earlier.iter().try_for_each(|other| check_rates(&source, other))?;
    }
    let names = Vec::from_iter(source.models.values().cloned());
    source.sample.answered_by = (!names.is_empty()).then(|| names.join(", "));
    Ok(source)
}

/// Refuses a log that was sampled at another rate than an earlier one. One without such a column was not sampled.
fn check_rates(source: &LogSource, other: &LogSource) -> Result<(), LogRefusal> {
    for column in source.weights.keys().chain(other.weights.keys()) {
        let [own, earlier] = [source, other].map(|log| log.weights.get(column).copied().unwrap_or(1.0));
        if own.total_cmp(&earlier).is_ne() {
            let column = column.clone();
            return Err(LogRefusal::OtherSamplingRate { column, earlier, own });
        }
    }
    Ok(())
}
