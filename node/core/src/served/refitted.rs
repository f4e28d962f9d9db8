//! The traffic of a refitted model. Such a model depends on many private records, so nothing that comes from it may reach a pool: no
//! prediction, failure, drift bin, rating or mark. Its requests and their labels may.
//!
//! A pool takes a request only as its [`pool_copy`], and feedback as [`concealed_feedback`]. The traffic store keeps everything.
//! `docs/explanation/privacy-traffic.md` has the argument.

use fieldmark_ledger::catalogue;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::manifest::Manifest;
use fieldmark_results::traffic::{Feedback, ServedModel};

use super::Prediction;
use super::labels::Classes;

/// What a refit adds to the name of its parent, for the package's directory.
pub(crate) const NAME_SUFFIX: &str = "-refitted";
/// What it adds to the version.
const VERSION_SUFFIX: &str = "+refitted";

/// Whether a model was refitted on private records. A model that is known only from a log has no manifest, so its title decides.
#[must_use]
pub fn is_refitted(model: &ServedModel) -> bool {
    match &model.manifest {
        // Most manifests need not be parsed. One that cannot be is assumed to be marked.
        Some(text) => {
            text.contains("refitted") && Manifest::parse(text).ok().is_none_or(|own| own.is_refitted())
        }
        None => model.version.contains(VERSION_SUFFIX) || model.name.ends_with(NAME_SUFFIX),
    }
}

/// Whether a refitted `churn` is called `churn-refitted`, or the reverse.
pub(super) fn is_alias(model: &ServedModel, name: &str) -> bool {
    let extends = |long: &str, short: &str| long.strip_suffix(NAME_SUFFIX) == Some(short);
    (extends(name, &model.name) || extends(&model.name, name)) && is_refitted(model)
}

/// The other names under which a series may take a model's requests: that of the release it was refitted from, and then its alias.
/// `None` if it is not refitted.
pub(super) fn other_names(store: &dyn Read, model: &ServedModel) -> Result<Option<Vec<String>>, StoreError> {
    if !is_refitted(model) {
        return Ok(None);
    }
    let manifest = model
        .manifest
        .as_deref()
        .and_then(|text| Manifest::parse(text).ok());
    let mut names = Vec::new();
    if let Some(id) = manifest.and_then(|manifest| manifest.model.refitted_from) {
        names.extend(catalogue::release(store, &id)?.map(|view| view.release.name));
    }
    names.push(match model.name.strip_suffix(NAME_SUFFIX) {
        Some(parent) => parent.to_owned(),
        None => format!("{}{NAME_SUFFIX}", model.name),
    });
    Ok(Some(names))
}

/// The name under which a model's requests are pooled, given its [`other_names`].
pub(super) fn parent_name<'a>(model: &'a ServedModel, names: Option<&'a [String]>) -> &'a str {
    match names {
        None => &model.name,
        Some([release, _alias]) => release,
        Some(_) => model.name.strip_suffix(NAME_SUFFIX).unwrap_or(&model.name),
    }
}

/// What a pool may take of a request to a refitted model. Nothing of a logged one: a log is written after the model has run, so its
/// failures decide which rows there are.
pub(super) fn pool_copy(kept: &Prediction) -> Option<Prediction> {
    let mut copy = (!kept.is_logged()).then(|| kept.clone())?;
    conceal(&mut copy);
    Some(copy)
}

/// Removes from a pool's copy of a request everything that comes from its model, or judges its response.
pub(super) fn conceal(copy: &mut Prediction) {
    copy.answer.clear();
    copy.probabilities.clear();
    copy.is_unanswered = true;
    copy.outlying = None;
    copy.rating = None;
    copy.comment = None;
    copy.withdrawn_at_ms = None;
    copy.truth.take_if(|truth| truth.is_mark || truth.local);
}

/// Feedback for a pool's copy of a request to the model `own`, without a rating that may be of a refitted model's response. `other` is a
/// second model that received the request.
pub(super) fn concealed_feedback(
    store: &dyn Read,
    classes: &mut Classes,
    (own, other): (RecordId, Option<RecordId>),
    item: &Feedback,
) -> Result<Feedback, StoreError> {
    let mut is_private = classes.refitted(store, own)?.is_some();
    if let Some(other) = other {
        is_private |= classes.refitted(store, other)?.is_some() && classes.may_mean(store, other, item)?;
    }
    Ok(Feedback {
        satisfaction: item.satisfaction.filter(|_| !is_private),
        withdraws_rating: item.withdraws_rating && !is_private,
        ..item.clone()
    })
}
