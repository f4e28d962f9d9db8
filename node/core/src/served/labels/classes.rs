//! What a label means to the model of a prediction.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::traffic::{Feedback, ServedModel, ServedOutput};

use crate::served::report::is_named;
use crate::served::{Prediction, Truth, model, refitted, traffic};

/// The most models that an error lists.
const NAMES_SHOWN_MAX: usize = 20;

/// The class that a label means.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Matched {
    pub class: String,
    /// Whether the label was read as a class index.
    pub by_position: bool,
    /// See [`crate::served::Truth::is_mark`].
    pub is_mark: bool,
}

impl From<&str> for Matched {
    fn from(class: &str) -> Self {
        Self {
            class: class.to_owned(),
            by_position: false,
            is_mark: false,
        }
    }
}

/// Finds the class or the structured target that an item's label means, or why it is malformed. The shell passes the pipeline's rule.
pub type Matcher = fn(&Feedback, &ServedModel) -> Result<Option<Matched>, String>;

/// The models of predictions, and the classes that labels mean for them.
pub(in crate::served) struct Classes {
    matcher: Matcher,
    models: BTreeMap<RecordId, Option<ServedModel>>,
    /// What [`refitted::other_names`] has returned.
    refitted: BTreeMap<RecordId, Option<Vec<String>>>,
    /// Whether `models` has all that servers have recorded.
    is_complete: bool,
    /// The number of malformed labels that [`Self::attach`] has left out.
    pub(in crate::served) malformed: u64,
}

impl Classes {
    pub(in crate::served) fn new(matcher: Matcher) -> Self {
        Self {
            matcher,
            models: BTreeMap::new(),
            refitted: BTreeMap::new(),
            is_complete: false,
            malformed: 0,
        }
    }

    /// Gives a prediction an item that suits it, and returns whether it did.
    pub(in crate::served) fn attach(
        &mut self,
        store: &dyn Read,
        kept: &mut Prediction,
        item: &Feedback,
    ) -> Result<bool, StoreError> {
        if !self.is_for(store, kept, item)? || unsuitable(kept, item).is_some() {
            return Ok(false);
        }
        let Ok(label) = self.spelled(store, kept, item)? else {
            self.malformed += 1;
            return Ok(false);
        };
        // A label that is none of the classes may be for another model that received the same id.
        let is_class = |model: &ServedModel| {
            kept.label()
                .is_some_and(|old| model.labels.iter().any(|class| class == old))
        };
        if label.is_none()
            && item.label.is_some()
            && item.model.is_none()
            && self.model(store, kept.release)?.is_some_and(is_class)
        {
            return Ok(false);
        }
        kept.take_feedback(item, label);
        Ok(true)
    }

    /// Gives a corrected prediction the feedback of the one that it replaces. A label in its own row replaces only that of the old row.
    pub(in crate::served) fn inherit(
        &mut self,
        store: &dyn Read,
        new: &mut Prediction,
        old: &Prediction,
    ) -> Result<(), StoreError> {
        new.rating = old.rating;
        new.withdrawn_at_ms = old.withdrawn_at_ms;
        new.comment.clone_from(&old.comment);
        let is_valid = |truth: &Truth| {
            (truth.at_ms != old.at_ms || new.truth.is_none()) && (!truth.is_mark || new.answer == old.answer)
        };
        let Some(mut truth) = old.truth.clone().filter(is_valid) else {
            return Ok(());
        };
        let mut provenance = old.provenance();
        if new.release != old.release {
            let item = Feedback {
                label: Some(truth.label.clone()),
                by_name: true,
                ..Feedback::default()
            };
            match self.spelled(store, new, &item)? {
                Ok(Some(matched)) => truth.label = matched.class,
                _ if new.output.is_text() => {}
                _ => return Ok(()),
            }
            provenance.has_inherited_label = true;
        }
        new.truth = Some(truth);
        if let Some(origin) = &mut new.origin {
            provenance.source = origin.provenance.source;
            provenance.sequence = origin.provenance.sequence;
            origin.provenance = provenance;
        }
        Ok(())
    }

    /// Whether an item names the model of a prediction, or none.
    pub(in crate::served) fn is_for(
        &mut self,
        store: &dyn Read,
        kept: &Prediction,
        item: &Feedback,
    ) -> Result<bool, StoreError> {
        self.may_mean(store, kept.release, item)
    }

    /// Whether an item names a model, or none.
    pub(in crate::served) fn may_mean(
        &mut self,
        store: &dyn Read,
        id: RecordId,
        item: &Feedback,
    ) -> Result<bool, StoreError> {
        let model = self.model(store, id)?;
        let is_meant =
            |name: &String| model.is_some_and(|model| model.name == *name || is_named(model, name));
        Ok(item.model.as_ref().is_none_or(is_meant))
    }

    /// The other names of a refitted model; `None` if it is not refitted.
    pub(in crate::served) fn refitted(
        &mut self,
        store: &dyn Read,
        id: RecordId,
    ) -> Result<Option<&[String]>, StoreError> {
        if !self.refitted.contains_key(&id) {
            let names = match self.model(store, id)? {
                Some(model) => refitted::other_names(store, model)?,
                None => None,
            };
            self.refitted.insert(id, names);
        }
        Ok(self.refitted.get(&id).and_then(Option::as_deref))
    }

