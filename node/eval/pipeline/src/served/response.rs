//! The response to rows: classes and probabilities only where the model states them, and otherwise its raw output.

use std::ops::Range;

use fieldmark_prediction::{Decoder, Prediction, Signature};
use fieldmark_protocol::manifest::{Mlflow, Returned, Role};
use fieldmark_serving::{Failure, Kind, Layout};
use fieldmark_tensors::{Datatype, Tensor, values};
use serde_json::{Map, Value, json};

use super::unusable;

/// Turns a model's outputs into the fields of a response.
#[derive(Debug)]
pub(super) struct Responder {
    decoder: Decoder,
    mlflow: Mlflow,
    /// The name of the first output.
    first: String,
}

impl Responder {
    pub(super) fn new(signature: &Signature) -> Self {
        let first = signature.outputs.first().map(|output| output.name.clone());
        Self {
            decoder: signature.served_decoder(),
            mlflow: signature.rules.mlflow.clone(),
            first: first.unwrap_or_default(),
        }
    }

    /// Refuses a request that sets these `params`, if MLflow would respond differently.
    pub(super) fn check(&self, params: &[String]) -> Result<(), Failure> {
        if self.mlflow.predictions == Some(Returned::Unsupported) {
            return Err(Failure::invalid(
                "the imported model does not compute what MLflow returned for it; to get its classes or values, remove [mlflow] from \
                 its fieldmark.toml, or use /v2/models/NAME/infer",
            ));
        }
        match self.mlflow.params.iter().find(|name| params.contains(name)) {
            Some(name) => Err(Failure::invalid(format_args!(
                "the imported model cannot apply the parameter '{name}'; remove it from 'params'"
            ))),
            None => Ok(()),
        }
    }

    pub(super) fn fields(
        &self,
        outputs: &[Tensor],
        rows: &Range<usize>,
        layout: Layout,
    ) -> Result<Map<String, Value>, Failure> {
        let mut fields = Map::new();
        let mut predictions = match self.decoder.raw_output() {
            Some(name) => by_row(find(outputs, name)?, rows)?
                .into_iter()
                .map(unwrapped)
                .collect(),
            None => self.classify(outputs, rows, &mut fields)?,
        };
        let probabilities = |form: &dyn Fn(&[Value]) -> Option<Value>| {
            let rows = fields.get("probabilities").and_then(Value::as_array);
            let rows = rows.and_then(|rows| {
                rows.iter()
                    .map(|row| form(row.as_array()?))
                    .collect::<Option<Value>>()
            });
            rows.ok_or_else(|| unusable("[mlflow] of its manifest needs probabilities that it does not have"))
        };
        // JSON has no infinity, so the logarithm of 0 is the lowest number.
        let logarithm = |probability: &Value| Some(json!(probability.as_f64()?.ln().max(f64::MIN)));
        match self.mlflow.predictions {
            Some(Returned::Probability) => predictions = probabilities(&|row| row.get(1).cloned())?,
            Some(Returned::Probabilities) => predictions = probabilities(&|row| Some(row.into()))?,
            Some(Returned::LogProbabilities) => {
                predictions = probabilities(&|row| row.iter().map(logarithm).collect())?
            }
            Some(Returned::Tensor) => predictions = shaped(find(outputs, &self.first)?, rows)?.into(),
            Some(Returned::NamedTensors) => predictions = named(outputs, rows, layout)?,
            _ => {}
        }
        fields.insert("predictions".to_owned(), predictions);
        Ok(fields)
    }

