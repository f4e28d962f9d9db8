//! Another model's opinion of answers.
//!
//! Judges are asked for one digit or letter, as many return JSON that cannot be read. Two answers are compared in both orders, and one
//! is better only where both orders say so.

use serde::{Deserialize, Serialize};

use crate::{Labels, Message, Parameters, Question, Reply, Role, answer::final_answer};

/// The best grade; the worst is 1.
const GRADE_MAX: usize = 5;
/// Longest opinion with its reasoning.
const TOKENS_MAX: u32 = 8192;
const RUBRIC: &str = "The answer is right, complete, and does what was asked.";

/// A model that judges answers. What it says is its opinion.
#[derive(Debug, Clone)]
pub struct Judge {
    model: String,
    rubric: String,
    grades: Labels,
    sides: Labels,
}

/// Which of two answers is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Preference {
    /// The first that was shown.
    First,
    /// The second that was shown.
    Second,
    /// Neither.
    Tie,
}

impl Judge {
    /// A judge that goes by a rubric.
    #[must_use]
    pub fn new(model: String, rubric: Option<String>) -> Self {
        Self {
            model,
            rubric: rubric.unwrap_or_else(|| RUBRIC.to_owned()),
            grades: Labels::new((1..=GRADE_MAX).map(|grade| grade.to_string()).collect()),
            sides: Labels::new(["A", "B", "tie"].map(str::to_owned).to_vec()),
        }
    }

    /// The model that is asked.
    #[must_use]
    pub fn model(&self) -> &str {
        &self.model
    }

    /// Whose opinion the scores are, for every place that shows them.
    #[must_use]
    pub fn opinion(&self) -> String {
        format!("LLM-judge scores from {}", self.model)
    }

    /// Asks how good an answer to a question is. `truth` is a right answer, where the data has one.
    #[must_use]
    pub fn grade(&self, question: &Question, truth: Option<&str>, answer: &str) -> Question {
        let truth = truth.map_or_else(String::new, |truth| format!("\n\n[Right answer]\n{truth}"));
        asked(format!(
            "Grade an answer.\n\n[Question]\n{}{truth}\n\n[Answer]\n{answer}\n\n[What counts]\n{}\n\nGrade the answer from 1 (bad) to \
             {GRADE_MAX} (very good). Reply with this one digit and nothing else.",
            shown(question),
            self.rubric
        ))
    }

    /// The grade from 0 to 1; `None` where the judge gave none.
    #[must_use]
    pub fn read_grade(&self, reply: &Reply) -> Option<f64> {
        let answer = final_answer(reply).ok()?.replace(&format!("/{GRADE_MAX}"), "");
        // "The answer is 4" is about the graded response, so it is not the judge's conclusion.
        let place = self.grades.mentioned(&answer).ok()?;
        Some(place as f64 / (GRADE_MAX - 1) as f64)
    }

    /// Asks which of two answers is better. Ask again with the answers swapped, as judges prefer a place.
    #[must_use]
    pub fn compare(&self, question: &Question, truth: Option<&str>, first: &str, second: &str) -> Question {
        let truth = truth.map_or_else(String::new, |truth| format!("\n\n[Right answer]\n{truth}"));
        asked(format!(
            "Compare two answers.\n\n[Question]\n{}{truth}\n\n[Answer A]\n{first}\n\n[Answer B]\n{second}\n\n[What counts]\n{}\n\nWhich \
             answer is better? Reply with A, B or tie and nothing else.",
            shown(question),
            self.rubric
        ))
    }

    /// Which answer the judge prefers; `None` where it does not say.
    #[must_use]
    pub fn read_preference(&self, reply: &Reply) -> Option<Preference> {
        match self.sides.mentioned(final_answer(reply).ok()?).ok()? {
            0 => Some(Preference::First),
            1 => Some(Preference::Second),
            _ => Some(Preference::Tie),
        }
    }
}

/// A conversation as a text.
fn shown(question: &Question) -> String {
    let messages = question.messages.iter().map(|message| message.content.as_str());
    messages.collect::<Vec<_>>().join("\n\n")
}

fn asked(content: String) -> Question {
    request(vec![Message {
        role: Role::User,
        content,
    }])
}

/// A request to a judge, with the parameters that all judges get.
pub(crate) fn request(messages: Vec<Message>) -> Question {
    Question {
        messages,
        parameters: Parameters {
            max_tokens: Some(TOKENS_MAX),
            ..Parameters::default()
        },
        schema: None,
        wants_likely: false,
        repetition: 0,
        recorded: Default::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(text: &str) -> Reply {
        Reply {
            text: text.to_owned(),
            ..Reply::default()
        }
    }

    #[test]
    fn opinions_are_read() {
        let judge = Judge::new("gemma3:27b".into(), None);
        for (text, grade) in [
            ("5", Some(1.0)),
            ("**1**", Some(0.0)),
            ("Grade: 3/5", Some(0.5)),
            ("<think>1</think>4.", Some(0.75)),
            ("good", None),
        ] {
            assert_eq!(judge.read_grade(&reply(text)), grade, "{text}");
        }
        assert_eq!(judge.read_preference(&reply("B")), Some(Preference::Second));
        assert_eq!(judge.read_preference(&reply("Answer A")), Some(Preference::First));
        assert_eq!(
            judge.read_preference(&reply("It's a tie.")),
            Some(Preference::Tie)
        );
        assert_eq!(judge.read_preference(&reply("A and B")), None);
    }
}
