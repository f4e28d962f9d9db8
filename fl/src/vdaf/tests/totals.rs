//! Proofs of the tables' totals and of the limit on the positives.

use super::super::range::Range;
use super::*;
use crate::registry::{Bounded, PairedSum};
use crate::schema::{Family, MeasureError};

/// The bits of any values within their own ranges, with slacks that are right wherever one can be.
fn forged(schema: &Schema, values: &[u64]) -> Vec<Field> {
    let (limits, mut bits) = (schema.limits(), Vec::new());
    for (at, (entry, value)) in schema.entries().iter().zip(values).enumerate() {
        Range::new(u64::from(entry.per_record_max) * u64::from(schema.cap())).encode(*value, &mut bits);
        for limit in limits.iter().filter(|limit| limit.entries.last() == Some(&at)) {
            Range::new(limit.slack_max).encode(limit.slack(values).unwrap_or(0), &mut bits);
        }
    }
    bits
}

/// The same task with the proofs of earlier versions.
fn earlier(schema: &Schema) -> Schema {
    let mut params = schema.params();
    params.statistics.extra.proves_totals = false;
    params.statistics.extra.positives_max = None;
    Schema::new(&params).unwrap()
}

#[test]
fn a_report_over_a_total_or_over_the_limit_on_positives_is_rejected() {
    let task = Bounded::new("auroc", 2, Some(200));
    let (schema, honest) = (&task.schema, task.honest(&mut ChaCha20Rng::seed_from_u64(1)));
    let (tables, contrasts) = (
        schema.block(Family::Ranked).unwrap(),
        schema.block(Family::Paired(PairedSum::Contrasts)).unwrap(),
    );
    let negative = (tables.start..).find(|at| honest.values()[*at] > 0).unwrap();
    let (positive, contrast) = (tables.start + tables.cells - 1, contrasts.start + contrasts.cells);
    let half = u64::from(contrasts.per_record_max / 2);
    let changed = |change: &dyn Fn(&mut [u64])| {
        let mut values = honest.values().to_vec();
        change(&mut values);
        values
    };
    let at_the_limit = [
        changed(&|_| ()),
        changed(&|values| values[contrast] = half * 1_200),
        changed(&|values| values[contrast] = half * 800),
    ];
    let beyond = [
        changed(&|values| values[negative] += 1),
        changed(&|values| {
            (values[negative], values[positive]) = (values[negative] - 1, values[positive] + 1)
        }),
        changed(&|values| values[contrast] = half * 1_200 + 1),
        changed(&|values| values[contrast] = half * 800 - 1),
    ];
    for aggregators in [2, 3] {
        let vdaf = Vdaf::new(schema, aggregators).unwrap();
        assert!(
            at_the_limit
                .iter()
                .all(|values| !refused(&vdaf, &forged(schema, values)))
        );
        assert!(
            beyond
                .iter()
                .all(|values| refused(&vdaf, &forged(schema, values)))
        );
    }
    let earlier = earlier(schema);
    for values in beyond {
        assert!(!refused(
            &Vdaf::new(&earlier, 2).unwrap(),
            &forged(&earlier, &values)
        ));
        assert!(matches!(
            Measurement::new(schema, values),
            Err(MeasureError::Total { .. })
        ));
    }
}

#[test]
fn the_limits_make_no_report_more_than_a_fifth_larger() {
    for (metric, positives_max) in [
        ("auroc", Some(200)),
        ("auroc", None),
        ("recall", Some(200)),
        ("rmse", None),
    ] {
        for models in [1, 2, 8] {
            let schema = Bounded::new(metric, models, positives_max).schema;
            let [now, before] = [&schema, &earlier(&schema)].map(|schema| {
                let vdaf = Vdaf::new(schema, 2).unwrap();
                [vdaf.input_share_bytes(0), vdaf.circuit.proof_len()]
            });
            let ratios = [0, 1].map(|at| now[at] as f64 / before[at] as f64);
            println!("{metric}, {models} models, {positives_max:?}: share and proof {ratios:.2?}");
            assert!(
                ratios.iter().all(|ratio| *ratio <= 1.2),
                "{metric} {models}: {ratios:?}"
            );
        }
    }
}
