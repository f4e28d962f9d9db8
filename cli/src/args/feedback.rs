//! `label` and `feedback`: the truth about predictions this node served.

use clap::{Args, Subcommand};

use crate::text;

#[derive(Debug, Args)]
pub(crate) struct Label {
    /// With --list, show only predictions of this release
    #[arg(value_name = "MODEL")]
    pub(crate) reference: Option<String>,
    /// List unlabelled predictions instead of printing the page's URL
    #[arg(long)]
    pub(crate) list: bool,
    /// With --list, show the least confident predictions first; labels given in this order are never included in a report
    #[arg(long, requires = "list")]
    pub(crate) uncertain: bool,
    /// With --list, the maximum number of predictions to show
    #[arg(long, default_value_t = 50, requires = "list")]
    pub(crate) limit: usize,
}

#[derive(Debug, Args)]
pub(crate) struct Feedback {
    #[command(subcommand)]
    pub(crate) action: FeedbackAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum FeedbackAction {
    /// Record the ground truth for one prediction
    #[command(
        name = "label",
        alias = "give",
        after_help = "Examples:\n  fieldmark feedback label 5f0c2e… cat\n  fieldmark feedback label 9b41d7… --correct"
    )]
    Give(Give),
    /// Show how many predictions were served, counted and labelled
    #[command(after_help = "Example:\n  fieldmark feedback show --json")]
    Show,
    /// Report a model's production results to a recurring challenge, within a privacy budget
    #[command(after_help = "Example:\n  fieldmark feedback join tills-in-use --epsilon 8")]
    Join(JoinWindows),
    /// List the recurring challenges this node reports to, and the predictions in each window
    #[command(after_help = "Example:\n  fieldmark feedback windows --json")]
    Windows,
    /// Delete stored predictions older than a given age
    #[command(
        name = "prune",
        alias = "forget",
        after_help = "Example:\n  fieldmark feedback prune --days 30"
    )]
    Forget(Forget),
}

#[derive(Debug, Args)]
pub(crate) struct Give {
    /// Request ID that was returned with the prediction
    #[arg(value_name = "REQUEST_ID")]
    pub(crate) request_id: String,
    /// One of the model's labels, or the correct response for a free-text model
    #[arg(value_name = "LABEL", required_unless_present_any = ["right", "wrong"])]
    pub(crate) truth: Option<String>,
    /// Mark the served prediction as correct
    #[arg(long = "correct", alias = "right", conflicts_with_all = ["truth", "wrong"])]
    pub(crate) right: bool,
    /// Mark the served free-text response as incorrect
    #[arg(long = "incorrect", alias = "wrong", conflicts_with = "truth")]
    pub(crate) wrong: bool,
}

#[derive(Debug, Args)]
pub(crate) struct JoinWindows {
    /// Name or ID prefix of a window's challenge
    #[arg(value_name = "CHALLENGE")]
    pub(crate) reference: String,
    /// ε (epsilon) of the privacy budget for all of the model's served predictions [default: 4]
    #[arg(long, value_parser = text::finite)]
    pub(crate) epsilon: Option<f64>,
    /// δ (delta) of that budget [default: 0.000001]
    #[arg(long, value_parser = text::finite)]
    pub(crate) delta: Option<f64>,
}

#[derive(Debug, Args)]
pub(crate) struct Forget {
    /// Delete predictions older than this many days
    #[arg(long)]
    pub(crate) days: u32,
}
