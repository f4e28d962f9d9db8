//! What `llama-server` needs to compute on a GPU, and how it is kept from looking for one otherwise.
//!
//! Which backends a build has, and which libraries they open, only the program knows. So it lists its devices once, before the
//! layers and without any file of a release, while the loader tells what it opens. Behind the layers the server is told one device
//! by name, and ends if that is not there. It puts as many layers of the model on it as fit, and keeps the rest on the processor.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use fieldmark_sandbox::isolation::ROCM_NODE;
use fieldmark_sandbox::{Device, Failure, FailureCode, Options, Reach, gpu_reach};

/// Where Vulkan's loader finds drivers, and where those of Mesa and NVIDIA find their settings. No layers: they are for windows.
const VULKAN: [&str; 8] = [
    "/etc/vulkan/icd.d",
    "/usr/local/share/vulkan/icd.d",
    "/usr/share/vulkan/icd.d",
    "/usr/share/drirc.d",
    "/usr/share/glvnd",
    "/etc/glvnd",
    "/usr/share/egl",
    "/usr/share/nvidia",
];
/// Memory of the GPU that the server leaves free by itself, in MiB.
const MARGIN_MIB: u64 = 1024;

/// What the server is given for its device.
#[derive(Debug, Default)]
pub(crate) struct Use {
    pub(crate) reach: Reach,
    /// The libraries that it opens for it.
    pub(crate) libraries: Vec<PathBuf>,
    pub(crate) arguments: Vec<String>,
}

/// A line of the server's list: `Vulkan0: AMD Radeon RX 7900 XTX (RADV NAVI31) (24560 MiB, 24000 MiB free)`.
#[derive(Debug, PartialEq, Eq)]
struct Listed<'a> {
    backend: &'a str,
    number: u32,
    description: &'a str,
    free_mib: u64,
}

/// What `program` needs for the device of `options`.
pub(crate) fn reach(options: &Options, program: &Path) -> Result<Use, Failure> {
    let (device, mut reach) = (options.device, gpu_reach(options)?);
    if device == Device::Cpu {
        reach
            .variables
            .push(("LLAMA_ARG_DEVICE".to_owned(), "none".to_owned()));
        return Ok(Use {
            reach,
            ..Use::default()
        });
    }
    let broken =
        |cause: String| Failure::new(FailureCode::Device, format!("{device} is unavailable: {cause}"));
    let (list, loaded) = list(program, &reach.variables).map_err(broken)?;
    let listed: Vec<Listed<'_>> = list.lines().filter_map(Listed::parse).collect();
    let chosen = choose(device, &listed).ok_or_else(|| broken(unlisted(device, program)))?;
    // The folders that it needs are among those of its libraries.
    reach.variables.retain(|(name, _)| name != "LD_LIBRARY_PATH");
    if chosen.backend == "Vulkan" {
        reach
            .files
            .extend(VULKAN.iter().map(PathBuf::from).filter(|path| path.exists()));
        reach.devices.retain(|node| node != Path::new(ROCM_NODE));
        reach.variables.clear();
    }
    let name = name_inside(device, chosen, options.isolation.has_landlock());
    let mut arguments = vec!["--device".to_owned(), name];
    if let Some(bytes) = options.gpu_memory_bytes_max {
        let left = chosen.free_mib.saturating_sub(bytes >> 20).max(MARGIN_MIB);
        arguments.extend(["--fit-target".to_owned(), left.to_string()]);
    }
    Ok(Use {
        reach,
        libraries: libraries(&loaded),
        arguments,
    })
}

/// The server's list of devices, and the loader's words.
fn list(program: &Path, variables: &[(String, String)]) -> Result<(String, String), String> {
    let mut asked = Command::new(program);
    asked
        .arg("--list-devices")
        .stdin(Stdio::null())
        .env("LD_DEBUG", "files");
    // ROCm would read it too.
    asked.env_remove("CUDA_VISIBLE_DEVICES");
    asked.envs(
        variables
            .iter()
            .filter(|(name, _)| name.starts_with("CUDA_"))
            .cloned(),
    );
    let said = asked
        .output()
        .map_err(|cause| format!("cannot execute {}: {cause}", program.display()))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ok((text(&said.stdout), text(&said.stderr)))
}

impl<'a> Listed<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (name, rest) = line.trim().split_once(": ")?;
        let (description, memory) = rest.rsplit_once(" (")?;
        let backend = name.trim_end_matches(|c: char| c.is_ascii_digit());
        Some(Self {
            backend,
            number: name.strip_prefix(backend)?.parse().ok()?,
            description,
            free_mib: memory
                .strip_suffix(" MiB free)")?
                .rsplit(' ')
                .next()?
                .parse()
                .ok()?,
        })
    }

    /// Whether it is a GPU of the maker of `device`, reached through `backend`.
    fn is(&self, backend: &str, device: Device) -> bool {
        let signs: &[&str] = match device {
            _ if backend != "Vulkan" => &[""],
            Device::Amd(_) => &["AMD", "Radeon", "RADV"],
            Device::Intel(_) => &["Intel"],
            _ => &["NVIDIA", "GeForce", "Quadro", "Tesla"],
        };
        self.backend == backend && signs.iter().any(|sign| self.description.contains(sign))
    }
}

