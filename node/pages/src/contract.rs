//! The data that a challenge, series or campaign expects, and the columns that a model reads.

use fieldmark_api::contract::{ColumnSpec, DataContract};
use fieldmark_api::releases::ReleaseDetail;
use fieldmark_protocol::manifest::Manifest;
use maud::{Markup, html};

/// The contract of the task called `name`; nothing without one.
pub(crate) fn section(name: &str, contract: Option<&DataContract>) -> Markup {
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
pub(crate) fn inputs(release: &ReleaseDetail) -> Markup {
    let manifest = release
        .manifest
        .as_deref()
        .and_then(|text| Manifest::parse(text).ok());
    let columns = manifest
        .iter()
        .flat_map(|manifest| ColumnSpec::of_inputs(&manifest.inputs));
    let rows =
        Vec::from_iter(columns.map(|column| vec![column.name, column.r#type, column.categories.join(", ")]));
    html! {
        @if !rows.is_empty() {
            section aria-labelledby="inputs" {
                h2 #inputs { "Inputs" }
                (table("Input columns", &["Column", "Type", "Categories"], &rows))
            }
        }
    }
}

fn table(title: &str, header: &[&str], rows: &[Vec<String>]) -> Markup {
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
