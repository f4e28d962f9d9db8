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
    "0,9,?",
];

fn check(campaign: &TableCampaign) {
    let usual = [
        "a,a,1.0,1.5,NA",
        "b,b,0.0,,NA",
        "c,b,0.0,3,",
        "d,d,1.0,0,NA",
        "e,e,0.0,0,NA",
        "f,f,1.0,3,NA",
        "g,g,0.0,1.5,NA",
    ]
    .map(str::to_owned);
    let without = campaign.reports(&usual);
    assert!(
        without
            .iter()
            .all(|report| report.iter().any(|entry| *entry != 0))
    );
    for (unit, values) in UNUSUAL.into_iter().enumerate() {
        let mut own = vec![format!("u,u{unit},{values}")];
        let more = (0..20).filter(|_| campaign.has_persons);
        own.extend(more.map(|at| format!("v{at},u{unit},{}", if at % 4 == 0 { "1,2," } else { values })));
        let ((first, others), is_held_out) = (own.split_at(1), campaign.sides(&own)[0].is_empty());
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

/// The number of rows that each part of `one` has beyond that of `other`.
fn surplus(one: &[Vec<String>; 2], other: &[Vec<String>; 2]) -> [usize; 2] {
    [0, 1].map(|part| {
        let more = |equal: &[String]| {
            equal
                .len()
                .saturating_sub(other[part].iter().filter(|row| **row == equal[0]).count())
        };
        one[part].chunk_by(|a, b| a == b).map(more).sum()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_row_enters_one_part_even_if_it_renumbers_the_others_and_displaces_at_most_one() {
    let mut campaign = TableCampaign::new(None);
    for (has_persons, is_sampled) in [(false, false), (false, true), (true, false), (true, true)] {
        (campaign.has_persons, campaign.setup.records_max) = (has_persons, if is_sampled { 25 } else { 200 });
        // Each table is the previous one with a new first row. Only the sampling of records needs stable ids.
        let tables = Vec::from_iter((30..90).map(|count| {
            let row = |(position, at)| {
                format!(
                    "{},p{at},{},{},web",
                    if is_sampled && !has_persons { at } else { position },
                    at % 2,
                    at % 3
                )
            };
            campaign.sides(&Vec::from_iter((0_usize..count).rev().enumerate().map(row)))
        }));
        let changes = Vec::from_iter(
            tables
                .windows(2)
                .map(|pair| (surplus(&pair[1], &pair[0]), surplus(&pair[0], &pair[1]))),
        );
        for (added, removed) in &changes {
            assert!(
                added[0] + added[1] <= 1 && removed[0] + removed[1] <= usize::from(is_sampled),
                "{changes:?}"
            );
        }
        assert!(is_sampled || changes.contains(&([1, 0], [0, 0])) && changes.contains(&([0, 1], [0, 0])));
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
