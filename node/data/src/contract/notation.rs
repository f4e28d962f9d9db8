//! Numbers under a data contract. Each shows its own decimal separator, so no row changes the value of another.
//!
//! Without `--decimal`, `1.250` and `1,250` are both 1.25. They are 1250 if the file's other numbers all have the other decimal
//! separator. Where both readings are possible, each needs unanimity, so added rows can get a file refused, but not read differently.

use crate::columns::Columns;
use crate::error::{DataError, Location, shortened};
use crate::layout::Kind;
use crate::predicate::Predicate;
use crate::source::TargetKind;
use crate::table::{Cell, Table};
use crate::value::{self, Decimal, Shape, shape, trimmed};

/// The number in a text. Models read `yes` and `no` as numbers too.
pub(crate) fn number(text: &str, stated: Option<Decimal>) -> Option<f64> {
    let read = |decimal| value::number(text, decimal);
    match stated {
        _ if text.eq_ignore_ascii_case("yes") => Some(1.0),
        _ if text.eq_ignore_ascii_case("no") => Some(0.0),
        Some(decimal) => read(decimal),
        None if text.contains(',') => read(Decimal::Comma).or_else(|| read(Decimal::Point)),
        None => read(Decimal::Point).or_else(|| read(Decimal::Comma)),
    }
}

/// How a file uses points and commas in the numbers that count.
#[derive(Default)]
pub(crate) struct Notation {
    columns: Vec<usize>,
    point: Usage,
    comma: Usage,
}

#[derive(Default)]
struct Usage {
    /// The numbers that can have only this decimal separator.
    certain: u64,
    /// The row and column of the first number in which it may separate thousands.
    ambiguous: Option<(Location, usize)>,
}

impl Notation {
    /// `None` if the decimal separator is stated or detected.
    pub(crate) fn new(columns: &Columns) -> Option<Self> {
        let options = &columns.options;
        let contract = options
            .contract
            .as_ref()
            .filter(|_| options.fixed_decimal().is_none())?;
        let conditions = options.conditions();
        let named = Vec::from_iter(
            conditions
                .iter()
                .flat_map(Predicate::names)
                .map(super::unprefixed),
        );
        let attributes = columns.attributes.iter().filter(|(_, name, kind)| {
            *kind == Kind::Numbers && (contract.column(name).is_some() || named.contains(&name.as_str()))
        });
        let label = (options.target == TargetKind::Value).then_some(columns.roles.label);
        let features = columns.features.iter().map(|(at, _)| *at);
        Some(Self {
            columns: features
                .chain(attributes.map(|(at, ..)| *at))
                .chain(label)
                .collect(),
            ..Self::default()
        })
    }

    /// Counts the numbers of the current row.
    pub(crate) fn add(&mut self, table: &dyn Table, location: Location) {
        for at in &self.columns {
            let Cell::Text(text) = table.cell(*at) else {
                continue;
            };
            match shape(trimmed(text)) {
                Shape::Only(Decimal::Point) => self.point.certain += 1,
                Shape::Only(Decimal::Comma) => self.comma.certain += 1,
                Shape::Open => {
                    let usage = if text.contains(',') {
                        &mut self.comma
                    } else {
                        &mut self.point
                    };
                    usage.ambiguous.get_or_insert((location, *at));
                }
                Shape::None | Shape::Either => {}
            }
        }
    }

    /// The error for a file with an ambiguous number whose separator is not its usual decimal separator.
    pub(crate) fn refusal(&self, table: &dyn Table, columns: &Columns) -> Option<DataError> {
        let (point, comma) = (&self.point, &self.comma);
        // Programs that write commas between values write decimal points, and one stray cell does not disprove that.
        let is_plain = table.written().is_none_or(|(_, delimiter)| delimiter == ',');
        let has_points = is_plain && (comma.certain <= 1 || point.certain > comma.certain);
        let unanimous = match (point.certain, comma.certain) {
            (1.., 0) => Some(Decimal::Point),
            (0, 1..) => Some(Decimal::Comma),
            _ => None,
        };
        let of_point = point
            .ambiguous
            .filter(|_| !has_points && unanimous != Some(Decimal::Point));
        let of_comma = comma.ambiguous.filter(|_| unanimous != Some(Decimal::Comma));
        let (location, at) = of_point.or(of_comma)?;
        // With a range, the reading would decide which rows are counted here.
        let may_change = columns.options.range.is_none() && (!is_plain || of_point.is_none());
        Some(DataError::Notation {
            path: columns.path.clone(),
            location,
            column: shortened(columns.names.get(at).map_or("", String::as_str)).into(),
            unanimous: unanimous.filter(|_| may_change),
        })
    }
}
