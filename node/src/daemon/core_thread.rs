//! The one thread that owns machines and store. Inputs that wait together are committed in
//! one synced write; what they cause leaves after it.
//!
//! Each group gets fresh entropy once all of its inputs are known. A virtual machine that is resumed twice therefore
//! repeats a step with everything that it draws (noise, shares, nonces, keys) or draws anew, and never uses the same
//! randomness for other numbers.

use std::time::{SystemTime, UNIX_EPOCH};

use fieldmark_ledger_rocks::RocksStore;
use fieldmark_node_core::NodeCore;
use fieldmark_node_core::driver::Driver;
use fieldmark_node_core::io::{Input, Output};
use tokio::sync::mpsc;

use crate::daemon::run::NodeError;
use crate::home::now_ms;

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
    mut inputs: mpsc::Receiver<Input>,
    outputs: &mpsc::Sender<Output>,
) -> Result<(), NodeError> {
    let mut driver = Driver::new(core, store);
    let mut group = vec![(now_ms(), Input::Start)];
    loop {
        driver.refresh(&entropy()?);
        for output in driver.step(group.drain(..))? {
            if outputs.blocking_send(output).is_err() {
                return Ok(());
            }
        }
        match inputs.blocking_recv() {
            Some(input) => group.push((now_ms(), input)),
            None => return Ok(()),
        }
        let mut bytes = group.iter().map(|(_, input)| bytes_of(input)).sum::<usize>();
        while group.len() < GROUP_MAX && bytes < GROUP_BYTES_MAX {
            match inputs.try_recv() {
                Ok(input) => {
                    bytes += bytes_of(&input);
                    group.push((now_ms(), input));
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