    /// The name of a prediction's model, without its version.
    pub(in crate::served) fn name(
        &mut self,
        store: &dyn Read,
        kept: &Prediction,
    ) -> Result<Option<String>, StoreError> {
        Ok(self.model(store, kept.release)?.map(|model| model.name.clone()))
    }

    /// Whether a label means one of a model's classes.
    pub(in crate::served) fn is_class(
        &mut self,
        store: &dyn Read,
        model: RecordId,
        item: &Feedback,
    ) -> Result<bool, StoreError> {
        let matcher = self.matcher;
        Ok(self
            .model(store, model)?
            .is_some_and(|model| model.output.is_text() && matches!(matcher(item, model), Ok(Some(_)))))
    }

    /// Whether a label, such as 1, means a class to each of two models that have no class in common.
    pub(in crate::served) fn is_contested(
        &mut self,
        store: &dyn Read,
        [one, other]: [RecordId; 2],
        item: &Feedback,
    ) -> Result<bool, StoreError> {
        if !self.is_class(store, one, item)? || !self.is_class(store, other, item)? {
            return Ok(false);
        }
        let mut classes = |id| {
            self.model(store, id)
                .map(|model| model.map(|model| model.labels.clone()).unwrap_or_default())
        };
        let (one, other) = (classes(one)?, classes(other)?);
        let is_shared = |class: &String| other.iter().any(|theirs| theirs.eq_ignore_ascii_case(class));
        Ok(item.model.is_none() && !one.iter().any(is_shared))
    }

    /// An error message if no recorded model has this name.
    pub(super) fn misnamed(&mut self, store: &dyn Read, name: &str) -> Result<Option<String>, StoreError> {
        if !std::mem::replace(&mut self.is_complete, true) {
            let all = traffic::models(store)?;
            self.models
                .extend(all.into_iter().map(|model| (model.id, Some(model))));
        }
        let known = || self.models.values().flatten();
        Ok((!known().any(|model| is_named(model, name))).then(|| {
            let names = BTreeSet::from_iter(known().map(|model| model.name.as_str()));
            let names = Vec::from_iter(names.into_iter().take(NAMES_SHOWN_MAX)).join(", ");
            let name: String = name.chars().take(80).collect();
            format!("model '{name}' not found; recorded models: {names}")
        }))
    }

    pub(super) fn model(
        &mut self,
        store: &dyn Read,
        id: RecordId,
    ) -> Result<Option<&ServedModel>, StoreError> {
        Ok(match self.models.entry(id) {
            Entry::Occupied(known) => known.into_mut().as_ref(),
            Entry::Vacant(new) => new.insert(model(store, &id)?).as_ref(),
        })
    }

    /// A label in the spelling of a prediction's model; `None` if it is none of its classes, and an error if it is malformed.
    pub(in crate::served) fn spelled(
        &mut self,
        store: &dyn Read,
        kept: &Prediction,
        item: &Feedback,
    ) -> Result<Result<Option<Matched>, String>, StoreError> {
        let matcher = self.matcher;
        Ok(match self.model(store, kept.release)? {
            _ if item.label.is_none() => Ok(None),
            Some(model) if kept.output == ServedOutput::Structured => matcher(item, model),
            _ if !kept.output.is_text() => Ok(item
                .label
                .as_deref()
                .and_then(number)
                .map(|number| number.as_str().into())),
            Some(model) if !model.labels.is_empty() => matcher(item, model),
            _ => Ok(item.label.as_deref().map(Matched::from)),
        })
    }
}

/// A finite number, written with a decimal point. A comma before three digits may separate thousands, and is not read.
pub(super) fn number(label: &str) -> Option<String> {
    let number = match label.trim().split_once(',') {
        Some((whole, digits)) if digits.len() != 3 || whole == "0" => format!("{whole}.{digits}"),
        _ => label.trim().to_owned(),
    };
    number.parse().is_ok_and(f64::is_finite).then_some(number)
}

/// Why a prediction cannot take an item, if it cannot.
pub(super) fn unsuitable(kept: &Prediction, item: &Feedback) -> Option<String> {
    match kept.origin.as_ref().map(|origin| origin.rows) {
        Some(rows @ 2..) if item.row.is_none() => Some(format!(
            "the request had {rows} rows; give the row, counted from 0"
        )),
        _ if item.is_nested && matches!(kept.output, ServedOutput::Text | ServedOutput::Value) => {
            Some("the label is a list or an object; expected one value".to_owned())
        }
        _ => unusable(kept.output, item.label.as_ref()?),
    }
}

/// Why a model cannot be scored against a label, if it cannot.
pub(super) fn unusable(output: ServedOutput, label: &str) -> Option<String> {
    match output {
        ServedOutput::Value if number(label).is_none() => {
            let label: String = label.chars().take(40).collect();
            Some(format!(
                "the model predicts numbers, but the label {label:?} is not a number such as 12.5"
            ))
        }
        ServedOutput::Other => {
            Some("the model predicts no class, number or text, so it takes ratings but not labels".to_owned())
        }
        _ => None,
    }
}
