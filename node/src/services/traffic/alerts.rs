//! Looks at each model's traffic every hour, and reports its alerts to subscriptions, the log and Prometheus.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fieldmark_http::metrics::Exposition;
use fieldmark_node_core::io::{CommandError, NewsCommand};
use fieldmark_node_core::served::alerts::{Episode, History, IDLE_MS, LOOK_MS, Monitor};
use fieldmark_node_core::served::traffic::models;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::traffic::ServedModel;

use super::drift::DriftReader;
use super::labelling::Labels;
use super::{blocking, catch_up};
use crate::home::now_ms;
use crate::services::handle::NodeHandle;
use crate::support::storage;

const GAUGE: &str = "fieldmark_node_model_alert";

/// Held during a look, so that two of them cannot raise the same alert.
#[derive(Clone, Default)]
struct Turn(Arc<tokio::sync::Mutex<()>>);

/// Looks at all models, for as long as the node runs.
pub(crate) async fn watch(node: NodeHandle) {
    let warn = |error: &CommandError| {
        if error.code != "stopping" {
            tracing::warn!(error = error.message, "cannot check the traffic for alerts");
        }
    };
    loop {
        // The spool's own reader logs its errors.
        let _ = catch_up(&node).await;
        let store = node.store.clone();
        for model in blocking(move || models(&store))
            .await
            .inspect_err(warn)
            .unwrap_or_default()
        {
            let _ = look(&node, model).await.inspect_err(warn);
        }
        tokio::time::sleep(Duration::from_millis(LOOK_MS)).await;
    }
}

/// Looks at one model now. The look is completed and logged even if its caller goes away.
pub(crate) async fn look(node: &NodeHandle, model: ServedModel) -> Result<Monitor, CommandError> {
    tokio::spawn(update(node.clone(), model)).await.map_err(storage)?
}

async fn update(node: NodeHandle, model: ServedModel) -> Result<Monitor, CommandError> {
    let _turn = node.state::<Turn>().0.lock_owned().await;
    let (store, now) = (node.store.clone(), now_ms());
    let (before, after) = blocking(move || {
        let before = Monitor::read(&store, &model.id)?.unwrap_or_else(|| Monitor::new(&model));
        let (mut history, mut after) = (History::read(&store, model, now)?, before.clone());
        if now.saturating_sub(history.end_ms()) <= IDLE_MS {
            let labels = Labels::saved(&store, &history.model, now)?;
            history.read_feedback(&store, &labels.scope)?;
            history.drift = DriftReader::new(&store, now)?.of(&history.model)?;
        }
        after.look(&history, now);
        Ok::<_, StoreError>((before, after))
    })
    .await?;
    if after != before {
        node.command(NewsCommand::StoreAlerts(after.clone())).await?;
    }
    if let Some(reason) = after
        .unidentified
        .as_ref()
        .filter(|_| before.unidentified.is_none())
    {
        tracing::warn!(model = after.name, reason, "performance is not monitored");
    }
    let is_known = |episode: &Episode| {
        (before.episodes.iter()).any(|known| known.alert.id == episode.alert.id && known.end == episode.end)
    };
    for episode in after.episodes.iter().filter(|episode| !is_known(episode)) {
        let (model, signal) = (&episode.alert.model, episode.alert.signal.name());
        match episode.end {
            None => tracing::warn!(model, signal, detail = episode.alert.message, "alert raised"),
            Some(end) => tracing::info!(model, signal, detail = end.reason.describe(), "alert ended"),
        }
    }
    Ok(after)
}

/// Adds a sample for each signal that is monitored. It reads no traffic.
pub(crate) fn add_gauge(out: &mut Exposition, store: &dyn Read) -> Result<(), StoreError> {
    let (monitors, mut samples) = (Monitor::all(store)?, BTreeMap::new());
    for monitor in &monitors {
        for signal in &monitor.monitored {
            // Two models can have the same name and version, and Prometheus rejects duplicate samples.
            let labels = [
                ("model", monitor.name.as_str()),
                ("version", &monitor.version),
                ("signal", signal.name()),
            ];
            *samples.entry(labels).or_insert(false) |= monitor.active().any(|alert| alert.signal == *signal);
        }
    }
    out.family(
        GAUGE,
        "gauge",
        "1 while a model's traffic shows a significant drop or drift",
    );
    for (labels, is_active) in samples {
        out.sample(GAUGE, &labels, u64::from(is_active));
    }
    Ok(())
}
