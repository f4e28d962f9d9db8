//! Named entities. A prediction is a JSON list of `entity_group`, `start` and `end`; an entity counts if all three match, as in seqeval.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_fl::registry::Kind;
use fieldmark_node_data::{DataKind, Entities, Entity, View};
use fieldmark_results::{Breakdown, Mark, MarkedText, RecordDisplay};
use fieldmark_tensors::Tensor;
use serde_json::json;

use super::matches::{Matches, Types};
use super::structured::require;
use super::{Accumulator, Measured, RecordLimits, Settings, Structured, TrialRecord};
use crate::outputs::found;
use crate::{RecordError, Signature, Unfit};

const TYPE_BYTES_MAX: usize = 128;

/// A token classifier.
#[derive(Debug, Clone)]
pub(super) struct Tagger {
    types: Types,
}

impl Tagger {
    pub(super) fn new(signature: &Signature, settings: &mut Settings) -> Result<Self, Unfit> {
        require(Kind::Entities, signature)?;
        Ok(Self {
            types: Types::take(&mut settings.types, str::to_uppercase),
        })
    }

    /// The annotated and the predicted entities, in the order of the text.
    fn compare(&self, target: &str, prediction: &str) -> serde_json::Result<Vec<(Entity, Mark)>> {
        let Entities { entities, tokens } = serde_json::from_str(target)?;
        let [annotated, predicted] =
            [entities, on_tokens(serde_json::from_str(prediction)?, &tokens)].map(|entities| {
                let entities = entities.into_iter().map(|entity| Entity {
                    label: entity.label.to_uppercase(),
                    ..entity
                });
                BTreeSet::from_iter(entities.filter(|entity| self.types.contains(&entity.label)))
            });
        let mark = |entity| match (annotated.contains(entity), predicted.contains(entity)) {
            (true, true) => Mark::Correct,
            (true, false) => Mark::Missing,
            (false, _) => Mark::Spurious,
        };
        Ok(annotated
            .union(&predicted)
            .map(|entity| (entity.clone(), mark(entity)))
            .collect())
    }
}

impl Structured for Tagger {
    fn kind(&self) -> Kind {
        Kind::Entities
    }

    fn data(&self) -> DataKind {
        DataKind::Texts
    }

    /// With its hidden layer exposed, the runtime returns each word's start, end and input of the last layer, as FP32 bytes.
    fn features(&self, outputs: &[Tensor], numbers_max: usize) -> Result<Vec<Vec<f64>>, RecordError> {
        let numbers = |text: &bytes::Bytes| {
            let first = text.as_chunks().0.iter().take(numbers_max);
            first.map(|bytes| f32::from_le_bytes(*bytes).into()).collect()
        };
        Ok(found(outputs, self.output())?
            .text_elements()
            .iter()
            .map(numbers)
            .collect())
    }

    fn score_name(&self) -> &'static str {
        "record_f1"
    }

    fn measure(&self, target: &str, prediction: Option<&str>) -> serde_json::Result<Measured> {
        let compared = self.compare(target, prediction.unwrap_or("[]"))?;
        let mut measured = Matches::measure(compared.iter().map(|(_, mark)| *mark));
        for (entity, mark) in compared.into_iter().filter(|(_, mark)| *mark != Mark::Spurious) {
            let [found, missed] = measured.entities.entry(entity.label).or_default();
            *(if mark == Mark::Correct { found } else { missed }) += 1;
        }
        Ok(measured)
    }

    fn empty_target(&self) -> &'static str {
        r#"{"entities":[]}"#
    }

    fn fits(&self, view: &View, target: &str) -> bool {
        let length = view.text().map_or(0, |text| text.chars().count());
        serde_json::from_str(target)
            .is_ok_and(|target: Entities| target.entities.iter().all(|entity| entity.end <= length))
    }

    fn notes(&self) -> Vec<String> {
        self.types.note().into_iter().collect()
    }

    fn trial(&self, limits: &RecordLimits<'_>) -> TrialRecord {
        let tokens = Vec::from_iter((0..limits.text.len()).map(|start| (start, start + 1)));
        let entities = Vec::from_iter(tokens.iter().map(|&(start, end)| Entity {
            start,
            end,
            label: "ORGANISATION".to_owned(),
        }));
        TrialRecord {
            view: Some(View::Text(limits.text.to_owned())),
            prediction: json!(entities).to_string(),
            target: json!(Entities { entities, tokens }).to_string(),
        }
    }

    fn display(&self, view: &View, target: &str, prediction: &str) -> Option<RecordDisplay> {
        let (text, compared) = (
            Vec::from_iter(view.text()?.chars()),
            self.compare(target, prediction).ok()?,
        );
        let part = |from: usize, to: usize| MarkedText {
            text: text.get(from..to).unwrap_or_default().iter().collect(),
            ..MarkedText::default()
        };
        let line = |omitted: Mark| {
            let (mut parts, mut at) = (Vec::new(), 0);
            for (entity, mark) in compared.iter().filter(|(_, mark)| *mark != omitted) {
                parts.push(part(at, entity.start));
                parts.push(MarkedText {
                    mark: Some(*mark),
                    label: entity.label.clone(),
                    ..part(entity.start, entity.end)
                });
                at = at.max(entity.end);
            }
            parts.push(part(at, text.len()));
            parts
        };
        Some(RecordDisplay::Text(vec![
            ("annotated", line(Mark::Spurious)),
            ("predicted", line(Mark::Missing)),
        ]))
    }

    fn accumulator(&self) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(ByType(self.clone(), BTreeMap::new())))
    }
}

#[derive(Debug)]
struct ByType(Tagger, BTreeMap<String, Matches>);

impl Accumulator for ByType {
    fn add(&mut self, target: &str, prediction: &str) {
        for (entity, mark) in self.0.compare(target, prediction).unwrap_or_default() {
            self.1.entry(entity.label).or_default().add(mark);
        }
    }

    fn finish(&mut self) -> Breakdown {
        Breakdown {
            types: self
                .1
                .iter()
                .map(|(name, matches)| (name.clone(), matches.metrics()))
                .collect(),
            ..Breakdown::default()
        }
    }
}

/// A model may split words differently from the data. As is usual, each of the data's tokens gets the tag of its first character.
fn on_tokens(mut predicted: Vec<Entity>, tokens: &[(usize, usize)]) -> Vec<Entity> {
    if tokens.is_empty() {
        return predicted;
    }
    predicted.sort();
    // Every token copies the type, so its length must be bounded.
    predicted.iter_mut().for_each(|entity| {
        entity
            .label
            .truncate(entity.label.floor_char_boundary(TYPE_BYTES_MAX))
    });
    let (mut aligned, mut previous_end) = (Vec::<Entity>::new(), 0);
    for &(start, end) in tokens {
        let (begun, _) = predicted.split_at(predicted.partition_point(|entity| entity.start <= start));
        if let Some(entity) = begun.last().filter(|entity| entity.end > start) {
            match aligned.last_mut() {
                Some(last)
                    if last.end == previous_end
                        && entity.start < previous_end
                        && last.label == entity.label =>
                {
                    last.end = end
                }
                _ => aligned.push(Entity {
                    start,
                    end,
                    label: entity.label.clone(),
                }),
            }
        }
        previous_end = end;
    }
    aligned
}
