//! Quotes the options and commands that messages advise, so that they can be pasted into a shell, and escapes JSON for a terminal.

use std::fmt::Write as _;

/// A text as one word for a shell.
///
/// A text with control characters gets the `$'…'` form of bash and zsh, because outputs never print such characters as they are.
#[must_use]
pub fn shell_quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:@=+,".contains(c);
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        return word.to_owned();
    }
    if !word.contains(char::is_control) {
        return format!("'{}'", word.replace('\'', "'\\''"));
    }
    let mut quoted = String::from("$'");
    for c in word.chars() {
        if c.is_control() || c == '\'' || c == '\\' {
            for byte in c.encode_utf8(&mut [0; 4]).bytes() {
                let _ = write!(quoted, "\\x{byte:02x}");
            }
        } else {
            quoted.push(c);
        }
    }
    quoted + "'"
}

/// An option with its value, such as `--label 'is fraud'`. A value that starts with `-` is attached, so that it is not read as an option.
#[must_use]
pub fn advised(option: &str, value: impl AsRef<str>) -> String {
    let value = value.as_ref();
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{option}{separator}{}", shell_quoted(value))
}

/// JSON with the same value, whose strings hold no character that a terminal would obey.
#[must_use]
pub fn inert_json(json: &str) -> String {
    let mut inert = String::with_capacity(json.len());
    for c in json.chars() {
        // Line breaks stand between values; in a string they are escaped already.
        if fieldmark_protocol::text::is_obeyed(c) && c != '\n' {
            inert.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            inert.push(c);
        }
    }
    inert
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_shell_would_change_is_quoted() {
        assert_eq!(advised("--person", "customer_id"), "--person customer_id");
        assert_eq!(
            advised("--person", "customer's id"),
            r"--person 'customer'\''s id'"
        );
        assert_eq!(advised("--label-map", "-1=no,1=yes"), "--label-map=-1=no,1=yes");
        assert_eq!(advised("--label", "Order\nstatus"), r"--label $'Order\x0astatus'");
        assert_eq!(shell_quoted(""), "''");
    }
}
