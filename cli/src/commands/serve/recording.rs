//! `serve --feedback`: samples and responses go to the spool, and labels to the node, or to the spool while it is stopped or busy.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use anyhow::Context as _;
use fieldmark_api::feedback::GiveFeedback;
use fieldmark_node::home::{Endpoint, Home, HomeError};
use fieldmark_node::services::traffic::{Recordable, Request};
use fieldmark_node_data::{Mapping, PersonKey};
use fieldmark_prompts::Labels;
use fieldmark_protocol::ServedId;
use fieldmark_results::traffic::{Feedback, FeedbackOutcome, ROWS_MAX, ServedModel};
use fieldmark_serving::{
    Failure as Refused, FeedbackStore, Recorder, RecordingCounts, Repository, Respond, Tag, Tensor,
};
use fieldmark_spool::{BYTES_MAX, Ids, Keys, Limits, QUEUE_BYTES_MAX, Spool, Writer};
use serde::Serialize;

use crate::args::Global;
use crate::args::datasets::MappingArgs;
use crate::client::{Client, data_dir};
use crate::failure::Failure;
use crate::text;

/// How long labels wait for the node before they are queued.
const NODE_WAIT: Duration = Duration::from_secs(5);
/// After such a wait, labels are queued at once for this long.
const BUSY_PAUSE: Duration = Duration::from_secs(5);
/// When labels that could not be queued are worth another try.
const RETRY_AFTER: Duration = Duration::from_secs(30);
const DAY_MS: u64 = 86_400_000;

/// What all recorded models of a server share.
#[derive(Debug)]
pub(crate) struct Recording {
    data: PathBuf,
    keys: Keys,
    person_key: PersonKey,
    ids: Ids,
    spool: Spool,
    writer: Writer,
    rate_ppm: u32,
    days: u64,
    bytes_max: u64,
    mapping: Mapping,
    node: Mutex<Node>,
}

/// What is known of the node.
#[derive(Debug, Default)]
struct Node {
    /// Its address and token, and a client whose connections to it stay open.
    client: Option<(Endpoint, Client)>,
    /// When it last failed to respond in time.
    timed_out: Option<Instant>,
}

/// What a server states at start about its recording.
#[derive(Debug, Serialize)]
pub(super) struct Summary {
    directory: String,
    spool: String,
    rate: f64,
    days: u64,
    bytes_max: u64,
    spool_bytes_max: u64,
    recorded: Vec<String>,
    not_recorded: Vec<String>,
    /// Whether the upstream server's models are recorded too.
    upstream: bool,
    node_running: bool,
    #[serde(skip_serializing_if = "Mapping::is_empty")]
    mapping: Mapping,
}

impl Recording {
    /// Starts to write to the spool of the data directory, at `rate` or else the configured one.
    pub(super) fn start(
        global: &Global,
        rate: Option<f64>,
        label_map: &[String],
    ) -> anyhow::Result<Arc<Self>> {
        let mapping = MappingArgs {
            label_map: label_map.to_vec(),
            column: Vec::new(),
        }
        .parse()?;
        let data = data_dir(global)?;
        let mut home = match Home::open(&data) {
            Err(error @ HomeError::Missing { .. }) => {
                return Err(error).context("--feedback stores requests in a data directory");
            }
            home => home?,
        };
        let serving = &mut home.config.serving;
        serving.rate = rate.unwrap_or(serving.rate);
        let keeping = serving.keeping();
        for (key, value) in [
            ("keep", keeping.inputs_max),
            ("rate", keeping.rate.ppm().into()),
            ("days", keeping.age_ms_max),
            ("bytes_max", keeping.bytes_max),
        ] {
            if value == 0 {
                let path = data.join("config.toml");
                let message = format!(
                    "--feedback would store nothing, because serving.{key} is 0 in {}; raise it, or omit --feedback",
                    path.display()
                );
                return Err(Failure::usage(message).into());
            }
        }
        let limits = Limits {
            age: Duration::from_millis(keeping.age_ms_max),
            ..Limits::default()
        };
        let spool = Spool::new(&data);
        let writer = Writer::start(&data, limits);
        Ok(Arc::new(Self {
            writer: writer
                .with_context(|| format!("{}: cannot use this directory", spool.path().display()))?,
            keys: Keys::new(&home.dataset_secret),
            person_key: PersonKey::new(&home.dataset_secret),
            ids: Ids::new().context("cannot get random bytes from the operating system")?,
            rate_ppm: keeping.rate.ppm(),
            days: keeping.age_ms_max / DAY_MS,
            bytes_max: keeping.bytes_max,
            mapping,
            node: Mutex::default(),
            spool,
            data,
        }))
    }

