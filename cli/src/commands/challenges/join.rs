//! `challenge join`: in isolated mode the node does the work, and in trusted mode this command scores the records first.

use std::cell::OnceCell;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use fieldmark_api::approvals::{ApprovalState, PendingJoin, RemoteScoring};
use fieldmark_api::budgets::format_epsilon;
use fieldmark_api::challenges::{
    ChallengeDetail, JoinChallenge, JoinPreview, JoinStep, JoinedChallenge, Mode, OwnContribution, ScoredSums,
};
use fieldmark_api::datasets::Dataset;
use fieldmark_api::series::JoinKind;
use fieldmark_node::datasets::held_out::Split;
use fieldmark_node::datasets::sample::is_needed;
use fieldmark_node::home::Home;
use fieldmark_node::private_eval::Trusted;
use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_pipeline::{Prompting, Request};
use fieldmark_prediction::Signature;
use fieldmark_protocol::task::Task;
use fieldmark_supervisor::IsolationLevel;

use super::{entering, preview, tell};
use crate::advice::advised;
use crate::answer::Answer;
use crate::args::Global;
use crate::args::challenges::Join;
use crate::args::scopes::Fact;
use crate::client::{Client, encoded};
use crate::commands::audit::events;
use crate::commands::binding::Review;
use crate::commands::contract::{self, Check};
use crate::commands::datasets::joining::{self as dataset, DataChoice, Named};
use crate::commands::joining::{Prepared, Route, Session, query};
use crate::commands::sample::{self, Draw};
use crate::commands::terms::{self, Terms};
use crate::commands::{access, approvers, host, isolation, policy, series};
use crate::failure::Failure;
use crate::output::{Output, add_field};
use crate::text;

/// How often the node is asked whether the trial is over.
const LOOK: Duration = Duration::from_millis(100);
/// How long the command waits for models to be downloaded. The node goes on afterwards.
const DOWNLOAD_WAIT: Duration = Duration::from_secs(20);

/// A challenge that is about to be joined.
pub(super) struct Joining<'a> {
    pub(super) global: &'a Global,
    pub(super) args: &'a Join,
    pub(super) out: &'a Output,
    pub(super) session: Session<'a>,
    pub(super) challenge: ChallengeDetail,
    pub(super) task: Task,
    pub(super) mode: Mode,
    /// The task's models, if they decide how a file is read.
    models: OnceCell<Vec<Signature>>,
}

/// `challenge join`
pub(super) fn join(global: &Global, args: &Join, out: &Output) -> anyhow::Result<()> {
    let joining = Joining::new(global, args, out)?;
    let named = dataset::find(&joining.session.client, &joining.choice(), out)?;
    out.warn_unused();
    if args.dry_run && args.follow {
        out.note(
            "this previews one window; --follow would also join the later ones, up to a total ε of --budget",
        );
    }
    if args.dry_run {
        return preview::preview(&joining, &named);
    }
    if matches!(named, Named::File(..)) {
        // The mode decides how the file is read.
        fieldmark_node_core::series::contributor::supports(&joining.task, joining.mode)?;
    }
    let prepared = joining.session.prepare(&joining, Some(named))?;
    submit(&joining, &prepared)?;
    let Prepared { dataset, found, .. } = prepared;
    let reference = &args.challenge.reference;
    let advice =
        dataset.and_then(|data| dataset::label_advice(&data, JoinKind::Challenge, reference, &found));
    if let Some(advice) = advice {
        out.warning(&advice);
    }
    Ok(())
}

/// Joins or requests approval, and prints the result. What was found about the data has been printed before.
fn submit(joining: &Joining<'_>, prepared: &Prepared) -> anyhow::Result<()> {
    let (dataset, found) = (prepared.dataset.as_ref(), &prepared.found);
    let mut shown = found.lines();
    let (global, args, out) = (joining.global, joining.args, joining.out);
    let name = dataset.map_or(&args.dataset, |dataset| &dataset.name);
    let is_new = joining.is_new();
    if let Some(dataset) = dataset.filter(|_| is_new) {
        shown.extend(joining.confirm_sample(dataset, prepared.accepts_sampling)?);
    }
    let remote = joining.remote_scoring()?.filter(|_| is_new);
    if remote.is_some() {
        let pending = Answer::<PendingJoin>::parse(&joining.post(name, found, None, remote.clone())?)?;
        if pending.approval.state == ApprovalState::Waiting {
            return approvers::print_waiting(global, &pending, out);
        }
    }
    let scored = match dataset {
        Some(dataset) if is_new && joining.mode == Mode::Trusted => {
            Some(joining.admitted_and_scored(dataset, &shown)?)
        }
        _ => None,
    };
    let (scored, warnings) = scored.unzip();
    let warnings = warnings.or_else(|| (!shown.is_empty()).then(|| shown.clone()));
    let response = joining.post(name, found, scored, remote)?;
    let Some(joined) = approvers::joined(global, &response, out)? else {
        return Ok(());
    };
    print_joined(joining, &joined, prepared, warnings, &shown)
}

