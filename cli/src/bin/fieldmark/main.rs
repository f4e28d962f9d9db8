//! The `fieldmark` binary. Every commit recompiles it, so the commands are in the library.

#[cfg(feature = "jemalloc")]
mod allocator;
mod entropy;

fn main() -> std::process::ExitCode {
    fieldmark_cli::run(fieldmark_version::version!())
}
