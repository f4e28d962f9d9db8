//! `model export`: a model as files for phones.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use fieldmark_node_data::Range;
use serde::Serialize;

use super::models::{RunnerArgs, range};

pub(crate) const HELP: &str = "Examples:\n  fieldmark model export digits-cnn --for web site\n  fieldmark model export ./resnet18-int8 --for ort app/model\n\n\
Any web server can host the page, under any path. Browsers cache it for offline use only if it is served over HTTPS or \
from localhost, and cannot run the model if the page is opened as a local file. A previous export in DIR is replaced.";

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Release, or path to a package directory or model file such as ./digits
    #[arg(value_name = "MODEL")]
    pub(crate) reference: String,
    /// Target platform
    #[arg(long = "for", value_enum, value_name = "TARGET")]
    pub(crate) target: Target,
    /// Output directory
    pub(crate) dir: PathBuf,
    /// Accept photos for a numeric input that is not declared as an image, scaling pixels to this range, such as 0..16
    #[arg(long, value_name = "LOW..HIGH", value_parser = range, allow_hyphen_values = true)]
    pub(crate) range: Option<Range>,
    /// Directory of npm package archives, for machines without npm or network access [default: download once with npm]
    #[arg(long, value_name = "DIR", env = "FIELDMARK_NPM_PACKAGES")]
    pub(crate) npm_packages: Option<PathBuf>,
    /// Skip the test run in Node.js; the page still tests itself when opened
    #[arg(long = "no-test")]
    pub(crate) no_trial: bool,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Target {
    /// A web page that runs the model in the browser
    Web,
    /// ONNX Runtime mobile format, for an Android or iOS app
    Ort,
}
