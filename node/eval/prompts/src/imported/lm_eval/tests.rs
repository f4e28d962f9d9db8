//! Task files in the styles of lm-eval's own, with the scores that lm-eval gives.

use serde_json::{Value, json};

use crate::{Loaded, Record, Reply, Role, Task, Unread};

/// Reads the first of these files, and checks that the task survives `--save-task`.
fn read_files(files: &[(&str, &str)]) -> Result<Loaded, String> {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let prefix = format!("{}/", folder.path().display());
    let loaded = Task::read(&folder.path().join(files[0].0))
        .map_err(|error| error.to_string().replace(&prefix, ""))?;
    let saved = folder.path().join("saved.toml");
    std::fs::write(&saved, loaded.task.to_toml()).unwrap();
    assert_eq!(Task::read(&saved).unwrap().task, loaded.task);
    Ok(loaded)
}

fn read(text: &str) -> Result<Loaded, String> {
    read_files(&[("task.yaml", text)])
}

fn record(fields: &Value) -> Record {
    Record {
        id: "1".into(),
        fields: fields.as_object().unwrap().clone(),
    }
}

fn reply(text: &str) -> Reply {
    Reply {
        text: text.into(),
        ..Reply::default()
    }
}

fn scores<const N: usize>(task: &Task, fields: &Value, responses: [&str; N]) -> [f64; N] {
    let record = record(fields);
    assert!(task.is_complete(&record));
    task.question(&record, 0).unwrap();
    responses.map(|response| task.score(&record, &reply(response)).score)
}

fn messages(task: &Task, fields: &Value) -> Vec<(Role, String)> {
    let messages = task.question(&record(fields), 0).unwrap().messages;
    messages
        .into_iter()
        .map(|message| (message.role, message.content))
        .collect()
}

fn has_note(loaded: &Loaded, start: &str) -> bool {
    loaded.notes.iter().any(|note| note.starts_with(start))
}

const MATH: &str = r#####"
task: math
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
  temperature: 0.7
num_fewshot: 0
filter_list:
  - name: get-answer
    filter:
      - function: regex
        regex_pattern: "#### (\\-?[0-9\\.\\,]+)"
      - function: take_first
fewshot_split: train
"#####;

const GENERATE: &str = "doc_to_text: question\ndoc_to_target: answer\n";
const CHOOSE: &str =
    "output_type: multiple_choice\ndoc_to_text: question\ndoc_to_target: answer\ndoc_to_choice: choices\n";

#[test]
fn generation_is_scored_as_lm_eval_does() {
    let task = read(MATH).unwrap().task;
    let fields = json!({"question": "How much?", "answer": "She pays 1200.\n#### 1200"});
    assert_eq!(
        scores(&task, &fields, ["So #### 1,200 and #### 7", "1200", "#### 12"]),
        [1.0, 0.0, 0.0]
    );
    assert_eq!(
        task.score(&record(&fields), &reply("1200")).unread,
        Some(Unread::NoMatch)
    );
    let parameters = task.question(&record(&fields), 0).unwrap().parameters;
    assert_eq!(parameters.temperature, 0.0);
    assert_eq!(parameters.stop, ["\n\n", "Question:"]);
    let defaults = read(GENERATE)
        .unwrap()
        .task
        .question(&record(&fields), 0)
        .unwrap();
    assert_eq!(defaults.parameters.stop, ["\n\n"]);
}

#[test]
fn examples_from_an_unavailable_split_stop_the_run() {
    let five_shot = MATH.replace("num_fewshot: 0", "num_fewshot: 5");
    let samples = "fewshot_config: {samples: [{question: a, answer: b}]}";
    for text in [five_shot.clone(), format!("{five_shot}{samples}")] {
        let error = read(&text).unwrap_err();
        assert!(
            error.starts_with(
                "task.yaml, line 14: the 5 few-shot examples come from the dataset's 'train' split"
            ),
            "{error}"
        );
        assert!(error.contains("fewshot_config.samples") && error.ends_with("--scores"));
    }
}

#[test]
fn examples_are_read_from_a_local_split() {
    let task = "include: base\nnum_fewshot: 1\ndataset_path: json\ndataset_kwargs: {data_files: {train: shots.jsonl}}";
    let shots = "{\"question\": \"1+1\", \"answer\": \"2\"}\n{\"question\": \"2+2\", \"answer\": \"4\"}\n";
    let loaded = read_files(&[("task.yaml", task), ("base", MATH), ("shots.jsonl", shots)]).unwrap();
    let sent = messages(&loaded.task, &json!({"question": "3+3", "answer": "6"}));
    let sent: Vec<&str> = sent.iter().map(|(_, content)| content.as_str()).collect();
    assert_eq!(sent, ["Question: 1+1\nAnswer:", "2", "Question: 3+3\nAnswer:"]);
    assert!(has_note(&loaded, "line 2: the first 1 examples are used"));
}

