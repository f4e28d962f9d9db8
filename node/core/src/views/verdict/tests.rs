//! Tests of verdicts and summaries, on a ledger in memory.

use fieldmark_api::campaigns::StepKind;
use fieldmark_fl::schema::{RecordOutcome, Schema};
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_ledger::payload::Withdrawal;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::campaign::{Campaign, Loss, TaskPosition};
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{Eligibility, Extra, Statistics, Task};
use fieldmark_protocol::{Kind, Record, RecordId};

use super::*;
use crate::aggregation::params::schema_params;
use crate::series::campaigns::tests::chain::release_share;
use crate::series::campaigns::{CampaignSummary, HeadWishes, Wishes, compose, summary};
use crate::testing::{Signer, release};
use crate::views::simulated::publish;

/// Held-out records of a comparison.
const RECORDS: usize = 500;

/// An author, its campaign, and two aggregators.
struct Ledger {
    store: MemoryStore,
    ada: Signer,
    nodes: Vec<Signer>,
    campaign: Campaign,
    /// Position of the next step.
    next: TaskPosition,
}

impl Ledger {
    /// A campaign of one round, or over a head with one round per bound.
    fn new(head: Option<HeadWishes>) -> Self {
        let (mut store, mut ada) = (MemoryStore::new(), Signer::identity(1));
        let nodes: Vec<Signer> = [3, 4].map(|seed| Signer::aggregator(seed, &mut store)).into();
        let base = ada.release(&mut store, "1.0.0");
        let campaign = compose(Wishes {
            name: "digits-on-tills".into(),
            about: String::new(),
            parameters: vec!["head.weight".into(), "head.bias".into()],
            length: 4,
            loss: Loss::CrossEntropy,
            clip: 1.0,
            learning_rate: 0.5,
            records: 4_000,
            rounds: head
                .as_ref()
                .map_or(1, |head| head.bounds.len().try_into().unwrap()),
            training: (2.0, 1e-6),
            comparison: (8.0, 1e-6),
            statistics: Statistics {
                releases: vec![base],
                slices: vec!["field".into()],
                records_max: 2_000,
                paired: true,
                calibration: false,
                extra: Extra::default(),
            },
            committee: nodes.iter().map(Signer::seat).collect(),
            eligibility: Eligibility::Open,
            min_batch: 2,
            contributors: 3,
            gathers_until_ms: 100_000,
            round_ms: 60_000,
            patience_ms: 0,
            version: "1.1.0".into(),
            rehearsed: None,
            head,
        })
        .unwrap();
        let next = TaskPosition {
            campaign: ada.say(&mut store, Kind::Campaign, campaign.encode()),
            reports_expected: 3,
            opens_at_ms: 100_000,
            ..TaskPosition::default()
        };
        Self {
            store,
            ada,
            nodes,
            campaign,
            next,
        }
    }

    /// A campaign whose only round is released, and its result.
    fn trained() -> (Self, RecordId) {
        let mut ledger = Self::new(None);
        let task = ledger.campaign.task(&ledger.next);
        let round = ledger.step(&task, Some(&[230_400, 0, -307_200, 0]));
        let result = ledger.result("1.1.0", round);
        (ledger, result)
    }

    /// Signs a step, and releases this sum for it.
    fn step(&mut self, task: &Task, sum: Option<&[i128]>) -> RecordId {
        self.next.window += 1;
        let id = self.ada.say(&mut self.store, Kind::Task, task.encode());
        if let Some(sum) = sum.filter(|_| task.has_share_blobs()) {
            let share = Vec::from_iter(sum.iter().map(|value| value / 2));
            let blob = release_share(&mut self.store, &mut self.nodes, id, &share);
            self.store.commit(&blob).unwrap();
        } else if let Some(sum) = sum {
            publish(&mut self.store, &mut self.nodes, (id, task), 3, sum);
        }
        id
    }

    fn result(&mut self, version: &str, last: RecordId) -> RecordId {
        let result = Release {
            parent: self.campaign.base(),
            trained: Some(last),
            ..release(version)
        };
        self.ada.say(&mut self.store, Kind::Release, result.encode())
    }

    /// Releases a comparison without noise, with the accuracy of the base and the result in percent.
    fn compare(&mut self, result: RecordId, percent: [usize; 2]) -> RecordId {
        let task = self.campaign.compared(&self.next, result);
        self.measure(&task, percent, RECORDS)
    }

