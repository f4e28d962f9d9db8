//! Neighbouring datasets on a machine whose other load delays their scoring, each by another time. The delay advances the core's clock.

use proptest::test_runner::TestRunner;

use super::company::{Company, Upload};
use super::{FIELD, Row, Unit, join_with_dataset, rows};

async fn delayed(company: &Company, rows: &[Row], delay_ms: u64) -> Upload {
    let mut company = Box::pin(company.copy()).await;
    company.delay_ms = delay_ms;
    Box::pin(join_with_dataset(&company, rows, false)).await.unwrap();
    let upload = Box::pin(company.upload()).await.unwrap();
    let [planned_ms, sent_ms] = upload.times_ms;
    assert!((planned_ms..=planned_ms + 1_000).contains(&sent_ms), "{upload:?}");
    upload
}

const fn duration_ms(upload: &Upload) -> u64 {
    upload.times_ms[0] - upload.from_ms
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: runs a model on six nodes"]
async fn under_load_the_send_time_shows_only_the_number_of_doublings() {
    let rows = rows(6, &mut TestRunner::deterministic());
    let neighbour = Unit::First.added_to(&rows);
    let company = Box::pin(Company::new(FIELD.0, FIELD.1, false)).await;
    let idle = Box::pin(delayed(&company, &rows, 0)).await;
    let planned_ms = duration_ms(&idle);
    for factor in [2, 4] {
        let without = Box::pin(delayed(&company, &rows, factor * planned_ms * 6 / 10)).await;
        let with = Box::pin(delayed(&company, &neighbour, factor * planned_ms * 9 / 10)).await;
        assert_eq!([&without, &with].map(duration_ms), [factor * planned_ms; 2]);
        assert_eq!(without.sums, idle.sums);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: runs a model on five nodes"]
async fn load_doubles_a_noisy_send_time() {
    let rows = rows(6, &mut TestRunner::deterministic());
    let company = Box::pin(Company::new(FIELD.0, FIELD.1, true)).await;
    for rows in [Unit::First.added_to(&rows), rows] {
        let idle = Box::pin(delayed(&company, &rows, 0)).await;
        // It takes two doublings of any likely draw. The delay is odd, so a time that was counted from its end would not be their result.
        let delay_ms = (3 * duration_ms(&idle)) | 1;
        let loaded = Box::pin(delayed(&company, &rows, delay_ms)).await;
        let found_ms = duration_ms(&loaded);
        assert!(
            found_ms.is_multiple_of(4) && (delay_ms..2 * delay_ms).contains(&found_ms),
            "{loaded:?}"
        );
        assert_eq!((loaded.sums, loaded.used_ms), (idle.sums, idle.used_ms));
    }
}
