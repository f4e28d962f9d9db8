//! Describes identities for a reader: fingerprint, trust, endorsements, first seen, and whether the name is shared.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use fieldmark_api::marketplace::{Endorser, Publisher};
use fieldmark_ledger::{endorsement, identity};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Read, StoreError};

use super::{Reader, first_seen};

/// Most endorsers of one identity that are read, besides those that the reader trusts.
const ENDORSERS_READ_MAX: usize = 8;
/// Most endorsements that are listed.
const ENDORSEMENTS_MAX: usize = 3;
/// Most identities of the same name that are read.
const NAMESAKES_READ_MAX: usize = 256;
/// Most of them that are listed.
const NAMESAKES_MAX: usize = 10;
/// A role with this prefix permits challenges on one restricted model, and says nothing about its subject.
const PERMISSION_PREFIX: &str = "operator.";

/// Looks up identities, each once. It is meant to live for one request.
pub struct Directory<'a> {
    pub(super) store: &'a dyn Read,
    pub(super) reader: &'a Reader,
    known: BTreeMap<PublicKey, Publisher>,
}

impl fmt::Debug for Directory<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Directory").finish_non_exhaustive()
    }
}

impl<'a> Directory<'a> {
    /// A directory of the identities in a store.
    #[must_use]
    pub fn new(store: &'a dyn Read, reader: &'a Reader) -> Self {
        let known = BTreeMap::new();
        Self { store, reader, known }
    }

    /// An identity as the reader sees it.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn publisher(&mut self, key: &PublicKey) -> Result<Publisher, StoreError> {
        if let Some(known) = self.known.get(key) {
            return Ok(known.clone());
        }
        let name = identity::name(self.store, key)?;
        let namesakes = name.as_ref().map(|name| identity::namesakes(self.store, name, 2));
        let seen = first_seen::of(self.store, key)?;
        let publisher = Publisher {
            is_you: *key == self.reader.identity,
            trusted: self.trusts(key),
            endorsed_by: self.endorsers(key)?,
            first_seen_ms: seen.map(|seen| seen.at_ms),
            seniority: seen.map(|seen| seen.seniority),
            name_is_shared: namesakes.transpose()?.is_some_and(|all| all.len() > 1),
            ..Publisher::unknown(*key, name)
        };
        self.known.insert(*key, publisher.clone());
        Ok(publisher)
    }

    /// Saves the lookup of an identity whose description is known to be current.
    pub(crate) fn remember(&mut self, publisher: Publisher) {
        self.known.insert(publisher.identity, publisher);
    }

    /// Several identities, in order.
    ///
    /// # Errors
    /// As [`Self::publisher`].
    pub fn publishers(&mut self, keys: &[PublicKey]) -> Result<Vec<Publisher>, StoreError> {
        keys.iter().map(|key| self.publisher(key)).collect()
    }

    /// The best known of the other identities that use or have used a similar name.
    ///
    /// # Errors
    /// As [`Self::publisher`].
    pub fn namesakes(&mut self, of: &Publisher) -> Result<Vec<Publisher>, StoreError> {
        let Some(name) = &of.name else {
            return Ok(Vec::new());
        };
        let mut keys = identity::namesakes(self.store, name, NAMESAKES_READ_MAX)?;
        keys.retain(|key| *key != of.identity);
        let mut others = self.publishers(&keys)?;
        others.sort_by_key(Publisher::standing);
        others.truncate(NAMESAKES_MAX);
        Ok(others)
    }

    fn trusts(&self, key: &PublicKey) -> bool {
        let trust = &self.reader.trust;
        let lists = [
            &trust.aggregators,
            &trust.endorsers,
            &trust.authors,
            &trust.models_by,
        ];
        lists.iter().any(|list| list.contains(key))
    }

    /// Strangers' endorsements cannot crowd out those of trusted identities.
    fn endorsers(&self, subject: &PublicKey) -> Result<Vec<Endorser>, StoreError> {
        let (me, trust) = (&self.reader.identity, &self.reader.trust);
        let mut authors = BTreeSet::from_iter(endorsement::authors(self.store, subject, ENDORSERS_READ_MAX)?);
        if authors.len() >= ENDORSERS_READ_MAX {
            authors.extend(trust.aggregators.iter().chain(&trust.authors));
            authors.extend(trust.models_by.iter().chain(&trust.endorsers).chain([me]));
        }
        authors.remove(subject);
        authors.retain(|author| !trust.vetted_only || author == me || self.trusts(author));
        let mut authors = Vec::from_iter(authors);
        authors.sort_by_key(|author| (author != me, !self.trusts(author)));
        let mut endorsers = Vec::new();
        for author in authors {
            let views = endorsement::by(self.store, subject, &author)?;
            let current = views
                .into_iter()
                .map(|view| view.endorsement)
                .find(|endorsement| {
                    endorsement.holds_until(self.reader.now_ms)
                        && !endorsement.role.starts_with(PERMISSION_PREFIX)
                });
            let Some(current) = current else { continue };
            endorsers.push(Endorser {
                identity: author,
                name: identity::name(self.store, &author)?,
                is_you: author == *me,
                trusted: author == *me || self.trusts(&author),
                role: current.role,
            });
            if endorsers.len() == ENDORSEMENTS_MAX {
                break;
            }
        }
        Ok(endorsers)
    }
}
