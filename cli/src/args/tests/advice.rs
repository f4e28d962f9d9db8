//! Commands that messages advise, taken from the source code of the whole workspace.
//!
//! A `fieldmark` command must be accepted by the argument parser. A command of another program must be run by a test; if the tests
//! cannot afford that, the message names a page of the documentation instead, which must exist.

mod sources;

use std::fs;
use std::sync::LazyLock;

use clap::error::ErrorKind;
use regex::Regex;

use crate::args::command;
use sources::{Text, root};

const ADVICE: &str = "tests/tests/local/advice.rs";

/// The start of each printed command of another program, the file that runs it, and what shows that there.
const RUN_BY: &[(&str, &str, &str)] = &[
    (
        "python3 -c \"import pandas",
        ADVICE,
        "fn tables_are_converted_as_printed",
    ),
    (
        "python3 -m http.server",
        "tests/tests/local/export.rs",
        "fn the_printed_command_previews_the_page",
    ),
    (
        "python3 -c \"import peft",
        "tests/transformers/lora.py",
        "shell=True",
    ),
    ("curl ", ADVICE, "fn the_request_that_serve_suggests_succeeds"),
    (
        "chmod {expected:o}",
        ADVICE,
        "fn file_problems_are_fixed_as_printed",
    ),
    ("cp -rL DIR NEW", ADVICE, "fn file_problems_are_fixed_as_printed"),
    ("llama-server -hf", "tests/tests/nodes/hosts/hub.rs", "\"-hf\""),
    // The tests do not run these lines, but pip installs their environment with the same packages.
    ("python3 -m venv .venv", "xtask/src/release.rs", "venv"),
    (
        "pip install \"$(echo target/package/",
        "xtask/src/release.rs",
        ".whl",
    ),
    (
        "pip install torch==2.11.0",
        "xtask/src/setup/torch.rs",
        "torch==2.11.0",
    ),
    (
        "pip install --no-deps --target {} onnxruntime==1.32.0",
        "xtask/src/setup/onnxruntime.rs",
        "onnxruntime==1.32.0",
    ),
    (
        "pip install skl2onnx",
        "tests/python/requirements.txt",
        "skl2onnx==",
    ),
    (
        "pip install 'fieldmark[transformers]'",
        "xtask/src/package.rs",
        "Provides-Extra: transformers",
    ),
];

/// Values that are tried for a placeholder.
const VALUES: [&str; 4] = ["1", "127.0.0.1:1", "smoke", "cuda:0"];

/// A value that is filled in when the message is printed, or by the user.
static PLACEHOLDER: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\{[^{}]*\}|\b[A-Z][A-Z_]+\b").unwrap());
/// Optional flags that are appended to a word when the message is printed.
static APPENDED: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"([a-zA-Z}])(\{[a-z]*\})+$").unwrap());
/// A word as the shell splits it.
static WORD: LazyLock<Regex> = LazyLock::new(|| Regex::new(r#"(?:'[^']*'|"[^"]*"|[^ '"])+"#).unwrap());
/// A command in backticks or parentheses, or on a line of its own.
static COMMAND: LazyLock<Regex> = LazyLock::new(|| {
    let quoted = r"(?<run>[Rr]un |Next: )?`(?<quoted>[^`\n]+)`";
    let alone = r"^(?:Next: | *)(?<alone>(?:fieldmark|curl|python3?|pip3?|sudo) [^\n]*)";
    Regex::new(&format!(
        r"(?m){quoted}|{alone}|\((?<named>fieldmark [a-z -]+)[,)]"
    ))
    .unwrap()
});
/// A program's name and an argument, as opposed to a setting, a flag or a formula.
static INVOCATION: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"^[a-z][a-z0-9.-]* [^=]").unwrap());

/// A command in a text.
#[derive(Debug, PartialEq, Eq)]
struct Advised {
    line: String,
    /// Whether the user is to run it as it stands. Otherwise it may just name a command or an option.
    is_complete: bool,
}

fn commands(text: &str) -> Vec<Advised> {
    let joined = text.replace("\\\n", " ");
    let advised = |found: regex::Captures<'_>| {
        let alone = found.name("alone");
        let line = found.name("quoted").or(alone).or(found.name("named"))?.as_str();
        // Pages append the arguments to the name of a command.
        let is_complete = found.name("run").is_some() || alone.is_some() && line.contains(['{', '-']);
        // Hashes are separated by labels such as "fieldmark shard v1".
        let is_label = alone.is_some() && !is_complete && !line.split(' ').nth(1).is_some_and(is_subcommand);
        (INVOCATION.is_match(line) && !is_label).then(|| Advised {
            line: line.to_owned(),
            is_complete,
        })
    };
    COMMAND.captures_iter(&joined).filter_map(advised).collect()
}

