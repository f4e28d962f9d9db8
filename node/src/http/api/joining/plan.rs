//! One plan for joining a challenge, a feedback series or a campaign. The routes and the console build it, show it and carry it out.
//!
//! Building a plan changes nothing. The core repeats its own checks when it gets the command, and refuses one that lacks an approval.
//! Values in the data only cause warnings.

use std::collections::BTreeMap;
use std::sync::Arc;

use fieldmark_api::approvals::{ApprovalTerms, ConsentForm};
use fieldmark_api::budgets::Price;
use fieldmark_api::campaigns::JoinCampaign;
use fieldmark_api::challenges::{JoinChallenge, JoinPreview, JoinStep, Mode};
use fieldmark_api::feedback::EnrolledRelease;
use fieldmark_node_core::io::{Command, CommandError, Dataset, Reply, SeriesCommand};
use fieldmark_node_core::privacy::exposure;
use fieldmark_node_core::series::approval::Application;
use fieldmark_node_core::series::consent::{self, DatasetJoin};
use fieldmark_node_core::series::{campaigns, feedback};
use fieldmark_protocol::task::Task;

use super::{Offer, Reading, file_of, own};
use crate::home::read_policy;
use crate::http::api::approvals::filing::{self, Outcome};
use crate::http::api::{models, preview, windows};
use crate::private_eval::{self, binding, tables};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// A join that has been checked, but not carried out.
pub(crate) struct JoinPlan {
    pub(crate) offer: Arc<Offer>,
    pub(crate) action: Action,
    pub(crate) reading: Reading,
}

/// What differs between the kinds.
pub(crate) enum Action {
    Challenge {
        request: Box<JoinChallenge>,
        /// Whether this node has no report for the window, sent or under way.
        is_new: bool,
    },
    Feedback(Box<SeriesJoin>),
    Campaign(campaigns::Enrolment),
}

/// The join of a feedback series.
pub(crate) struct SeriesJoin {
    pub(crate) source: Source,
    /// The terms, and what to expect of the windows.
    pub(crate) expected: EnrolledRelease,
    /// Whether to join even if no window would show a score.
    pub(crate) is_forced: bool,
}

/// What is reported to a feedback series.
pub(crate) enum Source {
    Traffic {
        joining: feedback::Joining,
        /// Stands for the requests in the terms of an approval.
        stand_in: Box<Dataset>,
        price: Box<Price>,
    },
    Dataset {
        join: DatasetJoin,
        /// Absent if it is not registered yet, or waits for a new release.
        due: Option<Box<Dataset>>,
    },
}

impl JoinPlan {
    /// For one window of a challenge, and with `epsilon_max` for the later ones.
    pub(crate) async fn challenge(
        handle: &NodeHandle,
        offer: Arc<Offer>,
        mut request: JoinChallenge,
        step: JoinStep,
    ) -> Result<Self, Failure> {
        let reading = Reading::start(step);
        request.label_map = match &request.scored {
            Some(scored) => scored.label_map.clone(),
            None => binding::join_map(handle, offer.task(), &request.dataset, &request.label_map)?,
        };
        let is_new = own(handle, &offer.window()?.task)?.is_none_or(|own| own.state == "failed");
        if is_new && request.scored.is_none() {
            check_file(handle, offer.task(), &request.dataset).await?;
        }
        let is_request = is_new && request.epsilon_max.is_none() && requires_approval(handle);
        if request.remote.is_some() && request.scored.is_none() && !is_request {
            return Err(Failure::invalid(
                "`remote` without `scored` only requests approval for one window, which does not apply here",
            ));
        }
        let request = Box::new(request);
        let action = Action::Challenge { request, is_new };
        Ok(Self {
            offer,
            action,
            reading,
        })
    }

