//! Predictions and series of released versions carry on. Runs where their wheels lie beside the project (`../shared/released`).

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, Ready, together, until};
use serde_json::json;

use super::{
    EPSILON, LIMIT, Series, ensure_before, ensure_contains, list, sleep_until, text, wait_until_counted,
};
use crate::hosts::model;
use crate::hosts::released::{FIFTH, RELEASED_RULES, SEVENTH, SIXTH, unpacked, wheel};
use crate::modes::at;

/// Predictions of each company, of which one in eight is incorrect.
const RECORDS: usize = 40;
/// Without a label delay, reports are made after three quarters of a window.
const SERIES: Series<'static> = Series {
    name: "sides-in-use",
    models: &["sides"],
    records_max: RECORDS + 10,
    opens_in_seconds: 25,
    period_seconds: 72,
    ..Series::DEFAULT
};
/// With a label delay, reports are made when the window opens.
const DELAYED: Series<'static> = Series {
    period_seconds: 30,
    feedback: "label_delay = 1",
    ..SERIES
};

/// A participant with a running node.
struct Member {
    node: Node,
    ready: Ready,
    user: Participant,
}

impl Member {
    fn start(
        programs: &Programs,
        folder: &Path,
        (name, role): (&str, &str),
        first: Option<&Self>,
    ) -> Result<Self> {
        let user = Participant::init(programs, &folder.join("nodes"), name, &[role, "provider"])?;
        let options = NodeOptions {
            bootstrap: first
                .map(|first| first.ready.multiaddrs.clone())
                .unwrap_or_default(),
            ..NodeOptions::default()
        };
        let (node, ready) = Node::started(&user, folder, &options)?;
        Ok(Self { node, ready, user })
    }

    /// Stops its node, and starts the binary under test on the same data directory and address.
    fn upgraded(self, folder: &Path, peers: [&Self; 2]) -> Result<Self> {
        self.node.stop()?;
        let name = self.user.name;
        let mut user = Participant::init(
            &Programs::beside_this_test()?,
            &folder.join("unused"),
            &name,
            &["contributor"],
        )?;
        (user.data, user.identity) = (self.user.data, self.user.identity);
        let options = NodeOptions {
            listen: self.ready.multiaddrs,
            bootstrap: peers
                .iter()
                .flat_map(|peer| peer.ready.multiaddrs.clone())
                .collect(),
            pages: false,
            pages_address: None,
        };
        let (node, ready) = Node::started(&user, folder, &options)?;
        Ok(Self { node, ready, user })
    }
}

/// Joins the series, makes predictions with `infer` before its first window opens, and labels them.
fn predict_and_label(company: &Participant, folder: &Path, opening: SystemTime) -> Result<()> {
    company.ask_until_found(
        &["feedback", "join", SERIES.name, "--epsilon", EPSILON],
        LIMIT,
        || Ok(()),
    )?;
    let file = folder.join(format!("{}.json", company.name));
    fs::write(&file, json!({ "x": vec![[3.0, 7.0]; RECORDS] }).to_string())?;
    let predicted = company.ask(&["infer", "sides", "--input", &file.to_string_lossy()])?;
    ensure_before(opening, "predicting")?;
    let mut rows = vec!["id,label".to_owned()];
    for (number, id) in list(&predicted, "/request_ids")?.iter().enumerate() {
        let label = if number.is_multiple_of(8) { "left" } else { "right" };
        let id = id.as_str().unwrap_or_default();
        if number > 0 {
            rows.push(format!("{id},{label}"));
        } else {
            company.ask(&["feedback", "give", id, label])?;
        }
    }
    // With a label delay, the labels are due when the window opens. On a busy machine, a command for each takes longer.
    let file = file.with_extension("csv");
    fs::write(&file, rows.join("\n"))?;
    let import = ["feedback", "import", &file.to_string_lossy()];
    company.ask(&[&import[..], &["--id", "id", "--label", "label"]].concat())?;
    Ok(())
}

/// The binary of the operator.
#[derive(Clone, Copy, PartialEq)]
enum Operator {
    /// With the rules of the released versions.
    New,
    Released,
    /// Upgraded together with a company, whose labelled predictions wait for their window.
    Upgraded,
}

impl Operator {
    const fn series(self) -> Series<'static> {
        match self {
            Self::New => Series {
                keys: RELEASED_RULES,
                ..DELAYED
            },
            Self::Released => DELAYED,
            Self::Upgraded => SERIES,
        }
    }
}

