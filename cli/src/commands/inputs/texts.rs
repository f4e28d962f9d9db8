//! Texts for a model, from lines, tables and lines of JSON.

use std::path::Path;

use std::collections::BTreeMap;

use fieldmark_node_data::{
    DataError, ReadOptions, TableFile, UsedColumns, View, pair, read_text_file, standing_out,
};
use fieldmark_protocol::manifest::TEXT_PAIR;
use serde_json::Value;

use crate::failure::Failure;

/// The texts of a file, one for each record. `note` hears which column they are from.
pub(super) fn read(path: &Path, ending: &str, note: &dyn Fn(&str)) -> anyhow::Result<Vec<View>> {
    let text = || read_text_file(path).map_err(|error| unread(path, &error));
    match ending {
        "csv" | "tsv" => table(path, note),
        "jsonl" | "ndjson" => objects(path, &text()?, note),
        _ => Ok(text()?.lines().map(|line| View::Text(line.to_owned())).collect()),
    }
}

fn unread(path: &Path, error: &std::io::Error) -> Failure {
    Failure::usage(format!("{}: cannot read the file: {error}", path.display()))
}

fn table(path: &Path, note: &dyn Fn(&str)) -> anyhow::Result<Vec<View>> {
    let rows = TableFile::new(path, &ReadOptions::default())
        .request(&UsedColumns::default(), None)
        .map_err(|error| match error {
            DataError::Width { .. } => {
                anyhow::anyhow!("{error}; for one text per line, use the .txt extension")
            }
            error => error.into(),
        })?;
    let lengths = rows.words.iter().map(|name| {
        let words = rows.rows.iter().filter_map(|(_, words)| words.get(name));
        (name.as_str(), words.map(String::len).sum())
    });
    let column = chosen(path, lengths.collect(), note)?;
    let texts = rows
        .rows
        .iter()
        .map(|(_, words)| words.get(&column).cloned().unwrap_or_default());
    Ok(texts.map(View::Text).collect())
}

/// The columns of two texts that belong together, of a table's words.
pub(super) fn pair_of(names: &[String], rows: &[(View, BTreeMap<String, String>)]) -> Option<[String; 2]> {
    let length = |name: &String| {
        rows.iter()
            .filter_map(|(_, words)| words.get(name))
            .map(String::len)
            .sum()
    };
    let lengths: Vec<(&str, usize)> = names.iter().map(|name| (name.as_str(), length(name))).collect();
    Some(pair(&lengths)?.map(str::to_owned))
}

/// Inputs of pairs as other tools write them, `{"text": [["a question", "a passage"]]}`, as two inputs.
pub(super) fn parted(value: Value) -> Value {
    let pairs = || {
        let (name, pairs) = value
            .as_object()
            .filter(|inputs| inputs.len() == 1)?
            .iter()
            .next()?;
        let both = pairs
            .as_array()?
            .iter()
            .map(|pair| match pair.as_array()?.as_slice() {
                [first, second] => Some((first, second)),
                _ => None,
            });
        let (first, second): (Vec<&Value>, Vec<&Value>) =
            both.collect::<Option<Vec<_>>>()?.into_iter().unzip();
        Some(serde_json::json!({ name: first, TEXT_PAIR: second }))
    };
    pairs().unwrap_or(value)
}

type Pairs = ([String; 2], Vec<(View, BTreeMap<String, String>)>);

/// The pairs of texts in lines of JSON, with the names under which they stand.
pub(super) fn pairs(path: &Path, text: &str, note: &dyn Fn(&str)) -> anyhow::Result<Pairs> {
    let lines = parsed(path, text)?;
    let found = pair(&lengths(&lines))
        .map(|pair| pair.map(str::to_owned))
        .ok_or_else(|| {
            let message = "expected two texts per line, such as {\"question\": \"…\", \"passage\": \"…\"}";
            Failure::usage(format!("{}: {message}", path.display()))
        })?;
    note(&format!(
        "{}: using '{}' and '{}' as a text pair",
        path.display(),
        found[0],
        found[1]
    ));
    let row = |(line, value): &(usize, Value)| {
        let text = |name: &String| {
            let missing = || Failure::usage(format!("{}: line {line} has no text '{name}'", path.display()));
            let text = value.get(name).and_then(Value::as_str).ok_or_else(missing)?;
            Ok((name.clone(), text.to_owned()))
        };
        Ok((
            View::Numbers(Vec::new()),
            found.iter().map(text).collect::<Result<_, Failure>>()?,
        ))
    };
    let rows = lines.iter().map(row).collect::<Result<_, Failure>>()?;
    Ok((found, rows))
}

