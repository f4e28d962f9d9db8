//! The preview of joining a challenge, a feedback series or a campaign. Joins and charges nothing.

use fieldmark_api::budgets::Price;
use fieldmark_api::campaigns::Participant;
use fieldmark_api::challenges::{
    JoinPreview, Mode, PerSite, PreviewWith, PreviewedModel, PreviewedSeat, ReportPart, ReportSize, Revealed,
};
use fieldmark_api::failure::Refusal;
use fieldmark_fl::privacy::{Delta, Relation, Rho, epsilon_of};
use fieldmark_fl::registry::Ranked;
use fieldmark_ledger::series::Series;
use fieldmark_ledger::{catalogue, log};
use fieldmark_node_core::aggregation::params;
use fieldmark_node_core::io::{Command, CommandError, Dataset, SeriesCommand};
use fieldmark_node_core::kernel::names;
use fieldmark_node_core::privacy::exposure;
use fieldmark_node_core::series::contributor::Preview;
use fieldmark_node_core::series::{campaigns, contributor};
use fieldmark_node_core::specs::challenges::{protection, statistics};
use fieldmark_prediction::conditions::{column_names, reads_texts};
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::task::{Eligibility, ExternalModel, Extra, Statistic, Task};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, RecordId};

use super::challenges::find_to_join;
use super::extract::{Json, JsonResult, Path, Query};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::persons;
use crate::services::webhook::domain_proof::published;

const FETCHED: &str = "Nodes that supply the models see that you fetched them.";
const DOMAIN_CHECKED: &str =
    "The web server of the operator's domain sees the address from which you check its proof.";
pub(super) const HISTORY: &str = "The first window of this series also takes requests from before you joined, of any age, if you log them while it is open.";

/// Previews joining a challenge, without joining it or charging the privacy budget.
#[utoipa::path(
    get, path = "/challenges/{reference}/preview", params(PreviewWith), responses((status = OK, body = JoinPreview), Failure)
)]
pub(crate) async fn preview(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(PreviewWith { dataset, mode }): Query<PreviewWith>,
) -> JsonResult<JoinPreview> {
    let found = super::read(&handle, move |store| find_to_join(store, &reference)).await?;
    contributor::describes(&found.challenge, &found.task)?;
    let key_error = super::committee::await_certificates(&handle, &found.task.task).await?;
    // The owner may have changed whom it trusts since the node started.
    handle.refresh_trust().await?;
    let command = Command::Series(SeriesCommand::Preview {
        task: found.task.id,
        dataset: dataset.clone(),
        mode,
    });
    let Some(mut preview) = handle.command(command).await?.value::<Preview>() else {
        return Err(super::models::unexpected());
    };
    // It voids the guarantee that the preview describes, so no other refusal may hide it.
    preview.refusal = key_error.map(CommandError::from).or(preview.refusal);
    super::read_with(&handle, move |node, _| {
        let task = &found.task.task;
        let data = super::joining::file_of(node, task, &dataset)?;
        let mut terms = terms(node, found.task.id, task, mode)?;
        if let Some(data) = &data {
            preview.refusal = preview
                .refusal
                .or_else(|| crate::private_eval::check_corpus(task, data).err());
            let cost = contributor::cost(&found.task, true)
                .ok()
                .zip(Delta::new(task.privacy.delta()).ok());
            if let Some((rho, delta)) = cost.filter(|_| data.exceeds(task.statistics.records_max)) {
                terms.reveals = reveals(task, epsilon_of(rho, delta), Some(rho))?;
            }
            draw(node, &mut terms, task, data);
        }
        if let Some(price) = &preview.price {
            exposure::add_spending(&node.store, &mut terms.reveals, price, 1)?;
        }
        Ok(Json(JoinPreview {
            challenge: found.challenge.id,
            name: found.challenge.challenge.name.clone(),
            dataset,
            refused: preview.refusal.map(Refusal::from),
            costs: preview.price,
            organisation: preview.organisation,
            warnings: data.map_or_else(Vec::new, |data| {
                [
                    crate::private_eval::warnings(node, task, &data),
                    crate::private_eval::input_warnings(node, task, &data),
                ]
                .concat()
            }),
            ..terms
        }))
    })
    .await
}

