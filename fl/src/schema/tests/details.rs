//! Behaviour of scores in steps, missing views and statistics beyond scores.

use super::super::*;

fn params(models: u16, slices: u16, extra: Extra) -> SchemaParams {
    SchemaParams {
        models,
        slices,
        cap: 400,
        statistics: Statistics {
            extra,
            ..Statistics::default()
        },
    }
}

fn everything(by_slice: bool) -> Extra {
    Extra {
        collected: Statistic::ALL.into_iter().collect(),
        by_slice,
        classes: 2,
        bins: 2,
        groups: 2,
        ..Extra::PLAIN
    }
}

/// Views that reach every cell and both ends of every sum.
fn extremes() -> Vec<ViewOutcome> {
    let mut views = Vec::new();
    for code in 0..8u8 {
        let (right, yes, sure) = (code & 1 == 1, code & 2 == 2, code & 4 == 4);
        let end = f64::from(u8::from(right));
        views.push(ViewOutcome {
            correct: right,
            answer: Some(u16::from(yes)),
            flagged: yes,
            confidence: if sure { 1.0 } else { 0.0 },
            positive: f64::from(u8::from(yes)),
            brier: 2.0 * end,
            log_loss: LOG_LOSS_MAX * end,
            error: if right { 1.0 } else { -1.0 },
            place: end,
            quality: f64::from(code),
            outlying: Some(if sure { 9 } else { 0 }),
            failed: !right,
            ..ViewOutcome::default()
        });
    }
    views
}

fn details(views: Vec<Vec<Option<ViewOutcome>>>, code: usize) -> RecordOutcome {
    RecordOutcome::detailed(Details {
        other_rows: RankedRows::default(),
        conditions: Vec::new(),
        class: Some(u16::from(code & 1 == 1)),
        positive: Some(code & 1 == 1),
        target: Some(if code & 2 == 2 { 1.0 } else { 0.0 }),
        group: (code & 4 == 4).then_some(1),
        views,
        preferred: None,
        is_unlabelled: false,
        is_unmatched: false,
        is_logged: code & 2 == 2,
    })
}

fn squared_norm(schema: &Schema, outcome: RecordOutcome) -> u64 {
    let vector = schema.release(&schema.measure(&[outcome]).unwrap());
    let norm: i128 = vector.iter().map(|value| value * value).sum();
    u64::try_from(norm).unwrap()
}

#[test]
fn no_record_exceeds_the_sensitivity_and_some_come_near() {
    let views = extremes();
    for score in [
        ScoreKind::Correct,
        ScoreKind::BrierScore,
        ScoreKind::Closeness,
        ScoreKind::WinRate,
        ScoreKind::Graded,
    ] {
        for by_slice in [false, true] {
            for missing_views in [false, true] {
                let extra = Extra {
                    score,
                    missing_views,
                    ..everything(by_slice)
                };
                let schema = Schema::new(&params(2, 2, extra)).unwrap();
                let bound = schema.l2_sensitivity_squared();
                let mut largest = 0;
                for choice in 0..views.len().pow(4) {
                    let pick = |place: u32| Some(views[choice / views.len().pow(place) % views.len()]);
                    let table = vec![vec![pick(0), pick(1)], vec![pick(2), pick(3)]];
                    largest = largest.max(squared_norm(&schema, details(table, choice % 7 + 1)));
                }
                assert!(largest <= bound, "{extra:?}: {largest} > {bound}");
                assert!(
                    largest as f64 > 0.8 * bound as f64,
                    "{extra:?}: {largest} of {bound}"
                );
            }
        }
    }
}

/// Outcomes of every kind on one slice: each extreme view with each truth, and no view at all.
fn kinds() -> Vec<RecordOutcome> {
    let views = extremes().into_iter().map(Some).chain([None]);
    let each = views.flat_map(|view| (0..8).map(move |code| details(vec![vec![view]], code)));
    each.collect()
}

