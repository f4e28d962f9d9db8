//! The conditions that `evaluate` tests on a dataset: those of a leaderboard, and the ranges of numeric columns.

use std::cmp::Reverse;

use fieldmark_eval::{ConditionPlan, RangeColumn};
use fieldmark_node_data::{DataKind, DatasetFile, TargetKind, alike};
use fieldmark_prediction::conditions::topics::{IMAGE_FEATURES, TEXT_FEATURES};
use fieldmark_prediction::conditions::{DatasetConditions, inputs_of};
use fieldmark_prediction::{DatasetSchema, Decoder, Signature};
use fieldmark_protocol::task::{ConditionFamily, ConditionInputs, Conditions, ContractColumn, Topics};
use fieldmark_results::CommandError;

use crate::packaged::Run;

/// This many columns that a model does not name are taken for pixels or an embedding.
const VECTOR_COLUMNS_MIN: usize = 64;

/// `None` if the records have weights, or no score from 0 to 1. `decoder` is that of the first model.
///
/// # Errors
/// `usage` for topics that cannot be applied.
pub(crate) fn plan(
    models: &[&Signature],
    decoder: &Decoder,
    file: &DatasetFile,
    run: &Run,
) -> Result<Option<ConditionPlan>, CommandError> {
    let is_scored = run.weight.is_none() && !matches!(decoder, Decoder::Value(_) | Decoder::Vector(_));
    let Some(first) = models.first().filter(|_| is_scored) else {
        let message = "--topics does not apply to regression, embeddings or weighted records; remove it";
        return (run.topics.as_ref()).map_or(Ok(None), |_| Err(CommandError::usage(message)));
    };
    let labels = match (file.summary().target, decoder) {
        (TargetKind::Class, Decoder::Class(_) | Decoder::Word(_)) => file.summary().labels.as_slice(),
        _ => &[],
    };
    let inputs = inputs(file, first);
    run.topics
        .iter()
        .try_for_each(|topics| check_topics(topics, &inputs))?;
    let columns = match inputs {
        ConditionInputs::Table(_) => columns(&file.summary().columns, models.iter().copied()),
        _ => Vec::new(),
    };
    let kind = decoder.structured().and_then(|model| model.kind().structured());
    let mut conditions = Conditions::for_inputs(inputs, labels);
    conditions
        .families
        .extend(run.topics.clone().map(ConditionFamily::Topics));
    Ok(Some(ConditionPlan {
        conditions,
        columns,
        score: kind
            .map_or(decoder.score_name(), |info| info.record_score)
            .to_owned(),
    }))
}

/// Reads the levels of records; `None` if the true class is the only family, as for most tables.
pub(crate) fn reader(
    conditions: &Conditions,
    file: &DatasetFile,
    model: Option<&Signature>,
) -> Option<DatasetConditions> {
    let is_class = |family: &ConditionFamily| matches!(family, ConditionFamily::TrueClass(_));
    (!conditions.families.iter().all(is_class))
        .then(|| DatasetConditions::new(conditions, &DatasetSchema::of(file), model))
}

/// The note on a file whose missing values were replaced by a number, so that they belong to no condition.
pub(crate) fn filled_note(file: &DatasetFile) -> Option<String> {
    let is_filled = file.reading().fill.is_some_and(f64::is_finite)
        && file.profile().features.iter().any(|column| column.missing > 0);
    let note = "filled values do not count as missing, so findings cannot name them; use --fill nan if the model accepts it";
    is_filled.then(|| note.to_owned())
}

/// Those of a dataset's `numeric` columns that any of the models takes. One that names none takes all.
fn columns<'m>(numeric: &[String], models: impl Iterator<Item = &'m Signature>) -> Vec<RangeColumn> {
    let mut is_taken = vec![false; numeric.len()];
    for model in models {
        let mut names = model.columns();
        names.extend(model.inputs.iter().map(|input| input.name.clone()));
        let is_named = |name: &String| names.iter().any(|own| alike(own, name));
        let takes_all = numeric.len() < VECTOR_COLUMNS_MIN && !numeric.iter().any(is_named);
        for (is_taken, name) in is_taken.iter_mut().zip(numeric) {
            *is_taken = *is_taken || takes_all || is_named(name);
        }
    }
    let taken = numeric.iter().enumerate().zip(is_taken);
    let taken = taken.filter_map(|(column, is_taken)| is_taken.then_some(column));
    let column = |(index, name): (usize, &String)| RangeColumn {
        name: name.clone(),
        index,
    };
    taken.map(column).collect()
}

/// What the model gets of the records. Of a table, only the columns with missing values need a level, the emptiest first.
fn inputs(file: &DatasetFile, model: &Signature) -> ConditionInputs {
    match file.summary().kind {
        DataKind::Pictures => ConditionInputs::Image,
        DataKind::Audio => ConditionInputs::Audio,
        DataKind::Texts | DataKind::Queries => ConditionInputs::Text,
        DataKind::Table => inputs_of(model).unwrap_or_else(|| {
            let columns = file.profile().features.iter().chain(&file.profile().attributes);
            let mut incomplete = Vec::from_iter(columns.filter(|column| column.missing > 0));
            incomplete.sort_by_key(|column| Reverse(column.missing));
            let incomplete = incomplete.into_iter().map(|column| ContractColumn {
                name: column.name.clone(),
                ..ContractColumn::default()
            });
            ConditionInputs::Table(incomplete.collect())
        }),
    }
}

fn check_topics(topics: &Topics, inputs: &ConditionInputs) -> Result<(), CommandError> {
    let examples = match (topics.features.as_str(), inputs) {
        (TEXT_FEATURES, ConditionInputs::Text) | (IMAGE_FEATURES, ConditionInputs::Image) => return Ok(()),
        (TEXT_FEATURES, _) => "texts",
        _ => "images",
    };
    Err(CommandError::usage(format!(
        "the examples of --topics are {examples}, but the model does not take {examples}; pass examples of its inputs"
    )))
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::manifest::Manifest;

    use super::*;

    #[test]
    fn the_columns_of_every_model_get_ranges() {
        let model = |column: &str| {
            let manifest = format!(
                "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\n[[input]]\nname = '{column}'\n\
                 datatype = 'FP32'\nshape = [-1, 1]\n[[output]]\nname = 'logits'\ndatatype = 'FP32'\nshape = [-1, 2]\n"
            );
            Signature::of(&Manifest::parse(&manifest).unwrap())
        };
        let found = columns(
            &["x", "y", "z"].map(String::from),
            [model("z"), model("x")].iter(),
        );
        assert_eq!(Vec::from_iter(found.iter().map(|column| column.index)), [0, 2]);
    }
}