/// Previews the terms and the cost of a whole campaign. The dry run of its join request checks whether the node would join.
#[utoipa::path(
    get, path = "/campaigns/{reference}/preview", params(PreviewWith), responses((status = OK, body = JoinPreview), Failure)
)]
pub(crate) async fn campaign(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(PreviewWith { dataset, mode }): Query<PreviewWith>,
) -> JsonResult<JoinPreview> {
    let view = super::read(&handle, move |store| super::campaigns::find(store, &reference)).await?;
    if let Some(error) = super::committee::await_certificates(&handle, &view.campaign.round).await? {
        return Err(CommandError::from(error).into());
    }
    super::read_with(&handle, move |node, store| {
        let (campaign, round) = (&view.campaign, &view.campaign.round);
        let data = super::joining::file_of(node, round, &dataset)?;
        let cost = match &data {
            Some(data) => campaigns::Cost::for_dataset(campaign, data, mode),
            None => campaigns::Cost::of(campaign),
        };
        let rho = cost.map_err(|e| invalid(&e))?.total();
        let (costs, organisation) = contributor::prices(store, (view.id, round), &dataset, rho)?.unzip();
        let mut preview = JoinPreview {
            dataset,
            reveals: reveals(round, campaigns::epsilon(campaign, rho), Some(rho))?,
            costs,
            organisation: organisation.flatten(),
            ..terms(node, view.id, round, mode)?
        };
        if campaign.kind().is_table() {
            for_tables(&mut preview, round, campaign.base().is_some());
        }
        if let Some(data) = &data {
            draw(node, &mut preview, round, data);
            preview.sampled = campaigns::is_sampled(campaign, data);
        }
        if let Some(price) = &preview.costs {
            exposure::add_spending(store, &mut preview.reveals, price, 1)?;
        }
        Ok(Json(preview))
    })
    .await
}

/// Makes a preview state what a table campaign sends, and that no model runs.
fn for_tables(preview: &mut JoinPreview, round: &Task, is_additive: bool) {
    let histograms = "histograms of each column of the contract and of the label, with missing values";
    let (words, totals) = match is_additive {
        true => (
            format!("round 1: {histograms}; later rounds: clipped gradients; the comparison: scores"),
            "your record count, the distribution of each column and how it relates to the label, and scores",
        ),
        false => (
            histograms.to_owned(),
            "your record count and the distribution of each column and of the label",
        ),
    };
    preview
        .leaves
        .parts
        .iter_mut()
        .for_each(|part| part.words.clone_from(&words));
    preview.shows = disclosures(
        &round.eligibility,
        round.min_batch,
        Some(totals),
        preview.per_site,
    );
    preview.shows.retain(|line| line != FETCHED);
    (preview.models, preview.isolation) = (Vec::new(), None);
}

/// Adds the unit of privacy, and who would be in the report. If the file cannot be read, joining reports that.
fn draw(node: &NodeHandle, preview: &mut JoinPreview, task: &Task, data: &Dataset) {
    // The noise of a feedback series covers a sample, so that costs no more.
    let costs_more = !task.covers_exchange() || task.statistics.extra.positives_max != 0;
    preview.sampled = costs_more && data.exceeds(task.statistics.records_max);
    preview.sample = persons::preview(node, (preview.task, task), data).ok().flatten();
    preview.registration = registration(data);
    if data.persons.is_some() {
        for_persons(preview, task);
    }
}

/// What registering a dataset found.
fn registration(data: &Dataset) -> Vec<String> {
    let known = data
        .persons
        .and_then(|persons| persons.describe_known(&data.source));
    let dropped = data
        .snapshot
        .iter()
        .flat_map(|snapshot| snapshot.dropped.iter().cloned());
    known
        .into_iter()
        .chain(dropped)
        .chain(data.warnings.iter().cloned())
        .collect()
}

