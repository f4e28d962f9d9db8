//! `search --dataset`: the models that fit a dataset, ranked on it.
//!
//! Peers see downloads. So the candidates follow from the header alone, and all are downloaded before a value is read.

use std::time::{Duration, Instant};

use fieldmark_api::node::Status;
use fieldmark_api::releases::{DataOutline, Matches, NearMiss, ReleaseDetail, ReleaseRow};
use fieldmark_eval::conclusion::{is_unranked, ranked};
use fieldmark_fl::registry::Kind;
use fieldmark_node::services::traffic::dataset::PREFIX;
use fieldmark_node_core::kernel::company_policy::Subject;
use fieldmark_node_data::{TargetKind, alike};
use fieldmark_pipeline::Request;
use fieldmark_pipeline::candidates::{self, Ranking};
use fieldmark_protocol::{RecordId, card};
use fieldmark_results::{Evaluated, LocalScores};
use fieldmark_supervisor::Machine;
use serde::Serialize;
use serde_json::{Value, json};

use crate::args::{Global, Search};
use crate::client::Client;
use crate::commands::evaluate::{report, traffic};
use crate::commands::reading;
use crate::commands::{host, policy, pull};
use crate::failure::Failure;
use crate::output::{Output, causes};
use crate::text;

/// How long the command waits for the next manifest, and for all.
const STALLED: Duration = Duration::from_secs(3);
const WAIT_MAX: Duration = Duration::from_secs(30);
/// The restricted models that a note names.
const NAMED_MAX: usize = 3;
const UNSCORED_ORDER: &str = "the models are in the order of their vendors' standing and their field results";

/// The result of the command.
#[derive(Debug, Default, Serialize)]
struct Found {
    /// The models that fit and that the company's policy allows.
    candidates: Vec<ReleaseRow>,
    near_misses: Vec<NearMiss>,
    /// The models that were not scored.
    left_out: Vec<LeftOut>,
    /// As `evaluate --json`.
    evaluation: Option<Value>,
    /// The RMSE of always predicting the mean label.
    constant_rmse: Option<f64>,
    /// The reference of the model with the best score on the data, if that beats a constant prediction.
    best: Option<String>,
    notes: Vec<String>,
}

#[derive(Debug, Serialize)]
struct LeftOut {
    id: RecordId,
    name: String,
    reason: String,
}

impl Found {
    fn leave_out(&mut self, row: &ReleaseRow, reason: String) {
        let name = format!("{}@{}", row.name, row.version);
        self.left_out.push(LeftOut {
            id: row.id,
            name,
            reason,
        });
    }

    /// Replaces the near misses that lack only the `label` column, which the data has, with notes.
    fn note_label_as_input(&mut self, label: &str) {
        let takes_label = |one: &mut NearMiss| matches!(&*one.missing, [column] if alike(column, label));
        for NearMiss { name, .. } in self.near_misses.extract_if(.., takes_label) {
            let note = format!("{name} does not fit: the label column '{label}' is one of its inputs.");
            self.notes.push(note);
        }
    }
}

pub(super) fn search(global: &Global, args: &Search, dataset: &str, out: &Output) -> anyhow::Result<()> {
    let (client, host) = (Client::connect(global)?, host::new(global, &args.runner, out));
    let (reading, weight) = reading::weighted(&args.reading)?;
    let mut request = Request {
        dataset: Some(dataset.to_owned()),
        reading,
        weight,
        metrics: args.metrics.options(),
        ..Request::default()
    };
    let outline = match dataset.strip_prefix(PREFIX) {
        Some(model) => traffic::outline(global, &client, model, &request.reading)?,
        None => candidates::outline(&*host, dataset, &request.reading)?,
    };
    let label = outline.label;
    let outline = DataOutline {
        columns: outline.columns,
        texts: outline.has_texts,
        images: outline.has_images,
        kind: outline
            .kind
            .and_then(Kind::structured)
            .map(|info| info.name.to_owned()),
    };
    let mut found = matching(global, &client, args, &outline)?;
    label.iter().for_each(|label| found.note_label_as_input(label));
    let mut best = Vec::from_iter(found.candidates.iter().take(args.top.into()).cloned());
    if request.reading.target == TargetKind::None && !best.is_empty() {
        best.clear();
        found.notes.push(format!("Without labels, {UNSCORED_ORDER}."));
    } else if best.len() < found.candidates.len() {
        let count = best.len();
        found.notes.push(format!(
            "Only the first {count} models are scored; raise --top, or narrow the search."
        ));
    }
    let mut evaluated = None;
    if !best.is_empty() && may_download(&best, args.yes, &mut found, out)? {
        for row in &best {
            match pull::cache(&client, row, out) {
                Ok(()) => request.models.push(row.id.to_string()),
                Err(error) => found.leave_out(row, causes(&error)),
            }
        }
        let ranking = (!request.models.is_empty())
            .then(|| candidates::rank(&host, &traffic::prepare(global, &host, request, out)?));
        evaluated = conclude(
            ranking.transpose()?.unwrap_or_default(),
            &best,
            &client,
            &mut found,
        )?;
    }
    evaluated.iter().for_each(|found| out.caveats(&found.conclusion));
    let best_scored = found.best.as_deref().zip(evaluated.as_ref());
    let refit = best_scored
        .and_then(|(best, scores)| crate::commands::refit::hint(scores, best, dataset, &args.reading));
    out.result(&found, || describe(&found, evaluated.as_ref(), refit.as_deref()))?;
    match !best.is_empty()
        && best
            .iter()
            .all(|row| found.left_out.iter().any(|one| one.id == row.id))
    {
        true => Err(Failure::new("invalid", format!("no model could be scored on {dataset}")).into()),
        false => Ok(()),
    }
}

