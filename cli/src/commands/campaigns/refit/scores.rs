//! The scores of `refit`, as JSON and as text.

use fieldmark_fl::paired::{Difference, Estimate};
use fieldmark_node::training::metric::Metric;
use fieldmark_node::training::refit::{PAIRS, Scores};
use serde_json::{Value, json};

use crate::text;

/// The heads in their order, each with what it is.
const HEADS: [(&str, &str); 4] = [
    ("base", "before the campaign"),
    ("alone", "trained on your records only"),
    ("joint", "the campaign's result"),
    ("refitted", "the result, refitted on your records"),
];

pub(super) fn scores_json(heads: &Scores) -> Value {
    let entry = |((name, _), score): (&(&str, &str), &Estimate)| {
        let score = json!({ "value": score.value, "low": score.low, "high": score.high });
        ((*name).to_owned(), score)
    };
    Value::Object(HEADS.iter().zip(&heads.scores).map(entry).collect())
}

pub(super) fn differences_json(heads: &Scores) -> Vec<Value> {
    let entry = |((first, second), gain): ((usize, usize), &Difference)| {
        let Estimate { value, low, high } = difference(heads, gain);
        json!({
            "first": name(first), "second": name(second), "value": value, "low": low, "high": high,
            "significant": !gain.is_open(),
        })
    };
    PAIRS.into_iter().zip(&heads.gains).map(entry).collect()
}

pub(super) fn tables(heads: &Scores) -> String {
    let metric = heads.metric;
    let score = |((name, about), score): (&(&str, &str), &Estimate)| {
        let (low, high) = (metric.number(score.low), metric.number(score.high));
        let score = format!("{} [{low}, {high}]", metric.text(score.value));
        vec![(*name).to_owned(), score, (*about).to_owned()]
    };
    let scores: Vec<Vec<String>> = HEADS.iter().zip(&heads.scores).map(score).collect();
    let difference = |((first, second), gain): ((usize, usize), &Difference)| {
        let verdict = match gain.estimate.value > 0.0 {
            _ if gain.is_open() => "no significant difference",
            true => "significantly better",
            false => "significantly worse",
        };
        let pair = format!("{} − {}", name(first), name(second));
        vec![pair, difference_text(heads, gain), verdict.to_owned()]
    };
    let differences: Vec<Vec<String>> = PAIRS.into_iter().zip(&heads.gains).map(difference).collect();
    format!(
        "{}\n\n{}\n\nBrackets are 95% confidence intervals.",
        text::table(&["model", &heads.label, "description"], &scores),
        text::table(&["comparison", "paired difference", "result"], &differences)
    )
}

/// Whether the company gained from the campaign.
pub(super) fn conclusion(heads: &Scores) -> &'static str {
    match heads.gains.first().filter(|gain| !gain.is_open()) {
        _ if heads.ignores_joint => {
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
fn difference(heads: &Scores, gain: &Difference) -> Estimate {
    let Estimate { value, low, high } = gain.estimate;
    let [value, one, other] = [value, low, high].map(|gain| heads.metric.gain(gain));
    Estimate {
        value,
        low: one.min(other),
        high: one.max(other),
    }
}

/// `+1.2 points [-0.3, +2.6]`
fn difference_text(heads: &Scores, gain: &Difference) -> String {
    let Estimate { value, low, high } = difference(heads, gain);
    let signed = |number: f64| {
        let sign = if number < 0.0 { "" } else { "+" };
        format!("{sign}{}", heads.metric.number(number + 0.0))
    };
    let unit = if heads.metric == Metric::Accuracy {
        " points"
    } else {
        ""
    };
    format!("{}{unit} [{}, {}]", signed(value), signed(low), signed(high))
}

fn name(head: usize) -> &'static str {
    HEADS.get(head).map_or("", |head| head.0)
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::head::{Comparison, Example, Label, Linear, Objective};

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
        let json = scores_json(&scores);
        let values = HEADS.map(|(name, _)| json[name]["value"].as_f64().unwrap());
        assert_eq!(values, [0.0, 0.75, 0.75, 1.0]);
        let differences = differences_json(&scores);
        assert_eq!(differences[0]["first"], "refitted");
        assert_eq!(differences[0]["value"], 0.25);
        assert_eq!(differences[1]["significant"], false);
        assert!(conclusion(&scores).starts_with("You gained"));
        // Wilson's interval of 30 in 40.
        let tables = tables(&scores);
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
        let json = scores_json(&scores);
        let values = HEADS.map(|(name, _)| json[name]["value"].as_f64().unwrap());
        assert_eq!(values, [10.0, 1.0, 5.0, 4.0]);
        let differences = differences_json(&scores);
        let of = |pair: usize| ["low", "value", "high"].map(|key| differences[pair][key].as_f64().unwrap());
        assert!(of(0).is_sorted() && of(2).is_sorted());
        assert_eq!((of(0)[1], of(2)[1]), (3.0, -5.0));
        assert!(conclusion(&scores).starts_with("You did not gain"));
        assert!(Scores::new(objective, &heads, &[]).is_err());

        let refitted = heads.alone.clone();
        let scores = Scores::new(objective, &Comparison { refitted, ..heads }, &held_out).unwrap();
        assert!(conclusion(&scores).ends_with("the one trained alone."));
    }
}
