//! The trend over the windows of a challenge: each model's field score over time, and its changes.
//!
//! Windows are found by their links ([`fieldmark_ledger::series`]); scores come from their released batches.
//! A [`TrendCache`] keeps what was folded in, so that a reader who comes again costs the new windows alone;
//! the trend is the same with and without one.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_fl::board::{
    self as scores, Participation, Series, SeriesWindow, Turnover, WindowScores, field_change,
};
use fieldmark_fl::interval::Micro;
use fieldmark_ledger::batch::{self, BatchView, Phase};
use fieldmark_ledger::board::gather;
use fieldmark_ledger::catalogue;
use fieldmark_ledger::series::{self, Window};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::task::{Statistics, Task, TaskKind};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_results::Warning;

use super::{
    BoardError, Cell, Change, ContributorChange, Direction, Estimate, ModelTrend, Point, Trend, TrendWindow,
    estimate, fixed, labelling,
};
use crate::aggregation::params::schema_params;
use crate::aggregation::reveal;
use crate::registry::lifecycle::phase_name;

/// Layouts that a cache keeps; a reader of more starts anew.
const LAYOUTS_MAX: usize = 64;

/// Windows whose warnings a cache keeps.
const WINDOWS_CACHED_MAX: usize = 16_384;

/// Released windows that were folded in before, by their series and what they measure.
#[derive(Debug, Default)]
pub struct TrendCache {
    layouts: BTreeMap<ContentHash, Series<RecordId>>,
    /// The committee's records from which each task's scores were computed.
    sources: BTreeMap<(ContentHash, RecordId), Vec<RecordId>>,
    /// The warnings of each challenge's leaderboard, with what can change them.
    warnings: BTreeMap<RecordId, (WarningInputs, Vec<Warning>)>,
    folded: u64,
}

/// What can change about a window after it is signed.
#[derive(Debug, PartialEq)]
struct WarningInputs {
    window: TrendWindow,
    records: Vec<RecordId>,
    policy: ContentHash,
}

impl TrendCache {
    /// How many aggregates were folded in so far.
    #[must_use]
    pub fn folded(&self) -> u64 {
        self.folded
    }

    /// A window with the warnings of its leaderboard, which is computed again only if they may have changed.
    fn with_warnings(
        &mut self,
        store: &dyn Read,
        policy: &TrustPolicy,
        window: TrendWindow,
        batch: &BatchView,
    ) -> Result<TrendWindow, BoardError> {
        let id = window.challenge;
        let current = WarningInputs {
            window: window.clone(),
            records: batch.records(),
            policy: policy.hash(),
        };
        let warnings = match self.warnings.remove(&id) {
            Some((before, warnings)) if before == current => warnings,
            _ => {
                let inputs = gather(store, &id)?.ok_or(BoardError::NoChallenge(id))?;
                super::warnings(store, &inputs, policy)?
            }
        };
        self.warnings.insert(id, (current, warnings.clone()));
        Ok(TrendWindow { warnings, ..window })
    }

    /// Drops a window's whole pool if its result is no longer the one that was folded in, as when a forged share is displaced.
    fn drop_if_changed(&mut self, layout: ContentHash, window: &Window, batch: &BatchView) {
        if self
            .sources
            .get(&(layout, window.task.id))
            .is_some_and(|records| *records != batch.records())
        {
            self.sources.remove(&(layout, window.task.id));
            self.layouts.remove(&layout);
        }
    }

    /// The scores of a window, folded in now if they were not before; nothing before its release.
    fn scores(
        &mut self,
        layout: ContentHash,
        window: &Window,
        batch: &BatchView,
    ) -> Result<Option<&WindowScores>, BoardError> {
        let (id, task) = (window.task.id, &window.task.task);
        if batch.phase != Phase::Released {
            return Ok(None);
        }
        let known = self
            .layouts
            .get(&layout)
            .is_some_and(|held| held.window(&id).is_some());
        if !known {
            self.fold(layout, &id, task, batch)?;
            self.sources.insert((layout, id), batch.records());
        }
        Ok(self.layouts.get(&layout).and_then(|held| held.window(&id)))
    }

