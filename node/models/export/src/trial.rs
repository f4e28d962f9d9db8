//! The page's own check, run in Node.js before an export is kept: the same scripts and the same WebAssembly as in a browser.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::error::{last_words, write};
use crate::{Draft, ExportError};

/// The oldest supported Node.js.
const NODE_MIN: u32 = 26;
const TIME_MAX: Duration = Duration::from_secs(600);
const PAUSE: Duration = Duration::from_millis(20);

/// How the sample went.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Tried {
    /// The largest difference from Fieldmark's outputs, as a part of their largest number.
    pub difference: f64,
    /// Of the first answer, which is slower than later ones.
    pub milliseconds: f64,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Verdict {
    Tried(Tried),
    Refused { refused: String },
}

/// Tries the page in a draft, whose scripts are in the folder `scripts`; `None` where there is no Node.js for that.
///
/// # Errors
/// [`ExportError::Refused`] where the page would refuse the model, [`ExportError::Trial`] where Node.js fails.
pub fn run(draft: &Draft, scripts: &str) -> Result<Option<Tried>, ExportError> {
    if node_version().is_none_or(|version| version < NODE_MIN) {
        return Ok(None);
    }
    let beside = |name: &str| draft.scratch().join(name);
    let (script, said, errors) = (beside("trial.js"), beside("trial.out"), beside("trial.err"));
    write(&beside("package.json"), r#"{ "type": "module" }"#)?;
    write(&script, include_str!("../page/trial.js"))?;
    let create = |path: &Path| File::create(path).map_err(ExportError::io(path));
    let mut node = Command::new("node");
    node.arg(&script).arg(draft.folder()).arg(scripts);
    // This process runs the model, and proxy variables can hold a password.
    for name in ["HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY"] {
        node.env_remove(name).env_remove(name.to_lowercase());
    }
    node.stdin(Stdio::null())
        .stdout(create(&said)?)
        .stderr(create(&errors)?);
    let ended = finished(&mut node).map_err(|error| ExportError::Trial(error.to_string()))?;
    let said = fs::read_to_string(&said).unwrap_or_default();
    match serde_json::from_str(said.lines().last().unwrap_or_default()) {
        Ok(Verdict::Tried(tried)) => Ok(Some(tried)),
        Ok(Verdict::Refused { refused }) => Err(ExportError::Refused(refused)),
        Err(_) => {
            let words = last_words(&fs::read(&errors).unwrap_or_default());
            Err(ExportError::Trial(format!("{ended}; {words}")))
        }
    }
}

/// Runs it, and says how it ended.
fn finished(command: &mut Command) -> std::io::Result<String> {
    let (mut child, started) = (command.spawn()?, Instant::now());
    while started.elapsed() < TIME_MAX {
        if let Some(ended) = child.try_wait()? {
            return Ok(ended.to_string());
        }
        std::thread::sleep(PAUSE);
    }
    child.kill()?;
    child.wait()?;
    Ok(format!("timed out after {} s", TIME_MAX.as_secs()))
}

fn node_version() -> Option<u32> {
    let said = Command::new("node").arg("--version").output().ok()?.stdout;
    let said = String::from_utf8(said).ok()?;
    said.strip_prefix('v')?.split('.').next()?.parse().ok()
}
