//! What the comparison of a campaign measures, from the keys of its file.

use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_api::challenges::Mistake;
use fieldmark_fl::registry::Definition;
use fieldmark_fl::schema::{ENTRIES_MAX, Schema, SchemaParams};
use fieldmark_protocol::campaign::comparison_sites_max;
use fieldmark_protocol::task::{Extra, ScoreKind, Statistics};

use super::draft::contract_sections;
use super::{Wishes, table};
use crate::aggregation::params::{extra_params, statistics_params};
use crate::specs::challenges::ranking::{self, Keys};
use crate::specs::challenges::{SpecError, target_range};
use crate::specs::spec_file::Refused;

/// The numbers of bins that are tried in turn if the default does not leave room for every site.
const FEWER_BINS: [u32; 4] = [24, 16, 12, 8];

/// Adds the metric, the positive class and the threshold of the comparison to `extra`, for a model with these classes.
///
/// # Errors
/// The key that does not fit the model or the other keys.
pub fn comparison_metric(
    spec: &CampaignSpec,
    classes: &[String],
    mut extra: Extra,
) -> Result<Extra, Mistake> {
    let keys = Keys {
        metric: spec.metric.as_deref().or(table::default_metric(spec)),
        threshold: spec.threshold,
        bins: spec.bins,
        multi_label: false,
        has_public_rows: spec.public_rows.is_some(),
    };
    extra.target_range = target_range(spec.target_range).unwrap_or_default();
    extra.score = extra
        .target_range
        .map_or(ScoreKind::Correct, |_| ScoreKind::Closeness);
    let usual = extra.score.name();
    if let Some(found) = keys
        .metric
        .filter(|name| keys.definition().is_none() && !name.eq_ignore_ascii_case(usual))
    {
        return Err(Mistake::new(
            "metric",
            format!(
                "expected one of {usual}, {}; found '{found}'",
                ranking::names(false)
            ),
        ));
    }
    if spec.bins.is_some() && !keys.definition().is_some_and(Definition::is_binned) {
        return Err(Mistake::new(
            "bins",
            "only a binned metric, such as auroc, has bins",
        ));
    }
    if (keys.needs_classes() || spec.positive.is_some())
        && extra.target_range.is_none()
        && extra.classes.is_empty()
    {
        extra.classes = classes.to_vec();
    }
    if let Some(name) = &spec.positive {
        let found = (0..=u16::MAX)
            .zip(&extra.classes)
            .find(|(_, class)| *class == name);
        extra.positive = Some(found.ok_or_else(|| SpecError::Positive(name.clone()))?.0);
    }
    keys.apply(&mut extra, 1)?;
    extra
        .check()
        .map_err(|error| Mistake::new("metric", error.to_string()))?;
    Ok(extra)
}

/// Adds the contract and the metric, for a model with these classes.
pub(super) fn add_measures(
    spec: &CampaignSpec,
    classes: &[String],
    wishes: &mut Wishes,
) -> Result<(), Refused> {
    let sites = match spec.per_site {
        true => comparison_sites_max(wishes.contributors.max(wishes.min_batch), &wishes.eligibility),
        false => 1,
    };
    let stated = with_measures(spec, classes, wishes.statistics.clone(), sites)?;
    let fits = |statistics: &Statistics| ranking::fits(&comparison_params(statistics), sites);
    // A layout that is invalid by itself is reported when the campaign is composed.
    let schema = Schema::new(&comparison_params(&stated)).ok();
    let Some(schema) = schema.filter(|_| !fits(&stated)) else {
        wishes.statistics = stated;
        return Ok(());
    };
    let with_bins = |bins: u32| {
        let mut spec = spec.clone();
        spec.bins = Some(bins);
        with_measures(&spec, classes, wishes.statistics.clone(), sites).ok()
    };
    let fewer = FEWER_BINS.into_iter().filter(|_| spec.bins.is_none());
    let smaller = fewer.filter_map(with_bins).find(fits);
    wishes.statistics = smaller.ok_or_else(|| {
        let message = format!(
            "the comparison of {sites} sites with {} values each exceeds the share limit of {ENTRIES_MAX} values; use fewer \
             companies, slices or bins",
            schema.len()
        );
        Refused::Mistakes(vec![Mistake::new("per_site", message)])
    })?;
    Ok(())
}

/// The layout of a report on the base and the result.
fn comparison_params(statistics: &Statistics) -> SchemaParams {
    SchemaParams {
        models: 2,
        ..statistics_params(statistics)
    }
}

/// Paired sums are added only if a share has room for those of so many sites.
fn with_measures(
    spec: &CampaignSpec,
    classes: &[String],
    mut statistics: Statistics,
    sites: u32,
) -> Result<Statistics, Refused> {
    let mut extra = statistics.extra.clone();
    if let Some(contract) = contract_sections(spec).contract(classes) {
        if contract.has_shares() {
            extra.classes = contract.class_names();
        }
        extra = extra.with_contract(Some(contract));
        extra.check().map_err(SpecError::Measures)?;
    }
    extra = comparison_metric(spec, classes, extra).map_err(|mistake| Refused::Mistakes(vec![mistake]))?;
    statistics.paired = extra.contract.is_none() && extra.ranking.is_none();
    // The base of an additive campaign is constant, so nothing is gained by pairing with it.
    if spec.kind.is_none() {
        let mut params = comparison_params(&statistics);
        ranking::pair(
            &mut extra,
            fieldmark_protocol::task::Pairing::default(),
            |paired| {
                params.statistics.extra = extra_params(paired);
                ranking::fits(&params, sites)
            },
        );
    }
    statistics.extra = extra;
    Ok(statistics)
}
