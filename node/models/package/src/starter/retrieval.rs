//! `[retrieval]` of an embedding model: from the options, else from Sentence Transformers' configuration, else by its family.

use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::{CARD_FILE, Retrieval, Role, Similarity, TEXT_PAIR};
use serde_json::Value;

use super::files::Artifact;
use super::{Draft, Start, beside, sentences};
use crate::{PackageError, files};

/// The names of the prompts for queries and for documents, by priority.
const NAMES: [&str; 2] = [
    "query search_query retrieval.query",
    "document passage corpus search_document retrieval.passage",
];
/// Parts of the names of models that state their prompts only in the text of their card.
const FAMILIES: [(&str, [&str; 2]); 4] = [
    ("e5-small e5-base e5-large", ["query: ", "passage: "]),
    (
        "bge-small-en bge-base-en bge-large-en",
        ["Represent this sentence for searching relevant passages: ", ""],
    ),
    (
        "bge-small-zh bge-base-zh bge-large-zh",
        ["为这个句子生成表示以用于检索相关文章：", ""],
    ),
    (
        "nomic-embed-text modernbert-embed",
        ["search_query: ", "search_document: "],
    ),
];

impl Draft {
    /// Sets the prompts, and refuses options for another kind of model.
    pub(super) fn take_text_options(
        &mut self,
        start: &Start,
        artifact: &Artifact,
    ) -> Result<(), PackageError> {
        let embeds = matches!(self.inputs.as_slice(), [input] if input.datatype == "BYTES")
            && self
                .outputs
                .iter()
                .any(|output| output.role == Some(Role::Embedding));
        let has_prompt = start.query_prompt.is_some() || start.document_prompt.is_some();
        // The author of a predict.py has yet to declare its types and roles.
        if embeds || has_prompt && self.runtime == Runtime::Python {
            self.take_retrieval(start, artifact);
        } else if has_prompt {
            return Err(refused(
                start,
                "--query-prompt and --document-prompt apply only to text embedding models",
            ));
        }
        if start.text_pair && !self.inputs.iter().any(|input| input.name == TEXT_PAIR) {
            return Err(refused(
                start,
                "--text-pair applies only to text classifiers and rerankers with a tokenizer",
            ));
        }
        Ok(())
    }

    fn take_retrieval(&mut self, start: &Start, artifact: &Artifact) {
        let folders = match artifact {
            Artifact::File { path, .. } => beside::folders(path),
            Artifact::Folder(_) => Vec::new(),
        };
        let config = &beside::config(&folders, "config_sentence_transformers.json");
        let declared = declared(config);
        let card = beside::find(&folders, CARD_FILE).and_then(|path| files::read_text(&path).ok());
        let family = family(&artifact.name(), &card.unwrap_or_default()).filter(|_| declared == [""; 2]);
        let [query, document] = family.unwrap_or(declared);
        let prompts = [
            start.query_prompt.as_deref().unwrap_or(query),
            start.document_prompt.as_deref().unwrap_or(document),
        ];
        let (similarity, function) = match config["similarity_fn_name"].as_str() {
            Some("dot" | "dot_product") => (Similarity::Dot, "dot product"),
            _ => (Similarity::Cosine, "cosine similarity"),
        };
        let [query, document] = prompts;
        let source = if family == Some(prompts) {
            " (inferred from the model's name)"
        } else {
            ""
        };
        self.notes.push(format!(
            "retrieval: query prompt {query:?}, document prompt {document:?}{source}, {function}"
        ));
        for (name, text) in config["prompts"].as_object().into_iter().flatten() {
            if text
                .as_str()
                .is_some_and(|text| !text.is_empty() && !prompts.contains(&text))
            {
                self.notes
                    .push(format!("the prompt '{name}', {text}, is not used for retrieval"));
            }
        }
        // A prompt replaces the default one in the runtime `transformers`, but follows the prefix of a graph's tokenizer.
        if let Some(tokenizer) = &mut self.tokenizer
            && !prompts.iter().all(|prompt| prompt.starts_with(&tokenizer.prefix))
        {
            let default = std::mem::take(&mut tokenizer.prefix);
            self.notes.push(format!("the default prompt {default:?} is not applied to other texts, because it would also precede these prompts"));
        }
        let prefix = self.tokenizer.as_ref().map_or("", |tokenizer| &tokenizer.prefix);
        let replaces = self.runtime == Runtime::Transformers
            && (declared != [""; 2] || sentences::default_prompt(config).is_some());
        let [query_prompt, document_prompt] = prompts.map(|prompt| {
            prompt
                .strip_prefix(prefix)
                .filter(|rest| replaces || !rest.is_empty())
                .map(str::to_owned)
        });
        self.retrieval = Retrieval {
            query_prompt,
            document_prompt,
            similarity,
        };
    }
}

fn refused(start: &Start, detail: &str) -> PackageError {
    PackageError::File {
        path: start.from.clone(),
        detail: detail.to_owned(),
    }
}

/// The prompts for queries and documents, or the default prompt if the model names neither.
fn declared(config: &Value) -> [&str; 2] {
    let prompt = |name: &str| config.get("prompts")?.get(name)?.as_str();
    // Sentence Transformers saves an empty `document` next to a `passage`.
    match NAMES.map(|names| {
        names
            .split(' ')
            .filter_map(prompt)
            .min_by_key(|text| text.is_empty())
    }) {
        [None, None] => [sentences::default_prompt(config).unwrap_or_default(); 2],
        named => named.map(Option::unwrap_or_default),
    }
}

/// The prompts for the model's name, or for that in the `model-index` of its card, which survives renaming the directory.
fn family(name: &str, card: &str) -> Option<[&'static str; 2]> {
    let indexed = card.lines().find_map(|line| line.strip_prefix("- name: "));
    let names = format!("{name} {}", indexed.unwrap_or_default()).to_lowercase();
    let found = FAMILIES
        .iter()
        .find(|(parts, _)| parts.split(' ').any(|part| names.contains(part)));
    // Instruction-tuned variants take a description of the task instead.
    found
        .filter(|_| !names.contains("instruct"))
        .map(|(_, prompts)| *prompts)
}
