//! Planning a head campaign: the projection, the base head, the settings and a forecast.
//!
//! Settings start from rules of thumb. With labelled rows they are then tuned, and the outcome is forecast, by rehearsing the
//! campaign on stand-ins for the companies.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::{Example, Head, HeadError, Label, Objective, Scoring, dimension_max};
use crate::gradient::RECORDS_MAX;
use crate::privacy::{Delta, Epsilon};
use crate::registry::{ACCURACY, Definition, Kind, MAE, Setting};

mod campaign;
mod defaults;
mod forecast;
mod projection;
mod search;
mod split;
mod stage;
mod stand_in;

pub use campaign::rehearse;
pub use defaults::{improving, improving_embedding, improving_last_layer, improving_tagger};
pub use forecast::beats;
pub(super) use projection::leading;
pub use split::split_unevenly;

use search::Search;
use stage::{Public, Stage};

/// Fewest rows that show how records vary.
const ROWS_MIN: usize = 10;

/// The least frequent class, if the labelled rows have a rare one: it has less than 40% of an equal share, by a margin that chance
/// does not explain, or one of several classes holds most rows.
#[must_use]
pub fn rare_class(rows: &[Example], classes: usize) -> Option<usize> {
    let counts = class_counts(rows, classes);
    let (class, least) = counts.iter().enumerate().min_by_key(|(_, count)| **count)?;
    let total: usize = counts.iter().sum();
    let is_dominated = classes > 3 && counts.iter().any(|count| 2 * count > total);
    let equal = total as f64 / classes as f64;
    (is_dominated || (*least as f64) < (0.4 * equal).min(equal - 3.0 * equal.sqrt())).then_some(class)
}

/// Whether there are more than two classes, of similar sizes: two rows share a class at most 1.2 times as often as with equal sizes.
fn is_balanced(rows: &[Example], classes: usize) -> bool {
    let (counts, pairs) = (class_counts(rows, classes), |count: usize| {
        count as f64 * (count as f64 - 1.0)
    });
    let shared = counts.iter().copied().map(pairs).sum::<f64>() / pairs(counts.iter().sum());
    classes > 2 && shared * classes as f64 <= 1.2 && rare_class(rows, classes).is_none()
}

fn class_counts(rows: &[Example], classes: usize) -> Vec<usize> {
    let count = |class| {
        rows.iter()
            .filter(|row| row.label == Some(Label::Class(class)))
            .count()
    };
    (0..classes).map(count).collect()
}

/// The campaign that is planned.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Scenario {
    /// The number of companies.
    pub companies: u32,
    /// Records per company, including the fifth that is held out.
    pub records: u32,
    /// The number of aggregators. Each adds the full noise.
    pub aggregators: u8,
    /// δ of all rounds together.
    pub delta: f64,
    /// Whether part of the budget is reserved for the send time.
    pub plans_by_size: bool,
    /// What the head predicts.
    pub objective: Objective,
    /// The number of classes, or 1 for regression.
    pub outputs: usize,
    /// The number of features, if the author fixes it. It is lowered to the length of the backbone's vector.
    pub dimension: Option<usize>,
    /// Seeds every random choice of the plan.
    pub seed: u64,
    /// The metric of the forecast, if not accuracy or the mean absolute error.
    pub scoring: Option<Scoring>,
}

