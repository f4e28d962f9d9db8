//! The checks of a join that the core cannot make: of a limit that it does not store, of a file that it has not seen, and of the
//! client's isolation. None reads a record.

use fieldmark_api::clauses;
use fieldmark_api::joins::{JoinSource, sufficient_limit};
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::privacy::budgets::{self, EPSILON_DEFAULT};
use fieldmark_node_core::privacy::datasets;
use fieldmark_node_core::series::join::{Source, Target};

use super::{JoinPlan, Signed};
use crate::http::api::preview::{self, Depth};
use crate::private_eval;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

impl JoinPlan {
    /// It blocks.
    pub(super) fn check_statements(&self, node: &NodeHandle) -> Result<(), Failure> {
        match self.join.target {
            Target::Window(_) | Target::Following(_) => self.check_limit(node)?,
            Target::Feedback(_) => {}
            Target::Campaign(_) => self.check_campaign(node)?,
        }
        if let (JoinSource::File(file), Source::Assumed(assumed)) = (&self.request.source, &self.join.source)
            && datasets::dataset(&node.store, &assumed.dataset.name)?.is_none()
        {
            let path = &file.registration.path;
            let name = path.file_name().unwrap_or(path.as_os_str()).to_string_lossy();
            self.check_file(node, &name, &assumed.dataset, assumed.budget.epsilon)?;
        }
        Ok(())
    }

    /// Refuses a limit below the cost of one window.
    fn check_limit(&self, node: &NodeHandle) -> Result<(), Failure> {
        let Some(limit) = self.request.limit else {
            return Ok(());
        };
        let (shown, _) = preview::of(node, &self.offer, &self.join, Depth::TERMS)?;
        let mut cost = self.offer.task().privacy.epsilon();
        let mut cause = String::new();
        if self.is_new && shown.sampled {
            cost = (shown.reveals.epsilon * 100.0).ceil() / 100.0;
            cause.extend(clauses::sample(&shown).first().map(|line| format!(". {line}")));
        }
        if limit >= cost {
            return Ok(());
        }
        let message = format!("the challenge costs ε = {cost}, more than --budget {limit}{cause}");
        Err(CommandError::new("budget", message).into())
    }

    fn check_campaign(&self, node: &NodeHandle) -> Result<(), Failure> {
        if self.join.limit.is_none() {
            let cost = sufficient_limit(self.offer.epsilon());
            let message = format!("state your limit with --budget <EPSILON>; this campaign costs ε = {cost}");
            return Err(CommandError::new("usage", message).into());
        }
        // An approver accepts the node's isolation level, so the client must not run the model at a weaker one.
        let level = node.runners.config().sandbox.level();
        let own = self
            .request
            .scoring
            .as_ref()
            .and_then(|scoring| scoring.isolation);
        if let Some(own) = own.filter(|own| self.requires_approval && *own < level) {
            let message = format!(
                "an approval covers the node's isolation level, {level}, but this command has {own}; run it as the node runs"
            );
            return Err(CommandError::new("policy", message).into());
        }
        Ok(private_eval::check_outputs(node, self.offer.task())?)
    }

    /// Refuses options with which a new file could not join once it is registered.
    fn check_file(
        &self,
        node: &NodeHandle,
        file: &str,
        data: &Dataset,
        budget: Option<f64>,
    ) -> Result<(), Failure> {
        let task = self.offer.task();
        if task.statistics.extra.per_person && data.persons.is_none() {
            let message = format!(
                "'{}' requires one contribution per person; name the column of {file} that identifies them with --person COLUMN",
                task.name
            );
            return Err(CommandError::new("usage", message).into());
        }
        let needed = match self.offer.signed {
            Signed::Window(_) => self.offer.epsilon(),
            // The total is a rounded upper bound; the core compares exactly.
            Signed::Campaign(_) => (self.offer.epsilon() * 100.0).floor() / 100.0,
        };
        let budget = budget.unwrap_or(EPSILON_DEFAULT);
        // A budget is fixed once its source exists.
        if budget < needed && budgets::filter(&node.store, &data.source)?.is_none() {
            let message = format!(
                "joining costs ε = {needed}, more than the budget of ε = {budget} that {file} would get; choose one with --budget"
            );
            return Err(CommandError::new("budget", message).into());
        }
        Ok(())
    }
}
