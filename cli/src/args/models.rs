//! `model`: the commands about package folders and releases.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use fieldmark_api::releases::Sort;
use fieldmark_node_data::Range;
use fieldmark_package::{Allowance, Bytes, ComputeDevice};

use super::{IsolationArg, serve, serving};

#[derive(Debug, Args)]
pub(crate) struct Model {
    #[command(subcommand)]
    pub(crate) action: ModelAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ModelAction {
    /// Create a model package from a Hugging Face, Ollama, ONNX, PyTorch, GGUF or Python model
    #[command(
        name = "import",
        after_help = "Examples:\n  fieldmark import --from hf:sentence-transformers/all-MiniLM-L6-v2\n  fieldmark import --from ollama:qwen3:8b\n  fieldmark import --from model.pt2\n  fieldmark import --from model.onnx models/digits\n  fieldmark import --from my-model/"
    )]
    Import(Import),
    /// Validate and hash a package, and run it once on its sample input
    #[command(name = "check", after_help = "Example:\n  fieldmark check models/digits-cnn")]
    Check(Check),
    /// Publish a model or a package as a release
    ///
    /// A model that is not a package is first imported into ./MODEL_NAME, also with --dry-run. For more import options, use `import`.
    ///
    /// A release can never be changed. Warnings are printed before it is signed, and a terminal waits 5 seconds for Ctrl-C.
    #[command(
        after_help = "Examples:\n  fieldmark publish models/digits-cnn --dry-run\n  fieldmark publish models/digits-cnn\n  fieldmark publish model.joblib --license apache-2.0\n  fieldmark publish hf:sentence-transformers/all-MiniLM-L6-v2"
    )]
    Publish(Publish),
    /// Search for models by words, or rank those that fit your data
    ///
    /// A LIST is separated by commas and matches any of its values. Field results come from committees that you trust; scores of
    /// different leaderboards are not comparable.
    #[command(
        after_help = "Examples:\n  fieldmark search --dataset customers.csv\n  fieldmark search handwritten digits\n  fieldmark search --task text-classification --license apache-2.0,mit --fits --sort field"
    )]
    Search(Box<Search>),
    /// Show a release with its card and field results, a vendor, or a task
    #[command(
        after_help = "Examples:\n  fieldmark show digits-cnn@1.0.0\n  fieldmark show --vendor ada\n  fieldmark show --task text-classification"
    )]
    Show(Show),
    /// Download a release
    ///
    /// From then on, the model's name refers to this release on this machine.
    #[command(
        after_help = "Examples:\n  fieldmark pull digits-cnn\n  fieldmark pull digits-cnn --out my-digits"
    )]
    Pull(Pull),
    /// List local releases and their disk usage
    #[command(after_help = "Example:\n  fieldmark list")]
    List,
    /// Remove local releases, and any of their files that nothing else uses
    #[command(after_help = "Example:\n  fieldmark rm digits-cnn@1.0.0 digits-mlp")]
    Rm(Remove),
    /// Mark one of your releases as withdrawn; leaderboards keep its results
    #[command(
        after_help = "Example:\n  fieldmark withdraw digits-cnn@1.0.0 --reason 'reads barred sevens as ones'"
    )]
    Withdraw(Withdraw),
    /// Run a package or release on one input, in a dedicated runner process
    ///
    /// The release is downloaded if necessary.
    #[command(
        after_help = "Examples:\n  fieldmark run models/digits-cnn --input images.npy\n  fieldmark run models/digits-cnn --input digit.png --range 0..16\n  fieldmark run digits-cnn --memory 4GiB"
    )]
    Run(RunPackage),
    /// Get a prediction for one input from a release or package
    ///
    /// The release is downloaded if necessary.
    #[command(
        after_help = "Examples:\n  fieldmark infer digits-cnn\n  fieldmark infer digits-cnn --input image.json\n  fieldmark infer models/digits-cnn --input images.npy\n  fieldmark infer qwen3-8b-q4 'Why is the sky blue?'"
    )]
    Infer(Infer),
    /// Serve models over REST and gRPC (Open Inference Protocol)
    ///
    /// Serves package directories and releases in the data directory. Needs no node.
    #[command(
        after_help = "Examples:\n  fieldmark serve ./digits-cnn\n  fieldmark serve ./digits-cnn digits-mlp@1.0.0 --batch-max 32 --replicas 2\n  fieldmark serve triage --feedback\n  fieldmark serve --upstream http://127.0.0.1:11434 --feedback\n  fieldmark serve ./digits-cnn --http 0.0.0.0:8000 --token \"$(cat token)\""
    )]
    Serve(Box<serve::Serve>),
    /// Benchmark a model's latency and throughput in the MLPerf Inference scenarios
    #[command(
        after_help = "Examples:\n  fieldmark bench ./digits-cnn --plot latency.svg\n  fieldmark bench digits-cnn --url http://127.0.0.1:8000 --scenario server --latency-ms 20"
    )]
    Bench(serving::Bench),
    /// Record a package's reference input and prediction distributions, for drift detection
    #[command(
        after_help = "Examples:\n  fieldmark reference ./digits-cnn --from ward-7.csv --epsilon 2\n  fieldmark reference ./digits-cnn --from digits.csv --public\n\n\
                      The reference is published with the package, so noise is added unless you pass --public. No privacy \
                      budget is charged, even if the file is a registered dataset. Each run costs --epsilon again, so add \
                      that to the data's privacy loss yourself."
    )]
    Reference(Box<serving::Reference>),
    /// Build smaller variants of a model, evaluate them, and save one as a package
    ///
    /// Each variant is compared with the original on your data. Needs no node.
    #[command(
        after_help = "Examples:\n  fieldmark model compress ./digits-cnn --dataset digits.csv\n  fieldmark model compress digits-cnn --dataset ward-7 --keep-within 0.5\n  fieldmark model compress ./resnet --dataset photos/ --method int8 \\\n    --calibrate-on imagenet/ --public"
    )]
    Compress(Box<super::compress::Compress>),
    /// Export a model as a web page for phones, or for an Android or iOS app
    ///
    /// Needs no node.
    #[command(after_help = super::export::HELP)]
    Export(Box<super::export::Export>),
}

