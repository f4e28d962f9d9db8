//! The average of a company's own ONNX model and an additive model, as one graph that keeps the own model's inputs.

use std::path::Path;

use fieldmark_fl::table::{Cells, Column};
use fieldmark_protocol::Runtime;
use fieldmark_protocol::card::UNSTATED;
use fieldmark_protocol::manifest::{CARD_FILE, Input, MANIFEST_FILE, Output, Role};

use super::{FLOAT, Graph, STRING, add_model, bytes, int_attribute, value_info};
use crate::head::{NOT_PRIVATE, write_atomically};
use crate::table::{MODEL_FILE, NewModel, array, quoted};
use crate::{Package, PackageError, inspect};

/// Probabilities are raised to this before they are averaged. A forest's 0 would otherwise overrule the other model.
pub const PROBABILITY_MIN: f32 = 1e-6;

/// A model that can be merged with an additive model.
#[derive(Debug)]
pub struct Mergeable {
    file: Vec<u8>,
    inputs: Vec<Input>,
    output: Output,
}

/// How a [`Mergeable`] corresponds to the data and to the additive model.
#[derive(Debug, Clone, Copy)]
pub struct Correspondence<'a> {
    /// The columns that it reads, if its only input does not name them.
    pub columns: &'a [String],
    /// Its class for each class of the additive model.
    pub classes: &'a [Option<usize>],
    /// Whether the additive model reads its string inputs. The two may need different spellings of a category.
    pub shares_strings: bool,
}

impl Mergeable {
    /// Reads a package whose `output` holds its probabilities, logits or value.
    ///
    /// # Errors
    /// Why it cannot be merged, as a clause.
    pub fn read(package: &Package, output: Output) -> Result<Self, String> {
        let manifest = package.manifest();
        if manifest.model.runtime != Runtime::Onnx || manifest.head.is_some() || manifest.tokenizer.is_some()
        {
            return Err("it is not a plain ONNX model".to_owned());
        }
        if let Some(input) = manifest
            .inputs
            .iter()
            .find(|input| !matches!(input.shape[..], [-1] | [-1, _]))
        {
            return Err(format!(
                "its input '{}' does not have the shape [-1, columns]",
                input.name
            ));
        }
        let file = std::fs::read(package.folder.join(&manifest.model.artifact))
            .map_err(|error| error.to_string())?;
        inspect::extend(&file, &[]).map_err(|error| error.to_string())?;
        Ok(Self {
            file,
            inputs: manifest.inputs.clone(),
            output,
        })
    }

    /// Writes the average as a package that is marked as not private. Returns the inputs that it has beyond this model's.
    ///
    /// # Errors
    /// As [`NewModel::write`].
    pub fn write(
        &self,
        joint: &NewModel<'_>,
        own: Correspondence<'_>,
        out: &Path,
    ) -> Result<Vec<Input>, PackageError> {
        let mut inputs = self.inputs.clone();
        for input in inputs.iter_mut().filter(|input| input.columns.is_empty()) {
            input.columns = if self.inputs.len() == 1 {
                own.columns.to_vec()
            } else {
                vec![input.name.clone()]
            };
        }
        // If Fieldmark wrote the file, its tensors have lower numbers.
        let mut graph = Graph {
            tensors: self.file.len(),
            ..Graph::default()
        };
        let mut added =
            [("joint_numbers", "FP32"), ("joint_categories", "BYTES")].map(|(name, datatype)| Input {
                name: self.unused(name),
                datatype: datatype.to_owned(),
                shape: Vec::new(),
                columns: Vec::new(),
                categories: Default::default(),
                picture: None,
            });
        let select = |column| select(&mut graph, column, (&inputs, own.shares_strings), &mut added);
        let columns = Vec::from_iter(joint.layout.columns().iter().map(select));
        let (prediction, output) = (graph.next_name(), self.unused("average"));
        add_model(&mut graph, joint, &columns, &prediction);
        self.add_mean(&mut graph, &prediction, own.classes, &output);
        let mut fields = [
            graph.nodes,
            graph.initializers,
            bytes(12, value_info(&output, FLOAT, own.classes.len().max(1))),
        ]
        .concat();
        for (input, datatype) in added.into_iter().zip([FLOAT, STRING]) {
            if let Ok(width @ 1..) = i64::try_from(input.columns.len()) {
                fields.extend(bytes(11, value_info(&input.name, datatype, input.columns.len())));
                inputs.push(Input {
                    shape: vec![-1, width],
                    ..input
                });
            }
        }
        let model = inspect::extend(&self.file, &fields);
        let model = model.map_err(|error| PackageError::File {
            path: out.join(MODEL_FILE),
            detail: error.to_string(),
        })?;
        let NewModel { name, version, .. } = joint;
        let card = format!(
            "---\nlicense: {UNSTATED}\n---\n\n# {name}\n\nWarning: {NOT_PRIVATE}.\n\n\
             The average of a company's own model and {name}@{version}. The licences of both apply.\n"
        );
        let files = [
            (MODEL_FILE, model),
            (MANIFEST_FILE, manifest(joint, &inputs, &output).into_bytes()),
            (CARD_FILE, card.into_bytes()),
        ];
        write_atomically(out, &files, |_| Ok(()))?;
        Ok(inputs.split_off(self.inputs.len()))
    }

