//! Creates a campaign that improves a published model, from the model's files, its series and the network's defaults.

use fieldmark_api::campaigns::{CreatedImprovement, ImproveModel, ImprovementForecast};
use fieldmark_api::challenges::ShowWindow;
use fieldmark_ledger::{catalogue, tasks};
use fieldmark_node_core::io::Command;
use fieldmark_node_core::series::campaigns::{Improvable, ModelSeries, Request};
use fieldmark_node_core::specs::spec_file::Refused;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::campaign::{Campaign, Method};
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::task::{ColumnLevels, ConditionFamily, FAMILIES_MAX, Task, TaskKind};

use super::campaigns;
use super::extract::{Json, JsonResult, Path, Query};
use crate::home::now_ms;
use crate::private_eval::open_public_rows;
use crate::services::failure::Failure;
use crate::services::gate::{self, Search};
use crate::services::handle::NodeHandle;
use crate::training::improve::{self, PublicRows, correctable};

/// Forecasts and signs a campaign that makes the next version of one of this identity's models.
#[utoipa::path(post, path = "/improvements", responses((status = OK, body = CreatedImprovement), Failure))]
pub(crate) async fn create(
    handle: NodeHandle,
    Json(mut request): Json<ImproveModel>,
) -> JsonResult<CreatedImprovement> {
    let (is_dry_run, search) = (request.dry_run, Search::unless(request.allow_private_data));
    let (drafted, mut forecast, rows) = super::read_with(&handle, move |node, store| {
        let model = improvable(node, store, &request.model)?;
        if model.discloses_restricted_features() && !request.allow_private_data {
            return Err(Failure::refused(format!(
                "{} is restricted, and a campaign would publish the mean and the main directions of its last layer's inputs, and the \
                 change of that layer; if they may be disclosed, pass --allow-private-data",
                model.base.label()
            )));
        }
        if model.series.is_none() {
            add_network_defaults(node, &mut request)?;
        }
        let (drafted, forecast) = model.draft(&request, store, now_ms()).map_err(with_options)?;
        Campaign::decode(&drafted.encode()).map_err(|error| Failure::invalid(error.to_string()))?;
        // For a restricted model, the flag consents to its basis alone.
        let may_disclose = request.allow_private_data && !model.discloses_restricted_features();
        let open = |path: &String| PublicRows::open(node, &drafted, (path, open_public_rows), may_disclose);
        let rows = request.public_rows.as_ref().map(open).transpose()?;
        Ok((Box::new(drafted), forecast, rows))
    })
    .await?;
    forecast.public_rows = rows.as_ref().map(PublicRows::count);
    forecast.public_labels = rows.as_ref().is_some_and(PublicRows::are_labelled);
    let request = match is_dry_run {
        true => Request::Create(drafted),
        false => Box::pin(with_basis(&handle, drafted, rows, &mut forecast)).await?,
    };
    let cleared = gate::clear(&handle, Command::Campaign(request), search).await?;
    let mut campaign = None;
    if !is_dry_run {
        let id = super::models::sign_cleared(&handle, cleared).await?;
        let shown = campaigns::show(handle, Path(id.to_string()), Query(ShowWindow::default()));
        campaign = Some(Box::pin(shown).await?.0);
    }
    Ok(Json(CreatedImprovement { forecast, campaign }))
}

/// The request that signs a campaign. For a last layer, the model is run to make the basis.
async fn with_basis(
    node: &NodeHandle,
    mut campaign: Box<Campaign>,
    rows: Option<PublicRows>,
    forecast: &mut ImprovementForecast,
) -> Result<Request, Failure> {
    let (base, layer) = match (campaign.base(), &mut campaign.method) {
        (Some(base), Method::LastLayer(_, _, layer) | Method::Embedding(_, _, layer))
            if layer.has_basis() =>
        {
            (base, layer)
        }
        _ => return Ok(Request::Create(campaign)),
    };
    let basis = improve::basis(node, base, layer, rows).await?;
    let (count, basis) = (
        u32::try_from(basis.public_rows().len()).unwrap_or(u32::MAX),
        basis.encode(),
    );
    forecast.public_rows = forecast.public_rows.map(|_| count);
    layer.set_basis(&basis, count);
    Ok(Request::CreateWithBasis(campaign, basis))
}