#[test]
fn the_description_and_examples_are_chat_messages() {
    let text = format!(
        "{GENERATE}description: \"About {{{{topic}}}}.\"\ngen_prefix: \"So:\"\nnum_fewshot: 1\nfewshot_config:\n  sampler: first_n\n  \
         doc_to_target: solution\n  samples:\n    - {{question: \"{{{{x}}}}?\", solution: one}}\n    - {{question: b, solution: two}}\n"
    );
    let fields = json!({"topic": "sets", "question": "y?", "answer": "2"});
    let expected = [
        (Role::System, "About sets."),
        (Role::User, "{{x}}?"),
        (Role::Assistant, "So: one"),
        (Role::User, "y?"),
        (Role::Assistant, "So:"),
    ];
    let sent = messages(&read(&text).unwrap().task, &fields);
    assert_eq!(sent, expected.map(|(role, content)| (role, content.to_owned())));
    let zero_shot = read(&text.replace("num_fewshot: 1\n", "")).unwrap();
    assert_eq!(messages(&zero_shot.task, &fields).len(), 3);
    assert!(has_note(&zero_shot, "line 8: num_fewshot is not set"));
    let error = read(&text.replace("num_fewshot: 1", "num_fewshot: 3")).unwrap_err();
    assert_eq!(
        error,
        "task.yaml, line 5: num_fewshot is 3, but there are only 2 examples"
    );
}

#[test]
fn a_response_may_continue_or_repeat_the_prefix() {
    let task = read(&format!("{GENERATE}gen_prefix: The best answer is"))
        .unwrap()
        .task;
    let fields = json!({"question": "?", "answer": "B"});
    assert_eq!(
        scores(
            &task,
            &fields,
            [" B", "The best answer is B", "The best answer is C"]
        ),
        [1.0, 1.0, 0.0]
    );
}

#[test]
fn the_target_of_a_generation_task_may_index_its_choices() {
    let task = read(&format!("{GENERATE}doc_to_choice: [' no', ' yes']"))
        .unwrap()
        .task;
    for answer in [json!(1), json!("1"), json!(true)] {
        let fields = json!({"question": "Is it?", "answer": answer});
        assert_eq!(
            scores(&task, &fields, [" yes", "yes", "no", "1"]),
            [1.0, 1.0, 0.0, 0.0]
        );
        assert_eq!(messages(&task, &fields), [(Role::User, "Is it?".to_owned())]);
    }
}

#[test]
fn filters_run_in_order() {
    let filters = r#"
filter_list:
  - name: first
    filter:
      - {function: regex, regex_pattern: "(?<=is )(\\w+)", group_select: -2, fallback: "N"}
      - function: lowercase
      - {function: map, mapping_dict: {"y": "yes", "n": "no"}}
      - function: take_first
  - name: second
    filter: [{function: majority_vote}]
"#;
    let loaded = read(&format!("{GENERATE}{filters}")).unwrap();
    let responses = ["is N, is Y, is N", "is Y, is N, is Y", "nothing"];
    let of = |answer| {
        scores(
            &loaded.task,
            &json!({"question": "?", "answer": answer}),
            responses,
        )
    };
    assert_eq!((of("yes"), of("no")), ([1.0, 0.0, 0.0], [0.0, 1.0, 1.0]));
    assert!(has_note(
        &loaded,
        "line 11: the score is that of the first filter pipeline, first; not computed: second"
    ));
}

#[test]
fn a_list_is_several_targets_and_a_string_is_one() {
    let task = read(&GENERATE.replace("answer", "\"{{answer}}\"")).unwrap().task;
    let of = |answer: Value| {
        scores(
            &task,
            &json!({"question": "?", "answer": answer}),
            ["it's", "a|b", "a"],
        )
    };
    assert_eq!(of(json!(["it's", "a"])), [1.0, 0.0, 1.0]);
    assert_eq!(of(json!("a|b")), [0.0, 1.0, 0.0]);
}

