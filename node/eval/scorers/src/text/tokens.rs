//! The tokenizer of exact match, F1 and ROUGE. It runs in linear time.
//!
//! English words are split as SQuAD's script or `rouge-score` splits them. Unlike there, a number keeps its sign and value, `C++`
//! keeps its symbols, letters and punctuation of all scripts are recognised, and scripts without spaces are split into characters.

use std::collections::BTreeSet;

use icu_properties::props::{GeneralCategory, GeneralCategoryGroup};

use super::{normalize::category, number};

/// Units that are a token of their own even without a space: `5km` is `5 km`.
const UNITS: [&str; 24] = [
    "g", "kg", "mg", "m", "km", "cm", "mm", "l", "ml", "kb", "mb", "gb", "tb", "hz", "mhz", "ghz", "kw",
    "kwh", "lb", "oz", "ft", "mph", "min", "ms",
];

/// How punctuation and symbols are treated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// ASCII punctuation is deleted, so `U.S.` is `us`. Other symbols are tokens.
    Squad,
    /// Punctuation and symbols separate tokens.
    Rouge,
}

/// The tokens of two normalised texts.
///
/// A currency, percent, degree, foot or inch sign counts only where the other text has a different one on the same number: `$29` is `29`, but
/// not `€29`.
pub(super) fn tokenize(texts: [&[char]; 2], style: Style) -> [Vec<String>; 2] {
    let [one, other] = texts.map(|text| Lexer::tokens(text, style));
    [resolved(&one, &other), resolved(&other, &one)]
}

fn resolved(tokens: &[Token], others: &[Token]) -> Vec<String> {
    let with_unit = others
        .iter()
        .filter_map(|token| Some((token.text.as_str(), token.unit?)));
    let units: BTreeSet<(&str, char)> = with_unit.collect();
    let conflicts = |text: &str, unit: char| {
        !units.contains(&(text, unit)) && units.range((text, '\0')..=(text, char::MAX)).next().is_some()
    };
    let text = |token: &Token| match token.unit {
        Some(unit) if conflicts(&token.text, unit) => format!("{}{unit}", token.text),
        _ => token.text.clone(),
    };
    tokens.iter().map(text).collect()
}

#[derive(Debug, Default)]
struct Token {
    text: String,
    unit: Option<char>,
}

struct Lexer<'a> {
    style: Style,
    /// The text after the current character.
    rest: &'a [char],
    /// The character before the current one.
    before: char,
    current: Token,
    /// Punctuation that was deleted since `current` last grew.
    deleted: Option<char>,
    /// The quotation mark that has been opened and not yet closed.
    open_quote: Option<char>,
    tokens: Vec<Token>,
}

impl<'a> Lexer<'a> {
    fn tokens(text: &'a [char], style: Style) -> Vec<Token> {
        let mut lexer = Self {
            style,
            rest: text,
            before: ' ',
            current: Token::default(),
            deleted: None,
            open_quote: None,
            tokens: Vec::new(),
        };
        while let [character, after @ ..] = lexer.rest {
            let start = lexer.rest;
            lexer.rest = after;
            let follows_word = is_spaced(lexer.before) || lexer.before == '.';
            if character.is_ascii_digit()
                || (!follows_word && *character == '.' && lexer.next().is_ascii_digit())
            {
                lexer.number(start);
            } else if is_letter(*character) {
                lexer.letter(*character);
            } else {
                lexer.symbol(*character);
            }
            let read = start.len() - lexer.rest.len();
            lexer.before = start.get(read - 1).copied().unwrap_or(' ');
        }
        lexer.end_token();
        lexer.tokens
    }

    fn next(&self) -> char {
        self.rest.first().copied().unwrap_or(' ')
    }

    fn push(&mut self, character: char) {
        self.current.text.push(character);
        self.deleted = None;
    }

    fn end_token(&mut self) {
        self.deleted = None;
        if self.current.text.is_empty() {
            return;
        }
        let mut token = std::mem::take(&mut self.current);
        // The separator of a date carries no meaning: 2020/1/5.
        if token.text.matches('/').count() == 2 && !token.text.contains(char::is_alphabetic) {
            token.text = token.text.replace('/', "-");
        }
        if token.text == "-0" {
            token.text.remove(0);
        }
        let number = token
            .text
            .trim_end_matches(|character: char| character.is_ascii_alphabetic());
        let has_unit = self.style == Style::Squad
            && number.ends_with(|character: char| character.is_ascii_digit())
            && !number.contains(char::is_alphabetic)
            && token
                .text
                .strip_prefix(number)
                .is_some_and(|unit| UNITS.contains(&unit));
        let length = number.len();
        let unit = has_unit.then(|| Token {
            text: token.text.split_off(length),
            unit: None,
        });
        self.tokens.push(token);
        self.tokens.extend(unit);
    }

    fn own_token(&mut self, character: char) {
        self.end_token();
        self.push(character);
        self.end_token();
    }

