//! How a row is made of the cells of its columns.

use core::fmt::NumBuffer;
use std::borrow::Cow;

use icu_normalizer::ComposingNormalizerBorrowed;

use super::Columns;
use crate::contract::notation;
use crate::date;
use crate::error::{DataError, Location, shortened};
use crate::layout::Kind;
use crate::roles::is_total;
use crate::row::{Buffers, CLEAN, Row};
use crate::source::{Preference, Target, TargetKind, View};
use crate::table::{Cell, Cells};
use crate::used::spelling;
use crate::value::{Decimal, is_gap, is_no_number, number, trimmed, whole_number, without_zeros};

/// Most bytes of a text.
const TEXT_BYTES_MAX: usize = fieldmark_fl::corrupt::text::TEXT_BYTES_MAX;
/// From here on, numbers with a point can no longer tell neighbouring whole numbers apart.
const WHOLE_MAX: f64 = 9_007_199_254_740_992.0;

impl Columns {
    /// Makes a row of its cells and counts those that are missing.
    pub(crate) fn row(
        &self,
        location: Location,
        cells: &(impl Cells + ?Sized),
        missing: &mut [u64],
        buffers: Buffers,
    ) -> Result<Row, DataError> {
        let view = match self.roles.text {
            Some(at) => View::Text(self.text(location, cells.cell(at))?),
            None => View::Numbers(self.numbers(location, cells, missing, buffers.numbers)?),
        };
        let optional = |at: usize| {
            let word = Some(self.word(cells.cell(at)));
            word.filter(|word| !word.is_empty() && !self.roles.is_gap(word))
        };
        let mut attributes = buffers.attributes;
        attributes.resize(self.attributes.len(), None);
        for ((at, _, kind), value) in self.attributes.iter().zip(&mut attributes) {
            *value = self.attribute(cells.cell(*at), *kind, value.take().unwrap_or_default());
            if value.as_deref().is_none_or(|word| self.roles.is_gap(word))
                && let Some(count) = missing.get_mut(*at)
            {
                *count += 1;
            }
        }
        let mut row = Row {
            location,
            attributes,
            record_id: self.id(location, cells.cell(self.roles.id), buffers.id)?,
            slice: self
                .roles
                .slice
                .map(|at| self.word(cells.cell(at)))
                .map(|slice| {
                    if crate::is_sql_null(&slice) {
                        String::new()
                    } else {
                        slice
                    }
                })
                .filter(|slice| !slice.is_empty() || !self.is_free_form())
                .map_or(Cow::Borrowed(CLEAN), Cow::Owned),
            target: self.target(location, cells.cell(self.roles.label), buffers.label)?,
            group: self.roles.group.and_then(optional),
            view,
            spellings: Vec::new(),
        };
        if let Some((at, ..)) = self.person.and_then(|person| self.attributes.get(person)) {
            // 32 bits have 29 fewer for the digits.
            let cell = match cells.cell(*at) {
                Cell::Number(number) if cells.is_single_precision(*at) => {
                    Cell::Number(number * f64::from(1 << 29))
                }
                cell => cell,
            };
            self.check_digits(location, *at, cell)?;
        }
        if self.options.contract.is_some() {
            self.check_declared(&row, cells)?;
        }
        if self.has_spellings() {
            row.spellings = self.spellings(&row, cells);
        }
        if self.is_free_form() && !self.is_text() && self.features.is_empty() {
            row.view = View::Text(row.remainder());
        }
        row.check(&self.path, self.options.target)?;
        Ok(row)
    }

    /// Under a data contract, refuses a date whose order only other rows could settle, and a row that would be slow to read.
    fn check_declared(&self, row: &Row, cells: &(impl Cells + ?Sized)) -> Result<(), DataError> {
        let mut bytes = 0;
        for ((at, name, kind), value) in self.attributes.iter().zip(&row.attributes) {
            bytes += value.as_ref().map_or(0, String::len);
            if bytes > TEXT_BYTES_MAX {
                return Err(self.value(
                    row.location,
                    name,
                    "",
                    "at most 1 MiB, with the row's other strings",
                    "shorten it",
                ));
            }
            if matches!(kind, Kind::Dates(_)) && value.is_none() && !cells.cell(*at).is_missing() {
                let found = cells.cell(*at).text();
                return Err(self.value(row.location, name, &found, "a date", "use the format 2026-12-20"));
            }
        }
        Ok(())
    }

