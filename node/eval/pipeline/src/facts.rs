//! What a run finds out about its models and data, from which the host decides which options had no effect.

use fieldmark_node_data::DataKind;
use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::Manifest;

/// A property of a run that its command line does not show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fact {
    /// A language model is prompted.
    Prompted,
    /// A model is on a server.
    Server,
    /// The command starts runners.
    Runner,
    Gguf,
    /// The command runs a GGUF model or a text generator.
    LanguageModel,
    /// A model runs in a Python interpreter.
    Python,
    /// Requests to a model can be batched.
    Batches,
    /// A model has an input without image preprocessing in its manifest.
    RawPixels,
    /// The target is of a structured kind.
    Structured,
    /// An embedding model ranks passages.
    Embeds,
    /// A reranker is evaluated on a corpus.
    Reranks,
    Table,
    Texts,
    Images,
    /// The data is one text per line.
    Lines,
    /// The node already had the dataset or subscription.
    Registered,
    /// The release needs a grant.
    Restricted,
    /// Single records are explained.
    Explanations,
    /// Permutation importance is computed.
    Permutations,
    SeveralModels,
    SeveralSlices,
    /// The simulation rehearses a challenge.
    Rehearsal,
    /// The simulation is a network scenario.
    Network,
}

impl Fact {
    /// What holds for a model that the command runs.
    #[must_use]
    pub fn of_model(manifest: &Manifest) -> [(Self, bool); 5] {
        let runtime = &manifest.model.runtime;
        [
            (Self::Runner, true),
            (Self::Gguf, *runtime == Runtime::Gguf),
            (Self::LanguageModel, manifest.is_language()),
            (
                Self::Python,
                matches!(runtime, Runtime::Python | Runtime::Transformers),
            ),
            (
                Self::RawPixels,
                manifest.inputs.iter().any(|input| input.picture.is_none()),
            ),
        ]
    }

    /// What holds for a dataset.
    #[must_use]
    pub fn of_data(kind: DataKind) -> [(Self, bool); 3] {
        [
            (Self::Table, kind == DataKind::Table),
            (Self::Texts, matches!(kind, DataKind::Texts | DataKind::Queries)),
            (Self::Images, kind == DataKind::Pictures),
        ]
    }
}
