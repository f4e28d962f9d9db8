//! What is told of language models alone: who was asked, how fast they answer, and where they are wrong.

use std::path::Path;

use fieldmark_pages::quantity;
use fieldmark_results::{Answering, Evaluated, LocalScores};

use super::{none, percent};
use crate::text;

/// Under the first word of each line.
const INDENT: usize = 14;

/// Data, task, baseline and servers, a line each.
pub(super) fn about(found: &Evaluated) -> String {
    let task = found.task.as_deref().map(text::plain).unwrap_or_default();
    let name = text::plain(&found.dataset);
    let mut lines = vec![format!(
        "{name:<width$}{task}, {} record{}        (--task FILE uses another task, --save-task FILE saves this one)",
        found.records,
        if found.records == 1 { "" } else { "s" },
        width = INDENT.max(name.chars().count() + 3)
    )];
    if let Some(baseline) = &found.baseline {
        let class = text::plain(&baseline.class);
        lines.push(format!(
            "{:INDENT$}majority-class baseline (\"{class}\") {}",
            "",
            percent(baseline.score)
        ));
    }
    lines.push(format!("{:<INDENT$}{}", "served by", text::joined(&found.asked)));
    lines.join("\n")
}

/// Where all models are worst, and the records that tell them apart.
pub(super) fn worst(found: &Evaluated, disagreements_file: Option<&Path>) -> Option<String> {
    let class = found.worst_class.as_ref().map(|class| {
        let whom = match found.models.len() {
            1 => "hardest class",
            _ => "hardest class on average",
        };
        format!("{whom}: \"{}\"", text::plain(class))
    });
    let disputed = found.disagreements.filter(|count| *count > 0).map(|count| {
        let file = disagreements_file.map(|file| format!(": {}", file.display()));
        let cutoff = if found.classes.is_empty() {
            " (scores 0.5 or more apart)"
        } else {
            ""
        };
        format!(
            "the models disagree on {}{cutoff}{}",
            text::plural(usize::try_from(count).unwrap_or(usize::MAX), "record"),
            file.unwrap_or_default()
        )
    });
    let parts: Vec<String> = class.into_iter().chain(disputed).collect();
    (!parts.is_empty()).then(|| parts.join("; "))
}

type Column = (&'static str, fn(&Answering) -> Option<String>);

/// Columns about how models answer; of several, those of which anything is known.
const COLUMNS: [Column; 6] = [
    ("responses/s", |model| {
        model.answers_per_second.map(|rate| quantity(rate, ""))
    }),
    ("p50 latency", |model| {
        model.half_within.map(|seconds| {
            if seconds < 0.001 {
                quantity(1e3 * seconds, " ms")
            } else {
                quantity(seconds, " s")
            }
        })
    }),
    ("unparsed", |model| {
        (model.unread > 0).then(|| model.unread.to_string())
    }),
    ("truncated", |model| {
        (model.truncated > 0).then(|| model.truncated.to_string())
    }),
    ("cached", |model| {
        (model.reused > 0).then(|| model.reused.to_string())
    }),
    ("cost", |model| model.cost.map(fieldmark_pipeline::cost_text)),
];

pub(super) struct Columns(Vec<Column>);

impl Columns {
    pub(super) fn of(found: &Evaluated) -> Self {
        let known = |(_, cell): &Column| {
            found
                .models
                .iter()
                .filter_map(|model| model.answering.as_ref())
                .any(|model| cell(model).is_some())
        };
        Self(COLUMNS.into_iter().filter(known).collect())
    }

    pub(super) fn is_any(&self) -> bool {
        !self.0.is_empty()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| *name)
    }

    pub(super) fn cells(&self, model: &LocalScores) -> impl Iterator<Item = String> {
        self.0
            .iter()
            .map(|(_, cell)| model.answering.as_ref().and_then(cell).unwrap_or_else(none))
    }
}
