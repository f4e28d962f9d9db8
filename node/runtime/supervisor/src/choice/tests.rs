//! Choices on made-up machines.

use super::*;
use crate::PythonRelease;

const GIB: u64 = 1 << 30;

/// A machine with 32 GiB, and GPUs with so many GiB in all and free.
fn machine(gpus: &[(Device, u64, u64)]) -> Machine {
    let gpu = |&(device, all, free): &(Device, u64, u64)| Gpu {
        device,
        name: "card".to_owned(),
        memory: match all {
            0 => Memory::Shared,
            _ => Memory::Own {
                bytes: all * GIB,
                free_bytes: free * GIB,
            },
        },
    };
    Machine {
        gpus: gpus.iter().map(gpu).collect(),
        unreached: Vec::new(),
        unmatched: None,
        memory_bytes: Some(32 * GIB),
    }
}

/// What is said of the GPUs that are tried for a model of so many GiB, then of the others.
fn said(machine: &Machine, runtime: Runtime, size_gib: u64, limits: &Limits) -> Vec<String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(size_gib * GIB).unwrap();
    let Choice { gpus, reasons } = choose(machine, &RunnerSpec::new("m", runtime, file.path()), limits);
    gpus.into_iter().map(|(_, words)| words).chain(reasons).collect()
}

#[test]
fn a_release_fits_a_gpu_or_a_part_of_it_or_the_processor_or_nowhere() {
    let machine = machine(&[(Device::Intel(0), 0, 0), (Device::Amd(0), 12, 1)]);
    let fit = |runtime, size_gib| Fit::of(&machine, &runtime, size_gib * GIB).unwrap();
    assert_eq!(fit(Runtime::Gguf, 8), Fit::Gpu(Device::Amd(0)));
    assert_eq!(fit(Runtime::Gguf, 30), Fit::Partly(Device::Amd(0)));
    assert_eq!(fit(Runtime::Gguf, 40), Fit::TooLarge);
    assert_eq!(fit(Runtime::Onnx, 12), Fit::Processor);
    assert_eq!(fit(Runtime::TorchScript, 1), Fit::Processor);
    assert_eq!(Fit::of(&machine, &Runtime::Onnx, u64::MAX), Some(Fit::TooLarge));
    assert_eq!(Fit::of(&Machine::default(), &Runtime::Onnx, 1), None);
}

#[test]
fn the_gpu_with_most_room_is_tried_first_and_the_others_say_why_not() {
    let gpus = [
        (Device::Cuda(0), 24, 2),
        (Device::Cuda(1), 8, 7),
        (Device::Amd(0), 4, 4),
        (Device::Intel(0), 0, 0),
    ];
    let (machine, usual) = (machine(&gpus), Limits::default());
    let built_in = "intel:0 is an integrated GPU, and is used only with --device intel:0";
    let small = "it needs about 5427 MiB, but amd:0 has 4096 MiB available";
    assert_eq!(
        said(&machine, Runtime::Onnx, 4, &usual),
        ["on cuda:1 (card)", small, built_in]
    );
    assert_eq!(
        said(&machine, Runtime::Onnx, 1, &usual)[..2],
        ["on cuda:1 (card)", "on amd:0 (card)"]
    );
    assert_eq!(
        said(&machine, Runtime::TorchScript, 1, &usual)[1],
        "TorchScript does not run on amd:0"
    );
    assert!(said(&machine, Runtime::Gguf, 20, &usual)[0].ends_with("and the rest on the CPU"));
    let capped = Limits {
        gpu_memory_bytes_max: Some(GIB),
        ..usual
    };
    assert!(said(&machine, Runtime::Onnx, 1, &capped)[0].ends_with("cuda:1 has 1024 MiB available"));
    assert!(said(&Machine::default(), Runtime::Onnx, 1, &capped).is_empty());
}

#[test]
fn python_gets_a_gpu_unasked_only_with_a_library_for_it() {
    let folder = tempfile::tempdir().unwrap();
    let release = PythonRelease {
        package: folder.path().to_owned(),
        entry: "predict.py".to_owned(),
        environment: Some(folder.path().to_owned()),
        interpreter: "python3".into(),
    };
    let (spec, machine) = (
        RunnerSpec::python("m", release),
        machine(&[(Device::Cuda(0), 8, 8)]),
    );
    let choice = || choose(&machine, &spec, &Limits::default());
    assert_eq!(choice().reasons, ["none of its requirements supports cuda:0"]);
    std::fs::create_dir(folder.path().join("cupy")).unwrap();
    assert_eq!(choice().gpus[0].0, Device::Cuda(0));
}

#[test]
fn transformers_gets_a_gpu_that_the_installed_torch_supports() {
    let site = tempfile::tempdir().unwrap();
    let release = PythonRelease {
        package: site.path().to_owned(),
        entry: "config.json".to_owned(),
        environment: None,
        interpreter: "python3".into(),
    };
    let adapter = crate::Adapter {
        task: "text-classification",
        import_paths: vec![site.path().to_owned()],
        library_paths: Vec::new(),
    };
    let spec = RunnerSpec::transformers("m", release, adapter);
    let choice = || choose(&machine(&[(Device::Cuda(0), 8, 8)]), &spec, &Limits::default());
    for folder in ["torch/lib", "nvidia/cudnn"] {
        std::fs::create_dir_all(site.path().join(folder)).unwrap();
    }
    let reasons = choice().reasons;
    assert_eq!(reasons, ["the installed PyTorch does not support cuda:0"]);
    std::fs::write(site.path().join("torch/lib/libtorch_cuda.so"), "").unwrap();
    assert_eq!(choice().gpus[0].0, Device::Cuda(0));
}
