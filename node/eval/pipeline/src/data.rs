//! The data that models are asked about: a dataset that was added, or any file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use fieldmark_node_data::{
    ColumnHeader, DataError, DatasetFile, LabelGroup, LabelMap, ReadOptions, TargetKind, alike, column_names,
    columns_of_labels, open_with,
};
use fieldmark_prediction::{
    Classifier, Decoder, Independent, LabelRules, Regressor, Signature, class_of_column,
};
use fieldmark_protocol::manifest::TEXT_PAIR;
use fieldmark_results::{CommandError, DataRefusal, Refusal, Sample, advised};

use crate::binding::{Classes, inherited_map};
use crate::host::{Host, absolute, invalid};
use crate::{units, weights};

/// Records on which class indices are compared with columns of class names.
const INDICES_CHECKED: usize = 2_000;

/// Opens a registered dataset or any file for these models. Returns it with the description of its rows.
///
/// # Errors
/// It does not exist, cannot be read, or has no unambiguous label column.
pub fn open(
    host: &dyn Host,
    (name, stated): (&str, &ReadOptions),
    models: &[&Signature],
) -> anyhow::Result<(DatasetFile, Sample)> {
    let Some(dataset) = host.dataset(name)? else {
        return found(name, stated.clone(), models);
    };
    let mut stated = stated.clone();
    let ignores_weights = std::mem::take(&mut stated.no_weight);
    stated.no_person &= dataset.options.person.is_some();
    let mut label_map = stated
        .mapping
        .take_labels(|_| matches_labels(&dataset.options, models));
    // The reader has replaced these values already, so no other map can.
    let is_replaced = dataset.options.mapping.contradicts(&label_map);
    if label_map.is_empty() {
        label_map = map_of_joins(&dataset.join_maps, models);
    }
    if is_replaced || serde_json::to_value(&stated)? != serde_json::to_value(ReadOptions::default())? {
        return Err(invalid(format!(
            "'{name}' is a registered dataset and is read with the options it was added with; to use other options, pass the \
             path of its file"
        ))
        .into());
    }
    let file = dataset.open(|options| open_with(&dataset.path, options))?;
    let file = file.with_label_map(LabelMap::new(label_map));
    check_missing(name, &file, models)?;
    check_pairs(&file, models).map_err(|refusal| refusal.of(name))?;
    if !ignores_weights {
        weights::refuse(name, &file, models, "this command")?;
    }
    let sample = describe(&file, models, dataset.sample);
    Ok((file, sample))
}

/// The label map with which models are evaluated on a registered dataset, given those of its `joins`.
#[must_use]
pub fn map_of_joins(joins: &[BTreeMap<String, String>], models: &[&Signature]) -> BTreeMap<String, String> {
    let classes = |model: &&Signature| match model.labels.as_slice() {
        [] => Classes::of(model),
        labels => Classes::new(&model.title, labels),
    };
    inherited_map(joins, &Vec::from_iter(models.iter().map(classes)))
}

/// Adds what a dataset states about its rows to what is `known` of them.
#[must_use]
pub fn describe(file: &DatasetFile, models: &[&Signature], mut known: Sample) -> Sample {
    let mut notes = [
        file.reading().mapping.describe(),
        file.annotation_notes().to_vec(),
    ]
    .concat();
    notes.extend(file.unlabelled().map(str::to_owned));
    known.merge(Sample {
        person_column: file.reading().person.clone(),
        unlabelled: file.unlabelled_rows(),
        notes,
        ..Sample::default()
    });
    let is_regression = file.summary().target == TargetKind::Value;
    for model in models.iter().filter(|model| is_regression && takes_pairs(model)) {
        let name = &model.title;
        known.notes.push(format!(
            "{name} is scored as a regressor; for a reranker, use --target retrieval"
        ));
    }
    known
}

