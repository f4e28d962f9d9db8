//! Which window of a challenge a name means to whoever wants to take part.

use fieldmark_api::challenges::Stage;
use fieldmark_ledger::catalogue::ResolveError;
use fieldmark_ledger::{batch, series, tasks};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Read;

use crate::registry::lifecycle;

/// The challenge that `text` means to whoever wants to join it. Later windows are called after the first, so the first one's
/// name means the window that is open at `now_ms`, or else the next to open. Every other name or id means one window, and
/// so does the first's where all are over.
///
/// # Errors
/// [`ResolveError`] when nothing fits, or several do.
pub fn to_join(store: &dyn Read, text: &str, now_ms: u64) -> Result<RecordId, ResolveError> {
    let id = tasks::resolve_challenge(store, text)?;
    let windows = series::windows(store, &id)?;
    // The name may be qualified by its operator.
    let name = text.trim().rsplit('/').next().unwrap_or_default();
    let is_first = windows
        .first()
        .is_some_and(|first| first.challenge.id == id && first.challenge.challenge.name == name);
    if !is_first {
        return Ok(id);
    }
    let mut next = None;
    for window in windows.iter().filter(|window| !window.task.task.is_unscheduled()) {
        let phase = batch::batch(store, window.task.batch())?.phase;
        match lifecycle::stage(&window.task.task, phase, now_ms) {
            Stage::Open => return Ok(window.challenge.id),
            Stage::Registered => next = next.or(Some(window.challenge.id)),
            _ => {}
        }
    }
    Ok(next.unwrap_or(id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Field;

    #[test]
    fn the_name_of_a_challenge_means_the_window_that_can_be_joined() {
        let mut field = Field::new();
        let release = field.ada.release(&mut field.store, "1.0.0");
        let first = field.challenge("tills", &[release], &["clean"], &[&[90]]);
        let to_join = |field: &Field, text: &str, now_ms| to_join(&field.store, text, now_ms).unwrap();
        assert_eq!(to_join(&field, "tills", 1_500), first, "there is no other");
        let second = field.open("tills-w1", Some(first), &[release]);
        let third = field.open("tills-w2", Some(second), &[release]);
        assert_eq!(to_join(&field, "tills", 1_500), second, "the next to open");
        assert_eq!(to_join(&field, "tills", 2_500), second);
        assert_eq!(to_join(&field, "tills", 3_500), third);
        assert_eq!(to_join(&field, "tills", 9_000), first, "all are over");
        assert_eq!(to_join(&field, "tills-w1", 3_500), second);
        assert_eq!(to_join(&field, &first.to_string(), 3_500), first);
    }
}
