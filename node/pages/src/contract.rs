//! The data that a challenge, series or campaign expects, and the columns that a model reads.

use fieldmark_api::campaigns::Outcome;
use fieldmark_api::contract::{ColumnSpec, DataContract};
use fieldmark_api::releases::ReleaseDetail;
use fieldmark_protocol::manifest::Manifest;
use maud::{Html, html};

/// How a condition's name speaks of a column's unknown categories.
const OTHER_VALUE: &str = "another value of";

/// The contract of the task called `name`; nothing without one.
pub(crate) fn section(name: &str, contract: Option<&DataContract>) -> Html {
    html! {
        @if let Some(contract) = contract {
            section aria-labelledby="contract" {
                h2 #contract { "Data contract" }
                p.note {
                    "A record whose label is outside the contract counts as unlabelled, and is not scored. The unlabelled fraction "
                    "is the number of these records divided by all reported records. Dataset rows with an empty label are in neither "
                    "number; in a feedback series, sampled requests without a label are in both. Check your data with "
                    code { (format!("fieldmark data check FILE --for {name}")) } "."
                }
                (table("Label and classes", &["Label", "Name", "Description"], &contract.label_rows()))
                (table("Columns", &["Column", "Type", "Unit", "Description", "Values"], &Vec::from_iter(contract.columns.iter().map(ColumnSpec::row))))
            }
        }
    }
}

/// The columns that a release's manifest names; nothing without any.
pub(crate) fn inputs(release: &ReleaseDetail) -> Html {
    let row = |column: ColumnSpec| match column.categories.as_slice() {
        [] => vec![column.name, column.r#type],
        categories => vec![
            column.name,
            format!("a category; it knows {}", categories.join(", ")),
        ],
    };
    let rows = Vec::from_iter(input_columns(release).into_iter().map(row));
    html! {
        @if !rows.is_empty() {
            section aria-labelledby="inputs" {
                h2 #inputs { "Inputs" }
                (table("Input columns", &["Column", "Values"], &rows))
                @if input_columns(release).iter().any(|column| !column.categories.is_empty()) {
                    p.note {
                        "The model treats all other values of a category alike, unless its encoder refuses them, and predictions warn of them."
                        @if corrects_other_values(release) { " This version corrects its parent's predictions for them." }
                    }
                }
            }
        }
    }
}

fn corrects_other_values(release: &ReleaseDetail) -> bool {
    let selections = release
        .campaign
        .iter()
        .filter_map(|origin| origin.selection.as_ref());
    selections.flat_map(|scores| &scores.findings).any(|finding| {
        finding.condition.contains(OTHER_VALUE)
            && finding
                .change
                .as_ref()
                .is_some_and(|own| own.outcome == Outcome::Better)
    })
}

/// Names the known values of each column whose other values these sentences speak of.
pub(crate) fn other_values(release: &ReleaseDetail, sentences: &[String]) -> Html {
    const NAMED_MAX: usize = 8;
    let mut columns = input_columns(release);
    columns.retain(|column| {
        let phrase = format!("{OTHER_VALUE} '{}'", column.name);
        !column.categories.is_empty() && sentences.iter().any(|sentence| sentence.contains(&phrase))
    });
    html! {
        @for ColumnSpec { name, categories, .. } in &columns {
            p.note.typed {
                "For '" bdi { (name) } "', another value means any except "
                @if categories.len() > NAMED_MAX { "the " a href="#inputs" { (categories.len()) " that the model knows" } }
                @else { "those that the model knows: " bdi { (categories.join(", ")) } }
                "."
            }
        }
    }
}

/// What a classifier or a regressor predicts from what, by its signature rather than its card.
pub(crate) fn purpose(release: &ReleaseDetail) -> Html {
    const CLASSES_MAX: usize = 6;
    let (data, kind) = release.row.task.split_once('-').unwrap_or_default();
    let source = match (data, input_columns(release).len()) {
        ("tabular", 0) => "a row of a table".to_owned(),
        ("tabular", columns) => format!("{} of a table", crate::text::plural(columns as u64, "column")),
        ("text", _) => "a text".to_owned(),
        ("image", _) => "an image".to_owned(),
        _ => return html! {},
    };
    let classes = Vec::from_iter(release.labels.iter().take(CLASSES_MAX));
    html! {
        @if kind == "regression" { p { "Predicts a number from " (source) "." } }
        @if kind == "classification" && !classes.is_empty() {
            p {
                "Predicts from " (source) ". Its classes are "
                @for (at, class) in classes.iter().enumerate() { @if at > 0 { ", " } q { bdi { (class) } } }
                @if release.labels.len() > CLASSES_MAX { " and " (release.labels.len() - CLASSES_MAX) " more" }
                "."
            }
        }
    }
}

fn input_columns(release: &ReleaseDetail) -> Vec<ColumnSpec> {
    let manifest = release
        .manifest
        .as_deref()
        .and_then(|text| Manifest::parse(text).ok());
    manifest
        .map(|manifest| ColumnSpec::of_inputs(&manifest.inputs))
        .unwrap_or_default()
}

fn table(title: &str, header: &[&str], rows: &[Vec<String>]) -> Html {
    html! {
        @if !rows.is_empty() {
            div.scroll role="region" aria-label=(title) tabindex="0" {
                table.plain {
                    thead { tr { @for title in header { th scope="col" { (title) } } } }
                    tbody { @for row in rows { tr { @for cell in row { td { bdi { (cell) } } } } } }
                }
            }
        }
    }
}
