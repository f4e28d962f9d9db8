//! An improvement campaign at its author, from its record to either outcome, and its terms at a company.

use fieldmark_api::campaigns::{Outcome, SelectionDecision, StepKind};
use fieldmark_fl::head::Label;
use fieldmark_fl::holdout::{self, Selector};
use fieldmark_fl::table::Layout;
use fieldmark_ledger::campaigns::CampaignView;
use fieldmark_ledger::catalogue;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::campaign::{ParentFinding, Participation};
use fieldmark_protocol::machine::{Batch, Store as _};
use fieldmark_protocol::task::ColumnLevels;
use fieldmark_protocol::trust::TrustPolicy;

use super::chain::{aggregators, release_share};
use super::*;
use crate::views::simulated::Signer;

/// An improvement of a table model or a head, with two training rounds. Its base is published.
fn improvement(node: &mut Node, is_table: bool) -> Campaign {
    let base = if is_table {
        node.release
    } else {
        head_campaign(node, 2).base().unwrap()
    };
    let mut wishes = head_wishes(base, 2);
    wishes.statistics.records_max = 10_000;
    wishes.statistics.slices = vec!["clean".into()];
    wishes.statistics.extra.missing_views = true;
    if !is_table {
        return improving(compose(wishes).unwrap());
    }
    let columns = vec![ColumnLevels {
        name: "age".into(),
        categories: Vec::new(),
        edges_micro: vec![1, 2],
    }];
    let classes = Release::example().labels;
    wishes.length = Layout::of_levels(&columns, &classes, None)
        .unwrap()
        .length(2)
        .unwrap();
    wishes.head.as_mut().unwrap().is_table = true;
    let findings = vec![
        ParentFinding::Levels {
            column: 0,
            first: 1,
            last: 2,
        },
        ParentFinding::Class(1),
        ParentFinding::Other("rainy days".into()),
    ];
    let terms = Improvement {
        columns,
        classes,
        findings,
        ..Improvement::default()
    };
    with_selection(compose(wishes).unwrap(), terms).unwrap()
}

/// The author of a campaign whose selection is open.
struct Author {
    node: Node,
    view: CampaignView,
    committee: [Signer; 2],
}

impl Author {
    fn new(is_table: bool) -> Self {
        let mut node = Node::keeping(0, 1_000_000);
        let create = Request::Create(Box::new(improvement(&mut node, is_table)));
        let campaign = recorded(&mut node, Command::Campaign(create));
        for seed in [60, 61] {
            let joined = Participation {
                campaign,
                leaves: false,
                returns_in: 0,
            };
            node.learn(
                &SecretKey::from_seed(&[seed; 32]),
                Kind::Participation,
                joined.encode(),
            );
        }
        let view = ledger::campaign(node.store(), &campaign).unwrap().unwrap();
        let mut author = Self {
            node,
            view,
            committee: aggregators(),
        };
        for _ in 0..2 {
            let length = author.latest().task.round().unwrap().length;
            let blob = author.release(&vec![100_000; length as usize]);
            assert!(author.restart(&blob).is_none());
        }
        author
    }

    fn latest(&self) -> TaskView {
        ledger::steps(self.node.store(), &self.view)
            .unwrap()
            .pop()
            .unwrap()
    }

    /// Releases the latest round, and returns the write that stores its blob.
    fn release(&mut self, share: &[i128]) -> Batch {
        let mut store = self.node.store().clone();
        let round = self.latest().id;
        let blob = release_share(&mut store, &mut self.committee, round, share);
        self.node.start_from(store);
        blob
    }

    /// Releases a selection in which the correction adds `gain` to the logit of each record's class.
    fn select(&mut self, gain: f32) -> Batch {
        let lesson = lesson(self.node.store(), &self.latest().task).unwrap().unwrap();
        assert!(lesson.is_selection && lesson.recipe.rounds == 2);
        let person = |at: usize| {
            let mut corrected = vec![0.1, 0.0];
            corrected[at % 2] += gain;
            vec![holdout::Outcome {
                label: Some(Label::Class(at % 2)),
                parent: vec![0.1, 0.0],
                corrected,
                findings: u8::from(at % 4 == 1),
            }]
        };
        let mut selector = Selector::new(2, None);
        selector.counts_omissions = true;
        selector.findings = self.view.campaign.method.improvement().unwrap().tested().count();
        let report = selector.report(lesson.shape().unwrap(), (0..1_000).map(person));
        self.release(&Vec::from_iter(report.into_iter().map(i128::from)))
    }

