//! Bytes that are no text, and text that is no TOML: what it is instead, and what to write.

use fieldmark_api::keys::Key;
use fieldmark_protocol::encoding::read_text;
use toml::de::Error;

use super::Spec;

/// Most lines that are told of a file that does not parse.
const TOLD_MAX: usize = 5;
/// What word processors make of quotation marks.
const CURLY: [char; 10] = ['“', '”', '„', '‟', '«', '»', '‘', '’', '‚', '＂'];

/// The text of a file.
pub(super) fn decoded(bytes: &[u8]) -> Result<String, String> {
    let text = read_text(bytes).map_err(|error| error.to_string())?;
    // Line ends of every system.
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// The number of the line that has a byte.
pub(super) fn line_of(text: &str, byte: usize) -> usize {
    let before = text.as_bytes().get(..byte).unwrap_or(text.as_bytes());
    before.iter().filter(|byte| **byte == b'\n').count() + 1
}

/// The header of the section that a line belongs to.
pub(super) fn section_above(text: &str, line: usize) -> Option<&str> {
    let above = text.lines().take(line).map(str::trim);
    above.filter(|line| line.starts_with('[')).last()
}

/// Whether one of the next lines of a section has another key of these than those that sections have, too.
pub(super) fn more_keys_below(text: &str, line: usize, keys: &[Key]) -> bool {
    let mut below = text
        .lines()
        .skip(line)
        .map(str::trim)
        .take_while(|line| !line.starts_with('['));
    below.any(|line| {
        let key = line.split_once('=').map(|(key, _)| key.trim());
        key.is_some_and(|key| key != "name" && keys.iter().any(|known| known.name == key))
    })
}

/// What is wrong with a text that does not parse.
pub(super) fn mistakes<S: Spec>(text: &str, errors: &[Error]) -> Vec<String> {
    if let Some(mistake) = other_format::<S>(text) {
        return vec![mistake];
    }
    let first = errors.first().and_then(Error::span);
    if let Some(mistake) = first.and_then(|span| open_list(text, line_of(text, span.start))) {
        return vec![mistake];
    }
    let mut told: Vec<(usize, String)> = Vec::new();
    for error in errors {
        let start = error.span().map_or(0, |span| span.start);
        let number = line_of(text, start);
        let line = text.lines().nth(number - 1).unwrap_or_default().trim();
        if told.last().is_none_or(|(last, _)| *last != number) {
            told.push((number, in_line(line, error.message())));
        }
    }
    let more = told.len().saturating_sub(TOLD_MAX);
    told.truncate(TOLD_MAX);
    let mut told: Vec<String> = told
        .into_iter()
        .map(|(line, words)| format!("line {line}: {words}"))
        .collect();
    if more > 0 {
        told.push(format!("and {more} more lines"));
    }
    told
}

/// The list above a line that does not end before the next key, which makes all that follows part of it.
fn open_list(text: &str, number: usize) -> Option<String> {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let value = |line: &str| line.split_once('=').map(|(_, value)| value.trim().to_owned());
    let begins =
        |line: &&str| value(line).is_some_and(|value| value.starts_with('[') && !value.contains(']'));
    let start = lines.get(..number)?.iter().rposition(begins)?;
    let mut below = lines.iter().skip(start + 1);
    let end = below.find(|line| line.contains(']') || value(line).is_some());
    let is_open = end.is_none_or(|line| value(line).is_some());
    is_open.then(|| {
        let line = lines.get(start).copied().unwrap_or_default();
        format!(
            "line {}: unclosed list; add ] after the last item: `{line}]`",
            start + 1
        )
    })
}

fn in_line(line: &str, message: &str) -> String {
    if line.starts_with("```") {
        return "this line is a Markdown code fence; remove it".to_owned();
    }
    if line.contains(CURLY) {
        let straight = line.replace(CURLY, "\"");
        return format!("strings need straight quotation marks: `{straight}`");
    }
    if let Some(c) = line
        .chars()
        .find(|c| !c.is_ascii() && (c.is_whitespace() || is_unseen(*c)))
    {
        let code = u32::from(c);
        return format!(
            "invisible character (U+{code:04X}) in `{line}`; remove it or replace it with a plain space"
        );
    }
    if let Some((key, value)) = line.split_once('=') {
        let (key, value) = (key.trim(), value.trim());
        let point = value.replace(',', ".");
        if value.contains(',') && point.parse::<f64>().is_ok() {
            return format!("use a decimal point, not a comma: `{key} = {point}`");
        }
        let is_word = value.starts_with(|c: char| c.is_alphabetic()) && !value.contains(['"', '\'']);
        if is_word && !key.is_empty() {
            return format!(
                "`{value}` is not a valid value; strings need quotation marks: `{key} = \"{value}\"`"
            );
        }
    } else if let Some((key, value)) = line.split_once(':') {
        return format!(
            "expected = between the key and its value: `{} = {}`",
            key.trim(),
            value.trim()
        );
    }
    format!("{message}: `{line}`")
}

fn is_unseen(c: char) -> bool {
    matches!(c, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' | '\u{ad}')
}

/// What a file is that is in another format altogether.
fn other_format<S: Spec>(text: &str) -> Option<String> {
    let mut lines = text.lines().map(str::trim).zip(1..);
    let (first, number) =
        lines.find(|(line, _)| !line.is_empty() && !line.starts_with('#') && *line != "---")?;
    let example = S::KEYS.iter().find_map(Key::lines).unwrap_or_default();
    let mut toml = format!("a {} file must be TOML: `{example}`", S::WHAT);
    if let Some(section) = S::KEYS.iter().find(|key| key.name == "slice") {
        toml += &format!(
            ", with a {} line above the keys of each {}",
            section.header(),
            section.name
        );
    }
    if first.starts_with('{') {
        return Some(format!("line {number}: this is JSON; {toml}"));
    }
    if first.starts_with('<') {
        return Some(format!("line {number}: this is a web page or XML; {toml}"));
    }
    let (key, _) = first
        .split_once(':')
        .filter(|(key, _)| !key.contains(['=', '"', '[']))?;
    let is_key = !key.is_empty()
        && key
            .chars()
            .all(|c| c.is_alphanumeric() || matches!(c, '_' | '-' | ' '));
    let has_none = !text.lines().any(|line| line.contains('='));
    (is_key && has_none).then(|| format!("line {number}: this is YAML; {toml}"))
}
