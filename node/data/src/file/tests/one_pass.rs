//! Surveying and checking in one pass, and replaying the parsed rows, give what separate passes give.

use super::*;

/// Everything that is reported about a file, and its records, as text because NaN equals nothing.
fn outcome(file: Result<DatasetFile, DataError>) -> Result<[String; 2], String> {
    let file = file.map_err(|error| error.to_string())?;
    let report = format!("{:?} {:?} {:?}", file.summary(), file.profile(), file.reading());
    let records = Vec::from_iter(file.records().unwrap().map(Result::unwrap));
    Ok([report, format!("{records:?}")])
}

/// Surveys the whole file first, and parses it again for its records.
fn in_separate_passes(path: &Path, options: &ReadOptions) -> Result<DatasetFile, DataError> {
    let mut file = crate::open_with(path, &format::completed(path, options)?)?;
    file.scanned.copy = None;
    Ok(file)
}

#[test]
#[ignore = "slow: many runs or records"]
fn rows_after_the_first_decide_as_in_a_separate_survey() {
    // The first rows, then the later rows and how many there are. `#` is the row's number.
    let (usual, many) = ("#;1;#;0.5;7;Kiel", START_ROWS + 100);
    let cases = [
        (usual, usual, 9),
        (usual, "#;1.0;#;0.5;7;Kiel", 1),
        (usual, "#;+;#;0.5;7;Kiel", 1),
        (usual, "#;1;0;0.5;7;Kiel", 1),
        (usual, "#;1;#;0,5;7;Kiel", 1),
        (usual, "#;1;#;0,5;7;Kiel", many),
        (usual, "#;1;#;1,234;-7;Kiel", 9),
        (usual, "#;1;#;word;7;Kiel", 1),
        (usual, "#;1;#;word;7;Kiel", many),
        (usual, "#;1;#;NA;7;Kiel", 1),
        (usual, "#;1;#;0.5;7;3.5", many),
        (usual, "#;l#;#;0.5;7;Kiel", many),
        (usual, "#;1;#;0.5", 1),
        (usual, "#;1;#;0.5;7;\"Kiel", 1),
        (usual, "total;;;0,5;7;", 1),
        (usual, "0;1;#;0.5;7;Kiel", 1),
        ("#;1;#;5;7;Kiel", "#;1;#;0,5;7;Kiel", 1),
        ("#;1;#;5;7;Kiel", "#;1;#;1.234;7;Kiel", 1),
        ("#;1;#;1.234;7;Kiel", "#;1;#;0,5;7;Kiel", 1),
        ("#;1;#;0.5;;01/02/2026", "#;1;#;0.5;7;13/02/2026", 1),
    ];
    for (first, later, count) in cases {
        let rows = std::iter::repeat_n(first, START_ROWS + 1).chain(std::iter::repeat_n(later, count));
        let rows = rows
            .enumerate()
            .map(|(at, row)| row.replace('#', &at.to_string()) + "\n");
        let (_dir, path) = csv(&format!("id;label;index;a;b;c\n{}", rows.collect::<String>()));
        for fill in [None, Some(0.0)] {
            let options = options(|options| (options.ignores_copies, options.fill) = (true, fill));
            let (found, expected) = (
                crate::open_with(&path, &options),
                in_separate_passes(&path, &options),
            );
            assert!(
                outcome(found) == outcome(expected),
                "{first}, then {count} of {later}, fill {fill:?}"
            );
        }
    }
}

#[test]
fn a_change_is_noticed_when_rows_come_from_their_copy() {
    let (_dir, path) = csv("id,label,a\nr1,0,1\nr2,0,1\n");
    let file = crate::open_with(&path, &options(|options| options.ignores_copies = true)).unwrap();
    assert!(file.scanned.copy.is_some());
    assert!(file.again().unwrap().without_copy().scanned.copy.is_none());
    std::fs::write(&path, "id,label,a\nr1,0,1\nr2,0,2\n").unwrap();
    let last = file.records().unwrap().last().unwrap();
    assert!(matches!(last, Err(DataError::Changed { .. })));
}

