//! Dates as the numbers that a model was fitted on.
//!
//! Each cell is read on its own, so no row decides what another one means.

use fieldmark_node_data::epoch_nanoseconds;
use serde::Deserialize;

/// A number is plausible as a date from 60 days to 292 years away from 1970, which is the range of `datetime64[ns]`. The same date
/// in a neighbouring unit is outside these seconds.
const PLAUSIBLE_SECONDS: std::ops::RangeInclusive<f64> = 5.2e6..=9.2e9;

/// The unit in which a model counts time since 1970-01-01 UTC, named as in NumPy's `datetime64`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub enum DateUnit {
    #[serde(rename = "s")]
    Seconds,
    #[serde(rename = "ms")]
    Milliseconds,
    #[serde(rename = "us")]
    Microseconds,
    #[serde(rename = "ns")]
    Nanoseconds,
}

impl DateUnit {
    const fn per_second(self) -> i128 {
        match self {
            Self::Seconds => 1,
            Self::Milliseconds => 1_000,
            Self::Microseconds => 1_000_000,
            Self::Nanoseconds => 1_000_000_000,
        }
    }

    /// Reads a date, or a number in this unit, or else one in milliseconds, which is how pandas and JavaScript write dates in JSON.
    /// `None` for any other text, and for a number that is plausible in neither unit.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "a plausible number has at most 16 digits here"
    )]
    pub(crate) fn read(self, text: &str) -> Option<f64> {
        let nanoseconds = match text.parse::<f64>() {
            Ok(number) if self.is_plausible(number) => return Some(number),
            Ok(number) if Self::Milliseconds.is_plausible(number) => number as i128 * 1_000_000,
            Ok(_) => return None,
            Err(_) => epoch_nanoseconds(text)?,
        };
        Some(nanoseconds.div_euclid(Self::Nanoseconds.per_second() / self.per_second()) as f64)
    }

    fn is_plausible(self, number: f64) -> bool {
        number == 0.0 || PLAUSIBLE_SECONDS.contains(&(number.abs() / self.per_second() as f64))
    }
}

#[cfg(test)]
mod tests {
    use super::DateUnit::{Microseconds, Milliseconds, Nanoseconds, Seconds};

    #[test]
    fn every_form_of_a_date_gives_the_same_number() {
        for (unit, expected) in [
            (Seconds, 1_704_067_200.0),
            (Milliseconds, 1_704_067_200e3),
            (Microseconds, 1_704_067_200e6),
            (Nanoseconds, 1_704_067_200e9),
        ] {
            for text in [
                "2024-01-01",
                "2024-01-01 00:00:00",
                "2024-01-01T00:00:00.000Z",
                "2024-01-01T01:00:00+01:00",
                "1704067200000",
                &format!("{expected:?}"),
            ] {
                assert_eq!(unit.read(text), Some(expected), "{unit:?} {text}");
            }
        }
        assert_eq!(Seconds.read("1969-12-31T23:59:59.5"), Some(-1.0));
    }

    #[test]
    fn a_number_in_another_unit_is_refused() {
        for (unit, text) in [
            (Nanoseconds, "1704067200"),
            (Nanoseconds, "1704067200000000"),
            (Microseconds, "1704067200000000000"),
            (Milliseconds, "1704067200"),
            (Microseconds, "20240101"),
            (Seconds, "45292"),
            (Seconds, "inf"),
            (Seconds, "03/04/2024"),
        ] {
            assert_eq!(unit.read(text), None, "{unit:?} {text}");
        }
    }
}
