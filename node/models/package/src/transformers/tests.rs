//! Model directories without real weights: what is imported, and what is rejected at import and before a runner starts.

mod imports;

use std::fs;

use fieldmark_protocol::manifest::Role;
use fieldmark_store::BlobStore;
use fieldmark_supervisor::SupervisorConfig;
use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::starter::{self, Start};
use crate::{Package, RunnerBuilder, Source};

const TENSOR: &str = r#"{"w":{"dtype":"F32","shape":[1],"data_offsets":[0,4]}}"#;

fn classifier(more: &Value) -> Value {
    let mut config = json!({ "architectures": ["BertForSequenceClassification"], "model_type": "bert",
        "id2label": { "0": "no", "1": "yes" } });
    config
        .as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    config
}

fn put(folder: &Path, file: &str, content: &Value) {
    let path = folder.join(file);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    let weights = [&(TENSOR.len() as u64).to_le_bytes(), TENSOR.as_bytes(), &[0; 4]].concat();
    let is_weights = extension(file) == "safetensors";
    fs::write(
        path,
        if is_weights {
            weights
        } else {
            content.to_string().into_bytes()
        },
    )
    .unwrap();
}

/// A classifier in `download`, with these files added or replaced.
fn download(files: &[(&str, Value)]) -> TempDir {
    let home = tempfile::tempdir().unwrap();
    let usual = [
        (TRANSFORMERS_ENTRY, classifier(&json!({}))),
        (WEIGHTS, Value::Null),
    ];
    for (file, content) in usual.iter().chain(files) {
        put(&home.path().join("download"), file, content);
    }
    home
}

async fn imported(home: &TempDir) -> Result<Package, PackageError> {
    let start = Start {
        from: home.path().join("download"),
        into: Some(home.path().join("model")),
        ..Start::default()
    };
    Package::read(&Box::pin(starter::start(&start, None)).await?.folder)
}

fn modules(kinds: &[&str]) -> (&'static str, Value) {
    let module = |(at, kind): (usize, &&str)| {
        let path = if at == 0 {
            String::new()
        } else {
            format!("{at}_{kind}")
        };
        json!({ "type": format!("sentence_transformers.models.{kind}"), "path": path })
    };
    ("modules.json", kinds.iter().enumerate().map(module).collect())
}

fn sentences(dense: Value) -> Vec<(&'static str, Value)> {
    vec![
        modules(&["Transformer", "Pooling", "Dense", "Normalize"]),
        (
            "1_Pooling/config.json",
            json!({ "word_embedding_dimension": 4, "pooling_mode_mean_tokens": true }),
        ),
        ("2_Dense/config.json", dense),
        ("2_Dense/model.safetensors", Value::Null),
    ]
}

#[test]
fn only_what_a_package_needs_is_taken_from_a_repository() {
    let listing = |paths: &str| paths.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let wanted = "config.json model.safetensors vocab.txt chat_template.jinja README.md LICENSE.txt 2_Dense/model.safetensors 1_Pooling/config.json";
    let others = "pytorch_model.bin train.py onnx/model.onnx onnx/config.json 2_Dense/pytorch_model.bin model.fp16.safetensors \
        license.py model-00001-of-00002.safetensors ../config.json 1_Pooling/../../config.json";
    assert_eq!(needed(&listing(&format!("{wanted} {others}"))), listing(wanted));
    let sharded = listing("config.json model.safetensors.index.json model-00001-of-00002.safetensors");
    assert_eq!(needed(&sharded), sharded);
    assert!(needed(&listing("config.json pytorch_model.bin")).is_empty());
}

