//! Tells a letter that names a choice from the pronoun "I", the article "A" and parts of abbreviations.

/// Words that follow the name of a choice, but neither a pronoun nor an article.
const AFTER_ANY_LETTER: [&str; 17] = [
    "is",
    "or",
    "and",
    "because",
    "since",
    "seems",
    "fits",
    "matches",
    "describes",
    "looks",
    "appears",
    "makes",
    "has",
    "ist",
    "est",
    "es",
    "é",
];
/// Words that also follow "I", but no article.
const AFTER_NO_ARTICLE: [&str; 8] = ["was", "would", "should", "could", "must", "might", "as", "the"];
/// Words that announce the name of a choice.
const BEFORE_LETTER: [&str; 3] = ["option", "choice", "letter"];

/// Whether a single capital letter between these texts is a word or part of an abbreviation.
pub(super) fn is_ordinary(before: &str, letter: char, after: &str) -> bool {
    is_abbreviation(before, letter, after) || is_word(before, letter, after)
}

/// `B.C.`, `N/A` and `°C`.
fn is_abbreviation(before: &str, letter: char, after: &str) -> bool {
    let is_initial = |characters: &mut dyn Iterator<Item = char>| {
        characters.next() == Some('.')
            && characters
                .next()
                .is_some_and(|initial| initial.is_ascii_uppercase())
            && characters.next().is_none_or(|next| !next.is_alphanumeric())
    };
    is_initial(&mut before.chars().rev())
        || (is_initial(&mut after.chars()) && after.chars().nth(2) == Some('.'))
        || before.ends_with('°')
        || (letter == 'A' && before.ends_with("N/"))
}

/// "I" is a word anywhere. "A", and "E", "O" and "Y" of Romance languages, are capitalised only at the start of a sentence.
fn is_word(before: &str, letter: char, after: &str) -> bool {
    if !matches!(letter, 'A' | 'E' | 'I' | 'O' | 'Y') || !after.starts_with(' ') {
        return false;
    }
    let following: String = after
        .chars()
        .take(60)
        .take_while(|character| !".:;(\n".contains(*character))
        .collect();
    let next = following.split_whitespace().next().unwrap_or_default();
    let continues = next.starts_with(char::is_alphanumeric)
        && following
            .split_whitespace()
            .any(|word| word.starts_with(char::is_lowercase));
    let next = next.trim_end_matches(',');
    if !continues || AFTER_ANY_LETTER.contains(&next) {
        return false;
    }
    let before = before.trim_end_matches(' ');
    if letter == 'I' {
        let previous = before
            .rsplit(|character: char| !character.is_alphabetic())
            .next()
            .unwrap_or_default();
        return !BEFORE_LETTER
            .iter()
            .any(|word| word.eq_ignore_ascii_case(previous));
    }
    // An article is followed by a singular, so a final s marks a verb: "A provides more detail".
    let is_verb = next.ends_with('s')
        && !["ss", "us", "cs", "ies", "'s"]
            .iter()
            .any(|ending| next.ends_with(ending));
    !is_verb
        && !AFTER_NO_ARTICLE.contains(&next)
        && !before.ends_with(|character: char| character.is_alphanumeric() || character == ',')
}
