//! Makes a module return its last hidden layer, by replacing the linear layer that follows it with the identity.

use fieldmark_sandbox::{Failure, FailureCode};
use tch::{CModule, TchError, Tensor};

use crate::thrown;

/// Replaces the matrix named `weight` with the identity, and the bias of the same layer with zeros.
///
/// # Errors
/// With the code `Artifact` if the module has no such matrix.
pub(crate) fn expose(module: &CModule, weight: &str) -> Result<(), Failure> {
    let failed = |error: TchError| thrown(FailureCode::Artifact, &error);
    let _guard = tch::no_grad_guard();
    let parameters = module.named_parameters().map_err(failed)?;
    // A shallow clone shares its implementation with the module's parameter.
    let find = |wanted: &str| {
        let found = parameters.iter().find(|(name, _)| name == wanted);
        found.map(|(_, parameter)| parameter.shallow_clone())
    };
    let missing = || {
        let message =
            format!("the model has no linear layer with the weight {weight:?}; correct `layer` in [head]");
        Failure::new(FailureCode::Artifact, message)
    };
    let mut matrix = find(weight).ok_or_else(missing)?;
    let (_, width) = matrix.size2().map_err(|_| missing())?;
    let options = (matrix.f_kind().map_err(failed)?, matrix.device());
    let identity = Tensor::f_eye(width, options).map_err(failed)?;
    matrix.f_set_data(&identity).map_err(failed)?;
    let layer = weight.strip_suffix("weight");
    if let Some(mut bias) = layer.and_then(|layer| find(&format!("{layer}bias"))) {
        let zeros = Tensor::f_zeros([width], options).map_err(failed)?;
        bias.f_set_data(&zeros).map_err(failed)?;
    }
    Ok(())
}
