//! `identity`: showing, catching up and revoking.

use fieldmark_api::identities::{IdentityView, NodeView, RevokeNode, RevokedNode};
use fieldmark_node::home::Home;
use fieldmark_node::http::api::identities;
use fieldmark_protocol::PublicKey;
use serde_json::json;

use super::invite::data_option;
use crate::args::Global;
use crate::args::network::{CatchUp, Identity, IdentityAction, Revoke};
use crate::client::{Client, data_dir, local_user};
use crate::failure::{Exit, Failure, classify};
use crate::output::Output;
use crate::text;

/// `identity`
pub(crate) fn identity(global: &Global, args: &Identity, out: &Output) -> anyhow::Result<()> {
    match &args.action {
        IdentityAction::Show => show(global, out),
        IdentityAction::CatchUp(args) => catch_up(global, args, out),
        IdentityAction::Revoke(args) => revoke(global, args, out),
    }
}

/// What is known of the identity: by its node, or by its folder where none runs.
pub(super) fn known(global: &Global) -> anyhow::Result<IdentityView> {
    match Client::connect(global).and_then(|client| client.get::<IdentityView>("identity")) {
        Err(error) if classify(&error).0 == Exit::NoNode => {}
        answer => return Ok(answer?.into_read()),
    }
    let home = Home::open(&data_dir(global)?)?;
    let store = home.snapshot()?;
    Ok(identities::view(&*store, &home)?)
}

fn show(global: &Global, out: &Output) -> anyhow::Result<()> {
    let known = known(global)?;
    out.result(&known, || shown(&known))
}

fn shown(known: &IdentityView) -> String {
    let signs = match known.awaited {
        _ if known.revoked => "no: its key was revoked".to_owned(),
        None => "yes".to_owned(),
        Some(least) => format!(
            "not yet: syncing this identity's earlier records from peers ({} of at least {})",
            known.records,
            least.max(1)
        ),
    };
    let fields = text::fields(&[
        ("identity", known.identity.to_string()),
        ("fingerprint", known.identity.fingerprint()),
        ("name", known.name.clone()),
        ("node key", known.node_key.to_string()),
        ("can sign", signs),
    ]);
    let row = |node: &NodeView| {
        let here = node.node_key == known.node_key;
        vec![
            node.node_key.to_string(),
            node.roles.join(", "),
            node.records.to_string(),
            if here { "this node" } else { "" }.to_owned(),
        ]
    };
    if known.nodes.is_empty() {
        return format!(
            "{fields}\n\nThis identity has not certified a node yet; run `fieldmark node run` to certify one."
        );
    }
    let rows: Vec<Vec<String>> = known.nodes.iter().map(row).collect();
    let table = text::table(&["certified node key", "roles", "records", ""], &rows);
    format!("{fields}\n\n{table}")
}

fn catch_up(global: &Global, args: &CatchUp, out: &Output) -> anyhow::Result<()> {
    let home = Home::open(&data_dir(global)?)?;
    home.put_back(args.skip, local_user())?;
    let value = json!({ "identity": home.identity.public(), "waits": !args.skip });
    out.result(&value, || {
        if args.skip {
            "the node will resume signing immediately, after the last local record. It sends no report until you run `fieldmark budget reconcile`".to_owned()
        } else {
            format!(
                "the node will sync its earlier records from peers before it signs again; start it with `fieldmark node run{data}`. \
                 It sends no report until you run `fieldmark budget reconcile{data}`",
                data = data_option(global)
            )
        }
    })
}

fn revoke(global: &Global, args: &Revoke, out: &Output) -> anyhow::Result<()> {
    let Some(text) = &args.node_key else {
        return show(global, out);
    };
    let node_key: PublicKey = text.parse().map_err(|error| {
        Failure::usage(format!(
            "{error}; a node key is 64 hex digits, as listed by `fieldmark identity show`"
        ))
    })?;
    let body = RevokeNode {
        node_key,
        records: args.records,
        reason: args.reason.clone(),
    };
    let revoked = Client::connect(global)?.post::<RevokedNode>("identity/revocations", &body)?;
    out.result(&revoked, || {
        format!("revoked node {}; record {}", node_key.short(), revoked.revocation)
    })?;
    out.note(
        "That node's data directory also contains your identity key, which cannot be revoked. If others may have access \
         to that disk, create a new identity with `fieldmark init` and notify your peers.",
    );
    Ok(())
}
