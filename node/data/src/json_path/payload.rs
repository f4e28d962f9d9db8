//! The encodings of a payload: base64, CSV (RFC 4180) and JSON. Errors complete a sentence about the payload, and quote none of it.

use std::borrow::Cow;

use base64::Engine as _;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{DEPTH_MAX, PAYLOAD_BYTES_MAX};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

pub(super) fn check_size(bytes: usize) -> Result<(), String> {
    if bytes > PAYLOAD_BYTES_MAX {
        return Err(format!("exceeds {} MiB", PAYLOAD_BYTES_MAX >> 20));
    }
    Ok(())
}

/// The text in base64, which may be wrapped or use the alphabet for URLs.
pub(super) fn base64(text: &str) -> Result<String, String> {
    check_size(text.len() / 4 * 3)?;
    let standard = text.bytes().filter_map(|byte| match byte {
        b'\n' | b'\r' => None,
        b'-' => Some(b'+'),
        b'_' => Some(b'/'),
        byte => Some(byte),
    });
    let bytes = BASE64.decode(Vec::from_iter(standard));
    String::from_utf8(bytes.map_err(|_| "is not valid base64")?)
        .map_err(|_| "is binary; only JSON and CSV payloads in UTF-8 can be read".to_owned())
}

/// The fields of each line.
pub(super) fn csv(text: &str) -> Result<Vec<Vec<Cow<'_, str>>>, String> {
    check_size(text.len())?;
    let (mut lines, mut fields, mut rest) = (Vec::new(), Vec::new(), text);
    loop {
        let (field, after) = match rest.trim_start_matches(' ').strip_prefix('"') {
            Some(quoted) => quoted_field(quoted).ok_or("is not valid CSV: a quote is misplaced")?,
            None => {
                let (field, after) = rest.split_at(rest.find([',', '\n']).unwrap_or(rest.len()));
                (field.trim().into(), after)
            }
        };
        fields.push(field);
        if !after.starts_with(',') {
            // An empty line stays a row, or the rows after it would get the wrong positions.
            lines.push(std::mem::take(&mut fields));
            if lines.len() > super::BATCH_ROWS_MAX {
                return Err(too_many_rows());
            }
        }
        match after.get(1..) {
            Some(next) => rest = next,
            None => return Ok(lines),
        }
    }
}

pub(super) fn too_many_rows() -> String {
    format!("has more than {} rows", super::BATCH_ROWS_MAX)
}

/// A field after its opening quote, and the text from the delimiter that ends it.
fn quoted_field(text: &str) -> Option<(Cow<'_, str>, &str)> {
    let (mut field, mut rest) = (String::new(), text);
    loop {
        let (before, after) = rest.split_once('"')?;
        field.push_str(before);
        let Some(more) = after.strip_prefix('"') else {
            let after = after.trim_start_matches([' ', '\r']);
            return (after.is_empty() || after.starts_with([',', '\n'])).then(|| (field.into(), after));
        };
        field.push('"');
        rest = more;
    }
}

pub(super) fn json<'a, T: Deserialize<'a>>(text: &'a str) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| match error.is_eof() {
        true => "is truncated JSON".to_owned(),
        false => "is not valid JSON".to_owned(),
    })
}

pub(super) fn is_json(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

pub(super) fn check_depth(json: &str) -> Result<(), String> {
    if memchr::memchr2_iter(b'[', b'{', json.as_bytes())
        .nth(DEPTH_MAX)
        .is_none()
    {
        return Ok(());
    }
    let (mut depth, mut is_quoted, mut bytes) = (0_usize, false, json.bytes());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => {
                bytes.next();
            }
            b'"' => is_quoted = !is_quoted,
            b'[' | b'{' if !is_quoted => depth += 1,
            b']' | b'}' if !is_quoted => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > DEPTH_MAX {
            return Err(format!("is nested more than {DEPTH_MAX} levels deep"));
        }
    }
    Ok(())
}
