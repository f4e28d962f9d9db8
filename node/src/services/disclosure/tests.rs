//! Which parts of a table are recognised, and which coincidences are not.

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng as _};
use serde_json::json;

use super::*;

const SECRET: &[u8; 32] = &[7; 32];
const HEADER: &str = "age,marker,ward";
const PATIENT: &str = "73.125,1.812345678912,north";

/// Rows with `levels` values in each numeric column.
fn rows(seed: u64, count: usize, levels: u32) -> Vec<String> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let row = |_| {
        let [age, marker, ward] = [levels, levels, 2].map(|levels| random.next_u32() % levels);
        format!("{age},{marker}.5,{}", ["north", "south"][ward as usize])
    };
    (0..count).map(row).collect()
}

fn with_table<T>(header: &str, rows: &[String], read: impl FnOnce(DatasetFile) -> T) -> T {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("rows.csv");
    fs::write(&path, format!("{header}\n{}\n", rows.join("\n"))).unwrap();
    read(open_table(&path).unwrap())
}

fn probe_of(header: &str, rows: &[String]) -> Probe {
    with_table(header, rows, |file| Probe::of_file(file, SECRET).unwrap())
}

fn is_found(probe: &Probe, private: &[String]) -> bool {
    with_table(HEADER, private, |file| {
        search::finds(probe, &file, &[], SECRET).unwrap()
    })
}

#[test]
fn one_distinctive_row_is_recognised_in_any_form() {
    let mut private = rows(1, 200, 90);
    let mut mixed = rows(2, 30, 90);
    mixed.push(PATIENT.to_owned());
    let mut example = Probe::default();
    example.add_json(&json!({ "data": [[f64::from(1.812_345_6_f32), 73.125]] }), SECRET);
    let mut card = Probe::default();
    card.add_prose("# Example\n| 73.125 | 1.812345678912 | 0.93 |", SECRET);
    let probes = [
        probe_of(HEADER, &mixed),
        probe_of("a,b,c", &mixed),
        probe_of("marker,age", &["1.8123456,73.125".to_owned()]),
        example,
        card,
    ];
    assert!(!probes.iter().any(|probe| is_found(probe, &private)));
    private.push(PATIENT.to_owned());
    for (at, probe) in probes.iter().enumerate() {
        assert!(is_found(probe, &private), "{at}");
    }
}

#[test]
fn free_text_is_recognised_if_it_quotes_a_record() {
    const NOTE: &str = "moved from the cardiac ward after a fall in the second night";
    let mut private = rows(1, 200, 90);
    private.extend([PATIENT.to_owned(), format!("5,1.5,{NOTE}")]);
    for (text, expected) in [
        (format!("It fails on this row:\n```\n{PATIENT}\n```"), true),
        (
            r#"Input: {"age": 73.125, "marker": 1.812345678912}"#.to_owned(),
            true,
        ),
        (format!("It misreads \"{NOTE}\" every time."), true),
        (format!("> {NOTE}"), true),
        (
            "Accuracy falls from 0.91 to 0.73 on 200 rows, mostly in the north, at any age".to_owned(),
            false,
        ),
    ] {
        let mut probe = Probe::default();
        probe.add_prose(&text, SECRET);
        assert_eq!(is_found(&probe, &private), expected, "{text}");
    }
}

#[test]
fn a_subset_of_ordinary_rows_is_recognised() {
    let private = rows(1, 600, 90);
    assert!(is_found(&probe_of(HEADER, &private[100..140]), &private));
}

#[test]
fn an_independent_sample_is_accepted_at_every_cardinality() {
    for levels in [2, 8, 17, 90, 1_000] {
        assert!(
            !is_found(&probe_of(HEADER, &rows(2, 300, levels)), &rows(1, 600, levels)),
            "{levels}"
        );
    }
}

#[test]
fn another_person_with_the_same_amount_and_its_logarithm_is_accepted() {
    let header = "age,marker,ward,children,amount,log_amount";
    let mut private = Vec::from_iter(rows(1, 200, 90).iter().map(|row| format!("{row},0,1,0")));
    private.push("31,2.5,north,0,18347,9.817221".to_owned());
    for (start, expected) in [("64,7.5", false), ("31,7.5", true)] {
        let probe = probe_of(header, &[format!("{start},north,0,18347,9.817221")]);
        let found = with_table(header, &private, |file| search::finds(&probe, &file, &[], SECRET));
        assert_eq!(found.unwrap(), expected, "{start}");
    }
}

#[test]
fn a_row_that_many_persons_share_is_accepted() {
    let mut private = rows(1, 200, 90);
    private.extend(vec![PATIENT.to_owned(); PERSONS_MIN]);
    assert!(!is_found(&probe_of(HEADER, &[PATIENT.to_owned()]), &private));
}

#[test]
fn categories_are_recognised_if_they_are_identifiers() {
    let mut private = rows(1, 200, 50);
    private.extend(["ada", "bob", "eve"].map(|name| format!("1,2.5,{name}")));
    let found = |categories: [&str; 3]| {
        is_found(
            &Probe::of_categories(&categories.map(|name| ("ward", name)), SECRET),
            &private,
        )
    };
    assert!(found(["ada", "bob", "eve"]));
    assert!(!found(["north", "south", "eve"]) && !found(["x", "y", "z"]));
}

/// Whether the first `count` values of a column of 500 records are taken for identifiers, as categories of `column`.
fn are_found(names: [&str; 2], count: usize, value: fn(usize) -> String) -> bool {
    let [registered, column] = names;
    let private = Vec::from_iter((0..500).map(|at| format!("{},1.5,{}", at % 7, value(at))));
    let values = std::collections::BTreeSet::from_iter((0..count).map(value));
    let categories = Vec::from_iter(values.iter().map(|value| (column, value.as_str())));
    let probe = Probe::of_categories(&categories, SECRET);
    with_table(&format!("age,marker,{registered}"), &private, |file| {
        search::finds(&probe, &file, &[], SECRET).unwrap()
    })
}

#[test]
fn identifiers_are_recognised_for_any_fraction_of_the_records() {
    let values: [fn(usize) -> String; 3] = [
        |at| format!("k{at}"),
        |at| format!("k{}", at / 3),
        |at| (70_001 + at).to_string(),
    ];
    for count in [15, 150, 400, 500] {
        for value in values {
            assert!(are_found(["holder"; 2], count, value), "{count} {}", value(9));
        }
    }
    let with_placeholder = |at: usize| format!("k{}", at.max(50));
    assert!(are_found(["holder"; 2], 400, with_placeholder));
    assert!(are_found(["holder", "X"], 400, with_placeholder));
}

#[test]
fn rare_places_and_amounts_are_not_identifiers() {
    for count in [150, 500] {
        assert!(!are_found(["zip_code"; 2], count, |at| (70_001 + at).to_string()));
        assert!(!are_found(["job_title"; 2], count, |at| format!("job {at}")));
    }
    assert!(!are_found(["charges"; 2], 500, |at| format!("{at}.25")));
    assert!(!are_found(["income", "X"], 500, |at| (70_001 + at).to_string()));
}
