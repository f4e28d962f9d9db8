//! The clauses on which data is used, and on what leaves the company.

use super::{ChosenData, Clause, ClauseCode, ClauseSeverity, Terms, cost, plural};
use crate::challenges::{JoinPreview, ReportPart};
use crate::datasets::is_traffic_dataset;
use crate::series::JoinKind;
use crate::traffic_rate::TrafficRate;

/// What sampling costs, and who is in the report, as sentences.
#[must_use]
pub fn sample(preview: &JoinPreview) -> Vec<String> {
    Vec::from_iter(cost::sampled(preview).into_iter().chain(drawn(preview)))
}

pub(super) fn clauses(terms: &Terms<'_>) -> Vec<Option<Clause>> {
    let Terms { preview, chosen, .. } = *terms;
    let is_file = matches!(chosen.data, ChosenData::UnreadFile | ChosenData::CountedFile);
    let is_snapshot = chosen.choice.dataset.as_deref().is_some_and(is_traffic_dataset);
    let conditions = preview.leaves.conditions.as_ref();
    vec![
        Some(data(terms)),
        is_file.then(|| {
            let summary =
                "joining registers the file, and if the node already knows its rows, it shares their budget";
            Clause::new(ClauseCode::Unregistered, summary)
        }),
        conditions.map(|names| {
            Clause::new(
                ClauseCode::Conditions,
                format!("tested: the score overall, and by {names}"),
            )
        }),
        Some(report(terms)),
        // A consent also covers a model that is refitted later.
        (chosen.data == ChosenData::Traffic || is_snapshot).then(refitted_model),
        (!chosen.send_data_to.is_empty()).then(|| {
            let summary = format!(
                "the records themselves are sent to {}",
                chosen.send_data_to.join(", ")
            );
            Clause::new(ClauseCode::RecordsSent, summary)
                .at(ClauseSeverity::Danger)
                .line("None of the protections in these terms applies to those servers.")
        }),
    ]
}

fn data(terms: &Terms<'_>) -> Clause {
    let Terms { preview, chosen, .. } = *terms;
    let requests = "They are a sample of your production requests, with their labels or ratings.";
    let stored = match chosen.options.traffic_rate.unwrap_or_default() {
        TrafficRate::NONE => None,
        TrafficRate::ALL => Some("The sample can include requests that are already stored.".to_owned()),
        rate => Some(format!(
            "The sample can include a fraction of {rate} of the requests that are already stored (--traffic-rate)."
        )),
    };
    let several = "The guarantee is for one record. A person with several records is protected less.";
    let registration = "Found when the dataset was registered (known only to you):";
    Clause::new(ClauseCode::Data, extent(terms))
        .lines((chosen.data == ChosenData::Traffic).then_some(requests))
        .lines(stored.filter(|_| chosen.data == ChosenData::Traffic))
        .lines((!preview.per_person).then_some(several))
        .lines(drawn(preview))
        .lines((!preview.registration.is_empty()).then_some(registration))
        .lines(&preview.registration)
}

fn refitted_model() -> Clause {
    let summary = "if you serve a refitted model, ε cannot cover how its decisions change later requests";
    Clause::new(ClauseCode::RefittedModel, summary)
        .line("A report uses only its requests and their labels, never its predictions, failures, timing or ratings.")
        .line(
            "But the model depends on your records. If its responses decide which requests arrive or get a label, one record can \
             affect many of them.",
        )
}

/// How much of which data is in a report.
fn extent(terms: &Terms<'_>) -> String {
    let Terms {
        preview,
        facts,
        chosen,
    } = *terms;
    let most = match facts.records_max {
        0 => String::new(),
        most => format!("up to {most} "),
    };
    let dataset = chosen.choice.dataset.as_ref().filter(|name| !name.is_empty());
    let dataset = dataset.map_or_else(|| "your dataset".to_owned(), |name| format!("dataset '{name}'"));
    if chosen.data == ChosenData::Traffic {
        let models = match chosen.choice.traffic.as_slice() {
            [] => "the series' models".to_owned(),
            names => names.join(", "),
        };
        format!("{most}requests to {models} for each window")
    } else if !preview.per_person && chosen.choice.dataset.as_deref().is_some_and(is_traffic_dataset) {
        format!("{most}labelled requests of {dataset}, a snapshot of your traffic")
    } else if !preview.per_person {
        format!("{most}records of {dataset}; if a person has several, pass --person COLUMN")
    } else if facts.reads_all_rows || most.is_empty() {
        // A form without facts gets the wider statement.
        format!("the records of {most}persons of {dataset}")
    } else {
        format!("one record each of {most}persons of {dataset}")
    }
}

/// Who is in the report.
fn drawn(preview: &JoinPreview) -> Vec<String> {
    let counts = preview
        .sample
        .map(|counts| format!("Known only to you: {}.", counts.describe(preview.per_person)));
    let unit = match preview.per_person {
        true => "persons with a positive record",
        false => "positive records",
    };
    let positives = preview.positives_max.map(|most| {
        format!(
            "The ranking metric counts at most {most} {unit} (positives_max); if you have more, some are left out at random, at \
             no further cost."
        )
    });
    let windows = preview
        .windows_per_person
        .map(|most| format!("A person enters at most {}.", plural(most.into(), "window")));
    Vec::from_iter([counts, positives, windows].into_iter().flatten())
}

fn report(terms: &Terms<'_>) -> Clause {
    let leaves = &terms.preview.leaves;
    let sums = plural(leaves.numbers as u64, "sum");
    let report = match terms.chosen.kind {
        JoinKind::Campaign => {
            "in each step, an encrypted report of sums, such as clipped gradients".to_owned()
        }
        JoinKind::Challenge | JoinKind::Feedback => format!("an encrypted report of {sums}"),
    };
    let part = |part: &ReportPart| {
        let words = if part.words.is_empty() {
            &part.name
        } else {
            &part.words
        };
        format!("{words} ({})", plural(part.numbers as u64, "sum"))
    };
    Clause::new(
        ClauseCode::Report,
        format!("{report}, with no records, labels or predictions"),
    )
    .line(format!(
        "Each window or round gets one encrypted report of {} with {sums} over all records:",
        size(leaves.bytes)
    ))
    .lines(leaves.parts.iter().map(part))
}

/// `512 B`, `2.00 KiB`, `1.50 MiB`.
fn size(bytes: usize) -> String {
    let kibibytes = bytes as f64 / 1024.0;
    match bytes {
        0..1024 => format!("{bytes} B"),
        1024..1_048_576 => format!("{kibibytes:.2} KiB"),
        _ => format!("{:.2} MiB", kibibytes / 1024.0),
    }
}
