//! Releases: the manifest of one immutable version of a model, as its record carries it.

use std::collections::BTreeSet;

use prost::Message;

use crate::archive::ReleaseMark;
use crate::decode::{self, DecodeError};
use crate::id::{ContentHash, IdError};
use crate::manifest::HEAD_FILE;
use crate::record::{PAYLOAD_BYTES_MAX, STORED_BYTES_MAX};
use crate::text::{self, TextError};
use crate::{RecordId, Runtime, wire};

mod decision;
mod example;
mod files;
mod labels;
mod origin;
mod restriction;
mod version;

pub use decision::{ClassScores, Decision, Threshold};
pub use files::{EXPORTED_ENTRY, Files};
pub use origin::HubOrigin;
pub use restriction::{Access, LICENSE_BYTES_MAX, MIRRORS_MAX, Restriction};
pub use version::next_version;

/// Most files of a package. With the usual names of shards, they take 28 KiB of a record's 32.
pub const ARTIFACTS_MAX: usize = 256;
/// Largest file of a package, in bytes (64 GiB).
pub const ARTIFACT_BYTES_MAX: u64 = 64 << 30;
/// Most inputs or outputs of a model.
pub const TENSORS_MAX: usize = 32;
/// Most dimensions of a tensor.
pub const DIMENSIONS_MAX: usize = 8;
/// Most bins of a reference distribution.
const BINS_MAX: usize = 50;
/// Most bins of inputs by their outlyingness.
pub const INPUT_BINS_MAX: usize = 10;
/// Most labels of a model.
pub const LABELS_MAX: usize = 1024;
/// Most languages of a release.
pub const LANGUAGES_MAX: usize = 256;
/// Longest language code, in bytes.
pub const LANGUAGE_BYTES_MAX: usize = 35;
/// Longest label or tag, in bytes.
pub const LABEL_BYTES_MAX: usize = 128;

/// Datatype names of the Open Inference Protocol v2.
pub const DATATYPES: [&str; 14] = [
    "BOOL", "UINT8", "UINT16", "UINT32", "UINT64", "INT8", "INT16", "INT32", "INT64", "FP16", "BF16", "FP32",
    "FP64", "BYTES",
];

/// A manifest that cannot be a release.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReleaseError {
    /// The bytes do not decode.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// A name or text is not allowed.
    #[error(transparent)]
    Text(#[from] TextError),
    /// A hash or id has the wrong length.
    #[error("{field} is not a valid hash")]
    Hash {
        field: &'static str,
        /// What is wrong.
        #[source]
        source: IdError,
    },
    /// A runtime this version does not know.
    #[error("unknown runtime '{found}'; supported runtimes: {}", runtimes())]
    Runtime {
        /// The runtime named.
        found: String,
    },
    /// A count outside its bounds.
    #[error("a release must have {min} to {max} {what}, found {found}")]
    Count {
        /// What is counted.
        what: &'static str,
        min: usize,
        max: usize,
        found: usize,
    },
    /// A path that leaves the package or is written in a second way.
    #[error("artifact path '{0}' is not a plain relative path")]
    Path(String),
    /// Paths not sorted, or one twice.
    #[error("artifact '{0}' is listed twice or out of order")]
    Order(String),
    /// An artifact larger than [`ARTIFACT_BYTES_MAX`].
    #[error("artifact '{path}' declares {found} bytes, the limit is {ARTIFACT_BYTES_MAX}")]
    Size {
        path: String,
        /// The size it names.
        found: u64,
    },
    /// Every part is within its bounds, and all together are longer than a record's payload.
    #[error(
        "the release record has {found} bytes, the limit is {PAYLOAD_BYTES_MAX}; shorten its labels ({labels} \
         bytes), its tags or the paths of its files ({paths} bytes)"
    )]
    TooLong {
        /// Bytes of the payload.
        found: usize,
        /// Bytes of the labels in it.
        labels: usize,
        /// Bytes of the artifacts' paths.
        paths: usize,
    },
    /// The packed labels are none.
    #[error("the packed labels cannot be unpacked")]
    Labels,
    /// The terms of a restricted release contradict themselves or its files.
    #[error("invalid access terms: {0}")]
    Restriction(&'static str),
    /// The positive class is not a label.
    #[error("the positive class '{found}' is not one of the model's labels {labels:?}")]
    Positive {
        found: String,
        /// The first labels.
        labels: Vec<String>,
    },
    /// A threshold that cannot be applied.
    #[error("{0}")]
    Decision(&'static str),
    /// The entry is not among the artifacts.
    #[error("entry '{0}' is not among the artifacts")]
    Entry(String),
    /// A tensor datatype or shape that is none.
    #[error("tensor '{name}': {detail}")]
    Tensor {
        name: String,
        /// What is wrong.
        detail: String,
    },
}

/// One file of a package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Artifact {
    /// Path inside the package, `/` between parts.
    pub path: String,
    /// BLAKE3 of the content: its address as a blob.
    pub blake3: ContentHash,
    /// SHA-256 of the content, for other tools.
    pub sha256: ContentHash,
    /// Bytes.
    pub size: u64,
}

