//! From what an author writes to hold a campaign to the campaign that is signed.

use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_api::challenges::Mistake;
use fieldmark_fl::gradient;
use fieldmark_fl::head::{self, HeadError};
use fieldmark_fl::table::STATISTICS_SHARE;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_protocol::campaign::{Campaign, CampaignKind, Loss, NO_RELEASE};
use fieldmark_protocol::challenge::SCENARIO_BYTES_MAX;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{
    BATCH_MIN, Extra, PIXELS_RANGE, RECORDS_MAX, REPORTS_MAX, ROUNDS_MAX, SITES_MAX, SLICES_MAX, ScoreKind,
    Statistics, TEXT_BYTES_RANGE, WINDOW_MS_MAX, default_min_batch,
};
use fieldmark_protocol::{PublicKey, RecordId, text};

use super::compose::holds;
use super::measures::{add_measures, comparison_metric};
use super::{ComposeError, HeadWishes, Wishes, compose, table, under_way};
use crate::kernel::context::or_refuse;
use crate::specs::challenges::ranking;
use crate::specs::challenges::{
    SpecError, aggregator, eligibility, identity_of, is_slow, listed, target_range, text_limit, to_resolve,
};
use crate::specs::spec_file::{Checks, ContractSections, Refused, Spec, told};

/// Training records among five: the others are kept for comparisons.
const TRAINING: (u32, u32) = (4, 5);
/// The range of clip norms, learning rates and scales, which are signed in millionths.
const FACTORS: (f64, f64) = (1e-6, 1e6);
/// The range of a round's window, in seconds.
const ROUND_SECONDS: (u64, u64) = (1, WINDOW_MS_MAX / 1_000);
/// Default of `sums_share`.
const SUMS_SHARE: f64 = 0.6;
/// Default of `scale` for classes.
const CLASS_SCALE: f64 = 20.0;
/// Default of `first_round_seconds`, unless `round_seconds` is longer.
pub(super) const FIRST_ROUND_SECONDS: u64 = 3_600;

/// A part of a model that is trained.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trained {
    /// Names of its parameters.
    pub parameters: Vec<String>,
    /// Numbers that they hold.
    pub length: u32,
}

impl Trained {
    /// The weights and the bias of a head.
    #[must_use]
    pub fn head(dimension: usize, outputs: usize) -> Self {
        Self {
            parameters: vec!["head.weight".to_owned(), "head.bias".to_owned()],
            length: u32::try_from(head::length(dimension, outputs)).unwrap_or(u32::MAX),
        }
    }
}

impl Spec for CampaignSpec {
    const WHAT: &'static str = "campaign";
    const OPTIONAL_WITH_KIND: &'static [&'static str] = &["model", "version", "slices"];

    fn alone(&self) -> Vec<Mistake> {
        let mut checks = Checks::default();
        checks.name("name", None, "the name", &self.name);
        let about = text::free("the campaign description", &self.about, SCENARIO_BYTES_MAX);
        checks.text("about", None, about);
        let Self { version, slices, .. } = table::completed(self);
        checks.text("version", None, text::version("the version", &version));
        checks.list("slices", &slices, (1, SLICES_MAX), "slices");
        for (at, slice) in self.slices.iter().enumerate() {
            checks.name("slices", Some(at), "the slice name", slice);
        }
        checks.committee(&self.committee);
        checks.epsilon("epsilon", self.epsilon);
        checks.epsilon("comparison_epsilon", self.comparison_epsilon);
        checks.delta(self.delta);
        checks.range("rounds", self.rounds, (1, ROUNDS_MAX));
        checks.range("clip", self.clip, FACTORS);
        checks.range("learning_rate", self.learning_rate, FACTORS);
        checks.range("companies", self.companies, (BATCH_MIN, REPORTS_MAX));
        checks.range("records", self.records, (1, RECORDS_MAX));
        checks.range("round_seconds", self.round_seconds, ROUND_SECONDS);
        if self.min_batch != 0 {
            checks.range("min_batch", self.min_batch, (BATCH_MIN, REPORTS_MAX));
        }
        let sites = self.companies.max(self.min_batch);
        checks.need(!self.per_site || sites <= SITES_MAX, "per_site", || {
            format!("results for each site allow at most {SITES_MAX} companies, found {sites}; remove the key, or lower `companies`")
        });
        checks.patience(self.patience_seconds);
        let range_error = target_range(self.target_range).err();
        checks.0.extend(range_error.map(Mistake::from));
        let is_restricted = self.eligible.is_some() || self.endorsed_by.is_some();
        checks.need(!(self.open && is_restricted), "open", || {
            "an open campaign has no `eligible` or `endorsed_by`; remove one of the keys".to_owned()
        });
        check_head_keys(self, &mut checks);
        let classes = ranking::placeholder_classes(self.positive.as_deref());
        checks
            .0
            .extend(comparison_metric(self, &classes, Extra::default()).err());
        contract_sections(self).check(self.kind().is_table(), &mut checks);
        table::check_keys(self, &mut checks);
        checks.0
    }
}

