//! Runs a checked graph on public records: to time each class, to verify that padding changes no output, and to test a GPU.
//!
//! Times on a CPU are CPU times, so waiting on a busy machine does not lengthen the plan.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fieldmark_serving::Instance;
use fieldmark_supervisor::Postprocessor;
use fieldmark_tensors::Tensor;
use fieldmark_tensors::size_class::BySize;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng as _};

use super::classes::{Class, Classes, filled, in_background};

/// The factor on a measured time.
const MARGIN: f64 = 1.5;
/// What a record may take on a GPU beyond that margin. Its wall time includes waiting for a CPU of a busy host.
const GPU_SLACK: Duration = Duration::from_millis(2);
/// After its first record of a class, each worker runs as many more as fit into this time, up to a limit.
const REPEATING: Duration = Duration::from_millis(300);
const REPEATS_MAX: u32 = 8;
/// The node's own work on a record, and on each byte of its inputs and outputs. Workers do not share it.
const TRANSPORT: Duration = Duration::from_micros(200);
const TRANSPORT_BYTE: Duration = Duration::from_nanos(4);
/// The range of the time for starting and ending a worker. A longer measurement has waited for a CPU.
const FORK_MIN: Duration = Duration::from_millis(2);
const FORK_MAX: Duration = Duration::from_millis(100);
/// How far padding may move an output by rounding, relative to its largest element.
const TOLERANCE: f64 = 1e-3;
/// How often a wall time is measured. The shortest counts.
const TRIES: usize = 3;
/// Bytes whose repetition gives NaN, huge numbers of both signs, tiny numbers and zero.
const EXTREME_BYTES: [u8; 5] = [0xff, 0x7f, 0xfe, 0x01, 0x00];
/// Clears the highest bit of the exponent in every floating-point format, so that random bits are a number between -2 and 2.
const FINITE: i64 = !0x4000_0000_4000_4000;

/// The times of a graph on one device.
#[derive(Debug, Default)]
pub(super) struct Timing {
    /// A record's share of the time of a chunk.
    pub(super) allowance: BySize<Duration>,
    /// What a chunk takes beyond those shares: workers take records from one queue, so none waits longer than a record takes.
    pub(super) tail: Duration,
    /// For each class.
    runs: Vec<Run>,
}

impl Timing {
    /// Runs every class on a graph for the CPU. An index that no record changes may be out of range, which fails only there.
    pub(super) async fn run_once(graph: &dyn Instance, classes: &Classes) -> Result<(), String> {
        for class in &classes.padded {
            Run::of(graph, probes(class, 1)).await?;
        }
        Ok(())
    }

    /// Times every class while all workers are busy.
    pub(super) async fn measure(graph: &dyn Instance, classes: &Classes) -> Result<Self, String> {
        let workers = graph.status().threads.max(1);
        let unpadded = Vec::from_iter(classes.unpadded.iter().flat_map(|class| class.probes.clone()));
        let expected = Run::of(graph, unpadded).await?.outputs;
        let mut timing = Self::default();
        let mut fork = FORK_MAX;
        for class in &classes.padded {
            let started = Instant::now();
            let mut run = Run::of(graph, probes(class, workers)).await?;
            let first = run.times.iter().copied().max().unwrap_or_default();
            fork = fork.min(started.elapsed().saturating_sub(first) / workers);
            if let Some(repeats) = (1..=REPEATS_MAX).rfind(|repeats| first * *repeats <= REPEATING) {
                run = Run::of(graph, probes(class, workers * repeats)).await?;
            }
            for ((unpadded, expected), found) in classes.unpadded.iter().zip(&expected).zip(&run.outputs) {
                if unpadded.length <= class.length && !are_close(expected, found) {
                    return Err("its outputs change when a text is padded to a standard length".to_owned());
                }
            }
            let tensors = class.template.iter().chain(run.first_outputs());
            let bytes: usize = tensors.map(|tensor| tensor.elements.bytes()).sum();
            let transport = TRANSPORT + TRANSPORT_BYTE * u32::try_from(bytes).unwrap_or(u32::MAX);
            let share = (run.median().mul_f64(MARGIN) + class.bound) / workers + transport;
            match class.size_max {
                u32::MAX => timing.allowance.largest = share,
                size_max => timing.allowance.smaller.push((size_max, share)),
            }
            timing.tail = timing
                .tail
                .max(first.max(run.median()).mul_f64(MARGIN) + class.bound);
            timing.runs.push(run);
        }
        timing.tail += fork.max(FORK_MIN).mul_f64(MARGIN) * workers;
        Ok(timing)
    }

