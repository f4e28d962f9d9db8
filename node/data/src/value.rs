//! Numbers, gaps and flags as people and programs write them. Nothing here knows a file.
//!
//! Whether a comma or a point stands before the decimals is a matter of the whole file ([`crate::survey`]); what is
//! read here is told the answer.

use serde::{Deserialize, Serialize};

/// Which sign stands before the decimals of a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Decimal {
    /// `1,234.5`
    Point,
    /// `1.234,5`
    Comma,
}

impl Decimal {
    /// Its name: `point` or `comma`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Point => "point",
            Self::Comma => "comma",
        }
    }

    /// The sign of a name; `None` when there is none.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Point, Self::Comma]
            .into_iter()
            .find(|sign| sign.name() == name)
    }

    /// The sign before the decimals, and the one that may stand between thousands.
    fn signs(self) -> (char, char) {
        match self {
            Self::Point => ('.', ','),
            Self::Comma => (',', '.'),
        }
    }
}

/// What spreadsheets and data frames write where there is no value.
pub const GAPS: [&str; 19] = [
    "NA", "N/A", "n/a", "NaN", "nan", "NAN", "-nan", "-NaN", "null", "NULL", "Null", "<NA>", "#N/A", "#NA",
    "?", "-", "–", "--", ".",
];

/// A text without spaces around it; most have none, which their first and last letters tell.
#[inline]
#[must_use]
pub fn trimmed(text: &str) -> &str {
    match text.as_bytes() {
        [b'!'..=b'~'] | [b'!'..=b'~', .., b'!'..=b'~'] => text,
        _ => text.trim(),
    }
}

/// Whether a text without spaces around it says that there is no value.
#[must_use]
pub fn is_gap(text: &str) -> bool {
    match text.as_bytes() {
        [] => true,
        [b'0'..=b'9', ..] => false,
        bytes => bytes.len() <= 4 && GAPS.contains(&text) || is_sql_null(text),
    }
}

/// Whether a text is how a database exports NULL. Unlike `NA`, it is not a name either, in any column or format.
#[must_use]
pub fn is_sql_null(text: &str) -> bool {
    matches!(text, r"\N" | r"\\N" | "__HIVE_DEFAULT_PARTITION__")
}

/// Whether a text without spaces around it stands where a program had no identifier.
#[must_use]
pub fn is_missing_id(text: &str) -> bool {
    let words = ["null", "(null)", "<null>", "none", "undefined"];
    is_gap(text) || words.iter().any(|word| word.eq_ignore_ascii_case(text))
}

/// Whether a text stands for no number: a gap, or a word that only numbers lack.
pub(crate) fn is_no_number(text: &str) -> bool {
    is_gap(text) || ["None", "none", "#DIV/0!", "#VALUE!"].contains(&text)
}

/// Powers of ten that are exact as floating point numbers.
const TENS: [f64; 16] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15,
];

/// A number of few digits with or without a point, which most are. Its digits and the power of ten below them are exact, so
/// that their quotient is rounded once, as the library's parser does it in more steps (Clinger, PLDI 1990).
#[inline]
pub(crate) fn short(text: &str) -> Option<f64> {
    // Signs vary at random, so no branch depends on them.
    let is_negative = *text.as_bytes().first()? == b'-';
    let digits = text.as_bytes().get(usize::from(is_negative)..)?;
    let signed = |number: f64| f64::from_bits(number.to_bits() | u64::from(is_negative) << 63);
    if let Some(number) = in_one_word(digits) {
        return Some(signed(number));
    }
    if digits.len() > TENS.len() {
        return None;
    }
    let (mut whole, mut below) = (0_u64, None);
    for (at, byte) in digits.iter().enumerate() {
        match byte {
            // As few digits as these never wrap, and are quicker without being checked for it.
            b'0'..=b'9' => whole = whole.wrapping_mul(10).wrapping_add(u64::from(byte & 15)),
            b'.' if below.is_none() => below = Some(digits.len() - at - 1),
            _ => return None,
        }
    }
    if whole >= 1 << f64::MANTISSA_DIGITS || digits.len() == usize::from(below.is_some()) {
        return None;
    }
    #[expect(clippy::cast_precision_loss, reason = "below 2^53")]
    let number = whole as f64 / TENS.get(below.unwrap_or(0))?;
    Some(signed(number))
}

