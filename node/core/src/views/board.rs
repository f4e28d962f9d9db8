//! Leaderboards: a pure function of ledger records and a trust policy. Numbers are fixed
//! point, rounded once, so that nodes with the same records print byte-identical boards.

use fieldmark_fl::board::{self as scores, BoardInput, Row, ScoreTable};
use fieldmark_fl::interval::{self, Micro, Score, Weights};
use fieldmark_fl::rank::Comparison;
use fieldmark_fl::schema::Schema;
use fieldmark_ledger::batch::{BatchView, Phase};
use fieldmark_ledger::board::ResultInputs;
use fieldmark_ledger::tasks::{ChallengeView, TaskView};
use fieldmark_ledger::{board as ledger_board, cosignatures, log};
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Eligibility, ExternalModel, Task};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::Warning;

pub(crate) use crate::aggregation::noisy::noisy_sum;
use crate::aggregation::noisy::release;
use crate::aggregation::params::{noises, schema_params};
use crate::aggregation::reveal;
use crate::specs::challenges::omissions::covering_slices;
use crate::specs::challenges::{per_person, ranking};

mod calibration;
mod differences;
mod disclosures;
pub(crate) mod findings;
mod groups;
mod in_use;
mod labelling;
mod metrics;
mod omissions;
mod origin;
pub(crate) mod own;
mod provenance;
mod ranked;
mod sampling;
mod seats;
mod selection;
mod sites;
mod strengths;
mod trend;
mod verify;
mod vetting;
mod weights;

pub use disclosures::{disclosures, latest};
pub use fieldmark_api::boards::{
    AgainstParent, Board, Cell, CellOf, Change, ContributorChange, Direction, Disclosures, EntryOf, Estimate,
    Expectation, Fixed, Groups, InUse, MetricCell, ModelRow, ModelTrend, Noise, Party, Point, Provenance,
    Publication, Range, Seat, Strength, Strengths, Trend, TrendWindow, Verification, Without, WithoutGroups,
};
pub(crate) use metrics::context;
pub use origin::scoring;
pub use provenance::provenance;
pub use sampling::sampled_epsilon;
pub use selection::original_domain;
pub(crate) use trend::contributor_change;
pub use trend::{TrendCache, trend};
pub use verify::{Requirements, VerifyError, proof, verify};
pub(crate) use vetting::is_vouched_for;
pub use vetting::unvetted;
pub use weights::{WeightsTextError, parse as parse_weights};

/// A number as boards have it.
fn fixed(micro: Micro) -> Fixed {
    Fixed(micro.0)
}

/// Why a cell is hidden.
const TOO_FEW: &str = "too few records";

