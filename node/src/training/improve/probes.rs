//! The basis of a last layer, from the model's features of generated texts or images. No record is read.

use std::collections::BTreeMap;

use fieldmark_fl::head::last_layer::Basis;
use fieldmark_fl::registry::Kind;
use fieldmark_fl::splitmix::mixed;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{DataKind, Query, View, shapes};
use fieldmark_pipeline::{Candidate, Fit};
use fieldmark_prediction::{DatasetSchema, Decoder, Preparation, Settings, Signature};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::campaign::LastLayer;
use serde_json::{Value, json};

use super::PublicRows;
use super::correction::refused;
use crate::inference::runners::load;
use crate::inference::structured::kind_of;
use crate::services::handle::NodeHandle;
use crate::support::blocking;
use crate::training::features::structured::word_inputs;
use crate::training::features::{unlabelled, vectors_of, vectors_with};

/// The probes of a classifier, of a token classifier, whose words are its probes, and of an embedding model.
const TEXTS: usize = 1_000;
const TAGGED_TEXTS: usize = 500;
const EMBEDDED_TEXTS: usize = 2_000;
/// The least and the most words of a text.
const WORDS: [usize; 2] = [3, 11];
const IMAGES: usize = 500;
const IMAGE_SIDE: usize = 128;
/// The column of a pair's second text.
const SECOND: &str = "second";

const fn plain(kind: DataKind) -> DatasetSchema {
    DatasetSchema {
        kind,
        columns: Vec::new(),
        words: Vec::new(),
        prose: None,
        pair: None,
        image: None,
        range: None,
    }
}

/// The kind of generated records that a model takes: a text, a pair of texts, or an image.
pub(crate) fn schema(signature: &Signature) -> Option<DatasetSchema> {
    let pair = DatasetSchema {
        words: vec![SECOND.to_owned()],
        pair: Some(["text", SECOND].map(str::to_owned)),
        ..plain(DataKind::Texts)
    };
    let image = DatasetSchema {
        image: Some([IMAGE_SIDE, IMAGE_SIDE, 3]),
        ..plain(DataKind::Pictures)
    };
    let all = [plain(DataKind::Texts), pair, plain(DataKind::Pictures), image];
    all.into_iter()
        .find(|schema| Preparation::new(signature, schema).is_ok())
}

/// Runs a release on the probes and on any public rows, and returns the basis.
///
/// # Errors
/// The model does not start, or fails on the probes.
pub(crate) async fn basis(
    node: &NodeHandle,
    id: RecordId,
    layer: &LastLayer,
    rows: Option<PublicRows>,
) -> Result<Basis, CommandError> {
    if let Some(info) = kind_of(&*node.runners.signature(id)?) {
        return Box::pin(structured_basis(node, id, info.kind, layer)).await;
    }
    let (release, backbone) = (node.runners.release(id)?, node.runners.vector_model(id).await?);
    let signature = Signature::new(&backbone.release, Some(&backbone.manifest));
    let schema = schema(&signature).ok_or_else(|| refused(&release, "it takes neither texts nor images"))?;
    let tokenizer = backbone
        .spec
        .tokenizer
        .as_ref()
        .map(|tokenizer| tokenizer.path.clone());
    let kind = schema.kind;
    let sources = blocking(move || {
        let mut random = (1..).map(mixed);
        let mut next = move || random.next().unwrap_or_default();
        if kind == DataKind::Pictures {
            let image = |at| unlabelled(at, View::Picture(shapes(IMAGE_SIDE, &mut next)));
            return Ok(Vec::from_iter((0..IMAGES).map(image)));
        }
        let words = vocabulary(
            &tokenizer
                .and_then(|path| std::fs::read(path).ok())
                .unwrap_or_default(),
        );
        let source = |at| {
            let mut source = unlabelled(at, View::Text(text(&words, &mut next)));
            source.attributes = BTreeMap::from([(SECOND.to_owned(), text(&words, &mut next))]);
            source
        };
        Ok(Vec::from_iter((0..TEXTS).map(source)))
    })
    .await?;
    let model = load(
        node.runners
            .builder()
            .answered_by(backbone.spec, &backbone.release),
    )
    .await?;
    let vectors = Box::pin(vectors_of(
        &model,
        &signature,
        ("generated inputs", &schema),
        sources,
    ))
    .await?;
    let (width, directions) = (layer.width as usize, layer.directions as usize);
    let basis = blocking(move || {
        Basis::of_probes(&vectors, width, directions).map_err(|error| refused(&release, &error.to_string()))
    })
    .await?;
    match rows {
        Some(rows) => Box::pin(rows.add_to(basis, node, id, (model, signature))).await,
        None => Ok(basis),
    }
}

