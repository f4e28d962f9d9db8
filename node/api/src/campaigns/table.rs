//! What a table campaign has released, and a company's own distributions beside it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The joint distributions of a table campaign, and the effects of its model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JointTable {
    /// Estimated number of records or persons in the histograms.
    pub records: f64,
    /// The class balance or the distribution of the target; absent if the contract has neither classes nor a target range.
    pub label: Option<JointColumn>,
    /// Each class's share of the labelled records, if the data contract states expected shares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub class_shares: Vec<crate::boards::ClassShare>,
    /// The columns, in the contract's order.
    pub columns: Vec<JointColumn>,
    /// The effects, grouped by column, the most important first; empty until all rounds are released and on this node.
    pub effects: Vec<ColumnEffect>,
    /// The exact parameters behind those effects.
    pub model: Option<AdditiveModel>,
}

/// The parameters of an additive model. It has one output for regression or two classes (the second's logit), else one per class.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AdditiveModel {
    /// One value for each output.
    pub intercept: Vec<f32>,
    /// For each column of the contract, the effect of a bin on an output, at `bin × outputs + output`.
    pub effects: Vec<Vec<f32>>,
}

impl JointTable {
    /// The label, if there is one, followed by the columns.
    pub fn distributions(&self) -> impl Iterator<Item = &JointColumn> {
        self.label.iter().chain(&self.columns)
    }

    /// Each column with its effects, the most important first.
    pub fn ranked(&self) -> impl Iterator<Item = (&JointColumn, &[ColumnEffect])> {
        self.effects
            .chunk_by(|a, b| a.column == b.column)
            .filter_map(|effects| {
                let name = &effects.first()?.column;
                Some((self.columns.iter().find(|column| column.name == *name)?, effects))
            })
    }
}

/// The noisy histogram of one column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JointColumn {
    /// Column name.
    pub name: String,
    /// The bin edges of a numeric column; empty for categories.
    pub edges: Vec<f32>,
    /// Standard deviation of the noise in each count.
    pub noise: f64,
    /// Numbers: below the range, one bin between each two edges, above the range. Categories: each one, then all others.
    /// The last bin has the missing values.
    pub bins: Vec<JointBin>,
}

/// One bin of a noisy histogram.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JointBin {
    /// The values in it.
    pub name: String,
    /// Unbiased estimate of its count, which can be negative.
    pub count: f64,
    /// Its fraction of the records, clamped to the range 0 to 1.
    pub fraction: f64,
    /// 95% interval of the fraction. It covers privacy noise, and not sampling error.
    pub interval: [f64; 2],
}

impl JointBin {
    /// `12.5% [11.0, 14.0]`
    #[must_use]
    pub fn percent(&self) -> String {
        let [lo, hi] = self.interval.map(|end| 100.0 * end);
        format!("{:.1}% [{lo:.1}, {hi:.1}]", 100.0 * self.fraction)
    }
}

/// What one column adds to one output of an additive model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ColumnEffect {
    /// Column name.
    pub column: String,
    /// The class whose logit it changes; absent for regression, where effects have the target's unit.
    pub class: Option<String>,
    /// Mean absolute effect over the joint distribution.
    pub importance: f64,
    /// The effect of each bin of the column.
    pub values: Vec<f32>,
}

impl ColumnEffect {
    /// What it is added to.
    #[must_use]
    pub fn target(&self) -> String {
        self.class
            .as_ref()
            .map_or("prediction".to_owned(), |class| format!("logit of {class}"))
    }
}

/// The exact distributions of one dataset. The command computes them, and no route returns them.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct LocalTable {
    /// Name of the dataset.
    pub dataset: String,
    /// Number of records or persons.
    pub records: f64,
    /// In the order of [`JointTable::distributions`].
    pub columns: Vec<LocalColumn>,
}

/// The exact histogram of one column.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct LocalColumn {
    /// Column name.
    pub name: String,
    /// The fraction of the records in each bin.
    pub fractions: Vec<f64>,
    /// How it differs from the contract, or from the joint distribution far beyond noise and sampling error.
    pub difference: Option<String>,
}
