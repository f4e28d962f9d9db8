//! The parts of a plan's text about `per_site` and `positives_max`.

use fieldmark_api::challenges::{DesignRow, Plan, PositivesCost};
use fieldmark_fl::rehearsal::Expected;
use fieldmark_node_core::specs::challenges::ranking::half_width_text;

use super::{comparison, gap_text};
use crate::text;

/// Results for each site beside the pooled design, if the challenge could have them.
pub(super) fn per_site_text(plan: &Plan, compares: bool, is_ranked: bool) -> Option<String> {
    let cost = plan.per_site.as_ref()?;
    let shown = |value: f64, text: fn(f64, bool) -> String| match Expected::is_hidden(value) {
        true => "too few records".to_owned(),
        false => text(value, is_ranked),
    };
    let row = |(name, is_used, row): (&str, bool, DesignRow)| {
        let used = if is_used { " (this file)" } else { "" };
        let power = format!("{:.0}%", (row.chance * 100.0).floor());
        vec![
            ("design", format!("{name}{used}")),
            ("field score", shown(row.field, half_width_text)),
            (
                "difference",
                comparison(compares, shown(row.difference, half_width_text)),
            ),
            (
                "detectable gap",
                comparison(compares, shown(row.told_apart, gap_text)),
            ),
            ("power (adjacent ranks)", comparison(compares, power)),
        ]
    };
    let designs = [
        ("pooled", !cost.enabled, cost.pooled),
        ("per_site", cost.enabled, cost.within_sites),
    ];
    let spread = match cost.site_spread > 0.0 {
        true => format!("a standard deviation of {} between them", cost.site_spread),
        false => {
            "no spread between them, so these are its narrowest intervals (see --site-spread)".to_owned()
        }
    };
    let mut lines = vec![
        text::columns(designs.into_iter().map(row)),
        format!(
            "per_site adds the full noise to each report and ranks by the mean within sites. Assumed: {} and {spread}.",
            text::plural(cost.sites, "site")
        ),
    ];
    lines.extend((!cost.too_small.is_empty()).then(|| {
        let names = text::plain(&text::joined(&cost.too_small));
        format!("With per_site, the records are too few for a result at {names}.")
    }));
    Some(lines.join("\n"))
}

/// What the limit on the positives costs.
pub(super) fn positives_text(cost: PositivesCost) -> String {
    format!(
        "positives_max = {} multiplies the noise by {:.2}, because one record can displace another. The widths above include that, \
         and the positives that are left out.",
        cost.limit, cost.noise_factor
    )
}
