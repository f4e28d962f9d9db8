//! What the columns of a table mean. The same for every format.
//!
//! [`Roles`] says which column is the id, the truth and so on, [`crate::survey`] what the others hold: numbers are
//! features, words and dates attributes. With a column `text`, or with pictures, all others are attributes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::contract::ColumnType;
use crate::error::{DataError, shortened};
use crate::layout::{Kind, Layout};
use crate::limits::FEATURES_MAX;
use crate::options::ReadOptions;
use crate::roles::{Roles, missing, position};
use crate::source::TargetKind;
use crate::survey::key;
use crate::table::Cells;
use crate::value::Decimal;

mod cells;
mod schema;

pub use schema::SchemaColumn;

/// Most attributes.
const ATTRIBUTES_MAX: usize = 256;
/// Columns that a note names.
const NAMED_MAX: usize = 5;

/// Which column is what.
#[derive(Debug, Clone)]
pub(crate) struct Columns {
    pub(crate) path: PathBuf,
    pub(crate) names: Vec<String>,
    pub(crate) roles: Roles,
    /// With the names by which conditions know them.
    pub(crate) attributes: Vec<(usize, String, Kind)>,
    /// The index of the person column among the attributes.
    pub(crate) person: Option<usize>,
    pub(crate) features: Vec<(usize, String)>,
    /// What was decided without being asked.
    pub(crate) notes: Vec<String>,
    /// What was left out.
    pub(crate) warnings: Vec<String>,
    pub(crate) options: ReadOptions,
    decimal: Decimal,
    whole_labels: bool,
    /// The classes whose numbers the labels are.
    classes: Vec<String>,
    released: bool,
    /// The feature columns that no model reads as numbers. An invalid value there is NaN.
    unchecked: BTreeSet<usize>,
    /// The feature and attribute columns whose spellings are kept.
    spelled: BTreeSet<usize>,
}

/// The columns without a part of their own.
#[derive(Default)]
struct Divided {
    attributes: Vec<(usize, String, Kind)>,
    features: Vec<(usize, String)>,
    /// Attributes by what they hold, left to be told.
    words: Vec<String>,
    /// Those of `words` that are not in the data contract, and may hold numbers.
    undeclared: Vec<String>,
    open_dates: Vec<String>,
    row_numbers: Vec<String>,
    empty: Vec<String>,
}

impl Divided {
    fn new(
        path: &Path,
        names: &[String],
        roles: &Roles,
        options: &ReadOptions,
        layout: &Layout,
    ) -> Result<Self, DataError> {
        let released = options.is_released();
        let no_features = roles.text.is_some() && !released || roles.file.is_some();
        let stated: BTreeSet<usize> = options
            .attributes
            .iter()
            .filter_map(|name| position(names, name))
            .collect();
        let parses_undeclared = !options.slices.is_empty()
            || layout.separator == Some(';')
            || options.decimal == Some(Decimal::Comma);
        let mut divided = Self::default();
        for (at, name) in names.iter().enumerate().filter(|(at, _)| !roles.has(*at)) {
            let is_undeclared = options
                .contract
                .as_ref()
                .is_some_and(|contract| contract.column(name).is_none());
            let kind = match layout.kind(&key(at, name)).unwrap_or(Kind::Numbers) {
                // It may hold numbers, which conditions read with a decimal point.
                Kind::Words if is_undeclared && parses_undeclared => Kind::Numbers,
                kind => kind,
            };
            let attribute = name.strip_prefix("attr.");
            let is_stated = stated.contains(&at) || layout.attributes.contains(name);
            if attribute.is_some() || is_stated || Some(at) == roles.other_id {
                let name = attribute.unwrap_or(name).to_owned();
                divided.attributes.push((at, name, kind));
                continue;
            }
            match kind {
                Kind::Empty if name.is_empty() => {}
                Kind::Empty => {
                    divided
                        .empty
                        .extend((!options.target.is_free_form()).then(|| shortened(name)));
                    divided.attributes.push((at, name.clone(), Kind::Words));
                }
                Kind::RowNumbers => divided.row_numbers.push(shortened(name)),
                Kind::Numbers if !no_features && !is_undeclared && (released || !name.is_empty()) => {
                    divided.features.push((at, name.clone()));
                }
                kind if name.is_empty() && options.target.is_free_form() => {
                    divided.attributes.push((at, key(at, name), kind));
                }
                _ if name.is_empty() => {
                    let detail = format!("column {} has values but no name; name it or remove it", at + 1);
                    return Err(DataError::options(path, detail));
                }
                kind => {
                    if kind == Kind::OpenDates {
                        divided.open_dates.push(shortened(name));
                    } else if roles.file.is_none() {
                        divided.words.push(shortened(name));
                        divided.undeclared.extend(is_undeclared.then(|| shortened(name)));
                    }
                    divided.attributes.push((at, name.clone(), kind));
                }
            }
        }
        Ok(divided)
    }

