//! Data contracts and class names in the terminal.

use fieldmark_api::contract::{ColumnSpec, DataContract};
use fieldmark_node_data::boolean;
use fieldmark_results::traffic::ServedModel;

use crate::text;

/// A contract as tables.
pub(super) fn describe(contract: &DataContract) -> String {
    let mut parts = vec![text::table(
        &["label", "name", "description"],
        &contract.label_rows(),
    )];
    let rows = Vec::from_iter(contract.columns.iter().map(ColumnSpec::row));
    parts.extend(
        (!rows.is_empty()).then(|| text::table(&["column", "type", "unit", "description", "values"], &rows)),
    );
    format!("Data contract\n{}", parts.join("\n\n"))
}

/// A warning if a served model has the classes 0 and 1, but gets named labels. No positive class is known when labels are stored.
pub(super) fn unnamed_classes<'l>(
    model: &ServedModel,
    mut labels: impl Iterator<Item = &'l String>,
) -> Option<String> {
    let is_numbered = model.labels.len() == 2 && model.labels.iter().all(|class| boolean(class).is_some());
    let label = is_numbered.then(|| labels.find(|label| !label.is_empty() && boolean(label).is_none()))??;
    Some(format!(
        "{} has the classes {}, but gets labels such as '{label}'. Map them with `--label-map POSITIVE=1,NEGATIVE=0`, using your \
         own two names. If another served model needs the names, import the labels a second time with that map and `{}`",
        model.title(),
        text::joined(&model.labels),
        fieldmark_results::advised("--model", &model.name)
    ))
}
