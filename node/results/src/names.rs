//! Compares the names of columns and classes. Evaluation, search, serving and joins all find a model's columns here.
//!
//! Case and separators are ignored, so `Record ID` is `record_id`. Signs are not separators: `PAY_-1` is not `PAY_1`, and `A-` is not `A`.

use std::collections::{BTreeMap, BTreeSet};

/// A name in lower case and without separators: spaces, `_`, and a `-` between two words. Between two digits, separators become
/// one `_`, because `1-2` is not `12`.
pub fn plain(name: &str) -> impl Iterator<Item = char> {
    let (mut follows_digit, mut is_separated) = (false, false);
    let kept = name.char_indices().filter_map(move |(at, letter)| {
        if letter == ' ' || letter == '_' || letter == '-' && is_hyphen(name, at) {
            is_separated = true;
            return None;
        }
        let separator = (follows_digit && is_separated && letter.is_ascii_digit()).then_some('_');
        (follows_digit, is_separated) = (letter.is_ascii_digit(), false);
        Some(separator.into_iter().chain(letter.to_lowercase()))
    });
    kept.flatten()
}

/// Whether two names differ only in case and separators.
#[must_use]
pub fn alike(one: &str, other: &str) -> bool {
    // A wide table has thousands of names, most of which differ from a given one in their first letter.
    let initial = |name: &str| name.bytes().next().filter(u8::is_ascii_alphanumeric);
    let initials = initial(one).zip(initial(other));
    initials.is_none_or(|(one, other)| one.eq_ignore_ascii_case(&other)) && plain(one).eq(plain(other))
}

/// The column of one name: as it is written, or else the first that is [`alike`]. A model's inputs need [`match_columns`].
#[must_use]
pub fn position(names: &[String], name: &str) -> Option<usize> {
    let exact = names.iter().position(|own| own == name);
    let same = |other: &String| !other.is_empty() && alike(other, name);
    exact.or_else(|| names.iter().position(same))
}

/// For each `wanted` name, the index of its column among the `given` ones.
///
/// Exact names are matched first. Of the rest, two names match if they are [`alike`] and neither has another candidate, so no column
/// serves two different names. A name that is given twice matches nothing.
#[must_use]
pub fn match_columns(wanted: &[impl AsRef<str>], given: &[impl AsRef<str>]) -> Vec<Option<usize>> {
    let wanted = Vec::from_iter(wanted.iter().map(AsRef::as_ref));
    let given = || given.iter().map(AsRef::as_ref).zip(0_usize..);
    let mut found = unique(given());
    let distinct = BTreeSet::from_iter(wanted.iter().copied());
    let key = |name: &str| String::from_iter(plain(name));
    let open = distinct.iter().filter(|name| !found.contains_key(*name));
    let open = unique(open.map(|name| (key(name), *name)));
    if !open.is_empty() {
        let unused = given().filter(|(name, _)| !name.is_empty() && !distinct.contains(name));
        let unused = unique(unused.map(|(name, at)| (key(name), at)));
        let pairs = open.into_iter();
        found.extend(pairs.filter_map(|(key, name)| Some((name?, *unused.get(&key)?))));
    }
    wanted.iter().map(|name| *found.get(name)?).collect()
}

/// The value of each key, or `None` if the key is repeated.
fn unique<K: Ord, V>(entries: impl Iterator<Item = (K, V)>) -> BTreeMap<K, Option<V>> {
    let mut all = BTreeMap::new();
    for (key, value) in entries {
        all.entry(key)
            .and_modify(|only| *only = None)
            .or_insert(Some(value));
    }
    all
}

/// Whether the `-` at this byte joins two words, as in `COVID-19` and `sales - total`.
fn is_hyphen(name: &str, at: usize) -> bool {
    let (before, rest) = name.split_at_checked(at).unwrap_or_default();
    let after = rest.get(1..).unwrap_or_default();
    match before.ends_with(' ') && after.starts_with(' ') {
        true => after.trim_start().starts_with(char::is_alphabetic),
        false => before.ends_with(char::is_alphanumeric) && after.starts_with(char::is_alphanumeric),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_and_separators_are_ignored_but_signs_are_not() {
        for (one, other) in [
            ("Record ID", "record_id"),
            ("hours-per-week", "HoursPerWeek"),
            ("COVID-19", "covid19"),
            ("age_18-25", "Age 18_25"),
            ("sales - total", "sales_total"),
            ("PAY_-1", "pay -1"),
            ("ÄRA-", "ära-"),
        ] {
            assert!(alike(one, other), "{one}");
        }
        for (one, other) in [
            ("PAY_-1", "PAY_1"),
            ("-1", "1"),
            ("x -.5", "x .5"),
            ("t - 1", "t1"),
            ("t-1", "t+1"),
            ("to_-inf", "to_inf"),
            ("A-", "A"),
            ("A+", "A-"),
            ("A+", "A"),
            ("type_A-_count", "type_A_count"),
            ("age<30", "age>30"),
            ("<=50K", "<50K"),
            ("1-2", "12"),
            ("x_1_12", "x_11_2"),
            ("-", ""),
        ] {
            assert!(!alike(one, other), "{one}");
        }
    }

    #[test]
    fn exact_names_go_first_and_no_column_is_used_twice() {
        let cases: [(&[_], &[_], &[_]); 8] = [
            (&["PAY_-1", "PAY_1"], &["PAY_-1"], &[Some(0), None]),
            (&["PAY_-1", "PAY_1"], &["pay 1", "pay -1"], &[Some(1), Some(0)]),
            (&["ab", "a_b"], &["a_b"], &[None, Some(0)]),
            (&["ab", "a_b"], &["a_b", "AB"], &[Some(1), Some(0)]),
            (&["ab", "a_b"], &["AB"], &[None, None]),
            (&["ab"], &["AB", "a_b"], &[None]),
            (&["ab", "ab"], &["AB"], &[Some(0), Some(0)]),
            (&["ab"], &["ab", "ab", "AB"], &[None]),
        ];
        for (wanted, given, expected) in cases {
            assert_eq!(match_columns(wanted, given), expected, "{wanted:?} {given:?}");
        }
    }
}
