//! The joint statistics and the effects of a table campaign, and the comparison with a local dataset.

use fieldmark_api::campaigns::{CampaignDetail, CampaignSummary, JointColumn, JointTable, LocalTable};
use fieldmark_fl::cast::to_usize;
use fieldmark_fl::table::{Histograms, Setup};
use fieldmark_node::home::Home;
use fieldmark_node::training::{overview, refused, table};
use fieldmark_results::number::significant;

use crate::answer::Answer;
use crate::args::Global;
use crate::client::{Client, data_dir};
use crate::commands::campaigns::{registered, signed};
use crate::output::Output;
use crate::text;

/// Most categories that are listed for a column and for the label, and most characters of their names.
const CATEGORIES_MAX: usize = 3;
const CLASSES_MAX: usize = 10;
const NAME_CHARS_MAX: usize = 24;

/// The campaign, after the node has fetched its released sums.
pub(in crate::commands::campaigns) fn fetch(
    client: &Client,
    campaign: &CampaignSummary,
    out: &Output,
) -> anyhow::Result<Answer<CampaignDetail>> {
    let path = format!("campaigns/{}/fetch", campaign.id);
    out.during("fetching the released sums", || {
        client.post(&path, &serde_json::json!({}))
    })
}

/// The joint statistics, which `--dataset` and `--html` need.
pub(super) fn released(found: &CampaignDetail) -> anyhow::Result<&JointTable> {
    let (campaign, name) = (&found.summary, &found.summary.name);
    let reason = match &found.table {
        Some(table) => return Ok(table),
        None if campaign.method().is_improvement() => "improves a published model; omit them".to_owned(),
        None if !campaign.is_table() => "is neither a statistics campaign nor an additive one".to_owned(),
        None if campaign.released > 0 => "has released sums that are not on this node yet".to_owned(),
        None if campaign.has_ended() => "ended without releasing any".to_owned(),
        None => "has not released any yet; add --wait".to_owned(),
    };
    Err(refused(format!(
        "--dataset and --html need joint statistics, but campaign '{name}' {reason}"
    )))
}

/// Reads a registered dataset in this process, and compares it with the joint statistics.
pub(super) fn local(
    global: &Global,
    client: &Client,
    found: &CampaignDetail,
    dataset: &str,
) -> anyhow::Result<LocalTable> {
    let (joint, dataset) = (released(found)?, registered(client, dataset)?);
    let campaign = signed(found)?;
    let dataset = crate::commands::campaigns::as_joined(client, &campaign.round, dataset)?;
    let layout = Setup::of(&campaign)?.layout;
    let secret = Home::open(&data_dir(global)?)?.dataset_secret;
    let file = fieldmark_node::datasets::open(client.home(), &dataset)?;
    let rows = table::read(file, &layout, &secret)?.all();
    Ok(overview::compare(
        joint,
        &dataset.name,
        &Histograms::exact(&layout, &rows),
    ))
}

pub(super) fn describe(campaign: &CampaignSummary, joint: &JointTable, local: Option<&LocalTable>) -> String {
    let mut rows = Vec::new();
    for (at, column) in joint.distributions().enumerate() {
        let fractions = Vec::from_iter(column.bins.iter().map(|bin| bin.fraction));
        let missing = text::optional(column.bins.last().map(|bin| bin.percent()));
        rows.push(vec![
            column.name.clone(),
            missing,
            distribution(column, &fractions),
        ]);
        if let Some(own) = local.and_then(|local| local.columns.get(at)) {
            let missing = format!("{:.1}%", 100.0 * own.fractions.last().unwrap_or(&0.0));
            rows.push(vec![
                "└ yours".to_owned(),
                missing,
                distribution(column, &own.fractions),
            ]);
        }
    }
    let mut parts = vec![
        format!(
            "Joint statistics of about {:.0} {}, with 95% noise intervals:",
            joint.records,
            campaign.counted()
        ),
        text::table(&["column", "missing", "distribution"], &rows),
    ];
    if let Some(label) = joint.label.as_ref().filter(|label| label.edges.is_empty()) {
        let classes = label.bins.len().saturating_sub(2);
        let listed = label.bins.iter().take(classes.min(CLASSES_MAX));
        let listed = Vec::from_iter(listed.map(|bin| format!("{} {}", bin.name, bin.percent())));
        let more = if classes > CLASSES_MAX { ", …" } else { "" };
        parts.push(format!("Class balance: {}{more}", text::joined(&listed)));
    }
    parts.extend((!joint.effects.is_empty()).then(|| effects(joint)));
    parts.extend(local.map(differences));
    parts.join("\n\n")
}

