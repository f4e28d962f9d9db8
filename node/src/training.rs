//! Training for campaigns: features, gradients, planning, refitting and the resulting release.

mod card;
pub mod features;
pub(crate) mod improve;
pub mod learner;
pub mod metric;
pub mod overview;
pub mod plan;
pub mod refit;
pub mod rehearsal;
pub mod size;
pub mod table;

use fieldmark_results::CommandError;

/// Most names that a message lists.
const LISTED_MAX: usize = 8;

/// An error in the input.
pub fn invalid(message: impl Into<String>) -> anyhow::Error {
    CommandError::new("invalid", message).into()
}

/// A request that is understood, but cannot be served.
pub fn refused(message: impl Into<String>) -> anyhow::Error {
    CommandError::new("refused", message).into()
}

/// The first few names in quotes, and the number of the others.
pub fn listed<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let mut names = names.into_iter();
    let quoted = |name: &String| format!("'{}'", name.replace(char::is_control, " "));
    let first: Vec<String> = names.by_ref().take(LISTED_MAX).map(quoted).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_are_shortened() {
        let names: Vec<String> = (0..10).map(|number| number.to_string()).collect();
        assert_eq!(listed(&names[..2]), "'0', '1'");
        assert!(listed(&names).ends_with("'6', '7' and 2 more"));
    }
}
