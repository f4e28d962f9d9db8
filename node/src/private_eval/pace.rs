//! How long the work on private records takes at most, whatever they hold. It is measured on generated records before the first
//! record is read.

use std::time::Duration;

use fieldmark_fl::head::last_layer::words::{self, WORDS_MAX};
use fieldmark_fl::head::{embedding, last_layer};
use fieldmark_fl::holdout::FRACTIONS;
use fieldmark_fl::registry::STRUCTURED;
use fieldmark_fl::schema::{ENTRIES_MAX, Schema};
use fieldmark_fl::table::Setup;
use fieldmark_node_core::aggregation::params::schema_params;
use fieldmark_node_core::io::Declaration;
use fieldmark_node_core::series::feedback;
use fieldmark_node_data::{Corpus, DataKind, PERSON_RECORDS_MAX, thread_time};
use fieldmark_protocol::task::{Statistics, Task, TaskKind};

use super::plan::{Prepared, input_numbers};
use crate::datasets::{held_out, timing};
use crate::training::features::structured::{Search, Structured, Tagger};
use crate::training::features::{Base, Trainable};

/// Reading and preprocessing one view of an array of images, which all have the size in its header.
pub(super) const ARRAY_IMAGE: Duration = Duration::from_millis(30);
/// Reading one view of a table or a text from its file.
const VIEW_READING: Duration = Duration::from_micros(200);
/// Reading a member of a feedback window from the store, and counting it.
const MEMBER: Duration = Duration::from_millis(1);
/// Opening a dataset, and whatever else does not grow with it.
const START: Duration = Duration::from_millis(250);

/// Nanoseconds planned for sampling, and for the arithmetic of campaigns. They allow for several nodes on one core, and for unoptimised builds.
mod nanos {
    /// For each parameter and view: its part of a gradient, which is clipped and added up.
    pub(super) const GRADIENT: u64 = 60;
    /// For each parameter and view: its part of a projection or a prediction.
    pub(super) const PRODUCT: u64 = 10;
    /// The same in the long loops of a matrix product, which are optimised in every build.
    pub(super) const MATRIX: u64 = 1;
    /// For each cached number of a query or a word, and for each byte of a cache that is checked.
    pub(super) const CACHED: u64 = 100;
    pub(super) const CHECKED_BYTE: u64 = 4;
    /// For each number that is read from or written to a file or a tensor.
    pub(super) const NUMBER: u64 = 300;
    /// For each view, whatever its size.
    pub(super) const VIEW: u64 = 50_000;
    /// For each class: comparing its name with a label that is spelled differently or unknown.
    pub(super) const CLASS: u64 = 15_000;
    /// For each parameter: its shares and its part of the proof.
    pub(super) const SHARE: u64 = 40_000;
    /// For each row of a dataset that is sampled, and for each of its features: checking it, reading it twice, and its person.
    pub(super) const ROW: u64 = 100_000;
    pub(super) const CELL: u64 = 2_000;
    /// The same for an image or a recording, which is read and hashed but not decoded.
    pub(super) const IMAGE_ROW: u64 = 20_000_000;
    /// The same for a query or an annotated text.
    pub(super) const ANNOTATED_ROW: u64 = 1_000_000;
    /// For each byte of such a record: checking it, hashing it and parsing it.
    pub(super) const BYTE: u64 = 200;
    /// For each query and each passage of a corpus: sorting its score. The trial's scores may be in an easier order.
    pub(super) const SCORE: u64 = 2_000;
    /// For a round of a table campaign, whatever its size. It opens no file, but waits for the charge to reach the disk.
    pub(super) const TABLE_ROUND: u64 = 150_000_000;
    /// For each released round: finding its records.
    pub(super) const RELEASED: u64 = 1_000_000;
    /// For each class of a last layer and each record: its probability at every temperature.
    pub(super) const LOGIT: u64 = 1_000;
    /// For each cached row of a table, and for each of its cells and outputs: its part of a histogram or a gradient.
    pub(super) const TABLE_ROW: u64 = 1_000;
    pub(super) const TABLE_CELL: u64 = 150;
    /// For each value of a table: parsing it, and finding its category.
    pub(super) const TABLE_VALUE: u64 = 10_000;
    /// For each column of a correction: matching its value with the levels.
    pub(super) const LEVEL: u64 = 20_000;
}

