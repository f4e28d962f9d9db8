//! `network`: the signed defaults of a public network, and its aggregators.

mod fetch;
pub(super) mod join;
mod overview;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use fieldmark_api::marketplace::{PublisherOverview, without_fingerprint};
use fieldmark_api::network::{AggregatorRow, Aggregators, MadeInvite};
use fieldmark_node::home::{AdoptedDefaults, Home, now_ms, parse_address};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::defaults::{NetworkDefaults, PATH};
use fieldmark_protocol::invite::Named;
use fieldmark_protocol::trust::TrustPolicy;
use serde_json::json;

use self::overview::Overview;
use super::audit::events::save_trust;
use super::publishers::resolve;
use crate::args::Global;
use crate::args::network::{Network, NetworkAction, SignDefaults};
use crate::client::{Client, data_dir};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// How to find a committee without defaults.
pub(super) const FIND_AGGREGATORS: &str = "`fieldmark network aggregators` lists the aggregators that this node knows, and \
     `fieldmark join URL` adopts a public network's default committee";

/// `network`
pub(crate) fn network(global: &Global, args: &Network, out: &Output) -> anyhow::Result<()> {
    match &args.action {
        NetworkAction::Sign(args) => sign(global, args, out),
        NetworkAction::Show => {
            let home = Home::open(&data_dir(global)?)?;
            let shown = Overview::fetch(&required(&home)?, Some(&home), out)?;
            out.result(&shown.to_json(), || shown.describe())
        }
        NetworkAction::Forget => forget(global, out),
        NetworkAction::Aggregators => aggregators(global, out),
    }
}

/// What a new task takes from the adopted defaults, as keys. Both lists are empty without defaults.
#[derive(Debug, Default)]
pub(super) struct TaskDefaults {
    pub(super) committee: Vec<String>,
    pub(super) endorsers: Vec<String>,
}

impl TaskDefaults {
    /// The committee that the user named, or else the network's; and the network's endorsers, unless the user chose who may report.
    pub(super) fn resolve(
        global: &Global,
        committee: &[String],
        has_eligibility: bool,
        out: &Output,
    ) -> anyhow::Result<Self> {
        let mut chosen = Self {
            committee: committee.to_vec(),
            endorsers: Vec::new(),
        };
        let adopted = data_dir(global).ok().map(|dir| Home::defaults_of(&dir));
        let Some(AdoptedDefaults { defaults, .. }) = adopted.transpose()?.flatten() else {
            return Ok(chosen);
        };
        let keys = |parties: &[Named]| Vec::from_iter(parties.iter().map(|one| one.identity.to_string()));
        if committee.is_empty() {
            chosen.committee = keys(&defaults.committee);
            out.note(&format!(
                "Using the network's default committee: {}.",
                names(&defaults.committee)
            ));
        }
        if !has_eligibility && !defaults.endorsers.is_empty() {
            chosen.endorsers = keys(&defaults.endorsers);
            out.note(&format!(
                "Only companies that the network's endorsers ({}) have admitted may report; --open allows anyone.",
                names(&defaults.endorsers)
            ));
        }
        Ok(chosen)
    }
}

