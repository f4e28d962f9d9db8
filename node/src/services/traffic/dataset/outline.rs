//! The outline of a model's traffic, from which `search` chooses what to download. Peers see downloads, so requests count only above a secret threshold.

use std::collections::BTreeMap;

use fieldmark_node_core::served::view;
use fieldmark_node_data::{KeyThreshold, ReadOptions};
use fieldmark_pipeline::candidates::Outline;
use fieldmark_prediction::Takes;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};

use super::{cells, columns, signatures, stored, versions};

/// The requests whose columns are counted. The store lists them in the order of keyed hashes, so they are a random sample.
const REQUESTS_MAX: u64 = 10_000;

/// The inputs that the manifests of the versions declare, and for versions without one, the columns that exceed the `threshold`.
///
/// # Errors
/// No request to the model is stored, or the store fails.
pub fn outline(
    store: &dyn Read,
    name: &str,
    manifest: &dyn Fn(&RecordId) -> Option<String>,
    options: &ReadOptions,
    threshold: KeyThreshold,
) -> anyhow::Result<Outline> {
    let models = versions(store, name)?;
    let declared = signatures(models.iter(), manifest);
    let (mut names, mut has_images) = (Vec::new(), false);
    for signature in declared.values() {
        match signature.takes() {
            Takes::Columns(columns) => names.extend(columns),
            Takes::Texts => names.push(cells::TEXT.to_owned()),
            Takes::Images => has_images = true,
            Takes::Numbers | Takes::Other => {}
        }
    }
    let ids = Vec::from_iter(models.iter().map(|model| model.id));
    let undeclared = Vec::from_iter(ids.iter().copied().filter(|id| !declared.contains_key(id)));
    if !undeclared.is_empty() {
        names.extend(usual_columns(store, &ids, &undeclared, threshold)?);
    }
    names.sort_unstable();
    names.dedup();
    Ok(Outline {
        has_images,
        ..Outline::of_columns(options.mapping.renamed(&names), options)
    })
}

/// The columns of the `undeclared` versions that enough requests have. The fraction is of the requests with an input to all `models`,
/// because a version may have had only one. The one input of an upstream model is its text.
fn usual_columns(
    store: &dyn Read,
    models: &[RecordId],
    undeclared: &[RecordId],
    threshold: KeyThreshold,
) -> Result<Vec<String>, StoreError> {
    let (mut counts, mut all) = (BTreeMap::<String, u64>::new(), 0);
    view::each(store, |kept| {
        if all < REQUESTS_MAX
            && models.contains(&kept.release)
            && let (Some(tensors), _) = stored(store, &kept)?
        {
            all += 1;
            if !undeclared.contains(&kept.release) {
                return Ok(());
            }
            let named =
                columns::of(&tensors).unwrap_or_else(|| vec![(cells::TEXT.to_owned(), String::new())]);
            for (name, _) in named {
                *counts.entry(name).or_default() += 1;
            }
        }
        Ok(())
    })?;
    counts.retain(|_, count| threshold.is_exceeded(*count, all));
    Ok(counts.into_keys().collect())
}
