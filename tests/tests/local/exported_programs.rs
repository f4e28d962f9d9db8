//! `import` and `evaluate` convert the programs of `torch.export`. The cases are in `tests/transformers/exported_programs.py`.

use anyhow::Result;
use fieldmark_tests::{Programs, transformers_script, with_transformers};

#[test]
#[ignore = "slow: needs PyTorch, and installs its ONNX exporter"]
fn exported_programs_predict_as_in_pytorch_or_are_refused() -> Result<()> {
    let Some(programs) = with_transformers(&Programs::beside_this_test()?) else {
        return Ok(());
    };
    transformers_script(&programs, "transformers/exported_programs.py", &[])
}
