//! One plan for every join: the request, the core command that it resolves to, and whether the node would carry that out.
//!
//! Building a plan charges nothing. The core repeats its own checks when it gets the command, and refuses one that lacks an approval.
//! Values in the data refuse a join only in the label check, which follows the plan.
//!
//! The order matters, because the operator's web server sees the fetch of its domain proof: a file's header is read before it, the
//! models are downloaded next, and the rest is read in time that [`Reading`] measures. No record of a dataset is read before [`JoinStage::Sample`].
//! A snapshot of traffic is written before all of that, because its time depends on requests that no declared size counts.

use std::sync::Arc;

use fieldmark_api::challenges::Mode;
use fieldmark_api::joins::{JoinRequest, JoinResponse, JoinSource, JoinStage};
use fieldmark_api::series::JoinKind;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_core::privacy::generations::{self, Renewal};
use fieldmark_node_core::series::join::resolve::resolve;
use fieldmark_node_core::series::join::{Join, Joined, Source, Target};
use fieldmark_node_core::series::{feedback, restore};
use fieldmark_protocol::machine::{Read, StoreError};

use super::{Offer, Reading, file, file_of, labels};
use crate::datasets::{fingerprint, has_media, reading};
use crate::home::read_policy;
use crate::http::api::approvals::filing::Outcome;
use crate::http::api::{models, preview};
use crate::http::{read, read_with};
use crate::private_eval::{self, binding, tables};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// A join that has been checked, but not carried out.
#[derive(Clone)]
pub(crate) struct JoinPlan {
    pub(crate) offer: Arc<Offer>,
    pub(crate) request: JoinRequest,
    pub(crate) join: Join,
    /// The reply to the command's dry run, or the first check that failed.
    pub(crate) verdict: Result<Joined, Failure>,
    /// False if this node has a report to the challenge's window, sent or under way, or has joined the campaign.
    pub(super) is_new: bool,
    /// Whether the dataset's file has changed and is refreshed before the join, so that nothing is known of its records.
    pub(crate) is_stale: bool,
    /// Whether the verdict is about the label map.
    pub(super) has_invalid_map: bool,
    pub(super) requires_approval: bool,
    pub(super) reading: Reading,
}

/// Builds the plan of a request, and shows it or carries it out.
pub(crate) async fn run(handle: &NodeHandle, request: JoinRequest) -> Result<Outcome<JoinResponse>, Failure> {
    let plan = Box::pin(JoinPlan::build(handle, request)).await?;
    if plan.request.stage == JoinStage::Join {
        return Box::pin(plan.carry_out(handle)).await;
    }
    let shown = match plan.request.stage {
        JoinStage::DryRun => Box::pin(plan.dry_run(handle)).await?,
        _ => Box::pin(plan.shown(handle)).await?,
    };
    Ok(Outcome::Done(JoinResponse::Planned(Box::new(shown))))
}

impl JoinPlan {
    /// Makes every check up to the request's stage. Fails only for an unknown series, a malformed request or a fault of the node.
    pub(crate) async fn build(handle: &NodeHandle, request: JoinRequest) -> Result<Self, Failure> {
        let offer = Offer::to_join(handle, request.kind, &request.series).await?;
        let mut plan = read_with(handle, move |node, _| Self::resolved(node, offer, request)).await?;
        let described = Box::pin(plan.describe_source(handle)).await;
        Box::pin(plan.open_media(handle)).await?;
        let missing = match plan.offer.key_error {
            None => Box::pin(plan.prepare_download(handle)).await?,
            Some(_) => Vec::new(),
        };
        if plan.request.stage >= JoinStage::Terms && plan.request.reading.is_none() {
            let operator = plan.offer.operator();
            read_with(handle, move |node, _| preview::fetch_proof(node, &operator)).await?;
        }
        Box::pin(labels::download(handle, missing)).await;
        plan.reading = Reading::start(plan.request.reading);
        // A key error voids the guarantee that the terms describe, so no other refusal may hide it.
        plan.verdict = match (plan.offer.key_error.clone(), described) {
            (Some(error), _) => Err(error.into()),
            (None, Err(failure)) => Err(failure),
            (None, Ok(())) => Box::pin(plan.check(handle)).await,
        };
        match plan.verdict {
            Err(failure) if failure.status.is_server_error() => Err(failure),
            _ => Ok(plan),
        }
    }

    /// The registered dataset whose records the join reads, unless it is about to be refreshed.
    pub(crate) fn registered(&self, store: &dyn Read) -> Result<Option<Dataset>, StoreError> {
        match &self.join.source {
            Source::Dataset(name) if !self.is_stale => file_of(store, self.offer.task(), name),
            _ => Ok(None),
        }
    }

    /// The plan before any check. It blocks.
    fn resolved(node: &NodeHandle, offer: Arc<Offer>, request: JoinRequest) -> Result<Self, Failure> {
        let join = resolve(&node.store, &request, &offer.offered(node)?)??;
        Ok(Self {
            is_new: offer.is_new(&node.store)?,
            verdict: Ok(Joined::Later),
            is_stale: false,
            has_invalid_map: false,
            requires_approval: read_policy(node.home.path()).requires_approval(),
            reading: Reading::start(request.reading),
            offer,
            request,
            join,
        })
    }

