//! The owner's settings for sampling and storing served predictions.

use serde::{Deserialize, Serialize};

/// What the owner decided about served predictions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Keeping {
    /// Most predictions kept with their inputs for people to look at; 0 keeps nothing. Each costs its input (an 8×8
    /// image takes about 1 KiB) and 200 bytes. Inputs of predictions that enter a feedback window stay besides.
    pub inputs_max: u64,
    /// Rate of releases for which none is declared.
    pub rate: Rate,
    /// How long the traffic of servers is kept, in milliseconds.
    pub age_ms_max: u64,
    /// The most bytes of that traffic; the oldest requests are deleted first.
    pub bytes_max: u64,
    /// Whether a shell reads a spool, so that windows must wait after a start until it has caught up.
    pub has_spool: bool,
}

impl Default for Keeping {
    fn default() -> Self {
        Self {
            inputs_max: 10_000,
            rate: Rate::ALL,
            age_ms_max: 30 * 24 * 3_600_000,
            bytes_max: 1 << 30,
            has_spool: false,
        }
    }
}

/// A rate in millionths: 0 to 1,000,000.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct Rate(u32);

/// A rate above 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the rate must be between 0 and 1000000 millionths, found {0}")]
pub struct RateError(u32);

impl Rate {
    /// Every prediction.
    pub const ALL: Self = Self(1_000_000);

    /// From millionths.
    ///
    /// # Errors
    /// More than 1,000,000.
    pub const fn from_ppm(ppm: u32) -> Result<Self, RateError> {
        if ppm <= Self::ALL.0 {
            Ok(Self(ppm))
        } else {
            Err(RateError(ppm))
        }
    }

    /// In millionths.
    #[must_use]
    pub const fn ppm(self) -> u32 {
        self.0
    }
}

impl TryFrom<u32> for Rate {
    type Error = RateError;
    fn try_from(ppm: u32) -> Result<Self, RateError> {
        Self::from_ppm(ppm)
    }
}

impl From<Rate> for u32 {
    fn from(rate: Rate) -> Self {
        rate.0
    }
}
