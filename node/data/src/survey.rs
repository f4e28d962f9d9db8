//! The survey of a file: what each column without a part of its own holds, and which sign stands before decimals.
//!
//! A column of numbers may have a few other values, each of which is an error of its own row. All
//! rows count, not a sample. What was found in an earlier version of the file is kept, so only what is new is looked at.

use std::path::Path;

use crate::annotated::label_studio;
use crate::date::{self, Order, Spelling};
use crate::error::{DataError, Location, shortened};
use crate::layout::{Kind, Layout};
use crate::options::ReadOptions;
use crate::roles::{Roles, alike, position};
use crate::source::TargetKind;
use crate::table::{Cell, Declared, Table};
use crate::texts::{find_pair, find_texts};
use crate::value::{Decimal, Shape, is_gap, is_no_number, number, shape, trimmed, whole_number};

/// Numbers with one sign after which the other is no longer looked for in each value.
const SETTLED: u64 = 100;
/// How much more often one sign must stand for the other to be an error of its row.
const CLEAR: u64 = 10;

/// Strings among numbers are typing errors, unless there are at least so many, and one in every `MIXED_ROWS` values. The gap
/// between none and this number means that one record cannot change the type of a column in a file that is accepted.
const MIXED_MIN: u64 = 5;
const MIXED_ROWS: u64 = 100;

/// What to do where it is open which sign stands before decimals.
const STATE_SIGN: &str = "specify the format with --decimal comma or --decimal point";

/// A value that tells something, with its place.
type Example = Option<Box<(Location, String)>>;

/// Some columns with their names, and a row's numbers in them.
type Parsed<'r> = (&'r [(usize, String)], &'r [f64]);

/// What one column holds.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    rows: u64,
    filled: u64,
    numbers: u64,
    /// Whole numbers from 0.
    counting: u64,
    /// Whole numbers written as `1.0`.
    pointed: u64,
    /// Other numbers with a decimal point.
    fractions: u64,
    dates: u64,
    day_first: bool,
    month_first: bool,
    open_dates: bool,
    /// Bytes of all words.
    letters: u64,
    /// Whether one of them is `+`.
    plus: bool,
    /// Whether there are words that may stand for missing values.
    gaps: bool,
    /// Whether `NA` is among them.
    na: bool,
    /// Numbers that can only be read with a point, or with a comma.
    point: u64,
    comma: u64,
    comma_example: Example,
    open: Example,
    /// Whether there is a number such as `1.234`.
    has_open_point: bool,
    /// The last number and whether none was below the one before it, for a column that may hold row numbers.
    last: Option<f64>,
    falls: bool,
}

/// The name by which a column is kept; nameless ones go by their place.
pub(crate) fn key(at: usize, name: &str) -> String {
    if name.is_empty() {
        format!("#{}", at + 1)
    } else {
        name.to_owned()
    }
}

/// Whether data frames write their row numbers under this name, and no one else uses it.
fn is_index(at: usize, name: &str) -> bool {
    let number = name.strip_prefix("Unnamed: ");
    let numbered = number.is_some_and(|n| !n.is_empty() && n.bytes().all(|b| b.is_ascii_digit()));
    (at == 0 && name.is_empty()) || numbered || name.starts_with("__index_level_")
}

/// Whether a column of this name holds row numbers if its numbers rise from row to row.
pub(crate) fn may_be_index(at: usize, name: &str) -> bool {
    is_index(at, name) || ["index", "level_0"].contains(&name)
}

