//! What a runner says to the supervisor before it executes a program that knows nothing of frames.

use std::mem::ManuallyDrop;
use std::process::ExitCode;

use fieldmark_proto::v1::RunnerReady;
use fieldmark_proto::v1::runner_response::Response;

use crate::frame::Channel;
use crate::{Failure, FailureCode, Options, complain, serve};

/// Exit status of a runner that serves nothing.
const EXIT_REFUSED: u8 = 3;
/// What is said here is short.
const FRAME_BYTES_MAX: u32 = 1 << 20;

/// Says that these layers are in force.
///
/// # Errors
/// If no supervisor listens.
pub fn ready(runtime: &str, layers: Vec<String>, options: &Options) -> Result<(), Failure> {
    let ready = RunnerReady {
        layers,
        threads: options.threads,
        device: options.device.to_string(),
        runtime: runtime.to_owned(),
        ..RunnerReady::default()
    };
    say(Response::Ready(ready)).ok_or_else(|| {
        let message = "no supervisor is connected on descriptor 3; this binary must be started by fieldmark-launcher, not run directly";
        Failure::new(FailureCode::Protocol, message)
    })
}

/// Says why nothing is served, and returns the exit status.
pub fn refuse(failure: Failure) -> ExitCode {
    complain(&failure.message);
    // If nobody listens, standard error has said it.
    let _ = say(serve::failed(0, failure));
    ExitCode::from(EXIT_REFUSED)
}

/// The socket stays open: the program that follows has it too.
fn say(response: Response) -> Option<()> {
    let mut channel = ManuallyDrop::new(Channel::inherited(FRAME_BYTES_MAX)?);
    channel.write(response).ok()
}
