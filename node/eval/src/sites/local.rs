//! Each site's estimates from local records, without noise: one [`Tally`] for each value of a site column.

use std::collections::BTreeMap;

use fieldmark_fl::registry::{ACCURACY, Definition, Kind, MAE, Observation, Tally};
use fieldmark_fl::schema::pairs_of;
use fieldmark_fl::sites::{Effect, Scale, Site, Sites};
use fieldmark_protocol::PersonId;
use fieldmark_protocol::task::SITES_MAX;
use fieldmark_results::{CommandError, Evaluated};

use crate::MetricPlan;

#[cfg(test)]
mod tests;

/// Fewest records, or effective persons, with which a site has a value. With fewer, its standard error is too uncertain for a weight.
const RECORDS_MIN: f64 = 10.0;
/// Fewest positive and fewest negative rows, for a metric that compares the two.
const CLASS_ROWS_MIN: f64 = 5.0;

/// The sums of the ranking metric at each site.
#[derive(Debug)]
pub struct SiteTallies {
    column: String,
    metric: &'static Definition,
    models: Vec<String>,
    /// What a new site starts from.
    empty: Tally,
    sites: BTreeMap<String, SiteTally>,
    without_site: u64,
}

#[derive(Debug)]
struct SiteTally {
    tally: Tally,
    records: u64,
    /// The lowest and the highest class that occur, if targets are classes.
    classes: Option<[u16; 2]>,
}

impl SiteTallies {
    /// For the plan's ranking metric, which is accuracy or MAE unless one is requested. `column` names the site column in messages.
    ///
    /// # Errors
    /// `usage` if accuracy would rank models on imbalanced labels without having been requested.
    pub fn new(plan: &MetricPlan, column: &str) -> Result<Self, CommandError> {
        let metric = match plan.ranking {
            Some(metric) => metric,
            None if plan.setting.kind == Kind::Value => &MAE,
            None if plan.summary.imbalanced && plan.models.len() > 1 => {
                return Err(CommandError::usage(
                    "--site needs a ranking metric: the labels are imbalanced, so accuracy alone names no winner; pass one such \
                     as --metric auroc",
                ));
            }
            None => &ACCURACY,
        };
        Ok(Self {
            column: column.to_owned(),
            metric,
            models: plan.models.iter().map(|model| model.name.clone()).collect(),
            empty: Tally::capped(plan.setting, Some(metric), plan.models.len(), plan.caps),
            sites: BTreeMap::new(),
            without_site: 0,
        })
    }

    /// Adds a record. `rows` holds each of its rows in turn, with one observation for each model.
    ///
    /// # Errors
    /// `invalid` for more than [`SITES_MAX`] sites.
    pub fn add(
        &mut self,
        site: Option<&str>,
        person: Option<PersonId>,
        rows: &[Observation],
    ) -> Result<(), CommandError> {
        let Some(name) = site else {
            self.without_site += 1;
            return Ok(());
        };
        let models = self.models.len().max(1);
        if let Some(known) = self.sites.get_mut(name) {
            known.add(person, rows, models);
            return Ok(());
        }
        if self.sites.len() >= SITES_MAX as usize {
            let message = format!(
                "column '{}' given in --site has more than {SITES_MAX} different values, which is the limit on sites; merge \
                 small sites, or use --person if the column identifies persons",
                self.column
            );
            return Err(CommandError::new("invalid", message));
        }
        let mut new = SiteTally {
            tally: self.empty.clone(),
            records: 0,
            classes: None,
        };
        new.add(person, rows, models);
        self.sites.insert(name.to_owned(), new);
        Ok(())
    }

