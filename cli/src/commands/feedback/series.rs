//! `feedback report`, `feedback next`, `feedback windows` and `feedback create`, and a series' forecast in words.

use fieldmark_api::challenges::{ChallengeSpec, CreatedChallenge, Mistake, NextWindow, RunTime};
use fieldmark_api::feedback::{FilledWindow, Forecast, ScheduledReport, Windows};
use fieldmark_api::per_person;
use fieldmark_api::releases::ReleaseDetail;
use fieldmark_fl::registry::Definition;
use fieldmark_node::home::Home;
use fieldmark_node::services::directions;
use fieldmark_node_core::series::feedback::{IMPROVEMENT_EPSILON, offers, records_allowed};
use fieldmark_node_core::specs::challenges::Draft;
use fieldmark_node_core::specs::spec_file::SpecFile;
use fieldmark_prediction::Signature;
use fieldmark_protocol::manifest::Manifest;
use fieldmark_protocol::task::ExternalModel;
use fieldmark_results::score_text;
use serde_json::json;

use crate::args::Global;
use crate::args::feedback::{NextFeedback, RequestSeries};
use crate::client::{Client, data_dir, encoded};
use crate::commands::challenges::{create, run_time};
use crate::commands::network::{FIND_AGGREGATORS, TaskDefaults};
use crate::commands::spec_files;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// The cost of a series, to two decimals.
pub(super) fn epsilon(forecast: &Forecast) -> f64 {
    (forecast.epsilon * 100.0).round() / 100.0
}

/// The command that joins a series, with the options that it needs.
pub(in crate::commands) fn join_command(name: &str, forecast: &Forecast, needs_trust: bool) -> String {
    let mode = if needs_trust { " --trust-models" } else { "" };
    directions::feedback_command(name, forecast.epsilon, forecast.delta) + mode
}

/// The command that joins a series with a file, and why its budget exceeds the series' cost.
pub(in crate::commands) fn dataset_command(
    spec: &ChallengeSpec,
    forecast: &Forecast,
    not_improvable: Option<&str>,
) -> String {
    let has_versions = spec
        .feedback
        .as_ref()
        .is_some_and(|series| series.follow_releases);
    let reason = has_versions.then(|| match not_improvable {
        Some(reason) => format!("\nThat budget also pays for scoring new versions. {}.", text::plain(reason)),
        None => format!("\nThat budget also pays for a campaign at ε = {IMPROVEMENT_EPSILON}, if the company joins one, and for scoring the new version."),
    });
    directions::dataset_command(&spec.name, forecast.epsilon, forecast.delta, has_versions)
        + &text::optional(reason)
}

/// The cost of a series and what a result needs, in two lines.
pub(in crate::commands) fn brief_outlook(forecast: &Forecast) -> String {
    let unit = if forecast.per_person.is_some() {
        "person and window"
    } else {
        "record"
    };
    let interval = match forecast.half_width {
        Some(half_width) if forecast.assumptions.is_some() => margin(half_width),
        Some(half_width) => format!("± {:.1} points", half_width * 100.0),
        None => "none, a window would show \"too few records\"".to_owned(),
    };
    format!(
        "Privacy cost: ε = {} per {unit}.\nExpected interval with {} reports of {} {} each: {interval}.",
        epsilon(forecast),
        forecast.reports,
        forecast.records,
        forecast.requests()
    )
}

/// What to expect of a series.
pub(in crate::commands) fn outlook(forecast: &Forecast, run_time: Option<&RunTime>) -> String {
    let cost = format!(
        "Privacy cost: ε = {} for {}.",
        epsilon(forecast),
        cost_scope(forecast)
    );
    let is_per_person = forecast.per_person.is_some();
    let unit = if is_per_person { "person" } else { "record" };
    let unit = format!("ε is per {unit}, and {}.", per_person::intervals(is_per_person));
    let mut lines = vec![precision(forecast), cost, unit];
    lines.extend(per_person::later_windows(forecast.per_person.as_ref(), true));
    lines.extend(run_time.map(run_time::text));
    lines.join("\n")
}

fn cost_scope(forecast: &Forecast) -> String {
    if forecast.per_person.is_some() {
        return "each window that a person enters".to_owned();
    }
    text::plural(forecast.windows as usize, "window") + ", charged once, because a record enters only one"
}

/// A half-width in the unit of a ranking metric. Large and tiny errors have three significant digits, as in a finding.
fn margin(half_width: f64) -> String {
    match half_width {
        0.001..1.0 => format!("± {half_width:.3}"),
        _ => format!("± {}", score_text(half_width, true)),
    }
}

