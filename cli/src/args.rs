//! The command line: every command, option and example. Nothing here does anything.

pub(crate) mod campaigns;
pub(crate) mod challenges;
pub(crate) mod compress;
pub(crate) mod datasets;
pub(crate) mod explain;
pub(crate) mod export;
pub(crate) mod issues;
pub(crate) mod language;
pub(crate) mod models;
pub(crate) mod network;
pub(crate) mod serve;
pub(crate) mod serving;
pub(crate) mod simulate;
pub(crate) mod subscriptions;

use std::path::PathBuf;

use clap::{Args, CommandFactory as _, Parser, Subcommand, ValueEnum};

use crate::text;

mod feedback;
mod node;
pub(crate) mod privacy;

pub(crate) use feedback::{Feedback, FeedbackAction, Label};
pub(crate) use models::{Infer, Model, ModelAction, Package, Reference, Search};
pub(crate) use node::{IsolationArg, Node, NodeAction, NodeView, Run};

/// Publish, run and compare models on private data; see how they do in the field.
#[derive(Debug, Parser)]
#[command(
    name = "fieldmark",
    version,
    arg_required_else_help = true,
    after_help = "\
Commands of `model` and `node` work without that word too: `fieldmark publish`.
Exit codes: 0 done, 1 failed, 2 wrong use, 3 not found, 4 no node runs, 5 privacy budget, 6 network, 7 timed out,
130 ended by Ctrl-C"
)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The whole command line. Help shows a command where it belongs, and not a second time at the top.
pub(crate) fn command() -> clap::Command {
    let hidden = ModelAction::augment_subcommands(NodeView::augment_subcommands(clap::Command::new("")));
    let names = hidden
        .get_subcommands()
        .map(|command| command.get_name().to_owned());
    names.fold(Cli::command(), |all, name| {
        all.mut_subcommand(name, |command| command.hide(true))
    })
}

