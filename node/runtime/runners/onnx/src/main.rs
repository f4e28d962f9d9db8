//! `fieldmark-runner-onnx`: the isolated process that loads one ONNX model and answers requests.
//!
//! What it shares with the other runners is `fieldmark-sandbox`'s; here is ONNX Runtime: its library is opened
//! and warmed up before the layers, a model is loaded from streamed bytes, and its outputs are passed on. A
//! model whose weights lie in other files is refused with the reason: there are no files. Where a release comes with a
//! tokenizer, texts become tokens here: the file is a stranger's, as the model is.

mod device_memory;
mod forests;
mod gpu;
mod hidden;
mod library;
mod load;
mod locale;
mod model;
mod tensor;
mod tokens;
mod warm_up;

use clap::Parser;
use fieldmark_sandbox::{Device, Failure, FailureCode, Model, Options, Reach, RunnerLoad, Runtime};
use fieldmark_tokens::TokenizerRuntime;
use ort::environment::Environment;
use std::io::Read;
use std::process::ExitCode;

/// Loads one ONNX model behind isolation and answers requests on descriptor 3. Started by fieldmark-launcher.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    #[command(flatten)]
    options: Options,
    /// Load only the tokenizer, and return tokens.
    #[arg(long)]
    tokenize: bool,
}

/// ONNX Runtime.
#[derive(Default)]
struct Onnx {
    environment: Option<Environment>,
    settings: load::Settings,
    reach: Reach,
}

impl Runtime for Onnx {
    fn name(&self) -> &'static str {
        "onnx"
    }

    fn warm_up(&mut self, options: &Options) -> Result<(), Failure> {
        let broken = |cause: String| Failure::new(FailureCode::Device, cause);
        let library =
            library::find(options.libraries.as_deref(), gpu::provider(options.device)).map_err(broken)?;
        // Version 1.30 and later otherwise start a thread for telemetry, before their API can turn it off.
        gpu::set("ORT_DISABLE_TELEMETRY", "1");
        let unusable = |cause: String| broken(library::unusable(&library, &cause));
        self.environment = Some(warm_up::open(&library).map_err(unusable)?);
        self.settings.threads = 1;
        self.settings.forks = options.private;
        self.settings.is_stateless = options.stateless;
        locale::hold();
        self.try_out()
            .and_then(|()| warm_up::require_one_thread())
            .map_err(unusable)?;
        self.reach = gpu::open(options, &library)?;
        self.settings.is_isolated = options.isolation.has_landlock();
        self.settings.device = options.device;
        self.settings.gpu_memory_bytes_max = options.gpu_memory_bytes_max;
        Ok(())
    }

    fn reach(&self) -> Reach {
        self.reach.clone()
    }

    fn settle(&mut self, threads: u32) -> Result<(), Failure> {
        self.settings.threads = threads;
        match self.settings.device {
            Device::Cpu => Ok(()),
            device => self.open_device().map_err(|cause| gpu::failed(device, &cause)),
        }
    }

    fn load(&mut self, artifact: &mut dyn Read, request: &RunnerLoad) -> Result<Box<dyn Model>, Failure> {
        let environment = self.environment.as_ref().ok_or_else(|| {
            Failure::new(
                FailureCode::Protocol,
                "received a model before ONNX Runtime was loaded",
            )
        })?;
        let model = load::load(environment, &self.settings, artifact, request)?;
        Ok(Box::new(model))
    }
}

impl Onnx {
    /// Runs a model of our own on the GPU. For a stateless graph, that model must take its memory from the zeroing allocator.
    fn open_device(&mut self) -> Result<(), String> {
        let Some(environment) = self.environment.as_ref().filter(|_| self.settings.is_stateless) else {
            return self.try_out();
        };
        let allocator = device_memory::Allocator::for_cuda(environment, &self.settings)?;
        self.settings.stream = Some(allocator.stream);
        self.try_out()?;
        match allocator.is_used() {
            true => Ok(()),
            false => Err("ONNX Runtime ignores the allocator that zeroes GPU memory".to_owned()),
        }
    }

    /// Runs a model of our own once.
    fn try_out(&self) -> Result<(), String> {
        match &self.environment {
            Some(environment) => warm_up::run(environment, &self.settings),
            None => Ok(()),
        }
    }
}

fn main() -> ExitCode {
    let Arguments { options, tokenize } = Arguments::parse();
    match tokenize {
        true => fieldmark_sandbox::run(&mut TokenizerRuntime, &options),
        false => fieldmark_sandbox::run(&mut Onnx::default(), &options),
    }
}

/// What ONNX Runtime answered, for the supervisor. `code` is used unless memory ran out or the caller is to
/// blame.
fn thrown<R>(code: FailureCode, error: &ort::Error<R>) -> Failure {
    let code = match error.code() {
        ort::ErrorCode::InvalidArgument if code == FailureCode::Model => FailureCode::Input,
        _ => code,
    };
    Failure::thrown(code, error.message())
}
