//! `fieldmark campaign …`: federated training on data that stays with its owners.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::datasets::Reading;
use super::models::RunnerArgs;
use super::series::{Reference, Stop};
use crate::text;

#[derive(Debug, Args)]
pub(crate) struct Campaign {
    #[command(subcommand)]
    pub(crate) action: CampaignAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum CampaignAction {
    /// Prepare a campaign, and forecast its result for each ε
    ///
    /// Builds a head on the model's frozen features from your own rows or from the class names, and rehearses the campaign with
    /// its noise. With --out, writes the campaign file and the base package beside it. The head is computed from your rows without
    /// privacy and becomes public, so use rows that are fit to publish. Needs no node.
    ///
    /// Without a MODEL, plans an additive model of a table, or its statistics. The data contract comes from --contract, or is inferred
    /// from --dataset, and becomes public.
    #[command(
        after_help = "Examples:\n  fieldmark campaign plan hf:sentence-transformers/all-MiniLM-L6-v2 --dataset public-sample.csv \\\n    \
                      --companies 5 --records 2000 --out campaign.toml\n  \
                      fieldmark campaign plan --dataset public-sample.csv --label fraud --companies 20 --records 1250 \\\n    \
                      --out fraud.toml\n  \
                      fieldmark campaign plan --statistics --contract fraud.toml --companies 20 --records 1250\n  \
                      fieldmark campaign plan ./minilm --classes-file intents.txt --companies 5 --records 2000 \\\n    \
                      --epsilon 4 --committee lab,north,south --open --out bank-intents.toml\n  \
                      fieldmark campaign plan digits-cnn --dataset lab.csv --train head --companies 5 --records 240 \\\n    \
                      --epsilon 1,2,4,8 --out digits-on-tills.toml"
    )]
    Plan(Box<Plan>),
    /// Create and sign a campaign, and open it for companies to join
    ///
    /// If the file's `model` is the path of a package, relative to the file, the package is published first. An additive
    /// campaign publishes the constant model of its data contract as version N.0.0, with a new N if the contract or the licence has
    /// changed. Unless the file sets `version`, its result gets the next free minor version.
    ///
    /// With --improve, the campaign makes the next version of a model that you published, and needs no file. Its committee,
    /// companies and levels are those of the model's feedback series, or else the network's defaults and the model's own levels.
    #[command(
        after_help = "Examples:\n  fieldmark campaign create --improve churn\n  fieldmark campaign create digits-on-tills.toml"
    )]
    Create(Box<Create>),
    /// List campaigns
    #[command(after_help = "Example:\n  fieldmark campaign list")]
    List,
    /// Show a campaign's rounds, their privacy cost, and this node's charges
    #[command(
        after_help = "Examples:\n  fieldmark campaign show digits-on-tills\n  fieldmark campaign show digits-on-tills --wait"
    )]
    Show(Show),
    /// Contribute a dataset to every round, within its privacy budget
    #[command(
        after_help = "Examples:\n  fieldmark campaign join bank-intents --dataset tickets --budget 6\n  \
                      fieldmark campaign join bank-intents --dataset tickets --budget 6 --trust-models"
    )]
    Join(Box<Join>),
    /// Adapt a campaign's result to your own data, and measure the gain
    ///
    /// Compares the base, training alone, the joint model and the refitted model on your held-out records. Nothing leaves this
    /// machine, and no privacy budget is spent. The refitted model is not private.
    #[command(
        after_help = "Examples:\n  fieldmark campaign refit bank-intents --dataset tickets\n  \
                      fieldmark campaign refit fraud --dataset payments --against ours.pkl --score-on june"
    )]
    Refit(Box<Refit>),
    /// Withdraw your consent, and stop the reports that have not been sent
    #[command(after_help = "Example:\n  fieldmark campaign leave digits-on-tills")]
    Leave(Reference),
    /// Stop one of your campaigns before its last round
    #[command(
        after_help = "Example:\n  fieldmark campaign stop digits-on-tills --reason 'a better base is out'"
    )]
    Stop(Stop),
    /// Recompute the trained release and compare it with the published one
    ///
    /// The release is recomputed from the base model and the ledger.
    #[command(after_help = "Example:\n  fieldmark campaign verify digits-on-tills")]
    Verify(Reference),
}

