//! `search` and `show`.

use fieldmark_api::campaigns::Origin;
use fieldmark_api::releases::{ArtifactRow, ReleaseDetail, ReleaseRow, Releases, TensorRow};
use fieldmark_protocol::card::Card;
use fieldmark_protocol::release::HubOrigin;
use fieldmark_supervisor::Machine;
use serde_json::{Value, json};

use super::fit::Fits;
use super::reach;
use crate::args::{Global, Reference, Search};
use crate::client::{Client, encoded};
use crate::output::Output;
use crate::text;

/// Lines of a model card that are shown.
const CARD_LINES_MAX: usize = 60;

/// `search`
pub(crate) fn search(global: &Global, args: &Search, out: &Output) -> anyhow::Result<()> {
    let (words, tag) = (
        args.text.as_deref().unwrap_or_default(),
        args.tag.as_deref().unwrap_or_default(),
    );
    let limit = args.limit;
    let path = format!(
        "releases?text={}&tag={}&limit={limit}",
        encoded(words),
        encoded(tag)
    );
    // A node that is connected to no other knows only what it has heard before.
    let is_lacking = |found: &Releases| found.releases.is_empty() || found.peers == 0;
    let client = Client::connect(global)?;
    let found = client.get_patiently(&path, is_lacking)?;
    let machine = Machine::here();
    let fits: Vec<_> = found
        .releases
        .iter()
        .map(|release| Fits::of(&machine, release))
        .collect();
    let mut sent = json!(found);
    let rows = sent.get_mut("releases").and_then(Value::as_array_mut);
    rows.into_iter()
        .flatten()
        .zip(&fits)
        .for_each(|(row, fits)| add_fits(row, fits.as_ref()));
    out.result(&sent, || {
        if found.releases.is_empty() {
            return if words.is_empty() && tag.is_empty() {
                "no releases found yet".to_owned()
            } else {
                "no releases match; run `fieldmark search` without a query to list all".to_owned()
            };
        }
        let rows: Vec<Vec<String>> = found.releases.iter().zip(&fits).map(search_row).collect();
        text::table(
            &["release", "author", "licence", "size", "fits", "id", "summary"],
            &rows,
        )
    })?;
    if found.more {
        out.note(&format!(
            "Showing the newest {limit} matches. Narrow the query, add a tag, or increase --limit."
        ));
    }
    if found.peers == 0 {
        let why =
            reach::why_alone(global, &client).map_or_else(String::new, |why| format!(" {}", why.describe()));
        out.note(&format!(
            "This node has no peers, so the results include only releases it already knew about.{why}"
        ));
    }
    Ok(())
}

/// Adds to what the node says of a release where it fits.
fn add_fits(release: &mut Value, fits: Option<&Fits>) {
    if let Some(fields) = release.as_object_mut() {
        fields.insert("fits".to_owned(), json!(fits));
    }
}

fn search_row((release, fits): (&ReleaseRow, &Option<Fits>)) -> Vec<String> {
    let withdrawn = if release.withdrawn { " (withdrawn)" } else { "" };
    let republished = match &release.origin {
        Some(origin) if origin.modified => " (derived)",
        Some(_) => " (republished)",
        None => "",
    };
    vec![
        format!("{}@{}{republished}{withdrawn}", release.name, release.version),
        text::named(release.author_name.as_deref(), &release.author),
        release.license.clone(),
        text::bytes(release.size_bytes),
        fits.as_ref().map(Fits::short).unwrap_or_default(),
        release.id.short(),
        release.summary.chars().take(60).collect(),
    ]
}

/// `show`
pub(crate) fn show(global: &Global, args: &Reference, out: &Output) -> anyhow::Result<()> {
    let path = format!("releases/{}", encoded(&args.reference));
    let release = Client::connect(global)?.get::<ReleaseDetail>(&path)?;
    let fits = Fits::of(&Machine::here(), &release.row);
    let mut sent = json!(release);
    add_fits(&mut sent, fits.as_ref());
    out.result(&sent, || show_text(&release, fits.as_ref()))
}

