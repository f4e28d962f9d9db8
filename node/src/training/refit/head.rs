//! Refits the head of a campaign's result on cached features.

use std::path::PathBuf;

use fieldmark_api::releases::{ArtifactRow, ReleaseDetail};
use fieldmark_fl::head::{self, Head, Objective};
use fieldmark_package::Package;
use fieldmark_package::refitted::Parameters;
use fieldmark_protocol::manifest::{CARD_FILE, HEAD_FILE, MANIFEST_FILE, Manifest};

use super::{Case, Outcome, Request};
use crate::training::features::{self, Record};
use crate::training::refused;

impl Request<'_> {
    /// Refits a head campaign.
    ///
    /// # Errors
    /// The result is invalid, the records give no score, or the package cannot be written.
    pub fn head(&self, base: &HeadRelease, result: &HeadRelease) -> anyhow::Result<Outcome> {
        check_only_the_head_differs(base, result)?;
        let read = |dataset| features::for_refit(self.host, self.home, self.campaign, dataset);
        let ((records, notes), other) = (read(self.dataset)?, self.score_on.map(read).transpose()?);
        let (mut outcome, mut training) = (
            Outcome {
                notes,
                ..Outcome::default()
            },
            Vec::new(),
        );
        let is_usable = |record: &Record| {
            record
                .views
                .iter()
                .flatten()
                .any(|view| !Record::is_failure(view))
        };
        let scored = other
            .as_ref()
            .map_or(&records, |(records, _)| records)
            .iter()
            .enumerate();
        let scored = scored.filter(|(_, record)| record.held_out || other.is_some());
        let used = records
            .iter()
            .filter(|record| !record.held_out)
            .map(|record| (record, false));
        for (record, is_scored) in used.chain(scored.clone().map(|(_, record)| (record, true))) {
            outcome.failed += u64::from(record.has_failed());
            if is_usable(record) || record.label.is_none() {
                outcome.count(record.label, is_scored);
            }
            training.extend((!is_scored).then(|| record.clone().into_example()));
        }
        outcome.check(&self.dataset.name)?;
        let range = self.extra().target_range.as_ref().map(|range| range.ends());
        let objective = range.map_or(Objective::Classes, |(low, high)| Objective::Value { low, high });
        let heads =
            self.fitting(|| head::refit(objective, &base.head.linear, &result.head.linear, &training));
        outcome.ignores_joint = heads.refitted == heads.alone;
        let mut cases = Vec::new();
        for (index, record) in scored {
            for (slice, view) in record.views.iter().enumerate() {
                let usable = view
                    .as_ref()
                    .filter(|view| !Record::is_failure(view))
                    .zip(record.label);
                cases.extend(usable.map(|(view, label)| {
                    Case {
                        view: (index, slice),
                        person: record.person,
                        label,
                        outputs: [&heads.base, &heads.alone, &heads.joint, &heads.refitted]
                            .map(|head| head.apply(view)),
                    }
                }));
            }
        }
        self.score(&mut outcome, &result.manifest.model.labels, &cases)?;
        let refitted = Head {
            projection: result.head.projection.clone(),
            linear: heads.refitted,
        };
        let (id, parameters) = (result.detail.row.id, Parameters::Head(&refitted));
        fieldmark_package::refitted::write(&result.directory, Some(id), parameters, self.directory)?;
        Ok(outcome)
    }
}

/// A release with a head, and its files on this machine.
#[derive(Debug)]
pub struct HeadRelease {
    detail: ReleaseDetail,
    directory: PathBuf,
    manifest: Manifest,
    head: Head,
}

impl HeadRelease {
    /// Reads a downloaded release, and refuses one without a head.
    pub fn read(detail: ReleaseDetail, directory: PathBuf) -> anyhow::Result<Self> {
        if detail.artifacts.iter().all(|artifact| artifact.path != HEAD_FILE) {
            return Err(refused(format!(
                "release {} of the campaign has no head",
                detail.row.id.short()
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
fn check_only_the_head_differs(base: &HeadRelease, result: &HeadRelease) -> anyhow::Result<()> {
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
        changed.join(", ")
    )))
}

/// The files that were added, removed or changed, other than the head, the manifest and the card.
fn changed_files(base: &[ArtifactRow], result: &[ArtifactRow]) -> Vec<String> {
    let all = base.iter().chain(result);
    let differing = all.filter(|&file| !base.contains(file) || !result.contains(file));
    let mut paths: Vec<String> = differing.map(|file| file.path.clone()).collect();
    paths.retain(|path| ![HEAD_FILE, MANIFEST_FILE, CARD_FILE].contains(&path.as_str()));
    paths.sort();
    paths.dedup();
    paths
}

#[cfg(test)]
mod tests {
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
}