    /// Returns the predicted classes, and adds `classes` with `probabilities` or raw `scores`.
    fn classify(
        &self,
        outputs: &[Tensor],
        rows: &Range<usize>,
        fields: &mut Map<String, Value>,
    ) -> Result<Value, Failure> {
        let count = rows.len();
        let decoded = self.decoder.decode(outputs, count).map_err(unusable)?;
        if decoded.len() != count {
            return Err(unusable(format_args!(
                "expected {count} predictions, found {}",
                decoded.len()
            )));
        }
        let is_invalid =
            |one: &Prediction| one.is_invalid() || one.numbers().iter().any(|number| !number.is_finite());
        if let Some(at) = decoded.iter().position(is_invalid) {
            return Err(not_finite(rows.start + at));
        }
        let classes = self.classes();
        let predicted = |prediction: &Prediction| match prediction {
            Prediction::Labels(_, own, cutoff) => {
                let applying = Vec::from_iter(Prediction::applying(own, *cutoff));
                match self.mlflow.predictions {
                    Some(Returned::Indicators) => (0..own.len())
                        .map(|at| u8::from(applying.contains(&at)))
                        .collect(),
                    _ => applying
                        .iter()
                        .filter_map(|at| classes.get(*at).cloned())
                        .collect(),
                }
            }
            Prediction::Class(_, scores) => scores
                .class()
                .and_then(|at| classes.get(at).cloned())
                .unwrap_or_default(),
            other => json!(other.text()),
        };
        let predictions = decoded.iter().map(predicted).collect();
        if let Some((key, scores)) = self.scores(outputs, rows, &decoded)? {
            fields.insert("classes".to_owned(), classes.into());
            fields.insert(key.to_owned(), scores);
        }
        Ok(predictions)
    }

    /// The scores of each class, with their key in the response.
    fn scores(
        &self,
        outputs: &[Tensor],
        rows: &Range<usize>,
        decoded: &[Prediction],
    ) -> Result<Option<(&'static str, Value)>, Failure> {
        let derived = |prediction: &Prediction| match prediction {
            Prediction::Class(_, scores) => json!(scores.probabilities()),
            Prediction::Labels(_, own, _) => json!(own),
            _ => Value::Null,
        };
        let (name, role) = match (&self.decoder, self.decoder.class_scores()) {
            (Decoder::Labels(_), _) | (_, Some((_, Some(Role::Logits)))) => {
                return Ok(Some(("probabilities", decoded.iter().map(derived).collect())));
            }
            (_, Some(scores)) => scores,
            (_, None) => return Ok(None),
        };
        let mut rows = by_row(find(outputs, name)?, rows)?;
        if role != Some(Role::Probabilities) {
            return Ok(Some(("scores", rows.into())));
        }
        for row in rows.iter_mut().filter(|row| row.len() == 1) {
            let first = row.first().and_then(Value::as_f64).map(|second| 1.0 - second);
            row.insert(0, json!(first));
        }
        Ok(Some(("probabilities", rows.into())))
    }

    /// The classes in their JSON type. scikit-learn returns whole classes as numbers.
    fn classes(&self) -> Vec<Value> {
        let typed = |class: &String| {
            let whole = class
                .parse::<i64>()
                .ok()
                .filter(|number| number.to_string() == *class);
            match self.mlflow.predictions {
                Some(Returned::BooleanClass) => fieldmark_node_data::boolean(class).map(Value::from),
                Some(Returned::FloatClass) => class.parse::<f64>().ok().map(Value::from),
                Some(Returned::StringClass) => None,
                _ => whole.map(Value::from),
            }
        };
        let names = self.decoder.classes();
        let typed: Option<Vec<Value>> = names.iter().map(typed).collect();
        typed.unwrap_or_else(|| names.iter().map(|name| json!(name)).collect())
    }
}

fn find<'t>(outputs: &'t [Tensor], name: &str) -> Result<&'t Tensor, Failure> {
    let output = outputs.iter().find(|output| output.name == name);
    output.ok_or_else(|| unusable(format_args!("it has no output '{name}'")))
}

/// The values of an output for each row.
fn by_row(output: &Tensor, rows: &Range<usize>) -> Result<Vec<Vec<Value>>, Failure> {
    let first_row = rows.start;
    let rows = rows.len();
    let all = values::data(output).map_err(unusable)?;
    let counts_rows = output
        .shape
        .first()
        .is_some_and(|first| usize::try_from(*first) == Ok(rows));
    let width = all
        .len()
        .checked_div(rows)
        .filter(|width| *width > 0 && (counts_rows || rows == 1));
    let width = width.ok_or_else(|| {
        let Tensor { name, shape, .. } = output;
        unusable(format_args!(
            "output '{name}' has the shape {shape:?} for {rows} rows"
        ))
    })?;
    match all
        .iter()
        .position(Value::is_null)
        .filter(|_| output.datatype != Datatype::Bytes)
    {
        Some(at) => Err(not_finite(first_row + at / width)),
        None => Ok(all.chunks(width).map(<[Value]>::to_vec).collect()),
    }
}

