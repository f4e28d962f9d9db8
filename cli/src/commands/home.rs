//! `init` and `trust`: the data folder. Both work without a node, except for names and fingerprints.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Context as _;
use fieldmark_api::challenges::{ChallengeDetail, ChallengeSeat, Mode};
use fieldmark_api::consents::{StoppedReport, TrustBasis};
use fieldmark_api::series::Consents;
use fieldmark_fl::seal;
use fieldmark_ledger::identity;
use fieldmark_node::home::{Endpoint, Home, InitOptions, Role};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::trust::TrustPolicy;
use serde_json::json;

use super::audit::events;
use super::invite::data_option;
use super::publishers::resolve;
use crate::args::{Global, Init, RoleArg, Trust, TrustAction, TrustAdd};
use crate::client::{Client, data_dir, encoded};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// `init`
pub(crate) fn init(global: &Global, args: &Init, out: &Output) -> anyhow::Result<()> {
    let dir = data_dir(global)?;
    let role = |role: &RoleArg| match role {
        RoleArg::Aggregator => Role::Aggregator,
        RoleArg::Contributor => Role::Contributor,
        RoleArg::Provider | RoleArg::Researcher => Role::Provider,
    };
    let mut trust = TrustPolicy::default();
    trust.regroup(keys(&args.trust)?.into_iter().collect());
    let options = InitOptions {
        name: args.name.clone(),
        network: Some(args.network.clone()),
        private: args.private,
        roles: args.role.iter().map(role).collect(),
        trust: TrustPolicy::default(),
    };
    let mut home = Home::create(&dir, options)?;
    if !args.trust.is_empty() {
        events::save_trust(&mut home, trust, out)?;
        out.note(meaning(&home.trust.aggregators, false));
    }
    let (_, hpke) = seal::keypair(&home.hpke_seed);
    let (identity, node_key) = (home.identity.public(), home.node_key.public());
    let data = std::path::absolute(&dir).with_context(|| format!("{}: no such path", dir.display()))?;
    let value = json!({
        "identity": identity,
        "node_key": node_key,
        "hpke_key": hex::encode(hpke),
        "data": data,
    });
    out.result(&value, || {
        text::fields(&[
            ("name", home.config.name.clone()),
            ("identity", identity.to_string()),
            ("node key", node_key.to_string()),
            ("HPKE key", hex::encode(hpke)),
            ("data", data.display().to_string()),
        ])
    })?;
    out.note(
        "Back up your identity with `fieldmark backup FILE`. Anyone who has its key can sign as you. Start the \
         node with `fieldmark node run`.",
    );
    if args.private {
        out.note("This identity is the founder of a new private network. Once the node runs, admit each member with `fieldmark invite`.");
    }
    Ok(())
}

/// `trust`
pub(crate) fn trust(global: &Global, args: &Trust, out: &Output) -> anyhow::Result<()> {
    let dir = data_dir(global)?;
    let mut home = Home::open(&dir)?;
    let mut policy = home.trust.clone();
    match &args.action {
        TrustAction::Add(args) => return add(global, &mut home, args, out),
        TrustAction::Remove(args) => {
            for text in &args.identities {
                let key = resolve(global, text, "usage", out)?;
                let was_trusted = match List::of(args.author, args.models_by, args.endorser) {
                    List::Aggregators => policy.remove(&key),
                    list => chosen(&mut policy, list).remove(&key),
                };
                if !was_trusted {
                    return Err(Failure::not_found(format!(
                        "{key} is not trusted; see `fieldmark trust list`"
                    ))
                    .into());
                }
            }
        }
        TrustAction::List => return list(&policy, out),
    }
    events::save_trust(&mut home, policy.clone(), out)?;
    if let TrustAction::Remove(args) = &args.action {
        let removed = text::plain(&args.identities.join(", "));
        out.note(&format!(
            "No longer trusted: {removed}. {}",
            after_removal(List::of(args.author, args.models_by, args.endorser))
        ));
    }
    if let TrustAction::Remove(removal) = &args.action
        && let Some(client) = reload(&dir, out)
        && removal.models_by
        && let Err(error) = name_series(&client, out)
    {
        out.warning(&format!("cannot list the series that this affects: {error}"));
    }
    if matches!(args.action, TrustAction::Remove(_)) && !policy.aggregators.is_empty() {
        out.note("Still trusted:");
    }
    list(&home.trust, out)
}

/// Applies the saved policy to a running node, and prints the reports that this stopped. A stopped node checks them when it starts.
fn reload(dir: &Path, out: &Output) -> Option<Client> {
    let client = Client::with_timeout(Endpoint::find(dir).ok()?, dir, events::WAIT_MAX);
    match client.post::<Vec<StoppedReport>>("trust/reload", &()) {
        Ok(stopped) => stopped
            .iter()
            .for_each(|report| out.note(&text::plain(&report.to_string()))),
        Err(error) => out.warning(&format!("cannot list the reports that this stopped: {error}")),
    }
    Some(client)
}

