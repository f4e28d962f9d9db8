//! Plans, and the campaigns that follow them.

use super::{RANGE, axes, clusters, slopes, zeros};
use crate::head::plan::{Plan, Scenario, improving, plan, rehearse, split_unevenly};
use crate::head::{Example, HeadError, Label, Objective, score};

const SIZES: (usize, usize) = (6, 16);

pub(super) fn scenario(objective: Objective, outputs: usize) -> Scenario {
    Scenario {
        scoring: None,
        companies: 5,
        records: 300,
        aggregators: 3,
        delta: 1e-6,
        plans_by_size: false,
        objective,
        outputs,
        dimension: None,
        seed: 7,
    }
}

pub(super) fn planned(scenario: &Scenario, rows: &[Example], names: &[Vec<f32>]) -> Plan {
    plan(scenario, rows, names, &[4.0], &mut |_| {})
        .unwrap()
        .remove(0)
}

pub(super) fn unlabelled(mut rows: Vec<Example>) -> Vec<Example> {
    rows.iter_mut().for_each(|row| row.label = None);
    rows
}

/// The score of the campaign over the first 1,200 records, on the others.
fn outcome(scenario: &Scenario, plan: &Plan, mut records: Vec<Example>, hostile: u32) -> f64 {
    for record in &mut records {
        record.views[0] = plan.head.projection.features(&record.views[0]);
    }
    let held_out = records.split_off(1_200);
    let companies = split_unevenly(records, 5, 0.5, 3);
    let joint = rehearse(
        scenario,
        4.0,
        &plan.settings,
        &plan.head.linear,
        &companies,
        hostile,
    )
    .unwrap();
    score(scenario.objective, &joint, &held_out)
}

#[test]
fn a_campaign_learns_classes_as_forecast_and_a_hostile_company_harms_it() {
    let scenario = scenario(Objective::Classes, 6);
    let plan = planned(&scenario, &clusters(120, SIZES, 0.4, 1), &[]);
    let records = clusters(2_400, SIZES, 0.4, 2);
    let honest = outcome(&scenario, &plan, records.clone(), 0);
    let forecast = plan.forecast.unwrap();
    assert!(honest > 0.78 && forecast.is_simulated, "{honest} {forecast:?}");
    let [low, high] = forecast.range.map(|scores| scores.joint);
    for score in [honest, forecast.all.joint, forecast.even.joint] {
        assert!(
            (low..high).contains(&score) && high - low < 0.25,
            "{honest} {forecast:?}"
        );
    }
    assert!(forecast.hostile < forecast.all.joint, "{forecast:?}");
    // A base that is trained on labels outweighs an attack, so the harm shows without them.
    let constant = planned(&scenario, &unlabelled(clusters(120, SIZES, 0.4, 1)), &[]);
    let [honest, attacked] = [0, 1].map(|hostile| outcome(&scenario, &constant, records.clone(), hostile));
    assert!(attacked < honest, "{attacked} {honest}");

    let settings = &plan.settings;
    assert_eq!(settings.bounds.len(), settings.rounds as usize);
    let numbers = [
        settings.sums_share,
        settings.learning_rate,
        settings.scale,
        settings.prior,
    ];
    for number in numbers.iter().chain(&settings.bounds) {
        assert_eq!((number * 1e6).round() / 1e6, *number);
    }
}

#[test]
fn unlabelled_rows_or_class_names_are_enough() {
    let scenario = scenario(Objective::Classes, 6);
    let names: Vec<Vec<f32>> = clusters(6, SIZES, 0.2, 3)
        .into_iter()
        .flat_map(|row| row.views)
        .collect();
    let rows = unlabelled(clusters(120, SIZES, 0.4, 1));
    for plan in [planned(&scenario, &rows, &[]), planned(&scenario, &[], &names)] {
        assert_eq!((plan.forecast, plan.head.projection.dimension()), (None, 16));
        let accuracy = outcome(&scenario, &plan, clusters(2_400, SIZES, 0.4, 2), 0);
        assert!(accuracy > 0.74, "{accuracy} {:?}", plan.settings);
    }
    let head = planned(&scenario, &[], &names).head;
    for (class, name) in names.iter().enumerate() {
        let logits = head.linear.apply(&head.projection.features(name));
        assert!((logits[class] - 20.0).abs() < 1e-3, "{logits:?}");
    }
}

