//! `feedback check`: the state of a model's traffic as an exit code.

use fieldmark_api::alerts::{CheckOutcome, CheckTraffic, TrafficCheck};

use crate::args::Global;
use crate::args::feedback::Check;
use crate::client::Client;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// `feedback check`
pub(super) fn check(global: &Global, args: &Check, out: &Output) -> anyhow::Result<()> {
    let options = args.metrics.options();
    let request = CheckTraffic {
        model: args.model.clone(),
        metric: options.metric,
        positive: options.positive,
        threshold: options.threshold,
        min: args.min,
        max: args.max,
        last_seconds: args.last,
        max_age_seconds: args.max_age,
        default_label: args.labelling.default_label.clone(),
        label_wait_seconds: args.labelling.label_wait,
    };
    let client = Client::connect(global)?;
    super::labelling::save(&client, &args.model, &args.labelling, out)?;
    let check = out.during("checking the stored requests", || {
        client.post::<TrafficCheck>("served/check", &request)
    })?;
    out.result(&check, || check_text(&check))?;
    let code = match check.outcome {
        CheckOutcome::Ok => return Ok(()),
        CheckOutcome::Alert => "alert",
        CheckOutcome::InsufficientData => "insufficient-data",
        CheckOutcome::StaleData => "stale-data",
    };
    Err(Failure::new(code, text::plain(&format!("{}: {}", check.model, check.message))).into())
}

pub(in crate::commands) fn check_text(check: &TrafficCheck) -> String {
    let mut fields = vec![
        ("model", check.model.clone()),
        ("latest hour", text::when(check.latest_ms)),
    ];
    if !check.monitored.is_empty() {
        fields.push((
            "monitored",
            Vec::from_iter(check.monitored.iter().map(|signal| signal.name())).join(", "),
        ));
    }
    for alert in &check.alerts {
        fields.push((
            "alert",
            format!("{}, {}: {}", alert.model, alert.signal.name(), alert.message),
        ));
    }
    if let Some(metric) = &check.metric {
        fields.push((
            "records",
            format!("{} since {}", metric.records, text::when(metric.since_ms)),
        ));
    }
    fields.extend(check.warnings.iter().map(|it| ("warning", it.to_string())));
    if check.outcome == CheckOutcome::Ok {
        fields.push(("ok", check.message.clone()));
    }
    text::fields(&fields)
}
