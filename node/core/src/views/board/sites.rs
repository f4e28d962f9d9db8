//! What a leaderboard shows of its companies' differences and mistakes: the results for each site, and the classes' shares.

use fieldmark_api::boards::ClassShare;
use fieldmark_fl::interval::Release;
use fieldmark_fl::sites::Sites;
use fieldmark_ledger::board::BoardInputs;
use fieldmark_protocol::task::{ContractClass, Task};
use fieldmark_results::sites::SiteAnalysis;

use super::{Board, Fixed, estimate, model_name};

/// Metrics of the order of all records, whose pooled value also reflects differences between the companies.
const ORDER_METRICS: [&str; 2] = ["auroc", "average-precision"];

/// Adds the shares, the analysis and their notices to a released leaderboard.
pub(super) fn complete(board: &mut Board, inputs: &BoardInputs, release: &Release) {
    let task = &inputs.task.task;
    let models = Vec::from_iter(task.statistics.models().iter().map(|id| model_name(inputs, id)));
    board.class_shares = class_shares(task, release);
    board.sites = analysis(release, &models).map(Box::new);
    if board.per_site {
        // More records at the same sites do not reduce the spread between them.
        board
            .differences
            .iter_mut()
            .for_each(|pair| pair.records_needed = None);
        for row in &mut board.models {
            row.metrics.retain(|cell| cell.metric != board.metric);
        }
        board.notices.push(
            "Scores, differences and ranks are means within sites, and their intervals allow for the spread between sites. Other metrics \
             and curves pool the records of all companies."
                .to_owned(),
        );
    } else if ORDER_METRICS.contains(&board.metric.as_str()) {
        board.notices.push(
            "This metric also compares records of different companies. Where their shares of positives differ, a model can score well \
             by recognising the company. A challenge with `per_site` ranks within companies."
                .to_owned(),
        );
    }
    let positives_max = task.statistics.extra.positives_max;
    board.notices.extend((positives_max != 0).then(|| {
        format!(
            "A report counts at most {positives_max} positives. A company with more leaves some out at random, which changes metrics that \
             depend on their share, such as precision, but neither AUROC nor recall."
        )
    }));
}

/// The joint share of each class; empty unless the contract states expected shares and the records are enough.
pub(crate) fn class_shares(task: &Task, release: &Release) -> Vec<ClassShare> {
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

/// As [`Board::doubts`], without the leaderboard.
pub(crate) fn doubts(task: &Task, release: &Release) -> Vec<String> {
    let contradiction = analysis(release, &[]).and_then(|sites| sites.contradiction());
    ClassShare::warning(&class_shares(task, release))
        .into_iter()
        .chain(contradiction)
        .collect()
}

fn analysis(release: &Release, models: &[String]) -> Option<SiteAnalysis> {
    let sites = Sites::of(release)?;
    let names = Vec::from_iter((1..=sites.sites.len()).map(|number| format!("site {number}")));
    Some(fieldmark_eval::sites::analysis(&sites, &names, models))
}
