//! Adapts a campaign's head to one company's records, without noise, and compares it with the alternatives.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fieldmark_api::releases::{ArtifactRow, ReleaseDetail};
use fieldmark_fl::head::{self, Comparison, Example, Head, Label, Linear, Objective, Scoring};
use fieldmark_fl::paired::{Answers, Difference, Estimate};
use fieldmark_fl::registry::Tally;
use fieldmark_node_core::specs::challenges::ranking;
use fieldmark_package::Package;
use fieldmark_protocol::campaign::Campaign;
use fieldmark_protocol::manifest::{HEAD_FILE, MANIFEST_FILE, Manifest};

use super::features::Features;
use super::metric::Metric;
use super::{invalid, refused};

/// Fewest usable training records, and held-out records.
const RECORDS_MIN: (usize, usize) = (20, 10);
/// Records of which enough are nearly always held out.
const RECORDS_NEEDED: usize = 80;

/// Refits the result's head, and writes it as a package to `directory`.
///
/// # Errors
/// The held-out records give no score, or the package cannot be written.
pub fn refit(
    campaign: &Campaign,
    (base, result): (&HeadRelease, &HeadRelease),
    features: &Features,
    directory: &Path,
) -> anyhow::Result<Scores> {
    let extra = &campaign.round.statistics.extra;
    let range = extra.target_range.as_ref().map(|range| range.ends());
    let objective = range.map_or(Objective::Classes, |(low, high)| Objective::Value { low, high });
    let comparison = head::refit(
        objective,
        &base.head.linear,
        &result.head.linear,
        &features.training,
    );
    let scores = match Scoring::of(extra) {
        Some(scoring) => Scores::stated((scoring, ranking::label(extra)), &comparison, &features.held_out)?,
        None => Scores::new(objective, &comparison, &features.held_out)?,
    };
    let refitted = Head {
        projection: result.head.projection.clone(),
        linear: comparison.refitted,
    };
    fieldmark_package::head::refitted(&result.directory, directory, &refitted, result.detail.row.id)?;
    Ok(scores)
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
pub fn check_only_the_head_differs(base: &HeadRelease, result: &HeadRelease) -> anyhow::Result<()> {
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
pub fn usable_records(dataset: &str, features: &Features) -> anyhow::Result<(usize, usize)> {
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

/// Refuses a dataset that is too small, before any model is downloaded or run.
pub fn check_records(dataset: &str, records: u64) -> anyhow::Result<()> {
    if records < (RECORDS_MIN.0 + RECORDS_MIN.1) as u64 {
        return Err(too_few(dataset, &format!("{records} records")));
    }
    Ok(())
}

fn too_few(dataset: &str, found: &str) -> anyhow::Error {
    let (training, held_out) = RECORDS_MIN;
    invalid(format!(
        "dataset '{dataset}' has {found}; refitting needs {training} training records and {held_out} held-out records with \
         known labels, about {RECORDS_NEEDED} in total"
    ))
}

/// The compared heads, by index. The first pair decides the conclusion.
pub const PAIRS: [(usize, usize); 3] = [(3, 1), (2, 1), (2, 0)];

/// Whether a view has features; those of a failure are zero.
fn is_usable(view: &[f32]) -> bool {
    view.iter().any(|value| *value != 0.0)
}

/// The four heads on the held-out records: scores and paired differences with 95% confidence intervals.
#[derive(Debug)]
pub struct Scores {
    pub metric: Metric,
    pub label: String,
    /// Base, alone, joint and refitted.
    pub scores: Vec<Estimate>,
    /// In the order of [`PAIRS`]; positive if the first head is better.
    pub gains: Vec<Difference>,
    /// Whether the refitted head is the one trained alone.
    pub ignores_joint: bool,
}

impl Scores {
    /// Scores the heads on the views that have features and a label.
    pub fn new(objective: Objective, heads: &Comparison, held_out: &[Example]) -> anyhow::Result<Self> {
        let metric = Metric::of(None, objective != Objective::Classes);
        let ignores_joint = heads.refitted == heads.alone;
        let heads = [&heads.base, &heads.alone, &heads.joint, &heads.refitted];
        // `Answers` has no interval for a mean absolute error, but it has one for the difference from a model without errors.
        let perfect = heads.len();
        let mut answers = match metric {
            Metric::Accuracy => Answers::of_classes(heads.len()),
            _ => Answers::of_numbers(heads.len() + 1),
        };
        for example in held_out {
            answers.begin_record();
            for view in example.views.iter().filter(|view| is_usable(view)) {
                match example.label {
                    Some(Label::Class(class)) => {
                        answers.class(0, heads.map(|head| predicted_class(head, view) == Some(class)));
                    }
                    Some(Label::Value(target)) => {
                        let errors = heads.map(|head| predicted_value(head, view) - target);
                        answers.number(target, errors.into_iter().chain([0.0]));
                    }
                    None => {}
                }
            }
        }
        let score = |head: usize| match metric {
            Metric::Accuracy => answers.score(head),
            _ => answers.difference(perfect, head).map(|error| Estimate {
                low: error.estimate.low.max(0.0),
                ..error.estimate
            }),
        };
        let scores: Option<Vec<Estimate>> = (0..heads.len()).map(score).collect();
        let gains = PAIRS.map(|(first, second)| answers.difference(first, second));
        let gains: Option<Vec<Difference>> = gains.into_iter().collect();
        let (scores, gains) = scores.zip(gains).context("no held-out record can be scored")?;
        Ok(Self {
            metric,
            label: metric.name().to_owned(),
            scores,
            gains,
            ignores_joint,
        })
    }

    /// The same by the metric that the campaign states, which has this label.
    fn stated(
        (scoring, label): (Scoring, String),
        heads: &Comparison,
        held_out: &[Example],
    ) -> anyhow::Result<Self> {
        let all = [&heads.base, &heads.alone, &heads.joint, &heads.refitted];
        let mut tally = Tally::new(scoring.setting, [scoring.metric], all.len());
        for example in held_out {
            let Some(target) = example.label else { continue };
            tally.begin_record();
            for view in example.views.iter().filter(|view| is_usable(view)) {
                tally.add(&all.map(|head| scoring.observe(&head.apply(view), target)));
            }
        }
        let compared = tally.compare(scoring.metric);
        let scores: Option<Vec<Estimate>> = (0..all.len()).map(|head| compared.estimate(head)).collect();
        let gains: Option<Vec<Difference>> = PAIRS
            .iter()
            .map(|(first, second)| compared.difference(*first, *second))
            .collect();
        let (scores, gains) = scores.zip(gains).with_context(|| {
            format!(
                "{label} is undefined on the held-out records, whose labels are all alike; add more records"
            )
        })?;
        Ok(Self {
            metric: Metric::Stated(scoring.metric),
            label,
            scores,
            gains,
            ignores_joint: heads.refitted == heads.alone,
        })
    }
}

/// The first class with the highest logit.
fn predicted_class(head: &Linear, features: &[f32]) -> Option<usize> {
    let logits = head.apply(features).into_iter().enumerate();
    let best = logits.reduce(|best, next| if next.1 > best.1 { next } else { best });
    best.map(|(class, _)| class)
}

fn predicted_value(head: &Linear, features: &[f32]) -> f64 {
    head.apply(features).first().copied().map_or(0.0, f64::from)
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
}
