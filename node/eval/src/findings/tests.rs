//! Planted weaknesses are found, and simulated data without any rarely has a finding.

use fieldmark_protocol::PersonId;
use fieldmark_results::ErrorDirection;

use super::reservoir::{deciles, uniform};
use super::*;
use crate::RowPrediction;

/// A record with the columns `a` and `b`, from 0 to 1, and `region`.
#[derive(Clone, Copy, Default)]
struct Case {
    numbers: [f64; 2],
    region: &'static str,
    class: u16,
    record: RecordInfo<'static>,
    /// 1 for an incorrect class, or a regressor's prediction less its target.
    error: f64,
}

type Random<'r> = &'r mut dyn FnMut() -> f64;

fn cases(seed: u64, rows: u64, mut edit: impl FnMut(&mut Case, u64, Random<'_>)) -> Vec<Case> {
    let mut positions = ((seed + 1) << 32)..;
    let mut random = || uniform(positions.next().unwrap());
    let case = |at| {
        let mut case = Case {
            numbers: [random(), random()],
            region: if random() < 0.25 { "south" } else { "north" },
            class: u16::from(random() < 0.5),
            ..Case::default()
        };
        edit(&mut case, at, &mut random);
        case
    };
    (0..rows).map(case).collect()
}

/// Errors have the rate 0.1, and `drop` more where `is_weak`.
fn planted(seed: u64, rows: u64, drop: f64, is_weak: fn(&Case) -> bool) -> Vec<Case> {
    cases(seed, rows, |case, _, random| {
        case.error = f64::from(random() < 0.1 + drop * f64::from(is_weak(case)));
    })
}

fn person(number: u64) -> PersonId {
    PersonId::new(u128::from(number).to_be_bytes())
}

/// With the first so many columns. The model splits `a` at 0.5.
fn analyse(score: &str, columns: usize, cases: &[Case]) -> ModelFindings {
    let mut plan = ConditionPlan::of_classes(&["no".to_owned(), "yes".to_owned()], score);
    for (name, source, edges_micro) in [
        ("a", ColumnSource::Number(0), vec![500_000]),
        ("b", ColumnSource::Number(1), Vec::new()),
        ("region", ColumnSource::Category(0), Vec::new()),
    ] {
        let levels = ColumnLevels {
            name: name.to_owned(),
            edges_micro,
            ..ColumnLevels::default()
        };
        plan.columns.push(TestedColumn {
            levels,
            values: Vec::new(),
            is_fp32: true,
            is_input: true,
            source,
        });
    }
    plan.columns.truncate(columns);
    let scope = Scope {
        score: score.to_owned(),
        models: vec!["m".to_owned()],
        ..Scope::default()
    };
    let mut found = ByCondition::new(plan, &scope);
    for case in cases {
        let code = case.class ^ u16::from(case.error > 0.0);
        let (label, prediction, score) = match found.is_regression {
            true => (
                Label::Value(0.0),
                RowPrediction::Value(case.error),
                case.error.abs(),
            ),
            false => (
                Label::Class(case.class),
                RowPrediction::Class { code, bin: None },
                1.0 - case.error,
            ),
        };
        found.begin(case.record);
        found.add(&Row {
            label,
            scores: &[score],
            predictions: &[prediction],
            numbers: &case.numbers,
            cells: &[case.region],
            ..Row::default()
        });
    }
    found.finish(&LabelMargins::default(), &mut Vec::new()).remove(0)
}

fn findings(cases: &[Case]) -> Vec<Finding> {
    analyse("accuracy", 3, cases).findings
}

fn conditions(findings: &[Finding]) -> Vec<&str> {
    findings.iter().map(|own| own.condition.as_str()).collect()
}

#[test]
fn a_category_comes_before_one_of_two_classes_and_has_a_direction() {
    let found = findings(&planted(0, 2_000, 0.8, |case| {
        case.region == "south" && case.class == 1
    }));
    assert_eq!(
        conditions(&found),
        ["rows with 'region' = 'south'", "true class 'yes'"]
    );
    assert_eq!(found[0].direction, Some(ErrorDirection::MissedPositives));
    assert_eq!(found[0].positive.as_deref(), Some("yes"));
}

#[test]
fn neighbouring_ranges_and_a_copied_column_are_told_once() {
    let mut rows = planted(0, 2_000, 0.4, |case| case.numbers[0] >= 0.5);
    let found = findings(&rows);
    assert_eq!(conditions(&found), ["rows with 'a' 0.5 or more"]);
    assert_eq!(found[0].direction, None);
    rows.iter_mut()
        .for_each(|case| case.numbers[1] = -case.numbers[0]);
    assert_eq!(findings(&rows).len(), 1);
}

#[test]
fn a_range_of_the_model_has_its_precision_and_is_named_by_its_only_value() {
    for (high, expected) in [
        (1.0, "rows with 'a' = 1"),
        (0.5 - 1e-9, "rows with 'a' 0.5 or more"),
    ] {
        let mut rows = planted(0, 2_000, 0.4, |case| case.numbers[0] >= 0.5);
        for case in &mut rows {
            case.numbers[0] = high * case.numbers[0].round();
        }
        assert_eq!(conditions(&findings(&rows)), [expected]);
    }
}

#[test]
fn a_pair_is_found_where_no_single_condition_differs() {
    let found = findings(&planted(0, 2_000, 0.4, |case| {
        (case.numbers[0] < 0.5) == (case.numbers[1] < 0.5)
    }));
    assert_eq!(found[0].family, "column a and column b");
    assert!(found[0].value < 0.6, "{found:?}");
}

#[test]
fn the_end_of_a_sorted_file_is_in_the_sample() {
    let rows = cases(0, 125_000, |case, at, _| {
        case.numbers[0] = (at / 25_000) as f64;
        case.error = f64::from(at >= 100_000);
    });
    let found = analyse("accuracy", 1, &rows).findings;
    assert_eq!(conditions(&found), ["rows with 'a' = 4"]);
    assert!(
        (found[0].share - 0.2).abs() < 0.005 && found[0].overall == 0.8,
        "{found:?}"
    );
}

#[test]
fn a_regressor_has_findings_in_its_units() {
    let rows = cases(0, 1_000, |case, _, random| {
        case.error = if case.region == "south" {
            -900.0
        } else {
            200.0 * (random() - 0.5)
        };
    });
    let found = analyse(ABSOLUTE_ERROR.name, 3, &rows).findings;
    assert_eq!(conditions(&found), ["rows with 'region' = 'south'"]);
    assert_eq!(
        (found[0].value, found[0].direction),
        (900.0, Some(ErrorDirection::TooLow))
    );
}

/// Errors within ±1, of which the fraction `rate` is `size` lower where `is_weak`.
fn with_large_errors(seed: u64, rate: f64, size: f64, is_weak: fn(&Case) -> bool) -> Vec<Case> {
    cases(seed, 3_000, |case, _, random| {
        case.error = random() - random() - size * f64::from(random() < rate && is_weak(case));
    })
}

#[test]
fn rare_large_errors_are_found_beside_an_outlier() {
    let mut rows = with_large_errors(0, 0.03, 500.0, |case| case.numbers[1] >= 0.7);
    rows.iter_mut().find(|case| case.numbers[1] >= 0.7).unwrap().error = -1e5;
    let found = analyse(ABSOLUTE_ERROR.name, 3, &rows).findings;
    assert_eq!(found.len(), 1, "{found:?}");
    assert_eq!(found[0].family, "column b");
    let total: f64 = rows.iter().map(|case| case.error.abs()).sum();
    assert!((found[0].overall - total / 3_000.0).abs() < 1e-9);
    assert!(
        found[0].value * found[0].share > 0.98 * found[0].overall && found[0].share < 0.35,
        "{found:?}"
    );
}

#[test]
fn the_direction_is_that_of_the_mean_error() {
    // In the south, most predictions are slightly too high, and a few are far too low.
    let mut rows = with_large_errors(0, 0.08, 100.0, |case| case.region == "south");
    rows.iter_mut()
        .for_each(|case| case.error += f64::from(case.region == "south"));
    let found = analyse(ABSOLUTE_ERROR.name, 3, &rows).findings;
    assert_eq!(conditions(&found), ["rows with 'region' = 'south'"]);
    assert_eq!(found[0].direction, Some(ErrorDirection::TooLow));
}

#[test]
fn the_detectable_rise_is_found_in_usual_and_in_large_errors() {
    let rows = |seed| with_large_errors(seed, 0.01, 100.0, |_| true);
    let rise = analyse(ABSOLUTE_ERROR.name, 3, &rows(0)).detectable_drop.unwrap();
    for size in [rise, 30.0, 100.0] {
        let is_found = |seed: &u64| {
            let mut rows = rows(*seed);
            for (case, at) in rows.iter_mut().zip(seed << 16..) {
                let is_raised = case.numbers[1] > 0.9 && uniform(at) < rise / size;
                case.error = case.error.abs() + size * f64::from(is_raised);
            }
            let found = analyse(ABSOLUTE_ERROR.name, 3, &rows).findings;
            found.iter().any(|finding| finding.family == "column b")
        };
        let found = (1..=30).filter(is_found).count();
        assert!(
            found >= 21,
            "{rise} in errors of {size} was found in {found} of 30 tables"
        );
    }
}

type Cell = fn(u64, f64) -> String;

/// The untested ones of these columns, which are not inputs, given each row's number and label.
fn untested(is_regression: bool, columns: &[(&str, Cell)]) -> Vec<String> {
    let score = if is_regression {
        ABSOLUTE_ERROR.name
    } else {
        "accuracy"
    };
    let mut plan = ConditionPlan::of_classes(&["no".to_owned(), "yes".to_owned()], score);
    plan.columns
        .extend(columns.iter().enumerate().map(|(at, (name, cell))| {
            let source = match cell(0, 0.0).parse::<f64>() {
                Ok(_) => ColumnSource::NumericCell(at),
                Err(_) => ColumnSource::Category(at),
            };
            TestedColumn::other(name, source)
        }));
    let scope = Scope {
        score: score.to_owned(),
        models: vec!["m".to_owned()],
        ..Scope::default()
    };
    let mut found = ByCondition::new(plan, &scope);
    for at in 0..8_000 {
        let value = (100.0 * uniform(at + 9_000)).round() + (at / 4_000 * 300) as f64;
        let cells = Vec::from_iter(columns.iter().map(|(_, cell)| cell(at, value)));
        found.add(&Row {
            label: match is_regression {
                true => Label::Value(value),
                false => Label::Class(u16::from(value > 50.0)),
            },
            scores: &[1.0],
            cells: &Vec::from_iter(cells.iter().map(String::as_str)),
            ..Row::default()
        });
    }
    let found = found.finish(&LabelMargins::default(), &mut Vec::new()).remove(0);
    found.tested.unwrap().untested_columns
}

#[test]
fn identifiers_and_restatements_of_the_label_are_named_as_untested() {
    let of_values = untested(
        true,
        &[
            ("instant", |at, _| (3 * at).to_string()),
            ("day", |at, _| format!("day {}", at / 24)),
            ("year", |at, _| (at / 4_000).to_string()),
            ("casual", |at, _| (at % 90).to_string()),
            ("hour", |at, _| (at % 24).to_string()),
            ("registered", |at, label| (label - (at % 90) as f64).to_string()),
            ("logarithm", |_, label| label.ln_1p().to_string()),
            ("price", |at, _| (1e9 * uniform(at)).round().to_string()),
        ],
    );
    assert_eq!(of_values, ["instant", "day", "casual", "registered", "logarithm"]);
    let of_classes = untested(
        false,
        &[
            ("name", |_, label| format!("is {}", label > 50.0)),
            ("code", |_, label| u8::from(label > 50.0).to_string()),
            ("year", |at, _| (at / 4_000).to_string()),
            ("remark", |at, _| format!("text {at}")),
        ],
    );
    assert_eq!(of_classes, ["name", "code", "remark"]);
}

#[test]
fn an_oversampled_category_has_its_weighted_share() {
    let mut rows = planted(0, 1_000, 0.4, |case| case.region == "south");
    for case in &mut rows {
        case.record.weight = Some(if case.region == "south" { 1.0 } else { 33.0 });
    }
    let found = findings(&rows);
    assert_eq!(conditions(&found), ["rows with 'region' = 'south'"]);
    assert!((found[0].share - 0.01).abs() < 0.002, "{found:?}");
}

#[test]
fn class_findings_depend_on_neither_order_nor_names_of_persons_nor_columns() {
    let mut rows = planted(0, 900, 0.3, |case| case.class == 0);
    (0..)
        .zip(&mut rows)
        .for_each(|(at, case)| case.record.person = Some(person(at % 70)));
    let before = findings(&rows);
    (0..)
        .zip(&mut rows)
        .for_each(|(at, case)| case.record.person = Some(person(999 - at % 70)));
    rows.sort_by(|one, other| one.numbers[0].total_cmp(&other.numbers[0]));
    assert_eq!(conditions(&before), ["true class 'no'"]);
    assert_eq!(analyse("accuracy", 0, &rows).findings, before);
}

#[test]
fn a_column_without_levels_is_named() {
    let rows = cases(0, 400, |case, _, _| case.numbers[1] *= 1e-9);
    assert_eq!(
        analyse("accuracy", 3, &rows).tested.unwrap().untested_columns,
        ["b"]
    );
    assert!(analyse("accuracy", 3, &[]).tested.is_none());
}

#[test]
fn edges_are_round_and_set_frequent_values_apart() {
    let evenly = Vec::from_iter((0..1_000).map(|at| 0.000_01 + 0.1 * f64::from(at)));
    assert_eq!(
        deciles(&evenly),
        Vec::from_iter((1..10).map(|tenth| tenth * 10_000_000))
    );
    assert_eq!(
        deciles(&[vec![0.0; 97], vec![1.0, f64::NAN]].concat()),
        [1_000_000]
    );
    assert_eq!(deciles(&[10_001.0, 10_002.0]), [10_002_000_000]);
    assert_eq!(deciles(&[0.0, f64::from(0.7_f32)]), [699_999]);
    assert!(deciles(&[7.0; 5]).is_empty() && deciles(&[]).is_empty());
}

#[test]
fn the_detectable_drop_is_found() {
    let rows = |seed, drop| planted(seed, 2_000, drop, |case| case.numbers[1] > 0.9);
    let drop = analyse("accuracy", 3, &rows(0, 0.0)).detectable_drop.unwrap();
    let is_planted = |finding: &Finding| finding.family == "column b";
    let found = (1..=200)
        .filter(|seed| findings(&rows(*seed, drop)).iter().any(is_planted))
        .count();
    assert!(found >= 150, "{drop} was found in {found} of 200 tables");
}

/// At most 5% of simulated tables have a finding.
fn assert_rare(score: &str, mut edit: impl FnMut(&mut Case, u64, Random<'_>)) {
    let found = (0..200).filter(|seed| {
        !analyse(score, 3, &cases(*seed, 600, &mut edit))
            .findings
            .is_empty()
    });
    let found = found.count();
    assert!(found <= 10, "{found} of 200");
}

#[test]
fn false_findings_are_rare_with_pairs() {
    assert_rare("accuracy", |case, _, random| {
        case.error = f64::from(random() < 0.2)
    });
}

#[test]
fn false_findings_are_rare_with_weights_that_depend_on_the_error() {
    assert_rare("accuracy", |case, _, random| {
        case.error = f64::from(random() < 0.7);
        case.record.weight = Some((2.0 * random()).exp() * (20.0 - 19.0 * case.error));
    });
}

#[test]
fn false_findings_are_rare_if_a_person_repeats_inputs_and_errors() {
    let mut first = Case::default();
    assert_rare("accuracy", |case, at, random| {
        if at == 0 || random() < 0.15 {
            first = *case;
            first.error = f64::from(random() < 0.3);
            first.record.person = Some(person(at));
        }
        *case = first;
    });
}

#[test]
fn false_findings_are_rare_if_a_person_always_gets_one_prediction() {
    let mut predicted = 0;
    assert_rare("accuracy", |case, at, random| {
        if at.is_multiple_of(15) {
            predicted = u16::from(random() < 0.5);
        }
        case.record.person = Some(person(at / 15));
        case.error = f64::from(predicted != case.class);
    });
}

#[test]
fn false_findings_are_rare_with_cauchy_errors() {
    assert_rare(ABSOLUTE_ERROR.name, |case, _, random| {
        case.error = (std::f64::consts::PI * random()).tan()
    });
}

#[test]
fn false_findings_are_rare_with_rare_large_errors() {
    assert_rare(ABSOLUTE_ERROR.name, |case, _, random| {
        case.error = random() + 500.0 * f64::from(random() < 0.03)
    });
}

/// The verdicts on 2,000 rows, of which every fourth is in the south and every fifth is of class `yes`.
fn judged(mut errs: impl FnMut(u64) -> [bool; 2]) -> String {
    let mut plan = ConditionPlan::of_classes(&["no".to_owned(), "yes".to_owned()], "accuracy");
    plan.parents = vec![None, Some(0)];
    plan.columns
        .push(TestedColumn::other("region", ColumnSource::Category(0)));
    let scope = Scope {
        models: vec!["old".to_owned(), "new".to_owned()],
        ..Scope::default()
    };
    let mut found = ByCondition::new(plan, &scope);
    for at in 0..2_000_u64 {
        let class = u16::from(at % 5 == 1);
        let errors = errs(at);
        found.add(&Row {
            label: Label::Class(class),
            scores: &errors.map(|is_wrong| f64::from(!is_wrong)),
            predictions: &errors.map(|is_wrong| RowPrediction::Class {
                code: class ^ u16::from(is_wrong),
                bin: None,
            }),
            cells: &[if at % 4 == 1 { "south" } else { "north" }],
            ..Row::default()
        });
    }
    let verdicts = found
        .finish(&LabelMargins::default(), &mut Vec::new())
        .remove(1)
        .verdicts;
    verdicts
        .map(|own| own.sentences("new", 1).join(" "))
        .unwrap_or_default()
}

#[test]
fn a_fix_is_told_with_what_got_worse() {
    let text = judged(|at| [at % 4 == 1 && at < 1_000, at % 5 == 1 && at < 1_000]);
    for expected in [
        "1 fixed, 1 new, 1 worse.",
        "Fixed: rows with 'region' = 'south' (accuracy +40.0 points",
        "New: true class 'yes' (accuracy -37.5 points",
        "Worse: rows with 'region' = 'north'",
    ] {
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn a_small_paired_gain_is_significant_but_no_fix() {
    let text = judged(|at| [1_000, 920].map(|end| at % 4 == 1 && at < end));
    // 20 ± 2.498 · √21 of 500 rows.
    assert!(
        text.ends_with("Remaining: rows with 'region' = 'south' (accuracy +4.0 points [+1.7, +6.3])."),
        "{text}"
    );
}

#[test]
fn a_weakness_is_rarely_fixed_while_a_gap_remains_and_usually_once_it_is_gone() {
    let mut positions = 0..;
    let mut fixed_in_100 = |gap: f64| {
        let mut errs =
            |at: u64, gap: f64| uniform(positions.next().unwrap()) < 0.1 + gap * f64::from(at % 4 == 1);
        let texts = (0..100).map(|_| judged(|at| [errs(at, 0.4), errs(at, gap)]));
        texts
            .filter(|text| text.contains("Fixed: rows with 'region' = 'south'"))
            .count()
    };
    let [gone, small, large] = [0.0, 0.05, 0.1].map(&mut fixed_in_100);
    assert!(gone >= 60 && small <= 5 && large == 0, "{gone}, {small}, {large}");
}

#[test]
fn equally_good_versions_rarely_get_a_verdict_of_change() {
    let mut positions = 0..;
    let mut errs = |at: u64| uniform(positions.next().unwrap()) < if at % 4 == 1 { 0.25 } else { 0.2 };
    let texts = (0..200).map(|_| judged(|at| [errs(at), errs(at)]));
    let changed = texts
        .filter(|text| ["Fixed", "New", "Worse"].iter().any(|word| text.contains(word)))
        .count();
    assert!(changed <= 12, "{changed}");
}
