//! Which columns of a table a model takes: from an MLflow signature, a sample table, or the names of its inputs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use fieldmark_node_data::{ReadOptions, SampleColumn, TableFile, match_columns, plain_name};
use fieldmark_protocol::manifest::Input;
use serde::Deserialize;

use crate::PackageError;

/// Most different words of a column that are taken for categories.
const WORDS_MAX: usize = 256;

/// A column of a table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Column {
    pub(super) name: String,
    /// Its different words, sorted; none for numbers.
    pub(super) words: Vec<String>,
    /// Whether the model's author stated these words, in the order of their numbers.
    pub(super) is_stated: bool,
    /// NumPy's name for its type, or `date`.
    pub(super) dtype: Option<String>,
}

/// The columns that a signature of MLflow names; none where it speaks of tensors.
pub(super) fn in_signature(mlmodel: &str) -> Vec<Column> {
    #[derive(Deserialize)]
    struct Model {
        signature: Option<Signature>,
    }
    #[derive(Deserialize)]
    struct Signature {
        inputs: Option<String>,
    }
    #[derive(Deserialize)]
    struct Named {
        name: Option<String>,
        r#type: Option<String>,
    }
    let model: Option<Model> = serde_norway::from_str(mlmodel).ok();
    let inputs = model.and_then(|model| model.signature?.inputs);
    let named: Vec<Named> = inputs
        .and_then(|text| serde_json::from_str(&text).ok())
        .unwrap_or_default();
    let column = |one: Named| {
        let dtype = match one.r#type.as_deref() {
            Some("float") => Some("float32"),
            Some("double") => Some("float64"),
            Some("integer" | "long") => Some("int64"),
            Some("boolean") => Some("bool"),
            Some("datetime") => Some("date"),
            _ => None,
        };
        Some(Column {
            name: one.name?,
            dtype: dtype.map(str::to_owned),
            ..Column::default()
        })
    };
    let named: Option<Vec<Column>> = named.into_iter().map(column).collect();
    named.unwrap_or_default()
}

/// The columns that a JSON file states, as `[{"name": "age", "type": "float32"}, {"name": "region", "categories": ["north", "south"]}]`: all are
/// features, whatever they are called.
fn stated(path: &Path) -> Result<Vec<Column>, PackageError> {
    #[derive(Deserialize)]
    struct Stated {
        name: String,
        #[serde(default)]
        categories: Vec<String>,
        r#type: Option<String>,
    }
    let text = crate::files::read_text(path)?;
    let columns: Vec<Stated> = serde_json::from_str(&text)
        .map_err(|error| PackageError::Table(format!("{}: {error}", path.display())))?;
    let column = |stated: Stated| Column {
        name: stated.name,
        words: stated.categories,
        is_stated: true,
        dtype: stated.r#type,
    };
    Ok(columns.into_iter().map(column).collect())
}

/// The columns of a sample table that are features, or those that a JSON file states.
pub(super) fn in_table(path: &Path) -> Result<Vec<Column>, PackageError> {
    if path.extension().is_some_and(|ending| ending == "json") {
        return stated(path);
    }
    let columns = TableFile::new(path, &ReadOptions::default())
        .features(WORDS_MAX)
        .map_err(|error| PackageError::Table(error.to_string()))?;
    let column = |found: SampleColumn| Column {
        name: found.name,
        words: found.words.into_iter().collect(),
        is_stated: false,
        dtype: found.dtype.map(str::to_owned),
    };
    Ok(columns.into_iter().map(column).collect())
}

/// How many values of a record an input takes; `None` where that is the caller's.
pub(super) fn taken(input: &Input) -> Option<usize> {
    let sizes = input.shape.get(1..).unwrap_or_default();
    let all = sizes
        .iter()
        .try_fold(1_i64, |all, size| all.checked_mul(*size).filter(|_| *size > 0));
    all.and_then(|all| usize::try_from(all).ok())
}

/// Gives each input its columns, and says what is to be checked.
///
/// # Errors
/// What does not go together.
pub(super) fn assign(inputs: &mut [Input], columns: &[Column]) -> Result<Vec<String>, String> {
    match inputs {
        [one] => whole(one, columns),
        several => {
            let mut open = Vec::new();
            let found = find(several, columns);
            for (input, at) in several.iter_mut().zip(found) {
                let column = at.and_then(|at| columns.get(at)).ok_or_else(|| {
                    format!(
                        "the model takes '{}', but no column has that name ({})",
                        input.name,
                        listed(columns)
                    )
                })?;
                open.extend(whole(input, std::slice::from_ref(column))?);
            }
            Ok(open)
        }
    }
}

fn listed(columns: &[Column]) -> String {
    let names: Vec<&str> = columns
        .iter()
        .take(12)
        .map(|column| column.name.as_str())
        .collect();
    names.join(", ")
}

/// The column of each input. Converters replace punctuation with `_`; a name with a sign matches only exactly that replacement.
fn find(inputs: &[Input], columns: &[Column]) -> Vec<Option<usize>> {
    let wanted = Vec::from_iter(inputs.iter().map(|input| input.name.as_str()));
    let given = Vec::from_iter(columns.iter().map(|column| column.name.as_str()));
    let compared = |names: &[&str], others: &[&str]| {
        let others = BTreeSet::from_iter(others.iter().copied());
        let spell = |name: &&str| {
            let replaced = name.replace(|c: char| !c.is_alphanumeric(), "_");
            let is_signed = plain_name(name).any(|c| "-+<>=".contains(c));
            match others.contains(name) || is_signed && !others.contains(replaced.as_str()) {
                true => (*name).to_owned(),
                false => replaced,
            }
        };
        Vec::from_iter(names.iter().map(spell))
    };
    match_columns(&compared(&wanted, &given), &compared(&given, &wanted))
}

