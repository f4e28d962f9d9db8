//! Corrections of generated parents, and the sensitivity of their rounds.

use fieldmark_protocol::task::ColumnLevels;

use super::*;
use crate::findings::Remainder;
use crate::holdout::{self, Selection, Selector};
use crate::improvement::ROUNDS;

/// A number and a flag. Without classes, the label is a number.
fn levels(classes: usize) -> Layout {
    let columns = [
        ColumnLevels {
            edges_micro: vec![-500_000, 500_000],
            ..ColumnLevels::default()
        },
        ColumnLevels::default(),
        ColumnLevels {
            categories: vec!["0".into(), "1".into()],
            ..ColumnLevels::default()
        },
    ];
    let names = Vec::from_iter((0..classes).map(|class| class.to_string()));
    Layout::of_levels(&columns, &names, (classes == 0).then_some((-20.0, 20.0))).unwrap()
}

/// The flag moves the second class's logit, or the value, by ± `effect`. The parent ignores it, and adds `bias`.
fn field(layout: &Layout, count: usize, [effect, bias]: [f64; 2], draws: &mut Draws) -> Rows {
    let mut rows = Rows::new(layout);
    for row in 0..count {
        let (x, flag) = (draws.normal(), draws.uniform() < 0.5);
        let predict = |shift: f64| {
            let scores = [0.0, 1.5 * x - 2.5 + shift, -x].map(narrow).into_iter();
            layout.prediction(
                scores
                    .skip(usize::from(layout.outputs() == 1))
                    .take(layout.outputs()),
            )
        };
        let (truth, mut left) = (
            predict(if flag { effect } else { -effect }),
            narrow(draws.uniform()),
        );
        let class = truth.iter().position(|probability| {
            left -= probability;
            left < 0.0
        });
        let label = match layout.target_range() {
            Some(_) => Some(Label::Value(f64::from(truth[0]) + draws.normal())),
            None => class.map(Label::Class),
        };
        rows.push(
            &[layout.columns()[0].of_number(narrow(x)), flag.into()],
            label,
            false,
        );
        rows.set_parent(layout, row, &predict(bias));
    }
    rows
}

fn selection_shape(setup: &Setup) -> Shape {
    Shape::new(
        holdout::length(setup.layout.classes().len()),
        gradient::NORM_MAX,
        setup.steps,
    )
    .unwrap()
}

fn improve(classes: usize, effect: f64, bias: f64) -> Selection {
    let (layout, mut draws) = (levels(classes), Draws::seeded(1));
    let setup = scenario(1, 10_000).setup(&layout, ROUNDS).unwrap();
    let [trained, held_out] = [8_000, 2_000].map(|count| field(&layout, count, [effect, bias], &mut draws));
    let mut release = |report: Vec<i64>, noise: f64| {
        let noisy = |sum| i128::from(sum + units(draws.normal() * noise * f64::from(setup.steps) / UNITS));
        Vec::from_iter(report.into_iter().map(noisy))
    };
    let mut training = TableTraining::new(&setup, &[]);
    for round in 0..ROUNDS {
        assert_eq!(training.selector(), None);
        let report = training.report(shape(&setup, 1.0), &trained);
        training.step(&release(report, setup.noise[usize::from(round > 0)]));
    }
    assert_eq!(training.correction(0.0), Correction::identity(&layout));
    let sum = release(training.selection_report(selection_shape(&setup), &held_out), 2.0);
    let selection = training.selector().unwrap().read(&sum, setup.steps, 2.0);
    let from_the_sum_alone = Selector::new(classes, layout.target_range()).read(&sum, setup.steps, 2.0);
    assert_eq!(selection.kept(), from_the_sum_alone.kept());
    selection
}

#[test]
fn levels_have_open_ranges_and_numeric_categories() {
    let described = |column: &Column| {
        [-9.0, 0.0, 0.5, f32::NAN]
            .map(|value| column.describe(column.of_number(value).into()))
            .join(" ")
    };
    assert_eq!(
        Vec::from_iter(levels(2).columns().iter().map(described)),
        [
            "< -0.5 [-0.5, 0.5) ≥ 0.5 (missing)",
            "(other) 0 (other) (missing)"
        ]
    );
    assert!(Layout::of_levels(&[ColumnLevels::default()], &[], Some((0.0, 1.0))).is_err());
}

