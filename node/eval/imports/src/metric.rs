//! Which of a file's metrics is compared.

use std::path::Path;

use crate::error::{ScoresError, list};
use crate::json::Mark;

/// Names of metrics that say whether an answer is right, which verdicts are about first of all.
const RIGHT: [&str; 9] = [
    "acc",
    "accuracy",
    "exact_match",
    "em",
    "correct",
    "is_correct",
    "pass@1",
    "match",
    "includes",
];

/// Words in names of metrics that are better the lower they are.
const LOWER_IS_BETTER: [&str; 24] = [
    "perplexity",
    "ppl",
    "loss",
    "nll",
    "bits",
    "error",
    "errors",
    "wer",
    "cer",
    "ter",
    "mse",
    "rmse",
    "mae",
    "brier",
    "ece",
    "latency",
    "duration",
    "seconds",
    "cost",
    "price",
    "toxicity",
    "distance",
    "hallucination",
    "refusals",
];

/// Whether it tells right answers from wrong ones, as far as its name tells. Filters may follow a metric's name.
pub(crate) fn says_right(metric: &str) -> bool {
    metric
        .split([':', ','])
        .any(|part| RIGHT.contains(&part.to_lowercase().as_str()))
}

/// The name that a metric has everywhere here, for those that count right answers; others keep their own.
pub(crate) fn common(metric: &str) -> &str {
    match &*metric.to_lowercase() {
        "accuracy" | "acc" | "correct" | "is_correct" | "match" | "includes" | "pass" => "accuracy",
        _ => metric,
    }
}

/// Whether less of it is better, as far as its name tells.
pub(crate) fn lower_is_better(metric: &str) -> bool {
    metric
        .split(|c: char| !c.is_alphanumeric())
        .any(|word| LOWER_IS_BETTER.contains(&word.to_lowercase().as_str()))
}

/// What is read from a file.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Wanted<'o> {
    pub(crate) metric: Option<&'o str>,
    /// Whether scores are taken as stated. They are not compared, so lower-is-better metrics are accepted.
    pub(crate) is_raw: bool,
    /// The field with a record's id, for raw scores.
    pub(crate) id: Option<&'o str>,
}

impl<'o> From<Option<&'o str>> for Wanted<'o> {
    fn from(metric: Option<&'o str>) -> Self {
        Self {
            metric,
            ..Self::default()
        }
    }
}

/// The metric that is read from a file, once a record with scores was seen.
#[derive(Debug)]
pub(crate) struct Choice<'o> {
    asked: Option<&'o str>,
    is_raw: bool,
    pub(crate) chosen: Option<String>,
    /// All that were seen when it was chosen.
    pub(crate) known: Vec<String>,
}

impl<'o> Choice<'o> {
    pub(crate) fn new(wanted: Wanted<'o>) -> Self {
        Self {
            asked: wanted.metric,
            is_raw: wanted.is_raw,
            chosen: None,
            known: Vec::new(),
        }
    }

