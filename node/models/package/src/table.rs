//! Writes an additive model as a plain ONNX package.
//!
//! `campaign verify` recomputes the model file, the manifest and the sample, so their bytes must never change. The card's may.

mod card;
mod onnx;

use std::path::Path;

use fieldmark_fl::table::{Cells, Column, Histograms, Layout, Model};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::campaign::Campaign;
use fieldmark_protocol::manifest::{CARD_FILE, MANIFEST_FILE};

use crate::PackageError;
use crate::head::{REFITTED, write_atomically};

pub use card::largest_corrections;
pub use onnx::average::{Correspondence, Mergeable, PROBABILITY_MIN};
pub use onnx::correction::Correctable;
pub use onnx::correction::boosted::InputCells;
pub(crate) use onnx::matrix::multiplied;

/// The model file of the package.
pub const MODEL_FILE: &str = "model.onnx";
const SAMPLE_FILE: &str = "sample.json";
/// A release's limits on inputs and their names. They are repeated here, because raising those must not change these files.
const INPUTS_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 64;

/// An additive model with the metadata of its package.
#[derive(Debug, Clone, Copy)]
pub struct NewModel<'a> {
    /// The name of the model.
    pub name: &'a str,
    /// Its version.
    pub version: &'a str,
    /// The release that it descends from.
    pub parent: Option<RecordId>,
    /// Its licence; empty if unstated.
    pub license: &'a str,
    /// What it is for.
    pub about: &'a str,
    /// Its columns and classes.
    pub layout: &'a Layout,
    /// Its parameters.
    pub model: &'a Model,
    /// The distributions by which the card ranks the columns.
    pub statistics: Option<&'a Histograms>,
    /// How it was trained.
    pub provenance: Provenance<'a>,
}

/// Where the parameters of a model come from.
#[derive(Debug, Clone, Copy)]
pub enum Provenance<'a> {
    /// The constant model from which a campaign starts.
    Base,
    /// The released rounds of this campaign.
    Trained(&'a Campaign),
    /// Private records, without noise. The package is marked as not private, and its version ends in `+refitted`.
    Refitted,
}

impl NewModel<'_> {
    /// The paths and contents of the package's files.
    #[must_use]
    pub fn files(&self) -> Vec<(&'static str, Vec<u8>)> {
        let interface = Interface::new(self.layout);
        vec![
            (MODEL_FILE, onnx::encode(self, &interface)),
            (MANIFEST_FILE, self.manifest(&interface).into_bytes()),
            (SAMPLE_FILE, interface.sample().into_bytes()),
            (CARD_FILE, card::text(self, &interface).into_bytes()),
        ]
    }

    /// Writes the package into `out`, which must be new or empty.
    ///
    /// # Errors
    /// [`PackageError::Exists`], or why the result is not a valid package. Nothing is left then.
    pub fn write(&self, out: &Path) -> Result<(), PackageError> {
        write_atomically(out, &self.files(), |_| Ok(()))
    }

    fn manifest(&self, interface: &Interface<'_>) -> String {
        let (version, mark) = match self.provenance {
            Provenance::Refitted => (
                format!("{}{REFITTED}", self.version.trim_end_matches(REFITTED)),
                "# Fitted on private records without differential privacy.\nrefitted = true\n",
            ),
            _ => (self.version.to_owned(), ""),
        };
        let mut text = format!(
            "[model]\nname = {}\nversion = {}\nruntime = \"onnx\"\nartifact = \"{MODEL_FILE}\"\nlabels = {}\n{mark}",
            quoted(self.name),
            quoted(&version),
            array(self.layout.classes().iter().map(|class| quoted(class)))
        );
        text.extend(self.parent.map(|parent| format!("parent = \"{parent}\"\n")));
        let origin = self
            .parent
            .filter(|_| matches!(self.provenance, Provenance::Refitted));
        text.extend(origin.map(|origin| format!("refitted_from = \"{origin}\"\n")));
        for input in &interface.inputs {
            text.push_str(&format!(
                "\n[[input]]\nname = {}\ndatatype = \"{}\"\nshape = [-1, {}]\ncolumns = {}\n",
                quoted(input.name),
                if input.is_numeric { "FP32" } else { "BYTES" },
                input.columns.len(),
                array(input.columns.iter().map(|column| quoted(&column.name)))
            ));
        }
        format!(
            "{text}\n[[output]]\nname = \"{}\"\ndatatype = \"FP32\"\nshape = [-1, {}]\nrole = \"{}\"\n\n[sample]\nfile = \"{SAMPLE_FILE}\"\n",
            interface.output,
            self.layout.classes().len().max(1),
            interface.role
        )
    }
}

