//! Feedback from other machines: the options of the node's listener, and `feedback token`.

use fieldmark_node::home::Home;
use fieldmark_node::http::api::scope::Scope;
use fieldmark_node::http::intake::{IntakeOptions, ReplicaToken};
use fieldmark_node_core::served::Keeping;
use serde_json::json;

use crate::args::{Global, Run};
use crate::client::data_dir;
use crate::failure::Failure;
use crate::output::Output;

/// `feedback token`
pub(super) fn token(global: &Global, for_replica: bool, out: &Output) -> anyhow::Result<()> {
    let home = Home::open(&data_dir(global)?)?;
    let (scope, token) = match for_replica {
        true => (Scope::FORWARDING, ReplicaToken::of(&home).encode()),
        false => (Scope::LOGGING, Scope::LOGGING.token(home.token())),
    };
    out.result(&json!({ "scope": scope.name, "token": token }), || token.clone())
}

/// The listener of `node run --feedback`.
pub(crate) fn listener(args: &Run, home: &Home) -> anyhow::Result<Option<IntakeOptions>> {
    let Some(address) = args.feedback else {
        return Ok(None);
    };
    retention(home)?;
    let tls = args.tls.load()?;
    if tls.is_none() && !address.ip().is_loopback() {
        let message = format!(
            "--feedback {address} is reachable from other machines, so it needs --tls-cert and --tls-key"
        );
        return Err(Failure::usage(message).into());
    }
    Ok(Some(IntakeOptions { address, tls }))
}

/// The configured retention, unless it would discard everything that is acknowledged.
pub(crate) fn retention(home: &Home) -> Result<Keeping, Failure> {
    let keeping = home.config.serving.keeping();
    let limits = [
        ("keep", keeping.inputs_max),
        ("rate", keeping.rate.ppm().into()),
        ("days", keeping.age_ms_max),
        ("bytes_max", keeping.bytes_max),
    ];
    match limits.iter().find(|(_, value)| *value == 0) {
        None => Ok(keeping),
        Some((key, _)) => Err(Failure::usage(format!(
            "--feedback would store nothing, because serving.{key} is 0 in {}; raise it, or omit --feedback",
            home.path().join("config.toml").display()
        ))),
    }
}
