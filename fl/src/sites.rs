//! Results for each site: means within sites, their ranking, and whether it rests on one site.
//!
//! The analysis starts from each site's estimates and their variances, so private releases and local evaluations share it.
//! `docs/explanation/sites.md` has the method and its measured coverage.

use crate::normal::upper_quantile;
use crate::rank::{Comparison, FAMILY_ERROR, Ranking, rank_by, simultaneous_deviations};
use crate::registry::Definition;
use crate::schema::pairs_of;

mod pooled;
mod released;
#[cfg(test)]
mod tests;

pub use pooled::{Effect, Pooled};
pub(crate) use released::{effect, score};

/// One site's estimates. One that it has too few records for is `None`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Site {
    /// Its number of records.
    pub records: f64,
    /// Each model's score.
    pub scores: Vec<Option<Effect>>,
    /// For each pair, in the order of [`pairs_of`]: the first model's score minus the second's, on the same records.
    pub differences: Vec<Option<Effect>>,
}

/// What is compared across sites.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantity {
    /// A model's score.
    Score(u16),
    /// The first model's score minus the second's.
    Difference(u16, u16),
}

/// The direction and the range of a metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Scale {
    pub is_lower_better: bool,
    /// The smallest and the largest value, which may be infinite.
    pub range: (f64, f64),
    /// The value of a model that guesses, if that does not depend on the data.
    pub chance: Option<f64>,
}

impl Scale {
    /// That of a mean score from 0 to 1.
    pub const FRACTION: Self = Self {
        is_lower_better: false,
        range: (0.0, 1.0),
        chance: None,
    };

    /// That of a ranking metric.
    pub fn of(metric: &Definition) -> Self {
        Self {
            is_lower_better: metric.sign() < 0.0,
            range: metric.range,
            chance: metric.chance(),
        }
    }

    /// The nearest value that a quantity can have.
    pub fn clamp(&self, quantity: Quantity, value: f64) -> f64 {
        let (least, most) = self.range;
        match quantity {
            Quantity::Score(_) => value.clamp(least, most),
            Quantity::Difference(..) => value.clamp(least - most, most - least),
        }
    }
}

/// The estimates of all sites, for the same models.
#[derive(Clone, Debug, PartialEq)]
pub struct Sites {
    pub sites: Vec<Site>,
    pub models: u16,
    pub scale: Scale,
}

impl Sites {
    /// Each site's estimate of a quantity.
    pub fn effects(&self, quantity: Quantity) -> Vec<Option<Effect>> {
        let of = |site: &Site| match quantity {
            Quantity::Score(model) => *site.scores.get(usize::from(model))?,
            Quantity::Difference(one, other) => {
                let at = pairs_of(self.models).position(|pair| pair == (one.min(other), one.max(other)))?;
                let effect = (*site.differences.get(at)?)?;
                let value = if one < other { effect.value } else { -effect.value };
                Some(Effect { value, ..effect })
            }
        };
        self.sites.iter().map(of).collect()
    }

    /// The mean of a quantity over the sites that have it; `None` if those are fewer than two.
    pub fn pooled(&self, quantity: Quantity) -> Option<Pooled> {
        Pooled::of(&Vec::from_iter(self.effects(quantity).into_iter().flatten()))
    }

    /// The mean differences of all pairs, with simultaneous 95% confidence intervals.
    pub fn comparisons(&self) -> Vec<Comparison> {
        let z = simultaneous_deviations(self.models);
        let compare = |(first, second)| {
            let pooled = self.pooled(Quantity::Difference(first, second))?;
            Some(Comparison::new((first, second), pooled.mean, pooled.spread(z), z))
        };
        pairs_of(self.models).filter_map(compare).collect()
    }

    /// The rank sets that follow from them.
    pub fn ranking(&self) -> Ranking {
        rank_by(self.comparisons(), self.models, self.scale.is_lower_better)
    }

