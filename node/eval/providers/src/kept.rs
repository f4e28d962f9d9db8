//! Answers on disk, readable by their owner alone, so that no question is asked twice.
//!
//! A file holds the answers of one model with certain weights behind one engine: a line of JSON for each, written as it arrives and by
//! one call, so that two runs may write at the same time. What a crash left of the last line is skipped. Questions are known by their
//! hashes.

use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use blake3::Hash;
use fieldmark_prompts::{Question, Reply};
use serde::{Deserialize, Serialize};

use crate::listing::Served;

/// A line of the file.
#[derive(Serialize, Deserialize)]
struct Line {
    question: String,
    reply: Reply,
}

/// The kept answers of one model.
#[derive(Debug)]
pub struct Kept {
    file: File,
    replies: HashMap<Hash, Reply>,
}

/// What was removed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Forgotten {
    pub answers: u64,
    pub bytes: u64,
}

impl Kept {
    /// Opens the answers of a model, and makes the folder if it is missing.
    ///
    /// # Errors
    /// The folder cannot be used.
    pub fn open(folder: &Path, served: &Served) -> io::Result<Self> {
        Self::open_named(folder, &served.identity())
    }

    fn open_named(folder: &Path, identity: &str) -> io::Result<Self> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        let path = folder.join(format!("{}.jsonl", blake3::hash(identity.as_bytes()).to_hex()));
        let mut file = OpenOptions::new()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(&path)?;
        let text = fs::read(&path)?;
        let read = |line| {
            let line: Line = serde_json::from_slice(line).ok()?;
            Some((Hash::from_hex(&line.question).ok()?, line.reply))
        };
        let replies = text.split(|byte| *byte == b'\n').filter_map(read).collect();
        if text.last().is_some_and(|last| *last != b'\n') {
            file.write_all(b"\n")?;
        }
        Ok(Self { file, replies })
    }

    /// What the model answered before.
    #[must_use]
    pub fn reply(&self, question: &Question) -> Option<&Reply> {
        self.replies.get(&hash(question))
    }

    /// Keeps an answer.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn keep(&mut self, question: &Question, reply: Reply) -> io::Result<()> {
        let hash = hash(question);
        let question = hash.to_hex().to_string();
        let line = Line { question, reply };
        let mut bytes = serde_json::to_vec(&line)?;
        bytes.push(b'\n');
        self.file.write_all(&bytes)?;
        self.replies.insert(hash, line.reply);
        Ok(())
    }

    /// Removes the answers of all models.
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
                let text = fs::read(&path)?;
                fs::remove_file(&path)?;
                forgotten.bytes += text.len() as u64;
                forgotten.answers += text
                    .split(|byte| *byte == b'\n')
                    .filter(|line| !line.is_empty())
                    .count() as u64;
            }
        }
        Ok(forgotten)
    }
}

fn hash(question: &Question) -> Hash {
    let mut hasher = blake3::Hasher::new();
    // A question is plain data, which always has its JSON.
    let _ = serde_json::to_writer(&mut hasher, question);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use fieldmark_prompts::{Message, Parameters, Role};

    use super::*;

    fn question(user: &str) -> Question {
        let (role, content) = (Role::User, user.to_owned());
        Question {
            messages: vec![Message { role, content }],
            parameters: Parameters::default(),
            schema: None,
            wants_likely: false,
            repetition: 0,
        }
    }

    fn reply(text: &str) -> Reply {
        let text = text.to_owned();
        Reply {
            text,
            ..Reply::default()
        }
    }

    #[test]
    fn answers_outlast_a_crash() {
        let folder = tempfile::tempdir().unwrap();
        let open = |name| Kept::open_named(folder.path(), name).unwrap();
        let mut kept = open("smol");
        kept.keep(&question("a"), reply("yes")).unwrap();
        kept.file.write_all(b"{\"question\":\"half").unwrap();
        drop(kept);
        open("smol").keep(&question("b"), reply("no")).unwrap();
        let kept = open("smol");
        assert_eq!(kept.reply(&question("a")), Some(&reply("yes")));
        assert_eq!(kept.reply(&question("b")), Some(&reply("no")));
        let again = Question {
            repetition: 1,
            ..question("a")
        };
        assert_eq!(kept.reply(&again), None, "another question");
        assert_eq!(open("other").reply(&question("a")), None);
    }

    #[test]
    fn answers_are_the_users_own_and_can_be_forgotten() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("cache/answers");
        assert_eq!(Kept::forget(&folder).unwrap(), Forgotten::default());
        let mut kept = Kept::open_named(&folder, "smol").unwrap();
        kept.keep(&question("a"), reply("yes")).unwrap();
        kept.keep(&question("b"), reply("no")).unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        let file = fs::read_dir(&folder).unwrap().next().unwrap().unwrap();
        assert_eq!((mode(&folder), mode(&file.path())), (0o700, 0o600));
        let bytes = file.metadata().unwrap().len();
        assert_eq!(Kept::forget(&folder).unwrap(), Forgotten { answers: 2, bytes });
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
    }

    #[test]
    fn two_runs_may_keep_answers_at_the_same_time() {
        let folder = tempfile::tempdir().unwrap();
        std::thread::scope(|scope| {
            for run in 0..2 {
                let mut kept = Kept::open_named(folder.path(), "smol").unwrap();
                scope.spawn(move || {
                    for number in 0..200 {
                        kept.keep(
                            &question(&format!("{run} {number}")),
                            reply(&"long ".repeat(2_000)),
                        )
                        .unwrap();
                    }
                });
            }
        });
        assert_eq!(
            Kept::open_named(folder.path(), "smol").unwrap().replies.len(),
            400
        );
    }
}
