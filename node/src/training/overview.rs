//! The released histograms and effects of a table campaign, and their comparison with one company's rows.

use fieldmark_api::boards::{ClassShare, Estimate, Fixed};
use fieldmark_api::campaigns::{
    AdditiveModel, ColumnEffect, JointBin, JointColumn, JointTable, LocalColumn, LocalTable,
};
use fieldmark_fl::table::{Cells, Column, Histograms, Layout, Setup, TableTraining};
use fieldmark_ledger::campaigns::CampaignView;
use fieldmark_node_core::series::campaigns;
use fieldmark_package::table::effects;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Contract, ContractClass};
use fieldmark_results::number::significant;

/// A difference is reported if it exceeds this fraction of the records by so many standard errors.
const DIFFERENCE_MIN: f64 = 0.2;
const STANDARD_ERRORS: f64 = 4.0;

/// What a table campaign has released; `None` for campaigns that run a model, and while the sum of round 1 is not on this node.
pub(crate) fn joint(store: &dyn Read, view: &CampaignView) -> Result<Option<JointTable>, StoreError> {
    let campaign = &view.campaign;
    let Some(Ok(setup)) = (!campaign.runs_model()).then(|| Setup::of(campaign)) else {
        return Ok(None);
    };
    let released = campaigns::course(store, view)?.released;
    let mut sums: Vec<Vec<i128>> = released.into_iter().map_while(|round| round.values).collect();
    if u32::try_from(sums.len()) != Ok(setup.rounds) {
        sums.truncate(1);
    }
    let training = TableTraining::new(&setup, &sums);
    Ok(training.statistics().map(|statistics| {
        let mut table = distributions(&setup.layout, statistics);
        if let Some(contract) = &campaign.round.statistics.extra.contract {
            table.class_shares = class_shares(contract, &statistics.label, statistics.label_noise);
        }
        if sums.len() > 1 {
            let model = training.result();
            let all = effects(&setup.layout, &model, Some(statistics), Some(campaign));
            table.model = Some(AdditiveModel {
                intercept: model.intercept,
                effects: model.effects,
            });
            table
                .effects
                .extend(all.into_iter().flatten().map(|effect| ColumnEffect {
                    column: effect.column.name.clone(),
                    class: effect.class.map(str::to_owned),
                    importance: effect.importance,
                    values: effect.values,
                }));
        }
        table
    }))
}

fn distributions(layout: &Layout, joint: &Histograms) -> JointTable {
    let records = joint.records.max(1.0);
    // The number of records is noisy too: it is the precision-weighted mean of the histograms' totals.
    let precision = |counts: &[f64], noise: f64| 1.0 / (counts.len() as f64 * noise * noise);
    let of_columns: f64 = joint
        .columns
        .iter()
        .map(|counts| precision(counts, joint.noise))
        .sum();
    let records_noise = (of_columns + precision(&joint.label, joint.label_noise))
        .recip()
        .sqrt();
    let describe = |column: &Column, counts: &[f64], noise: f64| JointColumn {
        name: column.name.clone(),
        edges: match &column.cells {
            Cells::Edges(edges) => edges.clone(),
            Cells::Categories(_) => Vec::new(),
        },
        noise,
        bins: Vec::from_iter(counts.iter().enumerate().map(|(cell, &count)| {
            let fraction = (count / records).clamp(0.0, 1.0);
            let margin = 1.96 * (noise.powi(2) + (fraction * records_noise).powi(2)).sqrt() / records;
            JointBin {
                name: column.describe(cell),
                count,
                fraction,
                interval: [(fraction - margin).max(0.0), (fraction + margin).min(1.0)],
            }
        })),
    };
    let has_label = !layout.classes().is_empty() || layout.target_range().is_some();
    let columns = layout.columns().iter().zip(&joint.columns);
    JointTable {
        records,
        label: has_label.then(|| describe(layout.label(), &joint.label, joint.label_noise)),
        columns: columns
            .map(|(column, counts)| describe(column, counts, joint.noise))
            .collect(),
        class_shares: Vec::new(),
        effects: Vec::new(),
        model: None,
    }
}