    /// A name that no string in the file equals.
    fn unused(&self, name: &str) -> String {
        let is_used = |window: &[u8]| matches!(window, [length, text @ ..] if usize::from(*length) == name.len() && text == name.as_bytes());
        match self.file.windows(name.len() + 1).any(is_used) {
            true => self.unused(&format!("{name}_")),
            false => name.to_owned(),
        }
    }

    fn add_mean(&self, graph: &mut Graph, joint: &str, classes: &[Option<usize>], output: &str) {
        let own = graph.node("Flatten", &[&self.output.name], &[]);
        let mut own = graph.node("Cast", &[&own], &[int_attribute("to", FLOAT)]);
        if classes.is_empty() {
            return graph.named_node("Mean", &[&own, joint], &[], output);
        }
        if self.output.role == Some(Role::Logits) {
            own = graph.node("Softmax", &[&own], &[]);
        }
        let order = Vec::from_iter(
            classes
                .iter()
                .flat_map(|class| (class.unwrap_or(0) as u64).to_le_bytes()),
        );
        let order = graph.initializer(&[classes.len()], super::INT64, &order);
        let known = graph.floats(
            &[classes.len()],
            &Vec::from_iter(classes.iter().map(|class| f32::from(class.is_some()))),
        );
        let own = graph.node("Gather", &[&own, &order], &[int_attribute("axis", 1)]);
        let (own, least) = (
            graph.node("Mul", &[&own, &known], &[]),
            graph.floats(&[], &[PROBABILITY_MIN]),
        );
        let [own, joint] = [own.as_str(), joint].map(|probabilities| {
            let raised = graph.node("Max", &[probabilities, &least], &[]);
            graph.node("Log", &[&raised], &[])
        });
        let mean = graph.node("Mean", &[&own, &joint], &[]);
        graph.named_node("Softmax", &[&mean], &[], output);
    }
}

/// The values of a column: from an input of the own model that has them, or else from an added input.
fn select(
    graph: &mut Graph,
    column: &Column,
    (own, shares_strings): (&[Input], bool),
    [numbers, categories]: &mut [Input; 2],
) -> String {
    let is_numeric = matches!(column.cells, Cells::Edges(_));
    let has_type = |input: &&Input| match input.datatype.as_str() {
        "FP32" | "FP64" => is_numeric && !input.categories.contains_key(&column.name),
        datatype => datatype == "BYTES" && !is_numeric && shares_strings,
    };
    let place = |input: &Input| input.columns.iter().position(|name| *name == column.name);
    let (input, at) = match own
        .iter()
        .filter(has_type)
        .find_map(|input| Some((input, place(input)?)))
    {
        Some((input, at)) => (graph.node("Flatten", &[&input.name], &[]), at),
        None => {
            let input = if is_numeric { numbers } else { categories };
            input.columns.push(column.name.clone());
            (input.name.clone(), input.columns.len() - 1)
        }
    };
    let at = graph.index(at);
    let values = graph.node("Gather", &[&input, &at], &[int_attribute("axis", 1)]);
    match is_numeric {
        true => graph.node("Cast", &[&values], &[int_attribute("to", FLOAT)]),
        false => values,
    }
}

fn manifest(joint: &NewModel<'_>, inputs: &[Input], output: &str) -> String {
    let (list, classes) = (
        |names: &[String]| array(names.iter().map(|name| quoted(name))),
        joint.layout.classes(),
    );
    let mut text = format!(
        "[model]\nname = {}\nversion = {}\nruntime = \"onnx\"\nartifact = \"{MODEL_FILE}\"\nlabels = {}\n\
         # Fitted on private records without differential privacy.\nrefitted = true\n",
        quoted(joint.name),
        quoted(&format!("{}+average", joint.version)),
        list(classes)
    );
    for input @ Input { datatype, shape, .. } in inputs {
        let (name, columns) = (quoted(&input.name), list(&input.columns));
        text.push_str(&format!(
            "\n[[input]]\nname = {name}\ndatatype = \"{datatype}\"\nshape = {shape:?}\ncolumns = {columns}\n"
        ));
        for (column, categories) in &input.categories {
            text.push_str(&format!("categories.{} = {}\n", quoted(column), list(categories)));
        }
    }
    let (width, role) = match classes.len() {
        0 => (1, "value"),
        width => (width, "probabilities"),
    };
    format!(
        "{text}\n[[output]]\nname = \"{output}\"\ndatatype = \"FP32\"\nshape = [-1, {width}]\nrole = \"{role}\"\n"
    )
}
