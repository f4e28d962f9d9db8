//! Text for people: sizes, times, and fields of what other servers answer. What comes from others is stripped
//! of characters that a terminal would obey.

use fieldmark_api::notices::{Level, Notice};
use fieldmark_node::home::now_ms;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::text::is_obeyed;
pub(crate) use fieldmark_results::inert_json;
use serde_json::Value;

pub(crate) use crate::table::{columns, table};

/// A number from a flag, as JSON can hold it: it has no NaN and no infinity.
pub(crate) fn finite(text: &str) -> Result<f64, String> {
    let number = text.parse::<f64>().ok().filter(|number| number.is_finite());
    number.ok_or_else(|| "expected a finite number, such as 4 or 1e-6".to_owned())
}

/// A number of records from a flag.
pub(crate) fn record_count(text: &str) -> Result<u32, String> {
    let count = text.parse().ok().filter(|count| *count > 0);
    count.ok_or_else(|| "expected a positive number of records, such as 100".to_owned())
}

/// Lines of `name  value`, names padded to the same width; what has no value is left out.
pub(crate) fn fields(rows: &[(&str, String)]) -> String {
    let told = || rows.iter().filter(|(_, value)| !value.trim().is_empty());
    let width = told().map(|(name, _)| name.len()).max().unwrap_or(0);
    let line = |(name, value): &(&str, String)| format!("{name:<width$}  {}", plain(value));
    told().map(line).collect::<Vec<_>>().join("\n")
}

/// Sentences, one on each line.
pub(crate) fn paragraph(sentences: &[String]) -> String {
    Vec::from_iter(sentences.iter().map(|sentence| plain(sentence))).join("\n")
}

/// A line for each notice that comes before everything else.
pub(crate) fn alerts(notices: &[Notice]) -> Vec<String> {
    let alerts = notices.iter().filter(|notice| notice.level() == Level::Alert);
    alerts.map(|notice| format!("Warning: {notice}")).collect()
}

/// A line for each warning.
pub(crate) fn warnings(warnings: &[fieldmark_results::Warning]) -> Vec<String> {
    Vec::from_iter(warnings.iter().map(|it| plain(&format!("Warning: {it}"))))
}

/// A text of one line, without characters that a terminal would obey.
pub(crate) fn plain(text: &str) -> String {
    text.chars().map(|c| if is_obeyed(c) { ' ' } else { c }).collect()
}

/// A text of several lines, without characters that a terminal would obey.
pub(crate) fn inert(text: &str) -> String {
    let layout = |c: char| matches!(c, '\n' | '\t');
    text.chars()
        .map(|c| if is_obeyed(c) && !layout(c) { ' ' } else { c })
        .collect()
}

/// A field as text; empty when it is not there.
pub(crate) fn string(value: &Value, name: &str) -> String {
    match value.get(name) {
        Some(Value::String(text)) => plain(text),
        None | Some(Value::Null) => String::new(),
        Some(other) => other.to_string(),
    }
}

/// A field as a number; 0 when it is not there.
pub(crate) fn number(value: &Value, name: &str) -> u64 {
    value.get(name).and_then(Value::as_u64).unwrap_or(0)
}

/// A field as a list; empty when it is not there.
pub(crate) fn list<'v>(value: &'v Value, name: &str) -> &'v [Value] {
    value
        .get(name)
        .and_then(Value::as_array)
        .map(Vec::as_slice)
        .unwrap_or_default()
}

/// The first digits of an id.
pub(crate) fn short(id: &str) -> String {
    id.chars().take(10).collect()
}

/// An identity's name with its fingerprint, because anyone can choose any name.
pub(crate) fn named(name: Option<&str>, identity: &PublicKey) -> String {
    plain(&fieldmark_api::marketplace::fingerprinted(name, identity))
}

/// Texts, joined by commas.
pub(crate) fn joined(texts: &[String]) -> String {
    texts
        .iter()
        .map(|text| plain(text))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Text of several lines, each without control characters.
pub(crate) fn lines(text: &str) -> String {
    text.lines().map(plain).collect::<Vec<_>>().join("\n")
}

/// Text with two spaces before each line.
pub(crate) fn indented(text: &str) -> String {
    Vec::from_iter(text.lines().map(|line| format!("  {line}"))).join("\n")
}

/// A number as JSON has it, with as many digits as it needs.
pub(crate) fn decimal(number: f64) -> String {
    Value::from(number).to_string()
}

/// The first `most` characters of a line, with an ellipsis if it has more.
pub(crate) fn cut(text: &str, most: usize) -> String {
    let more = if text.chars().count() > most { "…" } else { "" };
    plain(text).chars().take(most).chain(more.chars()).collect()
}

/// A value as text; empty if there is none, so that [`fields`] leaves it out.
pub(crate) fn optional(value: Option<impl std::fmt::Display>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// `yes` or `no`.
pub(crate) const fn yes(holds: bool) -> &'static str {
    if holds { "yes" } else { "no" }
}

/// Bytes as people read them.
pub(crate) fn bytes(count: u64) -> String {
    indicatif::HumanBytes(count).to_string()
}

/// A fraction with four decimals, or a dash.
pub(crate) fn fraction(value: Option<f64>) -> String {
    value.map_or_else(|| "–".to_owned(), |v| format!("{v:.4}"))
}

/// A moment as the time from now.
pub(crate) fn when(at_ms: u64) -> String {
    let now = now_ms();
    if at_ms > now {
        // The margin keeps a deadline that was just set to 7 days from being rounded down to 6.
        let seconds = (at_ms - now) / 1000;
        format!("in {}", duration(seconds + (seconds / 200).min(600)))
    } else {
        format!("{} ago", duration((now - at_ms) / 1000))
    }
}

/// `1 site`, `3 sites`.
pub(crate) fn plural(count: usize, one: &str) -> String {
    match (count, one) {
        (1, _) => format!("1 {one}"),
        (_, "company") => format!("{count} companies"),
        _ => format!("{count} {one}s"),
    }
}

/// So many seconds as people say it.
pub(crate) fn duration(seconds: u64) -> String {
    match seconds {
        s @ 0..120 => format!("{s} s"),
        s @ 120..7200 => format!("{} min", s / 60),
        s @ 7200..172_800 => format!("{} h", s / 3600),
        s => format!("{} days", s / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_terminal_would_obey_is_shown_as_nothing() {
        let name = "digits\u{9b}31m\u{202e}gnp.exe";
        assert_eq!(plain(name), "digits 31m gnp.exe");
        assert_eq!(inert("a\tb\n\u{1b}c"), "a\tb\n c");
        let json = serde_json::to_string_pretty(&serde_json::json!({ "name": name })).unwrap();
        let shown = inert_json(&json);
        assert!(shown.contains("\\u009b31m\\u202egnp.exe"), "{shown}");
        let read: Value = serde_json::from_str(&shown).unwrap();
        assert_eq!(read["name"], name);
    }

    #[test]
    fn times_are_told_from_now() {
        assert!(when(0).ends_with("days ago"));
        assert_eq!(when(now_ms() + 7 * 86_400_000 - 1000), "in 7 days");
        assert!(when(u64::MAX).starts_with("in "));
    }
}
