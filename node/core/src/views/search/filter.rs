//! Validated queries, their filters, and notes about values that no release has.
//!
//! An invalid runtime, access or size is an error. Any task, language, licence, tag or author may exist somewhere, so an unknown
//! one matches nothing and gets a note.

use fieldmark_api::releases::{Search, Sort};
use fieldmark_ledger::catalogue::resolve::PREFIX_DIGITS_MIN;
use fieldmark_ledger::catalogue::unlikeness;
use fieldmark_protocol::Runtime;
use fieldmark_protocol::release::Access;

use super::inputs::{Inputs, Offer};
use super::postings::Interner;
use super::text::fold;
use super::{Document, Index, Publisher};

/// Results on a page, unless the query says otherwise.
const LIMIT_DEFAULT: usize = 100;
/// Most values of one filter.
const VALUES_MAX: usize = 32;
/// Most values that a note suggests.
const SUGGESTIONS_MAX: usize = 6;
/// From this length on, hex digits mean an identity and never a name, so that nobody can take another's fingerprint as a name.
const FINGERPRINT_DIGITS: usize = 10;

/// An invalid filter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FilterError {
    #[error("unknown {filter} '{found}'; expected one of: {expected}")]
    Unknown {
        filter: &'static str,
        found: String,
        expected: String,
    },
    #[error("invalid size '{0}'; expected a number with a unit, such as 500MB or 1.5GiB")]
    Size(String),
    #[error("the {0} filter has more than {VALUES_MAX} values")]
    TooMany(&'static str),
}

/// A validated search.
#[derive(Debug, Clone)]
pub struct Query {
    pub(super) text: String,
    tag: Vec<String>,
    tasks: Vec<String>,
    languages: Vec<String>,
    licenses: Vec<String>,
    authors: Vec<String>,
    runtimes: Vec<Runtime>,
    access: Vec<Access>,
    size_max: u64,
    pub(super) fits: bool,
    pub(super) sort: Sort,
    pub(super) offset: usize,
    pub(super) limit: usize,
    /// Whether only one version of each model is a result.
    pub latest_only: bool,
    /// A dataset, and how results must fit it. They are then not withdrawn.
    pub data: Option<(Inputs, Fit)>,
}

/// How a release fits a dataset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fit {
    Wholly,
    /// It needs a few more columns.
    Nearly,
}

impl Query {
    /// Validates a search.
    ///
    /// # Errors
    /// [`FilterError`], with the valid values.
    pub fn new(search: &Search) -> Result<Self, FilterError> {
        let runtimes: Vec<_> = (Runtime::known().iter())
            .map(|facts| (facts.name, facts.runtime.clone()))
            .collect();
        let size_max = match search.size_max.trim() {
            "" => u64::MAX,
            size => bytes(size).ok_or_else(|| FilterError::Size(size.to_owned()))?,
        };
        Ok(Self {
            text: search.text.clone(),
            tag: (!search.tag.is_empty())
                .then(|| fold(&search.tag))
                .into_iter()
                .collect(),
            tasks: values("task", &search.task)?,
            languages: values("language", &search.language)?,
            licenses: values("licence", &search.license)?,
            authors: values("author", &search.author)?,
            runtimes: chosen("runtime", &search.runtime, &runtimes)?,
            access: chosen(
                "access",
                &search.access,
                &Access::ALL.map(|one| (one.name(), one)),
            )?,
            size_max,
            fits: search.fits,
            sort: search.sort,
            offset: search.offset,
            limit: search.limit.unwrap_or(LIMIT_DEFAULT),
            latest_only: false,
            data: None,
        })
    }
}

/// The folded values of a comma-separated list.
fn values(filter: &'static str, list: &str) -> Result<Vec<String>, FilterError> {
    let values = list.split(',').map(str::trim).filter(|value| !value.is_empty());
    let values: Vec<String> = values.take(VALUES_MAX + 1).map(fold).collect();
    match values.len() > VALUES_MAX {
        true => Err(FilterError::TooMany(filter)),
        false => Ok(values),
    }
}

/// The values of a list, from a closed set.
fn chosen<T: Clone>(filter: &'static str, list: &str, known: &[(&str, T)]) -> Result<Vec<T>, FilterError> {
    let choose = |found: String| match known.iter().find(|(name, _)| *name == found) {
        Some((_, value)) => Ok(value.clone()),
        None => Err(FilterError::Unknown {
            filter,
            found,
            expected: known.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", "),
        }),
    };
    values(filter, list)?.into_iter().map(choose).collect()
}