#[test]
fn a_campaign_learns_a_value_in_its_own_unit() {
    let scenario = scenario(RANGE, 1);
    for rows in [slopes(200, 1), unlabelled(slopes(200, 1))] {
        let plan = planned(&scenario, &rows, &[]);
        let error = outcome(&scenario, &plan, slopes(2_000, 2), 0);
        assert!(error < 2.0, "{error} {:?}", plan.settings);
        assert_eq!(plan.forecast.is_some(), rows[0].label.is_some());
    }
}

#[test]
fn enough_rows_are_used_as_they_are_and_a_useless_campaign_is_reported() {
    let scenario = Scenario {
        records: 50,
        ..scenario(Objective::Classes, 6)
    };
    let mut fractions = Vec::new();
    let rows = clusters(2_400, SIZES, 0.3, 1);
    let plans = plan(&scenario, &rows, &[], &[0.1, 0.2], &mut |done| {
        fractions.push(done)
    })
    .unwrap();
    assert!(
        fractions.is_sorted() && fractions.last() == Some(&1.0),
        "{fractions:?}"
    );
    for plan in plans {
        let forecast = plan.forecast.unwrap();
        assert!(!forecast.is_simulated && !forecast.is_worthwhile, "{forecast:?}");
        assert!(forecast.all.base > 0.85, "{forecast:?}");
    }
}

#[test]
fn degenerate_samples_give_a_usable_projection() {
    let scenario = scenario(Objective::Classes, 6);
    let row = clusters(1, SIZES, 0.4, 1).remove(0);
    let failed = Example {
        views: vec![vec![], vec![f32::NAN; 16], vec![0.0; 16]],
        label: Some(Label::Class(9)),
    };
    for rows in [vec![failed.clone(), row.clone()], vec![row; 30]] {
        let projection = planned(&scenario, &rows, &[]).head.projection;
        let features = projection.features(&[1.0; 16]);
        assert!((features.iter().map(|value| value * value).sum::<f32>() - 1.0).abs() < 1e-5);
    }
    let refused = plan(&scenario, &[failed], &[], &[4.0], &mut |_| {});
    assert_eq!(refused, Err(HeadError::NoVectors));
}

#[test]
fn a_head_that_is_too_large_is_refused_with_the_dimension_that_fits() {
    let scenario = Scenario {
        dimension: Some(384),
        ..scenario(Objective::Classes, 77)
    };
    assert_eq!(
        plan(&scenario, &[], &[], &[4.0], &mut |_| {})
            .unwrap_err()
            .to_string(),
        "a head with 77 outputs and dimension 384 has 29645 parameters, but a campaign trains at most 10000: use a \
         dimension of at most 128"
    );
}

#[test]
fn companies_get_equal_numbers_of_records_and_different_label_mixes() {
    let largest_share = |concentration: f64| {
        let companies = split_unevenly(clusters(2_000, (10, 10), 0.1, 1), 5, concentration, 4);
        assert_eq!(companies.iter().map(Vec::len).sum::<usize>(), 2_000);
        let mut largest = 0;
        for company in &companies {
            assert!(company.len().abs_diff(400) <= 20, "{}", company.len());
            let labels = (0..10).map(|class| Some(Label::Class(class)));
            let counts = labels.map(|label| company.iter().filter(|row| row.label == label).count());
            largest = counts.fold(largest, usize::max);
        }
        largest
    };
    assert!(largest_share(0.5) > 100 && largest_share(1e4) < 46);
}

#[test]
fn an_improvement_starts_from_the_published_head_and_learns_what_it_lacked() {
    let mut weak = axes((12, 32), 0);
    weak.weights[0] = 5.0;
    for (objective, base, mut records, gain) in [
        (Objective::Classes, weak, clusters(4_600, (12, 32), 0.25, 1), 0.02),
        (RANGE, zeros(1, 8), slopes(4_600, 1), -2.0),
    ] {
        let scenario = Scenario {
            companies: 3,
            records: 1_500,
            dimension: Some(base.dimension()),
            ..scenario(objective, base.outputs())
        };
        let held_out = records.split_off(3_600);
        let companies = Vec::from_iter(records.chunks(1_200).map(<[Example]>::to_vec));
        let mut settings = improving(&scenario, 4.0);
        let improved = rehearse(&scenario, 4.0, &settings, &base, &companies, 0).unwrap();
        let change = score(objective, &improved, &held_out) - score(objective, &base, &held_out);
        assert!(change / gain > 1.0, "{objective:?}: {change}");

        settings.learning_rate = 0.0;
        let start = rehearse(&scenario, 4.0, &settings, &base, &companies, 0).unwrap();
        let mut weights = start.weights().iter().zip(base.weights());
        assert!(
            weights.all(|(start, base)| (start - base).abs() < 1e-4),
            "{start:?}"
        );
    }
}
