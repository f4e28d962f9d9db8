//! Which files an interpreter needs, and nothing else of the machine.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use fieldmark_sandbox::isolation::{Files, Grant, RANDOM};
use fieldmark_sandbox::{Device, IsolationMode};

/// Folders of the system's libraries and the loader, where they are.
const LIBRARIES: [&str; 4] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64"];
/// What libraries read: a seed, without which PyTorch is not imported, where other libraries are, time zones, and which processors
/// there are.
const SHARED: [&str; 6] = [
    RANDOM,
    "/etc/ld.so.cache",
    "/proc/cpuinfo",
    "/usr/share/zoneinfo",
    "/sys/devices/system/cpu/possible",
    "/sys/devices/system/cpu/present",
];
/// How names are resolved and whose certificates count.
const NETWORK: [&str; 9] = [
    "/etc/resolv.conf",
    "/etc/hosts",
    "/etc/nsswitch.conf",
    "/etc/host.conf",
    "/etc/gai.conf",
    "/etc/services",
    "/etc/ssl",
    "/etc/pki",
    "/usr/share/ca-certificates",
];

/// The interpreter, the libraries beside it, and the system's. No prefix as a whole: it may be a person's own folder,
/// such as `~/.local`.
pub(crate) fn interpreter(program: &Path) -> Vec<Grant> {
    let prefix = program.parent().and_then(Path::parent).unwrap_or(Path::new("/"));
    let mut paths: Vec<PathBuf> = LIBRARIES.iter().map(PathBuf::from).collect();
    paths.extend([prefix.join("lib"), prefix.join("lib64"), program.to_owned()]);
    existing(paths)
}

/// What every interpreter reads beside itself.
pub(crate) fn shared() -> Vec<Grant> {
    existing(SHARED.iter().map(PathBuf::from).collect())
}

/// What reaching an index takes, and what the user's settings for it name.
pub(crate) fn network(readable: &[PathBuf]) -> Vec<Grant> {
    let system = NETWORK.iter().map(PathBuf::from);
    existing(system.chain(readable.iter().cloned()).collect())
}

/// Those that are there, each once, without what lies in another one.
pub(crate) fn existing(mut paths: Vec<PathBuf>) -> Vec<Grant> {
    paths.retain(|path| path.exists());
    paths.sort();
    let mut kept: Vec<PathBuf> = Vec::new();
    for path in paths {
        if !kept.iter().any(|outer| path.starts_with(outer)) {
            kept.push(path);
        }
    }
    kept.into_iter().map(Grant::in_place).collect()
}

/// Where everything granted is, inside.
pub(crate) fn places(files: &Files) -> Vec<&Path> {
    match files {
        Files::None => Vec::new(),
        Files::Granted {
            read_only,
            executable,
            writable,
        } => {
            let all = read_only.iter().chain(executable).chain(writable);
            all.map(|grant| grant.inside.as_path()).collect()
        }
    }
}

/// The environment of the interpreter: threads of numerical libraries, and texts as UTF-8.
pub(crate) fn variables(threads: &str, level: IsolationMode) -> BTreeMap<String, String> {
    let counted = [
        "OMP_NUM_THREADS",
        "OPENBLAS_NUM_THREADS",
        "MKL_NUM_THREADS",
        "NUMEXPR_NUM_THREADS",
        "NUMBA_NUM_THREADS",
        // The pool of tokenizers.
        "RAYON_NUM_THREADS",
        "POLARS_MAX_THREADS",
        "OPENCV_FOR_THREADS_NUM",
        // What `n_jobs=-1` means in joblib and scikit-learn.
        "LOKY_MAX_CPU_COUNT",
    ];
    let mut variables: BTreeMap<String, String> = counted
        .iter()
        .map(|name| ((*name).to_owned(), threads.to_owned()))
        .collect();
    variables.insert("OMP_WAIT_POLICY".to_owned(), "passive".to_owned());
    // PyTorch 2.14 otherwise runs some eager operators through Triton's compiler, which cannot start in the sandbox.
    variables.insert("TORCH_DISABLE_NATIVE_JIT".to_owned(), "1".to_owned());
    variables.insert("LC_ALL".to_owned(), "C.UTF-8".to_owned());
    if level != IsolationMode::Off {
        // At the reduced levels programs are visible but cannot run. `ctypes.util.find_library` fails if it sees a compiler.
        variables.insert("PATH".to_owned(), String::new());
        // There is no /etc/passwd to look it up in.
        variables.insert("USER".to_owned(), "fieldmark".to_owned());
    }
    // Which of its kernels a library takes is the machine's matter; it is found out wrongly on some processors.
    // The launcher sets the third, for PyTorch's allocator.
    for name in [
        "OPENBLAS_CORETYPE",
        "OPENBLAS_L2_SIZE",
        "MIMALLOC_ARENA_EAGER_COMMIT",
    ] {
        variables.extend(std::env::var(name).map(|value| (name.to_owned(), value)));
    }
    variables
}

/// How a model learns which device it has: by our name, and by the one that PyTorch has for it in this process.
pub(crate) fn device(device: Device, is_isolated: bool) -> [(String, String); 2] {
    let number = device.number_seen(is_isolated);
    let in_torch = match device {
        Device::Cpu | Device::Auto => "cpu".to_owned(),
        Device::Cuda(_) | Device::Amd(_) => format!("cuda:{number}"),
        Device::Intel(_) => format!("xpu:{number}"),
    };
    [
        ("FIELDMARK_DEVICE".to_owned(), device.to_string()),
        ("FIELDMARK_TORCH_DEVICE".to_owned(), in_torch),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_system_interpreter_grants_no_more_than_libraries_and_itself() {
        let grants = interpreter(Path::new("/usr/bin/env"));
        let inside: Vec<&Path> = grants.iter().map(|grant| grant.inside.as_path()).collect();
        assert!(inside.contains(&Path::new("/usr/bin/env")) && inside.contains(&Path::new("/usr/lib")));
        for path in ["/usr", "/usr/bin", "/etc", "/home", "/"] {
            assert!(!inside.contains(&Path::new(path)), "{path}");
        }
    }

    #[test]
    fn what_lies_beside_an_interpreter_elsewhere_is_not_granted() {
        let prefix = tempfile::tempdir().unwrap();
        for folder in ["bin", "lib/python3.11", "share/keys"] {
            std::fs::create_dir_all(prefix.path().join(folder)).unwrap();
        }
        let program = prefix.path().join("bin/python3");
        std::fs::write(&program, "").unwrap();
        let mut own = interpreter(&program);
        own.retain(|grant| grant.inside.starts_with(prefix.path()));
        assert_eq!(own, [program, prefix.path().join("lib")].map(Grant::in_place));
    }

    #[test]
    fn a_path_inside_another_is_granted_once() {
        let paths = vec![
            PathBuf::from("/usr/lib"),
            PathBuf::from("/usr"),
            PathBuf::from("/none"),
        ];
        assert_eq!(existing(paths), [Grant::in_place("/usr")]);
    }
}
