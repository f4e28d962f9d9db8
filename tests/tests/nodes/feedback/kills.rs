//! Two servers and their node are killed at random points while requests and labels arrive.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_protocol::machine::{Column, Read as _};
use fieldmark_tests::{COMPANIES, Consortium, Participant, Random, Server, audited};
use serde_json::{Value, json};

use super::tickets::{TRIAGE, Ticket};
use super::{LIMIT, Series, count, list, post, serve, text};

const ACME: &str = COMPANIES[0];
/// Replaces the seed of the kills. Which requests they hit also depends on the machine.
const SEED: &str = "FIELDMARK_SEED";
/// The least number of rounds of kills, and of windows with records.
const ROUNDS: usize = 14;
const WINDOWS: usize = 3;
/// How many later requests a late label waits for.
const LAG: usize = 60;
/// The windows overflow, so requests also displace each other. Without a label check, each has one list of members.
const SERIES: Series<'static> = Series {
    opens_in_seconds: 15,
    period_seconds: 12,
    feedback: "label_delay = 3\ncheck_labels = false",
    ..Series::DEFAULT
};

/// The running servers: a number that differs for each process, and its address.
#[derive(Debug, Default)]
struct Running(Mutex<Vec<(usize, String)>>);

impl Running {
    fn lock(&self) -> MutexGuard<'_, Vec<(usize, String)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn any(&self, random: &mut Random) -> Option<(usize, String)> {
        let all = self.lock();
        all.get(usize::try_from(random.below(all.len() as u64)).ok()?)
            .cloned()
    }
}

/// A label that a server acknowledged.
#[derive(Debug)]
struct Acknowledged {
    ticket: Ticket,
    status: u16,
    /// False if another process served the request. That one may have been killed with the request in its queue, and a server that
    /// only queues a label cannot know it.
    is_request_known: bool,
}

fn id(ticket: Ticket) -> String {
    format!("ticket-{}", ticket.0)
}

/// Labels a ticket that the process `served_by` responded to. `None` if the server was killed or does not know the request.
fn label(ticket: Ticket, served_by: usize, (process, address): &(usize, String)) -> Option<Acknowledged> {
    let feedback = json!({ "id": id(ticket), "label": ticket.label() });
    let (status, outcome) = post(address, "/v1/feedback", &[], &feedback).ok()?;
    (status == 202 || status == 200 && count(&outcome, "/accepted").ok() == Some(1)).then_some(Acknowledged {
        ticket,
        status,
        is_request_known: status == 200 || *process == served_by,
    })
}

/// Sends tickets until it is told to stop. The odd ones are labelled later through either server. The even ones are labelled at
/// once, and some are sent again much later with the same id, as a client's retry would be.
fn application(running: &Running, is_over: &AtomicBool, mut random: Random) -> Vec<Acknowledged> {
    let (mut acknowledged, mut waiting) = (Vec::new(), VecDeque::new());
    for ticket in (0..).map(Ticket).take_while(|_| !is_over.load(Ordering::Relaxed)) {
        thread::sleep(Duration::from_millis(20));
        let Some(server) = running.any(&mut random) else {
            continue;
        };
        if ticket.0.is_multiple_of(4) {
            let earlier = Ticket(2 * usize::try_from(random.below(ticket.0 as u64 / 2)).unwrap_or(0));
            // It fails if the server is being killed.
            let _ = earlier.send(&server.1, &id(earlier));
        }
        match ticket.send(&server.1, &id(ticket)) {
            Ok(()) if ticket.0.is_multiple_of(2) => acknowledged.extend(label(ticket, server.0, &server)),
            Ok(()) => waiting.push_back((ticket, server.0)),
            Err(_) => {}
        }
        if waiting.len() > LAG
            && let Some(((late, served_by), server)) = waiting.pop_front().zip(running.any(&mut random))
        {
            acknowledged.extend(label(late, served_by, &server));
        }
    }
    acknowledged
}

/// The number of records in each window that has any.
fn filled(company: &Participant) -> Result<BTreeMap<usize, usize>> {
    let listed = company.ask(&["feedback", "windows"])?;
    let filled = list(&listed, "/windows")?
        .iter()
        .filter(|window| window["records"] != 0);
    filled
        .map(|window| Ok((count(window, "/window")?, count(window, "/records")?)))
        .collect()
}

/// Kills the node, a server or both, and restarts them, until enough windows have passed. Returns the servers that then run.
fn kill_at_random(
    network: &mut Consortium,
    package: &str,
    running: &Running,
    mut random: Random,
) -> Result<Vec<Server>> {
    let (acme, scratch) = (network.people.named(ACME)?.clone(), network.path("servers"));
    let mut processes = 0..;
    let mut start = || -> Result<Server> {
        let process: usize = processes.next().unwrap_or(0);
        let server = serve(&acme, &scratch.join(process.to_string()), &[package], &[])?;
        running.lock().push((process, server.http.clone()));
        Ok(server)
    };
    let (mut servers, started) = (vec![start()?, start()?], Instant::now());
    let pause =
        |random: &mut Random, most_ms| thread::sleep(Duration::from_millis(200 + random.below(most_ms)));
    for round in 0.. {
        if round >= ROUNDS && filled(&acme)?.len() >= WINDOWS {
            break;
        }
        ensure!(
            started.elapsed() < LIMIT,
            "too few windows were filled: {}",
            acme.ask(&["feedback", "windows"])?
        );
        pause(&mut random, 2_500);
        let (kills_node, kills_server) = random.choose(&[(true, false), (false, true), (true, true)]);
        let node = kills_node.then(|| network.nodes.kill(ACME)).transpose()?;
        if kills_server {
            pause(&mut random, 500);
            let server = servers.swap_remove(random.choose(&[0, 1]));
            running.lock().retain(|(_, address)| *address != server.http);
            // Dropping it sends SIGKILL.
            drop(server);
            servers.push(start()?);
        }
        if let Some(before) = node {
            pause(&mut random, 1_000);
            network.nodes.restart(&acme, &before)?;
        }
    }
    Ok(servers)
}

