//! Whose file it is, told by its content: names of files are changed by those who keep them.

use std::cell::Cell;
use std::fmt;
use std::io::{BufRead, Read};
use std::path::Path;

use serde::de::{self, DeserializeSeed, Deserializer as _, IgnoredAny, MapAccess, Visitor};

use crate::error::ScoresError;
use crate::json::{self, Fields, Words};
use crate::{inspect, lines, predictions};

/// A way in which scores are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// lm-evaluation-harness, `samples_*.jsonl`.
    LmEval,
    /// Inspect's `.eval`.
    Inspect,
    /// Inspect's logs as JSON.
    InspectJson,
    /// Samples of Every Eval Ever.
    EveryEvalEver,
    /// promptfoo's results as JSON.
    Promptfoo,
    /// promptfoo's results, one a line.
    PromptfooLines,
    /// Fieldmark's predictions file, which is recognised by its columns while it is read as a table.
    Predictions,
    /// Anything else is read as a table.
    Table,
}

impl Format {
    /// Whether files of the two have the same records.
    pub(crate) fn matches(self, other: Self) -> bool {
        self.to_string() == other.to_string()
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LmEval => "lm-eval",
            Self::Inspect | Self::InspectJson => "Inspect",
            Self::EveryEvalEver => "Every Eval Ever",
            Self::Promptfoo | Self::PromptfooLines => "promptfoo",
            Self::Predictions => "a predictions file",
            Self::Table => "a table",
        })
    }
}

/// What the names of an object's fields tell.
#[derive(Debug, Clone, Copy)]
enum Told {
    Is(Format),
    /// Totals without records, and how to get records.
    Totals(&'static str),
}

const LM_EVAL_TOTALS: &str =
    "pass the samples_*.jsonl file next to it, which lm-eval writes with `--log_samples`";
const EVERY_EVAL_TOTALS: &str = "pass the .jsonl file that contains its samples";

/// Finds out whose file it is.
///
/// # Errors
/// Where it cannot be read, or holds only totals.
pub(crate) fn of(path: &Path) -> Result<Format, ScoresError> {
    let mut file = lines::open(path)?;
    let start = file.fill_buf().map_err(ScoresError::io(path))?;
    if start.starts_with(b"PK") {
        let is_named_so = path.extension().is_some_and(|ending| ending == "eval");
        return Ok(if is_named_so || inspect::is_log(path) {
            Format::Inspect
        } else {
            Format::Table
        });
    }
    let is_samples = is_samples(path);
    match start.trim_ascii_start() {
        [b'{', ..] => {}
        // Until 0.4.2, lm-eval wrote its samples as one array.
        [b'[', rest @ ..] => {
            let skipped = start.len() - rest.len();
            file.consume(skipped);
            let is_lm_eval = matches!(told(file, is_samples), Some(Told::Is(Format::LmEval)));
            return Ok(if is_lm_eval { Format::LmEval } else { Format::Table });
        }
        _ => return Ok(Format::Table),
    }
    match told(file, is_samples) {
        Some(Told::Totals(fix)) => Err(ScoresError::Totals {
            path: path.to_owned(),
            fix,
        }),
        Some(Told::Is(format)) => Ok(format),
        None => Ok(Format::Table),
    }
}

/// Refuses JSON records that would not all be recognised as the same format, since the first of them decides for the file.
pub(crate) fn check_uniform(path: &Path, format: Format) -> Result<(), ScoresError> {
    let has_json_records = match format {
        Format::LmEval | Format::EveryEvalEver | Format::PromptfooLines => true,
        Format::Table | Format::Predictions => fieldmark_node_data::is_json(path),
        Format::Inspect | Format::InspectJson | Format::Promptfoo => false,
    };
    if !has_json_records {
        return Ok(());
    }
    let mut first = None;
    let checked = lines::each_object(path, format, |object| {
        let Fields::<IgnoredAny>(fields) = json::line(object)?;
        let own = match told(object, is_samples(path)) {
            Some(Told::Is(format)) => format,
            _ if predictions::is_header(fields.iter().map(|(name, _)| &**name)) => Format::Predictions,
            _ => Format::Table,
        };
        let first = *first.get_or_insert(own);
        if first == own {
            return Ok(());
        }
        let problem = format!("some records have the fields of {first}, others those of {own}");
        Err(ScoresError::ambiguous(path, problem, "write all records in one format").into())
    });
    checked.map(drop)
}

fn is_samples(path: &Path) -> bool {
    path.file_name()
        .is_some_and(|name| name.to_string_lossy().starts_with("samples_"))
}

/// Reads the names of the first object's fields until one tells. `is_samples`: whether the file is named as lm-eval
/// names its own.
fn told(file: impl Read, is_samples: bool) -> Option<Told> {
    let found = Cell::new(None);
    let mut reader = serde_json::Deserializer::from_reader(file);
    // An error is how reading ends early.
    let _ = reader.deserialize_map(Names(&found, is_samples));
    found.get()
}

struct Names<'f>(&'f Cell<Option<Told>>, bool);