#[test]
fn choices_come_from_columns_templates_or_lists() {
    let nested = CHOOSE
        .replace(": answer", ": \"{{choices.label.index(answerKey)}}\"")
        .replace(": choices", ": \"{{choices.text}}\"");
    let fields = json!({"question": "Where?", "choices": {"text": ["Here", "It's there"], "label": ["A", "B"]}, "answerKey": "B"});
    let loaded = read(&nested).unwrap();
    assert_eq!(
        scores(&loaded.task, &fields, ["B", "It's there.", "Here"]),
        [1.0, 1.0, 0.0]
    );
    assert!(has_note(&loaded, "line 4: models are prompted for their choice"));
    let fields = json!({"question": "Is it", "answer": 1});
    for choices in [": [\"no\", \"yes\"]", ": {0: \"no\", 1: \"yes\"}"] {
        let fixed = CHOOSE.replace(": choices", choices);
        for text in [&fixed, &fixed.replace("answer", "1")] {
            assert_eq!(
                scores(&read(text).unwrap().task, &fields, ["Yes.", "No"]),
                [1.0, 0.0]
            );
        }
    }
}

#[test]
fn a_string_target_is_the_text_of_a_choice_and_a_number_its_index() {
    let task = read(CHOOSE).unwrap().task;
    let fields =
        |answer: Value| json!({"question": "?", "choices": ["2", "", "1", "Paris"], "answer": answer});
    for (answer, letter) in [
        (json!("2"), "A"),
        (json!(2), "C"),
        (json!("Paris"), "D"),
        (json!([0, 3]), "D"),
    ] {
        assert_eq!(scores(&task, &fields(answer), [letter, "B"]), [1.0, 0.0]);
    }
    for answer in [json!(4), json!(-1), json!("Rome")] {
        let record = record(&fields(answer));
        assert!(task.truth(&record).is_some());
        let error = task.question(&record, 0).unwrap_err().to_string();
        assert!(error.ends_with("nor the text of one of its 4 choices"), "{error}");
    }
}

#[test]
fn the_dataset_decides_what_numerals_mean() {
    for (answers, expected) in [
        (json!(["1", "0"]), "B"),
        (json!(["1", "3"]), "A"),
        (json!([1, 3]), "A"),
    ] {
        let fields =
            |answer| record(&json!({"question": "?", "choices": "['1', '2', '3']", "answer": answer}));
        let records: Vec<Record> = answers.as_array().unwrap().iter().map(fields).collect();
        let mut task = read(CHOOSE).unwrap().task;
        task.resolve_targets(&records);
        assert_eq!(task.truth(&records[0]).as_deref(), Some(expected), "{answers}");
        assert_eq!(toml::from_str::<Task>(&task.to_toml()).unwrap(), task);
    }
}

#[test]
fn a_constant_target_is_not_revealed_by_its_position() {
    let task = read(&CHOOSE.replace("answer", "0")).unwrap().task;
    let fields = json!({"question": "?", "choices": ["Rome", "Oslo"]});
    assert!(messages(&task, &fields)[0].1.contains("A. Oslo\nB. Rome"));
    assert_eq!(scores(&task, &fields, ["A", "B", "Rome"]), [0.0, 1.0, 1.0]);
}

#[test]
fn templates_compute_with_the_cells_of_tables() {
    let fields = json!({"question": "12", "choices": "[\"x\", \"y\"]", "answer": "2"});
    for target in [
        "choices[answer - 1]",
        "choices[['1', '2'].index(answer)]",
        "'y' if answer == 2 else 'x'",
        "'y' if answer == '2' else 'x'",
        "'y' if absent is none else absent",
        r"'xy' | regex_replace('(?<=^)x(.)', '\\\\1')",
    ] {
        let text = format!(
            "doc_to_text: \"{{{{question.strip()}}}} {{{{choices[1]}}}}\"\ndoc_to_target: \"{{{{ {target} }}}}\""
        );
        let task = read(&text).unwrap().task;
        assert_eq!(messages(&task, &fields)[0].1, "12 y");
        assert_eq!(scores(&task, &fields, ["y", "x"]), [1.0, 0.0], "{target}");
    }
}

