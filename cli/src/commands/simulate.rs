//! `simulate`: a scenario under one seed or many, and the examples that this program carries.

mod own;
mod rehearse;

use std::num::NonZeroUsize;
use std::ops::Range;
use std::path::Path;
use std::thread;

use anyhow::Context as _;
use fieldmark_simulations::{
    Coverage, CoverageOptions, EXAMPLES, FieldCell, FieldReport, FieldScenario, Many, Options, Report,
    is_challenge_level, run_file_with, run_many,
};
use serde_json::json;

use crate::args::Global;
use crate::args::scopes::Fact;
use crate::args::simulate::{Simulate, SimulateAction};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// `simulate`: fails when an invariant was violated, or intervals cover too little or too much.
pub(crate) fn simulate(global: &Global, args: &Simulate, out: &Output) -> anyhow::Result<()> {
    if let Some(SimulateAction::Merge(parts)) = &args.action {
        return rehearse::merge(parts, out);
    }
    let elsewhere = |what: &str| match args.rehearsal.given() {
        Some(option) => Err(Failure::usage(format!(
            "{option} applies only when rehearsing a challenge, but {what}"
        ))),
        None => Ok(()),
    };
    if args.list {
        elsewhere("--list only shows the examples")?;
        return list(out);
    }
    if let (Some(name), Some(folder)) = (&args.example, &args.out) {
        elsewhere("--example only writes files")?;
        return example(name, folder, out);
    }
    if let Some(from) = &args.rehearsal.from {
        return rehearse::rehearse(global, args, from, out);
    }
    let Some(scenario) = &args.scenario else {
        elsewhere("--coverage uses built-in settings")?;
        return coverage(args, out);
    };
    let named = scenario.to_string_lossy();
    if !scenario.exists() && EXAMPLES.iter().any(|example| example.name == named) {
        let message = format!(
            "file {named} not found; create this example with `fieldmark simulate --example {named} --out .`"
        );
        return Err(Failure::not_found(message).into());
    }
    let path = super::absolute(scenario)?;
    if rehearse::is_challenge(&path) {
        return rehearse::rehearse(global, args, scenario, out);
    }
    elsewhere(&format!("{named} is a network scenario"))?;
    let is_network = !std::fs::read_to_string(&path).is_ok_and(|text| is_challenge_level(&text));
    out.observe(&[(Fact::Rehearsal, false), (Fact::Network, is_network)]);
    out.warn_unused();
    if !is_network {
        return field(args, &path, out);
    }
    match args.seeds {
        Some(seeds) => many(args, scenario, &path, seeds, out),
        None => one(args, scenario, &path, out),
    }
}

/// `simulate --list`
fn list(out: &Output) -> anyhow::Result<()> {
    let rows = EXAMPLES
        .iter()
        .map(|example| json!({ "name": example.name, "about": example.about }));
    out.result(&json!({ "examples": rows.collect::<Vec<_>>() }), || {
        let rows: Vec<(&str, String)> = EXAMPLES
            .iter()
            .map(|example| (example.name, example.about.to_owned()))
            .collect();
        format!(
            "{}\n\nWrite an example with `fieldmark simulate --example NAME --out DIR`.",
            text::fields(&rows)
        )
    })
}

/// `simulate --example`
fn example(name: &str, folder: &Path, out: &Output) -> anyhow::Result<()> {
    let Some(example) = EXAMPLES.iter().find(|example| example.name == name) else {
        let known: Vec<String> = EXAMPLES.iter().map(|example| example.name.to_owned()).collect();
        let message = format!(
            "unknown example '{name}'; available examples: {}",
            text::joined(&known)
        );
        return Err(Failure::not_found(message).into());
    };
    if let Some((there, _)) = example.files.iter().find(|(file, _)| folder.join(file).exists()) {
        let message = format!(
            "{} already exists and will not be overwritten; choose another --out",
            folder.join(there).display()
        );
        return Err(Failure::new("exists", message).into());
    }
    for (file, content) in example.files {
        write(folder, file, content.as_bytes())?;
    }
    let files: Vec<String> = example.files.iter().map(|(file, _)| file.to_string()).collect();
    out.result(
        &json!({ "folder": folder, "files": files, "run": example.run }),
        || {
            format!(
                "wrote {} to {}; in that directory, run:\n\n  fieldmark {}",
                text::joined(&files),
                folder.display(),
                example.run
            )
        },
    )
}

/// Writes a file into a folder that is made where it is missing.
fn write(folder: &Path, name: &str, bytes: &[u8]) -> anyhow::Result<()> {
    let file = folder.join(name);
    std::fs::create_dir_all(folder)
        .with_context(|| format!("{}: cannot create the directory", folder.display()))?;
    std::fs::write(&file, bytes).with_context(|| format!("{}: cannot write the file", file.display()))
}

/// A challenge-level scenario.
fn field(args: &Simulate, path: &Path, out: &Output) -> anyhow::Result<()> {
    let shown = || path.display().to_string();
    let scenario = FieldScenario::read(path).with_context(shown)?;
    let spinner = out.spinner(&format!("simulating {} with seed {}", path.display(), args.seed));
    let report = scenario.run(args.seed, args.threads).with_context(shown)?;
    spinner.finish_and_clear();
    if let Some(folder) = &args.out {
        write(folder, "report.html", report.html().as_bytes())?;
        write(folder, "cells.parquet", &report.table()?.parquet()?)?;
        out.note(&format!(
            "wrote report.html and cells.parquet to {}",
            folder.display()
        ));
    }
    out.result(&report, || field_text(&report))
}

