//! The list of metrics and statistics, from which the guide is made: formula, what it needs, cost.
//!
//! `docs/guides/metrics.md` is [`markdown`], and a test says so when it is not.

use super::Metric;
use crate::schema::{
    Extra, ExtraTable, Family, SUM_STEPS, Schema, SchemaError, SchemaParams, ScoreKind, Statistic, Statistics,
};
use std::fmt::Write as _;

/// What a larger value means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Better {
    /// Larger is better.
    Higher,
    /// Smaller is better.
    Lower,
    /// Nearer to zero is better.
    NearZero,
}

/// A metric in words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Description {
    /// Its name in JSON.
    pub name: &'static str,
    /// Its name on a page.
    pub label: &'static str,
    /// The statistic it is made from; nothing where scores suffice.
    pub statistic: Option<Statistic>,
    /// How it is computed.
    pub formula: &'static str,
    pub range: &'static str,
    /// Which way is good.
    pub better: Better,
}

impl Metric {
    /// Every metric, in the order of the guide.
    pub const ALL: [Self; 26] = [
        Self::Accuracy,
        Self::NoInformationRate,
        Self::Precision,
        Self::Recall,
        Self::F1,
        Self::Mcc,
        Self::Ece,
        Self::Brier,
        Self::LogLoss,
        Self::Rmse,
        Self::Mae,
        Self::Bias,
        Self::R2,
        Self::Auroc,
        Self::Psi,
        Self::Ks,
        Self::Js,
        Self::InputPsi,
        Self::InputKs,
        Self::InputJs,
        Self::ParityGap,
        Self::OddsGap,
        Self::CorruptionError,
        Self::CorruptionDrop,
        Self::FailureRate,
        Self::UnlabelledRate,
    ];

    /// The metric in words.
    pub fn describe(self) -> Description {
        let (name, label, statistic) = self.names();
        let (formula, range, better) = self.meaning();
        Description {
            name,
            label,
            statistic,
            formula,
            range,
            better,
        }
    }

    fn names(self) -> (&'static str, &'static str, Option<Statistic>) {
        use Statistic as S;
        match self {
            Self::Accuracy => ("accuracy", "Accuracy", Some(S::Confusion)),
            Self::NoInformationRate => (
                "no-information-rate",
                "Majority-class baseline",
                Some(S::Confusion),
            ),
            Self::Precision => ("precision", "Precision", Some(S::Confusion)),
            Self::Recall => ("recall", "Recall", Some(S::Confusion)),
            Self::F1 => ("f1", "F1", Some(S::Confusion)),
            Self::Mcc => ("mcc", "MCC", Some(S::Confusion)),
            Self::Ece => ("ece", "Calibration error", Some(S::CalibrationBins)),
            Self::Brier => ("brier", "Brier score", Some(S::Brier)),
            Self::LogLoss => ("log-loss", "Log-loss", Some(S::LogLoss)),
            Self::Rmse => ("rmse", "RMSE", Some(S::Regression)),
            Self::Mae => ("mae", "MAE", Some(S::Regression)),
            Self::Bias => ("bias", "Mean error", Some(S::Regression)),
            Self::R2 => ("r2", "R²", Some(S::Regression)),
            Self::Auroc => ("auroc", "AUROC", Some(S::ScoreHistogram)),
            Self::Psi => ("psi", "Drift (PSI)", Some(S::Drift)),
            Self::Ks => ("ks", "Drift (KS)", Some(S::Drift)),
            Self::Js => ("js", "Drift (JS)", Some(S::Drift)),
            Self::InputPsi => ("input-psi", "Input drift (PSI)", Some(S::InputDrift)),
            Self::InputKs => ("input-ks", "Input drift (KS)", Some(S::InputDrift)),
            Self::InputJs => ("input-js", "Input drift (JS)", Some(S::InputDrift)),
            Self::ParityGap => ("parity-gap", "Parity gap", Some(S::GroupConfusion)),
            Self::OddsGap => ("odds-gap", "Equalised-odds gap", Some(S::GroupConfusion)),
            Self::CorruptionError => ("corruption-error", "Corruption error", None),
            Self::CorruptionDrop => ("corruption-drop", "Corruption drop", None),
            Self::FailureRate => ("failure-rate", "Timed out or failed", Some(S::Failures)),
            Self::UnlabelledRate => ("unlabelled-rate", "Unlabelled", Some(S::Unlabelled)),
        }
    }

