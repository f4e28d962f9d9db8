//! The `fieldmark` command.
//!
//! Commands that concern a running node talk to its private API over loopback HTTP; `init`, `trust`, `join`,
//! `identity`, `audit`, `import`, `check`, `run`, `data views`, `challenge plan`, `campaign plan`, `doctor`, `simulate`, `privacy`,
//! `verify`, `webhook verify` and `completions` work without one.
//! No command asks a question, but `join` for a line and `identity` for a passphrase. Everything is written through
//! `output::Output`; every error says what, where, why and what to do, and has a documented exit code
//! (`failure::Exit`).

mod advice;
mod answer;
mod args;
mod client;
mod commands;
mod failure;
mod forest;
mod output;
mod table;
mod text;

use std::process::ExitCode;

use clap::FromArgMatches as _;

use args::scopes::Invocation;
use args::{Cli, Command, Global, Model, ModelAction, NodeAction, NodeView};
use commands::joining;
use failure::Exit;
use output::Output;

/// Runs the command that the process was started with. `--version` prints `version`.
pub fn run(version: &'static str) -> ExitCode {
    let mut command = args::command().version(version);
    let parsed = command
        .try_get_matches_from_mut(std::env::args_os())
        .and_then(|found| Ok((Cli::from_arg_matches(&found)?, Invocation::new(&command, &found))));
    let (cli, invocation) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => return misused(&without_environment(error)),
    };
    let out = Output::new(cli.global.json, cli.global.quiet)
        .with_progress(cli.global.progress)
        .with_invocation(invocation);
    out.warn_unused();
    match dispatch(&cli, &out) {
        Ok(()) => {
            out.succeeded();
            ExitCode::from(Exit::Ok.code())
        }
        Err(error) => {
            let (exit, code) = failure::classify(&error);
            let is_unknown = exit == Exit::NotFound && error.is::<failure::Failure>();
            if is_unknown
                && reads_network(&cli.command)
                && let Some(why) = commands::reach::why_out_of_sync(&cli.global)
            {
                out.error(code, &anyhow::anyhow!("{}\n{why}", output::causes(&error)));
            } else {
                out.error(code, &error);
            }
            ExitCode::from(exit.code())
        }
    }
}

/// Whether a command looks up names that other nodes publish.
fn reads_network(command: &Command) -> bool {
    if let Command::Model(Model { action }) | Command::OfModel(action) = command {
        return matches!(action, ModelAction::Show(_) | ModelAction::Pull(_));
    }
    matches!(
        command,
        Command::Access(_)
            | Command::Campaign(_)
            | Command::Challenge(_)
            | Command::Feedback(_)
            | Command::Issue(_)
            | Command::Leaderboard(_)
            | Command::Site(_)
            | Command::Subscribe(_)
    )
}

