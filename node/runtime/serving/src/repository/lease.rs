//! A loaded version, and the right to ask it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use crate::statistics::Statistics;
use crate::{Failure, Model, Servable};

/// A version whose runners run, and how many requests may still ask it.
#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) model: Model,
    leases: AtomicUsize,
    returned: Notify,
}

impl Loaded {
    /// Starts the runners of a version.
    pub(super) async fn start(servable: Servable, statistics: Arc<Statistics>) -> Result<Arc<Self>, Failure> {
        Ok(Arc::new(Self {
            model: Model::load_with(servable, statistics).await?,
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
}

impl Lease {
    /// Must be called while the version cannot be taken out of the repository.
    pub(super) fn new(loaded: Arc<Loaded>) -> Self {
        loaded.leases.fetch_add(1, Ordering::AcqRel);
        Self { loaded }
    }

    /// What is asked.
    #[must_use]
    pub fn model(&self) -> &Model {
        &self.loaded.model
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.loaded.leases.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.loaded.returned.notify_waiters();
        }
    }
}
