//! Everybody who has a part in a campaign is killed while it goes on. It comes to its end, nobody is charged twice for a
//! round, and what came of it can be computed anew, unless one bit of it changed.

use std::cell::Cell;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_protocol::aggregation::{AggregateShare, ShareBlob};
use fieldmark_protocol::machine::{Batch, Column, Read as _, Store as _};
use fieldmark_protocol::record::{Kind, Record};
use fieldmark_tests::{Node, NodeOptions, Nodes, Participant, People, audited, descendants, together, until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::victim::{Victim, kill_all_once};
use super::{COMPANIES, HELPERS, IMAGES, LEADER, LIMIT, RESEARCHERS, add_datasets, draw, everyone, publish};

mod head;

const CAMPAIGN: &str = "digits-under-fire";
const ROUNDS: u64 = 4;
/// Takes no part.
const STRANGER: &str = RESEARCHERS[0];
/// Published the model that gets better.
const AUTHOR: &str = RESEARCHERS[2];

fn show(one: &Participant) -> Result<Value> {
    one.ask(&["campaign", "show", CAMPAIGN])
}

fn released(campaign: &Value) -> u64 {
    campaign.get("released").and_then(Value::as_u64).unwrap_or(0)
}

#[test]
#[ignore = "slow: kills nodes at every step"]
fn a_campaign_goes_on_whoever_is_killed_and_can_be_computed_anew() -> Result<()> {
    let (seed, mut random) = draw("campaign")?;
    let folder = tempfile::tempdir()?;
    let people = everyone(folder.path())?;
    let mut nodes = Nodes::start(&people, folder.path())?;
    publish(&people)?;
    add_datasets(&people, folder.path(), seed, "contrast=4,sensor-noise=3", "16")?;
    open_and_join(&people, folder.path())?;

    let stranger = people.named(STRANGER)?;
    let company = random.choose(&COMPANIES);
    until("the first round to be released", LIMIT, || {
        Ok((released(&show(stranger)?) > 0).then_some(()))
    })?;
    kill_a_runner(nodes.of(company)?.0.process())?;
    let (helper, company) = (random.choose(&HELPERS), random.choose(&COMPANIES));
    let mut victims = [LEADER, helper, AUTHOR, company].map(|name| {
        let round = 1 + random.below(ROUNDS - 2);
        Victim::new(&mut random, name, round, 1_500)
    });
    // Each poll starts a process, which takes CPU time from the round, so the victims share one.
    let (polled, rounds) = (Cell::new(Instant::now()), Cell::new(1));
    kill_all_once(&people, &mut nodes, &mut victims, |round, _, _| {
        if polled.get().elapsed() >= Duration::from_millis(150) {
            rounds.set(released(&show(stranger)?));
            polled.set(Instant::now());
        }
        Ok(rounds.get() >= *round)
    })?;

    let comparison = until("the result to be compared", LIMIT, || {
        stranger.comparison(CAMPAIGN)
    })?;
    people.board(&comparison, LIMIT, || Ok(()))?;
    check_charges(&people)?;
    let hash = verify(stranger)?;
    nodes.stop()?;
    check_a_changed_bit(stranger, folder.path(), &hash)
}

fn open_and_join(people: &People, folder: &Path) -> Result<()> {
    let committee = people.identities(&[LEADER, HELPERS[0], HELPERS[1]])?;
    let eligible = people.identities(&COMPANIES)?;
    let file = format!(
        "name = \"{CAMPAIGN}\"\nmodel = \"digits-cnn@1.0.0\"\ntrain = \"head\"\nversion = \"1.1.0\"\nslices = [\"clean\", \
         \"contrast\", \"sensor-noise\"]\ncommittee = {committee:?}\nepsilon = 4.0\ndelta = 1e-6\nrounds = {ROUNDS}\ncompanies = \
         {}\nrecords = {IMAGES}\nround_seconds = 20\neligible = {eligible:?}\n",
        COMPANIES.len()
    );
    let path = folder.join("campaign.toml");
    fs::write(&path, file)?;
    create_and_join(people, &path, &[])
}

/// Creates the campaign of a file, and has all companies join: those in `trusting` in trusted mode.
fn create_and_join(people: &People, path: &Path, trusting: &[&str]) -> Result<()> {
    // Otherwise the result is unvetted for everyone but the author, and the leaderboards differ in that.
    people.trust(&[AUTHOR])?;
    let create = ["campaign", "create", &path.to_string_lossy()];
    people.named(AUTHOR)?.ask_until_found(&create, LIMIT, || Ok(()))?;
    let show = ["campaign", "show", CAMPAIGN];
    people.named(STRANGER)?.ask_until_found(&show, LIMIT, || Ok(()))?;
    together(&COMPANIES, |name| {
        let one = people.named(name)?;
        one.ask_until_found(&show, LIMIT, || Ok(()))?;
        let mut join = vec![
            "campaign",
            "join",
            CAMPAIGN,
            "--dataset",
            "digits",
            "--budget",
            "12",
        ];
        join.extend(trusting.contains(name).then_some("--trust-models"));
        one.ask(&join)
    })?;
    Ok(())
}

/// Kills one of the processes in which a node asks its models.
fn kill_a_runner(node: u32) -> Result<()> {
    let runner = until("a runner at work", LIMIT, || {
        let is_runner = |pid: &u32| {
            fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name.trim() == "fieldmark-runne")
        };
        Ok(descendants(node).into_iter().find(is_runner))
    })?;
    let pid = Pid::from_raw(i32::try_from(runner)?).context("no process id")?;
    Ok(kill_process(pid, Signal::KILL)?)
}