impl Scenario {
    /// Checks what does not depend on the rows, so that a caller can refuse a scenario before it runs a model.
    ///
    /// # Errors
    /// A value is out of range, or the head would be too large for a report.
    pub fn check(&self) -> Result<(), HeadError> {
        let require = |holds: bool, rule| holds.then_some(()).ok_or(HeadError::Invalid(rule));
        require(self.companies > 0, "a campaign needs at least one company")?;
        require(self.aggregators > 0, "a campaign needs at least one aggregator")?;
        require(
            (1..=RECORDS_MAX).contains(&self.records),
            "the number of records per company must be between 1 and 1048576",
        )?;
        require(self.dimension != Some(0), "the dimension must be at least 1")?;
        match self.objective {
            Objective::Classes => require(self.outputs >= 2, "classification needs at least two classes")?,
            Objective::Value { low, high } => {
                require(self.outputs == 1, "regression has exactly one output")?;
                require(
                    low < high && (high - low).is_finite(),
                    "the target range must be finite, and its minimum must be below its maximum",
                )?;
            }
        }
        let (outputs, dimension) = (self.outputs, self.dimension.unwrap_or(1));
        if dimension > dimension_max(outputs) {
            return Err(HeadError::TooLarge { outputs, dimension });
        }
        Delta::new(self.delta)?;
        Ok(())
    }

    /// `metric` for classes, of which the second is positive, or else the mean absolute error.
    fn scored_by(&self, metric: &'static Definition) -> Scoring {
        let mut setting = Setting::default();
        if self.objective != Objective::Classes {
            setting.kind = Kind::Value;
            return Scoring::new(&MAE, setting);
        }
        (setting.classes, setting.positive) = (u16::try_from(self.outputs).unwrap_or(u16::MAX), Some(1));
        Scoring::new(metric, setting)
    }

    fn metric(&self) -> Scoring {
        self.scoring.unwrap_or_else(|| self.scored_by(&ACCURACY))
    }

    /// The records that one company trains on.
    fn training(&self) -> usize {
        (self.records as usize * 4 / 5).max(1)
    }

    /// The records that all companies train on.
    fn pooled(&self) -> u32 {
        let all = u64::from(self.companies) * u64::from(self.records) * 4 / 5;
        u32::try_from(all).unwrap_or(u32::MAX).max(1)
    }
}

/// What a campaign's file fixes. [`plan`] gives every number at most two significant digits and six decimals.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// All rounds, including that of the sums.
    pub rounds: u32,
    /// The first round's fraction of the privacy budget.
    pub sums_share: f64,
    /// The clip norm of the gradient rounds.
    pub clip: f64,
    /// The learning rate of the gradient rounds.
    pub learning_rate: f64,
    /// See [`Start`](super::Start).
    pub scale: f64,
    /// See [`Start`](super::Start).
    pub prior: f64,
    /// One per round, for [`norm_max`](crate::gradient::norm_max).
    pub bounds: Vec<f64>,
}

/// The scenario's metric, or else accuracy or mean absolute error in the target's unit, of the four heads of a
/// [`Comparison`](super::Comparison).
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Scores {
    /// The base release.
    pub base: f64,
    /// One company alone.
    pub alone: f64,
    /// The campaign's result.
    pub joint: f64,
    /// The result, refitted by one company.
    pub refitted: f64,
}

/// The expected outcome. Unless a field says otherwise, the companies have skewed, Dirichlet(0.5) label mixes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Forecast {
    /// On a company's own label mix.
    pub own: Scores,
    /// On the records of all companies.
    pub all: Scores,
    /// If all companies have the same label mix.
    pub even: Scores,
    /// The lowest and the highest scores on the records of all companies: from `even` to `all`, widened by the uncertainty of the
    /// sample and of the extrapolation.
    pub range: [Scores; 2],
    /// `all.joint` if one company sends the worst of the attacks that [`rehearse`] tries. It is not a lower bound.
    pub hostile: f64,
    /// Whether the companies' records were generated from a model of the rows, because there were too few rows.
    pub is_simulated: bool,
    /// Whether `all.joint` [`beats`] both `all.base` and `all.alone`, or `own.refitted` beats both `own.base` and `own.alone`,
    /// or `is_worthwhile_if_even`.
    pub is_worthwhile: bool,
    /// Whether `even.joint` or `even.refitted` beats both `even.base` and `even.alone`.
    pub is_worthwhile_if_even: bool,
}

