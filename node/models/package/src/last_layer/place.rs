//! Reads and overwrites the bytes of a linear layer in a file.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use fieldmark_fl::head::Linear;
use half::{bf16, f16};

use crate::PackageError;

/// How a file stores a number, in little-endian order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Precision {
    Single,
    Half,
    Brain,
}

impl Precision {
    /// By its name in safetensors.
    pub(super) fn named(datatype: &str) -> Option<Self> {
        match datatype {
            "F32" => Some(Self::Single),
            "F16" => Some(Self::Half),
            "BF16" => Some(Self::Brain),
            _ => None,
        }
    }

    pub(super) const fn bytes(self) -> usize {
        match self {
            Self::Single => 4,
            Self::Half | Self::Brain => 2,
        }
    }

    fn encode(self, value: f32) -> Vec<u8> {
        match self {
            Self::Single => value.to_le_bytes().into(),
            Self::Half => f16::from_f32(value.clamp(f16::MIN.into(), f16::MAX.into()))
                .to_le_bytes()
                .into(),
            Self::Brain => bf16::from_f32(value).to_le_bytes().into(),
        }
    }

    fn decode(self, bytes: &[u8]) -> f32 {
        match (self, bytes) {
            (Self::Half, &[low, high]) => f16::from_le_bytes([low, high]).into(),
            (Self::Brain, &[low, high]) => bf16::from_le_bytes([low, high]).into(),
            _ => bytes.try_into().map_or(f32::NAN, f32::from_le_bytes),
        }
    }
}

/// Where a file stores the layer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    pub(crate) weights: u64,
    pub(crate) bias: u64,
    pub(super) precision: Precision,
    /// Every file gets the values that this precision holds.
    rounding: Precision,
    /// Whether a row of the weights is an input, and not a class.
    is_transposed: bool,
    /// Whether it stores one logit s for two classes, whose logits are then ∓s/2.
    pub(super) has_one_logit: bool,
}

impl Place {
    pub(crate) const fn new(
        [weights, bias]: [u64; 2],
        precision: Precision,
        is_transposed: bool,
        has_one_logit: bool,
    ) -> Self {
        Self {
            weights,
            bias,
            precision,
            rounding: precision,
            is_transposed,
            has_one_logit,
        }
    }

    /// Rounds to the lowest of the precisions in which the layer is `stored`, so that all files get the same values.
    pub(super) fn round_for(&mut self, stored: &[Precision]) {
        let lowest = [Precision::Brain, Precision::Half]
            .into_iter()
            .find(|low| stored.contains(low));
        self.rounding = lowest.unwrap_or(Precision::Single);
    }

    /// The layer, which is stored with so many outputs and inputs; `None` unless it is finite.
    pub(super) fn read(
        self,
        path: &Path,
        [outputs, width]: [usize; 2],
    ) -> Result<Option<Linear>, PackageError> {
        let file = File::open(path).map_err(PackageError::io(path))?;
        let read = |start, count: usize| {
            let mut bytes = vec![0; count * self.precision.bytes()];
            file.read_exact_at(&mut bytes, start)
                .map_err(PackageError::io(path))?;
            let values = bytes
                .chunks_exact(self.precision.bytes())
                .map(|own| self.precision.decode(own));
            Ok::<_, PackageError>(self.of_classes(values))
        };
        let mut weights = read(self.weights, outputs * width)?;
        if self.is_transposed && !self.has_one_logit {
            weights = transposed(&weights, outputs);
        }
        Ok(Linear::new(weights, read(self.bias, outputs)?).ok())
    }

    /// The values that a file stores for a layer's weights or bias.
    fn stored(self, values: &[f32]) -> impl Iterator<Item = f32> + Clone {
        let (first, second) = values.split_at(if self.has_one_logit { values.len() / 2 } else { 0 });
        let pairs = second.iter().zip(first.iter().chain(std::iter::repeat(&0.0)));
        pairs.map(move |(own, other)| self.rounding.decode(&self.rounding.encode(own - other)))
    }

    /// The reverse.
    fn of_classes(self, stored: impl Iterator<Item = f32> + Clone) -> Vec<f32> {
        let factors: &[f32] = if self.has_one_logit { &[-0.5, 0.5] } else { &[1.0] };
        factors
            .iter()
            .flat_map(|factor| stored.clone().map(move |value| factor * value))
            .collect()
    }

    /// A layer as it is read after it has been written; `None` unless that is finite.
    #[must_use]
    pub fn rounded(self, layer: &Linear) -> Option<Linear> {
        let [weights, bias] =
            [layer.weights(), layer.bias()].map(|values| self.of_classes(self.stored(values)));
        Linear::new(weights, bias).ok()
    }

    /// Copies a file, and writes a layer of the same size into the copy.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn write(self, source: &Path, target: &Path, layer: &Linear) -> io::Result<()> {
        crate::place::copy(source, target)?;
        let file = OpenOptions::new().write(true).open(target)?;
        let bytes = |values: &[f32]| {
            Vec::from_iter(self.stored(values).flat_map(|value| self.precision.encode(value)))
        };
        let weights = match self.is_transposed && !self.has_one_logit {
            true => bytes(&transposed(layer.weights(), layer.dimension())),
            false => bytes(layer.weights()),
        };
        file.write_all_at(&weights, self.weights)?;
        file.write_all_at(&bytes(layer.bias()), self.bias)
    }
}

/// A matrix with so many columns, column by column.
fn transposed(matrix: &[f32], columns: usize) -> Vec<f32> {
    let column = |at: usize| matrix.iter().skip(at).step_by(columns).copied();
    (0..columns).flat_map(column).collect()
}