/// What one column adds to one output of a model.
#[derive(Debug, Clone, PartialEq)]
pub struct Effect<'a> {
    /// The column.
    pub column: &'a Column,
    /// The class whose logit it changes; `None` for regression.
    pub class: Option<&'a str>,
    /// The mean absolute effect over the records, or over the cells if their distribution is unknown.
    pub importance: f64,
    /// The effect of each cell.
    pub values: Vec<f32>,
}

/// The effects of each column. Columns, and the classes within a column, are ordered by decreasing importance. With two
/// classes, the effect is on the log-odds of the campaign's positive class, or else of the second class.
#[must_use]
pub fn effects<'a>(
    layout: &'a Layout,
    model: &Model,
    statistics: Option<&Histograms>,
    campaign: Option<&Campaign>,
) -> Vec<Vec<Effect<'a>>> {
    let extra = campaign.map(|campaign| &campaign.round.statistics.extra);
    let positive = extra.and_then(|extra| extra.classes.get(usize::from(extra.positive?)));
    let (sign, skipped) = match layout.classes() {
        [first, _] if positive == Some(first) => (-1.0, 0),
        [_, _] => (1.0, 1),
        _ => (1.0, 0),
    };
    let mut all = Vec::new();
    for (at, (column, table)) in layout.columns().iter().zip(&model.effects).enumerate() {
        let weights: Vec<f64> = match statistics.and_then(|statistics| statistics.columns.get(at)) {
            Some(counts) => counts.iter().map(|count| count.max(f64::EPSILON)).collect(),
            None => vec![1.0; column.len()],
        };
        let mut outputs = Vec::from_iter((0..layout.outputs()).map(|output| {
            let values = table.iter().skip(output).step_by(layout.outputs());
            let values: Vec<f32> = values.map(|value| sign * value).collect();
            let weighted = values
                .iter()
                .zip(&weights)
                .map(|(value, weight)| f64::from(value.abs()) * weight);
            Effect {
                column,
                class: layout.classes().get(skipped + output).map(String::as_str),
                importance: weighted.sum::<f64>() / weights.iter().sum::<f64>(),
                values,
            }
        }));
        outputs.sort_by(|a, b| b.importance.total_cmp(&a.importance));
        all.push(outputs);
    }
    let largest = |outputs: &[Effect<'_>]| outputs.first().map_or(0.0, |effect| effect.importance);
    all.sort_by(|a, b| largest(b).total_cmp(&largest(a)));
    all
}

/// The inputs and the output of the graph.
struct Interface<'a> {
    inputs: Vec<Input<'a>>,
    output: String,
    role: &'static str,
}

struct Input<'a> {
    name: &'a str,
    is_numeric: bool,
    columns: Vec<&'a Column>,
}

impl<'a> Interface<'a> {
    /// One input per column if a release can have them, and otherwise one per type.
    fn new(layout: &'a Layout) -> Self {
        let fits =
            |column: &Column| column.name.len() <= NAME_BYTES_MAX && !column.name.starts_with(onnx::PREFIX);
        let are_separate = layout.columns().len() <= INPUTS_MAX && layout.columns().iter().all(fits);
        let mut inputs: Vec<Input<'a>> = Vec::new();
        for column in layout.columns() {
            let is_numeric = matches!(column.cells, Cells::Edges(_));
            let name = match (are_separate, is_numeric) {
                (true, _) => column.name.as_str(),
                (false, true) => "numbers",
                (false, false) => "categories",
            };
            match inputs.iter_mut().find(|input| input.name == name) {
                Some(input) => input.columns.push(column),
                None => inputs.push(Input {
                    name,
                    is_numeric,
                    columns: vec![column],
                }),
            }
        }
        let role = if layout.classes().is_empty() {
            "value"
        } else {
            "probabilities"
        };
        let mut output = role.to_owned();
        while inputs.iter().any(|input| input.name == output) {
            output.push('_');
        }
        Self { inputs, output, role }
    }

    fn sample(&self) -> String {
        let value = |column: &&Column| match &column.cells {
            Cells::Edges(edges) => edges.first().unwrap_or(&0.0).to_string(),
            Cells::Categories(categories) => quoted(categories.first().map_or("", String::as_str)),
        };
        let entry = |input: &Input<'_>| {
            format!(
                "  {}: [{}]",
                quoted(input.name),
                array(input.columns.iter().map(value))
            )
        };
        format!(
            "{{\n{}\n}}\n",
            Vec::from_iter(self.inputs.iter().map(entry)).join(",\n")
        )
    }
}

/// A string in JSON, TOML or YAML.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn array(values: impl Iterator<Item = String>) -> String {
    format!("[{}]", Vec::from_iter(values).join(", "))
}