    /// Replaces the source by what the client registers or refreshes before it joins.
    async fn describe_source(&mut self, handle: &NodeHandle) -> Result<(), Failure> {
        if let JoinSource::File(described) = &self.request.source {
            let assumed = file::assumed(handle, &self.offer, &self.request, described).await?;
            self.join.source = Source::Assumed(Box::new(assumed));
            return Ok(());
        }
        let options = self.join.options.clone();
        let refreshes = self.request.kind == JoinKind::Feedback
            && self.request.stage < JoinStage::Join
            && options.states_new_records();
        let registered = self.registered(&handle.store)?;
        let Some(data) = registered.filter(|data| refreshes && fingerprint::has_new_version(data)) else {
            return Ok(());
        };
        self.is_stale = true;
        let renewal = Renewal {
            opens: options.new_budget,
            is_distinct: options.distinct_records,
            ..Renewal::default()
        };
        if renewal.opens && generations::next(&handle.store, &data.name, renewal)??.is_some() {
            self.join.source = Source::Renewal(data.name);
        }
        Ok(())
    }

    /// Decodes a dataset's images or recordings before anything that others see, because no padding covers them.
    async fn open_media(&self, handle: &NodeHandle) -> Result<(), Failure> {
        let is_due = self.request.stage == JoinStage::Join
            && self.request.reading.is_none()
            && self.is_new
            && self.join.mode == Mode::Isolated;
        let data = self.registered(&handle.store)?;
        if let Some(data) = data.filter(|data| is_due && has_media(data.path.as_ref(), &reading(data))) {
            // The plan's checks report a file that cannot be read.
            drop(Box::pin(private_eval::file(handle, &data)).await);
        }
        Ok(())
    }

    async fn check(&mut self, handle: &NodeHandle) -> Result<Joined, Failure> {
        let plan = Box::new(self.clone());
        read_with(handle, move |node, _| plan.check_statements(node)).await?;
        if let Source::Traffic(chosen) = &mut self.join.source {
            let offer = Arc::clone(&self.offer);
            let traffic = chosen.traffic.clone();
            chosen.lacks_persons = read(handle, move |store| {
                Ok(feedback::lacks_persons(store, offer.task(), traffic)?)
            })
            .await?;
        } else if !matches!(self.join.source, Source::Unchosen) && self.join.scored.is_none() {
            let name = self.join.dataset().to_owned();
            self.complete_map(handle, &name)?;
        }
        let reply = handle.command(self.join.clone().dry_run()).await?;
        let joined = reply.value::<Joined>().ok_or_else(models::unexpected)?;
        if let Joined::Traffic { enrolment, .. } = &joined {
            self.complete_map(handle, &enrolment.dataset)?;
            let offer = Arc::clone(&self.offer);
            let traffic = enrolment.traffic.clone();
            read_with(handle, move |node, _| {
                Ok(private_eval::replayable(node, offer.task(), &traffic)?)
            })
            .await?;
        }
        // The label check is charged now, even if the report is not.
        if self.data_to_check(&handle.store, &joined)?.is_some() {
            restore::reconciled(&handle.store)??;
        }
        Box::pin(self.check_dataset(handle, &joined)).await?;
        Ok(joined)
    }

    /// Completes the stated label map with that of an earlier join and with the models' own codes.
    fn complete_map(&mut self, handle: &NodeHandle, dataset: &str) -> Result<(), Failure> {
        let map = binding::join_map(handle, self.offer.task(), dataset, &self.request.label_map);
        self.has_invalid_map = map.is_err();
        self.join.label_map = map?;
        Ok(())
    }

    /// Checks a registered dataset. Checking its file takes a time that depends on the records, so it precedes any scheduling.
    async fn check_dataset(&self, handle: &NodeHandle, joined: &Joined) -> Result<(), Failure> {
        let (task, stage) = (self.offer.task(), self.request.stage);
        let Source::Dataset(name) = &self.join.source else {
            return Ok(());
        };
        // The core's dry run of a feedback series accepts any name.
        private_eval::find(handle, name)?;
        let is_due = match (self.join.target, joined) {
            (_, Joined::Dataset(next)) => !next.has_report(),
            (Target::Campaign(_), _) => {
                let extra = &task.statistics.extra;
                self.is_new && (extra.contract.is_some() || extra.structure().is_some())
            }
            _ => self.is_new,
        };
        if let Some(data) = self.registered(&handle.store)?.filter(|_| is_due) {
            let is_read_here = self.join.mode == Mode::Isolated || self.request.kind == JoinKind::Campaign;
            if stage >= JoinStage::DryRun && is_read_here {
                Box::pin(private_eval::file(handle, &data)).await?;
            }
            if stage >= JoinStage::Terms {
                private_eval::check_corpus(task, &data)?;
            }
        }
        if let Some(view) = self.offer.table_campaign().filter(|_| stage >= JoinStage::DryRun) {
            Box::pin(tables::prepare(
                handle,
                view,
                (name.as_str(), &self.join.label_map),
                true,
            ))
            .await?;
        }
        Ok(())
    }
}
