//! `docs/tutorials/pilot.md`, typed as printed into the shells of six hosts.
//!
//! The operator is behind nginx. Everybody else reaches only Squid, which needs a password and inspects TLS, and the companies are
//! ordinary users who cannot create namespaces. The test does what the page leaves to people: it passes on invites, approves in
//! Chromium, and waits for the series. `pilot/check.py` then compares the results with scikit-learn.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Browser, Host, Hosts, Policy, Programs, Proxies, or_skip, prepared, user_cache};

use super::shell::{Shell, bash};

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs");
const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/nodes/hosts/pilot");
const COMPANIES: [&str; 3] = ["acme", "globex", "initech"];

/// A code block. Its first line is a comment that names the parties who type it.
struct Block<'p> {
    parties: Vec<&'p str>,
    text: &'p str,
}

impl<'p> Block<'p> {
    /// Every block of the page: one that cannot be typed is an error.
    fn all(page: &'p str) -> Result<Vec<Self>> {
        let parse = |fenced: &'p str| {
            let text = fenced.strip_prefix("sh\n")?;
            let parties = text.lines().next()?.strip_prefix("# ")?.split(", ").collect();
            Some(Self { parties, text })
        };
        let fenced = page.split("```").skip(1).step_by(2);
        fenced
            .map(|text| parse(text).with_context(|| format!("nobody types {text}")))
            .collect()
    }

    fn commands(&self) -> impl Iterator<Item = &'p str> + use<'p> {
        self.text.lines().filter(|line| line.starts_with("fieldmark "))
    }
}

fn check_command_counts(blocks: &[Block<'_>]) -> Result<()> {
    let commands = |party: &str| -> Vec<&str> {
        let own = blocks.iter().filter(|block| block.parties.contains(&party));
        own.flat_map(Block::commands).collect()
    };
    ensure!(
        commands("north").len() == 2,
        "the aggregator types {:?}",
        commands("north")
    );
    for typed in COMPANIES.map(commands) {
        let report = typed
            .iter()
            .position(|line| line.starts_with("fieldmark challenge join"));
        ensure!(
            report == Some(2),
            "a company must report with its third command: {typed:?}"
        );
    }
    Ok(())
}

/// The words of the complete lines of some output.
fn words(output: &str) -> impl Iterator<Item = &str> {
    let (lines, _) = output.rsplit_once('\n').unwrap_or_default();
    lines.split_whitespace()
}

/// The data-protection officer, with a browser on the company's host.
struct Approver {
    browser: Browser,
    token: Option<String>,
    approved: BTreeSet<String>,
}

impl Approver {
    /// Keeps the token that a command printed, and approves the requests whose addresses it printed.
    fn read(&mut self, output: &str) -> Result<()> {
        for word in words(output) {
            if word.starts_with("approver-") {
                self.token = Some(word.to_owned());
            } else if word.contains("/console/requests/") && self.approved.insert(word.to_owned()) {
                self.approve(word)?;
            }
        }
        Ok(())
    }

    fn approve(&mut self, address: &str) -> Result<()> {
        const TOKEN: &str = "input[type=password]";
        const APPROVE: &str = "button[value=approve]";
        let mut page = self.browser.open(address)?;
        page.wait_for(&format!("{TOKEN}, {APPROVE}"))?;
        if page.count(TOKEN)? > 0 {
            page.type_text(TOKEN, self.token.as_deref().context("no token was printed")?)?;
            page.press("Enter")?;
        }
        page.wait_for(APPROVE)?;
        println!("--- the approver reads\n{}", page.text("main")?);
        page.click(APPROVE)?;
        page.wait_until("the decision", |page| Ok(page.count(APPROVE)? == 0))
    }
}

/// The terminals of the parties, and what passes between them.
struct Parties<'p> {
    shells: BTreeMap<&'p str, Shell>,
    /// Unused invites, by recipient.
    invites: BTreeMap<&'p str, String>,
    approver: Approver,
    started: Instant,
}

impl<'p> Parties<'p> {
    fn shell(&mut self, party: &str) -> Result<&mut Shell> {
        self.shells
            .get_mut(party)
            .with_context(|| format!("{party} has no terminal"))
    }

    /// Types a block into all its terminals at once.
    fn type_in(&mut self, block: &Block<'p>) -> Result<()> {
        println!("=== after {} s\n{}", self.started.elapsed().as_secs(), block.text);
        let prompts = block.commands().any(|line| line.starts_with("fieldmark join"));
        for party in &block.parties {
            let invite = prompts
                .then(|| self.invites.remove(party).context("no invite was sent"))
                .transpose()?;
            self.shell(party)?.send(block.text, invite.as_deref())?;
        }
        for party in &block.parties {
            let shell = self.shells.get_mut(party).context("no terminal")?;
            let output = shell.finish(|output| self.approver.read(output))?;
            println!("--- {party}\n{output}");
            let recipients = block
                .commands()
                .filter(|line| line.starts_with("fieldmark invite"));
            let recipients = recipients.filter_map(|line| line.split_once("--for ")?.1.split(' ').next());
            let invites = words(&output).filter(|word| word.starts_with("fieldmark://"));
            self.invites.extend(recipients.zip(invites.map(str::to_owned)));
        }
        Ok(())
    }