/// An input or output of a model.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TensorSpec {
    pub name: String,
    /// One of [`DATATYPES`].
    pub datatype: String,
    /// Sizes; -1 is chosen by the caller.
    pub shape: Vec<i64>,
}

/// A checked Release payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    pub name: String,
    pub version: String,
    pub runtime: Runtime,
    pub artifacts: Vec<Artifact>,
    pub entry: String,
    pub inputs: Vec<TensorSpec>,
    pub outputs: Vec<TensorSpec>,
    pub labels: Vec<String>,
    pub license: String,
    pub tags: Vec<String>,
    pub task: String,
    pub summary: String,
    pub parent: Option<RecordId>,
    pub reference: Vec<u32>,
    pub input_reference: Vec<u32>,
    pub described: bool,
    pub trained: Option<RecordId>,
    pub mark: ReleaseMark,
    /// Where the model was imported from, if it is republished.
    pub origin: Option<HubOrigin>,
    /// Who may download its weights; `None` if anyone may.
    pub restriction: Option<Restriction>,
    /// Language codes from the card.
    pub languages: Vec<String>,
    /// The positive class, the threshold and the kind of scores, from the manifest.
    pub decision: Decision,
}

impl Release {
    /// Decodes and checks a payload.
    ///
    /// # Errors
    /// [`ReleaseError`] naming the field.
    pub fn decode(payload: &[u8]) -> Result<Self, ReleaseError> {
        Self::within(payload, PAYLOAD_BYTES_MAX)
    }

    /// Decodes a payload that may be longer than any node takes, so that its author can publish it again.
    ///
    /// # Errors
    /// [`ReleaseError`] naming the field.
    pub fn decode_too_long(payload: &[u8]) -> Result<Self, ReleaseError> {
        Self::within(payload, STORED_BYTES_MAX)
    }

    fn within(payload: &[u8], limit: usize) -> Result<Self, ReleaseError> {
        let release = from_wire(decode::bounded("a release", payload, limit)?)?;
        release.check()?;
        Ok(release)
    }

    /// Checks every bound; a release that passes encodes to a valid payload.
    ///
    /// # Errors
    /// [`ReleaseError`] naming the field.
    pub fn check(&self) -> Result<(), ReleaseError> {
        text::name("the model's name", &self.name)?;
        text::version("the version", &self.version)?;
        if let Runtime::Unknown(found) = &self.runtime {
            return Err(ReleaseError::Runtime { found: found.clone() });
        }
        self.check_artifacts()?;
        check_tensors("inputs", &self.inputs)?;
        check_tensors("outputs", &self.outputs)?;
        count("labels", 0, LABELS_MAX, self.labels.len())?;
        count("tags", 0, 64, self.tags.len())?;
        self.check_reference()?;
        for label in self.labels.iter().chain(&self.tags) {
            text::free("a label or tag", label, LABEL_BYTES_MAX)?;
        }
        text::free("the licence", &self.license, 128)?;
        text::free("the card's task", &self.task, 128)?;
        text::free("the summary", &self.summary, 1024)?;
        self.origin.iter().try_for_each(HubOrigin::check)?;
        count("languages", 0, LANGUAGES_MAX, self.languages.len())?;
        for language in &self.languages {
            text::free("a language", language, LANGUAGE_BYTES_MAX)?;
        }
        self.decision.check(&self.labels)?;
        self.check_restriction()?;
        self.check_length()
    }

