//! `simulate --from`: the challenge that will be signed, played with the sites that its operator expects.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use fieldmark_api::boards::RankingMetric;
use fieldmark_api::challenges::{ChallengeSpec, SiteSpec};
use fieldmark_fl::rehearsal::{Answers, Assumed, Division};
use fieldmark_fl::schema::Schema;
use fieldmark_node_core::specs::challenges::{Draft, PlanOptions, ranking};
use fieldmark_protocol::id::ContentHash;
use fieldmark_simulations::{ASSUMED, HeadlineReport, Rehearsal, ShownReport, Study, StudyReport};
use serde::{Deserialize, Serialize};

use super::own;
use crate::args::Global;
use crate::args::scopes::Fact;
use crate::args::simulate::{Merge, Rehearse, Simulate};
use crate::commands::challenges::{create, sites};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// Seeds of a rehearsal that names none.
const SEEDS: u64 = 500;
/// Its windows.
const WINDOWS: u32 = 3;
/// The counts of a study, in its folder.
const STUDY_FILE: &str = "study.json";

/// What one's own models answered, as it is kept.
#[derive(Serialize, Deserialize)]
struct Kept {
    models: Vec<String>,
    data: String,
    divide: String,
    /// Where they come from, in words.
    source: String,
    answers: Answers,
    /// The ranking metric for which they were measured. Several metrics have vectors of one length.
    #[serde(default)]
    ranking: Option<RankingMetric>,
}

/// Whether a file has a challenge, and no scenario.
pub(super) fn is_challenge(path: &Path) -> bool {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let found = toml::from_str::<toml::Table>(&text).unwrap_or_default();
    found.contains_key("committee") && !found.contains_key("level")
}

/// `simulate --from`
pub(super) fn rehearse(global: &Global, args: &Simulate, from: &Path, out: &Output) -> anyhow::Result<()> {
    let mut file = create::read(from)?;
    create::set_defaults(global, file.spec_mut(), out);
    let mistakes = Draft(file.spec()).mistakes();
    if mistakes.iter().any(|mistake| !mistake.is_unknown) {
        file.refused(&mistakes, "invalid")?;
    }
    let mut spec = file.spec().clone();
    spec.epsilon = args.rehearsal.epsilon.unwrap_or(spec.epsilon);
    out.observe(&[
        (Fact::Network, false),
        (Fact::SeveralModels, spec.models.len() > 1),
        (Fact::SeveralSlices, spec.slice.len() > 1),
    ]);
    // The study keeps the path as written, so that parts from other machines can be merged.
    let mut local = spec.clone();
    if let Some(rows) = &mut local.public_rows {
        *rows = from.with_file_name(&*rows).to_string_lossy().into_owned();
    }
    let kept = kept(global, &args.rehearsal, &local, out)?;
    let mut source = ASSUMED.to_owned();
    if let Some(kept) = &kept {
        spec.models.clone_from(&kept.models);
        source.clone_from(&kept.source);
    }
    let assumed = &args.rehearsal.assumed;
    let stated = assumed.all().into_iter().find(|(_, value)| value.is_some());
    if let (Some(_), Some((option, _))) = (&kept, stated) {
        let message =
            format!("{option} applies only to assumed scores, but this run uses predictions of real models");
        return Err(Failure::usage(message).into());
    }
    if let Some(folder) = &args.out {
        std::fs::create_dir_all(folder)
            .with_context(|| format!("{}: cannot create the directory", folder.display()))?;
    }
    let options = PlanOptions {
        assumed: if kept.is_some() {
            Assumed::default()
        } else {
            assumed.checked(&spec, out)?
        },
        sites: expected_sites(&args.rehearsal, &spec, kept.as_ref(), out)?,
        epsilons: Vec::new(),
        answers: kept.as_ref().map(|kept| Arc::new(kept.answers.clone())),
    };
    let rehearsal = Rehearsal::new(spec, &options, args.rehearsal.windows.unwrap_or(WINDOWS), source)?;
    let seeds = args.seeds.unwrap_or(SEEDS);
    let range = super::seed_range(args.seed, seeds)?;
    let bar = out.bar(seeds, "simulating");
    let study = rehearsal.run(options.answers, range, args.threads, |done| bar.inc(done))?;
    bar.finish_and_clear();
    told(&study, args.out.as_deref(), out)
}

/// `simulate merge`
pub(super) fn merge(args: &Merge, out: &Output) -> anyhow::Result<()> {
    let read = |part: &PathBuf| {
        let file = if part.is_dir() {
            part.join(STUDY_FILE)
        } else {
            part.clone()
        };
        let shown = || format!("{}: not a rehearsal result", file.display());
        let bytes =
            std::fs::read(&file).with_context(|| format!("{}: cannot read the file", file.display()))?;
        serde_json::from_slice::<Study>(&bytes).with_context(shown)
    };
    let parts: anyhow::Result<Vec<Study>> = args.parts.iter().map(read).collect();
    told(&Study::merge(parts?)?, args.out.as_deref(), out)
}

