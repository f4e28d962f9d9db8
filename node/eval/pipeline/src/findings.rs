//! The conditions that `evaluate` tests, and where its rows have them: those of a leaderboard, and every input column.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use fieldmark_eval::{ColumnSource, ConditionPlan, Samples, TestedColumn};
use fieldmark_node_data::{DataKind, DatasetFile, TargetKind, as_written, cell_number, is_gap, plain_name};
use fieldmark_package::inspect::TableFacts;
use fieldmark_prediction::conditions::topics::{IMAGE_FEATURES, TEXT_FEATURES};
use fieldmark_prediction::conditions::{DatasetConditions, ValueMatcher, inputs_of};
use fieldmark_prediction::{DatasetSchema, Decoder, Signature};
use fieldmark_protocol::task::{ColumnLevels, ConditionFamily, ConditionInputs, Conditions, Feature, Topics};
use fieldmark_results::CommandError;

use crate::packaged::Run;

/// Most texts of result files whose language is detected, which takes far longer than reading them.
const DETECTED_TEXTS_MAX: usize = 20_000;

/// What the findings read of a dataset's records.
#[derive(Default)]
pub(crate) struct RecordReader {
    /// The levels of texts, images and recordings.
    pub(crate) levels: Option<DatasetConditions>,
    /// How many of the first features.
    pub(crate) width: usize,
    /// The attributes that are a row's cells.
    pub(crate) attributes: Vec<(ColumnLevels, ValueMatcher)>,
}

impl RecordReader {
    /// Reads a column from the `feature` at this index, or else from its attribute.
    fn add(&mut self, levels: ColumnLevels, feature: Option<usize>, models: &[&Signature]) -> TestedColumn {
        let matcher = ValueMatcher::new(&levels, models);
        let is_fp32 = matcher.is_fp32;
        let source = if let Some(at) = feature {
            self.width = self.width.max(at + 1);
            ColumnSource::Number(at)
        } else {
            self.attributes.push((levels.clone(), matcher));
            match levels.edges_micro.is_empty() {
                true => ColumnSource::Category(self.attributes.len() - 1),
                false => ColumnSource::NumericCell(self.attributes.len() - 1),
            }
        };
        let values = levels.categories.iter().map(|own| number(own)).collect();
        TestedColumn {
            levels,
            values,
            is_fp32,
            source,
        }
    }

    /// Each cell as a private report matches it. An unlisted category keeps its text, and a missing value is empty.
    pub(crate) fn cells<'r>(&self, attributes: &'r BTreeMap<String, String>) -> Vec<Cow<'r, str>> {
        let cell = |(column, matcher): &(ColumnLevels, ValueMatcher)| {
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
        };
        self.attributes.iter().map(cell).collect()
    }
}

