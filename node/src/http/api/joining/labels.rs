//! When a join checks its labels, and the download that this needs. The check itself is [`label_check`].
//!
//! Only a join and an explicit dry run check them. No preview before a consent does, or the owner would decline on a verdict without noise.

use fieldmark_api::challenges::Mode;
use fieldmark_api::joins::{JoinSource, JoinStage, PlannedJoin};
use fieldmark_api::releases::Pull;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::registry::blobs;
use fieldmark_node_core::series::consent;
use fieldmark_node_core::series::join::{Joined, Source, Target};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::campaign::NO_RELEASE;
use fieldmark_protocol::machine::{Read, StoreError};

use super::JoinPlan;
use crate::http::api::models::exchange;
use crate::http::extract::Json;
use crate::private_eval::label_check;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::support::lock;

impl JoinPlan {
    /// The plan of an explicit dry run, with what the label check would find.
    pub(super) async fn dry_run(&self, handle: &NodeHandle) -> Result<PlannedJoin, Failure> {
        let mut shown = Box::pin(self.shown(handle)).await?;
        let request = self.label_request(&handle.store)?;
        let Some(request) = request.filter(|_| shown.preview.refused.is_none()) else {
            return Ok(shown);
        };
        match Box::pin(check(handle, request)).await {
            Ok(outcome) => {
                shown.label_note = outcome.note;
                shown.label_warning = outcome.warning;
            }
            Err(error) => shown.label_note = Some(label_check::unchecked(&error.message)),
        }
        if let Some(expected) = &mut shown.expected {
            expected.label_note.clone_from(&shown.label_note);
            let warning = shown.label_warning.as_ref().map(ToString::to_string);
            expected.warnings.extend(warning);
        }
        Ok(shown)
    }

    /// The label check of a plan that is not refused, if it has one.
    pub(super) fn label_request(&self, store: &dyn Read) -> Result<Option<label_check::Request>, StoreError> {
        let Ok(joined) = &self.verdict else {
            return Ok(None);
        };
        let data = self.data_to_check(store, joined)?;
        Ok(data.map(|data| label_check::Request {
            record: self.offer.id(),
            data: data.with_label_map(&self.join.label_map),
            is_map_stated: self.join.options.label_map_stated,
            mode: self.join.mode,
            epsilon_max: self.join.limit,
            is_dry_run: self.request.stage < JoinStage::Join,
        }))
    }

    /// The dataset whose labels are checked: that of a join which starts a report, or consents with other data or another map.
    pub(super) fn data_to_check(
        &self,
        store: &dyn Read,
        joined: &Joined,
    ) -> Result<Option<Dataset>, StoreError> {
        let starts_report = match joined {
            Joined::Dataset(next) => !next.has_report(),
            _ => self.is_new,
        };
        // Only one window in trusted mode takes scores. Any other join has the node read the labels.
        let has_scores = self.join.options.supplied_scores
            && self.join.mode == Mode::Trusted
            && matches!(self.join.target, Target::Window(_));
        if has_scores || !(starts_report || self.changes_labels(store)?) {
            return Ok(None);
        }
        match (&self.request.source, &self.join.source) {
            (JoinSource::File(file), Source::Assumed(assumed)) if file.contents.is_some() => {
                Ok(Some(assumed.dataset.clone()))
            }
            _ => self.registered(store),
        }
    }

    /// Whether the join consents to later reports with labels that no consent in force covers.
    fn changes_labels(&self, store: &dyn Read) -> Result<bool, StoreError> {
        if matches!(self.join.target, Target::Window(_)) {
            return Ok(false);
        }
        Ok(
            consent::earlier_choice(store, &self.offer.id())?.is_none_or(|earlier| {
                !earlier.is_in_force
                    || earlier.choice.dataset.as_deref() != Some(self.join.dataset())
                    || earlier.choice.label_map != self.join.label_map
            }),
        )
    }

    /// The releases to download for the check of a join that the core would accept. A client that has begun to read downloads them
    /// itself.
    pub(super) async fn prepare_download(&self, handle: &NodeHandle) -> Result<Vec<RecordId>, Failure> {
        let task = self.offer.task();
        let mut missing = Vec::new();
        let may_download = self.request.stage == JoinStage::Join
            && self.request.reading.is_none()
            && self.offer.table_campaign().is_none()
            && label_check::applies(task)
            && !lock(&handle.counters.peers).is_empty();
        for id in task.statistics.releases.iter().filter(|_| may_download) {
            if *id != NO_RELEASE && !blobs::is_runnable(&handle.store, id)? {
                missing.push(*id);
            }
        }
        if missing.is_empty() {
            return Ok(missing);
        }
        let reply = handle.command(self.join.clone().dry_run()).await;
        let Some(joined) = reply.ok().and_then(|reply| reply.value::<Joined>()) else {
            return Ok(Vec::new());
        };
        let data = self.data_to_check(&handle.store, &joined)?;
        Ok(data.map_or_else(Vec::new, |_| missing))
    }
}

/// Downloads the files that run, for as long as that makes progress. A failure is no error, because the check then notes what it skipped.
pub(super) async fn download(handle: &NodeHandle, releases: Vec<RecordId>) {
    for release in releases {
        let pull = Json(Pull {
            release: release.to_string(),
            to_run: true,
            cache: true,
        });
        drop(Box::pin(exchange::pull(handle.clone(), pull)).await);
    }
}

/// Both steps without padding between them, because nothing that others see follows a dry run.
async fn check(
    handle: &NodeHandle,
    request: label_check::Request,
) -> Result<label_check::Outcome, CommandError> {
    let pending = Box::pin(label_check::count(handle, request)).await?;
    Box::pin(pending.decide(handle)).await
}
