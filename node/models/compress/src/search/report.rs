//! What was measured, and which variant is written.

use std::path::PathBuf;

use fieldmark_package::CalibratedOn;
use fieldmark_protocol::RecordId;
use serde::{Serialize, Serializer};

use super::paired::{Difference, Scores};
use super::{Compress, Guard};
use crate::Method;

/// Points that a variant may have lost on the records where nothing else is said.
const LOSS_MAX: f64 = 1.0;
/// How many times as long as the original a variant takes that is called slower; less is within the noise of timing.
const SLOWER: f64 = 1.1;

/// A loss in points that a confidence interval must exclude for the records to count as enough.
const DOUBT: f64 = 5.0;

/// The result of a search.
#[derive(Debug, Serialize)]
pub struct Report {
    /// `name@version`.
    pub original: String,
    /// Of the original.
    #[serde(flatten)]
    pub measured: Measured,
    /// The name of the dataset.
    pub dataset: String,
    /// The number of records that were scored.
    pub records: usize,
    /// What the scores are.
    pub metric: String,
    /// One for each method.
    pub variants: Vec<Variant>,
    /// The variant that was chosen.
    pub written: Option<Written>,
    /// What was decided or assumed.
    pub notes: Vec<String>,
    /// What to know before using or publishing the variant.
    pub warnings: Vec<String>,
}

/// What was measured of one model.
#[derive(Debug, Clone, Serialize)]
pub struct Measured {
    /// Of the weights.
    pub size_bytes: u64,
    /// The median latency.
    pub ms_per_record: Option<f64>,
    /// 1 is the best.
    pub score: f64,
}

/// One method: what was measured, or why nothing was.
#[derive(Debug, Serialize)]
pub struct Variant {
    /// The method.
    #[serde(serialize_with = "by_name")]
    pub method: Method,
    /// What was measured.
    #[serde(flatten)]
    pub measured: Option<Measured>,
    /// Its score minus the original's.
    pub difference: Option<Difference>,
    /// Further metrics that it must preserve.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub guards: Vec<Guard>,
    /// How many times as long as the original it takes, if it is slower.
    pub slower: Option<f64>,
    /// Why nothing was measured.
    pub failed: Option<String>,
}

/// The package that was written.
#[derive(Debug, Serialize)]
pub struct Written {
    /// Its directory.
    pub folder: PathBuf,
    /// The name of its method.
    pub method: &'static str,
    /// Its version.
    pub version: String,
    /// `None` while the original is not published.
    pub parent: Option<RecordId>,
    /// Whose records went into its weights.
    pub calibrated_on: Option<CalibratedOn>,
}

/// Which variants may be written; of these the smallest is.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Rule {
    /// Those whose interval lies within so many points.
    Certainly(f64),
    /// Those that lost at most [`LOSS_MAX`] on the records.
    AsMeasured,
    /// The one that the user named.
    Named,
}

impl Rule {
    pub(super) fn of(args: &Compress) -> Self {
        match (args.keep_within, args.method.as_slice()) {
            (Some(points), _) => Self::Certainly(points),
            (None, [_]) => Self::Named,
            (None, _) => Self::AsMeasured,
        }
    }

    fn allows(self, difference: &Difference) -> bool {
        match self {
            Self::Certainly(points) => difference.lo >= -points,
            // One record in a hundred is one point, however it is rounded.
            Self::AsMeasured => difference.points >= -LOSS_MAX - 1e-9,
            Self::Named => true,
        }
    }
}

impl Measured {
    pub(super) fn new(size_bytes: u64, scores: &Scores) -> Self {
        Self {
            size_bytes,
            ms_per_record: scores.ms_per_record,
            score: scores.mean(),
        }
    }
}

impl Variant {
    pub(super) const fn new(method: Method) -> Self {
        Self {
            method,
            measured: None,
            difference: None,
            guards: Vec::new(),
            slower: None,
            failed: None,
        }
    }
}

impl Report {
    /// Finds the variants that are slower.
    pub(super) fn compare_times(&mut self) {
        for variant in &mut self.variants {
            let own = variant
                .measured
                .as_ref()
                .and_then(|measured| measured.ms_per_record);
            let times = own
                .zip(self.measured.ms_per_record)
                .map(|(own, original)| own / original);
            variant.slower = times.filter(|times| times.is_finite() && *times >= SLOWER);
        }
    }