/// `network sign`
fn sign(global: &Global, args: &SignDefaults, out: &Output) -> anyhow::Result<()> {
    let mut home = Home::open(&data_dir(global)?)?;
    if home.config.is_private() {
        let message =
            "this network is private, so it has no public defaults; admit members with `fieldmark invite`";
        return Err(Failure::new("refused", message).into());
    }
    let client = Client::connect(global)?;
    let founder = Named {
        identity: home.identity.public(),
        name: home.config.name.clone(),
    };
    let mut endorsers = Vec::new();
    for reference in &args.endorsers {
        let identity = resolve(global, reference, "usage", out)?;
        let found = client.get::<PublisherOverview>(&format!("publishers/{identity}"))?;
        let name = found.into_read().publisher.name.unwrap_or_default();
        endorsers.push(Named { identity, name });
    }
    if endorsers.is_empty() && !args.no_endorsers {
        endorsers.push(founder.clone());
    }
    let previous = home.defaults()?.map_or(0, |old| old.defaults.sequence);
    let addresses = addresses(&client, &args.address, out)?;
    let seats = committee(global, &client, &args.committee, out)?;
    let claim = |row: &AggregatorRow| Some((row.identity, row.claimed_domain.clone()?));
    let defaults = NetworkDefaults {
        network: home.config.network.clone(),
        founder,
        // The clock keeps the number increasing for a founder who has lost the previous file.
        sequence: (now_ms() / 1_000).max(previous.saturating_add(1)),
        addresses,
        committee: seats.iter().map(party).collect(),
        endorsers,
        domains: BTreeMap::from_iter(seats.iter().filter_map(claim)),
    };
    let file = (defaults.sign(&home.identity)).map_err(|error| Failure::usage(error.to_string()))?;
    let mut adopted = successor(&home, defaults, file, None)?;
    if let Some(path) = &args.out {
        std::fs::write(path, &adopted.file).with_context(|| format!("cannot write {}", path.display()))?;
    }
    adopt(&mut home, &mut adopted, out)?;
    let shown = Overview::fetch(&adopted, Some(&home), out)?;
    out.result(&shown.to_json(), || shown.describe())?;
    if shown.has_doubts() {
        out.note(
            "Companies see this warning when they join. Each aggregator can prove a domain of its own with \
             `fieldmark admission request DOMAIN --public`; then sign the defaults again.",
        );
    }
    out.note(&format!(
        "This node's pages (`fieldmark node run --pages 127.0.0.1:8080`) serve the defaults at {PATH}. To use another web server, \
         copy the file of --out to that path. Others join with `fieldmark join https://HOST`."
    ));
    Ok(())
}

/// The stated bootstrap addresses, or else those of this node.
fn addresses(client: &Client, stated: &[String], out: &Output) -> anyhow::Result<Vec<String>> {
    if !stated.is_empty() {
        let parsed = stated
            .iter()
            .map(|text| parse_address(text).map(|address| address.to_string()));
        let parsed: Result<_, _> = parsed.collect();
        return Ok(parsed.map_err(|why| Failure::usage(format!("--address: {why}")))?);
    }
    let invite = client.get::<MadeInvite>("invite")?.into_read();
    if super::reach::widest(&invite.contents.addresses) != fieldmark_libp2p::Scope::World {
        out.warning(&format!(
            "this node's addresses work only on {}; run it with --announce HOST, or pass --address",
            invite.reachable_from
        ));
    }
    Ok(invite.contents.addresses)
}

fn committee(
    global: &Global,
    client: &Client,
    stated: &[String],
    out: &Output,
) -> anyhow::Result<Vec<AggregatorRow>> {
    let keys = stated
        .iter()
        .map(|reference| resolve(global, reference, "usage", out));
    let keys: Vec<PublicKey> = keys.collect::<Result<_, _>>()?;
    let seat = |known: &Aggregators, identity: &PublicKey| {
        known
            .aggregators
            .iter()
            .find(|row| row.identity == *identity)
            .cloned()
    };
    let is_lacking = |known: &Aggregators| keys.iter().any(|key| seat(known, key).is_none());
    let known = client.get_patiently("aggregators", is_lacking)?.into_read();
    let seats = keys.iter().zip(stated).map(|(key, reference)| {
        seat(&known, key).ok_or_else(|| {
            Failure::not_found(format!(
                "--committee: '{reference}' has no aggregator node that this node knows; see `fieldmark network aggregators`"
            ))
        })
    });
    Ok(seats.collect::<Result<_, _>>()?)
}

fn party(row: &AggregatorRow) -> Named {
    let name = row.name.as_deref().unwrap_or_default();
    Named {
        identity: row.identity,
        name: without_fingerprint(name, &row.identity).to_owned(),
    }
}

