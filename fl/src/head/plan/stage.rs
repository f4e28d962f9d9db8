//! What a rehearsal runs on: the base head at one dimension, and stand-ins for the companies.

use std::cell::OnceCell;

use super::projection::principal;
use super::split::{deal, pick, shuffle};
use super::stand_in::StandIn;
use super::{ROWS_MIN, Scenario, is_balanced};
use crate::head::fit::Learner;
use crate::head::kernel::{add_scaled, dot, is_usable, norm, normalise};
use crate::head::model::{Model, Row, Target};
use crate::head::{Example, HeadError, Label, Objective, Projection};
use crate::registry::{ACCURACY, AUROC};
use crate::synthetic::Draws;

/// A larger sample is subsampled.
const ROWS_MAX: usize = 40_000;
/// The projection is computed from about this many values.
const PROJECTION_VALUES: usize = 2_000_000;
/// A zero-shot logit is this times the cosine between the features of a record and of a class name.
const ZERO_SHOT_SCALE: f32 = 20.0;
/// The concentrations of the companies' label mixes.
const SKEWED: f64 = 0.5;
const EVEN: f64 = 1e6;
/// The base is cross-validated in this many folds, of which only as many are used as give this many rows.
const FOLDS: usize = 5;
const VALIDATED_ROWS: usize = 3_000;
/// A larger campaign is represented by about this many training records per company, and in all. Their sums are scaled up.
const COMPANY_RECORDS_MAX: usize = 4_000;
const POOLED_RECORDS_MAX: usize = 12_000;
/// Fewest held-out records of all stand-ins together: real ones, and generated ones. A rare class needs more.
const REAL_HELD_OUT: usize = 500;
const GENERATED_HELD_OUT: usize = 2_400;
const RARE_HELD_OUT: usize = 8_000;

/// The length of the first usable vector.
pub(super) fn inputs(rows: &[Example], names: &[Vec<f32>]) -> Option<usize> {
    let mut vectors = rows.iter().flat_map(|row| &row.views).chain(names);
    vectors
        .find(|vector| is_usable(vector, vector.len()))
        .map(Vec::len)
}

/// The author's rows and class names.
pub(super) struct Public<'a> {
    pub(super) scenario: Scenario,
    /// In random order, the labelled ones first.
    rows: Vec<&'a Example>,
    /// Rows for the stand-ins, which neither a projection nor a base sees; empty unless they are at most half of the labelled ones.
    reserved: Vec<&'a Example>,
    names: &'a [Vec<f32>],
    is_imbalanced: bool,
    /// The widest projection: of all rows, and without each fold.
    widest: Projection,
    folds: Vec<Projection>,
}

/// One stand-in for a company. Each record has one view.
pub(super) struct Company {
    pub(super) training: Vec<Row>,
    pub(super) held_out: Vec<Row>,
}

pub(super) struct Stage {
    pub(super) projection: Projection,
    /// The head of the base release.
    pub(super) base: Model,
    /// Whether it knows anything, from labels or from class names.
    pub(super) is_informed: bool,
    /// Set for classes, unless the labels show that they are balanced.
    pub(super) may_have_rare_class: bool,
    /// An estimate of the features' largest second moment in any direction.
    pub(super) curvature: f64,
    pub(super) cast: Option<Cast>,
}

/// The stand-ins of a rehearsal.
pub(super) struct Cast {
    /// The counterpart of the base head, trained on records like the stand-ins' but on none of theirs.
    pub(super) base: Model,
    /// Skewed companies, on which settings are tuned.
    pub(super) tuning: Vec<Company>,
    /// Skewed and even companies for the forecast, whose held-out records the tuning does not see.
    pub(super) unseen: [Vec<Company>; 2],
    /// The base's outputs for the author's rows, each from a projection and a head that were fitted without it.
    pub(super) validated: Vec<(Vec<f32>, Label)>,
    pub(super) is_simulated: bool,
    /// How a company of `unseen` trains alone; tuned when it is first needed.
    pub(super) alone: [OnceCell<Learner>; 2],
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

    /// With one set of held-out records for tuning, and one for the forecast.
    fn total(self) -> usize {
        self.training + 2 * self.held_out
    }