fn field_text(report: &FieldReport) -> String {
    let row = |cell: &FieldCell| {
        let (best, worst) = cell.rank.unwrap_or((0, 0));
        vec![
            format!("{best}–{worst}"),
            cell.model.clone(),
            text::fraction(cell.score),
            cell.interval
                .map_or("–".to_owned(), |(lo, hi)| format!("{lo:.4}–{hi:.4}")),
            text::fraction(Some(cell.truth)),
        ]
    };
    let rows: Vec<Vec<String>> = report.pooled().map(row).collect();
    let header = ["rank", "model", "field score", "95% CI", "true score"];
    let facts = text::fields(&[
        ("clients", report.clients.to_string()),
        ("records", report.records.to_string()),
        ("separable", report.separable.to_string()),
        ("CI coverage", report.covered_text()),
        ("hash", report.hash.clone()),
    ]);
    format!("{}\n\n{facts}", text::table(&header, &rows))
}

fn coverage(args: &Simulate, out: &Output) -> anyhow::Result<()> {
    let spinner = out.spinner("simulating challenges for 27 settings and every ranking metric");
    let options = CoverageOptions {
        challenges: args.challenges,
        threads: args.threads,
    };
    let coverage = Coverage::run(&options)?;
    spinner.finish_and_clear();
    out.result(&coverage, || coverage.markdown())?;
    if coverage.passed {
        return Ok(());
    }
    let message =
        "some results are outside the guaranteed range; estimates are less precise with few challenges";
    Err(Failure::new("violated", message).into())
}

fn one(args: &Simulate, scenario: &Path, path: &Path, out: &Output) -> anyhow::Result<()> {
    let what = format!("simulating {} with seed {}", scenario.display(), args.seed);
    let options = Options {
        log: args.log.clone(),
    };
    let report = out.during(&what, || run_file_with(path, args.seed, &options))?;
    out.result(&report, || report_text(&report))?;
    if report.passed {
        return Ok(());
    }
    let message = format!(
        "{} invariants were violated; replay with `fieldmark simulate {} --seed {}`",
        report.violations.len(),
        fieldmark_results::shell_quoted(&scenario.to_string_lossy()),
        args.seed
    );
    Err(Failure::new("violated", message).into())
}

fn seed_range(first: u64, count: u64) -> anyhow::Result<Range<u64>> {
    let end = first.checked_add(count);
    Ok(first..end.context("the last seed does not fit in 64 bits")?)
}

fn many(args: &Simulate, scenario: &Path, path: &Path, seeds: u64, out: &Output) -> anyhow::Result<()> {
    let range = seed_range(args.seed, seeds)?;
    let what = format!("simulating {} with {seeds} seeds", scenario.display());
    let spinner = out.spinner(&what);
    let threads = thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
    let many = run_many(path, range, threads, |done| {
        spinner.set_message(format!("{what}: {done} done"));
    })?;
    spinner.finish_and_clear();
    out.result(&many, || many_text(&many))?;
    if many.passed {
        return Ok(());
    }
    let message = if many.failed == 0 {
        format!("two runs of seed {} gave different hashes", args.seed)
    } else {
        format!("{} of {seeds} seeds violated an invariant", many.failed)
    };
    Err(Failure::new("violated", message).into())
}

fn many_text(many: &Many) -> String {
    let counts = |of: Vec<String>| of.join(", ");
    let outcomes = many
        .outcomes
        .iter()
        .map(|(name, count)| format!("{count} {name}"));
    let deeds = many.deeds.iter().map(|(name, count)| format!("{count} {name}"));
    let mut lines = text::fields(&[
        ("seeds", format!("{} from {}", many.seeds, many.start)),
        ("failed", many.failed.to_string()),
        ("outcomes", counts(outcomes.collect())),
        ("crashes", many.crashes.to_string()),
        ("messages lost", many.lost.to_string()),
        ("adversaries", counts(deeds.collect())),
        ("events", many.events.to_string()),
        ("first hash", many.first_hash.clone()),
    ]);
    for failure in &many.failures {
        lines.push_str(&format!(
            "\n\nseed {}: {}",
            failure.seed,
            text::plain(&failure.replay)
        ));
        for violation in &failure.violations {
            lines.push_str(&format!("\n* {}", text::plain(violation)));
        }
    }
    lines
}

fn report_text(report: &Report) -> String {
    let result = if report.passed { "passed" } else { "violated" };
    let mut lines = text::fields(&[
        ("seed", report.seed.to_string()),
        ("result", result.to_owned()),
        ("virtual time", format!("{} ms", report.virtual_ms)),
        ("events", report.events.to_string()),
        ("hash", report.hash.clone()),
    ]);
    for violation in &report.violations {
        lines.push_str(&format!("\n* {}", text::plain(violation)));
    }
    if !report.tail.is_empty() {
        lines.push_str("\n\nlast events (use `--log FILE` to save all of them):");
    }
    for event in &report.tail {
        lines.push_str(&format!("\n  {}", text::plain(event)));
    }
    lines
}
