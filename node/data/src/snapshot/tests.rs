//! Snapshots against their sources, their golden bytes, and damage.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use crate::{
    CorruptionRule, DataError, DatasetFile, Fields, ReadOptions, RecordSet, SliceRule, TableFile, TargetKind,
    as_written, open_with,
};

/// A snapshot of [`GOLDEN_SOURCE`], assembled from the description of the format.
const GOLDEN: &[u8] = include_bytes!("format-1.bin");
const GOLDEN_SOURCE: &str = "id,zip,city,label\na,01067,Kiel,yes\n";
const SECRET: [u8; 32] = [7; 32];

/// Everything that callers can read of a dataset. It is compared as text, because NaN equals nothing.
fn observed(open: impl Fn() -> DatasetFile) -> Vec<String> {
    let file = open();
    let mut persons = Vec::new();
    let roster = file.roster(&SECRET).unwrap();
    roster
        .each(|person| {
            persons.push(person);
            Ok::<(), DataError>(())
        })
        .unwrap();
    let only = RecordSet::of_persons([persons[0].records.clone()]);
    let columns = [file.summary().columns.clone(), file.attributes().unwrap()].concat();
    let mut lines = vec![
        format!(
            "{:?}",
            (file.path(), file.summary(), file.profile(), file.reading())
        ),
        format!(
            "{:?}",
            (
                file.schema().unwrap(),
                file.unlabelled(),
                file.annotated_types(),
                persons
            )
        ),
    ];
    for file in [file, open().with_spellings(&columns), open().restricted_to(only)] {
        let fields = file
            .summary()
            .target
            .kind()
            .is_none()
            .then(|| Fields::of(&file).unwrap());
        let (mut records, mut chunk) = (file.records_with(&SECRET).unwrap(), Vec::new());
        for at in 0.. {
            // Every record but the first overwrites the one before.
            let Some(source) = records.read_into(&mut chunk, 0).unwrap() else {
                break;
            };
            let cells = Vec::from_iter(
                source
                    .views
                    .keys()
                    .map(|slice| fields.as_ref()?.get(at, source, slice)),
            );
            lines.push(format!("{source:?} {cells:?}"));
        }
    }
    lines
}

