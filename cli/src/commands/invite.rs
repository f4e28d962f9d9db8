//! `invite` and `join`: how people on different machines find each other.

mod input;
pub(super) mod issued;
pub(super) mod received;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use fieldmark_api::datasets::Datasets;
use fieldmark_api::marketplace::trust_command;
use fieldmark_api::network::{ConnectTo, Connecting, InviteContents, MadeInvite, NewInvite};
use fieldmark_api::node::Status;
use fieldmark_libp2p::Scope;
use fieldmark_node::home::{Home, HomeError, InitOptions, Role, now_ms};
use fieldmark_node::http::api::invites;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::invite::{ChallengeInvite, Invite, InviteeRole, Named, PREFIX};
use fieldmark_protocol::trust::TrustPolicy;
pub(super) use fieldmark_results::shell_quoted as quoted;
use serde::Serialize;
use serde_json::json;

use super::approvers::{Appointed, appoint};
use super::network::join as by_url;
use super::reach::{self, Advice};
use crate::args::Global;
use crate::args::network::{self, JoinNetwork};
use crate::client::{Client, data_dir, encoded};
use crate::failure::{Exit, Failure, classify};
use crate::output::Output;
use crate::text;

/// Digits of a challenge's id that name it in a command: enough that nobody makes another one with the same.
const ID_DIGITS: usize = 16;
/// Time in which a node that answers is connected.
const CONNECT_MIN: Duration = Duration::from_secs(2);
/// Longest wait for the first connection: dials end after ten seconds.
const CONNECT_MAX: Duration = Duration::from_secs(12);
/// Time between two looks for it.
const LOOK: Duration = Duration::from_millis(200);
/// How to rename a node.
const RENAME: &str = "change `name` in its config.toml and restart the node";

/// `invite`
pub(crate) fn invite(global: &Global, args: &network::Invite, out: &Output) -> anyhow::Result<()> {
    let path = match &args.challenge {
        Some(challenge) => format!("invite?challenge={}", encoded(challenge)),
        None => "invite".to_owned(),
    };
    // This is the first command after an operator's first `node run &`.
    let client = Client::connect_within(global, CONNECT_MIN)?;
    if args.list {
        return issued::list(&client, out);
    }
    if let Some(id) = &args.cancel {
        return issued::cancel(&client, id, out);
    }
    let made =
        if args.expires.is_some() || args.name.is_some() || Home::config_of(&data_dir(global)?)?.is_private()
        {
            client.post::<MadeInvite>(
                "invite",
                &NewInvite {
                    challenge: args.challenge.clone(),
                    expires_in_seconds: args.expires,
                    name: args.name.clone(),
                    role: args.role.clone(),
                },
            )?
        } else {
            client.get(&path)?
        };
    out.result(&made, || made.invite.clone())?;
    made.warnings.iter().for_each(|warning| out.warning(warning));
    let InviteContents { private, invitee, .. } = &made.contents;
    let ticket = private.as_ref().map(|one| (one.id, one.expires_at_ms));
    if let Some((id, expires_at_ms)) = ticket.or(invitee.as_ref().map(|one| (one.invite, one.expires_at_ms)))
    {
        out.note(&format!(
            "Invite {} is a secret: it admits the first identity that uses it, and expires {}. This node must be online when it is used.",
            id.short(), text::when(expires_at_ms)));
    }
    out.note(match reach::widest(&made.contents.addresses) {
        Scope::Machine => {
            "This invite works only on this machine: it has no network address, or the node listens only on loopback. \
             Use --announce to set an address that others can reach."
        }
        Scope::Site => {
            "This invite works on the local network: run `fieldmark join LINE`. To invite other machines, create the \
             invite while this node is connected to a publicly reachable node."
        }
        Scope::World => "On the other machine, run `fieldmark join LINE`.",
    });
    Ok(())
}

