//! `challenge plan`: what a challenge will show, before anything is signed.

use std::path::Path;

use anyhow::Context as _;
use fieldmark_api::challenges::{
    ChallengeSpec, EpsilonRow, GroupsCost, Plan, PlanRow, PlannedSites, Similarity, Stage, StatisticRow,
};
use fieldmark_api::per_person;
use fieldmark_fl::rehearsal::Assumed;
use fieldmark_node_core::series::feedback::offers;
use fieldmark_node_core::specs::challenges::ranking::half_width_text;
use fieldmark_node_core::specs::challenges::{Draft, PlanOptions};

use super::create::{check_public_rows, read, refusals, set_conditions, set_defaults, tell_withdrawn};
use super::{run_time, sites};
use crate::args::Global;
use crate::args::challenges::{Assumptions, ChallengePlan};
use crate::args::scopes::Fact;
use crate::client::Client;
use crate::commands::feedback::series;
use crate::failure::Failure;
use crate::output::{Output, add_field, causes};
use crate::text;

mod designs;

const SEND_TIME_COST: &str = "A tenth of the privacy cost pays for a send time that follows the volume of data. That adds 5.4% to the \
    noise, which these intervals include. With `plans_by_size = false`, every report waits for the worst case instead.";

impl Assumptions {
    /// The same for `fl`, for a challenge.
    ///
    /// # Errors
    /// A number that is no part of 1, or scores that would lie outside 0 to 1.
    pub(crate) fn checked(&self, spec: &ChallengeSpec, out: &Output) -> anyhow::Result<Assumed> {
        let (models, extra) = (spec.models.len(), Draft(spec).extra().unwrap_or_default());
        let has_positives = extra.positive.is_some() || extra.classes.len() == 2 || spec.multi_label;
        if self.prevalence.is_some() && !(extra.ranking.is_some() && has_positives) {
            out.warning(
                "--prevalence has no effect: it applies only to a ranking metric with a positive class",
            );
        }
        if self.prevalence.is_some_and(|share| share <= 0.0 || share >= 1.0) {
            return Err(
                Failure::usage("invalid --prevalence: expected a fraction above 0 and below 1").into(),
            );
        }
        let wrong = |(_, value): &(_, Option<f64>)| value.is_some_and(|value| !(0.0..=1.0).contains(&value));
        if let Some((name, Some(value))) = self.all().into_iter().find(wrong) {
            return Err(Failure::usage(format!(
                "invalid {name}: expected a value from 0 to 1, found {value}"
            ))
            .into());
        }
        let usual = Assumed::default();
        let assumed = Assumed {
            score: self.score.unwrap_or(usual.score),
            gap: self.gap.unwrap_or(usual.gap),
            view_correlation: self.view_correlation.unwrap_or(usual.view_correlation),
            model_correlation: self.model_correlation.unwrap_or(usual.model_correlation),
            prevalence: self
                .prevalence
                .or(Draft(spec).prevalence())
                .unwrap_or(usual.prevalence),
            site_spread: self.site_spread.unwrap_or(usual.site_spread),
            ..usual
        };
        let reach = assumed.gap * (models.max(1) - 1) as f64 / 2.0;
        if assumed.score + reach > 1.0 || assumed.score < reach {
            let message = format!(
                "{models} models spaced {} apart around a score of {} do not fit between 0 and 1; use a smaller --gap or \
                 a different --score",
                assumed.gap, assumed.score
            );
            return Err(Failure::usage(message).into());
        }
        Ok(assumed)
    }
}

/// Sets the defaults and the conditions of the file at `path`, with the levels of its public rows.
fn complete(global: &Global, spec: &mut ChallengeSpec, path: &Path, out: &Output) -> anyhow::Result<()> {
    if let Some(rows) = &mut spec.public_rows
        && let Ok(absolute) = path.with_file_name(&*rows).canonicalize()
    {
        *rows = absolute.to_string_lossy().into_owned();
    }
    let found = set_defaults(global, spec, out);
    if found.is_none() {
        check_public_rows(global, spec)?;
    }
    set_conditions(spec, found, out);
    Ok(())
}

