//! Cells, histograms, training on generated tables, and the sensitivity of both kinds of round.

use fieldmark_protocol::task::{ColumnKind, Contract, ContractClass, ContractColumn};
use proptest::prelude::*;

use super::basis::Basis;
use super::local::loss;
use super::*;
use crate::gradient::{self, Shape};
use crate::synthetic::Draws;

mod corrections;

fn numeric(kind: ColumnKind, min: i64, max: i64) -> ContractColumn {
    ContractColumn {
        name: "x".into(),
        kind,
        min_micro: Some(min * 1_000_000),
        max_micro: Some(max * 1_000_000),
        ..ContractColumn::default()
    }
}

/// Two numbers and a category. Without classes, the label is a number.
fn layout(classes: usize) -> Layout {
    let category = ContractColumn {
        name: "c".into(),
        kind: ColumnKind::Category,
        categories: vec!["a".into(), "b".into()],
        ..ContractColumn::default()
    };
    let class = |class: usize| ContractClass {
        name: class.to_string(),
        ..ContractClass::default()
    };
    let contract = Contract {
        columns: vec![
            numeric(ColumnKind::Number, -4, 4),
            numeric(ColumnKind::Number, -4, 4),
            category,
        ],
        classes: (0..classes).map(class).collect(),
        ..Contract::default()
    };
    Layout::new(&contract, (classes == 0).then_some((0.0, 200.0))).unwrap()
}

/// Rows whose label follows x + |y| + [c = b], and the mean loss of that true model. Of two classes, the second has 3%.
fn table(layout: &Layout, count: usize, seed: u64) -> (Rows, f64) {
    let (mut rows, mut draws, mut best) = (Rows::new(layout), Draws::seeded(seed), 0.0);
    for _ in 0..count {
        let (x, y, c) = (draws.normal(), draws.normal(), u16::from(draws.uniform() < 0.5));
        let signal = x + y.abs() + f64::from(c);
        let odds = match layout.classes().len() {
            2 => vec![1.0, (signal - 5.5).exp()],
            _ => vec![1.0, (signal - 1.0).exp(), (-x).exp()],
        };
        let total: f64 = odds.iter().sum();
        let mut left = draws.uniform() * total;
        let class = odds
            .iter()
            .position(|odds| {
                left -= odds;
                left < 0.0
            })
            .unwrap();
        let (label, loss) = match layout.target_range() {
            Some(_) => (Label::Value(80.0 + 10.0 * signal + 5.0 * draws.normal()), 25.0),
            None => (Label::Class(class), (total / odds[class]).ln()),
        };
        let cell = |value| layout.columns()[0].of_number(narrow(value));
        rows.push(&[cell(x), cell(y), c], Some(label), false);
        best += loss / count as f64;
    }
    (rows, best)
}

fn scenario(companies: u32, records: u32) -> Scenario {
    Scenario {
        companies,
        records,
        aggregators: 3,
        epsilon: 4.0,
        delta: 1e-6,
    }
}

fn shape(setup: &Setup, bound: f64) -> Shape {
    let norm_max = gradient::norm_max(bound, setup.records_max, setup.steps);
    Shape::new(setup.layout.length(setup.rounds).unwrap(), norm_max, setup.steps).unwrap()
}

/// The result of twenty sites with 1,000 training rows each.
fn joint(layout: &Layout) -> Model {
    let (scenario, sites) = (
        scenario(20, 1_250),
        Vec::from_iter((1..=20).map(|seed| table(layout, 1_000, seed).0)),
    );
    rehearse(&scenario.setup(layout, scenario.rounds()).unwrap(), &sites, 0)
}

