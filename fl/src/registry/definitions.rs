//! The metrics. Their values equal scikit-learn's with its default arguments.

use super::counts::{ClassCounts, macro_average, matthews};
use super::curve::{PRECISION_RECALL, ROC};
use super::{Better, Definition, Formula, Kind, Needs, Term, structured};

/// Every metric, in the order of display.
pub static ALL: &[&Definition] = &[
    &ACCURACY,
    &BALANCED_ACCURACY,
    &PRECISION,
    &RECALL,
    &SPECIFICITY,
    &NPV,
    &F1,
    &F1_MACRO,
    &F1_MICRO,
    &MCC,
    &AUROC,
    &AVERAGE_PRECISION,
    &LOG_LOSS,
    &BRIER,
    &ECE,
    &MAE,
    &RMSE,
    &R2,
    &structured::NDCG,
    &structured::MRR,
    &structured::RECALL_AT[0],
    &structured::RECALL_AT[1],
    &structured::RECALL_AT[2],
    &structured::RECALL_AT[3],
    &structured::RECALL_AT[4],
    &structured::RECALL_AT[5],
    &structured::ENTITY_F1,
    &structured::ENTITY_PRECISION,
    &structured::ENTITY_RECALL,
    &structured::WER,
    &structured::CER,
    &structured::BOX_F1,
    &structured::BOX_PRECISION,
    &structured::BOX_RECALL,
];

/// −ln 2⁻²³: scikit-learn clips single-precision probabilities there.
const LOG_LOSS_MAX: f64 = 23.0 * core::f64::consts::LN_2;

const SQUARED_ERROR: Term = Term::Mean {
    of: |seen| seen.error().map(|error| error * error),
    bound: |width| width * width,
};

/// A metric of predicted classes or labels, from 0 to 1, where higher is better.
pub(super) const fn rate(
    name: &'static str,
    title: &'static str,
    description: &'static str,
    formula: Formula,
) -> Definition {
    Definition {
        name,
        aliases: &[],
        title,
        description,
        better: Better::Higher,
        range: (0.0, 1.0),
        kinds: &[Kind::Class, Kind::Labels],
        needs: Needs::Prediction,
        formula,
    }
}

/// A metric of predicted numbers, from 0 up, where lower is better.
pub(super) const fn loss(
    name: &'static str,
    title: &'static str,
    description: &'static str,
    formula: Formula,
) -> Definition {
    Definition {
        better: Better::Lower,
        range: (0.0, f64::INFINITY),
        kinds: &[Kind::Value],
        ..rate(name, title, description, formula)
    }
}

pub(super) fn first(means: &[f64]) -> Option<f64> {
    means.first().copied()
}

pub(super) fn quotient(means: &[f64]) -> Option<f64> {
    Some(means.first()? / means.get(1).filter(|mean| **mean > 0.0)?)
}

/// The default for classifiers. A set of labels must match exactly.
pub static ACCURACY: Definition = rate(
    "accuracy",
    "accuracy",
    "fraction of correct predictions",
    Formula::Means(
        &[Term::Mean {
            of: |seen| seen.is_correct().map(f64::from),
            bound: |_| 1.0,
        }],
        first,
    ),
);

/// The mean of any per-record score from 0 to 1, observed with [`super::Observation::of_score`]. It is not in [`ALL`].
pub static MEAN_SCORE: Definition = Definition {
    kinds: &[Kind::Value],
    ..rate(
        "mean-score",
        "mean score",
        "mean of the per-record scores",
        Formula::Means(
            &[Term::Mean {
                of: |seen| seen.error(),
                bound: |_| 1.0,
            }],
            first,
        ),
    )
};

/// Accuracy with equal weight for each class.
pub static BALANCED_ACCURACY: Definition = Definition {
    kinds: &[Kind::Class],
    ..rate(
        "balanced-accuracy",
        "balanced accuracy",
        "mean recall of the classes that occur",
        Formula::AllClasses(|classes| {
            macro_average(
                classes.iter().filter(|class| class.may_occur()),
                ClassCounts::recall,
            )
        }),
    )
};

/// The positive predictive value.
pub static PRECISION: Definition = Definition {
    aliases: &["ppv"],
    ..rate(
        "precision",
        "precision",
        "TP / (TP + FP)",
        Formula::OneClass(|class| class.divide(class.tp, class.tp + class.fp)),
    )
};

/// The true positive rate.
pub static RECALL: Definition = Definition {
    aliases: &["sensitivity"],
    ..rate(
        "recall",
        "recall",
        "TP / (TP + FN)",
        Formula::OneClass(ClassCounts::recall),
    )
};

/// The true negative rate.
pub static SPECIFICITY: Definition = rate(
    "specificity",
    "specificity",
    "TN / (TN + FP)",
    Formula::OneClass(|class| class.divide(class.tn, class.tn + class.fp)),
);

