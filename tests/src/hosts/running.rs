//! A node started as the guides start it, with `fieldmark node run` and no word about addresses: it chooses where it
//! listens, and others have to find it there.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, Signal, kill_process_group};

use crate::{Participant, until};

/// A node is ready in a fraction of a second; this is for a machine that is busy with other things.
const READY_MAX: Duration = Duration::from_secs(30);
/// Lines of a node's log that an error message repeats.
const LOG_LINES_MAX: usize = 12;

/// A node with default settings, in the host of its owner. Killed when dropped.
#[derive(Debug)]
pub struct Running {
    name: String,
    child: Child,
    log: PathBuf,
}

impl Running {
    /// Starts a participant's node and waits until it serves. Its log is `node.log` in the data folder; it ends with the
    /// calling thread at the latest.
    ///
    /// # Errors
    /// When it ends instead; the message repeats its last words.
    pub fn start(participant: &Participant) -> Result<Self> {
        Self::start_with(participant, &[])
    }

    /// The same with options of `node run`.
    ///
    /// # Errors
    /// As [`Running::start`].
    pub fn start_with(participant: &Participant, options: &[&str]) -> Result<Self> {
        let mut command = participant.command(&[&["node", "run"], options].concat());
        let (events, log) = (
            participant.data.with_extension("jsonl"),
            participant.data.with_extension("log"),
        );
        let create =
            |path: &PathBuf| File::create(path).with_context(|| format!("cannot write {}", path.display()));
        command
            .stdin(Stdio::null())
            .stdout(create(&events)?)
            .stderr(create(&log)?);
        let mut node = Self {
            name: participant.name.clone(),
            child: command.spawn().context("cannot start a node")?,
            log,
        };
        until(
            &format!("{}'s node to be ready", node.name.clone()),
            READY_MAX,
            || {
                if let Some(ended) = node.child.try_wait()? {
                    bail!("{}'s node ended ({ended})\n{}", node.name, node.last_words());
                }
                let told = fs::read_to_string(&events)?;
                Ok(told.contains(r#""event":"ready""#).then_some(()))
            },
        )?;
        Ok(node)
    }

    /// Kills it as if the power had failed.
    pub fn kill(self) {
        drop(self);
    }

    /// The last lines of its log.
    #[must_use]
    pub fn last_words(&self) -> String {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        lines
            .get(lines.len().saturating_sub(LOG_LINES_MAX)..)
            .unwrap_or_default()
            .join("\n")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Once it was waited for, its id may be another process's.
        if matches!(self.child.try_wait(), Ok(None)) {
            if let Some(group) = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw) {
                let _ = kill_process_group(group, Signal::KILL);
            }
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}
