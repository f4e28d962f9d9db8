//! Which files of a repository a package needs: safetensors for transformers, else GGUF, else ONNX.

use std::collections::BTreeSet;

use fieldmark_package::inspect::gguf;
use fieldmark_package::transformers;
use fieldmark_protocol::manifest::CARD_FILE;

use crate::card::is_license_file;
use crate::{Error, HubReference};

/// The quantisation that llama.cpp and Ollama also choose by default.
const DEFAULT_QUANTISATION: &str = "Q4_K_M";
/// Maximum number of files that an error lists.
const LISTED_MAX: usize = 30;
/// Files that describe the inputs and outputs of an ONNX model.
const ONNX_SIDE_FILES: [&str; 7] = [
    "config.json",
    "config_sentence_transformers.json",
    "modules.json",
    "preprocessor_config.json",
    "sentence_bert_config.json",
    "tokenizer.json",
    "tokenizer_config.json",
];

/// The files of one model.
#[derive(Debug)]
pub(super) struct Selection {
    pub(super) files: BTreeSet<String>,
    /// The first part of a GGUF model.
    pub(super) gguf: Option<String>,
    /// A name that distinguishes the variants of a repository.
    pub(super) name: String,
}

pub(super) fn select(
    paths: &[String],
    reference: &HubReference,
    generates_text: bool,
) -> Result<Selection, Error> {
    let ggufs: Vec<&str> = paths
        .iter()
        .map(String::as_str)
        .filter(|path| is_gguf_model(path))
        .collect();
    let graphs: Vec<&str> = paths
        .iter()
        .map(String::as_str)
        .filter(|path| is_graph(path))
        .collect();
    let name = file_name(&reference.repository);
    let mut safetensors = transformers::needed(paths);
    // An adapter is downloaded for the command that merges it.
    if !safetensors.is_empty() || ggufs.is_empty() && graphs.is_empty() {
        safetensors.extend(transformers::lora::needed(paths));
    }
    let mut selection = match reference.variant.as_deref() {
        Some(variant) if variant.eq_ignore_ascii_case("onnx") => {
            onnx(paths, default_graph(&graphs, reference)?, name)
        }
        Some(variant) if variant.ends_with(".onnx") => {
            let matching = named(&graphs, variant);
            onnx(paths, only(&matching, &graphs, reference, variant)?, name)
        }
        Some(variant) => parts(paths, quantised(&ggufs, variant, reference)?, reference)?,
        None if !safetensors.is_empty() && (!generates_text || ggufs.is_empty()) => Selection {
            files: safetensors.into_iter().collect(),
            gguf: None,
            name: name.to_owned(),
        },
        None => match ggufs.as_slice() {
            [] if graphs.is_empty() => return Err(unsupported(paths, reference)),
            [] => onnx(paths, default_graph(&graphs, reference)?, name),
            [single] => parts(paths, single, reference)?,
            _ => parts(
                paths,
                quantised(&ggufs, DEFAULT_QUANTISATION, reference)?,
                reference,
            )?,
        },
    };
    let documents = paths
        .iter()
        .filter(|path| *path == CARD_FILE || is_license_file(path));
    selection.files.extend(documents.cloned());
    Ok(selection)
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Whether a file is the first part of a GGUF model, and not a vision projector or an importance matrix.
fn is_gguf_model(path: &str) -> bool {
    let name = file_name(path).to_lowercase();
    let is_auxiliary = name.contains("mmproj")
        || name.starts_with("imatrix")
        || name.ends_with("imatrix.gguf") && !name.contains('q');
    path.ends_with(".gguf") && !is_auxiliary && gguf::parts(path).first().is_some_and(|first| first == path)
}

/// Whether a file is an ONNX model in one of the places where `import` looks.
fn is_graph(path: &str) -> bool {
    path.ends_with(".onnx") && !path.strip_prefix("onnx/").unwrap_or(path).contains('/')
}

/// The candidates with this path, or else with this file name.
fn named<'a>(candidates: &[&'a str], variant: &str) -> Vec<&'a str> {
    let is_path = candidates.contains(&variant);
    let matches = |path: &&str| variant == if is_path { path } else { file_name(path) };
    candidates.iter().copied().filter(matches).collect()
}

