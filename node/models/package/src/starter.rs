//! `import`: a package folder started from an artifact.
//!
//! What the artifact and the files beside it say is written into `fieldmark.toml`; what they do not say is found by
//! running it once in isolation ([`crate::guess`]) or left as -1 under a comment that says what to fill in. Nothing that exists is
//! overwritten; files that are there already are checked instead (`destination.rs`).

mod beside;
mod columns;
mod converted;
mod describe;
mod destination;
mod exported;
mod files;
mod generator;
mod language;
mod mlflow;
mod omitted;
mod picture;
mod retrieval;
mod sentences;
mod text;
mod tokens;
mod transformers;

use std::fs;
use std::path::{Path, PathBuf};

use fieldmark_protocol::card::{Card, UNSTATED};
use fieldmark_protocol::manifest::{
    CARD_FILE, Input, Language, MANIFEST_BYTES_MAX, MANIFEST_FILE, Manifest, Mlflow, Output, Retrieval,
    Tokenizer,
};
use fieldmark_protocol::release::{TensorSpec, Threshold};
use fieldmark_protocol::runtime::{PYTHON_ENTRY, Runtime};
use fieldmark_supervisor::{Limits, Runner, RunnerSpec, SupervisorConfig};

pub use exported::NOT_EXPORTED;
pub use files::fit as model_name;
pub use generator::is_text_generator;
pub use omitted::other_files;
pub use text::with_task;

use beside::Beside;
use files::{Artifact, Placed};

use crate::inspect::{self, Conversion, Finding, Folder, Slot};
use crate::sample::Known;
use crate::saved::SavedModel;
use crate::{PackageError, RunnerBuilder, guess};

/// Name of the sample file that is written.
const SAMPLE_FILE: &str = "sample.json";

/// What a package is started from.
#[derive(Debug, Clone, Default)]
pub struct Start {
    /// A model's file, or a folder with `predict.py`, or one as downloaded from a hub.
    pub from: PathBuf,
    /// The folder to start. Default: one of the model's name here; for a folder with `predict.py`, itself.
    pub into: Option<PathBuf>,
    /// A table whose columns are those that the model takes.
    pub columns_of: Option<PathBuf>,
    /// The types in which a converted model will get its columns, by name. An MLflow signature takes precedence.
    pub dtypes: std::collections::BTreeMap<String, &'static str>,
    /// The licence for the card, in place of what the artifact says.
    pub license: Option<String>,
    /// Of a GGUF model: `LoRA` adapters that are applied to it.
    pub adapters: Vec<PathBuf>,
    /// Of a language model: the answers that it may give, which make it a classifier. Of a converted model: the names of its
    /// classes 0, 1, …
    pub labels: Vec<String>,
    /// The positive class.
    pub positive: Option<String>,
    /// The probability from which it is predicted.
    pub threshold: Option<Threshold>,
    /// Of a language model: what it is told before each text.
    pub instruction: Option<String>,
    /// Whether a text model takes pairs, even if its files do not show that.
    pub text_pair: bool,
    /// Of an embedding model: what precedes a query, instead of its own prompt.
    pub query_prompt: Option<String>,
    /// The same for a document.
    pub document_prompt: Option<String>,
    /// The interpreter whose timm provides ImageNet's class names. Default: `python3`.
    pub python: Option<PathBuf>,
    /// Converts saved scikit-learn, XGBoost, LightGBM and `.pt2` models, which are refused without it.
    pub converter: Option<RunnerBuilder>,
    /// Whether the converter also exports Hugging Face text encoders and image classifiers to ONNX, where it can.
    pub exports_onnx: bool,
    /// Whether the package is published without a review, so that its directory may hold nothing but the model and its card.
    pub is_unreviewed: bool,
}

/// A package folder that was started.
#[derive(Debug, Clone)]
pub struct Started {
    pub folder: PathBuf,
    /// Files that were written.
    pub written: Vec<&'static str>,
    /// What the author has to fill in or to check.
    pub open: Vec<String>,
    /// What the artifact said about itself.
    pub facts: Vec<String>,
    /// What was taken from files beside it.
    pub notes: Vec<String>,
    /// The Hugging Face task that its configuration shows.
    pub task: Option<&'static str>,
}

