//! A small sound task to begin from, for tests, benches and fuzzing.

use super::{Aggregator, Eligibility, Extra, Privacy, Statistics, Task, TaskVersion};
use crate::{PublicKey, RecordId};

impl Task {
    /// One release, counted on one slice by three aggregators, within the first minute of 1970.
    #[must_use]
    pub fn example() -> Self {
        let seat = |byte: u8| Aggregator {
            identity: PublicKey::new([byte; 32]),
            node_key: PublicKey::new([byte + 10; 32]),
            hpke_key: PublicKey::new([byte + 20; 32]),
        };
        Self {
            version: TaskVersion::CURRENT,
            name: "field".into(),
            committee: [1, 2, 3].map(seat).into(),
            statistics: Statistics {
                releases: vec![RecordId::new([1; 32])],
                slices: vec!["clean".into()],
                records_max: 10,
                paired: false,
                calibration: false,
                extra: Extra::default(),
            },
            privacy: Privacy {
                epsilon_micro: 2_000_000,
                delta_pico: 1_000_000,
                sigma_squared: 100,
                l2_squared: 4,
            },
            eligibility: Eligibility::Open,
            min_batch: 2,
            reports_expected: 0,
            opens_at_ms: 0,
            closes_at_ms: 60_000,
            window: 0,
            patience_ms: 0,
            recurrence: None,
            replicate_groups: 1,
            training: None,
        }
    }

    /// The same as an earlier release signed it, before records without a class were counted.
    #[must_use]
    pub fn of_earlier_rules(mut self, version: u32) -> Self {
        self.version = TaskVersion::stored(version);
        self.statistics.extra.has_earlier_labels = self.statistics.extra.can_count_omissions();
        self
    }

    /// The same with another name.
    #[must_use]
    pub fn with_name(self, name: &str) -> Self {
        Self {
            name: name.into(),
            ..self
        }
    }

    /// The same with another committee, the leader first.
    #[must_use]
    pub fn with_committee(self, committee: impl IntoIterator<Item = Aggregator>) -> Self {
        Self {
            committee: committee.into_iter().collect(),
            ..self
        }
    }

    /// The same about these releases and slices, with at most so many records in a report.
    #[must_use]
    pub fn with_statistics(mut self, releases: &[RecordId], slices: &[&str], records_max: u32) -> Self {
        self.statistics.releases = releases.to_vec();
        self.statistics.slices = slices.iter().map(|name| (*name).into()).collect();
        self.statistics.records_max = records_max;
        self
    }

    /// The same in another window, in milliseconds since 1970.
    #[must_use]
    pub fn with_window(self, opens_at_ms: u64, closes_at_ms: u64) -> Self {
        Self {
            opens_at_ms,
            closes_at_ms,
            ..self
        }
    }
}
