//! `--quantize=TYPE`: the same layers around `llama-quantize`, which sees the weights and one folder to write to, and has no sockets.

use std::convert::Infallible;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use clap::Parser;
use fieldmark_sandbox::isolation::{self, Calls, Files, Grant, Plan};
use fieldmark_sandbox::{Options, complain};

use crate::program::{self, Program};
use crate::{DESCRIPTORS_MAX, WEIGHTS};

/// Where it finds the folder that it writes to.
const WORK: &str = "/work";
/// Longest file that it may write.
const FILE_BYTES_MAX: u64 = 1 << 40;

/// Runs llama-quantize behind isolation. Started by fieldmark-launcher.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(flatten)]
    options: Options,
    /// The type of the new weights, such as Q4_K_M.
    #[arg(long)]
    quantize: String,
    /// llama-quantize.
    #[arg(long)]
    program: PathBuf,
    /// A folder with all parts of the weights.
    #[arg(long)]
    package: PathBuf,
    /// The first of them.
    #[arg(long)]
    entry: String,
    /// The folder that gets `model.gguf`.
    #[arg(long)]
    work: PathBuf,
}

/// Whether the command line asks for this in place of a server.
pub(crate) fn is_asked() -> bool {
    std::env::args_os().any(|word| word.as_encoded_bytes().starts_with(b"--quantize="))
}

/// Turns this process into the program. Returns only on failure.
pub(crate) fn run() -> ExitCode {
    let Err(cause) = execute(&Arguments::parse());
    complain(&cause);
    ExitCode::FAILURE
}

fn execute(arguments: &Arguments) -> Result<Infallible, String> {
    let program = Program::at(&arguments.program).map_err(|failure| failure.message)?;
    let level = arguments.options.isolation;
    let (weights, work) = (
        Grant::at(&arguments.package, WEIGHTS, level),
        Grant::at(&arguments.work, WORK, level),
    );
    let plan = Plan {
        descriptors_max: DESCRIPTORS_MAX,
        file_bytes_max: FILE_BYTES_MAX,
        files: Files::Granted {
            read_only: [vec![weights.clone()], program::read()].concat(),
            executable: program.grants(),
            writable: vec![work.clone()],
        },
        program: Some(&arguments.program),
        calls: Calls::Interpreter,
        ..Plan::new(&arguments.options)
    };
    isolation::enter(&plan).map_err(|error| error.to_string())?;
    let cause = Command::new(&arguments.program)
        .env_clear()
        .env("LD_LIBRARY_PATH", program.library_path())
        .env("GGML_NO_BACKTRACE", "1")
        .arg("--allow-requantize")
        .args([
            weights.inside.join(&arguments.entry),
            work.inside.join("model.gguf"),
        ])
        .args([arguments.quantize.clone(), arguments.options.threads.to_string()])
        .exec();
    Err(format!("cannot execute {}: {cause}", arguments.program.display()))
}