/// The usage in an error lists every option that has a value as if it were required, even one that the environment sets.
fn without_environment(error: clap::Error) -> clap::Error {
    if !error.use_stderr() {
        return error;
    }
    let command = args::command().mut_arg("home", |home| home.env(None::<&'static str>));
    let typed = command.try_get_matches_from(std::env::args_os()).err();
    typed
        .filter(|typed| typed.kind() == error.kind())
        .unwrap_or(error)
}

/// Tells what is wrong with the words of the command line, or the help that they ask for.
fn misused(error: &clap::Error) -> ExitCode {
    let wants_json = std::env::args_os().any(|word| word == "--json");
    if error.use_stderr() && wants_json {
        let text = error.render().to_string();
        let text = text
            .strip_prefix("error: ")
            .unwrap_or(&text)
            .trim_end()
            .to_owned();
        Output::new(true, false).error("usage", &anyhow::Error::msg(text));
    } else {
        // Whoever reads the help may have gone.
        let _ = error.print();
    }
    ExitCode::from(if error.use_stderr() {
        Exit::Usage.code()
    } else {
        Exit::Ok.code()
    })
}

fn dispatch(cli: &Cli, out: &Output) -> anyhow::Result<()> {
    let global = &cli.global;
    match &cli.command {
        Command::Demo(args) => commands::demo::demo(args),
        Command::Init(args) => commands::home::init(global, args, out),
        Command::Join(args) => commands::invite::join(global, args, out),
        Command::Network(args) => commands::network::network(global, args, out),
        Command::Members(args) => commands::members::members(global, args, out),
        Command::Invite(args) => commands::invite::invite(global, args, out),
        Command::Trust(args) => commands::home::trust(global, args, out),
        Command::Policy(args) => commands::policy::policy(global, args, out),
        Command::Approver(args) => commands::approvers::approver(global, args, out),
        Command::Audit(args) => commands::audit::audit(global, args, out),
        Command::Backup(args) => commands::backup::backup(global, args, out),
        Command::Restore(args) => commands::backup::restore(global, args, out),
        Command::Identity(args) => commands::identity::identity(global, args, out),
        Command::Node(node) => match &node.action {
            NodeAction::Run(args) => commands::node::run(global, args, out),
            NodeAction::Token { scope } => commands::node::token(global, *scope, out),
            NodeAction::View(view) => look(global, view, out),
        },
        Command::OfNode(view) => look(global, view, out),
        Command::Model(Model { action }) | Command::OfModel(action) => model(global, action, out),
        Command::Access(args) => commands::access::access(global, args, out),
        Command::Dataset(args) => commands::datasets::dataset(global, args, out),
        Command::Evaluate(args) => commands::evaluate::evaluate(global, args, out),
        Command::Refit(args) => commands::refit::refit(global, args, out),
        Command::Explain(args) => commands::explain::explain(global, args, out),
        Command::Budget(args) => commands::budgets::budget(global, args, out),
        Command::Feedback(args) => commands::feedback::feedback(global, args, joining::feedback, out),
        Command::Console { read_only, no_open } => commands::console::open(global, *read_only, *no_open, out),
        Command::Label(args) => commands::feedback::label(global, args, out),
        Command::Challenge(args) => commands::challenges::challenge(global, args, joining::challenge, out),
        Command::Campaign(args) => commands::campaigns::campaign(global, args, joining::campaign, out),
        Command::Consents => commands::series::consents(global, out),
        Command::Leaderboard(args) => commands::leaderboard::leaderboard(global, args, out),
        Command::Verify(args) => commands::verify::verify(args, out),
        Command::Site(args) => commands::site::site(global, args, out),
        Command::Subscribe(args) => commands::subscriptions::subscribe(global, args, out),
        Command::Unsubscribe(args) => commands::subscriptions::unsubscribe(global, args, out),
        Command::Subscriptions => commands::subscriptions::list(global, out),
        Command::Webhook(args) => commands::subscriptions::webhook(args, out),
        Command::Issue(args) => commands::issues::issue(global, args, out),
        Command::Endorse(args) => commands::endorse::endorse(global, args, out),
        Command::Admission(args) => commands::admission::admission(global, args, out),
        Command::Privacy(args) => commands::privacy::privacy(args, out),
        Command::Simulate(args) => commands::simulate::simulate(global, args, out),
        Command::Doctor => commands::doctor::doctor(global, out),
        Command::Completions(args) => commands::completions(args, out),
        Command::Man(args) => commands::man(args),
    }
}

fn model(global: &Global, action: &ModelAction, out: &Output) -> anyhow::Result<()> {
    match action {
        ModelAction::Import(args) => commands::packages::import(global, args, out),
        ModelAction::Check(args) => commands::packages::check(global, args, out),
        ModelAction::Publish(args) => commands::publish::publish(global, args, out),
        ModelAction::Search(args) => commands::search::search(global, args, out),
        ModelAction::Show(args) => commands::models::show(global, args, out),
        ModelAction::Pull(args) => commands::pull::pull(global, args, out),
        ModelAction::List => commands::held::list(global, out),
        ModelAction::Rm(args) => commands::held::rm(global, args, out),
        ModelAction::Withdraw(args) => commands::held::withdraw(global, args, out),
        ModelAction::Run(args) => commands::infer::run(global, args, out),
        ModelAction::Infer(args) => commands::infer::infer(global, args, out),
        ModelAction::Serve(args) => commands::serve::serve(global, args, out),
        ModelAction::Bench(args) => commands::bench::bench(global, args, out),
        ModelAction::Compress(args) => commands::compress::compress(global, args, out),
        ModelAction::Export(args) => commands::export::export(global, args, out),
        ModelAction::Reference(args) => commands::reference::reference(global, args, out),
    }
}

fn look(global: &Global, view: &NodeView, out: &Output) -> anyhow::Result<()> {
    match view {
        NodeView::Status => commands::node::status(global, out),
        NodeView::Events => commands::node::events(global, out),
        NodeView::Ps(args) => commands::ps::ps(global, args, out),
    }
}
