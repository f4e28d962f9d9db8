//! `campaign plan`: a rehearsal on the author's own data, and the campaign file that follows.

use std::fs::OpenOptions;
use std::io::Write as _;

use anyhow::Context as _;
use fieldmark_node::rehearsal::{self, Lab, Rehearsed};
use fieldmark_node_data::{Source as Record, TargetKind};
use fieldmark_package::{Package, Source as Files};
use fieldmark_prediction::{DatasetSchema, Signature};
use fieldmark_protocol::campaign::Loss;
use serde_json::json;

use crate::args::Global;
use crate::args::campaigns::Plan as Args;
use crate::commands::servables::Source;
use crate::commands::{absolute, block_on, datasets, packages};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text;

/// What corrupted views are drawn from. A node keeps that secret; these views never leave this process.
const VIEWS: [u8; 32] = [1; 32];

/// Most records that train in a rehearsal.
const RECORDS_MAX: usize = 300;
/// Most processes that take gradients at a time.
const PROCESSES_MAX: usize = 8;
/// What part of the largest gain may be missing where an ε is proposed.
const NEARLY: f64 = 0.05;

/// `campaign plan`
pub(super) fn plan(global: &Global, args: &Args, out: &Output) -> anyhow::Result<()> {
    let data = absolute(&args.dataset)?;
    if let Some(path) = args.out.as_ref().filter(|path| path.exists()) {
        let message = format!(
            "{}: the file already exists; choose another path with --out",
            path.display()
        );
        return Err(Failure::new(Exit::Failed, "conflict", message).into());
    }
    let spinner = out.spinner("reading the data");
    let options = datasets::reading::options(&args.reading)?;
    let loss = match options.target {
        TargetKind::Value => Loss::SquaredError,
        TargetKind::Text | TargetKind::None => {
            return Err(Failure::usage("training needs labels; use --target class or --target value").into());
        }
        _ => Loss::CrossEntropy,
    };
    let file = fieldmark_node_data::open_with(&data, &options)?;
    if let ([only], Loss::CrossEntropy) = (file.summary().labels.as_slice(), loss) {
        let message = format!(
            "{}: every record has the label '{only}', so the model would learn to predict only that class; use data that \
             covers all classes",
            data.display()
        );
        return Err(Failure::new(Exit::Failed, "invalid", message).into());
    }
    let slices: Vec<String> = file.summary().slices.iter().map(ToString::to_string).collect();
    let source = spinner.suspend(|| Source::of(global, &args.runner, &args.model, out))?;
    let folder = source.folder(global)?;
    let package = Package::read(&folder)?;
    let builder = packages::builder(global, &args.runner, spinner.clone())?;
    let rehearsed = async {
        let release = package.hash()?;
        let rehearsed = Rehearsed {
            spec: builder.prepare(&release, Files::Folder(&folder)).await?,
            signature: Signature::new(&release, Some(package.manifest())),
            part: &args.train,
            loss,
            records_max: RECORDS_MAX,
            processes: std::thread::available_parallelism()
                .map_or(1, usize::from)
                .min(PROCESSES_MAX),
        };
        let of = (DatasetSchema::of(&file), file.summary().labels.clone());
        let records: Vec<Record> = file.records_with(&VIEWS)?.collect::<Result<_, _>>()?;
        let lab = Lab::open(builder.config.clone(), rehearsed, of, records, slices.clone()).await?;
        rows(&lab, args, |text| spinner.set_message(text)).await
    };
    let found = block_on(Box::pin(rehearsed))??;
    spinner.finish_and_clear();
    let best = found.best(loss).context("no ε was given")?;
    let text = campaign_file(args, &package.title(), &slices, &found, best);
    if let Some(path) = &args.out {
        let mut created = OpenOptions::new().write(true).create_new(true).open(path);
        let written = created.as_mut().map(|created| created.write_all(text.as_bytes()));
        written.map_err(|error| anyhow::anyhow!("{}: {error}", path.display()))??;
    }
    let [training, kept] = found.records;
    let value = json!({
        "model": package.title(), "trained": args.train, "numbers": found.numbers, "records": training, "held_out": kept,
        "before": found.before, "most_frequent": found.floor, "clip": found.clip,
        "plans": found.rows.iter().map(|row| json!({
            "epsilon": row.epsilon, "after": row.after, "rounds": row.plan.rounds, "learning_rate": row.plan.learning_rate,
        })).collect::<Vec<_>>(),
        "file": args.out,
    });
    out.result(&value, || told(args, &package.title(), (&found, best), loss))
}