/// As [`open`], for a file that is not registered.
///
/// # Errors
/// As [`open`].
pub fn found(
    name: &str,
    stated: ReadOptions,
    models: &[&Signature],
) -> anyhow::Result<(DatasetFile, Sample)> {
    let path = Path::new(name);
    if stated.rows.is_none() && !path.exists() {
        let there = "list datasets with `fieldmark data list`";
        return Err(CommandError::not_found(format!("dataset or file '{name}' not found; {there}")).into());
    }
    // Otherwise the labels would be read as classes, and an error about them would hide the cause.
    for model in models.iter().filter(|_| stated.target == TargetKind::Class) {
        let checked = model.check_single_target();
        checked.map_err(|error| invalid(format!("{}: {error}", model.title)))?;
    }
    let is_stated = stated.label.is_some();
    let (file, mut notes) = file(&located(name, &stated)?, stated, models)?;
    check_missing(name, &file, models)?;
    check_pairs(&file, models).map_err(|refusal| refusal.of(name))?;
    weights::refuse(name, &file, models, "this command")?;
    let file = units::with_repeated(file, models, &mut notes).map_err(|refusal| refusal.of(name))?;
    if !is_stated {
        models.iter().try_for_each(|model| check_indices(&file, model))?;
    }
    notes.extend(read_together(&file, models));
    let sample = describe(
        &file,
        models,
        Sample {
            notes,
            ..Sample::default()
        },
    );
    Ok((file, sample))
}

/// Whether each label is matched with one of the classes that the models declare.
fn matches_labels(options: &ReadOptions, models: &[&Signature]) -> bool {
    let is_classifier = |model: &&Signature| matches!(Decoder::of(model), Decoder::Class(_));
    options.target == TargetKind::Class
        && options.labels.is_empty()
        && !models.is_empty()
        && models.iter().all(is_classifier)
}

/// Refuses missing values that a model does not accept, unless the user asked to pass them.
fn check_missing(name: &str, file: &DatasetFile, models: &[&Signature]) -> Result<(), CommandError> {
    let incomplete = file.reading().incomplete_columns();
    let refusal = models
        .iter()
        .find_map(|model| model.missing_refusal(&file.summary().columns, incomplete));
    refusal.map_or(Ok(()), |refusal| Err(invalid(format!("{name}: {refusal}"))))
}

/// The absolute path of a file, or the name of rows that are in none.
pub(crate) fn located(name: &str, options: &ReadOptions) -> anyhow::Result<std::path::PathBuf> {
    match options.rows {
        Some(_) => Ok(name.into()),
        None => absolute(Path::new(name)),
    }
}

/// Refuses a model that needs its images preprocessed or laid out differently from the served model, whose inputs were stored.
pub(crate) fn check_preprocessing(served: &Signature, model: &Signature) -> Result<(), CommandError> {
    let ([stored], [input]) = (served.inputs.as_slice(), model.inputs.as_slice()) else {
        return Ok(());
    };
    let sizes = |shape: &[i64]| Vec::from_iter(shape.iter().copied().filter(|size| *size > 1));
    let (theirs, ours) = (sizes(&stored.shape), sizes(&input.shape));
    let pictures = stored.picture.as_ref().zip(input.picture.as_ref());
    if pictures.is_some_and(|(theirs, ours)| theirs != ours)
        || theirs.len() > 1 && ours.len() > 1 && theirs != ours
    {
        return Err(invalid(format!(
            "the stored requests are preprocessed for {}, and {} needs other preprocessing or another shape; evaluate both on the \
             original files",
            served.title, model.title
        )));
    }
    Ok(())
}

/// Refuses labels that would be read as indices of a model's classes while another column gives each of them another class's name.
fn check_indices(file: &DatasetFile, model: &Signature) -> Result<(), CommandError> {
    let rules = LabelRules::of(file.reading());
    let class = |label: &String| {
        let class = rules
            .class(label, &model.labels)
            .or_else(|| rules.by_position(label, &model.labels));
        Some((label.clone(), class.filter(|class| *class != label)?.clone()))
    };
    let meant = BTreeMap::from_iter(file.summary().labels.iter().filter_map(class));
    let is_by_index = !meant.is_empty() && meant.keys().all(|label| label.parse::<usize>().is_ok());
    let Some(again) = (is_by_index && !file.profile().attributes.is_empty())
        .then(|| file.again())
        .flatten()
    else {
        return Ok(());
    };
    // By column, the names that occur with each label.
    let mut names: BTreeMap<String, BTreeSet<(String, String)>> = BTreeMap::new();
    for source in again
        .records_with(&[0; 32])
        .map_err(invalid)?
        .take(INDICES_CHECKED)
        .flatten()
    {
        for (column, name) in source.attributes {
            names
                .entry(column)
                .or_default()
                .insert((source.target.to_string(), name));
        }
    }
    for (column, pairs) in names {
        let labels: BTreeSet<&String> = pairs.iter().map(|(label, _)| label).collect();
        let names_labels = labels.len() == pairs.len() && labels.len() > 1;
        let are_classes = pairs
            .iter()
            .all(|(_, name)| model.labels.iter().any(|class| alike(class, name)));
        let differs =
            |(label, name): &&(String, String)| meant.get(label).is_some_and(|class| !alike(class, name));
        if let Some((label, name)) = pairs.iter().find(differs).filter(|_| names_labels && are_classes) {
            let (own, class) = (
                file.label().unwrap_or("label"),
                meant.get(label).map_or("", String::as_str),
            );
            return Err(CommandError::usage(format!(
                "{}: ambiguous label column: {label} in '{own}' is class '{class}' of {}, but '{column}' calls it '{name}'; \
                 use {} or {}",
                file.path().display(),
                model.title,
                advised("--label", &column),
                advised("--label", own)
            )));
        }
    }
    Ok(())
}

