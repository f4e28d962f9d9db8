//! `[head]` of a manifest: a linear model that Fieldmark applies to a vector of the backbone, which is what the runtime loads.
//!
//! `[[output]]` then describes the head's output, and `[[head.backbone_output]]` what the runtime returns.

use serde::Deserialize;

use super::{DescriptionError, Manifest, Output, Role};
use crate::Runtime;
use crate::release::{Release, TENSORS_MAX};

/// Name of the file with a head's parameters inside a package directory.
pub const HEAD_FILE: &str = "fieldmark-head.safetensors";
/// The only `layer` of the runtime `transformers`, whose adapter finds the last linear layer itself.
pub const LAST_LAYER: &str = "last";
/// Longest `layer`, in bytes.
pub const LAYER_BYTES_MAX: usize = 1024;

/// `[head]` of a manifest.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HeadSection {
    /// The output of the backbone that the head reads.
    pub output: String,
    /// Makes the head read the input of the linear layer that computes that output. For ONNX it names that tensor, for
    /// TorchScript the layer's weight, and for Transformers it is `last`.
    pub layer: Option<String>,
    /// Whether the head was fitted on private records without differential privacy.
    #[serde(default)]
    pub refitted: bool,
    /// One section for each output tensor of the backbone.
    #[serde(rename = "backbone_output")]
    pub backbone_outputs: Vec<Output>,
}

impl Output {
    /// The output of a head with so many classes, or with none for regression.
    #[must_use]
    pub fn of_head(classes: usize) -> Self {
        let (name, role) = match classes {
            0 => ("value", Role::Value),
            _ => ("logits", Role::Logits),
        };
        Self {
            name: name.to_owned(),
            datatype: "FP32".to_owned(),
            shape: vec![-1, i64::try_from(classes.max(1)).unwrap_or(i64::MAX)],
            role: Some(role),
        }
    }
}

impl Manifest {
    /// What the runtime returns: the outputs of the backbone if there is a head, and otherwise those of the model.
    #[must_use]
    pub fn runtime_outputs(&self) -> &[Output] {
        match &self.head {
            Some(head) => &head.backbone_outputs,
            None => &self.outputs,
        }
    }

    /// Whether the model or its head was fitted on private records without differential privacy.
    #[must_use]
    pub fn is_refitted(&self) -> bool {
        self.model.refitted
            || self.model.refitted_from.is_some()
            || self.head.as_ref().is_some_and(|head| head.refitted)
    }

    pub(super) fn check_head(&self) -> Result<(), DescriptionError> {
        let Some(head) = &self.head else {
            return Ok(());
        };
        let classes = self.model.labels.len();
        if classes == 1 {
            return Err(invalid(
                "a head needs at least two labels, or none for regression",
            ));
        }
        let expected = Output::of_head(classes);
        if self.outputs != std::slice::from_ref(&expected) {
            return Err(invalid(&format!(
                "a head with {classes} labels must have one [[output]] with name = \"{}\", datatype = \"FP32\", shape = {:?} \
                 and role = \"{}\"",
                expected.name,
                expected.shape,
                expected.role.map_or("", Role::name)
            )));
        }
        let outputs = &head.backbone_outputs;
        let is_read = |output: &Output| output.name == head.output && output.datatype != "BYTES";
        if outputs.len() > TENSORS_MAX || !outputs.iter().any(is_read) {
            return Err(invalid(&format!(
                "`output` must name a numeric [[head.backbone_output]], of which there may be at most {TENSORS_MAX}"
            )));
        }
        match (head.layer.as_deref(), &self.model.runtime) {
            (None, _) | (Some(LAST_LAYER), Runtime::Transformers) => Ok(()),
            (Some(layer), Runtime::Onnx | Runtime::TorchScript) => match layer.len() {
                1..=LAYER_BYTES_MAX => Ok(()),
                _ => Err(invalid(&format!(
                    "`layer` must have 1 to {LAYER_BYTES_MAX} bytes"
                ))),
            },
            (Some(_), Runtime::Transformers) => Err(invalid(&format!(
                "the `layer` of a Transformers model must be \"{LAST_LAYER}\""
            ))),
            (Some(_), _) => Err(invalid(
                "`layer` applies only to ONNX, TorchScript and Transformers models; remove it",
            )),
        }
    }

    /// Checks that the section and the file come together, because nodes recognise a head by its file.
    pub(super) fn check_head_file(&self, release: &Release) -> Result<(), DescriptionError> {
        match (self.head.is_some(), release.has_head()) {
            (true, false) => Err(invalid(&format!("the package has no file {HEAD_FILE}"))),
            (false, true) => Err(invalid(&format!(
                "the section is missing, but the package has the file {HEAD_FILE}; add the section or remove the file"
            ))),
            _ => Ok(()),
        }
    }
}

fn invalid(problem: &str) -> DescriptionError {
    DescriptionError {
        of: "[head]".to_owned(),
        problem: problem.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::ContentHash;
    use crate::manifest::Counted;
    use crate::release::Artifact;

    const TEXT: &str = "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = 'gguf'\nartifact = 'm'\nlabels = ['a', 'b']\n\
        [[input]]\nname = 'text'\ndatatype = 'BYTES'\nshape = [-1]\n\
        [[output]]\nname = 'logits'\ndatatype = 'FP32'\nshape = [-1, 2]\nrole = 'logits'\n\
        [head]\noutput = 'vector'\n\
        [[head.backbone_output]]\nname = 'vector'\ndatatype = 'FP32'\nshape = [-1, 8]\nrole = 'embedding'\n";

    fn release(manifest: &Manifest, paths: &[&str]) -> Result<Release, String> {
        let hash = ContentHash::of(b"");
        let artifact = |path: &&str| Artifact {
            path: (*path).to_owned(),
            blake3: hash,
            sha256: hash,
            size: 0,
        };
        let artifacts = paths.iter().map(artifact).collect();
        let release = manifest.release("---\nlicense: mit\n---\n", artifacts, Counted::default());
        release.map_err(|error| error.to_string())
    }

    #[test]
    fn a_release_with_a_head_is_described_and_needs_the_newest_tasks() {
        let mut manifest = Manifest::parse(TEXT).unwrap();
        assert!(manifest.embeds() && !manifest.is_refitted());
        let found = release(&manifest, &["m", HEAD_FILE]).unwrap();
        assert!(found.has_head() && found.described);
        assert_eq!(found.outputs, [Output::of_head(2).spec()]);
        assert!(release(&manifest, &["m"]).unwrap_err().contains("has no file"));
        manifest.head = None;
        let error = release(&manifest, &["m", HEAD_FILE]).unwrap_err();
        assert!(error.contains("the section is missing"), "{error}");
    }

    #[test]
    fn a_section_that_contradicts_the_manifest_is_rejected() {
        for (from, to, expected) in [
            ("['a', 'b']", "['a', 'b', 'c']", "shape = [-1, 3]"),
            ("['a', 'b']", "['a']", "at least two labels"),
            ("['a', 'b']", "[]", "name = \"value\""),
            ("output = 'vector'", "output = 'other'", "must name a numeric"),
            ("[head]\n", "[head]\nlayer = 'last'\n", "applies only to"),
        ] {
            let error = Manifest::parse(&TEXT.replace(from, to)).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
