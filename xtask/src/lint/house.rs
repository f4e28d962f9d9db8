//! House rules that no other tool checks: every Rust file opens with `//!` and stays below 800 lines, and public items are
//! documented. `missing_docs` would ask the same of every field, whose name and type mostly say enough. The core names no
//! command or flag, and decides about reports from declarations. Messages do not quote options by hand.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::workspace::Workspace;

/// Above this a file holds two subjects.
const LINES_MAX: usize = 800;

/// Checks every Rust file of the workspace and prints every breach.
///
/// # Errors
/// When a rule is broken or a file cannot be read.
pub(super) fn run(workspace: &Workspace) -> Result<()> {
    let files = files(workspace.root(), "rs")?;
    let mut breaches = 0_usize;
    for file in &files {
        let text = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
        let shown = file.strip_prefix(workspace.root()).unwrap_or(file);
        let mut found = breaches_of(&text);
        found.extend(commands_in_core(shown, &text));
        found.extend(quoted_by_hand(shown, &text));
        found.extend(counts_in_decisions(shown, &text));
        for breach in found {
            eprintln!("house: {}: {breach}", shown.display());
            breaches += 1;
        }
    }
    if breaches > 0 {
        bail!("{breaches} style violations");
    }
    println!("house: {} files", files.len());
    Ok(())
}

fn breaches_of(text: &str) -> Vec<String> {
    let mut breaches = Vec::new();
    if !text.starts_with("//! ") {
        breaches.push("does not open with `//!` and what the file owns".to_owned());
    }
    let lines = text.lines().count();
    if lines > LINES_MAX {
        breaches.push(format!("has {lines} lines, more than {LINES_MAX}: split it"));
    }
    breaches.extend(undocumented(text).map(|item| format!("has no doc comment on `{item}`")));
    breaches
}

/// The lines of a file below `folder` that are neither tests nor comments.
fn production<'t>(path: &Path, folder: &str, text: &'t str) -> impl Iterator<Item = &'t str> + use<'t> {
    let is_inside = path.starts_with(folder) && path.iter().all(|part| part != "tests" && part != "tests.rs");
    let code = text
        .lines()
        .take_while(move |line| is_inside && *line != "mod tests {");
    code.map(str::trim).filter(|line| !line.starts_with("//"))
}

/// Lines that give the code that decides about reports a whole dataset, with its exact counts and labels.
fn counts_in_decisions(path: &Path, text: &str) -> Vec<String> {
    // These files make the stand-in for served requests, which has no counts.
    let stand_ins = ["feedback.rs", "feedback/source.rs", "feedback/population.rs"];
    let may_name = stand_ins.iter().any(|file| path.ends_with(file));
    let reads = |line: &&str| {
        // These are variants of enums, and not the type.
        let variants = ["Scope::Dataset", "Source::Dataset", "Joined::Dataset"];
        let rest = variants
            .iter()
            .fold((*line).to_owned(), |rest, name| rest.replace(name, ""));
        let mut words = rest.split(|c: char| !c.is_alphanumeric() && c != '_');
        let names = !may_name
            && *line != "Dataset {"
            && !line.starts_with("Dataset(")
            && words.any(|word| word == "Dataset");
        names
            || ["dataset(", "datasets(", "pinned("]
                .iter()
                .any(|call| line.contains(&format!("datasets::{call}")))
    };
    let lines = production(path, "node/core/src/series", text).filter(reads);
    lines
        .map(|line| format!("can read exact counts; use a `Declaration` instead: {line}"))
        .collect()
}

/// Lines of the core's production code that name a command or a flag.
fn commands_in_core(path: &Path, text: &str) -> Vec<String> {
    let names = |line: &str| {
        let is_flag = |rest: &str| rest.starts_with(|c: char| c.is_ascii_lowercase() || c == '{');
        line.contains("`fieldmark ") || line.split("--").skip(1).any(is_flag)
    };
    production(path, "node/core/src", text)
        .filter(|line| names(line))
        .map(|line| format!("names a command or flag; return a `Remedy` instead: {line}"))
        .collect()
}

/// Lines that put quotes around an option's value, which a value with a quote breaks. A message that begins with the option only repeats
/// what was typed.
fn quoted_by_hand(path: &Path, text: &str) -> Vec<String> {
    let advises = |line: &&str| {
        line.match_indices("--").any(|(at, _)| {
            let (before, option) = line.split_at(at);
            let value = option.trim_start_matches(|c: char| c.is_ascii_lowercase() || c == '-');
            let is_echo = before.ends_with('"') || before.ends_with("invalid ");
            !is_echo
                && [" '{", "='{", " \\\"{", "=\\\"{"]
                    .iter()
                    .any(|start| value.starts_with(start))
        })
    };
    let lines = ["cli", "node"]
        .into_iter()
        .flat_map(|folder| production(path, folder, text));
    lines
        .filter(advises)
        .map(|line| format!("quotes an option by hand; use `advised` instead: {line}"))
        .collect()
}

