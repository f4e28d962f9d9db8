//! `label` and `feedback`: the truth about predictions this node served. Nothing of it leaves the machine
//! but what a feedback window reports privately.

use std::fmt::Write as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fieldmark_api::feedback::{
    CalibrationDrift, EnrolRelease, EnrolledRelease, FilledWindow, ForgetServed, ForgottenServed, GiveTruth,
    ReleaseTally, Served, ServedPrediction, WaitingPrediction, Windows,
};
use fieldmark_node::home::Endpoint;
use fieldmark_node_core::served::text::is_right;
use fieldmark_protocol::ServedId;
use serde_json::json;

use crate::args::{Feedback, FeedbackAction, Global, Label};
use crate::client::{Client, data_dir, encoded};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text;

/// Most characters of a text or an answer that are shown to people; `--json` has all.
const SHOWN_MAX: usize = 400;

/// `label`
pub(crate) fn label(global: &Global, args: &Label, out: &Output) -> anyhow::Result<()> {
    if !args.list {
        let endpoint = Endpoint::find(&data_dir(global)?)?;
        // The token stands behind the '#', which no browser sends to a server.
        let url = format!("http://{}/label#token={}", endpoint.address, endpoint.token);
        let answer = json!({ "url": url });
        return out.result(&answer, || {
            format!(
                "Open this URL in a browser on this machine. Anyone who has the URL can use your node:\n  {url}\n"
            )
        });
    }
    let order = if args.uncertain { "uncertain" } else { "field" };
    let mut path = format!("served?order={order}&limit={}", args.limit);
    if let Some(reference) = &args.reference {
        let _ = write!(path, "&release={}", encoded(reference));
    }
    let answer = Client::connect(global)?.get::<Served>(&path)?;
    out.result(&answer, || waiting_text(&answer))
}

/// `feedback`
pub(crate) fn feedback(global: &Global, args: &Feedback, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    match &args.action {
        FeedbackAction::Give(give) => {
            let body = GiveTruth {
                request_id: request_id(&give.request_id)?,
                truth: give.truth.clone().unwrap_or_default(),
                right: give.truth.is_none().then_some(give.right),
                local: false,
            };
            let kept = client.post::<ServedPrediction>("feedback", &body)?;
            out.result(&kept, || given_text(&kept))
        }
        FeedbackAction::Show => {
            let answer = client.get::<Served>("served?limit=0")?;
            out.result(&answer, || tallies_text(&answer))
        }
        FeedbackAction::Join(join) => {
            let path = format!("challenges/{}/enrol", encoded(&join.reference));
            let body = EnrolRelease {
                epsilon: join.epsilon,
                delta: join.delta,
            };
            let answer = client.post::<EnrolledRelease>(&path, &body)?;
            out.result(&answer, || {
                "enrolled; predictions served from now on are sampled, and reported starting with the next window\n"
                    .to_owned()
            })
        }
        FeedbackAction::Windows => {
            let answer = client.get::<Windows>("windows")?;
            out.result(&answer, || windows_text(&answer))
        }
        FeedbackAction::Forget(forget) => {
            let age = Duration::from_secs(u64::from(forget.days) * 24 * 3_600);
            let before = SystemTime::now().checked_sub(age).unwrap_or(UNIX_EPOCH);
            let before = before.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
            let before_ms = u64::try_from(before).unwrap_or(u64::MAX);
            let answer = client.post::<ForgottenServed>("served/forget", &ForgetServed { before_ms })?;
            out.result(&answer, || format!("deleted {} predictions\n", answer.forgotten))
        }
    }
}

fn request_id(text: &str) -> Result<ServedId, Failure> {
    text.parse().map_err(|error| {
        let message = format!("{error}; use the prediction id from the inference response");
        Failure::new(Exit::Failed, "invalid", message)
    })
}

fn given_text(kept: &ServedPrediction) -> String {
    let right = kept
        .truth
        .as_ref()
        .is_some_and(|truth| match kept.probabilities.is_empty() {
            true => is_right(&kept.answer, &truth.label),
            false => kept.answer == truth.label,
        });
    let verdict = if right { "correct" } else { "incorrect" };
    let counted = if kept.counted {
        "it counts towards the field score"
    } else {
        "it was not sampled for the field score"
    };
    format!("the prediction {} was {verdict}; {counted}\n", cut(&kept.answer))
}

fn waiting_text(answer: &Served) -> String {
    // Only language models answer without probabilities.
    let is_language = |waiting: &WaitingPrediction| waiting.prediction.probabilities.is_empty();
    let has_texts = answer.waiting.iter().any(is_language);
    let row = |waiting: &WaitingPrediction| {
        let kept = &waiting.prediction;
        let mut row = vec![
            kept.request_id.to_string(),
            waiting.name.clone(),
            cut(&kept.answer),
            text::yes(kept.counted).to_owned(),
        ];
        row.extend(has_texts.then(|| asked(kept).map(cut).unwrap_or_default()));
        row
    };
    let rows: Vec<_> = answer.waiting.iter().map(row).collect();
    if rows.is_empty() {
        return "no predictions are waiting for a label\n".to_owned();
    }
    let mut header = vec!["REQUEST", "MODEL", "PREDICTION", "COUNTED"];
    header.extend(has_texts.then_some("INPUT"));
    text::table(&header, &rows)
}

/// The text that a prediction is about, while it is kept.
fn asked(kept: &ServedPrediction) -> Option<&str> {
    kept.input.as_ref()?.as_object()?.values().next()?.as_str()
}

/// The beginning of a text, on one line.
fn cut(whole: &str) -> String {
    let mut shown: String = whole.chars().take(SHOWN_MAX).collect();
    if shown.len() < whole.len() {
        shown.push('…');
    }
    text::plain(&shown)
}

fn tallies_text(answer: &Served) -> String {
    let row = |of: &ReleaseTally| {
        let tally = &of.tally;
        vec![
            of.name.clone(),
            tally.served.to_string(),
            tally.counted.to_string(),
            tally.labelled.to_string(),
            tally.unlabelled.to_string(),
            tally.correct.to_string(),
            calibration(&of.calibration),
        ]
    };
    let rows: Vec<_> = answer.tallies.iter().map(row).collect();
    if rows.is_empty() {
        return "no predictions have been served\n".to_owned();
    }
    text::table(
        &[
            "MODEL",
            "SERVED",
            "COUNTED",
            "LABELLED",
            "UNLABELLED",
            "CORRECT",
            "CALIBRATION",
        ],
        &rows,
    )
}

/// Whether confidence still says how often it is right.
pub(super) fn calibration(found: &CalibrationDrift) -> String {
    match (found.statistic, found.drifted) {
        (Some(_), true) => format!("drifted, error {:.3}", found.error),
        (Some(_), false) => format!("stable, error {:.3}", found.error),
        (None, _) => "too few labels".to_owned(),
    }
}

fn windows_text(answer: &Windows) -> String {
    let row = |window: &FilledWindow| {
        vec![
            window.series.clone(),
            window.window.to_string(),
            window.records.to_string(),
            window.labelled.to_string(),
            window.state.clone(),
        ]
    };
    let rows: Vec<_> = answer.windows.iter().map(row).collect();
    if rows.is_empty() {
        let series: Vec<&str> = answer.series.iter().map(|series| series.name.as_str()).collect();
        return format!(
            "no windows have been filled yet; enrolled in: {}\n",
            text::plain(&series.join(", "))
        );
    }
    text::table(&["SERIES", "WINDOW", "RECORDS", "LABELLED", "REPORT"], &rows)
}