/// Answers that are kept in a file, or asked for now; nothing where scores are assumed.
fn kept(
    global: &Global,
    args: &Rehearse,
    spec: &ChallengeSpec,
    out: &Output,
) -> anyhow::Result<Option<Kept>> {
    if let Some(folder) = args.answers.as_ref().and_then(|file| file.parent()) {
        std::fs::create_dir_all(folder)
            .with_context(|| format!("{}: cannot create the directory", folder.display()))?;
    }
    match (&args.answers, &args.data) {
        (Some(file), _) if file.exists() => read(file, args, spec).map(Some),
        (file, Some(data)) => {
            let kept = asked(global, args, (data, spec), out)?;
            if let Some(file) = file.as_ref().filter(|file| !file.exists()) {
                std::fs::write(file, serde_json::to_vec(&kept)?)
                    .with_context(|| format!("{}: cannot write the file", file.display()))?;
            }
            Ok(Some(kept))
        }
        (Some(_), None) => {
            let message =
                "the --predictions file does not exist yet; also specify --models and --data to create it";
            Err(Failure::usage(message).into())
        }
        (None, None) => Ok(None),
    }
}

fn read(file: &Path, args: &Rehearse, spec: &ChallengeSpec) -> anyhow::Result<Kept> {
    let shown = || format!("{}: not a file of saved rehearsal predictions", file.display());
    let bytes = std::fs::read(file).with_context(|| format!("{}: cannot read the file", file.display()))?;
    let kept: Kept = serde_json::from_slice(&bytes).with_context(shown)?;
    let differs = (!args.models.is_empty() && args.models != kept.models)
        || args.data.as_ref().is_some_and(|data| *data != kept.data)
        || args.divide.as_ref().is_some_and(|divide| *divide != kept.divide);
    if differs {
        let message = format!(
            "{}: the file contains {}; choose another file or remove it",
            file.display(),
            kept.source
        );
        return Err(Failure::new("invalid", message).into());
    }
    anyhow::ensure!(
        kept.answers.fits(&schema(spec, &kept.models)?)
            && kept.ranking == ranking::describe(&Draft(spec).extra()?),
        "{}: the predictions were saved for a challenge with different slices or statistics; run the models again",
        file.display()
    );
    Ok(kept)
}

/// What is measured of these models.
fn schema(spec: &ChallengeSpec, models: &[String]) -> anyhow::Result<Schema> {
    let spec = ChallengeSpec {
        models: models.to_vec(),
        ..spec.clone()
    };
    Ok(Draft(&spec).rehearsed(&[], &PlanOptions::default())?.schema)
}

/// Asks one's own models about one's own data.
fn asked(
    global: &Global,
    args: &Rehearse,
    (data, spec): (&str, &ChallengeSpec),
    out: &Output,
) -> anyhow::Result<Kept> {
    if args.models.is_empty() {
        return Err(Failure::usage("--data requires --models, the models to evaluate on it").into());
    }
    let divide = args.divide.clone().unwrap_or_else(|| "evenly".to_owned());
    let (division, column) = division(&divide)?;
    let found = own::answers(global, &args.models, data, column.as_deref(), spec, out)?;
    let schema = schema(spec, &args.models)?;
    let answers = Answers::new(&schema, &found.outcomes, found.column.as_deref(), division)?;
    let source = format!(
        "predictions of {} on {} records of {data}, split {} ({})",
        text::joined(&args.models),
        answers.records(),
        match division {
            Division::Evenly => "evenly".to_owned(),
            Division::ByGroup => format!("by {}", column.unwrap_or_default()),
            Division::Dirichlet(_) => "unevenly".to_owned(),
        },
        ContentHash::of(&serde_json::to_vec(&answers)?).short()
    );
    Ok(Kept {
        models: args.models.clone(),
        data: data.to_owned(),
        divide,
        source,
        answers,
        ranking: ranking::describe(&Draft(spec).extra()?),
    })
}

/// How to divide records, and the column that this needs.
fn division(how: &str) -> anyhow::Result<(Division, Option<String>)> {
    if how == "evenly" {
        return Ok((Division::Evenly, None));
    }
    if let Some(column) = how.strip_prefix("column:") {
        return Ok((Division::ByGroup, Some(column.to_owned())));
    }
    let number = how
        .strip_prefix("dirichlet:")
        .and_then(|number| number.parse::<f64>().ok());
    if let Some(concentration) = number.filter(|number| (0.01..=1_000.0).contains(number)) {
        return Ok((Division::Dirichlet(concentration), Some("label".to_owned())));
    }
    let message =
        format!("invalid --partition '{how}': expected evenly, column:NAME or dirichlet:0.5 (0.01 to 1000)");
    Err(Failure::usage(message).into())
}