/// The most frequent categories, or a sparkline between the ends of the range.
fn distribution(column: &JointColumn, fractions: &[f64]) -> String {
    let present = fractions.split_last().map_or(fractions, |(_, present)| present);
    if let [low, .., high] = column.edges[..] {
        let largest = present.iter().copied().fold(f64::MIN_POSITIVE, f64::max);
        let block = |fraction: &f64| {
            "▁▂▃▄▅▆▇█"
                .chars()
                .nth(to_usize((7.0 * fraction / largest).round()))
        };
        let [low, high] = [low, high].map(|edge| significant(edge.into(), 6));
        return format!(
            "{} {low} to {high}",
            String::from_iter(present.iter().filter_map(block))
        );
    }
    let mut bins = Vec::from_iter(
        column
            .bins
            .iter()
            .zip(present)
            .filter(|(_, fraction)| **fraction >= 0.005),
    );
    bins.sort_by(|a, b| b.1.total_cmp(a.1));
    let listed = bins.iter().take(CATEGORIES_MAX);
    let listed = listed.map(|(bin, fraction)| {
        format!(
            "{} {:.0}%",
            text::cut(&bin.name, NAME_CHARS_MAX),
            100.0 * **fraction
        )
    });
    text::joined(&Vec::from_iter(
        listed.chain((bins.len() > CATEGORIES_MAX).then(|| "…".to_owned())),
    ))
}

fn effects(joint: &JointTable) -> String {
    let rows = joint.ranked().filter_map(|(column, effects)| {
        let effect = effects.first()?;
        // Missing values, and those outside the contract, count only if they occur.
        let inside = usize::from(!column.edges.is_empty())..column.bins.len().saturating_sub(2);
        let bins = effect.values.iter().copied().zip(&column.bins).enumerate();
        let bins = bins.filter(|(at, (_, bin))| inside.contains(at) || bin.count > 3.0 * column.noise);
        let mut bins = Vec::from_iter(bins.map(|(_, bin)| bin));
        bins.sort_by(|a, b| a.0.total_cmp(&b.0));
        let [lowest, highest] = [bins.first()?, bins.last()?].map(|(value, bin)| {
            format!(
                "{} at {}",
                significant((*value).into(), 2),
                text::cut(&bin.name, NAME_CHARS_MAX)
            )
        });
        Some(vec![
            column.name.clone(),
            effect.target(),
            significant(effect.importance, 2),
            lowest,
            highest,
        ])
    });
    text::table(
        &["column", "effect on", "importance", "lowest", "highest"],
        &Vec::from_iter(rows),
    )
}

fn differences(local: &LocalTable) -> String {
    let lines = local.columns.iter().filter_map(|column| {
        Some(text::plain(&format!(
            "  {}: {}",
            column.name,
            column.difference.as_ref()?
        )))
    });
    let (dataset, lines) = (&local.dataset, Vec::from_iter(lines).join("\n"));
    let found = match lines.is_empty() {
        true => format!("No column of '{dataset}' differs far beyond noise and sampling error."),
        false => format!(
            "These columns of '{dataset}' differ, perhaps because of other units, codes or populations:\n{lines}"
        ),
    };
    format!("{found}\nYour distributions were computed on this machine, at no privacy cost.")
}
