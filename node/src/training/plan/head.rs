//! Builds a head on a backbone's vectors, rehearses its training, and writes the base package.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_fl::head::plan::{Forecast, Plan, Scenario, rare_class};
use fieldmark_fl::head::{self, Example, Label, Objective, Scoring};
use fieldmark_fl::registry::{AUROC, BALANCED_ACCURACY};
use fieldmark_node_core::specs::challenges;
use fieldmark_package::head::{NewHead, attach};
use fieldmark_pipeline::models::Models;
use fieldmark_pipeline::{Context, absolute};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::CLASSES_MAX;

use super::data::{self, Data};
use super::{Request, add_metric, check};
use crate::home::Home;
use crate::services::disclosure;
use crate::training::features::{self, Row};
use crate::training::metric::Metric;
use crate::training::{invalid, refused, size};

/// Most rows that the backbone runs on.
const ROWS_MAX: u32 = 3_000;
/// Fewer labelled rows say little about a class.
const FEW_ROWS: usize = 50;
/// The versions of the base and of the result.
const VERSIONS: (&str, &str) = ("1.0.0", "1.1.0");
/// The default length of round 1, and the longest that is proposed, in seconds.
const FIRST_ROUND_SECONDS: (u64, u64) = (3_600, 7 * 24 * 3_600);

/// The model that the head reads.
struct Backbone {
    /// Owns the package that was made of a model file.
    models: Models,
    directory: PathBuf,
    title: String,
}

/// The rehearsals of a head campaign, and the campaign that is proposed.
#[derive(Debug)]
pub struct Proposal {
    pub backbone: String,
    pub spec: CampaignSpec,
    /// Empty for regression.
    pub classes: Vec<String>,
    pub rows: usize,
    pub labelled_rows: usize,
    pub metric: Metric,
    pub plans: Vec<Plan>,
    pub chosen: Plan,
    pub notes: Vec<String>,
}

/// Plans a head campaign. With `package`, writes the base package there, and stores the fingerprint of the rows in `home`.
///
/// # Errors
/// The request, the rows or the backbone allow no campaign, or the package cannot be written.
pub fn plan(
    host: &Context,
    request: &Request,
    package: Option<&Path>,
    home: Option<&Home>,
    is_restricted: &dyn Fn(&RecordId) -> anyhow::Result<bool>,
) -> anyhow::Result<Proposal> {
    let mut spec = request.draft.clone();
    for epsilon in &request.epsilons {
        spec.epsilon = *epsilon;
        check(&spec)?;
    }
    let mut data = open(host, request, None)?;
    spec.slices = data.slices();
    check(&spec)?;

    // A regression's range is known only once the rows are read, and any range shows whether the metric fits.
    let mut probe = spec.clone();
    probe.target_range = data.classes.is_empty().then_some([0.0, 1.0]);
    add_metric(&mut probe, request, &data.classes)?;
    let backbone = Backbone::find(host, &request.model, is_restricted)?;
    let is_slow = backbone
        .models
        .first()
        .is_some_and(|(_, _, release)| challenges::is_slow(release));
    spec.plans_by_size = spec.plans_by_size.or(is_slow.then_some(true));
    if backbone.has_named_columns() {
        data = open(host, request, Some(&backbone))?;
    }
    data.notes.iter().for_each(|note| host.note(note));
    let (rows, mut notes) = backbone.examples(host, &data)?;
    let names = backbone.class_vectors(host, &data)?;
    if data.classes.is_empty() {
        spec.target_range = Some(target_range(request, &rows, &mut notes)?);
        check(&spec)?;
    }
    let request = &with_default_metric(request.clone(), &rows, &data.classes, &mut notes);
    notes.iter().for_each(|note| host.note(note));

    let scoring = add_metric(&mut spec, request, &data.classes)?;
    let metric = Metric::of(scoring, spec.target_range.is_some());
    let plans = rehearse(
        request,
        &scenario(request, &spec, &data, scoring),
        (&rows, &names),
        host,
    )?;
    let chosen = choose(&plans, metric).context("no ε was given")?;
    let spec = with_settings(spec, chosen, package);
    if let Some(package) = package {
        check(&spec)?;
        let (linear, bounds) = (&chosen.head.linear, &chosen.settings.bounds);
        size::check(linear.outputs(), linear.dimension(), spec.records, bounds)?;
        let record = |rows| disclosure::record(rows, &chosen.head, home);
        let fingerprint = data.file().map(record).transpose()?;
        let new = NewHead {
            name: &spec.name,
            version: VERSIONS.0,
            head: &chosen.head,
            labels: &data.classes,
            fingerprint: fingerprint.as_deref(),
        };
        attach(&backbone.directory, package, &new)?;
    }
    Ok(Proposal {
        backbone: backbone.title,
        spec,
        classes: data.classes,
        rows: rows.len(),
        labelled_rows: rows.iter().filter(|row| row.label.is_some()).count(),
        metric,
        chosen: chosen.clone(),
        plans,
        notes: [data.notes, notes].concat(),
    })
}