/// The precision of negative predictions.
pub static NPV: Definition = rate(
    "npv",
    "negative predictive value",
    "TN / (TN + FN)",
    Formula::OneClass(|class| class.divide(class.tn, class.tn + class.fn_)),
);

/// The harmonic mean of precision and recall.
pub static F1: Definition = rate(
    "f1",
    "F1",
    "2·TP / (2·TP + FP + FN)",
    Formula::OneClass(ClassCounts::f1),
);

/// The macro average, even if there is a positive class.
pub static F1_MACRO: Definition = Definition {
    aliases: &["macro-f1"],
    ..rate(
        "f1-macro",
        "macro F1",
        "mean F1 of all classes or labels",
        Formula::AllClasses(|classes| macro_average(classes, ClassCounts::f1)),
    )
};

/// For one class per record, it equals the accuracy.
pub static F1_MICRO: Definition = Definition {
    aliases: &["micro-f1"],
    ..rate(
        "f1-micro",
        "micro F1",
        "F1 of the counts summed over all classes or labels",
        Formula::AllClasses(|classes| ClassCounts::sum(classes).f1()),
    )
};

/// The correlation between predictions and labels; 0 if either is constant.
pub static MCC: Definition = Definition {
    aliases: &["matthews-corrcoef"],
    range: (-1.0, 1.0),
    kinds: &[Kind::Class],
    ..rate(
        "mcc",
        "MCC",
        "Matthews correlation coefficient",
        Formula::AllClasses(matthews),
    )
};

/// The area under the ROC curve.
pub static AUROC: Definition = Definition {
    aliases: &["auc", "roc-auc"],
    kinds: &[Kind::Class],
    needs: Needs::Scores,
    ..rate(
        "auroc",
        "AUROC",
        "probability that a positive record scores above a negative one; a tie counts half",
        Formula::Curve(&ROC),
    )
};

/// The area under the precision-recall curve, without interpolation.
pub static AVERAGE_PRECISION: Definition = Definition {
    aliases: &["ap", "auprc", "pr-auc"],
    kinds: &[Kind::Class],
    needs: Needs::Scores,
    ..rate(
        "average-precision",
        "average precision",
        "mean precision at the scores of the positive records",
        Formula::Curve(&PRECISION_RECALL),
    )
};

/// The cross-entropy in nats.
pub static LOG_LOSS: Definition = Definition {
    aliases: &["logloss", "cross-entropy"],
    range: (0.0, LOG_LOSS_MAX),
    kinds: &[Kind::Class],
    needs: Needs::Probabilities,
    ..loss(
        "log-loss",
        "log-loss",
        "mean of −ln p of the true class, where p is at least 2⁻²³",
        Formula::Means(
            &[Term::Mean {
                of: |seen| Some((-libm::log(seen.class()?.likelihood)).min(LOG_LOSS_MAX)),
                bound: |_| LOG_LOSS_MAX,
            }],
            first,
        ),
    )
};

/// The mean squared error of the probabilities.
pub static BRIER: Definition = Definition {
    range: (0.0, 2.0),
    kinds: &[Kind::Class],
    needs: Needs::Probabilities,
    ..loss(
        "brier",
        "Brier score",
        "mean of Σ (p − y)² over classes; half of that for two classes",
        Formula::Means(
            &[Term::Mean {
                of: |seen| Some(seen.class()?.brier),
                bound: |_| 2.0,
            }],
            first,
        ),
    )
};

/// The expected calibration error of the top class.
pub static ECE: Definition = Definition {
    aliases: &["calibration-error"],
    range: (0.0, 1.0),
    kinds: &[Kind::Class],
    needs: Needs::Probabilities,
    ..loss(
        "ece",
        "calibration error",
        "mean gap between the top class's probability and its accuracy, in ten equal bins",
        Formula::Calibration,
    )
};

/// The mean absolute error, in the target's unit.
pub static MAE: Definition = Definition {
    aliases: &["mean-absolute-error"],
    ..loss(
        "mae",
        "MAE",
        "mean absolute error",
        Formula::Means(
            &[Term::Mean {
                of: |seen| seen.error().map(f64::abs),
                bound: |width| width,
            }],
            first,
        ),
    )
};

/// The root mean squared error, in the target's unit.
pub static RMSE: Definition = Definition {
    aliases: &["root-mean-squared-error"],
    ..loss(
        "rmse",
        "RMSE",
        "root mean squared error",
        // Noise can make the mean negative. With its sign, the root is still increasing.
        Formula::Means(&[SQUARED_ERROR], |means| {
            first(means).map(|mean| libm::sqrt(mean.abs()).copysign(mean))
        }),
    )
};

/// The coefficient of determination; undefined for a constant target.
pub static R2: Definition = Definition {
    range: (f64::NEG_INFINITY, 1.0),
    kinds: &[Kind::Value],
    ..rate(
        "r2",
        "R²",
        "1 − mean squared error / variance of the target",
        Formula::Means(&[SQUARED_ERROR, Term::TargetVariance], |means| {
            Some(1.0 - quotient(means)?)
        }),
    )
};
