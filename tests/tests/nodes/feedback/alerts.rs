//! From a prediction log to an alert at a webhook, the gauge, the log and the exit code; and logged rows on the labelling page.

use std::fmt::Write as _;
use std::fs;
use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use fieldmark_tests::{Browser, Node, NodeOptions, Participant, Programs};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{list, number, text};
use crate::issues_and_news::Receiver;
use crate::modes::at;

const DRIFT: &str = r#"fieldmark_node_model_alert{model="fraud-model",version="",signal="prediction-drift"}"#;
const PER_DAY: u64 = 1_200;

struct Company {
    user: Participant,
    folder: TempDir,
    /// The start of the current hour, in Unix seconds.
    now: u64,
}

impl Company {
    fn new() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let user = Participant::init(
            &Programs::beside_this_test()?,
            folder.path(),
            "bank",
            &["company"],
        )?;
        Ok(Self {
            user,
            folder,
            now: SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() / 3_600 * 3_600,
        })
    }

    fn ask(&self, line: &str) -> Result<Value> {
        self.user.ask(&Vec::from_iter(line.split_whitespace()))
    }

    fn log(&self, model: &str, table: &str, options: &str) -> Result<Value> {
        let file = self.folder.path().join("log.csv");
        fs::write(&file, table)?;
        self.ask(&format!(
            "feedback log {model} {} --id id --time at {options}",
            file.display()
        ))
    }

    /// Logs the days that lie this far back, with 3% fraud and labels for all. The model's feature can be stuck at 0.
    fn log_payments(&self, model: &str, days_ago: Range<u64>, is_broken: bool) -> Result<Value> {
        let mut table = "id,at,p_fraud,outcome\n".to_owned();
        for row in days_ago.start * PER_DAY..days_ago.end * PER_DAY {
            let is_fraud = row % 33 == 0;
            let amount = if is_broken {
                0.0
            } else {
                (row * 39 % 101) as f64 / 50.0 + 3.0 * f64::from(is_fraud)
            };
            let label = if is_fraud { "fraud" } else { "legit" };
            let (at, probability) = (
                self.now - 1 - row * 86_400 / PER_DAY,
                0.1 / (1.0 + (2.5 - amount).exp()),
            );
            writeln!(table, "p{row},{at},{probability},{label}")?;
        }
        self.log(
            model,
            &table,
            "--prediction p_fraud --classes legit,fraud --label outcome",
        )
    }

    fn check(&self, options: &str, code: i32) -> Result<Value> {
        let output = self.user.run(&Vec::from_iter(
            ["feedback", "check"]
                .into_iter()
                .chain(options.split_whitespace()),
        ))?;
        ensure!(output.code == Some(code), "expected {code}: {output:?}");
        Ok(output.json().unwrap_or_default())
    }

    /// The kinds of the drift events that a reader has not seen yet.
    fn unread(&self, options: &str) -> Result<Vec<String>> {
        let answer = self.ask(&format!("subscribe fraud-model --alerts {options}"))?;
        let drift = list(&answer, "/news")?
            .iter()
            .filter(|item| item.pointer("/alert/signal") == Some(&json!("prediction-drift")));
        drift.map(|item| Ok(text(item, "/kind")?.to_owned())).collect()
    }
}

fn metrics(address: &str) -> Result<String> {
    let agent = ureq::Agent::config_builder().proxy(None).build().new_agent();
    Ok(agent
        .get(format!("http://{address}/metrics"))
        .call()?
        .body_mut()
        .read_to_string()?)
}

