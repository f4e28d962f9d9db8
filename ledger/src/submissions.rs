//! Submissions of models to a challenge, with the operator's decisions.

use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::submission::Decision;
use fieldmark_protocol::{PublicKey, RecordId};

use crate::catalogue::{self, ReleaseView};
use crate::effect::Effects;
use crate::index::{self, Index};
use crate::payload::Body;
use crate::tasks::ChallengeView;

/// Most authors whose submissions to one window are read.
const AUTHORS_MAX: usize = 1024;
/// Most submissions of one author to one window that are read, so that nobody crowds others out.
const PER_AUTHOR_MAX: usize = 32;

/// A submission by a release's author.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubmissionView {
    /// The Submission record.
    pub id: RecordId,
    pub release: ReleaseView,
    /// The author's clock.
    pub created_at_ms: u64,
    /// The operator's latest decision.
    pub decision: Option<Decision>,
}

/// The submissions that name a window, by author and then in the order in which they were made.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn to(store: &dyn Read, window: &ChallengeView) -> Result<Vec<SubmissionView>, StoreError> {
    let (effects, challenge, mut found) = (Effects::new(store), window.id.as_bytes(), Vec::new());
    for author in index::groups(store, Index::Submissions, &[challenge], &[], AUTHORS_MAX)? {
        for hit in index::hits(
            store,
            Index::Submissions,
            &[challenge, author.as_bytes()],
            PER_AUTHOR_MAX,
        )? {
            let id = hit.id()?;
            let Some((record, _)) = effects.held(&id)?.filter(|(_, effect)| effect.counts()) else {
                continue;
            };
            let Some(Body::Submission(submission)) = Body::of(&record) else {
                continue;
            };
            if let Some(release) =
                catalogue::release(store, &submission.release)?.filter(|view| view.author == author)
            {
                found.push(SubmissionView {
                    id,
                    release,
                    created_at_ms: record.header().created_at_ms,
                    decision: decision(&effects, &id, &window.author)?,
                });
            }
        }
    }
    Ok(found)
}

fn decision(
    effects: &Effects<'_>,
    submission: &RecordId,
    operator: &PublicKey,
) -> Result<Option<Decision>, StoreError> {
    let hits = index::all(
        effects.store(),
        Index::Decisions,
        &[submission.as_bytes(), operator.as_bytes()],
    )?;
    for hit in hits.iter().rev() {
        let held = effects.held(&hit.id()?)?.filter(|(_, effect)| effect.counts());
        if let Some(Body::Decision(decision)) = held.and_then(|(record, _)| Body::of(&record)) {
            return Ok(Some(decision));
        }
    }
    Ok(None)
}
