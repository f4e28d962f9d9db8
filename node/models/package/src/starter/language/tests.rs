//! Packages started from GGUF files that hold keys and no real weights.

use fieldmark_protocol::card::Card;
use tempfile::TempDir;

use super::*;
use crate::Package;
use crate::inspect::gguf::example::Example;

struct Desk(TempDir);

impl Desk {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn file(&self, name: &str, file: &Example) -> PathBuf {
        let path = self.0.path().join(name);
        fs::write(&path, file.bytes()).unwrap();
        path
    }

    /// Starts a package in a new folder, and reads it as `publish` does.
    async fn import(&self, from: &Path, more: Start) -> Result<(Started, Package), String> {
        let into = tempfile::tempdir_in(self.0.path()).unwrap().keep().join("chat");
        let asked = Start {
            from: from.to_owned(),
            into: Some(into.clone()),
            ..more
        };
        match crate::starter::start(&asked, None).await {
            Ok(started) => Ok((started, Package::read(&into).unwrap())),
            Err(error) => {
                assert!(!into.exists(), "{error}");
                Err(error.to_string())
            }
        }
    }

    async fn refused(&self, from: &Path, more: Start, expected: &str) {
        let error = self.import(from, more).await.unwrap_err();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

fn part(number: u32) -> Example {
    let file = match number {
        0 => Example::model("llama"),
        _ => Example::default().tensor("later", 8),
    };
    file.number("split.no", number)
        .number("split.count", 3)
        .number("split.tensors.count", 3)
}

fn adapter(architecture: &str) -> Example {
    Example::model(architecture).text("general.type", "adapter")
}

#[tokio::test]
async fn the_keys_make_a_package_with_nothing_to_fill_in() {
    let file = Example::model("qwen3")
        .text("general.name", "Qwen3: 8B")
        .text("general.license", "apache-2.0")
        .text(
            "general.base_model.0.repo_url",
            "https://huggingface.co/Qwen/Qwen3-8B-Base",
        )
        .texts("general.languages", &["en", "no", "Old Norse"])
        .texts(
            "general.tags",
            &["chat", "a: [b \"c\" &d\u{2028}\u{ffff}", &"x".repeat(200)],
        )
        .text("tokenizer.chat_template", "{{ messages }}")
        .number("general.file_type", 15);
    let desk = Desk::new();
    let from = desk.file("q.gguf", &file);
    let (started, package) = desk.import(&from, Start::default()).await.unwrap();
    assert_eq!((started.open.len(), started.notes.len()), (0, 2), "{started:?}");
    assert_eq!([package.advice(), package.placeholders()].concat(), [""; 0]);
    assert_eq!(package.manifest.language.as_ref().unwrap().context, Some(2048));
    assert_eq!(package.sample().unwrap().len(), 1);
    let card = Card::parse(&package.card).unwrap();
    assert_eq!(
        (card.license.as_str(), card.task.as_str()),
        ("apache-2.0", "text-generation")
    );
    assert_eq!(card.languages, ["en", "no"]);
    assert_eq!(card.tags, ["chat", "a: [b \"c\" &d\u{2028}\u{ffff}"]);
    assert_eq!(card.base_models, ["Qwen/Qwen3-8B-Base"]);
    assert!(card.summary.starts_with("Qwen3: 8B") && package.card.contains("Q4_K_M"));
}

#[test]
fn the_name_is_the_files_unless_that_says_nothing() {
    let file = Example::model("qwen3")
        .text("general.name", "Qwen3 8B")
        .number("general.file_type", 7);
    let header = gguf::read(&Desk::new().file("any", &file)).unwrap();
    for (file, expected) in [
        ("d/qwen3-8b-q4.gguf", "qwen3-8b-q4"),
        ("Qwen2.5-Q4_K_M-00002-of-00003.gguf", "qwen2.5-q4-k-m"),
        ("ggml-model-f16.gguf", "qwen3-8b-q8-0"),
        ("sha256-1f00", "qwen3-8b-q8-0"),
    ] {
        assert_eq!(name(Path::new(file), &header), expected);
    }
}

#[tokio::test]
async fn a_licence_that_is_missing_is_asked_for_or_given() {
    let desk = Desk::new();
    let from = desk.file("no-ending", &Example::model("llama"));
    let (started, package) = desk.import(&from, Start::default()).await.unwrap();
    assert!(started.open[0].contains("licence") && package.placeholders()[0].contains("unstated"));
    assert_eq!(package.manifest.model.artifact, "chat.gguf");
    let with = |license: &str| Start {
        license: Some(license.to_owned()),
        ..Start::default()
    };
    let (started, package) = desk.import(&from, with("mit")).await.unwrap();
    assert!(started.open.is_empty());
    assert_eq!(package.hash().unwrap().license, "mit");
    desk.refused(&from, with("other"), "--license").await;
}

#[tokio::test]
async fn labels_make_a_classifier_and_encoders_embed() {
    let desk = Desk::new();
    let with = |labels: &[&str]| Start {
        labels: labels.iter().map(|label| (*label).to_owned()).collect(),
        instruction: Some("Is it \"spam\"?\nSay so.\u{7f}".to_owned()),
        ..Start::default()
    };
    let writer = desk.file("w.gguf", &Example::model("llama"));
    let (_, package) = desk.import(&writer, with(&["spam", " ham"])).await.unwrap();
    let manifest = package.manifest;
    assert_eq!(manifest.model.labels, ["spam", "ham"]);
    assert_eq!(manifest.outputs[0].role, Some(Role::Class));
    assert_eq!(
        Some(manifest.language.unwrap().instruction),
        with(&[]).instruction
    );
    desk.refused(&writer, with(&["spam", "spam"]), "distinct labels")
        .await;
    desk.refused(&writer, with(&["spam", &"h".repeat(200)]), "label")
        .await;

    let encoder = desk.file("e.gguf", &Example::model("bert"));
    let (_, package) = desk.import(&encoder, Start::default()).await.unwrap();
    assert!(package.manifest.embeds() && package.manifest.outputs[0].shape == [-1, 64]);
    desk.refused(&encoder, with(&["a", "b"]), "an embedding model")
        .await;
    desk.refused(Path::new("model.onnx"), with(&["a", "b"]), "only to GGUF")
        .await;
}

#[tokio::test]
async fn all_parts_come_whichever_is_named_and_are_checked_in_the_package() {
    let desk = Desk::new();
    let last = desk.file("x-00003-of-00003.gguf", &part(2));
    let both = "missing: x-00001-of-00003.gguf, x-00002-of-00003.gguf";
    desk.refused(&last, Start::default(), both).await;
    desk.refused(desk.0.path(), Start::default(), both).await;
    desk.file("x-00001-of-00003.gguf", &part(0));
    desk.file("x-00002-of-00003.gguf", &part(1).tensor("another", 8));
    desk.refused(&last, Start::default(), "different models").await;
    desk.file("x-00002-of-00003.gguf", &part(1));
    desk.file("mmproj.gguf", &Example::model("clip"));
    for from in [&last, desk.0.path()] {
        let (started, package) = desk.import(from, Start::default()).await.unwrap();
        assert_eq!(package.manifest.model.artifact, "x-00001-of-00003.gguf");
        assert_eq!(package.files.len(), 6);
        let second = started.folder.join("x-00002-of-00003.gguf");
        fs::remove_file(&second).unwrap();
        fs::write(&second, &part(1).bytes()[..150]).unwrap();
        let error = Package::read(&started.folder).unwrap_err().to_string();
        assert!(
            error.contains("00002-of-00003.gguf: the file is truncated"),
            "{error}"
        );
    }
    let renamed = desk.file("y.gguf", &part(0));
    desk.refused(&renamed, Start::default(), "NAME-00001-of-00003.gguf")
        .await;
    desk.refused(desk.0.path(), Start::default(), "2 GGUF models")
        .await;
}

#[tokio::test]
async fn adapters_come_with_a_model_of_their_architecture() {
    let desk = Desk::new();
    let model = desk.file("m.gguf", &Example::model("llama"));
    let [one, two] = ["one.gguf", "two.gguf"].map(|name| desk.file(name, &adapter("llama")));
    let other = desk.file("other.gguf", &adapter("qwen3"));
    let with = |adapters: &[&PathBuf]| Start {
        adapters: adapters.iter().copied().cloned().collect(),
        ..Start::default()
    };
    let (started, package) = desk.import(&model, with(&[&one, &two])).await.unwrap();
    assert_eq!(
        package.manifest.language.unwrap().adapters,
        ["one.gguf", "two.gguf"]
    );
    fs::copy(&other, started.folder.join("two.gguf")).unwrap();
    assert!(Package::read(&started.folder).is_err());
    desk.refused(&model, with(&[&other]), "for architecture 'qwen3'")
        .await;
    desk.refused(&model, with(&[&model]), "not a LoRA adapter").await;
    desk.refused(&model, with(&[&one, &one]), "each adapter only once")
        .await;
    desk.refused(&one, Start::default(), "--lora ADAPTER.gguf").await;
    let projector = desk.file("mmproj.gguf", &Example::model("clip"));
    desk.refused(&projector, Start::default(), "the main model file")
        .await;
}

#[test]
fn other_weights_of_the_same_name_are_not_taken_for_these() {
    let desk = Desk::new();
    let [source, _] = ["a", "b"].map(|name| desk.file(name, &Example::model("llama")));
    let check = |name: &str| {
        let files = [(source.clone(), name.to_owned())];
        let options = Start {
            from: source.clone(),
            ..Start::default()
        };
        crate::starter::destination::check(&options, desk.0.path(), &Runtime::Gguf, &files)
    };
    check("b").unwrap();
    desk.file("c", &Example::model("qwen3"));
    assert!(check("c").unwrap_err().to_string().contains("c (differs)"));
}
