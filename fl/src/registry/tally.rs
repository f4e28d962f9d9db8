//! Metrics of several models on the same local records, without noise, clipping or bins.
//!
//! Sums are kept for a fixed number of groups of records. Leaving out one group at a time (the jackknife) gives the variance of
//! any metric and its correlation between models, in constant memory and also if a record has several rows. The interval of a
//! difference combines the two models' intervals with that correlation (Newcombe 1998).
//!
//! All records of a person count as one record. Memory then grows with the number of persons, and quantiles are Student's.

use std::collections::BTreeMap;

use fieldmark_protocol::PersonId;

use super::exact::Scores;
use super::layout::{Layout, Shape};
use super::uncertainty::{Reading, score_interval};
use super::{Caps, Curves, Definition, Formula, Kind, Needs, Observation, Setting, Term};
use crate::normal::Z95;
use crate::paired::{
    Difference, Estimate, effective_persons, rank_sets, records_needed, student, unseen_variance,
};
use libm::sqrt;

mod effects;
mod weights;

use weights::Weights;

/// Fewest and most groups. With 1,024, a standard error is accurate to 2%.
const GROUPS: (usize, usize) = (64, 1024);
/// Models with many classes get fewer groups, to stay near this many sums.
const SUMS_MAX: usize = 1 << 19;

/// The sums of several metrics and models.
#[derive(Clone, Debug)]
pub struct Tally {
    setting: Setting,
    /// One layout for each shape, with its sums by model, group and cell.
    sums: Vec<(Layout, Vec<f64>)>,
    /// By model; empty unless a metric needs them.
    pub(super) scores: Vec<Scores>,
    models: usize,
    groups: usize,
    group: usize,
    /// Persons, and records without one; and the number of the current one.
    records: u32,
    record: u32,
    /// Records, whoever they belong to.
    sources: u64,
    rows: u64,
    starts_record: bool,
    /// The number and the rows of each person.
    persons: BTreeMap<PersonId, (u32, u32)>,
    person: Option<PersonId>,
    /// The first target, which is subtracted from all so that their variance is accurate.
    origin: Option<f64>,
    caps: Caps,
    /// With a cap on a person's rows: the binary table of each record and model.
    tables: Vec<[f64; 4]>,
    weights: Option<Weights>,
}

/// Sums of one group. Local means are unbounded, so they are kept as a count, a sum and a sum of squares.
fn width(layout: &Layout) -> usize {
    match layout.shape {
        Shape::Means(_) => 3 * layout.tables(),
        _ => layout.cells().max(1),
    }
}

fn value(layout: &Layout, sums: &[f64]) -> Option<f64> {
    let Formula::Means(terms, value) = layout.metric.formula else {
        return layout.value(sums, 0.0);
    };
    let term = |(term, [count, sum, squares]): (&Term, &[f64; 3])| match term {
        Term::Mean { .. } => sum / count,
        Term::TargetVariance => (squares - sum * sum / count) / count,
    };
    value(&terms.iter().zip(sums.as_chunks().0).map(term).collect::<Vec<_>>())
        .filter(|value| value.is_finite())
}

impl Tally {
    /// A tally without records. Metrics that do not apply to the setting are left out.
    pub fn new(
        setting: Setting,
        metrics: impl IntoIterator<Item = &'static Definition>,
        models: usize,
    ) -> Self {
        let groups = (SUMS_MAX / (4 * usize::from(setting.classes) + 1)).clamp(GROUPS.0, GROUPS.1);
        let (mut sums, mut scores) = (Vec::<(Layout, _)>::new(), Vec::new());
        for metric in metrics
            .into_iter()
            .filter(|metric| metric.check(&setting).is_ok())
        {
            let layout = Layout::new(metric, setting);
            if metric.is_binned() {
                scores.resize(models, Scores::default());
            } else if sums.iter().all(|(other, _)| other.shape != layout.shape) {
                sums.push((layout, vec![0.0; models * groups * width(&layout)]));
            }
        }
        Self {
            setting,
            sums,
            scores,
            models,
            groups,
            group: 0,
            records: 0,
            record: 0,
            sources: 0,
            rows: 0,
            starts_record: true,
            persons: BTreeMap::new(),
            person: None,
            origin: None,
            caps: Caps::default(),
            tables: Vec::new(),
            weights: None,
        }
    }

