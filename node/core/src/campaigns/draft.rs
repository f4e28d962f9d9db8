//! From what an author writes to hold a campaign to the campaign that is signed.

use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_api::challenges::Mistake;
use fieldmark_ledger::catalogue;
use fieldmark_protocol::campaign::{Campaign, Loss};
use fieldmark_protocol::challenge::SCENARIO_BYTES_MAX;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{
    BATCH_MIN, Extra, RECORDS_MAX, REPORTS_MAX, ROUNDS_MAX, SLICES_MAX, ScoreKind, Statistics,
};
use fieldmark_protocol::{PublicKey, RecordId, text};

use super::{ComposeError, Wishes, compose, under_way};
use crate::challenges::{SpecError, aggregator, eligibility, identity_of, target_range};
use crate::spec_file::{Checks, Refused, Spec, told};

/// Training records among five: the others are kept for comparisons.
const TRAINING: (u32, u32) = (4, 5);

/// A part of a model that is trained.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trained {
    /// Names of its parameters.
    pub parameters: Vec<String>,
    /// Numbers that they hold.
    pub length: u32,
}

impl Spec for CampaignSpec {
    const WHAT: &'static str = "campaign";

    fn alone(&self) -> Vec<Mistake> {
        let mut checks = Checks::default();
        checks.name("name", None, "the name", &self.name);
        let about = text::free("the campaign description", &self.about, SCENARIO_BYTES_MAX);
        checks.text("about", None, about);
        checks.text("version", None, text::version("the version", &self.version));
        checks.list("slices", &self.slices, (1, SLICES_MAX), "slices");
        for (at, slice) in self.slices.iter().enumerate() {
            checks.name("slices", Some(at), "the slice name", slice);
        }
        checks.committee(&self.committee);
        checks.epsilon("epsilon", self.epsilon);
        checks.epsilon("comparison_epsilon", self.comparison_epsilon);
        checks.delta(self.delta);
        checks.range("rounds", self.rounds, (1, ROUNDS_MAX));
        checks.range("records", self.records, (1, RECORDS_MAX));
        if self.min_batch != 0 {
            checks.range("min_batch", self.min_batch, (BATCH_MIN, REPORTS_MAX));
        }
        checks.patience(self.patience_seconds);
        if let Err(error) = target_range(self.target_range) {
            checks.say(error.key(), None, error.to_string());
        }
        checks.0
    }
}

/// The campaign that an author's file asks for. `trained` looks up a part of a release, by its name, in the model's file.
///
/// # Errors
/// [`Refused`] with all that keeps the campaign from being signed.
pub fn draft(
    spec: &CampaignSpec,
    store: &dyn Read,
    author: &PublicKey,
    now_ms: u64,
    trained: impl FnOnce(&Release, &str) -> Result<Trained, Mistake>,
) -> Result<Campaign, Refused> {
    let mut checks = Checks(spec.alone());
    if let Some((before, stage)) = under_way(store, author, &spec.name)? {
        let (name, before, stage) = (&spec.name, before.short(), stage.name());
        let message =
            format!("your campaign '{name}' ({before}) is {stage}; stop it, or choose a different name");
        checks.say("name", None, message);
    }
    let model = match model(spec, store)? {
        Ok((id, release)) => trained(&release, &spec.train).map(|trained| (id, release, trained)),
        Err(mistake) => Err(mistake),
    };
    checks.known_committee(store, &spec.committee)?;
    let (key, people) = match (&spec.eligible, &spec.endorsed_by) {
        (None, Some(endorsers)) => ("endorsed_by", endorsers.as_slice()),
        (listed, _) => ("eligible", listed.as_deref().unwrap_or_default()),
    };
    // Whoever is named twice takes part once.
    checks.known(key, people, |text| identity_of(store, text).map(|_| Vec::new()))?;
    match model {
        Ok((model, release, trained)) if checks.0.is_empty() => {
            let wishes = wishes(spec, store, now_ms, (model, trained))?;
            let mut campaign = compose(wishes)
                .map_err(|error| Refused::Mistakes(vec![Mistake::new(key_of(&error), error.to_string())]))?;
            campaign.round.version = campaign.round.version.max(release.task_version());
            Ok(campaign)
        }
        model => {
            checks.0.extend(model.err());
            Err(Refused::Mistakes(checks.0))
        }
    }
}

