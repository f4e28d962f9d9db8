//! ONNX models: the graph's inputs and outputs, labels and roles out of the protobuf.
//!
//! Only the fields looked at are decoded; weights are skipped where they lie, in files of any size. Some models must be
//! written anew before a runner can take them ([`Mend`]): weights in other files, which are named by path while a release
//! is loaded from the bytes of one file; scikit-learn's maps of probabilities, which no protocol carries; and an IR version
//! that only a later ONNX Runtime knows. `import` does that ([`import`]), everything else says so.

mod answers;
mod catboost;
mod columns;
mod extend;
mod hidden;
mod import;
mod known;
mod last_layer;
mod pixels;
mod pooling;
mod retained;
mod rewrite;
mod schema;
mod stateless;

use std::collections::BTreeSet;
use std::io::{Read, Seek};

use fieldmark_proto::onnx::{Message, Outside, outside};
use fieldmark_proto::walk::decoded_bytes;
use fieldmark_protocol::Runtime;
use prost::Message as _;

pub(super) use columns::{Evidence, Scaling, Traced, WIDTH_MAX};
pub(crate) use extend::{CORRECTION_PREFIX, correct, extend, parent_output};
pub(crate) use hidden::hidden_layer;
pub(super) use import::write;
pub(crate) use last_layer::last_layer;
pub use pooling::{Pooling, TextVector};
pub(super) use retained::add_retained;
pub use stateless::{CheckedGraph, Graph as DecodedGraph, NotStateless, RowWise, row_wise, stateless};

use pooling::Pooled;
use rewrite::{Change, Edit, Field, MessageSpan, Source, rewrite};
use schema::{Graph, Kind, Model, Node, Opset, Pair, Size, Value, field_size};

use super::{Conversion, Encoders, Finding, InspectError, Slot, TENSORS_MAX};

/// Largest model, in bytes: protobuf's own limit.
pub(crate) const BYTES_MAX: u64 = (2 << 30) - 1;
/// Most memory that a model's structure may take once it is decoded. Large exported models stay below a tenth of it,
/// while empty nodes, two bytes each in the file, would take gigabytes.
const DECODED_BYTES_MAX: usize = 256 << 20;
/// Tensors and attributes above this are decoded without their values.
const VALUES_BYTES_MAX: u64 = 256 << 10;
/// The same for lists of strings when categories are read: about 500,000 postcodes.
const CATEGORIES_BYTES_MAX: u64 = 4 << 20;
/// The same for all values when split points are read: a forest of about a million nodes.
const TREES_BYTES_MAX: u64 = 16 << 20;
/// `TensorProto.DataLocation.EXTERNAL`.
const EXTERNAL: i32 = 1;
/// The newest IR version that ONNX Runtime 1.23 loads.
const IR_VERSION_MAX: i64 = 11;
/// The newest operator sets that it loads.
const OPSETS_MAX: [(&str, i64); 3] = [("", 23), ("ai.onnx", 23), ("ai.onnx.ml", 5)];

/// What must be written anew before a runner can take a model.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mend {
    /// The first weights that lie in another file.
    outside: Option<Outside>,
    /// An IR version that is too new.
    ir_version: Option<i64>,
    /// Maps of probabilities: where their node and output are in the graph, and the tensor that takes their place.
    maps: Vec<Map>,
    /// The vectors of tokens, of which one for each text is made.
    pooled: Option<Pooled>,
}

/// An output that is a map from label to probability.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Map {
    node: usize,
    output: usize,
    /// The tensor of probabilities.
    name: String,
    labels: i64,
}

impl Mend {
    /// Whether there is anything to write anew.
    #[must_use]
    pub const fn is_needed(&self) -> bool {
        self.outside.is_some() || self.ir_version.is_some() || !self.maps.is_empty() || self.pooled.is_some()
    }

    /// Has the vectors of a text's tokens made into one as `how` says, and changes `found` accordingly. Where nothing says how,
    /// what fills a text up gets zeros.
    pub fn pool(&mut self, found: &mut Finding, how: Option<&TextVector>) {
        self.pooled = Pooled::find(found, how);
        if let Some(pooled) = &self.pooled
            && let Some(output) = found.outputs.get_mut(pooled.output)
        {
            *output = pooled.slot(output);
        }
    }

    /// What is written otherwise, a line each.
    #[must_use]
    pub fn facts(&self) -> Vec<String> {
        let outside = self
            .outside
            .as_ref()
            .map(|_| "external weights were embedded in this file".to_owned());
        let ir = self
            .ir_version
            .map(|found| format!("IR version {found} was rewritten as {IR_VERSION_MAX}"));
        let maps = (!self.maps.is_empty())
            .then(|| "probability maps (ZipMap) were converted to a tensor".to_owned());
        let pooled = self.pooled.as_ref().map(|pooled| match pooled.is_one() {
            true => "token embeddings are pooled into one embedding per text".to_owned(),
            false => "the output has one embedding per token, padded with zeros".to_owned(),
        });
        outside.into_iter().chain(ir).chain(maps).chain(pooled).collect()
    }

