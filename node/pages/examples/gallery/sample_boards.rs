//! Boards that differ from the usual one, and a trend.

use std::collections::BTreeMap;

use fieldmark_api::boards::{WeaknessChanges, Weaknesses};
use fieldmark_node_core::views::board::{
    Board, Change, ContributorChange, Direction, Estimate, Groups, InUse, ModelTrend, Point, Range, Strength,
    Strengths, Trend, TrendWindow, Without, WithoutGroups,
};
use fieldmark_protocol::id::ContentHash;
use fieldmark_results::Finding;

use super::{MARCH, SLICES, board, cell, fixed, id, lowest, row, unknown};

/// Three models within each other's intervals, an aggregator that the reader does not trust, one silent.
/// Three replicate groups, one of which makes a difference.
pub(crate) fn grouped_board() -> Board {
    let mut board = board();
    board.replicate_groups = Some(Groups {
        groups: 3,
        reports: vec![6, 5, 5],
        seed: Some(ContentHash::of(b"seed")),
    });
    board.contributors = 16;
    for row in &mut board.models {
        let field = row.field.score.map_or(0.5, |score| score.to_f64());
        let score = |by: f64| Some(fixed(field + by));
        let [best, worst] = row.rank;
        let without = |group, by, rank| Without {
            group,
            score: score(by),
            rank,
        };
        row.without_groups = Some(WithoutGroups {
            field: Some(Range {
                lowest: fixed(field - 0.012),
                highest: fixed(field + 0.007),
            }),
            rank_changes: best == 2,
            slices: BTreeMap::new(),
            without: vec![
                without(1, 0.003, row.rank),
                without(2, 0.007, row.rank),
                without(3, -0.012, if best == 2 { [best, worst + 1] } else { row.rank }),
            ],
        });
    }
    board
}

pub(crate) fn close_board() -> Board {
    let mut board = board();
    board.models = vec![
        row("a@1", [1, 3], [0.96, 0.81, 0.85, 0.74, 0.83]),
        row(
            "a-model-with-a-really-long-name-that-somebody-thought-was-clever@10.22.333-rc.4",
            [1, 3],
            [0.97, 0.80, 0.84, 0.74, 0.83],
        ),
        row("b@1", [1, 3], [0.95, 0.80, 0.84, 0.73, 0.83]),
    ];
    for row in &mut board.models {
        row.calibration_gap = None;
    }
    board.separable = false;
    board.trusted = false;
    for seat in board.committee.iter_mut().skip(1) {
        seat.silent = seat.name.as_deref() == Some("City Library Trust");
        seat.trusted = seat.silent;
        seat.name = seat.name.take().filter(|_| seat.trusted);
    }
    board.eligibility = "list".to_owned();
    board.records = None;
    board
}

/// The board before anything is released, or after nothing was.
pub(crate) fn in_phase(phase: &'static str) -> Board {
    let mut board = board();
    board.phase = phase.to_owned();
    board.contributors = 7;
    board.records = None;
    board.influence = None;
    board.separable = false;
    if phase == "aborted" {
        board.abort = Some("The scenario's camera firmware was recalled; a new window will be posed.".into());
    }
    for row in &mut board.models {
        row.field = unknown();
        row.slices.clear();
        row.worst_slice = None;
        row.worst_score = None;
        row.calibration_gap = None;
        row.rank = [1, 6];
    }
    board
}

/// Released, but the records drown in the noise.
pub(crate) fn too_few() -> Board {
    let mut board = in_phase("released");
    for row in &mut board.models {
        row.slices = SLICES
            .iter()
            .map(|slice| ((*slice).to_owned(), unknown()))
            .collect();
    }
    board
}

/// Pairs were compared, one slice is of too few records, and an aggregator published two values.
pub(crate) fn pairs_board() -> Board {
    let mut board = board();
    board.metric = "preference".to_owned();
    board.strengths = Some(Strengths {
        separable: true,
        conservative: true,
        reason: None,
    });
    let count = board.models.len();
    for (at, row) in board.models.iter_mut().enumerate() {
        let value = 0.45 * (count as f64 / 2.0 - at as f64);
        row.strength = Some(Strength {
            value: fixed(value),
            lo: fixed(value - 0.31),
            hi: fixed(value + 0.31),
            rank: row.rank,
            separated: at == 0,
        });
        row.slices.insert("occlusion".into(), unknown());
        row.worst_slice = Some("low-light".into());
        let score = row.slices.get("low-light").and_then(|cell| cell.score);
        row.worst_score = score.map(|score| lowest(score.to_f64()));
    }
    for seat in board.committee.iter_mut().skip(1).take(1) {
        seat.faults = vec!["published two conflicting aggregates".into()];
    }
    board.previous = Some(id("window 0"));
    board
}