/// One aggregator and one company have the released binary throughout. The other company reports with the new one.
fn report_together(release: &str, operator: Operator) -> Result<()> {
    let Some(wheel) = wheel(release)? else {
        return Ok(());
    };
    let series = operator.series();
    let scratch = tempfile::tempdir()?;
    let folder = scratch.path();
    let released = unpacked(&wheel, &folder.join("wheel"))?;
    let (new, is_upgrade) = (Programs::beside_this_test()?, operator == Operator::Upgraded);
    let programs = |is_new: bool| if is_new { &new } else { &released };
    let mut lab = Member::start(
        programs(operator == Operator::New),
        folder,
        ("lab", "aggregator"),
        None,
    )?;
    let two = Member::start(&released, folder, ("two", "aggregator"), Some(&lab))?;
    let mut acme = Member::start(programs(!is_upgrade), folder, ("acme", "contributor"), Some(&lab))?;
    let globex = Member::start(&released, folder, ("globex", "contributor"), Some(&lab))?;
    lab.user
        .ask(&["publish", &model(folder, "sides")?.to_string_lossy()])?;
    for company in [&acme.user, &globex.user] {
        company.ask(&["trust", "add", &lab.user.identity, &two.user.identity])?;
        company.ask_until_found(&["show", "sides"], LIMIT, || Ok(()))?;
        company.ask(&["pull", "sides"])?;
    }

    let identities = |members: [&Member; 2]| members.map(|member| member.user.identity.clone()).to_vec();
    let file = folder.join("series.toml");
    fs::write(
        &file,
        series.text((identities([&lab, &two]), identities([&acme, &globex]))),
    )?;
    lab.user.ask_until_found(
        &["challenge", "create", &file.to_string_lossy()],
        LIMIT,
        || Ok(()),
    )?;
    let opening = SystemTime::now() + Duration::from_secs(series.opens_in_seconds);
    together(&[&acme.user, &globex.user], |company| {
        predict_and_label(company, folder, opening)
    })?;
    if is_upgrade {
        lab = lab.upgraded(folder, [&two, &globex])?;
        acme = acme.upgraded(folder, [&lab, &globex])?;
        let shown = acme.user.ask(&["feedback", "show"])?;
        ensure!(
            at(&shown, "/tallies/0/labelled")? == RECORDS,
            "after the upgrade: {shown}"
        );
    }

    sleep_until(opening + Duration::from_secs(series.period_seconds * 3 / 4));
    for company in [&acme.user, &globex.user] {
        wait_until_counted(company, 0, RECORDS)?;
        let board = company.ask(&["leaderboard", SERIES.name])?;
        ensure!(at(&board, "/contributors")? == 2, "{board}");
        ensure_contains(at(&board, "/models/0/slices/field")?, 0.875)?;
    }
    // The operator opens the next window in a form that the released node accepts.
    globex
        .user
        .ask_until_found(&["challenge", "show", "sides-in-use-w1"], LIMIT, || Ok(()))?;
    if operator != Operator::Released {
        stop_reaches(&lab.user, &globex.user)?;
    }
    lab.node.stop()
}

/// A released node sees a window with new terms, and that the stop of its series aborted it.
fn stop_reaches(operator: &Participant, released: &Participant) -> Result<()> {
    let next = operator.ask(&["challenge", "next", SERIES.name, "--records-max", "70"])?;
    operator.ask(&["feedback", "stop", SERIES.name, "--reason", "enough"])?;
    let show = ["challenge", "show", text(&next, "/name")?];
    until("the abort to reach the released node", LIMIT, || {
        let shown = released.ask_until_found(&show, LIMIT, || Ok(()))?;
        ensure!(at(&shown, "/records_max")? == 70, "{shown}");
        Ok((at(&shown, "/phase")? == "aborted").then_some(()))
    })
}

#[test]
#[ignore = "slow: released versions"]
fn the_fifth_release_reports_to_a_new_operators_series() -> Result<()> {
    report_together(FIFTH, Operator::New)
}

#[test]
#[ignore = "slow: released versions"]
fn a_new_node_reports_to_a_series_of_the_fifth_release() -> Result<()> {
    report_together(FIFTH, Operator::Released)
}

#[test]
#[ignore = "slow: released versions"]
fn predictions_of_the_fifth_release_are_reported_after_an_upgrade() -> Result<()> {
    report_together(FIFTH, Operator::Upgraded)
}

#[test]
#[ignore = "slow: released versions"]
fn the_sixth_release_reports_to_a_new_operators_series() -> Result<()> {
    report_together(SIXTH, Operator::New)
}

#[test]
#[ignore = "slow: released versions"]
fn a_new_node_reports_to_a_series_of_the_sixth_release() -> Result<()> {
    report_together(SIXTH, Operator::Released)
}

#[test]
#[ignore = "slow: released versions"]
fn the_seventh_release_reports_to_a_new_operators_series() -> Result<()> {
    report_together(SEVENTH, Operator::New)
}

#[test]
#[ignore = "slow: released versions"]
fn a_new_node_reports_to_a_series_of_the_seventh_release() -> Result<()> {
    report_together(SEVENTH, Operator::Released)
}

#[test]
#[ignore = "slow: released versions"]
fn predictions_of_the_seventh_release_are_reported_after_an_upgrade() -> Result<()> {
    report_together(SEVENTH, Operator::Upgraded)
}
