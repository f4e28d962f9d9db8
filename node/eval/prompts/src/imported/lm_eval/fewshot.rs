//! Few-shot examples, from `fewshot_config.samples` or from a split in a local JSON file.
//!
//! A task that takes them from anywhere else is refused: its filters and metric usually expect the format that the examples teach.

use std::path::PathBuf;

use serde_json::{Map, Value};

use super::{
    Format,
    config::{Config, Entry},
};
use crate::{Message, Record, TaskError, template};

/// The keys of `fewshot_config`. The two delimiters do not appear in chat messages.
const KEYS: [&str; 9] = [
    "sampler",
    "split",
    "samples",
    "doc_to_text",
    "doc_to_target",
    "doc_to_choice",
    "gen_prefix",
    "fewshot_delimiter",
    "target_delimiter",
];

/// The fields of an example, and the value that errors in it are reported at.
type Example<'a> = (Entry<'a>, Map<String, Value>);

/// The examples as message templates.
pub(super) fn examples<'a>(
    config: &'a Config,
    format: Format<'a>,
    notes: &mut Vec<String>,
) -> Result<Vec<Message>, TaskError> {
    let fewshot = config.get("fewshot_config");
    let get = |key| fewshot.and_then(|fewshot| fewshot.get(key));
    let shots = config.get("num_fewshot");
    let count = shots.map_or(Ok(0), Entry::count)? as usize;
    let Some(shots) = shots.filter(|_| count > 0) else {
        // Without examples, these cannot change a score either.
        let keys = [KEYS.as_slice(), &["process_docs", "fewshot_indices"]].concat();
        fewshot.map_or(Ok(()), |fewshot| fewshot.allow_keys(&keys))?;
        let unused = get("samples").filter(|_| shots.is_none());
        notes.extend(unused.map(|samples| {
            samples.note("num_fewshot is not set, so these examples are not used, as in lm-eval")
        }));
        return Ok(Vec::new());
    };
    fewshot.map_or(Ok(()), |fewshot| fewshot.allow_keys(&KEYS))?;
    let pool = pool(config, shots, count)?;
    if pool.len() < count {
        let available = pool.len();
        return Err(shots.invalid(&format!(
            "num_fewshot is {count}, but there are only {available} examples"
        )));
    }
    match get("sampler")
        .map(|entry| entry.text().map(|name| (entry, name)))
        .transpose()?
    {
        Some((_, name)) if name == "first_n" => {}
        Some((entry, name)) if name != "default" => {
            return Err(entry.unsupported(&format!("the sampler {name} is not supported")));
        }
        _ => notes.push(shots.note(&format!(
            "the first {count} examples are used, whereas lm-eval samples them at random for each record"
        ))),
    }
    // `null` in `fewshot_config` unsets the task's value.
    let overridden = |key, value| match fewshot.and_then(|fewshot| fewshot.node.get(key)) {
        Some(_) => get(key),
        None => value,
    };
    let format = Format {
        text: get("doc_to_text").unwrap_or(format.text),
        target: get("doc_to_target").unwrap_or(format.target),
        choices: overridden("doc_to_choice", format.choices),
        prefix: overridden("gen_prefix", format.prefix),
        ..format
    };
    messages(format, pool)
}

fn messages(format: Format<'_>, examples: Vec<Example<'_>>) -> Result<Vec<Message>, TaskError> {
    let task = format.task(format.definition()?)?;
    let mut messages = Vec::new();
    for (index, (entry, fields)) in examples.into_iter().enumerate() {
        let id = (index + 1).to_string();
        let invalid = |detail| entry.unsupported(&format!("few-shot example {}: {detail}", index + 1));
        messages.extend(task.example(&Record { id, fields }).map_err(invalid)?);
    }
    for message in &mut messages {
        message.content = template::escaped(&message.content);
    }
    Ok(messages)
}

/// Up to `count` examples. As in lm-eval, a split takes precedence over `samples`.
fn pool<'a>(config: &'a Config, shots: Entry<'a>, count: usize) -> Result<Vec<Example<'a>>, TaskError> {
    let fewshot = config.get("fewshot_config");
    let get = |key| fewshot.and_then(|fewshot| fewshot.get(key));
    let split = get("split").or_else(|| config.get("fewshot_split"));
    if let (None, Some(samples)) = (split, get("samples")) {
        let example = |item: Entry<'a>| {
            item.refuse_code()?;
            item.entries().map(|_| (item, item.node.fields()))
        };
        return samples.items()?.into_iter().take(count).map(example).collect();
    }
    let evaluated = config
        .get("test_split")
        .or_else(|| config.get("validation_split"));
    let split = split.or_else(|| config.get("training_split")).or(evaluated);
    let name = split.map(Entry::text).transpose()?.unwrap_or_default();
    let is_evaluated = evaluated.and_then(|split| split.node.text()).as_ref() == Some(&name);
    let Some(file) = local_file(config, &name).filter(|_| !is_evaluated) else {
        return Err(shots.unsupported(&format!(
            "the {count} few-shot examples come from the dataset's '{name}' split, which is not available; in a file that includes \
             this one, set fewshot_split: null and list them under fewshot_config.samples, or set num_fewshot: 0"
        )));
    };
    let name = file.text()?;
    let path = Some(PathBuf::from(&name)).filter(|path| path.exists());
    let text = file.read(&path.unwrap_or_else(|| file.beside(&name)))?;
    let records: Result<Vec<Map<String, Value>>, _> = match text.trim_start().starts_with('[') {
        true => serde_json::from_str(&text),
        false => serde_json::Deserializer::from_str(&text)
            .into_iter()
            .take(count)
            .collect(),
    };
    let records =
        records.map_err(|error| file.invalid(&format!("{name} is not a file of JSON records: {error}")))?;
    Ok(records
        .into_iter()
        .take(count)
        .map(|fields| (file, fields))
        .collect())
}

/// The first file of a split of a `dataset_path: json` dataset.
fn local_file<'a>(config: &'a Config, split: &str) -> Option<Entry<'a>> {
    config
        .get("dataset_path")?
        .node
        .text()
        .filter(|path| path == "json")?;
    let kwargs = config.get("dataset_kwargs")?;
    kwargs.allow_keys(&["data_files", "trust_remote_code"]).ok()?;
    let file = kwargs
        .get("data_files")?
        .get(split)?
        .one_or_several()
        .into_iter()
        .next()?;
    file.node
        .text()
        .filter(|name| !name.contains("://"))
        .map(|_| file)
}
