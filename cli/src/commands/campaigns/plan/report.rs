//! The forecast of a head campaign, as JSON and as text.

use std::path::Path;

use fieldmark_fl::head;
use fieldmark_fl::head::plan::{Forecast, Plan, Scores};
use fieldmark_node::training::metric::Metric;
use fieldmark_node::training::plan::head::Proposal;
use serde_json::{Value, json};

use super::file;
use crate::text;

const LEGEND: &str = "base: before training; alone: one company without the campaign; joint: the campaign's result;\n\
                      refitted: the result after a company refits it on its own records; hostile: joint with one hostile company,\n\
                      in the worst of the simulated attacks. Single figures assume skewed label mixes. A range runs from even to skewed\n\
                      mixes, and includes the uncertainty of your sample.";

/// The campaign file and the base package, if they were written.
type Written<'a> = Option<(&'a Path, &'a Path)>;

pub(super) fn json(proposal: &Proposal, written: Written<'_>) -> Value {
    let scores = |scores: &Scores| json!({ "base": scores.base, "alone": scores.alone, "joint": scores.joint, "refitted": scores.refitted });
    let forecast = |forecast: &Forecast| {
        json!({
            "own": scores(&forecast.own), "all": scores(&forecast.all), "hostile": forecast.hostile,
            "simulated": forecast.is_simulated, "worthwhile": forecast.is_worthwhile,
            "even": scores(&forecast.even), "worthwhile_if_even": forecast.is_worthwhile_if_even,
            "low": scores(&forecast.range[0]), "high": scores(&forecast.range[1]),
        })
    };
    let plan = |plan: &Plan| {
        json!({
            "epsilon": plan.epsilon, "dimension": plan.head.linear.dimension(), "rounds": plan.settings.rounds,
            "parameters": parameters(plan), "forecast": plan.forecast.as_ref().map(forecast),
        })
    };
    let objective = if proposal.classes.is_empty() {
        "value"
    } else {
        "classes"
    };
    let plans: Vec<Value> = proposal.plans.iter().map(plan).collect();
    let (file, package) = written.unzip();
    json!({
        "model": proposal.backbone, "name": proposal.spec.name, "objective": objective, "metric": proposal.metric.key(),
        "classes": proposal.classes, "target_range": proposal.spec.target_range,
        "rows": proposal.rows, "labelled_rows": proposal.labelled_rows,
        "epsilon": proposal.chosen.epsilon, "dimension": proposal.chosen.head.linear.dimension(),
        "rounds": proposal.chosen.settings.rounds, "parameters": parameters(&proposal.chosen), "plans": plans,
        "file": file.map(Path::to_string_lossy), "package": package.map(Path::to_string_lossy),
        "to_fill_in": file::to_fill_in(&proposal.spec), "notes": proposal.notes,
    })
}

pub(super) fn text(proposal: &Proposal, written: Written<'_>) -> String {
    let (file, package) = written.unzip();
    let package = package.map(|package| format!("wrote the base package {}\n", package.display()));
    let mut next = package.unwrap_or_default() + &file::next_step(file, &proposal.spec);
    let forecast = proposal.chosen.forecast;
    if file.is_some() && forecast.is_some_and(|forecast| !forecast.is_worthwhile) {
        next += "\nThis campaign is forecast not to be worth its ε, so consider not creating it.";
    }
    let paragraphs = [
        heading(proposal),
        tables(proposal),
        remarks(proposal).join("\n"),
        next,
    ];
    paragraphs.join("\n\n")
}