/// Four to eight bytes that are digits and one point, converted together in one register.
#[inline]
fn in_one_word(text: &[u8]) -> Option<f64> {
    const EACH: u64 = u64::from_le_bytes([1; 8]);
    let values = |half: &[u8; 4]| u64::from(u32::from_le_bytes(*half) ^ 0x3030_3030);
    // The halves may overlap. The lowest bytes are leading zeros.
    let word = values(text.first_chunk()?) << (8 * 8_usize.checked_sub(text.len())?)
        | values(text.last_chunk()?) << 32;
    let others = (word.wrapping_add(0x76 * EACH) | word) & (0x80 * EACH);
    let point = others.trailing_zeros() / 8 % 8;
    if others != 0x80 << (8 * point) || (word >> (8 * point)) & 0xff != u64::from(b'.' ^ b'0') {
        return None;
    }
    let from_point = u64::MAX << (8 * point);
    let digits = (word & !from_point) << 8 | word & (from_point << 8);
    let pairs = (digits.wrapping_mul(10 << 8 | 1) >> 8) & 0x00ff_00ff_00ff_00ff;
    let fours = (pairs.wrapping_mul(100 << 16 | 1) >> 16) & 0x0000_ffff_0000_ffff;
    let whole = u32::try_from(fours.wrapping_mul(10_000 << 32 | 1) >> 32).ok()?;
    Some(f64::from(whole) / TENS.get(7 - point as usize)?)
}

/// A number, with or without signs between its thousands; `true` and `false` are 1 and 0.
pub(crate) fn number(text: &str, decimal: Decimal) -> Option<f64> {
    let (mark, group) = decimal.signs();
    let first = text.bytes().next()?;
    // What Rust reads as it stands; words such as `inf` are told by their first letter.
    let plain = decimal == Decimal::Point || !text.contains(['.', ',']);
    if plain && !first.is_ascii_alphabetic() {
        let number = short(text).or_else(|| text.parse().ok());
        if number.is_some() {
            return number;
        }
    }
    if first.is_ascii_alphabetic() {
        return match text {
            "true" | "True" | "TRUE" => Some(1.0),
            "false" | "False" | "FALSE" => Some(0.0),
            "inf" | "Inf" | "Infinity" | "infinity" => Some(f64::INFINITY),
            _ => None,
        };
    }
    let (whole, rest) = match text.find([mark, 'e', 'E']) {
        Some(at) => text.split_at(at),
        None => (text, ""),
    };
    let mut plain = [0_u8; 64];
    let mut length = 0;
    let mut push = |byte: u8| {
        let slot = plain.get_mut(length)?;
        *slot = byte;
        length += 1;
        Some(())
    };
    let unsigned = whole.strip_prefix(['-', '+', '−']);
    if whole.starts_with(['-', '−']) {
        push(b'-')?;
    }
    let digits = unsigned.unwrap_or(whole);
    if !is_grouped(digits, group) && !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    digits
        .bytes()
        .filter(u8::is_ascii_digit)
        .try_for_each(&mut push)?;
    if let Some(decimals) = rest.strip_prefix(mark) {
        push(b'.')?;
        decimals.bytes().try_for_each(&mut push)?;
    } else {
        rest.bytes().try_for_each(&mut push)?;
    }
    let text = std::str::from_utf8(plain.get(..length)?).ok()?;
    text.parse().ok()
}

/// Where a whole number written as `1000.0` ends.
pub(crate) fn without_zeros(text: &str) -> Option<usize> {
    let whole = text.trim_end_matches('0').strip_suffix('.')?;
    let digits = whole.strip_prefix('-').unwrap_or(whole);
    let number = !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit());
    (number && whole.len() + 1 < text.len()).then_some(whole.len())
}

/// Whether digits stand in thousands: `1,234,567`, `1 234` or `1'234`. The first of them is no zero.
fn is_grouped(digits: &str, sign: char) -> bool {
    let is_sign = |c: char| c == sign || [' ', '\'', '’', '\u{a0}', '\u{202f}'].contains(&c);
    let Some(first) = digits.find(is_sign) else {
        return false;
    };
    let separator = digits.get(first..).and_then(|rest| rest.chars().next());
    let mut groups = digits.split(|c| Some(c) == separator);
    let head = groups.next().unwrap_or_default();
    let all = |group: &str| group.bytes().all(|b| b.is_ascii_digit());
    (1..=3).contains(&head.len())
        && !head.starts_with('0')
        && all(head)
        && groups.all(|group| group.len() == 3 && all(group))
}

/// A 16-bit floating point number.
pub(crate) fn half(bits: u16) -> f64 {
    let (exponent, fraction) = (i32::from(bits >> 10 & 31), f64::from(bits & 1023));
    let size = match exponent {
        0 => fraction * 2_f64.powi(-24),
        31 if fraction == 0.0 => f64::INFINITY,
        31 => f64::NAN,
        _ => (1024.0 + fraction) * 2_f64.powi(exponent - 25),
    };
    if bits >> 15 == 1 { -size } else { size }
}

/// What a text says of the sign before decimals.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    /// No number, whatever the sign.
    None,
    /// A number that reads the same with either sign.
    Either,
    /// A number only with this sign.
    Only(Decimal),
    /// `1.234` or `1,234`: a number with either sign, and not the same one.
    Open,
}

