//! Names the retired series that a node still operates or follows, with the commands that replace them.

use fieldmark_api::health::HealthProblem;
use fieldmark_ledger::series::Series;
use fieldmark_ledger::{campaigns as ledger, catalogue};
use fieldmark_node_core::series::campaigns::{self, Stage};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{ExternalModel, Task, TaskKind};
use fieldmark_results::{advised, shell_quoted};

use super::conditions::RETIRED;

/// The problem of the series `name`, if its task is retired.
pub(super) fn problem(
    store: &dyn Read,
    name: &str,
    task: &Task,
    is_operator: bool,
) -> Result<Option<HealthProblem>, StoreError> {
    let Some(reason) = task.retirement() else {
        return Ok(None);
    };
    let ((noun, arguments), name) = (creation(store, task)?, shell_quoted(name));
    let create = format!("`fieldmark {noun} create {arguments}`");
    Ok(Some(RETIRED.problem(match is_operator {
        true => format!("{reason}; run `fieldmark {noun} stop {name} --reason retired`, and create it again with {create}"),
        false => format!("{reason}; run `fieldmark {noun} leave {name}`, and ask its operator to create it again with {create}"),
    })))
}

/// The problems of an operator's unfinished campaigns.
pub(super) fn campaigns(store: &dyn Read, operator: &PublicKey) -> Result<Vec<HealthProblem>, StoreError> {
    let mut problems = Vec::new();
    for view in ledger::campaigns(store)? {
        if view.author == *operator
            && view.campaign.round.is_retired()
            && Series::of(store, &view.id)?.is_some_and(|series| series.stopped.is_none())
            && campaigns::progress(store, &view)?.stage != Stage::Finished
        {
            problems.extend(problem(store, view.campaign.name(), &view.first_round(), true)?);
        }
    }
    Ok(problems)
}

/// The command group and the arguments that create a series like that of a task.
fn creation(store: &dyn Read, task: &Task) -> Result<(&'static str, String), StoreError> {
    let mut models = Vec::new();
    // A series that follows releases has several versions of a model, and continues with the newest.
    for id in &task.statistics.releases {
        let name = catalogue::release(store, id)?.map(|view| view.release.name);
        models.extend(name.filter(|name| !models.contains(name)));
    }
    models.extend(task.statistics.extra.external.iter().map(ExternalModel::title));
    let models = Vec::from_iter(models.iter().map(|name| shell_quoted(name).to_string())).join(" ");
    Ok(match task.kind() {
        TaskKind::Campaign(training) => match ledger::campaign(store, &training.campaign)? {
            Some(view) if view.campaign.kind().is_improvement() => {
                ("campaign", format!("--improve {models}"))
            }
            _ => ("campaign", "FILE".to_owned()),
        },
        TaskKind::Challenge => ("challenge", "FILE".to_owned()),
        TaskKind::Feedback(series) => {
            let (extra, seconds) = (&task.statistics.extra, series.period_ms / 1_000);
            let positive = extra.positive.and_then(|at| extra.classes.get(usize::from(at)));
            let options = [
                Some(advised("--name", format!("{}-2", task.name))),
                Some(format!("--every {seconds}s --epsilon {}", task.privacy.epsilon())),
                (series.label_delay_ms > 0)
                    .then(|| format!("--label-delay {}s", series.label_delay_ms / 1_000)),
                extra
                    .ranking
                    .as_ref()
                    .map(|ranking| advised("--metric", &ranking.metric)),
                positive.map(|class| advised("--positive", class)),
                extra.per_person.then(|| "--per-person".to_owned()),
            ];
            (
                "feedback",
                format!(
                    "{models} {}",
                    Vec::from_iter(options.into_iter().flatten()).join(" ")
                ),
            )
        }
    })
}
