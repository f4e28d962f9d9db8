//! `evaluate --dataset feedback:NAME`: the labelled requests to a served model.

use fieldmark_api::releases::ReleaseDetail;
use fieldmark_node::services::traffic::dataset::{Labelled, PREFIX, Purpose, has_queued};
use fieldmark_package::Package;
use fieldmark_pipeline::{Context, Outcome, Request};
use fieldmark_prediction::Signature;
use fieldmark_protocol::RecordId;

use crate::args::Global;
use crate::client::Client;
use crate::commands::{feedback, releases};
use crate::failure::{Failure, classify};
use crate::output::{Output, causes};

/// Labelled requests in a temporary file.
pub(super) struct Traffic {
    /// As the user wrote it.
    name: String,
    labelled: Labelled,
}

impl Traffic {
    /// If the request names recorded traffic, writes it to a file and makes the request read that.
    pub(super) fn prepare(
        global: &Global,
        host: &Context,
        request: &mut Request,
        out: &Output,
    ) -> anyhow::Result<Option<Self>> {
        let name = request.dataset.clone().unwrap_or_default();
        let Some(model) = name.strip_prefix(PREFIX) else {
            return Ok(None);
        };
        let is_packaged = fieldmark_pipeline::is_packaged(&**host, request)?;
        let client = Client::connect(global).ok();
        let spinner = out.spinner("reading the labelled requests");
        client.as_ref().map(feedback::catch_up).transpose()?;
        let manifest = |id: &RecordId| match &client {
            Some(client) => {
                client
                    .get::<ReleaseDetail>(&format!("releases/{id}"))
                    .ok()?
                    .into_read()
                    .manifest
            }
            None => std::fs::read_to_string(
                releases::laid_out(global, &id.to_string())
                    .ok()?
                    .join("fieldmark.toml"),
            )
            .ok(),
        };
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
        };
        let mut labelled = Labelled::write(&store, home.path(), model, &purpose, &manifest)?;
        request.replays_chats = purpose.replays_chats;
        spinner.finish_and_clear();
        request.reading = labelled.reading(std::mem::take(&mut request.reading))?;
        request.dataset = Some(labelled.path().canonicalize()?.display().to_string());
        request.preprocessed_for = labelled.signature.take();
        request.is_free_text = labelled.is_free_text;
        Ok(Some(Self { name, labelled }))
    }

    /// Evaluates the models, and removes the file. The result and errors name the dataset as the user did.
    pub(super) fn evaluate(self, host: &Context, request: &Request) -> anyhow::Result<Outcome> {
        let named = |text: &str| text.replace(request.dataset.as_deref().unwrap_or_default(), &self.name);
        let mut outcome = fieldmark_pipeline::evaluate(host, request)
            .map_err(|error| Failure::new(classify(&error).1, named(&causes(&error))))?;
        self.labelled.describe(&mut outcome.found, &request.reading);
        outcome.found.notes = outcome.found.notes.iter().map(|note| named(note)).collect();
        outcome.found.dataset.clone_from(&self.name);
        Ok(outcome)
    }
}
