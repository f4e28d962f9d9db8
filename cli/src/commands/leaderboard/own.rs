//! `leaderboard --own`: this node's exact scores beside those of the other contributors.

use fieldmark_api::challenges::OwnScores;

use crate::text;

/// The highlights, or every score.
pub(in crate::commands) fn own_text(found: &OwnScores, is_verbose: bool) -> String {
    let mut lines = vec![format!("{}: {}", text::plain(&found.name), found.summary())];
    lines.extend(
        found
            .warnings
            .iter()
            .map(|warning| format!("warning: {}", text::plain(&warning.message))),
    );
    let shown = match is_verbose {
        true => Vec::from_iter(&found.scores),
        false => found.highlights(),
    };
    let rows = Vec::from_iter(shown.iter().map(|row| row.cells().to_vec()));
    let header = OwnScores::HEADER.map(str::to_lowercase);
    let more = (rows.len() < found.scores.len()).then_some(" All scores: --verbose");
    format!(
        "{}\n\n{}\n\nYour scores have no noise and stay on this node. Brackets are 95% confidence intervals.{}",
        text::paragraph(&lines),
        text::table(&header.each_ref().map(String::as_str), &rows),
        more.unwrap_or_default()
    )
}
