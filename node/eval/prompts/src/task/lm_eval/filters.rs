//! lm-eval's filters, which extract a prediction from a response.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::python::Pattern;
use crate::answer::Unread;

/// The default result of a filter that finds nothing.
const INVALID: &str = "[invalid]";

/// A filter, with lm-eval's names and defaults.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "function", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Filter {
    /// One match of a regular expression.
    Regex {
        #[serde(default = "default_pattern")]
        regex_pattern: String,
        /// The index of the match; negative from the end.
        #[serde(default)]
        group_select: isize,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        fallback: Option<String>,
    },
    RemoveWhitespace {},
    Lowercase {},
    Uppercase {},
    /// Looks up the whole text.
    Map {
        #[serde(default)]
        mapping_dict: BTreeMap<String, String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        default_value: Option<String>,
    },
}

/// Filters with their compiled patterns.
#[derive(Debug, Clone)]
pub(crate) struct Pipeline(Vec<(Filter, Option<Pattern>)>);

impl Pipeline {
    /// # Errors
    /// A regular expression is invalid.
    pub(crate) fn new(filters: &[Filter]) -> Result<Self, String> {
        let compile = |filter: &Filter| match filter {
            Filter::Regex { regex_pattern, .. } => Ok((filter.clone(), Some(Pattern::new(regex_pattern)?))),
            _ => Ok((filter.clone(), None)),
        };
        filters.iter().map(compile).collect::<Result<_, _>>().map(Self)
    }

    /// # Errors
    /// A pattern exceeded its backtracking limit.
    pub(super) fn apply(&self, response: &str) -> Result<String, Unread> {
        let or_invalid = |fallback: &Option<String>| fallback.as_deref().unwrap_or(INVALID).to_owned();
        self.0
            .iter()
            .try_fold(response.to_owned(), |text, (filter, pattern)| {
                Ok(match filter {
                    Filter::Regex {
                        group_select,
                        fallback,
                        ..
                    } => {
                        let matches = pattern.as_ref().and_then(|pattern| pattern.find_all(&text));
                        let matches = matches.ok_or(Unread::NoMatch)?;
                        let from_end = || matches.len().checked_add_signed(*group_select);
                        let index = usize::try_from(*group_select).ok().or_else(from_end);
                        let found = index.and_then(|index| *matches.get(index)?);
                        found.map_or_else(|| or_invalid(fallback), |found| found.trim().to_owned())
                    }
                    Filter::RemoveWhitespace {} => text.trim().to_owned(),
                    Filter::Lowercase {} => text.to_lowercase(),
                    Filter::Uppercase {} => text.to_uppercase(),
                    Filter::Map {
                        mapping_dict,
                        default_value,
                    } => mapping_dict
                        .get(&text)
                        .cloned()
                        .unwrap_or_else(|| or_invalid(default_value)),
                })
            })
    }
}

/// Whether a prediction is the placeholder of a filter that found nothing.
pub(crate) fn is_invalid(prediction: &str) -> bool {
    prediction.eq_ignore_ascii_case(INVALID)
}

fn default_pattern() -> String {
    r"#### (\-?[0-9\.\,]+)".to_owned()
}
