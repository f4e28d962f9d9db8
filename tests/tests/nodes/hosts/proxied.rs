//! Companies that reach only port 443, through Squid, and a public node behind nginx.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Host, Hosts, Participant, Pilot, Policy, Programs, answer, or_skip, together, until};

use super::challenge::{challenge, dataset};
use super::publish;
use crate::heads::relayed::train;
use crate::modes::{at, row};

const LIMIT: Duration = Duration::from_secs(240);
const WEIGHTS_BYTES: u64 = 200_000_000;

/// Somebody behind the proxy.
type Company<'c> = (&'c Host, &'c Participant);

#[test]
#[ignore = "slow: several hosts"]
fn a_pilot_runs_through_a_proxy_without_settings() -> Result<()> {
    run_pilot(Policy::Tunnel)
}

#[test]
#[ignore = "slow: several hosts"]
fn a_private_pilot_runs_through_tls_inspection_and_contacts_one_host() -> Result<()> {
    run_pilot(Policy::Inspect)
}

/// The vendor, who leads the committee, is behind the proxy too. So models, reports and grants pass through the relay.
fn run_pilot(policy: Policy) -> Result<()> {
    let Some(hosts) = or_skip(Hosts::behind_a_proxy(&Programs::beside_this_test()?, 3)) else {
        return Ok(());
    };
    let [_, _, a, b, c] = hosts.first()?;
    let mut pilot = Pilot::start(&hosts, policy)?;
    let (vendor, _vendor_node) = pilot.company(a, "vendor", "aggregator")?;
    let (acme, _acme_node) = pilot.company(b, "acme", "company")?;
    let (globex, _globex_node) = pilot.company(c, "globex", "company")?;
    let (leader, companies) = ((a, &vendor), [(b, &acme), (c, &globex)]);
    for (_, company) in companies {
        company.ask(&["trust", "add", &vendor.identity, &pilot.lab.identity])?;
    }
    interrupted_challenge(&mut pilot, leader, companies)?;
    interrupted_pull(&mut pilot, leader, (b, &acme))?;
    train(leader, &pilot.lab, companies, 64)?;
    if policy == Policy::Inspect {
        together(&[leader, (b, &acme), (c, &globex)], |company| {
            check_locked_down(*company)
        })?;
        let log = fs::read_to_string(pilot.proxies.path("squid-access.log"))?;
        let contacted: BTreeSet<&str> = log.lines().filter_map(|line| line.split(' ').nth(3)).collect();
        ensure!(contacted == [Pilot::SITE].into(), "{log}");
    }
    Ok(())
}

