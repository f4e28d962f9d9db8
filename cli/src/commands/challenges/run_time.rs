//! How long a report takes on this machine in isolated mode, for `challenge plan` and `challenge join --dry-run`.

use std::time::Duration;

use fieldmark_api::challenges::{ChallengeDetail, ChallengeSpec, RunTime};
use fieldmark_api::releases::ReleaseDetail;
use fieldmark_node_core::specs::challenges::Draft;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::release::Files;

use crate::answer::Answer;
use crate::client::{Client, encoded};
use crate::commands::pull;
use crate::output::{Output, causes};
use crate::text;

/// Most bytes of models that are downloaded only for an estimate.
const DOWNLOAD_BYTES_MAX: u64 = 1 << 30;
/// A run time from which its causes are explained, in seconds.
const LONG_SECONDS: f64 = 300.0;

/// Of a challenge that is not signed yet.
pub(super) fn of_spec(client: &Client, spec: &ChallengeSpec, out: &Output) -> Option<RunTime> {
    let releases: Vec<String> = Draft(spec).releases().cloned().collect();
    estimate(client, &releases, out, || {
        client.post("challenge-run-times", spec)
    })
}

/// Of a feedback series that is not signed yet, if it replays requests and its releases are here. Nothing is downloaded.
pub(in crate::commands) fn of_series(client: &Client, spec: &ChallengeSpec, out: &Output) -> Option<RunTime> {
    let is_here = |name: &String| {
        let release = client.get::<ReleaseDetail>(&format!("releases/{}", encoded(name)));
        release.is_ok_and(|release| release.missing_to_run().is_none())
    };
    // A plan may have the name of a series that is under way.
    let is_valid = || {
        super::create::refusals(client, spec)
            .is_ok_and(|mistakes| mistakes.iter().all(|mistake| mistake.key == "name"))
    };
    let is_timed =
        spec.feedback.is_some() && is_replayed(spec) && Draft(spec).releases().all(is_here) && is_valid();
    is_timed.then(|| of_spec(client, spec, out))?
}

/// Whether isolated mode is possible: a series of ratings or with an external model needs trusted mode.
pub(super) fn is_replayed(spec: &ChallengeSpec) -> bool {
    let has_logged = spec.feedback.is_some() && Draft(spec).releases().count() < spec.models.len();
    spec.metric.as_deref() != Some("rating") && !has_logged
}

/// Of a signed challenge, on a registered dataset if one is named.
pub(in crate::commands) fn of_challenge(
    client: &Client,
    challenge: &ChallengeDetail,
    (releases, dataset): (&[String], Option<&str>),
    out: &Output,
) -> Option<RunTime> {
    let query = dataset.map(|name| format!("?dataset={}", encoded(name)));
    let path = format!(
        "challenges/{}/run-time{}",
        challenge.row.id,
        query.unwrap_or_default()
    );
    estimate(client, releases, out, || client.get(&path))
}

/// Fetches the releases and has the node time them. If that is not possible, a note says why.
fn estimate(
    client: &Client,
    releases: &[String],
    out: &Output,
    ask: impl FnOnce() -> anyhow::Result<Answer<RunTime>>,
) -> Option<RunTime> {
    let timed =
        fetch(client, releases, out).and_then(|()| out.during("timing the models on generated records", ask));
    let note = |error: &anyhow::Error| out.note(&format!("cannot estimate the run time: {}", causes(error)));
    timed.inspect_err(note).ok().map(Answer::into_read)
}

/// Downloads the missing files that running the releases needs, unless they are large.
pub(crate) fn fetch(client: &Client, releases: &[String], out: &Output) -> anyhow::Result<()> {
    let missing = Missing::of(client, releases)?;
    if missing.is_large() {
        let names: Vec<String> = missing.releases.iter().map(RecordId::short).collect();
        anyhow::bail!(
            "{} of models are not on this machine; download each with `fieldmark pull`: {}",
            text::bytes(missing.bytes),
            names.join(", ")
        );
    }
    missing.download(client, out)
}

