//! The three command lines in one shape, and the options that do not apply in the mode that the node has resolved.

use fieldmark_api::challenges::Mode;
use fieldmark_api::joins::{JoinRequest, JoinSource, TrafficSource};
use fieldmark_api::series::JoinKind;

use super::Session;
use crate::args::datasets::Registration;
use crate::args::joining::JoinArgs;
use crate::args::models::RunnerArgs;
use crate::args::scopes::Fact;
use crate::args::{campaigns, challenges, feedback};
use crate::commands::isolation;
use crate::failure::Failure;

/// One of the three command lines.
pub(super) struct Invocation<'a> {
    /// All that the node is told, except for a dataset.
    pub(super) request: JoinRequest,
    pub(super) shared: &'a JoinArgs,
    /// A registered dataset's name, or a path; `None` for traffic, or to keep the dataset of a challenge that is followed.
    pub(super) dataset: Option<&'a str>,
    pub(super) registration: &'a Registration,
    pub(super) runner: RunnerArgs,
    /// Scores, servers and licences, which only a challenge has.
    pub(super) challenge: Option<&'a challenges::Join>,
}

impl<'a> Invocation<'a> {
    pub(super) fn of_challenge(args: &'a challenges::Join) -> Self {
        let mut request = args
            .shared
            .request(JoinKind::Challenge, &args.challenge.reference);
        request.mode = (args.trust_models || !args.scores.is_empty()).then_some(Mode::Trusted);
        request.limit = args.budget;
        request.options.follow = args.follow;
        request.options.supplied_scores = !args.scores.is_empty();
        Self {
            request,
            shared: &args.shared,
            dataset: args.dataset.as_deref(),
            registration: &args.registration,
            runner: args.runner.clone(),
            challenge: Some(args),
        }
    }

    pub(super) fn of_feedback(args: &'a feedback::JoinWindows) -> Self {
        let mut request = args.shared.request(JoinKind::Feedback, &args.reference);
        request.mode = args.trust_models.then_some(Mode::Trusted);
        request.limit = args.epsilon;
        request.options.new_records = args.new_records;
        request.options.new_budget = args.new_budget;
        request.options.distinct_records = args.distinct_records;
        request.options.version_windows = args.version_windows;
        request.options.force = args.force;
        let data = &args.registration;
        if args.dataset.is_none() {
            request.source = JoinSource::Traffic(TrafficSource {
                models: args.model.clone(),
                delta: data.delta,
                population: data.population.population.clone(),
                no_population: data.population.no_population,
                period: data.population.period,
                source: data.source.clone(),
            });
        }
        Self {
            request,
            shared: &args.shared,
            dataset: args.dataset.as_deref(),
            registration: data,
            runner: RunnerArgs::default(),
            challenge: None,
        }
    }

    pub(super) fn of_campaign(args: &'a campaigns::Join) -> Self {
        let mut request = args.shared.request(JoinKind::Campaign, &args.campaign.reference);
        request.mode = args.trust_models.then_some(Mode::Trusted);
        request.limit = args.epsilon_max;
        Self {
            request,
            shared: &args.shared,
            dataset: Some(&args.dataset),
            registration: &args.registration,
            runner: args.runner.clone(),
            challenge: None,
        }
    }

    /// Refuses a first `--follow` that does not name its dataset and its limit.
    pub(super) fn check_following(&self, is_followed: bool) -> Result<(), Failure> {
        let is_complete = self.dataset.is_some() && self.request.limit.is_some();
        if !self.request.options.follow || is_followed || is_complete {
            return Ok(());
        }
        Err(Failure::usage(
            "--follow needs --dataset and --budget, unless this node follows the challenge already",
        ))
    }

    /// Whether files of scores are reported, so that no model runs.
    pub(super) fn has_scores(&self) -> bool {
        self.challenge.is_some_and(|args| !args.scores.is_empty())
    }

    /// The other machines that may receive records.
    pub(super) fn hosts(&self) -> &[String] {
        self.challenge
            .map_or(&[], |args| args.servers.send_data_to.as_slice())
    }
}

impl Session<'_> {
    /// Refuses options for running the models if the node runs them, or nobody does.
    pub(super) fn check_options(&self) -> anyhow::Result<()> {
        if let Some(message) = self.misused_options() {
            return Err(Failure::usage(message).into());
        }
        let runner = &self.invocation.runner;
        let runs_on_node = self.mode() == Mode::Isolated || self.kind() == JoinKind::Feedback;
        if runs_on_node && self.series.runs_model() {
            isolation::check_node(&self.client, runner.isolation)?;
            isolation::check_device(&self.client, runner.device)?;
        }
        if self.kind() == JoinKind::Challenge {
            let statistics = &self.task.statistics;
            let is_prompted = self.mode() == Mode::Trusted && statistics.extra.prompt.is_some();
            self.out.observe(&[
                (Fact::Prompted, is_prompted),
                (Fact::Server, !statistics.extra.external.is_empty()),
                (Fact::Runner, !statistics.releases.is_empty()),
            ]);
        }
        Ok(())
    }

    fn misused_options(&self) -> Option<&'static str> {
        let runner = &self.invocation.runner;
        if !self.series.runs_model() {
            let has_options =
                self.invocation.request.mode.is_some() || !runner.is_default() || runner.isolation.is_some();
            return has_options.then_some(
                "--trust-models and the options for devices, runners and isolation do not apply, because a campaign on tables \
                 runs no model on your records; omit them",
            );
        }
        let has_limits = !runner.is_default_except_device();
        match self.invocation.challenge {
            _ if self.mode() == Mode::Trusted => None,
            Some(args) => (has_limits || !args.servers.endpoint.is_empty()).then_some(
                "options for servers and runners apply only with --trust-models; in isolated mode the node \
                 runs the models with its own --isolation and the limits in its config.toml",
            ),
            None => has_limits.then_some(
                "options for runners apply only with --trust-models; in isolated mode the node runs \
                 the model with the limits in its config.toml",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        join: challenges::Join,
    }

    #[test]
    fn following_a_challenge_needs_a_dataset_and_a_budget_the_first_time() {
        for (options, is_complete) in [
            ("--dataset d", true),
            ("--follow", false),
            ("--follow --dataset d", false),
            ("--follow --budget 4", false),
            ("--follow --dataset d --budget 4", true),
        ] {
            let line = Line::try_parse_from(format!("join c {options}").split(' ')).unwrap();
            let invocation = Invocation::of_challenge(&line.join);
            assert_eq!(
                invocation.check_following(false).is_ok(),
                is_complete,
                "{options}"
            );
            assert!(invocation.check_following(true).is_ok(), "{options}");
        }
    }
}
