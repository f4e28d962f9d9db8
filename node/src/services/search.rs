//! Runs searches, and keeps the search index current off the core thread.
//!
//! The dispatcher queues every event before it passes on the reply that follows, and a search first applies the queue. So a
//! release is findable as soon as `publish` returns. A background task applies the queue too, so that searches rarely have to.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use fieldmark_api::marketplace::Listing;
use fieldmark_api::releases::{
    DataOutline, Matches, NearMiss, ReleaseRow, Releases, ResultGroup, Search, Sort,
};
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_node_core::io::Event;
use fieldmark_node_core::views::marketplace::{Directory, Evidence, Reader};
use fieldmark_node_core::views::search::{Changes, Fit as DataFit, Hit, Indexer, Inputs, Query};
use fieldmark_prediction::{Signature, Takes};
use fieldmark_protocol::Runtime;
use fieldmark_protocol::machine::Read;
use fieldmark_supervisor::{Fit, LlamaServer, Machine};
use tokio::sync::Notify;
use tokio::sync::broadcast::error::RecvError;

use super::{interfaces, releases};
use crate::services::cards::{self, Audience};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::support::{lock, spawn_blocking};

/// How long the background task collects changes before it applies them.
const COLLECT: Duration = Duration::from_millis(100);

/// Most near misses of a dataset that are returned.
const NEAR_MISSES_MAX: usize = 3;

/// Where the index gets a release's card and signature; `None` if they are not here yet.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "it has only functions")]
pub struct Sources<'s> {
    pub card: &'s dyn Fn(&ReleaseView) -> Option<String>,
    pub signature: &'s dyn Fn(&ReleaseView) -> Option<Signature>,
}

/// A node's search index.
#[derive(Debug, Default)]
pub(crate) struct Searcher {
    changes: Mutex<Changes>,
    changed: Notify,
    state: Mutex<State>,
    machine: OnceLock<Machine>,
}

#[derive(Debug)]
struct State {
    indexer: Indexer,
    /// The evidence whose rankings the index has, and whether they include the unvetted ones.
    evidence: Option<(Arc<Evidence>, bool)>,
    /// Whether further interfaces wait to be read.
    has_backlog: bool,
}

impl State {
    fn rank_by(&mut self, evidence: &Arc<Evidence>, include_unvetted: bool) {
        let indexed = self.evidence.as_ref();
        if !indexed
            .is_some_and(|(known, included)| Arc::ptr_eq(known, evidence) && *included == include_unvetted)
        {
            self.indexer.put_evidence(evidence, include_unvetted);
            self.evidence = Some((Arc::clone(evidence), include_unvetted));
        }
    }
}

impl Default for State {
    fn default() -> Self {
        Self {
            // The standard library's source of keys for hash tables.
            indexer: Indexer::new(RandomState::new().hash_one(0).into()),
            evidence: None,
            has_backlog: false,
        }
    }
}

impl Searcher {
    /// Queues an event of the state machines. Never waits for a search.
    pub(crate) fn event(&self, event: &Event) {
        if self.changes().event(event) {
            self.changed.notify_one();
        }
    }

    fn changes(&self) -> MutexGuard<'_, Changes> {
        lock(&self.changes)
    }
}

impl NodeHandle {
    /// Searches the releases that this node knows. Blocks.
    ///
    /// # Errors
    /// `invalid` for an invalid filter; otherwise when the store or the trust policy cannot be read.
    pub fn search(&self, store: &dyn Read, search: &Search) -> Result<Releases, Failure> {
        self.run_query(store, search, &query(search)?)
    }

    /// The same with one version of each model, unless results are grouped by leaderboard.
    pub(crate) fn search_models(&self, store: &dyn Read, search: &Search) -> Result<Releases, Failure> {
        let mut query = query(search)?;
        // `name@version` asks for a version, which need not be the latest.
        query.latest_only = search.sort != Sort::Field && !search.text.contains('@');
        let mut found = self.run_query(store, search, &query)?;
        // Its successor's card names it too, and can rank higher.
        if found.groups.is_empty() {
            let text = search.text.trim();
            found
                .releases
                .sort_by_key(|row| !text.ends_with(&format!("{}@{}", row.name, row.version)));
        }
        Ok(found)
    }

