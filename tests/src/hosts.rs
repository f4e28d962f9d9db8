//! Several hosts on one machine: network namespaces with addresses and a loopback of their own, joined by a router.
//!
//! Root makes them as they are, an ordinary user in a user namespace. The machine's own interfaces, routes and rules are
//! not touched, and there is no way out: the router knows no other networks. A namespace lasts as long as the process
//! that holds it, which ends with the test however that ends, so nothing remains to be removed.
//!
//! Each host is in a subnet of its own, as on the internet, or all are on one LAN, where what is sent to everybody, such
//! as multicast DNS, reaches them. Or they are in homes, behind routers that translate addresses, or behind a proxy.
//!
//! Needs `ip` and `tc` (iproute2), `unshare` and `nsenter` (util-linux), and a kernel that lets this user make
//! namespaces.

use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use anyhow::{Context as _, Result, bail, ensure};
use tempfile::TempDir;

use crate::{Participant, Programs};

mod home;
mod line;
mod namespace;
mod place;
mod proxied;
mod running;

pub use home::Home;
pub use line::Line;
use namespace::Namespace;
use place::{Place, Subnet};
pub use proxied::{Pilot, Policy, Proxies};
pub use running::Running;

/// Most hosts of one network.
const HOSTS_MAX: usize = 128;
/// Addresses are good at once, instead of after a second in which the kernel looks for others that have them.
const AT_ONCE: &str = "echo 0 > /proc/sys/net/ipv6/conf/default/accept_dad\n";
const ROUTER: &str = "\
    ip link set lo up\n\
    echo 1 > /proc/sys/net/ipv4/ip_forward\n\
    echo 1 > /proc/sys/net/ipv6/conf/all/forwarding\n";
/// Takes rules for the packets of the namespace that it runs in.
const FIREWALL: &str = "fieldmark-firewall";

/// Hosts that reach one another through a router. They are gone when this is dropped, and so is what runs in them.
#[derive(Debug)]
pub struct Hosts {
    // Dropped in this order.
    hosts: Vec<Host>,
    routers: Vec<Namespace>,
    /// Ends when its input is closed.
    line: Option<Child>,
    folder: TempDir,
}

impl Hosts {
    /// Makes `count` hosts for these programs, far from each other.
    ///
    /// # Errors
    /// When this machine does not allow it; the message says what is missing.
    pub fn new(programs: &Programs, count: usize) -> Result<Self> {
        Self::make(programs, count, Subnet::Own)
    }

    /// Makes `count` hosts on one LAN.
    ///
    /// # Errors
    /// As [`Hosts::new`].
    pub fn on_a_lan(programs: &Programs, count: usize) -> Result<Self> {
        Self::make(programs, count, Subnet::Lan)
    }

    /// Makes two hosts with a long line between them.
    ///
    /// # Errors
    /// As [`Hosts::new`], and when the kernel has no `tap` interfaces.
    pub fn on_a_line(programs: &Programs, line: Line) -> Result<Self> {
        let mut made = Self::new(programs, 2)?;
        if let ([router, ..], [host, ..]) = (made.routers.as_slice(), made.hosts.as_slice()) {
            made.line = Some(line.lay(router, programs, host)?);
        }
        Ok(made)
    }

    /// Makes one host that everybody can dial, and after it those of the homes, one home after the other.
    ///
    /// # Errors
    /// As [`Hosts::new`], and when the kernel has no nftables.
    pub fn at_home(programs: &Programs, homes: &[Home]) -> Result<Self> {
        let mut made = Self::make(programs, 1, Subnet::World)?;
        for (home, number) in homes.iter().zip(2..) {
            let [world, ..] = made.routers.as_slice() else {
                bail!("no router was made");
            };
            let router = home.router(world, programs, number)?;
            made.add(programs, &router, home.hosts, Subnet::Home(number))?;
            made.routers.push(router);
        }
        Ok(made)
    }

    /// Makes `count` hosts that everybody can dial.
    ///
    /// # Errors
    /// As [`Hosts::new`].
    pub fn on_the_internet(programs: &Programs, count: usize) -> Result<Self> {
        Self::make(programs, count, Subnet::World)
    }

