//! A client breaks two columns of a served model that has no drift reference, and every output names them within minutes.

use std::fs;

use anyhow::{Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, Server};
use serde_json::{Value, json};

use super::joining::printed;
use super::{list, post, serve, text, wait_until_stored};
use crate::modes::at;

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/explain");

/// Sends the fixture's 150 rows four times. A broken client sends `age` as 0, and `debt` in cents.
fn send(server: &Server, is_broken: bool) -> Result<()> {
    let mut rows = Vec::new();
    for line in fs::read_to_string(format!("{FIXTURE}/loans.csv"))?
        .lines()
        .skip(1)
    {
        let cells = line.split(',').skip(2).map(str::parse::<f64>);
        let cells: Vec<f64> = cells.collect::<Result<_, _>>()?;
        let [income, spending, age, debt, years, noise] = cells[..] else {
            anyhow::bail!("expected six inputs in {line}");
        };
        let (age, debt) = if is_broken {
            (0.0, 100.0 * debt)
        } else {
            (age, debt)
        };
        rows.push(json!({ "income": income, "spending": spending, "age": age, "debt": debt, "years": years, "noise": noise }));
    }
    for _ in 0..4 {
        let (status, response) = post(&server.http, "/v2/models/loans/invocations", &[], &json!(rows))?;
        ensure!(status == 200, "{status} {response}");
    }
    Ok(())
}

/// The drifted inputs of the only model, as `feedback show` has them.
fn drifted(user: &Participant) -> Result<Vec<Value>> {
    let shown = user.ask(&["feedback", "show"])?;
    Ok(list(&shown, "/models/0/input_drift/columns")?.to_vec())
}

#[test]
fn broken_columns_are_named_by_the_report_the_alert_and_ps() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let user = Participant::init(
        &Programs::beside_this_test()?,
        folder.path(),
        "bank",
        &["company"],
    )?;
    let (node, _) = Node::started(&user, folder.path(), &NodeOptions::default())?;
    let [package, page] = ["loans", "report.html"].map(|name| folder.path().join(name).display().to_string());
    let [model, columns] = ["onnx", "csv"].map(|ending| format!("{FIXTURE}/loans.{ending}"));
    user.ask(&["import", &package, "--from", &model, "--columns-of", &columns])?;
    let server = serve(&user, &folder.path().join("server"), &[&package], &[])?;
    let check = ["feedback", "check", "loans"];

    send(&server, false)?;
    wait_until_stored(&user, 600)?;
    ensure!(drifted(&user)?.is_empty() && user.ask(&check)?["outcome"] == "ok");

    send(&server, true)?;
    wait_until_stored(&user, 1_200)?;
    let checked = user.run(&check)?;
    ensure!(checked.code == Some(8), "{checked:?}");
    let checked = checked.json()?;
    let is_input = |alert: &&Value| alert.get("signal") == Some(&json!("input-drift"));
    let alert = list(&checked, "/alerts")?
        .iter()
        .find(is_input)
        .cloned()
        .unwrap_or_default();
    ensure!(*at(&alert, "/columns")? == json!(["age", "debt"]), "{checked}");
    let (found, shown) = (
        drifted(&user)?,
        printed(&user, &format!("feedback show --html {page}"))?.stdout,
    );
    let listed = printed(&user, &format!("ps --server {}", server.http))?.stdout;
    let page = fs::read_to_string(&page)?;
    ensure!(found.len() == 2, "{found:?}");
    for column in &found {
        let message = text(column, "/message")?;
        for output in [text(&alert, "/message")?, &shown, &listed, &page] {
            ensure!(output.contains(message), "'{message}' is not in {output}");
        }
    }

    send(&server, false)?;
    wait_until_stored(&user, 1_800)?;
    ensure!(drifted(&user)?.is_empty() && user.ask(&check)?["outcome"] == "ok");
    server.stop()?;
    node.stop()
}
