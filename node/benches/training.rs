//! What five companies gain from a head on MiniLM for the 77 intents of BANKING77, at ε = 4.
//!
//! `cargo xtask bench training [--json]` prepares the model, and prints {name, value, unit, baseline, baseline_name, ratio}. A
//! name is `training/RECORDS/PUBLIC/FIGURE`: the records per company, what the author planned with, and what is measured.
//! Values are means over the seeds, each with its own public rows, label mixes and noise. `-- --seeds N` sets their number.

#![expect(clippy::print_stdout, reason = "a bench prints")]

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use fieldmark_fl::head::plan::{Forecast, Scores};
use serde_json::json;

#[path = "training/campaign.rs"]
mod campaign;
#[path = "training/corpus.rs"]
mod corpus;

use campaign::{Accuracies, Outcome, Public, simulate};
use corpus::{Backbone, Corpus};

/// Records per company, and the goal for the joint head's accuracy on the test split, in percent.
const SIZES: [(u32, f64); 2] = [(1_900, 85.0), (500, 63.0)];
/// The goal for a company's refitted accuracy minus its accuracy alone, in points.
const GAIN_GOAL: f64 = -1.0;
const PUBLIC: [(Public, &str); 3] = [
    (Public::Labelled, "labelled"),
    (Public::Unlabelled, "unlabelled"),
    (Public::Nothing, "names"),
];
/// In the order of [`Accuracies`].
const HEADS: [&str; 4] = ["base", "alone", "joint", "refitted"];

/// Prints the figures of one size and one kind of public data.
struct Printer {
    as_json: bool,
    prefix: String,
}

impl Printer {
    fn line(&self, name: &str, value: f64, unit: &str, baseline: Option<(f64, &str)>) {
        let name = format!("{}/{name}", self.prefix);
        let (baseline, of) = baseline.unzip();
        if self.as_json {
            let ratio = baseline.map(|baseline| value / baseline);
            let line = json!({
                "name": name, "value": value, "unit": unit, "baseline": baseline, "baseline_name": of, "ratio": ratio,
            });
            println!("{line}");
        } else {
            let beside = baseline
                .zip(of)
                .map(|(baseline, of)| format!("{of}: {baseline:.1}"));
            println!("{name:<52} {value:>7.1} {unit:<8} {}", beside.unwrap_or_default());
        }
    }

    fn figures(&self, runs: &[Outcome], goal: Option<f64>) {
        let forecasts: Vec<&Forecast> = runs.iter().filter_map(|run| run.plan.forecast.as_ref()).collect();
        let own = means(runs.iter().flat_map(|run| run.own.iter().copied()));
        let all = means(runs.iter().flat_map(|run| run.all.iter().copied()));
        let hostile = mean(runs.iter().map(|run| run.hostile));
        let [_, _, joint, _] = all;
        for (mix, accuracies) in [("all", all), ("own", own)] {
            for (head, value) in HEADS.into_iter().zip(accuracies) {
                self.line(&format!("{mix}/{head}"), value, "percent", None);
            }
        }
        self.gains(runs, goal.map(|_| GAIN_GOAL));
        self.line("one-hostile", hostile, "percent", Some((joint, "all honest")));
        if runs.iter().all(|run| !run.test.is_empty()) {
            let test = means(runs.iter().flat_map(|run| run.test.iter().copied()));
            for ((head, value), held_out) in HEADS.into_iter().zip(test).zip(all) {
                self.line(
                    &format!("test/{head}"),
                    value,
                    "percent",
                    goal.filter(|_| head == "joint")
                        .zip(Some("goal"))
                        .or(Some((held_out, "held-out rows"))),
                );
            }
        }
        if !forecasts.is_empty() {
            self.ranges(runs);
            self.forecast("all", forecasts.iter().map(|forecast| &forecast.all), all);
            self.forecast("own", forecasts.iter().map(|forecast| &forecast.own), own);
            let forecast = mean(forecasts.iter().map(|forecast| 100.0 * forecast.hostile));
            self.line(
                "forecast/one-hostile",
                forecast,
                "percent",
                Some((hostile, "measured")),
            );
        }
        let dimensions = runs.iter().map(|run| run.plan.head.linear.dimension() as f64);
        self.line("plan/dimension", mean(dimensions), "features", None);
        let rounds = runs.iter().map(|run| f64::from(run.plan.settings.rounds));
        self.line("plan/rounds", mean(rounds), "rounds", None);
        self.line(
            "plan/time",
            mean(runs.iter().map(|run| run.plan_seconds)),
            "s",
            None,
        );
    }

