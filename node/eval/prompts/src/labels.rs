//! The one label that an answer names.
//!
//! Case, accents' encoding and punctuation do not matter, unless labels differ by nothing else. A label that stands alone, as a line, a
//! sentence, in bold or after a colon, is the answer; else it is the only one that is named, in a part of a sentence that denies
//! nothing. Brief labels such as `no` or `0` also stand in other sentences ("there is no way to know"): they must end their part.
//! A stated conclusion ("Answer: C") takes precedence over all of this.

mod conclusion;
mod letters;
mod spelling;
mod words;

use std::collections::BTreeMap;

use aho_corasick::{AhoCorasick, MatchKind};

use crate::{Reply, answer::Unread};
pub(crate) use spelling::spelling;
pub(crate) use words::is_word_by_itself;
use words::{Care, Words};

/// Words after which a label is not what the answer means, as are those that end in `n't`.
const DENIALS: [&str; 22] = [
    "not", "no", "never", "cannot", "non", "nicht", "kein", "keine", "pas", "nie", "não", "не", "不", "非",
    "neither", "nor", "hardly", "weder", "ni", "nem", "né", "ни",
];
/// Phrases that deny the label directly after them.
const CONTRASTS: [[&str; 2]; 4] = [
    ["rather", "than"],
    ["instead", "of"],
    ["far", "from"],
    ["anything", "but"],
];
/// How answers refuse. What they name beside it is no answer, unless it stands alone; a brief label must also end its line.
const REFUSALS: [&str; 10] = [
    "i cannot",
    "i can't",
    "i'm sorry",
    "i am sorry",
    "i'm unable",
    "i am unable",
    "i'm not able",
    "tut mir leid",
    "lo siento",
    "je ne peux pas",
];

/// Labels to choose from, prepared for reading many answers.
#[derive(Debug, Clone)]
pub struct Labels {
    names: Vec<String>,
    /// How many there are to choose from; further names mean the same again.
    count: usize,
    care: Care,
    finder: Option<AhoCorasick>,
    /// Places by spelling; `None` where several labels share one.
    spellings: BTreeMap<String, Option<usize>>,
}

impl PartialEq for Labels {
    fn eq(&self, other: &Self) -> bool {
        self.names == other.names
    }
}

/// What was named so far.
#[derive(Clone, Copy)]
enum Named {
    None,
    One { label: usize, is_doubtful: bool },
    Several,
}

impl Labels {
    /// Prepares to find these.
    #[must_use]
    pub fn new(names: Vec<String>) -> Self {
        let care = Care::least(&names);
        // A name without any sign is never found: no form of a text holds a line break.
        let forms = names.iter().map(|name| Words::new(name, care).text);
        let forms = forms.map(|form| if form.is_empty() { "\n".to_owned() } else { form });
        let finder = AhoCorasick::builder()
            .match_kind(MatchKind::LeftmostLongest)
            .build(forms);
        let mut spellings = BTreeMap::new();
        for (place, name) in names.iter().enumerate() {
            spellings
                .entry(spelling(name))
                .and_modify(|shared| *shared = None)
                .or_insert(Some(place));
        }
        Self {
            count: names.len(),
            names,
            care,
            finder: finder.ok(),
            spellings,
        }
    }

    /// Choices that can also be named by their letters, unless one of them is a letter.
    pub(crate) fn with_letters(choices: &[String]) -> Self {
        let letters: Vec<String> = (0..choices.len()).map(crate::choices::letter).collect();
        let is_letter = |choice: &String| letters.contains(&choice.trim().to_uppercase());
        let names = if choices.iter().any(is_letter) {
            letters
        } else {
            letters.into_iter().chain(choices.iter().cloned()).collect()
        };
        Self {
            count: choices.len(),
            ..Self::new(names)
        }
    }

    /// The labels as they were given.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// The place of a label that data may write in another way: `Refund ` for `refund`.
    pub(crate) fn written(&self, label: &str) -> Option<usize> {
        let same = self.names.iter().position(|name| name == label);
        same.or_else(|| self.spellings.get(&spelling(label)).copied().flatten())
    }

