//! What the owner states about a model's labels: how long they take, and which class a request without one has.
//!
//! The statement is stored in `Column::Meta` under `labelling/` ‖ model name, so that it holds for every version. It is applied when
//! predictions are read, never written into them, and no report to a series depends on it.

use std::ops::Range;

use fieldmark_api::traffic::Labelling;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Column, Read, StoreError};

use super::totals::{self, HOUR_MS};
use super::{Prediction, Truth, view};
use crate::kernel::context::{CommandResult, Context};
use crate::kernel::output::Reply;
use crate::kernel::table::Table;

const LABELLINGS: Table<Labelling> = Table::new(Column::Meta, b"labelling/");

/// The saved statement for the models of this name.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn saved(store: &dyn Read, name: &str) -> Result<Option<Labelling>, StoreError> {
    LABELLINGS.get(store, name.as_bytes())
}

pub(super) fn save(ctx: &mut Context<'_>, name: &str, labelling: Option<&Labelling>) -> CommandResult {
    ctx.write(|writes| match labelling {
        Some(labelling) => LABELLINGS.put(writes, name.as_bytes(), labelling),
        None => LABELLINGS.delete(writes, name.as_bytes()),
    });
    Ok(Ok(Reply::Recorded(Vec::new())))
}

/// The requests whose labels count. The default takes every label as it is stored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LabelScope {
    /// Their times; `None` for all.
    span_ms: Option<Range<u64>>,
    default_class: Option<String>,
}

impl LabelScope {
    /// The requests to a model from before `until_ms`. With a default class, only those after the last hour that has lost a request:
    /// eviction spares labelled requests, and a label for an evicted one is lost.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn new(
        store: &dyn Read,
        model: &RecordId,
        until_ms: u64,
        default_class: Option<String>,
    ) -> Result<Self, StoreError> {
        let mut from_ms = 0;
        if default_class.is_some() {
            let hours = totals::of_model(store, model)?;
            let evicted = hours.iter().rfind(|(_, hour)| hour.evicted > 0);
            from_ms = evicted.map_or(0, |(from_ms, _)| from_ms + HOUR_MS);
        }
        Ok(Self {
            span_ms: Some(from_ms..until_ms),
            default_class,
        })
    }

    /// The times of the requests, in Unix milliseconds.
    #[must_use]
    pub fn span_ms(&self) -> Range<u64> {
        self.span_ms.clone().unwrap_or(0..u64::MAX)
    }

    /// The class of a request without a label.
    #[must_use]
    pub fn default_class(&self) -> Option<&str> {
        self.default_class.as_deref()
    }

    /// The prediction with the label that counts.
    #[must_use]
    pub fn apply(&self, mut kept: Prediction) -> Prediction {
        let Some(span_ms) = &self.span_ms else { return kept };
        if !span_ms.contains(&kept.at_ms) {
            kept.truth = None;
        } else if let Some(class) = &self.default_class {
            let truth = kept.truth.get_or_insert_with(|| Truth {
                label: class.clone(),
                at_ms: 0,
                local: false,
                by_position: false,
                is_mark: false,
            });
            // Every request has a label, so the order in which they were given selects none.
            truth.local = false;
        }
        // After the wait, no label is late.
        kept.truth.iter_mut().for_each(|truth| truth.at_ms = kept.at_ms);
        kept
    }

    /// Visits the predictions of a model that can have feedback in this scope, as they are stored. With a default class, that reads
    /// all traffic.
    ///
    /// # Errors
    /// As [`view::each`].
    pub fn each_stored(
        &self,
        store: &dyn Read,
        model: &RecordId,
        mut visit: impl FnMut(Prediction) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        if self.default_class.is_none() {
            return view::each_with_feedback(store, model, visit);
        }
        view::each(store, |kept| {
            match kept.release == *model && (kept.has_feedback() || self.span_ms().contains(&kept.at_ms)) {
                true => visit(kept),
                false => Ok(()),
            }
        })
    }

    /// The same after [`Self::apply`].
    ///
    /// # Errors
    /// As [`view::each`].
    pub fn each(
        &self,
        store: &dyn Read,
        model: &RecordId,
        mut visit: impl FnMut(Prediction) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.each_stored(store, model, |kept| visit(self.apply(kept)))
    }
}
