//! Appends a matrix to an embedding model: to its ONNX graph, and as a `Dense` module of Sentence Transformers.
//!
//! `campaign verify` recomputes these files, so their bytes must never change.

use std::path::{Path, PathBuf};

use fieldmark_fl::head::embedding::Matrix;
use fieldmark_prediction::{Embedder, Signature};
use fieldmark_protocol::Runtime;
use fieldmark_protocol::campaign::EMBEDDING_WIDTH_MAX;
use fieldmark_protocol::manifest::Similarity;
use fieldmark_protocol::release::Release;
use serde_json::{Value, json};

use crate::last_layer::{LayerError, located, refuse_other_weights, unsupported};
use crate::{PackageError, files, table};

/// The matrix from the vectors of a model's parent to its own, for NumPy.
pub const MATRIX_FILE: &str = "embedding_matrix.npy";
const MODULES: &str = "modules.json";
const SETTINGS: &str = "config_sentence_transformers.json";

/// What a user must know about a model with a new matrix, which is in `file`.
#[must_use]
pub fn notice(parent: &str, file: &str) -> String {
    format!(
        "Its vectors and similarity scores differ from those of {parent}. Embed your passages again, or convert stored vectors \
         with `normalize(vectors @ numpy.load('{file}'))`."
    )
}

/// An embedding model whose files can take a matrix.
#[derive(Debug)]
pub struct Extensible {
    /// The dimension of its embeddings.
    pub width: usize,
    /// The name and the location of its ONNX file, and the name of the output.
    graph: Option<(String, PathBuf, String)>,
    /// The entries of `modules.json`, which a bare encoder lacks; `None` if only the graph runs.
    modules: Option<Vec<Value>>,
}

impl Extensible {
    /// Checks a release, whose files `file` locates. It blocks.
    ///
    /// # Errors
    /// [`LayerError`] with the reason and the fix.
    pub fn read(
        release: &Release,
        signature: &Signature,
        file: &dyn Fn(&str) -> Option<PathBuf>,
    ) -> Result<Self, LayerError> {
        let embedder = Embedder::new(signature);
        let output = embedder.and_then(|own| {
            signature
                .outputs
                .iter()
                .find(|output| output.name == own.output())
        });
        let Some(output) =
            output.filter(|_| matches!(release.runtime, Runtime::Onnx | Runtime::Transformers))
        else {
            return Err(unsupported(
                "a matrix can only be added to an ONNX graph or a Sentence Transformers model; publish one of those",
            ));
        };
        let width = output.shape.last().and_then(|width| usize::try_from(*width).ok());
        let Some(width) = width
            .filter(|width| output.datatype == "FP32" && (2..=EMBEDDING_WIDTH_MAX as usize).contains(width))
        else {
            return Err(unsupported(format!(
                "its embeddings must be FP32, with 2 to {EMBEDDING_WIDTH_MAX} dimensions; state their shape in [[output]] of its fieldmark.toml"
            )));
        };
        let paths = Vec::from_iter(release.artifacts.iter().map(|artifact| artifact.path.as_str()));
        let json = |path: &str| match paths.contains(&path) {
            true => Ok(serde_json::from_str(&files::read_text(&located(file, path)?)?).unwrap_or_default()),
            false => Ok::<_, PackageError>(Value::Null),
        };
        if signature.requests.retrieval.similarity != Similarity::Cosine {
            return Err(unsupported(
                "it ranks by the dot product, and the matrix is made for the cosine; if that suits it too, set similarity = \"cosine\" \
                 in [retrieval] of its fieldmark.toml",
            ));
        }
        if json(SETTINGS)?
            .get("truncate_dim")
            .is_some_and(|kept| !kept.is_null())
        {
            return Err(unsupported(format!(
                "it truncates its embeddings; remove `truncate_dim` from {SETTINGS}"
            )));
        }
        paths
            .iter()
            .filter(|path| **path != release.entry)
            .try_for_each(|path| refuse_other_weights(path))?;
        let is_bare = release.is_exported() || release.runtime == Runtime::Transformers;
        let modules = json(MODULES)?
            .as_array()
            .cloned()
            .or_else(|| is_bare.then(Vec::new));
        let graph = match release.runtime {
            Runtime::Onnx => Some((
                release.entry.clone(),
                located(file, &release.entry)?,
                output.name.clone(),
            )),
            _ => None,
        };
        Ok(Self {
            width,
            graph,
            modules,
        })
    }

