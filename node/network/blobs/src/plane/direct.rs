//! Groups over a connection to the provider itself: a stream for each portion, read into rows for the store.

use std::ops::Range;
use std::time::Duration;

use fieldmark_swarm::Capacity;
use quinn::{Connection, ReadError, ReadToEndError, RecvStream};
use tokio::time::{Instant, timeout, timeout_at};

use super::intake::{Closed, Inlet, Row};
use super::order::{Order, Way};
use crate::error::FetchError;
use crate::wire::{FRAME_BYTES_MAX, OFFER_BYTES_MAX, REQUEST_GROUPS_MAX, Status};

/// Bytes after which a row is handed in: fewer cost a wake-up of the writing thread for each group.
const ROW_BYTES: usize = 512 << 10;
/// Bytes of a row's buffer: the last group may go beyond [`ROW_BYTES`].
const BUFFER_BYTES: usize = ROW_BYTES + 4 + FRAME_BYTES_MAX;
/// A row is handed in earlier where nothing more comes for so long: then groups are rare, and a process that is
/// killed loses none.
const PAUSE: Duration = Duration::from_millis(20);

/// A connection that portions are asked for on.
#[derive(Debug)]
pub(super) struct Direct<'a> {
    connection: &'a Connection,
    order: &'a Order,
    inlet: Inlet,
    no_progress_timeout: Duration,
    streams: u32,
}

impl<'a> Direct<'a> {
    pub(super) fn new(
        connection: &'a Connection,
        order: &'a Order,
        inlet: Inlet,
        no_progress_timeout: Duration,
        streams: u32,
    ) -> Self {
        Self {
            connection,
            order,
            inlet,
            no_progress_timeout,
            streams,
        }
    }

    /// Sends a request on a new stream, and returns the stream of its answer.
    async fn send(&self, request: &[u8]) -> Result<RecvStream, FetchError> {
        let sending = async {
            let opened = self.connection.open_bi().await;
            let (mut send, receive) = opened.map_err(|error| self.order.lost(&error))?;
            let sent = send.write_all(request).await;
            sent.map_err(|error| self.order.lost(&error))?;
            // An error says that the stream is closed, which reading it reports.
            let _ = send.finish();
            Ok(receive)
        };
        let sent = timeout(self.no_progress_timeout, sending).await;
        sent.map_err(|_| self.no_progress())?
    }

    fn no_progress(&self) -> FetchError {
        FetchError::NoProgress {
            peer: self.order.peer,
            at: self.order.at,
            waited: self.no_progress_timeout,
        }
    }
}

impl Way for Direct<'_> {
    fn capacity(&self) -> Capacity {
        Capacity {
            requests: self.streams,
            request_groups: REQUEST_GROUPS_MAX,
        }
    }

    async fn inquire(&self) -> Result<Vec<u8>, FetchError> {
        let mut receive = self.send(&self.order.inquiry()).await?;
        let answer = timeout(self.no_progress_timeout, receive.read_to_end(OFFER_BYTES_MAX)).await;
        answer
            .map_err(|_| self.no_progress())?
            .map_err(|error| match error {
                ReadToEndError::TooLong => self.order.protocol("its list of groups exceeds the size limit"),
                ReadToEndError::Read(error) => self.order.lost(&error),
            })
    }

    async fn ask(&self, groups: Range<u32>) -> Result<(), FetchError> {
        let receive = self.send(&self.order.request(&groups)).await?;
        let mut reader = GroupReader::new(self, receive, groups.start);
        reader.status().await?;
        for _ in groups {
            reader.group().await?;
        }
        reader.hand_in().await
    }
}

/// Reads the groups of one answer and fills a row with them.
///
/// Whole groups are handed in also when it is dropped: a failure or a cancelled fetch loses none of them.
struct GroupReader<'a> {
    direct: &'a Direct<'a>,
    receive: RecvStream,
    first: u32,
    /// Whole groups in the buffer, and where they end.
    groups: u32,
    whole: usize,
    /// Bytes of the buffer that were received; what is behind them means nothing.
    filled: usize,
    buffer: Vec<u8>,
}

impl<'a> GroupReader<'a> {
    fn new(direct: &'a Direct<'a>, receive: RecvStream, first: u32) -> Self {
        Self {
            direct,
            receive,
            first,
            groups: 0,
            whole: 0,
            filled: 0,
            buffer: direct.inlet.buffer(),
        }
    }

