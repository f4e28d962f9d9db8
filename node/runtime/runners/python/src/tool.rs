//! `--work FOLDER`: the entry is a script that converts a model, and runs once to its end.
//!
//! It has what a release has, and one folder that it may write to.

use std::path::Path;

use fieldmark_sandbox::isolation::{Calls, Files, Grant, LayerError, Plan};
use serde_json::json;

use crate::{Arguments, DESCRIPTORS_MAX, ENVIRONMENT, PACKAGE, become_interpreter, bootstrap, grants};

/// Where it finds the folder that it writes to.
const WORK: &str = "/work";
/// Longest file that it may write: ONNX keeps at most 2 GiB in one, and its tools a little more on the way.
const FILE_BYTES_MAX: u64 = 8 << 30;

/// Turns this process into the interpreter that runs the script. Returns only on failure.
pub(crate) fn run(arguments: &Arguments, work: &Path) -> LayerError {
    let options = &arguments.options;
    let grant = |outside: Option<&Path>, inside| {
        Grant::at(outside.unwrap_or(Path::new(".")), inside, options.isolation)
    };
    let package = grant(arguments.package.as_deref(), PACKAGE);
    let environment = grant(arguments.environment.as_deref(), ENVIRONMENT);
    let work = grant(Some(work), WORK);
    let settings = json!({
        "entry": package.inside.join(&arguments.entry),
        "environment": environment.inside,
        "import_paths": arguments.adapter.import_path,
        "work": work.inside,
    });
    let mut variables = grants::variables(&options.threads.to_string(), options.isolation);
    for name in ["HOME", "TMPDIR"] {
        variables.insert(name.to_owned(), work.inside.display().to_string());
    }
    let executable = grants::interpreter(&arguments.interpreter);
    let plan = Plan {
        descriptors_max: DESCRIPTORS_MAX,
        file_bytes_max: FILE_BYTES_MAX,
        files: Files::Granted {
            read_only: grants::shared()
                .into_iter()
                .chain([package, environment])
                .chain(arguments.adapter.grants(&executable))
                .collect(),
            executable,
            writable: vec![work],
        },
        calls: Calls::Interpreter,
        ..Plan::new(options)
    };
    become_interpreter(
        &arguments.interpreter,
        &plan,
        settings,
        bootstrap::TOOL,
        &variables,
    )
}
