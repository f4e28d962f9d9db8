//! The reference of commands: the `--help` of every command that the binary lists.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::process;

/// Options that every command has, and only the first section lists.
const GLOBAL: [&str; 5] = [
    "--home <DIR>",
    "--json",
    "--progress",
    "-q, --quiet",
    "-h, --help",
];
/// The indentation of an option's description.
const DESCRIPTION: &str = "          ";

/// The page for this binary.
pub(super) fn page(binary: &Path) -> Result<String> {
    let mut page = "# Commands\n\nThe options of the first section apply to every command.\n".to_owned();
    let mut pending = vec![Vec::<String>::new()];
    let mut top = Vec::new();
    while let Some(path) = pending.pop() {
        let help = process::capture(Command::new(binary).env_clear().args(&path).arg("--help"))?;
        let mut names = subcommands(&help);
        if path.is_empty() {
            top.clone_from(&names);
        } else if path == ["model"] {
            names.retain(|name| !top.contains(name));
        }
        pending.extend(
            names
                .into_iter()
                .rev()
                .map(|name| [path.clone(), vec![name]].concat()),
        );
        let heading = format!(
            "{} fieldmark {}",
            "#".repeat(path.len().max(1) + 1),
            path.join(" ")
        );
        let text = compact(&help, if path.is_empty() { &[] } else { &GLOBAL });
        page += &format!("\n{}\n\n```text\n{text}\n```\n", heading.trim_end());
    }
    Ok(page)
}

fn subcommands(help: &str) -> Vec<String> {
    let lines = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    lines
        .take_while(|line| line.is_empty() || line.starts_with(' '))
        .filter_map(|line| Some(line.strip_prefix("  ")?.split_once("  ")?.0.to_owned()))
        .filter(|name| !name.is_empty() && name != "help")
        .collect()
}

/// The help without these options, and without empty lines inside a section.
fn compact(help: &str, omitted: &[&str]) -> String {
    let (mut text, mut is_omitted, mut is_after_gap) = (String::new(), false, false);
    for line in help.lines().map(str::trim_end) {
        if !line.is_empty() {
            is_omitted = omitted.contains(&line.trim()) || is_omitted && line.starts_with(DESCRIPTION);
            if !is_omitted {
                let gap = if is_after_gap && !line.starts_with(' ') {
                    "\n"
                } else {
                    ""
                };
                text += &format!("{gap}{line}\n");
            }
        }
        is_after_gap = line.is_empty();
    }
    (text + "\n")
        .replace("\nOptions:\n\n", "\n")
        .trim_end()
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subcommands_are_found_and_global_options_are_left_out() {
        let commands = "Commands:\n Group:\n  run   Run a\n  wrapped line\n  help  Help";
        let help = format!("{commands}\n\nOptions:\n      --json\n          JSON\n\n          More\n");
        assert_eq!(subcommands(&help), ["run"]);
        assert_eq!(compact(&help, &GLOBAL), commands);
        let own = "      --out <DIR>\n          Where";
        assert_eq!(
            compact(&format!("{help}\n{own}\n"), &GLOBAL),
            format!("{commands}\n\nOptions:\n{own}")
        );
    }
}
