//! Finds the class that each label stands for in a model's predictions, where that is clearly not the one that it was read as.
//!
//! Counts are compared with those of independent labels and predictions, so a model that favours one class is no evidence.

use std::collections::BTreeMap;

/// Most classes whose confusions are counted.
pub(crate) const CLASSES_MAX: u16 = 20;

/// The weight of the rows by label and predicted class.
pub(crate) type Confusions = BTreeMap<(u16, u16), f64>;

/// A class for each label, no two alike, if it fits the predictions significantly better than their own do. `scale` turns weights into
/// numbers of independent records.
pub(super) fn better_classes(confusions: &Confusions, scale: f64) -> Option<BTreeMap<u16, u16>> {
    let (mut labels, mut predicted) = (BTreeMap::<u16, f64>::new(), BTreeMap::<u16, f64>::new());
    for ((label, class), weight) in confusions {
        *labels.entry(*label).or_default() += weight * scale;
        *predicted.entry(*class).or_default() += weight * scale;
    }
    let total: f64 = labels.values().sum();
    let count = |label: u16, class: u16| {
        confusions
            .get(&(label, class))
            .map_or(0.0, |weight| weight * scale)
    };
    let expected = |label: u16, class: u16| {
        labels
            .get(&label)
            .zip(predicted.get(&class))
            .map_or(0.0, |(rows, own)| rows * own / total)
    };
    let excess = |(label, class): (u16, u16)| count(label, class) - expected(label, class);
    let mut pairs = Vec::from_iter(
        labels
            .keys()
            .flat_map(|label| predicted.keys().map(move |class| (*label, *class))),
    );
    pairs.sort_by(|one, other| excess(*other).total_cmp(&excess(*one)));
    let mut chosen = BTreeMap::new();
    for (label, class) in pairs {
        if !chosen.contains_key(&label) && !chosen.values().any(|taken| *taken == class) {
            chosen.insert(label, class);
        }
    }
    for label in labels.keys() {
        if !chosen.contains_key(label) && chosen.values().any(|taken| taken == label) {
            return None;
        }
        chosen.entry(*label).or_insert(*label);
    }
    let (mut gain, mut variance) = (0.0, 0.0);
    for (&label, &class) in chosen.iter().filter(|(label, class)| label != class) {
        let own = excess((label, class)) - excess((label, label));
        // A model that underrates an ordered class would otherwise pay for an exchange with one label alone.
        if own <= 0.0 {
            return None;
        }
        gain += own;
        variance += count(label, class) + count(label, label);
    }
    // The best of k! orders was chosen. A model without skill passes in about one run of 400.
    let orders: f64 = (2..=labels.len()).map(|factor| (factor as f64).ln()).sum();
    (gain > (2.0 + orders.sqrt()) * variance.max(1.0).sqrt()).then_some(chosen)
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::splitmix::mixed;

    use super::*;

    fn recoded(rows: &[&[u32]]) -> Option<Vec<u16>> {
        let cells = (0..).zip(rows).flat_map(|(label, row)| {
            (0..)
                .zip(*row)
                .map(move |(class, count)| ((label, class), f64::from(*count)))
        });
        better_classes(&cells.filter(|(_, count)| *count > 0.0).collect(), 1.0)
            .map(|map| map.into_values().collect())
    }

    #[test]
    fn swapped_rotated_and_shifted_codes_are_found() {
        assert_eq!(recoded(&[&[1, 9], &[9, 1]]), Some(vec![1, 0]));
        assert_eq!(
            recoded(&[&[15, 15, 70], &[15, 70, 15], &[70, 15, 15]]),
            Some(vec![2, 1, 0])
        );
        assert_eq!(
            recoded(&[&[10, 80, 10], &[10, 10, 80], &[80, 10, 10]]),
            Some(vec![1, 2, 0])
        );
        assert_eq!(
            recoded(&[&[], &[70, 30, 0, 0], &[20, 55, 25, 0], &[0, 25, 55, 20]]),
            Some(vec![0, 1, 2])
        );
    }

    #[test]
    fn a_model_that_favours_a_class_is_no_evidence() {
        assert_eq!(recoded(&[&[300, 600], &[5, 95]]), None);
        assert_eq!(recoded(&[&[900, 0], &[100, 0]]), None);
        assert_eq!(recoded(&[&[480, 20, 0], &[200, 95, 5], &[20, 160, 20]]), None);
    }

    #[test]
    fn a_model_without_skill_is_rarely_evidence() {
        for classes in [2, 3, 5, 10] {
            let draw = |at: u64| u16::try_from(mixed(at) % classes).unwrap();
            let is_found = |run: &u64| {
                let mut confusions = Confusions::new();
                for row in (0..300).map(|row| 2 * (run * 300 + row)) {
                    *confusions.entry((draw(row), draw(row + 1))).or_default() += 1.0;
                }
                better_classes(&confusions, 1.0).is_some()
            };
            assert!((0..200).filter(is_found).count() <= 3, "{classes} classes");
        }
    }
}
