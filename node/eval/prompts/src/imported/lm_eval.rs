//! lm-eval's tasks: multiple choice and generation.
//!
//! lm-eval compares the likelihoods of the choices; here models are asked for a label or letter, as servers tell no such likelihoods.

use serde_json::{Map, Value};

use super::yaml::{Node, Source};
use crate::{
    Loaded, TaskError,
    task::{
        compile::definition,
        definition::{AnswerIs, Definition, Ignore, Metric},
        made::CHOICES,
    },
    template,
};

/// Keys that change what is asked or scored in ways that are not supported.
const REFUSED: [&str; 7] = [
    "include",
    "use_prompt",
    "process_docs",
    "process_results",
    "custom_dataset",
    "unsafe_code",
    "doc_to_image",
];

/// Reads a task. Its data comes from the command's dataset.
pub(super) fn read(source: &Source) -> Result<Loaded, TaskError> {
    let root = &source.root;
    for key in REFUSED {
        if let Some(node) = root.get(key) {
            return Err(source.wrong(
                node.line,
                format!(
                    "{key} is not supported; replace it with an equivalent template or text in this file"
                ),
            ));
        }
    }
    for key in ["doc_to_text", "doc_to_target", "doc_to_choice", "description"] {
        root.get(key)
            .map_or(Ok(()), |node| source.refuse_programs(node))?;
    }
    let mut notes = vec!["the dataset given on the command line is used".to_owned()];
    let text = root
        .get("doc_to_text")
        .ok_or_else(|| source.wrong(1, "doc_to_text is missing"))?;
    let target = root
        .get("doc_to_target")
        .ok_or_else(|| source.wrong(1, "doc_to_target is missing"))?;
    let description = root.get("description").and_then(Node::text).unwrap_or_default();
    let prompt = format!("{description}{}", column_or_template(text));
    let output = root
        .get("output_type")
        .and_then(Node::text)
        .unwrap_or_else(|| "generate_until".to_owned());
    let answer = target
        .text()
        .ok_or_else(|| source.wrong(target.line, "doc_to_target must be a column name or a template"))?;
    // A number is the place of the right choice of every record.
    let answer = if target.number().is_some() {
        format!("{{{{ {answer} }}}}")
    } else {
        answer
    };
    let mut definition = match output.as_str() {
        "multiple_choice" => multiple_choice(source, &prompt, &answer, &mut notes)?,
        "generate_until" => generation(source, prompt, &answer, &mut notes)?,
        other => {
            let line = root.get("output_type").map_or(1, |node| node.line);
            return Err(source.wrong(
                line,
                format!("{other} is not supported; use multiple_choice or generate_until"),
            ));
        }
    };
    definition.examples = examples(source, &mut notes)?;
    let lines = [
        ("prompt", text.line),
        ("answer", target.line),
        ("labels", text.line),
        ("examples", text.line),
        ("pattern", text.line),
    ];
    Ok(Loaded {
        prompts: Vec::new(),
        task: source.task(definition, &lines)?,
        records: None,
        notes,
    })
}

/// A text without braces that looks like a name is a column.
fn column_or_template(node: &Node) -> String {
    let text = node.text().unwrap_or_default();
    let is_name = !text.is_empty()
        && text
            .chars()
            .all(|character| character.is_alphanumeric() || character == '_');
    if is_name { template::place(&text) } else { text }
}

fn multiple_choice(
    source: &Source,
    prompt: &str,
    answer: &str,
    notes: &mut Vec<String>,
) -> Result<Definition, TaskError> {
    let choices = source
        .root
        .get("doc_to_choice")
        .ok_or_else(|| source.wrong(1, "doc_to_choice is missing"))?;
    notes.push(format!(
        "line {}: models are prompted for their choice, whereas lm-eval compares likelihoods, so scores will differ",
        choices.line
    ));
    let texts: Option<Vec<String>> = choices
        .is_list()
        .then(|| choices.items().iter().filter_map(Node::text).collect());
    let (labels, choices, asked) = match (texts, choices.text()) {
        (Some(labels), _) => {
            let labels: Vec<String> = labels.iter().map(|label| label.trim().to_owned()).collect();
            let asked = format!(
                "\n\nAnswer with exactly one of these and nothing else: {}",
                labels.join(", ")
            );
            (labels, Vec::new(), asked)
        }
        (None, Some(column)) => (Vec::new(), vec![column], CHOICES.to_owned()),
        (None, None) => {
            return Err(source.wrong(
                choices.line,
                "doc_to_choice must be a list, a column name or a template",
            ));
        }
    };
    Ok(Definition {
        labels,
        choices,
        answer_is: AnswerIs::Index,
        ..definition(Metric::Accuracy, answer, format!("{}{asked}", prompt.trim_end()))
    })
}

