//! The result of `evaluate` as text: its conclusion, then the tables. Three models fit one screen unless `--verbose` is given.

use std::path::Path;

use fieldmark_eval::conclusion::{headline, ranked, score_title, within_sites};
use fieldmark_node::services::traffic::dataset::PREFIX;
use fieldmark_pages::{metrics, ranks};
use fieldmark_results::{ConditionsTested, Evaluated, Finding, LocalScores, MetricInfo, MetricValue};

use crate::output::Output;
use crate::{forest, text};

mod asked;

/// Classes that are counted in the first line.
const CLASSES_MAX: usize = 6;
/// Types of entities or objects that get rows by default, for a single model.
const TYPES_MAX: usize = 10;
/// The heading of the mean score over classes.
const BALANCED: &str = "balanced accuracy";

/// Prints the notes and warnings to standard error, and then the result. `refit` is the command that refits a model on this data.
pub(in crate::commands) fn print(
    found: &Evaluated,
    disagreements_file: Option<&Path>,
    is_verbose: bool,
    refit: Option<&str>,
    out: &Output,
) -> anyhow::Result<()> {
    out.caveats(&found.conclusion);
    out.result(&json(found, disagreements_file), || {
        let hint = refit.map(|command| format!("\nAdapt the model to this data with `{command}`."));
        text(found, disagreements_file, is_verbose) + hint.as_deref().unwrap_or_default()
    })
}

/// The layout of `--json`. It names the file of disagreements, and omits the curves, whose hundreds of points would bury the scores.
pub(in crate::commands) fn json(
    found: &Evaluated,
    disagreements_file: Option<&Path>,
) -> impl serde::Serialize {
    let scores = |model: &LocalScores| LocalScores {
        curves: None,
        ..model.clone()
    };
    Evaluated {
        models: found.models.iter().map(scores).collect(),
        disagreements_file: disagreements_file.map(Path::to_owned),
        ..found.clone()
    }
}

pub(in crate::commands) fn text(
    found: &Evaluated,
    disagreements_file: Option<&Path>,
    is_verbose: bool,
) -> String {
    let metric = headline(found, score_title(found));
    let others = other_metrics(found, &metric).filter(|_| is_verbose || found.sites.is_none());
    let mut parts = vec![heading(found, others.is_some())];
    let mut lead = found.conclusion.headlines.clone();
    // The statement on a single model would repeat its row.
    if found.models.len() > 1 || found.sites.is_some() {
        lead.extend_from_slice(&found.conclusion.statements);
    }
    parts.push(text::paragraph(&lead));
    let mut scores = table(found, &metric);
    if let Some((analysis, within)) = within_sites(found) {
        let plots = if is_verbose { forest::text } else { forest::brief };
        parts.push(plots(analysis, &metrics::title(within)));
        scores = format!("Pooled over all sites. {}\n{scores}", metrics::POOLED_NOTE);
    }
    // The labels may identify the scores within sites, but not the pooled ones.
    if found.sites.is_none() || found.models.iter().any(|model| model.overall.is_some()) {
        parts.push(scores);
    }
    parts.extend(others);
    let types_max = match found.models.len() {
        _ if is_verbose => usize::MAX,
        1 => TYPES_MAX,
        _ => 0,
    };
    for table in metrics::breakdown(found, types_max) {
        let header = Vec::from_iter(table.header.iter().map(String::as_str));
        parts.push(format!("{}\n{}", table.title, text::table(&header, &table.rows)));
    }
    let mut lines = findings(found, is_verbose);
    lines.extend(found.conclusion.coverage.clone());
    lines.extend(asked::worst(found, disagreements_file));
    lines.extend(metrics::persons_note(found).filter(|_| is_verbose));
    if let Some(correlation) = found.view_correlation.filter(|_| is_verbose) {
        lines.push(format!(
            "correlation of correctness between views of a record: {correlation:.2} (use with `challenge plan \
             --view-correlation`)"
        ));
    }
    let privacy = match found.sent_to.as_slice() {
        [] => "No data left this machine and no privacy budget was spent.".to_owned(),
        hosts => format!("The records were sent to {}.", text::joined(hosts)),
    };
    let more = (!is_verbose).then_some(" More: --verbose, docs/guides/evaluate.md");
    lines.push(privacy + more.unwrap_or_default());
    parts.push(text::paragraph(&lines));
    parts.retain(|part| !part.is_empty());
    parts.join("\n\n")
}

/// The data, its weights, the settings of the metrics that are shown, and the labels of the warnings.
fn heading(found: &Evaluated, has_other_metrics: bool) -> String {
    let mut lines = vec![match found.task {
        Some(_) => asked::about(found),
        None => about(found),
    }];
    lines.extend(metrics::weights_note(found).map(|note| format!("weighted by {}", text::plain(&note))));
    let scoring = found.scoring.iter();
    let used = scoring.filter(|scoring| has_other_metrics || scoring.ranked_by.is_some());
    let settings = used.flat_map(metrics::settings);
    lines.extend(settings.map(|(name, value)| format!("{name}: {}", text::plain(&value))));
    // The sentences are on standard error, which --quiet silences and a redirected result lacks.
    let warnings = found.conclusion.warnings.iter();
    let mut labels = Vec::from_iter(warnings.map(|warning| warning.label.clone()));
    labels.dedup();
    lines.extend((!labels.is_empty()).then(|| format!("caveats: {}", text::joined(&labels))));
    lines.join("\n")
}