    /// For every step of a campaign.
    pub(crate) async fn campaign(
        handle: &NodeHandle,
        offer: Arc<Offer>,
        request: JoinCampaign,
        step: JoinStep,
    ) -> Result<Self, Failure> {
        let (task, reading) = (offer.task(), Reading::start(step));
        private_eval::check_outputs(handle, task)?;
        let wish = campaigns::Enrolment {
            campaign: offer.id(),
            label_map: binding::join_map(handle, task, &request.dataset, &request.label_map)?,
            dataset: request.dataset,
            epsilon_max: request.epsilon_max,
            // A table campaign runs no model, so there is none to trust.
            mode: offer.table_campaign().map_or(request.mode, |_| Mode::Isolated),
            vendor_trust: request.vendor_trust,
        };
        let check = campaigns::Request::Check(wish.clone());
        handle.command(Command::Campaign(check)).await?;
        let is_new = campaigns::enrolment(&handle.store, &wish.campaign)?.is_none();
        if is_new && task.statistics.extra.contract.is_some() {
            check_file(handle, task, &wish.dataset).await?;
        }
        if let Some(view) = offer.table_campaign() {
            Box::pin(tables::prepare(
                handle,
                view,
                (&wish.dataset, &wish.label_map),
                true,
            ))
            .await?;
        }
        let action = Action::Campaign(wish);
        Ok(Self {
            offer,
            action,
            reading,
        })
    }

    /// Joins, or requests approval if the policy requires one.
    pub(crate) async fn carry_out(&mut self, handle: &NodeHandle) -> Result<Outcome<Reply>, Failure> {
        let command = self.command()?;
        let mut needs_approval = requires_approval(handle);
        let mut scored = None;
        match &mut self.action {
            Action::Challenge { request, is_new } => {
                needs_approval &= *is_new || request.epsilon_max.is_some();
                scored.clone_from(&request.scored);
            }
            Action::Feedback(series) => {
                self.reading
                    .apart(windows::add_run_time(handle, self.offer.task(), series))
                    .await?;
                windows::refuse_futile(series)?;
            }
            Action::Campaign(wish) => {
                if let Some(view) = self.offer.table_campaign() {
                    tables::prune(handle);
                    Box::pin(tables::prepare(
                        handle,
                        view,
                        (&wish.dataset, &wish.label_map),
                        false,
                    ))
                    .await?;
                }
            }
        }
        if needs_approval {
            let (terms, mut form) = Box::pin(self.draft(handle)).await?;
            form.preview.refused = None;
            let application = Box::new(Application { terms, form, scored });
            if let Some(pending) = filing::file(handle, application).await? {
                if self.offer.table_campaign().is_some() {
                    tables::prune(handle);
                }
                return Ok(Outcome::Pending(pending));
            }
        }
        if let Some(name) = self.isolated_dataset()
            && let Some(data) = file_of(handle, self.offer.task(), name)?
        {
            self.reading.pad(&data.declaration()).await;
        }
        Ok(Outcome::Done(handle.command(command).await?))
    }

    /// The dataset of a report that this join starts in isolated mode. In trusted mode, ε does not cover the time of a report.
    fn isolated_dataset(&self) -> Option<&str> {
        match (&self.action, self.source()) {
            (Action::Challenge { request, is_new }, _) if *is_new && request.scored.is_none() => {
                Some(&request.dataset)
            }
            (Action::Campaign(wish), _) if wish.mode == Mode::Isolated => Some(&wish.dataset),
            (_, Some(Source::Dataset { join, .. })) => Some(&join.dataset),
            _ => None,
        }
    }

