//! An in-memory ledger for tests: signers, and challenges with the result that a test wants.

use fieldmark_fl::schema::{Details, RecordOutcome, Schema, ViewOutcome};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::aggregation::Aggregate;
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{Eligibility, Extra, Statistic, Task};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{Kind, RecordId};

use crate::aggregation::params::schema_params;
pub(crate) use crate::views::simulated::Signer;
use crate::views::simulated::publish;

impl Signer {
    pub(crate) fn release(&mut self, store: &mut MemoryStore, version: &str) -> RecordId {
        self.say(store, Kind::Release, release(version).encode())
    }
}

pub(crate) fn release(version: &str) -> Release {
    Release::example().with_name("digits", version).with_labels(&[])
}

/// A researcher, an operator and two aggregators.
pub(crate) struct Field {
    pub(crate) store: MemoryStore,
    pub(crate) ada: Signer,
    pub(crate) operator: Signer,
    nodes: Vec<Signer>,
    /// What the next challenge names as its previous window.
    previous: Option<RecordId>,
    opens_at_ms: u64,
    /// Accepted reports of the next challenge, and all their records.
    pub(crate) contributors: (u64, usize),
    /// The factor by which a false share multiplies the next challenge's sum, or that of its first site.
    pub(crate) inflation: i128,
    /// Who may report to the next challenge. Default: whomever the first aggregator endorses.
    pub(crate) eligibility: Eligibility,
}

impl Field {
    pub(crate) fn new() -> Self {
        let mut store = MemoryStore::new();
        let nodes = [3, 4].map(|seed| Signer::aggregator(seed, &mut store)).into();
        Self {
            store,
            ada: Signer::identity(1),
            operator: Signer::identity(2),
            nodes,
            previous: None,
            opens_at_ms: 0,
            contributors: (5, 2_000),
            inflation: 1,
            eligibility: Eligibility::EndorsedBy([Signer::identity(3).author].into()),
        }
    }

    /// A reader who accepts the committee.
    pub(crate) fn policy(&self) -> TrustPolicy {
        let mut policy = TrustPolicy::default();
        policy
            .aggregators
            .extend(self.nodes.iter().map(|node| node.author));
        policy
    }

    /// A challenge that was released: `percent[model][slice]` of its records are right, without noise.
    pub(crate) fn challenge(
        &mut self,
        name: &str,
        releases: &[RecordId],
        slices: &[&str],
        percent: &[&[usize]],
    ) -> RecordId {
        let task = self.task(releases, slices);
        let outcome = |record: usize| RecordOutcome {
            correct: percent
                .iter()
                .map(|model| model.iter().map(|right| record % 100 < *right).collect())
                .collect(),
            confidence: percent.iter().map(|model| vec![0.5; model.len()]).collect(),
            details: None,
        };
        let outcomes: Vec<_> = (0..self.contributors.1).map(outcome).collect();
        self.released(name, task, &outcomes)
    }

    /// A released challenge with results for each site: `percent[site][model]` of its records are correct, without noise.
    pub(crate) fn per_site(&mut self, name: &str, releases: &[RecordId], percent: &[&[usize]]) -> RecordId {
        let mut task = self.task(releases, &["clean"]);
        task.statistics.extra.per_site = true;
        task.reports_expected = percent.len().try_into().unwrap();
        let schema = Schema::new(&schema_params(&task)).unwrap();
        let site = |percent: &&[usize]| {
            let outcome = |record: usize| RecordOutcome {
                correct: percent
                    .iter()
                    .map(|correct| vec![record % 100 < *correct])
                    .collect(),
                confidence: vec![vec![0.5]; percent.len()],
                details: None,
            };
            schema.release(&schema.measure(&Vec::from_iter((0..1_000).map(outcome))).unwrap())
        };
        let mut vectors = Vec::from_iter(percent.iter().flat_map(site));
        vectors[..schema.len()]
            .iter_mut()
            .for_each(|value| *value *= self.inflation);
        let (challenge, id) = self.sign_challenge(name, &task);
        let reports = task.reports_expected.into();
        publish(&mut self.store, &mut self.nodes, (id, &task), reports, &vectors);
        challenge
    }

    /// The next window of a challenge, released as [`Self::challenge`] is.
    pub(crate) fn next(
        &mut self,
        name: &str,
        previous: RecordId,
        releases: &[RecordId],
        slices: &[&str],
        percent: &[&[usize]],
    ) -> RecordId {
        self.previous = Some(previous);
        let next = self.challenge(name, releases, slices, percent);
        self.previous = None;
        next
    }

