//! Data contracts as they are written in files and displayed.

use fieldmark_protocol::manifest::{Input, TEXT_PAIR};
use fieldmark_protocol::task::{ColumnKind, ContractClass, ContractColumn, Task};
use fieldmark_results::number::significant;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::boards::{Board, Estimate};
use crate::keys::section;

section! {
    /// The label of a data contract (`[label]`).
    #[derive(Default)]
    pub struct LabelSpec {
        /// The name of the label column. Default: any.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        pub name: String,
        /// What the label means, and how it is determined.
        #[serde(default)]
        pub description: String,
    }
}

section! {
    /// A class of a data contract (`[[class]]`).
    pub struct ClassSpec {
        /// Class name.
        pub name: String => r#""fraud""#,
        /// What the class means.
        #[serde(default)]
        pub description: String,
        /// The lowest and the highest fraction of the labelled records that it is expected to have, such as `[0.05, 0.2]`. Companies
        /// and leaderboards warn of a share outside it. Default: any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub share: Option<[f64; 2]>,
    }
}

section! {
    /// A column of a data contract (`[[column]]`).
    #[derive(Default)]
    pub struct ColumnSpec {
        /// Column name.
        pub name: String => r#""amount""#,
        /// `number`, `integer`, `category` or `text`.
        pub r#type: String => r#""number""#,
        /// What the column means.
        #[serde(default)]
        pub description: String,
        /// The unit of its values, such as `EUR`.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        pub unit: String,
        /// The minimum of a numeric column.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub min: Option<f64>,
        /// The maximum of a numeric column.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub max: Option<f64>,
        /// The values of a categorical column. Default: any.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub categories: Vec<String>,
        /// Table campaigns: up to 63 ascending bin edges of a numeric column. Default: derived from `min` and `max`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub edges: Vec<f64>,
    }
}

/// The data that a challenge, series or campaign expects.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DataContract {
    /// The label column and its meaning.
    pub label: LabelSpec,
    /// The valid labels; empty if the label is a number, free text or a set.
    pub classes: Vec<ClassSpec>,
    /// The positive class, if there is one.
    pub positive: Option<String>,
    /// The valid range of a numeric label.
    pub target_range: Option<[f64; 2]>,
    /// The columns that every dataset must have.
    pub columns: Vec<ColumnSpec>,
}

impl DataContract {
    /// The contract of a task, if it has one.
    #[must_use]
    pub fn of(task: &Task) -> Option<Box<Self>> {
        let extra = &task.statistics.extra;
        let contract = extra.contract.as_ref()?;
        let column = |column: &ContractColumn| ColumnSpec {
            name: column.name.clone(),
            r#type: column.kind.name().to_owned(),
            description: column.description.clone(),
            unit: column.unit.clone(),
            min: column.min_micro.map(|micro| micro as f64 / 1e6),
            max: column.max_micro.map(|micro| micro as f64 / 1e6),
            categories: column.categories.clone(),
            edges: Vec::from_iter(column.edges_micro.iter().map(|micro| *micro as f64 / 1e6)),
        };
        let class = |class: &ContractClass| ClassSpec {
            name: class.name.clone(),
            description: class.description.clone(),
            share: class.share(),
        };
        Some(Box::new(Self {
            label: LabelSpec {
                name: contract.label_column.clone(),
                description: contract.label_description.clone(),
            },
            classes: contract.classes.iter().map(class).collect(),
            positive: extra
                .positive
                .and_then(|at| extra.classes.get(usize::from(at)).cloned()),
            target_range: extra.target_range.map(|range| range.ends().into()),
            columns: contract.columns.iter().map(column).collect(),
        }))
    }

    /// The label and each class, with their descriptions, as the rows of a table.
    #[must_use]
    pub fn label_rows(&self) -> Vec<Vec<String>> {
        let row =
            |role: &str, name: &str, description: &str| [role, name, description].map(str::to_owned).to_vec();
        let mut rows = vec![row("column", &self.label.name, &self.label.description)];
        rows.extend(
            self.target_range
                .map(|[min, max]| row("range", &format!("{min} to {max}"), "")),
        );
        for class in &self.classes {
            let is_positive = self.positive.as_ref() == Some(&class.name);
            rows.push(row(
                if is_positive { "positive class" } else { "class" },
                &class.name,
                &class.summary(),
            ));
        }
        rows
    }
}

impl ClassSpec {
    /// Its expected share, such as `5% to 20%`, if it has one.
    #[must_use]
    pub fn share_text(&self) -> Option<String> {
        let [low, high] = self.share?.map(|end| significant(100.0 * end, 6));
        Some(format!("{low}% to {high}%"))
    }

    /// Its description, with its expected share.
    fn summary(&self) -> String {
        match (self.share_text(), self.description.as_str()) {
            (None, description) => description.to_owned(),
            (Some(share), "") => format!("expected share: {share}"),
            (Some(share), description) => format!("{description} (expected share: {share})"),
        }
    }
}

impl Board {
    /// The noisy fraction of records whose label is outside the data contract. It is the same for all models.
    #[must_use]
    pub fn unlabelled_rate(&self) -> Option<Estimate> {
        let mut cells = self.models.iter().flat_map(|model| &model.metrics);
        let cell = cells.find(|cell| cell.metric == "unlabelled-rate")?;
        Some(Estimate {
            value: cell.value?,
            lo: cell.lo?,
            hi: cell.hi?,
        })
    }
}

impl ColumnSpec {
    /// The table columns that a model reads by name, with the categories that it knows.
    #[must_use]
    pub fn of_inputs(inputs: &[Input]) -> Vec<Self> {
        let are_columns = inputs.len() > 1 && inputs.iter().all(|input| input.name != TEXT_PAIR);
        let mut columns = Vec::new();
        for input in inputs.iter().filter(|input| input.picture.is_none()) {
            let own = (are_columns && input.columns.is_empty()).then_some(&input.name);
            for name in input.columns.iter().chain(own) {
                let categories = input.categories.get(name).cloned().unwrap_or_default();
                let kind = match input.datatype.as_str() {
                    _ if !categories.is_empty() => ColumnKind::Category,
                    "BYTES" => ColumnKind::Text,
                    datatype if datatype.contains("INT") || datatype == "BOOL" => ColumnKind::Integer,
                    _ => ColumnKind::Number,
                };
                columns.push(Self {
                    name: name.clone(),
                    r#type: kind.name().to_owned(),
                    categories,
                    ..Self::default()
                });
            }
        }
        columns
    }

    /// Its range or categories in words; empty if it has neither.
    #[must_use]
    pub fn values(&self) -> String {
        match (self.min, self.max) {
            (Some(min), Some(max)) => format!("{min} to {max}"),
            (Some(min), None) => format!("at least {min}"),
            (None, Some(max)) => format!("at most {max}"),
            (None, None) => self.categories.join(", "),
        }
    }

    /// Its name, type, unit, description and values, as a row of a table.
    #[must_use]
    pub fn row(&self) -> Vec<String> {
        [
            &self.name,
            &self.r#type,
            &self.unit,
            &self.description,
            &self.values(),
        ]
        .map(String::clone)
        .into()
    }
}
