//! The result of `evaluate` for people: a table, and in words which models can be told apart.

use fieldmark_node::traffic::dataset::PREFIX;
use fieldmark_results::{Compared, Evaluated, LocalScores};

use crate::text;

mod asked;

/// Classes that are counted in the first line.
const CLASSES_MAX: usize = 6;

pub(super) fn text(found: &Evaluated) -> String {
    let about = match found.task {
        Some(_) => asked::about(found),
        None => about(found),
    };
    let mut parts = vec![about, String::new(), table(found)];
    parts.extend(verdicts(found));
    parts.extend(asked::worst(found));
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

/// The slices that get a column. The only slice of a file holds all its records, and would repeat the overall score.
fn slices(found: &Evaluated) -> Vec<&String> {
    let has_base = found.task.is_none() && !found.dataset.starts_with(PREFIX);
    match found.models.first() {
        Some(model) if model.slices.len() > usize::from(has_base) => model.slices.keys().collect(),
        _ => Vec::new(),
    }
}

fn table(found: &Evaluated) -> String {
    let are_numbers = found
        .models
        .iter()
        .any(|model| model.mean_absolute_error.is_some());
    let is_ranked = found.models.len() > 1;
    let slices = slices(found);
    let mut header: Vec<&str> = if is_ranked {
        vec!["rank", "model"]
    } else {
        vec!["model"]
    };
    let answering = asked::Columns::of(found);
    let metric = format!(
        "{} [95% CI]",
        if are_numbers { "R²" } else { asked::metric(found) }
    );
    header.push(&metric);
    let others: &[&str] = match (are_numbers, found.task.is_some() || answering.is_any()) {
        (true, _) => &["MAE", "RMSE"],
        (false, false) if found.models.iter().any(|model| model.balanced.is_some()) => &["balanced accuracy"],
        (false, _) => &[],
    };
    header.extend(others);
    header.extend(answering.names());
    header.extend(slices.iter().map(|slice| slice.as_str()));
    let score = |value: f64| {
        if are_numbers {
            format!("{value:.3}")
        } else {
            percent(value)
        }
    };
    let row = |model: &&LocalScores| {
        let mut cells = if is_ranked {
            vec![ranks(model.ranks)]
        } else {
            Vec::new()
        };
        cells.push(model.name.clone());
        cells.push(model.overall.as_ref().map_or_else(none, |overall| {
            let ends = [overall.lo, overall.hi].map(|end| score(end).trim_end_matches('%').to_owned());
            format!("{} [{}]", score(overall.value), ends.join(", "))
        }));
        if are_numbers {
            let errors = [model.mean_absolute_error, model.root_mean_squared_error];
            cells.extend(errors.map(|found| found.filter(|found| found.is_finite()).map_or_else(none, unit)));
        } else if !others.is_empty() {
            cells.push(model.balanced.map_or_else(none, percent));
        }
        cells.extend(answering.cells(model));
        let by_slice = slices
            .iter()
            .map(|slice| model.slices.get(*slice).copied().flatten());
        cells.extend(by_slice.map(|found| found.map_or_else(none, score)));
        cells
    };
    let mut models: Vec<&LocalScores> = found.models.iter().collect();
    let value = |model: &LocalScores| {
        model
            .overall
            .as_ref()
            .map_or(f64::NEG_INFINITY, |overall| overall.value)
    };
    models.sort_by(|a, b| a.ranks.cmp(&b.ranks).then(value(b).total_cmp(&value(a))));
    text::table(&header, &models.iter().map(row).collect::<Vec<_>>())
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

fn ranks([best, worst]: [u64; 2]) -> String {
    if best == worst {
        best.to_string()
    } else {
        format!("{best}–{worst}")
    }
}

/// With two digits.
fn rounded(number: u64) -> u64 {
    let unit = 10_u64.pow(number.max(1).ilog10().saturating_sub(1));
    number.div_ceil(unit).saturating_mul(unit)
}