/// Which texts are read together, where a model compares two.
fn read_together(file: &DatasetFile, models: &[&Signature]) -> Option<String> {
    let mut inputs = models.iter().flat_map(|model| &model.inputs);
    let [first, second] = file.reading().layout.as_ref()?.pair()?;
    inputs
        .any(|input| input.name == TEXT_PAIR)
        .then(|| match (first.as_str(), second.as_str()) {
            ("text", other) | (other, "text") => format!("each text is paired with the text in '{other}'"),
            (first, second) => format!("using '{first}' and '{second}' as a text pair"),
        })
}

fn takes_pairs(model: &Signature) -> bool {
    model.inputs.iter().any(|input| input.name == TEXT_PAIR)
}

/// Refuses a model that would get only one text of a pair, unless that text is stated.
fn check_pairs(file: &DatasetFile, models: &[&Signature]) -> Result<(), Refusal> {
    let reading = file.reading();
    let layout = reading
        .layout
        .as_ref()
        .filter(|_| file.summary().target.kind().is_none());
    let Some((layout, pair)) = layout.and_then(|layout| Some((layout, layout.pair()?.clone()))) else {
        return Ok(());
    };
    // A checkpoint keeps these names when it is exported to ONNX.
    let is_checkpoint = |model: &Signature| {
        model.requests.takes_parameters
            || model.inputs.iter().any(|input| input.name == "text")
                && model.outputs.iter().any(|output| output.name == "logits")
    };
    let (is_stated, is_evident) = (
        reading.text_pair.is_some(),
        reading.text.is_none() && layout.has_evident_pair(),
    );
    match models
        .iter()
        .find(|model| !takes_pairs(model) && (is_stated || is_evident && is_checkpoint(model)))
    {
        Some(model) => Err(DataRefusal::IgnoredTextPair {
            model: model.title.clone(),
            pair,
            is_stated,
        }
        .into()),
        None => Ok(()),
    }
}

/// How any file is read for these models: each row is a record where no column names records.
fn reading_for(stated: ReadOptions, models: &[&Signature]) -> ReadOptions {
    let taken: Vec<String> = models.iter().flat_map(|model| model.columns()).collect();
    // One column alone may be the one with texts, unless it has categories.
    let mut inputs = models.iter().flat_map(|model| &model.inputs);
    let mut features = if taken.len() > 1 || inputs.any(|input| !input.categories.is_empty()) {
        taken
    } else {
        Vec::new()
    };
    features.retain(|column| stated.text.as_ref().is_none_or(|text| !alike(column, text)));
    let mut options = ReadOptions {
        by_row: true,
        classes: models.iter().flat_map(|model| model.labels.clone()).collect(),
        features,
        ignores_copies: true,
        keeps_missing: Signature::accept_missing(models),
        used: Signature::used_columns(models),
        ..stated
    };
    let names_no_class = |model: &&Signature| model.labels.is_empty() && Classifier::new(model, &[]).is_err();
    if options.target == TargetKind::Class
        && models
            .iter()
            .all(|model| names_no_class(model) && Regressor::new(model).is_ok())
    {
        options.target = TargetKind::Value;
    }
    // As in a join, a label that the map drops is not a missing one, of which the labelled rows would have to be a random sample.
    let drops_labels = matches_labels(&options, models);
    let stays = |class: &str| drops_labels && class.is_empty();
    options.label_map = LabelMap::new(options.mapping.take_labels(stays));
    options
}