    /// The recorder of a model. If it `generates_text` and has labels, a response that names one of them is stored as that label.
    pub(crate) fn recorder(
        self: &Arc<Self>,
        recordable: Recordable,
        generates_text: bool,
    ) -> Arc<dyn Recorder> {
        let model = Arc::new(recordable.model().clone());
        if let Some(warning) =
            crate::commands::contract::unnamed_classes(&model, self.mapping.labels.values())
        {
            tracing::warn!("{warning}");
        }
        Arc::new(ModelRecorder {
            recording: Arc::clone(self),
            labels: (generates_text && !model.labels.is_empty()).then(|| Labels::new(model.labels.clone())),
            model,
            recordable,
        })
    }

    /// Writes what is still in memory. The writer logs its own errors.
    pub(super) fn flush(&self) {
        let _ = self.writer.flush();
    }

    /// Describes the recording of the loaded models, and fails if nothing would be recorded.
    pub(super) fn summary(&self, repository: &Repository, upstream: bool) -> anyhow::Result<Summary> {
        let (mut recorded, mut not_recorded) = (Vec::new(), Vec::new());
        for listed in repository.index() {
            let (_, servable) = repository.describe(&listed.name, Some(&listed.version))?;
            match servable.recorder {
                Some(_) => recorded.push(servable.title()),
                None => not_recorded.push(servable.title()),
            }
        }
        if recorded.is_empty() && !upstream {
            let message = format!(
                "--feedback records classifiers and models that generate text, so it cannot record {}; omit --feedback",
                not_recorded.join(", ")
            );
            return Err(Failure::usage(message).into());
        }
        // A node that was killed leaves its address behind.
        let listens = |node: Endpoint| std::net::TcpStream::connect_timeout(&node.address, NODE_WAIT).is_ok();
        Ok(Summary {
            directory: self.data.display().to_string(),
            spool: self.spool.path().display().to_string(),
            rate: f64::from(self.rate_ppm) / 1e6,
            days: self.days,
            bytes_max: self.bytes_max,
            spool_bytes_max: BYTES_MAX,
            recorded,
            not_recorded,
            upstream,
            mapping: self.mapping.clone(),
            node_running: Endpoint::find(&self.data).is_ok_and(listens),
        })
    }

    /// A client for the node, unless it is stopped or has just been too slow.
    fn client(&self) -> Option<Client> {
        let endpoint = Endpoint::find(&self.data).ok()?;
        let mut node = self.node.lock().unwrap_or_else(PoisonError::into_inner);
        if node.timed_out.is_some_and(|at| at.elapsed() < BUSY_PAUSE) {
            return None;
        }
        node.client
            .take_if(|(known, _)| known.address != endpoint.address || known.token != endpoint.token);
        let connect = || {
            (
                endpoint.clone(),
                Client::with_timeout(endpoint, &self.data, NODE_WAIT),
            )
        };
        Some(node.client.get_or_insert_with(connect).1.clone())
    }
}

impl FeedbackStore for Recording {
    fn new_id(&self) -> String {
        self.ids.generate()
    }

    fn store(&self, mut items: Vec<Feedback>) -> Result<FeedbackOutcome, Refused> {
        for item in &mut items {
            item.by_name = !self.mapping.labels.is_empty();
            if let Some(class) = item
                .label
                .as_ref()
                .and_then(|label| self.mapping.label(label.trim()))
            {
                item.label = Some(class.to_owned()).filter(|class| !class.is_empty());
            }
        }
        items.retain(|item| item.label.is_some() || item.satisfaction.is_some());
        // The node must find the requests that the labels are for.
        self.flush();
        let (body, began) = (GiveFeedback { items }, Instant::now());
        match self
            .client()
            .map(|client| client.post_once("served/labels", &body))
        {
            Some(Ok(outcome)) => return Ok(outcome),
            Some(Err(error)) => tracing::debug!(%error, "the node did not take the labels; they are queued"),
            None => {}
        }
        if began.elapsed() >= NODE_WAIT {
            self.node.lock().unwrap_or_else(PoisonError::into_inner).timed_out = Some(Instant::now());
        }
        // The node may have stored them after all, but storing them twice changes nothing.
        let queued = self.spool.queue(&body.items);
        queued.map_err(|error| {
            Refused::unavailable(format!("cannot store the feedback: {error}"), RETRY_AFTER)
        })?;
        Ok(FeedbackOutcome {
            queued: body.items.len() as u64,
            ..FeedbackOutcome::default()
        })
    }

