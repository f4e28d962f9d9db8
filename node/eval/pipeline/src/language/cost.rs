//! What answers cost, where the user says the prices.

use std::collections::BTreeMap;

use fieldmark_prompts::Question;

use fieldmark_results::CommandError;

use super::models::Asked;
use crate::host::Host;

/// Letters of a token in most languages that are written with letters.
const TOKEN_LETTERS: usize = 4;

/// By model: the prices of a million tokens, of questions and of answers.
pub(super) struct Prices(BTreeMap<String, [f64; 2]>);

impl Prices {
    /// Reads `0.15/0.6`, for all models, and `gpt-4o-mini=0.15/0.6`.
    pub(super) fn parse(stated: &[String], models: &[String]) -> Result<Self, CommandError> {
        let mut prices = BTreeMap::new();
        for text in stated {
            let (model, both) = text
                .rsplit_once('=')
                .map_or((None, text.as_str()), |(model, both)| (Some(model), both));
            let price = |text: &str| {
                text.trim()
                    .parse()
                    .ok()
                    .filter(|price: &f64| price.is_finite() && *price >= 0.0)
            };
            let both = both
                .split_once('/')
                .and_then(|(asked, answered)| Some([price(asked)?, price(answered)?]));
            let wrong = || {
                CommandError::usage(format!(
                    "invalid --price '{text}': expected INPUT/OUTPUT prices per million tokens, such as 0.15/0.6"
                ))
            };
            let both = both.ok_or_else(wrong)?;
            match model {
                Some(model) if !models.iter().any(|known| known == model) => {
                    return Err(CommandError::usage(format!(
                        "invalid --price '{text}': '{model}' is not one of the models being evaluated"
                    )));
                }
                Some(model) => drop(prices.insert(model.to_owned(), both)),
                None => models.iter().for_each(|model| {
                    prices.entry(model.clone()).or_insert(both);
                }),
            }
        }
        Ok(Self(prices))
    }

    /// Says before anything is asked what the questions cost.
    pub(super) fn tell<'q>(
        &self,
        models: &[Asked],
        questions: impl Iterator<Item = &'q Question>,
        host: &dyn Host,
    ) {
        let letters: usize = questions
            .flat_map(|question| &question.messages)
            .map(|message| message.content.len())
            .sum();
        for model in models {
            if let Some(cost) = self.of(&model.name, Some(((letters / TOKEN_LETTERS) as u64, 0))) {
                host.note(&format!(
                    "estimated cost for {}: about {} for input tokens, plus output tokens",
                    model.name,
                    shown(cost)
                ));
            }
        }
    }

    /// What so many tokens cost.
    pub(super) fn of(&self, model: &str, tokens: Option<(u64, u64)>) -> Option<f64> {
        let ([asked, answered], (tokens_in, tokens_out)) = (self.0.get(model)?, tokens?);
        Some((tokens_in as f64 * asked + tokens_out as f64 * answered) / 1e6)
    }
}

/// With two decimals, or as many as a small sum needs.
#[must_use]
pub fn shown(cost: f64) -> String {
    let decimals = if cost >= 0.1 || cost == 0.0 { 2 } else { 4 };
    format!("{cost:.decimals$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_price_holds_for_one_model_or_all() {
        let models = ["a".to_owned(), "b=c".to_owned()];
        let prices = Prices::parse(&["b=c=1/2".into(), "3/4".into()], &models).unwrap();
        assert_eq!(prices.of("a", Some((1_000_000, 500_000))), Some(5.0));
        assert_eq!(prices.of("b=c", Some((1_000_000, 500_000))), Some(2.0));
        assert_eq!(prices.of("a", None), None);
        for wrong in ["1", "1/x", "-1/2", "d=1/2"] {
            assert!(Prices::parse(&[wrong.into()], &models).is_err(), "{wrong}");
        }
    }
}