    fn meaning(self) -> (&'static str, &'static str, Better) {
        use Better::{Higher, Lower, NearZero};
        match self {
            Self::Accuracy => ("Σ c[k][k] / N", "0 to 1", Higher),
            Self::NoInformationRate => (
                "max_k Σ_a c[k][a] / N: the accuracy of always predicting the most frequent class",
                "0 to 1",
                Lower,
            ),
            Self::Precision => (
                "c[k][k] / Σ_t c[t][k]; without a class, the mean over classes",
                "0 to 1",
                Higher,
            ),
            Self::Recall => (
                "c[k][k] / Σ_a c[k][a]; without a class, the mean over classes, which is the balanced accuracy",
                "0 to 1",
                Higher,
            ),
            Self::F1 => (
                "2c[k][k] / (Σ_t c[t][k] + Σ_a c[k][a]); without a class, the mean over classes",
                "0 to 1",
                Higher,
            ),
            Self::Mcc => (
                "(N·Σ c[k][k] − Σ p_k·t_k) / √((N² − Σp_k²)(N² − Σt_k²))",
                "−1 to 1",
                Higher,
            ),
            Self::Ece => (
                "Σ_b √max(d_b² − Var d_b, 0) / N, d_b = correct_b − confidence_b",
                "0 to 1",
                Lower,
            ),
            Self::Brier => ("Σ Σ_k (p_k − y_k)² / n", "0 to 2", Lower),
            Self::LogLoss => ("Σ min(−ln p_truth, 6) / n", "0 to 6 nats", Lower),
            Self::Rmse => (
                "R·√(Σe²/n), e as a fraction of the target's range R",
                "0 to R",
                Lower,
            ),
            Self::FailureRate => ("fraction of views without a usable prediction", "0 to 1", Lower),
            Self::UnlabelledRate => ("fraction of records without a usable label", "0 to 1", Lower),
            Self::Mae => ("R·Σ|e|/n", "0 to R", Lower),
            Self::Bias => ("R·Σe/n", "−R to R", NearZero),
            Self::R2 => ("1 − (Σe²/n) / (Σy²/n − (Σy/n)²)", "up to 1", Higher),
            Self::Auroc => ("Σ_b pos_b·(Σ_{a<b} neg_a + ½·neg_b) / (P·N)", "0 to 1", Higher),
            Self::Psi | Self::InputPsi => ("Σ (p − r)·ln(p/r)", "0 to ∞", Lower),
            Self::Ks | Self::InputKs => ("max_j |Σ_{i≤j} (p_i − r_i)|", "0 to 1", Lower),
            Self::Js | Self::InputJs => ("½KL(p‖m) + ½KL(r‖m), m = (p + r)/2, in bits", "0 to 1", Lower),
            Self::ParityGap => ("max over groups g, h of |P(+ ∣ g) − P(+ ∣ h)|", "0 to 1", Lower),
            Self::OddsGap => (
                "max over labels t and groups g, h of |P(+ ∣ t, g) − P(+ ∣ t, h)|",
                "0 to 1",
                Lower,
            ),
            Self::CorruptionError => (
                "mean over corrupted slices of E(m, s) / E(first model, s)",
                "0 to ∞; the first model is 1",
                Lower,
            ),
            Self::CorruptionDrop => (
                "mean of E(m, s) over corrupted slices, minus E(m, clean)",
                "−1 to 1",
                Lower,
            ),
        }
    }
}

