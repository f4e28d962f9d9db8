//! The ways in which weights are made smaller.

use fieldmark_protocol::Runtime;

/// A way to compress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Method {
    /// Weights and activations of 8 bits, with ranges from calibration (`quantize_static`).
    Int8,
    /// Weights of 8 bits; the ranges of activations are found at each request (`quantize_dynamic`).
    Int8Dynamic,
    /// Weights of linear layers with 4 bits (`MatMulNBitsQuantizer`).
    Int4,
    /// Weights and activations of half precision; inputs and outputs stay as they are.
    Fp16,
    /// llama.cpp's `Q8_0`.
    Q8,
    /// llama.cpp's `Q6_K`.
    Q6,
    /// llama.cpp's `Q5_K_M`.
    Q5,
    /// llama.cpp's `Q4_K_M`.
    Q4,
    /// llama.cpp's `Q3_K_M`.
    Q3,
}

impl Method {
    /// Those for ONNX, and for TorchScript through it.
    const OF_ONNX: [Self; 4] = [Self::Int8, Self::Int8Dynamic, Self::Int4, Self::Fp16];
    const OF_GGUF: [Self; 5] = [Self::Q8, Self::Q6, Self::Q5, Self::Q4, Self::Q3];

    /// Those that models of a runtime can be compressed with.
    #[must_use]
    pub fn of(runtime: &Runtime) -> &'static [Self] {
        match runtime {
            Runtime::Onnx | Runtime::TorchScript => &Self::OF_ONNX,
            Runtime::Gguf => &Self::OF_GGUF,
            Runtime::Python | Runtime::Transformers | Runtime::Unknown(_) => &[],
        }
    }

    /// Every method.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::OF_ONNX.into_iter().chain(Self::OF_GGUF)
    }

    /// What it is called on the command line, and behind the `+` of a version.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Int8 => "int8",
            Self::Int8Dynamic => "int8-dynamic",
            Self::Int4 => "int4",
            Self::Fp16 => "fp16",
            Self::Q8 => "q8_0",
            Self::Q6 => "q6_k",
            Self::Q5 => "q5_k_m",
            Self::Q4 => "q4_k_m",
            Self::Q3 => "q3_k_m",
        }
    }

    /// Whether it reads records, whose ranges end up in the weights.
    #[must_use]
    pub const fn is_calibrated(self) -> bool {
        matches!(self, Self::Int8)
    }

    /// Whether it is tried when no method is named. Each language model takes long to score, so two stand for the rest.
    #[must_use]
    pub const fn is_usual(self) -> bool {
        !matches!(self, Self::Q6 | Self::Q5 | Self::Q3)
    }

    /// What `llama-quantize` calls it; nothing for those of ONNX.
    #[must_use]
    pub const fn gguf_type(self) -> Option<&'static str> {
        match self {
            Self::Int8 | Self::Int8Dynamic | Self::Int4 | Self::Fp16 => None,
            Self::Q8 => Some("Q8_0"),
            Self::Q6 => Some("Q6_K"),
            Self::Q5 => Some("Q5_K_M"),
            Self::Q4 => Some("Q4_K_M"),
            Self::Q3 => Some("Q3_K_M"),
        }
    }
}
