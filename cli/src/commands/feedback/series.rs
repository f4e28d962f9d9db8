//! `feedback join`, `feedback windows` and `feedback request`, and a series' forecast in words.

use anyhow::Context as _;
use fieldmark_api::challenges::{ChallengeDetail, ChallengeSpec, CreatedChallenge, Mistake, Mode, RunTime};
use fieldmark_api::feedback::{EnrolRelease, EnrolledRelease, FilledWindow, Forecast, Windows};
use fieldmark_node_core::budgets::EPSILON_DEFAULT;
use fieldmark_node_core::challenges::Draft;
use fieldmark_node_core::feedback::offers::{self, SeriesRequest};
use fieldmark_node_core::spec_file::SpecFile;
use fieldmark_protocol::task::Task;
use serde_json::json;

use crate::args::Global;
use crate::args::feedback::{JoinWindows, RequestSeries};
use crate::client::{Client, encoded};
use crate::commands::challenges::{pose, preview, run_time};
use crate::commands::pull;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text;

/// The cost of a series, to two decimals.
pub(super) fn epsilon(forecast: &Forecast) -> f64 {
    (forecast.epsilon * 100.0).round() / 100.0
}

/// The command that joins a series, with the options that it needs.
pub(in crate::commands) fn join_command(name: &str, forecast: &Forecast, has_ratings: bool) -> String {
    let budget = (forecast.epsilon >= EPSILON_DEFAULT)
        .then(|| format!(" --epsilon {}", forecast.epsilon.floor() + 1.0));
    let mode = if has_ratings { " --trust-models" } else { "" };
    format!(
        "fieldmark feedback join {name}{}{mode}",
        budget.unwrap_or_default()
    )
}

/// What to expect of a series.
pub(in crate::commands) fn outlook(forecast: &Forecast, run_time: Option<&RunTime>) -> String {
    let assumed = format!(
        "with {} reports of {} labelled requests each",
        forecast.reports, forecast.records
    );
    let interval = match forecast.half_width {
        Some(half_width) => format!(
            "± {:.1} points on a slice's score (95% confidence, at a score of 80%)",
            half_width * 100.0
        ),
        None => "none, a window would show \"too few records\"".to_owned(),
    };
    let more = if forecast.may_have_more {
        " More reports narrow it."
    } else {
        ""
    };
    let lines = [
        format!("Expected interval {assumed}: {interval}.{more}"),
        format!(
            "A window shows scores from about {} labelled requests, in all reports together.",
            forecast.records_needed
        ),
        format!(
            "Privacy cost: ε = {}, charged once, because a request enters only one window. That pays for {}.",
            epsilon(forecast),
            text::plural(forecast.windows as usize, "window")
        ),
    ];
    Vec::from_iter(lines.into_iter().chain(run_time.map(run_time::text))).join("\n")
}

/// `feedback join`
pub(super) fn join(global: &Global, args: &JoinWindows, out: &Output) -> anyhow::Result<()> {
    let (client, path) = (
        Client::connect(global)?,
        format!("challenges/{}", encoded(&args.reference)),
    );
    let challenge = client.get::<ChallengeDetail>(&format!("{path}?to_join=true"))?;
    let task = hex::decode(&challenge.task_payload)
        .ok()
        .and_then(|bytes| Task::decode(&bytes).ok());
    let task = task.context("the running node is older than this command; restart it")?;
    if !args.dry_run && task.recurrence.is_some() && !task.reports_ratings() {
        for release in &task.statistics.releases {
            pull::here(&client, &release.to_string(), out)?;
        }
    }
    let body = EnrolRelease {
        epsilon: args.epsilon,
        delta: args.delta,
        mode: args.trust_models.then_some(Mode::Trusted),
        traffic: args.model.clone(),
        dry_run: args.dry_run,
        force: args.force,
    };
    let spinner = out.spinner("checking the series and timing its models");
    let enrolled = client.post::<EnrolledRelease>(&format!("{path}/enrol"), &body)?;
    spinner.finish_and_clear();
    out.result(&enrolled, || joined_text(&task.name, args, &enrolled))?;
    for warning in &enrolled.warnings {
        out.note(&format!("warning: {}", text::plain(warning)));
    }
    Ok(())
}

