//! One run of a tool in isolation, and the folders that it has.
//!
//! ```text
//! HOME/converting/ID/         entered by nobody else, and locked while it is in use
//! HOME/converting/ID/given/   what the tool reads
//! HOME/converting/ID/work     where it writes
//! ```
//!
//! Folders may hold private records, so those of a killed command are removed by the next one.

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf, absolute};
use std::process::Stdio;
use std::time::Duration;

use fieldmark_supervisor::{FileAccess, Runtime, default_threads};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::Command;

use crate::{RunnerBuilder, place};

/// Longest run of a tool.
const RUN_MAX: Duration = Duration::from_hours(4);
/// Memory of a tool beside that for the model, unless the user allows more.
const MEMORY_BYTES: u64 = 4 << 30;
/// Copies of what it is given that a tool may hold at once: as a graph, as arrays, and in sessions.
const COPIES: u64 = 12;
/// How much of the end of what a tool says is kept.
const WORDS_BYTES: usize = 8 << 10;
/// Longest cause that is repeated.
const CAUSE_CHARACTERS_MAX: usize = 400;

/// A run that failed.
#[derive(Debug, thiserror::Error)]
pub enum JobError {
    /// A file cannot be read or written.
    #[error("{}: cannot read or write", path.display())]
    Io { path: PathBuf, source: std::io::Error },
    /// The runner is not installed.
    #[error("{program} not found: {fix}")]
    Missing { program: &'static str, fix: String },
    /// The tool did not start, or failed. The cause has no control characters.
    #[error("{tool}: {cause}")]
    Tool { tool: &'static str, cause: String },
}

impl JobError {
    fn io(path: &Path) -> impl Fn(std::io::Error) -> Self {
        move |source| Self::Io {
            path: path.to_owned(),
            source,
        }
    }
}

/// A private folder, which is removed with all that is in it when this is dropped.
#[derive(Debug)]
pub struct Scratch {
    folder: TempDir,
    _held: File,
}

impl Scratch {
    /// Creates one below `home`.
    ///
    /// # Errors
    /// [`JobError::Io`].
    pub fn new(home: &Path) -> Result<Self, JobError> {
        let all = absolute(home.join("converting")).map_err(JobError::io(home))?;
        let locked = |folder: &Path| {
            let file = File::open(folder)?;
            file.lock().map(|()| file)
        };
        let made = || {
            fs::create_dir_all(&all)?;
            // Held until the new folder has its own lock, so that nobody takes it for one that was left.
            let _turn = locked(&all)?;
            for entry in fs::read_dir(&all)?.flatten() {
                if File::open(entry.path()).is_ok_and(|folder| folder.try_lock().is_ok()) {
                    // What stays is tried again next time.
                    drop(fs::remove_dir_all(entry.path()));
                }
            }
            let mut private = tempfile::Builder::new();
            private.prefix("").permissions(Permissions::from_mode(0o700));
            let folder = private.tempdir_in(&all)?;
            let held = locked(folder.path())?;
            Ok(Self { folder, _held: held })
        };
        made().map_err(JobError::io(&all))
    }

    /// Where it is.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.folder.path()
    }
}

/// The files of one run.
#[derive(Debug)]
pub struct Job<'b> {
    /// The runners and their limits.
    pub builder: &'b RunnerBuilder,
    scratch: Scratch,
    given_bytes: u64,
}

impl<'b> Job<'b> {
    /// Creates its directories.
    ///
    /// # Errors
    /// [`JobError::Io`].
    pub fn new(builder: &'b RunnerBuilder) -> Result<Self, JobError> {
        let scratch = Scratch::new(&builder.home)?;
        let made = || {
            // Started as root, the tool is another user.
            let is_root = fs::metadata(scratch.path())?.uid() == 0;
            for (name, mode) in [("given", 0o755), ("work", if is_root { 0o777 } else { 0o700 })] {
                let folder = scratch.path().join(name);
                fs::create_dir(&folder)?;
                fs::set_permissions(&folder, Permissions::from_mode(mode))?;
            }
            Ok(())
        };
        made().map_err(JobError::io(scratch.path()))?;
        Ok(Self {
            builder,
            scratch,
            given_bytes: 0,
        })
    }

    pub(crate) fn given(&self) -> PathBuf {
        self.scratch.path().join("given")
    }

    fn work(&self) -> PathBuf {
        self.scratch.path().join("work")
    }

