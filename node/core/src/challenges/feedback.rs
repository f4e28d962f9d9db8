//! A feedback window in a challenge's specification: one model, in real use, again and again.

use fieldmark_protocol::task::Recurrence;

use super::{ChallengeSpec, FeedbackSpec, SpecError};
use crate::feedback::FIELD_SLICE;

/// How the window comes again, in a task, which checks the bounds.
pub(super) fn recurrence(spec: &FeedbackSpec) -> Recurrence {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "clamped to 0 to 2000000; what is no number becomes 0, which the task refuses"
    )]
    let rate_ppm = (spec.rate.clamp(0.0, 2.0) * 1e6).round() as u32;
    Recurrence {
        period_ms: spec.period_seconds.saturating_mul(1_000),
        windows: spec.windows,
        rate_ppm,
    }
}

/// Whether a specification with `[feedback]` is about one model in its one field slice.
pub(super) fn check(spec: &ChallengeSpec) -> Result<(), SpecError> {
    let field = matches!(spec.slice.as_slice(), [slice] if slice.name == FIELD_SLICE);
    if spec.feedback.is_some()
        && (spec.models.len() != 1 || !field || spec.task.is_some() || spec.scoring.is_some())
    {
        return Err(SpecError::Feedback);
    }
    Ok(())
}