    fn measure(&mut self, task: &Task, percent: [usize; 2], records: usize) -> RecordId {
        let outcome = |record: usize| RecordOutcome {
            correct: percent.map(|percent| vec![record % 100 < percent]).into(),
            confidence: vec![vec![0.5]; 2],
            details: None,
        };
        let outcomes: Vec<_> = (0..records).map(outcome).collect();
        let schema = Schema::new(&schema_params(task)).unwrap();
        let sum = schema.release(&schema.measure(&outcomes).unwrap());
        self.step(task, Some(&sum))
    }

    fn view(&self, release: RecordId) -> ReleaseView {
        catalogue::release(&self.store, &release).unwrap().unwrap()
    }

    fn verdict(&self, release: RecordId) -> Option<Verdict> {
        verdict(&self.store, &self.view(release), &TrustPolicy::default()).unwrap()
    }

    fn summary(&self) -> CampaignSummary {
        let view = ledger::campaign(&self.store, &self.next.campaign).unwrap();
        summary(&self.store, &view.unwrap(), &TrustPolicy::default()).unwrap()
    }
}

#[test]
fn the_verdict_is_the_difference_on_the_leaderboard() {
    for (percent, outcome, value) in [
        ([85, 60], Outcome::Worse, "-0.250"),
        ([85, 85], Outcome::NoSignificantDifference, "+0.000"),
        ([60, 85], Outcome::Better, "+0.250"),
    ] {
        let (mut ledger, result) = Ledger::trained();
        assert_eq!((ledger.verdict(result), ledger.summary().verdict), (None, None));
        let task = ledger.compare(result, percent);
        let found = ledger.verdict(result).unwrap();
        assert_eq!(found.outcome, outcome);
        assert_eq!(format!("{:+}", found.difference.value), value);
        assert_eq!(found.parent.name.as_deref(), Some("digits@1.0.0"));
        assert_eq!(ledger.verdict(found.parent.release), None);
        assert_eq!(
            worse_than_parent(&ledger.store, &ledger.view(result)).unwrap(),
            (outcome == Outcome::Worse).then_some(found.difference)
        );

        let challenge = Challenge {
            name: "digits-on-tills-result".into(),
            scenario: "Held-out records.".into(),
            task,
            slices: vec![Slice {
                name: "field".into(),
                description: String::new(),
            }],
            clean_slice: "field".into(),
            metric: "accuracy".into(),
            previous: None,
            witnesses: Vec::new(),
            submissions: fieldmark_protocol::submission::Rule::default(),
        };
        let challenge = ledger
            .ada
            .say(&mut ledger.store, Kind::Challenge, challenge.encode());
        let board = board::board(&ledger.store, &challenge, &TrustPolicy::default()).unwrap();
        let row = board.models.iter().find(|row| row.release == result).unwrap();
        assert_eq!(row.against_parent.as_ref().unwrap().difference, found.difference);
        let disclosed = board::disclosures(&ledger.store, &board, &TrustPolicy::default()).unwrap();
        let view = catalogue::release(&ledger.store, &result).unwrap().unwrap();
        let untrusted = verdict(&ledger.store, &view, &TrustPolicy::default())
            .unwrap()
            .unwrap();
        assert!(!untrusted.warnings.is_empty());
        assert_eq!(untrusted.warnings, disclosed.conclusion.warnings);
        let warning =
            "digits@1.1.0 is significantly worse than its parent on the held-out comparison: -0.250";
        let is_marked = disclosed
            .notices()
            .iter()
            .any(|notice| notice.to_string().starts_with(warning));
        assert_eq!(is_marked, outcome == Outcome::Worse);
        let summary = ledger.summary();
        assert_eq!(
            (summary.verdict, summary.comparison),
            (Some(found), Some(challenge))
        );
    }
}

