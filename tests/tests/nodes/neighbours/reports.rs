//! Two companies whose data differs in one unit run the same commands. Others must see no difference, except in bounded sums.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use fieldmark_fl::seal;
use fieldmark_ledger::tasks;
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_node_core::aggregation::params;
use fieldmark_node_core::series::contributor::{self, Contribution, State};
use fieldmark_protocol::machine::{Column, Read as _};
use fieldmark_protocol::report::{Report, seal_info};
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{RecordId, wire};
use fieldmark_tests::{
    COMPANIES, OPERATOR, Programs, audit_log, tiny_models, together, until, with_transformers,
};
use prost::Message as _;
use serde_json::Value;

use super::data::{Data, Kind, MALFORMED_ROW, UNITS, Unit};
use super::{COMMITTEE, Harness, LIMIT, stranger};

/// The company that has the further unit.
const LARGER: &str = COMPANIES[0];
/// A report of persons waits for eight records of each, and PyTorch takes a fork for every one.
const REPORT_MAX: Duration = Duration::from_mins(25);
const CENSUS: &str = "kind = 'statistics'\nepsilon = 1.0\ndelta = 1e-6\ncompanies = 2\nrecords = 3000";
const CONTRACT: &str = "class = [{ name = 'no' }, { name = 'yes' }]\n\
    column = [{ name = 'x0', type = 'number', min = -2, max = 2 }, { name = 'x1', type = 'number', min = -2, max = 2 }]";