    /// Deals the training records, and the first or the second set of held-out ones.
    fn companies(self, rows: &[Row], set: usize, concentration: f64, draws: &mut Draws) -> Vec<Company> {
        let label = |(_, row): &(usize, &Row)| match row.target {
            Target::Class(class) => Some(Label::Class(class)),
            Target::Value(value) => Some(Label::Value(f64::from(value))),
        };
        let company = |rows: Vec<(usize, &Row)>| {
            let [training, held_out] = [true, false].map(|trains| {
                let part = rows.iter().filter(|(at, _)| (*at < self.training) == trains);
                part.map(|(_, row)| Row::clone(row)).collect()
            });
            Company { training, held_out }
        };
        let is_dealt =
            |(at, _): &(usize, &Row)| *at < self.training || (at - self.training) / self.held_out == set;
        let rows = rows.iter().enumerate().filter(is_dealt).collect();
        deal(rows, label, self.companies, concentration, draws)
            .into_iter()
            .map(company)
            .collect()
    }
}

impl<'a> Public<'a> {
    /// `sizes` are the length of the backbone's vector and the widest dimension.
    pub(super) fn new(
        scenario: &Scenario,
        rows: &'a [Example],
        names: &'a [Vec<f32>],
        sizes: (usize, usize),
    ) -> Result<Self, HeadError> {
        let (inputs, mut draws) = (sizes.0, Draws::seeded(scenario.seed));
        let is_imbalanced = scenario.objective == Objective::Classes && !is_balanced(rows, scenario.outputs);
        let usable = |vector: &&Vec<f32>| is_usable(vector, inputs);
        let mut rows = Vec::from_iter(
            rows.iter()
                .filter(|row| row.views.iter().any(|view| usable(&view))),
        );
        shuffle(&mut rows, &mut draws);
        rows.sort_by_key(|row| row.label.is_none());
        rows.truncate(ROWS_MAX);
        let labelled = rows.partition_point(|row| row.label.is_some());
        let needed = Size::new(scenario, REAL_HELD_OUT).total();
        let reserved = Vec::from_iter(rows.drain(..if labelled >= 2 * needed { needed } else { 0 }));
        let mut without = |fold: usize| {
            let kept = rows.iter().enumerate().filter(|(at, _)| at % FOLDS != fold);
            let views = kept.flat_map(|(_, row)| &row.views).filter(usable);
            let sample = views.take((PROJECTION_VALUES / inputs).clamp(500, 4_000));
            let sample = Vec::from_iter(sample.chain(names.iter().filter(usable)).map(Vec::as_slice));
            principal(&sample, sizes, scenario.objective, &mut draws)
        };
        let folds =
            (0..FOLDS).filter(|fold| labelled >= ROWS_MIN && fold * labelled < FOLDS * VALIDATED_ROWS);
        Ok(Self {
            scenario: *scenario,
            widest: without(FOLDS)?,
            folds: folds.map(without).collect::<Result<_, _>>()?,
            rows,
            reserved,
            names,
            is_imbalanced,
        })
    }

    /// The head that needs no labels: zero-shot from the class names, or zero.
    fn untrained(&self, projection: &Projection) -> Model {
        let Scenario {
            objective, outputs, ..
        } = self.scenario;
        let mut base = Model::zero(objective, outputs, projection.dimension());
        if objective == Objective::Classes && self.names.len() == outputs {
            for (row, name) in base.parameters.chunks_exact_mut(base.width).zip(self.names) {
                let mut name = features(projection, name).unwrap_or_default();
                normalise(&mut name);
                add_scaled(row, ZERO_SHOT_SCALE, &name);
            }
        }
        base
    }

    pub(super) fn stage(&self, dimension: usize) -> Stage {
        let projection = narrowed(&self.widest, dimension);
        let examples = project(&projection, &self.rows);
        let names = Vec::from_iter(self.names.iter().filter_map(|name| features(&projection, name)));
        let views = examples.iter().flat_map(|example| &example.views);
        let views = Vec::from_iter(views.chain(&names).take(2_000));
        let (mut base, mut cast) = (self.untrained(&projection), None);
        let rows = base.rows(&examples);
        if !rows.is_empty() {
            let learner = Learner::tuned(&base, &rows);
            base = learner.fit(&rows);
            cast = self.cast(&projection, &rows, &learner, &base);
        }
        let is_classes = self.scenario.objective == Objective::Classes;
        Stage {
            is_informed: norm(&base.parameters) > 0.0,
            may_have_rare_class: is_classes && (self.is_imbalanced || cast.is_none()),
            curvature: curvature(&views, &projection),
            projection,
            base,
            cast,
        }
    }

