//! Keeps the index consistent with the ledger.
//!
//! [`Changes`] says where to look, and the ledger says what is true, so changes may be repeated or reordered. Results are read
//! from the ledger again before they are returned.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::marketplace::Publisher;
use fieldmark_api::node::Event;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::effect::Effects;
use fieldmark_ledger::payload::Body;
use fieldmark_ledger::{identity, log, tasks};
use fieldmark_protocol::card::{self, Card};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, RecordId, Runtime};

use super::relevance::Terms;
use super::{Index, Inputs, Interface, Leaderboard, Page, Query, Reputation};
use crate::views::marketplace::{Directory, Evidence, Reader, first_seen};

/// Most changes that are queued; beyond that, the whole catalogue is read again.
const CHANGES_MAX: usize = 1 << 18;
/// Most cards that one update reads.
const CARDS_PER_UPDATE: usize = 256;
/// Most identities of one name that are described again when another takes it.
const NAMESAKES_MAX: usize = 8;
/// How often vouched-for publishers are checked for expired endorsements.
const RECHECK_MS: u64 = 60_000;

#[derive(Debug, Clone, Copy)]
enum Change {
    Record(RecordId),
    Fork(PublicKey),
    Card(RecordId),
}

/// What has happened since the last update.
#[derive(Debug, Default)]
pub struct Changes {
    queue: Vec<Change>,
    is_incomplete: bool,
}

impl Changes {
    /// Queues an event, and returns whether it may affect the index.
    pub fn event(&mut self, event: &Event) -> bool {
        match event {
            Event::Record { id, .. } => self.push(Change::Record(*id)),
            Event::Fork { log, .. } => self.push(Change::Fork(*log)),
            Event::Pulled { release } => self.card(*release),
            Event::SetAside(_) => self.missed(),
            _ => return false,
        }
        true
    }

    /// The card or the manifest of a release has arrived.
    pub fn card(&mut self, release: RecordId) {
        self.push(Change::Card(release));
    }

    /// Some changes were lost.
    pub fn missed(&mut self) {
        (self.queue, self.is_incomplete) = (Vec::new(), true);
    }

    fn push(&mut self, change: Change) {
        match self.queue.len() < CHANGES_MAX {
            true => self.queue.push(change),
            false => self.missed(),
        }
    }
}

/// What must be read again.
#[derive(Debug, Default)]
struct Stale {
    releases: Vec<RecordId>,
    /// Identities of which any record may have started or ceased to count.
    authors: BTreeSet<PublicKey>,
    publishers: BTreeSet<PublicKey>,
}

impl Stale {
    fn record(&mut self, store: &dyn Read, id: RecordId) -> Result<(), StoreError> {
        let Some(record) = log::record(store, &id)? else {
            return Ok(());
        };
        let author = record.header().author;
        match Body::of(&record) {
            Some(Body::Release(_)) => self.releases.push(id),
            Some(Body::Withdrawal(withdrawal)) => self.releases.push(withdrawal.release),
            // The first other identity with a name makes that name a shared one.
            Some(Body::Profile(profile)) => {
                self.publishers.insert(author);
                self.publishers
                    .extend(identity::namesakes(store, &profile.name, NAMESAKES_MAX)?);
            }
            Some(Body::Endorsement(endorsement)) => self.publishers.extend([endorsement.subject]),
            Some(Body::Certificate(_) | Body::Revocation(_)) => self.authors.extend([author]),
            // A release beyond the end of its log counts again once a committee has measured it.
            Some(Body::Task(task)) => self.releases.extend(&task.statistics.releases),
            Some(Body::Transcript(transcript)) => {
                let task = tasks::task(store, &transcript.batch.task)?;
                self.releases
                    .extend(task.iter().flat_map(|view| &view.task.statistics.releases));
            }
            _ => {}
        }
        Ok(())
    }

    fn fork(&mut self, store: &dyn Read, key: &PublicKey) -> Result<(), StoreError> {
        if let Some((_, last)) = log::last(store, key)? {
            let record = log::record(store, &last)?;
            self.authors.extend(record.map(|record| record.header().author));
        }
        Ok(())
    }
}

/// The search index of one reader, with what it takes to keep it current.
#[derive(Debug, Default)]
pub struct Indexer {
    index: Index,
    /// Whether the last update succeeded. If not, the next one reads the whole catalogue.
    is_current: bool,
    trust: TrustPolicy,
    rechecked_ms: u64,
    /// The descriptions of publishers without endorsements. Others can change with time, and are looked up for every search.
    described: BTreeMap<PublicKey, Publisher>,
    /// Releases whose cards may be available and are not indexed yet. The last is read first.
    cards: Vec<RecordId>,
    /// The same for their interfaces.
    interfaces: BTreeSet<RecordId>,
}

