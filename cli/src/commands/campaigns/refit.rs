//! `campaign refit`: adapts a campaign's head to one company's records, without noise, and writes it as a local package.

mod scores;

use std::path::{Component, Path, PathBuf};

use fieldmark_api::campaigns::CampaignSummary;
use fieldmark_api::releases::{ArtifactRow, ReleaseDetail};
use fieldmark_fl::head::{self, Example, Head, Objective, Scoring};
use fieldmark_node::training::features::{self, Features};
use fieldmark_node_core::specs::challenges::ranking;
use fieldmark_package::Package;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::manifest::{HEAD_FILE, MANIFEST_FILE, Manifest};
use serde_json::json;

use self::scores::{Scores, is_usable};
use super::{find, invalid, join, refused, registered, signed};
use crate::args::Global;
use crate::args::campaigns::Refit;
use crate::client::{Client, data_dir};
use crate::commands::invite::quoted;
use crate::commands::{absolute, host, pull, releases};
use crate::output::Output;
use crate::text;

/// Fewest usable training records, and held-out records.
const RECORDS_MIN: (usize, usize) = (20, 10);
/// Records of which enough are nearly always held out.
const RECORDS_NEEDED: usize = 80;

/// A release with a head, and its files on this machine.
struct Local {
    detail: ReleaseDetail,
    directory: PathBuf,
    manifest: Manifest,
    head: Head,
}

/// `campaign refit`
pub(super) fn refit(global: &Global, args: &Refit, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let detail = find(&client, &args.campaign.reference)?;
    let (campaign, summary) = (signed(&detail)?, &detail.summary);
    let (base, result) = base_and_result(summary)?;
    let directory = args.out.clone();
    let directory = directory.unwrap_or_else(|| format!("{}-refitted", campaign.name()).into());
    releases::check_free(&directory)?;
    let dataset = registered(&client, &args.dataset)?;
    if dataset.records < (RECORDS_MIN.0 + RECORDS_MIN.1) as u64 {
        return Err(too_few(&dataset.name, &format!("{} records", dataset.records)));
    }
    let base = Local::pull(global, &client, base, out)?;
    let result = Local::pull(global, &client, result, out)?;
    check_only_the_head_differs(&base, &result)?;

    let host = host::new(global, &args.runner, out);
    let features = features::for_refit(&host, &data_dir(global)?, &campaign, &dataset)?;
    let notes = join::warnings(&features);
    notes.iter().for_each(|note| out.warning(note));
    let (training, held_out) = usable_records(&dataset.name, &features)?;
    let extra = &campaign.round.statistics.extra;
    let range = extra.target_range.as_ref().map(|range| range.ends());
    let objective = range.map_or(Objective::Classes, |(low, high)| Objective::Value { low, high });
    let spinner = out.spinner("refitting the head");
    let comparison = head::refit(
        objective,
        &base.head.linear,
        &result.head.linear,
        &features.training,
    );
    spinner.finish_and_clear();
    let scores = match Scoring::of(extra) {
        Some(scoring) => Scores::stated((scoring, ranking::label(extra)), &comparison, &features.held_out)?,
        None => Scores::new(objective, &comparison, &features.held_out)?,
    };
    let refitted = Head {
        projection: result.head.projection.clone(),
        linear: comparison.refitted,
    };
    fieldmark_package::head::refitted(&result.directory, &directory, &refitted, result.detail.row.id)?;

    let value = json!({
        "campaign": summary.id, "name": summary.name, "dataset": dataset.name, "metric": scores.metric.key(),
        "scores": scores.scores_json(), "differences": scores.differences_json(), "conclusion": scores.conclusion(),
        "records": training, "held_out": held_out, "failed": features.failed, "unknown_labels": features.unknown_labels,
        "worse_than_parent": summary.worse_than_parent(), "package": absolute(&directory)?.to_string_lossy(), "notes": notes,
    });
    out.result(&value, || {
        format!(
            "refitted the result of campaign '{}' on {training} records of '{}', and scored it on {held_out} held-out records\n\n\
             {}\n\n{}\n\n{}",
            text::plain(&summary.name),
            dataset.name,
            scores.tables(),
            scores.conclusion(),
            next_step(&directory)
        )
    })
}

fn base_and_result(campaign: &CampaignSummary) -> anyhow::Result<(RecordId, RecordId)> {
    let name = text::plain(&campaign.name);
    if !campaign.head {
        return Err(refused(format!(
            "campaign '{name}' trains parameters inside a TorchScript model; only a head can be refitted"
        )));
    }
    if let (Some(base), Some(result)) = (&campaign.base, &campaign.result) {
        return Ok((base.release, result.release));
    }
    if campaign.has_ended() {
        return Err(refused(format!(
            "campaign '{name}' ended without a result, so there is nothing to refit"
        )));
    }
    Err(refused(format!(
        "campaign '{name}' has no result yet: {} of {} rounds are released; wait for it with `fieldmark campaign show {name} \
         --wait`",
        campaign.released, campaign.rounds
    )))
}

impl Local {
    fn pull(global: &Global, client: &Client, id: RecordId, out: &Output) -> anyhow::Result<Self> {
        let detail = pull::here(client, &id.to_string(), out)?;
        let (_, directory) = releases::held(global, &id.to_string())?;
        if detail.artifacts.iter().all(|artifact| artifact.path != HEAD_FILE) {
            return Err(refused(format!(
                "release {} of the campaign has no head",
                id.short()
            )));
        }
        Ok(Self {
            manifest: Package::read(&directory)?.manifest().clone(),
            head: fieldmark_package::head::read(&directory.join(HEAD_FILE))?,
            detail,
            directory,
        })
    }
}