    /// The variants that were scored, each with its worst difference in any guarded metric.
    fn scored(&self) -> impl Iterator<Item = (Method, u64, Difference)> {
        let variants = self.variants.iter();
        variants.filter_map(|variant| {
            Some((
                variant.method,
                variant.measured.as_ref()?.size_bytes,
                variant
                    .guards
                    .iter()
                    .map(|guard| guard.difference)
                    .fold(variant.difference?, Difference::worst),
            ))
        })
    }

    /// The smallest variant that the rule allows, or why there is none and what would help.
    pub(super) fn chosen(&self, rule: Rule) -> Result<Method, String> {
        let allowed = self.scored().filter(|(_, _, difference)| rule.allows(difference));
        if let Some((method, ..)) = allowed.min_by_key(|(_, size_bytes, _)| *size_bytes) {
            return Ok(method);
        }
        let why = match rule {
            _ if self.scored().next().is_none() => "no method produced a smaller model that runs".to_owned(),
            Rule::Certainly(points) => format!(
                "no variant is within {points} points at 95% confidence; {}",
                self.help(points)
            ),
            Rule::AsMeasured | Rule::Named => {
                format!(
                    "every variant lost more than {LOSS_MAX} point; allow a larger loss with --keep-within, or select a \
                     variant with --method"
                )
            }
        };
        let hint = match self.variants.iter().any(|variant| variant.guards.len() > 1) {
            true => ". The limit applies to every metric listed; --metric selects one",
            false => "",
        };
        Err(format!("nothing was written: {why}{hint}"))
    }

    fn help(&self, points: f64) -> String {
        let growths = self
            .scored()
            .filter_map(|(method, _, difference)| Some((method, difference.growth_needed(points)?)));
        let Some((method, growth)) = growths.min_by(|one, other| one.1.total_cmp(&other.1)) else {
            return "every variant lost more than that on these records, so more records are unlikely to help; increase \
                 --keep-within".to_owned();
        };
        let needed = growth * self.records as f64;
        let step = 10_f64.powf(needed.log10().floor() - 1.0).max(1.0);
        format!(
            "{} records are too few. About {:.0} similar records needed for {}; provide more records or increase --keep-within",
            self.records,
            (needed / step).ceil() * step,
            method.name()
        )
    }

    /// A warning if the records are too few to show that the chosen variant is good.
    pub(super) fn doubt(&self, chosen: Method) -> Option<String> {
        let (.., difference) = self.scored().find(|(method, ..)| *method == chosen)?;
        (difference.lo < -DOUBT && difference.points >= -LOSS_MAX).then(|| {
            format!(
                "{} records are too few to judge {}: it may be up to {:.0} points worse than the original. Provide more \
                 records, and require a bound with --keep-within",
                self.records,
                chosen.name(),
                -difference.lo
            )
        })
    }

    /// Warnings about guarded metrics in which the chosen variant lost more than is allowed by default.
    pub(super) fn losses(&self, chosen: Method) -> Vec<String> {
        let guards = self
            .variants
            .iter()
            .filter(|variant| variant.method == chosen)
            .flat_map(|variant| &variant.guards);
        let warning = |guard: &Guard| {
            format!(
                "{} lost {:.1} points of {}",
                chosen.name(),
                -guard.difference.points,
                guard.metric.label
            )
        };
        guards
            .filter(|guard| !Rule::AsMeasured.allows(&guard.difference))
            .map(warning)
            .collect()
    }