    /// Adds the analysis and its warnings to the pooled result. A single site gets only a warning.
    ///
    /// # Errors
    /// `invalid` if no record has a site.
    pub fn apply(self, found: &mut Evaluated) -> Result<(), CommandError> {
        let column = &self.column;
        if self.sites.is_empty() {
            let message =
                format!("column '{column}' given in --site is empty in every record; name another column");
            return Err(CommandError::new("invalid", message));
        }
        if self.without_site > 0 {
            found.notes.push(format!(
                "warning: '{column}' is empty or a missing value such as NA in {} of {} records; they count only in pooled results",
                self.without_site, found.records
            ));
        }
        let names = Vec::from_iter(self.sites.keys().cloned());
        if let [only] = names.as_slice() {
            found.notes.push(format!(
                "warning: --site has no effect: '{only}' is the only site in '{column}', and at least two are needed"
            ));
            return Ok(());
        }
        let models = u16::try_from(self.models.len()).unwrap_or(u16::MAX);
        let estimates = |site: SiteTally| site.estimates(self.metric, models);
        let mut sites = Vec::from_iter(self.sites.into_values().map(estimates));
        fill_variances(&mut sites, |site| site.scores.as_mut_slice());
        fill_variances(&mut sites, |site| site.differences.as_mut_slice());
        found.notes.extend(without_value(&sites, &names, self.metric));
        let scale = Scale::of(self.metric);
        found.sites = Some(super::analysis(
            &Sites { sites, models, scale },
            &names,
            &self.models,
        ));
        found.site_metric = Some(self.metric.name.to_owned());
        Ok(())
    }
}

impl SiteTally {
    fn add(&mut self, person: Option<PersonId>, rows: &[Observation], models: usize) {
        self.records += 1;
        self.tally.begin_record_of(person);
        rows.chunks(models).for_each(|row| self.tally.add(row));
        if let Some(Observation::Class(class)) = rows.first() {
            let [lowest, highest] = self.classes.unwrap_or([class.truth; 2]);
            self.classes = Some([lowest.min(class.truth), highest.max(class.truth)]);
        }
    }

    fn estimates(mut self, metric: &'static Definition, models: u16) -> Site {
        let comparison = self.tally.compare(metric);
        let is_enough = comparison.independent_records() >= RECORDS_MIN
            && self.classes.is_none_or(|[lowest, highest]| lowest < highest)
            && comparison
                .rarer_class_rows()
                .is_none_or(|rows| rows >= CLASS_ROWS_MIN);
        let score = |model: usize| comparison.effect(model).filter(|_| is_enough);
        let difference = |(first, second): (u16, u16)| {
            comparison
                .paired_effect(first.into(), second.into())
                .filter(|_| is_enough)
        };
        Site {
            records: self.records as f64,
            scores: (0..usize::from(models)).map(score).collect(),
            differences: pairs_of(models).map(difference).collect(),
        }
    }
}

/// An estimate without any variance, such as an error of 0, would take all the weight. It gets the largest variance per record that
/// another site has for the same quantity.
fn fill_variances(sites: &mut [Site], quantities: fn(&mut Site) -> &mut [Option<Effect>]) {
    let count = sites.first_mut().map_or(0, |site| quantities(site).len());
    for at in 0..count {
        let mut effects = Vec::new();
        for site in &mut *sites {
            let root = site.records.sqrt();
            if let Some(Some(effect)) = quantities(site).get_mut(at) {
                effects.push((root, &mut effect.spread.sampling));
            }
        }
        let per_record = effects
            .iter()
            .map(|(root, error)| root * **error)
            .fold(0.0, f64::max);
        for (root, error) in effects {
            if *error <= 1e-9 * per_record {
                *error = per_record / root;
            }
        }
    }
}

/// The warning that names the sites which are left out of a mean.
fn without_value(sites: &[Site], names: &[String], metric: &Definition) -> Option<String> {
    let lacking = sites
        .iter()
        .zip(names)
        .filter(|(site, _)| site.scores.contains(&None));
    let lacking = Vec::from_iter(lacking.map(|(_, name)| format!("'{name}'")));
    let classes = match metric.kinds.contains(&Kind::Class) {
        true => format!(
            "two classes ({CLASS_ROWS_MIN} positive and {CLASS_ROWS_MIN} negative rows for AUROC, F1 and similar metrics)"
        ),
        false => "a ground truth on which the metric is defined".to_owned(),
    };
    (!lacking.is_empty()).then(|| {
        format!(
            "warning: no {} within {}: a site needs at least {RECORDS_MIN} records or persons, with {classes}",
            metric.title,
            lacking.join(", ")
        )
    })
}
