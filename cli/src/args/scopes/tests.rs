//! Every option is classified, and only those without an effect get a warning.

use std::collections::BTreeSet;

use super::*;

/// Every command with each of its arguments, and whether that needs a classification.
fn arguments(command: &Command, at: &str, found: &mut BTreeMap<(String, String), bool>) {
    for argument in command.get_arguments() {
        let is_exempt = argument.is_positional() || argument.is_required_set() || argument.is_global_set();
        found.insert(
            (at.to_owned(), name(argument)),
            !is_exempt && !["help", "version"].contains(&argument.get_id().as_str()),
        );
    }
    for inner in command.get_subcommands() {
        arguments(inner, &path(at, inner.get_name()), found);
    }
}

fn all() -> BTreeMap<(String, String), bool> {
    let (mut command, mut found) = (crate::args::command(), BTreeMap::new());
    command.build();
    arguments(&command, "", &mut found);
    found
}

fn invocation(line: &str) -> Invocation {
    let mut command = crate::args::command();
    let matches = command.try_get_matches_from_mut(["fieldmark"].into_iter().chain(line.split(' ')));
    Invocation::new(&command, &matches.unwrap())
}

fn unused(invocation: &mut Invocation) -> String {
    let warnings = invocation.take_warnings();
    let names: BTreeSet<&str> = warnings
        .iter()
        .filter_map(|warning| warning.split(' ').next())
        .collect();
    Vec::from_iter(names).join(" ")
}

#[test]
fn every_option_has_a_rule_or_is_listed_as_unconditional() {
    let mut listed = BTreeSet::new();
    for line in include_str!("unconditional.txt")
        .lines()
        .filter(|line| !line.starts_with('#'))
    {
        let (command, options) = line.split_once(": ").unwrap();
        listed.extend(
            options
                .split(' ')
                .map(|option| (command.to_owned(), option.to_owned())),
        );
    }
    let mut options = all();
    options
        .retain(|(command, option), is_optional| *is_optional && rules::of(command, option).next().is_none());
    let options: BTreeSet<_> = options.into_keys().collect();
    let (missing, stale) = (&options - &listed, &listed - &options);
    assert!(
        missing.is_empty(),
        "add a rule to rules.rs, or list in unconditional.txt: {missing:?}"
    );
    assert!(stale.is_empty(), "remove from unconditional.txt: {stale:?}");
}

#[test]
fn rules_name_commands_and_options_that_exist() {
    let all = all();
    let has = |command: &str, option: &str| {
        all.keys()
            .any(|known| (command.is_empty() || known.0 == command) && known.1 == option)
    };
    for rule in rules::RULES {
        let commands = || rule.commands.split(", ");
        let options = || rule.options.iter().flat_map(|group| group.split(' '));
        for command in commands() {
            assert!(
                options().any(|option| has(command, option)),
                "{command}: {}",
                rule.only
            );
        }
        for option in options() {
            assert!(
                commands().any(|command| has(command, option)),
                "{option}: {}",
                rule.only
            );
        }
    }
}

#[test]
fn options_that_the_command_line_rules_out_are_named() {
    for (line, expected) in [
        ("evaluate m --dataset d --scale 1..5", "--scale"),
        ("evaluate --scores s --scale 1..5 --label y", ""),
        ("evaluate --scores s --site hospital", ""),
        (
            "evaluate --scores s --prediction p --attributes a --target value",
            "",
        ),
        ("evaluate --scores s --target speech --fill 0", "--fill --target"),
        (
            "evaluate --scores s --repeat 1 --no-cache --slice a=b",
            "--no-cache --repeat --slice",
        ),
        ("evaluate --dataset d --save-task t --html h", "--html"),
        ("data check Cargo.toml --sheet one --encoding utf-8", "--sheet"),
        ("model bench m --url u --replicas 2 --token t", "--replicas"),
        ("bench m --scenario offline --rate 5 --streams 2", "--rate"),
        ("serve m --batch-delay-ms 5", "--batch-delay-ms"),
        ("serve m --batch-delay-ms 5 --batch-max 8", ""),
        ("node run --hub-token t", "--hub-token"),
        ("simulate s.toml --challenges 5", "--challenges"),
        ("subscribe m --follow --allow-private", "--allow-private"),
        ("label m", "MODEL"),
        ("--home h verify p", "--home"),
    ] {
        assert_eq!(unused(&mut invocation(line)), expected, "{line}");
    }
}

#[test]
fn an_option_applies_if_any_model_uses_it_and_is_named_once() {
    for (models, expected) in [([true, false], ""), ([false, false], "--context")] {
        let mut run = invocation("serve a b --context 512");
        assert_eq!(unused(&mut run), "");
        for is_language in models {
            run.observe(Fact::LanguageModel, is_language);
        }
        assert_eq!(unused(&mut run), expected);
        assert_eq!(unused(&mut run), "");
    }
}