    /// Makes the person column an attribute that is read as it is written, and returns its index among them.
    fn take_person(
        &mut self,
        path: &Path,
        names: &[String],
        (stated, label): (&str, usize),
    ) -> Result<usize, DataError> {
        let Some((at, name)) = position(names, stated).and_then(|at| Some((at, names.get(at)?))) else {
            let detail = format!(
                "column '{}' given in --person was not found; if it holds binary values or lists, which are not read, save it as text",
                shortened(stated)
            );
            return Err(DataError::options(path, detail));
        };
        if at == label {
            let detail = "--person names the label column; name the column that identifies persons";
            return Err(DataError::options(path, detail.to_owned()));
        }
        self.features.retain(|(column, _)| *column != at);
        self.attributes.retain(|(column, ..)| *column != at);
        let name = name.strip_prefix("attr.").unwrap_or(name);
        self.attributes.push((at, name.to_owned(), Kind::Words));
        Ok(self.attributes.len() - 1)
    }

    /// [`Columns::unchecked`] and [`Columns::spelled`].
    fn by_use(&self, options: &ReadOptions) -> (BTreeSet<usize>, BTreeSet<usize>) {
        let (is_number, is_string) = (options.used.number_filter(), options.used.string_filter());
        let is_code = |name: &str| {
            options
                .contract
                .as_ref()
                .and_then(|contract| contract.column(name))
                == Some(ColumnType::Code)
        };
        let features = || self.features.iter().map(|(at, name)| (*at, name));
        let parsed = self.attributes.iter().filter(|(.., kind)| *kind != Kind::Words);
        let parsed = features().chain(parsed.map(|(at, name, _)| (*at, name)));
        (
            features()
                .filter(|(_, name)| !is_number(name) || is_code(name))
                .map(|(at, _)| at)
                .collect(),
            parsed
                .filter(|(_, name)| is_string(name))
                .map(|(at, _)| at)
                .collect(),
        )
    }

    /// Whether it has no feature, and no column that a model takes by name. A model may read dates as its only numbers.
    fn lacks_inputs(&self, options: &ReadOptions) -> bool {
        let mut words = self.words.iter().map(String::as_str);
        let is_taken = options.used.numbers.is_some() && words.any(options.used.number_filter());
        self.features.is_empty() && !options.names_inputs() && !is_taken
    }

    fn check(&self, path: &Path, options: &ReadOptions) -> Result<(), DataError> {
        let attributes_max = if options.target.is_free_form() || options.contract.is_some() {
            FEATURES_MAX
        } else {
            ATTRIBUTES_MAX
        };
        for (what, found, limit) in [
            ("feature columns", self.features.len(), FEATURES_MAX),
            ("attributes", self.attributes.len(), attributes_max),
        ] {
            if found > limit {
                let (path, limit) = (path.to_owned(), limit as u64);
                return Err(DataError::TooMany { path, what, limit });
            }
        }
        Ok(())
    }

