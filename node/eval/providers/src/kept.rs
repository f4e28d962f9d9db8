//! The response cache: files that only their owner can read.
//!
//! A file has one line of JSON per response, appended by a single write as it arrives, so that two commands can write at the same time.
//! A line that a crash left incomplete is skipped. Prompts are stored only as hashes.
//!
//! | file | holds | lifetime |
//! | --- | --- | --- |
//! | `MODEL.jsonl` | responses of weights with a known digest | until the cache is cleared |
//! | `RUN-WRITER.resume.jsonl` | responses of one command from weights without a digest | until that run succeeds, at most a week |
//!
//! A command holds a lock on its resume files. One without a lock therefore belongs to an interrupted run.

use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use blake3::Hash;
use fieldmark_prompts::{Question, Reply};
use serde::{Deserialize, Serialize};

/// Part of every file name's hash. It changes whenever the same question becomes a different request.
const FORMAT: &str = "fieldmark response cache 2";
const RESUME: &str = ".resume.jsonl";
/// How long an interrupted run can be resumed.
const RESUME_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);

/// A response, and how its request differed from the question.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The token limit; `u32::MAX` for none.
    pub(crate) limit: u32,
    /// Parameters that the model refused.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) omitted: Vec<String>,
    pub(crate) reply: Reply,
    /// Whether this command received it.
    #[serde(skip)]
    pub(crate) is_new: bool,
}

/// A line of a file.
#[derive(Serialize, Deserialize)]
struct Line {
    question: String,
    entry: Entry,
}

/// The cached responses of one model.
#[derive(Debug)]
pub struct Kept {
    file: File,
    entries: HashMap<Hash, Vec<Entry>>,
    /// Resume files, with the handles that hold their locks.
    temporary: Vec<(PathBuf, File)>,
}

/// What was removed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Forgotten {
    pub answers: u64,
    pub bytes: u64,
}

impl Kept {
    /// Opens the responses of weights that `identity` identifies. Those of earlier commands are loaded if `reuses`.
    pub(crate) fn permanent(folder: &Path, identity: &str, reuses: bool) -> io::Result<Self> {
        let mut kept = Self::create(folder, &format!("{}.jsonl", stem(identity)))?;
        let mut text = Vec::new();
        kept.file.read_to_end(&mut text)?;
        if text.last().is_some_and(|last| *last != b'\n') {
            kept.file.write_all(b"\n")?;
        }
        if reuses {
            kept.load(&text);
        }
        Ok(kept)
    }

    /// Starts a resume file. What interrupted commands left of the same `run` is loaded if `reuses`, and otherwise removed.
    pub(crate) fn resumable(folder: &Path, run: &str, reuses: bool) -> io::Result<Self> {
        let (stem, now) = (stem(run), UNIX_EPOCH.elapsed().unwrap_or_default());
        let own = format!("{stem}-{}-{}{RESUME}", now.as_nanos(), std::process::id());
        let mut kept = Self::create(folder, &own)?;
        // On a file system without locks, running commands look interrupted, and their responses are as good.
        let _ = kept.file.try_lock();
        kept.temporary.push((folder.join(&own), kept.file.try_clone()?));
        let names = fs::read_dir(folder)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let mut names: Vec<String> = names
            .filter(|name| name.ends_with(RESUME) && *name != own)
            .collect();
        names.sort_unstable();
        for name in names {
            let (path, is_this_run) = (folder.join(&name), name.starts_with(&stem));
            let age = fs::metadata(&path)
                .and_then(|file| file.modified())
                .map(|time| time.elapsed());
            let is_expired = matches!(age, Ok(Ok(age)) if age > RESUME_MAX);
            let Some(file) = (is_this_run || is_expired).then(|| claim(&path)).flatten() else {
                continue;
            };
            if is_expired || !reuses {
                let _ = fs::remove_file(&path);
            } else if let Ok(text) = fs::read(&path) {
                kept.load(&text);
                kept.temporary.push((path, file));
            }
        }
        Ok(kept)
    }

    fn create(folder: &Path, name: &str) -> io::Result<Self> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        let file = OpenOptions::new()
            .read(true)
            .append(true)
            .create(true)
            .mode(0o600)
            .open(folder.join(name))?;
        Ok(Self {
            file,
            entries: HashMap::new(),
            temporary: Vec::new(),
        })
    }

    fn load(&mut self, text: &[u8]) {
        let lines = text.split(|byte| *byte == b'\n');
        for line in lines.filter_map(|line| serde_json::from_slice::<Line>(line).ok()) {
            if let Ok(key) = Hash::from_hex(&line.question) {
                self.entries.entry(key).or_default().push(line.entry);
            }
        }
    }

    /// The responses to the question with this [`key`], the oldest first.
    pub(crate) fn entries(&self, key: &Hash) -> &[Entry] {
        self.entries.get(key).map_or(&[], Vec::as_slice)
    }

    /// Adds a response. It stays in memory even if it cannot be written.
    pub(crate) fn keep(&mut self, key: Hash, entry: Entry) -> io::Result<()> {
        let line = Line {
            question: key.to_hex().to_string(),
            entry,
        };
        let bytes = serde_json::to_vec(&line);
        self.entries.entry(key).or_default().push(line.entry);
        let mut bytes = bytes?;
        bytes.push(b'\n');
        self.file.write_all(&bytes)
    }

    /// Removes the resume files.
    pub(crate) fn complete(&mut self) {
        for (path, _lock) in self.temporary.drain(..) {
            // The cache may have been cleared meanwhile.
            let _ = fs::remove_file(path);
        }
    }

    /// Removes the responses of all models.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn forget(folder: &Path) -> io::Result<Forgotten> {
        let mut forgotten = Forgotten::default();
        let entries = match fs::read_dir(folder) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(forgotten),
            Err(error) => return Err(error),
        };
        for entry in entries {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "jsonl") {
                let text = match fs::read(&path).and_then(|text| fs::remove_file(&path).map(|()| text)) {
                    // Another command has just completed.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                    text => text?,
                };
                let lines = text.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
                forgotten.bytes += text.len() as u64;
                forgotten.answers += lines.count() as u64;
            }
        }
        Ok(forgotten)
    }
}

