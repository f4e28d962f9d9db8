//! Arguments of `audit`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use fieldmark_node_core::kernel::audit::Head;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ZonedDateTime};

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  fieldmark audit --since 7d\n  fieldmark audit --format jsonl > audit.jsonl\n  \
    fieldmark audit --verify\n  fieldmark audit --verify audit.jsonl"
)]
pub(crate) struct Audit {
    /// Start at a date or time in UTC (2026-03-01, 2026-03-01T14:00), or a duration ago (12h, 7d, 3mo)
    #[arg(long, value_name = "WHEN", value_parser = |text: &str| since(text, Timestamp::now()))]
    pub(crate) since: Option<u64>,
    /// Output format [default: table, or jsonl with --json]
    #[arg(
        long,
        value_enum,
        hide_possible_values = true,
        value_name = "table|jsonl|csv",
        conflicts_with = "verify"
    )]
    pub(crate) format: Option<AuditFormat>,
    /// Verify the hash chain of the log, or of a file that was exported as JSON lines
    #[arg(long, value_name = "FILE", num_args = 0..=1)]
    pub(crate) verify: Option<Option<PathBuf>>,
    /// Also require the chain to contain this head, as printed by an earlier --verify
    #[arg(long, value_name = "SEQ:HASH", requires = "verify")]
    pub(crate) head: Option<Head>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum AuditFormat {
    Table,
    Jsonl,
    Csv,
}

/// The value of `--since`, in Unix milliseconds.
fn since(text: &str, now: Timestamp) -> Result<u64, &'static str> {
    let in_utc = || {
        text.parse::<DateTime>()
            .and_then(|time| TimeZone::UTC.to_timestamp(time))
    };
    let ago = || {
        let span = text.parse::<Span>()?.abs();
        ZonedDateTime::new(now, TimeZone::UTC)
            .checked_sub(span)
            .map(|then| then.timestamp())
    };
    let time = text.parse::<Timestamp>().or_else(|_| in_utc()).or_else(|_| ago());
    let time = time.map_err(
        |_| "expected a date such as 2026-03-01, a time such as 2026-03-01T14:00, or a duration such as 7d",
    )?;
    Ok(u64::try_from(time.as_millisecond()).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_takes_dates_times_and_durations() {
        let now: Timestamp = "2026-03-31T12:00:00Z".parse().unwrap();
        for (text, expected) in [
            ("2026-03-01", "2026-03-01T00:00:00Z"),
            ("2026-03-01T14:00", "2026-03-01T14:00:00Z"),
            ("2026-03-01 14:00:05", "2026-03-01T14:00:05Z"),
            ("2026-03-01T14:00+02:00", "2026-03-01T12:00:00Z"),
            ("90m", "2026-03-31T10:30:00Z"),
            ("7d", "2026-03-24T12:00:00Z"),
            ("2 weeks ago", "2026-03-17T12:00:00Z"),
            ("1mo", "2026-02-28T12:00:00Z"),
            ("100y", "1970-01-01T00:00:00Z"),
        ] {
            let found = i64::try_from(since(text, now).unwrap()).unwrap();
            assert_eq!(
                Timestamp::from_millisecond(found).unwrap().to_string(),
                expected,
                "{text}"
            );
        }
        for text in ["", "7", "yesterday", "2026-02-30", "99999999999999d"] {
            assert!(since(text, now).is_err(), "{text}");
        }
    }
}
