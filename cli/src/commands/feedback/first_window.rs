//! What `feedback log` and `feedback windows` print about a first window, to which a company reports when it is ready.

use fieldmark_api::challenges::Stage;
use fieldmark_api::feedback::{Enrolment, Windows};
use fieldmark_node_core::series::feedback::SETTLE_MS;

use crate::client::Client;
use crate::commands::invite::quoted;
use crate::commands::series::to_join;
use crate::output::Output;
use crate::text;

/// A line for each joined series that has no window in the list yet.
pub(super) fn pending(client: &Client, joined: &Windows) -> Vec<String> {
    let line = |series: &Enrolment| status(series, is_open(client, series));
    unreported(joined).map(line).collect()
}

/// Advises `feedback report` for the series that take this model's traffic. The output is complete without it.
pub(super) fn advise_report(client: &Client, model: &str, out: &Output) {
    let Ok(joined) = client.get::<Windows>("windows") else {
        return;
    };
    unreported(&joined)
        .filter(|series| series.traffic.iter().any(|name| name == model) && is_open(client, series))
        .for_each(|series| out.note(&status(series, true)));
}

fn unreported(joined: &Windows) -> impl Iterator<Item = &Enrolment> {
    let has_window = |series: &Enrolment| joined.windows.iter().any(|window| window.series == series.name);
    joined.series.iter().filter(move |series| !has_window(series))
}

/// Whether the first window is open, and the owner has yet to ask for its report.
fn is_open(client: &Client, series: &Enrolment) -> bool {
    series.history_until_ms.is_none()
        && to_join(client, &format!("{}/{}", series.operator, series.name))
            .is_ok_and(|(challenge, task)| task.takes_history() && challenge.row.stage == Stage::Open)
}

fn status(series: &Enrolment, is_open: bool) -> String {
    let name = text::plain(&series.name);
    match series.history_until_ms {
        Some(until_ms) if until_ms > series.since_ms => format!(
            "The report for the first window of '{name}' is scheduled, and starts {}.",
            text::when(until_ms.saturating_add(SETTLE_MS))
        ),
        _ if is_open => format!(
            "The first window of '{name}' is open. Once all your labelled requests are logged, report them with:\n  \
             fieldmark feedback report {}",
            quoted(&name)
        ),
        _ => format!("waiting for the first window of {name}"),
    }
}
