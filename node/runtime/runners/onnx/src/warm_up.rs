//! Opens ONNX Runtime and runs a model of our own once, with one thread, while files can still be opened.

use crate::load::{Settings, session};
use fieldmark_sandbox::{Device, Library};
use ort::environment::Environment;
use ort::value::Tensor;
use std::path::Path;

/// A field of a protobuf message that holds bytes.
pub(crate) fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let length = u8::try_from(content.len()).unwrap_or(u8::MAX).min(0x7f);
    [&[number << 3 | 2, length], content].concat()
}

/// A field of a protobuf message that holds a small number.
pub(crate) fn number(field: u8, value: u8) -> Vec<u8> {
    vec![field << 3, value]
}

/// The model `y = x · x`, a product of FP32 matrices of any size: a heavy kernel, so that its choice is made.
pub(crate) fn product() -> Vec<u8> {
    binary(b"MatMul", b"nn", b"nn")
}

/// The model `y = operator(x, x)` of FP32 tensors. Each letter of a shape names a free dimension. Every part is shorter than 128 bytes.
fn binary(operator: &[u8], input_shape: &[u8], output_shape: &[u8]) -> Vec<u8> {
    let value = |name: &[u8], shape: &[u8]| {
        let free = |letter: &u8| field(1, &field(2, &[*letter]));
        let shape = field(2, &shape.iter().flat_map(free).collect::<Vec<u8>>());
        let tensor = field(1, &[number(1, 1), shape].concat());
        [field(1, name), field(2, &tensor)].concat()
    };
    let node = [field(1, b"x"), field(1, b"x"), field(2, b"y"), field(4, operator)].concat();
    let graph = [
        field(1, &node),
        field(2, b"warm-up"),
        field(11, &value(b"x", input_shape)),
        field(12, &value(b"y", output_shape)),
    ]
    .concat();
    [number(1, 8), field(7, &graph), field(8, &number(2, 13))].concat()
}

/// Opens the library and returns the environment, which must be kept.
pub(crate) fn open(library: &Path) -> Result<Environment, String> {
    ort::init_from(library)
        .map_err(|error| unopened(library, &error.to_string()))?
        .with_name("fieldmark")
        .with_telemetry(false)
        .build()
        .map_err(|error| error.to_string())
}

/// Why the library does not open: the loader names what is missing, which ONNX Runtime's crate leaves out.
fn unopened(library: &Path, error: &str) -> String {
    match Library::open(&library.display().to_string()) {
        Err(cause) if cause.contains("libstdc++") => {
            format!(
                "{cause}; install the C++ standard library (on Debian and Ubuntu, the package libstdc++6)"
            )
        }
        Err(cause) => cause,
        Ok(_) => error.to_owned(),
    }
}

/// Rejects a library that has started threads. The sandbox checks this too, but cannot name the cause.
pub(crate) fn require_one_thread() -> Result<(), String> {
    match std::fs::read_dir("/proc/self/task").map(Iterator::count) {
        Ok(2..) => Err("it starts background threads, which the sandbox cannot confine".to_owned()),
        _ => Ok(()),
    }
}

/// Runs the product once, and on CUDA also a convolution and a sum.
pub(crate) fn run(environment: &Environment, settings: &Settings) -> Result<(), String> {
    if compute(environment, settings, &product(), &[2, 2])? != [7.0, 10.0, 15.0, 22.0] {
        return Err("the warm-up multiplication returned a wrong result".to_owned());
    }
    if let Device::Cuda(_) = settings.device {
        convolve(environment, settings)?;
        // Both were computed by NVIDIA's libraries. This launches a kernel of ONNX Runtime, which has none for some cards.
        compute(environment, settings, &binary(b"Add", b"nn", b"nn"), &[2, 2])?;
    }
    Ok(())
}

/// Convolves a tensor with itself. cuDNN loads its engines only now, so a broken installation fails before a request does.
pub(crate) fn convolve(environment: &Environment, settings: &Settings) -> Result<(), String> {
    let model = binary(b"Conv", b"ccnn", b"cccc");
    // Winograd and FFT convolutions are not exact.
    match compute(environment, settings, &model, &[1, 1, 2, 2])?.as_slice() {
        [sum] if (sum - 30.0).abs() < 0.01 => Ok(()),
        _ => Err("the warm-up convolution returned a wrong result".to_owned()),
    }
}

/// The output of `model` for the numbers 1 to 4 in the given shape.
fn compute(
    environment: &Environment,
    settings: &Settings,
    model: &[u8],
    shape: &[i64],
) -> Result<Vec<f32>, String> {
    let told = |error: ort::Error| error.message().to_owned();
    let mut session = session(environment, settings, model).map_err(told)?;
    let input = Tensor::from_array((shape.to_vec(), vec![1.0_f32, 2.0, 3.0, 4.0])).map_err(told)?;
    let outputs = session.run(vec![("x", input)]).map_err(told)?;
    let output = outputs
        .get("y")
        .and_then(|value| value.try_extract_tensor::<f32>().ok());
    Ok(output.map(|(_, values)| values.to_vec()).unwrap_or_default())
}
