//! The result of `evaluate` for people: a table, and in words which models can be told apart.

use fieldmark_node::services::traffic::dataset::PREFIX;
use fieldmark_pages::metrics::{self, rounded};
use fieldmark_pages::ranks;
use fieldmark_results::{Compared, Evaluated, Finding, LocalScores, MetricInfo, MetricValue};

use crate::text;

mod asked;

/// Classes that are counted in the first line.
const CLASSES_MAX: usize = 6;
/// Types of entities or objects that get rows.
const TYPES_MAX: usize = 20;
/// Findings that are printed for each model.
const FINDINGS_MAX: usize = 3;
/// The heading of the mean score over classes.
const BALANCED: &str = "balanced accuracy";

pub(super) fn text(found: &Evaluated) -> String {
    let about = match found.task {
        Some(_) => asked::about(found),
        None => about(found),
    };
    let metric = metrics::headline(found, asked::metric(found));
    let (mut parts, others) = (vec![about], other_metrics(found, &metric));
    parts.extend(metrics::weights_note(found).map(|note| format!("weighted by {}", text::plain(&note))));
    if let Some(scoring) = found
        .scoring
        .as_ref()
        .filter(|scoring| others.is_some() || scoring.ranked_by.is_some())
    {
        let settings = metrics::settings(scoring).into_iter();
        parts.extend(settings.map(|(name, value)| format!("{name}: {}", text::plain(&value))));
    }
    let mut lines = metrics::verdicts(found).unwrap_or_else(|| verdicts(found));
    if let Some((analysis, within)) = metrics::within_sites(found) {
        parts.push(String::new());
        parts.extend(lines.drain(..).map(|line| text::plain(&line)));
        let plots = crate::forest::text(analysis, &metrics::title(within));
        parts.push(format!("\n{}", plots.trim_matches('\n')));
        parts.push(format!("\nPooled over all sites. {}", metrics::POOLED_NOTE));
    }
    parts.extend([String::new(), table(found, &metric)]);
    parts.extend(others.map(|table| format!("\n{table}")));
    for table in metrics::breakdown(found, TYPES_MAX) {
        let header = Vec::from_iter(table.header.iter().map(String::as_str));
        parts.push(format!(
            "\n{}\n{}",
            table.title,
            text::table(&header, &table.rows)
        ));
    }
    parts.extend(lines.iter().map(|line| text::plain(line)));
    parts.extend(findings(found));
    parts.extend(asked::worst(found));
    parts.extend(metrics::persons_note(found));
    if let Some(correlation) = found.view_correlation {
        parts.push(format!(
            "correlation of correctness between views of a record: {correlation:.2} (use with `challenge plan \
             --view-correlation`)"
        ));
    }
    parts.push(String::new());
    parts.push(match found.sent_to.as_slice() {
        [] => "No data left this machine and no privacy budget was spent.".to_owned(),
        hosts => format!("The records were sent to {}.", text::joined(hosts)),
    });
    parts.join("\n")
}

/// `loans.csv   480 records, label "defaulted" (no: 402, yes: 78); majority-class baseline ("no") 83.8%`
fn about(found: &Evaluated) -> String {
    let mut line = format!("{}   {} records", text::plain(&found.dataset), found.records);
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

/// The first findings of each model, or what would have been found, after an empty line.
fn findings(found: &Evaluated) -> Vec<String> {
    let mut lines = Vec::new();
    for model in metrics::ranked(found) {
        let first = model.findings.iter().take(FINDINGS_MAX);
        lines.extend(
            first.map(|finding| text::plain(&format!("{} {}", model.name, finding.describe("records")))),
        );
        if let Some(scored) = model.conditions_scored.filter(|_| model.findings.is_empty()) {
            let absence = Finding::describe_absence(scored, model.detectable_drop, "records");
            lines.push(text::plain(&format!("{} {absence}", model.name)));
        }
        if let more @ 1.. = model.findings.len().saturating_sub(FINDINGS_MAX) {
            lines.push(format!("and {more} more; --json lists all findings"));
        }
    }
    if !lines.is_empty() {
        lines.insert(0, String::new());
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
    let is_ranked = found.models.len() > 1 && !metrics::is_unranked(found) && found.sites.is_none();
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
    let persons = found.persons.filter(|_| found.weighting.is_none());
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
    text::table(
        &header,
        &Vec::from_iter(metrics::ranked(found).into_iter().map(row)),
    )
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
    (!shown.is_empty()).then(|| {
        text::table(
            &header,
            &Vec::from_iter(metrics::ranked(found).into_iter().map(row)),
        )
    })
}

/// The best model beside the next, and what would tell apart those that cannot be.
fn verdicts(found: &Evaluated) -> Vec<String> {
    let name = |at: u64| {
        let model = usize::try_from(at).ok().and_then(|at| found.models.get(at));
        model.map_or("", |model| model.name.as_str())
    };
    let are_numbers = found
        .models
        .iter()
        .any(|model| model.mean_absolute_error.is_some());
    let told = |pair: &&Compared| {
        let (better, worse) = (text::plain(name(pair.better)), text::plain(name(pair.worse)));
        if pair.lo <= 0.0 {
            let needed = pair
                .records_needed
                .map(|needed| format!("; about {} records needed", rounded(needed)));
            return format!(
                "{better} vs {worse}: no significant difference{}",
                needed.unwrap_or_default()
            );
        }
        let by = if are_numbers {
            format!(
                "has significantly lower error than {worse}, by {} [{}, {}]",
                unit(pair.difference),
                unit(pair.lo),
                unit(pair.hi)
            )
        } else {
            let points = [pair.difference, pair.lo, pair.hi].map(|part| format!("{:.1}", part * 100.0));
            format!(
                "is significantly better than {worse}, by {} points [{}, {}]",
                points[0], points[1], points[2]
            )
        };
        format!("{better} {by} (paired comparison)")
    };
    // A model beside each that follows it; all pairs are in the JSON.
    let best = found.models.iter().enumerate().max_by(|(_, a), (_, b)| {
        let value = |model: &LocalScores| {
            model
                .overall
                .as_ref()
                .map_or(f64::NEG_INFINITY, |overall| overall.value)
        };
        value(a).total_cmp(&value(b))
    });
    let Some((best, _)) = best else { return Vec::new() };
    let of_best = |pair: &&Compared| [pair.better, pair.worse].contains(&(best as u64));
    found
        .comparisons
        .iter()
        .filter(of_best)
        .map(|pair| told(&pair))
        .collect()
}

fn none() -> String {
    "–".to_owned()
}

fn percent(part: f64) -> String {
    format!("{:.1}%", part * 100.0)
}

/// An error in the unit of the data, which may be tiny.
fn unit(number: f64) -> String {
    if number != 0.0 && number.abs() < 0.01 {
        format!("{number:.3e}")
    } else {
        format!("{number:.4}")
    }
}