/// What a text says of the sign before decimals.
pub(crate) fn shape(text: &str) -> Shape {
    if text.bytes().all(|b| b.is_ascii_digit()) {
        return Shape::Either;
    }
    if !text.bytes().any(|b| b == b'.' || b == b',') {
        return number(text, Decimal::Point).map_or(Shape::None, |_| Shape::Either);
    }
    match (number(text, Decimal::Point), number(text, Decimal::Comma)) {
        (None, None) => Shape::None,
        (Some(_), None) => Shape::Only(Decimal::Point),
        (None, Some(_)) => Shape::Only(Decimal::Comma),
        (Some(_), Some(_)) => Shape::Open,
    }
}

/// A whole number that is written with decimal zeros, such as `7.0`, without them; `None` for any other text.
#[must_use]
pub fn whole_number(text: &str) -> Option<&str> {
    text.get(..without_zeros(text)?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn numbers_are_read_as_they_are_written() {
        use Decimal::{Comma, Point};
        for (text, sign, expected) in [
            ("0.5", Point, Some(0.5)),
            ("-1,234.5", Point, Some(-1234.5)),
            ("1,234,567", Point, Some(1_234_567.0)),
            ("0,5", Point, None),
            ("1,23", Point, None),
            ("12,34,567", Point, None),
            ("0,5", Comma, Some(0.5)),
            ("-1.234,5", Comma, Some(-1234.5)),
            ("1.234", Comma, Some(1234.0)),
            ("0.234", Comma, None),
            ("1.5", Comma, None),
            ("1,5e3", Comma, Some(1500.0)),
            ("1 234,5", Comma, Some(1234.5)),
            ("1\u{202f}234,5", Comma, Some(1234.5)),
            ("1'234.50", Point, Some(1234.5)),
            ("−5", Point, Some(-5.0)),
            ("1e-3", Comma, Some(0.001)),
            (".5", Point, Some(0.5)),
            ("5.", Point, Some(5.0)),
            ("True", Point, Some(1.0)),
            ("FALSE", Comma, Some(0.0)),
            ("12 %", Point, None),
            ("5 kg", Point, None),
            ("1-2", Point, None),
            ("infinite", Point, None),
            ("nan", Point, None),
            ("", Point, None),
            ("1.2.3", Point, None),
        ] {
            assert_eq!(number(text, sign), expected, "{text} with a {sign:?}");
        }
    }

    #[test]
    fn only_some_numbers_tell_the_sign_before_decimals() {
        for (text, expected) in [
            ("1234", Shape::Either),
            ("-5", Shape::Either),
            ("1 234", Shape::Either),
            ("2.5", Shape::Only(Decimal::Point)),
            ("0.125", Shape::Only(Decimal::Point)),
            ("1,234.5", Shape::Only(Decimal::Point)),
            ("1,234,567", Shape::Only(Decimal::Point)),
            ("0,5", Shape::Only(Decimal::Comma)),
            ("1.234,5", Shape::Only(Decimal::Comma)),
            ("1.234", Shape::Open),
            ("1,234", Shape::Open),
            ("ten", Shape::None),
            ("1,2,3", Shape::None),
        ] {
            assert_eq!(shape(text), expected, "{text}");
        }
    }

    #[test]
    fn half_precision_numbers_are_exact() {
        for (bits, number) in [
            (0x3c00, 1.0),
            (0xc000, -2.0),
            (0x3555, 0.333_251_953_125),
            (0x0001, 5.960_464_477_539_063e-8),
        ] {
            assert_eq!(half(bits), number);
        }
        assert!(half(0x7c00).is_infinite() && half(0x7e00).is_nan());
    }

    #[test]
    fn whole_numbers_lose_their_zeros_and_nothing_else_does() {
        for (text, whole) in [
            ("1000.0", Some(4)),
            ("-7.00", Some(2)),
            ("1.10", None),
            ("10", None),
            ("1.", None),
            (".0", None),
        ] {
            assert_eq!(without_zeros(text), whole, "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_number_reads_back_with_either_sign(number in -1e12_f64..1e12) {
            let text = number.to_string();
            prop_assert_eq!(super::number(&text, Decimal::Point), Some(number));
            prop_assert_eq!(super::number(&text.replace('.', ","), Decimal::Comma), Some(number));
        }

        #[test]
        fn short_numbers_are_those_of_the_library(text in "-?[0-9]{0,9}[.]?[0-9]{0,9}") {
            if let Some(number) = short(&text) {
                prop_assert_eq!(Ok(number.to_bits()), text.parse::<f64>().map(f64::to_bits));
            }
        }

        #[test]
        fn a_word_of_digits_is_read_as_the_library_does(text in "[0-9]{0,5}[./:é]?[0-9]{0,5}[.]?") {
            let expected = text.parse::<f64>().ok().filter(|_| text.contains('.') && (4..=8).contains(&text.len()));
            prop_assert_eq!(in_one_word(text.as_bytes()), expected);
        }

        #[test]
        fn any_text_is_a_number_or_none(text in "[-+0-9.,eE '’−]{0,70}") {
            for sign in [Decimal::Point, Decimal::Comma] {
                let _ = number(&text, sign);
            }
            let _ = shape(&text);
        }
    }
}
