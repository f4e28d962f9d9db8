//! `cargo xtask test`: builds the binaries that tests start, then runs the fast tests, the slow ones or both.
//!
//! A slow test has the attribute `#[ignore = "slow: REASON"]`, which both test runners understand. Only slow tests get downloads.
//!
//! The fast tests reuse the demo's build, which has no libtorch. The slow tests need the full build, which optimises more packages.
//!
//! A test whose prerequisite is missing records a skip (`fieldmark-skip`). The last line counts those. With `CI=true` a skip
//! fails the run, unless the test needs `../shared` and that directory does not exist, or is in the group [`root`].

use std::collections::BTreeSet;
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::process::{Command, ExitCode, ExitStatus};
use std::time::Duration;
use std::{env, fs, thread};

use anyhow::{Context as _, Result};
use clap::Args;
use clap::builder::FalseyValueParser;
use fieldmark_skip::SKIPS;

use crate::demo;
use crate::layers::{self, RUNNER};
use crate::process::{self, Stages, seconds};
use crate::setup;
use crate::setup::language_models;
use crate::setup::packages::{ARROW, CLIENTS, MLFLOW, MODULE, OLDEST_TRANSFORMERS, TRANSFORMERS, VERIFIER};
use crate::workspace::{Binaries, DEMO_PROFILE, FEATURES, PROGRAMS, Workspace};

mod root;

/// How many tests nextest and `cargo test` run at a time.
const THREADS: [&str; 2] = ["NEXTEST_TEST_THREADS", "RUST_TEST_THREADS"];
/// The maintainers' directory with datasets and the data of released versions, which is not part of the repository.
const SHARED: &str = "../shared";
/// The fast tests that need the full build, one name per line.
const LIBTORCH_TESTS: &str = include_str!("../libtorch-tests.txt");
/// The tests of what other architectures refuse, as parts of their names.
const X86_64_TESTS: &str = include_str!("../x86-64-tests.txt");
const TIME_BOUNDS: &str = "FIELDMARK_TIME_BOUNDS";

/// What `cargo xtask test` is asked for.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct Options {
    /// Build and test this package alone; several can be named
    #[arg(long = "package", short, value_name = "NAME")]
    packages: Vec<String>,
    /// Run the slow tests instead: real servers, browsers, several hosts, stored data (downloads 3.4 GB once)
    #[arg(long)]
    slow: bool,
    /// Run both the fast and the slow tests
    #[arg(long, conflicts_with = "slow")]
    all: bool,
    /// Run the fast tests in the slow tests' build instead of the demo's, including those that need libtorch (downloads 530 MB once)
    #[arg(long, env = "FIELDMARK_FULL_BUILD", value_parser = FalseyValueParser::new())]
    full_build: bool,
    /// Only download and build
    #[arg(long)]
    no_run: bool,
    /// Also lint, in the CPU time that the tests leave idle
    #[arg(long, conflicts_with = "no_run")]
    lint: bool,
    /// Run the tests that need root through sudo [default: with CI=true, if sudo asks for no password]
    #[arg(long, conflicts_with = "no_run")]
    sudo: bool,
    /// Passed on to the test runner (`cargo nextest run` where installed, else `cargo test`)
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

impl Options {
    fn reuses_demo(&self) -> bool {
        // The two flags select the library of `FEATURES`, which depends on libtorch.
        let mut words = self.packages.iter().chain(&self.arguments);
        let needs_libtorch = words.any(|word| [RUNNER, "--lib", "--all-targets"].contains(&word.as_str()));
        !(self.full_build || self.slow || self.all || needs_libtorch)
    }
}

