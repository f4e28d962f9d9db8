//! Dates and times: their spellings in tables, and the one form in which attributes and conditions have them:
//! `2026-12-20`, or `2026-12-20T08:30:00` where there is a time of day, or `2026-12-20T08:30:00+01:00` in a time zone other
//! than UTC.
//!
//! A date in a condition is compared with the local time of each value, unless it has an offset of its own. The calendar is the
//! Gregorian one, for every year.

use std::cmp::Ordering;

use chrono::{Datelike as _, NaiveDate};
use serde::{Deserialize, Serialize};

/// Seconds of a day.
const DAY: i64 = 86_400;
/// Days of the 400 years after which the calendar repeats.
const CYCLE_DAYS: i64 = 146_097;

/// Which part of a date such as `03/04/2026` is the month.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Order {
    /// `20/12/2026`; `20.12.2026` is always so.
    DayFirst,
    /// `12/20/2026`
    MonthFirst,
}

/// A point in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Moment {
    /// Seconds since 1970, UTC.
    pub(crate) seconds: i64,
    pub(crate) nanoseconds: u32,
    /// Seconds by which local time is ahead of UTC, in whole minutes; `None` where no time zone is stated.
    offset: Option<i32>,
}

/// A date as a condition has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Literal {
    pub(crate) moment: Moment,
    /// Whether it names a day, without a time.
    is_day: bool,
}

/// What a text is as a date.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Spelling {
    /// Year first, or with points between: it can be read in one way.
    Plain,
    /// With slashes or hyphens, and only this order is possible.
    Only(Order),
    /// With slashes or hyphens, and both orders are possible.
    Open,
}

/// Days since 1970 of a date; `None` if there is no such date.
fn days(year: i64, month: i64, day: i64) -> Option<i64> {
    let date = NaiveDate::from_ymd_opt(
        year.try_into().ok()?,
        month.try_into().ok()?,
        day.try_into().ok()?,
    )?;
    Some(date.to_epoch_days().into())
}

/// Year, month and day of days since 1970, also beyond chrono's range: databases export "infinity" as the largest day.
fn civil(days: i64) -> (i64, i64, i64) {
    let within = i32::try_from(days.rem_euclid(CYCLE_DAYS)).unwrap_or_default();
    let date = NaiveDate::from_epoch_days(within).unwrap_or_default();
    let year = i64::from(date.year()) + 400 * days.div_euclid(CYCLE_DAYS);
    (year, date.month().into(), date.day().into())
}

fn is_date(year: i64, month: i64, day: i64) -> bool {
    days(year, month, day).is_some()
}

impl Moment {
    pub(crate) fn new(seconds: i64, nanoseconds: u32) -> Self {
        Self {
            seconds,
            nanoseconds,
            offset: None,
        }
    }

    /// The same instant where local time is `offset` seconds ahead of UTC.
    pub(crate) fn at_offset(self, offset: i32) -> Self {
        let offset = Some(offset - offset % 60);
        Self { offset, ..self }
    }

    /// Seconds since 1970 on the local clock.
    fn local_seconds(self) -> i64 {
        self.seconds.saturating_add(self.offset.unwrap_or(0).into())
    }

    /// From units of which there are `per_second`, since 1970.
    pub(crate) fn of_units(units: i64, per_second: i64) -> Self {
        let rest = units.rem_euclid(per_second) * (1_000_000_000 / per_second);
        Self::new(units.div_euclid(per_second), u32::try_from(rest).unwrap_or(0))
    }

    /// From days since 1970.
    pub(crate) fn of_days(days: i64) -> Self {
        Self::new(days.saturating_mul(DAY), 0)
    }

