//! The open connections of a socket. Where there is no room for one more, the one that has been idle longest is asked to
//! leave, so that clients who keep connections open for later shut nobody out.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

/// How long to wait for a connection to close before asking the next one. It may still be streaming a response.
const EVICTION_WAIT: Duration = Duration::from_millis(50);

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
    leave: Arc<Notify>,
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

    /// Asks the connection that has been idle longest to close.
    pub(crate) fn evict(&self) {
        let mut open = self.lock();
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
    /// Works on a request; nobody is asked to leave meanwhile.
    pub(crate) async fn busy<T>(&self, work: impl Future<Output = T>) -> T {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.set_idle(false);
        let done = work.await;
        self.set_idle(true);
        done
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

    /// Whether no request has come yet.
    pub(crate) fn is_silent(&self) -> bool {
        self.requests.load(Ordering::Relaxed) == 0
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.all.lock().by_number.remove(&self.number);
        self.all.changed.notify_one();
    }
}
