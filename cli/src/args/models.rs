//! `model`: the commands about package folders and releases.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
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
    /// Start a package folder from a model, by looking into it
    #[command(
        name = "import",
        alias = "init-model",
        after_help = "Examples:\n  fieldmark import --from model.pt\n  fieldmark import --from model.onnx models/digits\n  fieldmark import --from my-model/"
    )]
    Import(Import),
    /// Check a package folder, hash it, and run it once on its sample
    #[command(
        name = "check",
        alias = "pack",
        after_help = "Example:\n  fieldmark check models/digits-cnn"
    )]
    Check(Check),
    /// Publish a package folder as a release
    #[command(after_help = "Example:\n  fieldmark publish models/digits-cnn")]
    Publish(Package),
    /// Search the releases that this node knows
    #[command(after_help = "Example:\n  fieldmark search digits --tag image-classification")]
    Search(Search),
    /// Show a release
    #[command(after_help = "Example:\n  fieldmark show digits-cnn@1.0.0")]
    Show(Reference),
    /// Fetch a release; its name means it from then on
    #[command(
        after_help = "Examples:\n  fieldmark pull digits-cnn\n  fieldmark pull digits-cnn --out my-digits"
    )]
    Pull(Pull),
    /// List the releases that are here, and the room they take
    #[command(after_help = "Example:\n  fieldmark list")]
    List,
    /// Remove releases from this machine, with what nothing else needs
    #[command(after_help = "Example:\n  fieldmark rm digits-cnn@1.0.0 digits-mlp")]
    Rm(Remove),
    /// Say that a release of yours should not be used any more; leaderboards keep its rows
    #[command(
        after_help = "Example:\n  fieldmark withdraw digits-cnn@1.0.0 --reason 'reads barred sevens as ones'"
    )]
    Withdraw(Withdraw),
    /// Run a package folder or a release on one input, in a runner of its own; a release is fetched if need be
    #[command(
        after_help = "Examples:\n  fieldmark run models/digits-cnn --input images.npy\n  fieldmark run models/digits-cnn --input digit.png --range 0..16\n  fieldmark run digits-cnn --memory 4GiB"
    )]
    Run(RunPackage),
    /// Run a release, or a package folder, on one input; a release is fetched if need be
    #[command(
        after_help = "Examples:\n  fieldmark infer digits-cnn\n  fieldmark infer digits-cnn --input image.json\n  fieldmark infer models/digits-cnn --input images.npy\n  fieldmark infer qwen3-8b-q4 'Why is the sky blue?'"
    )]
    Infer(Infer),
    /// Serve models behind the Open Inference Protocol, from package folders or the data folder; needs no node
    #[command(
        after_help = "Examples:\n  fieldmark serve ./digits-cnn\n  fieldmark serve ./digits-cnn digits-mlp@1.0.0 --batch-max 32 --replicas 2\n  fieldmark serve ./digits-cnn --http 0.0.0.0:8000 --token \"$(cat token)\""
    )]
    Serve(serve::Serve),
    /// Measure how fast a model is here, in the scenarios of MLPerf Inference
    #[command(
        after_help = "Examples:\n  fieldmark bench ./digits-cnn --plot latency.svg\n  fieldmark bench digits-cnn --url http://127.0.0.1:8000 --scenario server --latency-ms 20"
    )]
    Bench(serving::Bench),
    /// Write down how a package's inputs and answers are distributed, so that drift can be told where it is served
    #[command(
        after_help = "Examples:\n  fieldmark reference ./digits-cnn --from ward-7.csv --epsilon 2\n  fieldmark reference ./digits-cnn --from digits.csv --public\n\nThe result is published with the package, so it has noise unless the data is public. No budget is charged, even if\nthe file is a dataset of yours, and each run reveals as much as --epsilon allows again: add it to what that data\nhas spent."
    )]
    Reference(Box<serving::Reference>),
    /// Make smaller variants of a model, score each beside it on your data, and write one as a package; needs no node
    #[command(
        after_help = "Examples:\n  fieldmark model compress ./digits-cnn --dataset digits.csv\n  fieldmark model compress digits-cnn --dataset ward-7 --keep-within 0.5\n  fieldmark model compress ./resnet --dataset photos/ --method int8 --calibrate-on imagenet/ --public"
    )]
    Compress(Box<super::compress::Compress>),
    /// Write a model as a page that runs it on a phone, or as files for an Android or iOS app; needs no node
    #[command(after_help = super::export::HELP)]
    Export(Box<super::export::Export>),
}

