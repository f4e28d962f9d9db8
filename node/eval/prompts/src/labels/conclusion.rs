//! The label that a response concludes with, whichever others it discusses on the way.
//!
//! A statement such as "Answer: C" counts only if it starts a clause, so "a tempting answer is B" and "if the answer is A" do not.
//! Statements that disagree decide nothing, unless the last one is marked as final.

use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::{Labels, Words, refuses};

/// Statements that are read, counted from the end. Each costs a pass over the response.
const STATEMENTS_MAX: usize = 32;
/// The start of a clause, with its Markdown.
const START: &str = r#"(?:^|[.,;:!—–。，{(])[ \t*_#>"'`✅-]*"#;
const THEREFORE: &str = "(?:so|thus|therefore|hence),? ";
/// What may separate a statement from its label.
const MARKUP: &str =
    r#"(?:[\s*_:："'`$]|\\[(\[]|\\(?:text|textbf|mathrm|mathbf)\{|(?:option|choice|letter) )*"#;
/// Words that offer another label beside the first.
const ALTERNATIVES: [&str; 10] = [
    "or", "and", "maybe", "possibly", "perhaps", "oder", "und", "ou", "o", "或",
];

/// Statements that a label follows.
static BEFORE_LABEL: LazyLock<Regex> = LazyLock::new(|| {
    let best = "(?:correct|right|best|final|most (?:likely|appropriate|accurate)) ";
    let subject = format!(
        "(?:(?:{best})*(?:answer|label|classification|conclusion)(?: choice)?|(?:{best}|my )+(?:choice|option|category))\
         (?: to (?:the|this|your) question| here)?\
         |(?:die )?(?:richtige )?antwort|(?:la )?(?:bonne )?réponse|(?:la )?respuesta(?: correcta)?|(?:правильный )?ответ"
    );
    let verb = r#"[*_" ]*[:：]|[*_]* (?:is|would be|must be|ist|est|es)(?: therefore| clearly)?[\s:*]"#;
    let statements = [
        format!(
            "{START}(?:{THEREFORE})?(?:i (?:think|believe) (?:that )?)?(?:the |my )?[*_]*(?:{subject})(?:{verb})"
        ),
        format!("{START}(?:{THEREFORE})?i(?: would|'d)? (?:choose|pick|select) "),
        format!("{START}(?:所以|因此)?(?:正确|最终)?答案[是为:：]"),
        r"^[#* ]+(?:final )?answer[* \r]*$|\\boxed\{|<answer>".to_owned(),
    ];
    pattern(&format!("(?:{}){MARKUP}", statements.join("|")))
});

/// Statements that enclose a label.
static AROUND_LABEL: LazyLock<Regex> = LazyLock::new(|| {
    let label = r"((?:[a-z]\. )?[^\n,.:]+?)";
    let best = format!(
        "(?:{THEREFORE})?{MARKUP}{label} is the (?:correct|right|best) (?:answer|choice|option|label)(?:[.!*]|$| because)"
    );
    let inferred = format!(r"{THEREFORE}{MARKUP}{label}(?: is correct)?[.!* ]*\z");
    pattern(&format!(r"{START}(?:{best}|{inferred})"))
});

fn pattern(text: &str) -> Regex {
    Regex::new(&format!("(?im){text}")).expect("the pattern is a constant")
}