/// What is known of a model by the time its manifest is written.
#[derive(Debug, Clone, Default)]
struct Draft {
    name: String,
    runtime: Runtime,
    entry: String,
    inputs: Vec<Input>,
    outputs: Vec<Output>,
    /// Outputs of operators whose numbers may be of any size.
    linear: Vec<String>,
    /// Outputs that are predicted values unless the model has labels.
    regressions: Vec<String>,
    /// Inputs whose pixels go up to 255.
    bytes: Vec<String>,
    labels: Vec<String>,
    positive: Option<String>,
    threshold: Option<Threshold>,
    tokenizer: Option<Tokenizer>,
    language: Option<Language>,
    retrieval: Retrieval,
    mlflow: Mlflow,
    task: Option<&'static str>,
    /// The licence that was asked for.
    license: Option<String>,
    /// The card, where the artifact says enough for a whole one.
    card: Option<String>,
    /// Whether every input is known well enough for a sample.
    sampled: bool,
    /// The sample, if zeros or the default text would not do.
    sample: Option<String>,
    open: Vec<String>,
    facts: Vec<String>,
    notes: Vec<String>,
    /// What columns of inputs may hold.
    known: Known,
    /// More files that go into the package, with their names there.
    files: Vec<(PathBuf, String)>,
    conversion: Option<Conversion>,
}

/// Starts a package from an artifact. Without `config` nothing is run.
///
/// # Errors
/// [`PackageError`] naming the file: a format that is not known, a pickle, a manifest that is there already.
pub async fn start(start: &Start, config: Option<&SupervisorConfig>) -> Result<Started, PackageError> {
    let mut artifact = Artifact::find(&start.from)?;
    let gguf = language::find(&artifact)?;
    // An MLflow directory may already have an ONNX file.
    let has_graph = matches!(artifact, Artifact::File { within: Some(_), .. });
    let saved = SavedModel::find(&start.from).filter(|_| !has_graph);
    start.check(gguf.is_some())?;
    if let (Some(model), Some(builder)) = (&saved, &start.converter) {
        start.into.as_deref().map_or(Ok(()), refuse_started)?;
        artifact = Box::pin(converted::artifact(start, model, builder)).await?;
    }
    if let Some(path) = gguf {
        return language::start(start, &path);
    }
    transformers::refuse_adapter(&artifact)?;
    if let Some(download) = transformers::find(&artifact) {
        return Box::pin(transformers::start(start, &download)).await;
    }
    let folder = start.into.clone().unwrap_or_else(|| artifact.folder());
    refuse_started(&folder)?;
    check_card(&folder, start.license.as_deref())?;
    let (mut draft, placed) = match &artifact {
        Artifact::Folder(from) => {
            let found = Folder::read(from)?.finding;
            let draft = unseen(PYTHON_ENTRY.to_owned(), found, None);
            (described(draft, start, Beside::read(&[])?)?, None)
        }
        Artifact::File { path, .. } => {
            let (mut found, mut mend) = inspect::look(path)?;
            let beside = Beside::read(&converted::folders(start, saved.as_ref(), path))?;
            if describe::takes_texts(&found.inputs, &beside) {
                mend.pool(&mut found, beside.vector.as_ref());
            }
            let placed = Placed::new(path, &folder, &mend)?;
            let mut draft = from_file(&placed, (found, beside), config, start).await?;
            draft.facts.extend(mend.facts());
            draft.notes.extend(artifact.helps());
            draft.notes.extend(omitted::beside_graph(path, &draft));
            (draft, Some(placed))
        }
    };
    draft.name = match &start.into {
        Some(into) => files::name_of_folder(into),
        None => artifact.name(),
    };
    draft.take_text_options(start, &artifact)?;
    draft.license.clone_from(&start.license);
    let copies = artifact.files(&draft)?;
    let all: Vec<_> = copies
        .iter()
        .cloned()
        .chain(placed.as_ref().map(Placed::file))
        .collect();
    draft
        .notes
        .extend(destination::check(start, &folder, &draft.runtime, &all)?);
    if let Some(placed) = placed {
        draft.notes.extend(placed.keep()?);
    }
    for (source, name) in &copies {
        files::copy(source, &folder.join(name))?;
    }
    finish(start, &artifact, folder, draft)
}

impl Start {
    fn check(&self, is_gguf: bool) -> Result<(), PackageError> {
        let is_language = !self.adapters.is_empty() || self.instruction.is_some();
        let says_nothing = |name: &str| ["", "other", UNSTATED].contains(&name.trim());
        let detail =
            if is_language && !is_gguf && !(self.adapters.is_empty() && is_text_generator(&self.from)) {
                "--lora applies only to GGUF files, and --instruction also to text generators".to_owned()
            } else if self.license.as_deref().is_some_and(says_nothing) {
                "--license expects a licence name, such as apache-2.0, mit or a custom one".to_owned()
            } else {
                return Ok(());
            };
        let path = self.from.clone();
        Err(PackageError::File { path, detail })
    }
}