/// Adds the loss of a whole feedback series, and earlier spending. A request enters one window, but a person may enter several.
pub(super) fn add_series_spending(
    node: &NodeHandle,
    preview: &mut JoinPreview,
    task: &Task,
    price: &Price,
) -> Result<(), Failure> {
    let windows = task
        .windows_per_person()
        .filter(|_| price.per_person)
        .unwrap_or(1);
    Ok(exposure::add_spending(
        &node.store,
        &mut preview.reveals,
        price,
        windows,
    )?)
}

/// Makes a preview state the guarantee for a person.
pub(super) fn for_persons(preview: &mut JoinPreview, task: &Task) {
    (preview.per_person, preview.windows_per_person) = (true, task.windows_per_person());
    preview.reveals.neighbouring = Relation::AddOrRemoveOnePerson.to_string();
}

/// The part of a preview that depends on no dataset. `id` is the record that holds the task.
pub(crate) fn terms(
    node: &NodeHandle,
    id: RecordId,
    task: &Task,
    mode: Mode,
) -> Result<JoinPreview, Failure> {
    let store: &dyn Read = &node.store;
    let trust = node.home.trust_now()?;
    let operator = log::record(store, &id)?.map(|record| record.header().author);
    let mut eligible = Vec::new();
    if let Eligibility::List(keys) | Eligibility::EndorsedBy(keys) | Eligibility::Invited(keys) =
        &task.eligibility
    {
        for &identity in keys {
            let name = names::shown(store, &trust, &identity)?;
            eligible.push(Participant { identity, name });
        }
    }
    let models = task.statistics.releases.iter().map(|id| model(store, id));
    let models = models.chain(task.statistics.extra.external.iter().map(external).map(Ok));
    let per_site = PerSite::of(task);
    let mut shows = disclosures(
        &task.eligibility,
        task.min_batch,
        task.round()
            .map(|_| "your mean gradients or features, and scores"),
        per_site,
    );
    shows.extend(protection(&task.statistics.extra).map(str::to_owned));
    let operator_domain = operator.map_or(Ok(None), |key| published::of(node, &key))?;
    shows.extend(operator_domain.as_ref().map(|_| DOMAIN_CHECKED.to_owned()));
    shows.extend(data_read(&task.statistics.extra));
    shows.extend(task.statistics.extra.default_label.iter().map(|label| {
        format!(
            "A request that has no label after the series' label delay is scored as '{label}'. Import all other labels in time, \
             or the result is wrong."
        )
    }));
    Ok(JoinPreview {
        challenge: Series::of(store, &id)?.map_or(id, |series| series.id),
        task: id,
        name: task.name.clone(),
        dataset: String::new(),
        mode,
        vendor_trust: false,
        isolation: Some(node.runners.config().sandbox.level()),
        warnings: Vec::new(),
        registration: Vec::new(),
        refused: None,
        leaves: leaves(task)?,
        committee: committee(store, task, &trust)?,
        operator_domain,
        eligibility: task.eligibility.name().to_owned(),
        eligible,
        min_batch: task.min_batch,
        per_site,
        positives_max: Some(task.statistics.extra.positives_max).filter(|most| *most != 0),
        reveals: reveals(task, task.privacy.epsilon(), params::check(task).ok())?,
        shows,
        models: models.collect::<Result<_, _>>()?,
        costs: None,
        organisation: None,
        per_person: false,
        sampled: false,
        sample: None,
        windows_per_person: None,
    })
}

/// What a task reads besides the models' inputs and the new requests: the columns of its conditions, and old requests.
fn data_read(extra: &Extra) -> Vec<String> {
    let columns = std::collections::BTreeSet::from_iter(column_names(&extra.conditions));
    let columns = Vec::from_iter(columns.iter().map(|name| format!("'{name}'"))).join(", ");
    let mut lines = Vec::new();
    if !columns.is_empty() {
        lines.push(format!(
            "The conditions read these columns of your data, even if no model takes them: {columns}."
        ));
    }
    if reads_texts(&extra.conditions) {
        lines
            .push("The conditions read the first model's text input, or else your column 'text'.".to_owned());
    }
    lines.extend(extra.starts_with_history.then(|| HISTORY.to_owned()));
    lines
}

fn invalid(error: &dyn std::fmt::Display) -> Failure {
    Failure::invalid(format!("invalid task parameters: {error}"))
}