/// The line of `device`, through its maker's own backend where the build has that.
fn choose<'l, 'a>(device: Device, listed: &'l [Listed<'a>]) -> Option<&'l Listed<'a>> {
    let backends: &[&str] = match device {
        Device::Cuda(_) => &["CUDA", "Vulkan"],
        Device::Amd(_) => &["ROCm", "Vulkan"],
        _ => &["Vulkan"],
    };
    let number = usize::try_from(device.number_seen(false)).ok()?;
    backends.iter().find_map(|backend| {
        let mut of_maker = listed.iter().filter(|line| line.is(backend, device));
        of_maker.nth(number)
    })
}

/// What the server calls the device behind the layers, where it sees fewer.
fn name_inside(device: Device, chosen: &Listed<'_>, is_isolated: bool) -> String {
    let number = if is_isolated {
        device.number_seen(true)
    } else {
        chosen.number
    };
    format!("{}{number}", chosen.backend)
}

fn unlisted(device: Device, program: &Path) -> String {
    let builds = match device {
        Device::Cuda(_) => "for CUDA, such as conda-forge's, or for Vulkan",
        Device::Amd(_) => "for ROCm, or for Vulkan with Mesa's drivers (mesa-vulkan-drivers)",
        _ => "for Vulkan with Mesa's drivers (mesa-vulkan-drivers)",
    };
    format!(
        "{} does not list it among its devices; install a llama.cpp build {builds} (see docs/reference/gpus.md)",
        program.display()
    )
}

/// What the loader has started, each also without links, which may lead out of a folder that is granted.
fn libraries(loaded: &str) -> Vec<PathBuf> {
    let named = loaded
        .lines()
        .filter_map(|line| Some(PathBuf::from(line.split_once("calling init: ")?.1)));
    let both = |path: PathBuf| [path.canonicalize().ok(), Some(path)];
    named
        .filter(|path| path.is_absolute())
        .flat_map(both)
        .flatten()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const VULKAN_BUILD: &str = "Available devices:
  Vulkan0: Intel(R) Graphics (RPL-P) (23800 MiB, 21000 MiB free)
  Vulkan1: NVIDIA GeForce RTX 4070 (12528 MiB, 12075 MiB free)
  Vulkan2: AMD Radeon RX 6600 (RADV NAVI23) (8176 MiB, 8000 MiB free)
  Vulkan3: AMD Radeon RX 7900 XTX (RADV NAVI31) (24560 MiB, 24000 MiB free)
  BLAS: MKL (0 MiB, 0 MiB free)
";

    /// Its name without and with isolation, and its free memory.
    fn named(device: Device, list: &str) -> Option<String> {
        let listed: Vec<_> = list.lines().filter_map(Listed::parse).collect();
        let chosen = choose(device, &listed)?;
        let [outside, inside] = [false, true].map(|is_isolated| name_inside(device, chosen, is_isolated));
        Some(format!("{outside} {inside} {}", chosen.free_mib))
    }

    #[test]
    fn a_device_is_found_among_those_of_its_maker() {
        assert_eq!(
            named(Device::Intel(0), VULKAN_BUILD).unwrap(),
            "Vulkan0 Vulkan0 21000"
        );
        assert_eq!(
            named(Device::Cuda(0), VULKAN_BUILD).unwrap(),
            "Vulkan1 Vulkan0 12075"
        );
        assert_eq!(
            named(Device::Amd(1), VULKAN_BUILD).unwrap(),
            "Vulkan3 Vulkan0 24000"
        );
        assert_eq!(named(Device::Cuda(1), VULKAN_BUILD), None);
        assert_eq!(named(Device::Amd(0), "Available devices:\n  (none)\n"), None);
    }

    #[test]
    fn a_makers_own_backend_goes_before_vulkan() {
        let list = format!(
            "{VULKAN_BUILD}  CUDA0: A (9 MiB, 1 MiB free)\n  CUDA1: B (9 MiB, 2 MiB free)\n  ROCm0: C (9 MiB, 3 MiB free)"
        );
        assert_eq!(named(Device::Cuda(1), &list).unwrap(), "CUDA1 CUDA1 2");
        assert_eq!(named(Device::Amd(0), &list).unwrap(), "ROCm0 ROCm0 3");
    }

    #[test]
    fn libraries_that_are_opened_later_are_known_from_the_loader() {
        let loaded = "  7:\tfile=libx.so [0];  needed by a\n  7:\tcalling init: /nowhere/libggml-cuda.so\n";
        assert_eq!(libraries(loaded), [Path::new("/nowhere/libggml-cuda.so")]);
    }
}
