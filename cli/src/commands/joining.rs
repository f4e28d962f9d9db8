//! `challenge join`, `feedback join` and `campaign join`: the terms, the question, the download and the reading of the data.
//!
//! The node decides everything about a join, in its plan. No other command imports this module.
//!
//! Others see the check of the operator's domain, a request for access, a download and the report. The reading between two of them must
//! not show. Rows and texts are read after the download, and the node pads that. One image or recording can take as long as thousands
//! of rows, so those are read before anything that others see.

mod dry_run;
mod estimate;
mod invocation;
mod outcome;
mod preparation;
mod refitting;
mod request;
mod scoring;
mod terms;

use std::cell::{Cell, OnceCell};

use fieldmark_api::approvals::{ApprovalState, PendingJoin, RemoteScoring};
use fieldmark_api::campaigns::CampaignDetail;
use fieldmark_api::challenges::{ChallengeDetail, Mode};
use fieldmark_api::joins::{JoinResponse, JoinStage, PlannedJoin};
use fieldmark_api::series::JoinKind;
use fieldmark_node::services::traffic::dataset::PREFIX;
use fieldmark_pipeline::binding::describe_map;
use fieldmark_prediction::Signature;
use fieldmark_protocol::task::Task;

use self::invocation::Invocation;
use self::preparation::{Prepared, Reading};
use self::scoring::Scored;
use super::datasets::check::Check;
use super::datasets::joining::{self as dataset, DataChoice, Named};
use super::datasets::traffic::{self, NewSnapshot};
use super::invite::received::when_ready;
use super::{approvers, campaigns, series};
use crate::answer::Answer;
use crate::args::{self, Global};
use crate::client::{Client, encoded};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// `challenge join`
pub(crate) fn challenge(global: &Global, args: &args::challenges::Join, out: &Output) -> anyhow::Result<()> {
    run(global, &Invocation::of_challenge(args), out)
}

/// `feedback join`
pub(crate) fn feedback(
    global: &Global,
    args: &args::feedback::JoinWindows,
    out: &Output,
) -> anyhow::Result<()> {
    run(global, &Invocation::of_feedback(args), out)
}

/// `campaign join`
pub(crate) fn campaign(global: &Global, args: &args::campaigns::Join, out: &Output) -> anyhow::Result<()> {
    run(global, &Invocation::of_campaign(args), out)
}

fn run(global: &Global, invocation: &Invocation<'_>, out: &Output) -> anyhow::Result<()> {
    when_ready(global, &invocation.request.series, out, || {
        let session = Session::open(global, invocation, out)?;
        let named = session.find()?;
        out.warn_unused();
        match invocation.shared.dry_run {
            true => session.dry_run(named.as_ref()),
            false => session.submit(&session.prepare(named)?),
        }
    })
}

/// What is joined, as the node shows it.
enum Series {
    /// Of a challenge or feedback series.
    Window(Box<ChallengeDetail>),
    Campaign(Box<CampaignDetail>),
}

impl Series {
    /// Also returns the window's task, or the template of a campaign's rounds.
    fn to_join(client: &Client, kind: JoinKind, reference: &str) -> anyhow::Result<(Self, Task)> {
        if kind != JoinKind::Campaign {
            let (window, task) = series::to_join(client, reference)?;
            return Ok((Self::Window(Box::new(window)), task));
        }
        let path = format!("campaigns/{}?to_join=true", encoded(reference));
        let campaign = client.get::<CampaignDetail>(&path)?.into_read();
        let task = campaigns::signed(&campaign)?.round;
        Ok((Self::Campaign(Box::new(campaign)), task))
    }

    fn notices(&self) -> &[String] {
        match self {
            Self::Window(window) => &window.notices,
            Self::Campaign(campaign) => &campaign.notices,
        }
    }

    /// False for a campaign on tables.
    fn runs_model(&self) -> bool {
        match self {
            Self::Window(_) => true,
            Self::Campaign(campaign) => campaign.summary.runs_model(),
        }
    }
}

/// The state that a join keeps between its steps.
struct Session<'a> {
    global: &'a Global,
    out: &'a Output,
    client: Client,
    invocation: &'a Invocation<'a>,
    series: Series,
    task: Task,
    /// The plan without data, which has the mode.
    offer: PlannedJoin,
    /// How this command runs the models; `None` if the node does.
    scoring: Option<RemoteScoring>,
    /// Whether a user at a terminal is asked.
    asks: bool,
    /// Since the last event that others can see.
    reading: Cell<Option<Reading>>,
    /// Whether the user has accepted a label map that was offered.
    map_accepted: Cell<bool>,
    /// A challenge's models, if they decide how a file is read.
    table_models: OnceCell<Vec<Signature>>,
    /// The snapshot that `--dataset feedback:MODEL` has written.
    snapshot: OnceCell<NewSnapshot>,
}

