//! The clauses on the privacy guarantee, its cost, and the budgets that pay for it.

use super::{Chosen, ChosenData, Clause, ClauseCode, ClauseSeverity, Terms};
use crate::budgets::{Price, SharedBudget, format_epsilon};
use crate::challenges::JoinPreview;
use crate::persons::Period;
use crate::series::JoinKind;

const LABEL_CHECK: &str = "before it joins, the node checks your labels with noise, which stays within this ε and takes nothing from what \
    your budget has left for reports";

/// What a campaign costs a dataset above `records_max`, for a reader whose dataset's size is not known.
#[must_use]
pub fn large_dataset(records_max: u32, sampled_epsilon: f64, may_thin: bool) -> String {
    let thinning = match may_thin {
        true => "; stating a bound on its size with --rows-max or --persons-max may avoid that",
        false => "",
    };
    let epsilon = crate::joins::sufficient_limit(sampled_epsilon);
    format!(
        "That budget covers a declared size of up to {records_max} records or persons. A larger dataset is sampled, which costs \
         ε = {epsilon:.1}{thinning}."
    )
}

/// Whether the preview's ε is spent again in each window.
#[must_use]
pub fn recurs(preview: &JoinPreview, chosen: &Chosen) -> bool {
    let repeats_persons = preview.per_person && preview.windows_per_person != Some(1);
    let repeats = chosen.kind == JoinKind::Challenge || chosen.kind == JoinKind::Feedback && repeats_persons;
    repeats && chosen.follows && chosen.data != ChosenData::Unchosen
}

pub(super) fn clauses(terms: &Terms<'_>) -> Vec<Option<Clause>> {
    let Terms {
        preview,
        facts,
        chosen,
    } = *terms;
    let has_dataset = !matches!(chosen.data, ChosenData::Unchosen | ChosenData::Traffic);
    let may_be_large = matches!(chosen.data, ChosenData::Unchosen | ChosenData::UnreadFile);
    let campaign = facts.campaign.as_ref().filter(|_| may_be_large);
    vec![
        Some(guarantee(terms)),
        Some(cost(terms)),
        (has_dataset && facts.checks_labels && !chosen.options.supplied_scores)
            .then(|| Clause::new(ClauseCode::LabelCheck, LABEL_CHECK)),
        sampled(preview).map(|summary| Clause::new(ClauseCode::Sampled, summary).at(ClauseSeverity::Warning)),
        campaign.and_then(|campaign| {
            let summary = large_dataset(facts.records_max, campaign.sampled_epsilon?, campaign.may_thin);
            Some(Clause::new(ClauseCode::LargeDataset, summary))
        }),
        preview.costs.as_ref().map(budget),
        preview.organisation.as_ref().map(budget),
        shared_budget(&preview.shared_budgets),
        loop_budget(terms),
    ]
}

/// What sampling costs, if the dataset is too large for a report.
pub(super) fn sampled(preview: &JoinPreview) -> Option<String> {
    preview.sampled.then(|| {
        format!(
            "The dataset is larger than the task's records_max, so it is sampled. One {} can then displace another, which raises \
             the cost to ε = {}.",
            if preview.per_person { "person" } else { "record" },
            format_epsilon(preview.reveals.epsilon)
        )
    })
}

fn guarantee(terms: &Terms<'_>) -> Clause {
    if !terms.is_protected() {
        let summary = "none; the sums could be read without noise";
        return Clause::new(ClauseCode::NoGuarantee, summary).at(ClauseSeverity::Danger);
    }
    let reveals = &terms.preview.reveals;
    let unit = terms.unit();
    let delta = reveals.delta;
    // Both are rounded up, because they are bounds.
    let accuracy = (reveals.right_guess_max * 1_000.0).ceil() / 10.0;
    let odds = (reveals.odds_factor * 100.0).ceil() / 100.0;
    let summary = format!(
        "ε = {} at δ = {delta:e} per {unit}",
        format_epsilon(reveals.epsilon)
    );
    Clause::new(ClauseCode::Guarantee, summary)
        .line(format!(
            "This is differential privacy ({}); smaller values protect more.",
            reveals.neighbouring
        ))
        .line(format!(
            "An attacker who sees everything can guess whether a {unit} is in the data with at most {accuracy:.1}% accuracy \
             (chance level: 50%)."
        ))
        .line(format!(
            "The odds about a {unit} change by a factor of at most {odds:.2}, apart from rare events (δ = {delta:e})."
        ))
        .lines(accounting(terms.preview))
}

