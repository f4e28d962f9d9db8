//! Packages of language models in GGUF files. Their keys say all that a manifest and a card need, so nothing is run.

mod card;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::{Counted, Language, MANIFEST_FILE, Manifest, Output, Role};

use super::files::{self, Artifact};
use super::{Draft, Start, Started, describe, finish, text};
use crate::inspect::gguf::{self, Header, Kind, Model};
use crate::{PackageError, place};

/// How the names of files begin that say nothing of their model: those of llama.cpp's converters, and of Ollama's store.
const NAMELESS: [&str; 2] = ["ggml-model", "sha256-"];
/// Most models of a folder that are named.
const NAMED_MAX: usize = 8;

/// The GGUF file that is meant, if one is: the named one, or the only model of a folder that holds no other artifact.
pub(super) fn find(artifact: &Artifact) -> Result<Option<PathBuf>, PackageError> {
    match artifact {
        Artifact::File { path, .. } => Ok(gguf::is_one(path).then(|| path.clone())),
        Artifact::Folder(folder) if folder.join(super::PYTHON_ENTRY).exists() => Ok(None),
        Artifact::Folder(folder) => only_model(folder),
    }
}

/// Starts a package from any part of a model.
pub(super) fn start(start: &Start, path: &Path) -> Result<Started, PackageError> {
    let model = Model::read(path)?;
    start
        .adapters
        .iter()
        .try_for_each(|adapter| model.check_adapter(adapter))?;
    let within = start.from.is_dir().then(|| start.from.clone());
    let name = start
        .into
        .as_deref()
        .map_or_else(|| name(path, &model.header), files::name_of_folder);
    let folder = start
        .into
        .clone()
        .unwrap_or_else(|| files::folder_for(&name, within.as_deref()));
    super::refuse_started(&folder)?;
    let weights = weights(&model, start, &name)?;
    let mut draft = draft(start, &model, name, &weights).map_err(|detail| PackageError::File {
        path: path.to_owned(),
        detail,
    })?;
    let card = card::write(&mut draft, &model.header);
    check(&draft, &card, &weights).map_err(PackageError::manifest(path))?;
    draft.card = Some(card);
    let path = path.to_owned();
    let artifact = Artifact::File { path, within };
    draft.take_text_options(start, &artifact)?;
    super::check_card(&folder, start.license.as_deref())?;
    draft.notes.extend(super::destination::check(
        start,
        &folder,
        &draft.runtime,
        &weights,
    )?);
    fs::create_dir_all(&folder).map_err(PackageError::write(&folder))?;
    for (source, name) in &weights {
        put(source, &folder.join(name))?;
    }
    finish(start, &artifact, folder, draft)
}

fn only_model(folder: &Path) -> Result<Option<PathBuf>, PackageError> {
    let entries = fs::read_dir(folder).map_err(PackageError::io(folder))?;
    let names = entries
        .flatten()
        .filter_map(|entry| entry.file_name().into_string().ok());
    let names = names.filter(|name| name.ends_with(".gguf") && folder.join(name).is_file());
    let firsts: BTreeSet<String> = names.filter_map(|name| gguf::first_part(&name)).collect();
    // A file that cannot be read may be the model: what is wrong with it is said later.
    let is_model = |name: &&String| {
        let kind = gguf::read(&folder.join(name)).map(|header| header.kind);
        !matches!(kind, Ok(Kind::Adapter | Kind::Projector | Kind::Other))
    };
    let models: Vec<&str> = firsts.iter().filter(is_model).map(String::as_str).collect();
    match models.as_slice() {
        [] => Ok(firsts.first().map(|name| folder.join(name))),
        [one] => Ok(Some(folder.join(one))),
        several => {
            let named = several.get(..NAMED_MAX).unwrap_or(several).join(", ");
            Err(PackageError::File {
                path: folder.to_owned(),
                detail: format!(
                    "the directory contains {} GGUF models; pass one of them, such as {named}",
                    several.len()
                ),
            })
        }
    }
}

/// The name of the file, which tells quantisations of a model apart; that of its keys where the file's says nothing.
fn name(path: &Path, header: &Header) -> String {
    let file = path.file_name().unwrap_or_default().to_string_lossy();
    let stem = gguf::split_name(&file).map(|(stem, _)| stem);
    let stem = stem.or(file.strip_suffix(".gguf")).unwrap_or(&file);
    let is_hash = stem.len() == 64 && stem.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_nameless = is_hash || stem == "model" || NAMELESS.iter().any(|usual| stem.starts_with(usual));
    match header.name.as_ref().filter(|_| is_nameless) {
        Some(name) => files::fit(&format!("{name}-{}", header.quantisation.unwrap_or_default())),
        None => files::fit(stem),
    }
}