/// Downloads them only if they are too large for [`fetch`].
pub(crate) fn fetch_large(client: &Client, releases: &[String], out: &Output) -> anyhow::Result<()> {
    let missing = Missing::of(client, releases)?;
    match missing.is_large() {
        true => missing.download(client, out),
        false => Ok(()),
    }
}

/// The releases that cannot run on this machine yet, and the size of their missing files.
#[derive(Default)]
struct Missing {
    releases: Vec<RecordId>,
    bytes: u64,
}

impl Missing {
    fn of(client: &Client, releases: &[String]) -> anyhow::Result<Self> {
        let mut missing = Self::default();
        for name in releases {
            let release = client.get::<ReleaseDetail>(&format!("releases/{}", encoded(name)))?;
            if let Some(bytes) = release.missing_to_run() {
                missing.releases.push(release.row.id);
                missing.bytes = missing.bytes.saturating_add(bytes);
            }
        }
        Ok(missing)
    }

    const fn is_large(&self) -> bool {
        self.bytes > DOWNLOAD_BYTES_MAX
    }

    fn download(&self, client: &Client, out: &Output) -> anyhow::Result<()> {
        for id in &self.releases {
            pull::files_here(client, &id.to_string(), Files::ToRun, out)?;
        }
        Ok(())
    }
}

/// A time in words, rounded up.
pub(in crate::commands) fn span(seconds: f64) -> String {
    match Duration::try_from_secs_f64(seconds).unwrap_or_default() {
        time if time.as_secs() == 0 => format!("{} ms", time.as_millis() + 1),
        time => text::duration(time.as_secs() + 1),
    }
}

pub(in crate::commands) fn text(found: &RunTime) -> String {
    let verdict = if found.fits {
        "which fits the window".to_owned()
    } else {
        format!(
            "but the window leaves {}: only companies with a faster machine, or who join with --trust-models, can take part",
            span(found.available_seconds)
        )
    };
    let total = span(found.seconds);
    let case = if found.noisy_send_time {
        "in the worst case"
    } else {
        "for any dataset"
    };
    let mut lines = format!("Run time on this machine in isolated mode: {total} {case}, {verdict}");
    for one in &found.models {
        let (model, time) = (text::plain(&one.model), span(one.seconds));
        lines += &format!("\n  {model}: up to {time} per record");
        if let Some(reason) = &one.fork_reason {
            lines += &format!(" (one process per record: {})", text::plain(reason));
        } else if let Some(device) = &one.device {
            lines += &format!(" (checked graph, on {})", text::plain(device));
        } else if one.stateless {
            lines += " (stateless)";
        }
        if let Some(note) = &one.device_note {
            lines += &format!("\n    {}", text::plain(note));
        }
    }
    if let Some(pixels) = found.pixels_max {
        lines += &format!(
            "\n  images with more than {pixels} pixels are scaled down, and each is allowed the decoding time of that size (`pixels_max`)"
        );
    }
    if found.noisy_send_time {
        lines += "\n  A report on fewer or smaller records can leave much sooner. Its send time then shows that volume of data, with noise.";
    }
    if found.seconds > LONG_SECONDS && found.models.iter().any(|one| one.fork_reason.is_some()) {
        lines += "\n  The node starts a fresh copy of a model for each record unless it can verify that the model remembers nothing. That is \
                  several times slower, and uses no GPU. Most classifiers avoid it if their vendor publishes them as ONNX graphs.";
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worst_case_names_devices_and_explains_forks() {
        let mut found: RunTime = serde_json::from_value(serde_json::json!({
            "seconds": 900.0, "available_seconds": 3600.0, "fits": true, "noisy_send_time": true,
            "models": [
                { "model": "a", "seconds": 0.1, "stateless": true, "device": "cuda:0" },
                { "model": "b", "seconds": 0.8, "fork_reason": "it is not an ONNX graph" },
            ],
        }))
        .unwrap();
        let conditional = ["in the worst case", "volume of data", "fresh copy"];
        assert!(conditional.iter().all(|part| text(&found).contains(part)));
        found.noisy_send_time = false;
        found.models.pop();
        assert!(!conditional.iter().any(|part| text(&found).contains(part)));
        assert!(text(&found).contains("(checked graph, on cuda:0)"));
    }
}
