//! Tensors: the one type that everything in this process hands to a model and gets back, and the forms in which the
//! Open Inference Protocol (version 2) sends them, JSON and binary. No socket, no clock; the only file is the memory
//! that a model shares with its runners ([`Arena`]).
//!
//! Everything that comes in is hostile until it was counted here: products of sizes are checked for overflow,
//! the number of elements must be what the shape says, and every list is bounded. What a model declares is
//! compared elsewhere; this crate knows one tensor at a time, and one request.
//!
//! Numbers without a JSON form: outputs that are NaN or infinite are written as `null`; inputs are finite
//! numbers in JSON, or `null` for a missing value of a table, and take any bits in binary.
//!
//! ```
//! use fieldmark_tensors::Tensor;
//!
//! let tensor = Tensor::fp32("x", [1, 2], &[0.5, 2.0]);
//! tensor.check()?;
//! assert_eq!(tensor.numbers(), [0.5, 2.0]);
//!
//! let body = br#"{"inputs": [{"name": "x", "datatype": "FP32", "shape": [1, 2], "data": [[0.5, 2]]}]}"#;
//! let request = fieldmark_tensors::json::parse_request(body)?;
//! assert_eq!(request.inputs[0].shape, [1, 2]);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod arena;
pub mod binary;
mod datatype;
pub mod json;
mod numbers;
pub mod packed;
mod parameters;
mod rows;
mod shape;
pub mod size_class;
mod tensor;
pub mod values;
mod zeros;

pub use arena::{Arena, OutsideRegion, Region};
pub use datatype::Datatype;
pub use fieldmark_protocol::release::TensorSpec;
pub use numbers::numbers;
pub use parameters::{Parameter, Parameters};
pub use rows::concatenate;
pub use shape::{RANK_MAX, ShapeError, byte_count, element_count, fits};
pub use tensor::{Elements, SHARED_BYTES_MIN, Tensor, TensorError};
pub use zeros::zeros;

/// The name of an optional input that no manifest declares: BYTES `[1]`, with a JSON object of options for the whole request.
pub const PARAMETERS: &str = "parameters";
