//! The preview of joining a challenge, a feedback series or a campaign. Joins and charges nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use fieldmark_api::campaigns::Participant;
use fieldmark_api::challenges::{
    JoinPreview, JoinStep, Mode, PerSite, PreviewWith, PreviewedModel, PreviewedSeat, ReportPart, ReportSize,
    Revealed,
};
use fieldmark_api::failure::Refusal;
use fieldmark_api::series::JoinKind;
use fieldmark_fl::privacy::{Delta, Rho, epsilon_of};
use fieldmark_fl::registry::Ranked;
use fieldmark_ledger::series::Series;
use fieldmark_ledger::{batch, catalogue, log};
use fieldmark_node_core::aggregation::params;
use fieldmark_node_core::io::{Dataset, SeriesCommand};
use fieldmark_node_core::kernel::names;
use fieldmark_node_core::privacy::exposure;
use fieldmark_node_core::series::contributor::Preview;
use fieldmark_node_core::series::{campaigns, consent, contributor};
use fieldmark_node_core::specs::challenges::{protection, statistics};
use fieldmark_prediction::conditions::{column_names, reads_texts};
use fieldmark_protocol::campaign::Campaign;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::task::{Eligibility, ExternalModel, Extra, Statistic, Task};
use fieldmark_protocol::trust::{TrustPolicy, identities};
use fieldmark_protocol::{PublicKey, RecordId};

use super::extract::{Json, JsonResult, Path, Query};
use super::joining::{self, Offer, Signed};
use crate::datasets;
use crate::home::read_policy;
use crate::private_eval::{self, conformance::Findings};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::persons;
use crate::services::webhook::domain_proof::published;

const FETCHED: &str = "Nodes that supply the models see that you fetched them.";
const DOMAIN_CHECKED: &str =
    "The web server of the operator's domain sees the address from which you check its proof.";
const SEND_TIME: &str = "The send time of your report can show the leader and the network your volume of data, with noise: about how \
    many records it scored, or how many of one size. The stated ε includes this. To wait for the worst case instead, set \
    `noisy_send_time = false` in policy.toml.";
pub(super) const HISTORY: &str = "The first window of this series also takes requests from before you joined, of any age, if you log them while it is open.";

/// Previews joining a challenge, without joining it or charging the privacy budget.
#[utoipa::path(
    get, path = "/challenges/{reference}/preview", params(PreviewWith, JoinStep), responses((status = OK, body = JoinPreview), Failure)
)]
pub(crate) async fn preview(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(PreviewWith { dataset, mode }): Query<PreviewWith>,
    Query(step): Query<JoinStep>,
) -> JsonResult<JoinPreview> {
    let offer = Offer::find(&handle, JoinKind::Challenge, reference).await?;
    // The owner may have changed whom it trusts since the node started.
    handle.refresh_trust().await?;
    let (shown, found) = with_dataset(&handle, offer, (dataset, BTreeMap::new()), mode, step).await?;
    let warnings = found.lines();
    Ok(Json(JoinPreview { warnings, ..shown }))
}

/// Previews the terms and the cost of a whole campaign. The dry run of its join request checks whether the node would join.
#[utoipa::path(
    get, path = "/campaigns/{reference}/preview", params(PreviewWith, JoinStep), responses((status = OK, body = JoinPreview), Failure)
)]
pub(crate) async fn campaign(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(PreviewWith { dataset, mode }): Query<PreviewWith>,
    Query(step): Query<JoinStep>,
) -> JsonResult<JoinPreview> {
    let offer = Offer::find(&handle, JoinKind::Campaign, reference).await?;
    Ok(Json(
        for_join(&handle, &offer, (&dataset, &BTreeMap::new()), mode, step).await?,
    ))
}

