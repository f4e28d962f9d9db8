//! Carries over what MLflow's server returned for a model, as `[mlflow]` of its manifest.

use fieldmark_protocol::manifest::{Mlflow, Returned, Role};

use super::Draft;

/// For the flavors that return raw tensors. The converter describes the others (`saved/pyfunc.py`).
pub(super) fn of_tensor_flavor(mlmodel: &str) -> Option<Returned> {
    let parsed: serde_norway::Value = serde_norway::from_str(mlmodel).ok()?;
    match parsed
        .get("flavors")?
        .get("python_function")?
        .get("loader_module")?
        .as_str()?
    {
        "mlflow.onnx" => Some(Returned::NamedTensors),
        "mlflow.pytorch" => Some(Returned::Tensor),
        _ => None,
    }
}

impl Draft {
    /// Takes the converter's description, or else what the `flavor` returns. Classes that `--labels` has named are served by name.
    pub(super) fn take_mlflow(&mut self, flavor: Option<Returned>) {
        let converted = self.conversion.as_ref().and_then(|found| found.mlflow.clone());
        self.mlflow = converted.unwrap_or(Mlflow {
            predictions: flavor,
            params: Vec::new(),
        });
        let is_renamed = self.outputs.iter().any(|output| output.role == Some(Role::Index));
        let is_class = |form: &mut Returned| matches!(form, Returned::BooleanClass | Returned::FloatClass);
        self.mlflow
            .predictions
            .take_if(|form| is_renamed && is_class(form));
        self.notes.extend(self.mlflow.predictions.map(|form| match form {
            Returned::Unsupported => "predictions: the converted model does not compute what MLflow returns for it, so /invocations \
                 refuses requests; remove [mlflow] from the manifest to serve its classes or values there"
                .to_owned(),
            form => format!("predictions: /invocations returns them in MLflow's form ({})", form.name()),
        }));
    }
}