    /// Whether its record can be read by those who get it.
    fn check_length(&self) -> Result<(), ReleaseError> {
        let wire = to_wire(self);
        let found = wire.encoded_len();
        if found <= PAYLOAD_BYTES_MAX {
            return Ok(());
        }
        Err(ReleaseError::TooLong {
            found,
            labels: wire.packed_labels.len(),
            paths: self.artifacts.iter().map(|artifact| artifact.path.len()).sum(),
        })
    }

    /// A reference distribution has one weight a label, or a few bins.
    fn check_reference(&self) -> Result<(), ReleaseError> {
        let labels = self.labels.len();
        let (min, max) = if labels == 0 {
            (2, BINS_MAX)
        } else {
            (labels, labels)
        };
        check_weights(&self.reference, min, max)?;
        check_weights(&self.input_reference, 2, INPUT_BINS_MAX)
    }

    fn check_artifacts(&self) -> Result<(), ReleaseError> {
        count("artifacts", 1, ARTIFACTS_MAX, self.artifacts.len())?;
        let mut before = "";
        for artifact in &self.artifacts {
            check_path(&artifact.path)?;
            if artifact.path.as_str() <= before {
                return Err(ReleaseError::Order(artifact.path.clone()));
            }
            if artifact.size > ARTIFACT_BYTES_MAX {
                return Err(ReleaseError::Size {
                    path: artifact.path.clone(),
                    found: artifact.size,
                });
            }
            before = &artifact.path;
        }
        if self.entry_artifact().is_none() {
            return Err(ReleaseError::Entry(self.entry.clone()));
        }
        Ok(())
    }

    /// The artifact the runtime loads; there is always one in a checked release.
    #[must_use]
    pub fn entry_artifact(&self) -> Option<&Artifact> {
        self.artifacts.iter().find(|a| a.path == self.entry)
    }

    /// Whether its output is that of a head, which Fieldmark applies to a vector of the model in [`Self::entry`].
    #[must_use]
    pub fn has_head(&self) -> bool {
        self.artifacts.iter().any(|artifact| artifact.path == HEAD_FILE)
    }

    /// Bytes of all artifacts.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.artifacts.iter().fold(0, |sum, a| sum.saturating_add(a.size))
    }

    /// The payload bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        to_wire(self).encode_to_vec()
    }
}

/// Checks a path inside a package: relative, no `.` or `..`, no empty part, no backslash.
///
/// # Errors
/// [`ReleaseError::Path`].
pub fn check_path(path: &str) -> Result<(), ReleaseError> {
    let bad_part = |part: &str| part.is_empty() || part == "." || part == "..";
    let bad_char = |c: char| c.is_control() || c == '\\';
    if path.len() > 255 || path.chars().any(bad_char) || path.split('/').any(bad_part) {
        return Err(ReleaseError::Path(path.to_owned()));
    }
    Ok(())
}

/// The names of all runtimes, for people.
fn runtimes() -> String {
    let names: Vec<&str> = Runtime::known().iter().map(|facts| facts.name).collect();
    names.join(", ")
}

fn count(what: &'static str, min: usize, max: usize, found: usize) -> Result<(), ReleaseError> {
    if found < min || found > max {
        return Err(ReleaseError::Count {
            what,
            min,
            max,
            found,
        });
    }
    Ok(())
}

/// Weights of a distribution, if there are any: so many, and not only zeros.
fn check_weights(weights: &[u32], min: usize, max: usize) -> Result<(), ReleaseError> {
    if weights.is_empty() {
        return Ok(());
    }
    count("weights of a reference distribution", min, max, weights.len())?;
    let positive = weights.iter().filter(|weight| **weight > 0).count();
    count("positive weights of a reference distribution", 1, max, positive)
}