/// `loans.csv   480 records, label "defaulted" (no: 402, yes: 78); majority-class baseline ("no") 83.8%`
fn about(found: &Evaluated) -> String {
    let mut line = format!("{}   {} records", text::plain(&found.dataset), found.records);
    line.extend(found.persons.map(|persons| format!(" (persons: {persons})")));
    if let Some(label) = &found.label {
        line.push_str(&format!(", label \"{}\"", text::plain(label)));
    }
    if !found.classes.is_empty() && found.classes.len() <= CLASSES_MAX {
        let counts = found
            .classes
            .iter()
            .map(|(class, count)| format!("{}: {count}", text::plain(class)));
        line.push_str(&format!(" ({})", counts.collect::<Vec<_>>().join(", ")));
    }
    if let Some(baseline) = &found.baseline {
        let class = text::plain(&baseline.class);
        line.push_str(&format!(
            "; majority-class baseline (\"{class}\") {}",
            percent(baseline.score)
        ));
    }
    line
}

/// The first findings of each model, or what would have been found.
fn findings(found: &Evaluated, is_verbose: bool) -> Vec<String> {
    let shown_max = match found.models.len() {
        _ if is_verbose => usize::MAX,
        ..=2 => 3,
        3 if found.sites.is_none() && found.conclusion.headlines.is_empty() => 2,
        _ => 1,
    };
    let mut lines = Vec::new();
    for model in ranked(found) {
        lines.extend(
            model
                .verdicts
                .iter()
                .flat_map(|own| own.sentences(&model.name, shown_max)),
        );
    }
    for model in ranked(found) {
        let first = model.findings.iter().take(shown_max);
        lines.extend(first.map(|finding| format!("{} {}", model.name, finding.describe("records"))));
        if let (more @ 1.., Some(last)) = (model.findings.len().saturating_sub(shown_max), lines.last_mut()) {
            last.push_str(&format!(" (and {more} more)"));
        }
        if let Some(scored) = model.conditions_scored.filter(|_| model.findings.is_empty()) {
            let absence =
                Finding::describe_absence(scored, model.detectable_drop, model.tested.as_ref(), "records");
            lines.push(format!("{} {absence}", model.name));
        }
        if is_verbose || found.models.len() <= 2 {
            lines.extend(ConditionsTested::describe_outputs(
                model.tested.as_ref(),
                &model.name,
            ));
        }
    }
    lines
}

/// The slices that get a column. The only slice of a file holds all its records, and would repeat the overall score.
fn slices(found: &Evaluated) -> Vec<&String> {
    let has_base = found.task.is_none() && !found.dataset.starts_with(PREFIX);
    match found.models.first() {
        Some(model) if model.slices.len() > usize::from(has_base) => model.slices.keys().collect(),
        _ => Vec::new(),
    }
}

fn table(found: &Evaluated, metric: &MetricInfo) -> String {
    let is_ranked =
        found.sites.is_none() && found.conclusion.models.iter().any(|model| model.ranks.is_some());
    let (slices, answering) = (slices(found), asked::Columns::of(found));
    let has_balanced = found.task.is_none()
        && !answering.is_any()
        && metric.label != BALANCED
        && found.models.iter().any(|model| model.balanced.is_some());
    let qualifier = match (&found.sites, &found.weighting) {
        (Some(_), _) => "pooled ",
        (_, Some(_)) => "weighted ",
        _ => "",
    };
    let persons = found
        .persons
        .filter(|persons| *persons != found.records && found.weighting.is_none());
    let title = text::plain(&format!("{qualifier}{} [95% CI]", metrics::title(metric)));
    let mut header = Vec::from_iter(is_ranked.then_some("rank"));
    header.extend(["model", title.as_str()]);
    header.extend(persons.map(|_| metrics::per_person_title(found.scoring.as_ref())));
    header.extend(has_balanced.then_some(BALANCED));
    header.extend(answering.names());
    header.extend(slices.iter().map(|slice| slice.as_str()));
    let row = |model: &LocalScores| {
        let overall = model.overall.as_ref().map(|overall| MetricValue {
            value: overall.value,
            lo: overall.lo,
            hi: overall.hi,
        });
        let mut cells = Vec::from_iter(is_ranked.then(|| ranks(model.ranks)));
        cells.extend([model.name.clone(), metrics::estimate(metric, overall.as_ref())]);
        cells.extend(persons.map(|_| metrics::estimate(metric, model.per_person.as_ref())));
        cells.extend(has_balanced.then(|| model.balanced.map_or_else(none, percent)));
        cells.extend(answering.cells(model));
        let by_slice = slices
            .iter()
            .map(|slice| model.slices.get(*slice).copied().flatten());
        cells.extend(by_slice.map(|found| found.map_or_else(none, |value| metrics::number(metric, value))));
        cells
    };
    text::table(&header, &Vec::from_iter(ranked(found).into_iter().map(row)))
}

/// A table of the metrics that are shown beside the `headline`, if there are any.
fn other_metrics(found: &Evaluated, headline: &MetricInfo) -> Option<String> {
    let all = &found.scoring.as_ref()?.metrics;
    let shown = Vec::from_iter(
        all.iter()
            .filter(|metric| metric.shown && metric.label != headline.label),
    );
    let labels = Vec::from_iter(shown.iter().map(|metric| text::plain(&metric.label)));
    let header = Vec::from_iter(std::iter::once("model").chain(labels.iter().map(String::as_str)));
    let row = |model: &LocalScores| {
        let cells = shown
            .iter()
            .map(|metric| metrics::estimate(metric, model.metrics.get(&metric.name)));
        Vec::from_iter(std::iter::once(model.name.clone()).chain(cells))
    };
    (!shown.is_empty()).then(|| text::table(&header, &Vec::from_iter(ranked(found).into_iter().map(row))))
}

fn none() -> String {
    "–".to_owned()
}

fn percent(part: f64) -> String {
    format!("{:.1}%", part * 100.0)
}