    /// The form that attributes have.
    pub(crate) fn text(self) -> String {
        let (year, month, day) = civil(self.local_seconds().div_euclid(DAY));
        let (time, offset) = (self.local_seconds().rem_euclid(DAY), self.offset.unwrap_or(0));
        let mut text = format!("{year:04}-{month:02}-{day:02}");
        if time == 0 && self.nanoseconds == 0 && offset == 0 {
            return text;
        }
        text.push_str(&format!(
            "T{:02}:{:02}:{:02}",
            time / 3600,
            time / 60 % 60,
            time % 60
        ));
        if self.nanoseconds > 0 {
            let fraction = format!(".{:09}", self.nanoseconds);
            text.push_str(fraction.trim_end_matches('0'));
        }
        if offset != 0 {
            let (sign, minutes) = (if offset < 0 { '-' } else { '+' }, offset.abs() / 60);
            text.push_str(&format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60));
        }
        text
    }
}

/// A time with an offset, as readers write it, converted to UTC; any other text unchanged.
#[must_use]
pub fn in_utc(text: &str) -> std::borrow::Cow<'_, str> {
    let zoned = moment(text, None).filter(|moment| moment.offset.is_some() && moment.text() == text);
    zoned.map_or(text.into(), |moment| moment.at_offset(0).text().into())
}

/// Nanoseconds since 1970 of a date that can be read in only one way. Without a time zone, it is in UTC.
#[must_use]
pub fn epoch_nanoseconds(text: &str) -> Option<i128> {
    let moment = moment(text, None)?;
    Some(i128::from(moment.seconds) * 1_000_000_000 + i128::from(moment.nanoseconds))
}

/// The parts of a date and what follows it.
fn parts(text: &str) -> Option<([i64; 3], char, &str)> {
    // Most words are told by their first letter.
    text.as_bytes().first().filter(|byte| byte.is_ascii_digit())?;
    let end = text.find([' ', 'T']).unwrap_or(text.len());
    let (date, rest) = text.split_at(end);
    let sign = date.chars().find(|c| !c.is_ascii_digit())?;
    let mut numbers = date.split(sign);
    let mut number = |lengths: &mut [usize; 3], at: usize| {
        let text = numbers.next()?;
        *lengths.get_mut(at)? = text.len();
        text.bytes().all(|b| b.is_ascii_digit()).then_some(())?;
        text.parse::<i64>().ok()
    };
    let mut lengths = [0; 3];
    let parts = [
        number(&mut lengths, 0)?,
        number(&mut lengths, 1)?,
        number(&mut lengths, 2)?,
    ];
    let known = match lengths {
        [4, 1..=2, 1..=2] => ['-', '/'].contains(&sign),
        [1..=2, 1..=2, 4] => ['-', '/', '.'].contains(&sign),
        _ => false,
    };
    (known && numbers.next().is_none()).then_some((parts, sign, rest))
}

/// A number of two digits.
fn two(text: &str) -> Option<i32> {
    let digits = text.len() == 2 && text.bytes().all(|b| b.is_ascii_digit());
    digits.then(|| text.parse().ok()).flatten()
}

/// Seconds ahead of UTC of `+02:00`, `-0530`, `+02`, `Z` or `UTC`.
pub(crate) fn offset(text: &str) -> Option<i32> {
    if ["Z", "z", "UTC"].contains(&text) {
        return Some(0);
    }
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let digits = text.strip_prefix(['+', '-'])?.replace(':', "");
    let minutes = digits.get(2..).filter(|rest| !rest.is_empty());
    Some(sign * (two(digits.get(..2)?)? * 3600 + minutes.map_or(Some(0), two)? * 60))
}

/// A time of day as a moment of 1970-01-01: ` 08:30`, `T08:30:00.5Z`, `T08:30:00+02:00`, `T08:30:00+02:00[Europe/Berlin]`.
fn time(text: &str) -> Option<Moment> {
    let text = text.trim_start_matches([' ', 'T']);
    if text.is_empty() {
        return Some(Moment::new(0, 0));
    }
    let (clock, offset) = match text.find(['Z', 'z', 'U', '+', '-']) {
        Some(at) => (text.get(..at)?, Some(offset(text.get(at..)?.split('[').next()?)?)),
        None => (text, None),
    };
    let mut parts = clock.trim_end().splitn(3, ':');
    let (hour, minute) = (two(parts.next()?)?, two(parts.next()?)?);
    let (second, fraction) = match parts.next() {
        Some(rest) => rest.split_once('.').unwrap_or((rest, "")),
        None => ("00", ""),
    };
    let second = two(second)?;
    if hour > 23 || minute > 59 || second > 59 || fraction.len() > 9 {
        return None;
    }
    let nanoseconds = format!("{fraction:0<9}").parse().ok()?;
    let seconds = (hour * 3600 + minute * 60 + second - offset.unwrap_or(0)).into();
    Some(Moment {
        seconds,
        nanoseconds,
        offset,
    })
}

