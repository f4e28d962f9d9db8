//! Models that their authors submit to a series of windows: their state, a pure function of records, and the commands that sign
//! submissions and decisions.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::challenges::{SubmissionRow, SubmissionState as State, Submissions};
use fieldmark_ledger::catalogue::{self, Model, ReleaseView};
use fieldmark_ledger::series::{self, Window};
use fieldmark_ledger::submissions::{self, SubmissionView};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::submission::{Admission, Decision, Rule, Submission};
use fieldmark_protocol::task::TaskKind;
use fieldmark_protocol::{Kind, PublicKey, RecordId};
use fieldmark_results::Remedy;

use crate::aggregation::member;
use crate::kernel::author::{self, Signer};
use crate::kernel::context::{CommandResult, Context, invalid, not_found, or_refuse, refuse, refuse_with};
use crate::kernel::output::Reply;

/// Most submissions of one author to one window; the ledger reads no more.
const PER_AUTHOR_MAX: usize = 32;
const LEFT: &str = "it was withdrawn from an earlier window; only the operator can add it again";
const WITHDRAWN: &str = "its author withdrew the release";

/// What the local user asks for. `challenge` is any window of the series.
#[derive(Debug, Clone)]
pub enum Request {
    /// Submit a release of this identity.
    Submit { challenge: RecordId, release: RecordId },
    /// Accept or refuse a submitted release.
    Decide {
        challenge: RecordId,
        release: RecordId,
        accepted: bool,
        reason: String,
    },
}

/// The submissions to the series of a challenge; none if the challenge is not held.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn list(store: &dyn Read, challenge: &RecordId) -> Result<Submissions, StoreError> {
    let windows = series::windows(store, challenge)?;
    let latest = windows.last().map(|window| &window.challenge);
    let rule = latest.map_or_else(Rule::default, |latest| latest.challenge.submissions);
    let admits = Admission::ALL
        .into_iter()
        .find(|(value, _)| *value == rule.admits);
    Ok(Submissions {
        challenge: latest.map_or(*challenge, |latest| latest.id),
        name: (windows
            .first()
            .map(|first| first.challenge.challenge.name.clone()))
        .unwrap_or_default(),
        rule: admits.map(|(_, name)| name.to_owned()).unwrap_or_default(),
        models_per_author: rule.models_per_author,
        submissions: rows(store, &windows)?,
    })
}

/// Whether models can be submitted to the windows after this one.
fn takes_submissions(window: &Window) -> bool {
    match window.task.task.kind() {
        TaskKind::Challenge => true,
        TaskKind::Feedback(_) | TaskKind::Campaign(_) => false,
    }
}

/// The state of each release that was submitted to these windows.
pub(super) fn rows(store: &dyn Read, windows: &[Window]) -> Result<Vec<SubmissionRow>, StoreError> {
    let Some(latest) = windows.last().filter(|latest| takes_submissions(latest)) else {
        return Ok(Vec::new());
    };
    let submitted = submitted(store, windows)?;
    if submitted.is_empty() {
        return Ok(Vec::new());
    }
    let (mut entrants, mut rows) = (Entrants::new(store, windows, latest)?, Vec::new());
    for view in submitted {
        let release = view.release;
        let (state, reason, decided) = match (entrants.settled(&release), view.decision) {
            (Some((state, reason)), _) => (state, reason.to_owned(), false),
            (None, Some(decision)) if decision.accepted => (State::Accepted, decision.reason, true),
            (None, Some(decision)) => (State::Refused, decision.reason, true),
            (None, None) => {
                let (state, reason) = entrants.by_rule(store, &release)?;
                (state, reason, false)
            }
        };
        if state == State::Accepted {
            *entrants.per_author.entry(release.author).or_default() += 1;
        }
        rows.push(SubmissionRow {
            id: view.id,
            release: release.id,
            model: release.label(),
            author: release.author,
            author_name: release.author_name,
            submitted_at_ms: view.created_at_ms,
            state,
            reason,
            decided,
        });
    }
    Ok(rows)
}