/// The time limit that even the fastest model should have for a record. The kernel charges a process for interrupts and for a
/// hypervisor's page faults, so a prediction of under a millisecond occasionally costs many milliseconds of CPU time.
const RECORD_ROOM: Duration = Duration::from_millis(30);
/// The range of that time for a whole report.
const REPORT_ROOM_MIN: Duration = Duration::from_secs(15);
const REPORT_ROOM_MAX: Duration = Duration::from_secs(120);
/// In a window of a few minutes, it takes at most one in so many parts.
const WINDOW_PARTS: u32 = 10;

/// How long each of so many steps may take for one record, however fast it was in the trial. It does not depend on the clock, so an
/// estimate and a later plan agree.
pub(super) fn room(task: &Task, steps: usize) -> Duration {
    let steps = u32::try_from(steps).unwrap_or(u32::MAX);
    let steps = task.statistics.scored_max().saturating_mul(steps).max(1);
    let report = (RECORD_ROOM * steps).clamp(REPORT_ROOM_MIN, REPORT_ROOM_MAX);
    let window = Duration::from_millis(task.closes_at_ms.saturating_sub(starts_at_ms(task)));
    report.min(window / WINDOW_PARTS) / steps
}

/// When the work on a report is scheduled to start. Traffic waits for its labels.
pub(super) fn starts_at_ms(task: &Task) -> u64 {
    match task.kind() {
        TaskKind::Feedback(_) => feedback::reports_at_ms(task),
        TaskKind::Challenge | TaskKind::Campaign(_) => task.opens_at_ms,
    }
}

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// What is planned for work that took this long on a generated record.
pub(super) fn with_margin(time: Duration) -> Duration {
    time.mul_f64(2.5) + Duration::from_millis(1)
}

/// The margin on the measured time of a stateless model. It is smaller than a fork's, because only the mean of all records counts.
pub(super) const STATELESS_MARGIN: u32 = 2;
/// A short delay would overrun a short plan, so the models of a task may take this long, or so many times their allowances.
const SLACK: Duration = Duration::from_secs(2);
const SLACK_FACTOR_MAX: u32 = 4;

/// An allowance with its share of the [`SLACK`].
pub(super) fn with_slack(allowance: Duration, statistics: &Statistics) -> Duration {
    let models = u32::try_from(statistics.releases.len()).unwrap_or(u32::MAX);
    let share = SLACK / statistics.scored_max().saturating_mul(models).max(1);
    share.clamp(allowance, allowance.saturating_mul(SLACK_FACTOR_MAX))
}

/// As [`reading`] for a snapshot whose rows take so long to read, and stateless models, whose allowances cover the node's work.
pub(super) fn snapshot_reading(row: Duration, statistics: &Statistics) -> u64 {
    let further_views = u32::try_from(statistics.slices.len().saturating_sub(1)).unwrap_or(u32::MAX);
    millis(START + (row + VIEW_READING * further_views).saturating_mul(statistics.scored_max()))
}

/// Times work on one thread. A trial's times are multiplied by the number of records, so they must not include waiting for a CPU.
pub(super) struct CpuClock(Duration);

impl CpuClock {
    pub(super) fn start() -> Self {
        Self(thread_time())
    }

    pub(super) fn elapsed(&self) -> Duration {
        thread_time().saturating_sub(self.0)
    }
}

/// The output of a future that spawns nothing, and its CPU time on whichever threads poll it.
pub(super) async fn cpu_timed<F: Future>(work: F) -> (F::Output, Duration) {
    let mut work = Box::pin(work);
    let mut total = Duration::ZERO;
    let output = std::future::poll_fn(|context| {
        let clock = CpuClock::start();
        let poll = work.as_mut().poll(context);
        total += clock.elapsed();
        poll
    })
    .await;
    (output, total)
}

/// What a record of a structured kind takes besides the timed work: reading so many bytes, and ranking a corpus.
pub(super) fn structured(bytes: usize, corpus: Option<&Corpus>) -> Duration {
    Duration::from_nanos(bytes as u64 * nanos::BYTE + corpus.map_or(0, |corpus| corpus.count) * nanos::SCORE)
}

