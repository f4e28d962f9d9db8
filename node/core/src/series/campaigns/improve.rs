//! From a published model and its feedback series to the campaign that improves it, without a file or a sample.

use fieldmark_api::campaigns::{CampaignSpec, ImproveModel, ImprovementForecast};
use fieldmark_api::challenges::Mistake;
use fieldmark_fl::head::{Objective, embedding, last_layer, plan};
use fieldmark_fl::improvement::{LEARNING_RATE, ROUNDS, detectable_gain, records_needed};
use fieldmark_fl::registry::{Kind, KindInfo};
use fieldmark_fl::table::{Layout, Scenario};
use fieldmark_ledger::campaigns as ledger;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::tasks;
use fieldmark_protocol::campaign::{Campaign, CampaignKind, Improvement, LastLayer, Method};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::release::next_version;
use fieldmark_protocol::task::{
    ColumnLevels, Eligibility, Extra, PIXELS_DEFAULT, RECORDS_MAX, TargetRange, default_min_batch,
};

use super::compose::compose;
use super::draft::{FIRST_ROUND_SECONDS, known, refused, wishes};
use super::{Stage, Trained, progress, table, with_selection};
use crate::aggregation::course;
use crate::privacy::budgets::DELTA_DEFAULT;
use crate::series::feedback::{IMPROVEMENT_EPSILON, RECORDS_DEFAULT};
use crate::specs::challenges::omissions::widened;
use crate::specs::challenges::{is_slow, listed, text_limit};
use crate::specs::spec_file::{Refused, Spec as _};
use crate::views::verdict::campaign_of;

mod series;
mod structured;

pub use series::ModelSeries;

/// The expected number of companies, if no series shows it.
const COMPANIES_DEFAULT: u32 = 3;
/// A series samples a dataset above its limit at no cost, but a campaign does not, so it allows this multiple of the mean report.
const TABLE_HEADROOM: u32 = 5;
/// The same for a head. Isolated mode plans the backbone's time for the whole limit.
const HEAD_HEADROOM: u32 = 2;
const LAYER: &[&str] = &["last_layer.weight", "last_layer.bias"];

/// The part of a model that its improvement trains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ImprovedPart {
    /// A correction of a table model's output.
    Correction,
    /// Its head, with these parameters.
    Head(Trained),
    /// Its own last layer. The campaign is drafted with a placeholder for the basis.
    LastLayer(LastLayer),
    /// The same for a token classifier with these tags.
    Tagger(LastLayer, Vec<String>),
    /// A matrix after its embeddings.
    Embedding(LastLayer),
}

impl ImprovedPart {
    const fn layer(&self) -> Option<&LastLayer> {
        match self {
            Self::Correction | Self::Head(_) => None,
            Self::LastLayer(layer) | Self::Tagger(layer, _) | Self::Embedding(layer) => Some(layer),
        }
    }

    fn kind(&self) -> Option<&'static KindInfo> {
        match self {
            Self::Correction | Self::Head(_) | Self::LastLayer(_) => None,
            Self::Tagger(..) => Kind::Entities.structured(),
            Self::Embedding(_) => Kind::Retrieval.structured(),
        }
    }
}

/// A release of this identity, with what its files and its series show.
#[derive(Debug)]
pub struct Improvable {
    /// The release.
    pub base: ReleaseView,
    /// Its model's series, if it has one.
    pub series: Option<ModelSeries>,
    /// The levels of a table model's columns.
    pub columns: Vec<ColumnLevels>,
    /// What is trained.
    pub part: ImprovedPart,
    /// The range of a regressor's target, as far as the model shows it.
    pub target_range: Option<[f64; 2]>,
}