/// Prints the result of a join. `shown` are the lines about the data that were printed before it.
fn print_joined(
    joining: &Joining<'_>,
    joined: &Answer<JoinedChallenge>,
    prepared: &Prepared,
    warnings: Option<Vec<String>>,
    shown: &[String],
) -> anyhow::Result<()> {
    let (out, name) = (joining.out, &joined.dataset);
    let own = joining.outcome(joined)?;
    let mut value = serde_json::to_value(joined)?;
    add_field(&mut value, "binding", prepared.found.binding.to_json());
    prepared.add_to(&mut value);
    if let Some(own) = &own {
        add_field(&mut value, "contribution", own);
    }
    if let Some(warnings) = warnings {
        add_field(&mut value, "warnings", warnings);
    }
    out.result(&value, || {
        let window = match &joined.told {
            Some(told) => text::plain(&advised(told, joined.remedy.as_deref())),
            None if joined.joined => joining.joined_text(name, own.as_ref()),
            None => "the node joins the next window when it opens".to_owned(),
        };
        prepared.text(match &joined.consent {
            Some(consent) => format!("{window}\n\n{}", entering::consent_text(consent)),
            None => window,
        })
    })?;
    if let Some(mut own) = own.filter(|own| own.mode == Mode::Isolated) {
        own.warnings.retain(|warning| !shown.contains(warning));
        tell(&own.warnings, out);
    }
    tell(&joined.notes, out);
    Ok(())
}

/// Why `--budget` does not pay for a task of this ε, if it does not.
pub(super) fn over_budget(cost: f64, args: &Join) -> Option<String> {
    let limit = args.budget?;
    (limit < cost).then(|| format!("the challenge costs ε = {cost}, more than --budget {limit}"))
}

impl Route for Joining<'_> {
    fn check(&self) -> anyhow::Result<Check<'_>> {
        Ok(self.check_with(false))
    }

    fn data<'c>(&'c self, _: &'c Check<'_>) -> DataChoice<'c> {
        self.choice()
    }

    fn terms(&self, named: Option<&Named>, step: JoinStep) -> anyhow::Result<Terms<'_>> {
        let args = self.args;
        let mut found = self.preview_at(named.map_or("", Named::name), step)?.into_read();
        found.vendor_trust = self.mode == Mode::Trusted && !args.trust_models && args.scores.is_empty();
        let unit = terms::unit(&found, named, &args.registration);
        let later = self
            .limit()
            .map(|limit| format!(", and again for each later window, up to ε = {limit} in total"));
        let choice = self
            .limit()
            .map(|limit| terms::choice(&found, named, &self.choice(), limit));
        Ok(Terms {
            kind: JoinKind::Challenge,
            task: &self.task,
            choice: choice.transpose()?,
            unit,
            source: args.dataset.clone(),
            request: None,
            cost: format!(
                "ε = {} per {unit}{}",
                format_epsilon(found.reveals.epsilon),
                text::optional(later)
            ),
            more: vec![("records go to", args.servers.send_data_to.join(", "))],
            end: (!args.follow).then(|| "the report is sent".to_owned()),
            warnings: Vec::new(),
            found,
        })
    }

    fn is_open(&self, terms: &Terms<'_>, named: Option<&Named>) -> anyhow::Result<bool> {
        if self.args.follow {
            return Ok(!terms.is_repeated());
        }
        // The node decides only about registered data.
        let is_decided = self.is_new() && matches!(named, Some(Named::Registered(_) | Named::Unknown(_)));
        match terms.found.refused.clone().filter(|_| is_decided) {
            Some(refused) => Err(Failure::from(refused).into()),
            None => Ok(self.is_new()),
        }
    }

    fn signs_to_download(&self) -> anyhow::Result<bool> {
        let releases = &self.task.statistics.releases;
        Ok(self.args.accept_license
            && self.is_new()
            && access::challenges::is_needed(&self.session.client, releases)?)
    }

    fn download(&self, has_data: bool) -> anyhow::Result<Check<'_>> {
        if self.args.accept_license && self.is_new() && has_data {
            let releases = &self.task.statistics.releases;
            access::challenges::obtain(&self.session.client, self.challenge.row.id, releases, self.out)?;
        }
        self.load_table_models();
        Ok(self.check_with(self.challenge.protected && self.is_new()))
    }

    fn review(&self, named: &Named, check: &Check<'_>) -> anyhow::Result<Findings> {
        let mut found = self.bind(named, check, self.tries_models(named))?;
        if !found.errors.is_empty()
            && self.challenge.contract.is_none()
            && let Named::Registered(dataset) = named
        {
            // As in a dry run, the node's own refusal comes first.
            if !self.is_new() {
                found.errors.clear();
            } else if let Some(refused) = self.preview(&dataset.name)?.into_read().refused {
                return Err(Failure::from(refused).into());
            }
        }
        Ok(found)
    }
}

