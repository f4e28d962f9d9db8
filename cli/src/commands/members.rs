//! `members`: who belongs to a private network.

use fieldmark_api::members::{ChangeMember, IssuedInvite, MemberChange, Members, NetworkMember};
use fieldmark_api::node::Status;

use crate::args::Global;
use crate::args::network::{self, MembersAction};
use crate::client::Client;
use crate::output::Output;
use crate::text;

/// `members`
pub(crate) fn members(global: &Global, args: &network::Members, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let known = client.get::<Members>("members")?;
    let (member, change) = match &args.action {
        None | Some(MembersAction::List) => {
            let status = client.get::<Status>("status")?;
            if super::reach::is_rejected(&status) || !status.unreached.is_empty() && status.peers.is_empty() {
                out.warning(
                    "this node is cut off from the network, so the list may be out of date; `fieldmark doctor` shows why",
                );
            }
            return out.result(&known, || tables(&known));
        }
        Some(MembersAction::Cancel { id }) => return super::invite::issued::cancel(&client, id, out),
        Some(MembersAction::Remove { member, .. }) => (member, MemberChange::Remove),
        Some(MembersAction::Readmit(one)) => (one, MemberChange::Readmit),
        Some(MembersAction::Promote(one)) => (one, MemberChange::Promote),
        Some(MembersAction::Demote(one)) => (one, MemberChange::Demote),
    };
    if !has_peers(&client)? {
        out.warning("this node has no peers; other nodes learn of a change only when it connects");
    }
    let with_members = matches!(
        args.action,
        Some(MembersAction::Remove {
            with_members: true,
            ..
        })
    );
    let changed = client.post::<NetworkMember>(
        "members",
        &ChangeMember {
            member: member.member.clone(),
            change,
            with_members,
        },
    )?;
    out.result(&changed, || {
        format!(
            "{} ({}): {}",
            name(&changed),
            changed.identity.fingerprint(),
            changed.role
        )
    })?;
    report_consequences(&known, &changed, (change, with_members), out);
    Ok(())
}

/// `known` is the network before the change.
fn report_consequences(
    known: &Members,
    changed: &NetworkMember,
    (change, with_members): (MemberChange, bool),
    out: &Output,
) {
    let is_its_member = |one: &&NetworkMember| {
        one.role == "member"
            && one
                .decided_by
                .as_ref()
                .is_some_and(|by| by.identity == changed.identity)
    };
    let admitted = Vec::from_iter(known.members.iter().filter(is_its_member).map(name));
    if !admitted.is_empty() {
        let outcome = if change == MemberChange::Remove {
            "need a new invite"
        } else {
            "remain"
        };
        out.warning(&format!(
            "the members that it admitted {outcome}: {}",
            admitted.join(", ")
        ));
    } else if with_members {
        out.warning("--with-members had no effect, because it had admitted none of the members");
    }
    if change == MemberChange::Remove {
        out.note(
            "Every node disconnects it on learning of the removal. It keeps the records, results and models that it already has.\n\
             If it is an aggregator, its open windows cannot finish: abort them. Continue each series with \
             `fieldmark feedback next NAME --committee FIRST,SECOND` or `fieldmark challenge next NAME --committee FIRST,SECOND`, \
             and create campaigns again.",
        );
        if known.invites.iter().any(|invite| invite.used_by.is_none()) {
            out.warning("this node has unused invites; cancel any that the member has seen with `fieldmark members cancel ID`");
        }
    }
}

fn has_peers(client: &Client) -> anyhow::Result<bool> {
    Ok(!client.get::<Status>("status")?.peers.is_empty())
}

fn name(member: &NetworkMember) -> String {
    member
        .name
        .as_deref()
        .map_or_else(|| member.identity.short(), text::plain)
}

fn tables(known: &Members) -> String {
    let member = |one: &NetworkMember| {
        let by = one
            .decided_by
            .as_ref()
            .map(|by| text::named(by.name.as_deref(), &by.identity));
        let since = one.decided_at_ms.map(text::when);
        vec![
            name(one),
            one.identity.fingerprint(),
            one.role.clone(),
            by.unwrap_or_default(),
            since.unwrap_or_default(),
        ]
    };
    let invite = |one: &IssuedInvite| {
        let user = known
            .members
            .iter()
            .find(|member| Some(member.identity) == one.used_by);
        vec![
            one.id.short(),
            text::when(one.expires_at_ms),
            user.map_or_else(|| "(unused)".to_owned(), name),
        ]
    };
    let rows = Vec::from_iter(known.members.iter().map(member));
    let members = text::table(&["name", "fingerprint", "role", "decided by", "since"], &rows);
    match Vec::from_iter(known.invites.iter().map(invite)).as_slice() {
        [] => members,
        rows => format!(
            "{members}\n\n{}",
            text::table(&["invite", "expires", "used by"], rows)
        ),
    }
}