impl<'a> Session<'a> {
    /// Finds the series, and refuses what needs no data. Contacts nobody.
    fn open(global: &'a Global, invocation: &'a Invocation<'a>, out: &'a Output) -> anyhow::Result<Self> {
        let client = Client::connect(global)?;
        let (series, task) = Series::to_join(&client, invocation.request.kind, &invocation.request.series)?;
        series.notices().iter().for_each(|notice| out.warning(notice));
        let offer = request::planned(&client, &request::stated(invocation, &series, JoinStage::Offer))?;
        invocation.check_following(offer.preview.standing.is_some())?;
        let mut session = Self {
            global,
            out,
            client,
            invocation,
            series,
            task,
            offer,
            scoring: None,
            asks: out.can_ask() && !invocation.shared.yes && !invocation.shared.dry_run,
            reading: Cell::new(None),
            map_accepted: Cell::new(false),
            table_models: OnceCell::new(),
            snapshot: OnceCell::new(),
        };
        session.admit(&session.offer, None)?;
        session.check_options()?;
        session.scoring = session.own_scoring()?;
        Ok(session)
    }

    fn kind(&self) -> JoinKind {
        self.invocation.request.kind
    }

    fn mode(&self) -> Mode {
        self.offer.preview.mode
    }

    /// `--dataset`, or else the dataset with which a challenge is followed; `None` for traffic.
    fn dataset(&self) -> Option<&str> {
        let standing = self.offer.preview.standing.as_ref();
        let followed = standing.filter(|_| self.invocation.request.options.follow);
        self.invocation.dataset.or_else(|| followed?.dataset.as_deref())
    }

    /// The comparison of data with the task, without its models.
    fn check(&self) -> anyhow::Result<Check<'_>> {
        let check = Check::new(&self.task, self.mode());
        match &self.series {
            Series::Window(_) => Ok(check),
            Series::Campaign(campaign) => check.of_campaign(campaign),
        }
    }

    /// What the command line says about the data. A file is read under the inputs of `models`, if the task needs that.
    fn data<'c>(&'c self, models: &'c [Signature]) -> DataChoice<'c> {
        let models: &[Signature] = match &self.series {
            Series::Window(_) if self.kind() == JoinKind::Feedback => models,
            Series::Window(_) => self.table_models.get().map_or(&[], Vec::as_slice),
            Series::Campaign(campaign) if campaign.summary.method().is_improvement() => models,
            Series::Campaign(_) => &[],
        };
        DataChoice {
            task: &self.task,
            is_join: true,
            dataset: self.dataset().unwrap_or_default(),
            registration: self.invocation.registration,
            budget: self.invocation.request.limit,
            has_scores: self.invocation.has_scores(),
            may_remap: self.offer.is_new,
            models,
            refresh: Some(&self.invocation.request.options).filter(|options| options.states_new_records()),
            traffic: self.snapshot.get(),
        }
    }

    /// What `--dataset` names; `None` for a join with traffic.
    fn find(&self) -> anyhow::Result<Option<Named>> {
        let rate = self.invocation.shared.traffic_rate;
        let Some(name) = self.dataset() else {
            let is_repeated = (self.offer.preview.standing.as_ref()).is_some_and(|own| own.dataset.is_none());
            if rate.is_some() && (is_repeated || self.task.reports_ratings()) {
                self.out.warning(
                    "--traffic-rate has no effect: only the first join of a series takes stored requests, and a series of ratings \
                     takes none",
                );
            }
            let note = describe_map(&self.stated_map()?);
            note.iter().for_each(|note| self.out.note(&text::plain(note)));
            return Ok(None);
        };
        if let Some(model) = name.strip_prefix(PREFIX) {
            let wanted = (model, rate.unwrap_or_default());
            let (named, snapshot) =
                traffic::find(self.global, &self.client, wanted, &self.data(&[]), self.out)?;
            if let Some(snapshot) = snapshot {
                self.snapshot.get_or_init(|| snapshot);
            }
            return Ok(Some(named));
        } else if rate.is_some() {
            let message =
                "--traffic-rate applies only to stored requests, as with --dataset feedback:MODEL; omit it";
            return Err(Failure::usage(message).into());
        }
        match dataset::find(&self.client, &self.data(&[]), self.out)? {
            Named::Unknown(_) if self.kind() == JoinKind::Feedback => {
                let message = format!(
                    "'{name}' is neither a file nor a registered dataset; `fieldmark data list` lists the datasets"
                );
                Err(Failure::not_found(message).into())
            }
            named => Ok(Some(named)),
        }
    }

    /// Scores the records in trusted mode, joins or requests approval, and prints the result.
    fn submit(&self, prepared: &Prepared) -> anyhow::Result<()> {
        if prepared.plan.approves_first {
            let pending = Answer::<PendingJoin>::parse(&self.post_join(prepared, None)?)?;
            if pending.approval.state == ApprovalState::Waiting {
                return approvers::print_waiting(self.global, &pending, self.out);
            }
        }
        let mut scored = match prepared.dataset().filter(|_| self.scoring.is_some()) {
            Some(dataset) => self.score_for_join(dataset, prepared)?,
            None => Scored::default(),
        };
        if let Series::Campaign(campaign) = &self.series {
            scored.warnings.extend(campaigns::futile_comparison(campaign));
            scored.warnings.iter().for_each(|line| self.out.warning(line));
        }
        let response = self.post_join(prepared, scored.sums.take())?;
        match approvers::joined::<JoinResponse>(self.global, &response, self.out)? {
            Some(joined) => self.print_joined(&joined, prepared, &scored),
            None => Ok(()),
        }
    }
}
