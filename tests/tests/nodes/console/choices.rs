//! Each field of an invitation is changed after its preview. Only a choice whose terms were shown is joined.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Browser, COMPANIES, Consortium, OPERATOR, Page, Programs, until};
use serde_json::Value;

use crate::modes::at;

const LIMIT: Duration = Duration::from_secs(60);
const SIGN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/binding/sign.onnx");
const MANIFEST: &str = "[model]\nname = 'sign'\nversion = '1.0.0'\nruntime = 'onnx'\nartifact = 'sign.onnx'\nlabels = ['no', 'yes']\n\
    [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\ncolumns = ['x0', 'x1']\n\
    [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n";

#[test]
#[ignore = "slow: a browser"]
fn the_console_joins_what_it_shows() -> Result<()> {
    let Some(mut browser) = Browser::launch(&Programs::beside_this_test()?)? else {
        return Ok(());
    };
    let network = Consortium::start()?;
    create_series(&network)?;
    let [acme, globex] = COMPANIES;
    joins_with_datasets(&mut Owner::sign_in(&network, &mut browser, acme)?)?;
    let owner = &mut Owner::sign_in(&network, &mut browser, globex)?;
    joins_with_traffic(owner)?;
    requests_approval(owner)
}

fn joins_with_datasets(owner: &mut Owner<'_>) -> Result<()> {
    owner.register("emea", None)?;
    owner.register("apac", None)?;
    owner.open("live")?;
    owner.change_after_preview("#dataset", "", "emea")?;
    assert_eq!(owner.page.count("#mode, #population, #open")?, 0);
    owner.change_after_preview("#dataset", "emea", "apac")?;
    owner.join("isolated")?;

    owner.open("cup")?;
    owner.change_after_preview("#dataset", "emea", "apac")?;
    owner.join("isolated")?;

    owner.open("better")?;
    owner.change_after_preview("#dataset", "emea", "apac")?;
    owner.change_after_preview("#mode", "isolated", "trusted")?;
    owner.join("trusted")?;

    for name in ["live", "cup", "better"] {
        let consent = owner.consent(name)?.context("no consent")?;
        assert_eq!(at(&consent, "/dataset")?, "apac", "{consent}");
    }
    let is_charged = |source: &str| anyhow::Ok(at(&owner.budget(source)?, "/charges")? != 0);
    until("a charge", LIMIT, || Ok(is_charged("apac")?.then_some(())))?;
    assert!(!is_charged("emea")?);
    owner.page.wait_for_text("main", "ongoing")?;
    owner.press("nav a[href$=budgets]")?;
    owner.page.wait_for_text("main", "0.0% used, 100.0% left")
}

fn joins_with_traffic(owner: &mut Owner<'_>) -> Result<()> {
    owner.register("orders", Some("customers"))?;
    owner.register("shifts", Some("staff"))?;
    owner.open("live")?;
    owner.change_after_preview("#population", "customers", "staff")?;
    owner.change_after_preview("#mode", "isolated", "trusted")?;
    let consent = owner.join("trusted")?;
    let datasets = owner.ask("data list")?;
    let stand_in = row(&datasets, "/datasets", "name", at(&consent, "/dataset")?)?;
    assert_eq!(at(&stand_in.context("no stand-in")?, "/source")?, "staff");
    Ok(())
}

/// Requiring approval also stops the consent that was given without one.
fn requests_approval(owner: &mut Owner<'_>) -> Result<()> {
    let home = &owner.network.people.named(owner.company)?.data;
    fs::write(home.join("policy.toml"), "approval = 'required'\n")?;
    owner.press("nav a[href$=consents]")?;
    assert_eq!(owner.page.text("[data-label=Name] .badge")?, "stopped");
    owner.withdraw()?;
    assert_eq!(owner.consent("live")?, None);

    owner.open("cup")?;
    owner.change_after_preview("#dataset", "orders", "shifts")?;
    assert_eq!(owner.page.text("#join")?, "Request approval");
    owner.press("#join")?;
    let all = owner.ask("consents")?;
    assert_eq!(at(&all, "/approvals/0/terms/data/name")?, "shifts");
    assert_eq!(at(&all, "/approvals/0/state")?, "waiting");
    owner.withdraw()?;
    assert_eq!(at(&owner.ask("consents")?, "/approvals/0/state")?, "withdrawn");
    Ok(())
}

/// A feedback series, a campaign and a challenge on a model that predicts `yes` if `x0` is positive.
fn create_series(network: &Consortium) -> Result<()> {
    let package = network.path("packages/sign");
    fs::create_dir_all(&package)?;
    fs::write(package.join("fieldmark.toml"), MANIFEST)?;
    fs::write(package.join("README.md"), "---\nlicense: mit\n---\n# Sign\n")?;
    fs::copy(Path::new(SIGN), package.join("sign.onnx"))?;
    network.publish_package("sign")?;
    let (committee, eligible) = network.identities()?;
    let parties = format!(
        "--committee {} --eligible {}",
        committee.join(","),
        eligible.join(",")
    );
    let feedback = format!("feedback create sign --name live --reports-expected 2 {parties}");
    let words = Vec::from_iter(feedback.split_whitespace());
    let operator = network.people.named(OPERATOR)?;
    operator.ask_until_found(&words, LIMIT, || Ok(()))?;
    let campaign = format!("campaign create --improve sign --name better {parties}");
    network.ask(OPERATOR, &campaign)?;
    // A node that has this record has the operator's earlier ones too.
    network.create(
        "cup",
        "models = ['sign']\nrecords_max = 1000\nwindow_seconds = 86400",
    )
}

