//! Scores and paired differences of the compared models, with 95% confidence intervals.

use fieldmark_fl::head::Scoring;
use fieldmark_fl::normal::upper_quantile;
use fieldmark_fl::paired::Estimate;
use fieldmark_fl::registry::{ACCURACY, AUROC, BALANCED_ACCURACY, Comparison, Kind, MAE, Setting, Tally};
use fieldmark_protocol::task::Extra;
use fieldmark_results::IMBALANCED_MAJORITY;

use super::own::Predictions;
use super::{Case, Outcome};
use crate::training::metric::Metric;
use crate::training::{invalid, listed};

/// The names and descriptions of the models. The last two need `--against`.
pub const MODELS: [(&str, &str); 6] = [
    ("base", "before the campaign"),
    ("alone", "trained on your records only"),
    ("joint", "the campaign's result"),
    ("refitted", "the result, refitted on your records"),
    ("own", "your own model"),
    ("average", "the average of own and joint"),
];
/// The compared models, by index.
const PAIRS: [(usize, usize); 7] = [(3, 1), (2, 1), (2, 0), (2, 4), (3, 4), (5, 4), (5, 2)];
/// With fewer positive or negative records, the intervals' normal approximation is too narrow.
const EVENTS_MIN: usize = 10;
/// It is also too narrow for fewer records than this, which often lack the rare large losses of an overconfident fit.
const SCORED_MIN: usize = 50;
const MORE_RECORDS: &str = "add more records, or use `refit --score-on`";

/// The models on the scored records.
#[derive(Debug, Default)]
pub struct Scores {
    /// What they are scored by.
    pub metric: Metric,
    /// Its name, with its positive class.
    pub label: String,
    /// The name and the description of each model.
    pub models: Vec<(&'static str, String)>,
    /// In the order of `models`.
    pub scores: Vec<Estimate>,
    /// Further metrics, with the score of each model for which it is defined.
    pub others: Vec<(Metric, Vec<Option<Estimate>>)>,
    /// Among [`MODELS`], the first is refitted minus alone.
    pub differences: Vec<Compared>,
    /// The lack of records for which no difference is called significant, if any.
    pub too_few: Option<&'static str>,
}

/// A paired comparison.
#[derive(Debug, Clone, Copy)]
pub struct Compared {
    /// The names of the two models.
    pub models: [&'static str; 2],
    /// Positive if the first is better.
    pub gain: Estimate,
    /// Whether the gain or loss is significant, after correction for the number of comparisons.
    pub is_significant: bool,
}

impl Compared {
    /// Whether the first model is significantly better.
    #[must_use]
    pub fn is_gain(&self) -> bool {
        self.is_significant && self.gain.value > 0.0
    }

    /// Whether it is significantly worse.
    #[must_use]
    pub fn is_loss(&self) -> bool {
        self.is_significant && !self.is_gain()
    }
}

/// What the scored records lack for a significant difference.
#[derive(Debug, PartialEq)]
pub(super) struct TooFew {
    /// For the table of comparisons.
    pub(super) cause: &'static str,
    /// Whether a class is absent, which can leave a metric undefined.
    lacks_class: bool,
    found: String,
    needed: String,
}

impl TooFew {
    /// `positives` has the name and the count of the positive class, if there is one.
    pub(super) fn of(scored: usize, positives: Option<(&String, usize)>) -> Option<Self> {
        if let Some((class, count)) = positives.filter(|(_, count)| (*count).min(scored - count) < EVENTS_MIN)
        {
            return Some(Self {
                cause: "too few records of a class",
                lacks_class: [0, scored].contains(&count),
                found: format!("{count} of the {scored} scored records are {}", listed([class])),
                needed: format!("{EVENTS_MIN} with and without that label, and {SCORED_MIN} in all"),
            });
        }
        (scored < SCORED_MIN).then(|| Self {
            cause: "too few records",
            lacks_class: false,
            found: format!("{scored} records were scored"),
            needed: SCORED_MIN.to_string(),
        })
    }

