//! `show`.

use fieldmark_api::boards::Estimate;
use fieldmark_api::campaigns::{CampaignDetail, Origin, Verdict, WORSE_LABEL, worse_warning};
use fieldmark_api::marketplace::FieldResult;
use fieldmark_api::marketplace::ModelOverview;
use fieldmark_api::releases::{ArtifactRow, ReleaseDetail, ReleaseRow, TensorRow};
use fieldmark_protocol::card::Card;
use fieldmark_protocol::release::HubOrigin;
use fieldmark_supervisor::Machine;
use serde_json::{Value, json};

use super::fit::Fits;
use crate::args::{Global, Show};
use crate::client::{Client, encoded};
use crate::output::Output;
use crate::text;

mod overview;

/// Lines of a model card that are shown.
const CARD_LINES_MAX: usize = 60;

/// `show`
pub(crate) fn show(global: &Global, args: &Show, out: &Output) -> anyhow::Result<()> {
    let query = format!("?include_unvetted={}", args.include_unvetted);
    let reference = match (&args.publisher, &args.task) {
        (Some(publisher), _) => return super::publishers::show(global, publisher, &query, out),
        (_, Some(task)) => return overview::task(global, task, &query, out),
        _ => args.reference.as_deref().unwrap_or_default(),
    };
    let path = format!("releases/{}/overview{query}", encoded(reference));
    let client = Client::connect(global)?;
    let model = client.get::<ModelOverview>(&path)?;
    let fits = Fits::of(&Machine::here(), &model.release.row);
    // The release's fields are at the top level, where programs have always found them.
    let mut sent = json!(model);
    if let Some(fields) = sent.as_object_mut() {
        if let Some(Value::Object(release)) = fields.remove("release") {
            fields.extend(release);
        }
        fields.insert("fits".to_owned(), json!(fits));
        fields.insert("notices".to_owned(), json!(model.notices()));
    }
    out.alerts(&model.notices());
    out.result(&sent, || {
        let mut parts = Vec::from_iter(head_text(&model));
        parts.extend(overview::waiting(&client, &model));
        parts.push(show_text(&model, fits.as_ref(), args.verbose));
        for open in &model.open_campaigns {
            let found = client.get::<CampaignDetail>(&format!("campaigns/{}", open.id));
            parts.extend(
                found
                    .ok()
                    .and_then(|found| super::feedback::snapshots::offer(global, &found.summary)),
            );
        }
        parts.join("\n\n")
    })
}

/// The notices about a release, and the verdict of its campaign.
pub(super) fn head_text(model: &ModelOverview) -> Option<String> {
    let alerts = text::alerts(&model.notices());
    let parts = [
        (!alerts.is_empty()).then(|| text::paragraph(&alerts)),
        overview::verdict(model),
    ];
    parts
        .into_iter()
        .flatten()
        .reduce(|text, next| text + "\n\n" + &next)
}

/// Warns about a campaign's result that is significantly worse than its parent.
pub(super) fn warn_if_worse(release: &ReleaseRow, out: &Output) {
    if let Some(difference) = release.worse_than_parent {
        let name = format!("{}@{}", release.name, release.version);
        out.warning(&worse_warning(&name, difference));
    }
}