    /// The files that change or are new, with their content. The one that its runtime reads is the first. It blocks.
    ///
    /// # Errors
    /// Its graph cannot be read or extended.
    pub fn with_matrix(&self, matrix: &Matrix) -> Result<Vec<(String, Vec<u8>)>, LayerError> {
        let mut files = Vec::new();
        if let Some((name, path, output)) = &self.graph {
            let graph = std::fs::read(path).map_err(PackageError::io(path))?;
            let patched = table::multiplied(&graph, output, matrix);
            files.push((
                name.clone(),
                patched.map_err(|error| unsupported(error.to_string()))?,
            ));
        }
        files.extend(
            self.modules
                .iter()
                .flat_map(|modules| with_dense(modules.clone(), matrix)),
        );
        files.push((
            MATRIX_FILE.to_owned(),
            [npy_header(matrix.size()), bytes(matrix)].concat(),
        ));
        Ok(files)
    }
}

/// The files of these modules with two more: the matrix, and a normalisation.
fn with_dense(mut modules: Vec<Value>, matrix: &Matrix) -> Vec<(String, Vec<u8>)> {
    let (size, is_bare, mut files) = (matrix.size(), modules.len() < 2, Vec::new());
    modules.truncate(if is_bare { 0 } else { modules.len() });
    let mut add = |kind: &str| {
        let at = modules.len();
        let path = if at == 0 {
            String::new()
        } else {
            format!("{at}_{kind}")
        };
        modules.push(json!({ "idx": at, "name": at.to_string(), "path": path, "type": format!("sentence_transformers.models.{kind}") }));
        path
    };
    if is_bare {
        add("Transformer");
        let pooling = json!({ "word_embedding_dimension": size, "pooling_mode_mean_tokens": true });
        files.push((
            add("Pooling") + "/config.json",
            sorted(pooling).to_string().into_bytes(),
        ));
    }
    let dense = add("Dense");
    add("Normalize");
    let config = json!({
        "in_features": size, "out_features": size, "bias": false, "activation_function": "torch.nn.modules.linear.Identity",
    });
    let weights = bytes(&matrix.transposed());
    let header = sorted(json!({ "linear.weight": { "dtype": "F32", "shape": [size, size], "data_offsets": [0, weights.len()] } })).to_string();
    let header = format!("{header:0$}", header.len().next_multiple_of(8));
    let tensors = [&(header.len() as u64).to_le_bytes(), header.as_bytes(), &weights].concat();
    files.insert(0, (format!("{dense}/model.safetensors"), tensors));
    files.push((
        format!("{dense}/config.json"),
        sorted(config).to_string().into_bytes(),
    ));
    files.push((
        MODULES.to_owned(),
        format!("{:#}\n", sorted(json!(modules))).into_bytes(),
    ));
    files
}

/// The order of keys must not depend on the features of `serde_json`.
fn sorted(mut value: Value) -> Value {
    value.sort_all_objects();
    value
}

fn bytes(matrix: &Matrix) -> Vec<u8> {
    matrix
        .values()
        .iter()
        .flat_map(|value| value.to_le_bytes())
        .collect()
}

/// The first 128 bytes of version 1.0 of the format.
fn npy_header(size: usize) -> Vec<u8> {
    let described = format!("{{'descr': '<f4', 'fortran_order': False, 'shape': ({size}, {size}), }}");
    [
        b"\x93NUMPY\x01\x00\x76\x00",
        format!("{described:117}\n").as_bytes(),
    ]
    .concat()
}

/// The [`MATRIX_FILE`] of a package whose embeddings have this width, if it has one.
#[must_use]
pub fn read_matrix(package: &Path, width: usize) -> Option<Matrix> {
    let file = std::fs::read(package.join(MATRIX_FILE)).ok()?;
    let values = file.strip_prefix(npy_header(width).as_slice())?.as_chunks().0;
    Matrix::new(width, values.iter().copied().map(f32::from_le_bytes).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `campaign verify` recomputes published versions, so these bytes never change.
    #[test]
    fn a_bare_encoder_gets_its_modules_and_the_matrix_can_be_read_back() {
        let model = Extensible {
            width: 2,
            graph: None,
            modules: Some(Vec::new()),
        };
        let matrix = Matrix::new(2, vec![1.0, 2.0, 3.0, 4.0]).unwrap();
        let (files, folder) = (model.with_matrix(&matrix).unwrap(), tempfile::tempdir().unwrap());
        let names = [
            "2_Dense/model.safetensors",
            "1_Pooling/config.json",
            "2_Dense/config.json",
            MODULES,
            MATRIX_FILE,
        ];
        assert_eq!(Vec::from_iter(files.iter().map(|(name, _)| name)), names);
        assert!(files[0].1.ends_with(&bytes(&matrix.transposed())));
        assert_eq!(
            files[1].1,
            br#"{"pooling_mode_mean_tokens":true,"word_embedding_dimension":2}"#
        );
        std::fs::write(folder.path().join(MATRIX_FILE), &files[4].1).unwrap();
        assert_eq!(
            [2, 3].map(|width| read_matrix(folder.path(), width)),
            [Some(matrix), None]
        );
    }
}
