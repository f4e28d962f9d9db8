//! From the stored inputs of a request to the cells of a table, from which the pipeline makes the same inputs again.

use fieldmark_fl::corrupt::text::TEXT_BYTES_MAX;
use fieldmark_node_data::OwnedCell as Cell;
use fieldmark_protocol::manifest::{Input, TEXT_PAIR};
use fieldmark_tensors::{Datatype, Tensor};
use serde_json::Value;

/// The column of a model's only text.
pub(super) const TEXT: &str = "text";
/// The most values of one request.
const VALUES_MAX: usize = 16_384;
/// From here on, floating-point numbers skip integers.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

const TOO_WIDE: &str =
    "they have more than 16,384 values, as preprocessed images do; evaluate the original files instead";
const NO_COLUMNS: &str = "the model's inputs do not correspond to the columns of a table";
const NO_VALUE: &str = "they contain binary data, a text that is empty or above 1 MiB, an infinite number, an integer above 2^53 or an unknown category";

/// The values of each input, by its name. `None` stands for a value that a table cannot hold.
pub(super) type Stored = Vec<(String, Vec<Option<Cell>>)>;

fn values(tensor: &Tensor) -> Vec<Option<Cell>> {
    if tensor.datatype == Datatype::Bytes {
        let texts = tensor
            .text_elements()
            .iter()
            .map(|bytes| String::from_utf8(bytes.to_vec()).ok());
        return texts.map(|text| Some(Cell::Text(Some(text?)))).collect();
    }
    let is_float = matches!(
        tensor.datatype,
        Datatype::Fp16 | Datatype::Bf16 | Datatype::Fp32 | Datatype::Fp64
    );
    let cell = |number: f64| match number.is_nan() {
        true => Some(Cell::Number(None)),
        false => (number.is_finite() && (is_float || number.abs() < EXACT_MAX))
            .then_some(Cell::Number(Some(number))),
    };
    tensor.numbers().into_iter().map(cell).collect()
}

/// The inputs of a request: its tensors, or else the JSON that `infer` stores.
pub(super) fn stored(tensors: Option<Vec<Tensor>>, json: Option<&Value>) -> Option<Stored> {
    if let Some(tensors) = tensors {
        return Some(
            tensors
                .iter()
                .map(|tensor| (tensor.name.clone(), values(tensor)))
                .collect(),
        );
    }
    let input = |(name, value): (&String, &Value)| {
        let cells = match value {
            Value::Array(values) => values
                .iter()
                .map(|value| {
                    Some(value.as_str().map_or(Cell::Number(value.as_f64()), |text| {
                        Cell::Text(Some(text.to_owned()))
                    }))
                })
                .collect(),
            other => vec![other.as_str().map(|text| Cell::Text(Some(text.to_owned())))],
        };
        (name.clone(), cells)
    };
    Some(json?.as_object()?.iter().map(input).collect())
}

/// The names of the columns from which the pipeline fills an input with these values.
fn names(input: Option<&Input>, inputs: &[Input], values: &[Option<Cell>]) -> Option<Vec<String>> {
    let is_pair = matches!(inputs, [_, second] if second.name == TEXT_PAIR);
    let names = match (input, values) {
        (Some(input), _) if !input.columns.is_empty() => input.columns.clone(),
        (Some(input), _) if inputs.len() > 1 && (!is_pair || input.name == TEXT_PAIR) => {
            vec![input.name.clone()]
        }
        (_, [None | Some(Cell::Text(_))]) => vec![TEXT.to_owned()],
        (_, [Some(Cell::Text(_)), ..]) => return None,
        _ => (0..values.len()).map(|at| format!("x{at}")).collect(),
    };
    (names.len() == values.len()).then_some(names)
}

/// A category's index as its word, so that a model with other indices reads it correctly.
fn decoded(cell: Cell, categories: Option<&Vec<String>>) -> Option<Cell> {
    match (cell, categories.filter(|words| !words.is_empty())) {
        (Cell::Number(None), Some(_)) => Some(Cell::Text(None)),
        (Cell::Number(Some(number)), Some(words)) => {
            let word = words
                .iter()
                .zip(0u32..)
                .find(|(_, at)| f64::from(*at).total_cmp(&number.abs()).is_eq() && number >= 0.0);
            Some(Cell::Text(Some(word?.0.clone())))
        }
        (cell, _) => Some(cell),
    }
}