/// Parts, then adapters, each with its name in the package.
fn weights(model: &Model, start: &Start, name: &str) -> Result<Vec<(PathBuf, String)>, PackageError> {
    let mut weights: Vec<(PathBuf, String)> = Vec::new();
    for path in model.parts.iter().chain(&start.adapters) {
        let own = path.file_name().and_then(|own| own.to_str());
        let own = own.filter(|own| own.ends_with(".gguf") && !own.starts_with('.'));
        let inside = match (own, weights.len()) {
            (Some(own), _) => own.to_owned(),
            (None, 0) => format!("{name}.gguf"),
            (None, at) => format!("adapter-{at}.gguf"),
        };
        if weights.iter().any(|(_, taken)| *taken == inside) {
            let detail = format!(
                "the package already has a file '{inside}'; pass each adapter only once, or rename this one"
            );
            let path = path.clone();
            return Err(PackageError::File { path, detail });
        }
        weights.push((path.clone(), inside));
    }
    Ok(weights)
}

fn draft(start: &Start, model: &Model, name: String, weights: &[(PathBuf, String)]) -> Result<Draft, String> {
    let header = &model.header;
    if start.columns_of.is_some() {
        return Err("a language model takes text, not columns; omit --columns-of".to_owned());
    }
    let labels = labels(&start.labels)?;
    let (output, datatype, shape, role) = match header.kind {
        Kind::Embedder(_) if !labels.is_empty() || start.instruction.is_some() => {
            return Err(
                "this is an embedding model; --labels and --instruction apply only to text generation models"
                    .to_owned(),
            );
        }
        Kind::Embedder(length) => (
            "embedding",
            "FP32",
            vec![-1, length.map_or(-1, i64::from)],
            Some(Role::Embedding),
        ),
        _ => (
            "answer",
            "BYTES",
            vec![-1],
            (!labels.is_empty()).then_some(Role::Class),
        ),
    };
    let mut names = weights.iter().map(|(_, name)| name.clone());
    let is_base = header.kind == Kind::Writer && !header.has_template;
    let base = "the model has no chat template, so it is probably a base model that continues text instead of following \
        instructions";
    Ok(Draft {
        runtime: Runtime::Gguf,
        entry: names.next().unwrap_or_default(),
        inputs: vec![describe::input("text".to_owned(), "BYTES".to_owned(), vec![-1])],
        outputs: vec![Output {
            name: output.to_owned(),
            datatype: datatype.to_owned(),
            shape,
            role,
        }],
        language: Some(Language {
            context: header.context,
            adapters: names.skip(model.parts.len().saturating_sub(1)).collect(),
            instruction: start.instruction.clone().unwrap_or_default(),
            answer_tokens_max: None,
        }),
        license: start.license.clone(),
        sampled: true,
        notes: is_base.then(|| base.to_owned()).into_iter().collect(),
        name,
        labels,
        ..Draft::default()
    })
}

pub(super) fn labels(given: &[String]) -> Result<Vec<String>, String> {
    let labels: Vec<String> = given.iter().map(|label| label.trim().to_owned()).collect();
    let different: BTreeSet<&String> = labels.iter().filter(|label| !label.is_empty()).collect();
    if labels.len() == 1 || different.len() != labels.len() {
        return Err(format!(
            "--labels expects two or more distinct labels, such as --labels spam,ham; found {labels:?}"
        ));
    }
    Ok(labels)
}

/// What `publish` would refuse of manifest and card, before any file is written.
fn check(
    draft: &Draft,
    card: &str,
    weights: &[(PathBuf, String)],
) -> Result<(), fieldmark_protocol::manifest::ManifestError> {
    let texts = [MANIFEST_FILE, super::CARD_FILE, super::SAMPLE_FILE];
    let paths = weights.iter().map(|(_, name)| name.as_str()).chain(texts);
    let artifacts = paths.map(crate::files::unhashed).collect();
    let manifest = Manifest::parse(&text::manifest(draft, true))?;
    manifest.release(card, artifacts, Counted::default()).map(drop)
}

/// Puts weights into the package, unless they are there.
fn put(source: &Path, target: &Path) -> Result<(), PackageError> {
    if target.exists() && !target.is_symlink() {
        return Ok(());
    }
    place::share(source, target).map_err(PackageError::write(target))
}

#[cfg(test)]
mod tests;
