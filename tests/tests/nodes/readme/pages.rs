//! A newcomer on the README's network, who knows only what its pages print, and types it into a terminal.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Browser, FileServer, Page, Programs, answer, prepared, until, user_cache};
use serde_json::Value;

use super::{CLONE, Network};

const LIMIT: Duration = Duration::from_secs(600);
/// Runs its argument in a terminal, at which every question is answered with yes.
const AT_A_TERMINAL: &str =
    r#"while sleep 1; do echo y; done | script --quiet --return --command "$1" /dev/null"#;
/// Where a page has commands.
const CODE: &str = "main code:not(.card code)";
/// Printed commands that a member is refused, each with its reason.
const REFUSALS: [(&str, &str); 1] = [("fieldmark node run", "another node is running")];

struct Visit {
    programs: Programs,
    packages: PathBuf,
    root: PathBuf,
    url: String,
    /// The newcomer's web server.
    website: FileServer,
    /// The printed commands that went otherwise than expected, with their output.
    failures: RefCell<Vec<String>>,
}

impl Visit {
    /// Starts the network. The newcomer has a model, two files of customers, and no data directory.
    fn start(scratch: &Path, packages: PathBuf) -> Result<Self> {
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        fs::create_dir_all(scratch.join("www/.well-known"))?;
        let visit = Self {
            programs: Programs::beside_this_test()?,
            packages,
            failures: RefCell::default(),
            root: scratch.join("churn"),
            url: format!("http://127.0.0.1:{port}"),
            website: FileServer::start(&scratch.join("www"))?,
        };
        let root = visit.root.display();
        visit.shell(
            "..",
            &format!(
                "python3 {CLONE}/docs/examples/network.py start {root} --port {port} && cd {root} && mkdir newcomer && \
                 cp researcher/churn.joblib initech/customers.csv acme/sample.csv acme/own.joblib newcomer"
            ),
        )?;
        Ok(visit)
    }

    /// Whether a line succeeded in a party's directory, and what it printed.
    fn attempt(&self, party: &str, arguments: &[&str]) -> Result<(bool, String)> {
        let directory = match party {
            ".." => self.root.parent().context("no parent")?.to_owned(),
            party => self.root.join(party),
        };
        let path = std::env::var("PATH").unwrap_or_default();
        let mut bash = self.programs.leashed(Path::new("/bin/bash"));
        bash.arg("-c")
            .args(arguments)
            .current_dir(&directory)
            .env("PATH", format!("{}:{path}", self.programs.path("").display()))
            .env("FIELDMARK_DATA", directory.join("node"))
            .env(
                "PYTHONPATH",
                format!("{CLONE}/python:{}", self.packages.display()),
            )
            .env("PYTHONPYCACHEPREFIX", user_cache()?.join("pycache"));
        let output = answer(&self.programs, bash, LIMIT)?;
        Ok((output.code == Some(0), output.stdout + &output.stderr))
    }

    fn shell(&self, party: &str, line: &str) -> Result<String> {
        let (succeeded, text) = self.attempt(party, &[line])?;
        ensure!(succeeded, "{party}: {line}: {text}");
        Ok(text)
    }

