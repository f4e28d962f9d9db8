//! `campaign plan` without a model: an additive model or the statistics of a table.

use std::path::Path;

use anyhow::Context as _;
use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_api::contract::{ClassSpec, ColumnSpec, LabelSpec};
use fieldmark_fl::table::Range;
use fieldmark_node::home::Home;
use fieldmark_node::training::listed;
use fieldmark_node::training::metric::Metric;
use fieldmark_node::training::plan::table::{self, Plan, Proposal, Verdict};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Args, file, invalid, request};
use crate::args::Global;
use crate::client::data_dir;
use crate::output::Output;
use crate::text;

const LEGEND: &str = "\
Each range spans sites with even and with skewed label mixes, and the uncertainty of the sample. The gain compares both
models on the same rows; it is worthwhile from 5% of the error. Alone is one site's additive model, and its own boosted
trees may be better still. Sites that differ in their features, not only in their labels, are not simulated.";

/// The contract in any TOML file, such as that of a challenge.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ContractFile {
    label: Option<LabelSpec>,
    class: Vec<ClassSpec>,
    column: Vec<ColumnSpec>,
    classes: Vec<String>,
    positive: Option<String>,
    target_range: Option<[f64; 2]>,
}

impl ContractFile {
    fn read(path: &Path) -> anyhow::Result<Self> {
        let name = path.display();
        let text = fieldmark_node_data::read_text_file(path)
            .with_context(|| format!("{name}: cannot read the file"))?;
        let file: Self = toml::from_str(&text).map_err(|error| invalid(format!("{name}: {error}")))?;
        if file.column.is_empty() {
            return Err(invalid(format!(
                "{name}: found no [[column]] section; add one for each column"
            )));
        }
        Ok(file)
    }
}

pub(super) fn plan(global: &Global, args: &Args, out: &Output) -> anyhow::Result<()> {
    let mut request = request(args)?;
    let stated = args
        .contract
        .as_deref()
        .map(ContractFile::read)
        .transpose()?
        .unwrap_or_default();
    let class = |name: &String| {
        let described = stated.class.iter().find(|class| class.name == *name).cloned();
        described.unwrap_or_else(|| ClassSpec {
            name: name.clone(),
            description: String::new(),
            share: None,
        })
    };
    let names = [&request.classes, &stated.classes]
        .into_iter()
        .find(|names| !names.is_empty());
    request.draft = CampaignSpec {
        kind: Some(if args.statistics { "statistics" } else { "additive" }.to_owned()),
        model: String::new(),
        version: String::new(),
        slices: Vec::new(),
        class: names.map_or(stated.class.clone(), |names| names.iter().map(class).collect()),
        label: stated.label,
        column: stated.column,
        positive: stated.positive.filter(|_| !args.statistics),
        target_range: args.target_range.or(stated.target_range),
        ..request.draft
    };
    if request.draft.target_range.is_some() && !request.draft.class.is_empty() {
        return Err(invalid(
            "the label has both classes and a target range; state only one of them",
        ));
    }
    let written = args.out.as_deref();
    let home = written.and_then(|_| Home::open(&data_dir(global).ok()?).ok());
    let proposal = out.during("rehearsing the campaign", || table::plan(&request, home.as_ref()))?;
    proposal
        .notes
        .iter()
        .for_each(|note| out.note(&text::plain(note)));
    proposal.warning.iter().for_each(|warning| out.warning(warning));
    written
        .map(|path| file::write(path, &proposal.spec))
        .transpose()?;
    out.result(&json(&proposal, written), || {
        let table = forecasts(&proposal).unwrap_or_else(|| noise(&proposal));
        [
            heading(&proposal),
            table,
            file::next_step(written, &proposal.spec),
        ]
        .join("\n\n")
    })
}

fn json(proposal: &Proposal, written: Option<&Path>) -> Value {
    let range = |range: Range| json!({ "even": range.even, "skewed": range.skewed, "low": range.low, "high": range.high });
    let plan = |plan: &Plan| {
        let forecast = plan.forecast.map(|(it, verdict)| {
            json!({ "constant": it.constant, "alone": range(it.alone), "joint": range(it.joint), "verdict": verdict })
        });
        let noise = json!({ "column": plan.noise[0], "label": plan.noise[1], "margin": plan.margin });
        json!({ "epsilon": plan.epsilon, "rounds": plan.setup.rounds, "noise": noise, "forecast": forecast })
    };
    let left_out = proposal
        .left_out
        .iter()
        .map(|(name, reason)| json!({ "name": name, "reason": reason }));
    let (spec, setup) = (&proposal.spec, &proposal.chosen.setup);
    json!({
        "kind": spec.kind, "name": spec.name, "metric": proposal.scoring.map(|scoring| scoring.metric.name),
        "positive": spec.positive, "classes": setup.layout.classes(), "target_range": spec.target_range,
        "columns": spec.column, "left_out": Vec::from_iter(left_out), "rows": proposal.rows,
        "epsilon": spec.epsilon, "rounds": setup.rounds, "plans": Vec::from_iter(proposal.plans.iter().map(plan)),
        "file": written.map(Path::to_string_lossy), "to_fill_in": file::to_fill_in(spec), "notes": proposal.notes,
        "warning": proposal.warning,
    })
}