/// The same from the words of a token classifier's texts, or from the embeddings of a wide model.
async fn structured_basis(
    node: &NodeHandle,
    id: RecordId,
    kind: Kind,
    layer: &LastLayer,
) -> Result<Basis, CommandError> {
    let (release, signature) = (node.runners.release(id)?, node.runners.signature(id)?);
    let read = |path: &str| std::fs::read(node.runners.file_of(&release, path)?).ok();
    let pieces = || {
        Some(json!({ "model": { "vocab": Vec::from_iter(String::from_utf8_lossy(&read("vocab.txt")?).lines().map(|line| [line])) } }).to_string().into_bytes())
    };
    let tokenizer = read("tokenizer.json")
        .or_else(|| read("exported/tokenizer.json"))
        .or_else(pieces);
    let (words, mut random) = (vocabulary(&tokenizer.unwrap_or_default()), (1..).map(mixed));
    let mut text = move || text(&words, &mut || random.next().unwrap_or_default());
    let is_search = kind == Kind::Retrieval;
    let view = |text| match is_search {
        true => View::Query(Query {
            text,
            passages: Vec::new(),
        }),
        false => View::Text(text),
    };
    let sources = Vec::from_iter(
        (0..if is_search { EMBEDDED_TEXTS } else { TAGGED_TEXTS }).map(|at| unlabelled(at, view(text()))),
    );
    let settings = Settings {
        corpus: is_search.then(Default::default),
        ..Settings::default()
    };
    let decoder = Decoder::of_kind(kind, &signature, settings).map(|own| own.into_features(usize::MAX));
    let schema = plain(if is_search {
        DataKind::Queries
    } else {
        DataKind::Texts
    });
    let fit = Fit::new(&signature, decoder, None, ("generated inputs", &schema))?;
    let vectors = Box::pin(vectors_with(
        Candidate::new(fit, node.runners.for_features(id).await?),
        sources,
    ))
    .await?;
    let (width, directions) = (layer.width as usize, layer.directions as usize);
    blocking(move || {
        let basis = if is_search {
            Basis::orthonormal(&vectors, width, directions)
        } else {
            let words = vectors
                .iter()
                .flat_map(|numbers| word_inputs(numbers, width).map(<[_]>::to_vec));
            Basis::of_probes(&Vec::from_iter(words), width, directions)
        };
        basis.map_err(|error| refused(&release, &error.to_string()))
    })
    .await
}

/// The words and word pieces of a `tokenizer.json`, or else syllables.
fn vocabulary(tokenizer: &[u8]) -> Vec<String> {
    let parsed: Value = serde_json::from_slice(tokenizer).unwrap_or_default();
    let tokens: Vec<&str> = match parsed.pointer("/model/vocab") {
        Some(Value::Object(tokens)) => tokens.keys().map(String::as_str).collect(),
        // A unigram model lists each token with its score.
        Some(Value::Array(tokens)) => tokens.iter().filter_map(|entry| entry.get(0)?.as_str()).collect(),
        _ => Vec::new(),
    };
    let bare = tokens
        .into_iter()
        .map(|token| token.trim_start_matches(['#', 'Ġ', '▁']));
    let mut words = Vec::from_iter(
        bare.filter(|word| !word.is_empty() && word.chars().all(char::is_alphanumeric))
            .map(str::to_owned),
    );
    if words.is_empty() {
        let syllables = |first| "aeiou".chars().map(move |vowel| format!("{first}{vowel}"));
        words.extend(('a'..='z').flat_map(syllables));
    }
    words
}

fn text(words: &[String], random: &mut impl FnMut() -> u64) -> String {
    let mut below = |bound: usize| usize::try_from(random() % bound.max(1) as u64).unwrap_or(0);
    let [least, most] = WORDS;
    let count = least + below(most - least + 1);
    let chosen = (0..count).filter_map(|_| words.get(below(words.len())));
    Vec::from_iter(chosen.map(String::as_str)).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_read_from_every_kind_of_tokenizer() {
        let pieces = r###"{"model": {"vocab": {"##ing": 0, "[CLS]": 1, "cat": 2, "Ġdog": 3, "#": 4}}}"###;
        assert_eq!(vocabulary(pieces.as_bytes()), ["ing", "cat", "dog"]);
        let unigram = r#"{"model": {"vocab": [["<s>", 0.0], ["▁été", -3.5]]}}"#;
        assert_eq!(vocabulary(unigram.as_bytes()), ["été"]);
        assert_eq!(vocabulary(b"").len(), 130);
    }
}
