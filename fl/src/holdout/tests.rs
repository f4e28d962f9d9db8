//! The selection's false positive rate, its guards and the range of its intervals.

use proptest::prelude::*;

use super::*;
use crate::gradient::{NORM_MAX, STEPS};
use crate::interval::Micro;
use crate::synthetic::Draws;

const NOISE: f64 = 1.8;

/// Persons of one class, with the log-odds of the parent and of the corrected model.
fn persons(count: usize, class: usize, [parent, corrected]: [f32; 2]) -> Vec<Vec<Outcome>> {
    let outcome = Outcome {
        label: Some(Label::Class(class)),
        parent: vec![0.0, parent],
        corrected: vec![0.0, corrected],
        findings: 0,
    };
    vec![vec![outcome]; count]
}

/// The selector of task version 13.
fn current(classes: usize, findings: usize) -> Selector {
    let mut selector = Selector::new(classes, (classes == 0).then_some((0.0, 1.0)));
    (selector.counts_omissions, selector.findings) = (true, findings);
    selector
}

fn select(groups: &[Vec<Vec<Outcome>>], normal: impl FnMut() -> f64) -> Selection {
    select_with(&Selector::new(2, None), groups, normal)
}

fn select_with(
    selector: &Selector,
    groups: &[Vec<Vec<Outcome>>],
    mut normal: impl FnMut() -> f64,
) -> Selection {
    let shape = Shape::new(current_length(2, selector.findings), NORM_MAX, STEPS).unwrap();
    let report = selector.report(shape, groups.concat());
    let noisy = |sum| i128::from(sum + Micro::from_f64(normal() * NOISE * f64::from(STEPS)).0 / Micro::ONE);
    selector.read(&Vec::from_iter(report.into_iter().map(noisy)), STEPS, NOISE)
}

#[test]
fn a_gain_is_kept_with_each_recall() {
    let selection = select(
        &[
            persons(400, 0, [-2.0; 2]),
            persons(50, 1, [1.0; 2]),
            persons(150, 1, [-1.0, 1.0]),
        ],
        || 0.0,
    );
    assert_eq!(selection.kept(), Some(1.0));
    let percent = |metric: Option<Compared>| {
        metric.map(|own| [own.parent, own.corrected, own.change].map(|one| (100.0 * one.value).round()))
    };
    assert_eq!(percent(selection.headline), Some([75.0, 100.0, 25.0]));
    assert_eq!(percent(selection.recalls[1]), Some([25.0, 100.0, 75.0]));
    assert!((selection.loss_change.unwrap().value + 0.25).abs() < 1e-3);
}

#[test]
fn without_a_gain_few_selections_keep_a_candidate() {
    let mut draws = Draws::seeded(0);
    let keeps = |_: &u32| {
        // Far from the threshold the loss is linear, so no candidate gains or loses on average.
        let better = (0..300).filter(|_| draws.uniform() < 0.5).count();
        let groups = [
            persons(better, 1, [-20.0, -19.0]),
            persons(300 - better, 1, [-20.0, -21.0]),
        ];
        select(&groups, || draws.normal()).kept().is_some()
    };
    assert!((0..1_000).filter(keeps).count() <= 35);
}

#[test]
fn a_lower_loss_is_not_enough() {
    let decision = |groups: &[_]| select(groups, || 0.0).decision;
    let unweighted = [
        persons(400, 0, [-1.0, -4.0]),
        persons(180, 0, [1.0, -2.0]),
        persons(10, 1, [1.0, -2.0]),
    ];
    assert_eq!(decision(&unweighted), Decision::LowersRecall);
    let flipped = [persons(300, 0, [-0.1, -4.0]), persons(300, 1, [0.01, -0.1])];
    assert_eq!(decision(&flipped), Decision::LowersAccuracy);
    assert_eq!(decision(&[persons(20, 1, [-3.0, 3.0])]), Decision::TooFewRecords);
}

#[test]
fn a_higher_balanced_accuracy_makes_up_for_a_lower_recall() {
    // The rare class is over-predicted. Its recall falls from 96% to 69%, and the accuracy rises from 57% to 85%.
    let groups = [
        persons(124, 0, [-4.0, -2.0]),
        persons(49, 0, [-1.0, 1.0]),
        persons(7, 0, [2.0; 2]),
        persons(168, 1, [2.0; 2]),
        persons(218, 1, [-3.0, 2.5]),
        persons(34, 1, [-4.0, -1.0]),
    ];
    let mut draws = Draws::seeded(0);
    let mut kept = |selector: Selector| {
        let is_kept = |_: &u32| {
            select_with(&selector, &groups, || draws.normal())
                .kept()
                .is_some()
        };
        (0..200).filter(is_kept).count()
    };
    assert!(kept(Selector::new(2, None)) <= 10);
    let now = kept(current(2, 0));
    assert!(now >= 140, "{now}");
    let rare = [persons(580, 0, [1.0, -2.0]), persons(10, 1, [1.0, -2.0])];
    assert_eq!(
        select_with(&current(2, 0), &rare, || 0.0).decision,
        Decision::LowersRecall
    );
}