pub(super) fn contract_sections(spec: &CampaignSpec) -> ContractSections<'_> {
    ContractSections {
        label: spec.label.as_ref(),
        classes: &spec.class,
        columns: &spec.column,
    }
}

/// Checks the keys that only a head campaign has.
fn check_head_keys(spec: &CampaignSpec, checks: &mut Checks) {
    let numbers = [
        ("sums_share", spec.sums_share, (0.01, 1.0)),
        ("scale", spec.scale, FACTORS),
        ("prior", spec.prior, (0.0, FACTORS.1)),
    ];
    let wide = |(least, most): (u32, u32)| (u64::from(least), u64::from(most));
    let counts = [
        ("first_round_seconds", spec.first_round_seconds, ROUND_SECONDS),
        (
            "text_bytes_max",
            spec.text_bytes_max.map(u64::from),
            wide(TEXT_BYTES_RANGE),
        ),
        ("pixels_max", spec.pixels_max.map(u64::from), wide(PIXELS_RANGE)),
    ];
    if spec.kind() == CampaignKind::Part {
        let numbers = numbers.map(|(key, value, _)| (key, value.is_some()));
        let counts = counts.map(|(key, value, _)| (key, value.is_some()));
        let others = [
            ("bounds", spec.bounds.is_some()),
            ("plans_by_size", spec.plans_by_size.is_some()),
        ];
        for (key, is_set) in numbers.into_iter().chain(counts).chain(others) {
            checks.need(!is_set, key, || {
                "only a head campaign has this key; remove it, or remove `train`".to_owned()
            });
        }
        return;
    }
    for (key, value, range) in numbers {
        checks.optional(key, value, range);
    }
    for (key, value, range) in counts {
        checks.optional(key, value, range);
    }
    checks.need(
        spec.rounds <= 1 || spec.sums_share != Some(1.0),
        "sums_share",
        || "1 leaves no budget for the later rounds; lower it, or set `rounds = 1`".to_owned(),
    );
    let Some(bounds) = &spec.bounds else { return };
    let (rounds, which) = match spec.kind().is_table() {
        true => (spec.rounds.saturating_sub(1), "gradient rounds"),
        false => (spec.rounds, "rounds"),
    };
    let found = bounds.len();
    checks.need(u32::try_from(found) == Ok(rounds), "bounds", || {
        format!("expected one bound for each of the {rounds} {which}, found {found}")
    });
    for (at, bound) in bounds.iter().enumerate() {
        let is_fraction = *bound > 0.0 && *bound <= 1.0;
        if !is_fraction {
            let message = format!("must be above 0 and at most 1, found {bound}");
            checks.say("bounds", Some(at), message);
        }
    }
}

