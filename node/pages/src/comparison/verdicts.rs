//! Which model is better, in words.

use fieldmark_results::{Compared, Evaluated, LocalScores};
use maud::{Markup, html};

use crate::text;

/// The best model beside each other one, best first.
pub(super) fn section(found: &Evaluated, models: &[&LocalScores]) -> Markup {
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
                        strong { bdi { (best.name) } } " scores " span.score { (text::percent(overall.value)) }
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

/// With two digits.
fn rounded(number: u64) -> u64 {
    let unit = 10_u64.pow(number.max(1).ilog10().saturating_sub(1));
    number.div_ceil(unit).saturating_mul(unit)
}