/// Fetches the proof of the operator's domain, which the terms then state. Its web server sees that, so a join that has begun to read
/// its dataset keeps the proof that it has.
pub(crate) async fn check_operator(
    handle: &NodeHandle,
    offer: &Offer,
    step: JoinStep,
) -> Result<(), Failure> {
    let id = offer.id();
    match step.read_ms {
        None => super::read_with(handle, move |node, _| fetch_proof(node, id)).await,
        Some(_) => Ok(()),
    }
}

/// The same for the author of a Task or Campaign record. It blocks.
pub(crate) fn fetch_proof(node: &NodeHandle, id: RecordId) -> Result<(), Failure> {
    let operator = log::record(&node.store, &id)?.map(|record| record.header().author);
    operator
        .map_or(Ok(None), |key| published::of(node, &key))
        .map(drop)
}

/// The preview of joining with a dataset and a stated label map. Its warnings have no prefix.
pub(crate) async fn for_join(
    handle: &NodeHandle,
    offer: &Arc<Offer>,
    (dataset, label_map): (&str, &BTreeMap<String, String>),
    mode: Mode,
    step: JoinStep,
) -> Result<JoinPreview, Failure> {
    let data = (dataset.to_owned(), label_map.clone());
    let (shown, found) = with_dataset(handle, Arc::clone(offer), data, mode, step).await?;
    let warnings = [found.notes, found.warnings].concat();
    Ok(JoinPreview { warnings, ..shown })
}

/// The preview of joining with a dataset, which need not be registered, and how the dataset fits the models of a window.
async fn with_dataset(
    handle: &NodeHandle,
    offer: Arc<Offer>,
    (dataset, label_map): (String, BTreeMap<String, String>),
    mode: Mode,
    step: JoinStep,
) -> Result<(JoinPreview, Findings), Failure> {
    check_operator(handle, &offer, step).await?;
    let checked = match (&offer.signed, offer.key_error.clone()) {
        (Signed::Campaign(_), Some(error)) => return Err(error.into()),
        (Signed::Campaign(_), None) => None,
        (Signed::Window(_), _) => {
            let command = SeriesCommand::Preview {
                task: offer.id(),
                dataset: dataset.clone(),
                mode,
            };
            handle.command(command).await?.value::<Preview>()
        }
    };
    super::read_with(handle, move |node, store| {
        let task = offer.task();
        let label_map = private_eval::binding::join_map(node, task, &dataset, &label_map)?;
        let data = joining::file_of(node, task, &dataset)?.map(|data| data.with_label_map(&label_map));
        let mut shown = terms(node, offer.id(), task, mode)?;
        let mut findings = Findings::default();
        shown.dataset = dataset;
        if let Some(data) = &data {
            draw(node, &mut shown, task, data, step);
        }
        match &offer.signed {
            Signed::Campaign(view) => for_campaign(store, &mut shown, &view.campaign, data.as_ref())?,
            Signed::Window(found) => {
                let checked = checked.ok_or_else(super::models::unexpected)?;
                // A key error voids the guarantee that the preview describes, so no other refusal may hide it.
                let mut refusal = offer.key_error.clone().or(checked.refusal);
                if let Some(data) = &data {
                    refusal = refusal.or_else(|| private_eval::check_corpus(task, data).err());
                    if data.declaration().exceeds(task.statistics.records_max)
                        && let Ok(rho) = contributor::cost(&found.task, true)
                        && let Ok(delta) = Delta::new(task.privacy.delta())
                    {
                        let rho = contributor::with_time(&found.task, rho);
                        shown.reveals = reveals(task, epsilon_of(rho, delta), Some(rho))?;
                    }
                }
                if let Some(data) = data.as_ref().filter(|_| !step.terms_only) {
                    findings = private_eval::warnings(node, task, data);
                    findings
                        .warnings
                        .extend(private_eval::input_warnings(node, task, data));
                }
                shown.challenge = found.challenge.id;
                shown.name.clone_from(&found.challenge.challenge.name);
                shown.refused = refusal.map(Refusal::from);
                shown.costs = checked.price;
                shown.organisation = checked.organisation;
            }
        }
        if data.is_some_and(|data| data.persons.is_some()) {
            exposure::for_persons(&mut shown, task);
        }
        if let Some(price) = &shown.costs {
            exposure::add_spending(store, &mut shown.reveals, price, 1)?;
        }
        Ok((shown, findings))
    })
    .await
}