/// `challenge plan`
pub(super) fn plan(global: &Global, args: &ChallengePlan, out: &Output) -> anyhow::Result<()> {
    let path = &args.spec.spec;
    let mut file = read(path)?;
    complete(global, file.spec_mut(), path, out)?;
    let spec = file.spec();
    out.observe(&[
        (Fact::SeveralModels, spec.models.len() > 1),
        (Fact::SeveralSlices, spec.slice.len() > 1),
    ]);
    let sites = args
        .sites
        .as_deref()
        .map(|sites| sites::read(sites, spec))
        .transpose()?;
    let options = PlanOptions {
        assumed: args.assumed.checked(spec, out)?,
        sites: sites.unwrap_or_default(),
        epsilons: args.epsilon.clone(),
        answers: None,
    };
    tell_withdrawn(global, spec, out);
    // Whom the file names is known to the node, if one runs.
    let client = Client::connect(global).ok();
    let asked = client.as_ref().map(|client| refusals(client, spec));
    let is_asked = matches!(asked, Some(Ok(_)));
    let mistakes = match asked {
        Some(Ok(mistakes)) => mistakes,
        _ => Draft(spec).mistakes(),
    };
    if mistakes.iter().any(|mistake| !mistake.is_unknown) {
        file.refused(&mistakes, "invalid")?;
    }
    let knowing = client.as_ref().filter(|_| is_asked && mistakes.is_empty());
    let plan = planned(knowing, (spec, args), options, out)?;
    let is_timed = is_asked && mistakes.is_empty() && spec.task.is_none() && spec.scoring.is_none();
    let forecast = spec
        .feedback
        .as_ref()
        .map_or(Ok(None), |_| offers::planned(spec))?;
    let run_time = client
        .filter(|_| is_timed && run_time::is_replayed(spec))
        .and_then(|client| run_time::of_spec(&client, spec, out));
    let mut value = serde_json::to_value(&plan).context("cannot serialise the plan")?;
    add_field(&mut value, "stage", Stage::Draft);
    add_field(&mut value, "mistakes", &mistakes);
    add_field(&mut value, "plans_by_size", spec.plans_by_size == Some(true));
    if let Some(terms) = Draft(spec).person_terms() {
        add_field(&mut value, "per_person", terms);
    }
    add_field(&mut value, "run_time", run_time.as_ref());
    if let Some(forecast) = &forecast {
        add_field(&mut value, "forecast", forecast);
    }
    out.result(&value, || {
        let plan = match &forecast {
            Some(forecast) => format!("{}\n\n{}", heading(spec, &plan), series::outlook(forecast, None)),
            None => plan_text(spec, &plan),
        };
        if let Some(run_time) = &run_time {
            format!("{plan}\n\n{}", run_time::text(run_time))
        } else if is_asked {
            plan
        } else {
            format!("{plan}\nNo node is running, so the models and identities in the file were not checked.")
        }
    })?;
    if !mistakes.is_empty() {
        out.note("The plan holds, but `fieldmark challenge create` would refuse this file:");
    }
    Ok(file.refused(&mistakes, "invalid")?)
}

/// The plan, with what the public rows show unless an option states it. `client` is a node that knows the models.
fn planned(
    client: Option<&Client>,
    (spec, args): (&ChallengeSpec, &ChallengePlan),
    mut options: PlanOptions,
    out: &Output,
) -> anyhow::Result<Plan> {
    let path = &args.spec.spec;
    let public_rows = similarity(client, (spec, path), out);
    if let Some(found) = public_rows {
        let (stated, shown) = (&args.assumed, Draft(spec).informed(options.assumed, found));
        options.assumed = Assumed {
            score: stated.score.unwrap_or(shown.score),
            prevalence: stated.prevalence.unwrap_or(shown.prevalence),
            model_correlation: stated.model_correlation.unwrap_or(shown.model_correlation),
            ..shown
        };
    }
    let plan = Draft(spec)
        .plan(&options)
        .with_context(|| format!("{}: cannot plan the challenge", path.display()))?;
    let plan = Plan { public_rows, ..plan };
    if args.assumed.site_spread.is_some() && plan.per_site.is_none() {
        out.warning("--site-spread has no effect: this challenge cannot have results for each site");
    }
    plan.gap_warning().iter().for_each(|warning| out.note(warning));
    Ok(plan)
}

/// How alike the models are on the file's public rows, if it names any. If they cannot be run, a note says why.
fn similarity(
    client: Option<&Client>,
    (spec, path): (&ChallengeSpec, &Path),
    out: &Output,
) -> Option<Similarity> {
    fieldmark_fl::registry::Definition::named(spec.metric.as_deref()?).filter(|metric| metric.is_binned())?;
    let rows = path.with_file_name(spec.public_rows.as_ref().filter(|_| spec.models.len() > 1)?);
    let ask = || {
        let client = client.context("that needs a running node that knows the models")?;
        let found = rows
            .canonicalize()
            .with_context(|| format!("cannot read {}", rows.display()))?;
        let spec = ChallengeSpec {
            public_rows: Some(found.to_string_lossy().into_owned()),
            ..spec.clone()
        };
        run_time::fetch(client, &Vec::from_iter(Draft(&spec).releases().cloned()), out)?;
        let ask = || client.post::<Option<Similarity>>("challenge-similarities", &spec);
        let found = out.during("scoring the public rows", ask)?.into_read();
        found.context("a model gives all of them the same score, or fails on some")
    };
    let note = |error: &anyhow::Error| {
        out.note(&format!(
            "the models were not compared on the public rows: {}",
            causes(error)
        ))
    };
    ask().inspect_err(note).ok()
}