    /// The same for one metric under the caps of a task. A person's rows beyond a cap share its weight.
    pub fn capped(setting: Setting, metric: Option<&'static Definition>, models: usize, caps: Caps) -> Self {
        Self {
            caps,
            ..Self::new(setting, metric, models)
        }
    }

    /// Each pass over the groups starts elsewhere, so that periodic data is spread evenly.
    fn group_of(&self, record: usize) -> usize {
        // Most tallies have 1,024 groups, and shifts are much faster than divisions.
        let divided = |number: usize| match self.groups.is_power_of_two() {
            true => (number >> self.groups.trailing_zeros(), number & (self.groups - 1)),
            false => (number / self.groups, number % self.groups),
        };
        let pass = (divided(record).0 as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let start = (pass ^ pass >> 29).wrapping_mul(0xBF58_476D_1CE4_E5B9) >> 48;
        divided(record + usize::try_from(start).unwrap_or(0)).1
    }

    /// Begins the next record. Rows of one record are not treated as independent.
    pub fn begin_record(&mut self) {
        self.begin_record_of(None);
    }

    /// Begins the next record, which is not independent of the person's other records.
    pub fn begin_record_of(&mut self, person: Option<PersonId>) {
        (self.starts_record, self.person) = (true, person);
    }

    /// Sets the sampling weight of the rows that follow, which must be finite; those with 0 are left out. Call it before the first
    /// row or never, and not with a cap on a person's rows. It costs 8 bytes per record, and 16 per row for AUROC.
    pub fn weigh(&mut self, weight: f64) {
        self.weights.get_or_insert_default().set(weight);
    }

    /// Adds a row to the current record, with one observation for each model.
    pub fn add(&mut self, row: &[Observation]) {
        let weight = self.weights.as_ref().map_or(1.0, |weights| weights.current);
        if weight == 0.0 {
            return;
        }
        let known = self.person.map(|person| {
            let (record, rows) = self.persons.entry(person).or_insert((self.records, 0));
            *rows = rows.saturating_add(1);
            *record
        });
        if std::mem::take(&mut self.starts_record) {
            self.record = known.unwrap_or(self.records);
            self.group = self.group_of(self.record as usize);
            self.records = self.records.max(self.record.saturating_add(1));
            self.sources += 1;
        }
        self.rows += 1;
        let key = match &mut self.weights {
            Some(weights) => weights.add(
                row.first(),
                self.record,
                self.setting.classes,
                !self.scores.is_empty(),
            ),
            None => self.record,
        };
        for (model, seen) in row.iter().enumerate() {
            if let (Some(scores), Some(class)) = (self.scores.get_mut(model), seen.class()) {
                scores.push(class.score, key, Some(class.truth) == self.setting.positive);
            }
            for (layout, sums) in &mut self.sums {
                let start = (model * self.groups + self.group) * width(layout);
                let mut sums = sums.get_mut(start..start + width(layout)).unwrap_or_default();
                if self.caps.person_rows.is_some() && matches!(layout.shape, Shape::Binary(_)) {
                    self.tables.resize(self.records as usize * self.models, [0.0; 4]);
                    let own = self.tables.get_mut(self.record as usize * self.models + model);
                    sums = own.map(<[f64; 4]>::as_mut_slice).unwrap_or_default();
                }
                if layout.terms().is_empty() {
                    layout.place(seen, |cell, mass| {
                        sums.get_mut(cell)
                            .into_iter()
                            .for_each(|sum| *sum += weight * mass)
                    });
                }
                for (term, [count, sum, squares]) in layout.terms().iter().zip(sums.as_chunks_mut().0) {
                    let value = match term {
                        Term::Mean { of, bound } => {
                            let most = layout.term_max(*bound, self.caps.error_max_micro);
                            of(seen).map(|value| if value > most { most } else { value })
                        }
                        Term::TargetVariance => seen
                            .target()
                            .map(|target| target - *self.origin.get_or_insert(target)),
                    };
                    if let Some(value) = value {
                        let weighted = weight * value;
                        (*count, *sum, *squares) =
                            (*count + weight, *sum + weighted, *squares + weighted * value);
                    }
                }
            }
        }
    }

    /// A model's curves; `None` unless scores were kept and both classes occur.
    pub fn curves(&mut self, model: usize) -> Option<Curves> {
        let rows = self.weights.as_ref().map(|weights| weights.rows.as_slice());
        self.scores.get_mut(model)?.curves(rows.unwrap_or_default())
    }

    /// All models by one of the tally's metrics. For AUROC and average precision, the result holds 4 bytes per record and model.
    pub fn compare(&mut self, metric: &'static Definition) -> Comparison {
        let layout = Layout::new(metric, self.setting);
        let applies = metric.check(&self.setting).is_ok();
        let models = (0..self.models)
            .map(|model| applies.then(|| self.estimated(&layout, model))?)
            .collect();
        let sizes = self.persons.values().map(|(_, rows)| f64::from(*rows));
        let persons = (!self.persons.is_empty()).then(|| effective_persons(self.rows as f64, sizes));
        let (effective, weighted_size) = self.weights.as_ref().map(Weights::effective).unzip();
        Comparison {
            layout,
            models,
            records: effective.or(persons).unwrap_or(self.records.into()),
            weighted_size,
            has_persons: persons.is_some(),
            sources: self.sources as f64,
            rows: self.weights.as_ref().map_or(self.rows as f64, Weights::total),
        }
    }

    /// A model's binary tables by group, if a person's rows are capped.
    fn weighted_tables(&self, model: usize) -> Option<Vec<f64>> {
        let rows_max = self.caps.person_rows.filter(|_| !self.tables.is_empty())?;
        let mut groups = vec![[0.0; 4]; self.groups];
        for (record, table) in self.tables.iter().skip(model).step_by(self.models).enumerate() {
            let classes = groups
                .get_mut(self.group_of(record))?
                .chunks_mut(2)
                .zip(table.chunks(2));
            for ((sums, own), most) in classes.zip(rows_max) {
                let weight = (f64::from(most) / own.iter().sum::<f64>()).min(1.0);
                sums.iter_mut()
                    .zip(own)
                    .for_each(|(sum, rows)| *sum += weight * rows);
            }
        }
        Some(groups.into_flattened())
    }

    fn estimated(&mut self, layout: &Layout, model: usize) -> Option<Estimated> {
        if let (Formula::Curve(area), Some(weights)) = (layout.metric.formula, &self.weights) {
            let scores = self.scores.get_mut(model)?;
            let (value, errors, sizes, loss) = scores.weighted_area(area, self.records, &weights.rows)?;
            return Some(Estimated::new(value, errors, sizes.to_vec(), [loss, 0.0]));
        }
        if let Formula::Curve(area) = layout.metric.formula {
            let rows_max = (!self.persons.is_empty()).then(|| self.caps.person_rows.unwrap_or([u32::MAX; 2]));
            let (value, errors, all) = self.scores.get_mut(model)?.area(area, self.records, rows_max)?;
            return Some(Estimated::new(value, errors, all.to_vec(), [0.0; 2]));
        }
        let (_, sums) = self.sums.iter().find(|(other, _)| other.shape == layout.shape)?;
        let weighted = self.weighted_tables(model);
        let sums = weighted
            .as_deref()
            .or(sums.get(model * self.groups * width(layout)..))?;
        let groups = sums
            .chunks(width(layout))
            .take(self.groups.min(self.records as usize));
        let mut totals = vec![0.0; width(layout)];
        for group in groups.clone() {
            totals
                .iter_mut()
                .zip(group)
                .for_each(|(total, sum)| *total += sum);
        }
        let whole = value(layout, &totals)?;
        let without = |group: &[f64]| {
            let rest: Vec<f64> = totals.iter().zip(group).map(|(total, sum)| total - sum).collect();
            value(layout, &rest).map_or(0.0, |value| whole - value)
        };
        let changes: Vec<f64> = groups.map(without).collect();
        let count = changes.len() as f64;
        let (mean, scale) = (changes.iter().sum::<f64>() / count, sqrt((count - 1.0) / count));
        #[expect(
            clippy::cast_possible_truncation,
            reason = "single precision suffices for a variance"
        )]
        let errors = changes
            .iter()
            .map(|change| (scale * (change - mean)) as f32)
            .collect();
        let unseen = self
            .weights
            .as_ref()
            .map(|weights| weights.unseen(layout, &totals, whole));
        Some(Estimated::new(whole, errors, totals, unseen.unwrap_or_default()))
    }
}

