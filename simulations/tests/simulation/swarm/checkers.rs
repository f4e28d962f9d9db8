//! What must hold for every decision of a download. The checker keeps its own records, and shares no state with the schedule.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use fieldmark_swarm::{Action, CONNECTIONS_MAX, Groups, Offer, ProviderId, REQUESTS_MAX, RequestId};

/// No request is overdue before this age.
const FRESH_MS: u64 = 1_500;
/// Blobs up to this size are requested without an inquiry.
const SMALL_GROUPS: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Checker {
    pub(super) violations: Vec<String>,
    groups: u32,
    connections: BTreeSet<ProviderId>,
    banned: BTreeSet<ProviderId>,
    offers: BTreeMap<ProviderId, Groups>,
    /// Open requests: to whom, since when, and what is still to come.
    requests: BTreeMap<RequestId, (ProviderId, u64, Range<u32>)>,
}

impl Checker {
    pub(super) fn new(groups: u32) -> Self {
        Self {
            groups,
            ..Self::default()
        }
    }

    fn require(&mut self, holds: bool, otherwise: &str) {
        if !holds {
            self.violations.push(otherwise.to_owned());
        }
    }

    pub(super) fn connects(&mut self, id: ProviderId) {
        self.require(
            !self.banned.contains(&id),
            "dials a provider of corrupt data again",
        );
        let is_new = self.connections.insert(id);
        self.require(
            is_new && self.connections.len() <= CONNECTIONS_MAX,
            "too many connections",
        );
    }

    pub(super) fn failed(&mut self, id: ProviderId, may_retry: bool) {
        self.connections.remove(&id);
        self.offers.remove(&id);
        self.requests.retain(|_, (to, ..)| *to != id);
        self.banned.extend((!may_retry).then_some(id));
    }

    pub(super) fn offered(&mut self, id: ProviderId, offer: &Offer) {
        let groups = match offer {
            Offer::Everything => Groups::from(0..self.groups),
            Offer::Part(part) => part.clone(),
            Offer::Nothing => Groups::default(),
        };
        self.offers.insert(id, groups);
    }

    /// The next group of a request arrived.
    pub(super) fn delivered(&mut self, request: RequestId) {
        if let Some((.., rest)) = self.requests.get_mut(&request) {
            rest.start += 1;
        }
        self.requests.retain(|_, (.., rest)| !Range::is_empty(rest));
    }

    /// Checks an action of a node that holds these groups.
    pub(super) fn check(&mut self, to: ProviderId, action: &Action, held: &Groups, now: u64) {
        self.require(self.connections.contains(&to), "uses a closed connection");
        match action {
            Action::Inquire => {}
            Action::Request { id, groups } => {
                self.check_request(to, groups, held, now);
                self.requests.insert(*id, (to, now, groups.clone()));
            }
            Action::Cancel { id } => {
                let rest = self.requests.remove(id).map(|(.., rest)| Groups::from(rest));
                let is_needless = rest.is_some_and(|rest| rest.difference(held).is_empty());
                self.require(is_needless, "cancels a request that is needed");
            }
        }
    }

    fn check_request(&mut self, to: ProviderId, groups: &Range<u32>, held: &Groups, now: u64) {
        let is_valid = (1..=256).contains(&groups.len()) && groups.end <= self.groups;
        self.require(is_valid, "sends an invalid request");
        self.require(!held.overlaps(groups), "requests a group that it has");
        let asked = Groups::from(groups.clone());
        let is_offered = self
            .offers
            .get(&to)
            .is_some_and(|offer| asked.difference(offer).is_empty());
        self.require(
            is_offered || self.groups <= SMALL_GROUPS,
            "requests a group that was not offered",
        );

        let (own, others): (Vec<_>, Vec<_>) = self.requests.values().cloned().partition(|(of, ..)| *of == to);
        self.require(own.len() < REQUESTS_MAX, "too many open requests");
        let is_repeated = own.iter().any(|(.., rest)| asked.overlaps(rest));
        self.require(!is_repeated, "requests a group twice from one provider");
        let fresh = others.iter().filter(|(_, since, _)| now - since < FRESH_MS);
        let racers = |group: u32| fresh.clone().filter(|(.., rest)| rest.contains(&group)).count();
        let racers = groups.clone().map(racers).max().unwrap_or(0);
        self.require(racers <= 1, "requests a group from three providers at once");
        let requested: Groups = others.iter().map(|(.., rest)| rest.clone()).collect();
        let is_endgame = held.union(&requested).len() == self.groups;
        self.require(racers == 0 || is_endgame, "races before everything is requested");
    }
}

#[test]
fn planted_bugs_are_found() {
    let request = |id, groups| Action::Request { id, groups };
    let held = Groups::from(0..10);
    let cases = [
        (vec![(0, request(0, 9..11))], "a group that it has"),
        (vec![(3, request(0, 50..51))], "not offered"),
        (vec![(0, request(0, 20..20))], "invalid request"),
        (vec![(5, Action::Inquire)], "closed connection"),
        (
            vec![(0, request(0, 20..30)), (0, request(1, 29..31))],
            "twice from one",
        ),
        (
            vec![(0, request(0, 20..30)), (1, request(1, 29..30))],
            "races before",
        ),
        (
            vec![(0, request(0, 20..30)), (0, Action::Cancel { id: 0 })],
            "is needed",
        ),
        (
            (0..3)
                .zip(0..)
                .map(|(to, id)| (to, request(id, 10..100)))
                .collect(),
            "three providers",
        ),
        (
            (20..29).map(|at| (0, request(at.into(), at..at + 1))).collect(),
            "too many open",
        ),
    ];
    for (actions, expected) in cases {
        let mut checker = Checker::new(100);
        (0..4).for_each(|id| checker.connects(id));
        (0..3).for_each(|id| checker.offered(id, &Offer::Everything));
        actions
            .iter()
            .for_each(|(to, action)| checker.check(*to, action, &held, 0));
        let found = &checker.violations;
        assert!(
            found.len() == 1 && found[0].contains(expected),
            "{expected}: {found:?}"
        );
    }
    let mut checker = Checker::new(100);
    checker.failed(0, false);
    (0..=CONNECTIONS_MAX).for_each(|id| checker.connects(id));
    assert_eq!(
        checker.violations,
        ["dials a provider of corrupt data again", "too many connections"]
    );
}
