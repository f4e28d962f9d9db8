//! Surveying and checking in one pass, and replaying the parsed rows, give what separate passes give.

use super::*;

/// Everything that is reported about a file, and its records.
fn outcome(file: Result<DatasetFile, DataError>) -> Result<(String, Vec<Source>), String> {
    let file = file.map_err(|error| error.to_string())?;
    let report = format!("{:?} {:?} {:?}", file.summary(), file.profile(), file.reading());
    Ok((report, file.records().unwrap().map(Result::unwrap).collect()))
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
    assert!(file.again().unwrap().scanned.copy.is_none());
    std::fs::write(&path, "id,label,a\nr1,0,1\nr2,0,2\n").unwrap();
    let last = file.records().unwrap().last().unwrap();
    assert!(matches!(last, Err(DataError::Changed { .. })));
}
