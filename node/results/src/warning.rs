//! Reasons to doubt a result that no option resolves. What an option resolves is a default, or else a [`Refusal`](crate::Refusal).
//!
//! Each is a variant of an enum in a submodule, declared with its stable code, severity, [`Unresolvable`] reason, label, sentence and
//! fixture. Outputs get it as a [`Warning`] in a [`Conclusion`](crate::Conclusion), and neither choose nor reword it.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Declares an enum of warnings. The value after each field is its fixture, with which tests take the variant through every output.
macro_rules! warnings {
    ($(#[$doc:meta])* $name:ident {
        $($variant:ident $({ $($field:ident: $type:ty = $fixture:expr),+ $(,)? })?
            => $code:literal, $severity:ident, $reason:ident, $label:literal, $sentence:expr;)+
    }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq)]
        pub enum $name {
            $(#[doc = $label] $variant $({ $($field: $type),+ })?,)+
        }

        impl $name {
            pub(super) fn fixtures() -> Vec<(super::Warning, super::Unresolvable)> {
                vec![$((Self::$variant $({ $($field: $fixture),+ })?.into(), super::Unresolvable::$reason)),+]
            }
        }

        impl From<$name> for super::Warning {
            fn from(warning: $name) -> Self {
                match warning {
                    $($name::$variant $({ $($field),+ })? => Self::new($code, super::Severity::$severity, $label, $sentence.into()),)+
                }
            }
        }
    };
}

mod analysis;
mod binding;
mod board;
mod log;
mod sample;
mod traffic;

pub use analysis::AnalysisWarning;
pub use binding::BindingWarning;
pub use board::BoardWarning;
pub use log::LogWarning;
pub use sample::SampleWarning;
pub use traffic::TrafficWarning;

/// How much a warning limits a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = WarningSeverity)]
pub enum Severity {
    /// Scores or ranks may be wrong or misleading. No model is an unqualified winner.
    Serious,
    /// The result holds, within the limit that the warning states.
    Caution,
}

/// Why no option resolves a warning. A doubt that has none of these reasons is a [`Refusal`](crate::Refusal).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Unresolvable {
    /// The data is too small, or lacks what a better number needs.
    Data,
    /// The doubtful number or rank is left out, and those that are shown are right.
    Withheld,
    /// It describes a model, whose score is right.
    Model,
    /// The result is published, and only other parties could have changed it.
    Published,
    /// It is about what was stored earlier, which must stay readable.
    Stored,
    /// It depends on the values of private records, which may not decide whether a report is sent. Local commands refuse instead.
    Private,
}

/// A reason to doubt a result, as outputs get it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Warning {
    /// A stable identifier, such as `imbalanced-classes`.
    pub code: String,
    pub severity: Severity,
    /// A few words for a table cell or a badge.
    pub label: String,
    /// The cause, and the fix if there is one. It can contain names from the data.
    pub message: String,
}

impl Warning {
    fn new(code: &str, severity: Severity, label: &str, message: String) -> Self {
        Self {
            code: code.to_owned(),
            severity,
            label: label.to_owned(),
            message,
        }
    }

    /// One example of every warning.
    #[must_use]
    pub fn fixtures() -> Vec<Self> {
        Vec::from_iter(Self::with_reasons().into_iter().map(|(warning, _)| warning))
    }

    /// One example of every warning, with the reason why it is not a refusal.
    #[must_use]
    pub fn with_reasons() -> Vec<(Self, Unresolvable)> {
        [
            BoardWarning::fixtures(),
            AnalysisWarning::fixtures(),
            SampleWarning::fixtures(),
            BindingWarning::fixtures(),
            TrafficWarning::fixtures(),
            LogWarning::fixtures(),
        ]
        .concat()
    }

    /// Whether scores or ranks may be wrong or misleading.
    #[must_use]
    pub fn is_serious(&self) -> bool {
        self.severity == Severity::Serious
    }

    /// Its entry in a list of notes, where programs written for earlier versions look for it.
    #[must_use]
    pub fn note(&self) -> String {
        format!("warning: {self}")
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