    fn letter(&mut self, character: char) {
        let last = self.current.text.chars().next_back().unwrap_or(' ');
        let continues = is_mark(character) || is_following_vowel(character) || is_leading_vowel(last);
        if !continues && (is_unspaced(character) || self.is_in_unspaced_token()) {
            self.end_token();
        }
        self.push(character);
    }

    fn is_in_unspaced_token(&self) -> bool {
        self.current.text.starts_with(is_unspaced)
    }

    /// Reads the number at the start of `text`.
    fn number(&mut self, text: &'a [char]) {
        let length = number::length(text);
        let digits: String = text.iter().take(length).collect();
        self.rest = text.get(length..).unwrap_or_default();
        if self.is_in_unspaced_token() {
            self.end_token();
        }
        let last = self.current.text.chars().next_back().unwrap_or(' ');
        // Deleting punctuation must not join two numbers: 1/2 is not 12.
        if let Some(separator) = self.deleted.take().filter(|_| last.is_ascii_digit()) {
            self.push(separator);
        }
        let is_tuple = matches!((self.before, self.next()), ('(' | '[', ')' | ']')) && digits.contains(',');
        let value = number::canonical(&digits).filter(|value| !(is_tuple && value.contains('.')));
        match value {
            // Part of a name, such as v1.10.
            _ if last.is_alphabetic() => self.current.text.push_str(&digits),
            Some(value) => {
                let value = self.with_exponent(value);
                self.current.text.push_str(&value);
            }
            None => self.numbers(&digits),
        }
    }

    /// Applies the exponent that follows a number, if there is one.
    fn with_exponent(&mut self, value: String) -> String {
        let length = number::exponent_length(self.rest);
        let Some((exponent @ [_, ..], rest)) = self.rest.split_at_checked(length) else {
            return value;
        };
        self.rest = rest;
        let written: String = value.chars().chain(exponent.iter().copied()).collect();
        let parsed = written.parse::<f64>().ok().filter(|value| value.is_finite());
        parsed.map_or(written, |value| value.to_string())
    }

    /// Digits that are a list (`1,2,3`), a date or a version (`5.1.2020`).
    fn numbers(&mut self, digits: &str) {
        for (at, item) in digits.split(',').enumerate() {
            if at > 0 {
                self.end_token();
            }
            if let Some(value) = number::canonical(item) {
                self.current.text.push_str(&value);
                continue;
            }
            for (at, part) in item.split('.').enumerate() {
                match self.style {
                    _ if at == 0 => {}
                    Style::Squad => self.push('-'),
                    Style::Rouge => self.end_token(),
                }
                self.current.text.push_str(number::without_leading_zeros(part));
            }
        }
    }

    /// Anything that is neither a letter nor a digit.
    fn symbol(&mut self, character: char) {
        if matches!(character, '\'' | '"') {
            self.quote(character);
        }
        match character {
            _ if character.is_whitespace() => self.end_token(),
            '-' if self.is_sign() => {
                // An exponent stays with its base: 10^-3.
                match self.deleted {
                    Some('^') => self.push('^'),
                    _ => self.end_token(),
                }
                self.push('-');
            }
            _ if self.is_suffix(character) => self.push(character),
            _ if is_unit(character) && self.attach_unit(character) => {}
            _ if self.style == Style::Rouge => self.end_token(),
            '+' | '<' | '>' if self.is_operator(character) => self.own_token(character),
            '/' | '*' if self.is_beside_digit() => self.push(character),
            '/' if self.is_in_compound_unit() => self.own_token(character),
            '=' => self.end_token(),
            _ if character.is_ascii_punctuation() => self.deleted = Some(character),
            _ if is_punctuation(character) => self.end_token(),
            _ => self.own_token(character),
        }
    }

    /// Tracks quotations. A mark after a number that closes no quotation is the unit of that number: `5'`, `5"`.
    fn quote(&mut self, mark: char) {
        let is_word_end = !is_spaced(self.next());
        if is_word_end && self.open_quote == Some(mark) {
            self.open_quote = None;
        } else if self.current.text.is_empty() {
            self.open_quote.get_or_insert(mark);
        } else if is_word_end && self.before.is_ascii_digit() {
            let unit = if self.next() == '\'' { '"' } else { mark };
            self.current.unit.get_or_insert(unit);
        }
    }

    /// Whether a slash divides the unit of a number: `5 m/s` is not `5 ms`.
    fn is_in_compound_unit(&self) -> bool {
        let is_digit = |character: char| character.is_ascii_digit();
        let tokens = self.tokens.iter().chain([&self.current]).rev();
        let mut words = tokens
            .map(|token| token.text.as_str())
            .filter(|word| !word.is_empty());
        let (unit, number) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        let divisor = self.rest.strip_prefix(&[' ']).unwrap_or(self.rest);
        divisor.first().is_some_and(|next| next.is_alphabetic())
            && unit.ends_with(char::is_alphabetic)
            && (unit.trim_start_matches('-').starts_with(is_digit) || number.ends_with(is_digit))
    }

    /// Whether a hyphen is a minus sign (`-5`, `-$40`), and not part of a range or name (`3-5`, `5%-10%`, `B-52`).
    fn is_sign(&self) -> bool {
        let is_attached = is_spaced(self.before)
            || matches!(self.before, '-' | ')')
            || (is_unit(self.before) && !self.current.text.is_empty());
        !is_attached && starts_with_number(self.rest)
    }

