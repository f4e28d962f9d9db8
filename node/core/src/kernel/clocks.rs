//! How far this machine's clock is from those of its peers, who tell their time when they compare what they hold.
//!
//! Windows of challenges open and close by the clocks of nodes. So whoever is refused for a time's sake must be able to see
//! that a clock is wrong, and whose.

use std::collections::BTreeMap;

use fieldmark_protocol::PublicKey;
use fieldmark_protocol::task::SKEW_MS;

/// Longest time a node goes without being called, in milliseconds.
pub const IDLE_MS_MAX: u64 = 5_000;

/// A node is called every few seconds. After a longer time by its clock that clock was set, or the machine slept.
const JUMP_MS: u64 = 2 * IDLE_MS_MAX;

/// The machine.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    /// By how many milliseconds this machine's clock is ahead of each connected peer's.
    ahead: BTreeMap<PublicKey, i64>,
    called_at: u64,
}

impl Clocks {
    /// Takes note of the time at which the node is called. What was found before the clock was set is forgotten.
    pub(crate) fn called(&mut self, now: u64) {
        if now.abs_diff(self.called_at) > JUMP_MS {
            self.ahead.clear();
        }
        self.called_at = now;
    }

    /// A peer's answer to a question of `asked_at` says what time it is there.
    pub(crate) fn answered(&mut self, now: u64, peer: PublicKey, asked_at: u64, theirs: u64) {
        let trip = now.saturating_sub(asked_at);
        if trip <= JUMP_MS
            && let Some(ahead) = ahead(now - trip / 2, theirs)
        {
            self.ahead.insert(peer, ahead);
        }
    }

    /// A peer's question says what time it was there when it set out. That is less exact than an answer.
    pub(crate) fn asked(&mut self, now: u64, peer: PublicKey, theirs: u64) {
        if let Some(ahead) = ahead(now, theirs) {
            self.ahead.entry(peer).or_insert(ahead);
        }
    }

    /// How far this machine's clock is ahead of each connected peer's, in milliseconds.
    pub(crate) const fn offsets(&self) -> &BTreeMap<PublicKey, i64> {
        &self.ahead
    }

    pub(crate) fn left(&mut self, peer: &PublicKey) {
        self.ahead.remove(peer);
    }

    /// By how much this machine's clock is ahead of most; nothing where no peer tells its own. Of two in the middle the one
    /// counts that is nearer.
    pub(crate) fn ahead_ms(&self) -> Option<i64> {
        let mut all: Vec<i64> = self.ahead.values().copied().collect();
        all.sort_unstable();
        let middle = [all.len().saturating_sub(1) / 2, all.len() / 2];
        let middle = middle.into_iter().filter_map(|at| all.get(at).copied());
        middle.min_by_key(|ahead| ahead.unsigned_abs())
    }

    /// What is added to a refusal about time: nothing unless this machine's clock differs from most by more than two clocks
    /// may.
    pub(crate) fn remark(&self, whose: &str) -> String {
        let Some(ahead) = self.ahead_ms().filter(|ahead| ahead.unsigned_abs() > SKEW_MS) else {
            return String::new();
        };
        let side = if ahead > 0 { "ahead of" } else { "behind" };
        let peers = match self.ahead.len() {
            1 => "its only peer".to_owned(),
            count => format!("most of its {count} peers"),
        };
        format!(
            "; the clock of {whose} is {} {side} {peers}",
            length(ahead.unsigned_abs())
        )
    }
}

/// By how much one time is ahead of another; nothing for a peer that tells none, or nonsense.
fn ahead(now: u64, theirs: u64) -> Option<i64> {
    (theirs > 0).then(|| now.checked_signed_diff(theirs)).flatten()
}

/// A length of time in words, rounded to the largest unit that it has two of.
pub(crate) fn length(ms: u64) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "hours"), (60_000, "minutes")];
    let unit = units.into_iter().find(|(unit, _)| ms >= 2 * unit);
    let (unit, name) = unit.unwrap_or((1_000, "seconds"));
    format!("{} {name}", (ms + unit / 2) / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(all: &[i64]) -> Clocks {
        let mut clocks = Clocks::default();
        let now = 10 * 86_400_000;
        clocks.called(now);
        for (peer, ahead) in (1..).zip(all) {
            clocks.asked(now, PublicKey::new([peer; 32]), now.saturating_add_signed(-ahead));
        }
        clocks
    }

    #[test]
    fn most_peers_decide_and_one_that_lies_does_not() {
        assert_eq!(told(&[]).ahead_ms(), None);
        assert_eq!(told(&[9_000]).ahead_ms(), Some(9_000));
        assert_eq!(told(&[9_000, 5]).ahead_ms(), Some(5));
        assert_eq!(told(&[-7, -900_000, 5]).ahead_ms(), Some(-7));
        assert_eq!(
            told(&[7_200_000, 7_200_001, 0, 7_200_002]).ahead_ms(),
            Some(7_200_000)
        );
    }

    #[test]
    fn a_refusal_tells_of_a_wrong_clock_alone() {
        let remark = |all: &[i64]| told(all).remark("this machine");
        assert_eq!(remark(&[2_000, 1_000, 0]), "");
        assert_eq!(
            remark(&[7_200_000; 5]),
            "; the clock of this machine is 2 hours ahead of most of its 5 peers"
        );
        assert_eq!(
            remark(&[-100_000]),
            "; the clock of this machine is 100 seconds behind its only peer"
        );
    }
}
