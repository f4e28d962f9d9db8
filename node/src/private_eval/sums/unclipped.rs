//! A regressor's scores on a report's records, without the task's range. They are for the owner of the data, and are never sent.

use fieldmark_api::boards::{Estimate, Fixed};
use fieldmark_fl::registry::{Definition, Kind, Observation, Setting, Tally};
use fieldmark_fl::schema::{Details, Schema};

/// The ranking metric's local sums, by slice.
#[derive(Debug)]
pub(super) struct Unclipped {
    metric: &'static Definition,
    models: usize,
    slices: Vec<Tally>,
}

impl Unclipped {
    /// `None` unless a metric in the target's unit ranks regressors.
    pub(super) fn new(schema: &Schema) -> Option<Self> {
        let ranked = schema.params().statistics.extra.ranked;
        let ranked = ranked.filter(|ranked| ranked.setting.kind == Kind::Value)?;
        let metric = ranked.metric().ok()?;
        let setting = Setting {
            range_micro: None,
            ..ranked.setting
        };
        let tally = |_| Tally::capped(setting, Some(metric), schema.models(), ranked.caps());
        Some(Self {
            metric,
            models: schema.models(),
            slices: (0..schema.slices()).map(tally).collect(),
        })
    }

    pub(super) fn add(&mut self, details: &Details) {
        for (slice, tally) in self.slices.iter_mut().enumerate() {
            let views = details.views.iter().map(|views| views.get(slice)?.as_ref());
            let row: Option<Vec<Observation>> = views.map(|view| Some(view?.observation)).collect();
            if let Some(row) = row.filter(|row| row.len() == self.models) {
                tally.begin_record();
                tally.add(&row);
            }
        }
    }

    /// The scores by slice, and then by model.
    pub(super) fn finish(mut self) -> Vec<Vec<Option<Estimate>>> {
        let of_slice = |tally: &mut Tally| {
            let compared = tally.compare(self.metric);
            let of_model = |model| {
                let found = compared.estimate(model).filter(|found| found.value.is_finite())?;
                let [value, lo, hi] = [found.value, found.low, found.high].map(Fixed::from_f64);
                Some(Estimate { value, lo, hi })
            };
            (0..self.models).map(of_model).collect()
        };
        self.slices.iter_mut().map(of_slice).collect()
    }
}
