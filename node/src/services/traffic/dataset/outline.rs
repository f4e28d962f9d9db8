//! The outline of a model's traffic, from which `search` chooses what to download. Peers see downloads, so no single request decides it.

use std::collections::BTreeMap;

use fieldmark_node_core::served::view;
use fieldmark_node_data::ReadOptions;
use fieldmark_pipeline::candidates::Outline;
use fieldmark_prediction::Takes;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};

use super::{cells, columns, signatures, stored, versions};

/// The requests whose columns are counted. The store lists them in the order of keyed hashes, so they are a random sample.
const REQUESTS_MAX: u64 = 10_000;

/// The inputs that the manifests of the versions declare, and for versions without one, the columns of most requests.
///
/// # Errors
/// No request to the model is stored, or the store fails.
pub fn outline(
    store: &dyn Read,
    name: &str,
    manifest: &dyn Fn(&RecordId) -> Option<String>,
    options: &ReadOptions,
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
    let ids = models.iter().map(|model| model.id);
    let undeclared = Vec::from_iter(ids.filter(|id| !declared.contains_key(id)));
    if !undeclared.is_empty() {
        names.extend(usual_columns(store, &undeclared)?);
    }
    names.sort_unstable();
    names.dedup();
    Ok(Outline {
        has_images,
        ..Outline::of_columns(options.mapping.renamed(&names), options)
    })
}

/// The columns of more than half of the requests that have an input. The one input of an upstream model is its text.
fn usual_columns(store: &dyn Read, models: &[RecordId]) -> Result<Vec<String>, StoreError> {
    let (mut counts, mut all) = (BTreeMap::<String, u64>::new(), 0);
    view::each(store, |kept| {
        if all < REQUESTS_MAX
            && models.contains(&kept.release)
            && let (Some(tensors), _) = stored(store, &kept)?
        {
            all += 1;
            let named =
                columns::of(&tensors).unwrap_or_else(|| vec![(cells::TEXT.to_owned(), String::new())]);
            for (name, _) in named {
                *counts.entry(name).or_default() += 1;
            }
        }
        Ok(())
    })?;
    counts.retain(|_, count| 2 * *count > all);
    Ok(counts.into_keys().collect())
}
