//! `--dry-run`: the node's plan of the join, and the comparison of the data, which is not registered for that.

use fieldmark_api::challenges::{ChallengeDetail, Mode};
use fieldmark_api::failure::Refusal;
use fieldmark_api::joins::{JoinSource, JoinStage, PlannedJoin};
use fieldmark_api::series::JoinKind;
use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_results::Warning;
use serde_json::json;

use super::{Series, Session, outcome, terms};
use crate::advice::advised;
use crate::commands::challenges::{self, run_time, tell};
use crate::commands::datasets::check;
use crate::commands::datasets::joining::Named;
use crate::commands::feedback::series::precision;
use crate::output::add_field;
use crate::text;

impl Session<'_> {
    /// Prints all terms, and whether the node would join. Only a refused feedback series is an error.
    pub(super) fn dry_run(&self, named: Option<&Named>) -> anyhow::Result<()> {
        self.note_limits(named);
        let first = self.terms(named)?;
        let is_admitted = first.preview.refused.is_none();
        // No model is downloaded for a series that this node refuses.
        let check = match is_admitted && named.is_some() {
            true => self.check_with_models()?,
            false => self.check()?,
        };
        let reviewed = named.map(|named| self.review(named, &check));
        let mut found = reviewed.transpose()?.unwrap_or_default();
        if self.kind() == JoinKind::Feedback {
            check::confirm(&found, true, self.out)?;
        }
        let mut request = self.request(JoinStage::DryRun, named, Some(&found))?;
        if let Some(named) = named
            && let Some(file) = named.counted(&self.client, &found, &self.data(check.models()))?
        {
            request.source = JoinSource::File(Box::new(file));
        }
        let mut plan = self.plan(&request)?;
        plan.preview.refused = (first.preview.refused.filter(|_| first.is_final))
            .or_else(|| self.mismatch(&found))
            .or(plan.preview.refused);
        // The node has checked a remapped dataset with its earlier label map.
        if plan.preview.refused.is_none() && !matches!(named, Some(Named::Remapped(..))) {
            self.add_label_check(&plan, &mut found);
        } else {
            plan.label_warning = None;
        }
        match &self.series {
            Series::Window(window) if self.kind() == JoinKind::Feedback => {
                self.refuse_planned(&plan, named)?;
                self.print_series_plan(window, &plan, &found)
            }
            Series::Window(window) => self.print_challenge_plan(window, named, plan, &found),
            Series::Campaign(_) => self.print_campaign_plan(named, &plan, found),
        }
    }

    /// Prints the note of the label check, and adds its warning to the findings.
    fn add_label_check(&self, plan: &PlannedJoin, found: &mut Findings) {
        tell(plan.label_note.as_slice(), self.out);
        let Some(warning) = &plan.label_warning else {
            return;
        };
        // The findings of a feedback series have been printed, and the node's warnings have this one.
        if self.kind() != JoinKind::Feedback {
            found.warnings.push(warning.message.clone());
        }
        found.binding.warnings.push(warning.clone());
    }

    /// Says what only the join itself would do.
    fn note_limits(&self, named: Option<&Named>) {
        if self.invocation.request.options.follow {
            self.out.note(
                "this previews one window; --follow would also join the later ones, up to a total ε of --budget",
            );
        }
        if let Some(Named::Remapped(dataset, _)) = named {
            self.out.note(&format!(
                "joining would replace the label map of dataset '{}'",
                dataset.name
            ));
        }
    }

    /// The errors of the data, as a refusal. A challenge lists them all after its terms.
    fn mismatch(&self, found: &Findings) -> Option<Refusal> {
        let first = found.errors.first()?;
        Some(match self.kind() {
            JoinKind::Challenge => refusal("refused", first),
            JoinKind::Feedback | JoinKind::Campaign => refusal("refused", &found.errors.join("\n  ")),
        })
    }

    fn print_challenge_plan(
        &self,
        challenge: &ChallengeDetail,
        named: Option<&Named>,
        plan: PlannedJoin,
        found: &Findings,
    ) -> anyhow::Result<()> {
        let mut preview = plan.preview;
        // The node's warnings are about the dataset with its earlier label map.
        if matches!(named, Some(Named::Remapped(..))) {
            preview.warnings.clear();
        }
        let mut value = serde_json::to_value(&preview)?;
        let is_registered = named.and_then(Named::registered).is_some();
        let dataset = found.data.as_deref().filter(|_| is_registered);
        let estimate = match preview.refused {
            None => self.estimate(challenge, dataset, &mut preview),
            Some(_) => None,
        };
        if let Some(refused) = &mut preview.refused {
            refused.message = advised(&refused.message, refused.remedy.as_deref());
        }
        add_field(&mut value, "isolation", preview.isolation);
        add_field(&mut value, "mismatches", found);
        add_field(&mut value, "binding", found.binding.to_json());
        add_field(&mut value, "refused", &preview.refused);
        add_field(&mut value, "run_time", estimate.as_ref().map(|(value, _)| value));
        add_field(&mut value, "clauses", &plan.clauses);
        self.out.result(&value, || {
            let refusal = preview.refused.as_ref().map(|refusal| refusal.message.as_str());
            let mut parts = vec![self.verdict(refusal, plan.label_warning.as_ref())];
            // Without clauses, the rest describes a guarantee that would not hold.
            if !plan.clauses.is_empty() {
                parts.push(terms::in_full(&plan.clauses));
                parts.extend(challenges::scoring_terms(challenge));
                parts.extend(estimate.map(|(_, text)| text));
            }
            parts.join("\n\n")
        })?;
        let lines = found.lines();
        preview.warnings.retain(|warning| !lines.contains(warning));
        tell(&[preview.warnings, lines].concat(), self.out);
        Ok(())
    }

    fn print_series_plan(
        &self,
        window: &ChallengeDetail,
        plan: &PlannedJoin,
        found: &Findings,
    ) -> anyhow::Result<()> {
        let Some(expected) = plan.expected.as_deref() else {
            anyhow::bail!("the node's response has no terms");
        };
        let first = expected.first_window_at_ms.map(text::when).unwrap_or_default();
        let fields = text::fields(&[
            ("traffic", text::joined(&expected.traffic)),
            ("first window", first),
        ]);
        let mut parts = vec![
            format!("{}\n{fields}", self.verdict(None, plan.label_warning.as_ref()))
                .trim_end()
                .to_owned(),
            terms::in_full(&plan.clauses),
        ];
        parts.extend(match &expected.own_forecast {
            Some(own) => Some(format!(
                "If every company has data like yours:\n{}",
                precision(own)
            )),
            None => expected.forecast.as_ref().map(precision),
        });
        parts.extend(expected.run_time.as_ref().map(run_time::text));
        if expected.mode == Mode::Isolated && expected.run_time.is_none() && expected.dataset_plan.is_none() {
            let advice = "To estimate the run time too, download the series' models with `fieldmark pull`.";
            parts.push(advice.to_owned());
        }
        parts.extend(self.contract(window));
        let mut value = serde_json::to_value(expected)?;
        let warnings = outcome::add_series_findings(&mut value, expected, found);
        add_field(&mut value, "changes", &plan.changes);
        add_field(&mut value, "reading_seconds", None::<f64>);
        add_field(&mut value, "clauses", &plan.clauses);
        self.out.result(&value, || parts.join("\n\n"))?;
        warnings.iter().for_each(|line| self.note_warning(line));
        Ok(())
    }

    fn print_campaign_plan(
        &self,
        named: Option<&Named>,
        plan: &PlannedJoin,
        mut found: Findings,
    ) -> anyhow::Result<()> {
        let refused = plan.preview.refused.as_ref();
        let refused = refused.map(|refusal| advised(&refusal.message, refusal.remedy.as_deref()));
        found.warnings.extend_from_slice(&plan.warnings);
        let preview = (!plan.clauses.is_empty()).then_some(&plan.preview);
        let is_admitted = refused.is_none();
        let (refit, refit_text) = is_admitted
            .then(|| self.refit_alone(named, &found))
            .flatten()
            .unzip();
        let value = json!({
            "mode": self.mode(), "refused": refused, "mismatches": found, "preview": preview,
            "binding": found.binding.to_json(), "clauses": plan.clauses, "refit": refit,
        });
        let mut verdict = self.verdict(refused.as_deref(), plan.label_warning.as_ref());
        if named.is_some_and(|named| named.takes_bounds(&self.data(&[]))) {
            verdict += "\nA dry run does not store the new bound.";
        }
        let mut parts = vec![verdict];
        parts.extend(preview.map(|_| terms::in_full(&plan.clauses)));
        parts.push(found.lines().join("\n"));
        parts.extend(refit_text);
        self.out.result(&value, || parts.join("\n\n"))
    }

    /// The outcome of the dry run.
    fn verdict(&self, refusal: Option<&str>, label_warning: Option<&Warning>) -> String {
        let outcome = match refusal {
            Some(why) => format!("would be rejected: {why}"),
            None if label_warning.is_some() => {
                "would be rejected for its labels, as the warning explains.".to_owned()
            }
            None if self.series.runs_model() => {
                "would succeed, provided that its models run on this machine and finish in time.".to_owned()
            }
            None => "would succeed.".to_owned(),
        };
        let name = &self.offer.preview.name;
        text::plain(&format!(
            "Nothing was sent or charged. Joining '{name}' {outcome}"
        ))
    }
}

/// A refusal that this command has found.
pub(super) fn refusal(code: &str, message: &str) -> Refusal {
    Refusal {
        code: code.to_owned(),
        message: message.to_owned(),
        remedy: None,
    }
}
