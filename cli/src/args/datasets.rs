//! `fieldmark data`.

use std::path::PathBuf;

use clap::{Arg, Args, Subcommand};
use fieldmark_api::persons::Period;

use crate::text;

#[derive(Debug, Args)]
pub(crate) struct Dataset {
    #[command(subcommand)]
    pub(crate) action: DatasetAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum DatasetAction {
    /// Register a dataset; tables and texts are copied into the data directory, never uploaded
    #[command(
        after_help = "Examples:\n  fieldmark data add ward-7.csv --name ward-7 --budget 4\n  fieldmark data add visits.parquet --name visits --person patient_id --population patients\n  fieldmark data add lab.csv --name lab --budget 4 --order 8\n  fieldmark data add till.parquet --name till --attributes hour \\\n    --slice \"night=hour >= 20 or hour < 6\"\n  fieldmark data add photos/ --name photos --size 8x8 --channels 1 --severity-of low-light=3,blur=2"
    )]
    Add(Box<DatasetAdd>),
    /// Validate and summarise a dataset (no node needed)
    #[command(
        after_help = "Examples:\n  fieldmark data check ward-7.csv --labels 0,1,2 --range 0..16\n  fieldmark data check payments.parquet --for fraud-2027 --label-map 1=fraud,0=legit"
    )]
    Check(Box<DatasetCheck>),
    /// List registered datasets
    #[command(after_help = "Example:\n  fieldmark data list")]
    List,
    /// Update a dataset from its file, with its stored schema and options
    #[command(after_help = "Example:\n  fieldmark data refresh ward-7")]
    Refresh {
        /// Dataset name
        name: String,
        /// State that no record was in a version with an earlier budget, if ids or values cannot show that
        #[arg(long)]
        distinct_records: bool,
    },
    /// Unregister a dataset and erase its snapshot; its file and its privacy spending remain
    #[command(after_help = "Example:\n  fieldmark data remove ward-7")]
    Remove {
        /// Dataset name
        name: String,
    },
    /// Write corrupted views of every record to a file
    ///
    /// The datasets guide lists the available corruptions.
    #[command(
        after_help = "Example:\n  fieldmark data views digits.csv --out ward-7.csv --clean --max 16 \\\n    --severity-of low-light=3,blur=2,occlusion=3,sensor-noise=2"
    )]
    Views(Box<Views>),
}

/// In a command that joins, leaves only the most common options of [`Registration`] in `-h`.
pub(super) fn in_join(argument: Arg) -> Arg {
    match argument.get_id().as_str() {
        "source" | "delta" | "order" | "population" | "period" | "target" | "text" => {
            argument.hide_short_help(true)
        }
        _ => argument,
    }
}

/// A finite number, or not-a-number.
fn filler(text: &str) -> Result<f64, String> {
    if text.eq_ignore_ascii_case("nan") {
        return Ok(f64::NAN);
    }
    text::finite(text)
        .map_err(|_| "expected a number such as 0, or nan to pass missing values to the model".to_owned())
}

fn period(text: &str) -> Result<Period, &'static str> {
    serde_json::from_value(text.into()).map_err(|_| "expected year, quarter or month")
}

/// Why a command takes no column in `--weight`.
pub(crate) const NO_WEIGHTS: &str = "only evaluate and search apply weights; private tasks cannot use weights, because their privacy guarantee \
    lets every record count at most once; use an unweighted random sample, or ignore the weights with --weight none";

fn no_weights(_: &str) -> Result<String, &'static str> {
    Err(NO_WEIGHTS)
}

/// Refuses `--weight` with the reason, in a command that reads no private data.
#[derive(Debug, Clone, Args)]
pub(crate) struct NoWeights {
    /// Refused: private tasks cannot use sample weights
    #[arg(id = "weight", long = "weight", value_name = "COLUMN", hide = true, value_parser = no_weights)]
    _weight: Option<String>,
}

/// The population whose persons are charged.
#[derive(Debug, Args)]
pub(crate) struct PopulationArgs {
    /// Population, such as patients, in which each person has one privacy budget for all datasets and traffic
    #[arg(long, value_name = "NAME")]
    pub(crate) population: Option<String>,
    /// Give each record a separate budget, even if it names a person of this node's population
    #[arg(long, conflicts_with_all = ["population", "period"], hide_short_help = true)]
    pub(crate) no_population: bool,
    /// Start a new population's budget again every calendar year, quarter or month (UTC) [default: never]
    #[arg(long, value_name = "PERIOD", value_parser = period)]
    pub(crate) period: Option<Period>,
}