/// A window of real use: one model, and a part of what was drawn never labelled.
pub(crate) fn in_use_board() -> Board {
    let mut board = board();
    board.slices = vec!["field".into()];
    board.clean_slice = "field".into();
    board.models.truncate(1);
    for row in &mut board.models {
        row.slices = BTreeMap::from([("field".into(), cell(0.87, 0.03))]);
        row.worst_slice = Some("field".into());
        row.worst_score = Some(lowest(0.87));
        row.rank = [1, 1];
        row.weaknesses = Some(weaknesses(1));
    }
    board.in_use = Some(InUse {
        window: 3,
        windows: 52,
        rate: fixed(0.25),
        logged: None,
        default_label: None,
        label_bias: None,
        unlabelled: Some(Estimate {
            value: fixed(113.0),
            lo: fixed(81.0),
            hi: fixed(145.0),
        }),
    });
    board
}

/// Two findings, of which the parent had one.
pub(crate) fn weaknesses(windows_pooled: usize) -> Weaknesses {
    let finding = |family: &str, condition: &str, share, value: f64| Finding {
        family: family.to_owned(),
        condition: condition.to_owned(),
        share,
        is_share_minimum: false,
        metric: "accuracy".to_owned(),
        value,
        lo: value - 0.06,
        hi: value + 0.06,
        overall: 0.87,
        ..Finding::default()
    };
    Weaknesses {
        unresolved: Vec::new(),
        is_held_out: false,
        findings: vec![
            finding("brightness", "dark images", 0.11, 0.61),
            finding("true class", "true class '7'", 0.09, 0.72),
        ],
        conditions_scored: 17,
        detectable_drop: None,
        tested: None,
        windows_pooled,
        verdicts: None,
        since_parent: Some(WeaknessChanges {
            parent: id("digits-augmented@1.0.0"),
            name: "digits-augmented@1.0.0".to_owned(),
            same_records: true,
            fixed: vec!["blurry images".to_owned()],
            new: vec!["true class '7'".to_owned()],
            remaining: vec!["dark images".to_owned()],
            undecided: Vec::new(),
            worse: Vec::new(),
            improved: Vec::new(),
        }),
    }
}

/// Four windows: one model fell, one joined late, one left.
pub(crate) fn trend() -> Trend {
    let window = |at: u64| TrendWindow {
        challenge: id(&format!("window {at}")),
        name: if at == 0 {
            "digits".into()
        } else {
            format!("digits-w{at}")
        },
        opens_at_ms: MARCH + at * 604_800_000,
        closes_at_ms: MARCH + at * 604_800_000 + 7_200_000,
        phase: "released".to_owned(),
        trusted: true,
        contributors: 12,
        records: None,
        label_bias: None,
        unvetted: None,
        warnings: Vec::new(),
    };
    let model = |name: &str, first: usize, scores: &[f64]| {
        let point = |(at, score): (usize, &f64)| Point {
            window: first + at,
            field: cell(*score, 0.021),
            slices: [("clean", 0.04), ("blur", 0.01), ("low-light", -0.05)]
                .map(|(slice, more)| (slice.to_owned(), cell(score + more, 0.03)))
                .into(),
            rank: [1, 2],
        };
        let change = |(at, (older, newer)): (usize, (&f64, &f64))| {
            let difference = newer - older;
            Change {
                from: first + at,
                to: first + at + 1,
                difference: fixed(difference),
                lo: fixed(difference - 0.05),
                hi: fixed(difference + 0.05),
                direction: match difference {
                    d if d > 0.05 => Direction::Rose,
                    d if d < -0.05 => Direction::Fell,
                    _ => Direction::Unclear,
                },
                contributors: None,
            }
        };
        ModelTrend {
            release: id(name),
            name: name.to_owned(),
            points: scores.iter().enumerate().map(point).collect(),
            changes: scores
                .iter()
                .zip(scores.iter().skip(1))
                .enumerate()
                .map(change)
                .collect(),
            pooled: scores
                .first()
                .filter(|_| first == 0)
                .map(|score| cell(*score, 0.012)),
        }
    };
    Trend {
        differences: Vec::new(),
        challenge: id("challenge"),
        windows: (0..4).map(window).collect(),
        ranking: None,
        per_person: None,
        models: vec![
            model("digits-augmented@2.0.0", 0, &[0.888, 0.891, 0.884, 0.79]),
            model("digits-vit-tiny@0.3.0", 2, &[0.80, 0.87]),
            without_the_largest(model("digits-linear@0.9.1", 0, &[0.65, 0.62])),
        ],
    }
}

/// The trend of a model in whose later windows the largest contributor is missing.
fn without_the_largest(mut model: ModelTrend) -> ModelTrend {
    for change in &mut model.changes {
        let [value, lo, hi] = [-2_013.0, -2_140.0, -1_890.0].map(fixed);
        change.contributors = Some(ContributorChange {
            reports: [12, 11],
            records: Estimate { value, lo, hi },
        });
    }
    model
}