/// Opens the rows. A backbone that takes columns by name decides which of them are features.
fn open(host: &Context, request: &Request, backbone: Option<&Backbone>) -> anyhow::Result<Data> {
    let signatures = backbone.iter().flat_map(|backbone| backbone.models.signatures());
    let inputs: Vec<_> = signatures
        .flat_map(|signature| signature.inputs.clone())
        .collect();
    let spinner = host.spinner("reading the data");
    let data = Data::open(&**host, request, &inputs);
    spinner.finish_and_clear();
    data
}

impl Backbone {
    fn find(
        host: &Context,
        model: &str,
        is_restricted: &dyn Fn(&RecordId) -> anyhow::Result<bool>,
    ) -> anyhow::Result<Self> {
        let spinner = host.spinner("loading the model");
        let models = Models::find(host, &[model.to_owned()], &spinner);
        spinner.finish_and_clear();
        let models = models?;
        let (id, directory, release) = models.first().context("the model was not found")?;
        let (directory, title) = (
            absolute(directory)?,
            format!("{}@{}", release.name, release.version),
        );
        if let Some(id) = id
            && is_restricted(&id)?
        {
            return Err(refused(format!(
                "{title} is restricted, but a campaign publishes its base model with all weights; use a public model"
            )));
        }
        Ok(Self {
            models,
            directory,
            title,
        })
    }

    fn has_named_columns(&self) -> bool {
        let signatures = self.models.signatures();
        signatures.iter().any(|signature| signature.columns().len() > 1)
    }

    /// The vectors and labels of the rows, and notes for the author.
    fn examples(&self, host: &Context, data: &Data) -> anyhow::Result<(Vec<Example>, Vec<String>)> {
        let Some(file) = data.file() else {
            return Ok((Vec::new(), Vec::new()));
        };
        let (model, limit) = (self.directory.to_string_lossy(), Some(ROWS_MAX as usize));
        let (rows, mut notes) = features::vectors(host, &model, file, &data.slices(), limit)?;
        let records = file.summary().records;
        if records > u64::from(ROWS_MAX) {
            notes.push(format!("using {} evenly spaced rows of {records}", rows.len()));
        }
        let example = |row: Row| Example {
            label: data.label(&row.target),
            views: row.views,
        };
        Ok((rows.into_iter().map(example).collect(), notes))
    }

    /// The vectors of the class names; none unless the backbone takes text.
    fn class_vectors(&self, host: &Context, data: &Data) -> anyhow::Result<Vec<Vec<f32>>> {
        let texts = data.class_texts();
        let vectors = if texts.is_empty() {
            None
        } else {
            features::text_vectors(host, &self.directory.to_string_lossy(), &texts)?
        };
        if vectors.is_none() && data.file().is_none() {
            let cause = if texts.is_empty() {
                "the class names are not words".to_owned()
            } else {
                format!("{} does not take text", self.title)
            };
            return Err(invalid(format!(
                "{cause}, so the head cannot be built from the class names alone; pass some public rows with --dataset, \
                 labelled or not"
            )));
        }
        Ok(vectors.unwrap_or_default())
    }
}

/// The stated range of a regression's target, or else that of the rows.
fn target_range(request: &Request, rows: &[Example], notes: &mut Vec<String>) -> anyhow::Result<[f64; 2]> {
    let targets = rows.iter().filter_map(|row| match row.label {
        Some(Label::Value(value)) => Some(value),
        _ => None,
    });
    let Some([low, high]) = request.draft.target_range else {
        let [low, high] = data::range_of(targets)?;
        notes.push(format!(
            "using the target range {low}..{high}, from the rows; training clamps targets to it (override with --target-range)"
        ));
        return Ok([low, high]);
    };
    let outside = targets.filter(|value| !(low..=high).contains(value)).count();
    if outside > 0 {
        notes.push(format!(
            "the target is outside {low}..{high} in {outside} of {} rows; training clamps it",
            rows.len()
        ));
    }
    Ok([low, high])
}

