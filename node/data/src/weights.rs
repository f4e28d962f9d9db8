//! Sample weights: what a valid one is, and the warnings about a column of them that is not applied.

use fieldmark_results::{DataRefusal, Refusal};

use crate::error::shortened;
use crate::{looks_like_weights, words};

/// What [`sample_weight`] accepts, for errors.
pub const VALID_WEIGHT: &str = "a finite weight of 0 or more";

/// Names like those of sample weights that tables have as features: a mass, and the census weight of the UCI Adult table.
const USUAL_FEATURES: [&str; 4] = ["weight", "wt", "fnlwgt", "finalweight"];

/// The weight in a cell; `None` if it is missing, negative, not finite or not a number.
#[must_use]
pub fn sample_weight(cell: &str) -> Option<f64> {
    let with_comma = || {
        // `1,250` may be a thousand times `1.25`.
        let (whole, fraction) = cell.trim().split_once(',')?;
        (whole == "0" || fraction.len() != 3).then(|| format!("{whole}.{fraction}").parse().ok())?
    };
    let weight: f64 = cell.trim().parse().ok().or_else(with_comma)?;
    (weight.is_finite() && weight >= 0.0).then_some(weight)
}

/// The column that is named `sample_weight`, which is applied wherever weights are supported. `is_input` says whether a model reads
/// a column.
///
/// # Errors
/// There is none, but another column looks like sample weights. A mass, called `weight`, does not.
pub fn named_weights<S: AsRef<str>>(
    header: &[S],
    is_input: impl Fn(&str) -> bool,
) -> Result<Option<String>, Refusal> {
    let names = header.iter().map(AsRef::as_ref);
    let columns = Vec::from_iter(names.filter(|name| may_be_weights(name) && !is_input(name)));
    let is_certain = |name: &&&str| ["sampleweight", "sampleweights"].contains(&spelled(name).as_str());
    if let Some(column) = columns.iter().find(is_certain) {
        return Ok(Some((*column).to_owned()));
    }
    match columns.first() {
        Some(column) => Err(DataRefusal::PossibleWeights {
            column: (*column).to_owned(),
        }
        .into()),
        None => Ok(None),
    }
}

/// Whether a column looks like sample weights, and not like a usual feature such as `weight`.
#[must_use]
pub fn may_be_weights(name: &str) -> bool {
    looks_like_weights(name) && !USUAL_FEATURES.contains(&spelled(name).as_str())
}

fn spelled(name: &str) -> String {
    words(name.strip_prefix("attr.").unwrap_or(name)).concat()
}

/// The warning about a column that looks like weights in data for private tasks.
#[must_use]
pub fn ignored_weights_warning(column: &str) -> String {
    format!(
        "column '{}' looks like sample weights, which private tasks do not apply: their results describe these records, not the \
         population that was sampled; only evaluate takes --weight",
        shortened(column)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_finite_numbers_from_zero_are_weights() {
        for (cell, weight) in [
            ("0", 0.0),
            (" 50 ", 50.0),
            ("2.5e-3", 0.0025),
            ("2,5", 2.5),
            ("0,125", 0.125),
        ] {
            assert_eq!(sample_weight(cell), Some(weight), "{cell}");
        }
        for cell in ["", "-1", "nan", "inf", "1e999", "NA", "heavy", "1,250", "true"] {
            assert_eq!(sample_weight(cell), None, "{cell}");
        }
    }

    #[test]
    fn a_check_names_sample_weights_but_not_the_weight_of_a_parcel() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("parcels.csv");
        std::fs::write(
            &path,
            "id,label,weight,sample_weight\na,late,2.5,1\nb,early,0.4,50\n",
        )
        .unwrap();
        let file = crate::open(&path).unwrap();
        assert_eq!(
            file.profile().warnings,
            [ignored_weights_warning("sample_weight")]
        );
    }
}