fn check_tensors(what: &'static str, tensors: &[TensorSpec]) -> Result<(), ReleaseError> {
    count(what, 1, TENSORS_MAX, tensors.len())?;
    let mut names = BTreeSet::new();
    for tensor in tensors {
        text::free("a tensor's name", &tensor.name, text::NAME_BYTES_MAX)?;
        let fail = |detail: String| {
            Err(ReleaseError::Tensor {
                name: tensor.name.clone(),
                detail,
            })
        };
        if tensor.name.is_empty() || !names.insert(&tensor.name) {
            return fail("names must be unique and not empty".into());
        }
        if !DATATYPES.contains(&tensor.datatype.as_str()) {
            return fail(format!(
                "unsupported datatype '{}'; expected one of {}",
                tensor.datatype,
                DATATYPES.join(", ")
            ));
        }
        if tensor.shape.len() > DIMENSIONS_MAX || tensor.shape.iter().any(|&d| d == 0 || d < -1) {
            return fail(format!(
                "shape {:?} is invalid: expected at most {DIMENSIONS_MAX} dimensions, each -1 or positive",
                tensor.shape
            ));
        }
    }
    Ok(())
}

fn from_wire(wire: wire::Release) -> Result<Release, ReleaseError> {
    let hash = |field| move |source| ReleaseError::Hash { field, source };
    let artifact = |a: wire::Artifact| {
        Ok::<_, ReleaseError>(Artifact {
            path: a.path,
            blake3: ContentHash::from_slice(&a.blake3).map_err(hash("an artifact's BLAKE3"))?,
            sha256: ContentHash::from_slice(&a.sha256).map_err(hash("an artifact's SHA-256"))?,
            size: a.size,
        })
    };
    let tensors = |specs: Vec<wire::TensorSpec>| {
        specs
            .into_iter()
            .map(|t| TensorSpec {
                name: t.name,
                datatype: t.datatype,
                shape: t.shape,
            })
            .collect()
    };
    let record = |field, id: &[u8]| match id {
        [] => Ok(None),
        id => RecordId::from_slice(id).map(Some).map_err(hash(field)),
    };
    let parent = record("the parent", &wire.parent)?;
    let trained = record("the last round of training", &wire.trained)?;
    let labels = match wire.packed_labels.as_slice() {
        [] => wire.labels,
        packed => labels::unpack(packed).ok_or(ReleaseError::Labels)?,
    };
    Ok(Release {
        name: wire.name,
        version: wire.version,
        runtime: wire.runtime.into(),
        artifacts: wire
            .artifacts
            .into_iter()
            .map(artifact)
            .collect::<Result<_, _>>()?,
        entry: wire.entry,
        inputs: tensors(wire.inputs),
        outputs: tensors(wire.outputs),
        labels,
        license: wire.license,
        tags: wire.tags,
        task: wire.task,
        summary: wire.summary,
        parent,
        reference: wire.reference,
        input_reference: wire.input_reference,
        described: wire.described,
        trained,
        mark: ReleaseMark(wire.measured_from),
        origin: wire.origin.map(Into::into),
        restriction: wire.restriction.map(TryInto::try_into).transpose()?,
        languages: wire.languages,
        decision: Decision::from_wire(wire.decision.unwrap_or_default())?,
    })
}

