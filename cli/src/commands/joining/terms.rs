//! The two layouts of a join's terms in a terminal. They state nothing themselves: the wording is in [`fieldmark_api::clauses`].

use fieldmark_api::clauses::{Clause, by_topic};
use fieldmark_api::series::JoinKind;

use crate::text;

/// The terms on one screen: a row for each topic, with the summaries of its clauses.
pub(super) fn screen(kind: JoinKind, name: &str, clauses: &[Clause]) -> String {
    let title = match kind {
        JoinKind::Feedback => "series",
        other => other.name(),
    };
    let mut rows = vec![(title, name.to_owned())];
    rows.extend(by_topic(clauses).map(|(topic, group)| {
        let summaries = Vec::from_iter(group.iter().map(|clause| clause.summary.as_str()));
        (topic.row, summaries.join("; "))
    }));
    rows.push(("all terms", "repeat the command with --dry-run".to_owned()));
    text::fields(&rows)
}

/// All terms: for each topic, its heading with the first summary, and then every other summary and detail on an indented line.
pub(super) fn in_full(clauses: &[Clause]) -> String {
    let sections = by_topic(clauses).map(|(topic, group)| {
        let lines = group
            .iter()
            .flat_map(|clause| std::iter::once(&clause.summary).chain(&clause.detail));
        let lines = Vec::from_iter(lines.map(|line| text::plain(line)));
        format!("{}: {}", topic.heading, lines.join("\n  "))
    });
    Vec::from_iter(sections).join("\n\n")
}

#[cfg(test)]
mod tests;
