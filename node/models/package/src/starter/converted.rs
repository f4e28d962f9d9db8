//! Starts a package from a saved scikit-learn, XGBoost, LightGBM or `.pt2` model. Only the converted file enters the package.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use fieldmark_protocol::manifest::{Output, Role};

use super::columns::{self, Column};
use super::files::Artifact;
use super::{Draft, Start, beside};
use crate::saved::SavedModel;
use crate::{PackageError, RunnerBuilder};

/// Converts the model.
pub(super) async fn artifact(
    start: &Start,
    model: &SavedModel,
    builder: &RunnerBuilder,
) -> Result<Artifact, PackageError> {
    let columns = match &start.columns_of {
        _ if model.is_program() => Vec::new(),
        Some(table) => columns::in_table(table)?,
        None => columns::in_signature(&model.mlmodel),
    };
    let stated = columns
        .iter()
        .filter_map(|column| Some((column.name.as_str(), column.dtype.as_deref()?)));
    let given = start.dtypes.iter().map(|(name, dtype)| (name.as_str(), *dtype));
    // MLflow casts the data to the types of its signature, so those come last and count.
    let dtypes = BTreeMap::from_iter(given.chain(stated).filter(|_| !model.is_program()));
    // The categories in a table may be fewer than those of the training data, and would then get other codes.
    let none = Vec::new();
    let columns: Vec<_> = columns
        .iter()
        .map(|column| (&column.name, if column.is_stated { &column.words } else { &none }))
        .collect();
    Ok(Artifact::File {
        path: model.convert(&columns, &dtypes, builder).await?,
        within: Some(start.from.clone()),
    })
}

/// The directories whose files describe `artifact`. For a program, these are the directories of the original.
pub(super) fn folders(start: &Start, saved: Option<&SavedModel>, artifact: &Path) -> Vec<PathBuf> {
    match saved.is_some_and(SavedModel::is_program) {
        true if start.from.is_dir() => vec![start.from.clone()],
        true => beside::folders(&start.from),
        false => beside::folders(artifact),
    }
}

impl Draft {
    /// Takes `names` as the classes of a program or graph without any, which needs one score for each, or a single score for two.
    pub(super) fn label_program(&mut self, names: &[String]) -> Result<(), String> {
        if names.is_empty()
            || !self
                .conversion
                .as_ref()
                .map_or(self.labels.is_empty(), |found| found.is_program)
        {
            return Ok(());
        }
        let fits = |output: &Output| match output.shape.as_slice() {
            [_] | [_, 1] => names.len() == 2,
            [_, count] => usize::try_from(*count) == Ok(names.len()),
            _ => false,
        };
        let distinct: BTreeSet<_> = names.iter().filter(|name| !name.is_empty()).collect();
        if distinct.len() != names.len() || !self.outputs.iter().any(fits) {
            let shapes: Vec<_> = self.outputs.iter().map(|output| &output.shape).collect();
            return Err(format!(
                "--labels needs a different name for each class, but got {names:?} for outputs of the shapes {shapes:?}"
            ));
        }
        self.labels = names.to_vec();
        Ok(())
    }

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

    /// The Hugging Face task of a converted classifier whose only input is a text.
    pub(super) fn converted_task(&self) -> Option<&'static str> {
        let takes_text = matches!(
            self.inputs.as_slice(),
            [input] if input.datatype == "BYTES" && input.columns.is_empty() && matches!(input.shape.as_slice(), [_] | [_, 1])
        );
        (self.conversion.is_some() && takes_text && !self.labels.is_empty()).then_some("text-classification")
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
        let is_independent = |output: &Output| output.role.is_some_and(Role::is_independent);
        let is_converted_multi_label = self.conversion.is_some() && self.outputs.iter().any(is_independent);
        let output = self
            .outputs
            .iter_mut()
            .find(|output| output.role == Some(Role::Class));
        let output = output.filter(|output| output.datatype != "BYTES");
        let has_indices =
            output.is_some() || self.runtime == fieldmark_protocol::runtime::Runtime::Transformers;
        if !(is_converted_multi_label || are_indices && has_indices) {
            return Err(format!(
                "--labels names the classes 0, 1, …, but this model already has the classes {:?}; omit it",
                self.labels
            ));
        }
        let distinct: BTreeSet<_> = names.iter().filter(|name| !name.is_empty()).collect();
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
