//! The examples of SageMaker, KServe and Databricks in the guide to logging, with its records and its commands.

use std::fs;

use anyhow::{Context as _, Result};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, answer};

use super::{LIMIT, count, number};

const GUIDE: &str = include_str!("../../../../docs/reference/feedback.md");

/// A section of the guide, and what its records must give.
struct Example {
    heading: &'static str,
    /// Where its blocks of records are saved, in their order.
    files: &'static [&'static str],
    model: &'static str,
    predictions: usize,
    skipped: usize,
    accuracy: f64,
}

const EXAMPLES: [Example; 3] = [
    Example {
        heading: "SageMaker",
        files: &[
            "capture/AllTraffic/2025/03/01/08/a.jsonl",
            "ground-truth/2025/03/02/09/a.jsonl",
        ],
        model: "churn",
        predictions: 4,
        skipped: 0,
        accuracy: 0.75,
    },
    Example {
        heading: "KServe",
        files: &["events.jsonl", "species.csv"],
        model: "iris",
        predictions: 2,
        skipped: 1,
        accuracy: 0.5,
    },
    Example {
        heading: "Databricks",
        files: &["payload/part-00000.json"],
        model: "fraud",
        predictions: 2,
        skipped: 1,
        accuracy: 1.0,
    },
];

#[test]
fn the_logs_in_the_guide_give_their_accuracy() -> Result<()> {
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let user = Participant::init(&programs, folder.path(), "bank", &["company"])?;
    let (node, _) = Node::started(&user, folder.path(), &NodeOptions::default())?;
    let ask = |line: &str| {
        let words = line
            .split_whitespace()
            .skip(1)
            .map(|word| word.trim_matches('\''));
        let mut command = user.command(&Vec::from_iter(words));
        command.current_dir(folder.path());
        answer(&programs, command, LIMIT)?.success()?.json()
    };
    fs::write(
        folder.path().join("chargebacks.csv"),
        "payment,outcome\np-1,fraud\np-2,legit\n",
    )?;
    for example in EXAMPLES {
        let (_, rest) = GUIDE
            .split_once(&format!("### {}\n", example.heading))
            .context("no such section")?;
        let section = rest.split("\n##").next().unwrap_or(rest);
        let blocks = section
            .split("```")
            .skip(1)
            .step_by(2)
            .filter_map(|block| block.split_once('\n'));
        let (scripts, records): (Vec<_>, Vec<_>) = blocks.partition(|(language, _)| *language == "sh");
        for (name, (_, content)) in example.files.iter().zip(records) {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().context("no directory")?)?;
            fs::write(path, content)?;
        }
        let script = scripts.first().context("no commands")?.1.replace("\\\n", "");
        let answers = script.lines().map(&ask).collect::<Result<Vec<_>>>()?;
        let logged = answers.first().context("no commands")?;
        let skipped = count(logged, "/skipped/request_events")? + count(logged, "/skipped/failed_requests")?;
        assert_eq!(
            (count(logged, "/stored")?, skipped),
            (example.predictions, example.skipped),
            "{logged}"
        );
        let shown = ask(&format!(
            "fieldmark feedback show {} --metric accuracy",
            example.model
        ))?;
        assert_eq!(
            count(&shown, "/models/0/labelled")?,
            example.predictions,
            "{shown}"
        );
        let accuracy = number(&shown, "/models/0/metrics/accuracy/value")?;
        assert!((accuracy - example.accuracy).abs() < 1e-9, "{shown}");
    }
    node.stop()
}
