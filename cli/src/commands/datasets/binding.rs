//! The one way in which `data check --for`, `data add --for`, the three joins and their dry runs compare data with a task.

use std::cell::Cell;
use std::collections::BTreeMap;

use fieldmark_api::series::Consents;
use fieldmark_node::private_eval::binding::takes_label_map;
use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_pipeline::binding::map_option;

use super::check::Check;
use super::joining::{DataChoice, Named};
use crate::client::Client;
use crate::output::Output;

/// The circumstances of a comparison. Nothing else differs between the commands.
pub(in crate::commands) struct Review<'a> {
    pub(in crate::commands) client: &'a Client,
    pub(in crate::commands) out: &'a Output,
    pub(in crate::commands) check: &'a Check<'a>,
    /// Set when a user at a terminal accepts a label map; `None` if nobody may be asked what labels mean.
    pub(in crate::commands) map_accepted: Option<&'a Cell<bool>>,
}

impl Review<'_> {
    /// Binds the data that a command line names. Nothing is registered for that.
    pub(in crate::commands) fn bind(
        &self,
        named: &Named,
        choice: &DataChoice<'_>,
    ) -> anyhow::Result<Findings> {
        let mut map = choice.label_map()?;
        if let Named::Registered(data) | Named::Remapped(data, _) = named
            && map.is_empty()
            && takes_label_map(self.check.task)
        {
            map = earlier_map(self.client, self.check, &data.name)?;
        }
        self.bind_with(&map, |map| named.findings(self.client, self.check, choice, map))
    }

    /// The same for data that `compare` compares with the task under a label map.
    pub(super) fn bind_with(
        &self,
        stated: &BTreeMap<String, String>,
        compare: impl Fn(&BTreeMap<String, String>) -> Findings,
    ) -> anyhow::Result<Findings> {
        let mut found = compare(stated);
        if self.check.is_preliminary {
            return Ok(found);
        }
        found
            .errors
            .extend(found.binding.map_refusal.iter().map(ToString::to_string));
        if let Some(map_accepted) = self.map_accepted
            && found.errors.is_empty()
            && takes_label_map(self.check.task)
            && let Some(chosen) = choose(&found, |question| self.out.confirm(question))?
        {
            map_accepted.set(true);
            found = compare(&chosen);
        }
        Ok(found)
    }
}

fn earlier_map(
    client: &Client,
    check: &Check<'_>,
    dataset: &str,
) -> anyhow::Result<BTreeMap<String, String>> {
    let consents = client.get::<Consents>("consents")?.into_read().consents;
    Ok(check.with_terms(|terms| terms.earlier_map(&consents, dataset)))
}

/// Offers each plausible label map, and returns the whole map of the join with the first that is accepted.
fn choose(
    found: &Findings,
    confirm: impl Fn(&str) -> std::io::Result<Option<bool>>,
) -> std::io::Result<Option<BTreeMap<String, String>>> {
    for suggestion in &found.binding.suggestions {
        let question = format!(
            "Some labels match no class. Read them as with {}?",
            map_option(suggestion)
        );
        if confirm(&crate::text::plain(&question))? == Some(true) {
            let mut map = found.binding.label_map.clone();
            map.extend(suggestion.clone());
            return Ok(Some(map));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_map_that_the_user_accepts_is_used() {
        let map = |label: &str, class: &str| BTreeMap::from([(label.to_owned(), class.to_owned())]);
        let mut found = Findings::default();
        found.binding.label_map = map("open", "");
        found.binding.suggestions = vec![map("1", "legit"), map("1", "fraud")];
        let chosen = choose(&found, |question| Ok(Some(question.contains("1=fraud")))).unwrap();
        assert_eq!(map_option(&chosen.unwrap()), "--label-map 1=fraud,open=");
        for answer in [None, Some(false)] {
            assert_eq!(choose(&found, |_| Ok(answer)).unwrap(), None);
        }
    }
}
