//! Data folders of released versions open, and tell what they told.
//!
//! `tests/fixtures/released` has at least one company's directory of each version. The complete archives and the list of
//! the released interface are in `../shared/released`, and are tested where that exists.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail, ensure};
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_node_core::kernel::own_log;
use fieldmark_node_core::series::restore;
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, python3, until};
use serde_json::Value;

use crate::modes::at;
use crate::proofs;

mod budgets;
mod pause;
mod running;

/// What `interface.py` finds missing since version 0.6.0, and the name by which the changelog lists it.
const REMOVED: [(&str, &str); 10] = [
    ("flag: feedback plan --task-version", "--task-version"),
    ("flag: feedback create --task-version", "--task-version"),
    ("api: CampaignSpec.task_version", "task_version"),
    ("api: ChallengeSpec.task_version", "task_version"),
    ("api: TrafficDrift.earlier_fraction", "`earlier_fraction`"),
    ("api: TrafficDrift.earlier_records", "`earlier_records`"),
    ("api: TrafficDrift.latest_fraction", "`latest_fraction`"),
    ("api: TrafficDrift.most_changed", "`most_changed`"),
    ("api: TrafficDrift.psi", "`psi`"),
    ("api: TrafficDrift.since_ms", "`since_ms`"),
];
/// How long a test watches a node that must do nothing. Version 0.6.0 opened these windows, and paid for them, within 7 s.
const QUIET: Duration = Duration::from_secs(15);
const LIMIT: Duration = Duration::from_secs(240);

