//! An embedding model on a server as the backend of a pool, so that it is evaluated like a packaged one.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use fieldmark_eval::RunInfo;
use fieldmark_package::Package;
use fieldmark_prediction::Signature;
use fieldmark_protocol::manifest::{Input, Output, Role};
use fieldmark_providers::Served;
use fieldmark_results::Sample;
use fieldmark_serving::{
    Backend, Doing, Failure, Instance, Kind, Model, PoolOptions, Refusal, Remedy, Servable,
};
use fieldmark_supervisor::RunnerStatus;
use fieldmark_tensors::{Arena, Tensor};

use super::models::{Models, is_package};
use crate::evaluate::Request;
use crate::host::{Context, Host};
use crate::packaged::Entrant;
use crate::structured::{has_kind, kind_of};

const OUTPUT: &str = "embedding";

/// An embedding model on a server.
#[derive(Debug, Clone)]
pub(crate) struct ServerModel {
    /// Its place among all models of the run.
    pub(crate) at: usize,
    pub(crate) signature: Arc<Signature>,
    served: Served,
}

/// Whether the data, or the `packaged` models, show that the other models are not meant to be prompted.
pub(super) fn is_unprompted(host: &dyn Host, request: &Request, packaged: &[String]) -> bool {
    let signature_of = |named: &String| {
        let folder = match host.hub_package(named).ok()? {
            Some(folder) => folder,
            None if host.is_release(named) => host.release(named).ok()?.1,
            None => PathBuf::from(named),
        };
        Some(Signature::of(Package::read(&folder).ok()?.manifest()))
    };
    let first = packaged.iter().find_map(signature_of);
    let kind = kind_of(
        host,
        (request.data(), &request.reading),
        first.as_ref().as_slice(),
    );
    kind.is_some_and(|kind| has_kind(&signature(""), kind) || Path::new(request.data()).is_dir())
}

impl ServerModel {
    /// Finds those of the models that are not packages. Nothing of the data is sent.
    pub(crate) fn find(host: &Context, request: &Request, names: &[String]) -> anyhow::Result<Vec<Self>> {
        let (places, names): (Vec<usize>, Vec<String>) = names
            .iter()
            .cloned()
            .enumerate()
            .filter(|(_, named)| !is_package(&**host, named))
            .unzip();
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let models = Models::find(host, request, &names, None)?;
        models.notes.iter().for_each(|note| host.note(note));
        let found = places
            .into_iter()
            .zip(models.contestants)
            .filter_map(|(at, model)| {
                Some(Self {
                    at,
                    signature: Arc::new(signature(&model.name)),
                    served: model.served.into_iter().next()?,
                })
            });
        Ok(found.collect())
    }

    pub(crate) async fn load(&self) -> Result<Entrant, Failure> {
        let servable = Servable {
            name: self.signature.title.clone(),
            version: self.served.server.host.clone(),
            platform: self.served.server.engine.name().to_owned(),
            inputs: self.signature.inputs.iter().map(Input::spec).collect(),
            outputs: self.signature.outputs.iter().map(Output::spec).collect(),
            labels: Vec::new(),
            backend: Arc::new(self.clone()),
            options: PoolOptions::patient(),
            observer: None,
            recorder: None,
            pipeline: None,
        };
        Ok(Entrant {
            release: None,
            signature: Arc::clone(&self.signature),
            model: Model::load(servable).await?,
            reference: None,
            // Without a digest, the same name may mean other weights in the next run.
            digest: self.served.model.digest.as_ref().map(|_| self.served.identity()),
        })
    }

    /// Adds to a result where the records went.
    pub(crate) fn describe(&self, info: &mut RunInfo, sample: &mut Sample) {
        let server = &self.served.server;
        sample.notes.push(format!(
            "{} is served by {}",
            self.signature.title,
            server.title()
        ));
        if !info.asked.contains(&server.title()) {
            info.asked.push(server.title());
        }
        if !server.is_here && !info.sent_to.contains(&server.host) {
            info.sent_to.push(server.host.clone());
        }
    }
}

impl Backend for ServerModel {
    fn start(&self, _: Option<Arena>) -> Doing<'_, Result<Box<dyn Instance>, Failure>> {
        Box::pin(async { Ok(Box::new(self.clone()) as Box<dyn Instance>) })
    }
}

impl Instance for ServerModel {
    fn ask(&self, inputs: Vec<Tensor>) -> Doing<'_, Result<Vec<Tensor>, Refusal>> {
        let texts = inputs.iter().flat_map(Tensor::text_elements);
        let (served, texts) = (
            self.served.clone(),
            Vec::from_iter(texts.map(|text| String::from_utf8_lossy(text).into_owned())),
        );
        let refusal = |message: String| Refusal {
            failure: Failure::new(Kind::Upstream, message),
            remedy: Remedy::Nothing,
        };
        Box::pin(async move {
            let vectors = tokio::task::spawn_blocking(move || served.embed(&texts)).await;
            let vectors = vectors
                .map_err(|error| refusal(error.to_string()))?
                .map_err(|error| refusal(error.to_string()))?;
            let shape = [vectors.len(), vectors.first().map_or(0, Vec::len)]
                .map(|size| i64::try_from(size).unwrap_or(0));
            Ok(vec![Tensor::fp32(OUTPUT, shape, &vectors.concat())])
        })
    }

    fn status(&self) -> RunnerStatus {
        RunnerStatus::default()
    }

    fn close(&self) -> Doing<'_, ()> {
        Box::pin(async {})
    }
}

fn signature(title: &str) -> Signature {
    Signature {
        title: title.to_owned(),
        inputs: vec![Input {
            name: "text".to_owned(),
            datatype: "BYTES".to_owned(),
            shape: vec![-1],
            columns: Vec::new(),
            categories: Default::default(),
            picture: None,
        }],
        outputs: vec![Output {
            name: OUTPUT.to_owned(),
            datatype: "FP32".to_owned(),
            shape: vec![-1, -1],
            role: Some(Role::Embedding),
        }],
        labels: Vec::new(),
        is_language: false,
        strings: Default::default(),
        rules: Default::default(),
        requests: Default::default(),
    }
}
