//! What a rehearsal runs on: the base head at one dimension, and stand-ins for the companies.

use std::cell::OnceCell;

use super::Scenario;
use super::projection::principal;
use super::split::{deal, pick, shuffle};
use super::stand_in::StandIn;
use crate::head::fit::Learner;
use crate::head::kernel::{add_scaled, dot, is_usable, normalise};
use crate::head::model::{Model, Row, Target};
use crate::head::{Example, HeadError, Label, Objective, Projection};
use crate::synthetic::Draws;

/// A larger sample is subsampled.
const ROWS_MAX: usize = 40_000;
/// The projection is computed from about this many values.
const PROJECTION_VALUES: usize = 2_000_000;
/// A zero-shot logit is this times the cosine between the features of a record and of a class name.
const ZERO_SHOT_SCALE: f32 = 20.0;
/// The concentration of the companies' label mixes.
const CONCENTRATION: f64 = 0.5;
/// A larger campaign is represented by about this many training records per company, and in all. Their sums are scaled up.
const COMPANY_RECORDS_MAX: usize = 4_000;
const POOLED_RECORDS_MAX: usize = 12_000;
/// Fewest held-out records of all stand-ins together: real ones, and generated ones.
const REAL_HELD_OUT: usize = 500;
const GENERATED_HELD_OUT: usize = 2_400;

/// The length of the first usable vector.
pub(super) fn inputs(rows: &[Example], names: &[Vec<f32>]) -> Option<usize> {
    let mut vectors = rows.iter().flat_map(|row| &row.views).chain(names);
    vectors
        .find(|vector| is_usable(vector, vector.len()))
        .map(Vec::len)
}

/// The author's rows and class names as features of the widest projection.
pub(super) struct Public {
    pub(super) scenario: Scenario,
    widest: Projection,
    /// In random order, without failed views.
    rows: Vec<Example>,
    names: Vec<Vec<f32>>,
}

/// One stand-in for a company. Each record has one view.
pub(super) struct Company {
    pub(super) training: Vec<Row>,
    pub(super) held_out: Vec<Row>,
}

pub(super) struct Stage {
    /// The head of the base release.
    pub(super) base: Model,
    /// Whether it knows anything, from labels or from class names.
    pub(super) is_informed: bool,
    /// An estimate of the features' largest second moment in any direction.
    pub(super) curvature: f64,
    pub(super) cast: Option<Cast>,
}

/// The stand-ins of a rehearsal.
pub(super) struct Cast {
    /// The counterpart of the base head, trained on records like the stand-ins' but on none of theirs.
    pub(super) base: Model,
    pub(super) companies: Vec<Company>,
    pub(super) is_simulated: bool,
    /// How a company trains alone; tuned when it is first needed.
    pub(super) alone: OnceCell<Learner>,
}

/// The size of a cast.
#[derive(Clone, Copy)]
struct Size {
    companies: usize,
    /// Of all companies together.
    training: usize,
    held_out: usize,
}

impl Size {
    fn new(scenario: &Scenario, held_out_min: usize) -> Self {
        let each = scenario.training().min(COMPANY_RECORDS_MAX);
        let companies = (scenario.companies as usize).min((POOLED_RECORDS_MAX / each).min(24));
        Self {
            companies,
            training: companies * each,
            held_out: (companies * each / 4).max(held_out_min),
        }
    }

    fn total(self) -> usize {
        self.training + self.held_out
    }

    fn companies(self, rows: Vec<Row>, draws: &mut Draws) -> Vec<Company> {
        let label = |row: &Row| match row.target {
            Target::Class(class) => Some(Label::Class(class)),
            Target::Value(value) => Some(Label::Value(f64::from(value))),
        };
        let company = |mut training: Vec<Row>| {
            let held_out = training.split_off((training.len() * self.training).div_ceil(self.total()));
            Company { training, held_out }
        };
        let dealt = deal(rows, label, self.companies, CONCENTRATION, draws);
        dealt.into_iter().map(company).collect()
    }
}

impl Public {
    /// `sizes` are the length of the backbone's vector and the widest dimension.
    pub(super) fn new(
        scenario: &Scenario,
        rows: &[Example],
        names: &[Vec<f32>],
        sizes: (usize, usize),
    ) -> Result<Self, HeadError> {
        let (inputs, mut draws) = (sizes.0, Draws::seeded(scenario.seed));
        let mut rows: Vec<&Example> = rows.iter().collect();
        shuffle(&mut rows, &mut draws);
        let views = rows.iter().flat_map(|row| &row.views);
        let usable = |vector: &&Vec<f32>| is_usable(vector, inputs);
        let sample = views
            .filter(usable)
            .take((PROJECTION_VALUES / inputs).clamp(500, 4_000));
        let sample: Vec<&[f32]> = sample
            .chain(names.iter().filter(usable))
            .map(Vec::as_slice)
            .collect();
        let widest = principal(&sample, sizes, &mut draws)?;

        let features = |vector: &Vec<f32>| {
            is_usable(vector, inputs)
                .then(|| widest.features(vector))
                .filter(|features| is_usable(features, sizes.1))
        };
        let project = |row: &Example| Example {
            views: row.views.iter().filter_map(features).collect(),
            label: row.label,
        };
        // Labelled rows go first, so that subsampling keeps them.
        rows.sort_by_key(|row| row.label.is_none());
        let rows: Vec<Example> = rows.into_iter().take(ROWS_MAX).map(project).collect();
        let names: Vec<Vec<f32>> = names
            .iter()
            .map(|name| features(name).unwrap_or_default())
            .collect();
        Ok(Self {
            scenario: *scenario,
            widest,
            rows,
            names,
        })
    }

