//! Models as people export and download them: the package that is started from one answers what its own framework does.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test that panics is a test that fails"
)]

use std::path::{Path, PathBuf};

use fieldmark_package::starter::{self, Start, Started};
use fieldmark_package::{Package, RunnerBuilder, Source, pack};
use fieldmark_protocol::manifest::{Manifest, Role};
use fieldmark_supervisor::{Runner, SupervisorConfig};
use fieldmark_tensors::values;
use serde_json::Value;

fn exports() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fixtures/exports")
}

/// A package in a folder of its own.
async fn started(name: &str, home: &Path) -> (Started, Manifest) {
    let start = Start {
        from: exports().join(name),
        into: Some(home.join("package")),
        ..Start::default()
    };
    let config = SupervisorConfig::beside_current_exe().unwrap();
    let started = starter::start(&start, Some(&config)).await.unwrap();
    let manifest = std::fs::read_to_string(started.folder.join("fieldmark.toml")).unwrap();
    (started, Manifest::parse(&manifest).unwrap())
}

fn flat(value: &Value, into: &mut Vec<Value>) {
    match value {
        Value::Array(all) => all.iter().for_each(|one| flat(one, into)),
        one => into.push(one.clone()),
    }
}

/// Packs what was started and compares its answers.
async fn answers_as_its_framework(name: &str, home: &Path) {
    let all: Value = serde_json::from_slice(&std::fs::read(exports().join("answers.json")).unwrap()).unwrap();
    let expected = &all[name];
    let builder = RunnerBuilder::new(home, SupervisorConfig::beside_current_exe().unwrap());
    let folder = home.join("package");
    let release = pack(&folder, &builder).await.unwrap().release;
    let spec = builder.prepare(&release, Source::Folder(&folder)).await.unwrap();
    let runner = Runner::start(&builder.config, spec).await.unwrap();
    let inputs = values::read(&expected["inputs"], &release.inputs).unwrap();
    let outputs = runner.infer(inputs).await.unwrap();
    runner.shutdown().await;
    for (output, right) in expected["outputs"].as_object().unwrap() {
        let found = outputs.iter().find(|found| found.name.ends_with(output)).unwrap();
        let found = values::to_protocol(found).unwrap()["data"]
            .as_array()
            .unwrap()
            .clone();
        let mut all = Vec::new();
        flat(right, &mut all);
        assert_eq!(found.len(), all.len(), "{name}: {output}");
        for (found, right) in found.iter().zip(&all) {
            let near = match (found.as_f64(), right.as_f64()) {
                (Some(found), Some(right)) => (found - right).abs() < 1e-4,
                _ => found == right,
            };
            assert!(near, "{name}: {output}: {found} and not {right}");
        }
    }
}

fn roles(manifest: &Manifest) -> Vec<Option<Role>> {
    manifest.outputs.iter().map(|output| output.role).collect()
}

#[tokio::test]
async fn a_pipeline_takes_columns_by_name_and_its_maps_become_a_tensor() {
    let home = tempfile::tempdir().unwrap();
    let (_, manifest) = started("customers.onnx", home.path()).await;
    assert_eq!(manifest.model.labels, ["leaves", "stays"]);
    let columns: Vec<&str> = manifest
        .inputs
        .iter()
        .map(|input| input.columns[0].as_str())
        .collect();
    assert_eq!(columns, ["age", "income", "region"]);
    assert_eq!(roles(&manifest), [Some(Role::Class), Some(Role::Probabilities)]);
    answers_as_its_framework("customers.onnx", home.path()).await;
}

#[tokio::test]
async fn trees_of_mlflow_know_their_columns() {
    for name in ["flowers", "boosted"] {
        let home = tempfile::tempdir().unwrap();
        let (_, manifest) = started(name, home.path()).await;
        assert_eq!(
            manifest.inputs[0].columns,
            ["petal length", "petal width", "stem"]
        );
        assert_eq!(manifest.model.labels, ["0", "1", "2"]);
        assert_eq!(roles(&manifest), [Some(Role::Class), Some(Role::Probabilities)]);
        answers_as_its_framework(&format!("{name}/model.onnx"), home.path()).await;
    }
}

#[tokio::test]
async fn a_regression_in_64_bits_gives_a_value() {
    let home = tempfile::tempdir().unwrap();
    let (_, manifest) = started("rent.onnx", home.path()).await;
    assert_eq!(roles(&manifest), [Some(Role::Value)]);
    answers_as_its_framework("rent.onnx", home.path()).await;
}