/// What a text is as a date; `None`: it is none.
pub(crate) fn spelling(text: &str) -> Option<Spelling> {
    let ([first, second, third], sign, rest) = parts(text)?;
    time(rest)?;
    if first > 31 {
        return is_date(first, second, third).then_some(Spelling::Plain);
    }
    let (day, month) = (is_date(third, second, first), is_date(third, first, second));
    match (sign, day, month) {
        ('.', true, _) => Some(Spelling::Plain),
        ('.', ..) | (_, false, false) => None,
        (_, true, false) => Some(Spelling::Only(Order::DayFirst)),
        (_, false, true) => Some(Spelling::Only(Order::MonthFirst)),
        _ if first == second => Some(Spelling::Plain),
        _ => Some(Spelling::Open),
    }
}

/// The moment that a text says; `order` is asked for where the text does not tell.
pub(crate) fn moment(text: &str, order: Option<Order>) -> Option<Moment> {
    let ([first, second, third], sign, rest) = parts(text)?;
    let (year, month, day) = match (sign, order) {
        _ if first > 31 => (first, second, third),
        ('.', _) | (_, Some(Order::DayFirst)) => (third, second, first),
        (_, Some(Order::MonthFirst)) => (third, first, second),
        (_, None) if first == second => (third, first, second),
        (_, None) => return None,
    };
    let time = time(rest)?;
    let seconds = days(year, month, day)? * DAY + time.seconds;
    Some(Moment { seconds, ..time })
}

/// The date that a text in a condition is, if it starts with the year.
pub(crate) fn literal(text: &str) -> Option<Literal> {
    let year_first = text.as_bytes().get(..5).is_some_and(|head| head.ends_with(b"-"));
    let moment = moment(text, None).filter(|_| year_first)?;
    let is_day = text.len() <= 10;
    Some(Literal { moment, is_day })
}

