//! Results for each site, and their conclusions in words, the same for a leaderboard and for a local evaluation.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::BoardWarning;

mod plot;

/// A random-effects meta-analysis over sites. Numbers are rounded to six decimals.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SiteAnalysis {
    /// The sites. On a leaderboard they are numbered in random order.
    pub sites: Vec<SiteRow>,
    /// Each model's score, best model first.
    pub scores: Vec<AcrossSites>,
    /// The best model's score minus that of each other model, on the same records.
    pub differences: Vec<AcrossSites>,
    /// The model that is significantly better than every other, if there is one.
    pub winner: Option<String>,
    /// Whether it remains so on leaving out any one site.
    pub winner_survives: bool,
}

/// One site, and the result without it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SiteRow {
    /// Its name, such as `site 3`.
    pub name: String,
    /// Its number of records. On a leaderboard, that includes the committee's noise.
    pub records: u64,
    /// Whether its results are too far from those of the other sites to be explained by their spread.
    pub contradicts: bool,
    /// The model that ranks first without this site; absent if fewer than two other sites have a result.
    pub first_without: Option<String>,
    /// Whether that model is then significantly better than every other.
    pub significant_without: bool,
    /// The mean of the first of `differences` without this site, or of the score if there is only one model.
    pub mean_without: Option<SiteEstimate>,
}

/// A score or a difference at every site: one forest plot.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AcrossSites {
    /// The model.
    pub model: String,
    /// The model whose score is subtracted, in a difference.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub minus: Option<String>,
    /// The value at each site, in the order of the sites; `null` where the records are too few.
    pub sites: Vec<Option<SiteValue>>,
    /// The mean over sites; absent unless two sites have a value. The intervals of all differences have simultaneous 95% confidence.
    pub mean: Option<SiteEstimate>,
    /// The standard deviation between sites (τ), net of noise and sampling error.
    pub spread: Option<f64>,
    /// The 95% prediction interval for the true value at a new site; absent unless three sites have a value.
    pub prediction: Option<[f64; 2]>,
}

/// An estimate with its 95% confidence interval.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SiteEstimate {
    /// Point estimate.
    pub value: f64,
    /// Lower bound.
    pub lo: f64,
    /// Upper bound.
    pub hi: f64,
}

/// One site's value.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SiteValue {
    /// The value and its confidence interval.
    #[serde(flatten)]
    pub estimate: SiteEstimate,
    /// The standard error from sampling and noise, which determines its weight.
    pub standard_error: f64,
    /// Its fraction of the weight in the mean.
    pub weight: f64,
}

/// `0.829 [0.801, 0.857]`; with `{:+}`, all three have a sign.
impl std::fmt::Display for SiteEstimate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { value, lo, hi } = self;
        match f.sign_plus() {
            true => write!(f, "{value:+.3} [{lo:+.3}, {hi:+.3}]"),
            false => write!(f, "{value:.3} [{lo:.3}, {hi:.3}]"),
        }
    }
}

impl AcrossSites {
    /// `model`, or `model − other`.
    #[must_use]
    pub fn title(&self) -> String {
        match &self.minus {
            Some(other) => format!("{} − {other}", self.model),
            None => self.model.clone(),
        }
    }
}

impl SiteAnalysis {
    /// Whether sites contradict the others or have no result, and whether the winner depends on one of them.
    #[must_use]
    pub fn warnings(&self) -> Vec<BoardWarning> {
        let mut warnings = Vec::new();
        let marked = Vec::from_iter(self.sites.iter().filter(|site| site.contradicts));
        if !marked.is_empty() {
            let sites = names(&marked, "and");
            warnings.push(BoardWarning::SitesDisagree { sites });
        }
        let sites = self.sites.len();
        let best = self.scores.first();
        let scored = best.map_or(sites, |best| best.sites.iter().flatten().count());
        warnings.extend((scored < sites).then_some(BoardWarning::IncompleteSites { scored, sites }));
        if self.winner.is_some() && !self.winner_survives {
            let sentence = self.robustness();
            warnings.extend(sentence.map(|sentence| BoardWarning::RestsOnFewSites { sentence }));
        }
        warnings
    }

    /// Whether the ranking survives leaving out any one site, as a sentence. `None` for a single model, and without any mean.
    #[must_use]
    pub fn robustness(&self) -> Option<String> {
        let difference = self
            .differences
            .first()
            .filter(|difference| difference.mean.is_some())?;
        let best = self.winner.as_ref().unwrap_or(&difference.model);
        let without =
            |test: &dyn Fn(&SiteRow) -> bool| Vec::from_iter(self.sites.iter().filter(|site| test(site)));
        let changed = without(&|site| site.first_without.as_ref().is_some_and(|first| first != best));
        let (significant, unclear) = (
            without(&|site| site.significant_without),
            without(&|site| !site.significant_without),
        );
        Some(if self.winner_survives {
            format!("{best} remains significantly better without any one site.")
        } else if self.sites.iter().any(|site| site.first_without.is_none()) {
            "Too few sites have a result to leave one out, so one site could have decided the ranking."
                .to_owned()
        } else if !changed.is_empty() {
            format!("Another model ranks first without {}.", names(&changed, "or"))
        } else if self.winner.is_some() {
            format!(
                "The lead is no longer significant without {}.",
                names(&unclear, "or")
            )
        } else if !significant.is_empty() {
            format!(
                "{best} is significantly better only without {}.",
                names(&significant, "or")
            )
        } else {
            format!("{best} also ranks first without any one site, but never significantly.")
        })
    }
}

/// `site 1, site 2 or site 4`
fn names(sites: &[&SiteRow], conjunction: &str) -> String {
    let names = Vec::from_iter(sites.iter().map(|site| site.name.as_str()));
    match names.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} {conjunction} {last}", others.join(", ")),
        _ => names.concat(),
    }
}