impl Seen {
    pub(crate) fn take(&mut self, cell: Cell<'_>, location: Location) {
        self.rows += 1;
        let text = match cell {
            Cell::Missing => return,
            Cell::Text(text) => trimmed(text),
            Cell::Number(number) if number.is_nan() => return,
            Cell::Number(number) => {
                self.filled += 1;
                self.numbers += 1;
                self.counting += u64::from(number >= 0.0 && number.fract() == 0.0);
                return;
            }
            Cell::Integer(number) => {
                self.filled += 1;
                self.numbers += 1;
                self.counting += u64::from(number >= 0);
                return;
            }
            Cell::Moment(..) => {
                self.filled += 1;
                self.dates += 1;
                return;
            }
            Cell::Clock(..) => {
                self.filled += 1;
                return;
            }
        };
        if is_gap(text) {
            self.gaps |= !text.is_empty();
            self.na |= text == "NA";
            return;
        }
        self.filled += 1;
        if text.bytes().all(|b| b.is_ascii_digit()) {
            self.numbers += 1;
            self.counting += 1;
            return;
        }
        // No number, boolean, missing-value marker or date starts with one of the other letters.
        if text.starts_with(|first: char| {
            first.is_ascii_alphabetic() && !matches!(first.to_ascii_lowercase(), 'f' | 'i' | 'n' | 't')
        }) {
            self.letters += text.len() as u64;
            return;
        }
        if self.has_points() && number(text, Decimal::Point).is_some() {
            self.numbers += 1;
            self.count_point(text);
            return;
        }
        self.text(text, location);
    }

    fn count_point(&mut self, number: &str) {
        match whole_number(number) {
            Some(_) => self.pointed += 1,
            None => self.fractions += u64::from(number.contains('.')),
        }
    }

    /// Whether the column clearly has decimal points.
    fn has_points(&self) -> bool {
        self.point > SETTLED && self.comma == 0
    }

    /// Takes a number of a feature that [`Self::has_points`]. Whether it is whole no longer matters there.
    fn take_number(&mut self) {
        self.rows += 1;
        self.filled += 1;
        self.numbers += 1;
    }

    /// Takes note of the order of a column that may hold row numbers.
    fn order(&mut self, cell: Cell<'_>) {
        let next = match cell {
            Cell::Text(text) => number(text.trim(), Decimal::Point),
            Cell::Number(number) => Some(number),
            #[expect(clippy::cast_precision_loss, reason = "row numbers are small")]
            Cell::Integer(number) => Some(number as f64),
            _ => None,
        };
        self.falls |= next.is_none() || self.last.is_some_and(|last| next <= Some(last));
        self.last = next;
    }

    fn text(&mut self, text: &str, location: Location) {
        let example = || Some(Box::new((location, shortened(text))));
        match shape(text) {
            Shape::None if is_no_number(text) => self.filled -= 1,
            Shape::None => {
                let Some(spelling) = date::spelling(text) else {
                    self.letters += text.len() as u64;
                    self.plus |= text == "+";
                    return;
                };
                self.dates += 1;
                match spelling {
                    Spelling::Plain => {}
                    Spelling::Only(Order::DayFirst) => self.day_first = true,
                    Spelling::Only(Order::MonthFirst) => self.month_first = true,
                    Spelling::Open => self.open_dates = true,
                }
                return;
            }
            Shape::Either => {}
            Shape::Only(Decimal::Point) => {
                self.point += 1;
                self.count_point(text);
            }
            Shape::Only(Decimal::Comma) => {
                self.comma += 1;
                if self.comma_example.is_none() {
                    self.comma_example = example();
                }
            }
            Shape::Open => {
                self.has_open_point |= text.contains('.');
                // Of the two signs, the comma leaves more to ask.
                if self
                    .open
                    .as_ref()
                    .is_none_or(|open| text.contains(',') && !open.1.contains(','))
                {
                    self.open = example();
                }
            }
        }
        self.numbers += u64::from(!is_no_number(text));
    }

    fn is_numbers(&self) -> bool {
        self.numbers * 2 >= self.filled
    }

    pub(crate) fn kind(&self, at: usize, name: &str) -> Kind {
        let order = match (self.day_first, self.month_first) {
            (true, false) => Some(Order::DayFirst),
            (false, true) => Some(Order::MonthFirst),
            _ => None,
        };
        if self.filled == 0 && name.is_empty() {
            Kind::Empty
        } else if self.filled > 0
            && self.counting == self.filled
            && (is_index(at, name) || may_be_index(at, name) && !self.falls)
        {
            Kind::RowNumbers
        } else if self.is_numbers() {
            Kind::Numbers
        } else if self.dates * 2 < self.filled {
            Kind::Words
        } else if order.is_none() && (self.open_dates || self.day_first) {
            Kind::OpenDates
        } else {
            Kind::Dates(order)
        }
    }
}

