//! The keys of a challenge for a structured kind, and how a signed task's settings are described.

use fieldmark_fl::registry::{Definition, KindInfo};
use fieldmark_protocol::manifest::TEXT_PAIR;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{
    COUNT_MAX, ENTITY_TYPES_MAX, Extra, PASSAGES_MAX, PIXELS_DEFAULT, Ranking, SECONDS_MAX, Statistic,
    Structure,
};
use fieldmark_scorers::text::Normaliser;

use super::{Draft, SpecError};
use crate::specs::spec_file::Checks;

/// The largest record, unless a challenge states another. The text has about 512 tokens.
pub(crate) const TEXT_BYTES: u32 = 2048;
pub(crate) const PASSAGES: u32 = 32;
const SECONDS: u32 = 30;
/// BM25 candidates are not timed, and one long passage would leave out every query that retrieves it.
const CANDIDATE_BYTES: u32 = 16_384;
/// Shorter recordings get the bound of one this long, which leaves room for inserted words.
const BOUND_SECONDS_MIN: u32 = 5;
/// Most types that the name of a metric lists.
const NAMED_TYPES_MAX: usize = 4;

impl Draft<'_> {
    /// The kind of its metric, if that is a structured one.
    #[must_use]
    pub fn kind(&self) -> Option<&'static KindInfo> {
        self.keys().definition()?.structured()
    }

    /// Checks the keys for structured kinds, and reports every key that does not apply to the metric.
    pub(super) fn check_structure(&self, checks: &mut Checks) {
        let own = [
            ("passages_max", self.passages_max.is_some()),
            ("seconds_max", self.seconds_max.is_some()),
            ("count_max", self.count_max.is_some()),
            ("types", !self.types.is_empty()),
            ("tested_types", !self.tested_types.is_empty()),
            ("normaliser", self.normaliser.is_some()),
            ("language", self.language.is_some()),
            ("public_corpus", self.public_corpus),
            ("candidates", self.candidates.is_some()),
        ];
        let Some(info) = self.kind() else {
            for (key, is_stated) in own {
                checks.need(!is_stated, key, || {
                    "applies only to a metric such as ndcg@10, entity-f1 or wer; set `metric`".to_owned()
                });
            }
            return;
        };
        let shared = [
            ("text_bytes_max", self.text_bytes_max.is_some()),
            ("pixels_max", self.pixels_max.is_some()),
            ("threshold", self.threshold.is_some()),
            ("public_rows", self.public_rows.is_some()),
            ("multi_label", self.multi_label),
            ("groups", !self.groups.is_empty()),
            ("bins", self.bins.is_some()),
            ("calibration", self.calibration == Some(true)),
        ];
        for (key, is_stated) in own.into_iter().chain(shared) {
            checks.need(!is_stated || info.keys.contains(&key), key, || {
                format!("does not apply to {}; remove it", info.name)
            });
        }
        checks.need(
            self.tested_types.len() <= ENTITY_TYPES_MAX,
            "tested_types",
            || format!("expected at most {ENTITY_TYPES_MAX} types"),
        );
        checks.optional("count_max", self.count_max, (1, COUNT_MAX));
        checks.optional("passages_max", self.passages_max, (2, PASSAGES_MAX));
        checks.optional("candidates", self.candidates, (2, PASSAGES_MAX));
        checks.optional("seconds_max", self.seconds_max, (1, SECONDS_MAX));
        let is_known = self
            .normaliser
            .as_deref()
            .is_none_or(|name| Normaliser::named(name).is_some());
        checks.need(is_known, "normaliser", || {
            format!("expected {}", Normaliser::NAMES)
        });
        for (key, is_invalid, message) in [
            (
                "candidates",
                self.candidates.is_some() && !self.public_corpus,
                "needs `public_corpus = true`",
            ),
            (
                "passages_max",
                self.passages_max.is_some() && self.public_corpus && self.feedback.is_none(),
                "does not apply to a shared corpus; remove it",
            ),
            (
                "candidates",
                self.feedback.is_some() && self.candidates.is_some(),
                "served requests have no shared corpus to take them from; remove it",
            ),
        ] {
            checks.need(!is_invalid, key, || message.to_owned());
        }
    }

    /// Sets the ranking of a structured kind. Every limit is signed, so that a later default changes no task.
    pub(super) fn apply_structure(
        &self,
        metric: &Definition,
        info: &KindInfo,
        extra: &mut Extra,
    ) -> Result<(), SpecError> {
        let limit = |key, stated: Option<u32>, default| {
            if info.keys.contains(&key) {
                stated.unwrap_or(default)
            } else {
                0
            }
        };
        let text_bytes = self.candidates.map_or(TEXT_BYTES, |_| CANDIDATE_BYTES);
        extra.text_bytes_max = limit("text_bytes_max", self.text_bytes_max, text_bytes);
        extra.pixels_max = limit("pixels_max", self.pixels_max, PIXELS_DEFAULT);
        extra.threshold_micro = self.keys().threshold_micro()?;
        extra.collected.insert(Statistic::Unlabelled);
        let seconds_max = limit("seconds_max", self.seconds_max, SECONDS);
        let (size, usual) = match seconds_max {
            0 => (extra.text_bytes_max.max(TEXT_BYTES), TEXT_BYTES),
            seconds => (seconds.max(BOUND_SECONDS_MIN), SECONDS),
        };
        let bound = metric.default_bound().saturating_mul(size).div_ceil(usual);
        let candidates = self.candidates.filter(|_| self.public_corpus).unwrap_or(0);
        let normaliser = info.keys.contains(&"normaliser").then(|| "basic".to_owned());
        let structure = Structure {
            bound: limit("count_max", self.count_max, bound).max(1),
            types: self.types.clone(),
            normaliser: self.normaliser.clone().or(normaliser).unwrap_or_default(),
            language: self.language.clone().unwrap_or_default(),
            // A served request has its own passages, so a series takes those too.
            passages_max: if self.public_corpus && self.feedback.is_none() {
                candidates
            } else {
                limit("passages_max", self.passages_max, PASSAGES)
            },
            seconds_max,
            public_corpus: self.public_corpus,
            candidates,
        };
        extra.ranking = Some(Ranking {
            metric: metric.name.to_owned(),
            structure: Some(Box::new(structure)),
            ..Ranking::default()
        });
        Ok(())
    }
}

