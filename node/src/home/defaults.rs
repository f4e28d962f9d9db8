//! `defaults.toml`: the network defaults that this node adopted, and the trust that only they gave.

use std::collections::BTreeSet;
use std::path::Path;

use fieldmark_protocol::PublicKey;
use fieldmark_protocol::defaults::NetworkDefaults;
use fieldmark_protocol::invite::Named;
use fieldmark_protocol::trust::TrustPolicy;
use serde::{Deserialize, Serialize};

use super::{Home, HomeError, files};

pub(super) const DEFAULTS: &str = "defaults.toml";

/// A network's verified defaults, as a node keeps them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdoptedDefaults {
    pub defaults: NetworkDefaults,
    /// The signed file.
    pub file: Vec<u8>,
    /// Where they were fetched; `None` on the founder's node.
    pub url: Option<String>,
    /// The aggregators and endorsers that are trusted only because defaults named them.
    pub granted: TrustPolicy,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    url: Option<String>,
    /// In hex.
    file: String,
    granted: TrustPolicy,
}

impl AdoptedDefaults {
    /// The trust policy after adoption. What only earlier defaults granted is withdrawn; what the owner chose stays. Afterwards
    /// `granted` covers both the old and the new grants, so that an interrupted adoption can be repeated.
    pub fn apply(&mut self, trust: &TrustPolicy) -> TrustPolicy {
        let mut trust = self.withdraw(trust);
        let (defaults, granted) = (&self.defaults, &mut self.granted);
        grant(
            &mut trust.aggregators,
            &mut granted.aggregators,
            &defaults.committee,
        );
        grant(&mut trust.endorsers, &mut granted.endorsers, &defaults.endorsers);
        trust.vetted_only = !defaults.endorsers.is_empty();
        trust
    }

    /// A trust policy without what only defaults granted.
    #[must_use]
    pub fn withdraw(&self, trust: &TrustPolicy) -> TrustPolicy {
        TrustPolicy {
            aggregators: &trust.aggregators - &self.granted.aggregators,
            endorsers: &trust.endorsers - &self.granted.endorsers,
            vetted_only: false,
            ..trust.clone()
        }
    }

    /// Forgets the grants that a saved trust policy no longer has.
    pub fn settle(&mut self, trust: &TrustPolicy) {
        self.granted
            .aggregators
            .retain(|key| trust.aggregators.contains(key));
        self.granted.endorsers.retain(|key| trust.endorsers.contains(key));
    }
}

impl Home {
    /// The adopted defaults, as the file has them now.
    ///
    /// # Errors
    /// [`HomeError::Damaged`] and [`HomeError::Io`].
    pub fn defaults(&self) -> Result<Option<AdoptedDefaults>, HomeError> {
        Self::defaults_of(self.path())
    }

    /// The adopted defaults of a data directory, which need not exist.
    ///
    /// # Errors
    /// As [`Home::defaults`].
    pub fn defaults_of(dir: &Path) -> Result<Option<AdoptedDefaults>, HomeError> {
        let path = dir.join(DEFAULTS);
        if !files::is_there(&path)? {
            return Ok(None);
        }
        let damaged = |error: &dyn std::error::Error| HomeError::damaged(&path, error.to_string());
        let stored: Stored = toml::from_str(&files::read_text(&path)?).map_err(|error| damaged(&error))?;
        let file = hex::decode(stored.file).map_err(|error| damaged(&error))?;
        Ok(Some(AdoptedDefaults {
            defaults: NetworkDefaults::read(&file).map_err(|error| damaged(&error))?,
            file,
            url: stored.url,
            granted: stored.granted,
        }))
    }

    /// Replaces the adopted defaults. The caller saves the trust policy.
    ///
    /// # Errors
    /// [`HomeError::Io`].
    pub fn save_defaults(&self, adopted: &AdoptedDefaults) -> Result<(), HomeError> {
        let path = self.path().join(DEFAULTS);
        let stored = Stored {
            url: adopted.url.clone(),
            file: hex::encode(&adopted.file),
            granted: adopted.granted.clone(),
        };
        let text = toml::to_string(&stored).map_err(|error| HomeError::damaged(&path, error.to_string()))?;
        files::replace(&path, text.as_bytes())
    }

    /// Removes the adopted defaults. The caller has withdrawn their trust.
    ///
    /// # Errors
    /// [`HomeError::Io`].
    pub fn forget_defaults(&self) -> Result<(), HomeError> {
        let path = self.path().join(DEFAULTS);
        std::fs::remove_file(&path).map_err(HomeError::io("remove", &path))
    }

    /// Records that the owner chose these identities, so that later defaults do not withdraw them.
    ///
    /// # Errors
    /// As [`Home::defaults`].
    pub fn keep_trusted(&self, chosen: &TrustPolicy) -> Result<(), HomeError> {
        let Some(mut adopted) = self.defaults()? else {
            return Ok(());
        };
        let granted = &mut adopted.granted;
        granted.aggregators = &granted.aggregators - &chosen.aggregators;
        granted.endorsers = &granted.endorsers - &chosen.endorsers;
        self.save_defaults(&adopted)
    }
}

fn grant(trusted: &mut BTreeSet<PublicKey>, granted: &mut BTreeSet<PublicKey>, named: &[Named]) {
    for party in named {
        if trusted.insert(party.identity) {
            granted.insert(party.identity);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::home::InitOptions;

    fn keys(digits: &[u8]) -> BTreeSet<PublicKey> {
        digits.iter().map(|digit| PublicKey::new([*digit; 32])).collect()
    }

    fn aggregators(digits: &[u8]) -> TrustPolicy {
        TrustPolicy {
            aggregators: keys(digits),
            ..TrustPolicy::default()
        }
    }

    fn adopt(home: &mut Home, committee: &[u8], endorsers: &[u8]) {
        let unnamed = |identity| Named {
            identity,
            name: String::new(),
        };
        let defaults = NetworkDefaults {
            network: "main".into(),
            founder: unnamed(home.identity.public()),
            sequence: 1,
            addresses: vec!["/a".into()],
            committee: keys(committee).into_iter().map(unnamed).collect(),
            endorsers: keys(endorsers).into_iter().map(unnamed).collect(),
        };
        let mut adopted = AdoptedDefaults {
            file: defaults.sign(&home.identity).unwrap(),
            defaults,
            url: None,
            granted: home
                .defaults()
                .unwrap()
                .map(|old| old.granted)
                .unwrap_or_default(),
        };
        let trust = adopted.apply(&home.trust);
        home.save_trust(trust).unwrap();
        adopted.settle(&home.trust);
        home.save_defaults(&adopted).unwrap();
        assert_eq!(home.defaults().unwrap(), Some(adopted));
    }

    #[test]
    fn an_update_withdraws_only_the_trust_that_defaults_gave() {
        let dir = tempfile::tempdir().unwrap();
        let mut home = Home::create(dir.path(), InitOptions::default()).unwrap();
        home.save_trust(aggregators(&[1])).unwrap();
        adopt(&mut home, &[1, 2, 3, 4], &[8]);
        home.keep_trusted(&aggregators(&[2])).unwrap();
        adopt(&mut home, &[4, 5], &[9]);
        let trust = home.trust_now().unwrap();
        assert!(trust.vetted_only);
        assert_eq!(
            (trust.aggregators, trust.endorsers),
            (keys(&[1, 2, 4, 5]), keys(&[9]))
        );
        adopt(&mut home, &[6, 7], &[]);
        assert_eq!(home.trust_now().unwrap(), aggregators(&[1, 2, 6, 7]));
    }
}