/// One model's value.
#[derive(Clone, Debug)]
struct Estimated {
    value: f64,
    /// The part of its sampling error that is due to each record or group.
    errors: Vec<f32>,
    deviation: f64,
    /// Its sums; for an area, the sizes of both classes.
    totals: Vec<f64>,
    /// With weights, how far rows that the sample may lack would lower and raise it.
    unseen: [f64; 2],
}

impl Estimated {
    fn new(value: f64, errors: Vec<f32>, totals: Vec<f64>, unseen: [f64; 2]) -> Self {
        Self {
            value,
            deviation: sqrt(dot(&errors, &errors)),
            errors,
            totals,
            unseen,
        }
    }

    /// The number of persons with normal errors whose variance would be as uncertain as this one (Satterthwaite). It is small if
    /// few persons decide the metric, as those of a rare class do.
    fn influential(&self) -> f64 {
        let fourth: f64 = self.errors.iter().map(|error| f64::from(*error).powi(4)).sum();
        if self.deviation > 1e-9 {
            3.0 * self.deviation.powi(4) / fourth
        } else {
            f64::INFINITY
        }
    }
}

fn dot(one: &[f32], other: &[f32]) -> f64 {
    one.iter()
        .zip(other)
        .map(|(a, b)| f64::from(*a) * f64::from(*b))
        .sum()
}