#[derive(Debug, Args)]
pub(crate) struct Publish {
    /// Package directory, or a model to import: hf:OWNER/NAME, ollama:NAME, a model file or a model directory
    #[arg(value_name = "MODEL")]
    pub(crate) dir: PathBuf,
    /// Licence of a model to import, such as apache-2.0 [default: from the model file or card]
    #[arg(long, value_name = "NAME")]
    pub(crate) license: Option<String>,
    /// One line on what the model predicts, which the catalogue shows and searches [default: from the card]
    #[arg(long, value_name = "TEXT")]
    pub(crate) summary: Option<String>,
    /// Names of the classes 0, 1, … of a classifier that has none
    #[arg(long, value_name = "A,B,…", value_delimiter = ',')]
    pub(crate) labels: Vec<String>,
    /// Do not export a Hugging Face model to ONNX; run it with transformers
    #[arg(long)]
    pub(crate) no_onnx: bool,
    /// Interpreter that converts a model to import: a command on the PATH, or a path [default: python3]
    #[arg(long, value_name = "COMMAND", hide_short_help = true)]
    pub(crate) python: Option<PathBuf>,
    /// Write the next version and the parent into the manifest, if the model has changed [default for a model file]
    #[arg(long)]
    pub(crate) next_version: bool,
    /// Check and run the package and show what would be published, without signing anything
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Confirm that you may redistribute an imported model that is gated, private or not openly licensed
    #[arg(long)]
    pub(crate) confirm_redistribution: bool,
    /// Publish a model that stores training rows, has identifiers as categories, or may reveal private records
    #[arg(long)]
    pub(crate) allow_private_data: bool,
    /// Who may download the weights: public, request or feedback [default: as the previous version, or public]
    #[arg(long, value_name = "ACCESS")]
    pub(crate) access: Option<fieldmark_protocol::release::Access>,
    /// Identity whose nodes may also serve a restricted release; repeatable [default: as the previous version]
    #[arg(long = "mirror", value_name = "IDENTITY")]
    pub(crate) mirrors: Vec<String>,
    /// Do not keep the mirrors of the previous version
    #[arg(long, conflicts_with = "mirrors")]
    pub(crate) no_mirrors: bool,
}