/// The campaign that an author's file asks for. `trained` looks up a part of a release, by its name, in the model's file; the
/// empty name is the release's head.
///
/// # Errors
/// [`Refused`] with all that keeps the campaign from being signed.
pub fn draft(
    spec: &CampaignSpec,
    store: &dyn Read,
    author: &PublicKey,
    now_ms: u64,
    trained: impl FnOnce(&ReleaseView, &str) -> Result<Trained, Mistake>,
) -> Result<Campaign, Refused> {
    let mut checks = known(spec, store, author)?;
    if spec.kind().is_table() {
        let base = (spec.kind() == CampaignKind::Additive)
            .then(|| model(spec, store))
            .transpose()?;
        let base = base.and_then(|base| base.map_err(|mistake| checks.0.push(mistake)).ok());
        return draft_table(
            spec,
            store,
            now_ms,
            base.map_or(NO_RELEASE, |view| view.id),
            checks,
        );
    }
    let model = model(spec, store)?.and_then(|view| Ok((trained(&view, &spec.train)?, view)));
    let Ok((trained, view)) = model.map_err(|mistake| checks.0.push(mistake)) else {
        return Err(Refused::Mistakes(checks.0));
    };
    contract_sections(spec).check_classes(&view.release.labels, &mut checks);
    check_participants(spec, &mut checks);
    Refused::if_any(checks.0)?;
    let release = &view.release;
    let mut wishes = wishes(spec, store, now_ms, (view.id, trained))?;
    if wishes.head.is_some() {
        let extra = &mut wishes.statistics.extra;
        extra.text_bytes_max = spec.text_bytes_max.or(text_limit(release)).unwrap_or(0);
        extra.pixels_max = spec.pixels_max.unwrap_or(0);
        extra.plans_by_size = spec.plans_by_size.unwrap_or_else(|| is_slow(release));
    }
    add_measures(spec, &release.labels, &mut wishes)?;
    let outputs = wishes.head.as_ref().map(|_| release.labels.len().max(1));
    let mut campaign = compose(wishes).map_err(|error| refused(&error, outputs))?;
    campaign.round.state_pixels();
    Ok(campaign)
}

/// The same for a table campaign, whose reports follow from its contract.
fn draft_table(
    spec: &CampaignSpec,
    store: &dyn Read,
    now_ms: u64,
    base: RecordId,
    mut checks: Checks,
) -> Result<Campaign, Refused> {
    check_participants(spec, &mut checks);
    Refused::if_any(checks.0)?;
    let spec = &table::completed(spec);
    let trained = table::trained(spec).map_err(|mistake| Refused::Mistakes(vec![mistake]))?;
    let mut wishes = wishes(spec, store, now_ms, (base, trained))?;
    let classes = Vec::from_iter(spec.class.iter().map(|class| class.name.clone()));
    add_measures(spec, &classes, &mut wishes)?;
    compose(wishes).map_err(|error| refused(&error, None))
}

/// Runs the checks of [`draft`] that do not need the model, so that it is not published for a campaign that would be refused.
/// Returns the campaign with a placeholder for the model.
///
/// # Errors
/// [`Refused`] with all that keeps the campaign from being signed.
pub fn preview(
    spec: &CampaignSpec,
    store: &dyn Read,
    author: &PublicKey,
    now_ms: u64,
) -> Result<Campaign, Refused> {
    let mut checks = known(spec, store, author)?;
    if spec.kind().is_table() {
        return draft_table(spec, store, now_ms, NO_RELEASE, checks);
    }
    check_participants(spec, &mut checks);
    Refused::if_any(checks.0)?;
    let placeholder = (NO_RELEASE, Trained::head(1, 1));
    compose(wishes(spec, store, now_ms, placeholder)?).map_err(|error| refused(&error, None))
}