    /// The terms that an approver accepts, and their consent form. Runs no model.
    pub(crate) async fn draft(&self, handle: &NodeHandle) -> Result<(ApprovalTerms, ConsentForm), Failure> {
        let shown = Box::pin(self.preview(handle)).await?;
        let data = match self.source() {
            Some(Source::Traffic { stand_in, .. }) => Dataset::clone(stand_in),
            _ => private_eval::find(handle, &shown.dataset)?,
        };
        let data = data.with_label_map(self.label_map());
        let price = shown.costs.as_ref();
        let terms = ApprovalTerms {
            kind: self.offer.kind,
            record: self.offer.id(),
            follows: self.epsilon_max().is_some() || self.source().is_some(),
            data: data.clone().into(),
            mode: shown.mode,
            isolation: shown.isolation,
            epsilon_max: self.epsilon_max(),
            source_budget: price.map(|price| [price.epsilon_limit, price.delta]),
            period: price.and_then(|price| price.period),
            traffic: match &self.action {
                Action::Feedback(series) => series.expected.traffic.clone(),
                _ => Vec::new(),
            },
            send_data_to: match &self.action {
                Action::Challenge { request, .. } => request.remote.clone().unwrap_or_default().hosts,
                _ => Vec::new(),
            },
            per_site: shown.per_site.is_some(),
            new_records: matches!(self.source(), Some(Source::Dataset { join, .. }) if join.has_new_records),
            new_budget: matches!(self.source(), Some(Source::Dataset { join, .. }) if join.has_new_budget),
            version_windows: self.version_windows(),
        };
        let form = filing::form(handle, &self.offer, data, shown, &self.scope()).await?;
        Ok((terms, form))
    }

    /// It reads the records, so a join that needs no approval does without it.
    async fn preview(&self, handle: &NodeHandle) -> Result<JoinPreview, Failure> {
        let mut shown;
        match &self.action {
            Action::Challenge { request, .. } => {
                let scored = request.scored.as_ref();
                let remote_level = request.remote.as_ref().map(|remote| remote.isolation);
                let own_level = scored.map(|scored| scored.isolation).or(remote_level);
                let mode = own_level.map_or(Mode::Isolated, |_| Mode::Trusted);
                let data = (request.dataset.as_str(), &request.label_map);
                shown = preview::for_join(handle, &self.offer, data, mode, self.reading.step()).await?;
                shown.isolation = own_level.unwrap_or(shown.isolation);
                shown.vendor_trust = scored.is_some_and(|scored| scored.vendor_trust);
            }
            Action::Campaign(wish) => {
                let data = (wish.dataset.as_str(), &wish.label_map);
                shown = preview::for_join(handle, &self.offer, data, wish.mode, self.reading.step()).await?;
                shown.vendor_trust = wish.vendor_trust;
            }
            Action::Feedback(series) => {
                shown = series.expected.preview.clone().ok_or_else(models::unexpected)?;
                if let Source::Traffic { price, .. } = &series.source {
                    shown.costs = Some(Price::clone(price));
                    shown.warnings.clone_from(&series.expected.warnings);
                }
                return Ok(shown);
            }
        }
        if let Some(limit) = self.epsilon_max() {
            exposure::allow_up_to(&mut shown, limit);
        }
        Ok(shown)
    }

    /// What the labels mean in this join.
    pub(crate) fn label_map(&self) -> &BTreeMap<String, String> {
        match &self.action {
            Action::Challenge { request, .. } => &request.label_map,
            Action::Campaign(wish) => &wish.label_map,
            Action::Feedback(series) => match &series.source {
                Source::Traffic { joining, .. } => &joining.label_map,
                Source::Dataset { join, .. } => &join.label_map,
            },
        }
    }

    fn source(&self) -> Option<&Source> {
        match &self.action {
            Action::Feedback(series) => Some(&series.source),
            _ => None,
        }
    }

    /// The limit on the total ε of all reports.
    fn epsilon_max(&self) -> Option<f64> {
        match (&self.action, self.source()) {
            (Action::Challenge { request, .. }, _) => request.epsilon_max,
            (Action::Campaign(wish), _) => Some(wish.epsilon_max),
            (_, Some(Source::Dataset { join, .. })) => Some(join.epsilon_max),
            _ => None,
        }
    }

