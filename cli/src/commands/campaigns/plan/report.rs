//! The forecast of a head campaign, as JSON and as text.

use std::path::Path;

use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_fl::head;
use fieldmark_fl::head::plan::{Forecast, Plan, Scores};
use serde_json::{Value, json};

use super::file;
use crate::commands::campaigns::metric::Metric;
use crate::text;

const LEGEND: &str = "base: before training; alone: one company without the campaign; joint: the campaign's result;\n\
                      refitted: the result after a company refits it on its own records; hostile: joint with one hostile company,\n\
                      in the worst of the simulated attacks.";

/// What `plan` found and wrote.
pub(super) struct Report<'a> {
    pub(super) backbone: &'a str,
    pub(super) spec: &'a CampaignSpec,
    /// Empty for regression.
    pub(super) classes: &'a [String],
    pub(super) rows: usize,
    pub(super) labelled_rows: usize,
    pub(super) metric: Metric,
    pub(super) plans: &'a [Plan],
    pub(super) chosen: &'a Plan,
    /// The campaign file and the base package.
    pub(super) written: Option<(&'a Path, &'a Path)>,
    pub(super) notes: Vec<String>,
}

impl Report<'_> {
    pub(super) fn json(&self) -> Value {
        let scores = |scores: &Scores| json!({ "base": scores.base, "alone": scores.alone, "joint": scores.joint, "refitted": scores.refitted });
        let forecast = |forecast: &Forecast| {
            json!({
                "own": scores(&forecast.own), "all": scores(&forecast.all), "hostile": forecast.hostile,
                "simulated": forecast.is_simulated, "worthwhile": forecast.is_worthwhile,
            })
        };
        let plan = |plan: &Plan| {
            json!({
                "epsilon": plan.epsilon, "dimension": plan.head.linear.dimension(), "rounds": plan.settings.rounds,
                "parameters": parameters(plan), "forecast": plan.forecast.as_ref().map(forecast),
            })
        };
        let objective = if self.classes.is_empty() {
            "value"
        } else {
            "classes"
        };
        let plans: Vec<Value> = self.plans.iter().map(plan).collect();
        let (file, package) = self.written.unzip();
        json!({
            "model": self.backbone, "name": self.spec.name, "objective": objective, "metric": self.metric.key(),
            "classes": self.classes, "target_range": self.spec.target_range,
            "rows": self.rows, "labelled_rows": self.labelled_rows,
            "epsilon": self.chosen.epsilon, "dimension": self.chosen.head.linear.dimension(),
            "rounds": self.chosen.settings.rounds, "parameters": parameters(self.chosen), "plans": plans,
            "file": file.map(Path::to_string_lossy), "package": package.map(Path::to_string_lossy),
            "to_fill_in": file::to_fill_in(self.spec), "notes": self.notes,
        })
    }

    pub(super) fn text(&self) -> String {
        let (file, package) = self.written.unzip();
        let package = package.map(|package| format!("wrote the base package {}\n", package.display()));
        let next = package.unwrap_or_default() + &file::next_step(file, self.spec);
        let is_poor = self
            .chosen
            .forecast
            .is_some_and(|forecast| !forecast.is_worthwhile);
        let next = match is_poor && file.is_some() {
            true => format!(
                "{next}\nThis campaign is forecast not to be worth its ε, so consider not creating it."
            ),
            false => next,
        };
        let paragraphs = [self.heading(), self.tables(), self.remarks().join("\n"), next];
        paragraphs.join("\n\n")
    }

    fn heading(&self) -> String {
        let target = match self.spec.target_range {
            Some([low, high]) => format!("a number in {low}..{high}"),
            None => format!("{} classes", self.classes.len()),
        };
        let source = match self.rows {
            0 => "the class names".to_owned(),
            rows => format!("{rows} rows, {} of them labelled", self.labelled_rows),
        };
        let (spec, chosen) = (self.spec, self.chosen);
        let settings = format!(
            "ε = {}: dimension {}, {} parameters, {}",
            chosen.epsilon,
            chosen.head.linear.dimension(),
            parameters(chosen),
            text::plural(chosen.settings.rounds as usize, "round")
        );
        text::fields(&[
            ("backbone", self.backbone.to_owned()),
            ("head", format!("{target}, from {source}")),
            (
                "companies",
                format!("{}, with {} records each", spec.companies, spec.records),
            ),
            ("chosen", settings),
        ])
    }

    fn forecasts(&self) -> impl Iterator<Item = (&Plan, &Forecast)> {
        let plans = self.plans.iter();
        plans.filter_map(|plan| Some((plan, plan.forecast.as_ref()?)))
    }

    fn tables(&self) -> String {
        let metric = self.metric;
        let size = |plan: &Plan| {
            vec![
                plan.head.linear.dimension().to_string(),
                plan.settings.rounds.to_string(),
            ]
        };
        if self.forecasts().next().is_none() {
            let row = |plan: &Plan| [vec![plan.epsilon.to_string()], size(plan)].concat();
            let rows: Vec<Vec<String>> = self.plans.iter().map(row).collect();
            return text::table(&["ε", "dimension", "rounds"], &rows);
        }
        let cells = |plan: &Plan, scores: &Scores| -> Vec<String> {
            let scores = [scores.base, scores.alone, scores.joint, scores.refitted];
            let scores = scores.map(|score| metric.text(score));
            std::iter::once(plan.epsilon.to_string()).chain(scores).collect()
        };
        let (mut own, mut all) = (Vec::new(), Vec::new());
        for (plan, forecast) in self.forecasts() {
            own.push(cells(plan, &forecast.own));
            all.push(
                [
                    cells(plan, &forecast.all),
                    vec![metric.text(forecast.hostile)],
                    size(plan),
                ]
                .concat(),
            );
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

    fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        match &self.chosen.forecast {
            Some(forecast) => {
                remarks.extend(self.worth());
                remarks.push(format!(
                    "At ε = {}, one hostile company of {} can take the joint model's {} from {} to {}.",
                    self.chosen.epsilon,
                    self.spec.companies,
                    self.metric.name(),
                    self.metric.text(forecast.all.joint),
                    self.metric.text(forecast.hostile)
                ));
            }
            None => remarks.push(
                "There is no forecast, because it needs at least 10 labelled rows (--dataset, --label). The settings are defaults \
                 for a campaign of this size, which may not be worth its ε."
                    .to_owned(),
            ),
        }
        if self.forecasts().any(|(_, forecast)| forecast.is_simulated) {
            remarks.push(format!(
                "The forecast rests on simulated records, because the companies have more than your {} labelled rows. More \
                 rows make it more reliable.",
                self.labelled_rows
            ));
        }
        if self.rows > 0 {
            remarks.push(
                "The projection and the base head are computed from your rows without privacy, and the campaign publishes \
                 them: the rows must be fit to publish. Rows of a registered dataset need --allow-private-data when you create the campaign."
                    .to_owned(),
            );
        }
        remarks
    }

    /// Names the values of ε at which the campaign gains too little.
    fn worth(&self) -> Option<String> {
        let poor = self.forecasts().filter(|(_, forecast)| !forecast.is_worthwhile);
        let poor: Vec<String> = poor.map(|(plan, _)| plan.epsilon.to_string()).collect();
        let advice = if poor.len() == self.plans.len() {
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
}

fn parameters(plan: &Plan) -> usize {
    head::length(plan.head.linear.dimension(), plan.head.linear.outputs())
}

#[cfg(test)]
mod tests {
    use super::super::head::tests::planned;
    use super::super::parsed;
    use super::*;

    fn report(plans: &[Plan], rows: usize) -> (String, Value) {
        let spec = file::draft(&parsed(&["--classes", "a,b"]), "tickets".to_owned());
        let classes = ["a".to_owned(), "b".to_owned()];
        let report = Report {
            backbone: "minilm@1.0.0",
            spec: &spec,
            classes: &classes,
            rows,
            labelled_rows: rows,
            metric: Metric::Accuracy,
            plans,
            chosen: plans.last().unwrap(),
            written: Some((Path::new("my campaign.toml"), Path::new("tickets"))),
            notes: Vec::new(),
        };
        (report.text(), report.json())
    }

    #[test]
    fn the_forecast_has_four_columns_the_worst_case_and_its_caveats() {
        let (text, json) = report(&[planned(1.0, Some(0.6)), planned(4.0, Some(0.86))], 500);
        let rows: Vec<String> = (text.lines())
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect();
        for row in ["4 50.0% 74.0% 91.0% 92.0%", "4 50.0% 74.0% 86.0% 87.0% 76.0% 3 2"] {
            assert!(rows.iter().any(|line| line == row), "{text}");
        }
        for expected in [
            "not worth its ε at ε = 1:",
            "from 86.0% to 76.0%",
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
