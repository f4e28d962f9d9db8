//! What was measured, which variant is written, and both for people.

use std::path::PathBuf;

use fieldmark_compress::Method;
use fieldmark_package::CalibratedOn;
use fieldmark_protocol::RecordId;
use serde::{Serialize, Serializer};

use super::paired::{Difference, Scores};
use crate::args::compress::Compress;
use crate::text;

/// Points that a variant may have lost on the records where nothing else is said.
const LOSS_MAX: f64 = 1.0;
/// How many times as long as the original a variant takes that is called slower; less is within the noise of timing.
const SLOWER: f64 = 1.1;

/// The result of the command.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    /// `name@version`.
    pub(super) original: String,
    #[serde(flatten)]
    pub(super) measured: Measured,
    pub(super) dataset: String,
    /// Those that were scored.
    pub(super) records: usize,
    pub(super) metric: String,
    pub(super) variants: Vec<Variant>,
    pub(super) written: Option<Written>,
    pub(super) notes: Vec<String>,
    pub(super) warnings: Vec<String>,
}

#[derive(Debug, Clone, Serialize)]
pub(super) struct Measured {
    /// Of the weights.
    size_bytes: u64,
    pub(super) ms_per_record: Option<f64>,
    /// 1 is the best.
    score: f64,
}

/// One method: what was measured, or why nothing was.
#[derive(Debug, Serialize)]
pub(super) struct Variant {
    #[serde(serialize_with = "by_name")]
    pub(super) method: Method,
    #[serde(flatten)]
    pub(super) measured: Option<Measured>,
    pub(super) difference: Option<Difference>,
    /// How many times as long as the original it takes, if it is slower.
    slower: Option<f64>,
    pub(super) failed: Option<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct Written {
    pub(super) folder: PathBuf,
    pub(super) method: &'static str,
    pub(super) version: String,
    /// Nothing while the original is not published.
    pub(super) parent: Option<RecordId>,
    pub(super) calibrated_on: Option<CalibratedOn>,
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

    fn cells(&self) -> String {
        let time = match self.ms_per_record {
            Some(ms) if ms < 10.0 => format!("{ms:.2} ms"),
            Some(ms) => format!("{ms:.0} ms"),
            None => "–".to_owned(),
        };
        format!(
            "{:>10}  {time:>8}  {:>5.1}%",
            text::bytes(self.size_bytes),
            100.0 * self.score
        )
    }
}

impl Variant {
    pub(super) const fn new(method: Method) -> Self {
        Self {
            method,
            measured: None,
            difference: None,
            slower: None,
            failed: None,
        }
    }

    fn title(&self) -> String {
        let how = if self.method.is_calibrated() {
            ", calibrated"
        } else {
            ""
        };
        format!("  {}{how}", self.method.name())
    }

    fn cells(&self) -> String {
        let Some((measured, difference)) = self.measured.as_ref().zip(self.difference) else {
            return format!(
                "skipped: {}",
                text::plain(self.failed.as_deref().unwrap_or_default())
            );
        };
        let slower = self
            .slower
            .map(|times| format!("; {times:.1}× slower on this machine"));
        format!(
            "{}  {}{}",
            measured.cells(),
            told(&difference),
            slower.unwrap_or_default()
        )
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

    /// The variants that were scored.
    fn scored(&self) -> impl Iterator<Item = (Method, u64, Difference)> {
        let variants = self.variants.iter();
        variants.filter_map(|variant| {
            Some((
                variant.method,
                variant.measured.as_ref()?.size_bytes,
                variant.difference?,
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
        Err(format!("nothing was written: {why}"))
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

    pub(super) fn text(&self) -> String {
        let variants = self
            .variants
            .iter()
            .map(|variant| (variant.title(), variant.cells()));
        let rows: Vec<(String, String)> = [(self.original.clone(), self.measured.cells())]
            .into_iter()
            .chain(variants)
            .collect();
        let width = rows.iter().map(|(title, _)| title.len()).max().unwrap_or(0);
        let mut lines: Vec<String> = rows
            .iter()
            .map(|(title, cells)| format!("{title:<width$}  {cells}"))
            .collect();
        let metric = match self.metric.as_str() {
            "r2" => "R²",
            "agreement" => "agreement with the original",
            "agreement-r2" => "R² against the original's predictions",
            "agreement-cosine" => "mean cosine similarity to the original's outputs",
            other => other,
        };
        let (records, dataset) = (text::plural(self.records, "record"), text::plain(&self.dataset));
        lines.push(format!(
            "Size, latency per record on this machine, and {metric} on {records} of {dataset}, with paired 95% \
             confidence intervals."
        ));
        lines.extend(self.written.as_ref().map(|written| {
            let when = if written.parent.is_some() {
                ""
            } else {
                ", which must be published first"
            };
            format!(
                "wrote {} ({}, parent {}{when})",
                written.folder.display(),
                written.version,
                self.original
            )
        }));
        lines.join("\n")
    }
}

/// `−0.1 points [−0.4, +0.2]: not worse by more than 0.4`. The ends are rounded outwards.
fn told(difference: &Difference) -> String {
    let (digits, scale) = if difference.hi - difference.lo < 0.3 {
        (2, 100.0)
    } else {
        (1, 10.0)
    };
    let signed = |points: f64| match points {
        _ if points < 0.0 => format!("−{:.digits$}", -points),
        _ if points > 0.0 => format!("+{points:.digits$}"),
        _ => format!("{:.digits$}", 0.0),
    };
    let (lo, hi) = (
        (difference.lo * scale).floor() / scale,
        (difference.hi * scale).ceil() / scale,
    );
    let verdict = match () {
        () if lo >= 0.0 => "not worse".to_owned(),
        () if difference.hi < 0.0 => format!("worse, by at most {:.digits$}", -lo),
        () => format!("not worse by more than {:.digits$}", -lo),
    };
    let points = signed((difference.points * scale).round() / scale);
    format!("{points:>5} points [{}, {}]: {verdict}", signed(lo), signed(hi))
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn by_name<S: Serializer>(method: &Method, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(method.name())
}

#[cfg(test)]
mod tests {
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
    fn rows_say_what_is_certain_and_what_is_slower() {
        let text = report(&THREE).text();
        let lines: Vec<&str> = text.lines().collect();
        assert!(
            lines[2].ends_with("−3.0 points [−4.3, −2.1]: worse, by at most 4.3"),
            "{text}"
        );
        let last = "0.0 points [−0.4, +0.4]: not worse by more than 0.4; 2.0× slower on this machine";
        assert!(lines[3].ends_with(last), "{text}");
    }
}
