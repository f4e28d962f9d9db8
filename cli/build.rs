//! Names what compiling needs and this machine lacks, before the compiler has worked for long. Links the C++ library into the
//! command, so that it also runs where that of the machine is older than the compiler's.

use std::path::{Path, PathBuf};
use std::process::Command;

const LIBRARY: &str = "libstdc++.a";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=CXX");
    println!("cargo::rerun-if-env-changed=LIBCLANG_PATH");
    // RocksDB's interface is read with it.
    if let Err(error) = clang_sys::load() {
        println!(
            "cargo::error=libclang not found. Building fieldmark requires libclang, g++ and make: run `apt install g++ \
             make libclang-dev`, `dnf install gcc-c++ make clang-devel` or `pacman -S gcc make clang`. {error}"
        );
    }
    let compiler = std::env::var_os("CXX").unwrap_or_else(|| "g++".into());
    let asked = Command::new(compiler)
        .arg(format!("-print-file-name={LIBRARY}"))
        .output();
    let Some(output) = asked.ok().filter(|output| output.status.success()) else {
        return;
    };
    let library = PathBuf::from(String::from_utf8_lossy(&output.stdout).trim().to_owned());
    let out = std::env::var_os("OUT_DIR").map(PathBuf::from).unwrap_or_default();
    // In a folder without the shared one, which the linker would take.
    if library.is_absolute() && link(&library, &out.join(LIBRARY)) {
        println!("cargo::rustc-link-search=native={}", out.display());
    }
}

fn link(library: &Path, at: &Path) -> bool {
    let _ = std::fs::remove_file(at);
    std::os::unix::fs::symlink(library, at).is_ok()
}