    /// The models among the results of a search that take a dataset. Blocks.
    ///
    /// # Errors
    /// As [`Self::search`].
    pub fn matches(&self, store: &dyn Read, search: &Search, data: &DataOutline) -> Result<Matches, Failure> {
        let inputs = interfaces::inputs(data);
        let find = |search: &Search, fit| {
            let mut query = query(search)?;
            (query.latest_only, query.data) = (true, Some((inputs.clone(), fit)));
            self.run_query(store, search, &query)
        };
        let few = Search {
            offset: 0,
            limit: Some(NEAR_MISSES_MAX),
            sort: Sort::Relevance,
            ..search.clone()
        };
        let (mut fitting, near) = (find(search, DataFit::Wholly)?, find(&few, DataFit::Nearly)?);
        let restricted = self.add_restricted(store, search, &inputs, &mut fitting)?;
        let state = lock(&self.searcher.state);
        let miss = |row: &ReleaseRow| NearMiss {
            id: row.id,
            name: format!("{}@{}", row.name, row.version),
            missing: state.indexer.missing_columns(&row.id, &inputs),
        };
        Ok(Matches {
            fitting,
            near_misses: near.releases.iter().map(miss).collect(),
            more_near_misses: near.total.saturating_sub(near.releases.len()),
            restricted,
            undescribed: state.indexer.undescribed(),
        })
    }

    /// Adds the downloaded restricted models that fit a table to the first page, and returns the names of those that may fit.
    fn add_restricted(
        &self,
        store: &dyn Read,
        search: &Search,
        inputs: &Inputs,
        fitting: &mut Releases,
    ) -> Result<Vec<String>, Failure> {
        let mut hidden = Vec::new();
        if inputs.columns.is_empty() || search.offset > 0 {
            return Ok(hidden);
        }
        let mut search = Search {
            limit: None,
            ..search.clone()
        };
        if search.access.is_empty() {
            "request,feedback".clone_into(&mut search.access);
        }
        for row in self.search_models(store, &search)?.releases {
            let is_listed = fitting.releases.iter().any(|listed| listed.id == row.id);
            let view = catalogue::release(store, &row.id)?;
            let Some(view) = view.filter(|view| view.release.restriction.is_some() && !is_listed) else {
                continue;
            };
            let hides_columns = || Signature::new(&view.release, None).takes() == Takes::Numbers;
            match interfaces::fits_restricted(self, store, &view, inputs) {
                Some(true) => {
                    fitting.releases.insert(0, row);
                    fitting.total += 1;
                }
                None if hides_columns() => hidden.push(view.label()),
                _ => {}
            }
        }
        Ok(hidden)
    }

    fn run_query(&self, store: &dyn Read, search: &Search, query: &Query) -> Result<Releases, Failure> {
        let reader = self.reader()?;
        let include_unvetted = search.include_unvetted;
        let asking = self.reader_for(store, Audience::Public, Listing { include_unvetted })?;
        let evidence = self.evidence(store, &asking)?;
        let installed = if search.fits {
            self.installed_runtimes()
        } else {
            Vec::new()
        };
        let fits = |runtime: &Runtime, size_bytes| {
            let machine = || self.searcher.machine.get_or_init(Machine::here);
            installed.contains(runtime) && Fit::of(machine(), runtime, size_bytes) != Some(Fit::TooLarge)
        };
        let (page, views, mut directory) = {
            let mut state = self.updated(store, &reader, None)?;
            state.rank_by(&evidence, search.include_unvetted);
            let (page, mut views) = state.indexer.search(store, query, reader.now_ms, &fits)?;
            for view in &mut views {
                view.release.task.extend(state.indexer.inferred_task(&view.id));
            }
            let directory = state.indexer.directory(store, &reader, &views);
            (page, views, directory)
        };
        let mut releases = self.rows(store, &views, &evidence, &mut directory)?;
        let mut unvetted = BTreeSet::new();
        for (row, hit) in releases.iter_mut().zip(&page.hits) {
            let left_out = row
                .evidence
                .iter()
                .filter(|one| one.leaderboard.unvetted.is_some() && !search.include_unvetted);
            unvetted.extend(left_out.map(|one| one.leaderboard.id));
            row.evidence
                .sort_by_key(|one| Some(one.leaderboard.id) != hit.leaderboard);
        }
        let ids: Vec<_> = views.iter().map(|view| view.id).collect();
        let peers = lock(&self.counters.peers).len();
        Ok(Releases {
            more: search.offset.saturating_add(releases.len()) < page.total,
            groups: if search.sort == Sort::Field {
                groups(&page.hits)
            } else {
                Vec::new()
            },
            untrusted: evidence.untrusted(&mut directory, &ids)?,
            unvetted: unvetted.len(),
            releases,
            peers,
            total: page.total,
            notes: page.notes,
        })
    }