/// Held-out records on which the parent over-predicts class 0. The candidates lose `lost` of its `minority` records, and correct
/// `gained` of the `majority`.
fn trade([minority, lost]: [usize; 2], [majority, gained]: [usize; 2]) -> [Vec<Vec<Outcome>>; 4] {
    [
        persons(minority - lost, 0, [-3.0; 2]),
        persons(lost, 0, [-0.2, 0.5]),
        persons(majority - gained, 1, [3.0; 2]),
        persons(gained, 1, [-2.0, 3.0]),
    ]
}

#[test]
fn a_higher_accuracy_makes_up_for_the_bias_of_a_parent() {
    // The recalls go from 100% and 67% to 77% and 100%.
    let groups = trade([90, 21], [210, 70]);
    let mut selector = current(2, 0);
    let selection = select_with(&selector, &groups, || 0.0);
    assert_eq!(selection.decision, Decision::Kept);
    assert!(selection.balanced.unwrap().change.low < 0.0, "{selection:?}");
    selector.accepts_accuracy_gain = false;
    let earlier = select_with(&selector, &groups, || 0.0);
    assert_eq!(earlier.decision, Decision::LowersRecall);
}

#[test]
fn a_higher_accuracy_does_not_make_up_for_a_neglected_class() {
    // The balanced accuracy falls in the first case. In the second it rises a little, but the class has 3% of the records.
    for groups in [trade([900, 540], [2_100, 840]), trade([90, 27], [2_910, 960])] {
        let selection = select_with(&current(2, 0), &groups, || 0.0);
        assert!(selection.headline.unwrap().change.low > 0.0, "{selection:?}");
        assert_eq!(selection.decision, Decision::LowersRecall, "{selection:?}");
    }
}

#[test]
fn a_record_that_meets_every_finding_has_at_most_unit_norm() {
    for (classes, findings) in [0, 2, 3, 11]
        .into_iter()
        .flat_map(|classes| (0..4).map(move |findings| (classes, findings)))
    {
        let selector = current(classes, findings);
        let blocks = (0..2 + findings + usize::from(classes > 0)).map(|block| selector.weights(block));
        let total: f64 = blocks
            .map(|[first, later]| first * first + 2.0 * later * later)
            .sum();
        assert!((total - 1.0).abs() < 1e-12, "{classes} {findings}: {total}");
    }
    assert!(current_length(1_000, 3) <= crate::gradient::INLINE_LENGTH_MAX);
}

proptest! {
    #[test]
    fn the_accuracy_is_the_weighted_mean_of_the_recalls(
        counts in prop::collection::vec(0_usize..300, 8),
        (seed, findings) in (0_u64..1_000, 0_usize..4),
    ) {
        let logits = [[1.0, 1.0], [1.0, -2.0], [-1.0, 2.0], [-1.0, -1.0]];
        let groups = Vec::from_iter(counts.iter().enumerate().map(|(at, count)| persons(*count, at / 4, logits[at % 4])));
        let mut draws = Draws::seeded(seed);
        let selection = select_with(&current(2, findings), &groups, || draws.normal());
        if let (Some(all), [Some(one), Some(other)]) = (selection.headline, &selection.recalls[..]) {
            let figures = |of: &Compared| [of.parent, of.corrected, of.change].map(|own| own.value * of.records);
            for at in 0..3 {
                prop_assert!((figures(&all)[at] - figures(one)[at] - figures(other)[at]).abs() < 1e-6, "{selection:?}");
            }
        }
    }

    #[test]
    fn any_sum_gives_intervals_within_the_range(sum in prop::collection::vec(any::<i128>(), 0..30), bits in 0_u32..120) {
        let sum = Vec::from_iter(sum.iter().map(|value| value >> bits));
        let selection = Selector::new(2, None).read(&sum, STEPS, NOISE);
        for metric in selection.recalls.iter().chain([&selection.headline]).flatten() {
            for (min, Bounded { value, low, high }) in [(0.0, metric.parent), (0.0, metric.corrected), (-1.0, metric.change)] {
                prop_assert!([min, low, value, high, 1.0].is_sorted());
            }
        }
    }
}

