//! Which numbers are taken from a request and its answer, row by row.
//!
//! | tensor | features |
//! | --- | --- |
//! | columns that the manifest names | their names |
//! | a number a row | `name` |
//! | up to 16 numbers a row | `name[0]`, `name[1]`, … |
//! | more | `name.mean`, `name.deviation`, `name.least`, `name.most` |
//! | texts | `name.bytes`, the text's length |
//! | a column whose categories the manifest lists | `column.category`, the category's place, instead of its code or length |
//! | any other named column of texts | also `column.category`, one of 64 hashes |
//! | the first output, where the model has labels | also `confidence`, the highest probability, and `answer`, its class |
//! | the texts that a language model is asked | also `name.language` |
//! | its answers, where it has labels | also `answer`, the label's place; no `confidence` |
//!
//! Names are unique: the first feature of a name keeps it; a further one of the outputs begins with `output `, one of the
//! inputs is left out.
//!
//! A row is an entry along the first dimension where that is free (-1), else the whole tensor. Probabilities
//! are the softmax of the scores, or the scores where those are probabilities already.

use std::collections::BTreeSet;

use bytes::Bytes;
use fieldmark_api::node::CATEGORY_SUFFIX;
use fieldmark_fl::drift::Collector;
use fieldmark_fl::drift::reference::FEATURES_MAX;
use fieldmark_prediction::Signature;
use fieldmark_tensors::{Elements, Tensor, TensorSpec, numbers};

use super::categories::Categories;
use super::language;

/// Most values of a row that are features of their own.
const SINGLE_MAX: usize = 16;
/// Largest tensor in shared memory that is looked at: it is copied for it.
const COPIED_MAX: usize = 8 << 20;
/// The longest name that a reference accepts.
const NAME_BYTES_MAX: usize = 128;
/// How far from 1 the sum of scores may be that are probabilities.
const SUM_TOLERANCE: f64 = 1e-3;

/// What one feature is.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    Value(usize),
    Mean,
    Deviation,
    Least,
    Most,
    Length,
    Confidence,
    Answer,
    Language,
    /// The place of a text among these labels.
    Label(Vec<String>),
    Category(Categories),
}

#[derive(Debug, Clone)]
struct Feature {
    name: String,
    /// What it is called where columns have no names.
    place: String,
    tensor: String,
    of_output: bool,
    /// Whether rows lie along the first dimension.
    by_row: bool,
    kind: Kind,
}

/// The features of a model's tensors.
#[derive(Debug, Clone)]
pub struct Features {
    list: Vec<Feature>,
    /// The codes and lengths of categorical columns, which only references that were published earlier have.
    replaced: Vec<Feature>,
}

impl Features {
    /// Those of a model; its columns have their names.
    #[must_use]
    pub fn of(signature: &Signature) -> Self {
        let inputs: Vec<TensorSpec> = signature.inputs.iter().map(|input| input.spec()).collect();
        let outputs: Vec<TensorSpec> = signature.outputs.iter().map(|output| output.spec()).collect();
        if signature.is_language {
            return Self::of_language_model(&inputs, &outputs, &signature.labels);
        }
        let mut features = Self::new(&inputs, &outputs, signature.labels.len());
        let mut names: BTreeSet<String> = features.names().into_iter().collect();
        for feature in features.list.iter_mut().filter(|feature| !feature.of_output) {
            let Kind::Value(at) = feature.kind else { continue };
            let input = signature.inputs.iter().find(|input| input.name == feature.tensor);
            let column = input.and_then(|input| input.columns.get(at));
            if let Some(column) = column.filter(|column| names.insert((*column).clone())) {
                feature.name.clone_from(column);
            }
        }
        features.add_categories(signature);
        features
    }

