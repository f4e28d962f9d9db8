//! Commands that Fieldmark prints as advice, copied from its output into a shell. `cli/src/args/tests/advice.rs` checks that none
//! is missing here. All paths contain a space.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{CommandOutput, Programs, answer, prepared, skip, until, user_cache};

/// Where `cargo xtask test` has installed pandas.
const MODULE: &str = "FIELDMARK_MODULE";
const COMMAND_MAX: Duration = Duration::from_secs(180);

const SAVE_TABLES: &str = r#"
import pandas
table = pandas.DataFrame({"id": list("abcd"), "size": [1.5, 2.5, 3.5, 4.5], "label": ["cat", "dog", "cat", "dog"]})
table.to_json("my files/a.json")
table.to_json("my files/b.jsonl", orient="records", lines=True)
table.to_pickle("my files/c.pkl")
table.to_stata("my files/d.dta", write_index=False)
"#;

/// A shell in an empty directory, with `fieldmark` on its `PATH`.
struct Terminal {
    programs: Programs,
    folder: tempfile::TempDir,
    packages: PathBuf,
}

impl Terminal {
    fn new(packages: PathBuf) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        fs::create_dir(folder.path().join("my files"))?;
        Ok(Self {
            programs: Programs::beside_this_test()?,
            folder,
            packages,
        })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn command(&self, line: &str) -> Result<Command> {
        let inherited = std::env::var_os("PATH").unwrap_or_default();
        let path = std::iter::once(self.programs.path("")).chain(std::env::split_paths(&inherited));
        let mut shell = self.programs.leashed(Path::new("/bin/sh"));
        shell
            .args(["-c", line])
            .current_dir(&self.folder)
            .env("PATH", std::env::join_paths(path)?)
            .env("FIELDMARK_DATA", self.path("my files/data"))
            .env("PYTHONPATH", &self.packages)
            .env_remove("PYTHONDONTWRITEBYTECODE")
            .env("PYTHONPYCACHEPREFIX", user_cache()?.join("pycache"))
            .env("no_proxy", "*");
        Ok(shell)
    }

    fn run(&self, line: &str) -> Result<CommandOutput> {
        answer(&self.programs, self.command(line)?, COMMAND_MAX)?.success()
    }

    /// The command that starts with `start` in the error of a failing one.
    fn advice(&self, failing: &str, start: &str) -> Result<String> {
        let output = answer(&self.programs, self.command(failing)?, COMMAND_MAX)?;
        ensure!(output.code != Some(0), "{output:?}");
        printed(&output.stderr, start)
    }

    fn python(&self, script: &str) -> Result<()> {
        fs::write(self.path("script.py"), script)?;
        self.run("python3 script.py").map(drop)
    }

    /// Imports a small ONNX classifier as `my files/model`.
    fn import(&self) -> Result<CommandOutput> {
        let model = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/exports/flowers/model.onnx");
        self.run(&format!("fieldmark import --from '{model}' 'my files/model'"))
    }
}