/// What follows the name of such a release in a table; empty for other releases.
pub(super) fn worse_mark(difference: Option<Estimate>) -> String {
    difference.map_or_else(String::new, |_| format!(" ({WORSE_LABEL})"))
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
        "campaign '{}': {} with {} companies, ε = {:.2} at δ = {} per {}",
        campaign.name,
        text::plural(campaign.rounds as usize, "round"),
        campaign.contributors,
        campaign.epsilon,
        text::decimal(campaign.delta),
        fieldmark_api::per_person::unit(campaign.per_person)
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

/// Whether the text leads with a campaign's verdict, and leaves out what that says.
fn is_brief_verdict(model: &ModelOverview, is_verbose: bool) -> bool {
    !is_verbose && model.results.iter().any(FieldResult::is_verdict)
}

fn facts(model: &ModelOverview, fits: Option<&Fits>, is_verbose: bool) -> String {
    let (release, row) = (&model.release, &model.release.row);
    let mut rows = vec![
        ("release", format!("{}@{}", row.name, row.version)),
        ("summary", row.summary.clone()),
        ("vendor", model.publisher.describe(text::when)),
        hub_origin(row.origin.as_ref()),
        ("licence", row.license.clone()),
        ("access", overview::access(&model.terms)),
        ("fits", fits.map(Fits::describe).unwrap_or_default()),
        ("origin", text::optional(release.campaign.as_ref().map(origin))),
        (
            "verdict",
            text::optional(release.verdict.as_ref().map(Verdict::describe)),
        ),
        ("newest", newer(release)),
    ];
    if is_brief_verdict(model, is_verbose) {
        // The verdict names the release and its source.
        rows.retain(|(name, value)| {
            !["release", "summary", "origin"].contains(name)
                && (*name, value.as_str()) != ("access", "public")
        });
        let steps = model.fetch.steps.iter().filter(|_| !row.withdrawn);
        rows.extend(steps.filter_map(|step| match step.kind.as_str() {
            "request" => Some(("request", step.lines.join("; "))),
            "pull" => Some(("download", step.lines.join("; "))),
            _ => None,
        }));
    }
    if row.withdrawn {
        rows.push(("withdrawn", text::optional(release.withdrawn_reason.as_ref())));
    }
    if is_verbose {
        let mirrors: Vec<String> = model.terms.mirrors.iter().map(|mirror| mirror.label()).collect();
        let sizes = [row.held_bytes, row.size_bytes].map(text::bytes);
        rows.extend([
            ("id", row.id.to_string()),
            ("vendor key", row.author.to_string()),
            ("mirrors", mirrors.join(", ")),
            ("task", row.task.clone()),
            ("tags", text::joined(&row.tags)),
            ("runtime", row.runtime.clone()),
            ("inputs", tensors(&release.inputs)),
            ("outputs", tensors(&release.outputs)),
            ("labels", text::joined(&release.labels)),
            ("downloaded", sizes.join(" of ")),
            ("published", text::when(row.published_at_ms)),
            ("parent", text::optional(release.parent)),
        ]);
        rows.extend(release.card.iter().flat_map(card_rows));
    }
    text::fields(&rows)
}

/// The field results first. Without `is_verbose`, the text fits one screen.
pub(super) fn show_text(model: &ModelOverview, fits: Option<&Fits>, is_verbose: bool) -> String {
    let release = &model.release;
    let mut parts = overview::results(model, is_verbose);
    parts.push(facts(model, fits, is_verbose));
    parts.extend(overview::sections(model, is_verbose));
    if is_brief_verdict(model, is_verbose) {
        return parts.join("\n\n");
    }
    let mut steps = overview::fetching(model, is_verbose);
    if is_verbose {
        parts.push(files(&release.artifacts));
        let reference = text::plain(&release.reference);
        let card = release.card_text.as_deref();
        parts.extend(card.and_then(|card| card_text(card, &reference)));
        parts.extend(model.card_status.explanation().map(str::to_owned));
        steps.push(format!(
            "Run it on its sample input:\n  fieldmark infer {reference}"
        ));
    } else {
        steps.push("Slices, versions, inputs, files and the model card: --verbose".to_owned());
    }
    parts.push(steps.join("\n"));
    parts.join("\n\n")
}

/// What there is beyond this release, and how to get it.
fn newer(release: &ReleaseDetail) -> String {
    let newest = release.newest_version.as_ref().map(|version| {
        format!(
            "{version} (download with `fieldmark pull {}/{}`)",
            release.row.author.fingerprint(),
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
    fn three_results_fit_one_screen_and_come_first() {
        let mut sent: Value =
            serde_json::from_str(include_str!("../../../tests/fixtures/snapshots/show.json")).unwrap();
        sent["release"] = sent.clone();
        let mut model: ModelOverview = serde_json::from_value(sent).unwrap();
        let mut other = model.results[0].clone();
        other.evidence.leaderboard.id = fieldmark_protocol::RecordId::new([7; 32]);
        model.results.resize(3, other);
        let [brief, verbose] = [false, true].map(|it| show_text(&model, None, it));
        assert!(brief.lines().count() <= 24, "{brief}");
        let (above, _) = brief.split_once("\nrelease ").unwrap();
        assert_eq!(above.matches("\nrank 1").count(), 3, "{brief}");
        for rest in ["vendor key", "BLAKE3", "fieldmark infer"] {
            assert!(verbose.contains(rest) && !brief.contains(rest), "{rest}");
        }
    }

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
