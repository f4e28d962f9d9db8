//! What a model's feedback series shows to the campaign that improves it: its terms, its size and its findings.

use fieldmark_api::campaigns::FindingForecast;
use fieldmark_eval::named_score;
use fieldmark_fl::cast::to_u32;
use fieldmark_fl::findings::{self, ConditionScore};
use fieldmark_fl::improvement::{Reach, reach};
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::series::{self, Window};
use fieldmark_ledger::{batch, tasks};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{ColumnLevels, ConditionFamily, Eligibility, Extra, Task};
use fieldmark_protocol::trust::TrustPolicy;

use super::{COMPANIES_DEFAULT, Improvable};
use crate::registry::participation::eligible;
use crate::replication::membership::invites;
use crate::series::feedback::RECORDS_DEFAULT;
use crate::specs::challenges::omissions;
use crate::views::board::findings::Pool;
use crate::views::board::noisy_sum;

/// The newest feedback series in which an author measures their own model, or else their newest such challenge.
#[derive(Debug)]
pub struct ModelSeries {
    /// Its current terms, with its invitees listed.
    pub(super) task: Task,
    /// The reports of its largest result, or else those that it expects.
    pub(super) companies: u32,
    /// Their mean number of records, or else the usual number.
    pub(super) records: u32,
    /// The release's findings in its latest result, and the conditions of that.
    findings: Option<(Vec<ConditionScore>, Extra)>,
}

impl ModelSeries {
    /// The series of a release's model.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn of(store: &dyn Read, base: &ReleaseView, trust: &TrustPolicy) -> Result<Option<Self>, StoreError> {
        let Some(newest) = newest_window(store, base)? else {
            return Ok(None);
        };
        let mut task = newest.task.task.clone();
        let windows = series::windows(store, &newest.challenge.id)?;
        omissions::widen(store, &windows, &mut task.statistics.extra)?;
        if let Eligibility::Invited(listed) = &mut task.eligibility {
            // An invite admits to one series only.
            for invitee in invites::issued(store)?
                .into_iter()
                .filter_map(|invite| invite.used_by)
            {
                if eligible(store, (&newest.task.id, &newest.task.task), &invitee)? == Some(true) {
                    listed.insert(invitee);
                }
            }
        }
        let companies = match &task.eligibility {
            Eligibility::List(listed) | Eligibility::Invited(listed) => {
                u32::try_from(listed.len()).unwrap_or(u32::MAX)
            }
            _ if task.reports_expected > 0 => task.reports_expected,
            _ => COMPANIES_DEFAULT,
        };
        let mut found = Self {
            companies: companies.max(task.min_batch),
            records: task.statistics.records_max.min(RECORDS_DEFAULT),
            task,
            findings: None,
        };
        let mut largest = 0.0;
        for window in windows.iter().rev() {
            let batch = batch::batch(store, window.task.batch())?;
            let Some((sum, transcript)) = noisy_sum(&window.task.task, &batch).zip(batch.transcript()) else {
                continue;
            };
            if sum.records().value > largest {
                largest = sum.records().value;
                found.companies = u32::try_from(transcript.count).unwrap_or(u32::MAX);
                let mean = to_u32((largest / f64::from(found.companies)).round());
                found.records = mean.min(found.task.statistics.records_max).max(1);
            }
            let statistics = &window.task.task.statistics;
            if found.findings.is_none()
                && let Some((model, _)) = (0..=u16::MAX)
                    .zip(&statistics.releases)
                    .find(|(_, id)| **id == base.id)
            {
                let pooled =
                    Pool::read(store, trust, &window.challenge.id)?.and_then(|pool| pool.scores(&base.id));
                let scores = pooled.or_else(|| findings::of_release(&sum, model));
                found.findings = scores.map(|scores| (scores.findings, statistics.extra.clone()));
            }
        }
        Ok(Some(found))
    }

    /// The levels by which it tests a table's columns.
    #[must_use]
    pub fn levels(&self) -> Vec<ColumnLevels> {
        let families = self.task.statistics.extra.conditions.families.iter();
        Vec::from_iter(families.filter_map(|family| match family {
            ConditionFamily::Column(levels) => Some(levels.clone()),
            _ => None,
        }))
    }

    /// What the model's correction can do about each finding.
    pub(super) fn forecasts(&self, model: &Improvable) -> Option<Vec<FindingForecast>> {
        let (findings, extra) = self.findings.as_ref()?;
        let is_table = model.head.is_none();
        let is_left_out = |name: &str| is_table && model.columns.iter().all(|column| column.name != name);
        let forecast = |finding: &ConditionScore| {
            let family = extra.conditions.families.get(usize::from(finding.family))?;
            let expected = match reach(finding, family, is_table) {
                _ if family.column().is_some_and(is_left_out) => Reach::Unreachable,
                // No direction is measured for more classes.
                Reach::Hard if model.base.release.labels.len() > 2 => Reach::Possible,
                expected => expected,
            };
            let (reach, explanation) = match expected {
                Reach::Likely if is_table => ("likely", "likely to improve, because its errors lean one way"),
                Reach::Likely => (
                    "likely",
                    "likely to improve, because the head has weights for each class",
                ),
                Reach::Possible => (
                    "possible",
                    "may improve; the series does not show whether a correction helps",
                ),
                Reach::Hard => (
                    "hard",
                    "may simply be hard, which no correction changes; its errors have no significant direction",
                ),
                Reach::Unreachable if is_table => (
                    "unreachable",
                    "no correction reaches it, because it is not a level of a corrected column",
                ),
                Reach::Unreachable => (
                    "unreachable",
                    "no correction reaches it; a head cannot teach its backbone an unknown vocabulary",
                ),
            };
            Some(FindingForecast {
                condition: named_score(finding, extra)?.condition,
                reach: reach.to_owned(),
                explanation: explanation.to_owned(),
            })
        };
        Some(findings.iter().filter_map(forecast).collect())
    }
}

/// Anyone can measure a model, so the terms of other operators are never taken.
fn newest_window(store: &dyn Read, base: &ReleaseView) -> Result<Option<Window>, StoreError> {
    let mut own = Vec::new();
    for release in catalogue::of_model(store, &base.model())? {
        for id in tasks::tasks_of(store, &release.id)? {
            let window = series::window(store, &id)?;
            own.extend(
                window
                    .filter(|Window { task, .. }| task.author == base.author && task.task.training.is_none()),
            );
        }
    }
    Ok(own.into_iter().max_by_key(|Window { task, .. }| {
        (
            task.task.recurrence.is_some(),
            task.task.statistics.releases.contains(&base.id),
            task.created_at_ms,
        )
    }))
}
