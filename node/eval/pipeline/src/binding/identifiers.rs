//! Notices a column that seems to identify persons with several records, in data that is read without `--person`.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};

use fieldmark_eval::Samples;
use fieldmark_node_data::{
    DataKind, DatasetFile, Source, TableStream, View, is_gap, names_person, open_with,
};

/// Last words of the names of such columns, besides those that name a person.
const IDENTIFYING: [&str; 8] = ["id", "uuid", "guid", "mrn", "ssn", "iban", "email", "pseudonym"];
/// Most columns that are watched, and values of each that are counted: those with the smallest hashes.
const COLUMNS_MAX: usize = 32;
const VALUES_MAX: usize = 4_096;
/// With fewer distinct values, a column is a category.
const VALUES_MIN: usize = 10;
/// Most images or recordings that are decoded for this.
const DECODED_MAX: usize = 512;

/// Counts the values of the columns that may identify persons.
#[derive(Debug, Default)]
pub struct Identifiers(Vec<Watched>);

#[derive(Debug)]
struct Watched {
    name: String,
    /// Its index among the features, if it is one, or among the columns of a log.
    feature: Option<usize>,
    /// Whether its name, or else every value so far, looks like that of an identifier.
    is_named: bool,
    has_codes: bool,
    counts: BTreeMap<u64, u64>,
}

impl Watched {
    fn new(name: &str, feature: Option<usize>) -> Self {
        Self {
            name: name.to_owned(),
            feature,
            is_named: names_identifier(name),
            has_codes: true,
            counts: BTreeMap::new(),
        }
    }

    fn count(&mut self, value: impl Hash) {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        *self.counts.entry(hasher.finish()).or_default() += 1;
        if self.counts.len() > VALUES_MAX {
            self.counts.pop_last();
        }
    }

    fn count_text(&mut self, text: &str) {
        if text.is_empty() || is_gap(text) {
            return;
        }
        // Such as P-00417, and unlike words, dates and short codes.
        self.has_codes &= text.len() >= 6
            && !text.contains([' ', ':'])
            && text.contains(char::is_alphabetic)
            && text.bytes().filter(u8::is_ascii_digit).count() >= 4;
        self.count(text);
    }
}

/// Whether a name is like `patient_id`, `CustomerID`, `userid`, `account_no` or `patient`.
fn names_identifier(name: &str) -> bool {
    let lower = name.to_lowercase();
    let last = lower
        .rsplit(|c: char| !c.is_alphanumeric())
        .next()
        .unwrap_or_default();
    IDENTIFYING.contains(&last) || name.ends_with("ID") || name.ends_with("Id") || names_person(name)
}

impl Identifiers {
    /// For the records of a file, which [`Self::add`] then takes.
    #[must_use]
    pub fn of(file: &DatasetFile) -> Self {
        let attributes = file.profile().attributes.iter();
        let features = file.summary().columns.iter().enumerate();
        let features = features
            .filter(|(_, name)| names_identifier(name))
            .map(|(at, name)| (Some(at), name));
        let watched = |(feature, name): (Option<usize>, &String)| Watched::new(name, feature);
        let columns = features.chain(attributes.map(|column| (None, &column.name)));
        let is_open = file.reading().person.is_none() && !file.reading().no_person;
        Self::watching(columns.filter(|_| is_open).map(watched))
    }