    fn fold(
        &mut self,
        layout: ContentHash,
        id: &RecordId,
        task: &Task,
        batch: &BatchView,
    ) -> Result<(), BoardError> {
        let Some(aggregate) = reveal::sum(task, batch).filter(|_| task.round().is_none()) else {
            return Ok(());
        };
        let statistics = &task.statistics;
        let models = statistics.models().iter().map(RecordId::to_string).collect();
        let empty = Series::new(models, statistics.slices.clone(), schema_params(task))?;
        let series = self.layouts.entry(layout).or_insert(empty);
        if task.is_per_site() {
            let release = super::noisy_sum(task, batch);
            self.folded += u64::from(release.is_some_and(|release| series.insert_sites(*id, &release)));
            return Ok(());
        }
        let folded = series.insert(
            *id,
            &SeriesWindow {
                aggregate,
                sigma_squared: task.privacy.sigma_squared,
                aggregators: crate::aggregation::params::noises(task),
                contributors: batch.transcript().map_or(0, |t| t.count),
            },
        );
        // A window whose aggregate cannot be read has no point; its own board says why.
        self.folded += u64::from(matches!(folded, Ok(true)));
        Ok(())
    }

    /// The newest window whose layout has records, and that layout's pooled field scores if several windows have it.
    fn pooled(&self, layouts: &[ContentHash]) -> Option<(usize, Vec<Cell>)> {
        let has_records = |layout: &ContentHash| self.layouts.get(layout).is_some_and(Series::has_records);
        let newest = layouts.len().checked_sub(1)?;
        let window = layouts.iter().rposition(has_records).unwrap_or(newest);
        let series = self.layouts.get(layouts.get(window)?)?;
        let (view, is_unidentified) = (series.view(), series.is_unidentified());
        let is_several = view.windows.len() > 1;
        let table = view.pooled.filter(|_| is_several)?;
        let cells = table
            .rows
            .iter()
            .map(|row| labelling::cell(&row.field, is_unidentified));
        Some((window, cells.collect()))
    }
}

/// The key under which windows are pooled: the first window of their series, and what they measure.
fn layout(first: &Window, window: &Window) -> ContentHash {
    ContentHash::of(format!("{} {:?}", first.challenge.id, window.task.task.statistics).as_bytes())
}

/// The trend of the series that a challenge stands in.
///
/// # Errors
/// [`BoardError`]: the challenge is not known, or an aggregate cannot be read.
pub fn trend(
    store: &dyn Read,
    challenge: &RecordId,
    policy: &TrustPolicy,
    cache: &mut TrendCache,
) -> Result<Trend, BoardError> {
    let found = series::windows(store, challenge)?;
    let oldest = found.first().ok_or(BoardError::NoChallenge(*challenge))?;
    let layouts: Vec<ContentHash> = found.iter().map(|window| layout(oldest, window)).collect();
    if cache.layouts.len() > LAYOUTS_MAX {
        cache.layouts.clear();
        cache.sources.clear();
    }
    if cache.warnings.len() > WINDOWS_CACHED_MAX {
        cache.warnings.clear();
    }
    let mut batches = Vec::new();
    for (window, key) in found.iter().zip(&layouts) {
        let batch = batch::batch(store, window.task.batch())?;
        cache.drop_if_changed(*key, window, &batch);
        batches.push(batch);
    }
    let mut scores: Vec<Option<WindowScores>> = Vec::new();
    for ((window, batch), key) in found.iter().zip(&batches).zip(&layouts) {
        scores.push(cache.scores(*key, window, batch)?.cloned());
    }
    let mut windows = Vec::new();
    for ((window, batch), scores) in found.iter().zip(&batches).zip(&scores) {
        let trusted = super::ranks(store, policy, &window.task, batch)?;
        let window = TrendWindow {
            unvetted: super::unvetted(store, policy, &window.task)?,
            ..shown(window, batch, scores.as_ref(), trusted)
        };
        windows.push(cache.with_warnings(store, policy, window, batch)?);
    }
    let newest = found.last().map(|window| &window.task.task);
    let (pooled_at, pooled) = cache.pooled(&layouts).unwrap_or_default();
    let mut models = Vec::new();
    for (release, entries) in releases(&found) {
        let own = entries.iter().find(|(window, _)| *window == pooled_at);
        let first = entries.first().and_then(|(window, _)| found.get(*window));
        let external = first.and_then(|window| window.task.task.statistics.external(&release));
        let name = catalogue::release(store, &release)?.map(|view| view.label());
        let name = name.or_else(|| external.map(|model| model.title()));
        let scored = |&(window, at): &(usize, usize)| Some((window, scores.get(window)?.as_ref()?, at));
        let places: Vec<Place<'_>> = entries.iter().filter_map(scored).collect();
        models.push(ModelTrend {
            name: name.unwrap_or_else(|| release.short()),
            points: points(&found, &places),
            changes: changes(&found, &places),
            pooled: own.and_then(|(_, at)| pooled.get(*at).cloned()),
            release,
        });
    }
    Ok(Trend {
        differences: super::differences::over_windows(&with_distinct_records(&found, &scores)),
        challenge: *challenge,
        ranking: newest.and_then(|task| crate::specs::challenges::ranking::describe(&task.statistics.extra)),
        per_person: newest.and_then(crate::specs::challenges::per_person),
        windows,
        models,
    })
}