/// Each class's share beside its expected range, from the label's histogram and the standard deviation of each count's noise.
/// Empty if the contract states no shares, or the labelled records are lost in the noise.
fn class_shares(contract: &Contract, counts: &[f64], noise: f64) -> Vec<ClassShare> {
    let classes = contract.classes.len() as f64;
    let labelled: f64 = counts.iter().take(contract.classes.len()).sum();
    if !contract.has_shares() || labelled <= STANDARD_ERRORS * noise * classes.sqrt() {
        return Vec::new();
    }
    let beside = |(class, count): (&ContractClass, &f64)| {
        let value = (count / labelled).clamp(0.0, 1.0);
        let margin =
            1.96 * noise * ((1.0 - value).powi(2) + (classes - 1.0) * value.powi(2)).sqrt() / labelled;
        let [value, lo, hi] =
            [value, value - margin, value + margin].map(|end| Fixed::from_f64(end.clamp(0.0, 1.0)));
        let expected = class.share().map(|ends| ends.map(Fixed::from_f64));
        ClassShare {
            class: class.name.clone(),
            share: Estimate { value, lo, hi },
            expected,
            outside: expected.is_some_and(|[low, high]| hi < low || lo > high),
        }
    };
    contract.classes.iter().zip(counts).map(beside).collect()
}

/// Compares the exact histograms of a dataset with the joint ones. The result is private data.
#[must_use]
pub fn compare(joint: &JointTable, dataset: &str, own: &Histograms) -> LocalTable {
    let counts = joint.label.iter().map(|_| &own.label).chain(&own.columns);
    let columns = joint.distributions().zip(counts).map(|(column, counts)| {
        let fractions: Vec<f64> = counts.iter().map(|count| count / own.records.max(1.0)).collect();
        LocalColumn {
            name: column.name.clone(),
            difference: outside(column, &fractions)
                .or_else(|| shift(column, joint.records, &fractions, own.records)),
            fractions,
        }
    });
    LocalTable {
        dataset: dataset.to_owned(),
        records: own.records,
        columns: columns.collect(),
    }
}

/// Reports a column if most of its values are outside the contract, whatever the others have.
fn outside(column: &JointColumn, own: &[f64]) -> Option<String> {
    let [first, .., last, missing] = own else {
        return None;
    };
    let (fraction, problem) = match column.edges.is_empty() {
        true => (*last, "not among the contract's categories; check their spelling"),
        false => (first + last, "outside the contract's range; check their unit"),
    };
    let fraction = fraction / (1.0 - missing);
    (fraction > 0.5).then(|| format!("{:.0}% of your values are {problem}", 100.0 * fraction))
}

/// The bin, or the run of numeric bins, whose fraction differs most clearly.
fn shift(column: &JointColumn, records: f64, own: &[f64], own_records: f64) -> Option<String> {
    // The largest possible variance of the difference of two sample fractions.
    let sampling = 0.25 / own_records + 0.25 / records;
    let (mut largest, mut found) = (DIFFERENCE_MIN, None);
    for first in 0..own.len() {
        let longest = (column.edges.len() + 1).saturating_sub(first).max(1);
        let (mut yours, mut all, mut variance) = (0.0, 0.0, sampling);
        for (last, (bin, fraction)) in column.bins.iter().zip(own).enumerate().skip(first).take(longest) {
            yours += fraction;
            all += bin.count / records;
            variance += (column.noise / records).powi(2);
            let all = f64::clamp(all, 0.0, 1.0);
            let excess = f64::abs(yours - all) - STANDARD_ERRORS * variance.sqrt();
            if excess > largest {
                (largest, found) = (excess, Some((first, last, yours, all)));
            }
        }
    }
    let (first, last, yours, all) = found?;
    let edge = |at: usize| column.edges.get(at).map(|edge| significant((*edge).into(), 6));
    let values = match (first.checked_sub(1).and_then(edge), edge(last)) {
        (Some(low), Some(high)) => format!("between {low} and {high}"),
        (Some(low), None) => format!("{low} or more"),
        (None, Some(high)) => format!("below {high}"),
        (None, None) if first < last => "not missing".to_owned(),
        (None, None) => column.bins.get(first)?.name.clone(),
    };
    Some(format!(
        "{values} in {:.0}% of your records, but in {:.0}% of the joint data",
        100.0 * yours,
        100.0 * all
    ))
}

#[cfg(test)]
mod tests;
