//! Resolves what a user types to a challenge: `NAME`, `OPERATOR/NAME`, or the start of an id.
//!
//! Anyone can choose any name, so a name that this node's user has used stays bound to its operator, and so do the names of its later
//! windows. Layout in the column `meta`: `challenge-names/` ‖ name → the operator's key.

use std::collections::BTreeMap;

use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::{Kind, PublicKey, RecordId};

use super::{ChallengeView, challenge, challenge_views};
use crate::catalogue::ResolveError;
use crate::catalogue::resolve::{Candidate, by_prefix, names_author, only};
use crate::index::Index;
use crate::names;

fn key(name: &str) -> Vec<u8> {
    [b"challenge-names/", name.as_bytes()].concat()
}

/// `tills` for `tills-w3` and `tills-e1`.
fn series_name(name: &str) -> Option<&str> {
    let (series, window) = name.rsplit_once('-')?;
    let number = window.strip_prefix(['w', 'e'])?;
    number.parse::<u64>().is_ok().then_some(series)
}

fn bound(store: &dyn Read, name: &str) -> Result<Option<PublicKey>, StoreError> {
    for name in [Some(name), series_name(name)].into_iter().flatten() {
        if let Some(operator) = store.get(Column::Meta, &key(name))? {
            return Ok(PublicKey::from_slice(&operator).ok());
        }
    }
    Ok(None)
}

/// Each operator's newest challenge of a name.
fn named(store: &dyn Read, name: &str) -> Result<BTreeMap<PublicKey, ChallengeView>, StoreError> {
    let mut all = challenge_views(store, Index::ChallengesByName, &[name.as_bytes(), &[0]])?;
    all.sort_by_key(|view| (view.created_at_ms, view.id));
    Ok(all.into_iter().map(|view| (view.author, view)).collect())
}

/// The challenge that `text` means. Of one operator's challenges with the same name, it is the newest.
///
/// # Errors
/// [`ResolveError`] when nothing fits, or several do.
pub fn resolve_challenge(store: &dyn Read, text: &str) -> Result<RecordId, ResolveError> {
    let text = text.trim();
    let (operator, name) = text
        .rsplit_once('/')
        .map_or((None, text), |(operator, name)| (Some(operator), name));
    let mut found = named(store, name)?;
    let owner = names::owner(store)?.filter(|owner| found.contains_key(owner));
    let preferred = owner.or(bound(store, name)?);
    if let Some(operator) = operator {
        found.retain(|key, view| names_author(operator, key, view.author_name.as_deref()));
    }
    if let Some(preferred) = preferred.filter(|key| operator.is_none() || found.contains_key(key)) {
        found.retain(|key, _| *key == preferred);
    }
    let mut found: Vec<ChallengeView> = found.into_values().collect();
    // A name cannot take the place of a whole id.
    if text.parse::<RecordId>().is_ok() {
        found.clear();
    }
    for id in by_prefix(store, Kind::Challenge, text)? {
        found.extend(challenge(store, &id)?);
    }
    let candidate = |view: &ChallengeView| Candidate {
        id: view.id,
        author: view.author,
        label: format!("{}/{}", view.author.fingerprint(), view.challenge.name),
    };
    only("series or challenge", text, found.iter().map(candidate).collect())
}

/// The name and operator of the challenge that `text` means, if that name is not bound yet and only one operator uses it.
///
/// # Errors
/// [`ResolveError`] when `text` does not mean one challenge.
pub fn name_to_bind(store: &dyn Read, text: &str) -> Result<Option<(String, PublicKey)>, ResolveError> {
    let Some(view) = challenge(store, &resolve_challenge(store, text)?)? else {
        return Ok(None);
    };
    let name = view.challenge.name;
    let is_free = bound(store, &name)?.is_none() && named(store, &name)?.len() == 1;
    Ok(is_free.then_some((name, view.author)))
}

/// Each operator's newest challenge that is called `text`. Empty if the name is bound, or this node's owner uses it.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn unbound_namesakes(store: &dyn Read, text: &str) -> Result<Vec<ChallengeView>, StoreError> {
    let name = text.trim();
    if name.parse::<RecordId>().is_ok() || bound(store, name)?.is_some() {
        return Ok(Vec::new());
    }
    let found = named(store, name)?;
    if names::owner(store)?.is_some_and(|owner| found.contains_key(&owner)) {
        return Ok(Vec::new());
    }
    Ok(found.into_values().collect())
}

/// The write that binds a name to an operator.
#[must_use]
pub fn bind_name(name: &str, operator: &PublicKey) -> Batch {
    let mut batch = Batch::new();
    batch.put(Column::Meta, key(name), operator.to_vec());
    batch
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::machine::Store as _;

    use super::*;
    use crate::testing::{Item, Signer, World, deliver};

    #[test]
    fn a_name_that_was_used_stays_with_its_operator() {
        let world = World::new();
        let (mut reader, mut newcomer) = (world.store(), world.store());
        let (name, operator) = name_to_bind(&reader, "field").unwrap().unwrap();
        reader.commit(&bind_name(&name, &operator)).unwrap();
        let mut stranger = Signer::identity(77);
        let records = [
            stranger.profile("Operator"),
            stranger.challenge("field", world.task),
            stranger.challenge("field-w1", world.task),
        ];
        let (theirs, items) = (records[1].id(), records.map(Item::Record));
        deliver(&mut reader, &items);
        deliver(&mut newcomer, &items);

        for text in ["field", "Operator/field"] {
            assert_eq!(resolve_challenge(&reader, text).unwrap(), world.challenge);
            assert!(matches!(
                resolve_challenge(&newcomer, text),
                Err(ResolveError::Ambiguous { .. })
            ));
        }
        assert!(matches!(
            resolve_challenge(&reader, "field-w1"),
            Err(ResolveError::NotFound { .. })
        ));
        for store in [&reader, &newcomer] {
            let by = |key: PublicKey| format!("{}/field", key.fingerprint());
            assert_eq!(resolve_challenge(store, &by(operator)).unwrap(), world.challenge);
            assert_eq!(resolve_challenge(store, &by(stranger.author)).unwrap(), theirs);
            assert_eq!(name_to_bind(store, &by(stranger.author)).unwrap(), None);
        }
    }
}