/// One submission per release: the first one with a decision, or else the first. Submitting again cannot undo a refusal.
fn submitted(store: &dyn Read, windows: &[Window]) -> Result<Vec<SubmissionView>, StoreError> {
    let (mut found, mut places) = (Vec::<SubmissionView>::new(), BTreeMap::new());
    for window in windows {
        for view in submissions::to(store, &window.challenge)? {
            let place = *places.entry(view.release.id).or_insert(found.len());
            match found.get_mut(place) {
                None => found.push(view),
                Some(first) if first.decision.is_none() && view.decision.is_some() => *first = view,
                Some(_) => {}
            }
        }
    }
    Ok(found)
}

/// The models of a series, against which submissions are judged.
struct Entrants<'w> {
    latest: &'w Window,
    /// The known releases of the latest window.
    current: Vec<ReleaseView>,
    /// The releases of all windows.
    ever: BTreeSet<RecordId>,
    /// Models that had a release in an earlier window and have none in the latest.
    left: BTreeSet<Model>,
    /// Each author's releases in the latest window, plus accepted submissions.
    per_author: BTreeMap<PublicKey, u32>,
}

impl<'w> Entrants<'w> {
    fn new(store: &dyn Read, windows: &[Window], latest: &'w Window) -> Result<Self, StoreError> {
        let releases = windows
            .iter()
            .flat_map(|window| &window.task.task.statistics.releases);
        let ever: BTreeSet<RecordId> = releases.copied().collect();
        let (mut current, mut left, mut per_author) = (Vec::new(), BTreeSet::new(), BTreeMap::new());
        for id in &ever {
            match catalogue::release(store, id)? {
                Some(view) if latest.task.task.statistics.releases.contains(id) => current.push(view),
                other => left.extend(other.as_ref().map(ReleaseView::model)),
            }
        }
        for view in &current {
            left.remove(&view.model());
            *per_author.entry(view.author).or_default() += 1;
        }
        Ok(Self {
            latest,
            current,
            ever,
            left,
            per_author,
        })
    }

    /// The state of a release that neither a decision nor the rule can change.
    fn settled(&self, release: &ReleaseView) -> Option<(State, &'static str)> {
        if self.current.iter().any(|view| view.id == release.id) {
            Some((State::Entered, ""))
        } else if release.withdrawn.is_some() {
            Some((State::Refused, WITHDRAWN))
        } else {
            self.ever.contains(&release.id).then_some((State::Refused, LEFT))
        }
    }

    fn by_rule(&self, store: &dyn Read, view: &ReleaseView) -> Result<(State, String), StoreError> {
        let rule = self.latest.challenge.challenge.submissions;
        let is_admitted = match rule.admits {
            Admission::Manual => return Ok((State::Pending, String::new())),
            Admission::Eligible => {
                member::eligible(
                    store,
                    (&self.latest.task.id, &self.latest.task.task),
                    &view.author,
                )? == Some(true)
            }
            Admission::Anyone => true,
        };
        if !is_admitted {
            let reason =
                "rule submissions = \"eligible\": the author is not eligible to contribute to this challenge";
            return Ok((State::Refused, reason.to_owned()));
        }
        let (count, most) = (
            self.per_author.get(&view.author).copied().unwrap_or(0),
            rule.models_per_author,
        );
        if most > 0 && count >= most {
            let reason =
                format!("rule models_per_author = {most}: the author has {count} entered or accepted");
            return Ok((State::Refused, reason));
        }
        // Contributors may refuse a whole window because of one such model.
        let (release, extra) = (&view.release, &self.latest.task.task.statistics.extra);
        let obstacle = if release.restriction.is_some() {
            "the release is restricted"
        } else if release.runtime.is_code() {
            "the release runs its author's code"
        } else if !release.runtime.is_private() {
            "its runtime is not supported in private tasks"
        } else if extra.structure().is_none()
            && !self
                .current
                .iter()
                .any(|other| other.release.labels == release.labels)
        {
            "its labels match those of no entered model"
        } else if !super::ranking::suits(extra, release) {
            match extra.structure() {
                Some(_) => "it is not the kind of model that the metric needs",
                None => "it lacks the scores or probabilities that the metric needs",
            }
        } else if self.left.contains(&view.model()) {
            "another version of it was withdrawn from an earlier window"
        } else {
            return Ok((State::Accepted, String::new()));
        };
        Ok((
            State::Pending,
            format!("needs the operator's decision: {obstacle}"),
        ))
    }
}

