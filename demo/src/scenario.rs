//! `fieldmark demo`: the whole loop with real processes, from three models to the leaderboard.
//!
//! Three researchers, an operator, two more aggregators and five companies, each with its own data
//! folder, keys and node on loopback. Every step is a `fieldmark` command that a user could type;
//! `--verbose` shows them. What is measured goes to the board, what it took goes to `run.json`.

use std::fmt::Display;
use std::io::{self, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Args;

use crate::Programs;

mod assets;
mod children;
mod customers;
mod figures;
mod folder;
mod interrupt;
mod participants;
mod run;
mod scoreboard;
mod steps;
#[cfg(test)]
mod tests;
mod training;

use children::Children;
use folder::Folder;
use interrupt::Interrupt;
use run::Run;

/// As shells report a program ended by Ctrl-C.
pub const INTERRUPTED: u8 = 130;
const ISOLATION: &str = "FIELDMARK_ISOLATION";

/// How the demo ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    /// It was over.
    Done,
    /// By Ctrl-C in the middle.
    Interrupted,
}

/// What the demo is asked for.
#[derive(Debug, Args)]
pub struct Options {
    /// Exit when the leaderboard is ready, instead of serving its page until Ctrl-C
    #[arg(long)]
    pub exit: bool,
    /// Also print example commands to try on the running nodes
    #[arg(long, conflicts_with = "exit")]
    pub stay: bool,
    /// After the leaderboard, find where a churn model fails, and train a better version
    #[arg(long)]
    pub training: bool,
    /// Address of the pages, such as 0.0.0.0:8080 in a container [default: a free port on loopback]
    #[arg(long, value_name = "IP:PORT", conflicts_with = "exit")]
    pub pages: Option<SocketAddr>,
    /// Random seed for the companies' data
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// Write the output to this new directory [default: a cache directory that each run overwrites]
    #[arg(long, value_name = "DIR")]
    pub keep: Option<PathBuf>,
    /// Print every command that the demo runs
    #[arg(long)]
    pub verbose: bool,
}

/// Runs the demo with the programs in a folder, and serves its page. `usual` is the folder that every run replaces.
///
/// # Errors
/// When a step fails, or the board is not as good as it has to be.
pub fn run(programs: &Path, usual: &Path, options: &Options) -> Result<Ended> {
    let mut programs = Programs::in_folder(programs)?;
    // The models are built into this binary, so they may run on any machine.
    if std::env::var_os(ISOLATION).is_none_or(|chosen| chosen != "full") {
        programs = programs.with_env(ISOLATION, "best-effort");
    }
    if options.verbose {
        programs = programs.traced(|line| say(format_args!("    $ {line}")));
    }
    let interrupt = Interrupt::watch()?;
    let children = Children::adopt()?;
    let result = run_in_folder(&programs, usual, options, &interrupt);
    let left = children.end();
    match result {
        // The demo was over: Ctrl-C ended the serving of its page.
        Ok(()) => left.map(|()| Ended::Done),
        Err(_) if interrupt.came() => Ok(Ended::Interrupted),
        Err(error) => Err(error),
    }
}

fn run_in_folder(programs: &Programs, usual: &Path, options: &Options, interrupt: &Interrupt) -> Result<()> {
    if let Some(address) = options.pages {
        TcpListener::bind(address).with_context(|| {
            format!("cannot serve the pages on {address}; choose another address with --pages")
        })?;
    }
    let folder = match &options.keep {
        Some(folder) => Folder::new(folder)?,
        None => Folder::fresh(usual)?,
    };
    let mut run = Run::begin(programs, &folder, interrupt);
    run.pages = options.pages.map(|address| address.to_string());
    let network = steps::run(&mut run, options.seed, options.training)?;
    say(format_args!(
        "\nboard   {}\npage    {}\nsite    {}\nrun     {}\nlogs    {}\ntotal   {}",
        folder.board_json().display(),
        folder.board_html().display(),
        folder.site().join("index.html").display(),
        folder.run_json().display(),
        folder.logs().display(),
        seconds(run.elapsed())
    ));
    if let Some(conclusion) = &network.conclusion {
        say(format_args!("\n{conclusion}"));
    }
    if options.exit {
        return network.end();
    }
    network.serve(&folder, options.stay, interrupt)
}

/// Prints a line, and goes on where nobody reads it any more.
fn say(line: impl Display) {
    let _ = writeln!(io::stdout(), "{line}");
}

fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}