fn leaves(task: &Task) -> Result<ReportSize, Failure> {
    let vdaf = params::shape(task).vdaf().map_err(|e| invalid(&e))?;
    let part = |name: &str, numbers: usize| ReportPart {
        name: name.to_owned(),
        numbers,
        words: match Ranked::of(&task.statistics.extra).filter(|_| name == "metric") {
            Some(ranked) => format!(
                "{}{}",
                words(name),
                ranked.caps().qualifier().replacen(' ', ", ", 1)
            ),
            None if name == "conditions" => {
                let families = task.statistics.extra.conditions.families.iter();
                let names = Vec::from_iter(families.map(|family| family.name())).join(", ");
                format!("{}: {names}", words(name))
            }
            None => words(name).to_owned(),
        },
    };
    let rows = vdaf.schema().into_iter().flat_map(statistics);
    let mut parts = Vec::from_iter(rows.map(|row| part(&row.name, row.entries)));
    let length = task.round().map_or(0, |round| round.length as usize);
    parts.extend((length > 0).then(|| part("update", length)));
    Ok(ReportSize {
        numbers: vdaf.schema().map_or(length, |schema| schema.len()),
        bytes: vdaf.report_bytes_max(),
        parts,
    })
}

/// What a part of the vector counts.
fn words(name: &str) -> &'static str {
    match (name, Statistic::parse(name)) {
        ("scores", _) => "record count, and each model's score on each slice",
        ("paired", _) => "score variance across records, and differences between models",
        ("calibration", _) => "mean confidence of each model",
        ("metric", _) => "the sums of the ranking metric, such as confusion counts or score histograms",
        ("differences", _) => "how the models differ in that metric, and the products of those differences",
        ("update", _) => "clipped gradients or features; the comparison sends scores instead",
        ("class-counts", _) => "labelled records by class",
        ("label-check", _) => {
            "labelled and unlabelled requests by prediction, and labels by class, which shows your label rate"
        }
        ("conditions", _) => "record counts and scores by condition, which show the mix of your traffic",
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
        (_, Some(Statistic::Logged)) => "how many records were scored from your prediction log",
        (_, Some(Statistic::Failures)) => "how many records timed out or failed, for each model",
        _ => "",
    }
}

fn committee(store: &dyn Read, task: &Task, trust: &TrustPolicy) -> Result<Vec<PreviewedSeat>, Failure> {
    let leader = task.leader().map(|leader| leader.identity);
    let relied_on = trust.trusted(task);
    let seat = |identity: PublicKey| -> Result<PreviewedSeat, Failure> {
        Ok(PreviewedSeat {
            identity,
            name: names::shown(store, trust, &identity)?,
            leader: leader == Some(identity),
            trusted: relied_on.contains(&&identity),
        })
    };
    task.committee
        .iter()
        .map(|member| seat(member.identity))
        .collect()
}

fn reveals(task: &Task, epsilon: f64, rho: Option<Rho>) -> Result<Revealed, Failure> {
    let delta = Delta::new(task.privacy.delta()).map_err(|e| invalid(&e))?;
    Ok(exposure::of_charge(epsilon, delta, rho, params::relation(task)))
}

