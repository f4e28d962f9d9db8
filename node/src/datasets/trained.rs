//! Tells a local evaluation which of this node's datasets trained a release.

use std::sync::Arc;

use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::privacy::datasets;
use fieldmark_node_data::{DatasetFile, Source};
use fieldmark_pipeline::{HeldOutRule, Registered, TrainingSplit};
use fieldmark_prediction::{DatasetSchema, Preparation};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Read;

use super::held_out::Split;
use crate::support::storage;

#[derive(Debug)]
struct Trained {
    split: Split,
    secret: [u8; 32],
    /// Each with whether it has moved to a generation that did not train the release.
    datasets: Vec<(Registered, bool)>,
}

impl TrainingSplit for Trained {
    /// A file that has grown still holds its earlier rows, and a copy has the same content.
    fn was_trained_on(&self, file: &DatasetFile) -> bool {
        let is_same = |(own, is_later): &(Registered, bool)| {
            // The file of a filtered snapshot may have the earlier records too.
            let is_new = *is_later && own.options.generation == file.reading().generation;
            !is_new && (own.path == file.path() || own.version == file.summary().version)
        };
        self.split.versions.contains(&file.summary().version) || self.datasets.iter().any(is_same)
    }

    fn rule(&self, schema: &DatasetSchema, preparation: &Preparation) -> HeldOutRule {
        let rule = self.split.rule(schema, preparation, &self.secret);
        Box::new(move |source: &Source| rule.holds_out(source))
    }
}

/// `None` unless the node in `home` took part in a campaign that led to the release.
///
/// # Errors
/// The store fails.
pub fn split(
    home: &std::path::Path,
    secret: [u8; 32],
    store: &dyn Read,
    release: &RecordId,
) -> Result<Option<Arc<dyn TrainingSplit>>, CommandError> {
    let Some(split) = Split::of(store, release)? else {
        return Ok(None);
    };
    let mut known = Vec::new();
    for name in &split.datasets {
        if let Some(dataset) = datasets::dataset(store, name).map_err(storage)? {
            let is_later = !split.applies_to(store, &dataset.source)?;
            known.push((super::locate(home, &dataset)?, is_later));
        }
    }
    Ok(Some(Arc::new(Trained {
        split,
        secret,
        datasets: known,
    })))
}
