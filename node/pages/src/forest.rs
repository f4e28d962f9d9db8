//! Forest plots of the results for each site, for leaderboards and local evaluations.
//!
//! Each row has its numbers as text, so the drawings are hidden from screen readers.

use fieldmark_api::boards::Fixed;
use fieldmark_results::sites::{AcrossSites, SiteAnalysis, SiteEstimate, SiteRow, SiteValue};
use maud::{Html, html};

use crate::layout::Region;
use crate::leaderboard::Scale;
use crate::text;

/// Height of a row's drawing and its middle, in pixels.
const HEIGHT: u32 = 36;
pub(crate) const MIDDLE: u32 = HEIGHT / 2;
/// The sides of the smallest square and of the heaviest site's, in pixels.
const SIDES: (f64, f64) = (4.0, 14.0);
/// With more ticks, only every other one has a label, so that they fit on a phone.
const LABELS_MAX: usize = 6;

/// The plots, the leave-one-out table and their conclusions. `metric` is the display name of the score.
pub(crate) fn section(analysis: &SiteAnalysis, metric: &str) -> Html {
    let [shown, folded] = analysis.plots();
    let figure = |across: &AcrossSites| Plot::new(across).figure(&analysis.sites, metric);
    Region::new("sites", "Results by site").around(html! {
        p.note {
            "Squares show each site's estimate, with an area proportional to its weight, and lines its 95% confidence interval. \
            The diamond spans the 95% confidence interval of the random-effects mean. The bar is the 95% prediction interval for \
            a new site. An arrow marks an interval that extends beyond the axis."
            @if analysis.differences.len() > 1 { " The mean differences have simultaneous 95% confidence across all pairs." }
        }
        @for across in shown { (figure(across)) }
        @if !folded.is_empty() {
            details {
                summary { "Other models and differences (" (folded.len()) ")" }
                @for across in folded { (figure(across)) }
            }
        }
        (leave_one_out(analysis))
        @if let Some(robustness) = analysis.robustness() { p.statement.typed { (robustness) } }
    })
}

/// A row's marks over the grid, with a line at the value that they are compared with.
pub(crate) fn drawing(scale: &Scale, reference: Option<Fixed>, marks: &Html) -> Html {
    let ticks = scale.ticks().into_iter().filter(|tick| Some(*tick) != reference);
    html! {
        div.plot {
            svg width="100%" height=(HEIGHT) aria-hidden="true" {
                @for tick in ticks.chain(reference) {
                    @let x = scale.at(tick);
                    @let is_reference = Some(tick) == reference;
                    line.grid.zero[is_reference] x1=(x) x2=(x) y1="0" y2=(HEIGHT) {}
                }
                (marks)
            }
        }
    }
}

/// The last row of a plot: its axis.
pub(crate) fn ruler(scale: &Scale, label: impl Fn(Fixed) -> String) -> Html {
    let ticks = scale.ticks();
    let every = if ticks.len() > LABELS_MAX { 2 } else { 1 };
    let zero = ticks.iter().position(|tick| *tick == Fixed(0)).unwrap_or(0);
    html! {
        li.ruler aria-hidden="true" { div.plot {
            svg width="100%" height="26" {
                line.tick x1="0%" x2="100%" y1="0.5" y2="0.5" {}
                @for (at, tick) in ticks.into_iter().enumerate() {
                    @let x = scale.at(tick);
                    line.tick x1=(x) x2=(x) y1="0" y2="5" {}
                    @if at % every == zero % every { text x=(x) y="19" text-anchor="middle" { (label(tick)) } }
                }
            }
        } }
    }
}

fn leave_one_out(analysis: &SiteAnalysis) -> Html {
    let Some(leading) = analysis.leading().filter(|_| analysis.has_leave_one_out()) else {
        return html! {};
    };
    let is_ranked = leading.minus.is_some();
    html! {
        h3.step id="left-out" { "Leave-one-site-out analysis" }
        div.scroll.fit role="region" aria-labelledby="left-out" tabindex="0" {
            table.plain.narrow {
                thead { tr {
                    th scope="col" { "Without" }
                    th scope="col" { "Mean of " bdi { (leading.title()) } }
                    @if is_ranked { th scope="col" { "Ranks first" } }
                } }
                tbody {
                    @for site in &analysis.sites {
                        tr {
                            th scope="row" { bdi { (site.name) } }
                            td { (numbers(leading, site.mean_without.as_ref(), "too few sites")) }
                            @if is_ranked { td { (site.result_without()) } }
                        }
                    }
                }
            }
        }
    }
}

fn numbers(across: &AcrossSites, estimate: Option<&SiteEstimate>, absent: &str) -> Html {
    html! {
        @if let Some(estimate) = estimate {
            span.score {
                strong { (across.number_text(estimate.value)) } " "
                span.interval { (across.interval_text([estimate.lo, estimate.hi])) }
            }
        } @else { span.none { (absent) } }
    }
}

/// One score or difference, on its own axis.
struct Plot<'a> {
    across: &'a AcrossSites,
    scale: Scale,
}

impl<'a> Plot<'a> {
    fn new(across: &'a AcrossSites) -> Self {
        let scale = Scale::over(across.range().into_iter().map(Fixed::from_f64));
        Self { across, scale }
    }

