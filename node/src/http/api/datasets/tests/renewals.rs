//! Which records the snapshot of a later generation has.

use super::*;

fn renewing() -> RefreshDataset {
    RefreshDataset {
        new_budget: true,
        ..RefreshDataset::default()
    }
}

impl Ward {
    /// Overwrites the file with these records, and refreshes the dataset.
    async fn export(
        &self,
        records: std::ops::Range<usize>,
        asked: RefreshDataset,
    ) -> JsonResult<AddedDataset> {
        let whole = table(records.end);
        let (header, rows) = (whole.lines().take(1), whole.lines().skip(1 + records.start));
        fs::write(&self.file, Vec::from_iter(header.chain(rows)).join("\n") + "\n").unwrap();
        Box::pin(self.refresh(asked)).await
    }

    fn has(&self, source: &str, records: std::ops::Range<usize>) -> bool {
        let data = self.data();
        let file = crate::datasets::open(self.node.home.path(), &data).unwrap();
        let ids = Vec::from_iter(file.records().unwrap().map(|record| record.unwrap().record_id));
        let is_counted = data.records == ids.len() as u64 && data.slice_records == [data.records];
        data.source == source && is_counted && ids == Vec::from_iter(records.map(|at| format!("r{at}")))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_id_enters_two_generations() {
    let ward = Ward::new(false).await;
    let refused = Box::pin(ward.export(5..20, renewing())).await.unwrap_err();
    assert!(refused.message.contains("no id that is new"), "{refused:?}");
    assert!(ward.has("visits", 0..20));

    let asked = RefreshDataset {
        epsilon: Some(6.0),
        ..renewing()
    };
    Box::pin(ward.export(10..30, asked)).await.unwrap();
    assert!(ward.has("visits.2", 20..30));
    // A plain refresh keeps the filter, also for records that return.
    Box::pin(ward.export(0..35, RefreshDataset::default()))
        .await
        .unwrap();
    assert!(ward.has("visits.2", 20..35));
    assert_eq!(ward.snapshots().len(), 1);

    // The ids of a refused version stay new.
    let other_delta = RefreshDataset {
        delta: Some(1e-3),
        ..renewing()
    };
    Box::pin(ward.export(0..50, other_delta)).await.unwrap_err();
    let Json(added) = Box::pin(ward.export(0..50, renewing())).await.unwrap();
    assert!(ward.has("visits.3", 35..50) && added.epsilon == 6.0 && !added.known_source);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_file_of_a_later_generation_is_never_read_whole() {
    let ward = Ward::new(false).await;
    Box::pin(ward.export(0..30, renewing())).await.unwrap();
    let reading = crate::datasets::reading(&ward.data());
    fieldmark_node_data::open_with(&ward.file, &reading).unwrap_err();
    fieldmark_node_data::open_with(&ward.file, &reading.fresh()).unwrap();

    fs::remove_file(ward.snapshots().remove(0)).unwrap();
    assert!(
        ward.check()
            .await
            .unwrap_err()
            .message
            .contains("data refresh visits")
    );
    Box::pin(ward.refresh(RefreshDataset::default())).await.unwrap();
    assert!(ward.has("visits.2", 20..30));

    Box::pin(remove(ward.node.clone(), Path("visits".into())))
        .await
        .unwrap();
    for in_place in [true, false] {
        let body = AddDataset {
            path: ward.file.clone(),
            name: "visits".into(),
            in_place: Some(in_place),
            ..AddDataset::default()
        };
        assert_eq!(
            Box::pin(add(ward.node.clone(), Json(body))).await.is_err(),
            in_place
        );
    }
    assert!(ward.has("visits.2", 20..30));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_later_generation_that_did_not_train_a_model_is_scored_whole() {
    let ward = Ward::new(false).await;
    Box::pin(ward.export(0..30, renewing())).await.unwrap();
    let applies = |trained: &str, source: &str| {
        let split = crate::datasets::held_out::Split {
            release: RecordId::new([1; 32]),
            datasets: ["visits".to_owned()].into(),
            sources: [trained.to_owned()].into(),
            versions: Default::default(),
            keys: [crate::datasets::held_out::Key::Inputs].into(),
            is_improvement: true,
        };
        split.applies_to(&ward.node.store, source).unwrap()
    };
    assert!(!applies("visits", "visits.2"));
    assert!(applies("visits.2", "visits.2") && applies("", "visits.2"));
    assert!(applies("other", "visits") && applies("visits", "other"));
}
