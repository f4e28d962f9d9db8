//! The same audit for the histograms and a gradient round of a table campaign.

use super::{EPSILON, EPSILON_CEILING, empirical_epsilon};
use crate::private_eval::tables::tests::TableCampaign;

/// The ε that each kind of round shows for a patient with so many unusual rows.
fn found(campaign: &TableCampaign, rows: usize) -> [f64; 2] {
    let others = Vec::from_iter((0..100).map(|at| format!("r{at},p{at},{},{},web", at % 2, at % 4)));
    let mut patients = (0..9).map(|x| Vec::from_iter((0..rows).map(|at| format!("v{at},u{x},1,{x},rare"))));
    let own = patients.find(|own| !campaign.sides(own)[0].is_empty()).unwrap();
    let (without, with) = (
        campaign.reports(&others),
        campaign.reports(&[own, others].concat()),
    );
    let wide = |report: &[i64]| Vec::from_iter(report.iter().copied().map(i128::from));
    [0, 1].map(|round| {
        assert_ne!(with[round], without[round], "the patient must train");
        empirical_epsilon(
            &wide(&with[round]),
            &wide(&without[round]),
            campaign.shape().l2_sensitivity_squared(),
        )
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn histograms_and_gradients_hide_a_record_and_a_person_only_if_persons_are_bounded() {
    let mut campaign = TableCampaign::new(None);
    let (record, open) = (found(&campaign, 1), found(&campaign, 40));
    campaign.has_persons = true;
    let person = found(&campaign, 40);
    let figures = format!(
        "a record {record:.2?}; a person with 40 rows: per record {open:.2?}, per person {person:.2?}"
    );
    println!("{figures}");
    assert!(open.iter().all(|epsilon| *epsilon > EPSILON_CEILING), "{figures}");
    assert!(
        record.iter().chain(&person).all(|epsilon| *epsilon <= EPSILON),
        "{figures}"
    );
}
