//! The payload of a campaign of version 8 or later.
//!
//! Earlier releases drop a campaign that they cannot decode, and would report it as not found. The payload is therefore a notice:
//! a version-4 campaign that tells their users to update, with the real campaign nested in a field that they ignore. They refuse
//! to join it, because no dataset has its slice, and because its sensitivity matches no gradient.
//!
//! Every value here is part of the wire format: a payload is valid only if its outer message is exactly this notice.

use super::{Campaign, Loss, Method, TaskPosition};
use crate::task::{
    BATCH_MIN, DELTA_PICO, EPSILON_MICRO, Eligibility, Extra, GRID_STEPS, Privacy, Round, Statistics, Step,
    TRAINING_VERSION, Task, Training,
};

/// Shown by `campaign show` and on the pages of earlier releases.
const ABOUT: &str = "This campaign needs a newer version of Fieldmark. Update Fieldmark to see its settings and \
                     progress, or to join it. The values shown here are placeholders.";
/// `campaign join` of earlier releases prints this as the slice that the dataset lacks.
const SLICE: &str = "update-fieldmark-to-join-this-campaign";

/// The notice of a campaign. Committee and `records_max` are the real ones, and ε and δ the smallest, so that a check before that
/// of the slice fails only if it would fail after the update too.
pub(super) fn of(campaign: &Campaign) -> Campaign {
    let privacy = Privacy {
        epsilon_micro: EPSILON_MICRO.0,
        delta_pico: DELTA_PICO.0,
        sigma_squared: 1,
        l2_squared: 1,
    };
    let training = Training {
        campaign: TaskPosition::default().campaign,
        step: Step::Round(Round {
            number: 0,
            rounds: 1,
            previous: None,
            length: 1,
            norm_max: GRID_STEPS,
            steps: GRID_STEPS,
            is_selection: false,
            units: None,
        }),
    };
    let real = &campaign.round;
    let round = Task {
        version: TRAINING_VERSION,
        name: real.name.clone(),
        committee: real.committee.clone(),
        statistics: Statistics {
            releases: real.statistics.releases.clone(),
            slices: vec![SLICE.to_owned()],
            records_max: real.statistics.records_max,
            paired: false,
            calibration: false,
            extra: Extra::default(),
        },
        privacy,
        eligibility: Eligibility::Open,
        min_batch: BATCH_MIN,
        reports_expected: 0,
        opens_at_ms: 0,
        closes_at_ms: 1,
        window: 0,
        patience_ms: 0,
        recurrence: None,
        replicate_groups: 1,
        training: Some(training),
    };
    Campaign {
        about: ABOUT.to_owned(),
        parameters: vec!["unknown".to_owned()],
        loss: Loss::CrossEntropy,
        clip_micro: 1_000_000,
        learning_rate_micro: 1_000_000,
        records: 1,
        round,
        comparison: privacy,
        gathers_until_ms: campaign.gathers_until_ms,
        version: campaign.version.clone(),
        rehearsed_micro: None,
        counts_held_out: false,
        method: Method::Part,
    }
}
