//! The options of `evaluate` for structured kinds.

use clap::Args;
use fieldmark_pipeline::KindOptions;

#[derive(Debug, Args)]
#[command(next_help_heading = "Options for retrieval, entities, speech and detection")]
pub(crate) struct KindArgs {
    /// Text before each query, for all embedding models [default: each model's own]
    #[arg(long, value_name = "TEXT", hide_short_help = true)]
    query_prompt: Option<String>,
    /// Text before each passage, for all embedding models [default: each model's own]
    #[arg(long, value_name = "TEXT", hide_short_help = true)]
    document_prompt: Option<String>,
    /// Passages of a corpus that BM25 selects for a reranker, per query [default: 100]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(fieldmark_node_data::CANDIDATES_MAX)), hide_short_help = true)]
    candidates: Option<u32>,
    /// Types of entities or objects to score [default: those that the dataset declares, or all]
    #[arg(long, value_name = "A,B", value_delimiter = ',', hide_short_help = true)]
    types: Vec<String>,
    #[arg(long, value_name = "NAME", help = format!("Normaliser of transcripts: {}", fieldmark_scorers::text::Normaliser::NAMES), hide_short_help = true)]
    normaliser: Option<String>,
    /// Spoken language, such as en [default: detected by the model]
    #[arg(long, value_name = "CODE", hide_short_help = true)]
    language: Option<String>,
}

impl KindArgs {
    pub(crate) fn options(&self) -> KindOptions {
        KindOptions {
            types: self.types.iter().map(|name| name.trim().to_owned()).collect(),
            normaliser: self.normaliser.clone(),
            language: self.language.clone(),
            candidates: self.candidates,
            query_prompt: self.query_prompt.clone(),
            document_prompt: self.document_prompt.clone(),
        }
    }
}
