//! From a task's fields to the parameters of `fl`, and the check that they belong together.

use fieldmark_fl::cast::to_u64;
use fieldmark_fl::gradient;
use fieldmark_fl::privacy::{self, Delta, Epsilon, PrivacyError, Relation, Rho};
use fieldmark_fl::registry::{R2, Ranked};
use fieldmark_fl::schema::{self, Schema, SchemaError, SchemaParams, Statistics};
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::task::{self, Privacy, Task, TaskKind};

use crate::aggregation::jobs::{Form, Shape, gradient_shape};
use crate::kernel::context::Context;

/// A task whose numbers do not belong together.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ParamsError {
    /// The statistics do not make a schema.
    #[error(transparent)]
    Schema(#[from] SchemaError),
    /// ε, δ or the scale is out of range.
    #[error(transparent)]
    Privacy(#[from] PrivacyError),
    /// The rounds of a table campaign do not follow from its contract.
    #[error(transparent)]
    Table(#[from] fieldmark_fl::table::TableError),
    /// The sensitivity in the task is not that of its statistics.
    #[error("the task declares a squared sensitivity of {stated}, but its statistics have {computed}")]
    Sensitivity {
        /// In the task.
        stated: u64,
        /// From the schema.
        computed: u64,
    },
    /// The groups' shares do not fit into one record.
    #[error(
        "{groups} replicate groups of {entries} values each exceed the share limit of {max} values; use fewer groups or \
         collect fewer statistics",
        max = schema::ENTRIES_MAX
    )]
    Groups {
        groups: u32,
        /// Numbers in the vector of each.
        entries: usize,
    },
    /// The sites' shares do not fit into one record.
    #[error(
        "{sites} sites of {entries} values each exceed the share limit of {max} values; use fewer models, slices, bins or statistics",
        max = schema::ENTRIES_MAX
    )]
    Sites {
        sites: usize,
        /// Numbers in the vector of each.
        entries: usize,
    },
    /// A round of training whose gradients fit no report.
    #[error(
        "a round trains {length} parameters with a report norm of at most {norm_max} steps of 1/{steps}; its protocol version \
         supports 1 to {length_max} parameters, a norm of {steps} to {} steps, and grids of 1/{} to 1/{} that are powers of two",
        gradient::NORM_MAX,
        gradient::STEPS,
        gradient::steps_for(gradient::LENGTH_MAX)
    )]
    Gradient {
        /// Numbers of a gradient.
        length: u32,
        /// Largest norm of a report.
        norm_max: u32,
        /// Steps of the grid in one clip norm.
        steps: u32,
        /// Most parameters in a round of this version.
        length_max: u32,
    },
    /// The noise is too small for the promise.
    #[error("the task declares epsilon {promised}, but its noise gives {computed:.6}")]
    Noise {
        /// In the task.
        promised: f64,
        /// From sensitivity and scale.
        computed: f64,
    },
}

/// The schema parameters of a task's statistics.
#[must_use]
pub fn schema_params(task: &Task) -> SchemaParams {
    statistics_params(&task.statistics)
}

/// The schema parameters of statistics.
#[must_use]
pub fn statistics_params(statistics: &task::Statistics) -> SchemaParams {
    SchemaParams {
        models: narrow(statistics.models().len()),
        slices: narrow(statistics.slices.len()),
        cap: statistics.records_max,
        statistics: Statistics {
            paired: statistics.paired,
            calibration: statistics.calibration,
            extra: extra_params(&statistics.extra),
        },
    }
}

/// The choices of a task in the words of the schema.
#[must_use]
pub fn extra_params(extra: &task::Extra) -> schema::Extra {
    schema::Extra {
        score: extra.score,
        ranked: Ranked::of(extra),
        missing_views: extra.missing_views,
        by_slice: extra.by_slice,
        collected: extra.collected.iter().copied().collect(),
        classes: narrow(extra.classes.len()),
        bins: u16::try_from(extra.bins).unwrap_or(u16::MAX),
        groups: narrow(extra.groups.len()),
        counts_classes: extra.counts_classes(),
        label_groups: label_groups(extra),
        conditions: schema::ConditionShape::of(&extra.conditions),
        proves_totals: extra.proves_totals(),
        compares_versions: extra.version_window != 0,
        positives_max: Some(extra.positives_max).filter(|most| *most != 0),
        omitted: extra.counts_omissions().then(|| omitted(extra)),
    }
}

fn omitted(extra: &task::Extra) -> schema::Omitted {
    let has_r2 = extra.metric() == R2.name || extra.collected.contains(&task::Statistic::Regression);
    match extra.target_range {
        None => schema::Omitted::Labels,
        Some(_) if has_r2 => schema::Omitted::Targets,
        Some(_) => schema::Omitted::Errors,
    }
}

/// The groups of classes in a task's label check; 0 without one. A regression has as many cells as two groups.
#[must_use]
pub fn label_groups(extra: &task::Extra) -> u16 {
    match narrow(extra.classes.len()) {
        _ if !extra.checks_labels => 0,
        _ if extra.positive.is_some() || extra.target_range.is_some() => 2,
        0 => schema::LABEL_GROUPS_MAX,
        classes => classes.min(schema::LABEL_GROUPS_MAX),
    }
}

