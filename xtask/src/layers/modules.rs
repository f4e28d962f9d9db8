//! The order of the top-level modules inside a package, checked on the source as rustfmt lays it out. Tests are exempt.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

/// Source directories with their modules, lowest first. A module may use only those before it.
const ORDERS: &[(&str, &str)] = &[
    (
        "node/core/src",
        "kernel replication privacy registry aggregation served specs views series \
         audit subscriptions compute io recovery node driver",
    ),
    (
        "node/src",
        "support home datasets inference services training private_eval http daemon",
    ),
];

/// Modules of `cli/src/commands`, highest first. Each may be used only by those before it, so none is in an import cycle.
const TOP_COMMANDS: [&str; 2] = ["joining", "datasets"];

/// Code by which a command would decide something about a join, which is the node's job.
const NODE_DECISIONS: [&str; 5] = [
    "privacy::exposure",
    "exposure::allow_up_to",
    "exposure::for_persons",
    "earlier_choice",
    ".by_row",
];

/// Describes every violation in the workspace at `root`.
pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let mut violations = Vec::new();
    for (directory, order) in ORDERS {
        let directory = root.join(directory);
        for module in children(&production_code(&directory.join("lib.rs"))?) {
            let mut allowed: Vec<&str> = order.split(' ').collect();
            let Some(position) = allowed.iter().position(|name| *name == module) else {
                violations.push(format!("module {module} has no layer: add it to {}", file!()));
                continue;
            };
            allowed.truncate(position + 1);
            check_module(&directory.join(module), 1, &allowed, &mut violations)?;
        }
    }
    Ok(violations)
}

/// Checks a module that is `depth` levels below the crate root, and its descendants.
fn check_module(path: &Path, depth: usize, allowed: &[&str], violations: &mut Vec<String>) -> Result<()> {
    let file = path.with_extension("rs");
    let code = production_code(&file)?;
    for root in ["crate::", &"super::".repeat(depth)] {
        let used = code.split(root).skip(1).flat_map(first_segments);
        for name in used.filter(|name| !allowed.contains(name)) {
            violations.push(format!("{}: crate::{name} is not a lower layer", file.display()));
        }
    }
    children(&code).try_for_each(|child| check_module(&path.join(child), depth + 1, allowed, violations))
}

/// Describes every violation among the commands of the workspace at `root`.
pub(super) fn check_commands(root: &Path) -> Result<Vec<String>> {
    let directory = root.join("cli/src/commands");
    let mut violations = Vec::new();
    for module in children(&production_code(&directory.with_extension("rs"))?) {
        let higher = Vec::from_iter(TOP_COMMANDS.into_iter().take_while(|name| *name != module));
        check_command(&directory.join(module), 1, &higher, &mut violations)?;
    }
    Ok(violations)
}

/// Checks a module that is `depth` levels below `commands`, and its descendants.
fn check_command(path: &Path, depth: usize, higher: &[&str], violations: &mut Vec<String>) -> Result<()> {
    let file = path.with_extension("rs");
    let code = production_code(&file)?;
    for root in ["crate::commands::", &"super::".repeat(depth)] {
        let used = code.split(root).skip(1).flat_map(first_segments);
        for name in used.filter(|name| higher.contains(name)) {
            violations.push(format!("{}: commands::{name} is a higher layer", file.display()));
        }
    }
    for decision in NODE_DECISIONS.iter().filter(|decision| code.contains(**decision)) {
        violations.push(format!(
            "{}: `{decision}` belongs in the node's plan of a join",
            file.display()
        ));
    }
    children(&code).try_for_each(|child| check_command(&path.join(child), depth + 1, higher, violations))
}

/// A file without its comment lines and its top-level test items.
pub(super) fn production_code(file: &Path) -> Result<String> {
    let text = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
    let (mut code, mut is_test) = (Vec::new(), false);
    for line in text.lines().filter(|line| !line.trim_start().starts_with("//")) {
        if is_test || line == "#[cfg(test)]" {
            is_test = line.starts_with(' ') || !(line == "}" || line.ends_with(';'));
        } else {
            code.push(line);
        }
    }
    Ok(code.join("\n"))
}

