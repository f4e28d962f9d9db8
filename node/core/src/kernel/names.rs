//! Names for display. Anyone can choose any name, so an identity that resembles another is shown with its fingerprint.
//!
//! Leaderboards and proofs keep the published names, because they must not depend on which other identities a node knows.

use fieldmark_api::marketplace::{fingerprinted, with_fingerprint};
use fieldmark_ledger::identity;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;

/// The name for a `name` field. It ends with the fingerprint if another identity that the owner trusts has the same or a similar
/// name. So a stranger can neither pass for a trusted identity, nor change how that one is shown.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn shown(store: &dyn Read, trust: &TrustPolicy, key: &PublicKey) -> Result<Option<String>, StoreError> {
    let Some(name) = identity::name(store, key)? else {
        return Ok(None);
    };
    if is_shared(store, &name)? {
        let lists = [
            &trust.aggregators,
            &trust.endorsers,
            &trust.authors,
            &trust.models_by,
        ];
        for other in lists.into_iter().flatten().filter(|other| *other != key) {
            if identity::name(store, other)?.is_some_and(|theirs| identity::look_alike(&name, &theirs)) {
                return Ok(Some(with_fingerprint(&name, key)));
            }
        }
    }
    Ok(Some(name))
}

/// An identity in a sentence: its name, with the fingerprint if any other identity has a similar one, or else the start of its key.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn label(store: &dyn Read, key: &PublicKey) -> Result<String, StoreError> {
    Ok(match identity::name(store, key)? {
        Some(name) if is_shared(store, &name)? => fingerprinted(Some(&name), key),
        Some(name) => name,
        None => key.short(),
    })
}

fn is_shared(store: &dyn Read, name: &str) -> Result<bool, StoreError> {
    Ok(identity::namesakes(store, name, 2)?.len() > 1)
}

#[cfg(test)]
mod tests {
    use fieldmark_ledger::payload::Profile;
    use fieldmark_ledger::store::MemoryStore;
    use fieldmark_protocol::Kind;

    use super::*;
    use crate::testing::Signer;

    #[test]
    fn a_namesake_of_a_trusted_identity_is_shown_with_its_fingerprint() {
        let mut store = MemoryStore::new();
        let [lab, twin, north] = [(1, "lab"), (2, "1аb"), (3, "north")].map(|(seed, name)| {
            let mut signer = Signer::identity(seed);
            let profile = Profile {
                name: name.to_owned(),
                about: String::new(),
            };
            signer.say(&mut store, Kind::Profile, profile.encode());
            signer.author
        });
        let trust = TrustPolicy {
            aggregators: [lab, north].into(),
            ..TrustPolicy::default()
        };
        let name = |key| shown(&store, &trust, &key).unwrap().unwrap();
        let marked = format!("1аb ({})", twin.fingerprint());
        assert_eq!([lab, twin, north].map(name), ["lab", marked.as_str(), "north"]);
        assert_eq!(fingerprinted(Some(&marked), &twin), marked);
        assert_eq!(label(&store, &twin).unwrap(), marked);
        assert_eq!(label(&store, &north).unwrap(), "north");
    }
}
