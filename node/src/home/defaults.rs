//! `defaults.toml`: the network defaults that this node adopted, and the trust that only they gave.
//!
//! Their committee is one of the sets in `trust.toml`. Before version 0.6.0, only this file said that its members count only together.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use fieldmark_libp2p::{Multiaddr, Scope, scope_of};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::defaults::NetworkDefaults;
use fieldmark_protocol::trust::TrustPolicy;
use serde::{Deserialize, Serialize};
use ureq::http::Uri;

use super::{Home, HomeError, TRUST, files, read_trust, settings};

pub(super) const DEFAULTS: &str = "defaults.toml";

/// A network's verified defaults, as a node keeps them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdoptedDefaults {
    pub defaults: NetworkDefaults,
    /// The signed file.
    pub file: Vec<u8>,
    /// Where they were fetched, or the start of an invite that had them; `None` on the founder's node.
    pub url: Option<String>,
    /// The aggregators and endorsers that are trusted only because defaults named them.
    pub granted: TrustPolicy,
    /// The other default committees that a version before 0.6.0 has adopted.
    earlier: Vec<BTreeSet<PublicKey>>,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    url: Option<String>,
    /// In hex.
    file: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    earlier: Vec<BTreeSet<PublicKey>>,
    granted: TrustPolicy,
}

impl AdoptedDefaults {
    /// Defaults that are about to be adopted, with the grants of those that they replace.
    #[must_use]
    pub fn new(
        defaults: NetworkDefaults,
        file: Vec<u8>,
        url: Option<String>,
        replaced: Option<Self>,
    ) -> Self {
        Self {
            defaults,
            file,
            url,
            granted: replaced.map(|old| old.granted).unwrap_or_default(),
            earlier: Vec::new(),
        }
    }

    /// Whether the network is on this machine. Only the owner's input decides that: the URL, or the addresses that it signed itself.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        let Some(url) = &self.url else {
            let scope = |text: &String| text.parse::<Multiaddr>().ok().and_then(|addr| scope_of(&addr));
            let mut scopes = self.defaults.addresses.iter().map(scope);
            return scopes.all(|scope| scope == Some(Scope::Machine));
        };
        let uri = url.parse::<Uri>().unwrap_or_default();
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    /// The default committee.
    #[must_use]
    pub fn committee(&self) -> BTreeSet<PublicKey> {
        self.defaults.committee.iter().map(|seat| seat.identity).collect()
    }

    /// The trust policy after adoption. What only earlier defaults granted is withdrawn; what the owner chose stays. Afterwards
    /// `granted` covers both the old and the new grants, so that an interrupted adoption can be repeated.
    pub fn apply(&mut self, trust: &TrustPolicy) -> TrustPolicy {
        let committee = self.committee();
        let mut trust = self.withdraw(trust, &committee);
        self.granted.aggregators.extend(&committee - &trust.aggregators);
        trust.add_set(committee);
        for party in &self.defaults.endorsers {
            if trust.endorsers.insert(party.identity) {
                self.granted.endorsers.insert(party.identity);
            }
        }
        trust.vetted_only = !self.defaults.endorsers.is_empty();
        trust
    }

    /// A trust policy without what only defaults granted, except for the aggregators that are `kept`.
    #[must_use]
    pub fn withdraw(&self, trust: &TrustPolicy, kept: &BTreeSet<PublicKey>) -> TrustPolicy {
        let mut trust = TrustPolicy {
            endorsers: &trust.endorsers - &self.granted.endorsers,
            vetted_only: false,
            ..trust.clone()
        };
        for key in self.granted.aggregators.difference(kept) {
            trust.remove(key);
        }
        trust
    }

    /// Adds the sets that a version before 0.6.0 left out of the trust policy.
    fn complete(&self, trust: &mut TrustPolicy) {
        let granted = &self.granted.aggregators & &trust.unconfirmed();
        if granted.is_empty() {
            return;
        }
        trust.only_in_sets.extend(granted);
        for committee in std::iter::once(self.committee()).chain(self.earlier.iter().cloned()) {
            if committee.is_subset(&trust.aggregators) {
                trust.add_set(committee);
            }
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
            // Without the file, each default aggregator of an earlier version would count as the owner's own choice.
            settings::check(dir, DEFAULTS)?;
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
            earlier: stored.earlier,
        }))
    }

    /// The network's default committee; empty without defaults.
    ///
    /// # Errors
    /// As [`Home::defaults`].
    pub fn default_committee(&self) -> Result<BTreeSet<PublicKey>, HomeError> {
        Ok(self
            .defaults()?
            .map(|adopted| adopted.committee())
            .unwrap_or_default())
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
            earlier: adopted.earlier.clone(),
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
        std::fs::remove_file(&path).map_err(HomeError::io("remove", &path))?;
        settings::forget(self.path(), DEFAULTS)
    }

    /// Records that the owner chose these identities, so that later defaults do not withdraw them. The trust policy is saved first.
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

