//! Entries as lines of a table, of JSON and of CSV. Each line depends on its entry alone, so output is streamed.

use fieldmark_api::audit::AuditEntry;
use fieldmark_protocol::PublicKey;
use jiff::Timestamp;

use crate::args::audit::AuditFormat;
use crate::text;

const CSV_HEADER: &str = "seq,time,action,what,id,task,to,dataset,version,source,epsilon,delta,rho,mode,cause,user,consent,text,prev,hash,isolation\n";
/// Most recipients that the table names.
const RECIPIENTS_MAX: usize = 5;

pub(super) fn header(format: AuditFormat) -> String {
    match format {
        AuditFormat::Table => table_line(["seq", "time (UTC)", "action", "by", "details"]),
        AuditFormat::Jsonl => String::new(),
        AuditFormat::Csv => CSV_HEADER.to_owned(),
    }
}

/// `stored` is the entry's line in the log. JSON lines copy it, so that an export can be verified.
pub(super) fn row(format: AuditFormat, entry: &AuditEntry, stored: &[u8]) -> String {
    match format {
        AuditFormat::Table => {
            let by = entry.user.as_ref().unwrap_or(&entry.cause);
            let time = time(entry.at_ms, "%Y-%m-%d %H:%M:%S");
            table_line([&entry.seq.to_string(), &time, &entry.action, by, &details(entry)])
        }
        // Only a damaged entry needs a replacement or has characters that are escaped here.
        AuditFormat::Jsonl if entry.hash.is_empty() => {
            serde_json::to_string(entry).unwrap_or_default() + "\n"
        }
        AuditFormat::Jsonl => text::inert_json(&String::from_utf8_lossy(stored).replace('\n', " ")) + "\n",
        AuditFormat::Csv => csv_line(entry),
    }
}

fn table_line([seq, time, action, by, details]: [&str; 5]) -> String {
    text::plain(&format!(
        "{seq:>5}  {time:<19}  {action:<18}  {by:<10}  {details}"
    )) + "\n"
}

fn time(at_ms: u64, format: &str) -> String {
    let time = i64::try_from(at_ms)
        .ok()
        .and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.map(|time| time.strftime(format).to_string())
        .unwrap_or_default()
}

fn details(entry: &AuditEntry) -> String {
    let dataset = entry.dataset.as_ref().map(|name| match &entry.version {
        Some(version) => format!("dataset {name} (version {})", text::short(version)),
        None => format!("dataset {name}"),
    });
    let parts = [
        Some(entry.what.clone()),
        recipients(entry),
        dataset,
        entry
            .epsilon
            .map(|epsilon| format!("ε {}", (epsilon * 1e3).round() / 1e3)),
        entry.mode.map(|mode| format!("{} mode", mode.name())),
        entry.isolation.map(|level| format!("isolation {level}")),
        entry
            .consent
            .as_ref()
            .filter(|_| entry.cause == "consent")
            .map(|consent| format!("under {consent}")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

fn recipients(entry: &AuditEntry) -> Option<String> {
    let short = |name: &String| {
        name.parse::<PublicKey>()
            .map_or_else(|_| name.clone(), |key| key.short())
    };
    let mut names: Vec<String> = entry.to.iter().take(RECIPIENTS_MAX).map(short).collect();
    if entry.to.len() > RECIPIENTS_MAX {
        names.push(format!("and {} more", entry.to.len() - RECIPIENTS_MAX));
    }
    match (entry.action.as_str(), names.join(", ")) {
        (_, names) if names.is_empty() => None,
        ("restricted-release", _) => Some("public record, restricted weights".to_owned()),
        (action, names) if action == "trust" || names == "public" => Some(names),
        (_, names) => Some(format!("to {names}")),
    }
}

fn csv_line(entry: &AuditEntry) -> String {
    let optional = |text: &Option<String>| text.clone().unwrap_or_default();
    let number = |number: Option<f64>| number.map(text::decimal).unwrap_or_default();
    let fields = [
        entry.seq.to_string(),
        time(entry.at_ms, "%Y-%m-%dT%H:%M:%S%.3fZ"),
        entry.action.clone(),
        entry.what.clone(),
        optional(&entry.id),
        entry.task.map(|task| task.to_string()).unwrap_or_default(),
        entry.to.join(" "),
        optional(&entry.dataset),
        optional(&entry.version),
        optional(&entry.source),
        number(entry.epsilon),
        number(entry.delta),
        number(entry.rho),
        entry.mode.map(|mode| mode.name().to_owned()).unwrap_or_default(),
        entry.cause.clone(),
        optional(&entry.user),
        optional(&entry.consent),
        optional(&entry.text),
        entry.prev.clone(),
        entry.hash.clone(),
        entry.isolation.map(|level| level.to_string()).unwrap_or_default(),
    ];
    fields.map(|field| csv_field(&field)).join(",") + "\n"
}

/// Spreadsheets also split at semicolons and tabs, depending on the locale, and may trim spaces. So an apostrophe goes
/// before a formula's first character wherever a cell could start.
fn csv_field(text: &str) -> String {
    let (mut safe, mut may_start) = (String::new(), true);
    for c in text::inert(text).chars() {
        if may_start && matches!(c, '=' | '+' | '-' | '@') {
            safe.push('\'');
        }
        may_start = matches!(c, ';' | '\t' | '\n') || (may_start && matches!(c, ' ' | '"'));
        safe.push(c);
    }
    match safe.contains([',', '"', '\n']) {
        true => format!("\"{}\"", safe.replace('"', "\"\"")),
        false => safe,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry() -> AuditEntry {
        AuditEntry {
            seq: 7,
            at_ms: 1_772_373_600_250,
            action: "report".into(),
            what: "encrypted report for 'a, b'".into(),
            to: vec!["ab".repeat(32), "models.example".into()],
            dataset: Some("=1+1".into()),
            epsilon: Some(1.999_999_9),
            cause: "user".into(),
            user: Some("ada\u{1b}[2J".into()),
            ..AuditEntry::default()
        }
    }

    #[test]
    fn a_table_row_is_one_line_of_text() {
        let key = PublicKey::new([0xab; 32]).short();
        assert_eq!(
            row(AuditFormat::Table, &entry(), b""),
            format!(
                "    7  2026-03-01 14:00:00  report              ada [2J     encrypted report for 'a, b'; to {key}, \
                 models.example; dataset =1+1; ε 2\n"
            )
        );
    }

    #[test]
    fn csv_has_a_field_for_each_column_and_no_formula() {
        let line = row(AuditFormat::Csv, &entry(), b"");
        assert!(
            line.starts_with("7,2026-03-01T14:00:00.250Z,report,\"encrypted report for 'a, b'\",,,abab"),
            "{line}"
        );
        assert!(
            line.ends_with("models.example,'=1+1,,,1.9999999,,,,user,ada [2J,,,,,\n"),
            "{line}"
        );
        assert_eq!(line.matches(',').count(), CSV_HEADER.matches(',').count() + 1);
        for (text, field) in [
            (" @x", " '@x"),
            ("a;=1", "a;'=1"),
            ("a\n-1", "\"a\n'-1\""),
            ("a = \"b\"", "\"a = \"\"b\"\"\""),
        ] {
            assert_eq!(csv_field(text), field);
        }
    }
}
