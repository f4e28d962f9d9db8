//! The terms under which a campaign reads queries or annotated texts.

use fieldmark_fl::head::tags::Tags;
use fieldmark_fl::registry::KindInfo;
use fieldmark_protocol::task::{Extra, Ranking, ScoreKind, Statistic, Structure};

use super::ImprovedPart;
use crate::specs::challenges::{PASSAGES_DEFAULT, STRUCTURED_TEXT_BYTES};

/// Every cached query has room for so many own passages, at most.
const PASSAGES_MAX: u32 = 100;

/// Those of the model's series are `stated`, as far as it is of the same kind.
pub(super) fn measures(info: &KindInfo, part: &ImprovedPart, stated: &Extra) -> Extra {
    let series = stated
        .structure()
        .filter(|_| KindInfo::of(stated).is_some_and(|own| own.kind == info.kind));
    let mut structure = Structure {
        bound: info.bound,
        ..Structure::default()
    };
    if let ImprovedPart::Tagger(_, tags) = part {
        let types = series
            .map(|own| own.types.clone())
            .filter(|types| !types.is_empty());
        structure.types = types.unwrap_or_else(|| Tags::new(tags, &[]).types().into_iter().collect());
    } else {
        let passages = series.map(|own| own.passages_max).filter(|most| *most > 0);
        structure.passages_max = passages.unwrap_or(PASSAGES_DEFAULT).min(PASSAGES_MAX);
        structure.public_corpus = true;
    }
    Extra {
        score: ScoreKind::Graded,
        missing_views: true,
        collected: [Statistic::Unlabelled].into(),
        per_person: stated.per_person,
        text_bytes_max: series.map_or(STRUCTURED_TEXT_BYTES, |_| stated.text_bytes_max),
        plans_by_size: stated.plans_by_size,
        ranking: Some(Ranking {
            metric: info.metric.name.to_owned(),
            structure: Some(Box::new(structure)),
            ..Ranking::default()
        }),
        ..Extra::default()
    }
}
