//! The budgets of released versions after an upgrade: a restore charges what it did before, and a retired series spends nothing more.
//!
//! The figures are those that version 0.6.0 computes for the same steps. The archives are the complete ones in `../shared/released`.

use std::fs;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, until};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    LIMIT, QUIET, Spending, cannot_join, clock_at, has_spent, retirements, shared, shows_as_retired,
    still_told, unpack,
};

const PASSPHRASE: &str = "only for this test";
/// The data directory into which a backup is restored.
const RESTORED: &str = "restored";
/// The operator of the weekly series in the last three archives.
const RESEARCHER: &str = "researcher/node";
/// The operator and a company in `b2defcdf`, and what that company has spent.
const NORTHGATE: &str = "nodes/northgate";
const ATLAS: &str = "nodes/atlas";
const DIGITS: Spending = ("digits", 12, 0.575_522_971_224);
const UNSPENT: [Spending; 2] = [DIGITS, ("served.digits-mlp-in-use", 0, 0.0)];

/// An unpacked archive, and those of its nodes that run.
struct Archive {
    nodes: Vec<Node>,
    options: NodeOptions,
    /// Has the commands, with the clock that was set last.
    someone: Participant,
    passphrase: &'static str,
    root: PathBuf,
    folder: TempDir,
}

impl Archive {
    /// The clock is an hour after the archive was made. `None` skips the test.
    fn unpack(release: &str, passphrase: &'static str) -> Result<Option<Self>> {
        let Some(file) = shared(&format!("{release}.tar.gz")) else {
            return Ok(None);
        };
        let folder = tempfile::tempdir()?;
        unpack(&file, folder.path())?;
        let programs = Programs::beside_this_test()?;
        let mut archive = Self {
            nodes: Vec::new(),
            options: NodeOptions::default(),
            someone: Participant::init(&programs, folder.path(), "someone", &["company"])?,
            passphrase,
            root: folder.path().join(release),
            folder,
        };
        archive.set_clock(archive.made()? + Duration::from_hours(1))?;
        Ok(Some(archive))
    }

    fn made(&self) -> Result<SystemTime> {
        Ok(self.root.join("expected/board.json").metadata()?.modified()?)
    }

    /// Stops all nodes, and sets the clock of later nodes and commands.
    fn set_clock(&mut self, time: SystemTime) -> Result<()> {
        self.nodes.drain(..).try_for_each(Node::stop)?;
        self.options = NodeOptions::default();
        let seconds = time.duration_since(UNIX_EPOCH)?.as_secs();
        let own = self.folder.path().join(seconds.to_string());
        fs::create_dir(&own)?;
        let programs = Programs::beside_this_test()?
            .with_env("FIELDMARK_PASSPHRASE", self.passphrase)
            .with_env("LD_PRELOAD", clock_at(&own, time)?);
        self.someone = Participant::init(&programs, &own, "someone", &["company"])?;
        Ok(())
    }

    /// The owner of a data directory in the archive.
    fn party(&self, home: &str) -> Participant {
        let mut party = self.someone.with_data(&self.root.join(home));
        party.name = home.replace('/', "-");
        party
    }

    /// Starts a node, which dials those that run.
    fn start(&mut self, home: &str) -> Result<Participant> {
        let party = self.party(home);
        let (node, ready) = Node::started(&party, self.folder.path(), &self.options)?;
        self.nodes.push(node);
        self.options.bootstrap.extend(ready.multiaddrs);
        Ok(party)
    }

    /// Restores a backup and reconciles it beside an operator's node. Returns the output of `restore`.
    fn restore(&mut self, backup: &str, operator: &str) -> Result<Value> {
        let backup = self.root.join(backup);
        let output = self
            .party(RESTORED)
            .ask(&["restore", &backup.to_string_lossy()])?;
        self.start(operator)?;
        let company = self.start(RESTORED)?;
        // This is refused until the node has caught up with its own log.
        until("the budgets to be reconciled", LIMIT, || {
            let output = company.run(&["budget", "reconcile", "--yes"])?;
            Ok((output.code == Some(0)).then_some(()))
        })?;
        Ok(output)
    }

