//! The four heads of `refit` on the held-out records: scores and paired differences with 95% confidence intervals.

use anyhow::Context as _;
use fieldmark_fl::head::{Comparison, Example, Label, Linear, Objective, Scoring};
use fieldmark_fl::paired::{Answers, Difference, Estimate};
use fieldmark_fl::registry::Tally;
use serde_json::{Value, json};

use crate::commands::campaigns::metric::Metric;
use crate::text;

/// The heads in their order, each with what it is.
const HEADS: [(&str, &str); 4] = [
    ("base", "before the campaign"),
    ("alone", "trained on your records only"),
    ("joint", "the campaign's result"),
    ("refitted", "the result, refitted on your records"),
];
/// The compared heads, by index. The first pair decides the conclusion.
const PAIRS: [(usize, usize); 3] = [(3, 1), (2, 1), (2, 0)];

/// Whether a view has features; those of a failure are zero.
pub(super) fn is_usable(view: &[f32]) -> bool {
    view.iter().any(|value| *value != 0.0)
}

pub(super) struct Scores {
    pub(super) metric: Metric,
    label: String,
    /// In the order of [`HEADS`].
    scores: Vec<Estimate>,
    /// In the order of [`PAIRS`]; positive if the first head is better.
    gains: Vec<Difference>,
    /// Whether the refitted head is the one trained alone.
    ignores_joint: bool,
}

impl Scores {
    /// Scores the heads on the views that have features and a label.
    pub(super) fn new(
        objective: Objective,
        heads: &Comparison,
        held_out: &[Example],
    ) -> anyhow::Result<Self> {
        let metric = Metric::of(None, objective != Objective::Classes);
        let ignores_joint = heads.refitted == heads.alone;
        let heads = [&heads.base, &heads.alone, &heads.joint, &heads.refitted];
        // `Answers` has no interval for a mean absolute error, but it has one for the difference from a model without errors.
        let perfect = heads.len();
        let mut answers = match metric {
            Metric::Accuracy => Answers::of_classes(heads.len()),
            _ => Answers::of_numbers(heads.len() + 1),
        };
        for example in held_out {
            answers.begin_record();
            for view in example.views.iter().filter(|view| is_usable(view)) {
                match example.label {
                    Some(Label::Class(class)) => {
                        answers.class(0, heads.map(|head| predicted_class(head, view) == Some(class)));
                    }
                    Some(Label::Value(target)) => {
                        let errors = heads.map(|head| predicted_value(head, view) - target);
                        answers.number(target, errors.into_iter().chain([0.0]));
                    }
                    None => {}
                }
            }
        }
        let score = |head: usize| match metric {
            Metric::Accuracy => answers.score(head),
            _ => answers.difference(perfect, head).map(|error| Estimate {
                low: error.estimate.low.max(0.0),
                ..error.estimate
            }),
        };
        let scores: Option<Vec<Estimate>> = (0..heads.len()).map(score).collect();
        let gains = PAIRS.map(|(first, second)| answers.difference(first, second));
        let gains: Option<Vec<Difference>> = gains.into_iter().collect();
        let (scores, gains) = scores.zip(gains).context("no held-out record can be scored")?;
        Ok(Self {
            metric,
            label: metric.name().to_owned(),
            scores,
            gains,
            ignores_joint,
        })
    }