/// Opens any file. Unless its header names the label column, that is found by the models' classes.
fn file(
    path: &Path,
    stated: ReadOptions,
    models: &[&Signature],
) -> anyhow::Result<(DatasetFile, Vec<String>)> {
    let (mut options, header, mut notes) = with_roles(path, stated, models)?;
    let opened = match open_with(path, &options) {
        Err(DataError::Missing { name: "label", .. }) => {
            notes.extend(find_label(path, (&mut options, &header), models)?);
            open_with(path, &options)
        }
        opened => opened,
    };
    let file = opened.map_err(invalid)?;
    notes.splice(0..0, file.profile().notes.iter().cloned());
    Ok((file, notes))
}

/// How a file is read for these models, with the roles that its header gives to columns, and notes on those.
fn with_roles(
    path: &Path,
    stated: ReadOptions,
    models: &[&Signature],
) -> Result<(ReadOptions, ColumnHeader, Vec<String>), CommandError> {
    let mut options = reading_for(stated, models);
    options.guesses_label |= options.label.is_none();
    let inputs = Vec::from_iter(models.iter().flat_map(|model| model.columns()));
    let header = ColumnHeader::read(path, &options, &inputs);
    let refused = |refusal: Refusal| refusal.of(path.display());
    let mut notes = Vec::new();
    // Recorded traffic names its persons itself.
    if options.person.is_none() && options.rows.is_none() {
        options.person = header.person(&options).map_err(refused)?;
        notes.extend(options.person.as_deref().map(units::note));
    }
    header.settle_weights(&mut options);
    if !options.may_lack_label && options.target != TargetKind::None {
        header.check_label(&options).map_err(refused)?;
    }
    Ok((options, header, notes))
}

/// Sets the label column of a file in which none has a label's name, and returns a note on that.
fn find_label(
    path: &Path,
    (options, header): (&mut ReadOptions, &ColumnHeader),
    models: &[&Signature],
) -> anyhow::Result<Option<String>> {
    if let Some(only) = header
        .only_other(options)
        .filter(|_| models.iter().all(|model| Independent::new(model).is_none()))
    {
        let note = format!(
            "using '{only}' as the label column: it is the only one that is not an input (override with --label)"
        );
        options.label = Some(only);
        return Ok(Some(note));
    }
    match options.target {
        TargetKind::Class => guess_label(path, options, models),
        _ => Ok(None),
    }
}

/// The label column of a file for which none is stated.
#[derive(Debug)]
pub(crate) enum FileLabel {
    /// The header decides, or the file cannot be read.
    Evident,
    /// It was found by the models' classes, with a note unless its name says so.
    Guessed(String, Option<String>),
    Absent,
}

/// The label column that these models would be evaluated against together, even if some of them do not fit the file.
pub(crate) fn shared_label(
    (name, stated): (&str, &ReadOptions),
    models: &[&Signature],
) -> anyhow::Result<FileLabel> {
    let path = located(name, stated)?;
    let (mut options, header, _) = with_roles(&path, stated.clone(), models)?;
    if !matches!(
        open_with(&path, &options),
        Err(DataError::Missing { name: "label", .. })
    ) {
        return Ok(FileLabel::Evident);
    }
    let mut note = find_label(&path, (&mut options, &header), models)?;
    // A model with other classes hides the column that the rest would find.
    if options.label.is_none() && options.target == TargetKind::Class {
        let mut guesses = BTreeMap::new();
        for model in models {
            let mut own = options.clone();
            let note = guess_label(&path, &mut own, &[model])?;
            let is_input = |label: &String| {
                models
                    .iter()
                    .flat_map(|model| model.columns())
                    .any(|input| alike(&input, label))
            };
            guesses.extend(
                own.label
                    .filter(|label| !is_input(label))
                    .map(|label| (label, note)),
            );
        }
        if let Some(only) = guesses.pop_first().filter(|_| guesses.is_empty()) {
            (options.label, note) = (Some(only.0), only.1);
        }
    }
    let Some(label) = options.label.clone() else {
        return Ok(FileLabel::Absent);
    };
    if let Ok(file) = open_with(&path, &options) {
        models.iter().try_for_each(|model| check_indices(&file, model))?;
    }
    Ok(FileLabel::Guessed(label, note))
}