fn heading(spec: &ChallengeSpec, plan: &Plan) -> String {
    format!(
        "{}: {}, not signed; {}, {}, ε = {} at δ = {:e} per {}, {} aggregators; each report contains {} numbers",
        spec.name,
        Stage::Draft.name(),
        text::plural(spec.models.len(), "model"),
        text::plural(spec.slice.len(), "slice"),
        spec.epsilon,
        spec.delta,
        per_person::unit(spec.per_person),
        spec.committee.len(),
        plan.entries,
    )
}

fn plan_text(spec: &ChallengeSpec, plan: &Plan) -> String {
    let (compares, is_ranked) = (spec.models.len() > 1, plan.assumptions.is_some());
    let groups = plan
        .replicate_groups
        .as_ref()
        .map(|cost| groups_text(cost, compares, is_ranked));
    let options = Draft(spec)
        .kind()
        .map_or("--score, --gap and --prevalence", |_| "--score and --gap");
    let assumed = match &plan.assumptions {
        Some(words) => format!(
            " of {}. The metric is then about {:.4}. Change the assumptions with \
             {options}. The plan is for one window",
            text::plain(words),
            plan.score
        ),
        None => format!(
            ", assuming a score of {:.0}% and a correlation of {} between a model's results on the same record in different slices",
            plan.score * 100.0,
            plan.view_correlation
        ),
    };
    let cells = |row| expected_cells(row, compares, is_ranked);
    let mut parts = vec![heading(spec, plan), plan.verdict.words.clone()];
    parts.extend(plan.gap_text());
    let epsilons = epsilons_table(&plan.epsilons, compares, is_ranked);
    let mut note = format!("± values are half-widths of 95% confidence intervals{assumed}");
    if let Some(sites) = &plan.sites {
        parts.extend([sites_text(spec, sites), epsilons]);
        parts.extend(series_text(spec, &plan.epsilons));
    } else {
        parts.extend([epsilons, text::columns(plan.expected.iter().map(cells))]);
        let records = spec.records_max;
        note += &format!(", with {records} records per report (use `--sites` to plan for your own sites)");
    }
    if compares {
        let gap = gap_text(plan.gap, is_ranked);
        note += &format!(". Models of adjacent rank are assumed to be {gap} apart");
    }
    note += &format!(". The {}", per_person::intervals(spec.per_person));
    parts.extend(per_person::later_windows(
        Draft(spec).person_terms().as_ref(),
        false,
    ));
    parts.extend(early_close_text(spec, plan));
    parts.extend(groups);
    parts.extend(designs::per_site_text(plan, compares, is_ranked));
    parts.push(cost_table(&plan.statistics));
    parts.extend((spec.plans_by_size == Some(true)).then(|| SEND_TIME_COST.to_owned()));
    parts.extend(Draft(spec).describe_conditions().as_deref().map(text::plain));
    parts.extend(plan.positives_max.map(designs::positives_text));
    parts.push(note + ".");
    parts.join("\n\n")
}

/// Why rows with more reports than `reports_expected` are no more precise.
fn early_close_text(spec: &ChallengeSpec, plan: &Plan) -> Option<String> {
    let most = spec.reports_expected;
    (most > 0 && plan.expected.iter().any(|row| row.reports > most)).then(|| {
        format!(
            "The window closes after {most} reports (reports_expected), so further reports are not counted and do not \
             narrow the intervals. Raise or remove reports_expected to count them."
        )
    })
}

/// A difference of scores: in points, or in the unit of a ranking metric.
fn gap_text(gap: f64, is_ranked: bool) -> String {
    match is_ranked {
        true => half_width_text(gap, true).replace("± ", ""),
        false => format!("{:.1} points", gap * 100.0),
    }
}

/// A cell that compares models, or a dash if there is only one model.
fn comparison(compares: bool, cell: String) -> String {
    if compares { cell } else { "–".to_owned() }
}

/// Who will take part, and whether the window is long enough for them.
fn sites_text(spec: &ChallengeSpec, sites: &PlannedSites) -> String {
    let mut words = format!(
        "{} with {} new records per window",
        text::plural(sites.sites, "site"),
        sites.records
    );
    if sites.cut > 0 {
        words.push_str(&format!(
            "; {} more than records_max = {} records, and a sample of that size is reported, at a higher privacy cost",
            if sites.cut == 1 {
                "one has".to_owned()
            } else {
                format!("{} have", sites.cut)
            },
            spec.records_max
        ));
    }
    if sites.released < 0.9995 {
        let needed = spec.min_batch.saturating_mul(spec.replicate_groups);
        words.push_str(&format!(
            "; {:.1}% probability that at least {needed} of them report, the minimum for releasing results",
            sites.released * 100.0
        ));
    }
    if let Some(seconds) = sites.window_seconds {
        let advice = match seconds.cmp(&spec.window_seconds) {
            std::cmp::Ordering::Greater => "too short",
            std::cmp::Ordering::Equal => "just long enough",
            std::cmp::Ordering::Less => "long enough",
        };
        words.push_str(&format!(
            "\n95% of the reports arrive within {}; the window of {} is {advice}",
            text::duration(seconds),
            text::duration(spec.window_seconds)
        ));
    }
    words
}

