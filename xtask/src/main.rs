//! Starts `cargo xtask`. On other systems than Linux, it has no dependencies, and only names the way that works.

use std::process::ExitCode;

#[cfg(target_os = "linux")]
fn main() -> ExitCode {
    xtask::main()
}

#[cfg(not(target_os = "linux"))]
#[expect(clippy::print_stderr, reason = "a developer's command talks to its terminal")]
fn main() -> ExitCode {
    let way = match cfg!(windows) {
        true => {
            "Install WSL2 with `wsl --install`, clone the repository inside Linux, and run this command there."
        }
        false => {
            "Run the demo in Docker, and open the address that it prints:\n\n  \
             docker build --file docs/examples/Containerfile.dev --tag fieldmark-dev docs/examples\n  \
             docker run --rm -it --init -p 127.0.0.1:8080:8080 -v \"$PWD\":/src -v fieldmark-cache:/cache fieldmark-dev"
        }
    };
    eprintln!("error: Fieldmark needs Linux, because its sandbox does. {way}\n\nSee docs/installation.md.");
    ExitCode::FAILURE
}