#[test]
fn values_find_their_cells_and_the_range_includes_its_ends() {
    let described = |column: &ContractColumn, values: &[f32]| {
        let column = Column::new(column).unwrap();
        Vec::from_iter(
            values
                .iter()
                .map(|value| column.describe(column.of_number(*value).into())),
        )
        .join(" ")
    };
    let small = numeric(ColumnKind::Integer, 0, 3);
    assert_eq!(
        described(&small, &[-1.0, 0.0, 2.0, 3.0, 3.5, f32::NAN]),
        "< 0 [0, 1) [2, 3) 3 > 3 (missing)"
    );
    let ages = numeric(ColumnKind::Integer, 17, 90);
    assert_eq!(
        described(&ages, &[17.0, 25.0, 90.0]),
        "[17, 20) [23, 26) [89, 90]"
    );
    let mut wide = numeric(ColumnKind::Number, 0, 100_000);
    assert_eq!(described(&wide, &[0.0, 100_000.0]), "[0, 20) [79000, 100000]");
    wide.edges_micro = vec![500_000];
    assert_eq!(described(&wide, &[0.4, 0.5]), "[0, 0.5) [0.5, 100000]");
    assert_eq!(
        described(&numeric(ColumnKind::Number, 7, 7), &[6.0, 7.0, 8.0]),
        "< 7 7 > 7"
    );
    assert_eq!(
        ["b", "B", ""].map(|value| layout(2).columns()[2].of_category(value)),
        [1, 2, 3]
    );
    wide.max_micro = None;
    assert!(
        Column::new(&wide)
            .unwrap_err()
            .contains("'x' needs `min` and `max`")
    );
    assert!(layout(200).length(1).is_ok() && layout(200).length(2).is_err() && layout(1).length(2).is_err());
}

#[test]
fn histograms_count_each_person_once_at_any_size_of_campaign() {
    let (layout, mut rows) = (layout(2), Rows::new(&layout(2)));
    for at in 0..400 {
        rows.push(
            &[1, 1, at % 4],
            Some(Label::Class(usize::from(at < 40))),
            at % 2 == 1,
        );
    }
    for records in [200, 1_000_000] {
        let setup = scenario(2, records).setup(&layout, 1).unwrap();
        let report = TableTraining::new(&setup, &[]).report(shape(&setup, 1.0), &rows);
        let training = TableTraining::new(&setup, &[report.into_iter().map(i128::from).collect()]);
        let released = training.statistics().unwrap();
        let counts = released.columns[2]
            .iter()
            .chain(&released.label)
            .chain([&released.records]);
        assert_eq!(
            Vec::from_iter(counts.map(|count| count.round())),
            [50.0, 50.0, 50.0, 50.0, 180.0, 20.0, 0.0, 0.0, 200.0]
        );
    }
}

#[test]
fn effects_are_the_transpose_of_features() {
    let mut draws = Draws::seeded(1);
    for column in layout(2).columns() {
        let [counts, weights, sums] =
            [(); 3].map(|()| Vec::from_iter((0..column.len()).map(|_| 1.0 + draws.normal())));
        let basis = Basis::new(column, &counts, 30.0, 0.1);
        let dot = |one: Vec<f64>, other: &[f64]| one.iter().zip(other).map(|(a, b)| a * b).sum::<f64>();
        assert!(
            (dot(basis.effects(weights.clone()), &sums) - dot(basis.features(sums), &weights)).abs() < 1e-9
        );
    }
}

#[test]
fn a_campaign_comes_close_to_the_true_model_and_refitting_keeps_that() {
    for classes in [0, 2, 3] {
        let layout = layout(classes);
        let ((test, best), joint, own) = (
            table(&layout, 20_000, 0),
            joint(&layout),
            table(&layout, 200, 30).0,
        );
        let models = [fit(&layout, &own, None), fit(&layout, &own, Some(&joint)), joint];
        let [alone, refitted, joint] = models.map(|model| loss(&layout, &model, &test) / 20_000.0 / best);
        assert!(
            joint < 1.15 && joint.max(refitted) < alone,
            "{classes}: {alone} {refitted} {joint}"
        );
    }
}

#[test]
fn a_category_that_may_be_empty_learns_nothing() {
    let basis = Basis::new(
        &layout(2).columns()[2],
        &[500.0, 500.0, 20.0, -20.0],
        1_000.0,
        20.0,
    );
    assert_eq!(basis.effects(vec![0.0, 0.0, 9.0, 9.0]), [0.0; 4]);
    assert_eq!(basis.effects(vec![9.0; 4])[2..], [0.0; 2]);
}