/// What the card's header says and the release does not.
fn card_rows(card: &Card) -> [(&'static str, String); 6] {
    [
        ("base models", text::joined(&card.base_models)),
        ("languages", text::joined(&card.languages)),
        ("trained on", text::joined(&card.datasets)),
        ("metrics", text::joined(&card.metrics)),
        ("library", card.library.clone()),
        ("licence text", card.license_link.clone()),
    ]
}

/// The campaign that a release came of.
fn origin(campaign: &Origin) -> String {
    format!(
        "campaign '{}': {} rounds with {} companies, ε = {:.2} at δ = {} per source record",
        campaign.name,
        campaign.rounds,
        campaign.contributors,
        campaign.epsilon,
        text::decimal(campaign.delta)
    )
}

/// The row that names the source of a republished model. It is empty for other models.
pub(super) fn hub_origin(origin: Option<&HubOrigin>) -> (&'static str, String) {
    let row = |origin: &HubOrigin| {
        let kind = if origin.source.starts_with("ollama:") {
            "digest"
        } else {
            "commit"
        };
        let source = format!("{} at {kind} {}", origin.source, origin.commit);
        (origin.relation(), source)
    };
    origin.map(row).unwrap_or_default()
}

/// The table of a release's files.
pub(super) fn files(artifacts: &[ArtifactRow]) -> String {
    let row = |a: &ArtifactRow| vec![a.path.clone(), text::bytes(a.size), a.blake3.clone()];
    let rows: Vec<Vec<String>> = artifacts.iter().map(row).collect();
    text::table(&["file", "size", "BLAKE3"], &rows)
}

fn tensors(all: &[TensorRow]) -> String {
    let one = |tensor: &TensorRow| {
        let shape: Vec<String> = tensor.shape.iter().map(i64::to_string).collect();
        format!("{} {} [{}]", tensor.name, tensor.datatype, shape.join(","))
    };
    all.iter().map(one).collect::<Vec<_>>().join("; ")
}

fn facts(release: &ReleaseDetail, fits: Option<&Fits>) -> String {
    let row = &release.row;
    let author = row.author_name.as_deref().unwrap_or_default();
    let held = format!(
        "{} of {}",
        text::bytes(row.held_bytes),
        text::bytes(row.size_bytes)
    );
    let mut rows = vec![
        ("release", format!("{}@{}", row.name, row.version)),
        ("id", row.id.to_string()),
        ("author", format!("{} {author}", row.author)),
        hub_origin(row.origin.as_ref()),
        ("licence", row.license.clone()),
        ("task", row.task.clone()),
        ("tags", text::joined(&row.tags)),
        ("runtime", row.runtime.clone()),
        ("inputs", tensors(&release.inputs)),
        ("outputs", tensors(&release.outputs)),
        ("labels", text::joined(&release.labels)),
        ("downloaded", held),
        ("fits", fits.map(Fits::describe).unwrap_or_default()),
        ("published", text::when(row.published_at_ms)),
        ("summary", row.summary.clone()),
        (
            "parent",
            release.parent.map(|id| id.to_string()).unwrap_or_default(),
        ),
        (
            "origin",
            release.campaign.as_ref().map(origin).unwrap_or_default(),
        ),
    ];
    rows.extend(release.card.iter().flat_map(card_rows));
    if row.withdrawn {
        let reason = release.withdrawn_reason.clone();
        rows.push(("withdrawn", reason.unwrap_or_default()));
    }
    rows.push(("newest", newer(release)));
    text::fields(&rows)
}

fn show_text(release: &ReleaseDetail, fits: Option<&Fits>) -> String {
    let mut parts = vec![facts(release, fits), files(&release.artifacts)];
    let reference = text::plain(&release.reference);
    parts.extend(
        release
            .card_text
            .as_deref()
            .and_then(|card| card_text(card, &reference)),
    );
    if !release.row.whole {
        parts.push(format!(
            "Download the release to see its model card:\n  fieldmark pull {reference}"
        ));
    }
    parts.push(format!(
        "Run it on its sample input:\n  fieldmark infer {reference}"
    ));
    parts.join("\n\n")
}

/// What there is beyond this release, and how to get it.
fn newer(release: &ReleaseDetail) -> String {
    let newest = release.newest_version.as_ref().map(|version| {
        format!(
            "{version} (download with `fieldmark pull {}/{}`)",
            release.row.author.short(),
            release.row.name
        )
    });
    newest.unwrap_or_default()
}

/// The model card as far as it is shown.
fn card_text(card: &str, reference: &str) -> Option<String> {
    let text = text::lines(card);
    let lines: Vec<&str> = text.lines().collect();
    let shown = lines.get(..CARD_LINES_MAX).unwrap_or(&lines).join("\n");
    let left = lines.len().saturating_sub(CARD_LINES_MAX);
    let more = match left {
        0 => String::new(),
        left => format!(
            "\n… and {left} more lines in README.md (get it with `fieldmark pull {reference} --out DIR`)"
        ),
    };
    (!shown.trim().is_empty()).then(|| shown + &more)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_card_is_shown_as_text_and_says_where_the_rest_is() {
        let lines: Vec<String> = (0..CARD_LINES_MAX + 2)
            .map(|line| format!("line {line}\u{1b}[2J"))
            .collect();
        let shown = card_text(&lines.join("\n"), "digits").unwrap();
        assert!(!shown.contains('\u{1b}'), "{shown}");
        assert!(shown.contains("line 59") && !shown.contains("line 60"), "{shown}");
        assert!(
            shown
                .ends_with("… and 2 more lines in README.md (get it with `fieldmark pull digits --out DIR`)")
        );
        let card = "# Digits\n\nReads digits.";
        assert_eq!(card_text(card, "digits").unwrap(), card);
        assert_eq!(card_text("", "digits"), None);
    }
}
