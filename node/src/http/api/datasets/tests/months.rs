//! Which rows of a later export are recognised by their values.

use super::*;

const TABLE: &str = "label,x,y,plan";
const WITH_IDS: &str = "id,label,x,y,plan";

/// A number below 1,000 that looks random.
fn noise(at: usize, column: u8) -> usize {
    let hash = blake3::hash(format!("{at} {column}").as_bytes());
    usize::from(u16::from_le_bytes([hash.as_bytes()[0], hash.as_bytes()[1]])) % 1_000
}

fn label(at: usize) -> &'static str {
    ["no", "yes"][noise(at, 0) % 2]
}

fn other_label(at: usize) -> &'static str {
    ["yes", "no"][noise(at, 0) % 2]
}

/// The last three digits of its `x` are `at`.
fn labelled(at: usize, label: &str) -> String {
    let x = noise(at, 1) * 1_000 + at;
    format!("{label},{x}.25,{}.5,plan {}", noise(at, 2), noise(at, 3) % 3)
}

pub(super) fn row(at: usize) -> String {
    labelled(at, label(at))
}

fn rows(records: impl IntoIterator<Item = usize>) -> Vec<String> {
    records.into_iter().map(row).collect()
}

fn shuffled(mut rows: Vec<String>) -> Vec<String> {
    let count = rows.len();
    rows.sort_by_cached_key(|row| *blake3::hash(format!("{count} {row}").as_bytes()).as_bytes());
    rows
}

/// What the owner passes.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Asked {
    Nothing,
    NewBudget,
    Statement,
}

