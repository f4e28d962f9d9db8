//! `evaluate` and `feedback show` against scikit-learn's metrics, which `fixtures/metrics/make.py` wrote.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{CommandOutput, Node, NodeOptions, Participant, Programs, answer};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{LIMIT, number, post, serve, wait_until_stored};
use crate::modes::{at, mentions};

/// A user in a directory with the fixtures.
pub(super) struct Workspace {
    pub(super) user: Participant,
    pub(super) folder: TempDir,
}

impl Workspace {
    pub(super) fn new() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/metrics"))? {
            let file = file?;
            if file.file_type()?.is_file() {
                fs::copy(file.path(), folder.path().join(file.file_name()))?;
            }
        }
        let user = Participant::init(
            &Programs::beside_this_test()?,
            folder.path(),
            "solo",
            &["company"],
        )?;
        Ok(Self { user, folder })
    }

    pub(super) fn run(&self, line: &str) -> Result<CommandOutput> {
        let mut command = self.user.programs().fieldmark();
        command
            .arg("--home")
            .arg(&self.user.data)
            .args(line.split_whitespace());
        command
            .current_dir(&self.folder)
            .env("XDG_CACHE_HOME", self.folder.path().join("cache"));
        answer(self.user.programs(), command, LIMIT)
    }

    pub(super) fn ask(&self, line: &str) -> Result<Value> {
        self.run(&format!("--json {line}"))?.success()?.json()
    }

    pub(super) fn read(&self, file: &str) -> Result<String> {
        Ok(fs::read_to_string(self.folder.path().join(file))?)
    }

    fn expected(&self, pointer: &str) -> Result<Value> {
        at(&serde_json::from_str(&self.read("expected.json")?)?, pointer).cloned()
    }

    /// Checks the metrics of a command's first model against a case of `expected.json`, and returns that model.
    fn agrees(&self, line: &str, case: &str) -> Result<Value> {
        let model = at(&self.ask(line)?, "/models/0")?.clone();
        for (metric, expected) in self
            .expected(&format!("/{case}"))?
            .as_object()
            .context("no metrics")?
        {
            near(&model, &format!("/metrics/{metric}/value"), expected).with_context(|| line.to_owned())?;
        }
        Ok(model)
    }
}

fn near(found: &Value, pointer: &str, expected: &Value) -> Result<()> {
    ensure!(
        (number(found, pointer)? - number(expected, "")?).abs() < 1e-5,
        "{pointer} is not {expected}: {found}"
    );
    Ok(())
}

#[test]
fn files_releases_result_files_and_traffic_agree_with_scikit_learn() -> Result<()> {
    let here = Workspace::new()?;
    here.agrees(
        "evaluate ./finder.onnx --dataset payments.csv --predictions saved.csv",
        "finder",
    )?;
    let (_node, _) = Node::started(&here.user, here.folder.path(), &NodeOptions::default())?;
    here.ask("import --from finder.onnx tuned --license mit --positive fraud --threshold 0.8")?;
    here.ask("publish tuned")?;
    here.ask("data add payments.csv --name payments --slice high=group=='high'")?;
    let server = serve(&here.user, &here.folder.path().join("server"), &["tuned"], &[])?;
    for line in here.read("payments.csv")?.lines().skip(1) {
        let cells = Vec::from_iter(line.split(','));
        let x: [f64; 2] = [cells[3].parse()?, cells[4].parse()?];
        let request = json!({
            "id": cells[0],
            "parameters": { "slice": cells[2] },
            "inputs": [{ "name": "X", "datatype": "FP32", "shape": [1, 2], "data": x }],
        });
        assert_eq!(
            post(&server.http, "/v2/models/tuned/infer", &[], &request)?.0,
            200
        );
    }
    wait_until_stored(&here.user, 200)?;
    here.ask("feedback import payments.csv --id id --label label")?;

    let high = here.expected("/high/auroc")?;
    for source in [
        "evaluate tuned --dataset payments",
        "evaluate tuned --dataset feedback:tuned",
    ] {
        near(
            &here.agrees(&format!("{source} --metric auroc"), "threshold")?,
            "/slices/high",
            &high,
        )?;
        here.agrees(&format!("{source} --positive legit --threshold 0.5"), "legit")?;
    }
    here.agrees("evaluate --scores saved.csv --metric log-loss", "finder")?;
    here.agrees("evaluate --scores saved.csv --threshold 0.8", "threshold")?;
    here.agrees("feedback show --positive legit --threshold 0.5", "legit")?;
    let shown = here.agrees(
        "feedback show tuned --metric auroc --html traffic.html",
        "threshold",
    )?;
    let slice = usize::from(shown["slices"][1]["name"] == "high");
    near(&shown["slices"][slice], "/metrics/auroc/value", &high)?;
    assert_eq!(here.read("traffic.html")?.matches("<figure>").count(), 3);
    mentions(
        &here.run("feedback show")?,
        &["imbalanced", "recall (fraud)", "AUROC (fraud)"],
    )
}

