//! `model export`: a model as files for phones.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use fieldmark_node_data::Range;
use serde::Serialize;

use super::models::{RunnerArgs, range};

pub(crate) const HELP: &str = "Examples:\n  fieldmark model export digits-cnn --for web site\n  fieldmark model export ./resnet18-int8 --for ort app/model\n\n\
The page works from any web server and folder. Browsers keep it for visits without a network only if it comes by https or\n\
from localhost, and run no model in a page that is opened as a file. An earlier export in DIR is replaced.";

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// A release, or a package folder or model's file written as a path such as ./digits
    #[arg(value_name = "REF|PACKAGE")]
    pub(crate) reference: String,
    /// What it is for
    #[arg(long = "for", value_enum, value_name = "TARGET")]
    pub(crate) target: Target,
    /// Folder to write
    pub(crate) dir: PathBuf,
    /// Take photos for an input of numbers that describes none, and make black to white these, such as 0..16
    #[arg(long, value_name = "LOW..HIGH", value_parser = range, allow_hyphen_values = true)]
    pub(crate) range: Option<Range>,
    /// Folder with the files that `npm pack` writes, for a machine without npm or network [default: ask npm, once]
    #[arg(long, value_name = "DIR", env = "FIELDMARK_NPM_PACKAGES")]
    pub(crate) npm_packages: Option<PathBuf>,
    /// Do not try the page in Node.js first; it still checks itself when it is opened
    #[arg(long)]
    pub(crate) no_trial: bool,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Target {
    /// A page that runs the model in the browser
    Web,
    /// ONNX Runtime's mobile format, for an Android or iOS app
    Ort,
}