    /// For the columns of a log that have no role, each with its index. [`Self::add_row`] then takes its rows.
    #[must_use]
    pub fn of_log<'n>(columns: impl Iterator<Item = (usize, &'n String)>) -> Self {
        Self::watching(columns.map(|(at, name)| Watched::new(name, Some(at))))
    }

    fn watching(columns: impl Iterator<Item = Watched>) -> Self {
        let mut all = Vec::from_iter(columns);
        all.sort_by_key(|column| !column.is_named);
        all.truncate(COLUMNS_MAX);
        Self(all)
    }

    /// Counts the current row of a log.
    pub fn add_row(&mut self, table: &TableStream) {
        self.0.retain(|column| column.is_named || column.has_codes);
        for column in &mut self.0 {
            if let Some(at) = column.feature {
                column.count_text(&table.text(at));
            }
        }
    }

    /// Whether a file with these columns can have one, so that opening it again is worth the time.
    #[must_use]
    pub fn are_possible(profile: &fieldmark_results::Profile) -> bool {
        !profile.attributes.is_empty()
            || profile
                .features
                .iter()
                .any(|column| names_identifier(&column.name))
    }

    /// Counts one record.
    pub fn add(&mut self, source: &Source) {
        for column in self
            .0
            .iter_mut()
            .filter(|column| column.is_named || column.has_codes)
        {
            if let Some(at) = column.feature {
                let view = source.views.values().next();
                let number = view.and_then(View::numbers).and_then(|numbers| numbers.get(at));
                if let Some(number) = number.filter(|number| !number.is_nan()) {
                    column.count(number.to_bits());
                }
            } else if let Some(text) = source.attributes.get(&column.name) {
                column.count_text(text);
            }
        }
    }

    /// Counts the cells of a table of scores or predictions, unless it names persons or has several rows for a record.
    pub(super) fn of_scores(samples: &Samples) -> Self {
        let records = || samples.records.iter().chain(&samples.unlabelled);
        if records().any(|record| record.person.is_some() || record.view.is_some()) {
            return Self(Vec::new());
        }
        let watch = |(at, name): (usize, &Option<String>)| {
            // In a benchmark's results, `subject` is the topic.
            let name = name
                .as_deref()
                .filter(|name| !name.eq_ignore_ascii_case("subject"))?;
            let mut column = Watched::new(name, None);
            for record in records() {
                if !column.is_named && !column.has_codes {
                    break;
                }
                column.count_text(record.cells.lines().nth(at).unwrap_or_default());
            }
            Some(column)
        };
        Self(samples.columns.iter().enumerate().filter_map(watch).collect())
    }

    /// Reads a file again, for as long as a column may be an identifier. Whoever reads it next reports its errors.
    pub(crate) fn read(file: &DatasetFile) -> Self {
        let mut identifiers = Self::of(file);
        if identifiers.0.is_empty() {
            return identifiers;
        }
        let limit = match file.summary().kind {
            DataKind::Pictures | DataKind::Audio => DECODED_MAX,
            _ => usize::MAX,
        };
        let again = file
            .again()
            .or_else(|| open_with(file.path(), file.reading()).ok());
        let records = again.and_then(|file| file.records_with(&[0; 32]).ok());
        for source in records.into_iter().flatten().map_while(Result::ok).take(limit) {
            identifiers.add(&source);
            if !identifiers
                .0
                .iter()
                .any(|column| column.is_named || column.has_codes)
            {
                break;
            }
        }
        identifiers
    }

    /// Each such column whose values repeat, with the most records that have one value.
    pub(crate) fn repeated(&self) -> Vec<(String, u64)> {
        let repeating = self.0.iter().filter_map(|column| {
            let most = column.counts.values().copied().max().filter(|most| *most > 1)?;
            ((column.is_named || column.has_codes) && column.counts.len() >= VALUES_MIN)
                .then(|| (column.name.clone(), most))
        });
        repeating.take(3).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeating_identifiers_are_named_and_categories_are_not() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("visits.csv");
        let row = |at: u32| {
            format!(
                "{at},a,{},AB{:05},{at},{},ward {},2026-01-{:02},{}\n",
                at / 3,
                at / 2,
                at % 4,
                at % 20,
                at % 28 + 1,
                at % 50
            )
        };
        let header = "id,label,Patient Nr,ref,order_id,site_id,ward,day,paid\n";
        std::fs::write(&path, header.to_owned() + &String::from_iter((0..300).map(row))).unwrap();
        let file = fieldmark_node_data::open(&path).unwrap();
        let repeated = Identifiers::read(&file).repeated();
        assert_eq!(repeated, [("Patient Nr".to_owned(), 3), ("ref".to_owned(), 2)]);
    }
}
