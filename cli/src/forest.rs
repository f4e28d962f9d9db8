//! Forest plots of the results for each site as text, for leaderboards, campaigns and local evaluations.

use fieldmark_fl::cast::to_usize;
use fieldmark_results::sites::{AcrossSites, SiteAnalysis, SiteRow, SiteValue};

use crate::text::{cut, plain, plural, table};

/// Characters of a drawing. With a leaderboard's names of sites, a row then fits into 80 columns.
const WIDTH: usize = 25;
/// Most characters of a site's name.
const NAME_CHARS_MAX: usize = 24;
/// Most sites that a brief plot lists.
const BRIEF_SITES_MAX: usize = 6;

const LEGEND: &str = "■ site (▪ under half the largest weight)  ◆ random-effects mean  ‹ › cut off\n\
                      ─ ═ 95% confidence intervals  ░ 95% prediction interval for a new site";

/// The plots, the leave-one-out table and their conclusions. `metric` is the display name of the score.
pub(crate) fn text(analysis: &SiteAnalysis, metric: &str) -> String {
    let [shown, folded] = analysis.plots();
    let plot = |across: &AcrossSites| Plot::new(across).text(&analysis.sites, metric, true);
    let mut parts = Vec::from_iter(shown.into_iter().map(plot));
    let mut notes = vec![LEGEND.to_owned()];
    if analysis.sites.iter().any(|site| site.contradicts) {
        notes.push("(!) contradicts the other sites".to_owned());
    }
    if !folded.is_empty() {
        let more = plural(folded.len(), "more plot");
        notes.push(format!("({more} of other models: --html or --json)"));
    }
    parts.push(notes.join("\n"));
    parts.extend(leave_one_out(analysis));
    parts.extend(analysis.robustness().map(|sentence| plain(&sentence)));
    parts.join("\n\n")
}

/// The first plot alone. Of many sites, it lists only those that contradict the others.
pub(crate) fn brief(analysis: &SiteAnalysis, metric: &str) -> String {
    let lists_all = analysis.sites.len() <= BRIEF_SITES_MAX;
    let plot = |across| Plot::new(across).text(&analysis.sites, metric, lists_all);
    analysis.leading().map(plot).unwrap_or_default()
}

fn leave_one_out(analysis: &SiteAnalysis) -> Option<String> {
    let leading = analysis.leading().filter(|_| analysis.has_leave_one_out())?;
    let mean = format!("mean of {}", plain(&leading.title()));
    let mut header = vec!["without", mean.as_str()];
    header.extend(leading.minus.as_ref().map(|_| "ranks first"));
    let row = |site: &SiteRow| {
        let mean = site.mean_without.map(|mean| leading.estimate_text(&mean));
        let mut cells = vec![
            site.name.clone(),
            mean.unwrap_or_else(|| "too few sites".to_owned()),
        ];
        cells.extend(leading.minus.as_ref().map(|_| site.result_without()));
        cells
    };
    Some(table(&header, &Vec::from_iter(analysis.sites.iter().map(row))))
}

/// A row's name, records, weight, numbers and drawing.
type Row = [String; 5];

/// One score or difference, on its own axis.
struct Plot<'a> {
    across: &'a AcrossSites,
    range: [f64; 2],
}

impl<'a> Plot<'a> {
    fn new(across: &'a AcrossSites) -> Self {
        let range = across.range();
        Self { across, range }
    }

    fn text(&self, sites: &[SiteRow], metric: &str, lists_all: bool) -> String {
        let across = self.across;
        let of = if across.minus.is_some() {
            "difference in "
        } else {
            ""
        };
        let mut rows = vec![["site", "records", "weight", "estimate [95% CI]", ""].map(str::to_owned)];
        let values = sites.iter().zip(&across.sites);
        let values = values.filter(|(site, _)| lists_all || site.contradicts);
        rows.extend(values.map(|(site, value)| self.site(site, value.as_ref())));
        rows.extend(self.summaries());
        let mut lines = vec![plain(&format!("{of}{metric} by site: {}", across.title()))];
        lines.extend(aligned(&rows));
        let spread = |spread: f64| format!("standard deviation between sites: τ = {spread:.3}");
        lines.extend(across.spread.map(spread));
        lines.extend((!lists_all).then(|| format!("(--verbose lists all {} sites)", sites.len())));
        lines.join("\n")
    }

    fn site(&self, site: &SiteRow, value: Option<&SiteValue>) -> Row {
        let mark = if site.contradicts { " (!)" } else { "" };
        let name = cut(&plain(&site.name), NAME_CHARS_MAX) + mark;
        let records = site.records.to_string();
        let Some(&SiteValue { estimate, weight, .. }) = value else {
            let numbers = "no estimate".to_owned();
            return [name, records, String::new(), numbers, String::new()];
        };
        let mut others = self.across.sites.iter().flatten();
        let is_light = others.any(|other| other.weight > 2.0 * weight);
        let marker = if is_light { '▪' } else { '■' };
        [
            name,
            records,
            format!("{:.0}%", 100.0 * weight),
            self.across.estimate_text(&estimate),
            self.drawing([estimate.lo, estimate.hi], '─', Some((estimate.value, marker))),
        ]
    }

