//! Datasets with persons on real nodes: one contribution each, a budget each, kills, and a restore.
//!
//! What this guards: a person who is in a report twice or without a charge; spending that a new extract, a removal, a kill or a
//! restore forgets; an identifier that is stored in the clear, other than in a registered dataset's snapshot.

use std::fmt::Write as _;
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Result, ensure};
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_protocol::machine::{Column, Read as _};
use fieldmark_tests::{COMPANIES, Consortium, Node, NodeOptions, OPERATOR, until};
use serde_json::{Value, json};

use crate::modes::relay::joined;
use crate::modes::{at, mentions, refused, with_classifier};

const ACME: &str = COMPANIES[0];
const GLOBEX: &str = COMPANIES[1];
/// The start of every identifier.
const MARK: &str = "mrn-x";
const LIMIT: Duration = Duration::from_secs(120);
const KEYS: &str = "models = ['keywords']\nwindow_seconds = 600\nper_person = true";

/// Writes and registers a dataset in which each patient has 1 to `most` rows. A task of ε = 1 leaves no room for another.
fn add(
    network: &Consortium,
    company: &str,
    name: &str,
    patients: Range<usize>,
    most: usize,
) -> Result<Value> {
    let mut table = format!("id,patient,text,label\n{name},,No patient is named.,billing\n");
    for patient in patients {
        for visit in 0..=patient % most {
            writeln!(
                table,
                "{name}-{patient}-{visit},{MARK}{patient},Invoice {visit} of {name} {patient} is wrong.,billing"
            )?;
        }
    }
    fs::write(network.path(&format!("{name}.csv")), table)?;
    let budget = if most == 1 { "4" } else { "1.2" };
    network.ask(
        company,
        &format!(
            "data add {name}.csv --name {name} --person patient --population patients --budget {budget}"
        ),
    )
}

fn counts(budgets: &Value) -> Result<Value> {
    let population = at(budgets, "/budgets/0/population")?;
    Ok(json!([
        at(population, "/persons")?,
        at(population, "/exhausted")?
    ]))
}

/// As [`lacks`], for nodes with registered datasets, whose snapshots are full copies.
pub(crate) fn lacks_outside_snapshots(mark: &str, directory: &Path) -> Result<()> {
    if !directory.is_dir() || directory.ends_with("ledger") {
        return lacks(mark, directory);
    }
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if !(path.ends_with("snapshots") && directory.join("ledger").is_dir()) {
            lacks_outside_snapshots(mark, &path)?;
        }
    }
    Ok(())
}

/// Checks every file below a path, and every value of a store, which may be compressed.
pub(crate) fn lacks(mark: &str, path: &Path) -> Result<()> {
    let mut contents = Vec::new();
    if path.is_file() {
        // A node may delete a file meanwhile.
        contents.extend(fs::read(path).ok());
    } else if path.ends_with("ledger") {
        let store = RocksStore::read_only(path)?;
        for column in Column::ALL {
            contents.extend(store.scan_all(column, b"")?.into_iter().flat_map(<[_; 2]>::from));
        }
    } else if path.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| lacks(mark, &entry?.path()))?;
    }
    ensure!(
        !contents
            .iter()
            .any(|bytes| String::from_utf8_lossy(bytes).contains(mark)),
        "{} has an identifier",
        path.display()
    );
    Ok(())
}

#[test]
fn a_person_contributes_once_and_their_spending_outlives_the_dataset_and_the_machine() -> Result<()> {
    let mut network = with_classifier()?;
    for name in ["first", "second"] {
        network.create(name, &format!("{KEYS}\nrecords_max = 50"))?;
    }
    refused(
        &network,
        ACME,
        "challenge join first --dataset acme.csv",
        &["--person"],
    )?;
    let added = add(&network, ACME, "may", 0..20, 9)?;
    assert_eq!(at(&added, "/dataset/persons/count")?, 20);
    assert_eq!(at(&added, "/dataset/persons/rows_without_person")?, 1);
    let (sums, _) = joined(
        &network,
        ACME,
        "challenge join first --dataset may --trust-models",
    )?;
    assert_eq!(sums.values[0], 20);
    add(&network, GLOBEX, "own", 0..30, 5)?;
    network.ask(GLOBEX, "challenge join first --dataset own")?;
    assert_eq!(network.board("first")?["contributors"], 2);
    assert_eq!(counts(&network.ask(GLOBEX, "budget patients")?)?, json!([30, 30]));

    mistakes(&network)?;
    let home = network.path("nodes").join(ACME);
    ensure!(lacks(MARK, &home).is_err(), "the snapshot was not searched");
    network.ask(ACME, "data remove may")?;
    lacks(MARK, &home)?;
    let added = add(&network, ACME, "june", 5..32, 7)?;
    assert_eq!(at(&added, "/dataset/persons/known")?, 15);
    fs::write(network.path("secret"), "a long passphrase")?;
    network.ask(ACME, "backup acme.backup --passphrase-file secret")?;
    let (sums, output) = joined(
        &network,
        ACME,
        "challenge join second --dataset june --trust-models",
    )?;
    assert_eq!(sums.values[0], 12);
    mentions(&output, &["12 of 27 persons", "15 are left out"])?;
    assert_eq!(counts(&network.ask(ACME, "budget patients")?)?, json!([32, 32]));

    network.nodes.kill(ACME)?;
    restored(&network)?;
    lacks_outside_snapshots(MARK, &network.path("nodes"))?;
    ["caches", "acme.log", "globex.log", "acme.backup"]
        .into_iter()
        .try_for_each(|name| lacks(MARK, &network.path(name)))
}

