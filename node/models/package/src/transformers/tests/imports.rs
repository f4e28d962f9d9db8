//! What an import detects and reports: encoders, prompts, the task, and whatever it leaves out.

use fieldmark_protocol::manifest::Similarity;

use super::*;

const SETTINGS: &str = "config_sentence_transformers.json";

fn encoder(class: &str, model_type: &str) -> (&'static str, Value) {
    (
        TRANSFORMERS_ENTRY,
        json!({ "architectures": [class], "model_type": model_type, "hidden_size": 8, "vocab_size": 9 }),
    )
}

/// The package of a directory with this name, and what the import prints.
async fn import(
    name: &str,
    files: &[(&str, Value)],
    mut start: Start,
) -> Result<(Package, String), PackageError> {
    let home = download(files);
    (start.from, start.into) = (home.path().join(name), Some(home.path().join("model")));
    fs::rename(home.path().join("download"), &start.from).unwrap();
    let started = Box::pin(starter::start(&start, None)).await?;
    Ok((
        Package::read(&started.folder)?,
        [started.facts, started.notes].concat().join("\n"),
    ))
}

#[tokio::test]
async fn bare_encoders_return_a_vector_and_audio_models_are_not_taken_for_text() {
    for (config, task, pooling) in [
        (
            encoder("BertForMaskedLM", "bert"),
            "feature-extraction",
            "the mean",
        ),
        (
            encoder("Dinov2Model", "dinov2"),
            "image-feature-extraction",
            "class token",
        ),
    ] {
        let (package, printed) = import("m", &[config], Start::default()).await.unwrap();
        assert_eq!(package.manifest.outputs[0].shape, [-1, 8]);
        assert!(package.card.contains(&format!("\npipeline_tag: {task}\n")));
        assert!(printed.contains(pooling), "{printed}");
    }
    for class in ["HubertModel", "HubertForSequenceClassification"] {
        assert!(Task::of(&encoder(class, "hubert").1).is_err());
    }
}

#[tokio::test]
async fn prompts_come_from_options_then_the_configuration_then_the_family() {
    let named = json!({ "prompts": { "query": "q:\n", "document": "", "passage": "p: " }, "similarity_fn_name": "dot" });
    let default = json!({ "prompts": { "any": "a: " }, "default_prompt_name": "any" });
    for (name, settings, option, expected) in [
        ("m", &json!({}), None, [None, None]),
        (
            "e5-small-v2",
            &json!({}),
            None,
            [Some("query: "), Some("passage: ")],
        ),
        ("e5-large-instruct", &json!({}), None, [None, None]),
        ("e5-small-v2", &named, None, [Some("q:\n"), Some("p: ")]),
        ("m", &default, Some(""), [Some(""), Some("a: ")]),
    ] {
        let start = Start {
            query_prompt: option.map(str::to_owned),
            ..Start::default()
        };
        let files = [encoder("BertModel", "bert"), (SETTINGS, settings.clone())];
        let found = import(name, &files, start).await.unwrap().0.manifest.retrieval;
        assert_eq!(
            [found.query_prompt.as_deref(), found.document_prompt.as_deref()],
            expected
        );
        assert_eq!(found.similarity == Similarity::Dot, *settings == named);
    }
}

#[tokio::test]
async fn text_options_apply_or_are_refused() {
    let pair = Start {
        text_pair: true,
        ..Start::default()
    };
    let (package, _) = import("m", &[], pair.clone()).await.unwrap();
    assert_eq!(package.manifest.inputs[1].name, "text_pair");
    assert!(is_refusal(
        &import("m", &[encoder("BertModel", "bert")], pair)
            .await
            .unwrap_err(),
        "--text-pair"
    ));
    let prompt = Start {
        document_prompt: Some("d".to_owned()),
        ..Start::default()
    };
    assert!(is_refusal(
        &import("m", &[], prompt).await.unwrap_err(),
        "--document-prompt"
    ));
}

#[tokio::test]
async fn whatever_is_not_used_is_named() {
    let mut files = sentences(json!({ "out_features": 3, "later": false }));
    files.push((
        SETTINGS,
        json!({ "__version__": "6", "similarity_fn_name": "manhattan", "prompts": { "topic": "t: " } }),
    ));
    files.push((
        "tokenizer_config.json",
        json!({ "auto_map": ["own.Tokenizer", null] }),
    ));
    files.extend(
        [
            "own.py",
            "runs/a/log",
            "2_Dense/extra.pt",
            "7_Dense/config.json",
            "README.md",
            "chat_template.jinja",
        ]
        .map(|file| (file, Value::Null)),
    );
    let (package, printed) = import("m", &files, Start::default()).await.unwrap();
    assert!(package.files.contains(&"chat_template.jinja".to_owned()));
    for expected in [
        "files not used: 2_Dense/extra.pt, 7_Dense/, own.py, runs/\n",
        "outputs: later\n",
        "outputs: similarity_fn_name\n",
        "the prompt 'topic'",
        "tokenizer_config.json: auto_map is ignored",
        "README.md is not copied",
        "chat template is kept",
    ] {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
}

#[tokio::test]
async fn labels_name_only_classes_that_the_model_numbers() {
    let with = |labels: &[&str]| Start {
        labels: labels.iter().map(ToString::to_string).collect(),
        ..Start::default()
    };
    let config = |names: Value| [(TRANSFORMERS_ENTRY, classifier(&json!({ "id2label": names })))];
    let numbered = config(json!({ "0": "LABEL_0", "1": "LABEL_1" }));
    let (_, printed) = import("tuned", &numbered, with(&[])).await.unwrap();
    assert!(printed.contains("import it with --labels"), "{printed}");
    let (package, _) = import("tuned", &numbered, with(&["spam", "ham"])).await.unwrap();
    assert_eq!(package.manifest.model.labels, ["spam", "ham"]);
    for (files, reason) in [
        (numbered, "needs 2 different names"),
        (
            config(json!({ "0": "no", "1": "yes" })),
            "already has the classes",
        ),
        (config(json!({ "0": "LABEL_0" })), "has none"),
        ([encoder("BertModel", "bert")], "has none"),
    ] {
        let error = import("tuned", &files, with(&["spam"])).await.unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[tokio::test]
async fn a_directory_of_checkpoints_is_refused_with_the_latest() {
    let home = tempfile::tempdir().unwrap();
    for step in [50, 100] {
        for file in [TRANSFORMERS_ENTRY, WEIGHTS, "optimizer.pt", "training_args.bin"] {
            put(
                home.path(),
                &format!("download/checkpoint-{step}/{file}"),
                &classifier(&json!({})),
            );
        }
    }
    let error = format!("{:?}", imported(&home).await.unwrap_err());
    assert!(
        error.contains("training checkpoints") && error.contains("download/checkpoint-100"),
        "{error}"
    );
}
