//! Starts a package from a saved scikit-learn, XGBoost or LightGBM model. Only the converted file enters the package.

use fieldmark_protocol::manifest::Role;

use super::columns::{self, Column};
use super::files::Artifact;
use super::{Draft, Start};
use crate::saved::SavedModel;
use crate::{PackageError, RunnerBuilder};

/// Converts the model.
pub(super) async fn artifact(
    start: &Start,
    model: &SavedModel,
    builder: &RunnerBuilder,
) -> Result<Artifact, PackageError> {
    let columns = match &start.columns_of {
        Some(table) => columns::in_table(table)?,
        None => columns::in_signature(&model.mlmodel),
    };
    // The categories in a table may be fewer than those of the training data, and would then get other codes.
    let none = Vec::new();
    let columns: Vec<_> = columns
        .iter()
        .map(|column| (&column.name, if column.is_stated { &column.words } else { &none }))
        .collect();
    Ok(Artifact::File {
        path: model.convert(&columns, builder).await?,
        within: Some(start.from.clone()),
    })
}

impl Draft {
    /// Takes the columns and the threshold from the converter's description. Returns whether it names any column.
    pub(super) fn take_conversion(&mut self, table: &[Column]) -> bool {
        let Some(conversion) = &self.conversion else {
            return false;
        };
        self.notes.extend(conversion.notes.iter().cloned());
        if let Some((class, threshold)) = conversion.threshold {
            (self.positive, self.threshold) = (self.labels.get(class).cloned(), Some(threshold));
        }
        for input in &mut self.inputs {
            if let Some(converted) = conversion.inputs.get(&input.name) {
                input.columns.clone_from(&converted.columns);
                input.categories.clone_from(&converted.categories);
            }
            // The author may have encoded strings as numbers before training.
            let is_string = |word: &String| word.parse::<f64>().is_err();
            let stated = table
                .iter()
                .filter(|column| column.is_stated && column.words.iter().any(is_string));
            for column in
                stated.filter(|column| input.datatype != "BYTES" && input.columns.contains(&column.name))
            {
                let categories = input.categories.entry(column.name.clone());
                categories.or_insert_with(|| column.words.clone());
            }
        }
        self.inputs.iter().any(|input| !input.columns.is_empty())
    }

    /// Gives names to the classes 0, 1, …
    pub(super) fn name_classes(&mut self, names: &[String]) -> Result<(), String> {
        if names.is_empty() || names == self.labels {
            return Ok(());
        }
        if self.labels.is_empty() {
            return Err("--labels names the classes of a classifier, but this model has none".to_owned());
        }
        let are_indices = self
            .labels
            .iter()
            .enumerate()
            .all(|(at, label)| *label == at.to_string());
        let output = self
            .outputs
            .iter_mut()
            .find(|output| output.role == Some(Role::Class));
        let output = output.filter(|output| output.datatype != "BYTES");
        if !are_indices
            || output.is_none() && self.runtime != fieldmark_protocol::runtime::Runtime::Transformers
        {
            return Err(format!(
                "--labels names the classes 0, 1, …, but this model already has the classes {:?}; omit it",
                self.labels
            ));
        }
        let distinct: std::collections::BTreeSet<_> = names.iter().filter(|name| !name.is_empty()).collect();
        if names.len() != self.labels.len() || distinct.len() != names.len() {
            return Err(format!(
                "--labels needs {} different names, for the classes 0, 1, … in this order, but got {names:?}",
                self.labels.len()
            ));
        }
        if let Some(output) = output {
            output.role = Some(Role::Index);
        }
        let pairs: Vec<String> = names
            .iter()
            .enumerate()
            .map(|(at, name)| format!("{at} is '{name}'"))
            .collect();
        self.notes.push(format!("classes: {}", pairs.join(", ")));
        self.positive = self
            .positive
            .take()
            .and_then(|class| names.get(class.parse::<usize>().ok()?).cloned());
        self.labels = names.to_vec();
        Ok(())
    }
}
