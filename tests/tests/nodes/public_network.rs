//! Strangers join a network by its URL, and a researcher gets a first result from the requests that companies already have.

mod datasets;

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Participant, Programs, Running, answer, two_class_package, until};
use serde_json::{Value, json};

use crate::approval::post;
use crate::health::get;
use crate::modes::at;

mod trust;

const LIMIT: Duration = Duration::from_secs(240);
const LOOPBACK: &str = "--listen /ip4/127.0.0.1/udp/0/quic-v1 --blobs 127.0.0.1:0";

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn ask(one: &Participant, line: &str) -> Result<Value> {
    one.ask_until_found(&words(line), LIMIT, || Ok(()))
}

fn refused(one: &Participant, line: &str, reason: &str) -> Result<()> {
    let output = one.run(&words(line))?;
    ensure!(
        output.code != Some(0) && output.stderr.contains(reason),
        "{output:?}"
    );
    Ok(())
}

/// The output and the notes of a command without `--json`.
fn printed(one: &Participant, line: &str) -> Result<String> {
    let mut command = one.programs().fieldmark();
    command.args(words(line)).env("FIELDMARK_DATA", &one.data);
    let output = answer(one.programs(), command, LIMIT)?.success()?;
    Ok(output.stdout + &output.stderr)
}

fn party(lab: &Participant, name: &str) -> Participant {
    lab.with_data(&lab.data.with_file_name(name))
}

fn identity(one: &Participant) -> Result<String> {
    let shown = ask(one, "identity show")?;
    Ok(at(&shown, "/identity")?
        .as_str()
        .context("no identity")?
        .to_owned())
}

/// A founder that has signed its defaults, the URL of its pages, and the nodes of `lab`, `north` and `south`.
fn found(folder: &Path) -> Result<(Participant, String, Vec<Running>)> {
    let options = words("--network open-models --role aggregator --role provider");
    let lab = Participant::init_with(&Programs::beside_this_test()?, folder, "lab", &options)?;
    let pages = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let mut nodes = vec![Running::start_with(
        &lab,
        &words(&format!("{LOOPBACK} --pages {pages}")),
    )?];
    for name in ["north", "south"] {
        let invite = crate::hosts::invite(&lab, &["--for", name, "--role", "aggregator"])?;
        let aggregator = party(&lab, name);
        ask(&aggregator, &format!("join {invite}"))?;
        nodes.push(Running::start_with(&aggregator, &words(LOOPBACK))?);
    }
    until("the aggregators", LIMIT, || {
        let known = ask(&lab, "network aggregators")?;
        let mut names = (0..3).map(|row| known.pointer(&format!("/aggregators/{row}/name")));
        Ok(names.all(|name| name.is_some_and(Value::is_string)).then_some(()))
    })?;
    let url = format!("http://{pages}");
    refused(&party(&lab, "early"), &format!("join {url} --yes"), "404")?;
    let old = folder.join("old");
    ask(
        &lab,
        &format!("network sign --committee lab,north --out {}", old.display()),
    )?;
    Ok((lab, url, nodes))
}

/// Joins from a static web server that has this file, and expects a refusal.
fn refused_from_file(one: &Participant, file: Vec<u8>, reason: &str) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let line = format!("join http://{} --yes", listener.local_addr()?);
    std::thread::spawn(move || -> std::io::Result<()> {
        let (mut stream, _) = listener.accept()?;
        let head = BufReader::new(&stream).lines().map_while(Result::ok);
        head.take_while(|line| !line.is_empty()).for_each(drop);
        write!(
            stream,
            "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n",
            file.len()
        )?;
        stream.write_all(&file)
    });
    refused(one, &line, reason)
}

#[test]
#[ignore = "slow: three nodes"]
fn defaults_need_consent_and_only_their_founder_moves_them_forwards() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (lab, url, _nodes) = found(folder.path())?;
    let (ada, south) = (party(&lab, "ada"), party(&lab, "south"));
    refused(&ada, &format!("join {url}"), "--yes")?;
    ensure!(!ada.data.exists(), "a refused join created the data directory");
    refused(&south, "feedback create sides", "network aggregators")?;
    ask(&ada, &format!("join {url} --yes"))?;
    ask(&ada, &format!("join {url}"))?;

    ask(&lab, "network sign --committee lab,south")?;
    refused(&ada, &format!("join {url}"), "--yes")?;
    let updated = ask(&ada, &format!("join {url} --yes"))?;
    ensure!(
        *at(&updated, "/withdrawn")? == json!([identity(&party(&lab, "north"))?]),
        "{updated}"
    );

    let mut old = fs::read(folder.path().join("old"))?;
    refused_from_file(&ada, old.clone(), "older than")?;
    *old.last_mut().context("the file is empty")? ^= 1;
    refused_from_file(&ada, old, "after they were signed")?;
    let rival = folder.path().join("rival");
    let committee = [identity(&south)?, lab.identity.clone()];
    ask(
        &south,
        &format!(
            "network sign --committee {} --out {}",
            committee.join(","),
            rival.display()
        ),
    )?;
    refused_from_file(&ada, fs::read(rival)?, "signed by")?;

    let mut trusted = committee;
    trusted.sort();
    let trust = ask(&ada, "trust list")?;
    let expected = json!({
        "aggregators": trusted, "sets": [trusted], "only_in_sets": trusted, "endorsers": [lab.identity], "vetted_only": true
    });
    ensure!(trust == expected, "{trust}");
    ask(&ada, "network forget")?;
    ensure!(ask(&ada, "trust list")? == json!({ "aggregators": [] }));
    Ok(())
}

