//! A report under a limit on the positives.

use fieldmark_fl::registry::{Observation, default_edges, knots};
use fieldmark_fl::schema::Family;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::{Pairing, PersonRows, Ranking, Task};

use super::*;

fn auroc(person_rows: Option<PersonRows>) -> Ranking {
    let mut ranking = Ranking {
        metric: "auroc".to_owned(),
        edges: vec![default_edges(8); 2],
        ..Ranking::default()
    };
    let pairing = Pairing {
        person_rows,
        ..Pairing::default()
    };
    knots::set_pairing(&mut ranking, Some(pairing));
    ranking
}

/// An empty report of two models' AUROC, which takes at most three positives.
fn limited(person_rows: Option<PersonRows>) -> Sums {
    let mut statistics = Task::example().statistics;
    statistics.releases = vec![RecordId::new([1; 32]), RecordId::new([2; 32])];
    statistics.slices.truncate(1);
    statistics.records_max = 100;
    statistics.extra.classes = vec!["no".to_owned(), "yes".to_owned()];
    statistics.extra.positive = Some(1);
    statistics.extra.ranking = Some(auroc(person_rows));
    statistics.extra.positives_max = 3;
    statistics.extra.per_person = person_rows.is_some();
    statistics.extra.missing_views = true;
    Sums::new(&statistics, &[]).unwrap()
}

fn row(truth: u16) -> Details {
    let edges = auroc(None).edges.remove(0);
    let view = |score: f32| {
        let observation = Observation::of_logits(&[0.0, score], truth, Some(1), Some(1)).binned(&edges);
        vec![Some(ViewOutcome {
            observation,
            ..ViewOutcome::default()
        })]
    };
    Details {
        views: vec![view(9.0), view(-9.0)],
        ..Details::default()
    }
}

/// The record count, each model's sums of negatives and positives, and the number of positives left out.
fn finished(sums: Sums) -> (u64, Vec<u64>, Option<u64>) {
    let schema = sums.schema.clone();
    let (values, counts) = sums.finish().unwrap();
    let block = schema.block(Family::Ranked).unwrap();
    let by_class = values[block.start..][..block.entries()].chunks(block.cells / 2);
    let by_class = by_class.map(|cells| cells.iter().sum()).collect();
    (values[0], by_class, counts.positives_left_out)
}

#[test]
fn positives_beyond_the_limit_count_as_records_but_not_in_the_metric() {
    let report = |labels: &[u16]| {
        let mut sums = limited(None);
        for truth in labels {
            sums.add_outcome(&RecordOutcome::detailed(row(*truth)), std::iter::empty());
        }
        finished(sums)
    };
    let step = report(&[0]).1[0];
    let expected = [2, 3, 2, 3].map(|records| records * step).to_vec();
    assert_eq!(report(&[1, 0, 1, 1, 0, 1, 1]), (7, expected, Some(2)));
    assert_eq!(report(&[1, 0, 1, 1]).2, None);
}

#[test]
fn the_negative_rows_of_a_person_beyond_the_limit_still_count() {
    let report = |persons: u8| {
        let mut sums = limited(Some(PersonRows {
            negatives: 2,
            positives: 1,
            negatives_percent: 50,
        }));
        for person in 0..persons {
            let mut rows = RankedRows::default();
            for truth in [0, 1] {
                rows.push(sums.schema.params().statistics.extra.ranked, &row(truth));
            }
            let id = PersonId::new([person; 16]);
            sums.persons.as_mut().unwrap().insert(id, (false, rows));
        }
        finished(sums)
    };
    let step = report(1).1[0];
    assert!(step > 0);
    let expected = [7, 3, 7, 3].map(|rows| rows * step).to_vec();
    assert_eq!(report(7), (7, expected, Some(4)));
}

#[test]
fn a_label_check_stays_valid_when_a_member_was_erased() {
    let mut statistics = Task::example().statistics;
    statistics.releases.truncate(1);
    statistics.slices.truncate(1);
    statistics.extra.missing_views = true;
    statistics.extra.checks_labels = true;
    let mut sums = Sums::new(&statistics, &[]).unwrap();
    sums.fill_with_unlabelled(2);
    // Three members were chosen, of which two are left.
    sums.fill_with_unlabelled(3);
    for _ in 0..3 {
        sums.add_prediction(LabelTable::Unlabelled, &ViewOutcome::default(), Some(0));
    }
    let block = sums.schema.block(Family::Labelling).unwrap();
    let table = block.start..block.start + block.entries();
    let (values, _) = sums.finish().unwrap();
    assert_eq!((values[0], values[table].iter().sum::<u64>()), (3, 3));
}
