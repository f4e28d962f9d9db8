//! The values of a sheet's cells. Booleans, dates and times become the strings that a CSV file has for them.

use calamine::{Data, ExcelDateTime};

use crate::table::Cell;

/// A cell that is not empty.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Stored {
    Text(Box<str>),
    Number(f64),
    /// A number that is displayed as a percentage: 0.5 for `50%`.
    Percent(f64),
    /// Such as `#N/A`.
    Error(Box<str>),
    /// A formula that was saved without its value, as libraries do.
    Uncalculated,
}

impl Stored {
    /// `None` for an empty or blank cell.
    pub(super) fn of(value: Data) -> Option<Self> {
        let text = match value {
            Data::Empty => return None,
            Data::Float(number) => return Some(Self::Number(rounded(number))),
            Data::Error(error) => return Some(Self::Error(error.to_string().into())),
            Data::Int(number) => number.to_string(),
            Data::Bool(true) => "TRUE".to_owned(),
            Data::Bool(false) => "FALSE".to_owned(),
            Data::String(text) => text,
            Data::DateTime(time) => date_or_time(&time),
            Data::DateTimeIso(text) => crate::date::moment(&text, None).map_or(text, |moment| moment.text()),
            Data::DurationIso(text) => iso_seconds(&text).map_or(text, clock),
        };
        (!text.trim().is_empty()).then(|| Self::Text(text.into()))
    }

    pub(super) fn cell(&self) -> Cell<'_> {
        match self {
            Self::Text(text) => Cell::Text(text),
            Self::Number(number) | Self::Percent(number) => Cell::Number(*number),
            Self::Error(_) | Self::Uncalculated => Cell::Missing,
        }
    }

    /// A percentage as it was typed: `12.5%`.
    pub(super) fn percentage(&self) -> Option<String> {
        match self {
            Self::Percent(number) => Some(format!("{}%", rounded(number * 100.0))),
            _ => None,
        }
    }

    /// Why the cell has no value.
    pub(super) fn error(&self) -> Option<&str> {
        match self {
            Self::Error(error) => Some(error),
            Self::Uncalculated => Some("a formula without a saved value"),
            _ => None,
        }
    }

    pub(super) fn text_bytes(&self) -> usize {
        match self {
            Self::Text(text) | Self::Error(text) => text.len(),
            _ => 0,
        }
    }
}

/// A fraction with the 15 significant digits that spreadsheets display: `=0.1+0.2` is 0.3.
fn rounded(number: f64) -> f64 {
    if number.fract() == 0.0 {
        return number;
    }
    format!("{number:.14e}").parse().unwrap_or(number)
}

fn date_or_time(time: &ExcelDateTime) -> String {
    if time.is_duration() || time.as_f64() < 1.0 {
        return clock(time.as_f64() * 86_400.0);
    }
    let (year, month, day, hour, minute, second, milli) = time.to_ymd_hms_milli();
    let text = format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{milli:03}");
    crate::date::moment(&text, None).map_or(text, |moment| moment.text())
}

/// A time of day or a duration, to the millisecond: `08:30:00`, `26:00:00.5`.
fn clock(seconds: f64) -> String {
    let sign = if seconds < 0.0 { "-" } else { "" };
    let millis = (seconds.abs() * 1e3).round();
    let (hours, minutes) = ((millis / 3.6e6).floor(), (millis / 6e4).floor() % 60.0);
    let text = format!("{sign}{hours:02}:{minutes:02}:{:06.3}", millis % 6e4 / 1e3);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// The seconds of `PT08H30M00S`.
fn iso_seconds(text: &str) -> Option<f64> {
    let (hours, rest) = text.strip_prefix("PT")?.split_once('H')?;
    let (minutes, rest) = rest.split_once('M')?;
    let [hours, minutes, seconds] =
        [hours, minutes, rest.strip_suffix('S')?].map(|part| part.parse::<f64>().ok());
    Some(hours? * 3600.0 + minutes? * 60.0 + seconds?)
}