/// The cells of a request to a model with these inputs (none for an upstream model), or why a table cannot hold it.
pub(super) fn of(mut stored: Stored, inputs: &[Input]) -> Result<Vec<(String, Cell)>, &'static str> {
    if stored.iter().map(|(_, values)| values.len()).sum::<usize>() > VALUES_MAX {
        return Err(TOO_WIDE);
    }
    if stored.len() != inputs.len().max(1) {
        return Err(NO_COLUMNS);
    }
    stored.sort_by_key(|(name, _)| inputs.iter().position(|input| input.name == *name));
    let mut cells: Vec<(String, Cell)> = Vec::new();
    for (at, (_, values)) in stored.into_iter().enumerate() {
        let (input, earlier) = (inputs.get(at), cells.len());
        for (name, value) in names(input, inputs, &values)
            .ok_or(NO_COLUMNS)?
            .into_iter()
            .zip(values)
        {
            let cell =
                value.and_then(|cell| decoded(cell, input.and_then(|input| input.categories.get(&name))));
            let cell = cell.ok_or(NO_VALUE)?;
            // Several inputs may take one column.
            match cells.iter().take(earlier).find(|(other, _)| *other == name) {
                Some((_, other)) if *other == cell => {}
                Some(_) => return Err(NO_COLUMNS),
                None => cells.push((name, cell)),
            }
        }
    }
    // A model's only text is also offered under the name by which other models find it.
    if let ([(name, cell @ Cell::Text(_))], [input]) = (cells.as_slice(), inputs)
        && name != TEXT
        && input.datatype == "BYTES"
        && input.categories.is_empty()
    {
        cells.push((TEXT.to_owned(), cell.clone()));
    }
    let is_unreadable = |(name, cell): &(String, Cell)| {
        name == TEXT
            && matches!(cell, Cell::Text(Some(text)) if text.trim().is_empty() || text.len() > TEXT_BYTES_MAX)
    };
    if cells.iter().any(is_unreadable) {
        return Err(NO_VALUE);
    }
    Ok(cells)
}

/// The cells of a request to a version with the inputs `own`, in the columns and order of another version. Only columns that both
/// versions name can be matched.
pub(super) fn for_version(
    mut cells: Vec<(String, Cell)>,
    own: &[Input],
    other: &[Input],
) -> Vec<(String, Cell)> {
    let are_named =
        |inputs: &[Input]| !inputs.is_empty() && inputs.iter().all(|input| !input.columns.is_empty());
    if std::ptr::eq(own, other) || !are_named(own) || !are_named(other) {
        return cells;
    }
    let wanted = Vec::from_iter(other.iter().flat_map(|input| &input.columns));
    let place = |name: &String| wanted.iter().position(|column| *column == name);
    cells.retain(|(name, _)| place(name).is_some() || name == TEXT && wanted.len() == 1);
    cells.sort_by_cached_key(|(name, _)| place(name).unwrap_or(usize::MAX));
    cells
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cells(tensor: Tensor, inputs: &[Input]) -> Result<Vec<(String, Cell)>, &'static str> {
        of(stored(Some(vec![tensor]), None).unwrap(), inputs)
    }

    #[test]
    fn categories_become_words_and_nan_a_missing_value() {
        let inputs = [Input {
            name: "features".into(),
            datatype: "FP32".into(),
            shape: vec![-1, 2],
            columns: vec!["age".into(), "region".into()],
            categories: [("region".to_owned(), vec!["north".to_owned(), "south".to_owned()])].into(),
            picture: None,
        }];
        let row = |values: [f32; 2]| cells(Tensor::fp32("features", [1, 2], &values), &inputs);
        let expected = [
            ("age".to_owned(), Cell::Number(None)),
            ("region".to_owned(), Cell::Text(Some("south".into()))),
        ];
        assert_eq!(row([f32::NAN, 1.0]).unwrap(), expected);
        assert_eq!(
            (row([1.0, 2.0]), row([f32::INFINITY, 0.0])),
            (Err(NO_VALUE), Err(NO_VALUE))
        );
    }

    #[test]
    fn a_text_that_is_taken_by_name_is_also_the_text_column() {
        let inputs = [Input {
            name: "message".into(),
            datatype: "BYTES".into(),
            shape: vec![-1, 1],
            columns: vec!["message".into()],
            categories: [].into(),
            picture: None,
        }];
        let row = |text: &str| {
            of(
                stored(None, Some(&serde_json::json!({ "message": text }))).unwrap(),
                &inputs,
            )
        };
        let expected = ["message", TEXT].map(|name| (name.to_owned(), Cell::Text(Some("Hi".into()))));
        assert_eq!((row("Hi"), row(" ")), (Ok(expected.to_vec()), Err(NO_VALUE)));
    }

    #[test]
    fn a_request_to_an_earlier_version_gets_the_columns_of_a_later_one() {
        let inputs = |columns: &[&str]| {
            [Input {
                name: "features".into(),
                datatype: "FP32".into(),
                shape: vec![-1, 3],
                columns: columns.iter().map(|name| (*name).to_owned()).collect(),
                categories: [].into(),
                picture: None,
            }]
        };
        let earlier = inputs(&["age", "zip", "income"]);
        let row = cells(Tensor::fp32("features", [1, 3], &[1.0, 2.0, 3.0]), &earlier).unwrap();
        let expected =
            [("income", 3.0), ("age", 1.0)].map(|(name, value)| (name.to_owned(), Cell::Number(Some(value))));
        assert_eq!(
            for_version(row.clone(), &earlier, &inputs(&["income", "age"])),
            expected
        );
        assert_eq!(for_version(row.clone(), &earlier, &inputs(&[])), row);
    }

    #[test]
    fn the_only_text_is_the_text_column() {
        let stored = stored(None, Some(&serde_json::json!({ "prompt": "007" }))).unwrap();
        assert_eq!(
            of(stored, &[]).unwrap(),
            [(TEXT.to_owned(), Cell::Text(Some("007".into())))]
        );
        assert_eq!(
            cells(Tensor::fp32("image", [1, 20_000], &vec![0.0; 20_000]), &[]),
            Err(TOO_WIDE)
        );
    }
}
