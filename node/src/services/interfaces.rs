//! What a release takes and predicts, from the part of it that anyone may see.

use std::collections::BTreeMap;

use fieldmark_api::releases::DataOutline;
use fieldmark_fl::registry::STRUCTURED;
use fieldmark_ledger::catalogue::ReleaseView;
use fieldmark_node_core::views::marketplace::texts;
use fieldmark_node_core::views::search::{Inputs, Interface};
use fieldmark_node_data::plain_name;
use fieldmark_prediction::{Signature, Takes};
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::manifest::{MANIFEST_FILE, Manifest};

use crate::services::cards::{self, Audience};
use crate::services::handle::NodeHandle;

/// The most columns of a model that are indexed. A wider one is not matched.
const COLUMNS_MAX: usize = 2_048;

/// The signature of a release, unless its manifest has yet to arrive. That of a restricted release is what its record shows. Blocks.
pub(crate) fn signature(handle: &NodeHandle, store: &dyn Read, view: &ReleaseView) -> Option<Signature> {
    let manifest = match texts::manifest(view) {
        Some(file) => Manifest::parse(&cards::text(handle, store, view, file, Audience::Public)?).ok(),
        None => None,
    };
    Some(Signature::new(&view.release, manifest.as_ref()))
}

/// Whether a table has all columns of a restricted release, which the index must not hold. `None` if this node's users may not read
/// its manifest. Blocks.
pub(crate) fn fits_restricted(
    handle: &NodeHandle,
    store: &dyn Read,
    view: &ReleaseView,
    data: &Inputs,
) -> Option<bool> {
    let file = view
        .release
        .artifacts
        .iter()
        .find(|file| file.path == MANIFEST_FILE)?;
    let manifest = Manifest::parse(&cards::text(handle, store, view, file, Audience::Owner)?).ok()?;
    let needed = interface(&Signature::new(&view.release, Some(&manifest)))
        .inputs
        .columns;
    Some(!needed.is_empty() && needed.keys().all(|key| data.columns.contains_key(key)))
}

/// A signature as the search index has it. Texts and images without a structured kind fit only the models that predict a class or a number.
pub(crate) fn interface(signature: &Signature) -> Interface {
    let (takes, task) = (signature.takes(), signature.task());
    let inputs = Inputs {
        texts: task == Some("text-classification"),
        images: task == Some("image-classification"),
        kind: crate::inference::structured::kind_of(signature).map(|info| info.name),
        columns: match takes {
            Takes::Columns(columns) if columns.len() <= COLUMNS_MAX => needed(&columns),
            _ => BTreeMap::new(),
        },
    };
    Interface { task, inputs }
}

/// What a dataset offers: each column under both of its keys.
pub(crate) fn inputs(outline: &DataOutline) -> Inputs {
    let keyed = |name: &String| [plain_name(name).collect(), exact_key(name)].map(|key| (key, name.clone()));
    Inputs {
        columns: outline.columns.iter().flat_map(keyed).collect(),
        texts: outline.texts,
        images: outline.images,
        kind: STRUCTURED
            .iter()
            .map(|info| info.name)
            .find(|name| outline.kind.as_deref() == Some(name)),
    }
}

/// A model's columns by their keys in the index. Those that are alike need their exact names, because a column serves only one.
fn needed(columns: &[String]) -> BTreeMap<String, String> {
    let mut alike = BTreeMap::<String, Vec<&String>>::new();
    for name in columns {
        alike.entry(plain_name(name).collect()).or_default().push(name);
    }
    let mut keyed = BTreeMap::new();
    for (key, names) in alike {
        match names.as_slice() {
            [only] => keyed.extend([(key, (*only).clone())]),
            _ => keyed.extend(names.iter().map(|name| (exact_key(name), (*name).clone()))),
        }
    }
    keyed
}

/// No plain name has a space.
fn exact_key(name: &str) -> String {
    format!(" {name}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_matches_the_columns_that_evaluation_matches() {
        let own = |names: &str| Vec::from_iter(names.split(',').map(str::to_owned));
        for (wanted, given, fits) in [
            ("PAY_-1,PAY_1", "PAY_-1", false),
            ("PAY_-1,PAY_1", "pay 1,pay -1", true),
            ("ab,a_b", "a_b", false),
            ("ab,a_b", "a_b,ab", true),
        ] {
            let (wanted, columns) = (own(wanted), own(given));
            let found = fieldmark_node_data::match_columns(&wanted, &columns);
            let offered = inputs(&DataOutline {
                columns,
                ..DataOutline::default()
            });
            let has_all = needed(&wanted)
                .keys()
                .all(|key| offered.columns.contains_key(key));
            assert_eq!([has_all, !found.contains(&None)], [fits; 2], "{given}");
        }
    }
}