/// How a value stands to a date; a day is compared with the local day of the value. `None`: the value is no date.
pub(crate) fn compared(value: &str, to: Literal) -> Option<Ordering> {
    let value = moment(value, None)?;
    let seconds = match to.moment.offset {
        Some(_) => value.seconds,
        None => value.local_seconds(),
    };
    Some(match to.is_day {
        true => seconds.div_euclid(DAY).cmp(&to.moment.seconds.div_euclid(DAY)),
        false => (seconds, value.nanoseconds).cmp(&(to.moment.seconds, to.moment.nanoseconds)),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn spellings_of_a_date_become_one() {
        for (text, order, expected) in [
            ("2026-12-20", None, "2026-12-20"),
            ("2026/12/20", None, "2026-12-20"),
            ("20.12.2026", None, "2026-12-20"),
            ("1.2.2026", None, "2026-02-01"),
            ("12/20/2026", Some(Order::MonthFirst), "2026-12-20"),
            ("20/12/2026", Some(Order::DayFirst), "2026-12-20"),
            ("2026-12-20 08:30", None, "2026-12-20T08:30:00"),
            ("2026-12-20T08:30:00.250", None, "2026-12-20T08:30:00.25"),
            ("2026-12-20T08:30:00Z", None, "2026-12-20T08:30:00"),
            ("2026-12-20T00:30:00+02:00", None, "2026-12-20T00:30:00+02:00"),
            ("2026-12-20 00:00:00 -0530", None, "2026-12-20T00:00:00-05:30"),
            (
                "2026-12-20T00:30+01:00[Europe/Berlin]",
                None,
                "2026-12-20T00:30:00+01:00",
            ),
            ("2026-12-20 08:30:00 UTC", None, "2026-12-20T08:30:00"),
            ("2026-12-20 00:00:00", None, "2026-12-20"),
            ("1969-12-31T23:59:59", None, "1969-12-31T23:59:59"),
            ("1600-02-29", None, "1600-02-29"),
        ] {
            assert_eq!(
                moment(text, order).map(Moment::text).as_deref(),
                Some(expected),
                "{text}"
            );
        }
        for text in [
            "2026-13-01",
            "2026-02-30",
            "12/20/2026",
            "2026",
            "20.12.26",
            "2026-12-20 25:00",
            "1.5",
            "a-b-c",
            "",
        ] {
            assert_eq!(moment(text, None), None, "{text}");
        }
    }

    #[test]
    fn one_instant_has_one_text_in_utc() {
        assert_eq!(in_utc("2026-03-29T00:30:00+01:00"), "2026-03-28T23:30:00");
        assert_eq!(
            (in_utc("20.12.2026"), in_utc("north")),
            ("20.12.2026".into(), "north".into())
        );
    }

    #[test]
    fn only_some_dates_tell_which_part_is_the_month() {
        for (text, expected) in [
            ("2026-01-02", Some(Spelling::Plain)),
            ("01.02.2026", Some(Spelling::Plain)),
            ("20/12/2026", Some(Spelling::Only(Order::DayFirst))),
            ("12/20/2026", Some(Spelling::Only(Order::MonthFirst))),
            ("01/02/2026", Some(Spelling::Open)),
            ("03/03/2026", Some(Spelling::Plain)),
            ("31/31/2026", None),
            ("Kiel", None),
        ] {
            assert_eq!(spelling(text), expected, "{text}");
        }
    }

    fn stands(value: &str, to: &str) -> Option<Ordering> {
        compared(value, literal(to).unwrap())
    }

    #[test]
    fn dates_are_compared_in_local_time_unless_the_condition_has_an_offset() {
        for (value, to, expected) in [
            ("2026-03-29T00:30:00+01:00", "2026-03-29", Ordering::Equal),
            ("2026-03-28T23:30:00-08:00", "2026-03-29", Ordering::Less),
            ("2026-03-29T08:30:00+02:00", "2026-03-29 08:00", Ordering::Greater),
            ("2026-03-29T08:30:00+02:00", "2026-03-29 08:00Z", Ordering::Less),
            (
                "2026-03-29T08:30:00+02:00",
                "2026-03-29T07:30+01:00",
                Ordering::Equal,
            ),
            ("2026-03-29T06:30:00", "2026-03-29T08:30+02:00", Ordering::Equal),
        ] {
            assert_eq!(stands(value, to), Some(expected), "{value} and {to}");
        }
    }

    #[test]
    fn a_day_is_compared_with_the_day_of_a_moment() {
        assert_eq!(stands("2026-12-20T08:30:00", "2026-12-20"), Some(Ordering::Equal));
        assert_eq!(
            stands("2026-12-20T08:30:00", "2026-12-20 08:00"),
            Some(Ordering::Greater)
        );
        assert_eq!(stands("2025-12-31", "2026-01-01"), Some(Ordering::Less));
        assert_eq!(stands("1767225600000", "2026-01-01"), None);
        assert_eq!(literal("20.12.2026"), None);
    }

    #[test]
    fn the_largest_day_of_a_parquet_file_is_a_date() {
        assert_eq!(Moment::of_days(i32::MAX.into()).text(), "5881580-07-11");
    }

    proptest! {
        #[test]
        fn days_and_dates_are_the_same(day in -800_000_i64..3_000_000) {
            let (year, month, of_month) = civil(day);
            prop_assert_eq!(days(year, month, of_month), Some(day));
        }

        #[test]
        fn any_text_is_a_date_or_none(text in "[-0-9./ T:Z+]{0,30}") {
            let _ = (spelling(&text), moment(&text, Some(Order::DayFirst)), literal(&text));
        }
    }
}