/// One value by itself, and several as a list.
fn unwrapped(values: Vec<Value>) -> Value {
    <[Value; 1]>::try_from(values).map_or_else(Value::from, |[only]| only)
}

/// The rows of an output as nested lists of its shape.
fn shaped(output: &Tensor, rows: &Range<usize>) -> Result<Vec<Value>, Failure> {
    let mut values = by_row(output, rows)?.concat();
    for size in output.shape.iter().skip(1).rev() {
        let size = usize::try_from(*size).unwrap_or(1).max(1);
        values = values.chunks(size).map(Value::from).collect();
    }
    Ok(values)
}

/// As MLflow's ONNX flavor: a record of the outputs for each row of a data frame, and otherwise each output's tensor.
fn named(outputs: &[Tensor], rows: &Range<usize>, layout: Layout) -> Result<Value, Failure> {
    if layout == Layout::Tensors {
        let entry = |output: &Tensor| Ok((output.name.clone(), Value::from(shaped(output, rows)?)));
        return outputs.iter().map(entry).collect();
    }
    let mut records = vec![Map::new(); rows.len()];
    for output in outputs {
        for (record, values) in records.iter_mut().zip(by_row(output, rows)?) {
            record.insert(output.name.clone(), unwrapped(values));
        }
    }
    Ok(records.into())
}

fn not_finite(row: usize) -> Failure {
    Failure::new(
        Kind::Model,
        format!("row {}: the model returned NaN or infinity", row + 1),
    )
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::manifest::Manifest;

    use super::*;

    /// The response for one row, of a model with these keys in `[model]` and after its output.
    fn respond(model: &str, rest: &str, values: &[f32]) -> Value {
        let width = i64::try_from(values.len()).unwrap();
        let text = format!(
            "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = 'onnx'\nartifact = 'm.onnx'\n{model}\n\
             [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\n\
             [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, {width}]\n{rest}"
        );
        let responder = Responder::new(&Signature::of(&Manifest::parse(&text).unwrap()));
        let outputs = [Tensor::fp32("y", [1, width], values)];
        responder.fields(&outputs, &(0..1), Layout::Frame).unwrap().into()
    }

    #[test]
    fn an_output_without_a_role_is_returned_as_it_is() {
        for role in ["", "role = 'value'"] {
            assert_eq!(
                respond("", role, &[7.0, 300.0]),
                json!({ "predictions": [[7.0, 300.0]] })
            );
            assert_eq!(respond("", role, &[7.0]), json!({ "predictions": [7.0] }));
        }
        assert_eq!(
            respond("labels = ['no', 'yes']", "", &[7.0, 300.0]),
            json!({ "predictions": ["yes"], "classes": ["no", "yes"], "scores": [[7.0, 300.0]] })
        );
        assert_eq!(
            respond("", "role = 'logits'", &[7.0, 300.0]),
            json!({ "predictions": [1], "classes": [0, 1], "probabilities": [[0.0, 1.0]] })
        );
    }

    #[test]
    fn predictions_have_the_form_that_mlflow_returned() {
        let (exclusive, independent) = ("probabilities", "independent-probabilities");
        for (form, role, expected) in [
            ("boolean-class", exclusive, json!(true)),
            ("float-class", exclusive, json!(1.0)),
            ("string-class", exclusive, json!("1")),
            ("probability", exclusive, json!(0.75)),
            ("probabilities", exclusive, json!([0.0, 0.75])),
            ("log-probabilities", exclusive, json!([f64::MIN, 0.75_f64.ln()])),
            ("indicators", independent, json!([0, 1])),
            ("tensor", "logits", json!([0.0, 0.75])),
            ("named-tensors", "logits", json!({ "y": [0.0, 0.75] })),
        ] {
            let rest = format!("role = '{role}'\n[mlflow]\npredictions = '{form}'");
            let found = respond("labels = ['0', '1']", &rest, &[0.0, 0.75]);
            assert_eq!(found["predictions"], json!([expected]), "{form}");
        }
    }
}
