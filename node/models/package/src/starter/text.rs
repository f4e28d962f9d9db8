//! The texts of a started package: manifest, card and sample.

use fieldmark_protocol::Runtime;
use fieldmark_protocol::card::{Card, PURPOSE, TRAINING, UNSTATED};
use fieldmark_protocol::manifest::{
    Colour, Filter, Input, Language, Mlflow, Picture, Resize, Retrieval, Role, Rounding, Similarity,
};
use fieldmark_protocol::release::TensorSpec;
use serde_json::json;

use super::{Draft, SAMPLE_FILE};
use crate::sample::{self, is_picture};

/// Most values of a sample that is written as zeros.
const SAMPLE_VALUES_MAX: i64 = 1 << 20;
/// The sample of a model with a tokenizer, which is given no empty text.
pub(super) const SAMPLE_TEXT: &str = "A short text, as people write them.";
/// The sample of a model that writes: the answer is short, and soon there.
const SAMPLE_QUESTION: &str = "What is the capital of France? Answer in one word.";

/// `fieldmark.toml`, with a comment where something is the author's to say.
pub(super) fn manifest(draft: &Draft, with_sample: bool) -> String {
    let mut text = format!(
        "[model]\nname = {name}\nversion = \"1.0.0\"\nruntime = \"{runtime}\"\nartifact = {entry}\n",
        name = quoted(&draft.name),
        runtime = draft.runtime,
        entry = quoted(&draft.entry),
    );
    if !draft.labels.is_empty() {
        text.push_str(&format!("labels = {}\n", list(&draft.labels)));
    } else if draft.language.is_none() {
        text.push_str(
            "# Class labels in output order, if the model is a classifier:\n# labels = [\"no\", \"yes\"]\n",
        );
    }
    text.extend(
        draft
            .positive
            .iter()
            .map(|class| format!("positive = {}\n", quoted(class))),
    );
    text.extend(
        draft
            .threshold
            .map(|threshold| format!("threshold = {threshold}\n")),
    );
    if draft.runtime == Runtime::Python {
        text.push_str("# The Python version that the model requires:\n# python = \"3.11\"\n");
    }
    // What is open of a language model concerns its card.
    let open = if draft.language.is_some() {
        &[]
    } else {
        draft.open.as_slice()
    };
    for open in open {
        text.push_str(&format!("\n# Fill in or check: {}", plain(open)));
    }
    if !open.is_empty() {
        text.push_str("\n# In a shape, -1 is a variable dimension; all others are fixed.\n");
    }
    if let Some(tokenizer) = &draft.tokenizer {
        text.push_str(&format!("\n[tokenizer]\nfile = {}\n", quoted(&tokenizer.file)));
        if let Some(length) = tokenizer.length_max {
            text.push_str(&format!("length_max = {length}\n"));
        }
        if tokenizer.pad_to_max {
            text.push_str("pad_to_max = true\n");
        }
        if !tokenizer.prefix.is_empty() {
            text.push_str(&format!(
                "prefix = {}\n",
                escaped(&tokenizer.prefix, char::is_control)
            ));
        }
    }
    draft.language.iter().for_each(|one| language(one, &mut text));
    retrieval(&draft.retrieval, &mut text);
    mlflow(&draft.mlflow, &mut text);
    draft.inputs.iter().for_each(|one| input(one, &mut text));
    for one in &draft.outputs {
        tensor("output", &one.spec(), &mut text);
        if let Some(role) = one.role {
            text.push_str(&format!("role = \"{}\"\n", role.name()));
        }
    }
    if with_sample {
        text.push_str(&format!("\n[sample]\nfile = \"{SAMPLE_FILE}\"\n"));
    }
    text
}

fn mlflow(mlflow: &Mlflow, text: &mut String) {
    if *mlflow != Mlflow::default() {
        text.push_str("\n[mlflow]\n");
    }
    text.extend(
        mlflow
            .predictions
            .map(|form| format!("predictions = \"{}\"\n", form.name())),
    );
    if !mlflow.params.is_empty() {
        text.push_str(&format!("params = {}\n", list(&mlflow.params)));
    }
}

