//! `approvers.toml`: each approver's name with the hash of their token. It is read at each use, so a removal takes effect at once.

use std::collections::BTreeMap;
use std::fs::File;

use fieldmark_node_core::kernel::company_policy::{CompanyPolicy, POLICY_FILE};

use super::{Home, HomeError, files, read_policy};

pub(super) const APPROVERS: &str = "approvers.toml";
const TOKEN_PREFIX: &str = "approver-";
const RULE: &str = "approval = \"required\"";

type Hashes = BTreeMap<String, String>;

impl Home {
    /// The names of the approvers, sorted.
    ///
    /// # Errors
    /// [`HomeError`] if their file cannot be read.
    pub fn approvers(&self) -> Result<Vec<String>, HomeError> {
        Ok(self.token_hashes()?.into_keys().collect())
    }

    /// The approver who has this token. Nobody has one while the file is unreadable.
    #[must_use]
    pub fn approver(&self, token: &str) -> Option<String> {
        let hash = token
            .starts_with(TOKEN_PREFIX)
            .then(|| blake3::hash(token.as_bytes()))?;
        let all = self
            .token_hashes()
            .inspect_err(|error| tracing::warn!(%error, "cannot read the approvers"));
        // Comparing BLAKE3 hashes takes constant time.
        let is_same = |known: &str| blake3::Hash::from_hex(known).is_ok_and(|known| known == hash);
        all.ok()?
            .into_iter()
            .find_map(|(name, known)| is_same(&known).then_some(name))
    }

    /// Adds an approver and returns their token; `None` if the name is taken.
    ///
    /// # Errors
    /// [`HomeError`] if their file cannot be read or written.
    pub fn add_approver(&self, name: &str) -> Result<Option<String>, HomeError> {
        let mut secret = [0; 32];
        getrandom::fill(&mut secret).map_err(|error| HomeError::Entropy {
            detail: error.to_string(),
        })?;
        let token = format!("{TOKEN_PREFIX}{}", hex::encode(secret));
        let hash = blake3::hash(token.as_bytes()).to_string();
        let is_new = self.change_approvers(|all| all.insert(name.to_owned(), hash).is_none())?;
        Ok(is_new.then_some(token))
    }

    /// Removes an approver, and returns whether there was one.
    ///
    /// # Errors
    /// [`HomeError`] if their file cannot be read or written.
    pub fn remove_approver(&self, name: &str) -> Result<bool, HomeError> {
        self.change_approvers(|all| all.remove(name).is_some())
    }

    /// Adds `approval = "required"` to the policy file, and keeps the rest of it.
    ///
    /// # Errors
    /// [`HomeError::Invalid`] if the file is invalid, or is a link to a central policy.
    pub fn require_approval(&self) -> Result<(), HomeError> {
        self.check_settings()?;
        if read_policy(&self.path).requires_approval() {
            return Ok(());
        }
        let (path, before) = (
            self.path.join(POLICY_FILE),
            self.policy_text().unwrap_or_default(),
        );
        let text = format!("{RULE}\n{}", String::from_utf8_lossy(&before));
        if path.is_symlink() || !CompanyPolicy::parse(POLICY_FILE, &text).requires_approval() {
            let detail = format!(
                "the file is invalid or a link, so it was not changed; add `{RULE}` to it, and try again"
            );
            return Err(HomeError::Invalid { path, detail });
        }
        files::replace(&path, text.as_bytes())
    }

    /// The content of the file; empty if there is none.
    pub(super) fn approvers_text(&self) -> Result<String, HomeError> {
        let path = self.path.join(APPROVERS);
        if files::is_there(&path)? {
            files::read_text(&path)
        } else {
            Ok(String::new())
        }
    }

    fn token_hashes(&self) -> Result<Hashes, HomeError> {
        toml::from_str(&self.approvers_text()?).map_err(|error| HomeError::Invalid {
            path: self.path.join(APPROVERS),
            detail: format!(
                "{}; delete the file, and add the approvers again",
                error.message()
            ),
        })
    }

    /// Saves a change if it returns true. The lock keeps a concurrent addition from undoing a removal.
    fn change_approvers(&self, change: impl FnOnce(&mut Hashes) -> bool) -> Result<bool, HomeError> {
        let path = self.path.join(APPROVERS);
        let lock = File::create(path.with_extension("lock")).and_then(|file| file.lock().map(|()| file));
        let _lock = lock.map_err(HomeError::io("lock", &path))?;
        let mut all = self.token_hashes()?;
        if !change(&mut all) {
            return Ok(false);
        }
        let text = toml::to_string(&all).map_err(|error| HomeError::damaged(&path, error.to_string()))?;
        files::replace(&path, text.as_bytes()).map(|()| true)
    }
}
