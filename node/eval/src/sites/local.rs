//! Each site's estimates from local records, without noise: one [`Tally`] for each value of a site column.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_fl::registry::{
    ACCURACY, Definition, Kind, MAE, MCC, NPV, Observation, PRECISION, RECALL, Tally,
};
use fieldmark_fl::schema::pairs_of;
use fieldmark_fl::sites::{Effect, Scale, Site, Sites};
use fieldmark_protocol::task::SITES_MAX;
use fieldmark_results::sites::SiteAnalysis;
use fieldmark_results::{AnalysisWarning, BoardWarning, CommandError, Sample};

use crate::scores::entry;
use crate::{LabelMargins, MetricPlan, RecordInfo};

#[cfg(test)]
mod tests;

/// Fewest records, or effective persons, with which a site has a value. With fewer, its standard error is too uncertain for a weight.
const RECORDS_MIN: f64 = 10.0;
/// Fewest positive and fewest negative rows, for a metric that compares the two.
const CLASS_ROWS_MIN: f64 = 5.0;

/// The sums of the ranking metric at each site.
#[derive(Debug)]
pub(crate) struct SiteTallies {
    column: String,
    pub(crate) metric: &'static Definition,
    positive: Option<u16>,
    models: Vec<String>,
    /// What a new site starts from.
    empty: SiteTally,
    sites: BTreeMap<String, SiteTally>,
    /// The site of the current record; empty if it has none.
    current: String,
    without_site: u64,
}

#[derive(Debug, Clone)]
struct SiteTally {
    tally: Tally,
    records: u64,
    /// By class, whether a label has it; and by model and class, whether it was predicted.
    labelled: Vec<bool>,
    predicted: Vec<Vec<bool>>,
}

impl SiteTallies {
    /// For the plan's ranking metric, which is accuracy or MAE unless one is requested. `column` names the site column in messages.
    ///
    /// # Errors
    /// `usage` without a plan, or if accuracy would rank models on imbalanced labels without having been requested.
    pub(crate) fn new(plan: Option<&MetricPlan>, column: &str) -> Result<Self, CommandError> {
        let plan = plan.ok_or_else(|| {
            CommandError::usage(
                "--site needs models that all predict numbers or a limited set of classes; these records are scored \
                 differently, so remove the option",
            )
        })?;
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
            positive: plan.setting.positive,
            empty: SiteTally {
                tally: Tally::capped(plan.setting, Some(metric), plan.models.len(), plan.caps),
                records: 0,
                labelled: Vec::new(),
                predicted: vec![Vec::new(); plan.models.len()],
            },
            sites: BTreeMap::new(),
            current: String::new(),
            without_site: 0,
        })
    }

    /// # Errors
    /// `invalid` for more than [`SITES_MAX`] sites.
    pub(crate) fn begin(&mut self, record: RecordInfo<'_>) -> Result<(), CommandError> {
        record.site.unwrap_or_default().clone_into(&mut self.current);
        if !self.current.is_empty() && !self.sites.contains_key(&self.current) {
            if self.sites.len() >= SITES_MAX as usize {
                let message = format!(
                    "column '{}' given in --site has more than {SITES_MAX} different values, which is the limit on sites; merge \
                     small sites, or use --person if the column identifies persons",
                    self.column
                );
                return Err(CommandError::new("invalid", message));
            }
            self.sites.insert(self.current.clone(), self.empty.clone());
        }
        match self.sites.get_mut(&self.current) {
            Some(site) => {
                site.records += 1;
                site.tally.begin_record_of(record.person);
            }
            None => self.without_site += 1,
        }
        Ok(())
    }

    /// Adds a row to the current record, with one observation for each model.
    pub(crate) fn add(&mut self, row: &[Observation]) {
        let Some(site) = self.sites.get_mut(&self.current) else {
            return;
        };
        site.tally.add(row);
        for (observation, predicted) in row.iter().zip(&mut site.predicted) {
            if let Observation::Class(class) = observation {
                *entry(&mut site.labelled, class.truth) = true;
                class
                    .predicted
                    .into_iter()
                    .for_each(|class| *entry(predicted, class) = true);
            }
        }
    }

    /// `None` for a single site, and if the labels do not identify the metric.
    ///
    /// # Errors
    /// `invalid` if no record has a site.
    pub(crate) fn finish(
        self,
        margins: &LabelMargins,
        sample: &mut Sample,
    ) -> Result<Option<SiteAnalysis>, CommandError> {
        let column = self.column;
        if self.sites.is_empty() {
            let message =
                format!("column '{column}' given in --site is empty in every record; name another column");
            return Err(CommandError::new("invalid", message));
        }
        if self.without_site > 0 {
            sample.warn(AnalysisWarning::RecordsWithoutSite {
                column: column.clone(),
                count: self.without_site,
                all: self.without_site + self.sites.values().map(|site| site.records).sum::<u64>(),
            });
        }
        let names = Vec::from_iter(self.sites.keys().cloned());
        if let [site] = names.as_slice() {
            let site = site.clone();
            sample.warn(AnalysisWarning::SingleSite { column, site });
        }
        if names.len() == 1 || !margins.identifies(self.metric.name) {
            return Ok(None);
        }
        let models = u16::try_from(self.models.len()).unwrap_or(u16::MAX);
        let estimates = |site: SiteTally| site.estimates(self.metric, self.positive, models);
        let mut sites = Vec::from_iter(self.sites.into_values().map(estimates));
        keep_shared_sites(&mut sites);
        fill_variances(&mut sites, |site| site.scores.as_mut_slice());
        fill_variances(&mut sites, |site| site.differences.as_mut_slice());
        sample
            .warnings
            .extend(without_value(&sites, &names, self.metric).map(Into::into));
        let scale = Scale::of(self.metric);
        let analysis = super::analysis(&Sites { sites, models, scale }, &names, &self.models);
        let analysis = margins.sites(self.metric.name, analysis);
        // Local sites have names, which `without_value` lists.
        let is_new = |warning: &BoardWarning| !matches!(warning, BoardWarning::IncompleteSites { .. });
        sample
            .warnings
            .extend(analysis.warnings().into_iter().filter(is_new).map(Into::into));
        Ok(Some(analysis))
    }
}

