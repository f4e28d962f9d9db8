//! Whether any contributor could run the models of a challenge, as far as their releases and manifests tell.

use fieldmark_api::challenges::{ChallengeSpec, InputsSpec, Mistake};
use fieldmark_api::contract::ColumnSpec;
use fieldmark_fl::registry::Kind;
use fieldmark_ledger::catalogue;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::specs::challenges::Draft;
use fieldmark_node_core::{registry::blobs, series::contributor};
use fieldmark_node_data::alike;
use fieldmark_pipeline::SignedPrompt;
use fieldmark_prediction::{Decoder, Embedder, LabelRules, Signature, Unfit, conditions};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::{ScoreKind, Statistic, Task};

use super::judge::Question;
use super::{invalid, levels, storage};
use crate::inference::structured::kind_of;
use crate::services::handle::NodeHandle;

const REFITTED: &str = "it was refitted on private records, so no private task scores it; use the release that it was refitted from";

/// The specification with the defaults that depend on its models, and the models that nobody could run. Other mistakes are left to
/// [`Draft::mistakes_here`].
pub(crate) fn runnable(
    node: &NodeHandle,
    spec: &ChallengeSpec,
) -> Result<(ChallengeSpec, Vec<Mistake>), CommandError> {
    let spec = completed(node, spec.clone())?;
    let is_run = |extra: &fieldmark_protocol::task::Extra| {
        !matches!(extra.score, ScoreKind::Preference | ScoreKind::Supplied)
    };
    let Some(extra) = Draft(&spec).extra().ok().filter(is_run) else {
        return Ok((spec, Vec::new()));
    };
    let prompt = match extra.prompt.as_ref().map(SignedPrompt::parse).transpose() {
        Ok(prompt) => prompt,
        Err(error) => return Ok((spec, vec![Mistake::new("task", error.message)])),
    };
    let (question, mut mistakes) = (Question::new(&[], &extra), Vec::new());
    for (at, name) in spec.models.iter().enumerate() {
        let Ok(id) = catalogue::resolve(&node.store, name) else {
            continue;
        };
        match decoder(node, id, &question, prompt.as_ref()) {
            Ok(_) => {}
            Err(Unrunnable::Outputs(Unfit::PossibleRegressor(_))) => {
                let mut message = format!(
                    "'{name}' has no classes; if it predicts a number, state the range of its target"
                );
                let withheld =
                    levels::release(node, name).and_then(|view| levels::withheld(node, &spec, &view));
                message.extend(withheld.map(|why| format!(". {why}")));
                mistakes.push(Mistake::new("target_range", message));
            }
            Err(error) => mistakes.push(Mistake {
                at: Some(at),
                ..Mistake::new("models", format!("no company could run '{name}': {error}"))
            }),
        }
    }
    if spec.feedback.is_some() && super::served::replays_tensors(&question) {
        let known = |name: &String| {
            node.runners
                .signature(catalogue::resolve(&node.store, name).ok()?)
                .ok()
        };
        let signatures: Vec<_> = spec.models.iter().filter_map(known).collect();
        let pairs = signatures
            .iter()
            .flat_map(|served| signatures.iter().map(move |other| (served, other)));
        let mut reasons = pairs.filter_map(|(served, other)| super::served::mismatch(served, other));
        mistakes.extend(reasons.next().map(|why| Mistake::new("models", why)));
    }
    Ok((spec, mistakes))
}

/// Adds the defaults that follow from the models. Only a manifest says whether labels are independent, or how many unnamed classes
/// there are.
fn completed(node: &NodeHandle, mut spec: ChallengeSpec) -> Result<ChallengeSpec, CommandError> {
    let first = spec
        .models
        .first()
        .and_then(|name| catalogue::resolve(&node.store, name).ok());
    let first = first.and_then(|id| node.runners.signature(id).ok());
    if spec.metric.is_none() && spec.task.is_none() && spec.target_range.is_none() && spec.classes.is_empty()
    {
        spec.metric = first
            .as_deref()
            .and_then(kind_of)
            .map(|info| info.metric.name.to_owned());
    }
    let embeds = |name: &String| {
        let signature = catalogue::resolve(&node.store, name)
            .ok()
            .and_then(|id| node.runners.signature(id).ok());
        signature.is_some_and(|signature| Embedder::new(&signature).is_some())
    };
    let is_search = Draft(&spec)
        .kind()
        .is_some_and(|info| info.kind == Kind::Retrieval);
    spec.public_corpus |= spec.feedback.is_some() && is_search && spec.models.iter().all(embeds);
    if let Some(first) = &first {
        levels::add_target_range(node, &mut spec, first);
    }
    if Draft(&spec).lacks_inputs() {
        spec.inputs = prompt_inputs(&spec).or_else(|| first.as_deref().map(inputs_of));
    }
    levels::add_levels(node, &mut spec, first.as_deref())?;
    levels::add_entity_types(node, &mut spec);
    let mut spec = Draft(&spec).completed(&node.store).map_err(storage)?;
    let has_default = spec
        .feedback
        .as_ref()
        .is_some_and(|series| series.default_label.is_some());
    let needs_classes = has_default || Draft(&spec).is_ranked();
    if let Some(signature) = first.filter(|_| needs_classes && Draft(&spec).kind().is_none()) {
        let decoder = Decoder::of(&signature);
        spec.multi_label |= matches!(decoder, Decoder::Labels(_));
        if Draft(&spec).lacks_classes() {
            spec.classes = decoder.classes().to_vec();
        }
    }
    Ok(spec)
}

