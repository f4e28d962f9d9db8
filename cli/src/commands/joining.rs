//! The steps that every join takes before it commits: the terms, the question, the download and the reading of the data.
//!
//! Others see the check of the operator's domain, a request for access, a download and the report. The reading between two of them must
//! not show. Rows and texts are read after the download, and the node pads that. One image or recording can take as long as thousands
//! of rows, so those are read before anything that others see.

use std::cell::Cell;
use std::time::{Duration, Instant};

use fieldmark_api::challenges::{JoinStep, Mode, PerSite};
use fieldmark_api::datasets::Dataset;
use fieldmark_node::datasets::timing;
use fieldmark_node::private_eval::conformance::Findings;
use serde_json::Value;

use super::contract::{self, Check};
use super::datasets::joining::{DataChoice, Named};
use super::datasets::waiting;
use super::preview;
use super::terms::Terms;
use crate::client::Client;
use crate::failure::Failure;
use crate::output::{Output, add_field};
use crate::text;

/// What differs between the three joins.
pub(super) trait Route {
    /// The comparison of data with the task, without its models.
    fn check(&self) -> anyhow::Result<Check<'_>>;

    fn data<'c>(&'c self, check: &'c Check<'_>) -> DataChoice<'c>;

    /// The terms with this data, from the node.
    fn terms(&self, named: Option<&Named>, step: JoinStep) -> anyhow::Result<Terms<'_>>;

    /// Whether a join on these terms commits its owner to anything new. Fails with what the node can already tell that it would refuse.
    fn is_open(&self, terms: &Terms<'_>, named: Option<&Named>) -> anyhow::Result<bool>;

    /// Whether the data must be found usable before [`Route::download`], which then signs something.
    fn signs_to_download(&self) -> anyhow::Result<bool> {
        Ok(false)
    }

    /// Fetches the models, and returns the comparison with them.
    fn download(&self, has_data: bool) -> anyhow::Result<Check<'_>>;

    /// Compares the data with the task.
    fn review(&self, named: &Named, check: &Check<'_>) -> anyhow::Result<Findings>;
}

/// The state that a join keeps between its steps.
pub(super) struct Session<'a> {
    pub(super) client: Client,
    out: &'a Output,
    /// Whether a user at a terminal is asked.
    pub(super) asks: bool,
    /// Since the last event that others can see.
    reading: Cell<Option<Reading>>,
}

/// Measures how long data has been read.
#[derive(Clone, Copy)]
struct Reading {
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
}

/// A join that only remains to be posted.
#[derive(Default)]
pub(super) struct Prepared {
    /// With the label map of the join.
    pub(super) dataset: Option<Dataset>,
    /// All of it has been printed.
    pub(super) found: Findings,
    /// The terms, unless the owner has seen them.
    pub(super) unseen: Option<String>,
    /// Whether the owner has accepted the cost of sampling.
    pub(super) accepts_sampling: bool,
    /// The node's warnings that were printed with the question.
    pub(super) shown: Vec<String>,
    /// How the join changes an earlier choice.
    pub(super) changes: Vec<String>,
    planned: Option<Duration>,
}

impl Prepared {
    /// The text of the result.
    pub(super) fn text(&self, outcome: String) -> String {
        Vec::from_iter(self.unseen.clone().into_iter().chain([outcome])).join("\n\n")
    }

    /// Adds to the JSON of the result.
    pub(super) fn add_to(&self, value: &mut Value) {
        add_field(value, "changes", &self.changes);
        add_field(
            value,
            "reading_seconds",
            self.planned.map(|time| time.as_secs_f64()),
        );
    }
}

impl<'a> Session<'a> {
    pub(super) fn new(client: Client, is_confirmed: bool, out: &'a Output) -> Self {
        Self {
            client,
            out,
            asks: out.can_ask() && !is_confirmed,
            reading: Cell::new(None),
        }
    }

    /// How far this join has come, for each request to the node.
    pub(super) fn step(&self) -> JoinStep {
        self.reading
            .get()
            .map_or_else(JoinStep::default, |reading| JoinStep {
                terms_only: false,
                read_ms: Some(u64::try_from(reading.elapsed(self.out).as_millis()).unwrap_or(u64::MAX)),
                registered: reading.registers,
            })
    }

