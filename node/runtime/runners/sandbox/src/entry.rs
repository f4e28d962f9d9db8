//! From the command line to the end of service, for a runner that serves in its own process.

use crate::arena::Arena;
use crate::frame::Channel;
use crate::isolation::{self, LayerError, Plan};
use crate::{Failure, FailureCode, Options, Runtime, fork, serve};
use std::io::Write;
use std::process::ExitCode;

/// Exit status when a layer of isolation is missing.
const EXIT_ISOLATION: u8 = 3;
/// Exit status when the supervisor broke the protocol or vanished.
const EXIT_PROTOCOL: u8 = 4;

/// Serves `runtime` on descriptor 3 until the supervisor says goodbye, and returns the exit status.
///
/// It fails closed: if a layer cannot be put in place, it says which one, over the socket and on standard
/// error, and leaves with status 3, unless the isolation is off.
pub fn run(runtime: &mut dyn Runtime, options: &Options) -> ExitCode {
    let Some(mut channel) = Channel::inherited(options.frame_bytes_max) else {
        complain(
            "descriptor 3 is not a socket; this binary must be started by fieldmark-launcher, not run directly",
        );
        return ExitCode::from(EXIT_ISOLATION);
    };
    let (layers, arena) = match prepare(runtime, options) {
        Ok(prepared) => prepared,
        Err(failure) => {
            complain(&failure.message);
            let _ = channel.write(serve::failed(0, failure));
            return ExitCode::from(EXIT_ISOLATION);
        }
    };
    match serve::serve(channel, runtime, layers, arena, options) {
        Ok(()) => fork::leave(0),
        Err(error) => {
            complain(&error.to_string());
            fork::leave(EXIT_PROTOCOL)
        }
    }
}

/// Opens the libraries, maps the shared memory, puts the layers in place and opens the device. Returns the
/// layers' names.
fn prepare(runtime: &mut dyn Runtime, options: &Options) -> Result<(Vec<String>, Option<Arena>), Failure> {
    let arena = Arena::inherited(options.arena_bytes)
        .map_err(|error| missing(&LayerError::new("shared-memory", "mapping descriptor 4", error)))?;
    runtime.warm_up(options)?;
    let plan = Plan::new(options).with(runtime.reach());
    let layers = isolation::enter(&plan).map_err(|error| missing(&error))?;
    runtime.settle(options.threads)?;
    Ok((layers, arena))
}

fn missing(error: &LayerError) -> Failure {
    Failure::new(FailureCode::Isolation, error.to_string())
}

/// One line for a person, on standard error.
pub fn complain(line: &str) {
    let _ = writeln!(std::io::stderr(), "fieldmark-runner: {line}");
}