    /// The same by the metric that the campaign states, which has this label.
    pub(super) fn stated(
        (scoring, label): (Scoring, String),
        heads: &Comparison,
        held_out: &[Example],
    ) -> anyhow::Result<Self> {
        let all = [&heads.base, &heads.alone, &heads.joint, &heads.refitted];
        let mut tally = Tally::new(scoring.setting, [scoring.metric], all.len());
        for example in held_out {
            let Some(target) = example.label else { continue };
            tally.begin_record();
            for view in example.views.iter().filter(|view| is_usable(view)) {
                tally.add(&all.map(|head| scoring.observe(&head.apply(view), target)));
            }
        }
        let compared = tally.compare(scoring.metric);
        let scores: Option<Vec<Estimate>> = (0..all.len()).map(|head| compared.estimate(head)).collect();
        let gains: Option<Vec<Difference>> = PAIRS
            .iter()
            .map(|(first, second)| compared.difference(*first, *second))
            .collect();
        let (scores, gains) = scores.zip(gains).with_context(|| {
            format!(
                "{label} is undefined on the held-out records, whose labels are all alike; add more records"
            )
        })?;
        Ok(Self {
            metric: Metric::Stated(scoring.metric),
            label,
            scores,
            gains,
            ignores_joint: heads.refitted == heads.alone,
        })
    }

    pub(super) fn scores_json(&self) -> Value {
        let entry = |((name, _), score): (&(&str, &str), &Estimate)| {
            let score = json!({ "value": score.value, "low": score.low, "high": score.high });
            ((*name).to_owned(), score)
        };
        Value::Object(HEADS.iter().zip(&self.scores).map(entry).collect())
    }

    pub(super) fn differences_json(&self) -> Vec<Value> {
        let entry = |((first, second), gain): ((usize, usize), &Difference)| {
            let Estimate { value, low, high } = self.difference(gain);
            json!({
                "first": name(first), "second": name(second), "value": value, "low": low, "high": high,
                "significant": !gain.is_open(),
            })
        };
        PAIRS.into_iter().zip(&self.gains).map(entry).collect()
    }

    pub(super) fn tables(&self) -> String {
        let metric = self.metric;
        let score = |((name, about), score): (&(&str, &str), &Estimate)| {
            let (low, high) = (metric.number(score.low), metric.number(score.high));
            let score = format!("{} [{low}, {high}]", metric.text(score.value));
            vec![(*name).to_owned(), score, (*about).to_owned()]
        };
        let scores: Vec<Vec<String>> = HEADS.iter().zip(&self.scores).map(score).collect();
        let difference = |((first, second), gain): ((usize, usize), &Difference)| {
            let verdict = match gain.estimate.value > 0.0 {
                _ if gain.is_open() => "no significant difference",
                true => "significantly better",
                false => "significantly worse",
            };
            let pair = format!("{} − {}", name(first), name(second));
            vec![pair, self.difference_text(gain), verdict.to_owned()]
        };
        let differences: Vec<Vec<String>> = PAIRS.into_iter().zip(&self.gains).map(difference).collect();
        format!(
            "{}\n\n{}\n\nBrackets are 95% confidence intervals.",
            text::table(&["model", &self.label, "description"], &scores),
            text::table(&["comparison", "paired difference", "result"], &differences)
        )
    }

    /// Whether the company gained from the campaign.
    pub(super) fn conclusion(&self) -> &'static str {
        match self.gains.first().filter(|gain| !gain.is_open()) {
            _ if self.ignores_joint => {
                "Cross-validation on your records shows no gain from the joint model, so the refitted model is the one trained alone."
            }
            Some(gain) if gain.estimate.value > 0.0 => {
                "You gained from the campaign: the refitted model is significantly better than training alone."
            }
            Some(_) => {
                "You did not gain from the campaign: the refitted model is significantly worse than training alone."
            }
            None => {
                "On your records, there is no significant difference between the refitted model and training alone."
            }
        }
    }

    /// The first score minus the second, in the metric's unit.
    fn difference(&self, gain: &Difference) -> Estimate {
        let Estimate { value, low, high } = gain.estimate;
        let [value, one, other] = [value, low, high].map(|gain| self.metric.gain(gain));
        Estimate {
            value,
            low: one.min(other),
            high: one.max(other),
        }
    }

    /// `+1.2 points [-0.3, +2.6]`
    fn difference_text(&self, gain: &Difference) -> String {
        let Estimate { value, low, high } = self.difference(gain);
        let signed = |number: f64| {
            let sign = if number < 0.0 { "" } else { "+" };
            format!("{sign}{}", self.metric.number(number + 0.0))
        };
        let unit = if self.metric == Metric::Accuracy {
            " points"
        } else {
            ""
        };
        format!("{}{unit} [{}, {}]", signed(value), signed(low), signed(high))
    }
}