impl Improvable {
    /// The campaign that a request asks for, and its forecast.
    ///
    /// # Errors
    /// [`Refused`] with all that keeps the campaign from being signed.
    pub fn draft(
        &self,
        request: &ImproveModel,
        store: &dyn Read,
        now_ms: u64,
    ) -> Result<(Campaign, ImprovementForecast), Refused> {
        let mut spec = self.spec(request, store)?;
        let mut checks = known(&spec, store, &self.base.author)?;
        checks.need(!self.is_implicitly_open(request), "open", || {
            "anyone could join this campaign and spoil its result, so state who may join".to_owned()
        });
        Refused::if_any(checks.0)?;
        let series = self.series.as_ref();
        let records = request
            .records
            .or(series.map(|series| series.records))
            .unwrap_or(RECORDS_DEFAULT);
        let mut extra = self.measures();
        let labels = &self.base.release.labels;
        let classes = match &self.part {
            ImprovedPart::Tagger(_, tags) => tags.clone(),
            _ if labels.is_empty() => extra.classes.clone(),
            _ => labels.clone(),
        };
        if classes.is_empty() && self.part.kind().is_none() {
            let stated = series.and_then(|series| series.task.statistics.extra.target_range);
            let ranges = stated.into_iter().chain(self.range_after_training(store)?);
            let widest = ranges.max_by_key(|range| range.high_micro - range.low_micro);
            let widest = stated.filter(|_| extra.contract.is_some()).or(widest);
            spec.target_range = widest.map(|range| range.ends().into()).or(self.target_range);
        }
        let trained = self.add_training(&mut spec, &classes, records)?;
        let mut wishes = wishes(&spec, store, now_ms, (self.base.id, trained))?;
        // One record in five is held out.
        wishes.records = (spec.companies.saturating_mul(records).saturating_mul(4) / 5).max(1);
        if self.part.kind().is_none() {
            extra.score = wishes.statistics.extra.score;
            extra.target_range = wishes.statistics.extra.target_range;
        }
        wishes.statistics.extra = extra;
        wishes.statistics.paired = false;
        if let Some(inherited) = self.inherited_eligibility(request) {
            wishes.eligibility = inherited.clone();
        }
        let mut terms = Improvement {
            columns: self.columns.clone(),
            classes,
            ..Improvement::default()
        };
        terms.findings = series
            .map(|series| series.parent_findings(&terms))
            .unwrap_or_default();
        let outputs = matches!(self.part, ImprovedPart::Head(_)).then(|| labels.len().max(1));
        let mut campaign = compose(wishes)
            .and_then(|campaign| with_selection(campaign, terms))
            .map_err(|error| refused(&error, outputs))?;
        campaign.method = match (campaign.method, self.part.layer().cloned()) {
            (Method::HeadImprovement(plan, terms), Some(layer)) => match self.part {
                ImprovedPart::Embedding(_) => Method::Embedding(plan, terms, layer),
                _ => Method::LastLayer(plan, terms, layer),
            },
            (method, _) => method,
        };
        let mut forecast = self.forecast(spec, request, records);
        forecast
            .warnings
            .extend(series.and_then(|series| series.budget_warning(&campaign)));
        Ok((campaign, forecast))
    }

    /// Whether its campaign would publish a basis of a restricted model's features.
    #[must_use]
    pub const fn discloses_restricted_features(&self) -> bool {
        self.part.layer().is_some() && self.base.release.restriction.is_some()
    }

    /// Who may report to the series, unless the request states who may join.
    fn inherited_eligibility(&self, request: &ImproveModel) -> Option<&Eligibility> {
        let series = self.series.as_ref().filter(|_| !states_eligibility(request))?;
        Some(&series.task.eligibility)
    }

    /// Whether anyone could join, although the request does not say so. An open series is no such statement.
    fn is_implicitly_open(&self, request: &ImproveModel) -> bool {
        let inherited = self.inherited_eligibility(request);
        !states_eligibility(request) && inherited.is_none_or(|inherited| *inherited == Eligibility::Open)
    }

    const fn has_backbone(&self) -> bool {
        !matches!(self.part, ImprovedPart::Correction)
    }

    /// The range of the campaign that made the base, widened as far as its held-out records were clipped.
    fn range_after_training(&self, store: &dyn Read) -> Result<Option<TargetRange>, StoreError> {
        let Some((view, last)) = campaign_of(store, &self.base)?.zip(self.base.release.trained) else {
            return Ok(None);
        };
        let step = tasks::task(store, &last)?.filter(|step| step.task.is_selection());
        let selection = step
            .map(|step| course::read_selection(store, &view, &step))
            .transpose()?;
        let clipped = selection.flatten().and_then(|selection| selection.omitted);
        let range = view.campaign.round.statistics.extra.target_range;
        Ok(range
            .zip(clipped)
            .map(|(range, share)| widened(range, share.range_factor())))
    }