#[tokio::test]
async fn the_manifest_follows_from_the_configuration() {
    let head = |name: &str| json!({ "architectures": [name] });
    let timm =
        json!({ "architectures": null, "architecture": "resnet18", "num_classes": 2, "pretrained_cfg": {} });
    let whisper = json!({ "architectures": ["WhisperForConditionalGeneration"], "model_type": "whisper" });
    let pair = json!({ "id2label": { "0": "entailment", "1": "neutral" } });
    for (config, inputs, role) in [
        (json!({}), "text", Role::Logits),
        (pair, "text text_pair", Role::Logits),
        (json!({ "id2label": { "0": "LABEL_0" } }), "text", Role::Value),
        (
            json!({ "problem_type": "multi_label_classification" }),
            "text",
            Role::IndependentLogits,
        ),
        (head("ViTForImageClassification"), "image", Role::Logits),
        (timm, "image", Role::Logits),
        (head("BertForTokenClassification"), "text", Role::Unscored),
        (head("DetrForObjectDetection"), "image", Role::Unscored),
        (whisper, "audio sampling_rate", Role::Unscored),
    ] {
        let home = download(&[
            (TRANSFORMERS_ENTRY, classifier(&config)),
            ("train.py", Value::Null),
        ]);
        let package = imported(&home).await.unwrap();
        let names: Vec<String> = package
            .sample()
            .unwrap()
            .into_iter()
            .map(|input| input.name)
            .collect();
        assert_eq!(
            (names.join(" ").as_str(), package.manifest.outputs[0].role),
            (inputs, Some(role)),
            "{config}"
        );
        let advice = package.advice();
        assert!(advice.is_empty(), "{advice:?}");
    }
    let dense = json!({ "out_features": 3, "activation_function": "torch.nn.modules.activation.Tanh" });
    let package = imported(&download(&sentences(dense))).await.unwrap();
    assert_eq!(package.manifest.outputs[0].shape, [-1, 3]);
    let mut truncated = sentences(json!({ "out_features": 3 }));
    truncated.push(("config_sentence_transformers.json", json!({ "truncate_dim": 2 })));
    let package = imported(&download(&truncated)).await.unwrap();
    assert_eq!(package.manifest.outputs[0].shape, [-1, 2]);
}

/// Files to add, and a word of the error.
fn unsafe_downloads() -> Vec<(Vec<(&'static str, Value)>, &'static str)> {
    let config = |key: &'static str, value: Value| {
        (
            vec![(TRANSFORMERS_ENTRY, classifier(&json!({ key: value })))],
            key,
        )
    };
    let other =
        |file: &'static str, key: &'static str, value: Value| (vec![(file, json!({ key: value }))], key);
    let activation = json!({ "out_features": 3, "activation_function": "torch.hub.load" });
    let with_arguments = (
        "sentence_bert_config.json",
        json!({ "model_args": { "revision": "other" } }),
    );
    vec![
        config("future_class", json!("modeling.Model")),
        config("future_kernel", json!("someone/kernel")),
        config("attribute_map", json!({ "model_args": "prompts" })),
        config("__dict__", json!({ "_attn_implementation_internal": "eager" })),
        config("custom_pipelines", json!({ "task": { "impl": "pipeline.Own" } })),
        config("attn_implementation", json!("someone/kernel")),
        config("_attn_implementation_internal", json!("someone/kernel")),
        config("attn_implementation", json!("flash_attention_2")),
        other("special_tokens_map.json", "vocab_file", json!("/etc/passwd")),
        config("experts_implementation", json!({ "": "someone/kernel" })),
        config("quantization_config", json!({ "quant_method": "fp8" })),
        config("transformers_weights", json!("adapter_model.bin")),
        config("configuration_files", json!(["config.1.0.json"])),
        config("torch_dtype", json!("load")),
        config("tokenizer_class", json!("AutoModel")),
        config("model_type", json!("../../os")),
        config("architecture", json!("hf-hub:someone/model")),
        config("backbone_config", json!({ "backbone": "local-dir:/etc" })),
        config("model_args", json!({ "checkpoint_path": "vocab.txt" })),
        config("prompts", json!({ "deeper": [{ "custom_pipelines": ["a.B"] }] })),
        config("sentence_transformers", json!({ "activation_fn": "os.abort" })),
        other("tokenizer_config.json", "trust_remote_code", json!(true)),
        other(
            "tokenizer_config.json",
            "fast_tokenizer_files",
            json!(["../tokenizer.1.json"]),
        ),
        other("special_tokens_map.json", "gguf_file", json!("vocab.txt")),
        other(
            "preprocessor_config.json",
            "image_processor_type",
            json!("pipeline"),
        ),
        other(
            "generation_config.json",
            "custom_generate",
            json!("someone/generate"),
        ),
        (sentences(activation), "activation_function"),
        (
            [sentences(json!({ "out_features": 3 })), vec![with_arguments]].concat(),
            "model_args",
        ),
        (
            vec![("modules.json", json!([{ "type": "own.Transformer", "path": "" }]))],
            "own.Transformer",
        ),
        (vec![modules(&["Transformer", "Router"])], "Router"),
        (vec![(PEFT_CONFIG, json!({}))], "PEFT"),
    ]
}

