//! Plans a table campaign: completes its data contract from a public sample, and forecasts its result or its noise.

pub mod sample;

use anyhow::Context as _;
use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_fl::head::plan::beats;
use fieldmark_fl::head::{Label, Scoring};
use fieldmark_fl::registry::{Definition, Setting};
use fieldmark_fl::table::{self, Forecast, Histograms, Layout, Range, Rows, Scenario, Setup, TableTraining};
use fieldmark_node_core::series::campaigns::{comparison_metric, table_contract};
use fieldmark_node_data::{alike, boolean};
use fieldmark_prediction::class_of_column;
use fieldmark_protocol::campaign::CampaignKind;
use fieldmark_protocol::task::Extra;
use fieldmark_results::CommandError;
use serde::Serialize;

use super::{Request, check, choose};
use crate::home::Home;
use crate::services::disclosure;
use crate::training::invalid;

/// Statistics get no larger ε than gives this margin, as a fraction of all records.
const MARGIN: f64 = 0.01;
/// A gain is large if it leaves less than this fraction of the error.
const LARGE_GAIN: f64 = 0.7;
/// The fewest records outside the largest class from which a gain is believed.
const MINORITY_MIN: f64 = 50.0;
/// With fewer of them, a site's model transfers poorly to other populations. The forecast does not simulate those, so a joint model
/// that merely ties with it can still gain.
const SMALL_SITE: f64 = 150.0;

/// Whether the joint model beats a site's own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// Not by 5% of the error.
    LittleGain,
    /// The sample is too small to confirm a gain, or to rule out a large one.
    Uncertain,
    /// Only if the sites' label mixes or populations differ.
    OnlySkewed,
    /// Also if they are the same.
    Worthwhile,
}

/// The campaign at one ε.
#[derive(Debug, Clone)]
pub struct Plan {
    /// Of all rounds.
    pub epsilon: f64,
    /// Its rounds and their noise.
    pub setup: Setup,
    /// The standard deviation of the noise in a column's count, and in a label's.
    pub noise: [f64; 2],
    /// The 95% margin of a column's count, as a fraction of all records that are read.
    pub margin: f64,
    /// Only for an additive model with enough labelled rows.
    pub forecast: Option<(Forecast, Verdict)>,
}

/// The campaign that is proposed, and the alternatives.
#[derive(Debug)]
pub struct Proposal {
    /// With the settings of `chosen`.
    pub spec: CampaignSpec,
    /// The rows of the sample.
    pub rows: usize,
    /// The sample's columns that are not in the contract, each with the reason.
    pub left_out: Vec<(String, &'static str)>,
    /// The metric; `None` for statistics.
    pub scoring: Option<Scoring>,
    /// By ascending ε.
    pub plans: Vec<Plan>,
    /// The plan to write.
    pub chosen: Plan,
    /// What the author should know.
    pub notes: Vec<String>,
    /// Why the comparison may show nothing.
    pub warning: Option<String>,
}

/// Plans the campaign of `request.draft`. If a part of its contract is inferred, the sample's fingerprint is stored in `home`.
///
/// # Errors
/// The request, the contract or the sample allows no campaign.
pub fn plan(request: &Request, home: Option<&Home>) -> anyhow::Result<Proposal> {
    let (mut spec, mut notes, mut left_out) = (request.draft.clone(), Vec::new(), Vec::new());
    let open = |path| sample::open(path, &request.reading, &request.draft);
    let file = request.dataset.as_deref().map(open).transpose()?;
    let mut is_inferred = false;
    if let Some(file) = &file {
        notes.extend(file.unlabelled().map(str::to_owned));
        is_inferred = sample::complete(&mut spec, file, &mut left_out, &mut notes)?;
    }
    let (_, layout) = table_contract(&spec).map_err(|mistake| invalid(mistake.message))?;
    let mut epsilons = request.epsilons.clone();
    epsilons.sort_by(f64::total_cmp);
    epsilons.dedup();
    for epsilon in &epsilons {
        spec.epsilon = *epsilon;
        check(&spec)?;
    }
    let rows = match &file {
        Some(file) => sample::rows(file, &layout, &mut notes)?,
        None => Rows::new(&layout),
    };
    let is_additive = spec.kind() == CampaignKind::Additive;
    let scoring = is_additive
        .then(|| add_metric(&mut spec, request, &layout, &rows))
        .transpose()?;
    let is_stated = request.positive.is_some() || request.draft.positive.is_some();
    if is_additive && !is_stated && spec.positive.as_ref() != positive(&layout, &Rows::new(&layout)) {
        notes.push("the positive class is the rarer one in the sample (override with --positive)".to_owned());
        is_inferred = true;
    }
    let scenarios = Vec::from_iter(epsilons.into_iter().map(|epsilon| Scenario {
        companies: spec.companies,
        records: spec.records,
        aggregators: request.aggregators.into(),
        epsilon,
        delta: spec.delta,
    }));
    let plans = scenarios
        .iter()
        .map(|scenario| Plan::new(scenario, &layout, is_additive));
    let mut plans = plans.collect::<anyhow::Result<Vec<_>>>()?;
    if let Some(scoring) = &scoring {
        let added = match file {
            Some(_) => add_forecasts(&mut plans, (&layout, &rows), &scenarios, scoring),
            None => Err("it needs public rows with labels (--dataset)".to_owned()),
        };
        let note = |why| format!("no forecast of whether the campaign is worth its ε: {why}");
        notes.extend(added.err().map(note));
    }
    let chosen = choose(&plans, |plan| plan.merit(scoring))
        .context("no ε was given")?
        .clone();
    spec.epsilon = chosen.epsilon;
    if is_additive {
        // The comparison reads other records than the rounds, so this much is free.
        (spec.rounds, spec.comparison_epsilon) = (chosen.setup.rounds, chosen.epsilon);
    }
    check(&spec)?;
    if let Some(file) = file.filter(|_| is_inferred && home.is_some()) {
        disclosure::record_contract(&file, &spec, request.draft.column.is_empty(), home)?;
    }
    Ok(Proposal {
        warning: weak_comparison(&spec, &layout, &rows),
        spec,
        rows: rows.len(),
        left_out,
        scoring,
        plans,
        chosen,
        notes,
    })
}

/// The metric of predicted probabilities or values; NaN if it is undefined.
#[must_use]
pub fn score(scoring: &Scoring, predictions: &[(Vec<f32>, Label)]) -> f64 {
    let outputs = predictions.iter().map(|(predicted, label)| match label {
        Label::Class(_) => (predicted.iter().map(|p| p.ln()).collect(), *label),
        Label::Value(_) => (predicted.clone(), *label),
    });
    scoring
        .estimate(outputs)
        .map_or(f64::NAN, |estimate| estimate.value)
}

impl Plan {
    fn new(scenario: &Scenario, layout: &Layout, is_additive: bool) -> anyhow::Result<Self> {
        let (rounds, read) = if is_additive {
            (scenario.rounds(), 0.8)
        } else {
            (1, 1.0)
        };
        let setup = scenario
            .setup(layout, rounds)
            .map_err(|error| invalid(error.message))?;
        let empty = TableTraining::new(&setup, &[vec![0; layout.length(rounds)? as usize]]);
        let histograms = empty.statistics().context("round 1 has no histograms")?;
        Ok(Self {
            epsilon: scenario.epsilon,
            noise: [histograms.noise, histograms.label_noise],
            margin: 1.96 * histograms.noise
                / (read * f64::from(scenario.companies) * f64::from(scenario.records)),
            setup,
            forecast: None,
        })
    }