/// The GGUF model that has this file name, or this quantisation as a whole word of its path.
fn quantised<'a>(ggufs: &[&'a str], variant: &str, reference: &HubReference) -> Result<&'a str, Error> {
    let wanted = variant.to_ascii_lowercase();
    let has_quantisation = |path: &&str| {
        let path = path.to_ascii_lowercase();
        path.match_indices(&wanted).any(|(at, _)| {
            let (before, rest) = path.split_at(at);
            let after = rest.strip_prefix(&wanted).unwrap_or_default();
            (before.is_empty() || before.ends_with(['-', '_', '.', '/']))
                && after.starts_with(['-', '.', '/'])
        })
    };
    let mut matching = named(ggufs, variant);
    if matching.is_empty() {
        matching.extend(ggufs.iter().copied().filter(has_quantisation));
    }
    only(&matching, ggufs, reference, variant)
}

fn default_graph<'a>(graphs: &[&'a str], reference: &HubReference) -> Result<&'a str, Error> {
    let usual = ["model.onnx", "onnx/model.onnx"]
        .into_iter()
        .find(|path| graphs.contains(path));
    usual.map_or_else(|| only(graphs, graphs, reference, "onnx"), Ok)
}

/// The single match, or an error that lists the choices.
fn only<'a>(
    matching: &[&'a str],
    all: &[&str],
    reference: &HubReference,
    variant: &str,
) -> Result<&'a str, Error> {
    let choices = |paths: &[&str]| {
        let more = if paths.len() > LISTED_MAX { ", …" } else { "" };
        let listed = paths.get(..LISTED_MAX).unwrap_or(paths).join(", ");
        format!("choose one as {reference}:QUANT or {reference}:FILE, from {listed}{more}")
    };
    match matching {
        [single] => Ok(single),
        [] if all.is_empty() => Err(Error::NotFound(format!(
            "{reference} has no file for ':{variant}', which selects among GGUF and ONNX files; omit it, or use @{variant} \
             for a branch or tag"
        ))),
        [] => Err(Error::NotFound(format!(
            "{reference} has no file for '{variant}'; {}",
            choices(all)
        ))),
        several => Err(Error::Usage(format!(
            "{reference} has several files for '{variant}'; {}",
            choices(several)
        ))),
    }
}

fn parts(paths: &[String], first: &str, reference: &HubReference) -> Result<Selection, Error> {
    let parts = gguf::parts(first);
    if let Some(missing) = parts.iter().find(|part| !paths.contains(part)) {
        return Err(Error::NotFound(format!(
            "{reference}: the part {missing} of a split model is missing"
        )));
    }
    let stem = file_name(first).trim_end_matches(".gguf");
    let stem = stem.split_once("-00001-of-").map_or(stem, |(stem, _)| stem);
    let name = match stem.strip_prefix("ggml-").unwrap_or(stem).strip_prefix("model") {
        Some(suffix) if suffix.is_empty() || suffix.starts_with(['-', '_', '.']) => {
            format!("{}{suffix}", file_name(&reference.repository))
        }
        _ => stem.to_owned(),
    };
    Ok(Selection {
        files: parts.into_iter().collect(),
        gguf: Some(first.to_owned()),
        name,
    })
}

fn onnx(paths: &[String], graph: &str, name: &str) -> Selection {
    let directory = graph.strip_suffix(file_name(graph)).unwrap_or_default();
    let is_needed = |path: &&String| {
        let data = path.strip_prefix(graph);
        data.is_some_and(|rest| rest.is_empty() || rest == ".data" || rest.starts_with("_data"))
            || ONNX_SIDE_FILES.contains(&path.strip_prefix(directory).unwrap_or(path))
            || path.ends_with("Pooling/config.json")
    };
    let stem = file_name(graph).trim_end_matches(".onnx");
    Selection {
        files: paths.iter().filter(is_needed).cloned().collect(),
        gguf: None,
        name: stem
            .strip_prefix("model")
            .map_or_else(|| format!("{name}-{stem}"), |suffix| format!("{name}{suffix}")),
    }
}