/// The mistakes in a file itself, and in the names that this node must know, except for the model.
pub(super) fn known(spec: &CampaignSpec, store: &dyn Read, author: &PublicKey) -> Result<Checks, StoreError> {
    let mut checks = Checks(spec.alone());
    if let Some((before, stage)) = under_way(store, author, &spec.name)? {
        let (name, before, stage) = (&spec.name, before.short(), stage.name());
        let message =
            format!("your campaign '{name}' ({before}) is {stage}; stop it, or choose a different name");
        checks.say("name", None, message);
    }
    checks.known_committee(store, &spec.committee)?;
    let (key, people) = match (&spec.eligible, &spec.endorsed_by) {
        (None, Some(endorsers)) => ("endorsed_by", endorsers.as_slice()),
        (listed, _) => ("eligible", to_resolve(store, listed.as_deref())?),
    };
    // Whoever is named twice takes part once.
    checks.known(key, people, |text| identity_of(store, text).map(|_| Vec::new()))?;
    Ok(checks)
}

/// A campaign is open only if its author says so.
fn check_participants(spec: &CampaignSpec, checks: &mut Checks) {
    let is_stated = spec.open || spec.eligible.is_some() || spec.endorsed_by.is_some();
    checks.need(is_stated, "eligible", || {
        "one hostile participant can damage the model, so state who may join: list the companies with \
         `eligible = [\"acme\", \"globex\"]`, require an endorsement with `endorsed_by`, or accept anyone with `open = true`"
            .to_owned()
    });
}

/// The release to improve.
fn model(spec: &CampaignSpec, store: &dyn Read) -> Result<Result<ReleaseView, Mistake>, StoreError> {
    if spec.model.is_empty() {
        let message = "the base release is missing; publish it first, and name it here";
        return Ok(Err(Mistake::new("model", message)));
    }
    let found = catalogue::resolve(store, &spec.model).map_err(SpecError::from);
    let id = or_refuse!(told(found, "model", None)?);
    let Some(view) = catalogue::release(store, &id)? else {
        let message = format!("release '{}' not found on this node", spec.model);
        return Ok(Err(Mistake {
            is_unknown: true,
            ..Mistake::new("model", message)
        }));
    };
    Ok(unsuited(spec, &view).map_or(Ok(view), Err))
}

/// Why a release cannot be trained as the file asks.
fn unsuited(spec: &CampaignSpec, view: &ReleaseView) -> Option<Mistake> {
    if let Some(message) = crate::registry::access::earned::challenges::untrainable(view) {
        return Some(Mistake::new("model", message));
    }
    let (label, release) = (view.label(), &view.release);
    let (has_gradients, classes) = (release.runtime.has_gradients(), release.labels.len());
    let (key, message) = match (release.has_head(), spec.train.is_empty()) {
        _ if spec.kind().is_table() => return None,
        (true, false) => (
            "train",
            format!("{label} has a head, and only that can be trained; remove `train`"),
        ),
        (true, true) if classes == 0 && spec.target_range.is_none() => (
            "target_range",
            format!(
                "the head of {label} predicts a value; add its range, such as `target_range = [0.0, 1.0]`"
            ),
        ),
        (true, true) if classes > 0 && spec.target_range.is_some() => (
            "target_range",
            format!("the head of {label} predicts {classes} classes; remove `target_range`"),
        ),
        (false, true) => {
            let part = match has_gradients {
                true => ", or name a part of the model with a line such as `train = \"head\"`",
                false => "",
            };
            let message = format!("{label} has no head to train; add one by planning the campaign{part}");
            ("model", message)
        }
        (false, false) if !has_gradients => (
            "model",
            format!(
                "{label} uses the runtime '{}'; only TorchScript models can be trained with `train`. To train a head on it, \
                 start by planning the campaign",
                release.runtime
            ),
        ),
        _ => return None,
    };
    Some(Mistake::new(key, message))
}