    /// Says that the chosen variant is slower than the original, if it is.
    pub(super) fn slowdown(&self, chosen: Method) -> Option<String> {
        let times = self
            .variants
            .iter()
            .find(|variant| variant.method == chosen)?
            .slower?;
        Some(format!(
            "{} was chosen for its size, but is {times:.1}× slower than the original on this machine; select another variant with --method",
            chosen.name()
        ))
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn by_name<S: Serializer>(method: &Method, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(method.name())
}

#[cfg(test)]
mod tests {
    use fieldmark_eval::{Capability, MetricPlan, Targets};
    use fieldmark_fl::registry::{Needs, Observation};

    use super::super::guards;
    use super::super::paired::tests::apart;
    use super::*;

    /// Variants with their size, milliseconds, and records lost of 1,000.
    fn report(variants: &[(Method, u64, f64, usize)]) -> Report {
        let measured = |size_bytes, ms| Measured {
            size_bytes,
            ms_per_record: Some(ms),
            score: 0.9,
        };
        let variant = |&(method, size, ms, lost): &(Method, u64, f64, usize)| Variant {
            measured: Some(measured(size, ms)),
            difference: Some(apart(1000, 0, lost)),
            ..Variant::new(method)
        };
        let mut report = Report {
            original: "digits@1.0.0".into(),
            measured: measured(800, 1.0),
            dataset: "d.csv".into(),
            records: 1000,
            metric: "accuracy".into(),
            variants: variants.iter().map(variant).collect(),
            written: None,
            notes: Vec::new(),
            warnings: Vec::new(),
        };
        report.compare_times();
        report
    }

    const THREE: [(Method, u64, f64, usize); 3] = [
        (Method::Int8, 200, 0.5, 4),
        (Method::Int4, 100, 1.05, 30),
        (Method::Fp16, 400, 2.0, 0),
    ];

    #[test]
    fn the_smallest_that_the_rule_allows_is_chosen() {
        let report = report(&THREE);
        assert_eq!(report.chosen(Rule::AsMeasured), Ok(Method::Int8));
        // int8 lost 0.4, and may have lost 1.0.
        assert_eq!(report.chosen(Rule::Certainly(0.5)), Ok(Method::Fp16));
        assert_eq!(report.chosen(Rule::Certainly(1.1)), Ok(Method::Int8));
        assert_eq!(report.chosen(Rule::Certainly(5.0)), Ok(Method::Int4));
    }

    #[test]
    fn a_variant_that_keeps_its_accuracy_but_misses_the_rare_class_is_not_chosen() {
        let targets = Targets {
            classes: vec!["legit".into(), "fraud".into()],
            counts: vec![980, 20],
            ..Targets::default()
        };
        let model = Capability {
            name: String::new(),
            provides: Needs::Probabilities,
            limitation: String::new(),
            classes: Vec::new(),
            positive: None,
        };
        let plan = MetricPlan::new(&Default::default(), Some(&targets), vec![model])
            .unwrap()
            .unwrap();
        let finding = |found: usize| {
            Vec::from_iter((0..1000).map(|at| {
                let logits = [0.0, found as f32 - at as f32];
                (
                    at,
                    Observation::of_logits(&logits, (at < 20).into(), Some((at < found).into()), Some(1)),
                )
            }))
        };
        let mut report = report(&THREE);
        report.variants[0].guards = guards::compare(&plan, &finding(16), &finding(20));
        report.variants[2].guards = guards::compare(&plan, &finding(20), &finding(20));
        assert_eq!(report.variants[0].guards.len(), 4);
        // Twenty positive records cannot rule out a loss of 16 points.
        assert!(report.variants[2].guards[0].difference.lo < -16.0);
        assert_eq!(report.chosen(Rule::AsMeasured), Ok(Method::Fp16));
        assert_eq!(
            report.losses(Method::Int8),
            ["int8 lost 20.0 points of recall (fraud)"]
        );
    }

    #[test]
    fn where_none_is_allowed_what_would_help_is_said() {
        let why = report(&THREE).chosen(Rule::Certainly(0.1)).unwrap_err();
        assert!(
            why.contains("About 4900 similar records needed for fp16"),
            "{why}"
        );
        let bad = report(&THREE[1..2]);
        assert!(
            bad.chosen(Rule::Certainly(0.5))
                .unwrap_err()
                .contains("unlikely to help")
        );
        assert!(
            bad.chosen(Rule::AsMeasured)
                .unwrap_err()
                .contains("--keep-within")
        );
        assert_eq!(bad.chosen(Rule::Named), Ok(Method::Int4));
    }

    #[test]
    fn a_slower_variant_and_too_few_records_are_named() {
        let mut report = report(&THREE);
        assert!(report.slowdown(Method::Fp16).unwrap().contains("2.0× slower"));
        assert_eq!(
            (report.slowdown(Method::Int4), report.doubt(Method::Int8)),
            (None, None)
        );
        (report.records, report.variants[0].difference) = (8, Some(apart(8, 0, 0)));
        assert!(
            report
                .doubt(Method::Int8)
                .unwrap()
                .contains("8 records are too few to judge int8: it may be up to 32 points")
        );
    }
}