impl Ward {
    /// A node without datasets.
    pub(super) fn empty() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let home = Home::create(&folder.path().join("home"), InitOptions::default()).unwrap();
        Self {
            node: testing::start(&Arc::new(home)),
            file: PathBuf::new(),
            folder,
        }
    }

    pub(super) fn write_export(&self, name: &str, header: &str, rows: &[String]) -> PathBuf {
        let path = self.folder.path().join(format!("{name}.csv"));
        fs::write(&path, format!("{header}\n{}\n", rows.join("\n"))).unwrap();
        path
    }

    pub(super) async fn put(
        &self,
        name: &str,
        header: &str,
        rows: &[String],
        asked: Asked,
    ) -> Result<AddedDataset, String> {
        let body = AddDataset {
            path: self.write_export(name, header, rows),
            name: name.into(),
            new_budget: asked != Asked::Nothing,
            distinct_records: asked == Asked::Statement,
            ..AddDataset::default()
        };
        let added = Box::pin(add(self.node.clone(), Json(body))).await;
        added.map(|Json(added)| added).map_err(|failure| failure.message)
    }

    pub(super) async fn read_again(&self, name: &str) -> Result<AddedDataset, String> {
        let asked = Query(RefreshDataset::default());
        let added = Box::pin(refresh::refresh(self.node.clone(), Path(name.into()), asked)).await;
        added.map(|Json(added)| added).map_err(|failure| failure.message)
    }

    /// The number and the label of each record in a dataset's snapshot, sorted.
    fn kept(&self, name: &str) -> Vec<(usize, String)> {
        let data = crate::private_eval::find(&self.node, name).unwrap();
        let file = crate::datasets::open(self.node.home.path(), &data).unwrap();
        let mut kept = Vec::new();
        for record in file.records().unwrap().map(Result::unwrap) {
            let view = record.views.values().next().unwrap();
            let x = view.numbers().map(|numbers| numbers[0].to_string());
            let x = x.as_deref().or(view.text()).unwrap();
            let whole: usize = x.split('.').next().unwrap().parse().unwrap();
            kept.push((whole % 1_000, record.target.to_string()));
        }
        kept.sort_unstable();
        kept
    }

    fn keeps(&self, name: &str, records: std::ops::Range<usize>) -> bool {
        self.kept(name).into_iter().map(|(at, _)| at).eq(records)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn shuffled_cumulative_exports_without_ids_keep_exactly_their_new_rows() {
    let text: fn(usize) -> String = |at| {
        format!(
            "{},{}",
            label(at),
            row(at).split_once(',').unwrap().1.replace(',', " and ")
        )
    };
    for (header, line) in ["label,text", TABLE].into_iter().zip([text, row]) {
        let ward = Ward::empty();
        for (start, asked) in [
            (0, Asked::Nothing),
            (100, Asked::NewBudget),
            (200, Asked::NewBudget),
        ] {
            let export = shuffled((0..start + 100).map(line).collect());
            let added = ward.put("rows", header, &export, asked).await.unwrap();
            assert!(
                !added.known_source && ward.keeps("rows", start..start + 100),
                "{header} {start}"
            );
        }
        let old = Vec::from_iter((0..300).map(line));
        let refusal = ward
            .put("rows", header, &old, Asked::Statement)
            .await
            .unwrap_err();
        assert!(refusal.contains("has had an earlier budget"), "{refusal}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_earlier_row_removes_one_equal_row_whatever_its_label() {
    let ward = Ward::empty();
    ward.put("rows", TABLE, &rows((0..100).chain([0])), Asked::Nothing)
        .await
        .unwrap();
    let mut export = rows((0..110).chain([0; 4]));
    export[1] = labelled(1, other_label(1));
    export.insert(0, labelled(2, other_label(2)));
    ward.put("rows", TABLE, &export, Asked::NewBudget).await.unwrap();
    let mut expected = Vec::from_iter(
        [0; 3]
            .into_iter()
            .chain(100..110)
            .map(|at| (at, label(at).to_owned())),
    );
    expected.insert(3, (2, other_label(2).to_owned()));
    assert_eq!(ward.kept("rows"), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_that_is_not_cumulative_needs_the_statement_and_still_loses_its_old_rows() {
    let ward = Ward::empty();
    ward.put("rows", TABLE, &rows(0..100), Asked::Nothing)
        .await
        .unwrap();
    let changed = Vec::from_iter((0..100).map(|at| row(at).replace(".5,", ".75,")));
    for export in [changed, rows(70..200)] {
        let refusal = ward
            .put("rows", TABLE, &export, Asked::NewBudget)
            .await
            .unwrap_err();
        assert!(refusal.contains("lacks many"), "{refusal}");
    }
    ward.put("rows", TABLE, &rows(70..200), Asked::Statement)
        .await
        .unwrap();
    assert!(ward.keeps("rows", 100..200));
    ward.read_again("rows").await.unwrap();
    assert!(ward.keeps("rows", 100..200));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_statement_renews_old_rows_after_a_string_column_has_changed() {
    let ward = Ward::empty();
    ward.put("rows", TABLE, &rows(0..100), Asked::Nothing)
        .await
        .unwrap();
    let renamed = Vec::from_iter((0..200).map(|at| row(at).replace("plan", "tier")));
    let refusal = ward
        .put("rows", TABLE, &renamed, Asked::Statement)
        .await
        .unwrap_err();
    assert!(refusal.contains("equals an earlier version"), "{refusal}");
    let dropped = Vec::from_iter((0..200).map(|at| row(at).rsplit_once(',').unwrap().0.to_owned()));
    ward.put("rows", "label,x,y", &dropped, Asked::Statement)
        .await
        .unwrap();
    assert!(ward.keeps("rows", 100..200));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_narrow_table_needs_the_statement_and_keeps_every_row() {
    let ward = Ward::empty();
    let line = |at: usize| format!("{},{}.5,{}.5", label(at), noise(at, 1) % 5, noise(at, 2) % 4);
    let [january, february] = [0..200, 200..450].map(|records| Vec::from_iter(records.map(line)));
    ward.put("rows", "label,x,y", &january, Asked::Nothing)
        .await
        .unwrap();
    let refusal = ward
        .put("rows", "label,x,y", &february, Asked::NewBudget)
        .await
        .unwrap_err();
    assert!(refusal.contains("so few possible rows"), "{refusal}");
    let added = ward
        .put("rows", "label,x,y", &february, Asked::Statement)
        .await
        .unwrap();
    assert_eq!(
        (added.dataset.source.as_str(), added.dataset.records),
        ("rows.2", 250)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn reused_ids_are_refused_and_a_few_corrections_cause_a_warning() {
    let ward = Ward::empty();
    let numbered = |rows: Vec<String>| {
        Vec::from_iter(
            rows.iter()
                .zip(1..)
                .map(|(row, id): (_, u32)| format!("{id},{row}")),
        )
    };
    ward.put("rows", WITH_IDS, &numbered(rows(0..100)), Asked::Nothing)
        .await
        .unwrap();
    for (end, asked) in [
        (320, Asked::NewBudget),
        (320, Asked::Statement),
        (280, Asked::NewBudget),
    ] {
        let refusal = ward
            .put("rows", WITH_IDS, &numbered(rows(200..end)), asked)
            .await
            .unwrap_err();
        assert!(refusal.contains("now have other values"), "{refusal}");
        assert!(ward.keeps("rows", 0..100));
    }
    let corrected = numbered(rows((500..510).chain(10..150)));
    let added = ward
        .put("rows", WITH_IDS, &corrected, Asked::NewBudget)
        .await
        .unwrap();
    assert!(
        added.warnings.concat().contains("10 of the 100 ids"),
        "{:?}",
        added.warnings
    );
    assert!(ward.keeps("rows", 100..150));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_few_rows_of_another_dataset_stay_out_even_after_its_removal() {
    let with_id: fn(usize) -> String = |at| format!("c{at},{}", row(at));
    for (header, line) in [WITH_IDS, TABLE].into_iter().zip([with_id, row]) {
        let ward = Ward::empty();
        for (name, records) in [("january", 0..100), ("february", 96..200)] {
            let export = Vec::from_iter(records.map(line));
            let added = ward.put(name, header, &export, Asked::Nothing).await.unwrap();
            assert_eq!(added.dataset.source, name);
            assert!(
                !added.warnings.concat().contains("sum of both budgets"),
                "{:?}",
                added.warnings
            );
        }
        assert!(ward.keeps("february", 100..200), "{header}");
        ward.read_again("january").await.unwrap();
        assert!(ward.keeps("january", 0..100));
        Box::pin(remove(ward.node.clone(), Path("january".into())))
            .await
            .unwrap();
        ward.read_again("february").await.unwrap();
        assert!(ward.keeps("february", 100..200), "{header}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_third_dataset_is_filtered_and_planned_alike_whether_or_not_the_second_lost_a_row() {
    let mut planned = Vec::new();
    for start in [99, 100] {
        let ward = Ward::empty();
        for (name, records) in [("january", 0..100), ("february", start..200)] {
            let export = rows(records);
            ward.put(name, TABLE, &export, Asked::Nothing).await.unwrap();
        }
        // The entries of the second outlast its snapshot.
        let february = crate::private_eval::find(&ward.node, "february").unwrap();
        fs::remove_file(snapshots::path(ward.node.home.path(), &february).unwrap()).unwrap();
        let export = rows(198..300);
        let march = ward.put("march", TABLE, &export, Asked::Nothing).await.unwrap();
        assert!(ward.keeps("march", 200..300), "{start}");
        planned.push(march.dataset.compared_rows_max.unwrap());

        ward.write_export("february", TABLE, &rows(98..200));
        ward.read_again("february").await.unwrap();
        assert!(ward.keeps("february", 100..200), "{start}");
    }
    assert_eq!(planned[0], planned[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn with_ids_an_equal_row_of_another_dataset_is_another_record() {
    let ward = Ward::empty();
    let export = |prefix: &str, records: std::ops::Range<usize>| {
        Vec::from_iter(records.map(|at| format!("{prefix}{at},{}", row(at))))
    };
    ward.put("january", WITH_IDS, &export("c", 0..100), Asked::Nothing)
        .await
        .unwrap();
    let added = ward
        .put("february", WITH_IDS, &export("d", 98..200), Asked::Nothing)
        .await
        .unwrap();
    assert!(ward.keeps("february", 98..200));
    assert!(
        added.warnings.concat().contains("sum of both budgets"),
        "{:?}",
        added.warnings
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn one_record_of_cumulative_exports_changes_one_snapshot_by_itself() {
    // Every third record is a duplicate of one of the first five.
    let values = |record: usize| {
        if record.is_multiple_of(3) {
            noise(record, 4) % 5
        } else {
            record
        }
    };
    let mut histories = Vec::new();
    for removed in [None, Some(3), Some(63), Some(64)] {
        let ward = Ward::empty();
        let mut snapshots = Vec::new();
        for (end, asked) in [
            (60, Asked::Nothing),
            (120, Asked::NewBudget),
            (180, Asked::NewBudget),
        ] {
            let records = (0..end).filter(|record| Some(*record) != removed);
            ward.put("rows", TABLE, &shuffled(rows(records.map(values))), asked)
                .await
                .unwrap();
            snapshots.push(ward.kept("rows"));
        }
        if let Some(record) = removed {
            snapshots[record / 60].push((values(record), label(values(record)).to_owned()));
            snapshots[record / 60].sort_unstable();
        }
        histories.push(snapshots);
    }
    assert!(histories[0].iter().all(|snapshot| snapshot.len() == 60));
    assert!(histories.iter().all(|one| *one == histories[0]));
}