    /// The place of the label that an answer names.
    ///
    /// # Errors
    /// The answer names none or several.
    pub fn named(&self, answer: &str) -> Result<usize, Unread> {
        self.concluded(answer).map_or_else(|| self.mentioned(answer), Ok)
    }

    /// The only label that stands alone, or else the only one that is mentioned.
    pub(crate) fn mentioned(&self, answer: &str) -> Result<usize, Unread> {
        let words = Words::new(answer, self.care);
        let is_refusal = refuses(answer);
        let (mut alone, mut mentioned) = (Named::None, Named::None);
        for found in self
            .finder
            .iter()
            .flat_map(|finder| finder.find_iter(&words.text))
        {
            let stands_alone = words.is_alone(found.start(), found.end());
            let (start, end) = (found.start(), found.end());
            if words.is_false_letter(start, end, stands_alone) {
                continue;
            }
            let name = self.names.get(found.pattern().as_usize());
            let is_brief = name.is_some_and(|name| is_brief(name));
            let is_doubtful = is_denied(words.part_before(start))
                || (is_brief && !stands_alone && !words.is_announced(start) && !words.is_end_of_part(end))
                || (is_refusal
                    && (is_brief || !stands_alone)
                    && !(stands_alone && words.is_end_of_line(end)));
            let named = if stands_alone { &mut alone } else { &mut mentioned };
            *named = named.and(found.pattern().as_usize() % self.count, is_doubtful);
        }
        let named = if matches!(alone, Named::None) {
            mentioned
        } else {
            alone
        };
        match named {
            Named::One {
                label,
                is_doubtful: false,
            } => Ok(label),
            Named::One {
                is_doubtful: true, ..
            }
            | Named::None => Err(Unread::NamesNone),
            Named::Several => Err(Unread::NamesSeveral),
        }
    }

    /// The label whose first token is the likeliest.
    ///
    /// # Errors
    /// The server told no log-probabilities, or several labels start with that token.
    pub fn likeliest(&self, reply: &Reply) -> Result<usize, Unread> {
        let mut likely: Vec<(String, f64)> = reply
            .likely
            .iter()
            .map(|(token, chance)| (self.care.fold(token.trim()), *chance))
            .collect();
        likely.sort_by(|a, b| b.1.total_cmp(&a.1));
        for (token, _) in likely.iter().filter(|(token, _)| !token.is_empty()) {
            let mut starting = self
                .names
                .iter()
                .enumerate()
                .filter(|(_, name)| self.care.fold(name).starts_with(token));
            match (starting.next(), starting.next()) {
                (Some((label, _)), None) => return Ok(label),
                (Some(_), Some(_)) => return Err(Unread::SharedToken),
                (None, _) => {}
            }
        }
        Err(Unread::NoLikelihood)
    }
}

impl Named {
    fn and(self, label: usize, is_doubtful: bool) -> Self {
        match self {
            Self::None => Self::One { label, is_doubtful },
            Self::One {
                label: before,
                is_doubtful: was,
            } if before == label => Self::One {
                label,
                is_doubtful: was && is_doubtful,
            },
            Self::One { .. } | Self::Several => Self::Several,
        }
    }
}

/// Whether the words before a label say that it is not meant.
fn is_denied(before: &str) -> bool {
    let before = before.to_lowercase();
    let words: Vec<&str> = before.split_whitespace().collect();
    words
        .iter()
        .any(|word| DENIALS.contains(word) || word.ends_with("n't"))
        || CONTRASTS.iter().any(|phrase| words.ends_with(phrase))
}

fn refuses(answer: &str) -> bool {
    let answer = answer.to_lowercase().replace('’', "'");
    REFUSALS.iter().any(|refusal| answer.contains(refusal))
}

/// Whether a label is a number or a word of two letters. Signs make any word telling (`C#`), as do scripts without spaces, and single
/// letters in passing only count as capitals.
fn is_brief(name: &str) -> bool {
    let is_word = |character: char| character.is_alphanumeric() && !is_word_by_itself(character);
    name.parse::<f64>().is_ok() || (name.chars().count() == 2 && name.chars().all(is_word))
}

#[cfg(test)]
mod tests;