fn unsupported(paths: &[String], reference: &HubReference) -> Error {
    let has = |extensions: &[&str]| {
        paths
            .iter()
            .any(|path| extensions.iter().any(|extension| path.ends_with(extension)))
    };
    let cause = if has(&["adapter_config.json"]) {
        "it is an adapter for another model; merge it into its base model first"
    } else if has(&[".safetensors"]) {
        "its safetensors files are not a transformers, timm or Sentence Transformers model"
    } else if has(&[".bin", ".pt", ".pth", ".ckpt", ".pkl"]) {
        "its weights are pickles, which can run code when loaded; if it has a pull request that adds safetensors, select it \
         with @refs/pr/NUMBER"
    } else {
        "it has no weights in safetensors, GGUF or ONNX"
    };
    Error::Refused(format!("{reference} cannot be imported: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Reference;

    /// The name and files that are selected from a listing, or the error.
    fn selected(listing: &str, suffix: &str) -> String {
        let paths: Vec<String> = listing.split_whitespace().map(str::to_owned).collect();
        let Ok(Reference::Hub(reference)) = format!("hf:acme/m{suffix}").parse() else {
            panic!("{suffix}");
        };
        match select(&paths, &reference, false) {
            Ok(found) => format!("{}: {}", found.name, Vec::from_iter(found.files).join(" ")),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn safetensors_are_preferred_and_onnx_can_be_requested() {
        let listing = ".gitattributes LICENSE README.md config.json model.safetensors pytorch_model.bin tf_model.h5 \
            tokenizer.json onnx/model.onnx onnx/model.onnx_data onnx/model_q4.onnx onnx/model_q4.onnx_data";
        assert_eq!(
            selected(listing, ""),
            "m: LICENSE README.md config.json model.safetensors tokenizer.json"
        );
        assert_eq!(
            selected(listing, ":onnx"),
            "m: LICENSE README.md config.json onnx/model.onnx onnx/model.onnx_data tokenizer.json"
        );
        assert!(
            selected(listing, ":model_q4.onnx")
                .starts_with("m_q4: LICENSE README.md config.json onnx/model_q4.onnx ")
        );
        assert!(selected(listing, ":v2").contains("use @v2"));
        assert_eq!(selected("README.md net.onnx", ""), "m-net: README.md net.onnx");
        assert!(selected("encoder.onnx decoder.onnx", "").contains("several files"));
    }

    #[test]
    fn a_quantisation_matches_a_whole_word() {
        let listing = "s-Q4_K_M.gguf s-Q4_K.gguf s-IQ4_K.gguf s.BF16.gguf s.f16.gguf mmproj-F16.gguf a-Q2_K.gguf b-Q2_K.gguf \
            Q8_0/s-Q8_0-00001-of-00002.gguf Q8_0/s-Q8_0-00002-of-00002.gguf s-Q6_K-00001-of-00002.gguf";
        for (suffix, expected) in [
            ("", "s-Q4_K_M: s-Q4_K_M.gguf"),
            (":q4_k", "s-Q4_K: s-Q4_K.gguf"),
            (":F16", "s.f16: s.f16.gguf"),
            (":b-Q2_K.gguf", "b-Q2_K: b-Q2_K.gguf"),
            (
                ":Q8_0",
                "s-Q8_0: Q8_0/s-Q8_0-00001-of-00002.gguf Q8_0/s-Q8_0-00002-of-00002.gguf",
            ),
        ] {
            assert_eq!(selected(listing, suffix), expected);
        }
        assert!(selected(listing, ":Q2_K").ends_with("from a-Q2_K.gguf, b-Q2_K.gguf"));
        assert!(selected(listing, ":Q4").contains("has no file for 'Q4'"));
        assert!(selected(listing, ":Q6_K").contains("00002-of-00002.gguf of a split model is missing"));
        assert_eq!(selected("ggml-model-f16.gguf", ""), "m-f16: ggml-model-f16.gguf");
    }

    #[test]
    fn unsupported_repositories_say_why() {
        assert!(selected("config.json pytorch_model.bin", "").contains("pickles"));
        assert!(selected("adapter_config.json adapter_model.bin", "").contains("merge it"));
        assert!(selected("README.md", "").contains("no weights"));
    }
}