/// All columns for one input.
fn whole(input: &mut Input, columns: &[Column]) -> Result<Vec<String>, String> {
    match (taken(input), input.shape.as_mut_slice()) {
        (Some(taken), _) if taken == columns.len() => {}
        (None, [_, free]) => *free = i64::try_from(columns.len()).unwrap_or(-1),
        (taken, _) => {
            let taken = taken.map_or_else(
                || format!("values of shape {:?}", input.shape),
                |taken| format!("{taken} values"),
            );
            return Err(format!(
                "input '{}' takes {taken} per record, but there are {} columns: {}",
                input.name,
                columns.len(),
                listed(columns)
            ));
        }
    }
    input.columns = columns.iter().map(|column| column.name.clone()).collect();
    if input.datatype == "BYTES" {
        return Ok(Vec::new());
    }
    let of_words = columns.iter().filter(|column| !column.words.is_empty());
    let categories: BTreeMap<String, Vec<String>> =
        of_words.map(|c| (c.name.clone(), c.words.clone())).collect();
    if let Some((name, _)) = categories.iter().find(|(_, words)| words.len() > WORDS_MAX) {
        return Err(format!(
            "column '{name}' contains text, but input '{}' is numeric",
            input.name
        ));
    }
    let check = |name: &String| {
        format!(
            "the category codes of column '{name}', which are assumed to be 0, 1, … in alphabetical order"
        )
    };
    let guessed = columns
        .iter()
        .filter(|column| !column.words.is_empty() && !column.is_stated);
    let open = guessed.map(|column| check(&column.name)).collect();
    input.categories = categories;
    Ok(open)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn input(name: &str, datatype: &str, shape: &[i64]) -> Input {
        Input {
            name: name.into(),
            datatype: datatype.into(),
            shape: shape.into(),
            columns: Vec::new(),
            categories: BTreeMap::new(),
            picture: None,
        }
    }

    #[test]
    fn an_input_finds_the_column_whose_punctuation_a_converter_replaced() {
        let columns = ["PAY_1", "PAY_-1", "length (cm)", "age<30"].map(|name| Column {
            name: name.to_owned(),
            ..Column::default()
        });
        let inputs = ["PAY__1", "PAY_1", "Length_cm", "age>30"].map(|name| input(name, "FP32", &[-1, 1]));
        assert_eq!(find(&inputs, &columns), [Some(1), Some(0), Some(2), None]);
    }

    #[test]
    fn a_signature_names_columns() {
        let text = "artifact_path: model\nflavors: {}\nsignature:\n  inputs: '[{\"type\": \"double\", \"name\": \"sepal length (cm)\", \
                    \"required\": true},\n    {\"type\": \"long\", \"name\": \"petals\"}]'\n  outputs: null\n";
        let names: Vec<String> = in_signature(text).into_iter().map(|column| column.name).collect();
        assert_eq!(names, ["sepal length (cm)", "petals"]);
        let tensor = "signature:\n  inputs: '[{\"type\": \"tensor\", \"tensor-spec\": {\"dtype\": \"float32\", \"shape\": [-1, 4]}}]'\n";
        assert!(in_signature(tensor).is_empty() && in_signature("x").is_empty());
    }

    #[test]
    fn stated_columns_are_features_whatever_they_are_called() {
        let file = tempfile::Builder::new().suffix(".json").tempfile().unwrap();
        let text = r#"[{"name": "y"}, {"name": "group", "categories": ["south", "north"]}]"#;
        std::fs::write(file.path(), text).unwrap();
        let mut inputs = [input("x", "FP32", &[-1, 2])];
        let open = assign(&mut inputs, &in_table(file.path()).unwrap()).unwrap();
        assert_eq!(inputs[0].columns, ["y", "group"]);
        assert_eq!(inputs[0].categories["group"], ["south", "north"]);
        assert!(open.is_empty(), "{open:?}");
    }

    #[test]
    fn a_table_gives_columns_and_categories() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(
            file.path(),
            "\u{feff}ID; age ;region;label\n1;3,5;south;yes\n2;4;north;no\n",
        )
        .unwrap();
        let columns = in_table(file.path()).unwrap();
        let mut inputs = [input("x", "FP32", &[-1, 2])];
        let open = assign(&mut inputs, &columns).unwrap();
        assert_eq!(inputs[0].columns, ["age", "region"]);
        assert_eq!(inputs[0].categories["region"], ["north", "south"]);
        assert!(open[0].contains("region") && open.len() == 1, "{open:?}");
        let mut apart = [input("Region", "BYTES", &[-1, 1]), input("age", "FP32", &[-1, 1])];
        assert!(assign(&mut apart, &columns).unwrap().is_empty());
        assert_eq!(
            (&apart[0].columns[0], apart[0].categories.len()),
            (&"region".to_owned(), 0)
        );
        let wrong = assign(&mut [input("x", "FP32", &[-1, 3])], &columns).unwrap_err();
        assert!(
            wrong.contains("3 values") && wrong.contains("age, region"),
            "{wrong}"
        );
    }
}
