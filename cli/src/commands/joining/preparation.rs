//! The steps of a join before it commits, whose order hides how long its data takes to read. Do not reorder them.

use std::path::Path;
use std::time::{Duration, Instant};

use fieldmark_api::challenges::{Mode, PerSite};
use fieldmark_api::clauses;
use fieldmark_api::datasets::Dataset;
use fieldmark_api::joins::{ClientReading, JoinStage, PlannedJoin};
use fieldmark_api::series::JoinKind;
use fieldmark_node::datasets::sample::is_needed;
use fieldmark_node::datasets::timing;
use fieldmark_node::private_eval::binding::takes_label_map;
use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_protocol::release::Files;

use super::{Series, Session, terms};
use crate::commands::challenges::run_time;
use crate::commands::datasets::binding::Review;
use crate::commands::datasets::check::{self, Check};
use crate::commands::datasets::joining::Named;
use crate::commands::datasets::waiting;
use crate::commands::{access, pull};
use crate::output::Output;

/// Measures how long data has been read.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    started: Instant,
    /// [`Output::time_apart`] at that moment.
    apart: Duration,
    registers: bool,
}

impl Reading {
    fn start(registers: bool, out: &Output) -> Self {
        Self {
            started: Instant::now(),
            apart: out.time_apart(),
            registers,
        }
    }

    fn elapsed(self, out: &Output) -> Duration {
        self.started
            .elapsed()
            .saturating_sub(out.time_apart().saturating_sub(self.apart))
    }

    /// What the node must pad.
    pub(super) fn so_far(self, out: &Output) -> ClientReading {
        ClientReading {
            read_ms: u64::try_from(self.elapsed(out).as_millis()).unwrap_or(u64::MAX),
            registered: self.registers,
        }
    }
}

/// A join that the node would accept, and that only remains to be posted.
pub(super) struct Prepared {
    /// A registered dataset has the label map of the join.
    pub(super) named: Option<Named>,
    /// All of it has been printed.
    pub(super) found: Findings,
    /// The last plan, which has no refusal.
    pub(super) plan: PlannedJoin,
    /// The lines about who is in the report, which have been printed.
    pub(super) sample: Vec<String>,
    /// The node's warnings that have been printed.
    pub(super) shown: Vec<String>,
    /// The time to which the node pads the reading.
    pub(super) padded: Option<Duration>,
}

impl Prepared {
    pub(super) fn dataset(&self) -> Option<&Dataset> {
        self.named.as_ref().and_then(Named::registered)
    }
}