/// Unless the author states a metric, replaces accuracy if a class is rare, or if one of two may be.
fn with_default_metric(
    mut request: Request,
    rows: &[Example],
    classes: &[String],
    notes: &mut Vec<String>,
) -> Request {
    let labels = Vec::from_iter(rows.iter().filter_map(|row| row.label));
    let (rare, is_binary) = (rare_class(rows, classes.len()), classes.len() == 2);
    let suspected = (is_binary && labels.len() < FEW_ROWS).then_some(1);
    let Some(name) = rare.or(suspected).and_then(|class| classes.get(class)) else {
        return request;
    };
    let count = labels
        .iter()
        .filter(|label| Some(**label) == rare.map(Label::Class))
        .count();
    if rare.is_some() && count < FEW_ROWS {
        notes.push(format!(
            "the class '{name}' has only {count} of {} labelled rows; a forecast that depends on it is unreliable below {FEW_ROWS}",
            labels.len()
        ));
    }
    if request.metric.is_none() && classes.len() <= usize::from(CLASSES_MAX) {
        let mut metric = &BALANCED_ACCURACY;
        if is_binary && request.threshold.is_none() {
            metric = &AUROC;
            request.positive.get_or_insert_with(|| name.clone());
        }
        request.metric = Some(metric.name.to_owned());
        notes.push(format!(
            "using the metric {}, because accuracy would hide a rare class (override with --metric)",
            metric.name
        ));
    }
    request
}

fn scenario(request: &Request, spec: &CampaignSpec, data: &Data, scoring: Option<Scoring>) -> Scenario {
    let value = |[low, high]: [f64; 2]| Objective::Value { low, high };
    Scenario {
        companies: request.draft.companies,
        records: request.draft.records,
        aggregators: request.aggregators,
        delta: request.draft.delta,
        plans_by_size: spec.plans_by_size == Some(true),
        objective: spec.target_range.map_or(Objective::Classes, value),
        outputs: data.outputs(),
        dimension: request.dimension.map(|dimension| dimension as usize),
        seed: 1,
        scoring,
    }
}

/// One plan for each ε, in ascending order.
fn rehearse(
    request: &Request,
    scenario: &Scenario,
    (rows, names): (&[Example], &[Vec<f32>]),
    host: &Context,
) -> anyhow::Result<Vec<Plan>> {
    let mut epsilons = request.epsilons.clone();
    epsilons.sort_by(f64::total_cmp);
    epsilons.dedup();
    let bar = host.bar(100, "rehearsing");
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the fraction is between 0 and 1"
    )]
    let mut progress = |fraction: f64| bar.set_position((fraction * 100.0) as u64);
    let plans = head::plan::plan(scenario, rows, names, &epsilons, &mut progress);
    bar.finish_and_clear();
    plans.map_err(|error| invalid(error.to_string()))
}

fn choose(plans: &[Plan], metric: Metric) -> Option<&Plan> {
    // A campaign gains only what neither the base nor one company alone achieves.
    let gain = |Forecast { all, .. }: &Forecast| {
        let over = |other: f64| metric.gain(all.joint - other);
        over(all.base).min(over(all.alone))
    };
    super::choose(plans, |plan| {
        let forecast = plan.forecast.as_ref();
        (
            plan.epsilon,
            forecast.is_some_and(|it| it.is_worthwhile),
            forecast.map(gain),
        )
    })
}

