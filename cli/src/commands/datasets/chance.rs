//! Runs a task's releases on a sample of the owner's data, as `evaluate` runs them, to warn of scores below chance.
//!
//! Only `data check --for`, a dry run and a join that can ask its user do so.

use fieldmark_api::challenges::Mode;
use fieldmark_api::datasets::Dataset;
use fieldmark_node::home::Home;
use fieldmark_node::private_eval::chance::{self, Allowance, ChanceCheck};
use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_package::ComputeDevice;
use fieldmark_pipeline::models::Models;
use fieldmark_results::CommandError;
use fieldmark_supervisor::Device;

use super::check::Check;
use crate::args::Global;
use crate::args::models::RunnerArgs;
use crate::client::Client;
use crate::commands::challenges::run_time;
use crate::commands::host;
use crate::output::{Output, causes};

/// Adds warnings about the models that score below chance on the data of `found`, or notes on why that was not checked. It adds no
/// error, and does nothing for data that has one.
pub(super) fn check(
    global: &Global,
    runner: &RunnerArgs,
    check: &Check<'_>,
    found: &mut Findings,
    out: &Output,
) {
    let is_usable =
        chance::applies(check.task) && check.runs_models && found.errors.is_empty() && !found.lacks_labels;
    let Some(data) = found.data.as_deref().filter(|_| is_usable) else {
        return;
    };
    if check.before_download(data).is_some() && check.mode == Mode::Isolated {
        let cause = "a join decodes no image or recording after its download; --dry-run checks that";
        return found.notes.push(chance::unchecked("a model", cause));
    }
    match run(global, runner, check, data, out) {
        Ok(scores) => found.extend(scores),
        Err(error) => found.notes.push(chance::unchecked("a model", &causes(&error))),
    }
}

fn run(
    global: &Global,
    runner: &RunnerArgs,
    check: &Check<'_>,
    data: &Dataset,
    out: &Output,
) -> anyhow::Result<Findings> {
    let task = check.task;
    let client = Client::connect(global)?;
    let home = Home::open(client.home())?;
    let allowance = Allowance::new(&*home.snapshot()?, &home, &home.trust, task, check.mode)?;
    let names = Vec::from_iter(task.statistics.releases.iter().map(ToString::to_string));
    run_time::fetch(&client, &names, out)?;
    let mut runner = runner.clone();
    if check.mode == Mode::Isolated {
        // In this mode only checked graphs get a GPU.
        runner.device = Some(ComputeDevice(Device::Cpu));
    }
    let spinner = out.spinner("running the models on a sample of your data");
    let scores = Models::find(&host::joining(global, &runner, out), &names, &spinner).and_then(|models| {
        let check = ChanceCheck::new(task, &models.signatures(), client.home(), data)?;
        let models = &models;
        let prepare = |at: usize| async move {
            let servable = Box::pin(models.servable(at)).await;
            servable.map_err(|error| CommandError::new("runner", causes(&error)))
        };
        out.apart(|| fieldmark_pipeline::block_on(Box::pin(check.run(allowance, prepare))))
    });
    spinner.finish_and_clear();
    scores
}
