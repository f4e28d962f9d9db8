//! Which GPUs a machine has, what they are called, and how much memory they and the processor have.
//!
//! Everything is read from `/dev`, `/sys` and `/proc`, but for the memory of NVIDIA's GPUs, which only `nvidia-smi` tells. No
//! device is opened and no driver's library loaded, so supervisor, runners and command line all use this crate. Whether a
//! runtime reaches a GPU is found out by its runner.

mod device;
mod machine;
mod nvidia;
mod pci;

pub use device::{Device, NoDevice};
pub use machine::{Gpu, Machine, Memory};
pub use pci::{Card, cards};

/// The node through which WSL2 reaches the GPUs of Windows.
pub const WSL_NODE: &str = "/dev/dxg";
