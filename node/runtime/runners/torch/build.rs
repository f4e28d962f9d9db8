//! Tells the loader where libtorch is, so that the binaries run without `LD_LIBRARY_PATH`.
//!
//! In order: beside the binaries of an installed copy, in the Python package `torch` beside that of the binaries, then the
//! folder the build linked against, then the folders its links point to; the last two not with `FIELDMARK_PORTABLE`, for
//! programs that other machines get. `DT_RPATH` instead of `DT_RUNPATH`, because it also serves the libraries that libtorch
//! itself asks for.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=LIBTORCH");
    println!("cargo::rerun-if-env-changed=FIELDMARK_PORTABLE");
    println!("cargo::rustc-link-arg=-Wl,--disable-new-dtags");
    // The sandbox's clocks take the place of the C library's in libtorch.
    for function in ["clock_gettime", "gettimeofday", "time"] {
        println!("cargo::rustc-link-arg=-Wl,--export-dynamic-symbol={function}");
    }
    for installed in [
        "../lib/fieldmark",
        "../lib/fieldmark/torch/lib",
        "../../torch/lib",
    ] {
        println!("cargo::rustc-link-arg=-Wl,-rpath,$ORIGIN/{installed}");
    }
    // Where `torch-sys` looks for it without the variable.
    let root = std::env::var_os("LIBTORCH").map_or_else(|| PathBuf::from("/usr"), PathBuf::from);
    let libraries = root.join("lib");
    println!("cargo::rerun-if-changed={}", libraries.display());
    let headers = root.join("include");
    if !headers.join("torch/csrc/api/include/torch/torch.h").is_file() {
        println!(
            "cargo::error=libtorch not found in {}; install it with `pip install --target ~/.cargo/lib/fieldmark \
             torch==2.11.0`, and set LIBTORCH=~/.cargo/lib/fieldmark/torch",
            root.display()
        );
        return;
    }
    compile_module(&headers);
    if std::env::var_os("FIELDMARK_PORTABLE").is_some() {
        return;
    }
    let mut folders = vec![libraries.clone()];
    folders.extend(folders_behind_links(&libraries));
    for folder in folders {
        println!("cargo::rustc-link-arg=-Wl,-rpath,{}", folder.display());
    }
}

/// Compiles `src/module.cpp` against the headers and with the settings that `torch-sys` uses.
fn compile_module(headers: &Path) {
    println!("cargo::rerun-if-changed=src/module.cpp");
    cc::Build::new()
        .cpp(true)
        .std("c++17")
        .define("_GLIBCXX_USE_CXX11_ABI", "1")
        .flag("-isystem")
        .flag(headers)
        .flag("-isystem")
        .flag(headers.join("torch/csrc/api/include"))
        .file("src/module.cpp")
        .debug(false)
        .compile("fieldmark_module");
}

fn folders_behind_links(folder: &Path) -> BTreeSet<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.path().canonicalize().ok()?.parent().map(Path::to_path_buf))
        .filter(|parent| parent != folder)
        .collect()
}