#[test]
fn a_missing_effect_is_corrected_and_the_true_model_is_left_alone() {
    for classes in [0, 2, 3] {
        let selection = improve(classes, 1.5, 0.0);
        assert!(
            selection.kept().is_some() && !selection.is_class_weighted,
            "{selection:?}"
        );
        assert!(selection.loss_change.unwrap().high < 0.0);
        assert_eq!(improve(classes, 0.0, 0.0).kept(), None);
    }
}

#[test]
fn a_class_weighted_parent_keeps_its_recall() {
    let selection = improve(2, 1.5, 2.0);
    assert!(
        selection.kept().is_some() && selection.is_class_weighted,
        "{selection:?}"
    );
    assert!(selection.recalls[1].unwrap().change.value > 0.0, "{selection:?}");
    // Removing the weight would lower the unweighted loss, and is not an improvement.
    assert_eq!(improve(2, 0.0, 2.0).kept(), None);
}

proptest! {
    #[test]
    fn one_person_moves_each_round_by_at_most_the_sensitivity_whatever_the_parent_predicts(
        classes in prop::sample::select(&[0_usize, 2, 3][..]),
        person in prop::collection::vec(
            (0_u16..6, 0_usize..5, prop::num::f64::ANY, prop::collection::vec(prop::num::f32::ANY, 0..5)),
            1..3,
        ),
        (rounds, bits, seed) in (0_u32..4, prop_oneof![0_u32..14, 0_u32..84], 0_u64..1_000),
    ) {
        let (layout, mut draws) = (levels(classes), Draws::seeded(seed));
        let setup = scenario(2, 40).setup(&layout, 3).unwrap();
        let shape = shape(&setup, 1.0);
        let released = |_| Vec::from_iter((0..shape.len()).map(|_| i128::from(units(draws.normal())) << bits >> 32));
        let training = TableTraining::new(&setup, &Vec::from_iter((0..rounds).map(released)));
        let shape = if rounds == 3 { selection_shape(&setup) } else { shape };
        let report = if rounds == 3 { TableTraining::selection_report } else { TableTraining::report };
        let mut rows = field(&layout, 30, [1.0; 2], &mut draws);
        let without = report(&training, shape, &rows);
        for (at, (cell, class, value, prediction)) in person.iter().enumerate() {
            rows.push(&[*cell; 2], Some(if *class < 3 { Label::Class(*class) } else { Label::Value(*value) }), at > 0);
            rows.set_parent(&layout, 30 + at, prediction);
        }
        let moved = report(&training, shape, &rows).into_iter().zip(without).map(|(one, other)| one.abs_diff(other).pow(2));
        prop_assert!(moved.sum::<u64>() <= shape.l2_sensitivity_squared());
        let predicted = training.correction(1.0).predict(&layout, &[0, 0], rows.parent(30));
        prop_assert!(predicted.iter().all(|value| value.is_finite()));
    }
}

#[test]
fn an_unbounded_correction_learns_labels_beyond_the_range() {
    let (layout, mut draws) = (levels(0).unbounded(true), Draws::seeded(1));
    let setup = scenario(1, 10_000).setup(&layout, ROUNDS).unwrap();
    let mut rows = Rows::new(&layout);
    for row in 0..8_000 {
        let prediction = 18.0 + draws.normal();
        rows.push(
            &[1, 0],
            Some(Label::Value(prediction + 8.0 + draws.normal())),
            false,
        );
        rows.set_parent(&layout, row, &[narrow(prediction)]);
    }
    let mut training = TableTraining::new(&setup, &[]);
    for _ in 0..ROUNDS {
        let report = training.report(shape(&setup, 1.0), &rows);
        training.step(&Vec::from_iter(report.into_iter().map(i128::from)));
    }
    let corrected = training
        .correction(1.0)
        .predict(&layout, &[1, 0], &layout.offsets(&[18.0]));
    // The range ends at 20, and the labels are near 26. Training stops early, which keeps only a part of a shift.
    assert!((24.0..27.0).contains(&corrected[0]), "{corrected:?}");
}

