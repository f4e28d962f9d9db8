//! What joining a challenge would come to: what leaves, to whom, what it can reveal, and what it costs. Joins and
//! charges nothing.

use axum::extract::State;
use fieldmark_api::challenges::{
    JoinPreview, Mode, PreviewWith, PreviewedModel, PreviewedSeat, ReportPart, ReportSize, Revealed,
    StatisticRow,
};
use fieldmark_api::failure::Refusal;
use fieldmark_fl::privacy::Delta;
use fieldmark_fl::privacy::meaning::Meaning;
use fieldmark_ledger::{catalogue, identity};
use fieldmark_node_core::aggregation::params;
use fieldmark_node_core::io::{Command, CommandError, Reply};
use fieldmark_node_core::series::contributor::{self, Preview};
use fieldmark_node_core::specs::challenges::statistics;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::task::{Eligibility, ExternalModel, Statistic, Task};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, RecordId};

use super::challenges::{Found, find_to_join};
use super::extract::{Json, Path, Query};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Previews joining a challenge, without joining it or charging the privacy budget.
#[utoipa::path(
    get, path = "/challenges/{reference}/preview", params(PreviewWith), responses((status = OK, body = JoinPreview), Failure)
)]
pub(crate) async fn preview(
    State(handle): State<NodeHandle>,
    Path(reference): Path<String>,
    Query(PreviewWith { dataset, mode }): Query<PreviewWith>,
) -> Result<Json<JoinPreview>, Failure> {
    let found = super::read(&handle, move |store| find_to_join(store, &reference)).await?;
    contributor::describes(&found.challenge, &found.task)?;
    let key_error = super::committee::await_certificates(&handle, &found.task.task).await?;
    // The owner may have changed whom it trusts since the node started.
    handle.refresh_trust().await?;
    let trust = handle.home.trust_now()?;
    let command = Command::Preview {
        task: found.task.id,
        dataset: dataset.clone(),
        mode,
    };
    let Reply::Previewed(mut preview) = handle.command(command).await? else {
        return Err(super::models::unexpected());
    };
    // It voids the guarantee that the preview describes, so no other refusal may hide it.
    preview.refusal = key_error.map(CommandError::from).or(preview.refusal);
    let node = handle.clone();
    super::read(&handle, move |store| {
        let task = &found.task.task;
        let data = super::joining::file_of(&node, task, &dataset)?;
        Ok(Json(JoinPreview {
            mode,
            isolation: Some(node.runners.config().sandbox.level()),
            warnings: data.map_or_else(Vec::new, |data| {
                [
                    crate::private_eval::warnings(&node, task, &data),
                    crate::private_eval::input_warnings(&node, task, &data),
                ]
                .concat()
            }),
            ..shown(store, &found, dataset, &trust, *preview)?
        }))
    })
    .await
}

fn shown(
    store: &dyn Read,
    found: &Found,
    dataset: String,
    trust: &TrustPolicy,
    preview: Preview,
) -> Result<JoinPreview, Failure> {
    let task = &found.task.task;

    let models = task.statistics.releases.iter().map(|id| model(store, id));
    let models = models.chain(task.statistics.extra.external.iter().map(external).map(Ok));
    Ok(JoinPreview {
        challenge: found.challenge.id,
        task: found.task.id,
        name: found.challenge.challenge.name.clone(),
        dataset,
        mode: Mode::default(),
        isolation: None,
        warnings: Vec::new(),
        refused: preview.refusal.map(Refusal::from),
        leaves: leaves(task)?,
        committee: committee(store, task, trust)?,
        reveals: reveals(task)?,
        shows: shows(task),
        models: models.collect::<Result<_, _>>()?,
        costs: preview.price,
        organisation: preview.organisation,
    })
}

fn invalid(error: &dyn std::fmt::Display) -> Failure {
    Failure::invalid(format!("invalid task parameters: {error}"))
}

fn leaves(task: &Task) -> Result<ReportSize, Failure> {
    let vdaf = params::shape(task).vdaf().map_err(|e| invalid(&e))?;
    let schema = vdaf
        .schema()
        .ok_or_else(|| invalid(&"the task has no statistics"))?;
    let part = |row: StatisticRow| ReportPart {
        numbers: row.entries,
        words: words(&row.name).to_owned(),
        name: row.name,
    };
    Ok(ReportSize {
        numbers: schema.len(),
        bytes: vdaf.report_bytes_max(),
        parts: statistics(schema).into_iter().map(part).collect(),
    })
}