    /// The chosen metric; the first call chooses from `metrics`, which are in the order of the tool. Nothing where there are
    /// none yet. For raw scores it is called with the metrics of each record, and all records must lead to the same choice.
    ///
    /// # Errors
    /// Where the metric asked for is not there, or all are better the lower they are.
    pub(crate) fn of<'n>(
        &mut self,
        path: &Path,
        metrics: impl Iterator<Item = &'n str>,
    ) -> Result<Option<&str>, ScoresError> {
        if let (true, None, Some(chosen)) = (self.is_raw, self.asked, &self.chosen) {
            let own = Self {
                chosen: None,
                known: metrics.map(str::to_owned).collect(),
                ..*self
            };
            if !own.known.is_empty() && own.choose(path)? != *chosen {
                let problem = format!(
                    "some records are scored by `{chosen}`, others by `{}`",
                    own.choose(path)?
                );
                return Err(ScoresError::ambiguous(path, problem, "select one with --metric"));
            }
        } else if self.chosen.is_none() {
            self.known = metrics.map(str::to_owned).collect();
            if self.known.is_empty() {
                return Ok(None);
            }
            self.chosen = Some(self.choose(path)?);
        }
        Ok(self.chosen.as_deref())
    }

    /// Chooses among `all` metrics of a file. For raw scores without `--metric`, each of its `records` chooses among its own.
    pub(crate) fn of_file<'n>(
        &mut self,
        path: &Path,
        all: impl Iterator<Item = &'n str>,
        records: impl Iterator<Item = impl Iterator<Item = &'n str>>,
    ) -> Result<Option<&str>, ScoresError> {
        if !self.is_raw || self.asked.is_some() {
            return self.of(path, all);
        }
        for metrics in records {
            self.of(path, metrics)?;
        }
        Ok(self.chosen.as_deref())
    }

    fn choose(&self, path: &Path) -> Result<String, ScoresError> {
        let good = || self.known.iter().filter(|name| !lower_is_better(name));
        let chosen = match self.asked {
            Some(asked) => {
                let found = self.known.iter().find(|name| *name == asked);
                Some(found.ok_or_else(|| self.unknown(path, asked))?)
            }
            None => good().find(|name| says_right(name)).or_else(|| good().next()),
        };
        match chosen.or(self.known.first().filter(|_| self.is_raw)) {
            Some(chosen) if self.is_raw || !lower_is_better(chosen) => Ok(chosen.clone()),
            chosen => Err(ScoresError::LowerIsBetter {
                path: path.to_owned(),
                metric: chosen.or(self.known.first()).cloned().unwrap_or_default(),
                others: self.usable(),
            }),
        }
    }

    /// The known metrics that can be chosen: unless scores are raw, those that are better the higher they are.
    pub(crate) fn usable(&self) -> Vec<String> {
        self.known
            .iter()
            .filter(|name| self.is_raw || !lower_is_better(name))
            .cloned()
            .collect()
    }

    fn unknown(&self, path: &Path, asked: &str) -> ScoresError {
        ScoresError::UnknownMetric {
            path: path.to_owned(),
            asked: asked.to_owned(),
            known: self.known.clone(),
        }
    }

    /// Tells what was chosen where there was a choice and nobody made it.
    pub(crate) fn note(&self) -> Option<String> {
        let chosen = self.chosen.as_ref().filter(|_| self.asked.is_none())?;
        let others: Vec<String> = self
            .known
            .iter()
            .filter(|name| *name != chosen)
            .cloned()
            .collect();
        (!others.is_empty()).then(|| {
            format!(
                "Models are compared by `{chosen}`. Use `--metric` to select another metric: {}.",
                list(&others)
            )
        })
    }
}

impl Mark<'_> {
    /// The score, or nothing where it is none: a word as Inspect writes it, and the mean of several.
    #[expect(clippy::cast_precision_loss, reason = "a score has few parts")]
    pub(crate) fn score(&self) -> Option<f64> {
        match self {
            Mark::Number(number) => number.is_finite().then_some(*number),
            Mark::Word(word) => match &*word.to_lowercase() {
                "c" | "correct" | "true" | "yes" | "pass" => Some(1.0),
                "p" | "partial" => Some(0.5),
                "i" | "n" | "incorrect" | "false" | "no" | "fail" => Some(0.0),
                number => number.parse().ok().filter(|number: &f64| number.is_finite()),
            },
            Mark::Several(parts) => {
                let sum: Option<f64> = parts.iter().map(Mark::score).sum();
                sum.filter(|_| !parts.is_empty())
                    .map(|sum| sum / parts.len() as f64)
            }
            Mark::Parts(_) | Mark::Nothing => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(asked: Option<&str>, metrics: &[&str]) -> Result<String, String> {
        let mut choice = Choice::new(asked.into());
        choice
            .of(Path::new("a.jsonl"), metrics.iter().copied())
            .map(|chosen| chosen.unwrap().to_owned())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn what_says_right_or_wrong_is_taken_first() {
        assert_eq!(choose(None, &["acc_norm", "acc"]).unwrap(), "acc");
        assert_eq!(choose(None, &["word_perplexity", "f1", "rouge"]).unwrap(), "f1");
        assert_eq!(choose(Some("rouge"), &["acc", "rouge"]).unwrap(), "rouge");
    }

    #[test]
    fn metrics_that_cannot_be_compared_are_refused_with_those_that_can() {
        let unknown = choose(Some("bleu"), &["acc", "f1"]).unwrap_err();
        assert_eq!(
            unknown,
            "a.jsonl has no metric `bleu`. Available metrics: `acc`, `f1`"
        );
        let lower = choose(Some("wer"), &["wer", "f1"]).unwrap_err();
        assert!(
            lower.contains("lower-is-better") && lower.ends_with("Choose another: `f1`"),
            "{lower}"
        );
        assert!(choose(None, &["byte_perplexity", "bits_per_byte"]).is_err());
    }
}
