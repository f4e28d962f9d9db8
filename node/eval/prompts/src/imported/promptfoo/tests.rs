//! Configurations as promptfoo's users write them.

use std::path::Path;

use crate::{Loaded, Record, Reply, Role, Task};

/// A test that makes a configuration complete.
const TESTS: &str = "tests: [{vars: {a: 1}, assert: [{type: equals, value: x}]}]\n";

fn read(configuration: &str, files: &[(&str, &str)]) -> Result<Loaded, String> {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in [("c.yaml", configuration)].iter().chain(files) {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let short = |text: String| text.replace(&format!("{}/", folder.path().display()), "");
    let loaded = Task::read(&folder.path().join("c.yaml")).map_err(|error| short(error.to_string()))?;
    Ok(Loaded {
        notes: loaded.notes.into_iter().map(short).collect(),
        ..loaded
    })
}

fn config(text: &str) -> Loaded {
    read(text, &[]).unwrap()
}

fn reply(text: &str) -> Reply {
    Reply {
        text: text.into(),
        ..Reply::default()
    }
}

fn records(loaded: &Loaded) -> &[Record] {
    loaded.records.as_deref().unwrap()
}

fn scores(loaded: &Loaded, response: &str) -> Vec<f64> {
    let score = |record| loaded.task.score(record, &reply(response)).score;
    records(loaded).iter().map(score).collect()
}

/// Each request, prompt by prompt, with `|` between its messages.
fn requests(loaded: &Loaded) -> Vec<String> {
    let tasks = std::iter::once(&loaded.task).chain(loaded.prompts.iter().skip(1).map(|(_, task)| task));
    let request = |task: &Task, record| {
        assert!(task.is_complete(record));
        let messages = task.question(record, 0).unwrap().messages;
        messages
            .into_iter()
            .map(|message| message.content)
            .collect::<Vec<_>>()
            .join("|")
    };
    tasks
        .flat_map(|task| records(loaded).iter().map(move |record| request(task, record)))
        .collect()
}

/// The requests for a prompt and the keys of one test.
fn rendered(prompt: &str, test: &str) -> Vec<String> {
    let prompt = serde_json::Value::from(prompt);
    requests(&config(&format!(
        "prompts: [{prompt}]\ntests: [{{{test}, assert: [{{type: is-json}}]}}]"
    )))
}

fn names(loaded: &Loaded) -> Vec<&str> {
    loaded.prompts.iter().map(|(name, _)| name.as_str()).collect()
}

#[test]
fn a_configuration_becomes_one_task_for_each_prompt() {
    let loaded = config(
        "description: Translations
prompts:
  - 'Translate to {{language}}: {{input}}'
  - {raw: '{{language}}/yes?', label: short}
providers: [openai:gpt-5-mini]
defaultTest:
  vars: {input: Hello}
  assert: [{type: not-icontains, value: sorry}]
tests:
  - vars: {language: French}
    assert: [{type: contains, value: Bonjour, weight: 3}]
  - description: same
    vars: {language: [German, Dutch], word: Hallo}
    assert: [{type: icontains, value: '{{word}}'}, {type: latency, threshold: 100}]
",
    );
    assert_eq!(
        loaded.notes,
        ["c.yaml, line 5: providers is replaced by the models on the command line"]
    );
    assert_eq!(names(&loaded), ["prompt 1", "short"]);
    assert_eq!(
        requests(&loaded).join(";"),
        "Translate to French: Hello;Translate to German: Hello;Translate to Dutch: Hello;French/yes?;German/yes?;Dutch/yes?"
    );
    assert_eq!(scores(&loaded, "Bonjour"), [1.0, 0.0, 0.0]);
    assert_eq!(scores(&loaded, "Hallo"), [0.0, 1.0, 1.0]);
    assert_eq!(scores(&loaded, "Sorry, hallo"), [0.0, 0.0, 0.0]);
    let ids: Vec<&str> = records(&loaded).iter().map(|record| record.id.as_str()).collect();
    assert_eq!(ids, ["1", "same", "same #2"]);
    assert_eq!(loaded.task.metric(), "tests_passed");
    assert!(loaded.task.to_toml().contains("Translate to {{language}}"));
}

#[test]
fn prompts_are_read_from_files() {
    let files = [
        ("prompts.txt", "\u{feff}One {{a}}\r\n --- \r\nTwo\r\n---\r\n"),
        ("p/a.md", "A\n---\n{{a}}\n"),
        ("p/b.j2", "{% if a %}B{% endif %}"),
        (
            "chat.yaml",
            "- {role: system, content: 'file://p/b.j2'}\n- {role: user, content: '{{a}}'}",
        ),
        (
            "chat.json",
            "[\n\t{\"role\": \"user\", \"content\": \"\\ud83d\\ude00 {{a}}\"}]",
        ),
    ];
    let prompts =
        "prompts: [prompts.txt, 'file://p/*', chat.yaml, {id: 'file://chat.json'}, Explain Node.js]";
    let loaded = read(&format!("{prompts}\n{TESTS}"), &files).unwrap();
    assert_eq!(
        requests(&loaded),
        [
            "One 1",
            "Two",
            "A\n---\n1\n",
            "B",
            "B|1",
            "😀 1",
            "Explain Node.js"
        ]
    );
    assert_eq!(
        names(&loaded),
        [
            "prompts.txt",
            "prompts.txt #2",
            "a.md",
            "b.j2",
            "chat.yaml",
            "chat.json",
            "prompt 7"
        ]
    );
    let labelled = read(
        &format!("prompts: {{p/a.md: first, p/b.j2: second}}\n{TESTS}"),
        &files,
    )
    .unwrap();
    assert_eq!(names(&labelled), ["first", "second"]);
}

#[test]
fn templates_render_as_in_nunjucks() {
    let history = r#"[{% for m in l %}{% for role, text in m %}{"role": "{{role}}", "content": {{text | dump}}},{% endfor %}{% endfor %}
        {"role": "user", "content": "?"}]"#;
    for (prompt, variables, expected) in [
        (
            "{{a}} {{b}} {{c}}{{d}}{{d.e}}",
            "{a: true, b: 2.0, c: null}",
            "true 2 ",
        ),
        (
            "{{l}} {{l.length}} {{m}}",
            "{l: [1, 2], m: {a: 1}}",
            "1,2 2 [object Object]",
        ),
        (
            "{{m | dump}}",
            "{m: {z: [1], a: \"<'>\"}}",
            r#"{"z":[1],"a":"<'>"}"#,
        ),
        ("{% if l %}set{% endif %}", "{l: []}", "set"),
        ("{{a}}", "{a: 'Hi {{b}}', b: '{{c | upper}}', c: x}", "Hi X"),
        (
            "{{a}} {{b}}",
            "{a: '{{unset}}', b: '{{ open'}",
            "{{unset}} {{ open",
        ),
        ("{{checks}} {{record}}.", "{checks: a, record: \"b\\n\"}", "a b."),
        (
            r#"[{"role": "user", "content": "{{a}}"}]"#,
            "{a: 'say \"x\"'}",
            "say \"x\"",
        ),
        ("- role: user\n  content: {{a}}", "{a: x}", "x"),
        (history, "{l: [{user: a}, {assistant: b}]}", "a|b|?"),
    ] {
        assert_eq!(
            rendered(prompt, &format!("vars: {variables}")),
            [expected],
            "{prompt}"
        );
    }
}