    /// The forecast's range for the joint head, and the runs within their own range: on the test split, if there is one.
    fn ranges(&self, runs: &[Outcome]) {
        let of_run = |run: &Outcome| {
            let [_, _, joint, _] = *run.test.first().or(run.all.first())?;
            let [low, high] = run.plan.forecast?.range.map(|scores| 100.0 * scores.joint);
            Some([low, high, joint, 100.0 * f64::from((low..=high).contains(&joint))])
        };
        let [low, high, joint, within] = means(runs.iter().filter_map(of_run));
        self.line("forecast/low", low, "percent", Some((joint, "measured")));
        self.line("forecast/high", high, "percent", Some((joint, "measured")));
        self.line("forecast/runs-in-range", within, "percent", Some((100.0, "goal")));
    }

    /// Refitted minus alone on a company's own records: the worst company's mean over the seeds, and the worst single case.
    fn gains(&self, runs: &[Outcome], goal: Option<f64>) {
        let gain = |[_, alone, _, refitted]: &Accuracies| refitted - alone;
        let companies = runs.first().map_or(0, |run| run.own.len());
        let of_company = |company: usize| mean(runs.iter().filter_map(|run| run.own.get(company)).map(gain));
        let worst = (0..companies).map(of_company).fold(f64::INFINITY, f64::min);
        self.line("gain/worst-company", worst, "points", goal.zip(Some("goal")));
        let single = runs.iter().flat_map(|run| &run.own).map(gain);
        self.line(
            "gain/worst-case",
            single.fold(f64::INFINITY, f64::min),
            "points",
            None,
        );
    }

    fn forecast<'s>(&self, mix: &str, scores: impl Iterator<Item = &'s Scores>, measured: Accuracies) {
        let percent =
            |one: &Scores| [one.base, one.alone, one.joint, one.refitted].map(|score| 100.0 * score);
        for ((head, value), measured) in HEADS.into_iter().zip(means(scores.map(percent))).zip(measured) {
            self.line(
                &format!("forecast/{mix}/{head}"),
                value,
                "percent",
                Some((measured, "measured")),
            );
        }
    }
}

fn mean(values: impl Iterator<Item = f64>) -> f64 {
    let (sum, count) = values.fold((0.0, 0.0), |(sum, count), value| (sum + value, count + 1.0));
    sum / count
}

fn means(rows: impl Iterator<Item = Accuracies>) -> Accuracies {
    let rows: Vec<Accuracies> = rows.collect();
    std::array::from_fn(|head| mean(rows.iter().filter_map(|row| row.get(head).copied())))
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().collect();
    let named = |name: &str| {
        let at = arguments.iter().position(|argument| argument == name)?;
        arguments.get(at + 1)
    };
    let path = |name: &str| {
        named(name)
            .map(PathBuf::from)
            .with_context(|| format!("{name} is missing"))
    };
    let seeds: u64 = named("--seeds").map_or(Ok(3), |seeds| seeds.parse())?;
    let backbone = Backbone {
        program: path("--program")?,
        package: path("--package")?,
    };
    let corpus = Corpus::read(&backbone, &path("--train")?, path("--test").ok().as_deref())?;
    for (public, name) in PUBLIC {
        for (records, goal) in SIZES {
            let runs = (0..seeds).map(|seed| simulate(&corpus, public, records, seed));
            let runs = runs.collect::<Result<Vec<_>>>()?;
            let printer = Printer {
                as_json: arguments.iter().any(|argument| argument == "--json"),
                prefix: format!("training/{records}/{name}"),
            };
            printer.figures(&runs, (public == Public::Labelled).then_some(goal));
        }
    }
    Ok(())
}