pub(in crate::commands) fn precision(forecast: &Forecast) -> String {
    let assumed = format!(
        "with {} reports of {} {} each",
        forecast.reports,
        forecast.records,
        forecast.requests()
    );
    let interval = match (forecast.half_width, &forecast.assumptions) {
        (Some(half_width), Some(words)) => format!(
            "{} on a slice (95% confidence; {})",
            margin(half_width),
            text::plain(words)
        ),
        (Some(half_width), None) => format!(
            "± {:.1} points on a slice's score (95% confidence, at a score of 80%)",
            half_width * 100.0
        ),
        (None, _) => "none, a window would show \"too few records\"".to_owned(),
    };
    let more = if forecast.may_have_more {
        " More reports narrow it."
    } else {
        ""
    };
    let smaller = forecast.smaller.map(|smaller| {
        let interval = match smaller.half_width {
            Some(half_width) if forecast.assumptions.is_some() => margin(half_width),
            Some(half_width) => format!("± {:.1} points", half_width * 100.0),
            None => "too few records".to_owned(),
        };
        format!(" With {} each: {interval}.", smaller.records)
    });
    let smaller = smaller.unwrap_or_default();
    format!(
        "{}Expected interval {assumed}: {interval}.{smaller}{more}\n\
         To show scores, a window needs at least {} {} in all reports together.",
        labels_per_report(forecast),
        forecast.records_needed,
        forecast.requests()
    )
}

/// A line on how the label rate limits a report; empty if full reports are assumed.
fn labels_per_report(forecast: &Forecast) -> String {
    let Some(traffic) = forecast.traffic else {
        return String::new();
    };
    let is_full = traffic.candidates == traffic.candidates_max;
    format!(
        "With feedback on {}% of {} requests{}, a report has {} {}. Scores hold for those.\n",
        (traffic.label_rate * 1e5).round() / 1e3,
        traffic.candidates,
        if is_full {
            " (the most that a window holds)"
        } else {
            ""
        },
        forecast.records,
        forecast.requests()
    )
}

/// `feedback report`
pub(super) fn report(global: &Global, reference: &str, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    super::catch_up(&client)?;
    let report =
        client.post::<ScheduledReport>(&format!("challenges/{}/history", encoded(reference)), &())?;
    out.result(&report, || {
        format!(
            "The node starts its report for the first window of '{}' {}, and must keep running until it is sent. Later requests go to \
             later windows. Track it with `fieldmark feedback windows`.",
            report.series,
            text::when(report.starts_at_ms)
        )
    })?;
    out.note("Labelled requests can also train a better version; `fieldmark campaign list` shows who asks for that.");
    Ok(())
}

/// `feedback next`
pub(super) fn next(global: &Global, args: &NextFeedback, out: &Output) -> anyhow::Result<()> {
    let (terms, now) = (&args.terms, args.now);
    let lists = [&terms.committee, &terms.eligible, &terms.endorsed_by];
    if !now && terms.records_max.is_none() && lists.iter().all(|list| list.is_empty()) {
        let message = "a series opens its windows on schedule; pass --now to open one for datasets at once, or name the terms to change";
        return Err(Failure::new("invalid", message).into());
    }
    let more = NextWindow {
        now,
        reports_expected: args.reports_expected,
        ..NextWindow::default()
    };
    crate::commands::challenges::next(global, terms, more, out)?;
    if now {
        out.note("Datasets that are in no result of the series yet report to this window by themselves. The scheduled windows stay as they are.");
    }
    Ok(())
}

const NEEDS_HISTORY: &str = "--reports-expected applies to a first window that opens at once. That needs --every above 1h, several \
     windows, and none of --label-delay, --ratings, --no-logs and --no-label-check";

/// `feedback windows`
pub(super) fn windows(global: &Global, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let answer = client.get::<Windows>("windows")?;
    out.result(&answer, || windows_text(&client, &answer))
}

const LABELLED_FIRST: &str = "Without a default label, reports take the labelled or rated records first, and scores hold for those. \
     `fieldmark feedback show` prints their share of your traffic.";

