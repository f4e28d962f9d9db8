//! The result of `model compress` as text.

use fieldmark_compress::search::{Difference, Measured, Report, Variant};
use fieldmark_pages::metrics::number;

use crate::text;

fn measured_cells(measured: &Measured) -> String {
    let time = match measured.ms_per_record {
        Some(ms) if ms < 10.0 => format!("{ms:.2} ms"),
        Some(ms) => format!("{ms:.0} ms"),
        None => "–".to_owned(),
    };
    format!(
        "{:>10}  {time:>8}  {:>5.1}%",
        text::bytes(measured.size_bytes),
        100.0 * measured.score
    )
}

fn title(variant: &Variant) -> String {
    let how = if variant.method.is_calibrated() {
        ", calibrated"
    } else {
        ""
    };
    format!("  {}{how}", variant.method.name())
}

fn variant_cells(variant: &Variant) -> String {
    let Some((measured, difference)) = variant.measured.as_ref().zip(variant.difference) else {
        return format!(
            "skipped: {}",
            text::plain(variant.failed.as_deref().unwrap_or_default())
        );
    };
    let slower = variant
        .slower
        .map(|times| format!("; {times:.1}× slower on this machine"));
    let guards = variant.guards.iter().map(|guard| {
        let Difference { points, lo, hi, .. } = guard.difference;
        let [before, after] = [guard.original, guard.value].map(|value| number(&guard.metric, value));
        let method = if guard.metric.conservative {
            " (conservative interval)"
        } else {
            ""
        };
        let label = text::plain(&guard.metric.label);
        format!(
            "\n      {label}: {before} → {after}, {}{method}",
            told(points, [lo, hi]).trim_start()
        )
    });
    format!(
        "{}  {}{}{}",
        measured_cells(measured),
        told(difference.points, [difference.lo, difference.hi]),
        slower.unwrap_or_default(),
        guards.collect::<String>()
    )
}

pub(super) fn text(report: &Report) -> String {
    let variants = report
        .variants
        .iter()
        .map(|variant| (title(variant), variant_cells(variant)));
    let rows: Vec<(String, String)> = [(report.original.clone(), measured_cells(&report.measured))]
        .into_iter()
        .chain(variants)
        .collect();
    let width = rows.iter().map(|(title, _)| title.len()).max().unwrap_or(0);
    let mut lines: Vec<String> = rows
        .iter()
        .map(|(title, cells)| format!("{title:<width$}  {cells}"))
        .collect();
    let metric = match report.metric.as_str() {
        "r2" => "R²",
        "agreement" => "agreement with the original",
        "agreement-r2" => "R² against the original's predictions",
        "agreement-cosine" => "mean cosine similarity to the original's outputs",
        other => other,
    };
    let (records, dataset) = (
        text::plural(report.records, "record"),
        text::plain(&report.dataset),
    );
    lines.push(format!(
        "Size, latency per record on this machine, and {metric} on {records} of {dataset}, with paired 95% \
         confidence intervals."
    ));
    lines.extend(report.written.as_ref().map(|written| {
        let when = if written.parent.is_some() {
            ""
        } else {
            ", which must be published first"
        };
        format!(
            "wrote {} ({}, parent {}{when})",
            written.folder.display(),
            written.version,
            report.original
        )
    }));
    lines.join("\n")
}

/// `−0.1 points [−0.4, +0.2]: not worse by more than 0.4`. The ends are rounded outwards.
fn told(points: f64, [low, high]: [f64; 2]) -> String {
    let (digits, scale) = if high - low < 0.3 { (2, 100.0) } else { (1, 10.0) };
    let signed = |points: f64| match points {
        _ if points < 0.0 => format!("−{:.digits$}", -points),
        _ if points > 0.0 => format!("+{points:.digits$}"),
        _ => format!("{:.digits$}", 0.0),
    };
    let (lo, hi) = ((low * scale).floor() / scale, (high * scale).ceil() / scale);
    let verdict = match () {
        () if lo >= 0.0 => "not worse".to_owned(),
        () if high < 0.0 => format!("worse, by at most {:.digits$}", -lo),
        () => format!("not worse by more than {:.digits$}", -lo),
    };
    let points = signed((points * scale).round() / scale);
    format!("{points:>5} points [{}, {}]: {verdict}", signed(lo), signed(hi))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_says_what_is_certain() {
        assert_eq!(
            told(-3.0, [-4.25, -2.11]),
            " −3.0 points [−4.3, −2.1]: worse, by at most 4.3"
        );
        assert_eq!(
            told(0.0, [-0.38, 0.38]),
            "  0.0 points [−0.4, +0.4]: not worse by more than 0.4"
        );
    }
}