/// What others can learn about a contributor as a whole, which the per-record guarantee does not cover.
fn disclosures(
    eligibility: &Eligibility,
    min_batch: u32,
    campaign_totals: Option<&str>,
    per_site: Option<PerSite>,
) -> Vec<String> {
    let (totals, participation) = match campaign_totals {
        Some(totals) => (totals, "Everyone sees"),
        None => ("your record count and each model's score", "The aggregators see"),
    };
    let subtraction = match min_batch {
        0 | 1 => "A result may consist of your report alone: anyone can then".to_owned(),
        2 => "A result may have only 2 companies: the other can then subtract its own report and".to_owned(),
        count => format!(
            "A result may have only {count} companies: the others together can subtract their reports and"
        ),
    };
    let others = match eligibility {
        Eligibility::List(_) => {
            "The eligible identities are public. Check that they are independent parties."
        }
        Eligibility::Invited(_) => {
            "The admitted identities are public. The operator can invite more later, including identities of its own."
        }
        Eligibility::Members => {
            "Every member may take part, including later ones. An administrator can admit identities of its own."
        }
        Eligibility::EndorsedBy(_) => {
            "The endorsed identities are public. An endorser can admit identities of its own."
        }
        _ => {
            "Anyone may take part, so all other reports could come from a single party, however many there are."
        }
    };
    let pooled = [
        format!("{subtraction} read your totals, up to the noise."),
        others.to_owned(),
        "Comparing results with and without your report also gives an estimate of your totals.".to_owned(),
    ];
    let elimination = "companies that reveal their own rows narrow down which one is yours.";
    let mut lines = vec![format!(
        "ε protects a single record or person, not your totals, such as {totals}."
    )];
    match per_site {
        None => lines.extend(pooled),
        Some(PerSite::Report) => lines.extend([
            format!("Anyone can read your totals, up to the noise, however many take part; {elimination}"),
            others.to_owned(),
        ]),
        Some(PerSite::Comparison) => {
            lines.extend(pooled);
            lines.push(format!(
                "In the comparison, anyone can read your totals, up to the noise; {elimination}"
            ));
        }
    }
    lines.push(format!(
        "{participation} that you took part, and when. The number of companies is public."
    ));
    lines.push(FETCHED.to_owned());
    lines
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
    use fieldmark_protocol::task::ConditionFamily;

    use super::*;

    #[test]
    fn every_column_of_the_conditions_and_old_requests_are_disclosed() {
        let mut extra = Extra::default();
        assert!(data_read(&extra).is_empty());
        extra.starts_with_history = true;
        extra.conditions.families = vec![
            ConditionFamily::Missing(vec!["diagnosis".into(), "age".into()]),
            ConditionFamily::of_column("age", vec![1]),
            ConditionFamily::of_column("income", vec![1]),
            ConditionFamily::Language(vec!["eng".into()]),
        ];
        let lines = data_read(&extra);
        assert!(lines[0].ends_with(": 'age', 'diagnosis', 'income'."), "{lines:?}");
        assert!(
            lines[1].contains("'text'") && lines[2].contains("of any age"),
            "{lines:?}"
        );
    }

    #[test]
    fn disclosures_name_who_can_isolate_a_report() {
        let keys = || [PublicKey::new([1; 32])].into();
        for (eligibility, min_batch, is_campaign, expected) in [
            (Eligibility::List(keys()), 1, false, "your report alone"),
            (Eligibility::List(keys()), 2, false, "subtract its own report"),
            (
                Eligibility::List(keys()),
                3,
                true,
                "Everyone sees that you took part",
            ),
            (Eligibility::EndorsedBy(keys()), 3, false, "identities of its own"),
            (Eligibility::Open, 50, false, "only 50 companies"),
        ] {
            let text = disclosures(
                &eligibility,
                min_batch,
                is_campaign.then_some("your mean gradients"),
                None,
            )
            .join(" ");
            assert!(text.contains(expected), "{text}");
            assert_eq!(text.contains("single party"), eligibility == Eligibility::Open);
        }
    }

    #[test]
    fn with_results_for_each_site_no_minimum_batch_is_said_to_hide_a_report() {
        let text = |per_site| disclosures(&Eligibility::Members, 5, None, Some(per_site)).join(" ");
        let (report, comparison) = (text(PerSite::Report), text(PerSite::Comparison));
        assert!(report.contains("Anyone can read your totals") && !report.contains("only 5 companies"));
        assert!(comparison.contains("In the comparison, anyone") && comparison.contains("only 5 companies"));
    }

    #[test]
    fn every_statistic_is_told_in_words_of_its_own() {
        let own = [
            "scores",
            "paired",
            "calibration",
            "views",
            "update",
            "class-counts",
            "label-check",
            "conditions",
        ];
        let names = own.into_iter().chain(Statistic::ALL.map(Statistic::name));
        let told: std::collections::BTreeSet<&str> = names.map(words).collect();
        assert!(!told.contains(""));
        assert_eq!(told.len(), own.len() + Statistic::ALL.len());
    }
}
