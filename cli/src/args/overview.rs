//! The layout of help: top-level commands grouped by task, and examples before options.
//!
//! Clap has no groups of subcommands, so the list is rendered here from the commands' own names and summaries. It goes into
//! `before_help`, which a template can place anywhere, has a short and a long form, and is left out of man pages.

use clap::Command;

/// Every visible top-level command, in exactly one group. Being listed here also makes a subcommand of `model` or `node`
/// visible at the top level.
pub(super) const GROUPS: &[(&str, &[&str])] = &[
    (
        "Measure and improve",
        &["join", "publish", "feedback", "show", "campaign"],
    ),
    (
        "Find and run models",
        &[
            "search", "evaluate", "refit", "serve", "pull", "explain", "import", "label", "model",
        ],
    ),
    (
        "Share models",
        &[
            "access",
            "issue",
            "subscribe",
            "unsubscribe",
            "subscriptions",
            "webhook",
        ],
    ),
    (
        "Challenges and leaderboards",
        &[
            "challenge",
            "leaderboard",
            "verify",
            "site",
            "data",
            "budget",
            "consents",
            "console",
            "approver",
            "simulate",
        ],
    ),
    (
        "Node and network",
        &[
            "init",
            "node",
            "network",
            "invite",
            "members",
            "trust",
            "policy",
            "audit",
            "endorse",
            "admission",
            "identity",
            "backup",
            "restore",
        ],
    ),
    ("Other", &["demo", "doctor", "privacy", "completions"]),
];

/// The commands whose summaries `fieldmark -h` has room for.
pub(super) const COMMON: &[&str] = &[
    "demo", "join", "publish", "feedback", "show", "campaign", "search", "evaluate", "refit", "serve",
    "pull", "import",
];

/// Whether a group lists this command.
pub(super) fn is_listed(name: &str) -> bool {
    GROUPS.iter().any(|(_, names)| names.contains(&name))
}

/// Lays out the help of the whole command line.
pub(super) fn lay_out(root: Command) -> Command {
    let short = format!(
        "{}\n\n{}",
        section(&root, "Common commands", COMMON),
        index(&root)
    );
    // Scripts find the commands in the indented block below "Commands:".
    let group = |(title, names): &(&str, &[&str])| format!(" {}", section(&root, title, names));
    let groups: Vec<String> = GROUPS.iter().map(group).collect();
    let long = format!("{}\n{}", heading(&root, "Commands"), groups.join("\n\n"));
    let template = [
        "{about-with-newline}\n{usage-heading} {usage}\n\n{before-help}",
        heading(&root, "Options").as_str(),
        "\n{options}{after-help}",
    ]
    .concat();
    root.help_template(template)
        .before_help(short)
        .before_long_help(long)
        .mut_subcommands(examples_first)
}

fn heading(root: &Command, title: &str) -> String {
    let style = root.get_styles().get_header();
    format!("{style}{title}:{style:#}")
}

/// A heading, and a line with the summary of each command.
fn section(root: &Command, title: &str, names: &[&str]) -> String {
    let style = root.get_styles().get_literal();
    let listed = GROUPS.iter().flat_map(|(_, names)| names.iter());
    let width = listed.map(|name| name.len()).max().unwrap_or_default();
    let mut lines = vec![heading(root, title)];
    for name in names {
        if let Some(about) = root.find_subcommand(*name).and_then(Command::get_about) {
            lines.push(format!("  {style}{name:width$}{style:#}  {about}"));
        }
    }
    lines.join("\n")
}

/// A line for each group with the names of its other commands.
fn index(root: &Command) -> String {
    let titles = GROUPS.iter().map(|(title, _)| title.len());
    let width = titles.max().unwrap_or_default();
    let mut lines = vec![heading(root, "More commands")];
    for (title, names) in GROUPS {
        let rest: Vec<&str> = names
            .iter()
            .copied()
            .filter(|name| !COMMON.contains(name))
            .collect();
        lines.extend((!rest.is_empty()).then(|| format!("  {title:width$}  {}", rest.join(", "))));
    }
    lines.join("\n")
}

/// Moves a command's `after_help` before its options: all of it in `--help`, and the first example in `-h`.
fn examples_first(command: Command) -> Command {
    let command = command.mut_subcommands(examples_first);
    let Some(examples) = command.get_after_help().map(ToString::to_string) else {
        return command;
    };
    let template = "{about-with-newline}\n{usage-heading} {usage}{after-help}\n\n{all-args}\n\n{before-help}";
    command
        .help_template(template)
        .after_help(first_example(&examples))
        .after_long_help(examples)
        .before_help("Use --help for all options and examples.")
        .before_long_help("")
}

/// The command below the heading of `examples`, with its continuation lines.
fn first_example(examples: &str) -> String {
    let mut lines = vec!["Example:"];
    for line in examples.lines().skip(1) {
        lines.push(line);
        if !line.ends_with('\\') {
            break;
        }
    }
    lines.join("\n")
}