/// Milliseconds for opening a dataset and reading its records. Encoded images and recordings have [their own time](super::media).
pub(super) fn reading(kind: DataKind, is_encoded: bool, statistics: &Statistics) -> u64 {
    let views = u32::try_from(statistics.slices.len()).unwrap_or(u32::MAX);
    let view = match kind {
        _ if is_encoded => Duration::ZERO,
        DataKind::Table | DataKind::Texts | DataKind::Queries => VIEW_READING,
        DataKind::Pictures | DataKind::Audio => ARRAY_IMAGE,
    };
    millis(START + (view * views).saturating_mul(statistics.scored_max()))
}

/// Milliseconds for the members of a feedback window, including those that no model gets; 0 for any other task.
pub(super) fn members(task: &Task) -> u64 {
    match task.kind() {
        TaskKind::Feedback(_) => millis(MEMBER * task.statistics.scored_max()),
        TaskKind::Challenge | TaskKind::Campaign(_) => 0,
    }
}

/// Milliseconds for finding and admitting the persons of a dataset, and for passing over the rows that are not drawn. They follow
/// from its declared size, not from its rows.
pub(super) fn drawing(data: &Declaration, records_max: u32) -> u64 {
    drawing_beyond(data, records_max, 0)
}

/// The same for a label check, which also compares the labels with so many classes.
pub(super) fn drawing_for_check(data: &Declaration, classes: u64) -> Duration {
    let drawing = timing::drawing_for_check(data)
        .map_or_else(|| Duration::from_millis(drawing(data, 0)), |time| START + time);
    drawing + timing::matching_labels(data, classes)
}