    pub(super) fn projection(&self, dimension: usize) -> Projection {
        let mut projection = self.widest.clone();
        projection.matrix.truncate(dimension * projection.mean.len());
        projection
    }

    pub(super) fn stage(&self, dimension: usize) -> Stage {
        let narrowed = |features: &Vec<f32>| {
            let mut features: Vec<f32> = features.iter().copied().take(dimension).collect();
            normalise(&mut features);
            features
        };
        let example = |row: &Example| Example {
            views: row.views.iter().map(narrowed).collect(),
            label: row.label,
        };
        let examples: Vec<Example> = self.rows.iter().map(example).collect();
        let names: Vec<Vec<f32>> = self.names.iter().map(narrowed).collect();
        let views = examples.iter().flat_map(|example| &example.views);
        let curvature = curvature(&views.chain(&names).take(2_000).collect::<Vec<_>>(), dimension);

        let Scenario {
            objective, outputs, ..
        } = self.scenario;
        let mut base = Model::zero(objective, outputs, dimension);
        let is_zero_shot = objective == Objective::Classes && names.len() == outputs;
        if is_zero_shot {
            for (row, name) in base.parameters.chunks_exact_mut(dimension + 1).zip(&names) {
                add_scaled(row, ZERO_SHOT_SCALE, name);
            }
        }
        let rows = base.rows(&examples);
        let is_informed = is_zero_shot || !rows.is_empty();
        let (base, cast) = if rows.is_empty() {
            (base, None)
        } else {
            self.train(&base, rows)
        };
        Stage {
            base,
            is_informed,
            curvature,
            cast,
        }
    }

    /// Trains the base head and casts the companies. If at most half of the labelled rows are enough for them, they get real
    /// rows, and the base head is trained on the others.
    fn train(&self, anchor: &Model, mut rows: Vec<Row>) -> (Model, Option<Cast>) {
        let seed = self.scenario.seed;
        let mut draws = Draws::seeded(seed.wrapping_add(1));
        let records = rows.chunk_by(|one, other| one.record == other.record);
        let mut single: Vec<Row> = records
            .filter_map(|views| pick(views, &mut draws))
            .cloned()
            .collect();
        for row in &mut single {
            row.weight = 1.0;
        }
        let cast = |base: Model, companies: Vec<Company>, is_simulated: bool| Cast {
            base,
            companies,
            is_simulated,
            alone: OnceCell::new(),
        };
        let real = Size::new(&self.scenario, REAL_HELD_OUT);
        if single.len() >= 2 * real.total() {
            single.truncate(real.total());
            let last = single.last().map_or(0, |row| row.record);
            rows.retain(|row| row.record > last);
            let base = Learner::tuned(anchor, &rows).fit(&rows);
            let companies = real.companies(single, &mut draws);
            return (base.clone(), Some(cast(base, companies, false)));
        }
        let learner = Learner::tuned(anchor, &rows);
        let base = learner.fit(&rows);
        let cast = StandIn::new(&single, &learner, &base, seed.wrapping_add(2)).map(|stand_in| {
            let size = Size::new(&self.scenario, GENERATED_HELD_OUT);
            // The seed of the calibration, whose sampling error then cancels.
            let public = stand_in.generate(single.len(), &mut Draws::seeded(seed.wrapping_add(2)));
            let private = stand_in.generate(size.total(), &mut draws);
            cast(learner.fit(&public), size.companies(private, &mut draws), true)
        });
        (base, cast)
    }
}

/// The second moment of the first feature, which has about the largest variance, plus the squared norm of the mean. A few
/// vectors overstate it, so it is capped.
fn curvature(features: &[&Vec<f32>], dimension: usize) -> f64 {
    let share = 1.0 / features.len().max(1) as f32;
    let (mut mean, mut first) = (vec![0.0; dimension], 0.0_f32);
    for features in features {
        add_scaled(&mut mean, share, features);
        first += features.first().map_or(0.0, |value| share * value * value);
    }
    let even = 1.0 / dimension as f64;
    f64::from(first + dot(&mean, &mean)).clamp(even, (3.0 * even).max(0.25))
}
