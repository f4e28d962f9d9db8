//! Tensors of the protocol to values of ONNX Runtime and back.
//!
//! An input in shared memory is used where it lies; others are copied once, into memory of ONNX Runtime's own.
#![expect(
    unsafe_code,
    reason = "values over shared memory, and filling values of ONNX Runtime's own"
)]

use crate::thrown;
use bytes::Bytes;
use fieldmark_sandbox::{Content, Datatype, Dense, Failure, FailureCode, Input, Outputs};
use half::{bf16, f16};
use ort::AsPointer as _;
use ort::memory::{Allocator, MemoryInfo};
use ort::session::SessionInputValue;
use ort::value::{
    DynTensor, DynTensorValueType, DynValue, Shape, TensorElementType, TensorRefMut, ValueType,
};
use std::io::Write as _;

/// What ONNX Runtime's element types are called in the protocol.
const ELEMENTS: [(Datatype, TensorElementType); 14] = [
    (Datatype::Bool, TensorElementType::Bool),
    (Datatype::Uint8, TensorElementType::Uint8),
    (Datatype::Uint16, TensorElementType::Uint16),
    (Datatype::Uint32, TensorElementType::Uint32),
    (Datatype::Uint64, TensorElementType::Uint64),
    (Datatype::Int8, TensorElementType::Int8),
    (Datatype::Int16, TensorElementType::Int16),
    (Datatype::Int32, TensorElementType::Int32),
    (Datatype::Int64, TensorElementType::Int64),
    (Datatype::Fp16, TensorElementType::Float16),
    (Datatype::Bf16, TensorElementType::Bfloat16),
    (Datatype::Fp32, TensorElementType::Float32),
    (Datatype::Fp64, TensorElementType::Float64),
    (Datatype::Bytes, TensorElementType::String),
];

/// The element type of a datatype.
fn element(datatype: Datatype) -> TensorElementType {
    let found = ELEMENTS.iter().find(|(known, _)| *known == datatype);
    found.map_or(TensorElementType::Float32, |(_, element)| *element)
}

/// The protocol's name of an element type.
pub(crate) fn name(element: TensorElementType) -> &'static str {
    let found = ELEMENTS.iter().find(|(_, known)| *known == element);
    found.map_or(
        "a datatype that the protocol does not support",
        |(datatype, _)| datatype.name(),
    )
}

/// Hands an input to ONNX Runtime; `expected` is what the graph says of it.
pub(crate) fn to_onnx<'a>(input: &Input<'a>, expected: &ValueType) -> Result<SessionInputValue<'a>, Failure> {
    let wrong = |error: ort::Error| thrown(FailureCode::Input, &error);
    let given = match &input.content {
        Content::Dense(dense) => element(dense.datatype),
        Content::Texts(_) => TensorElementType::String,
    };
    match expected.tensor_type() {
        Some(wanted) if wanted != given => {
            return Err(Failure::input(format!(
                "input {:?} is {}, but the model expects {}",
                input.name,
                name(given),
                name(wanted)
            )));
        }
        _ => {}
    }
    match &input.content {
        Content::Texts(texts) => to_texts(input, texts).map(SessionInputValue::from),
        Content::Dense(dense) => match dense.in_place() {
            Some(bytes) => over(bytes, input.shape, dense.datatype).map_err(wrong),
            None => filled(dense, input.shape)
                .map(SessionInputValue::from)
                .map_err(wrong),
        },
    }
}

/// `Tensor::from_string_array` would allocate twice for each string, which takes longer than a small model's prediction.
fn to_texts(input: &Input<'_>, texts: &[Bytes]) -> Result<DynTensor, Failure> {
    let mut terminated = Vec::with_capacity(texts.iter().map(|text| text.len() + 1).sum());
    let mut starts = Vec::with_capacity(texts.len());
    for text in texts {
        starts.push(terminated.len());
        terminated.extend_from_slice(text);
        terminated.push(0);
    }
    // Categories are short, so checking them together is much faster.
    let zeros = terminated.iter().filter(|byte| **byte == 0).count();
    let are_valid = zeros == texts.len() && std::str::from_utf8(&terminated).is_ok();
    for (at, text) in texts.iter().enumerate().take_while(|_| !are_valid) {
        let invalid =
            |problem: &str| Failure::input(format!("input {:?}: string {at} {problem}", input.name));
        std::str::from_utf8(text).map_err(|_| invalid("is not valid UTF-8"))?;
        if text.contains(&0) {
            return Err(invalid("contains a NUL character"));
        }
    }
    let pointers = Vec::from_iter(
        starts
            .iter()
            .map(|start| terminated.as_ptr().wrapping_add(*start).cast()),
    );
    let wrong = |error: ort::Error| thrown(FailureCode::Input, &error);
    let shape = Shape::from(input.shape);
    let mut tensor =
        DynTensor::new(&Allocator::default(), TensorElementType::String, shape).map_err(wrong)?;
    // SAFETY: each pointer is to a NUL-terminated string in `terminated`, which the call copies. It refuses a count that is not the
    // tensor's.
    let filled = unsafe {
        let status = (ort::api().FillStringTensor)(tensor.ptr_mut(), pointers.as_ptr(), pointers.len());
        ort::Error::result_from_status(status)
    };
    filled.map(|()| tensor).map_err(wrong)
}