/// A statistic's entries, its part of the squared sensitivity, and what it needs, in words. `M` models, `S`
/// slices, `C` classes, `B` bins, `G` groups; `w` is the block's weight.
fn words(statistic: Statistic) -> (&'static str, &'static str, &'static str) {
    match statistic {
        Statistic::Confusion => ("M·C²", "M·(w·S)²", "classes"),
        Statistic::CalibrationBins => ("3·M·B", "M·S²·(w₁² + (64w₂)² + w₃²)", "classes as targets, bins"),
        Statistic::Brier | Statistic::LogLoss => ("M", "M·(4096w)²", "classes as targets"),
        Statistic::Regression => (
            "3·M + 2",
            "4096²·(M·(w₁² + w₂² + w₃²) + w₄² + w₅²)",
            "a target range",
        ),
        Statistic::ScoreHistogram => ("2·M·B", "M·(w·S)²", "classes, a positive class, bins"),
        Statistic::Wins => ("M·(M − 1)", "pairs·(2w)²; one pair for preferences", "two models"),
        Statistic::GroupConfusion => ("4·M·G", "M·(w·S)²", "classes, a positive class, groups"),
        Statistic::Drift => (
            "M·C, or M·B for regressions",
            "M·(w·S)²",
            "classes, or a target range and bins",
        ),
        Statistic::InputDrift => ("10·M", "M·(w·S)²", "running the models"),
        Statistic::Unlabelled => ("1", "(4096w)²", "task version 9; added by a data contract"),
        Statistic::Failures => (
            "M",
            "M·(4096w)²",
            "task version 6; added automatically where a task has it anyway",
        ),
    }
}

/// A statistic's cost in one layout.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cost {
    pub statistic: Statistic,
    /// Entries of the vector.
    pub entries: usize,
    /// Bits that a report proves, values with their slack.
    pub bits: u64,
    /// Its part of the squared sensitivity.
    pub l2_squared: u64,
    /// By how much all noise grows because of it: √(Δ² with it / Δ² without it).
    pub noise_factor: f64,
}

/// What every statistic beyond scores costs in a layout, in the order of the statistics.
pub fn costs(schema: &Schema) -> Vec<Cost> {
    let all = schema.l2_sensitivity_squared();
    let cap = u64::from(schema.cap());
    let cost = |statistic: Statistic| {
        let blocks = schema.blocks().iter();
        let blocks = blocks.filter(|block| block.family.statistic() == Some(statistic));
        let mut cost = Cost {
            statistic,
            entries: 0,
            bits: 0,
            l2_squared: 0,
            noise_factor: 1.0,
        };
        for block in blocks {
            let bound = u64::from(block.per_record_max) * cap;
            cost.entries += block.entries();
            cost.bits += 2 * block.entries() as u64 * (u64::from(bound.max(1).ilog2()) + 1);
            cost.l2_squared += block.l2_squared();
        }
        cost.noise_factor = growth(all, cost.l2_squared);
        cost
    };
    let collected = schema.params().statistics.extra.collected;
    collected.iter().map(cost).collect()
}

/// √(all / (all − part)).
pub fn growth(all: u64, part: u64) -> f64 {
    libm::sqrt(all as f64 / (all.saturating_sub(part).max(1)) as f64)
}

/// The layout that the guide's examples are of: 3 models, 5 slices, 400 records, 10 classes (or 2),
/// 10 bins, 3 groups, with one statistic and paired squares.
fn example(statistic: Statistic) -> Result<Schema, SchemaError> {
    Schema::new(&SchemaParams {
        models: 3,
        slices: 5,
        cap: 400,
        statistics: Statistics {
            paired: true,
            calibration: false,
            extra: Extra {
                score: if statistic == Statistic::Regression {
                    ScoreKind::Closeness
                } else {
                    ScoreKind::Correct
                },
                collected: std::iter::once(statistic).collect(),
                classes: if statistic == Statistic::Regression { 0 } else { 10 },
                bins: 10,
                groups: 3,
                ..Extra::PLAIN
            },
        },
    })
}

/// The guide to metrics.
///
/// # Errors
/// The example layouts are valid; an error means that they no longer are.
pub fn markdown() -> Result<String, SchemaError> {
    let mut text = String::from(INTRODUCTION);
    for metric in crate::registry::ALL {
        let better = if metric.sign() > 0.0 { "higher" } else { "lower" };
        let _ = writeln!(text, "| `{}` | {} | {better} |", metric.name, metric.description);
    }
    text.push_str(SCORES);
    statistics_table(&mut text)?;
    text.push_str(METRICS);
    for metric in Metric::ALL {
        let words = metric.describe();
        let statistic = words.statistic.map_or("scores only", Statistic::name);
        let better = match words.better {
            Better::Higher => "higher",
            Better::Lower => "lower",
            Better::NearZero => "near zero",
        };
        // Bars would end the cell of a table.
        let formula = words.formula.replace('|', "∣");
        let _ = writeln!(
            text,
            "| {} (`{}`) | `{statistic}` | {formula} | {} | {better} |",
            words.label, words.name, words.range
        );
    }
    text.push_str(INTERVALS);
    Ok(text)
}