    fn json(&self, party: &str, command: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.shell(
            party,
            &format!("fieldmark --json {command} 2>/dev/null"),
        )?)?)
    }

    /// A printed command with the newcomer's own values for its words in capitals.
    fn filled(&self, printed: &str) -> String {
        let domain = self
            .website
            .origin()
            .replace("http://127.0.0.1", "newcomer.localhost");
        let is_challenge = printed.starts_with("fieldmark challenge");
        let value = |(before, word)| match (before, word) {
            ("--name", "NAME") => "newcomer",
            (_, "DOMAIN") => domain.as_str(),
            (_, "FILE") if is_challenge => "sample.csv",
            (_, "FILE") => "customers.csv",
            ("--dataset", "NAME") => "customers",
            ("new", "NAME") => "churn-race",
            (_, "NAME.toml") => "churn-race.toml",
            (_, "MODEL") if printed.contains(" submit ") => "own",
            (_, "MODEL") => "churn",
            (_, "MODEL_FILE") => "churn.joblib",
            (_, "LICENCE") => "mit",
            (_, "…") => "Text",
            (_, word) => word,
        };
        let words = Vec::from_iter(printed.split(' '));
        let before = [""].into_iter().chain(words.iter().copied());
        Vec::from_iter(before.zip(words.iter().copied()).map(value)).join(" ")
    }

    /// Types a printed command. It must succeed, or be refused for the expected reason.
    fn enter(&self, printed: &str) -> Result<()> {
        let line = self.filled(printed);
        if printed.starts_with("fieldmark challenge submit") {
            self.shell("newcomer", "fieldmark publish own.joblib --license mit")?;
        }
        let (succeeded, text) = self.attempt("newcomer", &[AT_A_TERMINAL, "bash", &line])?;
        let refusal = REFUSALS.iter().find(|(command, _)| printed.starts_with(command));
        if !refusal.map_or(succeeded, |(_, reason)| !succeeded && text.contains(reason)) {
            self.failures.borrow_mut().push(format!("{line}: {text}"));
        }
        if printed.starts_with("fieldmark join") {
            // The converter's environment is kept between runs.
            let environments = user_cache()?.join("environments");
            fs::create_dir_all(&environments)?;
            self.shell(
                "newcomer",
                &format!("ln -sfT '{}' node/environments", environments.display()),
            )?;
        }
        if printed.starts_with("fieldmark admission request") {
            self.prove_domain(&line)?;
        }
        Ok(())
    }

    /// Serves the line that a request for admission prints, and repeats the request until it is approved.
    fn prove_domain(&self, line: &str) -> Result<()> {
        let request = || self.json("newcomer", line.trim_start_matches("fieldmark "));
        let file = self
            .root
            .with_file_name("www/.well-known/fieldmark-admission.txt");
        fs::write(file, request()?["file"].as_str().context("no proof")?)?;
        until("the newcomer is admitted", LIMIT, || {
            Ok((request()?["state"] == "approved").then_some(()))
        })
    }

    /// Has two more companies join, once they know the series.
    fn others_join(&self, show: &str, join: &str) -> Result<()> {
        for company in ["acme", "globex"] {
            let knows = || {
                Ok(self
                    .attempt(company, &[&format!("fieldmark {show}")])?
                    .0
                    .then_some(()))
            };
            until("the series arrives", LIMIT, knows)?;
            self.json(company, join)?;
        }
        Ok(())
    }

    /// Waits until the pages have a release's result, and returns it.
    fn result_of(&self, release: &str) -> Result<Value> {
        until("the result is released", LIMIT, || {
            let shown = self.json("lab", &format!("show {release}")).unwrap_or_default();
            Ok(shown["results"].get(0).cloned())
        })
    }

    /// Opens a list, until it links to this text, and follows the link.
    fn follow(&self, page: &mut Page<'_>, list: &str, name: &str) -> Result<()> {
        until("the list has the entry", LIMIT, || {
            page.goto(&self.url)?;
            page.click(&format!("header nav a[href='{list}']"))?;
            page.wait_for("ul.entries")?;
            Ok(page
                .texts(".entries h2 a")?
                .iter()
                .any(|own| own == name)
                .then_some(()))
        })?;
        page.click(".entries h2 a")?;
        page.wait_for_text("h1", name)
    }

    /// Visits every page that the front page leads to, on a phone's screen, and types each command that is new.
    fn enter_all(&self, page: &mut Page<'_>, entered: &mut BTreeSet<String>) -> Result<()> {
        const LINKS: &str = "[...document.querySelectorAll('a[href^=\"/\"]')].map(link => link.pathname)";
        let readme = fs::read_to_string(format!("{CLONE}/README.md"))?;
        let mut paths = vec!["/".to_owned()];
        let mut at = 0;
        while let Some(path) = paths.get(at) {
            page.goto(&format!("{}{path}", self.url))?;
            page.ensure_fits()?;
            let (code, blocks) = (page.texts(CODE)?, page.texts("pre.commands code")?);
            let proof = page
                .attribute("a[download='board.proof']", "href")
                .unwrap_or_default();
            for link in serde_json::from_value::<Vec<String>>(page.eval(LINKS)?)? {
                if !link.contains('.') && !paths.contains(&link) {
                    paths.push(link);
                }
            }
            let has_result = proof.is_some();
            if let Some(proof) = proof {
                self.shell(
                    "newcomer",
                    &format!("curl --fail --silent --remote-name {}{proof}", self.url),
                )?;
            }
            let is_command = |text: &&String| text.starts_with("fieldmark ") || blocks.contains(text);
            let new = code
                .iter()
                .filter(is_command)
                // The page says that this one needs a result.
                .filter(|text| has_result || !text.ends_with("--own"))
                .filter(|text| entered.insert(text.to_string()));
            self.enter_together(&Vec::from_iter(new), &blocks, &readme)?;
            at += 1;
        }
        Ok(())
    }

    /// Types the new commands of one page. Some need others beside them, and the README's own test covers the installation.
    fn enter_together(&self, commands: &[&String], all: &[String], readme: &str) -> Result<()> {
        for line in commands {
            match line.split(' ').take(2).collect::<Vec<_>>()[..] {
                ["cargo" | "pip", _] | ["python3", "-m"] => {
                    ensure!(readme.contains(*line), "the README lacks {line}")
                }
                ["fieldmark", "serve"] => {
                    let request = all
                        .iter()
                        .find(|line| line.starts_with("curl"))
                        .context("no request for the server")?;
                    let script = format!(
                        "{line} & trap 'kill $!; wait' EXIT; until curl --fail --silent 127.0.0.1:8000/v2/health/ready; do kill -0 $! || exit; sleep 1; done; \
                         {request} --fail"
                    );
                    self.shell("newcomer", &script)?;
                }
                ["curl" | "import", _] => {}
                _ if line.starts_with("print(") => {
                    fs::write(
                        self.root.join("newcomer/predict.py"),
                        format!("import fieldmark, pandas\n{line}"),
                    )?;
                    self.shell("newcomer", "python3 predict.py")?;
                }
                _ => self.enter(line)?,
            }
        }
        Ok(())
    }
}

