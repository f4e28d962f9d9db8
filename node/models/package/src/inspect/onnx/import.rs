//! An ONNX model written anew as one that a runner takes: weights of other files are put into it, maps of probabilities
//! become tensors, a text gets one vector, and the IR version is one that is loaded.
//!
//! `external_data` of a tensor names a file, an offset and a length; its bytes are what `raw_data` would hold. Only files
//! beside the model are read, through links too, as the cache of a hub has them.

use std::io::{BufWriter, Read, Seek, Write};
use std::path::{Component, Path, PathBuf};

use fieldmark_proto::onnx::Message;
use prost::Message as _;

use super::pooling::Pooled;
use super::rewrite::{Change, Edit, Field, MessageSpan, Pieces, Source, head, rewrite, unread};
use super::schema::{Pair, Shape, Size, TensorType, Type, Value};
use super::{BYTES_MAX, EXTERNAL, IR_VERSION_MAX, Map, Mend};
use crate::inspect::InspectError;

/// Most bytes of one entry of `external_data`.
const ENTRY_BYTES_MAX: u64 = 4096;

/// Writes the model with what `mend` says changed; `beside` is the folder that it lies in.
pub(in crate::inspect) fn write(
    model: impl Read + Seek,
    beside: &Path,
    mend: &Mend,
    out: impl Write,
) -> Result<(), InspectError> {
    let mut source = Source::new(model).map_err(unread)?;
    let mut edit = Import {
        beside,
        mend,
        nodes: 0,
        outputs: 0,
        entries: Vec::new(),
        is_outside: false,
    };
    let pieces = rewrite(&mut source, &mut edit)?;
    if pieces.length() > BYTES_MAX {
        return Err(InspectError::Refused(format!(
            "the model is {:.1} GiB with its weights, but an ONNX file is limited to 2 GiB; save the weights as FP16 or \
             quantise them (Optimum: `--dtype fp16`, or onnxruntime.quantization.quantize_dynamic)",
            gibibytes(pieces.length())
        )));
    }
    let mut out = BufWriter::new(out);
    pieces.write(&mut source, &mut out).map_err(unread)?;
    out.flush().map_err(unread)
}

fn gibibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 30)
}

/// The changes, as the walk comes to them.
struct Import<'a> {
    beside: &'a Path,
    mend: &'a Mend,
    /// Nodes and outputs of the main graph seen so far.
    nodes: usize,
    outputs: usize,
    /// `external_data` of the tensor being walked.
    entries: Vec<Pair>,
    is_outside: bool,
}

impl Edit for Import<'_> {
    fn field(
        &mut self,
        source: &mut Source<impl Read + Seek>,
        span: &MessageSpan,
        field: &Field,
    ) -> Result<Change, InspectError> {
        match (span.message, field.number) {
            (Message::Model, 1) if self.mend.ir_version.is_some() => {
                let version = u8::try_from(IR_VERSION_MAX).unwrap_or_default();
                Ok(Change::Replace(vec![1 << 3, version]))
            }
            (Message::Graph, 1) if span.depth == 1 => {
                self.nodes += 1;
                let is_map = self.mend.maps.iter().any(|map| map.node + 1 == self.nodes);
                Ok(if is_map { Change::Drop } else { Change::Keep })
            }
            (Message::Graph, 12) if span.depth == 1 => {
                self.outputs += 1;
                let at = self.outputs - 1;
                let map = self.mend.maps.iter().find(|map| map.output == at);
                let pooled = self.mend.pooled.as_ref().filter(|pooled| pooled.output == at);
                let other = map.map(Map::value).or_else(|| pooled.map(Pooled::value));
                Ok(other.map_or(Change::Keep, |value| {
                    let value = value.encode_to_vec();
                    Change::Replace([head(12, value.len() as u64), value].concat())
                }))
            }
            (Message::Tensor, 13) => {
                let range = field
                    .content
                    .clone()
                    .filter(|range| range.end - range.start <= ENTRY_BYTES_MAX);
                let range = range.ok_or_else(super::rewrite::malformed)?;
                let entry = Pair::decode(source.bytes(&range)?);
                self.entries
                    .push(entry.map_err(|error| super::format(error.to_string()))?);
                Ok(Change::Drop)
            }
            (Message::Tensor, 14) => {
                // Enumerations have 32 bits: decoders drop the others. The last one counts.
                self.is_outside = field.value & 0xffff_ffff == u64::from(EXTERNAL.unsigned_abs());
                Ok(Change::Drop)
            }
            _ => Ok(Change::Keep),
        }
    }

    fn end(&mut self, span: &MessageSpan) -> Result<Pieces, InspectError> {
        let mut pieces = Pieces::default();
        if span.message == Message::Graph && span.depth == 1 {
            let added = self.mend.pooled.iter().flat_map(Pooled::added);
            added.for_each(|(number, field)| {
                pieces.make(&head(number, field.len() as u64));
                pieces.make(&field);
            });
        }
        if span.message != Message::Tensor {
            return Ok(pieces);
        }
        let entries = std::mem::take(&mut self.entries);
        if std::mem::take(&mut self.is_outside) {
            let (file, range) = weights(self.beside, &entries)?;
            pieces.make(&head(9, range.end - range.start));
            pieces.take_from(file, range);
        }
        Ok(pieces)
    }
}