/// Signs a submission or a decision, unless the same one stands already.
pub(crate) fn request(ctx: &mut Context<'_>, request: Request) -> CommandResult {
    let (Request::Submit { challenge, release }
    | Request::Decide {
        challenge, release, ..
    }) = request;
    let windows = series::windows(&ctx.view, &challenge)?;
    let Some(latest) = windows.last() else {
        return not_found("challenge", challenge.short());
    };
    let Some(release) = catalogue::release(&ctx.view, &release)? else {
        return not_found("release", release.short());
    };
    let (name, model) = (&latest.challenge.challenge.name, release.label());
    if !takes_submissions(latest) {
        let message =
            format!("'{name}' belongs to a feedback series or a campaign, which takes no submissions");
        return refuse("refused", message);
    }
    match Entrants::new(&ctx.view, &windows, latest)?.settled(&release) {
        Some((State::Entered, _)) => {
            let message = format!(
                "{model} is already entered in '{name}'; it stays until the operator withdraws it from a later window"
            );
            return refuse("conflict", message);
        }
        Some((_, why)) => return refuse("refused", format!("{model} cannot enter '{name}': {why}")),
        None => {}
    }
    let before = submitted(&ctx.view, &windows)?
        .into_iter()
        .find(|view| view.release.id == release.id);
    match (request, before) {
        (Request::Submit { .. }, _) if release.author != ctx.identity() => {
            let author = release.author.short();
            refuse(
                "refused",
                format!("{model} was published by {author}; only its author can submit it"),
            )
        }
        (Request::Submit { .. }, Some(before)) => Ok(Ok(Reply::Recorded(vec![before.id]))),
        (Request::Submit { .. }, None) => submit(ctx, latest, release.id),
        (Request::Decide { .. }, _) if latest.challenge.author != ctx.identity() => {
            let operator = latest.challenge.author.short();
            refuse(
                "refused",
                format!("'{name}' was created by {operator}; only its operator can decide on submissions"),
            )
        }
        (Request::Decide { .. }, None) => refuse_with(
            "not-found",
            format!("{model} has not been submitted to '{name}'"),
            Remedy::SeeSubmissions {
                challenge: name.to_string(),
            },
        ),
        (Request::Decide { accepted, reason, .. }, Some(before)) => decide(ctx, &before, accepted, reason),
    }
}

fn submit(ctx: &mut Context<'_>, latest: &Window, release: RecordId) -> CommandResult {
    let all = submissions::to(&ctx.view, &latest.challenge)?;
    if all
        .iter()
        .filter(|view| view.release.author == ctx.identity())
        .count()
        >= PER_AUTHOR_MAX
    {
        let message = format!(
            "an author can submit at most {PER_AUTHOR_MAX} models per window; wait for the next window"
        );
        return refuse("refused", message);
    }
    let challenge = latest.challenge.id;
    let payload = Submission { challenge, release }.encode();
    author::append(ctx, Signer::Identity, Kind::Submission, payload).map(author::recorded)
}

fn decide(ctx: &mut Context<'_>, view: &SubmissionView, accepted: bool, reason: String) -> CommandResult {
    if !accepted && reason.trim().is_empty() {
        return refuse_with("invalid", "a refusal needs a public reason", Remedy::GiveReason);
    }
    let decision = Decision {
        submission: view.id,
        accepted,
        reason,
    };
    or_refuse!(Decision::decode(&decision.encode()).map_err(invalid));
    if view.decision.as_ref() == Some(&decision) {
        return Ok(Ok(Reply::Recorded(Vec::new())));
    }
    author::append(ctx, Signer::Identity, Kind::SubmissionDecision, decision.encode()).map(author::recorded)
}

#[cfg(test)]
mod tests;
