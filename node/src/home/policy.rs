//! Reads `policy.toml`. It is read at each use, so an edit needs no restart.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fieldmark_ledger::catalogue::ReleaseView;
use fieldmark_node_core::kernel::company_policy::{CompanyPolicy, POLICY_FILE, Subject};
use fieldmark_protocol::PublicKey;
use fieldmark_results::CommandError;
use fieldmark_supervisor::{ConfigError, Isolation, IsolationLevel, IsolationPolicy, SupervisorConfig};

use super::{Home, HomeError, files, settings};

/// The policy of a data directory. Without the file, or the directory, everything is allowed, unless the node
/// has a copy that shows the file to be lost or truncated.
#[must_use]
pub fn read_policy(dir: &Path) -> CompanyPolicy {
    let path = dir.join(POLICY_FILE);
    let shown = path.display().to_string();
    if let Err(HomeError::Invalid { detail, .. }) = settings::check(dir, POLICY_FILE) {
        return CompanyPolicy::unreadable(&shown, detail);
    }
    // A link to a central policy whose target is missing must not count as "no policy".
    if matches!(path.symlink_metadata(), Err(error) if error.kind() == ErrorKind::NotFound) {
        return CompanyPolicy::parse(&shown, "");
    }
    let cause = match files::read_text(&path) {
        Ok(text) => return CompanyPolicy::parse(&shown, &text),
        Err(HomeError::Damaged { detail, .. }) => detail,
        Err(HomeError::Io { source, .. }) => format!("cannot read the file: {source}"),
        Err(_) => "cannot read the file: permission denied".to_owned(),
    };
    CompanyPolicy::unreadable(&shown, cause)
}

/// The installed runners, under the policy of the data directory `dir`. `chosen` overrides the environment's choice of isolation.
///
/// # Errors
/// If the launcher is not installed, or the environment's choice is invalid.
pub fn supervisor(dir: Option<&Path>, chosen: Option<Isolation>) -> Result<SupervisorConfig, ConfigError> {
    let mut config = SupervisorConfig::beside_current_exe()?;
    config.sandbox.chosen = chosen.unwrap_or(config.sandbox.chosen);
    config.policy = dir.map(|dir| Arc::new(PolicyOf(dir.to_owned())) as _);
    Ok(config)
}

/// The current policy of a data directory.
#[derive(Debug)]
struct PolicyOf(PathBuf);

impl IsolationPolicy for PolicyOf {
    fn allows(&self, level: IsolationLevel) -> Result<(), String> {
        read_policy(&self.0)
            .allows_level(level)
            .map_err(|error| match error.remedy {
                Some(_) => format!("{error}; `fieldmark doctor` shows what is missing"),
                None => error.message,
            })
    }
}

/// Checks releases against the current policy of a data directory.
#[derive(Debug, Clone)]
pub struct PolicyGate {
    dir: PathBuf,
    identity: PublicKey,
}

impl PolicyGate {
    /// # Errors
    /// `policy`, naming the rule that forbids the release.
    pub fn check(&self, view: &ReleaseView) -> Result<(), CommandError> {
        read_policy(&self.dir).allows(&Subject::release(view, &self.identity))
    }
}

impl Home {
    /// What checks releases against this directory's policy.
    #[must_use]
    pub fn policy_gate(&self) -> PolicyGate {
        PolicyGate {
            dir: self.path.clone(),
            identity: self.identity.public(),
        }
    }
}