#[test]
fn a_short_campaign_does_not_overshoot() {
    let layout = layout(0);
    let setup = scenario(2, 20_000).setup(&layout, 6).unwrap();
    let effects = rehearse(&setup, &[table(&layout, 20_000, 1).0], 0).effects;
    let difference = effects[2][1] - effects[2][0];
    assert!((8.0..11.0).contains(&difference), "{difference}");
}

#[test]
fn a_rare_class_keeps_its_rate_and_the_forecast_covers_the_result() {
    let layout = layout(2);
    let (test, model) = (table(&layout, 50_000, 0).0, joint(&layout));
    let risk: f32 = test
        .iter()
        .map(|(cells, _)| model.predict(&layout, cells)[1])
        .sum();
    let ratio = f64::from(risk) / Histograms::exact(&layout, &test).label[1];
    assert!((0.9..1.1).contains(&ratio), "{ratio}");
    let log_loss = |rows: &[(Vec<f32>, Label)]| {
        let of_row = |(predicted, label): &(Vec<f32>, Label)| {
            -f64::from(predicted[usize::from(*label == Label::Class(1))]).ln()
        };
        rows.iter().map(of_row).sum::<f64>() / rows.len() as f64
    };
    let of = |rows| {
        forecast(
            &layout,
            &table(&layout, rows, 40).0,
            &[scenario(20, 1_250)],
            &log_loss,
        )
    };
    let (
        Forecast {
            constant,
            alone,
            joint,
        },
        result,
    ) = (of(3_000).unwrap()[0], loss(&layout, &model, &test) / 50_000.0);
    assert!(
        (joint.low..joint.high).contains(&result) && joint.high - joint.low < 0.06,
        "{joint:?} {result}"
    );
    assert!(joint.even < alone.even && alone.even < constant);
    assert!(of(100).unwrap_err().message.contains("the sample has 100 and"));
}

/// `campaign verify` recomputes released models, so these bits must never change.
#[test]
fn released_rounds_always_give_the_same_model() {
    let mut hasher = blake3::Hasher::new();
    for layout in [0, 2, 3].map(layout) {
        let length = i128::from(layout.length(4).unwrap());
        let setup = Setup {
            layout,
            rounds: 4,
            steps: 1_024,
            records_max: 500,
            learning_rate: 0.5,
            noise: [6.0, 4.0],
        };
        let round = |round: i128| {
            Vec::from_iter((0..length).map(|at| (at * 7_919 + round * 104_729) % 90_001 - 9_000))
        };
        let model = TableTraining::new(&setup, &[0, 1, 2, 3].map(round)).result();
        for value in model.effects.iter().flatten().chain(&model.intercept) {
            hasher.update(&value.to_le_bytes());
        }
    }
    assert_eq!(&hasher.finalize().to_hex()[..16], "81ac42f72bba593e");
}

proptest! {
    #[test]
    fn one_person_moves_a_report_by_at_most_the_sensitivity_whatever_was_released(
        classes in prop::sample::select(&[0_usize, 2, 5][..]),
        person in prop::collection::vec((prop::collection::vec(0_u16..40, 0..5), 0_usize..8, any::<f64>()), 1..4),
        (rounds, bits, seed, bound) in (0_u32..4, 0_u32..84, 0_u64..1_000, 0.01..1.0),
    ) {
        let (layout, mut draws) = (layout(classes), Draws::seeded(seed));
        let setup = scenario(2, 40).setup(&layout, 5).unwrap();
        let shape = shape(&setup, bound);
        let released = |_| Vec::from_iter((0..shape.len()).map(|_| i128::from(units(draws.normal())) << bits >> 32));
        let training = TableTraining::new(&setup, &Vec::from_iter((0..rounds).map(released)));
        let mut rows = table(&layout, 30, seed).0;
        let without = training.report(shape, &rows);
        for (at, (cells, class, value)) in person.iter().enumerate() {
            rows.push(cells, Some(if *class < 5 { Label::Class(*class) } else { Label::Value(*value) }), at > 0);
        }
        let moved = training.report(shape, &rows).into_iter().zip(without).map(|(one, other)| one.abs_diff(other).pow(2));
        prop_assert!(moved.sum::<u64>() <= shape.l2_sensitivity_squared());
        prop_assert!(training.result().scores(&[0, 0, 0]).iter().all(|score| score.is_finite()));
    }
}