/// What a file without mistakes asks for.
pub(super) fn wishes(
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
    let (read, of) = if spec.kind() == CampaignKind::Statistics {
        (1, 1)
    } else {
        TRAINING
    };
    let listed = listed(spec.eligible.as_deref()).map(<[_]>::len);
    let least = default_min_batch(listed, Some(spec.companies));
    let expected = u64::from(spec.companies) * u64::from(spec.records) * u64::from(read);
    Ok(Wishes {
        name: spec.name.clone(),
        about: spec.about.clone(),
        parameters: trained.parameters,
        length: trained.length,
        loss,
        clip: spec.clip,
        learning_rate: spec.learning_rate,
        records: u32::try_from(expected / u64::from(of)).unwrap_or(u32::MAX),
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
                per_person: spec.per_person,
                per_site: spec.per_site,
                ..Extra::default()
            },
        },
        committee: committee.collect::<Result<_, _>>()?,
        eligibility: eligibility(store, who)?,
        min_batch: match spec.min_batch {
            0 => spec.companies.saturating_sub(1).max(least),
            stated => stated,
        },
        contributors: spec.companies,
        gathers_until_ms: now_ms.saturating_add(ms(spec.gather_seconds)),
        round_ms: ms(spec.round_seconds),
        patience_ms: crate::aggregation::params::patience_ms(spec.patience_seconds, spec.round_seconds),
        version: spec.version.clone(),
        rehearsed: spec.rehearsed,
        head: spec.train.is_empty().then(|| head_wishes(spec)),
    })
}

fn head_wishes(spec: &CampaignSpec) -> HeadWishes {
    let first_round_seconds = spec.round_seconds.max(FIRST_ROUND_SECONDS);
    let first_round_seconds = spec.first_round_seconds.unwrap_or(first_round_seconds);
    let scale = spec.target_range.map_or(CLASS_SCALE, |_| 1.0);
    let is_table = spec.kind().is_table();
    HeadWishes {
        is_table,
        sums_share: match spec.rounds {
            1 => 1.0,
            _ if is_table => spec.sums_share.unwrap_or(STATISTICS_SHARE),
            _ => spec.sums_share.unwrap_or(SUMS_SHARE),
        },
        scale: spec.scale.unwrap_or(scale),
        prior: spec.prior.unwrap_or(0.0),
        bounds: spec.bounds.clone().unwrap_or_default(),
        first_round_ms: first_round_seconds.saturating_mul(1_000),
    }
}

/// An error as the mistake of a key, with its fix. `outputs` are those of the head, if one is trained.
pub(super) fn refused(error: &ComposeError, outputs: Option<usize>) -> Refused {
    let dimension_of = |length: u32, outputs: usize| (length as usize / outputs).saturating_sub(1);
    let (key, message) = match (error, outputs) {
        (ComposeError::Length { length }, Some(outputs)) => {
            let dimension = dimension_of(*length, outputs);
            ("model", HeadError::TooLarge { outputs, dimension }.to_string())
        }
        (ComposeError::Length { .. }, None) => ("train", format!("{error}; choose a smaller part")),
        (ComposeError::Bound { norm, length }, Some(outputs)) => {
            let steps = |dimension| gradient::steps_for(Trained::head(dimension, outputs).length);
            let mut smaller = (1..dimension_of(*length, outputs)).rev();
            let fitting = smaller.find(|dimension| holds(*norm, steps(*dimension)));
            let other = fitting.map(|dimension| format!(", or plan again with dimension {dimension}"));
            let other = other.unwrap_or_default();
            ("records", format!("{error}; lower `records` or `bounds`{other}"))
        }
        (ComposeError::Bound { .. }, None) => ("records", format!("{error}; lower `records`")),
        (ComposeError::NotImprovable, _) => ("model", error.to_string()),
        (ComposeError::Schema(_), _) => ("slices", error.to_string()),
        (ComposeError::Privacy(_), _) => ("epsilon", error.to_string()),
    };
    Refused::Mistakes(vec![Mistake::new(key, message)])
}
