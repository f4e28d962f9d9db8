//! `model compress` with the real tools, which it installs once into the user's cache.
//!
//! What this guards: figures that are not those of ONNX Runtime called directly; a variant that is written although the records
//! cannot show it to be good enough; private records in weights without a word; a variant that is published without its parent.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    CommandOutput, Digits, LANGUAGE_MODELS, Node, NodeOptions, Participant, Programs, TINY, answer, gguf,
    user_cache,
};
use serde_json::Value;
use tempfile::TempDir;

/// The first command installs the tools, on a machine that runs other tests as well.
const WORK_MAX: Duration = Duration::from_mins(20);

fn in_project(path: &str) -> String {
    format!("{}/../{path}", env!("CARGO_MANIFEST_DIR"))
}

/// A folder to work in, with `digits.csv`.
struct Desk {
    folder: TempDir,
    programs: Programs,
}

impl Desk {
    fn new() -> Result<Self> {
        let desk = Self {
            folder: tempfile::tempdir()?,
            programs: Programs::beside_this_test()?,
        };
        Digits::read(Path::new(&in_project("demo/assets/digits.csv.gz")))?.write(&desk.path("digits.csv"))?;
        Ok(desk)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Runs a line without a data folder; `CNN` stands for the demo's package.
    fn run(&self, line: &str) -> Result<CommandOutput> {
        let mut command = self.programs.fieldmark();
        command.env("FIELDMARK_DATA", self.path("none"));
        command.env("XDG_CACHE_HOME", tools()?);
        if let Some(prepared) = std::env::var_os(LANGUAGE_MODELS) {
            command.env(
                "FIELDMARK_LLAMA_SERVER",
                Path::new(&prepared).join("llama/bin/llama-server"),
            );
        }
        command.args(line.split(' ').map(|word| {
            match word {
                "CNN" => in_project("demo/assets/cnn"),
                word => word
                    .strip_prefix("PROJECT/")
                    .map_or_else(|| word.to_owned(), in_project),
            }
        }));
        command.current_dir(self.folder.path());
        answer(&self.programs, command, WORK_MAX)
    }

    fn compress(&self, words: &str) -> Result<Value> {
        self.run(&format!("model compress --json {words}"))?
            .success()?
            .json()
    }

    /// What a line that must fail says.
    fn refusal(&self, line: &str) -> Result<String> {
        let done = self.run(line)?;
        ensure!(matches!(done.code, Some(1..=3)), "{done:?}");
        Ok(done.stderr)
    }
}

/// The cache of these tests, which holds the environments of the tools and no others.
fn tools() -> Result<PathBuf> {
    Ok(user_cache()?.join("compress"))
}

fn number(value: &Value, pointer: &str) -> Result<f64> {
    let found = value.pointer(pointer).and_then(Value::as_f64);
    found.with_context(|| format!("no number at {pointer}: {value}"))
}

fn says(found: &Value, key: &str, words: &str) -> bool {
    found[key].to_string().contains(words)
}

/// What `direct.py` finds, with the packages that the command has installed for this Python.
fn direct(desk: &Desk, written: &Path) -> Result<Value> {
    let mut last = String::new();
    for entry in fs::read_dir(tools()?.join("fieldmark/environments"))?.flatten() {
        if entry.path().join("onnxruntime").is_dir() {
            let mut python = Command::new("python3");
            python.args([
                "-B",
                "-S",
                &in_project("tests/fixtures/compress/direct.py"),
                &in_project("demo/assets/cnn"),
                "digits.csv",
            ]);
            python.arg(written).env("PYTHONPATH", entry.path());
            let done = python.current_dir(desk.folder.path()).output()?;
            if done.status.success() {
                return Ok(serde_json::from_slice(&done.stdout)?);
            }
            last = String::from_utf8_lossy(&done.stderr).into_owned();
        }
    }
    anyhow::bail!("direct.py ran in no environment: {last}")
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn sizes_scores_and_weights_are_those_of_onnx_runtime_called_directly() -> Result<()> {
    let desk = Desk::new()?;
    let found = desk.compress("CNN --dataset digits.csv --keep-within 3 --out small")?;
    // The first digit is the package's sample, on which int8 is calibrated.
    assert_eq!(
        (&found["records"], &found["metric"]),
        (&1796.into(), &"accuracy".into())
    );
    let method = found["written"]["method"].as_str().context("none is written")?;
    let expected = direct(&desk, &desk.path(&format!("small/model-{method}.onnx")))?;
    assert_eq!(expected[method]["is_written"], true, "{expected}");
    let original = number(&expected, "/original/score")?;
    assert!((number(&found, "/score")? - original).abs() < 1e-9, "{found}");
    let variants = found["variants"].as_array().context("no variants")?;
    assert_eq!(variants.len(), 4);
    let mut within = Vec::new();
    for variant in variants {
        let direct = &expected[variant["method"].as_str().context("no method")?];
        let (size, score) = (number(direct, "/size_bytes")?, number(direct, "/score")?);
        assert!(
            (number(variant, "/size_bytes")? / size - 1.0).abs() < 0.01,
            "{variant} {direct}"
        );
        assert!(
            (number(variant, "/score")? - score).abs() < 1e-9,
            "{variant} {direct}"
        );
        let points = number(variant, "/difference/points")?;
        assert!((points - 100.0 * (score - original)).abs() < 1e-6, "{variant}");
        let (lo, hi) = (
            number(variant, "/difference/lo")?,
            number(variant, "/difference/hi")?,
        );
        assert!(
            lo < points - 0.15 && hi > points + 0.15 && number(variant, "/ms_per_record")? > 0.0,
            "{variant}"
        );
        within.extend((lo >= -3.0).then_some(size));
    }
    let smallest = within.into_iter().fold(f64::INFINITY, f64::min);
    assert_eq!(expected[method]["size_bytes"].as_f64(), Some(smallest), "{found}");
    let checked = desk.run("check small --json")?.success()?.json()?;
    assert_eq!(
        (&checked["name"], &checked["version"]),
        (&"digits-cnn".into(), &format!("1.0.0+{method}").into())
    );
    assert!(
        desk.refusal("model compress CNN --dataset digits.csv --out small")?
            .contains("not empty")
    );
    Ok(())
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn too_few_records_show_nothing_and_nothing_is_written() -> Result<()> {
    let desk = Desk::new()?;
    let done =
        desk.run("model compress CNN --dataset digits.csv --limit 100 --method fp16 --keep-within 0.5")?;
    assert_eq!(done.code, Some(1), "{done:?}");
    assert!(
        done.stdout
            .contains("0.0 points [−3.7, +3.7]: not worse by more than 3.7"),
        "{done:?}"
    );
    assert!(
        done.stderr.contains("100 records are too few. About 970"),
        "{done:?}"
    );
    assert!(!desk.path("digits-cnn-fp16").exists());
    Ok(())
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn private_calibration_is_said_twice_and_publish_finds_the_parent() -> Result<()> {
    const WORD: &str = "calibrated on private records";
    let desk = Desk::new()?;
    let done = desk
        .run("model compress CNN --dataset digits.csv --calibrate-on digits.csv --method int8")?
        .success()?;
    assert!(
        done.stderr.contains(WORD) && done.stdout.contains("on 1669 records"),
        "{done:?}"
    );
    assert!(
        done.stdout
            .contains("wrote ./digits-cnn-int8 (1.0.0+int8, parent digits-cnn@1.0.0"),
        "{done:?}"
    );
    let variant = desk.path("digits-cnn-int8");
    for file in ["README.md", "compressed.json", "fieldmark.toml"] {
        assert!(
            !fs::read_to_string(variant.join(file))?.contains("digits.csv"),
            "{file}"
        );
    }

    let ada = Participant::init(&desk.programs, desk.folder.path(), "ada", &["provider"])?;
    std::os::unix::fs::symlink(
        tools()?.join("fieldmark/environments"),
        ada.data.join("environments"),
    )?;
    let _node = Node::started(&ada, desk.folder.path(), &NodeOptions::default())?;
    let typed = |words: &[&str]| ada.run_within(words, WORK_MAX);
    let variant = variant.to_string_lossy();
    let early = typed(&["publish", &variant])?;
    assert!(
        early.code == Some(1) && early.last_words().contains("Publish the original first"),
        "{early:?}"
    );
    let original = typed(&["publish", &in_project("demo/assets/cnn")])?
        .success()?
        .json()?;
    let published = typed(&["publish", &variant])?.success()?.json()?;
    assert!(says(&published, "warnings", WORD), "{published}");
    assert_eq!(
        ada.ask(&["show", "digits-cnn@1.0.0+int8"])?["parent"],
        original["release"]
    );

    // Of a release the parent is known at once, and public records need no word.
    let (data, folder) = (desk.path("digits.csv"), desk.path("public"));
    let (data, folder) = (data.to_string_lossy(), folder.to_string_lossy());
    let named = ["--dataset", &data, "--calibrate-on", &data, "--out", &folder];
    let line = ["model", "compress", "digits-cnn", "--method", "int8", "--public"];
    let found = typed(&[line, named].concat())?.success()?.json()?;
    assert_eq!(found["written"]["parent"], original["release"]);
    let manifest = fs::read_to_string(desk.path("public/fieldmark.toml"))?;
    assert!(
        manifest.contains(&format!("parent = {}", original["release"])),
        "{manifest}"
    );
    assert!(!says(&found, "warnings", WORD) && !desk.run("check public")?.success()?.stderr.contains(WORD));
    Ok(())
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn numbers_are_scored_by_r_squared_and_rows_are_drawn_from_the_reference() -> Result<()> {
    let desk = Desk::new()?;
    let (model, data) = (
        "PROJECT/tests/fixtures/compress/rents/model.onnx",
        "PROJECT/tests/fixtures/compress/rents/data.csv",
    );
    desk.run(&format!(
        "import --from {model} rents --columns-of {data} --license mit"
    ))?
    .success()?;
    desk.run(&format!("reference rents --from {data} --target value --public"))?
        .success()?;
    let found = desk.compress(&format!("./rents --dataset {data} --method int8"))?;
    // Its last weights are transposed on the way, against a note of their shape.
    desk.compress(&format!("./rents --dataset {data} --method int8-dynamic"))?;
    assert!(
        says(&found, "notes", "256 rows sampled from") && found["metric"] == "r2",
        "{found}"
    );
    let evaluated = desk
        .run(&format!("evaluate ./rents ./rents-int8 --dataset {data} --json"))?
        .success()?
        .json()?;
    for (own, model) in [("/score", 0), ("/variants/0/score", 1)] {
        let expected = number(&evaluated, &format!("/models/{model}/overall/value"))?;
        assert!(
            (number(&found, own)? - expected).abs() < 1e-5 && expected > 0.9,
            "{found} {evaluated}"
        );
    }
    // 3.84 / 300
    let reach =
        number(&found, "/variants/0/difference/points")? - number(&found, "/variants/0/difference/lo")?;
    assert!((1.28..1.4).contains(&reach), "{found}");
    Ok(())
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn texts_without_labels_are_measured_by_agreement() -> Result<()> {
    let desk = Desk::new()?;
    fs::create_dir(desk.path("hub"))?;
    for (from, to) in [
        ("compress/words.onnx", "model.onnx"),
        ("frameworks/texts/config.json", "config.json"),
        ("frameworks/texts/tokenizer.json", "tokenizer.json"),
    ] {
        fs::copy(
            in_project(&format!("tests/fixtures/{from}")),
            desk.path("hub").join(to),
        )?;
    }
    desk.run("import --from hub texts --license mit")?.success()?;
    let words = ["good", "rude", "soup", "wine", "great", "waiter"];
    let lines = (0..36).map(|at| format!("{at},the {} was {}\n", words[at / 6], words[at % 6]));
    fs::write(
        desk.path("said.csv"),
        format!("id,text\n{}", lines.collect::<String>()),
    )?;
    let found = desk.compress("./texts --dataset said.csv --calibrate-on said.csv --public --method int8")?;
    assert!(says(&found, "notes", "said.csv has no labels"), "{found}");
    assert_eq!(
        (&found["metric"], &found["records"], &found["score"]),
        (&"agreement".into(), &27.into(), &1.0.into())
    );
    assert!(
        number(&found, "/variants/0/score")? > 0.8 && number(&found, "/variants/0/difference/hi")? <= 0.0,
        "{found}"
    );
    assert!(number(&found, "/variants/0/difference/lo")? < -10.0, "{found}");
    Ok(())
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn a_method_that_fails_is_a_row_and_python_is_shown_the_way() -> Result<()> {
    let desk = Desk::new()?;
    fs::create_dir(desk.path("bare"))?;
    for file in ["README.md", "model.onnx", "fieldmark.toml"] {
        let bytes = fs::read(in_project(&format!("demo/assets/mlp/{file}")))?;
        let end = bytes
            .windows(8)
            .position(|word| word == b"[sample]")
            .unwrap_or(bytes.len());
        fs::write(desk.path("bare").join(file), &bytes[..end])?;
    }
    let found = desk.compress("./bare --dataset digits.csv --method int8,fp16")?;
    assert!(
        says(&found["variants"][0], "failed", "no sample input to calibrate on"),
        "{found}"
    );
    assert_eq!(found["written"]["folder"], "./digits-mlp-fp16");
    let python =
        desk.refusal("model compress PROJECT/tests/fixtures/reference/pipeline --dataset digits.csv")?;
    assert!(python.contains("Export the model to ONNX"), "{python}");
    assert!(
        desk.refusal("model compress CNN --dataset digits.csv --method q8_0")?
            .contains("int8, int8-dynamic")
    );
    Ok(())
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn a_method_that_does_not_apply_names_the_reason() -> Result<()> {
    let desk = Desk::new()?;
    for (fixture, methods, reason) in [
        ("boosted", "int8-dynamic,fp16", "the model is a tree ensemble"),
        (
            "pipeline",
            "int4",
            "the model's parameters are stored in scikit-learn operators (LinearClassifier",
        ),
        ("regression", "int4", "the weights are float64"),
    ] {
        let folder = format!("PROJECT/tests/fixtures/frameworks/{fixture}");
        let line =
            format!("model compress {folder}/model.onnx --dataset {folder}/data.csv --method {methods}");
        let done = desk.run(&line)?;
        let named = done.stdout.matches(&format!("not applicable: {reason}")).count();
        assert_eq!(
            (done.code, named),
            (Some(1), methods.split(',').count()),
            "{done:?}"
        );
    }
    Ok(())
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn gguf_goes_through_llama_quantize() -> Result<()> {
    let (desk, Some(weights)) = (Desk::new()?, gguf(TINY)) else {
        return Ok(());
    };
    let size = fs::metadata(&weights)?.len();
    std::os::unix::fs::symlink(weights, desk.path("tiny.gguf"))?;
    desk.run("import --from tiny.gguf tiny --license apache-2.0 --labels yes,no")?
        .success()?;
    fs::write(
        desk.path("asked.csv"),
        "text,label\nIs snow white?,yes\nIs fire cold?,no\n",
    )?;
    let found = desk.compress("./tiny --dataset asked.csv --method q8_0")?;
    let written = fs::metadata(desk.path("tiny-q8_0/model-q8_0.gguf"))?.len();
    // 8.5 bits in place of 16.
    assert!(
        (0.52..0.55).contains(&(written as f64 / size as f64)),
        "{written} of {size}"
    );
    assert_eq!(found["variants"][0]["size_bytes"], written);
    assert!(
        found["records"] == 2 && number(&found, "/variants/0/difference/lo")? < -50.0,
        "{found}"
    );
    let again = desk.run("model compress ./tiny-q8_0 --dataset asked.csv --method q8_0 --out again")?;
    assert!(
        again.stdout.contains("not applicable: the weights already use"),
        "{again:?}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn torchscript_goes_through_onnx() -> Result<()> {
    let desk = Desk::new()?;
    let found = desk.compress(
        "PROJECT/tests/fixtures/compress/digits --dataset digits.csv --method fp16 --keep-within 0.5 --out half",
    )?;
    assert!(says(&found, "notes", "an ONNX export"), "{found}");
    assert!(fs::read_to_string(desk.path("half/fieldmark.toml"))?.contains("runtime = \"onnx\""));
    assert!(!desk.path("half/model.pt").exists());
    desk.run("check half")?.success()?;
    Ok(())
}