/// The proxy is restarted in an open window, after the first company has joined.
fn interrupted_challenge(
    pilot: &mut Pilot<'_>,
    (host, leader): Company<'_>,
    companies: [Company<'_>; 2],
) -> Result<()> {
    let [(_, first), (_, second)] = companies;
    publish(host, leader, "sides")?;
    let file = host.folder().join("challenge.toml");
    let text = challenge([leader, &pilot.lab], [first, second]);
    fs::write(&file, text.replace("window_seconds = 60", "window_seconds = 240"))?;
    leader.ask_until_found(
        &["challenge", "create", &file.to_string_lossy()],
        LIMIT,
        || Ok(()),
    )?;
    together(&companies, |(host, company)| {
        dataset(host, company)?;
        company.ask_until_found(&["challenge", "show", "sides-in-use"], LIMIT, || Ok(()))
    })?;
    let join = [
        "challenge",
        "join",
        "sides-in-use",
        "--dataset",
        "sides",
        "--trust-models",
    ];
    first.run_within(&join, LIMIT)?.success()?;
    pilot.proxies.kill_proxy();
    pilot.proxies.start_proxy()?;
    second.run_within(&join, LIMIT)?.success()?;
    let wait = ["leaderboard", "sides-in-use", "--wait", "200"];
    let board = first.run_within(&wait, LIMIT)?.success()?.json()?;
    ensure!(
        at(&board, "/phase")? == "released" && at(&board, "/contributors")? == 2,
        "{board}"
    );
    // One label in eight is wrong. The noise has a standard deviation below 0.01.
    let score = at(row(&board, "sides@1.0.0")?, "/score")?.as_f64();
    ensure!(score.is_some_and(|score| (score - 0.875).abs() < 0.06), "{board}");
    Ok(())
}

/// The proxy is restarted when half of a restricted model has arrived.
fn interrupted_pull(
    pilot: &mut Pilot<'_>,
    (from, vendor): Company<'_>,
    (to, customer): Company<'_>,
) -> Result<()> {
    let weights = pilot.offer(vendor, customer, "request", WEIGHTS_BYTES)?;
    // Even on a fast machine, the second half then takes longer than the test needs to notice the first.
    from.send_at_most(400)?;
    let (before, out) = (to.traffic()?.received, to.folder().join("pulled"));
    let received = || -> Result<u64> { Ok(to.traffic()?.received - before) };
    let pull = ["pull", "request", "--out", &out.to_string_lossy()];
    thread::scope(|scope| {
        let pulling = scope.spawn(|| customer.run_within(&pull, LIMIT)?.success());
        until("half of the model", LIMIT, || {
            Ok((pulling.is_finished() || received()? > WEIGHTS_BYTES / 2).then_some(()))
        })?;
        pilot.proxies.kill_proxy();
        ensure!(received()? < WEIGHTS_BYTES, "the proxy was killed too late");
        pilot.proxies.start_proxy()?;
        let output = pulling.join().ok().context("the pull panicked")??;
        check_no_password(&format!("{output:?}"))
    })?;
    // Starting again would take 1.5 times the size.
    let received = received()?;
    ensure!(
        received < WEIGHTS_BYTES * 13 / 10,
        "{received} bytes were received"
    );
    ensure!(
        hash(&out.join("weights.bin"))? == hash(&weights)?,
        "the weights differ"
    );
    let stored = size(&pilot.lab.data.join("blobs"))?;
    ensure!(stored < 1 << 20, "the relay stores {stored} bytes");
    Ok(())
}

fn hash(path: &Path) -> Result<blake3::Hash> {
    Ok(blake3::Hasher::new().update_reader(File::open(path)?)?.finalize())
}

/// Bytes of all files under a path.
fn size(path: &Path) -> Result<u64> {
    match path.is_dir() {
        true => fs::read_dir(path)?.map(|entry| size(&entry?.path())).sum(),
        false => Ok(path.metadata()?.len()),
    }
}

fn check_no_password(text: &str) -> Result<()> {
    ensure!(
        !Pilot::SECRETS.iter().any(|secret| text.contains(secret)),
        "the password is in {text}"
    );
    Ok(())
}

/// Only the API listens, and the password is in no output, log or other file.
fn check_locked_down((host, company): Company<'_>) -> Result<()> {
    let listening = host.sockets("-l")?;
    ensure!(
        matches!(listening.as_slice(), [api] if api.starts_with("tcp 127.0.0.1:")),
        "{listening:?}"
    );
    for command in ["status", "doctor"] {
        check_no_password(&format!("{:?}", company.run(&[command])?))?;
    }
    let found = Command::new("grep")
        .args(["-rlsF", &Pilot::SECRETS.join("\n")])
        .arg(host.folder())
        .output()?;
    ensure!(found.stdout.is_empty(), "the password is in {found:?}");
    Ok(())
}

#[test]
#[ignore = "slow: several hosts"]
fn doctor_names_the_failing_step_and_an_idle_connection_stays_open() -> Result<()> {
    let programs = Programs::beside_this_test()?;
    let Some(hosts) = or_skip(Hosts::behind_a_proxy(&programs, 2)) else {
        return Ok(());
    };
    let [_, _, idle, other] = hosts.first()?;
    let pilot = Pilot::start(&hosts, Policy::Inspect)?;
    let _acme = pilot.company(idle, "acme", "company")?;
    let (before, started) = (idle.sockets("dport = :3128")?, Instant::now());

    let globex = pilot.invite(other, "globex", "company")?;
    let (proxy, authority) = (
        pilot.proxies.proxy_url(other),
        pilot.proxies.path("public-ca.pem"),
    );
    for (variable, value, step) in [
        ("NO_PROXY", Pilot::SITE.to_owned(), "name"),
        ("HTTPS_PROXY", proxy.replace(":3128", ":3129"), "proxy"),
        ("HTTPS_PROXY", proxy.replace('@', "typo@"), "proxy authentication"),
        ("SSL_CERT_FILE", authority.display().to_string(), "certificate"),
    ] {
        check_doctor(&globex, &[(variable, &value)], step)?;
    }
    edit_bootstrap(&globex, "%2Ffieldmark", "%2Fwithout-upgrade")?;
    check_doctor(&globex, &[], "upgrade")?;
    check_unknown_name(&Hosts::behind_a_proxy(&programs, 1)?)?;

    // A new connection is busy for its first seconds.
    thread::sleep((Pilot::IDLE_TIMEOUT + Duration::from_secs(10)).saturating_sub(started.elapsed()));
    let after = idle.sockets("dport = :3128")?;
    ensure!(
        after.iter().any(|socket| before.contains(socket)),
        "{before:?} became {after:?}"
    );
    Ok(())
}

/// Squid reports that it cannot resolve a name only where it does not inspect TLS.
fn check_unknown_name(hosts: &Hosts) -> Result<()> {
    let [_, _, host] = hosts.first()?;
    let pilot = Pilot::start(hosts, Policy::Tunnel)?;
    let company = pilot.invite(host, "initech", "company")?;
    edit_bootstrap(&company, Pilot::SITE, "typo.example.org")?;
    check_doctor(&company, &[], "name")
}

fn edit_bootstrap(company: &Participant, from: &str, to: &str) -> Result<()> {
    let path = company.data.join("peers.toml");
    Ok(fs::write(&path, fs::read_to_string(&path)?.replace(from, to))?)
}

/// With these environment variables, `doctor` fails, and names the step and a fix.
fn check_doctor(company: &Participant, variables: &[(&str, &str)], step: &str) -> Result<()> {
    let mut doctor = company.command(&["doctor"]);
    doctor.envs(variables.iter().copied());
    let output = answer(company.programs(), doctor, LIMIT)?;
    check_no_password(&format!("{output:?}"))?;
    let report = output.json()?;
    let is_named = at(&report, "/checks")?
        .as_array()
        .into_iter()
        .flatten()
        .any(|check| {
            check["ok"] == false
                && check["fix"].is_string()
                && check["detail"].to_string().contains(&format!(": {step}: "))
        });
    ensure!(
        is_named && output.code != Some(0),
        "no failed step '{step}' in {report}"
    );
    Ok(())
}
