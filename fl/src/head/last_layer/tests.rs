//! Campaigns on generated features: what they learn, how the result folds, and what one record can do.

use proptest::prelude::*;

use super::*;
use crate::gradient::{NORM_MAX, steps_for};
use crate::holdout::{self, Selection};
use crate::interval::Micro;
use crate::synthetic::Draws;

const WIDTH: usize = 12;
const NOISE: f64 = 1.9;

struct Case {
    parent: Linear,
    basis: Arc<Basis>,
    records: Vec<(Vec<f32>, usize)>,
}

fn normal(draws: &mut Draws, count: usize) -> Vec<f32> {
    (0..count).map(|_| finite(draws.normal())).collect()
}

/// Features away from the origin, whose first entry has most of the variance.
fn features(draws: &mut Draws) -> Vec<f32> {
    let mut input = normal(draws, WIDTH);
    input[0] *= 10.0;
    input.iter().map(|value| value + 2.0).collect()
}

fn largest(logits: &[f32]) -> usize {
    crate::head::model::largest(logits.iter().copied())
}

impl Case {
    /// The parent has these weights for its first classes, and none for the others.
    fn new(classes: usize, weights: &[f32], mut label: impl FnMut(&[f32]) -> usize) -> Self {
        let mut draws = Draws::seeded(1);
        let probes = Vec::from_iter((0..200).map(|_| features(&mut draws)));
        let mut all = weights.to_vec();
        all.resize(classes * WIDTH, 0.0);
        let bias = all
            .chunks(WIDTH)
            .map(|row| -2.0 * row.iter().sum::<f32>())
            .collect();
        let record = |_| {
            let input = features(&mut draws);
            let class = label(&input);
            (input, class)
        };
        Self {
            parent: Linear::new(all, bias).unwrap(),
            basis: Arc::new(Basis::of_probes(&probes, WIDTH, WIDTH).unwrap()),
            records: (0..2_500).map(record).collect(),
        }
    }

    fn training(&self, released: &[Vec<i128>]) -> LayerTraining<'_> {
        LayerTraining::new(self.terms(), &self.basis, &self.parent, released).unwrap()
    }

    fn terms(&self) -> (Setup, Recipe) {
        let setup = Setup {
            has_words: false,
            classes: self.parent.outputs(),
            directions: WIDTH,
            public_rows: self.basis.public_rows().len(),
            steps: self.shape().steps(),
            noise: NOISE / 0.4,
        };
        let recipe = Recipe {
            clip: 1.0,
            learning_rate: 10.0,
            records: 2_000,
            rounds: 15,
            steps: setup.steps,
        };
        (setup, recipe)
    }

    fn shape(&self) -> Shape {
        let length = length(self.parent.outputs(), WIDTH);
        Shape::new(length, NORM_MAX, steps_for(length)).unwrap()
    }

    fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.records.iter().map(|(input, class)| Row {
            input,
            label: Some(Label::Class(*class)),
        })
    }

    /// Trains on 2,000 records with the noise of ε = 4, and selects on the others.
    fn run(&self) -> (LayerTraining<'_>, Selection, Vec<Vec<i128>>) {
        let (mut draws, steps) = (Draws::seeded(2), self.shape().steps());
        let mut noisy = |report: Vec<i64>, deviation: f64| {
            let add = |sum| {
                i128::from(
                    sum + Micro::from_f64(draws.normal() * deviation * f64::from(steps)).0 / Micro::ONE,
                )
            };
            Vec::from_iter(report.into_iter().map(add))
        };
        let mut released = Vec::new();
        for share in [0.16_f64].into_iter().chain([0.06; 14]) {
            let report = self
                .training(&released)
                .report(self.shape(), self.rows().take(2_000).map(|row| vec![row]));
            released.push(noisy(report, NOISE / share.sqrt()));
        }
        let training = self.training(&released);
        let shape = Shape::new(holdout::current_length(self.parent.outputs(), 0), NORM_MAX, steps).unwrap();
        let held_out = self
            .rows()
            .skip(2_000)
            .map(|row| Vec::from_iter(training.outcome(row)));
        let sum = noisy(training.selector().report(shape, held_out), NOISE);
        // A reader has only the units.
        let mut reader = Selector::new(self.parent.outputs(), None).with_units(training.selector().units());
        reader.counts_omissions = true;
        (training, reader.read(&sum, steps, NOISE), released)
    }

    fn accuracy(&self, layer: &Linear) -> f64 {
        let correct = self
            .records
            .iter()
            .filter(|(input, class)| largest(&layer.apply(input)) == *class);
        correct.count() as f64 / self.records.len() as f64
    }
}

