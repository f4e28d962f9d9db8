//! `fieldmark-runner-gguf`: puts every layer of isolation around itself and becomes `llama-server`.
//!
//! The server sees its own program and libraries, the weights under names of ours, and one empty folder in memory in which it
//! listens on a Unix socket. The supervisor reaches that through `/proc`, so it is gone with the process, however that ends. On
//! descriptor 3 this program says one thing: that it is ready, or which layer is missing.
//!
//! Settings go into the environment where the server reads them there, because a version ignores variables that it does not know.

mod gpu;
mod program;
mod quantize;

use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use clap::Parser;
use fieldmark_sandbox::isolation::{self, Calls, Files, Grant, Plan};
use fieldmark_sandbox::{Failure, FailureCode, IsolationMode, Options, handover};

use program::Program;

/// Connections, files of weights, and what a GPU's driver opens.
const DESCRIPTORS_MAX: u64 = 1024;
/// Where the server finds weights and adapters.
const WEIGHTS: &str = "/weights";
/// Where it listens.
const SOCKETS: &str = "/sockets";
const SOCKET: &str = "llama.sock";
/// Memory in which it keeps conversations that have no slot, in MiB; by itself it would take 8 GiB.
const CONVERSATIONS_MIB: u32 = 512;

/// Runs llama-server behind isolation. Started by fieldmark-launcher.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    #[command(flatten)]
    options: Options,
    /// The server's program.
    #[arg(long)]
    program: PathBuf,
    /// The files of the weights, in order.
    #[arg(long, required = true)]
    weights: Vec<PathBuf>,
    /// Files of adapters.
    #[arg(long)]
    adapter: Vec<PathBuf>,
    /// What its answers call the model.
    #[arg(long)]
    alias: String,
    /// Tokens of all requests that run at once.
    #[arg(long)]
    context: u32,
    /// Requests that run at once.
    #[arg(long)]
    slots: u32,
    /// The model answers with vectors alone.
    #[arg(long)]
    embeds: bool,
    /// Do not run the model's chat template.
    #[arg(long)]
    no_template: bool,
    /// Below the full level: an empty folder for the socket, and for the names of the weights.
    #[arg(long)]
    scratch: Option<PathBuf>,
}

fn main() -> ExitCode {
    if quantize::is_asked() {
        return quantize::run();
    }
    let arguments = Arguments::parse();
    let failure = match prepare(&arguments) {
        Ok(mut server) => {
            let cause = server.exec();
            let program = arguments.program.display();
            let message =
                format!("cannot execute {program}: {cause}; it must be the binary itself, not a script");
            Failure::new(FailureCode::Device, message)
        }
        Err(failure) => failure,
    };
    handover::refuse(failure)
}

/// Enters the layers and says so; what is left is to execute the command.
fn prepare(arguments: &Arguments) -> Result<Command, Failure> {
    let options = &arguments.options;
    let mut gpu = gpu::reach(options, &arguments.program)?;
    let program = Program::at(&arguments.program)?.with(gpu.libraries);
    let scratch = arguments.scratch.as_deref();
    let scratch = scratch.filter(|_| options.isolation != IsolationMode::Full);
    let (weights, adapters) = named(arguments, scratch.unwrap_or(Path::new(WEIGHTS)));
    let mut server = Command::new(&arguments.program);
    server.env_clear();
    server.env("LD_LIBRARY_PATH", program.library_path());
    server.envs(settings(arguments));
    server
        .arg("--host")
        .arg(scratch.unwrap_or(Path::new(SOCKETS)).join(SOCKET));
    server
        .arg("--model")
        .args(weights.first().map(|first| &first.inside));
    if !adapters.is_empty() {
        let paths = adapters.iter().map(|file| file.inside.to_string_lossy());
        server.arg("--lora").arg(paths.collect::<Vec<_>>().join(","));
    }
    server.args(options.private.then_some("--no-warmup"));
    server
        .envs(std::mem::take(&mut gpu.reach.variables))
        .args(gpu.arguments);
    let files = [weights, adapters].concat();
    if scratch.is_some() {
        files.iter().try_for_each(link)?;
    }
    if options.drop_to.is_some() {
        files.iter().try_for_each(readable_by_all)?;
    }
    let plan = Plan {
        descriptors_max: DESCRIPTORS_MAX,
        files: Files::Granted {
            read_only: [files, program::read()].concat(),
            executable: program.grants(),
            writable: Vec::new(),
        },
        sockets: Some(scratch.unwrap_or(Path::new(SOCKETS))),
        program: Some(&arguments.program),
        calls: Calls::Server,
        forks: false,
        ..Plan::new(options)
    }
    .with(gpu.reach);
    let layers =
        isolation::enter(&plan).map_err(|error| Failure::new(FailureCode::Isolation, error.to_string()))?;
    handover::ready("gguf", layers, options)?;
    Ok(server)
}

