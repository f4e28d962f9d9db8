//! The table of consents: what this node's owner has agreed to report to, with one row per series.
//!
//! A single join is a consent that covers one window. Each window's cost is stored with the consent, so an operator cannot lower
//! the total by revoking records. An ended consent stays in the table, and a renewed one inherits its windows.
//!
//! Whether and when a window is joined depends on public records, the clock and `contributor::may_report`; no record of the
//! dataset is read. Layout in `Column::Meta`: `consents/` ‖ first record of the series → JSON.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::challenges::Mode;
use fieldmark_api::consents::TrustBasis;
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::series::{self, Series, SeriesKind};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Batch, Column, Damage, Read, StoreError};
use fieldmark_protocol::report::Edition;
use fieldmark_protocol::task::{SKEW_MS, Task, TaskKind};
use fieldmark_protocol::{PublicKey, RecordId};
use serde::{Deserialize, Serialize};

use crate::aggregation::params;
use crate::kernel::audit::{self, Action, Entry};
use crate::kernel::context::Context;
use crate::kernel::table::Table;
use crate::series::join::Join;
use crate::series::{campaigns, contributor, feedback};

mod archive;
mod basis;
mod dataset;
mod earlier;
mod edition;
mod history;
mod listing;
mod machine;
mod migration;
mod pause;
mod spending;
mod terms;

pub(super) use super::join::Choice;
pub(super) use dataset::join_with_dataset;
pub use dataset::{dataset_series, series_sources};
pub use earlier::{EarlierChoice, earlier_choice};
pub(super) use history::report_history;
#[cfg(test)]
pub(crate) use listing::skipped;
pub use listing::{ConsentHealth, WindowConsent, by_window, health, list, standing};
pub(crate) use machine::Consents;
pub(super) use machine::{follow, stage};
pub(crate) use migration::migrate;
pub use pause::Confirmation;

/// The start of the keys of the table and its archive in `Column::Meta`.
pub const PREFIX: &[u8] = b"consents";
pub(super) const CONSENTS: Table<Consent> = Table::new(Column::Meta, b"consents/");

/// Which windows a consent joins automatically, and with which records.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Scope {
    /// None: the owner joins each window.
    #[default]
    Single,
    /// The window of this Challenge record and later ones, with a dataset.
    Challenge(RecordId),
    /// Every window that covers requests served since the enrolment.
    Feedback(Box<feedback::Enrolment>),
    /// The windows of a feedback series, with a dataset: one for each set of releases. Reports before `first_window` had other records.
    Dataset {
        first_window: u64,
        /// How many version windows it enters in all. The consent of a released node has none.
        #[serde(default)]
        version_windows: u32,
        /// Reports to the version windows before this one had other records.
        #[serde(default)]
        first_version_window: u32,
        /// Reports to the early windows before this one had other records.
        #[serde(default)]
        first_early_window: u32,
    },
    /// Every step, with a dataset.
    Campaign,
}

/// Why a consent is being checked, which decides the approval that it needs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Occasion {
    /// It is given, or the node acts on it.
    #[default]
    InForce,
    /// The owner joins one window. That bypasses a standing consent's terms and limit, so its approval does not apply.
    OneWindow,
    /// Nothing is joined, so no approval is needed.
    Preview,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Consent {
    /// The first record of the series, with its author and name.
    pub(super) series: RecordId,
    operator: PublicKey,
    name: String,
    /// The Task or Campaign record whose terms were agreed to, with its window number and δ.
    terms: RecordId,
    window: u64,
    delta: f64,
    /// The terms of a feedback series before a renewal. They still apply to earlier windows.
    earlier_terms: Option<RecordId>,
    /// Whether a feedback series outside the node's populations is paused until its owner joins again. It is decided once, so that no
    /// later request decides whether a report is sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    awaits_population: Option<bool>,
    /// Whether a feedback series allowed logged predictions when its trusted mode ended. That pauses it in the same way.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    awaits_mode: bool,
    /// The edition of its next report of a dataset.
    #[serde(default)]
    edition: Edition,
    /// False if a release up to 0.6.0 stored it. It then pauses if its terms allow what today's defaults forbid.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_confirmed: bool,
    pub(super) choice: Choice,
    is_ended: bool,
    /// Excludes archived windows, unless they were loaded.
    windows: Vec<Tracked>,
    /// The rows that saving this one replaces. Their keys differ if the windows were not linked yet.
    #[serde(skip)]
    replaces: Vec<RecordId>,
    #[serde(skip)]
    pub(super) occasion: Occasion,
    /// The label map of a single window that is being joined, which replaces that of the choice.
    #[serde(skip)]
    window_map: Option<BTreeMap<String, String>>,
}