/// How long the windows take that are needed, and what they need.
fn series_text(spec: &ChallengeSpec, rows: &[EpsilonRow]) -> Option<String> {
    let windows = rows.iter().filter_map(|row| row.windows_needed).min()?;
    let seconds = spec.window_seconds.saturating_mul(windows.into());
    (windows > 1).then(|| {
        format!(
            "{windows} windows take {}. Each window needs new records; the privacy cost shown is for a record that is \
             used in all of them.",
            text::duration(seconds)
        )
    })
}

/// A row for each ε.
fn epsilons_table(rows: &[EpsilonRow], compares: bool, is_ranked: bool) -> String {
    let width = |value: f64| half_width_text(value, is_ranked);
    let row = |row: &EpsilonRow| {
        let chances = row
            .neighbours
            .iter()
            .map(|next| format!("{:.0}", (next.chance * 100.0).floor()));
        let chances: Vec<String> = chances.collect();
        let needed = match (row.separable, row.records_needed, row.windows_needed) {
            (true, ..) => "nothing more".to_owned(),
            _ if row.neighbours.is_empty() => "–".to_owned(),
            (_, Some(records), Some(windows)) => format!("{records} records, or {windows} windows"),
            (_, Some(records), None) => format!("{records} records"),
            (_, None, Some(windows)) => format!("{windows} windows"),
            (_, None, None) => "not achievable".to_owned(),
        };
        let power = comparison(!chances.is_empty(), format!("{}%", chances.join(", ")));
        vec![
            ("ε", row.epsilon.to_string()),
            ("field score", width(row.field)),
            ("per slice", width(row.slice)),
            ("difference", comparison(compares, width(row.difference))),
            ("power (adjacent ranks)", power),
            ("needed for 80% power", needed),
            ("privacy cost", format!("ε = {:.2}", row.cost)),
        ]
    };
    text::columns(rows.iter().map(row))
}

/// What replicate groups cost, beside what would be without them.
fn groups_text(cost: &GroupsCost, compares: bool, is_ranked: bool) -> String {
    let row = |(name, row): (String, &PlanRow)| {
        let mut cells = expected_cells(row, compares, is_ranked);
        cells.retain(|(column, _)| !["reports", "records", "per slice"].contains(column));
        cells.insert(0, ("replicate groups", name));
        cells
    };
    let rows = [
        ("1 (none)".to_owned(), &cost.without),
        (cost.groups.to_string(), &cost.with),
    ];
    let table = text::columns(rows.into_iter().map(row));
    let problem = cost
        .problem
        .as_ref()
        .map_or_else(String::new, |problem| format!("\nwarning: {problem}"));
    format!(
        "noise variance × {}: each replicate group gets the full noise and needs the minimum batch size ({} reports in \
         total)\n{table}{problem}\n\n",
        cost.noise_variance_factor, cost.reports_needed
    )
}

fn expected_cells(row: &PlanRow, compares: bool, is_ranked: bool) -> Vec<(&'static str, String)> {
    let width = |value: f64| half_width_text(value, is_ranked);
    let compared = |cell: String| comparison(compares, cell);
    vec![
        ("reports", row.reports.to_string()),
        ("records", row.records.to_string()),
        ("field score", width(row.field)),
        ("per slice", width(row.slice)),
        ("difference", compared(width(row.difference))),
        ("privacy noise only", width(row.field_noise)),
        ("rank set", compared(format!("{:.1} ranks", row.rank_set))),
        ("detectable gap", compared(gap_text(row.told_apart, is_ranked))),
    ]
}

fn cost_table(rows: &[StatisticRow]) -> String {
    let row = |row: &StatisticRow| {
        vec![
            ("statistic", row.name.clone()),
            ("values", row.entries.to_string()),
            ("share of privacy cost", format!("{:.1}%", row.share * 100.0)),
            ("noise multiplier", format!("× {:.3}", row.noise_factor)),
        ]
    };
    let table = text::columns(rows.iter().map(row));
    if rows.iter().any(|row| row.name == "paired") {
        format!("{table}\n'paired' is the statistic that compares models and slices on the same records.")
    } else {
        table
    }
}
