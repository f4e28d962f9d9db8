//! The parts of Python that lm-eval's task files rely on: `re` and `str`.

use std::fmt::Write as _;

use fancy_regex::{Captures, Regex, RegexBuilder};
use serde_json::Value;

use crate::template;

/// The most backtracking steps of one search.
const BACKTRACK_MAX: usize = 10_000_000;
/// The largest compiled pattern.
const PATTERN_BYTES_MAX: usize = 4 << 20;

/// A regular expression in Python's syntax.
#[derive(Debug, Clone)]
pub(crate) struct Pattern(Regex);

impl Pattern {
    /// # Errors
    /// The pattern is invalid or too large.
    pub(crate) fn new(source: &str) -> Result<Self, String> {
        RegexBuilder::new(&translated(source))
            .backtrack_limit(BACKTRACK_MAX)
            .delegate_size_limit(PATTERN_BYTES_MAX)
            .build()
            .map(Self)
            .map_err(|error| format!("invalid regular expression '{source}': {error}"))
    }

    /// `re.findall`. Of several groups, the first that is not empty is returned, if there is one. `None` beyond the backtracking limit.
    pub(super) fn find_all<'t>(&self, text: &'t str) -> Option<Vec<Option<&'t str>>> {
        let found = |captures: &Captures<'t, str>| {
            let group = |index| captures.get(index).map_or("", |group| group.as_str());
            match captures.len() {
                0 | 1 => Some(group(0)),
                2 => Some(group(1)),
                count => (1..count).map(group).find(|group| !group.is_empty()),
            }
        };
        Some(self.matches(text)?.iter().map(found).collect())
    }

    /// `re.sub`; a `count` of 0 replaces every match. `None` beyond the backtracking limit.
    pub(crate) fn substitute(&self, text: &str, replacement: &str, count: usize) -> Option<String> {
        let count = if count == 0 { usize::MAX } else { count };
        let (mut result, mut end) = (String::new(), 0);
        for captures in self.matches(text)?.iter().take(count) {
            let whole = captures.get(0)?;
            result.push_str(text.get(end..whole.start())?);
            result.push_str(&expanded(captures, replacement));
            end = whole.end();
        }
        Some(result + text.get(end..)?)
    }

    /// Unlike Rust's iterators, Python also finds an empty match directly after another match.
    fn matches<'t>(&self, text: &'t str) -> Option<Vec<Captures<'t, str>>> {
        let (mut matches, mut start) = (Vec::new(), 0);
        while start <= text.len() {
            let Some(captures) = self.0.captures_from_pos(text, start).ok()? else {
                break;
            };
            let whole = captures.get(0)?.range();
            let next = text.get(whole.end..)?.chars().next().map_or(1, char::len_utf8);
            start = whole.end
                + if whole.is_empty() || whole.end == start {
                    next
                } else {
                    0
                };
            matches.push(captures);
        }
        Some(matches)
    }
}

/// `str(value)`.
pub(crate) fn to_text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| template::value(value).to_string(), str::to_owned)
}

/// A replacement with its escapes and group references (`\1`, `\g<name>`) expanded.
fn expanded(captures: &Captures<'_, str>, replacement: &str) -> String {
    let group = |name: &str| {
        let group = name
            .parse()
            .map_or_else(|_| captures.name(name), |index| captures.get(index));
        group.map_or("", |group| group.as_str())
    };
    let (mut text, mut characters) = (String::new(), replacement.chars());
    while let Some(character) = characters.next() {
        match (character == '\\').then(|| characters.next()).flatten() {
            None | Some('\\') => text.push(character),
            Some('n') => text.push('\n'),
            Some('r') => text.push('\r'),
            Some('t') => text.push('\t'),
            Some('g') => {
                let name: String = characters
                    .by_ref()
                    .skip(1)
                    .take_while(|next| *next != '>')
                    .collect();
                text.push_str(group(&name));
            }
            Some(digit @ '1'..='9') => text.push_str(group(&digit.to_string())),
            Some(other) => text.extend(['\\', other]),
        }
    }
    text
}

/// Rewrites what has another meaning in `fancy_regex`: `$`, `\Z`, escaped punctuation, literal braces and nested character classes.
fn translated(source: &str) -> String {
    let flags = source.strip_prefix("(?").unwrap_or_default().chars();
    let is_multiline = flags
        .take_while(char::is_ascii_alphabetic)
        .any(|flag| flag == 'm');
    let (mut pattern, mut characters) = (String::new(), source.chars());
    // Inside a character class: the length of the pattern at its first member.
    let mut class = None;
    while let Some(character) = characters.next() {
        let rest = characters.as_str();
        match (character, class) {
            ('\\', _) => match characters.next() {
                Some('Z') => pattern.push_str(r"\z"),
                Some(escaped) if !escaped.is_ascii_alphanumeric() => push_literal(&mut pattern, escaped),
                escaped => pattern.extend(['\\'].into_iter().chain(escaped)),
            },
            ('[', None) => {
                pattern.push('[');
                class = Some(pattern.len() + usize::from(rest.starts_with('^')));
            }
            (']', Some(first)) if pattern.len() > first => {
                pattern.push(']');
                class = None;
            }
            ('[' | ']' | '&' | '~', Some(_)) => push_literal(&mut pattern, character),
            ('$', None) if !is_multiline => pattern.push_str(r"(?=\n?\z)"),
            ('{', None) if !is_repetition(rest) => push_literal(&mut pattern, character),
            ('{', None) if rest.starts_with(',') => pattern.push_str("{0"),
            _ => pattern.push(character),
        }
    }
    pattern
}

fn push_literal(pattern: &mut String, character: char) {
    // Writing to a string cannot fail.
    let _ = write!(pattern, r"\x{{{:x}}}", u32::from(character));
}

/// Whether the text after an opening brace is `m}`, `m,}`, `,n}` or `m,n}`.
fn is_repetition(rest: &str) -> bool {
    let after = rest.trim_start_matches(|character: char| character.is_ascii_digit() || character == ',');
    after.len() < rest.len() && after.starts_with('}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_python() {
        for (pattern, text, expected) in [
            (r"(?<=answer is )(.*)(?=.)", "the answer is (B).", vec!["(B)"]),
            (r"(\d+)$", "1 2\n", vec!["2"]),
            (r"(?m)(\d+)$", "1\n2\n", vec!["1", "2"]),
            (r"\d\Z", "1\n", vec![]),
            (r".*", "é", vec!["é", ""]),
            (r"\<(\w)\>", "<a> b", vec!["a"]),
            (r"boxed{(\d{,2})}", "boxed{12}", vec!["12"]),
            (r"[][&&$]+|[^]a]", "a[&]$b", vec!["[&]$", "b"]),
            (
                r"(-?[$0-9.,]{2,})|(-?[0-9]+)",
                "5 and $1,200",
                vec!["5", "$1,200"],
            ),
        ] {
            let found = Pattern::new(pattern).unwrap().find_all(text).unwrap();
            assert_eq!(
                found.into_iter().flatten().collect::<Vec<_>>(),
                expected,
                "{pattern}"
            );
        }
        let swapped = Pattern::new(r"(\w)(?P<b>\w)")
            .unwrap()
            .substitute("ab cd", r"\g<b>$\1", 1);
        assert_eq!(swapped.as_deref(), Some("b$a cd"));
    }
}