/// The command that starts with `start`, up to a backtick or the end of its line.
fn printed(text: &str, start: &str) -> Result<String> {
    let rest = text.find(start).and_then(|at| text.get(at..));
    let command = rest.and_then(|rest| rest.split(['`', '\n']).next());
    Ok(command
        .with_context(|| format!("no `{start}` in {text}"))?
        .to_owned())
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn tables_are_converted_as_printed() -> Result<()> {
    let Some(packages) = prepared(MODULE) else {
        return Ok(());
    };
    let terminal = Terminal::new(packages)?;
    terminal.python(SAVE_TABLES)?;
    terminal.run("fieldmark data check 'my files/b.jsonl'")?;
    for file in ["a.json", "c.pkl", "d.dta"] {
        let check = format!("fieldmark data check 'my files/{file}'");
        terminal.run(&terminal.advice(&check, "python3 -c")?)?;
        let converted = terminal
            .path("my files")
            .join(file)
            .with_extension("converted.csv");
        let expected = "id,size,label\na,1.5,cat\nb,2.5,dog\nc,3.5,cat\nd,4.5,dog\n";
        assert_eq!(fs::read_to_string(&converted)?, expected, "{file}");
        terminal.run(&format!("fieldmark data check '{}' --id id", converted.display()))?;
    }
    Ok(())
}

#[test]
fn a_usage_error_does_not_ask_for_the_data_directory_of_the_environment() -> Result<()> {
    let usage = Terminal::new(PathBuf::new())?.advice("fieldmark challenge stop", "Usage:")?;
    ensure!(usage.contains("--reason") && !usage.contains("--home"), "{usage}");
    Ok(())
}

#[test]
fn the_next_step_after_import_succeeds() -> Result<()> {
    let terminal = Terminal::new(PathBuf::new())?;
    terminal
        .run(&printed(&terminal.import()?.stdout, "fieldmark check")?)
        .map(drop)
}

#[test]
#[ignore = "slow: starts many processes"]
fn the_next_steps_after_join_succeed() -> Result<()> {
    let terminal = Terminal::new(PathBuf::new())?;
    let local = "--listen /ip4/127.0.0.1/udp/0/quic-v1 --api 127.0.0.1:0 --no-mdns";
    terminal.run("fieldmark init --name lab")?;
    let _lab = Background::start(&terminal, &format!("fieldmark node run {local}"))?;
    let invite = until("an invite", COMMAND_MAX, || {
        Ok(terminal.run("fieldmark invite").ok())
    })?;
    let join = format!(
        "fieldmark join '{}' --name acme --home 'my files/acme'",
        invite.stdout.trim()
    );
    let next = terminal.run(&join)?.stdout;
    let _acme = Background::start(
        &terminal,
        &format!("{} {local}", printed(&next, "fieldmark node run")?),
    )?;
    let search = printed(&next, "fieldmark search")?;
    until("the search to succeed", COMMAND_MAX, || {
        Ok(terminal.run(&search).ok())
    })
    .map(drop)
}

#[test]
fn file_problems_are_fixed_as_printed() -> Result<()> {
    let terminal = Terminal::new(PathBuf::new())?;
    terminal.run("fieldmark init --name acme")?;
    fs::set_permissions(
        terminal.path("my files/data/node.key"),
        Permissions::from_mode(0o644),
    )?;
    terminal.run(&terminal.advice("fieldmark identity show", "chmod ")?)?;
    terminal.run("fieldmark identity show")?;

    terminal.import()?;
    fs::rename(terminal.path("my files/model/model.onnx"), terminal.path("blob"))?;
    symlink(terminal.path("blob"), terminal.path("my files/model/model.onnx"))?;
    let copy = terminal.advice("fieldmark check 'my files/model'", "cp ")?;
    terminal.run(&copy.replace("DIR", "'my files/model'").replace("NEW", "copy"))?;
    terminal.run("fieldmark check copy").map(drop)
}

#[test]
#[ignore = "slow: needs curl"]
fn the_request_that_serve_suggests_succeeds() -> Result<()> {
    let terminal = Terminal::new(PathBuf::new())?;
    if terminal.run("curl --version").is_err() {
        skip("curl not found");
        return Ok(());
    }
    terminal.import()?;
    let serve = "fieldmark serve 'my files/model' --http 127.0.0.1:0 --grpc 127.0.0.1:0";
    let _server = Background::start(&terminal, serve)?;
    let request = until("the server to start", COMMAND_MAX, || {
        let log = fs::read_to_string(terminal.path("log"))?;
        Ok(printed(&log, "curl ").ok().filter(|_| log.contains("Ctrl-C")))
    })?;
    let response = terminal.run(&request)?.json()?;
    ensure!(response.pointer("/predictions/0").is_some(), "{response}");
    Ok(())
}

/// A command that runs until this is dropped. Its output goes to the file `log`.
struct Background(std::process::Child);

impl Background {
    fn start(terminal: &Terminal, line: &str) -> Result<Self> {
        let log = File::options()
            .create(true)
            .append(true)
            .open(terminal.path("log"))?;
        let mut command = terminal.command(&format!("exec {line}"))?;
        Ok(Self(command.stdout(log.try_clone()?).stderr(log).spawn()?))
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
