//! What a leaderboard with results for each site will show. The code of real leaderboards reads each site's expected sums, and
//! pools the sites at the assumed spread.

use libm::{hypot, pow, sqrt};

use super::{Expected, NEEDED_CHANCE, PairChance, mean};
use crate::interval::{Release, ReleaseError};
use crate::normal::{Z95, cdf, quantile};
use crate::paired::student;
use crate::rank::{Spread, simultaneous_deviations};
use crate::rehearsal::Rehearsed;
use crate::rehearsal::moments::Totals;
use crate::schema::pairs_of;
use crate::sites::{self, Effect, Pooled, Sites};

/// Most draws of who takes part that are pooled. Each costs several of Student's quantiles.
const POOLED_MAX: usize = 40;
/// Quantiles of the estimated spread, over which the power is averaged.
const QUANTILES: u32 = 16;

/// What one site will show.
#[derive(Clone, Default)]
struct SiteEffects {
    scores: Vec<Option<Effect>>,
    /// Model by model.
    slices: Vec<Option<Effect>>,
    /// For each pair: how much better the first model is.
    leads: Vec<Option<Effect>>,
}

impl Rehearsed {
    /// The indices of the sites that are expected to have too few records for a result of their own.
    ///
    /// # Errors
    /// As [`Rehearsed::expect`].
    pub fn small_sites(&self) -> Result<Vec<usize>, ReleaseError> {
        let sites = self.site_effects(1.0)?.into_iter().enumerate();
        let small = sites.filter(|(_, site)| site.scores.iter().any(Option::is_none));
        Ok(small.map(|(at, _)| at).collect())
    }

    /// What one window will show if every site has `records` times as many records.
    pub(super) fn expect_sites(&self, records: f64) -> Result<Expected, ReleaseError> {
        let effects = self.site_effects(records)?;
        let between = self.assumed.site_spread * self.slope(&effects);
        let (released, mut attendances) = self.attendances();
        attendances.truncate(POOLED_MAX);
        let mut expected = Expected {
            released,
            ..Expected::default()
        };
        for present in &attendances {
            let present = Vec::from_iter(present.iter().filter_map(|at| effects.get(*at)));
            expected.add(&self.pool(&present, between), 1.0 / attendances.len() as f64);
        }
        Ok(expected)
    }

    fn site_effects(&self, records: f64) -> Result<Vec<SiteEffects>, ReleaseError> {
        let totals = self.totals();
        let mut effects = Vec::with_capacity(totals.len());
        for alike in totals.chunk_by(|one, other| one.vector == other.vector) {
            let mut sum = Totals::default();
            alike.iter().take(1).for_each(|site| sum.add(site, records));
            let release = Release::of_sites(&self.schema, &[sum.rounded()], self.noise.variance())?;
            let shown = SiteEffects::of(&release).unwrap_or_default();
            effects.extend(std::iter::repeat_n(shown, alike.len()));
        }
        Ok(effects)
    }

    /// The change of the metric for each unit of the assumed score, in which the spread is stated.
    fn slope(&self, effects: &[SiteEffects]) -> f64 {
        let mut honest = self
            .sites
            .iter()
            .zip(effects)
            .filter(|(site, _)| site.is_honest());
        let lead = honest.find_map(|(_, shown)| *shown.leads.first()?);
        lead.filter(|_| self.assumed.gap > 0.0)
            .map_or(1.0, |lead| lead.value.abs() / self.assumed.gap)
    }

    fn pool(&self, present: &[&SiteEffects], between: f64) -> Expected {
        let (models, slices) = (self.schema.models(), self.schema.slices());
        let means = |count: usize, of: fn(&SiteEffects) -> &[Option<Effect>], z: f64| {
            let mean_at = |at: usize| {
                let effects = present.iter().filter_map(|site| *of(site).get(at)?);
                Mean::of(&Vec::from_iter(effects), between, z)
            };
            Vec::from_iter((0..count).map(mean_at))
        };
        let over = |means: &[Option<Mean>], of: fn(&Mean) -> f64| {
            mean(means.iter().map(|one| one.as_ref().map_or(1.0, of)))
        };
        let pairs = pairs_of(self.schema.params().models);
        let simultaneous = simultaneous_deviations(self.schema.params().models);
        let scores = means(models, |site| &site.scores, Z95);
        let leads = means(pairs.clone().count(), |site| &site.leads, simultaneous);
        let chance = |((first, second), lead): ((u16, u16), &Option<Mean>)| PairChance {
            first,
            second,
            chance: lead.as_ref().map_or(0.0, |lead| lead.power(lead.value)),
        };
        Expected {
            released: 1.0,
            field: over(&scores, Mean::half_width),
            field_noise: over(&scores, Mean::noise_half_width),
            slice: over(
                &means(models * slices, |site| &site.slices, Z95),
                Mean::half_width,
            ),
            difference: over(&means(leads.len(), |site| &site.leads, Z95), Mean::half_width),
            told_apart: over(&leads, Mean::detectable),
            pairs: pairs.zip(&leads).map(chance).collect(),
        }
    }
}

