//! The facts of joining a challenge, a feedback series or a campaign, from which its terms are worded. Joins and charges nothing.

use fieldmark_api::campaigns::Participant;
use fieldmark_api::challenges::{
    CampaignFacts, JoinPreview, Mode, PerSite, PreviewedModel, PreviewedSeat, ReportPart, ReportSize,
    Revealed, SeriesFacts,
};
use fieldmark_api::clauses;
use fieldmark_api::series::JoinKind;
use fieldmark_fl::privacy::{Delta, Rho, epsilon_of, thinning};
use fieldmark_fl::registry::Ranked;
use fieldmark_ledger::series::Series;
use fieldmark_ledger::store::Overlay;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_ledger::{batch, catalogue};
use fieldmark_node_core::aggregation::params;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_core::kernel::names;
use fieldmark_node_core::privacy::exposure;
use fieldmark_node_core::series::feedback::offers::Statement;
use fieldmark_node_core::series::join::{Join, Source};
use fieldmark_node_core::series::{campaigns, consent, contributor};
use fieldmark_node_core::specs::challenges::{protection, statistics};
use fieldmark_prediction::conditions::{column_names, reads_texts};
use fieldmark_protocol::campaign::Campaign;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::task::{Eligibility, ExternalModel, Extra, Statistic, Task, TaskKind};
use fieldmark_protocol::trust::{TrustPolicy, identities};
use fieldmark_protocol::{PublicKey, RecordId};

use super::joining::{self, Offer, Signed};
use crate::datasets;
use crate::home::read_policy;
use crate::private_eval::{self, conformance::Findings};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::persons;
use crate::services::webhook::domain_proof::published;

/// How much of a registered dataset a preview reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    /// No record. With `opens_media`, it opens images and recordings, so that the node need not decode them after the download.
    Terms { opens_media: bool },
    /// Who is in the report.
    Sample,
    /// Also how the records fit the models of a window.
    Records,
}

impl Depth {
    /// Opens nothing.
    pub(super) const TERMS: Self = Self::Terms { opens_media: false };
}

/// Fetches the proof of the operator's domain, which the terms then state. Its web server sees that. It blocks.
pub(super) fn fetch_proof(node: &NodeHandle, operator: &PublicKey) -> Result<(), Failure> {
    published::of(node, operator).map(drop)
}

/// The preview of a join without its verdict, and how the dataset fits the models of a window. Contacts nobody. It blocks.
pub(super) fn of(
    node: &NodeHandle,
    offer: &Offer,
    join: &Join,
    depth: Depth,
) -> Result<(JoinPreview, Findings), Failure> {
    let task = offer.task();
    let mut store = Overlay::new(&node.store);
    let (data, depth) = match &join.source {
        Source::Assumed(assumed) => {
            // If its source would not take it, the verdict says so, and there is no price.
            if let Ok(writes) = assumed.writes(&node.store)? {
                store.apply(&writes);
            }
            (Some(assumed.dataset.clone()), Depth::TERMS)
        }
        _ => (joining::file_of(&store, task, join.dataset())?, depth),
    };
    let data = data.map(|data| data.with_label_map(&join.label_map));
    let mut shown = terms(node, offer, join)?;
    let mut findings = Findings::default();
    if let Some(data) = &data {
        draw(node, &mut shown, task, data, depth);
    }
    match &offer.signed {
        Signed::Campaign(view) => for_campaign(&store, &mut shown, &view.campaign, data.as_ref())?,
        Signed::Window(found) => {
            if offer.kind == JoinKind::Challenge {
                shown.challenge = found.challenge.id;
                shown.name.clone_from(&found.challenge.challenge.name);
            }
            for_window(node, &store, &mut shown, &found.task, data.as_ref())?;
            if let Some(data) = data.as_ref().filter(|_| depth == Depth::Records) {
                findings = private_eval::warnings(node, task, data);
                findings
                    .warnings
                    .extend(private_eval::input_warnings(node, task, data));
            }
        }
    }
    if task.statistics.extra.per_person || data.is_some_and(|data| data.persons.is_some()) {
        exposure::for_persons(&mut shown, task);
    }
    add_totals(&store, &mut shown, join)?;
    shown.shows = clauses::shows(&shown, task, totals(offer));
    shown
        .shows
        .extend(protection(&task.statistics.extra).map(str::to_owned));
    shown.shows.extend(data_read(&task.statistics.extra));
    Ok((shown, findings))
}