/// Asks the node, and applies the company's policy.
fn matching(global: &Global, client: &Client, args: &Search, outline: &DataOutline) -> anyhow::Result<Found> {
    let path = format!(
        "matches?{}limit={}&offset={}&include_unvetted={}",
        super::filters(args),
        args.limit,
        args.offset,
        args.include_unvetted
    );
    // A node that has just joined is still receiving releases, and then their manifests.
    let mut matches: Matches = client
        .post_patiently(&path, outline, |_: &Matches| true)?
        .into_read();
    let (started, mut changed) = (Instant::now(), Instant::now());
    while matches.undescribed > 0 && changed.elapsed() < STALLED && started.elapsed() < WAIT_MAX {
        std::thread::sleep(STALLED / 20);
        let next = client.post::<Matches>(&path, outline)?.into_read();
        if std::mem::replace(&mut matches, next).undescribed != matches.undescribed {
            changed = Instant::now();
        }
    }
    let (policy, me) = (
        policy::current(global),
        client.get::<Status>("status")?.ready.identity,
    );
    policy.rules()?;
    let mut found = Found {
        notes: notes(&matches, outline),
        near_misses: matches.near_misses,
        ..Found::default()
    };
    for row in matches.fitting.for_display().releases {
        match policy.allows(&Subject::row(&row, &me)) {
            Ok(()) => found.candidates.push(row),
            Err(refusal) => found.leave_out(&row, refusal.message),
        }
    }
    Ok(found)
}

/// Says which models may be missing from the candidates.
fn notes(matches: &Matches, outline: &DataOutline) -> Vec<String> {
    let mut notes = Vec::new();
    if matches.more_near_misses > 0 {
        let count = text::plural(matches.more_near_misses, "more model");
        notes.push(format!("A few columns are missing for {count}."));
    }
    notes.extend(matches.fitting.notes.iter().map(|note| format!("Note: {note}")));
    notes.extend(matches.fitting.untrusted.note());
    if matches.fitting.more {
        notes.push(format!(
            "{} models fit; raise --limit to list all.",
            matches.fitting.total
        ));
    }
    if matches.undescribed > 0 {
        let count = text::plural(matches.undescribed, "release");
        notes.push(format!(
            "The inputs of {count} are not known yet: no peer has sent the manifest."
        ));
    }
    if !matches.restricted.is_empty() {
        let names = Vec::from_iter(matches.restricted.iter().take(NAMED_MAX).map(String::as_str));
        let more = if matches.restricted.len() > NAMED_MAX {
            " and others"
        } else {
            ""
        };
        notes.push(format!(
            "The columns of {}{more} are restricted. Such a model is matched after `fieldmark access request MODEL` and `fieldmark pull MODEL`.",
            names.join(", ")
        ));
    }
    if matches.fitting.total == 0 && !outline.texts && !outline.images && outline.kind.is_none() {
        notes.push(
            "If a model spells a column differently, pass --column YOURS=ITS. For texts, name their column with --text. A model without \
             column names is never matched, but `fieldmark evaluate` takes it."
                .to_owned(),
        );
    }
    notes
}

/// Lists what would be downloaded, and asks.
fn may_download(
    best: &[ReleaseRow],
    is_confirmed: bool,
    found: &mut Found,
    out: &Output,
) -> anyhow::Result<bool> {
    let missing = Vec::from_iter(best.iter().filter(|row| !row.whole).cloned());
    if missing.is_empty() {
        return Ok(true);
    }
    let bytes = missing
        .iter()
        .fold(0_u64, |sum, row| sum.saturating_add(row.size_bytes));
    let what = format!(
        "{} ({})",
        text::plural(missing.len(), "model"),
        text::bytes(bytes)
    );
    if !is_confirmed && out.can_ask() {
        out.note(&super::releases(&missing, &Machine::here()));
    }
    out.note(&format!(
        "Scoring needs a download of {what}. Peers see which models you download, but not your data."
    ));
    let is_allowed = is_confirmed || out.confirm("Download them?")? == Some(true);
    if !is_allowed {
        found.notes.push(format!(
            "Nothing was downloaded. To score {what} on your data, pass --yes."
        ));
    }
    Ok(is_allowed)
}