/// A window that this node has seen.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Tracked {
    name: String,
    task: RecordId,
    window: u64,
    /// Whether it is outside the schedule, and shares its number with a scheduled window.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_version_window: bool,
    /// Whether it is an early window, which shares its number too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_early_window: bool,
    rho: Rho,
    /// When to join it; `None` once that is decided.
    due_at_ms: Option<u64>,
    /// Why it was not joined.
    skipped: Option<String>,
    /// Whether it was joined, and not left since.
    #[serde(default)]
    is_joined: bool,
    /// Whether it became due under this consent.
    #[serde(default)]
    was_due: bool,
    /// What trusted mode rests on, if the owner scored it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    basis: Option<TrustBasis>,
}

impl Tracked {
    const fn is_unscheduled(&self) -> bool {
        self.is_version_window || self.is_early_window
    }

    const fn batch(&self) -> BatchId {
        BatchId {
            task: self.task,
            window: self.window,
        }
    }
}

impl Consent {
    /// An unsaved consent to the terms of a window. It inherits the windows of earlier consents to the series.
    pub(super) fn new(store: &dyn Read, agreed: &TaskView, choice: Choice) -> Result<Self, StoreError> {
        let series = Series::of(store, &agreed.id)?;
        let (series, name) =
            series.map_or_else(|| (agreed.id, agreed.task.name.clone()), |one| (one.id, one.name));
        let mut consent = Self {
            series,
            operator: agreed.author,
            name,
            terms: agreed.id,
            window: agreed.task.window,
            delta: agreed.task.privacy.delta(),
            earlier_terms: None,
            awaits_population: None,
            awaits_mode: false,
            edition: Edition::FIRST,
            is_confirmed: false,
            choice,
            is_ended: false,
            windows: Vec::new(),
            replaces: Vec::new(),
            occasion: Occasion::InForce,
            window_map: None,
        };
        consent.track(store)?;
        for mut earlier in of_series(store, &agreed.id)? {
            earlier.load_archived(store, None)?;
            consent.replaces.push(earlier.series);
            consent.edition = consent.edition.max(earlier.edition);
            // Terms that await confirmation cover no window, and a join on other terms does not confirm them.
            if earlier.enrolment().is_some() && earlier.confirmation(store)?.is_none() {
                consent.earlier_terms = Some(earlier.terms_of(consent.window.saturating_sub(1)));
            }
            consent.inherit(earlier.windows);
        }
        Ok(consent)
    }

    /// The unsaved standing consent that a join gives.
    pub(super) fn of_join(
        store: &dyn Read,
        agreed: &TaskView,
        join: &Join,
        scope: Scope,
    ) -> Result<Self, StoreError> {
        let mut consent = Self::new(store, agreed, join.choice(scope, &agreed.task))?;
        consent.is_confirmed = join.is_confirmed;
        Ok(consent.previewed(join.is_dry_run))
    }

    /// The unsaved consent under which the owner joins one window: the standing one, or else one of length one.
    pub(super) fn single(
        store: &dyn Read,
        view: &TaskView,
        dataset: &str,
        mode: Mode,
    ) -> Result<Self, StoreError> {
        let choice = Choice {
            dataset: dataset.to_owned(),
            mode,
            ..Choice::default()
        };
        let mut consent = match of_series(store, &view.id)?.into_iter().find(Self::follows) {
            Some(standing) => standing,
            None => Self::new(store, view, choice)?,
        };
        consent.load_archived(store, Some(view.task.window))?;
        consent.occasion = Occasion::OneWindow;
        consent.join(view);
        consent.rest_on(&view.id, TrustBasis::of(mode, false));
        Ok(consent)
    }

    /// The same consent to one window, with the label map of its join. A standing consent keeps its own for later windows.
    pub(super) fn with_label_map(mut self, join: &Join) -> Self {
        if !self.follows() {
            self.choice.label_map.clone_from(&join.label_map);
            self.choice.label_map_stated = join.options.label_map_stated;
        }
        self.window_map = Some(join.label_map.clone());
        self
    }