#[test]
fn a_broken_feature_raises_one_alert_at_the_webhook_the_gauge_and_the_exit_code() -> Result<()> {
    let (bank, slack) = (Company::new()?, Receiver::start()?);
    let start = || {
        Node::started(
            &bank.user,
            bank.folder.path(),
            &NodeOptions {
                pages: true,
                ..NodeOptions::default()
            },
        )
    };
    let recall = "fraud-model --metric recall --positive fraud --threshold 0.05 --min 0.6";
    let (node, ready) = start()?;
    bank.check("fraud-model", 3)?;
    bank.log_payments("fraud-model", 6..8, false)?;
    ensure!(bank.check("fraud-model", 0)?["monitored"] == json!(["prediction-drift"]));
    bank.log_payments("fraud-model", 8..20, false)?;
    ensure!(
        bank.check("fraud-model", 0)?["monitored"] == json!(["performance", "prediction-drift", "failures"])
    );
    ensure!(bank.check(recall, 0)?["metric"]["estimate"]["value"] == 1.0);
    ensure!(bank.check("fraud-model --max-age 2d", 10)?["outcome"] == "stale-data");
    ensure!(metrics(&ready.api)?.contains(&format!("{DRIFT} 0")));
    bank.ask(&format!(
        "subscribe fraud-model --alerts --allow-private --webhook {}",
        slack.url
    ))?;

    // After a restart the node finds it by itself.
    bank.log_payments("fraud-model", 2..6, true)?;
    node.stop()?;
    let (node, ready) = start()?;
    let raised: Value = serde_json::from_str(&slack.wait_for("prediction-drift alert")?.body)?;
    ensure!(text(&raised, "/text")?.contains("to 100.0% since"), "{raised}");
    slack.wait_for("recall of 'fraud' at threshold")?;
    ensure!(metrics(&ready.api)?.contains(&format!("{DRIFT} 1")));
    ensure!(!metrics(&ready.pages.unwrap_or_default())?.contains("fraud-model"));
    let alerts = bank.check("fraud-model", 8)?["alerts"].clone();
    ensure!(
        list(&alerts, "")?.len() == 2 && alerts[1]["id"] == raised["id"],
        "{alerts}"
    );
    ensure!(bank.ask("feedback show fraud-model")?["models"][0]["alerts"] == alerts);
    ensure!(bank.check(&format!("{recall} --last 4d"), 8)?["metric"]["estimate"]["value"] == 0.0);
    bank.check(&format!("{recall} --last 2h"), 9)?;
    ensure!(bank.unread("")? == ["alert"]);

    node.stop()?;
    let (node, ready) = start()?;
    ensure!(bank.check("fraud-model", 8)?["alerts"] == alerts);
    bank.log_payments("fraud-model", 0..2, false)?;
    bank.check("fraud-model", 0)?;
    let ended: Value = serde_json::from_str(&slack.wait_for("prediction-drift alert ended")?.body)?;
    ensure!(
        ended["alert"] == raised["alert"] && bank.unread("")? == ["alert-ended"],
        "{ended}"
    );
    ensure!(
        slack
            .messages()
            .iter()
            .filter(|message| message.body.contains("prediction-drift"))
            .count()
            == 2
    );
    ensure!(metrics(&ready.api)?.contains(&format!("{DRIFT} 0")));
    ensure!(list(&bank.ask("unsubscribe fraud-model")?, "/ended")?.len() == 2);
    ensure!(bank.unread("--history")? == ["alert", "alert-ended"]);
    node.stop()?;
    let log = fs::read_to_string(bank.folder.path().join("bank.log"))?;
    ensure!(log.matches("alert raised").count() == 2, "{log}");
    Ok(())
}

#[test]
fn neither_an_old_log_nor_a_subscription_to_news_sends_an_alert() -> Result<()> {
    let bank = Company::new()?;
    let (node, _) = Node::started(&bank.user, bank.folder.path(), &NodeOptions::default())?;
    bank.log_payments("fraud-model", 101..109, false)?;
    bank.log_payments("fraud-model", 100..101, true)?;
    bank.check("fraud-model", 10)?;
    bank.check("fraud-model --max-age 200d", 8)?;
    ensure!(bank.unread("--history")?.is_empty());

    let package = bank.folder.path().join("fraud-model");
    let model = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/metrics/finder.onnx");
    bank.ask(&format!("import {} --from {model}", package.display()))?;
    bank.log_payments("fraud-model", 0..1, true)?;
    bank.log_payments("fraud-model", 1..29, false)?;
    bank.ask(&format!("publish {}", package.display()))?;
    bank.ask("subscribe fraud-model")?;
    bank.check("fraud-model", 8)?;
    ensure!(bank.unread("")? == ["alert"] && bank.ask("subscribe fraud-model")?["news"] == json!([]));
    for mistake in [
        "recall",
        "recall --min 60",
        "rmse --max 1",
        "recal --min 0.6",
        "f1 --min 0.6 --max 0.5",
    ] {
        bank.check(&format!("fraud-model --metric {mistake}"), 2)?;
    }
    bank.check("fraud-model --metric satisfaction --min 0.5", 9)?;
    node.stop()
}

#[test]
#[ignore = "slow: a browser"]
fn a_regressors_logged_row_is_shown_by_column_and_takes_a_number() -> Result<()> {
    let shop = Company::new()?;
    let (node, _) = Node::started(&shop.user, shop.folder.path(), &NodeOptions::default())?;
    let mut table = format!(
        "id,at,estimate,sold,zip,note,area\nflat-7,{},250,,01067,<b>new</b>,\n",
        shop.now
    );
    for row in 0..99 {
        writeln!(
            table,
            "house-{row},{},{row},{},10115,old,80",
            shop.now,
            row + 1 + row % 3
        )?;
    }
    shop.log(
        "price",
        &table,
        "--prediction estimate --target value --label sold --inputs zip,note,area",
    )?;
    let columns = json!([["zip", "01067"], ["note", "<b>new</b>"], ["area", ""]]);
    ensure!(*at(&shop.ask("label --list")?, "/waiting/0/columns")? == columns);
    let error = |limit: u8, code| {
        number(
            &shop.check(&format!("price --metric mae --max {limit}"), code)?,
            "/metric/estimate/value",
        )
    };
    ensure!((error(1, 8)? - 2.0).abs() < 1e-6);
    if let Some(mut browser) = Browser::launch(shop.user.programs())? {
        let mut page = browser.open(text(&shop.ask("label")?, "/url")?)?;
        page.resize(390, 900)?;
        page.wait_for_text("#request", "price, request flat-7")?;
        ensure!(page.texts("#columns th")? == ["zip", "note", "area"]);
        ensure!(page.texts("#columns td")? == ["01067", "<b>new</b>", "(missing)"] && page.overflow()? <= 0);
        page.click("#labels button")?;
        page.type_text("#value", "260.5")?;
        page.press("Enter")?;
        page.wait_for_text("#message", "No predictions to label")?;
        ensure!((error(3, 0)? - 2.085).abs() < 1e-6);
    }
    node.stop()
}