impl Seen {
    /// What the column of a dataset holds. Unless something stands for missing values, one without any value says nothing.
    fn kind_in(&self, at: usize, name: &str, roles: &Roles, options: &ReadOptions) -> Kind {
        match self.filled == 0 && self.rows > 0 {
            true if self.gaps && !roles.spells_gaps || self.na && roles.na_is_word => Kind::Words,
            true if options.fill.is_none() || options.keeps_missing => Kind::Empty,
            _ => match self.kind(at, name) {
                Kind::Numbers if self.is_mixed(name, options) => Kind::Words,
                kind => kind,
            },
        }
    }

    /// Whether a mostly numeric column holds codes, such as ticket numbers of which some have letters.
    fn is_mixed(&self, name: &str, options: &ReadOptions) -> bool {
        let strings = self.filled.saturating_sub(self.numbers);
        strings >= MIXED_MIN.max(self.filled / MIXED_ROWS)
            && self.comma == 0
            && !options.target.is_free_form()
            && !options
                .used
                .numbers
                .iter()
                .flatten()
                .any(|used| alike(used, name))
    }
}

/// The columns that are looked at: those of which it is open what they hold, and texts that may tell more.
fn looked_at(
    table: &dyn Table,
    roles: &Roles,
    kinds: &[Option<Kind>],
    decimal: Option<Decimal>,
) -> Vec<usize> {
    let texts = |at: usize| table.declared(at) == Declared::Texts;
    let looked = |(at, kind): &(usize, &Option<Kind>)| {
        let number = *at == roles.label || !roles.has(*at);
        kind.is_none() || texts(*at) && (number && decimal.is_none() || *at == roles.label)
    };
    let looked = kinds.iter().enumerate().filter(looked);
    looked.map(|(at, _)| at).collect()
}

/// What the rows of a table have shown so far.
#[derive(Debug)]
pub(crate) struct Survey {
    names: Vec<String>,
    roles: Roles,
    options: ReadOptions,
    pictures: bool,
    /// Encoding and delimiter of a text file.
    written: Option<(&'static str, char)>,
    sheet: Option<String>,
    /// The class names that the file gives for its labels.
    classes: Vec<String>,
    /// See [`Layout::partitions`].
    partitions: Vec<String>,
    /// The decimal separator, where it is stated or known from an earlier version.
    decimal: Option<Decimal>,
    kinds: Vec<Option<Kind>>,
    /// The columns that are surveyed, in ascending order, and what each holds.
    looked: Vec<usize>,
    seen: Vec<Seen>,
    /// Positions in `looked` of the columns that may hold row numbers.
    indices: Vec<usize>,
    /// Rows taken.
    rows: u64,
    /// Whether no further row can change the result.
    pub(crate) is_finished: bool,
}

impl Survey {
    /// Surveys the first `rows_max` rows of a table.
    pub(crate) fn new(
        path: &Path,
        table: &mut dyn Table,
        options: &ReadOptions,
        pictures: bool,
        rows_max: usize,
    ) -> Result<Self, DataError> {
        let names = table.names().to_vec();
        let mut roles = Roles::find(path, &names, options, pictures)?;
        let known = options.layout.clone().unwrap_or_default();
        let separator = table.written().map(|(_, separator)| separator);
        roles.spells_gaps = separator.is_some() || table.sheet().is_some();
        roles.na_is_word = crate::is_data_frame(path);
        let kept = known.decimal.filter(|_| known.separator == separator);
        let schema = options.contract.as_ref().filter(|_| !pictures);
        let decimal = options.decimal.or(kept.filter(|_| schema.is_none()));
        let kinds = match schema {
            Some(schema) => schema.kinds(table, options),
            None => settled_kinds(table, &names, &roles, &known),
        };
        let looked = match schema {
            Some(_) => Vec::new(),
            None => looked_at(table, &roles, &kinds, decimal),
        };
        let named = |at: usize| may_be_index(at, names.get(at).map_or("", String::as_str));
        let indices = looked.iter().enumerate().filter(|(_, at)| named(**at));
        let partitions = names
            .iter()
            .enumerate()
            .filter(|(at, _)| table.declared(*at) == Declared::Partition);
        let mut survey = Self {
            partitions: partitions.map(|(_, name)| name.clone()).collect(),
            indices: indices.map(|(of, _)| of).collect(),
            seen: looked.iter().map(|_| Seen::default()).collect(),
            is_finished: looked.is_empty(),
            written: table.written(),
            sheet: None,
            classes: classes(table.classes(roles.label), options),
            options: options.clone(),
            rows: 0,
            names,
            roles,
            pictures,
            decimal,
            kinds,
            looked,
        };
        for _ in 0..if survey.is_finished { 0 } else { rows_max } {
            match table.advance() {
                Some(Ok(location)) => survey.take(survey.rows, table, location, None),
                Some(Err(error)) if error.is_of_row() => {}
                Some(Err(error)) => return Err(error),
                None => {
                    survey.is_finished = true;
                    break;
                }
            }
        }
        survey.sheet = table.sheet().map(str::to_owned);
        Ok(survey)
    }