    /// The label map of a report that is joined now.
    pub(super) fn label_map(&self) -> &BTreeMap<String, String> {
        self.window_map.as_ref().unwrap_or(&self.choice.label_map)
    }

    /// The same consent, only for a preview if `is_dry_run`.
    pub(super) const fn previewed(mut self, is_dry_run: bool) -> Self {
        if is_dry_run {
            self.occasion = Occasion::Preview;
        }
        self
    }

    fn inherit(&mut self, windows: Vec<Tracked>) {
        for mut window in windows {
            window.due_at_ms = None;
            match self.tracked_mut(&window.task) {
                Some(known) => {
                    known.basis = window.basis;
                    (known.is_joined, known.skipped, known.rho) =
                        (window.is_joined, window.skipped, window.rho)
                }
                None => self.windows.push(window),
            }
        }
    }

    pub(super) fn save(&self, ctx: &mut Context<'_>) {
        let mut writes = Batch::new();
        for series in self.replaces.iter().filter(|series| **series != self.series) {
            CONSENTS.delete(&mut writes, series.as_bytes());
        }
        CONSENTS.put(&mut writes, self.series.as_bytes(), self);
        ctx.persist(writes);
    }

    /// Saves a standing consent, with its audit entry.
    pub(super) fn give(&self, ctx: &mut Context<'_>, agreed: &Task) {
        self.save(ctx);
        let limit = self.choice.epsilon_max;
        let what = format!(
            "agreed to report to every window of {} by {}{}",
            self.title(),
            self.operator.short(),
            limit.map_or_else(String::new, |limit| format!(", up to epsilon {limit} in total"))
        );
        let entry = self
            .entry(Action::ConsentGiven, what)
            .to(agreed.committee.iter().map(|seat| seat.identity))
            .privacy(limit.unwrap_or_else(|| agreed.privacy.epsilon()), self.delta);
        ctx.audit(entry.mode(self.choice.mode));
    }

    /// Ends the consent, so that none of its reports passes `contributor::may_report` any more.
    pub(super) fn end(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        self.load_archived(&ctx.view, None)?;
        if self.follows() {
            ctx.audit(self.entry(
                Action::ConsentEnded,
                format!("stopped reporting to {}", self.title()),
            ));
        }
        self.is_ended = true;
        for window in &mut self.windows {
            (window.is_joined, window.due_at_ms) = (false, None);
        }
        self.save(ctx);
        if self.choice.scope == Scope::Campaign {
            contributor::persons::hold_campaign(ctx, self.series, 0)?;
            // A node that cannot sign has left all the same; rounds then wait for it until their deadlines.
            let _signed = campaigns::announce(ctx, self.series, true)?;
        }
        Ok(())
    }

    fn entry(&self, action: Action, what: String) -> Entry {
        let entry = Entry::new(action, what).consent(self.title());
        let entry = entry.dataset(&self.choice.dataset, "");
        match self.choice.scope {
            Scope::Campaign => entry.id(self.terms),
            _ => entry.task(self.terms),
        }
    }

    /// Its name in the audit log.
    fn title(&self) -> String {
        match &self.choice.scope {
            Scope::Feedback(enrolment) => audit::series_consent(&enrolment.name),
            Scope::Dataset { .. } => audit::series_consent(&self.name),
            Scope::Campaign => audit::campaign_consent(&self.series),
            _ => format!("challenge series '{}'", self.name),
        }
    }

    /// Whether it is in force for later windows.
    pub(super) fn follows(&self) -> bool {
        !self.is_ended && self.choice.scope != Scope::Single
    }

    /// Which served requests it reports, if it is in force for a feedback series.
    pub(super) fn enrolment(&self) -> Option<&feedback::Enrolment> {
        match &self.choice.scope {
            Scope::Feedback(enrolment) if !self.is_ended => Some(enrolment),
            _ => None,
        }
    }

    /// The record whose terms were agreed to for a window.
    pub(super) fn terms_of(&self, window: u64) -> RecordId {
        let earlier = self.earlier_terms.filter(|_| window < self.window);
        earlier.unwrap_or(self.terms)
    }