/// What a rehearsal found, in words.
fn told(args: &Args, title: &str, (found, best): (&Found, &Row), loss: Loss) -> String {
    let row = |row: &Row| {
        vec![
            row.epsilon.to_string(),
            shown(loss, row.after),
            row.plan.learning_rate.to_string(),
        ]
    };
    let rows: Vec<Vec<String>> = found.rows.iter().map(row).collect();
    let what = match loss {
        Loss::CrossEntropy => "accuracy",
        Loss::SquaredError => "mean error",
    };
    let next = match &args.out {
        Some(path) => format!(
            "wrote {} with the settings for ε = {}; fill in the committee, then run `fieldmark campaign create {}`",
            path.display(),
            best.epsilon,
            path.display()
        ),
        None => "Use --out FILE.toml to write a campaign file with these settings".to_owned(),
    };
    let floor = found
        .floor
        .map(|floor| ("majority-class baseline", shown(loss, floor)));
    let before = ("before training", shown(loss, found.before));
    let plan = [
        ("rounds", best.plan.rounds.to_string()),
        ("clip norm", found.clip.to_string()),
    ];
    let fields: Vec<(&str, String)> = [before].into_iter().chain(floor).chain(plan).collect();
    let nothing = match found.floor {
        Some(floor) if best.after <= floor => {
            "\nThe result is no better than the majority-class baseline: the model learns nothing more from these records.\n"
        }
        _ => "",
    };
    let [training, kept] = found.records;
    format!(
        "{title}: {} parameters in '{}', trained on {training} records and evaluated on {kept} held-out records\n\
         \n{}\n\n{}\n{nothing}\n{next}",
        found.numbers,
        args.train,
        text::fields(&fields),
        text::table(&["ε", what, "learning rate"], &rows)
    )
}

fn shown(loss: Loss, score: f64) -> String {
    match loss {
        Loss::CrossEntropy => format!("{:.1}%", score * 100.0),
        Loss::SquaredError => format!("{score:.4}"),
    }
}

/// What a rehearsal found.
struct Found {
    /// Records that train, and that judge.
    records: [usize; 2],
    /// Numbers that are trained.
    numbers: usize,
    before: f64,
    /// Of always naming the most frequent class.
    floor: Option<f64>,
    clip: f64,
    rows: Vec<Row>,
}

impl Found {
    /// The least ε that gains nearly as much as any.
    fn best(&self, loss: Loss) -> Option<&Row> {
        let gain = |row: &Row| match loss {
            Loss::CrossEntropy => row.after - self.before,
            Loss::SquaredError => self.before - row.after,
        };
        let most = self.rows.iter().map(gain).fold(f64::NEG_INFINITY, f64::max);
        let enough = most - NEARLY * most.abs();
        let rows = self.rows.iter().filter(|row| gain(row) >= enough);
        rows.min_by(|one, other| one.epsilon.total_cmp(&other.epsilon))
    }
}

struct Row {
    epsilon: f64,
    after: f64,
    plan: rehearsal::Plan,
}

