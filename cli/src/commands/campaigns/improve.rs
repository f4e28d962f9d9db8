//! `campaign create --improve`, and the verdict of such a campaign as text.

use std::path::PathBuf;

use anyhow::Context as _;
use fieldmark_api::campaigns::{
    CampaignDetail, Campaigns, CreatedImprovement, FindingForecast, HeldOutScores, ImproveModel,
    ImprovementForecast,
};
use fieldmark_node::services::directions::campaign_command;
use fieldmark_results::number::significant;
use serde_json::json;

use super::create;
use crate::args::Global;
use crate::args::campaigns::{Create, Improve};
use crate::client::Client;
use crate::output::{Output, add_field};
use crate::text;

/// `campaign create --improve`
pub(super) fn create(
    global: &Global,
    args: &Improve,
    create_args: &Create,
    out: &Output,
) -> anyhow::Result<()> {
    let absolute = |path: &PathBuf| {
        let found = path
            .canonicalize()
            .with_context(|| format!("{}: cannot read the public rows", path.display()));
        found.map(|found| found.to_string_lossy().into_owned())
    };
    let request = ImproveModel {
        public_rows: args.public_rows.as_ref().map(absolute).transpose()?,
        model: args.improve.clone().unwrap_or_default(),
        name: args.name.clone(),
        epsilon: args.epsilon,
        companies: args.companies,
        records: args.records,
        committee: args.committee.clone(),
        eligible: args.eligible.clone(),
        endorsed_by: args.endorsed_by.clone(),
        open: args.open,
        dry_run: args.dry_run,
        allow_private_data: create_args.allow_private_data,
    };
    let client = Client::connect(global)?;
    let earlier = client.get::<Campaigns>("campaigns")?.into_read().campaigns;
    let create = || client.post::<CreatedImprovement>("improvements", &request);
    let response = out.during("preparing the campaign", create)?;
    let CreatedImprovement { forecast, campaign } = response.into_read();
    crate::commands::releases::tell_withdrawn(global, &request.model, out);
    let mut unsuccessful = earlier.iter().filter(|one| one.kept_nothing());
    if let Some(one) = unsuccessful.find(|one| {
        one.base
            .iter()
            .any(|base| base.name.as_ref() == Some(&forecast.model))
    }) {
        out.warning(&text::plain(&format!(
            "campaign '{}' ended without a new version of {}; on the same data and at the same ε, another probably will too",
            one.name, forecast.model
        )));
    }
    forecast
        .warnings
        .iter()
        .for_each(|warning| out.warning(&text::plain(warning)));
    let Some(created) = campaign else {
        out.note("Nothing was signed; omit --dry-run to create the campaign.");
        return out.result(&json!({ "forecast": forecast }), || {
            forecast_text(&forecast, true)
        });
    };
    if let Some(warning) = create::uncovered(global, &created) {
        out.warning(&text::plain(&warning));
    }
    let command = join_command(&create::reference(global, &created), &created);
    let mut value = serde_json::to_value(&created)?;
    add_field(&mut value, "forecast", &forecast);
    add_field(&mut value, "join_command", &command);
    let is_verbose = create_args.verbose;
    let separator = if is_verbose { "\n\n" } else { "\n" };
    out.result(&value, || {
        create::created_text(&created, is_verbose) + separator + &forecast_text(&forecast, is_verbose)
    })?;
    create::note_small_batch(&created, out);
    out.note(&format!(
        "Companies join with `{command}`, where NAME is a registered dataset or its file."
    ));
    create::note_details(&created, is_verbose, out);
    Ok(())
}

/// The command that joins an improvement campaign.
pub(super) fn join_command(reference: &str, campaign: &CampaignDetail) -> String {
    campaign_command(reference, "NAME", campaign.summary.epsilon_total, true)
}

fn forecast_text(forecast: &ImprovementForecast, is_verbose: bool) -> String {
    let ImprovementForecast {
        model,
        version,
        companies,
        records,
        epsilon,
        ..
    } = forecast;
    let trained = match forecast.columns.len() {
        0 if forecast.last_layer => format!("the last layer of {model}"),
        0 if forecast.kind.is_some() => format!("one matrix after the embeddings of {model}"),
        0 => format!("the head of {model}"),
        count => format!(
            "a correction of {model} over the levels of {}",
            text::plural(count, "column")
        ),
    };
    let mut lines = vec![format!(
        "The campaign trains {trained}. Version {version} is published only if it is significantly better on held-out records."
    )];
    lines.extend(forecast.detectable_gain.map(|gain| {
        let outlook = match forecast.regression {
            _ if gain >= 1.0 => "a new version is unlikely; it needs more records or a larger ε".to_owned(),
            true => format!(
                "that is likely if the RMSE falls by about {}% or more",
                significant(100.0 * gain, 2)
            ),
            false => format!(
                "that is likely if the log-loss falls by about {} or more",
                significant(gain, 2)
            ),
        };
        format!("With {companies} companies of about {records} records at ε = {epsilon}, {outlook}.")
    }));
    lines.extend(forecast.unusable_records.map(|count| {
        format!("That excludes about {count} records per company whose label is missing or not a class of the model.")
    }));
    lines.extend(forecast.last_layer.then(|| match forecast.public_rows {
        Some(rows) => format!(
            "It publishes the features {} {rows} public rows. Training replays two thirds, and the others measure {}.",
            if forecast.public_labels { "and labels of" } else { "of" },
            if forecast.public_labels { "the loss of accuracy on the original domain" } else { "how many predictions change, because they have no labels" }
        ),
        None if forecast.kind.is_some() => "The version may be worse on the model's original domain.".to_owned(),
        None => "The version may be worse on the model's original domain; --public-rows limits and measures that.".to_owned(),
    }));
    // Without a verdict no finding improves, and the selection of a structured kind tests none.
    if !forecast.warnings.is_empty() || forecast.kind.is_some() {
        return text::paragraph(&lines);
    }
    lines.push(match (&forecast.series, forecast.findings.as_deref()) {
        (Some(series), Some([])) => format!("'{series}' found no weakness, so the gain may be too small for a new version."),
        (Some(series), Some(findings)) if !is_verbose => {
            let is_in_reach = |finding: &&FindingForecast| matches!(finding.reach.as_str(), "likely" | "possible");
            let (count, all) = (findings.iter().filter(is_in_reach).count(), text::plural(findings.len(), "finding"));
            lines.push(format!("It may correct {count} of the {all} of '{series}'."));
            return text::paragraph(&lines);
        }
        (Some(series), Some(_)) => format!("What to expect for the findings of '{series}':"),
        _ => "No feedback series has scored this version by condition, so it is unknown whether there is anything to correct.".to_owned(),
    });
    let findings = forecast.findings.iter().flatten();
    lines.extend(findings.map(|finding| format!("  {}: {}", finding.condition, finding.explanation)));
    if is_verbose && !forecast.regression && !forecast.columns.is_empty() {
        lines.push("A model that is weighted towards a rare class keeps that weighting, and the false alarms that it causes.".to_owned());
    }
    text::paragraph(&lines)
}

/// The metrics and each class's recall, against the parent's; `None` without estimates.
pub(super) fn selection_text(verdict: &HeldOutScores) -> Option<String> {
    let rows = verdict.rows();
    (!rows.is_empty()).then(|| {
        format!(
            "{}\n\n{}",
            verdict.caption(),
            text::table(&verdict.header(), &rows)
        )
    })
}