    /// Only a refit of all records gets advice: a sample lacks records that the dataset may have.
    pub(super) fn note(&self, is_sample: bool) -> String {
        let note = format!(
            "{}, but a significant difference needs {}",
            self.found, self.needed
        );
        match is_sample {
            true => note,
            false => format!("{note}; {MORE_RECORDS}"),
        }
    }
}

impl Scores {
    /// Sets the scores of its models, and the differences of these pairs; `None` if a score is undefined.
    pub(super) fn fill(&mut self, compared: &Comparison, pairs: &[(usize, usize)]) -> Option<()> {
        let scores = (0..self.models.len()).map(|model| compared.estimate(model));
        self.scores = scores.collect::<Option<_>>()?;
        self.differences = Vec::from_iter(pairs.iter().filter_map(|&(first, second)| {
            let widened = compared.difference_at(first, second, deviations(pairs.len()))?;
            Some(Compared {
                models: [self.models.get(first)?.0, self.models.get(second)?.0],
                gain: compared.difference(first, second)?.estimate,
                is_significant: !widened.is_open() && self.too_few.is_none(),
            })
        }));
        Some(())
    }
}

impl Outcome {
    /// The campaign's metric, or else one that suits the labels: accuracy favours a model that ignores a rare class.
    pub(super) fn choose_metric(&mut self, extra: &Extra, classes: &[String]) -> Scoring {
        self.scores.metric = Metric::of(Scoring::of(extra), classes.is_empty());
        if let Some(stated) = Scoring::of(extra) {
            return stated;
        }
        let mut setting = Setting {
            classes: u16::try_from(classes.len()).unwrap_or(u16::MAX),
            positive: extra.positive,
            ..Setting::default()
        };
        let Some((&majority, &(most, scored))) = self.classes.iter().max_by_key(|(_, (all, _))| *all) else {
            return Scoring::new(
                &MAE,
                Setting {
                    kind: Kind::Value,
                    ..setting
                },
            );
        };
        let fraction = most as f64 / (self.training + self.held_out) as f64;
        if fraction >= IMBALANCED_MAJORITY && classes.len() == 2 {
            setting.positive = setting.positive.or(Some(u16::from(majority == 0)));
        }
        if fraction < IMBALANCED_MAJORITY || [0, self.held_out].contains(&scored) {
            return Scoring::new(&ACCURACY, setting);
        }
        let metric = if classes.len() == 2 {
            &AUROC
        } else {
            &BALANCED_ACCURACY
        };
        self.scores.metric = Metric::Stated(metric);
        self.notes.push(format!(
            "{:.0}% of the labels are {}, so the models are compared by {} instead of the campaign's accuracy",
            100.0 * fraction,
            listed(classes.get(majority)),
            metric.title
        ));
        Scoring::new(metric, setting)
    }

