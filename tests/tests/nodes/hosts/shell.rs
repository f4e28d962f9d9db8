//! A shell into which tests type the blocks of a tutorial.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Programs, until};
use rustix::process::{Pid, Signal, kill_process_group};

/// Longest time for one block.
const BLOCK_MAX: Duration = Duration::from_secs(300);
/// What a shell prints when it has run all that was typed, and when a line failed.
const DONE: &str = "=== done ===";
const FAILED: &str = "=== failed:";

/// Bash where the programs of `host` run, with the `built` programs on its path.
pub(super) fn bash(host: &Programs, built: &Programs) -> Command {
    let path = std::env::var("PATH").unwrap_or_default();
    let mut bash = host.leashed(Path::new("/bin/bash"));
    bash.args(["--noprofile", "--norc"])
        .env("PATH", format!("{}:{path}", built.path("").display()));
    bash
}

/// Somebody's shell, and all that was started in it.
pub(super) struct Shell {
    child: Child,
    input: ChildStdin,
    screen: PathBuf,
    /// Where the output of the last block starts.
    offset: usize,
    pub(super) home: PathBuf,
}

impl Shell {
    /// Starts `bash`, which must lead a process group of its own, in `home`.
    pub(super) fn start(bash: &mut Command, home: &Path) -> Result<Self> {
        let screen = home.join("screen");
        let output = File::create(&screen)?;
        bash.current_dir(home).env("HOME", home).stdin(Stdio::piped());
        let mut child = bash.stdout(output.try_clone()?).stderr(output).spawn()?;
        let mut input = child.stdin.take().context("a shell has no input")?;
        writeln!(
            input,
            "trap 'echo \"{FAILED} $BASH_COMMAND\"' ERR; trap 'kill -KILL -- -$$' EXIT"
        )?;
        Ok(Self {
            child,
            input,
            screen,
            offset: 0,
            home: home.to_owned(),
        })
    }

    /// Types a block, and the reply to the prompt of its last line.
    pub(super) fn send(&mut self, block: &str, reply: Option<&str>) -> Result<()> {
        self.offset = fs::read(&self.screen)?.len();
        self.input.write_all(block.as_bytes())?;
        if let Some(reply) = reply {
            writeln!(self.input, "{reply}")?;
        }
        Ok(writeln!(self.input, "echo '{DONE}'")?)
    }

    /// Waits for the end of the block, and returns its output. Meanwhile, `watch` sees the output so far.
    pub(super) fn finish(&mut self, mut watch: impl FnMut(&str) -> Result<()>) -> Result<String> {
        let output = until("the end of a block", BLOCK_MAX, || {
            let output = fs::read(&self.screen)?.split_off(self.offset);
            let output = String::from_utf8_lossy(&output);
            ensure!(!output.contains(FAILED), "a line of the tutorial does not work");
            ensure!(self.child.try_wait()?.is_none(), "a shell ended");
            watch(&output)?;
            Ok(output.split_once(DONE).map(|(output, _)| output.to_owned()))
        });
        output.with_context(|| fs::read_to_string(&self.screen).unwrap_or_default())
    }

    /// [`Shell::send`] and [`Shell::finish`].
    pub(super) fn type_in(&mut self, block: &str, reply: Option<&str>) -> Result<String> {
        self.send(block, reply)?;
        self.finish(|_| Ok(())).with_context(|| block.to_owned())
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        if let Some(group) = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw) {
            let _ = kill_process_group(group, Signal::KILL);
        }
        let _ = self.child.wait();
    }
}
