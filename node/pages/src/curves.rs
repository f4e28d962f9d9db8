//! ROC, precision-recall and calibration curves of several models, as inline SVG.

use fieldmark_results::Curves;
use maud::{Html, html};

/// The side of a plot, in SVG units.
const SIDE: f64 = 220.0;
/// The number of colours in the style sheet. It is coprime with the number of dash patterns, so 20 models look different.
const COLOURS: usize = 5;
const DASHES: [&str; 4] = ["none", "7 3", "2 3", "9 3 2 3"];

struct Plot {
    title: &'static str,
    axes: [&'static str; 2],
    points: fn(&Curves) -> &[[f64; 2]],
    /// Precision is constant up to each recall; a straight line would overstate it.
    is_stepped: bool,
    is_marked: bool,
}

const PLOTS: [Plot; 3] = [
    Plot {
        title: "ROC curve",
        axes: ["False positive rate", "Recall"],
        points: |curves| &curves.roc,
        is_stepped: false,
        is_marked: false,
    },
    Plot {
        title: "Precision-recall curve",
        axes: ["Recall", "Precision"],
        points: |curves| &curves.precision_recall,
        is_stepped: true,
        is_marked: false,
    },
    Plot {
        title: "Calibration curve",
        axes: ["Mean predicted probability", "Fraction of positives"],
        points: |curves| &curves.calibration,
        is_stepped: false,
        is_marked: true,
    },
];

/// A legend, and the plots for which some model has points.
pub(crate) fn curves(models: &[(&str, &Curves)]) -> Html {
    html! {
        ul.legend {
            @for (at, (name, _)) in models.iter().enumerate() {
                li { svg width="28" height="8" aria-hidden="true" { (line(at, name, "M0 4H28", &[])) } bdi { (name) } }
            }
        }
        div.curves {
            @for plot in &PLOTS {
                @if models.iter().any(|(_, curves)| !(plot.points)(curves).is_empty()) { (plot.draw(models)) }
            }
        }
    }
}

impl Plot {
    fn draw(&self, models: &[(&str, &Curves)]) -> Html {
        let [horizontal, vertical] = self.axes;
        html! {
            figure {
                figcaption { (self.title) }
                svg viewBox="-48 -10 280 272" role="img" aria-label={ (self.title) ": " (vertical) " by " (horizontal) } {
                    @for tick in [0.0, 0.25, 0.5, 0.75, 1.0] {
                        @let (x, y) = place([tick; 2]);
                        line.grid x1=(x) x2=(x) y1="0" y2=(SIDE) {}
                        line.grid x1="0" x2=(SIDE) y1=(y) y2=(y) {}
                        text x=(x) y=(SIDE) dy="16" text-anchor="middle" { (tick) }
                        text x="-5" y=(y) dy="4" text-anchor="end" { (tick) }
                    }
                    text x=(SIDE / 2.0) y=(SIDE) dy="34" text-anchor="middle" { (horizontal) }
                    text x=(-SIDE / 2.0) y="-37" transform="rotate(-90)" text-anchor="middle" { (vertical) }
                    @if !self.is_stepped { line.diagonal x1="0" y1=(SIDE) x2=(SIDE) y2="0" {} }
                    @for (at, (name, curves)) in models.iter().enumerate() {
                        @let points = (self.points)(curves);
                        (line(at, name, &self.path(points), if self.is_marked { points } else { &[] }))
                    }
                }
            }
        }
    }

    fn path(&self, points: &[[f64; 2]]) -> String {
        let segment = |(at, (x, y)): (usize, (f64, f64))| match (at, self.is_stepped) {
            (0, true) => format!("M0 {y}H{x}"),
            (_, true) => format!("V{y}H{x}"),
            (0, false) => format!("M{x} {y}"),
            (_, false) => format!("L{x} {y}"),
        };
        points
            .iter()
            .copied()
            .map(place)
            .enumerate()
            .map(segment)
            .collect()
    }
}

fn place([x, y]: [f64; 2]) -> (f64, f64) {
    [x, 1.0 - y]
        .map(|part| (part.clamp(0.0, 1.0) * SIDE * 10.0).round() / 10.0)
        .into()
}

fn line(model: usize, name: &str, path: &str, marks: &[[f64; 2]]) -> Html {
    html! {
        g class={ "model-curve colour-" (model % COLOURS) } {
            title { (name) }
            path d=(path) stroke-dasharray=[DASHES.get(model % DASHES.len())] {}
            @for (x, y) in marks.iter().copied().map(place) { circle cx=(x) cy=(y) r="2.5" {} }
        }
    }
}