#[test]
fn the_last_row_of_a_table_of_numbers_decides_as_in_a_separate_survey() {
    let first = String::from_iter((0..START_ROWS + 9).map(|at| format!("{at};{};{at};-0.25;7\n", at % 3)));
    for last in [
        "9000;1;9000;1e-5; 7",
        "a.0;new;9000;0.5;7.5",
        "9000;1.0;0;0.5;7",
        "9000;NA;9000;0,5;7",
        "id;label;index;a;b",
        "total;;;0.5;7",
        "17.0;1;9000;0.5;7",
        "4104;1;9000;0.5;7",
        "total;1;9000;0.5;7",
        ";1;9000;0.5;7",
        "9000;1;9000;;7",
        "9000;1;9000;0,5;inf",
        "9000;1",
    ] {
        for (id, fill, target) in [
            ("id", None, TargetKind::Class),
            ("c", Some(f64::NAN), TargetKind::Class),
            ("id", Some(0.0), TargetKind::Value),
        ] {
            let (_dir, path) = csv(&format!("{id};label;index;a;b\n{first}{last}\n"));
            let options = ReadOptions {
                ignores_copies: true,
                by_row: true,
                fill,
                target,
                ..ReadOptions::default()
            };
            let (found, expected) = (
                crate::open_with(&path, &options),
                in_separate_passes(&path, &options),
            );
            assert!(outcome(found) == outcome(expected), "{last}, {id}, {target:?}");
        }
    }
}

#[test]
fn batches_are_the_records_of_a_file_its_copy_and_its_snapshot() {
    let (dir, path) =
        csv("id,city,user,group,label,a,b\nr1,Kiel,7,g,2,1.5,01\nr2,,NA,,1,2,3\nr3,Ulm,8,g,,4,5\n");
    for target in [TargetKind::Class, TargetKind::Value] {
        let mut options = ReadOptions {
            ignores_copies: true,
            person: Some("user".into()),
            target,
            ..ReadOptions::default()
        };
        options.used.strings.push("b".into());
        let file = crate::open_with(&path, &options).unwrap();
        let records =
            |file: DatasetFile| Vec::from_iter(file.records_with(&[1; 32]).unwrap().map(Result::unwrap));
        let expected = records(file.again().unwrap().without_copy());
        assert!(file.scanned.copy.is_some() && records(file.again().unwrap()) == expected);
        let snapshot = file.write_snapshot(&dir.path().join("snapshot")).unwrap();
        for file in [snapshot, file.again().unwrap().without_copy(), file] {
            assert!(file.has_batches() && file.unlabelled_rows() == 1);
            for (rows_max, batches) in [(1, 2), (usize::MAX, 1)] {
                let (mut sources, mut count) = (expected.iter(), 0);
                let mut visit = |batch: crate::Batch| {
                    for (row, source) in (0..batch.rows()).zip(&mut sources) {
                        check_row(&batch, row, source);
                    }
                    count += 1;
                    true
                };
                let file = file.again().unwrap().with_spellings(&["b".into()]);
                file.read_batches(rows_max, None, &mut visit).unwrap();
                assert_eq!((count, sources.len()), (batches, 0));
            }
        }
    }
}

fn check_row(batch: &crate::Batch, row: usize, source: &Source) {
    let view = source.views.get("clean").unwrap();
    assert_eq!(
        batch.record(row).unwrap(),
        (view.clone(), source.attributes.clone())
    );
    assert_eq!(
        (batch.id(row), batch.group(row)),
        (&*source.record_id, source.group.as_deref())
    );
    assert_eq!(batch.value(row), source.target.value());
    let label = source.target.class().unwrap_or_default();
    assert_eq!(batch.by_label(str::to_owned).get(row).unwrap(), label);
    assert_eq!(
        batch.persons(&crate::PersonKey::new(&[1; 32])).get(row),
        Some(&source.person)
    );
    let written = |view: &View, words: &_| {
        crate::as_written(words, "b", &view.numbers().unwrap()[1].to_string()).to_owned()
    };
    assert_eq!(
        batch.by_cell("b", written).get(row),
        Some(&written(view, &source.attributes))
    );
}

#[test]
fn a_change_is_noticed_when_rows_are_read_in_batches() {
    let (_dir, path) = csv("id,label,a\nr1,0,1\n");
    let file = crate::open(&path).unwrap();
    std::fs::write(&path, "id,label,a\nr1,0,12\n").unwrap();
    assert!(matches!(
        file.read_batches(1, None, &mut |_| true),
        Err(DataError::Changed { .. })
    ));
}
