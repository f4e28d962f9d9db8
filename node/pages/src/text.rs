//! Words and numbers as the pages print them. Numbers use a real minus sign and commas; times are UTC.

use chrono::{DateTime, Datelike as _, Timelike as _, Utc};
use std::fmt::Write as _;

use fieldmark_node_core::views::board::{Cell, Fixed};
use maud::{Html, html};

/// `[0.840, 0.900]`
pub(crate) fn interval(lo: Fixed, hi: Fixed) -> String {
    format!("[{lo}, {hi}]")
}

/// `0.870 [0.840, 0.900]`, or that there is no estimate.
pub(crate) fn cell(cell: &Cell) -> String {
    match (cell.estimate(), cell.score) {
        (Some(estimate), _) => estimate.to_string(),
        (None, Some(score)) => score.to_string(),
        (None, None) => "not estimable".into(),
    }
}

/// `−0.094` or `+0.020`
pub(crate) fn change(change: f64) -> String {
    format!("{:+}", Fixed::from_f64(change)).replace('-', "−")
}

/// A number with thousands separators: `12,345`.
pub fn count(value: u64) -> String {
    grouped(&value.to_string())
}

/// `4,312`: an estimate of a whole number.
pub(crate) fn whole(value: Fixed) -> String {
    grouped(&format!("{:.0}", value.to_f64()))
}

fn grouped(digits: &str) -> String {
    let (sign, digits) = digits.strip_prefix('-').map_or(("", digits), |rest| ("−", rest));
    let mut out = String::from(sign);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// `12 s`, `1.2 s` or `0.012 s`
#[must_use]
pub fn quantity(number: f64, unit: &str) -> String {
    let decimals = match number {
        number if number >= 10.0 => 0,
        number if number >= 0.1 => 1,
        _ => 3,
    };
    format!("{number:.decimals$}{unit}")
}

/// `87.5%`
pub(crate) fn percent(part: f64) -> String {
    format!("{:.1}%", 100.0 * part)
}

/// `1 report`, `12 reports`
pub(crate) fn plural(value: u64, one: &str) -> String {
    match (value, one) {
        (1, _) => format!("1 {one}"),
        (_, "company") => format!("{} companies", count(value)),
        _ => format!("{} {one}s", count(value)),
    }
}

/// `1.4 MiB`
pub(crate) fn bytes(size: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    if size < 1024 {
        return plural(size, "byte");
    }
    let mut unit = "";
    let mut tenths = size.saturating_mul(10);
    for name in UNITS {
        if tenths < 10 * 1024 && !unit.is_empty() {
            break;
        }
        tenths /= 1024;
        unit = name;
    }
    format!("{}.{} {unit}", tenths / 10, tenths % 10)
}

/// `a`, `a and b`, `a, b and c`
pub(crate) fn list(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [before @ .., last] => format!("{} and {last}", before.join(", ")),
    }
}

/// `2` or `2–4`
#[must_use]
pub fn ranks<T: PartialEq + std::fmt::Display>([best, worst]: [T; 2]) -> String {
    if best == worst {
        best.to_string()
    } else {
        format!("{best}–{worst}")
    }
}

/// A δ as `10⁻⁶` or `2.5 × 10⁻⁶`, with real superscripts.
pub(crate) fn power(value: f64) -> Html {
    let text = format!("{value:e}");
    let (mantissa, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let exponent = exponent.replace('-', "−");
    html! {
        @if exponent == "0" { (mantissa) } @else {
            @if mantissa != "1" { (mantissa) " × " }
            "10" sup { (exponent) }
        }
    }
}

/// A point in time, to the minute.
pub(crate) fn time(at_ms: u64) -> Html {
    let (date, clock) = utc(at_ms);
    html! { time datetime={ (date) "T" (clock) "Z" } { (date) " " (clock) " UTC" } }
}

/// A day.
pub(crate) fn day(at_ms: u64) -> Html {
    let (date, _) = utc(at_ms);
    html! { time datetime=(date) { (date) } }
}

/// Date and time of day in UTC.
#[must_use]
pub fn utc(at_ms: u64) -> (String, String) {
    let at = i64::try_from(at_ms)
        .ok()
        .and_then(DateTime::from_timestamp_millis);
    let at = at.unwrap_or(DateTime::<Utc>::MAX_UTC);
    (
        format!("{:04}-{:02}-{:02}", at.year(), at.month(), at.day()),
        format!("{:02}:{:02}", at.hour(), at.minute()),
    )
}

/// `name@version`, which may break before the version.
pub(crate) fn reference(name: &str) -> Html {
    let (name, version) = name
        .split_once('@')
        .map_or((name, None), |(name, version)| (name, Some(version)));
    html! { (name) @if let Some(version) = version { wbr; span.version { "@" (version) } } }
}

/// A value for a query string: all but unreserved characters percent-encoded (RFC 3986 §2.3).
#[must_use]
pub fn query_value(text: &str) -> String {
    text.bytes().fold(String::new(), |mut out, byte| {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b'~') {
            out.push(char::from(byte));
        } else {
            let _ = write!(out, "%{byte:02X}");
        }
        out
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_read_as_people_write_them() {
        assert_eq!(count(0), "0");
        assert_eq!(count(999), "999");
        assert_eq!(count(1_234_567), "1,234,567");
        assert_eq!(bytes(1), "1 byte");
        assert_eq!(bytes(1536), "1.5 KiB");
        assert_eq!(bytes(3 << 30), "3.0 GiB");
        assert_eq!(change(-0.094), "−0.094");
        assert_eq!(change(-0.0001), "+0.000");
        assert_eq!(power(1e-6).into_string(), "10<sup>−6</sup>");
        assert_eq!(power(2.5e-7).into_string(), "2.5 × 10<sup>−7</sup>");
        assert_eq!(ranks([1, 1]), "1");
        assert_eq!(list(&["a", "b", "c"]), "a, b and c");
    }

    #[test]
    fn times_are_utc_and_know_leap_years() {
        let text = |ms| time(ms).into_string();
        assert!(text(0).contains("1970-01-01 00:00 UTC"));
        assert!(text(1_709_210_096_000).contains("2024-02-29 12:34 UTC"));
        assert!(text(4_102_444_799_000).contains("2099-12-31 23:59 UTC"));
    }

    #[test]
    fn a_query_value_cannot_leave_its_place() {
        assert_eq!(query_value("a b&c=\"<é"), "a%20b%26c%3D%22%3C%C3%A9");
    }
}
