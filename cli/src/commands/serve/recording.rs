//! `serve --feedback`: samples and responses go to the spool, and labels to the node, or to the spool while it is stopped or busy.
//! With `--feedback-to`, all of them go to the spool, which is forwarded.

mod chat;
mod destination;
mod forward;

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use anyhow::Context as _;
use fieldmark_node::home::{Endpoint, Home};
use fieldmark_node::http::intake;
use fieldmark_node::services::traffic::log::{self, LogOutcome};
use fieldmark_node::services::traffic::{Recordable, Request, import};
use fieldmark_node_data::{Mapping, PersonKey};
use fieldmark_prompts::Labels;
use fieldmark_protocol::ServedId;
use fieldmark_results::traffic::{Feedback, FeedbackOutcome, ROWS_MAX};
use fieldmark_serving::{
    Failure as Refused, FeedbackStore, Kind, Recorder, RecordingCounts, Repository, Respond, RespondChat,
    Tag, Tensor,
};
use fieldmark_spool::{BYTES_MAX, Ids, Keys, Limits, QUEUE_BYTES_MAX, Spool, Writer};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::args::Global;
use crate::args::datasets::MappingArgs;
use crate::args::serve::Serve;
use crate::client::Client;
use crate::text;
use destination::{Destination, Setup};

/// How long labels wait for the node before they are queued.
const NODE_WAIT: Duration = Duration::from_secs(5);
/// After such a wait, labels are queued at once for this long.
const BUSY_PAUSE: Duration = Duration::from_secs(5);
/// When labels that could not be queued are worth another try.
const RETRY_AFTER: Duration = Duration::from_secs(30);
const DAY_MS: u64 = 86_400_000;
const IMPORT_HINT: &str = "\n\nAdd labels that arrive later, by request id, with:\n  \
                           fieldmark feedback import FILE --id ID_COLUMN --label LABEL_COLUMN";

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
    destination: Destination,
    mapping: Mapping,
    chats: chat::Options,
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
    #[serde(flatten)]
    storage: Storage,
    spool_bytes_max: u64,
    recorded: Vec<String>,
    /// Every model is recorded; the field remains for scripts.
    not_recorded: [String; 0],
    /// Whether the upstream server's models are recorded too.
    upstream: bool,
    /// Absent if no model takes chats.
    #[serde(skip_serializing_if = "Option::is_none")]
    chats: Option<chat::Options>,
    #[serde(skip_serializing_if = "Mapping::is_empty")]
    mapping: Mapping,
}

/// The node that stores the records.
#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Storage {
    Local {
        days: u64,
        bytes_max: u64,
        node_running: bool,
    },
    Remote {
        forwarded_to: String,
    },
}

