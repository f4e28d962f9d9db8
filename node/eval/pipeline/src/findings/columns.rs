//! Which columns of a table are tested for findings, on every route: first the models' inputs, then the other columns.
//!
//! A column that has no role is either tested or named as untested. Its name decides here; the analysis also leaves out columns whose
//! values identify rows or restate the label.

use std::collections::BTreeSet;

use fieldmark_eval::{ColumnSource, ConditionPlan, Samples, TestedColumn};
use fieldmark_node_data::{DataKind, DatasetFile, RowSource, alike, cell_number, is_gap, match_columns};
use fieldmark_package::inspect::TableFacts;
use fieldmark_prediction::conditions::ValueMatcher;
use fieldmark_prediction::{DatasetSchema, Signature};
use fieldmark_protocol::task::{ColumnLevels, ConditionInputs};

use super::RecordReader;
use crate::packaged::Run;

/// Words that mark a model's output anywhere in a name.
const OUTPUT_WORDS: &str = "pred ypred yhat predicted prediction predictions proba logit logits logprob";
/// Last words of the names of identifiers, and of what is known only after a prediction.
const LAST_WORDS: &str =
    "id uuid guid error err residual correct incorrect wrong misclassified confidence latency tokens";
/// Whole names that may state whether a prediction was correct.
const OUTCOME_NAMES: &str =
    "status outcome result verdict judge judgement judgment loss ok hit miss fail failed failure mistake";

/// Adds the columns of a dataset of which models get these `inputs`, and returns their reader.
pub(super) fn add_of_dataset(
    plan: &mut ConditionPlan,
    file: &DatasetFile,
    models: &[&Signature],
    inputs: &ConditionInputs,
    run: &Run,
) -> RecordReader {
    let schema = DatasetSchema::of(file);
    let is_table = matches!(inputs, ConditionInputs::Table(_));
    let mut reader = match is_table {
        true => add_inputs(plan, &schema, models, &run.facts),
        false => RecordReader::default(),
    };
    // The further columns of a structured kind are parts of its annotations.
    if file.summary().target.kind().is_some() {
        return reader;
    }
    let tested = plan.columns.iter().map(|column| &column.levels.name);
    let decided = BTreeSet::from_iter(tested.chain(&plan.untested).cloned());
    let reserved = reserved(file, &schema, models, is_table, run);
    let is_other = |name: &str| !decided.contains(name) && !reserved.iter().any(|own| alike(own, name));
    for (at, column) in file.profile().attributes.iter().enumerate() {
        let layout = file.reading().layout.as_ref();
        let cell = reader.inputs.len() + reader.others.len();
        let source = match column.spread.is_some() && layout.is_some_and(|own| own.has_numbers(&column.name))
        {
            true => ColumnSource::NumericCell(cell),
            false => ColumnSource::Category(cell),
        };
        if is_other(&column.name) && add_other(plan, &column.name, source) {
            reader.others.push((at, column.name.clone()));
        }
    }
    let group = ColumnSource::Category(reader.inputs.len() + reader.others.len());
    reader.reads_group =
        !file.summary().groups.is_empty() && is_other("group") && add_other(plan, "group", group);
    // The numbers that an image model gets are pixels.
    let has_numbers = schema.kind == DataKind::Table && !matches!(inputs, ConditionInputs::Image);
    for (at, name) in schema
        .columns
        .iter()
        .enumerate()
        .filter(|(_, name)| has_numbers && is_other(name))
    {
        if is_vector(&schema) {
            plan.untested.push(name.clone());
        } else {
            add_other(plan, name, ColumnSource::Number(at));
        }
    }
    reader
}

/// Adds the further columns of result files, of which it is unknown whether models took them.
pub(crate) fn add_stored(plan: &mut ConditionPlan, samples: &Samples) {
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
    for (name, source) in samples.columns.iter().zip(sources) {
        if let Some(name) = name {
            add_other(plan, name, source);
        }
    }
}

/// Adds a column that is not known to be an input to the tested or to the untested ones. Returns whether its values are needed.
fn add_other(plan: &mut ConditionPlan, name: &str, source: ColumnSource) -> bool {
    let is_tested = describes_record(name) && plan.columns.len() < ConditionPlan::COLUMNS_MAX;
    match is_tested {
        true => plan.columns.push(TestedColumn::other(name, source)),
        false => plan.untested.push(name.to_owned()),
    }
    is_tested
}

/// Whether a name is neither that of an identifier, nor that of a model's output or its outcome.
fn describes_record(name: &str) -> bool {
    let is_in = |list: &str, word: &str| list.split(' ').any(|own| own.eq_ignore_ascii_case(word));
    let mut words = name
        .split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty());
    let stem = name.strip_suffix("Id").or(name.strip_suffix("ID"));
    !(stem.is_some_and(|stem| stem.ends_with(char::is_lowercase))
        || is_in(OUTCOME_NAMES, name)
        || words.clone().any(|word| is_in(OUTPUT_WORDS, word))
        || words.next_back().is_some_and(|last| is_in(LAST_WORDS, last)))
}