fn to_wire(release: &Release) -> wire::Release {
    let tensors = |specs: &[TensorSpec]| {
        specs
            .iter()
            .map(|t| wire::TensorSpec {
                name: t.name.clone(),
                datatype: t.datatype.clone(),
                shape: t.shape.clone(),
            })
            .collect()
    };
    let mut wire = wire::Release {
        name: release.name.clone(),
        version: release.version.clone(),
        runtime: release.runtime.to_string(),
        artifacts: release
            .artifacts
            .iter()
            .map(|a| wire::Artifact {
                path: a.path.clone(),
                blake3: a.blake3.to_vec(),
                sha256: a.sha256.to_vec(),
                size: a.size,
            })
            .collect(),
        entry: release.entry.clone(),
        inputs: tensors(&release.inputs),
        outputs: tensors(&release.outputs),
        labels: release.labels.clone(),
        license: release.license.clone(),
        tags: release.tags.clone(),
        task: release.task.clone(),
        summary: release.summary.clone(),
        parent: release.parent.map(RecordId::to_vec).unwrap_or_default(),
        reference: release.reference.clone(),
        input_reference: release.input_reference.clone(),
        packed_labels: Vec::new(),
        described: release.described,
        trained: release.trained.map(RecordId::to_vec).unwrap_or_default(),
        measured_from: release.mark.0,
        decision: release.decision.to_wire(),
        origin: release.origin.clone().map(Into::into),
        restriction: release.restriction.as_ref().map(Into::into),
        languages: release.languages.clone(),
    };
    if wire.encoded_len() > PAYLOAD_BYTES_MAX {
        wire.packed_labels = labels::pack(&wire.labels);
        wire.labels = Vec::new();
    }
    wire
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Release {
        let mut release = Release::example().with_labels(&["0", "1", "2", "3", "4", "5", "6", "7", "8", "9"]);
        release.outputs[0].name = "logits".into();
        release
    }

    #[test]
    fn a_release_survives_its_payload() {
        assert_eq!(Release::decode(&sample().encode()).unwrap(), sample());
    }

    #[test]
    fn a_thousand_names_fit_and_what_does_not_is_refused() {
        let labels = |length: usize| {
            let hash = |n: usize| ContentHash::of(&n.to_be_bytes()).to_string();
            (0..1000).map(move |n| hash(n).repeat(2)[..length].to_owned())
        };
        let mut release = sample();
        release.labels = labels(31).collect();
        release.reference = vec![7; 1000];
        let payload = release.encode();
        assert!(payload.len() <= PAYLOAD_BYTES_MAX);
        assert_eq!(Release::decode(&payload).unwrap(), release);
        release.labels = labels(128).collect();
        let error = release.check().unwrap_err();
        assert!(matches!(error, ReleaseError::TooLong { .. }), "{error}");
        // What fits is written as released nodes read it.
        let wire = wire::Release::decode(sample().encode().as_slice()).unwrap();
        assert!(wire.packed_labels.is_empty() && wire.labels.len() == 10);
    }

    #[test]
    fn lies_and_escapes_are_refused() {
        let change = |f: &dyn Fn(&mut Release)| {
            let mut release = sample();
            f(&mut release);
            release.check().unwrap_err()
        };
        assert!(matches!(
            change(&|r| r.entry = "other.pt".into()),
            ReleaseError::Entry(_)
        ));
        assert!(matches!(
            change(&|r| r.artifacts[0].path = "../model.pt".into()),
            ReleaseError::Path(_)
        ));
        assert!(matches!(
            change(&|r| r.artifacts[0].size = u64::MAX),
            ReleaseError::Size { .. }
        ));
        assert!(matches!(
            change(&|r| r.runtime = "pickle".into()),
            ReleaseError::Runtime { .. }
        ));
        assert!(matches!(
            change(&|r| r.inputs[0].shape = vec![0]),
            ReleaseError::Tensor { .. }
        ));
        assert!(matches!(
            change(&|r| r.outputs[0].datatype = "F32".into()),
            ReleaseError::Tensor { .. }
        ));
        assert!(matches!(
            change(&|r| r.artifacts.clear()),
            ReleaseError::Count { .. }
        ));
        assert!(matches!(
            change(&|r| r.artifacts.push(r.artifacts[0].clone())),
            ReleaseError::Order(_)
        ));
    }

    #[test]
    fn a_reference_of_inputs_has_two_to_ten_bins() {
        let mut release = sample();
        for (weights, taken) in [
            (vec![3, 0], true),
            (vec![1; 10], true),
            (vec![1], false),
            (vec![1; 11], false),
        ] {
            release.input_reference = weights;
            assert_eq!(
                Release::decode(&release.encode()).is_ok_and(|read| read == release),
                taken
            );
        }
    }

    #[test]
    fn a_reference_distribution_has_a_weight_for_each_label() {
        let mut release = sample();
        release.reference = vec![1; 10];
        assert_eq!(Release::decode(&release.encode()).unwrap(), release);
        for bad in [vec![1; 9], vec![0; 10]] {
            release.reference = bad;
            assert!(matches!(
                Release::decode(&release.encode()),
                Err(ReleaseError::Count { .. })
            ));
        }
    }
}
