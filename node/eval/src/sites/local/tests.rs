//! Standard errors against their formulas, and the sites that have no value or no variance.

use fieldmark_fl::registry::Needs;
use fieldmark_protocol::PersonId;
use fieldmark_results::MetricOptions;

use super::*;
use crate::{Capability, Targets};

fn tallies(metric: Option<&str>, kind: Kind, counts: [u64; 2]) -> Result<SiteTallies, CommandError> {
    let model = |name: &str| Capability {
        name: name.to_owned(),
        provides: Needs::Probabilities,
        limitation: String::new(),
        classes: Vec::new(),
        positive: None,
    };
    let targets = Targets {
        kind,
        classes: vec!["no".into(), "yes".into()],
        counts: counts.into(),
    };
    let options = MetricOptions {
        metric: metric.map(str::to_owned),
        ..MetricOptions::default()
    };
    let plan = MetricPlan::new(&options, Some(&targets), vec![model("a"), model("b")]);
    SiteTallies::new(plan.unwrap().as_ref(), "hospital")
}

fn by(metric: &str) -> SiteTallies {
    tallies(Some(metric), Kind::Class, [1, 1]).unwrap()
}

/// A record's label, and both models' log-odds. Positive records are shifted by `gap`.
fn record(at: u16, gap: f32) -> (u16, [f32; 2]) {
    let shift = gap * (f32::from(at % 2) - 0.5);
    let noise = [at * 7 % 11, at * 5 % 13].map(|step| f32::from(step) / 8.0 - 0.7);
    (at % 2, noise.map(|noise| shift + noise))
}

fn observed((truth, scores): (u16, [f32; 2])) -> [Observation; 2] {
    scores.map(|score| Observation::of_logits(&[0.0, score], truth, Some(u16::from(score > 0.0)), Some(1)))
}

fn add(tallies: &mut SiteTallies, site: &str, records: impl Iterator<Item = u16>, gap: f32) {
    for at in records {
        tallies
            .record(Some(site), None, &observed(record(at, gap)))
            .unwrap();
    }
}

fn finish(tallies: SiteTallies) -> (SiteAnalysis, String) {
    let (analysis, warnings) = tallies.finished().unwrap();
    (analysis.unwrap(), warnings)
}

impl SiteTallies {
    fn record(
        &mut self,
        site: Option<&str>,
        person: Option<PersonId>,
        row: &[Observation],
    ) -> Result<(), CommandError> {
        self.begin(RecordInfo {
            site,
            person,
            weight: None,
        })?;
        self.add(row);
        Ok(())
    }

    fn finished(self) -> Result<(Option<SiteAnalysis>, String), CommandError> {
        let mut sample = Sample::default();
        let analysis = self.finish(&LabelMargins::default(), &mut sample)?;
        Ok((
            analysis,
            sample.warnings.iter().map(ToString::to_string).collect(),
        ))
    }
}

#[test]
fn a_metric_without_a_denominator_at_a_site_has_no_value_there() {
    for (metric, score, is_defined) in [
        ("precision", -1.0, false),
        ("mcc", -1.0, false),
        ("npv", 1.0, false),
        ("recall", -1.0, true),
        ("precision", 1.0, true),
    ] {
        let mut tallies = by(metric);
        add(&mut tallies, "a", 0..100, 0.55);
        add(&mut tallies, "b", 0..100, 0.55);
        for at in 0..100 {
            let (truth, [_, other]) = record(at, 0.55);
            tallies
                .record(Some("constant"), None, &observed((truth, [score, other])))
                .unwrap();
        }
        let (analysis, warnings) = finish(tallies);
        for plot in &analysis.scores {
            assert_eq!(plot.sites[2].is_some(), is_defined, "{metric}");
        }
        assert_eq!(analysis.differences[0].sites[2].is_some(), is_defined);
        assert_eq!(warnings.contains("within 'constant'"), !is_defined, "{warnings}");
    }
}

/// The mean of a kernel over all pairs of a positive and a negative record, with the standard error of `DeLong` et al.
fn delong(records: u16, kernel: impl Fn([f32; 2], [f32; 2]) -> f64) -> [f64; 2] {
    let class = |truth: u16| Vec::from_iter((truth..records).step_by(2).map(|at| record(at, 0.55).1));
    let (negatives, positives, count) = (class(0), class(1), f64::from(records / 2));
    let of_positive =
        |own: &[f32; 2]| negatives.iter().map(|other| kernel(*own, *other)).sum::<f64>() / count;
    let of_negative =
        |own: &[f32; 2]| positives.iter().map(|other| kernel(*other, *own)).sum::<f64>() / count;
    let mean = positives.iter().map(of_positive).sum::<f64>() / count;
    let placements = positives
        .iter()
        .map(of_positive)
        .chain(negatives.iter().map(of_negative));
    let squares: f64 = placements.map(|placement| (placement - mean).powi(2)).sum();
    [mean, (squares / (count - 1.0) / count).sqrt()]
}