    /// Fills in the scores. The views of a record and the records of a person are not treated as independent.
    pub(super) fn compare(
        &mut self,
        scoring: Scoring,
        classes: &[String],
        cases: &[Case],
        own: Option<&Predictions>,
    ) -> anyhow::Result<()> {
        let (metric, models) = (
            scoring.metric,
            own.map_or(4, |own| 5 + usize::from(own.has_average())),
        );
        let mut tally = Tally::new(scoring.setting, [metric], models);
        for record in cases.chunk_by(|one, next| one.view.0 == next.view.0) {
            tally.begin_record_of(record.first().and_then(|case| case.person));
            for case in record {
                let mut row = Vec::from_iter(
                    case.outputs
                        .iter()
                        .map(|outputs| scoring.observe(outputs, case.label)),
                );
                row.extend(own.map(|own| own.observe(case)));
                row.extend(
                    own.and_then(|own| own.average(case))
                        .map(|outputs| scoring.observe(&outputs, case.label)),
                );
                tally.add(&row);
            }
        }
        let positive = scoring.setting.positive.map(usize::from);
        let count = |class: usize| self.classes.get(&class).map_or(0, |(_, scored)| *scored);
        let counted = positive.or((classes.len() == 2).then_some(1));
        let positives = counted.and_then(|class| Some((classes.get(class)?, count(class))));
        let (few, compared) = (TooFew::of(self.held_out, positives), tally.compare(metric));
        let described = MODELS.iter().take(models);
        self.scores.models = described
            .map(|(name, about)| (*name, (*about).to_owned()))
            .collect();
        self.scores.too_few = few.as_ref().map(|few| few.cause);
        let pairs = Vec::from_iter(PAIRS.into_iter().filter(|pair| pair.0.max(pair.1) < models));
        self.scores.fill(&compared, &pairs).ok_or_else(|| {
            let alike = "the scored labels or a model's predictions are all alike";
            let rare = few.as_ref().filter(|few| few.lacks_class);
            let cause = rare.map_or(alike, |few| &few.found);
            invalid(format!("{} is undefined: {cause}; {MORE_RECORDS}", metric.title))
        })?;
        self.scores.label = match positive
            .and_then(|class| classes.get(class))
            .filter(|_| metric.uses_positive())
        {
            Some(class) => format!("{} ({class})", metric.title),
            None => self.scores.metric.name().to_owned(),
        };
        self.notes.extend(few.map(|few| few.note(false)));
        Ok(())
    }
}

/// The standard deviations with which the intervals of all compared pairs have simultaneous 95% confidence (Bonferroni).
fn deviations(pairs: usize) -> f64 {
    upper_quantile(0.025 / pairs as f64)
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::head::Label;
    use fieldmark_protocol::PersonId;

    use super::*;

    /// 3% are positive. Alone ranks them perfectly, with many false positives; the others ignore them.
    fn rare(records: usize, copies: usize) -> Outcome {
        let (mut outcome, classes) = (Outcome::default(), ["yes", "no"].map(str::to_owned));
        let cases = Vec::from_iter((0..records * copies).map(|index| {
            let unit = index / copies;
            let (label, other) = (
                Label::Class(usize::from(unit % 100 < 97)),
                (unit % 7) as f32 - 9.0,
            );
            outcome.count(Some(label), true);
            Case {
                view: (index, 0),
                person: (copies > 1).then(|| PersonId::new((unit as u128).to_le_bytes())),
                label,
                outputs: [other, (unit % 100) as f32 - 70.0, other, other].map(|logit| vec![logit, 0.0]),
            }
        }));
        let scoring = outcome.choose_metric(&Extra::default(), &classes);
        outcome.compare(scoring, &classes, &cases, None).unwrap();
        outcome
    }

    #[test]
    fn significance_allows_for_three_to_seven_comparisons() {
        assert!((deviations(3) - 2.394).abs() < 1e-3 && (deviations(7) - 2.690).abs() < 1e-3);
    }

    #[test]
    fn a_model_that_ignores_a_rare_class_is_worse_despite_its_accuracy() {
        let Scores {
            label, differences, ..
        } = rare(1400, 1).scores;
        assert_eq!((label.as_str(), differences.len()), ("AUROC (yes)", 3));
        assert!(differences[0].is_significant && (differences[0].gain.value + 0.5).abs() < 1e-9);
    }

    #[test]
    fn too_few_positives_are_named_and_show_no_significant_difference() {
        for (records, note) in [
            (200, "6 of the 200 scored records are 'yes'"),
            (90, "0 of the 90"),
        ] {
            let outcome = rare(records, 1);
            assert!(outcome.notes.last().unwrap().starts_with(note), "{outcome:?}");
            assert!(outcome.scores.differences.iter().all(|pair| !pair.is_significant));
        }
    }

    #[test]
    fn fewer_than_fifty_records_show_no_significant_difference() {
        let class = &"yes".to_owned();
        let note = |scored, count| TooFew::of(scored, Some((class, count))).map(|few| few.note(false));
        assert!(
            note(49, 20)
                .unwrap()
                .starts_with("49 records were scored, but a significant difference needs 50;")
        );
        assert!(
            note(30, 21)
                .unwrap()
                .contains("10 with and without that label, and 50 in all")
        );
        assert_eq!((note(50, 40), TooFew::of(50, None)), (None, None));
    }

    #[test]
    fn further_records_of_the_same_persons_do_not_narrow_an_interval() {
        let [one, four] = [1, 4]
            .map(|copies| rare(1400, copies).scores.scores[2])
            .map(|score| score.high - score.low);
        assert!(four > 0.9 * one, "{one} {four}");
    }

    #[test]
    fn unknown_labels_do_not_count_towards_the_records_needed() {
        let mut outcome = Outcome {
            training: 20,
            held_out: 9,
            ..Outcome::default()
        };
        outcome.count(None, true);
        assert!(
            outcome
                .check("tickets")
                .unwrap_err()
                .to_string()
                .contains("and 9 held-out")
        );
        outcome.count(Some(Label::Class(0)), true);
        outcome.check("tickets").unwrap();
    }
}