/// `trust add`
fn add(global: &Global, home: &mut Home, args: &TrustAdd, out: &Output) -> anyhow::Result<()> {
    let keys = BTreeSet::from_iter(to_add(global, args, out)?);
    let kind = List::of(args.author, args.models_by, args.endorser);
    let mut policy = home.trust.clone();
    match kind {
        List::Aggregators if args.alone => keys.iter().for_each(|key| policy.regroup([*key].into())),
        List::Aggregators if policy.singles_out(&keys) => return Err(needs_alone(&keys).into()),
        List::Aggregators => policy.regroup(keys.clone()),
        other => chosen(&mut policy, other).extend(&keys),
    }
    let regrouped = &home.trust.singles() - &policy.singles();
    events::save_trust(home, policy, out)?;
    let mut added = TrustPolicy::default();
    chosen(&mut added, kind).extend(&keys);
    home.keep_trusted(&added)?;
    list(&home.trust, out)?;
    if matches!(kind, List::Aggregators) {
        out.note(meaning(&keys, args.alone));
    }
    if !regrouped.is_empty() {
        out.note(&format!(
            "No longer trusted by itself, only in this set: {}. To undo that, use `fieldmark trust add --alone IDENTITY`.",
            fingerprints(&regrouped, ", ")
        ));
        reload(home.path(), out);
    }
    Ok(())
}

/// What the owner assumes by trusting these aggregators.
fn meaning(keys: &BTreeSet<PublicKey>, is_alone: bool) -> &'static str {
    if is_alone || keys.len() == 1 {
        "Any committee that includes an aggregator that is trusted by itself gets your reports, so that aggregator could read them \
         with a second identity of its own. To assume only that one member of a committee is honest, name them all in \
         `fieldmark trust add A B`."
    } else {
        "These aggregators form one set: you assume that at least one of them is honest, and a committee must include all of them."
    }
}

/// The refusal to trust an aggregator by itself without `--alone`, if it is already trusted in a set.
fn needs_alone(keys: &BTreeSet<PublicKey>) -> Failure {
    Failure::usage(format!(
        "{} is already trusted, but not by itself; on its own, it could read your reports with a second identity. Name all \
         aggregators of the committee in one command, or add --alone to trust this one in any committee",
        fingerprints(keys, ", ")
    ))
}

fn fingerprints(keys: &BTreeSet<PublicKey>, separator: &str) -> String {
    Vec::from_iter(keys.iter().map(PublicKey::fingerprint)).join(separator)
}

/// Names the series whose trusted mode has ended, and those that keep it whoever is trusted.
fn name_series(client: &Client, out: &Output) -> anyhow::Result<()> {
    let found = client.get::<Consents>("consents")?;
    for consent in found.consents.iter().filter(|consent| consent.follows) {
        if let Some(notice) = super::series::ended_trust(consent) {
            out.note(&notice);
        } else if consent.mode == Mode::Trusted && consent.trust_basis != Some(TrustBasis::Vendors) {
            let name = text::plain(&consent.name);
            out.note(&format!(
                "'{name}' stays in trusted mode, which you chose when joining, until you leave it."
            ));
        }
    }
    Ok(())
}

/// One of the lists of a trust policy.
#[derive(Clone, Copy)]
enum List {
    Aggregators,
    Authors,
    ModelsBy,
    Endorsers,
}

impl List {
    const fn of(author: bool, models_by: bool, endorser: bool) -> Self {
        match (author, models_by, endorser) {
            (true, _, _) => Self::Authors,
            (_, true, _) => Self::ModelsBy,
            (_, _, true) => Self::Endorsers,
            _ => Self::Aggregators,
        }
    }
}

/// The consequence of `trust remove`.
fn after_removal(list: List) -> &'static str {
    match list {
        List::Authors => "Their Python models can no longer run on your records in isolated mode.",
        List::Endorsers => "Search no longer counts results that rest on their endorsements of companies.",
        List::ModelsBy => {
            "Series whose trusted mode rested on this switch to isolated mode, and their unsent reports are dropped; \
             see `fieldmark consents`."
        }
        List::Aggregators => {
            "Search and model pages now leave out their committees' results, except for your own challenges. Every set that \
             included them is withdrawn, and this node reports only to committees that contain a remaining set; see `fieldmark consents`."
        }
    }
}

fn chosen(policy: &mut TrustPolicy, list: List) -> &mut BTreeSet<PublicKey> {
    match list {
        List::Aggregators => &mut policy.aggregators,
        List::Authors => &mut policy.authors,
        List::ModelsBy => &mut policy.models_by,
        List::Endorsers => &mut policy.endorsers,
    }
}