    /// Runs a script of the test in some terminals. It is typed, because a company may be unable to read the file.
    fn run(&mut self, parties: &[&str], script: &str) -> Result<()> {
        let script = fs::read_to_string(format!("{SCRIPTS}/{script}"))?;
        parties
            .iter()
            .try_for_each(|party| self.shell(party)?.type_in(&script, None).map(drop))
    }
}

/// A company's shell, in which only the variables of the proxy are set.
fn ordinary_user(host: &Host, user: u32, programs: &Programs, proxies: &Proxies<'_>) -> Result<Command> {
    let mut shell = host.command("unshare");
    shell
        .args([
            "--mount",
            "sh",
            "-e",
            &format!("{SCRIPTS}/ordinary-user.sh"),
            &user.to_string(),
        ])
        .arg(programs.path(""))
        .arg(option_env!("FIELDMARK_ONNXRUNTIME").context("run `cargo xtask setup`")?)
        .env_clear()
        .env("HTTPS_PROXY", proxies.proxy_url(host))
        .env("SSL_CERT_FILE", proxies.path("company-ca.pem"))
        .process_group(0);
    Ok(shell)
}

/// The vendor's host reaches no package index, so the converter's environment is installed from outside, and kept between runs.
fn install_converter(programs: &Programs, vendor: &Path) -> Result<()> {
    let (environments, scratch) = (user_cache()?.join("environments"), tempfile::tempdir()?);
    fs::create_dir_all(&environments)?;
    symlink(environments, vendor.join("node/environments"))?;
    symlink(user_cache()?, scratch.path().join("fieldmark"))?;
    let mut import = programs.fieldmark();
    import.env("XDG_CACHE_HOME", scratch.path());
    import.args(["--home", "node", "import", "--from", "fraud-a.joblib"]);
    let output = import
        .arg(scratch.path().join("package"))
        .current_dir(vendor)
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

#[test]
#[ignore = "slow: several hosts"]
fn the_pilot_tutorial_works_as_printed() -> Result<()> {
    let page = fs::read_to_string(format!("{DOCS}/tutorials/pilot.md"))?;
    let blocks = Block::all(&page)?;
    check_command_counts(&blocks)?;
    let (programs, started) = (Programs::beside_this_test()?, Instant::now());
    let (Some(packages), Some(hosts)) = (
        prepared("FIELDMARK_MODULE"),
        or_skip(Hosts::behind_a_proxy(&programs, 5)),
    ) else {
        return Ok(());
    };
    let [lab, _, north, modelco, acme, globex, initech] = hosts.first()?;
    let Some(browser) = Browser::launch(globex.programs())? else {
        return Ok(());
    };
    let (proxies, folder) = (Proxies::start(&hosts, Policy::Inspect)?, tempfile::tempdir()?);
    symlink(DOCS, folder.path().join("docs"))?;
    let mut python = bash(&programs, &programs);
    python
        .env("PYTHONPATH", packages)
        .env_remove("PYTHONDONTWRITEBYTECODE");
    python.env("PYTHONPYCACHEPREFIX", user_cache()?.join("pycache"));
    let mut parties = Parties {
        shells: [("once", Shell::start(&mut python, folder.path())?)].into(),
        invites: BTreeMap::new(),
        approver: Approver {
            browser,
            token: None,
            approved: BTreeSet::new(),
        },
        started,
    };
    let (samples, blocks) = blocks.split_first().context("the page has no commands")?;
    parties.type_in(samples)?;
    for (party, mut command) in [
        ("lab", bash(lab.programs(), &programs)),
        ("north", bash(&proxies.programs(north), &programs)),
        ("modelco", bash(&proxies.programs(modelco), &programs)),
        ("acme", ordinary_user(acme, 61_001, &programs, &proxies)?),
        ("globex", ordinary_user(globex, 61_002, &programs, &proxies)?),
        ("initech", ordinary_user(initech, 61_003, &programs, &proxies)?),
    ] {
        let home = folder.path().join("pilot").join(party);
        parties.shells.insert(party, Shell::start(&mut command, &home)?);
    }
    let mut typed = 1;
    for block in blocks {
        if block.text.contains("fieldmark import") {
            install_converter(&programs, &parties.shell("modelco")?.home)?;
        } else if block.text.contains("--trend") {
            parties.run(&COMPANIES, "company.sh")?;
        } else if block.parties.contains(&"lab") && block.text.contains("kill ") {
            parties.run(&["lab"], "operator.sh")?;
        }
        parties.type_in(block)?;
        typed += 1;
    }
    ensure!(2 * typed == page.matches("```").count(), "a block was skipped");
    ensure!(parties.invites.is_empty(), "an invite was not needed");
    let check = format!(
        "python3 '{SCRIPTS}/check.py' pilot '{}'\n",
        proxies.path("squid-access.log").display()
    );
    println!("{}", parties.shell("once")?.type_in(&check, None)?);
    Ok(())
}
