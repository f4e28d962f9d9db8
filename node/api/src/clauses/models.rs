//! The clauses on which models run, and on what their mode and the isolation level guarantee.

use fieldmark_protocol::runtime::Runtime;
use fieldmark_results::isolation::{FileAccess, IsolationLevel};

use super::{Clause, ClauseCode, ClauseSeverity, Terms};
use crate::challenges::{JoinPreview, Mode, PreviewedModel};
use crate::marketplace::fingerprinted;

const NO_MODEL: &str =
    "The node computes each report itself, and sends it at a time that does not depend on your records.";
const ISOLATED: &str = "Each record gets its own process and a fixed time, so that a model cannot carry information from one record to \
    another. A model that this node verifies to be stateless needs neither.";
const CONFINED: &str = "The guarantee holds against hostile models.";
const OBSERVABLE: &str = "Without namespaces, other processes can count the records. Do not serve untrusted Python models during the evaluation.";
const UNCONFINED: &str = "these models could read your files at this isolation level, so your records are private only if the models are honest";
const VENDOR_CODE: &str =
    "a Python model runs its own code, which isolation cannot check, so you must trust its vendor";
/// What trusted mode assumes, in the words of `docs/explanation/privacy.md`.
const TRUSTED: [&str; 3] = [
    "One assumption replaces a process for each record and a padded send time, and Fieldmark does not enforce it: the model scores each \
     record from that record alone, and does not signal through its timing or failures.",
    "The same holds for a prompt, a server, or a tool that computed the scores.",
    "All other guarantees still hold: no aggregator sees your report, the committee adds its noise, and the budget is charged the same.",
];
const VENDOR_TRUST: &str = "Trusted mode rests on your trust in these vendors. If you remove it, unsent reports are dropped, and later ones use isolated mode.";
const KEEP_RUNNING: &str = "The node must keep running until then.";

pub(super) fn clauses(terms: &Terms<'_>) -> Vec<Option<Clause>> {
    let preview = terms.preview;
    let is_isolated = preview.mode == Mode::Isolated && !preview.models.is_empty();
    let has_code = releases(preview).any(|model| runtime(model).facts().is_some_and(|facts| facts.is_code));
    let is_unconfined = preview.isolation.is_some_and(|level| !confines(level, preview));
    vec![
        Some(models(preview)),
        is_isolated.then(|| isolated(preview)),
        (is_isolated && has_code)
            .then(|| Clause::new(ClauseCode::VendorCode, VENDOR_CODE).at(ClauseSeverity::Warning)),
        is_unconfined.then(|| Clause::new(ClauseCode::Unconfined, UNCONFINED).at(ClauseSeverity::Danger)),
        (preview.mode == Mode::Trusted).then(|| trusted(preview)),
        preview.noisy_send_time.then(|| {
            Clause::new(ClauseCode::SendTime, "the send time shows your volume of data, with noise").line(KEEP_RUNNING)
        }),
        (is_isolated && !preview.noisy_send_time).then(|| {
            Clause::new(ClauseCode::FixedSendTime, "isolated mode sends the report at a fixed later time")
                .line("That can be minutes or hours away. It depends on the models and the task's limits, not on how many records you have.")
                .line(KEEP_RUNNING)
        }),
    ]
}

fn models(preview: &JoinPreview) -> Clause {
    if preview.models.is_empty() {
        return Clause::new(ClauseCode::NoModel, "no model runs on your records").line(NO_MODEL);
    }
    let withdrawn = preview.models.iter().filter_map(|model| {
        let reason = model.withdrawn_reason.as_ref()?;
        Some(format!("{} was withdrawn: {reason}", name(model)))
    });
    let external = "Models marked “your own” run outside Fieldmark, which does not isolate them.";
    Clause::new(
        ClauseCode::Models,
        Vec::from_iter(preview.models.iter().map(name)).join(", "),
    )
    .lines(preview.models.iter().map(describe))
    .lines(withdrawn)
    .lines((!preview.models.iter().all(PreviewedModel::is_release)).then_some(external))
}

fn name(model: &PreviewedModel) -> String {
    model.name.clone().unwrap_or_else(|| model.release.short())
}

/// `NAME by VENDOR (RUNTIME): SUMMARY`, as far as that is known.
fn describe(model: &PreviewedModel) -> String {
    let mut line = name(model);
    line.extend(
        model
            .author
            .map(|author| format!(" by {}", fingerprinted(model.author_name.as_deref(), &author))),
    );
    line.extend(model.runtime.as_ref().map(|runtime| format!(" ({runtime})")));
    line.extend((!model.summary.is_empty()).then(|| format!(": “{}”", model.summary)));
    line
}

fn isolated(preview: &JoinPreview) -> Clause {
    let confining = level(preview).filter(|level| confines(*level, preview));
    // An unknown runtime counts as code, and so does a model that runs outside Fieldmark.
    let is_checkable = preview.models.iter().all(|model| !runtime(model).is_code());
    Clause::new(ClauseCode::Isolated, "isolated")
        .line(ISOLATED)
        .lines(level_line(preview))
        .lines((confining.is_some() && is_checkable).then_some(CONFINED))
        .lines(
            confining
                .is_some_and(|level| level < IsolationLevel::Full)
                .then_some(OBSERVABLE),
        )
}

fn trusted(preview: &JoinPreview) -> Clause {
    let basis = match preview.vendor_trust {
        true => ", because you trust the vendors of these models (see `fieldmark trust list`)",
        false => "",
    };
    let summary = format!("trusted{basis}: privacy assumes that the models score each record by itself");
    Clause::new(ClauseCode::Trusted, summary)
        .at(ClauseSeverity::Warning)
        .lines(TRUSTED)
        .lines(level_line(preview))
        .lines(preview.vendor_trust.then_some(VENDOR_TRUST))
        .line("The models may already have run on this machine. This decision is about what leaves it.")
}

/// The isolation level, if Fieldmark runs any of the models.
fn level(preview: &JoinPreview) -> Option<IsolationLevel> {
    preview.isolation.filter(|_| releases(preview).next().is_some())
}

fn level_line(preview: &JoinPreview) -> Option<String> {
    level(preview).map(|level| format!("Isolation level: {}", level.describe()))
}

/// Whether the level keeps every release from the owner's files.
fn confines(level: IsolationLevel, preview: &JoinPreview) -> bool {
    releases(preview).all(|model| level.confines(FileAccess::of(&runtime(model))))
}

fn releases(preview: &JoinPreview) -> impl Iterator<Item = &PreviewedModel> {
    preview.models.iter().filter(|model| model.is_release())
}

fn runtime(model: &PreviewedModel) -> Runtime {
    Runtime::from(model.runtime.as_deref().unwrap_or_default())
}
