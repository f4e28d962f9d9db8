//! What a classifier's outputs show in local rows, and the names for that and for a private result.
//!
//! The tests are those of a leaderboard. They take independent records, so a person's rows count together as one, and weighted rows
//! by their effective number.

use std::collections::BTreeMap;

use fieldmark_fl::findings::outputs::{
    CONFIDENCE_BINS, Claim, Confident, Counts, Mistakes, OutputScores, Rate,
};
use fieldmark_fl::interval::{Estimate, Interval, Micro};
use fieldmark_fl::registry::{ACCURACY, ENTITY_RECALL};
use fieldmark_results::{ConfidenceRange, Confusion, EntityRecall, MetricValue, OutputFindings};

use super::Totals;
use super::tally::{Origin, Sum, Tally};
use crate::LabelMargins;

/// One model's outputs on all rows.
#[derive(Debug, Clone, Default)]
pub(super) struct Outputs {
    /// By bin of confidence. A wrong claim is a loss.
    bins: [Tally; CONFIDENCE_BINS],
    /// The wrong claims of each bin, which may be those of far fewer persons.
    wrong: [Tally; CONFIDENCE_BINS],
    /// The weight of the rows whose class is among the five likeliest, and of the others.
    top_five: [f64; 2],
    /// By true and predicted class.
    mistakes: BTreeMap<(usize, u16), Tally>,
    /// By type. A text is one row with the weight of its annotations, and the missed ones are its loss.
    entities: BTreeMap<String, Tally>,
}

impl Outputs {
    pub(super) fn add_claim(&mut self, origin: Origin, claim: Claim) {
        if let Some(bin) = self.bins.get_mut(claim.bin()) {
            bin.add(origin, f64::from(!claim.is_right));
        }
        if let Some(wrong) = self.wrong.get_mut(claim.bin()).filter(|_| !claim.is_right) {
            wrong.add(origin, 1.0);
        }
        if let Some(sum) =
            (claim.is_in_top_five).and_then(|is_among| self.top_five.get_mut(usize::from(!is_among)))
        {
            *sum += origin.weight;
        }
    }

    pub(super) fn add_mistake(&mut self, origin: Origin, class: usize, predicted: u16) {
        self.mistakes
            .entry((class, predicted))
            .or_default()
            .add(origin, 1.0);
    }

    pub(super) fn add_entities(&mut self, origin: Origin, name: &str, counts: [u32; 2]) {
        let [found, missed] = counts.map(f64::from);
        let weight = origin.weight * (found + missed);
        let own = self.entities.entry(name.to_owned()).or_default();
        own.add(Origin { weight, ..origin }, missed / (found + missed));
    }

    /// Call it after the last row.
    pub(super) fn settle(&mut self) {
        self.bins
            .iter_mut()
            .chain(&mut self.wrong)
            .chain(self.mistakes.values_mut())
            .chain(self.entities.values_mut())
            .for_each(Tally::settle);
    }
}

/// The factor on the weights of a whole and its parts with which none counts as more independent records than it has.
fn scale<'t>(whole: &'t Tally, parts: impl Iterator<Item = &'t Tally>) -> f64 {
    let parts = parts.filter(|part| part.sum.weight > 0.0);
    parts
        .map(Tally::units_per_weight)
        .fold(whole.units_per_weight(), f64::min)
}

/// `None` if there is nothing to show. `classes` names all codes, and `weak` are those with a finding.
pub(super) fn found(
    totals: &Totals,
    classes: &[String],
    weak: &[usize],
    margins: &LabelMargins,
) -> Option<OutputFindings> {
    let own = &totals.outputs;
    let mistakes = |class: &usize| {
        let tally = totals.by_class.get(*class)?;
        let predicted = own.mistakes.range((*class, 0)..=(*class, u16::MAX));
        let scale = scale(tally, predicted.clone().map(|(_, cell)| cell));
        let exact = |weight: f64| Estimate {
            value: weight * scale,
            variance: 0.0,
        };
        Some(Mistakes {
            class: Some(u16::try_from(*class).ok()?),
            records: exact(tally.sum.weight),
            errors: exact(tally.sum.loss),
            predicted: predicted
                .map(|((_, predicted), cell)| (*predicted, cell.sum.weight * scale))
                .collect(),
            variance: 0.0,
        })
    };
    let entities = own.entities.values().map(|own| {
        [own.sum.weight - own.sum.loss, own.sum.loss].map(|weight| weight * own.units_per_weight())
    });
    let scale = scale(&totals.all, own.bins.iter().chain(&own.wrong));
    let counts = Counts {
        bins: own
            .bins
            .each_ref()
            .map(|bin| [bin.sum.weight - bin.sum.loss, bin.sum.loss].map(|weight| weight * scale)),
        top_five: own.top_five.map(|weight| weight * scale),
        classes: classes.len(),
        mistakes: weak.iter().filter_map(mistakes).collect(),
        entities: entities.collect(),
        ..Counts::default()
    };
    let metric = if own.entities.is_empty() {
        ACCURACY.name
    } else {
        ENTITY_RECALL.name
    };
    let widen = |score| {
        let MetricValue { value, lo, hi } = margins.value(metric, value_of(Rate::of(score)?))?;
        let [value, low, high] = [value, lo, hi].map(Micro::from_f64);
        Some(Rate {
            value,
            interval: Interval { low, high },
        })
    };
    let mut found = named(
        &counts.scores(&widen),
        classes,
        &Vec::from_iter(own.entities.keys().cloned()),
    );
    for weak in found.entity_types.iter_mut().filter(|weak| weak.below.is_some()) {
        // The test weighs types by their independent records, and a reader by their annotations.
        let mut others = Sum::default();
        own.entities
            .iter()
            .filter(|(name, _)| **name != weak.name)
            .for_each(|(_, own)| others.add(own.sum));
        weak.below = Some(Micro::from_f64(1.0 - others.mean()).to_f64());
    }
    Some(found).filter(|found| *found != OutputFindings::default())
}