impl SiteTally {
    /// Whether a model's metric has no denominator of 0, for which the registry gives 0 as scikit-learn does.
    fn is_defined(&self, metric: &Definition, positive: Option<u16>, model: u16) -> bool {
        let labelled = present(&self.labelled);
        let predicted = present(self.predicted.get(usize::from(model)).map_or(&[], Vec::as_slice));
        match positive {
            _ if labelled.is_empty() => true,
            Some(class) if *metric == PRECISION => predicted.contains(&class),
            Some(class) if *metric == NPV => predicted.iter().any(|other| *other != class),
            None if *metric == PRECISION => labelled.is_subset(&predicted),
            None if *metric == RECALL => predicted.is_subset(&labelled),
            _ => *metric != MCC && *metric != NPV || predicted.len() > 1,
        }
    }

    fn estimates(mut self, metric: &'static Definition, positive: Option<u16>, models: u16) -> Site {
        let comparison = self.tally.compare(metric);
        let is_enough = comparison.independent_records() >= RECORDS_MIN
            && present(&self.labelled).len() != 1
            && comparison
                .rarer_class_rows()
                .is_none_or(|rows| rows >= CLASS_ROWS_MIN);
        let has_value = |model: u16| is_enough && self.is_defined(metric, positive, model);
        let score = |model: u16| comparison.effect(model.into()).filter(|_| has_value(model));
        let difference = |(first, second): (u16, u16)| {
            comparison
                .paired_effect(first.into(), second.into())
                .filter(|_| has_value(first) && has_value(second))
        };
        Site {
            records: self.records as f64,
            scores: (0..models).map(score).collect(),
            differences: pairs_of(models).map(difference).collect(),
        }
    }
}

fn present(by_class: &[bool]) -> BTreeSet<u16> {
    let classes = (0..=u16::MAX).zip(by_class);
    classes
        .filter_map(|(class, is_present)| is_present.then_some(class))
        .collect()
}

/// Means over different sites cannot be ranked, so a site counts only if every model that can have a mean has a value there.
fn keep_shared_sites(sites: &mut [Site]) {
    let has_value = |site: &Site, model: usize| matches!(site.scores.get(model), Some(Some(_)));
    let models = 0..sites.first().map_or(0, |site| site.scores.len());
    let ranked = Vec::from_iter(
        models.filter(|model| sites.iter().filter(|site| has_value(site, *model)).count() > 1),
    );
    for site in sites {
        if !ranked.iter().all(|model| has_value(site, *model)) {
            site.scores.fill(None);
            site.differences.fill(None);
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
fn without_value(sites: &[Site], names: &[String], metric: &Definition) -> Option<AnalysisWarning> {
    let lacking = sites
        .iter()
        .zip(names)
        .filter(|(site, _)| site.scores.contains(&None));
    let lacking = Vec::from_iter(lacking.map(|(_, name)| name.clone()));
    let classes = match metric.kinds.contains(&Kind::Class) {
        true => format!(
            "two classes ({CLASS_ROWS_MIN} positive and {CLASS_ROWS_MIN} negative rows for AUROC, F1 and similar metrics), and \
             predictions of every model on which the metric is defined"
        ),
        false => "a ground truth on which the metric is defined".to_owned(),
    };
    (!lacking.is_empty()).then(|| AnalysisWarning::SitesWithoutValue {
        metric: metric.title,
        sites: lacking,
        requirement: format!("at least {RECORDS_MIN} records or persons, with {classes}"),
    })
}
