//! The fixed-point numbers of leaderboards, in JSON and for people.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use utoipa::ToSchema;

/// A fixed-point number with six decimal places, serialised as a decimal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ToSchema)]
#[schema(value_type = f64)]
pub struct Fixed(pub i64);

impl Fixed {
    /// Number of fixed-point units in 1.
    pub const ONE: i64 = 1_000_000;

    /// The nearest step; what is not a number becomes 0, and the ends saturate.
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "rounded first, and float casts saturate"
    )]
    pub fn from_f64(value: f64) -> Self {
        Self((value * Self::ONE as f64).round() as i64)
    }

    /// The nearest float.
    #[must_use]
    pub fn to_f64(self) -> f64 {
        self.0 as f64 / Self::ONE as f64
    }
}

/// The one format of scores for people: three decimals, or none from 10,000 on, with a sign if `{:+}` asks for one.
impl std::fmt::Display for Fixed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let thousandths = self.0.unsigned_abs().saturating_add(500) / 1_000;
        let sign = match self.0 < 0 && thousandths > 0 {
            true => "-",
            false if f.sign_plus() => "+",
            false => "",
        };
        if thousandths >= 10_000_000 {
            return write!(f, "{sign}{}", (thousandths + 500) / 1_000);
        }
        write!(f, "{sign}{}.{:03}", thousandths / 1_000, thousandths % 1_000)
    }
}

impl Serialize for Fixed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64(self.to_f64())
    }
}

impl<'de> Deserialize<'de> for Fixed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::from_f64(f64::deserialize(deserializer)?))
    }
}