/// The features are computed with the base, so they are valid for the result only if nothing but the trained layer differs.
fn check_only_the_head_differs(base: &Local, result: &Local) -> anyhow::Result<()> {
    let mut changed = changed_files(&base.detail.artifacts, &result.detail.artifacts);
    let mut expected = base.manifest.clone();
    expected.model.version.clone_from(&result.manifest.model.version);
    expected.model.parent = result.manifest.model.parent;
    if expected != result.manifest {
        changed.push(MANIFEST_FILE.to_owned());
    }
    let shape = |head: &Head| (head.linear.outputs(), head.linear.dimension());
    if base.head.projection != result.head.projection || shape(&base.head) != shape(&result.head) {
        changed.push("the head's projection or size".to_owned());
    }
    if changed.is_empty() {
        return Ok(());
    }
    Err(refused(format!(
        "release {} is not a valid result of the campaign: besides the trained weights, it differs from the base in {}",
        result.detail.row.id.short(),
        text::joined(&changed)
    )))
}

/// The files that were added, removed or changed, other than the head and the manifest.
fn changed_files(base: &[ArtifactRow], result: &[ArtifactRow]) -> Vec<String> {
    let all = base.iter().chain(result);
    let differing = all.filter(|&file| !base.contains(file) || !result.contains(file));
    let mut paths: Vec<String> = differing.map(|file| file.path.clone()).collect();
    paths.retain(|path| path != HEAD_FILE && path != MANIFEST_FILE);
    paths.sort();
    paths.dedup();
    paths
}

/// The numbers of training and held-out records that have a known label and features.
fn usable_records(dataset: &str, features: &Features) -> anyhow::Result<(usize, usize)> {
    let has_use =
        |example: &&Example| example.label.is_some() && example.views.iter().any(|view| is_usable(view));
    let count = |examples: &[Example]| examples.iter().filter(has_use).count();
    let (training, held_out) = (count(&features.training), count(&features.held_out));
    if training < RECORDS_MIN.0 || held_out < RECORDS_MIN.1 {
        let found = format!("{training} usable training records and {held_out} held-out records");
        return Err(too_few(dataset, &found));
    }
    Ok((training, held_out))
}

fn too_few(dataset: &str, found: &str) -> anyhow::Error {
    let (training, held_out) = RECORDS_MIN;
    invalid(format!(
        "dataset '{dataset}' has {found}; refitting needs {training} training records and {held_out} held-out records with \
         known labels, about {RECORDS_NEEDED} in total"
    ))
}

fn next_step(directory: &Path) -> String {
    // A bare name would be taken for a release.
    let path = match directory.components().next() {
        Some(Component::Normal(_)) => Path::new(".").join(directory),
        _ => directory.to_owned(),
    };
    format!(
        "wrote {}. Nothing left this machine, and no privacy budget was spent. The refitted model is not private: it can \
         reveal your records, so keep it here. Serve it with `fieldmark serve {}`",
        path.display(),
        quoted(&path.to_string_lossy())
    )
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::head::Label;

    use super::*;

    #[test]
    fn only_the_head_and_the_manifest_may_change() {
        let files = |files: &[(&str, &str)]| -> Vec<ArtifactRow> {
            let file = |(path, hash): &(&str, &str)| ArtifactRow {
                path: (*path).to_owned(),
                size: 1,
                blake3: (*hash).to_owned(),
                sha256: String::new(),
            };
            files.iter().map(file).collect()
        };
        let base = files(&[(HEAD_FILE, "a"), (MANIFEST_FILE, "a"), ("model.onnx", "a")]);
        let trained = files(&[(HEAD_FILE, "b"), (MANIFEST_FILE, "b"), ("model.onnx", "a")]);
        assert!(changed_files(&base, &trained).is_empty());
        let replaced = files(&[(HEAD_FILE, "b"), ("extra.py", "a"), ("model.onnx", "b")]);
        assert_eq!(changed_files(&base, &replaced), ["extra.py", "model.onnx"]);
    }

    #[test]
    fn failures_and_unknown_labels_do_not_count_towards_the_records_needed() {
        let example = |value: f32, label| Example {
            views: vec![vec![value]],
            label,
        };
        let usable = example(1.0, Some(Label::Class(0)));
        let mut features = Features {
            training: vec![usable.clone(); 20],
            held_out: vec![usable.clone(); 9],
            ..Features::default()
        };
        features
            .held_out
            .extend([example(0.0, usable.label), example(1.0, None)]);
        let message = usable_records("tickets", &features).unwrap_err().to_string();
        assert!(
            message.contains("and 9 held-out") && message.contains("about 80"),
            "{message}"
        );
        features.held_out.push(usable);
        assert_eq!(usable_records("tickets", &features).unwrap(), (20, 10));
    }

    #[test]
    fn the_package_is_served_by_its_path() {
        assert!(next_step(Path::new("tickets-refitted")).contains("serve ./tickets-refitted"));
        assert!(next_step(Path::new("/models/my tickets")).contains("serve '/models/my tickets'"));
    }
}
