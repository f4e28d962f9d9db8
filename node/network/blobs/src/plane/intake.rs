//! From the network to the store: groups are hashed and written on a thread of their own, beside the task that
//! receives, with a short bounded queue in between.

use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use fieldmark_store::AcceptError;
use fieldmark_swarm::ProviderId;
use tokio::sync::mpsc::{self, Permit};
use tokio::task::{JoinHandle, spawn_blocking};

use super::transfer::Transfer;
use crate::wire::Frames;

/// Rows that may wait to be written; a full queue holds the receiving task up, and by that the provider.
const WAITING_MAX: usize = 8;

/// Consecutive groups as a provider sent them, unchecked.
#[derive(Debug)]
pub(super) struct Row {
    /// The number of the first one.
    pub(super) first: u32,
    /// `length 4 | frame` for each of them, in `place`.
    pub(super) bytes: Vec<u8>,
    pub(super) place: Range<usize>,
}

/// Buffers that were written, kept for the next rows: their memory is there already.
type Spare = Arc<Mutex<Vec<Vec<u8>>>>;

/// Where rows are handed in; clones share the queue.
#[derive(Debug, Clone)]
pub(super) struct Inlet {
    rows: mpsc::Sender<Row>,
    spare: Spare,
}

/// The store takes nothing in any more; [`Intake::end`] knows why.
#[derive(Debug)]
pub(super) struct Closed;

/// The thread that writes what one connection brings.
#[derive(Debug)]
pub(super) struct Intake {
    writer: JoinHandle<Result<u32, AcceptError>>,
}

impl Inlet {
    /// Waits for room to hand a row in, where the store is slower than the network.
    pub(super) async fn reserve(&self) -> Result<Permit<'_, Row>, Closed> {
        self.rows.reserve().await.map_err(|_| Closed)
    }

    /// Hands a row in if there is room at once; what does not fit is fetched again.
    pub(super) fn try_send(&self, row: Row) {
        let _ = self.rows.try_send(row);
    }

    /// Waits until the store takes nothing in any more.
    pub(super) async fn closed(&self) {
        self.rows.closed().await;
    }

    /// A buffer whose content means nothing.
    pub(super) fn buffer(&self) -> Vec<u8> {
        let mut spare = self.spare.lock().unwrap_or_else(PoisonError::into_inner);
        spare.pop().unwrap_or_default()
    }
}

impl Intake {
    /// Starts to write. The thread ends when every inlet is dropped and what was handed in is written, or at the
    /// first row that is wrong or cannot be written.
    pub(super) fn start(transfer: Arc<Transfer>, provider: ProviderId) -> (Self, Inlet) {
        let (rows, mut queue) = mpsc::channel::<Row>(WAITING_MAX);
        let spare = Spare::default();
        let inlet = Inlet {
            rows,
            spare: Arc::clone(&spare),
        };
        let writer = spawn_blocking(move || {
            let mut groups = 0;
            while let Some(row) = queue.blocking_recv() {
                let frames = Frames(row.bytes.get(row.place).unwrap_or_default());
                groups += transfer.accept(provider, row.first, frames)?;
                if let Some(sync) = transfer.partial.sync_due() {
                    spawn_blocking(sync);
                }
                let mut spare = spare.lock().unwrap_or_else(PoisonError::into_inner);
                if spare.len() < WAITING_MAX {
                    spare.push(row.bytes);
                }
            }
            Ok(groups)
        });
        (Self { writer }, inlet)
    }

    /// Waits until everything is written, and returns how many groups were new; `None` when the runtime ends meanwhile.
    pub(super) async fn end(self) -> Option<Result<u32, AcceptError>> {
        self.writer.await.ok()
    }
}