#[test]
fn no_exchange_of_records_exceeds_its_sensitivity_and_some_come_near() {
    let feedback = Extra {
        missing_views: true,
        ..Extra::PLAIN
    };
    let all = Extra {
        missing_views: true,
        ..everything(false)
    };
    let brier = Extra {
        score: ScoreKind::BrierScore,
        ..feedback
    };
    for (extra, near) in [(feedback, 1.0), (brier, 1.0), (all, 0.8)] {
        let schema = Schema::new(&params(1, 1, extra)).unwrap();
        let bound = schema.l2_exchange_squared();
        let released: Vec<Vec<i128>> = kinds()
            .into_iter()
            .map(|outcome| schema.release(&schema.measure(&[outcome]).unwrap()))
            .collect();
        let nothing = vec![0; schema.len()];
        let mut largest = 0;
        for before in &released {
            for after in released.iter().chain([&nothing]) {
                let squares = before.iter().zip(after).map(|(a, b)| (a - b) * (a - b));
                largest = largest.max(u64::try_from(squares.sum::<i128>()).unwrap());
            }
        }
        assert!(largest <= bound, "{extra:?}: {largest} > {bound}");
        assert!(
            largest as f64 >= near * bound as f64,
            "{extra:?}: {largest} of {bound}"
        );
        assert!(bound > schema.l2_sensitivity_squared());
    }
}

#[test]
fn each_table_has_its_exact_part_of_the_sensitivity() {
    let view = |answer| {
        Some(ViewOutcome {
            answer: Some(answer),
            ..ViewOutcome::default()
        })
    };
    let extra = Extra {
        collected: Collected::default().with(Statistic::Confusion),
        classes: 3,
        ..Extra::PLAIN
    };
    let schema = Schema::new(&params(2, 3, extra)).unwrap();
    let block = *schema.block(Family::ExtraTable(ExtraTable::Confusion)).unwrap();
    assert_eq!((block.copies, block.cells, block.per_record_max), (2, 9, 3));
    let largest = |outcome| {
        let vector = schema.release(&schema.measure(&[outcome]).unwrap());
        let cells = &vector[block.start..block.start + block.entries()];
        u64::try_from(cells.iter().map(|value| value * value).sum::<i128>()).unwrap()
    };
    let same = details(vec![vec![view(1); 3]; 2], 0);
    assert_eq!(largest(same), block.l2_squared());
    let spread = details(vec![vec![view(0), view(1), view(2)]; 2], 0);
    assert_eq!(3 * largest(spread), block.l2_squared());
}

#[test]
fn no_record_keeps_others_from_counting() {
    let good = ViewOutcome {
        correct: true,
        answer: Some(1),
        ..ViewOutcome::default()
    };
    let answered = |answer| ViewOutcome {
        answer: Some(answer),
        ..good
    };
    let nan = ViewOutcome {
        confidence: f64::NAN,
        brier: f64::NAN,
        error: f64::INFINITY,
        ..good
    };
    let of = |view| details(vec![vec![view]], 1);
    let odd = [
        of(None),
        of(Some(answered(9))),
        of(Some(nan)),
        details(vec![], 1),
        details(vec![vec![Some(good); 3]; 2], 1),
        RecordOutcome::default(),
    ];
    for missing_views in [false, true] {
        let extra = Extra {
            missing_views,
            ..everything(false)
        };
        let schema = Schema::new(&params(1, 1, extra)).unwrap();
        let mut sums = vec![0; schema.len()];
        let mut counted = 0;
        for outcome in odd.iter().chain(&[of(Some(good)), of(Some(good))]) {
            let before = sums.clone();
            if schema.add(0, outcome, &mut sums).is_ok() {
                counted += 1;
            } else {
                assert_eq!(sums, before, "{outcome:?}");
            }
        }
        let measured = Measurement::new(&schema, sums).unwrap();
        assert_eq!(measured.records(), counted);
        // What nobody labelled counts where views may be missing.
        assert_eq!(counted, if missing_views { 4 } else { 3 });
    }
}