/// The columns with an analysis of their own: persons, sites, weights, the slices of traffic, and the texts that models read.
fn reserved(
    file: &DatasetFile,
    schema: &DatasetSchema,
    models: &[&Signature],
    is_table: bool,
    run: &Run,
) -> Vec<String> {
    let person = file.reading().person.as_deref();
    let person = person.map(|name| name.strip_prefix("attr.").unwrap_or(name));
    let site = run.site.as_ref().map(|column| column.name());
    let weight = run.weight.as_ref().map(|column| column.name());
    let mut names = Vec::from_iter(
        [person, site, weight, Some(RowSource::SLICE)]
            .into_iter()
            .flatten()
            .map(str::to_owned),
    );
    if !is_table {
        let inputs = models.iter().flat_map(|model| &model.inputs);
        names.extend(
            inputs
                .flat_map(|input| input.columns.iter().chain([&input.name]))
                .cloned(),
        );
        names.extend(schema.prose.iter().chain(schema.pair.iter().flatten()).cloned());
    }
    names
}

/// Pixels and the dimensions of an embedding mean nothing on their own.
fn is_vector(schema: &DatasetSchema) -> bool {
    schema.image.is_some() || schema.columns.len() > ConditionPlan::COLUMNS_MAX
}

/// Reads an input from the `feature` at this index, or else from its attribute.
fn add_input(
    reader: &mut RecordReader,
    levels: ColumnLevels,
    feature: Option<usize>,
    models: &[&Signature],
) -> TestedColumn {
    let matcher = ValueMatcher::new(&levels, models);
    let is_fp32 = matcher.is_fp32;
    let source = if let Some(at) = feature {
        ColumnSource::Number(at)
    } else {
        reader.inputs.push((levels.clone(), matcher));
        match levels.edges_micro.is_empty() {
            true => ColumnSource::Category(reader.inputs.len() - 1),
            false => ColumnSource::NumericCell(reader.inputs.len() - 1),
        }
    };
    let values = levels.categories.iter().map(|own| number(own)).collect();
    TestedColumn {
        levels,
        values,
        is_fp32,
        is_input: true,
        source,
    }
}

/// Adds the columns that any of the models takes, with the rank and levels that the first such model gives them. A model that names
/// none takes all numbers.
fn add_inputs(
    plan: &mut ConditionPlan,
    schema: &DatasetSchema,
    models: &[&Signature],
    facts: &[TableFacts],
) -> RecordReader {
    let names = Vec::from_iter(schema.columns.iter().chain(&schema.words));
    let is_vector = is_vector(schema);
    let unknown = ColumnLevels::default();
    let mut taken: Vec<(usize, &ColumnLevels)> = Vec::new();
    for own in facts {
        let guessed = BTreeSet::from_iter(&own.guessed);
        let all = || own.columns.iter().chain(&own.positional);
        let places = match_columns(&Vec::from_iter(all().map(|levels| &levels.name)), &names);
        for (levels, place) in all().zip(places) {
            let at = match own.positional.is_empty() {
                true => place,
                false => {
                    (levels.name.parse::<usize>().ok()).filter(|at| !is_vector && *at < schema.columns.len())
                }
            };
            // The data's deciles are better than orders of magnitude.
            let stated = (!guessed.contains(&levels.name)).then_some(levels);
            taken.extend(at.map(|at| (at, stated.unwrap_or(&unknown))));
        }
    }
    for model in models {
        let named = model.inputs.iter().flat_map(|input| {
            input
                .columns
                .iter()
                .chain(input.columns.is_empty().then_some(&input.name))
        });
        let mut places = Vec::from_iter(
            match_columns(&Vec::from_iter(named), &names)
                .into_iter()
                .flatten(),
        );
        match (places.is_empty(), is_vector) {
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
        plan.columns.push(add_input(
            &mut reader,
            levels,
            (at < schema.columns.len()).then_some(at),
            models,
        ));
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

#[cfg(test)]
mod tests {
    use fieldmark_prediction::conditions::RequestConditions;
    use fieldmark_protocol::manifest::Manifest;
    use fieldmark_protocol::task::{Conditions, Feature};

    use std::collections::BTreeMap;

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
            add_input(&mut reader, levels, None, &[&model]);
            for cell in "|NaN|NA|None|EU|eu|01067|1.0|YES|false|0,8|inf|0.6999|0.699999988".split('|') {
                let logged = [("c".to_owned(), cell.to_owned())];
                let text = reader.input_cells(&BTreeMap::from(logged.clone())).concat();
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
    fn identifiers_and_results_are_recognised_by_name() {
        for name in
            "customer_id|PassengerId|uuid|y_pred_proba|predicted price|abs_error|is_correct|Status".split('|')
        {
            assert!(!describes_record(name), "{name}");
        }
        for name in "sex|marital_status|capital_loss|lead_time|credit_score|paid|COVID|subject".split('|') {
            assert!(describes_record(name), "{name}");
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
        let reader = add_inputs(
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
        assert_eq!(reader.inputs[0].0.name, "Region");
    }
}
