//! A report under a limit on the positives.

use fieldmark_fl::registry::{Observation, default_edges, knots};
use fieldmark_fl::schema::Family;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::{Pairing, Ranking, Task};

use super::*;

/// The schema and the values of a report on records with these labels, of which the metric takes at most three positives.
fn report(labels: &[u16]) -> (Schema, Vec<u64>, LocalCounts) {
    let mut ranking = Ranking {
        metric: "auroc".to_owned(),
        edges: vec![default_edges(8); 2],
        ..Ranking::default()
    };
    knots::set_pairing(&mut ranking, Some(Pairing::default()));
    let edges = ranking.edges[0].clone();
    let mut statistics = Task::example().statistics;
    statistics.releases = vec![RecordId::new([1; 32]), RecordId::new([2; 32])];
    statistics.slices.truncate(1);
    statistics.records_max = 100;
    statistics.extra.classes = vec!["no".to_owned(), "yes".to_owned()];
    statistics.extra.positive = Some(1);
    statistics.extra.ranking = Some(ranking);
    statistics.extra.positives_max = 3;
    let mut sums = Sums::new(&statistics, &[]).unwrap();
    for truth in labels {
        let view = |score: f32| {
            let observation = Observation::of_logits(&[0.0, score], *truth, Some(1), Some(1)).binned(&edges);
            vec![Some(ViewOutcome {
                observation,
                ..ViewOutcome::default()
            })]
        };
        let details = Details {
            views: vec![view(9.0), view(-9.0)],
            ..Details::default()
        };
        sums.add_outcome(&RecordOutcome::detailed(details), std::iter::empty());
    }
    let schema = sums.schema.clone();
    let (values, counts) = sums.finish().unwrap();
    (schema, values, counts)
}

#[test]
fn positives_beyond_the_limit_count_as_records_but_not_in_the_metric() {
    let (schema, values, counts) = report(&[1, 0, 1, 1, 0, 1, 1]);
    assert_eq!(
        (values[0], counts.records, counts.positives_left_out),
        (7, 7, Some(2))
    );
    let block = schema.block(Family::Ranked).unwrap();
    let by_class = values[block.start..][..block.entries()].chunks(block.cells / 2);
    let records = by_class.map(|cells| cells.iter().sum::<u64>() / u64::from(block.per_record_max));
    assert_eq!(Vec::from_iter(records), [2, 3, 2, 3]);
    assert_eq!(report(&[1, 0, 1, 1]).2.positives_left_out, None);
}