/// `search -h` has no room for the data options.
fn in_search(option: clap::Arg) -> clap::Arg {
    let is_of_data = ["target", "person", "label", "text"].contains(&option.get_id().as_str());
    if is_of_data {
        option.hide_short_help(true)
    } else {
        option
    }
}

#[derive(Debug, Args)]
#[command(mut_args(in_search))]
pub(crate) struct Search {
    /// Search terms, matched against names, summaries, tags, vendors, columns, classes and model cards [default: list all releases]
    ///
    /// The first 256 columns and 256 classes of a release are searchable.
    #[arg(value_name = "TEXT")]
    pub(crate) terms: Vec<String>,
    /// Find the models that fit this file, directory, registered dataset or feedback:MODEL, and rank them on it
    ///
    /// The data stays on this machine. Candidates follow from its header, and are downloaded before any value is read. Models
    /// with more than 2,048 columns are not matched.
    #[arg(long, value_name = "NAME|PATH", conflicts_with = "sort")]
    pub(crate) dataset: Option<String>,
    /// Maximum number of models that are downloaded and scored
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = clap::value_parser!(u8).range(1..=16), hide_short_help = true)]
    pub(crate) top: u8,
    /// Download the models without asking
    #[arg(long, short, hide_short_help = true)]
    pub(crate) yes: bool,
    /// Show only releases with this tag
    #[arg(long)]
    pub(crate) tag: Option<String>,
    /// Tasks, such as text-classification
    #[arg(long, value_name = "LIST")]
    pub(crate) task: Vec<String>,
    /// Languages, such as en,de
    #[arg(long, value_name = "LIST")]
    pub(crate) language: Vec<String>,
    /// Licences, such as apache-2.0,mit
    #[arg(long, value_name = "LIST")]
    pub(crate) license: Vec<String>,
    /// Runtimes: torchscript, onnx, gguf, transformers or python
    #[arg(long, value_name = "LIST")]
    pub(crate) runtime: Vec<String>,
    /// Maximum size of a release's files, such as 500MB or 2GiB
    #[arg(long, value_name = "SIZE")]
    pub(crate) size_max: Option<String>,
    /// Access terms: public, request or feedback
    #[arg(long, value_name = "LIST")]
    pub(crate) access: Vec<String>,
    /// Vendors, by name or fingerprint
    #[arg(long = "vendor", value_name = "LIST")]
    pub(crate) author: Vec<String>,
    /// Show only releases that fit this machine's memory and installed runtimes
    #[arg(long)]
    pub(crate) fits: bool,
    /// Show and rank by leaderboards that anyone could have stuffed with made-up companies
    #[arg(long, hide_short_help = true)]
    pub(crate) include_unvetted: bool,
    /// Order of the results; field groups them by leaderboard
    #[arg(long, value_name = "ORDER", default_value = "relevance", value_parser = Sort::ALL.map(Sort::name))]
    pub(crate) sort: String,
    /// Maximum number of results
    #[arg(long, value_name = "N", default_value_t = 100)]
    pub(crate) limit: usize,
    /// Number of results to skip
    #[arg(long, value_name = "N", default_value_t = 0, hide_short_help = true)]
    pub(crate) offset: usize,
    #[command(flatten)]
    pub(crate) metrics: super::metrics::MetricArgs,
    #[command(flatten)]
    pub(crate) reading: super::datasets::Reading,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