    /// That nothing needs to be written anew.
    ///
    /// # Errors
    /// [`InspectError::Refused`] with what does and how.
    pub fn refuse(&self) -> Result<(), InspectError> {
        let found = if let Some(Outside { weights, file }) = &self.outside {
            let file = file.as_deref().map_or("another file".to_owned(), plain);
            format!(
                "the weights '{}' are stored in {file}, but a runner loads only one file",
                plain(weights)
            )
        } else if let Some(found) = self.ir_version {
            format!("the model has IR version {found}, but ONNX Runtime 1.23 supports up to {IR_VERSION_MAX}")
        } else if !self.maps.is_empty() {
            "the model returns probabilities as maps, which the inference protocol does not support (for scikit-learn, convert \
             with options={'zipmap': False})"
                .to_owned()
        } else {
            return Ok(());
        };
        Err(InspectError::Refused(format!(
            "{found}: run `fieldmark import --from FILE DIR` on this file to create a package with a compatible copy"
        )))
    }
}

fn format(detail: String) -> InspectError {
    InspectError::Format {
        format: "ONNX model",
        detail,
    }
}

/// Names inputs and outputs, and says what must be written anew.
pub(super) fn inspect(model: impl Read + Seek) -> Result<(Finding, Mend), InspectError> {
    let (model, outside) = decode(model)?;
    let graph = model
        .graph
        .as_ref()
        .ok_or_else(|| format("the file contains no graph".to_owned()))?;
    if model.ir_version <= 0 || model.opsets.is_empty() {
        return Err(format("the IR version or the opset is missing".to_owned()));
    }
    check_opsets(&model.opsets)?;
    let mend = Mend {
        outside,
        ir_version: Some(model.ir_version).filter(|version| *version > IR_VERSION_MAX),
        maps: answers::maps(graph),
        pooled: None,
    };
    let weights: BTreeSet<&str> = graph.initializers.iter().map(|w| w.name.as_str()).collect();
    // Before IR version 4 every weight was an input as well.
    let inputs = graph
        .inputs
        .iter()
        .filter(|input| !weights.contains(input.name.as_str()));
    let mut inputs = inputs.map(slot).collect::<Result<Vec<_>, _>>()?;
    let output = |(at, value): (usize, &Value)| match mend.maps.iter().find(|map| map.output == at) {
        Some(map) => slot(&map.value()),
        None => slot(value),
    };
    let mut outputs = graph
        .outputs
        .iter()
        .enumerate()
        .map(output)
        .collect::<Result<Vec<_>, _>>()?;
    for (what, slots) in [("inputs", &inputs), ("outputs", &outputs)] {
        if slots.is_empty() || slots.len() > TENSORS_MAX {
            let detail = format!(
                "the graph has {} {what}; expected 1 to {TENSORS_MAX}",
                slots.len()
            );
            return Err(InspectError::Refused(detail));
        }
    }
    known::note(graph, &mut inputs);
    pixels::note(graph, &mut inputs);
    free_rows(&inputs, &mut outputs);
    let labels = answers::labels(graph, &model.metadata);
    answers::judge(graph, &mut outputs);
    let mut finding = Finding {
        runtime: Runtime::Onnx,
        inputs,
        outputs,
        labels,
        facts: facts(&model, graph),
        conversion: None,
    };
    if let Some(conversion) = conversion(&model) {
        conversion.apply(&mut finding);
    } else if let Some(meaning) = catboost::unscored_output(&model) {
        Conversion::unscored(&finding, &meaning).apply(&mut finding);
    }
    Ok((finding, mend))
}

/// The converter's description. One from a later version must not keep a release from loading.
fn conversion(model: &Model) -> Option<Conversion> {
    let description = model.metadata.iter().find(|pair| pair.key == Conversion::KEY)?;
    serde_json::from_str(&description.value).ok()
}

/// The categories that the graph's encoders know, and the columns that have dates or may have missing values.
pub(super) fn encoders(model: impl Read + Seek) -> Result<Encoders, InspectError> {
    let model = extend::uncorrected(decode_with(model, VALUES_BYTES_MAX, CATEGORIES_BYTES_MAX)?.0);
    let mut traced = columns::trace(&model, false).unwrap_or_default().columns;
    traced.retain(|_, evidence| evidence.accepts_missing());
    let described = conversion(&model).unwrap_or_default();
    let graph = model.graph.unwrap_or_default();
    let inputs: Vec<Slot> = graph
        .inputs
        .iter()
        .filter_map(|input| slot(input).ok())
        .take(TENSORS_MAX)
        .collect();
    Ok(Encoders {
        categories: known::categories(&graph, &inputs),
        nullable: traced.into_keys().chain(described.nullable()).collect(),
        dates: described.dates().collect(),
    })
}

