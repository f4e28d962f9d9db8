//! A text as words that can be compared, and where they stand alone.
//!
//! Each word has a space before and after it, so that a search for ` refund ` finds whole words, also side by side. Scripts that
//! put no spaces between words make a word of each character.

use fieldmark_scorers::text::push_case_folded;
use icu_normalizer::ComposingNormalizerBorrowed;

use super::letters;

/// How closely texts are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Care {
    /// By their words.
    Words,
    /// By their words and punctuation: `C` and `C++`.
    Signs,
    /// By case too: `us` and `US`.
    Case,
}

impl Care {
    /// The least care that tells these labels apart.
    pub(super) fn least(names: &[String]) -> Self {
        let tells_apart = |care: &Self| {
            let names = names.iter().filter(|name| !name.is_empty());
            let mut forms: Vec<String> = names.map(|name| Words::new(name, *care).text).collect();
            forms.sort_unstable();
            forms.iter().all(|form| !form.is_empty())
                && forms.windows(2).all(|pair| pair.first() != pair.last())
        };
        [Self::Words, Self::Signs]
            .into_iter()
            .find(tells_apart)
            .unwrap_or(Self::Case)
    }

    /// A text in its composed form, and in lower case where case does not matter.
    pub(super) fn fold(self, text: &str) -> String {
        let text = ComposingNormalizerBorrowed::new_nfkc().normalize(text);
        if self == Self::Case {
            text.into_owned()
        } else {
            text.to_lowercase()
        }
    }
}

/// A text by its words.
pub(super) struct Words {
    pub(super) text: String,
    /// Where lines, sentences, bold text, and what follows a colon start and end.
    breaks: Vec<usize>,
    /// Where sentences and their parts end, as a comma says.
    parts: Vec<usize>,
    /// Where lines end.
    lines: Vec<usize>,
    /// Where any sign stands between words.
    signs: Vec<usize>,
    /// Where single small letters stand, such as the article `a`.
    small_letters: Vec<usize>,
    /// Where single capital letters are words or parts of abbreviations.
    ordinary_capitals: Vec<usize>,
    is_in_word: bool,
}

impl Words {
    pub(super) fn new(text: &str, care: Care) -> Self {
        let mut words = Self {
            text: String::with_capacity(text.len() + 16),
            breaks: Vec::new(),
            parts: Vec::new(),
            lines: Vec::new(),
            signs: Vec::new(),
            small_letters: Vec::new(),
            ordinary_capitals: Vec::new(),
            is_in_word: false,
        };
        let is_json = text.contains('{');
        let text = ComposingNormalizerBorrowed::new_nfkc().normalize(text);
        let mut before = ' ';
        for (at, character) in text.char_indices() {
            let rest = text.get(at + character.len_utf8()..).unwrap_or_default();
            let after = rest.chars().next().unwrap_or(' ');
            let is_suffix = words.is_in_word && is_suffix(before, character, after);
            if character.is_alphanumeric() || is_inside_word(before, character, after) || is_suffix {
                let is_single = !before.is_alphanumeric() && !after.is_alphanumeric();
                let start = text.get(..at).unwrap_or_default();
                if is_single && character.is_ascii_uppercase() && letters::is_ordinary(start, character, rest)
                {
                    words.ordinary_capitals.push(words.text.len());
                }
                words.letter(character, care, is_single && character.is_lowercase());
            } else {
                words.end_word();
                if character == '\n' {
                    words.lines.push(words.text.len());
                }
                if is_end_of_part(character, after) {
                    words.parts.push(words.text.len());
                }
                if !(character.is_whitespace() || character == '-' && after.is_alphanumeric()) {
                    words.signs.push(words.text.len());
                }
                if is_break(before, character, after) || (is_json && character == '"') {
                    words.breaks.push(words.text.len());
                }
                if care != Care::Words && !character.is_whitespace() {
                    words.text.extend([' ', character, ' ']);
                }
            }
            before = character;
        }
        words.end_word();
        words
    }

    fn letter(&mut self, character: char, care: Care, is_single: bool) {
        if is_word_by_itself(character) {
            self.end_word();
        }
        if !self.is_in_word {
            if is_single {
                self.small_letters.push(self.text.len());
            }
            self.text.push(' ');
            self.is_in_word = true;
        }
        match character {
            '’' => self.text.push('\''),
            '−' => self.text.push('-'),
            _ if care == Care::Case => self.text.push(character),
            _ => push_case_folded(&mut self.text, character),
        }
        if is_word_by_itself(character) {
            self.end_word();
        }
    }

