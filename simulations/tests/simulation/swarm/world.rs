//! Nodes that download one blob from each other over virtual links, each driving the production [`Schedule`].
//!
//! A node's uplink is shared equally by its open connections, and each connection's by its open requests, as in QUIC.

use std::collections::BTreeMap;
use std::ops::Range;

use fieldmark_swarm::{Action, Capacity, Groups, Offer, ProviderId, RequestId, Schedule};

use super::checkers::Checker;

/// Virtual milliseconds of a step.
const STEP_MS: u64 = 10;
/// As in the blob plane: how long a request may deliver nothing, and a dead node be dialled.
const NO_PROGRESS_MS: u64 = 20_000;
const CONNECT_MS: u64 = 4_000;
/// As in the node: the wait before a download that gave up starts again.
const RETRY_MS: u64 = 500;
const CAPACITY: Capacity = Capacity {
    requests: 2,
    request_groups: 256,
};
/// Progress is counted in millionths of a group.
const GROUP: u64 = 1_000_000;

/// How a node serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Behaviour {
    Honest,
    /// Every group after so many is corrupt.
    Corrupts(u64),
    /// Sends nothing after so many groups.
    Stalls(u64),
    /// Offers all groups but the last, and sends none.
    Boasts,
    /// Is offline between these times.
    Offline(u64, u64),
}

#[derive(Debug)]
pub(super) struct Node {
    pub(super) behaviour: Behaviour,
    /// Uplink, in groups per second.
    pub(super) rate: u64,
    pub(super) round_trip_ms: u64,
    pub(super) starts_at: u64,
    /// The next groups of its readers, which read as fast as they can.
    pub(super) readers: Vec<u32>,
    pub(super) held: Groups,
    pub(super) sent: u64,
    pub(super) duplicates: u64,
    pub(super) finished_at: Option<u64>,
    /// The longest time for which one of its readers waited.
    pub(super) longest_wait_ms: u64,
    pub(super) gave_up: u32,
}

#[derive(Debug)]
struct Stream {
    rest: Range<u32>,
    begins_at: u64,
    moved_at: u64,
    progress: u64,
}

#[derive(Debug, Default)]
struct Link {
    /// When the handshake ends; `None` once it has.
    opens_at: Option<u64>,
    /// The answer to an inquiry, and when it arrives.
    answer: Option<(u64, Offer)>,
    streams: BTreeMap<RequestId, Stream>,
}

#[derive(Debug)]
struct Download {
    schedule: Schedule,
    /// The node behind each provider id.
    providers: Vec<usize>,
    links: BTreeMap<ProviderId, Link>,
    checker: Checker,
}

#[derive(Debug)]
pub(super) struct World {
    pub(super) groups: u32,
    pub(super) nodes: Vec<Node>,
    pub(super) violations: Vec<String>,
    downloads: BTreeMap<usize, Download>,
    /// When each reader of each node last advanced.
    read_at: BTreeMap<(usize, usize), u64>,
    seed: u64,
    now: u64,
}

impl Node {
    fn is_online(&self, now: u64) -> bool {
        !matches!(self.behaviour, Behaviour::Offline(from, until) if (from..until).contains(&now))
    }

    fn is_sending(&self) -> bool {
        match self.behaviour {
            Behaviour::Stalls(after) => self.sent < after,
            behaviour => behaviour != Behaviour::Boasts,
        }
    }

    fn offer(&self, groups: u32, now: u64) -> Offer {
        match self.behaviour {
            Behaviour::Boasts => Offer::Part(Groups::from(0..groups - 1)),
            _ if self.held.is_empty() && now < self.starts_at => Offer::Nothing,
            _ => Offer::Part(self.held.clone()),
        }
    }
}

impl World {
    pub(super) fn new(groups: u32, seed: u64) -> Self {
        Self {
            groups,
            nodes: Vec::new(),
            violations: Vec::new(),
            downloads: BTreeMap::new(),
            read_at: BTreeMap::new(),
            seed,
            now: 0,
        }
    }

    /// Adds a node that has the whole blob.
    pub(super) fn provider(&mut self, rate: u64, behaviour: Behaviour) -> &mut Node {
        let held = Groups::from(0..self.groups);
        let node = self.downloader(rate, 0);
        (node.behaviour, node.held, node.finished_at) = (behaviour, held, Some(0));
        node
    }

    /// Adds a node that starts to download at some time, from all others.
    pub(super) fn downloader(&mut self, rate: u64, starts_at: u64) -> &mut Node {
        self.nodes.push(Node {
            behaviour: Behaviour::Honest,
            rate,
            round_trip_ms: 40,
            starts_at,
            readers: Vec::new(),
            held: Groups::default(),
            sent: 0,
            duplicates: 0,
            finished_at: None,
            longest_wait_ms: 0,
            gave_up: 0,
        });
        self.nodes.last_mut().unwrap()
    }

    /// Runs until every node has the blob, and returns when that was; `None` if it takes longer than `limit_ms`.
    pub(super) fn run(&mut self, limit_ms: u64) -> Option<u64> {
        while self.nodes.iter().any(|node| node.finished_at.is_none()) {
            if self.now > limit_ms {
                return None;
            }
            self.now += STEP_MS;
            let shares = self.shares();
            for at in 0..self.nodes.len() {
                self.step(at, &shares);
            }
        }
        Some(self.now)
    }

    /// What each node can send in this step on one of its busy connections.
    fn shares(&self) -> Vec<u64> {
        let mut busy = vec![0; self.nodes.len()];
        for download in self.downloads.values() {
            for (id, link) in &download.links {
                let is_busy = link.streams.values().any(|stream| stream.begins_at <= self.now);
                busy[download.providers[*id]] += u64::from(is_busy);
            }
        }
        let share = |(node, busy): (&Node, u64)| node.rate * GROUP * STEP_MS / 1000 / busy.max(1);
        self.nodes.iter().zip(busy).map(share).collect()
    }