    /// Restores the backup of the company `acme`, and compares the ε that `restore` prints and the reconciled budgets.
    fn restore_acme(&mut self, operator: &str, printed: &Value, spending: &[Spending]) -> Result<()> {
        let output = self.restore("acme/acme.backup", operator)?;
        still_told(&json!({ "spent": printed }), &output, "restore")?;
        let key = |home: &str| fs::read(self.root.join(home).join("identity.key"));
        ensure!(key(RESTORED)? == key("acme/node")?, "the identity has changed");
        has_spent(&self.party(RESTORED), spending)
    }

    /// Starts the operator and the restored company in the second window of their weekly series. The aggregators confirm their clocks.
    fn start_a_week_later(&mut self) -> Result<[Participant; 2]> {
        self.set_clock(self.made()? + Duration::from_hours(7 * 24 + 1))?;
        self.start("lab/node")?;
        self.start("north/node")?;
        Ok([self.start(RESEARCHER)?, self.start(RESTORED)?])
    }
}

/// Checks that a feedback series is shown as retired, cannot be joined with `options`, and opens no second window.
fn stays_retired([operator, company]: &[Participant; 2], series: &str, options: &str) -> Result<()> {
    shows_as_retired(operator, series)?;
    shows_as_retired(company, series)?;
    thread::sleep(QUIET);
    cannot_join(company, &format!("feedback join {series} {options}"))?;
    let listed = operator.ask(&["challenge", "list"])?.to_string();
    ensure!(
        listed.contains(series) && !listed.contains(&format!("{series}-w1")),
        "{listed}"
    );
    Ok(())
}

/// The first opening of the series in `b2defcdf`, plus some hours. It opens a window every 30 days, with reports due after 18 hours.
fn after_first_opening(hours: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(1_801_024_981) + Duration::from_hours(hours)
}

#[test]
#[ignore = "slow: released versions"]
fn a_backup_of_0_3_0_keeps_the_charge_of_its_unfinished_report() -> Result<()> {
    let Some(mut archive) = Archive::unpack("932cbb1d", "only for this tutorial")? else {
        return Ok(());
    };
    // A quarter of this is reserved for a window of version 10 that was open during the backup. Its series has ended since.
    let spending = [("persons", 19, 1.244_259_819_76)];
    let printed = json!([{"epsilon": 8.0, "limit": 8.0, "source": "persons"}]);
    archive.restore_acme("lab/node", &printed, &spending)?;
    thread::sleep(QUIET);
    has_spent(&archive.party(RESTORED), &spending)
}

#[test]
#[ignore = "slow: released versions"]
fn a_backup_of_0_4_0_keeps_its_charges_and_its_series_of_version_11_sends_nothing() -> Result<()> {
    let Some(mut archive) = Archive::unpack("765e1638", PASSPHRASE)? else {
        return Ok(());
    };
    let spending = [
        ("persons", 2, 0.622_129_909_88),
        ("served.polarity-in-use", 1, 0.088_152_688_379),
    ];
    let printed = json!([
        {"epsilon": 8.0, "limit": 8.0, "source": "persons"},
        {"epsilon": 2.460_236_312_729_739_5, "limit": 4.0, "source": "served.polarity-in-use"},
    ]);
    archive.restore_acme(RESEARCHER, &printed, &spending)?;
    stays_retired(
        &archive.start_a_week_later()?,
        "polarity-in-use",
        "--no-population",
    )?;
    has_spent(&archive.party(RESTORED), &spending)
}