    fn describe(&self, options: &ReadOptions) -> (Vec<String>, Vec<String>) {
        let few = |names: &[String]| {
            let shown: Vec<String> = names
                .iter()
                .take(NAMED_MAX)
                .map(|name| format!("'{name}'"))
                .collect();
            let more = names.len().saturating_sub(NAMED_MAX);
            shown.join(", ")
                + &if more > 0 {
                    format!(" and {more} more")
                } else {
                    String::new()
                }
        };
        let (mut notes, mut warnings) = (Vec::new(), Vec::new());
        let strings = self.words.iter().filter(|name| !self.undeclared.contains(name));
        let strings = Vec::from_iter(strings.cloned());
        if !strings.is_empty() && options.rows.is_none() {
            notes.push(format!(
                "columns that are not numeric features, kept as attributes for slices and for models that take categories or text: {}",
                few(&strings)
            ));
        }
        if !self.undeclared.is_empty() {
            notes.push(format!(
                "columns that are not in the data contract, kept as attributes for slices: {}",
                few(&self.undeclared)
            ));
        }
        if !self.row_numbers.is_empty() {
            warnings.push(format!(
                "ignored the index column of a data frame ({}); rename such a column to keep it",
                few(&self.row_numbers)
            ));
        }
        if !self.empty.is_empty() {
            warnings.push(format!(
                "not passed to models as numeric features, because all values are missing: {}; use --fill to set a fill value",
                few(&self.empty)
            ));
        }
        if !self.open_dates.is_empty() {
            warnings.push(format!(
                "the day and month order in {} is ambiguous, so the dates are read as strings; use the format 2026-12-20",
                few(&self.open_dates)
            ));
        }
        (notes, warnings)
    }
}

/// Which classes the numbers of the labels are, if the file names them.
fn told_classes(classes: &[String]) -> Option<String> {
    let named = classes.iter().enumerate().take(NAMED_MAX);
    let named: Vec<String> = named
        .map(|(number, class)| format!("{number} is {}", shortened(class)))
        .collect();
    let more = if classes.len() > NAMED_MAX { ", …" } else { "" };
    (!classes.is_empty()).then(|| {
        let named = named.join(", ");
        format!("labels are class indices, with names from the file: {named}{more}")
    })
}

impl Columns {
    /// Finds the columns of a table. With `pictures` there are no features: a view is read elsewhere.
    pub(crate) fn new(
        path: &Path,
        names: Vec<String>,
        options: &ReadOptions,
        pictures: bool,
    ) -> Result<Self, DataError> {
        let mut seen = BTreeSet::new();
        let named = || names.iter().filter(|name| !name.is_empty());
        if let Some(twice) = named().find(|name| !seen.insert(name.as_str())) {
            let (path, column) = (path.to_owned(), shortened(twice));
            return Err(DataError::ColumnTwice { path, column });
        }
        let roles = Roles::find(path, &names, options, pictures)?;
        let layout = options.layout.clone().unwrap_or_default();
        if let Some(unknown) = options
            .attributes
            .iter()
            .find(|name| position(&names, name).is_none())
        {
            let detail = format!(
                "column '{}' given in --attributes was not found",
                shortened(unknown)
            );
            return Err(DataError::options(path, detail));
        }
        let mut divided = Divided::new(path, &names, &roles, options, &layout)?;
        let person = options.person.as_ref();
        let person = person.map(|name| divided.take_person(path, &names, (name, roles.label)));
        let needs_input = matches!(options.target, TargetKind::Class | TargetKind::Value);
        let is_empty = divided.lacks_inputs(options);
        if roles.text.is_none() && roles.file.is_none() && needs_input && is_empty {
            return Err(match divided.words.first() {
                Some(words) => {
                    let detail = format!(
                        "found no numeric columns and no column named 'text'; select the model input column, for example --text \
                         '{words}'"
                    );
                    DataError::options(path, detail)
                }
                None => missing(path, &names, "x0"),
            });
        }
        divided.check(path, options)?;
        let (mut notes, warnings) = divided.describe(options);
        notes.extend(
            told_classes(&layout.classes)
                .into_iter()
                .chain(options.mapping.describe()),
        );
        notes.extend(roles.told.iter().cloned());
        if let Some(text) = roles
            .text
            .and_then(|at| names.get(at))
            .filter(|name| *name != "text")
        {
            notes.push(format!("using '{}' as the text input", shortened(text)));
        }
        let (unchecked, spelled) = divided.by_use(options);
        Ok(Self {
            unchecked,
            spelled,
            path: path.to_owned(),
            names,
            roles,
            attributes: divided.attributes,
            person: person.transpose()?,
            features: divided.features,
            notes,
            warnings,
            decimal: options.decimal.or(layout.decimal).unwrap_or(Decimal::Point),
            whole_labels: layout.whole_labels,
            classes: layout.classes,
            released: options.is_released(),
            options: options.clone(),
        })
    }

