//! `join URL`: shows a public network's defaults, and adopts them once the user agrees.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use fieldmark_node::home::{AdoptedDefaults, Endpoint, Home, HomeError, InitOptions, is_occupied};
use fieldmark_node::http::api::invites::is_dialable;
use fieldmark_node_core::replication::admission::Domain;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::defaults::NetworkDefaults;

use super::fetch::Source;
use super::overview::Overview;
use super::{adopt, missing, successor, withdrawal};
use crate::args::Global;
use crate::args::network::JoinNetwork;
use crate::client::data_dir;
use crate::commands::approvers::appoint;
use crate::commands::invite::{connected, needed_data_option, quoted, running};
use crate::commands::{admission, reach};
use crate::failure::Failure;
use crate::output::{Output, add_field, causes};
use crate::text;

/// The log of a node that `--start` started, in its data directory.
const LOG: &str = "node.log";
/// Where that node listens in a network on one machine. Such a node uses neither mDNS nor UPnP.
const LOOPBACK: &str = "/ip4/127.0.0.1/udp/0/quic-v1";
/// Longest wait for that node to start.
const START_MAX: Duration = Duration::from_secs(60);
/// Time between two checks of it.
const POLL: Duration = Duration::from_millis(50);

const MEANING: &str = "\
Adopting these defaults trusts the aggregators and the endorsers:
  - The founder chose the aggregators. A verified domain shows who runs one, but one party can own several domains.
  - A report of yours stays private as long as one aggregator is honest, because your node reports only to committees that
    include all of them. Nothing is reported until you join a series.
  - Search counts the results of these aggregators, and any one of them could falsify a result.
  - The endorsers decide which companies count, and could admit fake ones.
Anyone can choose a name, so compare the founder's fingerprint with one from another source.";

/// The URL, if the argument of `join` is one.
pub(in crate::commands) fn url(args: &JoinNetwork) -> Option<&str> {
    match args.line.as_slice() {
        [word] if word.starts_with("https://") || word.starts_with("http://") => Some(word),
        _ => None,
    }
}

/// `join URL`
pub(in crate::commands) fn join(
    global: &Global,
    args: &JoinNetwork,
    url: &str,
    out: &Output,
) -> anyhow::Result<()> {
    let source = Source::parse(url)?;
    let file = out.during("downloading the network's defaults", || source.fetch())?;
    join_with(global, args, (source.url, file), &[], out)
}

/// Joins with a file of defaults from a URL or an invite, and also through the `further` addresses.
pub(in crate::commands) fn join_with(
    global: &Global,
    args: &JoinNetwork,
    (origin, file): (String, Vec<u8>),
    further: &[String],
    out: &Output,
) -> anyhow::Result<()> {
    let dir = data_dir(global)?;
    let defaults = NetworkDefaults::read(&file)
        .map_err(|error| Failure::new("invalid", format!("{origin}: {}", causes(&error.into()))))?;
    let mut addresses = dialable(&defaults)?;
    addresses.extend(
        further
            .iter()
            .filter(|address| !defaults.addresses.contains(address))
            .cloned(),
    );
    check_domain(&dir, &defaults, args)?;
    let existing = existing(&dir, &defaults, args)?;
    let mut adopted = match &existing {
        Some(home) => successor(home, defaults, file, Some(origin))?,
        None => AdoptedDefaults::new(defaults, file, Some(origin), None),
    };
    let overview = Overview::fetch(&adopted, existing.as_ref(), out)?;
    let was_shown = confirm(&adopted, &overview, existing.as_ref(), args, out)?;
    let is_new = existing.is_none();
    let options = InitOptions {
        name: args.name.clone(),
        network: Some(adopted.defaults.network.clone()),
        ..InitOptions::default()
    };
    let mut home = existing.map_or_else(|| Home::create(&dir, options), Ok)?;
    home.join_through(&addresses)?;
    let withdrawn = adopt(&mut home, &mut adopted, out)?;
    let joined = Joined {
        node: connect(global, args, &addresses, out)?,
        home,
        adopted,
        overview,
        withdrawn,
        is_new,
        was_shown,
    };
    finish(global, args, &joined, out)
}

/// What a join has changed.
struct Joined {
    home: Home,
    adopted: AdoptedDefaults,
    overview: Overview,
    withdrawn: BTreeSet<PublicKey>,
    node: Node,
    /// Whether the data directory was created.
    is_new: bool,
    /// Whether the question has shown the defaults.
    was_shown: bool,
}

