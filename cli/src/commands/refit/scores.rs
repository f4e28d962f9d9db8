//! The scores of `refit`, as JSON and as text.

use fieldmark_fl::paired::Estimate;
use fieldmark_node::training::metric::Metric;
use fieldmark_node::training::refit::{Compared, Outcome, Scores};
use serde_json::{Value, json};

use crate::text;

pub(in crate::commands) fn scores_json(models: &Scores) -> Value {
    by_model(models, models.scores.iter().copied().map(Some))
}

/// The further metrics, by their names.
pub(super) fn others_json(models: &Scores) -> Value {
    let others = models.others.iter();
    let entries =
        others.map(|(metric, scores)| (metric.key().to_owned(), by_model(models, scores.iter().copied())));
    Value::Object(entries.collect())
}

fn by_model(models: &Scores, scores: impl Iterator<Item = Option<Estimate>>) -> Value {
    let names = models.models.iter().map(|(name, _)| (*name).to_owned());
    let estimate =
        |Estimate { value, low, high }: Estimate| json!({ "value": value, "low": low, "high": high });
    let scores = scores.map(|score| score.map_or(Value::Null, estimate));
    Value::Object(names.zip(scores).collect())
}

pub(in crate::commands) fn differences_json(models: &Scores) -> Vec<Value> {
    let entry = |pair: &Compared| {
        let Estimate { value, low, high } = difference(models, pair);
        json!({
            "first": pair.models[0], "second": pair.models[1], "value": value, "low": low, "high": high,
            "significant": pair.is_significant,
        })
    };
    models.differences.iter().map(entry).collect()
}

pub(in crate::commands) fn tables(models: &Scores) -> String {
    let metric = models.metric;
    let mut scores = Vec::new();
    for (at, ((name, about), score)) in models.models.iter().zip(&models.scores).enumerate() {
        let (low, high) = (metric.number(score.low), metric.number(score.high));
        let mut row = vec![
            (*name).to_owned(),
            format!("{} [{low}, {high}]", metric.text(score.value)),
        ];
        row.extend(models.others.iter().map(|(metric, scores)| {
            let score = scores.get(at).copied().flatten();
            score.map_or_else(|| "-".to_owned(), |score| metric.text(score.value))
        }));
        row.push(text::plain(about));
        scores.push(row);
    }
    let label = text::plain(&models.label);
    let mut header = vec!["model", label.as_str()];
    header.extend(models.others.iter().map(|(metric, _)| metric.name()));
    header.push("description");
    let difference = |pair: &Compared| {
        let verdict = match models.too_few {
            Some(cause) => cause,
            None if pair.is_gain() => "significantly better",
            None if pair.is_loss() => "significantly worse",
            None => "no significant difference",
        };
        vec![
            pair.models.join(" − "),
            difference_text(models, pair),
            verdict.to_owned(),
        ]
    };
    let differences: Vec<Vec<String>> = models.differences.iter().map(difference).collect();
    format!(
        "{}\n\n{}\n\nBrackets are 95% confidence intervals. Significance is corrected for the number of comparisons.",
        text::table(&header, &scores),
        text::table(&["comparison", "paired difference", "result"], &differences)
    )
}

/// Whether the company gained from the campaign.
pub(in crate::commands) fn conclusion(outcome: &Outcome) -> &'static str {
    match outcome
        .scores
        .differences
        .first()
        .filter(|pair| pair.is_significant)
    {
        _ if outcome.ignores_joint => {
            "Cross-validation on your records does not show a clear gain from the joint model, so the refitted model is the one trained alone."
        }
        Some(pair) if pair.gain.value > 0.0 => {
            "You gained from the campaign: the refitted model is significantly better than training alone."
        }
        Some(_) => {
            "You did not gain from the campaign: the refitted model is significantly worse than training alone."
        }
        None if outcome.scores.too_few.is_some() => {
            "The scored records are too few to compare the refitted model with training alone."
        }
        None => {
            "On your records, there is no significant difference between the refitted model and training alone."
        }
    }
}

/// The first score minus the second, in the metric's unit.
fn difference(models: &Scores, pair: &Compared) -> Estimate {
    let Estimate { value, low, high } = pair.gain;
    let [value, one, other] = [value, low, high].map(|gain| models.metric.gain(gain));
    Estimate {
        value,
        low: one.min(other),
        high: one.max(other),
    }
}

/// `+1.2 points [-0.3, +2.6]`
fn difference_text(models: &Scores, pair: &Compared) -> String {
    let Estimate { value, low, high } = difference(models, pair);
    let signed = |number: f64| {
        let sign = if number < 0.0 { "" } else { "+" };
        format!("{sign}{}", models.metric.number(number + 0.0))
    };
    let unit = if models.metric == Metric::Accuracy {
        " points"
    } else {
        ""
    };
    format!("{}{unit} [{}, {}]", signed(value), signed(low), signed(high))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(models: [&'static str; 2], value: f64, margin: f64) -> Compared {
        Compared {
            models,
            gain: Estimate {
                value,
                low: value - margin,
                high: value + margin,
            },
            is_significant: value.abs() > margin,
        }
    }

    #[test]
    fn a_larger_error_is_a_positive_difference_and_a_loss() {
        let mut outcome = Outcome::default();
        outcome
            .scores
            .differences
            .push(pair(["refitted", "alone"], -0.25, 0.125));
        assert!(tables(&outcome.scores).contains("-25.0 points [-37.5, -12.5]"));
        outcome.scores.metric = Metric::MeanAbsoluteError;
        let expected = json!({ "first": "refitted", "second": "alone", "value": 0.25, "low": 0.125, "high": 0.375, "significant": true });
        assert_eq!(differences_json(&outcome.scores), [expected]);
        assert!(conclusion(&outcome).starts_with("You did not gain"));
        outcome.ignores_joint = true;
        assert!(conclusion(&outcome).ends_with("the one trained alone."));
    }
}
