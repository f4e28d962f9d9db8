//! The rows of a CSV file (RFC 4180), with any of the usual line ends and separators.
//!
//! A reader of our own, because errors name lines: the common one counts a line too few where lines end in CR LF, and
//! takes a quote that is never closed for the end of a value. One row is held at a time.
//!
//! A row that is not valid RFC 4180 is read with Spark's backslash escapes, if it is valid that way. This is decided for each row and
//! never for the file, so that one record cannot change how the others are read.

#![expect(
    clippy::indexing_slicing,
    reason = "`at` is at most `held`, which is at most the buffer's length"
)]

mod ahead;

use std::io::{self, Read as _};

use fieldmark_protocol::encoding::TextReader;
use memchr::memchr3;

use crate::content::Content;
use crate::value::trimmed;

/// Most bytes of a row in memory; a quote that is never closed would otherwise read the whole file as one value.
const ROW_BYTES_MAX: usize = 64 << 20;
/// Bytes read at a time.
const READ_BYTES: usize = 64 << 10;

/// Why there is no next row.
#[derive(Debug)]
pub(super) enum Broken {
    Io(io::Error),
    /// A row that is not valid in the file's encoding.
    Encoding,
    /// The line in which a quote was opened.
    Quote(u64),
}

impl From<io::Error> for Broken {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Before the first letter of a value.
    Start,
    Plain,
    Quoted,
    /// After a quote inside a quoted value: its end, or the first of two that stand for one.
    Quote,
    /// After a backslash inside a quoted value of [`Dialect::Spark`].
    Escape,
}

/// How a row writes quotes inside values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Dialect {
    /// As `""`, in a quoted value.
    Rfc4180,
    /// As `\"`, in a quoted value, where `\\` is a backslash.
    Spark,
    /// As in RFC 4180, but also in an unquoted value, and text may follow a closing quote.
    Lenient,
}

/// Reads row by row.
pub(super) struct Records {
    source: TextReader<Content>,
    separator: u8,
    /// Whether a space follows each separator and belongs to no value.
    spaced: bool,
    buffer: Vec<u8>,
    /// Where the current row starts in the buffer, which keeps it for another dialect.
    start: usize,
    at: usize,
    held: usize,
    /// The line that is read next, counted from 1.
    next_line: u64,
    after_return: bool,
    /// Where the current row starts.
    pub(super) line: u64,
    /// The values of the current row with a byte after each, as most rows are in the file.
    text: String,
    /// Where they end in `text`.
    ends: Vec<usize>,
    /// Once another thread has taken over the source.
    ahead: Option<ahead::Ahead>,
}

impl Records {
    pub(super) fn new(source: TextReader<Content>, separator: u8, spaced: bool) -> Self {
        Self {
            source,
            separator,
            spaced,
            buffer: Vec::new(),
            start: 0,
            at: 0,
            held: 0,
            next_line: 1,
            after_return: false,
            line: 0,
            text: String::new(),
            ends: Vec::new(),
            ahead: None,
        }
    }

    /// Moves reading, decompressing, hashing and splitting to another thread.
    pub(super) fn read_ahead(&mut self) {
        let empty = TextReader::utf8(Content::new(io::empty()));
        let idle = Self::new(empty, self.separator, self.spaced);
        let active = std::mem::replace(self, idle);
        self.ahead = Some(ahead::Ahead::start(active));
    }

    /// BLAKE3 of the whole content in hex.
    pub(super) fn version(&mut self) -> io::Result<String> {
        match &mut self.ahead {
            Some(ahead) => ahead.version(),
            None => self.source.source_mut().version(),
        }
    }

    /// Number of values of the current row.
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    /// Whether the current row holds nothing but separators and spaces.
    pub(super) fn is_blank(&self) -> bool {
        self.values().all(|value| trimmed(value).is_empty())
    }