fn statistics_table(text: &mut String) -> Result<(), SchemaError> {
    for statistic in Statistic::ALL {
        let schema = example(statistic)?;
        let found = costs(&schema);
        let Some(cost) = found.first() else { continue };
        let (entries, sensitivity, needs) = words(statistic);
        let _ = writeln!(
            text,
            "| `{}` | {needs} | {entries} | {sensitivity} | {} entries, {} bits, {:.0}% of Δ², noise ×{:.3} |",
            statistic.name(),
            cost.entries,
            cost.bits,
            100.0 * cost.l2_squared as f64 / schema.l2_sensitivity_squared() as f64,
            cost.noise_factor,
        );
    }
    let bound = |table: ExtraTable| {
        let schema = example(table.statistic())?;
        Ok::<_, SchemaError>(
            schema
                .block(Family::ExtraTable(table))
                .map_or(0, |block| block.per_record_max),
        )
    };
    let _ = writeln!(
        text,
        "\nSums are quantised in steps of 1/{SUM_STEPS}; a record adds at most {} to a sum and, with 5 slices, at most {} to a \
         table.",
        bound(ExtraTable::Brier)?,
        bound(ExtraTable::Confusion)?,
    );
    Ok(())
}

const INTRODUCTION: &str = "# Metrics

This page lists what Fieldmark can measure, what each statistic costs, and how each metric is computed. It \
is generated from `fl/src/metrics/guide.rs`; a test fails if the two differ.

## Ranking metrics

`--metric NAME`, or `metric` in a challenge or campaign file, ranks models by any of these. `evaluate`, `compress`, \
`feedback show`, leaderboards and campaigns share one definition of each. The values equal scikit-learn's.

| name | definition | better |
| --- | --- | --- |
";

const SCORES: &str = "
- With a positive class, precision, recall, specificity and F1 are that class's. Without one, they are macro \
averages. 0 / 0 counts as 0.
- AUROC and average precision need a positive class and scores. Log-loss, Brier score and calibration error need \
probabilities.
- Multi-label models with up to 256 labels have accuracy, precision, recall, specificity and F1.
- No kind of model supplies the terms of `ratio` yet.

| metric | local 95% confidence interval | sums in a private task |
| --- | --- | --- |
| of one class, or of two classes | Wilson's, with the delta method's variance | one table of four counts |
| of more classes or labels | from the jackknife over up to 1,024 groups of records | two tables, or one for each label |
| AUROC | DeLong's | one table: both classes by bin of the score |
| average precision | Wilson's, with the delta method's variance | the same |
| of means | from the jackknife | one table for each mean, with each value split between neighbouring knots |
| calibration error | triangle inequality, which is conservative | one table of gaps by bin |