/// The method of the attacker's bound, and how the privacy loss adds up.
fn accounting(preview: &JoinPreview) -> Vec<String> {
    let reveals = &preview.reveals;
    let mut lines = vec![match reveals.rho {
        Some(rho) => format!(
            "Method: the Rényi divergence bound for the charged ρ = {:.4} of zero-concentrated differential privacy (zCDP).",
            (rho * 1e4).ceil() / 1e4
        ),
        None => "Method: the general bound for (ε, δ)-differential privacy.".to_owned(),
    }];
    if let Some(series) = reveals.series {
        lines.push(format!("For everything that these terms allow: {series}."));
    }
    match (reveals.earlier, reveals.with_earlier) {
        (Some(earlier), Some(total)) if earlier.rho > 0.0 => {
            let payer = match preview.per_person {
                true => "the most affected person",
                false => "each record",
            };
            lines.push(format!(
                "Earlier spending: ε = {} for {payer}.",
                format_epsilon(earlier.epsilon)
            ));
            lines.push(format!(
                "Including earlier spending: {total}. If tasks were chosen because of earlier results, only the budget's limit is guaranteed."
            ));
        }
        (Some(_), _) => lines.push("Earlier spending: none.".to_owned()),
        (None, _) => {}
    }
    if preview.costs.as_ref().is_some_and(|price| price.period.is_some()) {
        lines.push(
            "The budget starts again in each period, but the losses of different periods add up.".to_owned(),
        );
    }
    lines
}

fn cost(terms: &Terms<'_>) -> Clause {
    let Terms { preview, chosen, .. } = *terms;
    let limit = chosen.choice.budget.filter(|_| chosen.follows);
    let epsilon = format_epsilon(preview.reveals.epsilon);
    let mut sentences = vec![format!(
        "ε = {epsilon} per {}{}",
        terms.unit(),
        repetition(terms, limit)
    )];
    let own_limit = preview.costs.as_ref().map(|price| price.epsilon_limit);
    if let Some(lower) = own_limit.filter(|own| limit.is_some_and(|limit| *own < limit)) {
        sentences.push(format!(
            "The data's own budget of ε = {lower} is lower, and applies too"
        ));
    }
    if preview.noisy_send_time {
        sentences.push("A tenth of each charge pays for the send time, and is never refunded".to_owned());
    }
    let each_window = "These figures are for one window. Each further window adds to the privacy loss.";
    let unchosen = "The cost can be higher for a dataset that has to be sampled.";
    let unregistered = "There is no budget to charge until the dataset is registered.";
    // A feedback series also has no price if the dataset waits for a later window.
    let lacks_budget =
        own_limit.is_none() && !preview.dataset.is_empty() && chosen.kind != JoinKind::Feedback;
    Clause::new(ClauseCode::Cost, sentences.join(". "))
        .lines(recurs(preview, chosen).then_some(each_window))
        .lines((chosen.data == ChosenData::Unchosen).then_some(unchosen))
        .lines(lacks_budget.then_some(unregistered))
}

