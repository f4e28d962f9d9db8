//! How the tables of conditions count a record's loss.

use super::{ConditionFamily, Conditions};
use crate::task::{TaskError, range};
use crate::wire;

/// How a record's loss is encoded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LossEncoding {
    /// As in tasks of version 11, whose kinds of families and limits then apply.
    #[default]
    Released,
    /// 1 − score, without a direction.
    Plain,
    /// An error is a missed positive or a false alarm. The first family has two classes, and `positive` is one of its levels.
    Binary { positive: u8 },
    /// A prediction is too high or too low. The loss is its absolute error over the scale, at most 1. The scale is in millionths of
    /// the target range.
    Residual { scale_micro: u32 },
}

impl LossEncoding {
    pub(super) fn from_wire(wire: &wire::ConditionOptions) -> Result<Self, TaskError> {
        match (wire.loss.as_str(), u8::try_from(wire.positive)) {
            ("plain", _) => Ok(Self::Plain),
            ("binary", Ok(positive)) => Ok(Self::Binary { positive }),
            ("residual", _) => Ok(Self::Residual {
                scale_micro: wire.scale_micro,
            }),
            _ => Err(TaskError::Conditions(
                "the loss is of an unknown kind; update fieldmark",
            )),
        }
    }
}

impl Conditions {
    /// The negative and the positive class, if errors are counted as missed positives and false alarms.
    #[must_use]
    pub fn binary_classes(&self) -> Option<[&str; 2]> {
        let ConditionFamily::Classes(classes) = self.families.first()? else {
            return None;
        };
        match (self.loss, classes.as_slice()) {
            (LossEncoding::Binary { positive: 1 }, [negative, positive])
            | (LossEncoding::Binary { positive: 0 }, [positive, negative]) => {
                Some([negative.as_str(), positive.as_str()])
            }
            _ => None,
        }
    }

    /// Makes this class the positive one, if it is one of the [`Self::binary_classes`].
    pub fn set_positive(&mut self, class: &str) {
        if self
            .binary_classes()
            .is_some_and(|[negative, _]| negative == class)
            && let LossEncoding::Binary { positive } = &mut self.loss
        {
            *positive ^= 1;
        }
    }

    pub(super) fn check_loss(&self) -> Result<(), TaskError> {
        match self.loss {
            LossEncoding::Binary { .. } if self.binary_classes().is_none() => Err(TaskError::Conditions(
                "a binary loss needs a first family of two classes, one of which is positive",
            )),
            LossEncoding::Residual { scale_micro } => range(
                "the scale of the loss (in millionths)",
                1,
                1_000_000,
                scale_micro.into(),
            ),
            _ => Ok(()),
        }
    }

    /// `None` for conditions of version 11.
    pub(in crate::task) fn options_to_wire(&self) -> Option<wire::ConditionOptions> {
        let mut wire = wire::ConditionOptions {
            untested: self.untested.clone(),
            untested_count: self.untested_count,
            outputs: self.tests_outputs,
            entity_types: self.entity_types.clone(),
            ..wire::ConditionOptions::default()
        };
        let kind = match self.loss {
            LossEncoding::Released => return None,
            LossEncoding::Plain => "plain",
            LossEncoding::Binary { positive } => {
                wire.positive = positive.into();
                "binary"
            }
            LossEncoding::Residual { scale_micro } => {
                wire.scale_micro = scale_micro;
                "residual"
            }
        };
        kind.clone_into(&mut wire.loss);
        Some(wire)
    }
}