#[test]
fn accuracy_alone_names_no_winner_and_each_metric_ranks_in_its_direction() -> Result<()> {
    let (here, both) = (
        Workspace::new()?,
        "evaluate ./finder.onnx ./blind.onnx --dataset payments.csv",
    );
    let output = here.run(&format!("{both} --html report.html"))?.success()?;
    mentions(
        &output,
        &[
            "\"fraud\" (the rarest class",
            "names no winner",
            "recall (fraud): finder is significantly better",
        ],
    )?;
    let page = here.read("report.html")?;
    assert!(
        !output.stdout.contains("blind is significantly") && page.contains("names no winner"),
        "{output:?}"
    );
    assert_eq!(page.matches("<figure>").count(), 3);
    for (metric, better, ranks) in [
        ("accuracy", 1, [1, 2]),
        ("auroc", 0, [1, 1]),
        ("brier", 1, [1, 2]),
    ] {
        let found = here.ask(&format!("{both} --metric {metric}"))?;
        let model = &found["models"][0];
        assert_eq!(found["comparisons"][0]["better"], better, "{found}");
        assert_eq!(model["ranks"], json!(ranks), "{model}");
        assert_eq!(model["overall"]["value"], model["metrics"][metric]["value"]);
    }
    mentions(
        &here.run(&format!("{both} --metric ece"))?,
        &["lower is better", "conservative"],
    )?;
    mentions(
        &here.run(&format!("{both} --threshold 0.9999"))?,
        &["try another threshold", "the input it expects"],
    )?;
    here.agrees(
        "evaluate ./line.onnx --dataset amounts.csv --label label --metric rmse --predictions line.csv",
        "line",
    )?;
    here.agrees("evaluate --scores line.csv --metric r2", "line")
        .map(drop)
}

#[test]
fn margins_are_not_probabilities() -> Result<()> {
    let here = Workspace::new()?;
    // Earlier versions imported such a model without a role for its scores.
    here.ask("import --from svc.onnx old")?;
    let manifest = here.read("old/fieldmark.toml")?;
    assert!(manifest.contains("role = \"unscored\""), "{manifest}");
    fs::write(
        here.folder.path().join("old/fieldmark.toml"),
        manifest.replace("role = \"unscored\"", ""),
    )?;
    for (model, case, absent) in [
        ("margin.onnx", "margin", "brier"),
        ("svc.onnx", "svc", "auroc"),
        ("old", "svc", "auroc"),
    ] {
        let line = format!("evaluate ./{model} --dataset payments.csv");
        assert!(here.agrees(&line, case)?["metrics"][absent].is_null());
        for option in [format!("--metric {absent}"), "--threshold 0.3".to_owned()] {
            let output = here.run(&format!("{line} {option}"))?;
            assert!(
                output.code == Some(2) && output.stderr.contains(" needs "),
                "{output:?}"
            );
        }
    }
    Ok(())
}

#[test]
fn predicted_classes_are_not_averaged_as_if_they_were_f1_scores() -> Result<()> {
    let here = Workspace::new()?;
    let rows = (0..100).map(|at| format!("{at},{},{},0", u8::from(at % 10 == 0), u8::from(at % 5 == 0)));
    fs::write(
        here.folder.path().join("t.csv"),
        format!("id,label,a,b\n{}\n", Vec::from_iter(rows).join("\n")),
    )?;
    let refused = here.run("evaluate --scores t.csv --metric f1")?;
    assert!(
        refused.code != Some(0) && refused.stderr.contains("--label label"),
        "{refused:?}"
    );
    near(
        &here.ask("evaluate --scores t.csv --metric f1 --label label")?,
        "/models/0/overall/value",
        &json!(2.0 / 3.0),
    )
}

#[test]
fn a_model_with_numbered_classes_has_its_specificity_on_data_without_positives() -> Result<()> {
    let here = Workspace::new()?;
    here.ask("import --from finder.onnx numbered --license mit")?;
    let manifest = here
        .read("numbered/fieldmark.toml")?
        .replace(r#"["fraud", "legit"]"#, r#"["1", "0"]"#);
    fs::write(here.folder.path().join("numbered/fieldmark.toml"), manifest)?;
    let rows = here.read("payments.csv")?;
    let rows = Vec::from_iter(rows.lines().filter(|row| !row.contains("fraud")));
    fs::write(here.folder.path().join("legit.csv"), rows.join("\n"))?;
    for models in ["./numbered", "./numbered ./finder.onnx"] {
        let found = here.ask(&format!(
            "evaluate {models} --dataset legit.csv --positive fraud --threshold 0.5"
        ))?;
        near(
            &found,
            "/models/0/metrics/specificity/value",
            &here.expected("/finder/specificity")?,
        )?;
    }
    Ok(())
}
