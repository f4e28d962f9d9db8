//! What a task says about persons, and the words that pages and commands share for it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::budgets::format_epsilon;

/// The terms of a task that requires one contribution per person. The task's ε is that of one window.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PerPerson {
    /// Most windows of the series that one person may enter; absent if only their budget limits them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub windows: Option<u32>,
    /// ε of that many windows together, rounded up to a hundredth; absent unless they are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epsilon_total: Option<f64>,
}

impl PerPerson {
    /// How many windows one person may enter, and what those cost, as a sentence.
    #[must_use]
    pub fn limit(&self) -> String {
        let total = self.epsilon_total.map(format_epsilon);
        let total = total.map(|epsilon| format!(", which together cost ε = {epsilon}"));
        match self.windows {
            None => "A person may enter as many windows as their budget allows, and each adds to their privacy loss.".to_owned(),
            Some(1) => "A person may enter one window.".to_owned(),
            Some(windows) => format!("A person may enter up to {windows} windows{}.", total.unwrap_or_default()),
        }
    }
}

/// What a task's ε protects.
#[must_use]
pub const fn unit(per_person: bool) -> &'static str {
    if per_person { "person" } else { "source record" }
}

/// What a task counts.
#[must_use]
pub const fn units(per_person: bool) -> &'static str {
    if per_person { "persons" } else { "records" }
}

/// What a task's confidence intervals mean, as a clause.
#[must_use]
pub const fn intervals(per_person: bool) -> &'static str {
    match per_person {
        true => "confidence intervals assume independent persons",
        false => "confidence intervals assume independent records",
    }
}

/// How many windows of a series one person may enter, and whom the later ones then measure. A feedback series that does not require
/// persons has a limit too, at the contributors that name them.
#[must_use]
pub fn later_windows(per_person: Option<&PerPerson>, is_feedback: bool) -> Option<String> {
    let limit = match per_person {
        Some(terms) => terms.limit(),
        None if is_feedback => {
            "Where a contributor's requests name their person, a person may enter one window.".to_owned()
        }
        None => return None,
    };
    let whom = match is_feedback || per_person.is_some_and(|terms| terms.windows.is_some()) {
        true => "their windows or budget, mostly new persons",
        false => "their budget",
    };
    Some(format!(
        "{limit} Later windows measure those who have not used up {whom}, so a trend can reflect a change of population."
    ))
}
