//! The canonical form of a number in a text: `1,250.50` is `1250.5`.
//!
//! Digits stay text, so long identifiers lose no precision. A comma before three digits separates thousands, and any other single
//! comma is a decimal comma. A single point is always a decimal point.

/// The length of the digits at the start of a text, including the points and commas between them.
pub(super) fn length(text: &[char]) -> usize {
    let is_part = |at: &usize| match text.get(*at..) {
        Some(['.' | ',', next, ..] | [next, ..]) => next.is_ascii_digit(),
        _ => false,
    };
    (0..text.len()).take_while(is_part).count()
}

/// The length of the exponent at the start of a text, such as `e-3`; 0 if there is none.
pub(super) fn exponent_length(text: &[char]) -> usize {
    let start = match text {
        ['e', '+' | '-', ..] => 2,
        ['e', ..] => 1,
        _ => return 0,
    };
    let rest = || text.iter().skip(start).take(3);
    let digits = rest().take_while(|character| character.is_ascii_digit()).count();
    let is_word = rest().nth(digits).is_some_and(|next| next.is_alphanumeric());
    if digits == 0 || is_word { 0 } else { start + digits }
}

/// The canonical form of digits with separators; `None` if they are not a single number, such as `1,2,3` or `1.2.3`.
pub(super) fn canonical(digits: &str) -> Option<String> {
    let (whole, fraction) = parts(digits, '.', ',').or_else(|| parts(digits, ',', '.'))?;
    let whole = without_leading_zeros(&whole);
    Some(match fraction.trim_end_matches('0') {
        "" => whole.to_owned(),
        fraction => format!("{whole}.{fraction}"),
    })
}

/// `007` is `7`, and no digits at all are `0`.
pub(super) fn without_leading_zeros(digits: &str) -> &str {
    match digits.trim_start_matches('0') {
        "" => "0",
        digits => digits,
    }
}

/// The digits before and after the decimal separator, if the number follows this convention.
fn parts(digits: &str, decimal: char, thousands: char) -> Option<(String, &str)> {
    let (whole, fraction) = digits.split_once(decimal).unwrap_or((digits, ""));
    let groups: Vec<&str> = whole.split(thousands).collect();
    let is_grouped = match groups.as_slice() {
        [first, middle @ .., last] => {
            // Indian numbering has groups of two: 1,00,000.
            let all_have = |length: usize| middle.iter().all(|group| group.len() == length);
            (1..=3).contains(&first.len())
                && !first.starts_with('0')
                && last.len() == 3
                && (all_have(3) || (thousands == ',' && all_have(2)))
        }
        _ => true,
    };
    (is_grouped && !fraction.contains(['.', ','])).then(|| (groups.concat(), fraction))
}
