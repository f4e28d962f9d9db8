//! How fast a release is on this machine, on its public sample: percentiles of latency, peak memory, and
//! energy where the machine tells. Nothing of it is private, so it costs no budget; nothing of it is the
//! same on another machine, so it is no part of what nodes with equal records agree on: it is shown beside a
//! board, on this node's pages and in what it hands out when asked for it. The last figures of each release
//! are kept while the node runs.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

pub use fieldmark_api::challenges::Speed;
use fieldmark_loadgen::energy_microjoules;
use fieldmark_node_core::io::CommandError;
use fieldmark_protocol::RecordId;
use fieldmark_serving::Model;
use futures::future::join_all;

use crate::inference::runners::{Runners, ask};
use crate::support::lock;

/// Requests that are timed.
const RUNS: usize = 100;
/// Requests before that, which are not.
const WARM_UP: usize = 5;
/// A runner's memory is looked at every 100 ms while it is used, and once after that. All requests of a small model fit
/// between two looks.
const LOOK: Duration = Duration::from_millis(250);
/// Most releases whose figures are kept.
const HELD_MAX: usize = 4_096;

/// The last figures of each release.
#[derive(Debug, Default)]
pub struct Speeds(Mutex<BTreeMap<RecordId, Speed>>);

impl Speeds {
    /// Times releases on their public samples, one after the other, and keeps the figures. A release fails where it or its
    /// artifacts are not here, its sample cannot be read, or its runner fails.
    pub async fn measure(
        &self,
        runners: &Runners,
        releases: &[RecordId],
    ) -> Vec<(RecordId, Result<Speed, CommandError>)> {
        // One that was asked about private data could tell of it by its times.
        let loading = releases.iter().map(|id| runners.fresh(*id));
        let mut measured = Vec::with_capacity(releases.len());
        // All are there before the first is timed, or the others' start would slow it down.
        for (id, model) in releases.iter().zip(join_all(loading).await) {
            let speed = match model {
                Ok(model) => measure(runners, *id, &model).await,
                Err(error) => Err(error),
            };
            if let Ok(speed) = &speed {
                self.keep(speed.clone());
            }
            measured.push((*id, speed));
        }
        measured
    }

    fn keep(&self, speed: Speed) {
        let mut held = lock(&self.0);
        if held.len() >= HELD_MAX {
            held.clear();
        }
        held.insert(speed.release, speed);
    }

    /// The figures that are kept of these releases.
    #[must_use]
    pub fn held(&self, releases: &[RecordId]) -> BTreeMap<RecordId, Speed> {
        let held = lock(&self.0);
        let found = releases
            .iter()
            .filter_map(|id| Some((*id, held.get(id)?.clone())));
        found.collect()
    }
}

async fn measure(runners: &Runners, id: RecordId, model: &Model) -> Result<Speed, CommandError> {
    let release = runners.release(id)?;
    let sample = runners.sample(&release)?;
    let mut times = Vec::with_capacity(RUNS);
    let mut energy_before = None;
    for run in 0..WARM_UP + RUNS {
        if run == WARM_UP {
            energy_before = energy_microjoules();
        }
        let asked = Instant::now();
        let answer = ask(model, sample.clone()).await;
        let time_ms = asked.elapsed().as_secs_f64() * 1e3;
        answer?;
        if run >= WARM_UP {
            times.push(time_ms);
        }
    }
    let energy_after = energy_microjoules();
    times.sort_by(f64::total_cmp);
    tokio::time::sleep(LOOK).await;
    let peaks = model.status().into_iter().map(|runner| runner.memory_bytes_peak);
    Ok(Speed {
        release: id,
        name: format!("{}@{}", release.name, release.version),
        runs: times.len(),
        p50_ms: percentile(&times, 50),
        p95_ms: percentile(&times, 95),
        p99_ms: percentile(&times, 99),
        memory_bytes_peak: peaks.max().unwrap_or_default(),
        energy_joules: energy_before.zip(energy_after).and_then(used),
    })
}

/// The least time that so many percent of the sorted times do not exceed, to a microsecond.
fn percentile(sorted: &[f64], percent: usize) -> f64 {
    let rank = (sorted.len() * percent).div_ceil(100).saturating_sub(1);
    let time = sorted.get(rank).copied().unwrap_or(0.0);
    (time * 1e3).round() / 1e3
}

/// Joules by request between two readings; nothing where a counter began anew.
fn used((before, after): (u64, u64)) -> Option<f64> {
    let microjoules = after.checked_sub(before)?;
    Some(microjoules as f64 / 1e6 / RUNS as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_times_that_were_taken() {
        let times: Vec<f64> = (1..=100).map(f64::from).collect();
        assert_eq!(percentile(&times, 50), 50.0);
        assert_eq!(percentile(&times, 99), 99.0);
        assert_eq!(percentile(&times[..1], 99), 1.0);
        assert_eq!(percentile(&[], 50), 0.0);
    }

    #[test]
    fn a_counter_that_began_anew_tells_nothing() {
        assert_eq!(used((10, 5)), None);
        assert_eq!(used((0, 100_000_000)), Some(1.0));
    }
}