impl Recording {
    /// Starts to write to the spool, and with `--feedback-to` to forward it.
    pub(super) fn start(global: &Global, args: &Serve) -> anyhow::Result<Arc<Self>> {
        let mapping = MappingArgs {
            label_map: args.label_map.clone(),
            column: Vec::new(),
        }
        .parse()?;
        let setup = match &args.feedback_to {
            Some(url) => Setup::remote(global, args, url)?,
            None => Setup::local(global, args)?,
        };
        let (data, mut limits) = (setup.directory, Limits::default());
        if let Destination::Local(keeping) = &setup.destination {
            limits.age = Duration::from_millis(keeping.age_ms_max);
        }
        let spool = Spool::new(&data);
        let writer = Writer::start(&data, limits);
        Ok(Arc::new(Self {
            writer: writer
                .with_context(|| format!("{}: cannot use this directory", spool.path().display()))?,
            keys: setup.keys,
            person_key: setup.person_key,
            ids: Ids::new().context("cannot get random bytes from the operating system")?,
            rate_ppm: setup.rate_ppm,
            destination: setup.destination,
            mapping,
            chats: chat::Options::of(args),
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
        let model = recordable.model();
        if let Some(warning) = crate::commands::contract::unnamed_classes(model, self.mapping.labels.values())
        {
            tracing::warn!("{warning}");
        }
        Arc::new(ModelRecorder {
            recording: Arc::clone(self),
            labels: (generates_text && !model.labels.is_empty()).then(|| Labels::new(model.labels.clone())),
            recordable: Arc::new(recordable),
        })
    }

    /// Writes what is still in memory. The writer logs its own errors.
    fn flush(&self) {
        let _ = self.writer.flush();
    }

    /// Writes and forwards what is left when the server stops.
    pub(super) fn finish(&self) {
        self.flush();
        if let Destination::Remote(forwarder) = &self.destination
            && !forwarder.drain()
        {
            tracing::warn!(
                "forwarding to {} is incomplete; keep {}, which the next server with this data directory sends",
                forwarder.url(),
                self.spool.path().display()
            );
        }
    }

    /// Describes the recording of the loaded models.
    pub(super) fn summary(&self, repository: &Repository, upstream: bool) -> anyhow::Result<Summary> {
        let (mut recorded, mut has_chats) = (Vec::new(), upstream);
        for listed in repository.index() {
            let (_, servable) = repository.describe(&listed.name, Some(&listed.version))?;
            recorded.push(servable.title());
            has_chats |= repository
                .lease(&listed.name, None)
                .is_ok_and(|lease| lease.model().is_language_model());
        }
        // A node that was killed leaves its address behind.
        let listens = |node: Endpoint| std::net::TcpStream::connect_timeout(&node.address, NODE_WAIT).is_ok();
        Ok(Summary {
            directory: self.data.display().to_string(),
            spool: self.spool.path().display().to_string(),
            rate: f64::from(self.rate_ppm) / 1e6,
            storage: match &self.destination {
                Destination::Local(keeping) => Storage::Local {
                    days: keeping.age_ms_max / DAY_MS,
                    bytes_max: keeping.bytes_max,
                    node_running: Endpoint::find(&self.data).is_ok_and(listens),
                },
                Destination::Remote(forwarder) => Storage::Remote {
                    forwarded_to: forwarder.url().to_owned(),
                },
            },
            spool_bytes_max: BYTES_MAX,
            recorded,
            not_recorded: [],
            upstream,
            chats: has_chats.then(|| self.chats.clone()),
            mapping: self.mapping.clone(),
        })
    }

    /// The local node's response, if it takes an upload in time. Otherwise it may still store it, but storing twice changes nothing.
    fn post<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Option<T> {
        let began = Instant::now();
        let outcome = self.client()?.post_once(path, body);
        if outcome.is_err() && began.elapsed() >= NODE_WAIT {
            self.node.lock().unwrap_or_else(PoisonError::into_inner).timed_out = Some(Instant::now());
        }
        outcome
            .inspect_err(|error| tracing::debug!(%error, path, "the node did not take an upload"))
            .ok()
    }

    /// Checks logged predictions as the local node would, and queues them for it.
    fn queue_log(&self, body: &[u8]) -> Result<Value, Refused> {
        let home = Home::open(&self.data).map_err(not_stored)?;
        let store = home.read_ledger().map_err(not_stored)?;
        let content = log::json::parse(&home, &store, body).map_err(intake::failure)?;
        self.spool.queue_content(&content).map_err(not_stored)?;
        Ok(json!({ "queued": content.recorded.samples.len() }))
    }

    /// A client for the node, unless it is remote, is stopped or has just been too slow.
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

fn not_stored(error: impl std::fmt::Display) -> Refused {
    Refused::unavailable(format!("cannot store the feedback: {error}"), RETRY_AFTER)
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
        items.retain(|item| item.label.is_some() || item.satisfaction.is_some() || item.withdraws_rating);
        // The node must find the requests that the labels are for.
        self.flush();
        let body = import::request_body(&items).map_err(not_stored)?;
        if let Some(outcome) = self.post("served/labels", &body) {
            return Ok(outcome);
        }
        self.spool.queue(&items).map_err(not_stored)?;
        Ok(FeedbackOutcome {
            queued: items.len() as u64,
            ..FeedbackOutcome::default()
        })
    }

    fn log(&self, body: &[u8]) -> Result<Value, Refused> {
        let (bytes, limit) = (body.len(), log::json::BYTES_MAX);
        if bytes > limit {
            let message = format!(
                "the request is {bytes} bytes, but the limit is {limit}; send fewer predictions per request"
            );
            return Err(Refused::new(Kind::TooLarge, message));
        }
        if let Destination::Remote(forwarder) = &self.destination {
            return forwarder.log::<LogOutcome>(body).map(|outcome| json!(outcome));
        }
        let json = str::from_utf8(body)
            .ok()
            .and_then(|text| RawValue::from_string(text.to_owned()).ok());
        let stored = json.and_then(|json| self.post("served/predictions", &json));
        stored.map_or_else(|| self.queue_log(body), Ok)
    }

    fn counts(&self) -> RecordingCounts {
        let counts = self.writer.counts();
        RecordingCounts {
            samples: counts.samples,
            dropped: counts.dropped,
            spool_bytes: counts.spool_bytes,
            forwarding: match &self.destination {
                Destination::Local(_) => None,
                Destination::Remote(forwarder) => Some(forwarder.counts()),
            },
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
        let [place, kept, node] = self.storage_text();
        let rows = [
            ("recording", format!("{sampled} to {}", models.join(", "))),
            (
                "stored",
                "input, prediction, request id, slice and time, with the labels and ratings that you send"
                    .to_owned(),
            ),
            (
                "chats",
                self.chats.as_ref().map_or("", chat::Options::describe).to_owned(),
            ),
            (
                "persons",
                "as keyed hashes only; name one with the header X-Fieldmark-Person".to_owned(),
            ),
            ("where", place),
            ("kept", kept),
            ("node", node),
            ("labels", self.mapping.describe().concat()),
        ];
        let hint = match self.storage {
            Storage::Local { .. } => IMPORT_HINT,
            Storage::Remote { .. } => "",
        };
        text::fields(&rows) + hint
    }

    /// Where records are stored, for how long, and what happens without the node.
    fn storage_text(&self) -> [String; 3] {
        let waiting = format!(
            "requests (up to {}) and labels wait in {}",
            text::bytes(self.spool_bytes_max),
            self.spool
        );
        match &self.storage {
            Storage::Remote { forwarded_to } => [
                format!("on the node at {forwarded_to}"),
                "as configured on that node".to_owned(),
                format!("{waiting} until it has stored them"),
            ],
            Storage::Local {
                days,
                bytes_max,
                node_running,
            } => [
                format!("{}, on this machine", self.directory),
                format!(
                    "for {}, up to {}; unlabelled requests are deleted first",
                    text::plural(usize::try_from(*days).unwrap_or(usize::MAX), "day"),
                    text::bytes(*bytes_max)
                ),
                match node_running {
                    true => "running".to_owned(),
                    false => format!("not running; {waiting} until you start it with `fieldmark node run`"),
                },
            ],
        }
    }
}

/// Records the requests to one model.
#[derive(Debug)]
struct ModelRecorder {
    recording: Arc<Recording>,
    recordable: Arc<Recordable>,
    /// The labels of a language model. On the OpenAI routes, nothing constrains its response to them.
    labels: Option<Labels>,
}

impl Recorder for ModelRecorder {
    fn record(self: Arc<Self>, tag: &Tag, inputs: &[Tensor]) -> Option<Respond> {
        let recordable = self.recordable.for_request(inputs);
        let sampled = self.sample(&recordable, tag, inputs, None)?;
        Some(Box::new(move |outputs| {
            self.respond(&recordable, &sampled, outputs)
        }))
    }

    fn record_chat(self: Arc<Self>, tag: &Tag, prompts: Tensor, body: &str) -> Option<RespondChat> {
        let sampled = self.sample(&self.recordable, tag, &[prompts], Some(body))?;
        Some(Box::new(move |messages| {
            self.respond(
                &self.recordable,
                &sampled,
                &[self.recording.chats.predictions(messages)],
            )
        }))
    }
}

impl ModelRecorder {
    /// Writes the sampled rows of a request, and returns their ids. `chat` is the body of a request to an OpenAI route.
    fn sample(
        &self,
        recordable: &Recordable,
        tag: &Tag,
        inputs: &[Tensor],
        chat: Option<&str>,
    ) -> Option<Vec<(u16, ServedId)>> {
        let Recording {
            keys,
            person_key,
            writer,
            rate_ppm,
            ..
        } = &*self.recording;
        // An input without a part for each row is copied into every sample.
        let rows = recordable.rows(inputs);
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
        let mut samples = recordable.samples(keys, request, inputs);
        if samples.is_empty() {
            return None;
        }
        for sample in &mut samples {
            let identifier = tag.persons.of(sample.row.into());
            sample.person = identifier.and_then(|identifier| person_key.person(identifier));
        }
        if let Some(body) = chat {
            self.recording.chats.attach(&mut samples, body);
        }
        writer.samples(recordable.shared_model(), &samples);
        Some(samples.iter().map(|sample| (sample.row, sample.id)).collect())
    }

    fn respond(&self, recordable: &Recordable, sampled: &[(u16, ServedId)], outputs: &[Tensor]) {
        let mut responses = recordable.responses(sampled, outputs);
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