#[test]
#[ignore = "slow: released versions"]
fn a_backup_of_0_5_0_keeps_its_charges_and_its_series_of_version_12_sends_nothing() -> Result<()> {
    let Some(mut archive) = Archive::unpack("539495ca", PASSPHRASE)? else {
        return Ok(());
    };
    let spending = [("customers", 17, 0.487_370_321_377)];
    let printed = json!([{"epsilon": 6.0, "limit": 6.0, "source": "customers"}]);
    archive.restore_acme(RESEARCHER, &printed, &spending)?;
    let parties = archive.start_a_week_later()?;
    stays_retired(&parties, "churn-in-use", "--dataset customers")?;
    has_spent(&archive.party(RESTORED), &spending)?;

    // The commands that `status` prints replace the series.
    let [operator, _] = &parties;
    let advice = retirements(operator)?.concat();
    for command in advice
        .split('`')
        .filter_map(|part| part.strip_prefix("fieldmark "))
    {
        operator.ask(&Vec::from_iter(command.split(' ')))?;
    }
    operator.ask(&["challenge", "show", "churn-in-use-2"])?;
    until("the condition to end", LIMIT, || {
        Ok(retirements(operator)?.is_empty().then_some(()))
    })
}

#[test]
#[ignore = "slow: released versions"]
fn a_backup_of_0_6_0_keeps_its_charges_and_its_series_continues() -> Result<()> {
    let Some(mut archive) = Archive::unpack("151ba7ea", PASSPHRASE)? else {
        return Ok(());
    };
    let printed = json!([{"epsilon": 5.468_747_585_976_521, "limit": 6.0, "source": "customers"}]);
    archive.restore_acme(RESEARCHER, &printed, &[("customers", 16, 0.399_217_632_998)])?;
    for party in archive.start_a_week_later()? {
        party.ask_until_found(&["challenge", "show", "churn-in-use-w1"], LIMIT, || Ok(()))?;
        let retired = retirements(&party)?;
        ensure!(retired.is_empty(), "{}: {retired:?}", party.name);
    }
    Ok(())
}

/// The lost node may have reported before it was upgraded.
#[test]
#[ignore = "slow: released versions"]
fn a_restore_charges_a_retired_window_that_was_open_after_the_backup() -> Result<()> {
    let Some(mut archive) = Archive::unpack("b2defcdf", PASSPHRASE)? else {
        return Ok(());
    };
    let company = archive.start(ATLAS)?;
    has_spent(&company, &UNSPENT)?;
    company.ask(&["backup", &archive.root.join("atlas.backup").to_string_lossy()])?;
    archive.set_clock(after_first_opening(19))?;
    archive.restore("atlas.backup", NORTHGATE)?;
    let window = ("served.digits-mlp-in-use", 1, 0.088_152_688_379);
    has_spent(&archive.party(RESTORED), &[DIGITS, window])
}

#[test]
#[ignore = "slow: released versions"]
fn an_archived_operator_opens_no_later_window_and_archived_consents_send_nothing() -> Result<()> {
    // A report is due in the first window, and in the second.
    for hours in [19, 30 * 24 + 19] {
        let Some(mut archive) = Archive::unpack("b2defcdf", PASSPHRASE)? else {
            return Ok(());
        };
        archive.set_clock(after_first_opening(hours))?;
        let parties = [archive.start(NORTHGATE)?, archive.start(ATLAS)?];
        stays_retired(&parties, "digits-mlp-in-use", "")?;
        let [operator, company] = &parties;
        let next = operator.run(&[
            "challenge",
            "next",
            "digits-in-the-field",
            "--window-seconds",
            "3600",
        ])?;
        ensure!(
            next.code != Some(0) && next.stderr.contains("retired"),
            "{next:?}"
        );
        has_spent(company, &UNSPENT)?;
    }
    Ok(())
}

/// Otherwise it would use up the requests and the persons that its successor needs.
#[test]
#[ignore = "slow: released versions"]
fn a_retired_series_takes_no_new_request() -> Result<()> {
    let Some(mut archive) = Archive::unpack("765e1638", PASSPHRASE)? else {
        return Ok(());
    };
    let (company, log) = (archive.start("acme/node")?, archive.root.join("log.csv"));
    let seconds = archive.made()?.duration_since(UNIX_EPOCH)?.as_secs() + 3_600;
    fs::write(&log, format!("id,time,class,text\nnew,{seconds},positive,good\n"))?;
    let line = format!(
        "feedback log polarity {} --id id --time time --prediction class",
        log.display()
    );
    let logged = company.ask(&Vec::from_iter(line.split(' ')))?;
    still_told(&json!({ "stored": 1, "in_windows": 0 }), &logged, "feedback log")
}
