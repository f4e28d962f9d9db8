//! Features in isolated mode: each record's vectors come from a fork of its own, exactly as predictions do in a challenge.

use std::sync::Arc;

use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_data::DatasetFile;
use fieldmark_pipeline::Reading;
use fieldmark_prediction::{DatasetSchema, LabelRules};

use crate::private_eval::private::{Alone, truncate};
use crate::private_eval::trial::Prepared;
use crate::private_eval::{invalid, is_held_out, without_sizes};
use crate::services::handle::NodeHandle;
use crate::training::features::{self, Base, Record, Vectors};

/// Computes the features of every record, one at a time. Whatever a record does to its fork gives zeros for that record alone.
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
    let backbone = Alone {
        fit: features::fit(
            &timed.signature.under(&base.statistics.extra),
            (&data.name, &schema),
        )?,
        model: timed.model.clone(),
        limits: None,
        pixels_max: timed.pixels_max,
    };
    let (columns, statistics) = (backbone.fit.inputs.preparation.columns(), &base.statistics);
    let (mut reading, mut records) = (Reading::in_turn(file, &node.home.dataset_secret), Vec::new());
    while let Some(chunk) = reading.next().await {
        for mut source in chunk {
            // The split must not depend on the campaign's limit on texts.
            let held_out = is_held_out(&source, &columns);
            let truncated = truncate(&mut source, &columns, statistics.extra.text_bytes_max);
            let source = Arc::new(source);
            let outputs = backbone.predict(&source, &statistics.slices).await?;
            let predictions = outputs.iter().map(|(prediction, _)| prediction.as_ref());
            let vectors = Vectors::new(&source, &statistics.slices, predictions, held_out);
            records.push(Record {
                truncated,
                ..base.record(&source, &vectors, LabelRules::of(&options))
            });
            advance();
        }
    }
    reading.finish().await?;
    Ok(records)
}
