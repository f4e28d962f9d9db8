//! Byte streams over WebSocket messages, and keep-alive for connections through proxies.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::{AsyncRead, AsyncWrite, SinkExt as _, StreamExt as _};
use tokio::time::{Instant, Sleep, sleep};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{Bytes, Message};

use crate::transport::{Duplex, Stream};

/// Most bytes of a sent message.
const SENT_BYTES_MAX: usize = 64 << 10;
/// Most bytes of a received message. Other implementations send up to three Noise frames in one.
const RECEIVED_BYTES_MAX: usize = 256 << 10;
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// Keep-alive periods that may end without a received byte: a connection is lost after 45 to 60 s of silence.
const SILENT_PERIODS_MAX: u32 = 3;

pub(super) trait TokioDuplex: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin {}
impl<T: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin> TokioDuplex for T {}

/// A TCP connection, with or without TLS.
pub(super) type Socket = Box<dyn TokioDuplex>;

pub(super) fn limits() -> WebSocketConfig {
    WebSocketConfig::default()
        .read_buffer_size(SENT_BYTES_MAX)
        .write_buffer_size(SENT_BYTES_MAX)
        .max_write_buffer_size(4 * SENT_BYTES_MAX)
        .max_frame_size(Some(RECEIVED_BYTES_MAX))
        .max_message_size(Some(RECEIVED_BYTES_MAX))
}

pub(super) fn of_websocket(socket: WebSocketStream<Socket>) -> Stream {
    let unread = Bytes::new();
    kept_alive(Messages { socket, unread })
}

pub(super) fn kept_alive(inner: impl Duplex + 'static) -> Stream {
    Box::new(KeptAlive::new(inner, KEEP_ALIVE))
}

struct Messages {
    socket: WebSocketStream<Socket>,
    unread: Bytes,
}

impl AsyncRead for Messages {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        while self.unread.is_empty() {
            match ready!(self.socket.poll_next_unpin(cx)) {
                Some(Ok(Message::Binary(data))) => self.unread = data,
                Some(Ok(Message::Ping(_) | Message::Pong(_))) => {}
                Some(Ok(Message::Close(_))) | None => break,
                Some(Ok(_)) => {
                    return Poll::Ready(Err(io::Error::other("a WebSocket message is not binary")));
                }
                Some(Err(error)) => return Poll::Ready(Err(io::Error::other(error))),
            }
        }
        let bytes = buffer.len().min(self.unread.len());
        Poll::Ready(io::Read::read(&mut &*self.unread.split_to(bytes), buffer))
    }
}

impl AsyncWrite for Messages {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.socket.poll_ready_unpin(cx)).map_err(io::Error::other)?;
        let data = data.get(..SENT_BYTES_MAX).unwrap_or(data);
        let message = Message::Binary(Bytes::copy_from_slice(data));
        self.socket.start_send_unpin(message).map_err(io::Error::other)?;
        Poll::Ready(Ok(data.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.poll_flush_unpin(cx).map_err(io::Error::other)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.poll_close_unpin(cx).map_err(io::Error::other)
    }
}

/// Wakes its reader periodically, and fails when the other end stays silent.
///
/// The reader is yamux, which sends a ping whenever it is polled 10 s after the last one, but has no timer. Unlike WebSocket
/// pings, these also work in a plain tunnel, and no proxy can answer them in the peer's place.
struct KeptAlive<S> {
    inner: S,
    period: Duration,
    timer: Pin<Box<Sleep>>,
    silent_periods: u32,
}

impl<S> KeptAlive<S> {
    fn new(inner: S, period: Duration) -> Self {
        Self {
            inner,
            period,
            timer: Box::pin(sleep(period)),
            silent_periods: 0,
        }
    }

    /// Passes on a result, or fails instead of waiting any longer.
    fn watch<T>(&mut self, cx: &mut Context<'_>, result: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        while result.is_pending() && self.timer.as_mut().poll(cx).is_ready() {
            if self.silent_periods == SILENT_PERIODS_MAX {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            self.silent_periods += 1;
            self.timer.as_mut().reset(Instant::now() + self.period);
            // The period may have ended after yamux looked at its clock.
            cx.waker().wake_by_ref();
        }
        result
    }
}

impl<S: Duplex> AsyncRead for KeptAlive<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.inner).poll_read(cx, buffer);
        if result.is_ready() {
            self.silent_periods = 0;
        }
        self.watch(cx, result)
    }
}

impl<S: Duplex> AsyncWrite for KeptAlive<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.inner).poll_write(cx, data);
        self.watch(cx, result)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.inner).poll_flush(cx);
        self.watch(cx, result)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.inner).poll_close(cx);
        self.watch(cx, result)
    }
}

#[cfg(test)]
mod tests {
    use futures::{AsyncReadExt as _, AsyncWriteExt as _};
    use libp2p::core::muxing::StreamMuxerExt as _;
    use libp2p::core::upgrade::OutboundConnectionUpgrade as _;
    use tokio_tungstenite::tungstenite::protocol::Role;

    use super::*;

    async fn pair() -> (Messages, Messages) {
        let (client, server) = tokio::io::duplex(1 << 20);
        let end = async |socket: Socket, role| Messages {
            socket: WebSocketStream::from_raw_socket(socket, role, Some(limits())).await,
            unread: Bytes::new(),
        };
        (
            end(Box::new(client), Role::Client).await,
            end(Box::new(server), Role::Server).await,
        )
    }

    #[tokio::test]
    async fn a_silent_connection_fails() {
        let (client, _server) = pair().await;
        let mut client = KeptAlive::new(client, Duration::from_millis(5));
        assert_eq!(
            client.read(&mut [0]).await.unwrap_err().kind(),
            io::ErrorKind::TimedOut
        );
    }

    #[tokio::test]
    async fn an_oversized_message_is_refused_by_its_header() {
        let (mut client, mut server) = pair().await;
        let header = [0x82, 127, 0, 0, 0, 0, 0, 4, 0, 1];
        tokio::io::AsyncWriteExt::write_all(server.socket.get_mut(), &header)
            .await
            .unwrap();
        let error = client.read(&mut [0]).await.unwrap_err().to_string();
        assert!(error.contains("262145 > 262144"), "{error}");
    }

    /// It sleeps for yamux's 10 s, because keep-alive depends on this behaviour of that library.
    #[tokio::test]
    async fn an_idle_connection_sends_pings() {
        let (client, mut server) = pair().await;
        let client = KeptAlive::new(client, Duration::from_millis(5200));
        let mut muxer = libp2p::yamux::Config::default()
            .upgrade_outbound(client, "")
            .await
            .unwrap();
        tokio::spawn(std::future::poll_fn(move |cx| muxer.poll_unpin(cx)));
        for _ in 0..2 {
            let mut frame = [0; 12];
            server.read_exact(&mut frame).await.unwrap();
            assert_eq!(frame[..4], [0, 2, 0, 1], "a ping");
            frame[3] = 2;
            server.write_all(&frame).await.unwrap();
            server.flush().await.unwrap();
        }
    }
}