#[derive(Debug, Args)]
pub(crate) struct Show {
    /// Release: name, name@version, vendor/name or ID prefix
    #[arg(value_name = "MODEL", required_unless_present_any = ["publisher", "task"])]
    pub(crate) reference: Option<String>,
    /// Show a vendor instead: its name, fingerprint or identity
    #[arg(long = "vendor", value_name = "VENDOR", conflicts_with_all = ["reference", "task"])]
    pub(crate) publisher: Option<String>,
    /// Show a task's leaderboards and open challenges instead; without a value, list the tasks
    #[arg(long, value_name = "TASK", num_args = 0..=1, default_missing_value = "", conflicts_with = "reference")]
    pub(crate) task: Option<String>,
    /// Include unvetted results and issues, which a node on a public network leaves out
    #[arg(long)]
    pub(crate) include_unvetted: bool,
    /// Also show scores by slice and window, versions, inputs, files and the model card
    #[arg(long)]
    pub(crate) verbose: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Infer {
    /// Release, or (without a node) hf:OWNER/NAME or the path of a package directory such as ./digits
    #[arg(value_name = "MODEL")]
    pub(crate) reference: String,
    /// Input for a text model; a language model's response is streamed
    #[arg(value_name = "TEXT", conflicts_with = "input")]
    pub(crate) text: Option<String>,
    /// Your id for the request, by which `feedback` takes its label
    #[arg(long)]
    pub(crate) id: Option<String>,
    /// The slice of the request, such as a site or a language
    #[arg(long)]
    pub(crate) slice: Option<String>,
    /// The person whom the request is about; only a keyed hash is stored
    #[arg(long, value_name = "ID")]
    pub(crate) person: Option<String>,
    /// JSON file with [id, slice, person] for each row, which is then a request of its own
    #[arg(long, value_name = "FILE", hide = true, requires = "input", conflicts_with_all = ["id", "slice", "person"])]
    pub(crate) row_ids: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) question: Question,
}

/// What a model is asked, and how it runs.
#[derive(Debug, Args)]
pub(crate) struct Question {
    /// Input file [default: the package's sample input]
    ///
    /// Accepts .json with arrays keyed by input name, .npy, .csv with one row per line, an image (.png, .jpg, .bmp, .webp),
    /// .wav, .flac or .mp3 for speech models or, for text models, a file with one text per line.
    #[arg(long, value_name = "FILE")]
    pub(crate) input: Option<PathBuf>,
    /// Scale image pixels to this range, such as 0..16 [default: 0..1, or 0..255 for integer inputs]
    #[arg(long, value_name = "LOW..HIGH", value_parser = range, allow_hyphen_values = true, requires = "input")]
    pub(crate) range: Option<Range>,
    /// Set language, threshold, prompt_name or aggregation_strategy, such as language=de
    #[arg(long, value_name = "NAME=VALUE", value_parser = parameter, hide_short_help = true)]
    pub(crate) parameter: Vec<(String, serde_json::Value)>,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

fn parameter(text: &str) -> Result<(String, serde_json::Value), &'static str> {
    let (name, value) = text
        .split_once('=')
        .ok_or("expected NAME=VALUE, such as language=de")?;
    Ok((
        name.to_owned(),
        value
            .parse()
            .map_or_else(|_| value.into(), serde_json::Value::Number),
    ))
}