    fn tracked(&self, task: &RecordId) -> Option<&Tracked> {
        self.windows.iter().find(|known| known.task == *task)
    }

    fn tracked_mut(&mut self, task: &RecordId) -> Option<&mut Tracked> {
        self.windows.iter_mut().find(|known| known.task == *task)
    }

    pub(super) fn is_joined(&self, task: &RecordId) -> bool {
        self.tracked(task).is_some_and(|window| window.is_joined)
    }

    /// Marks a window as joined.
    pub(super) fn join(&mut self, view: &TaskView) {
        self.add(view);
        if let Some(window) = self.tracked_mut(&view.id) {
            (window.is_joined, window.due_at_ms, window.skipped) = (true, None, None);
        }
    }

    /// Marks a window as joined, at what it costs this node.
    pub(super) fn join_at(&mut self, view: &TaskView, cost: Rho) {
        self.join(view);
        if let Some(window) = self.tracked_mut(&view.id) {
            window.rho = cost;
        }
    }

    /// Whether the node would have joined a window by itself, or had been told to.
    pub(super) fn covers(&self, store: &dyn Read, view: &TaskView) -> Result<bool, StoreError> {
        let Some(window) = self
            .tracked(&view.id)
            .filter(|window| window.is_joined || window.due_at_ms.is_some())
        else {
            return Ok(false);
        };
        if self.reports_dataset()
            && !window.is_joined
            && self.earlier(store, view)? == dataset::Earlier::Released
        {
            return Ok(false);
        }
        let is_affordable = match self.choice.scope {
            // Steps that are charged in parallel cost at least half of their sum.
            Scope::Campaign => self.allows(Rho::from_units(
                spending::plus(self.spent(store)?.0, window.rho).units() / 2,
            )),
            _ => self.affords(store, (&view.id, window.rho), Rho::ZERO)?.is_ok(),
        };
        let is_within_limits = is_affordable && self.exceeded_windows(store, view)?.is_none();
        Ok(window.is_joined || is_within_limits && self.changed_terms(store, view)?.is_none())
    }

    /// Its name, if this node lacks the record of its terms while it is in force, or of a window that it has joined.
    pub(super) fn unsynced(&self, store: &dyn Read) -> Result<Option<&str>, StoreError> {
        let joined = self
            .windows
            .iter()
            .filter(|window| window.is_joined)
            .map(|window| window.task);
        for id in joined.chain(self.follows().then_some(self.terms)) {
            if store.get(Column::Records, id.as_bytes())?.is_none() {
                return Ok(Some(&self.name));
            }
        }
        Ok(None)
    }

    /// Loads its archived windows, and adds the new ones of its series if it follows them. Reads the whole series.
    pub(super) fn track(&mut self, store: &dyn Read) -> Result<(), StoreError> {
        self.load_archived(store, None)?;
        if self.follows() {
            for view in tasks_of(store, &self.terms)? {
                // A task that only claims to be a step must not make this node leave the campaign.
                if self.tracked(&view.id).is_none() && campaigns::is_step(store, &view)? {
                    self.add(&view);
                }
            }
        }
        Ok(())
    }

    /// Adds the windows of records that have just arrived. Reads no other window of a feedback series.
    fn track_arrived(&mut self, store: &dyn Read, records: &[RecordId]) -> Result<(), StoreError> {
        if self.choice.scope == Scope::Campaign {
            return self.track(store);
        }
        for record in records {
            if let Some(window) = series::window(store, record)?
                && series_id(store, record)? == series_id(store, &self.terms)?
            {
                // After a restore, windows may have arrived before the agreed one.
                if self.enrolment().is_none() || window.task.id == self.terms || *record == self.series {
                    return self.track(store);
                }
                self.load_archived(store, Some(window.task.task.window))?;
                self.add(&window.task);
            }
        }
        Ok(())
    }