impl Draft {
    /// Refuses a manifest that no command would read, and names its longest list.
    fn check_size(&self) -> Result<(), String> {
        let bytes = text::manifest(self, true).len();
        if bytes <= MANIFEST_BYTES_MAX {
            return Ok(());
        }
        let columns = self
            .inputs
            .iter()
            .map(|input| (format!("columns of input '{}'", input.name), &input.columns));
        let categories = self.inputs.iter().flat_map(|input| &input.categories);
        let categories = categories.map(|(column, list)| (format!("categories of column '{column}'"), list));
        let lists = columns
            .chain(categories)
            .chain([("classes".to_owned(), &self.labels)]);
        let longest = lists.max_by_key(|(_, list)| list.iter().map(|name| name.len() + 4).sum::<usize>());
        let (what, count) = longest.map_or_else(Default::default, |(what, list)| (what, list.len()));
        Err(format!(
            "its {MANIFEST_FILE} would have {bytes} bytes, but the limit is {MANIFEST_BYTES_MAX}; its longest list has the {count} \
             {what}, so train the model with fewer of those, or with shorter names"
        ))
    }

    /// Takes the positive class and the threshold that the author asks for.
    fn take_decision(&mut self, start: &Start) -> Result<(), String> {
        if start.positive.is_none() && start.threshold.is_none() {
            return Ok(());
        }
        if self.labels.is_empty() {
            return Err(format!(
                "the model declares no labels; omit --positive and --threshold, and set labels, positive and threshold in {MANIFEST_FILE}"
            ));
        }
        let positive = start.positive.clone().or_else(|| self.positive.clone());
        if self.threshold.is_some() && start.threshold.is_none() && positive != self.positive {
            return Err("the model has a threshold for another class; also pass --threshold".to_owned());
        }
        (self.positive, self.threshold) = (positive, start.threshold.or(self.threshold));
        if start.threshold.is_some() {
            self.notes.push(
                "threshold: applies to predicted classes; the raw outputs of a served model are unchanged"
                    .to_owned(),
            );
        }
        Manifest::parse(&text::manifest(self, false))
            .map(drop)
            .map_err(|error| error.to_string())
    }
}

fn refuse_started(folder: &Path) -> Result<(), PackageError> {
    let path = folder.join(MANIFEST_FILE);
    match path.exists() {
        true => Err(PackageError::Exists { path }),
        false => Ok(()),
    }
}

/// A card that is in the folder already stays, so it has to be in order and to state the licence that is asked for.
fn check_card(folder: &Path, license: Option<&str>) -> Result<(), PackageError> {
    let path = folder.join(CARD_FILE);
    if !path.exists() {
        return Ok(());
    }
    match (Card::parse(&crate::files::read_text(&path)?), license) {
        (Err(source), _) => Err(PackageError::Card { path, source }),
        (Ok(card), Some(asked)) if card.license != asked => {
            let stated = card.license;
            let detail = format!(
                "the card already declares the licence '{stated}' and will not be overwritten; edit the card, or omit --license"
            );
            Err(PackageError::File { path, detail })
        }
        _ => Ok(()),
    }
}

