//! `feedback log` for a model that is not a release, and the labels and ratings that follow.

use std::fs;

use anyhow::{Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, answer};

use super::{LIMIT, count, number, text};

const LOG: &str =
    "log fraud-model predictions/ --id payment --time scored_at --prediction p_fraud --person customer";
const IMPORT: &str = "import chargebacks.csv --id payment --label outcome";

#[test]
fn a_partitioned_log_gets_early_and_late_labels() -> Result<()> {
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let user = Participant::init(&programs, folder.path(), "bank", &["company"])?;
    let run = |line: &str| {
        let mut command = user.command(&Vec::from_iter(["feedback"].into_iter().chain(line.split(' '))));
        command.current_dir(folder.path());
        answer(&programs, command, LIMIT)
    };
    let ask = |line: &str| run(line)?.success()?.json();
    let day = |day: u8, rows: &str| {
        let partition = folder
            .path()
            .join(format!("predictions/scored_at=2025-03-0{day}"));
        fs::create_dir_all(&partition)?;
        fs::write(
            partition.join("part-0.csv"),
            format!("payment,p_fraud,customer\n{rows}"),
        )
    };
    let labels = |rows: &str| fs::write(folder.path().join("chargebacks.csv"), rows);

    day(1, "1,0.9,ada\n2,0.1,bob\n3,0.2,cy\n")?;
    assert_eq!(count(&ask(&format!("{LOG} --dry-run"))?, "/queued")?, 0);
    assert_eq!(count(&ask(LOG)?, "/queued")?, 3);
    let (node, _) = Node::started(&user, folder.path(), &NodeOptions::default())?;
    labels("payment,outcome\n1,fraud\n2,legit\n3,True\n4.0,fraud\n")?;
    let imported = ask(IMPORT)?;
    assert_eq!(
        (count(&imported, "/accepted")?, count(&imported, "/unknown")?),
        (3, 1)
    );

    day(2, "4,0.8,di\n1,0.3,ada\n5,high,ed\n")?;
    let logged = run(LOG)?;
    let summary = logged.json()?;
    ensure!(logged.success().is_err(), "an invalid row went unnoticed");
    assert_eq!(
        (count(&summary, "/stored")?, count(&summary, "/repeated")?),
        (2, 3)
    );
    ensure!(
        text(&summary, "/errors/0")?.contains("02/part-0.csv, line 4: the probability 'high'"),
        "{summary}"
    );

    assert_eq!(count(&ask("label 1 fraud")?, "/ambiguous")?, 1);
    labels("payment,outcome,day\n1,1,2025-03-01\n1,0,2025-03-02\n")?;
    assert_eq!(count(&ask(&format!("{IMPORT} --time day"))?, "/corrected")?, 1);
    ask("label 2 --rating up")?;
    ask("label 3 --rating -1 --comment missed")?;
    ask("label 3 --withdraw")?;
    let shown = ask("show fraud-model --metric recall")?;
    for (name, expected) in [
        ("labelled", 5.0),
        ("rated", 1.0),
        ("metrics/recall/value", 2.0 / 3.0),
    ] {
        ensure!(
            (number(&shown, &format!("/models/0/{name}"))? - expected).abs() < 1e-3,
            "{name}: {shown}"
        );
    }
    node.stop()
}

#[test]
fn labels_that_could_be_misread_are_refused_or_named() -> Result<()> {
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let user = Participant::init(&programs, folder.path(), "bank", &["company"])?;
    let (node, _) = Node::started(&user, folder.path(), &NodeOptions::default())?;
    let ask = |line: &str| {
        let mut command = user.command(&Vec::from_iter(["feedback"].into_iter().chain(line.split(' '))));
        command.current_dir(folder.path());
        answer(&programs, command, LIMIT)?.json()
    };
    let mut table = "id;t;p_fraud;p_churn;eta;outcome;churned;took\n".to_owned();
    let kinds = [("0,9", "fraud"), ("0,1", "legit"), ("0,1", "chargeback")];
    for (id, (score, outcome)) in (0..300).zip(kinds.iter().cycle()) {
        table += &format!("c{id};2025-03-01;{score};0,9;7,5;{outcome};1;8,75\n");
    }
    fs::write(folder.path().join("t.csv"), table)?;
    ask("log fraud t.csv --id id --time t --prediction p_fraud")?;
    ask("import t.csv --id id --label outcome")?;
    let checked = ask("check fraud --metric recall --min 0.9 --max-age 36500d")?;
    assert_eq!(text(&checked, "/outcome")?, "insufficient-data");
    ensure!(text(&checked, "/message")?.contains("100 labels"), "{checked}");

    ask("log churn t.csv --id id --time t --prediction p_churn")?;
    assert_eq!(
        count(&ask("import t.csv --id id --label churned")?, "/rejected")?,
        300
    );

    ask("log eta t.csv --id id --time t --prediction eta --target value")?;
    ask("import t.csv --id id --label took --model eta")?;
    assert_eq!(number(&ask("show eta")?, "/models/0/metrics/mae/value")?, 1.25);

    let inline = "log inline t.csv --id id --time t --prediction p_fraud --label outcome";
    assert_eq!(count(&ask(inline)?, "/stored")?, 300);
    let shown = ask("show inline")?.to_string();
    ensure!(
        shown.contains("33% of the records (100 of 300) have another label"),
        "{shown}"
    );
    ask(&format!("{inline} --label-map chargeback=fraud"))?;
    ask(inline)?;
    let shown = ask("show inline")?;
    ensure!(
        (number(&shown, "/models/0/metrics/accuracy/value")? - 2.0 / 3.0).abs() < 1e-6,
        "{shown}"
    );
    ensure!(!shown.to_string().contains("conflicting-labels"), "{shown}");
    node.stop()
}

#[test]
fn a_confidence_gives_the_auroc_and_is_refused_as_a_probability() -> Result<()> {
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let user = Participant::init(&programs, folder.path(), "bank", &["company"])?;
    let (node, _) = Node::started(&user, folder.path(), &NodeOptions::default())?;
    let run = |line: &str| {
        let mut command = user.command(&Vec::from_iter(["feedback"].into_iter().chain(line.split(' '))));
        command.current_dir(folder.path());
        answer(&programs, command, LIMIT)
    };
    // The positives have the probabilities 0.9 and 0.3, and the negatives 0.6 and 0.1, so three of four pairs are in order.
    let mut table = "id,t,class,score,outcome,sample_weight\n".to_owned();
    for (id, row) in (0..200).zip(["1,0.9,1", "0,0.7,1", "1,0.6,0", "0,0.9,0"].iter().cycle()) {
        table += &format!("c{id},2025-03-01,{row},{}\n", 1 + id / 100);
    }
    fs::write(folder.path().join("t.csv"), table)?;
    let log =
        "log churn t.csv --id id --time t --prediction class --label outcome --positive 1 --weight none";
    let refused = run(&format!("{log} --probabilities score"))?.success();
    ensure!(refused.is_err_and(|why| format!("{why:#}").contains("--confidence")));
    let logged = run(&format!("{log} --confidence score"))?.success()?.json()?;
    assert_eq!(count(&logged, "/stored")?, 200);
    ensure!(text(&logged, "/sample/notes/0")?.contains("'sample_weight' are ignored"));
    let shown = run("show churn --metric auroc")?.success()?.json()?;
    ensure!(
        (number(&shown, "/models/0/metrics/auroc/value")? - 0.75).abs() < 1e-6,
        "{shown}"
    );
    node.stop()
}