/// The sites that were named, or one for each value of the column that divides the data.
fn expected_sites(
    args: &Rehearse,
    spec: &ChallengeSpec,
    kept: Option<&Kept>,
    out: &Output,
) -> anyhow::Result<Vec<SiteSpec>> {
    let grouped = kept.filter(|kept| kept.answers.division() == Division::ByGroup);
    let groups = || grouped.iter().flat_map(|kept| kept.answers.groups());
    let found = match (&args.sites, grouped) {
        (Some(named), _) => sites::read(named, spec)?,
        (None, Some(_)) => groups()
            .map(|(name, records)| SiteSpec {
                site: name.to_owned(),
                records: u32::try_from(records).unwrap_or(u32::MAX),
                ..SiteSpec::default()
            })
            .collect(),
        (None, None) => {
            let message = "no sites specified; pass a table with --sites sites.csv, or record counts with --sites 80,200,2000";
            return Err(Failure::usage(message.to_owned()).into());
        }
    };
    if grouped.is_some()
        && let Some(site) = found
            .iter()
            .find(|site| groups().all(|(name, _)| name != site.site))
    {
        let known: Vec<String> = groups().map(|(name, _)| name.to_owned()).collect();
        let message = format!(
            "site '{}' is not a value of the column; values: {}",
            site.site,
            text::joined(&known)
        );
        return Err(Failure::new("invalid", message).into());
    }
    if let Some(kept) = kept {
        let is_own = |site: &SiteSpec| {
            site.bias == 0.0 && site.severity.values().flatten().all(|severity| *severity == 1.0)
        };
        if !found.iter().all(is_own) {
            out.note(
                "site bias and severity apply only to assumed scores and have no effect on real predictions",
            );
        }
        if found.iter().any(|site| site.flaw.is_some()) {
            out.note("a site with a flaw uses assumed scores, not the real predictions");
        }
        let needed: u64 = found
            .iter()
            .map(|site| u64::from(site.records.min(spec.records_max)))
            .sum();
        let records = kept.answers.records() as u64;
        if needed > records {
            out.note(&format!(
                "the sites need {needed} records but the data has {records}, so some records are sampled more than once"
            ));
        }
    }
    Ok(found)
}

/// Writes the files of a study and prints its figures.
fn told(study: &Study, folder: Option<&Path>, out: &Output) -> anyhow::Result<()> {
    let report = study.report();
    if let Some(folder) = folder {
        let table = report.table()?;
        super::write(folder, STUDY_FILE, &serde_json::to_vec(study)?)?;
        super::write(folder, "report.html", study.html().as_bytes())?;
        super::write(folder, "study.csv", table.csv().as_bytes())?;
        super::write(folder, "study.parquet", &table.parquet()?)?;
        out.note(&format!(
            "wrote report.html, study.csv, study.parquet and study.json to {}",
            folder.display()
        ));
    }
    out.result(&report, || report_text(&report))
}

fn report_text(report: &StudyReport) -> String {
    let percent =
        |value: Option<f64>| value.map_or("–".to_owned(), |value| format!("{:.1}%", value * 100.0));
    let half = |value: Option<f64>| value.map_or("–".to_owned(), |value| report.half_width(value));
    let together = format!("{} windows", report.windows);
    let mut boards = vec![("planned", &report.planned), ("one window", &report.window)];
    if report.pools_windows() {
        boards.push(("planned", &report.planned_together));
        boards.push((together.as_str(), &report.together));
    }
    let figure = |name: &str, of: &dyn Fn(&ShownReport) -> String| {
        std::iter::once(name.to_owned())
            .chain(boards.iter().map(|(_, shown)| of(shown)))
            .collect::<Vec<_>>()
    };
    let mut rows = vec![
        figure("field score", &|shown| half(shown.field)),
        figure("per slice", &|shown| half(shown.slice)),
        figure("difference", &|shown| half(shown.difference)),
    ];
    for (at, next) in report.planned.neighbours.iter().enumerate() {
        let apart = |shown: &ShownReport| percent(shown.neighbours.get(at).map(|next| next.apart));
        rows.push(figure(
            &format!("power: {} > {}", next.better, next.worse),
            &apart,
        ));
    }
    rows.push(figure("all pairs separated", &|shown| percent(shown.ordered)));
    rows.push(figure("CI coverage", &|shown| percent(shown.covered)));
    rows.push(figure("rank set coverage", &|shown| percent(shown.ranks)));
    let header: Vec<&str> = std::iter::once("")
        .chain(boards.iter().map(|(name, _)| *name))
        .collect();
    let facts = text::fields(&[
        (
            "simulations",
            format!(
                "{}, each with {} windows and {} sites",
                report.seeds, report.windows, report.sites
            ),
        ),
        ("scores", report.source.clone()),
        ("metric", report.metric.clone().unwrap_or_default()),
        ("reports per window", report.attendance()),
        ("windows with enough reports", percent(Some(report.released))),
        ("false alarms", percent(report.false_alarms)),
    ]);
    let figures = report.headlines.iter().flat_map(HeadlineReport::figures);
    let headlines = Vec::from_iter(figures.map(|(name, value)| (name, percent(Some(value)))));
    let mut parts = vec![report.verdict.clone(), text::table(&header, &rows)];
    parts.extend((!headlines.is_empty()).then(|| text::fields(&headlines)));
    parts.push(facts);
    parts.join("\n\n")
}