/// The trust policy of a data directory.
pub(super) fn trust_of(dir: &Path) -> Result<TrustPolicy, HomeError> {
    // A command may change both files meanwhile. It saves the sets before it removes a grant, so the defaults are read first.
    let adopted = Home::defaults_of(dir)?;
    let mut trust = read_trust(&dir.join(TRUST))?;
    if let Some(adopted) = adopted {
        adopted.complete(&mut trust);
    }
    Ok(trust)
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::invite::Named;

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
            domains: std::collections::BTreeMap::new(),
        };
        let file = defaults.sign(&home.identity).unwrap();
        let mut adopted = AdoptedDefaults::new(defaults, file, None, home.defaults().unwrap());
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
        let trust = home.trust_now().unwrap();
        assert_eq!(trust.assumptions(), [keys(&[1]), keys(&[6, 7])]);
        assert_eq!(
            (trust.aggregators, trust.endorsers),
            (keys(&[1, 2, 6, 7]), keys(&[]))
        );
    }

    fn covers(dir: &Path, committee: &[u8]) -> bool {
        !Home::open(dir)
            .unwrap()
            .trust
            .relied_on(&keys(committee))
            .is_empty()
    }

    #[test]
    fn default_aggregators_count_only_together_unless_the_owner_chose_them() {
        let dir = tempfile::tempdir().unwrap();
        let mut home = Home::create(dir.path(), InitOptions::default()).unwrap();
        adopt(&mut home, &[1, 2], &[]);
        assert!(covers(dir.path(), &[1, 2, 9]) && !covers(dir.path(), &[2, 9]));
        adopt(&mut home, &[1, 2, 3], &[]);
        assert!(covers(dir.path(), &[1, 2]) && !covers(dir.path(), &[2, 3]));
        adopt(&mut home, &[2, 3], &[]);
        assert!(!covers(dir.path(), &[1, 2]) && covers(dir.path(), &[2, 3]));
    }

    #[test]
    fn the_defaults_of_an_earlier_version_become_sets() {
        let dir = tempfile::tempdir().unwrap();
        let mut home = Home::create(dir.path(), InitOptions::default()).unwrap();
        adopt(&mut home, &[1, 2, 3], &[]);
        let mut adopted = home.defaults().unwrap().unwrap();
        adopted.earlier = vec![keys(&[1, 2]), keys(&[1, 4])];
        home.save_defaults(&adopted).unwrap();
        home.save_trust(aggregators(&[1, 2, 3, 7])).unwrap();
        let expected = [keys(&[1, 2]), keys(&[1, 2, 3]), keys(&[7])];
        assert_eq!(home.trust.assumptions(), expected);
        home.save_trust(home.trust.clone()).unwrap();
        home.keep_trusted(&aggregators(&[1, 2, 3])).unwrap();
        assert_eq!(home.trust_now().unwrap().assumptions(), expected);
    }

    #[test]
    fn a_lost_file_of_defaults_does_not_widen_trust() {
        let dir = tempfile::tempdir().unwrap();
        let mut home = Home::create(dir.path(), InitOptions::default()).unwrap();
        adopt(&mut home, &[1, 2], &[]);
        home.copy_settings();
        let (path, aside) = (dir.path().join(DEFAULTS), dir.path().join("aside"));
        std::fs::rename(&path, &aside).unwrap();
        assert!(home.trust_now().unwrap_err().to_string().contains("is missing"));
        std::fs::rename(&aside, &path).unwrap();
        home.forget_defaults().unwrap();
        assert_eq!(home.defaults().unwrap(), None);
    }

    #[test]
    fn a_strangers_addresses_do_not_make_a_network_local() {
        let dir = tempfile::tempdir().unwrap();
        let mut home = Home::create(dir.path(), InitOptions::default()).unwrap();
        adopt(&mut home, &[1, 2], &[]);
        let mut adopted = home.defaults().unwrap().unwrap();
        adopted.defaults.addresses = vec!["/ip4/127.0.0.1/udp/1/quic-v1".into()];
        for (url, expected) in [
            (None, true),
            (Some("http://[::1]:8080/x"), true),
            (Some("https://127.0.0.1.example.org/x"), false),
        ] {
            adopted.url = url.map(str::to_owned);
            assert_eq!(adopted.is_loopback(), expected, "{url:?}");
        }
    }
}
