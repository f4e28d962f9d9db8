//! The steps of the demo, in order.

use std::io::IsTerminal as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use serde_json::Value;

use super::assets;
use super::figures::Figures;
use super::folder::Folder;
use super::interrupt::Interrupt;
use super::participants::{COMMITTEE, COMPANIES, FIELD, IMAGES, OPERATOR, RESEARCHERS, TRAINING, everyone};
use super::run::Run;
use super::scoreboard::{Scoreboard, Widths};
use super::{say, training};
use crate::node::is;
use crate::{Digits, Nodes, PAUSE, People, SLICES, Spec, together, until};

/// Name of the challenge.
const CHALLENGE: &str = "digits-in-the-field";
/// Version of the trained releases.
const VERSION: &str = "1.0.0";
/// Name of each company's dataset.
const DATASET: &str = "digits";
/// How long models and people may take until the operator's node knows them.
const PLAN_MAX: Duration = Duration::from_secs(60);
/// ε of each company's filter: what its data may ever cost.
const BUDGET: &str = "8";
/// ε of the challenge. Two models lose 25 to 30 points on the 112 eights, and each sum by class has noise of 6.6 records, so more
/// than 99.9% of runs have a finding. At ε = 2, only 79% would.
const EPSILON: f64 = 4.0;

/// Everyone with their nodes, once the board is there.
#[derive(Debug)]
pub(super) struct Network {
    people: People,
    nodes: Nodes,
    board: Scoreboard,
    /// What the demo ends with: the largest finding, or after a campaign its finding and the verdicts on the new version.
    pub(super) conclusion: Option<String>,
}

/// Runs every step up to the board, and checks it; with `training` a campaign follows.
pub(super) fn run(run: &mut Run<'_>, seed: u64, training: bool) -> Result<Network> {
    let companies = COMPANIES.map(|company| company.name).join(", ");
    let what = format!("{} held-out images are split among {companies}", FIELD.len());
    run.phase("deal", &what, |run| deal(run, seed))?;
    let what = format!(
        "{} data directories with keys, all trusting one committee (fieldmark init, trust add)",
        everyone().len()
    );
    let people = run.phase("init", &what, init)?;
    let nodes = run.phase(
        "start",
        "one node each, on loopback (fieldmark node run)",
        |run| start(run, &people),
    )?;
    run.phase(
        "publish",
        &format!(
            "logistic regression, MLP and CNN, trained on {} other images (fieldmark publish)",
            TRAINING.len()
        ),
        |run| publish(run, &people),
    )?;
    run.phase(
        "datasets",
        "five views of every image, kept private (fieldmark data views, add)",
        |run| add_datasets(run, &people),
    )?;
    let expected = run.phase(
        "plan",
        "estimate the precision of the challenge (fieldmark challenge plan)",
        |run| plan(run, &people),
    )?;
    run.phase(
        "open",
        "the operator signs the challenge (fieldmark challenge create)",
        |run| open(run, &people),
    )?;
    run.phase("join", "the companies join (fieldmark challenge join)", |run| {
        join(run, &people)
    })?;
    run.phase(
        "window",
        "models are pulled and evaluated, reports verified, noise added, shares revealed",
        |run| window(run, &nodes),
    )?;
    let board = run.phase(
        "boards",
        "every node computes the leaderboard (fieldmark leaderboard)",
        |run| boards(run, &people),
    )?;
    let mut network = Network {
        conclusion: board.finding(),
        people,
        nodes,
        board,
    };
    network.report(run, seed, expected)?;
    if training {
        if let Some(finding) = &network.conclusion {
            say(format_args!("\n{finding}"));
        }
        say("\nThe images are too few to measure a fix privately, so training uses a table model.\n");
        network.conclusion = Some(training::run(run, &network.people, seed)?);
    }
    Ok(network)
}

fn deal(run: &Run<'_>, seed: u64) -> Result<()> {
    assets::write(&run.folder.assets())?;
    let digits = run.folder.assets().join(assets::IMAGES);
    let hands = Digits::read(&digits)?.deal(FIELD, COMPANIES.len(), IMAGES, seed)?;
    for (company, hand) in COMPANIES.iter().zip(hands) {
        hand.write(&run.folder.private().join(format!("{}.clean.csv", company.name)))?;
    }
    Ok(())
}

fn init(run: &Run<'_>) -> Result<People> {
    let people = People::init(run.programs, &run.folder.nodes(), &everyone())?;
    people.trust(&COMMITTEE)?;
    Ok(people)
}