/// Identifies a question apart from its token limit: a complete response is valid under every limit that it fits.
pub(crate) fn key(question: &Question) -> Hash {
    let mut question = question.clone();
    // A recorded request is scored also if it is truncated, so its limit is part of it.
    question
        .parameters
        .max_tokens
        .take_if(|_| question.recorded.is_empty());
    // A question is plain data, which always serializes.
    blake3::hash(&serde_json::to_vec(&question).unwrap_or_default())
}

fn stem(identity: &str) -> String {
    blake3::hash(format!("{FORMAT} {identity}").as_bytes())
        .to_hex()
        .to_string()
}

/// Locks a resume file, unless a running command holds it.
fn claim(path: &Path) -> Option<File> {
    let file = OpenOptions::new().append(true).open(path).ok()?;
    (!matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock))).then_some(file)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;
    use std::time::SystemTime;

    use super::*;

    fn keep(kept: &mut Kept, question: &str, text: &str) {
        let reply = Reply {
            text: text.to_owned(),
            ..Reply::default()
        };
        let entry = Entry {
            limit: 8,
            omitted: Vec::new(),
            reply,
            is_new: true,
        };
        kept.keep(blake3::hash(question.as_bytes()), entry).unwrap();
    }

    fn text<'a>(kept: &'a Kept, question: &str) -> Option<&'a str> {
        Some(
            &kept
                .entries(&blake3::hash(question.as_bytes()))
                .last()?
                .reply
                .text,
        )
    }

    #[test]
    fn responses_outlast_a_crash() {
        let folder = tempfile::tempdir().unwrap();
        let open = |name| Kept::permanent(folder.path(), name, true).unwrap();
        let mut kept = open("smol");
        keep(&mut kept, "a", "yes");
        kept.file.write_all(b"{\"question\":\"half").unwrap();
        drop(kept);
        keep(&mut open("smol"), "b", "no");
        let kept = open("smol");
        assert_eq!([text(&kept, "a"), text(&kept, "b")], [Some("yes"), Some("no")]);
        assert_eq!(text(&open("other"), "a"), None);
    }

    #[test]
    fn responses_are_private_and_can_be_cleared() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("cache/answers");
        assert_eq!(Kept::forget(&folder).unwrap(), Forgotten::default());
        keep(&mut Kept::permanent(&folder, "smol", true).unwrap(), "a", "yes");
        keep(&mut Kept::resumable(&folder, "run", true).unwrap(), "b", "no");
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        let mut bytes = 0;
        for file in fs::read_dir(&folder).unwrap().flatten() {
            assert_eq!((mode(&folder), mode(&file.path())), (0o700, 0o600));
            bytes += file.metadata().unwrap().len();
        }
        assert_eq!(Kept::forget(&folder).unwrap(), Forgotten { answers: 2, bytes });
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
    }

    #[test]
    fn two_commands_may_write_at_the_same_time() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Kept::permanent(folder.path(), "smol", true).unwrap();
        std::thread::scope(|scope| {
            for run in 0..2 {
                let mut kept = open();
                scope.spawn(move || {
                    for number in 0..200 {
                        keep(&mut kept, &format!("{run} {number}"), &"long ".repeat(2_000));
                    }
                });
            }
        });
        assert_eq!(open().entries.len(), 400);
    }

    #[test]
    fn a_running_command_keeps_its_resume_file_to_itself() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Kept::resumable(folder.path(), "run", true).unwrap();
        let mut first = open();
        keep(&mut first, "a", "yes");
        let mut second = open();
        assert_eq!(text(&second, "a"), None);
        second.complete();
        drop(first);
        assert_eq!(text(&open(), "a"), Some("yes"));
    }

    #[test]
    fn an_interrupted_run_expires() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Kept::resumable(folder.path(), "run", true).unwrap();
        let mut kept = open();
        keep(&mut kept, "a", "yes");
        kept.file
            .set_modified(SystemTime::now() - 2 * RESUME_MAX)
            .unwrap();
        drop(kept);
        assert_eq!(text(&open(), "a"), None);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