#[derive(Debug, Args)]
pub(crate) struct Show {
    #[command(flatten)]
    pub(crate) campaign: Reference,
    /// Show progress until the campaign is finished or stopped
    #[arg(long)]
    pub(crate) wait: bool,
    /// Also show the ε of the rounds and of the comparison, and each charge
    #[arg(long)]
    pub(crate) verbose: bool,
    /// Compare a registered dataset with a table campaign's joint statistics, on this machine only
    ///
    /// A column is reported as different if the fraction of rows in a category or range differs by over 20 percentage points plus
    /// four standard errors.
    #[arg(long, value_name = "NAME")]
    pub(crate) dataset: Option<String>,
    /// Write a table campaign's plots to an HTML file, with your own distributions if --dataset is given
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Campaign specification (TOML)
    #[arg(value_name = "FILE.toml", required_unless_present = "improve")]
    pub(crate) file: Option<PathBuf>,
    /// Confirm that the licence allows you to redistribute the base model, as with `publish`
    #[arg(long, conflicts_with = "improve")]
    pub(crate) confirm_redistribution: bool,
    /// Publish a base model, a data contract or categories that come from private records, although they may reveal them; also train a restricted model's last layer
    #[arg(long)]
    pub(crate) allow_private_data: bool,
    /// Also print all terms, and what to expect for each finding
    #[arg(long, short)]
    pub(crate) verbose: bool,
    #[command(flatten)]
    pub(crate) improvement: Improve,
}

#[derive(Debug, Args)]
pub(crate) struct Improve {
    /// Improve your published table model, classifier, embedding model, token classifier or head, on the companies' data
    #[arg(long, value_name = "MODEL", conflicts_with = "file")]
    pub(crate) improve: Option<String>,
    /// Print what to expect of --improve, and create nothing
    #[arg(long, conflicts_with = "file")]
    pub(crate) dry_run: bool,
    /// Total ε (epsilon) per record [default: 4]
    #[arg(long, value_parser = text::finite, conflicts_with = "file")]
    pub(crate) epsilon: Option<f64>,
    /// Number of companies to wait for [default: as in the series, or 3]
    #[arg(long, value_name = "N", conflicts_with = "file")]
    pub(crate) companies: Option<u32>,
    /// Most records per company [default: the series' limit, or more if its reports come near that]
    #[arg(long, value_name = "N", conflicts_with = "file")]
    pub(crate) records: Option<u32>,
    /// Public texts or images of a classifier's original domain: training replays them, and the verdict measures the loss there
    #[arg(long, value_name = "PATH", conflicts_with = "file")]
    pub(crate) public_rows: Option<PathBuf>,
    /// Name of the campaign [default: MODEL-improved]
    #[arg(long, conflicts_with = "file", hide_short_help = true)]
    pub(crate) name: Option<String>,
    /// 2 to 5 aggregators by name or identity, leader first
    #[arg(
        long,
        value_name = "A,B,…",
        value_delimiter = ',',
        conflicts_with = "file",
        hide_short_help = true
    )]
    pub(crate) committee: Option<Vec<String>>,
    /// Companies that may join: names, @invited or @members
    #[arg(
        long,
        value_name = "A,B,…",
        value_delimiter = ',',
        conflicts_with = "file",
        hide_short_help = true
    )]
    pub(crate) eligible: Option<Vec<String>>,
    /// Admit the companies that one of these identities has endorsed
    #[arg(long, value_name = "A,B,…", value_delimiter = ',', conflicts_with_all = ["file", "eligible"], hide_short_help = true)]
    pub(crate) endorsed_by: Option<Vec<String>>,
    /// Let anyone join; hostile participants can then spoil the result
    #[arg(long, conflicts_with_all = ["file", "eligible", "endorsed_by"], hide_short_help = true)]
    pub(crate) open: bool,
}