/// Sets up, builds and runs the tests; ends with the runner's exit code.
///
/// # Errors
/// When the setup or the build fails, or the runner cannot be started.
pub(crate) fn run(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    let stages = Stages::start();
    stages.stage("setup", || match options.reuses_demo() {
        true => setup::ensure_without_libtorch(workspace),
        false => setup::ensure(workspace),
    })?;
    let everything = options.packages.is_empty();
    let mut variables = Vec::new();
    if everything || layers::starts_programs(workspace, &options.packages)? {
        // Downloads leave the CPU to the compiler.
        let (prepared, built) = thread::scope(|scope| {
            let prepared = scope.spawn(|| match options.slow || options.all {
                true => stages.stage("downloads", || prepare(workspace)),
                false => Ok(Vec::new()),
            });
            let built = stages.stage("build", || build(workspace, options));
            (
                prepared.join().unwrap_or_else(|panic| resume_unwind(panic)),
                built,
            )
        });
        built?;
        variables = prepared?;
    }
    let tests = |options: &Options| {
        let mut tests = command(workspace, options);
        tests.envs(variables.iter().cloned());
        tests
    };
    if options.no_run {
        return process::status(&mut tests(options)).map(exit_code);
    }
    if everything && (options.slow || options.all) && options.arguments.is_empty() {
        let mut documentation = workspace.cargo();
        documentation.args(["test", "--workspace", "--doc", "--quiet"]);
        stages.stage("doctests", || process::run(&mut documentation))?;
    }
    let lint = options.lint.then(|| thread::spawn(lint_at_low_priority));
    let (mut ended, mut skips) = stages.stage("tests", || with_skips(tests(options)))?;
    let is_ci = env::var_os("CI").is_some_and(|value| value == "true");
    let group = root::take_group(&mut skips);
    if !group.is_empty() && (options.sudo || is_ci && root::has_sudo()) {
        let again = Options {
            arguments: [&["--".to_owned(), "--exact".to_owned()], group.as_slice()].concat(),
            full_build: !options.reuses_demo(),
            ..options.clone()
        };
        let (as_root, more) =
            stages.stage("group root", || with_skips(root::through_sudo(tests(&again))?))?;
        ended = if ended.success() { as_root } else { ended };
        skips += &more;
    } else {
        eprint!("{}", root::not_run(&group));
    }
    let lacks_shared = !workspace.root().join(SHARED).exists();
    let may_skip = |line: &str| !is_ci || lacks_shared && line.contains(SHARED);
    let (report, code) = outcome(ended, &skips, may_skip);
    if options.reuses_demo() {
        eprintln!("== tests that need libtorch were left out; --full-build runs them too");
    }
    eprintln!("{report}, in {}", seconds(stages.elapsed()));
    if let Some(lint) = lint {
        stages.stage("rest of the lints", || {
            lint.join().unwrap_or_else(|panic| resume_unwind(panic))
        })?;
    }
    Ok(code)
}

/// Runs tests, and returns how they ended and the skips that they recorded.
fn with_skips(mut tests: Command) -> Result<(ExitStatus, String)> {
    // In /tmp itself, Linux may forbid even root to append to another user's file.
    let folder = tempfile::tempdir().context("cannot create a temporary directory")?;
    let skips = folder.path().join("skips");
    fs::write(&skips, "")?;
    let ended = process::status(tests.env(SKIPS, &skips))?;
    Ok((ended, fs::read_to_string(skips)?))
}

/// Builds the programs, together with the tests if all packages are tested.
fn build(workspace: &Workspace, options: &Options) -> Result<Binaries> {
    let mut targets = PROGRAMS.to_vec();
    targets.extend(options.packages.is_empty().then_some("--tests"));
    if !options.reuses_demo() {
        return workspace.build(&targets);
    }
    targets.extend([demo::FEATURES, "--exclude", RUNNER]);
    workspace.for_demo().build(&targets)
}