/// With what a package is run.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Runtime options")]
pub(crate) struct RunnerArgs {
    /// Interpreter for Python models: a command on the PATH, or a path
    #[arg(
        long,
        value_name = "COMMAND",
        default_value = "python3",
        hide_short_help = true
    )]
    pub(crate) python: PathBuf,
    /// How models are sandboxed [default: $FIELDMARK_ISOLATION, or auto]
    #[arg(long, value_enum, hide_short_help = true)]
    pub(crate) isolation: Option<IsolationArg>,
    /// Memory limit per runner, such as 512MiB or 4GiB [default: 2GiB, or as much as a language model needs]
    #[arg(long, value_name = "SIZE", hide_short_help = true)]
    pub(crate) memory: Option<Bytes>,
    /// Intra-op threads [default: 1; one per core, up to 32, for a language model, a conversion, `evaluate` and `challenge join`]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=256), hide_short_help = true)]
    pub(crate) threads: Option<u32>,
    /// Compute device: auto, cpu, cuda:0, amd:0, intel:0, …
    ///
    /// The default is auto for `serve`, `evaluate` and `challenge join --trust-models`, and cpu otherwise.
    #[arg(long, value_name = "DEVICE")]
    pub(crate) device: Option<ComputeDevice>,
    /// GPU memory limit per runner, such as 4GiB [default: no limit]
    #[arg(long, value_name = "SIZE", hide_short_help = true)]
    pub(crate) gpu_memory: Option<Bytes>,
    /// Context size of a language model, shared by all concurrent requests [default: 8192, or its training context length]
    #[arg(long, value_name = "TOKENS", value_parser = clap::value_parser!(u32).range(1..=1 << 24), hide_short_help = true)]
    pub(crate) context: Option<u32>,
    /// Number of requests that a language model processes concurrently [default: 8]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64), hide_short_help = true)]
    pub(crate) slots: Option<u32>,
}

impl Default for RunnerArgs {
    fn default() -> Self {
        Self {
            python: "python3".into(),
            isolation: None,
            memory: None,
            threads: None,
            device: None,
            gpu_memory: None,
            context: None,
            slots: None,
        }
    }
}

impl RunnerArgs {
    /// Whether a node can run the models in place of the command, provided that `isolation::check_node` passes.
    pub(crate) fn is_default(&self) -> bool {
        self.device.is_none() && self.is_default_except_device()
    }

    /// The same, provided that `isolation::check_device` passes too.
    pub(crate) fn is_default_except_device(&self) -> bool {
        let limits = Allowance {
            device: None,
            ..self.allowance()
        };
        limits == Allowance::default()
            && matches!(
                self.isolation,
                None | Some(IsolationArg::Auto | IsolationArg::Full)
            )
            && self.python == Path::new("python3")
    }

    /// What a release may use, where these options say something.
    pub(crate) fn allowance(&self) -> Allowance {
        Allowance {
            memory: self.memory,
            context: self.context,
            slots: self.slots,
            threads: self.threads,
            device: self.device,
            gpu_memory: self.gpu_memory,
            ..Allowance::default()
        }
    }
}