/// The first row of a list whose `key` has this value.
fn row(all: &Value, list: &str, key: &str, value: &Value) -> Result<Option<Value>> {
    let rows = at(all, list)?.as_array().context("not an array")?;
    Ok(rows.iter().find(|row| row.get(key) == Some(value)).cloned())
}

/// A company's owner, with the console and the command line.
struct Owner<'a> {
    network: &'a Consortium,
    company: &'static str,
    page: Page<'a>,
    /// The series whose invitation was opened last.
    series: &'static str,
}

impl<'a> Owner<'a> {
    fn sign_in(network: &'a Consortium, browser: &'a mut Browser, company: &'static str) -> Result<Self> {
        let console = network.ask(company, "console")?;
        let mut page = browser.open(at(&console, "/url")?.as_str().context("not a string")?)?;
        page.wait_for("#invitations a")?;
        Ok(Self {
            network,
            company,
            page,
            series: "",
        })
    }

    fn ask(&self, line: &str) -> Result<Value> {
        self.network.ask(self.company, line)
    }

    fn consent(&self, series: &str) -> Result<Option<Value>> {
        row(&self.ask("consents")?, "/consents", "name", &series.into())
    }

    fn budget(&self, source: &str) -> Result<Value> {
        row(&self.ask("budget")?, "/budgets", "source", &source.into())?.context("no such budget")
    }

    /// Registers rows whose ids, values and persons follow from the dataset's name.
    fn register(&self, name: &str, population: Option<&str>) -> Result<()> {
        let mut text = format!("id,x0,x1,label{}\n", population.map_or("", |_| ",customer"));
        for index in 0..120 {
            let id = format!("{name}-{index}");
            let [first, second, third, fourth, ..] = *blake3::hash(id.as_bytes()).as_bytes();
            let (sign, label) = if first % 2 == 0 { ("", "yes") } else { ("-", "no") };
            let person = population.map(|_| format!(",of-{id}")).unwrap_or_default();
            text += &format!("{id},{sign}1.{third:03}{first},0.{second:03}{fourth},{label}{person}\n");
        }
        fs::write(self.network.path(&format!("{name}.csv")), text)?;
        let persons = population.map(|name| format!("--person customer --population {name}"));
        let persons = persons.unwrap_or_default();
        self.ask(&format!(
            "data add {name}.csv --name {name} --budget 20 {persons}"
        ))
        .map(drop)
    }

    /// Clicks an element, and waits for the next page.
    fn press(&mut self, selector: &str) -> Result<()> {
        self.page.eval("document.body.id = 'previous'")?;
        self.page.click(selector)?;
        self.page.wait_for("body:not(#previous) > script")
    }

    fn open(&mut self, series: &'static str) -> Result<()> {
        self.series = series;
        self.press("a.brand")?;
        self.page.eval(&format!(
            "[...document.querySelectorAll('#invitations a')].find(link => link.textContent === {series:?}).id = 'invitation'"
        ))?;
        self.press("#invitation")
    }

    fn select(&mut self, field: &str, value: &str) -> Result<()> {
        let script = format!(
            "(field => {{ field.value = {value:?}; field.dispatchEvent(new Event('change', {{ bubbles: true }})); }})\
             (document.querySelector({field:?}))"
        );
        self.page.eval(&script).map(drop)
    }

    /// Previews one value of a field and submits another. That joins nothing, and leads to the other value's preview.
    fn change_after_preview(&mut self, field: &str, previewed: &str, submitted: &str) -> Result<()> {
        self.select(field, previewed)?;
        self.press("#preview")?;
        self.ensure_shows("#join:enabled")?;
        self.ensure_shows("#stale[hidden]")?;
        self.select(field, submitted)?;
        self.ensure_shows("#join:disabled")?;
        self.ensure_shows("#stale:not([hidden])")?;
        // A browser without scripts leaves the button enabled.
        self.page
            .eval("document.getElementById('join').disabled = false")?;
        self.press("#join")?;
        self.page.wait_for_text("#notice", "nothing was joined")?;
        assert_eq!(self.consent(self.series)?, None);
        assert_eq!(self.ask("consents")?.pointer("/approvals/0"), None);
        let shown = self
            .page
            .eval(&format!("document.querySelector({field:?}).value"))?;
        assert_eq!(shown, submitted);
        self.ensure_shows("#join:enabled")
    }

    fn ensure_shows(&mut self, selector: &str) -> Result<()> {
        let count = self.page.count(selector)?;
        ensure!(count == 1, "no {selector} in: {}", self.page.text("main")?);
        Ok(())
    }

    /// Joins on the terms that are shown, and returns the consent.
    fn join(&mut self, mode: &str) -> Result<Value> {
        self.press("#join")?;
        self.ensure_shows("nav a[href$=consents][aria-current]")?;
        let consent = self.consent(self.series)?.context("no consent")?;
        assert_eq!(at(&consent, "/mode")?, mode, "{consent}");
        Ok(consent)
    }

    /// Withdraws the only consent or request on the page, which takes a confirmation.
    fn withdraw(&mut self) -> Result<()> {
        self.ensure_shows("details.confirm:not([open]) button")?;
        self.page.click("details.confirm summary")?;
        self.press("details.confirm button")?;
        self.page.wait_for_text("#notice", "Withdrawn.")
    }
}
