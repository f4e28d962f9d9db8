//! Times the kernel alone on the only ensemble of a model, for `cargo xtask bench trees`.
//!
//! `trees MODEL ROWS WIDTH PREDICTIONS` reads a matrix of FP64, writes its predictions as FP32, and prints the fewest seconds of five runs.

use std::error::Error;
use std::time::Instant;
use std::{env, fs};

use fieldmark_trees::{Rows, extract};

/// As in a request of `evaluate`.
const BATCH_ROWS: usize = 4_096;
const RUNS: usize = 5;

#[expect(clippy::print_stdout, reason = "the benchmark reads it")]
fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(env::args().skip(1));
    let [model, rows, width, out] = arguments.as_slice() else {
        return Err("usage: trees MODEL ROWS WIDTH PREDICTIONS".into());
    };
    let forest = extract(&fs::read(model)?).and_then(|mut found| found.forests.pop());
    let (forest, width) = (
        forest.ok_or("the kernel does not cover this model")?,
        width.parse()?,
    );
    let values = Vec::from_iter(
        fs::read(rows)?
            .as_chunks()
            .0
            .iter()
            .copied()
            .map(f64::from_le_bytes),
    );
    let mut predictions = vec![0.0; values.len() / width * forest.outputs()];
    let mut fewest = f64::INFINITY;
    for _ in 0..RUNS {
        let started = Instant::now();
        let batches = predictions.chunks_mut(BATCH_ROWS * forest.outputs());
        for (rows, predictions) in values.chunks(BATCH_ROWS * width).zip(batches) {
            forest.predict(Rows::Double(rows), width, predictions);
        }
        fewest = fewest.min(started.elapsed().as_secs_f64());
    }
    fs::write(
        out,
        Vec::from_iter(predictions.into_iter().flat_map(f32::to_le_bytes)),
    )?;
    println!("{fewest}");
    Ok(())
}