    /// The number in a text.
    fn number(&self, text: &str) -> Option<f64> {
        match self.options.contract {
            Some(_) => notation::number(text, self.options.fixed_decimal()),
            None => number(text, self.decimal),
        }
    }

    /// What to do about a text that is not a number, if a data contract requires one.
    fn declared_number_fix(&self) -> Option<&'static str> {
        self.options.contract.as_ref()?;
        Some(match self.options.decimal {
            None => "use digits, without a unit",
            Some(_) => "use digits and the separator given in --decimal",
        })
    }

    /// The original text of the cells that models read as strings, where parsing has changed it.
    pub(crate) fn spellings(&self, row: &Row, cells: &(impl Cells + ?Sized)) -> Vec<(String, String)> {
        let mut spellings = Vec::new();
        for ((at, name), number) in self.features.iter().zip(row.view.numbers().unwrap_or_default()) {
            // A number from --fill stays.
            if self.spelled.contains(at) && (number.is_nan() || !cells.cell(*at).is_missing()) {
                spellings.extend(spelling(name, &number.to_string(), self.word(cells.cell(*at))));
            }
        }
        for ((at, name, _), value) in self.attributes.iter().zip(&row.attributes) {
            if self.spelled.contains(at) {
                spellings.extend(spelling(
                    name,
                    value.as_deref().unwrap_or_default(),
                    self.word(cells.cell(*at)),
                ));
            }
        }
        spellings
    }

    /// The error for a table in which no row has a label, from its first row.
    pub(crate) fn unlabelled_error(&self, location: Location, found: &str) -> DataError {
        let column = self.names.get(self.roles.label).map_or("label", String::as_str);
        let fix = "all records are unlabelled; select another column with --label or, if this value is a class, list all classes with --labels";
        self.value(location, column, found, "a label", fix)
    }

    /// Whether an attribute has no value. Among words, one that may stand for a missing value is kept: to a model that knows
    /// it, and to a condition that names it, it is a word like others. The first releases knew only empty ones.
    fn is_missing(&self, cell: Cell<'_>, kind: Kind) -> bool {
        match cell {
            Cell::Text(text)
                if self.released
                    || kind == Kind::Words
                    || kind == Kind::Numbers && self.options.contract.is_some() =>
            {
                text.trim().is_empty()
            }
            cell => cell.is_missing(),
        }
    }

    /// A cell as a word: letters with accents are one letter, however the file has them.
    fn word(&self, cell: Cell<'_>) -> String {
        self.word_in(cell, String::new())
    }

    /// As [`Self::word`], reusing the memory of `text`.
    fn word_in(&self, cell: Cell<'_>, mut text: String) -> String {
        text.clear();
        match cell {
            Cell::Text(own) => text.push_str(trimmed(own)),
            Cell::Integer(number) => text.push_str(number.format_into(&mut NumBuffer::new())),
            other => text = other.text(),
        }
        if self.released || text.is_ascii() {
            return text;
        }
        ComposingNormalizerBorrowed::new_nfc()
            .normalize(&text)
            .into_owned()
    }

    /// The id, in one form however its digits are written.
    fn id(&self, location: Location, cell: Cell<'_>, buffer: String) -> Result<String, DataError> {
        let mut text = match cell {
            _ if self.roles.are_by_row() => return Ok(location.record_id_in(buffer)),
            // The same instant is the same record in any time zone.
            Cell::Moment(moment, _) => moment.at_offset(0).text(),
            cell => self.word_in(cell, buffer),
        };
        let is_whole = || !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        if self.released || matches!(cell, Cell::Text(_)) && is_whole() {
            return Ok(text);
        }
        let name = self.names.get(self.roles.id).map_or("", String::as_str);
        self.check_digits(location, self.roles.id, cell)?;
        if is_total(&text) {
            let fix = "remove the row if it is a totals row, or give the record another id";
            return Err(self.value(location, name, &text, "a record id", fix));
        }
        if is_gap(&text) && self.roles.file.is_none() {
            text.clear();
        }
        if let Some(whole) = without_zeros(&text) {
            text.truncate(whole);
        }
        Ok(text)
    }

    /// Refuses an identifier that was rounded when it was saved.
    pub(crate) fn check_digits(
        &self,
        location: Location,
        column: usize,
        cell: Cell<'_>,
    ) -> Result<(), DataError> {
        let is_rounded = match cell {
            Cell::Number(number) => number.abs() >= WHOLE_MAX,
            Cell::Text(text) => has_lost_digits(trimmed(text)),
            _ => false,
        };
        if !is_rounded {
            return Ok(());
        }
        let detail = format!(
            "{location}, column '{}': the id{} is stored as a floating-point number and has lost digits, so several records may share it; save ids as strings \
             or integers",
            shortened(self.names.get(column).map_or("", String::as_str)),
            // A person's identifier must not reach a log.
            if self
                .person
                .and_then(|person| self.attributes.get(person))
                .is_some_and(|(at, ..)| *at == column)
            {
                String::new()
            } else {
                format!(" '{}'", shortened(&self.word(cell)))
            }
        );
        Err(DataError::options(&self.path, detail))
    }

    fn text(&self, location: Location, cell: Cell<'_>) -> Result<String, DataError> {
        let text = match cell {
            Cell::Text(text) => text.to_owned(),
            other => other.text(),
        };
        if self.is_free_form() && (self.options.corruptions.is_empty() || text.len() <= TEXT_BYTES_MAX) {
            return Ok(text);
        }
        let column = self.roles.text.and_then(|at| self.names.get(at));
        let column = column.map_or("text", String::as_str);
        if text.trim().is_empty() || crate::is_sql_null(&text) {
            return Err(self.value(
                location,
                column,
                "",
                "non-empty text",
                "add the text or remove the record",
            ));
        }
        if text.len() > TEXT_BYTES_MAX {
            return Err(self.value(location, column, &text, "at most 1 MiB of text", "split the text"));
        }
        Ok(text)
    }

    /// The attribute of a cell; `None` where it is missing, or no date in a column of dates.
    fn attribute(&self, cell: Cell<'_>, kind: Kind, buffer: String) -> Option<String> {
        if self.is_missing(cell, kind) {
            return None;
        }
        match (cell, kind) {
            (Cell::Moment(_, raw) | Cell::Clock(_, raw), _) if self.released => Some(raw.to_string()),
            (Cell::Text(text), Kind::Dates(order)) => {
                date::moment(text.trim(), order).map(date::Moment::text)
            }
            // A number that others would read differently gets the spelling of programs; words stay words.
            (Cell::Text(text), Kind::Numbers) if !self.released && !self.is_plain(text.trim()) => {
                let found = self.number(text.trim());
                let found = found.filter(|_| !text.trim().starts_with(char::is_alphabetic));
                Some(found.map_or_else(|| self.word(cell), |number| number.to_string()))
            }
            (cell, _) => Some(self.word_in(cell, buffer)),
        }
    }

    /// Whether programs read a number as the file means it.
    fn is_plain(&self, text: &str) -> bool {
        let means_decimals = self.decimal == Decimal::Point || !text.contains('.');
        means_decimals && text.parse::<f64>().is_ok()
    }

    fn numbers(
        &self,
        location: Location,
        cells: &(impl Cells + ?Sized),
        missing: &mut [u64],
        mut numbers: Vec<f64>,
    ) -> Result<Vec<f64>, DataError> {
        numbers.clear();
        numbers.reserve_exact(self.features.len());
        let mut wrong = None;
        if self.options.range.is_none() {
            cells.plain_numbers(&self.features, self.decimal, &mut numbers);
        }
        for (at, name) in self.features.iter().skip(numbers.len()) {
            let cell = cells.cell(*at);
            let found = match cell {
                Cell::Text(text) => {
                    let text = trimmed(text);
                    self.number(text)
                        .map_or_else(|| (!is_no_number(text)).then_some(Err(())), |n| Some(Ok(n)))
                }
                Cell::Number(number) => (!number.is_nan()).then_some(Ok(number)),
                #[expect(clippy::cast_precision_loss, reason = "above 2^53 rounded, as in NumPy")]
                Cell::Integer(number) => Some(Ok(number as f64)),
                #[expect(clippy::cast_precision_loss, reason = "as the first releases gave them")]
                Cell::Moment(_, raw) | Cell::Clock(_, raw) => Some(Ok(raw as f64)),
                Cell::Missing => None,
            };
            if found.is_none()
                && let Some(count) = missing.get_mut(*at)
            {
                *count += 1;
            }
            let number = match (found, self.options.fill) {
                (Some(Ok(number)), _) if self.options.range.is_none() && number.is_finite() => {
                    numbers.push(number);
                    continue;
                }
                (Some(Ok(number)), _) if number.is_finite() || !self.is_free_form() => {
                    self.bounded(location, name, number)
                }
                (None, Some(fill)) => Ok(fill),
                _ if self.is_free_form() => Ok(f64::NAN),
                (found, _) => Err(self.no_number(location, name, cell, found.is_none())),
            };
            match number {
                Ok(number) => numbers.push(number),
                Err(_) if self.unchecked.contains(at) => numbers.push(f64::NAN),
                // The other columns are still looked at, for what they miss.
                Err(error) => wrong = wrong.or(Some(error)),
            }
        }
        wrong.map_or(Ok(numbers), Err)
    }

    fn no_number(&self, location: Location, name: &str, cell: Cell<'_>, missing: bool) -> DataError {
        let (expected, fix) = match (missing, self.decimal) {
            (true, _) => (
                "a number",
                "use --fill nan for models that handle missing values or --fill NUMBER to replace them, or remove the record",
            ),
            (false, Decimal::Point) => (
                "a number",
                "use digits and a decimal point, remove the column, or list it in --attributes",
            ),
            (false, Decimal::Comma) => (
                "a number",
                "use digits and a decimal comma, remove the column, or list it in --attributes",
            ),
        };
        let fix = self.declared_number_fix().filter(|_| !missing).unwrap_or(fix);
        self.value(location, name, &cell.text(), expected, fix)
    }

    /// A finite number in the stated range.
    fn bounded(&self, location: Location, name: &str, number: f64) -> Result<f64, DataError> {
        if !number.is_finite() {
            let (expected, fix) = ("a finite number", "replace or remove the record");
            return Err(self.value(location, name, &number.to_string(), expected, fix));
        }
        match self.options.range {
            #[expect(
                clippy::cast_possible_truncation,
                reason = "the bounds are 32-bit numbers too"
            )]
            Some(range) if !(range.low..=range.high).contains(&(number as f32)) => {
                Err(DataError::OutOfRange {
                    path: self.path.clone(),
                    location,
                    column: shortened(name).into(),
                    found: number,
                    low: range.low,
                    high: range.high,
                })
            }
            _ => Ok(number),
        }
    }

    fn target(&self, location: Location, cell: Cell<'_>, buffer: String) -> Result<Target, DataError> {
        if !self.roles.has_label() && !self.is_free_form() {
            return Ok(match self.options.target {
                TargetKind::Value => Target::Value(0.0),
                _ => Target::Class("0".to_owned()),
            });
        }
        let mapped = self.options.mapping.cell(cell, &self.classes);
        let cell = mapped.map_or(cell, Cell::Text);
        let mut text = self.word_in(cell, buffer);
        let column = self.names.get(self.roles.label).map_or("label", String::as_str);
        if mapped.is_none_or(str::is_empty)
            && !self.released
            && !self.is_free_form()
            && self.roles.is_unlabelled(cell)
        {
            let fix =
                "label the record or remove it; if this value is a class, list all classes with --labels";
            return Err(self.value(location, column, &text, "a label", fix));
        }
        let wrong = |text: &str, expected, fix| self.value(location, column, text, expected, fix);
        match self.options.target {
            // Conditions can use a label column that `None` ignores; `Derive` removes it from the record.
            TargetKind::Text | TargetKind::None | TargetKind::Structured(_) => Ok(Target::Class(cell.text())),
            TargetKind::Class => {
                if self.whole_labels
                    && let Some(whole) = without_zeros(&text)
                {
                    text.truncate(whole);
                }
                if mapped.is_none() && !self.classes.is_empty() {
                    let class = text
                        .parse::<usize>()
                        .ok()
                        .and_then(|number| self.classes.get(number));
                    let fix = "correct the label, or use -1 for an unlabelled record";
                    text.clone_from(
                        class.ok_or_else(|| wrong(&text, "a class index defined in the file", fix))?,
                    );
                }
                let fix = "correct the label, remove the record, or add the label to --labels";
                let class = self.stated_class(text).map(Target::Class);
                class.map_err(|text| wrong(&text, "one of the labels given in --labels", fix))
            }
            TargetKind::Value => {
                let number = match cell {
                    Cell::Number(number) => Some(number),
                    _ => self.number(&text),
                };
                let number = number.filter(|n| n.is_finite());
                let fix = "enter a number or remove the record; for classification, omit --target, and import a model that returns \
                           one number with --labels";
                let fix = self.declared_number_fix().unwrap_or(fix);
                number
                    .map(Target::Value)
                    .ok_or_else(|| wrong(&text, "a finite number", fix))
            }
            TargetKind::Preference => {
                let found = [Preference::A, Preference::B, Preference::Tie];
                let found = found.into_iter().find(|p| p.name().eq_ignore_ascii_case(&text));
                let fix =
                    "use 'a' if the first response was preferred, 'b' for the second, or 'tie' for neither";
                found
                    .map(Target::Preference)
                    .ok_or_else(|| wrong(&text, "'a', 'b' or 'tie'", fix))
            }
        }
    }

    /// A label as `--labels` spells it, where `1.0` and `1` are the same. The error is the label if it is not listed.
    fn stated_class(&self, label: String) -> Result<String, String> {
        let known = &self.options.labels;
        if known.is_empty() || known.contains(&label) {
            return Ok(label);
        }
        let whole = whole_number(&label).unwrap_or(&label);
        let stated = known
            .iter()
            .find(|class| whole_number(class).unwrap_or(class) == whole);
        stated.cloned().ok_or(label)
    }

    fn value(
        &self,
        location: Location,
        column: &str,
        found: &str,
        expected: &'static str,
        fix: &'static str,
    ) -> DataError {
        DataError::Value {
            path: self.path.clone(),
            location,
            column: shortened(column).into(),
            found: shortened(found).into(),
            expected,
            fix,
        }
    }
}

/// Whether an id was a number that no longer has all its digits: `1.58E+18`, or `1582218195625938944.0`.
fn has_lost_digits(text: &str) -> bool {
    let point = |text: &str| text.bytes().all(|b| b.is_ascii_digit() || b == b'.' || b == b',');
    let scientific = text.split_once(['e', 'E']).is_some_and(|(number, power)| {
        let power = power.strip_prefix('+').unwrap_or_default();
        !number.is_empty() && point(number) && !power.is_empty() && power.bytes().all(|b| b.is_ascii_digit())
    });
    scientific
        || without_zeros(text).is_some() && text.parse::<f64>().is_ok_and(|number| number.abs() >= WHOLE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_that_were_rounded_are_told_from_others() {
        for lost in [
            "1.58221819562594E+18",
            "1.5e+18",
            "2E+16",
            "1,58E+18",
            "1582218195625938944.0",
        ] {
            assert!(has_lost_digits(lost), "{lost}");
        }
        for whole in [
            "1582218195625938945",
            "12e10",
            "3e+x",
            "e+5",
            "a1e+5",
            "1000.0",
            "v1.0",
            "P-7",
            "9007199254740993",
        ] {
            assert!(!has_lost_digits(whole), "{whole}");
        }
    }
}