fn joined_text(name: &str, args: &JoinWindows, enrolled: &EnrolledRelease) -> String {
    let heading = match args.dry_run {
        true => format!("Dry run of joining '{name}': nothing was stored or charged."),
        false => format!(
            "Joined '{name}': requests served from now on are sampled for its windows. Track them with `fieldmark feedback windows`."
        ),
    };
    let mode = match enrolled.mode {
        Mode::Trusted if !args.trust_models => {
            "trusted, because you trust the authors of these models (see `fieldmark trust list`)"
        }
        mode => mode.name(),
    };
    let fields = text::fields(&[
        ("mode", mode.to_owned()),
        ("traffic", text::joined(&enrolled.traffic)),
        (
            "first window",
            enrolled.first_window_at_ms.map(text::when).unwrap_or_default(),
        ),
    ]);
    let is_untimed = enrolled.mode == Mode::Isolated && enrolled.run_time.is_none() && args.dry_run;
    let parts = [
        Some(format!("{heading}\n{fields}")),
        enrolled
            .forecast
            .as_ref()
            .map(|forecast| outlook(forecast, enrolled.run_time.as_ref())),
        is_untimed.then(|| {
            "To estimate the run time too, download the series' models with `fieldmark pull`.".to_owned()
        }),
        (enrolled.mode == Mode::Trusted).then(|| preview::TRUSTED.to_owned()),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join("\n\n")
}

/// `feedback windows`
pub(super) fn windows(global: &Global, out: &Output) -> anyhow::Result<()> {
    let answer = Client::connect(global)?.get::<Windows>("windows")?;
    out.result(&answer, || windows_text(&answer))
}

/// `feedback leave`
pub(super) fn leave(global: &Global, series: &str, out: &Output) -> anyhow::Result<()> {
    let answer =
        Client::connect(global)?.delete::<Windows>(&format!("challenges/{}/enrol", encoded(series)))?;
    out.result(&answer, || {
        format!(
            "left '{}'; this node sends it no further reports",
            text::plain(series)
        )
    })
}

fn windows_text(answer: &Windows) -> String {
    if answer.series.is_empty() {
        return "this node reports to no series; join one with `fieldmark feedback join`".to_owned();
    }
    let row = |window: &FilledWindow| {
        vec![
            window.series.clone(),
            window.window.to_string(),
            window.records.to_string(),
            window.labelled.to_string(),
            window.state.clone(),
            window.detail.clone(),
        ]
    };
    let rows: Vec<_> = answer.windows.iter().map(row).collect();
    let header = ["SERIES", "WINDOW", "RECORDS", "LABELLED", "REPORT", "DETAIL"];
    let mut parts = Vec::from_iter((!rows.is_empty()).then(|| text::table(&header, &rows)));
    let names = answer.series.iter().map(|series| series.name.clone());
    let waiting: Vec<String> = names
        .filter(|name| answer.windows.iter().all(|window| window.series != *name))
        .collect();
    parts.extend(
        (!waiting.is_empty())
            .then(|| format!("no windows have been filled yet in: {}", text::joined(&waiting))),
    );
    parts.join("\n\n")
}

/// `feedback request`
pub(super) fn request(global: &Global, args: &RequestSeries, out: &Output) -> anyhow::Result<()> {
    let request = SeriesRequest {
        name: args.name.clone(),
        models: args.models.clone(),
        committee: args.committee.clone(),
        slices: args.slices.clone(),
        eligible: args.eligible.clone(),
        period_seconds: args.every,
        label_delay_seconds: args.label_delay,
        windows: args.windows,
        epsilon: args.epsilon,
        records_max: args.records_max,
        has_ratings: args.ratings,
        follows_releases: !args.no_follow,
    };
    let file = request.file();
    let read = SpecFile::<ChallengeSpec>::read(file.as_bytes());
    let spec = read
        .map_err(|mistakes| Failure::usage(format!("cannot create the series: {}", mistakes.join("; "))))?
        .spec;
    refuse(&Draft(&spec).mistakes())?;
    if args.dry_run {
        let forecast = offers::planned(&spec)?;
        let run_time = Client::connect(global)
            .ok()
            .and_then(|client| run_time::of_series(&client, &spec, out));
        out.result(
            &json!({ "file": file, "forecast": forecast, "run_time": run_time }),
            || file.clone(),
        )?;
        forecast
            .iter()
            .for_each(|forecast| out.note(&format!("\n{}", outlook(forecast, run_time.as_ref()))));
        return Ok(());
    }
    let client = Client::connect(global)?;
    refuse(&pose::refusals(&client, &spec)?)?;
    pose::tell_withdrawn(global, &spec, out);
    let run_time = run_time::of_series(&client, &spec, out);
    let created = client.post::<CreatedChallenge>("challenges", &spec)?;
    pose::announce(&spec, &created, run_time.as_ref(), out)
}

/// Refuses a request with mistakes, and names them by the options that cause them.
fn refuse(mistakes: &[Mistake]) -> Result<(), Failure> {
    if mistakes.is_empty() {
        return Ok(());
    }
    let line = |mistake: &Mistake| match mistake.key.as_str() {
        "slice" | "clean_slice" => format!("--slices: {}", mistake.message),
        "window_seconds" => format!("--every: {}", mistake.message),
        key @ ("name" | "committee" | "eligible" | "epsilon" | "records_max") => {
            format!("--{}: {}", key.replace('_', "-"), mistake.message)
        }
        _ => mistake.message.clone(),
    };
    let message = format!(
        "cannot create the series\n  {}",
        Vec::from_iter(mistakes.iter().map(line)).join("\n  ")
    );
    Err(match mistakes.iter().all(|mistake| mistake.is_unknown) {
        true => Failure::not_found(message),
        false => Failure::new(Exit::Failed, "invalid", message),
    })
}
