//! The fraction of a model's stored requests that a join reads. The owner states it, so that no request can change it.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// 1, 1/2, 1/4, … or 0. In JSON it is that number, and any other between 0 and 1 is rounded down.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "f64", into = "f64")]
pub struct TrafficRate {
    halvings: u8,
}

impl TrafficRate {
    /// Every request.
    pub const ALL: Self = Self { halvings: 0 };
    /// No request: a draw has only 64 bits.
    pub const NONE: Self = Self { halvings: 65 };

    /// The rate 2^-`halvings`.
    #[must_use]
    pub const fn halved(halvings: u8) -> Self {
        if halvings < Self::NONE.halvings {
            Self { halvings }
        } else {
            Self::NONE
        }
    }

    /// The number of leading zeros that a request's draw needs.
    #[must_use]
    pub const fn halvings(self) -> u8 {
        self.halvings
    }
}

impl From<TrafficRate> for f64 {
    fn from(rate: TrafficRate) -> Self {
        match rate {
            TrafficRate::NONE => 0.0,
            _ => (0..rate.halvings).fold(1.0, |fraction, _| fraction / 2.0),
        }
    }
}

impl TryFrom<f64> for TrafficRate {
    type Error = &'static str;

    fn try_from(fraction: f64) -> Result<Self, Self::Error> {
        // A parser may miss the last bit of a long decimal, which must not halve the rate.
        let fits = |rate: &Self| f64::from(*rate) <= fraction * (1.0 + 1e-12);
        let found = (0..=Self::NONE.halvings).map(Self::halved).find(fits);
        found.filter(|_| fraction <= 1.0).ok_or(EXPECTED)
    }
}

impl FromStr for TrafficRate {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::try_from(text.parse::<f64>().map_err(|_| EXPECTED)?)
    }
}

impl fmt::Display for TrafficRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", f64::from(*self))
    }
}

const EXPECTED: &str = "expected a fraction from 0 to 1, such as 0.5 or 0.25";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_rounded_down_to_a_power_of_two_and_reads_back() {
        for (stated, used) in [("1", "1"), ("0.5", "0.5"), ("0.4", "0.25"), ("0", "0")] {
            assert_eq!(stated.parse::<TrafficRate>().unwrap().to_string(), used);
        }
        for invalid in ["1.5", "-0.5", "NaN", "inf", "half"] {
            assert!(invalid.parse::<TrafficRate>().is_err(), "{invalid}");
        }
        for rate in (0..=65).map(TrafficRate::halved) {
            let json = serde_json::to_string(&rate).unwrap();
            assert_eq!(serde_json::from_str::<TrafficRate>(&json).unwrap(), rate);
        }
    }
}
