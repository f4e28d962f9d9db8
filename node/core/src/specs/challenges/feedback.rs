//! A feedback series in a challenge's specification.

use fieldmark_fl::cast::to_u32;
use fieldmark_protocol::task::{FIELD_SLICE, PERIOD_MS, Recurrence, ScoreKind, SuppliedScore};

use super::{ChallengeSpec, Draft, FeedbackSpec, SpecError};

/// The metric of a series that reports users' ratings.
const RATING: &str = "rating";

/// How the window recurs, in a task, which checks the bounds.
pub(super) fn recurrence(spec: &FeedbackSpec) -> Recurrence {
    let rate_ppm = to_u32((spec.rate.clamp(0.0, 2.0) * 1e6).round());
    let delay = spec.label_delay.as_ref().and_then(|delay| delay.seconds());
    Recurrence {
        period_ms: spec.period_seconds.saturating_mul(1_000),
        windows: spec.windows,
        rate_ppm,
        label_delay_ms: delay.unwrap_or(0).saturating_mul(1_000),
        follows_releases: spec.follow_releases,
    }
}

/// The supplied score that stands for ratings, if the specification asks for them.
pub(super) fn ratings(spec: &ChallengeSpec) -> Option<SuppliedScore> {
    (spec.feedback.is_some() && spec.metric.as_deref() == Some(RATING)).then(|| SuppliedScore {
        worst_micro: 0,
        best_micro: 1_000_000,
        description: "Users' ratings of the served responses, from 0 (thumbs down, or 1 of 5) to 1 (thumbs up, or 5 of 5).".to_owned(),
    })
}

/// Whether it is a series that released nodes can report to.
pub(super) fn is_single(spec: &ChallengeSpec) -> bool {
    let is_plain = |series: &FeedbackSpec| series.label_delay.is_none() && !series.follow_releases;
    let is_field = matches!(spec.slice.as_slice(), [slice] if slice.name == FIELD_SLICE);
    spec.feedback.as_ref().is_some_and(is_plain)
        && is_field
        && spec.models.len() == 1
        && !Draft(spec).is_ranked()
}

/// Checks that a specification with `[feedback]` measures what production traffic can tell.
pub(super) fn check(spec: &ChallengeSpec) -> Result<(), SpecError> {
    let Some(series) = &spec.feedback else {
        return Ok(());
    };
    let is_delay = |seconds: u64| (1..=PERIOD_MS.1 / 1_000).contains(&seconds);
    let is_rated = ratings(spec).is_some();
    let is_preference = spec.metric.as_deref() == Some(ScoreKind::Preference.name());
    let (key, message) = if !series
        .label_delay
        .as_ref()
        .is_none_or(|delay| delay.seconds().is_some_and(is_delay))
    {
        (
            "feedback",
            "`label_delay` must be between 1 second and a year, such as \"90m\", \"12h\" or \"3d\"",
        )
    } else if spec.task.is_some() || spec.scoring.is_some() || is_preference {
        (
            "feedback",
            "a series is scored against labels, or by `metric = \"rating\"`; it takes no `task`, preferences or supplied scores",
        )
    } else if is_rated && (spec.models.len() != 1 || series.follow_releases) {
        (
            "models",
            "ratings belong to the response that was served, so a series of ratings has one model and follows no releases",
        )
    } else if !is_rated && Draft(spec).releases().count() != spec.models.len() {
        (
            "models",
            "stored requests are replayed on releases only; an external model needs `metric = \"rating\"`",
        )
    } else if spec
        .pin
        .iter()
        .any(|pin| !pin.digest.is_empty() || !pin.quantization.is_empty())
    {
        (
            "pin",
            "the weights behind served traffic cannot be checked, so a series pins none; remove [[pin]]",
        )
    } else {
        return Ok(());
    };
    super::scoring::invalid(key, message)
}
