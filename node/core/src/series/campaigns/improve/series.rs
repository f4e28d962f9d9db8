//! What a model's feedback series shows to the campaign that improves it: its terms, its size and its findings.

use fieldmark_api::campaigns::FindingForecast;
use fieldmark_fl::cast::to_u32;
use fieldmark_fl::improvement::{Reach, reach};
use fieldmark_fl::omissions::Omissions;
use fieldmark_fl::privacy::{Delta, Epsilon, Rho, epsilon_of, rho_limit};
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::series::{self, Window};
use fieldmark_ledger::{batch, campaigns, tasks};
use fieldmark_protocol::campaign::{Campaign, FINDINGS_MAX, Improvement, ParentFinding};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{ColumnLevels, ConditionFamily, Eligibility, Task};
use fieldmark_protocol::trust::TrustPolicy;

use super::{COMPANIES_DEFAULT, Improvable};
use crate::aggregation::params;
use crate::registry::participation::eligible;
use crate::replication::membership::invites;
use crate::series::campaigns::Cost;
use crate::series::feedback::{RECORDS_DEFAULT, VERSION_WINDOWS_DEFAULT, loop_budget};
use crate::specs::challenges::omissions;
use crate::views::board::findings::{OpenFinding, open_findings};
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
    /// The fraction of those records with a label that is one of the model's classes, or a value.
    usable: f64,
    /// The same among the labelled records.
    matched: f64,
    /// The release's open findings; `None` if no version has scores by condition.
    findings: Option<Vec<OpenFinding>>,
    /// What the records of its latest scheduled result have paid since, if their company took part in everything.
    spent: Rho,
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
            usable: 1.0,
            matched: 1.0,
            task,
            findings: open_findings(store, trust, base)?,
            spent: spent(store, base, &windows)?,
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
                let counts = Omissions::of(&sum, &omissions::covering_slices(&window.task.task));
                found.usable = counts.map_or(1.0, |counts| counts.usable_records() / largest);
                let unmatched = counts
                    .map(|counts| counts.unmatched())
                    .filter(|share| share.is_significant);
                found.matched = unmatched.map_or(1.0, |share| 1.0 - share.value);
            }
        }
        Ok(Some(found))
    }

    /// How many of a company's records a campaign can use. A `stated` number replaces the series' mean, and counts as labelled.
    pub(super) fn usable_records(&self, stated: Option<u32>) -> u32 {
        let usable = match stated {
            Some(records) => f64::from(records) * self.matched,
            None => f64::from(self.records) * self.usable,
        };
        to_u32(usable.round())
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

    /// The open findings, as a campaign with these columns and classes lists them.
    pub(super) fn parent_findings(&self, terms: &Improvement) -> Vec<ParentFinding> {
        let listed = |open: &OpenFinding| {
            let (first, last) = (open.score.level, open.score.last());
            let columns = (0..=u16::MAX).zip(&terms.columns);
            let mut columns = columns
                .filter(|(_, own)| matches!(&open.family, ConditionFamily::Column(levels) if levels == *own));
            let levels = columns
                .next()
                .map(|(column, _)| ParentFinding::Levels { column, first, last });
            let mut classes = (0..=u16::MAX).take(terms.classes.len()).map(ParentFinding::Class);
            let found =
                levels.or_else(|| classes.find(|class| terms.condition(class).as_ref() == Some(&open.name)));
            found.unwrap_or_else(|| ParentFinding::Other(open.name.clone()))
        };
        self.findings
            .iter()
            .flatten()
            .take(FINDINGS_MAX)
            .map(listed)
            .collect()
    }

    /// Warns if the budget that the series advises cannot pay for a campaign too. Real budgets are private, so it may.
    pub(super) fn budget_warning(&self, campaign: &Campaign) -> Option<String> {
        let privacy = self.task.privacy;
        let budget = loop_budget(privacy.epsilon(), privacy.delta(), VERSION_WINDOWS_DEFAULT)?;
        let delta = Delta::new(campaign.round.privacy.delta()).ok()?;
        let limit = rho_limit(Epsilon::new(budget).ok()?, delta);
        let left = Rho::from_units(limit.units().saturating_sub(self.spent.units()));
        let affordable = (epsilon_of(left, delta) * 10.0).floor() / 10.0;
        let remedy = match affordable >= 1.0 {
            true => format!("wait for a window with new records, or choose an ε of at most {affordable}"),
            false => "wait for a window with new records".to_owned(),
        };
        (Cost::of(campaign).ok()?.total() > left).then(|| {
            format!(
                "with the advised budget of ε = {budget}, the records that took part in '{}' and its campaigns cannot pay for this campaign; {remedy}",
                self.task.name
            )
        })
    }

    /// What the model's correction can do about each finding.
    pub(super) fn forecasts(&self, model: &Improvable) -> Option<Vec<FindingForecast>> {
        let findings = self.findings.as_ref()?;
        let is_table = !model.has_backbone();
        let is_left_out = |name: &str| is_table && model.columns.iter().all(|column| column.name != name);
        let forecast = |finding: &OpenFinding| {
            let family = &finding.family;
            let expected = match reach(&finding.score, family, is_table) {
                _ if family.column().is_some_and(is_left_out) => Reach::Unreachable,
                // The direction of an earlier version's errors says nothing about this one's.
                Reach::Likely | Reach::Hard if finding.is_inherited => Reach::Possible,
                // No direction is measured for more classes.
                Reach::Hard if model.base.release.labels.len() > 2 => Reach::Possible,
                expected => expected,
            };
            let (reach, explanation) = match expected {
                Reach::Likely if is_table => ("likely", "likely to improve, because its errors lean one way"),
                Reach::Likely => (
                    "likely",
                    "likely to improve, because the trained layer has weights for each class",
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
                    "no correction reaches it; one layer cannot teach a network an unknown vocabulary",
                ),
            };
            FindingForecast {
                condition: finding.name.clone(),
                reach: reach.to_owned(),
                explanation: explanation.to_owned(),
            }
        };
        Some(findings.iter().map(forecast).collect())
    }
}