/// Writes manifest, card and sample, as far as they are not there.
fn finish(
    start: &Start,
    artifact: &Artifact,
    folder: PathBuf,
    mut draft: Draft,
) -> Result<Started, PackageError> {
    let checked = draft.check_size().and_then(|()| draft.take_decision(start));
    checked.map_err(|detail| PackageError::File {
        path: start.from.clone(),
        detail,
    })?;
    let mut written = Vec::new();
    let mut open = draft.open.clone();
    let card = folder.join(CARD_FILE);
    let downloaded = artifact.card().filter(|_| draft.license.is_none());
    if card.exists() || downloaded.is_some() {
        open.retain(|line| !line.starts_with(CARD_FILE));
    }
    draft
        .notes
        .extend(omitted::card(artifact, &folder, draft.task, downloaded.is_some()));
    if !card.exists() {
        let text = downloaded.or_else(|| draft.card.clone()).unwrap_or_else(|| {
            let license = if draft.license.is_none() {
                "the licence, and "
            } else {
                ""
            };
            open.push(format!("{CARD_FILE}: {license}the model's intended use"));
            text::card(&draft)
        });
        let text = draft.task.and_then(|task| with_task(&text, task)).unwrap_or(text);
        write(&card, &text, CARD_FILE, &mut written)?;
    }
    if let Some(sample) = draft.sample.clone().or_else(|| text::sample(&draft))
        && !folder.join(SAMPLE_FILE).exists()
    {
        write(&folder.join(SAMPLE_FILE), &sample, SAMPLE_FILE, &mut written)?;
    }
    let with_sample = folder.join(SAMPLE_FILE).exists();
    let mut manifest = crate::refitted::inherit(text::manifest(&draft, with_sample), &start.from);
    // The graph that was found in a directory may be a copy or a link.
    if let Artifact::File { path, within } = artifact
        && within.is_some()
    {
        manifest = manifest.and_then(|own| crate::refitted::inherit(own, path));
    }
    let manifest = manifest.map_err(PackageError::manifest(&folder))?;
    write(
        &folder.join(MANIFEST_FILE),
        &manifest,
        MANIFEST_FILE,
        &mut written,
    )?;
    Ok(Started {
        folder,
        written,
        open,
        facts: draft.facts,
        notes: draft.notes,
        task: draft.task,
    })
}

async fn from_file(
    placed: &Placed,
    (mut found, beside): (Finding, Beside),
    config: Option<&SupervisorConfig>,
    start: &Start,
) -> Result<Draft, PackageError> {
    describe::fix_sizes(&mut found.inputs, &beside);
    let entry = placed.name().to_owned();
    let draft = match config {
        _ if found.runtime == Runtime::TorchScript && describe::takes_texts(&found.inputs, &beside) => {
            Box::pin(tokens::draft(entry, placed.path(), (found, &beside), config)).await
        }
        None => unseen(entry, found, None),
        Some(config) => ran(entry, placed.path(), found, config).await,
    };
    described(draft, start, beside)
}

/// The draft with what lies beside the artifact.
fn described(mut draft: Draft, start: &Start, mut beside: Beside) -> Result<Draft, PackageError> {
    beside.compares_two |= start.text_pair;
    draft.task = beside.task;
    let refused = |detail| PackageError::File {
        path: start.from.clone(),
        detail,
    };
    draft.label_program(&start.labels).map_err(refused)?;
    let table = start.columns_of.as_deref();
    let columns = table.map(columns::in_table).transpose()?.unwrap_or_default();
    let flavor = beside.returned;
    let described = draft.describe(beside, &columns);
    described.map_err(|detail| PackageError::Text {
        path: table.unwrap_or(&start.from).to_owned(),
        detail,
    })?;
    draft.name_classes(&start.labels).map_err(refused)?;
    draft.take_mlflow(flavor);
    draft.task = draft.task.or(draft.converted_task());
    Ok(draft)
}

/// A draft of what a run in isolation showed.
async fn ran(entry: String, artifact: &Path, found: Finding, config: &SupervisorConfig) -> Draft {
    let limits = Limits {
        request_timeout: guess::ANSWER_MAX,
        ..config.limits.clone()
    };
    let spec = spec(&found, artifact).limits(limits);
    let runner = match Runner::start(config, spec).await {
        Ok(runner) => runner,
        Err(error) => {
            let trouble = format!("the model failed to load: {error}");
            return unseen(entry, found, Some(trouble));
        }
    };
    let seen = guess::see(&runner, &found.inputs, &found.outputs).await;
    runner.shutdown().await;
    match seen {
        Ok(seen) => {
            let open = guessed(&found.inputs, &seen.inputs);
            let outputs = stated(&found.outputs, seen.outputs);
            Draft {
                sampled: true,
                ..drafted(entry, found, seen.inputs, outputs, open)
            }
        }
        Err(words) => {
            let trouble = format!("a test run with guessed inputs failed: {words}");
            unseen(entry, found, Some(trouble))
        }
    }
}

