//! The state of a server as its private page shows it.

use fieldmark_api::node::FeatureDrift;
use fieldmark_pages::{ServedModel, ServerPage};
use fieldmark_serving::{Page, Snapshot, VersionSnapshot};
use serde::Deserialize as _;

/// The page of a server.
pub(super) fn page() -> Page {
    Page::new(|snapshot| fieldmark_pages::server(&view(snapshot)).into_string())
}

fn view(snapshot: &Snapshot) -> ServerPage {
    ServerPage {
        ready: snapshot.ready,
        models: snapshot.versions.iter().map(model).collect(),
    }
}

fn model(version: &VersionSnapshot) -> ServedModel {
    let replicas = &version.replicas;
    let failed = replicas.iter().find_map(|replica| replica.last_failure.clone());
    let paused = replicas
        .iter()
        .find(|replica| replica.pause_ms > 0)
        .map(|replica| {
            format!(
                "failed {} times in a row; backing off for {} ms",
                replica.failures, replica.pause_ms
            )
        });
    let reason = Some(version.reason.clone()).filter(|reason| !reason.is_empty());
    let drift = version
        .observed
        .get("drift")
        .map(Vec::<FeatureDrift>::deserialize);
    ServedModel {
        title: format!("{}@{}", version.name, version.version),
        state: version.state.to_owned(),
        trouble: paused.or(reason).or(failed),
        runtime: version.platform.clone(),
        device: replicas
            .first()
            .map_or_else(String::new, |replica| replica.device.clone()),
        isolated: version.isolated,
        replicas: replicas.len() as u64,
        restarts: replicas.iter().map(|replica| replica.restarts).sum(),
        memory_bytes: replicas.iter().map(|replica| replica.memory_bytes).sum(),
        memory_bytes_max: version.memory_bytes_max,
        threads: version.threads.into(),
        request_timeout_ms: version.request_timeout_ms,
        queue: (version.queue as u64, version.queue_max as u64),
        answered: version.answered,
        failed: version.failed,
        p50_ms: version.latency.p50_us as f64 / 1e3,
        p99_ms: version.latency.p99_us as f64 / 1e3,
        drift: drift.and_then(Result::ok).unwrap_or_default(),
    }
}