/// How the corpus of a retrieval dataset is used.
#[derive(Debug, Args)]
pub(crate) struct CorpusArgs {
    /// Give each query the top N passages of the corpus by BM25 as its candidates, for rerankers
    #[arg(long, value_name = "N", hide_short_help = true)]
    pub(crate) candidates: Option<u32>,
    /// Declare that the corpus needs no protection: private tasks then protect only queries and judgements
    #[arg(long, hide_short_help = true)]
    pub(crate) public_corpus: bool,
}

/// How the owner's column names and label values are translated.
#[derive(Debug, Clone, Args)]
pub(crate) struct MappingArgs {
    /// Classes of label values, such as 1=fraud,0=legit, or a file with them; A|B allows either class, and VALUE= none
    #[arg(
        long,
        value_name = "VALUE=CLASS",
        allow_hyphen_values = true,
        hide_short_help = true
    )]
    pub(crate) label_map: Vec<String>,
    /// Read the file's column THEIRS under the name OURS (repeatable); other options use the new name
    #[arg(long, value_name = "THEIRS=OURS", hide_short_help = true)]
    pub(crate) column: Vec<String>,
}

/// How a dataset is read.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Data options")]
pub(crate) struct Reading {
    /// Label type: class, value, text, retrieval, …
    ///
    /// One of class, value, preference, text, none, retrieval, entities, speech or detection.
    /// value is for regression, preference is a, b or tie, and text is an expected answer. BEIR, CoNLL, AudioFolder and COCO
    /// datasets are recognised without it.
    #[arg(long, value_name = "KIND", default_value = "class")]
    pub(crate) target: String,
    /// Source record ID column [default: record_id or id]
    #[arg(long, value_name = "COLUMN", hide_short_help = true)]
    pub(crate) id: Option<String>,
    /// Person column, or none [default: a name like patient_id]
    ///
    /// Privacy budgets and confidence intervals treat all rows of a person as one unit.
    #[arg(long, value_name = "COLUMN")]
    pub(crate) person: Option<String>,
    /// Column with sampling weights, or none to ignore them [default: sample_weight]
    ///
    /// Only evaluate and search apply weights, and their metrics then equal scikit-learn's with sample_weight. Other commands refuse
    /// data with weights until they get --weight none. The column is not a feature unless a model names it.
    #[arg(long, value_name = "COLUMN", hide_short_help = true)]
    pub(crate) weight: Option<String>,
    /// Label column [default: label, target, class or y]
    ///
    /// Without such a column, it is the only one that is no model's input, id, person, time, weight or prediction.
    /// For multi-label data, separate several columns with commas.
    #[arg(long, value_name = "COLUMN")]
    pub(crate) label: Option<String>,
    #[command(flatten)]
    pub(crate) mapping: MappingArgs,
    /// Text input column [default: text, or auto-detected]
    #[arg(long, value_name = "COLUMN")]
    pub(crate) text: Option<String>,
    /// Second text column for text pairs, such as passages [default: detected from column names and text lengths]
    #[arg(long, value_name = "COLUMN", hide_short_help = true)]
    pub(crate) text_pair: Option<String>,
    /// Columns to exclude from the features, in addition to attr.NAME columns and string columns
    #[arg(long, value_name = "COLUMN", value_delimiter = ',', hide_short_help = true)]
    pub(crate) attributes: Vec<String>,
    /// Allowed label values [default: any]
    #[arg(long, value_name = "LABEL", value_delimiter = ',', hide_short_help = true)]
    pub(crate) labels: Vec<String>,
    /// Sheet of an Excel or OpenDocument workbook [default: the only visible sheet with values]
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    pub(crate) sheet: Option<String>,
    /// Encoding of a CSV file without a byte order mark, such as windows-1252 [default: UTF-8]
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    pub(crate) encoding: Option<String>,
    /// Decimal separator in a text file: point or comma [default: auto-detected]
    #[arg(long, value_name = "SEPARATOR", hide_short_help = true)]
    pub(crate) decimal: Option<String>,
    /// Value range of every feature, such as 0..16; for images, the input range of models that declare none [default: 0..1]
    #[arg(
        long,
        value_name = "LOW..HIGH",
        allow_hyphen_values = true,
        hide_short_help = true
    )]
    pub(crate) range: Option<String>,
    /// Replacement for missing values; nan passes them to the model [default: passed to models that accept them]
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true, value_parser = filler, hide_short_help = true)]
    pub(crate) fill: Option<f64>,
    /// Resize images on load, such as 8x8 [default: original size; square for a table of pixels]
    #[arg(long, value_name = "WxH", hide_short_help = true)]
    pub(crate) size: Option<String>,
    /// Image channels: 1 for greyscale, 3 for colour [default: as in each image; 1 for a table of pixels]
    #[arg(long, value_name = "N", hide_short_help = true)]
    pub(crate) channels: Option<usize>,
    /// Slice that other slices are derived from [default: clean, or the only slice]
    #[arg(long, value_name = "SLICE", hide_short_help = true)]
    pub(crate) base: Option<String>,
    /// Define a slice as the records that match a condition (repeatable)
    #[arg(long, value_name = "NAME=CONDITION", hide_short_help = true)]
    pub(crate) slice: Vec<String>,
    /// Define slices of corrupted views with severity 1 to 5, such as low-light=3,dusk:low-light=1
    #[arg(
        long,
        value_name = "[SLICE:]NAME=N",
        value_delimiter = ',',
        hide_short_help = true
    )]
    pub(crate) severity_of: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct DatasetAdd {
    /// CSV, JSON Lines, Excel, Parquet or NPZ table with IDs, labels and features, an image directory, or - for stdin
    pub(crate) file: PathBuf,
    /// Dataset name
    #[arg(long)]
    pub(crate) name: String,
    /// ε (epsilon) of the privacy budget of a new source, or of each person in a new population [default: 4]
    #[arg(long = "budget", value_parser = text::finite)]
    pub(crate) epsilon: Option<f64>,
    /// Give the records that no earlier version of the dataset had their own budget, and leave the others out
    ///
    /// A record is new if no earlier version had its id or, without ids, its values. It must keep them in every export; row numbers
    /// are not ids. The budget has the ε of --budget, or else that of the previous one.
    #[arg(long, hide_short_help = true)]
    pub(crate) new_budget: bool,
    /// State that no record was in a version with an earlier budget, if ids or values cannot show that
    #[arg(long, hide_short_help = true)]
    pub(crate) distinct_records: bool,
    /// Read the file under the data contract of this challenge, series or campaign
    #[arg(long = "for", value_name = "NAME")]
    pub(crate) task: Option<String>,
    #[command(flatten)]
    pub(crate) registration: Registration,
}

