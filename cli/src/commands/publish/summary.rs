//! `publish --summary`: the line that becomes the description in a package's card, and so the release's summary.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fieldmark_protocol::card;
use fieldmark_protocol::manifest::CARD_FILE;
use fieldmark_protocol::text::is_obeyed;

use crate::failure::Failure;

/// The length at which a release cuts its summary.
const CHARS_MAX: usize = 240;
/// The summary of an imported model comes from this section, and that of any other from the first paragraph.
const HEADING: &str = "## Description";
/// Follows the line, so that a later one replaces nothing that the author wrote.
const MARK: &str = "<!-- end of --summary -->";

/// The text on one line.
pub(super) fn checked(text: &str) -> Result<String, Failure> {
    let line = Vec::from_iter(text.split_whitespace()).join(" ");
    match line.chars().count() {
        1..=CHARS_MAX if !line.starts_with('#') && !line.contains(is_obeyed) => Ok(line),
        _ => Err(Failure::usage(format!(
            "invalid --summary: expected 1 to {CHARS_MAX} printable characters that do not start with #; longer text belongs in the model card"
        ))),
    }
}

/// A card with a new summary. Unless it is kept, it gets its earlier text back, as after a dry run or a refusal.
#[derive(Default)]
pub(super) struct Edit(Option<(PathBuf, String)>);

impl Edit {
    /// Writes the line into the card of the package.
    pub(super) fn new(folder: &Path, line: &str) -> anyhow::Result<Self> {
        let path = folder.join(CARD_FILE);
        let text = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        fs::write(&path, described(&text, line))
            .with_context(|| format!("cannot write {}", path.display()))?;
        Ok(Self(Some((path, text))))
    }

    pub(super) fn keep(mut self) {
        self.0 = None;
    }
}

impl Drop for Edit {
    fn drop(&mut self) {
        if let Some((path, text)) = &self.0 {
            // A card that cannot be restored only keeps one more line.
            drop(fs::write(path, text));
        }
    }
}

/// The card with the line after its title. It replaces an earlier such line, or a placeholder, and keeps all other text.
fn described(text: &str, line: &str) -> String {
    let text = text.replace("\r\n", "\n");
    let body = card::body(&text);
    let header = text.strip_suffix(body).unwrap_or_default().trim_end();
    let (title, rest) = match body.trim_start().split_once('\n') {
        Some((title, rest)) if title.starts_with("# ") => (format!("{title}\n\n"), rest.trim_start()),
        _ => (String::new(), body.trim_start()),
    };
    let rest = match (rest.split_once(MARK), rest.split_once('\n').unwrap_or((rest, ""))) {
        (Some((earlier, after)), (HEADING, _)) if earlier.trim().lines().count() == 3 => after,
        (_, (first, after)) if card::without_placeholders(first).is_empty() => after,
        _ => rest,
    };
    format!(
        "{header}\n\n{title}{HEADING}\n\n{line}\n\n{MARK}\n\n{}",
        rest.trim_start()
    )
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::card::Card;

    use super::*;

    #[test]
    fn the_line_becomes_the_summary_and_other_text_stays() {
        for body in [
            "",
            "# Churn\n",
            "## Description\n\nTrained in 2026.\n\nMore.\n",
            "# Churn\n\nTrained in 2026.\n\n## Limits\n\nNone.\n",
            "\r\nTrained in 2026.\r\n",
        ] {
            let once = described(&format!("---\nlicense: mit\n---\n{body}"), "Predicts churn.");
            let twice = described(&once, "Predicts who leaves.");
            assert_eq!(Card::parse(&once).unwrap().summary, "Predicts churn.");
            assert_eq!(twice, once.replace("Predicts churn.", "Predicts who leaves."));
            assert_eq!(once.contains("Trained in 2026."), body.contains("Trained"));
        }
    }

    #[test]
    fn only_a_kept_edit_changes_the_card() {
        let (folder, text) = (
            tempfile::tempdir().unwrap(),
            "---\r\nlicense: mit\r\n---\r\nMine.",
        );
        let path = folder.path().join(CARD_FILE);
        fs::write(&path, text).unwrap();
        drop(Edit::new(folder.path(), "New.").unwrap());
        assert_eq!(fs::read_to_string(&path).unwrap(), text);
        Edit::new(folder.path(), "New.").unwrap().keep();
        assert!(fs::read_to_string(&path).unwrap().contains("New."));
    }

    #[test]
    fn a_summary_is_one_short_line() {
        assert_eq!(checked(" Predicts\n churn. ").unwrap(), "Predicts churn.");
        assert!(
            ["", "# Title", "a\u{1b}[31mb", &"a".repeat(241)]
                .iter()
                .all(|text| checked(text).is_err())
        );
    }
}