/// A draft with these inputs and outputs.
fn drafted(
    entry: String,
    found: Finding,
    inputs: Vec<TensorSpec>,
    outputs: Vec<TensorSpec>,
    open: Vec<String>,
) -> Draft {
    let slot = |name: &str| found.outputs.iter().find(|slot| slot.name == name);
    let output = |spec: TensorSpec| Output {
        role: slot(&spec.name).and_then(|slot| slot.role),
        name: spec.name,
        datatype: spec.datatype,
        shape: spec.shape,
    };
    let named = |is_wanted: fn(&Slot) -> bool| {
        let wanted = found.outputs.iter().filter(|slot| is_wanted(slot));
        Vec::from_iter(wanted.map(|slot| slot.name.clone()))
    };
    let linear = named(|slot| slot.is_linear);
    // Fieldmark's own converters state the roles themselves.
    let mut regressions = named(|slot| slot.is_regression);
    regressions.retain(|_| found.conversion.is_none());
    Draft {
        runtime: found.runtime,
        entry,
        inputs: inputs
            .into_iter()
            .map(|spec| describe::input(spec.name, spec.datatype, spec.shape))
            .collect(),
        outputs: outputs.into_iter().map(output).collect(),
        linear,
        regressions,
        bytes: found
            .inputs
            .iter()
            .filter(|slot| slot.takes_bytes)
            .map(|slot| slot.name.clone())
            .collect(),
        labels: found.labels,
        known: found
            .inputs
            .into_iter()
            .map(|slot| (slot.name, slot.known))
            .collect(),
        open,
        facts: found.facts,
        conversion: found.conversion,
        ..Draft::default()
    }
}

fn spec(found: &Finding, artifact: &Path) -> RunnerSpec {
    let spec = RunnerSpec::new("the model", found.runtime.clone(), artifact);
    let names = |slots: &[Slot]| slots.iter().map(|slot| slot.name.clone()).collect::<Vec<_>>();
    spec.inputs(names(&found.inputs)).outputs(names(&found.outputs))
}

/// What ran and may still not be what the author means.
fn guessed(slots: &[Slot], seen: &[TensorSpec]) -> Vec<String> {
    let guessed = slots.iter().zip(seen).filter(|(slot, _)| slot.shape.is_none());
    let one = |(_, seen): (&Slot, &TensorSpec)| {
        let TensorSpec {
            name,
            datatype,
            shape,
        } = seen;
        format!(
            "{MANIFEST_FILE}: input '{name}' was guessed to be {datatype} {shape:?}, and the model ran with it; check that \
             this is correct"
        )
    };
    guessed.map(one).collect()
}

/// What the artifact states goes before what was seen.
fn stated(slots: &[Slot], seen: Vec<TensorSpec>) -> Vec<TensorSpec> {
    let one = |spec: TensorSpec| match slots.iter().find(|slot| slot.name == spec.name) {
        Some(slot) => TensorSpec {
            name: spec.name,
            datatype: slot.datatype.clone().unwrap_or(spec.datatype),
            shape: slot.shape.clone().unwrap_or(spec.shape),
        },
        None => spec,
    };
    seen.into_iter().map(one).collect()
}

/// A draft of what was read alone, with what is missing and why it could not be tried.
fn unseen(entry: String, found: Finding, trouble: Option<String>) -> Draft {
    let mut open = Vec::new();
    let mut known = |what: &str, slots: &[Slot]| -> Vec<TensorSpec> {
        if slots.is_empty() {
            open.push(format!(
                "{MANIFEST_FILE}: the {what}s, which could not be read from the artifact"
            ));
        }
        let one = |slot: &Slot| {
            if slot.datatype.is_none() || slot.shape.is_none() {
                open.push(format!(
                    "{MANIFEST_FILE}: datatype and shape of {what} '{}'",
                    slot.name
                ));
            }
            TensorSpec {
                name: slot.name.clone(),
                datatype: slot.datatype.clone().unwrap_or_else(|| "FP32".to_owned()),
                shape: slot.shape.clone().unwrap_or_else(|| vec![-1]),
            }
        };
        slots.iter().map(one).collect()
    };
    let (inputs, outputs) = (known("input", &found.inputs), known("output", &found.outputs));
    let known = |slot: &Slot| slot.datatype.is_some() && slot.shape.is_some();
    let sampled = !found.inputs.is_empty() && found.inputs.iter().all(known);
    open.extend(trouble);
    Draft {
        sampled,
        ..drafted(entry, found, inputs, outputs, open)
    }
}

fn write(
    path: &Path,
    content: &str,
    name: &'static str,
    written: &mut Vec<&'static str>,
) -> Result<(), PackageError> {
    fs::write(path, content).map_err(PackageError::write(path))?;
    written.push(name);
    Ok(())
}

#[cfg(test)]
mod tests;