fn conclude(
    ranking: Ranking,
    tried: &[ReleaseRow],
    client: &Client,
    found: &mut Found,
) -> anyhow::Result<Option<Evaluated>> {
    for (model, reason) in ranking.failed {
        if let Some(row) = tried.iter().find(|row| row.id.to_string() == model) {
            found.leave_out(row, reason);
        }
    }
    if ranking.lacks_labels {
        found.notes.push(format!(
            "No label column was found, so {UNSCORED_ORDER}. To score them on your data, name it with --label."
        ));
    }
    let Some(evaluated) = ranking.found else {
        return Ok(None);
    };
    let first = ranked(&evaluated).first().copied();
    if is_unranked(&evaluated) {
        let note = "No model is recommended, because the labels are imbalanced. Rank the models with a metric such as --metric auroc.";
        found.notes.push(note.to_owned());
    } else if first.is_some_and(|model| !beats_constant(model, &evaluated)) {
        let note = "The first model is not significantly better than a constant prediction on this data. Check the label column, and set it with --label.";
        found.notes.push(note.to_owned());
    } else if let Some(id) = first.and_then(|model| model.release) {
        let best = client
            .get::<ReleaseDetail>(&format!("releases/{id}"))?
            .into_read();
        if !card::is_open_license(&best.row.license) {
            let (name, license) = (&best.reference, &best.row.license);
            found.notes.push(format!(
                "{name} has the licence '{license}', which is not a standard open licence. Check its terms before you use the model."
            ));
        }
        let accuracy = first.and_then(|model| model.metrics.get("accuracy"));
        if let Some((accuracy, baseline)) = accuracy.zip(evaluated.baseline.as_ref())
            && accuracy.value <= baseline.score
        {
            found.notes.push(format!(
                "{} is no more accurate than always predicting \"{}\", but beats that in balanced accuracy or AUROC.",
                best.reference, baseline.class
            ));
        }
        found.best = Some(best.reference);
    }
    // R² is one minus the ratio of the model's squared error to that of the mean.
    found.constant_rmse = evaluated.models.iter().rev().find_map(|model| {
        let [rmse, r2] = ["rmse", "r2"].map(|name| Some(model.metrics.get(name)?.value));
        Some(rmse? / (1.0 - r2?).sqrt()).filter(|rmse| rmse.is_finite())
    });
    found.evaluation = Some(json!(report::json(&evaluated, None)));
    Ok(Some(evaluated))
}

/// Whether a model's balanced accuracy, AUROC or R² is significantly above that of a constant. With rare classes, a useful model can
/// be less accurate than one. A model that has none of these metrics is not judged.
fn beats_constant(model: &LocalScores, evaluated: &Evaluated) -> bool {
    let chance = 1.0 / evaluated.classes.len().max(1) as f64;
    let exceeds = |name: &str, constant: f64| model.metrics.get(name).map(|metric| metric.lo > constant);
    let verdicts = [
        exceeds("r2", 0.0),
        exceeds("balanced-accuracy", chance),
        exceeds("auroc", 0.5),
    ];
    verdicts.contains(&Some(true)) || !verdicts.contains(&Some(false))
}

fn describe(found: &Found, evaluated: Option<&Evaluated>, refit: Option<&str>) -> String {
    let mut parts = Vec::from_iter(evaluated.map(|evaluated| report::text(evaluated, None, false)));
    parts.extend(
        found
            .constant_rmse
            .map(|rmse| format!("Always predicting the mean label has R² 0 and RMSE {rmse:.4}.")),
    );
    match found.candidates.as_slice() {
        [] if found.left_out.is_empty() => parts.push("No model fits this data.".to_owned()),
        [] => parts.push("The company's policy allows none of the models that were found.".to_owned()),
        rows => parts.push(format!(
            "Models that fit:\n{}",
            super::ungrouped(rows, &Machine::here()).join("\n\n")
        )),
    }
    let left_out = found
        .left_out
        .chunk_by(|one, next| one.reason == next.reason)
        .filter_map(|same| {
            let names = Vec::from_iter(same.iter().map(|one| one.name.as_str())).join(", ");
            let verb = if same.len() == 1 { "was" } else { "were" };
            Some(format!("{names} {verb} not scored: {}", same.first()?.reason))
        });
    let near = found.near_misses.iter();
    let near = near.map(|one| {
        format!(
            "{} does not fit: the data has no column '{}'.",
            one.name,
            one.missing.join("', '")
        )
    });
    let lines = left_out.chain(near).chain(found.notes.iter().cloned());
    parts.push(Vec::from_iter(lines.map(|line| text::plain(&line))).join("\n"));
    parts.extend(refit.map(|command| format!("Adapt the first to your data with:\n  {command}")));
    parts.extend(
        found
            .best
            .as_ref()
            .map(|best| format!("Serve the first with:\n  fieldmark serve {best} --feedback")),
    );
    parts.retain(|part| !part.is_empty());
    parts.join("\n\n")
}
