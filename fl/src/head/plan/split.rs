//! Dividing records among companies with different label mixes.

use crate::cast::to_usize;
use crate::head::{Example, Label};
use crate::synthetic::Draws;

/// Regression targets are divided like classes, by quantile.
const QUANTILES: usize = 5;
const BALANCING_PASSES: usize = 200;

/// Divides examples among `companies` of about equal size, each in random order. Each class, or each quintile of a regression
/// target, is shared out by a Dirichlet distribution with this concentration, which is then rescaled to balance the sizes.
/// The lower the concentration, the more the companies differ.
#[must_use]
pub fn split_unevenly(
    examples: Vec<Example>,
    companies: u32,
    concentration: f64,
    seed: u64,
) -> Vec<Vec<Example>> {
    let (companies, mut draws) = (companies.max(1) as usize, Draws::seeded(seed));
    deal(
        examples,
        |example| example.label,
        companies,
        concentration,
        &mut draws,
    )
}

/// [`split_unevenly`] for anything with a label.
pub(super) fn deal<T>(
    mut items: Vec<T>,
    label: impl Fn(&T) -> Option<Label>,
    companies: usize,
    concentration: f64,
    draws: &mut Draws,
) -> Vec<Vec<T>> {
    shuffle(&mut items, draws);
    let groups = groups(items, label);
    let sizes: Vec<f64> = groups.iter().map(|group| group.len() as f64).collect();
    let mut dealt: Vec<Vec<T>> = (0..companies).map(|_| Vec::new()).collect();
    let shares = shares(&sizes, companies, concentration, draws);
    for (group, shares) in groups.into_iter().zip(shares) {
        // Systematic rounding: a company gets its share of the group within one item.
        let (mut items, mut due, mut given) = (group.into_iter(), draws.uniform(), 0.0);
        for (company, share) in dealt.iter_mut().zip(shares) {
            due += share;
            while given + 1.0 <= due {
                company.extend(items.next());
                given += 1.0;
            }
        }
        if let Some(last) = dealt.last_mut() {
            last.extend(items);
        }
    }
    for company in &mut dealt {
        shuffle(company, draws);
    }
    dealt
}

fn groups<T>(items: Vec<T>, label: impl Fn(&T) -> Option<Label>) -> Vec<Vec<T>> {
    let value = |item: &T| match label(item) {
        Some(Label::Value(value)) => Some(value),
        Some(Label::Class(_)) | None => None,
    };
    let mut values: Vec<f64> = items.iter().filter_map(value).collect();
    values.sort_by(f64::total_cmp);
    let mut groups = std::collections::BTreeMap::<Option<usize>, Vec<T>>::new();
    for item in items {
        let key = label(&item).map(|label| match label {
            Label::Class(class) => class,
            Label::Value(value) => {
                values.partition_point(|other| other.total_cmp(&value).is_lt()) * QUANTILES / values.len()
            }
        });
        groups.entry(key).or_default().push(item);
    }
    groups.into_values().collect()
}

/// How many items of each group each company gets. Rows and columns are rescaled in turn (Sinkhorn).
fn shares(sizes: &[f64], companies: usize, concentration: f64, draws: &mut Draws) -> Vec<Vec<f64>> {
    let concentration = if concentration.is_nan() {
        1.0
    } else {
        concentration.clamp(1e-3, 1e6)
    };
    let mut row = || -> Vec<f64> {
        (0..companies)
            .map(|_| gamma(concentration, draws) + 1e-9)
            .collect()
    };
    let mut shares: Vec<Vec<f64>> = sizes.iter().map(|_| row()).collect();
    let mut totals = vec![1.0_f64; companies];
    for _ in 0..BALANCING_PASSES {
        let previous = std::mem::replace(&mut totals, vec![0.0; companies]);
        for (row, size) in shares.iter_mut().zip(sizes) {
            for (share, total) in row.iter_mut().zip(&previous) {
                *share /= total;
            }
            let factor = size / row.iter().sum::<f64>();
            for (share, total) in row.iter_mut().zip(&mut totals) {
                *share *= factor;
                *total += *share;
            }
        }
    }
    shares
}

/// A draw from the gamma distribution (Marsaglia and Tsang 2000), by way of shape + 1.
fn gamma(shape: f64, draws: &mut Draws) -> f64 {
    let centre = shape + 2.0 / 3.0;
    loop {
        let normal = draws.normal();
        let root = 1.0 + normal / (9.0 * centre).sqrt();
        let cube = root * root * root;
        let limit = normal * normal / 2.0 + centre * (1.0 - cube + libm::log(cube));
        if cube > 0.0 && libm::log(draws.uniform()) < limit {
            return centre * cube * libm::pow(draws.uniform(), 1.0 / shape);
        }
    }
}

pub(super) fn shuffle<T>(items: &mut [T], draws: &mut Draws) {
    for last in (1..items.len()).rev() {
        items.swap(last, below(last + 1, draws));
    }
}

/// A random item; `None` if there are none.
pub(super) fn pick<'a, T>(items: &'a [T], draws: &mut Draws) -> Option<&'a T> {
    items.get(below(items.len(), draws))
}

fn below(bound: usize, draws: &mut Draws) -> usize {
    to_usize(draws.uniform() * bound as f64).min(bound.saturating_sub(1))
}