    /// Moves a host behind the router of a new home, while its programs keep running.
    ///
    /// # Errors
    /// When there is no such host, or the kernel has no nftables.
    pub fn take_home(&mut self, programs: &Programs, host: usize) -> Result<()> {
        let number = self.hosts.len() + self.routers.len();
        let world = self.routers.first().context("no router was made")?;
        let host = self.hosts.get_mut(host).context("no such host was made")?;
        let (router, subnet) = (Home::of(1).router(world, programs, number)?, Subnet::Home(number));
        router.run(&subnet.lan().unwrap_or_default())?;
        host.namespace.run("ip link delete eth0\n")?;
        host.place = Place { number: 1, subnet };
        join(&router, &host.namespace, host.place, "eth0")?;
        self.routers.push(router);
        Ok(())
    }

    fn make(programs: &Programs, count: usize, subnet: Subnet) -> Result<Self> {
        let router = Namespace::outer()?;
        router.run(&[AT_ONCE, ROUTER].concat())?;
        let mut made = Self {
            hosts: Vec::new(),
            routers: Vec::new(),
            line: None,
            folder: tempfile::tempdir().context("cannot make a folder")?,
        };
        made.add(programs, &router, count, subnet)?;
        made.routers.push(router);
        Ok(made)
    }

    /// Makes `count` hosts in a subnet that this router leads to.
    fn add(&mut self, programs: &Programs, router: &Namespace, count: usize, subnet: Subnet) -> Result<()> {
        let before = self.hosts.len();
        ensure!(
            before + count <= HOSTS_MAX,
            "{count} hosts more are too many: {HOSTS_MAX} at most"
        );
        if let Some(lan) = subnet.lan() {
            router.run(&lan)?;
        }
        for number in 1..=count {
            let folder = self.folder.path().join(format!("host{}", before + number));
            self.hosts
                .push(Host::new(router, programs, folder, Place { number, subnet })?);
        }
        Ok(())
    }

    /// All of them.
    #[must_use]
    pub fn all(&self) -> &[Host] {
        &self.hosts
    }

    /// The first ones, each by a name of its own: `let [office, home] = hosts.first()?`.
    ///
    /// # Errors
    /// When fewer were made.
    pub fn first<const N: usize>(&self) -> Result<&[Host; N]> {
        let made = self.hosts.len();
        self.hosts
            .first_chunk()
            .with_context(|| format!("{made} hosts were made, not {N}"))
    }
}

/// Skips the test where hosts cannot be made.
#[must_use]
pub fn or_skip(hosts: Result<Hosts>) -> Option<Hosts> {
    let skipped = |error| crate::skip(&format!("cannot create network namespaces: {error:#}"));
    hosts.map_err(skipped).ok()
}

/// Joins a namespace to a router by an interface called `name`. The router takes the first address of the subnet there,
/// unless it is shared: then it has it already.
fn join(router: &Namespace, namespace: &Namespace, place: Place, name: &str) -> Result<()> {
    let (pid, port) = (namespace.pid(), format!("host{}", place.number));
    let joined = if place.subnet.lan().is_some() {
        format!("ip link set {port} master lan\n")
    } else {
        place.router(&port)
    };
    router.run(&format!(
        "ip link add name {port} type veth peer name {name} netns {pid}\n{joined}ip link set {port} up\n"
    ))?;
    namespace.run(&format!(
        "{AT_ONCE}ip link set lo up\nip link set {name} up\n{}",
        place.host(false, name)
    ))
}

/// Bytes that went over a host's network interface, headers included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Traffic {
    pub received: u64,
    pub sent: u64,
}

/// One host: an interface `eth0` with an IPv4 and an IPv6 address, a loopback, and a folder for whoever lives there.
#[derive(Debug)]
pub struct Host {
    place: Place,
    namespace: Namespace,
    folder: PathBuf,
    programs: Programs,
}

impl Host {
    fn new(router: &Namespace, programs: &Programs, folder: PathBuf, place: Place) -> Result<Self> {
        let namespace = router.inner()?;
        join(router, &namespace, place, "eth0")?;
        Ok(Self {
            place,
            programs: namespace.programs(programs, &folder.join("programs"))?,
            namespace,
            folder,
        })
    }

