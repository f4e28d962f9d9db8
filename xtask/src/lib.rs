//! `cargo xtask`: every command a developer or the CI runs, so that both run the same thing.
//!
//! It owns how the workspace is set up, built, checked and measured. It knows the product only from
//! outside: it starts the built binaries and reads what they print. It builds without RocksDB, libp2p
//! and libtorch, because it has to run before they are there.
#![cfg(target_os = "linux")]
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a developer's command talks to its terminal"
)]

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

mod bench;
mod cache;
mod demo;
mod docs;
mod fuzz;
mod gpu;
mod layers;
mod lint;
mod package;
mod portable;
mod process;
mod release;
mod setup;
mod sim;
mod test;
mod workspace;

use workspace::Workspace;

/// Developer commands of Fieldmark.
#[derive(Debug, Parser)]
#[command(name = "xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Download what the build needs into the user's cache, once for all clones
    Setup(setup::Options),
    /// Run the whole loop with real processes: three models, five companies, one leaderboard
    Demo(fieldmark_demo::scenario::Options),
    /// Build everything and run the fast tests, or with --slow the others
    Test(test::Options),
    /// Check formatting, style, links, layers, features, licences, Python and clippy
    Lint,
    /// Generate the reference pages, and build the manual as a site (needs micromamba)
    Docs(docs::Options),
    /// Check the dependency rules between packages
    Layers,
    /// Run many seeds of a simulation scenario
    Sim(sim::Options),
    /// Fuzz the decoders with mutated inputs
    Fuzz(fuzz::Options),
    /// Try every runtime on this machine's GPU and CPU, and print a table
    Gpu,
    /// Build the Python wheel with all binaries
    Package(package::Options),
    /// Run or rehearse the steps of a release, without its upload
    Release(release::Options),
    /// Run benchmarks against their baselines
    Bench(bench::Options),
}

/// Runs the command on the command line.
pub fn main() -> ExitCode {
    run(Arguments::parse().command).unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}

fn run(command: Command) -> Result<ExitCode> {
    let workspace = Workspace::locate()?;
    match command {
        Command::Setup(options) => setup::run(&workspace, &options).map(|()| ExitCode::SUCCESS),
        Command::Demo(options) => demo::run(&workspace, &options),
        Command::Test(options) => test::run(&workspace, &options),
        Command::Lint => lint::run(&workspace).map(|()| ExitCode::SUCCESS),
        Command::Docs(options) => docs::run(&workspace, &options).map(|()| ExitCode::SUCCESS),
        Command::Layers => layers::run(&workspace).map(|()| ExitCode::SUCCESS),
        Command::Sim(options) => sim::run(&workspace, &options),
        Command::Fuzz(options) => fuzz::run(&workspace, &options),
        Command::Gpu => gpu::run(&workspace),
        Command::Package(options) => package::run(&workspace, &options).map(|_| ExitCode::SUCCESS),
        Command::Release(options) => release::run(&workspace, &options).map(|()| ExitCode::SUCCESS),
        Command::Bench(options) => bench::run(&workspace, &options),
    }
}
