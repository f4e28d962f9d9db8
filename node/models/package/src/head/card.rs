//! The model cards of packages with a head.

use fieldmark_protocol::card::{self, Card};
use fieldmark_protocol::manifest::{HEAD_FILE, Input, Output};

use super::{NOT_PRIVATE, NewHead};
use crate::Package;
use crate::sample::is_picture;

/// Where a package with a head keeps the card of its backbone.
pub(super) const BACKBONE_CARD: &str = "README-backbone.md";
/// Keys of the backbone's header that also apply to a model built on it.
const INHERITED: [&str; 5] = ["license", "license_name", "license_link", "language", "gated"];

/// The card of `backbone` with a new head. The result of a campaign of task version 8 has the same card, so it holds for both.
pub(super) fn with_head(backbone: &Package, new: &NewHead<'_>) -> String {
    let original = Card::parse(&backbone.card).unwrap_or_default();
    let source = backbone
        .origin()
        .and_then(|origin| origin.source.strip_prefix("hf:"));
    let earlier = backbone.manifest.head.as_ref().and(original.base_models.first());
    let base = source
        .or(earlier.map(String::as_str))
        .unwrap_or(&backbone.manifest.model.name);
    let mut header = inherited(&backbone.card);
    header.push_str(&format!("base_model: {}\n", yaml(base)));
    let task = task(&backbone.manifest.inputs, &original.task, new.labels.is_empty());
    header.extend(task.map(|task| format!("pipeline_tag: {task}\n")));
    let (purpose, meaning) = match new.labels.len() {
        0 => ("A regression model".to_owned(), "the predicted number"),
        count => (
            format!("A classifier with {count} classes"),
            "one logit per label, in the order of `labels` in `fieldmark.toml`",
        ),
    };
    let divisor = match new.head.projection.radius() {
        Some(_) => "numpy.sqrt(1 + features @ features / radius**2)",
        None => "numpy.linalg.norm(features)",
    };
    let output = Output::of_head(new.labels.len());
    format!(
        "---\n{header}tags: [linear-probe]\n---\n\n# {name}\n\n\
         {purpose}: a linear head on the frozen backbone {base}.\n\n\
         ## Input and output\n\n\
         The inputs are those of the backbone, whose card is `{BACKBONE_CARD}`. The output `{output}` is {meaning}.\n\n\
         ## Training\n\n\
         A version without a `parent` in `fieldmark.toml` is the base of a federated campaign, whose result is a later version.\n\
         `fieldmark show {name}` names a result's campaign. `fieldmark campaign show CAMPAIGN` prints its rounds, its ε and\n\
         the comparison with the base, and `fieldmark campaign verify CAMPAIGN` recomputes its head.\n\n\
         ## Use\n\n\
         Run it with `fieldmark serve {name}`, `fieldmark run {name}` or Fieldmark's Python module.\n\n\
         ## Head\n\n\
         The head is a separate file, `{HEAD_FILE}`, which Fieldmark applies to the backbone's vector `x` of\n\
         {inputs} values. Other tools that load these files run only the backbone, and must apply the head themselves:\n\n\
         ```python\nfeatures = projection @ (x - mean)  # {dimension} values\n\
         {output} = weight @ (features / {divisor}) + bias\n```\n",
        name = new.name,
        output = output.name,
        inputs = new.head.projection.inputs(),
        dimension = new.head.projection.dimension(),
    )
}

/// A card with the warning about a refitted head as its first paragraph, which is also its summary.
pub(crate) fn refitted(text: &str) -> String {
    let body = card::body(text);
    let header = text.strip_suffix(body).unwrap_or_default().trim_end();
    let body = body.trim_start();
    let (title, rest) = match body.split_once('\n') {
        Some((title, rest)) if title.starts_with("# ") => (format!("{title}\n\n"), rest.trim_start()),
        _ => (String::new(), body),
    };
    format!("{header}\n\n{title}Warning: {NOT_PRIVATE}.\n\n{rest}")
}

/// The lines of a card's header that have an [`INHERITED`] key.
fn inherited(text: &str) -> String {
    let lines = text.lines().skip(1).take_while(|line| !line.starts_with("---"));
    let header = lines.collect::<Vec<_>>().join("\n");
    let header: serde_norway::Mapping = serde_norway::from_str(&header).unwrap_or_default();
    let line = |key: &&str| Some(format!("{key}: {}\n", yaml(header.get(*key)?)));
    INHERITED.iter().filter_map(line).collect()
}

/// A value as one line of YAML. Cards reject `&` where it could start an anchor.
fn yaml(value: &(impl serde::Serialize + ?Sized)) -> String {
    serde_json::to_string(value)
        .unwrap_or_default()
        .replace('&', "\\u0026")
}

/// The Hugging Face task of a head on these inputs. There is none for regression on images or audio.
fn task(inputs: &[Input], backbone_task: &str, is_regression: bool) -> Option<&'static str> {
    let is_image =
        |input: &Input| input.picture.is_some() || is_picture(&input.name, &input.datatype, &input.shape);
    let is_text = |input: &Input| input.datatype == "BYTES" && input.columns.is_empty();
    if backbone_task.starts_with("image-") || inputs.iter().any(is_image) {
        (!is_regression).then_some("image-classification")
    } else if backbone_task.starts_with("audio-") {
        (!is_regression).then_some("audio-classification")
    } else if inputs.iter().all(is_text) {
        Some("text-classification")
    } else if is_regression {
        Some("tabular-regression")
    } else {
        Some("tabular-classification")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn licence_and_gate_are_inherited() {
        let original =
            "---\nlicense: other\nlicense_name: R&D\ngated: manual\nlanguage: [en, de]\ndatasets: [a]\n---\n";
        let text = format!("---\n{}---\n", inherited(original));
        let found = Card::parse(&text).unwrap();
        assert_eq!((found.license.as_str(), found.languages.len()), ("R&D", 2));
        assert!(found.datasets.is_empty() && card::is_gated(&text));
    }
}
