//! `invite --list` and `invite --cancel`: the single-use invites that this node created.

use fieldmark_api::invites::{InviteRow, InviteRows};

use crate::client::{Client, encoded};
use crate::output::Output;
use crate::text;

pub(super) fn list(client: &Client, out: &Output) -> anyhow::Result<()> {
    let found = client.get::<InviteRows>("invites")?;
    let none = || "no single-use invites; create one with `fieldmark invite --for NAME`".to_owned();
    out.result(&found, || table(&found.invites).unwrap_or_else(none))
}

pub(crate) fn cancel(client: &Client, id: &str, out: &Output) -> anyhow::Result<()> {
    let invite = client.delete::<InviteRow>(&format!("invites/{}", encoded(id)))?;
    out.result(&invite, || format!("cancelled invite {}", invite.id.short()))?;
    if let Some(user) = user(&invite) {
        out.note(&format!(
            "The admission of {user} to the series is revoked. Reports that were already verified still count. On a private network \
             it remains a member until `fieldmark members remove`."
        ));
    }
    Ok(())
}

/// `None` without invites.
pub(crate) fn table(invites: &[InviteRow]) -> Option<String> {
    let row = |one: &InviteRow| {
        vec![
            one.id.short(),
            one.name.clone(),
            one.role.clone(),
            one.series_name.clone().unwrap_or_default(),
            match one.state.as_str() {
                "open" => format!("open, expires {}", text::when(one.expires_at_ms)),
                state => state.to_owned(),
            },
            user(one).unwrap_or_default(),
        ]
    };
    let rows = Vec::from_iter(invites.iter().map(row));
    (!rows.is_empty()).then(|| {
        text::table(
            &["invite", "for", "role", "series", "state", "redeemed by"],
            &rows,
        )
    })
}

fn user(invite: &InviteRow) -> Option<String> {
    let user = invite.used_by.as_ref()?;
    let name = text::plain(user.name.as_deref().unwrap_or("unnamed"));
    Some(format!("{name} ({})", user.identity.fingerprint()))
}