    /// A value of the current row.
    #[inline]
    pub(super) fn get(&self, at: usize) -> Option<&str> {
        let end = *self.ends.get(at)?;
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before] + 1);
        self.text.get(start..end)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &str> {
        (0..self.len()).filter_map(|at| self.get(at))
    }

    /// Whether all values but the first start with a space.
    pub(super) fn is_spaced(&self) -> bool {
        self.len() > 1 && self.values().skip(1).all(|value| value.starts_with(' '))
    }

    /// Whether the current row has several lines, and one after the first has enough delimiters for a row of `width` values.
    pub(super) fn may_hold_another_row(&self, width: usize) -> bool {
        let text = self.text.as_bytes();
        memchr::memchr2(b'\n', b'\r', text).is_some_and(|first| {
            text[first + 1..]
                .split(|byte| matches!(byte, b'\n' | b'\r'))
                .any(|line| memchr::memchr_iter(self.separator, line).count() + 1 >= width)
        })
    }

    /// Reads the next row that is no empty line; false at the end.
    pub(super) fn advance(&mut self) -> Result<bool, Broken> {
        if let Some(ahead) = &mut self.ahead {
            return ahead.advance(&mut self.line, &mut self.text, &mut self.ends);
        }
        let mut text = std::mem::take(&mut self.text).into_bytes();
        let mut outcome = self.row(&mut text, Dialect::Rfc4180);
        for dialect in [Dialect::Spark, Dialect::Lenient] {
            if !matches!(outcome, Err(Broken::Quote(_))) {
                break;
            }
            self.at = self.start;
            self.next_line = self.line;
            outcome = self.row(&mut text, dialect);
        }
        let found = outcome?;
        self.text = String::from_utf8(text).map_err(|_| Broken::Encoding)?;
        Ok(found)
    }

    fn row(&mut self, text: &mut Vec<u8>, dialect: Dialect) -> Result<bool, Broken> {
        text.clear();
        self.ends.clear();
        let is_strict = dialect != Dialect::Lenient;
        let (mut state, mut started, mut quote) = (State::Start, false, 0);
        let mut spans_lines = false;
        self.line = self.next_line;
        loop {
            if !started {
                self.start = self.at;
            }
            if self.at == self.held && !self.fill()? {
                if matches!(state, State::Quoted | State::Escape) {
                    return Err(Broken::Quote(quote));
                }
                self.ends.extend(started.then_some(text.len()));
                return Ok(started);
            }
            if std::mem::take(&mut self.after_return) && self.buffer[self.at] == b'\n' {
                self.at += 1;
                continue;
            }
            if !started && !self.spaced && self.whole(text) {
                return Ok(true);
            }
            let rest = &self.buffer[self.at..self.held];
            match state {
                State::Start if self.spaced && rest[0] == b' ' => (started, self.at) = (true, self.at + 1),
                State::Start if rest[0] == b'"' => {
                    (state, started, quote) = (State::Quoted, true, self.next_line);
                    spans_lines = false;
                    self.at += 1;
                }
                State::Quote if rest[0] == b'"' && dialect != Dialect::Spark => {
                    text.push(b'"');
                    state = State::Quoted;
                    self.at += 1;
                }
                // If the value spans lines, a stray quote has swallowed the rows up to the next quoted value.
                State::Quote if (is_strict || spans_lines) && !self.ends_value(rest[0]) => {
                    return Err(Broken::Quote(quote));
                }
                State::Start | State::Plain | State::Quote => {
                    let length = memchr3(self.separator, b'\n', b'\r', rest).unwrap_or(rest.len());
                    if is_strict && rest[..length].contains(&b'"') {
                        return Err(Broken::Quote(self.line));
                    }
                    text.extend_from_slice(&rest[..length]);
                    let end = rest.get(length).copied();
                    started |= length > 0 || end == Some(self.separator);
                    self.at += length + usize::from(end.is_some());
                    state = if end.is_none() { State::Plain } else { State::Start };
                    if end.is_some_and(|end| self.end_value(text, end, started)) {
                        return Ok(true);
                    }
                }
                State::Quoted => state = self.quoted(text, dialect, &mut spans_lines),
                State::Escape => state = self.escaped(text),
            }
            if self.is_too_long(text) {
                return Err(Broken::Quote(if quote > 0 { quote } else { self.line }));
            }
        }
    }

    /// Ends a value at a delimiter or a line break, and returns whether that completes a row.
    fn end_value(&mut self, text: &mut Vec<u8>, end: u8, started: bool) -> bool {
        self.ends.extend(started.then_some(text.len()));
        if end == self.separator {
            text.push(end);
            return false;
        }
        self.next_line += 1;
        self.after_return = end == b'\r';
        if !started {
            self.line = self.next_line;
        }
        started
    }

    /// Takes a quoted value up to the next quote or escape, or to the end of the buffer.
    fn quoted(&mut self, text: &mut Vec<u8>, dialect: Dialect, spans_lines: &mut bool) -> State {
        let rest = &self.buffer[self.at..self.held];
        let escape = if dialect == Dialect::Spark { b'\\' } else { b'"' };
        let end = rest.iter().position(|byte| *byte == b'"' || *byte == escape);
        let inside = &rest[..end.unwrap_or(rest.len())];
        self.next_line += inside.iter().filter(|byte| **byte == b'\n').count() as u64;
        *spans_lines |= memchr::memchr2(b'\n', b'\r', inside).is_some();
        text.extend_from_slice(inside);
        self.at += inside.len() + usize::from(end.is_some());
        match rest.get(inside.len()) {
            None => State::Quoted,
            Some(b'"') => State::Quote,
            Some(_) => State::Escape,
        }
    }

    /// Takes the quote or backslash after a backslash. Before any other byte, a backslash stands for itself.
    fn escaped(&mut self, text: &mut Vec<u8>) -> State {
        let next = self.buffer[self.at];
        text.push(if next == b'"' { next } else { b'\\' });
        self.at += usize::from(matches!(next, b'"' | b'\\'));
        State::Quoted
    }

    /// Whether the current row exceeds the limit. In the file, escapes can double its length.
    fn is_too_long(&self, text: &[u8]) -> bool {
        let parsed = text.len() + self.ends.len() * size_of::<usize>();
        parsed.max((self.at - self.start) / 2) > ROW_BYTES_MAX
    }

    /// Whether a byte may follow a closing quote.
    fn ends_value(&self, byte: u8) -> bool {
        [self.separator, b'\n', b'\r'].contains(&byte)
    }

    /// Takes a row without quotes, if the buffer holds one to its end.
    fn whole(&mut self, text: &mut Vec<u8>) -> bool {
        let rest = &self.buffer[self.at..self.held];
        let end = memchr3(b'\n', b'\r', b'"', rest).filter(|end| *end > 0 && rest[*end] != b'"');
        let Some(end) = end else { return false };
        text.extend_from_slice(&rest[..end]);
        find_all(self.separator, text, &mut self.ends);
        self.ends.push(end);
        self.after_return = rest[end] == b'\r';
        self.next_line += 1;
        self.at += end + 1;
        true
    }

    /// Reads on; false at the end of the file.
    fn fill(&mut self) -> io::Result<bool> {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.held, 0);
            self.held -= std::mem::take(&mut self.start);
        }
        self.at = self.held;
        self.buffer.resize(self.held + READ_BYTES, 0);
        self.held += self.source.read(&mut self.buffer[self.at..])?;
        Ok(self.held > self.at)
    }
}