/// Applies `--domain` and `--approver`, and prints the result.
fn finish(global: &Global, args: &JoinNetwork, joined: &Joined, out: &Output) -> anyhow::Result<()> {
    let Joined {
        home,
        adopted,
        withdrawn,
        node,
        ..
    } = joined;
    let admission = args
        .domain
        .as_deref()
        .map(|domain| admission::request(global, domain, out));
    let (admission, admission_text) = admission
        .transpose()
        .context("joined the network, but the request for admission failed")?
        .unzip();
    let approver = args
        .approver
        .as_deref()
        .map(|name| appoint(home, name, out))
        .transpose()?;
    let next = next(
        global,
        node,
        admission.is_some(),
        !adopted.defaults.endorsers.is_empty(),
    );

    let mut value = joined.overview.to_json();
    add_field(&mut value, "data", std::path::absolute(home.path())?);
    add_field(&mut value, "made", joined.is_new);
    add_field(&mut value, "admission", admission);
    add_field(&mut value, "connected", node.is_connected);
    add_field(&mut value, "pid", node.pid);
    add_field(&mut value, "withdrawn", withdrawn);
    add_field(&mut value, "next", &next);
    add_field(&mut value, "approver", &approver);
    out.result(&value, || {
        let shown = text::optional(
            (!joined.was_shown).then(|| format!("{}\n\n{MEANING}\n\n", joined.overview.describe())),
        );
        let created = if joined.is_new { " (created)" } else { "" };
        let fields = text::fields(&[
            ("data directory", format!("{}{created}", home.path().display())),
            ("node", node.state.clone()),
        ]);
        format!(
            "{shown}Joined the network '{}'.\n{fields}{}{}\n\nNext:\n  {}{}",
            adopted.defaults.network,
            withdrawal(withdrawn),
            text::optional(admission_text.map(|status| format!("\n\n{status}"))),
            next.join("\n  "),
            text::optional(approver.as_ref().map(|one| format!("\n\n{}", one.text())))
        )
    })
}

fn dialable(defaults: &NetworkDefaults) -> Result<Vec<String>, Failure> {
    let mut addresses = defaults.addresses.clone();
    addresses.retain(|address| is_dialable(address));
    if addresses.is_empty() {
        return Err(Failure::new(
            "refused",
            "this version supports none of the network's address types; update fieldmark",
        ));
    }
    Ok(addresses)
}

/// Refuses a `--domain` that cannot work, before anything is changed.
fn check_domain(dir: &Path, defaults: &NetworkDefaults, args: &JoinNetwork) -> Result<(), Failure> {
    let problem = match args.domain.as_deref().map(Domain::parse) {
        Some(Err(error)) => error.to_string(),
        Some(_) if defaults.endorsers.is_empty() => {
            "this network has no endorsers, so no admission is needed; remove the option".to_owned()
        }
        Some(_) if !args.start && !is_occupied(dir) => {
            "the request needs a running node; add --start".to_owned()
        }
        _ => return Ok(()),
    };
    Err(Failure::usage(format!("--domain: {problem}")))
}

/// The data directory, if there is one. It must belong to the same public network.
fn existing(dir: &Path, defaults: &NetworkDefaults, args: &JoinNetwork) -> anyhow::Result<Option<Home>> {
    let home = match Home::open(dir) {
        Err(HomeError::Missing { .. }) => return Ok(None),
        found => found?,
    };
    let (config, network) = (&home.config, &defaults.network);
    let problem = if config.is_private() || config.network != *network {
        let kind = if config.is_private() { "private " } else { "" };
        format!(
            "belongs to the {kind}network '{}', but the URL is for the public network '{network}'; use a separate directory: \
             `fieldmark join URL --home {}`",
            config.network,
            quoted(&format!("{}-{network}", dir.display()))
        )
    } else if args.name.as_ref().is_some_and(|name| *name != config.name) {
        format!(
            "already has the name '{}'; remove --name, or change `name` in its config.toml",
            config.name
        )
    } else {
        return Ok(Some(home));
    };
    Err(Failure::new(
        "refused",
        format!("{}: this data directory {problem}", dir.display()),
    )
    .into())
}