    fn add(&mut self, TaskView { id, task, .. }: &TaskView) {
        let due_at_ms = match &self.choice.scope {
            _ if self.tracked(id).is_some() => return,
            Scope::Single => None,
            Scope::Challenge(_) => {
                (*id == self.terms || task.window > self.window).then_some(task.opens_at_ms)
            }
            Scope::Feedback(_) if task.is_unscheduled() => return,
            Scope::Feedback(enrolment) => feedback::due_at_ms(task, enrolment),
            Scope::Dataset { .. } => Some(task.opens_at_ms),
            Scope::Campaign => Some(task.opens_at_ms.saturating_sub(SKEW_MS)),
        };
        self.windows.push(Tracked {
            name: if task.name == self.name {
                task.window_name()
            } else {
                task.name.clone()
            },
            task: *id,
            window: task.window,
            is_version_window: task.is_version_window(),
            is_early_window: task.is_early_window(),
            // Nobody can join a task with invalid parameters.
            rho: params::check(task).unwrap_or(Rho::ZERO),
            due_at_ms,
            skipped: None,
            is_joined: false,
            was_due: false,
            basis: None,
        });
    }

    /// Whether another task with the same window number was joined. Challenges need not be numbered, and unscheduled windows have
    /// their own limits.
    pub(super) fn is_duplicate(&self, TaskView { id, task, .. }: &TaskView) -> bool {
        let is_twin = |other: &Tracked| other.is_joined && other.window == task.window && other.task != *id;
        let is_numbered = match task.kind() {
            TaskKind::Challenge => false,
            TaskKind::Feedback(_) => !task.is_unscheduled(),
            TaskKind::Campaign(_) => true,
        };
        is_numbered
            && self
                .windows
                .iter()
                .filter(|other| !other.is_unscheduled())
                .any(is_twin)
    }

    /// Whether its series is stopped, or is a finished campaign.
    fn is_over(&self, store: &dyn Read) -> Result<bool, StoreError> {
        let Some(series) = Series::of(store, &self.series)? else {
            return Ok(false);
        };
        if series.kind == SeriesKind::Campaign
            && let Some(last) = series.tasks(store)?.last()
        {
            return campaigns::is_over(store, &last.task);
        }
        Ok(series.stopped.is_some())
    }
}

fn series_id(store: &dyn Read, record: &RecordId) -> Result<Option<RecordId>, StoreError> {
    Ok(Series::of(store, record)?.map(|series| series.id))
}

/// The tasks of the series of any record.
fn tasks_of(store: &dyn Read, record: &RecordId) -> Result<Vec<TaskView>, StoreError> {
    Series::of(store, record)?.map_or(Ok(Vec::new()), |series| series.tasks(store))
}

/// The consents to the series of any record, ended ones included. There are several only if its windows were not yet linked
/// when they were given.
pub(super) fn of_series(store: &dyn Read, record: &RecordId) -> Result<Vec<Consent>, StoreError> {
    let mut found = CONSENTS.all(store)?;
    if !found.is_empty() {
        let mut ids = BTreeSet::from([*record]);
        if let Some(series) = Series::of(store, record)? {
            ids.insert(series.id);
            if series.kind != SeriesKind::Feedback {
                ids.extend(series.tasks(store)?.iter().map(|view| view.id));
            }
            for one in found.iter().filter(|one| one.operator == series.operator) {
                if series_id(store, &one.terms)? == Some(series.id) {
                    ids.insert(one.series);
                }
            }
        }
        found.retain(|one| {
            ids.contains(&one.series) || one.windows.iter().any(|window| ids.contains(&window.task))
        });
    }
    Ok(found)
}

/// The consent that decides about a window. It may have ended.
pub(super) fn of_task(store: &dyn Read, task: &RecordId) -> Result<Option<Consent>, StoreError> {
    let mut all = CONSENTS.all(store)?;
    if all.iter().all(|one| one.tracked(task).is_none())
        && let Some(view) = tasks::task(store, task)?
    {
        for one in &mut all {
            one.load_archived(store, Some(view.task.window))?;
        }
    }
    let tracking = all.into_iter().filter(|one| one.tracked(task).is_some());
    Ok(tracking.max_by_key(|one| (one.is_joined(task), one.follows())))
}

/// The audit entry for a damaged value, if it was a consent in this table or in that of earlier releases.
pub(crate) fn lost(damage: &Damage) -> Option<Entry> {
    let is_consent = damage.column == Column::Meta
        && damage.key.starts_with(b"consent")
        && !damage.key.starts_with(archive::PREFIX);
    let what = "a consent to a series was unreadable and has ended";
    is_consent.then(|| Entry::new(Action::ConsentEnded, what.to_owned()))
}

#[cfg(test)]
mod tests;