/// The word of [`unsafe_downloads`] may be that of an outer key.
fn is_refusal(error: &PackageError, word: &str) -> bool {
    let (error, is_nested) = (
        error.to_string(),
        [
            "backbone_config",
            "model_args",
            "prompts",
            "sentence_transformers",
        ],
    );
    error.contains(word) || is_nested.contains(&word) && error.contains("does not allow")
}

#[tokio::test]
async fn configuration_that_runs_or_downloads_something_is_not_imported() {
    let language = classifier(&json!({ "architectures": ["LlavaForConditionalGeneration"] }));
    let unsupported = (vec![(TRANSFORMERS_ENTRY, language)], "not supported");
    for (files, word) in unsafe_downloads().into_iter().chain([unsupported]) {
        let home = download(&files);
        let error = imported(&home).await.unwrap_err();
        assert!(is_refusal(&error, word), "{word}: {error}");
        assert!(!home.path().join("model").exists());
    }
}

#[tokio::test]
async fn a_release_that_skipped_the_checks_is_not_loaded() {
    let index = json!({ "weight_map": { "w": "vocab.txt" } });
    let only_in_releases = [
        (
            vec![(INDEX, index), ("vocab.txt", Value::Null)],
            "not a safetensors shard",
        ),
        (vec![("pytorch_model.bin", Value::Null)], "pickled"),
        (vec![("custom_generate/generate.py", Value::Null)], "code"),
    ];
    for (files, word) in unsafe_downloads().into_iter().chain(only_in_releases) {
        let home = download(&[]);
        let mut package = imported(&home).await.unwrap();
        files
            .iter()
            .for_each(|(file, content)| put(&package.folder, file, content));
        assert!(
            is_refusal(&Package::read(&package.folder).unwrap_err(), word),
            "{word}"
        );
        package.files = files::list(&package.folder, files::Links::Refused).unwrap();
        let store = BlobStore::open(home.path().join("blobs")).unwrap();
        let (release, _) = package.import(&store).unwrap();
        fs::write(home.path().join("fieldmark-launcher"), "").unwrap();
        let builder = RunnerBuilder::new(home.path(), SupervisorConfig::in_folder(home.path()).unwrap());
        let error = Box::pin(builder.prepare(&release, Source::Store(&store)))
            .await
            .unwrap_err();
        assert!(is_refusal(&error, word), "{word}: {error}");
    }
}

#[tokio::test]
async fn a_link_out_of_the_download_is_not_copied() {
    let home = download(&[("../secret", Value::Null)]);
    std::os::unix::fs::symlink(home.path().join("secret"), home.path().join("download/vocab.txt")).unwrap();
    assert!(
        imported(&home)
            .await
            .unwrap_err()
            .to_string()
            .contains("symbolic link")
    );
}

#[test]
fn ordinary_configurations_pass() {
    let text = r#"{"time_step_limit": [0.0, Infinity, -Infinity, NaN], "note": "a \\\" NaN \\", "auto_map": null, "init_inputs": [],
        "_attn_implementation": "flash_attention_2", "_attn_implementation_autoset": true, "torch_dtype": "bfloat16", "backbone": "resnet50",
        "activation_function": "gelu_new", "label2id": {"dtype": 0, "architecture": 1}, "tokenizer_class": "BertTokenizerFast",
        "sbert_ce_default_activation_function": "torch.nn.modules.linear.Identity", "tokenizer_file": "/an/old/path"}"#;
    let config = keys::parse(text).unwrap();
    assert_eq!(config["note"], "a \\\" NaN \\");
    keys::check(TRANSFORMERS_ENTRY, &config).unwrap();
}

#[test]
fn the_interpreter_of_a_wheel_is_found_by_the_binary() {
    let of = |program: &str| installation::own_python(Path::new(program));
    let python = of("/venv/lib/python3.12/site-packages/fieldmark/bin/fieldmark");
    assert_eq!(python.as_deref(), Some(Path::new("/venv/bin/python3.12")));
    assert_eq!(of("/usr/local/bin/fieldmark"), None);
}

#[test]
fn entity_types_are_the_tags_without_their_position() {
    let config =
        json!({ "id2label": { "0": "O", "1": "B-per", "2": "I-PER", "3": "S-E-MAIL", "4": "", "5": "ORG" } });
    assert_eq!(entity_types(&config.to_string(), &[]), ["E-MAIL", "ORG", "PER"]);
    assert_eq!(entity_types("", &["B-LOC".to_owned()]), ["LOC"]);
}
