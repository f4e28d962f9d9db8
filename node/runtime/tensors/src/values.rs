//! Tensors from and to a JSON value: nested arrays by input name, as samples and people write them, and the tensor objects
//! of the Open Inference Protocol. Elements are read as those of a request are.

use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::json::data::{Collector, check_null};
use crate::json::explained;
use crate::{Datatype, Elements, Tensor, TensorSpec, element_count, fits, numbers};

/// JSON that is not the inputs it should be.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ValueError {
    #[error("invalid JSON: {0}")]
    Json(String),
    /// Not an object of inputs by name.
    #[error("expected an object with one value per input, such as {{\"image\": [[0.0, …]]}}")]
    NoObject,
    /// An input is missing or not known.
    #[error("input '{name}' is {problem}; inputs are {}", known.join(", "))]
    Input {
        name: String,
        /// `missing` or `not known`.
        problem: &'static str,
        /// The inputs there are.
        known: Vec<String>,
    },
    /// A shape that does not fit.
    #[error("input '{name}' has shape {found:?}, expected {expected:?} (-1 is any size)")]
    Shape {
        name: String,
        found: Vec<i64>,
        /// The shape stated.
        expected: Vec<i64>,
    },
    /// Another datatype than the model's.
    #[error("input '{name}' is {found}, expected {expected}")]
    Datatype {
        name: String,
        found: String,
        /// The datatype stated.
        expected: String,
    },
    /// Elements that cannot be read, or are not those of the shape.
    #[error("input '{name}': {problem}")]
    Elements {
        name: String,
        /// What is wrong.
        problem: String,
    },
    /// An output that JSON cannot carry.
    #[error("output '{name}' is not valid UTF-8")]
    Text { name: String },
}

/// A value out of a text.
///
/// # Errors
/// [`ValueError::Json`] saying where, and what to do about NaN.
pub fn parse(text: &str) -> Result<Value, ValueError> {
    serde_json::from_str(text).map_err(|error| ValueError::Json(explained(text, &error)))
}

/// The inputs of a model out of a value: an object of nested arrays by name, or an array of tensor objects of the Open
/// Inference Protocol, `{"name", "shape", "datatype", "data"}`, whose data is flat or nested. `null` is a missing value.
///
/// # Errors
/// [`ValueError`] naming the input.
pub fn read(value: &Value, inputs: &[TensorSpec]) -> Result<Vec<Tensor>, ValueError> {
    match value.as_array() {
        Some(list) => list.iter().map(|tensor| of_protocol(tensor, inputs)).collect(),
        None => by_name(value, inputs),
    }
}

fn by_name(value: &Value, inputs: &[TensorSpec]) -> Result<Vec<Tensor>, ValueError> {
    let object = value.as_object().ok_or(ValueError::NoObject)?;
    for name in object.keys() {
        named(name, inputs)?;
    }
    let one = |spec: &TensorSpec| {
        let value = object
            .get(&spec.name)
            .ok_or_else(|| unfit(&spec.name, "missing", inputs))?;
        tensor(spec, value, None, inputs)
    };
    inputs.iter().map(one).collect()
}

fn of_protocol(value: &Value, inputs: &[TensorSpec]) -> Result<Tensor, ValueError> {
    let name = value.get("name").and_then(Value::as_str);
    let spec = named(name.ok_or(ValueError::NoObject)?, inputs)?;
    let wrong = |problem: &str| ValueError::Elements {
        name: spec.name.clone(),
        problem: problem.to_owned(),
    };
    if let Some(datatype) = value.get("datatype")
        && datatype.as_str() != Some(&spec.datatype)
    {
        return Err(ValueError::Datatype {
            name: spec.name.clone(),
            found: datatype
                .as_str()
                .unwrap_or("not a string")
                .chars()
                .take(40)
                .collect(),
            expected: spec.datatype.clone(),
        });
    }
    let sizes = |shape: &Value| shape.as_array()?.iter().map(Value::as_i64).collect::<Option<_>>();
    let shape = match value.get("shape") {
        None => None,
        Some(shape) => Some(sizes(shape).ok_or_else(|| wrong("its shape must be an array of integers"))?),
    };
    let data = value.get("data").ok_or_else(|| wrong("it has no data"))?;
    let Some(bytes) = data.get("bytes") else {
        return tensor(spec, data, shape, inputs);
    };
    let bytes = Vec::<u8>::deserialize(bytes).map_err(|error| wrong(&error.to_string()))?;
    let tensor = Tensor {
        name: spec.name.clone(),
        datatype: Datatype::parse(&spec.datatype).ok_or_else(|| wrong("its datatype is invalid"))?,
        shape: shape.ok_or_else(|| wrong("binary data needs a shape"))?,
        elements: Elements::Dense(bytes.into()),
    };
    tensor.check().map_err(|error| wrong(&error.to_string()))?;
    fitting(spec, tensor)
}