impl SiteEffects {
    /// From a release of one site.
    fn of(release: &Release) -> Option<Self> {
        let (analysis, params) = (Sites::of(release)?, release.schema().params());
        let (own, site) = (release.sites().first()?, analysis.sites.first()?);
        let sign = if analysis.scale.is_lower_better { -1.0 } else { 1.0 };
        let lead = |difference: &Option<Effect>| {
            difference.map(|effect| Effect {
                value: sign * effect.value,
                ..effect
            })
        };
        let slices = |model| (0..params.slices).map(move |slice| sites::effect(own, model, Some(slice)));
        Some(Self {
            scores: site.scores.clone(),
            slices: (0..params.models).flat_map(slices).collect(),
            leads: site.differences.iter().map(lead).collect(),
        })
    }
}

/// The expected mean over sites of one quantity.
struct Mean {
    value: f64,
    /// The normal quantile whose coverage its interval has.
    z: f64,
    /// That of its interval, if the sites show their true spread.
    spread: Spread,
    /// How much it varies from window to window.
    deviation: f64,
    /// Its half-width at evenly spaced quantiles of the spread that the sites will show.
    half_widths: Vec<f64>,
}

impl Mean {
    /// The sites' expected values differ by what is known of them, and further by `between`. `None` for fewer than two sites.
    fn of(effects: &[Effect], between: f64, z: f64) -> Option<Self> {
        let (count, value) = (
            effects.len() as f64,
            mean(effects.iter().map(|effect| effect.value)),
        );
        let squares: f64 = effects.iter().map(|effect| pow(effect.value - value, 2.0)).sum();
        let at_spread = |between: f64| {
            let widened = |effect: &Effect| Effect {
                value,
                spread: Spread {
                    sampling: hypot(effect.spread.sampling, between),
                    ..effect.spread
                },
            };
            Some(Pooled::of(&Vec::from_iter(effects.iter().map(widened)))?.spread(z))
        };
        let least = at_spread(0.0)?;
        let spread = at_spread(hypot(between, sqrt(squares / (count - 1.0))))?;
        // The variance that the sites show has a scaled χ² distribution, here in Wilson and Hilferty's approximation.
        let variance = 2.0 / (9.0 * (count - 1.0));
        let half_width = |at: u32| {
            let root =
                1.0 - variance + sqrt(variance) * quantile((f64::from(at) + 0.5) / f64::from(QUANTILES));
            let shown = spread.deviation() * pow(root.max(0.0), 1.5);
            // As in `Pooled`, for equal sites and in units of their own variance.
            let seen = pow(shown / least.deviation(), 2.0);
            let crude = seen * (count - 1.0) / count;
            let assumed = if count > 2.0 {
                seen * crude / (1.0 + crude)
            } else {
                crude
            };
            spread.half_width(z * least.deviation() * sqrt(seen.max(1.0 + assumed)) / spread.deviation())
        };
        Some(Self {
            value,
            z,
            spread,
            deviation: spread.deviation() * z / student(z, count),
            half_widths: (0..QUANTILES).map(half_width).collect(),
        })
    }

    fn half_width(&self) -> f64 {
        self.spread.half_width(self.z)
    }

    fn noise_half_width(&self) -> f64 {
        let noise = Spread {
            sampling: 0.0,
            ..self.spread
        };
        noise.half_width(self.z)
    }

    /// The chance that the interval lies above zero, if the true mean is `gap`.
    fn power(&self, gap: f64) -> f64 {
        mean(
            self.half_widths
                .iter()
                .map(|half| cdf((gap - half) / self.deviation)),
        )
    }

    /// The smallest gap with the needed power.
    fn detectable(&self) -> f64 {
        let (mut low, mut high) = (0.0_f64, 4.0 * self.half_width());
        for _ in 0..16 {
            let middle = low.midpoint(high);
            if self.power(middle) < NEEDED_CHANCE {
                low = middle;
            } else {
                high = middle;
            }
        }
        high
    }
}