/// Runs a test with a new network, and a browser on its front page.
fn visiting(test: impl FnOnce(&Visit, &mut Page<'_>) -> Result<()>) -> Result<()> {
    let browser = Browser::launch(&Programs::beside_this_test()?)?;
    let Some((packages, mut browser)) = prepared("FIELDMARK_MODULE").zip(browser) else {
        return Ok(());
    };
    let scratch = tempfile::tempdir()?;
    let root = scratch.path().join("churn");
    let _network = Network(&root);
    let visit = Visit::start(scratch.path(), packages)?;
    let outcome = test(&visit, &mut browser.open(&visit.url)?);
    let failures = visit.failures.take();
    ensure!(failures.is_empty(), "{failures:#?}, and then {outcome:?}");
    outcome
}

#[test]
#[ignore = "slow: seven nodes and a browser"]
fn a_newcomer_gets_from_the_front_page_to_a_report_that_is_counted() -> Result<()> {
    visiting(|visit, page| {
        ensure!(page.text("h1")? == "open-models" && page.text(".parties")?.contains("north"));
        let printed = page.texts("pre.commands code")?;
        let command = |start: &str| {
            printed
                .iter()
                .find(|line| line.starts_with(start))
                .context(format!("no {start}"))
        };
        let join = command("fieldmark join")?;
        ensure!(
            *join == format!("fieldmark join {} --name NAME --start", visit.url),
            "{join}"
        );
        visit.enter(join)?;
        visit.enter(command("fieldmark admission request")?)?;

        let environments = user_cache()?.join("environments");
        let researcher = format!(
            "fieldmark join {} --name researcher --start --yes && ln -s '{}' node/ && fieldmark publish churn.joblib --license mit && \
             fieldmark feedback create churn",
            visit.url,
            environments.display()
        );
        visit.shell("researcher", &researcher)?;
        visit.follow(page, "/challenges", "churn-in-use")?;
        let steps = page.texts(".directions code")?;
        ensure!(
            steps.len() == 3 && steps[..2] == [join.clone(), command("fieldmark admission request")?.clone()],
            "{steps:?}"
        );
        visit.enter(&steps[2])?;

        // Only three companies report, so the newcomer is one of them.
        visit.others_join(
            "challenge show churn-in-use",
            "feedback join churn-in-use --dataset customers.csv",
        )?;
        let result = visit.result_of("churn")?;
        ensure!(result["evidence"]["leaderboard"]["contributors"] == 3, "{result}");
        page.reload()?;
        page.wait_for_text(".overview", "of 3 companies")
    })
}

#[test]
#[ignore = "slow: six nodes, a campaign and a browser"]
fn every_command_on_every_page_works_or_is_refused_as_expected() -> Result<()> {
    visiting(|visit, page| {
        let mut entered = BTreeSet::new();
        page.resize(390, 800)?;
        // The pages of the empty network have the newcomer publish a model, and create a series, a challenge and a campaign.
        visit.enter_all(page, &mut entered)?;
        visit.follow(page, "/campaigns", "churn-improved")?;
        visit.enter_all(page, &mut entered)?;

        visit.others_join(
            "challenge show churn-in-use",
            "feedback join churn-in-use --dataset customers.csv --budget 6",
        )?;
        visit.result_of("churn@1.0.0")?;
        visit.others_join(
            "campaign show churn-improved",
            "campaign join churn-improved --dataset customers",
        )?;
        visit.json("lab", "campaign show churn-improved --wait")?;
        visit.result_of("churn@1.1.0")?;
        visit.enter_all(page, &mut entered)?;

        for command in [
            "feedback join",
            "challenge join",
            "challenge submit",
            "campaign join",
            "campaign verify",
            "verify",
            "serve",
        ] {
            let start = format!("fieldmark {command} ");
            ensure!(
                entered.iter().any(|line| line.starts_with(&start)),
                "no {command} in {entered:?}"
            );
        }
        page.goto(&format!("{}/models/churn@1.1.0", visit.url))?;
        ensure!(
            page.text("main")?
                .matches("is significantly better than churn@1.0.0")
                .count()
                == 1
        );
        ensure!(page.count("figure.changes circle.before")? >= 3);
        page.goto(&format!("{}/challenges/churn-in-use-v1", visit.url))?;
        ensure!(page.text("h1")? == "churn-in-use-v1" && page.count("#join")? == 0);
        let verdicts = "[...document.querySelectorAll('[aria-labelledby=differences] table')].map(table => table.getBoundingClientRect().right <= innerWidth)";
        ensure!(page.eval(verdicts)? == serde_json::json!([true]));
        page.goto(&format!("{}/?text=newcomer/churn@1.0.0", visit.url))?;
        ensure!(page.text(".entries h2")?.starts_with("churn@1.0.0"));
        Ok(())
    })
}