/// Where a tensor's bytes lie.
fn weights(beside: &Path, entries: &[Pair]) -> Result<(PathBuf, std::ops::Range<u64>), InspectError> {
    let of = |key: &str| {
        entries
            .iter()
            .find(|entry| entry.key == key)
            .map(|entry| entry.value.as_str())
    };
    let refused = |detail: String| Err(InspectError::Refused(detail));
    let location = of("location").unwrap_or_default();
    let shown = super::plain(location);
    let mut parts = Path::new(location).components();
    let (Some(Component::Normal(name)), None) = (parts.next(), parts.next()) else {
        return refused(format!(
            "the model stores weights in '{shown}', but only files in the same directory are read; save it again with \
             onnx.save(onnx.load(PATH), NEW, save_as_external_data=False)"
        ));
    };
    let file = beside.join(name);
    let Some(about) = std::fs::metadata(&file).ok().filter(std::fs::Metadata::is_file) else {
        return refused(format!(
            "the model stores weights in {shown}, which was not found; put that file next to the model"
        ));
    };
    if !crate::files::belongs(beside, &file) {
        return refused(format!(
            "the model stores weights in {shown}, which is a link to another directory; replace the link with the file"
        ));
    }
    if let Some(pointer) = crate::files::pointer(&file) {
        return refused(format!("the model stores weights in {shown}, which is {pointer}"));
    }
    let number = |key: &str| of(key).map(|text| text.trim().parse::<u64>().ok());
    let (Some(offset), length) = (number("offset").unwrap_or(Some(0)), number("length")) else {
        return refused(format!(
            "the model stores weights in {shown} at an offset that is not a number"
        ));
    };
    let end = match length {
        None => Some(about.len()),
        Some(length) => length.and_then(|length| offset.checked_add(length)),
    };
    match end.filter(|end| offset <= *end && *end <= about.len()) {
        Some(end) => Ok((file, offset..end)),
        None => refused(format!(
            "{shown} has only {} bytes, fewer than the model's weights need: the file is truncated or belongs to another \
             model; download both again",
            about.len()
        )),
    }
}

impl Map {
    /// The output that takes its place.
    pub(super) fn value(&self) -> Value {
        let size = |value: i64, parameter: &str| Size {
            value,
            parameter: parameter.to_owned(),
        };
        let last = if self.labels > 0 {
            size(self.labels, "")
        } else {
            size(0, "labels")
        };
        let shape = Some(Shape {
            sizes: vec![size(0, "records"), last],
        });
        Value {
            name: self.name.clone(),
            kind: Some(Type {
                tensor: Some(TensorType { datatype: 1, shape }),
                ..Type::default()
            }),
        }
    }
}