#[test]
fn a_missing_view_moves_no_score_and_no_count() {
    let extra = Extra {
        missing_views: true,
        collected: Collected::default().with(Statistic::Brier),
        by_slice: true,
        ..Extra::PLAIN
    };
    let schema = Schema::new(&params(1, 2, extra)).unwrap();
    let view = ViewOutcome {
        correct: true,
        ..ViewOutcome::default()
    };
    let measured = schema
        .measure(&[details(vec![vec![Some(view), None]], 0)])
        .unwrap();
    let released = schema.release(&measured);
    let at = |kind| released[schema.position(kind).unwrap()];
    assert!(at(EntryKind::Correct { model: 0, slice: 0 }) > 0);
    assert_eq!(at(EntryKind::Correct { model: 0, slice: 1 }), 0);
    assert!(at(EntryKind::Views { slice: 0 }) > 0);
    assert_eq!(at(EntryKind::Views { slice: 1 }), 0);
    let brier = |slice| EntryKind::Cell {
        table: ExtraTable::Brier,
        model: 0,
        slice,
        cell: 0,
    };
    assert!(at(brier(0)) < 0);
    assert_eq!(at(brier(1)), 0);
}

#[test]
fn views_that_only_some_models_have_are_refused() {
    let extra = Extra {
        missing_views: true,
        ..Extra::PLAIN
    };
    let schema = Schema::new(&params(2, 1, extra)).unwrap();
    let outcome = details(vec![vec![Some(ViewOutcome::default())], vec![None]], 0);
    let expected = MeasureError::NoView {
        record: 0,
        model: 1,
        slice: 0,
    };
    assert_eq!(schema.measure(&[outcome]).unwrap_err(), expected);
}

/// The released entries of one part.
fn released_table(schema: &Schema, table: ExtraTable, details: &Details) -> Vec<i128> {
    let measured = schema
        .measure(&[RecordOutcome::detailed(details.clone())])
        .unwrap();
    assert_eq!(measured.records(), 1);
    let block = schema.block(Family::ExtraTable(table)).unwrap();
    schema.release(&measured)[block.start..block.start + block.entries()].to_vec()
}

#[test]
fn an_unknown_truth_adds_nothing_to_what_needs_it_and_counts_otherwise() {
    let schema = Schema::new(&params(1, 1, everything(false))).unwrap();
    let view = ViewOutcome {
        answer: Some(1),
        error: 0.25,
        ..ViewOutcome::default()
    };
    let RecordOutcome { details, .. } = details(vec![vec![Some(view)]], 6);
    let known = *details.unwrap();
    for (forget, needing) in [
        (
            (|d| d.class = None) as fn(&mut Details),
            vec![ExtraTable::Confusion],
        ),
        (
            |d| d.positive = None,
            vec![ExtraTable::Histogram, ExtraTable::GroupConfusion],
        ),
        (|d| d.group = None, vec![ExtraTable::GroupConfusion]),
        (
            |d| d.target = None,
            vec![
                ExtraTable::Error,
                ExtraTable::SquaredError,
                ExtraTable::AbsoluteError,
                ExtraTable::Target,
                ExtraTable::SquaredTarget,
            ],
        ),
    ] {
        let mut unknown = known.clone();
        forget(&mut unknown);
        for table in ExtraTable::ALL {
            let (before, after) = (
                released_table(&schema, table, &known),
                released_table(&schema, table, &unknown),
            );
            if needing.contains(&table) {
                assert!(before.iter().any(|value| *value != 0), "{table:?}");
                assert!(after.iter().all(|value| *value == 0), "{table:?}: {after:?}");
            } else {
                assert_eq!(before, after, "{table:?}");
            }
        }
    }
}