/// What a part of the vector counts.
fn words(name: &str) -> &'static str {
    match (name, Statistic::parse(name)) {
        ("scores", _) => "record count, and each model's score on each slice",
        ("paired", _) => "score variance across records, and differences between models",
        ("calibration", _) => "mean confidence of each model",
        ("metric", _) => "the sums of the ranking metric, such as confusion counts or score histograms",
        ("views", _) => "record count per slice",
        (_, Some(Statistic::Confusion)) => "confusion matrix: counts by true and predicted class",
        (_, Some(Statistic::CalibrationBins)) => "accuracy by confidence bin",
        (_, Some(Statistic::Brier)) => "squared errors of the predicted probabilities",
        (_, Some(Statistic::LogLoss)) => "log loss of each model",
        (_, Some(Statistic::Regression)) => "errors, targets, and their squares",
        (_, Some(Statistic::ScoreHistogram)) => "score histograms for positive and other records",
        (_, Some(Statistic::Wins)) => "pairwise win counts between models",
        (_, Some(Statistic::GroupConfusion)) => "correct and incorrect predictions by group",
        (_, Some(Statistic::Drift)) => "distribution of predictions",
        (_, Some(Statistic::InputDrift)) => "how unusual the inputs are",
        (_, Some(Statistic::Unlabelled)) => "how many records have no usable label",
        (_, Some(Statistic::Failures)) => "how many records timed out or failed, for each model",
        _ => "",
    }
}

fn committee(store: &dyn Read, task: &Task, trust: &TrustPolicy) -> Result<Vec<PreviewedSeat>, Failure> {
    let leader = task.leader().map(|leader| leader.identity);
    let seat = |identity: PublicKey| -> Result<PreviewedSeat, Failure> {
        Ok(PreviewedSeat {
            identity,
            name: identity::name(store, &identity)?,
            leader: leader == Some(identity),
            trusted: trust.aggregators.contains(&identity),
        })
    };
    task.committee
        .iter()
        .map(|member| seat(member.identity))
        .collect()
}

fn reveals(task: &Task) -> Result<Revealed, Failure> {
    let (epsilon, delta) = (task.privacy.epsilon(), task.privacy.delta());
    let meaning = Meaning::of(epsilon, Delta::new(delta).map_err(|e| invalid(&e))?);
    Ok(Revealed {
        epsilon,
        delta,
        neighbouring: params::relation(task).to_string(),
        odds_factor: meaning.odds_factor(),
        right_guess_max: meaning.right_guess_max(0.5),
    })
}

fn shows(task: &Task) -> Vec<String> {
    let others = match &task.eligibility {
        Eligibility::List(_) => "The list of eligible contributors and the number that took part are public.",
        Eligibility::EndorsedBy(_) => "The endorsed identities and the number that took part are public.",
        _ => {
            "The number of contributors is public. Anyone may take part, so all other reports could come from a single party."
        }
    };
    let all = [
        "The aggregators see that you took part, and when.",
        others,
        "Nodes that supply the models see that you fetched them.",
    ];
    all.map(str::to_owned).into()
}

fn external(model: &ExternalModel) -> PreviewedModel {
    let pins = Some(model.pins()).filter(|pins| !pins.is_empty());
    PreviewedModel {
        release: model.id(),
        name: Some(model.title()),
        author: None,
        author_name: None,
        runtime: Some(pins.map_or_else(|| "your own".to_owned(), |pins| format!("your own ({pins})"))),
        withdrawn_reason: None,
    }
}

fn model(store: &dyn Read, release: &RecordId) -> Result<PreviewedModel, Failure> {
    let view = catalogue::release(store, release)?;
    Ok(PreviewedModel {
        release: *release,
        name: view.as_ref().map(catalogue::ReleaseView::label),
        author: view.as_ref().map(|view| view.author),
        author_name: view.as_ref().and_then(|view| view.author_name.clone()),
        runtime: view.as_ref().map(|view| view.release.runtime.to_string()),
        withdrawn_reason: view.and_then(|view| Some(view.withdrawn?.reason)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_statistic_is_told_in_words_of_its_own() {
        let own = ["scores", "paired", "calibration", "views"];
        let names = own.into_iter().chain(Statistic::ALL.map(Statistic::name));
        let told: std::collections::BTreeSet<&str> = names.map(words).collect();
        assert!(!told.contains(""));
        assert_eq!(told.len(), own.len() + Statistic::ALL.len());
    }
}