/// Ways to give the same patients a second budget are refused or named.
fn mistakes(network: &Consortium) -> Result<()> {
    let line = "data add own.csv --name other --person id --population patients";
    refused(network, GLOBEX, line, &["second budget"])?;
    let own = fs::read_to_string(network.path("own.csv"))?;
    let later = |word: &str| {
        let rows =
            (0..30).map(|at| format!("{}{at:02},{MARK}{at},{word} {at} is late.,billing\n", word.len()));
        format!("id,patient,text,label\n{}", Vec::from_iter(rows).concat())
    };
    let renamed = own.replace(MARK, "pseudonym-");
    let respelled = later("Payment").replace(MARK, "mrn x");
    let (person, distinct) = ("--person patient", "--distinct-persons");
    for (name, table, options, reason, flag) in [
        ("renamed", renamed, person, "other identifiers", distinct),
        ("respelled", respelled, person, "punctuation", distinct),
        (
            "plain",
            later("Parcel"),
            "--person none",
            "identifies the persons of population",
            "--no-population",
        ),
    ] {
        fs::write(network.path("mistake.csv"), table)?;
        let line = format!("data add mistake.csv --name {name} {options}");
        refused(network, GLOBEX, &line, &[reason, flag])?;
        network.ask(GLOBEX, &format!("{line} {flag}"))?;
        // Adding it again needs no flag, and keeps the warning for the consent form.
        let added = network.ask(GLOBEX, &line)?;
        ensure!(
            at(&added, "/dataset/warnings")?.to_string().contains(reason),
            "{added}"
        );
    }
    fs::write(network.path("mistake.csv"), later("Order"))?;
    let line = "data add mistake.csv --name typo --person patient --population patiens";
    mentions(&network.run(GLOBEX, line)?, &["at least 30 of its persons"])?;
    network.ask(GLOBEX, "data add mistake.csv --name typo --population patients")?;
    let checked = network.ask(GLOBEX, "data check own.csv --person patient")?;
    ensure!(at(&checked, "/persons")? == 30, "{checked}");
    mentions(&network.run(GLOBEX, "data check own.csv")?, &["--person patient"])?;
    fs::write(network.path("scores.csv"), "id,score\nanother,1\n")?;
    network.create("scored", &format!("{KEYS}\nrecords_max = 50"))?;
    refused(
        network,
        GLOBEX,
        "challenge join scored --dataset own --scores scores.csv",
        &["none of the 1 ids"],
    )
}

