//! The expected shares of a data contract's classes: drafted from public rows, and compared with an owner's data.
//!
//! Drafted ranges are signed without noise, so registered records are refused, as for bin edges.

use std::collections::BTreeMap;
use std::path::Path;

use fieldmark_fl::normal::Z95;
use fieldmark_node_core::io::CommandError;
use fieldmark_prediction::{LabelRules, Signature};
use fieldmark_protocol::task::ContractClass;
use fieldmark_results::number::significant;

use super::{invalid, open_public_rows};
use crate::home::Home;
use crate::services::disclosure;
use crate::support::storage;

/// The advice for two classes that seem to be swapped.
const INVERTED: &str = "the label map looks inverted; check which value means which class, and correct it with --label-map VALUE=CLASS";
/// Fewest labelled rows from which ranges are drafted.
const ROWS_MIN: u64 = 50;
/// The factor by which the odds of a class may ordinarily differ between sites.
const ODDS_FACTOR: f64 = 2.0;

/// The expected range of each class's share, from the labels of public rows. It blocks.
///
/// # Errors
/// The rows cannot be read, overlap a registered source, or too few of them have one of the classes.
pub fn draft_shares(
    home: &Home,
    path: &Path,
    models: &[&Signature],
    classes: &[String],
) -> Result<Vec<[f64; 2]>, CommandError> {
    let file = open_public_rows(&path.to_string_lossy(), models)?;
    let store = home.snapshot().map_err(storage)?;
    if let Some(source) = disclosure::source_of_file(&*store, home, &file)? {
        let message = format!(
            "{} has records of the private data source '{source}', and the ranges are published without noise; use public rows",
            path.display()
        );
        return Err(CommandError::new("refused", message));
    }
    let rules = LabelRules::of(file.reading());
    let count = |class: &String| -> u64 {
        let labels = file.profile().labels.iter();
        let own = labels.filter(|(label, _)| rules.class(label, classes) == Some(class));
        own.map(|(_, rows)| *rows).sum()
    };
    let counts = Vec::from_iter(classes.iter().map(count));
    let (labelled, rows) = (counts.iter().sum::<u64>(), file.summary().records);
    let needed = ROWS_MIN.max(rows / 2);
    if labelled < needed {
        return Err(invalid(format!(
            "{labelled} of the {rows} rows of {} have one of the classes {classes:?}, but {needed} are needed; label them with \
             these names",
            path.display()
        )));
    }
    Ok(Vec::from_iter(counts.iter().map(|count| range(*count, labelled))))
}

/// A warning if the share of a class is outside its expected range. `counts` has the labelled records by class name.
pub(super) fn warning(classes: &[ContractClass], counts: &BTreeMap<&str, u64>) -> Option<String> {
    let labelled: u64 = counts.values().sum();
    let count = |class: &ContractClass| counts.get(class.name.as_str()).copied().unwrap_or(0);
    let share = |class: &ContractClass| count(class) as f64 / labelled as f64;
    let admits = |class: &ContractClass, share: f64| {
        class
            .share()
            .is_none_or(|[low, high]| (low..=high).contains(&share))
    };
    let is_outside = |class: &&ContractClass| labelled > 0 && !admits(class, share(class));
    let outside = Vec::from_iter(classes.iter().filter(is_outside));
    let rarest = *outside
        .iter()
        .min_by_key(|class| class.share_micro.map(|[_, high]| high))?;
    let [low, high] = rarest.share()?;
    // Among many classes, one without a range would fit any swap.
    let pair = match (classes, outside.as_slice()) {
        ([one, other], _) => Some((one, other)),
        (_, [one, other]) => Some((*one, *other)),
        _ => None,
    };
    let swapped = pair.filter(|(one, other)| admits(one, share(other)) && admits(other, share(one)));
    let [least, most] = wilson(count(rarest), labelled);
    let cause = match swapped {
        _ if least <= high && most >= low => {
            "With so few records, that may be sampling error; if the labels are correct, nothing needs to change".to_owned()
        }
        Some((one, other)) => format!(
            "Swapping '{}' and '{}' would fit. Unless your population really differs, {INVERTED}",
            one.name, other.name
        ),
        None => "Check whether the export was filtered or sampled by label, and whether your labels mean what the contract \
                 describes; export all records, or tell the operator if your population differs"
            .to_owned(),
    };
    let others = match outside.len() {
        1 => String::new(),
        _ if classes.len() == 2 => String::new(),
        count => format!(" ({count} classes are outside their ranges)"),
    };
    Some(format!(
        "{} of the {labelled} labelled records are '{}', but the data contract expects {} to {}{others}. {cause}",
        percent(share(rarest)),
        rarest.name,
        percent(low),
        percent(high)
    ))
}

