//! Copies that changed are found, and tables that have only their ids in common are not.

use proptest::prelude::*;

use super::*;
use crate::budget::DecodeError;

/// A number that looks random and is always the same.
fn dice(seed: u64, record: u64, sides: u64) -> u64 {
    let hash = blake3::hash(&[seed.to_le_bytes(), record.to_le_bytes()].concat());
    u64::from_le_bytes(*hash.as_bytes().first_chunk().unwrap()) % sides
}

type Row = (String, Vec<(&'static str, Cell)>);

/// Patients with a class, an age and a dose.
fn ward(seed: u64, records: std::ops::Range<u64>) -> Vec<Row> {
    let row = |n: u64| {
        let dose = dice(seed + 2, n, 1_000) as f64 / 1e3;
        let cells = vec![
            ("label", Cell::of(&dice(seed, n, 2).to_string())),
            ("age", Cell::Number((20 + dice(seed + 1, n, 70)) as f64)),
            ("dose", Cell::Number(dose)),
        ];
        (n.to_string(), cells)
    };
    records.map(row).collect()
}

fn sketch(rows: &[Row]) -> CellSketch {
    let mut sketcher = CellSketcher::new(&[3; 32]);
    for (id, cells) in rows {
        let cells = cells
            .iter()
            .map(|(name, cell)| ((*name).to_owned(), cell.clone()));
        sketcher.insert(id, || cells.collect());
    }
    sketcher.finish()
}

fn changed(rows: &[Row], change: impl Fn(&mut Row)) -> Vec<Row> {
    let mut rows = rows.to_vec();
    rows.iter_mut().for_each(change);
    rows
}

/// Changes the number in a column.
fn scaled(row: &mut Row, name: &str, scale: impl Fn(f64) -> f64) {
    for (column, cell) in &mut row.1 {
        if let Cell::Number(number) = cell
            && *column == name
        {
            *number = scale(*number);
        }
    }
}

#[test]
fn a_changed_copy_is_about_the_same_records() {
    let before = ward(1, 1_000..1_200);
    let known = sketch(&before);
    let same = |what: &str, rows: &[Row]| assert!(known.likeness(&sketch(rows)).same, "{what}");
    same("as it was", &before);
    same("a part", &before[150..]);
    let more = changed(&before, |row| {
        row.1
            .push(("weight", Cell::Number(dice(9, row.0.len() as u64, 80) as f64)))
    });
    same("one column more", &more);
    same("ids as floats", &changed(&more, |row| row.0.push_str(".0")));
    same(
        "ids with zeros",
        &changed(&more, |row| row.0 = format!("{:0>8}", row.0)),
    );
    same(
        "ids with a prefix",
        &changed(&more, |row| row.0 = format!("W-{}", row.0)),
    );
    same(
        "columns in another order and renamed",
        &changed(&before, |row| {
            row.1.reverse();
            for ((name, _), other) in row.1.iter_mut().zip(["a", "b", "c"]) {
                *name = other;
            }
        }),
    );
    let rounded = changed(&before, |row| {
        row.1.remove(0);
        scaled(row, "age", |age| (age / 10.0).round() * 10.0);
        scaled(row, "dose", |dose| (dose * 100.0).round() / 100.0);
    });
    same("rounded, without labels", &rounded);
    let rescaled = |row: &mut Row| {
        row.1.remove(0);
        scaled(row, "age", |age| (age - 50.0) / 20.0);
        scaled(row, "dose", f64::ln_1p);
    };
    same("rescaled, without labels", &changed(&before, rescaled));
    same("a rescaled part", &changed(&before[..60], rescaled));
    same(
        "only the labels stayed",
        &changed(&before, |row| row.1.truncate(1)),
    );
}

#[test]
#[ignore = "slow: many runs or records"]
fn tables_numbered_from_one_have_only_their_ids_in_common() {
    for seed in 0..20 {
        for records in [12, 60, 400, 3_000] {
            let likeness = sketch(&ward(100 * seed, 1..records))
                .likeness(&sketch(&ward(100 * seed + 50, 1..2 * records)));
            assert!(!likeness.same, "{seed}, {records}");
            assert!(likeness.ids > 0.99, "{likeness:?}");
        }
    }
    let (here, there) = (
        ward(1, 0..100),
        changed(&ward(50, 0..100), |row| row.0 = format!("P{}", row.0)),
    );
    let likeness = sketch(&here).likeness(&sketch(&there));
    assert_eq!(
        likeness,
        Likeness {
            ids: 0.0,
            same: false
        },
        "a prefix is no other number"
    );
    let apart = sketch(&ward(1, 0..100)).likeness(&sketch(&ward(1, 98..200)));
    assert_eq!(
        apart,
        Likeness {
            ids: 0.0,
            same: false
        },
        "two records may be in both"
    );
}

#[test]
fn what_rises_with_the_ids_says_nothing() {
    // Classes one after the other, a count of the rows and a date: as in many tables that have nothing in common.
    let table = |classes: [u64; 3], start: f64, pace: f64| -> CellSketch {
        let class = |n: u64| classes.iter().filter(|end| n >= **end).count();
        let row = |n: u64| {
            let cells = vec![
                ("label", Cell::Number(class(n) as f64)),
                ("index", Cell::Number(n as f64 - 1.0)),
                ("day", Cell::Number(start + pace * n as f64)),
            ];
            (n.to_string(), cells)
        };
        sketch(&(1..=classes[2]).map(row).collect::<Vec<_>>())
    };
    let (iris, wine) = (table([50, 100, 150], 1.0, 3.0), table([59, 130, 178], 900.0, 1.5));
    assert!(!iris.likeness(&wine).same);
    assert!(iris.likeness(&iris).same, "the classes agree everywhere");
}

#[test]
fn a_source_knows_all_that_was_ever_added() {
    let mut source = CellSketch::default();
    for month in 0..6 {
        source.merge(&sketch(&ward(1, 100 * month..100 * (month + 1))));
    }
    assert_eq!(
        source.columns.len(),
        sketch(&ward(1, 0..100)).columns.len(),
        "the columns go on"
    );
    // Values in another unit come beside them.
    let inches = changed(&ward(1, 0..600), |row| {
        scaled(row, "dose", |dose| 7.0 + dose / 2.54)
    });
    source.merge(&sketch(&inches));
    let labels_gone = |rows: &[Row]| changed(rows, |row| row.1.retain(|(name, _)| *name == "dose"));
    for rows in [ward(1, 300..400), inches[300..400].to_vec()] {
        assert!(source.likeness(&sketch(&labels_gone(&rows))).same);
    }
    assert!(!source.likeness(&sketch(&ward(40, 300..400))).same);
}

#[test]
#[ignore = "slow: many runs or records"]
fn large_tables_keep_the_same_records() {
    let large = ward(1, 0..90_000);
    let all = sketch(&large);
    assert!(all.ids.len() * all.columns.len() <= CELLS_MAX && all.bound < u64::MAX);
    let part = changed(&large[80_000..81_000], |row| row.1.truncate(1));
    assert!(all.likeness(&sketch(&part)).same);
    let mut halves = sketch(&large[..50_000]);
    halves.merge(&sketch(&large[40_000..]));
    assert_eq!(halves.ids, all.ids[..halves.ids.len()]);
    assert!(halves.ids.len() * 10 > all.ids.len() * 9);
}

#[test]
fn an_id_that_is_there_twice_tells_nothing() {
    let twice = [ward(1, 0..50), ward(2, 0..50)].concat();
    let likeness = sketch(&twice).likeness(&sketch(&ward(1, 0..50)));
    assert!(!likeness.same && likeness.ids > 0.99);
}

#[test]
fn the_byte_form_is_fixed_and_checked() {
    let bytes = sketch(&ward(1, 0..3)).encode();
    assert_eq!(
        blake3::hash(&bytes).to_hex().as_str(),
        GOLDEN,
        "{} bytes",
        bytes.len()
    );
    for cut in 0..bytes.len() {
        assert!(matches!(
            CellSketch::decode(&bytes[..cut]),
            Err(DecodeError::Truncated { .. })
        ));
    }
    let with = |at: usize, value: u8| {
        let mut bytes = bytes.clone();
        bytes[at] = value;
        CellSketch::decode(&bytes)
    };
    assert_eq!(with(0, 2), Err(DecodeError::FutureVersion { found: 2 }));
    assert_eq!(with(8, 0), Err(DecodeError::Order), "an id beyond the bound");
    assert!(
        matches!(with(14, 255), Err(DecodeError::Impossible { .. })),
        "columns"
    );
    assert!(
        matches!(with(15 + 24 + 4, 3), Err(DecodeError::Impossible { .. })),
        "kind"
    );
    let longer = [bytes.as_slice(), &[0]].concat();
    assert_eq!(
        CellSketch::decode(&longer),
        Err(DecodeError::LeftOver { count: 1 })
    );
}

const GOLDEN: &str = "3a8e6bf314ae4f9400e0436792d160819d3c4033ea83c9069e45c8d6d4a8c97a";

proptest! {
    #[test]
    fn sketches_survive_their_bytes_and_merging_loses_nothing(
        seed in 0_u64..1_000, start in 0_u64..300, length in 1_u64..200, other in 0_u64..300,
    ) {
        let a = sketch(&ward(seed, start..start + length));
        let b = sketch(&ward(seed, other..other + 100));
        prop_assert_eq!(CellSketch::decode(&a.encode()).unwrap(), a.clone());
        let mut both = a.clone();
        both.merge(&b);
        prop_assert_eq!(CellSketch::decode(&both.encode()).unwrap(), both.clone());
        prop_assert!(both.likeness(&b).same);
        prop_assert!(a.ids.iter().chain(&b.ids).all(|id| both.ids.contains(id)));
    }

    #[test]
    fn any_id_has_a_name(id in ".{0,20}") {
        let row = |cell: f64| (id.clone(), vec![("x", Cell::Number(cell))]);
        prop_assert!(sketch(&[row(1.0)]).likeness(&sketch(&[row(2.0)])).ids > 0.0);
    }
}
