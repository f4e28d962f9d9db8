//! Counts traffic, so that a relay keeps within its owner's quota.
//!
//! libp2p does not report what a circuit carried. A relayed byte is both received and sent, so the lesser of the two totals while
//! circuits are open is an upper bound. It leaves out the models that the node serves itself.

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::{AsyncRead, AsyncWrite, ready};
use libp2p::PeerId;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerEvent, SubstreamBox};

const DAY: Duration = Duration::from_secs(86_400);
/// The last eighth of the quota is reserved for reports, shares and other short exchanges.
const RESERVE_DIVISOR: u64 = 8;
/// Most pairs of peers that are barred from the reserve.
const BARRED_MAX: usize = 4096;

/// What this node sent and received, and how much of it counts as relayed.
#[derive(Debug, Clone)]
pub(crate) struct Traffic(Arc<Counts>);

#[derive(Debug)]
struct Counts {
    sent: AtomicU64,
    received: AtomicU64,
    /// Most bytes that are relayed in a day.
    relayed_max: u64,
    relayed: Mutex<Relayed>,
}

#[derive(Debug, Default)]
struct Relayed {
    /// When the day began; `None` before the first circuit.
    since: Option<Instant>,
    sent: u64,
    received: u64,
    /// The totals sent and received when this was last brought up to date.
    counted: (u64, u64),
    /// Sources and destinations of bulk transfers that get no further circuit today.
    barred: BTreeSet<(PeerId, PeerId)>,
}

impl Traffic {
    pub(crate) fn new(relayed_max: u64) -> Self {
        Self(Arc::new(Counts {
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
            relayed_max,
            relayed: Mutex::default(),
        }))
    }

    fn relayed(&self) -> MutexGuard<'_, Relayed> {
        self.0.relayed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A circuit reached its limit in bytes. If only the reserve is left, it was the last one of that pair today.
    pub(crate) fn filled(&self, source: PeerId, destination: PeerId) {
        self.count(true);
        let (mut relayed, quota) = (self.relayed(), self.0.relayed_max);
        let is_scarce = relayed.sent.min(relayed.received) >= quota - quota / RESERVE_DIVISOR;
        if is_scarce && relayed.barred.len() < BARRED_MAX && relayed.barred.insert((source, destination)) {
            tracing::warn!(
                %source, %destination,
                "stopped relaying a bulk transfer: the rest of the daily quota is reserved for reports (`relay_bytes_per_day` in network.toml)"
            );
        }
    }

    pub(crate) fn is_barred(&self, source: PeerId, destination: PeerId) -> bool {
        self.relayed().barred.contains(&(source, destination))
    }

    /// Takes the traffic since the last call for relayed if circuits are open.
    pub(crate) fn count(&self, circuits_are_open: bool) {
        let sent = self.0.sent.load(Ordering::Relaxed);
        let received = self.0.received.load(Ordering::Relaxed);
        let mut relayed = self.relayed();
        if circuits_are_open {
            relayed.sent += sent - relayed.counted.0;
            relayed.received += received - relayed.counted.1;
        }
        relayed.counted = (sent, received);
    }

    /// Whether one more circuit is within the quota of the day.
    pub(crate) fn may_relay(&self, now: Instant) -> bool {
        let mut relayed = self.relayed();
        let since = *relayed.since.get_or_insert(now);
        if now.saturating_duration_since(since) >= DAY {
            relayed.since = Some(now);
            (relayed.sent, relayed.received) = (0, 0);
            relayed.barred.clear();
        }
        relayed.sent.min(relayed.received) < self.0.relayed_max
    }
}

/// A connection whose streams count.
pub(crate) struct Counted {
    pub(crate) inner: StreamMuxerBox,
    pub(crate) traffic: Traffic,
}

impl Counted {
    fn stream(&self, inner: SubstreamBox) -> CountedStream {
        CountedStream {
            inner,
            traffic: self.traffic.clone(),
        }
    }
}

impl StreamMuxer for Counted {
    type Substream = CountedStream;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<CountedStream>> {
        let stream = ready!(Pin::new(&mut self.inner).poll_inbound(cx))?;
        Poll::Ready(Ok(self.stream(stream)))
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<CountedStream>> {
        let stream = ready!(Pin::new(&mut self.inner).poll_outbound(cx))?;
        Poll::Ready(Ok(self.stream(stream)))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        Pin::new(&mut self.inner).poll(cx)
    }
}

pub(crate) struct CountedStream {
    inner: SubstreamBox,
    traffic: Traffic,
}

impl CountedStream {
    fn sent(&self, bytes: usize) {
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        self.traffic.0.sent.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl AsyncRead for CountedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let read = ready!(Pin::new(&mut self.inner).poll_read(cx, buffer))?;
        self.traffic.0.received.fetch_add(read as u64, Ordering::Relaxed);
        Poll::Ready(Ok(read))
    }
}

impl AsyncWrite for CountedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.inner).poll_write(cx, data))?;
        self.sent(written);
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.inner).poll_write_vectored(cx, data))?;
        self.sent(written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_models_do_not_count_and_bulk_transfers_leave_the_reserve() {
        let (traffic, now) = (Traffic::new(800), Instant::now());
        let [customer, vendor, leader] = [(); 3].map(|()| PeerId::random());
        traffic.0.sent.fetch_add(10_000, Ordering::Relaxed);
        for (bytes, is_barred) in [(699, false), (1, true)] {
            traffic.0.received.fetch_add(bytes, Ordering::Relaxed);
            traffic.filled(customer, vendor);
            assert_eq!(traffic.is_barred(customer, vendor), is_barred);
        }
        assert!(traffic.may_relay(now) && !traffic.is_barred(customer, leader));
        assert!(traffic.may_relay(now + DAY) && !traffic.is_barred(customer, vendor));
    }

    #[test]
    fn what_is_sent_while_circuits_are_open_counts_for_a_day() {
        let (traffic, now) = (Traffic::new(100), Instant::now());
        let send = |bytes, open| {
            traffic.0.sent.fetch_add(bytes, Ordering::Relaxed);
            traffic.0.received.fetch_add(bytes, Ordering::Relaxed);
            traffic.count(open);
            traffic.may_relay(now)
        };
        assert!(send(1_000, false), "that was its own");
        assert!(send(99, true));
        assert!(!send(1, true));
        assert!(traffic.may_relay(now + DAY));
        assert!(!Traffic::new(0).may_relay(now));
    }
}
