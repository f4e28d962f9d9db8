//! Moves the decided windows of a feedback series out of their consent's row, so that the row does not grow.
//!
//! Layout in `Column::Meta`: `consents-archive/` ‖ series ‖ window number ‖ task → JSON. If a window is in both places, the row's copy
//! is current.

use std::collections::BTreeSet;

use fieldmark_protocol::machine::{Column, Read, StoreError};

use super::{Consent, Scope, Tracked};
use crate::kernel::context::Context;
use crate::kernel::table::Table;

pub(super) const PREFIX: &[u8] = b"consents-archive/";
const ARCHIVE: Table<Tracked> = Table::new(Column::Meta, PREFIX);
/// How many decided windows stay in the row.
const RECENT: usize = 4;

impl Consent {
    /// Archives all but the most recent decided windows, and returns whether there were any. The caller saves the row.
    pub(super) fn archive(&mut self, ctx: &mut Context<'_>) -> Result<bool, StoreError> {
        let decided = self.windows.iter().filter(|one| one.due_at_ms.is_none());
        let mut excess = decided.count().saturating_sub(RECENT);
        if excess == 0 || !matches!(self.choice.scope, Scope::Feedback(_)) {
            return Ok(false);
        }
        self.windows.sort_by_key(|one| one.window);
        for window in std::mem::take(&mut self.windows) {
            if excess == 0 || window.due_at_ms.is_some() {
                self.windows.push(window);
                continue;
            }
            excess -= 1;
            let mut id = self.archive_id(Some(window.window));
            id.extend_from_slice(window.task.as_bytes());
            if ARCHIVE.get(&ctx.view, &id)?.as_ref() != Some(&window) {
                ctx.write(|writes| ARCHIVE.put(writes, &id, &window));
            }
        }
        Ok(true)
    }

    /// Loads the archived windows with this number, or all of them.
    pub(super) fn load_archived(&mut self, store: &dyn Read, number: Option<u64>) -> Result<(), StoreError> {
        let loaded: BTreeSet<_> = self.windows.iter().map(|one| one.task).collect();
        let mut windows = Vec::new();
        for (key, value) in store.scan_all(Column::Meta, &ARCHIVE.key(&self.archive_id(number)))? {
            windows.push(ARCHIVE.decode(&key, &value)?);
        }
        windows.retain(|one| !loaded.contains(&one.task));
        windows.append(&mut self.windows);
        self.windows = windows;
        Ok(())
    }

    fn archive_id(&self, number: Option<u64>) -> Vec<u8> {
        let mut id = self.series.as_bytes().to_vec();
        id.extend(number.into_iter().flat_map(u64::to_be_bytes));
        id
    }
}