/// Sets the label column if exactly one has the models' classes, and returns a note on that.
fn guess_label(
    path: &Path,
    options: &mut ReadOptions,
    models: &[&Signature],
) -> anyhow::Result<Option<String>> {
    let taken: Vec<String> = models.iter().flat_map(|model| model.columns()).collect();
    let mut note = None;
    let several = models.iter().find_map(|model| Independent::new(model));
    let several = several
        .map(|model| of_each_label(path, options, &model.labels))
        .transpose();
    let mut columns = Vec::new();
    match several.map_err(invalid)?.flatten() {
        Some(label) => options.label = Some(label),
        None => columns = truths(path, options, models, &taken).map_err(invalid)?,
    }
    let explicit = Vec::from_iter(columns.iter().filter(|name| LabelGroup::Explicit.has(name)));
    match columns.as_slice() {
        [] if options.label.is_none() => options.label = explicit_label(path, options),
        [] => {}
        [_, _, ..] if explicit.len() == 1 => options.label = explicit.into_iter().next().cloned(),
        [only] => {
            note = Some(format!(
                "using '{only}' as the label column: it is the only column that matches the models' classes (override \
                 with --label)"
            ));
            options.label = Some(only.clone());
        }
        several => {
            let message = format!(
                "{}: ambiguous label column, candidates: {}; specify one, such as {}",
                path.display(),
                several.join(", "),
                advised("--label", several.last().map_or("", String::as_str))
            );
            return Err(CommandError::usage(message).into());
        }
    }
    Ok(note)
}

/// The only column with a name such as `y_true`.
fn explicit_label(path: &Path, options: &ReadOptions) -> Option<String> {
    let mut names = column_names(path, options);
    names.retain(|name| LabelGroup::Explicit.has(name) && !options.features.contains(name));
    names.pop_first().filter(|_| names.is_empty())
}

/// A column for each of a model's labels, with commas between their names; `None` where one is missing.
fn of_each_label(path: &Path, options: &ReadOptions, labels: &[String]) -> Result<Option<String>, DataError> {
    let found = columns_of_labels(path, options, 2, &[])?;
    let column = |label: &String| found.iter().map(|(name, _)| name).find(|name| alike(name, label));
    let columns: Option<Vec<&str>> = labels.iter().map(|label| Some(column(label)?.as_str())).collect();
    Ok(columns.map(|columns| columns.join(",")))
}

/// The columns that hold nothing but classes of the models, or else nothing but what means one to each of them.
fn truths(
    path: &Path,
    options: &ReadOptions,
    models: &[&Signature],
    taken: &[String],
) -> Result<Vec<String>, DataError> {
    let known: Vec<Classifier> = models
        .iter()
        .filter_map(|model| Classifier::new(model, &[]).ok())
        .collect();
    let classes: Vec<&[String]> = known.iter().map(|known| known.classes.as_slice()).collect();
    let most = classes.iter().map(|classes| classes.len()).sum::<usize>()
        + options.mapping.labels.len()
        + options.label_map.entries().len();
    let mut columns = columns_of_labels(path, options, most, taken)?;
    let open = ColumnHeader::read(path, options, taken).others(options);
    columns.retain(|(name, _)| open.contains(name));
    for (_, values) in &mut columns {
        let mapped = values.iter().map(|value| {
            options
                .mapping
                .label(value)
                .or_else(|| options.label_map.get(value))
                .unwrap_or(value)
        });
        *values = mapped
            .filter(|value| !value.is_empty())
            .map(str::to_owned)
            .collect();
    }
    let of = |is_truth: &dyn Fn(&[String]) -> bool| -> Vec<String> {
        let found = columns.iter().filter(|(_, values)| is_truth(values));
        found.map(|(name, _)| name.clone()).collect()
    };
    // Where a model only counts its classes, any column with as many values may be meant.
    let is_counted = known.iter().any(|known| known.assumed);
    let is_class = |value: &String| classes.iter().any(|classes| classes.contains(value));
    let named = of(&|values| is_counted || values.iter().all(is_class));
    if !named.is_empty() {
        return Ok(named);
    }
    let is_flag = |name: &String| {
        classes
            .iter()
            .any(|classes| class_of_column(name, classes).is_some())
    };
    let flags: Vec<String> = of(&|_| true).into_iter().filter(is_flag).collect();
    if !flags.is_empty() {
        return Ok(flags);
    }
    let rules = LabelRules::of(options);
    Ok(of(&|values| {
        classes.iter().all(|classes| {
            values.iter().all(|value| rules.class(value, classes).is_some())
                || values
                    .iter()
                    .all(|value| LabelRules::default().by_position(value, classes).is_some())
        })
    }))
}