/// A campaign of three companies with 1,000 customers each, of whom a third have a service that the parent has never seen, as in the
/// README. Returns whether that finding is improved without a significant gap, and one under which the parent is already as good as any model.
fn improves_findings(draws: &mut Draws) -> [bool; 2] {
    let flag = |count: usize| ColumnLevels {
        categories: (0..count).map(|code| code.to_string()).collect(),
        ..ColumnLevels::default()
    };
    let ranges = ColumnLevels {
        edges_micro: vec![200_000, 400_000, 600_000, 800_000],
        ..ColumnLevels::default()
    };
    let columns = [flag(2), flag(2), ranges.clone(), ranges];
    let layout = Layout::of_levels(&columns, &["no".into(), "yes".into()], None).unwrap();
    let layout = layout
        .unbounded(true)
        .testing(vec![[0, 2, 2], [0, 0, 0], [1, 1, 1]]);
    let setup = Scenario {
        aggregators: 2,
        ..scenario(3, 1_000)
    }
    .setup(&layout, ROUNDS)
    .unwrap();
    let mut sides = [Rows::new(&layout), Rows::new(&layout)];
    for _ in 0..3_000 {
        let [service, contract, tenure, charges, side, luck] = [(); 6].map(|()| draws.uniform());
        let (service, is_monthly) = (
            u16::from(service > 1.0 / 3.0) + u16::from(service > 2.0 / 3.0),
            contract < 0.5,
        );
        let logit = 2.0 * f64::from(is_monthly) - 4.7 * tenure + 2.0 * charges - 1.7;
        let chance = |logit: f64| 1.0 / (1.0 + libm::exp(-logit));
        let label = Label::Class(usize::from(luck < chance(logit + 4.0 * f64::from(service == 2))));
        let [tenure, charges] = [tenure, charges].map(|value| layout.columns()[2].of_number(narrow(value)));
        let rows = &mut sides[usize::from(side < 0.2)];
        rows.push(&[service, is_monthly.into(), tenure, charges], Some(label), false);
        rows.set_parent(
            &layout,
            rows.len() - 1,
            &[1.0 - chance(logit), chance(logit)].map(narrow),
        );
    }
    let setup = Setup {
        records_max: 3_000,
        ..setup
    };
    let mut release = |report: Vec<i64>, noise: f64| {
        let noisy = |sum| i128::from(sum + units(draws.normal() * noise * f64::from(setup.steps) / UNITS));
        Vec::from_iter(report.into_iter().map(noisy))
    };
    let mut training = TableTraining::new(&setup, &[]);
    for round in 0..ROUNDS {
        let report = training.report(shape(&setup, 1.0), &sides[0]);
        training.step(&release(report, setup.noise[usize::from(round > 0)]));
    }
    let last = Shape::new(holdout::current_length(2, 3), gradient::NORM_MAX, setup.steps).unwrap();
    let sum = release(training.selection_report(last, &sides[1]), 1.75);
    let selection = training.selector().unwrap().read(&sum, setup.steps, 1.75);
    let is_improved =
        |own: holdout::Compared| own.change.low > 0.0 && selection.remainder(&own) != Remainder::Significant;
    [0, 1].map(|at| selection.kept().is_some() && selection.findings[at].is_some_and(is_improved))
}

#[test]
fn a_corrected_finding_is_usually_improved_and_an_unchanged_one_is_not() {
    let mut draws = Draws::seeded(114);
    let runs = Vec::from_iter((0..200).map(|_| improves_findings(&mut draws)));
    let [corrected, unchanged] = [0, 1].map(|at| runs.iter().filter(|run| run[at]).count());
    assert!(
        corrected >= 180 && unchanged <= 10,
        "{corrected} and {unchanged} of 200"
    );
}