/// The released windows over which differences are pooled. A dataset enters a feedback series again for each set of releases, so only
/// the windows with the newest set count there.
fn with_distinct_records<'w>(
    windows: &'w [Window],
    scores: &'w [Option<WindowScores>],
) -> Vec<(&'w Statistics, &'w WindowScores)> {
    let released = windows.iter().zip(scores);
    let mut released =
        Vec::from_iter(released.filter_map(|(window, scores)| Some((&window.task.task, scores.as_ref()?))));
    // A version window repeats records of the others.
    released.retain(|(task, _)| !task.is_version_window());
    let releases = |task: &Task| BTreeSet::from_iter(task.statistics.releases.iter().copied());
    if let Some(newest) = released.last().map(|(task, _)| releases(task)) {
        released.retain(|(task, _)| match task.kind() {
            TaskKind::Feedback(_) => releases(task) == newest,
            TaskKind::Challenge | TaskKind::Campaign(_) => true,
        });
    }
    Vec::from_iter(
        released
            .into_iter()
            .map(|(task, scores)| (&task.statistics, scores)),
    )
}

fn shown(window: &Window, batch: &BatchView, scores: Option<&WindowScores>, trusted: bool) -> TrendWindow {
    let task = &window.task.task;
    let phase = match scores {
        Some(_) => phase_name(&batch.phase),
        None => reveal::result_phase(task, batch),
    };
    TrendWindow {
        challenge: window.challenge.id,
        name: window.challenge.challenge.name.clone(),
        opens_at_ms: task.opens_at_ms,
        closes_at_ms: task.closes_at_ms,
        phase: phase.to_owned(),
        trusted,
        unvetted: None,
        warnings: Vec::new(),
        contributors: batch.transcript().map_or(0, |t| t.count),
        records: scores.map(|scores| estimate(scores.records.value, scores.records.interval)),
        label_bias: scores.and_then(|scores| Some(labelling::describe(task, scores.label_bias.as_ref()?))),
    }
}

/// All releases, those of the newest window first, each with its windows and its column in them.
fn releases(windows: &[Window]) -> Vec<(RecordId, Vec<(usize, usize)>)> {
    let (mut order, mut entries) = (Vec::new(), BTreeMap::<RecordId, Vec<_>>::new());
    for (index, window) in windows.iter().enumerate().rev() {
        for (at, release) in window.task.task.statistics.models().into_iter().enumerate() {
            let own = entries.entry(release).or_default();
            order.extend(own.is_empty().then_some(release));
            own.push((index, at));
        }
    }
    let oldest_first = |release| {
        (
            release,
            entries.remove(&release).into_iter().flatten().rev().collect(),
        )
    };
    order.into_iter().map(oldest_first).collect()
}

/// A window with scores of a release: its index, its scores, and the release's column.
type Place<'a> = (usize, &'a WindowScores, usize);

fn points(windows: &[Window], places: &[Place<'_>]) -> Vec<Point> {
    let point = |&(window, scores, at): &Place<'_>| {
        let rank = scores.ranks.get(at)?;
        let names = windows.get(window)?.task.task.statistics.slices.iter().cloned();
        let is_unidentified = (scores.label_bias.as_ref()).is_some_and(scores::LabelBias::hides_scores);
        let cell = |score| labelling::cell(score, is_unidentified);
        Some(Point {
            window,
            field: cell(scores.fields.get(at)?),
            slices: names.zip(scores.slices.get(at)?.iter().map(cell)).collect(),
            rank: [rank.best, rank.worst],
        })
    };
    places.iter().filter_map(point).collect()
}

