//! `identity`: showing, backing up, restoring, catching up and revoking.

use std::fs::File;
use std::io::{BufReader, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::Context as _;
use fieldmark_api::audit::AuditEvent;
use fieldmark_api::identities::{IdentityView, NodeView, RevokeNode, RevokedNode, Spent};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_node::home::{Backup, BackupError, Home, HomeError, StateKey};
use fieldmark_node::http::api::identities;
use fieldmark_protocol::PublicKey;
use serde_json::json;

use super::audit::{events, snapshot};
use super::invite::data_option;
use super::passphrase::passphrase;
use crate::args::Global;
use crate::args::network::{BackupFile, CatchUp, Identity, IdentityAction, Restore, Revoke};
use crate::client::{Client, data_dir, local_user};
use crate::failure::{Exit, Failure, classify};
use crate::output::Output;
use crate::text;

/// `identity`
pub(crate) fn identity(global: &Global, args: &Identity, out: &Output) -> anyhow::Result<()> {
    match &args.action {
        IdentityAction::Show => show(global, out),
        IdentityAction::Backup(args) => backup(global, args, out),
        IdentityAction::Restore(args) => restore(global, args, out),
        IdentityAction::CatchUp(args) => catch_up(global, args, out),
        IdentityAction::Revoke(args) => revoke(global, args, out),
    }
}

/// What is known of the identity: by its node, or by its folder where none runs.
fn known(global: &Global) -> anyhow::Result<IdentityView> {
    match Client::connect(global).and_then(|client| client.get::<IdentityView>("identity")) {
        Err(error) if classify(&error).0 == Exit::NoNode => {}
        answer => return Ok(answer?.into_read()),
    }
    let home = Home::open(&data_dir(global)?)?;
    if !home.has_ledger() {
        return Ok(identities::view(&MemoryStore::new(), &home)?);
    }
    Ok(identities::view(&RocksStore::open(&home.ledger_dir())?, &home)?)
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

fn backup(global: &Global, args: &BackupFile, out: &Output) -> anyhow::Result<()> {
    let (known, path) = (known(global)?, &args.file);
    let home = Home::open(&data_dir(global)?)?;
    if path.symlink_metadata().is_ok() {
        return Err(taken(path).into());
    }
    let mut join = known.through;
    join.extend(home.config.bootstrap.iter().cloned());
    join.extend(home.joined()?);
    let state = StateKey::generate()?;
    let backup = Backup {
        identity: home.identity.clone(),
        name: home.config.name.clone(),
        network: home.config.network.clone(),
        roles: home.config.roles.clone(),
        trust: home.trust.clone(),
        join,
        records: known.records.max(known.awaited.unwrap_or(0)),
        spent: known.spent,
        state: Some(state.clone()),
    };
    let text = backup.seal(&passphrase(args.passphrase_file.as_deref(), true)?)?;
    write_new(path, |file| {
        events::try_log(&home, AuditEvent::Backup, out);
        file.write_all(text.as_bytes()).map_err(BackupError::Io)?;
        Ok(state.write(&*snapshot(&home)?, home.settings().policy.as_deref(), file)?)
    })?;
    let file = std::path::absolute(path).context("cannot resolve the file's path")?;
    let value = json!({ "identity": known.identity, "file": file });
    out.result(&value, || {
        text::fields(&[
            ("identity", known.identity.to_string()),
            ("backup", file.display().to_string()),
        ])
    })?;
    let data = home.path().display();
    out.note(&format!(
        "Store the file on another machine and keep the passphrase separately: anyone who has both can sign as you.\n\
         The backup includes the audit log, access grants and policy.toml as they are now, so repeat it regularly.\n\
         The backup does not include privacy budget spending, datasets, subscriptions or models. To back these up too, \
         stop the node and copy the whole directory {data}. A copy records only the spending up to when it was made; \
         after restoring one, run `fieldmark identity catch-up` before starting the node."
    ));
    Ok(())
}

fn taken(path: &Path) -> Failure {
    let message = format!("{}: the file already exists; choose another name", path.display());
    Failure::new("conflict", message)
}

/// Writes a file that only its owner may read, and overwrites none. A failed write leaves no file.
fn write_new(path: &Path, write: impl FnOnce(&mut File) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let failed = || format!("{}: cannot write the backup", path.display());
    let mut file = match File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)
    {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => return Err(taken(path).into()),
        opened => opened.with_context(failed)?,
    };
    let written = write(&mut file).and_then(|()| Ok(file.sync_all()?));
    if written.is_err() {
        // The first error is the one to report.
        let _ = std::fs::remove_file(path);
    }
    written.with_context(failed)
}

fn restore(global: &Global, args: &Restore, out: &Output) -> anyhow::Result<()> {
    let (dir, path) = (data_dir(global)?, &args.backup.file);
    if dir.join("config.toml").exists() {
        return Err(HomeError::Exists { path: dir }.into());
    }
    let failed = || format!("{}: cannot open the backup", path.display());
    let file = BufReader::new(File::open(path).with_context(failed)?);
    let (text, mut state) = Backup::split(file).with_context(failed)?;
    let passphrase = passphrase(args.backup.passphrase_file.as_deref(), false)?;
    let mut backup = Backup::open(&text, &passphrase).with_context(failed)?;
    backup.state.take_if(|_| args.identity_only);
    let home = Home::restore(&dir, &backup, &mut state, local_user())?;
    let (identity, node_key) = (home.identity.public(), home.node_key.public());
    let data = std::path::absolute(&dir).context("cannot resolve the path of the data directory")?;
    let value = json!({
        "identity": identity,
        "node_key": node_key,
        "data": data,
        "spent": backup.spent,
    });
    out.result(&value, || {
        text::fields(&[
            ("name", home.config.name.clone()),
            ("identity", identity.to_string()),
            ("node key", node_key.to_string()),
            ("data", data.display().to_string()),
        ])
    })?;
    out.note(&after_restoring(&backup, &data_option(global)));
    Ok(())
}

/// What to do next, and what the new folder does not know.
fn after_restoring(backup: &Backup, data: &str) -> String {
    let join = if backup.join.is_empty() {
        " The backup lists no peers: first get an invite (`fieldmark invite`) from someone in your network and pass it \
         to `fieldmark join`."
    } else {
        ""
    };
    let spent = |spent: &Spent| {
        let source = text::plain(&spent.source);
        format!("\n  {source}: at most ε {:.2} of {}", spent.epsilon, spent.limit)
    };
    let known: String = backup.spent.iter().map(spent).collect();
    let known = match known.as_str() {
        "" => String::new(),
        known => format!(" Spent at the time of the backup:{known}"),
    };
    let state = match backup.state {
        Some(_) => {
            "The audit log, access grants and policy.toml are as they were at the time of the backup. Check `fieldmark access \
             list`, and repeat any later revocation that it does not show. Model files are not in a backup: publish each \
             restricted release again from its directory, so that customers can download it."
        }
        None => "No audit log, access grants or policy.toml were restored.",
    };
    format!(
        "Next: `fieldmark node run{data}`.{join} The node will not sign anything until it has synced your earlier \
         records from peers.\nNever run the old data directory again: signing from two directories permanently \
         invalidates the identity. Revoke the lost node's key with `fieldmark identity revoke`.\n{state}\n\
         Privacy budgets are not restored, so a dataset that you add here gets a new budget. For data that has been \
         used before, set only its remaining budget with `fieldmark data add --epsilon`.{known}"
    )
}

fn catch_up(global: &Global, args: &CatchUp, out: &Output) -> anyhow::Result<()> {
    let home = Home::open(&data_dir(global)?)?;
    home.put_back(args.skip, local_user())?;
    let value = json!({ "identity": home.identity.public(), "waits": !args.skip });
    out.result(&value, || {
        if args.skip {
            "the node will resume signing immediately, after the last local record".to_owned()
        } else {
            format!(
                "the node will sync its earlier records from peers before it signs again; start it with `fieldmark node run{}`",
                data_option(global)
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
