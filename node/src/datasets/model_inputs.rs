//! Reads a file under the inputs of models, as under a data contract: the models and the header decide its layout, and no row does.

use std::path::Path;

use fieldmark_api::contract::ColumnSpec;
use fieldmark_node_data::{ID_NAMES, ReadOptions, alike, column_names, detect_kind};
use fieldmark_prediction::Signature;
use fieldmark_protocol::task::{ColumnKind, Contract, ContractClass, ContractColumn};

/// The columns that the reader gives a role by their name, besides the id.
const ROLE_NAMES: [&str; 6] = ["label", "target", "class", "y", "slice", "group"];

/// The columns that any of the models reads, with the categories that any of them knows.
#[must_use]
pub fn columns_of(models: &[Signature]) -> Vec<ColumnSpec> {
    let mut columns: Vec<ColumnSpec> = Vec::new();
    for column in models
        .iter()
        .flat_map(|model| ColumnSpec::of_inputs(&model.inputs))
    {
        if !columns.iter().any(|known| alike(&known.name, &column.name)) {
            columns.push(column);
        }
    }
    for input in models.iter().flat_map(Signature::table_columns) {
        let column = columns.iter_mut().find(|column| alike(&column.name, &input.name));
        let Some(column) = column else { continue };
        if input.is_date {
            // The reader passes it on as it is written, and the model's preparation reads the date.
            ColumnKind::Text.name().clone_into(&mut column.r#type);
        } else if !input.categories.is_empty() {
            ColumnKind::Category.name().clone_into(&mut column.r#type);
            column.categories.extend(input.categories);
            column.categories.sort();
            column.categories.dedup();
        }
    }
    columns
}

/// The options for a file on which these models run. Its rows need no ids. If the header does not show which columns the models take,
/// the reader detects them, as it does for any dataset.
#[must_use]
pub fn reading(models: &[Signature], path: &Path, mut options: ReadOptions) -> ReadOptions {
    // Corruptions are keyed by ids, and an annotated record without one gets an id from its content.
    options.by_row |= options.corruptions.is_empty() && detect_kind(path, &options).is_none();
    let Some(first) = models.first().filter(|_| options.contract.is_none()) else {
        return options;
    };
    let header = Vec::from_iter(column_names(path, &options));
    let mut columns = Vec::from_iter(columns_of(models).into_iter().map(|spec| ContractColumn {
        kind: ColumnKind::parse(&spec.r#type).unwrap_or_default(),
        name: spec.name,
        categories: spec.categories,
        ..ContractColumn::default()
    }));
    if columns.is_empty() {
        columns = unnamed_inputs(first, &header, &options);
    }
    let is_input = |name: &&String| columns.iter().any(|column| alike(&column.name, name));
    let present = Vec::from_iter(header.iter().filter(is_input).cloned());
    let is_complete = present.len() == columns.len();
    // A single column may be the text input.
    if columns.len() > 1 || columns.iter().any(|column| !column.categories.is_empty()) {
        options.features = present;
    }
    if !is_complete {
        return options;
    }
    let class = |name: &String| ContractClass {
        name: name.clone(),
        ..ContractClass::default()
    };
    options.under(&Contract {
        columns,
        classes: first.labels.iter().map(class).collect(),
        ..Contract::default()
    })
}

/// Keeps the rows with missing numbers, which a contract would drop, if a task's models accept them. No row has a say in this.
#[must_use]
pub fn with_missing(models: &[Signature], mut options: ReadOptions) -> ReadOptions {
    let is_accepted = Signature::accept_missing(&Vec::from_iter(models));
    // A corruption may write the fill value, and must be the same as without these models.
    if is_accepted && options.contract.is_some() && options.corruptions.is_empty() {
        options.fill = options.fill.or(Some(f64::NAN));
    }
    options
}

/// The columns of a model that names none: the text, or as many numbers as it takes, if exactly so many columns have no other role.
fn unnamed_inputs(model: &Signature, header: &[String], options: &ReadOptions) -> Vec<ContractColumn> {
    let column = |name: &str, kind| ContractColumn {
        name: name.to_owned(),
        kind,
        ..ContractColumn::default()
    };
    let [input] = model.inputs.as_slice() else {
        return Vec::new();
    };
    if input.picture.is_some() {
        return Vec::new();
    }
    if input.datatype == "BYTES" {
        let is_single = input.shape.iter().all(|size| *size <= 1) && options.text_pair.is_none();
        let text = options.text.as_deref().unwrap_or("text");
        return Vec::from_iter(is_single.then(|| column(text, ColumnKind::Text)));
    }
    let stated = [&options.id, &options.label, &options.person]
        .into_iter()
        .flatten();
    let stated = stated.chain(&options.attributes).map(String::as_str);
    let roles = Vec::from_iter(stated.chain(ID_NAMES).chain(ROLE_NAMES));
    let is_free = |name: &&String| {
        !name.is_empty() && !name.starts_with("attr.") && !roles.iter().any(|role| alike(role, name))
    };
    let free = Vec::from_iter(
        header
            .iter()
            .filter(is_free)
            .map(|name| column(name, ColumnKind::Number)),
    );
    match input.shape.as_slice() {
        [_, width] if usize::try_from(*width) == Ok(free.len()) => free,
        _ => Vec::new(),
    }
}
