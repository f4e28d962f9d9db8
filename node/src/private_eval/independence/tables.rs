//! The same property for the histogram and gradient rounds of a table campaign, for records and for persons. As for heads, it holds
//! up to rounding.

use crate::private_eval::tables::tests::TableCampaign;

/// `label,x,code`. Some change the detected type of `code`, or how the reader spells the other labels.
const UNUSUAL: [&str; 6] = [
    "1,3,web",
    "0,-7,01",
    "0.5,1e300,rare",
    "1,,",
    "9,True,2.0",
    "0,NA,?",
];

fn check(campaign: &TableCampaign) {
    let usual = ["a,a,1.0,1.5,NA", "b,b,0.0,,NA", "c,b,0.0,3,", "d,d,1.0,0,NA"].map(str::to_owned);
    let (without, units) = (
        campaign.reports(&usual),
        [false, true].map(|held_out| campaign.unit(held_out)),
    );
    assert!(
        without
            .iter()
            .all(|report| report.iter().any(|entry| *entry != 0))
    );
    for (unit, is_held_out) in units.iter().zip([false, true]) {
        for values in UNUSUAL {
            let mut own = vec![format!("{unit},{unit},{values}")];
            let more = (0..20).filter(|_| campaign.has_persons);
            own.extend(more.map(|at| format!("v{at},{unit},{}", if at % 4 == 0 { "1,2," } else { values })));
            let (first, others) = own.split_at(1);
            let (with, alone) = (
                campaign.reports(&[first, &usual, others].concat()),
                campaign.reports(&own),
            );
            for round in 0..2 {
                let difference = Vec::from_iter(with[round].iter().zip(&without[round]).map(|(a, b)| a - b));
                let case = format!(
                    "{own:?} in round {round}: {difference:?}, and {:?} alone",
                    alone[round]
                );
                let square: u64 = difference.iter().map(|entry| entry.unsigned_abs().pow(2)).sum();
                assert!(square <= campaign.shape().l2_sensitivity_squared(), "{case}");
                assert!(
                    difference
                        .iter()
                        .zip(&alone[round])
                        .all(|(a, b)| a.abs_diff(*b) <= 2),
                    "{case}"
                );
                if is_held_out || round == 0 || values.starts_with("1,") {
                    assert_eq!(square == 0, is_held_out, "{case}");
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_or_person_adds_only_its_own_term_to_histograms_and_gradients() {
    for target_range in [None, Some((0.0, 4.0))] {
        let mut campaign = TableCampaign::new(target_range);
        check(&campaign);
        campaign.has_persons = true;
        check(&campaign);
    }
}
