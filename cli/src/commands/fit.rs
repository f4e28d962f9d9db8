//! What fits this machine, and where models were put, in words and in JSON.

use fieldmark_api::releases::ReleaseRow;
use fieldmark_serving::Repository;
use fieldmark_supervisor::{Fit, Machine, Runtime};
use serde::Serialize;

use crate::output::Output;
use crate::text;

/// Where a release fits on this machine, estimated from its size.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Fits {
    /// `gpu`, `gpu-in-part`, `cpu` or `too-large`.
    place: &'static str,
    /// The GPU, if it is one.
    device: Option<String>,
    needed_bytes: u64,
    #[serde(skip)]
    fit: Fit,
}

impl Fits {
    /// Nothing if the machine's memory is unknown.
    pub(super) fn of(machine: &Machine, release: &ReleaseRow) -> Option<Self> {
        let fit = Fit::of(
            machine,
            &Runtime::from(release.runtime.as_str()),
            release.size_bytes,
        )?;
        let (place, device) = match fit {
            Fit::Gpu(device) => ("gpu", Some(device)),
            Fit::Partly(device) => ("gpu-in-part", Some(device)),
            Fit::Processor => ("cpu", None),
            Fit::TooLarge => ("too-large", None),
        };
        Some(Self {
            place,
            device: device.map(|device| device.to_string()),
            needed_bytes: Fit::needed_bytes(release.size_bytes),
            fit,
        })
    }

    /// For a column.
    pub(super) fn short(&self) -> String {
        match self.fit {
            Fit::Gpu(device) => device.to_string(),
            Fit::Partly(device) => format!("{device} (partial)"),
            Fit::Processor => "cpu".to_owned(),
            Fit::TooLarge => "too large".to_owned(),
        }
    }

    pub(super) fn describe(&self) -> String {
        let place = match self.fit {
            Fit::Gpu(device) => format!("fits on GPU {device}"),
            Fit::Partly(device) => {
                format!("split between GPU {device} and the CPU")
            }
            Fit::Processor => "fits in CPU memory".to_owned(),
            Fit::TooLarge => "more than this machine has".to_owned(),
        };
        format!(
            "needs about {} of memory ({place})",
            text::bytes(self.needed_bytes)
        )
    }
}

/// Says where the loaded models were put.
pub(super) fn tell_loaded(repository: &Repository, out: &Output) {
    for version in repository.snapshot().versions {
        tell_choices(
            &version.name,
            version.replicas.iter().map(|replica| &replica.choice),
            out,
        );
    }
}

/// Says where the runners of a model were put, each place once; nothing on a machine without a GPU.
pub(super) fn tell_choices<'a>(name: &str, choices: impl Iterator<Item = &'a Option<String>>, out: &Output) {
    let mut choices: Vec<&String> = choices.flatten().collect();
    choices.sort();
    choices.dedup();
    for choice in choices {
        out.note(&format!("{name} runs {}", text::plain(choice)));
    }
}