    /// Takes the current row of a table, its `row`th from 0, unless it was taken before. A valid record comes with the columns that were
    /// `parsed` with a decimal point, in ascending order, and their numbers. Only those that are NaN need to be parsed again.
    pub(crate) fn take(
        &mut self,
        row: u64,
        table: &dyn Table,
        location: Location,
        parsed: Option<Parsed<'_>>,
    ) {
        if row < self.rows {
            return;
        }
        self.rows += 1;
        let lacks_label = || {
            self.roles
                .lacks_label(table.cell(self.roles.label), &self.options, &self.classes)
        };
        if parsed.is_none() && (lacks_label() || self.roles.aside(&self.names, table, row == 0).is_some()) {
            return;
        }
        let (columns, numbers) = parsed.unwrap_or_default();
        let mut parsed = columns.iter().map(|(at, _)| at).zip(numbers).peekable();
        for (at, seen) in self.looked.iter().zip(&mut self.seen) {
            while parsed.next_if(|(other, _)| *other < at).is_some() {}
            let number = parsed.next_if(|(other, _)| *other == at);
            if seen.has_points() && number.is_some_and(|(_, number)| !number.is_nan()) {
                seen.take_number();
            } else {
                seen.take(table.cell(*at), location);
            }
        }
        for of in &self.indices {
            if let (Some(at), Some(seen)) = (self.looked.get(*of), self.seen.get_mut(*of)) {
                seen.order(table.cell(*at));
            }
        }
    }

    /// The decimal separator that the numbers imply. Columns that no model reads as numbers count only if the others leave it open.
    fn decimal_separator(&self, path: &Path, options: &ReadOptions) -> Result<Option<Decimal>, DataError> {
        let separator = self.written.map(|(_, separator)| separator);
        let of = |is_counted: &dyn Fn(&str) -> bool| {
            let counts = |at: usize| match at == self.roles.label {
                true => options.target == TargetKind::Value,
                false => self.names.get(at).is_some_and(|name| is_counted(name)),
            };
            let columns: Vec<_> = self
                .looked
                .iter()
                .copied()
                .zip(&self.seen)
                .filter(|(at, _)| counts(*at))
                .collect();
            match sign(path, &self.names, &columns, separator, STATE_SIGN) {
                // Models get the cells of such a table as they are written.
                found if options.target.is_free_form() => Ok(found.ok().flatten()),
                found => unambiguous(path, found?, &columns, separator),
            }
        };
        match of(&options.used.number_filter()) {
            Ok(None) => Ok(of(&|_| true).ok().flatten()),
            Err(_) => of(&|_| true),
            found => found,
        }
    }

    /// What a column holds, if it is surveyed.
    fn seen_in(&self, column: usize) -> Option<&Seen> {
        self.seen.get(self.looked.binary_search(&column).ok()?)
    }

