//! A package from a Hugging Face model directory with safetensors weights. Its files are taken unchanged; `exported.rs` may add a graph.

use std::path::{Path, PathBuf};

use fieldmark_protocol::manifest::{CARD_FILE, Input, MANIFEST_FILE, Output, Picture, Role, TEXT_PAIR};
use fieldmark_protocol::release::LABELS_MAX;
use fieldmark_protocol::runtime::{PYTHON_ENTRY, Runtime, TRANSFORMERS_ENTRY};
use serde_json::{Value, json};

use super::beside::{self, Beside};
use super::files::{Artifact, name_of_folder};
use super::text::SAMPLE_TEXT;
use super::{Draft, Start, Started, check_card, describe, finish, omitted, refuse_started, sentences};
use crate::transformers::{
    Checkpoint, INDEX, Installation, Task, WEIGHTS, architecture, lora, needed, pooling,
};
use crate::{PackageError, files};

/// The longest label that a release may have, in bytes.
const LABEL_BYTES_MAX: usize = 128;
/// The number of classes from which timm concludes that they are ImageNet's.
const IMAGENET_CLASSES: usize = 1000;

/// A model directory, and the files in it that go into the package.
pub(super) struct Download {
    pub(super) folder: PathBuf,
    pub(super) files: Vec<String>,
}

/// The model, if the artifact is such a directory without `predict.py` or an ONNX graph, or the configuration or weights in one.
pub(super) fn find(artifact: &Artifact) -> Option<Download> {
    let is_part = |path: &Path| {
        [TRANSFORMERS_ENTRY, WEIGHTS, INDEX]
            .iter()
            .any(|name| path.ends_with(name))
    };
    let folder = match artifact {
        Artifact::Folder(folder) if !folder.join(PYTHON_ENTRY).exists() => folder.clone(),
        Artifact::File { path, .. } if is_part(path) && path.is_file() => Path::new(".").join(path.parent()?),
        _ => return None,
    };
    let files = needed(&omitted::listing(&folder));
    (!files.is_empty()).then_some(Download { folder, files })
}

/// Refuses the directory of a PEFT adapter, or its weights or configuration.
pub(super) fn refuse_adapter(artifact: &Artifact) -> Result<(), PackageError> {
    let path = match artifact {
        Artifact::Folder(folder) if !folder.join(PYTHON_ENTRY).exists() => folder.clone(),
        Artifact::File { path, .. }
            if path
                .file_stem()
                .is_some_and(|stem| stem == "adapter_model" || stem == "adapter_config") =>
        {
            path.with_file_name(".")
        }
        _ => return Ok(()),
    };
    lora::refusal(&path).map_or(Ok(()), |detail| Err(PackageError::File { path, detail }))
}

/// A note on the `auto_map` of any configuration file. A model that needs that code is refused.
fn remote_code(start: &Start, download: &Download, config: &Value) -> Result<Option<String>, PackageError> {
    let has_map = |config: &Value| !config["auto_map"].is_null();
    let (name, python) = (
        architecture(config),
        start.python.as_deref().unwrap_or(Path::new("python3")),
    );
    if has_map(config) && Installation::find(python).is_ok_and(|installed| installed.lacks(name)) {
        return Err(PackageError::File {
            path: download.folder.join(TRANSFORMERS_ENTRY),
            detail: format!(
                "the key 'auto_map' loads code from the repository, and the installed transformers has no {name} of its own; \
                 upgrade transformers, or package the model with a predict.py"
            ),
        });
    }
    let folders = [download.folder.clone()];
    let names = download.files.iter().map(String::as_str);
    let mapped = Vec::from_iter(
        names.filter(|file| file.ends_with("config.json") && has_map(&beside::config(&folders, file))),
    );
    let effect = "transformers' own classes run instead of the repository's code, whose outputs may differ";
    Ok((!mapped.is_empty()).then(|| format!("{}: auto_map is ignored; {effect}", mapped.join(", "))))
}