fn retrieval(retrieval: &Retrieval, text: &mut String) {
    if *retrieval != Retrieval::default() {
        text.push_str("\n[retrieval]\n");
    }
    for (side, prompt) in [
        ("query", &retrieval.query_prompt),
        ("document", &retrieval.document_prompt),
    ] {
        text.extend(
            prompt
                .iter()
                .map(|prompt| format!("{side}_prompt = {}\n", escaped(prompt, char::is_control))),
        );
    }
    if retrieval.similarity == Similarity::Dot {
        text.push_str("similarity = \"dot\"\n");
    }
}

fn language(language: &Language, text: &mut String) {
    text.push_str("\n[language]\n");
    text.extend(language.context.map(|tokens| format!("context = {tokens}\n")));
    if !language.adapters.is_empty() {
        text.push_str(&format!("adapters = {}\n", list(&language.adapters)));
    }
    if !language.instruction.is_empty() {
        text.push_str(&format!(
            "instruction = {}\n",
            escaped(&language.instruction, char::is_control)
        ));
    }
}

fn tensor(what: &str, spec: &TensorSpec, text: &mut String) {
    let TensorSpec {
        name,
        datatype,
        shape,
    } = spec;
    let name = quoted(name);
    text.push_str(&format!(
        "\n[[{what}]]\nname = {name}\ndatatype = \"{datatype}\"\nshape = {shape:?}\n"
    ));
}

fn input(input: &Input, text: &mut String) {
    tensor("input", &input.spec(), text);
    if !input.columns.is_empty() {
        text.push_str(&format!("columns = {}\n", list(&input.columns)));
    }
    if !input.categories.is_empty() {
        text.push_str("\n[input.categories]\n");
    }
    for (column, words) in &input.categories {
        text.push_str(&format!("{} = {}\n", quoted(column), list(words)));
    }
    match &input.picture {
        Some(one) => picture(one, text),
        None if is_picture(&input.name, &input.datatype, &input.shape) => text.push_str(
            "# To use other preprocessing than the above, set it like this (ImageNet normalisation):\n# [input.picture]\n# \
             mean = [0.485, 0.456, 0.406]\n# deviation = [0.229, 0.224, 0.225]\n",
        ),
        None => {}
    }
}

fn picture(picture: &Picture, text: &mut String) {
    text.push_str("\n[input.picture]\n");
    if picture.colour == Colour::Bgr {
        text.push_str("colour = \"bgr\"\n");
    }
    match picture.resize {
        Some(Resize::ShorterSide(side)) => text.push_str(&format!("resize = {side}\n")),
        Some(Resize::Exactly(sides)) => text.push_str(&format!("resize = {sides:?}\n")),
        None => {}
    }
    if picture.resize_rounding == Rounding::Nearest {
        text.push_str("resize_rounding = \"nearest\"\n");
    }
    if let Some(crop) = picture.crop {
        text.push_str(&format!("crop = {crop:?}\n"));
    }
    if picture.crop_rounding == Rounding::Nearest {
        text.push_str("crop_rounding = \"nearest\"\n");
    }
    text.push_str(&format!("filter = \"{}\"\n", filter(picture.filter)));
    if let Some(scale) = picture.scale {
        text.push_str(&format!("scale = {scale:?}\n"));
    }
    for (key, values) in [("mean", &picture.mean), ("deviation", &picture.deviation)] {
        if !values.is_empty() {
            text.push_str(&format!("{key} = {values:?}\n"));
        }
    }
}

const fn filter(filter: Filter) -> &'static str {
    match filter {
        Filter::Nearest => "nearest",
        Filter::Box => "box",
        Filter::Bilinear => "bilinear",
        Filter::Hamming => "hamming",
        Filter::Bicubic => "bicubic",
        Filter::Lanczos => "lanczos",
    }
}

