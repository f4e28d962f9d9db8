//! What the files of Sentence Transformers say of a model: how a text's tokens become one vector, what stands before a text,
//! and whether it compares two.

use serde_json::Value;

use crate::inspect::{Pooling, TextVector};

/// Keys of a pooling's file, in the order in which its parts stand.
const POOLING: [(&str, &str, Pooling); 6] = [
    ("pooling_mode_cls_token", "cls", Pooling::Cls),
    ("pooling_mode_max_tokens", "max", Pooling::Max),
    ("pooling_mode_mean_tokens", "mean", Pooling::Mean),
    (
        "pooling_mode_mean_sqrt_len_tokens",
        "mean_sqrt_len_tokens",
        Pooling::MeanSqrtLen,
    ),
    (
        "pooling_mode_weightedmean_tokens",
        "weightedmean",
        Pooling::WeightedMean,
    ),
    ("pooling_mode_lasttoken", "lasttoken", Pooling::LastToken),
];
/// Labels that are about two texts.
const OF_PAIRS: [&str; 5] = [
    "entailment",
    "contradiction",
    "not_entailment",
    "is_duplicate",
    "equivalent",
];

/// Where the file about pooling lies, as `modules.json` says or by default.
pub(super) fn pooling_file(modules: Option<&Value>) -> String {
    let found = of_kind(modules, "Pooling").and_then(|module| module.get("path")?.as_str());
    format!("{}/config.json", found.unwrap_or("1_Pooling"))
}

fn of_kind<'m>(modules: Option<&'m Value>, kind: &str) -> Option<&'m Value> {
    modules?.as_array()?.iter().find(|module| kind_of(module) == kind)
}

fn kind_of(module: &Value) -> &str {
    let kind = module.get("type").and_then(Value::as_str).unwrap_or_default();
    kind.rsplit('.').next().unwrap_or_default()
}

/// How a text gets its vector.
pub(super) fn vector(modules: Option<&Value>, pooling: &Value) -> Result<TextVector, String> {
    let all = modules.and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let known = ["Transformer", "Pooling", "Normalize"];
    if let Some(other) = all.iter().map(kind_of).find(|kind| !known.contains(kind)) {
        return Err(format!(
            "the embedding passes through a '{other}' layer, which is missing from the graph"
        ));
    }
    if pooling.get("include_prompt") == Some(&Value::Bool(false)) {
        return Err("it excludes prompt tokens from pooling, which is not supported".to_owned());
    }
    let stated = |(key, name, _): &&(&str, &str, Pooling)| {
        let mode = pooling.get("pooling_mode");
        let named = mode.and_then(Value::as_array).map_or_else(
            || mode.and_then(Value::as_str) == Some(*name),
            |several| several.iter().any(|one| one.as_str() == Some(*name)),
        );
        named || pooling.get(*key) == Some(&Value::Bool(true))
    };
    let parts: Vec<Pooling> = POOLING.iter().filter(stated).map(|(.., part)| *part).collect();
    if parts.is_empty() {
        return Err("it specifies no supported pooling mode".to_owned());
    }
    Ok(TextVector {
        parts,
        is_normalised: of_kind(modules, "Normalize").is_some(),
    })
}

/// The prompt of a text for which none is chosen.
pub(super) fn default_prompt(config: &Value) -> Option<&str> {
    config
        .get("prompts")?
        .get(config.get("default_prompt_name")?.as_str()?)?
        .as_str()
}

/// Whether a model reads two texts together, by its `config.json`, its labels and the header of its card.
pub(super) fn compares_two(config: &Value, labels: &[String], card: &str) -> bool {
    let architecture = config
        .pointer("/architectures/0")
        .and_then(Value::as_str)
        .unwrap_or_default();
    let is_cross_encoder = ["sentence_transformers", "sbert_ce_default_activation_function"]
        .iter()
        .any(|key| config.get(key).is_some());
    let is_of_pairs = |label: &String| OF_PAIRS.contains(&label.to_lowercase().as_str());
    let header = card
        .strip_prefix("---")
        .and_then(|card| card.split("\n---").next())
        .unwrap_or_default();
    let says = |line: &str| {
        let word = line
            .trim()
            .trim_start_matches("- ")
            .trim_start_matches("pipeline_tag:")
            .trim();
        ["text-ranking", "cross-encoder", "reranker", "question-answering"].contains(&word.trim_matches('"'))
    };
    architecture.ends_with("ForQuestionAnswering")
        || architecture.ends_with("ForSequenceClassification")
            && (is_cross_encoder || labels.iter().any(is_of_pairs) || header.lines().any(says))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_text_is_pooled_as_its_modules_say() {
        let module = |kind: &str, path: &str| json!({ "type": format!("sentence_transformers.models.{kind}"), "path": path });
        let modules = json!([
            module("Transformer", ""),
            module("Pooling", "1_Pooling"),
            module("Normalize", "2_Normalize")
        ]);
        let mean = json!({ "word_embedding_dimension": 4, "pooling_mode_cls_token": false, "pooling_mode_mean_tokens": true });
        let found = vector(Some(&modules), &mean).unwrap();
        assert_eq!((found.parts, found.is_normalised), (vec![Pooling::Mean], true));
        let alone = vector(None, &json!({ "pooling_mode": "cls" })).unwrap();
        assert_eq!((alone.parts, alone.is_normalised), (vec![Pooling::Cls], false));
        let dense = json!([
            module("Transformer", ""),
            module("Pooling", "1_Pooling"),
            module("Dense", "2_Dense")
        ]);
        assert!(vector(Some(&dense), &mean).unwrap_err().contains("Dense"));
    }

    #[test]
    fn a_prompt_stands_before_texts_where_it_always_does() {
        let mut config =
            json!({ "prompts": { "query": "query: ", "document": "" }, "default_prompt_name": "query" });
        assert_eq!(default_prompt(&config), Some("query: "));
        config["default_prompt_name"] = Value::Null;
        assert_eq!(default_prompt(&config), None);
    }

    #[test]
    fn models_of_pairs_are_told_from_those_of_texts() {
        let of = |config: &Value, labels: &[&str], card: &str| {
            let labels: Vec<String> = labels.iter().map(|label| (*label).to_owned()).collect();
            compares_two(config, &labels, card)
        };
        let classifier = json!({ "architectures": ["BertForSequenceClassification"] });
        let cross = json!({ "architectures": ["BertForSequenceClassification"], "sbert_ce_default_activation_function": "x" });
        assert!(of(&classifier, &["CONTRADICTION", "NEUTRAL", "ENTAILMENT"], ""));
        assert!(
            of(&cross, &[], "") && of(&json!({ "architectures": ["BertForQuestionAnswering"] }), &[], "")
        );
        assert!(of(&classifier, &[], "---\npipeline_tag: text-ranking\n---\n"));
        assert!(!of(
            &classifier,
            &["NEGATIVE", "POSITIVE"],
            "---\ntags:\n- sentiment\n---\nNot a reranker"
        ));
    }
}
