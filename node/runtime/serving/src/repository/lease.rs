//! A loaded version, and the right to ask it.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use super::codes::Change;
use crate::memory::Reservation;
use crate::statistics::Statistics;
use crate::{Failure, Model, Request, Servable, Tensor, table};

/// A version whose runners run, and how many requests may still ask it.
#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) model: Model,
    changes: Vec<Change>,
    /// Logs the first request whose column names differ from the model's.
    inexact_names: Once,
    leases: AtomicUsize,
    returned: Notify,
}

impl Loaded {
    /// Starts the runners of a version.
    pub(super) async fn start(
        servable: Servable,
        statistics: Arc<Statistics>,
        changes: Vec<Change>,
    ) -> Result<Arc<Self>, Failure> {
        Ok(Arc::new(Self {
            model: Model::load_with(servable, statistics).await?,
            changes,
            inexact_names: Once::new(),
            leases: AtomicUsize::new(0),
            returned: Notify::new(),
        }))
    }

    /// Waits for the last lease, at most so long, then ends the runners. Nobody may take a lease any more.
    pub(super) async fn drain(&self, within: Duration) {
        let returned = async {
            loop {
                let returned = self.returned.notified();
                if self.leases.load(Ordering::Acquire) == 0 {
                    return;
                }
                returned.await;
            }
        };
        if tokio::time::timeout(within, returned).await.is_err() {
            let left = self.leases.load(Ordering::Acquire);
            tracing::warn!(release = %self.model.servable().title(), left, "requests were still in flight at the drain timeout");
        }
        self.model.close().await;
    }
}

/// The right to ask a loaded version; it is not ended while one is held.
#[derive(Debug)]
pub struct Lease {
    loaded: Arc<Loaded>,
    /// Whether the client named the version.
    is_pinned: bool,
}

impl Lease {
    /// Must be called while the version cannot be taken out of the repository.
    pub(super) fn new(loaded: Arc<Loaded>, is_pinned: bool) -> Self {
        loaded.leases.fetch_add(1, Ordering::AcqRel);
        Self { loaded, is_pinned }
    }

    /// What is asked.
    #[must_use]
    pub fn model(&self) -> &Model {
        &self.loaded.model
    }

    /// Gives a request of the Open Inference Protocol the model's own inputs, and returns the unknown categories in it.
    /// Tensors whose meaning a reload has changed are refused.
    pub(crate) async fn accept(
        &self,
        request: &mut Request,
        held: Reservation,
    ) -> Result<table::UnknownCategories, Failure> {
        let (servable, arrived) = (self.model().servable(), Instant::now());
        let accepted = match table::by_column(servable, request, held, &self.loaded.inexact_names).await {
            Ok(Some(unknown)) => Ok(unknown),
            Ok(None) => match self.check_meanings(&request.inputs) {
                Ok(()) => table::unknown_in(servable, &request.inputs).await,
                Err(failure) => Err(failure),
            },
            Err(failure) => Err(failure),
        };
        accepted.map_err(|failure| self.model().refused(failure, arrived))
    }

    /// Refuses inputs that rely on positions or codes whose meaning a reload has changed.
    pub(crate) fn check_meanings(&self, inputs: &[Tensor]) -> Result<(), Failure> {
        let mut changes = self.loaded.changes.iter().filter(|_| !self.is_pinned);
        changes.try_for_each(|change| change.check(self.model().servable(), inputs))
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.loaded.leases.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.loaded.returned.notify_waiters();
        }
    }
}