    /// Restarts the node after a write, and returns its job for the next version.
    fn restart(&mut self, writes: &Batch) -> Option<(JobId, Box<Finished>)> {
        let mut store = self.node.store().clone();
        store.commit(writes).unwrap();
        for output in self.node.start_from(store) {
            if let Output::Compute { job, work } = output
                && let Job::Model(ModelJob::Improve(finished)) = *work
            {
                return Some((job, finished));
            }
        }
        None
    }

    /// A release that claims to follow from the latest round.
    fn next_version(&self) -> Release {
        let parent = self.view.campaign.base();
        let base = catalogue::release(self.node.store(), &parent.unwrap())
            .unwrap()
            .unwrap();
        Release {
            parent,
            trained: Some(self.latest().id),
            ..Release::example().with_name(&base.release.name, "1.1.0")
        }
    }

    fn claim(&mut self) -> RecordId {
        let publish = RegistryCommand::Publish(self.next_version());
        recorded(&mut self.node, Command::Registry(publish))
    }

    fn summary(&self) -> CampaignSummary {
        summary(self.node.store(), &self.view, &TrustPolicy::default()).unwrap()
    }

    fn origin(&self, release: RecordId) -> Option<Origin> {
        let release = catalogue::release(self.node.store(), &release).unwrap().unwrap();
        origin(self.node.store(), &release, &TrustPolicy::default()).unwrap()
    }
}

#[test]
fn a_kept_correction_becomes_the_next_version_without_a_comparison() {
    for is_table in [false, true] {
        let mut author = Author::new(is_table);
        let blob = author.select(1.0);
        let (job, finished) = author.restart(&blob).unwrap();
        assert_eq!(finished.last, author.latest().id);
        assert_eq!(finished.lesson.released.len(), 2);
        assert_eq!(author.summary().stage, "comparing");
        let result = JobResult::Improved(Ok(Box::new(author.next_version())));
        let node = &mut author.node;
        node.driver
            .step([(node.now, Input::Done { job, result })])
            .unwrap();
        assert!(author.restart(&Batch::new()).is_none());

        let shown = author.summary();
        assert_eq!(shown.stage, "finished");
        assert_eq!((shown.steps.len(), shown.steps[2].kind), (3, StepKind::Selection));
        assert!((1.99..=2.0).contains(&shown.epsilon_total), "{shown:?}");
        let origin = author.origin(shown.result.as_ref().unwrap().release).unwrap();
        assert_eq!(
            (origin.epsilon, &origin.selection),
            (shown.epsilon_total, &shown.selection)
        );
        assert!(
            shown
                .selection_verdict()
                .unwrap()
                .contains("is significantly better")
        );
        let verdict = shown.selection.unwrap();
        assert_eq!(verdict.kept, finished.selection.unwrap().kept());
        assert!(
            verdict
                .warnings
                .iter()
                .any(|warning| warning.code == "open-to-anyone")
        );
        assert_eq!(verdict.metrics[0].outcome, Outcome::Better);
        assert_eq!(verdict.recalls[1].outcome, Outcome::Better);
    }
}