/// Lines of JSON with their numbers.
fn parsed(path: &Path, text: &str) -> Result<Vec<(usize, Value)>, Failure> {
    let lines = text
        .lines()
        .enumerate()
        .filter(|(_, line)| !line.trim().is_empty());
    let parsed = lines.map(|(at, line)| {
        let value: Value = serde_json::from_str(line)
            .map_err(|error| Failure::usage(format!("{}: line {}: {error}", path.display(), at + 1)))?;
        Ok((at + 1, value))
    });
    parsed.collect()
}

/// The fields of texts, with how long they are together.
fn lengths(lines: &[(usize, Value)]) -> Vec<(&str, usize)> {
    let mut lengths: Vec<(&str, usize)> = Vec::new();
    for (name, value) in lines.iter().filter_map(|(_, line)| line.as_object()).flatten() {
        let Some(text) = value.as_str() else { continue };
        match lengths.iter_mut().find(|(known, _)| known == name) {
            Some((_, length)) => *length += text.len(),
            None => lengths.push((name, text.len())),
        }
    }
    lengths
}

fn objects(path: &Path, text: &str, note: &dyn Fn(&str)) -> anyhow::Result<Vec<View>> {
    let lines = parsed(path, text)?;
    let column = match lines.iter().all(|(_, line)| line.is_string()) {
        true => String::new(),
        false => chosen(path, lengths(&lines), note)?,
    };
    let text = |(line, value): &(usize, Value)| {
        let text = value.as_str().or_else(|| value.get(&column)?.as_str());
        let missing = || Failure::usage(format!("{}: line {line} has no text '{column}'", path.display()));
        text.map(|text| View::Text(text.to_owned())).ok_or_else(missing)
    };
    Ok(lines.iter().map(text).collect::<Result<_, _>>()?)
}

/// The column called `text`, or the one whose words stand out, of columns with the lengths of all their words.
fn chosen(path: &Path, lengths: Vec<(&str, usize)>, note: &dyn Fn(&str)) -> Result<String, Failure> {
    let named = lengths.iter().find(|(name, _)| name.eq_ignore_ascii_case("text"));
    let named = named.map(|(name, _)| (*name).to_owned());
    let found = named
        .or_else(|| standing_out(&lengths).map(str::to_owned))
        .ok_or_else(|| {
            let names = lengths
                .iter()
                .map(|(name, _)| *name)
                .collect::<Vec<_>>()
                .join(", ");
            let message = match lengths.len() {
                0 => "no text column found".to_owned(),
                _ => format!("ambiguous text column; rename the one to use to 'text' (columns: {names})"),
            };
            Failure::usage(format!("{}: {message}", path.display()))
        })?;
    note(&format!("{}: using '{found}' as the text column", path.display()));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(name: &str, content: &str) -> Result<Vec<String>, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(name);
        std::fs::write(&path, content).unwrap();
        let views =
            read(&path, name.rsplit('.').next().unwrap(), &|_| {}).map_err(|error| error.to_string())?;
        let text = |view| match view {
            View::Text(text) => text,
            other => panic!("{other:?}"),
        };
        Ok(views.into_iter().map(text).collect())
    }

    #[test]
    fn a_table_gives_its_texts_and_neither_header_nor_other_columns() {
        let reviews = "id,category,review\n1,weather,\"a long, quiet walk\"\n2,food,no complaints at all\n";
        assert_eq!(
            texts("a.csv", reviews).unwrap(),
            ["a long, quiet walk", "no complaints at all"]
        );
        assert_eq!(
            texts("a.csv", "text,title\nhi,a much longer title\n").unwrap(),
            ["hi"]
        );
        let unclear = texts("a.csv", "premise,claim\nit rains,it is wet\n").unwrap_err();
        assert!(unclear.contains("premise, claim"), "{unclear}");
    }

    #[test]
    fn lines_are_texts_or_objects_with_one() {
        assert_eq!(texts("a.txt", "a, b\nc\n").unwrap(), ["a, b", "c"]);
        assert_eq!(texts("a.jsonl", "\"a\"\n\"b\"\n").unwrap(), ["a", "b"]);
        let objects = "{\"n\": 1, \"body\": \"fine\"}\n{\"body\": \"bad\", \"n\": 2}\n";
        assert_eq!(texts("a.jsonl", objects).unwrap(), ["fine", "bad"]);
        let broken = texts("a.jsonl", "{\"body\": \"fine\"}\n{}\n").unwrap_err();
        assert!(broken.contains("line 2"), "{broken}");
    }
}