/// What the graph reveals about its columns. Trees and layers that are too large are left out.
pub(super) fn traced(mut model: impl Read + Seek) -> Option<Traced> {
    [TREES_BYTES_MAX, VALUES_BYTES_MAX]
        .into_iter()
        .find_map(|bytes_max| {
            model.rewind().ok()?;
            let (decoded, _) =
                decode_with(&mut model, bytes_max, bytes_max.max(CATEGORIES_BYTES_MAX)).ok()?;
            let described = conversion(&decoded).unwrap_or_default();
            let mut traced = columns::trace(&extend::uncorrected(decoded), true)?;
            for (column, _) in described.dates() {
                traced.columns.entry(column).or_default().is_date = true;
            }
            Some(traced)
        })
}

/// The roles that follow from the operators. The outputs of a linear layer count as logits.
pub(super) fn roles(model: impl Read + Seek) -> Result<super::Roles, InspectError> {
    let graph = extend::uncorrected(decode(model)?.0).graph.unwrap_or_default();
    let mut outputs: Vec<Slot> = graph
        .outputs
        .iter()
        .filter_map(|output| slot(output).ok())
        .take(TENSORS_MAX)
        .collect();
    answers::judge(&graph, &mut outputs);
    let role = |output: Slot| {
        let is_logits = output.is_linear && !output.name.to_lowercase().contains("probab");
        Some((
            output.name,
            output.role.or(is_logits.then_some(super::Role::Logits))?,
        ))
    };
    Ok(outputs.into_iter().filter_map(role).collect())
}

/// Frees the first size of outputs where that of every input is free: converters of trees write 1 there, and return a row
/// for each record.
fn free_rows(inputs: &[Slot], outputs: &mut [Slot]) {
    let first = |slot: &Slot| slot.shape.as_ref().and_then(|shape| shape.first().copied());
    if inputs.iter().any(|input| first(input) != Some(-1)) {
        return;
    }
    let sizes = outputs
        .iter_mut()
        .filter_map(|output| output.shape.as_mut()?.first_mut());
    sizes.filter(|size| **size == 1).for_each(|size| *size = -1);
}

/// Decodes a model without its larger tensors, and finds weights in other files.
fn decode(model: impl Read + Seek) -> Result<(Model, Option<Outside>), InspectError> {
    decode_with(model, VALUES_BYTES_MAX, VALUES_BYTES_MAX)
}

fn decode_with(
    model: impl Read + Seek,
    values_bytes_max: u64,
    strings_bytes_max: u64,
) -> Result<(Model, Option<Outside>), InspectError> {
    let mut source = Source::new(model).map_err(rewrite::unread)?;
    let small = rewrite(
        &mut source,
        &mut WithoutValues {
            values_bytes_max,
            strings_bytes_max,
        },
    )?;
    let mut bytes = Vec::new();
    if small.length() > DECODED_BYTES_MAX as u64 {
        return Err(too_large(small.length()));
    }
    small.write(&mut source, &mut bytes).map_err(rewrite::unread)?;
    let size = decoded_bytes(&bytes, Kind::Model, &field_size).map_err(|error| format(error.to_string()))?;
    if size > DECODED_BYTES_MAX {
        return Err(too_large(size as u64));
    }
    let outside = outside(&bytes).map_err(|error| format(error.to_string()))?;
    let model = Model::decode(bytes.as_slice()).map_err(|error| format(error.to_string()))?;
    Ok((model, outside))
}

fn too_large(bytes: u64) -> InspectError {
    format(format!(
        "the graph structure alone would need {bytes} bytes of memory; the limit is {DECODED_BYTES_MAX}"
    ))
}

/// Leaves out the values of large tensors and attributes.
struct WithoutValues {
    values_bytes_max: u64,
    strings_bytes_max: u64,
}

impl Edit for WithoutValues {
    fn field(
        &mut self,
        _: &mut Source<impl Read + Seek>,
        span: &MessageSpan,
        field: &Field,
    ) -> Result<Change, InspectError> {
        let bytes_max = match (span.message, field.number) {
            (Message::Attribute, 9) => self.strings_bytes_max,
            _ => self.values_bytes_max,
        };
        let is_large = span.range.end - span.range.start > bytes_max;
        let is_value = match span.message {
            Message::Tensor => matches!(field.number, 4..=7 | 9..=11),
            Message::Attribute => matches!(field.number, 4 | 7..=9),
            _ => false,
        };
        Ok(if is_large && is_value {
            Change::Drop
        } else {
            Change::Keep
        })
    }
}