#[test]
fn included_files_are_merged_by_top_level_key() {
    let files = [
        (
            "en/task.yaml",
            "include: [../first, second]\nprocess_docs: null\nfilter_list: null",
        ),
        (
            "first",
            "include: base\ndoc_to_text: first\ndoc_to_target: solution",
        ),
        (
            "en/second",
            "doc_to_text: \"second {{question}}\"\nprocess_docs: !function utils.f",
        ),
        ("base", MATH),
    ];
    let loaded = read_files(&files).unwrap();
    let fields = json!({"question": "?", "solution": "1,200"});
    assert_eq!(messages(&loaded.task, &fields)[0].1, "second ?");
    assert_eq!(scores(&loaded.task, &fields, ["$1200"]), [1.0]);
    assert!(has_note(&loaded, "base, line 11: these stop sequences"));
    let error = |base| read_files(&[("task.yaml", "task: t\ninclude: base"), ("base", base)]).unwrap_err();
    assert!(error("\nprocess_docs: !function utils.f").starts_with("base, line 2: !function runs code"));
    assert_eq!(
        error("include: task.yaml"),
        "base, line 1: task.yaml includes itself"
    );
    assert_eq!(
        error("include: other"),
        "base, line 1: cannot read other: no such file"
    );
}

#[test]
fn what_is_not_supported_is_refused_by_its_line() {
    for (from, to, expected) in [
        (
            "doc_to_target: ",
            "doc_to_target: !function utils.target #",
            "5: !function runs code",
        ),
        ("task: math", "use_prompt:\n  - a", "2: the key use_prompt"),
        ("task: math", "num_fewshots: 2", "2: the key num_fewshots"),
        ("task: math", "repeats: 64", "2: repeats"),
        (
            "task: math",
            "fewshot_config: {smaples: []}",
            "2: the key smaples",
        ),
        (
            "generate_until",
            "loglikelihood",
            "3: loglikelihood is not supported",
        ),
        ("{{question}}", "{{question", "4: doc_to_text: "),
        (
            "\"Question: {{question}}\\nAnswer:\"",
            "\"\"",
            "4: doc_to_text contains no question",
        ),
        ("exact_match", "bleu", "6: none of these metrics"),
        (
            "ignore_case: true",
            "aggregation: median",
            "6: none of these metrics",
        ),
        ("ignore_case", "ignore_space", "8: the key ignore_space"),
        ("\",\"", "\"(\"", "9: invalid regular expression"),
        (
            "do_sample: false",
            "num_beams: 4",
            "12: the generation parameter num_beams",
        ),
        (
            "do_sample: false",
            "top_k: 4",
            "12: the generation parameter top_k",
        ),
        ("name: get-answer", "select: 1", "16: the key select"),
        ("regex_pattern", "pattern", "19: the key pattern"),
        ("take_first", "majority_vote", "20: the filter majority_vote"),
    ] {
        let error = read(&MATH.replace(from, to)).unwrap_err();
        assert!(
            error.starts_with(&format!("task.yaml, line {expected}")),
            "{error}"
        );
        assert!(
            error.contains("--log_samples") && error.ends_with("--scores"),
            "{error}"
        );
    }
    let group = read("group: all\ntask:\n  - one\n").unwrap_err();
    assert!(
        group.starts_with("task.yaml, line 2: this file defines a group"),
        "{group}"
    );
}

#[test]
fn files_that_only_pyyaml_accepts_are_read() {
    let text = r#"doc_to_target:
  - é
doc_to_text: "\"One\"

{{question}}"
num_fewshot: 1
fewshot_config:
  samples: [
    {question: a, question: b, answer: c}
  ]
  doc_to_text: 'it''s
 {{question}}'
doc_to_target: answer
metric_list:
  - metric: bleu
    metric: exact_match
    ignore_punctuation: true
      - "."
"#;
    let task = read(text).unwrap().task;
    let fields = json!({"question": "?", "answer": "x"});
    let sent: Vec<String> = messages(&task, &fields)
        .into_iter()
        .map(|(_, content)| content)
        .collect();
    assert_eq!(sent, ["it's b", "c", "\"One\"\n?"]);
    assert_eq!(scores(&task, &fields, ["x!", "é"]), [1.0, 0.0]);
    let error = read(&format!("{text}other: 1")).unwrap_err();
    assert!(error.starts_with("task.yaml, line 19: the key other"), "{error}");
}

#[test]
fn notes_mention_the_dataset_only_if_the_task_names_one() {
    let task = "task: t\noutput_type: generate_until\ndoc_to_text: '{{q}}'\ndoc_to_target: a\n";
    let loaded = read(task).unwrap();
    assert!(has_note(
        &loaded,
        "`until` is not set: generation stops at the first blank line, even"
    ));
    assert!(!has_note(&loaded, "the dataset given"));
    assert!(has_note(
        &read(&format!("{task}dataset_path: gsm8k")).unwrap(),
        "the dataset given"
    ));
}