/// A size with a decimal (`500MB`, `2G`) or binary (`1.5GiB`) unit. `7B` is refused: it usually means 7 billion parameters.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "not negative, and saturates"
)]
fn bytes(size: &str) -> Option<u64> {
    let digits = size.find(|c: char| !c.is_ascii_digit() && c != '.');
    let (number, unit) = size.split_at(digits.unwrap_or(size.len()));
    let number: f64 = number.parse().ok()?;
    let unit = unit.trim().to_ascii_lowercase();
    if unit.is_empty() {
        return Some(number as u64);
    }
    let (prefix, rest) = unit.split_at_checked(1)?;
    let power = (1..)
        .zip(["k", "m", "g", "t"])
        .find(|(_, name)| *name == prefix)?
        .0;
    let base: f64 = match rest {
        "" | "b" => 1000.0,
        "i" | "ib" => 1024.0,
        _ => return None,
    };
    Some((number * base.powi(power)).round() as u64)
}

/// Which values of a table are accepted, by their numbers; `None` if there is no filter.
type Accepted = Option<Vec<bool>>;

fn accepts(accepted: &Accepted, number: usize) -> bool {
    accepted
        .as_ref()
        .is_none_or(|accepted| accepted.get(number) == Some(&true))
}

/// A query's filters, resolved against an index.
pub(super) struct Filter<'a> {
    index: &'a Index,
    query: &'a Query,
    tags: Accepted,
    tasks: Accepted,
    languages: Accepted,
    licenses: Accepted,
    publishers: Accepted,
    data: Option<(Offer<'a>, Fit)>,
}

impl<'a> Filter<'a> {
    pub(super) fn new(index: &'a Index, query: &'a Query, notes: &mut Vec<String>) -> Self {
        let mut resolve = |what, table, wanted: &[String], rule: Rule, of: Column| {
            let unknown = wanted.iter().filter(|value| !is_known(table, value));
            notes.extend(unknown.map(|value| suggest(index, (what, table, of), value)));
            (!wanted.is_empty()).then(|| accepted(table, wanted, rule))
        };
        let (tags, tasks, languages, licenses): (Column, Column, Column, Column) = (
            |document| &document.tags,
            |document| std::slice::from_ref(&document.task),
            |document| &document.languages,
            |document| std::slice::from_ref(&document.license),
        );
        Self {
            index,
            query,
            tags: resolve("tag", &index.tags, &query.tag, is_listed, tags),
            tasks: resolve("task", &index.tasks, &query.tasks, is_listed, tasks),
            languages: resolve(
                "language",
                &index.languages,
                &query.languages,
                is_spoken,
                languages,
            ),
            licenses: resolve(
                "licence",
                &index.licenses,
                &query.licenses,
                is_permitted,
                licenses,
            ),
            data: query
                .data
                .as_ref()
                .map(|(inputs, fit)| (index.offer(inputs), *fit)),
            publishers: (!query.authors.is_empty()).then(|| publishers(index, &query.authors, notes)),
        }
    }

    pub(super) fn accepts(&self, document: &Document) -> bool {
        let query = self.query;
        let languages = || {
            let card = document
                .card
                .iter()
                .filter_map(|card| self.index.cards.get(*card));
            document
                .languages
                .iter()
                .chain(card.flat_map(|card| &card.languages))
        };
        let takes = |(offer, fit): &(Offer<'_>, Fit)| match (&document.needs, fit) {
            (Some(needs), Fit::Wholly) => offer.fits(needs),
            (Some(needs), Fit::Nearly) => offer.nearly_fits(needs),
            (None, _) => false,
        };
        document.size_bytes <= query.size_max
            && self
                .data
                .as_ref()
                .is_none_or(|data| !document.withdrawn && takes(data))
            && (query.runtimes.is_empty() || query.runtimes.contains(&document.runtime))
            && (query.access.is_empty() || query.access.contains(&document.access))
            && accepts(&self.tasks, document.task)
            && accepts(&self.licenses, document.license)
            && accepts(&self.publishers, document.publisher)
            && (self.tags.is_none() || document.tags.iter().any(|tag| accepts(&self.tags, *tag)))
            && (self.languages.is_none() || languages().any(|language| accepts(&self.languages, *language)))
    }
}

/// Whether a release's value satisfies the values of a filter.
type Rule = fn(&str, &[String]) -> bool;
/// A release's values in one table.
type Column = fn(&Document) -> &[usize];