/// `join`
pub(crate) fn join(global: &Global, args: &JoinNetwork, out: &Output) -> anyhow::Result<()> {
    if let Some(url) = by_url::url(args) {
        return by_url::join(global, args, url, out);
    }
    let mut invite = read(args)?;
    if let Some(file) = invite.defaults.take() {
        return by_url::join_with(global, args, (PREFIX.to_owned(), file), &invite.addresses, out);
    }
    let (mut home, made) = folder(global, args, &invite)?;
    home.keep_ticket(&invite)?;
    let has_new_role =
        received::role(&invite) == InviteeRole::Aggregator && home.add_role(Role::Aggregator)?;
    home.join_through(&invite.addresses)?;
    let offered = offered(&invite);
    if args.trust || received::confirms_trust(&invite, &home, out)? {
        trust(&mut home, &offered, out)?;
    }
    let pid = by_url::start(global, args, &invite.addresses, out)?;
    let client = running(global, &invite.addresses)?;
    if has_new_role && client.is_some() && pid.is_none() {
        out.warning("added the role \"aggregator\" to config.toml; restart the node to apply it");
    }
    let status = client
        .as_ref()
        .and_then(|client| connected(client, &invite.addresses, out));
    let done = Done {
        made,
        connecting: client.is_some(),
        unanswered: status.as_ref().and_then(reach::unanswered),
        connected: status.is_some_and(|status| !status.peers.is_empty()),
        next: next(global, &invite, client.as_ref()),
        data: needed_data_option(global),
    };
    let trusted: Vec<PublicKey> = offered
        .iter()
        .map(|named| named.identity)
        .filter(|identity| home.trust.aggregators.contains(identity))
        .collect();
    let approver = args
        .approver
        .as_deref()
        .map(|name| appoint(&home, name, out))
        .transpose()?;
    let value = json!(Joined {
        approver: approver.as_ref(),
        contents: invites::contents(&invite),
        data: std::path::absolute(home.path()).context("cannot resolve the path of the data directory")?,
        made: done.made,
        connecting: done.connecting,
        connected: done.connected,
        pid,
        trusted,
        next: &done.next,
    });
    let appointed = text::optional(approver.map(|one| format!("\n\n{}", one.text())));
    out.result(&value, || told(&invite, &home, &done) + &appointed)?;
    if args.name.is_none() {
        received::warn_if_named_otherwise(&invite, &home, out);
    }
    if done.connected {
        received::warn_if_rejected(&invite, &home, out);
    }
    Ok(())
}

/// Assumes that one of the aggregators is honest, as the question about an invite states.
fn trust(home: &mut Home, aggregators: &[&Named], out: &Output) -> anyhow::Result<()> {
    let chosen = TrustPolicy {
        aggregators: aggregators.iter().map(|named| named.identity).collect(),
        ..TrustPolicy::default()
    };
    let mut policy = home.trust.clone();
    policy.add_set(chosen.aggregators.clone());
    super::audit::events::save_trust(home, policy, out)?;
    Ok(home.keep_trusted(&chosen)?)
}

/// The invite of a `join`, if it can be used.
fn read(args: &JoinNetwork) -> anyhow::Result<Invite> {
    let line = if args.line.is_empty() {
        input::ask()?
    } else {
        args.line.join(" ")
    };
    let mut invite = Invite::read(&line).map_err(|error| Failure::usage(error.to_string()))?;
    if (args.yes || args.domain.is_some()) && invite.defaults.is_none() {
        let message = "--yes and --domain apply only to a network's URL, or an invite with its defaults; to trust the aggregators of this invite, pass --trust";
        return Err(Failure::usage(message).into());
    }
    invite.addresses.retain(|address| invites::is_dialable(address));
    if invite.addresses.is_empty() {
        let message = "this version supports none of the address types in the invite; update fieldmark";
        return Err(Failure::new("refused", message).into());
    }
    if let Some(ticket) = invite
        .ticket
        .as_ref()
        .filter(|ticket| ticket.expires_at_ms <= now_ms())
    {
        let message = format!(
            "the invite expired {}; ask for a new one",
            text::when(ticket.expires_at_ms)
        );
        return Err(Failure::new("refused", message).into());
    }
    Ok(invite)
}

/// What `join` prints for programs.
#[derive(Debug, Serialize)]
struct Joined<'d> {
    #[serde(flatten)]
    contents: InviteContents,
    data: PathBuf,
    made: bool,
    connecting: bool,
    connected: bool,
    /// Of the node that `--start` started.
    pid: Option<u32>,
    trusted: Vec<PublicKey>,
    next: &'d [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    approver: Option<&'d Appointed>,
}

/// What `join` did.
struct Done {
    /// Whether the data folder is new.
    made: bool,
    /// Whether a running node was told to connect.
    connecting: bool,
    /// Whether it has peers.
    connected: bool,
    /// Who did not answer it, where it has none.
    unanswered: Option<Advice>,
    /// Commands that come next.
    next: Vec<String>,
    /// What names the data folder in a command.
    data: String,
}

/// What names this call's data folder in another command; empty for the usual one.
pub(super) fn data_option(global: &Global) -> String {
    let data = global.home.as_ref().map(|data| data.display().to_string());
    data.map_or_else(String::new, |data| format!(" --home {}", quoted(&data)))
}