fn narrow(count: usize) -> u16 {
    u16::try_from(count).unwrap_or(u16::MAX)
}

/// What the reports of a task hold, and its committee.
#[must_use]
pub fn shape(task: &Task) -> Shape {
    let aggregators = u8::try_from(task.committee.len()).unwrap_or(u8::MAX);
    let form = match task.round() {
        Some(round) => Form::Gradient {
            length: round.length,
            norm_max: round.norm_max,
            steps: round.steps,
        },
        None => Form::Statistics(schema_params(task)),
    };
    Shape { form, aggregators }
}

/// Full noises in the total of a full batch: one of every aggregator in every replicate group.
#[must_use]
pub fn noises(task: &Task) -> u8 {
    noises_of(task, task.reports_max())
}

/// The same in a batch of so many reports. Their number matters only if each is released by itself.
#[must_use]
pub fn noises_of(task: &Task, reports: u64) -> u8 {
    u8::try_from(task.committee.len().saturating_mul(task.groups(reports))).unwrap_or(u8::MAX)
}

/// The committee timeout to sign into a task. Unless one is stated, a window of over an hour gets half of its length, up to
/// three days; a shorter one gets 0, the protocol's default. All released versions honour this field.
#[must_use]
pub fn patience_ms(stated_seconds: u64, window_seconds: u64) -> u64 {
    match stated_seconds {
        0 if window_seconds > 3_600 => (window_seconds / 2).min(3 * 86_400) * 1_000,
        stated => stated.saturating_mul(1_000),
    }
}

/// How many reports a release needs, in words.
pub(crate) fn reports_needed_words(task: &Task) -> String {
    let needed = task.reports_needed();
    if task.replicate_groups > 1 {
        let (groups, each) = (task.replicate_groups, task.min_batch);
        format!("{needed} reports ({groups} groups of at least {each})")
    } else {
        format!("{needed} reports")
    }
}

/// The neighbour relation under which a task's cost is meant: one record of the source is there or not. That a served
/// prediction makes room for another when it goes is in the cost of feedback windows.
#[must_use]
pub fn relation(_task: &Task) -> Relation {
    Relation::AddOrRemoveOneRecord
}

/// A promise of (ε, δ), rounded to what a task can carry, with the noise that keeps it over so many releases of values that one
/// record moves by the square root of `l2_squared` at most.
///
/// # Errors
/// [`PrivacyError`] for ε or δ out of range, and where no noise keeps the promise.
pub fn promise(
    (epsilon, delta): (f64, f64),
    l2_squared: u64,
    releases: u32,
) -> Result<Privacy, PrivacyError> {
    let whole = |number: f64| to_u64(number.round());
    let mut privacy = Privacy {
        epsilon_micro: whole(Epsilon::new(epsilon)?.value() * 1e6),
        delta_pico: whole(Delta::new(delta)?.value() * 1e12),
        sigma_squared: 1,
        l2_squared,
    };
    let promised = (Epsilon::new(privacy.epsilon())?, Delta::new(privacy.delta())?);
    let all = l2_squared.saturating_mul(releases.into());
    privacy.sigma_squared = privacy::calibrate(all, promised.0, promised.1)?.sigma_squared;
    Ok(privacy)
}

/// As [`promise`] for the one release of a task with these choices, whose noise leaves room for its [`time_cost`].
///
/// # Errors
/// As [`promise`].
pub fn promise_for(
    extra: &task::Extra,
    promised: (f64, f64),
    l2_squared: u64,
) -> Result<Privacy, PrivacyError> {
    let mut privacy = promise(promised, l2_squared, 1)?;
    if extra.plans_by_size {
        let limit = rho_limit(&privacy)?.for_reports(true);
        privacy.sigma_squared = privacy::calibrate_rho(l2_squared, limit)?.sigma_squared;
    }
    Ok(privacy)
}

/// The largest total cost that keeps a promise.
pub(crate) fn rho_limit(promised: &Privacy) -> Result<Rho, PrivacyError> {
    Ok(privacy::rho_limit(
        Epsilon::new(promised.epsilon())?,
        Delta::new(promised.delta())?,
    ))
}

/// What a noisy send time costs in addition to the report; zero unless the task plans by size.
#[must_use]
pub fn time_cost(task: &Task) -> Rho {
    if !task.statistics.extra.plans_by_size {
        return Rho::ZERO;
    }
    rho_limit(&task.privacy).map_or(Rho::ZERO, |limit| limit.for_send_time(true))
}

/// ε of releases whose squared sensitivities add up to `l2_squared`, together with send times that cost `time`.
pub(crate) fn total_epsilon(promised: &Privacy, l2_squared: u64, time: Rho) -> Result<f64, PrivacyError> {
    let delta = Delta::new(promised.delta())?;
    let reports = Rho::of_gaussian(l2_squared, promised.sigma_squared).ok();
    let total = reports.and_then(|reports| reports.checked_add(time));
    Ok(total.map_or(f64::INFINITY, |total| privacy::epsilon_of(total, delta)))
}

