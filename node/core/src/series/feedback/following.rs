//! Series that follow releases: which new releases enter the next window, and the contributor's check that nothing else does.

use std::collections::BTreeSet;

use fieldmark_fl::schema::Schema;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::tasks;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{METRIC_VERSION, RELEASES_MAX, Task};

use crate::aggregation::params;
use crate::kernel::context::Checked;
use crate::kernel::output::CommandError;
use crate::series::consent;
use crate::specs::challenges::{edges, ranking};

/// The most new releases of one model that enter a window.
const NEW_MAX: usize = 2;

/// Whether a release can take the place of another: it is the same model, reads and predicts the same things, and is
/// restricted only if the other is.
fn succeeds(new: &ReleaseView, old: &ReleaseView) -> bool {
    let (ours, theirs) = (&new.release, &old.release);
    new.model() == old.model()
        && (ours.restriction.is_none() || theirs.restriction.is_some())
        && (&ours.runtime, &ours.inputs, &ours.labels) == (&theirs.runtime, &theirs.inputs, &theirs.labels)
}

fn views(store: &dyn Read, ids: &[RecordId]) -> Result<Vec<ReleaseView>, StoreError> {
    ids.iter()
        .filter_map(|id| catalogue::release(store, id).transpose())
        .collect()
}

/// The task with the new releases of its models. Each such model keeps its previously newest release beside them, so that the
/// two are compared on the same requests. The task stays as it is if it cannot hold them.
pub(crate) fn with_new_releases(store: &dyn Read, task: Task) -> Result<Task, StoreError> {
    let entered = views(store, &task.statistics.releases)?;
    let mut releases = task.statistics.releases.clone();
    for model in entered.iter().map(ReleaseView::model).collect::<BTreeSet<_>>() {
        // Newest first.
        let all = catalogue::of_model(store, &model)?;
        let is_original = |view: &&ReleaseView| view.variant_of(&all).is_none();
        let is_entered = |view: &&ReleaseView| task.statistics.releases.contains(&view.id);
        let Some(newest) = all.iter().filter(is_original).find(is_entered) else {
            continue;
        };
        let newer = all
            .iter()
            .take_while(|view| view.id != newest.id)
            .filter(is_original);
        let newer = newer.filter(|view| view.withdrawn.is_none() && succeeds(view, newest));
        // A release without the scores that the metric needs would make every contributor refuse the window.
        let newer = newer.filter(|view| ranking::suits(&task.statistics.extra, &view.release));
        // A series keeps its version, and nodes of an earlier one would ignore the release's threshold.
        let newer =
            newer.filter(|view| task.version >= METRIC_VERSION || !view.release.decision.changes_results());
        let newer: Vec<RecordId> = newer.take(NEW_MAX).map(|view| view.id).collect();
        if !newer.is_empty() {
            let is_older =
                |id: &RecordId| *id != newest.id && all.iter().filter(is_original).any(|view| view.id == *id);
            releases.retain(|id| !is_older(id));
            releases.extend(newer.iter().rev());
        }
    }
    if releases == task.statistics.releases || releases.len() > RELEASES_MAX {
        return Ok(task);
    }
    let mut next = task.clone();
    next.statistics.releases = releases;
    edges::inherit(store, &task.statistics, &mut next.statistics)?;
    let privacy = Schema::new(&params::schema_params(&next))
        .ok()
        .and_then(|schema| {
            let promised = (task.privacy.epsilon(), task.privacy.delta());
            params::promise_for(
                &next.statistics.extra,
                promised,
                params::sensitivity_squared(&next, &schema),
            )
            .ok()
        });
    let next = privacy.map(|privacy| Task { privacy, ..next });
    Ok(next
        .filter(|next| next.check().is_ok() && params::check(next).is_ok())
        .unwrap_or(task))
}

/// Checks that a window measures only the releases that the owner agreed to, or their successors. Its releases must be known.
pub(crate) fn agreed(store: &dyn Read, view: &tasks::TaskView) -> Checked<()> {
    let consent =
        consent::of_task(store, &view.id)?.filter(|one| one.enrolment().is_some() || one.reports_dataset());
    let joined = consent.map(|one| one.terms_of(view.task.window));
    let Some(joined) = joined.map(|id| tasks::task(store, &id)).transpose()?.flatten() else {
        return Ok(Ok(()));
    };
    let agreed = views(store, &joined.task.statistics.releases)?;
    let measured = views(store, &view.task.statistics.releases)?;
    let stranger = measured
        .iter()
        .find(|new| !agreed.iter().any(|old| succeeds(new, old)));
    Ok(stranger.map_or(Ok(()), |stranger| {
        let message = format!(
            "the window measures {}, which is not a new release of a model that you agreed to; join the series again to accept it",
            stranger.label()
        );
        Err(CommandError::new("refused", message))
    }))
}