/// Scores under different error caps are not compared: a wider cap alone changes them.
fn changes(windows: &[Window], places: &[Place<'_>]) -> Vec<Change> {
    let cap = |at: usize| windows.get(at)?.task.task.statistics.extra.error_cap();
    let mut shown = places.to_vec();
    shown.retain(|(_, scores, at)| scores.fields.get(*at).and_then(|field| field.value()).is_some());
    let pairs = shown.iter().zip(shown.iter().skip(1));
    pairs
        .filter_map(|(&(from, older, before), &(to, newer, after))| {
            let change = field_change(older, before, newer, after).filter(|_| cap(from) == cap(to))?;
            let mut change = Change {
                from,
                to,
                difference: fixed(change.difference),
                lo: fixed(change.interval.low),
                hi: fixed(change.interval.high),
                direction: match change.direction {
                    scores::Direction::Rose => Direction::Rose,
                    scores::Direction::Fell => Direction::Fell,
                    scores::Direction::Unclear => Direction::Unclear,
                },
                contributors: contributor_change(&older.participation(), &newer.participation()),
            };
            // The same companies rarely have the same volume twice, so volume alone is only a caveat.
            if older.participation().contributors == newer.participation().contributors {
                change.direction = change.observed();
            }
            Some(change)
        })
        .collect()
}

/// How the contributors of two boards differ; nothing where they count as the same.
pub(crate) fn contributor_change(older: &Participation, newer: &Participation) -> Option<ContributorChange> {
    Turnover::between(older, newer)?;
    let (old, new) = (older.records, newer.records);
    let less = |one: Micro, other: Micro| fixed(Micro(one.0.saturating_sub(other.0)));
    Some(ContributorChange {
        reports: [older.contributors, newer.contributors],
        records: Estimate {
            value: less(new.value, old.value),
            lo: less(new.interval.low, old.interval.high),
            hi: less(new.interval.high, old.interval.low),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Field;
    use crate::views::board::{Fixed, board};

    /// Three windows: two of two models, then one that lost the first and gained a third.
    fn field() -> (Field, [RecordId; 3], [RecordId; 3]) {
        let mut field = Field::new();
        let [a, b, c] =
            ["1.0.0", "2.0.0", "3.0.0"].map(|version| field.ada.release(&mut field.store, version));
        let slices = ["clean", "blur"];
        let first = field.challenge("w0", &[a, b], &slices, &[&[90, 80], &[80, 70]]);
        let second = field.next("w1", first, &[a, b], &slices, &[&[90, 80], &[60, 50]]);
        let third = field.next("w2", second, &[b, c], &slices, &[&[61, 50], &[95, 90]]);
        (field, [a, b, c], [first, second, third])
    }

    fn of(field: &Field, id: &RecordId, cache: &mut TrendCache) -> Trend {
        trend(&field.store, id, &field.policy(), cache).unwrap()
    }

    #[test]
    fn a_fall_is_told_a_late_model_joins_and_a_withdrawn_one_keeps_its_row() {
        let (field, [a, b, c], [first, second, third]) = field();
        let found = of(&field, &second, &mut TrendCache::default());
        let names: Vec<RecordId> = found.windows.iter().map(|window| window.challenge).collect();
        assert_eq!(names, [first, second, third]);
        let model = |id: RecordId| found.models.iter().find(|model| model.release == id).unwrap();
        assert_eq!(
            found.models.iter().map(|m| m.release).collect::<Vec<_>>(),
            [b, c, a]
        );
        let directions = |id| {
            model(id)
                .changes
                .iter()
                .map(|change| change.direction)
                .collect::<Vec<_>>()
        };
        assert_eq!(directions(b), [Direction::Fell, Direction::Unclear]);
        assert_eq!(directions(a), [Direction::Unclear]);
        assert_eq!((model(a).points.len(), model(c).points.len()), (2, 1));
        // What it was entered in lists it still, and the next window, which it is not in, does not.
        let rows = |id: &RecordId| {
            let board = board(&field.store, id, &field.policy()).unwrap();
            board.models.iter().map(|row| row.release).collect::<Vec<_>>()
        };
        assert!(rows(&second).contains(&a) && !rows(&third).contains(&a));
        assert_eq!(
            board(&field.store, &third, &field.policy()).unwrap().previous,
            Some(second)
        );
    }

    /// The largest of twelve hospitals is gone from the second window, and nothing else has changed.
    #[test]
    fn a_missing_hospital_is_told_as_other_contributors_and_not_as_a_fall() {
        let mut field = Field::new();
        let release = field.ada.release(&mut field.store, "1.0.0");
        let slices = ["clean", "blur"];
        field.contributors = (12, 10_000);
        let first = field.challenge("w0", &[release], &slices, &[&[90, 80]]);
        field.contributors = (11, 8_000);
        let second = field.next("w1", first, &[release], &slices, &[&[86, 76]]);
        let third = field.next("w2", second, &[release], &slices, &[&[50, 40]]);
        let found = of(&field, &third, &mut TrendCache::default());
        let [one, two] = found.models[0].changes.as_slice() else {
            panic!("{found:?}")
        };
        assert!(
            one.hi < Fixed(0) && one.direction == Direction::Unclear,
            "{one:?}"
        );
        let told = one.contributors.map(|change| change.to_string());
        assert_eq!(
            told.as_deref(),
            Some("12 → 11 companies, about 2,000 fewer records")
        );
        assert_eq!((two.direction, two.contributors), (Direction::Fell, None));
        let blur = found.models[0].points[1].slices["blur"].score;
        assert_eq!(blur.map(|score| (score.to_f64() * 100.0).round()), Some(76.0));
    }

    #[test]
    fn a_drop_is_reported_with_a_caveat_when_the_volume_grew() {
        let mut field = Field::new();
        let release = field.ada.release(&mut field.store, "1.0.0");
        field.contributors = (12, 7_000);
        let first = field.challenge("w0", &[release], &["clean"], &[&[90]]);
        field.contributors = (12, 10_000);
        field.next("w1", first, &[release], &["clean"], &[&[70]]);
        let found = of(&field, &first, &mut TrendCache::default());
        let change = &found.models[0].changes[0];
        assert_eq!(change.direction, Direction::Fell);
        assert!(
            change
                .contributors
                .unwrap()
                .caveat()
                .contains("about 3,000 more records")
        );
    }

    #[test]
    fn only_new_aggregates_are_folded_in_and_the_trend_is_that_from_scratch() {
        let (mut field, [a, b, _], [first, second, third]) = field();
        let mut cache = TrendCache::default();
        of(&field, &first, &mut cache);
        assert_eq!(cache.folded(), 3);
        of(&field, &third, &mut cache);
        assert_eq!(cache.folded(), 3);
        let slices = ["clean", "blur"];
        let fourth = field.next("w3", second, &[a, b], &slices, &[&[80, 70], &[60, 50]]);
        let kept = of(&field, &fourth, &mut cache);
        assert_eq!(cache.folded(), 4);
        assert_eq!(kept, of(&field, &fourth, &mut TrendCache::default()));
        assert!(kept.models.iter().any(|model| model.pooled.is_some()));
        let other = field.challenge("other", &[a, b], &slices, &[&[10, 10], &[10, 10]]);
        assert_eq!(of(&field, &other, &mut cache).models[0].pooled, None);
    }

    #[test]
    fn a_window_has_the_warnings_of_its_leaderboard_for_each_reader() {
        let mut field = Field::new();
        let release = field.ada.release(&mut field.store, "1.0.0");
        let id = field.per_site("wards", &[release], &[&[85], &[85], &[85], &[85], &[15]]);
        let mut cache = TrendCache::default();
        for policy in [field.policy(), TrustPolicy::default(), field.policy()] {
            let found = trend(&field.store, &id, &policy, &mut cache).unwrap();
            let conclusion = board(&field.store, &id, &policy).unwrap().conclusion();
            assert_eq!(found.windows[0].warnings, conclusion.warnings);
            assert!(
                found
                    .warnings()
                    .concat()
                    .contains("wards: The results of site 5 contradict")
            );
        }
    }

    #[test]
    fn a_wrong_aggregate_is_named_and_its_window_stays_in_the_trend() {
        let (mut field, _, [first, second, third]) = field();
        let mut cache = TrendCache::default();
        of(&field, &first, &mut cache);
        field.contradict(second);
        let kept = of(&field, &third, &mut cache);
        assert_eq!(kept.windows[1].phase, "released");
        assert_eq!(kept, of(&field, &third, &mut TrendCache::default()));
        let seats = board(&field.store, &second, &field.policy()).unwrap();
        assert!(
            seats
                .notices
                .iter()
                .any(|notice| notice.contains("not the sum of the shares")),
            "{:?}",
            seats.notices
        );
    }
}