/// Several models by one metric.
#[derive(Clone, Debug)]
pub struct Comparison {
    layout: Layout,
    models: Vec<Option<Estimated>>,
    /// The number of records, or the effective number of persons or weighted records.
    records: f64,
    has_persons: bool,
    /// With weights, the effective number of rows of a record or person.
    weighted_size: Option<f64>,
    sources: f64,
    /// Their number, or their total weight.
    rows: f64,
}

impl Comparison {
    /// A model's value with its 95% interval; `None` if it is undefined, as AUROC is for one class.
    pub fn estimate(&self, model: usize) -> Option<Estimate> {
        let (model, (least, most)) = (self.models.get(model)?.as_ref()?, self.layout.metric.range);
        let [down, up] = self.distances(model, Z95);
        let [value, low, high] = [0.0, -down, up].map(|by| (model.value + by).clamp(least, most));
        Some(Estimate { value, low, high })
    }

    /// From the value to the ends of its interval.
    fn distances(&self, model: &Estimated, z: f64) -> [f64; 2] {
        let Some(size) = self.weighted_size else {
            return self.sampling_distances(model, z);
        };
        // Without any variation, the rows of a record or person are taken for one.
        let varies = model.deviation > 1e-9;
        let scale = (z / Z95).powi(2) * if varies { 1.0 } else { size };
        let [down, up] = match self.layout.shape {
            Shape::Binary(_) if !varies => [0.0; 2],
            _ => self.sampling_distances(model, z),
        };
        [down.max(scale * model.unseen[0]), up.max(scale * model.unseen[1])]
    }

    fn sampling_distances(&self, model: &Estimated, z: f64) -> [f64; 2] {
        let is_weighted = self.weighted_size.is_some();
        let (range, varies) = (self.layout.metric.range, model.deviation > 1e-9);
        let is_structured = self.layout.metric.structured().is_some();
        let z = if self.has_persons || is_weighted {
            student(z, self.records.min(model.influential()))
        } else if is_structured {
            student(z, self.records)
        } else {
            z
        };
        let is_table =
            matches!(self.layout.shape, Shape::Binary(_)) && (self.rows == self.records || !varies);
        if is_table && !is_weighted || self.is_conservative() {
            let sums: Vec<f64> = model
                .totals
                .iter()
                .map(|sum| sum * self.records / self.rows)
                .collect();
            if let Some(reading) = Reading::new(&self.layout, &sums, 0.0, z) {
                return reading.sampling;
            }
        }
        let independent = match self.layout.metric.formula {
            Formula::Curve(area) if area.is_symmetric && varies && !self.has_persons && !is_weighted => {
                return [z * model.deviation; 2];
            }
            Formula::Curve(_) => model.totals.iter().copied().fold(self.records, f64::min),
            _ => self.records,
        };
        if is_structured && !range.1.is_finite() {
            // The score interval of an error rate whose variance is proportional to it, as a count's is.
            let dispersion = if varies && model.value > 0.0 {
                model.deviation * model.deviation / model.value
            } else {
                model.value.max(1.0) / self.records
            };
            let shift = z * z * dispersion / 2.0;
            let half = sqrt(shift * (2.0 * model.value + shift));
            return [half - shift, half + shift];
        }
        // If the records show no variation, the largest that the range allows is assumed.
        let mut at = if varies || !(range.1 - range.0).is_finite() {
            (model.value, model.deviation)
        } else {
            (
                f64::midpoint(range.0, range.1),
                (range.1 - range.0) / (2.0 * sqrt(independent)),
            )
        };
        // The range bounds the variance of one row.
        let room = (model.value - range.0) * (range.1 - model.value);
        if self.has_persons && room.is_finite() && room > 0.0 {
            at.1 = sqrt(at.1 * at.1 + unseen_variance(room, self.records));
        }
        score_interval(model.value, at, range, z)
    }