/// Why no campaign can improve the model of a new feedback series, if its files show that.
pub(super) async fn refusal(handle: &NodeHandle, task: RecordId) -> Result<Option<String>, Failure> {
    super::read_with(handle, move |node, store| {
        Ok(tasks::task(store, &task)?.and_then(|view| refusal_of(node, &view.task)))
    })
    .await
}

fn refusal_of(node: &NodeHandle, task: &Task) -> Option<String> {
    let base = match task.kind() {
        TaskKind::Feedback(_) => task.statistics.releases.first()?,
        TaskKind::Challenge | TaskKind::Campaign(_) => return None,
    };
    let facts = node.runners.table_facts(&node.runners.release(*base).ok()?)?;
    let families = task.statistics.extra.conditions.families.iter();
    let tested = families.filter_map(|family| match family {
        ConditionFamily::Column(levels) => Some(levels.clone()),
        _ => None,
    });
    let known = facts.columns.into_iter().map(ColumnLevels::cleaned);
    let levels = Vec::from_iter(tested.chain(known.filter(ColumnLevels::has_levels)));
    let error = correctable(node, *base, &levels).err()?;
    (error.code == "refused").then_some(error.message)
}

fn improvable(node: &NodeHandle, store: &dyn Read, reference: &str) -> Result<Improvable, Failure> {
    let base = catalogue::release(store, &catalogue::resolve(store, reference)?)?;
    let base =
        base.ok_or_else(|| Failure::not_found(format!("release '{reference}' not found on this node")))?;
    if base.author != node.home.identity.public() {
        return Err(Failure::refused(format!(
            "only the author of {} can sign its next version; if its licence allows, publish a copy and improve that",
            base.label()
        )));
    }
    let series = ModelSeries::of(store, &base, &node.trust()?)?;
    let mut levels = series.as_ref().map(ModelSeries::levels).unwrap_or_default();
    // A campaign publishes its levels and its range, so a restricted model gets only those of its series.
    let is_public = base.release.restriction.is_none();
    let held = node.runners.release(base.id)?;
    let facts = node.runners.table_facts(&held).unwrap_or_default();
    if levels.is_empty() {
        let known = facts.columns.into_iter().map(ColumnLevels::cleaned);
        levels.extend(known.filter(ColumnLevels::has_levels).take(FAMILIES_MAX));
        if !is_public && !levels.is_empty() && !base.release.has_head() {
            return Err(Failure::refused(format!(
                "{0} is restricted, and a campaign would publish its categories and split points; first run \
                 `fieldmark feedback create {0}` with --publish-levels or --public-rows",
                base.label()
            )));
        }
    }
    let (part, columns) = correctable(node, base.id, &levels)?;
    Ok(Improvable {
        columns,
        part,
        target_range: facts.target_range.filter(|_| is_public),
        base,
        series,
    })
}

/// A refusal, with the options that state who may join.
fn with_options(mut refused: Refused) -> Failure {
    if let Refused::Mistakes(mistakes) = &mut refused {
        for mistake in mistakes.iter_mut().filter(|mistake| mistake.key == "open") {
            mistake
                .message
                .push_str(" (--eligible A,B,C, --endorsed-by A, or --open for anyone)");
        }
    }
    refused.into()
}

fn add_network_defaults(node: &NodeHandle, request: &mut ImproveModel) -> Result<(), Failure> {
    let has_eligibility = request.open || request.eligible.is_some() || request.endorsed_by.is_some();
    let Some(defaults) = node.home.defaults()?.map(|adopted| adopted.defaults) else {
        let message = "the model has no feedback series and this node has no network defaults; name the aggregators with \
                       --committee A,B, and state who may join with --eligible, --endorsed-by or --open";
        return (has_eligibility && request.committee.is_some())
            .then_some(())
            .ok_or_else(|| Failure::invalid(message));
    };
    let [committee, endorsers] = [defaults.committee, defaults.endorsers]
        .map(|parties| Vec::from_iter(parties.iter().map(|one| one.identity.to_string())));
    request.committee.get_or_insert(committee);
    if !has_eligibility && !endorsers.is_empty() {
        request.endorsed_by = Some(endorsers);
    }
    Ok(())
}
