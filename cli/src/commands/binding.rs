//! The one way in which `data check --for`, `data add --for`, the three joins and their dry runs compare data with a task.

use std::collections::BTreeMap;

use fieldmark_api::challenges::Mode;
use fieldmark_api::datasets::Dataset;
use fieldmark_api::series::Consents;
use fieldmark_node::private_eval::binding::takes_label_map;
use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_pipeline::binding::map_option;
use fieldmark_protocol::task::Task;

use super::chance;
use super::contract::Check;
use super::datasets::joining::{DataChoice, Named};
use crate::args::Global;
use crate::args::models::RunnerArgs;
use crate::client::Client;
use crate::output::Output;

/// The circumstances of a comparison. Nothing else differs between the commands.
pub(super) struct Review<'a> {
    pub(super) global: &'a Global,
    pub(super) client: &'a Client,
    pub(super) out: &'a Output,
    pub(super) check: &'a Check<'a>,
    /// How the models run on a sample; `None` if they may not, as in a join by a script or one that the node would refuse.
    pub(super) runner: Option<&'a RunnerArgs>,
    /// Whether a user at a terminal may be asked what labels mean.
    pub(super) may_ask: bool,
}

impl Review<'_> {
    /// Binds the data that a command line names. Nothing is registered for that.
    pub(super) fn bind(&self, named: &Named, choice: &DataChoice<'_>) -> anyhow::Result<Findings> {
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
        if self.may_ask
            && found.errors.is_empty()
            && takes_label_map(self.check.task)
            && let Some(chosen) = choose(&found, |question| self.out.confirm(question))?
        {
            found = compare(&chosen);
        }
        if let Some(runner) = self.runner {
            chance::check(self.global, runner, self.check, &mut found, self.out);
        }
        Ok(found)
    }
}

/// A dataset with the label map that it has in a campaign, for commands that read it locally.
pub(super) fn as_joined(client: &Client, round: &Task, dataset: Dataset) -> anyhow::Result<Dataset> {
    let map = earlier_map(client, &Check::new(round, Mode::Isolated), &dataset.name)?;
    Ok(dataset.with_label_map(&map))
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
