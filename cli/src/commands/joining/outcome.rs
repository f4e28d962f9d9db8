//! The result of a join of each kind, as text and as JSON.

use std::time::{Duration, Instant};

use fieldmark_api::campaigns::CampaignDetail;
use fieldmark_api::challenges::{ChallengeDetail, JoinedChallenge, Mode, OwnContribution, Stage};
use fieldmark_api::feedback::{DatasetPlan, EnrolledRelease};
use fieldmark_api::joins::JoinResponse;
use fieldmark_node::home::now_ms;
use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_protocol::campaign::CampaignKind;
use serde_json::{Value, json};

use super::preparation::Prepared;
use super::scoring::Scored;
use super::{Series, Session};
use crate::advice::advised;
use crate::answer::Answer;
use crate::commands::challenges::{entering, send_time, tell};
use crate::commands::datasets::joining::label_advice;
use crate::commands::invite::quoted;
use crate::commands::{campaigns, contract, feedback};
use crate::failure::Failure;
use crate::output::add_field;
use crate::text;

/// How often the node is asked whether the trial is over.
const LOOK: Duration = Duration::from_millis(100);
/// How long the command waits for models to be downloaded. The node goes on afterwards.
const DOWNLOAD_WAIT: Duration = Duration::from_secs(20);
/// What a data contract means for the labels of served requests.
const BY_NAME: &str = "Other labels, and labels given as class indices, count as unlabelled. Map them with the --label-map option of \
     `feedback import` or `serve --feedback`.";
const TRACK: &str = "Track it with `fieldmark feedback windows`.";

