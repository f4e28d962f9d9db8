//! What each command does.

pub(crate) mod access;
pub(crate) mod admission;
pub(crate) mod approvers;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod budgets;
pub(crate) mod campaigns;
pub(crate) mod challenges;
pub(crate) mod compress;
pub(crate) mod console;
mod contract;
pub(crate) mod datasets;
pub(crate) mod demo;
pub(crate) mod doctor;
pub(crate) mod endorse;
pub(crate) mod evaluate;
pub(crate) mod explain;
pub(crate) mod export;
pub(crate) mod feedback;
mod fit;
pub(crate) mod held;
pub(crate) mod home;
mod host;
pub(crate) mod identity;
pub(crate) mod infer;
mod inputs;
pub(crate) mod invite;
pub(crate) mod isolation;
pub(crate) mod issues;
pub(crate) mod joining;
pub(crate) mod leaderboard;
pub(crate) mod members;
pub(crate) mod models;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod packages;
mod passphrase;
mod piped;
pub(crate) mod policy;
pub(crate) mod privacy;
pub(crate) mod ps;
pub(crate) mod publish;
mod publishers;
pub(crate) mod pull;
pub(crate) mod reach;
mod reading;
pub(crate) mod reference;
pub(crate) mod refit;
mod releases;
pub(crate) mod search;
pub(crate) mod series;
mod servables;
pub(crate) mod serve;
pub(crate) mod simulate;
pub(crate) mod site;
mod sources;
mod spec_files;
pub(crate) mod subscriptions;
pub(crate) mod verify;
#[cfg(test)]
mod warning_tests;

use std::path::PathBuf;

use anyhow::Context as _;

use crate::args::{Completions, Global, Man};
use crate::output::Output;
use fieldmark_pipeline::{absolute, block_on};

/// The `join` of a kind of series. The dispatcher passes it in, because no command may import [`joining`].
type JoinCommand<Args> = fn(&Global, &Args, &Output) -> anyhow::Result<()>;

/// `completions`
pub(crate) fn completions(args: &Completions, out: &Output) -> anyhow::Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut crate::args::command(), "fieldmark", &mut script);
    out.raw(&String::from_utf8_lossy(&script))
}

/// `man`
pub(crate) fn man(args: &Man) -> anyhow::Result<()> {
    let written = clap_mangen::generate_to(crate::args::command(), &args.dir);
    written.with_context(|| format!("{}: cannot write the manual pages", args.dir.display()))
}

/// Folder for what commands without a node make and can make again: the data folder if there is one, or else a
/// folder in the user's cache.
fn cache(global: &Global) -> anyhow::Result<PathBuf> {
    if let Ok(data) = crate::client::data_dir(global)
        && data.join("config.toml").is_file()
    {
        return Ok(data);
    }
    user_cache()
}

/// The folder in the user's cache.
fn user_cache() -> anyhow::Result<PathBuf> {
    let base = std::env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .filter(|path| path.is_absolute());
    let base = base.or_else(|| Some(std::env::home_dir()?.join(".cache")));
    let base = base.context("HOME is not set; set XDG_CACHE_HOME to an absolute path")?;
    Ok(base.join("fieldmark"))
}
