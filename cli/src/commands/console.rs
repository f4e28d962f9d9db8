//! `console`, and the listener of `node run --console`.

use std::fs;
use std::io::{IsTerminal as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use fieldmark_api::node::Status;
use fieldmark_node::home::{Endpoint, Home};
use fieldmark_node::http::api::scope::Scope;
use fieldmark_node::http::console::ConsoleOptions;
use serde_json::json;

use crate::args::{Global, Run};
use crate::client::{Client, data_dir};
use crate::failure::Failure;
use crate::output::Output;

/// `console`
pub(crate) fn open(global: &Global, read_only: bool, no_open: bool, out: &Output) -> anyhow::Result<()> {
    let ready = Client::connect(global)?
        .get::<Status>("status")?
        .into_read()
        .ready;
    let (scope, powers) = match read_only {
        true => (Scope::READ_ONLY, "read every page"),
        false => (Scope::CONSOLE, "act as this node's owner in the console"),
    };
    let dir = data_dir(global)?;
    let token = scope.token(&Endpoint::find(&dir)?.token);
    // The token is in the fragment, which browsers send to no server.
    let url = format!("http://{}/console#token={token}", ready.api);
    let listener_url = ready.console.map(|console| format!("{console}#token={token}"));
    out.result(
        &json!({ "url": url, "listener_url": listener_url, "scope": scope.name, "token": token }),
        || {
            let other = listener_url
                .as_ref()
                .map(|url| format!("\nOn the console's own port:\n  {url}"));
            format!(
                "Open this URL in a browser on this machine. Anyone who has it can {powers}:\n  {url}{}",
                other.unwrap_or_default()
            )
        },
    )?;
    let has_screen = ["DISPLAY", "WAYLAND_DISPLAY"]
        .iter()
        .any(|name| std::env::var_os(name).is_some());
    if has_screen
        && !no_open
        && !out.is_json()
        && std::io::stdout().is_terminal()
        && let Err(error) = browse(&dir, &url)
    {
        out.note(&format!("cannot open a browser: {error}"));
    }
    Ok(())
}

/// Opens the URL through a private file, because other users can read the arguments of a process.
fn browse(dir: &Path, url: &str) -> std::io::Result<()> {
    let path = std::path::absolute(dir.join("console.html"))?;
    let mut file = fs::File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&path)?;
    writeln!(
        file,
        "<!DOCTYPE html><meta http-equiv=\"refresh\" content=\"0;url={url}\">"
    )?;
    Command::new("xdg-open")
        .arg(path)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .map(drop)
}

/// The listener of `node run --console`, or of `console` in `config.toml`.
pub(super) fn listener(args: &Run, home: &Home, out: &Output) -> anyhow::Result<Option<ConsoleOptions>> {
    let Some(address) = args.console.or(home.config.console) else {
        if args.feedback.is_none() && !matches!(args.tls.load(), Ok(None)) {
            out.warning("--tls-cert and --tls-key have no effect without --feedback or --console");
        }
        return Ok(None);
    };
    let message = format!(
        "the console at {address} is reachable from other machines, so it needs --tls-cert and --tls-key"
    );
    Ok(Some(
        ConsoleOptions::new(address, args.tls.load()?).ok_or_else(|| Failure::usage(message))?,
    ))
}