    /// The rows of releases, with their publishers and field evidence.
    pub(crate) fn rows(
        &self,
        store: &dyn Read,
        views: &[ReleaseView],
        evidence: &Evidence,
        directory: &mut Directory<'_>,
    ) -> Result<Vec<ReleaseRow>, Failure> {
        let row = |view: &ReleaseView| {
            let publisher = directory.publisher(&view.author)?;
            Ok(ReleaseRow {
                author_name: publisher.name.clone(),
                publisher: Some(publisher),
                evidence: evidence.of(directory, &view.id)?,
                ..releases::row(store, view, &self.blobs)?
            })
        };
        views.iter().map(row).collect()
    }

    /// The number of releases that are not withdrawn, by lower-case task. Blocks.
    pub(crate) fn task_counts(&self, store: &dyn Read) -> Result<BTreeMap<String, usize>, Failure> {
        Ok(self.updated(store, &self.reader()?, None)?.indexer.task_counts())
    }

    /// Applies the queued changes to the search index and indexes some cards and signatures, by default the stored ones. Returns
    /// whether more are waiting. Blocks.
    ///
    /// # Errors
    /// When the store or the trust policy cannot be read.
    pub fn update_search_index(&self, sources: Option<Sources<'_>>) -> Result<bool, Failure> {
        let state = self.updated(&self.store, &self.reader()?, sources)?;
        Ok(state.indexer.pending_cards() > 0 || state.has_backlog)
    }

    fn updated(
        &self,
        store: &dyn Read,
        reader: &Reader,
        sources: Option<Sources<'_>>,
    ) -> Result<MutexGuard<'_, State>, Failure> {
        let stored = Sources {
            card: &|view| cards::stored(self, store, view),
            signature: &|view| interfaces::signature(self, store, view),
        };
        let Sources { card, signature } = sources.unwrap_or(stored);
        let mut state = lock(&self.searcher.state);
        // Taken under the lock, so that no search overtakes changes that another thread has yet to apply.
        let changes = std::mem::take(&mut *self.searcher.changes());
        state.indexer.update(store, reader, changes, card)?;
        let interface = |view: &ReleaseView| Some(interfaces::interface(&signature(view)?));
        state.has_backlog = state.indexer.read_interfaces(store, &interface)?;
        Ok(state)
    }

    /// The runtimes whose programs are installed. Python packages are not checked.
    fn installed_runtimes(&self) -> Vec<Runtime> {
        let runners = &self.runners.config().runners;
        let known = Runtime::known()
            .iter()
            .filter(|facts| runners.contains_key(facts.runner));
        let runtimes = known.map(|facts| facts.runtime.clone());
        runtimes
            .filter(|runtime| *runtime != Runtime::Gguf || LlamaServer::find().is_ok())
            .collect()
    }
}

fn query(search: &Search) -> Result<Query, Failure> {
    let mut search = search.clone();
    if let Some((author, release)) = search.text.trim().split_once('/')
        && release.contains('@')
        && search.author.is_empty()
        && !author.contains(' ')
    {
        (search.author, search.text) = (author.to_owned(), release.to_owned());
    }
    Query::new(&search).map_err(|error| Failure::invalid(error.to_string()))
}

fn groups(hits: &[Hit]) -> Vec<ResultGroup> {
    let group = |hits: &[Hit]| ResultGroup {
        leaderboard: hits.first().and_then(|hit| hit.leaderboard),
        count: hits.len(),
    };
    hits.chunk_by(|a, b| a.leaderboard == b.leaderboard)
        .map(group)
        .collect()
}

/// Builds the index, and updates it after every change.
pub(crate) async fn follow(handle: NodeHandle) {
    let mut cards = handle.cards.subscribe();
    let queue_cards = async {
        loop {
            match cards.recv().await {
                Ok(release) => handle.searcher.changes().card(release),
                Err(RecvError::Lagged(_)) => handle.searcher.changes().missed(),
                Err(RecvError::Closed) => return,
            }
            handle.searcher.changed.notify_one();
        }
    };
    let update = async {
        loop {
            let node = handle.clone();
            let step = move || node.update_search_index(None);
            match spawn_blocking(step).await {
                Ok(Ok(true)) => continue,
                // The next search fails in the same way, and reports it.
                Ok(Err(failure)) => tracing::debug!(failure.message, "cannot update the search index"),
                _ => {}
            }
            handle.searcher.changed.notified().await;
            tokio::time::sleep(COLLECT).await;
        }
    };
    tokio::select! {
        () = queue_cards => {}
        () = update => {}
    }
}