    /// The mean, the prediction interval and the axis.
    fn summaries(&self) -> [Row; 4] {
        let across = self.across;
        let absent = |reason: &str| (reason.to_owned(), String::new());
        let mean = across.mean.map(|mean| {
            let drawing = self.drawing([mean.lo, mean.hi], '═', Some((mean.value, '◆')));
            (across.estimate_text(&mean), drawing)
        });
        let prediction = across
            .prediction
            .map(|ends| (across.interval_text(ends), self.drawing(ends, '░', None)));
        let [axis, labels] = self.axis();
        [
            ("mean", mean.unwrap_or_else(|| absent("too few sites"))),
            (
                "new site",
                prediction.unwrap_or_else(|| absent("needs three sites")),
            ),
            ("", (String::new(), axis)),
            ("", (String::new(), labels)),
        ]
        .map(|(name, (numbers, drawing))| [name.to_owned(), String::new(), String::new(), numbers, drawing])
    }

    fn drawing(&self, [lo, hi]: [f64; 2], stroke: char, marker: Option<(f64, char)>) -> String {
        let [least, most] = self.range;
        let covered = self.column(lo)..=self.column(hi);
        let character = |at: usize| match marker {
            Some((value, marker)) if self.column(value) == at => marker,
            _ if at == 0 && lo < least => '‹',
            _ if at == WIDTH - 1 && hi > most => '›',
            // An interval that only comes close to zero must not seem to include it.
            _ if Some(at) == self.zero() && (lo > 0.0 || hi < 0.0) => '│',
            _ if Some(at) == self.zero() => '┼',
            _ if covered.contains(&at) => stroke,
            _ => ' ',
        };
        (0..WIDTH).map(character).collect()
    }

    /// The axis with ticks at its ends and at zero, and their labels.
    fn axis(&self) -> [String; 2] {
        let tick = |at: usize| match at {
            _ if Some(at) == self.zero() => '┴',
            0 => '└',
            _ if at == WIDTH - 1 => '┘',
            _ => '─',
        };
        let [least, most] = self.range.map(|end| self.across.number_text(end));
        let gap = WIDTH.saturating_sub(least.len() + most.len()).max(1);
        let label = |at: usize| {
            let has_room = at > 0 && at + 1 < gap;
            if has_room && Some(least.len() + at) == self.zero() {
                '0'
            } else {
                ' '
            }
        };
        let between = String::from_iter((0..gap).map(label));
        [(0..WIDTH).map(tick).collect(), format!("{least}{between}{most}")]
    }

    fn zero(&self) -> Option<usize> {
        self.across.minus.as_ref().map(|_| self.column(0.0))
    }

    fn column(&self, value: f64) -> usize {
        let [least, most] = self.range;
        let place = (value - least) / (most - least).max(f64::MIN_POSITIVE);
        to_usize((place.clamp(0.0, 1.0) * (WIDTH - 1) as f64).round())
    }
}

/// Aligns the columns. Unlike a [`table`], it never wraps a cell, which would tear the drawings apart.
fn aligned(rows: &[Row]) -> Vec<String> {
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let [names, counts, weights, estimates] = [0, 1, 2, 3].map(width);
    let line = |[name, records, weight, numbers, drawing]: &Row| {
        let line = format!(
            "{name:names$}  {records:>counts$}  {weight:>weights$}  {numbers:>estimates$}  {drawing}"
        );
        line.trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn analysis() -> SiteAnalysis {
        let site = |name: &str, contradicts: bool| {
            json!({
                "name": name, "records": 5000, "contradicts": contradicts, "first_without": "a",
                "significant_without": contradicts, "mean_without": { "value": 0.1, "lo": -0.1, "hi": 0.3 },
            })
        };
        let value = |value: f64, weight: f64| json!({ "value": value, "lo": value - 0.1, "hi": value + 0.1, "standard_error": 0.05, "weight": weight });
        let difference = json!({
            "model": "a", "minus": "b\u{1b}", "sites": [value(0.2, 0.8), value(-0.2, 0.2), null],
            "mean": { "value": 0.0, "lo": -0.2, "hi": 0.2 }, "spread": 0.25, "prediction": [-1.0, 1.0],
        });
        let analysis = json!({
            "sites": [site("site 1", false), site("site 2", true), site("site 3", false)],
            "scores": [], "differences": [difference], "winner": null, "winner_survives": false,
        });
        serde_json::from_value(analysis).unwrap()
    }

    #[test]
    fn a_forest_plot_has_every_site_on_one_axis_within_80_columns() {
        let text = text(&analysis(), "AUROC");
        for line in [
            "site 1         5000     80%  +0.200 [+0.100, +0.300]              │ ──■──\n",
            "site 2 (!)     5000     20%  -0.200 [-0.300, -0.100]        ──▪── │\n",
            "no estimate\n",
            "════◆════\n",
            "[-1.000, +1.000]  ‹░░░░░░░░░░░┼░░░░░░░░░░░›\n",
            "-0.600      0      +0.600\n",
            "τ = 0.250",
            "(!) contradicts the other sites",
            "a is significantly better only without site 2.",
        ] {
            assert!(text.contains(line), "{line}\n{text}");
        }
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert!(!text.contains('\u{1b}'));
    }
}