/// As [`data_option`], but empty if the environment already names the directory.
pub(super) fn needed_data_option(global: &Global) -> String {
    if global.home == std::env::var_os("FIELDMARK_DATA").map(PathBuf::from) {
        return String::new();
    }
    data_option(global)
}

/// The data folder, and whether it was made for this.
fn folder(global: &Global, args: &JoinNetwork, invite: &Invite) -> anyhow::Result<(Home, bool)> {
    let dir = data_dir(global)?;
    let offer = invite.offer.as_ref();
    if offer.is_some_and(|offer| offer.is_for_members)
        && !Home::config_of(&dir).is_ok_and(|config| config.is_private())
    {
        let message = "this invite is only for members of its private network; first join with an administrator's invite";
        return Err(Failure::new("refused", message).into());
    }
    let home = match Home::open(&dir) {
        Err(HomeError::Missing { .. }) => {
            let options = InitOptions {
                name: args.name.clone().or(offer.map(|offer| offer.name.clone())),
                network: Some(invite.network.clone()),
                ..InitOptions::default()
            };
            return Ok((Home::create(&dir, options)?, true));
        }
        found => found?,
    };
    let (here, there) = (&home.config.network, &invite.network);
    let refused = if here != there {
        format!(
            "{}: this data directory belongs to network '{here}', but the invite is for '{there}'; use a separate \
             directory: `fieldmark join LINE --home {}`",
            dir.display(),
            quoted(&format!("{}-{there}", dir.display()))
        )
    } else if !home.accepts(invite.founder()) {
        let kind = if home.config.is_private() {
            "private"
        } else {
            "public"
        };
        format!(
            "{}: this data directory belongs to a {kind} network that is also named '{here}', but is not the invite's; choose a \
             separate directory with --home",
            dir.display()
        )
    } else if home.identity.public() == invite.inviter.identity {
        "this is your own invite; send it to someone else".to_owned()
    } else if let Some(name) = args.name.as_ref().filter(|name| **name != home.config.name) {
        format!(
            "{}: this data directory already has the name '{}', not '{name}'; remove --name, or {RENAME}",
            dir.display(),
            home.config.name
        )
    } else {
        return Ok((home, false));
    };
    Err(Failure::new("refused", refused).into())
}

/// Whom `--trust` trusts.
fn offered(invite: &Invite) -> Vec<&Named> {
    match &invite.challenge {
        Some(challenge) => challenge.aggregators.iter().collect(),
        None => vec![&invite.inviter],
    }
}

/// The running node, which was told to connect at once; `None` where none runs.
pub(super) fn running(global: &Global, addresses: &[String]) -> anyhow::Result<Option<Client>> {
    let told = Client::connect_within(global, crate::client::HEAD_START).and_then(|client| {
        let body = ConnectTo {
            addresses: addresses.to_vec(),
        };
        client.post::<Connecting>("peers", &body)?;
        Ok(client)
    });
    match told {
        Err(error) if classify(&error).0 == Exit::NoNode => Ok(None),
        told => told.map(Some),
    }
}

/// The state of a running node once it has peers, or has tried all addresses in vain, or was given its time.
pub(super) fn connected(client: &Client, addresses: &[String], out: &Output) -> Option<Status> {
    let spinner = out.spinner("connecting");
    let start = Instant::now();
    let state = loop {
        let state = client.get::<Status>("status").ok()?.into_read();
        let has_failed = |address: &String| state.unreached.iter().any(|one| one.address == *address);
        // What failed before may answer now.
        let max = match addresses.iter().all(has_failed) {
            true => CONNECT_MIN,
            false => CONNECT_MAX,
        };
        if !state.peers.is_empty() || start.elapsed() >= max {
            break state;
        }
        std::thread::sleep(LOOK);
    };
    spinner.finish_and_clear();
    Some(state)
}

/// Commands that come next.
fn next(global: &Global, invite: &Invite, client: Option<&Client>) -> Vec<String> {
    let data = needed_data_option(global);
    let mut next = Vec::new();
    if client.is_none() {
        next.push(format!("fieldmark node run{data}"));
    }
    match &invite.challenge {
        _ if received::role(invite) == InviteeRole::Aggregator => {}
        _ if received::role(invite) == InviteeRole::Vendor => {
            next.push(format!("fieldmark publish PACKAGE{data}"))
        }
        Some(challenge) => {
            let id: String = challenge.id.to_string().chars().take(ID_DIGITS).collect();
            let terms = invite.offer.as_ref().and_then(|offer| offer.terms);
            let dataset = match client.and_then(only_dataset) {
                Some(name) => quoted(&name),
                None if terms.is_some_and(|terms| terms.per_person) => "FILE --person COLUMN".to_owned(),
                None => "FILE".to_owned(),
            };
            next.push(if challenge.is_campaign {
                format!("fieldmark campaign show {id}{data}")
            } else if received::is_feedback(invite) {
                format!("fieldmark feedback join {id}{data}")
            } else {
                format!("fieldmark challenge join {id} --dataset {dataset}{data}")
            });
            if challenge.is_campaign {
                next.push(format!(
                    "fieldmark campaign join {id} --dataset {dataset} --budget EPSILON{data}"
                ));
            }
        }
        None => next.push(format!("fieldmark search{data}")),
    }
    next
}