/// The modules that are declared with `mod NAME;`.
pub(super) fn children(code: &str) -> impl Iterator<Item = &str> {
    let items = code.lines().filter(|line| !line.starts_with(' '));
    items.filter_map(|line| line.split_once("mod ")?.1.strip_suffix(';'))
}

/// The first segment of the path at the start of `text`, or of each path in a group.
fn first_segments(text: &str) -> Vec<&str> {
    let (mut names, mut depth, mut is_first) = (Vec::new(), 0, true);
    let is_separator = |c: char| !c.is_alphanumeric() && !"_*".contains(c);
    for token in text.split_inclusive(is_separator) {
        let name = token.trim_end_matches(is_separator);
        if !name.is_empty() && std::mem::take(&mut is_first) {
            names.push(name);
        }
        depth += i32::from(token.ends_with('{')) - i32::from(token.ends_with('}'));
        is_first |= depth == 1 && token.ends_with(',');
        if depth <= 0 {
            break;
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The violations in a core with this `lib.rs` and this `privacy/budgets.rs`.
    fn violations(lib: &str, budgets: &str) -> Vec<String> {
        let root = tempfile::tempdir().unwrap();
        for (file, code) in [
            ("node/src/lib.rs", ""),
            ("node/core/src/lib.rs", lib),
            ("node/core/src/privacy.rs", "pub(crate) mod budgets;"),
            ("node/core/src/privacy/budgets.rs", budgets),
        ] {
            let file = root.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, code).unwrap();
        }
        check(root.path()).unwrap()
    }

    #[test]
    fn every_form_of_path_to_a_higher_layer_is_reported() {
        for (code, name) in [
            ("use crate::series::Consent;", "series"),
            ("use crate::{\n    kernel::{a, b},\n    io as c,\n};", "io"),
            ("fn f() { super::super::views::board(a, b) }", "views"),
            ("use crate::NodeCore;", "NodeCore"),
            ("use crate::*;", "*"),
            ("#[cfg(test)]\nmod tests;\nuse crate::node;", "node"),
            ("#[cfg(test)]\nmod tests {\n}\nuse crate::node;", "node"),
        ] {
            let found = violations("pub mod privacy;", code);
            let expected = format!("budgets.rs: crate::{name} is not a lower layer");
            assert!(found.len() == 1 && found[0].ends_with(&expected), "{found:?}");
        }
    }

    #[test]
    fn lower_layers_comments_and_tests_are_allowed() {
        let code = "/// [`crate::io`]\nuse crate::{kernel::{io, node}, privacy};\nuse super::series;\n\
                    #[cfg(test)]\nmod tests {\n    use a;\n\n    use crate::driver;\n}";
        assert_eq!(violations("pub mod privacy;", code), [""; 0]);
    }

    /// The violations in a command line whose module `command` has a child with this code.
    fn command_violations(command: &str, code: &str) -> Vec<String> {
        let root = tempfile::tempdir().unwrap();
        let source = root.path().join("cli/src");
        fs::create_dir_all(source.join("commands").join(command)).unwrap();
        fs::write(source.join("commands.rs"), format!("mod {command};")).unwrap();
        fs::write(source.join(format!("commands/{command}.rs")), "mod child;").unwrap();
        fs::write(source.join(format!("commands/{command}/child.rs")), code).unwrap();
        check_commands(root.path()).unwrap()
    }

    #[test]
    fn no_command_imports_joining_or_decides_about_a_join() {
        for (command, code, count) in [
            ("feedback", "use crate::commands::{host, joining};", 1),
            ("feedback", "use super::super::datasets::check;", 1),
            ("datasets", "use crate::commands::joining::Session;", 1),
            ("joining", "fn f() { earlier_choice(store, id) }", 1),
            ("datasets", "fn f() { options.by_row = true; }", 1),
            (
                "datasets",
                "use super::joining;\nuse crate::commands::{datasets, host};",
                0,
            ),
            ("joining", "use crate::commands::{datasets, joining};", 0),
        ] {
            let found = command_violations(command, code);
            assert_eq!(found.len(), count, "{code}: {found:?}");
        }
    }

    #[test]
    fn a_new_module_needs_a_layer() {
        let found = violations("mod extra;\n#[cfg(test)]\nmod testing;", "");
        assert!(found.len() == 1 && found[0].starts_with("module extra has no layer"));
    }
}
