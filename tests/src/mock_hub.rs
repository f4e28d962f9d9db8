//! A local Hugging Face Hub (`tests/python/mock_hub.py`), so that no test contacts the real one.

use std::ffi::OsString;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use anyhow::{Context as _, Result};

use crate::{Programs, python3};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/python/mock_hub.py");

/// A running mock hub. It ends when dropped.
#[derive(Debug)]
pub struct MockHub {
    child: Child,
    directory: PathBuf,
    url: String,
}

impl MockHub {
    /// Starts a hub without repositories, on the loopback interface of the host that `programs` run in. Its files and its
    /// clients' cache are kept in `directory`.
    ///
    /// # Errors
    /// When it does not start.
    pub fn start(programs: &Programs, directory: &Path) -> Result<Self> {
        fs::create_dir_all(directory.join("hub"))?;
        let mut python = python3(programs)?;
        python.arg(SCRIPT).arg(directory.join("hub"));
        let mut hub = Self {
            child: python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?,
            directory: directory.to_owned(),
            url: String::new(),
        };
        let mut lines =
            BufReader::new(hub.child.stdout.take().context("the mock hub has no output")?).lines();
        hub.url = lines.next().context("the mock hub did not start")??;
        Ok(hub)
    }

    /// The directory that is served as `OWNER/NAME`, or that holds the repositories of `OWNER`.
    #[must_use]
    pub fn repository(&self, name: &str) -> PathBuf {
        self.directory.join("hub").join(name)
    }

    /// The environment of a client: this hub, an empty cache, and none of the developer's own settings or tokens.
    #[must_use]
    pub fn variables(&self) -> Vec<(&'static str, OsString)> {
        let unset = [
            "HF_TOKEN",
            "HUGGING_FACE_HUB_TOKEN",
            "HF_HUB_DISABLE_IMPLICIT_TOKEN",
            "HF_HUB_OFFLINE",
            "TRANSFORMERS_OFFLINE",
        ];
        let set = [
            ("HF_ENDPOINT", self.url.clone().into()),
            ("HF_HOME", self.directory.join("hf").into()),
            ("HF_HUB_CACHE", self.directory.join("hf/hub").into()),
            ("HF_TOKEN_PATH", self.directory.join("hf/token").into()),
            ("HF_HUB_ETAG_TIMEOUT", "120".into()),
            ("HF_HUB_DOWNLOAD_TIMEOUT", "120".into()),
        ];
        unset
            .map(|name| (name, OsString::new()))
            .into_iter()
            .chain(set)
            .collect()
    }

    /// The paths of the files that were sent since the last call.
    ///
    /// # Errors
    /// When the log cannot be written.
    pub fn downloads(&self) -> Result<Vec<String>> {
        let path = self.repository("requests.log");
        let log = fs::read_to_string(&path).unwrap_or_default();
        fs::write(path, "")?;
        let sent = log.lines().filter(|line| line.starts_with("GET 20"));
        let files = sent.filter_map(|line| line.split_once("/resolve/")?.1.split_once('/'));
        Ok(files.map(|(_, file)| file.trim().to_owned()).collect())
    }
}

impl Drop for MockHub {
    fn drop(&mut self) {
        // `wait` closes its input, which ends it.
        let _ = self.child.wait();
    }
}
