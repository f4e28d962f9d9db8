//! ONNX Runtime on a GPU: CUDA for NVIDIA's, MIGraphX for AMD's, `OpenVINO` for Intel's. Each is a provider, a library beside
//! ONNX Runtime's own that comes with a Python package. ONNX Runtime opens it itself, behind the layers, with the first session:
//! opened by another, it calls into a host that is not there yet.

use crate::load::Settings;
use fieldmark_sandbox::{Device, Failure, FailureCode, Library, Options, Reach, gpu_reach};
use ort::ep::cuda::ConvAlgorithmSearch;
use ort::ep::{CUDA, ExecutionProviderDispatch, MIGraphX, OpenVINO};
use std::path::{Path, PathBuf};

/// What the provider for CUDA is linked against, and what those open by name later, in the order in which they need each other:
/// NVIDIA's package for CUDA 12, the library's name, and its version in CUDA 12 and 13.
const CUDA_LIBRARIES: [(&str, &str, [u8; 2]); 8] = [
    ("cuda_runtime", "cudart", [12, 13]),
    ("nvjitlink", "nvJitLink", [12, 13]),
    ("cuda_nvrtc", "nvrtc", [12, 13]),
    ("cublas", "cublasLt", [12, 13]),
    ("cublas", "cublas", [12, 13]),
    ("curand", "curand", [10, 10]),
    ("cufft", "cufft", [11, 12]),
    ("cudnn", "cudnn", [9, 9]),
];
/// The one folder of the packages for CUDA 13 but cuDNN's.
const CUDA_13: &str = "cu13";
/// From this minor version on, the provider is not linked against cuFFT, which would take 273 MiB of the memory limit.
const WITHOUT_CUFFT: u32 = 32;
/// Has the package's version, and that of its CUDA. Without it, the package is taken to be for CUDA 12.
const BUILD: &str = "build_and_package_info.py";

/// The file of the provider for `device`.
pub(crate) const fn provider(device: Device) -> Option<&'static str> {
    match device {
        Device::Cpu | Device::Auto => None,
        Device::Cuda(_) => Some("libonnxruntime_providers_cuda.so"),
        Device::Amd(_) => Some("libonnxruntime_providers_migraphx.so"),
        Device::Intel(_) => Some("libonnxruntime_providers_openvino.so"),
    }
}

/// Opens what the provider beside `library` needs, and says what must stay reachable.
pub(crate) fn open(options: &Options, library: &Path) -> Result<Reach, Failure> {
    let device = options.device;
    // First whether there is a device at all: that is the likelier want, and the better message.
    let reach = gpu_reach(options)?;
    let folder = library.parent().unwrap_or(Path::new("/"));
    if provider(device).is_some_and(|name| !folder.join(name).is_file()) {
        let maker = device.maker().unwrap_or_default();
        return Err(failed(
            device,
            &format!(
                "ONNX Runtime in {} is not built for {maker} GPUs",
                folder.display()
            ),
        ));
    }
    match device {
        Device::Cuda(_) => {
            for path in cuda_libraries(folder) {
                Library::open(&path.display().to_string()).map_err(|cause| failed(device, &cause))?;
            }
            // With the folders of these.
            gpu_reach(options)
        }
        Device::Amd(_) => {
            // Without it ROCm would read CUDA_VISIBLE_DEVICES.
            let number = device.number_seen(options.isolation.has_landlock());
            set("HIP_VISIBLE_DEVICES", &number.to_string());
            reach.variables.iter().for_each(|(name, value)| set(name, value));
            Ok(reach)
        }
        _ => Ok(reach),
    }
}

/// Why `device` does not work, and what it takes.
pub(crate) fn failed(device: Device, cause: &str) -> Failure {
    let fix = match device {
        Device::Amd(_) => {
            "ROCm with MIGraphX in /opt/rocm, and the Python package onnxruntime-migraphx (see docs/reference/gpus.md)"
        }
        Device::Intel(_) => {
            "the Intel OpenCL driver (intel-opencl-icd), and the Python package onnxruntime-openvino (see docs/reference/gpus.md)"
        }
        _ => {
            "NVIDIA driver 580 or later, Python 3.11 or later, and the package onnxruntime-gpu[cuda,cudnn] (see docs/reference/gpus.md)"
        }
    };
    // ONNX Runtime surrounds CUDA's error with source locations and signatures.
    let mut parts = cause.split(" ; ");
    let of_cuda = parts.find_map(|part| part.get(part.find("CUDA failure")?..));
    let cause = of_cuda
        .unwrap_or(cause)
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    let message = format!(
        "{device} is unavailable: {cause}; ONNX models need {fix} in the environment where fieldmark is installed"
    );
    Failure::new(FailureCode::Device, message)
}

