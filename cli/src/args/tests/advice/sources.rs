//! The texts that Fieldmark can print, read from its source code.

use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

/// Directories with code that users run.
const PRODUCT: [&str; 8] = [
    "cli/src",
    "demo/src",
    "fl",
    "ledger",
    "node",
    "protocol",
    "python/fieldmark",
    "simulations/src",
];
/// Directories and file names whose texts only developers see.
const DEVELOPMENT: [&str; 6] = ["tests", "testing", "examples", "benches", "build", "target"];

/// A string literal, a line of help, or a line of the Python module.
#[derive(Debug)]
pub(super) struct Text {
    /// Its file and line.
    pub(super) place: String,
    pub(super) text: String,
}

pub(super) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

pub(super) fn all() -> Vec<Text> {
    let mut paths = Vec::new();
    PRODUCT
        .iter()
        .for_each(|dir| files(&root().join(dir), &mut paths));
    let (lexer, mut texts) = (Lexer::new(), Vec::new());
    for path in paths {
        let (name, code) = (
            path.strip_prefix(root()).unwrap(),
            fs::read_to_string(&path).unwrap(),
        );
        let found = if name.starts_with("python") {
            let lines = (1..).zip(code.lines());
            let raised = lines.filter(|(_, line)| line.contains("Error("));
            raised.map(|(line, text)| (line, text.to_owned())).collect()
        } else {
            lexer.literals(&code, name.starts_with("cli/src/args"))
        };
        texts.extend(found.into_iter().map(|(line, text)| Text {
            place: format!("{}:{line}", name.display()),
            text,
        }));
    }
    texts
}

fn files(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let stem = path.file_stem().unwrap().to_string_lossy();
        if DEVELOPMENT.contains(&&*stem) || stem.ends_with("_tests") {
            continue;
        }
        let ending = if path.starts_with(root().join("python")) {
            "py"
        } else {
            "rs"
        };
        if path.is_dir() {
            files(&path, found);
        } else if path.extension().is_some_and(|found| found == ending) {
            found.push(path);
        }
    }
}

/// Finds the string literals of Rust code.
struct Lexer {
    token: Regex,
    tests: Regex,
    continuation: Regex,
    flag: Regex,
}

impl Lexer {
    fn new() -> Self {
        let token = r##"(?s)///(?<help>[^\n]*)|//[^\n]*|'(?:[^'\\]|\\.)'|r#"(?<raw>.*?)"#|"(?<plain>(?:[^"\\]|\\.)*)""##;
        Self {
            token: Regex::new(token).unwrap(),
            tests: Regex::new(r"\n#\[cfg\(test\)\]\n(pub\([a-z]+\) )?mod [a-z_]+ \{").unwrap(),
            continuation: Regex::new(r"(?s)\\(\n[ \n]*|.)").unwrap(),
            flag: Regex::new(r#"const ([A-Z_]+): &str = "(--[a-z-]+)";"#).unwrap(),
        }
    }

    /// The literals outside of tests with their lines, and the doc comments if clap makes help of them. Constants that hold a
    /// flag are filled in.
    fn literals(&self, code: &str, is_help: bool) -> Vec<(usize, String)> {
        let code = self.tests.split(code).next().unwrap();
        let flags: Vec<_> = self.flag.captures_iter(code).collect();
        let (mut found, mut line, mut counted) = (Vec::new(), 1, 0);
        for token in self.token.captures_iter(code) {
            let start = token.get(0).unwrap().start();
            line += code[counted..start].matches('\n').count();
            counted = start;
            let text = match (token.name("plain"), token.name("raw"), token.name("help")) {
                (Some(plain), ..) => self.unescaped(plain.as_str()),
                (_, Some(raw), _) => raw.as_str().to_owned(),
                (.., Some(help)) if is_help => help.as_str().to_owned(),
                _ => continue,
            };
            let filled = |text: String, flag: &regex::Captures<'_>| {
                text.replace(&format!("{{{}}}", &flag[1]), &flag[2])
            };
            found.push((line, flags.iter().fold(text, filled)));
        }
        found
    }

    fn unescaped(&self, literal: &str) -> String {
        let character = |escape: &regex::Captures<'_>| match &escape[1] {
            "n" => "\n".to_owned(),
            other if other.starts_with('\n') => String::new(),
            other => other.to_owned(),
        };
        self.continuation.replace_all(literal, character).into_owned()
    }
}

#[test]
fn literals_are_found_outside_of_comments_and_tests() {
    let code = "const FLAG: &str = \"--all\";\n// \"no\"\nf('\"', \"a \\\"b\\\" \\\n    {FLAG}\\nc\", r#\"d\"e\"#);\n\
                #[cfg(test)]\nmod tests { \"no\" }";
    let expected = [(1, "--all"), (3, "a \"b\" --all\nc"), (4, "d\"e")];
    assert_eq!(
        Lexer::new().literals(code, false),
        expected.map(|(line, text)| (line, text.to_owned()))
    );
}
