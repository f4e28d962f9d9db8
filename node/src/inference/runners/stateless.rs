//! Loads a release for private records if this node finds its graph stateless. Nothing that the vendor declares is trusted.

use std::env::consts::ARCH;
use std::time::Duration;

use fieldmark_package::inspect;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::{RecordId, Runtime};
use fieldmark_serving::Model;
use fieldmark_tensors::Tensor;

use super::Runners;
use crate::support::spawn_blocking;

/// The architectures on which `cargo xtask bench bounds` has confirmed the time bounds of the allowed operators.
const MEASURED: [&str; 1] = ["x86_64"];
/// `unmeasured` gives every record a fork on any machine. In a development build, `assumed` lets tests use checked graphs on any.
const TIME_BOUNDS: &str = "FIELDMARK_TIME_BOUNDS";

/// A loaded stateless model.
#[derive(Debug)]
pub(crate) struct StatelessModel {
    pub(crate) model: Model,
    /// One public record on which it succeeds, and its outputs.
    pub(crate) sample: Vec<Tensor>,
    pub(crate) outputs: Vec<Tensor>,
    /// How much longer than the sample any record can take.
    pub(crate) bound: Duration,
}

impl Runners {
    /// Checks and loads a release. The error is the reason why it needs a process per record.
    pub(crate) async fn stateless(&self, id: RecordId) -> Result<StatelessModel, String> {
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
        spec.stateless = Some(bound);
        let timed = Box::pin(self.timed(&release, spec, (sample.clone(), 1), Duration::ZERO)).await;
        let (model, _, outputs) = timed.map_err(|error| error.message)?;
        Ok(StatelessModel {
            model,
            sample,
            outputs,
            bound,
        })
    }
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
