//! Invented campaigns, over parameters inside a model and over a head. No number here was measured.

use fieldmark_api::boards::Estimate;
use fieldmark_api::campaigns::{Outcome, ScheduledRound, StepKind, Verdict};
use fieldmark_node_core::series::campaigns::{CampaignStep, CampaignSummary, NamedRelease, Participant};

use super::{MARCH, fixed, id, key};

const ROUNDS: u32 = 30;

fn one(name: &str) -> Participant {
    Participant {
        identity: key(name),
        name: Some(name.to_owned()),
    }
}

fn release(name: &str) -> NamedRelease {
    NamedRelease {
        release: id(name),
        name: Some(name.to_owned()),
    }
}

/// A round whose gradient gets shorter from one to the next, while the noise stays.
fn step(number: u32) -> CampaignStep {
    CampaignStep {
        reports_expected: 5,
        closes_at_ms: 0,
        task: id(&format!("round {number}")),
        round: Some(number),
        phase: "released".to_owned(),
        contributors: 5,
        length: Some(0.08 + 0.3 / f64::from(number)),
        noise: Some(0.09),
        kind: StepKind::Gradients,
        repeated: false,
        withheld: Vec::new(),
        refusal: None,
    }
}

/// A comparison with this difference, ± 0.03.
pub(super) fn verdict(difference: f64) -> Verdict {
    let [value, lo, hi] = [difference, difference - 0.03, difference + 0.03].map(fixed);
    let difference = Estimate { value, lo, hi };
    Verdict {
        outcome: Outcome::of(&difference, None),
        ranking: None,
        difference,
        release: id("digits-cnn@1.1.0"),
        parent: release("digits-cnn@1.0.0"),
        task: id("comparison task"),
        trusted: true,
        untrained_parent: false,
        per_site: false,
        doubts: Vec::new(),
        warnings: Vec::new(),
    }
}

pub(crate) fn campaign(released: u32) -> CampaignSummary {
    let is_over = released == ROUNDS;
    CampaignSummary {
        version: "1.1.0".to_owned(),
        contract: None,
        id: id("campaign"),
        name: "digits-under-bad-light".to_owned(),
        about: "Digits on tills whose cameras lose contrast and light".to_owned(),
        author: key("chiara"),
        author_name: Some("chiara".to_owned()),
        stage: if is_over { "finished" } else { "training" }.to_owned(),
        stopped: None,
        waiting: None,
        base: Some(release("digits-cnn@1.0.0")),
        result: is_over.then(|| release("digits-cnn@1.1.0")),
        comparison: is_over.then(|| id("comparison")),
        parameters: vec!["head.weight".to_owned(), "head.bias".to_owned()],
        numbers: 650,
        loss: "cross-entropy".to_owned(),
        clip: 1.0,
        learning_rate: 0.5,
        records: 960,
        records_max: 240,
        slices: vec!["clean".to_owned(), "low-light".to_owned()],
        rounds: ROUNDS,
        released: usize::try_from(released).unwrap_or(0),
        epsilon: 4.0,
        delta: 1e-6,
        epsilon_released: 4.0 * (f64::from(released) / f64::from(ROUNDS)).sqrt(),
        epsilon_comparison: 2.0,
        epsilon_total: 4.56,
        per_person: false,
        per_site: false,
        participants: ["atlas", "boreal", "cobalt", "dockside", "ember"].map(one).into(),
        participants_expected: 5,
        min_batch: 4,
        gathers_until_ms: MARCH,
        round_seconds: 600.0,
        committee: ["northgate", "oakbridge", "pinecrest"].map(one).into(),
        steps: (1..=released).map(step).collect(),
        rehearsed: Some([0.46, 0.77]),
        ranking: None,
        influence: 0.03,
        head: false,
        kind: "part".into(),
        schedule: Vec::new(),
        eligibility: "endorsed-by".to_owned(),
        eligible: vec![one("chiara")],
        verdict: is_over.then(|| verdict(0.28)),
        improvement: false,
        conclusion: None,
        selection: None,
    }
}

/// An open campaign of five rounds over a head. A share of round 2 was withheld, and the result is worse than its parent.
pub(crate) fn head_campaign(is_over: bool) -> CampaignSummary {
    let kind = |round: u32| {
        if round == 1 {
            StepKind::Sums
        } else {
            StepKind::Gradients
        }
    };
    let scheduled = |round: u32| ScheduledRound {
        round,
        kind: kind(round),
        bound: if round == 1 { 0.03 } else { 0.0075 },
        noise: if round == 1 { 0.04 } else { 0.09 },
    };
    let released = |round: u32| CampaignStep {
        kind: kind(round),
        noise: Some(scheduled(round).noise),
        ..step(round)
    };
    let mut steps: Vec<CampaignStep> = (1..=if is_over { 5 } else { 2 }).map(released).collect();
    let count = steps.len();
    let withheld = CampaignStep {
        reports_expected: 5,
        closes_at_ms: 0,
        task: id("round 2, withheld"),
        length: None,
        noise: None,
        repeated: true,
        withheld: vec![one("oakbridge")],
        ..step(2)
    };
    steps.insert(1, withheld);
    CampaignSummary {
        id: id("head campaign"),
        name: "digits-head".to_owned(),
        parameters: Vec::new(),
        numbers: 1_290,
        rounds: 5,
        released: count,
        steps,
        head: true,
        kind: "head".into(),
        schedule: (1..=5).map(scheduled).collect(),
        eligibility: "open".to_owned(),
        eligible: Vec::new(),
        verdict: is_over.then(|| verdict(-0.12)),
        ..campaign(if is_over { ROUNDS } else { 12 })
    }
}