/// As [`drawing`] if no row is passed over until `drawn` records are taken, whose own allowances cover reading their files.
pub(super) fn drawing_beyond(data: &Declaration, records_max: u32, drawn: u32) -> u64 {
    if !data.is_drawn_from(records_max) || !data.has_file {
        return 0;
    }
    if let Some(time) = timing::drawing(data) {
        return planned_ms(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
    }
    let row = match DataKind::named(&data.kind) {
        Some(DataKind::Pictures | DataKind::Audio) => {
            let drawn = data.rows_max.min(drawn.into());
            let others = nanos::IMAGE_ROW.saturating_mul(data.rows_max - drawn);
            return planned_ms(others.saturating_add(drawn * nanos::ANNOTATED_ROW));
        }
        _ if STRUCTURED.iter().any(|info| info.name == data.target) => nanos::ANNOTATED_ROW,
        _ => nanos::ROW.saturating_add(data.features.saturating_mul(nanos::CELL)),
    };
    planned_ms(row.saturating_mul(data.rows_max))
}

/// Further milliseconds for that if the task takes a person's rows by class, so that every label is matched.
pub(super) fn matching(data: &Declaration, statistics: &Statistics) -> u64 {
    let classes = statistics
        .extra
        .person_rows()
        .map_or(0, |_| statistics.extra.classes.len() as u64);
    (classes * nanos::CLASS).saturating_mul(data.rows_max) / 1_000_000
}

/// Milliseconds that a round takes at most from cached features, after so many `released` rounds.
pub(super) fn head_round(base: &Base, released: u32) -> u64 {
    if let Trainable::Correction(setup) = &base.trainable {
        let rows = u64::from(setup.records_max).saturating_mul(table_row(setup));
        return from_cache(base, rows.saturating_add(table_start(setup)));
    }
    if let Some(trained) = base.structured() {
        return structured_round(base, trained, released);
    }
    if let Trainable::LastLayer(setup, _) = &base.trainable {
        return layer_round(base, setup, released);
    }
    let length = base.length() as u64;
    let gradients = all_views(base, base.statistics.records_max) + u64::from(released);
    from_cache(
        base,
        gradients.saturating_mul(length * nanos::GRADIENT) + length * nanos::SHARE,
    )
}

/// The same for a last layer. Every record is projected, and gets the parent's logits. The public rows are replayed for each earlier round.
fn layer_round(base: &Base, setup: &last_layer::Setup, released: u32) -> u64 {
    let length = u64::from(last_layer::length(setup.classes, setup.directions));
    let parameters = (base.dimension() * (setup.classes + setup.directions)) as u64;
    let record = parameters * nanos::PRODUCT + length * nanos::GRADIENT + setup.classes as u64 * nanos::LOGIT;
    let start = parameters * nanos::NUMBER + length * (nanos::SHARE + u64::from(released) * nanos::CELL);
    let records = all_views(base, base.statistics.records_max).saturating_mul(record);
    let replayed = setup.public_rows as u64
        * u64::from(released)
        * (length * nanos::GRADIENT + setup.classes as u64 * nanos::LOGIT);
    from_cache(base, records.saturating_add(start).saturating_add(replayed))
}

/// The same for queries or annotated texts, all of which may have the largest size.
fn structured_round(base: &Base, trained: &Structured, released: u32) -> u64 {
    let (length, record) = match trained {
        Structured::Tagger(Tagger { setup, .. }) => {
            let length = u64::from(words::length(setup.classes, setup.directions));
            (
                length,
                WORDS_MAX as u64 * (length * nanos::PRODUCT + setup.classes as u64 * nanos::LOGIT),
            )
        }
        Structured::Search(Search { setup, .. }) => (
            embedding::length(setup.width, setup.directions).into(),
            (setup.width * setup.directions) as u64 * nanos::MATRIX,
        ),
    };
    let record = record + length * nanos::GRADIENT + nanos::VIEW + base.dimension() as u64 * nanos::CACHED;
    let start = length * (nanos::SHARE + u64::from(released) * nanos::CELL);
    planned_ms(
        record
            .saturating_mul(base.statistics.records_max.into())
            .saturating_add(start),
    )
}

/// The same for the selection of a matrix, with a corpus of so many passages: the eigenvectors, the products, and two searches for each query.
pub(super) fn search_selection(base: &Base, search: &Search, corpus: u64) -> u64 {
    let [width, directions, own] =
        [search.setup.width, search.setup.directions, search.passages].map(|size| size as u64);
    let matrix = 3 * embedding::SWEEPS_MAX as u64 * directions.pow(3) + 2 * directions * width * width;
    let query =
        (1 + own) * width * width + 2 * (corpus + own) * (width + 2 * embedding::JUDGEMENTS_MAX as u64);
    let products = query
        .saturating_mul(base.statistics.records_max.into())
        .saturating_add(matrix + corpus * width * width);
    head_round(base, embedding::rounds(search.setup.directions))
        .saturating_add(planned_ms(products.saturating_mul(nanos::MATRIX)))
}

/// The same for a selection, which scores the parent and every candidate for the report, and again for the owner.
pub(super) fn selection(base: &Base, released: u32) -> u64 {
    let row = match &base.trainable {
        Trainable::Head(_) | Trainable::LastLayer(..) => nanos::TABLE_ROW,
        Trainable::Correction(setup) => table_row(setup),
        Trainable::Structured(trained) => match &**trained {
            Structured::Search(search) => {
                let numbers = search.corpus().map_or(0, |corpus| corpus.vectors.len());
                return search_selection(base, search, (numbers / search.setup.width) as u64);
            }
            Structured::Tagger(_) => return head_round(base, released),
        },
    };
    let record = 2 * (FRACTIONS.len() as u64 + 1) * (row + base.labels.len() as u64 * nanos::NUMBER);
    head_round(base, released).saturating_add(planned_ms(
        record.saturating_mul(base.statistics.records_max.into()),
    ))
}

/// Milliseconds for the sides and cells of a correction's rows, whose inputs are prepared for each of those; 0 for a backbone.
pub(super) fn levels(base: &Base, prepared: &Prepared) -> u64 {
    let (false, Some(timed)) = (base.has_backbone(), prepared.models.first()) else {
        return 0;
    };
    let inputs = input_numbers(&timed.signature).saturating_mul(4 * nanos::TABLE_VALUE);
    // The code of a category is found by comparing it with each one in the manifest.
    let lists = timed
        .signature
        .inputs
        .iter()
        .flat_map(|input| input.categories.values());
    let search = 2 * lists.flatten().count() as u64 * nanos::TABLE_CELL;
    let row = inputs.saturating_add(nanos::VIEW + search + base.dimension() as u64 * nanos::LEVEL);
    row.saturating_mul(base.statistics.records_max.into()) / 1_000_000
}

/// Milliseconds for the shares of a report with many classes. Those of a smaller one fit the time that every report gets.
pub(super) fn shares(task: &Task) -> u64 {
    let entries = Schema::new(&schema_params(task)).map_or(0, |schema| schema.len());
    if entries > ENTRIES_MAX {
        planned_ms(entries as u64 * nanos::SHARE)
    } else {
        0
    }
}

/// Milliseconds for finding the held-out records of a task that measures a trained release.
pub(super) fn held_out(data: &Declaration, statistics: &Statistics) -> u64 {
    let columns = data.features + data.attributes.as_ref().map_or(0, Vec::len) as u64;
    let record = nanos::VIEW + columns.min(held_out::COLUMNS_MAX as u64) * nanos::TABLE_VALUE;
    record * u64::from(statistics.scored_max()) / 1_000_000
}

/// As [`head_round`] for the comparison of two heads, which counts at most `held_out` records.
pub(super) fn head_comparison(base: &Base, held_out: u32) -> u64 {
    let (length, classes) = (base.length() as u64, base.labels.len() as u64);
    let prediction = nanos::VIEW + length * nanos::PRODUCT + classes * nanos::CLASS;
    from_cache(base, all_views(base, held_out).saturating_mul(2 * prediction))
}

/// Milliseconds for matching labels, projecting the backbone's vectors and writing the cache. They add to the backbone's time.
pub(super) fn features(base: &Base) -> u64 {
    if let Some(trained) = base.structured() {
        let words = match trained {
            Structured::Tagger(Tagger { setup, parent, .. }) => {
                WORDS_MAX as u64
                    * parent.dimension() as u64
                    * (nanos::CACHED + (setup.classes + setup.directions) as u64 * nanos::MATRIX)
            }
            Structured::Search(_) => 0,
        };
        let record = nanos::VIEW + words + base.dimension() as u64 * nanos::NUMBER;
        return planned_ms(record.saturating_mul(base.statistics.records_max.into()));
    }
    let inputs = base.head().map_or(0, |head| head.projection.inputs()) as u64;
    let dimension = base.dimension() as u64;
    let view = nanos::VIEW + (inputs + dimension) * nanos::NUMBER + inputs * dimension * nanos::PRODUCT;
    let records = base.statistics.records_max;
    let labels = u64::from(records) * base.labels.len() as u64 * nanos::CLASS;
    planned_ms(
        all_views(base, records)
            .saturating_mul(view)
            .saturating_add(labels),
    )
}

/// The records that are planned for each unit of a campaign. A correction plans no more than its dataset declares in all.
pub(super) fn records_each(base: &Base, data: &Declaration) -> u32 {
    let most = base.records_each(data);
    let Trainable::Correction(setup) = &base.trainable else {
        return most;
    };
    let mean = table_rows(setup, data).div_ceil(setup.records_max.max(1).into());
    u32::try_from(mean).map_or(most, |mean| mean.clamp(1, most))
}

/// Most rows that a table campaign takes from a dataset.
pub(super) fn table_rows(setup: &Setup, data: &Declaration) -> u64 {
    let units = u64::from(setup.records_max);
    match data.has_persons {
        true => data.rows_max.min(units * PERSON_RECORDS_MAX as u64),
        false => units,
    }
}

/// Milliseconds that a round of a table campaign takes at most from cached cells.
pub(super) fn table_round(setup: &Setup, data: &Declaration) -> u64 {
    let rows = table_rows(setup, data).saturating_mul(table_row(setup));
    rows.saturating_add(table_start(setup)) / 1_000_000
}

/// The same for its comparison of two models, which counts at most `held_out` records.
pub(super) fn table_comparison(setup: &Setup, held_out: u32) -> u64 {
    let prediction = nanos::VIEW + table_row(setup) + setup.layout.classes().len() as u64 * nanos::CLASS;
    planned_ms(
        u64::from(held_out)
            .saturating_mul(2 * prediction)
            .saturating_add(2 * table_start(setup)),
    )
}

/// Milliseconds for drawing the rows of a table campaign, and for reading their cells.
pub(super) fn table_cells(setup: &Setup, data: &Declaration) -> u64 {
    let (layout, columns) = (
        &setup.layout,
        data.features + data.attributes.as_ref().map_or(0, Vec::len) as u64,
    );
    let cells: u64 = layout.columns().iter().map(|column| column.len() as u64).sum();
    let row = nanos::VIEW
        + columns * nanos::TABLE_VALUE
        + cells * nanos::PRODUCT
        + layout.classes().len() as u64 * nanos::CLASS;
    let rows = match data.is_drawn_from(setup.records_max) {
        true => data.rows_max,
        false => u64::from(setup.records_max),
    };
    planned_ms(row.saturating_mul(rows)).saturating_add(drawing(data, setup.records_max))
}

fn table_row(setup: &Setup) -> u64 {
    nanos::TABLE_ROW
        + ((setup.layout.columns().len() + 1) * setup.layout.outputs().max(1)) as u64 * nanos::TABLE_CELL
}

/// Nanoseconds for loading and replaying the released rounds, and for the proof.
fn table_start(setup: &Setup) -> u64 {
    let length = u64::from(setup.layout.length(setup.rounds).unwrap_or(0));
    nanos::TABLE_ROUND
        + length * nanos::SHARE
        + u64::from(setup.rounds) * (nanos::RELEASED + length * nanos::CELL)
}

/// Verifying a cache of so many bytes.
pub(super) fn cache_check(bytes: u64) -> Duration {
    Duration::from_nanos(bytes.saturating_mul(nanos::CHECKED_BYTE)) + Duration::from_millis(10)
}

/// Milliseconds for reading the head and the cache, and for so many nanoseconds of `work`.
fn from_cache(base: &Base, work: u64) -> u64 {
    let head = base.head().map_or(0, |head| head.projection.matrix().len()) as u64 * nanos::NUMBER;
    let view = nanos::VIEW + base.dimension() as u64 * nanos::NUMBER;
    let cache = all_views(base, base.statistics.records_max).saturating_mul(view);
    planned_ms(work.saturating_add(head).saturating_add(cache))
}

fn all_views(base: &Base, records: u32) -> u64 {
    u64::from(records) * base.statistics.slices.len() as u64
}

fn planned_ms(nanoseconds: u64) -> u64 {
    millis(START + Duration::from_nanos(nanoseconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_trial_counts_work_but_not_the_time_without_a_cpu() {
        let (work, pause) = (Duration::from_millis(1), Duration::from_millis(200));
        let ((), counted) = cpu_timed(async {
            let clock = CpuClock::start();
            while clock.elapsed() < work {
                std::hint::spin_loop();
            }
            tokio::task::yield_now().await;
            std::thread::sleep(pause);
        })
        .await;
        assert!((work..pause).contains(&counted), "{counted:?}");
    }

    #[test]
    fn the_room_of_a_record_does_not_grow_with_the_window() {
        let room_ms = |records_max, minutes: u64| {
            let mut task = Task::example().with_window(0, minutes * 60_000);
            task.statistics.records_max = records_max;
            room(&task, 2).as_millis()
        };
        for minutes in [20, 1_440, 43_200] {
            assert_eq!(
                [50, 1_000, 10_000].map(|records| room_ms(records, minutes)),
                [150, 30, 6]
            );
        }
        assert_eq!(room_ms(1_000, 1), 3);
    }

    #[test]
    fn only_images_that_may_be_passed_over_are_planned_as_such() {
        let planned = |rows, drawn| {
            let data = fieldmark_node_core::io::Dataset {
                kind: "pictures".into(),
                path: "photos".into(),
                records: rows,
                rows,
                ..Default::default()
            };
            drawing_beyond(&data.declaration(), 0, drawn)
        };
        for rows in [1, 1_000, 1_001] {
            assert_eq!(
                [0, 1_000, 5_000].map(|drawn| planned(rows, drawn)),
                [20_730, 1_730, 1_274]
            );
        }
    }
}