/// The name of the node's dataset, if it has one alone.
fn only_dataset(client: &Client) -> Option<String> {
    let known = client.get::<Datasets>("datasets").ok()?;
    match known.datasets.as_slice() {
        [one] => Some(one.name.clone()),
        _ => None,
    }
}

fn told(invite: &Invite, home: &Home, done: &Done) -> String {
    let challenge = invite.challenge.as_ref();
    let to = challenge.map_or_else(String::new, |to| {
        let what = if to.is_campaign {
            "campaign"
        } else if received::is_feedback(invite) {
            "feedback series"
        } else {
            "challenge"
        };
        format!("the {what} '{}' in ", to.name)
    });
    let node = match &done.unanswered {
        Some(advice) => advice.describe(),
        None if done.connected => "connected".to_owned(),
        None if done.connecting => "connecting".to_owned(),
        None if invite.ticket.is_some() => {
            "not running; start it to redeem the invite before that expires".to_owned()
        }
        None => "not running; it will connect when started".to_owned(),
    };
    let made = if done.made { " (created)" } else { "" };
    let mut fields = received::terms(invite);
    fields.extend([
        ("identity", invite.inviter.identity.to_string()),
        ("founder", text::optional(invite.founder())),
        ("addresses", invite.addresses.join(" ")),
        ("challenge", text::optional(challenge.map(|to| to.id))),
        ("data directory", format!("{}{made}", home.path().display())),
        ("node", node),
    ]);
    let fields = text::fields(&fields);
    let trust = match challenge {
        Some(_) if received::role(invite) != InviteeRole::Company => String::new(),
        Some(challenge) => committee(challenge, home, done),
        None if home.trust.aggregators.contains(&invite.inviter.identity) => {
            "\n\nYou trust the inviter as an aggregator.".to_owned()
        }
        None => String::new(),
    };
    let next = if done.next.is_empty() { "" } else { "\n\nNext:\n  " };
    let private = if invite.founder().is_some() {
        "private "
    } else {
        ""
    };
    format!(
        "{} invites you to {to}the {private}network '{}'.\n\n{fields}{trust}{next}{}",
        named(&invite.inviter),
        invite.network,
        done.next.join("\n  ")
    )
}

/// The members of a committee that this node would rely on to keep a report private.
fn relied_on<'n>(committee: impl IntoIterator<Item = &'n Named>, home: &Home) -> BTreeSet<PublicKey> {
    let identities = committee.into_iter().map(|seat| seat.identity);
    home.trust.relied_on(&identities.collect())
}

fn committee_table(challenge: &ChallengeInvite, home: &Home) -> String {
    let relied_on = relied_on(&challenge.aggregators, home);
    let row = |seat: &Named| {
        let trusted = text::yes(relied_on.contains(&seat.identity));
        vec![named(seat), seat.identity.fingerprint(), trusted.to_owned()]
    };
    let rows: Vec<Vec<String>> = challenge.aggregators.iter().map(row).collect();
    text::table(&["aggregator", "fingerprint", "trusted"], &rows)
}

/// The aggregators, and how to trust them.
fn committee(challenge: &ChallengeInvite, home: &Home, done: &Done) -> String {
    let table = committee_table(challenge, home);
    if !relied_on(&challenge.aggregators, home).is_empty() {
        return format!("\n\n{table}");
    }
    let identities = challenge.aggregators.iter().map(|seat| seat.identity);
    format!(
        "\n\n{table}\n\nYour node contributes only after you state that at least one of these aggregators keeps your report \
         private:\n  {}{}",
        trust_command(identities),
        done.data
    )
}

fn named(named: &Named) -> String {
    match named.name.trim() {
        "" => named.identity.short(),
        name => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_survive_a_shell() {
        assert_eq!(quoted("/home/ada/field"), "/home/ada/field");
        assert_eq!(quoted("Ada's Lab"), "'Ada'\\''s Lab'");
        assert_eq!(quoted(""), "''");
    }
}
