//! The names of devices, as users write them and runners are told them.

use std::fmt;
use std::str::FromStr;

/// Most GPUs of one maker that are told apart.
const DEVICES_MAX: u32 = 64;

/// Where a release computes. GPUs of one maker are counted from 0 to 63, in the order of their PCI addresses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Device {
    #[default]
    Cpu,
    /// A GPU on which the release starts, else the processor. The supervisor chooses; no runner is told this.
    Auto,
    /// An NVIDIA GPU, among those that `CUDA_VISIBLE_DEVICES` leaves.
    Cuda(u32),
    Amd(u32),
    Intel(u32),
}

impl Device {
    /// Its number among the GPUs of its maker that a runner sees. An isolated one sees all of NVIDIA's, and of others only its own.
    #[must_use]
    pub const fn number_seen(self, is_isolated: bool) -> u32 {
        match self {
            Self::Cuda(number) => number,
            Self::Amd(number) | Self::Intel(number) if !is_isolated => number,
            _ => 0,
        }
    }

    /// Who made it; nobody for what is no GPU.
    #[must_use]
    pub const fn maker(self) -> Option<&'static str> {
        match self {
            Self::Cpu | Self::Auto => None,
            Self::Cuda(_) => Some("NVIDIA"),
            Self::Amd(_) => Some("AMD"),
            Self::Intel(_) => Some("Intel"),
        }
    }
}

impl fmt::Display for Device {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cpu => write!(f, "cpu"),
            Self::Auto => write!(f, "auto"),
            Self::Cuda(number) => write!(f, "cuda:{number}"),
            Self::Amd(number) => write!(f, "amd:{number}"),
            Self::Intel(number) => write!(f, "intel:{number}"),
        }
    }
}

/// A text names no device.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid device {0:?}; expected auto, cpu, cuda:N, amd:N or intel:N, with N from 0 to 63")]
pub struct NoDevice(String);

impl FromStr for Device {
    type Err = NoDevice;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (kind, number) = text.split_once(':').unwrap_or((text, "0"));
        let number = number.parse().ok().filter(|number| *number < DEVICES_MAX);
        match (kind, number) {
            _ if text == "cpu" => Ok(Self::Cpu),
            _ if text == "auto" => Ok(Self::Auto),
            ("cuda", Some(number)) => Ok(Self::Cuda(number)),
            ("amd", Some(number)) => Ok(Self::Amd(number)),
            ("intel", Some(number)) => Ok(Self::Intel(number)),
            _ => Err(NoDevice(text.to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_survives_the_round_trip_and_others_are_refused() {
        use Device::{Amd, Auto, Cpu, Cuda, Intel};
        for device in [Cpu, Auto, Cuda(0), Cuda(63), Amd(1), Intel(0)] {
            assert_eq!(device.to_string().parse(), Ok(device));
        }
        assert_eq!(["cuda", "amd"].map(str::parse), [Ok(Cuda(0)), Ok(Amd(0))]);
        for text in ["", "gpu", "cuda:", "cuda:-1", "amd:64", "cpu:0", "auto:0"] {
            assert!(text.parse::<Device>().is_err(), "{text}");
        }
    }
}
