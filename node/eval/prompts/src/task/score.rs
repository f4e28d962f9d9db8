//! What an answer is worth.

use fieldmark_scorers::{ACCURACY, Scorer};
use serde_json::Value;

use super::definition::{Metric, Read};
use super::{Scored, Task, lm_eval::filters::is_invalid};
use crate::answer::{Unread, final_answer};
use crate::{Record, Reply, choices, json};

impl Task {
    /// What an answer is worth. Any text has a score. With the metric `judge` it is 0 until the judge's grade takes its place.
    #[must_use]
    pub fn score(&self, record: &Record, reply: &Reply) -> Scored {
        if self.definition.metric == Metric::Checks {
            return self.score_ungraded(record, reply);
        }
        let scored = self.read_answer(record, reply).and_then(|read| {
            let score = self.compare(record, &read).clamp(0.0, 1.0);
            // lm-eval scores the placeholder of a filter like any other prediction.
            let is_unparsed = self.lm_eval.is_some() && score == 0.0 && is_invalid(&read);
            if is_unparsed {
                Err(Unread::NoMatch)
            } else {
                Ok((score, read))
            }
        });
        match scored {
            Ok((score, read)) => Scored {
                score,
                read: Some(read),
                unread: None,
            },
            Err(unread) => Scored {
                score: 0.0,
                read: None,
                unread: Some(unread),
            },
        }
    }

    /// Other scores of the same answer that go with the metric: token F1 beside exact match, and ROUGE-L beside chrF.
    #[must_use]
    pub fn other_scores(&self, record: &Record, scored: &Scored) -> Vec<(Metric, f64)> {
        let companion = match self.definition.metric {
            Metric::Text(scorer) => scorer.companion.and_then(Scorer::named),
            _ => None,
        };
        let read = scored.read.as_deref().unwrap_or_default();
        let score =
            |scorer: &'static Scorer| (Metric::Text(scorer), scorer.best(&self.references(record), read));
        companion.map(score).into_iter().collect()
    }

    fn read_answer(&self, record: &Record, reply: &Reply) -> Result<String, Unread> {
        let label = |place: usize| self.labels.names().get(place).cloned().ok_or(Unread::NamesNone);
        if self.definition.read == Read::Likeliest {
            return self.labels.likeliest(reply).and_then(label);
        }
        let filtered = self
            .lm_eval
            .as_ref()
            .map(|rules| self.filtered(rules, record, reply));
        let selected = self.chat(record).map(|chat| chat.answer(&reply.text));
        let filtered = filtered
            .transpose()?
            .or(selected.filter(|answer| !answer.is_empty()));
        let mut answer = filtered.as_deref().map_or_else(|| final_answer(reply), Ok)?;
        if self.pattern.is_some() {
            answer = self.found(answer).ok_or(Unread::NoMatch)?;
        }
        if self.is_multiple_choice() {
            return choices::picked(&self.choices_of(record), answer).map(choices::letter);
        }
        match self.definition.metric {
            Metric::Accuracy => self.labels.named(answer).and_then(label),
            Metric::Json => json::found(answer)
                .map(|value| value.to_string())
                .ok_or(Unread::NoJson),
            _ => Ok(answer.to_owned()),
        }
    }

    /// The last place that the pattern finds.
    pub(super) fn found<'a>(&self, text: &'a str) -> Option<&'a str> {
        let found = self.pattern.as_ref()?.captures_iter(text).last()?;
        let group = found.iter().skip(1).flatten().find(|group| !group.is_empty());
        group.or(found.get(0)).map(|found| found.as_str().trim())
    }

    fn compare(&self, record: &Record, read: &str) -> f64 {
        match self.definition.metric {
            Metric::Accuracy if self.lm_eval.is_some() => ACCURACY.best(&self.references(record), read),
            Metric::Accuracy => ACCURACY.best(self.truth(record).as_slice(), read),
            Metric::Json => self.compare_json(record, read),
            Metric::Equal => {
                let prediction = self.without_ignored(read);
                let is_equal = |reference: &String| self.without_ignored(reference) == prediction;
                f64::from(self.references(record).iter().any(is_equal))
            }
            Metric::Text(scorer) => scorer.best(&self.references(record), read),
            Metric::Checks | Metric::Judge => 0.0,
        }
    }

    /// As Hugging Face's `exact_match` does it, in its order.
    fn without_ignored(&self, text: &str) -> String {
        let ignore = &self.definition.ignore;
        let mut text = self.ignored.iter().fold(text.to_owned(), |text, pattern| {
            pattern.replace_all(&text, "").into_owned()
        });
        if let Some(rules) = &self.lm_eval {
            text = rules
                .ignored
                .iter()
                .fold(text.trim().to_owned(), |text, pattern| {
                    pattern.substitute(&text, "", 0).unwrap_or(text)
                });
        }
        if ignore.case {
            text = text.to_lowercase();
        }
        text.retain(|character| {
            !(ignore.punctuation && character.is_ascii_punctuation()
                || ignore.numbers && character.is_ascii_digit())
        });
        // lm-eval keeps the whitespace that removing something exposes.
        if self.lm_eval.is_some() {
            text
        } else {
            text.trim().to_owned()
        }
    }

    fn compare_json(&self, record: &Record, read: &str) -> f64 {
        let answer: Value = serde_json::from_str(read).unwrap_or_default();
        if self
            .schema
            .as_ref()
            .is_some_and(|(_, schema)| !schema.is_valid(&answer))
        {
            return 0.0;
        }
        let Some(expected) = self
            .definition
            .answer
            .as_ref()
            .and_then(|column| record.fields.get(column))
        else {
            return 1.0;
        };
        let parsed = expected.as_str().and_then(|text| serde_json::from_str(text).ok());
        json::equal_fields(&answer, parsed.as_ref().unwrap_or(expected))
    }
}
