//! The conversation with the supervisor, one request at a time, until it says goodbye or closes its end.

use crate::arena::Arena;
use crate::frame::{Channel, FrameError};
use crate::{
    Device, Failure, FailureCode, Model, Options, Outputs, Runtime, clock, fork, heap, inputs, self_test,
    stateless,
};
use fieldmark_proto::v1::runner_request::Request;
use fieldmark_proto::v1::runner_response::Response;
use fieldmark_proto::v1::{
    RunnerFailed, RunnerForks, RunnerInfer, RunnerInferred, RunnerLoad, RunnerLoaded, RunnerReady,
    RunnerSelfTested, SharedRange,
};
use std::io::{self, Read};
use std::time::{Duration, Instant};

/// Serves until shutdown. Failures that leave nothing to serve end it too, after they have been reported. Where private records
/// are answered, this returns in each fork too.
pub(crate) fn serve(
    mut channel: Channel,
    runtime: &mut dyn Runtime,
    layers: Vec<String>,
    arena: Option<Arena>,
    options: &Options,
) -> Result<(), FrameError> {
    let isolated = !layers.is_empty();
    channel.write(Response::Ready(RunnerReady {
        layers,
        threads: options.threads,
        device: options.device.to_string(),
        frame_bytes_max: u64::from(options.frame_bytes_max),
        runtime: runtime.name().to_owned(),
        arena_bytes: options.arena_bytes,
    }))?;
    let mut model: Option<Box<dyn Model>> = None;
    let mut is_fork = false;
    let mut headroom = stateless::withhold_headroom(options);
    while let Some(request) = channel.read()? {
        let response = match (request.request, &mut model) {
            (Some(Request::Shutdown(_)), _) => return Ok(()),
            (Some(Request::SelfTest(_)), _) if isolated => Response::SelfTested(RunnerSelfTested {
                checks: self_test::run(options.device),
            }),
            (Some(Request::Load(request)), None) => match load(&mut channel, runtime, &request, options) {
                Ok((loaded, response)) => {
                    model = Some(loaded);
                    Response::Loaded(response)
                }
                Err(failure) => return channel.write(failed(0, failure)),
            },
            (Some(Request::Infer(request)), Some(model)) => {
                let id = request.id;
                match infer(model.as_mut(), &request, arena.as_ref(), channel.limit()) {
                    Ok(inferred) if is_fork => Response::Inferred(RunnerInferred {
                        forward_micros: micros(clock::processor_time()),
                        ..inferred
                    }),
                    Ok(inferred) => Response::Inferred(inferred),
                    // Only a new process can use the GPU again; the supervisor starts one.
                    Err(failure) if options.device != Device::Cpu && failure.device_is_lost() => {
                        let code = FailureCode::Device;
                        return channel.write(failed(id, Failure { code, ..failure }));
                    }
                    Err(failure) => failed(id, failure),
                }
            }
            (Some(Request::Fork(_)), Some(_)) if options.private && !is_fork => {
                let filter = match fork::prepare(isolated) {
                    Ok(filter) => filter,
                    Err(error) => {
                        let cause = format!("cannot fork a process per private record: {error}");
                        return channel.write(failed(0, Failure::new(FailureCode::Isolation, cause)));
                    }
                };
                channel.write(Response::Forks(RunnerForks {}))?;
                drop(headroom.take());
                heap::release();
                let limit = channel.limit();
                let Some(record) = fork::serve(channel.into_socket(), &filter)? else {
                    return Ok(());
                };
                (channel, is_fork) = (Channel::new(record, limit), true);
                channel.coalesces = options.stateless;
                continue;
            }
            _ => return channel.write(failed(0, out_of_order())),
        };
        channel.write(response)?;
    }
    Ok(())
}

fn infer(
    model: &mut dyn Model,
    request: &RunnerInfer,
    arena: Option<&Arena>,
    bytes_max: usize,
) -> Result<RunnerInferred, Failure> {
    let inputs = inputs::read(&request.inputs, arena)?;
    let window = match request.output_region {
        None => None,
        Some(region) if overlaps(region, request) => {
            return Err(Failure::input("the output region overlaps an input"));
        }
        Some(region) => arena.and_then(|arena| arena.window(region)),
    };
    let mut outputs = Outputs::shared(window, bytes_max);
    let forward = model.run(&inputs, &mut outputs)?;
    Ok(RunnerInferred {
        id: request.id,
        outputs: outputs.finish(),
        forward_micros: micros(forward),
    })
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

fn overlaps(region: SharedRange, request: &RunnerInfer) -> bool {
    let end = |range: &SharedRange| range.offset.saturating_add(range.bytes);
    let mut ranges = request.inputs.iter().flat_map(|input| &input.shared);
    ranges.any(|range| range.offset < end(&region) && region.offset < end(range))
}

/// The response that carries a failure.
pub(crate) fn failed(id: u64, failure: Failure) -> Response {
    Response::Failed(RunnerFailed {
        id,
        code: failure.code.into(),
        message: failure.message,
    })
}

fn load(
    channel: &mut Channel,
    runtime: &mut dyn Runtime,
    request: &RunnerLoad,
    options: &Options,
) -> Result<(Box<dyn Model>, RunnerLoaded), Failure> {
    let started = Instant::now();
    let mut artifact = channel.raw(request.artifact_bytes);
    let outcome = runtime.load(&mut artifact, request);
    // Read to the end in any case, so that the supervisor is never left writing.
    io::copy(&mut artifact.by_ref(), &mut io::sink())
        .map_err(|error| Failure::new(FailureCode::Protocol, format!("receiving the artifact: {error}")))?;
    let model = outcome?;
    if options.stateless {
        stateless::enter()?;
    }
    let load_micros = micros(started.elapsed());
    Ok((model, RunnerLoaded { load_micros }))
}

fn out_of_order() -> Failure {
    Failure::new(
        FailureCode::Protocol,
        "request out of order: load must come first and only once, and the self test requires isolation",
    )
}
