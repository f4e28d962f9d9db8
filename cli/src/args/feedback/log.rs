//! `feedback log`: predictions that a model made elsewhere.

use std::path::PathBuf;

use clap::Args;
use clap::builder::PossibleValuesParser;
use fieldmark_node::services::traffic::log::Target;
use fieldmark_protocol::release::Threshold;

#[derive(Debug, Args)]
pub(crate) struct Log {
    /// Name of the model, optionally with @VERSION; it need not be a release
    pub(crate) model: String,
    /// Table of predictions, or a directory of its parts; a COLUMN may be a path such as a.b
    pub(crate) file: PathBuf,
    /// Column with the request ids [default for images: their paths]
    #[arg(long, value_name = "COLUMN", required_unless_present = "inputs")]
    pub(crate) id: Option<String>,
    /// Column with the times: timestamps, ISO 8601 (UTC without a zone) or Unix time [default for images: modification times]
    ///
    /// A time before 1990 or more than a day ahead makes its row invalid, and so does an ambiguous date such as 03/04/2026.
    #[arg(long, value_name = "COLUMN", required_unless_present = "inputs")]
    pub(crate) time: Option<String>,
    /// Column with the predictions; a name such as p_fraud or score means a probability
    #[arg(long, value_name = "COLUMN", required_unless_present_any = ["probabilities", "inputs"])]
    pub(crate) prediction: Option<String>,
    /// One column per class, one with a list, or one for the positive class
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub(crate) probabilities: Vec<String>,
    /// Column with the probability of the predicted class, as in PyCaret
    ///
    /// With two classes, it gives both probabilities. With more, only the class is stored.
    #[arg(long, value_name = "COLUMN", requires = "prediction", conflicts_with_all = ["probabilities", "threshold"])]
    pub(crate) confidence: Option<String>,
    /// Classes of a new model [default: from the names of the probability columns]
    #[arg(long, value_name = "A,B", value_delimiter = ',', allow_hyphen_values = true)]
    pub(crate) classes: Vec<String>,
    /// Class that a single probability and the threshold refer to
    #[arg(long, value_name = "CLASS")]
    pub(crate) positive: Option<String>,
    /// Probability from which the positive class is predicted [default: the release's, or 0.5]
    #[arg(long, value_name = "P", hide_short_help = true)]
    pub(crate) threshold: Option<Threshold>,
    /// What a new model predicts; value is for regression [default: class]
    #[arg(long, value_name = "KIND", value_parser = PossibleValuesParser::new(Target::all().map(|(name, _)| name)))]
    pub(crate) target: Option<String>,
    /// Column with the labels that are already known
    #[arg(long, value_name = "COLUMN")]
    pub(crate) label: Option<String>,
    /// Column with the slices, such as sites or languages
    #[arg(long, value_name = "COLUMN")]
    pub(crate) slice: Option<String>,
    /// Person column, or none [default: a name like customer_id]
    ///
    /// Only a keyed hash is stored.
    #[arg(long, value_name = "COLUMN")]
    pub(crate) person: Option<String>,
    /// Log the rows although they have sample weights, which results on logs do not apply
    #[arg(long, value_name = "none", value_parser = [fieldmark_node_data::NO_COLUMN], hide_possible_values = true, hide_short_help = true)]
    pub(crate) weight: Option<String>,
    /// Columns with the model's inputs, or one with paths of images, so that models can be run on them
    ///
    /// An ambiguous value such as 1,250 is not read as a number. A relative path starts at the log's directory, or else at the
    /// working directory.
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub(crate) inputs: Vec<String>,
    /// Store the columns that the release takes as inputs, or else all other columns
    #[arg(long, conflicts_with = "inputs")]
    pub(crate) all_inputs: bool,
    /// Log only the rows with this value, such as those of one model; can be repeated
    #[arg(long = "where", value_name = "COLUMN=VALUE", value_parser = condition, hide_short_help = true)]
    pub(crate) filter: Vec<(String, String)>,
    /// Count all rows as one model, even if a column such as `variant` has several values
    ///
    /// Models are recognised by the names of columns. A column whose name could be a feature's, such as `model`, is ignored if it
    /// has more than eight values.
    #[arg(long, hide_short_help = true)]
    pub(crate) one_model: bool,
    /// Replace the stored rows with the same id and time, and correct --classes and --positive
    #[arg(long, hide_short_help = true)]
    pub(crate) replace: bool,
    #[command(flatten)]
    pub(crate) mapping: crate::args::datasets::MappingArgs,
    /// Sheet of a workbook [default: the only one with values]
    #[arg(long, hide_short_help = true)]
    pub(crate) sheet: Option<String>,
    /// Encoding of a CSV file, such as windows-1252
    #[arg(long, hide_short_help = true)]
    pub(crate) encoding: Option<String>,
    /// Check every row, without storing anything
    #[arg(long)]
    pub(crate) dry_run: bool,
}

fn condition(text: &str) -> Result<(String, String), &'static str> {
    let (column, value) = text.split_once('=').ok_or("expected COLUMN=VALUE")?;
    Ok((column.trim().to_owned(), value.trim().to_owned()))
}