/// New defaults with the grants of those that they replace, if they may replace them.
fn successor(
    home: &Home,
    defaults: NetworkDefaults,
    file: Vec<u8>,
    url: Option<String>,
) -> anyhow::Result<AdoptedDefaults> {
    let old = home.defaults()?;
    if let Some(Err(error)) = old.as_ref().map(|old| defaults.check_update(&old.defaults)) {
        let message = format!(
            "the new defaults are refused, because {error}. Nothing was changed. If the network's founder confirms the change, run \
             `fieldmark network forget` first"
        );
        return Err(Failure::new("refused", message).into());
    }
    Ok(AdoptedDefaults::new(defaults, file, url, old))
}

/// Stores defaults and the trust that they give. Returns the identities that lost a role.
fn adopt(
    home: &mut Home,
    adopted: &mut AdoptedDefaults,
    out: &Output,
) -> anyhow::Result<BTreeSet<PublicKey>> {
    let trust = adopted.apply(&home.trust);
    let withdrawn = missing(&home.trust, &trust);
    // The grants are stored first, so that a crash leaves no trust that a later update could not withdraw.
    home.save_defaults(adopted)?;
    save_trust(home, trust, out)?;
    adopted.settle(&home.trust);
    home.save_defaults(adopted)?;
    Ok(withdrawn)
}

/// The aggregators and endorsers of one policy that another lacks.
fn missing(policy: &TrustPolicy, other: &TrustPolicy) -> BTreeSet<PublicKey> {
    &(&policy.aggregators - &other.aggregators) | &(&policy.endorsers - &other.endorsers)
}

/// `network forget`
fn forget(global: &Global, out: &Output) -> anyhow::Result<()> {
    let mut home = Home::open(&data_dir(global)?)?;
    let adopted = required(&home)?;
    let trust = adopted.withdraw(&home.trust, &BTreeSet::new());
    let withdrawn = missing(&home.trust, &trust);
    save_trust(&mut home, trust, out)?;
    home.forget_defaults()?;
    out.result(&json!({ "withdrawn": withdrawn }), || {
        let network = &adopted.defaults.network;
        format!("Removed the defaults of '{network}'.{}", withdrawal(&withdrawn))
    })
}

fn required(home: &Home) -> anyhow::Result<AdoptedDefaults> {
    let message =
        "this data directory has no network defaults; adopt a public network's with `fieldmark join URL`";
    Ok(home.defaults()?.ok_or_else(|| Failure::not_found(message))?)
}

/// `network aggregators`
fn aggregators(global: &Global, out: &Output) -> anyhow::Result<()> {
    let known = Client::connect(global)?.get::<Aggregators>("aggregators")?;
    let row = |row: &AggregatorRow| {
        let mut cells = vec![
            text::plain(row.name.as_deref().unwrap_or_default()),
            row.identity.fingerprint(),
            text::yes(row.trusted).to_owned(),
        ];
        cells.extend(
            [row.completed, row.aborted, row.too_few_reports, row.withheld].map(|count| count.to_string()),
        );
        cells
    };
    let header = [
        "AGGREGATOR",
        "FINGERPRINT",
        "TRUSTED",
        "COMPLETED",
        "ABORTED",
        "TOO FEW REPORTS",
        "WITHHELD",
    ];
    out.result(&known, || match known.aggregators.as_slice() {
        [] => "this node knows no aggregators; join a public network with `fieldmark join URL`, or create one with \
               `fieldmark init --role aggregator`"
            .to_owned(),
        rows => text::table(&header, &Vec::from_iter(rows.iter().map(row))),
    })
}

fn name(party: &Named) -> String {
    match party.name.trim() {
        "" => party.identity.short(),
        name => text::plain(name),
    }
}

fn names(parties: &[Named]) -> String {
    Vec::from_iter(parties.iter().map(name)).join(", ")
}

/// A paragraph on withdrawn trust; empty if there is none.
fn withdrawal(identities: &BTreeSet<PublicKey>) -> String {
    if identities.is_empty() {
        return String::new();
    }
    let fingerprints = Vec::from_iter(identities.iter().map(PublicKey::fingerprint)).join(", ");
    format!("\n\nTrust that only the previous defaults gave is withdrawn from: {fingerprints}.")
}
