//! Opening a series, hearing of it, and being told why it cannot work or did not.

use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{COMPANIES, CommandOutput, Consortium, OPERATOR, Participant, answer, until};

use super::tickets::TRIAGE;
use super::{LIMIT, Series, first_opening, list, sleep_until, text, window};
use crate::modes::{mentions, refused};

const ACME: &str = COMPANIES[0];

/// A command as a person types it, without `--json`.
fn command(company: &Participant, line: &str) -> Command {
    let mut command = company.programs().fieldmark();
    command
        .args(line.split_whitespace())
        .arg("--home")
        .arg(&company.data);
    command
}

pub(super) fn printed(company: &Participant, line: &str) -> Result<CommandOutput> {
    answer(company.programs(), command(company, line), LIMIT)?.success()
}

/// Starts a server, and waits until it has printed all these phrases.
fn serve_mentions(network: &Consortium, phrases: &[&str]) -> Result<()> {
    let path = network.path("serve.txt");
    let log = File::create(&path)?;
    let mut serve = command(
        network.people.named(ACME)?,
        "serve triage --feedback --http 127.0.0.1:0 --no-grpc",
    );
    let mut server = serve
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()?;
    let waited = until(
        &format!("`serve` to mention {phrases:?}"),
        Duration::from_secs(60),
        || {
            let output = fs::read_to_string(&path)?;
            ensure!(server.try_wait()?.is_none(), "the server exited");
            Ok(phrases.iter().all(|phrase| output.contains(phrase)).then_some(()))
        },
    );
    server.kill()?;
    server.wait()?;
    waited.with_context(|| fs::read_to_string(&path).unwrap_or_default())
}

#[test]
#[ignore = "slow: starts many processes"]
fn one_command_opens_a_series_that_pull_and_serve_mention() -> Result<()> {
    let network = Consortium::start()?;
    TRIAGE.publish(&network)?;
    let acme = network.people.named(ACME)?;
    let committee = network.identities()?.0.join(",");
    let line = format!("feedback create triage --committee {committee} --open --reports-expected 2");
    let request = Vec::from_iter(line.split(' '));
    network
        .people
        .named(OPERATOR)?
        .ask_until_found(&request, LIMIT, || Ok(()))?;
    acme.ask_until_found(&["challenge", "show", "triage-in-use"], LIMIT, || Ok(()))?;

    let hint = "feedback join triage-in-use";
    mentions(&printed(acme, "pull triage")?, &[hint])?;
    serve_mentions(&network, &[hint, "30 days"])?;

    refused(&network, ACME, hint, &["anyone may report", "pass --open"])?;
    mentions(
        &printed(acme, &format!("{hint} --dry-run"))?,
        &["would succeed", "joining needs --open"],
    )?;

    let all_terms = ["Who aggregates", "take part: anyone", "subtract its own report"];
    let short_terms = ["who can read it", "anyone", "can estimate your totals"];
    for (option, enrolments, terms, digits) in
        [("--dry-run", 0, all_terms, 64), ("--open", 1, short_terms, 20)]
    {
        let preview = printed(acme, &format!("{hint} --budget 8 {option}"))?;
        mentions(&preview, &terms)?;
        mentions(&preview, &["charged once"])?;
        let keys = committee.split(',').filter_map(|key| key.get(..digits));
        mentions(&preview, &Vec::from_iter(keys))?;
        let windows = acme.ask(&["feedback", "windows"])?;
        ensure!(
            list(&windows, "/series")?.len() == enrolments,
            "after `{hint} {option}`: {windows}"
        );
    }
    ensure!(network.charges(ACME)? == 0, "joining was charged");
    Ok(())
}

#[test]
#[ignore = "slow: waits for nodes"]
fn a_hopeless_series_is_refused_and_a_missed_window_has_its_reason() -> Result<()> {
    let mut network = Consortium::start()?;
    TRIAGE.publish(&network)?;
    let acme = network.people.named(ACME)?.clone();
    let hopeless = Series {
        records_max: 3,
        opens_in_seconds: 25,
        period_seconds: 5,
        feedback: "label_delay = 1",
        ..Series::DEFAULT
    };
    hopeless.create(&network)?;
    refused(
        &network,
        ACME,
        &hopeless.join("--trust-models"),
        &["too few records", "records_max", "--force"],
    )?;
    let windows = acme.ask(&["feedback", "windows"])?;
    ensure!(list(&windows, "/series")?.is_empty(), "{windows}");

    let opening = first_opening(&network.ask(ACME, &hopeless.join("--trust-models --force"))?)?;
    let before = network.nodes.kill(ACME)?;
    super::ensure_before(opening, "joining")?;
    sleep_until(opening + Duration::from_secs(hopeless.period_seconds));
    network.nodes.restart(&acme, &before)?;
    let missed = until("window 0 to be listed", Duration::from_secs(60), || {
        window(&acme, 0)
    })?;
    ensure!(
        missed["state"] == "skipped" && text(&missed, "/detail")?.contains("stopped"),
        "{missed}"
    );
    mentions(&printed(&acme, "feedback windows")?, &[hopeless.name, "stopped"])
}
