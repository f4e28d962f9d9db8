//! `--dataset feedback:NAME` in local commands: the labelled requests to a served model.

use fieldmark_api::releases::ReleaseDetail;
use fieldmark_node::services::traffic::dataset::{self, PREFIX, Purpose, has_queued};
use fieldmark_node_data::{KeyThreshold, ReadOptions};
use fieldmark_package::Package;
use fieldmark_pipeline::candidates::Outline;
use fieldmark_pipeline::{Context, Request};
use fieldmark_prediction::Signature;
use fieldmark_protocol::RecordId;

use crate::args::Global;
use crate::client::Client;
use crate::commands::{feedback, releases};
use crate::output::Output;

/// If the request names recorded traffic, makes it read the store.
pub(in crate::commands) fn prepare(
    global: &Global,
    host: &Context,
    request: Request,
    out: &Output,
) -> anyhow::Result<Request> {
    let Some(model) = request
        .dataset
        .as_ref()
        .and_then(|name| name.strip_prefix(PREFIX))
    else {
        return Ok(request);
    };
    let is_packaged = fieldmark_pipeline::is_packaged(&**host, &request)?;
    let client = Client::connect(global).ok();
    let spinner = out.spinner("reading the labelled requests");
    client.as_ref().map(feedback::catch_up).transpose()?;
    let (home, store) = feedback::stored(global)?;
    let classes = |named: &String| {
        let package =
            Package::read(&releases::laid_out(global, named).unwrap_or_else(|_| named.into())).ok()?;
        Some(Signature::of(package.manifest()).labels)
    };
    let purpose = Purpose {
        has_queued: client.is_none() && has_queued(home.path()),
        replays_chats: !is_packaged && !request.models.is_empty() && request.prompting.tasks.is_empty(),
        classes: &|| request.models.iter().find_map(classes).unwrap_or_default(),
        manifest: &|id| manifest(global, client.as_ref(), id),
    };
    let prepared = dataset::open(Box::new(store), model, &purpose, request.clone());
    spinner.finish_and_clear();
    prepared
}

/// The outline of the requests to a model, for a search.
pub(in crate::commands) fn outline(
    global: &Global,
    client: &Client,
    model: &str,
    options: &ReadOptions,
) -> anyhow::Result<Outline> {
    feedback::catch_up(client)?;
    let (home, store) = feedback::stored(global)?;
    let threshold = KeyThreshold::secret(&home.dataset_secret);
    dataset::outline(
        &store,
        model,
        &|id| manifest(global, Some(client), id),
        options,
        threshold,
    )
}

/// The text of a release's manifest.
pub(in crate::commands) fn manifest(
    global: &Global,
    client: Option<&Client>,
    id: &RecordId,
) -> Option<String> {
    let Some(client) = client else {
        let directory = releases::laid_out(global, &id.to_string()).ok()?;
        return std::fs::read_to_string(directory.join("fieldmark.toml")).ok();
    };
    let release = client
        .get::<ReleaseDetail>(&format!("releases/{id}"))
        .ok()?
        .into_read();
    release.restricted_manifest.or(release.manifest)
}