#[test]
fn auroc_and_its_difference_have_the_standard_errors_of_delong() {
    let mut tallies = by("auroc");
    add(&mut tallies, "north", 0..60, 0.55);
    add(&mut tallies, "south", 0..100, 0.55);
    let (analysis, _) = finish(tallies);
    let best = usize::from(analysis.scores[0].model == "b");
    let wins =
        |model: usize, positive: [f32; 2], negative: [f32; 2]| f64::from(positive[model] > negative[model]);
    for (site, records) in [60, 100].into_iter().enumerate() {
        let score = delong(records, |one, other| wins(best, one, other));
        let difference = delong(records, |one, other| {
            wins(best, one, other) - wins(1 - best, one, other)
        });
        for (plot, [value, error]) in [
            (&analysis.scores[0], score),
            (&analysis.differences[0], difference),
        ] {
            let found = plot.sites[site].unwrap();
            let gaps = (found.estimate.value - value).abs() + (found.standard_error - error).abs();
            assert!(gaps < 1e-5, "{found:?}, expected {value} ± {error}");
        }
    }
}

#[test]
fn small_sites_have_no_value_and_a_perfect_one_does_not_take_the_weight() {
    for metric in [
        "accuracy",
        "auroc",
        "average-precision",
        "f1",
        "recall",
        "mcc",
        "brier",
        "ece",
    ] {
        let mut tallies = by(metric);
        add(&mut tallies, "a", 0..400, 0.55);
        add(&mut tallies, "b", 0..400, 0.55);
        add(&mut tallies, "few", 0..6, 0.55);
        add(&mut tallies, "healthy", (0..200).step_by(2), 0.55);
        add(&mut tallies, "perfect", 0..20, 60.0);
        let (analysis, notes) = finish(tallies);
        for plot in analysis.scores.iter().chain(&analysis.differences) {
            let [Some(_), Some(_), None, None, Some(perfect)] = plot.sites[..] else {
                panic!("{metric}: {plot:?}");
            };
            assert!(
                perfect.standard_error > 0.001 && perfect.weight < 0.34,
                "{metric}: {plot:?}"
            );
        }
        assert!(notes.contains("within 'few', 'healthy': a site needs"), "{notes}");
    }
}

#[test]
fn regression_ranks_by_the_lowest_error_even_if_a_site_has_none() {
    let mut tallies = tallies(None, Kind::Value, [0, 0]).unwrap();
    for (site, size) in [
        ("exact", 0.0),
        ("n", 1.0),
        ("o", 1.0),
        ("p", 1.0),
        ("q", 1.0),
        ("r", 1.0),
    ] {
        for at in 0..40 {
            let (target, error) = (f64::from(at), size * f64::from(at % 4));
            let row = [target + 2.0 * error + 3.0, target + error]
                .map(|predicted| Observation::Value { target, predicted });
            tallies.record(Some(site), None, &row).unwrap();
        }
    }
    let (analysis, _) = finish(tallies);
    assert_eq!(analysis.winner.as_deref(), Some("b"));
    let [exact, other] = [0, 1].map(|site| analysis.differences[0].sites[site].unwrap());
    assert_eq!(
        [exact.estimate.value, other.estimate.value].map(|value| format!("{value:.1}")),
        ["-3.0", "-4.5"]
    );
    assert!(
        (exact.standard_error - other.standard_error).abs() < 1e-5,
        "{exact:?}"
    );
}

#[test]
fn repeating_a_persons_row_adds_no_precision() {
    let mut tallies = by("auroc");
    add(&mut tallies, "once", 0..60, 0.55);
    for at in (0..600_u16).map(|row| row % 60) {
        let person = PersonId::new(u128::from(at).to_be_bytes());
        tallies
            .record(Some("repeated"), Some(person), &observed(record(at, 0.55)))
            .unwrap();
    }
    let (analysis, _) = finish(tallies);
    let [once, repeated] = [0, 1].map(|site| analysis.scores[0].sites[site].unwrap().standard_error);
    assert!((1.0..1.2).contains(&(repeated / once)), "{once} {repeated}");
}

#[test]
fn unusable_site_columns_are_named() {
    let row = observed(record(0, 1.0));
    let mut many = by("accuracy");
    let error = (0..=SITES_MAX).try_for_each(|site| many.record(Some(&site.to_string()), None, &row));
    assert!(
        error
            .unwrap_err()
            .message
            .contains("more than 50 different values")
    );
    assert!(
        by("accuracy")
            .finished()
            .unwrap_err()
            .message
            .contains("empty in every record")
    );

    let mut single = by("accuracy");
    add(&mut single, "north", 0..20, 1.0);
    single.record(None, None, &row).unwrap();
    let (analysis, warnings) = single.finished().unwrap();
    assert!(
        analysis.is_none() && warnings.contains("in 1 of 21 records"),
        "{warnings}"
    );
    assert!(
        warnings.contains("'north' is the only site in 'hospital'"),
        "{warnings}"
    );

    let imbalanced = tallies(None, Kind::Class, [95, 5]).unwrap_err();
    assert!(imbalanced.message.contains("--metric auroc"));
}
