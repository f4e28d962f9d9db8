//! Which labels of a model count, and which results they do not identify.

use fieldmark_api::traffic::Labelling;
use fieldmark_fl::selection::Cause;
use fieldmark_node_core::served::labelling::{self, LabelScope};
use fieldmark_node_core::served::selection::CheckedLabels;
use fieldmark_pages::period_start;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::CommandError;
use fieldmark_results::traffic::ServedModel;

use crate::services::failure::Failure;

/// The most classes that an error lists.
const LISTED_MAX: usize = 10;

/// The statement of a request's two options.
pub(crate) fn stated(
    default_label: Option<String>,
    wait_seconds: Option<u64>,
) -> Result<Option<Labelling>, CommandError> {
    if default_label.is_some() && wait_seconds.is_none() {
        return Err(CommandError::usage(
            "--default-label requires --label-wait, the time after which no label arrives",
        ));
    }
    Ok(wait_seconds.map(|wait_seconds| Labelling {
        default_label,
        wait_seconds,
    }))
}

/// The class that a default label means to a model.
pub(crate) fn default_class(
    model: &ServedModel,
    labelling: &Labelling,
) -> Result<Option<String>, CommandError> {
    let Some(label) = &labelling.default_label else {
        return Ok(None);
    };
    let title = model.title();
    if !model.output.is_text() || model.labels.is_empty() {
        return Err(CommandError::usage(format!(
            "--default-label applies only to a classifier, which {title} is not; use --label-wait alone"
        )));
    }
    let matched = super::matching_class(label.trim(), &model.labels, "", true).ok_or_else(|| {
        let classes = Vec::from_iter(model.labels.iter().take(LISTED_MAX).map(String::as_str));
        CommandError::usage(format!(
            "--default-label '{label}' is not a class of {title}; its classes include {}",
            classes.join(", ")
        ))
    })?;
    Ok(Some(matched.class))
}

/// The labels of one model version that count.
#[derive(Debug, Clone, Default)]
pub(crate) struct Labels {
    pub(crate) scope: LabelScope,
    /// The statement that applies, with the model's spelling of the class.
    pub(crate) labelling: Option<Labelling>,
    /// What the statement leaves out and adds.
    pub(crate) notes: Vec<String>,
}

impl Labels {
    /// Under a statement, or else the saved one.
    pub(crate) fn new(
        store: &dyn Read,
        model: &ServedModel,
        stated: Option<&Labelling>,
        now_ms: u64,
    ) -> Result<Self, Failure> {
        Ok(match stated {
            Some(stated) => Self::under(
                store,
                model,
                (default_class(model, stated)?, stated.wait_seconds),
                now_ms,
            )?,
            None => Self::saved(store, model, now_ms)?,
        })
    }

    /// Under the saved statement. A version that lacks its class only waits.
    pub(crate) fn saved(store: &dyn Read, model: &ServedModel, now_ms: u64) -> Result<Self, StoreError> {
        let Some(saved) = labelling::saved(store, &model.name)? else {
            return Ok(Self::default());
        };
        let class = default_class(model, &saved);
        let ignored = class
            .as_ref()
            .err()
            .map(|error| format!("the saved default label is not used: {}", error.message));
        let mut labels = Self::under(
            store,
            model,
            (class.unwrap_or_default(), saved.wait_seconds),
            now_ms,
        )?;
        labels.notes.extend(ignored);
        Ok(labels)
    }

    fn under(
        store: &dyn Read,
        model: &ServedModel,
        (default_label, wait_seconds): (Option<String>, u64),
        now_ms: u64,
    ) -> Result<Self, StoreError> {
        let until_ms = now_ms.saturating_sub(wait_seconds.saturating_mul(1_000));
        let scope = LabelScope::new(store, &model.id, until_ms, default_label.clone())?;
        let (from_ms, time) = (scope.span_ms().start, |at_ms| period_start(at_ms, 60));
        let default = default_label
            .as_ref()
            .map(|class| format!("; those without a label count as '{class}'"));
        let mut notes = vec![format!(
            "only requests from before {} UTC are scored (--label-wait){}",
            time(until_ms),
            default.unwrap_or_default()
        )];
        notes.extend((from_ms > 0).then(|| {
            format!(
                "requests from before {} UTC are not scored, because some of them were evicted; raise serving.days and \
                 serving.bytes_max to keep requests for longer than --label-wait",
                time(from_ms)
            )
        }));
        let labelling = Some(Labelling {
            default_label,
            wait_seconds,
        });
        Ok(Self {
            scope,
            labelling,
            notes,
        })
    }

    /// Checks the labels of the requests since a time. The finding includes its fix.
    pub(crate) fn check(
        &self,
        store: &dyn Read,
        model: &ServedModel,
        since_ms: u64,
    ) -> Result<CheckedLabels, StoreError> {
        const WAIT: &str = "If labels are still arriving, leave out recent requests with --label-wait DURATION. Otherwise, label requests at random";
        let mut check = CheckedLabels::new(store, model, &self.scope, since_ms)?;
        let fix = match check.verdict.cause {
            _ if check.has_lost_labels => "Import them again with corrected ids, or log their predictions",
            _ if self.scope.default_class().is_some() => {
                "Import labels for those requests, or label requests at random and use no default label"
            }
            // Requests that nobody has reviewed have no known class.
            Some(cause) if model.labels.is_empty() || cause == Cause::Delay || cause.is_confined() => WAIT,
            _ => &format!(
                "If every request without a label has the same class, state it with --default-label CLASS --label-wait DURATION. {WAIT}"
            ),
        };
        check.finding = check.finding.map(|finding| format!("{finding}. {fix}"));
        check.sample.notes.extend(self.notes.iter().cloned());
        Ok(check)
    }
}