#[test]
fn the_author_cannot_hide_a_worse_result_by_signing_more() {
    let (mut ledger, result) = Ledger::trained();
    ledger.compare(result, [85, 60]);
    let worse = ledger.verdict(result);
    assert_eq!(worse.as_ref().unwrap().outcome, Outcome::Worse);

    let copy = ledger.result("1.2.0", ledger.view(result).release.trained.unwrap());
    ledger.compare(result, [60, 85]);
    ledger.compare(copy, [60, 85]);
    let unreleased = ledger.campaign.compared(&ledger.next, result);
    ledger.step(&unreleased, None);
    let stop = Withdrawal {
        release: ledger.next.campaign,
        reason: "nothing to see".into(),
    };
    ledger.ada.say(&mut ledger.store, Kind::Withdrawal, stop.encode());
    let summary = ledger.summary();
    assert_eq!(
        [ledger.verdict(result), ledger.verdict(copy)],
        [worse.clone(), worse.clone()]
    );
    assert_eq!(
        (&summary.verdict, summary.result.unwrap().release),
        (&worse, result)
    );

    // A second record at the start of its log voids the Campaign record.
    let (ada, other) = (&ledger.ada, release("0.1.0").encode());
    let fork = Record::sign(&ada.key, ada.author, None, Kind::Release, other, 1);
    let Ingest::Conflict { batch, .. } = log::ingest(&ledger.store, &fork).unwrap() else {
        panic!("expected a fork")
    };
    ledger.store.commit(&batch).unwrap();
    assert_eq!(
        ledger::campaign(&ledger.store, &ledger.next.campaign).unwrap(),
        None
    );
    assert_eq!(ledger.verdict(result), worse);
}

#[test]
fn only_the_compared_release_is_credited_and_only_by_a_step_of_its_campaign() {
    let (mut ledger, result) = Ledger::trained();
    let mut altered = ledger.campaign.compared(&ledger.next, result);
    altered.min_batch += 1;
    ledger.measure(&altered, [60, 85], RECORDS);
    let tiny = ledger.campaign.compared(&ledger.next, result);
    ledger.measure(&tiny, [100, 0], 1);
    assert_eq!(ledger.verdict(result), None);

    ledger.compare(result, [60, 85]);
    let copy = ledger.result("1.2.0", ledger.view(result).release.trained.unwrap());
    assert_eq!(ledger.verdict(copy), None);
    let mut trust = TrustPolicy::default();
    for (node, is_trusted) in ledger.nodes.iter().zip([false, true]) {
        trust.aggregators.insert(node.author);
        let found = verdict(&ledger.store, &ledger.view(result), &trust)
            .unwrap()
            .unwrap();
        assert_eq!((found.outcome, found.trusted), (Outcome::Better, is_trusted));
    }
}

#[test]
fn a_released_round_has_its_norm_and_its_cost() {
    let summary = Ledger::trained().0.summary();
    let [step] = &summary.steps[..] else {
        panic!("{:?}", summary.steps)
    };
    assert_eq!((step.kind, step.length), (StepKind::Gradients, Some(0.093_75)));
    assert!((summary.epsilon_released - 2.0).abs() < 0.02, "{summary:?}");
    assert!((summary.influence - 0.06).abs() < 1e-6, "{summary:?}");
    assert!(!summary.head && summary.schedule.is_empty() && summary.is_open());
}

#[test]
fn a_head_campaign_has_a_schedule_and_marks_a_repeated_round() {
    let mut ledger = Ledger::new(Some(HeadWishes {
        is_table: false,
        sums_share: 0.6,
        scale: 20.0,
        prior: 0.0,
        bounds: vec![0.04, 0.12, 0.02],
        first_round_ms: 600_000,
    }));
    for _ in 0..2 {
        let task = ledger.campaign.task(&ledger.next);
        ledger.step(&task, None);
    }
    let summary = ledger.summary();
    let schedule = summary.schedule.iter().map(|round| {
        let noise = round.noise / summary.schedule[0].noise;
        format!("{} {:?} {:.3} {noise:.2}", round.round, round.kind, round.bound)
    });
    // Each gradient round has a third of the first round's ρ, and so √3 times its noise.
    assert_eq!(
        Vec::from_iter(schedule),
        [
            "1 Sums 0.020 1.00",
            "2 Gradients 0.060 1.73",
            "3 Gradients 0.010 1.73"
        ]
    );
    assert!(
        summary.head && (summary.influence - 0.06).abs() < 1e-6,
        "{summary:?}"
    );
    let steps = summary.steps.iter().map(|step| (step.kind, step.repeated));
    assert_eq!(
        Vec::from_iter(steps),
        [(StepKind::Sums, true), (StepKind::Sums, false)]
    );
    assert_eq!(
        Vec::from_iter(summary.upcoming().map(|round| round.round)),
        [2, 3]
    );
}