fn generation(
    source: &Source,
    prompt: String,
    answer: &str,
    notes: &mut Vec<String>,
) -> Result<Definition, TaskError> {
    let (metric, ignore) = metric(source, notes)?;
    let mut definition = Definition {
        ignore,
        pattern: pattern(source, notes)?,
        ..definition(metric, answer, prompt)
    };
    let parameters = &mut definition.parameters;
    for (key, node) in source
        .root
        .get("generation_kwargs")
        .map(Node::entries)
        .unwrap_or_default()
    {
        match (key.as_str(), node.number()) {
            ("until", _) => {
                let texts = if node.is_list() {
                    node.items()
                } else {
                    std::slice::from_ref(node)
                };
                parameters.stop = texts
                    .iter()
                    .filter_map(Node::text)
                    .filter(|text| !text.is_empty())
                    .collect();
                notes.push(format!(
                    "line {}: these stop sequences also apply inside reasoning",
                    node.line
                ));
            }
            ("temperature", Some(temperature)) => parameters.temperature = temperature,
            ("top_p", Some(share)) => parameters.top_p = Some(share),
            ("max_gen_toks" | "max_new_tokens" | "max_tokens", Some(_)) => {
                parameters.max_tokens = node.json().as_u64().and_then(|tokens| u32::try_from(tokens).ok());
            }
            ("do_sample", _) => {}
            _ => notes.push(format!("line {}: {key} has no effect", node.line)),
        }
    }
    Ok(definition)
}

/// The first metric that there is here.
fn metric(source: &Source, notes: &mut Vec<String>) -> Result<(Metric, Ignore), TaskError> {
    let Some(list) = source.root.get("metric_list") else {
        return Ok((Metric::Equal, Ignore::default()));
    };
    let mut found = None;
    for item in list.items() {
        let name = item.get("metric").and_then(Node::text).unwrap_or_default();
        let is_program = item.get("metric").is_some_and(|node| node.tag.is_some());
        let metric = match name.as_str() {
            _ if is_program || found.is_some() => None,
            "exact_match" => Some(Metric::Equal),
            "chrf" => Some(Metric::Text(&fieldmark_scorers::CHRF)),
            "rougeL" | "rouge_l" => Some(Metric::Text(&fieldmark_scorers::ROUGE_L)),
            _ => None,
        };
        match metric {
            Some(metric) => found = Some((metric, ignore(item))),
            None => notes.push(format!("line {}: {name} is not computed", item.line)),
        }
    }
    found.ok_or_else(|| {
        source.wrong(
            list.line,
            "none of these metrics is supported; use exact_match, chrf or rougeL",
        )
    })
}

fn ignore(metric: &Node) -> Ignore {
    let is_set = |key: &str| {
        metric
            .get(key)
            .is_some_and(|node| node.json() == Value::Bool(true))
    };
    let patterns = metric
        .get("regexes_to_ignore")
        .map(Node::items)
        .unwrap_or_default();
    Ignore {
        case: is_set("ignore_case"),
        punctuation: is_set("ignore_punctuation"),
        numbers: is_set("ignore_numbers"),
        patterns: patterns.iter().filter_map(Node::text).collect(),
    }
}

/// What the first list of filters takes from an answer.
fn pattern(source: &Source, notes: &mut Vec<String>) -> Result<Option<String>, TaskError> {
    let lists = source
        .root
        .get("filter_list")
        .map(Node::items)
        .unwrap_or_default();
    if let Some(second) = lists.get(1) {
        notes.push(format!(
            "line {}: only the first list of filters is used",
            second.line
        ));
    }
    let mut found = None;
    for filter in lists
        .first()
        .and_then(|list| list.get("filter"))
        .map(Node::items)
        .unwrap_or_default()
    {
        let name = filter.get("function").and_then(Node::text).unwrap_or_default();
        match name.as_str() {
            "take_first" | "remove_whitespace" => {}
            "regex" if found.is_none() => {
                let pattern = filter
                    .get("regex_pattern")
                    .and_then(Node::text)
                    .unwrap_or_else(|| r"#### (\-?[0-9\.\,]+)".to_owned());
                found = Some(match filter.get("group_select").and_then(Node::number) {
                    Some(-1.0) => pattern,
                    None | Some(0.0) => first_match(&pattern),
                    Some(_) => {
                        return Err(source.wrong(
                            filter.line,
                            "group_select must be 0 (first match) or -1 (last match)",
                        ));
                    }
                });
            }
            _ => {
                return Err(source.wrong(
                    filter.line,
                    format!(
                        "the filter {name} is not supported; only a single regex and take_first are supported"
                    ),
                ));
            }
        }
    }
    Ok(found)
}

/// A pattern that finds the first match only, as a task's pattern finds the last.
fn first_match(pattern: &str) -> String {
    let has_groups = regex::Regex::new(pattern).is_ok_and(|pattern| pattern.captures_len() > 1);
    let group = if has_groups { "(?:" } else { "(" };
    format!(r"\A(?s:.*?){group}{pattern})")
}

