//! Releases for tests and samples, which say only what matters to them.

use super::{Artifact, Release, TensorSpec};
use crate::Runtime;
use crate::id::ContentHash;

impl Release {
    /// A small one: two numbers in, a score for cats and one for dogs out. What differs is changed with
    /// `Release { summary, ..Release::example() }`.
    #[must_use]
    pub fn example() -> Self {
        let tensor = |name: &str| TensorSpec {
            name: name.into(),
            datatype: "FP32".into(),
            shape: vec![-1, 2],
        };
        Self {
            name: "cats".into(),
            version: "1.0.0".into(),
            runtime: Runtime::TorchScript,
            artifacts: vec![Artifact {
                path: "model.pt".into(),
                blake3: ContentHash::of(b"model"),
                sha256: ContentHash::of(b"sha"),
                size: 5,
            }],
            entry: "model.pt".into(),
            inputs: vec![tensor("x")],
            outputs: vec![tensor("y")],
            labels: vec!["cat".into(), "dog".into()],
            license: "MIT".into(),
            tags: Vec::new(),
            task: "image-classification".into(),
            summary: String::new(),
            parent: None,
            reference: Vec::new(),
            input_reference: Vec::new(),
            described: false,
            trained: None,
            mark: crate::archive::ReleaseMark::default(),
            decision: Default::default(),
            origin: None,
            restriction: None,
            languages: Vec::new(),
        }
    }

    /// Another model or version, whose file is another one.
    #[must_use]
    pub fn with_name(mut self, name: &str, version: &str) -> Self {
        (self.name, self.version) = (name.into(), version.into());
        for artifact in &mut self.artifacts {
            artifact.blake3 = ContentHash::of(format!("{name}@{version}").as_bytes());
        }
        self
    }

    /// A score for each of these labels; without any, one number.
    #[must_use]
    pub fn with_labels(mut self, labels: &[&str]) -> Self {
        self.labels = labels.iter().map(|label| (*label).to_owned()).collect();
        let scores = i64::try_from(labels.len().max(1)).unwrap_or(i64::MAX);
        for output in &mut self.outputs {
            output.shape = vec![-1, scores];
        }
        self
    }
}
