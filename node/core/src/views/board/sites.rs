//! What a leaderboard shows of its companies' differences and mistakes: the results for each site, and the classes' shares.

use fieldmark_api::boards::ClassShare;
use fieldmark_fl::interval::Release;
use fieldmark_fl::sites::Sites;
use fieldmark_ledger::board::ResultInputs;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::{ContractClass, Task};
use fieldmark_results::sites::SiteAnalysis;

use super::{Board, Fixed, estimate, model_name};

/// Metrics of the order of all records, whose pooled value also reflects differences between the companies.
const ORDER_METRICS: [&str; 2] = ["auroc", "average-precision"];

/// Adds the shares, the analysis and their notices to a released leaderboard.
pub(super) fn complete(board: &mut Board, inputs: &ResultInputs, release: &Release) {
    let task = &inputs.task.task;
    board.class_shares = class_shares(task, release);
    board.sites = analysis(release, &distinct_names(inputs)).map(Box::new);
    if board.per_site {
        // More records at the same sites do not reduce the spread between them.
        for pair in &mut board.differences {
            pair.within_sites = true;
            pair.records_needed = None;
        }
        for row in &mut board.models {
            row.metrics.retain(|cell| cell.metric != board.metric);
        }
        board.notices.push(
            "Scores, differences and ranks are means within sites, and their intervals allow for the spread between sites. Other metrics \
             and curves pool the records of all companies."
                .to_owned(),
        );
    } else if ORDER_METRICS.contains(&board.metric.as_str()) && task.version.notes_pooled_order() {
        board.notices.push(
            "This metric also compares records of different companies. Where their shares of positives differ, a model can score well \
             by recognising the company. A challenge with `per_site` ranks within companies."
                .to_owned(),
        );
    }
    let positives_max = task.statistics.extra.positives_max;
    board.notices.extend((positives_max != 0).then(|| {
        format!(
            "The ranking metric counts at most {positives_max} positives of a report; a company with more leaves some out at random. Figures \
             of its sums that depend on the share of positives, such as precision, are therefore not shown."
        )
    }));
}

/// The joint share of each class; empty unless the contract states expected shares and the records are enough.
fn class_shares(task: &Task, release: &Release) -> Vec<ClassShare> {
    let classes = task
        .statistics
        .extra
        .contract
        .iter()
        .flat_map(|contract| &contract.classes);
    let beside = |(class, (share, interval)): (&ContractClass, _)| {
        let share = estimate(share, interval);
        let expected = class.share_micro.map(|ends| ends.map(|end| Fixed(end.into())));
        ClassShare {
            class: class.name.clone(),
            share,
            expected,
            outside: expected.is_some_and(|[low, high]| share.hi < low || share.lo > high),
        }
    };
    classes
        .zip(fieldmark_fl::board::class_shares(release))
        .map(beside)
        .collect()
}

/// The models' names, with their author's fingerprint where two are equal.
fn distinct_names(inputs: &ResultInputs) -> Vec<String> {
    let ids = inputs.task.task.statistics.models();
    let names = Vec::from_iter(ids.iter().map(|id| model_name(inputs, id)));
    let distinct = |(id, name): (&RecordId, &String)| {
        let is_shared = names.iter().filter(|other| *other == name).count() > 1;
        match inputs.releases.iter().find(|view| view.id == *id && is_shared) {
            Some(view) => format!("{}/{name}", view.author.fingerprint()),
            None => name.clone(),
        }
    };
    ids.iter().zip(&names).map(distinct).collect()
}

fn analysis(release: &Release, models: &[String]) -> Option<SiteAnalysis> {
    let sites = Sites::of(release)?;
    let names = Vec::from_iter((1..=sites.sites.len()).map(|number| format!("site {number}")));
    Some(fieldmark_eval::sites::analysis(&sites, &names, models))
}