    /// What [`choose`] compares.
    fn merit(&self, scoring: Option<Scoring>) -> (f64, Option<Verdict>, Option<f64>) {
        let (forecast, verdict) = self.forecast.unzip();
        let gain = match scoring {
            Some(scoring) => forecast.map(|it| scoring.metric.sign() * (it.joint.even - it.alone.even)),
            None => Some(-self.margin.max(MARGIN)),
        };
        (self.epsilon, verdict, gain)
    }
}

/// Adds the requested metric and positive class, or else the defaults.
fn add_metric(
    spec: &mut CampaignSpec,
    request: &Request,
    layout: &Layout,
    rows: &Rows,
) -> anyhow::Result<Scoring> {
    let classes = layout.classes();
    spec.positive = request
        .positive
        .clone()
        .or(spec.positive.take())
        .or_else(|| positive(layout, rows).cloned());
    let (default, unranked) = match classes.len() {
        0 => ("rmse", "mae"),
        2 if spec.positive.is_some() => ("auroc", "accuracy"),
        _ => ("log-loss", "accuracy"),
    };
    spec.metric = Some(request.metric.as_deref().unwrap_or(default).to_owned());
    spec.threshold = request.threshold;
    let extra = comparison_metric(spec, classes, Extra::default());
    let extra = extra.map_err(|mistake| CommandError::usage(format!("--{mistake}")))?;
    let setting = Setting {
        classes: classes.len().try_into()?,
        ..Setting::default()
    };
    let unranked = Definition::named(unranked).map(|metric| Scoring::new(metric, setting));
    Scoring::of(&extra)
        .or(unranked)
        .context("the metric is not defined")
}

/// Of two classes, the one whose name says that it is positive, or else the rarer one.
fn positive<'l>(layout: &'l Layout, rows: &Rows) -> Option<&'l String> {
    let classes = Some(layout.classes()).filter(|classes| classes.len() == 2)?;
    let is_yes =
        |class: &&String| boolean(class) == Some(true) || alike(class, "yes") || alike(class, "positive");
    let counts = classes.iter().zip(Histograms::exact(layout, rows).label);
    let rarer = counts
        .min_by(|one, other| one.1.total_cmp(&other.1))
        .filter(|(_, count)| *count > 0.0);
    class_of_column(&layout.label().name, classes)
        .or(classes.iter().find(is_yes))
        .or(rarer.map(|(class, _)| class))
}