/// Makes a preview state the cost of one window.
fn for_window(
    node: &NodeHandle,
    store: &dyn Read,
    shown: &mut JoinPreview,
    view: &TaskView,
    data: Option<&Dataset>,
) -> Result<(), Failure> {
    let task = &view.task;
    if data.is_some_and(|data| data.declaration().exceeds(task.statistics.records_max))
        && let Ok(rho) = contributor::cost(view, true)
        && let Ok(delta) = Delta::new(task.privacy.delta())
    {
        let rho = contributor::with_time(view, rho);
        shown.reveals = reveals(task, epsilon_of(rho, delta), Some(rho))?;
    }
    let may_spend_time =
        shown.mode == Mode::Isolated && read_policy(node.home.path()).allows_noisy_send_time();
    let (costs, organisation) =
        contributor::window_prices(store, view, &shown.dataset, may_spend_time)?.unzip();
    shown.costs = costs;
    shown.organisation = organisation.flatten();
    Ok(())
}

/// Adds the earlier spending, and the loss of everything that the join's limit allows.
fn add_totals(store: &dyn Read, shown: &mut JoinPreview, join: &Join) -> Result<(), Failure> {
    // The new records get a budget that does not exist yet.
    shown.costs.take_if(|_| matches!(join.source, Source::Renewal(_)));
    if let Some(price) = &shown.costs {
        exposure::add_spending(store, &mut shown.reveals, price, 1)?;
    }
    if let Some(limit) = join.limit.filter(|_| !matches!(join.source, Source::Unchosen)) {
        exposure::allow_up_to(shown, limit);
    }
    Ok(())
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
    let histograms = "histograms of each column of the contract and of the label, with missing values";
    let words = match campaign.base().is_some() {
        true if campaign.runs_model() => {
            "round 1: histograms of each corrected column, the label and the model's predictions; later rounds: clipped gradients; \
             the selection: held-out scores".to_owned()
        }
        true => format!("round 1: {histograms}; later rounds: clipped gradients; the comparison: scores"),
        false => histograms.to_owned(),
    };
    preview
        .leaves
        .parts
        .iter_mut()
        .for_each(|part| part.words.clone_from(&words));
    if !campaign.runs_model() {
        (preview.models, preview.isolation) = (Vec::new(), None);
    }
}

/// The totals of a company that a table campaign's reports hold.
fn totals(offer: &Offer) -> Option<&'static str> {
    let campaign = match &offer.signed {
        Signed::Campaign(view) if view.campaign.kind().is_table() => &view.campaign,
        _ => return None,
    };
    Some(match campaign.base().is_some() {
        true if campaign.runs_model() => {
            "your record count, the distribution of each column and how it relates to the model's errors, and scores"
        }
        true => {
            "your record count, the distribution of each column and how it relates to the label, and scores"
        }
        false => "your record count and the distribution of each column and of the label",
    })
}

