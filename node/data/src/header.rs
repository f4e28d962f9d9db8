//! The header of a CSV file or sheet whose column names are not known beforehand: where it is below a title, and whether it is
//! missing.

use std::collections::BTreeSet;
use std::path::Path;

use crate::date;
use crate::error::{DataError, shortened};
use crate::raw::is_usual;
use crate::roles::has_part;
use crate::value::{Decimal, is_gap, number};

/// Most rows above a header, itself included.
pub(crate) const HEADER_ROWS: usize = 12;
/// Rows that the first row is compared with.
pub(crate) const SAMPLE_ROWS: usize = 1000;
/// Values that an error quotes.
const QUOTED_MAX: usize = 4;

/// The position of the header among the first non-empty rows: 0, unless a title stands above a row of names. `is_merged` says
/// which rows have cells that span several columns.
pub(crate) fn below_title(rows: &[Vec<String>], is_merged: impl Fn(usize) -> bool) -> usize {
    let filled = |row: &[String]| row.iter().filter(|cell| !cell.is_empty()).count();
    let widest = rows.iter().map(|row| filled(row)).max().unwrap_or(0);
    // Group names stand above a complete row of names, some of which head columns of numbers.
    let has_names_below = |at: usize| {
        let Some([names, records @ ..]) = rows.get(at + 1..) else {
            return false;
        };
        let is_numeric = |column: usize| {
            records
                .iter()
                .all(|row| row.get(column).and_then(|cell| numeric(cell)).is_some())
        };
        let is_name = |name: &&String| !is_gap(name) && numeric(name).is_none();
        names.iter().filter(is_name).count() == widest
            && records.len() > 1
            && (0..names.len()).any(is_numeric)
    };
    let is_title = |at: usize, row: &[String]| {
        let first = row
            .iter()
            .find(|cell| !cell.is_empty())
            .map_or("", String::as_str);
        let is_remark = first.starts_with("# ") || first.ends_with(':');
        filled(row) < widest && (filled(row) == 1 || is_remark || is_merged(at) || has_names_below(at))
    };
    let header = rows.iter().enumerate().find(|(at, row)| !is_title(*at, row));
    let names = header.filter(|(_, row)| row.iter().all(|cell| numeric(cell).is_none()));
    names.map_or(0, |(at, _)| at)
}

/// Refuses a table whose first row, `names`, is a record like the `rows` below it.
pub(crate) fn check_present(path: &Path, names: &[String], rows: &[Vec<String>]) -> Result<(), DataError> {
    // Data frames without column names are saved with the names 0, 1, 2, …
    let named = || names.iter().filter(|name| !name.is_empty());
    let are_positions = named()
        .zip(0..)
        .all(|(name, at): (_, usize)| *name == at.to_string());
    let column = |(at, name): (usize, &String)| {
        let values = rows.iter().filter_map(|row| row.get(at));
        let values: Vec<&str> = values
            .map(String::as_str)
            .filter(|value| !is_gap(value))
            .collect();
        is_value(name, &values)
    };
    let verdicts: Vec<bool> = names.iter().enumerate().filter_map(column).collect();
    if are_positions || verdicts.is_empty() || verdicts.contains(&false) {
        return Ok(());
    }
    let mut first: Vec<String> = names
        .iter()
        .take(QUOTED_MAX)
        .map(|name| shortened(name))
        .collect();
    first.extend((names.len() > QUOTED_MAX).then(|| "…".to_owned()));
    Err(DataError::NoHeader {
        path: path.to_owned(),
        first,
    })
}

/// Whether the first cell of a column is one of its values rather than its name; `None` where nothing tells.
fn is_value(first: &str, values: &[&str]) -> Option<bool> {
    if is_usual(first) || has_part(first) {
        return Some(false);
    }
    if is_gap(first) || values.len() < 2 {
        return None;
    }
    let numbers: Vec<f64> = values.iter().filter_map(|value| numeric(value)).collect();
    if numbers.len() == values.len() {
        let Some(first) = numeric(first) else {
            return Some(false);
        };
        // Years, wavelengths and training steps are names, and lie far from the values below them.
        let low = numbers.iter().copied().fold(f64::INFINITY, f64::min);
        let high = numbers.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        return (2.0 * low - high..=2.0 * high - low)
            .contains(&first)
            .then_some(true);
    }
    if values.iter().all(|value| date::spelling(value).is_some()) {
        return Some(date::spelling(first).is_some());
    }
    let distinct: BTreeSet<&str> = values.iter().copied().collect();
    if distinct.len() * 2 <= values.len() {
        return Some(distinct.contains(first));
    }
    let words = |text: &str| text.split_whitespace().count();
    let are_sentences = values.iter().filter(|value| words(value) > 2).count() * 2 > values.len();
    let are_longer = values.iter().all(|value| value.len() > 2 * first.len());
    match are_sentences {
        true if words(first) > 3 => Some(true),
        true if words(first) < 3 => Some(false),
        _ => are_longer.then_some(false),
    }
}

fn numeric(text: &str) -> Option<f64> {
    number(text, Decimal::Point).or_else(|| number(text, Decimal::Comma))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &str) -> Vec<Vec<String>> {
        let row = |line: &str| line.split(',').map(str::to_owned).collect();
        text.split('/').map(row).collect()
    }

    #[test]
    fn titles_and_remarks_are_not_headers() {
        for (text, at) in [
            ("a,b/1,2", 0),
            ("Scores,,/Exported:,today,/a,b,c/1,2,3", 2),
            (",model/q1,0.5/q2,1", 0),
            ("only/one/column", 0),
        ] {
            assert_eq!(below_title(&rows(text), |_| false), at, "{text}");
        }
    }

    #[test]
    fn a_first_row_like_the_others_is_not_a_header() {
        for (text, is_header) in [
            (
                "5.1,3.5,setosa/4.9,3.0,setosa/6.0,3.2,setosa/7.0,3.1,other/6.5,3.3,other",
                false,
            ),
            (
                "1,my card was lost today,card/2,where is my parcel,post/3,I paid it twice,bill",
                false,
            ),
            ("q1,1,0/q2,0,1/q3,1,1", false),
            (
                "spam,message/spam,win a prize now/ham,see you at six/spam,call this number/ham,I am late",
                true,
            ),
            (
                "400.5,401.5,species/0.1,0.2,a/0.3,0.1,a/0.2,0.2,b/0.1,0.4,b",
                true,
            ),
            ("item,2025,2026/q1,0,1/q2,1,0", true),
            ("0,1,2/1,0,3/0,1,1", true),
            ("Land,Hauptstadt/Peru,Lima/Chile,Santiago", true),
        ] {
            let rows = rows(text);
            let checked = check_present(Path::new("a.csv"), &rows[0], &rows[1..]);
            assert_eq!(checked.is_ok(), is_header, "{text}");
        }
    }
}