Local comparisons are paired, except for the calibration error. Rows of one record are not treated as independent. \
A private task does not measure how models or slices are correlated in these metrics, so its comparisons assume the \
worst case and are marked conservative. It clips targets and predictions to its range. Its ranking metric gets up to \
80% of the squared sensitivity. [Coverage](../coverage.md#ranking-metrics) has the measured coverage and widths.

**Binning error.** A private task knows only the bin of each score. It computes the lowest and the highest value \
that any order within the bins allows, reports their midpoint, and widens both intervals by half their distance. \
Poor bin edges therefore give a wide interval, not a wrong one. There are 32 bins by default. Their edges are at \
each model's quantiles on public records or in an earlier window, and otherwise evenly spaced in log-odds.

## Scores

Every view of a record gets a score between 0 and 1. A slice's score is the mean over records, and the field \
score is the mean over slices. These values of a challenge's `metric` rank by a score:

| metric | score of a view |
| --- | --- |
| `accuracy` | 1 if the prediction is correct, otherwise 0 |
| `brier-score` | 1 − ½·Σ_k (p_k − y_k)² |
| `closeness` | 1 − min(∣e∣/R, 1), where R is the target's declared range |
| `win-rate` | fraction of the other models that gave the true label a lower probability, or had a larger error; a tie counts half |
| `preference` | 1 for the model a person preferred, ½ each for a tie, ½ if the model was not compared |
| the scorer of a `task` file | as in `evaluate`; fractional scores are rounded to three decimals |
| `supplied` | the contributor's own score, as a fraction of `score_range` and rounded to three decimals |

If the task sets `missing_views`, records may lack views in some slices. Each slice then has its own record \
count, which is the denominator of its score. Paired squares and mean confidences need every view, so they are \
omitted.

## Statistics beyond scores

A task collects the statistics listed under `statistics` in its specification. Each one increases the squared \
sensitivity Δ², and therefore the noise on all results. `fieldmark challenge plan` shows the increase before \
anything is signed.

In the table, `M` is the number of models, `S` of slices, `C` of classes, `B` of bins and `G` of groups; `w` \
is the weight of the statistic's entries. A table that counts each view of a record once adds (w·S)² per model \
regardless of its size, because in the worst case all views fall into one cell. With `by_slice = true`, each \
slice has its own tables: `S` times as many entries, and M·S·w² instead of M·(w·S)². The example column \
assumes 3 models, 5 slices, 400 records per report, 10 classes, 10 bins and 3 groups, with paired squares.

| statistic | requires | entries | contribution to Δ² | example |
| --- | --- | --- | --- | --- |
";

const METRICS: &str = "
## Metrics from statistics

A leaderboard shows these beside its ranking. Unlike the ranking metrics, `brier` is not halved for two classes, and \
`log-loss` is clipped at 6.

`c[t][a]` is the number of views with label t and prediction a, and `N` is the total. `e` is the error as a \
fraction of the range R. `p` is the distribution of predictions, or of inputs over ten outlyingness bins, and \
`r` is the reference distribution that the release declares. `E` is one minus the score, and `+` is a positive \
prediction.

| metric | from | formula | range | better |
| --- | --- | --- | --- | --- |
";

const INTERVALS: &str = "
The outlyingness of an input is the mean of ∣2F − 1∣ over its features. F is the fraction of the author's \
records below the feature's value, according to the release's reference file (`fieldmark reference`): all \
records in lower bins, plus half of those in the same bin. Outlyingness is 0 at the centre of the author's \
data and near 1 when every feature is at an extreme. One minus outlyingness is the integrated depth of Cuevas \
and Fraiman (2009). Each outlyingness bin contains about the same number of the author's records.

The `wins` statistic has no metric in this table: it is the input to the Bradley–Terry strengths.

## Intervals

Each value has two 95% confidence intervals. One covers only the noise, and estimates the noise-free value on \
these records. The other covers both sampling error and noise, and estimates the population value.

| value | method |
| --- | --- |
| ratio of a sum to the record count | Fieller's interval |
| smooth function of a table | delta method |
| calibration error, drift | triangle inequality, with the distance caused by errors alone |
| gap between groups | simultaneous intervals over all pairs |

A value is marked conservative if its interval assumes the worst case for a quantity that was not measured: \
that all views of a record agree, or that a bounded variable has the largest variance its mean allows. A value \
is not shown if its denominator is within a few standard deviations of its noise.

A cell is shown only if the lower confidence bound of its record count is at least 20, regardless of its \
score. Hidden cells are marked (`hidden` in JSON), never count as a worst slice or a regression, and also hide \
the metrics of their slice. If the total record count is below this threshold, field scores and strengths are \
hidden and every rank is possible.

With replicate groups, the leaderboard recomputes each field score and rank set leaving out one group at a \
time. This shows whether a subset of the contributors determines the result. It is not another confidence \
interval, and rank sets are often wider because they use fewer records.

Log-loss is clipped at 6 nats and errors are clipped to the declared range, because sensitivity must be \
finite. Histograms lose all detail within a bin.
";