/// Adds who would be in the report. If the file cannot be read, joining reports that.
fn draw(node: &NodeHandle, preview: &mut JoinPreview, task: &Task, data: &Dataset, depth: Depth) {
    // The noise of a feedback series covers a sample, so that costs no more.
    let costs_more = !task.covers_exchange() || task.statistics.extra.positives_max != 0;
    preview.sampled = costs_more && data.declaration().exceeds(task.statistics.records_max);
    match depth {
        Depth::Terms { opens_media: true }
            if datasets::has_media(data.path.as_ref(), &datasets::reading(data)) =>
        {
            drop(node.checked.open(&data.path, &datasets::reading(data)));
        }
        Depth::Terms { .. } => {}
        Depth::Sample | Depth::Records => {
            preview.sample = persons::preview(node, (preview.task, task), data).ok().flatten();
        }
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

/// The part of a preview that depends on no dataset.
fn terms(node: &NodeHandle, offer: &Offer, join: &Join) -> Result<JoinPreview, Failure> {
    let (id, task) = (offer.id(), offer.task());
    let store: &dyn Read = &node.store;
    let trust = node.home.trust_now()?;
    let models = task.statistics.releases.iter().map(|id| model(store, id));
    let models = models.chain(task.statistics.extra.external.iter().map(external).map(Ok));
    let rho = params::check(task)
        .ok()
        .and_then(|report| report.checked_add(params::time_cost(task)));
    Ok(JoinPreview {
        challenge: Series::of(store, &id)?.map_or(id, |series| series.id),
        task: id,
        name: task.name.clone(),
        dataset: join.dataset().to_owned(),
        mode: join.mode,
        vendor_trust: join.vendor_trust,
        noisy_send_time: join.mode == Mode::Isolated && has_noisy_send_time(node, task),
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
        operator: Some(participant(store, &trust, offer.operator())?),
        standing: consent::earlier_choice(store, &id)?
            .filter(|it| it.is_in_force)
            .map(|it| it.choice),
        operator_domain: published::known(node, &offer.operator()),
        eligibility: task.eligibility.name().to_owned(),
        eligible: eligible(store, task, &trust)?,
        min_batch: task.min_batch,
        per_site: PerSite::of(task),
        positives_max: Some(task.statistics.extra.positives_max).filter(|most| *most != 0),
        reveals: reveals(task, task.privacy.epsilon(), rho)?,
        shows: Vec::new(),
        models: models.collect::<Result<_, _>>()?,
        costs: None,
        organisation: None,
        shared_budgets: Vec::new(),
        per_person: false,
        sampled: false,
        sample: None,
        windows_per_person: None,
        notices: joining::notices(store, task)?,
        series: Some(Box::new(series_facts(store, offer)?)),
    })
}

fn series_facts(store: &dyn Read, offer: &Offer) -> Result<SeriesFacts, Failure> {
    let task = offer.task();
    let (statement, campaign) = match &offer.signed {
        Signed::Window(found) => (Statement::of(&found.challenge.challenge.scenario), None),
        Signed::Campaign(view) => {
            let statement = Statement {
                purpose: Some(view.campaign.about.clone()).filter(|about| !about.is_empty()),
                contact: None,
            };
            (statement, Some(campaign_facts(store, &view.campaign)?))
        }
    };
    Ok(SeriesFacts {
        purpose: statement.purpose,
        contact: statement.contact,
        records_max: task.statistics.records_max,
        reads_all_rows: campaign.is_some() || task.statistics.extra.person_rows().is_some(),
        ends_on: match task.kind() {
            TaskKind::Feedback(_) => Some(fieldmark_pages::utc(task.series_closes_at_ms()).0),
            TaskKind::Challenge | TaskKind::Campaign(_) => None,
        },
        follows_releases: task.follows_releases(),
        loop_budget: None,
        checks_labels: private_eval::label_check::applies(task),
        campaign,
    })
}

fn campaign_facts(store: &dyn Read, campaign: &Campaign) -> Result<CampaignFacts, Failure> {
    let base = campaign.base().map(|base| catalogue::release(store, &base));
    let sampled = campaigns::Cost::for_contributor(campaign, true).ok();
    let most = campaign.round.statistics.records_max;
    Ok(CampaignFacts {
        rounds: campaign.rounds(),
        trains_model: base.is_some(),
        license: (base.transpose()?.flatten()).map_or_else(String::new, |base| base.release.license),
        publishes_statistics: campaign.kind().is_table(),
        sampled_epsilon: sampled.map(|cost| campaigns::epsilon(campaign, cost.total())),
        may_thin: thinning::rate(most, u64::from(most) + 1).is_some(),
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

/// What a task reads besides the models' inputs: the columns of its conditions.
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

fn external(model: &ExternalModel) -> PreviewedModel {
    let pins = Some(model.pins()).filter(|pins| !pins.is_empty());
    PreviewedModel {
        release: model.id(),
        name: Some(model.title()),
        author: None,
        author_name: None,
        runtime: Some(pins.map_or_else(|| "your own".to_owned(), |pins| format!("your own ({pins})"))),
        summary: String::new(),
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
        summary: (view.as_ref()).map_or_else(String::new, |view| view.release.summary.clone()),
        withdrawn_reason: view.and_then(|view| Some(view.withdrawn?.reason)),
    })
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::task::ConditionFamily;

    use super::*;

    #[test]
    fn every_column_of_the_conditions_is_disclosed() {
        let mut extra = Extra::default();
        assert!(data_read(&extra).is_empty());
        extra.conditions.families = vec![
            ConditionFamily::Missing(vec!["diagnosis".into(), "age".into()]),
            ConditionFamily::of_column("age", vec![1]),
            ConditionFamily::of_column("income", vec![1]),
            ConditionFamily::Language(vec!["eng".into()]),
        ];
        let lines = data_read(&extra);
        assert!(lines[0].ends_with(": 'age', 'diagnosis', 'income'."), "{lines:?}");
        assert!(lines[1].contains("'text'"), "{lines:?}");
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