/// Asks before a first adoption, and before any change of the defaults or of trust. Returns whether the question showed the defaults.
fn confirm(
    adopted: &AdoptedDefaults,
    overview: &Overview,
    home: Option<&Home>,
    args: &JoinNetwork,
    out: &Output,
) -> anyhow::Result<bool> {
    let before = home.map(|home| home.trust.clone()).unwrap_or_default();
    let after = adopted.clone().apply(&before);
    let earlier = home.map(Home::defaults).transpose()?.flatten();
    let is_repeated = earlier.is_some_and(|earlier| earlier.defaults == adopted.defaults);
    if args.yes || args.trust || is_repeated && after == before {
        return Ok(false);
    }
    let shown = format!(
        "{}{}\n\n{MEANING}",
        overview.describe(),
        withdrawal(&missing(&before, &after))
    );
    match out.confirm(&format!("{shown}\n\nAdopt these defaults?"))? {
        Some(true) => Ok(true),
        Some(false) => {
            Err(Failure::new("refused", "the defaults were not adopted; nothing was changed").into())
        }
        None => Err(Failure::usage(format!(
            "the defaults need your confirmation; to adopt them without a terminal, pass --yes\n\n{shown}"
        ))
        .into()),
    }
}

/// The node after a join.
struct Node {
    is_running: bool,
    is_connected: bool,
    /// Present if this command started it.
    pid: Option<u32>,
    state: String,
}

fn connect(global: &Global, args: &JoinNetwork, addresses: &[String], out: &Output) -> anyhow::Result<Node> {
    let pid = start(global, args, addresses, out)?;
    let client = running(global, addresses)?;
    let status = client
        .as_ref()
        .and_then(|client| connected(client, addresses, out));
    let is_connected = status.as_ref().is_some_and(|status| !status.peers.is_empty());
    let state = match status.as_ref().and_then(reach::unanswered) {
        Some(advice) => advice.describe(),
        None if is_connected => "connected".to_owned(),
        None if client.is_some() => "connecting".to_owned(),
        None => "not running; it will connect when started".to_owned(),
    };
    Ok(Node {
        is_running: client.is_some(),
        is_connected,
        pid,
        state,
    })
}

/// With `--start`, starts a node that outlives this command, unless one runs. Returns its process id once its API listens.
///
/// If the network's `addresses` are all on loopback, so is the node, unless its configuration states where it listens.
pub(in crate::commands) fn start(
    global: &Global,
    args: &JoinNetwork,
    addresses: &[String],
    out: &Output,
) -> anyhow::Result<Option<u32>> {
    let dir = std::path::absolute(data_dir(global)?)?;
    if !args.start || is_occupied(&dir) {
        return Ok(None);
    }
    let path = dir.join(LOG);
    let log = OpenOptions::new().create(true).append(true).open(&path);
    let log = log.with_context(|| format!("cannot open {}", path.display()))?;
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["node", "run", "--home"]).arg(&dir).process_group(0);
    if reach::are_loopback(addresses) && Home::config_of(&dir)?.has_default_listen() {
        command.args(["--listen", LOOPBACK]);
        out.note("The network is on this machine, so the node listens only on loopback.");
    }
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    let mut node = command.spawn().context("cannot start the node")?;
    let (pid, began) = (node.id(), Instant::now());
    while Endpoint::find(&dir).is_err() && began.elapsed() < START_MAX {
        if let Some(status) = node.try_wait()? {
            anyhow::bail!(
                "joined the network, but the node ended with {status}; see {}",
                path.display()
            );
        }
        std::thread::sleep(POLL);
    }
    out.note(&format!(
        "The node runs in the background until the machine restarts, and logs to {}. Its process id is {pid}.",
        path.display()
    ));
    Ok(Some(pid))
}

/// Commands that come next.
fn next(global: &Global, node: &Node, is_company: bool, has_endorsers: bool) -> Vec<String> {
    let data = needed_data_option(global);
    let commands = [
        (!node.is_running).then(|| format!("fieldmark node run{data}")),
        Some(format!("fieldmark search{data}")),
        is_company.then(|| format!("fieldmark feedback join SERIES{data}")),
        (!is_company).then(|| format!("fieldmark publish MODEL{data}")),
        (!is_company && has_endorsers).then(|| format!("fieldmark admission request DOMAIN{data}")),
    ];
    commands.into_iter().flatten().collect()
}