/// A campaign at one ε.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// ε of all rounds together.
    pub epsilon: f64,
    /// The base head: trained on the labelled rows, zero-shot from the class names, or constant.
    pub head: Head,
    /// The settings of its rounds.
    pub settings: Settings,
    /// `None` with fewer than 10 labelled rows, if no class has two, or if the metric is undefined on them.
    pub forecast: Option<Forecast>,
}

/// Plans a campaign for each ε. `rows` holds the backbone's vectors of the author's public rows, with or without labels, and
/// `names` those of the class names; one of them may be empty. `progress` receives the finished fraction of the work.
///
/// # Errors
/// The scenario or an ε is out of range, the head would be too large, or there is no usable vector.
pub fn plan(
    scenario: &Scenario,
    rows: &[Example],
    names: &[Vec<f32>],
    epsilons: &[f64],
    progress: &mut dyn FnMut(f64),
) -> Result<Vec<Plan>, HeadError> {
    scenario.check()?;
    for epsilon in epsilons {
        Epsilon::new(*epsilon)?;
    }
    progress(0.0);
    let inputs = stage::inputs(rows, names).ok_or(HeadError::NoVectors)?;
    let candidates = |epsilon: &f64| defaults::dimensions(scenario, *epsilon, inputs);
    let candidates: Vec<Vec<usize>> = epsilons.iter().map(candidates).collect();
    let widest = candidates.iter().flatten().copied().max().unwrap_or(1);
    let public = Public::new(scenario, rows, names, (inputs, widest))?;
    let mut stages = Stages {
        public: &public,
        built: BTreeMap::new(),
    };
    let mut plans = Vec::with_capacity(epsilons.len());
    for (epsilon, dimensions) in epsilons.iter().zip(&candidates) {
        let done = plans.len() as f64;
        let mut report = |part: f64| progress((done + part) / epsilons.len() as f64);
        plans.push(plan_one(&mut stages, *epsilon, dimensions, &mut report)?);
        report(1.0);
    }
    Ok(plans)
}

/// Stages by dimension, built when they are first needed.
struct Stages<'a> {
    public: &'a Public<'a>,
    built: BTreeMap<usize, Stage>,
}

impl Stages<'_> {
    fn at(&mut self, dimension: usize) -> &Stage {
        match self.built.entry(dimension) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(self.public.stage(dimension)),
        }
    }
}

/// `dimensions` starts with the one that the rule of thumb prefers.
fn plan_one(
    stages: &mut Stages<'_>,
    epsilon: f64,
    dimensions: &[usize],
    progress: &mut dyn FnMut(f64),
) -> Result<Plan, HeadError> {
    let public = stages.public;
    let scenario = &public.scenario;
    let mut dimension = dimensions.first().copied().unwrap_or(1);
    let mut settings = defaults::settings(scenario, epsilon, stages.at(dimension));
    campaign::Campaign::new(scenario, epsilon, &settings, &stages.at(dimension).base)?;
    progress(0.2);
    let mut forecast = None;
    if let Some(search) = Search::new(scenario, epsilon, stages.at(dimension)) {
        let mut error = search.tune(&mut settings)?;
        progress(0.5);
        for other in dimensions.iter().skip(1) {
            let Some(search) = Search::new(scenario, epsilon, stages.at(*other)) else {
                continue;
            };
            if let Some(lower) = search.clearly_below(error, &settings)? {
                (dimension, error) = (*other, lower);
            }
        }
        progress(0.7);
    }
    let stage = stages.at(dimension);
    if let Some(search) = Search::new(scenario, epsilon, stage) {
        search.tighten(&mut settings)?;
        progress(0.8);
        forecast = search.forecast(&settings)?;
    }
    Ok(Plan {
        epsilon,
        head: Head {
            projection: stage.projection.clone(),
            linear: stage.base.linear(),
        },
        settings,
        forecast,
    })
}
