//! A sheet of an `.xlsx` file, read cell by cell, so that cells far apart take no memory for the space between them.

use std::io::{Read, Seek};

use calamine::{DataRef, Style, Xlsx, XlsxError, XlsxFormulaMetadata};

use super::file::Problem;
use super::sheet::{Sheet, letters};
use super::values::Stored;

/// Functions of a totals row.
const AGGREGATES: [&str; 10] = [
    "SUM", "SUBTOTAL", "AVERAGE", "MEDIAN", "COUNT", "COUNTA", "COUNTIF", "MIN", "MAX", "STDEV",
];

/// The row of each of the first `most` values of a sheet.
pub(super) fn rows_of_values(
    book: &mut Xlsx<impl Read + Seek>,
    name: &str,
    most: usize,
) -> Result<Vec<usize>, Problem> {
    let mut rows = Vec::new();
    let mut cells = match book.worksheet_cells_reader(name) {
        Err(XlsxError::NotAWorksheet(_)) => return Ok(rows),
        cells => cells?,
    };
    while rows.len() < most
        && let Some(cell) = cells.next_cell()?
    {
        if Stored::of(cell.get_value().clone().into()).is_some() {
            rows.push(cell.get_position().0 as usize);
        }
    }
    Ok(rows)
}

/// Reads the sheet that `sheet` names into it.
pub(super) fn read(book: &mut Xlsx<impl Read + Seek>, sheet: &mut Sheet) -> Result<(), Problem> {
    let mut cells = book.worksheet_cells_reader(&sheet.name)?;
    let formats: Vec<Option<Format>> = cells.styles().iter().map(Format::of).collect();
    while let Some(cell) = cells.next_cell_with_formula_metadata()? {
        if let Some(XlsxFormulaMetadata::Normal { formula } | XlsxFormulaMetadata::Shared { formula, .. }) =
            &cell.formula
            && is_aggregate(formula, cell.pos)
        {
            sheet.totals.push(cell.pos.0);
        }
        let value = match cell.value {
            DataRef::Empty if cell.formula.is_some() => Some(Stored::Uncalculated),
            value => Stored::of(value.into()),
        };
        if let Some(value) = value {
            sheet.set(cell.pos, value)?;
        }
    }
    drop(cells);
    if formats.iter().any(Option::is_some) {
        let mut cells = book.worksheet_cells_reader(&sheet.name)?;
        while let Some((row, column, style)) = cells.next_style_id()? {
            if let Some(Some(format)) = formats.get(style)
                && let Some(value) = sheet.rows.get_mut(&row).and_then(|row| row.get_mut(&column))
            {
                format.apply(value);
            }
        }
    }
    sheet.merged = book.merge_cells_by_sheet_name(&sheet.name)?;
    Ok(())
}

/// A number format that changes what a cell means to the person who typed it.
#[derive(Debug, Clone, Copy)]
enum Format {
    Percent,
    /// Leading zeros up to this many digits, as for ids and postcodes.
    Padded(usize),
}

impl Format {
    fn of(style: &Style) -> Option<Self> {
        let code = style.number_format.as_ref()?.format_code.split(';').next()?;
        if (2..=32).contains(&code.len()) && code.bytes().all(|byte| byte == b'0') {
            return Some(Self::Padded(code.len()));
        }
        // A quoted or escaped percent sign is only a label, and does not scale the number.
        let mut unquoted = code.split('"').step_by(2);
        let scales = unquoted.any(|part| part.replace("\\%", "").contains('%'));
        scales.then_some(Self::Percent)
    }

    fn apply(self, value: &mut Stored) {
        match (self, &*value) {
            (Self::Percent, Stored::Number(number)) => *value = Stored::Percent(*number),
            (Self::Padded(digits), Stored::Number(number))
                if number.fract() == 0.0 && (0.0..1e15).contains(number) =>
            {
                *value = Stored::Text(format!("{number:0digits$}").into());
            }
            _ => {}
        }
    }
}

/// Whether a formula aggregates cells above it in its own column: `SUM(C2:C13)` in C14, or the `SUBTOTAL(109,[price])` of a
/// table's totals row.
fn is_aggregate(formula: &str, (row, column): (u32, u32)) -> bool {
    let Some((function, arguments)) = formula.trim_start_matches('=').split_once('(') else {
        return false;
    };
    if !AGGREGATES
        .iter()
        .any(|known| known.eq_ignore_ascii_case(function))
    {
        return false;
    }
    let (arguments, own) = (arguments.replace('$', ""), letters(column));
    let is_above = |cell: &str| {
        let number = cell
            .trim()
            .strip_prefix(&own)
            .and_then(|number| number.parse::<u32>().ok());
        number.is_some_and(|number| number <= row)
    };
    let is_range_above = |argument: &str| {
        let range = argument.split_once(':');
        range.is_some_and(|(first, last)| is_above(first) && is_above(last))
    };
    let is_of_table =
        function == "SUBTOTAL" && arguments.ends_with("])") && !arguments.contains([':', '@', '#']);
    is_of_table || arguments.split([',', ')']).any(is_range_above)
}
