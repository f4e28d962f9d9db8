//! The command line as people type it.

use clap::error::ErrorKind;

use super::datasets::{Dataset, DatasetAction};
use super::*;

mod advice;

fn parse(line: &str) -> Result<Cli, ErrorKind> {
    Cli::try_parse_from(words(line)).map_err(|e| e.kind())
}

/// Words as a shell splits them: what is between single quotes is one.
fn words(line: &str) -> Vec<String> {
    let mut all = Vec::new();
    for (at, part) in line.split('\'').enumerate() {
        if at % 2 == 1 {
            all.push(part.to_owned());
        } else {
            all.extend(part.split_whitespace().map(str::to_owned));
        }
    }
    all
}

#[test]
fn the_definition_is_consistent() {
    Cli::command().debug_assert();
    command().debug_assert();
}

#[test]
fn every_leaf_command_has_an_example() {
    fn check(command: &clap::Command, path: &str) {
        let mut leaf = true;
        for inner in command.get_subcommands() {
            leaf = false;
            check(inner, &format!("{path} {}", inner.get_name()));
        }
        let help = command
            .get_after_help()
            .map(ToString::to_string)
            .unwrap_or_default();
        assert!(!leaf || help.contains("Example"), "{path} has no example");
    }
    check(&Cli::command(), "fieldmark");
}

#[test]
fn every_example_parses() {
    fn examples(command: &clap::Command, found: &mut Vec<String>) {
        let help = command
            .get_after_help()
            .map(ToString::to_string)
            .unwrap_or_default();
        let joined = help.replace("\\\n", " ");
        let lines = joined
            .lines()
            .map(str::trim)
            .filter(|line| line.starts_with("fieldmark "));
        found.extend(lines.map(|line| line.split(['|', '>']).next().unwrap().to_owned()));
        command.get_subcommands().for_each(|inner| examples(inner, found));
    }
    let mut found = Vec::new();
    examples(&Cli::command(), &mut found);
    assert!(found.len() > 20, "{found:?}");
    for line in &found {
        // Quoted text is one word.
        let mut is_quoted = false;
        let line = &line.replace(
            |c| {
                is_quoted ^= c == '"';
                is_quoted && c == ' '
            },
            "_",
        );
        assert!(parse(line).is_ok(), "{line}: {:?}", parse(line).unwrap_err());
    }
}

#[test]
fn global_options_work_on_both_sides_of_the_command() {
    for line in [
        "fieldmark --json --home /d status",
        "fieldmark status --home /d --json",
    ] {
        let cli = parse(line).unwrap();
        assert!(cli.global.json && cli.global.home == Some("/d".into()), "{line}");
    }
}

#[test]
fn wrong_use_is_told_by_kind() {
    assert_eq!(
        parse("fieldmark publish").unwrap_err(),
        ErrorKind::MissingRequiredArgument
    );
    assert_eq!(
        parse("fieldmark pubish x").unwrap_err(),
        ErrorKind::InvalidSubcommand
    );
    assert_eq!(
        parse("fieldmark init --role boss").unwrap_err(),
        ErrorKind::InvalidValue
    );
    assert_eq!(
        parse("fieldmark evaluate --dataset d").unwrap_err(),
        ErrorKind::MissingRequiredArgument
    );
    assert_eq!(
        parse("fieldmark node run --api nowhere").unwrap_err(),
        ErrorKind::ValueValidation
    );
}

#[test]
fn severities_are_a_list() {
    let cli =
        parse("fieldmark data views in.csv --out o.csv --severity-of low-light=3,blur=2 --clean").unwrap();
    let Command::Dataset(Dataset {
        action: DatasetAction::Views(views),
    }) = cli.command
    else {
        panic!()
    };
    assert_eq!(views.reading.severity_of, ["low-light=3", "blur=2"]);
    assert!(views.clean);
}

/// What `fieldmark PATH FLAG` prints in a terminal with 100 columns.
fn help(path: &str, flag: &str) -> String {
    let line = words(&format!("fieldmark {path} {flag}"));
    let shown = command().term_width(100).try_get_matches_from(line).unwrap_err();
    assert_eq!(shown.kind(), ErrorKind::DisplayHelp, "{path} {flag}");
    shown.render().to_string()
}

/// The words that lead to a command and to each command below it.
fn paths(command: &clap::Command, path: &str) -> Vec<String> {
    let below = command
        .get_subcommands()
        .flat_map(|inner| paths(inner, &format!("{path} {}", inner.get_name())));
    std::iter::once(path.to_owned()).chain(below).collect()
}

#[test]
fn provider_is_another_name_of_the_role_vendor() {
    let parsed = |role: &str| format!("{:?}", parse(&format!("fieldmark init --role {role}")).unwrap());
    assert_eq!(parsed("provider"), parsed("vendor"));
}

#[test]
fn every_visible_command_is_in_exactly_one_group() {
    let root = command();
    let visible = root.get_subcommands().filter(|inner| !inner.is_hide_set());
    let mut visible: Vec<&str> = visible.map(clap::Command::get_name).collect();
    let groups = overview::GROUPS.iter();
    let mut grouped: Vec<&str> = groups.flat_map(|(_, names)| names.iter().copied()).collect();
    visible.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(grouped, visible);
    assert!(overview::COMMON.iter().all(|name| overview::is_listed(name)));

    let (short, long) = (help("", "-h"), help("", "--help"));
    for name in visible {
        assert!(long.contains(&format!("\n  {name}  ")), "{name}: {long}");
        assert!(
            short.split([' ', ',', '\n']).any(|word| word == name),
            "{name}: {short}"
        );
    }
    for name in ["import", "publish", "search", "pull", "serve"] {
        assert!(short.contains(&format!("\n  {name}  ")), "{name}: {short}");
    }
    assert!(long.contains("\nExit codes:\n"), "{long}");
    assert!(help("model", "--help").contains("\nCommands:\n"));
}

#[test]
fn short_help_fits_a_screen() {
    for path in paths(&command(), "") {
        let short = help(&path, "-h");
        let lines = short.lines().count();
        assert!(lines <= 40, "fieldmark{path} -h has {lines} lines:\n{short}");
    }
}

#[test]
fn examples_come_before_options() {
    for (flag, examples, hints) in [("-h", 1, 1), ("--help", 3, 0)] {
        let text = help("evaluate", flag);
        let (before, after) = text.split_once("\nOptions:\n").unwrap();
        assert_eq!(
            before.matches("\n  fieldmark evaluate ").count(),
            examples,
            "{text}"
        );
        assert_eq!(
            after.matches("Use --help for all options").count(),
            hints,
            "{text}"
        );
    }
    assert!(help("data views", "-h").contains("--max 16 \\\n    --severity-of"));
}

#[test]
fn all_kinds_of_series_have_the_same_verbs() {
    for kind in ["challenge", "feedback", "campaign"] {
        let verbs = help(kind, "--help");
        for verb in ["plan", "create", "list", "show", "join", "leave", "stop"] {
            assert!(verbs.contains(&format!("\n  {verb} ")), "{kind} {verb}");
        }
        let join = help(&format!("{kind} join"), "--help");
        assert!(join.contains("--budget") && !join.contains("--epsilon"), "{join}");
        assert!(help(&format!("{kind} plan"), "--help").contains("--epsilon"));
    }
}

#[test]
fn only_following_a_challenge_can_keep_the_earlier_dataset() {
    let line = "fieldmark challenge join c";
    assert_eq!(parse(line).unwrap_err(), ErrorKind::MissingRequiredArgument);
    assert!(parse(&format!("{line} --follow --open")).is_ok());
}