    /// The layout without the kinds of the columns.
    fn layout(&self, path: &Path, options: &ReadOptions, known: &Layout) -> Result<Layout, DataError> {
        let (encoding, separator) = self.written.unzip();
        let label = self.seen_in(self.roles.label);
        let decimal = match self.decimal {
            Some(decimal) => Some(decimal),
            None => self.decimal_separator(path, options)?,
        };
        // Later versions keep the persons of the first.
        let is_first_typed = options.layout.is_none() && !self.roles.spells_gaps && options.rows.is_none();
        Ok(Layout {
            settled: true,
            encoding: encoding.map(str::to_owned),
            separator,
            sheet: self.sheet.clone(),
            partitions: self.partitions.clone(),
            na_is_person: options.person.is_some()
                && (is_first_typed || known.na_is_person && !self.roles.spells_gaps),
            na_is_word: self.roles.na_is_word,
            decimal,
            id: self.names.get(self.roles.id).cloned(),
            label: self.names.get(self.roles.label).cloned(),
            whole_labels: has_whole_labels(label, options, known),
            signs: known.signs || label.is_some_and(|label| label.plus),
            classes: self.classes.clone(),
            attributes: attributes(&self.names, options, known),
            order: known.order.clone(),
            ..Layout::default()
        })
    }

    fn may_be_input(&self, (at, name, ..): &Surveyed<'_>, layout: &Layout) -> bool {
        let is_attribute = name.starts_with("attr.") || layout.attributes.iter().any(|stated| stated == name);
        !name.is_empty() && !is_attribute && Some(*at) != self.roles.other_id
    }

    /// Makes the partition columns attributes if a positional input is complete without them.
    fn spare_partitions(&self, columns: &[Surveyed<'_>], layout: &mut Layout, options: &ReadOptions) {
        let is_input = |column: &&Surveyed<'_>| {
            column.2 == Kind::Numbers
                && self.may_be_input(column, layout)
                && !self.partitions.iter().any(|name| name == column.1)
        };
        if options.layout.is_none() && options.used.width == Some(columns.iter().filter(is_input).count()) {
            layout.attributes.extend(self.partitions.iter().cloned());
            layout.attributes.sort_unstable();
            layout.attributes.dedup();
        }
    }

    /// Makes columns without any value numeric where the models declare numbers: by name, if they accept missing values, or because
    /// these columns are exactly what a positional input lacks.
    fn type_empty_inputs(&self, columns: &mut [Surveyed<'_>], layout: &Layout, options: &ReadOptions) {
        let is_free = |column: &Surveyed<'_>| self.may_be_input(column, layout);
        let is_empty = |(at, _, kind, _): &Surveyed<'_>| {
            *kind != Kind::Numbers && self.seen_in(*at).is_some_and(|seen| seen.filled == 0)
        };
        let is_input =
            |column: &&Surveyed<'_>| is_free(column) && (column.2 == Kind::Numbers || is_empty(column));
        let is_positional = options.used.width == Some(columns.iter().filter(is_input).count());
        let is_number = options.used.number_filter();
        let are_named = options.used.numbers.is_some() && options.keeps_missing;
        for column in columns {
            if (is_positional || are_named && is_number(column.1)) && is_free(column) && is_empty(column) {
                column.2 = Kind::Numbers;
            }
        }
    }

