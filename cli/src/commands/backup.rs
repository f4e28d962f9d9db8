//! `backup` and `restore`

use std::fs::File;
use std::io::{BufReader, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::Context as _;
use fieldmark_api::audit::AuditEvent;
use fieldmark_api::identities::Spent;
use fieldmark_node::home::{Backup, BackupError, Home, HomeError, Restored, StateKey, now_ms};
use fieldmark_node_core::series::restore::reconciled;
use serde_json::json;

use super::audit::events;
use super::identity::known;
use super::invite::data_option;
use super::passphrase::passphrase;
use crate::args::Global;
use crate::args::network::{BackupFile, Restore};
use crate::client::{data_dir, local_user};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// `backup`
pub(crate) fn backup(global: &Global, args: &BackupFile, out: &Output) -> anyhow::Result<()> {
    let (known, path) = (known(global)?, &args.file);
    let home = Home::open(&data_dir(global)?)?;
    home.check_settings()?;
    if path.symlink_metadata().is_ok() {
        return Err(taken(path).into());
    }
    let mut join = known.through;
    join.extend(home.config.bootstrap.iter().cloned());
    join.extend(home.joined()?);
    // This part has no sets, so it lists the members of the owner's own sets. Restored, they count as one set, which each of those implies.
    let adopted = home.defaults()?;
    let mut trust = adopted.map_or_else(
        || home.trust.clone(),
        |adopted| adopted.withdraw(&home.trust, &[].into()),
    );
    trust.aggregators = trust.assumptions().into_iter().flatten().collect();
    trust.sets.clear();
    trust.only_in_sets.clear();
    let state = StateKey::generate()?;
    let backup = Backup {
        identity: home.identity.clone(),
        name: home.config.name.clone(),
        network: home.config.network.clone(),
        private: home.config.founder.zip(home.network_key()?),
        roles: home.config.roles.clone(),
        trust,
        join,
        records: known.records.max(known.awaited.unwrap_or(0)),
        spent: known.spent,
        state: Some(state.clone()),
    };
    let text = backup.seal(&passphrase(args.passphrase_file.as_deref(), true)?)?;
    let made_at_ms = now_ms();
    write_new(path, |file| {
        events::try_log(&home, AuditEvent::Backup, out);
        file.write_all(text.as_bytes()).map_err(BackupError::Io)?;
        let store = home.snapshot()?;
        if reconciled(&*store)?.is_err() {
            out.warning(
                "this node's budgets are incomplete, and so are those in this backup; keep your earlier backups, and make another \
                 after `fieldmark budget reconcile`",
            );
        }
        Ok(state.write(&home, (&*store, made_at_ms), file)?)
    })?;
    if let Err(error) = home.record_backup(made_at_ms) {
        out.warning(&format!(
            "the backup is complete, but its time was not recorded: {error}"
        ));
    }
    let file = std::path::absolute(path).context("cannot resolve the file's path")?;
    let value = json!({ "identity": known.identity, "file": file });
    out.result(&value, || {
        text::fields(&[
            ("identity", known.identity.to_string()),
            ("backup", file.display().to_string()),
        ])
    })?;
    out.note(
        "Store the file on another machine and keep the passphrase separately: anyone who has both can sign as you.\n\
         The backup has the privacy budgets, consents, access grants, audit log and settings as they are now, so repeat it \
         regularly. It does not include data files, recorded traffic, subscriptions or models.",
    );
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

/// `restore`
pub(crate) fn restore(global: &Global, args: &Restore, out: &Output) -> anyhow::Result<()> {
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
    let Restored {
        home,
        has_budgets,
        has_settings,
    } = Home::restore(&dir, &backup, &mut state, local_user())?;
    let (identity, node_key) = (home.identity.public(), home.node_key.public());
    let data = std::path::absolute(&dir).context("cannot resolve the path of the data directory")?;
    let value = json!({
        "identity": identity,
        "node_key": node_key,
        "data": data,
        "spent": backup.spent,
        "has_budgets": has_budgets,
        "has_settings": has_settings,
        "machine_settings": home.machine_settings(),
    });
    out.result(&value, || {
        text::fields(&[
            ("name", home.config.name.clone()),
            ("identity", identity.to_string()),
            ("node key", node_key.to_string()),
            ("data", data.display().to_string()),
        ])
    })?;
    out.note(&after_restoring(&backup, has_budgets, &data_option(global)));
    report_settings(&home, has_settings, out);
    if home.defaults()?.is_none() && !home.trust.unconfirmed().is_empty() {
        out.note(
            "The aggregators in `fieldmark trust list` count as one set until you confirm each committee with `fieldmark trust add A B`. \
             A backup of version 0.4.0 or earlier also lists a public network's defaults there: remove those, and run \
             `fieldmark join URL` again.",
        );
    }
    if home.approvers().is_ok_and(|names| !names.is_empty()) {
        out.note(
            "Approvers and approvals are those of the backup. Before you reconcile, check `fieldmark approver list` and \
             `fieldmark consents`, and repeat any later removal or withdrawal.",
        );
    }
    Ok(())
}

/// Names the settings that were not restored, or that may not fit this machine.
fn report_settings(home: &Home, has_settings: bool, out: &Output) {
    let machine = home.machine_settings().join(", ");
    if !has_settings {
        out.warning(
            "config.toml and network.toml were not restored, so settings such as `epsilon_max`, `outbound_only` and the retention \
             of traffic have their defaults; set them again before you start the node",
        );
    } else if machine.is_empty() {
        out.note("The settings in config.toml and network.toml are restored.");
    } else {
        out.warning(&format!(
            "check these restored settings in config.toml and network.toml, which were chosen for the old machine: {machine}. \
             Files that they name are not in a backup"
        ));
    }
}

/// What to do next, and what the new folder does not know.
fn after_restoring(backup: &Backup, has_budgets: bool, data: &str) -> String {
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
        None => "No audit log, access grants, approvers.toml or policy.toml were restored.",
    };
    let budgets = match has_budgets {
        true => format!(
            "Privacy budgets and consents are restored. The node sends no report until `fieldmark budget reconcile{data}` has \
             accounted for what was spent after the backup. Datasets are expected at their old paths."
        ),
        false => format!(
            "Privacy budgets are not restored. Add your datasets again; the node sends no report until \
             `fieldmark budget reconcile{data}` has accounted for all that they have spent.{known}"
        ),
    };
    format!(
        "Next: `fieldmark node run{data}`.{join} The node will not sign anything until it has synced your earlier \
         records from peers.\nNever run the old data directory again: signing from two directories permanently \
         invalidates the identity. Revoke the lost node's key with `fieldmark identity revoke`.\n{state}\n{budgets}"
    )
}