/// Checks the model, and writes its package.
pub(super) async fn start(start: &Start, download: &Download) -> Result<Started, PackageError> {
    let from = &download.folder;
    let mut paths = download.files.iter().map(|file| from.join(file));
    if let Some(path) = paths.find(|path| !files::belongs(from, path)) {
        let detail =
            "this symbolic link leads outside the model's directory; replace it with a copy of the file"
                .to_owned();
        return Err(PackageError::File { path, detail });
    }
    let checkpoint = Checkpoint::read(from, &download.files)?;
    let artifact = Artifact::File {
        path: from.join(TRANSFORMERS_ENTRY),
        within: Some(from.clone()),
    };
    let folder = start.into.clone().unwrap_or_else(|| artifact.folder());
    refuse_started(&folder)?;
    check_card(&folder, start.license.as_deref())?;
    let mut draft = draft(start, download, &checkpoint);
    if checkpoint.task == Task::TextGeneration {
        super::generator::describe(&mut draft, start, from)?;
    } else {
        draft
            .name_classes(&start.labels)
            .map_err(|detail| PackageError::File {
                path: from.clone(),
                detail,
            })?;
    }
    draft.take_text_options(start, &artifact)?;
    draft
        .notes
        .extend(remote_code(start, download, &checkpoint.config)?);
    draft
        .notes
        .extend(omitted::in_checkpoint(from, &download.files, checkpoint.task));
    draft.name = start
        .into
        .as_deref()
        .map_or_else(|| artifact.name(), name_of_folder);
    let names = download.files.iter().filter(|name| *name != CARD_FILE);
    let mut copies: Vec<_> = names.map(|name| (from.join(name), name.clone())).collect();
    let _exported = draft.export(start, download, checkpoint.task).await;
    copies.append(&mut draft.files);
    let source = Start {
        from: from.clone(),
        ..start.clone()
    };
    draft.notes.extend(super::destination::check(
        &source,
        &folder,
        &Runtime::Transformers,
        &copies,
    )?);
    for (source, name) in &copies {
        super::files::copy(source, &folder.join(name))?;
    }
    finish(start, &artifact, folder, draft)
}

fn draft(start: &Start, download: &Download, checkpoint: &Checkpoint) -> Draft {
    let (task, config) = (checkpoint.task, &checkpoint.config);
    let mut draft = Draft {
        runtime: Runtime::Transformers,
        task: Some(task.name()),
        entry: TRANSFORMERS_ENTRY.to_owned(),
        license: start.license.clone(),
        facts: vec![format!("{} ({})", architecture(config), task.name())],
        ..Draft::default()
    };
    draft.facts.extend(checkpoint.weights.iter().cloned());
    let (datatype, shape, role) = match task {
        Task::TextClassification | Task::ImageClassification => {
            let (count, role) = classes(&mut draft, start, config);
            ("FP32", vec![-1, count], role)
        }
        Task::Embedding(dimension) | Task::ImageEmbedding(dimension) => {
            let is_bare = beside::config(std::slice::from_ref(&download.folder), "modules.json")
                .get(1)
                .is_none();
            draft.facts.extend(
                pooling(config)
                    .filter(|_| is_bare)
                    .map(|how| format!("pooling: {how}; a pretraining head is not used")),
            );
            ("FP32", vec![-1, dimension], Role::Embedding)
        }
        _ => ("BYTES", vec![-1], Role::Unscored),
    };
    let (inputs, output) = task.tensors();
    draft.outputs.push(Output {
        name: output.to_owned(),
        datatype: datatype.to_owned(),
        shape,
        role: Some(role),
    });
    let card = files::read_text(&download.folder.join(CARD_FILE)).unwrap_or_default();
    let is_cross_encoder = download.files.iter().any(|file| file == "modules.json");
    let is_pair = task == Task::TextClassification
        && (start.text_pair || is_cross_encoder || sentences::compares_two(config, &draft.labels, &card));
    if is_pair {
        let note = "the model takes a text pair: 'text', such as a question or premise, and 'text_pair'";
        draft.notes.push(note.to_owned());
    }
    let mut sample = serde_json::Map::new();
    for name in inputs.iter().copied().chain(is_pair.then_some(TEXT_PAIR)) {
        let (input, value) = input(name);
        draft.inputs.push(input);
        sample.insert(name.to_owned(), json!([value]));
    }
    draft.sample = Some(format!("{}\n", json!(sample)));
    draft
}