/// What follows the metric's title, so that numbers with different meanings have different names.
pub(super) fn qualifier(structure: &Structure) -> String {
    match (structure.types.len(), structure.normaliser.as_str()) {
        _ if structure.public_corpus && !structure.needs_corpus() => {
            format!(
                " on a whole corpus or up to {} candidates",
                structure.passages_max
            )
        }
        _ if structure.searches_corpus() => " on a whole corpus".to_owned(),
        _ if structure.public_corpus => format!(" on {} BM25 candidates", structure.candidates),
        _ if structure.passages_max > 0 => format!(" on up to {} candidates", structure.passages_max),
        (0, "") => String::new(),
        (0, name) => format!(" with normaliser '{name}'"),
        (1..=NAMED_TYPES_MAX, _) => format!(" of {}", structure.types.join(", ")),
        (count, _) => format!(" of {count} types"),
    }
}

/// How a task scores and limits its records, as sentences; empty unless its kind is structured.
pub(super) fn settings(extra: &Extra) -> Vec<String> {
    let Some((info, structure)) = KindInfo::of(extra).zip(extra.structure()) else {
        return Vec::new();
    };
    let Structure {
        bound,
        types,
        language,
        ..
    } = structure;
    let limits = [
        (extra.text_bytes_max, "bytes in a text"),
        (structure.passages_max, "passages"),
        (structure.seconds_max, "seconds of audio"),
    ];
    let limits = limits
        .iter()
        .filter(|(most, _)| *most > 0)
        .map(|(most, unit)| format!("{most} {unit}"));
    let (limits, pixels) = (Vec::from_iter(limits).join(" or "), extra.pixels_max);
    let types = if types.is_empty() {
        "all".to_owned()
    } else {
        types.join(", ")
    };
    let sentences = [
        info.keys.contains(&"types").then(|| format!("Types that are scored: {types}.")),
        Normaliser::named(&structure.normaliser).map(|one| format!("Normaliser: {}.", one.describe())),
        (!language.is_empty()).then(|| format!("Spoken language: {language}.")),
        (!limits.is_empty()).then(|| format!("A record with more than {limits} is not scored, and counts as unlabelled.")),
        (pixels > 0 && info.keys.contains(&"pixels_max")).then(|| format!("In isolated mode, an image with more than {pixels} pixels is scaled down with its annotations. Feedback series leave it out, in both modes. An image with several hundred boxes may count as unlabelled.")),
        info.keys.contains(&"count_max").then(|| format!("A record adds at most {bound} to each count of the metric; one with more is scaled down.")),
        protection(extra).map(str::to_owned),
    ];
    sentences.into_iter().flatten().collect()
}