impl Indexer {
    /// An empty index. `seed` keys its hash tables and should be secret; results do not depend on it.
    #[must_use]
    pub fn new(seed: u128) -> Self {
        let mut indexer = Self::default();
        indexer.index.terms = Terms::new(seed);
        indexer
    }

    /// Applies changes, and indexes a limited number of cards, those of the latest changes first. `card` returns the text of a
    /// release's card if it is available.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn update(
        &mut self,
        store: &dyn Read,
        reader: &Reader,
        changes: Changes,
        card: &dyn Fn(&ReleaseView) -> Option<String>,
    ) -> Result<(), StoreError> {
        let mut stale = Stale::default();
        let is_rebuild = !std::mem::take(&mut self.is_current) || changes.is_incomplete;
        if is_rebuild {
            self.cards.clear();
            stale.releases.extend(catalogue::ids(store)?.into_iter().rev());
        }
        for change in changes.queue {
            match change {
                Change::Record(id) => stale.record(store, id)?,
                Change::Fork(key) => stale.fork(store, &key)?,
                Change::Card(id) => stale.releases.push(id),
            }
        }
        if is_rebuild || self.trust != reader.trust {
            stale.publishers.extend(self.index.publishers_where(|_| true));
            self.trust.clone_from(&reader.trust);
        }
        if !stale.authors.is_empty() || reader.now_ms.abs_diff(self.rechecked_ms) >= RECHECK_MS {
            stale
                .publishers
                .extend(self.index.publishers_where(|one| one.is_vouched_for));
            self.rechecked_ms = reader.now_ms;
        }
        // After an upgrade, the index may be built before the state machines have recorded the identities that were already known.
        let undated: Vec<_> = self
            .index
            .publishers_where(|one| one.first_seen.is_none())
            .collect();
        if let Some(identity) = undated.first()
            && first_seen::of(store, identity)?.is_some()
        {
            stale.publishers.extend(undated);
        }
        self.refresh(store, reader, stale)?;
        self.read_cards(store, card)?;
        self.is_current = true;
        Ok(())
    }

    /// Number of releases whose cards further updates will look for.
    #[must_use]
    pub fn pending_cards(&self) -> usize {
        self.cards.len()
    }

    /// Indexes the interfaces of a limited number of releases, and returns whether more are waiting. `of` returns one if it is known.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn read_interfaces(
        &mut self,
        store: &dyn Read,
        of: &dyn Fn(&ReleaseView) -> Option<Interface>,
    ) -> Result<bool, StoreError> {
        let effects = Effects::new(store);
        for _ in 0..CARDS_PER_UPDATE {
            let Some(id) = self.interfaces.pop_first() else {
                break;
            };
            let interface = self.view(&effects, &id)?.and_then(|view| of(&view));
            if let Some((number, interface)) = self.index.by_id.get(&id).copied().zip(interface) {
                self.index.put_interface(number, &interface);
            }
        }
        Ok(!self.interfaces.is_empty())
    }

    /// Number of releases that are not withdrawn, and whose interfaces are not known.
    #[must_use]
    pub fn undescribed(&self) -> usize {
        let current = self
            .index
            .documents
            .iter()
            .filter(|one| one.counts && !one.withdrawn);
        current.filter(|one| one.needs.is_none()).count()
    }

    /// The task of a release whose card states none.
    #[must_use]
    pub fn inferred_task(&self, id: &RecordId) -> Option<&'static str> {
        self.index.document(id)?.inferred_task
    }

    /// The columns that a release needs and a dataset lacks.
    #[must_use]
    pub fn missing_columns(&self, id: &RecordId, data: &Inputs) -> Vec<String> {
        let missing = |document| self.index.missing(document, &self.index.offer(data));
        self.index.document(id).map(missing).unwrap_or_default()
    }

    /// Replaces the leaderboards that order results. Those that anyone could have stuffed count only if `include_unvetted`.
    pub fn put_evidence(&mut self, evidence: &Evidence, include_unvetted: bool) {
        let vouched = evidence.of_vouched_operators();
        let leaderboards = evidence
            .rankings(include_unvetted)
            .map(|(id, ranks)| Leaderboard {
                id,
                is_vouched_for: vouched.contains(&id),
                ranks,
            });
        self.index.put_leaderboards(leaderboards.collect());
    }

    /// The number of releases that are not withdrawn, by lower-case task.
    #[must_use]
    pub fn task_counts(&self) -> BTreeMap<String, usize> {
        self.index.task_counts()
    }

    /// Runs a query, and returns the page with the release of each hit, without its author's name. `fits` decides, if the query asks for it, whether a
    /// release of some runtime and size fits the machine.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn search(
        &mut self,
        store: &dyn Read,
        query: &Query,
        now_ms: u64,
        fits: &dyn Fn(&Runtime, u64) -> bool,
    ) -> Result<(Page, Vec<ReleaseView>), StoreError> {
        let effects = Effects::new(store);
        // Every repetition has hidden a release.
        loop {
            let mut page = self.index.search(query, now_ms, fits);
            let mut views = Vec::with_capacity(page.hits.len());
            for hit in &page.hits {
                match self.view(&effects, &hit.release)? {
                    Some(view) => views.push(view),
                    None => self.index.hide_release(&hit.release),
                }
            }
            if views.len() == page.hits.len() {
                if !self.cards.is_empty() {
                    let note = "model cards are still being indexed, so some matches may be missing";
                    page.notes.push(note.to_owned());
                }
                return Ok((page, views));
            }
        }
    }

    /// A directory that knows the authors of these releases as of the last update.
    #[must_use]
    pub fn directory<'a>(
        &self,
        store: &'a dyn Read,
        reader: &'a Reader,
        views: &[ReleaseView],
    ) -> Directory<'a> {
        let mut directory = Directory::new(store, reader);
        for publisher in views.iter().filter_map(|view| self.described.get(&view.author)) {
            directory.remember(publisher.clone());
        }
        directory
    }

    /// An indexed release if it counts. It saves the scans that [`catalogue::release`] makes for names and withdrawals.
    fn view(&self, effects: &Effects<'_>, id: &RecordId) -> Result<Option<ReleaseView>, StoreError> {
        if self.index.is_withdrawn(id) {
            return catalogue::release(effects.store(), id);
        }
        let Some((record, effect)) = effects.held(id)?.filter(|(_, effect)| effect.counts()) else {
            return Ok(None);
        };
        let (Some(Body::Release(release)), header) = (Body::of(&record), record.header()) else {
            return Ok(None);
        };
        Ok(Some(ReleaseView {
            id: *id,
            author: header.author,
            author_name: None,
            log: header.log,
            release: *release,
            created_at_ms: header.created_at_ms,
            withdrawn: None,
            author_equivocated: effect.author_equivocated(),
        }))
    }

    fn refresh(&mut self, store: &dyn Read, reader: &Reader, mut stale: Stale) -> Result<(), StoreError> {
        for author in stale.authors {
            stale.releases.extend(catalogue::ids_by_author(store, &author)?);
            stale.publishers.insert(author);
        }
        for id in stale.releases {
            let Some(view) = catalogue::release(store, &id)? else {
                self.index.hide_release(&id);
                continue;
            };
            if !self.index.has_publisher(&view.author) {
                stale.publishers.insert(view.author);
            }
            self.index.put_release(&view);
            if self.index.missing_card(&id).is_some() {
                self.cards.push(id);
            }
            if self
                .index
                .document(&id)
                .is_some_and(|document| document.needs.is_none())
            {
                self.interfaces.insert(id);
            }
        }
        if self.cards.len() > 2 * self.index.documents.len() {
            self.cards.sort_unstable();
            self.cards.dedup();
        }
        stale
            .publishers
            .retain(|identity| self.index.has_publisher(identity));
        if stale.publishers.is_empty() {
            return Ok(());
        }
        let mut directory = Directory::new(store, reader);
        for identity in stale.publishers {
            let publisher = directory.publisher(&identity)?;
            let reputation = Reputation {
                is_vouched_for: publisher.standing().is_vouched_for(),
                first_seen: first_seen::of(store, &identity)?,
                name: publisher.name.clone().unwrap_or_default(),
            };
            self.index.put_publisher(identity, reputation);
            match publisher.endorsed_by.is_empty() {
                true => self.described.insert(identity, publisher),
                false => self.described.remove(&identity),
            };
        }
        Ok(())
    }

    fn read_cards(
        &mut self,
        store: &dyn Read,
        text_of: &dyn Fn(&ReleaseView) -> Option<String>,
    ) -> Result<(), StoreError> {
        let first = self.cards.len().saturating_sub(CARDS_PER_UPDATE);
        let effects = Effects::new(store);
        for id in self.cards.split_off(first) {
            let Some(number) = self.index.missing_card(&id) else {
                continue;
            };
            let Some(text) = self.view(&effects, &id)?.and_then(|view| text_of(&view)) else {
                continue;
            };
            let header = Card::parse(&text).unwrap_or_default();
            let values = [header.base_models, header.datasets, header.metrics].concat();
            let text = format!("{} {} {}", values.join(" "), header.library, card::body(&text));
            self.index.put_card(number, &text, &header.languages);
        }
        Ok(())
    }
}