/// Options of every command.
#[derive(Debug, Clone, Args)]
pub(crate) struct Global {
    /// Data folder [default: $XDG_DATA_HOME/fieldmark or ~/.local/share/fieldmark]
    #[arg(
        long,
        alias = "data",
        global = true,
        env = "FIELDMARK_DATA",
        value_name = "DIR",
        hide_env_values = true
    )]
    pub(crate) home: Option<PathBuf>,
    /// Print JSON, and errors as JSON on standard error
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// With --json: print the progress of long work, too, as lines of JSON on standard error
    #[arg(long, global = true, requires = "json", hide_short_help = true)]
    pub(crate) progress: bool,
    /// Print results only
    #[arg(short, long, global = true)]
    pub(crate) quiet: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// See the whole loop on this machine: three models, five companies, one leaderboard
    #[command(after_help = "Examples:\n  fieldmark demo\n  fieldmark demo --exit --keep ./demo")]
    Demo(fieldmark_demo::scenario::Options),
    /// Make a data folder with fresh keys
    #[command(after_help = "Example:\n  fieldmark init --name acme --role aggregator --role contributor")]
    Init(Init),
    /// Join the network that an invite is to
    #[command(after_help = "Example:\n  fieldmark join fieldmark://join/aefai3lb… --name acme")]
    Join(network::JoinNetwork),
    /// Print the line by which others join this network, or a challenge in it
    #[command(after_help = "Examples:\n  fieldmark invite\n  fieldmark invite digits-in-the-field")]
    Invite(network::Invite),
    /// Choose whom to trust as aggregators, and as authors of Python models
    Trust(Trust),
    /// Keep this identity: back it up, restore it, revoke a lost node's key
    Identity(network::Identity),
    /// Run a node, and look at it
    Node(Node),
    /// Models: import, check, publish, search, pull, run, serve, bench and more
    Model(Model),
    /// Private datasets
    #[command(name = "data", alias = "dataset")]
    Dataset(datasets::Dataset),
    /// Compare models on private data; nothing leaves, no budget is spent, no node is needed
    #[command(
        after_help = "Examples:\n  fieldmark evaluate qwen3:8b gemma3:12b --dataset tickets.csv\n  fieldmark evaluate ./risk.onnx ./risk-forest --dataset loans.csv\n  fieldmark evaluate digits-cnn digits-mlp --dataset ward-7"
    )]
    Evaluate(Box<Evaluate>),
    /// Tell why a model answers as it does: what its score rests on, what goes with wrong answers, what made one answer
    #[command(
        after_help = "Examples:\n  fieldmark explain ./risk.onnx --dataset loans.csv --html why.html\n  fieldmark explain digits-cnn --dataset ward-7 --record 1043\n  fieldmark explain qwen3:8b --dataset tickets.csv --record 17"
    )]
    Explain(Box<explain::Explain>),
    /// Show and limit what privacy budgets spend
    #[command(
        after_help = "Example:\n  fieldmark budget ward-7\n\nBudgets belong to this data folder. The same data at a second node, or in a folder put back from a copy, has a budget\nof its own and can spend again: report about it from one folder."
    )]
    Budget(Budget),
    /// The truth about served predictions
    Feedback(Feedback),
    /// Say on a small page what served predictions should have been
    #[command(after_help = "Examples:\n  fieldmark label\n  fieldmark label --list --uncertain --json")]
    Label(Label),
    /// Challenges: several models, one real scenario
    Challenge(challenges::Challenge),
    /// Campaigns: a model gets better on data that stays with its owners
    Campaign(campaigns::Campaign),
    /// Show a challenge's leaderboard
    #[command(
        after_help = "Example:\n  fieldmark leaderboard digits-in-the-field --wait 60 --html board.html\n  fieldmark leaderboard digits-in-the-field --weights low-light:2,blur:0\n  fieldmark leaderboard digits-in-the-field --format parquet --out board.parquet"
    )]
    Leaderboard(challenges::Leaderboard),
    /// Subscribe to a model: results, drift, issues, releases and withdrawals
    #[command(
        after_help = "Examples:\n  fieldmark subscribe digits-cnn --follow\n  fieldmark subscribe digits-cnn --webhook https://hooks.example.org/fieldmark"
    )]
    Subscribe(subscriptions::Subscribe),
    /// End a subscription
    #[command(after_help = "Example:\n  fieldmark unsubscribe digits-cnn")]
    Unsubscribe(subscriptions::Unsubscribe),
    /// List the subscriptions of this node
    #[command(after_help = "Example:\n  fieldmark subscriptions")]
    Subscriptions,
    /// Messages that a subscription posted
    Webhook(subscriptions::Webhook),
    /// Issues: public, signed words about a model
    Issue(issues::Issue),
    /// Sign a word for another identity, or take it back
    #[command(
        after_help = "Examples:\n  fieldmark endorse 4f2a… --days 90\n  fieldmark endorse 4f2a… --revoke"
    )]
    Endorse(Endorse),
    /// What mechanisms of differential privacy cost, and what an (ε, δ) means
    Privacy(privacy::Privacy),
    /// Rehearse a challenge, or a network with faults
    #[command(
        after_help = "Examples:\n  fieldmark simulate --example hospitals --out wards\n  \
                      fieldmark simulate --from wards/wards.toml --sites wards/sites.csv --seeds 500 --out report\n  \
                      fieldmark simulate --from wards.toml --sites sites.csv --models a.onnx,b.onnx --data lab.csv\n  \
                      fieldmark simulate --example smoke --out .\n  fieldmark simulate smoke.toml --seeds 100\n  \
                      fieldmark simulate --coverage --challenges 500"
    )]
    Simulate(simulate::Simulate),
    /// Check this machine and the data folder, and say how to fix what is wrong
    #[command(after_help = "Example:\n  fieldmark doctor")]
    Doctor,
    /// Print shell completions
    #[command(
        after_help = "Example:\n  fieldmark completions bash > ~/.local/share/bash-completion/completions/fieldmark"
    )]
    Completions(Completions),
    /// Write the manual pages of all commands into a folder
    #[command(hide = true, after_help = "Example:\n  fieldmark man ~/.local/share/man/man1")]
    Man(Man),
    /// What `model` has, without that word.
    #[command(flatten)]
    OfModel(ModelAction),
    /// What `node` has, without that word.
    #[command(flatten)]
    OfNode(NodeView),
}

#[derive(Debug, Args)]
pub(crate) struct Init {
    /// Name that others see [default: made from the identity]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Identity to trust as an aggregator; may be given several times
    #[arg(long, value_name = "IDENTITY")]
    pub(crate) trust: Vec<String>,
    /// What the node does for others; may be given several times [default: contributor and provider]
    #[arg(long, value_enum)]
    pub(crate) role: Vec<RoleArg>,
    /// Network to join
    #[arg(long, default_value = "main")]
    pub(crate) network: String,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum RoleArg {
    /// Sits on committees
    Aggregator,
    /// Sends reports about its own datasets
    Contributor,
    /// Serves the blobs it holds
    Provider,
}

#[derive(Debug, Args)]
pub(crate) struct Trust {
    #[command(subcommand)]
    pub(crate) action: TrustAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum TrustAction {
    /// Trust identities
    #[command(
        after_help = "Examples:\n  fieldmark trust add 3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29\n  \
                      fieldmark trust add field-lab --challenge digits-on-tills\n  \
                      fieldmark trust add --author 3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29"
    )]
    Add(TrustAdd),
    /// No longer trust identities
    #[command(
        after_help = "Example:\n  fieldmark trust remove 3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29"
    )]
    Remove(TrustRemove),
    /// List trusted identities
    #[command(after_help = "Example:\n  fieldmark trust list --json")]
    List,
}

