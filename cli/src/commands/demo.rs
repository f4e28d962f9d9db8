//! `demo`: the whole loop on this machine, with the programs beside this one.

use anyhow::Context as _;
use fieldmark_demo::scenario::{self, Ended, Options};

use crate::failure::Failure;

/// `demo`
pub(crate) fn demo(options: &Options) -> anyhow::Result<()> {
    let program = std::env::current_exe().context("cannot locate the fieldmark binary")?;
    let programs = program
        .parent()
        .context("the fieldmark binary has no parent directory")?;
    match scenario::run(programs, &super::user_cache()?.join("demo"), options)? {
        Ended::Done => Ok(()),
        Ended::Interrupted => {
            let message = "all processes were stopped";
            Err(Failure::new("interrupted", message).into())
        }
    }
}