/// Why a board cannot be made.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BoardError {
    /// No such challenge in effect here.
    #[error("challenge {0} not found on this node")]
    NoChallenge(RecordId),
    /// The task's statistics make no schema.
    #[error("the challenge's task cannot be read")]
    Schema(#[from] fieldmark_fl::schema::SchemaError),
    /// The aggregate does not fit the task.
    #[error("the aggregate cannot be read")]
    Scores(#[from] scores::BoardError),
    /// The reader's weights do not fit the board.
    #[error("invalid weights")]
    Weights(#[from] WeightsTextError),
    /// The records do not fit into a proof.
    #[error(transparent)]
    Proof(#[from] fieldmark_protocol::proof::ProofError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Whether a result ranks for a reader: the reader accepts its committee, and no share of it may be backdated.
pub(crate) fn ranks(
    store: &dyn Read,
    policy: &TrustPolicy,
    task: &TaskView,
    batch: &BatchView,
) -> Result<bool, StoreError> {
    Ok(policy.strangers(&task.task, &task.author).is_empty()
        && is_confirmed(store, policy, &task.task, batch)?)
}

fn is_confirmed(
    store: &dyn Read,
    policy: &TrustPolicy,
    task: &Task,
    batch: &BatchView,
) -> Result<bool, StoreError> {
    if !batch.is_displaced() {
        return Ok(true);
    }
    let trusted = policy.aggregators.iter().chain(&policy.reader).copied().collect();
    cosignatures::is_confirmed(store, task, batch, &trusted)
}

/// When the last aggregator published its share, by its own clock; nothing before that.
pub(crate) fn released_at_ms(store: &dyn Read, batch: &BatchView) -> Result<Option<u64>, StoreError> {
    let mut at_ms = None;
    for share in batch.shares().unwrap_or_default() {
        at_ms = at_ms.max(log::record(store, &share.id)?.map(|record| record.header().created_at_ms));
    }
    Ok(at_ms)
}

fn publication(
    store: &dyn Read,
    inputs: &ResultInputs,
    operator: PublicKey,
    policy: &TrustPolicy,
) -> Result<Publication, StoreError> {
    let party = |identity: PublicKey| Party {
        identity,
        name: inputs.profiles.get(&identity).map(|profile| profile.name.clone()),
    };
    let authors: std::collections::BTreeSet<_> = inputs.releases.iter().map(|view| view.author).collect();
    let task = &inputs.task.task;
    Ok(Publication {
        operator: Some(party(operator)),
        authors: authors.into_iter().map(party).collect(),
        opens_at_ms: task.opens_at_ms,
        closes_at_ms: task.closes_at_ms,
        released_at_ms: released_at_ms(store, &inputs.batch)?,
        reports_expected: task.reports_expected,
        open_early_close: is_open_early_close(task),
        unconfirmed: !is_confirmed(store, policy, task, &inputs.batch)?,
        unvetted: unvetted(store, policy, &inputs.task)?,
    })
}

/// Whether one party could fill a window under made-up identities, and so close it to everyone else.
#[must_use]
pub fn is_open_early_close(task: &Task) -> bool {
    task.eligibility == Eligibility::Open && task.reports_expected != 0
}

const fn unit(task: &Task) -> &'static str {
    match task.statistics.extra.per_person {
        true => "person (add or remove one, with all their records)",
        false => "source record (add or remove one, with all its views and models)",
    }
}

fn abort_reason(batch: &BatchView) -> Option<String> {
    let first = batch.aborts.first();
    first.map(|abort| format!("{}: {}", abort.value.reason.name(), abort.value.detail))
}

/// The board of a challenge as the reader's trust policy sees it.
///
/// # Errors
/// [`BoardError`]; a challenge without a released batch has a board without rows' scores.
pub fn board(store: &dyn Read, challenge: &RecordId, policy: &TrustPolicy) -> Result<Board, BoardError> {
    weighted(store, challenge, policy, "")
}

/// The board with field scores as the reader weights the slices: `low-light:2,blur:0`, slices not named
/// weigh 1. Equal weights give [`board`], byte for byte.
///
/// # Errors
/// As [`board`], and weights that cannot be read.
pub fn weighted(
    store: &dyn Read,
    challenge: &RecordId,
    policy: &TrustPolicy,
    weights: &str,
) -> Result<Board, BoardError> {
    let inputs = ledger_board::gather(store, challenge)?.ok_or(BoardError::NoChallenge(*challenge))?;
    of_inputs(store, (&inputs, Some(&inputs.challenge)), policy, weights)
}

/// The leaderboard of a task's result, without a name or a scenario. `None` if it cannot be read.
pub(crate) fn of_result(
    store: &dyn Read,
    inputs: &ResultInputs,
    policy: &TrustPolicy,
) -> Result<Option<Board>, StoreError> {
    match of_inputs(store, (inputs, None), policy, "") {
        Ok(board) => Ok(Some(board)),
        Err(BoardError::Store(error)) => Err(error),
        Err(_) => Ok(None),
    }
}

/// Its warnings, for a view that quotes its scores. One that cannot be read has no scores, and no warnings.
pub(crate) fn warnings(
    store: &dyn Read,
    inputs: &ResultInputs,
    policy: &TrustPolicy,
) -> Result<Vec<Warning>, StoreError> {
    let board = of_result(store, inputs, policy)?;
    Ok(board.map(|board| board.conclusion().warnings).unwrap_or_default())
}

fn of_inputs(
    store: &dyn Read,
    (inputs, named): (&ResultInputs, Option<&ChallengeView>),
    policy: &TrustPolicy,
    weights: &str,
) -> Result<Board, BoardError> {
    let task = &inputs.task.task;
    let schema = Schema::new(&schema_params(task))?;
    let weights = parse_weights(weights, &task.statistics.slices)?;
    let sums = reveal::group_sums(task, &inputs.batch);
    let sum = noisy_sum(task, &inputs.batch);
    let seats = seats::seats(store, inputs, sums.as_deref(), policy)?;
    let (strengths, each) = sum.as_ref().and_then(strengths::of_models).unzip();
    let metrics = sum.as_ref().map(|sum| metrics::of_models(inputs, named, sum));
    let sums = sums.filter(|_| inputs.batch.phase == Phase::Released && task.round().is_none());
    let scored = sums.map(|sums| scored(inputs, &schema, sums, &weights));
    let (table, without) = scored.transpose()?.unzip();
    let figures = (metrics.unwrap_or_default(), without.unwrap_or_default());
    let models = rows(inputs, table.as_ref(), figures, each.unwrap_or_default());
    let author = named.map_or(inputs.task.author, |view| view.author);
    let (id, challenge) = (named.map(|view| view.id), named.map(|view| &view.challenge));
    let text = |field: fn(&Challenge) -> &String| challenge.map(field).cloned().unwrap_or_default();
    let mut board = Board {
        challenge: id.unwrap_or(inputs.task.id),
        name: text(|it| &it.name),
        scenario: text(|it| &it.scenario),
        contract: fieldmark_api::contract::DataContract::of(task),
        task: inputs.task.id,
        phase: reveal::result_phase(task, &inputs.batch).to_owned(),
        abort: abort_reason(&inputs.batch),
        refusal: reveal::refusal(task, &inputs.batch).map(|refusal| refusal.to_string()),
        checkpoint: inputs.checkpoint(id, policy),
        epsilon: task.privacy.epsilon(),
        delta: task.privacy.delta(),
        unit: unit(task).to_owned(),
        per_person: per_person(task),
        eligibility: task.eligibility.name().to_owned(),
        contributors: inputs.batch.transcript().map_or(0, |t| t.count),
        min_batch: task.min_batch,
        replicate_groups: groups::of_batch(inputs).filter(|_| !task.is_per_site()),
        per_site: task.is_per_site(),
        sites: None,
        class_shares: Vec::new(),
        omissions: None,
        records: table
            .as_ref()
            .map(|t| estimate(t.records.value, t.records.interval)),
        notices: notices(inputs, named, policy, &seats),
        committee: seats,
        trusted: ranks(store, policy, &inputs.task, &inputs.batch)?,
        trust_policy: policy.hash(),
        slices: task.statistics.slices.clone(),
        clean_slice: text(|it| &it.clean_slice),
        metric: task.statistics.extra.metric().to_owned(),
        ranking: ranking::describe(&task.statistics.extra),
        majority_share: None,
        prompt: task.statistics.extra.prompt.clone().map(|prompt| prompt.toml),
        weights: shares(&weights, &task.statistics.slices),
        separable: table.as_ref().is_some_and(|t| t.separable),
        strengths,
        in_use: in_use::of_task(task, sum.as_ref()),
        previous: challenge.and_then(|it| it.previous),
        influence: table.as_ref().and_then(|t| t.influence).map(fixed),
        expected: expectation(task, &schema),
        differences: differences::of_window(&task.statistics, table.as_ref(), &models),
        models,
        caveats: caveats(task),
        inputs: inputs.ids_with(id),
        publication: publication(store, inputs, author, policy)?,
        selection: None,
    };
    match sum {
        Some(release) => complete(&mut board, inputs, release, &weights),
        None => selection::complete(store, &mut board, inputs)?,
    }
    Ok(board)
}

/// Adds what only a released leaderboard has.
fn complete(board: &mut Board, inputs: &ResultInputs, release: interval::Release, weights: &Weights) {
    in_use::complete(board, &inputs.task.task, &release);
    findings::complete(board, inputs, &release);
    let release = release.weighted(weights);
    ranked::complete(board, inputs, &release);
    omissions::complete(board, inputs, &release);
    sites::complete(board, inputs, &release);
    labelling::complete(board, &release);
}

/// The table of the sum of all groups, and what every model would be without one of them.
fn scored(
    inputs: &ResultInputs,
    schema: &Schema,
    sums: Vec<Vec<i128>>,
    weights: &Weights,
) -> Result<(ScoreTable, Vec<WithoutGroups>), scores::BoardError> {
    let task = &inputs.task.task;
    let input = BoardInput {
        models: task
            .statistics
            .models()
            .iter()
            .map(|id| model_name(inputs, id))
            .collect(),
        slices: task.statistics.slices.clone(),
        schema: schema.params(),
        aggregate: reveal::total(&sums),
        sigma_squared: task.privacy.sigma_squared,
        aggregators: noises(task),
        contributors: inputs.batch.transcript().map_or(0, |t| t.count),
    };
    let table = scores::tabulate(&release(task, schema, &sums)?.weighted(weights), &input);
    let without = groups::without(task, &input, sums, weights, &table)?;
    Ok((table, without))
}

/// Unequal weights by slice.
fn shares(weights: &Weights, slices: &[String]) -> Option<std::collections::BTreeMap<String, Fixed>> {
    let by_slice = slices
        .iter()
        .cloned()
        .zip(weights.shares().into_iter().map(Fixed::from_f64));
    (!weights.equal()).then(|| by_slice.collect())
}

fn model_name(inputs: &ResultInputs, id: &RecordId) -> String {
    let view = inputs.releases.iter().find(|r| r.id == *id);
    let external = inputs.task.task.statistics.external(id);
    view.map_or_else(
        || external.map_or_else(|| id.short(), ExternalModel::title),
        |r| format!("{}@{}", r.release.name, r.release.version),
    )
}

pub(super) fn estimate(value: Micro, interval: interval::Interval) -> Estimate {
    Estimate {
        value: fixed(value),
        lo: fixed(interval.low),
        hi: fixed(interval.high),
    }
}

fn cell(score: &Score) -> Cell {
    Cell {
        score: score.value().map(fixed),
        lo: score.full().map(|i| fixed(i.low)),
        hi: score.full().map(|i| fixed(i.high)),
        noise_lo: score.noise().map(|i| fixed(i.low)),
        noise_hi: score.noise().map(|i| fixed(i.high)),
        conservative: matches!(score, Score::Estimated { conservative, .. } if *conservative),
        bound: matches!(score, Score::Estimated { bound: true, .. }),
        hidden: score.value().is_none().then(|| TOO_FEW.to_owned()),
    }
}

/// Rows, best field score first; models without a score stand in the task's order.
fn rows(
    inputs: &ResultInputs,
    table: Option<&ScoreTable>,
    (mut metrics, without): (Vec<Vec<MetricCell>>, Vec<WithoutGroups>),
    strengths: Vec<Strength>,
) -> Vec<ModelRow> {
    let task = &inputs.task.task;
    let ids = task.statistics.models();
    let models = u16::try_from(ids.len()).unwrap_or(u16::MAX);
    let mut rows = Vec::new();
    for (at, id) in ids.iter().enumerate() {
        let scored: Option<&Row> = table.and_then(|t| t.rows.get(at));
        let view = inputs.releases.iter().find(|r| r.id == *id);
        let slices = scored.map(|row| row.slices.iter().map(|s| (s.slice.clone(), cell(&s.score))));
        let worst = scored.and_then(|row| row.slices.get(row.worst_slice?));
        rows.push(ModelRow {
            release: *id,
            name: model_name(inputs, id),
            author: view.map(|v| v.author),
            origin: origin::of(&task.statistics, id).map(str::to_owned),
            rank: scored.map_or([1, models], |row| [row.rank.best, row.rank.worst]),
            field: scored.map_or_else(Cell::default, |row| cell(&row.field)),
            slices: slices.map(Iterator::collect).unwrap_or_default(),
            worst_slice: worst.map(|s| s.slice.clone()),
            worst_score: worst
                .zip(scored.and_then(|row| row.worst_interval))
                .and_then(|(slice, interval)| Some(estimate(slice.score.value()?, interval))),
            strength: strengths.get(at).copied(),
            calibration_gap: scored
                .and_then(|r| r.calibration)
                .filter(|_| calibration::applies(inputs, id))
                .map(|c| estimate(c.value, c.noise)),
            metrics: metrics.get_mut(at).map(std::mem::take).unwrap_or_default(),
            curves: Vec::new(),
            without_groups: without.get(at).cloned(),
            against_parent: table.and_then(|table| against_parent(inputs, table, at, view?.release.parent?)),
            weaknesses: None,
            withdrawn: view.is_some_and(|v| v.withdrawn.is_some()),
        });
    }
    let metric = ranking::describe(&task.statistics.extra);
    rows.sort_by_key(|row| std::cmp::Reverse(row.field.score.map(|score| score.merit(metric.as_ref()))));
    if task.is_per_site() {
        // Sites have other weights in a difference than in a score, and the differences decide.
        rows.sort_by_key(|row| row.rank[0]);
    }
    rows
}

/// The model at a place of the task beside its parent, if that stands there too.
fn against_parent(
    inputs: &ResultInputs,
    table: &ScoreTable,
    at: usize,
    parent: RecordId,
) -> Option<AgainstParent> {
    let releases = &inputs.task.task.statistics.releases;
    let there = releases.iter().position(|id| *id == parent)?;
    let (ours, theirs) = (u16::try_from(at).ok()?, u16::try_from(there).ok()?);
    let (difference, interval) = between(&table.comparisons, ours, theirs)?;
    Some(AgainstParent {
        release: parent,
        name: model_name(inputs, &parent),
        difference: estimate(difference, interval),
    })
}

/// The field score of one model less that of another, with its simultaneous interval.
pub(crate) fn between(pairs: &[Comparison], one: u16, other: u16) -> Option<(Micro, interval::Interval)> {
    Comparison::between(pairs, one, other).map(|pair| (pair.difference, pair.interval))
}

/// What a full window would give: every expected report with as many records as it may count.
fn expectation(task: &Task, schema: &Schema) -> Expectation {
    let reports = match (task.reports_expected, &task.eligibility) {
        (0, Eligibility::List(list)) => u64::try_from(list.len()).unwrap_or(u64::MAX),
        (0, _) => u64::from(task.min_batch),
        (expected, _) => u64::from(expected),
    };
    let records = reports.saturating_mul(u64::from(task.statistics.records_max));
    let typical = interval::Typical::default();
    let width = interval::expected_half_width(
        schema,
        task.privacy.sigma_squared,
        noises(task),
        records,
        &typical,
    );
    let [field, slice] = ranking::expected_within_sites(task, reports)
        .or_else(|| ranking::expected(task, records as f64))
        .map(|expected| [expected.field, expected.slice])
        .unwrap_or([width.field.total, width.slice.total])
        .map(Fixed::from_f64);
    Expectation {
        records,
        field,
        slice,
    }
}

const CAVEATS: [&str; 2] = [
    "Privacy holds as long as one aggregator of the committee is honest. Correctness requires all of them to be honest: \
     a dishonest aggregator can change a score without being detected.",
    "The aggregators see who contributed, and everyone sees how many did. Reports are encrypted, but the other contributors \
     together can subtract theirs from a result and learn one company's totals, up to the noise.",
];

fn caveats(task: &Task) -> Vec<String> {
    let [honesty, totals] = CAVEATS;
    let published = "The aggregators see who contributed. Each company's totals are public, up to the noise, in random order and without \
                     its name. The aggregators know whose they are, and a company's size may tell others.";
    [honesty, if task.is_per_site() { published } else { totals }]
        .map(str::to_owned)
        .into()
}

fn notices(
    inputs: &ResultInputs,
    named: Option<&ChallengeView>,
    policy: &TrustPolicy,
    seats: &[Seat],
) -> Vec<String> {
    let task = &inputs.task.task;
    let mut notices = Vec::new();
    if matches!(task.eligibility, Eligibility::Open) {
        notices.push("Anyone may contribute, so the minimum batch size gives no protection.".to_owned());
    }
    if !policy.strangers(task, &inputs.task.author).is_empty() {
        notices.push(
            "The trust policy applied to this leaderboard does not include every aggregator of the committee."
                .to_owned(),
        );
    }
    if named.is_some_and(|view| view.author != inputs.task.author) {
        let operator = inputs.task.author.fingerprint();
        notices.push(format!(
            "This challenge only renames a task that another operator, {operator}, signed."
        ));
    }
    if inputs.task.author_equivocated || named.is_some_and(|view| view.author_equivocated) {
        notices.push(
            "The operator's log forked after this challenge: the operator equivocated \
            (signed conflicting records)."
                .to_owned(),
        );
    }
    for release in inputs.releases.iter().filter(|r| r.author_equivocated) {
        notices.push(format!(
            "The author of {} equivocated (signed conflicting records).",
            release.release.name
        ));
    }
    for release in inputs
        .releases
        .iter()
        .filter(|held| held.release.runtime.is_code())
    {
        notices.push(format!(
            "{}@{} runs {}, so there is no way to verify that each prediction depends only on its own record. The stated \
             privacy guarantee relies on the contributors' trust in the model's author.",
            release.release.name,
            release.release.version,
            release.release.runtime.title()
        ));
    }
    let measured = task.statistics.extra.score.name();
    if let Some(said) = named
        .map(|view| &view.challenge.metric)
        .filter(|said| *said != measured)
    {
        notices.push(format!(
            "The challenge declares the metric '{said}', but its task measures '{measured}', which is the metric shown."
        ));
    }
    if named.is_some_and(|view| !crate::aggregation::signing::has_same_slices(task, &view.challenge)) {
        notices.push(
            "The challenge describes different slices than its task measures. The task's slices are shown."
                .to_owned(),
        );
    }
    notices.extend(
        ranking::describe(&task.statistics.extra)
            .into_iter()
            .flat_map(|metric| metric.settings),
    );
    notices.extend(origin::notices(&task.statistics));
    notices.extend(seats::notices(seats, inputs));
    notices
}
