//! Normalises transcripts, so that case and punctuation are not counted as recognition errors.

use icu_normalizer::ComposingNormalizerBorrowed;
use icu_properties::CodePointMapData;
use icu_properties::props::{GeneralCategory, GeneralCategoryGroup};

const SMALL_NUMBERS: &str = "zero one two three four five six seven eight nine ten eleven twelve thirteen fourteen fifteen sixteen \
                             seventeen eighteen nineteen";
const TENS: &str = "zero ten twenty thirty forty fifty sixty seventy eighty ninety";
const MAGNITUDES: [(usize, &str); 3] = [(1_000_000, "million"), (1000, "thousand"), (100, "hundred")];
const FILLERS: [&str; 6] = ["hmm", "mm", "mhm", "mmm", "uh", "um"];

/// What is done to both the transcript and the prediction. What a name does never changes, because tasks sign it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Normaliser {
    /// Whisper's `BasicTextNormalizer`, except that it keeps combining marks, which are vowels in many scripts.
    #[default]
    Basic,
    English,
    None,
}

impl Normaliser {
    /// The names, for messages.
    pub const NAMES: &str = "basic, english or none";

    /// The normaliser of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "basic" => Some(Self::Basic),
            "english" => Some(Self::English),
            "none" => Some(Self::None),
            _ => None,
        }
    }

    /// Its name, and what it does.
    #[must_use]
    pub fn describe(self) -> &'static str {
        match self {
            Self::Basic => {
                "basic (lower case; no punctuation, symbols or text in brackets; \"7\" differs from \"seven\")"
            }
            Self::English => {
                "english (lower case; no punctuation, symbols, text in brackets or fillers; whole numbers as words)"
            }
            Self::None => "none (case and punctuation count; repeated spaces do not)",
        }
    }

    /// The words of a text, with one space between them.
    #[must_use]
    pub fn apply(self, text: &str) -> String {
        if self == Self::None {
            return Vec::from_iter(text.split_whitespace()).join(" ");
        }
        let text = without_brackets(&without_brackets(text, &['<', '['], &['>', ']']), &['('], &[')']);
        let mut text = ComposingNormalizerBorrowed::new_nfkc()
            .normalize(&text)
            .to_lowercase();
        if self == Self::English {
            text = without_thousands_separators(&text);
        }
        let (categories, signs) = (
            CodePointMapData::<GeneralCategory>::new(),
            GeneralCategoryGroup::Punctuation.union(GeneralCategoryGroup::Symbol),
        );
        let mut words = Vec::new();
        for word in text.split(|c: char| c.is_whitespace() || signs.contains(categories.get(c))) {
            match (self, word.parse()) {
                (Self::English, Ok(number @ ..1_000_000_000)) if !word.starts_with('0') => {
                    spell(number, &mut words)
                }
                (Self::English, Ok(_)) => word
                    .bytes()
                    .for_each(|digit| spell((digit - b'0').into(), &mut words)),
                (Self::English, _) if FILLERS.contains(&word) => {}
                _ => words.extend((!word.is_empty()).then_some(word)),
            }
        }
        words.join(" ")
    }
}

fn without_brackets(mut text: &str, opening: &[char], closing: &[char]) -> String {
    let mut kept = String::new();
    while let Some((before, rest)) = text.split_once(opening)
        && let Some((_, after)) = rest.split_once(closing)
    {
        kept += before;
        text = after;
    }
    kept + text
}

fn without_thousands_separators(text: &str) -> String {
    text.split(',').fold(String::new(), |kept, part| {
        let is_group = kept.ends_with(|c: char| c.is_ascii_digit())
            && part.bytes().take_while(u8::is_ascii_digit).count() == 3;
        kept + if is_group { "" } else { " " } + part
    })
}

fn spell(number: usize, words: &mut Vec<&str>) {
    let rest = if let Some((size, name)) = MAGNITUDES.into_iter().find(|(size, _)| number >= *size) {
        spell(number / size, words);
        words.push(name);
        number % size
    } else if number >= 20 {
        words.extend(TENS.split(' ').nth(number / 10));
        number % 10
    } else {
        return words.extend(SMALL_NUMBERS.split(' ').nth(number));
    };
    if rest > 0 {
        spell(rest, words);
    }
}

#[cfg(test)]
mod tests {
    use super::Normaliser::{Basic, English, None};

    #[test]
    fn each_normaliser_does_what_it_states() {
        let text = " Um, [noise] it's 1,217 (laughs) for room 07 or 40!";
        assert_eq!(None.apply(text), text.trim());
        assert_eq!(Basic.apply(text), "um it s 1 217 for room 07 or 40");
        assert_eq!(
            English.apply(text),
            "it s one thousand two hundred seventeen for room zero seven or forty"
        );
        assert_eq!(Basic.apply("नमस्ते, Cafe\u{301} (open"), "नमस्ते café open");
    }
}