impl<'a> Joining<'a> {
    fn new(global: &'a Global, args: &'a Join, out: &'a Output) -> anyhow::Result<Self> {
        let client = Client::connect(global)?;
        let (challenge, task) = series::to_join(&client, &args.challenge.reference)?;
        challenge.notices.iter().for_each(|notice| out.warning(notice));
        if let Some(message) = over_budget(task.privacy.epsilon(), args).filter(|_| !args.dry_run) {
            return Err(Failure::new("budget", message).into());
        }
        let is_chosen = args.trust_models || !args.scores.is_empty();
        let mode = match (args.follow, is_chosen) {
            (true, _) => Mode::Isolated,
            (false, true) => Mode::Trusted,
            (false, false) => challenge.mode,
        };
        let has_options = !args.servers.endpoint.is_empty() || !args.runner.is_default_except_device();
        if mode == Mode::Isolated && has_options {
            let message = "options for servers and runners apply only with --trust-models; in isolated mode the node \
                runs the models with its own --isolation and the limits in its config.toml";
            return Err(Failure::usage(message).into());
        }
        if mode == Mode::Isolated {
            isolation::check_node(&client, args.runner.isolation)?;
            isolation::check_device(&client, args.runner.device)?;
        }
        let extra = &task.statistics.extra;
        out.observe(&[
            (Fact::Prompted, mode == Mode::Trusted && extra.prompt.is_some()),
            (Fact::Server, !extra.external.is_empty()),
            (Fact::Runner, !task.statistics.releases.is_empty()),
        ]);
        Ok(Self {
            models: OnceCell::new(),
            global,
            args,
            out,
            session: Session::new(client, args.yes, out),
            challenge,
            task,
            mode,
        })
    }

    fn post(
        &self,
        dataset: &str,
        found: &Findings,
        scored: Option<ScoredSums>,
        remote: Option<RemoteScoring>,
    ) -> anyhow::Result<String> {
        let args = self.args;
        let body = JoinChallenge {
            dataset: dataset.to_owned(),
            label_map: found.binding.label_map.clone(),
            scored,
            remote,
            epsilon_max: self.limit(),
        };
        let path = format!(
            "challenges/{}/join?{}",
            encoded(&args.challenge.reference),
            query(self.session.step())
        );
        self.out
            .during("joining", || self.session.client.post_text(&path, &body))
    }

    /// The most ε of all windows, with `--follow`.
    fn limit(&self) -> Option<f64> {
        self.args.budget.filter(|_| self.args.follow)
    }

    /// The servers that would receive records, if an approver has to agree first.
    fn remote_scoring(&self) -> anyhow::Result<Option<RemoteScoring>> {
        let hosts = self.args.servers.send_data_to.clone();
        if hosts.is_empty()
            || self.mode == Mode::Isolated
            || !policy::current(self.global).requires_approval()
        {
            return Ok(None);
        }
        let isolation = self.own_isolation()?;
        Ok(Some(RemoteScoring { hosts, isolation }))
    }

    /// Reads the models that decide how a file is read, which downloads them.
    pub(super) fn load_table_models(&self) {
        if self.challenge.protected && std::path::Path::new(&self.args.dataset).exists() {
            self.models
                .get_or_init(|| contract::table_models(self.global, &self.task, self.out));
        }
    }