    /// How many version windows it covers, if any.
    fn version_windows(&self) -> Option<u32> {
        match self.source()? {
            Source::Dataset { join, .. } => Some(join.version_windows).filter(|count| *count != 0),
            Source::Traffic { .. } => None,
        }
    }

    /// What an approval covers, and what the preview's ε pays for.
    fn scope(&self) -> String {
        if let Some(Source::Traffic { price, .. }) = self.source() {
            let unit = match price.per_person {
                true => "each window that a person enters",
                false => "all windows, because a record enters only one",
            };
            let follows = self.offer.task().follows_releases();
            let later = " Later windows may evaluate newer releases of these models, without a new approval.";
            return format!(
                "One report on served requests to each remaining window of the series. The ε shown is for {unit}.{}",
                if follows { later } else { "" }
            );
        }
        let Some(limit) = self.epsilon_max() else {
            return "One report, to this window only.".to_owned();
        };
        match self.action {
            Action::Challenge { .. } => format!(
                "One report to this window and to each later one on the same terms, up to ε = {limit} in total. The ε shown is for one \
                 window. Later windows may evaluate other models, without a new approval."
            ),
            Action::Feedback(_) => format!(
                "One report on the dataset to a window of the series, and one more whenever it measures newer releases of these models, without \
                 a new approval. The ε shown is for one report; all together cost up to ε = {limit}.{}",
                self.version_windows().map_or_else(String::new, |count| format!(
                    " Up to {count} of them may be sent as soon as a new version is published."
                ))
            ),
            Action::Campaign(_) => format!(
                "One report goes to each step of the campaign. The ε shown is for all steps; repeated rounds cost more, up to ε = {limit} in total."
            ),
        }
    }

    fn command(&self) -> Result<Command, Failure> {
        let task = self.offer.id();
        Ok(match &self.action {
            Action::Challenge { request, .. } => challenge_command(&self.offer, request)?,
            Action::Campaign(wish) => Command::Campaign(campaigns::Request::Join(wish.clone())),
            Action::Feedback(series) => Command::Series(match &series.source {
                Source::Traffic { joining, .. } => SeriesCommand::Enrol {
                    task,
                    joining: joining.clone(),
                },
                Source::Dataset { join, .. } => SeriesCommand::EnrolDataset {
                    task,
                    join: join.clone(),
                },
            }),
        })
    }
}

fn challenge_command(offer: &Offer, request: &JoinChallenge) -> Result<Command, Failure> {
    let task = offer.id();
    let dataset = request.dataset.clone();
    let label_map = request.label_map.clone();
    match (request.scored.clone(), request.epsilon_max) {
        (None, None) => Ok(Command::Series(SeriesCommand::Join {
            task,
            dataset,
            label_map,
        })),
        (None, Some(epsilon_max)) => Ok(Command::Consent(consent::Request::Give {
            challenge: offer.window()?.challenge.id,
            dataset,
            epsilon_max,
            label_map,
        })),
        (Some(_), Some(_)) => Err(Failure::invalid(
            "standing consent uses isolated mode; omit either scored or epsilon_max",
        )),
        (Some(scored), None) if scored.task == task => {
            Ok(Command::Series(SeriesCommand::JoinScored { dataset, scored }))
        }
        (Some(_), None) => {
            let message =
                "the window closed while the records were scored; nothing was charged, so join the next one";
            Err(CommandError::new("conflict", message).into())
        }
    }
}

/// Checks the file of a registered dataset. That takes a time that depends on its records, so it is done before anything is scheduled.
pub(crate) async fn check_file(handle: &NodeHandle, task: &Task, dataset: &str) -> Result<(), Failure> {
    if let Some(data) = file_of(handle, task, dataset)? {
        Box::pin(private_eval::file(handle, &data)).await?;
        private_eval::check_corpus(task, &data)?;
    }
    Ok(())
}

fn requires_approval(handle: &NodeHandle) -> bool {
    read_policy(handle.home.path()).requires_approval()
}