/// Makes a preview state the cost of all steps of a campaign.
fn for_campaign(
    store: &dyn Read,
    shown: &mut JoinPreview,
    campaign: &Campaign,
    data: Option<&Dataset>,
) -> Result<(), Failure> {
    let (round, data) = (&campaign.round, data.map(Dataset::declaration));
    let cost = match &data {
        Some(data) => campaigns::Cost::for_dataset(campaign, data, shown.mode),
        None => campaigns::Cost::of(campaign),
    };
    let rho = cost.map_err(|e| invalid(&e))?.total();
    let (costs, organisation) = contributor::prices(store, (shown.task, round), &shown.dataset, rho)?.unzip();
    shown.costs = costs;
    shown.organisation = organisation.flatten();
    shown.reveals = reveals(round, campaigns::epsilon(campaign, rho), Some(rho))?;
    shown.sampled = data.is_some_and(|data| campaigns::is_sampled(campaign, &data));
    if campaign.kind().is_table() {
        for_tables(shown, campaign);
    }
    Ok(())
}

/// Makes a preview state what a table campaign sends, and whether a model runs.
fn for_tables(preview: &mut JoinPreview, campaign: &Campaign) {
    let round = &campaign.round;
    let histograms = "histograms of each column of the contract and of the label, with missing values";
    let (words, totals) = match campaign.base().is_some() {
        true if campaign.runs_model() => (
            "round 1: histograms of each corrected column, the label and the model's predictions; later rounds: clipped gradients; \
             the selection: held-out scores".to_owned(),
            "your record count, the distribution of each column and how it relates to the model's errors, and scores",
        ),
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
    if !campaign.runs_model() {
        preview.shows.retain(|line| line != FETCHED);
        (preview.models, preview.isolation) = (Vec::new(), None);
    }
}

/// Adds who would be in the report. If the file cannot be read, joining reports that.
fn draw(node: &NodeHandle, preview: &mut JoinPreview, task: &Task, data: &Dataset, step: JoinStep) {
    // The noise of a feedback series covers a sample, so that costs no more.
    let costs_more = !task.covers_exchange() || task.statistics.extra.positives_max != 0;
    preview.sampled = costs_more && data.declaration().exceeds(task.statistics.records_max);
    if !step.terms_only {
        preview.sample = persons::preview(node, (preview.task, task), data).ok().flatten();
    } else if step.read_ms.is_some() && datasets::has_media(data.path.as_ref(), &datasets::reading(data)) {
        // The node then need not decode its files after the download. The join itself reports an error.
        drop(node.checked.open(&data.path, &datasets::reading(data)));
    }
    preview.registration = registration(data);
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
    let noisy_send_time = mode == Mode::Isolated && has_noisy_send_time(node, task);
    shows.extend(noisy_send_time.then(|| SEND_TIME.to_owned()));
    shows.extend(protection(&task.statistics.extra).map(str::to_owned));
    let operator_domain = operator.and_then(|key| published::known(node, &key));
    shows.extend(operator_domain.as_ref().map(|_| DOMAIN_CHECKED.to_owned()));
    shows.extend(data_read(&task.statistics.extra));
    shows.extend(task.statistics.extra.default_label.iter().map(|label| {
        format!(
            "A request that has no label after the series' label delay is scored as '{label}'. Import all other labels in time, \
             or the result is wrong."
        )
    }));
    let rho = params::check(task)
        .ok()
        .and_then(|report| report.checked_add(params::time_cost(task)));
    Ok(JoinPreview {
        challenge: Series::of(store, &id)?.map_or(id, |series| series.id),
        task: id,
        name: task.name.clone(),
        dataset: String::new(),
        mode,
        vendor_trust: false,
        noisy_send_time,
        isolation: Some(node.runners.config().sandbox.level()),
        warnings: Vec::new(),
        registration: Vec::new(),
        refused: None,
        leaves: leaves(task)?,
        committee: committee(store, task, &trust)?,
        assumptions: trust
            .covering(&identities(task))
            .into_iter()
            .map(Vec::from_iter)
            .collect(),
        operator: operator.map(|key| participant(store, &trust, key)).transpose()?,
        standing: consent::earlier_choice(store, &id)?
            .filter(|it| it.is_in_force)
            .map(|it| it.choice),
        operator_domain,
        eligibility: task.eligibility.name().to_owned(),
        eligible: eligible(store, task, &trust)?,
        min_batch: task.min_batch,
        per_site,
        positives_max: Some(task.statistics.extra.positives_max).filter(|most| *most != 0),
        reveals: reveals(task, task.privacy.epsilon(), rho)?,
        shows,
        models: models.collect::<Result<_, _>>()?,
        costs: None,
        organisation: None,
        per_person: false,
        sampled: false,
        sample: None,
        windows_per_person: None,
        notices: joining::notices(store, task)?,
    })
}

/// Whether the task and the company's policy let an isolated report leave before its worst-case time.
pub(super) fn has_noisy_send_time(node: &NodeHandle, task: &Task) -> bool {
    task.statistics.extra.plans_by_size && read_policy(node.home.path()).allows_noisy_send_time()
}

/// The listed participants, or their endorsers.
fn eligible(store: &dyn Read, task: &Task, trust: &TrustPolicy) -> Result<Vec<Participant>, Failure> {
    let mut eligible = Vec::new();
    if let Eligibility::List(keys) | Eligibility::EndorsedBy(keys) | Eligibility::Invited(keys) =
        &task.eligibility
    {
        for &identity in keys {
            eligible.push(participant(store, trust, identity)?);
        }
    }
    Ok(eligible)
}

fn participant(store: &dyn Read, trust: &TrustPolicy, identity: PublicKey) -> Result<Participant, Failure> {
    let name = names::shown(store, trust, &identity)?;
    Ok(Participant { identity, name })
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
        conditions: tested(&task.statistics.extra.conditions),
    })
}