    /// Adds a feature for each categorical column, in place of those that treat it as a number or as free text.
    fn add_categories(&mut self, signature: &Signature) {
        for input in &signature.inputs {
            let names = match input.columns.as_slice() {
                [] if input.categories.contains_key(&input.name) => std::slice::from_ref(&input.name),
                [] if signature.inputs.len() > 1 && matches!(input.shape.as_slice(), [_, 1]) => {
                    std::slice::from_ref(&input.name)
                }
                columns => columns,
            };
            let are_all_listed = names.iter().all(|name| input.categories.contains_key(name));
            for (at, column) in names.iter().enumerate() {
                let name = format!("{column}{CATEGORY_SUFFIX}");
                let has_room = self.list.len() < FEATURES_MAX && name.len() <= NAME_BYTES_MAX;
                let is_new = self.list.iter().all(|feature| feature.name != name);
                let Some(categories) =
                    Categories::of(input, column, (at, names.len())).filter(|_| has_room && is_new)
                else {
                    continue;
                };
                let is_replaced = |feature: &mut Feature| {
                    !feature.of_output
                        && feature.tensor == input.name
                        && (feature.kind == Kind::Value(at) || feature.kind == Kind::Length && are_all_listed)
                };
                self.replaced.extend(self.list.extract_if(.., is_replaced));
                let kind = Kind::Category(categories);
                self.list.push(Feature::new(&input.spec(), false, name, kind));
            }
        }
    }

    /// Those that a reference may name.
    fn known(&self) -> impl Iterator<Item = &Feature> {
        self.list.iter().chain(&self.replaced)
    }

    /// Those of these inputs and outputs, for a model with so many labels; at most as many as a reference holds.
    fn new(inputs: &[TensorSpec], outputs: &[TensorSpec], labels: usize) -> Self {
        let mut list = Vec::new();
        if let Some(scores) = outputs.first().filter(|_| labels > 1) {
            for (name, kind) in [("confidence", Kind::Confidence), ("answer", Kind::Answer)] {
                list.push(Feature::new(scores, true, name.to_owned(), kind));
            }
        }
        for (specs, of_output) in [(inputs, false), (outputs, true)] {
            specs
                .iter()
                .for_each(|spec| of_tensor(spec, of_output, &mut list));
        }
        Self {
            list: with_unique_names(list),
            replaced: Vec::new(),
        }
    }

    /// Those of any texts, and what they are in. Such a model names its label, and has no scores.
    fn of_language_model(inputs: &[TensorSpec], outputs: &[TensorSpec], labels: &[String]) -> Self {
        let language =
            |spec: &TensorSpec| Feature::new(spec, false, format!("{}.language", spec.name), Kind::Language);
        let label = |spec| Feature::new(spec, true, "answer".to_owned(), Kind::Label(labels.to_vec()));
        let mut list = Self::new(inputs, outputs, 0).list;
        list.extend(inputs.first().map(language));
        list.extend(outputs.first().filter(|_| labels.len() > 1).map(label));
        Self {
            list: with_unique_names(list),
            replaced: Vec::new(),
        }
    }

    /// What makes a reference of their rows.
    #[must_use]
    pub fn collector(&self) -> Collector {
        let mut collector = Collector::new(self.names());
        for feature in &self.list {
            match &feature.kind {
                Kind::Language => collector.categories(&feature.name, language::all()),
                Kind::Label(labels) => {
                    collector.categories(&feature.name, (0..).take(labels.len()).collect())
                }
                Kind::Category(categories) => collector.categories(&feature.name, categories.all()),
                _ => {}
            }
        }
        collector
    }