#[test]
#[ignore = "slow: eleven nodes"]
fn a_researcher_gets_a_first_result_from_the_logs_of_three_strangers() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (lab, url, mut nodes) = found(folder.path())?;
    let mut join = |name: &str| {
        let one = party(&lab, name);
        ask(&one, &format!("join {url} --yes --name {name}"))?;
        nodes.push(Running::start_with(&one, &words(LOOPBACK))?);
        anyhow::Ok(one)
    };
    let ada = join("ada")?;
    ada.ask(&[
        "publish",
        &two_class_package(folder.path(), "sides")?.to_string_lossy(),
    ])?;
    ask(&ada, "feedback create sides")?;

    // The logged predictions are correct for 80% of the requests.
    let label = |row: usize| {
        if row % 10 < 4 || row % 10 == 9 {
            "left"
        } else {
            "right"
        }
    };
    let prediction = |row: usize| if row % 10 < 5 { "left" } else { "right" };
    let row = |row| format!("r{row},2024-05-01T12:00:00Z,{},{}\n", prediction(row), label(row));
    let (log, rows) = (folder.path().join("log.csv"), (0..1_000).map(row));
    fs::write(
        &log,
        format!("id,time,predicted,label\n{}", String::from_iter(rows)),
    )?;
    for name in ["acme", "globex", "initech"] {
        let company = join(name)?;
        ask(&company, "challenge show sides-in-use")?;
        let enrol = "feedback join sides-in-use --trust-models";
        refused(&company, enrol, "fieldmark admission request DOMAIN")?;
        ask(&lab, &format!("endorse {}", identity(&company)?))?;
        until("the endorsement", LIMIT, || Ok(company.ask(&words(enrol)).ok()))?;
        refused(&company, "feedback report sides-in-use", "no new request")?;
        let columns = "--id id --time time --prediction predicted --label label";
        let logged = printed(
            &company,
            &format!("feedback log sides {} {columns}", log.display()),
        )?;
        ensure!(
            logged.contains("fieldmark feedback report sides-in-use"),
            "{logged}"
        );
        ask(&company, "feedback report sides-in-use")?;
        let windows = printed(&company, "feedback windows")?;
        ensure!(!windows.contains("waiting for the first window"), "{windows}");
    }
    let shown = until("the first result", LIMIT, || {
        let shown = ask(&ada, "challenge show sides-in-use")?;
        Ok((at(&shown, "/phase")? == "released").then_some(shown))
    })?;
    ensure!(
        at(&shown, "/reports")? == 3 && at(&shown, "/eligibility")? == "endorsed-by",
        "{shown}"
    );
    both_verifiers_agree(&ada)?;
    let windows = ask(&party(&lab, "acme"), "feedback windows")?;
    ensure!(at(&windows, "/windows/0/labelled")? == 1_000, "{windows}");
    let known = ask(&ada, "network aggregators")?;
    for (row, completed) in [1, 1, 0].into_iter().enumerate() {
        ensure!(
            at(&known, &format!("/aggregators/{row}/completed"))? == completed,
            "{known}"
        );
    }
    strangers_change_nothing(&lab, &url, &log)
}

/// The default series has a label check and conditions, which lengthen its reports.
fn both_verifiers_agree(reader: &Participant) -> Result<()> {
    let proof = reader.data.with_file_name("sides.proof");
    let board = reader.ask(&["leaderboard", "sides-in-use", "--proof", &proof.to_string_lossy()])?;
    crate::proofs::both_accept(reader.programs(), &proof, &board).map(drop)
}