/// That ONNX Runtime knows the operators.
fn check_opsets(opsets: &[Opset]) -> Result<(), InspectError> {
    for Opset { domain, version } in opsets {
        let taken = OPSETS_MAX.iter().find(|(known, _)| known == domain);
        let Some((_, max)) = taken.filter(|(_, max)| version > max) else {
            continue;
        };
        let fix = if domain == "ai.onnx.ml" {
            format!("convert it again with target_opset={{'': 23, 'ai.onnx.ml': {max}}}")
        } else {
            format!(
                "export it again with opset_version={max}, or save the result of onnx.version_converter.convert_version(model, \
                 {max})"
            )
        };
        return Err(InspectError::Refused(format!(
            "the model uses version {version} of operator set {}, but ONNX Runtime 1.23 supports up to {max}: {fix}",
            domain_name(domain)
        )));
    }
    Ok(())
}

fn plain(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(120).collect()
}

fn domain_name(domain: &str) -> String {
    if domain.is_empty() {
        "ai.onnx".to_owned()
    } else {
        plain(domain)
    }
}

fn facts(model: &Model, graph: &Graph) -> Vec<String> {
    let opset = |o: &Opset| format!("{} {}", domain_name(&o.domain), o.version);
    let opsets: Vec<String> = model.opsets.iter().take(8).map(opset).collect();
    let producer = format!(
        "{} {}",
        plain(&model.producer_name),
        plain(&model.producer_version)
    );
    let mut facts = vec![
        format!("operator sets: {}", opsets.join(", ")),
        format!("IR version: {}", model.ir_version),
    ];
    if !producer.trim().is_empty() {
        facts.push(format!("producer: {}", producer.trim()));
    }
    let standard = |node: &&Node| !["", "ai.onnx", "ai.onnx.ml"].contains(&node.domain.as_str());
    let named = |node: &Node| plain(&format!("{}.{}", node.domain, node.operator));
    let foreign: BTreeSet<String> = graph.nodes.iter().filter(standard).map(named).collect();
    if !foreign.is_empty() {
        let listed: Vec<String> = foreign.into_iter().take(8).collect();
        facts.push(format!("non-standard operators: {}", listed.join(", ")));
    }
    let datatypes: BTreeSet<&str> = graph
        .initializers
        .iter()
        .filter_map(|w| datatype(w.datatype))
        .collect();
    if !datatypes.is_empty() {
        let listed: Vec<&str> = datatypes.into_iter().collect();
        facts.push(format!("weights: {}", listed.join(", ")));
    }
    let pair = |p: &Pair| format!("{}: {}", plain(&p.key), plain(&p.value));
    let metadata = model.metadata.iter().filter(|p| p.key != Conversion::KEY);
    facts.extend(metadata.take(16).map(pair));
    facts
}

fn slot(value: &Value) -> Result<Slot, InspectError> {
    let refused = |what: &str| {
        let name = &value.name;
        InspectError::Refused(format!(
            "'{name}' {what}; only tensors can be served: export the model without it"
        ))
    };
    let kind = value.kind.as_ref().ok_or_else(|| refused("has no type"))?;
    if kind.sequence.is_some() || kind.map.is_some() {
        return Err(refused("is a sequence or a map"));
    }
    let tensor = kind.tensor.as_ref().ok_or_else(|| refused("is not a tensor"))?;
    let datatype = datatype(tensor.datatype)
        .ok_or_else(|| refused("has a datatype that the inference protocol does not support"))?;
    let sizes = tensor
        .shape
        .as_ref()
        .map(|shape| shape.sizes.iter().map(size).collect());
    Ok(Slot {
        datatype: Some(datatype.to_owned()),
        shape: sizes,
        ..Slot::open(value.name.clone())
    })
}

/// A size of 0 or less, or one with a name, is the caller's.
fn size(size: &Size) -> i64 {
    if size.parameter.is_empty() && size.value > 0 {
        size.value
    } else {
        -1
    }
}

/// The `TensorProto.DataType` of an Open Inference Protocol name; 0 if it is unknown.
pub(crate) fn datatype_number(name: &str) -> usize {
    (0..=16)
        .position(|number| datatype(number) == Some(name))
        .unwrap_or(0)
}

/// Open Inference Protocol name of a `TensorProto.DataType`.
fn datatype(number: i32) -> Option<&'static str> {
    Some(match number {
        1 => "FP32",
        2 => "UINT8",
        3 => "INT8",
        4 => "UINT16",
        5 => "INT16",
        6 => "INT32",
        7 => "INT64",
        8 => "BYTES",
        9 => "BOOL",
        10 => "FP16",
        11 => "FP64",
        12 => "UINT32",
        13 => "UINT64",
        16 => "BF16",
        _ => return None,
    })
}

#[cfg(test)]
mod tests;