/// Whoever reported to a released round paid for it once, and has the gradient in its audit log.
fn check_charges(people: &People) -> Result<()> {
    let shown = together(&COMPANIES, |name| show(people.named(name)?))?;
    let gradients = together(&COMPANIES, |name| audited(people.named(name)?, "gradient"))?.concat();
    let comparisons = together(&COMPANIES, |name| audited(people.named(name)?, "report"))?.concat();
    ensure!(
        gradients.iter().all(|entry| entry["cause"] == "consent"),
        "{gradients:?}"
    );
    let steps = shown
        .first()
        .and_then(|campaign| campaign.get("steps")?.as_array());
    for step in steps.context("no steps")? {
        let paid = |campaign: &Value| {
            let charges = campaign.pointer("/own/charges").and_then(Value::as_array);
            let of_step = |charge: &&Value| {
                charge.get("task") == step.get("task") && charge.get("refunded") == Some(&false.into())
            };
            charges.into_iter().flatten().filter(of_step).count()
        };
        let paid: Vec<usize> = shown.iter().map(paid).collect();
        let reports = step.get("contributors").and_then(Value::as_u64).unwrap_or(0);
        let is_right = paid.iter().all(|count| *count <= 1) && paid.iter().sum::<usize>() as u64 >= reports;
        ensure!(is_right, "charges {paid:?} for {step}");
        let is_round = step.get("round").is_some_and(|round| !round.is_null());
        let logged = (if is_round { &gradients } else { &comparisons })
            .iter()
            .filter(|entry| entry.get("task") == step.get("task"))
            .count();
        ensure!(
            logged as u64 >= reports && logged <= COMPANIES.len(),
            "{logged} audit entries for {step}"
        );
    }
    Ok(())
}

/// The hash that somebody gets for the new weights, and that was published.
fn verify(one: &Participant) -> Result<Value> {
    let verified = one.ask(&["campaign", "verify", CAMPAIGN])?;
    let computed = verified.get("computed").context("no hash")?;
    ensure!(verified.get("published") == Some(computed), "{verified}");
    Ok(computed.clone())
}

/// Alone, somebody gets the same hash from what their node holds, and none if one bit of a share changed.
fn check_a_changed_bit(one: &Participant, logs: &Path, hash: &Value) -> Result<()> {
    let (node, _) = Node::started(one, logs, &NodeOptions::default())?;
    ensure!(verify(one)? == *hash, "another hash than with the others");
    let campaign = show(one)?;
    node.stop()?;
    let round = campaign.pointer("/steps/0/task").context("no rounds")?;

    let mut store = RocksStore::open(&one.data.join("ledger"))?;
    let mut changed = Batch::new();
    for (_, value) in store.scan_all(Column::Records, &[])? {
        let record = Record::decode_stored(&value)?;
        if record.header().kind != Kind::AggregateShare {
            continue;
        }
        let share = AggregateShare::decode(record.payload())?;
        if *round == share.batch.task.to_string() {
            let blob = share.share.blob().context("the share is not in a blob")?;
            let mut held = store.scan_all(Column::Downloads, &[])?.into_iter();
            let found = held.find(|(_, bytes)| ShareBlob::of(bytes) == blob);
            let (key, mut bytes) = found.context("no share")?;
            *bytes.first_mut().context("no byte")? ^= 1;
            changed.put(Column::Downloads, key, bytes);
            break;
        }
    }
    ensure!(!changed.is_empty(), "no share of {round}");
    store.commit(&changed)?;
    drop(store);

    let (node, _) = Node::started(one, logs, &NodeOptions::default())?;
    match one.ask(&["campaign", "verify", CAMPAIGN]) {
        Ok(verified) => bail!("verified with a changed share: {verified}"),
        Err(error) => {
            let told = format!("{error:#}");
            // The damaged share is set aside, and nobody is online to send it again.
            ensure!(
                told.contains("no reachable node has 1 share"),
                "refused for another reason: {told}"
            );
        }
    }
    node.stop()
}
