//! A feedback series in a challenge's specification.

use fieldmark_fl::cast::to_u32;
use fieldmark_protocol::task::{Extra, PERIOD_MS, Recurrence, ScoreKind, Statistic, SuppliedScore};

use super::scoring::invalid;
use super::{ChallengeSpec, Draft, FeedbackSpec, SpecError};

/// The metric of a series that reports users' ratings.
const RATING: &str = "rating";

/// How the window recurs, in a task, which checks the bounds.
pub(crate) fn recurrence(spec: &FeedbackSpec) -> Recurrence {
    let rate_ppm = to_u32((spec.rate.clamp(0.0, 2.0) * 1e6).round());
    let delay = spec.label_delay.as_ref().and_then(|delay| delay.seconds());
    Recurrence {
        period_ms: spec.period_seconds.saturating_mul(1_000),
        windows: spec.windows,
        rate_ppm,
        label_delay_ms: delay.unwrap_or(0).saturating_mul(1_000),
        follows_releases: spec.follow_releases,
        early_window: 0,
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

/// Adds the counts that a series needs.
pub(super) fn collect(spec: &ChallengeSpec, extra: &mut Extra) -> Result<(), SpecError> {
    let Some(series) = &spec.feedback else {
        return Ok(());
    };
    choose_labels(spec, series, extra)?;
    if series.history && (series.label_delay.is_some() || spec.per_site) {
        return invalid(
            "feedback",
            "`history` cannot be combined with `label_delay` or `per_site`; remove one of them",
        );
    }
    extra.starts_with_history = series.history;
    extra
        .collected
        .extend(series.score_logs.then_some(Statistic::Logged));
    // Means such as the failure rate divide by the number of labelled records.
    if extra.supplied.is_none() {
        extra.collected.insert(Statistic::Unlabelled);
    }
    Ok(())
}

/// Sets the default label and the label check.
fn choose_labels(spec: &ChallengeSpec, series: &FeedbackSpec, extra: &mut Extra) -> Result<(), SpecError> {
    let has_labels = extra.supplied.is_none() && extra.structure().is_none();
    let Some(label) = &series.default_label else {
        if series.check_labels == Some(true) && !has_labels {
            return invalid(
                "feedback",
                "`check_labels` needs models that predict a class or a number; remove it",
            );
        }
        extra.checks_labels = series.check_labels.unwrap_or(has_labels);
        return Ok(());
    };
    let problem = if !has_labels || extra.target_range.is_some() || spec.multi_label {
        "needs models that predict one class for each request".to_owned()
    } else if series.label_delay.is_none() {
        "needs a label delay, the time after which a request without a label gets it, such as 30d".to_owned()
    } else if series.check_labels == Some(true) || series.label_rate.is_some() {
        "gives every request a label, so a label check and a label rate do not apply; remove them".to_owned()
    } else if !extra.classes.contains(label) {
        format!("is not one of the classes ({})", extra.classes.join(", "))
    } else {
        extra.default_label = Some(label.clone());
        return Ok(());
    };
    invalid("feedback", format!("the default label '{label}' {problem}"))
}

/// Checks that a specification with `[feedback]` measures what production traffic can tell.
pub(super) fn check(spec: &ChallengeSpec) -> Result<(), SpecError> {
    if spec
        .statistics
        .iter()
        .any(|name| name == Statistic::Logged.name())
    {
        return invalid(
            "statistics",
            "'logged' is added by `score_logs = true` in [feedback]; remove it here",
        );
    }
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
    } else if !is_rated && !series.score_logs && Draft(spec).releases().count() != spec.models.len() {
        (
            "models",
            "stored requests are replayed on releases only; an external model needs `metric = \"rating\"`, or a series that scores logs (`score_logs = true`)",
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
        return check_logs(spec, series).and_then(|()| check_forecast(series));
    };
    invalid(key, message)
}

fn check_logs(spec: &ChallengeSpec, series: &FeedbackSpec) -> Result<(), SpecError> {
    let external = Draft(spec).external();
    if !series.score_logs {
        Ok(())
    } else if ratings(spec).is_some() {
        invalid(
            "feedback",
            "a series of ratings scores no predictions; remove `score_logs`",
        )
    } else if let Some(model) = external.iter().find(|model| !model.engine.is_empty()) {
        let (title, name) = (model.title(), &model.name);
        invalid(
            "models",
            format!(
                "requests cannot be replayed on {title}; measure its ratings, or write external:{name} to score its logged predictions"
            ),
        )
    } else if Draft(spec).keys().has_public_rows && external.len() == spec.models.len() {
        invalid(
            "public_rows",
            "only releases can be run on public rows, and this series has none",
        )
    } else {
        Ok(())
    }
}

fn check_forecast(series: &FeedbackSpec) -> Result<(), SpecError> {
    match series.label_rate.filter(|rate| !(*rate > 0.0 && *rate <= 1.0)) {
        Some(rate) => invalid(
            "feedback",
            format!("the label rate must be above 0 and at most 1, such as 0.05 for 5%; found {rate}"),
        ),
        None => Ok(()),
    }
}
