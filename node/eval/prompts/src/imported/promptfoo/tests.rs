//! Configurations as promptfoo's users write them.

use std::path::Path;

use crate::{Loaded, Reply, Role, Task};

fn read(files: &[(&str, &str)]) -> Result<Loaded, String> {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    let told = |text: String| text.replace(&format!("{}/", folder.path().display()), "");
    let loaded =
        Task::read(&folder.path().join("promptfooconfig.yaml")).map_err(|error| told(error.to_string()))?;
    Ok(Loaded {
        notes: loaded.notes.into_iter().map(told).collect(),
        ..loaded
    })
}

fn config(text: &str) -> Result<Loaded, String> {
    read(&[("promptfooconfig.yaml", text)])
}

fn scores(loaded: &Loaded, answer: &str) -> Vec<f64> {
    let reply = Reply {
        text: answer.into(),
        ..Reply::default()
    };
    loaded
        .records
        .iter()
        .flatten()
        .map(|record| loaded.task.score(record, &reply).score)
        .collect()
}

const GREETING: &str = "
# yaml-language-server: $schema=https://promptfoo.dev/config-schema.json
description: Translations
prompts:
  - 'Translate to {{language}}: {{input}}'
  - Another
providers: [openai:gpt-5-mini]
defaultTest:
  vars: {input: Hello world}
  assert:
    - type: not-icontains
      value: sorry
tests:
  - vars: {language: French}
    assert:
      - type: contains
        value: Bonjour
        weight: 3
      - type: llm-rubric
        value: is polite
  - vars:
      language: [German, Dutch]
      word: Hallo
    assert:
      - type: icontains
        value: '{{word}}'
      - type: latency
        threshold: 100
";

#[test]
fn a_configuration_becomes_a_task_with_its_tests() {
    let loaded = config(GREETING).unwrap();
    assert_eq!(
        loaded.notes,
        [
            "line 6: only the first of 2 prompts is used",
            "promptfooconfig.yaml, line 19: llm-rubric is not supported and is not scored",
            "promptfooconfig.yaml, line 27: latency is reported per model and is not scored",
            "providers are ignored: models come from the command line and use default parameters",
        ]
    );
    let records = loaded.records.as_ref().unwrap();
    let asked: Vec<String> = records
        .iter()
        .map(|record| {
            loaded.task.question(record, 0).unwrap().messages[0]
                .content
                .clone()
        })
        .collect();
    assert_eq!(
        asked,
        [
            "Translate to French: Hello world",
            "Translate to German: Hello world",
            "Translate to Dutch: Hello world"
        ]
    );
    assert_eq!(scores(&loaded, "Bonjour"), [1.0, 0.0, 0.0]);
    assert_eq!(scores(&loaded, "Hallo"), [0.0, 1.0, 1.0]);
    assert_eq!(scores(&loaded, "Sorry, hallo"), [0.0, 0.0, 0.0]);
    assert_eq!(loaded.task.metric(), "tests_passed");
}

#[test]
fn prompts_and_tests_are_read_from_files_beside_it() {
    let loaded = read(&[
        ("promptfooconfig.yaml", "prompts: file://chat.json\ntests: file://tests.csv\n"),
        ("chat.json", r#"[{"role": "system", "content": "Be short."}, {"role": "user", "content": "{{ question }}"}]"#),
        ("tests.csv", "question,__expected,__expected2\n2+2?,4,\nCapital of France?,icontains:paris,\"rouge-n(0.5):Paris, France\"\nA poem,grade:is good,regex:\\w+\n"),
    ])
    .unwrap();
    let question = loaded
        .task
        .question(&loaded.records.as_ref().unwrap()[1], 0)
        .unwrap();
    assert_eq!(
        (question.messages[0].role, question.messages[1].content.as_str()),
        (Role::System, "Capital of France?")
    );
    assert_eq!(scores(&loaded, "4"), [1.0, 0.0, 1.0]);
    assert_eq!(scores(&loaded, "Paris"), [0.0, 1.0, 1.0]);
    assert_eq!(
        loaded.notes,
        ["record 3: grade is not supported and is not scored"]
    );
}

#[test]
fn what_is_not_supported_is_named_by_its_line() {
    let error = |text: &str| config(text).unwrap_err();
    let tests = "tests: [{vars: {a: 1}, assert: [{type: equals, value: x}]}]\n";
    assert_eq!(
        error(&format!("prompts: [hi]\nscenarios: []\n{tests}")),
        "promptfooconfig.yaml, line 2: scenarios is not supported; remove it"
    );
    assert!(
        error(&format!("prompts:\n  - file:///etc/hostname\n{tests}"))
            .starts_with("promptfooconfig.yaml, line 2: /etc/hostname is outside")
    );
    assert!(
        error("prompts: [hi]\ntests: huggingface://datasets/x\n")
            .starts_with("promptfooconfig.yaml, line 2: huggingface:// is not supported")
    );
    assert!(
        error("prompts: [hi]\ntests:\n  - vars: {a: 1}\n    assert: [{type: python, value: x}]\n")
            .contains("no test has a supported check")
    );
    assert!(
        error("prompts: [hi]\ntests:\n  - assert: [{type: regex, value: '('}]\n")
            .starts_with("promptfooconfig.yaml, line 3: regex")
    );
    assert!(error(&format!("prompts: ['{{{{ a']\n{tests}")).starts_with("promptfooconfig.yaml, line 1: "));
    assert!(error("prompts: [\n").contains("invalid YAML"));
    assert!(error(&format!("prompts: {}", "[".repeat(100_000))).contains("invalid YAML"));
    assert!(
        Task::read(Path::new("/nowhere/promptfooconfig.yaml"))
            .unwrap_err()
            .to_string()
            .starts_with("cannot read")
    );
}
