//! Features in isolated mode: each record's vectors come from a fork of its own or a stateless graph, as predictions do.

use std::sync::Arc;
use std::time::Duration;

use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_data::{DatasetFile, Source};
use fieldmark_prediction::{DatasetSchema, LabelRules};
use fieldmark_protocol::task::Statistics;

use crate::datasets::split::RowSplit;
use crate::private_eval::contained::contained;
use crate::private_eval::plan::{Prepared, Timed};
use crate::private_eval::private::{Alone, Chunks, truncate};
use crate::private_eval::{invalid, without_sizes};
use crate::services::handle::NodeHandle;
use crate::training::features::{Base, Extractor, Record, Vectors};

/// Computes the features of every record. Whatever a record does to its fork gives zeros for that record alone.
///
/// # Errors
/// What no record can cause: the dataset's file has changed, or the process that forks has ended.
pub(super) async fn records(
    node: &NodeHandle,
    (base, prepared): (&Base, &Prepared),
    (data, file): (&Dataset, DatasetFile),
    advance: impl Fn(),
) -> Result<Vec<Record>, CommandError> {
    let timed = prepared.models.first();
    let timed = timed.ok_or_else(|| invalid("the backbone was not loaded"))?;
    let (schema, options) = (
        without_sizes(DatasetSchema::of(&file), data),
        file.reading().clone(),
    );
    let signature = timed.signature.under(&base.statistics.extra);
    let secret = &node.home.dataset_secret;
    let (fit, extractor) = Extractor::new(Some(base), secret, &signature, (&data.name, &schema))?;
    let backbone = Alone {
        fit,
        model: timed.model.clone(),
        limits: timed.limits.clone(),
        pixels_max: timed.pixels_max,
    };
    let (columns, statistics) = (backbone.fit.inputs.preparation.columns(), &base.statistics);
    let mut chunks = Chunks::new(node, file, prepared);
    if base.improvement.is_some() {
        chunks.reading.keep_spellings([&backbone.fit].into_iter());
    }
    let (mut records, mut split) = (Vec::new(), RowSplit::new(secret));
    while let Some(chunk) = chunks.next().await {
        let (mut sources, mut described) = (Vec::new(), Vec::new());
        for mut source in chunk {
            // The split must not depend on the campaign's limit on texts.
            let held_out = extractor.rule.holds_out(&source);
            extractor.keep_view(&mut source, &statistics.slices, &options);
            let (is_cut, allowance) = bound((&backbone, timed), &mut source, (statistics, &columns));
            described.push((held_out, is_cut));
            prepared.allow(allowance);
            sources.push(Arc::new(source));
        }
        let outputs = backbone.predict_all(timed, &sources, &statistics.slices).await?;
        for ((source, outputs), (held_out, truncated)) in sources.iter().zip(outputs).zip(described) {
            advance();
            let digest = contained(&source.target, || extractor.digest(source, &statistics.slices));
            let Some(held_out) = split.side(digest.flatten(), held_out) else {
                continue;
            };
            let predictions = outputs.iter().map(|(prediction, _)| prediction.as_ref());
            let vectors = contained(&source.target, || {
                extractor.vectors(source, &statistics.slices, predictions, held_out)
            });
            let record = |vectors: &Vectors| base.record(source, vectors, LabelRules::of(&options));
            let failed = || {
                record(&Vectors::new(
                    source,
                    &statistics.slices,
                    std::iter::empty(),
                    held_out,
                ))
            };
            let record = vectors
                .and_then(|vectors| contained(&source.target, || record(&vectors)))
                .unwrap_or_else(failed);
            records.push(Record { truncated, ..record });
        }
    }
    chunks.reading.finish().await?;
    Ok(records)
}

/// Keeps a record within the campaign's limits. Returns whether a text was cut, and the time that the record is allowed.
fn bound(
    (backbone, timed): (&Alone, &Timed),
    source: &mut Source,
    (statistics, columns): (&Statistics, &[String]),
) -> (bool, Duration) {
    // A structured record is never cut. If it is too large, the model does not get it.
    if backbone
        .limits
        .as_ref()
        .is_some_and(|limits| !limits.bounds.admits(source))
    {
        source.views = std::iter::empty().collect();
        return (false, timed.allowance.largest);
    }
    let is_cut = backbone.limits.is_none() && truncate(source, columns, statistics.extra.text_bytes_max);
    (is_cut, backbone.allowance(timed, source, &statistics.slices))
}
