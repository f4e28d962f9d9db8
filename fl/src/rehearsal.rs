//! A challenge on paper: named sites whose records are right or wrong with known rates, measured, noised and read as in a real
//! challenge. [`Rehearsed::expect`] computes what a board will show, [`Rehearsed::window`] draws one window of it.
//!
//! A model is right on a view with the rate of its site, slice and own skill. How the views of a record hang together is a
//! draw of its own: with the chance `view_correlation` all its slices share one uniform number, with `model_correlation` all
//! models do. Two views of a rate p and q that share it are both right with min(p, q), others with p·q. So correlations are
//! those asked for, whatever the rates, and every moment has a closed form.

use crate::interval::{MODEL_CORRELATION, VIEW_CORRELATION};
use crate::schema::Schema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

mod answers;
mod draw;
mod expect;
mod moments;
mod noise;
mod population;
mod similarity;
mod sites;

pub use answers::{Answers, Division, Pool};
pub(crate) use draw::below;
pub use draw::{Attendance, Window, uniform};
pub use expect::{Expected, NEEDED_CHANCE, PairChance, least, mean};
pub use noise::{Noise, NoiseSampler};
pub use similarity::{score_correlation, sorted_values};
pub use sites::Flaw;
pub(crate) use sites::normal;

/// Rates are kept this far from 0 and 1.
const RATE_MARGIN: f64 = 0.005;

/// A company as its operator expects it.
#[derive(Clone, Debug, PartialEq)]
pub struct Site {
    /// For reports.
    pub name: String,
    /// Source records of a window.
    pub records: u32,
    /// How severe the condition of each slice is there: at 2, models make twice as many errors as usual. Nothing where it has no
    /// views of the slice.
    pub severity: Vec<Option<f64>>,
    /// True accuracy by model and slice, if it is known and not derived from [`Assumed`].
    pub accuracy: Option<Vec<Vec<f64>>>,
    /// What is added to every model's rate there.
    pub bias: f64,
    /// The chance that it sends nothing in a window.
    pub dropout: f64,
    /// The chance that its report comes after the close.
    pub late: f64,
    /// Whether it sends the report that does most harm: as many records as its proof lets pass, on which the last model is always
    /// right and all others are always wrong.
    pub dishonest: bool,
    /// What is wrong with its records, if anything is.
    pub flaw: Option<Flaw>,
}

impl Site {
    /// An honest site of usual conditions that always reports in time.
    #[must_use]
    pub fn usual(name: impl Into<String>, records: u32, slices: usize) -> Self {
        Self {
            name: name.into(),
            records,
            severity: vec![Some(1.0); slices],
            accuracy: None,
            bias: 0.0,
            dropout: 0.0,
            late: 0.0,
            dishonest: false,
            flaw: None,
        }
    }

    /// Whether its records have a view in the slice.
    fn has_view(&self, slice: usize) -> bool {
        self.severity.get(slice).is_some_and(Option::is_some)
    }

    /// The chance that its report counts.
    pub(crate) fn presence(&self) -> f64 {
        (1.0 - self.dropout.clamp(0.0, 1.0)) * (1.0 - self.late.clamp(0.0, 1.0))
    }
}

/// What is assumed of models and records.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Assumed {
    /// A typical field score, 0 to 1. With a ranking metric, the AUROC of a classifier or the R² of a regression model.
    pub score: f64,
    /// Difference of field scores between models next in rank.
    pub gap: f64,
    /// Mean correlation between being right on two views of a record, 0 to 1.
    pub view_correlation: f64,
    /// Correlation between two models' being right on one view, 0 to 1.
    pub model_correlation: f64,
    /// With a ranking metric, the fraction of records that have the positive class, or each label.
    pub prevalence: f64,
    /// Whether bin edges are at the quantiles of the models' scores, rather than the default ones.
    pub has_quantile_edges: bool,
    /// The standard deviation between sites of a true score, and of the difference of two, in the unit of `score`.
    pub site_spread: f64,
}

impl Default for Assumed {
    fn default() -> Self {
        Self {
            score: 0.8,
            gap: 0.02,
            view_correlation: VIEW_CORRELATION,
            model_correlation: MODEL_CORRELATION,
            prevalence: 0.1,
            has_quantile_edges: false,
            site_spread: 0.0,
        }
    }
}

/// A challenge with its sites.
#[derive(Clone, Debug)]
pub struct Rehearsed {
    /// What is measured.
    pub schema: Schema,
    /// Noise of a window; with `per_site`, of each report.
    pub noise: Noise,
    /// Whether each report is released by itself, so that scores are means within sites.
    pub per_site: bool,
    /// Each class's usual fraction of the records, where the task counts them. Empty: all classes are equally frequent.
    pub class_shares: Vec<f64>,
    /// Who takes part.
    pub sites: Vec<Site>,
    /// What is assumed of scores.
    pub assumed: Assumed,
    /// What was measured of one's own models and data, in the place of what is assumed.
    pub answers: Option<Arc<Answers>>,
    /// Fewest reports that are released.
    pub least_reports: usize,
    /// The window ends with so many reports; 0: only by time.
    pub reports_expected: usize,
}

impl Rehearsed {
    /// A challenge with the default assumptions, which releases any number of reports.
    #[must_use]
    pub fn new(schema: Schema, noise: Noise, sites: Vec<Site>) -> Self {
        Self {
            schema,
            noise,
            per_site: false,
            class_shares: Vec::new(),
            sites,
            assumed: Assumed::default(),
            answers: None,
            least_reports: 1,
            reports_expected: 0,
        }
    }

    /// The rate of a model on a slice of a site: models lie an equal gap apart around the typical score, the first being the best;
    /// conditions and bias move all of them alike, so that gaps stay. 0 where the site has no such views.
    #[must_use]
    pub fn rate(&self, site: &Site, model: usize, slice: usize) -> f64 {
        let Some(severity) = site.severity.get(slice).copied().flatten() else {
            return 0.0;
        };
        if let Some(known) = site
            .accuracy
            .as_ref()
            .and_then(|rows| rows.get(model)?.get(slice))
        {
            return *known;
        }
        let Assumed { score, gap, .. } = self.assumed;
        let place = (self.schema.models() as f64 - 1.0) / 2.0 - model as f64;
        let rate = score + gap * place - (1.0 - score) * (severity - 1.0) + site.bias;
        rate.clamp(RATE_MARGIN, 1.0 - RATE_MARGIN)
    }

    /// The rates that a site reports, by model and slice.
    fn reported_rates(&self, site: &Site) -> Vec<Vec<f64>> {
        let (models, slices) = (self.schema.models(), self.schema.slices());
        let row = |model| {
            (0..slices)
                .map(|slice| self.reported_rate(site, model, slice))
                .collect()
        };
        (0..models).map(row).collect()
    }

    /// Records that a site's report counts, before any positives are left out.
    #[must_use]
    pub fn counted(&self, site: &Site) -> u32 {
        if site.dishonest {
            self.schema.cap()
        } else {
            site.records.min(self.schema.cap())
        }
    }
}

#[cfg(test)]
mod tests;