fn heading(proposal: &Proposal) -> String {
    let target = match proposal.spec.target_range {
        Some([low, high]) => format!("a number in {low}..{high}"),
        None => format!("{} classes", proposal.classes.len()),
    };
    let source = match proposal.rows {
        0 => "the class names".to_owned(),
        rows => format!("{rows} rows, {} of them labelled", proposal.labelled_rows),
    };
    let (spec, chosen) = (&proposal.spec, &proposal.chosen);
    let settings = format!(
        "ε = {}: dimension {}, {} parameters, {}",
        chosen.epsilon,
        chosen.head.linear.dimension(),
        parameters(chosen),
        text::plural(chosen.settings.rounds as usize, "round")
    );
    text::fields(&[
        ("backbone", proposal.backbone.to_owned()),
        ("head", format!("{target}, from {source}")),
        (
            "companies",
            format!("{}, with {} records each", spec.companies, spec.records),
        ),
        ("chosen", settings),
    ])
}

fn forecasts(proposal: &Proposal) -> impl Iterator<Item = (&Plan, &Forecast)> {
    let plans = proposal.plans.iter();
    plans.filter_map(|plan| Some((plan, plan.forecast.as_ref()?)))
}

fn tables(proposal: &Proposal) -> String {
    let metric = proposal.metric;
    let size = |plan: &Plan| {
        vec![
            plan.head.linear.dimension().to_string(),
            plan.settings.rounds.to_string(),
        ]
    };
    if forecasts(proposal).next().is_none() {
        let row = |plan: &Plan| [vec![plan.epsilon.to_string()], size(plan)].concat();
        let rows: Vec<Vec<String>> = proposal.plans.iter().map(row).collect();
        return text::table(&["ε", "dimension", "rounds"], &rows);
    }
    let cells = |plan: &Plan, scores: &Scores| -> Vec<String> {
        let scores = [scores.base, scores.alone, scores.joint, scores.refitted];
        let scores = scores.map(|score| metric.text(score));
        std::iter::once(plan.epsilon.to_string()).chain(scores).collect()
    };
    let (mut own, mut all) = (Vec::new(), Vec::new());
    for (plan, forecast) in forecasts(proposal) {
        own.push(cells(plan, &forecast.own));
        let [low, high] = forecast.range;
        let range = |low, high| format!("{} to {}", metric.text(low), metric.text(high));
        let scores = vec![
            plan.epsilon.to_string(),
            range(low.base, high.base),
            range(low.alone, high.alone),
            range(low.joint, high.joint),
            range(low.refitted, high.refitted),
            metric.text(forecast.hostile),
        ];
        all.push([scores, size(plan)].concat());
    }
    let stated = ["a company's own records", "the records of all companies"]
        .map(|whose| format!("Forecast {} on {whose}", metric.name()));
    let (own_title, all_title) = match metric {
        Metric::Stated(_) => (stated[0].as_str(), stated[1].as_str()),
        Metric::Accuracy => (
            "Accuracy on a company's own label mix",
            "Accuracy over all classes",
        ),
        Metric::MeanAbsoluteError => (
            "Mean absolute error on a company's own records",
            "Mean absolute error on the records of all companies",
        ),
    };
    let header = ["ε", "base", "alone", "joint", "refitted"];
    let longer = [header.as_slice(), ["hostile", "dimension", "rounds"].as_slice()].concat();
    format!(
        "{own_title}\n{}\n\n{all_title}\n{}\n\n{LEGEND}",
        text::table(&header, &own),
        text::table(&longer, &all)
    )
}

