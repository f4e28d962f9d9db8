//! The conditions that `evaluate` tests, and where its rows have them: those of a leaderboard, and the columns of a table.

use std::borrow::Cow;
use std::collections::BTreeMap;

use fieldmark_eval::{ConditionPlan, Samples};
use fieldmark_node_data::{DataKind, DatasetFile, Source, TargetKind, as_written};
use fieldmark_prediction::conditions::topics::{IMAGE_FEATURES, TEXT_FEATURES};
use fieldmark_prediction::conditions::{DatasetConditions, ValueMatcher, inputs_of};
use fieldmark_prediction::{DatasetSchema, Decoder, Signature};
use fieldmark_protocol::task::{ColumnLevels, ConditionFamily, ConditionInputs, Conditions, Feature, Topics};
use fieldmark_results::CommandError;

use crate::packaged::Run;

mod columns;

pub(crate) use columns::add_stored;

/// Most texts of result files whose language is detected, which takes far longer than reading them.
const DETECTED_TEXTS_MAX: usize = 20_000;

/// What the findings read of a dataset's records.
#[derive(Default)]
pub(crate) struct RecordReader {
    /// The levels of texts, images and recordings.
    pub(crate) levels: Option<DatasetConditions>,
    /// A row's cells: first the attributes that models take,
    pub(crate) inputs: Vec<(ColumnLevels, ValueMatcher)>,
    /// then the others, each with its index among the dataset's attributes,
    pub(crate) others: Vec<(usize, String)>,
    /// and last the group, if it is tested.
    pub(crate) reads_group: bool,
}

impl RecordReader {
    /// The cells of a record. A missing value is empty.
    pub(crate) fn cells<'r>(&self, source: &'r Source) -> Vec<Cow<'r, str>> {
        let others = self.others.iter().map(|(_, name)| source.attributes.get(name));
        let others = others.chain(self.reads_group.then_some(source.group.as_ref()));
        let mut cells = self.input_cells(&source.attributes);
        cells.extend(others.map(|cell| Cow::Borrowed(cell.map_or("", String::as_str))));
        cells
    }

    fn input_cells<'r>(&self, attributes: &'r BTreeMap<String, String>) -> Vec<Cow<'r, str>> {
        let inputs = self.inputs.iter();
        inputs.map(|input| input_cell(input, attributes)).collect()
    }
}

/// A cell as a private report matches it. An unlisted category keeps its text.
pub(crate) fn input_cell<'r>(
    (column, matcher): &(ColumnLevels, ValueMatcher),
    attributes: &'r BTreeMap<String, String>,
) -> Cow<'r, str> {
    let parsed = attributes.get(&column.name).map_or("", String::as_str);
    match (
        matcher.of_attribute(attributes, &column.name, parsed),
        column.edges_micro.is_empty(),
    ) {
        (Feature::Category(listed), _) if !listed.is_empty() => Cow::Owned(listed),
        (Feature::Number(value), false) => Cow::Owned(value.to_string()),
        (Feature::Absent, _) | (_, false) => Cow::Borrowed(""),
        _ => Cow::Borrowed(as_written(attributes, &column.name, parsed)),
    }
}

/// `None` if the records have no score. `decoder` is that of the first model, and `labels` has one name for each true class.
///
/// # Errors
/// `usage` for topics that cannot be applied.
pub(crate) fn plan(
    models: &[&Signature],
    decoder: &Decoder,
    (file, labels): (&DatasetFile, &[String]),
    run: &Run,
) -> Result<Option<(ConditionPlan, RecordReader)>, CommandError> {
    let Some(&first) = models.first().filter(|_| !matches!(decoder, Decoder::Vector(_))) else {
        let message = "--topics does not apply to embeddings; remove it";
        return (run.topics.as_ref()).map_or(Ok(None), |_| Err(CommandError::usage(message)));
    };
    let labels = match (file.summary().target, decoder) {
        (TargetKind::Class, Decoder::Class(_) | Decoder::Word(_)) => labels,
        _ => &[],
    };
    let inputs = inputs(file, first);
    run.topics
        .iter()
        .try_for_each(|topics| check_topics(topics, &inputs))?;
    let kind = decoder.structured().and_then(|model| model.kind().structured());
    let mut plan = ConditionPlan::of_classes(
        labels,
        kind.map_or(decoder.score_name(), |info| info.record_score),
    );
    plan.parents = crate::versions::parents(&run.lineages);
    let mut reader = columns::add_of_dataset(&mut plan, file, models, &inputs, run);
    if matches!(inputs, ConditionInputs::Table(_)) {
        return Ok(Some((plan, reader)));
    }
    let mut conditions = Conditions::for_model(inputs, &[], &[]);
    conditions
        .families
        .extend(run.topics.clone().map(ConditionFamily::Topics));
    reader.levels = Some(DatasetConditions::new(
        &conditions,
        &DatasetSchema::of(file),
        Some(first),
    ));
    plan.families = conditions.families;
    Ok(Some((plan, reader)))
}

/// The length and language of stored records' texts, if they have any.
pub(crate) fn of_texts(samples: &Samples, is_prompted: bool) -> Conditions {
    if samples.records.iter().all(|record| record.text.is_none()) {
        return Conditions::default();
    }
    let mut conditions = Conditions::for_model(ConditionInputs::Text, &[], &[]);
    if !is_prompted && samples.records.len() > DETECTED_TEXTS_MAX {
        conditions
            .families
            .retain(|family| family.undetected_level().is_none());
    }
    conditions
}

/// The note on a file whose missing values were replaced by a number, so that they belong to no condition.
pub(crate) fn filled_note(file: &DatasetFile) -> Option<String> {
    let is_filled = file.reading().fill.is_some_and(f64::is_finite)
        && file.profile().features.iter().any(|column| column.missing > 0);
    let note = "filled values do not count as missing, so findings cannot name them; use --fill nan if the model accepts it";
    is_filled.then(|| note.to_owned())
}

/// What the model gets of the records.
fn inputs(file: &DatasetFile, model: &Signature) -> ConditionInputs {
    match file.summary().kind {
        DataKind::Pictures => ConditionInputs::Image,
        DataKind::Audio => ConditionInputs::Audio,
        DataKind::Texts | DataKind::Queries => ConditionInputs::Text,
        DataKind::Table => inputs_of(model).unwrap_or(ConditionInputs::Table(Vec::new())),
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