    /// Both aggregators publish an aggregate; the second's is not the sum.
    pub(crate) fn contradict(&mut self, challenge: RecordId) {
        let inputs = fieldmark_ledger::board::gather(&self.store, &challenge)
            .unwrap()
            .unwrap();
        let sum = crate::aggregation::reveal::sum(&inputs.task.task, &inputs.batch).unwrap();
        let mut values: Vec<i64> = sum.iter().map(|value| i64::try_from(*value).unwrap()).collect();
        for node in &mut self.nodes {
            let aggregate = Aggregate {
                batch: inputs.task.batch(),
                count: 5,
                values: values.clone(),
                shares: inputs
                    .batch
                    .shares()
                    .unwrap()
                    .iter()
                    .map(|share| share.id)
                    .collect(),
            };
            node.say(&mut self.store, Kind::Aggregate, aggregate.encode());
            values[0] += 1;
        }
    }

    /// A challenge of one release and one slice that measures drift: of 100 answers `first` are the first
    /// of two classes, and as many inputs lie in the first of two bins.
    pub(crate) fn drift(&mut self, name: &str, release: RecordId, first: usize) -> RecordId {
        let mut task = self.task(&[release], &["clean"]);
        task.statistics.extra = Extra {
            collected: [Statistic::Drift, Statistic::InputDrift].into(),
            classes: vec!["one".into(), "seven".into()],
            ..Extra::default()
        };
        let outcome = |record: usize| {
            let answer = u16::from(record % 100 >= first);
            RecordOutcome::detailed(Details {
                class: Some(0),
                views: vec![vec![Some(ViewOutcome {
                    correct: answer == 0,
                    answer: Some(answer),
                    outlying: Some(answer),
                    ..ViewOutcome::default()
                })]],
                ..Details::default()
            })
        };
        let outcomes: Vec<_> = (0..2_000).map(outcome).collect();
        self.released(name, task, &outcomes)
    }

    /// A challenge of one slice that measures calibration: every prediction has confidence 1, and `percent` are correct.
    pub(crate) fn calibration(&mut self, name: &str, releases: &[RecordId], percent: usize) -> RecordId {
        let mut task = self.task(releases, &["clean"]);
        task.statistics.calibration = true;
        task.statistics.extra = Extra {
            collected: [Statistic::CalibrationBins].into(),
            bins: 5,
            ..Extra::default()
        };
        let outcome = |record: usize| {
            let view = ViewOutcome {
                correct: record % 100 < percent,
                confidence: 1.0,
                ..ViewOutcome::default()
            };
            RecordOutcome::detailed(Details {
                views: vec![vec![Some(view)]; releases.len()],
                ..Details::default()
            })
        };
        let outcomes: Vec<_> = (0..2_000).map(outcome).collect();
        self.released(name, task, &outcomes)
    }

    /// A released feedback window with conditions. A tenth of its images are dark and a tenth bright, and `percent[model]` of the dark,
    /// medium and bright ones are correct. A later window names the previous one, and its own number.
    pub(crate) fn by_brightness(
        &mut self,
        later: Option<(RecordId, u64)>,
        releases: &[RecordId],
        percent: &[[usize; 3]],
    ) -> RecordId {
        use fieldmark_protocol::task::{ConditionFamily, FIELD_SLICE, LevelSet, Measure, Recurrence};

        let mut task = self.task(releases, &[FIELD_SLICE]);
        task.statistics.extra.conditions.families = vec![ConditionFamily::Range {
            measure: Measure::Brightness,
            edges_micro: vec![250_000, 750_000],
        }];
        task.window = later.map_or(0, |(_, number)| number);
        task.recurrence = Some(Recurrence {
            period_ms: 1_000,
            windows: 10,
            rate_ppm: 1_000_000,
            label_delay_ms: 0,
            follows_releases: true,
            early_window: 0,
        });
        let outcome = |record: usize| {
            let level = [0, 2].get(record % 10).copied().unwrap_or(1);
            let view = |percent: &[usize; 3]| {
                vec![Some(ViewOutcome {
                    correct: record / 10 % 100 < percent[level],
                    ..ViewOutcome::default()
                })]
            };
            RecordOutcome::detailed(Details {
                views: percent.iter().map(view).collect(),
                conditions: vec![LevelSet::from_iter([level])],
                ..Details::default()
            })
        };
        let outcomes: Vec<_> = (0..2_000).map(outcome).collect();
        self.previous = later.map(|(previous, _)| previous);
        let challenge = self.released(&format!("in-use-w{}", task.window), task, &outcomes);
        self.previous = None;
        challenge
    }