/// From half the odds of the lower 95% confidence limit to twice the odds of the upper one, rounded outwards.
fn range(count: u64, rows: u64) -> [f64; 2] {
    let times = |share: f64, factor: f64| factor * share / (factor * share + 1.0 - share);
    let [low, high] = wilson(count, rows);
    [
        coarse(times(low, ODDS_FACTOR.recip()), f64::floor),
        coarse(times(high, ODDS_FACTOR), f64::ceil),
    ]
}

/// Rounds to a multiple of 0.05, or of 0.01 or 0.001 near the ends.
fn coarse(share: f64, round: fn(f64) -> f64) -> f64 {
    let steps = match share.min(1.0 - share) {
        ..0.01 => 1_000.0,
        ..0.1 => 100.0,
        _ => 20.0,
    };
    (round(share * steps) / steps).clamp(0.0, 1.0)
}

/// Wilson's 95% confidence interval of a binomial proportion.
fn wilson(count: u64, rows: u64) -> [f64; 2] {
    let (count, rows, squared) = (count as f64, rows as f64, Z95 * Z95);
    let half = Z95 * (count * (rows - count) / rows + squared / 4.0).sqrt();
    [-half, half].map(|side| ((count + squared / 2.0 + side) / (rows + squared)).clamp(0.0, 1.0))
}

fn percent(fraction: f64) -> String {
    format!("{}%", significant(100.0 * fraction, 3))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The warning for classes `a`, `b`, … with these ranges and counts.
    fn warned(classes: &[(Option<[u32; 2]>, u64)]) -> String {
        let named = || ["a", "b", "c"].into_iter().zip(classes);
        let contract = Vec::from_iter(named().map(|(name, (share_micro, _))| ContractClass {
            name: name.to_owned(),
            share_micro: *share_micro,
            ..ContractClass::default()
        }));
        let counts = BTreeMap::from_iter(named().map(|(name, (_, count))| (name, *count)));
        warning(&contract, &counts).unwrap_or_default()
    }

    #[test]
    fn a_share_outside_its_range_is_reported_with_the_likely_cause() {
        let rare = Some([50_000, 200_000]);
        assert_eq!(warned(&[(rare, 100), (None, 900)]), "");
        assert_eq!(warned(&[(rare, 0), (None, 0)]), "");
        let inverted = warned(&[(rare, 900), (None, 100)]);
        let start = "90% of the 1000 labelled records are 'a', but the data contract expects 5% to 20%.";
        assert!(
            inverted.starts_with(start) && inverted.contains("looks inverted"),
            "{inverted}"
        );
        assert!(warned(&[(rare, 500), (None, 500)]).contains("filtered or sampled"));
        assert!(warned(&[(rare, 9), (None, 31)]).contains("sampling error"));
        let common = Some([600_000, 900_000]);
        assert!(warned(&[(rare, 800), (None, 100), (common, 100)]).contains("Swapping 'a' and 'c'"));
        assert!(!warned(&[(rare, 800), (None, 100), (None, 100)]).contains("inverted"));
    }

    #[test]
    fn drafted_ranges_hold_ordinary_sites_but_not_inverted_labels() {
        assert_eq!(
            (range(100, 1_000), range(900, 1_000)),
            ([0.04, 0.25], [0.75, 0.96])
        );
        assert_eq!((range(0, 500)[0], range(500, 500)[1]), (0.0, 1.0));
        for count in [0, 1, 10, 50, 150, 250, 350, 490, 499, 500] {
            let (share, [low, high]) = (count as f64 / 500.0, range(count, 500));
            let holds = |share: f64| (low..=high).contains(&share);
            assert!(
                holds(2.0 * share / (1.0 + share)) && holds(share / (2.0 - share)),
                "{count}"
            );
            assert_eq!(holds(1.0 - share), count == 250, "{count}");
        }
    }
}
