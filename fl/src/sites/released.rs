//! Each site's estimates, from a release that has every report by itself.

use libm::sqrt;

use super::{Effect, Pooled, Quantity, Scale, Site, Sites};
use crate::interval::{Interval, Micro, NotEstimable, Release, Score, field_score, slice_score};
use crate::normal::Z95;
use crate::rank::{Comparison, Spread, rank};
use crate::registry::released::Reader;
use crate::schema::pairs_of;

impl Sites {
    /// `None` unless the release has results for each site.
    pub fn of(release: &Release) -> Option<Self> {
        let models = release.schema().params().models;
        let site = |site: &Release| {
            let comparisons = if site.shows_any() {
                rank(site).comparisons
            } else {
                Vec::new()
            };
            let difference = |(first, second)| {
                let pair = Comparison::between(&comparisons, first, second)?;
                Some(Effect {
                    value: pair.difference.to_f64(),
                    spread: pair.spread,
                })
            };
            Site {
                records: site.records().value.max(0.0),
                scores: (0..models).map(|model| effect(site, model, None)).collect(),
                differences: pairs_of(models).map(difference).collect(),
            }
        };
        (!release.sites().is_empty()).then(|| Self {
            sites: release.sites().iter().map(site).collect(),
            models,
            scale: scale(release),
        })
    }
}

/// A model's mean within sites, on one slice or over all, with intervals that have the coverage of `z`. `None` unless the release has
/// results for each site.
pub(crate) fn score(release: &Release, model: u16, slice: Option<u16>, z: f64) -> Option<Score> {
    release.sites().first()?;
    let effects = release
        .sites()
        .iter()
        .filter_map(|site| effect(site, model, slice));
    let Some(pooled) = Pooled::of(&Vec::from_iter(effects)) else {
        return Some(Score::NotEstimable {
            reason: NotEstimable::TooFewRecords,
        });
    };
    let scale = scale(release);
    let round = |value: f64| Micro::from_f64(scale.clamp(Quantity::Score(model), value));
    let within = |spread: Spread| Interval {
        low: round(pooled.mean - spread.half_width(z)),
        high: round(pooled.mean + spread.half_width(z)),
    };
    let (spread, [low, high]) = (pooled.spread(z), pooled.interval(z));
    Some(Score::Estimated {
        value: round(pooled.mean),
        noise: within(Spread {
            sampling: 0.0,
            ..spread
        }),
        full: within(spread),
        conservative: false,
        bound: low <= scale.range.0 || high >= scale.range.1,
    })
}

fn scale(release: &Release) -> Scale {
    Reader::of(release).map_or(Scale::FRACTION, |ranked| Scale::of(ranked.metric()))
}

/// One site's score, with the standard deviations that its intervals imply.
pub(crate) fn effect(site: &Release, model: u16, slice: Option<u16>) -> Option<Effect> {
    let score = match slice {
        Some(slice) => site.shows(slice).then(|| slice_score(site, model, slice))?,
        None => site.shows_any().then(|| field_score(site, model))?,
    };
    let value = score.value()?.to_f64();
    let binning = Reader::of(site).and_then(|ranked| ranked.binning_error(model, slice));
    let bias = binning.map_or(0.0, Micro::to_f64);
    // The longer side counts, because the metric's range may cut the other short.
    let deviation = |interval: Interval| {
        let half_width = f64::max(interval.high.to_f64() - value, value - interval.low.to_f64());
        (half_width - bias).max(0.0) / Z95
    };
    let (noise, whole) = (deviation(score.noise()?), deviation(score.full()?));
    let spread = Spread {
        noise,
        sampling: sqrt((whole * whole - noise * noise).max(0.0)),
        binning: 0.0,
        bias,
    };
    Some(Effect { value, spread })
}