    /// The request with its defaults, except for the settings of the trainer.
    fn spec(&self, request: &ImproveModel, store: &dyn Read) -> Result<CampaignSpec, StoreError> {
        let series = self.series.as_ref();
        let task = series.map(|series| &series.task);
        let seats = task.iter().flat_map(|task| &task.committee);
        let epsilon = request.epsilon.unwrap_or(IMPROVEMENT_EPSILON);
        let named = listed(request.eligible.as_deref()).map(<[_]>::len);
        let inherited = self
            .inherited_eligibility(request)
            .and_then(Eligibility::listed_count);
        let least = default_min_batch(named.or(inherited), request.companies);
        let inferred = series.map_or(COMPANIES_DEFAULT, |series| series.companies);
        let companies = request
            .companies
            .or(named.and_then(|count| u32::try_from(count).ok()))
            .unwrap_or(inferred.max(least));
        let of_series = task.map_or(least, |task| task.min_batch).min(companies);
        let headroom = if self.has_backbone() {
            HEAD_HEADROOM
        } else {
            TABLE_HEADROOM
        };
        let mean = series.map_or(RECORDS_DEFAULT, |series| series.records);
        let records_max =
            (mean.next_multiple_of(100) * headroom).max(task.map_or(0, |task| task.statistics.records_max));
        let window_seconds = task.map_or(0, |task| {
            task.closes_at_ms.saturating_sub(task.opens_at_ms) / 1_000
        });
        Ok(CampaignSpec {
            name: request.name.clone().map_or_else(|| self.free_name(store), Ok)?,
            about: format!("Improves {} on the companies' data.", self.base.label()),
            version: self.free_version(store)?,
            slices: vec![table::SLICE.to_owned()],
            committee: (request.committee.clone())
                .unwrap_or_else(|| seats.map(|seat| seat.node_key.to_string()).collect()),
            epsilon,
            delta: DELTA_DEFAULT,
            companies,
            min_batch: least.max(companies.saturating_sub(1)).max(of_series),
            records: request.records.unwrap_or(records_max.min(RECORDS_MAX)),
            // The first round runs the model, as a window does.
            first_round_seconds: Some(window_seconds.max(FIRST_ROUND_SECONDS)),
            eligible: request.eligible.clone(),
            endorsed_by: request.endorsed_by.clone(),
            open: request.open,
            ..CampaignSpec::example()
        })
    }

    /// The terms of the series that decide which datasets are accepted, and how the model reads them.
    fn measures(&self) -> Extra {
        let release = &self.base.release;
        let stated = self
            .series
            .as_ref()
            .map(|series| series.task.statistics.extra.clone());
        let stated = stated.unwrap_or_else(|| Extra {
            text_bytes_max: text_limit(release).unwrap_or(0),
            plans_by_size: is_slow(release),
            ..Extra::default()
        });
        if let Some(info) = self.part.kind() {
            return structured::measures(info, &self.part, &stated);
        }
        let extra = Extra {
            missing_views: true,
            classes: stated.classes,
            positive: stated.positive,
            threshold_micro: stated.threshold_micro,
            per_person: stated.per_person,
            text_bytes_max: stated.text_bytes_max,
            // Without a stated limit, an image would pay for both the training and the selection.
            pixels_max: match stated.pixels_max {
                0 if self.has_backbone() => PIXELS_DEFAULT,
                pixels => pixels,
            },
            plans_by_size: stated.plans_by_size && self.has_backbone(),
            ..Extra::default()
        };
        extra.with_contract(stated.contract.map(|contract| *contract))
    }

    /// Sets the trainer's settings for so many records of each company, and returns what it trains.
    fn add_training(
        &self,
        spec: &mut CampaignSpec,
        classes: &[String],
        records: u32,
    ) -> Result<Trained, Refused> {
        let unfit = |message: String| Refused::Mistakes(vec![Mistake::new("model", message)]);
        if classes.is_empty() && spec.target_range.is_none() && self.part.kind().is_none() {
            let label = self.base.label();
            return Err(unfit(format!(
                "{label} has no classes and no public target range; first create a feedback series that states the range"
            )));
        }
        spec.comparison_epsilon = spec.epsilon;
        let outputs = classes.len().max(1);
        let (head, settings): (_, fn(&plan::Scenario, f64) -> plan::Settings) = match &self.part {
            ImprovedPart::Head(head) => (head.clone(), plan::improving),
            ImprovedPart::LastLayer(layer) => {
                let length = last_layer::length(outputs, layer.directions as usize);
                (named(LAYER, length), plan::improving_last_layer)
            }
            ImprovedPart::Tagger(layer, _) => {
                let length = last_layer::words::length(outputs, layer.directions as usize);
                (named(LAYER, length), plan::improving_tagger)
            }
            ImprovedPart::Embedding(layer) => {
                let length = embedding::length(layer.width as usize, layer.directions as usize);
                (named(&["matrix"], length), plan::improving_embedding)
            }
            ImprovedPart::Correction => {
                spec.kind = Some(CampaignKind::Additive.name().to_owned());
                spec.rounds = ROUNDS;
                spec.learning_rate = LEARNING_RATE;
                let layout = Layout::of_levels(&self.columns, classes, spec.target_range.map(Into::into));
                let length = layout.and_then(|layout| layout.length(ROUNDS));
                return Ok(named(&["effects"], length.map_err(|error| unfit(error.message))?));
            }
        };
        let scenario = plan::Scenario {
            companies: spec.companies,
            records,
            aggregators: u8::try_from(spec.committee.len()).unwrap_or(u8::MAX),
            delta: spec.delta,
            plans_by_size: self.measures().plans_by_size,
            objective: spec
                .target_range
                .map_or(Objective::Classes, |[low, high]| Objective::Value { low, high }),
            outputs,
            dimension: Some(match &self.part {
                ImprovedPart::Embedding(layer) => layer.directions as usize,
                _ => (head.length as usize / outputs).saturating_sub(1),
            }),
            seed: 0,
            scoring: None,
        };
        let settings = settings(&scenario, spec.epsilon);
        // The settings' bounds are fractions of the expected records, and a campaign's of its limit.
        let filled = f64::from(records) / f64::from(spec.records);
        spec.bounds = Some(settings.bounds.iter().map(|bound| bound * filled).collect());
        spec.rounds = settings.rounds;
        spec.clip = settings.clip;
        spec.learning_rate = settings.learning_rate;
        spec.sums_share = Some(settings.sums_share);
        spec.scale = Some(settings.scale);
        spec.prior = Some(settings.prior);
        Ok(head)
    }

