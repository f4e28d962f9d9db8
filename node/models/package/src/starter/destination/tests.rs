//! A model is imported again into its old directory, in every format.

use std::fs;

use fieldmark_protocol::manifest::MANIFEST_FILE;

use super::*;
use crate::starter::{Start, Started, start};

async fn import(from: &Path, into: &Path) -> Result<Started, PackageError> {
    let options = Start {
        from: from.to_owned(),
        into: Some(into.to_owned()),
        ..Start::default()
    };
    let started = Box::pin(start(&options, None)).await?;
    fs::remove_file(into.join(MANIFEST_FILE)).unwrap();
    Ok(started)
}

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../../tests/fixtures")
        .join(name)
}

/// Each model, with the name of a file that an earlier version could have left.
fn models(root: &Path) -> [(PathBuf, &'static str); 6] {
    let header = br#"{"w":{"dtype":"F32","shape":[1],"data_offsets":[0,4]}}"#;
    let weights = [&(header.len() as u64).to_le_bytes()[..], header, &[0; 4]].concat();
    let config = br#"{"architectures":["BertForSequenceClassification"],"model_type":"bert"}"#;
    let gguf = crate::inspect::gguf::example::Example::model("llama").bytes();
    for (name, content) in [
        ("bert/model.safetensors", &weights[..]),
        ("bert/config.json", config),
        ("bert/vocab.txt", b"[UNK]\n"),
        (
            "python/predict.py",
            b"def predict(model, inputs):\n    return inputs['x']\n",
        ),
        ("python/weights/0.json", b"[1]"),
        ("gguf/m.gguf", &gguf),
    ] {
        fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
        fs::write(root.join(name), content).unwrap();
    }
    [
        (root.join("bert"), "tokenizer.json"),
        (root.join("python"), "weights/1.json"),
        (root.join("gguf/m.gguf"), "m-00002-of-00002.gguf"),
        (fixture("exports/rent.onnx"), "rent.onnx.data"),
        (fixture(REWRITTEN), "earlier.onnx"),
        (fixture("private/hostile/appended.pt"), "earlier.pt"),
    ]
}

/// A graph that an import has to rewrite.
const REWRITTEN: &str = "exports/customers.onnx";

#[tokio::test]
async fn every_outdated_or_leftover_file_stops_the_import_and_is_left_alone() {
    let root = tempfile::tempdir().unwrap();
    for (index, (from, leftover)) in models(root.path()).into_iter().enumerate() {
        let into = root.path().join(format!("package-{index}"));
        import(&from, &into).await.unwrap();
        let mut names = list(&into, Links::Refused).unwrap();
        names.retain(|name| !is_document(name));
        assert!(!names.is_empty());
        names.extend([leftover, "model-00003-of-00003.safetensors"].map(str::to_owned));
        for name in names {
            let path = into.join(&name);
            let current = fs::read(&path).ok();
            // It may be a hard link to the source.
            drop(fs::remove_file(&path));
            fs::write(&path, "earlier").unwrap();
            let error = import(&from, &into).await.unwrap_err().to_string();
            assert!(error.contains(&format!("deleted: {name} (")), "{error}");
            assert_eq!(fs::read(&path).unwrap(), b"earlier");
            assert!(!into.join(MANIFEST_FILE).exists());

            fs::remove_file(&path).unwrap();
            let notes = import(&from, &into).await.unwrap().notes;
            assert_eq!(fs::read(&path).ok(), current, "{name}");
            assert!(
                notes
                    .iter()
                    .any(|note| note.starts_with("kept") && note.contains(CARD_FILE))
            );
        }
    }
}

#[tokio::test]
async fn a_graph_that_is_rewritten_in_place_keeps_its_original() {
    let folder = tempfile::tempdir().unwrap();
    let (path, original) = (
        folder.path().join("m.onnx"),
        fs::read(fixture(REWRITTEN)).unwrap(),
    );
    fs::write(&path, &original).unwrap();
    let notes = import(&path, folder.path()).await.unwrap().notes;
    assert!(notes.concat().contains(".m.onnx.original"), "{notes:?}");
    assert!(fs::read(&path).unwrap() != original);
    assert!(fs::read(folder.path().join(".m.onnx.original")).unwrap() == original);
}

#[tokio::test]
async fn a_package_that_nobody_reviews_takes_in_no_unrelated_file() {
    let root = tempfile::tempdir().unwrap();
    let beside = root.path().join("package-6/rent.onnx");
    fs::create_dir_all(beside.parent().unwrap()).unwrap();
    fs::copy(fixture("exports/rent.onnx"), &beside).unwrap();
    let sources = models(root.path()).map(|(from, _)| from);
    for (index, from) in sources.into_iter().chain([beside]).enumerate() {
        let into = root.path().join(format!("package-{index}"));
        fs::create_dir_all(&into).unwrap();
        fs::write(into.join("customers.csv"), "name\n").unwrap();
        let options = Start {
            from,
            into: Some(into.clone()),
            is_unreviewed: true,
            ..Start::default()
        };
        let error = Box::pin(start(&options, None)).await.unwrap_err().to_string();
        assert!(error.contains("with the model: customers.csv;"), "{error}");
        assert!(!into.join(MANIFEST_FILE).exists());
        fs::remove_file(into.join("customers.csv")).unwrap();
        Box::pin(start(&options, None)).await.unwrap();
    }
}
