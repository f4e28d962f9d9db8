//! Resolves names that a user types to releases that this node holds.
//!
//! Names are not unique, and others publish new releases all the time. A release that this node publishes, or fetches
//! for its user, therefore takes the words `NAME`, `NAME@VERSION`, `AUTHOR/NAME` and `AUTHOR/NAME@VERSION`, with the
//! author's whole key in hex. They mean it, whatever else becomes known, until another release takes them or this one is
//! removed; the last ones are its own for good, and say that it is held. Words that were never taken are looked up in
//! the catalogue ([`crate::catalogue::resolve()`]).
//!
//! Layout in the column `meta`: `names/` ‖ words → id of the Release record; `owner` → the identity whose store this
//! is. A value of another form means nothing.

use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::{PublicKey, RecordId};

use crate::catalogue::{self, ReleaseView};

const NAMES: &[u8] = b"names/";
const OWNER: &[u8] = b"owner";

fn key(words: &str) -> Vec<u8> {
    [NAMES, words.as_bytes()].concat()
}

/// Has `words` mean a release.
pub fn put(batch: &mut Batch, words: &str, release: RecordId) {
    batch.put(Column::Meta, key(words), release.to_vec());
}

/// Has `words` mean nothing of their own.
pub fn forget(batch: &mut Batch, words: &str) {
    batch.delete(Column::Meta, key(words));
}

/// The release that took `words`.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn of(store: &dyn Read, words: &str) -> Result<Option<RecordId>, StoreError> {
    let value = store.get(Column::Meta, &key(words))?;
    Ok(value.and_then(|id| RecordId::from_slice(&id).ok()))
}

/// All words that were taken, in their order, with the release that each means.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn all(store: &dyn Read) -> Result<Vec<(String, RecordId)>, StoreError> {
    let read = |(key, id): (Vec<u8>, Vec<u8>)| {
        let words = String::from_utf8(key.get(NAMES.len()..)?.to_vec()).ok()?;
        Some((words, RecordId::from_slice(&id).ok()?))
    };
    let entries = store.scan_all(Column::Meta, NAMES)?;
    Ok(entries.into_iter().filter_map(read).collect())
}

/// Notes whose store this is: where a name was never taken, the owner's own release goes before those of others.
pub fn set_owner(batch: &mut Batch, owner: &PublicKey) {
    batch.put(Column::Meta, OWNER, owner.to_vec());
}

/// Whose store this is, if that was noted.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn owner(store: &dyn Read) -> Result<Option<PublicKey>, StoreError> {
    let value = store.get(Column::Meta, OWNER)?;
    Ok(value.and_then(|key| PublicKey::from_slice(&key).ok()))
}

/// The words that a held release takes.
fn words(view: &ReleaseView) -> [String; 4] {
    let (author, label) = (view.author, view.label());
    let (model, exact) = (by_author(&author, &view.release.name), by_author(&author, &label));
    [view.release.name.clone(), label, model, exact]
}

/// The words for an author's model, or for one release of it.
pub(crate) fn by_author(author: &PublicKey, name: &str) -> String {
    format!("{author}/{name}")
}

/// Gives a release its words, whatever they meant before.
pub fn take(batch: &mut Batch, view: &ReleaseView) {
    for words in words(view) {
        put(batch, &words, view.id);
    }
}

/// Gives a release the words that have its version in them; the bare name keeps its meaning.
pub fn take_version(batch: &mut Batch, view: &ReleaseView) {
    let [_, label, _, exact] = words(view);
    put(batch, &label, view.id);
    put(batch, &exact, view.id);
}

/// Forgets every word that means a release.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn give_up(store: &dyn Read, batch: &mut Batch, release: &RecordId) -> Result<(), StoreError> {
    for (words, _) in all(store)?.iter().filter(|(_, meant)| meant == release) {
        forget(batch, words);
    }
    Ok(())
}

/// Whether a release is held: its own words mean it.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn is_held(store: &dyn Read, view: &ReleaseView) -> Result<bool, StoreError> {
    Ok(of(store, &by_author(&view.author, &view.label()))? == Some(view.id))
}

/// Gives words that mean no release to those of `held` whose words they are: to one that was not withdrawn before one
/// that was, then to the owner's before others', then to an original before its variants, then to the newest.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn share_out(
    store: &dyn Read,
    batch: &mut Batch,
    mut held: Vec<ReleaseView>,
    owner: &PublicKey,
) -> Result<(), StoreError> {
    let all = held.clone();
    held.sort_by_cached_key(|view| {
        let (is_own, is_original) = (view.author == *owner, view.variant_of(&all).is_none());
        let is_offered = view.withdrawn.is_none();
        (is_offered, is_own, is_original, view.created_at_ms, view.id)
    });
    for view in &held {
        for words in words(view) {
            if meant(store, &words)?.is_none() {
                // The best comes last, and the last write stays.
                put(batch, &words, view.id);
            }
        }
    }
    Ok(())
}

/// The release that took `words`, if it counts.
pub(crate) fn meant(store: &dyn Read, words: &str) -> Result<Option<ReleaseView>, StoreError> {
    match of(store, words)? {
        Some(id) => catalogue::release(store, &id),
        None => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::machine::Store as _;

    use super::*;
    use crate::store::MemoryStore;

    /// The bytes on disk: changing them needs a migration.
    #[test]
    fn the_layout_of_names_is_fixed() {
        let (mut store, mut batch) = (MemoryStore::new(), Batch::new());
        put(&mut batch, "digits@1.0", RecordId::new([7; 32]));
        set_owner(&mut batch, &PublicKey::new([8; 32]));
        store.commit(&batch).unwrap();
        assert_eq!(
            store.get(Column::Meta, b"names/digits@1.0").unwrap(),
            Some(vec![7; 32])
        );
        assert_eq!(store.get(Column::Meta, b"owner").unwrap(), Some(vec![8; 32]));
    }

    #[test]
    fn a_value_that_cannot_be_read_means_nothing() {
        let (mut store, mut batch) = (MemoryStore::new(), Batch::new());
        batch.put(Column::Meta, key("digits"), *b"short");
        batch.put(Column::Meta, [NAMES, &[0xff]].concat(), [7; 32]);
        batch.put(Column::Meta, OWNER, []);
        put(&mut batch, "faces", RecordId::new([7; 32]));
        store.commit(&batch).unwrap();
        assert_eq!(of(&store, "digits").unwrap(), None);
        assert_eq!(owner(&store).unwrap(), None);
        assert_eq!(all(&store).unwrap(), [("faces".into(), RecordId::new([7; 32]))]);
    }
}