    fn start(&self, at: usize) -> Download {
        let missing = Groups::from(0..self.groups).difference(&self.nodes[at].held);
        let seed = (self.seed << 32) ^ ((at as u64) << 24) ^ self.now;
        let mut schedule = Schedule::new(self.groups, missing, seed, self.now);
        let providers: Vec<usize> = (0..self.nodes.len()).filter(|other| *other != at).collect();
        for _ in &providers {
            schedule.add_provider();
        }
        Download {
            schedule,
            providers,
            links: BTreeMap::new(),
            checker: Checker::new(self.groups),
        }
    }

    fn step(&mut self, at: usize, shares: &[u64]) {
        let now = self.now;
        if self.nodes[at].finished_at.is_some() || now < self.nodes[at].starts_at {
            return;
        }
        let mut download = self.downloads.remove(&at).unwrap_or_else(|| self.start(at));
        self.read(at);
        download.schedule.prefer(self.nodes[at].readers.clone());
        while let Some(id) = download.schedule.next_to_connect(now) {
            let from = &self.nodes[download.providers[id]];
            let wait = if from.is_online(now) {
                2 * from.round_trip_ms
            } else {
                CONNECT_MS
            };
            download.checker.connects(id);
            download.links.entry(id).or_default().opens_at = Some(now + wait);
        }
        for (id, mut link) in std::mem::take(&mut download.links) {
            match self.transfer(at, &mut download, id, &mut link, shares) {
                Ok(()) => {
                    self.act(at, &mut download, id, &mut link);
                    download.links.insert(id, link);
                }
                Err(may_retry) => {
                    download.checker.failed(id, may_retry);
                    download.schedule.failed(id, may_retry, now);
                }
            }
        }
        let found = download.checker.violations.drain(..);
        self.violations
            .extend(found.map(|what| format!("node {at} at {now} ms: {what}")));
        let node = &mut self.nodes[at];
        if download.schedule.is_complete() {
            assert_eq!(node.held.len(), self.groups);
            node.finished_at = Some(now);
        } else if download.schedule.is_exhausted(now) {
            (node.starts_at, node.gave_up) = (now + RETRY_MS, node.gave_up + 1);
        } else {
            self.downloads.insert(at, download);
        }
    }

    /// Lets a node's readers advance over what it has.
    fn read(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        for (number, reader) in node.readers.iter_mut().enumerate() {
            let read_at = self.read_at.entry((at, number)).or_insert(self.now);
            if let Some(run) = node.held.run_from(*reader).filter(|run| run.start == *reader) {
                node.longest_wait_ms = node.longest_wait_ms.max(self.now - *read_at);
                (*reader, *read_at) = (run.end, self.now);
            }
        }
    }

    /// Moves one connection's data; the error says whether its provider may be tried again.
    fn transfer(
        &mut self,
        at: usize,
        download: &mut Download,
        id: ProviderId,
        link: &mut Link,
        shares: &[u64],
    ) -> Result<(), bool> {
        let (now, from) = (self.now, download.providers[id]);
        if link.opens_at.is_some_and(|opens_at| now < opens_at) {
            return Ok(());
        }
        if !self.nodes[from].is_online(now) {
            return Err(true);
        }
        if link.opens_at.take().is_some() {
            download.schedule.connected(id, CAPACITY);
        }
        if let Some((_, offer)) = link.answer.take_if(|(arrives_at, _)| *arrives_at <= now) {
            download.checker.offered(id, &offer);
            download.schedule.offered(id, offer, now);
        }
        let begun = link
            .streams
            .values()
            .filter(|stream| stream.begins_at <= now)
            .count();
        for (request, stream) in link
            .streams
            .iter_mut()
            .filter(|(_, stream)| stream.begins_at <= now)
        {
            stream.progress += shares[from] / begun as u64;
            while stream.progress >= GROUP && !stream.rest.is_empty() && self.nodes[from].is_sending() {
                let (provider, group) = (&mut self.nodes[from], stream.rest.start);
                provider.sent += 1;
                let is_corrupt =
                    matches!(provider.behaviour, Behaviour::Corrupts(after) if provider.sent > after);
                if is_corrupt || !provider.held.contains(group) {
                    return Err(false);
                }
                (stream.progress, stream.moved_at) = (stream.progress - GROUP, now);
                stream.rest.start += 1;
                let node = &mut self.nodes[at];
                node.duplicates += u64::from(node.held.contains(group));
                node.held = node.held.union(&Groups::from(group..group + 1));
                download.checker.delivered(*request);
                download.schedule.received(id, group..group + 1, now);
            }
            if now - stream.moved_at > NO_PROGRESS_MS {
                return Err(true);
            }
        }
        link.streams.retain(|_, stream| !stream.rest.is_empty());
        Ok(())
    }

    /// Does what the schedule wants on one connection.
    fn act(&self, at: usize, download: &mut Download, id: ProviderId, link: &mut Link) {
        let from = &self.nodes[download.providers[id]];
        let arrives_at = self.now + from.round_trip_ms;
        while let Some(action) = download.schedule.poll(id, self.now) {
            download
                .checker
                .check(id, &action, &self.nodes[at].held, self.now);
            match action {
                Action::Inquire => link.answer = Some((arrives_at, from.offer(self.groups, self.now))),
                Action::Request { id, groups } => {
                    let stream = Stream {
                        rest: groups,
                        begins_at: arrives_at,
                        moved_at: self.now,
                        progress: 0,
                    };
                    link.streams.insert(id, stream);
                }
                Action::Cancel { id } => drop(link.streams.remove(&id)),
            }
        }
    }
}
