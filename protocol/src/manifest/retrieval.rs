//! `[retrieval]` of a manifest: how an embedding model is used for search.

use serde::Deserialize;

/// The prompts and the similarity function of an embedding model.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Retrieval {
    /// Prefix of a query. Default: the model's default prompt.
    pub query_prompt: Option<String>,
    /// Prefix of a passage. Default: the model's default prompt.
    pub document_prompt: Option<String>,
    /// Similarity function. Default: `cosine`.
    pub similarity: Similarity,
}

/// How two embeddings are compared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Similarity {
    #[default]
    Cosine,
    Dot,
}
