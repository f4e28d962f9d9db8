//! Which requests a series takes, and for which window. That follows from a request's own model, slice and time.

use fieldmark_ledger::batch::{self, Phase};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::FIELD_SLICE;
use fieldmark_results::traffic::ServedModel;

use super::pool::Window;
use super::{Entry, PersonWindows};
use crate::served::Prediction;

/// A series that this node reports to.
#[derive(Debug)]
pub(crate) struct Series {
    pub(crate) dataset: String,
    /// Names of the models whose traffic it takes; if there are none, it takes that of `release`.
    pub(crate) traffic: Vec<String>,
    pub(crate) release: RecordId,
    pub(crate) slices: Vec<String>,
    pub(crate) since_ms: u64,
    pub(crate) rate_ppm: u32,
    /// The most requests of one window.
    pub(crate) records_max: u32,
    /// The largest input that a window stores.
    pub(crate) input_bytes_max: u64,
    pub(crate) windows: u32,
    pub(crate) first_opens_at_ms: u64,
    /// The first window also takes the requests between its opening and this time.
    pub(crate) history_until_ms: u64,
    /// The batch of the first window, if it takes history.
    pub(crate) history_batch: Option<BatchId>,
    /// Whether this node had made its report for that batch when it read its consent, on whatever terms.
    pub(crate) is_history_reported: bool,
    pub(crate) period_ms: u64,
    pub(crate) length_ms: u64,
    pub(crate) label_delay_ms: u64,
    pub(crate) has_default_label: bool,
    /// Present if it was joined with a population. It then takes only requests with a person.
    pub(crate) persons: Option<PersonWindows>,
    /// Whether it takes only requests without a person, because it is not in the node's population.
    pub(crate) excludes_persons: bool,
    /// Whether the owner chose to protect single requests.
    pub(crate) no_population: bool,
}

impl Series {
    /// Whether it takes the traffic of a model.
    pub(super) fn takes(&self, model: &ServedModel) -> bool {
        match self.traffic.as_slice() {
            [] => model.variant_of.unwrap_or(model.id) == self.release,
            names => names.contains(&model.name),
        }
    }

    /// Its window that closes at a time.
    pub(super) fn window(&self, closes_at_ms: u64) -> Window {
        let space = self.persons.as_ref().map(PersonWindows::space);
        Window::new(space.as_ref().unwrap_or(&self.dataset), closes_at_ms)
    }

    /// Whether a request is in one of its slices.
    pub(super) fn takes_slice(&self, request: &Prediction) -> bool {
        self.slices
            .iter()
            .any(|slice| is_in(slice, request.slice.as_deref()))
    }

    /// Whether it takes a request that names a person, or none, as this one does.
    pub(super) fn takes_unit(&self, request: &Prediction) -> bool {
        match request.person {
            Some(_) => !self.excludes_persons,
            None => self.persons.is_none(),
        }
    }

    /// Whether the window with this closing time takes history, and can no longer get a report from this node. No request affects that,
    /// except that an early report is refused while no request is new.
    pub(super) fn has_ended_early(&self, store: &dyn Read, closes_at_ms: u64) -> Result<bool, StoreError> {
        let is_first = closes_at_ms == self.first_opens_at_ms.saturating_add(self.length_ms);
        let Some(first) = self.history_batch.filter(|_| is_first) else {
            return Ok(false);
        };
        Ok(self.is_history_reported || batch::batch(store, first)?.phase != Phase::Open)
    }

    /// The window that a request is for, if the series takes it and was joined before it was stored.
    pub(crate) fn window_of(&self, model: &ServedModel, request: &Prediction) -> Option<Entry> {
        self.window_for(model, request)
            .filter(|_| request.stored_at_ms() >= self.since_ms)
    }

    /// The same whenever it was stored. A log can reach into the past, but not into the future.
    pub(super) fn window_for(&self, model: &ServedModel, request: &Prediction) -> Option<Entry> {
        let (window, opens_at_ms) = self.next(request.at_ms.min(request.stored_at_ms()))?;
        (self.takes(model) && self.takes_slice(request) && self.takes_unit(request)).then(|| Entry {
            dataset: self.dataset.clone(),
            window,
            closes_at_ms: opens_at_ms.saturating_add(self.length_ms),
            too_large: false,
        })
    }

    /// The number and opening time of the window that covers a time: the first to open after its label delay.
    pub(crate) fn next(&self, at_ms: u64) -> Option<(u64, u64)> {
        let window = match at_ms
            .saturating_add(self.label_delay_ms)
            .checked_sub(self.first_opens_at_ms)
        {
            None => 0,
            Some(_) if at_ms < self.history_until_ms => 0,
            Some(passed) => passed.checked_div(self.period_ms)?.saturating_add(1),
        };
        let opens_at_ms = window
            .saturating_mul(self.period_ms)
            .saturating_add(self.first_opens_at_ms);
        (window < u64::from(self.windows)).then_some((window, opens_at_ms))
    }
}

/// Whether a request with this slice is in a slice of a series. Every request is in `field`, and case does not matter.
#[must_use]
pub fn is_in(slice: &str, of_request: Option<&str>) -> bool {
    slice == FIELD_SLICE || of_request.is_some_and(|own| own.eq_ignore_ascii_case(slice))
}
