//! Which tasks plan their send time by the sizes of the records. Only signed facts decide it, never a measured time.

use fieldmark_ledger::catalogue;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::release::{Release, TensorSpec};
use fieldmark_protocol::task::{Extra, ScoreKind};
use fieldmark_protocol::{RecordId, Runtime};

use super::scoring::invalid;
use super::{Draft, SpecError};

/// Smaller releases have a short worst case.
const SLOW_BYTES_MIN: u64 = 8_000_000;

/// Whether a release is a neural model of texts, images or audio that is large enough to gain from planning by size.
#[must_use]
pub fn is_slow(release: &Release) -> bool {
    let is_media = |input: &TensorSpec| input.shape.len() >= 3 || input.name == "audio";
    let has_tokenizer = release
        .artifacts
        .iter()
        .any(|file| file.path.contains("tokenizer"));
    let is_neural = matches!(release.runtime, Runtime::Transformers | Runtime::Gguf)
        || has_tokenizer
        || release.inputs.iter().any(is_media);
    is_neural && release.size() >= SLOW_BYTES_MIN
}

/// Whether a task on these releases plans by size unless its file says otherwise.
pub(super) fn is_default(
    draft: Draft<'_>,
    store: &dyn Read,
    releases: &[RecordId],
) -> Result<bool, StoreError> {
    for id in releases {
        if catalogue::release(store, id)?.is_some_and(|view| is_slow(&view.release)) {
            return Ok(draft.extra().is_ok_and(|extra| can_run_isolated(&extra)));
        }
    }
    Ok(false)
}

/// Applies the key.
pub(super) fn choose(draft: Draft<'_>, extra: &mut Extra) -> Result<(), SpecError> {
    extra.plans_by_size = draft.plans_by_size == Some(true);
    if extra.plans_by_size && !can_run_isolated(extra) {
        return invalid(
            "plans_by_size",
            "this task runs no model in isolated mode; remove this line",
        );
    }
    Ok(())
}

fn can_run_isolated(extra: &Extra) -> bool {
    let is_run = !matches!(extra.score, ScoreKind::Preference | ScoreKind::Supplied);
    is_run && extra.prompt.is_none() && extra.external.is_empty()
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::Kind;
    use fieldmark_protocol::task::Task;

    use super::*;
    use crate::aggregation::params::{self, ParamsError};
    use crate::specs::challenges::golden::{NOW_MS, Node};
    use crate::specs::challenges::{ChallengeSpec, PlanOptions};
    use crate::specs::spec_file::SpecFile;
    use crate::testing::Signer;

    const IMAGE: &[i64] = &[-1, 3, 224, 224];

    fn spec(plans_by_size: Option<bool>) -> ChallengeSpec {
        let file = SpecFile::<ChallengeSpec>::read(include_str!("golden/sound.toml").as_bytes());
        ChallengeSpec {
            plans_by_size,
            ..file.unwrap().spec
        }
    }

    fn task(shape: &[i64], size: u64, stated: Option<bool>) -> Task {
        let mut release = Release::example().with_name("net", "1.0.0");
        release.inputs[0].shape = shape.to_vec();
        release.artifacts[0].size = size;
        let mut node = Node::new();
        Signer::identity(30).say(&mut node.store, Kind::Release, release.encode());
        let mut spec = spec(stated);
        spec.models.push("net".into());
        Draft(&spec).resolve(&node.store, NOW_MS).unwrap().0
    }

    #[test]
    fn only_large_neural_models_plan_by_size_unless_the_file_decides() {
        for (shape, size, stated, expected) in [
            (IMAGE, SLOW_BYTES_MIN, None, true),
            (IMAGE, SLOW_BYTES_MIN, Some(false), false),
            (IMAGE, SLOW_BYTES_MIN - 1, None, false),
            (IMAGE, 5, Some(true), true),
            (&[-1, 30][..], SLOW_BYTES_MIN, None, false),
        ] {
            let task = task(shape, size, stated);
            assert_eq!(task.statistics.extra.plans_by_size, expected);
        }
    }

    #[test]
    fn report_and_send_time_together_cost_the_stated_epsilon() {
        let [mut sized, plain] = [true, false].map(|stated| task(IMAGE, 5, Some(stated)));
        let limit = params::rho_limit(&sized.privacy).unwrap().units();
        assert_eq!(params::time_cost(&plain).units(), 0);
        assert_eq!(params::time_cost(&sized).units(), limit / 10);
        let total = params::check(&sized).unwrap().units() + limit / 10;
        assert!((limit - limit / 1_000..=limit).contains(&total));

        sized.privacy = plain.privacy;
        assert!(matches!(params::check(&sized), Err(ParamsError::Noise { .. })));
    }

    #[test]
    fn a_plan_has_the_larger_noise() {
        let variance = |stated| {
            Draft(&spec(stated))
                .plan(&PlanOptions::default())
                .unwrap()
                .sigma_squared as f64
        };
        assert!(((variance(Some(true)) / variance(None)).sqrt() - 1.054).abs() < 5e-4);
    }
}
