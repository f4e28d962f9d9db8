//! Markdown pages: their links within the repository lead to files and headings, and the tests that they name exist.
//! The manual lists every page in its table of contents, no written page is too long, and the pages that the code names exist.
//!
//! A test is named as `` `path/of/file.rs`: `its_name`, `another` ``, the path being that from the workspace's root.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};

use super::house;
use crate::workspace::Workspace;

/// The most words of a page, unless it is generated or specifies the protocol.
const WORDS_MAX: usize = 5_000;

/// Checks every page and prints every breach.
///
/// # Errors
/// When a link leads nowhere, a test is not there, or a file cannot be read.
pub(super) fn run(workspace: &Workspace) -> Result<()> {
    let root = workspace.root();
    let pages = house::files(root, "md")?;
    let contents = fs::read_to_string(root.join("docs/SUMMARY.md")).context("cannot read docs/SUMMARY.md")?;
    let mut breaches = 0_usize;
    for page in &pages {
        let text = fs::read_to_string(page).with_context(|| format!("cannot read {}", page.display()))?;
        let shown = page.strip_prefix(root).unwrap_or(page);
        let in_manual = shown.strip_prefix("docs").ok();
        let unlisted = in_manual
            .filter(|path| *path != "SUMMARY.md" && !contents.contains(&format!("({})", path.display())));
        for breach in lost_links(page, &text)
            .into_iter()
            .chain(lost_tests(root, &text))
            .chain(excess(shown, &text))
            .chain(unlisted.map(|_| "docs/SUMMARY.md does not list it".to_owned()))
        {
            eprintln!("pages: {}: {breach}", shown.display());
            breaches += 1;
        }
    }
    for source in [house::files(root, "rs")?, house::files(root, "py")?].concat() {
        let text =
            fs::read_to_string(&source).with_context(|| format!("cannot read {}", source.display()))?;
        for breach in lost_pages(root, &text) {
            eprintln!("pages: {}: {breach}", source.display());
            breaches += 1;
        }
    }
    if breaches > 0 {
        bail!("{breaches} broken links, test names or limits");
    }
    println!("pages: {} files", pages.len());
    Ok(())
}

fn excess(page: &Path, text: &str) -> Option<String> {
    let words = text.split_whitespace().count();
    let is_exempt = text.starts_with("<!-- Generated") || page.ends_with("reference/protocol.md");
    (words > WORDS_MAX && !is_exempt)
        .then(|| format!("it has {words} words; split it into pages of at most {WORDS_MAX}"))
}

/// Pages and headings of the manual that a source file names, and that do not exist.
fn lost_pages(root: &Path, source: &str) -> Vec<String> {
    let is_of_path = |c: char| c.is_ascii_alphanumeric() || "/#._-".contains(c);
    let words = source
        .split(|c| !is_of_path(c))
        .map(|word| word.trim_end_matches('.'));
    let paths = words.filter(|word| word.starts_with("docs/") && word.contains(".md"));
    lost_links(
        &root.join("README.md"),
        &String::from_iter(paths.map(|path| format!("]({path})"))),
    )
}

/// Links to files or headings that do not exist.
fn lost_links(page: &Path, text: &str) -> Vec<String> {
    let exists = |target: &str| {
        let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
        let path = if file.is_empty() {
            page.to_owned()
        } else {
            page.with_file_name(file)
        };
        if anchor.is_empty() || path.extension().is_none_or(|extension| extension != "md") {
            return path.exists();
        }
        fs::read_to_string(path).is_ok_and(|text| anchors(&text).any(|found| found == anchor))
    };
    let targets = outside_code(text).flat_map(|part| part.split("](").skip(1));
    targets
        .filter_map(|rest| rest.split(')').next())
        .filter(|target| !target.contains(':') && !exists(target))
        .map(|target| format!("there is no {target}"))
        .collect()
}

fn outside_code(text: &str) -> impl Iterator<Item = &str> {
    text.split("\n```").step_by(2)
}

/// The anchors that GitHub and mdBook give to a page's headings.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    let headings = outside_code(text)
        .flat_map(str::lines)
        .filter(|line| line.starts_with('#'));
    headings.map(|line| {
        let anchor = line
            .trim_start_matches('#')
            .trim()
            .to_lowercase()
            .replace(' ', "-");
        anchor.replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
    })
}

/// Tests that a page names and their file does not have.
fn lost_tests(root: &Path, text: &str) -> Vec<String> {
    let mut lost = Vec::new();
    for line in text.lines() {
        let (mut between, mut code, mut is_list) = ("", None, false);
        for (at, piece) in line.split('`').enumerate() {
            if at % 2 == 0 {
                between = piece;
                continue;
            }
            is_list = between == ": " || (is_list && between == ", ");
            if !is_list {
                let path = Some(piece).filter(|path| path.ends_with(".rs"));
                code = path.map(|path| fs::read_to_string(root.join(path)).unwrap_or_default());
            } else if code
                .as_ref()
                .is_some_and(|code| !code.contains(&format!("fn {piece}(")))
            {
                lost.push(format!("there is no test {piece}"));
            }
        }
    }
    lost
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_tests_that_are_not_there_are_named() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("a.rs"), "fn it_holds() {}\n").unwrap();
        let page = "[a](a.rs#L1), [web](https://x.org/y), [here](#a-b), [not](#c), [gone](b.rs)\n## A, `b`\n\
                    ```\n[code](c.rs)\n```\n\
                    | `a.rs`: `it_holds`, `it_breaks` | `a.rs`, `words` |\n| `b.rs`: `nowhere` |\n";
        let path = root.path().join("page.md");
        fs::write(&path, page).unwrap();
        assert_eq!(lost_links(&path, page), ["there is no #c", "there is no b.rs"]);
        let source = format!("error(\"see {0}/gone.md.\"); // {0}/examples/", "docs");
        assert_eq!(lost_pages(root.path(), &source).len(), 1);
        assert!(
            excess(&path, &"word ".repeat(WORDS_MAX)).is_none()
                && excess(&path, &"word ".repeat(WORDS_MAX + 1)).is_some()
        );
        assert_eq!(
            lost_tests(root.path(), page),
            ["there is no test it_breaks", "there is no test nowhere"]
        );
    }
}