/// What ε protects in a task whose records are queries.
#[must_use]
pub fn protection(extra: &Extra) -> Option<&'static str> {
    match extra.structure()? {
        structure if structure.needs_corpus() => Some(
            "Only queries and their relevance judgements are protected. Each contributor's corpus is declared public, because one \
             document can change every query's score.",
        ),
        structure if structure.public_corpus => Some(
            "A query is protected together with its relevance judgements and its own passages. A passage that k queries share is \
             protected only as their group, like k records. A corpus that its owner has declared public is not protected at \
             all, and the model's vendor may learn it.",
        ),
        structure => (structure.passages_max > 0).then_some(
            "A query is protected together with its own passages and relevance judgements. A passage that is repeated under k \
             queries counts as k records.",
        ),
    }
}

/// Whether a release is of a task's kind, as far as its record shows.
pub(super) fn suits(info: &KindInfo, structure: &Structure, release: &Release) -> bool {
    let mut outputs = release.outputs.iter();
    if let Some(name) = info.output {
        return outputs.any(|output| output.name == name && output.datatype == "BYTES");
    }
    let takes_texts = match release.inputs.as_slice() {
        [text] => text.datatype == "BYTES",
        [_, pair] => pair.name == TEXT_PAIR && !structure.searches_corpus(),
        _ => false,
    };
    takes_texts && release.labels.len() < 2 && outputs.any(|output| output.datatype.starts_with("FP"))
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::registry::STRUCTURED;
    use fieldmark_protocol::RecordId;
    use fieldmark_protocol::task::{Eligibility, Task};

    use super::*;
    use crate::specs::challenges::{ChallengeSpec, PlanOptions, ranking};
    use crate::specs::spec_file::SpecFile;

    fn spec(keys: &str) -> ChallengeSpec {
        let text = format!(
            "name = 'kinds'\nmodels = ['a']\ncommittee = ['x', 'y']\nepsilon = 4.0\ndelta = 1e-6\nrecords_max = 5000\n\
             window_seconds = 600\nmin_batch = 2\n{keys}"
        );
        SpecFile::<ChallengeSpec>::read(text.as_bytes()).unwrap().spec
    }

    #[test]
    fn the_settings_are_signed_and_named_and_the_bound_follows_the_record_size() {
        for (keys, bound, label) in [
            ("metric = 'ndcg@10'", 1, "nDCG@10 on up to 32 candidates"),
            (
                "metric = 'mrr'\npublic_corpus = true\ncandidates = 50",
                1,
                "MRR@10 on 50 BM25 candidates",
            ),
            (
                "metric = 'entity-f1'\ntypes = ['PER']\ntext_bytes_max = 8192",
                32,
                "entity F1 of PER",
            ),
            (
                "metric = 'wer'\nlanguage = 'de'",
                100,
                "WER with normaliser 'basic' (lower is better)",
            ),
            (
                "metric = 'cer'\nseconds_max = 60\nnormaliser = 'none'",
                1200,
                "CER with normaliser 'none' (lower is better)",
            ),
        ] {
            let (releases, committee) = (vec![RecordId::new([1; 32])], Task::example().committee);
            let (task, _) = Draft(&spec(keys))
                .task_and_challenge(releases, committee, Eligibility::Open, 0)
                .unwrap();
            assert_eq!(Task::decode(&task.encode()).unwrap(), task);
            let extra = &task.statistics.extra;
            assert_eq!(extra.structure().unwrap().bound, bound);
            assert_eq!(task.version, fieldmark_protocol::task::TaskVersion::CURRENT);
            assert_eq!(ranking::label(extra), label);
        }
    }

    #[test]
    fn a_key_that_does_not_apply_is_named() {
        for (keys, key) in [
            ("types = ['PER']", "types"),
            ("metric = 'wer'\nthreshold = 0.5", "threshold"),
            ("metric = 'wer'\nnormaliser = 'whisper'", "normaliser"),
            ("metric = 'wer'\nseconds_max = 4000000000", "seconds_max"),
            ("metric = 'wer'\nstatistics = ['brier']", "statistics"),
            ("metric = 'ndcg'\ncandidates = 10", "candidates"),
        ] {
            let found = Vec::from_iter(
                Draft(&spec(keys))
                    .mistakes()
                    .into_iter()
                    .map(|mistake| mistake.key),
            );
            assert_eq!(found, [key], "{keys}");
        }
    }

    #[test]
    fn every_metric_is_planned_at_the_assumed_score_with_most_of_the_budget() {
        for metric in STRUCTURED.iter().flat_map(|info| info.kind.metrics()) {
            let plan = Draft(&spec(&format!("metric = '{}'", metric.name)))
                .plan(&PlanOptions::default())
                .unwrap();
            assert!(
                (plan.score - 0.5 - 0.3 * metric.sign()).abs() < 0.005,
                "{}: {plan:?}",
                metric.name
            );
            assert!(
                plan.statistics
                    .iter()
                    .any(|row| row.name == "metric" && row.share > 0.75),
                "{plan:?}"
            );
        }
    }
}
