//! No output of a selection contradicts itself about a finding or a metric.

use fieldmark_api::boards::WeaknessChanges;
use fieldmark_fl::gradient::{NORM_MAX, STEPS, Shape};
use fieldmark_fl::head::Label;
use fieldmark_fl::holdout::{self, Selector};
use fieldmark_protocol::task::ColumnLevels;
use proptest::prelude::*;

use super::*;
use crate::testing::Field;

const NOISE: f64 = 1.8;

/// Three tested findings, one that is not, and for a classifier one of a class.
fn terms(classes: usize) -> Improvement {
    let level = |first| ParentFinding::Levels {
        column: 0,
        first,
        last: first,
    };
    Improvement {
        columns: vec![ColumnLevels {
            name: "plan".into(),
            categories: ["a", "b", "c", "d"].map(String::from).into(),
            edges_micro: Vec::new(),
        }],
        classes: (0..classes).map(|class| format!("k{class}")).collect(),
        findings: (0..4)
            .map(level)
            .chain((classes > 0).then_some(ParentFinding::Class(0)))
            .collect(),
        ..Improvement::default()
    }
}

/// Groups of equal records: their number, their class, their level, and how good the parent and the corrected model are on them.
type Group = (usize, usize, u8, f32, f32);

fn select(classes: usize, groups: &[Group], noise: &[i16]) -> Selection {
    let mut selector = Selector::new(classes, (classes == 0).then_some((0.0, 20.0)));
    (selector.counts_omissions, selector.findings) = (true, 3);
    let persons = groups
        .iter()
        .flat_map(|&(count, class, level, parent, corrected)| {
            let class = class % classes.max(1);
            let outputs = |merit: f32| match classes {
                0 => vec![3.0 - merit],
                _ => (0..classes)
                    .map(|own| if own == class { merit } else { 0.0 })
                    .collect(),
            };
            let outcome = holdout::Outcome {
                label: Some(if classes == 0 {
                    Label::Value(0.0)
                } else {
                    Label::Class(class)
                }),
                parent: outputs(parent),
                corrected: outputs(corrected),
                findings: 1 << level,
            };
            vec![vec![outcome]; count]
        });
    let shape = Shape::new(holdout::current_length(classes, 3), NORM_MAX, STEPS).unwrap();
    let report = selector.report(shape, persons).into_iter().zip(noise);
    selector.read(
        &Vec::from_iter(report.map(|(sum, noise)| i128::from(sum + i64::from(*noise)))),
        STEPS,
        NOISE,
    )
}

/// The parent's value, the candidate's, the difference and its interval in a statement.
fn printed(line: &str) -> Option<Vec<f64>> {
    let (before, after) = line.split_once(" → ")?;
    let words = before.rsplit(' ').take(1).chain(after.split(' '));
    Some(
        words
            .filter_map(|word| word.trim_matches(['%', ',', '[', ']', '.']).parse().ok())
            .collect(),
    )
}

fn check_line(line: &str, sign: f64) {
    if line.contains(" → at most ") {
        return assert!(sign < 0.0, "{line}");
    }
    let Some([parent, candidate, difference, lo, hi]) =
        printed(line).map(|all| <[f64; 5]>::try_from(all).unwrap())
    else {
        return;
    };
    // Each of the three is rounded.
    let decimals = line
        .split(" → ")
        .nth(1)
        .unwrap()
        .split([',', '%'])
        .next()
        .unwrap()
        .split('.')
        .nth(1);
    let unit = 0.1_f64.powf(decimals.map_or(0, str::len) as f64);
    assert!((candidate - parent - difference).abs() < 1.01 * unit, "{line}");
    let [worst, best] = if sign > 0.0 { [lo, hi] } else { [-hi, -lo] };
    match line.split(':').next().unwrap() {
        "Worse" => assert!(best <= 0.0, "{line}"),
        "No significant change" | "Remaining, no significant change" => {
            assert!(worst <= 0.0 && best >= 0.0, "{line}")
        }
        _ => assert!(worst >= 0.0, "{line}"),
    }
}

