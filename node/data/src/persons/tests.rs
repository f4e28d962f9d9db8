//! Tests of identifiers, and of the choice among a person's records.

use std::collections::BTreeMap;

use super::*;
use crate::{DatasetFile, ReadOptions, open_with};

const SECRET: [u8; 32] = [3; 32];

fn opened(directory: &Path, table: &str) -> Result<DatasetFile, DataError> {
    let path = directory.join("visits.csv");
    std::fs::write(&path, table).unwrap();
    let options = ReadOptions {
        person: Some("Patient ID".into()),
        by_row: true,
        ..ReadOptions::default()
    };
    open_with(path, &options)
}

/// The feature of each person's first record.
fn chosen(table: &str) -> BTreeMap<PersonId, f64> {
    let directory = tempfile::tempdir().unwrap();
    let (file, mut records) = (opened(directory.path(), table).unwrap(), Vec::new());
    let first = |person: Person| {
        records.push(person.records[0]);
        Ok::<_, DataError>(())
    };
    file.roster(&SECRET).unwrap().each(first).unwrap();
    let file = file.restricted_to(RecordSet::of_persons([records]));
    let sources = file.records_with(&SECRET).unwrap().map(Result::unwrap);
    sources
        .map(|source| {
            (
                source.person.unwrap(),
                source.views[&std::borrow::Cow::from("clean")].numbers().unwrap()[0],
            )
        })
        .collect()
}

#[test]
fn spellings_of_one_identifier_are_one_person() {
    let key = PersonKey::new(&SECRET);
    for spellings in [
        ["17", " 0017 ", "17.0"],
        ["P-Ö", "p-ö", "P-O\u{308}"],
        ["0", "000", "0.0"],
    ] {
        let persons = spellings.map(|text| key.person(text).unwrap());
        assert_eq!(persons, [persons[0]; 3], "{spellings:?}");
    }
    assert_ne!(key.person("17"), key.person("170"));
    assert_ne!(key.person("17"), PersonKey::new(&[4; 32]).person("17"));
    for nobody in [
        "",
        " ",
        "NA",
        "null",
        "NONE",
        r"\N",
        "<NA>",
        "undefined",
        "Anonymous",
        "__HIVE_DEFAULT_PARTITION__",
    ] {
        assert_eq!(key.person(nobody), None, "{nobody}");
    }
    assert!(key.person("N").is_some());
}

#[test]
fn a_persons_record_is_chosen_from_their_own_rows_with_or_without_ids() {
    for names in ["id,attr.view", "attr.note,attr.view", "attr.note,slice"] {
        let row = |at: u32| format!("v{at},clean,{},yes,{at}\n", at % 20);
        let header = format!("{names},patient_id,label,x\n");
        let all = chosen(&(header.clone() + &String::from_iter((0..200).map(row))));
        let others = String::from_iter((0..200).rev().filter(|at| at % 20 != 7).map(row));
        let mut expected = all.clone();
        expected.remove(&PersonKey::new(&SECRET).person("7").unwrap());
        assert_eq!((all.len(), chosen(&(header + &others))), (20, expected));
        assert!(all.values().any(|x| *x >= 20.0) && all.values().any(|x| *x < 180.0));
    }
}

#[test]
fn equal_rows_are_chosen_as_often_as_they_occur() {
    let rows = (0..10_000).map(|at| format!("{},yes,{}\n", at / 10, u8::from(at % 10 == 0)));
    let chosen = chosen(&("patient_id,label,x\n".to_owned() + &String::from_iter(rows)));
    let rare = chosen.values().filter(|x| **x == 1.0).count();
    assert!((70..130).contains(&rare), "{rare} of 1,000");
}

#[test]
fn rows_without_a_person_are_counted_and_views_are_one_record() {
    let directory = tempfile::tempdir().unwrap();
    let table = "id,slice,patient_id,label,x\n1,clean,7,a,1\n1,dark,7,a,2\n2,clean,,a,3\n3,clean,NA,a,4\n4,clean,007.0,a,5\n";
    let file = opened(directory.path(), table).unwrap();
    assert_eq!(file.summary().columns, ["x"]);
    let (roster, mut counts) = (file.roster(&SECRET).unwrap(), Vec::new());
    let count = |person: Person| {
        counts.push(person.count);
        Ok::<_, DataError>(())
    };
    roster.each(count).unwrap();
    assert_eq!((counts, roster.rows_without_person), (vec![2], 2));
}

#[test]
fn rounded_identifiers_and_a_record_of_two_persons_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    for (table, expected) in [
        ("id,patient_id,label,x\n1,1.23E+17,a,1\n", "lost digits"),
        (
            "id,slice,patient_id,label,x\n1,clean,7,a,1\n1,dark,8,a,2\n",
            "'one value', but 'another'",
        ),
        ("id,label,x\n1,a,1\n", "given in --person was not found"),
    ] {
        let read =
            opened(directory.path(), table).and_then(|file| file.records()?.collect::<Result<Vec<_>, _>>());
        let error = read.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

/// The expected rows were computed in Python, from the encoding of release 0.4.0.
#[test]
fn the_same_row_stands_for_each_person_as_in_earlier_releases() {
    let rows = String::from_iter((0..200).map(|at| format!("{},yes,{at}\n", at % 4)));
    let chosen = chosen(&format!("patient_id,label,x\n{rows}"));
    let of = |person| chosen[&PersonKey::new(&SECRET).person(person).unwrap()];
    assert_eq!(["0", "1", "2", "3"].map(of), [152.0, 1.0, 134.0, 131.0]);
}

#[test]
fn a_hashed_cell_is_the_same_person_as_its_identifier() {
    let person = PersonKey::new(&SECRET).person("ann-1").unwrap();
    let table = |cell: &str| format!("Patient ID,x,label\n{cell},1,a\nbob,2,b\n");
    let hashed = chosen(&table(&format!("{HASHED_PREFIX}{person}")));
    assert!(hashed.contains_key(&person));
    assert_eq!(hashed, chosen(&table("ann-1")));
    assert!(!chosen(&table(&format!("{HASHED_PREFIX}{person}0"))).contains_key(&person));
}
