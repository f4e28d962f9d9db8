//! The names of metrics and the costs of statistics. `docs/reference/metrics.md` has their formulas, and a test checks its tables.

use super::Metric;
use crate::schema::{Schema, Statistic};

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
        use Better::{Higher, Lower, NearZero};
        let (name, label, better) = match self {
            Self::Accuracy => ("accuracy", "Accuracy", Higher),
            Self::NoInformationRate => ("no-information-rate", "Majority-class baseline", Lower),
            Self::Precision => ("precision", "Precision", Higher),
            Self::Recall => ("recall", "Recall", Higher),
            Self::F1 => ("f1", "F1", Higher),
            Self::Mcc => ("mcc", "MCC", Higher),
            Self::Ece => ("ece", "Calibration error", Lower),
            Self::Brier => ("brier", "Brier score", Lower),
            Self::LogLoss => ("log-loss", "Log-loss", Lower),
            Self::Rmse => ("rmse", "RMSE", Lower),
            Self::Mae => ("mae", "MAE", Lower),
            Self::Bias => ("bias", "Mean error", NearZero),
            Self::R2 => ("r2", "R²", Higher),
            Self::Auroc => ("auroc", "AUROC", Higher),
            Self::Psi => ("psi", "Drift (PSI)", Lower),
            Self::Ks => ("ks", "Drift (KS)", Lower),
            Self::Js => ("js", "Drift (JS)", Lower),
            Self::InputPsi => ("input-psi", "Input drift (PSI)", Lower),
            Self::InputKs => ("input-ks", "Input drift (KS)", Lower),
            Self::InputJs => ("input-js", "Input drift (JS)", Lower),
            Self::ParityGap => ("parity-gap", "Parity gap", Lower),
            Self::OddsGap => ("odds-gap", "Equalised-odds gap", Lower),
            Self::CorruptionError => ("corruption-error", "Corruption error", Lower),
            Self::CorruptionDrop => ("corruption-drop", "Corruption drop", Lower),
            Self::FailureRate => ("failure-rate", "Timed out or failed", Lower),
            Self::UnlabelledRate => ("unlabelled-rate", "Unlabelled", Lower),
        };
        Description { name, label, better }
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