    /// Shows the terms and asks, fetches the models, and checks and registers the data.
    pub(super) fn prepare(&self, route: &impl Route, mut named: Option<Named>) -> anyhow::Result<Prepared> {
        let (mut plain, mut prepared) = (route.check()?, Prepared::default());
        plain.is_preliminary = true;
        let (mut terms, mut earlier) = (None, None);
        if self.asks {
            terms = Some(self.ask(route, named.as_ref(), &mut prepared)?);
        }
        let choice = route.data(&plain);
        if named.as_ref().is_some_and(|named| named.is_parsed(&choice)) {
            waiting::until_free(self.client.home(), self.out);
        }
        let has_media = |named: &Named| plain.mode == Mode::Isolated && named.has_media(&choice);
        let signs = route.signs_to_download()?;
        if let Some(first) = named.as_ref().filter(|named| signs || has_media(named)) {
            let was_seen = terms
                .as_ref()
                .is_some_and(|terms| terms.found.operator_domain.is_some());
            let (dataset, found) = self.read_first(route, (first, &plain), was_seen)?;
            named = dataset.map(|data| Named::Registered(Box::new(data))).or(named);
            earlier = Some(found);
        }
        if !self.asks {
            // The node checks the operator's domain now, and not in the midst of the reading.
            route.terms(named.as_ref(), self.terms_step())?;
        }
        let mut check = route.download(
            named
                .as_ref()
                .is_some_and(|named| !matches!(named, Named::Unknown(_))),
        )?;
        check.earlier = earlier;
        if let Some(named) = &named {
            let registers = named.is_parsed(&route.data(&check));
            self.reading.set(Some(Reading::start(registers, self.out)));
            (prepared.dataset, prepared.found) = self.read(route, (named, &check))?;
            let padded = prepared.dataset.as_ref().filter(|_| check.mode == Mode::Isolated);
            prepared.planned = padded.map(|data| timing::joining(&data.declaration(), registers));
        }
        let named = prepared
            .dataset
            .clone()
            .map(|data| Named::Registered(Box::new(data)))
            .or(named);
        let last = route.terms(named.as_ref(), self.terms_step())?;
        if let Some(per_site) = PerSite::of(plain.task) {
            prepared.found.warnings.insert(0, per_site.notice());
            if !self.asks {
                self.out.warning(&per_site.notice());
            }
        }
        (prepared.changes, prepared.unseen) = (last.changes(), (!self.asks).then(|| last.text()));
        Ok(prepared)
    }

    fn terms_step(&self) -> JoinStep {
        JoinStep {
            terms_only: true,
            ..self.step()
        }
    }

    /// Shows the terms before anything is downloaded or registered, and asks.
    fn ask<'r>(
        &self,
        route: &'r impl Route,
        named: Option<&Named>,
        prepared: &mut Prepared,
    ) -> anyhow::Result<Terms<'r>> {
        let terms = route.terms(named, self.terms_step())?;
        if !route.is_open(&terms, named)? {
            return Ok(terms);
        }
        if !preview::is_protected(&terms.found) {
            let message = "your trust policy does not cover this committee, which --dry-run shows. If you believe that one of its \
                           aggregators is honest, name them all in `fieldmark trust add A B`";
            return Err(Failure::new("refused", message).into());
        }
        preview::own_totals(terms.found.per_site)
            .iter()
            .for_each(|notice| self.out.note(notice));
        self.out.note(&terms.text());
        terms
            .warnings
            .iter()
            .for_each(|warning| self.out.warning(&text::plain(warning)));
        contract::ask("Join on these terms?", false, self.out)?;
        prepared.accepts_sampling = terms.found.sampled;
        prepared.shown.clone_from(&terms.warnings);
        Ok(terms)
    }

    /// Reads the data before the download. If the start `was_seen`, the end shows only a multiple of the planned time.
    fn read_first(
        &self,
        route: &impl Route,
        (named, check): (&Named, &Check<'_>),
        was_seen: bool,
    ) -> anyhow::Result<(Option<Dataset>, Findings)> {
        let reading = Reading::start(named.is_parsed(&route.data(check)), self.out);
        // While the join reads, the node contacts nobody for the terms. It refuses what it can, and opens a registered dataset.
        self.reading.set(Some(reading));
        route.terms(Some(named), self.terms_step())?;
        let (dataset, found) = self.read(route, (named, check))?;
        self.reading.set(None);
        if let Some(data) = dataset.as_ref().filter(|_| was_seen || reading.registers) {
            let read = reading.elapsed(self.out);
            let planned = match named.has_media(&route.data(check)) {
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
        Ok((dataset, found))
    }

    /// Checks the data, prints what is new about it, and registers it.
    fn read(
        &self,
        route: &impl Route,
        (named, check): (&Named, &Check<'_>),
    ) -> anyhow::Result<(Option<Dataset>, Findings)> {
        let (mut found, choice) = (route.review(named, check)?, route.data(check));
        let earlier = check.earlier.clone().unwrap_or_default();
        found.notes.retain(|line| !earlier.notes.contains(line));
        found.warnings.retain(|line| !earlier.warnings.contains(line));
        contract::confirm(&found, !self.asks, self.out)?;
        found.notes.splice(..0, earlier.notes);
        found.warnings.splice(..0, earlier.warnings);
        Ok((named.register(&self.client, &found, &choice, self.out)?, found))
    }
}

/// A step as the query of a request.
pub(super) fn query(step: JoinStep) -> String {
    let read = text::optional(step.read_ms.map(|millis| format!("&read_ms={millis}")));
    format!(
        "terms_only={}&registered={}{read}",
        step.terms_only, step.registered
    )
}
