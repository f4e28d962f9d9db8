//! A leaderboard with results for each site.

use fieldmark_api::boards::{Board, ClassShare, Estimate};
use fieldmark_fl::sites::{Effect, Scale, Site, Sites};

use super::{board, cell, fixed};

/// Each site's records, and the scores of the first two models there. The fifth has too few records, and the sixth inverted labels.
const SITES: [(f64, f64, f64); 7] = [
    (5_200.0, 0.86, 0.80),
    (1_900.0, 0.83, 0.79),
    (12_400.0, 0.85, 0.78),
    (640.0, 0.88, 0.80),
    (12.0, 0.5, 0.5),
    (3_100.0, 0.16, 0.21),
    (2_700.0, 0.84, 0.79),
];

/// Two models at seven sites, one of which contradicts the others, and a class whose share is outside its range.
pub(crate) fn sites_board() -> Board {
    let mut board = board();
    board.models.truncate(2);
    let site = |(records, first, second): (f64, f64, f64)| {
        let half = 1.0 / records.sqrt();
        let effect =
            |value: f64| (records > 20.0).then(|| Effect::of_interval(value, [value - half, value + half]));
        Site {
            records,
            scores: vec![effect(first), effect(second)],
            differences: vec![effect(first - second)],
        }
    };
    let sites = Sites {
        sites: SITES.map(site).into(),
        models: 2,
        scale: Scale::FRACTION,
    };
    let names = Vec::from_iter((1..=SITES.len()).map(|number| format!("site {number}")));
    let models = Vec::from_iter(board.models.iter().map(|row| row.name.clone()));
    let analysis = fieldmark_eval::sites::analysis(&sites, &names, &models);
    for (row, across) in board.models.iter_mut().zip(&analysis.scores) {
        if let Some(mean) = across.mean {
            row.field = cell(mean.value, mean.hi - mean.value);
        }
        row.rank = [1, 2];
    }
    board.sites = Some(Box::new(analysis));
    board.per_site = true;
    board.separable = false;
    board.contributors = 7;
    board.class_shares = vec![share("no", 0.79, None), share("yes", 0.21, Some([0.05, 0.15]))];
    board
}

fn share(class: &str, share: f64, expected: Option<[f64; 2]>) -> ClassShare {
    let [value, lo, hi] = [share, share - 0.004, share + 0.004].map(fixed);
    ClassShare {
        class: class.to_owned(),
        share: Estimate { value, lo, hi },
        expected: expected.map(|ends| ends.map(fixed)),
        outside: expected.is_some_and(|[_, high]| share > high),
    }
}
