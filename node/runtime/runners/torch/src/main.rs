//! `fieldmark-runner`: the isolated process that loads one TorchScript release and answers requests.
//!
//! It is started by `fieldmark-launcher` with one socket on descriptor 3 and, if any, shared memory on
//! descriptor 4. What it shares with the other runners (the layers, the conversation, their order) is
//! `fieldmark-sandbox`'s; here is libtorch: how it is opened before the layers, and how a module is loaded
//! from streamed bytes and run.

mod arguments;
mod artifact;
mod cuda;
mod hidden;
mod model;
mod module;
mod tensor;
mod texts;
mod training;
mod warm_up;

use clap::Parser;
use fieldmark_sandbox::{Device, Failure, FailureCode, Model, Options, Reach, RunnerLoad, Runtime};
use std::io::Read;
use std::process::ExitCode;

/// Loads one TorchScript release behind isolation and answers requests on descriptor 3. Started by
/// fieldmark-launcher.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    #[command(flatten)]
    options: Options,
}

/// libtorch.
struct Torch {
    device: tch::Device,
    gpu_memory_bytes_max: Option<u64>,
    reach: Reach,
    /// Whether it will fork for each request.
    forks: bool,
}

impl Runtime for Torch {
    fn name(&self) -> &'static str {
        "torchscript"
    }

    fn warm_up(&mut self, options: &Options) -> Result<(), Failure> {
        module::check_version().map_err(|cause| Failure::new(FailureCode::Device, cause))?;
        // A module can read uninitialised memory, where libraries may leave readings of the counter. Those would tell it how long
        // earlier records took.
        if options.private && !cfg!(target_arch = "x86_64") {
            let message = "isolated mode runs TorchScript only on x86-64, where the CPU's counter can be stopped; use an ONNX \
                           release, or trusted mode";
            return Err(Failure::new(FailureCode::Isolation, message));
        }
        self.forks = options.private;
        if let Device::Cuda(number) = options.device {
            self.device = tch::Device::Cuda(usize::try_from(number).unwrap_or(usize::MAX));
            self.gpu_memory_bytes_max = options.gpu_memory_bytes_max;
            self.reach = cuda::open(options)?;
        } else if options.device != Device::Cpu {
            let message = format!(
                "{} is unavailable: TorchScript supports only NVIDIA GPUs; export the model to ONNX",
                options.device
            );
            return Err(Failure::new(FailureCode::Device, message));
        }
        warm_up::run().map_err(|error| thrown(FailureCode::Device, &error))
    }

    fn reach(&self) -> Reach {
        self.reach.clone()
    }

    fn settle(&mut self, threads: u32) -> Result<(), Failure> {
        warm_up::use_threads(threads);
        match self.device {
            tch::Device::Cuda(number) => cuda::settle(number, self.gpu_memory_bytes_max),
            _ => Ok(()),
        }
    }

    fn load(&mut self, artifact: &mut dyn Read, request: &RunnerLoad) -> Result<Box<dyn Model>, Failure> {
        if !self.forks {
            warm_up::optimiser().map_err(|error| thrown(FailureCode::Device, &error))?;
        }
        let mut module = artifact::load(artifact, self.device)?;
        if !request.hidden_layer.is_empty() {
            hidden::expose(&module, &request.hidden_layer)?;
        }
        let arguments = arguments::Arguments::new(&module, request, self.device)?;
        if self.forks {
            if request.training.is_none() {
                module::freeze(&mut module);
            }
            warm_up::plain_executor();
        }
        if let Some(training) = &request.training {
            return Ok(Box::new(training::Trainer::new(module, training, arguments)?));
        }
        let mut model = model::TorchModel::new(module, arguments, request.output_names.clone());
        // Splitting can change the outputs of a dynamically quantised model, and all contributors to a task must compute the same.
        model.is_batchable = !self.forks;
        Ok(Box::new(model))
    }
}

fn main() -> ExitCode {
    let options = Arguments::parse().options;
    let mut torch = Torch {
        device: tch::Device::Cpu,
        gpu_memory_bytes_max: None,
        reach: Reach::default(),
        forks: false,
    };
    fieldmark_sandbox::run(&mut torch, &options)
}

/// What libtorch threw, for the supervisor. `code` is used unless memory ran out.
fn thrown(code: FailureCode, error: &tch::TchError) -> Failure {
    match error {
        tch::TchError::Torch(text) => Failure::thrown(code, text),
        other => Failure::thrown(code, &other.to_string()),
    }
}
