//! The terms of a feedback series on one screen: who asks, what leaves, who could read it, the cost, and until when.

use fieldmark_api::budgets::format_epsilon;
use fieldmark_api::challenges::{JoinPreview, Mode};
use fieldmark_api::feedback::{DatasetPlan, EnrolledRelease};
use fieldmark_node_core::privacy::budgets::EPSILON_DEFAULT;
use fieldmark_node_core::series::feedback::{IMPROVEMENT_EPSILON, VERSION_WINDOWS_DEFAULT, loop_budget};
use fieldmark_protocol::task::Task;

use crate::args::feedback::JoinWindows;
use crate::commands::invite::quoted;
use crate::commands::preview;
use crate::text;

/// Most characters of the operator's words, which a dry run's JSON has in full.
const STATEMENT_MAX: usize = 400;

/// What a node has found of joining a series.
pub(super) struct Terms<'a> {
    pub(super) task: &'a Task,
    pub(super) args: &'a JoinWindows,
    pub(super) enrolled: &'a EnrolledRelease,
}

impl Terms<'_> {
    pub(super) fn text(&self) -> String {
        let mut rows = vec![("series", self.task.name.clone())];
        rows.extend(self.request());
        if let Some(found) = &self.enrolled.preview {
            rows.extend([
                ("data", self.data(found)),
                ("models", models(found)),
                ("mode", self.mode()),
            ]);
            let conditions = found.leaves.conditions.as_deref().map(text::plain);
            rows.extend(
                conditions.map(|names| ("what is tested", format!("the score overall, and by {names}"))),
            );
            rows.extend([
                ("what leaves", leaves(found)),
                ("who can read it", readers(found)),
                (
                    "who takes part",
                    preview::eligible(&found.eligibility, &found.eligible),
                ),
                ("not protected", unprotected(found)),
                ("cost", self.cost(found)),
                ("budget", self.budget(found)),
            ]);
        }
        rows.extend(self.versions());
        rows.push(("until", self.until()));
        rows.push(("all terms", "repeat the command with --dry-run".to_owned()));
        text::fields(&rows)
    }

    /// Who asks, in their own words. A node of an earlier version does not send that.
    pub(super) fn request(&self) -> Vec<(&'static str, String)> {
        let Some(request) = &self.enrolled.request else {
            return Vec::new();
        };
        let stated = |words: &Option<String>| {
            words.as_ref().map_or_else(
                || "not stated".to_owned(),
                |words| format!("“{}”", text::cut(words, STATEMENT_MAX)),
            )
        };
        let operator = text::named(request.operator.name.as_deref(), &request.operator.identity);
        let domain = self
            .enrolled
            .preview
            .as_ref()
            .and_then(|found| found.operator_domain.as_ref());
        let domain = domain.map_or_else(|| "no verified domain".to_owned(), ToString::to_string);
        vec![
            ("who asks", format!("{operator}, {domain}")),
            ("purpose", stated(&request.purpose)),
            ("contact", stated(&request.contact)),
        ]
    }

    /// What a dataset does for new versions, and the budget that it needs if it also trains one.
    pub(super) fn versions(&self) -> Vec<(&'static str, String)> {
        let count = self.args.version_windows.unwrap_or(VERSION_WINDOWS_DEFAULT);
        let needed = loop_budget(self.task.privacy.epsilon(), self.task.privacy.delta(), count);
        let Some(needed) = needed.filter(|_| self.args.dataset.is_some() && self.task.has_version_windows())
        else {
            return Vec::new();
        };
        let price = self
            .enrolled
            .preview
            .as_ref()
            .and_then(|found| found.costs.as_ref());
        let advice = match price.map(|price| price.epsilon_limit) {
            Some(limit) if limit < needed => {
                format!("; this dataset's is fixed at {limit}, so it can join only a cheaper campaign")
            }
            None if self.args.epsilon.unwrap_or(EPSILON_DEFAULT) < needed => {
                format!(
                    "; to allow that, pass --budget {needed} now, because a dataset's budget cannot be raised"
                )
            }
            _ => String::new(),
        };
        vec![
            (
                "new versions",
                format!(
                    "up to {count} scored at once beside the parent (--version-windows); others in the next window"
                ),
            ),
            (
                "with a campaign",
                format!(
                    "these reports and a campaign at ε = {IMPROVEMENT_EPSILON} need a budget of ε = {needed}{advice}"
                ),
            ),
        ]
    }

    pub(super) fn mode(&self) -> String {
        match self.enrolled.mode {
            Mode::Trusted if !self.args.trust_models => {
                "trusted, because you trust the vendors of these models (see `fieldmark trust list`)".to_owned()
            }
            Mode::Trusted => "trusted: privacy assumes that the models score each record by itself".to_owned(),
            Mode::Isolated if self.enrolled.preview.as_ref().is_some_and(|found| !preview::are_confined(found)) => {
                "isolated, but the sandbox of this machine does not confine these models, so privacy assumes that they are honest".to_owned()
            }
            Mode::Isolated => "isolated".to_owned(),
        }
    }

    pub(super) fn until(&self) -> String {
        let end = self
            .enrolled
            .request
            .as_ref()
            .map(|request| format!("the series ends {}, or ", text::when(request.until_ms)));
        format!(
            "{}you run `fieldmark feedback leave {}`",
            text::optional(end),
            quoted(&self.task.name)
        )
    }

    fn unit(&self, found: &JoinPreview) -> &'static str {
        match &self.args.dataset {
            _ if found.per_person => "person",
            Some(_) if self.args.registration.reading.person.is_some() => "person",
            Some(_) => "record",
            None => "request",
        }
    }

    fn data(&self, found: &JoinPreview) -> String {
        let (most, unit) = (self.task.statistics.records_max, self.unit(found));
        match &self.args.dataset {
            Some(dataset) if unit == "record" => {
                format!("up to {most} records of {dataset}; if a person has several, pass --person COLUMN")
            }
            Some(dataset) => format!("one record each of up to {most} persons of {dataset}"),
            None => format!(
                "up to {most} requests to {} for each window",
                text::joined(&self.enrolled.traffic)
            ),
        }
    }

    /// The preview prices the latest window, which says nothing of a later report if this node has reported to it.
    fn budget(&self, found: &JoinPreview) -> String {
        let is_later = match self.enrolled.dataset_plan {
            Some(DatasetPlan::Reported) => true,
            Some(DatasetPlan::NextWindow { .. }) => self.args.new_records,
            // Only a version window is open to it, if the latest scheduled one is already paid for.
            Some(DatasetPlan::OpenWindow) => found.costs.iter().any(|price| price.rho_cost <= 0.0),
            None => false,
        };
        found
            .costs
            .iter()
            .filter(|_| !is_later)
            .map(preview::price)
            .collect()
    }

    fn cost(&self, found: &JoinPreview) -> String {
        let each = format!(
            "ε = {} per {}",
            format_epsilon(found.reveals.epsilon),
            self.unit(found)
        );
        let follows = self.task.recurrence.is_some_and(|series| series.follows_releases);
        match &self.args.dataset {
            Some(_) => format!(
                "{each}, and again {}if a window fails without a refund, up to ε = {} in total",
                if follows { "for each new release or " } else { "" },
                self.args.epsilon.unwrap_or(EPSILON_DEFAULT)
            ),
            None if found.per_person => format!("{each}, for each window that they enter"),
            None => format!("{each}, charged once, because a request enters only one window"),
        }
    }
}

fn models(found: &JoinPreview) -> String {
    let name = |model: &fieldmark_api::challenges::PreviewedModel| {
        model.name.clone().unwrap_or_else(|| model.release.short())
    };
    Vec::from_iter(found.models.iter().map(name)).join(", ")
}

fn leaves(found: &JoinPreview) -> String {
    format!(
        "an encrypted report of {} sums; no records, labels or predictions",
        found.leaves.numbers
    )
}

fn readers(found: &JoinPreview) -> String {
    let seats = found
        .committee
        .iter()
        .map(|seat| text::named(seat.name.as_deref(), &seat.identity));
    format!(
        "{}, only if all collude; everyone sees the noisy sum of all reports",
        Vec::from_iter(seats).join(" and ")
    )
}

fn unprotected(found: &JoinPreview) -> String {
    let totals = match found.min_batch {
        0 | 1 => "anyone can estimate your totals if you report alone".to_owned(),
        2 => "if only one other company reports, it can estimate your totals".to_owned(),
        _ => "the other companies together can estimate your totals".to_owned(),
    };
    let time = found
        .noisy_send_time
        .then_some("; the send time shows your volume of data, with noise");
    format!(
        "the aggregators see that you take part; {totals}{}",
        time.unwrap_or_default()
    )
}