/// A value over bytes that stay mapped for the life of the process.
fn over<'a>(bytes: &'a [u8], shape: &[i64], datatype: Datatype) -> ort::Result<SessionInputValue<'a>> {
    macro_rules! of {
        ($element:ty) => {{
            let start = bytes.as_ptr().cast_mut().cast();
            // SAFETY: the bytes are as many as shape and datatype say (checked with the input), aligned for
            // it, and in shared memory, which is writable and never unmapped.
            let value = unsafe {
                TensorRefMut::<$element>::from_raw(MemoryInfo::default(), start, Shape::from(shape))
            }?;
            Ok(SessionInputValue::from(value))
        }};
    }
    match datatype {
        Datatype::Bool => of!(bool),
        Datatype::Uint8 => of!(u8),
        Datatype::Uint16 => of!(u16),
        Datatype::Uint32 => of!(u32),
        Datatype::Uint64 => of!(u64),
        Datatype::Int8 => of!(i8),
        Datatype::Int16 => of!(i16),
        Datatype::Int32 => of!(i32),
        Datatype::Int64 => of!(i64),
        Datatype::Fp16 => of!(f16),
        Datatype::Bf16 => of!(bf16),
        Datatype::Fp32 => of!(f32),
        Datatype::Fp64 => of!(f64),
        Datatype::Bytes => Err(ort::Error::new("expected numbers, found strings")),
    }
}

/// A value of ONNX Runtime's own, with the parts copied into it.
fn filled(dense: &Dense<'_>, shape: &[i64]) -> ort::Result<DynTensor> {
    let mut tensor = DynTensor::new(&Allocator::default(), element(dense.datatype), Shape::from(shape))?;
    let (start, bytes) = (tensor.data_ptr_mut().cast::<u8>(), dense.bytes());
    if bytes > 0 && !start.is_null() {
        // SAFETY: a new tensor of this shape and element type has exactly these bytes, and nobody else knows it.
        dense.copy_to(unsafe { std::slice::from_raw_parts_mut(start, bytes) });
    }
    Ok(tensor)
}

/// The shape of tensors concatenated along their first axis; `None` unless they agree in everything else.
pub(crate) fn concatenated_shape(values: &[DynValue]) -> Option<Vec<i64>> {
    let (first, others) = values.split_first()?;
    let mut all = first.dtype().tensor_shape()?.to_vec();
    for value in others {
        let (rows, sizes) = value.dtype().tensor_shape()?.split_first()?;
        let (total, expected) = all.split_first_mut()?;
        if sizes != expected || value.dtype().tensor_type() != first.dtype().tensor_type() {
            return None;
        }
        *total = total.checked_add(*rows)?;
    }
    Some(all)
}

/// Checks an output and passes it on. `values` are its parts along the first axis, usually one.
pub(crate) fn from_onnx(name: String, values: &[DynValue], outputs: &mut Outputs<'_>) -> Result<(), Failure> {
    let fault = |error: ort::Error| thrown(FailureCode::Output, &error);
    let element = values.first().and_then(|value| value.dtype().tensor_type());
    let Some((ty, shape)) = element.zip(concatenated_shape(values)) else {
        return Err(Failure::output(format!(
            "output {name:?} is not a tensor; export scikit-learn classifiers with options={{'zipmap': False}}"
        )));
    };
    if ty == TensorElementType::String {
        let mut texts = Vec::new();
        for value in values {
            let (_, part) = value.try_extract_strings().map_err(fault)?;
            texts.extend(part.into_iter().map(String::into_bytes));
        }
        return outputs.texts(name, shape, texts);
    }
    let Some((datatype, _)) = ELEMENTS.iter().find(|(_, known)| *known == ty) else {
        return Err(Failure::output(format!(
            "output {name:?} has element type {ty}, which the protocol does not support"
        )));
    };
    let parts = values.iter().map(|value| dense_bytes(&name, value, *datatype));
    let parts: Vec<&[u8]> = parts.collect::<Result<_, _>>()?;
    outputs.dense(name, *datatype, shape, |mut target| {
        let copied = parts.iter().try_for_each(|part| target.write_all(part));
        copied.map_err(|_| Failure::output("an output is larger than its shape"))
    })
}

/// The elements of a tensor of numbers.
fn dense_bytes<'v>(name: &str, value: &'v DynValue, datatype: Datatype) -> Result<&'v [u8], Failure> {
    let tensor = value.view().downcast::<DynTensorValueType>();
    let tensor = tensor.map_err(|error| thrown(FailureCode::Output, &error))?;
    if !tensor.memory_info().is_cpu_accessible() {
        return Err(Failure::output(format!("output {name:?} is not in host memory")));
    }
    let start = tensor.data_ptr().cast::<u8>();
    let bytes = tensor.shape().num_elements() * datatype.width().unwrap_or(0);
    if bytes == 0 || start.is_null() {
        return Ok(&[]);
    }
    // SAFETY: a dense tensor of this shape and element type has exactly these bytes, which live as long as `value`.
    Ok(unsafe { std::slice::from_raw_parts(start, bytes) })
}