/// The labelled rows outside the largest class; `None` without classes or labels.
fn minority(layout: &Layout, rows: &Rows) -> Option<f64> {
    let mut counts = Histograms::exact(layout, rows).label;
    counts.truncate(layout.classes().len());
    let largest = counts.iter().copied().fold(0.0, f64::max);
    (largest > 0.0).then(|| counts.iter().sum::<f64>() - largest)
}

/// The warning about a comparison whose noise will probably hide a rare class.
fn weak_comparison(spec: &CampaignSpec, layout: &Layout, rows: &Rows) -> Option<String> {
    let held_out = f64::from(spec.companies) * f64::from(spec.records) / 5.0;
    let expected = held_out * minority(layout, rows)? / rows.len() as f64;
    (spec.kind() == CampaignKind::Additive && expected * spec.comparison_epsilon.min(4.0) < 4.0 * MINORITY_MIN).then(|| {
        format!(
            "the final comparison will have only about {expected:.0} held-out records outside the largest class, and may show no \
             score; each company can score the result locally with `fieldmark campaign refit`"
        )
    })
}

/// Adds the forecasts within the metric's range, or returns why there are none.
fn add_forecasts(
    plans: &mut [Plan],
    (layout, rows): (&Layout, &Rows),
    scenarios: &[Scenario],
    scoring: &Scoring,
) -> Result<(), String> {
    let all = table::forecast(layout, rows, scenarios, &|predictions| {
        score(scoring, predictions)
    });
    let minority = minority(layout, rows);
    let has_few = minority.is_some_and(|count| count < MINORITY_MIN);
    let at_site = minority
        .zip(scenarios.first())
        .map(|(count, site)| count / rows.len() as f64 * f64::from(site.records));
    let is_small = at_site.is_some_and(|count| count < SMALL_SITE);
    let clamped = |range: Range| {
        let (least, most) = scoring.metric.range;
        let [even, skewed, low, high] =
            [range.even, range.skewed, range.low, range.high].map(|score| score.clamp(least, most));
        let defined = (even + skewed + low + high).is_finite().then_some(Range {
            even,
            skewed,
            low,
            high,
        });
        defined.ok_or_else(|| {
            format!(
                "{} is undefined for the predictions on the sample; try another --metric or --threshold",
                scoring.metric.title
            )
        })
    };
    let judged = |forecast: Forecast| {
        let forecast = Forecast {
            alone: clamped(forecast.alone)?,
            joint: clamped(forecast.joint)?,
            ..forecast
        };
        let verdict = match verdict(&forecast, scoring, is_small) {
            Verdict::Worthwhile | Verdict::OnlySkewed if has_few => Verdict::Uncertain,
            verdict => verdict,
        };
        Ok((forecast, verdict))
    };
    let all = all.map_err(|error| error.message)?.into_iter().map(judged);
    for (plan, forecast) in plans.iter_mut().zip(all.collect::<Result<Vec<_>, String>>()?) {
        plan.forecast = Some(forecast);
    }
    Ok(())
}

fn verdict(
    Forecast {
        constant,
        alone,
        joint,
    }: &Forecast,
    scoring: &Scoring,
    is_small: bool,
) -> Verdict {
    let error = |score: f64| (scoring.best() - score).abs();
    let wins = |joint, alone| {
        beats(
            error(joint),
            error(alone).min(error(*constant)),
            scoring.metric.name == "accuracy",
        )
    };
    match (wins(joint.even, alone.even), wins(joint.skewed, alone.skewed)) {
        (true, _) => Verdict::Worthwhile,
        (false, true) => Verdict::OnlySkewed,
        (false, false) if error(joint.even) < LARGE_GAIN * error(alone.low).max(error(alone.high)) => {
            Verdict::Uncertain
        }
        (false, false) if is_small && wins(joint.even, *constant) && !wins(alone.even, joint.even) => {
            Verdict::OnlySkewed
        }
        (false, false) => Verdict::LittleGain,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tie_discourages_only_large_sites_with_a_precise_forecast() {
        let scoring = Scoring::new(Definition::named("auroc").unwrap(), Setting::default());
        for (joint, margin, is_small, expected) in [
            (0.92, 0.02, false, Verdict::Worthwhile),
            (0.90, 0.02, false, Verdict::LittleGain),
            (0.90, 0.08, false, Verdict::Uncertain),
            (0.90, 0.02, true, Verdict::OnlySkewed),
            (0.85, 0.02, true, Verdict::LittleGain),
        ] {
            let range = |even: f64| Range {
                even,
                skewed: even,
                low: even - margin,
                high: even + margin,
            };
            let forecast = Forecast {
                constant: 0.5,
                alone: range(0.9),
                joint: range(joint),
            };
            assert_eq!(
                verdict(&forecast, &scoring, is_small),
                expected,
                "{joint} ± {margin}"
            );
        }
    }
}