    /// A released challenge of one slice that measures `extra` on these outcomes.
    pub(crate) fn measuring(
        &mut self,
        releases: &[RecordId],
        extra: Extra,
        outcomes: &[RecordOutcome],
    ) -> RecordId {
        let mut task = self.task(releases, &["clean"]);
        task.statistics.extra = extra;
        self.released("measured", task, outcomes)
    }

    /// A window that waits for reports, of one slice.
    pub(crate) fn open(&mut self, name: &str, previous: Option<RecordId>, releases: &[RecordId]) -> RecordId {
        self.previous = previous;
        let task = self.task(releases, &["clean"]);
        let (challenge, _) = self.sign_challenge(name, &task);
        self.previous = None;
        challenge
    }

    fn released(&mut self, name: &str, task: Task, outcomes: &[RecordOutcome]) -> RecordId {
        let (challenge, id) = self.sign_challenge(name, &task);
        self.conclude(&task, id, outcomes);
        challenge
    }

    /// The records of a challenge and of its task.
    fn sign_challenge(&mut self, name: &str, task: &Task) -> (RecordId, RecordId) {
        let id = self.operator.say(&mut self.store, Kind::Task, task.encode());
        let slices = &task.statistics.slices;
        let slice = |name: &String| Slice {
            name: name.clone(),
            description: String::new(),
        };
        let challenge = Challenge {
            name: name.into(),
            scenario: "On paper.".into(),
            task: id,
            slices: slices.iter().map(slice).collect(),
            clean_slice: slices[0].clone(),
            metric: "accuracy".into(),
            previous: self.previous,
            witnesses: Vec::new(),
            submissions: fieldmark_protocol::submission::Rule::default(),
        };
        let challenge = self
            .operator
            .say(&mut self.store, Kind::Challenge, challenge.encode());
        (challenge, id)
    }

    fn task(&mut self, releases: &[RecordId], slices: &[&str]) -> Task {
        self.opens_at_ms += 1_000;
        let committee: Vec<_> = self.nodes.iter().map(Signer::seat).collect();
        let mut task = Task::example()
            .with_committee(committee)
            .with_statistics(releases, slices, 10_000)
            .with_window(self.opens_at_ms, self.opens_at_ms + 1_000);
        task.privacy.sigma_squared = 1;
        task.min_batch = 3;
        task.eligibility = self.eligibility.clone();
        task
    }

    fn conclude(&mut self, task: &Task, id: RecordId, outcomes: &[RecordOutcome]) {
        let schema = Schema::new(&schema_params(task)).unwrap();
        let mut vector = schema.release(&schema.measure(outcomes).unwrap());
        vector.iter_mut().for_each(|value| *value *= self.inflation);
        publish(
            &mut self.store,
            &mut self.nodes,
            (id, task),
            self.contributors.0,
            &vector,
        );
    }
}

/// Compares what is told of files with a table of it. A case is one or more changes of the sound file, `BEFORE => AFTER`, and what is
/// told then, indented. `\n` stands for a new line, a change without `=>` is a whole file, and a headline begins with `#`.
pub(crate) fn told_as_in(golden: &str, sound: &str, told: impl Fn(&str) -> Vec<String>) {
    let changed = |text: String, change: &str| {
        let change = change.replace("\\n", "\n").replace("\\u{a0}", "\u{a0}");
        let Some((before, after)) = change.split_once(" =>") else {
            return change;
        };
        assert!(text.contains(before), "there is no {before}");
        text.replacen(before, after.strip_prefix(' ').unwrap_or(after), 1)
    };
    let case = |case: &str| {
        let changes = case.lines().filter(|line| !line.starts_with("    "));
        let text = changes.clone().fold(sound.to_owned(), changed);
        let told = told(&text).into_iter().map(|words| format!("    {words}"));
        changes
            .map(str::to_owned)
            .chain(told)
            .collect::<Vec<_>>()
            .join("\n")
    };
    let golden = golden.trim_end();
    let found = golden.split("\n\n").map(|text| match text.starts_with('#') {
        true => text.to_owned(),
        false => case(text),
    });
    let found = found.collect::<Vec<_>>().join("\n\n");
    assert!(found == golden, "what is told now:\n{found}");
}
