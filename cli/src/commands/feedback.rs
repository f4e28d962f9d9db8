//! `label` and `feedback`: labels and ratings for the predictions that this node and its servers made. Nothing leaves the machine
//! except what a series reports privately.

pub(super) mod check;
mod export;
mod first_window;
pub(super) mod hints;
mod import;
pub(super) mod intake;
mod labelling;
mod log;
pub(super) mod series;
pub(super) mod show;
pub(super) mod snapshots;
mod spec;

use std::fmt::Write as _;
use std::path::Path;

use fieldmark_api::feedback::{
    CalibrationDrift, EraseRequests, ErasedRequests, FeedbackOutcome, ForgetServed, ForgottenServed,
    GiveFeedback, GiveTruth, Served, ServedPrediction, WaitingPrediction,
};
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_node::home::now_ms;
use fieldmark_node::home::{Endpoint, Home};
use fieldmark_node::http::api::scope::Scope;
use fieldmark_node::services::disclosure::overlap_warnings;
use fieldmark_node::services::traffic::log::RequestIds;
use fieldmark_node_core::series::feedback::offers;
use fieldmark_pipeline::is_image;
use fieldmark_protocol::ServedId;
use fieldmark_results::traffic::satisfaction;
use serde_json::json;

use super::JoinCommand;
use super::series::{SeriesKind, leave, list, stop};
use crate::args::feedback::{Forget, Give, JoinWindows, Prune};
use crate::args::{Feedback, FeedbackAction, Global, Label};
use crate::client::{Client, data_dir, encoded};
use crate::failure::{Exit, Failure, classify};
use crate::output::Output;
use crate::text;

/// The most open series that are mentioned for a model.
const SERIES_MAX: usize = 3;
/// Most characters of a text or an answer that are shown to people; `--json` has all.
const SHOWN_MAX: usize = 400;

/// `label`
pub(crate) fn label(global: &Global, args: &Label, out: &Output) -> anyhow::Result<()> {
    if !args.list {
        let endpoint = Endpoint::find(&data_dir(global)?)?;
        let token = Scope::LABELLING.token(&endpoint.token);
        // The token stands behind the '#', which no browser sends to a server.
        let url = format!("http://{}/label#token={token}", endpoint.address);
        let answer = json!({ "url": url });
        return out.result(&answer, || {
            format!(
                "Open this URL in a browser on this machine. Anyone who has the URL can see recorded requests and label them:\n  {url}\n"
            )
        });
    }
    let order = if args.uncertain { "uncertain" } else { "field" };
    let mut path = format!("served?order={order}&limit={}", args.limit);
    if let Some(reference) = &args.reference {
        let _ = write!(path, "&release={}", encoded(reference));
    }
    let answer = Client::connect(global)?.get::<Served>(&path)?;
    out.result(&answer, || waiting_text(&answer))
}

/// `feedback`
pub(crate) fn feedback(
    global: &Global,
    args: &Feedback,
    join: JoinCommand<JoinWindows>,
    out: &Output,
) -> anyhow::Result<()> {
    match &args.action {
        FeedbackAction::Log(args) => log::log(global, args, out),
        FeedbackAction::Import(args) => import::import(global, args, out),
        FeedbackAction::Export(args) => export::export(global, args, out),
        FeedbackAction::Give(args) => give(global, args, out),
        FeedbackAction::Show(args) => show::show(global, args, out),
        FeedbackAction::Check(args) => check::check(global, args, out),
        FeedbackAction::Report(args) => series::report(global, &args.reference, out),
        FeedbackAction::Join(args) => join(global, args, out),
        FeedbackAction::Leave(args) => leave(global, SeriesKind::Feedback, &args.reference, out),
        FeedbackAction::Stop(args) => stop(global, SeriesKind::Feedback, args, out),
        FeedbackAction::Token { replica } => intake::token(global, *replica, out),
        FeedbackAction::List(args) => list(global, SeriesKind::Feedback, args, out),
        FeedbackAction::Windows => series::windows(global, out),
        FeedbackAction::Plan(args) => series::create(global, args, true, out),
        FeedbackAction::Create(args) => series::create(global, args, false, out),
        FeedbackAction::Next(args) => series::next(global, args, out),
        FeedbackAction::Forget(Forget { days: Some(days), .. }) | FeedbackAction::Prune(Prune { days }) => {
            prune(global, *days, out)
        }
        FeedbackAction::Forget(Forget { id, days: None }) => forget(global, id, out),
    }
}