fn remarks(proposal: &Proposal) -> Vec<String> {
    let mut remarks = Vec::new();
    match &proposal.chosen.forecast {
        Some(forecast) => {
            remarks.extend(worth(proposal));
            if forecast.is_worthwhile && !forecast.is_worthwhile_if_even {
                remarks.push(format!(
                    "At ε = {}, the campaign is worthwhile only if the companies' label mixes differ. With even mixes, expect {} \
                     alone and {} joint.",
                    proposal.chosen.epsilon,
                    proposal.metric.text(forecast.even.alone),
                    proposal.metric.text(forecast.even.joint)
                ));
            }
            remarks.push(format!(
                "At ε = {}, one hostile company of {} can take the joint model's {} from {} to {}.",
                proposal.chosen.epsilon,
                proposal.spec.companies,
                proposal.metric.name(),
                proposal.metric.text(forecast.all.joint),
                proposal.metric.text(forecast.hostile)
            ));
        }
        None => remarks.push(
            "There is no forecast, because it needs at least 10 labelled rows (--dataset, --label) on which the metric is \
             defined. The campaign may not be worth its ε."
                .to_owned(),
        ),
    }
    if forecasts(proposal).any(|(_, forecast)| forecast.is_simulated) {
        remarks.push(format!(
            "The forecast rests on simulated records, because the companies have more than your {} labelled rows. More \
             rows make it more reliable.",
            proposal.labelled_rows
        ));
    }
    if proposal.rows > 0 {
        remarks.push(
            "The projection and the base head are computed from your rows without privacy, and the campaign publishes \
             them: the rows must be fit to publish. Rows of a registered dataset need --allow-private-data when you create the campaign."
                .to_owned(),
        );
    }
    remarks
}

/// Names the values of ε at which the campaign gains too little.
fn worth(proposal: &Proposal) -> Option<String> {
    let poor = forecasts(proposal).filter(|(_, forecast)| !forecast.is_worthwhile);
    let poor: Vec<String> = poor.map(|(plan, _)| plan.epsilon.to_string()).collect();
    let advice = if poor.len() == proposal.plans.len() {
        " It needs more companies, more records or a larger ε."
    } else {
        ""
    };
    (!poor.is_empty()).then(|| {
        format!(
            "The campaign is not worth its ε at ε = {}: a company gains little or nothing over the base and training alone.{advice}",
            poor.join(", ")
        )
    })
}

fn parameters(plan: &Plan) -> usize {
    head::length(plan.head.linear.dimension(), plan.head.linear.outputs())
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::head::plan::Settings;
    use fieldmark_fl::head::{Head, Linear, Projection};

    use super::super::parsed;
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

    fn report(plans: &[Plan], rows: usize) -> (String, Value) {
        let spec = file::draft(&parsed(&["--classes", "a,b"]), "tickets".to_owned());
        let classes = ["a".to_owned(), "b".to_owned()];
        let proposal = Proposal {
            backbone: "minilm@1.0.0".to_owned(),
            spec,
            classes: classes.to_vec(),
            rows,
            labelled_rows: rows,
            metric: Metric::Accuracy,
            plans: plans.to_vec(),
            chosen: plans.last().unwrap().clone(),
            notes: Vec::new(),
        };
        let written = Some((Path::new("my campaign.toml"), Path::new("tickets")));
        (text(&proposal, written), json(&proposal, written))
    }

    #[test]
    fn the_forecast_has_four_columns_the_worst_case_and_its_caveats() {
        let (text, json) = report(&[planned(1.0, Some(0.6)), planned(4.0, Some(0.86))], 500);
        let rows: Vec<String> = (text.lines())
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect();
        for row in [
            "4 50.0% 74.0% 91.0% 92.0%",
            "4 50.0% to 50.0% 74.0% to 74.0% 83.0% to 90.0% 84.0% to 91.0% 76.0% 3 2",
        ] {
            assert!(rows.iter().any(|line| line == row), "{text}");
        }
        for expected in [
            "not worth its ε at ε = 1:",
            "from 86.0% to 76.0%",
            "With even mixes, expect 74.0% alone and 87.0% joint",
            "simulated records",
            "fit to publish",
            "campaign create 'my campaign.toml'",
        ] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
        assert_eq!(json["parameters"], 8);
        assert_eq!(json["plans"][0]["forecast"]["worthwhile"], false);
        assert_eq!(json["plans"][1]["forecast"]["all"]["joint"], 0.86);
    }

    #[test]
    fn class_names_alone_give_no_forecast() {
        let (text, json) = report(&[planned(4.0, None)], 0);
        assert!(
            text.contains("no forecast") && !text.contains("fit to publish"),
            "{text}"
        );
        assert_eq!(json["plans"][0]["forecast"], Value::Null);
    }
}
