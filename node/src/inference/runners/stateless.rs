//! Loads a release for private records if this node finds its graph stateless. Nothing that the vendor declares is trusted.

use std::env::consts::ARCH;
use std::time::Duration;

use fieldmark_package::inspect::{self, RowWise};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::{RecordId, Runtime};
use fieldmark_serving::Model;
use fieldmark_supervisor::RunnerSpec;
use fieldmark_tensors::{Datatype, Elements, Tensor};

use super::Runners;
use crate::support::spawn_blocking;

/// The architectures on which `cargo xtask bench bounds` has confirmed the time bounds of the allowed operators.
const MEASURED: [&str; 1] = ["x86_64"];
/// `unmeasured` gives every record a fork on any machine. In a development build, `assumed` lets tests use checked graphs on any.
const TIME_BOUNDS: &str = "FIELDMARK_TIME_BOUNDS";
/// The rows of a batch. It divides 256, so that a random byte gives a uniform position.
pub(crate) const BATCH_ROWS: usize = 128;
/// Every position of a batch is allowed the bound, also a filler's. Above this, records that run alone have the shorter plan.
const BATCH_BOUND_MAX: Duration = Duration::from_micros(50 * BATCH_ROWS as u64);

/// A loaded stateless model.
#[derive(Debug)]
pub(crate) struct StatelessModel {
    pub(crate) model: Model,
    /// One public record on which it succeeds, and its outputs.
    pub(crate) sample: Vec<Tensor>,
    pub(crate) outputs: Vec<Tensor>,
    /// How much longer than the sample any request can take.
    pub(crate) bound: Duration,
    /// Present if it takes only batches of [`BATCH_ROWS`].
    pub(crate) row_wise: Option<RowWise>,
}

impl Runners {
    /// Checks and loads a release, for batches if it `may_batch` and its graph allows that. The error is the reason why it needs a
    /// process per record.
    pub(crate) async fn stateless(&self, id: RecordId, may_batch: bool) -> Result<StatelessModel, String> {
        let release = self.release(id).map_err(|error| error.message)?;
        if release.runtime != Runtime::Onnx {
            return Err("it is not an ONNX model".to_owned());
        }
        require_time_bounds()?;
        let mut spec = Box::pin(self.spec(id)).await.map_err(|error| error.message)?;
        if spec.tokenizer.is_some() || spec.hidden_layer.is_some() || spec.postprocessor.is_some() {
            return Err("it has a tokenizer or a head".to_owned());
        }
        let sample = self.sample(&release).map_err(|error| error.message)?;
        let sample = first_row(&release, &sample, 1).ok_or("its inputs are not rows of a fixed width")?;
        // The runner gets the bytes of this file, which is in the content-addressed store.
        let (artifact, record) = (spec.artifact.clone(), sample.clone());
        let checked = spawn_blocking(move || inspect::stateless(&artifact, &record)).await;
        let bound = checked
            .map_err(|error| error.to_string())?
            .map_err(|reason| reason.to_string())?;
        if may_batch && let Some(loaded) = Box::pin(self.batched(&release, spec.clone(), &sample)).await {
            return Ok(loaded);
        }
        spec.stateless = Some(bound);
        let timed = Box::pin(self.timed(&release, spec, (sample.clone(), 1), Duration::ZERO)).await;
        let (model, _, outputs) = timed.map_err(|error| error.message)?;
        Ok(StatelessModel {
            model,
            sample,
            outputs,
            bound,
            row_wise: None,
        })
    }

    /// `None` if a row could change or fail another, if batches would be slower, or if the model does not take that many rows.
    async fn batched(
        &self,
        release: &Release,
        mut spec: RunnerSpec,
        sample: &[Tensor],
    ) -> Option<StatelessModel> {
        let batch = stacked(&[sample; BATCH_ROWS]);
        let (artifact, shapes) = (spec.artifact.clone(), batch.clone());
        let checked = spawn_blocking(move || inspect::row_wise(&artifact, &shapes))
            .await
            .ok()?;
        let checked = checked.ok().filter(|checked| checked.bound <= BATCH_BOUND_MAX)?;
        spec.stateless = Some(checked.bound);
        let (model, _, outputs) = Box::pin(self.timed(release, spec, (batch, 1), Duration::ZERO))
            .await
            .ok()?;
        Some(StatelessModel {
            model,
            sample: sample.to_vec(),
            outputs: row(&outputs, 0)?,
            bound: checked.bound,
            row_wise: Some(checked),
        })
    }
}

/// The batch of records that each have one row of the same inputs.
pub(crate) fn stacked(records: &[&[Tensor]; BATCH_ROWS]) -> Vec<Tensor> {
    let [first, ..] = records;
    let input = |(at, first): (usize, &Tensor)| {
        let parts = records.iter().filter_map(|record| record.get(at));
        let elements = if first.datatype == Datatype::Bytes {
            Elements::Texts(parts.flat_map(Tensor::text_elements).cloned().collect())
        } else {
            let mut bytes = Vec::with_capacity(BATCH_ROWS * first.elements.bytes());
            parts.for_each(|part| part.elements.append_to(&mut bytes));
            Elements::Dense(bytes.into())
        };
        let rows = i64::try_from(BATCH_ROWS).unwrap_or(i64::MAX);
        Tensor {
            name: first.name.clone(),
            datatype: first.datatype,
            shape: std::iter::once(rows)
                .chain(first.shape.iter().copied().skip(1))
                .collect(),
            elements,
        }
    };
    first.iter().enumerate().map(input).collect()
}

/// One row of a batch.
pub(crate) fn row(batch: &[Tensor], position: usize) -> Option<Vec<Tensor>> {
    batch
        .iter()
        .map(|tensor| tensor.rows(position, position + 1))
        .collect()
}

/// A checked graph has no time limit, so its send time is private only if the bounds hold on this machine. The error is the reason why
/// each record needs a process.
pub(super) fn require_time_bounds() -> Result<(), String> {
    check_time_bounds(ARCH, std::env::var(TIME_BOUNDS).ok().as_deref())
}

fn check_time_bounds(architecture: &str, stated: Option<&str>) -> Result<(), String> {
    match stated {
        Some("assumed") if cfg!(debug_assertions) => Ok(()),
        Some("unmeasured") => Err(format!("{TIME_BOUNDS} is set to unmeasured")),
        _ if MEASURED.contains(&architecture) => Ok(()),
        _ => Err(format!(
            "the time bounds of its operators are not measured on {architecture}"
        )),
    }
}

/// The first record of a sample, in the order of the release's inputs, if it has at most `axes_max` axes, all of a fixed size.
pub(super) fn first_row(release: &Release, sample: &[Tensor], axes_max: usize) -> Option<Vec<Tensor>> {
    let rows = release.inputs.iter().map(|input| match input.shape.as_slice() {
        [-1 | 1, axes @ ..] if axes.len() <= axes_max && axes.iter().all(|size| *size > 0) => {
            sample.iter().find(|tensor| tensor.name == input.name)?.rows(0, 1)
        }
        _ => None,
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_share_a_process_only_on_a_measured_architecture() {
        assert!(check_time_bounds("x86_64", None).is_ok());
        assert!(check_time_bounds("x86_64", Some("unmeasured")).is_err());
        for stated in [None, Some(""), Some("measured")] {
            assert!(
                check_time_bounds("aarch64", stated)
                    .unwrap_err()
                    .contains("not measured on aarch64")
            );
        }
    }
}