/// The scores with the names of these classes and entity types.
pub(super) fn named(scores: &OutputScores, classes: &[String], types: &[String]) -> OutputFindings {
    let range = |own: &Confident| ConfidenceRange {
        from: own.confidence.low.to_f64(),
        to: own.confidence.high.to_f64(),
        share: own.share.to_f64(),
        accuracy: value_of(own.accuracy),
    };
    let name = |class: u16| classes.get(usize::from(class)).cloned();
    let confusions = scores.confusions.iter().filter_map(|own| {
        Some(Confusion {
            class: own.class.and_then(name),
            predicted: name(own.predicted)?,
            rate: value_of(own.rate),
        })
    });
    let entities = scores.entities.iter().filter_map(|own| {
        Some(EntityRecall {
            name: types.get(own.entity_type)?.clone(),
            recall: value_of(own.recall),
            below: own.below.map(Micro::to_f64),
        })
    });
    OutputFindings {
        entity_types: entities.collect(),
        calibration: scores.calibration.iter().map(range).collect(),
        overconfidence: scores.overconfidence.as_ref().map(range),
        top_5_accuracy: scores.top_five.map(value_of),
        confusions: confusions.collect(),
    }
}

fn value_of(Rate { value, interval }: Rate) -> MetricValue {
    let [value, lo, hi] = [value, interval.low, interval.high].map(Micro::to_f64);
    MetricValue { value, lo, hi }
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::registry::Observation;
    use fieldmark_protocol::PersonId;

    use crate::findings::{ByCondition, ConditionPlan};
    use crate::{Label, LabelMargins, RecordInfo, Row, RowPrediction, Scope};

    /// 49 of 68 laptops are called notebooks, and all other predictions are right. Each claims 99%.
    fn sentences(person: impl Fn(u8) -> Option<u8>) -> Vec<String> {
        let classes = ["laptop", "mouse", "mug", "notebook"].map(str::to_owned);
        let scope = Scope {
            score: "accuracy".to_owned(),
            models: vec!["m".to_owned()],
            ..Scope::default()
        };
        let mut found = ByCondition::new(ConditionPlan::of_classes(&classes[..3], "accuracy"), &scope);
        for at in 0..204 {
            let truth = u16::from(at / 68);
            let code = if at < 49 { 3 } else { truth };
            let mut logits = [0.0; 30];
            (logits[usize::from(truth)], logits[usize::from(code)]) = (1.0, 8.0);
            found.begin(RecordInfo {
                person: person(at).map(|id| PersonId::new([id; 16])),
                ..RecordInfo::default()
            });
            found.add(&Row {
                label: Label::Class(truth),
                scores: &[f64::from(code == truth)],
                predictions: &[RowPrediction::Class { code, bin: None }],
                observations: &[Observation::of_logits(&logits, truth, Some(code), None)],
                ..Row::default()
            });
        }
        let found = found
            .naming(&classes)
            .finish(&LabelMargins::default(), &mut Vec::new());
        fieldmark_results::ConditionsTested::describe_outputs(found[0].tested.as_ref(), "m")
    }

    #[test]
    fn a_model_that_is_sure_of_a_wrong_name_gets_all_three_sentences() {
        assert_eq!(
            sentences(|_| None),
            [
                "m is over-confident: 24% [19, 30] of the predictions that claim 95% or more are wrong",
                "m wrongly predicts 'notebook' for 72% [60, 81] of 'laptop'",
                "m has a top-5 accuracy of 100.0% [98.2, 100.0]",
            ]
        );
    }

    /// Each of 100 texts has one person, and so many organisations, which are missed in the first 42.
    fn of_entities(organisations: u32) -> Vec<String> {
        let scope = Scope {
            models: vec!["m".to_owned()],
            ..Scope::default()
        };
        let mut found = ByCondition::new(ConditionPlan::default(), &scope);
        for at in 0..100 {
            let counts = |is_missed: bool, count| if is_missed { [0, count] } else { [count, 0] };
            let entities = [
                ("ORG", counts(at < 42, organisations)),
                ("PER", counts(at < 4, 1)),
            ];
            found.begin(RecordInfo::default());
            found.add(&Row {
                scores: &[1.0],
                entities: &[entities.map(|(name, counts)| (name.to_owned(), counts)).into()],
                ..Row::default()
            });
        }
        let found = found.finish(&LabelMargins::default(), &mut Vec::new());
        fieldmark_results::ConditionsTested::describe_outputs(found[0].tested.as_ref(), "m")
    }

    #[test]
    fn a_weak_entity_type_is_named_and_repeats_in_a_text_do_not_narrow_its_interval() {
        assert_eq!(
            of_entities(1),
            ["m misses 'ORG' entities: recall 58% [48, 67], against 96% for the other types"]
        );
        assert_eq!(of_entities(9), of_entities(1));
    }

    #[test]
    fn the_errors_of_one_person_show_nothing() {
        assert_eq!(sentences(|at| (at < 49).then_some(0)), [""; 0]);
    }

    #[test]
    fn the_rows_of_a_few_persons_show_nothing() {
        assert_eq!(sentences(|at| Some(at / 49)), [""; 0]);
    }
}
