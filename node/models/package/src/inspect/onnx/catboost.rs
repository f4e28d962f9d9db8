//! CatBoost exports every model without classes as a regressor, and omits the link function. Its metadata names the loss.

use serde::Deserialize;

use super::schema::Model;

/// Losses whose raw output is not the target, by what it is instead.
const OUTPUTS: [(&str, &str); 3] = [
    (
        "a ranker's score",
        "PairLogit PairLogitPairwise YetiRank YetiRankPairwise LambdaMart StochasticFilter StochasticRank QueryRMSE QuerySoftMax \
         QueryCrossEntropy GroupQuantile",
    ),
    ("a survival model's log hazard ratio", "Cox"),
    ("the logarithm of the prediction", "SurvivalAft Poisson Tweedie"),
];

#[derive(Deserialize)]
struct Parameters {
    loss_function: Loss,
}

#[derive(Deserialize)]
struct Loss {
    r#type: String,
}

/// What the output of a CatBoost model is; `None` if it predicts the target, and for other models.
pub(super) fn unscored_output(model: &Model) -> Option<String> {
    let parameters = model.metadata.iter().find(|pair| pair.key == "params");
    let parameters = parameters.filter(|_| model.producer_name == "CatBoost")?;
    let parameters: Parameters = serde_json::from_str(&parameters.value).ok()?;
    let loss = parameters.loss_function.r#type;
    let (output, _) = OUTPUTS
        .iter()
        .find(|(_, losses)| losses.split(' ').any(|known| known == loss))?;
    Some(format!("{output} (loss {loss})"))
}

#[cfg(test)]
mod tests {
    use super::super::schema::Pair;
    use super::*;

    #[test]
    fn a_loss_whose_output_is_not_the_target_is_named() {
        let output = |loss: &str| {
            unscored_output(&Model {
                producer_name: "CatBoost".to_owned(),
                metadata: vec![Pair {
                    key: "params".to_owned(),
                    value: format!(r#"{{"loss_function":{{"params":{{}},"type":"{loss}"}}}}"#),
                }],
                ..Model::default()
            })
        };
        assert_eq!(output("YetiRank").unwrap(), "a ranker's score (loss YetiRank)");
        assert!(output("Cox").unwrap().contains("hazard") && output("QueryCrossEntropy").is_some());
        assert_eq!((output("RMSE"), output("Quantile")), (None, None));
    }
}