#[test]
fn a_shift_is_learnt_and_the_result_gives_the_logits_that_were_scored() {
    let case = Case::new(2, &[0.0, 2.0], |input| {
        usize::from(input[1] + 2.0 * input[2] < 6.0)
    });
    let (training, selection, _) = case.run();
    let kept = selection.kept().unwrap();
    assert!(case.accuracy(&case.parent) < 0.7 && case.accuracy(&training.result(kept)) > 0.93);
    for fraction in holdout::FRACTIONS {
        let layer = training.result(fraction);
        for row in case.rows().take(50) {
            let scored = training
                .selector()
                .outputs(&training.outcome(row).unwrap(), fraction);
            let mut pairs = layer.apply(row.input).into_iter().zip(scored);
            assert!(pairs.all(|(folded, scored)| (f64::from(folded) - scored).abs() < 1e-3));
        }
    }
}

#[test]
fn of_many_classes_only_those_in_use_are_trained_and_have_a_recall() {
    const USED: [usize; 3] = [1, 350, 399];
    let case = Case::new(400, &[0.0, 1.0], |input| USED[largest(&input[3..6])]);
    let (training, selection, _) = case.run();
    assert_eq!(selection.trained, USED);
    let scored = (0..400).filter_map(|class| Some((class, selection.recalls[class]?.change.low > 0.5)));
    // The parent always predicts class 1.
    assert_eq!(Vec::from_iter(scored), [(1, false), (350, true), (399, true)]);
    let layer = training.result(selection.kept().unwrap());
    assert!(layer.outputs() == 400 && case.accuracy(&layer) > 0.85);
    assert!(
        layer.weights()[2 * WIDTH..350 * WIDTH]
            .iter()
            .all(|weight| *weight == 0.0)
    );
}

/// The original domain differs from the companies' in one feature.
#[test]
fn replay_keeps_the_original_domain_and_the_other_rows_measure_it() {
    let mut case = Case::new(2, &[0.0, 2.0], |input| {
        usize::from(input[1] + 2.0 * input[2] < 6.0)
    });
    let mut draws = Draws::seeded(4);
    let mut original = Vec::from_iter((0..600).map(|_| features(&mut draws)));
    original.iter_mut().for_each(|input| input[3] += 4.0);
    let kept = |case: &Case, layer: &Linear| {
        let is_same = |input: &&Vec<f32>| largest(&layer.apply(input)) == largest(&case.parent.apply(input));
        original.iter().filter(is_same).count() as f64 / 600.0
    };
    let (training, _, released) = case.run();
    let without = kept(&case, &training.result(1.0));
    assert_eq!(
        OriginalDomain::of(case.terms(), &case.basis, &released, 1.0),
        None
    );

    let rows = original.iter().map(|input| Row { input, label: None });
    case.basis = Arc::new(Basis::clone(&case.basis).with_public_rows(&case.parent, rows));
    let (training, _, released) = case.run();
    let with = kept(&case, &training.result(1.0));
    assert!(
        with > without + 0.03 && case.accuracy(&training.result(1.0)) > 0.85,
        "{without} {with}"
    );
    let OriginalDomain {
        is_labelled,
        accuracy,
    } = OriginalDomain::of(case.terms(), &case.basis, &released, 1.0).unwrap();
    assert!(!is_labelled && accuracy.records == 200.0 && accuracy.parent.value == 1.0);
    assert!(
        (accuracy.corrected.low..accuracy.corrected.high).contains(&with),
        "{accuracy:?} {with}"
    );
}

