//! The one thread that owns machines and store. Inputs that wait together are committed in
//! one synced write; what they cause leaves after it.
//!
//! Each group gets fresh entropy once all of its inputs are known. A virtual machine that is resumed twice therefore
//! repeats a step with everything that it draws (noise, shares, nonces, keys) or draws anew, and never uses the same
//! randomness for other numbers.

mod clock;

use std::time::{SystemTime, UNIX_EPOCH};

use fieldmark_ledger_rocks::RocksStore;
use fieldmark_node_core::NodeCore;
use fieldmark_node_core::driver::Driver;
use fieldmark_node_core::io::{Input, Output};
use tokio::sync::mpsc;

use crate::daemon::run::NodeError;
use crate::home::MarkFile;
use clock::Clock;

/// Inputs waiting for the machines.
pub const INPUTS_MAX: usize = 1024;
/// Outputs waiting for the shells.
pub const OUTPUTS_MAX: usize = 1024;
/// Most inputs committed together.
pub const GROUP_MAX: usize = 256;
/// Bytes from the network after which no more inputs join a group. 8 MiB: a group of long reports is held
/// about four times while it is committed.
pub const GROUP_BYTES_MAX: usize = 8 << 20;

/// Runs the machines until inputs end or the store fails.
///
/// # Errors
/// [`NodeError::Store`] when the store fails: nothing that depends on what it did not take has left.
/// [`NodeError::System`] when there is no randomness.
pub fn run(
    core: NodeCore,
    store: RocksStore,
    inputs: mpsc::Receiver<Input>,
    outputs: &mpsc::Sender<Output>,
) -> Result<(), NodeError> {
    drive(&mut Driver::new(core, store), None, inputs, outputs)
}

/// Like [`run`], for the store of a data directory: keeps the mark file up to date, and flushes the store at the end.
pub(crate) fn run_marked(
    core: NodeCore,
    store: RocksStore,
    mark_file: &MarkFile,
    inputs: mpsc::Receiver<Input>,
    outputs: &mpsc::Sender<Output>,
) -> Result<(), NodeError> {
    let mut driver = Driver::new(core, store);
    drive(&mut driver, Some(mark_file), inputs, outputs)?;
    if let Err(error) = driver.store().flush() {
        tracing::warn!(%error, "the latest changes remain in the store's *.log files; do not delete them");
    }
    Ok(())
}

fn drive(
    driver: &mut Driver<RocksStore>,
    mark_file: Option<&MarkFile>,
    mut inputs: mpsc::Receiver<Input>,
    outputs: &mpsc::Sender<Output>,
) -> Result<(), NodeError> {
    let mut clock = Clock::default();
    let mut group = Vec::new();
    clock.push(&mut group, Input::Start);
    loop {
        driver.refresh(&entropy()?);
        for output in driver.step(group.drain(..))? {
            // The mark is a step's first output, so it is written before anything leaves.
            if let Output::Mark { mark, must_sync } = output {
                mark_file.map_or(Ok(()), |file| file.write(mark, must_sync))?;
            } else if outputs.blocking_send(output).is_err() {
                return Ok(());
            }
        }
        match inputs.blocking_recv() {
            Some(input) => clock.push(&mut group, input),
            None => return Ok(()),
        }
        let mut bytes = group.iter().map(|(_, input)| bytes_of(input)).sum::<usize>();
        while group.len() < GROUP_MAX && bytes < GROUP_BYTES_MAX {
            match inputs.try_recv() {
                Ok(input) => {
                    bytes += bytes_of(&input);
                    clock.push(&mut group, input);
                }
                Err(_) => break,
            }
        }
    }
}

/// Randomness of the operating system, and the time: a kernel that does not notice that it was resumed repeats the one, and
/// hardly the other.
fn entropy() -> Result<[u8; 48], NodeError> {
    let mut entropy = [0; 48];
    let (random, time) = entropy.split_at_mut(32);
    getrandom::fill(random).map_err(|e| NodeError::System {
        step: "provide random bytes",
        detail: e.to_string(),
    })?;
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    time.copy_from_slice(&since.as_nanos().to_le_bytes());
    Ok(entropy)
}

/// Bytes that an input brings from the network.
fn bytes_of(input: &Input) -> usize {
    match input {
        Input::Gossip { data, .. } | Input::Request { data, .. } => data.len(),
        Input::Response { result, .. } => result.as_ref().map_or(0, Vec::len),
        _ => 0,
    }
}

#[cfg(test)]
mod tests;