    /// Tests that unusual values neither slow the device nor change a later output by a single bit. This finds faults of a driver or
    /// kernel, but cannot prove their absence. What the test tolerates is added to the allowances.
    pub(super) async fn self_test(&mut self, graph: &dyn Instance, classes: &Classes) -> Result<(), String> {
        let mut seed = [0; 32];
        getrandom::fill(&mut seed).map_err(|error| error.to_string())?;
        let mut random = ChaCha8Rng::from_seed(seed);
        let next_classes = classes.padded.iter().cycle().skip(1);
        for ((class, before), other) in classes.padded.iter().zip(&self.runs).zip(next_classes) {
            let extreme = EXTREME_BYTES.map(|byte| generated(class, || i64::from_le_bytes([byte; 8])));
            let mut records = Vec::from(extreme);
            records.push(generated(class, || random.next_u64().cast_signed() & FINITE));
            for record in records {
                let mut fastest = Duration::MAX;
                for _ in 0..TRIES {
                    // A kernel may keep only the plan for its last shape.
                    Run::of(graph, probes(other, 1)).await?;
                    let run = Run::of(graph, [vec![record.clone()], probes(class, 1)].concat()).await?;
                    if run.outputs.last() != before.outputs.first() {
                        return Err("in the self-test, one record changed the output for another".to_owned());
                    }
                    fastest = fastest.min(run.times.into_iter().max().unwrap_or_default());
                }
                if fastest > before.median().mul_f64(MARGIN) + GPU_SLACK {
                    return Err("in the self-test, some values took much longer than others".to_owned());
                }
            }
        }
        self.allowance = self.allowance.map(|share| *share + GPU_SLACK);
        self.tail += GPU_SLACK;
        Ok(())
    }

    /// The time allowed for postprocessing one record.
    pub(super) async fn postprocessing(
        &self,
        postprocessor: Option<Arc<dyn Postprocessor>>,
    ) -> Result<Duration, String> {
        let Some((postprocessor, run)) = postprocessor.zip(self.runs.last()) else {
            return Ok(Duration::ZERO);
        };
        // A head skips a vector with NaN, which a hostile graph could return for public records.
        let finite = |output| filled(output, std::iter::repeat(i64::from_le_bytes([0x3c; 8])));
        let outputs = Vec::from_iter(run.first_outputs().iter().map(finite));
        in_background(move || -> Result<Duration, String> {
            let mut fastest = Duration::MAX;
            for _ in 0..TRIES {
                let started = Instant::now();
                postprocessor.apply(&outputs, 1)?;
                fastest = fastest.min(started.elapsed());
            }
            Ok(fastest.mul_f64(MARGIN) + TRANSPORT)
        })
        .await
    }
}

/// The outputs and the time of each record of a chunk in which none failed.
#[derive(Debug)]
struct Run {
    outputs: Vec<Vec<Tensor>>,
    times: Vec<Duration>,
}

impl Run {
    async fn of(graph: &dyn Instance, records: Vec<Vec<Tensor>>) -> Result<Self, String> {
        let result = graph.ask_each(records).await.map_err(|failure| failure.message)?;
        let outputs: Option<Vec<_>> = result.outputs.into_iter().collect();
        Ok(Self {
            outputs: outputs.ok_or("its graph fails on a generated record")?,
            times: result.record_times,
        })
    }

    fn first_outputs(&self) -> &[Tensor] {
        self.outputs.first().map(Vec::as_slice).unwrap_or_default()
    }

    fn median(&self) -> Duration {
        let mut times = self.times.clone();
        times.sort_unstable();
        times.get(times.len() / 2).copied().unwrap_or_default()
    }
}

fn probes(class: &Class, count: u32) -> Vec<Vec<Tensor>> {
    class
        .probes
        .iter()
        .cycle()
        .take(count as usize)
        .cloned()
        .collect()
}

/// A record whose elements have these bits, except that indices stay in range.
fn generated(class: &Class, mut bits: impl FnMut() -> i64) -> Vec<Tensor> {
    let input = |template: &Tensor| {
        let values = std::iter::repeat_with(&mut bits);
        match class.index_limits.get(&template.name) {
            Some(limit) => filled(
                template,
                values.map(|value| value.rem_euclid((*limit).clamp(1, 1 << 31))),
            ),
            None => filled(template, values),
        }
    };
    class.template.iter().map(input).collect()
}

/// Whether two results differ only by rounding.
fn are_close(expected: &[Tensor], found: &[Tensor]) -> bool {
    let is_close = |(expected, found): (&Tensor, &Tensor)| {
        let numbers = expected.numbers();
        let scale = numbers.iter().map(|value| value.abs()).fold(0.0, f64::max);
        expected.shape == found.shape
            && expected.text_elements() == found.text_elements()
            && numbers
                .iter()
                .zip(found.numbers())
                .all(|(a, b)| (a - b).abs() <= TOLERANCE * scale)
    };
    expected == found || expected.iter().zip(found).all(is_close)
}
