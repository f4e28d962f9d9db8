//! A consent of version 0.6.0 whose terms today's defaults forbid is paused until its owner confirms it.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, until};
use serde_json::Value;

use super::{LIMIT, clock_at, expected, has_spent, still_told, unpack};
use crate::modes::at;

/// The series in this archive admits all endorsed companies, and has a minimum batch of two.
const ARCHIVE: &str = "151ba7ea";
const CAUSE: &str = "'churn-in-use' is paused at no cost, because a result may have only two companies";

/// The entry of `status` for a consent that waits for its owner.
fn waiting(company: &Participant) -> Result<Option<Value>> {
    let status = company.ask(&["status"])?;
    let health = status.get("health").and_then(Value::as_array);
    let mut entries = health.into_iter().flatten();
    Ok(entries
        .find(|entry| entry["condition"] == "consent-waiting")
        .cloned())
}

/// Why consents are blocked. Checks that their choices and spending are as the released version listed them.
fn blocked(company: &Participant, root: &Path) -> Result<Vec<String>> {
    let listed = company.ask(&["consents"])?;
    still_told(&expected(root, "consents")?, &listed, "consents")?;
    has_spent(company, &[("customers", 16, 0.399_217_632_998)])?;
    let consents = at(&listed, "/consents")?.as_array().context("no consents")?;
    let reasons = consents.iter().filter_map(|one| one.get("blocked")?.as_str());
    Ok(reasons.map(str::to_owned).collect())
}

#[test]
#[ignore = "slow: released versions"]
fn the_command_that_status_prints_resumes_a_paused_series() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let archives = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/released");
    unpack(&archives.join(format!("{ARCHIVE}.tar.gz")), folder.path())?;
    let root = folder.path().join(ARCHIVE);
    // After a longer gap, a node without peers doubts its clock, and refuses to join.
    let made = root.join("expected/board.json").metadata()?.modified()?;
    let clock = clock_at(&root, made + Duration::from_mins(1))?;
    let programs = Programs::beside_this_test()?.with_env("LD_PRELOAD", clock);
    let someone = Participant::init(&programs, folder.path(), "someone", &["company"])?;
    let acme = someone.with_data(&root.join("acme/node"));
    let (node, _) = Node::started(&acme, folder.path(), &NodeOptions::default())?;

    let problem = until("the pause to show in `status`", LIMIT, || waiting(&acme))?;
    ensure!(at(&problem, "/detail")?.to_string().contains(CAUSE), "{problem}");
    let reasons = blocked(&acme, &root)?;
    ensure!(
        matches!(reasons.as_slice(), [reason] if reason.starts_with(CAUSE)),
        "{reasons:?}"
    );

    let remedy = at(&problem, "/remedy")?.as_str().context("no remedy")?;
    let command = remedy.split('`').find_map(|part| part.strip_prefix("fieldmark "));
    let joined = acme.ask(&Vec::from_iter(command.context("no command")?.split(' ')))?;
    ensure!(
        at(&joined, "/changes")?.as_array().is_some_and(Vec::is_empty),
        "{joined}"
    );
    until("the pause to leave `status`", LIMIT, || {
        Ok(waiting(&acme)?.is_none().then_some(()))
    })?;

    // The confirmation is stored.
    node.stop()?;
    let (node, _) = Node::started(&acme, folder.path(), &NodeOptions::default())?;
    let reasons = blocked(&acme, &root)?;
    ensure!(reasons.is_empty(), "{reasons:?}");
    node.stop()
}