#[test]
fn a_record_is_correct_by_the_threshold_of_its_model() {
    let outcome = Outcome {
        label: Some(Label::Class(1)),
        parent: vec![0.0, -1.0],
        corrected: vec![0.0, -3.0],
        findings: 0,
    };
    let mut selector = Selector::new(2, None);
    for (threshold, expected) in [(None, [0.0, 0.0]), (Some((1, 0.1)), [1.0, 0.0])] {
        selector.threshold = threshold;
        let correct = [0.0, 1.0].map(|fraction| {
            selector
                .score(&outcome, &selector.outputs(&outcome, fraction))
                .unwrap()
                .headline
        });
        assert_eq!(correct, expected);
    }
    assert_eq!(predicted(&[0.1, 0.6, 0.3], Some((1, 0.7))), Some(2));
}

#[test]
fn a_selection_counts_unmatched_labels_and_clipped_errors() {
    let read = |classes: usize, range, outcomes: [(usize, Outcome); 2]| {
        let mut selector = Selector::new(classes, range);
        selector.counts_omissions = true;
        let shape = Shape::new(length(classes), NORM_MAX, STEPS).unwrap();
        let persons = outcomes
            .into_iter()
            .flat_map(|(count, outcome)| vec![vec![outcome]; count]);
        let sum = Vec::from_iter(selector.report(shape, persons).into_iter().map(i128::from));
        selector.read(&sum, STEPS, 0.01)
    };
    let matched = persons(1, 1, [1.0, 2.0]).concat().remove(0);
    let unmatched = Outcome {
        label: None,
        ..matched.clone()
    };
    let classes = read(2, None, [(700, matched), (300, unmatched)]);
    assert!((classes.omitted.unwrap().value - 0.3).abs() < 0.005 && (classes.records - 700.0).abs() < 5.0);

    // Labels and predictions are above the range. The errors are 3, and 20 for a cap of 10.
    let value = |label| Outcome {
        label: Some(Label::Value(label)),
        parent: vec![12.0],
        corrected: vec![13.0],
        findings: 0,
    };
    let values = read(0, Some((0.0, 10.0)), [(800, value(15.0)), (200, value(32.0))]);
    assert!((values.omitted.unwrap().value - 0.2).abs() < 0.005 && (values.records - 1_000.0).abs() < 5.0);
    assert!(
        (values.headline.unwrap().parent.value - 4.4).abs() < 0.05,
        "{values:?}"
    );
}

#[test]
fn moving_probability_within_a_group_gains_nothing() {
    let outcome = Outcome {
        label: Some(Label::Class(0)),
        parent: [0.1_f32, 0.6, 0.3].map(libm::logf).into(),
        corrected: [0.6_f32, 0.1, 0.3].map(libm::logf).into(),
        findings: 0,
    };
    let mut selector = current(3, 0);
    let scores = |selector: &Selector| {
        [0.0, 1.0].map(|fraction| {
            let scored = selector.score(&outcome, &selector.outputs(&outcome, fraction));
            scored.map(|own| (own.headline, (100.0 * libm::exp(-own.loss)).round()))
        })
    };
    assert_eq!(scores(&selector), [Some((0.0, 10.0)), Some((1.0, 60.0))]);
    selector.groups = Groups::new(vec![0, 0, 2]);
    assert_eq!(scores(&selector), [Some((1.0, 70.0)); 2]);
}

#[test]
fn a_record_with_grouped_classes_stays_within_the_sensitivity() {
    let (mut selector, mut draws) = (current(4, 2), Draws::seeded(0));
    selector.groups = Groups::new(vec![1, 1, 2, 1]);
    for at in 0..500 {
        let scale = [1.0, 30.0, 1e30][at % 3];
        let mut outputs = || Vec::from_iter((0..4).map(|_| narrow(scale * draws.normal())));
        let outcome = Outcome {
            label: Some(Label::Class(at % 4)),
            parent: outputs(),
            corrected: outputs(),
            findings: 3,
        };
        // The bound must hold before the report clips anything.
        let mut vector = vec![0.0; current_length(4, 2) as usize];
        selector.measure(&outcome, &mut vector).unwrap();
        let square: f32 = vector.iter().map(|entry| entry * entry).sum();
        assert!(square <= 1.000_01, "{outcome:?}: {square}");
    }
}