#[derive(Debug, Args)]
#[command(mut_args(super::datasets::in_join))]
pub(crate) struct Join {
    #[command(flatten)]
    pub(crate) campaign: Reference,
    /// Registered dataset to contribute, a file to register, or feedback:MODEL for its labelled requests
    #[arg(long, value_name = "NAME|PATH")]
    pub(crate) dataset: String,
    /// Limit on the ε (epsilon) per record, over all rounds (including repeated ones) and the final comparison
    ///
    /// A file that is not registered yet also gets this privacy budget. Joining again keeps your limit. Otherwise it is required,
    /// except for a campaign that improves a published model, where the default is 4.5.
    #[arg(long = "budget", value_name = "EPSILON", value_parser = text::finite)]
    pub(crate) epsilon_max: Option<f64>,
    #[command(flatten)]
    pub(crate) shared: super::joining::JoinArgs,
    /// Compute the features now, with a GPU and batches (campaigns that train a head)
    ///
    /// The privacy guarantee then assumes that the model computes each record's features from that record alone, and does not
    /// signal through its timing or failures. By default, the node computes them in round 1, with a process and a fixed time for
    /// every record, which holds against hostile models. A Python model needs a trusted vendor in either mode.
    #[arg(long)]
    pub(crate) trust_models: bool,
    #[command(flatten, next_help_heading = "Data options")]
    pub(crate) registration: super::datasets::Registration,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

#[derive(Debug, Args)]
pub(crate) struct Refit {
    #[command(flatten)]
    pub(crate) campaign: Reference,
    /// Registered dataset to refit on; one record in five is held out for the comparison
    #[arg(long, value_name = "NAME")]
    pub(crate) dataset: String,
    /// Also score your own model (a file, package or release) and its average with the joint model
    #[arg(long, value_name = "MODEL")]
    pub(crate) against: Option<String>,
    /// Write that average instead of the refitted model; needs an additive campaign
    ///
    /// Columns that your model lacks or encodes differently go in the added inputs `joint_numbers` and `joint_categories`.
    #[arg(long, requires = "against")]
    pub(crate) average: bool,
    /// Registered dataset to score on instead of the held-out records; no model may have been trained on it
    #[arg(long, value_name = "NAME")]
    pub(crate) score_on: Option<String>,
    /// Package directory to create [default: CAMPAIGN-refitted or CAMPAIGN-average]
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// Release, hf:OWNER/NAME, package directory or model file; none for a table
    #[arg(value_name = "MODEL", required_unless_present_any = ["dataset", "contract"])]
    pub(crate) model: Option<String>,
    /// Read a table's data contract from this file, instead of inferring it
    #[arg(long, value_name = "FILE.toml", conflicts_with_all = ["model", "train", "dimension"])]
    pub(crate) contract: Option<PathBuf>,
    /// Plan only the joint histograms of a table, without a model
    #[arg(long, conflicts_with_all = ["model", "train", "dimension", "metric", "positive", "threshold"])]
    pub(crate) statistics: bool,
    /// Public rows similar to the companies' data, labelled or not
    ///
    /// A CSV, Excel, Parquet or NPZ file, or an image directory. A forecast needs labels, on at least 10 rows for a head, and so
    /// does --train. For a text model, --classes alone is enough.
    #[arg(long, value_name = "PATH", required_unless_present_any = ["classes", "classes_file", "contract"])]
    pub(crate) dataset: Option<PathBuf>,
    /// Class names [default: the labels of --dataset]
    ///
    /// A text model embeds the names, with underscores and hyphens read as spaces, so a plan needs no rows.
    #[arg(long, value_name = "A,B,…", value_delimiter = ',', conflicts_with_all = ["classes_file", "train"])]
    pub(crate) classes: Vec<String>,
    /// File with one class name per line
    #[arg(long, value_name = "FILE", conflicts_with = "train", hide_short_help = true)]
    pub(crate) classes_file: Option<PathBuf>,
    /// Train this part of a TorchScript model instead of a head
    ///
    /// The part is selected by its PyTorch name, and can have up to 10,000 parameters.
    #[arg(long, value_name = "PART", requires_all = ["dataset", "model"])]
    pub(crate) train: Option<String>,
    /// Expected number of companies
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(2..=100_000))]
    pub(crate) companies: u32,
    /// Source records per company
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(crate) records: u32,
    /// Values of ε to simulate, each over all rounds
    #[arg(long, value_name = "EPSILON,…", value_delimiter = ',', default_value = "1,2,4,8", value_parser = text::finite)]
    pub(crate) epsilon: Vec<f64>,
    /// δ (delta) for each ε
    #[arg(long, default_value_t = 1e-6, value_parser = text::finite, hide_short_help = true)]
    pub(crate) delta: f64,
    /// Number of aggregators; each adds its own noise [default: the size of --committee, or 3]
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u8).range(2..=5),
        conflicts_with = "committee",
        hide_short_help = true
    )]
    pub(crate) aggregators: Option<u8>,
    /// Number of features that the head reads [default: chosen by rehearsal]
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..),
        conflicts_with = "train",
        requires = "model",
        hide_short_help = true
    )]
    pub(crate) dimension: Option<u32>,
    /// Range of the target with --target value, such as 0..100 [default: that of the rows, rounded outwards]
    #[arg(
        long,
        value_name = "LOW..HIGH",
        allow_hyphen_values = true,
        value_parser = target_range,
        hide_short_help = true
    )]
    pub(crate) target_range: Option<[f64; 2]>,
    /// Metric of the forecast and the comparison, such as auroc, f1 or log-loss [default: chosen for the label]
    ///
    /// If a class is rare, a head's default is auroc for two classes, and balanced-accuracy for 3 to 64 or with --threshold.
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    pub(crate) metric: Option<String>,
    /// Positive class
    #[arg(long, value_name = "CLASS", hide_short_help = true)]
    pub(crate) positive: Option<String>,
    /// Probability from which the positive class is predicted
    #[arg(long, value_name = "P", value_parser = text::finite, hide_short_help = true)]
    pub(crate) threshold: Option<f64>,
    /// Name of the campaign and of its base model [default: from --out, or else from --dataset]
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    pub(crate) name: Option<String>,
    /// 2 to 5 aggregators by name or identity, leader first [default: left to fill in]
    #[arg(long, value_name = "A,B,…", value_delimiter = ',', hide_short_help = true)]
    pub(crate) committee: Vec<String>,
    /// Companies that may join: names, @invited or @members [default: left to fill in]
    #[arg(long, value_name = "A,B,…", value_delimiter = ',', hide_short_help = true)]
    pub(crate) eligible: Vec<String>,
    /// Let anyone join; hostile participants can then spoil the result
    #[arg(long, conflicts_with = "eligible", hide_short_help = true)]
    pub(crate) open: bool,
    /// Write a new campaign file, and a head's base package beside it
    #[arg(long, value_name = "FILE.toml")]
    pub(crate) out: Option<PathBuf>,
    /// Do not export a Hugging Face model to ONNX; run it with transformers
    #[arg(long, requires_all = ["model", "out"], conflicts_with = "train", hide_short_help = true)]
    pub(crate) no_onnx: bool,
    #[command(flatten)]
    pub(crate) reading: Reading,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

impl Plan {
    /// The model; empty for a table.
    pub(crate) fn model(&self) -> &str {
        self.model.as_deref().unwrap_or_default()
    }

    /// The number of aggregators that add noise.
    pub(crate) fn aggregators(&self) -> u8 {
        let named = u8::try_from(self.committee.len()).ok().filter(|count| *count > 0);
        self.aggregators.or(named).unwrap_or(3)
    }
}

pub(super) fn target_range(text: &str) -> Result<[f64; 2], String> {
    let ends = text.split_once("..").and_then(|(low, high)| {
        let (low, high) = (text::finite(low).ok()?, text::finite(high).ok()?);
        (low < high).then_some([low, high])
    });
    ends.ok_or_else(|| "expected LOW..HIGH, such as 0..100".to_owned())
}
