//! Runs the kernel of `fieldmark-trees` as an operator of ONNX Runtime, on the session's threads.

use std::sync::{Arc, Mutex};

use fieldmark_trees::{DOMAIN, Forest, INDEX, OPERATOR, Rows};
use ort::operator::{
    ComputeContext, Kernel, KernelContext, Operator, OperatorDomain, OperatorInput, OperatorOutput,
};
use ort::value::TensorElementType;

/// Waking another thread pays only for at least this many rows.
const THREAD_ROWS_MIN: usize = 256;

/// The operator for a model's `forests`, for both precisions of input.
pub(crate) fn domain(forests: Vec<Forest>, threads: usize) -> ort::Result<OperatorDomain> {
    let forests = Vec::from_iter(forests.into_iter().map(Arc::new));
    let operator = |input| ForestOperator {
        forests: forests.clone(),
        input,
        threads,
    };
    OperatorDomain::new(DOMAIN)?
        .add(operator(TensorElementType::Float32))?
        .add(operator(TensorElementType::Float64))
}

struct ForestOperator {
    forests: Vec<Arc<Forest>>,
    input: TensorElementType,
    threads: usize,
}

struct ForestKernel {
    forest: Arc<Forest>,
    input: TensorElementType,
    threads: usize,
}

impl Operator for ForestOperator {
    type Kernel<'attr> = ForestKernel;

    fn name(&self) -> &str {
        OPERATOR
    }

    fn inputs(&self) -> impl IntoIterator<Item = OperatorInput> {
        [OperatorInput::required(self.input)]
    }

    fn outputs(&self) -> impl IntoIterator<Item = OperatorOutput> {
        [OperatorOutput::required(TensorElementType::Float32)]
    }

    fn create_kernel<'attr>(&self, context: &KernelContext<'attr>) -> ort::Result<ForestKernel> {
        let forest = context
            .get::<i64>(INDEX)
            .and_then(|index| self.forests.get(usize::try_from(index).ok()?))
            .ok_or_else(|| ort::Error::new("the index of a tree ensemble is out of range"))?;
        if forest.is_double() && self.input != TensorElementType::Float64 {
            return Err(ort::Error::new(
                "a tree ensemble with FP64 attributes needs an FP64 input",
            ));
        }
        Ok(ForestKernel {
            forest: Arc::clone(forest),
            input: self.input,
            threads: self.threads,
        })
    }
}

impl Kernel for ForestKernel {
    fn compute(&mut self, context: &ComputeContext) -> ort::Result<()> {
        let missing = || ort::Error::new("a tree ensemble needs one input and one output");
        let (forest, input) = (&*self.forest, context.input(0)?.ok_or_else(missing)?);
        let (count, width) = match **input.shape() {
            // ONNX Runtime reads only the first value of a vector.
            [length] => (1, length.min(1)),
            [count, width] => (count, width),
            _ => {
                return Err(ort::Error::new(
                    "the input of a tree ensemble must be a vector or a matrix",
                ));
            }
        };
        let [count, width] = [count, width].map(|length| usize::try_from(length).unwrap_or(0));
        if width < forest.width_min() {
            return Err(ort::Error::new(format!(
                "a tree ensemble reads {} features, but its input has {width}",
                forest.width_min()
            )));
        }
        let rows = match self.input {
            TensorElementType::Float64 => Rows::Double(input.try_extract_tensor()?.1),
            _ => Rows::Single(input.try_extract_tensor()?.1),
        };
        let mut output = context
            .output(0, [count, forest.outputs()])?
            .ok_or_else(missing)?;
        let (_, predictions) = output.try_extract_tensor_mut::<f32>()?;

        let share = count.div_ceil(self.threads).max(THREAD_ROWS_MIN);
        let parts = Mutex::new(predictions.chunks_mut(share * forest.outputs()).enumerate());
        context.par_for(count.div_ceil(share), 0, |_| {
            if let Some((part, predictions)) = parts.lock().ok().and_then(|mut parts| parts.next()) {
                forest.predict(rows.after(part * share * width), width, predictions);
            }
        })
    }
}

#[cfg(test)]
mod tests;
