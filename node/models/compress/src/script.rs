//! The scripts in Python, each with the lock of its environment, and the form in which they are given tensors.

use std::path::{PathBuf, absolute};

use fieldmark_package::job::{Job, option};
use fieldmark_package::python::{Environments, Interpreter, Lock};
use fieldmark_package::{PackageError, RunnerBuilder};
use fieldmark_supervisor::Runtime;
use fieldmark_tensors::{Elements, Tensor};
use serde_json::{Value, json};

use crate::ConvertError;

/// Versions of Python for which every locked package has a wheel.
const PYTHONS: [&str; 5] = ["3.10", "3.11", "3.12", "3.13", "3.14"];

/// Prefix of the reason with which `applicability.py` exits.
const NOT_APPLICABLE: &str = "not applicable: ";

/// Quantization, half precision, and the format for phones.
pub(crate) const ONNX_TOOLS: Script = Script {
    title: "ONNX Runtime's tools",
    source: include_str!("tools/onnx_tools.py"),
    lock: include_str!("tools/onnx.lock"),
};

/// From TorchScript to ONNX.
pub(crate) const TORCH_EXPORT: Script = Script {
    title: "torch.onnx",
    source: include_str!("tools/torch_export.py"),
    lock: include_str!("tools/torch.lock"),
};

/// A script with what it imports.
#[derive(Debug)]
pub(crate) struct Script {
    title: &'static str,
    source: &'static str,
    lock: &'static str,
}

impl Script {
    /// The interpreter, and the folder of the environment, which is built if it is not there.
    pub(crate) async fn environment(
        &self,
        builder: &RunnerBuilder,
    ) -> Result<(Interpreter, PathBuf), ConvertError> {
        let interpreter = Interpreter::find(&builder.python).map_err(PackageError::from)?;
        if !PYTHONS
            .iter()
            .any(|version| interpreter.fits(Some(version)).is_ok())
        {
            let (path, found) = (interpreter.executable.display(), &interpreter.version);
            return Err(ConvertError::Missing {
                program: "Python 3.10 to 3.14",
                fix: format!(
                    "it is needed to run {}, but {path} is {found}; specify an interpreter with --python",
                    self.title
                ),
            });
        }
        let lock = Lock::parse(self.lock).map_err(|source| PackageError::Lock {
            path: self.title.into(),
            source,
        })?;
        let folder = absolute(builder.home.join("environments")).map_err(ConvertError::io(&builder.home))?;
        let environments = Environments::in_folder(folder).without_dependencies();
        let ready = environments.ready(&lock, &interpreter, &builder.config, &builder.progress);
        let folder = Box::pin(ready).await?;
        Ok((interpreter, folder))
    }

    /// Runs it on the files of a job; it finds `order` beside them.
    pub(crate) async fn run(&self, job: &Job<'_>, order: &Value) -> Result<(), ConvertError> {
        let (interpreter, environment) = self.environment(job.builder).await?;
        job.write("tool.py", self.source.as_bytes())?;
        job.write("given.py", include_bytes!("tools/given.py"))?;
        job.write("applicability.py", include_bytes!("tools/applicability.py"))?;
        job.write("order.json", order.to_string().as_bytes())?;
        let arguments = [
            "--entry=tool.py".into(),
            option("interpreter", &interpreter.executable),
            option("environment", &environment),
        ];
        let ended = Box::pin(job.run(self.title, &Runtime::Python, &arguments)).await;
        ended.map_err(|error| classified(error.into()))
    }
}

/// Tells a method that does not apply from a tool that failed.
fn classified(error: ConvertError) -> ConvertError {
    if let ConvertError::Tool { cause, .. } = &error
        && let Some(reason) = cause.strip_prefix(NOT_APPLICABLE)
    {
        let reason = reason.to_owned();
        return ConvertError::NotApplicable { reason };
    }
    error
}

/// Requests as `given.py` reads them: numbers in files of the job, all else in what is returned.
pub(crate) fn requests(job: &Job<'_>, requests: &[Vec<Tensor>]) -> Result<Value, ConvertError> {
    let mut files = 0;
    let mut described = |tensor: &Tensor| {
        let (name, datatype, shape) = (&tensor.name, tensor.datatype.name(), &tensor.shape);
        if let Elements::Texts(texts) = &tensor.elements {
            let texts: Vec<_> = texts.iter().map(|text| String::from_utf8_lossy(text)).collect();
            return Ok(json!({ "name": name, "shape": shape, "texts": texts }));
        }
        files += 1;
        let file = format!("{files}.bin");
        job.write(&file, &tensor.elements.to_bytes())?;
        Ok(json!({ "name": name, "shape": shape, "datatype": datatype, "file": file }))
    };
    let each = |request: &Vec<Tensor>| request.iter().map(&mut described).collect::<Result<Value, _>>();
    requests.iter().map(each).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_method_that_does_not_apply_is_not_reported_as_a_failure_of_the_tool() {
        let message = |cause: &str| {
            let cause = cause.to_owned();
            classified(ConvertError::Tool { tool: "tool", cause }).to_string()
        };
        assert_eq!(message("not applicable: trees"), "not applicable: trees");
        assert_eq!(message("ValueError: no"), "tool: ValueError: no");
        let script = include_str!("tools/applicability.py");
        assert!(script.contains(&format!("PREFIX = {NOT_APPLICABLE:?}")));
    }

    #[test]
    fn the_locks_are_read_and_have_the_versions_of_the_runners() {
        let version = |script: &Script, name: &str| {
            let lock = Lock::parse(script.lock).unwrap();
            let found = lock.requirements().find(|found| found.name == name).cloned();
            found.unwrap().version
        };
        let setup = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../xtask/src/setup");
        let pinned = std::fs::read_dir(setup).unwrap().flatten();
        let pinned: String = pinned
            .filter_map(|file| std::fs::read_to_string(file.path()).ok())
            .collect();
        assert_eq!(version(&ONNX_TOOLS, "onnxruntime"), crate::ONNX_RUNTIME);
        let newer = format!(
            "onnxruntime=={} ; python_full_version >= '3.14'",
            crate::ONNX_RUNTIME_PYTHON_314
        );
        assert!(ONNX_TOOLS.lock.contains(&newer));
        // Every runner must load what the tools write.
        let runner = include_str!("../../../runtime/runners/onnx/src/library.rs");
        let minor = crate::ONNX_RUNTIME.split('.').nth(1).unwrap();
        assert!(runner.contains(&format!("const MINOR_MIN: u32 = {minor};")));
        assert!(pinned.contains(&format!("torch=={}", version(&TORCH_EXPORT, "torch"))));
    }
}