/// What a version left in an archive of its name.
struct Release {
    name: &'static str,
    /// The directory in the archive, in that the one with a directory for each party, and in those the data directory.
    folders: [&'static str; 3],
    /// The company whose answers were kept.
    company: &'static str,
    /// A table in the archive with its options, and the output when the company adds it: its records may have spent a budget.
    table: (&'static str, &'static str),
    /// Commands that the company ran, and how the name of the file with each output continues after the company's.
    common: &'static [(&'static str, &'static str)],
    /// Its further commands, and the file with each output.
    asked: &'static [(&'static str, &'static str)],
    /// A proof in the archive, and the file with its leaderboard.
    proof: Option<(&'static str, &'static str)>,
}

const RELEASES: [Release; 8] = [
    Release {
        name: "bbcf12a",
        folders: ["released", "", ""],
        company: "acme",
        table: ("till-9.csv", "--source till-7"),
        common: &ASKED,
        asked: &[
            ("challenge receipt digits-on-tills", "acme-receipt"),
            ("search --sort newest", "acme-search"),
            ("leaderboard digits-on-tills", "board"),
        ],
        proof: None,
    },
    Release {
        name: "844cc1d",
        folders: ["844cc1d", "nodes", ""],
        company: "atlas",
        table: ("private/atlas.clean.csv", r#""source":"digits""#),
        common: &ASKED,
        asked: &[
            ("challenge receipt digits-in-the-field", "atlas-receipt"),
            ("search --sort newest", "atlas-search"),
            ("leaderboard digits-in-the-field", "board"),
            ("trust list", "atlas-trust"),
            ("campaign show digits-under-bad-light", "campaign"),
            ("campaign verify digits-under-bad-light", "campaign-verify"),
            ("leaderboard digits-under-bad-light-result", "result-board"),
        ],
        proof: None,
    },
    Release {
        name: "1143b00",
        folders: ["1143b00", "nodes", ""],
        company: "atlas",
        table: ("private/atlas.clean.csv", r#""source":"digits""#),
        common: &ASKED,
        asked: &[
            ("challenge receipt digits-in-the-field", "atlas-receipt"),
            ("search --sort newest", "atlas-search"),
            ("leaderboard digits-in-the-field", "board"),
            ("trust list", "atlas-trust"),
            ("list", "atlas-held"),
        ],
        proof: None,
    },
    Release {
        name: "b2defcdf",
        folders: ["b2defcdf", "nodes", ""],
        company: "atlas",
        table: ("private/atlas.clean.csv", r#""source":"digits""#),
        common: &ASKED,
        asked: &[
            ("audit --verify", "atlas-audit"),
            ("access list", "atlas-access"),
            ("campaign show digits-under-bad-light", "atlas-campaign"),
            ("challenge show digits-in-the-field-w1", "atlas-challenge"),
            ("feedback windows", "atlas-windows"),
            ("leaderboard digits-in-the-field", "board"),
            ("leaderboard digits-in-the-field-w1", "board-w1"),
            ("trust list", "atlas-trust"),
            ("list", "atlas-held"),
        ],
        proof: Some(("site/digits-in-the-field/board.proof", "board")),
    },
    Release {
        name: "932cbb1d",
        folders: ["932cbb1d", "", "node"],
        company: "acme",
        table: (
            "acme/payments.csv --person customer_id --target class",
            r#""known_source":true"#,
        ),
        common: &[],
        asked: &[
            ("audit --verify", "audit"),
            ("access list", "access"),
            ("leaderboard fraud-2027", "board"),
            ("budget", "budget"),
            ("campaign show fraud-joint", "campaign"),
            ("consents", "consents"),
            ("data list", "datasets"),
            ("feedback show", "feedback"),
            ("list", "held"),
            ("members list", "members"),
            ("trust list", "trust"),
        ],
        proof: Some(("lab/public/fraud-2027/board.proof", "board")),
    },
    Release {
        name: "765e1638",
        folders: ["765e1638", "", "node"],
        company: "acme",
        table: (
            "acme/payments.csv --person customer_id --target class",
            r#""known_source":true"#,
        ),
        common: &[],
        // `model.json` is left out, because later versions omit the placeholders in its card.
        asked: &[
            ("audit --verify", "audit"),
            ("leaderboard fraud", "board"),
            ("leaderboard fraud-sites", "board-sites"),
            ("leaderboard polarity-in-use", "board-feedback"),
            ("budget", "budget"),
            ("consents", "consents"),
            ("data list", "datasets"),
            ("feedback show", "feedback"),
            ("feedback windows", "windows"),
            ("list", "held"),
            ("trust list", "trust"),
        ],
        proof: Some(("researcher/public/fraud/board.proof", "board")),
    },
    Release {
        name: "539495ca",
        folders: ["539495ca", "", "node"],
        company: "acme",
        table: ("acme/customers.csv", r#""known_source":true"#),
        common: &[],
        asked: &[
            ("audit --verify", "audit"),
            ("leaderboard churn-in-use", "board"),
            ("leaderboard churn-in-use-v1", VERSION_BOARD),
            ("budget", "budget"),
            ("campaign show churn-improved", "campaign"),
            ("campaign verify churn-improved", "campaign-verify"),
            ("consents", "consents"),
            ("data list", "datasets"),
            ("feedback windows", "windows"),
            ("list", "held"),
            ("show churn@1.0.0", "model"),
            ("trust list", "trust"),
        ],
        proof: Some(("researcher/public/churn-in-use/board.proof", VERSION_BOARD)),
    },
    Release {
        name: "151ba7ea",
        folders: ["151ba7ea", "", "node"],
        company: "acme",
        table: ("acme/customers.csv", r#""known_source":true"#),
        common: &[],
        asked: &[
            ("audit --verify", "audit"),
            ("leaderboard churn-in-use", "board"),
            ("budget", "budget"),
            ("campaign show churn-improved", "campaign"),
            ("campaign verify churn-improved", "campaign-verify"),
            ("consents", "consents"),
            ("data list", "datasets"),
            ("feedback windows", "windows"),
            ("list", "held"),
            ("show churn@1.0.0", "model"),
            ("trust list", "trust"),
        ],
        proof: Some(("researcher/public/churn-in-use/board.proof", "board")),
    },
];

/// The leaderboard of the version window in `539495ca`, from its static site.
const VERSION_BOARD: &str = "../researcher/public/churn-in-use/board";

/// What version 0.5.0 made of a regressor whose labels exceed its range. Only the repository has this archive.
const REGRESSION: Release = Release {
    name: "539495ca-regression",
    folders: ["539495ca-regression", "nodes", ""],
    company: "acme",
    table: ("acme.csv --target value", r#""known_source":true"#),
    common: &[],
    asked: &[
        ("leaderboard demand-in-use", "board"),
        ("leaderboard demand-in-use-v1", "board-version"),
        ("leaderboard demand-in-use --trend", "trend"),
        ("budget", "budget"),
        ("campaign show demand-improved", "campaign"),
        ("campaign verify demand-improved", "campaign-verify"),
        ("show demand@1.0.0", "model"),
        ("show demand@1.1.0", "model-improved"),
    ],
    proof: None,
};

/// What the companies of the first four releases were asked, and how its file with the answer ends.
const ASKED: [(&str, &str); 5] = [
    ("budget", "budget"),
    ("data list", "datasets"),
    ("feedback show", "feedback"),
    ("issue list digits-cnn", "issues"),
    ("subscriptions", "subscriptions"),
];

const PARTICIPATION: &str = "The aggregators see who contributed, and everyone sees how many did. Reports are encrypted, but the other contributors \
     together can subtract theirs from a result and learn one company's totals, up to the noise.";

/// Sentences for people inside JSON, as released versions wrote them and as they read now.
const REWORDED: [(&str, &str); 6] = [
    (
        "Run a node, in its own terminal",
        "Run a node in its own terminal, unless one is running",
    ),
    (
        "The scores hold for the labelled requests, which may be few and may differ from the others. Reports take those first, so \
         their share of the traffic can be smaller than their share of the records.",
        "The scores hold for the labelled records, which may be few and may differ from the others. Reports take those first, so \
         they can be rarer in the companies' data than in the reports.",
    ),
    (
        "Privacy holds while one aggregator of the committee is honest; correctness needs all of them: one that lies can \
         shift a cell undetectably.",
        "Privacy holds as long as one aggregator of the committee is honest. Correctness requires all of them to be honest: \
         a dishonest aggregator can change a score without being detected.",
    ),
    ("Who took part is visible; what was sent is not.", PARTICIPATION),
    (
        "The aggregators see who contributed, and everyone sees how many did. Nobody sees a report.",
        PARTICIPATION,
    ),
    (
        "Anyone may contribute, so the minimum batch protects nobody.",
        "Anyone may contribute, so the minimum batch size gives no protection.",
    ),
];

/// What stays as it is, whatever a node does.
const KEPT: [&str; 5] = ["identity.key", "node.key", "hpke.key", "secret.key", "trust.toml"];

impl Release {
    /// Starts a node on each data folder in the archive, and asks the company's.
    fn opens(&self, archives: &Path) -> Result<()> {
        let folder = tempfile::tempdir()?;
        unpack(&archives.join(format!("{}.tar.gz", self.name)), folder.path())?;
        let [root, nodes, data] = self.folders;
        let root = folder.path().join(root);
        // Any folder's owner has the commands; whose data is opened is told by the folder.
        let programs = Programs::beside_this_test()?.with_env("LD_PRELOAD", clock_of(&root)?);
        let someone = Participant::init(&programs, folder.path(), "someone", &["company"])?;
        let names = names(&root.join(nodes), data)?;
        ensure!(names.iter().any(|name| name == self.company), "{names:?}");
        for name in names {
            let home = root.join(nodes).join(&name).join(data);
            let before = kept(&home)?;
            let mut person = someone.with_data(&home);
            person.name = name;
            let (node, _) = Node::started(&person, folder.path(), &NodeOptions::default())?;
            let status = person.ask(&["status"])?;
            let unreadable = status.get("unreadable").and_then(Value::as_array);
            ensure!(unreadable.is_some_and(Vec::is_empty), "{status}");
            if person.name == self.company {
                self.tells_the_same(&person, &root)?;
            }
            if self.name == "b2defcdf" && person.name == "ada" {
                still_told(
                    &expected(&root, "ada-access")?,
                    &person.ask(&["access", "list"])?,
                    "ada-access",
                )?;
            }
            node.stop()?;
            ensure!(kept(&home)? == before, "{} has other keys", person.name);
            is_migrated_whole(&home)?;
        }
        if let Some((proof, board)) = self.proof {
            proofs::both_accept(&programs, &root.join(proof), &expected(&root, board)?)?;
        }
        Ok(())
    }

    fn tells_the_same(&self, company: &Participant, root: &Path) -> Result<()> {
        let common = self
            .common
            .iter()
            .map(|(words, file)| (*words, format!("{}-{file}", self.company)));
        let own = self.asked.iter().map(|(words, file)| (*words, file.to_string()));
        for (words, file) in common.chain(own) {
            let words: Vec<&str> = words.split(' ').collect();
            let before = self.corrected(expected(root, &file)?, &file)?;
            still_told(&before, &company.ask(&words)?, &file)?;
            if let ["leaderboard", name] = words[..] {
                self.proves(company, name, &before, &root.join(format!("{name}.proof")))?;
            }
        }
        let (table, said) = self.table;
        let mut options = table.split(' ');
        let table = root
            .join(options.next().unwrap_or_default())
            .display()
            .to_string();
        let mut add = vec!["data", "add", &table, "--name", "again"];
        add.extend(options);
        let added = company.ask(&add)?;
        ensure!(added.to_string().contains(said), "{added}");
        Ok(())
    }

    /// Replaces the bounds that a release got wrong: a second interval for one accuracy, and those that followed the order of the store.
    fn corrected(&self, mut output: Value, file: &str) -> Result<Value> {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/released/corrected.json");
        let all: Value = serde_json::from_slice(&fs::read(path)?)?;
        let own = all.pointer(&format!("/{}/{file}", self.name));
        for (pointer, value) in own.and_then(Value::as_object).into_iter().flatten() {
            output
                .pointer_mut(pointer)
                .context("no such field")?
                .clone_from(value);
        }
        Ok(output)
    }

    /// Checks that the proof of a leaderboard gives the records and rows that the released version showed.
    fn proves(&self, company: &Participant, name: &str, before: &Value, proof: &Path) -> Result<()> {
        company.ask(&["leaderboard", name, "--proof", &proof.to_string_lossy()])?;
        let board = proofs::both_accept(company.programs(), proof, before)?;
        for field in ["inputs", "models"] {
            let [before, now] = [before, &board].map(|board| board.get(field).context(field));
            still_told(before?, now?, field)?;
        }
        // One leaderboard is enough, and the first version's is the smallest.
        if self.name == "bbcf12a" {
            proofs::both_reject_changes(company.programs(), proof)?;
        }
        Ok(())
    }
}

/// Checks that a directory has format 2, and that its migration was not taken for a rollback.
fn is_migrated_whole(home: &Path) -> Result<()> {
    ensure!(fs::read_to_string(home.join("config.toml"))?.contains("format = 2"));
    let store = RocksStore::read_only(&home.join("ledger"))?;
    let is_whole = own_log::awaited(&store)?.is_none() && restore::reconciled(&store)?.is_ok();
    ensure!(is_whole, "{} counts as rolled back", home.display());
    Ok(())
}

/// A path in `../shared/released`; `None` skips the test. CI recognises such skips by `../shared` in the reason.
fn shared(name: &str) -> Option<PathBuf> {
    let path = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../shared/released")).join(name);
    if !path.exists() {
        fieldmark_tests::skip(&format!("../shared/released/{name} not found"));
        return None;
    }
    Some(path)
}

/// A data source, its number of charges, and their sum in ρ, whether committed or reserved.
type Spending = (&'static str, u64, f64);

/// Checks all budgets of a company.
fn has_spent(company: &Participant, expected: &[Spending]) -> Result<()> {
    let output = company.ask(&["budget"])?;
    let budgets = at(&output, "/budgets")?.as_array().context("no budgets")?;
    ensure!(budgets.len() == expected.len(), "{output}");
    for (budget, &(source, charges, rho)) in budgets.iter().zip(expected) {
        let number = |field| at(budget, field)?.as_f64().context("not a number");
        let spent = number("/rho_committed")? + number("/rho_reserved")?;
        ensure!(
            at(budget, "/source")? == source
                && at(budget, "/charges")? == charges
                && (spent - rho).abs() < 1e-9,
            "{} should have {charges} charges of ρ = {rho} in total on '{source}': {budget}",
            company.name
        );
    }
    Ok(())
}

/// The details and remedies of a node's health condition `series-retired`.
fn retirements(party: &Participant) -> Result<Vec<String>> {
    let status = party.ask(&["status"])?;
    let health = status
        .get("health")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let retired = health.filter(|entry| entry["condition"] == "series-retired");
    Ok(retired.map(Value::to_string).collect())
}

/// Waits until `status` names a series as retired, with the command that creates it again.
fn shows_as_retired(party: &Participant, series: &str) -> Result<()> {
    until(
        &format!("{} to show {series} as retired", party.name),
        LIMIT,
        || {
            let is_it = |entry: &String| entry.contains(series) && entry.contains(" create");
            Ok(retirements(party)?.iter().any(is_it).then_some(()))
        },
    )
}

/// Checks that a join is refused because its series is retired.
fn cannot_join(company: &Participant, line: &str) -> Result<()> {
    let output = company.run(&Vec::from_iter(line.split_whitespace()))?;
    ensure!(
        output.code != Some(0) && output.stderr.contains("is retired"),
        "{line}: {output:?}"
    );
    Ok(())
}

fn unpack(archive: &Path, folder: &Path) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(archive).arg("-C").arg(folder);
    ensure!(
        tar.status()?.success(),
        "{} cannot be unpacked",
        archive.display()
    );
    Ok(())
}

fn expected(root: &Path, name: &str) -> Result<Value> {
    Ok(serde_json::from_slice(&fs::read(
        root.join(format!("expected/{name}.json")),
    )?)?)
}

/// Compiles a library that sets the clock back to an hour after the archive was made. On a later date a node would correctly
/// delete served requests and the models of closed challenges, and skip open windows.
fn clock_of(root: &Path) -> Result<PathBuf> {
    let made = root.join("expected/board.json").metadata()?.modified()?;
    clock_at(root, made + Duration::from_hours(1))
}

/// Compiles a library that shifts the clock so that it shows `time` now.
fn clock_at(root: &Path, time: SystemTime) -> Result<PathBuf> {
    let age = match time.elapsed() {
        Ok(behind) => behind.as_secs().to_string(),
        Err(ahead) => format!("-{}", ahead.duration().as_secs()),
    };
    let (library, mut gcc) = (root.join("clock.so"), Command::new("gcc"));
    gcc.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/released/clock.c"))
        .arg(format!("-DAGE_SECONDS={age}"))
        .args(["-shared", "-fPIC", "-o"])
        .arg(&library);
    ensure!(gcc.status()?.success(), "cannot compile clock.c");
    Ok(library)
}

/// Whose data folders are in a folder.
fn names(folder: &Path, data: &str) -> Result<Vec<String>> {
    let entries = fs::read_dir(folder)?.collect::<Result<Vec<_>, _>>()?;
    let homes = entries
        .iter()
        .filter(|entry| entry.path().join(data).join("identity.key").is_file());
    Ok(homes
        .map(|home| home.file_name().to_string_lossy().into_owned())
        .collect())
}

fn kept(home: &Path) -> Result<Vec<Vec<u8>>> {
    KEPT.iter().map(|name| Ok(fs::read(home.join(name))?)).collect()
}

/// "Fixed" now needs evidence that the gap is gone. Without it, the same figures are called improved.
fn as_improved(told: &str) -> String {
    match told {
        "fixed" => "improved".to_owned(),
        _ => told.replace("Fixed: ", "Improved: "),
    }
}

/// The same for the lists of a version's findings.
fn with_fixed_as_improved(changes: &Value) -> Value {
    let lists = ["fixed", "improved"].map(|name| changes[name].as_array().cloned().unwrap_or_default());
    let (mut names, mut changes) = (lists.concat(), changes.clone());
    names.sort_by_key(Value::to_string);
    changes["fixed"] = Value::Array(Vec::new());
    changes["improved"] = Value::Array(names);
    changes
}

/// Whether everything that was told is still told; there may be more.
fn still_told(before: &Value, now: &Value, place: &str) -> Result<()> {
    match (before, now) {
        // Drift is tested for each column, and needs no second period. The verdict must not change.
        (_, Value::Object(now))
            if place.ends_with("/prediction_drift") || place.ends_with("/input_drift") =>
        {
            let verdict = before.get("drifted").unwrap_or(&Value::Bool(false));
            ensure!(
                now.get("drifted") == Some(verdict),
                "{place} was {before} and is {now:?}"
            );
            Ok(())
        }
        (Value::Object(_), Value::Object(_))
            if place.ends_with("/since_parent") && before["fixed"] != now["fixed"] =>
        {
            still_told(
                &with_fixed_as_improved(before),
                &with_fixed_as_improved(now),
                place,
            )
        }
        (Value::String(before), Value::String(now)) if *now == as_improved(before) => Ok(()),
        (Value::Object(before), Value::Object(now)) => before.iter().try_for_each(|(name, value)| {
            let place = format!("{place}/{name}");
            // A report's warnings, connections and running models do not outlast a restart.
            if place.ends_with("/report/warnings") {
                return Ok(());
            }
            let now = now.get(name).with_context(|| format!("{place} is gone"))?;
            if name == "peers" || *value == serde_json::json!(["its runner"]) {
                Ok(())
            } else {
                still_told(value, now, &place)
            }
        }),
        (Value::Array(before), Value::Array(now)) if before.len() == now.len() => {
            let mut pairs = before.iter().zip(now).enumerate();
            pairs.try_for_each(|(at, (before, now))| still_told(before, now, &format!("{place}/{at}")))
        }
        // An invite has the node's addresses, which change with each start.
        (Value::String(before), Value::String(now))
            if [before, now]
                .iter()
                .all(|text| text.contains("fieldmark://join/")) =>
        {
            Ok(())
        }
        // A release whose card states no task gets the one that its inputs and outputs show.
        (Value::String(before), Value::String(_)) if before.is_empty() && place.ends_with("/task") => Ok(()),
        // Traffic is converted to a smaller encoding.
        _ if place.ends_with("/storage/bytes") && (Some(1)..=before.as_u64()).contains(&now.as_u64()) => {
            Ok(())
        }
        // Joining this head campaign costs the ε of its rounds, because the comparison is charged in parallel.
        _ if place == "atlas-campaign/epsilon_total"
            && now.as_f64().is_some_and(|now| (now - 4.0).abs() < 1e-5) =>
        {
            Ok(())
        }
        // The portable quantile of Student's distribution differs from that of statrs in its last digits.
        (Value::Number(before), Value::Number(now))
            if place.starts_with("feedback/")
                && (place.ends_with("/lo") || place.ends_with("/hi"))
                && (before.as_f64().zip(now.as_f64()))
                    .is_some_and(|(old, new)| (old - new).abs() < 1e-12) =>
        {
            Ok(())
        }
        _ if before == now || REWORDED.iter().any(|(old, new)| before == old && now == new) => Ok(()),
        _ => bail!("{place} was {before} and is {now}"),
    }
}

#[test]
#[ignore = "slow: released versions"]
fn folders_of_released_versions_open_and_tell_what_they_told() -> Result<()> {
    let archives = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/released");
    RELEASES
        .iter()
        .chain([&REGRESSION])
        .try_for_each(|release| release.opens(&archives))
}

#[test]
#[ignore = "slow: released versions"]
fn everything_that_released_versions_left_opens() -> Result<()> {
    let Some(archives) = shared("") else {
        return Ok(());
    };
    RELEASES.iter().try_for_each(|release| release.opens(&archives))
}

#[test]
#[ignore = "slow: released versions"]
fn only_what_the_changelog_lists_is_gone_from_the_released_interface() -> Result<()> {
    let Some(script) = shared("interface.py") else {
        return Ok(());
    };
    let programs = Programs::beside_this_test()?;
    let mut python = python3(&programs)?;
    python.arg(&script).arg("check").arg(programs.path("fieldmark"));
    let output = python
        .arg(script.with_file_name("interface-151ba7ea.json"))
        .output()?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let gone = printed
        .lines()
        .filter(|line| *line != "everything is still taken");
    let is_as_listed = gone.eq(REMOVED.map(|(line, _)| line));
    ensure!(is_as_listed && !printed.is_empty(), "{output:?}");

    let changelog = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../CHANGELOG.md"))?;
    let (unreleased, _) = changelog
        .split_once("\n## Earlier versions")
        .context("no earlier versions")?;
    for (_, name) in REMOVED {
        ensure!(unreleased.contains(name), "the changelog does not list {name}");
    }
    Ok(())
}