impl Labels {
    /// The label that a response states as its answer, or ends with in a paragraph of its own.
    pub(super) fn concluded(&self, response: &str) -> Option<usize> {
        let cues: Vec<_> = BEFORE_LABEL.find_iter(response).collect();
        let mut stated = Vec::new();
        for cue in cues.iter().rev().take(STATEMENTS_MAX) {
            let (cue, rest) = (cue.as_str().to_lowercase(), response.get(cue.end()..)?);
            let mut lines = rest.lines();
            let Some(label) = lines.next().and_then(|line| self.leading(line)) else {
                continue;
            };
            // "Answer:" can also head a discussion of all choices.
            if cue.contains('\n') && lines.any(|line| self.leading(line).is_some_and(|other| other != label))
            {
                continue;
            }
            if stated.is_empty() && (cue.contains("final") || cue.contains("boxed")) {
                return Some(label);
            }
            stated.push(label);
        }
        if stated.is_empty() {
            let enclosed = |found: Captures<'_>| self.only(found.get(1).or(found.get(2))?.as_str());
            stated.extend(AROUND_LABEL.captures_iter(response).filter_map(enclosed));
        }
        stated.dedup();
        match stated.as_slice() {
            [] => self.last_paragraph(response),
            [label] => Some(*label),
            _ => None,
        }
    }

    /// A last paragraph that is just a label, unless it only continues a list of labels.
    fn last_paragraph(&self, response: &str) -> Option<usize> {
        let (before, last) = response.trim_end().rsplit_once("\n\n")?;
        let label = self.only(last)?;
        let is_repeated = before.lines().any(|line| self.leading(line) == Some(label));
        // A list has a letter and a text in every item, or in none.
        let length = |line: &str| self.mentions(&Words::new(line, self.care)).len();
        let is_bare = |line: &str| self.only(line).is_some() && length(line) == 1;
        let is_introduced = before.trim_end_matches(['*', ' ', '\n']).ends_with(':');
        (!is_introduced && (is_repeated || is_bare(last) && !before.lines().any(is_bare))).then_some(label)
    }

    /// The label that starts a line, unless it is part of a longer phrase, a question or one of several.
    fn leading(&self, line: &str) -> Option<usize> {
        let words = Words::new(line, self.care);
        let (label, end, other) = self.start(&words)?;
        let next = terms(words.text.get(end..)?).next().unwrap_or_default();
        let is_complete = words.is_end_of_part(end) || ["because", "since", "as"].contains(&next);
        let is_hedged = other.is_some_and(|(start, other_end)| {
            match words.text.get(end..start).and_then(|gap| terms(gap).next()) {
                Some(word) => ALTERNATIVES.contains(&word),
                None => words.is_end_of_part(other_end) || !words.is_alone(0, end),
            }
        });
        let is_question = line
            .split('.')
            .next()
            .is_some_and(|sentence| sentence.contains('?'));
        (is_complete && !is_hedged && !is_question && !refuses(line)).then_some(label)
    }

    /// The label of a text that has no other words.
    fn only(&self, text: &str) -> Option<usize> {
        let words = Words::new(text, self.care);
        let (label, end, other) = self.start(&words)?;
        (other.is_none() && terms(words.text.get(end..)?).next().is_none() && !text.contains('?'))
            .then_some(label)
    }

    /// The label that a text starts with, where its letter and text end, and the span of the next other label.
    fn start(&self, words: &Words) -> Option<(usize, usize, Option<Span>)> {
        let mentions = self.mentions(words);
        let (label, _) = *mentions.first()?;
        let mut end = 0;
        for (named, span) in &mentions {
            if *named != label || terms(words.text.get(end..span.0)?).next().is_some() {
                break;
            }
            end = span.1;
        }
        let other = mentions.iter().find(|(named, _)| *named != label);
        (end > 0).then_some((label, end, other.map(|(_, span)| *span)))
    }

    fn mentions(&self, words: &Words) -> Vec<(usize, Span)> {
        let all = self
            .finder
            .iter()
            .flat_map(|finder| finder.find_iter(&words.text));
        all.map(|found| {
            (
                found.pattern().as_usize() % self.count,
                (found.start(), found.end()),
            )
        })
        .filter(|&(_, (start, end))| !words.is_false_letter(start, end, words.is_alone(start, end)))
        .collect()
    }
}

/// Start and end in the text of [`Words`].
type Span = (usize, usize);

/// The words of a part of that text, without punctuation.
fn terms(text: &str) -> impl Iterator<Item = &str> {
    text.split_whitespace()
        .filter(|word| word.contains(char::is_alphanumeric))
}