fn windows_text(client: &Client, answer: &Windows) -> String {
    if answer.series.is_empty() && answer.datasets.is_empty() && answer.windows.is_empty() {
        return "this node reports to no series; join one with `fieldmark feedback join`".to_owned();
    }
    let row = |window: &FilledWindow| {
        vec![
            window.series.clone(),
            match (window.version_window, window.early_window) {
                (Some(number), _) => format!("v{number}"),
                (None, Some(number)) => format!("e{number}"),
                (None, None) => window.window.to_string(),
            },
            window.records.to_string(),
            window.labelled.to_string(),
            window.logged.to_string(),
            window.state.clone(),
            window.detail.clone(),
        ]
    };
    let rows: Vec<_> = answer.windows.iter().map(row).collect();
    let header = [
        "SERIES",
        "WINDOW",
        "RECORDS",
        "LABELLED",
        "FROM LOGS",
        "REPORT",
        "DETAIL",
    ];
    let mut parts = Vec::from_iter((!rows.is_empty()).then(|| text::table(&header, &rows)));
    if answer
        .windows
        .iter()
        .any(|window| window.records > 0 && window.dataset.is_none())
    {
        parts.push(LABELLED_FIRST.to_owned());
    }
    parts.extend(super::first_window::pending(client, answer));
    parts.extend(answer.datasets.iter().map(|series| {
        text::plain(&format!(
            "Dataset '{}' enters one result of '{}' for each set of releases.",
            series.dataset, series.name
        ))
    }));
    parts.join("\n\n")
}

/// `feedback create`, and `feedback plan`, which signs nothing.
pub(super) fn create(
    global: &Global,
    args: &RequestSeries,
    is_plan: bool,
    out: &Output,
) -> anyhow::Result<()> {
    let rows = args.public_rows.as_deref();
    let rows = rows.map(|path| spec_files::public_rows(path, out)).transpose()?;
    if args.reports_expected.is_some() && !super::spec::has_history(args) {
        return Err(Failure::usage(NEEDS_HISTORY).into());
    }
    let has_eligibility = args.open || !args.eligible.is_empty();
    let defaults = TaskDefaults::resolve(global, &args.committee, has_eligibility, out)?;
    if defaults.committee.is_empty() {
        let message = format!(
            "a series needs at least two aggregators; name them with --committee A,B. {FIND_AGGREGATORS}"
        );
        return Err(Failure::usage(message).into());
    }
    let args = &RequestSeries {
        committee: defaults.committee,
        endorsed_by: defaults.endorsers,
        positive: args
            .positive
            .clone()
            .or_else(|| declared_positive(global, args, out)),
        ..args.clone()
    };
    let home = data_dir(global).ok().and_then(|path| Home::open(&path).ok());
    let topics = args
        .topics
        .as_deref()
        .map(|path| super::spec::topics(home.as_ref(), path, out));
    let topics = topics.transpose()?.unwrap_or_default();
    let file = |args: &RequestSeries| super::spec::file(args, rows.as_deref()) + &topics;
    let mut spec = SpecFile::<ChallengeSpec>::read(file(args).as_bytes())
        .map_err(|mistakes| Failure::usage(format!("cannot create the series: {}", mistakes.join("; "))))?
        .spec;
    let found = create::set_defaults(global, &mut spec, out);
    if found.is_none() {
        create::check_public_rows(global, &spec)?;
    }
    refuse(&Draft(&spec).mistakes())?;
    let mut series = Series { spec, run_time: None };
    if is_plan {
        if let Ok(client) = Client::connect(global) {
            series.time(&client, args, out);
        }
        create::set_conditions(&mut series.spec, found, out);
        let text = file(&RequestSeries {
            records_max: Some(series.spec.records_max),
            metric: series.spec.metric.clone(),
            target_range: series.spec.target_range,
            ..args.clone()
        });
        return series.print_plan(&(text + &super::spec::levels(&series.spec.levels)?), out);
    }
    sign(global, args, series, out)
}

fn sign(global: &Global, args: &RequestSeries, mut series: Series, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    create::fetch_ranked(global, &series.spec, out);
    refuse(&create::refusals(&client, &series.spec)?)?;
    create::tell_withdrawn(global, &series.spec, out);
    series.time(&client, args, out);
    let created = client.post::<CreatedChallenge>("challenges", &series.spec)?;
    let unstated = [(&args.purpose, "--purpose"), (&args.contact, "--contact")];
    let unstated = Vec::from_iter(
        unstated
            .into_iter()
            .filter_map(|(text, flag)| text.is_none().then_some(flag)),
    );
    if !unstated.is_empty() {
        out.note(&format!(
            "Companies read a series' purpose and contact before they join. This one has no {}.",
            unstated.join(" and no ")
        ));
    }
    create::note_small_batch(series.spec.min_batch, super::spec::listed_count(args), out);
    create::announce(
        &series.spec,
        &created,
        series.run_time.as_ref(),
        args.verbose,
        out,
    )
}

/// A series that is not signed yet.
struct Series {
    spec: ChallengeSpec,
    run_time: Option<RunTime>,
}