/// Prompted models get texts, and their classes are the prompt's labels.
fn prompt_inputs(spec: &ChallengeSpec) -> Option<InputsSpec> {
    let prompt = SignedPrompt::parse(Draft(spec).extra().ok()?.prompt.as_ref()?).ok()?;
    Some(InputsSpec {
        kind: "text".to_owned(),
        columns: Vec::new(),
        classes: prompt.labels().to_vec(),
    })
}

/// What a model takes, for the choice of conditions.
fn inputs_of(signature: &Signature) -> InputsSpec {
    let columns = ColumnSpec::of_inputs(&signature.inputs).into_iter();
    let (kind, columns) = match conditions::inputs_of(signature) {
        Some(inputs) => (inputs.name(), Vec::new()),
        None => ("table", columns.map(|column| column.name).collect()),
    };
    let classes = match Decoder::of(signature) {
        Decoder::Labels(_) => Vec::new(),
        decoder => decoder.classes().to_vec(),
    };
    InputsSpec {
        kind: kind.to_owned(),
        columns,
        classes,
    }
}

/// Refuses a task on a refitted model, as far as this node has the manifests. Only `--allow-private-data` makes one a release.
pub(super) fn refuse_refitted(node: &NodeHandle, task: &Task) -> Result<(), CommandError> {
    let releases = task.statistics.releases.iter();
    let mut releases = releases.filter_map(|id| node.runners.release(*id).ok());
    match releases.find(|release| node.runners.is_refitted(release)) {
        Some(release) => Err(invalid(format!(
            "{}@{}: {REFITTED}",
            release.name, release.version
        ))),
        None => Ok(()),
    }
}

/// Checks that a task's models are not refitted, and output what its ranking metric and its threshold need, as far as this node knows
/// them.
pub(crate) fn check_outputs(node: &NodeHandle, task: &Task) -> Result<(), CommandError> {
    refuse_refitted(node, task)?;
    let extra = &task.statistics.extra;
    let question = Question::new(&[], extra);
    for id in task
        .statistics
        .releases
        .iter()
        .filter(|_| extra.ranking.is_some() || extra.threshold_micro > 0)
    {
        if let Ok(signature) = node.runners.signature(*id) {
            decoder(node, *id, &question, None)
                .map_err(|error| invalid(format!("{}: {error}", signature.title)))?;
        }
    }
    Ok(())
}

/// Why a release cannot be run in a task.
#[derive(Debug, thiserror::Error)]
enum Unrunnable {
    #[error(transparent)]
    Outputs(#[from] Unfit),
    #[error(transparent)]
    Release(#[from] CommandError),
}

/// How a release's outputs would be read; `None` for free text, and if that depends on a manifest that is not here.
fn decoder(
    node: &NodeHandle,
    id: RecordId,
    question: &Question<'_>,
    prompt: Option<&SignedPrompt>,
) -> Result<Option<Decoder>, Unrunnable> {
    let refuse = |reason: &str| Err(Unrunnable::Release(invalid(reason)));
    let (release, signature) = (node.runners.release(id)?, node.runners.signature(id)?);
    contributor::counts(&release)?;
    if node.runners.is_refitted(&release) {
        return refuse(REFITTED);
    }
    // The release shows an output that marks a kind, so no file is needed.
    if question
        .kind()
        .is_some_and(|info| info.output.is_some() || signature.writes())
    {
        return Ok(Some(question.decoder(&signature)?));
    }
    if signature.writes() {
        return Ok(None);
    }
    if prompt.is_some_and(|prompt| prompt.labels().is_empty()) {
        return refuse("it does not generate text, and the task has no labels to classify into");
    }
    if prompt.is_some_and(SignedPrompt::has_conversations) {
        return refuse("it does not generate text, so it cannot continue the task's conversations");
    }
    // What an output's scores are may follow only from the model's file.
    let extra = question.extra;
    let needs_files = release.described || extra.ranking.is_some() || extra.threshold_micro > 0;
    if needs_files && !blobs::is_runnable(&node.store, &id).map_err(storage)? {
        return Ok(None);
    }
    let decoder = question.decoder(&signature)?;
    let of_probabilities = [
        Statistic::ScoreHistogram,
        Statistic::CalibrationBins,
        Statistic::Brier,
        Statistic::LogLoss,
    ];
    if let Some(statistic) = of_probabilities.iter().find(|one| extra.collected.contains(one)) {
        // A leaderboard knows only what the release declares.
        let mut declared = (*signature).clone();
        declared.rules.inferred.clear();
        let may_be_probabilities = |own: &Decoder| {
            own.has_probabilities() || own.class_scores().is_some_and(|(_, role)| role.is_none())
        };
        if may_be_probabilities(&Decoder::of(&declared)) && !may_be_probabilities(&decoder) {
            return refuse(&format!(
                "its scores are not probabilities, so '{}' would be wrong; remove that statistic, or import and publish the model again",
                statistic.name()
            ));
        }
    }
    let stated = question
        .extra
        .contract
        .as_ref()
        .map_or(&[][..], |contract| &contract.columns);
    let mut taken = ColumnSpec::of_inputs(&signature.inputs);
    taken.retain(|column| !stated.is_empty() && !stated.iter().any(|own| alike(&own.name, &column.name)));
    if !taken.is_empty() {
        let names = fieldmark_pipeline::binding::listed(taken.iter().map(|column| &column.name));
        return refuse(&format!(
            "it reads {names}, which the data contract lacks; add a [[column]] for each"
        ));
    }
    let is_known = |label: &String| LabelRules::default().class(label, decoder.classes()).is_some();
    match (prompt.map(SignedPrompt::labels), &decoder) {
        (Some(labels), Decoder::Class(own)) if !own.assumed && !labels.iter().any(is_known) => {
            refuse(&format!(
                "its classes {:?} include none of the task's labels {labels:?}",
                own.classes
            ))
        }
        _ => Ok(Some(decoder)),
    }
}