/// Public functions and types without a comment above them and their attributes.
fn undocumented(text: &str) -> impl Iterator<Item = &str> {
    let (mut documented, mut in_attribute) = (false, false);
    text.lines().map(str::trim).filter(move |line| {
        if in_attribute || line.starts_with("#[") || line.starts_with("$(#[") {
            documented |= line.starts_with("$(#[") || line.starts_with("#[doc");
            in_attribute = !line.ends_with(']') && !line.ends_with(")*");
            return false;
        }
        let above = std::mem::replace(&mut documented, line.starts_with("///"));
        !above && is_public_item(line)
    })
}

fn is_public_item(line: &str) -> bool {
    let Some(declared) = line.strip_prefix("pub ") else {
        return false;
    };
    let mut words = declared
        .split(' ')
        .filter(|word| !["async", "unsafe"].contains(word));
    words
        .next()
        .is_some_and(|word| ["fn", "const", "static", "struct", "enum", "trait", "type"].contains(&word))
}

/// The files with an extension below `folder`, in order, without hidden folders and build output.
pub(crate) fn files(folder: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    collect(folder, extension, &mut files)?;
    files.sort();
    Ok(files)
}

fn collect(folder: &Path, extension: &str, files: &mut Vec<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))? {
        let entry = entry.with_context(|| format!("cannot read {}", folder.display()))?;
        let (path, name) = (entry.path(), entry.file_name());
        let kind = entry
            .file_type()
            .with_context(|| format!("cannot read {}", path.display()))?;
        if kind.is_dir() {
            if !name.to_string_lossy().starts_with('.') && name != "target" {
                collect(&path, extension, files)?;
            }
        } else if path.extension().is_some_and(|found| found == extension) {
            files.push(path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_opens_with_what_it_owns() {
        assert_eq!(breaches_of("//! What it owns.\n").len(), 0);
        assert_eq!(breaches_of("use std::fs;\n").len(), 1);
        assert_eq!(breaches_of("").len(), 1);
    }

    #[test]
    fn public_items_are_documented_and_fields_need_not_be() {
        let named = |text: &str| undocumented(text).map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(
            named("/// A.\n#[derive(\n    Debug,\n)]\npub struct A {\n    pub b: u8,\n}"),
            [""; 0]
        );
        assert_eq!(
            named("#[must_use]\npub const fn a() {}\npub(crate) fn b() {}"),
            ["pub const fn a() {}"]
        );
        assert_eq!(
            named("/// A.\npub type A = u8;\npub async fn b();"),
            ["pub async fn b();"]
        );
    }

    #[test]
    fn the_core_names_no_command_or_flag() {
        let count = |path: &str, text| commands_in_core(Path::new(path), text).len();
        for text in ["no(\"run `fieldmark pull`\")", "no(\"use --force\")"] {
            assert_eq!(count("node/core/src/a.rs", text), 1);
            assert_eq!(count("node/core/src/a/tests.rs", text), 0);
            assert_eq!(count("cli/src/a.rs", text), 0);
        }
        assert_eq!(count("node/core/src/a.rs", "// --force\nmod tests {\n--force"), 0);
    }

    #[test]
    fn advised_options_are_not_quoted_by_hand() {
        let count = |text| quoted_by_hand(Path::new("node/data/src/a.rs"), text).len();
        for text in [
            "\"pass --person '{column}'\"",
            "\"add `--label-map='{}'`\"",
            r#""or --slice \"{slice}\"""#,
        ] {
            assert_eq!(count(text), 1, "{text}");
        }
        for text in [
            "\"pass {}\", advised(\"--person\", column)",
            "\"invalid --size '{text}'\"",
            "\"--budget {cost}\"",
        ] {
            assert_eq!(count(text), 0, "{text}");
        }
    }

    #[test]
    fn a_file_of_two_subjects_is_named() {
        let lines = |count: usize| format!("//! Long.\n{}", "\n".repeat(count - 1));
        assert_eq!(breaches_of(&lines(LINES_MAX)).len(), 0);
        assert_eq!(
            breaches_of(&lines(LINES_MAX + 1)),
            ["has 801 lines, more than 800: split it"]
        );
    }

    #[test]
    fn build_output_and_hidden_folders_are_left_out() {
        let root = tempfile::tempdir().unwrap();
        for folder in ["src", "target/debug", ".hidden"] {
            fs::create_dir_all(root.path().join(folder)).unwrap();
            fs::write(root.path().join(folder).join("a.rs"), "").unwrap();
        }
        assert_eq!(files(root.path(), "rs").unwrap(), [root.path().join("src/a.rs")]);
        assert!(run(&Workspace::at(root.path())).is_err());
    }
}
