//! Says which of the compared models to use, and why.

use super::scores::Scores;

pub(super) const PARENT: &str = "parent";
pub(super) const VERSION: &str = "version";
pub(super) const REFITTED: &str = "refitted";
pub(super) const OWN: &str = "own";

/// The name of the model to use, and the reason as a sentence.
pub type Recommendation = (&'static str, String);

impl Scores {
    /// After refitting a published model. A few held-out records rarely show a gain, so it also counts if cross-validation on all
    /// records finds that the refit `is_better`. Without either, the model stays as it is.
    pub(super) fn recommend(&self, is_better: bool) -> Recommendation {
        let given = if self.has(VERSION) { VERSION } else { PARENT };
        let better_than =
            |other: &str| format!("it is significantly better than '{other}' on the held-out records");
        let (mut best, mut reason) = if self.beats(REFITTED, given) {
            (REFITTED, better_than(given))
        } else if self.beats(given, REFITTED) {
            (given, better_than(REFITTED))
        } else if is_better {
            let reason = format!("it is better than '{given}' in cross-validation on your records");
            (REFITTED, reason)
        } else {
            (
                given,
                "your records do not show a clear gain from refitting".to_owned(),
            )
        };
        if self.beats(PARENT, best) {
            (best, reason) = (PARENT, better_than(best));
        }
        if self.beats(best, OWN) {
            return (
                best,
                format!("Use '{best}': {reason}, and it is significantly better than your own model."),
            );
        }
        self.against_own()
            .unwrap_or_else(|| (best, format!("Use '{best}': {reason}.")))
    }

    /// The best of the models that are significantly better than the company's own, or else its own; `None` if it has none.
    #[must_use]
    pub fn against_own(&self) -> Option<Recommendation> {
        let rivals = self.differences.iter().filter(|pair| pair.models[1] == OWN);
        let pair = rivals.max_by(|one, other| {
            let by_significance = one.is_gain().cmp(&other.is_gain());
            by_significance.then(one.gain.value.total_cmp(&other.gain.value))
        })?;
        let [rival, _] = pair.models;
        if pair.is_gain() {
            return Some((
                rival,
                format!("Use '{rival}': it is significantly better than your own model."),
            ));
        }
        let reason = match self.too_few {
            Some(cause) => {
                format!("there are {cause} to compare it with '{rival}'")
            }
            None if pair.gain.value > 0.0 => format!("'{rival}' scores better, but not significantly"),
            None => format!("'{rival}' does not score better on these records"),
        };
        Some((OWN, format!("Keep your own model: {reason}.")))
    }

    fn has(&self, name: &str) -> bool {
        self.models.iter().any(|(own, _)| *own == name)
    }

    fn beats(&self, winner: &str, loser: &str) -> bool {
        let mut significant = self.differences.iter().filter(|pair| pair.is_significant);
        significant.any(|pair| match pair.is_gain() {
            true => pair.models == [winner, loser],
            false => pair.models == [loser, winner],
        })
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::paired::Estimate;

    use super::super::Compared;
    use super::*;

    /// Each difference has a margin of 1.
    fn scores(gains: &[([&'static str; 2], f64)]) -> Scores {
        let compared = |&(models, value): &([&'static str; 2], f64)| Compared {
            models,
            gain: Estimate {
                value,
                low: value - 1.0,
                high: value + 1.0,
            },
            is_significant: value.abs() > 1.0,
        };
        let names = gains.iter().flat_map(|(models, _)| *models);
        Scores {
            models: names.map(|name| (name, String::new())).collect(),
            differences: gains.iter().map(compared).collect(),
            ..Scores::default()
        }
    }

    #[test]
    fn a_refit_is_recommended_only_with_evidence_that_the_held_out_records_do_not_contradict() {
        for (gain, is_better, expected, reason) in [
            (0.5, false, PARENT, "do not show a clear gain"),
            (0.5, true, REFITTED, "in cross-validation"),
            (2.0, false, REFITTED, "significantly better than 'parent'"),
            (-2.0, true, PARENT, "significantly better than 'refitted'"),
        ] {
            let (name, text) = scores(&[([REFITTED, PARENT], gain)]).recommend(is_better);
            assert!(name == expected && text.contains(reason), "{text}");
        }
    }

    #[test]
    fn a_version_yields_only_to_a_significantly_better_parent() {
        for (gain, expected) in [(-0.5, VERSION), (-2.0, PARENT)] {
            let scores = scores(&[([REFITTED, VERSION], 0.0), ([VERSION, PARENT], gain)]);
            assert_eq!(scores.recommend(false).0, expected);
        }
    }

    #[test]
    fn only_a_significant_gain_replaces_the_own_model() {
        for (gain, expected, reason) in [
            (-2.0, OWN, "does not score better"),
            (0.5, OWN, "scores better, but not significantly"),
            (2.0, REFITTED, "significantly better than your own"),
        ] {
            let scores = scores(&[([REFITTED, PARENT], 2.0), ([REFITTED, OWN], gain)]);
            let (name, text) = scores.recommend(true);
            assert!(name == expected && text.contains(reason), "{text}");
            assert_eq!(scores.against_own().unwrap().0, name);
        }
    }

    #[test]
    fn the_rival_is_the_best_of_those_that_are_significantly_better() {
        assert_eq!(scores(&[([REFITTED, "alone"], 2.0)]).against_own(), None);
        let mut scores = scores(&[
            (["joint", OWN], 2.0),
            ([REFITTED, OWN], 4.0),
            (["average", OWN], 3.0),
        ]);
        scores.differences[1].is_significant = false;
        assert_eq!(scores.against_own().unwrap().0, "average");
    }

    #[test]
    fn a_refit_that_alone_beats_the_own_model_replaces_it() {
        let scores = scores(&[
            ([REFITTED, PARENT], 0.5),
            ([REFITTED, OWN], 1.2),
            ([PARENT, OWN], 0.7),
        ]);
        assert_eq!(scores.recommend(false).0, REFITTED);
    }

    #[test]
    fn too_few_records_are_named_as_the_reason_to_keep_the_own_model() {
        let mut scores = scores(&[([REFITTED, PARENT], 0.5), ([REFITTED, OWN], 0.5)]);
        scores.too_few = Some("too few records");
        let (name, text) = scores.recommend(true);
        assert!(
            name == OWN && text.contains("too few records to compare it with 'refitted'"),
            "{text}"
        );
    }
}