/// `None` if the records have no score. `decoder` is that of the first model.
///
/// # Errors
/// `usage` for topics that cannot be applied.
pub(crate) fn plan(
    models: &[&Signature],
    decoder: &Decoder,
    file: &DatasetFile,
    run: &Run,
) -> Result<Option<(ConditionPlan, RecordReader)>, CommandError> {
    let Some(&first) = models.first().filter(|_| !matches!(decoder, Decoder::Vector(_))) else {
        let message = "--topics does not apply to embeddings; remove it";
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
    let kind = decoder.structured().and_then(|model| model.kind().structured());
    let mut plan = ConditionPlan::of_classes(
        labels,
        kind.map_or(decoder.score_name(), |info| info.record_score),
    );
    plan.parents = crate::versions::parents(&run.lineages);
    let schema = DatasetSchema::of(file);
    if matches!(inputs, ConditionInputs::Table(_)) {
        let reader = add_columns(&mut plan, &schema, models, &run.facts);
        return Ok(Some((plan, reader)));
    }
    let mut conditions = Conditions::for_model(inputs, &[], &[]);
    conditions
        .families
        .extend(run.topics.clone().map(ConditionFamily::Topics));
    let reader = RecordReader {
        levels: Some(DatasetConditions::new(&conditions, &schema, Some(first))),
        ..RecordReader::default()
    };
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

/// The other columns of a table of scores.
pub(crate) fn stored_columns(samples: &Samples) -> Vec<TestedColumn> {
    let mut sources = Vec::from_iter((0..samples.columns.len()).map(ColumnSource::NumericCell));
    for record in &samples.records {
        for (source, cell) in sources.iter_mut().zip(record.cells.lines()) {
            if let ColumnSource::NumericCell(at) = *source
                && is_category(cell)
            {
                *source = ColumnSource::Category(at);
            }
        }
    }
    let column = |(name, source): (&Option<String>, ColumnSource)| {
        let levels = ColumnLevels {
            name: name.clone()?,
            ..ColumnLevels::default()
        };
        Some(TestedColumn {
            levels,
            values: Vec::new(),
            is_fp32: false,
            source,
        })
    };
    samples.columns.iter().zip(sources).filter_map(column).collect()
}

/// The note on a file whose missing values were replaced by a number, so that they belong to no condition.
pub(crate) fn filled_note(file: &DatasetFile) -> Option<String> {
    let is_filled = file.reading().fill.is_some_and(f64::is_finite)
        && file.profile().features.iter().any(|column| column.missing > 0);
    let note = "filled values do not count as missing, so findings cannot name them; use --fill nan if the model accepts it";
    is_filled.then(|| note.to_owned())
}

/// Adds the columns that any of the models takes, with the rank and levels that the first such model gives them. A model that names
/// none takes all numbers.
fn add_columns(
    plan: &mut ConditionPlan,
    schema: &DatasetSchema,
    models: &[&Signature],
    facts: &[TableFacts],
) -> RecordReader {
    let names = Vec::from_iter(schema.columns.iter().chain(&schema.words));
    let spelling = |name: &str| String::from_iter(plain_name(name));
    let exact = BTreeMap::from_iter(names.iter().copied().zip(0_usize..));
    let similar = BTreeMap::from_iter(names.iter().map(|name| spelling(name)).zip(0_usize..));
    let place = |name: &String| exact.get(name).or_else(|| similar.get(&spelling(name))).copied();
    let is_vector = schema.image.is_some() || schema.columns.len() > ConditionPlan::COLUMNS_MAX;
    let unknown = ColumnLevels::default();
    let mut taken: Vec<(usize, &ColumnLevels)> = Vec::new();
    for own in facts {
        let guessed = BTreeSet::from_iter(&own.guessed);
        for levels in own.columns.iter().chain(&own.positional) {
            let at = match own.positional.is_empty() {
                true => place(&levels.name),
                false => {
                    (levels.name.parse::<usize>().ok()).filter(|at| !is_vector && *at < schema.columns.len())
                }
            };
            // The data's deciles are better than orders of magnitude.
            let stated = Some(levels).filter(|_| !guessed.contains(&levels.name));
            taken.extend(at.map(|at| (at, stated.unwrap_or(&unknown))));
        }
    }
    for model in models {
        let named = model
            .inputs
            .iter()
            .flat_map(|input| input.columns.iter().chain([&input.name]));
        let mut places = Vec::from_iter(named.filter_map(place));
        match (places.is_empty(), is_vector) {
            // Pixels and the dimensions of an embedding mean nothing on their own.
            (true, true) => plan.untested.clone_from(&schema.columns),
            (true, false) => places.extend(0..schema.columns.len()),
            (false, _) => {}
        }
        taken.extend(places.into_iter().map(|at| (at, &unknown)));
    }
    let mut reader = RecordReader::default();
    let mut unused = Vec::from_iter(names.into_iter().map(Some));
    for (at, levels) in taken {
        let Some(name) = unused.get_mut(at).and_then(Option::take) else {
            continue;
        };
        if plan.columns.len() == ConditionPlan::COLUMNS_MAX {
            plan.untested.push(name.clone());
            continue;
        }
        let levels = ColumnLevels {
            name: name.clone(),
            categories: levels
                .categories
                .iter()
                .map(|own| own.trim().to_owned())
                .collect(),
            edges_micro: levels.edges_micro.clone(),
        };
        plan.columns
            .push(reader.add(levels, (at < schema.columns.len()).then_some(at), models));
    }
    reader
}

/// Whether a cell is a word, or a code with a leading zero.
fn is_category(cell: &str) -> bool {
    matches!(cell.as_bytes(), [b'0', b'0'..=b'9', ..]) || cell.parse::<f64>().is_err() && !is_gap(cell)
}

/// The number that a reader makes of a category.
fn number(category: &str) -> Option<f64> {
    match category.to_lowercase().as_str() {
        "yes" | "true" => Some(1.0),
        "no" | "false" => Some(0.0),
        other => cell_number(other),
    }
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

#[cfg(test)]
mod tests {
    use fieldmark_prediction::conditions::RequestConditions;
    use fieldmark_protocol::manifest::Manifest;

    use super::*;

    #[test]
    fn a_cell_has_the_same_level_locally_and_privately() {
        for (datatype, categories) in [
            ("BYTES", &["EU", "NA", "1067"][..]),
            ("FP32", &["0", "1"]),
            ("FP32", &[]),
        ] {
            let manifest = format!(
                "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\n[[input]]\nname = 'c'\n\
                 datatype = '{datatype}'\nshape = [-1, 1]\ncolumns = ['c']\n[[output]]\nname = 'logits'\ndatatype = 'FP32'\nshape = [-1, 2]\n"
            );
            let mut model = Signature::of(&Manifest::parse(&manifest).unwrap());
            let levels = ColumnLevels {
                name: "c".into(),
                categories: categories.iter().map(ToString::to_string).collect(),
                edges_micro: Vec::from_iter(categories.is_empty().then_some(700_000)),
            };
            model.strings.as_written = true;
            if datatype == "BYTES" {
                model.inputs[0]
                    .categories
                    .insert("c".into(), levels.categories.clone());
            }
            let conditions =
                Conditions::for_model(ConditionInputs::Other, &[], std::slice::from_ref(&levels));
            let private = RequestConditions::new(&conditions, Some(&model));
            let mut reader = RecordReader::default();
            reader.add(levels, None, &[&model]);
            for cell in "|NaN|NA|None|EU|eu|01067|1.0|YES|false|0,8|inf|0.6999|0.699999988".split('|') {
                let logged = [("c".to_owned(), cell.to_owned())];
                let text = reader.cells(&BTreeMap::from(logged.clone())).concat();
                let local = conditions.levels(|_| match text.as_str() {
                    "" => Some(Feature::Absent),
                    _ if categories.is_empty() => text.parse().ok().map(Feature::Number),
                    _ => Some(Feature::Category(text.clone())),
                });
                assert_eq!(local, private.levels(&[], &logged), "{cell} in {categories:?}");
            }
        }
    }

    #[test]
    fn the_columns_of_every_model_are_tested() {
        let model = |column: &str| {
            let manifest = format!(
                "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\n[[input]]\nname = '{column}'\n\
                 datatype = 'FP32'\nshape = [-1, 1]\n[[output]]\nname = 'logits'\ndatatype = 'FP32'\nshape = [-1, 2]\n"
            );
            Signature::of(&Manifest::parse(&manifest).unwrap())
        };
        let schema = DatasetSchema {
            kind: DataKind::Table,
            columns: ["x", "y", "z"].map(String::from).into(),
            words: ["unused", "Region"].map(String::from).into(),
            prose: None,
            pair: None,
            image: None,
            range: None,
        };
        let mut plan = ConditionPlan::default();
        let reader = add_columns(
            &mut plan,
            &schema,
            &["z", "region", "x", "z"].map(model).each_ref(),
            &[],
        );
        assert_eq!(
            Vec::from_iter(plan.columns.iter().map(|column| column.source)),
            [
                ColumnSource::Number(2),
                ColumnSource::Category(0),
                ColumnSource::Number(0)
            ]
        );
        assert_eq!(reader.width, 3);
        assert_eq!(reader.attributes[0].0.name, "Region");
    }
}