#[derive(Debug, Args)]
pub(crate) struct Package {
    /// Folder with fieldmark.toml, README.md and the model's files
    pub(crate) dir: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct Search {
    /// Words to look for in names and summaries [default: everything]
    pub(crate) text: Option<String>,
    /// Only releases with this tag
    #[arg(long)]
    pub(crate) tag: Option<String>,
    /// Show at most this many, the newest
    #[arg(long, value_name = "N", default_value_t = 100)]
    pub(crate) limit: usize,
}

#[derive(Debug, Args)]
pub(crate) struct Reference {
    /// name, name@version, author/name, or the first digits of a record id
    #[arg(value_name = "REF")]
    pub(crate) reference: String,
}

#[derive(Debug, Args)]
pub(crate) struct Infer {
    /// A release, or a package folder written as a path such as ./digits (which needs no node)
    #[arg(value_name = "REF|DIR")]
    pub(crate) reference: String,
    /// What a model of texts is asked; a language model's answer is printed as it comes
    #[arg(value_name = "TEXT", conflicts_with = "input")]
    pub(crate) text: Option<String>,
    #[command(flatten)]
    pub(crate) question: Question,
}

/// What a model is asked, and how it runs.
#[derive(Debug, Args)]
pub(crate) struct Question {
    /// .json with arrays by input name, .npy, .csv with one row per line, a picture (.png, .jpg, .bmp, .webp), or
    /// for a model of texts a file with one text per line [default: the model's own sample]
    #[arg(long, value_name = "FILE")]
    pub(crate) input: Option<PathBuf>,
    /// What black to white become when the input is a picture, such as 0..16 [default: 0..1, or 0..255 for whole
    /// numbers]
    #[arg(long, value_name = "LOW..HIGH", value_parser = range, allow_hyphen_values = true, requires = "input")]
    pub(crate) range: Option<Range>,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

/// With what a package is run.
#[derive(Debug, Clone, Args)]
pub(crate) struct RunnerArgs {
    /// Interpreter of python packages, a name on the PATH or a path
    #[arg(long, value_name = "PROGRAM", default_value = "python3")]
    pub(crate) python: PathBuf,
    /// Whether the model runs isolated; `off` lets it do whatever you can do
    #[arg(long, value_enum, default_value = "required")]
    pub(crate) isolation: IsolationArg,
    /// Most memory of one runner, such as 512MiB or 4GiB [default: 2GiB; for a language model, what it needs]
    #[arg(long, value_name = "SIZE")]
    pub(crate) memory: Option<Bytes>,
    /// Threads within one operation of a model [default: 1; for a language model, one for each core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=256))]
    pub(crate) threads: Option<u32>,
    /// Where models compute: auto, cpu, cuda:0, amd:0, intel:0, … [default: auto for serve and evaluate, else cpu]
    #[arg(long, value_name = "DEVICE")]
    pub(crate) device: Option<ComputeDevice>,
    /// Most memory of the GPU for one runner, such as 4GiB [default: all there is]
    #[arg(long, value_name = "SIZE")]
    pub(crate) gpu_memory: Option<Bytes>,
    /// Tokens of all requests that a language model works on at once [default: 8192, or what it was trained for]
    #[arg(long, value_name = "TOKENS", value_parser = clap::value_parser!(u32).range(1..=1 << 24))]
    pub(crate) context: Option<u32>,
    /// Requests that a language model works on at once [default: 8]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) slots: Option<u32>,
}

impl Default for RunnerArgs {
    fn default() -> Self {
        Self {
            python: "python3".into(),
            isolation: IsolationArg::Required,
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
    /// Whether nothing is stated.
    pub(crate) fn is_default(&self) -> bool {
        self.allowance() == Allowance::default()
            && self.isolation == IsolationArg::Required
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

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// TorchScript, ONNX or GGUF file, folder with predict.py, or a model's folder as downloaded from a hub
    #[arg(long, value_name = "PATH")]
    pub(crate) from: PathBuf,
    /// Folder to start [default: one of the model's name here, or the folder with predict.py itself]
    pub(crate) dir: Option<PathBuf>,
    /// A table whose columns are those the model takes, in its order; ids and labels in it do not count. Or a .json file with
    /// their names, and with the categories that stand for 0, 1, …: [{"name": "region", "categories": ["north", "south"]}]
    #[arg(long, value_name = "FILE.csv")]
    pub(crate) columns_of: Option<PathBuf>,
    /// Under which terms others may use it, such as apache-2.0 [default: what the model's file or card says]
    #[arg(long, value_name = "NAME", alias = "licence")]
    pub(crate) license: Option<String>,
    /// Of a GGUF model: a LoRA adapter that is applied to it; may be given several times
    #[arg(long, value_name = "FILE.gguf")]
    pub(crate) lora: Vec<PathBuf>,
    /// Of a GGUF model: the answers that it may give, which make it a classifier of texts
    #[arg(long, value_name = "A,B,…", value_delimiter = ',')]
    pub(crate) labels: Vec<String>,
    /// Of a GGUF model: what it is told before each text that comes alone
    #[arg(long, value_name = "TEXT")]
    pub(crate) instruction: Option<String>,
    /// Only read the artifact; run nothing to find out shapes
    #[arg(long)]
    pub(crate) no_run: bool,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

#[derive(Debug, Args)]
pub(crate) struct Check {
    /// Folder with fieldmark.toml, README.md and the model's files
    pub(crate) dir: PathBuf,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

#[derive(Debug, Args)]
pub(crate) struct Pull {
    /// A name for the newest release of its author, or name@version, author/name, or the first digits of a record id
    #[arg(value_name = "REF")]
    pub(crate) reference: String,
    /// Also copy its files into this folder, as a package to open and change
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Remove {
    /// Releases, as `fieldmark list` shows them
    #[arg(required = true, value_name = "REF")]
    pub(crate) references: Vec<String>,
    /// Even where its runner is loaded, or a challenge that takes reports measures it
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Withdraw {
    /// A release of yours
    #[arg(value_name = "REF")]
    pub(crate) reference: String,
    /// What is wrong with it, for everybody to read
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
}

#[derive(Debug, Args)]
pub(crate) struct RunPackage {
    /// A package folder, or a release
    #[arg(value_name = "DIR|REF")]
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
    ends.ok_or_else(|| "write LOW..HIGH, such as 0..16".to_owned())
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