/// Appends the positions of a byte in `text`, looking at eight bytes at a time. Delimiters are too close together for `memchr`.
fn find_all(byte: u8, text: &[u8], positions: &mut Vec<usize>) {
    const LOW_BITS: u64 = u64::from_le_bytes([0x7f; 8]);
    let (words, rest) = text.as_chunks::<8>();
    let mut start = 0;
    for word in words {
        let differences = u64::from_le_bytes(*word) ^ u64::from_le_bytes([byte; 8]);
        // The high bit of every byte that is zero.
        let mut matches = !((differences & LOW_BITS).wrapping_add(LOW_BITS) | differences | LOW_BITS);
        while matches != 0 {
            positions.push(start + matches.trailing_zeros() as usize / 8);
            matches &= matches - 1;
        }
        start += 8;
    }
    for (at, _) in rest.iter().enumerate().filter(|(_, other)| **other == byte) {
        positions.push(start + at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rows of a text with their lines.
    fn rows(text: &[u8]) -> Result<Vec<(u64, Vec<String>)>, Broken> {
        let content = Content::new(io::Cursor::new(text.to_vec()));
        let mut records = Records::new(TextReader::utf8(content), b',', false);
        let mut rows = Vec::new();
        while records.advance()? {
            rows.push((records.line, records.values().map(str::to_owned).collect()));
        }
        Ok(rows)
    }

    #[test]
    fn a_stray_quote_is_refused_with_any_line_ending() {
        for end in ["\n", "\r\n", "\r"] {
            let text = ["id,text", "99,\"so good", "1,poor", "2,a 27\" screen"].join(end);
            assert!(matches!(rows(text.as_bytes()), Err(Broken::Quote(2))), "{end:?}");
        }
    }

    #[test]
    fn each_row_has_its_own_dialect() {
        let cases = [
            (r#""{\"a\":\"x\\ny\",\"b\":1}","""#, [r#"{"a":"x\ny","b":1}"#, ""]),
            (r#"1,"27\"""#, ["1", "27\""]),
            ("2,\"one\n\\\"two\\\"\"", ["2", "one\n\"two\""]),
            (r#""C:\","\\host\""a""""#, [r"C:\", r#"\\host\"a""#]),
            (r#""C:\",a 27" screen"#, [r"C:\", "a 27\" screen"]),
            ("3,plain", ["3", "plain"]),
        ];
        for (first, second) in cases.iter().flat_map(|first| cases.map(|second| (first, second))) {
            // The buffer ends inside the first row.
            let padding = "x".repeat(READ_BYTES - 5);
            let found = rows(format!("{padding}\r\n{}\r\n\r\n{}", first.0, second.0).as_bytes()).unwrap();
            assert_eq!(found.len(), 3);
            assert_eq!(found[1].1, first.1);
            assert_eq!(found[2].1, second.1);
            assert_eq!(found[2].0, 3 + first.0.lines().count() as u64);
        }
    }

    proptest::proptest! {
        #[test]
        fn backslashes_mean_nothing_in_rfc_4180(values in proptest::collection::vec(r#"[a,"\\\n]{0,6}"#, 6)) {
            let quoted = Vec::from_iter(values.iter().map(|value| format!("\"{}\"", value.replace('"', "\"\""))));
            let text = Vec::from_iter(quoted.chunks(2).map(|row| row.join(","))).join("\n");
            let found = rows(text.as_bytes()).unwrap().into_iter().flat_map(|(_, row)| row);
            proptest::prop_assert_eq!(Vec::from_iter(found), values);
        }

        #[test]
        fn every_delimiter_is_found(text in "[,+\\-a¬ì\\x00]{0,40}") {
            let mut found = Vec::new();
            find_all(b',', text.as_bytes(), &mut found);
            proptest::prop_assert_eq!(found, memchr::memchr_iter(b',', text.as_bytes()).collect::<Vec<_>>());
        }
    }

    #[test]
    fn lines_are_counted_whatever_they_end_in() {
        for end in ["\n", "\r\n", "\r"] {
            let text = format!("a,b{end}{end}1,\"x, \"\"y\"\"\"{end},{end}\"3\",4");
            let found = rows(text.as_bytes()).unwrap();
            let expected = [
                (1, ["a", "b"]),
                (3, ["1", "x, \"y\""]),
                (4, ["", ""]),
                (5, ["3", "4"]),
            ];
            let expected = expected.map(|(line, values)| (line, values.map(str::to_owned).to_vec()));
            assert_eq!(found, expected, "{end:?}");
        }
    }

    #[test]
    fn a_line_break_inside_quotes_ends_no_row() {
        let found = rows(b"1,\"a\nb\r\nc\"\n2,d\n").unwrap();
        assert_eq!(found[0], (1, vec!["1".into(), "a\nb\r\nc".into()]));
        assert_eq!(found[1].0, 4);
    }

    #[test]
    fn open_quotes_and_foreign_letters_are_told() {
        assert!(matches!(rows(b"a,b\n1,\"x\n2,y\n"), Err(Broken::Quote(2))));
        assert!(matches!(rows(b"a,b\n1,Gr\xfc\xdfe\n"), Err(Broken::Encoding)));
    }

    #[test]
    fn rows_longer_than_a_buffer_are_whole() {
        let long = "x".repeat(200_000);
        let found = rows(format!("{long},\"{long}\"\"\"\r\n1,2").as_bytes()).unwrap();
        assert_eq!(found[0].1, [long.clone(), format!("{long}\"")]);
        assert_eq!(found[1], (2, vec!["1".into(), "2".into()]));
    }
}