impl Session<'_> {
    /// Shows the terms and asks, fetches the models, and checks and registers the data.
    pub(super) fn prepare(&self, mut named: Option<Named>) -> anyhow::Result<Prepared> {
        let asked = self.asks.then(|| self.ask(named.as_ref())).transpose()?;
        let choice = self.data(&[]);
        if named.as_ref().is_some_and(|named| named.is_parsed(&choice)) {
            waiting::until_free(self.client.home(), self.out);
        }
        let signs = self.signs_to_download()?;
        let is_first = |named: &mut Named| signs || self.mode() == Mode::Isolated && named.has_media(&choice);
        let mut earlier = None;
        if let Some(first) = named.take_if(is_first) {
            let was_seen = asked.iter().any(|plan| plan.preview.operator_domain.is_some());
            let (registered, found) = self.read_first(first, was_seen)?;
            named = Some(registered);
            earlier = Some(found);
        }
        let first = match asked {
            Some(plan) => plan,
            // The node checks the operator's domain now, and not in the midst of the reading.
            None => self.terms(named.as_ref())?,
        };
        let mut check = self.download(named.is_some())?;
        check.earlier = earlier;
        let Some(named) = named else {
            return self.confirm(&first, None, Findings::default());
        };
        let registers = named.is_parsed(&choice);
        self.reading.set(Some(Reading::start(registers, self.out)));
        let (named, found) = self.read(named, &check, first.data_budget)?;
        let mut prepared = self.confirm(&first, Some(named), found)?;
        let isolated = prepared.dataset().filter(|_| self.mode() == Mode::Isolated);
        prepared.padded = isolated.map(|data| timing::joining(&data.declaration(), registers));
        Ok(prepared)
    }

    /// Shows the terms before anything is downloaded or registered, and asks.
    fn ask(&self, named: Option<&Named>) -> anyhow::Result<PlannedJoin> {
        let plan = self.terms(named)?;
        if plan.needs_consent {
            if let Some(per_site) = plan.preview.per_site {
                self.out.note(&per_site.notice());
            }
            self.out.note(&self.screen(&plan));
            plan.warnings.iter().for_each(|line| self.out.warning(line));
            check::ask("Join on these terms?", false, self.out)?;
        }
        Ok(plan)
    }

    /// The terms on one screen.
    pub(super) fn screen(&self, plan: &PlannedJoin) -> String {
        terms::screen(self.kind(), &self.task.name, &plan.clauses)
    }

    /// Reads the data before the download. If the start `was_seen`, the end shows only a multiple of the planned time.
    fn read_first(&self, named: Named, was_seen: bool) -> anyhow::Result<(Named, Findings)> {
        let mut check = self.check()?;
        check.is_preliminary = true;
        let choice = self.data(&[]);
        let reading = Reading::start(named.is_parsed(&choice), self.out);
        let has_media = named.has_media(&choice);
        // While the join reads, the node contacts nobody for the terms. It refuses what it can, and opens a registered dataset.
        self.reading.set(Some(reading));
        let plan = self.terms(Some(&named))?;
        let (named, found) = self.read(named, &check, plan.data_budget)?;
        self.reading.set(None);
        if let Some(data) = named.registered().filter(|_| was_seen || reading.registers) {
            let read = reading.elapsed(self.out);
            let planned = match has_media {
                true => timing::refresh(&data.declaration()),
                false => timing::joining(&data.declaration(), reading.registers),
            };
            let left = match was_seen {
                true => timing::remaining(read, planned),
                false => planned.saturating_sub(read),
            };
            self.out
                .during("hiding the time that reading took", || std::thread::sleep(left));
        }
        Ok((named, found))
    }

    /// Whether the join may request access to a challenge's restricted models.
    fn requests_access(&self) -> bool {
        self.offer.is_new && self.invocation.challenge.is_some_and(|args| args.accept_license)
    }

    /// Whether the data must be found usable before the download, which then signs something.
    fn signs_to_download(&self) -> anyhow::Result<bool> {
        let releases = &self.task.statistics.releases;
        Ok(self.requests_access() && access::challenges::is_needed(&self.client, releases)?)
    }

    /// Fetches the models, and returns the comparison with them.
    fn download(&self, has_data: bool) -> anyhow::Result<Check<'_>> {
        let releases = &self.task.statistics.releases;
        if let Series::Window(window) = &self.series
            && self.requests_access()
        {
            access::challenges::obtain(&self.client, window.row.id, releases, self.out)?;
        }
        if self.kind() == JoinKind::Feedback && self.task.replays_requests() {
            for release in releases {
                pull::downloaded(&self.client, &release.to_string(), Files::ToRun, self.out)?;
            }
        }
        let runs_models = self.series.runs_model() && !self.invocation.has_scores();
        if has_data && runs_models && self.offer.is_new && takes_label_map(&self.task) {
            // The label check needs the models, whatever their size. The comparison warns of any that are still missing.
            let names = Vec::from_iter(releases.iter().map(ToString::to_string));
            drop(run_time::fetch_large(&self.client, &names, self.out));
        }
        match has_data {
            true => self.check_with_models(),
            false => self.check(),
        }
    }

    /// The comparison with the models that would run on the data, which downloads them.
    pub(super) fn check_with_models(&self) -> anyhow::Result<Check<'_>> {
        let check = self.check()?;
        if self.kind() == JoinKind::Challenge {
            if self.snapshot.get().is_some() || self.dataset().is_some_and(|name| Path::new(name).exists()) {
                self.table_models
                    .get_or_init(|| check::table_models(self.global, &self.task, self.out));
            }
            if !self.offer.is_new || self.invocation.has_scores() {
                return Ok(check);
            }
        }
        Ok(check.with_models(self.global, self.out))
    }

    /// Compares the data with the task, and registers nothing.
    pub(super) fn review(&self, named: &Named, check: &Check<'_>) -> anyhow::Result<Findings> {
        let has_scores = self.invocation.has_scores();
        let has_reported = self.kind() == JoinKind::Challenge && !self.offer.is_new;
        let review = Review {
            client: &self.client,
            out: self.out,
            check,
            map_accepted: (self.asks && self.offer.is_new).then_some(&self.map_accepted),
        };
        let mut found = review.bind(named, &self.data(check.models()))?;
        // The node refuses the labels only of a new report that it scores itself.
        if has_scores || has_reported {
            found
                .errors
                .retain(|error| !found.binding.refusals.contains(error));
        }
        // The node then says what became of the report that it has.
        if has_reported && named.registered().is_some() && self.task.statistics.extra.contract.is_none() {
            found.errors.clear();
        }
        Ok(found)
    }

    /// Checks the data, prints what is new about it, and registers it. A new source gets a budget of ε = `data_budget`.
    fn read(
        &self,
        named: Named,
        check: &Check<'_>,
        data_budget: Option<f64>,
    ) -> anyhow::Result<(Named, Findings)> {
        let mut found = self.review(&named, check)?;
        if self.asks && !self.invocation.has_scores() {
            let verdicts = found.label_verdicts(&self.task);
            found.warnings.retain(|line| !verdicts.contains(line));
        }
        let earlier = check.earlier.clone().unwrap_or_default();
        found.notes.retain(|line| !earlier.notes.contains(line));
        found.warnings.retain(|line| !earlier.warnings.contains(line));
        check::confirm(&found, !self.asks, self.out)?;
        found.notes.splice(..0, earlier.notes);
        found.warnings.splice(..0, earlier.warnings);
        let choice = self.data(check.models());
        let named = named.register(&self.client, &found, &choice, data_budget, self.out)?;
        Ok((named, found))
    }

    /// Plans the join with the registered data, says what that adds to the `first` plan, and asks if it costs more or leaves persons out.
    fn confirm(
        &self,
        first: &PlannedJoin,
        named: Option<Named>,
        mut found: Findings,
    ) -> anyhow::Result<Prepared> {
        let draws = named
            .iter()
            .filter_map(Named::registered)
            .any(|data| self.draws(data));
        let stage = if draws {
            JoinStage::Sample
        } else {
            JoinStage::Terms
        };
        let plan = self.plan(&self.request(stage, named.as_ref(), Some(&found))?)?;
        self.refuse_planned(&plan, named.as_ref())?;
        if let Some(notice) = plan.preview.per_site.map(PerSite::notice) {
            if !self.asks {
                self.out.warning(&notice);
            }
            found.warnings.insert(0, notice);
        }
        let was_asked = self.asks && first.needs_consent;
        let mut shown = if was_asked {
            first.warnings.clone()
        } else {
            Vec::new()
        };
        let is_feedback = self.kind() == JoinKind::Feedback;
        // Without a question, the warnings of a feedback series follow its result.
        for warning in plan.warnings.iter().filter(|_| self.asks || !is_feedback) {
            if !shown.contains(warning) && !found.warnings.contains(warning) && !found.notes.contains(warning)
            {
                self.out.warning(warning);
                shown.push(warning.clone());
            }
        }
        let sample = match draws && !is_feedback {
            true => clauses::sample(&plan.preview),
            false => Vec::new(),
        };
        sample.iter().for_each(|line| self.out.note(line));
        if draws && plan.preview.sampled && !(was_asked && first.preview.sampled) {
            check::ask("Join at this cost?", !self.asks, self.out)?;
        } else if leaves_persons_out(&plan) {
            check::ask("Join anyway?", !self.asks, self.out)?;
        }
        Ok(Prepared {
            named,
            found,
            plan,
            sample,
            shown,
            padded: None,
        })
    }

    /// Whether the last plan shows who is in the report, which reads the dataset again.
    fn draws(&self, data: &Dataset) -> bool {
        match self.kind() {
            JoinKind::Challenge => self.offer.is_new && is_needed(data, self.task.statistics.records_max),
            JoinKind::Feedback => self.asks && data.persons.is_some(),
            JoinKind::Campaign => true,
        }
    }
}

/// Whether budgets keep persons out of a new report to a feedback series.
fn leaves_persons_out(plan: &PlannedJoin) -> bool {
    let next = plan.expected.as_ref().and_then(|expected| expected.dataset_plan);
    next.is_some_and(|next| !next.has_report())
        && plan.preview.sample.is_some_and(|counts| counts.left_out > 0)
}