fn named<'a>(name: &str, inputs: &'a [TensorSpec]) -> Result<&'a TensorSpec, ValueError> {
    let spec = inputs.iter().find(|spec| spec.name == name);
    spec.ok_or_else(|| unfit(name, "unknown", inputs))
}

fn unfit(name: &str, problem: &'static str, inputs: &[TensorSpec]) -> ValueError {
    ValueError::Input {
        name: name.to_owned(),
        problem,
        known: inputs.iter().map(|spec| spec.name.clone()).collect(),
    }
}

/// One input; its shape is that of the arrays if none is stated.
fn tensor(
    spec: &TensorSpec,
    value: &Value,
    shape: Option<Vec<i64>>,
    inputs: &[TensorSpec],
) -> Result<Tensor, ValueError> {
    let wrong = |problem: String| ValueError::Elements {
        name: spec.name.clone(),
        problem,
    };
    let datatype = Datatype::parse(&spec.datatype).ok_or_else(|| {
        let (found, known) = (&spec.datatype, Datatype::ALL.map(Datatype::name).join(", "));
        wrong(format!("invalid datatype {found}; expected one of {known}"))
    })?;
    let collector = Collector::of(datatype, value).map_err(|error| wrong(error.to_string()))?;
    let shape = shape.unwrap_or_else(|| collector.shape());
    let expected = element_count(&shape).map_err(|error| wrong(error.to_string()))?;
    if collector.has_null {
        let names: Vec<&str> = inputs.iter().map(|input| input.name.as_str()).collect();
        check_null(datatype, &shape, &names).map_err(|why| wrong(why.to_owned()))?;
    }
    let elements = collector.finish(&shape, expected).map_err(wrong)?;
    let tensor = Tensor {
        name: spec.name.clone(),
        datatype,
        shape,
        elements,
    };
    fitting(spec, tensor)
}

fn fitting(spec: &TensorSpec, tensor: Tensor) -> Result<Tensor, ValueError> {
    if fits(&spec.shape, &tensor.shape) {
        return Ok(tensor);
    }
    Err(ValueError::Shape {
        name: tensor.name,
        found: tensor.shape,
        expected: spec.shape.clone(),
    })
}

/// A tensor as [`read`] takes it. If it contains numbers that JSON lacks, such as the NaN of a missing value, its data is
/// `{"bytes": […]}`, little endian.
///
/// # Errors
/// [`ValueError::Text`] for a text that is not UTF-8.
pub fn to_input(tensor: &Tensor) -> Result<Value, ValueError> {
    let mut value = to_protocol(tensor)?;
    let has_null = |data: &&mut Value| data.as_array().is_some_and(|data| data.contains(&Value::Null));
    if let Some(data) = value.get_mut("data").filter(has_null) {
        *data = json!({ "bytes": tensor.elements.to_bytes().to_vec() });
    }
    Ok(value)
}

/// A tensor as an object of the Open Inference Protocol, data flat. Numbers that are not finite are `null`.
///
/// # Errors
/// [`ValueError::Text`] for a text that is not UTF-8.
pub fn to_protocol(tensor: &Tensor) -> Result<Value, ValueError> {
    Ok(json!({
        "name": tensor.name, "datatype": tensor.datatype.name(), "shape": tensor.shape, "data": data(tensor)?,
    }))
}

/// The elements of a tensor as the Open Inference Protocol has them, in row-major order. Numbers that are not finite are
/// `null`.
///
/// # Errors
/// [`ValueError::Text`] for a text that is not UTF-8.
pub fn data(tensor: &Tensor) -> Result<Vec<Value>, ValueError> {
    let bytes = tensor.elements.to_bytes();
    Ok(match (&tensor.elements, tensor.datatype) {
        (Elements::Texts(texts), _) => {
            let text = |bytes| std::str::from_utf8(bytes).map(|text| json!(text));
            let texts = texts.iter().map(|bytes| text(bytes)).collect::<Result<_, _>>();
            texts.map_err(|_| ValueError::Text {
                name: tensor.name.clone(),
            })?
        }
        (_, Datatype::Bool) => bytes.iter().map(|byte| json!(*byte != 0)).collect(),
        (_, Datatype::Uint64) => whole(&bytes, u64::from_le_bytes),
        (_, Datatype::Int64) => whole(&bytes, i64::from_le_bytes),
        (_, datatype @ (Datatype::Fp16 | Datatype::Bf16 | Datatype::Fp32 | Datatype::Fp64)) => {
            numbers(datatype, &bytes).into_iter().map(Value::from).collect()
        }
        #[expect(
            clippy::cast_possible_truncation,
            reason = "whole numbers of at most 32 bits are exact both ways"
        )]
        (_, datatype) => {
            let numbers = numbers(datatype, &bytes).into_iter();
            numbers.map(|number| json!(number as i64)).collect()
        }
    })
}

