//! The life of a snapshot on a node without a network.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use fieldmark_api::datasets::RefreshDataset;
use fieldmark_node_core::privacy::datasets::Pinned;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::Task;

use super::*;
use crate::home::{Home, InitOptions};
use crate::http::extract::Query;
use crate::http::testing;

mod months;
mod publishing;
mod renewals;
mod units;

/// A node with the dataset `visits`, of 20 records.
struct Ward {
    node: NodeHandle,
    file: PathBuf,
    folder: tempfile::TempDir,
}

fn table(rows: usize) -> String {
    let rows = Vec::from_iter((0..rows).map(|at| format!("r{at},{},{at}.5\n", ["no", "yes"][at % 2])));
    format!("id,label,age\n{}", rows.concat())
}

impl Ward {
    async fn new(in_place: bool) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let home = Home::create(&folder.path().join("home"), InitOptions::default()).unwrap();
        let node = testing::start(&Arc::new(home));
        let file = folder.path().join("visits.csv");
        fs::write(&file, table(20)).unwrap();
        let body = AddDataset {
            path: file.clone(),
            name: "visits".into(),
            in_place: Some(in_place),
            ..AddDataset::default()
        };
        Box::pin(add(node.clone(), Json(body))).await.unwrap();
        Self { node, file, folder }
    }

    fn data(&self) -> Dataset {
        crate::private_eval::find(&self.node, "visits").unwrap()
    }

    fn records(&self) -> usize {
        let file = crate::datasets::open(self.node.home.path(), &self.data()).unwrap();
        file.records().unwrap().flatten().count()
    }

    fn snapshots(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.node.home.path().join("snapshots"))
            .into_iter()
            .flatten();
        entries.map(|entry| entry.unwrap().path()).collect()
    }

    fn pinned(&self) -> Pinned {
        let data = self.data();
        Pinned {
            name: data.name,
            source: data.source,
            version: data.version,
            split: None,
            charged: None,
            label_map: Default::default(),
        }
    }

    async fn refresh(&self, asked: RefreshDataset) -> JsonResult<AddedDataset> {
        let path = Path("visits".into());
        Box::pin(refresh::refresh(self.node.clone(), path, Query(asked))).await
    }

    /// The check before a charge.
    async fn check(&self) -> Result<(), CommandError> {
        availability::check(&self.node, &self.pinned()).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_spending_finds_its_persons_in_the_snapshot_after_the_file_was_overwritten() {
    let ward = Ward::new(false).await;
    fs::write(&ward.file, table(3)).unwrap();
    let roster =
        |column: &str| crate::http::api::populations::earlier_roster(&ward.node, &ward.data(), column);
    assert!(roster("patient").is_none());
    let mut found = BTreeMap::new();
    crate::datasets::sample::in_chunks(&roster("age").unwrap(), |persons| {
        found.extend(persons.into_iter().map(|person| (person.id, person.count)));
        Ok(())
    })
    .unwrap();
    let key = fieldmark_node_data::PersonKey::new(&ward.node.home.dataset_secret);
    let expected = (0..20).map(|at| (key.person(&format!("{at}.5")).unwrap(), 1_u64));
    assert_eq!(found, BTreeMap::from_iter(expected));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_evaluation_counts_as_lost_data_only_if_its_version_is_gone() {
    for in_place in [false, true] {
        let ward = Ward::new(in_place).await;
        let (pinned, error) = (ward.pinned(), CommandError::new("invalid", "failed"));
        assert!(!availability::recover(&ward.node, &pinned, &error).await.unwrap());
        fs::write(&ward.file, table(21)).unwrap();
        let outcome = availability::recover(&ward.node, &pinned, &error).await;
        assert_eq!(outcome.is_err(), in_place);
        Box::pin(ward.refresh(RefreshDataset::default())).await.unwrap();
        availability::recover(&ward.node, &pinned, &error)
            .await
            .unwrap_err();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_outlives_its_file_moves_with_its_directory_and_is_erased_on_removal() {
    let ward = Ward::new(false).await;
    fs::remove_file(&ward.file).unwrap();
    ward.check().await.unwrap();
    assert_eq!(ward.records(), 20);
    assert_eq!(list(ward.node.clone()).await.unwrap().0.changed, ["visits"]);
    assert!(
        ward.data()
            .schema
            .iter()
            .any(|column| column.name == "age" && column.kind == "number")
    );

    let [here, there] = [ward.node.home.path(), ward.folder.path()].map(|home| home.join("snapshots"));
    fs::rename(&here, &there).unwrap();
    crate::datasets::open(ward.folder.path(), &ward.data()).unwrap();
    fs::rename(&there, &here).unwrap();

    fs::write(here.join("orphan"), "rows").unwrap();
    Box::pin(remove(ward.node.clone(), Path("visits".into())))
        .await
        .unwrap();
    assert!(ward.snapshots().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_snapshot_is_rebuilt_only_from_its_own_version() {
    let ward = Ward::new(false).await;
    let snapshot = ward.snapshots().remove(0);
    let mut bytes = fs::read(&snapshot).unwrap();
    bytes[100] ^= 1;
    fs::write(&snapshot, &bytes).unwrap();
    ward.check().await.unwrap();
    assert_ne!(fs::read(&snapshot).unwrap(), bytes);

    fs::remove_file(&snapshot).unwrap();
    fs::write(&ward.file, table(10)).unwrap();
    assert!(
        ward.check()
            .await
            .unwrap_err()
            .message
            .contains("data refresh visits")
    );
    let Json(added) = Box::pin(ward.refresh(RefreshDataset::default())).await.unwrap();
    assert!(added.warnings.concat().contains("10 records instead of 20"));
    assert_eq!(ward.records(), 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn data_in_place_is_not_copied_and_is_refused_before_the_charge_once_it_has_changed() {
    let ward = Ward::new(true).await;
    assert!(ward.snapshots().is_empty());
    fs::write(&ward.file, table(21)).unwrap();
    assert_eq!(ward.check().await.unwrap_err().code, "conflict");
    fs::remove_file(&ward.file).unwrap();
    ward.check().await.unwrap_err();
    fs::write(&ward.file, table(20)).unwrap();
    ward.check().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_automatic_refresh_keeps_the_snapshot_unless_the_file_is_whole_and_costs_no_more() {
    let ward = Ward::new(false).await;
    let task = Task::example().with_statistics(&[RecordId::new([1; 32])], &["clean"], 30);
    for (content, is_settled, records) in [
        (String::new(), true, 20),
        (table(10), true, 20),
        (table(31), true, 20),
        (table(25).replace("age", "weight"), true, 20),
        (table(25), false, 20),
        (table(26), true, 26),
    ] {
        let earlier = fingerprint::of(&ward.file);
        fs::write(&ward.file, &content).unwrap();
        let seen = if is_settled {
            fingerprint::of(&ward.file)
        } else {
            earlier
        };
        let outcome = Box::pin(refresh::unattended(&ward.node, &task, &ward.data(), seen)).await;
        assert_eq!(
            (ward.records(), ward.snapshots().len()),
            (records, 1),
            "{outcome:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_followed_window_waits_for_a_refresh_even_if_the_file_is_unchanged() {
    let ward = Ward::new(false).await;
    let (data, started) = (ward.data(), tokio::time::Instant::now());
    Box::pin(refresh::padded(&ward.node, &Task::example(), &data)).await;
    assert!(started.elapsed() >= refresh::SETTLING + crate::datasets::timing::refresh(&data.declaration()));
    assert_eq!(ward.data(), data);
}

#[tokio::test(flavor = "multi_thread")]
async fn later_versions_stay_in_place_until_a_snapshot_is_requested() {
    let ward = Ward::new(true).await;
    for (in_place, snapshots) in [(None, 0), (Some(false), 1), (None, 1), (Some(true), 0)] {
        let body = AddDataset {
            path: ward.file.clone(),
            name: "visits".into(),
            in_place,
            ..AddDataset::default()
        };
        let Json(added) = Box::pin(add(ward.node.clone(), Json(body))).await.unwrap();
        assert_eq!(
            (ward.snapshots().len(), added.dataset.in_place),
            (snapshots, snapshots == 0)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_json_copy_with_new_ids_and_keys_outside_its_contract_shares_the_budget() {
    use fieldmark_protocol::task::{Contract, ContractColumn};

    let ward = Ward::new(false).await;
    let contract = Contract {
        columns: vec![ContractColumn {
            name: "fee".into(),
            ..ContractColumn::default()
        }],
        ..Contract::default()
    };
    for (name, first_id, options, end) in [
        ("payments", 100, ReadOptions::default(), ""),
        ("copy", 500, ReadOptions::default().under(&contract), "{invalid"),
    ] {
        let lines = Vec::from_iter((0..20).map(|at| {
            let (id, label) = (first_id + at, at % 2);
            format!(r#"{{"id": {id}, "total": {at}.75, "fee": {at}.25, "label": {label}}}"#)
        }));
        let path = ward.folder.path().join(format!("{name}.jsonl"));
        fs::write(&path, format!("{}\n{end}", lines.join("\n"))).unwrap();
        let reading = serde_json::from_value(serde_json::to_value(options).unwrap()).unwrap();
        let body = AddDataset {
            path,
            name: name.into(),
            reading,
            ..AddDataset::default()
        };
        let Json(added) = Box::pin(add(ward.node.clone(), Json(body))).await.unwrap();
        assert_eq!(added.dataset.source, "payments");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_version_is_not_read_during_a_trial() {
    let ward = Ward::new(false).await;
    let batch = fieldmark_protocol::aggregation::BatchId {
        task: RecordId::new([1; 32]),
        window: 0,
    };
    let trial = crate::services::turns::Trial::begin(&ward.node, batch).await;
    fs::write(&ward.file, table(25)).unwrap();
    let body = AddDataset {
        path: ward.file.clone(),
        name: "visits".into(),
        ..AddDataset::default()
    };
    let mut added = Box::pin(add(ward.node.clone(), Json(body)));
    let mut refreshed = Box::pin(ward.refresh(RefreshDataset::default()));
    let either = futures::future::select(&mut added, &mut refreshed);
    let waited = tokio::time::timeout(std::time::Duration::from_secs(1), either).await;
    assert!(waited.is_err() && ward.records() == 20);
    drop(refreshed);
    trial.end(&ward.node).await;
    added.await.unwrap();
    assert_eq!(ward.records(), 25);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_public_table_is_accepted_if_only_its_numeric_columns_coincide_with_private_rows() {
    use rand_core::{Rng as _, SeedableRng as _};

    let ward = Ward::new(false).await;
    let rows = |seed: u64, count: usize| {
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(seed);
        Vec::from_iter((0..count).map(|_| {
            let [years, children, city, job, label] =
                [60, 4, 20, 20, 2].map(|levels| random.next_u32() % levels);
            format!("{years},{children},city-{city},job-{job},{label}")
        }))
    };
    let write = |name: &str, first_id: usize, rows: &[String]| {
        let path = ward.folder.path().join(format!("{name}.csv"));
        let lines = Vec::from_iter((first_id..).zip(rows).map(|(id, row)| format!("r{id},{row}\n")));
        fs::write(
            &path,
            format!("id,years,children,city,job,label\n{}", lines.concat()),
        )
        .unwrap();
        path
    };
    let source_of = |rows: &[String]| {
        let file = fieldmark_node_data::open(write("public", 50_000, rows)).unwrap();
        disclosure::source_of_file(&ward.node.store, &ward.node.home, &file).unwrap()
    };
    let private = rows(1, 600);
    let body = AddDataset {
        path: write("customers", 1_000, &private),
        name: "customers".into(),
        ..AddDataset::default()
    };
    Box::pin(add(ward.node.clone(), Json(body))).await.unwrap();
    // There are only 240 pairs of numbers, so most rows of an independent sample have those of a customer.
    assert_eq!(source_of(&rows(2, 300)), None);
    assert_eq!(source_of(&private[100..140]).as_deref(), Some("customers"));
    Box::pin(remove(ward.node.clone(), Path("customers".into())))
        .await
        .unwrap();
    assert_eq!(source_of(&private[100..140]).as_deref(), Some("customers"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_result_states_that_its_snapshot_is_outdated() {
    let ward = Ward::new(false).await;
    let sample = || fingerprint::describe(ward.node.home.path(), &ward.data());
    assert!(sample().snapshot_ms.is_some() && sample().warnings.is_empty());
    fs::write(&ward.file, table(30)).unwrap();
    assert_eq!(sample().warnings[0].code, "outdated-snapshot");
    fs::remove_file(&ward.file).unwrap();
    assert!(sample().warnings.is_empty() && sample().notes[0].contains("no longer exists"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refresh_reads_columns_in_their_registered_order() {
    for in_place in [false, true] {
        let ward = Ward::new(in_place).await;
        let write = |header: &str, row: &str| {
            let rows = (100..200).map(|at| {
                row.replace('#', &at.to_string())
                    .replace('?', ["no", "yes"][at % 2])
            });
            fs::write(
                &ward.file,
                format!("{header}\n{}", Vec::from_iter(rows).join("\n")),
            )
            .unwrap();
        };
        let register = |name: &str| {
            let body = AddDataset {
                path: ward.file.clone(),
                name: name.into(),
                ..AddDataset::default()
            };
            Box::pin(add(ward.node.clone(), Json(body)))
        };
        let refreshed = || Box::pin(ward.refresh(RefreshDataset::default()));
        let views = || {
            let file = crate::datasets::open(ward.node.home.path(), &ward.data()).unwrap();
            Vec::from_iter(file.records().unwrap().map(|record| record.unwrap().views))
        };
        write("id,age,dose,label", "r#,#.5,7#,?");
        register("visits").await.unwrap();
        let before = ward.data();
        let expected = views();

        write("label,dose,id,age", "?,7#,r#,#.5");
        refreshed().await.unwrap();
        assert_eq!(views(), expected);
        assert_eq!(ward.data().source, before.source);
        // A join can register the file again.
        register("visits").await.unwrap();
        assert_eq!(views(), expected);

        write("id,age,dose,label", "r#,#.5,7#,?");
        refreshed().await.unwrap();
        assert!(crate::services::refresh::is_same(&before, &ward.data()));

        // Records that only a reordered file has had get no second budget, even with other ids.
        write("label,dose,id,age", "?,9#,s#,#.25");
        refreshed().await.unwrap();
        write("label,dose,id,age", "?,9#,t#,#.25");
        assert_eq!(register("copy").await.unwrap().0.dataset.source, before.source);
    }
}
