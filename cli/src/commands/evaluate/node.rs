//! Releases on a dataset that a running node was told of: it has checked the data and may have loaded the models.

use std::time::Duration;

use fieldmark_api::datasets::{Dataset, Datasets};
use fieldmark_api::runs::{Evaluate as Ask, Progress};
use fieldmark_node_data::may_be_weights;
use fieldmark_pipeline::{Host, KindOptions};
use fieldmark_results::{Evaluated, MetricOptions};
use fieldmark_sources::is_hub;
use indicatif::ProgressBar;
use serde_json::Map;

use crate::args::{Evaluate, Global};
use crate::client::{Client, encoded};
use crate::commands::pull;
use crate::commands::reading;
use crate::commands::servables::is_path;
use crate::output::Output;

/// How often the progress is looked at.
const LOOK: Duration = Duration::from_millis(200);

/// What the node says; nothing where none runs, or it does not know the data or a model.
pub(super) fn asked(
    global: &Global,
    host: &dyn Host,
    args: &Evaluate,
    out: &Output,
) -> anyhow::Result<Option<Evaluated>> {
    if !args.runner.is_default()
        || args.caps.added_to(MetricOptions::default()) != MetricOptions::default()
        || args.kinds.options() != KindOptions::default()
        || !reading::is_default(&args.reading)?
        || args
            .references
            .iter()
            .any(|named| is_path(named) || is_hub(named))
    {
        return Ok(None);
    }
    let Ok(client) = Client::connect(global) else {
        return Ok(None);
    };
    let known = client.get::<Datasets>("datasets")?.into_read().datasets;
    // The node caches no embeddings, reaches no servers and keeps no records for the report.
    let is_structured = host
        .dataset(args.data())?
        .is_some_and(|dataset| dataset.options.target.kind().is_some());
    // Nor does it apply weights.
    let is_plain = |dataset: &&Dataset| {
        !dataset
            .columns
            .iter()
            .chain(dataset.attributes.iter().flatten())
            .any(|name| may_be_weights(name))
    };
    if is_structured
        || !known
            .iter()
            .filter(is_plain)
            .any(|dataset| dataset.name == args.data())
    {
        return Ok(None);
    }
    crate::commands::isolation::check_node(&client, args.runner.isolation)?;
    for reference in &args.references {
        pull::here(&client, reference, out)?;
    }
    let name = format!("evaluate-{}", std::process::id());
    let bar = out.records_bar(&format!("evaluating on {}", args.data()));
    watch(&client, &name, &bar);
    let options = args.metrics.options();
    let body = Ask {
        metric: options.metric,
        positive: options.positive,
        threshold: options.threshold,
        releases: args.references.clone(),
        dataset: args.data().to_owned(),
        path: None,
        reading: Map::new(),
        name: Some(name),
    };
    let compared = client.post::<Evaluated>("evaluate", &body);
    bar.finish_and_clear();
    Ok(Some(compared?.into_read()))
}

/// Moves a bar until it is finished.
fn watch(client: &Client, name: &str, bar: &ProgressBar) {
    if bar.is_hidden() {
        return;
    }
    let (client, path, bar) = (
        client.clone(),
        format!("evaluations/{}", encoded(name)),
        bar.clone(),
    );
    std::thread::spawn(move || {
        while !bar.is_finished() {
            // A look that fails is made up for by the next.
            if let Ok(now) = client.get::<Progress>(&path) {
                bar.set_length(now.records);
                bar.set_position(now.done);
            }
            std::thread::sleep(LOOK);
        }
    });
}