    /// The models, best first: by their best possible rank, then by their mean.
    pub fn order(&self) -> Vec<u16> {
        let sign = if self.scale.is_lower_better { 1.0 } else { -1.0 };
        let loss = |model| {
            self.pooled(Quantity::Score(model))
                .map_or(f64::INFINITY, |pooled| sign * pooled.mean)
        };
        let ranks = (0..).zip(self.ranking().sets);
        let mut models = Vec::from_iter(ranks.map(|(model, set)| (set.best, loss(model), model)));
        models.sort_by(|one, other| one.0.cmp(&other.0).then(one.1.total_cmp(&other.1)));
        models.into_iter().map(|(.., model)| model).collect()
    }

    /// The model that is significantly better than every other, if there is one.
    pub fn winner(&self) -> Option<u16> {
        let mut ranks = (0..).zip(self.ranking().sets);
        ranks
            .find(|(_, set)| set.worst == 1 && self.models > 1)
            .map(|(model, _)| model)
    }

    /// The analysis without one site.
    #[must_use]
    pub fn without(&self, site: usize) -> Self {
        let others = self.sites.iter().enumerate().filter(|(at, _)| *at != site);
        Self {
            sites: others.map(|(_, site)| site.clone()).collect(),
            models: self.models,
            scale: self.scale,
        }
    }

    /// Whether a significant difference loses its significance on leaving out some site.
    pub fn is_fragile(&self) -> bool {
        let directions = |sites: &Self| {
            let significant = sites.comparisons().into_iter().filter(Comparison::is_significant);
            Vec::from_iter(significant.map(|pair| (pair.first, pair.second, pair.difference.0 > 0)))
        };
        let whole = directions(self);
        let mut rests = (0..self.sites.len()).map(|site| directions(&self.without(site)));
        rests.any(|rest| whole.iter().any(|pair| !rest.contains(pair)))
    }

    /// The largest change in a model's mean on leaving out one site. It needs three sites.
    pub fn influence(&self) -> Option<f64> {
        let mut largest = 0.0_f64;
        for rest in (0..self.sites.len()).map(|site| self.without(site)) {
            for score in (0..self.models).map(Quantity::Score) {
                largest = largest.max((self.pooled(score)?.mean - rest.pooled(score)?.mean).abs());
            }
        }
        Some(largest)
    }

    /// For each site, whether it contradicts the others: in a model's score, or in the difference between the best two models.
    /// If the sites' true values are normally distributed, any is marked with a probability of at most about 5%.
    pub fn contradicting(&self) -> Vec<bool> {
        let mut quantities = Vec::from_iter((0..self.models).map(Quantity::Score));
        if let [first, second, ..] = self.order()[..] {
            quantities.push(Quantity::Difference(first, second));
        }
        let z = upper_quantile(FAMILY_ERROR / (2 * quantities.len() * self.sites.len()).max(1) as f64);
        let is_marked = |site: usize| {
            let contradicts = |quantity: &Quantity| self.contradicts(site, *quantity, z);
            quantities.iter().any(contradicts)
        };
        (0..self.sites.len()).map(is_marked).collect()
    }

    fn contradicts(&self, site: usize, quantity: Quantity, z: f64) -> bool {
        let mut effects = self.effects(quantity);
        let Some(own) = effects.get_mut(site).and_then(Option::take) else {
            return false;
        };
        let others = Vec::from_iter(effects.into_iter().flatten());
        // A few sites say too little about their spread to exclude anything, but a model that works elsewhere is not worse than chance.
        let chance = self
            .scale
            .chance
            .filter(|_| matches!(quantity, Quantity::Score(_)));
        let is_reversed = chance.is_some_and(|chance| {
            let better = others.iter().filter(|other| other.interval()[0] > chance);
            own.interval()[1] < chance && 2 * better.count() > others.len()
        });
        is_reversed || Pooled::of(&others).is_some_and(|pooled| pooled.excludes(&own, z))
    }
}