#[derive(Debug, Args)]
pub(crate) struct TrustAdd {
    /// Identities in hex, as `fieldmark challenge show` prints them, or with --challenge names of its aggregators
    #[arg(required = true, value_name = "IDENTITY")]
    pub(crate) identities: Vec<String>,
    /// Challenge whose committee has the names: anybody can take a name, and only a challenge says who is meant
    #[arg(long, value_name = "CHALLENGE")]
    pub(crate) challenge: Option<String>,
    /// As authors of Python models: their models may be asked about this node's private records in challenges, though nothing
    /// can check that such a model answers each record by that record alone
    #[arg(long)]
    pub(crate) author: bool,
}

#[derive(Debug, Args)]
pub(crate) struct TrustRemove {
    #[command(flatten)]
    pub(crate) identities: Identities,
    /// As authors of Python models
    #[arg(long)]
    pub(crate) author: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Identities {
    /// Identities in hex, as `fieldmark init` and `fieldmark status` print them
    #[arg(required = true, value_name = "IDENTITY")]
    pub(crate) identities: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Evaluate {
    /// Models to compare: releases, package folders, or models' files, of which write the path, such as ./risk.onnx; and language
    /// models behind servers, such as qwen3:8b
    #[arg(required_unless_present_any = ["scores", "forget", "save_task", "example"], value_name = "REF|PATH|MODEL")]
    pub(crate) references: Vec<String>,
    /// A dataset, or any file or folder with data
    #[arg(long, value_name = "NAME|FILE", required_unless_present_any = ["scores", "forget", "task", "example"])]
    pub(crate) dataset: Option<String>,
    #[command(flatten)]
    pub(crate) reading: datasets::Reading,
    #[command(flatten)]
    pub(crate) runner: models::RunnerArgs,
    #[command(flatten)]
    pub(crate) language: language::Language,
}

impl Evaluate {
    /// The dataset or file; empty where a task brings its own records.
    pub(crate) fn data(&self) -> &str {
        self.dataset.as_deref().unwrap_or_default()
    }
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Budget {
    #[command(subcommand)]
    pub(crate) action: Option<BudgetAction>,
    /// A dataset or data source [default: all]
    pub(crate) dataset: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum BudgetAction {
    /// Set the organisation's own budget, which every charge of every data source must fit too
    #[command(after_help = "Example:\n  fieldmark budget limit --epsilon 8 --delta 1e-6")]
    Limit(BudgetLimit),
    /// Give back what an aborted challenge charged while an aggregator that you trust stays silent
    #[command(
        after_help = "A charge returns by itself once every aggregator that you trust has aborted. `fieldmark challenge receipt` \
                      names who has not.\n\nExample:\n  fieldmark budget refund digits-in-the-field --one-that-aborted-is-honest"
    )]
    Refund(BudgetRefund),
}

#[derive(Debug, Args)]
pub(crate) struct BudgetLimit {
    /// ε that all that is ever released keeps
    #[arg(long, value_parser = text::finite)]
    pub(crate) epsilon: f64,
    /// δ of the same promise
    #[arg(long, value_parser = text::finite)]
    pub(crate) delta: f64,
    /// Allow a limit above the one before, which gives that promise up
    #[arg(long)]
    pub(crate) raise: bool,
}

#[derive(Debug, Args)]
pub(crate) struct BudgetRefund {
    /// Its name, or the start of its id
    #[arg(value_name = "CHALLENGE")]
    pub(crate) challenge: String,
    /// State that one of the trusted aggregators that did abort is honest; if none is, more may be known about your
    /// records than the budget shows
    #[arg(long)]
    pub(crate) one_that_aborted_is_honest: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Endorse {
    /// The identity, in hexadecimal
    #[arg(value_name = "IDENTITY")]
    pub(crate) identity: String,
    /// As what; challenges that name endorsers take reports of contributors
    #[arg(long = "as", value_name = "ROLE", default_value = "contributor")]
    pub(crate) role: String,
    /// For how many days [default: it does not expire]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=36_500))]
    pub(crate) days: Option<u64>,
    /// Take earlier endorsements in this role back
    #[arg(long, conflicts_with = "days")]
    pub(crate) revoke: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Man {
    /// Folder that is there
    pub(crate) dir: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct Completions {
    /// Shell
    #[arg(value_enum)]
    pub(crate) shell: clap_complete::Shell,
}

#[cfg(test)]
mod tests;
