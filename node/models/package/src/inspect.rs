//! What an artifact says about itself, read without running or unpickling anything.
//!
//! Formats differ in how much they tell: an ONNX graph names its inputs and outputs with datatypes and sizes, a
//! TorchScript archive holds the code of `forward` and the datatypes of its weights but no sizes of inputs, a
//! `predict.py` only the names it uses. What is not told stays open in [`Finding::inputs`] for `guess.rs` and the
//! author to fill in.

mod conversion;
mod folder;
pub(crate) mod foreign;
pub mod gguf;
mod levels;
mod names;
mod onnx;
pub(crate) mod pickled;
mod retained;
pub(crate) mod safetensors;
pub(crate) mod torchscript;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Cursor, Write};
use std::path::Path;

use fieldmark_protocol::manifest::Role;
use fieldmark_protocol::runtime::{Artifact, Facts, Runtime};

pub use conversion::Conversion;
pub use folder::Folder;
pub use levels::{TableFacts, table_facts};
pub(crate) use names::{in_order, labels_in};
pub(crate) use onnx::{
    CORRECTION_PREFIX, correct, datatype_number, extend, hidden_layer, last_layer, parent_output,
};
pub use onnx::{
    CheckedGraph, DecodedGraph as Graph, Mend, NotStateless, Pooling, RowWise, TextVector, row_wise,
    stateless,
};
pub use retained::Retained;
pub(crate) use safetensors::stored_tensors;

use crate::PackageError;
use crate::saved::SavedFormat;

/// Most bytes of code read from one artifact.
const CODE_BYTES_MAX: u64 = 16 << 20;
/// Most inputs or outputs that are listed.
const TENSORS_MAX: usize = 32;
/// Names that encoders of Hugging Face give to what stands for the input.
const EMBEDDINGS: [&str; 5] = [
    "last_hidden_state",
    "pooler_output",
    "sentence_embedding",
    "token_embeddings",
    "image_embeds",
];

/// An artifact that cannot be looked into.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InspectError {
    /// Not of the format its name or first bytes say.
    #[error("not a valid {format}: {detail}")]
    Format {
        /// The format expected.
        format: &'static str,
        /// What is wrong.
        detail: String,
    },
    /// Of the format, but with something that is not taken.
    #[error("{0}")]
    Refused(String),
    /// No format this knows.
    #[error(
        "unrecognised model format; supported formats are {}; put bare weights (safetensors, arrays) in such a directory",
        taken()
    )]
    Unknown,
}

/// The artifacts of every runtime, for people.
fn taken() -> String {
    let words = |facts: &Facts| match facts.artifact {
        Artifact::File(ending) | Artifact::Weights(ending) => format!("{} (.{ending})", facts.title),
        Artifact::Folder(entry) => format!("directories with {entry}"),
    };
    let mut all: Vec<String> = Runtime::known().iter().map(words).collect();
    let last = all.pop().unwrap_or_default();
    format!("{} and {last}", all.join(", "))
}

/// A tensor, as far as the artifact tells.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Slot {
    pub name: String,
    /// Its datatype, if told.
    pub datatype: Option<String>,
    /// Its sizes, -1 for those the caller chooses; `None` if nothing is told.
    pub shape: Option<Vec<i64>>,
    /// Of an output: what it is, if that is certain.
    pub role: Option<Role>,
    /// Of an output: whether it comes out of an operator whose numbers may be of any size.
    pub is_linear: bool,
    /// Of an output: whether it comes out of a regression operator, or has the name that ONNX converters give to a regressor's.
    pub is_regression: bool,
    /// Of a picture: whether its values go up to 255, though they are no bytes.
    pub takes_bytes: bool,
    /// Of an input: a value that the model knows, by number of the column.
    pub known: BTreeMap<usize, serde_json::Value>,
}

impl Slot {
    /// A tensor of which no more than the name is known. Some names say what an output is.
    #[must_use]
    pub fn open(name: String) -> Self {
        let role = EMBEDDINGS.contains(&name.as_str()).then_some(Role::Embedding);
        Self {
            name,
            datatype: None,
            shape: None,
            role,
            is_linear: false,
            is_regression: false,
            takes_bytes: false,
            known: BTreeMap::new(),
        }
    }
}

