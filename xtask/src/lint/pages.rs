//! Markdown pages: their links within the repository lead to files, and the tests that they name exist.
//!
//! A test is named as `` `path/of/file.rs`: `its_name`, `another` ``, the path being that from the workspace's root.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};

use super::house;
use crate::workspace::Workspace;

/// Checks every page and prints every breach.
///
/// # Errors
/// When a link leads nowhere, a test is not there, or a file cannot be read.
pub(super) fn run(workspace: &Workspace) -> Result<()> {
    let root = workspace.root();
    let pages = house::files(root, "md")?;
    let mut breaches = 0_usize;
    for page in &pages {
        let text = fs::read_to_string(page).with_context(|| format!("cannot read {}", page.display()))?;
        let folder = page.parent().unwrap_or(root);
        let shown = page.strip_prefix(root).unwrap_or(page);
        for breach in lost_links(folder, &text)
            .into_iter()
            .chain(lost_tests(root, &text))
        {
            eprintln!("pages: {}: {breach}", shown.display());
            breaches += 1;
        }
    }
    if breaches > 0 {
        bail!("{breaches} broken links or test names");
    }
    println!("pages: {} files", pages.len());
    Ok(())
}

/// Links to files that are not there. What stands in code blocks is no link.
fn lost_links(folder: &Path, text: &str) -> Vec<String> {
    let outside_code = text.split("\n```").step_by(2);
    let targets = outside_code.flat_map(|part| part.split("](").skip(1));
    let targets = targets.filter_map(|rest| rest.split([')', '#']).next());
    targets
        .filter(|target| !target.is_empty() && !target.contains(':') && !folder.join(target).exists())
        .map(|target| format!("there is no {target}"))
        .collect()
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
        let page = "[a](a.rs#L1), [web](https://x.org/y), [here](#there), [gone](b.rs)\n\
                    ```\n[code](c.rs)\n```\n\
                    | `a.rs`: `it_holds`, `it_breaks` | `a.rs`, `words` |\n| `b.rs`: `nowhere` |\n";
        assert_eq!(lost_links(root.path(), page), ["there is no b.rs"]);
        assert_eq!(
            lost_tests(root.path(), page),
            ["there is no test it_breaks", "there is no test nowhere"]
        );
    }
}