    fn is_free_form(&self) -> bool {
        self.options.target.is_free_form()
    }

    /// Whether rows keep the spellings of any column.
    pub(crate) fn has_spellings(&self) -> bool {
        !self.spelled.is_empty()
    }

    /// The names of those columns, in the order of a row's spellings.
    pub(crate) fn spelled_names(&self) -> Vec<String> {
        let features = self.features.iter().map(|(at, name)| (at, name));
        let all = features.chain(self.attributes.iter().map(|(at, name, _)| (at, name)));
        all.filter(|(at, _)| self.spelled.contains(at))
            .map(|(_, name)| name.clone())
            .collect()
    }

    /// Whether `NA` in the person column is an identifier.
    pub(crate) fn na_is_person(&self) -> bool {
        self.options
            .layout
            .as_ref()
            .is_some_and(|layout| layout.na_is_person)
    }

    /// Whether views are texts.
    pub(crate) fn is_text(&self) -> bool {
        self.roles.text.is_some()
    }

    /// The features whose numbers, unless they are NaN, were read from texts with a decimal point.
    pub(crate) fn parsed_with_point(&self) -> &[(usize, String)] {
        let is_text_file = self
            .options
            .layout
            .as_ref()
            .is_some_and(|layout| layout.separator.is_some());
        let is_strict = self.decimal == Decimal::Point
            && self.options.fill.is_none_or(f64::is_nan)
            && !self.is_free_form();
        if is_text_file && is_strict && !self.is_text() {
            &self.features
        } else {
            &[]
        }
    }

    /// Whether an attribute is known to hold no dates.
    pub(crate) fn is_undated(&self, attribute: &str) -> bool {
        let found = self.attributes.iter().find(|(_, name, _)| name == attribute);
        found.is_some_and(|(.., kind)| !matches!(kind, Kind::Dates(_)))
    }

    /// Names of the attributes.
    pub(crate) fn attribute_names(&self) -> Vec<String> {
        self.attributes.iter().map(|(_, name, _)| name.clone()).collect()
    }

    /// Whether the current row is left out because it has no label.
    pub(crate) fn is_unlabelled(&self, cells: &(impl Cells + ?Sized)) -> bool {
        self.roles
            .lacks_label(cells.cell(self.roles.label), &self.options, &self.classes)
    }

    /// What the current row of a table is if it is no record; the first releases took every row for one.
    pub(crate) fn aside(&self, cells: &(impl Cells + ?Sized), first: bool) -> Option<&'static str> {
        let aside = || self.roles.aside(&self.names, cells, first);
        // A free-form table has lost such rows already.
        if self.released || self.is_free_form() {
            None
        } else {
            aside()
        }
    }
}
