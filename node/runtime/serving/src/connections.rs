//! The open connections of a socket. Where there is no room for one more, a stalled upload or else the connection that has been
//! idle longest is asked to leave, so that neither kind of client shuts others out.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::Request;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use tokio::sync::Notify;

/// How long to wait for a connection to close before asking the next one. It may still be streaming a response.
const EVICTION_WAIT: Duration = Duration::from_millis(50);
/// An upload is stalled once it has sent fewer than [`PROGRESS_BYTES_MIN`] in this time.
const STALL: Duration = Duration::from_secs(1);
const PROGRESS_BYTES_MIN: usize = 1024;

/// The open connections.
#[derive(Debug)]
pub(crate) struct Connections {
    most: usize,
    open: Mutex<Open>,
    /// One was closed or became idle.
    changed: Notify,
}

#[derive(Debug, Default)]
struct Open {
    by_number: BTreeMap<u64, Idleness>,
    /// Counts what happens: who became idle first has the lower number.
    count: u64,
}

/// What is known of one of them.
#[derive(Debug)]
struct Idleness {
    /// When it became idle; `None` while a request is worked on, and once it was asked to leave.
    idle_since: Option<u64>,
    /// The requests that have no response yet. One that waits for its body has the time of its last progress.
    requests: BTreeMap<u64, Option<Instant>>,
    leave: Arc<Notify>,
}

impl Idleness {
    /// The time of the last progress, if it has requests and all of them are stalled.
    fn stalled_since(&self) -> Option<Instant> {
        if self.requests.values().any(Option::is_none) {
            return None;
        }
        let latest = self.requests.values().flatten().copied().max();
        latest.filter(|since| since.elapsed() >= STALL)
    }
}

/// One of them, counted until dropped.
#[derive(Debug)]
pub(crate) struct Connection {
    all: Arc<Connections>,
    number: u64,
    leave: Arc<Notify>,
    requests: AtomicU64,
}

impl Connections {
    /// Room for this many, at least for one.
    pub(crate) fn new(most: usize) -> Arc<Self> {
        Arc::new(Self {
            most: most.max(1),
            open: Mutex::default(),
            changed: Notify::new(),
        })
    }

    /// Waits for room for one more.
    pub(crate) async fn open(self: &Arc<Self>) -> Connection {
        loop {
            if let Some(connection) = self.try_open() {
                return connection;
            }
            self.evict();
            let _ = tokio::time::timeout(EVICTION_WAIT, self.changed.notified()).await;
        }
    }

    /// Asks the connection that has been stalled longest to close, or else the one that has been idle longest.
    pub(crate) fn evict(&self) {
        let mut open = self.lock();
        let stalled = open
            .by_number
            .values()
            .filter_map(|one| Some((one.stalled_since()?, one)));
        if let Some((_, one)) = stalled.min_by_key(|(since, _)| *since) {
            one.leave.notify_one();
            return;
        }
        let idle = open.by_number.values_mut().filter(|one| one.idle_since.is_some());
        if let Some(one) = idle.min_by_key(|one| one.idle_since) {
            one.idle_since = None;
            one.leave.notify_one();
        }
    }

    /// Counts one more if there is room.
    fn try_open(self: &Arc<Self>) -> Option<Connection> {
        let mut open = self.lock();
        if open.by_number.len() >= self.most {
            return None;
        }
        open.count += 1;
        let (number, leave) = (open.count, Arc::new(Notify::new()));
        let opened = Idleness {
            idle_since: Some(number),
            requests: BTreeMap::new(),
            leave: Arc::clone(&leave),
        };
        open.by_number.insert(number, opened);
        Some(Connection {
            all: Arc::clone(self),
            number,
            leave,
            requests: AtomicU64::new(0),
        })
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connection {
    /// Works on a request. Meanwhile the connection is asked to leave only if the request's body stalls.
    pub(crate) async fn busy<F: Future>(
        self: Arc<Self>,
        request: Request<Body>,
        work: impl FnOnce(Request<Body>) -> F,
    ) -> F::Output {
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        self.with_state(|one| one.requests.insert(number, None));
        self.set_idle(false);
        let request = request.map(|body| {
            Body::new(Upload {
                body,
                connection: Arc::clone(&self),
                number,
                progress_at: None,
                received: 0,
                is_waiting: false,
            })
        });
        let _unanswered = Unanswered {
            connection: self,
            number,
        };
        work(request).await
    }

    fn set_idle(&self, idle: bool) {
        let mut open = self.all.lock();
        open.count += 1;
        let now = open.count;
        if let Some(one) = open.by_number.get_mut(&self.number) {
            one.idle_since = idle.then_some(now);
        }
        drop(open);
        if idle {
            self.all.changed.notify_one();
        }
    }

    /// Waits until this connection is asked to leave.
    pub(crate) async fn asked_to_leave(&self) {
        self.leave.notified().await;
    }

    /// Whether closing it interrupts no work: no request has come yet, or all of them are stalled.
    pub(crate) fn is_expendable(&self) -> bool {
        self.requests.load(Ordering::Relaxed) == 0
            || self.with_state(|one| one.stalled_since()).flatten().is_some()
    }

    fn with_state<T>(&self, access: impl FnOnce(&mut Idleness) -> T) -> Option<T> {
        self.all.lock().by_number.get_mut(&self.number).map(access)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.all.lock().by_number.remove(&self.number);
        self.all.changed.notify_one();
    }
}

/// A request, counted until it is answered or cancelled.
struct Unanswered {
    connection: Arc<Connection>,
    number: u64,
}

impl Drop for Unanswered {
    fn drop(&mut self) {
        self.connection
            .with_state(|one| one.requests.remove(&self.number));
        self.connection.set_idle(true);
    }
}

/// The body of a request, which reports to its connection while the client keeps it waiting.
struct Upload {
    body: Body,
    connection: Arc<Connection>,
    number: u64,
    /// The start of the first wait after the last progress, and the bytes since that progress.
    progress_at: Option<Instant>,
    received: usize,
    is_waiting: bool,
}

impl Upload {
    fn set_waiting(&mut self, is_waiting: bool) {
        if std::mem::replace(&mut self.is_waiting, is_waiting) == is_waiting {
            return;
        }
        let since = is_waiting.then(|| *self.progress_at.get_or_insert_with(Instant::now));
        // A gRPC stream outlives its response's head, and is no longer listed then.
        self.connection.with_state(|one| {
            if let Some(request) = one.requests.get_mut(&self.number) {
                *request = since;
            }
        });
    }
}

impl http_body::Body for Upload {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        self.set_waiting(polled.is_pending());
        if let Poll::Ready(Some(Ok(frame))) = &polled {
            self.received += frame.data_ref().map_or(0, Bytes::len);
            if self.received >= PROGRESS_BYTES_MIN {
                self.progress_at = None;
                self.received = 0;
            }
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.set_waiting(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_stalled_only_if_all_its_requests_are() {
        let old = Instant::now().checked_sub(2 * STALL);
        let recent = Some(Instant::now() + 3600 * STALL);
        for (requests, expected) in [
            (vec![], None),
            (vec![old], old),
            (vec![old, old], old),
            (vec![old, None], None),
            (vec![old, recent], None),
        ] {
            let state = Idleness {
                idle_since: None,
                requests: (0..).zip(requests).collect(),
                leave: Arc::default(),
            };
            assert_eq!(state.stalled_since(), expected);
        }
    }
}