    fn end_word(&mut self) {
        if self.is_in_word {
            self.text.push(' ');
            self.is_in_word = false;
        }
    }

    /// Whether no other word stands with those from `start` to `end`.
    pub(super) fn is_alone(&self, start: usize, end: usize) -> bool {
        let from = self.breaks.partition_point(|at| *at <= start).checked_sub(1);
        let from = from.and_then(|at| self.breaks.get(at)).copied().unwrap_or(0);
        let to = self.breaks.get(self.breaks.partition_point(|at| *at < end));
        let to = to.copied().unwrap_or(self.text.len());
        let before = self.text.get(from..start).unwrap_or_default();
        let after = self.text.get(end..to).unwrap_or_default();
        let has_words = |text: &str| text.contains(char::is_alphanumeric);
        !has_words(after) && (!has_words(before) || self.is_announced(start))
    }

    /// Whether the words before say that the answer follows.
    pub(super) fn is_announced(&self, start: usize) -> bool {
        let before = self.text.get(..start).unwrap_or_default();
        before.ends_with(" answer  is ") || before.ends_with(" label  is ")
    }

    /// The words between the start of this part of the sentence and here.
    pub(super) fn part_before(&self, start: usize) -> &str {
        let part = self.parts.partition_point(|at| *at <= start).checked_sub(1);
        let from = part.and_then(|part| self.parts.get(part)).copied().unwrap_or(0);
        self.text.get(from..start).unwrap_or_default()
    }

    /// Whether a sign follows, or nothing.
    pub(super) fn is_end_of_part(&self, end: usize) -> bool {
        self.is_end_of_line(end) || self.signs.binary_search(&end).is_ok()
    }

    /// Whether no word follows in this line.
    pub(super) fn is_end_of_line(&self, end: usize) -> bool {
        let to = self.lines.get(self.lines.partition_point(|at| *at < end));
        let after = self.text.get(end..to.copied().unwrap_or(self.text.len()));
        !after.unwrap_or_default().contains(char::is_alphanumeric)
    }

    /// Whether the text from `start` to `end` is a single letter that does not name a label.
    pub(super) fn is_false_letter(&self, start: usize, end: usize, stands_alone: bool) -> bool {
        let is_at = |letters: &[usize]| letters.binary_search(&start).is_ok();
        self.text
            .get(start..end)
            .is_some_and(|word| word.trim().chars().count() == 1)
            && (is_at(&self.ordinary_capitals) || (!stands_alone && is_at(&self.small_letters)))
    }
}

/// The symbols of `C++` and `C#` belong to the word.
fn is_suffix(before: char, character: char, after: char) -> bool {
    match character {
        '+' | '#' if before.is_alphabetic() => !after.is_alphanumeric(),
        '+' => before == '+',
        _ => false,
    }
}

/// Apostrophes, points of numbers, and the sign of a negative number belong to words.
fn is_inside_word(before: char, character: char, after: char) -> bool {
    match character {
        '\'' | '’' => before.is_alphabetic() && after.is_alphabetic(),
        '.' => before.is_ascii_digit() && after.is_ascii_digit(),
        '-' | '−' => !before.is_alphanumeric() && after.is_ascii_digit(),
        _ => false,
    }
}

/// Whether what stands before has nothing to do with what follows.
fn is_break(before: char, character: char, after: char) -> bool {
    match character {
        '\n' | ':' | '=' | '(' | ')' | '[' | ']' | '{' | '}' | '<' | '>' | '*' | '。' | '!' | '?' | '—'
        | '–' => true,
        '.' => !after.is_alphanumeric(),
        '-' => before.is_whitespace() && after.is_whitespace(),
        _ => false,
    }
}

/// Whether a part of a sentence ends here, so that what it denies has nothing to do with what follows.
fn is_end_of_part(character: char, after: char) -> bool {
    match character {
        '.' | ',' => !after.is_alphanumeric(),
        _ => "\n:;=!?—–{}<>|。，、；：".contains(character),
    }
}

/// Chinese, Japanese, Korean, Thai, Lao, Burmese and Khmer: words stand side by side, or endings join them.
pub(crate) fn is_word_by_itself(character: char) -> bool {
    matches!(u32::from(character),
        0x0e00..=0x0eff | 0x1000..=0x109f | 0x1780..=0x17ff | 0x3040..=0x30ff | 0x3400..=0x4dbf | 0x4e00..=0x9fff
        | 0xac00..=0xd7af | 0xf900..=0xfaff | 0x2_0000..=0x3_ffff)
}
