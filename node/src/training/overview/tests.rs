//! Tests of the joint distributions and of their comparison with a dataset.

use fieldmark_protocol::task::{Contract, ContractColumn};

use super::*;

/// Counts below 0, from 0, 10 and 50, above 100, and of missing values.
fn histograms(counts: [f64; 6], noise: f64) -> Histograms {
    let records = counts.iter().sum();
    Histograms {
        records,
        noise,
        label_noise: noise,
        columns: vec![counts.to_vec()],
        label: vec![0.0, records],
        parent: Vec::new(),
    }
}

fn released(noise: f64) -> JointTable {
    let column = ContractColumn {
        name: "amount".to_owned(),
        min_micro: Some(0),
        max_micro: Some(100_000_000),
        edges_micro: vec![10_000_000, 50_000_000],
        ..ContractColumn::default()
    };
    let contract = Contract {
        columns: vec![column],
        ..Contract::default()
    };
    distributions(
        &Layout::new(&contract, None).unwrap(),
        &histograms([-10.0, 200.0, 400.0, 300.0, 10.0, 100.0], noise),
    )
}

#[test]
fn intervals_include_the_noise_of_the_total_and_are_never_negative() {
    let joint = released(10.0);
    assert_eq!(joint.label, None);
    let shown = [0, 2].map(|at| joint.columns[0].bins[at].percent());
    assert_eq!(shown, ["0.0% [0.0, 2.0]", "40.0% [37.8, 42.2]"]);
}

#[test]
fn only_differences_far_beyond_noise_and_sampling_error_are_named() {
    let difference = |counts, noise| {
        let local = compare(&released(noise), "own", &histograms(counts, 0.0));
        local.columns[0].difference.clone().unwrap_or_default()
    };
    let small_values = [0.0, 180.0, 0.0, 0.0, 0.0, 20.0];
    assert_eq!(
        difference(small_values, 30.0),
        "between 0 and 10 in 90% of your records, but in 20% of the joint data"
    );
    assert_eq!(
        difference([0.0, 0.0, 0.0, 0.0, 0.0, 100.0], 10.0),
        "(missing) in 100% of your records, but in 10% of the joint data"
    );
    assert_eq!(
        difference([0.0, 1.0, 0.0, 0.0, 9.0, 30.0], 200.0),
        "90% of your values are outside the contract's range; check their unit"
    );
    assert_eq!(difference(small_values, 200.0), "");
    assert_eq!(difference([0.0, 5.0, 0.0, 0.0, 0.0, 0.0], 10.0), "");
    assert_eq!(difference([0.0, 3000.0, 3500.0, 2500.0, 0.0, 1000.0], 10.0), "");
}