fn listed(tests: &'static str) -> impl Iterator<Item = &'static str> {
    tests
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Runs `cargo xtask lint` so that it delays no test.
///
/// Linux shares the CPU between sessions before it looks at priorities, and every model runner is a session. The lints therefore
/// get a session of their own, with the lowest weight.
fn lint_at_low_priority() -> Result<()> {
    const SCRIPT: &str = "echo 19 2>/dev/null >/proc/self/autogroup; exec nice -n 19 \"$0\" lint";
    // The test runner should get Cargo's lock first. Otherwise it waits for clippy, which only costs time.
    thread::sleep(Duration::from_secs(20));
    let xtask = env::args_os().next().context("the path of xtask is unknown")?;
    process::run(
        Command::new("setsid")
            .args(["--wait", "sh", "-c", SCRIPT])
            .arg(xtask),
    )
}

/// The test runner's command.
fn command(workspace: &Workspace, options: &Options) -> Command {
    let mut tests = workspace.cargo();
    match process::find_in_path("cargo-nextest") {
        Some(_) => tests.args(["nextest", "run"]),
        None => tests.arg("test"),
    };
    if options.reuses_demo() {
        // Cargo does not pass an option before the subcommand on to nextest.
        tests.args(["--config", DEMO_PROFILE, demo::FEATURES]);
    }
    if options.packages.is_empty() {
        tests.arg("--workspace");
        if options.reuses_demo() {
            tests.args(["--exclude", RUNNER]);
        }
    } else {
        let packages = options.packages.iter().map(String::as_str).chain([FEATURES]);
        tests.args(packages.flat_map(|name| ["--package", name]));
    }
    let mode = if options.no_run {
        "--no-run"
    } else {
        "--no-fail-fast"
    };
    tests.args([mode, "--tests"]).args(&options.arguments);
    tests.args(options.arguments.iter().all(|word| word != "--").then_some("--"));
    tests.args(options.slow.then_some("--ignored"));
    tests.args(options.all.then_some("--include-ignored"));
    if options.reuses_demo() {
        tests.args(listed(LIBTORCH_TESTS).flat_map(|name| ["--skip", name]));
    }
    if !cfg!(target_arch = "x86_64") {
        tests.args(listed(X86_64_TESTS).flat_map(|name| ["--skip", name]));
    }
    // Fast tests spend about a third of their time waiting for timers, and slow tests half.
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let threads = if options.slow || options.all {
        2 * cores
    } else {
        cores + cores / 2
    };
    for variable in THREADS
        .into_iter()
        .filter(|variable| env::var_os(variable).is_none())
    {
        tests.env(variable, threads.to_string());
    }
    // The tests' models are in this repository, so they may run at any isolation level.
    tests.env("FIELDMARK_ISOLATION", "best-effort");
    // Their records are not private, so checked graphs are also tested where their time bounds are not measured.
    if env::var_os(TIME_BOUNDS).is_none() {
        tests.env(TIME_BOUNDS, "assumed");
    }
    tests
}

/// Downloads what slow tests run besides the workspace's binaries, and returns the variables by which they find it.
fn prepare(workspace: &Workspace) -> Result<Vec<(&'static str, PathBuf)>> {
    let mut variables = language_models::variables()?;
    for packages in [
        ARROW,
        CLIENTS,
        MLFLOW,
        MODULE,
        OLDEST_TRANSFORMERS,
        TRANSFORMERS,
        VERIFIER,
    ] {
        variables.push((packages.variable, packages.ensure(workspace)?));
    }
    Ok(variables)
}

/// The closing lines and the exit code, given the recorded skips.
fn outcome(ended: ExitStatus, skips: &str, may_skip: impl Fn(&str) -> bool) -> (String, ExitCode) {
    let lines: BTreeSet<&str> = skips.lines().collect();
    let tests: BTreeSet<&str> = lines.iter().filter_map(|line| line.split(": ").next()).collect();
    let (verdict, code) = match ended.success() {
        true if !lines.iter().all(|line| may_skip(line)) => {
            ("failed, because CI allows no skips", ExitCode::FAILURE)
        }
        true => ("passed", ExitCode::SUCCESS),
        false => ("failed", exit_code(ended)),
    };
    let listed: String = lines.iter().map(|line| format!("SKIPPED {line}\n")).collect();
    (
        format!("{listed}== tests {verdict}: {} skipped", tests.len()),
        code,
    )
}

fn exit_code(ended: ExitStatus) -> ExitCode {
    match ended.code().map(u8::try_from) {
        Some(Ok(code)) => ExitCode::from(code),
        _ => ExitCode::FAILURE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_demos_build_leaves_tests_out() {
        let arguments = |change: fn(&mut Options)| {
            let mut options = Options::default();
            change(&mut options);
            process::describe(&command(&Workspace::locate().unwrap(), &options))
        };
        for word in [DEMO_PROFILE, "--exclude", "--skip a_model_cannot_read_a_file"] {
            assert!(arguments(|_| ()).contains(word));
            assert!(!arguments(|options| options.full_build = true).contains(word));
            assert!(!arguments(|options| options.all = true).contains(word));
            assert!(!arguments(|options| options.packages.push(RUNNER.into())).contains(word));
        }
    }

    #[test]
    fn the_runners_exit_code_is_kept() {
        let ended = Command::new("sh").args(["-c", "exit 101"]).status().unwrap();
        assert_eq!(
            format!("{:?}", exit_code(ended)),
            format!("{:?}", ExitCode::from(101))
        );
    }

    #[test]
    fn a_skipped_test_is_counted_once_and_fails_ci() {
        let passed = Command::new("true").status().unwrap();
        let skips = "export::page: no npm\nexport::page: no Chromium\nhosts::reach: no namespaces\n";
        let (report, code) = outcome(passed, skips, |_| true);
        assert!(report.contains("SKIPPED export::page: no Chromium"), "{report}");
        assert!(report.ends_with("\n== tests passed: 2 skipped"), "{report}");
        assert_eq!(code, ExitCode::SUCCESS);
        assert_eq!(outcome(passed, skips, |_| false).1, ExitCode::FAILURE);
        assert_eq!(
            outcome(passed, skips, |line| line.contains("npm")).1,
            ExitCode::FAILURE
        );
        assert_eq!(
            outcome(passed, "", |_| false),
            ("== tests passed: 0 skipped".to_owned(), ExitCode::SUCCESS)
        );
    }

    #[test]
    fn a_runner_that_was_killed_has_failed() {
        let ended = Command::new("sh").args(["-c", "kill -9 $$"]).status().unwrap();
        assert_eq!(
            format!("{:?}", exit_code(ended)),
            format!("{:?}", ExitCode::FAILURE)
        );
    }
}