fn accepted(table: &Interner, wanted: &[String], rule: Rule) -> Vec<bool> {
    let mut accepted = vec![false; table.len()];
    for (value, number) in table.iter() {
        if let Some(slot) = accepted.get_mut(number) {
            *slot = rule(value, wanted);
        }
    }
    accepted
}

fn is_listed(value: &str, wanted: &[String]) -> bool {
    wanted.iter().any(|one| one == value)
}

/// `pt` includes `pt-BR`.
fn is_spoken(language: &str, wanted: &[String]) -> bool {
    let base = language.split_once(['-', '_']);
    is_listed(language, wanted) || base.is_some_and(|(base, _)| is_listed(base, wanted))
}

/// A release under several licences at once needs all of them to be listed, and one with a choice needs one.
fn is_permitted(license: &str, wanted: &[String]) -> bool {
    let mut choices = license.split(" or ");
    is_listed(license, wanted)
        || choices.any(|choice| choice.split(" and ").all(|one| is_listed(one, wanted)))
}

/// Whether a value occurs in a table, also as one of several licences or as a language with a region.
fn is_known(table: &Interner, value: &str) -> bool {
    let is_part = |known: &str| {
        let region = known.strip_prefix(value).filter(|_| value.len() <= 3);
        region.is_some_and(|region| region.starts_with(['-', '_']))
            || (known.contains(' ') && known.split(' ').any(|part| part == value))
    };
    table.get(value).is_some() || table.iter().any(|(known, _)| is_part(known))
}

/// The note for an unknown value: similar values, or else the most common ones.
fn suggest(index: &Index, (what, table, of): (&str, &Interner, Column), value: &str) -> String {
    let mut counts = vec![0_usize; table.len()];
    for number in index
        .documents
        .iter()
        .filter(|document| document.counts)
        .flat_map(of)
    {
        counts.get_mut(*number).into_iter().for_each(|count| *count += 1);
    }
    let known = table.iter().filter(|(known, _)| !known.is_empty());
    let mut known: Vec<_> = known
        .map(|(known, number)| (counts.get(number).copied(), known))
        .collect();
    known.sort_by_key(|(count, _)| std::cmp::Reverse(*count));
    let known = known.into_iter().map(|(_, known)| known);
    let common: Vec<&str> = known.clone().take(SUGGESTIONS_MAX).collect();
    let advice = match similar(value, known) {
        Some(advice) if value.len() > 2 => advice,
        _ if common.is_empty() => String::new(),
        _ => format!("; the most common are {}", common.join(", ")),
    };
    format!("no release has the {what} '{value}'{advice}")
}

/// `; did you mean …?`, if a known value looks like this one.
fn similar<'k>(value: &str, known: impl Iterator<Item = &'k str>) -> Option<String> {
    let letters = |text: &str| text.replace(|c: char| !c.is_alphanumeric(), "");
    let value = letters(value);
    let alike = known.filter_map(|known| Some((unlikeness(&value, &letters(known))?, known)));
    let (_, nearest) = alike.min_by_key(|(distance, _)| *distance)?;
    Some(format!("; did you mean '{nearest}'?"))
}

/// The publishers that the values of the author filter mean.
fn publishers(index: &Index, wanted: &[String], notes: &mut Vec<String>) -> Vec<bool> {
    let mut accepted = vec![false; index.publishers.len()];
    for value in wanted {
        let digits: Option<Vec<u32>> = value.chars().map(|digit| digit.to_digit(16)).collect();
        let digits = digits.filter(|digits| (PREFIX_DIGITS_MIN..=64).contains(&digits.len()));
        let may_be_name = digits
            .as_ref()
            .is_none_or(|digits| digits.len() < FINGERPRINT_DIGITS);
        let is_meant = |publisher: &Publisher| {
            let key = publisher.identity.as_bytes().iter();
            let key = key.flat_map(|byte| [byte >> 4, byte & 15]).map(u32::from);
            (digits.as_ref()).is_some_and(|digits| key.zip(digits).all(|(ours, theirs)| ours == *theirs))
                || (may_be_name && publisher.reputation.name == *value)
        };
        let mut count = 0;
        for (slot, _) in accepted
            .iter_mut()
            .zip(&index.publishers)
            .filter(|(_, one)| is_meant(one))
        {
            (*slot, count) = (true, count + 1);
        }
        let names = index.publishers.iter().map(|one| one.reputation.name.as_str());
        match count {
            0 => notes.push(format!(
                "no release has the author '{value}'{}",
                similar(value, names).unwrap_or_default()
            )),
            1 => {}
            _ => notes.push(format!(
                "{count} vendors match '{value}'; give a fingerprint to select one"
            )),
        }
    }
    accepted
}
