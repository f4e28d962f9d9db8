//! Packages started from artifacts, without a runner.

use std::os::unix::fs::PermissionsExt as _;

use fieldmark_protocol::manifest::Role;

use super::*;
use crate::Package;

const PREDICT: &str = "def predict(model, inputs):\n    return {\"sum\": inputs[\"x\"].sum(axis=1)}\n";

async fn begin(from: &Path) -> Result<Started, PackageError> {
    let from = from.to_owned();
    start(
        &Start {
            from,
            ..Start::default()
        },
        None,
    )
    .await
}

#[tokio::test]
async fn a_folder_is_started_in_place_and_says_what_is_open() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("predict.py"), PREDICT).unwrap();
    let started = begin(dir.path()).await.unwrap();
    assert_eq!(started.folder, dir.path());
    assert_eq!(started.written, [CARD_FILE, MANIFEST_FILE]);
    assert!(
        started.open.iter().any(|open| open.contains("input 'x'")),
        "{:?}",
        started.open
    );
    let package = Package::read(dir.path()).unwrap();
    let release = package.hash().unwrap();
    assert_eq!(
        (release.runtime.name(), release.inputs[0].name.as_str()),
        ("python", "x")
    );
    let again = begin(dir.path()).await.unwrap_err();
    assert!(matches!(again, PackageError::Exists { .. }), "{again}");
}

#[test]
fn a_manifest_above_the_limit_is_refused_with_its_longest_list() {
    let with_products = |count: usize| {
        let codes = (0..count).map(|code| format!("sku{code:06}")).collect();
        let input = Input {
            name: "x".to_owned(),
            datatype: "FP32".to_owned(),
            shape: vec![-1, 1],
            columns: vec!["product".to_owned()],
            categories: [("product".to_owned(), codes)].into(),
            picture: None,
        };
        let draft = Draft {
            inputs: vec![input],
            ..Draft::default()
        };
        draft.check_size()
    };
    assert_eq!(with_products(19_000), Ok(()));
    let refusal = with_products(30_000).unwrap_err();
    assert!(
        refusal.contains("30000 categories of column 'product'"),
        "{refusal}"
    );
}

#[tokio::test]
async fn a_card_that_is_there_is_checked_and_kept() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("predict.py"), PREDICT).unwrap();
    fs::write(dir.path().join(CARD_FILE), "# no header").unwrap();
    assert!(matches!(begin(dir.path()).await, Err(PackageError::Card { .. })));
    fs::write(dir.path().join(CARD_FILE), "---\nlicense: mit\n---\n# Sum\n").unwrap();
    let started = begin(dir.path()).await.unwrap();
    assert_eq!(started.written, [MANIFEST_FILE]);
}

#[test]
fn a_model_that_does_not_load_is_told_of_even_if_it_states_everything() {
    let slot = |name: &str| Slot {
        datatype: Some("FP32".into()),
        shape: Some(vec![-1, 4]),
        ..Slot::open(name.into())
    };
    let found = Finding {
        runtime: Runtime::Onnx,
        inputs: vec![slot("x")],
        outputs: vec![slot("y")],
        ..Finding::default()
    };
    let draft = unseen("m.onnx".into(), found, Some("no such operator".into()));
    assert_eq!(draft.open, ["no such operator"]);
}

#[test]
fn names_out_of_paths_are_names_of_models() {
    for (path, name) in [
        ("/x/Digits CNN.v2.pt", "digits-cnn.v2"),
        ("/x/__.onnx", "model"),
        ("a.pt", "a"),
    ] {
        assert_eq!(files::name_of(Path::new(path)), name);
    }
}

#[test]
fn hostile_names_do_not_leave_their_string() {
    let shape = vec![-1];
    let output = Output {
        name: "y".into(),
        datatype: "FP32".into(),
        shape: shape.clone(),
        role: None,
    };
    let draft = Draft {
        name: "a".into(),
        runtime: Runtime::Onnx,
        entry: "m.onnx".into(),
        inputs: vec![describe::input("x\"\nversion = \"9".into(), "FP32".into(), shape)],
        outputs: vec![output],
        labels: vec!["\"]\nversion = \"9\"".into(), "b\\".into()],
        sampled: true,
        open: vec!["a\nb".into()],
        facts: vec!["c\n---\nlicense: mit".into()],
        ..Draft::default()
    };
    let manifest = Manifest::parse(&text::manifest(&draft, false)).unwrap();
    assert_eq!(
        (manifest.model.version.as_str(), manifest.model.labels.len()),
        ("1.0.0", 2)
    );
    assert!(Card::parse(&text::card(&draft)).is_ok());
}

#[test]
fn the_outputs_of_a_regressor_are_values_unless_it_has_labels() {
    for (labels, expected) in [(&[][..], Role::Value), (&["a", "b"], Role::Logits)] {
        let mut draft = Draft {
            outputs: vec![Output {
                name: "variable".into(),
                datatype: "FP32".into(),
                shape: vec![-1, 2],
                role: None,
            }],
            linear: vec!["variable".into()],
            regressions: vec!["variable".into()],
            labels: labels.iter().map(|label| (*label).to_owned()).collect(),
            ..Draft::default()
        };
        draft.take_roles(true);
        assert_eq!(draft.outputs[0].role, Some(expected));
    }
}

#[tokio::test]
async fn files_take_the_place_of_links() {
    let (dir, cache) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    fs::write(cache.path().join("blob"), PREDICT).unwrap();
    let entry = dir.path().join("predict.py");
    std::os::unix::fs::symlink(cache.path().join("blob"), &entry).unwrap();
    begin(dir.path()).await.unwrap();
    assert!(!entry.is_symlink() && cache.path().join("blob").is_file());
    Package::read(dir.path()).unwrap();
}

#[tokio::test]
async fn columns_are_those_of_a_sample_table() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("predict.py"), PREDICT).unwrap();
    let table = tempfile::NamedTempFile::new().unwrap();
    fs::write(table.path(), "record_id,age,income,label\nr1,3,4,yes\n").unwrap();
    let begun = Start {
        from: dir.path().to_owned(),
        columns_of: Some(table.path().to_owned()),
        ..Start::default()
    };
    start(&begun, None).await.unwrap();
    let manifest = fs::read_to_string(dir.path().join(MANIFEST_FILE)).unwrap();
    assert!(
        manifest.contains("shape = [-1, 2]\ncolumns = [\"age\", \"income\"]"),
        "{manifest}"
    );
}

/// Installed programs that do nothing but leave the file `ran`.
fn watched(folder: &Path) -> SupervisorConfig {
    for name in [
        "fieldmark-launcher",
        "fieldmark-runner-onnx",
        "fieldmark-runner-python",
    ] {
        let program = folder.join(name);
        fs::write(
            &program,
            format!(
                "#!/bin/sh\n[ \"$1\" = probe ] || touch {}/ran\n",
                folder.display()
            ),
        )
        .unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    }
    SupervisorConfig::in_folder(folder).unwrap()
}

#[tokio::test]
async fn code_in_a_folder_is_read_and_not_run() {
    let (dir, programs) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    fs::write(dir.path().join("predict.py"), PREDICT).unwrap();
    let config = watched(programs.path());
    let exports = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fixtures/exports");
    for (from, is_run) in [(dir.path().to_owned(), false), (exports.join("rent.onnx"), true)] {
        let into = is_run.then(|| dir.path().join("package"));
        let begun = Start {
            from,
            into,
            ..Start::default()
        };
        start(&begun, Some(&config)).await.unwrap();
        assert_eq!(programs.path().join("ran").exists(), is_run);
    }
}
