//! One record or person changes only its own terms of a label check's tally.

use std::sync::Arc;

use fieldmark_api::challenges::Mode;
use fieldmark_api::persons::DatasetPersons;
use fieldmark_fl::label_check::Tally;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_data::{ReadOptions, open_with};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::Task;

use super::{Lone, TRIGGER, fails_on_it, input};
use crate::http::testing;
use crate::private_eval::conformance::question;
use crate::private_eval::contained::FAULTY_LABEL;
use crate::private_eval::label_check::labels::Labels;
use crate::private_eval::label_check::sample::Tests;

/// The models run because of the declared bound, however few persons there are.
const PERSONS: u64 = 5;
const DECLARED: u64 = 230;
const LABELS: &str = "labels = ['no', 'yes']";

/// Persons of one row each, whose labels a model of the sign gets wrong, and one more with these rows of `label,x0`.
fn table(lone: &Lone, rows: &[&str]) -> Dataset {
    let usual = (0..PERSONS).map(|at| format!("p{at},no,1.{at:03}\n"));
    let further = rows.iter().map(|row| format!("further,{row}\n"));
    let text = format!("patient,label,x0\n{}", String::from_iter(usual.chain(further)));
    let path = lone
        .folder
        .path()
        .join(format!("{}.csv", blake3::hash(text.as_bytes())));
    std::fs::write(&path, text).unwrap();
    let options = ReadOptions {
        person: Some("patient".to_owned()),
        by_row: true,
        ..ReadOptions::default()
    };
    Dataset {
        persons: Some(DatasetPersons {
            persons_max: DECLARED,
            rows_max: 1_000,
            ..DatasetPersons::default()
        }),
        ..testing::note(&open_with(&path, &options).unwrap())
    }
}

/// The labelled and usable persons, and the model's predictions and correct ones.
async fn counts(lone: &Lone, model: RecordId, rows: &[&str]) -> [u64; 4] {
    let data = table(lone, rows);
    let task = Task::example()
        .with_statistics(&[model], &["clean"], 1_000)
        .with_window(0, 3_600_000);
    let file = crate::private_eval::file(&lone.node, &data).await.unwrap();
    let decoder = question(&task)
        .decoder(&lone.node.runners.signature(model).unwrap())
        .unwrap();
    let tests = Tests {
        labels: Arc::new(Labels {
            task,
            campaign: None,
            series: model,
            data,
            options: file.reading().clone(),
            decoders: vec![decoder],
        }),
        file,
        sigma_squared: 150,
        counted: None,
        classes: Ok(2),
    };
    let measured = Box::pin(tests.measure(&lone.node, Mode::Trusted)).await.unwrap();
    assert_eq!(measured.skipped, None);
    let Tally {
        labelled,
        usable,
        sample,
        ..
    } = measured.tally;
    let predictions = sample.unwrap().models[0];
    [labelled, usable, predictions.count, predictions.correct]
}

/// Checks what each further person adds to [`counts`].
async fn check(lone: &Lone, model: RecordId, cases: &[(&[&str], [u64; 4])]) {
    assert_eq!(
        Box::pin(counts(lone, model, &[])).await,
        [PERSONS, PERSONS, PERSONS, 0]
    );
    for (rows, [labelled, usable, predicted, correct]) in cases {
        let expected = [
            PERSONS + labelled,
            PERSONS + usable,
            PERSONS + predicted,
            *correct,
        ];
        assert_eq!(Box::pin(counts(lone, model, rows)).await, expected, "{}", rows[0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: a trial for each dataset"]
async fn a_person_adds_at_most_one_to_each_count_of_a_label_check() {
    let lone = Lone::start();
    let rest = format!(
        "{LABELS}\n{}\n[[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n",
        input(1)
    );
    let model = lone
        .publish(("onnx", "model.onnx", &fails_on_it(TRIGGER)), &rest)
        .await;
    let many = [["yes,2.5"; 250], ["maybe,2.5"; 250]].concat();
    let faulty = format!("{FAULTY_LABEL},1.5");
    let cases: [(&[&str], [u64; 4]); 4] = [
        (&many, [1, 1, 1, 1]),
        (&["maybe,1.5"], [1, 0, 0, 0]),
        (&["yes,7"], [1, 1, 0, 0]),
        (&[faulty.as_str()], [0, 0, 0, 0]),
    ];
    check(&lone, model, &cases).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: a trial for each dataset"]
async fn a_record_that_crashes_or_stalls_a_model_removes_only_its_own_prediction() {
    let lone = Lone::start();
    let model = lone
        .python(
            "[-x, x]",
            LABELS,
            "datatype = 'FP64'\nshape = [-1, 2]\nrole = 'logits'",
        )
        .await;
    let failed = [1, 1, 0, 0];
    let cases: [(&[&str], [u64; 4]); 3] = [(&["yes,7"], failed), (&["yes,8"], failed), (&["yes,9"], failed)];
    check(&lone, model, &cases).await;
}
