//! Plans a campaign: rehearses it on the author's own data, and chooses its ε and its training settings.

pub mod data;
pub mod head;
pub mod table;
pub mod torchscript;

use std::path::PathBuf;

use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_api::challenges::Mistake;
use fieldmark_fl::head::Scoring;
use fieldmark_node_core::series::campaigns::comparison_metric;
use fieldmark_node_core::specs::spec_file::Spec as _;
use fieldmark_node_data::ReadOptions;
use fieldmark_protocol::task::Extra;
use fieldmark_results::CommandError;

/// The fraction of the largest gain that the proposed ε may lack.
const NEARLY: f64 = 0.05;
/// A larger ε is proposed only if no smaller one is worthwhile.
const PREFERRED_EPSILON_MAX: f64 = 4.0;
/// The longest name of a campaign, whose comparison is named after it.
pub const NAME_BYTES_MAX: usize = fieldmark_protocol::text::NAME_BYTES_MAX - "-result".len();

/// What the author states about a campaign.
#[derive(Debug, Clone)]
pub struct Request {
    /// The campaign, with placeholders for its model and its training settings.
    pub draft: CampaignSpec,
    pub model: String,
    pub dataset: Option<PathBuf>,
    pub reading: ReadOptions,
    pub classes: Vec<String>,
    pub epsilons: Vec<f64>,
    pub aggregators: u8,
    pub dimension: Option<u32>,
    pub metric: Option<String>,
    pub positive: Option<String>,
    pub threshold: Option<f64>,
}

/// Adds the requested metric to a campaign that has its target range, or else these classes.
fn add_metric(
    spec: &mut CampaignSpec,
    request: &Request,
    classes: &[String],
) -> Result<Option<Scoring>, CommandError> {
    (spec.metric, spec.positive, spec.threshold) = (
        request.metric.clone(),
        request.positive.clone(),
        request.threshold,
    );
    let extra = comparison_metric(spec, classes, Extra::default());
    Ok(Scoring::of(&extra.map_err(|mistake| {
        CommandError::usage(format!("--{mistake}"))
    })?))
}

/// Refuses what `campaign create` would refuse, except for a committee that is left to fill in.
pub fn check(spec: &CampaignSpec) -> Result<(), CommandError> {
    let mut mistakes = spec.mistakes();
    mistakes.retain(|mistake| mistake.key != "committee" || !spec.committee.is_empty());
    if spec.name.len() > NAME_BYTES_MAX {
        let message = format!("must have at most {NAME_BYTES_MAX} characters");
        mistakes.push(Mistake::new("name", message));
    }
    let describe = |mistake: &Mistake| match mistake.key.as_str() {
        "name" | "committee" | "eligible" | "epsilon" | "delta" | "companies" | "records"
        | "target_range" => {
            format!("--{}: {}", mistake.key.replace('_', "-"), mistake.message)
        }
        _ => mistake.to_string(),
    };
    let messages: Vec<String> = mistakes.iter().map(describe).collect();
    if messages.is_empty() {
        return Ok(());
    }
    Err(CommandError::usage(messages.join("; ")))
}

/// The plan to propose: the least ε that gains nearly as much as any other candidate. The candidates are the most worthwhile plans,
/// up to [`PREFERRED_EPSILON_MAX`] if there are such. `merit` returns a plan's ε, its worth and its forecast gain.
fn choose<T, W: Ord>(plans: &[T], merit: impl Fn(&T) -> (f64, W, Option<f64>)) -> Option<&T> {
    let rank = |plan: &T| (merit(plan).1, merit(plan).0 <= PREFERRED_EPSILON_MAX);
    let best = plans.iter().map(rank).max()?;
    let candidates: Vec<&T> = plans.iter().filter(|&plan| rank(plan) == best).collect();
    let measure = |plan: &&T| {
        let (epsilon, _, gain) = merit(plan);
        // Without a forecast, the ε that is closest to the preferred one is best.
        (epsilon, gain.unwrap_or(-(epsilon - PREFERRED_EPSILON_MAX).abs()))
    };
    least_epsilon(&candidates, measure).copied()
}

/// The option with the least ε that gains nearly as much as any. `measure` returns an option's ε and gain.
fn least_epsilon<T>(options: &[T], measure: impl Fn(&T) -> (f64, f64)) -> Option<&T> {
    let gains = options.iter().map(|option| measure(option).1);
    let most = gains.fold(f64::NEG_INFINITY, f64::max);
    let enough = most - NEARLY * most.abs();
    let sufficient = options.iter().filter(|&option| measure(option).1 >= enough);
    sufficient.min_by(|&one, &other| measure(one).0.total_cmp(&measure(other).0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_epsilon_that_gains_nearly_as_much_as_any_is_chosen() {
        let chosen = |options: &[(f64, f64)]| least_epsilon(options, |option| *option).map(|option| option.0);
        assert_eq!(chosen(&[(8.0, 0.33), (2.0, 0.2), (4.0, 0.32)]), Some(4.0));
        assert_eq!(chosen(&[(1.0, 0.1), (2.0, 0.3), (4.0, 0.4)]), Some(4.0));
        assert_eq!(chosen(&[(1.0, -0.4), (2.0, -0.1), (4.0, -0.2)]), Some(2.0));
        assert_eq!(chosen(&[]), None);
    }
}
