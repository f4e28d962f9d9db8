//! In trusted mode, the command is killed while it scores, and the node right after the charge.

use std::fs;
use std::process::Stdio;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR, audited, until};

use super::relay::joined;
use super::{ACME, EXAMPLE, GLOBEX, join, write_tickets};
use crate::server::{Faulty, says};

/// Requests that the server answers before the command is killed.
const ANSWERED: usize = 40;
const LIMIT: Duration = Duration::from_secs(120);

#[test]
#[ignore = "slow: waits for nodes"]
fn kills_before_and_after_the_charge_leave_one_charge_and_one_report() -> Result<()> {
    let mut network = Consortium::start()?;
    write_tickets(&network, EXAMPLE)?;
    let task = "metric = 'exact_match'\nanswer = 'label'\nprompt = 'Which team? {{ text }}'\n";
    fs::write(network.path("task.toml"), task)?;
    let keys = "models = ['external:smol']\ntask = 'task.toml'\nrecords_max = 100\nwindow_seconds = 600\n\
        [[pin]]\nmodel = 'external:smol'";
    network.create("tickets", keys)?;
    let killed = Arc::new(OnceLock::new());
    let gate = Arc::clone(&killed);
    let server = Faulty::start(move |_, number| {
        if number >= ANSWERED {
            gate.wait();
        }
        says("billing")
    });
    let options = format!("--trust-models --endpoint {}", server.url());
    let line = join(ACME, "tickets", &options);

    let mut command = network.command(ACME, &line)?.stdout(Stdio::null()).spawn()?;
    until("the command to be scoring", LIMIT, || {
        ensure!(command.try_wait()?.is_none(), "`{line}` ended");
        Ok((server.asked().len() > ANSWERED).then_some(()))
    })?;
    command.kill()?;
    command.wait()?;
    killed.get_or_init(|| ());
    assert_eq!(network.charges(ACME)?, 0);
    assert!(network.ask(ACME, "challenge show tickets")?["contribution"].is_null());

    // Without the leader, the report cannot leave before the kill.
    let leader = network.nodes.kill(OPERATOR)?;
    let (sums, _) = joined(&network, ACME, &line)?;
    let company = network.nodes.kill(ACME)?;
    let billing = fs::read_to_string(network.path("acme.csv"))?
        .matches(",billing\n")
        .count();
    assert_eq!(sums.values[..2], [100, billing as u64]);
    network.nodes.restart(network.people.named(OPERATOR)?, &leader)?;
    network.nodes.restart(network.people.named(ACME)?, &company)?;

    let requests = server.asked().len();
    let again = network.ask(ACME, &line)?;
    assert!(again["before"].is_string(), "{again}");
    assert_eq!(server.asked().len(), requests, "the records were scored again");
    network.ask(GLOBEX, &join(GLOBEX, "tickets", &options))?;
    assert_eq!(network.board("tickets")?["contributors"], 2);
    for company in COMPANIES {
        until("the report to be counted", LIMIT, || {
            let shown = network.ask(company, "challenge show tickets")?;
            Ok((shown["contribution"]["state"] == "counted").then_some(()))
        })?;
        assert_eq!(network.charges(company)?, 1);
        for action in ["charge", "report"] {
            let entries = audited(network.people.named(company)?, action)?;
            assert_eq!(
                Vec::from_iter(entries.iter().map(|entry| &entry["mode"])),
                ["trusted"]
            );
        }
    }
    Ok(())
}
