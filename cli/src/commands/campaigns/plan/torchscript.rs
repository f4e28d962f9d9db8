//! `campaign plan --train`: its arguments and its forecast.

use std::path::Path;

use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_node::training::plan::check;
use fieldmark_node::training::plan::torchscript::{self, Forecast, Row};
use fieldmark_package::Package;
use serde_json::json;

use super::{Args, file, request};
use crate::args::Global;
use crate::commands::servables::Source;
use crate::commands::{absolute, host};
use crate::output::Output;
use crate::text;

pub(super) fn plan(
    global: &Global,
    args: &Args,
    (part, dataset): (&str, &Path),
    out: &Output,
) -> anyhow::Result<()> {
    let dataset = absolute(dataset)?;
    let folder = Source::of(global, &args.runner, args.model(), out)?.folder(global)?;
    let package = Package::read(&folder)?;
    torchscript::check_trainable(&package, part)?;
    let mut request = request(args)?;
    request.draft = torchscript::draft(request.draft, &package, part, args.name.clone());
    if args.out.is_some() {
        check(&request.draft)?;
    }
    let host = host::new(global, &args.runner, out);
    let (spec, forecast) = torchscript::plan(&*host, &request, &package, &dataset)?;
    if let Some(path) = &args.out {
        file::write(path, &spec)?;
    }
    let ([training, held_out], best) = (forecast.records, forecast.best);
    let value = json!({
        "model": spec.model, "trained": part, "numbers": forecast.parameters, "records": training, "held_out": held_out,
        "before": forecast.before, "most_frequent": forecast.baseline, "clip": best.plan.clip,
        "plans": forecast.rows.iter().map(|row| json!({
            "epsilon": row.epsilon, "after": row.after, "rounds": row.plan.rounds, "learning_rate": row.plan.learning_rate,
        })).collect::<Vec<_>>(),
        "epsilon": best.epsilon, "hostile": forecast.hostile, "file": args.out, "to_fill_in": file::to_fill_in(&spec),
    });
    out.result(&value, || {
        let next = file::next_step(args.out.as_deref(), &spec);
        format!("{}\n\n{next}", describe(&forecast, &spec))
    })
}

fn describe(forecast: &Forecast, spec: &CampaignSpec) -> String {
    let metric = forecast.metric;
    let row = |row: &Row| {
        vec![
            row.epsilon.to_string(),
            metric.text(row.after),
            row.plan.learning_rate.to_string(),
        ]
    };
    let rows: Vec<Vec<String>> = forecast.rows.iter().map(row).collect();
    let baseline = forecast.baseline.map(|baseline| metric.text(baseline));
    let range = spec.target_range.map(|[low, high]| format!("{low}..{high}"));
    let fields = [
        ("before training", metric.text(forecast.before)),
        ("majority-class baseline", baseline.unwrap_or_default()),
        ("target range", range.unwrap_or_default()),
        ("rounds", spec.rounds.to_string()),
        ("clip norm", spec.clip.to_string()),
    ];
    let after = forecast.best.after;
    let verdict = if forecast.baseline.is_some_and(|baseline| after <= baseline) {
        "The result is no better than the majority-class baseline: the model learns nothing more from these records.\n"
    } else if metric.gain(after - forecast.before) <= 0.0 {
        "The campaign is not worth its ε: the result is no better than the model before training.\n"
    } else {
        ""
    };
    let [training, held_out] = forecast.records;
    format!(
        "{}: {} parameters in '{}', trained on {training} records and evaluated on {held_out} held-out records\n\n{}\n\n{}\n\n\
         {verdict}At ε = {}, one hostile company of {} can take the {} from {} to {}.",
        spec.model,
        forecast.parameters,
        spec.train,
        text::fields(&fields),
        text::table(&["ε", metric.name(), "learning rate"], &rows),
        spec.epsilon,
        spec.companies,
        metric.name(),
        metric.text(after),
        metric.text(forecast.hostile)
    )
}