fn whole<T: Into<Value>>(bytes: &[u8], read: fn([u8; 8]) -> T) -> Vec<Value> {
    let elements = bytes.as_chunks::<8>().0;
    elements.iter().map(|element| read(*element).into()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(datatype: &str, shape: &[i64]) -> [TensorSpec; 1] {
        [TensorSpec {
            name: "x".into(),
            datatype: datatype.into(),
            shape: shape.into(),
        }]
    }

    #[test]
    fn nested_arrays_become_a_tensor_and_come_back_flat() {
        let specs = spec("FP32", &[-1, 2]);
        let tensors = read(&json!({"x": [[1.0, 2], [3, 4.5]]}), &specs).unwrap();
        assert_eq!(tensors, [Tensor::fp32("x", [2, 2], &[1.0, 2.0, 3.0, 4.5])]);
        let back = to_protocol(&tensors[0]).unwrap();
        assert_eq!(back["data"], json!([1.0, 2.0, 3.0, 4.5]));
        assert_eq!(read(&json!([back]), &specs).unwrap(), tensors);
        let nested = json!([{"name": "x", "shape": [2, 2], "data": [[1.0, 2], [3, 4.5]]}]);
        assert_eq!(read(&nested, &specs).unwrap(), tensors);
        for (value, shape) in [(json!(7), &[][..]), (json!([]), &[0]), (json!([[], []]), &[2, 0])] {
            let read = read(&json!({ "x": value }), &spec("INT8", shape)).unwrap();
            assert_eq!(read[0].shape, shape);
        }
    }

    #[test]
    fn missing_values_reach_the_node() {
        let sent = Tensor::fp32("x", [1, 2], &[1.5, f32::NAN]);
        let read = read(&json!([to_input(&sent).unwrap()]), &spec("FP32", &[-1, 2])).unwrap();
        assert_eq!(read[0].elements.to_bytes(), sent.elements.to_bytes());
        let written = super::read(&json!({"x": [[1.5, null]]}), &spec("FP32", &[-1, 2])).unwrap();
        assert_eq!(written[0].elements.to_bytes(), sent.elements.to_bytes());
    }

    #[test]
    fn wrong_inputs_are_named() {
        for (value, sign) in [
            (json!(1), "an object with one value per input"),
            (json!({}), "input 'x' is missing; inputs are x"),
            (json!({"x": [[1, 2]], "y": 1}), "input 'y' is unknown"),
            (json!({"x": [[1, 2], [3]]}), "different lengths"),
            (json!({"x": [1, []]}), "mixes arrays and elements"),
            (json!({"x": [[1, 2, 3]]}), "has shape [1, 3], expected [-1, 2]"),
            (json!({"x": [[1, "a"]]}), "\"a\" is not a valid FP32"),
            (json!({"x": [[1, 1e300]]}), "is not a valid FP32"),
            (json!({"x": [[[1, null], [3, 4]]]}), "only the rows of a table"),
            (
                json!([{"name": "x", "data": [1, 2], "shape": [2, 2]}]),
                "has 2 elements, but its shape [2, 2] needs 4",
            ),
            (
                json!([{"name": "x", "data": [1, 2], "datatype": "INT8"}]),
                "is INT8, expected FP32",
            ),
            (json!([{"name": "x"}]), "no data"),
            (
                json!([{"name": "x", "data": {"bytes": [0, 0, 0, 0]}, "shape": [1, 2]}]),
                "has 4 bytes",
            ),
        ] {
            let said = read(&value, &spec("FP32", &[-1, 2])).unwrap_err().to_string();
            assert!(said.contains(sign), "{value}: {said}");
        }
        let said = parse("{\"x\": [[1, NaN]]}").unwrap_err().to_string();
        assert!(
            said.contains("NaN at line 1 column 12: JSON numbers must be finite"),
            "{said}"
        );
    }

    #[test]
    fn every_datatype_comes_back_as_it_was_written() {
        for (datatype, data) in [
            ("BOOL", json!([true, false])),
            ("UINT8", json!([0, 255])),
            ("INT32", json!([-2_147_483_648_i64, 1])),
            ("UINT64", json!([u64::MAX, 1])),
            ("INT64", json!([i64::MIN, 1])),
            ("FP16", json!([1.0, -0.5])),
            ("BF16", json!([1.0, -0.5])),
            ("FP64", json!([0.1, 1e300])),
            ("BYTES", json!(["good", "über"])),
        ] {
            let tensors = read(&json!({ "x": data }), &spec(datatype, &[2])).unwrap();
            assert_eq!(to_protocol(&tensors[0]).unwrap()["data"], data, "{datatype}");
            assert!(read(&json!({"x": [1e39, {}]}), &spec(datatype, &[2])).is_err());
        }
        let nan = to_protocol(&Tensor::fp32("y", [1], &[f32::NAN])).unwrap();
        assert_eq!(nan["data"], json!([null]));
    }
}
