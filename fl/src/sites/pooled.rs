//! Random-effects meta-analysis of one quantity.
//!
//! The mean and its interval are those of Hartung, Knapp, Sidik and Jonkman, except that the interval never narrows because a few
//! sites happen to agree. Their weights assume some spread between sites even where none shows; otherwise one large site would
//! often take all the weight, and the interval would cover too rarely. The spread that is reported is Paule and Mandel's estimate,
//! which has no such margin.

use libm::sqrt;

use crate::normal::Z95;
use crate::paired::student;
use crate::rank::Spread;

/// Keeps the weight of a site without any variance finite.
const VARIANCE_MIN: f64 = 1e-12;

/// One site's estimate of a score or of a difference.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Effect {
    pub value: f64,
    /// The causes of its uncertainty.
    pub spread: Spread,
}

impl Effect {
    /// From a 95% confidence interval without noise. Where the metric's range cuts one side short, the other side counts.
    pub fn of_interval(value: f64, [low, high]: [f64; 2]) -> Self {
        let spread = Spread {
            sampling: f64::max(high - value, value - low) / Z95,
            ..Spread::default()
        };
        Self { value, spread }
    }

    /// The variance from noise and sampling.
    pub fn variance(&self) -> f64 {
        (self.spread.deviation() * self.spread.deviation()).max(VARIANCE_MIN)
    }

    /// Its 95% confidence interval.
    pub fn interval(&self) -> [f64; 2] {
        around(self.value, self.spread.half_width(Z95))
    }
}

/// The mean over the population of sites.
///
/// ```
/// use fieldmark_fl::sites::{Effect, Pooled};
/// let sites = [0.80, 0.84, 0.91].map(|value| Effect::of_interval(value, [value - 0.02, value + 0.02]));
/// let pooled = Pooled::of(&sites).unwrap();
/// assert!((pooled.mean - 0.85).abs() < 1e-9 && pooled.between > 0.05);
/// ```
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Pooled {
    pub mean: f64,
    /// The standard deviation of the sites' true values, τ: what noise and sampling do not explain.
    pub between: f64,
    /// The number of sites.
    pub sites: usize,
    /// The variance between sites that the weights assume.
    assumed: f64,
    /// The sum of the weights.
    precision: f64,
    /// The variance of the mean.
    variance: f64,
    /// The weighted means of the sites' own. Systematic errors are shared, so more sites do not reduce them.
    spread: Spread,
}

impl Pooled {
    /// `None` for fewer than two sites.
    pub fn of(effects: &[Effect]) -> Option<Self> {
        (effects.len() >= 2).then_some(())?;
        let assumed = assumed_variance(effects);
        let (mean, precision) = weighted_mean(effects, assumed);
        let shares = effects
            .iter()
            .map(|effect| (weight(effect, assumed) / precision, effect));
        let spread = shares.fold(Spread::default(), |sum, (share, effect)| {
            sum.with_slice(share, &effect.spread)
        });
        Some(Self {
            mean,
            between: sqrt(between_variance(effects)),
            sites: effects.len(),
            assumed,
            precision,
            variance: dispersion(effects, assumed).max(1.0) / precision,
            spread,
        })
    }

    /// A site's fraction of the weight.
    pub fn share(&self, effect: &Effect) -> f64 {
        weight(effect, self.assumed) / self.precision
    }

    /// The causes of the mean's uncertainty. Its half-width at the normal quantile `z` has the coverage of `z`.
    pub fn spread(&self, z: f64) -> Spread {
        let deviation = student(z, self.sites as f64) / z * sqrt(self.variance);
        let noise = self.spread.noise.min(deviation);
        Spread {
            noise,
            sampling: sqrt(deviation * deviation - noise * noise),
            ..self.spread
        }
    }

    /// The mean's confidence interval, with the coverage of the normal quantile `z`.
    pub fn interval(&self, z: f64) -> [f64; 2] {
        around(self.mean, self.spread(z).half_width(z))
    }

    /// The 95% prediction interval for the true value of a new site (Higgins, Thompson and Spiegelhalter 2009). It needs three sites.
    pub fn prediction(&self) -> Option<[f64; 2]> {
        let spread = Spread {
            noise: 0.0,
            sampling: sqrt(self.between * self.between + self.variance),
            ..self.spread
        };
        let quantile = student(Z95, self.sites as f64 - 1.0);
        (self.sites >= 3).then(|| around(self.mean, spread.half_width(quantile)))
    }

    /// Whether a further site is too far from these to be of their population, at the level of the normal quantile `z`.
    pub(super) fn excludes(&self, effect: &Effect, z: f64) -> bool {
        let variance = effect.variance() + self.between * self.between + self.variance;
        (effect.value - self.mean).abs() > student(z, self.sites as f64) * sqrt(variance) + effect.spread.bias
    }
}

fn around(value: f64, half_width: f64) -> [f64; 2] {
    [value - half_width, value + half_width]
}

fn weight(effect: &Effect, between_variance: f64) -> f64 {
    1.0 / (effect.variance() + between_variance)
}

/// The mean, and the sum of its weights.
fn weighted_mean(effects: &[Effect], between_variance: f64) -> (f64, f64) {
    let weights = effects.iter().map(|effect| weight(effect, between_variance));
    let precision: f64 = weights.clone().sum();
    let sum: f64 = weights
        .zip(effects)
        .map(|(weight, effect)| weight * effect.value)
        .sum();
    (sum / precision, precision)
}

/// Cochran's Q over its degrees of freedom.
fn dispersion(effects: &[Effect], between_variance: f64) -> f64 {
    let (mean, _) = weighted_mean(effects, between_variance);
    let term =
        |effect: &Effect| weight(effect, between_variance) * (effect.value - mean) * (effect.value - mean);
    effects.iter().map(term).sum::<f64>() / (effects.len() - 1) as f64
}

/// Sidik and Jonkman's τ²: the variance of the values, corrected once for the sites' own. Two sites say too little for that step.
fn assumed_variance(effects: &[Effect]) -> f64 {
    let (values, count) = (effects.iter().map(|effect| effect.value), effects.len() as f64);
    let mean = values.clone().sum::<f64>() / count;
    let crude = values.map(|value| (value - mean) * (value - mean)).sum::<f64>() / count;
    if effects.len() > 2 {
        crude * dispersion(effects, crude)
    } else {
        crude
    }
}

/// The τ² at which Cochran's Q equals its degrees of freedom. Q is convex and falls, so Newton's method converges from below.
fn between_variance(effects: &[Effect]) -> f64 {
    let mut variance = 0.0;
    for _ in 0..200 {
        let (mean, _) = weighted_mean(effects, variance);
        let terms = effects.iter().map(|effect| {
            let weight = weight(effect, variance);
            (weight, weight * (effect.value - mean) * (effect.value - mean))
        });
        let excess = terms.clone().map(|(_, term)| term).sum::<f64>() - (effects.len() - 1) as f64;
        if excess < 1e-10 {
            break;
        }
        variance += excess / terms.map(|(weight, term)| weight * term).sum::<f64>();
    }
    variance
}
