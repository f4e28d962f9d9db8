//! Neighbours that serve a refitted model. One training record can change all its responses, so they must not change a report at all.

use fieldmark_api::challenges::Mode;
use fieldmark_api::feedback::EnrolRelease;
use fieldmark_package::refitted::mark;
use fieldmark_prediction::Signature;
use fieldmark_protocol::manifest::Manifest;
use fieldmark_results::traffic::{Feedback, Recorded, Response};
use fieldmark_spool::Keys;
use fieldmark_tensors::{Datatype, Elements, Tensor};
use proptest::test_runner::TestRunner;

use super::company::{Company, MANIFEST, SERIES, Upload};
use super::{FIELD, Row, Unit, check_times, rows};
use crate::home::now_ms;
use crate::http::testing;
use crate::services::traffic::{self, Recordable, Request};

/// What a refitted model predicts for a row; `None` if it fails.
type Weights = fn(&Row) -> Option<&'static str>;

const CORRECT: Weights = |row| Some(row.label);
const ALWAYS_NO: Weights = |_| Some("no");
const FAILS: Weights = |_| None;

/// Stores what a server records of these rows, and then their labels, with a rating of each response.
async fn serve(company: &Company, rows: &[Row], weights: Weights) {
    let release = company.window().task.statistics.releases[0];
    let manifest = mark(&MANIFEST.replace("1.0.0", "1.0.0+refitted"), Some(release)).unwrap();
    let signature = Signature::of(&Manifest::parse(&manifest).unwrap());
    let model = Recordable::new(None, &signature, Some(manifest), None);
    let keys = Keys::new(&company.node.home.dataset_secret);
    let (mut recorded, mut feedback) = (Recorded::default(), Vec::new());
    recorded.models.push(model.model().clone());
    for row in rows {
        let request = Request {
            id: &row.id,
            slice: Some(row.slice),
            at_ms: now_ms(),
            rate_ppm: 1_000_000,
        };
        let input = Tensor {
            name: "x".to_owned(),
            datatype: Datatype::Fp32,
            shape: vec![1, 1],
            elements: Elements::Dense(row.x.parse::<f32>().unwrap().to_le_bytes().to_vec().into()),
        };
        let sample = model.samples(&keys, request, &[input]).remove(0);
        recorded.responses.extend(weights(row).map(|answer| Response {
            id: sample.id,
            answer: answer.to_owned(),
            probabilities: Vec::new(),
        }));
        recorded.samples.push(sample);
        feedback.push(Feedback {
            id: row.id.clone(),
            label: Some(row.label.to_owned()),
            satisfaction: weights(row).map(|answer| f64::from(u8::from(answer == row.label))),
            at_ms: now_ms(),
            ..Feedback::default()
        });
    }
    traffic::record(&company.node, recorded).await.unwrap();
    let outcome = traffic::give(&company.node, feedback).await.unwrap();
    assert_eq!(outcome.accepted, rows.len() as u64);
}

async fn report(company: &Company, mode: Mode, rows: &[Row], weights: Weights) -> Upload {
    let company = Box::pin(company.copy()).await;
    let request = EnrolRelease {
        mode: Some(mode),
        ..EnrolRelease::default()
    };
    testing::enrol(&company.node, SERIES, request).await.unwrap();
    Box::pin(serve(&company, rows, weights)).await;
    testing::report_history(&company.node, SERIES).await.unwrap();
    Box::pin(company.upload()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: runs a model on eight nodes"]
async fn a_refitted_model_changes_nothing_and_its_training_record_only_its_own_term() {
    let company = Box::pin(Company::new(FIELD.0, FIELD.1, false)).await;
    let sensitivity = i128::from(company.window().task.privacy.l2_squared);
    // More than a report takes, so that the model could also change which requests stay.
    let rows = rows(20, &mut TestRunner::default());
    let more = Unit::First.added_to(&rows);
    for mode in [Mode::Isolated, Mode::Trusted] {
        let without = Box::pin(report(&company, mode, &rows, CORRECT)).await;
        assert!(without.sums[0] > 0, "{without:?}");
        for weights in [ALWAYS_NO, FAILS] {
            let other = Box::pin(report(&company, mode, &rows, weights)).await;
            assert_eq!(other.sums, without.sums, "{mode:?} of {rows:?}");
            check_times(&without, &other, "other weights");
        }
        let with = Box::pin(report(&company, mode, &more, ALWAYS_NO)).await;
        check_times(&without, &with, "one more record");
        let moved: i128 = (without.sums.iter().zip(&with.sums))
            .map(|(one, other)| (one - other).pow(2))
            .sum();
        assert!(moved <= sensitivity, "{moved} > {sensitivity}, of {rows:?}");
    }
}
