//! Series that follow releases: which new releases enter the next window, and the contributor's check that nothing else does.

use std::collections::BTreeSet;

use fieldmark_fl::schema::Schema;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::tasks;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{RELEASES_MAX, Task};

use crate::aggregation::params;
use crate::kernel::context::Checked;
use crate::kernel::output::CommandError;
use crate::series::consent;
use crate::specs::challenges::{edges, ranking};

/// The most new releases of one model that enter a window.
const NEW_MAX: usize = 2;

/// Whether a release can take the place of another in a series: it is the same model, reads and predicts the same things,
/// and is restricted only if the other is.
fn succeeds(new: &ReleaseView, old: &ReleaseView) -> bool {
    let (ours, theirs) = (&new.release, &old.release);
    let inputs = |release: &Release| {
        let mut inputs = release.inputs.clone();
        // Requests are converted between float widths.
        for input in &mut inputs {
            if input.datatype == "FP64" {
                "FP32".clone_into(&mut input.datatype);
            }
        }
        inputs
    };
    new.model() == old.model()
        && (ours.restriction.is_none() || theirs.restriction.is_some())
        && (&ours.runtime, inputs(ours), &ours.labels) == (&theirs.runtime, inputs(theirs), &theirs.labels)
}

fn views(store: &dyn Read, ids: &[RecordId]) -> Result<Vec<ReleaseView>, StoreError> {
    ids.iter()
        .filter_map(|id| catalogue::release(store, id).transpose())
        .collect()
}

/// The versions of one of a task's models, without their variants.
pub(super) struct Versions {
    /// The newest one in the task.
    pub(super) entered: ReleaseView,
    /// Those after it that the series can measure, newest first.
    pub(super) newer: Vec<ReleaseView>,
    /// Those before it.
    pub(super) older: Vec<ReleaseView>,
}

/// Whether a task's series can measure a release in the place of one that it has entered.
pub(super) fn can_follow(task: &Task, view: &ReleaseView, entered: &ReleaseView) -> bool {
    view.withdrawn.is_none()
        && succeeds(view, entered)
        // A release without the scores that the metric needs would make every contributor refuse the window.
        && ranking::suits(&task.statistics.extra, &view.release)
}

/// The versions of each model that has a newer one than the task measures.
pub(super) fn updated_models(store: &dyn Read, task: &Task) -> Result<Vec<Versions>, StoreError> {
    let releases = &task.statistics.releases;
    let mut found = Vec::new();
    for model in BTreeSet::from_iter(views(store, releases)?.iter().map(ReleaseView::model)) {
        // Newest first.
        let all = catalogue::of_model(store, &model)?;
        let mut newer = Vec::from_iter(all.iter().filter(|view| view.variant_of(&all).is_none()).cloned());
        let Some(at) = newer.iter().position(|view| releases.contains(&view.id)) else {
            continue;
        };
        let older = newer.split_off(at + 1);
        let entered = newer.remove(at);
        newer.retain(|view| can_follow(task, view, &entered));
        if !newer.is_empty() {
            found.push(Versions {
                entered,
                newer,
                older,
            });
        }
    }
    Ok(found)
}

/// The task with the new releases of its models. Each such model keeps its previously newest release beside them, so that the
/// two are compared on the same requests. The task stays as it is if it cannot hold them.
pub(crate) fn with_new_releases(store: &dyn Read, task: Task) -> Result<Task, StoreError> {
    let updated = updated_models(store, &task)?;
    for new_max in (1..=NEW_MAX).rev() {
        let mut releases = task.statistics.releases.clone();
        for Versions { newer, older, .. } in &updated {
            releases.retain(|id| older.iter().all(|view| view.id != *id));
            releases.extend(newer.iter().take(new_max).rev().map(|view| view.id));
        }
        if releases != task.statistics.releases
            && releases.len() <= RELEASES_MAX
            && let Some(next) = with_releases(store, &task, releases)?
        {
            return Ok(next);
        }
    }
    Ok(task)
}

/// The task with other releases, and the noise that keeps its promise; `None` if it cannot hold them.
pub(super) fn with_releases(
    store: &dyn Read,
    task: &Task,
    releases: Vec<RecordId>,
) -> Result<Option<Task>, StoreError> {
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
    Ok(next.filter(|next| next.check().is_ok() && params::check(next).is_ok()))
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