/// One line for each series that measures a model of this name and that this node could join, with its cost and the command. It
/// reads the store itself, so it never waits for a node; on any error there are no lines.
pub(crate) fn open_series(global: &Global, model_name: &str) -> Vec<String> {
    let found = stored(global)
        .and_then(|(_, store)| Ok(offers::open_series(&store, model_name, now_ms(), SERIES_MAX)?));
    let line = |series: offers::OpenSeries| {
        let scope = match series.forecast.per_person {
            Some(_) => "per person and window".to_owned(),
            None => format!(
                "in total over {}",
                text::plural(series.forecast.windows as usize, "window")
            ),
        };
        text::plain(&format!(
            "The series '{}' measures {model_name} on companies' own data, for ε = {} {scope}: {}",
            series.name,
            series::epsilon(&series.forecast),
            series::join_command(&series.name, &series.forecast, series.needs_trust)
        ))
    };
    found.unwrap_or_default().into_iter().map(line).collect()
}

/// The data directory, and its store as it is now.
pub(super) fn stored(global: &Global) -> anyhow::Result<(Home, RocksStore)> {
    let home = Home::open(&data_dir(global)?)?;
    let store = home.read_ledger()?;
    Ok((home, store))
}

/// Warns of requests that a series reports and that are also rows of a dataset with another budget. The output is complete without it.
pub(super) fn warn_of_overlap(global: &Global, out: &Output) {
    let search = || {
        stored(global)
            .ok()
            .and_then(|(home, store)| overlap_warnings(&store, &home).ok())
    };
    search()
        .into_iter()
        .flatten()
        .for_each(|warning| out.warning(&text::plain(&warning)));
}

/// The ids of requests, some of which may be named by the path of their logged image, from `directory` or the working directory.
fn resolve_images<'i>(global: &Global, directory: &Path, ids: impl IntoIterator<Item = &'i mut String>) {
    let mut paths = ids
        .into_iter()
        .filter(|id| is_image(Path::new(id.as_str())))
        .peekable();
    let home = paths
        .peek()
        .and_then(|_| Home::open(&data_dir(global).ok()?).ok());
    if let Some(known) = home.and_then(|home| RequestIds::open(&home)) {
        for id in paths {
            if let Some(own) = known.of_image(id, directory) {
                *id = own;
            }
        }
    }
}

/// Has the node store everything that servers have spooled, which it does before it takes any labels.
pub(super) fn catch_up(client: &Client) -> anyhow::Result<()> {
    client
        .post::<FeedbackOutcome>("served/labels", &GiveFeedback { items: Vec::new() })
        .map(drop)
}

/// `feedback label`
fn give(global: &Global, args: &Give, out: &Output) -> anyhow::Result<()> {
    let is_rating = args.rating.is_some() || args.withdraw;
    let is_plain = args.row.is_none() && args.model.is_none() && args.time.is_none();
    let rating = args
        .rating
        .as_ref()
        .map(|rating| satisfaction(rating, args.scale));
    let mut id = args.request_id.clone();
    resolve_images(global, Path::new(""), [&mut id]);
    let item = fieldmark_api::feedback::Feedback {
        id,
        row: args.row,
        model: args.model.clone(),
        label: args.truth.clone(),
        is_nested: false,
        column: None,
        by_name: false,
        satisfaction: rating.transpose().map_err(Failure::usage)?,
        comment: args.comment.clone(),
        withdraws_rating: args.withdraw,
        predicted_at_ms: args.time,
        at_ms: now_ms(),
    };
    let request_id = match args.truth {
        _ if is_rating => None,
        None => Some(only_prediction(global, &item)?),
        Some(_) => args.request_id.parse::<ServedId>().ok().filter(|_| is_plain),
    };
    if let Some(request_id) = request_id {
        let body = GiveTruth {
            request_id,
            truth: args.truth.clone().unwrap_or_default(),
            right: args.truth.is_none().then_some(args.right),
            local: false,
        };
        match Client::connect(global).and_then(|client| client.post::<ServedPrediction>("feedback", &body)) {
            Ok(kept) => return out.result(&kept, || given_text(&kept)),
            // A caller's id can look like that of a prediction.
            Err(error)
                if args.truth.is_some() && matches!(classify(&error).0, Exit::NotFound | Exit::NoNode) => {}
            Err(error) => return Err(error),
        }
    }
    item.check().map_err(Failure::usage)?;
    let outcome = import::send(global, &[item], out)?;
    if let Some(why) = outcome.rejected_ids.values().next() {
        return Err(Failure::new("invalid", format!("{}: {why}", args.request_id)).into());
    }
    if outcome.unknown > 0 {
        return Err(not_stored(&args.request_id, ". The feedback is kept until it arrives").into());
    }
    import::warn(&outcome, out);
    out.result(&outcome, || import::outcome_text(&outcome, 0))
}

