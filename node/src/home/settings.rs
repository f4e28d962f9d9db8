//! Protects the settings files whose loss would lift restrictions, and migrates `config.toml`.
//!
//! A node keeps a copy of each in `last-settings/`. A file is refused if it is missing, or is only a prefix of its copy, and has
//! thereby lost a setting. Every other change counts as an edit by the owner.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use fieldmark_node_core::kernel::company_policy::{CompanyPolicy, POLICY_FILE};

use super::defaults::DEFAULTS;
use super::network::SETTINGS as NETWORK;
use super::{CONFIG, Config, FORMAT, Home, HomeError, Network, files};

const COPIES: &str = "last-settings";
const PROTECTED: [&str; 3] = [CONFIG, NETWORK, POLICY_FILE];

impl Home {
    /// Checks that no settings file was deleted or truncated.
    ///
    /// # Errors
    /// [`HomeError::Invalid`] with the remedy.
    pub fn check_settings(&self) -> Result<(), HomeError> {
        PROTECTED.iter().try_for_each(|name| check(&self.path, name))
    }

    /// Copies the settings files that were edited and are valid. After a failure, the previous copy stays.
    pub(crate) fn copy_settings(&self) {
        // Commands rewrite the defaults, so only their absence is checked, when they are read.
        for name in PROTECTED.into_iter().chain([DEFAULTS]) {
            if let Err(error) = copy(&self.path, name) {
                tracing::debug!(%error, "cannot copy a settings file");
            }
        }
    }

    /// The settings in use that refer to this machine's addresses, files or hardware.
    #[must_use]
    pub fn machine_settings(&self) -> Vec<&'static str> {
        let config = &self.config;
        let network = &self.network;
        let defaults = Config::new(String::new(), String::new(), Vec::new());
        let all = [
            ("listen", config.listen != defaults.listen),
            ("api", config.api != defaults.api),
            ("blobs", config.blobs != defaults.blobs),
            ("pages", config.pages.is_some()),
            ("console", config.console.is_some()),
            ("webhook_ca", config.webhook_ca.is_some()),
            ("python", config.python.is_some()),
            ("limits", !config.limits.is_empty()),
            ("allow_isolation_off", config.policy.allow_isolation_off),
            ("announce", !network.announce.is_empty()),
            ("web", network.web.is_some()),
            ("web_certificate", network.web_certificate.is_some()),
            ("web_key", network.web_key.is_some()),
            ("trusted_proxies", !network.trusted_proxies.is_empty()),
        ];
        all.into_iter()
            .filter_map(|(name, is_set)| is_set.then_some(name))
            .collect()
    }
}

/// Refuses a file that was deleted or truncated. Other problems are left to the file's reader.
pub(super) fn check(dir: &Path, name: &str) -> Result<(), HomeError> {
    let path = dir.join(name);
    let copy = dir.join(COPIES).join(name);
    let Ok(before) = files::read_text(&copy) else {
        return Ok(());
    };
    let (text, what) = match files::read_text(&path) {
        Ok(text) => (text, "has lost its last settings"),
        Err(HomeError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
            (String::new(), "is missing")
        }
        Err(_) => return Ok(()),
    };
    if !is_truncated(&text, &before) {
        return Ok(());
    }
    let detail = format!(
        "the file {what}; restore it from the node's copy, {}. If the change is intended, delete that copy or end the file with a \
         new comment",
        copy.display()
    );
    Err(HomeError::Invalid { path, detail })
}

/// Removes the copy of a file that was deleted on purpose.
pub(super) fn forget(dir: &Path, name: &str) -> Result<(), HomeError> {
    let copy = dir.join(COPIES).join(name);
    match fs::remove_file(&copy) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(HomeError::io("remove", &copy)(error)),
        _ => Ok(()),
    }
}

