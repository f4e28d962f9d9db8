//! The note about columns that were matched although their names differ.

/// Pairs that the note lists.
const LISTED_MAX: usize = 8;

/// Describes `pairs` of the data's and the model's name for a column; `None` if there are none.
#[must_use]
pub fn inexact_columns(pairs: &[(&str, &str)]) -> Option<String> {
    let listed = pairs.iter().take(LISTED_MAX);
    let listed = Vec::from_iter(listed.map(|(given, own)| format!("'{given:.80}' as '{own:.80}'")));
    let more = match pairs.len() - listed.len() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    (!pairs.is_empty()).then(|| {
        format!(
            "columns are read under the model's names: {}{more}",
            listed.join(", ")
        )
    })
}