/// Examples that the file itself holds.
fn examples(source: &Source, notes: &mut Vec<String>) -> Result<Vec<Map<String, Value>>, TaskError> {
    let samples = source
        .root
        .get("fewshot_config")
        .and_then(|config| config.get("samples"));
    let count = source.root.get("num_fewshot");
    let Some(samples) = samples else {
        if let Some(count) = count.filter(|count| count.number().is_some_and(|number| number > 0.0)) {
            notes.push(format!(
                "line {}: few-shot examples from another split are not used; list them under fewshot_config: samples:",
                count.line
            ));
        }
        return Ok(Vec::new());
    };
    source.refuse_programs(samples)?;
    let most = count
        .and_then(|count| count.json().as_u64())
        .and_then(|most| usize::try_from(most).ok());
    Ok(samples
        .items()
        .iter()
        .take(most.unwrap_or(usize::MAX))
        .map(Node::fields)
        .collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{Loaded, Record, Reply, Task};

    fn read(text: &str) -> Result<Loaded, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("task.yaml");
        std::fs::write(&path, text).unwrap();
        Task::read(&path).map_err(|error| {
            error
                .to_string()
                .replace(&format!("{}/", folder.path().display()), "")
        })
    }

    fn score(task: &Task, fields: &serde_json::Value, answer: &str) -> f64 {
        let record = Record {
            id: "1".into(),
            fields: fields.as_object().unwrap().clone(),
        };
        task.question(&record, 0).unwrap();
        task.score(
            &record,
            &Reply {
                text: answer.into(),
                ..Reply::default()
            },
        )
        .score
    }

    const GRADE_SCHOOL: &str = r#####"
task: gsm8k
output_type: generate_until
doc_to_text: "Question: {{question}}\nAnswer:"
doc_to_target: "{{answer.split('### ')[-1].rstrip()}}"
metric_list:
  - metric: exact_match
    ignore_case: true
    regexes_to_ignore: [",", "\\$", "(?s).*#### "]
generation_kwargs:
  until: ["\n\n", "Question:"]
  do_sample: false
  temperature: 0.0
num_fewshot: 5
filter_list:
  - name: get-answer
    filter:
      - function: regex
        regex_pattern: "#### (\\-?[0-9\\.\\,]+)"
      - function: take_first
"#####;

    #[test]
    fn generation_is_scored_as_lm_eval_does() {
        let loaded = read(GRADE_SCHOOL).unwrap();
        let fields = json!({"question": "How much?", "answer": "She pays 1200.\n#### 1200"});
        assert_eq!(score(&loaded.task, &fields, "So #### 1,200 and #### 7"), 1.0);
        assert_eq!(score(&loaded.task, &fields, "1200"), 0.0);
        assert_eq!(score(&loaded.task, &fields, "#### 12"), 0.0);
        assert!(
            loaded
                .notes
                .iter()
                .any(|note| note.starts_with("line 14: few-shot examples")),
            "{:?}",
            loaded.notes
        );
    }

    #[test]
    fn choices_come_from_columns_templates_or_lists() {
        let arc = "output_type: multiple_choice\ndoc_to_text: \"Question: {{question}}\\nAnswer:\"\ndoc_to_target: \"{{choices.label.index(answerKey)}}\"\ndoc_to_choice: \"{{choices.text}}\"\n";
        let fields = json!({"question": "Where?", "choices": {"text": ["Here", "It's there"], "label": ["A", "B"]}, "answerKey": "B"});
        let task = read(arc).unwrap().task;
        assert_eq!(
            (
                score(&task, &fields, "B"),
                score(&task, &fields, "It's there."),
                score(&task, &fields, "Here")
            ),
            (1.0, 1.0, 0.0)
        );
        let boolq = "output_type: multiple_choice\ndoc_to_text: \"{{passage}}\\nQuestion: {{question}}?\\nAnswer:\"\ndoc_to_target: label\ndoc_to_choice: [\"no\", \"yes\"]\n";
        let task = read(boolq).unwrap().task;
        let always = read(&boolq.replace("label", "1")).unwrap().task;
        let fields = json!({"question": "Is it", "passage": "It is.", "label": 1});
        assert_eq!(score(&always, &fields, "Yes"), 1.0);
        assert_eq!(
            (score(&task, &fields, "Yes."), score(&task, &fields, "No")),
            (1.0, 0.0)
        );
    }

    #[test]
    fn what_is_not_supported_is_named_by_its_line() {
        let error = |from: &str, to: &str| read(&GRADE_SCHOOL.replace(from, to)).unwrap_err();
        assert!(
            error("doc_to_target: ", "doc_to_target: !function utils.target #")
                .starts_with("task.yaml, line 5: !function runs code")
        );
        assert!(
            error("task: gsm8k", "include: other.yaml")
                .starts_with("task.yaml, line 2: include is not supported")
        );
        assert!(
            error("generate_until", "loglikelihood")
                .starts_with("task.yaml, line 3: loglikelihood is not supported")
        );
        assert!(
            error("take_first", "majority_vote").starts_with("task.yaml, line 20: the filter majority_vote")
        );
        assert!(error("{{question}}", "{{question").starts_with("task.yaml, line 4: "));
    }
}