/// Raises `format` in `config.toml`, so that released versions also refuse commands that do not open the store. A link or a
/// read-only file is managed elsewhere, and stays as it is.
pub(super) fn raise_format(dir: &Path) {
    let path = dir.join(CONFIG);
    let metadata = path.symlink_metadata();
    if metadata.is_ok_and(|file| file.is_file() && !file.permissions().readonly())
        && let Ok(text) = files::read_text(&path)
        && let Some(raised) = with_current_format(&text)
        && let Err(error) = files::replace(&path, raised.as_bytes())
    {
        tracing::debug!(%error, "cannot raise the format of the configuration");
    }
}

/// The text with the current format and all its comments; `None` if there is nothing to change.
fn with_current_format(text: &str) -> Option<String> {
    let mut config = text.parse::<toml_edit::DocumentMut>().ok()?;
    let value = config.get_mut("format")?.as_value_mut()?;
    if value.as_integer()? >= i64::from(FORMAT) {
        return None;
    }
    let comments = value.decor().clone();
    *value = toml_edit::Value::from(i64::from(FORMAT));
    *value.decor_mut() = comments;
    Some(config.to_string())
}

fn is_truncated(text: &str, before: &str) -> bool {
    let parsed = |text: &str| toml::from_str::<toml::Table>(text).ok();
    text.len() < before.len() && before.starts_with(text) && parsed(text) != parsed(before)
}

fn copy(dir: &Path, name: &str) -> Result<(), HomeError> {
    let path = dir.join(name);
    if !files::is_there(&path)? {
        return Ok(());
    }
    let copies = dir.join(COPIES);
    let text = files::read_text(&path)?;
    let before = files::read_text(&copies.join(name)).unwrap_or_default();
    let is_valid = || match name {
        CONFIG => Config::parse(&path, &text).is_ok(),
        NETWORK => Network::read(dir).is_ok(),
        DEFAULTS => Home::defaults_of(dir).is_ok(),
        _ => CompanyPolicy::parse(name, &text).rules().is_ok(),
    };
    if text == before || name != DEFAULTS && is_truncated(&text, &before) || !is_valid() {
        return Ok(());
    }
    match fs::create_dir(&copies) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => {
            Err(HomeError::io("create", &copies)(error))
        }
        _ => files::replace(&copies.join(name), text.as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::home::{InitOptions, read_policy};

    #[test]
    fn a_truncated_policy_is_refused_and_an_edited_one_is_accepted() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::create(dir.path(), InitOptions::default()).unwrap();
        for (text, is_accepted) in [
            ("runtimes = ['onnx']\ntrusted_mode = false\n# note\n", true),
            ("runtimes = ['onnx']\ntrusted_mode = false\n", true),
            ("runtimes = ['onnx']\n", false),
            ("", false),
            ("runtimes = ['onnx']\n# intended\n", true),
        ] {
            fs::write(dir.path().join(POLICY_FILE), text).unwrap();
            home.copy_settings();
            assert_eq!(home.check_settings().is_ok(), is_accepted, "{text}");
            assert_eq!(read_policy(dir.path()).rules().is_ok(), is_accepted, "{text}");
        }
    }

    #[test]
    fn the_migration_keeps_comments_and_leaves_a_link_alone() {
        let dir = tempfile::tempdir().unwrap();
        Home::create(dir.path(), InitOptions::default()).unwrap();
        let path = dir.path().join(CONFIG);
        let migrated = || {
            Home::open(dir.path()).unwrap().open_ledger().unwrap();
            fs::read_to_string(&path).unwrap()
        };
        let old = "# ours\nformat = 1 # note\nname = 'acme'\nnetwork = 'main'\n";
        fs::write(&path, old).unwrap();
        assert_eq!(migrated(), old.replace('1', "2"));
        fs::remove_file(&path).unwrap();
        fs::write(dir.path().join("central"), old).unwrap();
        std::os::unix::fs::symlink("central", &path).unwrap();
        assert_eq!(migrated(), old);
    }
}