/// A statement has the figures of its row in the table, and they are the JSON's, rounded.
fn check_table(scores: &HeldOutScores, lines: &[String]) {
    let rows = scores.rows();
    for line in lines.iter().filter(|line| line.ends_with("].")) {
        let is_same = |row: &Vec<String>| {
            if let Some((_, bounds)) = line.split_once(" → at most ") {
                let (most, interval) = bounds.split_once(", difference ").unwrap();
                return row[2].ends_with(&format!(" {most}]"))
                    && row[3].ends_with(interval.trim_end_matches('.'));
            }
            let [parent, candidate] = [1, 2].map(|at| row[at].split(' ').next().unwrap());
            let scores = if line.contains('→') {
                format!("{parent} → {candidate},")
            } else {
                String::new()
            };
            line.ends_with(&format!("{scores} {}.", row[3]))
        };
        assert!(rows.iter().any(is_same), "{line}: {rows:?}");
    }
    let findings = scores.findings.iter().filter(|one| one.class.is_none());
    let changes = scores
        .metrics
        .iter()
        .chain(&scores.balanced_accuracy)
        .chain(&scores.recalls);
    for (change, row) in changes.chain(findings.flat_map(|one| &one.change)).zip(&rows) {
        let text = row[3].split(' ').next().unwrap();
        let factor = if row[3].contains("points") { 100.0 } else { 1.0 };
        let unit = 0.1_f64.powf(text.split('.').nth(1).map_or(0, str::len) as f64);
        let error = text.parse::<f64>().unwrap() - factor * change.difference.value.to_f64();
        assert!(error.abs() <= 0.501 * unit, "{row:?}");
    }
}

/// Beside a later result, which has each finding in one of its lists or in none, at most one of the two gives it a status.
fn check_later(scores: &HeldOutScores, mut later: Weaknesses, places: &[u8]) {
    let listed = |place| {
        let found = scores
            .findings
            .iter()
            .zip(places)
            .filter(|(_, own)| **own == place);
        Vec::from_iter(found.map(|(one, _)| one.condition.clone()))
    };
    (later.is_held_out, later.verdicts, later.unresolved) = (false, None, listed(0));
    later.since_parent = Some(WeaknessChanges {
        parent: scores.parent.release,
        name: "old".into(),
        same_records: false,
        fixed: listed(1),
        new: listed(2),
        remaining: listed(3),
        undecided: listed(4),
        improved: listed(5),
        worse: Vec::new(),
    });
    let (first, second) = (
        scores.clone().before(&later).statements("new"),
        later.sentences("new", false, 9),
    );
    for (finding, place) in scores.findings.iter().zip(places) {
        let subject = finding
            .class
            .as_ref()
            .map_or(finding.condition.clone(), |class| format!("'{class}'"));
        let has_status = |line: &String| {
            line.contains(&subject)
                && ["fixed", "remaining"]
                    .iter()
                    .any(|word| line.to_lowercase().contains(word))
        };
        let is_stated_later = second.iter().any(|line| line.contains(&finding.condition));
        let is_fixed = finding.verdict == ConditionVerdict::Fixed;
        if finding.verdict == ConditionVerdict::Worse && ![1, 5].contains(place) {
            assert!(
                first
                    .iter()
                    .any(|line| line.starts_with("Worse") && line.contains(&subject)),
                "{first:?}"
            );
        }
        assert_eq!(
            first.iter().any(has_status),
            is_fixed && !is_stated_later,
            "{first:?} {second:?}"
        );
    }
}

