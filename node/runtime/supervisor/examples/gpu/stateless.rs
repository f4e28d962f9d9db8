//! Isolated mode on CUDA: a matrix product (cuBLAS) and a convolution (cuDNN) as stateless graphs with two shapes.

use super::{on, started, write_operator};
use fieldmark_supervisor::{Device, RunnerSpec, Runtime};
use fieldmark_tensors::Tensor;
use std::time::Duration;

const EXTREMES: [f32; 5] = [f32::NAN, f32::INFINITY, f32::MAX, 1e-40, -1.0];

/// Requires the same bits for a probe before and after extreme records, and the CPU's result up to rounding.
pub(crate) async fn run() {
    for (operator, input, output) in [("MatMul", "nn", "nn"), ("Conv", "nnnn", "nnmm")] {
        let record = |side: i64, scale: f32| {
            let shape = vec![side; input.len()];
            let values =
                Vec::from_iter((0..shape.iter().product::<i64>()).map(|at| scale / (1 + at % 17) as f32));
            vec![Tensor::fp32("x", shape, &values)]
        };
        let folder = tempfile::tempdir().unwrap();
        let path = write_operator(folder.path(), operator, input.as_bytes(), output.as_bytes());
        let mut spec = RunnerSpec::new(operator, Runtime::Onnx, path).private(record(16, 0.0));
        spec.smaller_samples = vec![(7, record(7, 0.0))];
        spec.stateless = Some(Duration::ZERO);
        spec.allows_gpu = true;
        let cpu = started(spec.clone(), on(Device::Cpu)).await;
        let gpu = started(spec, on(Device::Cuda(0))).await;
        let expected = cpu.infer(record(7, 1.0)).await.unwrap()[0].numbers();
        let probe = gpu.infer(record(7, 1.0)).await.unwrap();
        for (found, expected) in probe[0].numbers().into_iter().zip(expected) {
            assert!(
                (found / expected - 1.0).abs() < 1e-4,
                "{operator}: {found}, not {expected}"
            );
        }
        for extreme in EXTREMES {
            let chunk = vec![record(16, extreme), record(7, extreme), record(7, 1.0)];
            let result = gpu.infer_each(chunk).await.unwrap();
            assert_eq!(
                result.outputs[2].as_ref(),
                Some(&probe),
                "{operator} after {extreme}"
            );
        }
        assert_eq!(gpu.status().device, "cuda:0");
        assert_eq!(gpu.status().restarts, 0);
        super::table::require_confined(&gpu).await;
        println!("isolated mode, {operator}: identical outputs before and after extreme records");
    }
}