    /// The options that the survey was started with, with the layout that the rows taken so far imply.
    pub(crate) fn completed(&self, path: &Path, options: &ReadOptions) -> Result<ReadOptions, DataError> {
        let (names, roles) = (&self.names, &self.roles);
        let known = options.layout.clone().unwrap_or_default();
        let found = |at: usize| self.seen_in(at);
        let mut layout = self.layout(path, options, &known)?;
        label_studio::complete(&mut layout, path, names, options);
        let contract = options.contract.clone().filter(|_| !self.pictures);
        if let Some(schema) = &contract {
            schema.settle_labels(&mut layout, options);
        }
        let columns = self.kinds.iter().copied().enumerate();
        let column = |(at, kind): (usize, Option<Kind>)| {
            let name = names.get(at).map_or("", String::as_str);
            let kind = kind.or_else(|| Some(found(at)?.kind_in(at, name, roles, options)));
            let before = known
                .kind(&key(at, name))
                .filter(|_| !options.target.is_free_form() && contract.is_none());
            let length = found(at).map_or(0, |seen| seen.letters / seen.filled.max(1));
            let length = contract
                .as_ref()
                .map_or(length, |schema| schema.text_length(name));
            let kind = followed(path, name, before, kind.unwrap_or(Kind::Numbers))?;
            Ok((at, name, kind, length))
        };
        let columns = columns.filter(|(at, _)| !roles.has(*at)).map(column);
        let mut columns: Vec<Surveyed<'_>> = columns.collect::<Result<_, DataError>>()?;
        self.spare_partitions(&columns, &mut layout, options);
        self.type_empty_inputs(&mut columns, &layout, options);
        find_texts(&mut layout, &known, options, &columns);
        layout.textual &= !self.pictures && options.target != TargetKind::Preference;
        layout.pair = match (&known.pair, &options.text_pair) {
            (Some(kept), None) => Some(kept.clone()),
            _ => find_pair(path, names, roles, (options, &layout), &columns)?,
        };
        let kinds = columns
            .into_iter()
            .map(|(at, name, kind, _)| (key(at, name), kind));
        layout.keep(kinds.collect());
        Ok(ReadOptions {
            layout: Some(layout),
            contract,
            ..options.clone()
        })
    }
}

/// The options with all that is found out about a file from all its rows, if they lack it.
pub(crate) fn completed(
    path: &Path,
    table: &mut dyn Table,
    options: &ReadOptions,
    pictures: bool,
) -> Result<ReadOptions, DataError> {
    if options.is_complete() {
        return Ok(options.clone());
    }
    Survey::new(path, table, options, pictures, usize::MAX)?.completed(path, options)
}

/// What columns hold where nobody has to look.
fn settled_kinds(table: &dyn Table, names: &[String], roles: &Roles, known: &Layout) -> Vec<Option<Kind>> {
    let kind = |(at, name): (usize, &String)| match table.declared(at) {
        _ if roles.has(at) => Some(Kind::Numbers),
        Declared::Moments => Some(Kind::Dates(None)),
        Declared::Numbers | Declared::Partition if !may_be_index(at, name) => Some(Kind::Numbers),
        Declared::Index if !may_be_index(at, name) => Some(Kind::Words),
        // What an earlier version left open, this one may tell; and its dates may be written in another order.
        _ => known
            .kind(&key(at, name))
            .filter(|kind| !matches!(kind, Kind::OpenDates | Kind::Empty | Kind::Dates(_))),
    };
    names.iter().enumerate().map(kind).collect()
}

/// A column's place, name and kind, and how many letters its words have on average.
pub(crate) type Surveyed<'n> = (usize, &'n str, Kind, u64);

/// The kind of a column that held dates in the version before: it still does, whatever part of them is no date.
fn followed(path: &Path, name: &str, known: Option<Kind>, found: Kind) -> Result<Kind, DataError> {
    let Some(Kind::Dates(before)) = known else {
        return Ok(found);
    };
    let refused = |problem: &str| {
        let detail = format!(
            "column '{}': {problem}; use the format 2026-12-20",
            shortened(name)
        );
        Err(DataError::options(path, detail))
    };
    match (before, found) {
        (Some(before), Kind::Dates(Some(now))) if before != now => {
            let first = |order| match order {
                Order::DayFirst => "the day",
                Order::MonthFirst => "the month",
            };
            refused(&format!(
                "its dates start with {}, but those of the previous version start with {}",
                first(now),
                first(before)
            ))
        }
        (None, Kind::OpenDates) => refused("the day and month order of its dates is ambiguous"),
        (before, Kind::Dates(now)) => Ok(Kind::Dates(now.or(before))),
        (before, _) => Ok(Kind::Dates(before)),
    }
}

/// Whether the label `1.0` is read as `1`. It keeps its spelling if it is stated so, or if all numbers have a point, as `1.0` and `1.5`.
fn has_whole_labels(label: Option<&Seen>, options: &ReadOptions, known: &Layout) -> bool {
    let is_whole = |seen: &Seen| seen.fractions == 0 || seen.numbers > seen.pointed + seen.fractions;
    let pointed = label.is_some_and(|seen| seen.pointed > 0 && is_whole(seen));
    let stated = options.labels.iter().any(|label| label.ends_with(".0"));
    options.target == TargetKind::Class && !stated && (known.whole_labels || pointed)
}

