//! Features whose values name categories, such as the language of a text. Deciles would join those that happen to be neighbours,
//! and leave out a feature that never varies, although any other category would be drift.
//!
//! Each frequent category has a narrow bin of its own, and all others share those in between. Of private records every possible
//! category is counted with noise, so that which are frequent tells no more than those counts: one table, as another feature has.

use libm::sqrt;

use super::Distribution;
use super::noisy::whole;

/// A frequent category has at least one in so many records, which leaves fewer bins than a feature may have.
const PARTS: f64 = 25.0;
/// A count below so many standard deviations of its noise says nothing. There are many categories, and most are empty.
const SIGMAS_MIN: f64 = 4.0;
/// Half the width of a category's bin.
const MARGIN: f64 = 0.25;

/// The bins of ascending categories with their counts, each of which has noise of this variance; nothing where none is frequent.
/// Counts are scaled down for their noise as those of [`super::NoisyBins`] are.
pub(super) fn distribution(name: String, counted: &[(u32, f64)], variance: f64) -> Option<Distribution> {
    let noise = |cells: f64| SIGMAS_MIN * sqrt(variance * cells);
    let total: f64 = counted.iter().map(|(_, count)| count.max(0.0)).sum();
    let least = noise(1.0).max(total / PARTS);
    // Of each bin: its count, and how many categories it has.
    let (mut edges, mut bins, mut others) = (Vec::new(), Vec::new(), (0.0, 0.0));
    for (category, count) in counted {
        if *count > least {
            edges.extend([-MARGIN, MARGIN].map(|side| f64::from(*category) + side));
            bins.extend([std::mem::take(&mut others), (*count, 1.0)]);
        } else {
            others = (others.0 + count, others.1 + 1.0);
        }
    }
    bins.push(others);
    let noisiness = |(count, cells): &(f64, f64)| variance * cells / count.max(noise(*cells)).max(1.0);
    let kept = 1.0 / (1.0 + bins.iter().map(noisiness).fold(0.0, f64::max));
    let telling = |(count, cells): &(f64, f64)| {
        if *count > noise(*cells) {
            whole(count * kept).max(1)
        } else {
            0
        }
    };
    (!edges.is_empty()).then(|| Distribution {
        name,
        edges,
        counts: bins.iter().map(telling).collect(),
        not_finite: 0,
    })
}

#[cfg(test)]
mod tests {
    use crate::drift::{Binning, Collector, NoisyBins, Reference, Watch};
    use crate::privacy::Epsilon;

    /// Of 70 categories; the number of a record says which is its own.
    fn reference(binning: &mut Binning, category: impl Fn(u32) -> u32) -> Reference {
        let mut collector = Collector::new(vec!["language".into()]);
        collector.categories("language", (0..70).collect());
        (0..2_000).for_each(|at| collector.add(&[Some(category(at).into())]));
        Reference::parse(&serde_json::to_string(&collector.finish(binning)).unwrap()).unwrap()
    }

    fn has_drifted(reference: &Reference, category: impl Fn(u32) -> u32) -> bool {
        let mut watch = Watch::new(reference.clone());
        (0..500).for_each(|at| watch.add(&[Some(category(at).into())]));
        watch.findings()[0].drifted
    }

    #[test]
    fn any_other_category_is_drift_where_the_author_had_one() {
        let found = reference(&mut Binning::Exact, |_| 30);
        assert_eq!(found.features[0].counts, [0, 2_000, 0]);
        assert!(!has_drifted(&found, |_| 30));
        assert!(has_drifted(&found, |_| 29) && has_drifted(&found, |_| 31));
    }

    #[test]
    fn noise_names_no_rare_category_and_raises_no_alarm() {
        let usual = |at| match at % 100 {
            0..70 => 30,
            70..97 => 12,
            rare => rare - 40,
        };
        for seed in 0..40 {
            let bins = NoisyBins::new(3, Epsilon::new(4.0).unwrap(), [seed; 32]).unwrap();
            let found = reference(&mut Binning::Noisy(Box::new(bins)), usual);
            assert_eq!(found.features[0].edges, [11.75, 12.25, 29.75, 30.25]);
            assert!(!has_drifted(&found, usual), "{seed}");
            assert!(
                has_drifted(&found, |at| if at % 2 == 0 { 50 } else { usual(at) }),
                "{seed}"
            );
        }
    }
}