/// What an artifact says.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Finding {
    /// The runtime that runs it.
    pub runtime: Runtime,
    /// Inputs in the order in which they are taken.
    pub inputs: Vec<Slot>,
    /// Outputs in the order in which they are returned.
    pub outputs: Vec<Slot>,
    /// What its answers count, in order, if it is told.
    pub labels: Vec<String>,
    /// More that is worth writing into the model card, one line each.
    pub facts: Vec<String>,
    /// The description that Fieldmark's converter stored in it.
    pub conversion: Option<Conversion>,
}

/// Looks into one file that a runner can take as it is.
///
/// # Errors
/// [`PackageError`] naming the file and what is wrong.
pub fn file(path: &Path) -> Result<Finding, PackageError> {
    let (found, mend) = look(path)?;
    let refused = mend.refuse();
    refused.map(|()| found).map_err(PackageError::inspect(path))
}

/// Looks into one file, and says what [`write`] must change before a runner can take it.
///
/// # Errors
/// [`PackageError`] naming the file and what is wrong.
pub fn look(path: &Path) -> Result<(Finding, Mend), PackageError> {
    crate::files::refuse_pointer(path)?;
    crate::pickle::refuse(path)?;
    let start = start_of(path)?;
    let ending = path
        .extension()
        .and_then(|e| e.to_str())
        .map(str::to_ascii_lowercase);
    let open = || File::open(path).map_err(PackageError::io(path));
    let is_program = || foreign::saved_format(path) == Some(SavedFormat::Program);
    let found = match ending.as_deref() {
        Some("onnx") => onnx::inspect(open()?),
        _ if start.starts_with(b"PK")
            && !matches!(ending.as_deref(), Some("keras" | "skops"))
            && !is_program() =>
        {
            torchscript::inspect(open()?).map(|found| (found, Mend::default()))
        }
        _ => Err(foreign::file(path).map_or(InspectError::Unknown, Into::into)),
    };
    found.map_err(PackageError::inspect(path))
}

/// Writes a model as a runner takes it. Weights in other files are read from beside `path`.
///
/// # Errors
/// [`PackageError`] naming the model, and the file that is missing or cut off.
pub fn write(path: &Path, mend: &Mend, out: impl Write) -> Result<(), PackageError> {
    let model = File::open(path).map_err(PackageError::io(path))?;
    let beside = path.parent().unwrap_or(Path::new(""));
    onnx::write(model, beside, mend, out).map_err(PackageError::inspect(path))
}

/// Known categories, by the name of an input and the index of its column.
pub type Categories = BTreeMap<(String, usize), BTreeSet<String>>;

/// The values that a graph accepts in the columns of a table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Encoders {
    /// The categories that it knows.
    pub categories: Categories,
    /// The numeric columns whose missing values are imputed, or take a branch of their own in trees.
    pub nullable: BTreeSet<(String, usize)>,
    /// The numeric columns that hold dates.
    pub dates: BTreeMap<(String, usize), fieldmark_prediction::DateUnit>,
}

/// The values that an ONNX file accepts; `None` if its graph cannot be read.
#[must_use]
pub fn encoders(path: &Path) -> Option<Encoders> {
    onnx::encoders(File::open(path).ok()?).ok()
}

/// Roles by the name of an output.
pub type Roles = BTreeMap<String, Role>;

/// What the graph of an ONNX file shows its outputs to be; `None` if it cannot be read.
#[must_use]
pub fn roles(path: &Path) -> Option<Roles> {
    onnx::roles(File::open(path).ok()?).ok()
}

/// Looks into an ONNX model's bytes.
///
/// # Errors
/// [`InspectError`] with what is wrong.
pub fn onnx(bytes: &[u8]) -> Result<Finding, InspectError> {
    let (found, mend) = onnx::inspect(Cursor::new(bytes))?;
    mend.refuse().map(|()| found)
}

/// Looks into a TorchScript archive.
///
/// # Errors
/// [`InspectError`] with what is wrong.
pub fn torchscript(source: impl std::io::Read + std::io::Seek) -> Result<Finding, InspectError> {
    torchscript::inspect(source)
}

fn start_of(path: &Path) -> Result<Vec<u8>, PackageError> {
    use std::io::Read as _;
    let mut start = Vec::new();
    let file = File::open(path).map_err(PackageError::io(path))?;
    file.take(4)
        .read_to_end(&mut start)
        .map_err(PackageError::io(path))?;
    Ok(start)
}
