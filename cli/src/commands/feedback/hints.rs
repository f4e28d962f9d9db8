//! The commands that follow once a company has labelled requests: their scores, a series, and a refit after a campaign.

use std::collections::BTreeSet;

use fieldmark_api::campaigns::CampaignSummary;
use fieldmark_node::services::traffic::dataset::PREFIX;
use fieldmark_node_core::served::report::is_named;
use fieldmark_node_core::served::traffic;
use fieldmark_results::shell_quoted;

use crate::args::Global;
use crate::output::Output;
use crate::text;

/// The names of the models with stored requests, or of those that `only` selects. On any error there are none.
fn names(global: &Global, only: Option<&str>) -> BTreeSet<String> {
    let models = super::stored(global).and_then(|(_, store)| Ok(traffic::models(&store)?));
    models
        .unwrap_or_default()
        .into_iter()
        .filter(|model| only.is_none_or(|name| is_named(model, name)))
        .map(|model| model.name)
        .collect()
}

/// Prints the hints after an import of labels, if only one model can have received them.
pub(super) fn after_labels(global: &Global, model: Option<&str>, out: &Output) {
    let names = names(global, model);
    let Some(name) = names.first().filter(|_| names.len() == 1) else {
        return;
    };
    out.note(&text::plain(&format!(
        "See the scores with `fieldmark feedback show {}`.",
        shell_quoted(name)
    )));
    for line in super::open_series(global, name) {
        out.note(&line);
    }
}

/// Prints what to do with the labelled requests once a campaign has finished.
pub(in crate::commands) fn after_campaign(global: &Global, campaign: &CampaignSummary, out: &Output) {
    if let Some(hint) = refit_hint(global, campaign) {
        out.note(&hint);
    }
}

/// The hint to refit the result of a finished improvement, or else its parent, if this node has requests to that model. `refit`
/// also compares the versions on records that the campaign did not train on, which `evaluate` would not.
fn refit_hint(global: &Global, campaign: &CampaignSummary) -> Option<String> {
    if campaign.stage != "finished" || !campaign.method().is_improvement() {
        return None;
    }
    let base = campaign.base.as_ref()?;
    let model = base.name.as_deref()?.split('@').next()?;
    if names(global, Some(model)).is_empty() {
        return None;
    }
    let (release, purpose) = match &campaign.result {
        Some(result) => (
            result,
            "Compare both versions on your labelled requests, and refit the new one",
        ),
        None => (base, "You can still refit the model on your labelled requests"),
    };
    let release = release
        .name
        .clone()
        .unwrap_or_else(|| release.release.to_string());
    Some(text::plain(&format!(
        "{purpose}, at no privacy cost, with `fieldmark refit {} --dataset {}`.",
        shell_quoted(&release),
        shell_quoted(&format!("{PREFIX}{model}"))
    )))
}