fn is_subcommand(word: &str) -> bool {
    static ROOT: LazyLock<clap::Command> = LazyLock::new(command);
    ROOT.find_subcommand(word).is_some()
}

/// The arguments after `fieldmark`, if the command is Fieldmark's. Messages sometimes leave that word out.
fn own(advised: &Advised) -> Option<&str> {
    let line = advised.line.as_str();
    let short = line.split(' ').next().is_some_and(is_subcommand);
    line.strip_prefix("fieldmark ").or(short.then_some(line))
}

/// Parses the arguments of a command, with each of [`VALUES`] for its placeholders until one is accepted.
fn parse(arguments: &str, is_complete: bool) -> Result<(), String> {
    let words = WORD.find_iter(arguments).map(|word| word.as_str());
    let words = words.take_while(|word| !["|", ">", "&&"].contains(word));
    let words: Vec<_> = words
        .map(|word| APPENDED.replace(word, "$1").replace(['\'', '"'], ""))
        .collect();
    if words.first().is_none_or(|first| PLACEHOLDER.is_match(first)) {
        return Ok(());
    }
    let mut first = None;
    for value in VALUES {
        let filled = words
            .iter()
            .map(|word| PLACEHOLDER.replace_all(word, value).into_owned());
        let Err(error) = command().try_get_matches_from(["fieldmark".to_owned()].into_iter().chain(filled))
        else {
            return Ok(());
        };
        let lacks_arguments = matches!(
            error.kind(),
            ErrorKind::MissingRequiredArgument | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
        ) || error.to_string().contains("a value is required");
        if error.kind() == ErrorKind::DisplayHelp || lacks_arguments && !is_complete {
            return Ok(());
        }
        first.get_or_insert(error.to_string());
    }
    Err(first.unwrap_or_default())
}

/// What is wrong with a command.
fn problem(advised: &Advised) -> Option<String> {
    if let Some(arguments) = own(advised) {
        return parse(arguments, advised.is_complete).err();
    }
    let is_run = RUN_BY.iter().any(|(start, ..)| advised.line.starts_with(start));
    (!is_run).then(|| "no test runs it: add one to RUN_BY, or refer to a page in docs/ instead".to_owned())
}

#[test]
fn every_advised_command_parses_or_is_run_by_a_test() {
    let texts = sources::all();
    let found = texts
        .iter()
        .flat_map(|text| commands(&text.text).into_iter().map(move |one| (text, one)));
    let found: Vec<(&Text, Advised)> = found.collect();
    assert!(found.len() > 300, "only {} commands were found", found.len());
    let problems = found.iter().filter_map(|(text, advised)| {
        Some(format!(
            "{}: `{}`: {}",
            text.place,
            advised.line,
            problem(advised)?
        ))
    });
    let mut problems: Vec<String> = problems.collect();
    for (start, file, evidence) in RUN_BY {
        if !found.iter().any(|(_, advised)| advised.line.starts_with(start)) {
            problems.push(format!(
                "`{start}` is not printed any more: remove it from RUN_BY"
            ));
        }
        if !fs::read_to_string(root().join(file)).is_ok_and(|code| code.contains(evidence)) {
            problems.push(format!("`{start}`: {file} does not contain `{evidence}`"));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
#[ignore = "slow: many runs or records"]
fn every_page_that_a_message_names_exists() {
    let page = Regex::new(r"\bdocs/[a-z/-]+\.md").unwrap();
    for text in sources::all() {
        for found in page.find_iter(&text.text) {
            assert!(
                root().join(found.as_str()).is_file(),
                "{}: {}",
                text.place,
                found.as_str()
            );
        }
    }
}

#[test]
fn wrong_advice_is_noticed() {
    let problems = |text: &str| commands(text).iter().filter_map(problem).count();
    for wrong in [
        "see `fieldmark pubish`",
        "use `fieldmark pull {name} --into DIR`",
        "use `data add --epsilom`",
        "run `fieldmark publish`",
        "Next: fieldmark chek {folder}",
        "done\n  fieldmark challenge join {id} --nothing{data}",
        "export it with `optimum-cli export onnx`",
        "convert it with:\n  python -c \"import keras\"",
    ] {
        assert_eq!(problems(wrong), 1, "{wrong}");
    }
    for right in [
        "as `fieldmark publish` does",
        "run `fieldmark node run{data}`",
        "set `metric = \"rating\"` or `--target none`",
        "fieldmark shard v1",
    ] {
        assert_eq!(problems(right), 0, "{right}");
    }
}