#[tokio::test]
async fn words_are_folded_as_in_a_locale_that_is_not_installed() {
    let home = tempfile::tempdir().unwrap();
    started("reviews.onnx", home.path()).await;
    answers_as_its_framework("reviews.onnx", home.path()).await;
}

#[tokio::test]
async fn a_download_of_a_picture_model_brings_its_preprocessing_and_weights() {
    let home = tempfile::tempdir().unwrap();
    let (started, manifest) = started("photos", home.path()).await;
    assert!(started.open.is_empty(), "{:?}", started.open);
    let input = &manifest.inputs[0];
    assert_eq!(input.shape, [-1, 3, 4, 6]);
    let picture = input.picture.as_ref().unwrap();
    assert_eq!(
        (picture.crop, picture.mean.as_slice()),
        (Some([4, 6]), &[0.485, 0.456, 0.406][..])
    );
    assert_eq!(
        (manifest.model.labels.len(), roles(&manifest)),
        (2, vec![Some(Role::Logits)])
    );
    answers_as_its_framework("photos", home.path()).await;
}

#[tokio::test]
async fn a_download_of_a_text_model_takes_texts() {
    let home = tempfile::tempdir().unwrap();
    let (started, manifest) = started("sentiment", home.path()).await;
    assert_eq!(
        (manifest.inputs.len(), manifest.inputs[0].datatype.as_str()),
        (1, "BYTES")
    );
    let tokenizer = manifest.tokenizer.as_ref().unwrap();
    assert_eq!(
        (tokenizer.file.as_str(), tokenizer.length_max),
        ("tokenizer.json", Some(64))
    );
    assert!(started.folder.join("tokenizer.json").is_file());
    assert_eq!(manifest.model.labels, ["NEGATIVE", "POSITIVE"]);
}

#[tokio::test]
async fn only_earlier_releases_truncate_pairs_early() {
    let home = tempfile::tempdir().unwrap();
    let folder = started("sentiment", home.path()).await.0.folder;
    let manifest = folder.join("fieldmark.toml");
    let second = "\n[[input]]\nname = 'text_pair'\ndatatype = 'BYTES'\nshape = [-1]\n";
    std::fs::write(&manifest, std::fs::read_to_string(&manifest).unwrap() + second).unwrap();
    let builder = RunnerBuilder::new(home.path(), SupervisorConfig::beside_current_exe().unwrap());
    let current = Package::read(&folder).unwrap().hash().unwrap();
    let mut earlier = current.clone();
    earlier.mark = Default::default();
    for (release, is_early) in [(current, false), (earlier, true)] {
        let spec = builder.prepare(&release, Source::Folder(&folder)).await.unwrap();
        assert_eq!(spec.tokenizer.unwrap().truncates_pairs_early, is_early);
    }
}

/// The vectors of some texts, whose tokens a package makes into one as `pooling` says.
async fn vectors(pooling: &str, modules: &str, texts: &[&str]) -> Vec<Vec<f64>> {
    Box::pin(vectors_of(&exports().join("sentences"), pooling, modules, texts)).await
}

/// The same for the model in a directory.
async fn vectors_of(model: &Path, pooling: &str, modules: &str, texts: &[&str]) -> Vec<Vec<f64>> {
    let home = tempfile::tempdir().unwrap();
    let download = home.path().join("download");
    std::fs::create_dir_all(download.join("1_Pooling")).unwrap();
    for file in ["model.onnx", "tokenizer.json"] {
        std::fs::copy(model.join(file), download.join(file)).unwrap();
    }
    std::fs::write(download.join("modules.json"), modules).unwrap();
    std::fs::write(download.join("1_Pooling/config.json"), pooling).unwrap();
    let start = Start {
        from: download,
        into: Some(home.path().join("package")),
        ..Start::default()
    };
    let config = SupervisorConfig::beside_current_exe().unwrap();
    let folder = starter::start(&start, Some(&config)).await.unwrap().folder;
    let builder = RunnerBuilder::new(home.path(), config);
    let release = pack(&folder, &builder).await.unwrap().release;
    let spec = builder.prepare(&release, Source::Folder(&folder)).await.unwrap();
    let runner = Runner::start(&builder.config, spec).await.unwrap();
    let inputs = values::read(&serde_json::json!({ "text": texts }), &release.inputs).unwrap();
    let outputs = runner.infer(inputs).await.unwrap();
    runner.shutdown().await;
    let numbers = outputs[0].numbers();
    numbers
        .chunks(numbers.len() / texts.len())
        .map(<[f64]>::to_vec)
        .collect()
}

