//! Rare classes, and features whose magnitude matters.

use super::planning::{planned, scenario, unlabelled};
use super::*;
use crate::head::plan::{Scenario, rare_class, rehearse, split_unevenly};
use crate::registry::{AUROC, Definition, LOG_LOSS, Setting};

fn binary(metric: &'static Definition) -> Scoring {
    Scoring::new(
        metric,
        Setting {
            classes: 2,
            positive: Some(1),
            ..Setting::default()
        },
    )
}

fn sigmoid(logit: f32) -> f32 {
    1.0 / (1.0 + libm::expf(-logit))
}

/// `make` turns standard normal columns and a uniform number into a vector and its label.
fn rows(count: usize, columns: usize, make: impl Fn(Vec<f32>, f32) -> (Vec<f32>, Label)) -> Vec<Example> {
    let mut draws = Draws::seeded(count as u64);
    let row = |_| {
        let (view, label) = make(normals(columns, &mut draws), finite(draws.uniform()));
        Example {
            views: vec![view],
            label: Some(label),
        }
    };
    (0..count).map(row).collect()
}

/// 3% positives. The best AUROC is 0.71.
fn rare(count: usize) -> Vec<Example> {
    rows(count, 12, |view, chance| {
        let risk = sigmoid(0.23 * view.iter().sum::<f32>() - 3.8);
        (view, Label::Class((chance < risk).into()))
    })
}

fn outputs(head: &Head, rows: &[Example]) -> Vec<(Vec<f32>, Label)> {
    let output = |row: &Example| head.linear.apply(&head.projection.features(&row.views[0]));
    rows.iter().map(|row| (output(row), row.label.unwrap())).collect()
}

#[test]
fn a_rare_class_keeps_its_rate_with_and_without_public_labels() {
    let scenario = Scenario {
        companies: 2,
        records: 8_000,
        scoring: Some(binary(&AUROC)),
        ..scenario(Objective::Classes, 2)
    };
    for public in [rare(500), unlabelled(rare(500))] {
        let (mut plan, mut private) = (planned(&scenario, &public, &[]), rare(12_800));
        for row in &mut private {
            row.views[0] = plan.head.projection.features(&row.views[0]);
        }
        let companies = split_unevenly(private, 2, 0.5, 3);
        plan.head.linear =
            rehearse(&scenario, 4.0, &plan.settings, &plan.head.linear, &companies, 0).unwrap();
        let outputs = outputs(&plan.head, &rare(20_000));
        let risk = outputs
            .iter()
            .map(|(logits, _)| sigmoid(logits[1] - logits[0]))
            .sum::<f32>()
            / 20_000.0;
        let rate = outputs
            .iter()
            .filter(|(_, label)| *label == Label::Class(1))
            .count() as f64
            / 20_000.0;
        let constant = -rate * rate.ln() - (1.0 - rate) * (1.0 - rate).ln();
        let [auroc, loss] =
            [&AUROC, &LOG_LOSS].map(|metric| binary(metric).estimate(outputs.clone()).unwrap().value);
        assert!((0.8..1.25).contains(&(f64::from(risk) / rate)), "{risk} {rate}");
        assert!(
            auroc > 0.68 && loss < 0.97 * constant,
            "{auroc} {loss} {constant}"
        );
        let covers = plan
            .forecast
            .map(|it| (it.range[0].joint..it.range[1].joint).contains(&auroc));
        assert_eq!(covers, public[0].label.map(|_| true), "{:?}", plan.forecast);
    }
}

#[test]
fn a_class_is_rare_only_beyond_chance() {
    assert_eq!(rare_class(&rare(500), 2), Some(1));
    assert_eq!(rare_class(&unlabelled(rare(500)), 2), None);
    assert_eq!(rare_class(&clusters(500, (76, 76), 0.1, 1), 77), None);
    assert_eq!(rare_class(&clusters(500, (9, 9), 0.1, 1), 10), Some(9));
}

#[test]
fn a_head_on_two_probabilities_ranks_like_its_backbone() {
    let make = |view: Vec<f32>, chance| {
        let risk = sigmoid(2.0 * view[0] - 1.0);
        (vec![1.0 - risk, risk], Label::Class((chance < risk).into()))
    };
    let head = planned(&scenario(Objective::Classes, 2), &rows(500, 1, make), &[]).head;
    let test = rows(400, 1, make);
    let backbone = test
        .iter()
        .map(|row| (row.views[0].clone(), row.label.unwrap()))
        .collect();
    let [before, after] =
        [backbone, outputs(&head, &test)].map(|outputs| binary(&AUROC).estimate(outputs).unwrap().value);
    assert!(before > 0.8 && (before - after).abs() < 1e-3, "{before} {after}");
}

#[test]
fn a_regression_fits_a_line_whatever_the_units_of_its_columns() {
    let in_units = |x: &[f32]| vec![x[0] / 100.0, 5e4 + 1e4 * x[1], x[2], 0.1];
    let public = rows(500, 3, |x, _| {
        (
            in_units(&x),
            Label::Value((100.0 + kernel::dot(&x, &[20.0, 10.0, 5.0])).into()),
        )
    });
    let head = planned(
        &scenario(
            Objective::Value {
                low: 0.0,
                high: 200.0,
            },
            1,
        ),
        &public,
        &[],
    )
    .head;
    for (x, target) in [([0.4, 0.2, 0.1], 110.5), ([2.0, 1.0, 0.5], 152.5)] {
        let predicted = head.linear.apply(&head.projection.features(&in_units(&x)))[0];
        assert!((predicted - target).abs() < 0.5, "{predicted}");
    }
}

#[test]
fn a_radius_bounds_features_smoothly() {
    let projection = Projection::new(vec![1.0], vec![2.0])
        .unwrap()
        .with_radius(4.0)
        .unwrap();
    let features = [2.5, -1e30, f32::MAX, f32::NAN].map(|value| projection.features(&[value])[0]);
    assert_eq!(features, [2.4, -4.0, 0.0, 0.0]);
}
