//! `challenge create`, and what it refuses.

use std::path::Path;

use anyhow::Context as _;
use fieldmark_api::challenges::{
    ChallengeMistakes, ChallengeSpec, CreatedChallenge, Mistake, PinSpec, RunTime,
};
use fieldmark_node_core::specs::challenges::Draft;
use fieldmark_pipeline::SignedPrompt;
use fieldmark_protocol::task::{ExternalModel, default_min_batch};

use super::run_time;
use crate::answer::Answer;
use crate::args::Global;
use crate::client::Client;
use crate::commands::feedback::series;
use crate::commands::spec_files::{Written, public_rows};
use crate::commands::{access, releases};
use crate::output::{Output, add_field, causes};
use crate::text;

/// Everything for which the node would not sign the challenge.
pub(in crate::commands) fn refusals(client: &Client, spec: &ChallengeSpec) -> anyhow::Result<Vec<Mistake>> {
    let is_lacking = |found: &ChallengeMistakes| found.mistakes.iter().any(|mistake| mistake.is_unknown);
    let found = client.post_patiently("challenge-checks", spec, is_lacking)?;
    Ok(found.into_read().mistakes)
}

/// Fails if a running node refuses the public rows. [`checked`] does not distinguish that from a node that is not running.
pub(in crate::commands) fn check_public_rows(global: &Global, spec: &ChallengeSpec) -> anyhow::Result<()> {
    if spec.public_rows.is_some()
        && let Ok(client) = Client::connect(global)
    {
        refusals(&client, spec)?;
    }
    Ok(())
}

/// What a running node makes of a specification, once it has the table models whose levels it reads.
pub(in crate::commands) fn checked(
    global: &Global,
    spec: &ChallengeSpec,
    out: &Output,
) -> Option<ChallengeMistakes> {
    let client = Client::connect(global).ok()?;
    let check = || {
        client
            .post::<ChallengeMistakes>("challenge-checks", spec)
            .ok()
            .map(Answer::into_read)
    };
    let found = check()?;
    // The node's notes name a model that stays missing.
    if found.missing_models.is_empty() || run_time::fetch(&client, &found.missing_models, out).is_err() {
        return Some(found);
    }
    check()
}

/// Sets the metric, the target range and `plans_by_size` that a running node would choose, and returns all its defaults.
pub(in crate::commands) fn set_defaults(
    global: &Global,
    spec: &mut ChallengeSpec,
    out: &Output,
) -> Option<ChallengeMistakes> {
    let found = checked(global, spec, out)?;
    if let Some(metric) = found.metric.as_ref().filter(|_| spec.metric.is_none()) {
        out.note(&format!(
            "using metric = \"{metric}\", the default for these models"
        ));
        spec.metric = Some(metric.clone());
    }
    let range = found
        .completed
        .as_ref()
        .and_then(|completed| completed.target_range);
    if let Some([low, high]) = range.filter(|_| spec.target_range.is_none()) {
        out.note(&format!("using target_range = [{low}, {high}], estimated from the model; state another range if labels can lie outside it"));
        spec.target_range = range;
    }
    if spec.plans_by_size.is_none() && found.plans_by_size {
        out.note("using plans_by_size = true, the default for large models: reports leave sooner, and the noise is 5.4% larger");
        spec.plans_by_size = Some(true);
    }
    Some(found)
}

/// Also sets the inputs and levels, so that a plan has the conditions and the noise of the signed task.
pub(in crate::commands) fn set_conditions(
    spec: &mut ChallengeSpec,
    found: Option<ChallengeMistakes>,
    out: &Output,
) {
    let Some(found) = found else { return };
    super::tell(&found.notes, out);
    let are_models_known = !found.mistakes.iter().any(|mistake| mistake.key == "models");
    if let Some(completed) = found.completed.filter(|_| are_models_known) {
        spec.inputs = completed.inputs;
        spec.levels = completed.levels;
        spec.tested_types = completed.tested_types;
    }
}

/// Downloads the models of a challenge with a ranking metric, so that the node can check their outputs and score public rows.
pub(in crate::commands) fn fetch_ranked(global: &Global, spec: &ChallengeSpec, out: &Output) {
    let draft = Draft(spec);
    if draft.is_ranked()
        && draft.mistakes().is_empty()
        && let Ok(client) = Client::connect(global)
        && let Err(error) = run_time::fetch(&client, &Vec::from_iter(draft.releases().cloned()), out)
    {
        let error = access::challenges::explain(error, global, &spec.models, &spec.name);
        out.warning(&format!(
            "cannot check the outputs of every model: {}",
            causes(&error)
        ));
    }
}

/// Notes a minimum batch of two, unless exactly two companies are `listed`.
pub(in crate::commands) fn note_small_batch(min_batch: u32, listed: Option<usize>, out: &Output) {
    if min_batch < default_min_batch(listed, None) {
        out.note("A result may have only two companies, and each can then read the other's totals. Companies see that before they join.");
    }
}

/// Tells which models are withdrawn.
pub(in crate::commands) fn tell_withdrawn(global: &Global, spec: &ChallengeSpec, out: &Output) {
    for model in Draft(spec).releases() {
        releases::tell_withdrawn(global, model, out);
    }
}

