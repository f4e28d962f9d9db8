//! News of releases that are significantly worse or better than the one before.
//!
//! A loss is an item of its own. A gain has the kind of results, because the news of its result tells it.

use fieldmark_fl::board::is_lower_better;
use fieldmark_fl::interval::{Interval, Micro, Release as Aggregate};
use fieldmark_fl::rank;
use fieldmark_fl::regression::{self, Difference};
use fieldmark_fl::sites::Sites;
use fieldmark_ledger::catalogue::{Model, ReleaseView};
use fieldmark_protocol::RecordId;

use super::results::Measured;
use super::{News, NewsKind, news_id, published};
use crate::specs::challenges::ranking;
use crate::views::board::{between, contributor_change};

/// Two releases on a board, or on two.
struct Comparison<'a> {
    model: &'a Model,
    release: &'a ReleaseView,
    before: &'a ReleaseView,
    /// The newer release's first.
    boards: Vec<&'a Measured>,
    /// What is significant, and whether the newer release is worse there.
    found: Vec<(bool, String)>,
    /// By which method.
    how: String,
}

/// What is significant between a release and the one before: on each board where both stand, or else between the latest
/// board of each.
pub(super) fn comparisons<'a>(
    model: &'a Model,
    release: &'a ReleaseView,
    before: &'a ReleaseView,
    boards: &[&'a Measured],
) -> Vec<News> {
    let mut found: Vec<(Vec<&'a Measured>, Found)> = Vec::new();
    let shared = |board: &&&Measured| board.place(&release.id).and(board.place(&before.id)).is_some();
    for board in boards.iter().filter(shared) {
        found.extend(on_one_board(release, before, board).map(|differs| (vec![*board], differs)));
    }
    let newest = |id: &RecordId| boards.iter().find(|board| board.place(id).is_some());
    if found.is_empty()
        && let Some((ours, theirs)) = newest(&release.id).zip(newest(&before.id))
    {
        found.extend(
            across_boards(release, before, ours, theirs).map(|differs| (vec![*ours, *theirs], differs)),
        );
    }
    let news = |(boards, (found, how))| {
        let comparison = Comparison {
            model,
            release,
            before,
            boards,
            found,
            how,
        };
        [true, false].map(|is_worse| comparison.item(is_worse))
    };
    found.into_iter().flat_map(news).flatten().collect()
}

/// What differs, and how that was found.
type Found = (Vec<(bool, String)>, String);

fn on_one_board(release: &ReleaseView, before: &ReleaseView, board: &Measured) -> Option<Found> {
    let (newer, older) = board.place(&release.id).zip(board.place(&before.id))?;
    let mean = mean(&board.aggregate, newer, older).map(|(difference, interval)| {
        let line = line("the mean of all slices", difference, interval.low, interval.high);
        (
            (interval.high < Micro(0)) != is_lower_better(&board.aggregate),
            line,
        )
    });
    if board.is_per_site() {
        // Only field scores are compared within sites. A slice's sums would mix the sites.
        let how = "the mean difference within sites on one leaderboard";
        // The leaderboard's warnings cover only its winner, which may be neither of these releases.
        let is_fragile = Sites::of(&board.aggregate).is_some_and(|sites| sites.is_fragile());
        let limit = if is_fragile {
            ", where one site could have decided a difference"
        } else {
            ""
        };
        return Some((Vec::from_iter(mean), format!("{how}{limit}")));
    }
    let slices = regression::on_one_board(&board.aggregate, newer, older);
    let found = mean
        .into_iter()
        .chain(slices.iter().map(|found| told(board, found)));
    Some((
        found.collect(),
        "simultaneous confidence intervals on one leaderboard".to_owned(),
    ))
}

/// The comparison of field scores that the board's rank sets rest on, if it is significant.
fn mean(aggregate: &Aggregate, newer: u16, older: u16) -> Option<(Micro, Interval)> {
    let (difference, interval) = between(&rank::rank(aggregate).comparisons, newer, older)?;
    (interval.high < Micro(0) || interval.low > Micro(0)).then_some((difference, interval))
}

fn across_boards(
    release: &ReleaseView,
    before: &ReleaseView,
    ours: &Measured,
    theirs: &Measured,
) -> Option<Found> {
    let (newer, older) = ours.place(&release.id).zip(theirs.place(&before.id))?;
    let [one, other] = [ours, theirs].map(|board| {
        let extra = &board.inputs.task.task.statistics.extra;
        (ranking::label(extra), extra.error_cap())
    });
    if one != other || ours.is_per_site() || theirs.is_per_site() {
        return None;
    }
    let names = &theirs.inputs.task.task.statistics.slices;
    let equal = ours.inputs.task.task.statistics.slices.iter().zip(0u16..);
    let slices: Vec<(u16, u16)> = equal
        .filter_map(|(name, at)| {
            let there = names.iter().position(|other| other == name)?;
            Some((at, u16::try_from(there).ok()?))
        })
        .collect();
    let (newer, older) = (ours.standing(newer), theirs.standing(older));
    let differences = regression::across_boards(newer, older, &slices);
    let who = contributor_change(&older.participation(), &newer.participation()).map_or_else(
        || ", whose companies may differ".to_owned(),
        |change| change.caveat(),
    );
    let how =
        format!("non-overlapping confidence intervals on same-named slices of different leaderboards{who}");
    Some((differences.iter().map(|found| told(ours, found)).collect(), how))
}

fn told(board: &Measured, found: &Difference) -> (bool, String) {
    let (name, interval) = (board.slice(found.slice), found.interval);
    let line = line(name, found.difference, interval.low, interval.high);
    (found.is_worse(), line)
}

/// `low-light -0.300 [-0.340, -0.260]`
pub(super) fn line(what: &str, difference: Micro, low: Micro, high: Micro) -> String {
    format!(
        "{what} {:+.3} [{:+.3}, {:+.3}]",
        difference.to_f64(),
        low.to_f64(),
        high.to_f64()
    )
}

impl Comparison<'_> {
    /// The item for what is worse, or for what is better.
    fn item(&self, is_worse: bool) -> Option<News> {
        let (release, before) = (self.release, self.before);
        let (first, last) = (self.boards.first()?, self.boards.last()?);
        let (told, others): (Vec<_>, Vec<_>) = self.found.iter().partition(|(worse, _)| *worse == is_worse);
        let lines: Vec<&str> = told.iter().map(|(_, line)| line.as_str()).collect();
        if lines.is_empty() {
            return None;
        }
        let mut about: Vec<&[u8]> = vec![release.id.as_bytes(), before.id.as_bytes()];
        about.extend(
            self.boards
                .iter()
                .map(|board| board.inputs.challenge.id.as_bytes().as_slice()),
        );
        let place = match self.boards.len() {
            1 => first.name().to_owned(),
            _ => format!("{}, compared with {}", first.name(), last.name()),
        };
        let (kind, way) = match (is_worse, others.is_empty()) {
            (true, _) => (NewsKind::Regression, "worse"),
            (false, true) => (NewsKind::Aggregate, "better"),
            (false, false) => (NewsKind::Aggregate, "better on some slices"),
        };
        let at_ms = self.boards.iter().map(|board| board.at_ms).max()?;
        let (label, other) = (release.label(), before.label());
        let metric = first.metric();
        // A gain follows the news of the first board's result, which has that board's warning.
        let warned = self.boards.iter().skip(usize::from(!is_worse));
        let warnings = String::from_iter(warned.clone().map(|board| board.warning()));
        Some(News {
            id: news_id(kind, self.model, &about),
            kind,
            at_ms: at_ms.max(release.created_at_ms),
            title: format!("{label} is significantly {way} than {other} in {place}"),
            detail: format!(
                "difference in {metric}: {} ({}; 95% confidence overall){warnings}",
                lines.join("; "),
                self.how
            ),
            warnings: warned.flat_map(|board| board.warnings.clone()).collect(),
            path: format!("/challenges/{}", first.inputs.challenge.id),
            records: self.boards.iter().flat_map(|board| board.shares()).collect(),
            ..published(self.model, release)
        })
    }
}