/// The results that a company and the visitors of its pages get by default, and everything else that they see of the model.
fn default_view(company: &Participant, pages: &str) -> Result<(Value, String)> {
    let (found, shown) = (ask(company, "search sides")?, ask(company, "show sides")?);
    let results = json!({
        "search": at(&found, "/releases/0/evidence")?,
        "left out": [at(&found, "/unvetted")?, at(&found, "/untrusted")?],
        "show": at(&shown, "/results")?,
        "issues": at(&shown, "/open_issues")?,
        "news": get(pages, "/models/sides/feed.atom")?.1,
    });
    let (status, page) = get(pages, "/models/sides")?;
    ensure!(status == 200 && page.contains("?include_unvetted=true"), "{page}");
    let lists = [ask(company, "challenge list")?, ask(company, "show --task")?];
    let (_, challenges) = get(pages, "/challenges")?;
    Ok((
        results,
        format!("{found}{shown}{}{page}{challenges}", json!(lists)),
    ))
}

/// Unendorsed identities open an issue and stuff an open series, which has the name of the researcher's.
fn strangers_change_nothing(lab: &Participant, url: &str, log: &Path) -> Result<()> {
    let mut nodes = Vec::new();
    let mut join = |name: &str, options: &str| {
        let one = party(lab, name);
        ask(&one, &format!("join {url} --yes --name {name}"))?;
        nodes.push(Running::start_with(
            &one,
            &words(&format!("{LOOPBACK} {options}")),
        )?);
        anyhow::Ok(one)
    };
    let count = |one: &Participant, line: &str, list: &str| {
        let found = ask(one, line)?;
        anyhow::Ok(at(&found, list)?.as_array().map_or(0, Vec::len))
    };
    let pages = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let fourth = join("umbrella", &format!("--pages {pages}"))?;
    until("the genuine result", LIMIT, || {
        Ok((count(&fourth, "show sides", "/results")? == 1).then_some(()))
    })?;
    ensure!(count(&fourth, "subscribe sides --history", "/news")? == 2);
    let (before, _) = default_view(&fourth, &pages)?;

    let operator = join("mallory", "")?;
    ask(&operator, "issue open sides --title Useless")?;
    until("the aggregators", LIMIT, || {
        Ok(operator
            .ask(&words("feedback create sides --open --reports-expected 2"))
            .ok())
    })?;
    let series = format!("{}/sides-in-use", identity(&operator)?);
    for name in ["fake-1", "fake-2"] {
        let fake = join(name, "")?;
        ask(&fake, &format!("challenge show {series}"))?;
        ask(&fake, &format!("feedback join {series} --trust-models --open"))?;
        let columns = "--id id --time time --prediction predicted --label label";
        ask(&fake, &format!("feedback log sides {} {columns}", log.display()))?;
        ask(&fake, &format!("feedback report {series}"))?;
    }
    for (one, line) in [
        (&fourth, "show sides --include-unvetted"),
        (&party(lab, "fake-1"), "show sides"),
    ] {
        until("the stuffed result", LIMIT, || {
            Ok((count(one, line, "/results")? == 2).then_some(()))
        })?;
    }

    let (after, everything) = default_view(&fourth, &pages)?;
    ensure!(after == before, "{before}\n{after}");
    ensure!(!everything.contains("mallory"), "{everything}");
    ensure!(count(&fourth, "subscribe sides", "/news")? == 0);
    let meant = ask(&fourth, "challenge show sides-in-use")?;
    ensure!(at(&meant, "/eligibility")? == "endorsed-by", "{meant}");
    let news = ask(&fourth, "subscribe sides --include-unvetted")?.to_string();
    let (_, page) = get(&pages, "/models/sides?include_unvetted=true")?;
    for shown in [news, page] {
        ensure!(
            shown.contains("one party") && shown.contains("Useless"),
            "{shown}"
        );
    }
    joining_a_strangers_series_needs_its_operator(&operator, &fourth)
}

/// The command and both HTTP routes refuse a name that only a stranger's series has.
fn joining_a_strangers_series_needs_its_operator(
    operator: &Participant,
    company: &Participant,
) -> Result<()> {
    const REASON: &str = "measures another vendor's model";
    let eligible = [identity(operator)?, identity(company)?].join(",");
    ask(
        operator,
        &format!("feedback create sides --eligible {eligible} --name sides-weekly"),
    )?;
    ask(company, "challenge show sides-weekly")?;
    refused(company, "feedback join sides-weekly --trust-models", REASON)?;
    let token = fs::read_to_string(company.data.join("api-token"))?;
    for (route, body) in [("enrol", json!({})), ("join", json!({ "dataset": "own" }))] {
        let path = format!("challenges/sides-weekly/{route}");
        let (status, error) = post(company, &token, &path, &body)?;
        ensure!(status == 422 && error.to_string().contains(REASON), "{error}");
    }
    let series = format!("{}/sides-weekly", identity(operator)?);
    ask(company, &format!("feedback join {series} --trust-models")).map(drop)
}