#[test]
fn each_test_can_have_its_own_conversation() {
    let chats = r#"vars: {chat: ['[{"role": "user", "content": "a"}]', "- role: system\n  content: b\n- role: user\n  content: c"]}"#;
    assert_eq!(rendered("{{chat}}", chats), ["a", "b|c"]);
}

#[test]
fn only_lists_of_strings_are_expanded() {
    assert_eq!(
        rendered("{{b}}{{a}}", "vars: {b: [x, y], a: ['1', '2']}"),
        ["x1", "x2", "y1", "y2"]
    );
    assert_eq!(
        rendered(
            "{% for o in l %}{{o.n}}{% endfor %}",
            "vars: {l: [{n: 1}, {n: 2}]}"
        ),
        ["12"]
    );
    let whole = "vars: {food: [rice, beans]}, options: {disableVarExpansion: true}";
    assert_eq!(rendered("{{ food | join(' and ') }}", whole), ["rice and beans"]);
}

#[test]
fn defaults_apply_unless_a_test_overrides_them() {
    let loaded = read(
        "prompts: [Hi]
defaultTest: file://shared.yaml
tests:
  - assert: [{type: contains, value: Hello}]
  - options: {disableDefaultAsserts: true, prefix: '{{a}} ', suffix: '?'}
    assert: [{type: contains, value: Hello}]
  - options: {disableDefaultAsserts: true}
",
        &[(
            "shared.yaml",
            "vars: {a: So}\noptions: {suffix: '!'}\nassert: [{type: not-icontains, value: as an AI}]",
        )],
    )
    .unwrap();
    assert_eq!(requests(&loaded), ["Hi!", "So Hi?", "Hi!"]);
    assert_eq!(scores(&loaded, "Hello, as an AI"), [0.0, 1.0, 1.0]);
    assert_eq!(
        loaded.notes,
        ["c.yaml, line 7: tests without assertions always pass, as in promptfoo (1 of 3 tests)"]
    );
}