#[derive(Debug, Default, Args)]
pub(crate) struct Import {
    /// hf:OWNER/NAME[@REVISION][:QUANT], ollama:NAME, a model file, or a model directory
    ///
    /// Files are TorchScript, ONNX or GGUF; scikit-learn (joblib, pickle, skops), XGBoost, LightGBM and torch.export (.pt2) files
    /// are converted to ONNX in the sandbox. A directory has a predict.py, was saved by MLflow, or was downloaded from a hub. hf: names use the
    /// Hugging Face cache, HF_TOKEN and HF_ENDPOINT; QUANT selects a GGUF file (default: Q4_K_M), or is `onnx`.
    #[arg(long, value_name = "MODEL")]
    pub(crate) from: PathBuf,
    /// Package directory to create [default: ./MODEL_NAME, or the directory with predict.py]
    pub(crate) dir: Option<PathBuf>,
    /// Table or JSON file that names the model's input columns
    ///
    /// A table must have the model's columns in order; ID and label columns are ignored. A .json file lists the column names
    /// and, for categorical columns, the categories encoded as 0, 1, …: [{"name": "region", "categories": ["north", "south"]}]
    ///
    /// A Parquet file also states each column's type, and so does "type" in a .json file: float32, float64, date, or
    /// datetime64[UNIT].
    #[arg(long, value_name = "FILE.csv")]
    pub(crate) columns_of: Option<PathBuf>,
    /// Licence, such as apache-2.0 [default: from the model file or card]
    #[arg(long, value_name = "NAME")]
    pub(crate) license: Option<String>,
    /// GGUF only: LoRA adapter to apply (repeatable)
    #[arg(long, value_name = "FILE.gguf")]
    pub(crate) lora: Vec<PathBuf>,
    /// Names of the classes 0, 1, … of a classifier, or the allowed responses of a language model
    #[arg(long, value_name = "A,B,…", value_delimiter = ',')]
    pub(crate) labels: Vec<String>,
    /// Positive class of a classifier, such as fraud
    #[arg(long, value_name = "CLASS")]
    pub(crate) positive: Option<String>,
    /// Probability from which the positive class is predicted [default: the model's own rule]
    #[arg(long, value_name = "P")]
    pub(crate) threshold: Option<fieldmark_protocol::release::Threshold>,
    /// Language models: instruction that precedes each plain-text input
    #[arg(long, value_name = "TEXT")]
    pub(crate) instruction: Option<String>,
    /// The model takes two texts, as a reranker does [default: detected]
    #[arg(long)]
    pub(crate) text_pair: bool,
    /// Text before each query of an embedding model [default: its own]
    #[arg(long, value_name = "TEXT", hide_short_help = true)]
    pub(crate) query_prompt: Option<String>,
    /// Text before each document of an embedding model [default: its own]
    #[arg(long, value_name = "TEXT", hide_short_help = true)]
    pub(crate) document_prompt: Option<String>,
    /// Do not export a Hugging Face model to ONNX; run it with transformers
    #[arg(long)]
    pub(crate) no_onnx: bool,
    /// Only read the model file; do not run it to infer shapes
    #[arg(long)]
    pub(crate) no_run: bool,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

#[derive(Debug, Args)]
pub(crate) struct Check {
    /// Package directory with fieldmark.toml, README.md and the model files
    pub(crate) dir: PathBuf,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

#[derive(Debug, Args)]
pub(crate) struct Pull {
    /// Release: name (its vendor's latest release), name@version, vendor/name or ID prefix
    #[arg(value_name = "MODEL")]
    pub(crate) reference: String,
    /// Also copy the files to this directory, as an editable package
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Remove {
    /// Releases to remove, as shown by `fieldmark list`
    #[arg(required = true, value_name = "MODEL")]
    pub(crate) references: Vec<String>,
    /// Remove a release even if it is loaded or entered in an open challenge
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Withdraw {
    /// One of your releases
    #[arg(value_name = "MODEL")]
    pub(crate) reference: String,
    /// Reason for the withdrawal (public)
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
}

#[derive(Debug, Args)]
pub(crate) struct RunPackage {
    /// Package directory, release or hf:OWNER/NAME
    #[arg(value_name = "MODEL")]
    pub(crate) package: PathBuf,
    #[command(flatten)]
    pub(crate) question: Question,
}

/// Parses `0..16`.
pub(crate) fn range(text: &str) -> Result<Range, String> {
    let ends = text.split_once("..").and_then(|(low, high)| {
        let (low, high): (f32, f32) = (low.parse().ok()?, high.parse().ok()?);
        (low < high && low.is_finite() && high.is_finite()).then_some(Range { low, high })
    });
    ends.ok_or_else(|| "expected LOW..HIGH, such as 0..16".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_have_two_ends_in_order() {
        let (low, high) = (-1.0, 16.0);
        assert_eq!(range("-1..16"), Ok(Range { low, high }));
        for wrong in ["3", "5..1", "a..b", "0..inf"] {
            assert!(range(wrong).is_err(), "{wrong}");
        }
    }
}