/// How often the ε is charged, as the end of a sentence.
fn repetition(terms: &Terms<'_>, limit: Option<f64>) -> String {
    let is_traffic = terms.chosen.data == ChosenData::Traffic;
    match (terms.chosen.kind, limit) {
        _ if is_traffic && terms.preview.per_person => ", for each window that they enter".to_owned(),
        _ if is_traffic => ", charged once, because a record enters only one window".to_owned(),
        (JoinKind::Challenge, Some(limit)) => {
            format!(", and again for each later window, up to ε = {limit} in total")
        }
        (JoinKind::Feedback, Some(limit)) => {
            let releases = if terms.facts.follows_releases {
                "for each new release or "
            } else {
                ""
            };
            format!(", and again {releases}if a window fails without a refund, up to ε = {limit} in total")
        }
        (JoinKind::Campaign, Some(limit)) => {
            format!(" for the whole campaign, and up to ε = {limit} if rounds are repeated (--budget)")
        }
        (JoinKind::Campaign, None) => " for the whole campaign".to_owned(),
        (JoinKind::Challenge | JoinKind::Feedback, None) => String::new(),
    }
}

/// What a charge takes of one budget, as fractions of the whole, because ε does not add up.
fn budget(price: &Price) -> Clause {
    let percent = |rho: f64| format!("{:.1}%", 100.0 * rho / price.rho_limit);
    let Price {
        source,
        epsilon_limit,
        ..
    } = price;
    let cost = percent(price.rho_cost);
    let summary = if price.per_person {
        let outcome = price
            .rho_after
            .map_or("nobody can afford it", |_| "whoever cannot afford it is left out");
        let period = Period::suffix(price.period);
        format!(
            "{cost} of each person's budget in population '{source}' (ε = {epsilon_limit}{period}); {outcome}"
        )
    } else {
        let whose = match source.is_empty() {
            true => "the organisation's budget".to_owned(),
            false => format!("the budget of data source '{source}'"),
        };
        let after = price.rho_after.map_or_else(
            || "which is not enough".to_owned(),
            |after| format!("{} after", percent(after)),
        );
        let before = percent(price.rho_before);
        format!("{cost} of {whose} (ε = {epsilon_limit}): {before} remaining before, {after}")
    };
    let severity = price
        .rho_after
        .map_or(ClauseSeverity::Warning, |_| ClauseSeverity::Info);
    Clause::new(ClauseCode::Budget, summary).at(severity)
}

/// The budgets that datasets share with traffic, led by the one with least left.
fn shared_budget(budgets: &[SharedBudget]) -> Option<Clause> {
    let describe = |budget: &SharedBudget| {
        format!(
            "data source '{}' shares its budget (ε = {}) with the traffic '{}': {:.1}% remaining after both",
            budget.source,
            budget.epsilon_limit,
            budget.traffic,
            100.0 * budget.part_left
        )
    };
    let least = budgets
        .iter()
        .min_by(|one, other| one.part_left.total_cmp(&other.part_left))?;
    let summary = format!(
        "{}. Once the dataset has spent anything, its limit applies to a row that is in both, even if the traffic's is lower",
        describe(least)
    );
    let others = budgets.iter().filter(|budget| *budget != least);
    Some(Clause::new(ClauseCode::SharedBudget, summary).lines(others.map(describe)))
}

/// The budget that a dataset needs if it also trains a new version.
fn loop_budget(terms: &Terms<'_>) -> Option<Clause> {
    let Terms {
        preview,
        facts,
        chosen,
    } = *terms;
    let [campaign, needed] = facts.loop_budget?;
    let known = preview.costs.as_ref().map(|price| price.epsilon_limit);
    let planned = known.or(chosen.data_budget).or(chosen.choice.budget);
    let advice = match (chosen.data, known) {
        (ChosenData::Registered, Some(limit)) if limit < needed => {
            format!(
                "; this dataset's is fixed at {limit}, so such a campaign may leave nothing for these reports"
            )
        }
        (ChosenData::UnreadFile | ChosenData::CountedFile, _)
            if planned.is_some_and(|limit| limit < needed) =>
        {
            format!(
                "; to allow that, pass --budget {needed} now, because a dataset's budget cannot be raised"
            )
        }
        _ => String::new(),
    };
    let summary =
        format!("these reports and a campaign at ε = {campaign} need a budget of ε = {needed}{advice}");
    Some(Clause::new(ClauseCode::LoopBudget, summary))
}
