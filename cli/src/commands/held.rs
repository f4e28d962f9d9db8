//! `list`, `rm` and `withdraw`: what this machine holds, and how a release ends.

use fieldmark_api::releases::{Held, HeldRow, Removed, WithdrawRelease, WithdrawnRelease};
use serde_json::json;

use crate::answer::Answer;
use crate::args::Global;
use crate::args::models::{Remove, Withdraw};
use crate::client::{Client, encoded};
use crate::output::Output;
use crate::text;

/// `list`
pub(crate) fn list(global: &Global, out: &Output) -> anyhow::Result<()> {
    let held = Client::connect(global)?.get::<Held>("held")?;
    out.result(&held, || list_text(&held))
}

fn list_text(held: &Held) -> String {
    let used = text::bytes(held.used_bytes);
    let room = match held.quota_bytes {
        u64::MAX => format!("{used} in use"),
        quota => format!("{used} of {} in use", text::bytes(quota)),
    };
    if held.releases.is_empty() {
        return format!(
            "no releases are stored locally; find models with `fieldmark search` and download them with `fieldmark \
             pull`\n\n{room}"
        );
    }
    let rows: Vec<Vec<String>> = held.releases.iter().map(row).collect();
    let head = ["release", "vendor", "size", "status", "reference", "used by"];
    format!("{}\n\n{room}{}", text::table(&head, &rows), upgrades(held))
}

/// A paragraph for each stored release that has a later version, each after an empty line.
pub(super) fn upgrades(held: &Held) -> String {
    let paragraph = |release: &HeldRow| {
        let upgrade = release.upgrade.as_ref()?;
        let what = match upgrade.is_better {
            true => "is significantly better",
            false => "is newer, but not known to be better,",
        };
        let compare = upgrade.compare.as_ref().map_or_else(
            || " ".to_owned(),
            |command| format!(" Compare both on your labelled requests first:\n  {command}\n"),
        );
        let vectors = String::from_iter(upgrade.vectors.iter().map(|notice| format!(" {notice}")));
        Some(format!(
            "\n\n{}@{} {what} than {}.{vectors}{compare}A server changes when you send it SIGHUP after one of these, unless it was started with NAME@VERSION:\n  upgrade    {}\n  roll back  {}",
            release.name, upgrade.version, release.version, upgrade.command, upgrade.rollback
        ))
    };
    held.releases.iter().filter_map(paragraph).collect()
}

fn row(release: &HeldRow) -> Vec<String> {
    let withdrawn = if release.withdrawn { " (withdrawn)" } else { "" };
    let worse = super::models::worse_mark(release.worse_than_parent);
    let here = match release.state.as_str() {
        "unfinished" => format!("{} downloaded", text::bytes(release.held_bytes)),
        _ if !release.whole && release.runnable => "cached, ONNX only".to_owned(),
        _ if !release.whole => "files are missing; pull it again".to_owned(),
        "lent" => "cached".to_owned(),
        _ => "complete".to_owned(),
    };
    vec![
        format!("{}@{}{withdrawn}{worse}", release.name, release.version),
        text::named(release.author_name.as_deref(), &release.author),
        text::bytes(release.size_bytes),
        here,
        release.reference.clone(),
        text::joined(&release.used_by),
    ]
}

/// `rm`
pub(crate) fn rm(global: &Global, args: &Remove, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let mut removed: Vec<Answer<Removed>> = Vec::new();
    for reference in &args.references {
        let path = format!("releases/{}?force={}", encoded(reference), args.force);
        match client.delete(&path) {
            Ok(one) => removed.push(one),
            Err(error) => {
                if !removed.is_empty() {
                    out.note(&format!(
                        "{}; the others were not removed",
                        removed_text(&removed)
                    ));
                }
                return Err(error);
            }
        }
    }
    // Earlier versions copied models there when they ran without a data directory.
    if let Ok(cache) = super::user_cache()
        && let Err(error) = fieldmark_package::remove_unused_runs(&cache)
    {
        out.warning(&format!("could not remove unused copies of models: {error}"));
    }
    let value = json!({ "removed": removed });
    out.result(&value, || removed_text(&removed))
}

fn removed_text(removed: &[Answer<Removed>]) -> String {
    let names: Vec<String> = removed.iter().map(|one| text::plain(&one.name)).collect();
    let freed = removed.iter().map(|one| one.freed_bytes).sum();
    format!("removed {}, freed {}", names.join(", "), text::bytes(freed))
}

/// `withdraw`
pub(crate) fn withdraw(global: &Global, args: &Withdraw, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let path = format!("releases/{}/withdrawal", encoded(&args.reference));
    let body = WithdrawRelease {
        reason: args.reason.clone(),
    };
    let withdrawn = client.post::<WithdrawnRelease>(&path, &body)?;
    out.result(&withdrawn, || {
        format!(
            "withdrew {}; anyone who requests it will see the reason",
            text::plain(&withdrawn.name)
        )
    })?;
    out.note(
        "Its leaderboard rows are kept, and its files stay on this machine until you run `fieldmark rm MODEL`.",
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::{PublicKey, RecordId};

    use super::*;

    #[test]
    fn a_list_tells_what_is_whole_and_what_uses_it() {
        let release = |state: &str, whole: bool| HeldRow {
            runnable: whole,
            id: RecordId::new([1; 32]),
            name: "digits".to_owned(),
            version: "1.0".to_owned(),
            author: PublicKey::new([0x23; 32]),
            author_name: None,
            size_bytes: 2048,
            held_bytes: 1024,
            whole,
            state: state.to_owned(),
            reference: "digits".to_owned(),
            used_by: vec!["challenge 'tills'".to_owned()],
            withdrawn: true,
            worse_than_parent: None,
            upgrade: None,
        };
        let held = Held {
            releases: vec![
                release("held", true),
                release("unfinished", false),
                release("held", false),
            ],
            used_bytes: 4096,
            quota_bytes: 8192,
        };
        let text = list_text(&held);
        let lines: Vec<&str> = text.lines().collect();
        assert!(
            lines[1].starts_with("digits@1.0 (withdrawn)  2323232323"),
            "{text}"
        );
        assert!(
            lines[1].contains("complete") && lines[1].ends_with("challenge 'tills'"),
            "{text}"
        );
        assert!(lines[2].contains("1.00 KiB downloaded"), "{text}");
        assert!(lines[3].contains("pull it again"), "{text}");
        assert_eq!(lines[5], "4.00 KiB of 8.00 KiB in use");
    }
}