/// The squared sensitivity that a task must state.
#[must_use]
pub fn sensitivity_squared(task: &Task, schema: &Schema) -> u64 {
    // Equal records are held out together, so a comparison can exceed its cap. One record then displaces another.
    let is_capped = task.splits_dataset() && task.version.has_planned_rounds();
    if task.covers_exchange() || is_capped {
        schema.l2_exchange_squared()
    } else {
        schema.l2_report_squared()
    }
}

/// Squared sensitivities of a task: the one that it must state, and that of what a record can change.
fn sensitivities(task: &Task) -> Result<(u64, u64), ParamsError> {
    if let Some(round) = task.round() {
        let (length, norm_max, steps) = (round.length, round.norm_max, round.steps);
        let length_max = if task.has_share_blobs() {
            gradient::LENGTH_MAX
        } else {
            gradient::INLINE_LENGTH_MAX
        };
        let shape = gradient_shape(length, norm_max, steps).filter(|_| length <= length_max);
        let shape = shape.ok_or(ParamsError::Gradient {
            length,
            norm_max,
            steps,
            length_max,
        })?;
        return Ok([shape.l2_sensitivity_squared(); 2].into());
    }
    let schema = Schema::new(&schema_params(task))?;
    let (groups, entries) = (task.groups(task.reports_max()), schema.len());
    if !schema.holds_groups(groups) {
        return Err(match task.is_per_site() {
            true => ParamsError::Sites {
                sites: groups,
                entries,
            },
            false => ParamsError::Groups {
                groups: task.replicate_groups,
                entries,
            },
        });
    }
    let stated = sensitivity_squared(task, &schema);
    let changed = match task.kind() {
        TaskKind::Feedback(_) => schema.l2_exchange_squared(),
        TaskKind::Challenge | TaskKind::Campaign(_) => stated,
    };
    Ok((stated, changed))
}

/// Checks that sensitivity, noise and promise of a task belong together, and returns what its report costs, without the
/// [`time_cost`]. A round of training costs its part of the promise, which is that of all rounds. A feedback window without
/// [`Task::covers_exchange`] costs more than it promises, because its noise was made for less than one prediction
/// can change.
///
/// Planned rounds may differ in noise, so a round is checked alone. [`crate::series::campaigns::Cost::of`] checks
/// their sum, and a contributor runs it before every step.
///
/// # Errors
/// [`ParamsError`] naming what differs.
pub fn check(task: &Task) -> Result<Rho, ParamsError> {
    let (computed, changed) = sensitivities(task)?;
    let stated = task.privacy.l2_squared;
    if stated != computed {
        return Err(ParamsError::Sensitivity { stated, computed });
    }
    Epsilon::new(task.privacy.epsilon())?;
    let equal_rounds = task.round().filter(|_| !task.version.has_planned_rounds());
    let rounds = equal_rounds.map_or(1, |round| u64::from(round.rounds));
    let computed = total_epsilon(&task.privacy, stated.saturating_mul(rounds), time_cost(task))?;
    if computed > task.privacy.epsilon() {
        return Err(ParamsError::Noise {
            promised: task.privacy.epsilon(),
            computed,
        });
    }
    Ok(Rho::of_gaussian(changed, task.privacy.sigma_squared)?)
}

/// What taking part costs a contributor that reports a sample of its data, so that one record can displace another.
///
/// # Errors
/// As [`check`].
pub fn sampled_cost(task: &Task) -> Result<Rho, ParamsError> {
    check(task)?;
    let replaced = match task.round() {
        // Two clipped gradients differ by at most twice the clip norm.
        Some(_) => task.privacy.l2_squared.saturating_mul(4),
        None => Schema::new(&schema_params(task))?.l2_sample_squared(),
    };
    Ok(Rho::of_gaussian(replaced, task.privacy.sigma_squared)?)
}

/// Most tasks whose parameters are remembered as checked.
const SOUND_MAX: usize = 1_024;

impl Context<'_> {
    /// Whether this node can aggregate a task: it is listed under its own identity, and the noise gives the declared ε.
    pub(crate) fn sound(&mut self, task: &TaskView) -> Result<(), String> {
        // Under another identity, nothing that this node signs would count, not even its abort.
        let own = (self.identity(), self.node_key());
        if !task
            .task
            .committee
            .iter()
            .any(|seat| (seat.identity, seat.node_key) == own)
        {
            return Err("the task lists this node under another identity".to_owned());
        }
        if let Some(known) = self.shared.sound.get(&task.id) {
            return known.clone();
        }
        if self.shared.sound.len() >= SOUND_MAX {
            self.shared.sound.clear();
        }
        let sound = check(&task.task).map(|_| ()).map_err(|error| error.to_string());
        self.shared.sound.insert(task.id, sound.clone());
        sound
    }
}
