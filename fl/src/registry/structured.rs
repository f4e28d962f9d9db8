//! The kinds whose targets have structure, and their metrics. They are here because readers of a leaderboard need them without any
//! model; everything else about a kind is in `fieldmark_prediction::kinds`.

use fieldmark_protocol::task::{ConditionInputs, Extra};

use super::definitions::{first, loss, quotient, rate};
use super::{ALL, Definition, Formula, Kind, Observation, Term};

/// The ranks at which recall is measured. After nDCG and the reciprocal rank, these are the terms of a query.
pub const RECALL_RANKS: [usize; 6] = [1, 3, 5, 10, 20, 100];

/// What identifies a structured kind in tasks, releases and messages.
#[derive(Debug)]
pub struct KindInfo {
    pub kind: Kind,
    pub name: &'static str,
    /// The name of the text output that marks a model of this kind.
    pub output: Option<&'static str>,
    /// What its metrics need, for messages.
    pub needs: &'static str,
    /// The default metric.
    pub metric: &'static Definition,
    /// The default bound on each term of one record in a private task.
    pub bound: u32,
    /// Which of the challenge keys for structured kinds apply to it.
    pub keys: &'static [&'static str],
    /// The request parameter that changes its predictions.
    pub parameter: &'static str,
    /// What its conditions describe.
    pub inputs: ConditionInputs,
    /// The display name of the score of one record, which conditions measure.
    pub record_score: &'static str,
}

/// Every structured kind.
pub static STRUCTURED: &[KindInfo] = &[
    KindInfo {
        kind: Kind::Retrieval,
        name: "retrieval",
        output: None,
        needs: "an embedding model or a reranker, and queries with relevant passages",
        metric: &NDCG,
        parameter: "prompt_name",
        inputs: ConditionInputs::Text,
        record_score: "nDCG@10",
        bound: 1,
        keys: &["text_bytes_max", "passages_max", "public_corpus", "candidates"],
    },
    KindInfo {
        kind: Kind::Entities,
        name: "entities",
        output: Some("entities"),
        needs: "a token classifier, and texts with annotated entities",
        metric: &ENTITY_F1,
        parameter: "aggregation_strategy",
        inputs: ConditionInputs::Text,
        record_score: "mean F1 per text",
        bound: 8,
        keys: &["types", "tested_types", "count_max", "text_bytes_max"],
    },
    KindInfo {
        kind: Kind::Speech,
        name: "speech",
        output: Some("transcript"),
        needs: "a speech recognition model, and audio with transcripts",
        metric: &WER,
        parameter: "language",
        inputs: ConditionInputs::Audio,
        record_score: "word accuracy",
        bound: 100,
        keys: &["normaliser", "language", "count_max", "seconds_max"],
    },
    KindInfo {
        kind: Kind::Detection,
        name: "detection",
        output: Some("objects"),
        needs: "an object detector, and images with annotated boxes",
        metric: &BOX_F1,
        parameter: "threshold",
        inputs: ConditionInputs::Image,
        record_score: "mean F1 per image",
        bound: 32,
        keys: &["types", "threshold", "count_max", "pixels_max"],
    },
];

/// Characters of a word, with its space.
const WORD_CHARACTERS: u32 = 6;

impl KindInfo {
    /// The kind that a task scores, if that is a structured one.
    pub fn of(extra: &Extra) -> Option<&'static Self> {
        extra
            .structure()
            .and_then(|_| Definition::named(extra.metric())?.structured())
    }
}

impl Definition {
    /// The structured kind that it is a metric of.
    pub fn structured(&self) -> Option<&'static KindInfo> {
        self.kinds.first()?.structured()
    }

    /// The bound on each term of a record of the default size, in this metric's unit.
    pub fn default_bound(&self) -> u32 {
        self.structured().map_or(1, |info| info.bound) * if *self == CER { WORD_CHARACTERS } else { 1 }
    }

    /// For plans: a record with `size` annotations, of which this fraction is predicted correctly.
    pub(crate) fn assumed(&self, correct: f64, size: f64) -> Observation {
        let (hits, errors) = (correct * size, (1.0 - correct) * size);
        match self.formula {
            Formula::Means([_], _) => Observation::of_terms(std::iter::repeat(correct)),
            _ if self.sign() < 0.0 => Observation::of_terms([errors, size].into_iter().cycle()),
            _ => Observation::of_terms([hits, errors, errors]),
        }
    }
}

impl Kind {
    /// `None` for classes, labels and numbers.
    pub fn structured(self) -> Option<&'static KindInfo> {
        STRUCTURED.iter().find(|info| info.kind == self)
    }

    /// The metrics of this kind, in the order of display.
    pub fn metrics(self) -> impl Iterator<Item = &'static Definition> {
        ALL.iter()
            .copied()
            .filter(move |metric| metric.kinds.contains(&self))
    }
}

/// A term between 0 and 1.
const fn fraction<const AT: usize>() -> Term {
    Term::Mean {
        of: |seen| seen.term(AT),
        bound: |_| 1.0,
    }
}