    /// The workspace's programs, which run in this host when they are started.
    #[must_use]
    pub fn programs(&self) -> &Programs {
        &self.programs
    }

    /// A folder of this host alone.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Someone who lives in this host: made by `fieldmark init`, and everything they do happens here.
    ///
    /// # Errors
    /// When `fieldmark init` fails.
    pub fn init(&self, name: &str, roles: &[&str]) -> Result<Participant> {
        Participant::init(&self.programs, &self.folder, name, roles)
    }

    /// Gives this host other addresses in place of those it has, as a laptop gets that moves to another network.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn move_on(&self) -> Result<()> {
        self.namespace.run(&format!(
            "ip address flush dev eth0 scope global\nip link set eth0 down\nip link set eth0 up\n{}",
            self.place.host(true, "eth0")
        ))
    }

    /// Cuts this host off from all others, or connects it again. Its packets are lost without an error.
    ///
    /// # Errors
    /// When the kernel has no token bucket filter.
    pub fn partition(&self, is_cut_off: bool) -> Result<()> {
        self.namespace.run(match is_cut_off {
            // No packet fits into the bucket.
            true => "tc qdisc replace dev eth0 root tbf rate 8kbit burst 16 limit 16\n",
            false => "tc qdisc delete dev eth0 root\n",
        })
    }

    /// A command that runs a program of this machine in this host's network.
    #[must_use]
    pub fn command(&self, program: &str) -> Command {
        let mut command = self.namespace.enter();
        command.arg(program);
        command
    }

    /// Takes the IPv4 address away; loopback keeps its own.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn without_ipv4(&self) -> Result<()> {
        self.namespace.run("ip -4 address flush dev eth0\n")
    }

    /// Gives this host names for others in place of those that the machine knows: lines as in `/etc/hosts`. Programs that run
    /// see the change if they were started after the first call.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn know(&self, names: &str) -> Result<()> {
        let path = self.programs.path(namespace::NAMES);
        std::fs::write(&path, names).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Lets in only what answers packets of this host, as the router of a home does.
    ///
    /// # Errors
    /// When the kernel has no nftables.
    pub fn let_nobody_in(&self) -> Result<()> {
        let firewall = self.programs.path(FIREWALL);
        self.namespace.run(&format!("'{}' closed\n", firewall.display()))
    }

    /// Sends no more than this many megabits a second.
    ///
    /// # Errors
    /// When the kernel has no token bucket filter.
    pub fn send_at_most(&self, megabits: u32) -> Result<()> {
        self.namespace.run(&format!(
            "tc qdisc replace dev eth0 root tbf rate {megabits}mbit burst 128kb latency 100ms\n"
        ))
    }

    /// The TCP and UDP sockets that `ss` lists with these arguments, each as protocol and local address: `tcp 127.0.0.1:4680`.
    ///
    /// # Errors
    /// When `ss` fails.
    pub fn sockets(&self, filter: &str) -> Result<Vec<String>> {
        let output = self.command("ss").arg("-Hntu").args(filter.split(' ')).output()?;
        ensure!(output.status.success(), "`ss` failed: {output:?}");
        let socket = |line: &str| {
            let mut columns = line.split_whitespace();
            Some(format!("{} {}", columns.next()?, columns.nth(3)?))
        };
        Ok(String::from_utf8(output.stdout)?
            .lines()
            .filter_map(socket)
            .collect())
    }

    /// What went over its interface so far.
    ///
    /// # Errors
    /// When the system does not say.
    pub fn traffic(&self) -> Result<Traffic> {
        let path = format!("/proc/{}/net/dev", self.namespace.pid());
        let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
        let Some(line) = text.lines().find_map(|line| line.trim().strip_prefix("eth0:")) else {
            bail!("no eth0 in {path}");
        };
        let count = |at: usize| -> Result<u64> {
            let word = line.split_whitespace().nth(at);
            Ok(word
                .with_context(|| format!("{path} is not as expected"))?
                .parse()?)
        };
        Ok(Traffic {
            received: count(0)?,
            sent: count(8)?,
        })
    }
}