    fn counts(&self) -> RecordingCounts {
        let counts = self.writer.counts();
        RecordingCounts {
            samples: counts.samples,
            dropped: counts.dropped,
            spool_bytes: counts.spool_bytes,
        }
    }
}

impl Summary {
    pub(super) fn text(&self) -> String {
        let mut models = self.recorded.clone();
        models.extend(self.upstream.then(|| "the upstream server's models".to_owned()));
        let sampled = match self.rate {
            1.0.. => "every request".to_owned(),
            rate => format!("{}% of requests", (rate * 1e6).round() / 1e4),
        };
        let days = text::plural(usize::try_from(self.days).unwrap_or(usize::MAX), "day");
        let node = match self.node_running {
            true => "running".to_owned(),
            false => format!(
                "not running; requests (up to {}) and labels wait in {} until you start it with `fieldmark node run`",
                text::bytes(self.spool_bytes_max),
                self.spool
            ),
        };
        let mut rows =
            vec![
            ("recording", format!("{sampled} to {}", models.join(", "))),
            (
                "stored",
                "input, prediction, request id, slice and time, with the labels and ratings that you send"
                    .to_owned(),
            ),
            ("persons", "as keyed hashes only; name one with the header X-Fieldmark-Person".to_owned()),
            ("where", format!("{}, on this machine", self.directory)),
            (
                "kept",
                format!(
                    "for {days}, up to {}; the oldest requests are deleted first",
                    text::bytes(self.bytes_max)
                ),
            ),
            ("node", node),
            ("labels", self.mapping.describe().concat()),
        ];
        if !self.not_recorded.is_empty() {
            let reason = "only classifiers and models that generate text are recorded";
            rows.push((
                "not recorded",
                format!("{}: {reason}", self.not_recorded.join(", ")),
            ));
        }
        text::fields(&rows)
    }
}

/// Records the requests to one model.
#[derive(Debug)]
struct ModelRecorder {
    recording: Arc<Recording>,
    recordable: Recordable,
    model: Arc<ServedModel>,
    /// The labels of a language model. On the OpenAI routes, nothing constrains its response to them.
    labels: Option<Labels>,
}

impl Recorder for ModelRecorder {
    fn record(self: Arc<Self>, tag: &Tag, inputs: &[Tensor]) -> Option<Respond> {
        let Recording {
            keys,
            person_key,
            writer,
            rate_ppm,
            ..
        } = &*self.recording;
        // An input without a part for each row is copied into every sample.
        let rows = self.recordable.rows(inputs);
        let is_common = |input: &&Tensor| input.shape.first().copied() != i64::try_from(rows).ok();
        let common: usize = inputs
            .iter()
            .filter(is_common)
            .map(|input| input.elements.bytes())
            .sum();
        let rows = rows.min(ROWS_MAX);
        if common.saturating_mul(rows) > QUEUE_BYTES_MAX && rows > 1 {
            writer.count_dropped(rows as u64);
            return None;
        }
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let request = Request {
            id: &tag.id,
            slice: tag.slice.as_deref(),
            at_ms: u64::try_from(now.as_millis()).unwrap_or(u64::MAX),
            rate_ppm: *rate_ppm,
        };
        let mut samples = self.recordable.samples(keys, request, inputs);
        if samples.is_empty() {
            return None;
        }
        for sample in &mut samples {
            let identifier = tag.persons.of(sample.row.into());
            sample.person = identifier.and_then(|identifier| person_key.person(identifier));
        }
        writer.samples(&self.model, &samples);
        let sampled: Vec<_> = samples.iter().map(|sample| (sample.row, sample.id)).collect();
        Some(Box::new(move |outputs| self.respond(&sampled, outputs)))
    }
}

impl ModelRecorder {
    fn respond(&self, sampled: &[(u16, ServedId)], outputs: &[Tensor]) {
        let mut responses = self.recordable.responses(sampled, outputs);
        if let Some(labels) = &self.labels {
            for response in responses
                .iter_mut()
                .filter(|response| !labels.names().contains(&response.answer))
            {
                if let Some(label) = labels
                    .named(&response.answer)
                    .ok()
                    .and_then(|at| labels.names().get(at))
                {
                    response.answer.clone_from(label);
                }
            }
        }
        self.recording.writer.responses(&responses);
    }
}