/// How a file becomes a dataset, in `data add` and in the commands that join with a file.
#[derive(Debug, Args)]
pub(crate) struct Registration {
    /// Data source whose privacy budget the data shares, because their records overlap [default: one of its own]
    #[arg(long)]
    pub(crate) source: Option<String>,
    /// δ (delta) of a new budget [default: 0.000001]
    #[arg(long, value_parser = text::finite)]
    pub(crate) delta: Option<f64>,
    /// Rényi order at which a new source's budget is tracked; cannot be changed later [default: zCDP, which covers all orders]
    #[arg(long, value_name = "ALPHA", value_parser = text::finite)]
    pub(crate) order: Option<f64>,
    #[command(flatten)]
    pub(crate) population: PopulationArgs,
    /// Accept new identifiers as new persons, although their spelling or rows resemble known ones
    #[arg(long, hide_short_help = true)]
    pub(crate) distinct_persons: bool,
    /// Public upper bound on the persons, which decides whether a task samples them, and lets a campaign thin them [default: their number]
    #[arg(long, value_name = "N", hide_short_help = true)]
    pub(crate) persons_max: Option<u64>,
    /// Public upper bound on the rows, from which send times are planned; without persons, it also acts as --persons-max does [default: their number, rounded up coarsely]
    #[arg(long, value_name = "N", hide_short_help = true)]
    pub(crate) rows_max: Option<u64>,
    /// Keep no snapshot in the data directory; tasks then read the file, and skip it once it has changed. Later versions keep this, until --in-place=false
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_short_help = true)]
    pub(crate) in_place: Option<bool>,
    #[command(flatten)]
    pub(crate) corpus: CorpusArgs,
    #[command(flatten)]
    pub(crate) reading: Reading,
}

#[derive(Debug, Args)]
pub(crate) struct DatasetCheck {
    /// CSV, JSON Lines, Excel, Parquet or NPZ table with IDs, labels and features, an image directory, or - for stdin
    pub(crate) file: PathBuf,
    /// Also list every mismatch with this challenge, series or campaign (needs a running node)
    #[arg(long = "for", value_name = "NAME")]
    pub(crate) task: Option<String>,
    #[command(flatten)]
    pub(crate) corpus: CorpusArgs,
    #[command(flatten)]
    pub(crate) reading: Reading,
}

#[derive(Debug, Args)]
pub(crate) struct Views {
    /// Input dataset, in any format that `data add` accepts
    pub(crate) file: PathBuf,
    /// Output CSV file (must not exist)
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// Also write the original views
    #[arg(long)]
    pub(crate) clean: bool,
    /// Image width [default: images are assumed to be square]
    #[arg(long)]
    pub(crate) width: Option<usize>,
    /// Maximum feature value; shorthand for --range 0..N
    ///
    /// To corrupt a table of pixels, every value must lie between 0 and N.
    #[arg(long, value_name = "N", conflicts_with = "range")]
    pub(crate) max: Option<f32>,
    #[command(flatten)]
    pub(crate) reading: Reading,
}