fn start(run: &Run<'_>, people: &People) -> Result<Nodes> {
    let nodes = Nodes::start_with_pages(people, &run.folder.logs(), run.pages.clone())?;
    let slowest = nodes
        .iter()
        .map(|(_, ready)| ready.after)
        .max()
        .unwrap_or_default();
    run.tell(&format!(
        "{} nodes, each ready within {} ms",
        nodes.iter().count(),
        slowest.as_millis()
    ));
    Ok(nodes)
}

fn publish(run: &Run<'_>, people: &People) -> Result<()> {
    together(&RESEARCHERS, |(name, model)| {
        let folder = run.folder.assets().join(model);
        people.named(name)?.ask(&["publish", &folder.to_string_lossy()])
    })
    .map(|_| ())
}

fn add_datasets(run: &Run<'_>, people: &People) -> Result<()> {
    together(&COMPANIES, |company| {
        let one = people.named(company.name)?;
        let views = run.views(one, company.severities)?;
        let add = ["data", "add", &views, "--name", DATASET];
        one.ask(&[&add[..], &["--budget", BUDGET, "--delta", "1e-6"]].concat())
    })
    .map(|_| ())
}

/// Writes the challenge and says what to expect of it.
fn plan(run: &Run<'_>, people: &People) -> Result<Widths> {
    let path = run.folder.challenge();
    let spec = spec(people)?;
    Folder::write(&path, &format!("conditions = true\n{}", spec.to_toml()))?;
    // Whom it names may be on their way here.
    let (operator, path) = (people.named(OPERATOR)?, path.to_string_lossy());
    let plan = until(
        "the plan of a challenge with known models and participants",
        PLAN_MAX,
        || {
            let answer = operator.run(&["challenge", "plan", &path])?;
            (answer.code == Some(0)).then(|| answer.json()).transpose()
        },
    )?;
    let expected = Widths::expected(&plan, u64::from(spec.reports_expected))?;
    run.tell(&format!(
        "expected half-widths of 95% confidence intervals: {expected}"
    ));
    Ok(expected)
}

fn spec(people: &People) -> Result<Spec> {
    Ok(Spec {
        name: CHALLENGE.to_owned(),
        models: RESEARCHERS
            .iter()
            .map(|(_, model)| format!("digits-{model}@{VERSION}"))
            .collect(),
        committee: people.identities(&COMMITTEE)?,
        eligible: people.identities(&COMPANIES.map(|company| company.name))?,
        epsilon: EPSILON,
        records_max: 260,
        window_seconds: 60,
        min_batch: 4,
        reports_expected: 5,
        replicate_groups: 1,
    })
}

/// Signs the challenge, as soon as the releases and the aggregators' certificates are known here.
fn open(run: &Run<'_>, people: &People) -> Result<()> {
    let path = run.folder.challenge();
    run.ask_until_found(
        people.named(OPERATOR)?,
        &["challenge", "create", &path.to_string_lossy()],
    )?;
    run.tell(&format!(
        "{CHALLENGE}: {} slices, ε {EPSILON}, five reports or 60 s",
        SLICES.len()
    ));
    Ok(())
}

fn join(run: &Run<'_>, people: &People) -> Result<()> {
    together(&COMPANIES, |company| {
        let one = people.named(company.name)?;
        run.ask_until_found(one, &["challenge", "show", CHALLENGE])?;
        one.ask(&["challenge", "join", CHALLENGE, "--dataset", DATASET])
    })
    .map(|_| ())
}

/// Follows the window from the operator's node until its batch is released.
fn window(run: &Run<'_>, nodes: &Nodes) -> Result<()> {
    let (leader, _) = nodes.of(OPERATOR)?;
    let mut before = String::new();
    run.until("the committee to release the results", || {
        if let Some(failed) = failed_contribution(nodes)? {
            bail!("{failed}");
        }
        let Some((phase, reports)) = last_batch(&leader.events()?) else {
            return Ok(None);
        };
        let now = format!("{phase}, {reports} of {} reports", COMPANIES.len());
        if now != before {
            run.tell(&now);
            before = now;
        }
        match phase.as_str() {
            "released" => Ok(Some(())),
            "aborted" | "void" | "disagreement" => bail!("the batch ended as {phase}"),
            _ => Ok(None),
        }
    })
}

/// Phase and reports in the last event about a batch.
fn last_batch(events: &[Value]) -> Option<(String, u64)> {
    let batch = events.iter().rev().find(|event| is(event, "event", "batch"))?;
    Some((
        batch.get("phase")?.as_str()?.to_owned(),
        batch.get("reports")?.as_u64()?,
    ))
}