fn list(policy: &TrustPolicy, out: &Output) -> anyhow::Result<()> {
    out.result(policy, || {
        let lines = |keys: &BTreeSet<PublicKey>| {
            let lines: Vec<String> = keys.iter().map(PublicKey::to_string).collect();
            lines.join("\n")
        };
        let mut text = if policy.aggregators.is_empty() {
            "no trusted aggregators; trust a committee with `fieldmark trust add A B`".to_owned()
        } else {
            lines(&policy.aggregators)
        };
        let sets = policy.assumptions();
        if !sets.is_empty() {
            text.push_str("\n\nreports go only to a committee that contains one of these sets, each assumed to have an honest member:");
        }
        for set in sets {
            let members = fingerprints(&set, " + ");
            let alone = if set.len() == 1 { " by itself" } else { "" };
            let state = if set == policy.unconfirmed() { " (unconfirmed)" } else { "" };
            text.push_str(&format!("\n  {members}{alone}{state}"));
        }
        if !policy.authors.is_empty() {
            text.push_str("\n\nauthors of Python models:\n");
            text.push_str(&lines(&policy.authors));
        }
        if !policy.models_by.is_empty() {
            text.push_str("\n\nauthors whose releases run in trusted mode:\n");
            text.push_str(&lines(&policy.models_by));
        }
        if !policy.endorsers.is_empty() {
            text.push_str("\n\nendorsers:\n");
            text.push_str(&lines(&policy.endorsers));
        }
        if policy.vetted_only {
            text.push_str("\n\nunvetted results are left out by default");
        }
        text
    })
}

/// The identities that `trust add` means. Without `--challenge`, names need confirmation: the node may know only an impostor.
fn to_add(global: &Global, args: &TrustAdd, out: &Output) -> anyhow::Result<Vec<PublicKey>> {
    let role = match List::of(args.author, args.models_by, args.endorser) {
        List::Aggregators if args.alone => " --alone",
        List::Aggregators if args.together => " --together",
        List::Aggregators => "",
        List::Authors => " --vendor",
        List::ModelsBy => " --models-by",
        List::Endorsers => " --endorser",
    };
    let (mut keys, mut named) = (Vec::new(), Vec::new());
    for text in &args.identities {
        let is_name = !PublicKey::is_fingerprint(text);
        if let Some(challenge) = args
            .challenge
            .as_ref()
            .filter(|_| is_name && !args.author && !args.models_by)
        {
            let path = format!("challenges/{}", encoded(challenge));
            let found = Client::connect(global)?.get::<ChallengeDetail>(&path)?;
            keys.push(seat_called(text, &found.committee, challenge)?);
        } else {
            let key = resolve(global, text, "usage", out)?;
            named.extend(is_name.then(|| format!("{text} ({})", key.fingerprint())));
            keys.push(key);
        }
    }
    let named = named.join(", ");
    if args.yes || named.is_empty() || out.confirm(&format!("Trust {named}?"))? == Some(true) {
        return Ok(keys);
    }
    let listed = Vec::from_iter(keys.iter().map(PublicKey::to_string)).join(" ");
    let command = format!("fieldmark trust add {listed}{role}{}", data_option(global));
    let message = format!("anyone can choose a name; check the fingerprint of {named} with its owner");
    Err(Failure::usage(format!("{message}, then run:\n  {command}")).into())
}

/// The one aggregator of a committee with this name.
fn seat_called(name: &str, seats: &[ChallengeSeat], challenge: &str) -> Result<PublicKey, Failure> {
    let called = seats
        .iter()
        .filter(|seat| identity::matches(name, &seat.identity, seat.name.as_deref()));
    let identities: Vec<PublicKey> = called.map(|seat| seat.identity).collect();
    match identities.as_slice() {
        [one] => Ok(*one),
        [] => {
            let names = seats.iter().filter_map(|seat| seat.name.as_deref());
            Err(Failure::not_found(format!(
                "'{challenge}' has no aggregator named '{name}'; its aggregators are {}",
                names.map(text::plain).collect::<Vec<_>>().join(", ")
            )))
        }
        several => Err(Failure::new(
            "ambiguous",
            format!(
                "several aggregators of '{challenge}' are named '{name}'; specify one by identity: {}",
                Vec::from_iter(several.iter().map(PublicKey::to_string)).join(", ")
            ),
        )),
    }
}

fn keys(texts: &[String]) -> Result<Vec<PublicKey>, Failure> {
    let key = |text: &String| {
        text.parse::<PublicKey>().map_err(|error| {
            Failure::usage(format!(
                "{error}; an identity is 64 hex digits, as printed by `fieldmark init`"
            ))
        })
    };
    texts.iter().map(key).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_means_the_one_seat_that_has_it() {
        let seat = |name: &str, digit: u8| ChallengeSeat {
            identity: PublicKey::new([digit; 32]),
            name: Some(name.to_owned()),
            node_key: PublicKey::new([0; 32]),
            trusted: false,
            transcript: false,
            committed: false,
            share: false,
            faults: Vec::new(),
        };
        let seats = [seat("field-lab", 0x11), seat("north", 0x22), seat("north", 0x33)];
        let called = |name: &str| seat_called(name, &seats, "digits");
        assert_eq!(called("field-lab").unwrap().to_string(), "1".repeat(64));
        assert_eq!(called("Field-Lab"), called("field-lab"));
        assert!(called("11111111").is_err());
        assert!(called("field").unwrap_err().message.contains("field-lab, north"));
        let shared = called("north").unwrap_err();
        assert!(
            shared.message.contains(&"2".repeat(64)) && shared.message.contains(&"3".repeat(64)),
            "{shared}"
        );
    }
}
