//! Separate time limits for an idle HTTP/1.1 connection and for a request head that has begun to arrive.
//!
//! hyper has one limit for both, and starts it through its timer whenever it waits for the next request. The timer here substitutes
//! the idle limit until the next byte arrives.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::ServerOptions;

/// The timer of one connection.
#[derive(Debug, Clone)]
pub(crate) struct HeadTimer {
    head: Duration,
    idle: Duration,
    /// The number of reads that returned data.
    reads: Arc<AtomicUsize>,
}

/// A stream that counts its reads for a [`HeadTimer`].
pub(crate) struct Watched<S> {
    stream: S,
    reads: Arc<AtomicUsize>,
}

/// The wait for one request head.
struct HeadWait {
    timer: HeadTimer,
    sleep: Pin<Box<tokio::time::Sleep>>,
    /// The count of reads while the connection is idle; `None` once the limit for the head runs.
    idle_at: Option<usize>,
}

/// Wraps a stream, and returns the timer to serve it with.
pub(crate) fn watch<S>(stream: S, options: &ServerOptions) -> (Watched<S>, HeadTimer) {
    let reads = Arc::default();
    let timer = HeadTimer {
        head: options.head_timeout,
        idle: options.idle_timeout.max(options.head_timeout),
        reads: Arc::clone(&reads),
    };
    (Watched { stream, reads }, timer)
}

impl Timer for HeadTimer {
    fn sleep(&self, head: Duration) -> Pin<Box<dyn Sleep>> {
        // A new connection is not idle: it must send its first request within the limit for a head.
        let idle_at = Some(self.reads.load(Ordering::Relaxed)).filter(|reads| *reads > 0);
        Box::pin(HeadWait {
            timer: self.clone(),
            sleep: Box::pin(tokio::time::sleep(idle_at.map_or(head, |_| self.idle))),
            idle_at,
        })
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(deadline.saturating_duration_since(Instant::now()))
    }
}

impl Sleep for HeadWait {}

impl Future for HeadWait {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        // hyper polls this after every read that leaves the head incomplete.
        let reads = self.timer.reads.load(Ordering::Relaxed);
        if self.idle_at.take_if(|before| *before != reads).is_some() {
            self.sleep = Box::pin(tokio::time::sleep(self.timer.head));
        }
        self.sleep.as_mut().poll(cx)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buf);
        if buf.filled().len() > before {
            self.reads.fetch_add(1, Ordering::Relaxed);
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
