//! The audit log through the command line and the API, with and without a running node.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    Node, NodeOptions, Participant, Programs, answer, audit_log, audited, together, until,
};
use serde_json::{Value, json};

use crate::modes::mentions;
use crate::server::{Faulty, says};

const LIMIT: Duration = Duration::from_secs(30);

fn acme(folder: &Path) -> Result<Participant> {
    Participant::init(&Programs::beside_this_test()?, folder, "acme", &["company"])
}

/// Output for people, of a command that `ada` runs with sudo.
fn as_ada(one: &Participant, line: &str) -> Result<String> {
    let mut command = one.programs().fieldmark();
    command
        .args(line.split(' '))
        .arg("--home")
        .arg(&one.data)
        .env("SUDO_USER", "ada");
    Ok(answer(one.programs(), command, LIMIT)?.success()?.stdout)
}

fn fails(one: &Participant, words: &[&str], phrase: &str) -> Result<()> {
    let output = one.run(words)?;
    ensure!(output.code == Some(1), "{output:?}");
    mentions(&output, &[phrase])
}

fn page(one: &Participant, query: &str) -> Result<Value> {
    let read = |name| fs::read_to_string(one.data.join(name));
    let url = format!("http://{}/api/v1/audit?{query}", read("api-address")?.trim());
    let agent = ureq::Agent::new_with_config(ureq::Agent::config_builder().proxy(None).build());
    let request = agent
        .get(url)
        .header("Authorization", format!("Bearer {}", read("api-token")?.trim()));
    Ok(serde_json::from_str(
        &request.call()?.body_mut().read_to_string()?,
    )?)
}

#[test]
#[ignore = "slow: starts many processes"]
fn changes_are_logged_with_their_user_and_exports_verify() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (acme, other) = (acme(folder.path())?, "ab".repeat(32));
    ensure!(audit_log(&acme)?.is_empty() && !acme.data.join("ledger").exists());
    as_ada(&acme, &format!("trust add {other}"))?;
    let (node, _) = Node::started(&acme, folder.path(), &NodeOptions::default())?;
    as_ada(&acme, &format!("trust remove {other}"))?;
    as_ada(&acme, "budget limit --epsilon 6 --delta 1e-6")?;
    // The node notices the file by itself: the API only reads.
    fs::write(acme.data.join("policy.toml"), "trusted_mode = false\n")?;
    let served = until("the policy to be logged", LIMIT, || {
        let all = page(&acme, "")?;
        Ok(all.to_string().contains("trusted_mode").then_some(all))
    })?;
    let log = audit_log(&acme)?;
    assert_eq!(served["entries"], json!(log));
    let is_by_ada = |entry: &&Value| entry["user"].as_str().is_some_and(|user| user.starts_with("ada"));
    let actions = Vec::from_iter(log.iter().filter(is_by_ada).map(|entry| &entry["action"]));
    assert_eq!(actions, ["trust", "trust", "budget"]);
    let second = page(&acme, "from=1&limit=1")?;
    assert_eq!(
        (&second["entries"][0]["to"], &second["next"]),
        (&json!([other]), &json!(2))
    );

    node.kill();
    fs::remove_file(acme.data.join("policy.toml"))?;
    let table = as_ada(&acme, "audit --since 1h")?;
    ensure!(table.ends_with("policy.toml was removed\n"), "{table}");
    assert_eq!(table.lines().count(), log.len() + 2);
    assert_eq!(
        as_ada(&acme, "audit --since 2999-01-01 --format csv")?
            .lines()
            .count(),
        1
    );
    check_export(&acme, folder.path())
}

fn check_export(acme: &Participant, folder: &Path) -> Result<()> {
    let (path, export) = (folder.join("audit.jsonl"), as_ada(acme, "audit --format jsonl")?);
    let (file, chain) = (path.to_string_lossy(), acme.ask(&["audit", "--verify"])?);
    let verify = [
        "audit",
        "--verify",
        &file,
        "--head",
        chain.get("head").and_then(Value::as_str).context("no head")?,
    ];
    fs::write(&path, &export)?;
    assert_eq!(acme.ask(&verify)?, chain);
    fs::write(&path, export.replace("added to", "removed from"))?;
    fails(acme, &verify, "broken at entry 1: it was modified")?;
    fs::write(&path, export.trim_end().rsplit_once('\n').context("one line")?.0)?;
    fails(acme, &verify, "the log was truncated")?;
    fs::write(&path, export.split_once('\n').context("one line")?.1)?;
    fails(acme, &verify, "starts at entry 1")?;
    fs::write(&path, as_ada(acme, "audit --format csv")?)?;
    fails(acme, &verify, "not JSON lines")
}

#[test]
fn permission_to_send_records_is_logged_before_the_first_one_leaves() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let acme = acme(folder.path())?;
    let file = |name: &str, text: &str| -> Result<String> {
        fs::write(folder.path().join(name), text)?;
        Ok(folder.path().join(name).to_string_lossy().into_owned())
    };
    let data = file(
        "tickets.csv",
        "text,label\nconfidential,billing\nprivate,billing\n",
    )?;
    let task = file(
        "task.toml",
        "metric = 'exact_match'\nanswer = 'label'\nprompt = '{{ text }}'\n",
    )?;
    let server = Faulty::start(|_, _| says("billing"));
    let url = server.url();
    let evaluate = || {
        let mut command = acme.command(&[
            "evaluate",
            "smol",
            "--dataset",
            &data,
            "--task",
            &task,
            "--no-cache",
        ]);
        command.args(["--endpoint", &url, "--send-data-to", "127.0.0.1"]);
        command.env("XDG_CACHE_HOME", folder.path());
        answer(acme.programs(), command, LIMIT)
    };
    together(&[(); 3], |()| evaluate()?.success())?;
    let entries = audited(&acme, "data-transfer")?;
    assert_eq!(entries.len(), 3);
    assert_eq!(
        (&entries[0]["to"], &entries[0]["dataset"]),
        (&json!(["127.0.0.1"]), &json!(data))
    );
    ensure!(!json!(entries).to_string().contains("confidential"));

    let requests = server.asked().len();
    fs::write(acme.data.join("ledger/CURRENT"), "damaged")?;
    mentions(&evaluate()?, &["no records were sent"])?;
    assert_eq!(server.asked().len(), requests);
    Ok(())
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_truncated_backup_still_restores_the_identity() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (acme, backup, secret) = (
        acme(folder.path())?,
        folder.path().join("backup"),
        folder.path().join("secret"),
    );
    fs::write(&secret, "correct horse battery\n")?;
    let (file, secret) = (backup.to_string_lossy(), secret.to_string_lossy());
    acme.ask(&["backup", &file, "--passphrase-file", &secret])?;
    let text = fs::read_to_string(&backup)?;
    fs::write(&backup, text.get(..text.len() - 50).context("a short backup")?)?;
    let (again, restore) = (
        acme.with_data(&folder.path().join("again")),
        ["restore", &file, "--passphrase-file", &secret],
    );
    fails(&again, &restore, "--identity-only")?;
    let restored = again.ask(&[&restore[..], &["--identity-only"]].concat())?;
    assert_eq!(restored["identity"], json!(acme.identity));
    let log = audit_log(&again)?;
    assert_eq!(
        Vec::from_iter(log.iter().map(|entry| &entry["action"])),
        ["log-start", "restore"]
    );
    Ok(())
}