#[test]
fn tests_come_from_files_references_and_scenarios() {
    let files = [
        (
            "t/1.yaml",
            "- vars: ../t/var*.yaml\n  assert: [{type: equals, value: 'file://x.txt'}]",
        ),
        ("t/vars.yaml", "a: from vars"),
        (
            "t/2.jsonl",
            "{\"vars\": {\"a\": \"file://x.txt\"}, \"assert\": [{\"type\": \"is-json\"}]}\n",
        ),
        ("x.txt", "x"),
        ("other.yaml", "y: {type: equals, value: y}"),
    ];
    let configuration = "prompts: ['{{a}}{{b}}']
mine: {x: {type: equals, value: x}}
common: &common {a: anchored}
tests:
  - file://t/[12].*
  - {vars: *common, assert: [$ref: '#/mine/x']}
  - {vars: {a: other}, assert: [$ref: 'other.yaml#/y']}
scenarios:
  - config: [vars: {a: s}, vars: {a: t}]
    tests: [{vars: {b: 1}, assert: [{type: equals, value: '{{a}}'}]}]
";
    let loaded = read(configuration, &files).unwrap();
    assert_eq!(
        requests(&loaded),
        ["from vars", "x", "anchored", "other", "s1", "t1"]
    );
    assert_eq!(scores(&loaded, "x"), [1.0, 0.0, 1.0, 0.0, 0.0, 0.0]);
    assert_eq!(scores(&loaded, "t"), [0.0, 0.0, 0.0, 0.0, 0.0, 1.0]);
    assert!(loaded.notes[0].starts_with("c.yaml, line 1: the variable 'b' is not set"));
}

#[test]
fn cells_of_a_table_are_assertions() {
    let table = |rows: &str| {
        let chat = r#"[{"role": "system", "content": "Be short."}, {"role": "user", "content": "{{ q }}"}]"#;
        let files = [
            ("chat.json", chat),
            ("t.csv", &format!("q,__expected,__expected2\n{rows}")),
        ];
        read("prompts: file://chat.json\ntests: file://t.csv\n", &files)
    };
    let loaded = table(
        "2+2?,4,\nCapital?,icontains:paris,\"rouge-n(0.5):Paris, France\"\nAny,regex:\\w+,latency(5000)\n\
         Time,Note: 4,\nList,\"contains-any: x, 4\",\n",
    )
    .unwrap();
    let question = loaded.task.question(&records(&loaded)[1], 0).unwrap();
    assert_eq!(
        (question.messages[0].role, question.messages[1].content.as_str()),
        (Role::System, "Capital?")
    );
    assert_eq!(scores(&loaded, "4"), [1.0, 0.0, 1.0, 0.0, 1.0]);
    assert_eq!(scores(&loaded, "Paris"), [0.0, 1.0, 1.0, 0.0, 0.0]);
    assert_eq!(scores(&loaded, "Note: 4"), [0.0, 0.0, 1.0, 1.0, 1.0]);
    let slow = Reply {
        seconds: 6.0,
        ..reply("4")
    };
    assert_eq!(loaded.task.score(&records(&loaded)[2], &slow).score, 0.0);
    let graded = table("A poem,grade:is good,\n").unwrap();
    assert!(graded.task.needs_grader(&records(&graded)[0]));
    for cell in [
        "factuality:Paris",
        "not-similar(0.8):x",
        "similar:cosine:x",
        "fn:true",
        "cost(1)",
        "is-xml",
        "file://f.py:g",
    ] {
        let error = table(&format!("a,b,\nc,{cell},\n")).unwrap_err();
        assert!(
            error.starts_with("t.csv, line 3: ") && error.contains("--scores"),
            "{error}"
        );
    }
}