    /// Cross-validates the projection and the base together.
    fn validate(
        &self,
        projection: &Projection,
        learner: &Learner,
        draws: &mut Draws,
    ) -> Vec<(Vec<f32>, Label)> {
        let is_zero_shot = learner.anchor == self.untrained(projection);
        let (mut learner, mut outputs) = (learner.clone(), Vec::new());
        for (fold, widest) in self.folds.iter().enumerate() {
            let projection = narrowed(widest, projection.dimension());
            if is_zero_shot {
                learner.anchor = self.untrained(&projection);
            }
            let rows = learner.anchor.rows(&project(&projection, &self.rows));
            let (held_out, training): (Vec<Row>, Vec<Row>) =
                rows.into_iter().partition(|row| row.record % FOLDS == fold);
            let model = learner.fit(&training);
            outputs.extend(
                one_view_each(&held_out, draws)
                    .iter()
                    .map(|row| model.predict(row)),
            );
        }
        outputs
    }

    /// Casts the companies: from the reserved rows, or else from generated ones.
    fn cast(&self, projection: &Projection, rows: &[Row], learner: &Learner, base: &Model) -> Option<Cast> {
        let (scenario, is_simulated) = (&self.scenario, self.reserved.is_empty());
        let mut draws = Draws::seeded(scenario.seed.wrapping_add(1));
        let validated = self.validate(projection, learner, &mut draws);
        let (base, size, private) = if is_simulated {
            let (single, seed) = (one_view_each(rows, &mut draws), scenario.seed.wrapping_add(2));
            let mut stand_in = StandIn::new(&single, base, projection.radius())?;
            let yardstick = scenario.scored_by(if scenario.outputs == 2 { &AUROC } else { &ACCURACY });
            let measured = yardstick.error(yardstick.estimate(validated.clone())?.value);
            stand_in.calibrate(learner, (&yardstick, measured), seed);
            let size = Size::new(
                scenario,
                if self.is_imbalanced {
                    RARE_HELD_OUT
                } else {
                    GENERATED_HELD_OUT
                },
            );
            // The seed of the calibration, whose sampling error then cancels.
            let public = stand_in.generate(single.len(), &mut Draws::seeded(seed));
            (
                learner.fit(&public),
                size,
                stand_in.generate(size.total(), &mut draws),
            )
        } else {
            let private = one_view_each(&base.rows(&project(projection, &self.reserved)), &mut draws);
            (base.clone(), Size::new(scenario, REAL_HELD_OUT), private)
        };
        Some(Cast {
            base,
            tuning: size.companies(&private, 0, SKEWED, &mut draws),
            unseen: [SKEWED, EVEN]
                .map(|concentration| size.companies(&private, 1, concentration, &mut draws)),
            validated,
            is_simulated,
            alone: Default::default(),
        })
    }
}

fn narrowed(widest: &Projection, dimension: usize) -> Projection {
    let mut projection = widest.clone();
    projection.matrix.truncate(dimension * projection.mean.len());
    projection
}

/// `None` for a failure.
fn features(projection: &Projection, vector: &[f32]) -> Option<Vec<f32>> {
    is_usable(vector, projection.inputs()).then(|| projection.features(vector))
}

fn project(projection: &Projection, rows: &[&Example]) -> Vec<Example> {
    let example = |row: &&Example| Example {
        views: row
            .views
            .iter()
            .filter_map(|view| features(projection, view))
            .collect(),
        label: row.label,
    };
    rows.iter().map(example).collect()
}

fn one_view_each(rows: &[Row], draws: &mut Draws) -> Vec<Row> {
    let records = rows.chunk_by(|one, other| one.record == other.record);
    let whole = |row: &Row| Row {
        weight: 1.0,
        ..row.clone()
    };
    records
        .filter_map(|views| pick(views, draws))
        .map(whole)
        .collect()
}

/// The second moment of the first feature, which has about the largest variance, plus the squared norm of the mean. A few
/// vectors overstate it, so it is capped for normalised features.
fn curvature(features: &[&Vec<f32>], projection: &Projection) -> f64 {
    let dimension = projection.dimension();
    let share = 1.0 / features.len().max(1) as f32;
    let (mut mean, mut first) = (vec![0.0; dimension], 0.0_f32);
    for features in features {
        add_scaled(&mut mean, share, features);
        first += features.first().map_or(0.0, |value| share * value * value);
    }
    let even = 1.0 / dimension as f64;
    let (least, most) = projection
        .radius()
        .map_or((even, (3.0 * even).max(0.25)), |_| (even / 2.0, f64::MAX));
    f64::from(first + dot(&mean, &mean)).clamp(least, most)
}