/// The backup has the first challenge, but not the second.
fn restored(network: &Consortium) -> Result<()> {
    let acme = network
        .people
        .named(ACME)?
        .with_data(&network.path("nodes/restored"));
    let [backup, secret] =
        ["acme.backup", "secret"].map(|name| network.path(name).to_string_lossy().into_owned());
    acme.ask(&["restore", &backup, "--passphrase-file", &secret])?;
    let options = NodeOptions {
        bootstrap: network.nodes.of(OPERATOR)?.1.multiaddrs.clone(),
        ..NodeOptions::default()
    };
    let (node, _) = Node::started(&acme, &network.path("nodes"), &options)?;
    assert_eq!(counts(&acme.ask(&["budget"])?)?, json!([20, 20]));
    until("the restored node to sync", LIMIT, || {
        let listed = acme.ask(&["budget", "reconcile"])?;
        let is_synced = acme
            .ask(&["identity", "show"])?
            .get("awaited")
            .is_none_or(Value::is_null);
        Ok(
            (is_synced && at(&listed, "/unsynced")? == &json!([]) && listed.to_string().contains("second"))
                .then_some(()),
        )
    })?;
    let again = acme.run(&["challenge", "join", "second", "--dataset", "june"])?;
    ensure!(again.code != Some(0), "{again:?}");
    mentions(&again, &["budget reconcile"])?;
    mentions(&acme.run(&["budget", "reconcile", "--yes"])?, &["'second'"])?;
    acme.ask(&[
        "budget",
        "reconcile",
        "--joined",
        "second=june",
        "--not-joined",
        "*",
        "--yes",
    ])?;
    let budgets = acme.ask(&["budget"])?;
    ensure!(
        at(&budgets, "/budgets/0/population/epsilon_everyone")?.as_f64() > Some(0.9),
        "{budgets}"
    );
    node.stop()
}

#[test]
#[ignore = "slow: many runs or records"]
fn a_node_that_is_killed_while_it_admits_charges_everyone_before_it_reports() -> Result<()> {
    const PERSONS: usize = 200_000;
    let mut network = with_classifier()?;
    network.create("large", &format!("{KEYS}\nrecords_max = 100"))?;
    add(&network, ACME, "all", 0..PERSONS, 1)?;
    let line = "challenge join large --dataset all --trust-models";
    refused(
        &network,
        ACME,
        &format!("{line} --budget 1"),
        &["is sampled", "more than --budget 1"],
    )?;
    let mut charged = 0;
    for _ in 0..3 {
        let mut command = network
            .command(ACME, line)?
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let seen = until("more persons to be admitted", LIMIT, || {
            let now = counts(&network.ask(ACME, "budget")?)?[0].as_u64().unwrap_or(0);
            Ok((now > charged || now == PERSONS as u64).then_some(now))
        })?;
        let before = network.nodes.kill(ACME)?;
        command.wait()?;
        network.nodes.restart(network.people.named(ACME)?, &before)?;
        charged = counts(&network.ask(ACME, "budget")?)?[0].as_u64().unwrap_or(0);
        ensure!(
            charged >= seen,
            "{seen} were admitted, and {charged} after the kill"
        );
        ensure!(
            network.charges(ACME)? == 0 || charged == PERSONS as u64,
            "a report has {charged} persons"
        );
    }
    network.ask(ACME, line)?;
    let budgets = network.ask(ACME, "budget")?;
    assert_eq!(
        (&counts(&budgets)?[0], network.charges(ACME)?),
        (&json!(PERSONS), 1)
    );
    let population = at(&budgets, "/budgets/0/population")?;
    assert_eq!(population["epsilon_median"], population["epsilon_largest"]);
    ensure!(
        population["epsilon_median"].as_f64() > Some(1.5),
        "sampling costs more than the task's ε: {population}"
    );
    Ok(())
}

#[test]
fn a_person_column_that_nobody_states_closes_no_source() -> Result<()> {
    let network = with_classifier()?;
    let write = |name: &str, header: &str, row: &dyn Fn(usize) -> String| {
        let rows = String::from_iter((0..300).map(|at| row(at) + "\n"));
        fs::write(network.path(name), format!("{header}\n{rows}"))
    };
    let cells = |at: usize| format!("{at}.5,{},{}.25,{}", at * 7, at * 3, at % 2);
    write("old.csv", "a,b,c,label", &cells)?;
    network.ask(ACME, "data add old.csv --name old --budget 1")?;
    let before = network.ask(ACME, "budget")?;
    for (header, cause) in [
        (
            "customer_id,a,b,c,label",
            "the budget of source 'old' covers single rows",
        ),
        (
            "customer_id,d,e,f,label",
            "source 'old' seems to have the same records",
        ),
    ] {
        write("new.csv", header, &|at| format!("c{at},{}", cells(at + 10)))?;
        refused(
            &network,
            ACME,
            "data add new.csv --name new",
            &[cause, "--person customer_id"],
        )?;
        assert_eq!(network.ask(ACME, "budget")?, before);
    }
    write("other.csv", "customer_id,g,h,label", &|at| {
        format!("c{at},{at}.1,{at}.7,{}", at / 7 % 2)
    })?;
    let added = network.ask(ACME, "data add other.csv --name other")?;
    assert_eq!(at(&added, "/dataset/persons/count")?, &json!(300));
    Ok(())
}