/// `README.md` with the header that Hugging Face reads.
pub(super) fn card(draft: &Draft) -> String {
    let license = draft.license.as_deref();
    let license = license.map_or_else(|| format!("other\nlicense_name: {UNSTATED}"), yaml);
    let mut text = format!(
        "---\n# The model's licence, such as apache-2.0 or mit:\nlicense: {license}\nlibrary_name: {runtime}\ntags: []\n# A \
         Hugging Face task:\n{task}\n# The base model, as AUTHOR/NAME:\n# base_model: \
         author/name\n---\n\n# {name}\n\n{PURPOSE}\n\n## Input and output\n\n",
        runtime = draft.runtime,
        name = plain(&draft.name),
        task = draft.task.map_or_else(
            || "# pipeline_tag: image-classification".to_owned(),
            |task| format!("pipeline_tag: {task}")
        ),
    );
    let inputs = draft.inputs.iter().map(|input| ("Input", input.spec()));
    let outputs = draft.outputs.iter().map(|output| ("Output", output.spec()));
    for (
        what,
        TensorSpec {
            name,
            datatype,
            shape,
        },
    ) in inputs.chain(outputs)
    {
        text.push_str(&format!("- {what} `{}`: {datatype} {shape:?}: …\n", plain(&name)));
    }
    if !draft.facts.is_empty() {
        text.push_str("\n## Artifact\n\n");
        for fact in &draft.facts {
            text.push_str(&format!("- {}\n", plain(fact)));
        }
    }
    text.push_str(&format!(
        "\n## Training\n\n{TRAINING}\n\n## Limits\n\nWhat it is not for.\n"
    ));
    text
}

/// The card with this task, if it states none and stays valid. Search filters by the task, and hub clients choose a pipeline by it.
#[must_use]
pub fn with_task(text: &str, task: &str) -> Option<String> {
    const TASK_BYTES_MAX: usize = 128;
    let (first, rest) = text.split_once('\n')?;
    let added = format!("{first}\npipeline_tag: {task}\n{rest}");
    let (before, after) = (Card::parse(text).ok()?, Card::parse(&added).ok()?);
    (before.task.is_empty() && after.task == task && task.len() <= TASK_BYTES_MAX).then_some(added)
}

/// Zeros, or a text, for every input; nothing while shapes are open.
pub(super) fn sample(draft: &Draft) -> Option<String> {
    if !draft.sampled {
        return None;
    }
    if draft.tokenizer.is_some() || draft.language.is_some() {
        let is_free = |role: Option<Role>| role.is_none() && draft.language.is_some();
        let writes = draft.outputs.iter().any(|output| is_free(output.role));
        let text = if writes { SAMPLE_QUESTION } else { SAMPLE_TEXT };
        let texts = draft
            .inputs
            .iter()
            .map(|input| (input.name.clone(), json!([text])));
        let texts: serde_json::Map<String, serde_json::Value> = texts.collect();
        return Some(format!("{}\n", json!(texts)));
    }
    let specs: Vec<TensorSpec> = draft.inputs.iter().map(Input::spec).collect();
    let count = |spec: &TensorSpec| {
        spec.shape
            .iter()
            .try_fold(1_i64, |n, size| n.checked_mul((*size).max(1)))
    };
    if specs
        .iter()
        .any(|spec| count(spec).is_none_or(|count| count > SAMPLE_VALUES_MAX))
    {
        return None;
    }
    let tensors = sample::tensors(&specs, &draft.known).ok()?;
    Some(format!("{}\n", sample::json(&tensors, &draft.known)?))
}

/// A TOML list of strings.
fn list(texts: &[String]) -> String {
    let quoted: Vec<String> = texts.iter().map(|text| quoted(text)).collect();
    format!("[{}]", quoted.join(", "))
}

/// A TOML string of one line.
fn quoted(text: &str) -> String {
    escaped(&plain(text), |_| false)
}

/// A YAML string. Cards refuse `&` where it could begin an anchor, and YAML some characters that cannot be printed.
pub(super) fn yaml(text: &str) -> String {
    escaped(text, |c| {
        c == '&' || !c.is_ascii() && !c.is_alphanumeric() || c.is_control()
    })
}

/// A text between quotes, as TOML and YAML both read it.
fn escaped(text: &str, is_special: fn(char) -> bool) -> String {
    let one = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        '\n' => "\\n".to_owned(),
        _ if is_special(c) => format!("\\U{:08X}", u32::from(c)),
        _ => c.to_string(),
    };
    format!("\"{}\"", text.chars().map(one).collect::<String>())
}

/// One line, whatever an artifact says.
fn plain(text: &str) -> String {
    text.chars()
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect()
}