/// The provider of a session; none on the processor.
pub(crate) fn execution(settings: &Settings) -> Option<ExecutionProviderDispatch> {
    let number = settings.device.number_seen(settings.is_isolated);
    let bytes = settings
        .gpu_memory_bytes_max
        .and_then(|bytes| usize::try_from(bytes).ok());
    Some(match settings.device {
        Device::Cpu | Device::Auto => return None,
        Device::Cuda(_) => {
            // TF32 keeps 10 bits of the mantissa, so scores would depend on the device.
            let mut provider = CUDA::default().with_tf32(false);
            if let Some(stream) = settings.stream {
                // A heuristic chooses from the shapes, where a search may time the candidates.
                provider = stream
                    .attach(provider)
                    .with_conv_algorithm_search(ConvAlgorithmSearch::Heuristic);
            }
            let provider = provider.with_device_id(i32::try_from(number).unwrap_or(i32::MAX));
            bytes.into_iter().fold(provider, CUDA::with_memory_limit).build()
        }
        Device::Amd(_) => MIGraphX::default()
            .with_mem_limit(bytes.unwrap_or(usize::MAX))
            .build(),
        // By itself it would compute with 16 bits, and answer otherwise than the processor.
        Device::Intel(_) => {
            let name = if number == 0 {
                "GPU".to_owned()
            } else {
                format!("GPU.{number}")
            };
            OpenVINO::default()
                .with_device_type(name)
                .with_precision("FP32")
                .build()
        }
    })
}

/// CUDA's libraries where NVIDIA's packages have them: beside ONNX Runtime's in `folder`, or beside its package as pip installs
/// them. Those that are in neither by name, for the machine's own.
fn cuda_libraries(folder: &Path) -> Vec<PathBuf> {
    let build = std::fs::read_to_string(folder.join(BUILD)).unwrap_or_default();
    let is_13 = build
        .lines()
        .any(|line| line.starts_with("cuda_version") && line.contains("13."));
    let homes = [Some(folder), folder.ancestors().nth(2)];
    let minor = |line: &str| {
        line.strip_prefix("__version__")?
            .split('.')
            .nth(1)?
            .parse::<u32>()
            .ok()
    };
    let needs_cufft = build
        .lines()
        .find_map(minor)
        .is_none_or(|minor| minor < WITHOUT_CUFFT);
    let needed = CUDA_LIBRARIES
        .into_iter()
        .filter(|(_, name, _)| needs_cufft || *name != "cufft");
    let paths = needed.map(|(package, name, [of_12, of_13])| {
        let name = format!("lib{name}.so.{}", if is_13 { of_13 } else { of_12 });
        let package = if is_13 && package != "cudnn" {
            CUDA_13
        } else {
            package
        };
        let mut places = homes
            .iter()
            .flatten()
            .map(|home| home.join("nvidia").join(package).join("lib").join(&name));
        places
            .find(|path| path.is_file())
            .unwrap_or_else(|| name.clone().into())
    });
    paths.collect()
}

#[expect(unsafe_code, reason = "setting a variable before a library reads it")]
pub(crate) fn set(name: &str, value: &str) {
    // SAFETY: before the layers this process has one thread, which they verify.
    unsafe { std::env::set_var(name, value) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cudas_error_is_reported_without_source_locations() {
        let cause = "/src/info.cc:66 Parse Failed: CUDA failure 802: system not yet initialized ; GPU=-1 ; file=/src/info.cc";
        let message = failed(Device::Cuda(0), cause).message;
        let expected =
            "cuda:0 is unavailable: CUDA failure 802: system not yet initialized; ONNX models need";
        assert!(message.starts_with(expected), "{message}");
    }

    #[test]
    fn nvidias_packages_are_found_where_pip_puts_them_for_the_cuda_of_the_provider() {
        let site = tempfile::tempdir().unwrap();
        let add = |path: &str, content: &str| {
            let path = site.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(&path, content).unwrap();
            path
        };
        let of_12 = add("nvidia/cuda_runtime/lib/libcudart.so.12", "");
        let of_13 = add("nvidia/cu13/lib/libcudart.so.13", "");
        let cudnn = add("onnxruntime/capi/nvidia/cudnn/lib/libcudnn.so.9", "");
        let found = || {
            let all = cuda_libraries(&site.path().join("onnxruntime/capi"));
            [0, all.len() - 2, all.len() - 1].map(|at| all[at].clone())
        };
        assert_eq!(found(), [of_12, "libcufft.so.11".into(), cudnn.clone()]);
        add(
            "onnxruntime/capi/build_and_package_info.py",
            "__version__ = '1.32.0'\ncuda_version = '13.0'\n",
        );
        assert_eq!(found(), [of_13, "libcurand.so.10".into(), cudnn]);
    }
}