    /// Whether a symbol belongs to the word before it: `C++`, `C#`, `18+`, `AB-`.
    fn is_suffix(&self, character: char) -> bool {
        let word = self.current.text.as_str();
        if !word.ends_with(self.before) || self.is_in_unspaced_token() {
            return false;
        }
        let is_last = !is_spaced(self.next());
        match character {
            '+' => is_last || self.before == '+',
            '#' => is_last && self.before.is_alphabetic(),
            '-' => {
                is_last
                    && self.next() != '-'
                    && (word == "ab" || (word.len() == 1 && self.before.is_alphabetic()))
            }
            _ => false,
        }
    }

    /// Whether `+`, `<` or `>` is an operator, and not a sign, an arrow, a bullet or a bracket.
    fn is_operator(&self, character: char) -> bool {
        let operand = self.rest.strip_prefix(&[' ']).unwrap_or(self.rest);
        let is_number = starts_with_number(operand.strip_prefix(&['-']).unwrap_or(operand));
        let has_left = !(self.tokens.is_empty() && self.current.text.is_empty());
        let has_right = is_number
            || operand
                .first()
                .is_some_and(|next| is_spaced(*next) || *next == '(');
        let is_binary = has_left && has_right && (self.before == ' ') == (self.next() == ' ');
        match character {
            '+' => is_binary,
            '<' if self.rest.last() == Some(&'>') => false,
            _ => !matches!(self.before, '-' | '=') && (is_number || is_binary),
        }
    }

    /// Whether a symbol stands between a digit and a letter or digit: `x/2`.
    fn is_beside_digit(&self) -> bool {
        let sides = [self.before, self.next()];
        sides.iter().copied().all(is_spaced) && sides.iter().any(char::is_ascii_digit)
    }

    /// Records the unit of the adjacent number; `false` if there is no such number.
    fn attach_unit(&mut self, unit: char) -> bool {
        let is_number = |token: &&mut Token| {
            token.unit.is_none() && token.text.ends_with(|character: char| character.is_ascii_digit())
        };
        let is_prefix = starts_with_number(self.rest.strip_prefix(&['-']).unwrap_or(self.rest));
        let preceding = if !self.current.text.is_empty() {
            Some(&mut self.current)
        } else {
            self.tokens.last_mut().filter(|_| !is_prefix)
        };
        if let Some(number) = preceding.filter(is_number) {
            number.unit = Some(unit);
            if is_letter(self.next()) {
                self.end_token();
            }
            return true;
        }
        if !is_prefix && !self.rest.strip_prefix(&[' ']).is_some_and(starts_with_number) {
            return false;
        }
        // The letters of US$5 are a word of their own.
        if self.before.is_alphabetic() || (self.style == Style::Rouge && self.before != '-') {
            self.end_token();
        }
        if self.next() == ' ' {
            self.rest = self.rest.get(1..).unwrap_or_default();
        }
        self.current.unit = Some(unit);
        true
    }
}

/// Whether a text starts with `5`, `.5` or `$5`.
fn starts_with_number(text: &[char]) -> bool {
    let digits = match text {
        [unit, rest @ ..] if is_unit(*unit) => rest,
        _ => text,
    };
    matches!(digits, ['.', digit, ..] | [digit, ..] if digit.is_ascii_digit())
}

fn is_unit(character: char) -> bool {
    matches!(character, '%' | '‰' | '°') || category(character) == GeneralCategory::CurrencySymbol
}

fn is_letter(character: char) -> bool {
    character.is_alphanumeric() || is_mark(character)
}

/// A letter or digit of a script that separates words with spaces.
fn is_spaced(character: char) -> bool {
    is_letter(character) && !is_unspaced(character)
}

fn is_mark(character: char) -> bool {
    !character.is_ascii() && GeneralCategoryGroup::Mark.contains(category(character))
}

fn is_punctuation(character: char) -> bool {
    character.is_control() || GeneralCategoryGroup::Punctuation.contains(category(character))
}

/// Thai, Lao, Burmese, Khmer, Japanese and Chinese.
fn is_unspaced(character: char) -> bool {
    matches!(u32::from(character),
        0x0e00..=0x0eff | 0x1000..=0x109f | 0x1780..=0x17ff | 0x3005..=0x3007 | 0x3040..=0x312f | 0x31f0..=0x31ff
        | 0x3400..=0x4dbf | 0x4e00..=0x9fff | 0xf900..=0xfaff | 0x2_0000..=0x3_ffff)
}

/// Thai and Lao vowels that are written before their consonant.
fn is_leading_vowel(character: char) -> bool {
    matches!(u32::from(character), 0x0e40..=0x0e44 | 0x0ec0..=0x0ec4)
}

/// Thai and Lao vowels that are written after their consonant.
fn is_following_vowel(character: char) -> bool {
    matches!(u32::from(character), 0x0e30 | 0x0e32 | 0x0eb0 | 0x0eb2)
}