#[test]
fn responses_are_not_trimmed_but_reasoning_is_removed() {
    let loaded = config(
        "prompts: [Hi]\ntests: [assert: [{type: equals, value: 4}], assert: [{type: not-contains, value: 4}]]",
    );
    assert_eq!(scores(&loaded, "4\n"), [0.0, 0.0]);
    assert_eq!(scores(&loaded, "<think>5</think>\n4"), [1.0, 0.0]);
    assert_eq!(scores(&loaded, ""), [0.0, 1.0]);
    assert_eq!(scores(&loaded, "<think>5"), [0.0, 0.0]);
}

#[test]
fn rubrics_go_to_the_grader() {
    let loaded = config(
        "prompts: [Hi]
defaultTest: {options: {provider: 'ollama:chat:qwen3:8b'}}
tests:
  - vars: {tone: polite}
    assert:
      - {type: llm-rubric, value: 'is {{tone}}'}
      - {type: contains, value: Hello}
      - type: assert-set
        assert: [{type: not-llm-rubric, value: rude, rubricPrompt: '{{tone}}: is {{output}} {{rubric}}?'}]
  - assert: [{type: contains, value: Hello}]
",
    );
    let (task, [graded, plain]) = (&loaded.task, records(&loaded)) else {
        panic!("two records")
    };
    assert_eq!((task.grader(), task.judge().is_none()), (Some("qwen3:8b"), true));
    assert!(task.needs_grader(graded) && !task.needs_grader(plain));
    let response = reply("Hello {{tone}}");
    let rubrics = task.rubrics(graded, &response);
    assert_eq!(
        rubrics[0].messages[1].content,
        "<Output>\nHello {{tone}}\n</Output>\n<Rubric>\nis polite\n</Rubric>"
    );
    assert_eq!(rubrics[1].messages[0].content, "polite: is Hello {{tone}} rude?");
    let score = |record, grades: &[&str]| {
        let grades: Vec<Reply> = grades.iter().copied().map(reply).collect();
        task.score_graded(record, &response, &grades)
            .ok()
            .map(|scored| scored.score)
    };
    let (yes, no) = (r#"{"pass": true}"#, r#"{"pass": false}"#);
    assert_eq!(
        (score(graded, &[yes, no]), score(graded, &[yes, yes])),
        (Some(1.0), Some(0.0))
    );
    assert_eq!(
        (score(graded, &[yes, "Unsure"]), score(graded, &[yes])),
        (None, None)
    );
    assert_eq!(score(plain, &[]), Some(1.0));
    assert!(task.score(graded, &response).unread.is_some());
}

#[test]
fn provider_settings_are_applied_or_named() {
    let loaded = config(&format!(
        "prompts: [a, {{raw: b, config: {{temperature: 1}}}}]
providers:
  - {{id: one, config: {{temperature: 0.5, max_tokens: 9, seed: 3, apiKey: secret}}}}
  - two: {{config: {{temperature: 0.5, num_predict: 9, tools: []}}}}
{TESTS}"
    ));
    let parameters = |index: usize| {
        loaded.prompts[index]
            .1
            .question(&records(&loaded)[0], 0)
            .unwrap()
            .parameters
    };
    assert_eq!(
        (
            parameters(0).temperature,
            parameters(0).max_tokens,
            parameters(0).seed
        ),
        (0.5, Some(9), 1)
    );
    assert_eq!(parameters(1).temperature, 1.0);
    assert_eq!(loaded.notes.len(), 3);
    assert!(loaded.notes[1].starts_with("c.yaml, line 3: the provider setting 'seed' is not applied"));
    assert!(loaded.notes[2].starts_with("c.yaml, line 4: the provider setting 'tools' is not applied"));
}

#[test]
fn an_unknown_key_is_refused_at_every_level() {
    let test = "tests:\n  - assert: [{type: is-json}]\n";
    for (text, line, key) in [
        (format!("{test}defaultTests:\n  vars: {{}}"), 3, "defaultTests"),
        (format!("{test}redteam: &a {{}}"), 3, "redteam"),
        (
            format!("{test}evaluateOptions: {{filterRange: '0:1'}}"),
            3,
            "filterRange",
        ),
        (format!("{test}commandLineOptions: {{var: {{a: b}}}}"), 3, "var"),
        (
            format!("{test}providers: [{{id: a, transform: output.b}}]"),
            3,
            "transform",
        ),
        (format!("{test}prompts: [{{raw: a, function: b}}]"), 3, "function"),
        (
            format!("{test}prompts: [{{raw: a, config: {{tools: []}}}}]"),
            3,
            "tools",
        ),
        (
            format!("{test}defaultTest: {{options: {{transformVars: a}}}}"),
            3,
            "transformVars",
        ),
        (format!("{test}scenarios: [{{config: [], test: []}}]"), 3, "test"),
        (format!("{test}    providerOutput: a"), 3, "providerOutput"),
        (
            format!("{test}    options:\n      storeOutputAs: a"),
            4,
            "storeOutputAs",
        ),
        (
            format!("{test}  - assert:\n    - type: is-json\n      transform: output.a"),
            5,
            "transform",
        ),
        (
            format!("{test}  - assert: [{{type: assert-set, assert: [{{type: is-json, wieght: 1}}]}}]"),
            3,
            "wieght",
        ),
    ] {
        let error = read(&text, &[]).unwrap_err();
        assert!(
            error.starts_with(&format!("c.yaml, line {line}: the key '{key}' is not supported")),
            "{error}"
        );
        assert!(error.contains("--scores"));
    }
    let error = read("tests: t.jsonl", &[("t.jsonl", "{}\n\n{\"input\": 1}")]).unwrap_err();
    assert!(error.starts_with("t.jsonl, line 3: the key 'input'"), "{error}");
}

#[test]
fn what_is_not_supported_is_refused_by_its_line() {
    let elsewhere = tempfile::NamedTempFile::new().unwrap();
    let outside = format!("prompts: file://{}", elsewhere.path().display());
    for (line, expected) in [
        (outside.as_str(), "is outside"),
        ("prompts: file://../*.txt", "is outside"),
        ("prompts: [missing.txt]", "cannot read missing.txt"),
        ("prompts: ['*.md']", "matches no files"),
        ("prompts: ['p.py:make']", "running the script"),
        ("prompts: ['{{ a']", "not closed"),
        ("prompts: ['{{ env.HOME }}']", "variable 'env'"),
        ("prompts: ['{{ a | shout }}']", "this template"),
        (
            "prompts: ['{% if s.length %}x{% endif %}']\ndefaultTest: {vars: {s: x}}",
            "relies on JavaScript",
        ),
        (
            r#"prompts: ['[{"role": "user", "content": [1]}]']"#,
            "not a string",
        ),
        ("tests: []", "duplicated key"),
        ("env: {PROMPTFOO_CSV_DELIMITER: ;}", "PROMPTFOO_CSV_DELIMITER"),
        (
            "scenarios: [config: 'huggingface://datasets/x']",
            "huggingface:// is not supported",
        ),
        (
            "defaultTest: {vars: {image: 'file://cat.png'}}",
            "the format of cat.png",
        ),
        (
            "defaultTest: {assert: [{type: python, value: x}]}",
            "the assertion type 'python'",
        ),
        (
            "defaultTest: {assert: [{type: regex, value: '('}]}",
            "regex has an invalid",
        ),
        (
            "defaultTest: {assert: [{type: contains, value: '{{unset}}'}]}",
            "not empty",
        ),
        ("defaultTest: {assert: {type: is-json}}", "must be a list"),
        ("defaultTest: {threshold: high}", "must be a number"),
        ("defaultTest: {$ref: '#/defaultTest'}", "circular"),
        ("defaultTest: {$ref: '#/nothing'}", "does not exist"),
    ] {
        let error = read(&format!("{TESTS}{line}"), &[]).unwrap_err();
        assert!(
            error.starts_with("c.yaml, line 2: ") && error.contains(expected),
            "{error}"
        );
    }
    assert!(
        read("prompts: [hi]\ntests: [vars: {a: 1}]", &[])
            .unwrap_err()
            .contains("no test has an assertion")
    );
}

#[test]
fn invalid_and_oversized_files_are_refused() {
    let error = |text: &str| read(text, &[]).unwrap_err();
    assert!(error("prompts: [\n").contains("invalid YAML"));
    assert!(error(&format!("prompts: {}", "[".repeat(100_000))).contains("invalid YAML"));
    assert!(error(&format!("{TESTS}---\n{TESTS}")).contains("several YAML documents"));
    let list = vec!["x"; 500].join(", ");
    assert!(
        error(&format!("tests: [vars: {{a: [{list}], b: [{list}]}}]")).contains("more than 200000 records")
    );
    let missing = Task::read(Path::new("/nowhere/promptfooconfig.yaml"));
    assert!(missing.unwrap_err().to_string().starts_with("cannot read"));
}
