//! Which model is better, in words.

use fieldmark_fl::registry::MAE;
use fieldmark_results::{Compared, Evaluated, LocalScores, MetricInfo};
use maud::{Markup, html};

use crate::metrics::{self, rounded};
use crate::text;

/// The best model beside each other one, best first.
pub(super) fn section(found: &Evaluated, models: &[&LocalScores], metric: &MetricInfo) -> Markup {
    // By default, regression models are ranked by their absolute errors.
    let by_error = || {
        let error = found.scoring.as_ref()?.metric(MAE.name)?.clone();
        Some(metrics::comparisons(
            found,
            &MetricInfo {
                comparisons: found.comparisons.clone(),
                ..error
            },
        ))
    };
    if let Some([first, others @ ..]) = metrics::verdicts(found).or_else(by_error).as_deref() {
        return html! {
            section.result aria-label="Verdict" { p.headline { (first) } @for line in others { p { (line) } } }
        };
    }
    let Some(best) = models.first() else {
        return html! {};
    };
    let mut pairs = models.iter().skip(1).filter_map(|other| pair(found, best, other));
    html! {
        section.result aria-label="Verdict" {
            p.headline {
                @match (pairs.next(), &best.overall) {
                    (Some(pair), _) => (verdict(found, pair)),
                    (None, Some(overall)) => {
                        strong { bdi { (best.name) } } " scores " span.score { (metrics::number(metric, overall.value)) }
                    },
                    (None, None) => "There is nothing to compare.",
                }
            }
            @for pair in pairs { p { (verdict(found, pair)) } }
        }
    }
}

fn pair<'f>(found: &'f Evaluated, one: &LocalScores, other: &LocalScores) -> Option<&'f Compared> {
    let is = |at: u64, model: &LocalScores| name(found, at) == model.name;
    found.comparisons.iter().find(|pair| {
        (is(pair.better, one) && is(pair.worse, other)) || (is(pair.better, other) && is(pair.worse, one))
    })
}

fn name(found: &Evaluated, at: u64) -> &str {
    let model = usize::try_from(at).ok().and_then(|at| found.models.get(at));
    model.map_or("", |model| &model.name)
}

fn verdict(found: &Evaluated, pair: &Compared) -> Markup {
    let (better, worse) = (name(found, pair.better), name(found, pair.worse));
    let points = |part: f64| format!("{:.1}", 100.0 * part);
    html! {
        strong { bdi { (better) } }
        @if pair.lo > 0.0 {
            " is significantly better than " bdi { (worse) } " by "
            span.score { (points(pair.difference)) " points" } " "
            span.interval { "[" (points(pair.lo)) ", " (points(pair.hi)) "]" }
        } @else {
            " and " bdi { (worse) } " show no significant difference"
            @if let Some(needed) = pair.records_needed { "; about " (text::count(rounded(needed))) " records needed" }
        }
    }
}
