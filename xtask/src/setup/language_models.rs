//! Real servers of language models for tests: Ollama and llama.cpp from conda-forge, a tiny model that a script makes, and
//! SmolLM2 from Hugging Face.
//!
//! `fieldmark_tests::LanguageServer` describes the directory and starts them. Without `micromamba` or `curl`, tests that need
//! them are skipped.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use fieldmark_tests::{LANGUAGE_MODELS, LanguageServer, SMOL_Q4, TINY, TINY_Q4};
use serde_json::Value;

use super::{Download, conda, install};
use crate::cache::Cache;
use crate::process;

/// Change the number when the content changes, the script included.
const PLACE: &str = "language-models-3";
const TINY_SCRIPT: &str = include_str!("../../../tests/fixtures/tiny_gguf.py");
const TOOLS: [&str; 2] = ["micromamba", "curl"];
/// The newest that conda-forge has, as users have them; those for a processor, because others bring CUDA.
const PROGRAMS: [(&str, &str); 2] = [("ollama", "ollama=*=cpu*"), ("llama", "llama.cpp=*=cpu*")];
const MODEL: &str = "https://huggingface.co/HuggingFaceTB/SmolLM2-135M-Instruct/resolve/main";
const FILES: [&str; 6] = [
    "config.json",
    "generation_config.json",
    "model.safetensors",
    "special_tokens_map.json",
    "tokenizer.json",
    "tokenizer_config.json",
];

struct LanguageModels;

/// The environment in which tests and benches find them, and Fieldmark its `llama-server`; empty where they can neither be found
/// nor made, which is said.
pub(crate) fn variables() -> Result<Vec<(&'static str, PathBuf)>> {
    let both = |folder: PathBuf| {
        let server = folder.join("llama/bin/llama-server");
        vec![(LANGUAGE_MODELS, folder), ("FIELDMARK_LLAMA_SERVER", server)]
    };
    Ok(ensure()?.map(both).unwrap_or_default())
}

/// The folder with servers and models.
pub(crate) fn ensure() -> Result<Option<PathBuf>> {
    let cache = Cache::locate()?;
    if !LanguageModels.ready(&cache) {
        if let Some(missing) = TOOLS.iter().find(|tool| process::find_in_path(tool).is_none()) {
            eprintln!("== language models: {missing} is not installed, so tests that need them are skipped");
            return Ok(None);
        }
        if let Err(error) = install(&cache, &cache.lock()?, &LanguageModels) {
            eprintln!("== language models: tests that need them are skipped ({error:#})");
            return Ok(None);
        }
    }
    Ok(Some(cache.root().join(PLACE)))
}

impl Download for LanguageModels {
    fn title(&self) -> String {
        "Ollama, llama.cpp and a language model for tests (600 MB)".to_owned()
    }

    fn path(&self) -> &'static str {
        PLACE
    }

    fn ready(&self, cache: &Cache) -> bool {
        cache.root().join(PLACE).is_dir()
    }

    fn make(&self, made: &Path) -> Result<()> {
        let scratch = made.parent().unwrap_or(made);
        fs::create_dir_all(made).with_context(|| format!("cannot create {}", made.display()))?;
        for (folder, package) in PROGRAMS {
            conda(package, &made.join(folder), scratch)?;
        }
        let (smol, tiny) = (scratch.join("smol"), scratch.join("tiny.gguf"));
        download(&smol)?;
        process::run(Command::new("python3").args(["-c", TINY_SCRIPT]).arg(&tiny))?;
        let store = made.join("store");
        let server = LanguageServer::ollama_in(made, &store)?;
        for (name, source, is_quantised) in [
            (TINY, &tiny, false),
            (TINY_Q4, &tiny, true),
            (SMOL_Q4, &smol, true),
        ] {
            let file = scratch.join("Modelfile");
            // With a tiny model, several threads spend most of their time waiting for each other.
            let threads = if name == SMOL_Q4 {
                ""
            } else {
                "PARAMETER num_thread 1\n"
            };
            fs::write(&file, format!("FROM {}\n{threads}", source.display()))
                .context("cannot write a Modelfile")?;
            let mut create = Command::new(made.join("ollama/bin/ollama"));
            create.env("OLLAMA_HOST", server.address()).env("HOME", scratch);
            create.args(["create", name, "--file"]).arg(&file);
            if is_quantised {
                create.args(["--quantize", "q4_K_M"]);
            }
            process::capture(&mut create)?;
            let model = made.join(name).with_extension("gguf");
            fs::hard_link(blob(&store, name)?, &model)
                .with_context(|| format!("cannot link {}", model.display()))?;
        }
        Ok(())
    }
}

fn download(to: &Path) -> Result<()> {
    let mut command = Command::new("curl");
    command.args([
        "--fail",
        "--silent",
        "--show-error",
        "--location",
        "--create-dirs",
        "--output-dir",
    ]);
    command.arg(to).arg("--remote-name-all");
    process::capture(command.args(FILES.map(|file| format!("{MODEL}/{file}")))).map(|_| ())
}

/// The file in which Ollama keeps the weights of a model.
fn blob(store: &Path, model: &str) -> Result<PathBuf> {
    let manifest = store
        .join("manifests/registry.ollama.ai/library")
        .join(model)
        .join("latest");
    let text = fs::read(&manifest).with_context(|| format!("cannot read {}", manifest.display()))?;
    let text: Value = serde_json::from_slice(&text)?;
    let mut layers = text.get("layers").and_then(Value::as_array).into_iter().flatten();
    let weights = layers.find(|layer| {
        layer
            .get("mediaType")
            .is_some_and(|kind| kind == "application/vnd.ollama.image.model")
    });
    let Some(digest) = weights.and_then(|weights| weights.get("digest")?.as_str()) else {
        bail!("{} names no weights", manifest.display());
    };
    Ok(store.join("blobs").join(digest.replace(':', "-")))
}