/// A term that a private task bounds.
const fn count<const AT: usize>() -> Term {
    Term::Mean {
        of: |seen| seen.term(AT),
        bound: |width| width,
    }
}

const fn of_queries<const AT: usize>(
    name: &'static str,
    title: &'static str,
    description: &'static str,
) -> Definition {
    Definition {
        kinds: &[Kind::Retrieval],
        ..rate(
            name,
            title,
            description,
            Formula::Means(const { &[fraction::<AT>()] }, first),
        )
    }
}

/// `ndcg_cut.10` of trec_eval: the gain is the relevance grade.
pub static NDCG: Definition = Definition {
    aliases: &["ndcg"],
    ..of_queries::<0>(
        "ndcg-10",
        "nDCG@10",
        "normalised discounted cumulative gain of the top 10 passages",
    )
};

/// `recip_rank` of trec_eval, on the top 10.
pub static MRR: Definition = Definition {
    aliases: &["mrr"],
    ..of_queries::<1>(
        "mrr-10",
        "MRR@10",
        "mean reciprocal rank of the first relevant passage; 0 beyond rank 10",
    )
};

const RECALLED: &str = "fraction of a query's relevant passages up to that rank";

/// `recall` of trec_eval, at each of [`RECALL_RANKS`].
pub static RECALL_AT: [Definition; RECALL_RANKS.len()] = [
    of_queries::<2>("recall-1", "recall@1", RECALLED),
    of_queries::<3>("recall-3", "recall@3", RECALLED),
    of_queries::<4>("recall-5", "recall@5", RECALLED),
    of_queries::<5>("recall-10", "recall@10", RECALLED),
    of_queries::<6>("recall-20", "recall@20", RECALLED),
    of_queries::<7>("recall-100", "recall@100", RECALLED),
];

/// Hits and errors are summed separately, because that gives narrower private intervals than hits and their total would.
fn hit_rate(means: &[f64]) -> Option<f64> {
    quotient(&[first(means)?, means.iter().sum()])
}

/// These three read the terms TP, FP and FN.
const MATCH_F1: Formula = Formula::Means(
    &[
        Term::Mean {
            of: |seen| Some(2.0 * seen.term(0)?),
            bound: |width| width,
        },
        Term::Mean {
            of: |seen| Some(seen.term(1)? + seen.term(2)?),
            bound: |width| width,
        },
    ],
    hit_rate,
);
const MATCH_PRECISION: Formula = Formula::Means(&[count::<0>(), count::<1>()], hit_rate);
const MATCH_RECALL: Formula = Formula::Means(&[count::<0>(), count::<2>()], hit_rate);

/// The micro average of seqeval.
pub static ENTITY_F1: Definition = Definition {
    kinds: &[Kind::Entities],
    ..rate(
        "entity-f1",
        "entity F1",
        "F1 of entities whose span and type match exactly",
        MATCH_F1,
    )
};

/// Undefined for a model that predicts no entity.
pub static ENTITY_PRECISION: Definition = Definition {
    kinds: &[Kind::Entities],
    ..rate(
        "entity-precision",
        "entity precision",
        "fraction of the predicted entities that are correct",
        MATCH_PRECISION,
    )
};

/// Undefined for data without entities.
pub static ENTITY_RECALL: Definition = Definition {
    kinds: &[Kind::Entities],
    ..rate(
        "entity-recall",
        "entity recall",
        "fraction of the annotated entities that are found",
        MATCH_RECALL,
    )
};

/// Of the whole corpus, as in jiwer. It reads the terms word edits and words.
pub static WER: Definition = Definition {
    kinds: &[Kind::Speech],
    ..loss(
        "wer",
        "WER",
        "word error rate: substituted, deleted and inserted words / words of the transcripts",
        Formula::Means(&[count::<0>(), count::<1>()], quotient),
    )
};

/// The same for the next two terms, in characters.
pub static CER: Definition = Definition {
    kinds: &[Kind::Speech],
    ..loss(
        "cer",
        "CER",
        "character error rate, including spaces",
        Formula::Means(&[count::<2>(), count::<3>()], quotient),
    )
};

/// Boxes are matched as in pycocotools.
pub static BOX_F1: Definition = Definition {
    kinds: &[Kind::Detection],
    ..rate(
        "box-f1",
        "box F1",
        "F1 of boxes that match in type, with an IoU of at least 0.5",
        MATCH_F1,
    )
};

/// Undefined for a model that predicts no box.
pub static BOX_PRECISION: Definition = Definition {
    kinds: &[Kind::Detection],
    ..rate(
        "box-precision",
        "box precision",
        "fraction of the predicted boxes that are correct",
        MATCH_PRECISION,
    )
};

/// Undefined for data without boxes.
pub static BOX_RECALL: Definition = Definition {
    kinds: &[Kind::Detection],
    ..rate(
        "box-recall",
        "box recall",
        "fraction of the annotated boxes that are found",
        MATCH_RECALL,
    )
};
