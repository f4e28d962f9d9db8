//! Checks that the files of challenges and campaigns share. The bounds are those of the records that are signed.

use std::collections::BTreeSet;
use std::fmt;

use fieldmark_api::challenges::Mistake;
use fieldmark_ledger::catalogue::ResolveError;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{COMMITTEE_MAX, COMMITTEE_MIN, DELTA_PICO, EPSILON_MICRO, PATIENCE_MS_RANGE};
use fieldmark_protocol::text::{self, TextError};

use crate::specs::challenges::{SpecError, aggregator};

/// A file of which nothing is signed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// All that its author must change.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Mistakes(Vec<Mistake>),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Refused {
    /// Refuses a file that has mistakes.
    pub(crate) fn if_any(mistakes: Vec<Mistake>) -> Result<(), Self> {
        mistakes.is_empty().then_some(()).ok_or(Self::Mistakes(mistakes))
    }
}

impl From<SpecError> for Refused {
    fn from(error: SpecError) -> Self {
        let key = error.key();
        told(Err::<(), _>(error), key, None).map_or_else(Self::Store, |told| {
            Self::Mistakes(told.err().into_iter().collect())
        })
    }
}

/// Tells the author's mistakes from faults of the store.
pub(crate) fn told<T>(
    found: Result<T, SpecError>,
    key: &str,
    at: Option<usize>,
) -> Result<Result<T, Mistake>, StoreError> {
    let is_unknown = matches!(
        found,
        Err(SpecError::Resolve(ResolveError::NotFound { .. }) | SpecError::NoNode { .. })
    );
    match found {
        Ok(found) => Ok(Ok(found)),
        Err(SpecError::Store(error) | SpecError::Resolve(ResolveError::Store(error))) => Err(error),
        Err(error) => Ok(Err(Mistake {
            at,
            is_unknown,
            ..Mistake::new(key, error.to_string())
        })),
    }
}

/// The mistakes that were found.
#[derive(Debug, Default)]
pub(crate) struct Checks(pub(crate) Vec<Mistake>);

impl Checks {
    pub(crate) fn need(&mut self, holds: bool, key: &str, message: impl FnOnce() -> String) {
        if !holds {
            self.0.push(Mistake::new(key, message()));
        }
    }

    /// One of several things behind a key.
    pub(crate) fn say(&mut self, key: &str, at: Option<usize>, message: impl Into<String>) {
        self.0.push(Mistake {
            at,
            ..Mistake::new(key, message)
        });
    }

    pub(crate) fn range<T: PartialOrd + fmt::Display>(&mut self, key: &str, found: T, (least, most): (T, T)) {
        self.need((&least..=&most).contains(&&found), key, || {
            format!("must be between {least} and {most}, found {found}")
        });
    }

    /// The range of a key that may be absent.
    pub(crate) fn optional<T: PartialOrd + fmt::Display>(&mut self, key: &str, of: Option<T>, range: (T, T)) {
        if let Some(found) = of {
            self.range(key, found, range);
        }
    }

    /// A number whose bounds count parts of it, so many to one.
    fn real(&mut self, key: &str, found: f64, (least, most): (u64, u64), parts: f64) {
        let (least, most) = (least as f64 / parts, most as f64 / parts);
        self.need((least..=most).contains(&found), key, || {
            format!("must be between {least:?} and {most:?}, found {found}")
        });
    }

    pub(crate) fn epsilon(&mut self, key: &str, found: f64) {
        self.real(key, found, EPSILON_MICRO, 1e6);
    }

    pub(crate) fn delta(&mut self, found: f64) {
        self.real("delta", found, DELTA_PICO, 1e12);
    }

    /// How long the committee may take; 0 selects the default.
    pub(crate) fn patience(&mut self, seconds: u64) {
        if seconds != 0 {
            let (least, most) = PATIENCE_MS_RANGE;
            self.range("patience_seconds", seconds, (least / 1_000, most / 1_000));
        }
    }

    /// A list with a bounded number of items, none of them twice.
    pub(crate) fn list(&mut self, key: &str, items: &[String], (least, most): (usize, usize), what: &str) {
        self.need((least..=most).contains(&items.len()), key, || {
            format!("expected {least} to {most} {what}, found {}", items.len())
        });
        let mut seen = BTreeSet::new();
        for (at, item) in items.iter().enumerate() {
            if !seen.insert(item) {
                self.say(
                    key,
                    Some(at),
                    format!("duplicate entry '{item}'; remove one of them"),
                );
            }
        }
    }

    pub(crate) fn committee(&mut self, committee: &[String]) {
        let found = committee.len();
        self.need((COMMITTEE_MIN..=COMMITTEE_MAX).contains(&found), "committee", || {
            format!(
                "expected {COMMITTEE_MIN} to {COMMITTEE_MAX} aggregators, found {found}; a single aggregator provides no privacy"
            )
        });
        self.list("committee", committee, (0, usize::MAX), "aggregators");
    }

    pub(crate) fn text(&mut self, key: &str, at: Option<usize>, checked: Result<(), TextError>) {
        if let Err(error) = checked {
            self.say(key, at, error.to_string());
        }
    }

    pub(crate) fn name(&mut self, key: &str, at: Option<usize>, what: &'static str, name: &str) {
        let Err(error) = text::name(what, name) else {
            return;
        };
        let letter = |c: char| {
            let fits = c.is_ascii_alphanumeric() || matches!(c, '_' | '.');
            if fits { c } else { '-' }
        };
        let instead: String = name.trim().to_lowercase().chars().map(letter).collect();
        let instead = instead.trim_matches(['-', '_', '.']);
        let instead = match text::name(what, instead) {
            Ok(()) => format!("; write '{instead}'"),
            Err(_) => String::new(),
        };
        self.say(key, at, format!("{error}{instead}"));
    }

    /// That a node knows all names of a list, and that no two of them mean the same. `means` gives what is to be there once.
    pub(crate) fn known(
        &mut self,
        key: &str,
        names: &[String],
        means: impl Fn(&str) -> Result<Vec<Vec<u8>>, SpecError>,
    ) -> Result<(), StoreError> {
        let mut seen = BTreeSet::new();
        for (at, name) in names.iter().enumerate() {
            if key == "eligible" && name == crate::specs::challenges::INVITED {
                continue;
            }
            match told(means(name), key, Some(at))? {
                Ok(means) => {
                    let is_new = means.iter().all(|id| !seen.contains(id));
                    seen.extend(means);
                    // What is written twice is told without a node.
                    if !is_new && names.iter().take(at).all(|other| other != name) {
                        let message =
                            format!("'{name}' is already listed under another name; remove one of them");
                        self.say(key, Some(at), message);
                    }
                }
                Err(mistake) => self.0.push(mistake),
            }
        }
        Ok(())
    }

    /// That a node knows the members of a committee as aggregators.
    pub(crate) fn known_committee(&mut self, store: &dyn Read, names: &[String]) -> Result<(), StoreError> {
        self.known("committee", names, |text| {
            let seat = aggregator(store, text)?;
            Ok([seat.identity, seat.node_key, seat.hpke_key]
                .map(|key| key.to_vec())
                .into())
        })
    }
}
