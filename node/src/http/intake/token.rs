//! The token of a replica: a scoped token, and the keys with which it hashes request ids and persons as its node does.
//!
//! Because the token carries the keys, a replica starts without reaching the node, and no key is on its disk or in a request.

use std::fmt;

use fieldmark_node_data::PersonKey;
use fieldmark_spool::Keys;

use crate::home::Home;
use crate::http::api::scope::Scope;

const PREFIX: &str = "replica";

/// What `serve --feedback-to` needs from its node. Every part is a one-way function of the node's secrets.
pub struct ReplicaToken {
    /// The part that is sent to the node.
    pub bearer: String,
    pub keys: Keys,
    pub person_key: PersonKey,
}

impl ReplicaToken {
    /// The token for the replicas of this node.
    #[must_use]
    pub fn of(home: &Home) -> Self {
        Self {
            bearer: Scope::FORWARDING.token(home.token()),
            keys: Keys::new(&home.dataset_secret),
            person_key: PersonKey::new(&home.dataset_secret),
        }
    }

    /// `replica.BEARER.KEYS.FINGERPRINT`
    #[must_use]
    pub fn encode(&self) -> String {
        format!(
            "{PREFIX}.{}.{}.{}",
            self.bearer,
            hex::encode(self.key_bytes()),
            self.fingerprint()
        )
    }

    /// `None` for any other text. The fingerprint detects a mistyped key, which would give each person a second budget.
    #[must_use]
    pub fn decode(text: &str) -> Option<Self> {
        let mut parts = text.trim().split('.').skip(1);
        let (bearer, bytes) = (hex::decode(parts.next()?).ok()?, hex::decode(parts.next()?).ok()?);
        let (person, keys) = bytes.as_chunks().0.split_last()?;
        let token = Self {
            bearer: hex::encode(bearer),
            keys: Keys::from_bytes(keys.try_into().ok()?),
            person_key: PersonKey::from_bytes(*person),
        };
        (token.encode() == text.trim()).then_some(token)
    }

    /// Identifies the keys, and so the node. It stays the same when tokens are revoked.
    #[must_use]
    pub fn fingerprint(&self) -> String {
        blake3::hash(&self.key_bytes())
            .to_hex()
            .chars()
            .take(16)
            .collect()
    }

    fn key_bytes(&self) -> Vec<u8> {
        [self.keys.to_bytes().as_flattened(), &self.person_key.to_bytes()].concat()
    }
}

impl fmt::Debug for ReplicaToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReplicaToken(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::home::InitOptions;

    #[test]
    fn a_replica_hashes_as_its_node_does_without_its_secrets() {
        let directory = tempfile::tempdir().unwrap();
        let home = Home::create(directory.path(), InitOptions::default()).unwrap();
        let (text, secret) = (ReplicaToken::of(&home).encode(), &home.dataset_secret);
        assert!(!text.contains(&hex::encode(secret)) && !text.contains(home.token()));
        let token = ReplicaToken::decode(&format!("{text}\n")).unwrap();
        assert_eq!(token.keys.prefix("r1"), Keys::new(secret).prefix("r1"));
        assert_eq!(
            token.person_key.person("Ada"),
            PersonKey::new(secret).person("ada")
        );
        let mistyped = text.replace(&hex::encode(token.person_key.to_bytes()), &"0".repeat(64));
        for wrong in [&mistyped, &text[..200], &token.bearer, ""] {
            assert!(ReplicaToken::decode(wrong).is_none());
        }
    }
}