/// Reads a challenge file, with the text of the task file that it names.
pub(in crate::commands) fn read(path: &Path) -> anyhow::Result<Written<'_, ChallengeSpec>> {
    let mut file = Written::<ChallengeSpec>::read(path)?;
    if let Some(task) = &mut file.spec_mut().task {
        *task = SignedPrompt::text_of(&path.with_file_name(&*task))
            .with_context(|| format!("{}: cannot read its task '{task}'", path.display()))?;
    }
    Ok(file)
}

/// Pins the external models that the file does not pin to what a server on this machine reports, and says so.
fn pin(spec: &mut ChallengeSpec, out: &Output) {
    for name in spec
        .models
        .iter()
        .filter(|_| spec.task.is_some() && spec.feedback.is_none())
    {
        let model = ExternalModel::parse(name).filter(|_| spec.pin.iter().all(|pin| pin.model != *name));
        let Some(model) = model else { continue };
        let Some(found) = fieldmark_pipeline::pinned(&model) else {
            out.note(&format!(
                "warning: no server on this machine reports a digest or quantisation for {name}, so companies may run different ones; to pin \
                 them, add a [[pin]] section with `model` and `digest`, or `engine` and `quantization`"
            ));
            continue;
        };
        out.note(&format!("pinned {name} to {}, as on this machine", found.pins()));
        spec.pin.push(PinSpec {
            model: name.clone(),
            digest: found.digest,
            engine: found.engine,
            quantization: found.quantization,
        });
    }
}

/// `challenge create`
pub(super) fn create(global: &Global, path: &Path, out: &Output) -> anyhow::Result<()> {
    let mut file = read(path)?;
    if let Some(rows) = &mut file.spec_mut().public_rows {
        *rows = public_rows(&path.with_file_name(&*rows), out)?;
    }
    pin(file.spec_mut(), out);
    set_defaults(global, file.spec_mut(), out);
    fetch_ranked(global, file.spec(), out);
    tell_withdrawn(global, file.spec(), out);
    let spec = file.spec();
    // Before the window opens, which would otherwise lose this time.
    let client = spec.feedback.as_ref().and_then(|_| Client::connect(global).ok());
    let run_time = client.and_then(|client| run_time::of_series(&client, spec, out));
    let created = file.sign::<CreatedChallenge>(global, "challenges")?;
    announce(spec, &created, run_time.as_ref(), true, out)
}

/// Prints a new challenge; of a series, also what to expect and how to join.
pub(in crate::commands) fn announce(
    spec: &ChallengeSpec,
    created: &Answer<CreatedChallenge>,
    run_time: Option<&RunTime>,
    is_verbose: bool,
    out: &Output,
) -> anyhow::Result<()> {
    let mut value = serde_json::to_value(created)?;
    let mut outlook = String::new();
    if let Some(forecast) = &created.forecast {
        let join = series::join_command(&spec.name, forecast, !run_time::is_replayed(spec));
        let command = match run_time::is_replayed(spec) {
            true => format!(
                "{}\nWithout --dataset, a company reports the requests that it serves or logs.",
                series::dataset_command(spec, forecast, created.not_improvable.as_deref())
            ),
            false => join.clone(),
        };
        let name = &spec.name;
        outlook = match is_verbose {
            true => format!(
                "\n\n{}\n\nCompanies join with:\n  {command}",
                series::outlook(forecast, run_time)
            ),
            false => format!(
                "\n{}{}\nCompanies join with:\n  {command}\nFollow it, and see all terms, with `fieldmark challenge show {name}`.",
                series::brief_outlook(forecast),
                text::optional(
                    run_time
                        .filter(|time| !time.fits)
                        .map(|time| format!("\n{}", run_time::text(time)))
                )
            ),
        };
        add_field(&mut value, "name", &spec.name);
        add_field(&mut value, "run_time", run_time);
        add_field(&mut value, "join", join);
    } else if let Some(gap) = created.plan.gap_text() {
        let assumed = created
            .plan
            .assumptions
            .as_deref()
            .map(|words| format!(", and is for the {}", text::plain(words)));
        outlook = format!(
            "\n{gap}\nThat assumes full reports{}.",
            assumed.unwrap_or_default()
        );
    }
    if let Some(conditions) = &created.conditions {
        let gap = if is_verbose { "\n\n" } else { "\n" };
        outlook.insert_str(0, &format!("{gap}{}", text::plain(conditions)));
    }
    let kind = if spec.feedback.is_some() {
        "series"
    } else {
        "challenge"
    };
    if is_verbose {
        outlook.insert_str(
            0,
            &format!("\n{kind:<10} {}\ntask       {}", created.challenge, created.task),
        );
    }
    out.result(&value, || {
        format!(
            "{kind} '{}' is {} for {}{outlook}",
            spec.name,
            match spec.opens_in_seconds {
                0 => "open".to_owned(),
                wait => format!("registered, opens in {} and is open", text::duration(wait)),
            },
            text::duration(spec.window_seconds),
        )
    })?;
    super::tell(&created.notes, out);
    Ok(())
}
