//! Hides how long a join has read its dataset.
//!
//! Others see a join begin, when it fetches a domain's proof or a model, and they see it end, when it signs a participation, dials the
//! leader or uploads. The reading between them is padded to a time that follows from the dataset's declaration.

use std::time::Duration;

use fieldmark_api::joins::ClientReading;
use fieldmark_node_core::io::Declaration;
use tokio::time::Instant;

use crate::datasets::timing;

/// The most that a client can have read for. It bounds the padding.
const CLIENT_MS_MAX: u64 = 24 * 3_600_000;

/// The time that a join has spent reading, in its client and here.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reading {
    client: Option<ClientReading>,
    started: Instant,
}

impl Reading {
    pub(super) fn start(client: Option<ClientReading>) -> Self {
        Self {
            client,
            started: Instant::now(),
        }
    }

    /// Runs work that reads no record, and does not count its time.
    pub(super) async fn apart<T>(&mut self, work: impl Future<Output = T>) -> T {
        let began = Instant::now();
        let result = work.await;
        self.started += began.elapsed();
        result
    }

    /// Waits for the rest of the planned time.
    pub(super) async fn pad(&self, data: &Declaration) {
        let client = Duration::from_millis(self.client.map_or(0, |client| client.read_ms).min(CLIENT_MS_MAX));
        let planned = timing::joining(data, self.client.is_some_and(|client| client.registered));
        tokio::time::sleep(timing::remaining(client + self.started.elapsed(), planned)).await;
    }
}