fn name(head: usize) -> &'static str {
    HEADS.get(head).map_or("", |head| head.0)
}

/// The first class with the highest logit.
fn predicted_class(head: &Linear, features: &[f32]) -> Option<usize> {
    let logits = head.apply(features).into_iter().enumerate();
    let best = logits.reduce(|best, next| if next.1 > best.1 { next } else { best });
    best.map(|(class, _)| class)
}

fn predicted_value(head: &Linear, features: &[f32]) -> f64 {
    head.apply(features).first().copied().map_or(0.0, f64::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example(feature: f32, label: Label) -> Example {
        Example {
            views: vec![vec![feature]],
            label: Some(label),
        }
    }

    #[test]
    fn accuracies_have_intervals_and_paired_differences() {
        let head = |weight: f32| Linear::new(vec![-weight, weight], vec![0.0; 2]).unwrap();
        let heads = Comparison {
            base: head(-1.0),
            alone: head(0.0),
            joint: head(0.0),
            refitted: head(1.0),
        };
        let mut held_out = vec![example(-1.0, Label::Class(0)); 30];
        held_out.extend(vec![example(1.0, Label::Class(1)); 10]);
        held_out.push(example(0.0, Label::Class(1)));
        let scores = Scores::new(Objective::Classes, &heads, &held_out).unwrap();
        let json = scores.scores_json();
        let values = HEADS.map(|(name, _)| json[name]["value"].as_f64().unwrap());
        assert_eq!(values, [0.0, 0.75, 0.75, 1.0]);
        let differences = scores.differences_json();
        assert_eq!(differences[0]["first"], "refitted");
        assert_eq!(differences[0]["value"], 0.25);
        assert_eq!(differences[1]["significant"], false);
        assert!(scores.conclusion().starts_with("You gained"));
        // Wilson's interval of 30 in 40.
        let tables = scores.tables();
        assert!(
            tables.contains("75.0% [59.8, 85.8]") && tables.contains("+25.0 points [+"),
            "{tables}"
        );
    }

    #[test]
    fn a_larger_error_is_a_positive_difference_and_a_loss() {
        let head = |bias: f32| Linear::new(vec![0.0], vec![bias]).unwrap();
        let heads = Comparison {
            base: head(0.0),
            alone: head(10.0),
            joint: head(5.0),
            refitted: head(14.0),
        };
        let targets = [9.0, 11.0].repeat(10).into_iter();
        let held_out: Vec<Example> = targets.map(|target| example(1.0, Label::Value(target))).collect();
        let objective = Objective::Value { low: 0.0, high: 20.0 };
        let scores = Scores::new(objective, &heads, &held_out).unwrap();
        let json = scores.scores_json();
        let values = HEADS.map(|(name, _)| json[name]["value"].as_f64().unwrap());
        assert_eq!(values, [10.0, 1.0, 5.0, 4.0]);
        let differences = scores.differences_json();
        let of = |pair: usize| ["low", "value", "high"].map(|key| differences[pair][key].as_f64().unwrap());
        assert!(of(0).is_sorted() && of(2).is_sorted());
        assert_eq!((of(0)[1], of(2)[1]), (3.0, -5.0));
        assert!(scores.conclusion().starts_with("You did not gain"));
        assert!(Scores::new(objective, &heads, &[]).is_err());

        let refitted = heads.alone.clone();
        let scores = Scores::new(objective, &Comparison { refitted, ..heads }, &held_out).unwrap();
        assert!(scores.conclusion().ends_with("the one trained alone."));
    }
}