/// Copies a file to a snapshot, removes both, and checks that the open snapshot reads as the file did.
pub(crate) fn check_copy(path: &Path, options: &ReadOptions) -> DatasetFile {
    let open = || open_with(path, options).unwrap();
    let expected = observed(open);
    let to = path.with_extension("snapshot");
    let snapshot = open().write_snapshot(&to).unwrap();
    assert_eq!(to.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    fs::remove_file(path).unwrap();
    fs::remove_file(to).unwrap();
    snapshot.verify().unwrap();
    assert_eq!(observed(|| snapshot.again().unwrap()), expected);
    snapshot
}

fn copied(name: &str, content: &str, options: &ReadOptions) -> DatasetFile {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(name);
    fs::write(&path, content).unwrap();
    check_copy(&path, options)
}

#[test]
fn a_snapshot_reads_as_its_source_did_after_that_is_gone() {
    let mut table = ReadOptions {
        person: Some("kunde".into()),
        by_row: true,
        fill: Some(f64::NAN),
        ..ReadOptions::default()
    };
    table.mapping.columns.insert("betrag".into(), "amount".into());
    table.mapping.labels.insert("1".into(), "fraud".into());
    let content = "kunde;zip;betrag;day;label\n007;01067;1,50;20.12.2026;1\nb;NA;2;;0\n007;24103;;21.12.2026;0\nc;1;1;;\n";
    let schema = copied("a.csv", content, &table).schema().unwrap();
    assert_eq!(
        Vec::from_iter(schema.iter().map(ToString::to_string)).join(", "),
        "kunde (person), zip (number), amount (number), day (date), label (label)"
    );

    let texts = ReadOptions {
        slices: vec![SliceRule {
            slice: "x".into(),
            condition: "site == 'x'".into(),
        }],
        corruptions: vec![CorruptionRule {
            slice: "typos".into(),
            operator: "typos".into(),
            severity: 5,
        }],
        ..ReadOptions::default()
    };
    let scattered = "id,slice,text,label,site\nb,de,Wo ist es,post,x\na,clean,my card,card,y\nb,clean,where is it,post,x\n";
    copied("a.csv", scattered, &texts);
    copied(
        "a.conll",
        "Bo B-PER\nLi I-PER\nran O\n\nRome B-LOC\n",
        &ReadOptions::default(),
    );

    let rows = (0..40).map(|at| format!("{at},{},a\n", "x".repeat(10_000 + at)));
    let several_blocks = format!("id,text,label\n{}", String::from_iter(rows));
    copied("a.csv", &several_blocks, &ReadOptions::default());
}

#[test]
fn prompts_get_the_cells_of_the_file() {
    let json = r#"{"id": 1, "text": " padded ", "choices": ["a", {"b": 2}], "hard": true, "n": -1.5, "note": "", "label": "a"}"#;
    let dir = tempfile::tempdir().unwrap();
    for (name, content) in [
        ("a.jsonl", json),
        ("a.csv", "id,text,n,label\n1, padded ,01,a\n2,NA,,b\n"),
    ] {
        for target in [TargetKind::Class, TargetKind::Text, TargetKind::None] {
            let options = ReadOptions {
                target,
                ..ReadOptions::default()
            };
            let path = dir.path().join(name);
            fs::write(&path, content).unwrap();
            let expected = TableFile::new(&path, &options).load().unwrap();
            let found = check_copy(&path, &options).load().unwrap();
            assert_eq!((found.names, found.rows), (expected.names, expected.rows));
        }
    }
}

#[test]
fn format_1_is_written_and_read() {
    let dir = tempfile::tempdir().unwrap();
    let [source, to] = ["a.csv", "a.snapshot"].map(|name| dir.path().join(name));
    fs::write(&source, GOLDEN_SOURCE).unwrap();
    crate::open(&source).unwrap().write_snapshot(&to).unwrap();
    // The header has the source's path and the wording of notes.
    let header = usize::try_from(u64::from_le_bytes(*GOLDEN.last_chunk().unwrap())).unwrap();
    assert_eq!(fs::read(&to).unwrap()[..header], GOLDEN[..header]);

    fs::write(&to, GOLDEN).unwrap();
    let file = DatasetFile::open_snapshot(&to)
        .unwrap()
        .with_spellings(&["zip".to_owned()]);
    let record = file.records().unwrap().next().unwrap().unwrap();
    assert_eq!(record.target.class(), Some("yes"));
    assert_eq!(record.attributes["city"], "Kiel");
    assert_eq!(as_written(&record.attributes, "zip", "1067"), "01067");
}

#[test]
fn every_changed_or_missing_byte_is_noticed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.snapshot");
    let open = || DatasetFile::open_snapshot(&path);
    assert!(
        open()
            .unwrap_err()
            .to_string()
            .contains("it is missing; add the dataset again")
    );
    for at in 0..GOLDEN.len() {
        let mut changed = GOLDEN.to_vec();
        changed[at] ^= 0x81;
        for bytes in [changed.as_slice(), &GOLDEN[..at]] {
            fs::write(&path, bytes).unwrap();
            assert!(
                matches!(
                    open().and_then(|file| file.verify()),
                    Err(DataError::Snapshot { .. })
                ),
                "{at}"
            );
            assert!(open().and_then(|file| file.load()).is_err(), "{at}");
            fs::remove_file(&path).unwrap();
        }
    }
}

#[test]
fn a_source_that_changed_after_its_check_leaves_no_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let source = dir.path().join("a.csv");
    fs::write(&source, GOLDEN_SOURCE).unwrap();
    let file = crate::open(&source).unwrap();
    file.verify().unwrap();
    fs::write(&source, GOLDEN_SOURCE.replace("yes", "no")).unwrap();
    assert!(matches!(file.verify(), Err(DataError::Changed { .. })));
    let written = file.write_snapshot(&dir.path().join("a.snapshot"));
    assert!(matches!(written, Err(DataError::Changed { .. })));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}