/// The names of the classes whose numbers the label has, unless it was read without them before, or labels are stated otherwise.
fn classes(named: &[String], options: &ReadOptions) -> Vec<String> {
    let is_stated = |label: &String| named.contains(label);
    let are_used = options.target == TargetKind::Class && options.labels.iter().all(is_stated);
    match &options.layout {
        Some(known) => known.classes.clone(),
        None if are_used => named.to_vec(),
        None => Vec::new(),
    }
}

/// The columns that are named as attributes, now or for an earlier version.
fn attributes(names: &[String], options: &ReadOptions, known: &Layout) -> Vec<String> {
    let stated = options.attributes.iter().chain(&options.person);
    let stated = stated.filter_map(|name| names.get(position(names, name)?));
    let mut attributes: Vec<String> = known.attributes.iter().chain(stated).cloned().collect();
    attributes.sort_unstable();
    attributes.dedup();
    attributes
}

/// Refuses a decimal comma where `1.234` has decimals by default: one record's `1,5` must not turn it into 1234 in all others.
fn unambiguous(
    path: &Path,
    found: Option<Decimal>,
    seen: &[(usize, &Seen)],
    separator: Option<char>,
) -> Result<Option<Decimal>, DataError> {
    let has_points = seen
        .iter()
        .any(|(_, seen)| seen.is_numbers() && seen.has_open_point);
    let comma = seen
        .iter()
        .filter(|(_, seen)| seen.is_numbers())
        .find_map(|(_, seen)| seen.comma_example.as_deref());
    match (found, separator, comma) {
        (Some(Decimal::Comma), None | Some(','), Some((location, value))) if has_points => {
            let detail = format!(
                "{location}: '{value}' has a decimal comma, but other numbers are written like 1.234; {STATE_SIGN}"
            );
            Err(DataError::options(path, detail))
        }
        _ => Ok(found),
    }
}

/// The sign before decimals, as all numbers of the file have it; `None`: none of them tells. `fix` is what to do where
/// they contradict each other.
pub(crate) fn sign(
    path: &Path,
    names: &[String],
    seen: &[(usize, &Seen)],
    separator: Option<char>,
    fix: &str,
) -> Result<Option<Decimal>, DataError> {
    let columns = || seen.iter().filter(|(_, seen)| seen.is_numbers());
    let sum = |of: fn(&Seen) -> u64| columns().map(|(_, seen)| of(seen)).sum::<u64>();
    let (point, comma) = (sum(|s| s.point), sum(|s| s.comma));
    if point > comma.saturating_mul(CLEAR) {
        return Ok(Some(Decimal::Point));
    }
    if comma > point.saturating_mul(CLEAR) {
        return Ok(Some(Decimal::Comma));
    }
    let example = |of: fn(&Seen) -> &Example| {
        columns().find_map(|(at, seen)| of(seen).as_ref().map(|example| (*at, example)))
    };
    let name = |at: usize| names.get(at).map_or("", String::as_str);
    let refused = |at: usize, example: &(Location, String), why: &str| {
        let detail = format!(
            "{}, column '{}': '{}' {why}; {fix}",
            example.0,
            shortened(name(at)),
            example.1
        );
        Err(DataError::options(path, detail))
    };
    if let Some((at, comma)) = example(|s| &s.comma_example) {
        return refused(
            at,
            comma,
            "has a decimal comma, but other numbers in the file have a decimal point",
        );
    }
    let with_comma = |seen: &Seen| seen.open.as_ref().is_some_and(|open| open.1.contains(','));
    let open = columns().find(|(_, seen)| with_comma(seen));
    let open = open.and_then(|(at, seen)| Some((*at, seen.open.as_ref()?)));
    match open.or_else(|| example(|s| &s.open)) {
        // Programs that write commas between values write points before decimals.
        Some((_, example)) if !example.1.contains(',') && separator.is_none_or(|sign| sign == ',') => {
            Ok(Some(Decimal::Point))
        }
        Some((at, example)) => refused(
            at,
            example,
            "is ambiguous: its separator could mark decimals or thousands",
        ),
        None => Ok(None),
    }
}
