//! The card of a language model, from the keys of its file. Keys are a stranger's words: what a card may not say is left out,
//! and told.

use fieldmark_protocol::card::{Card, UNSTATED};
use fieldmark_protocol::manifest::CARD_FILE;

use crate::inspect::gguf::{Header, Kind};
use crate::starter::{Draft, text};

/// Most values of a key, and most bytes of one: what a release takes of tags.
const VALUES_MAX: usize = 64;
const VALUE_BYTES_MAX: usize = 128;
/// Most languages that are listed among the facts.
const LANGUAGES_TOLD_MAX: usize = 12;

/// `README.md`; the draft gets the facts that it states, and what is left to say.
pub(super) fn write(draft: &mut Draft, header: &Header) -> String {
    let task = match header.kind {
        Kind::Embedder(_) => "feature-extraction",
        _ if draft.labels.is_empty() => "text-generation",
        _ => "text-classification",
    };
    let mut card = format!(
        "---\n{}library_name: gguf\npipeline_tag: {task}\n",
        license(draft, header)
    );
    let lists = [
        ("language", &header.languages),
        ("tags", &header.tags),
        ("base_model", &header.base_models),
    ];
    for (key, values) in lists {
        let values = fitting(key, values, &mut draft.notes);
        if !values.is_empty() {
            card.push_str(&format!("{key}: [{}]\n", values.join(", ")));
        }
    }
    draft.facts = facts(draft, header);
    let title = header.name.as_ref().unwrap_or(&draft.name);
    let does = match header.kind {
        Kind::Embedder(_) => "computes text embeddings".to_owned(),
        _ if draft.labels.is_empty() => "generates text".to_owned(),
        _ => format!("classifies text into one of {} labels", draft.labels.len()),
    };
    let parameters = count(header.parameters);
    card.push_str(&format!("---\n\n# {title}\n\n"));
    if let Some(description) = &header.description {
        card.push_str(&format!("{description}\n\n"));
    }
    card.push_str(&format!(
        "{title}: a language model with {parameters} parameters that {does}.\n\n## Artifact\n\n"
    ));
    card.extend(draft.facts.iter().map(|fact| format!("- {fact}\n")));
    card
}

/// The lines on the licence: the one that was asked for, else the file's, else none.
fn license(draft: &mut Draft, header: &Header) -> String {
    if let Some(asked) = &draft.license {
        return format!("license: {}\n", text::yaml(asked));
    }
    let is_short = |name: &&String| name.len() <= VALUE_BYTES_MAX;
    let known = header
        .license
        .as_ref()
        .filter(is_short)
        .filter(|id| *id != "other");
    let mut lines = match (known, header.license_name.as_ref().filter(is_short)) {
        (Some(id), _) => format!("license: {}\n", text::yaml(id)),
        (None, Some(name)) => format!("license: other\nlicense_name: {}\n", text::yaml(name)),
        (None, None) => {
            draft.open.push(format!(
                "{CARD_FILE}: the licence, which the model file does not declare"
            ));
            format!("license: other\nlicense_name: {UNSTATED}\n")
        }
    };
    // A link that is no address means a file of the model's repository, which is not in the package.
    let link = header
        .license_link
        .as_ref()
        .filter(|link| link.starts_with("https://"));
    lines.extend(link.map(|link| format!("license_link: {}\n", text::yaml(link))));
    lines
}

/// Those values that a card takes under a key, quoted.
fn fitting(key: &str, values: &[String], notes: &mut Vec<String>) -> Vec<String> {
    let fits = |quoted: &String| Card::parse(&format!("---\nlicense: mit\n{key}: [{quoted}]\n---\n")).is_ok();
    let short = values.iter().filter(|value| value.len() <= VALUE_BYTES_MAX);
    let kept: Vec<String> = short
        .map(|value| text::yaml(value))
        .filter(fits)
        .take(VALUES_MAX)
        .collect();
    if kept.len() < values.len() {
        let (kept, all) = (kept.len(), values.len());
        notes.push(format!(
            "'{key}' in the card keeps {kept} of the file's {all} values; the rest are malformed or over the limit"
        ));
    }
    kept
}

fn facts(draft: &Draft, header: &Header) -> Vec<String> {
    let quantised = header
        .quantisation
        .map(|name| format!(", {name}"))
        .unwrap_or_default();
    let (architecture, parameters) = (&header.architecture, count(header.parameters));
    let mut facts = vec![format!(
        "GGUF, architecture {architecture}, {parameters} parameters{quantised}"
    )];
    facts.extend(
        header
            .context
            .map(|tokens| format!("context length of {tokens} tokens")),
    );
    match header.kind {
        Kind::Embedder(length) => facts.extend(length.map(|length| format!("embedding dimension {length}"))),
        _ if header.has_template => facts.push("has a chat template".to_owned()),
        _ => facts.push("no chat template".to_owned()),
    }
    match header.languages.as_slice() {
        [] => {}
        many if many.len() > LANGUAGES_TOLD_MAX => facts.push(format!("{} languages", many.len())),
        few => facts.push(format!("languages: {}", few.join(", "))),
    }
    if header.part.1 > 1 {
        facts.push(format!("split into {} parts", header.part.1));
    }
    let adapters = draft.language.iter().flat_map(|language| &language.adapters);
    facts.extend(adapters.map(|adapter| format!("with the adapter `{adapter}`")));
    facts
}

/// Such as `135 million` or `8.2 billion`.
fn count(parameters: u64) -> String {
    let rounded = |unit: u64| parameters.saturating_add(unit / 2) / unit;
    match parameters {
        ..1_000_000 => parameters.to_string(),
        1_000_000..999_500_000 => format!("{} million", rounded(1_000_000)),
        _ => format!(
            "{}.{} billion",
            rounded(100_000_000) / 10,
            rounded(100_000_000) % 10
        ),
    }
}
