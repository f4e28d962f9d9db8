//! Writes to the audit log while no node runs, and reads the settings files that the log follows.

use std::io::ErrorKind;
use std::time::{SystemTime, UNIX_EPOCH};

use fieldmark_api::audit::AuditEvent;
use fieldmark_node_core::kernel::audit::{Cause, External, Settings};
use fieldmark_node_core::kernel::company_policy::POLICY_FILE;
use fieldmark_protocol::machine::Store as _;

use super::{Home, RestoreError, files};

/// Stands in for a policy file that cannot be read. Like that file, it is an invalid policy and allows no model.
const UNREADABLE: &str = "(the file could not be read)";

impl Home {
    /// The current settings files.
    #[must_use]
    pub fn settings(&self) -> Settings {
        Settings {
            trust: self.trust_now().ok(),
            policy: self.policy_text(),
        }
    }

    /// The content of the policy file; `None` if there is none.
    pub(crate) fn policy_text(&self) -> Option<Vec<u8>> {
        let path = self.path.join(POLICY_FILE);
        let is_absent = matches!(path.symlink_metadata(), Err(error) if error.kind() == ErrorKind::NotFound);
        let text = || files::read_text(&path).unwrap_or_else(|_| UNREADABLE.to_owned());
        (!is_absent).then(|| text().into_bytes())
    }

    /// Adds an event to the audit log. A node that starts meanwhile waits.
    ///
    /// # Errors
    /// [`RestoreError::Ledger`], also while the node runs, and [`RestoreError::Store`].
    pub fn log(&self, event: AuditEvent, user: &str) -> Result<(), RestoreError> {
        let settings = self.settings();
        let external = External { event, settings };
        self.update_ledger(|store| {
            let (identity, user) = (self.identity.public(), Cause::User(Some(user.to_owned())));
            let writes = fieldmark_node_core::audit::external(store, now_ms(), &identity, &external, user)?;
            Ok(store.commit(&writes)?)
        })
    }
}

/// Milliseconds since 1970.
#[must_use]
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