/// What a company's node says about a report that it cannot send.
fn failed_contribution(nodes: &Nodes) -> Result<Option<String>> {
    for (node, _) in nodes.iter() {
        let events = node.events()?;
        let failed = |event: &&Value| is(event, "event", "contribution") && is(event, "state", "failed");
        if let Some(event) = events.iter().find(failed) {
            let detail = event.get("detail").and_then(Value::as_str).unwrap_or_default();
            return Ok(Some(format!("{} did not send a report: {detail}", node.name)));
        }
    }
    Ok(None)
}

/// Takes the board from every node, and the page from a company's, which has the models to time them.
fn boards(run: &Run<'_>, people: &People) -> Result<Scoreboard> {
    let board = run.board(people, CHALLENGE)?;
    Folder::write(&run.folder.board_json(), &board)?;
    let page = run.folder.board_html().to_string_lossy().into_owned();
    let [company, ..] = &COMPANIES;
    people
        .named(company.name)?
        .ask(&["leaderboard", CHALLENGE, "--speed", "--html", &page])?;
    run.tell(&format!(
        "{} nodes computed an identical leaderboard ({} bytes)",
        people.all().len(),
        board.len()
    ));
    let site = run.folder.site().to_string_lossy().into_owned();
    people.named(OPERATOR)?.ask(&["site", &site])?;
    run.tell("the operator wrote a static website with the proof (fieldmark site)");
    Scoreboard::parse(&board)
}

/// What to try on the nodes that run, in another terminal.
fn next_steps(folder: &Folder) -> String {
    let [(researcher, _), ..] = &RESEARCHERS;
    let [company, ..] = &COMPANIES;
    let proof = folder.site().join(CHALLENGE).join("board.proof");
    let proof = proof.display();
    let of = |name: &str| format!("export FIELDMARK_DATA={}", folder.nodes().join(name).display());
    format!(
        "to try in another terminal:\n\n\
         as {researcher}, a researcher\n  {}\n  \
         fieldmark subscribe digits-logistic --history\n  \
         fieldmark issue open digits-logistic --title 'Blurred sevens are read as ones' --slice blur\n\n\
         as {}, a company\n  {}\n  \
         fieldmark evaluate digits-cnn digits-mlp --dataset {DATASET}\n  \
         fieldmark budget\n\n\
         as {OPERATOR}, the operator\n  {}\n  \
         fieldmark leaderboard {CHALLENGE}\n  \
         fieldmark challenge next {CHALLENGE}\n\n\
         as anyone, without a node\n  \
         fieldmark verify {proof}",
        of(researcher),
        company.name,
        of(company.name),
        of(OPERATOR),
    )
}

/// Shows a page to somebody who sits before this machine.
fn open_in_browser(address: &str) {
    let has_screen = ["DISPLAY", "WAYLAND_DISPLAY"]
        .iter()
        .any(|name| std::env::var_os(name).is_some());
    if has_screen && std::io::stdout().is_terminal() {
        // The address is on the screen too, so it does not matter whether this works.
        let _ = Command::new("xdg-open")
            .arg(address)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
    }
}

impl Network {
    /// Prints what came out and what it took, writes the figures, and checks the board's precision.
    fn report(&self, run: &Run<'_>, seed: u64, expected: Widths) -> Result<()> {
        let board = &self.board;
        say(format_args!("\n{board}"));
        let figures = Figures::collect(run, seed, self.people.all(), expected, board.widths()?)?;
        say(format_args!("{figures}"));
        Folder::write(&run.folder.run_json(), &figures.to_json(run.folder)?)?;
        board.check(COMPANIES.len(), RESEARCHERS.len())?;
        board.widths()?.check()
    }

    /// Serves the pages until Ctrl-C, and with `stay` says what there is to try meanwhile.
    pub(super) fn serve(mut self, folder: &Folder, stay: bool, interrupt: &Interrupt) -> Result<()> {
        let pages = self
            .nodes
            .of(OPERATOR)?
            .1
            .pages
            .clone()
            .context("the operator's node does not serve web pages")?;
        // A browser cannot open the address that stands for all interfaces.
        let pages = pages.replace("0.0.0.0:", "127.0.0.1:").replace("[::]:", "[::1]:");
        let leaderboard = format!("http://{pages}/challenges/{}", self.board.challenge);
        say(format_args!(
            "\nserving http://{pages}/ until Ctrl-C; the leaderboard is at {leaderboard}"
        ));
        open_in_browser(&leaderboard);
        if stay {
            say(format_args!("\n{}", next_steps(folder)));
        }
        while !interrupt.came() {
            self.nodes.check()?;
            std::thread::sleep(PAUSE * 4);
        }
        self.nodes.stop()
    }

    /// Ends every node.
    pub(super) fn end(self) -> Result<()> {
        self.nodes.stop()
    }
}