/// What the score is broken down by.
fn tested(conditions: &fieldmark_protocol::task::Conditions) -> Option<String> {
    let mut names = fieldmark_node_core::specs::challenges::name_conditions(conditions)?;
    names.extend(
        conditions
            .tests_outputs
            .then_some(", confidence, predicted class"),
    );
    names.extend((!conditions.entity_types.is_empty()).then_some(", entity type"));
    Some(names)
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
        ("conditions", _) => "record counts and scores by condition, which show the mix of your data",
        ("outputs", _) => {
            "right and wrong predictions by confidence, wrong ones by class, and top-5 accuracy"
        }
        ("unmatched", _) => "how many records have a label that no model can predict",
        ("clipped", _) => "how many errors exceed the cap, and for R² how many labels are outside the range",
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
        "Anyone can also estimate your totals by comparing results with and without your report, in this or another series. Only a version window is withheld for that.".to_owned(),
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

/// Adds the models of a series' open early windows, and if asked of its open version windows, to those of its scheduled window.
pub(super) fn add_unscheduled_models(
    store: &dyn Read,
    shown: &mut JoinPreview,
    (task, with_versions): (&RecordId, bool),
) -> Result<(), Failure> {
    let Some(series) = Series::of(store, task)? else {
        return Ok(());
    };
    for view in series.tasks(store)? {
        if (view.task.is_early_window() || with_versions && view.task.is_version_window())
            && super::challenges::now_ms() < view.task.closes_at_ms
            && batch::batch(store, view.batch())?.phase == batch::Phase::Open
        {
            for id in &view.task.statistics.releases {
                if shown.models.iter().all(|known| known.release != *id) {
                    shown.models.push(model(store, id)?);
                }
            }
        }
    }
    Ok(())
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