#[test]
fn a_selection_is_the_next_versions_leaderboard_with_a_proof() {
    use crate::views::board::{self, Requirements};
    let mut author = Author::new(true);
    let step = author.latest();
    assert!(step.task.round().unwrap().units.is_some() && !step.task.has_share_blobs());
    let mut misstated = step.task.clone();
    if let Some(fieldmark_protocol::task::Step::Round(round)) =
        misstated.training.as_mut().map(|own| &mut own.step)
    {
        round.units = None;
    }
    assert_eq!(lesson(author.node.store(), &misstated).unwrap(), None);
    let writes = author.select(1.0);
    author.restart(&writes).unwrap();
    let result = author.claim();
    author.restart(&Batch::new());

    let origin = author.origin(result).unwrap();
    let (store, trust) = (author.node.store(), TrustPolicy::default());
    let id = origin.leaderboard.unwrap();
    let shown = board::board(store, &id, &trust).unwrap();
    assert_eq!((shown.models[0].release, shown.models[0].rank), (result, [1, 1]));
    assert_eq!(Some(shown.conclusion()), origin.conclusion);
    let text = shown.conclusion().statements.join("\n");
    for expected in [
        "accuracy 50.0% → 100.0%",
        // The noise on so few records could hide a gap of five points.
        "Improved: rows with 'age'",
        "Improved: recall of",
        "Remaining, not measured: rainy days.",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    let verified = board::verify(
        &board::proof(store, &id, &trust).unwrap(),
        &Requirements::default(),
    )
    .unwrap();
    assert!(verified.verified, "{:?}", verified.unmet);
    assert_eq!(
        verified.board.conclusion().statements,
        shown.conclusion().statements
    );

    let model = catalogue::release(store, &result).unwrap().unwrap().model();
    let news = crate::views::news::news(store, &model, &trust).unwrap();
    let kinds = Vec::from_iter(news.iter().map(|item| item.kind.name()));
    assert!(
        kinds.contains(&"campaign") && kinds.contains(&"aggregate"),
        "{kinds:?}"
    );
}

#[test]
fn a_company_that_missed_a_round_is_awaited_only_after_it_has_returned() {
    for (returns, expected) in [(false, 2), (true, 3)] {
        let mut node = Node::keeping(0, 1_000_000);
        let create = Request::Create(Box::new(improvement(&mut node, true)));
        let campaign = recorded(&mut node, Command::Campaign(create));
        let join = |node: &mut Node, seed: u8, returns_in| {
            let word = Participation {
                campaign,
                leaves: false,
                returns_in,
            };
            node.learn(
                &SecretKey::from_seed(&[seed; 32]),
                Kind::Participation,
                word.encode(),
            );
        };
        join(&mut node, 60, 0);
        join(&mut node, 61, 0);
        let view = ledger::campaign(node.store(), &campaign).unwrap().unwrap();
        let mut author = Author {
            node,
            view,
            committee: aggregators(),
        };
        for round in 0..2 {
            if round == 1 {
                join(&mut author.node, 62, returns.into());
            }
            // Every round is released with two reports.
            let length = author.latest().task.round().unwrap().length;
            let blob = author.release(&vec![100_000; length as usize]);
            author.restart(&blob);
        }
        assert_eq!(author.latest().task.reports_expected, expected);
    }
}

#[test]
fn a_selection_that_keeps_nothing_has_no_result_whatever_a_release_claims() {
    for is_table in [false, true] {
        let mut author = Author::new(is_table);
        let blob = author.select(-1.0);
        assert!(author.restart(&blob).is_none());
        let claimed = author.claim();
        let shown = author.summary();
        assert_eq!((shown.stage.as_str(), shown.steps.len()), ("finished", 3));
        assert_eq!((shown.result, author.origin(claimed)), (None, None));
        assert_eq!(
            shown.selection.unwrap().decision,
            SelectionDecision::NoSignificantGain
        );
        assert!(is_over(author.node.store(), &author.latest().task).unwrap());
    }
}

#[test]
fn a_stored_campaign_keeps_the_rule_that_it_was_signed_with() {
    let author = Author::new(false);
    let lesson = lesson(author.node.store(), &author.latest().task)
        .unwrap()
        .unwrap();
    // The accuracy rises from 66% to 87%, and the balanced accuracy only from 76% to 78%.
    let groups = [
        (170, 0, [-3.0, -3.0]),
        (130, 0, [-0.2, 0.5]),
        (360, 1, [3.0, 3.0]),
        (340, 1, [-2.0, 3.0]),
    ];
    let persons = groups
        .into_iter()
        .flat_map(|(count, class, [parent, corrected])| {
            let outcome = holdout::Outcome {
                label: Some(Label::Class(class)),
                parent: vec![0.0, parent],
                corrected: vec![0.0, corrected],
                findings: 0,
            };
            vec![vec![outcome]; count]
        });
    let mut selector = Selector::new(2, None);
    selector.counts_omissions = true;
    let report = selector.report(lesson.shape().unwrap(), persons);
    let sum = Vec::from_iter(report.into_iter().map(i128::from));
    let decision = |campaign: &Campaign| {
        let selection = fieldmark_fl::improvement::read(campaign, None, &sum);
        selection.unwrap().decision
    };
    let mut campaign = author.view.campaign.clone();
    assert_eq!(decision(&campaign), holdout::Decision::Kept);
    let Method::HeadImprovement(_, terms) = &mut campaign.method else {
        panic!("the campaign improves a head")
    };
    terms.accepts_accuracy_gain = false;
    assert_eq!(decision(&campaign), holdout::Decision::LowersRecall);
}

#[test]
fn a_company_chooses_the_mode_needs_no_slice_and_checks_the_classes() {
    let joined = |change: fn(&mut Campaign)| {
        let mut node = with_data();
        let mut campaign = improvement(&mut node, true);
        change(&mut campaign);
        let campaign = node.learn(&author(), Kind::Campaign, campaign.encode());
        let reply = node
            .join(joining(campaign, Mode::Trusted, 2.0))
            .map_err(|error| error.message);
        reply.map(|_| enrolment(node.store(), &campaign).unwrap().unwrap().mode)
    };
    assert_eq!(joined(|_| {}), Ok(Mode::Trusted));
    let swapped = joined(|it| {
        if let Method::Correction(_, terms) = &mut it.method {
            terms.classes.reverse();
        }
    });
    assert!(swapped.unwrap_err().contains("does not fit the classes"));
    let quiet = joined(|it| it.comparison.sigma_squared /= 2);
    assert!(quiet.unwrap_err().contains("but its noise gives"));
}