/// The JSON values under a prefix of the column of served predictions (see `fieldmark_node_core::served` and `feedback`).
fn stored(store: &RocksStore, prefix: &[u8]) -> Result<Vec<Value>> {
    let entries = store.reader().scan_all(Column::Served, prefix)?;
    entries
        .iter()
        .map(|(_, value)| Ok(serde_json::from_slice(value)?))
        .collect()
}

fn check_labels(predictions: &[Value], acknowledged: &[Acknowledged]) -> Result<()> {
    let mut by_id = BTreeMap::new();
    for prediction in predictions {
        let twin = by_id.insert(text(prediction, "/origin/id")?, prediction);
        ensure!(
            twin.is_none(),
            "a request is stored twice: {prediction} and {twin:?}"
        );
    }
    let is_lost = |label: &&Acknowledged| match by_id.get(id(label.ticket).as_str()) {
        Some(prediction) => text(prediction, "/truth/label").ok() != Some(label.ticket.label()),
        None => label.is_request_known,
    };
    let lost: Vec<&Acknowledged> = acknowledged.iter().filter(is_lost).collect();
    let details = lost
        .iter()
        .take(10)
        .map(|label| (label, by_id.get(id(label.ticket).as_str())));
    ensure!(
        lost.is_empty(),
        "{} of {} acknowledged labels are lost: {:?}",
        lost.len(),
        acknowledged.len(),
        Vec::from_iter(details)
    );
    for status in [200, 202] {
        let checked = acknowledged
            .iter()
            .filter(|label| label.status == status && label.is_request_known);
        ensure!(
            checked.count() > 0,
            "no label was acknowledged with {status}, so the test shows too little"
        );
    }
    Ok(())
}

/// Checks the lists of members from which the reports were made.
fn check_windows(predictions: &[Value], windows: &[Value], listed: &BTreeMap<usize, usize>) -> Result<()> {
    let by_key = BTreeMap::from_iter(
        predictions
            .iter()
            .map(|stored| (stored["request_id"].to_string(), stored)),
    );
    let (mut entered, mut sizes) = (BTreeSet::new(), BTreeMap::new());
    for members in windows {
        let (members, mut numbers) = (list(members, "")?, BTreeSet::new());
        for member in members {
            let prediction = by_key
                .get(&member.to_string())
                .with_context(|| format!("the member {member} is not stored"))?;
            ensure!(
                entered.insert(text(prediction, "/origin/id")?),
                "a request entered twice: {prediction}"
            );
            numbers.insert(count(prediction, "/enters/window")?);
        }
        ensure!(
            numbers.len() <= 1,
            "one report has requests of the windows {numbers:?}"
        );
        ensure!(
            members.len() <= SERIES.records_max,
            "a report has {} records",
            members.len()
        );
        for number in numbers {
            ensure!(
                sizes.insert(number, members.len()).is_none(),
                "window {number} has two reports"
            );
        }
    }
    let agree = listed
        .iter()
        .all(|(number, records)| sizes.get(number) == Some(records));
    ensure!(
        agree,
        "`feedback windows` counts {listed:?}, and the store has {sizes:?}"
    );
    Ok(())
}

/// The chain verifies, and no window has two reports.
fn check_audit_log(acme: &Participant) -> Result<()> {
    let reports = audited(acme, "feedback")?;
    let tasks = BTreeSet::from_iter(reports.iter().map(|entry| entry["task"].as_str()));
    ensure!(!reports.is_empty() && tasks.len() == reports.len(), "{reports:?}");
    ensure!(
        reports.iter().all(|entry| entry["cause"] == "consent"),
        "{reports:?}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: kills nodes at every step"]
fn kills_lose_no_acknowledged_label_and_put_no_request_in_two_windows() -> Result<()> {
    let seed = std::env::var(SEED).map_or(Ok(48), |seed| seed.parse())?;
    println!("{SEED}={seed}");
    let mut network = Consortium::start()?;
    let package = TRIAGE.publish(&network)?;
    SERIES.create(&network)?;
    for company in COMPANIES {
        network.ask(company, &SERIES.join("--trust-models"))?;
    }
    let (running, is_over) = (Running::default(), AtomicBool::new(false));
    let (servers, acknowledged) = thread::scope(|scope| {
        let application = scope.spawn(|| application(&running, &is_over, Random::new(seed, "application")));
        let servers = kill_at_random(&mut network, &package, &running, Random::new(seed, "kills"));
        running.lock().clear();
        is_over.store(true, Ordering::Relaxed);
        (servers, application.join())
    });
    let acknowledged = acknowledged.map_err(|_| anyhow!("the application panicked"))?;
    servers?.into_iter().try_for_each(Server::stop)?;

    let acme = network.people.named(ACME)?.clone();
    // A listing makes the node read the spool to its end.
    acme.ask(&["label", "--list"])?;
    let listed = filled(&acme)?;
    network.nodes.kill(ACME)?;
    check_audit_log(&acme)?;
    let store = RocksStore::read_only(&acme.data.join("ledger"))?;
    let mut predictions = Vec::new();
    fieldmark_node_core::served::view::each(&store, |kept| {
        predictions.push(serde_json::json!(kept));
        Ok(())
    })?;
    check_labels(&predictions, &acknowledged)?;
    check_windows(&predictions, &stored(&store, b"b")?, &listed)
}
