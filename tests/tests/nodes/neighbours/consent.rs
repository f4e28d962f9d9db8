//! All three joins show the same terms and ask at a terminal, and joining again changes only what the owner names.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{OPERATOR, audit_log};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use serde_json::{Value, json};

use super::Harness;
use super::data::{Data, Kind, Unit};

const ACME: &str = "acme";
const ROWS: [&str; 8] = [
    "who asks",
    "what leaves",
    "who can read it",
    "one of them is honest",
    "not protected",
    "cost",
    "ε = ",
    "until",
];
/// Each join, and the option that makes its consent a standing one.
const JOINS: [(&str, &str); 3] = [
    ("feedback join sign-in-use", "--force"),
    ("challenge join cup", "--follow"),
    ("campaign join better", ""),
];

/// Runs a company's command at a terminal, and gives every question this answer. Returns whether it succeeded, and what it printed.
fn at_terminal(harness: &Harness, line: &str, answer: &str) -> Result<(bool, String)> {
    harness.note(line);
    let mut keyboard = File::from(openpt(
        OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC,
    )?);
    grantpt(&keyboard)?;
    unlockpt(&keyboard)?;
    let name = ptsname(&keyboard, Vec::new())?.into_string()?;
    let screen = File::options()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NOCTTY)
        .open(name)?;
    keyboard.write_all(format!("{answer}\n").repeat(4).as_bytes())?;
    let (acme, mut printed) = (harness.person(ACME)?, Vec::new());
    let mut command = acme.programs().fieldmark();
    command
        .args(line.split_whitespace())
        .arg("--home")
        .arg(&acme.data)
        .current_dir(harness.network.path(""));
    let mut child = command
        .stdin(screen.try_clone()?)
        .stdout(screen.try_clone()?)
        .stderr(screen)
        .spawn()?;
    drop(command);
    // Reading a terminal ends with an error once the command has closed it.
    drop(keyboard.read_to_end(&mut printed));
    Ok((
        child.wait()?.success(),
        String::from_utf8_lossy(&printed).into_owned(),
    ))
}

/// The limit of the company's consent to the task of a join.
fn limit(harness: &Harness, join: &str) -> Result<Value> {
    let (listed, name) = (
        harness.ask(ACME, "consents")?,
        join.rsplit(' ').next().unwrap_or_default(),
    );
    let mut consents = listed["consents"].as_array().into_iter().flatten();
    Ok(consents
        .find(|row| row["name"] == name)
        .map(|row| row["budget"].clone())
        .unwrap_or_default())
}

#[test]
#[ignore = "slow: waits for nodes"]
fn every_join_shows_its_terms_and_asks() -> Result<()> {
    let harness = Harness::start()?;
    Kind::Table.publish(&harness, "sign")?;
    harness.known(
        OPERATOR,
        &format!("feedback create sign {} --records-max 200", harness.parties),
    )?;
    harness.ask(
        OPERATOR,
        &format!("campaign create --improve sign --name better {}", harness.parties),
    )?;
    harness.network.create(
        "cup",
        "models = ['sign']\nrecords_max = 200\nwindow_seconds = 3600",
    )?;
    harness.known(ACME, "campaign show better")?;
    let data = Data {
        kind: Kind::Table,
        unit: Unit::Record,
        name: "rows",
        has_more: false,
    }
    .write(&harness, ACME)?;

    let before = audit_log(harness.person(ACME)?)?;
    for (join, option) in JOINS {
        let (has_joined, printed) =
            at_terminal(&harness, &format!("{join} {data} {option} --budget 20"), "n")?;
        let terms = printed
            .split_once("Join on these terms?")
            .context(printed.clone())?
            .0;
        ensure!(
            !has_joined && ROWS.iter().all(|row| terms.contains(row)),
            "{printed}"
        );
    }
    ensure!(
        audit_log(harness.person(ACME)?)? == before,
        "a declined join has registered or consented"
    );

    ensure!(
        !harness
            .ask(ACME, "model list")?
            .to_string()
            .contains("\"whole\":true"),
        "a declined join has downloaded a model"
    );
    joining_again_keeps_the_limit(&harness)?;
    an_approver_sees_the_same_assumption(&harness)?;
    harness.has_covered("consent")
}

fn joining_again_keeps_the_limit(harness: &Harness) -> Result<()> {
    harness.ask(ACME, "data add acme-data/rows/rows.csv --name rows --budget 20")?;
    for (join, option) in JOINS {
        let (has_joined, printed) = at_terminal(
            harness,
            &format!("{join} --dataset rows {option} --budget 5"),
            "y",
        )?;
        ensure!(has_joined && limit(harness, join)? == 5.0, "{printed}");
    }
    for line in [
        "feedback join sign-in-use --dataset rows --force --version-windows 2",
        "feedback join sign-in-use --force",
        "campaign join better --dataset rows",
    ] {
        let (joined, join) = (
            harness.ask(ACME, line)?,
            line.split(" --").next().unwrap_or_default(),
        );
        let expected = Vec::from_iter(
            line.contains("--version-windows")
                .then_some("version windows: 1 → 2"),
        );
        ensure!(
            limit(harness, join)? == 5.0 && joined["changes"] == json!(expected),
            "`{line}`: {joined}"
        );
    }
    for (join, option) in JOINS {
        let (has_joined, printed) = at_terminal(
            harness,
            &format!("{join} --dataset rows {option} --budget 6"),
            "n",
        )?;
        // A campaign keeps the limit with which it was joined.
        let shown = if join.starts_with("campaign") {
            "a limit of epsilon 5"
        } else {
            "limit: ε = 5 → ε = 6"
        };
        ensure!(
            !has_joined && printed.contains(shown) && limit(harness, join)? == 5.0,
            "{printed}"
        );
    }
    Ok(())
}

fn an_approver_sees_the_same_assumption(harness: &Harness) -> Result<()> {
    let (globex, approver) = (
        harness.person("globex")?,
        harness.ask("globex", "approver add dpo")?,
    );
    fs::write(globex.data.join("policy.toml"), "approval = 'required'")?;
    let pending = harness.ask("globex", "challenge join cup --dataset acme-data/rows/rows.csv")?;
    let (request, mut committee) = (&pending["approval"], harness.network.identities()?.0);
    committee.sort();
    ensure!(
        request["form"]["preview"]["assumptions"] == json!([committee]),
        "{pending}"
    );
    ensure!(harness.network.charges("globex")? == 0);
    let path = format!("approvals/{}/decision", request["id"].as_str().context("no id")?);
    let body = json!({ "action": "approve", "digest": request["digest"], "reason": "" });
    let (status, decided) = crate::approval::post(
        globex,
        approver["token"].as_str().context("no token")?,
        &path,
        &body,
    )?;
    ensure!(status == 200 && decided["state"] == "approved", "{decided}");
    Ok(())
}
