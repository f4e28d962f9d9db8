//! The roles and types of a dataset's columns, as they are shown to its owner.

use std::fmt;

use super::Columns;
use crate::layout::Kind;
use crate::source::TargetKind;

/// A column that is read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaColumn {
    /// Its name, after renaming.
    pub name: String,
    /// `id`, `label`, `person`, `slice`, `group`, `input` or `attribute`.
    pub role: &'static str,
    /// `number`, `string`, `date`, `text` or `image`.
    pub kind: &'static str,
}

impl fmt::Display for SchemaColumn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.role {
            "input" | "attribute" => write!(f, "{} ({})", self.name, self.kind),
            role => write!(f, "{} ({role})", self.name),
        }
    }
}

impl Columns {
    /// The columns that are read, in the order of the file.
    pub(crate) fn schema(&self) -> Vec<SchemaColumn> {
        let column = |(at, name): (usize, &String)| {
            let (role, kind) = self.role_and_kind(at, name)?;
            Some(SchemaColumn {
                name: name.clone(),
                role,
                kind,
            })
        };
        self.names.iter().enumerate().filter_map(column).collect()
    }

    fn role_and_kind(&self, at: usize, name: &str) -> Option<(&'static str, &'static str)> {
        let roles = &self.roles;
        let person = self.person.and_then(|person| self.attributes.get(person));
        let label = if self.options.target == TargetKind::Value {
            "number"
        } else {
            "string"
        };
        let is_feature = self
            .features
            .binary_search_by_key(&at, |(column, _)| *column)
            .is_ok();
        let special = [
            (person.map(|(column, ..)| *column), "person", "string"),
            (roles.file, "input", "image"),
            (Some(roles.id), "id", "string"),
            (Some(roles.label), "label", label),
            (roles.slice, "slice", "string"),
            (roles.group, "group", "string"),
            (roles.text, "input", "text"),
            (is_feature.then_some(at), "input", "number"),
        ];
        if let Some((_, role, kind)) = special.into_iter().find(|(column, ..)| *column == Some(at)) {
            return Some((role, kind));
        }
        let (.., kind) = self.attributes.iter().find(|(column, ..)| *column == at)?;
        let is_declared = self
            .options
            .contract
            .as_ref()
            .map(|contract| contract.column(name).is_some());
        let kind = match kind {
            Kind::Numbers if is_declared != Some(false) => "number",
            Kind::Dates(_) => "date",
            _ => "string",
        };
        Some((
            if is_declared == Some(true) {
                "input"
            } else {
                "attribute"
            },
            kind,
        ))
    }
}