/// The cost of the latest scheduled window with a result, and of the version windows and the author's campaigns on the model since.
fn spent(store: &dyn Read, base: &ReleaseView, windows: &[Window]) -> Result<Rho, StoreError> {
    let (mut units, mut since_ms) = (0_u64, 0);
    for Window { task, .. } in windows.iter().rev() {
        if batch::batch(store, task.batch())?.any_share() {
            units = units.saturating_add(params::check(&task.task).map_or(0, Rho::units));
            if !task.task.is_version_window() {
                since_ms = task.task.opens_at_ms;
                break;
            }
        }
    }
    let releases = catalogue::of_model(store, &base.model())?;
    for view in campaigns::campaigns(store)? {
        if view.author == base.author
            && view.created_at_ms >= since_ms
            && releases
                .iter()
                .any(|release| view.campaign.base() == Some(release.id))
            && !campaigns::steps(store, &view)?.is_empty()
        {
            units = units.saturating_add(Cost::of(&view.campaign).map_or(0, |cost| cost.total().units()));
        }
    }
    Ok(Rho::from_units(units))
}

/// Anyone can measure a model, so the terms of other operators are never taken.
fn newest_window(store: &dyn Read, base: &ReleaseView) -> Result<Option<Window>, StoreError> {
    let mut own = Vec::new();
    for release in catalogue::of_model(store, &base.model())? {
        for id in tasks::tasks_of(store, &release.id)? {
            let window = series::window(store, &id)?;
            own.extend(
                window
                    .filter(|Window { task, .. }| task.author == base.author && !task.task.splits_dataset()),
            );
        }
    }
    Ok(own.into_iter().max_by_key(|Window { task, .. }| {
        (
            task.task.scores_requests(),
            task.task.statistics.releases.contains(&base.id),
            task.created_at_ms,
        )
    }))
}