    /// Reads the byte that says whether groups follow.
    async fn status(&mut self) -> Result<(), FetchError> {
        let status = self.take::<1>().await?;
        match Status::of_byte(status[0]) {
            Some(Status::Groups) => Ok(()),
            status @ Some(Status::OtherSize) => {
                let size = self.take().await?;
                Err(self.direct.order.refusal(status, Some(size)))
            }
            status => Err(self.direct.order.refusal(status, None)),
        }
    }

    /// Reads one group.
    async fn group(&mut self) -> Result<(), FetchError> {
        self.fill(4).await?;
        let length = self.buffer.get(self.whole..).and_then(<[u8]>::first_chunk);
        let length = u32::from_be_bytes(length.copied().unwrap_or_default());
        if length == 0 {
            return Err(self.direct.order.unavailable());
        }
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        if length > FRAME_BYTES_MAX {
            return Err(self
                .direct
                .order
                .protocol("a group's frame exceeds the size limit"));
        }
        self.fill(length).await?;
        self.whole = self.filled;
        self.groups += 1;
        if self.whole >= ROW_BYTES {
            self.hand_in().await?;
        }
        Ok(())
    }

    /// Reads so many bytes that do not belong to a group.
    async fn take<const N: usize>(&mut self) -> Result<[u8; N], FetchError> {
        self.fill(N).await?;
        let taken = self.buffer.first_chunk().copied();
        self.filled = 0;
        Ok(taken.unwrap_or([0; N]))
    }

    /// Reads so many more bytes into the buffer, at most a group. A byte now and then is no progress.
    async fn fill(&mut self, bytes: usize) -> Result<(), FetchError> {
        let (mut missing, end) = (bytes, Instant::now() + self.direct.no_progress_timeout);
        while missing > 0 {
            let read = match timeout_at(end.min(Instant::now() + PAUSE), self.read(missing)).await {
                Ok(read) => read?,
                Err(_) => {
                    self.hand_in().await?;
                    let read = timeout_at(end, self.read(missing)).await;
                    read.map_err(|_| self.direct.no_progress())??
                }
            };
            self.filled += read;
            missing = missing.saturating_sub(read);
        }
        Ok(())
    }

    /// Reads what is there of the next bytes; nothing is lost when it is dropped.
    async fn read(&mut self, most: usize) -> Result<usize, FetchError> {
        let end = self.filled + most;
        if self.buffer.len() < end {
            self.buffer.resize(end.max(BUFFER_BYTES), 0);
        }
        let target = self.buffer.get_mut(self.filled..end).unwrap_or_default();
        let lost = |error: ReadError| self.direct.order.lost(&error);
        let read = self.receive.read(target).await.map_err(lost)?;
        read.ok_or_else(|| self.direct.order.lost(&"the response was truncated"))
    }

    /// Hands in the whole groups, and goes on with the rest in another buffer.
    async fn hand_in(&mut self) -> Result<(), FetchError> {
        if self.groups == 0 {
            return Ok(());
        }
        let Direct { order, inlet, .. } = self.direct;
        // The row is taken out of the buffer only when there is room for it, so that it cannot be lost on the way.
        let place = inlet.reserve().await;
        let place = place.map_err(|Closed| order.lost(&"the groups could not be written"))?;
        if let Some(row) = self.row() {
            place.send(row);
        }
        Ok(())
    }

    fn row(&mut self) -> Option<Row> {
        if self.groups == 0 {
            return None;
        }
        let mut next = self.direct.inlet.buffer();
        let rest = self.buffer.get(self.whole..self.filled).unwrap_or_default();
        if next.len() < rest.len() {
            next.resize(BUFFER_BYTES, 0);
        }
        next.get_mut(..rest.len())
            .unwrap_or_default()
            .copy_from_slice(rest);
        let filled = rest.len();
        let row = Row {
            first: self.first,
            bytes: std::mem::replace(&mut self.buffer, next),
            place: 0..self.whole,
        };
        self.first += self.groups;
        (self.groups, self.whole, self.filled) = (0, 0, filled);
        Some(row)
    }
}

impl Drop for GroupReader<'_> {
    fn drop(&mut self) {
        if let Some(row) = self.row() {
            self.direct.inlet.try_send(row);
        }
    }
}