fn with_settings(spec: CampaignSpec, plan: &Plan, package: Option<&Path>) -> CampaignSpec {
    let settings = &plan.settings;
    let directory = package.and_then(Path::file_name).unwrap_or_default();
    // In isolated mode, round 1 includes the features; this allows a second for each view.
    let seconds = u64::from(spec.records) * spec.slices.len() as u64;
    let (usual, longest) = FIRST_ROUND_SECONDS;
    let rehearsed = |forecast: &Forecast| [forecast.all.base, forecast.all.joint];
    let rehearsed = plan
        .forecast
        .as_ref()
        .filter(|_| spec.target_range.is_none() && spec.metric.is_none())
        .map(rehearsed);
    CampaignSpec {
        model: format!("./{}", directory.to_string_lossy()),
        version: VERSIONS.1.to_owned(),
        epsilon: plan.epsilon,
        rounds: settings.rounds,
        clip: settings.clip,
        learning_rate: settings.learning_rate,
        sums_share: Some(settings.sums_share),
        scale: Some(settings.scale),
        prior: Some(settings.prior),
        bounds: Some(settings.bounds.clone()),
        first_round_seconds: (seconds > usual).then_some(seconds.min(longest)),
        rehearsed: rehearsed.map(|scores| scores.map(|score| (score * 1e3).round() / 1e3)),
        ..spec
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::head::plan::{Scores, Settings};
    use fieldmark_fl::head::{Head, Linear, Projection};
    use fieldmark_node_core::specs::spec_file::Spec as _;

    use super::*;

    /// A plan whose joint model has this score over all classes, where one company alone has 0.74.
    fn planned(epsilon: f64, joint: Option<f64>) -> Plan {
        let scores = |joint: f64| Scores {
            base: 0.5,
            alone: 0.74,
            joint,
            refitted: joint + 0.01,
        };
        Plan {
            epsilon,
            head: Head {
                projection: Projection::new(vec![0.0; 2], vec![1.0; 6]).unwrap(),
                linear: Linear::new(vec![0.0; 6], vec![0.0; 2]).unwrap(),
            },
            settings: Settings {
                rounds: 2,
                sums_share: 0.6,
                clip: 0.5,
                learning_rate: 3.0,
                scale: 20.0,
                prior: 0.0,
                bounds: vec![0.12, 0.03],
            },
            forecast: joint.map(|joint| Forecast {
                own: scores(joint + 0.05),
                all: scores(joint),
                even: scores(joint + 0.01),
                range: [joint - 0.03, joint + 0.04].map(scores),
                is_worthwhile_if_even: false,
                hostile: joint - 0.1,
                is_simulated: true,
                is_worthwhile: joint > 0.75,
            }),
        }
    }

    fn chosen(joint: [Option<f64>; 4]) -> f64 {
        let plans = [1.0, 2.0, 4.0, 8.0].into_iter().zip(joint);
        let plans: Vec<Plan> = plans.map(|(epsilon, joint)| planned(epsilon, joint)).collect();
        choose(&plans, Metric::Accuracy).unwrap().epsilon
    }

    #[test]
    fn an_epsilon_above_four_is_chosen_only_if_no_smaller_one_is_worthwhile() {
        assert_eq!(chosen([0.76, 0.84, 0.86, 0.89].map(Some)), 4.0);
        assert_eq!(chosen([0.76, 0.858, 0.86, 0.89].map(Some)), 2.0);
        assert_eq!(chosen([0.3, 0.54, 0.71, 0.79].map(Some)), 8.0);
        assert_eq!(chosen([0.1, 0.2, 0.3, 0.4].map(Some)), 4.0);
        assert_eq!(chosen([None; 4]), 4.0);
        let only = [planned(16.0, Some(0.2))];
        assert_eq!(choose(&only, Metric::Accuracy).unwrap().epsilon, 16.0);
    }

    #[test]
    fn the_campaign_gets_the_settings_of_the_plan_and_the_path_of_its_package() {
        let draft = CampaignSpec {
            records: 5_000,
            slices: vec!["clean".to_owned()],
            name: "tickets".to_owned(),
            committee: Vec::new(),
            eligible: None,
            open: false,
            companies: 5,
            delta: 1e-6,
            ..CampaignSpec::example()
        };
        let spec = with_settings(
            draft,
            &planned(2.0, Some(0.8123)),
            Some(Path::new("plans/tickets")),
        );
        check(&spec).unwrap();
        assert_eq!(
            (spec.model.as_str(), spec.epsilon, spec.rounds),
            ("./tickets", 2.0, 2)
        );
        assert_eq!(spec.bounds, Some(vec![0.12, 0.03]));
        assert_eq!(spec.rehearsed, Some([0.5, 0.812]));
        assert_eq!(spec.first_round_seconds, Some(5_000));
    }
}