#[tokio::test]
async fn the_prompts_of_a_graph_never_repeat_its_prefix() {
    let home = tempfile::tempdir().unwrap();
    let from = home.path().join("download");
    std::fs::create_dir_all(from.join("1_Pooling")).unwrap();
    for file in ["model.onnx", "tokenizer.json"] {
        std::fs::copy(exports().join("sentences").join(file), from.join(file)).unwrap();
    }
    let settings = r#"{"prompts": {"any": "q: "}, "default_prompt_name": "any", "truncate_dim": 1}"#;
    for (file, text) in [
        ("config_sentence_transformers.json", settings),
        ("1_Pooling/config.json", r#"{"pooling_mode": "mean"}"#),
        ("extra.bin", ""),
    ] {
        std::fs::write(from.join(file), text).unwrap();
    }
    for (name, document, prefix, query) in [
        ("same", None, "q: ", None),
        ("other", Some("d: "), "", Some("q: ")),
    ] {
        let start = Start {
            from: from.clone(),
            into: Some(home.path().join(name)),
            document_prompt: document.map(str::to_owned),
            ..Start::default()
        };
        let started = starter::start(&start, None).await.unwrap();
        let manifest = Package::read(&started.folder).unwrap().manifest().clone();
        assert_eq!(manifest.tokenizer.unwrap().prefix, prefix);
        assert_eq!(manifest.retrieval.query_prompt.as_deref(), query);
        assert_eq!(manifest.retrieval.document_prompt.as_deref(), document);
        let notes = started.notes.join("\n");
        assert!(
            notes.contains("truncate_dim\nfiles not used: extra.bin\n"),
            "{notes}"
        );
    }
}

#[tokio::test]
async fn pooling_can_be_added_to_a_model_that_was_imported_without_it() {
    let home = tempfile::tempdir().unwrap();
    for file in ["model.onnx", "tokenizer.json"] {
        std::fs::copy(exports().join("sentences").join(file), home.path().join(file)).unwrap();
    }
    let start = Start {
        from: home.path().join("model.onnx"),
        into: Some(home.path().join("unpooled")),
        ..Start::default()
    };
    let unpooled = starter::start(&start, None).await.unwrap().folder;
    let pooling = r#"{ "pooling_mode_max_tokens": true }"#;
    let found = Box::pin(vectors_of(&unpooled, pooling, "[]", &["good bad bad"])).await;
    assert_eq!(found, [[3.0, 2.0]]);
}

#[tokio::test]
#[ignore = "slow: starts many processes"]
async fn a_text_has_one_vector_whatever_stands_beside_it() {
    // Its tokens' vectors are (3, -4), (1, 2) and (1, 2).
    let text = "good bad bad";
    let root = 3_f64.sqrt();
    for (mode, expected) in [
        ("cls_token", vec![3.0, -4.0]),
        ("max_tokens", vec![3.0, 2.0]),
        ("mean_tokens", vec![5.0 / 3.0, 0.0]),
        ("mean_sqrt_len_tokens", vec![5.0 / root, 0.0]),
        ("weightedmean_tokens", vec![8.0 / 6.0, 1.0]),
        ("lasttoken", vec![1.0, 2.0]),
    ] {
        let pooling = format!("{{ \"pooling_mode_{mode}\": true }}");
        let alone = vectors(&pooling, "[]", &[text]).await;
        let together = vectors(&pooling, "[]", &[text, "good soup soup bad good"]).await;
        for found in [&alone[0], &together[0]] {
            let is_near = found.len() == 2
                && found
                    .iter()
                    .zip(&expected)
                    .all(|(one, other)| (one - other).abs() < 1e-5);
            assert!(is_near, "{mode}: {found:?} and not {expected:?}");
        }
    }
    let modules = r#"[{"type": "sentence_transformers.models.Pooling", "path": "1_Pooling"},
        {"type": "sentence_transformers.models.Normalize", "path": "2_Normalize"}]"#;
    let both = r#"{ "pooling_mode_cls_token": true, "pooling_mode_lasttoken": true }"#;
    let normalised = &vectors(both, modules, &[text, "bad"]).await[0];
    let length = 30_f64.sqrt();
    let expected = [3.0, -4.0, 1.0, 2.0].map(|value| value / length);
    assert!(
        normalised
            .iter()
            .zip(expected)
            .all(|(one, other)| (one - other).abs() < 1e-5),
        "{normalised:?}"
    );
}
