//! Doubts that only the user can resolve. Each stops its command, with the cause and the option to pass.
//!
//! A doubt that no option resolves is a [`Warning`](crate::Warning) instead. A refusal cannot become one, so no output can print a
//! number beside it.

use std::fmt;

use crate::CommandError;

/// Declares an enum of refusals, each with its stable code, its cause, and a fix that names an option or a command. The value after each
/// field is its fixture.
macro_rules! refusals {
    ($(#[$doc:meta])* $name:ident {
        $($variant:ident $({ $($field:ident: $type:ty = $fixture:expr),+ $(,)? })?
            => $code:literal, $cause:expr, $fix:expr;)+
    }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq)]
        pub enum $name {
            $(#[doc = $code] $variant $({ $($field: $type),+ })?,)+
        }

        impl $name {
            pub(super) fn fixtures() -> Vec<super::Refusal> {
                vec![$(Self::$variant $({ $($field: $fixture),+ })?.into()),+]
            }
        }

        impl From<$name> for super::Refusal {
            fn from(refusal: $name) -> Self {
                match refusal {
                    $($name::$variant $({ $($field),+ })? => Self { code: $code, cause: $cause.into(), fix: $fix.into() },)+
                }
            }
        }

        impl From<$name> for crate::CommandError {
            fn from(refusal: $name) -> Self {
                super::Refusal::from(refusal).into()
            }
        }
    };
}

mod data;
mod logs;

pub use data::DataRefusal;
pub use logs::LogRefusal;

/// Why a command does not compute a number that would be doubtful.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The name under which the reference lists it, such as `several-persons`.
    pub code: &'static str,
    cause: String,
    fix: String,
}

impl Refusal {
    /// One example of every refusal.
    #[must_use]
    pub fn fixtures() -> Vec<Self> {
        [DataRefusal::fixtures(), LogRefusal::fixtures()].concat()
    }

    /// The error of a command that reads this file or dataset.
    #[must_use]
    pub fn of(&self, data: impl fmt::Display) -> CommandError {
        CommandError::new("invalid", format!("{data}: {self}"))
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.cause, self.fix)
    }
}

impl From<Refusal> for CommandError {
    fn from(refusal: Refusal) -> Self {
        Self::new("invalid", refusal.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_names_its_way_out() {
        for refusal in Refusal::fixtures() {
            let fix = &refusal.fix;
            assert!(fix.contains("--") || fix.contains("`fieldmark "), "{refusal}");
        }
    }
}
