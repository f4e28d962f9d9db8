//! Sums at the limits of valid reports pass with any likely noise, and sums beyond them do not.

use super::*;
use crate::jobs::noisy_share;
use crate::schema::{EntryKind, Extra, ExtraTable, Family, SchemaParams, Statistic, Statistics};
use crate::vdaf::AggregateShare;

const REPORTS: u64 = 3;
const CAP: u32 = 1_000;

/// Two models with confusion matrices, whose totals are proved.
fn schema() -> Schema {
    let extra = Extra {
        collected: [Statistic::Confusion].into_iter().collect(),
        classes: 2,
        proves_totals: true,
        ..Extra::PLAIN
    };
    let statistics = Statistics {
        paired: true,
        calibration: false,
        extra,
    };
    Schema::new(&SchemaParams {
        models: 2,
        slices: 1,
        cap: CAP,
        statistics,
    })
    .unwrap()
}

/// Noise of about ten records for each aggregator.
fn noise(schema: &Schema) -> NoiseScale {
    NoiseScale {
        sigma_squared: (10 * schema.entries()[0].weight).pow(2),
    }
}

/// The sum of records that reach every upper bound, with all views in the first cell of each table.
fn full(schema: &Schema, records: i128) -> Vec<i128> {
    let value = |entry: &Entry| match entry.kind {
        EntryKind::Cell { cell: 1.., .. } => 0,
        _ => records * i128::from(entry.amplitude()),
    };
    schema.entries().iter().map(value).collect()
}

/// The sum with the real noise of every aggregator.
fn noised(vdaf: &Vdaf, sum: &[i128], noise: NoiseScale, seed: u8) -> Vec<i128> {
    let share = |index: u8| {
        let clear = if index == 0 {
            AggregateShare::of(sum)
        } else {
            vdaf.zero()
        };
        noisy_share(&clear, noise, *blake3::hash(&[seed, index]).as_bytes()).unwrap()
    };
    vdaf.unshard(&Vec::from_iter((0..vdaf.aggregators()).map(share)))
        .unwrap()
}

#[test]
fn full_and_empty_reports_pass_with_the_noise_of_five_aggregators() {
    let schema = schema();
    let (vdaf, noise) = (Vdaf::new(&schema, 5).unwrap(), noise(&schema));
    for records in [0, 3_000] {
        for seed in 0..50 {
            let sum = noised(&vdaf, &full(&schema, records), noise, seed);
            assert_eq!(vdaf.check_sum(&sum, REPORTS, noise), Ok(()), "seed {seed}");
        }
    }
}

#[test]
fn the_record_count_may_be_off_by_ten_deviations_of_all_aggregators_and_no_more() {
    let schema = schema();
    let (vdaf, noise) = (Vdaf::new(&schema, 4).unwrap(), noise(&schema));
    for (records, is_possible) in [(3_199, true), (3_201, false), (1_000_000, false), (-201, false)] {
        let found = vdaf.check_sum(&full(&schema, records), REPORTS, noise);
        let is_refused = matches!(found, Err(Impossible::Records { most: 3_000, .. }));
        assert_eq!(
            (found.is_ok(), is_refused),
            (is_possible, !is_possible),
            "{records}"
        );
    }
}

#[test]
fn scores_and_tables_must_fit_the_record_count() {
    let schema = schema();
    let (vdaf, noise) = (Vdaf::new(&schema, 2).unwrap(), noise(&schema));
    let check = |at: usize, records: i128| {
        let mut sum = full(&schema, 1_000);
        sum[at] = records * i128::from(schema.entries()[at].amplitude());
        vdaf.check_sum(&sum, REPORTS, noise)
    };
    let table = schema
        .block(Family::ExtraTable(ExtraTable::Confusion))
        .unwrap()
        .start;
    assert_eq!(check(1, 2_000), Err(Impossible::Total { entry: 1 }));
    assert_eq!(check(1, -2_000), Err(Impossible::Negative { entry: 1 }));
    assert_eq!(check(1, -1_000), Ok(()));
    // Each cell alone would fit.
    assert_eq!(check(table + 1, 1_000), Err(Impossible::Total { entry: table }));
    assert_eq!(
        check(table + 1, -1_000),
        Err(Impossible::Negative { entry: table + 1 })
    );
    for extreme in [i128::MIN, i128::MAX] {
        for at in 0..schema.len() {
            let mut sum = full(&schema, 1_000);
            sum[at] = extreme;
            assert!(vdaf.check_sum(&sum, REPORTS, noise).is_err(), "entry {at}");
        }
    }
}

#[test]
fn a_round_may_be_as_long_as_its_reports_and_the_noise() {
    let vdaf = Vdaf::new(Shape::new(400, 10_000, 1_024).unwrap(), 4).unwrap();
    let noise = NoiseScale { sigma_squared: 2_500 };
    for seed in 0..20 {
        let sum = noised(&vdaf, &[1_500; 400], noise, seed);
        assert_eq!(vdaf.check_sum(&sum, REPORTS, noise), Ok(()), "seed {seed}");
    }
    // The limit is 30,000 + 100 · (20 + 10).
    assert_eq!(vdaf.check_sum(&[-1_649; 400], REPORTS, noise), Ok(()));
    for value in [-1_651, i128::MAX] {
        let found = vdaf.check_sum(&[value; 400], REPORTS, noise);
        assert!(matches!(found, Err(Impossible::Norm { .. })), "{found:?}");
    }
}