fn heading(
    Proposal {
        spec,
        left_out,
        chosen,
        ..
    }: &Proposal,
) -> String {
    let left_out = Vec::from_iter(
        left_out
            .iter()
            .map(|(name, reason)| format!("'{name}' ({reason})")),
    );
    let range = |[low, high]: [f64; 2]| format!("{low}..{high}; rows outside this range count as unlabelled");
    text::fields(&[
        ("kind", spec.kind().name().to_owned()),
        ("columns", listed(spec.column.iter().map(|column| &column.name))),
        ("left out", text::plain(&left_out.join(", "))),
        ("classes", listed(chosen.setup.layout.classes())),
        ("positive", listed(&spec.positive)),
        ("target", spec.target_range.map(range).unwrap_or_default()),
        ("metric", spec.metric.clone().unwrap_or_default()),
        (
            "companies",
            format!("{}, with {} records each", spec.companies, spec.records),
        ),
    ])
}

fn forecasts(proposal: &Proposal) -> Option<String> {
    let (metric, (chosen, verdict)) = (
        Metric::Stated(proposal.scoring?.metric),
        proposal.chosen.forecast?,
    );
    let range = |range: Range| format!("{} to {}", metric.text(range.low), metric.text(range.high));
    let row = |plan: &Plan| {
        let (it, verdict) = plan.forecast?;
        let gain = |difference: f64| metric.text(metric.gain(difference));
        let verdict = match verdict {
            Verdict::Worthwhile => "worthwhile",
            Verdict::OnlySkewed => "only if sites differ",
            Verdict::Uncertain => "uncertain",
            Verdict::LittleGain => "little or no gain",
        };
        let (even, skewed) = (
            gain(it.joint.even - it.alone.even),
            gain(it.joint.skewed - it.alone.skewed),
        );
        let (epsilon, rounds) = (plan.epsilon.to_string(), plan.setup.rounds.to_string());
        Some(vec![
            epsilon,
            rounds,
            range(it.alone),
            range(it.joint),
            even,
            skewed,
            verdict.to_owned(),
        ])
    };
    let verdict = match verdict {
        Verdict::Worthwhile => "the campaign is worthwhile: the joint model beats a site's own",
        Verdict::OnlySkewed => {
            "a site gains little or nothing if all sites are alike, but can gain if their label mixes or populations differ"
        }
        Verdict::Uncertain => "the sample is too small to show whether a site gains; add labelled rows",
        Verdict::LittleGain => "a site gains little or nothing, so consider not creating this campaign",
    };
    let header = [
        "ε",
        "rounds",
        "alone",
        "joint",
        "gain if even",
        "if skewed",
        "verdict",
    ];
    Some(format!(
        "Forecast {} on the records of all companies, from {} rows (constant prediction: {})\n{}\n\n{LEGEND}\n\nAt ε = {}, {verdict}.",
        metric.name(),
        proposal.rows,
        text::optional(chosen.constant.is_finite().then(|| metric.text(chosen.constant))),
        text::table(&header, &Vec::from_iter(proposal.plans.iter().filter_map(row))),
        proposal.spec.epsilon
    ))
}

fn noise(proposal: &Proposal) -> String {
    let row = |plan: &Plan| {
        let [column, label] = plan.noise.map(|deviation| format!("±{:.0}", 1.96 * deviation));
        let margin = format!("±{:.2}%", 100.0 * plan.margin);
        vec![
            plan.epsilon.to_string(),
            plan.setup.rounds.to_string(),
            column,
            margin,
            label,
        ]
    };
    let header = [
        "ε",
        "rounds",
        "count of a bin",
        "of all records",
        "count of a label",
    ];
    let rows = Vec::from_iter(proposal.plans.iter().map(row));
    format!(
        "Expected noise of the histograms, with 95% confidence\n{}",
        text::table(&header, &rows)
    )
}