#[test]
fn an_overconfident_parent_gets_no_version_by_rescaling() {
    let mut draws = Draws::seeded(3);
    // The true log-odds are 0.35 times the parent's.
    let label =
        |input: &[f32]| usize::from(draws.uniform() < 1.0 / (1.0 + f64::from(1.4 * (input[1] - 2.0)).exp()));
    let case = Case::new(2, &[0.0, 4.0], label);
    let (training, selection, _) = case.run();
    assert!(training.descent.unwrap().statistics.temperatures.best < 0.7);
    assert_eq!(selection.decision, holdout::Decision::NoSignificantGain);
}

#[test]
fn a_basis_survives_its_encoding_and_flattens_the_leading_direction() {
    let case = Case::new(2, &[1.0], |input| usize::from(input[1] > 2.0));
    let unlabelled = case.rows().take(9).map(|row| Row { label: None, ..row });
    let basis =
        Basis::clone(&case.basis).with_public_rows(&case.parent, case.rows().take(5).chain(unlabelled));
    assert_eq!(basis.public_rows().len(), 9);
    assert_eq!(
        Basis::decode(&basis.encode(), [WIDTH, WIDTH, 2]).as_ref(),
        Some(&basis)
    );
    assert_eq!(Basis::decode(&basis.encode(), [WIDTH, WIDTH, 3]), None);
    assert_eq!(Basis::decode(&f32::NAN.to_le_bytes().repeat(4), [2, 1, 2]), None);
    let coordinates = Vec::from_iter(case.rows().map(|row| case.basis.coordinates(row.input, WIDTH)));
    let square = |at: usize| coordinates.iter().map(|own| own[at] * own[at]).sum::<f32>() / 2_500.0;
    assert!((0..WIDTH).all(|at| (0.5..2.0).contains(&(square(at) * WIDTH as f32))));
    assert!(Basis::of_probes(&vec![vec![1.0; WIDTH]; 10], WIDTH, WIDTH).is_err());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn one_person_moves_no_round_beyond_its_sensitivity(
        inputs in prop::collection::vec(prop::collection::vec(prop_oneof![8 => -9e3_f32..9e3, 1 => prop::num::f32::ANY], WIDTH), 1..4),
        numbers in prop::collection::vec(prop_oneof![20 => -9_f32..9.0, 1 => prop::num::f32::NORMAL], (WIDTH + 1) * WIDTH + 3 * (WIDTH + 21)),
        sums in prop::collection::vec(prop::collection::vec(-1_000_000_000_i128..1_000_000_000, 260), 0..3),
        class in 0_usize..21,
    ) {
        let mut case = Case::new(20, &numbers[..3 * WIDTH].iter().map(|one| one.clamp(-1e30, 1e30)).collect::<Vec<_>>(), |_| 0);
        let bytes = Vec::from_iter(numbers.iter().flat_map(|number| number.to_le_bytes()));
        case.basis = Arc::new(Basis::decode(&bytes, [WIDTH, WIDTH, 20]).unwrap());
        let (training, label) = (case.training(&sums), Some(Label::Class(class)));
        let others = || case.rows().take(5).map(|row| vec![row]);
        let person = Vec::from_iter(inputs.iter().map(|input| Row { input, label }));
        let with = training.report(case.shape(), others().chain([person]));
        let moved = with.iter().zip(training.report(case.shape(), others())).map(|(one, other)| one.abs_diff(other).pow(2));
        prop_assert!(moved.sum::<u64>() <= case.shape().l2_sensitivity_squared());
        let original = OriginalDomain::of(case.terms(), &case.basis, &sums, 1.0);
        prop_assert!(original.is_none_or(|own| (0.0..=1.0).contains(&own.accuracy.corrected.value)));
        prop_assert!(training.result(1.0).weights().iter().all(|weight| weight.is_finite()));
    }
}