    /// Their names.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.list.iter().map(|feature| feature.name.clone()).collect()
    }

    /// Whether a feature of this name is one of the inputs.
    #[must_use]
    pub fn is_input(&self, name: &str) -> bool {
        let named = |feature: &&Feature| feature.name == name;
        self.known().find(named).is_some_and(|feature| !feature.of_output)
    }

    /// Those of these names, in their order; one that the tensors do not have stays without a value.
    #[must_use]
    pub fn selected(&self, names: &[String]) -> Self {
        let of = |name: &String| {
            let called = self.known().find(|feature| feature.name == *name);
            // A reference may be older than the names.
            let found = called.or_else(|| self.known().find(|feature| feature.place == *name));
            found.cloned().unwrap_or_else(|| Feature {
                name: name.clone(),
                place: name.clone(),
                tensor: String::new(),
                of_output: false,
                by_row: false,
                kind: Kind::Mean,
            })
        };
        Self {
            list: names.iter().map(of).collect(),
            replaced: Vec::new(),
        }
    }

    /// The features of each row, at most `rows_max` of them; nothing for what a row has not.
    #[must_use]
    pub fn rows(&self, inputs: &[Tensor], outputs: &[Tensor], rows_max: usize) -> Vec<Vec<Option<f64>>> {
        let rows = inputs
            .iter()
            .chain(outputs)
            .filter_map(|tensor| tensor.shape.first());
        let by_row = self.list.iter().any(|feature| feature.by_row);
        let rows = if by_row {
            rows.copied().max().unwrap_or(1)
        } else {
            1
        };
        let rows = usize::try_from(rows).unwrap_or(0).min(rows_max);
        let (inputs, outputs) = (looked_at(inputs), looked_at(outputs));
        let columns: Vec<Vec<f64>> = self
            .list
            .iter()
            .map(|feature| feature.column(if feature.of_output { &outputs } else { &inputs }, rows))
            .collect();
        let at = |row: usize| columns.iter().map(|column| column.get(row).copied()).collect();
        (0..rows).map(at).collect()
    }
}

/// One feature of each name, as a reference has them.
fn with_unique_names(list: Vec<Feature>) -> Vec<Feature> {
    let mut names = BTreeSet::new();
    let renamed = list.into_iter().filter_map(|mut feature| {
        if names.contains(&feature.name) && feature.of_output {
            feature.name = format!("output {}", feature.name);
        }
        names.insert(feature.name.clone()).then_some(feature)
    });
    renamed.take(FEATURES_MAX).collect()
}

/// Tensors with their numbers in memory; those that are too large are left out.
fn looked_at(tensors: &[Tensor]) -> Vec<(&Tensor, Bytes)> {
    let is_near = |tensor: &&Tensor| {
        !matches!(tensor.elements, Elements::Shared(_)) || tensor.elements.bytes() <= COPIED_MAX
    };
    let near = tensors.iter().filter(is_near);
    near.map(|tensor| (tensor, tensor.elements.to_bytes())).collect()
}

fn of_tensor(spec: &TensorSpec, of_output: bool, list: &mut Vec<Feature>) {
    let mut push = |suffix: &str, kind| {
        list.push(Feature::new(
            spec,
            of_output,
            format!("{}{suffix}", spec.name),
            kind,
        ));
    };
    if spec.datatype == "BYTES" {
        return push(".bytes", Kind::Length);
    }
    let inner = if spec.shape.first() == Some(&-1) {
        spec.shape.get(1..)
    } else {
        Some(spec.shape.as_slice())
    };
    let width = inner.unwrap_or_default().iter().try_fold(1usize, |width, size| {
        width.checked_mul(usize::try_from(*size).ok()?)
    });
    match width {
        Some(1) => push("", Kind::Value(0)),
        Some(width) if width <= SINGLE_MAX => {
            (0..width).for_each(|at| push(&format!("[{at}]"), Kind::Value(at)))
        }
        _ => {
            push(".mean", Kind::Mean);
            push(".deviation", Kind::Deviation);
            push(".least", Kind::Least);
            push(".most", Kind::Most);
        }
    }
}

impl Feature {
    fn new(spec: &TensorSpec, of_output: bool, name: String, kind: Kind) -> Self {
        Self {
            place: name.clone(),
            name,
            tensor: spec.name.clone(),
            of_output,
            by_row: spec.shape.first() == Some(&-1),
            kind,
        }
    }

    fn column(&self, tensors: &[(&Tensor, Bytes)], rows: usize) -> Vec<f64> {
        let Some((tensor, bytes)) = tensors.iter().find(|(tensor, _)| tensor.name == self.tensor) else {
            return Vec::new();
        };
        let total = match tensor.shape.first() {
            Some(first) if self.by_row => usize::try_from(*first).unwrap_or(0),
            _ => 1,
        };
        if let Kind::Category(categories) = &self.kind {
            return categories.values(tensor, bytes, rows);
        }
        if matches!(self.kind, Kind::Length | Kind::Language | Kind::Label(_)) {
            let texts = tensor.text_elements().iter().take(rows);
            return texts.map(|text| self.of_text(text)).collect();
        }
        let row_bytes = bytes.len().checked_div(total).unwrap_or(0);
        if row_bytes == 0 {
            return Vec::new();
        }
        let looked_at = bytes.chunks_exact(row_bytes).take(rows);
        looked_at
            .map(|row| self.value(&numbers(tensor.datatype, row)))
            .collect()
    }