fn check_findings(scores: &HeldOutScores, found: &Weaknesses, lines: &[String]) {
    for (finding, listed) in scores
        .findings
        .iter()
        .map(|one| (one, found.verdicts.as_ref().unwrap()))
    {
        let measured = finding.class.as_ref().filter(|_| finding.change.is_some());
        let subject = measured.map_or(finding.condition.clone(), |class| format!("recall of '{class}'"));
        let stated = Vec::from_iter(lines.iter().filter(|line| line.contains(&subject)));
        assert!(
            stated.len() == 1 || stated.is_empty() && finding.change.is_none(),
            "{subject}: {lines:?}"
        );
        for (label, verdict) in [
            ("Fixed", ConditionVerdict::Fixed),
            ("Worse", ConditionVerdict::Worse),
        ] {
            assert_eq!(
                stated.iter().any(|line| line.starts_with(label)),
                finding.verdict == verdict,
                "{lines:?}"
            );
        }
        let same = Vec::from_iter(
            listed
                .conditions
                .iter()
                .filter(|one| one.condition == finding.condition),
        );
        assert!(
            same.len() == 1 && same[0].verdict == finding.verdict,
            "{listed:?}"
        );
        assert!(scores.kept.is_some() || finding.verdict != ConditionVerdict::Fixed);
    }
}

fn check(mut board: Board, classes: usize, selection: &Selection, places: &[u8]) {
    let (terms, [version, parent]) = (terms(classes), [0, 1].map(|at| board.models[at].clone()));
    let named = NamedRelease {
        release: parent.release,
        name: Some(parent.name.clone()),
    };
    let scores = scores(selection, &terms, named, (board.task, true));
    let found = weaknesses(selection, &scores, &terms, &parent.name);
    let (id, is_kept) = (version.release, scores.kept.is_some());
    if let Some(headline) = scores.metrics.get(1) {
        add_scores(&mut board, headline, parent, is_kept.then_some(version));
    }
    board.selection = Some(Box::new(scores.clone()));
    let lines = board.conclusion().statements;
    let sign = if classes == 0 { -1.0 } else { 1.0 };
    lines.iter().for_each(|line| check_line(line, sign));
    let errors = scores
        .findings
        .iter()
        .flat_map(|one| &one.change)
        .chain(scores.metrics.get(1));
    let is_zero = |one: &&MetricChange| {
        classes == 0 && one.outcome == Outcome::Better && one.candidate.unwrap().value.0 == 0
    };
    let bounded = lines.iter().filter(|line| line.contains(" → at most "));
    assert!(bounded.count() >= errors.filter(is_zero).count(), "{lines:?}");
    check_table(&scores, &lines);
    check_later(&scores, found.clone(), places);
    assert_eq!(lines[0].contains("significantly better"), is_kept, "{lines:?}");
    assert!(found.summary("new", "accuracy", false, 9).is_empty());

    check_findings(&scores, &found, &lines);
    let Some(headline) = scores.metrics.get(1) else {
        return;
    };
    if classes > 0 && scores.recalls.len() == classes {
        let changes = || scores.recalls.iter().map(|recall| recall.difference.value.0);
        let range = changes().min().unwrap() - 1..=changes().max().unwrap() + 1;
        assert!(range.contains(&headline.difference.value.0), "{lines:?}");
    }
    if let Some(row) = board.models.iter().find(|row| row.release == id) {
        assert_eq!(row.field.estimate(), headline.candidate);
        assert_eq!(
            row.rank == [1, 1],
            lines[0].contains(&format!(": {} ", headline.name)),
            "{lines:?}"
        );
    }
}

#[test]
fn no_output_contradicts_itself_about_a_finding_or_a_metric() {
    let mut field = Field::new();
    let releases = ["1.1.0", "1.0.0"].map(|version| field.ada.release(&mut field.store, version));
    let id = field.challenge("tills", &releases, &["clean"], &[&[90], &[80]]);
    let board = crate::views::board::board(&field.store, &id, &field.policy()).unwrap();
    let groups = prop::collection::vec(
        (0_usize..250, 0_usize..3, 0_u8..4, -3_f32..3.0, -1.5_f32..3.0),
        1..14,
    );
    proptest!(|(classes in prop::sample::select(&[0_usize, 2, 3][..]), groups in groups, noise in prop::collection::vec(-5_000_i16..5_000, 48), places in prop::array::uniform5(0_u8..8))| {
        check(board.clone(), classes, &select(classes, &groups, &noise), &places);
    });
}