#[test]
fn a_comparison_without_a_preference_moves_no_model() {
    for missing_views in [false, true] {
        let extra = Extra {
            score: ScoreKind::Preference,
            missing_views,
            collected: Collected::default().with(Statistic::Wins),
            ..Extra::PLAIN
        };
        let schema = Schema::new(&params(3, 1, extra)).unwrap();
        let view = |quality| {
            Some(ViewOutcome {
                quality,
                ..ViewOutcome::default()
            })
        };
        for views in [vec![], vec![vec![view(0.1)], vec![view(0.2)], vec![view(0.3)]]] {
            let seen = missing_views && !views.is_empty();
            let released = schema.release(&schema.measure(&[details(views, 0)]).unwrap());
            for (entry, value) in schema.entries().iter().zip(released) {
                let counts = entry.kind == EntryKind::Records
                    || (seen && matches!(entry.kind, EntryKind::Views { .. }));
                assert_eq!(value != 0, counts, "{:?}", entry.kind);
            }
        }
    }
}

#[test]
fn an_index_outside_the_task_is_named() {
    let schema = Schema::new(&params(1, 1, everything(false))).unwrap();
    let RecordOutcome { details, .. } = details(vec![vec![Some(ViewOutcome::default())]], 0);
    let outside = Details {
        group: Some(2),
        ..*details.unwrap()
    };
    let error = schema.measure(&[RecordOutcome::detailed(outside)]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "record 0: group 2 is out of range (the task has 2)"
    );
    let error = schema.measure(&[RecordOutcome::default()]).unwrap_err();
    assert_eq!(error, MeasureError::NoDetails { record: 0 });
}

#[test]
fn details_of_a_plain_task_measure_what_its_tables_do() {
    let statistics = Statistics {
        paired: true,
        calibration: true,
        extra: Extra::PLAIN,
    };
    let schema = Schema::new(&SchemaParams {
        models: 2,
        slices: 2,
        cap: 400,
        statistics,
    })
    .unwrap();
    let plain = RecordOutcome {
        correct: vec![vec![true, false], vec![true, true]],
        confidence: vec![vec![0.5, 0.75], vec![1.0, 0.25]],
        details: None,
    };
    let view = |correct, confidence| {
        Some(ViewOutcome {
            correct,
            confidence,
            ..ViewOutcome::default()
        })
    };
    let views = vec![
        vec![view(true, 0.5), view(false, 0.75)],
        vec![view(true, 1.0), view(true, 0.25)],
    ];
    let detailed = schema.measure(&[details(views, 0)]).unwrap();
    assert_eq!(schema.measure(&[plain]).unwrap(), detailed);
}

#[test]
fn statistics_that_do_not_fit_are_refused_with_the_reason() {
    let confusion = Extra {
        collected: Collected::default().with(Statistic::Confusion),
        classes: 40,
        ..Extra::PLAIN
    };
    let error = Schema::new(&params(2, 2, confusion)).unwrap_err();
    assert!(matches!(error, SchemaError::TooLarge { entries, .. } if entries > ENTRIES_MAX));
    assert!(Schema::new(&params(1, 2, confusion)).is_ok());
    let without_classes = Extra {
        classes: 0,
        ..confusion
    };
    let error = Schema::new(&params(1, 2, without_classes)).unwrap_err();
    assert_eq!(error.to_string(), "classes is 0, must be between 2 and 64");
    let mut missing = params(
        1,
        2,
        Extra {
            missing_views: true,
            ..Extra::PLAIN
        },
    );
    missing.statistics.paired = true;
    assert!(matches!(
        Schema::new(&missing),
        Err(SchemaError::NeedsEveryView { .. })
    ));
}

#[test]
fn every_entry_is_found_where_it_stands() {
    let mut params = params(
        3,
        2,
        Extra {
            missing_views: true,
            ..everything(true)
        },
    );
    let schema = Schema::new(&params).unwrap();
    params.statistics = Statistics {
        paired: true,
        calibration: true,
        extra: everything(false),
    };
    for schema in [schema, Schema::new(&params).unwrap()] {
        for (at, entry) in schema.entries().iter().enumerate() {
            assert_eq!(schema.position(entry.kind), Some(at), "{:?}", entry.kind);
        }
    }
}