    fn of_text(&self, text: &[u8]) -> f64 {
        match &self.kind {
            Kind::Language => language::of(text).into(),
            Kind::Label(labels) => {
                let place = labels.iter().position(|label| label.as_bytes() == text);
                place.map_or(f64::NAN, |place| place as f64)
            }
            _ => text.len() as f64,
        }
    }

    fn value(&self, row: &[f64]) -> f64 {
        let mean = || row.iter().sum::<f64>() / row.len() as f64;
        match self.kind {
            Kind::Value(at) => row.get(at).copied().unwrap_or(f64::NAN),
            Kind::Mean => mean(),
            Kind::Deviation => {
                let mean = mean();
                (row.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / row.len() as f64).sqrt()
            }
            // A value that is no number makes the whole row none.
            Kind::Least => row.iter().fold(f64::INFINITY, |least, value| {
                if value.is_nan() {
                    f64::NAN
                } else {
                    least.min(*value)
                }
            }),
            Kind::Most => row.iter().fold(f64::NEG_INFINITY, |most, value| {
                if value.is_nan() {
                    f64::NAN
                } else {
                    most.max(*value)
                }
            }),
            Kind::Confidence => confidence(row),
            Kind::Answer => highest(row).map_or(f64::NAN, |(class, _)| class as f64),
            Kind::Length | Kind::Language | Kind::Label(_) | Kind::Category(_) => f64::NAN,
        }
    }
}

/// The class with the highest score, the first of equals; nothing if one is no number.
fn highest(scores: &[f64]) -> Option<(usize, f64)> {
    if scores.iter().any(|score| score.is_nan()) {
        return None;
    }
    let indexed = scores.iter().copied().enumerate();
    indexed.reduce(|best, next| if next.1 > best.1 { next } else { best })
}