    /// The difference that z² further records would make if two models disagreed on all of them. So many can go unseen, so no
    /// paired interval is narrower. For a proportion, this is Tango's interval of models that never disagree.
    fn unseen_disagreement(&self, model: &Estimated, z: f64) -> f64 {
        if let Some(size) = self.weighted_size {
            let of_predictions = f64::from(self.layout.metric.needs == Needs::Prediction);
            return (of_predictions * (z / Z95).powi(2) * size * (model.unseen[0] + model.unseen[1]))
                .min(1.0);
        }
        let is_count = self.layout.metric.needs == Needs::Prediction
            && matches!(self.layout.setting.kind, Kind::Class | Kind::Labels);
        let size = if self.has_persons {
            self.rows / self.records
        } else {
            1.0
        };
        let with_records_in = |cell: usize| {
            let mut sums = model.totals.clone();
            *sums.get_mut(cell)? += z * z * size;
            value(&self.layout, &sums)
        };
        match self.layout.shape {
            Shape::Binary(_) => [0, 2]
                .into_iter()
                .filter_map(|cell| Some((with_records_in(cell)? - with_records_in(cell + 1)?).abs()))
                .fold(0.0, f64::max),
            _ if is_count || self.layout.metric.structured().is_some() => z * z / (self.records + z * z),
            _ => 0.0,
        }
    }

    /// Whether differences assume the worst correlation, because the metric is not smooth enough for a paired interval.
    pub fn is_conservative(&self) -> bool {
        self.layout.shape == Shape::Calibration
    }

    /// How much better the first model is than the second, in the metric's direction.
    pub fn difference(&self, first: usize, second: usize) -> Option<Difference> {
        self.difference_at(first, second, Z95)
    }

    /// The same with an interval of `z` standard deviations.
    pub fn difference_at(&self, first: usize, second: usize, z: f64) -> Option<Difference> {
        let (first, second) = if self.layout.metric.sign() > 0.0 {
            (first, second)
        } else {
            (second, first)
        };
        let (one, other) = (
            self.models.get(first)?.as_ref()?,
            self.models.get(second)?.as_ref()?,
        );
        let correlation = match one.deviation.min(other.deviation) {
            _ if self.is_conservative() => -1.0,
            ..=1e-12 => 0.0,
            _ => dot(&one.errors, &other.errors) / (one.deviation * other.deviation),
        };
        let combined = |a: f64, b: f64| sqrt((a * a + b * b - 2.0 * correlation * a * b).max(0.0));
        let ([one_down, one_up], [other_down, other_up]) = (self.distances(one, z), self.distances(other, z));
        let (value, standard_error) = (one.value - other.value, combined(one.deviation, other.deviation));
        let mut least = self
            .unseen_disagreement(one, z)
            .min(self.unseen_disagreement(other, z));
        if self.weighted_size.is_some() {
            // The skewed intervals of strongly correlated models can cancel on one side.
            least = least.max(student(z, self.records) * standard_error);
        } else if self.has_persons && self.layout.metric.is_binned() {
            // So can those of areas, which are skewed with persons.
            let persons = self.records.min(one.influential()).min(other.influential());
            least = least.max(student(z, persons) * standard_error);
        }
        // One record shows no variation at all.
        (self.records > 1.0).then(|| Difference {
            estimate: Estimate {
                value,
                low: value - combined(one_down, other_up).max(least),
                high: value + combined(one_up, other_down).max(least),
            },
            records_needed: records_needed(self.sources, value, standard_error),
            standard_error,
        })
    }

    /// The best and the worst rank that each model can have, counted from 1.
    pub fn ranks(&self) -> Vec<[usize; 2]> {
        rank_sets(self.models.len(), |first, second, z| {
            self.difference_at(first, second, z)
        })
    }
}