/// The release to improve.
fn model(spec: &CampaignSpec, store: &dyn Read) -> Result<Result<(RecordId, Release), Mistake>, StoreError> {
    let found = catalogue::resolve(store, &spec.model).map_err(SpecError::from);
    let id = match told(found, "model", None)? {
        Ok(id) => id,
        Err(mistake) => return Ok(Err(mistake)),
    };
    let Some(view) = catalogue::release(store, &id)? else {
        let message = format!("release '{}' not found on this node", spec.model);
        return Ok(Err(Mistake {
            is_unknown: true,
            ..Mistake::new("model", message)
        }));
    };
    if let Some(message) = crate::access::earned::challenges::untrainable(&view) {
        return Ok(Err(Mistake::new("model", message)));
    }
    if !view.release.runtime.has_gradients() {
        let message = format!(
            "{} uses the runtime '{}'; only TorchScript models can be trained",
            view.label(),
            view.release.runtime
        );
        return Ok(Err(Mistake::new("model", message)));
    }
    Ok(Ok((id, view.release)))
}

/// What a file without mistakes asks for.
fn wishes(
    spec: &CampaignSpec,
    store: &dyn Read,
    now_ms: u64,
    (model, trained): (RecordId, Trained),
) -> Result<Wishes, SpecError> {
    let target_range = target_range(spec.target_range)?;
    let (loss, score) = match target_range {
        Some(_) => (Loss::SquaredError, ScoreKind::Closeness),
        None => (Loss::CrossEntropy, ScoreKind::default()),
    };
    let committee = spec.committee.iter().map(|text| aggregator(store, text));
    let who = (spec.eligible.as_deref(), spec.endorsed_by.as_deref());
    let ms = |seconds: u64| seconds.saturating_mul(1_000);
    let expected = u64::from(spec.companies) * u64::from(spec.records) * u64::from(TRAINING.0);
    Ok(Wishes {
        name: spec.name.clone(),
        about: spec.about.clone(),
        parameters: trained.parameters,
        length: trained.length,
        loss,
        clip: spec.clip,
        learning_rate: spec.learning_rate,
        records: u32::try_from(expected / u64::from(TRAINING.1)).unwrap_or(u32::MAX),
        rounds: spec.rounds,
        training: (spec.epsilon, spec.delta),
        comparison: (spec.comparison_epsilon, spec.delta),
        statistics: Statistics {
            releases: vec![model],
            slices: spec.slices.clone(),
            records_max: spec.records,
            paired: true,
            calibration: false,
            extra: Extra {
                score,
                target_range,
                ..Extra::default()
            },
        },
        committee: committee.collect::<Result<_, _>>()?,
        eligibility: eligibility(store, who)?,
        min_batch: match spec.min_batch {
            0 => spec.companies.saturating_sub(1).max(BATCH_MIN),
            stated => stated,
        },
        contributors: spec.companies,
        gathers_until_ms: now_ms.saturating_add(ms(spec.gather_seconds)),
        round_ms: ms(spec.round_seconds),
        patience_ms: ms(spec.patience_seconds),
        version: spec.version.clone(),
        rehearsed: spec.rehearsed,
    })
}

/// The key of the file that an error is about.
fn key_of(error: &ComposeError) -> &'static str {
    match error {
        ComposeError::Gradient(_) => "train",
        ComposeError::Schema(_) => "slices",
        ComposeError::Privacy(_) => "epsilon",
    }
}