/// The highest probability.
fn confidence(scores: &[f64]) -> f64 {
    let Some((_, most)) = highest(scores) else {
        return f64::NAN;
    };
    let are_probabilities =
        scores.iter().all(|score| *score >= 0.0) && (scores.iter().sum::<f64>() - 1.0).abs() < SUM_TOLERANCE;
    if are_probabilities {
        return most;
    }
    1.0 / scores.iter().map(|score| (score - most).exp()).sum::<f64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(name: &str, datatype: &str, shape: &[i64]) -> TensorSpec {
        TensorSpec {
            name: name.into(),
            datatype: datatype.into(),
            shape: shape.into(),
        }
    }

    fn tensor(name: &str, shape: &[i64], values: &[f32]) -> Tensor {
        Tensor::fp32(name, shape, values)
    }

    #[test]
    fn rows_have_the_features_of_their_tensors() {
        let inputs = [
            spec("few", "FP32", &[-1, 2]),
            spec("many", "FP32", &[-1, 20]),
            spec("text", "BYTES", &[-1]),
        ];
        let outputs = [spec("scores", "FP32", &[-1, 3])];
        let features = Features::new(&inputs, &outputs, 3);
        let names = features.names();
        assert_eq!(names[..4], ["confidence", "answer", "few[0]", "few[1]"]);
        assert_eq!(
            names[4..9],
            [
                "many.mean",
                "many.deviation",
                "many.least",
                "many.most",
                "text.bytes"
            ]
        );
        let text = Tensor::texts("text", [2], ["über", ""]);
        let many: Vec<f32> = [vec![1.0; 20], vec![f32::NAN; 20]].concat();
        let given = [
            tensor("few", &[2, 2], &[1.0, 2.0, 3.0, 4.0]),
            tensor("many", &[2, 20], &many),
            text,
        ];
        let answers = [tensor("scores", &[2, 3], &[0.0, 0.0, 50.0, 0.2, 0.7, 0.1])];
        let rows = features.rows(&given, &answers, 10);
        let first = [1.0, 2.0, 1.0, 2.0, 1.0, 0.0, 1.0, 1.0, 5.0];
        assert_eq!(rows[0][..9], first.map(Some));
        let second = |at: usize| rows[1][at].unwrap();
        assert!((second(0) - 0.7).abs() < 1e-6 && second(1) == 1.0);
        assert!(second(4).is_nan() && second(6).is_nan() && second(8) == 0.0);
        assert_eq!(features.rows(&given, &answers, 1).len(), 1);
    }

    #[test]
    fn a_language_model_has_lengths_a_language_and_its_label() {
        let (inputs, outputs) = ([spec("text", "BYTES", &[-1])], [spec("answer", "BYTES", &[-1])]);
        let free = Features::of_language_model(&inputs, &outputs, &[]);
        assert_eq!(free.names(), ["text.bytes", "answer.bytes", "text.language"]);
        let labelled = Features::of_language_model(&inputs, &outputs, &["no".into(), "yes".into()]);
        let (asked, said) = (
            Tensor::texts("text", [1], ["1234"]),
            Tensor::texts("answer", [1], ["yes"]),
        );
        assert_eq!(
            labelled.rows(&[asked], &[said], 10),
            [[4.0, 3.0, 0.0, 1.0].map(Some)]
        );
    }

    #[test]
    fn another_category_of_the_same_length_is_drift() {
        use fieldmark_fl::drift::{Binning, Watch};
        use fieldmark_protocol::manifest::Manifest;

        for listed in ["", "categories = { region = ['north', 'south'] }\n"] {
            let manifest = format!(
                "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\n[[input]]\nname = 'x'\n\
                 datatype = 'BYTES'\nshape = [-1, 2]\ncolumns = ['plan', 'region']\n{listed}[[output]]\nname = 'y'\n\
                 datatype = 'FP32'\nshape = [-1, 2]\n"
            );
            let features = Features::of(&Signature::of(&Manifest::parse(&manifest).unwrap()));
            let request = |region: &str| [Tensor::texts("x", [1, 2], ["basic", region])];
            let mut collector = features.collector();
            for at in 0..1_000 {
                let region = if at % 10 == 0 { "south" } else { "north" };
                collector.add(&features.rows(&request(region), &[], 1)[0]);
            }
            let reference = collector.finish(&mut Binning::Exact);
            let names = Vec::from_iter(reference.features.iter().map(|feature| feature.name.clone()));
            for region in ["south", "NORTH"] {
                let row = features.selected(&names).rows(&request(region), &[], 1).remove(0);
                let mut watch = Watch::new(reference.clone());
                (0..200).for_each(|_| watch.add(&row));
                let drifted = watch.findings().into_iter().filter(|found| found.drifted);
                assert_eq!(
                    Vec::from_iter(drifted.map(|found| found.name)),
                    ["region.category"]
                );
            }
        }
    }

    #[test]
    fn a_feature_that_the_model_lacks_has_no_value() {
        let features = Features::new(&[spec("x", "FP32", &[-1])], &[], 0);
        let chosen = features.selected(&["gone".into(), "x".into()]);
        let rows = chosen.rows(&[tensor("x", &[1], &[4.0])], &[], 10);
        assert_eq!(rows[0], [None, Some(4.0)]);
    }

    #[test]
    fn features_of_equal_names_are_told_apart() {
        let inputs = [spec("x", "FP32", &[-1]), spec("answer", "FP32", &[-1])];
        let outputs = [spec("x", "FP32", &[-1, 3]), spec("answer", "FP32", &[-1])];
        let features = Features::new(&inputs, &outputs, 3);
        let names = [
            "confidence",
            "answer",
            "x",
            "x[0]",
            "x[1]",
            "x[2]",
            "output answer",
        ];
        assert_eq!(features.names(), names);
        let alike = [spec("x", "FP32", &[-1])];
        let features = Features::new(&alike, &alike, 0);
        assert_eq!(features.names(), ["x", "output x"]);
        let rows = features.rows(&[tensor("x", &[1], &[4.0])], &[tensor("x", &[1], &[5.0])], 10);
        assert_eq!(rows[0], [Some(4.0), Some(5.0)]);
    }
}