fn not_stored(id: &str, consequence: &str) -> Failure {
    Failure::not_found(format!(
        "request '{id}' not found on this node; it has not been logged yet, was not sampled, or has expired{consequence}"
    ))
}

/// The one prediction that `--correct` or `--incorrect` is about.
fn only_prediction(global: &Global, item: &fieldmark_api::feedback::Feedback) -> anyhow::Result<ServedId> {
    catch_up(&Client::connect(global)?)?;
    let (home, store) = stored(global)?;
    let invalid = |why: &str| Failure::new("invalid", format!("{}: {why}", item.id));
    let found = fieldmark_node::services::traffic::import::find(&home, &store, item)?;
    match found.map_err(|why| invalid(&why))?.as_slice() {
        [only] => Ok(*only),
        [] => Err(not_stored(&item.id, "").into()),
        _ => Err(invalid("several models responded to this request; choose one with --model").into()),
    }
}

/// `feedback forget --id`
fn forget(global: &Global, ids: &[String], out: &Output) -> anyhow::Result<()> {
    let mut ids = ids.to_vec();
    resolve_images(global, Path::new(""), &mut ids);
    let client = Client::connect(global)?;
    let erased = snapshots::erasing(&client, out, || {
        client.post::<ErasedRequests>("served/erase", &EraseRequests { ids })
    })?;
    out.result(&erased, || {
        let count = usize::try_from(erased.forgotten).unwrap_or(usize::MAX);
        let mut lines = vec![format!("erased {}", text::plural(count, "prediction"))];
        lines.extend(
            (!erased.unknown_ids.is_empty())
                .then(|| format!("ids not found: {}", text::joined(&erased.unknown_ids))),
        );
        lines.join("\n")
    })
}

/// `feedback prune`
fn prune(global: &Global, days: u32, out: &Output) -> anyhow::Result<()> {
    let before_ms = match days {
        // Only erasing everything lets a full request pool take every request again.
        0 => u64::MAX,
        _ => now_ms().saturating_sub(u64::from(days) * 86_400_000),
    };
    let client = Client::connect(global)?;
    let answer = snapshots::erasing(&client, out, || {
        client.post::<ForgottenServed>("served/forget", &ForgetServed { before_ms })
    })?;
    out.result(&answer, || format!("deleted {} predictions\n", answer.forgotten))
}

fn given_text(kept: &ServedPrediction) -> String {
    let verdict = kept.correct.map_or(
        "labelled",
        |is_correct| if is_correct { "correct" } else { "incorrect" },
    );
    let counted = if kept.counted {
        "it counts towards the field score"
    } else {
        "it was not sampled for the field score"
    };
    format!(
        "the prediction {} was {verdict}; {counted}\n",
        text::cut(&kept.answer, SHOWN_MAX)
    )
}

fn waiting_text(answer: &Served) -> String {
    // Only language models answer without probabilities.
    let is_language = |waiting: &WaitingPrediction| waiting.prediction.probabilities.is_empty();
    let has_texts = answer.waiting.iter().any(is_language);
    let row = |waiting: &WaitingPrediction| {
        let kept = &waiting.prediction;
        let id = kept
            .id
            .as_deref()
            .map_or_else(|| kept.request_id.to_string(), text::plain);
        let mut row = vec![
            kept.row
                .map_or_else(|| id.clone(), |row| format!("{id} (row {row})")),
            waiting.name.clone(),
            text::cut(&kept.answer, SHOWN_MAX),
            text::yes(kept.counted).to_owned(),
        ];
        let input = match waiting.columns.as_slice() {
            [] => asked(kept).unwrap_or_default().to_owned(),
            columns => Vec::from_iter(columns.iter().map(|column| column.join("="))).join(", "),
        };
        row.extend(has_texts.then(|| text::cut(&input, SHOWN_MAX)));
        row
    };
    let rows: Vec<_> = answer.waiting.iter().map(row).collect();
    if rows.is_empty() {
        return "no predictions are waiting for a label\n".to_owned();
    }
    let mut header = vec!["REQUEST", "MODEL", "PREDICTION", "COUNTED"];
    header.extend(has_texts.then_some("INPUT"));
    text::table(&header, &rows)
}

/// The text that a prediction is about, while it is kept.
fn asked(kept: &ServedPrediction) -> Option<&str> {
    let first = kept.input.as_ref()?.as_object()?.values().next()?;
    first.get(0).unwrap_or(first).as_str()
}

/// Whether confidence still says how often it is right.
pub(super) fn calibration(found: &CalibrationDrift) -> String {
    match (found.statistic, found.drifted) {
        (Some(_), true) => format!("drifted, error {:.3}", found.error),
        (Some(_), false) => format!("stable, error {:.3}", found.error),
        (None, _) => "too few labels".to_owned(),
    }
}