    /// Lets the tool read a file under a name, which may include directories.
    ///
    /// # Errors
    /// [`JobError::Io`].
    pub fn give(&mut self, file: &Path, name: &str) -> Result<(), JobError> {
        let parents = Path::new(name).ancestors().skip(1);
        for directory in parents.map(|parent| self.given().join(parent)) {
            fs::create_dir_all(&directory)
                .and_then(|()| fs::set_permissions(&directory, Permissions::from_mode(0o755)))
                .map_err(JobError::io(&directory))?;
        }
        let shared = place::share(file, &self.given().join(name)).and_then(|()| fs::metadata(file));
        let bytes = shared.map_err(JobError::io(file))?.len();
        self.given_bytes = self.given_bytes.saturating_add(bytes);
        Ok(())
    }

    /// Lets it read these bytes.
    ///
    /// # Errors
    /// [`JobError::Io`].
    pub fn write(&self, name: &str, bytes: &[u8]) -> Result<(), JobError> {
        let path = self.given().join(name);
        fs::write(&path, bytes)
            .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o644)))
            .map_err(JobError::io(&path))
    }

    /// The size of a file that the tool wrote, as a fraction of all files that it was given.
    #[must_use]
    pub fn relative_size(&self, name: &str) -> Option<f64> {
        let written = fs::symlink_metadata(self.work().join(name)).ok()?;
        Some(written.len() as f64 / self.given_bytes as f64)
    }

    /// Copies what the tool, which is gone, has written. A link is not followed.
    ///
    /// # Errors
    /// If the tool did not write the file, or it cannot be copied.
    pub fn take(&self, name: &str, to: &Path) -> Result<(), JobError> {
        let made = self.work().join(name);
        if !fs::symlink_metadata(&made).is_ok_and(|found| found.is_file()) {
            return Err(JobError::Tool {
                tool: "the tool",
                cause: format!("exited without writing {name}"),
            });
        }
        place::copy(&made, to).map_err(JobError::io(to))
    }

    /// Has the runner of a runtime become the tool, and waits for its end.
    ///
    /// # Errors
    /// If the isolation level does not allow it, or the tool fails.
    pub async fn run(
        &self,
        tool: &'static str,
        runtime: &Runtime,
        arguments: &[OsString],
    ) -> Result<(), JobError> {
        let failed = |cause: String| JobError::Tool { tool, cause };
        let unstarted = |error: std::io::Error| failed(format!("failed to start: {error}"));
        let isolation = self.builder.config.isolation_argument(FileAccess::ByName);
        let isolation = isolation.map_err(|cause| failed(format!("not started: {cause}")))?;
        // The socket is the life line: when it closes, however this process ends, the launcher ends the tool.
        let (_ours, theirs) = std::os::unix::net::UnixStream::pair().map_err(unstarted)?;
        let mut child = (self.command(runtime, &isolation)?.args(arguments))
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(unstarted)?;
        let (report, words) = (child.stdout.take(), child.stderr.take());
        let ended = async { tokio::join!(last_words(report), last_words(words), child.wait()) };
        let hours = RUN_MAX.as_secs() / 3600;
        let (report, words, status) = tokio::time::timeout(RUN_MAX, ended)
            .await
            .map_err(|_| failed(format!("timed out after {hours} hours")))?;
        match status.map_err(unstarted)?.success() {
            true => Ok(()),
            false => Err(failed(cause(&report, &words))),
        }
    }

    fn command(&self, runtime: &Runtime, isolation: &str) -> Result<Command, JobError> {
        let config = &self.builder.config;
        let program = runtime.facts().map_or("", |facts| facts.runner);
        let runner = config.runners.get(program).ok_or_else(|| JobError::Missing {
            program,
            fix: "install it next to fieldmark".to_owned(),
        })?;
        let mut allowed = config.limits.clone();
        self.builder.asked.apply(&mut allowed);
        let needed = MEMORY_BYTES.saturating_add(self.given_bytes.saturating_mul(COPIES));
        let threads = self.builder.asked.threads.unwrap_or_else(default_threads);
        let mut command = Command::new(&config.launcher);
        command
            .current_dir("/")
            .args(["run", isolation, "--"])
            .arg(runner)
            .arg(format!(
                "--memory-bytes-max={}",
                needed.max(allowed.memory_bytes_max)
            ))
            .arg(format!("--threads={threads}"))
            .args([option("package", &self.given()), option("work", &self.work())]);
        Ok(command)
    }
}