    /// The forecast for companies with `all` records each, of which it counts the usable ones.
    fn forecast(&self, spec: CampaignSpec, request: &ImproveModel, all: u32) -> ImprovementForecast {
        let series = self.series.as_ref();
        let records = series.map_or(all, |series| series.usable_records(request.records));
        let scenario = Scenario {
            companies: spec.companies,
            records,
            aggregators: u32::try_from(spec.committee.len()).unwrap_or(u32::MAX),
            epsilon: spec.epsilon,
            delta: spec.delta,
        };
        let total = f64::from(spec.companies) * f64::from(records);
        let needed = records_needed(&scenario, spec.target_range.is_some()).filter(|needed| total < *needed);
        let too_few = needed.map(|needed| {
            format!(
                "the companies have about {total} usable records together, but any verdict at ε = {} needs about {needed:.0}; they would pay for nothing",
                spec.epsilon
            )
        });
        ImprovementForecast {
            warnings: Vec::from_iter(too_few),
            model: self.base.label(),
            version: spec.version,
            series: series.map(|series| series.task.name.clone()),
            companies: spec.companies,
            records,
            unusable_records: all.checked_sub(records).filter(|count| *count > 0),
            epsilon: spec.epsilon,
            columns: self.columns.iter().map(|column| column.name.clone()).collect(),
            last_layer: matches!(self.part, ImprovedPart::LastLayer(_) | ImprovedPart::Tagger(..)),
            kind: self.part.kind().map(|info| info.name.to_owned()),
            public_rows: None,
            public_labels: false,
            regression: spec.target_range.is_some(),
            detectable_gain: detectable_gain(&scenario).filter(|_| self.part.kind().is_none()),
            findings: series.and_then(|series| series.forecasts(self)),
        }
    }

    /// A name that no known campaign has, so that companies can join by it.
    fn free_name(&self, store: &dyn Read) -> Result<String, StoreError> {
        let taken = ledger::campaigns(store)?;
        let stem = format!("{:.48}-improved", self.base.release.name);
        let numbered = (2..taken.len() + 2).map(|number| format!("{stem}-{number}"));
        let mut names = std::iter::once(stem.clone()).chain(numbered);
        Ok(names
            .find(|name| taken.iter().all(|view| view.campaign.name() != name))
            .unwrap_or_default())
    }

    /// The next minor version that is neither published nor the result of a running campaign.
    fn free_version(&self, store: &dyn Read) -> Result<String, StoreError> {
        let releases = catalogue::of_model(store, &self.base.model())?;
        let mut taken = Vec::from_iter(releases.iter().map(|view| view.release.version.clone()));
        for view in ledger::campaigns(store)? {
            if view.author == self.base.author
                && releases
                    .iter()
                    .any(|release| view.campaign.base() == Some(release.id))
                && !matches!(progress(store, &view)?.stage, Stage::Finished | Stage::Stopped)
            {
                taken.push(view.campaign.version);
            }
        }
        let mut version = next_version(&self.base.release.version);
        while taken.contains(&version) {
            version = next_version(&version);
        }
        Ok(version)
    }
}

fn named(parameters: &[&str], length: u32) -> Trained {
    Trained {
        parameters: parameters.iter().copied().map(str::to_owned).collect(),
        length,
    }
}

const fn states_eligibility(request: &ImproveModel) -> bool {
    request.open || request.eligible.is_some() || request.endorsed_by.is_some()
}

#[cfg(test)]
mod tests;