/// Weights and adapters under names by which the server finds the further parts; in the blob store they have none.
fn named(arguments: &Arguments, folder: &Path) -> (Vec<Grant>, Vec<Grant>) {
    let name = |files: &[PathBuf], stem: &str| {
        let named = |(file, number): (&PathBuf, usize)| Grant {
            outside: file.clone(),
            inside: folder.join(format!("{stem}-{number:05}-of-{:05}.gguf", files.len())),
        };
        files.iter().zip(1..).map(named).collect()
    };
    (
        name(&arguments.weights, "model"),
        name(&arguments.adapter, "adapter"),
    )
}

fn link(file: &Grant) -> Result<(), Failure> {
    std::os::unix::fs::symlink(&file.outside, &file.inside).map_err(|cause| {
        let message = format!("cannot create {}: {cause}", file.inside.display());
        Failure::new(FailureCode::Artifact, message)
    })
}

/// Started as root, the server reads as a user who owns nothing.
fn readable_by_all(file: &Grant) -> Result<(), Failure> {
    let found = std::fs::metadata(&file.outside);
    if found.is_ok_and(|found| found.permissions().mode() & 0o004 == 0) {
        let path = file.outside.display();
        let message = format!(
            "{path} is readable only by its owner, and models do not run as root; make it readable by all users"
        );
        return Err(Failure::new(FailureCode::Artifact, message));
    }
    Ok(())
}

/// The server's settings.
fn settings(arguments: &Arguments) -> Vec<(String, String)> {
    let Arguments {
        options,
        context,
        slots,
        ..
    } = arguments;
    let mut settings = vec![
        ("ALIAS", arguments.alias.clone()),
        ("CTX_SIZE", context.to_string()),
        ("N_PARALLEL", slots.to_string()),
        // One request may have all of the context.
        ("KV_UNIFIED", "1".to_owned()),
        ("THREADS", options.threads.to_string()),
        ("THREADS_HTTP", slots.saturating_add(2).to_string()),
        ("CACHE_RAM", CONVERSATIONS_MIB.to_string()),
        ("JINJA", u8::from(!arguments.no_template).to_string()),
    ];
    if arguments.no_template {
        settings.push(("CHAT_TEMPLATE", "chatml".to_owned()));
    }
    if options.private {
        // For one record, rearranging the weights takes longer than it saves.
        settings.push(("REPACK", "0".to_owned()));
    } else {
        settings.push(("EMBEDDINGS", "1".to_owned()));
        // An encoder reads a text in one step. A model that writes says nothing of how its vectors are made.
        settings.extend(match arguments.embeds {
            true => vec![("BATCH", context.to_string()), ("UBATCH", context.to_string())],
            false => vec![("POOLING", "mean".to_owned())],
        });
    }
    let settings = settings.into_iter();
    let others = [
        ("GGML_NO_BACKTRACE", "1".to_owned()),
        // Threads are not pinned, so LLVM's OpenMP need not visit every CPU at each start. It aborts if their IDs are inconsistent.
        ("KMP_TOPOLOGY_METHOD", "flat".to_owned()),
        ("MKL_NUM_THREADS", options.threads.to_string()),
        ("OPENBLAS_NUM_THREADS", options.threads.to_string()),
        // Errors alone: the last of them is told when it ends.
        ("LLAMA_ARG_LOG_VERBOSITY", "1".to_owned()),
        // Its name in older versions.
        ("LLAMA_LOG_VERBOSITY", "1".to_owned()),
        ("LLAMA_ARG_LOG_PREFIX", "0".to_owned()),
        ("LLAMA_ARG_LOG_TIMESTAMPS", "0".to_owned()),
    ];
    settings
        .map(|(name, value)| (format!("LLAMA_ARG_{name}"), value))
        .chain(others.map(|(name, value)| (name.to_owned(), value)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_level_is_set_under_its_old_and_new_names() {
        let line = "runner --program server --weights w.gguf --alias tiny --context 512 --slots 1";
        let settings = settings(&Arguments::try_parse_from(line.split(' ')).unwrap());
        for name in ["LLAMA_ARG_LOG_VERBOSITY", "LLAMA_LOG_VERBOSITY"] {
            assert!(settings.contains(&(name.to_owned(), "1".to_owned())), "{name}");
        }
    }
}