impl Series {
    /// Times a report and, unless `--records-max` is given, raises that limit as far as the time allows.
    fn time(&mut self, client: &Client, args: &RequestSeries, out: &Output) {
        self.run_time = run_time::of_series(client, &self.spec, out);
        if args.records_max.is_none()
            && let Some(time) = &self.run_time
            && let Some(Ok(first)) = (self.spec.models.first())
                .map(|name| client.get::<ReleaseDetail>(&format!("releases/{}", encoded(name))))
        {
            let allowed = records_allowed(&self.spec, time, &first.inputs);
            if allowed > self.spec.records_max {
                self.spec.records_max = allowed;
                self.run_time = run_time::of_series(client, &self.spec, out);
            }
        }
    }

    fn print_plan(&self, file: &str, out: &Output) -> anyhow::Result<()> {
        let forecast = offers::planned(&self.spec)?;
        out.result(
            &json!({ "file": file, "forecast": forecast, "run_time": self.run_time }),
            || file.to_owned(),
        )?;
        if let Some(forecast) = &forecast {
            out.note(&format!("\n{}", outlook(forecast, self.run_time.as_ref())));
        }
        if let Some(conditions) = Draft(&self.spec).describe_conditions() {
            out.note(&format!(
                "{} Use --no-conditions to measure the overall scores only.",
                text::plain(&conditions)
            ));
        }
        Ok(())
    }
}

/// The positive class that the first release declares, for a metric that cannot do without one.
fn declared_positive(global: &Global, args: &RequestSeries, out: &Output) -> Option<String> {
    Definition::named(args.metric.as_deref()?).filter(|metric| metric.is_binned())?;
    let name = args
        .models
        .iter()
        .find(|name| ExternalModel::parse(name).is_none())?;
    let client = Client::connect(global).ok()?;
    let release = client
        .get::<ReleaseDetail>(&format!("releases/{}", encoded(name)))
        .ok()?;
    let manifest = release
        .manifest
        .as_deref()
        .and_then(|text| Manifest::parse(text).ok());
    let declared = manifest.and_then(|manifest| Signature::of(&manifest).rules.decision.positive);
    let positive = declared.or_else(|| (release.labels == ["0", "1"]).then(|| "1".to_owned()))?;
    out.note(&format!(
        "the positive class is '{}', as in {name}",
        text::plain(&positive)
    ));
    Some(positive)
}

/// Refuses a request with mistakes, and names them by the options that cause them.
fn refuse(mistakes: &[Mistake]) -> Result<(), Failure> {
    if mistakes.is_empty() {
        return Ok(());
    }
    let line = |mistake: &Mistake| match mistake.key.as_str() {
        "slice" | "clean_slice" => format!("--slices: {}", mistake.message),
        "scenario" => format!("--purpose and --contact: {}", mistake.message),
        "open" => "state who may report: --eligible A,B,C, or --open for anyone".to_owned(),
        "window_seconds" => format!("--every: {}", mistake.message),
        key @ ("name" | "committee" | "eligible" | "epsilon" | "records_max" | "reports_expected"
        | "metric" | "positive" | "classes" | "target_range" | "threshold" | "public_rows"
        | "windows_per_person") => {
            let options = ["positive", "classes", "target_range"].into_iter();
            let option = |key: &str| format!("--{}", key.replace('_', "-"));
            let message = options.fold(mistake.message.clone(), |text, key| {
                text.replace(&format!("`{key}`"), &option(key))
            });
            format!("{}: {message}", option(key))
        }
        _ => mistake.message.clone(),
    };
    let message = format!(
        "cannot create the series\n  {}",
        Vec::from_iter(mistakes.iter().map(line)).join("\n  ")
    );
    Err(match mistakes.iter().all(|mistake| mistake.is_unknown) {
        true => Failure::not_found(message),
        false => Failure::new("invalid", message),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_margin_is_rounded_to_its_magnitude() {
        assert_eq!(
            [1159.608, 0.0214, 0.000_12].map(margin),
            ["± 1160", "± 0.021", "± 0.00012"]
        );
    }

    #[test]
    fn the_suggested_budget_is_no_larger_than_the_cost() {
        for (epsilon, delta, options) in [
            (4.0, 1e-6, ""),
            (4.4, 1e-6, " --budget 4.4"),
            (5.101, 1e-5, " --budget 5.11 --delta 1e-5"),
        ] {
            let forecast = Forecast {
                reports: 2,
                may_have_more: false,
                records: 9,
                half_width: None,
                assumptions: None,
                records_needed: 72,
                epsilon,
                per_person: None,
                windows: 1,
                delta,
                has_ratings: true,
                traffic: None,
                smaller: None,
            };
            assert_eq!(
                join_command("s", &forecast, false),
                format!("fieldmark feedback join s{options}")
            );
            assert!(outlook(&forecast, None).contains("at least 72 rated requests"));
        }
    }
}