#[cfg(test)]
mod tests {
    use fieldmark_prediction::{DatasetSchema, Preparation};
    use fieldmark_protocol::manifest::Input;

    use super::*;

    fn text_model(columns: &[&str]) -> Signature {
        Signature {
            requests: Default::default(),
            strings: Default::default(),
            title: "triage@1.0.0".into(),
            inputs: vec![Input {
                name: "text".into(),
                datatype: "BYTES".into(),
                shape: vec![-1, 1],
                columns: columns.iter().map(|column| (*column).to_owned()).collect(),
                categories: BTreeMap::new(),
                picture: None,
            }],
            outputs: Vec::new(),
            labels: vec!["bug".into(), "refund".into()],
            is_language: false,
            rules: Default::default(),
        }
    }

    #[test]
    fn no_code_is_matched_by_position() {
        let folder = tempfile::tempdir().unwrap();
        let (path, mut model) = (folder.path().join("tickets.csv"), text_model(&[]));
        model.outputs.push(fieldmark_protocol::manifest::Output {
            name: "scores".into(),
            datatype: "FP32".into(),
            shape: vec![-1, 2],
            role: None,
        });
        let fit = |model: &Signature, file: &DatasetFile, positive: &str| {
            let binding = crate::binding::bind(&crate::binding::Facts::local(file, &[model], Some(positive)));
            let mut fit = crate::Fit::bound(model, ("tickets", file), &binding, 0)?;
            fit.add_notes(&binding);
            Ok::<_, CommandError>(fit)
        };
        for (column, positive, expected) in [
            ("label", "bug", "--label-map 0=refund,1=bug"),
            ("label", "refund", "--label-map 0=bug,1=refund"),
            ("is_bug", "bug", "1 → bug"),
        ] {
            std::fs::write(&path, format!("{column},text\n1,It crashes\n0,Money back\n")).unwrap();
            let (file, _) = found(path.to_str().unwrap(), ReadOptions::default(), &[&model]).unwrap();
            let fit = fit(&model, &file, positive);
            let text = fit.map_or_else(|error| error.message, |fit| fit.notes.concat());
            assert!(text.contains(expected), "{text}");
        }
        // The file now has the column `is_bug`, which names class 1 of a model that only numbers its classes.
        let (file, _) = found(path.to_str().unwrap(), ReadOptions::default(), &[&model]).unwrap();
        let numbered = Signature {
            labels: vec!["0".into(), "1".into()],
            ..model.clone()
        };
        let positive = |models: &[&Signature], name: &str| {
            let options = fieldmark_results::MetricOptions {
                positive: Some(name.into()),
                ..Default::default()
            };
            let fitted = crate::observer::Observer::fit(models, ("tickets", &file), &options);
            fitted.map(|(_, observer)| observer.unwrap().plan.setting.positive)
        };
        assert_eq!(positive(&[&numbered], "bug").unwrap(), Some(1));
        std::fs::write(&path, "label,text\nrefund,Money back\n").unwrap();
        let (negatives, _) = found(path.to_str().unwrap(), ReadOptions::default(), &[&numbered]).unwrap();
        let fit = fit(&numbered, &negatives, "bug").unwrap();
        assert_eq!([fit.label("0"), fit.label("1")], ["refund", "bug"]);
        assert!(
            positive(&[&numbered, &model], "refund")
                .unwrap_err()
                .message
                .contains("--label-map")
        );
    }

    #[test]
    fn several_models_can_take_the_selected_text_column_by_name() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("tickets.csv");
        let table = "label,message,text\nbug,It crashes,It crashes\nrefund,Money back,Money back\n";
        std::fs::write(&path, table).unwrap();
        let stated = ReadOptions {
            text: Some("text".into()),
            ..ReadOptions::default()
        };
        let models = [&["text"][..], &["text"], &["message"], &[]].map(text_model);
        let (file, _) = found(path.to_str().unwrap(), stated, &models.each_ref()).unwrap();
        for model in &models {
            Preparation::new(model, &DatasetSchema::of(&file)).unwrap();
        }
    }
}