    fn figure(&self, sites: &[SiteRow], metric: &str) -> Html {
        let across = self.across;
        html! {
            figure.by-site {
                figcaption {
                    @if across.minus.is_some() { "Difference in " } (metric) ": " bdi { (across.title()) }
                }
                ul.forest {
                    @for (site, value) in sites.iter().zip(&across.sites) { (self.site(site, value.as_ref())) }
                    (self.mean())
                    (self.prediction())
                    (ruler(&self.scale, |tick| self.scale.label(tick)))
                }
                @if let Some(spread) = across.spread {
                    p.meta { "Standard deviation between sites: " span.nobreak { "τ = " (format!("{spread:.3}")) } }
                }
            }
        }
    }

    fn site(&self, site: &SiteRow, value: Option<&SiteValue>) -> Html {
        let estimate = value.map(|value| &value.estimate);
        html! {
            li.contradicts[site.contradicts] {
                div.what {
                    bdi { (site.name) } " "
                    span.meta {
                        span.nobreak { (text::plural(site.records, "record")) }
                        @if let Some(value) = value { " · " span.nobreak { "weight " (format!("{:.0}%", 100.0 * value.weight)) } }
                    }
                    @if site.contradicts { " " span.badge.warn { span aria-hidden="true" { "⚠ " } "contradicts the others" } }
                }
                div.number { (numbers(self.across, estimate, "no estimate")) }
                (self.drawing(&html! { @if let Some(value) = value { (self.square(value)) } }))
            }
        }
    }

    fn square(&self, value: &SiteValue) -> Html {
        let weights = self.across.sites.iter().flatten().map(|site| site.weight);
        let heaviest = weights.fold(f64::MIN_POSITIVE, f64::max);
        let side = (SIDES.1 * (value.weight / heaviest).sqrt()).max(SIDES.0);
        let (size, centred) = (
            format!("{side:.1}"),
            format!("translate(-{0:.1} -{0:.1})", side / 2.0),
        );
        let estimate = &value.estimate;
        html! {
            line.full x1=(self.at(estimate.lo)) x2=(self.at(estimate.hi)) y1=(MIDDLE) y2=(MIDDLE) {}
            rect.square x=(self.at(estimate.value)) y=(MIDDLE) width=(size) height=(size) transform=(centred) {}
        }
    }

    fn mean(&self) -> Html {
        let mean = self.across.mean.as_ref();
        html! {
            li.mean {
                div.what { strong { "Mean" } " " span.meta { "random effects" } }
                div.number { (numbers(self.across, mean, "too few sites")) }
                (self.drawing(&html! { @if let Some(mean) = mean { (self.diamond(mean)) } }))
            }
        }
    }

    /// A polygon's points cannot be percentages, so a viewport of 100 units is stretched over the row.
    fn diamond(&self, mean: &SiteEstimate) -> Html {
        let place = |value: f64| 100.0 * self.scale.place(Fixed::from_f64(value));
        let [lo, value, hi] = [mean.lo, mean.value, mean.hi].map(place);
        let (top, bottom) = (MIDDLE - 8, MIDDLE + 8);
        let points = format!("{lo:.2},{MIDDLE} {value:.2},{top} {hi:.2},{MIDDLE} {value:.2},{bottom}");
        html! {
            svg width="100%" height=(HEIGHT) viewBox={ "0 0 100 " (HEIGHT) } preserveAspectRatio="none" {
                polygon.diamond points=(points) {}
            }
            (self.arrows([mean.lo, mean.hi]))
        }
    }

    fn prediction(&self) -> Html {
        let prediction = self.across.prediction;
        let bar = html! {
            @if let Some([lo, hi]) = prediction {
                line.noise-bar x1=(self.at(lo)) x2=(self.at(hi)) y1=(MIDDLE) y2=(MIDDLE) {}
                (self.arrows([lo, hi]))
            }
        };
        html! {
            li {
                div.what { "New site " span.meta { "prediction interval" } }
                div.number {
                    @if let Some(ends) = prediction { span.interval { (self.across.interval_text(ends)) } }
                    @else { span.none { "needs three sites" } }
                }
                (self.drawing(&bar))
            }
        }
    }

    /// Marks the ends of an interval that the axis cuts off.
    fn arrows(&self, [lo, hi]: [f64; 2]) -> Html {
        let ticks = self.scale.ticks();
        let is_below = ticks.first().is_some_and(|first| Fixed::from_f64(lo) < *first);
        let is_above = ticks.last().is_some_and(|last| Fixed::from_f64(hi) > *last);
        html! {
            @if is_below { svg x="0%" y=(MIDDLE) { polygon.arrow points="-7,0 1,-5 1,5" {} } }
            @if is_above { svg x="100%" y=(MIDDLE) { polygon.arrow points="7,0 -1,-5 -1,5" {} } }
        }
    }

    /// A row's marks over the grid, with the zero line of a difference.
    fn drawing(&self, marks: &Html) -> Html {
        drawing(&self.scale, self.across.minus.as_ref().map(|_| Fixed(0)), marks)
    }

    fn at(&self, value: f64) -> String {
        self.scale.at(Fixed::from_f64(value))
    }
}