    /// The comparison with the task. No model is downloaded unless `loads_models`.
    pub(super) fn check_with(&self, loads_models: bool) -> Check<'_> {
        let check = Check::new(&self.task, self.mode);
        match loads_models && self.args.scores.is_empty() {
            true => check.with_models(self.global, self.out),
            false => check,
        }
    }

    /// Binds the data, for a join or its dry run. No model runs unless `may_run`.
    pub(super) fn bind(&self, named: &Named, check: &Check<'_>, may_run: bool) -> anyhow::Result<Findings> {
        let args = self.args;
        let review = Review {
            global: self.global,
            client: &self.session.client,
            out: self.out,
            check,
            runner: (may_run && args.scores.is_empty()).then_some(&args.runner),
            may_ask: !args.yes && !args.dry_run && self.is_new(),
        };
        let mut found = review.bind(named, &self.choice())?;
        // The node refuses the labels only of a new report that it scores itself.
        if !args.scores.is_empty() || !self.is_new() {
            found
                .errors
                .retain(|error| !found.binding.refusals.contains(error));
        }
        Ok(found)
    }

    /// Whether the models first run on a sample: only for a user who can be asked, and for a challenge that the node would join.
    fn tries_models(&self, named: &Named) -> bool {
        let is_admitted = || match named {
            Named::Registered(dataset) => self
                .preview(&dataset.name)
                .is_ok_and(|found| found.refused.is_none()),
            // The node decides only about registered data, but its policy also applies to downloading and running a model.
            Named::File(..) | Named::Remapped(..) => self.challenge.protected,
            Named::Unknown(_) => false,
        };
        self.session.asks && self.args.scores.is_empty() && self.is_new() && is_admitted()
    }

    /// Whether this node has no report for the window, sent or under way.
    fn is_new(&self) -> bool {
        (self.challenge.contribution.as_ref()).is_none_or(|own| own.state == "failed")
    }

    pub(super) fn choice(&self) -> DataChoice<'_> {
        DataChoice {
            task: &self.task,
            is_join: true,
            dataset: &self.args.dataset,
            registration: &self.args.registration,
            budget: self.args.budget,
            cost: self.task.privacy.epsilon(),
            has_scores: !self.args.scores.is_empty(),
            may_remap: self.is_new(),
            models: self.models.get().map_or(&[], Vec::as_slice),
            refresh: None,
        }
    }

    /// What the node says of joining with a dataset.
    pub(super) fn preview(&self, dataset: &str) -> anyhow::Result<Answer<JoinPreview>> {
        self.preview_at(dataset, self.session.step())
    }

    fn preview_at(&self, dataset: &str, step: JoinStep) -> anyhow::Result<Answer<JoinPreview>> {
        let path = format!("challenges/{}", encoded(&self.args.challenge.reference));
        crate::commands::preview::fetch(&self.session.client, &path, (dataset, self.mode), step)
    }

    /// The task's ε, or the higher cost of sampling, rounded up.
    pub(super) fn epsilon(&self, found: &JoinPreview) -> f64 {
        match found.sampled {
            true => (found.reveals.epsilon * 100.0).ceil() / 100.0,
            false => self.task.privacy.epsilon(),
        }
    }

    /// Says who is in the report and what that costs. Returns those lines.
    fn confirm_sample(&self, dataset: &Dataset, is_accepted: bool) -> anyhow::Result<Vec<String>> {
        if !is_needed(dataset, self.task.statistics.records_max) {
            return Ok(Vec::new());
        }
        let found = self
            .out
            .during("drawing the sample", || self.preview(&dataset.name))?;
        let lines = crate::commands::preview::sample(&found);
        if let Some(message) = over_budget(self.epsilon(&found), self.args) {
            return Err(Failure::new("budget", format!("{message}. {}", lines.join(" "))).into());
        }
        sample::confirm(
            &found,
            self.args.yes || is_accepted || found.refused.is_some(),
            self.out,
        )?;
        Ok(lines)
    }

    /// Scores the records in trusted mode, once the node has said that it would take them. Also returns the warnings it printed.
    fn admitted_and_scored(
        &self,
        dataset: &Dataset,
        shown: &[String],
    ) -> anyhow::Result<(ScoredSums, Vec<String>)> {
        if let Some(refused) = self.preview(&dataset.name)?.into_read().refused {
            return Err(Failure::from(refused).into());
        }
        if !self.args.trust_models && self.args.scores.is_empty() {
            self.out.note("using trusted mode, because you trust the vendors of these models (see `fieldmark trust list`)");
        }
        let draw = Draw::new(
            self.global,
            Some(&self.session.client),
            (self.challenge.row.task, &self.task),
            dataset,
        )?;
        let (scored, mut notes) = self
            .score(dataset, draw.as_ref(), None)
            .context("nothing was charged or sent")?;
        notes.extend(scored.counts.warnings());
        notes.retain(|note| !shown.contains(note));
        tell(&notes, self.out);
        Ok((scored, [shown, &notes].concat()))
    }

    /// Scores the records, or at most `limit` of them.
    pub(super) fn score(
        &self,
        dataset: &Dataset,
        draw: Option<&Draw>,
        limit: Option<u32>,
    ) -> anyhow::Result<(ScoredSums, Vec<String>)> {
        let (args, servers) = (self.args, &self.args.servers);
        let mut options = fieldmark_imports::Options::default();
        (options.metric, options.reading.id) = (args.metric.clone(), args.registration.reading.id.clone());
        options.reading.label.clone_from(&args.registration.reading.label);
        let request = Request {
            limit,
            ignores_cache: servers.no_cache,
            scores: (!args.scores.is_empty()).then(|| (args.scores.clone(), options)),
            prompting: Prompting {
                endpoints: servers.endpoint.clone(),
                send_data_to: servers.send_data_to.clone(),
                api_key_variable: servers.api_key_env.clone(),
                concurrency: servers.concurrency.map(|count| count as usize),
                ..Prompting::default()
            },
            ..Request::default()
        };
        let entries = self.challenge.entries.iter();
        let titles: Vec<String> = entries
            .map(|entry| entry.name.clone().unwrap_or_else(|| entry.release.short()))
            .collect();
        let splits = Split::of_task(
            &*Home::open(self.session.client.home())?.snapshot()?,
            &self.task,
            &dataset.source,
        )?;
        let trusted = Trusted {
            splits: &splits,
            id: self.challenge.row.task,
            task: &self.task,
            titles: &titles,
            home: self.session.client.home(),
            dataset,
            request: &request,
            only: None,
        };
        events::data_transfer(
            self.global,
            "challenge join",
            &servers.send_data_to,
            Some(&dataset.name),
        )?;
        let isolation = self.own_isolation()?;
        let host = host::joining(self.global, &args.runner, self.out);
        let only = draw
            .map(|draw| trusted.draw(draw.drawn(), &host.secret()))
            .transpose()?;
        let (scored, notes) = Trusted {
            only: only.as_ref(),
            ..trusted
        }
        .score(&host)?;
        let admission = draw.and_then(|draw| draw.admission);
        Ok((
            ScoredSums {
                isolation,
                admission,
                vendor_trust: !args.trust_models && args.scores.is_empty(),
                ..scored
            },
            notes,
        ))
    }

    /// The level at which this command runs releases in trusted mode; `None` if it runs none.
    pub(super) fn own_isolation(&self) -> anyhow::Result<Option<IsolationLevel>> {
        if self.task.statistics.releases.is_empty() || !self.args.scores.is_empty() {
            return Ok(None);
        }
        Ok(Some(
            isolation::supervisor(self.global, self.args.runner.isolation)?
                .sandbox
                .level(),
        ))
    }

    /// The contribution that joining started, if it started one.
    fn outcome(&self, joined: &JoinedChallenge) -> anyhow::Result<Option<OwnContribution>> {
        if !joined.joined || joined.told.is_some() {
            return Ok(None);
        }
        let own = self.await_trial(joined);
        if own.is_err() && self.args.follow {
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
                .session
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

    fn joined_text(&self, dataset: &str, own: Option<&OwnContribution>) -> String {
        let name = text::plain(&self.challenge.row.name);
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
                    super::send_time(own, *at)
                )
            }
            Some(own) if own.is_fetching => "the node is still downloading the models".to_owned(),
            _ => "the node computes and sends the report".to_owned(),
        };
        format!(
            "joined '{name}' with dataset '{dataset}' in {} mode; {next}. Track progress with `fieldmark challenge show {name}`",
            self.mode.name()
        )
    }
}