impl<'de> Visitor<'de> for Names<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        // Plain tables have columns called `doc_id` and `sample_id` too.
        let (mut has_doc_id, mut has_request, mut has_evaluation_id) = (false, self.1, false);
        while let Some(Words(name)) = fields.next_key()? {
            has_doc_id |= name == "doc_id";
            has_request |= matches!(
                &*name,
                "doc" | "arguments" | "resps" | "filtered_resps" | "doc_hash" | "filter"
            );
            has_evaluation_id |= name == "evaluation_id";
            let told = match &*name {
                _ if has_doc_id && has_request => Some(Told::Is(Format::LmEval)),
                "sample_id" if has_evaluation_id => Some(Told::Is(Format::EveryEvalEver)),
                "interaction_type" => Some(Told::Is(Format::EveryEvalEver)),
                "evalId" => Some(Told::Is(Format::Promptfoo)),
                "testIdx" | "promptIdx" => Some(Told::Is(Format::PromptfooLines)),
                "eval" => Some(Told::Is(Format::InspectJson)),
                "retrieved_timestamp" | "evaluation_results" => Some(Told::Totals(EVERY_EVAL_TOTALS)),
                "n-shot" | "group_subtasks" | "higher_is_better" => Some(Told::Totals(LM_EVAL_TOTALS)),
                "results" => fields.next_value_seed(Results)?,
                _ => {
                    fields.next_value::<IgnoredAny>()?;
                    None
                }
            };
            if told.is_some() {
                self.0.set(told);
                return Err(de::Error::custom("enough is known"));
            }
        }
        Ok(())
    }
}

/// promptfoo and lm-eval both have `results`; only promptfoo's have results in them.
struct Results;

impl<'de> DeserializeSeed<'de> for Results {
    type Value = Option<Told>;

    fn deserialize<D: de::Deserializer<'de>>(self, from: D) -> Result<Self::Value, D::Error> {
        from.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Results {
    type Value = Option<Told>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("results")
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, mut parts: A) -> Result<Self::Value, A::Error> {
        while parts.next_element::<IgnoredAny>()?.is_some() {}
        Ok(Some(Told::Is(Format::Promptfoo)))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
        let mut told = None;
        while let Some(Words(name)) = fields.next_key()? {
            if matches!(&*name, "results" | "prompts" | "stats") {
                told = Some(Told::Is(Format::Promptfoo));
            }
            fields.next_value::<IgnoredAny>()?;
        }
        Ok(told)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format(content: &str) -> Result<Format, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("scores");
        std::fs::write(&path, content).unwrap();
        of(&path).map_err(|error| error.to_string())
    }

    #[test]
    fn files_are_known_by_their_content() {
        for (content, expected) in [
            ("{\"doc_id\": 0, \"doc\": ", Format::LmEval),
            (
                "{\"schema_version\": \"0.3.0\", \"evaluation_id\": \"a\", \"sample_id\": \"1\"",
                Format::EveryEvalEver,
            ),
            ("{\n  \"evalId\": \"eval-1\"", Format::Promptfoo),
            (
                "{\"results\": {\"version\": 3, \"results\": []}}",
                Format::Promptfoo,
            ),
            (
                "\u{feff}{\"version\": 2, \"status\": \"success\", \"eval\": {",
                Format::InspectJson,
            ),
            (
                "{\"version\": 3, \"results\": [{\"testIdx\": 0}]}",
                Format::Promptfoo,
            ),
            ("[\n  {\"doc_id\": 0, \"doc\": ", Format::LmEval),
            ("[{\"doc_id\": 0, \"gpt2\": 1}]", Format::Table),
            (
                "{\"sample_id\": 0, \"model\": \"a\", \"score\": 1}",
                Format::Table,
            ),
            ("PK\u{3}\u{4} as in .xlsx, .xlsm and .ods", Format::Table),
            ("id,gpt2\n1,1\n", Format::Table),
            ("{\"id\": 1, \"gpt2\": 1}", Format::Table),
        ] {
            assert_eq!(format(content).unwrap(), expected, "{content}");
        }
    }

    #[test]
    fn totals_are_refused_with_the_fix() {
        let totals =
            format("{\"results\": {\"arc\": {\"acc,none\": 0.5}}, \"n-shot\": {\"arc\": 0}}").unwrap_err();
        assert!(totals.contains("--log_samples"), "{totals}");
    }
}