/// What must be the same at both companies.
#[derive(Debug, PartialEq)]
struct Seen {
    codes: Vec<Option<i32>>,
    /// The kind and the length of each record that the company has signed, except its profile.
    signed: BTreeSet<(&'static str, usize)>,
    /// The audit log's entries of the report's charges.
    charges: Vec<Value>,
    /// The time that the join has planned for reading.
    reading_ms: u64,
    is_sampled: bool,
    report_bytes: usize,
}

/// The first report that follows a join.
struct Sent {
    seen: Seen,
    task: Task,
    own: Contribution,
    /// Whether the data was registered before a model was downloaded; `None` unless the commands did both.
    registered_first: Option<bool>,
    sums: Vec<i128>,
}

fn millis(time: SystemTime) -> Result<u64> {
    Ok(u64::try_from(time.duration_since(UNIX_EPOCH)?.as_millis())?)
}

/// The sums of a report, as its aggregators could read them if all colluded.
fn open(harness: &Harness, task: &Task, report: &Report) -> Result<Vec<i128>> {
    let vdaf = params::shape(task).vdaf().map_err(anyhow::Error::msg)?;
    let (context, data) = (
        report.metadata.batch.key(),
        report.metadata.associated_data(&report.public_share),
    );
    let (mut states, mut verifiers) = (Vec::new(), Vec::new());
    for ((seat, name), sealed) in (0_u8..).zip(COMMITTEE).zip(&report.sealed) {
        let seed: RecordId = fs::read_to_string(harness.person(name)?.data.join("hpke.key"))?
            .trim()
            .parse()?;
        let input = seal::open(&seal::keypair(seed.as_bytes()).0, &seal_info(seat), &data, sealed)?;
        let nonce = report.metadata.report_id.as_bytes();
        let (state, verifier) =
            vdaf.verify_init(&[7; 32], &context, seat, nonce, &report.public_share, &input)?;
        states.push(state);
        verifiers.push(verifier);
    }
    let (message, mut shares) = (vdaf.combine(&context, &verifiers)?, Vec::new());
    for state in states {
        let mut share = vdaf.zero();
        share.accumulate(&vdaf.verify_next(&context, state, &message)?)?;
        shares.push(share);
    }
    Ok(vdaf.unshard(&shares)?)
}

/// Waits for the first of a company's reports that is `wanted`.
fn uploaded(
    harness: &Harness,
    company: &str,
    wanted: impl Fn(&Contribution, &Task) -> bool,
) -> Result<(Contribution, tasks::TaskView, Report)> {
    let ledger = harness.person(company)?.data.join("ledger");
    let (own, view, store) = until("a report", REPORT_MAX, || {
        // A running node may replace a file while its store is being opened.
        let Ok(store) = RocksStore::read_only(&ledger) else {
            return Ok(None);
        };
        let mut all = Vec::new();
        for own in contributor::contributions(&store)? {
            ensure!(own.state != State::Failed, "{own:?}");
            let view = tasks::task(&store, &own.task)?.filter(|view| wanted(&own, &view.task));
            all.extend(view.map(|view| (own, view)));
        }
        let first = all.into_iter().min_by_key(|(own, _)| own.schedule.from_ms);
        Ok(first
            .filter(|(own, _)| matches!(own.state, State::Uploaded { .. } | State::Counted))
            .map(|(own, view)| (own, view, store)))
    })?;
    let key = [b"o".as_slice(), &view.batch().key()].concat();
    let stored = store.get(Column::Contributions, &key)?.context("no report")?;
    Ok((
        own,
        view,
        Report::stored(wire::Report::decode(stored.as_slice())?)?,
    ))
}

/// Follows the running improvement campaign to a round, such as its selection, whose sum becomes public as the next version's result.
fn compare_round(harness: &Harness, is_wanted: impl Fn(&Task) -> bool + Sync) -> Result<()> {
    let mut both = together(&COMPANIES, |company| {
        let (own, view, report) = uploaded(harness, company, |_, task| is_wanted(task))?;
        let entries = audit_log(harness.person(company)?)?.into_iter();
        let charges =
            entries.filter(|entry| entry["action"] == "charge" && entry["task"] == own.task.to_string());
        let seen = (
            Vec::from_iter(charges.map(|entry| entry["rho"].clone())),
            own.is_sampled,
            report.sealed.concat().len(),
        );
        Ok((seen, open(harness, &view.task, &report)?, view.task))
    })?;
    let ((seen, without, _), (same, with, task)) = both.pop().zip(both.pop()).context("no reports")?;
    let moved: i128 = with
        .iter()
        .zip(&without)
        .map(|(one, other)| (one - other).pow(2))
        .sum();
    ensure!(
        seen == same && without.iter().any(|sum| *sum != 0),
        "{seen:?} and {same:?}"
    );
    ensure!(
        moved <= i128::from(task.privacy.l2_squared),
        "the reports differ by {moved}"
    );
    Ok(())
}

/// Runs a company's commands, and waits for the first report after them.
fn send(harness: &Harness, company: &str, lines: &[String]) -> Result<Sent> {
    let (one, started_ms) = (harness.person(company)?, millis(SystemTime::now())?);
    let logged = audit_log(one)?.len();
    let outputs = lines
        .iter()
        .map(|line| harness.run(company, line))
        .collect::<Result<Vec<_>>>()?;
    let last = outputs.last().context("no command")?.clone().success()?.json()?;
    let reading_ms = fieldmark_fl::cast::to_u64(last["reading_seconds"].as_f64().unwrap_or(0.0) * 1e3);
    let (own, view, report) = uploaded(harness, company, |own, _| own.schedule.from_ms >= started_ms)?;
    let entries = audit_log(one)?.split_off(logged);
    let downloaded_ms = stored_since(&one.data.join("blobs/blobs"), started_ms)?;
    let read_from_ms = downloaded_ms.unwrap_or(started_ms);
    ensure!(
        own.schedule.from_ms >= read_from_ms + reading_ms,
        "{reading_ms} ms were planned from {read_from_ms}: {own:?}"
    );
    let registered_ms = entries
        .iter()
        .find(|entry| entry["action"] == "budget")
        .and_then(|entry| entry["at_ms"].as_u64());
    let mut records = stranger::records(one)?;
    records.retain(|record| {
        record.header().author.to_string() == one.identity && record.header().kind.name() != "profile"
    });
    let charges = entries
        .iter()
        .filter(|entry| entry["action"] == "charge" && entry["task"] == own.task.to_string());
    let seen = Seen {
        codes: outputs.iter().map(|output| output.code).collect(),
        signed: records
            .iter()
            .map(|record| (record.header().kind.name(), record.payload().len()))
            .collect(),
        charges: charges.map(|entry| entry["rho"].clone()).collect(),
        reading_ms,
        is_sampled: own.is_sampled,
        report_bytes: report.sealed.iter().map(Vec::len).sum(),
    };
    Ok(Sent {
        sums: open(harness, &view.task, &report)?,
        task: view.task,
        registered_first: registered_ms
            .zip(downloaded_ms)
            .map(|(registered, downloaded)| registered < downloaded),
        seen,
        own,
    })
}

/// When the first blob was stored from this time on, which for a series or a challenge is the download of its model.
fn stored_since(blobs: &Path, since_ms: u64) -> Result<Option<u64>> {
    let mut times = Vec::new();
    for folder in fs::read_dir(blobs)? {
        for file in fs::read_dir(folder?.path())? {
            times.push(millis(file?.metadata()?.modified()?)?);
        }
    }
    Ok(times.into_iter().filter(|at_ms| *at_ms >= since_ms).min())
}

/// Has both companies report, and compares them. Returns the larger one's report.
fn compare(
    harness: &Harness,
    case: &str,
    lines_of: impl Fn(&str) -> Result<Vec<String>> + Sync,
) -> Result<Sent> {
    let mut both = together(&COMPANIES, |company| send(harness, company, &lines_of(company)?))
        .context(case.to_owned())?;
    let (without, with) = both.pop().zip(both.pop()).context("no reports")?;
    ensure!(
        with.seen == without.seen,
        "{case}: {:?} and {:?}",
        with.seen,
        without.seen
    );
    ensure!(
        !with.seen.charges.is_empty() && without.sums.iter().any(|sum| *sum != 0),
        "{case}: nothing was reported"
    );
    let moved: i128 = with
        .sums
        .iter()
        .zip(&without.sums)
        .map(|(one, other)| (one - other).pow(2))
        .sum();
    // In a sample one unit can displace another, which the charge covers.
    let bound = i128::from(with.task.privacy.l2_squared) * if with.seen.is_sampled { 4 } else { 1 };
    ensure!(
        moved <= bound,
        "{case}: the sums differ by {moved}, more than {bound}"
    );
    if with.own.isolation.is_none() {
        // Without a model nothing is measured for the plan. A slow machine doubles it.
        let [one, other] =
            [&with, &without].map(|sent| sent.own.schedule.leaves_at_ms - sent.own.schedule.from_ms);
        let (short, long) = (one.min(other).max(1), one.max(other));
        ensure!(
            long % short == 0 && (long / short).is_power_of_two(),
            "{case}: planned {one} and {other} ms"
        );
    }
    Ok(with)
}

/// Joins with neighbouring files. `command` is `challenge`, `feedback` or `campaign`.
fn join(harness: &Harness, command: &str, task: &str, data: Data<'_>) -> Result<Sent> {
    compare(harness, &format!("{command} join with {data:?}"), |company| {
        let options = Data {
            has_more: company == LARGER,
            ..data
        }
        .write(harness, company)?;
        let (show, force) = match command {
            "feedback" => ("challenge", " --force"),
            other => (other, ""),
        };
        harness.known(company, &format!("{show} show {task}"))?;
        Ok(vec![format!(
            "{command} join {task} {options} --budget 30 --yes{force}"
        )])
    })
}

/// A series and a challenge for each unit. The first of them downloads the model and registers the file.
fn series_and_challenges(harness: &Harness, kind: Kind) -> Result<()> {
    // A report waits for the worst case, which for images follows from their number and size.
    let (sample, more) = match kind {
        Kind::Table => (40, CONTRACT),
        Kind::Texts | Kind::Entities | Kind::Queries | Kind::Corpus => (40, "conditions = true"),
        Kind::Images => (4, "pixels_max = 4096\nconditions = true"),
    };
    for (unit, name, commands) in [
        (Unit::Record, "rows", ["feedback", "challenge"]),
        (Unit::Person, "people", ["challenge", "feedback"]),
    ] {
        kind.publish(harness, name)?;
        harness.ask(
            OPERATOR,
            &format!(
                "feedback create {name} --name {name}-feedback {} --records-max {sample}",
                harness.parties
            ),
        )?;
        let keys = format!("models = ['{name}']\nrecords_max = {UNITS}\nwindow_seconds = 3600\n{more}");
        harness.network.create(&format!("{name}-challenge"), &keys)?;
        for command in commands {
            let data = Data {
                kind,
                unit,
                name,
                has_more: false,
            };
            let sent = join(harness, command, &format!("{name}-{command}"), data)?;
            ensure!(sent.seen.reading_ms > 0, "no reading was planned");
            let tests_outputs = sent.task.statistics.extra.conditions.tests_outputs;
            ensure!(
                tests_outputs || kind == Kind::Table || command == "feedback",
                "no outputs are tested"
            );
            // No padding can hide a large image, but a model decides how a table is read.
            let expected = (commands.first() == Some(&command)).then_some(kind == Kind::Images);
            ensure!(
                sent.registered_first == expected,
                "{command} join with {data:?}: {:?}",
                sent.registered_first
            );
            ensure!(
                kind != Kind::Images || sent.task.statistics.extra.pixels_max > 0,
                "the task states no image size"
            );
        }
    }
    Ok(())
}

#[test]
#[ignore = "slow: waits for reports"]
fn one_row_or_person_of_a_table_changes_only_bounded_sums() -> Result<()> {
    let harness = Harness::start()?;
    series_and_challenges(&harness, Kind::Table)?;
    let (committee, eligible) = harness.network.identities()?;
    for (unit, name) in [(Unit::Record, "census"), (Unit::Person, "survey")] {
        let text = format!(
            "name = '{name}'\n{CENSUS}\n{CONTRACT}\ncommittee = {committee:?}\neligible = {eligible:?}\n"
        );
        fs::write(harness.network.path("campaign.toml"), text)?;
        harness.ask(OPERATOR, "campaign create campaign.toml")?;
        join(
            &harness,
            "campaign",
            name,
            Data {
                kind: Kind::Table,
                unit,
                name,
                has_more: false,
            },
        )?;
    }
    logged_requests(&harness, "served", false)?;
    harness.ask(
        OPERATOR,
        &format!(
            "campaign create --improve people --name better {} --companies 2",
            harness.parties
        ),
    )?;
    join(
        &harness,
        "campaign",
        "better",
        Data {
            kind: Kind::Table,
            unit: Unit::Person,
            name: "training",
            has_more: false,
        },
    )?;
    compare_round(&harness, Task::is_public_selection)?;
    stranger::search(&harness)?;
    harness.has_covered("reports")
}

/// The same for a log of requests to `model` with persons. With `is_stored`, they are logged before the join, and not again.
fn logged_requests(harness: &Harness, model: &str, is_stored: bool) -> Result<()> {
    Kind::Table.publish(harness, model)?;
    harness.ask(
        OPERATOR,
        &format!("feedback create {model} {} --records-max 400", harness.parties),
    )?;
    let sent = compare(
        harness,
        if is_stored { "stored requests" } else { "a log" },
        |company| {
            let data = Data {
                kind: Kind::Table,
                unit: Unit::Person,
                name: "log",
                has_more: company == LARGER,
            };
            let mut text = "time,guess,id,x0,x1,label,customer\n".to_owned();
            // A malformed row is left out of the report, but fails `feedback log`, whose exit code only its owner sees.
            for (at, unit) in data.rows().into_iter().filter(|(at, _)| *at != MALFORMED_ROW) {
                text += &format!(
                    "2024-01-01T00:00:00Z,yes,{}",
                    data.line(&harness.network.path(""), at, unit)?
                );
            }
            fs::write(harness.network.path(&format!("{company}-{model}.csv")), text)?;
            harness.known(company, &format!("challenge show {model}-in-use"))?;
            let columns =
                "--id id --time time --prediction guess --label label --inputs x0,x1 --person customer";
            let join = format!("feedback join {model}-in-use --force");
            let log = format!("feedback log {model} {company}-{model}.csv {columns}");
            let report = format!("feedback report {model}-in-use");
            Ok(if is_stored {
                vec![log, join, report]
            } else {
                vec![join, log, report]
            })
        },
    );
    sent.map(drop)
}

#[test]
#[ignore = "slow: waits for reports"]
fn one_person_in_stored_requests_changes_only_bounded_sums() -> Result<()> {
    let harness = Harness::start()?;
    logged_requests(&harness, "stored", true)?;
    stranger::search(&harness)
}

#[test]
#[ignore = "slow: waits for reports"]
fn one_row_changes_only_bounded_sums_in_batches_and_beside_a_registration() -> Result<()> {
    let (harness, name) = (Harness::start()?, "batched");
    Kind::Table.publish(&harness, name)?;
    let keys = format!("models = ['{name}']\nrecords_max = 40000\nwindow_seconds = 3600\n{CONTRACT}");
    harness.network.create(name, &keys)?;
    let file = |company: &str| format!("{company}-data/{name}/{name}.csv");
    let replace = |company: &&str| {
        until("a charge", LIMIT, || {
            let shown = harness.ask(company, &format!("challenge show {name}")).ok();
            Ok(shown.filter(|shown| shown["contribution"]["sends_at_ms"].is_u64()))
        })?;
        let path = harness.network.path(&file(company));
        let rows = Vec::from_iter(
            fs::read_to_string(&path)?
                .lines()
                .take(UNITS - 4)
                .map(str::to_owned),
        );
        fs::write(path, rows.join("\n"))?;
        harness.ask(company, "data refresh own")
    };
    let sent = std::thread::scope(|threads| {
        let replacing = threads.spawn(|| together(&COMPANIES, replace));
        let sent = compare(&harness, "batches", |company| {
            let data = Data {
                kind: Kind::Table,
                unit: Unit::Record,
                name,
                has_more: company == LARGER,
            };
            data.write(&harness, company)?;
            harness.ask(
                company,
                &format!("data add {} --name own --budget 30", file(company)),
            )?;
            harness.known(company, &format!("challenge show {name}"))?;
            Ok(vec![format!("challenge join {name} --dataset own --yes")])
        });
        replacing.join().ok().context("the refresh panicked")?.and(sent)
    })?;
    let records = sent.own.counts.as_ref().map(|counts| counts.records);
    ensure!(records == Some(UNITS as u64 + 1), "{:?}", sent.own);
    Ok(())
}

#[test]
#[ignore = "slow: waits for reports"]
fn one_text_or_its_person_changes_only_bounded_sums() -> Result<()> {
    let harness = Harness::start()?;
    series_and_challenges(&harness, Kind::Texts)?;
    stranger::search(&harness)
}

#[test]
#[ignore = "slow: waits for reports"]
fn one_image_or_its_person_changes_only_bounded_sums() -> Result<()> {
    let harness = Harness::start()?;
    series_and_challenges(&harness, Kind::Images)?;
    stranger::search(&harness)
}

#[test]
#[ignore = "slow: waits for reports"]
fn one_person_changes_only_bounded_sums_of_entity_types() -> Result<()> {
    let harness = Harness::start()?;
    Kind::Entities.publish(&harness, "tagger")?;
    let keys = format!(
        "models = ['tagger']\nrecords_max = {}\nwindow_seconds = 3600\ntext_bytes_max = 256\nconditions = true\ntested_types = ['per', 'org']",
        UNITS + 1
    );
    harness.network.create("tags", &keys)?;
    for company in COMPANIES {
        harness.ask(
            company,
            &format!("trust add --vendor {}", harness.person(OPERATOR)?.identity),
        )?;
    }
    let data = Data {
        kind: Kind::Entities,
        unit: Unit::Person,
        name: "tags",
        has_more: false,
    };
    let sent = join(&harness, "challenge", "tags", data)?;
    ensure!(
        sent.task.statistics.extra.conditions.entity_types == ["ORG", "PER"],
        "no types are tested"
    );
    Ok(())
}

/// Compares the first round, a later one and the selection of a campaign on a model of `tiny_hub.py`.
fn improve_hostile(model: &str, kind: Kind) -> Result<()> {
    let Some(programs) = with_transformers(&Programs::beside_this_test()?) else {
        return Ok(());
    };
    let harness = Harness::running(&programs, &COMPANIES, |_| Ok(()))?;
    tiny_models(&programs, &harness.network.path("hub"), &[model])?;
    harness.ask(
        OPERATOR,
        &format!("import packages/hostile --from hub/{model} --no-onnx"),
    )?;
    harness.ask(OPERATOR, "publish packages/hostile")?;
    let options = format!("{} --companies 2 --records 110 --name better", harness.parties);
    harness.ask(OPERATOR, &format!("campaign create --improve hostile {options}"))?;
    let data = Data {
        kind,
        unit: Unit::Person,
        name: "training",
        has_more: false,
    };
    join(&harness, "campaign", "better", data)?;
    compare_round(&harness, |task| {
        task.round().is_some_and(|round| round.number == 1)
    })?;
    compare_round(&harness, Task::is_selection)?;
    stranger::search(&harness)
}

#[test]
#[ignore = "slow: waits for reports"]
fn one_person_changes_only_bounded_sums_of_a_hostile_token_classifier() -> Result<()> {
    improve_hostile("hostile_ner", Kind::Entities)
}

#[test]
#[ignore = "slow: waits for reports"]
fn one_person_changes_only_bounded_sums_of_a_hostile_embedding_model_on_a_corpus() -> Result<()> {
    improve_hostile("hostile_encoder", Kind::Corpus)
}

#[test]
#[ignore = "slow: waits for reports"]
fn one_person_changes_only_bounded_sums_of_a_hostile_embedding_model_on_own_passages() -> Result<()> {
    improve_hostile("hostile_encoder", Kind::Queries)
}

#[test]
#[ignore = "slow: waits for reports"]
fn one_person_changes_only_bounded_sums_of_a_hostile_last_layer() -> Result<()> {
    let harness = Harness::start()?;
    let model = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/layer/model.onnx");
    harness.ask(
        OPERATOR,
        &format!("import packages/layer --license mit --from {model}"),
    )?;
    let manifest = harness.network.path("packages/layer/fieldmark.toml");
    fs::write(
        &manifest,
        fs::read_to_string(&manifest)?.replace("# labels", "labels"),
    )?;
    super::set_key(&manifest, "labels = ['day', 'night']")?;
    harness.ask(OPERATOR, "publish packages/layer")?;
    // The campaign takes its image size from this challenge, and a report waits for the decoding of that size.
    let keys = format!("models = ['layer']\nrecords_max = {UNITS}\nwindow_seconds = 3600\npixels_max = 4096");
    harness.network.create("layer-challenge", &keys)?;
    let data = Data {
        kind: Kind::Images,
        unit: Unit::Person,
        name: "training",
        has_more: false,
    };
    Data {
        unit: Unit::Record,
        name: "public",
        ..data
    }
    .write(&harness, OPERATOR)?;
    let options = format!(
        "{} --companies 2 --records 110 --public-rows {OPERATOR}-data/public",
        harness.parties
    );
    let created = harness.ask(OPERATOR, &format!("campaign create --improve layer {options}"))?;
    ensure!(
        created["forecast"]["public_rows"].as_u64() >= Some(60),
        "{created}"
    );
    join(&harness, "campaign", "layer-improved", data)?;
    compare_round(&harness, |task| {
        task.round().is_some_and(|round| round.number == 2)
    })?;
    compare_round(&harness, Task::is_public_selection)?;
    stranger::search(&harness)
}

#[test]
#[ignore = "slow: waits for a window to close"]
fn a_version_window_without_one_company_is_not_released() -> Result<()> {
    const THREE: [&str; 3] = ["acme", "globex", "initech"];
    let harness = Harness::with(&THREE, |_| Ok(()))?;
    Kind::Table.publish(&harness, "sign")?;
    let options = format!("{} --reports-expected 3 --records-max 200", harness.parties);
    let plan = harness.ask(OPERATOR, &format!("feedback plan sign {options}"))?;
    let file = harness.network.path("series.toml");
    fs::write(&file, plan["file"].as_str().context("no file")?)?;
    super::set_key(&file, "window_seconds = 60")?;
    // Two reports are then enough for a result, so only the rule on windows withholds it.
    super::set_key(&file, "min_batch = 2")?;
    harness.known(OPERATOR, &format!("challenge create {}", file.display()))?;
    together(&THREE, |company| {
        let data = Data {
            kind: Kind::Table,
            unit: Unit::Record,
            name: company,
            has_more: false,
        }
        .write(&harness, company)?;
        harness.known(company, "challenge show sign-in-use")?;
        let windows = usize::from(*company != "initech");
        harness.ask(
            company,
            &format!("feedback join sign-in-use {data} --force --version-windows {windows}"),
        )
    })?;
    harness.network.board("sign-in-use")?;
    let manifest = harness.network.path("packages/sign/fieldmark.toml");
    fs::write(
        &manifest,
        fs::read_to_string(&manifest)?.replace("1.0.0", "2.0.0"),
    )?;
    harness.ask(OPERATOR, "publish packages/sign")?;
    harness.known(OPERATOR, "challenge show sign-in-use-v1")?;
    harness.known("initech", "challenge show sign-in-use-v1")?;
    harness.known("initech", "show sign@2.0.0")?;
    for (windows, is_named) in [(0, false), (1, true)] {
        let line = format!(
            "feedback join sign-in-use --dataset initech --force --version-windows {windows} --dry-run"
        );
        let terms = harness.ask("initech", &line)?;
        ensure!(
            terms.to_string().contains("\"sign@2.0.0\"") == is_named,
            "{terms}"
        );
    }
    let waited = harness.run(OPERATOR, "leaderboard sign-in-use-v1 --wait 200")?;
    ensure!(
        waited.code == Some(1)
            && format!("{waited:?}").contains("the window was aborted: too few reports: it differs"),
        "{waited:?}"
    );
    let board = harness.ask(OPERATOR, "leaderboard sign-in-use-v1")?;
    ensure!(
        board["phase"] == "aborted" && board["abort"].to_string().contains("subtracting the results"),
        "{board}"
    );
    Ok(())
}

/// Publishes a model, and has both companies log neighbouring requests to it.
fn log_neighbours(harness: &Harness, name: &str, unit: Unit) -> Result<()> {
    Kind::Table.publish(harness, name)?;
    let (column, option) = match unit {
        Unit::Record => ("", ""),
        Unit::Person => (",customer", " --person customer"),
    };
    for company in COMPANIES {
        let data = Data {
            kind: Kind::Table,
            unit,
            name,
            has_more: company == LARGER,
        };
        let mut text = format!("time,guess,id,x0,x1,label{column}\n");
        for (at, unit) in data.rows().into_iter().filter(|(at, _)| *at != MALFORMED_ROW) {
            let line = data.line(&harness.network.path(""), at, unit)?;
            text += &format!("2024-01-01T00:00:00Z,yes,{line}");
        }
        let file = format!("{company}-{name}.csv");
        fs::write(harness.network.path(&file), text)?;
        harness.known(company, &format!("show {name}"))?;
        let columns = "--id id --time time --prediction guess --label label --inputs x0,x1";
        harness.ask(company, &format!("feedback log {name} {file} {columns}{option}"))?;
    }
    Ok(())
}

#[test]
#[ignore = "slow: waits for reports"]
fn one_request_or_person_of_stored_traffic_changes_only_bounded_sums() -> Result<()> {
    let harness = Harness::start()?;
    let join = |command: &str, task: &str, options: &str| {
        compare(&harness, &format!("{command} join {options}"), |company| {
            harness.known(company, &format!("{command} show {task}"))?;
            Ok(vec![format!("{command} join {task} {options} --budget 30 --yes")])
        })
    };
    for (unit, name, option) in [
        (Unit::Record, "requests", ""),
        (Unit::Person, "served", " --population customers"),
    ] {
        log_neighbours(&harness, name, unit)?;
        let keys = format!("models = ['{name}']\nrecords_max = 400\nwindow_seconds = 3600");
        let task = format!("{name}-challenge");
        harness.network.create(&task, &keys)?;
        let sent = join("challenge", &task, &format!("--dataset feedback:{name}{option}"))?;
        ensure!(
            sent.own.dataset == format!("traffic.{name}") && sent.own.is_per_person == (unit == Unit::Person),
            "{:?}",
            sent.own
        );
    }
    let line = format!(
        "campaign create --improve served --name better {} --companies 2",
        harness.parties
    );
    harness.ask(OPERATOR, &line)?;
    join("campaign", "better", "--dataset feedback:served")?;
    compare_round(&harness, Task::is_public_selection)?;
    stranger::search(&harness)
}
