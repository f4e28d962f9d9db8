//! Plots of a classifier's calibration and confusions, and of the recall of each entity type.

use fieldmark_api::boards::Fixed;
use fieldmark_results::{MetricValue, OutputFindings, score_text};
use maud::{Html, html};

use crate::forest::{MIDDLE, drawing, ruler};
use crate::leaderboard::Scale;

/// A fraction in a plot.
struct Row {
    name: String,
    note: String,
    rate: MetricValue,
    /// The range in which it would be if the model were calibrated.
    claimed: Option<[f64; 2]>,
}

/// The plots for which a model has rows. The calibration is folded away unless the model is over-confident.
pub(super) fn charts(model: &str, outputs: &OutputFindings) -> Html {
    let percent = |fraction| score_text(fraction, false);
    let calibration = Vec::from_iter(outputs.calibration.iter().map(|range| Row {
        name: format!("Claims {} to {}", percent(range.from), percent(range.to)),
        note: format!("{} of the predictions", percent(range.share)),
        rate: range.accuracy,
        claimed: Some([range.from, range.to]),
    }));
    let confusions = Vec::from_iter(outputs.confusions.iter().map(|own| Row {
        name: format!("Predicted '{}'", own.predicted),
        note: match &own.class {
            Some(class) => format!("among the records of '{class}'"),
            None => "among all records".to_owned(),
        },
        rate: own.rate,
        claimed: None,
    }));
    let entities = Vec::from_iter(outputs.entity_types.iter().map(|own| Row {
        name: own.name.clone(),
        note: own.below.map_or_else(String::new, |others| {
            format!("significantly below the other types' {}", percent(others))
        }),
        rate: own.recall,
        claimed: None,
    }));
    html! {
        @if !entities.is_empty() {
            figure.by-condition {
                figcaption { bdi { (model) } ": recall by entity type" }
                (plot(&entities))
            }
        }
        @if !calibration.is_empty() {
            details.by-condition open[outputs.overconfidence.is_some()] {
                summary { bdi { (model) } ": accuracy by confidence" }
                (plot(&calibration))
                p.meta { "The shaded bar is the claimed confidence. A calibrated model's accuracy lies within it." }
            }
        }
        @if !confusions.is_empty() {
            figure.by-condition {
                figcaption { bdi { (model) } ": frequent wrong predictions" }
                div.found { (plot(&confusions)) }
            }
        }
    }
}

/// Each row has its numbers as text, so the drawings are hidden from screen readers.
fn plot(rows: &[Row]) -> Html {
    let ends = rows.iter().flat_map(|row| {
        [row.rate.lo, row.rate.hi]
            .into_iter()
            .chain(row.claimed.into_iter().flatten())
    });
    let scale = Scale::over(ends.map(Fixed::from_f64));
    let at = |value: f64| scale.at(Fixed::from_f64(value));
    let marks = |row: &Row| {
        html! {
            @if let Some([from, to]) = row.claimed { line.claimed x1=(at(from)) x2=(at(to)) y1=(MIDDLE) y2=(MIDDLE) {} }
            line.full x1=(at(row.rate.lo)) x2=(at(row.rate.hi)) y1=(MIDDLE) y2=(MIDDLE) {}
            circle cx=(at(row.rate.value)) cy=(MIDDLE) r="4.5" {}
        }
    };
    html! {
        ul.forest {
            @for row in rows {
                @let [value, interval] = OutputFindings::rate_text(row.rate);
                li {
                    div.what { bdi { (row.name) } p.meta { bdi { (row.note) } } }
                    div.number { span.score { strong { (value) } " " span.interval { (interval) } } }
                    (drawing(&scale, None, &marks(row)))
                }
            }
            (ruler(&scale, super::percent_label))
        }
    }
}