async fn rows(lab: &Lab, args: &Args, progress: impl Fn(String)) -> anyhow::Result<Found> {
    progress("measuring gradients".to_owned());
    let (before, clip) = (lab.score(lab.base()).await?, lab.clip().await?);
    let plan = |epsilon: f64| rehearsal::Plan {
        companies: args.companies,
        records: args.records,
        aggregators: args.aggregators,
        privacy: Some((epsilon, args.delta)),
        clip,
        learning_rate: 0.0,
        rounds: 0,
        hostile: 0,
        seed: 1,
    };
    let mut rows = Vec::new();
    for (at, epsilon) in args.epsilon.iter().enumerate() {
        progress(format!(
            "rehearsing ε = {epsilon} ({} of {})",
            at + 1,
            args.epsilon.len()
        ));
        let (plan, after) = lab.tuned(&plan(*epsilon)).await?;
        rows.push(Row {
            epsilon: *epsilon,
            after,
            plan,
        });
    }
    Ok(Found {
        records: lab.records(),
        numbers: lab.numbers(),
        before,
        floor: lab.floor(),
        clip,
        rows,
    })
}

/// The campaign in the author's words, with the committee left to be named.
fn campaign_file(args: &Args, title: &str, slices: &[String], found: &Found, best: &Row) -> String {
    let (name, version) = title.split_once('@').unwrap_or((title, "1.0.0"));
    let rehearsed = match args.reading.target.as_str() {
        "value" => String::new(),
        _ => format!("rehearsed = [{:.3}, {:.3}]\n", found.before, best.after),
    };
    let range = match args.reading.target.as_str() {
        "value" => "# Minimum and maximum of the target value.\ntarget_range = [0.0, 1.0]\n",
        _ => "",
    };
    format!(
        "name = \"{name}-in-the-field\"\nabout = \"\"\nmodel = \"{title}\"\ntrain = {train:?}\nversion = \"{next}\"\nslices = \
         {slices:?}\n{range}\n# 2 to 5 aggregators that the companies trust, by name or identity, leader first.\ncommittee = []\n\nepsilon = \
         {epsilon:?}\ndelta = {delta:e}\nrounds = {rounds}\nclip = {clip:?}\nlearning_rate = {rate:?}\ncompanies = \
         {companies}\nrecords = {records}\n{rehearsed}",
        train = args.train,
        next = next_version(version),
        epsilon = best.epsilon,
        delta = args.delta,
        rounds = best.plan.rounds,
        clip = found.clip,
        rate = best.plan.learning_rate,
        companies = args.companies,
        records = args.records,
    )
}

/// The next minor version.
fn next_version(version: &str) -> String {
    let mut parts = version.split('.').map(|part| part.parse::<u64>().ok());
    match (parts.next().flatten(), parts.next().flatten()) {
        (Some(major), Some(minor)) => format!("{major}.{}.0", minor + 1),
        _ => format!("{version}-trained"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_gets_the_least_epsilon_that_gains_nearly_as_much_as_any() {
        let plan = rehearsal::Plan {
            companies: 5,
            records: 240,
            aggregators: 3,
            privacy: None,
            clip: 1.0,
            learning_rate: 0.5,
            rounds: 30,
            hostile: 0,
            seed: 1,
        };
        let found = |before: f64, scores: [(f64, f64); 3]| Found {
            records: [300, 60],
            numbers: 650,
            before,
            floor: None,
            clip: 1.0,
            rows: scores.map(|(epsilon, after)| Row { epsilon, after, plan }).into(),
        };
        let best = |found: &Found, loss| found.best(loss).map(|row| row.epsilon);
        let scores = found(0.5, [(8.0, 0.83), (2.0, 0.7), (4.0, 0.82)]);
        assert_eq!(best(&scores, Loss::CrossEntropy), Some(4.0));
        let errors = found(0.5, [(1.0, 0.4), (2.0, 0.2), (4.0, 0.1)]);
        assert_eq!(best(&errors, Loss::SquaredError), Some(4.0));
        let worse = found(0.9, [(1.0, 0.5), (2.0, 0.8), (4.0, 0.7)]);
        assert_eq!(best(&worse, Loss::CrossEntropy), Some(2.0));
    }

    #[test]
    fn the_result_gets_the_next_minor_version() {
        assert_eq!(next_version("1.0.3"), "1.1.0");
        assert_eq!(next_version("2024-05"), "2024-05-trained");
    }
}
