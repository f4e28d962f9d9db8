//! `evaluate` with language models, as somebody uses it who has a table and a server: against a server that knows the answers, and
//! against real ones.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Output;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{LanguageServer, Programs, TINY, TINY_Q4};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::server::{Answer, Faulty, full};

const MODELS: (&str, &str) = (
    "/v1/models",
    r#"{"data":[{"id":"careful:1b","digest":"a1"},{"id":"hasty","digest":"b2"},{"id":"judge","digest":"c3"}]}"#,
);

/// A folder with the example, where a user without a node works.
struct Desk(TempDir);

impl Desk {
    fn new() -> Result<Self> {
        let desk = Self(tempfile::tempdir()?);
        desk.done("evaluate --example")?;
        Ok(desk)
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn run(&self, line: &str) -> Result<Output> {
        let mut command = Programs::beside_this_test()?.fieldmark();
        command
            .current_dir(self.path())
            .env("FIELDMARK_DATA", self.path().join("none"));
        command.env("XDG_CACHE_HOME", self.path().join("cache"));
        Ok(command.args(line.split(' ')).output()?)
    }

    fn done(&self, line: &str) -> Result<String> {
        let output = self.run(line)?;
        ensure!(
            output.status.success(),
            "{line}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.done(&format!("{line} --json"))?)?)
    }

    fn refused(&self, line: &str, words: &str) -> Result<()> {
        let output = self.run(line)?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(!output.status.success() && said.contains(words), "{line}: {said}");
        Ok(())
    }
}

/// A server that has read the example's answers: `careful:1b` gives them after some reasoning, `hasty` only to short texts.
fn knows_the_answers(desk: &Desk) -> Result<Faulty> {
    let text = fs::read_to_string(desk.path().join("tickets.csv"))?;
    let mut labels = BTreeMap::new();
    for line in text.lines().skip(1) {
        let (rest, label) = line.rsplit_once(',').context("a line without a label")?;
        let (_, text) = rest.split_once(',').context("a line without a text")?;
        labels.insert(text.trim_matches('"').replace("\"\"", "\""), label.to_owned());
    }
    Ok(Faulty::with_pages(&[MODELS], move |question, _| {
        let model = question["model"].as_str().unwrap_or_default();
        let asked = question["messages"].to_string().replace("\\\"", "\"");
        let known = labels
            .iter()
            .filter(|(text, _)| asked.contains(text.as_str()))
            .max_by_key(|(text, _)| text.len());
        let (text, label) = known.map_or(("", ""), |(text, label)| (text, label));
        let said = match model {
            "judge" => "A".to_owned(),
            "hasty" if text.len() > 60 => "I cannot say.".to_owned(),
            "hasty" => label.to_owned(),
            _ => format!("<think>It may be billing.</think>\n**{}**.", label.to_uppercase()),
        };
        answers(model, &said)
    }))
}

fn answers(model: &str, said: &str) -> Answer {
    let choice = json!({ "finish_reason": "stop", "message": { "role": "assistant", "content": said } });
    full(
        200,
        &json!({ "model": model, "choices": [choice], "usage": { "prompt_tokens": 90, "completion_tokens": 4 } }),
    )
}

#[test]
fn a_table_and_two_models_give_a_verdict() -> Result<()> {
    let desk = Desk::new()?;
    let server = knows_the_answers(&desk)?;
    let line = format!(
        "evaluate careful:1b hasty --dataset tickets.csv --endpoint {}",
        server.url()
    );
    let told = desk.done(&line)?;
    for words in [
        "text → label, 10 labels, 120 records",
        "1     careful:1b  100.0%",
        "careful:1b is significantly better than hasty, by",
        "tickets.disagree.csv",
    ] {
        ensure!(told.contains(words), "{words}: {told}");
    }
    let disputed = fs::read_to_string(desk.path().join("tickets.disagree.csv"))?;
    ensure!(
        disputed.starts_with("id,text,right answer,careful:1b,"),
        "{disputed}"
    );
    // What is known is not asked again, unless the user wants it.
    let asked = server.asked().len();
    let found = desk.json(&line)?;
    ensure!(server.asked().len() == asked, "asked again");
    let hasty = &found["models"][1];
    ensure!(
        hasty["answering"]["unread"] == found["disagreements"] && hasty["answering"]["tokens_in"] == 120 * 90,
        "{hasty}"
    );
    ensure!(
        found["comparisons"][0]["better"] == 0 && found["comparisons"][0]["lo"].as_f64() > Some(0.0),
        "{found}"
    );
    desk.done(&format!("{line} --no-cache"))?;
    ensure!(
        server.asked().len() == 2 * asked,
        "{asked} questions, then {}",
        server.asked().len()
    );
    desk.done("evaluate --clear-cache")?;
    desk.done(&format!("{line} --html report.html"))?;
    ensure!(
        server.asked().len() == 3 * asked,
        "forgotten answers are still there"
    );
    ensure!(fs::read_to_string(desk.path().join("report.html"))?.contains("careful:1b"));
    Ok(())
}

#[test]
fn tasks_are_saved_changed_and_taken_from_other_tools() -> Result<()> {
    let desk = Desk::new()?;
    let server = knows_the_answers(&desk)?;
    let with = format!("--endpoint {}", server.url());
    desk.done("evaluate --dataset tickets.csv --save-task task.toml")?;
    let task = fs::read_to_string(desk.path().join("task.toml"))?;
    fs::write(
        desk.path().join("judged.toml"),
        format!(
            "judge = \"judge\"\n{}",
            task.replace("metric = \"accuracy\"", "metric = \"judge\"")
        ),
    )?;
    let same = desk.json(&format!(
        "evaluate hasty --dataset tickets.csv --task task.toml {with}"
    ))?;
    ensure!(same["models"][0]["overall"]["metric"] == "accuracy", "{same}");
    // This judge always prefers what it reads first, so it prefers nobody.
    let judged = desk.json(&format!(
        "evaluate careful:1b hasty --dataset tickets.csv --task judged.toml {with}"
    ))?;
    ensure!(
        judged["models"][0]["overall"]["value"] == 0.5
            && judged["notes"]
                .to_string()
                .contains("LLM-judge scores from judge"),
        "{judged}"
    );
    let questions = "question,answer\nWhere is the tower?,Paris\nWhere is the bridge?,London\n";
    fs::write(desk.path().join("questions.csv"), questions)?;
    let exact = desk.json(&format!("evaluate hasty --dataset questions.csv {with}"))?;
    ensure!(exact["notes"].to_string().contains("hasty: f1 0.0%"), "{exact}");
    let promptfoo = "prompts: ['Which label? {{text}}']\nproviders: [ollama:chat:hasty]\ntests:\n  - vars: {text: 'how do i stop this, there is no button anywhere'}\n    assert:\n      - type: icontains\n        value: cancellation\n";
    fs::write(desk.path().join("promptfooconfig.yaml"), promptfoo)?;
    let checked = desk.json(&format!("evaluate hasty --task promptfooconfig.yaml {with}"))?;
    ensure!(
        checked["records"] == 1 && checked["models"][0]["overall"]["value"] == 1.0,
        "{checked}"
    );
    Ok(())
}

#[test]
fn what_cannot_be_asked_is_told_before_anything_is_sent() -> Result<()> {
    let desk = Desk::new()?;
    let server = knows_the_answers(&desk)?;
    let with = format!("--dataset tickets.csv --endpoint {}", server.url());
    desk.refused(&format!("evaluate hasti {with}"), "hasty")?;
    desk.refused(&format!("evaluate hasty hasty {with}"), "listed twice")?;
    desk.refused(&format!("evaluate hasty {with} --label colour"), "colour")?;
    desk.refused(&format!("evaluate hasty {with} --range 0..1"), "--task")?;
    desk.refused(
        "evaluate hasty --dataset tickets.csv --endpoint https://models.example.invalid",
        "--send-data-to models.example.invalid",
    )?;
    ensure!(server.asked().is_empty(), "{:?}", server.asked());
    Ok(())
}

#[test]
fn scores_of_other_tools_get_the_same_verdicts() -> Result<()> {
    let desk = Desk::new()?;
    let row = |at: usize| {
        format!(
            "{at},{},{}\n",
            u8::from(!at.is_multiple_of(10)),
            u8::from(!at.is_multiple_of(3))
        )
    };
    let rows: String = (1..=300).map(row).collect();
    fs::write(desk.path().join("scores.csv"), format!("id,large,small\n{rows}"))?;
    let found = desk.json("evaluate --scores scores.csv")?;
    ensure!(
        found["models"][0]["name"] == "large" && found["models"][0]["overall"]["value"] == 0.9,
        "{found}"
    );
    ensure!(
        found["comparisons"][0]["better"] == 0 && found["comparisons"][0]["lo"].as_f64() > Some(0.1),
        "{found}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: real language models"]
fn real_servers_are_asked() -> Result<()> {
    let (Some(ollama), Some(llama)) = (LanguageServer::ollama()?, LanguageServer::llama(TINY_Q4)?) else {
        return Ok(());
    };
    let desk = Desk::new()?;
    let table = fs::read_to_string(desk.path().join("tickets.csv"))?;
    fs::write(
        desk.path().join("few.csv"),
        table.lines().take(9).collect::<Vec<_>>().join("\n"),
    )?;
    // The tiny model never names a label, and would otherwise be given 8,192 tokens to do so.
    desk.done("evaluate --dataset few.csv --save-task task.toml")?;
    let task = desk.path().join("task.toml");
    fs::write(
        &task,
        fs::read_to_string(&task)?.replace("max_tokens = 8192", "max_tokens = 3"),
    )?;
    let both = desk.json(&format!(
        "evaluate {TINY} {TINY_Q4} --task task.toml --dataset few.csv --endpoint {}",
        ollama.address()
    ))?;
    ensure!(
        both["records"] == 8
            && both["asked"][0]
                .as_str()
                .is_some_and(|asked| asked.starts_with("Ollama 0.")),
        "{both}"
    );
    ensure!(
        both["models"][1]["answering"]["quantization"] == "Q4_K_M",
        "{both}"
    );
    let one = desk.json(&format!(
        "evaluate {TINY_Q4} --task task.toml --dataset few.csv --endpoint {}",
        llama.address()
    ))?;
    ensure!(
        one["asked"][0]
            .as_str()
            .is_some_and(|asked| asked.starts_with("llama.cpp")),
        "{one}"
    );
    Ok(())
}

/// The accuracy of each row of a result, by name.
fn accuracies(found: &Value) -> Vec<(String, f64)> {
    let row = |model: &Value| {
        Some((
            model["name"].as_str()?.to_owned(),
            model.pointer("/overall/value")?.as_f64()?,
        ))
    };
    found["models"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(row)
        .collect()
}

#[test]
fn a_language_model_and_a_classifier_share_a_run_or_are_joined_afterwards() -> Result<()> {
    let (desk, classifier) = (
        Desk::new()?,
        concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/frameworks/texts"),
    );
    // Without the id column, both kinds of run must number the records alike.
    let table = fs::read_to_string(format!("{classifier}/data.csv"))?;
    let rows: Vec<&str> = table
        .lines()
        .filter_map(|line| Some(line.split_once(',')?.1))
        .collect();
    fs::write(desk.path().join("reviews.csv"), rows.join("\n"))?;
    let server = Faulty::with_pages(&[MODELS], |_, _| answers("hasty", "good"));
    let (data, endpoint) = (
        "--dataset reviews.csv --limit 20",
        format!("--endpoint {}", server.url()),
    );
    let together = desk.json(&format!("evaluate hasty {classifier} {data} {endpoint}"))?;
    let rows = accuracies(&together);
    let good = together["classes"]["good"].as_f64().context("no classes")?;
    assert_eq!(
        rows,
        [("hasty".to_owned(), good / 20.0), ("texts".to_owned(), 1.0)]
    );
    ensure!(
        together["notes"]
            .to_string()
            .contains("hasty predicts 'good' for 100%"),
        "{together}"
    );

    desk.done(&format!(
        "evaluate hasty {data} {endpoint} --predictions first.csv"
    ))?;
    desk.done(&format!(
        "evaluate {classifier} {data} --predictions second.parquet"
    ))?;
    let joined = desk.json("evaluate --scores first.csv second.parquet")?;
    assert_eq!(
        (accuracies(&joined), &joined["comparisons"]),
        (rows, &together["comparisons"])
    );
    desk.refused(
        &format!("evaluate {classifier} {data} --predictions first.csv"),
        "already exists",
    )
}

#[test]
fn each_prompt_is_a_row_and_a_truncated_response_is_not_scored() -> Result<()> {
    let desk = Desk::new()?;
    fs::write(
        desk.path().join("few.csv"),
        "text,label\na,yes\nb,yes\nc,yes\nd,no\n",
    )?;
    for name in ["brief", "endless"] {
        let task = format!(
            "metric = 'accuracy'\nanswer = 'label'\nlabels = ['yes', 'no']\nprompt = '{name} {{{{ text }}}}'\n"
        );
        fs::write(
            desk.path().join(format!("{name}.toml")),
            task + "[parameters]\nmax_tokens = 2000\n",
        )?;
    }
    let server = Faulty::with_pages(&[MODELS], |question, _| {
        let reason = if question["messages"].to_string().contains("endless") {
            "length"
        } else {
            "stop"
        };
        let choice = json!({ "finish_reason": reason, "message": { "role": "assistant", "content": "yes\nBut then" } });
        full(200, &json!({ "model": "hasty", "choices": [choice] }))
    });
    let line = "evaluate hasty --dataset few.csv --task brief.toml --task endless.toml --endpoint";
    let found = desk.json(&format!("{line} {}", server.url()))?;
    assert_eq!(
        accuracies(&found),
        [
            ("hasty (brief)".to_owned(), 0.75),
            ("hasty (endless)".to_owned(), 0.0)
        ]
    );
    assert_eq!(
        [0, 1].map(|at| found["models"][at]["answering"]["truncated"].as_u64()),
        [Some(0), Some(4)]
    );
    Ok(())
}

#[test]
fn a_rubric_is_graded_by_the_judge() -> Result<()> {
    let desk = Desk::new()?;
    let test = |word| {
        format!("  - vars: {{word: {word}}}\n    assert: [{{type: llm-rubric, value: mentions a {word}}}]\n")
    };
    fs::write(
        desk.path().join("c.yaml"),
        format!(
            "prompts: ['Say {{{{word}}}}']\ntests:\n{}{}",
            test("plum"),
            test("pear")
        ),
    )?;
    let server = Faulty::with_pages(&[MODELS], |question, _| match question["model"].as_str() {
        Some("judge") => {
            let passes = question["messages"].to_string().contains("mentions a plum");
            answers(
                "judge",
                &json!({ "pass": passes, "score": u8::from(passes), "reason": "" }).to_string(),
            )
        }
        _ => answers("hasty", "plum"),
    });
    let line = format!("evaluate hasty --task c.yaml --endpoint {}", server.url());
    desk.refused(&line, "--judge MODEL")?;
    assert_eq!(
        accuracies(&desk.json(&format!("{line} --judge judge"))?),
        [("hasty".to_owned(), 0.5)]
    );
    Ok(())
}

#[test]
fn class_indices_that_contradict_a_column_of_names_are_refused() -> Result<()> {
    let (desk, classifier) = (
        Desk::new()?,
        concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/frameworks/texts"),
    );
    let run = |names: [&str; 2]| {
        let row = |at: usize| {
            format!(
                "the soup was the soup number {at},{},{}\n",
                at % 2,
                names.get(at % 2).unwrap_or(&"")
            )
        };
        fs::write(
            desk.path().join("t.csv"),
            format!("text,label,label_text\n{}", (0..8).map(row).collect::<String>()),
        )?;
        let output = desk.run(&format!("evaluate {classifier} --dataset t.csv"))?;
        anyhow::Ok(String::from_utf8_lossy(&output.stderr).contains("--label label_text"))
    };
    // Exactly one of the two numberings is the model's.
    assert_ne!(run(["bad", "good"])?, run(["good", "bad"])?);
    Ok(())
}