impl Session<'_> {
    /// Prints the result, and then what the node has to say that was not printed before.
    pub(super) fn print_joined(
        &self,
        response: &Answer<JoinResponse>,
        prepared: &Prepared,
        scored: &Scored,
    ) -> anyhow::Result<()> {
        let mut sent = serde_json::to_value(response)?;
        let mut value = sent
            .get_mut(self.kind().name())
            .map(Value::take)
            .unwrap_or_default();
        if let Some(note) = value.get("label_note").and_then(Value::as_str) {
            self.out.note(&text::plain(note));
        }
        add_field(&mut value, "changes", &prepared.plan.changes);
        let seconds = prepared.padded.map(|time| time.as_secs_f64());
        add_field(&mut value, "reading_seconds", seconds);
        match (&**response, &self.series) {
            (JoinResponse::Challenge(joined), _) => self.print_challenge(joined, value, prepared, scored),
            (JoinResponse::Feedback(joined), Series::Window(window)) => {
                self.print_series(joined, value, prepared, window)
            }
            (JoinResponse::Campaign(joined), _) => self.print_campaign(joined, value, prepared, scored),
            _ => anyhow::bail!("the node's response is not the result of this join"),
        }
    }

    /// Prints the result after the terms, unless the owner has seen them.
    fn print(&self, value: &Value, prepared: &Prepared, outcome: &str) -> anyhow::Result<()> {
        self.out.result(value, || match self.asks {
            true => outcome.to_owned(),
            false => format!("{}\n\n{outcome}", self.screen(&prepared.plan)),
        })
    }

    /// Warns if the report has labels outside the contract, and returns that warning.
    fn warn_of_labels(&self, prepared: &Prepared) -> Option<String> {
        let reference = &self.invocation.request.series;
        label_advice(prepared.dataset()?, self.kind(), reference, &prepared.found)
            .inspect(|advice| self.out.warning(advice))
    }

    /// Prints a warning that the JSON of the result has too.
    pub(super) fn note_warning(&self, warning: &str) {
        self.out.note(&format!("warning: {}", text::plain(warning)));
    }

    fn print_challenge(
        &self,
        joined: &JoinedChallenge,
        mut value: Value,
        prepared: &Prepared,
        scored: &Scored,
    ) -> anyhow::Result<()> {
        let own = self.contribution(joined)?;
        let mut shown = prepared.found.lines();
        shown.extend(prepared.sample.iter().chain(&scored.warnings).cloned());
        add_field(&mut value, "binding", prepared.found.binding.to_json());
        if let Some(own) = &own {
            add_field(&mut value, "contribution", own);
        }
        if !shown.is_empty() || self.scoring.is_some() && self.offer.is_new {
            add_field(&mut value, "warnings", &shown);
        }
        let mut outcome = match &joined.told {
            Some(told) => text::plain(&advised(told, joined.remedy.as_deref())),
            None if joined.joined => self.challenge_text(&joined.dataset, own.as_ref()),
            None => "the node joins the next window when it opens".to_owned(),
        };
        if let Some(consent) = &joined.consent {
            outcome += &format!("\n\n{}", entering::consent_text(consent));
        }
        self.print(&value, prepared, &outcome)?;
        if let Some(mut own) = own.filter(|own| own.mode == Mode::Isolated) {
            own.warnings.retain(|warning| !shown.contains(warning));
            tell(&own.warnings, self.out);
        }
        tell(&joined.notes, self.out);
        self.warn_of_labels(prepared);
        Ok(())
    }

    /// The contribution that joining started, if it started one.
    fn contribution(&self, joined: &JoinedChallenge) -> anyhow::Result<Option<OwnContribution>> {
        if !joined.joined || joined.told.is_some() {
            return Ok(None);
        }
        let own = self.await_trial(joined);
        if own.is_err() && self.invocation.request.options.follow {
            self.out
                .note("the standing consent to later windows remains; `fieldmark challenge leave` ends it");
        }
        own
    }

    /// Waits until the node has planned the report, so that what cannot fit the window is refused by this command. It does not wait
    /// for another task, or for a long download.
    fn await_trial(&self, joined: &JoinedChallenge) -> anyhow::Result<Option<OwnContribution>> {
        let (began, spinner) = (Instant::now(), self.out.spinner("fetching and timing the models"));
        let own = loop {
            let challenge = self
                .client
                .get::<ChallengeDetail>(&format!("challenges/{}", joined.challenge));
            // A node that has stopped meanwhile goes on after its next start.
            let Some(own) = challenge
                .ok()
                .and_then(|challenge| challenge.into_read().contribution)
            else {
                break None;
            };
            let is_waiting = own.starts_at_ms.is_some() || own.is_fetching && began.elapsed() > DOWNLOAD_WAIT;
            if own.state != "joined" || is_waiting {
                break Some(own);
            }
            std::thread::sleep(LOOK);
        };
        spinner.finish_and_clear();
        match own {
            Some(own) if own.state == "failed" => {
                Err(Failure::new("refused", advised(&own.detail, own.remedy.as_deref())).into())
            }
            own => Ok(own),
        }
    }

    fn challenge_text(&self, dataset: &str, own: Option<&OwnContribution>) -> String {
        let name = text::plain(&self.offer.preview.name);
        let next = match own {
            Some(own) if own.mode == Mode::Trusted => {
                "the budget is charged, and the node sends the report".to_owned()
            }
            Some(OwnContribution {
                starts_at_ms: Some(at),
                ..
            }) => {
                format!(
                    "the node starts on it after its current task, {}",
                    text::when(*at)
                )
            }
            Some(
                own @ OwnContribution {
                    sends_at_ms: Some(at),
                    ..
                },
            ) => {
                format!(
                    "the node computes the report and sends it {}",
                    send_time(own, *at)
                )
            }
            Some(own) if own.is_fetching => "the node is still downloading the models".to_owned(),
            _ => "the node computes and sends the report".to_owned(),
        };
        format!(
            "joined '{name}' with dataset '{dataset}' in {} mode; {next}. Track progress with `fieldmark challenge show {name}`",
            self.mode().name()
        )
    }

    fn print_series(
        &self,
        joined: &EnrolledRelease,
        mut value: Value,
        prepared: &Prepared,
        window: &ChallengeDetail,
    ) -> anyhow::Result<()> {
        let warnings = add_series_findings(&mut value, joined, &prepared.found);
        let outcome = match joined.dataset_plan {
            Some(plan) => self.dataset_text(joined, plan),
            None => self.traffic_text(window),
        };
        self.print(&value, prepared, &outcome)?;
        for warning in warnings.iter().filter(|line| !prepared.shown.contains(line)) {
            self.note_warning(warning);
        }
        for one in joined.run_time.iter().flat_map(|time| &time.models) {
            if let Some(note) = &one.device_note {
                self.out.warning(&text::plain(&format!("{}: {note}", one.model)));
            }
        }
        self.warn_of_labels(prepared);
        feedback::warn_of_overlap(self.global, self.out);
        Ok(())
    }

    /// What happens next with a dataset.
    fn dataset_text(&self, joined: &EnrolledRelease, plan: DatasetPlan) -> String {
        let name = &self.task.name;
        let next = match plan {
            DatasetPlan::OpenWindow => {
                let time = joined.run_time.as_ref().map(|time| {
                    format!(
                        " in {} {}",
                        if time.noisy_send_time { "at most" } else { "about" },
                        text::duration(fieldmark_fl::cast::to_u64(time.seconds.ceil()))
                    )
                });
                format!(
                    "The node sends its report to the open window{}, and must keep running until then. {TRACK}",
                    text::optional(time)
                )
            }
            DatasetPlan::NextWindow { opens_at_ms } => {
                let sooner = self.task.has_early_windows().then(|| {
                    format!(
                        " For records that are in no result yet, the operator can open one sooner with `fieldmark feedback next {} --now`.",
                        quoted(name)
                    )
                });
                format!(
                    "The node reports to the next window, which opens {}, if it is running then.{} {TRACK}",
                    text::when(opens_at_ms),
                    text::optional(sooner)
                )
            }
            DatasetPlan::Pending { sends_at_ms } => {
                let when = sends_at_ms.filter(|at_ms| *at_ms > now_ms()).map_or_else(
                    || "as soon as it can".to_owned(),
                    |at_ms| format!("{} at the latest", text::when(at_ms)),
                );
                format!(
                    "Its report has not been sent yet: the node sends it {when}, and must keep running until then. {TRACK}"
                )
            }
            DatasetPlan::Reported => "This node has already reported on the current releases, so it waits for a new one. If these are \
                 other records, repeat the command with --new-records, or with --new-budget to give them their own budget."
                .to_owned(),
        };
        let dataset = joined.preview.as_ref().map_or("", |terms| terms.dataset.as_str());
        format!("Joined '{name}' with dataset '{dataset}'. {next}")
    }

    /// What happens next with served or logged requests.
    fn traffic_text(&self, window: &ChallengeDetail) -> String {
        let name = &self.task.name;
        let mut parts = vec![format!(
            "Joined '{name}': your served or logged requests are sampled for its windows. Track them with `fieldmark feedback windows`."
        )];
        if self.task.takes_history() && window.row.stage == Stage::Open {
            parts.push(format!(
                "The first window is open, and also takes the requests that you already have. Add them with \
                 `fieldmark feedback log`, then run:\n  fieldmark feedback report {}",
                quoted(name)
            ));
        }
        parts.extend(self.contract(window));
        parts.join("\n\n")
    }

    /// The data contract of a feedback series, and what it means for traffic.
    pub(super) fn contract(&self, window: &ChallengeDetail) -> Option<String> {
        let terms = contract::describe(window.contract.as_deref()?);
        Some(match self.invocation.dataset {
            Some(_) => terms,
            None => format!("{terms}\n\n{BY_NAME}"),
        })
    }

    fn print_campaign(
        &self,
        joined: &CampaignDetail,
        mut value: Value,
        prepared: &Prepared,
        scored: &Scored,
    ) -> anyhow::Result<()> {
        let found = &prepared.found;
        let mut warnings = found.warnings.clone();
        warnings.extend(prepared.plan.warnings.iter().chain(&scored.warnings).cloned());
        warnings.extend(self.warn_of_labels(prepared));
        add_field(&mut value, "mode", self.mode());
        add_field(&mut value, "binding", found.binding.to_json());
        add_field(&mut value, "warnings", warnings);
        let kind = campaigns::signed(joined)?.kind();
        let how = match &scored.features {
            Some(features) => {
                let counts = json!({
                    "records": features.training.len(), "held_out": features.held_out.len(),
                    "failed": features.failed, "unknown_labels": features.unknown_labels,
                });
                add_field(&mut value, "features", counts);
                format!(
                    " in trusted mode, with the features of {} training and {} held-out records",
                    features.training.len(),
                    features.held_out.len()
                )
            }
            None if kind.has_backbone() => {
                " in isolated mode; the features are computed once, in its first round".to_owned()
            }
            None if kind.caches_outputs() => {
                " in isolated mode; the model runs once, in the first round".to_owned()
            }
            None => String::new(),
        };
        let outcome = format!(
            "dataset '{}' joined campaign '{}'{how}; the node {} automatically. Track progress with \
             `fieldmark campaign show {} --wait`",
            prepared.plan.preview.dataset,
            text::plain(&joined.summary.name),
            reports(kind),
            self.invocation.request.series
        );
        self.print(&value, prepared, &outcome)
    }
}

/// Adds the findings and the node's warnings to the JSON of a feedback series. Returns those warnings that the findings lack.
pub(super) fn add_series_findings(
    value: &mut Value,
    expected: &EnrolledRelease,
    found: &Findings,
) -> Vec<String> {
    let mut own = expected.warnings.clone();
    own.retain(|warning| !found.warnings.contains(warning) && !found.notes.contains(warning));
    add_field(
        value,
        "warnings",
        Vec::from_iter(found.warnings.iter().chain(&own)),
    );
    if found.data.is_some() {
        add_field(value, "binding", found.binding.to_json());
    }
    own
}

/// What the node does for a campaign.
const fn reports(kind: CampaignKind) -> &'static str {
    match kind {
        CampaignKind::Statistics => "sends one report with secret shares of its histograms",
        CampaignKind::Additive | CampaignKind::Correction => {
            "sends secret shares of its histograms, gradients and held-out scores"
        }
        CampaignKind::Head
        | CampaignKind::HeadImprovement
        | CampaignKind::LastLayer
        | CampaignKind::Embedding
        | CampaignKind::Part => "reports in every round",
    }
}