/// `--NAME=PATH`
#[must_use]
pub fn option(name: &str, path: &Path) -> OsString {
    let mut option = OsString::from(format!("--{name}="));
    option.push(path);
    option
}

/// The end of what is said, which is untrusted.
async fn last_words(words: Option<impl AsyncRead + Unpin>) -> String {
    let Some(mut words) = words else {
        return String::new();
    };
    let (mut chunk, mut kept) = (vec![0; 4096], Vec::new());
    while let Ok(count @ 1..) = words.read(&mut chunk).await {
        kept.extend(chunk.iter().take(count));
        kept.drain(..kept.len().saturating_sub(WORDS_BYTES));
    }
    let plain = |c: char| if c.is_control() && c != '\n' { ' ' } else { c };
    String::from_utf8_lossy(&kept).chars().map(plain).collect()
}

/// Why a tool failed, of the launcher's report and the tool's last words.
fn cause(report: &str, words: &str) -> String {
    // llama-quantize says why, and then that it failed.
    let why = words
        .lines()
        .find_map(|line| line.split_once("failed to quantize: "));
    let last = words.lines().rfind(|line| !line.trim().is_empty());
    let said = why.map(|(_, why)| why).or(last).unwrap_or("no error output");
    let said: String = said.trim().chars().take(CAUSE_CHARACTERS_MAX).collect();
    match report.lines().find(|line| line.starts_with("signal ")) {
        Some(signal) => format!("crashed or ran out of memory ({signal}); last output: {said}"),
        None => said,
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_supervisor::SupervisorConfig;

    use super::*;
    use crate::python::Interpreter;

    #[test]
    fn what_a_killed_command_left_is_removed_and_what_is_in_use_stays() {
        let home = tempfile::tempdir().unwrap();
        let used = Scratch::new(home.path()).unwrap();
        let left = home.path().join("converting/left/given");
        fs::create_dir_all(&left).unwrap();
        let next = Scratch::new(home.path()).unwrap();
        assert!(used.path().is_dir() && !left.exists());
        assert_eq!(fs::metadata(next.path()).unwrap().mode() & 0o777, 0o700);
        drop((used, next));
        assert_eq!(fs::read_dir(home.path().join("converting")).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn a_tool_reads_what_it_is_given_and_writes_to_its_own_folder_alone() {
        let home = tempfile::tempdir().unwrap();
        let builder = RunnerBuilder::new(home.path(), SupervisorConfig::beside_current_exe().unwrap());
        if !builder.config.sandbox.level().confines(FileAccess::ByName) {
            return fieldmark_skip::skip("this machine has no Landlock");
        }
        let (mut job, own) = (Job::new(&builder).unwrap(), home.path().join("own"));
        fs::write(&own, "weights").unwrap();
        job.give(&own, "model").unwrap();
        let script = format!(
            "import os, socket\n\
             model = os.path.join(os.path.dirname(__file__), 'model')\n\
             for attempt in [lambda: open({own:?}), lambda: open(model, 'a'), socket.socket]:\n\
             \ttry: attempt()\n\
             \texcept OSError: continue\n\
             \traise SystemExit(f'not refused: {{attempt}}')\n\
             open('result', 'w').write(open(model).read().upper())\n"
        );
        job.write("tool.py", script.as_bytes()).unwrap();
        let interpreter = Interpreter::find(&builder.python).unwrap();
        let arguments = [
            "--entry=tool.py".into(),
            option("interpreter", &interpreter.executable),
            option("environment", &job.given()),
        ];
        job.run("it", &Runtime::Python, &arguments).await.unwrap();
        let result = home.path().join("result");
        job.take("result", &result).unwrap();
        assert_eq!(fs::read_to_string(result).unwrap(), "WEIGHTS");
        assert!(job.take("other", &own).is_err());
    }

    #[tokio::test]
    async fn the_cause_is_bounded_and_plain() {
        let loud = format!("{}\nValueError: \x1b[2Jno\n\n", "x".repeat(1 << 20));
        let words = last_words(Some(loud.as_bytes())).await;
        assert_eq!(cause("runner 7\nexit 1\n", &words), "ValueError:  [2Jno");
        assert!(cause("signal 11\n", "").contains("signal 11"));
        let llama = "llama_model_quantize: failed to quantize: no such tensor\nmain: failed\n";
        assert_eq!(cause("", llama), "no such tensor");
    }
}
