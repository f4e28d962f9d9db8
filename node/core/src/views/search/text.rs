//! Case and accent folding, and tokenisation. Documents and queries pass through the same functions.

use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};

/// The text in lower case, without accents, and with compatibility forms (full-width letters, ligatures) replaced.
#[must_use]
pub fn fold(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    // Normalisation is slow, and most words of such a text are still ASCII.
    let (mut folded, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(at) = rest.bytes().position(|byte| !byte.is_ascii()) {
        let (ascii, after) = rest.split_at(at);
        let (other, after) = after.split_at(after.find(' ').unwrap_or(after.len()));
        folded.extend([ascii, &normalise(other)]);
        rest = after;
    }
    folded.push_str(rest);
    folded.make_ascii_lowercase();
    folded
}

fn normalise(text: &str) -> String {
    let mut folded = String::with_capacity(text.len());
    let decomposed = DecomposingNormalizerBorrowed::new_nfkd().normalize(text);
    for letter in decomposed.chars().flat_map(char::to_lowercase) {
        match letter {
            // Accents, and the optional vowel signs of Hebrew and Arabic.
            '\u{300}'..='\u{36f}' | '\u{5b0}'..='\u{5bd}' | '\u{64b}'..='\u{652}' => {}
            'ß' => folded.push_str("ss"),
            'æ' => folded.push_str("ae"),
            'œ' => folded.push_str("oe"),
            'ø' => folded.push('o'),
            'ł' => folded.push('l'),
            'đ' => folded.push('d'),
            'ı' => folded.push('i'),
            'ς' => folded.push('σ'),
            other => folded.push(other),
        }
    }
    // Restores Hangul syllables and voiced kana.
    ComposingNormalizerBorrowed::new_nfc()
        .normalize(&folded)
        .into_owned()
}

/// Whether a letter belongs to a script in which spaces do not separate words: Thai, Lao, Burmese, Khmer, Japanese and Chinese.
/// Korean counts too, because it attaches particles to words.
pub(super) const fn is_unspaced(letter: char) -> bool {
    matches!(letter,
        '\u{e00}'..='\u{eff}' | '\u{1000}'..='\u{109f}' | '\u{1780}'..='\u{17ff}' | '\u{3005}' | '\u{3041}'..='\u{30fa}'
        | '\u{30fc}'..='\u{30ff}' | '\u{3400}'..='\u{9fff}' | '\u{ac00}'..='\u{d7af}' | '\u{20000}'..='\u{323af}')
}

/// The tokens of a folded text: runs of letters and digits, and overlapping pairs of letters in unspaced scripts.
pub(super) fn tokens(folded: &str) -> Vec<&str> {
    let mut found = Vec::new();
    // ASCII separators end every token, and most of what lies between them is ASCII, which needs no decoding.
    let (mut start, mut is_ascii) = (0, true);
    for (at, byte) in folded.bytes().chain(*b" ").enumerate() {
        match byte {
            b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => {}
            0x80.. => is_ascii = false,
            _ => {
                match folded.get(start..at).unwrap_or_default() {
                    "" => {}
                    run if is_ascii => found.push(run),
                    run => split(run, &mut found),
                }
                (start, is_ascii) = (at + 1, true);
            }
        }
    }
    found
}

fn split<'a>(mut rest: &'a str, found: &mut Vec<&'a str>) {
    loop {
        rest = rest.trim_start_matches(|letter: char| !letter.is_alphanumeric() && !is_unspaced(letter));
        let Some(first) = rest.chars().next() else {
            return;
        };
        let unspaced = is_unspaced(first);
        let ends = |letter: char| is_unspaced(letter) != unspaced || !(unspaced || letter.is_alphanumeric());
        let (run, after) = rest.split_at(rest.find(ends).unwrap_or(rest.len()));
        rest = after;
        if unspaced && run.len() > first.len_utf8() {
            let pairs = run.char_indices().zip(run.char_indices().skip(1));
            found.extend(pairs.filter_map(|((start, _), (at, last))| run.get(start..at + last.len_utf8())));
        } else {
            found.push(run);
        }
    }
}