/// An input of the adapter, with one record for the sample.
fn input(name: &str) -> (Input, Value) {
    let of =
        |datatype: &str, shape: &[i64]| describe::input(name.to_owned(), datatype.to_owned(), shape.to_vec());
    match name {
        "image" => {
            let row = |y: u8| -> Vec<[u8; 3]> { (0..16).map(|x| [x * 16, y * 16, 128]).collect() };
            // The model's own processor resizes and normalises, so it gets the pixels as they are.
            let picture = Some(Picture {
                scale: Some(1.0),
                ..Picture::default()
            });
            let pixels: Vec<_> = (0..16).map(row).collect();
            (
                Input {
                    picture,
                    ..of("UINT8", &[-1, -1, -1, 3])
                },
                json!(pixels),
            )
        }
        "audio" => (of("FP32", &[-1, -1]), json!(vec![0; 4000])),
        "sampling_rate" => (of("INT32", &[-1]), json!(16_000)),
        _ => (of("BYTES", &[-1]), json!(SAMPLE_TEXT)),
    }
}

/// Sets the labels of a classifier, and returns the number of its logits and their role.
fn classes(draft: &mut Draft, start: &Start, config: &Value) -> (i64, Role) {
    let mut beside = Beside::default();
    beside.read_config(config);
    let named = config
        .get("id2label")
        .and_then(Value::as_object)
        .map(serde_json::Map::len);
    let stated = |key: &str| usize::try_from(config.get(key)?.as_u64()?).ok();
    let timm_classes = stated("num_classes").filter(|_| config.get("pretrained_cfg").is_some());
    let count = timm_classes
        .or(named)
        .or_else(|| stated("num_labels"))
        .unwrap_or(2);
    let mut labels = beside.labels;
    if count == 1 && start.labels.len() == 2 {
        draft.labels = vec!["0".to_owned(), "1".to_owned()];
        return (1, Role::Logits);
    }
    if labels.is_empty() && timm_classes == Some(IMAGENET_CLASSES) {
        let installed = Installation::find(start.python.as_deref().unwrap_or(Path::new("python3")));
        labels = installed
            .ok()
            .and_then(|found| found.imagenet_labels())
            .unwrap_or_default();
        if labels.is_empty() {
            let why = "which come from timm; install 'fieldmark[transformers]' and import the model again";
            draft
                .open
                .push(format!("{MANIFEST_FILE}: ImageNet's labels, {why}"));
        }
    }
    let is_unnamed = labels.is_empty();
    if is_unnamed && (!beside.is_exclusive || !start.labels.is_empty()) {
        labels = (0..count.min(LABELS_MAX + 1))
            .map(|class| class.to_string())
            .collect();
    }
    if labels.len() > LABELS_MAX || labels.iter().any(|label| label.len() > LABEL_BYTES_MAX) {
        labels.clear();
        draft.notes.push(format!(
            "labels: omitted, because a release has at most {LABELS_MAX} of {LABEL_BYTES_MAX} bytes each; classes are numbered"
        ));
    }
    let is_regression = config
        .get("problem_type")
        .is_some_and(|kind| kind == "regression");
    let role = match count {
        _ if !beside.is_exclusive && !labels.is_empty() => Role::IndependentLogits,
        1 => Role::Value,
        _ if is_regression || !beside.is_exclusive => Role::Unscored,
        _ => Role::Logits,
    };
    if !matches!(role, Role::Value | Role::Unscored) {
        if is_unnamed && start.labels.is_empty() {
            let note = "labels: the model does not name its classes, so they are numbered; to name them, import it with --labels";
            draft.notes.push(note.to_owned());
        }
        if labels.len() == count {
            draft.labels = labels;
        }
    }
    (i64::try_from(count).unwrap_or(-1), role)
}
