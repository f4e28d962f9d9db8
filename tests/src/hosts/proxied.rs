//! A pilot through company firewalls: a public node behind nginx, and companies whose only way out is Squid.
//!
//! Both servers are Debian's. They run unprivileged, with their own files and shared memory, so several pilots can run at once.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::{getgid, getuid};
use serde_json::Value;
use tempfile::TempDir;

use super::{Host, Hosts, Place, Running, Subnet};
use crate::{Participant, Programs, two_class_package, until};

const NGINX: &str = "/usr/sbin/nginx";
const SQUID: &str = "/usr/sbin/squid";
/// Only the package `squid-openssl` has it.
const CERTIFICATE_GENERATOR: &str = "/usr/lib/squid/security_file_certgen";
const USER: &str = "staff";
const PASSWORD: &str = "Tr0ub4dor p@ss:/#%&";
const PASSWORD_IN_URL: &str = "Tr0ub4dor%20p%40ss%3A%2F%23%25%26";
/// Longest wait for anything, on a busy machine.
const WAIT_MAX: Duration = Duration::from_secs(180);

impl Hosts {
    /// Makes the hosts of a [`Pilot`]: the public node's, the proxy's, and then those of the companies. A company has a link to the
    /// proxy, and no other route and no name server.
    ///
    /// # Errors
    /// As [`Hosts::new`], and when nginx or Squid is not installed.
    pub fn behind_a_proxy(programs: &Programs, companies: usize) -> Result<Self> {
        for program in [NGINX, SQUID, CERTIFICATE_GENERATOR] {
            ensure!(
                Path::new(program).exists(),
                "{program} is missing; install nginx and squid-openssl"
            );
        }
        let mut made = Self::on_the_internet(programs, 2)?;
        for number in 1..=companies {
            let [_, proxy] = made.first()?;
            let folder = made.folder.path().join(format!("company{number}"));
            let place = Place {
                number,
                subnet: Subnet::Own,
            };
            let host = Host::new(&proxy.namespace, programs, folder, place)?;
            host.namespace
                .run("ip route delete default\nip -6 route delete default\n")?;
            made.hosts.push(host);
        }
        Ok(made)
    }
}

/// How strict the companies are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// The proxy tunnels with CONNECT, the network is public, and the companies have no settings.
    Tunnel,
    /// The proxy needs a password and inspects TLS. The network is private and under a path, and the companies set `outbound_only`.
    Inspect,
}

impl Policy {
    /// Where nginx forwards to the node.
    fn path(self) -> &'static str {
        match self {
            Self::Tunnel => "/",
            Self::Inspect => "/fieldmark",
        }
    }
}

/// nginx in front of port 4680 of the first host, and Squid. They end when this is dropped, or with the thread that started them.
#[derive(Debug)]
pub struct Proxies<'h> {
    policy: Policy,
    proxy: &'h Host,
    // Dropped in this order.
    _nginx: Daemon,
    squid: Option<Daemon>,
    folder: TempDir,
}

impl<'h> Proxies<'h> {
    /// Starts them on the hosts of [`Hosts::behind_a_proxy`].
    ///
    /// # Errors
    /// When one does not start.
    pub fn start(hosts: &'h Hosts, policy: Policy) -> Result<Self> {
        let [ingress, proxy] = hosts.first()?;
        let access = match policy {
            Policy::Tunnel => "http_port 3128\nhttp_access allow all\n",
            Policy::Inspect => include_str!("proxied/inspection.conf"),
        };
        let folder = configure(policy.path(), access)?;
        let nginx = format!("{NGINX} -p \"$PWD\" -c nginx.conf");
        let mut proxies = Self {
            policy,
            proxy,
            _nginx: Daemon::start(ingress, folder.path(), &nginx, 443)?,
            squid: None,
            folder,
        };
        proxies.start_proxy()?;
        Ok(proxies)
    }

    /// Kills Squid, which cuts every connection of the companies.
    pub fn kill_proxy(&mut self) {
        self.squid = None;
    }

    /// Starts Squid after it was killed.
    ///
    /// # Errors
    /// When it does not start.
    pub fn start_proxy(&mut self) -> Result<()> {
        let line = format!("{SQUID} -N -f \"$PWD/squid.conf\"");
        self.squid = Some(Daemon::start(self.proxy, self.folder.path(), &line, 3128)?);
        Ok(())
    }

    /// A file of the servers: `squid-access.log`, `public-ca.pem`, or one that nginx serves from `files/`.
    #[must_use]
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// A company's `HTTPS_PROXY`.
    #[must_use]
    pub fn proxy_url(&self, company: &Host) -> String {
        let address = format!("{}:3128", company.place.router_ipv4());
        match self.policy {
            Policy::Tunnel => format!("http://{address}"),
            Policy::Inspect => format!("http://{USER}:{PASSWORD_IN_URL}@{address}"),
        }
    }

    /// The programs of a company's host, with the environment that its administrators set.
    #[must_use]
    pub fn programs(&self, company: &Host) -> Programs {
        let authority = self.path(match self.policy {
            Policy::Tunnel => "public-ca.pem",
            Policy::Inspect => "company-ca.pem",
        });
        let programs = company.programs().clone();
        programs
            .with_env("HTTPS_PROXY", self.proxy_url(company))
            .with_env("SSL_CERT_FILE", authority)
    }
}

/// The running servers and the public node. They end when this is dropped, or with the thread that started them.
#[derive(Debug)]
pub struct Pilot<'h> {
    /// The owner of the public node, which is an aggregator and a provider.
    pub lab: Participant,
    // Dropped in this order.
    _node: Running,
    /// nginx and Squid.
    pub proxies: Proxies<'h>,
}

impl<'h> Pilot<'h> {
    /// The name of the public node, which only the proxy resolves.
    pub const SITE: &'static str = "pilot.example.org";
    /// Both servers close a connection that is silent for this long.
    pub const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
    /// How the password starts, and its `Proxy-Authorization` header.
    pub const SECRETS: [&'static str; 2] = ["Tr0ub4dor", "c3RhZmY6VHIwdWI0ZG9y"];

    /// Starts it on the hosts of [`Hosts::behind_a_proxy`].
    ///
    /// # Errors
    /// When a server or the node does not start.
    pub fn start(hosts: &'h Hosts, policy: Policy) -> Result<Self> {
        let ([ingress], proxies) = (hosts.first()?, Proxies::start(hosts, policy)?);
        let private: &[&str] = match policy {
            Policy::Tunnel => &[],
            Policy::Inspect => &["--private"],
        };
        let options = [
            &["--network", "pilot", "--role", "aggregator", "--role", "provider"],
            private,
        ]
        .concat();
        let lab = Participant::init_with(ingress.programs(), ingress.folder(), "lab", &options)?;
        fs::write(lab.data.join("network.toml"), "trusted_proxies = ['127.0.0.1']\n")?;
        let url = format!("https://{}{}", Self::SITE, policy.path());
        Ok(Self {
            _node: Running::start_with(&lab, &["--web", "127.0.0.1:4680", "--announce", &url])?,
            lab,
            proxies,
        })
    }

    /// Creates a company's data directory, and joins with a new invite. Its node is not started.
    ///
    /// # Errors
    /// When a command fails.
    pub fn invite(&self, host: &Host, name: &str, role: &str) -> Result<Participant> {
        let options = ["--network", "pilot", "--role", role, "--role", "provider"];
        let company = Participant::init_with(&self.proxies.programs(host), host.folder(), name, &options)?;
        let invite = self.lab.ask(&["invite"])?;
        let invite = invite.get("invite").and_then(Value::as_str);
        company.ask(&["join", invite.context("no invite was printed")?])?;
        if self.proxies.policy == Policy::Inspect {
            let settings = format!("outbound_only = ['{}']\n", Self::SITE);
            fs::write(company.data.join("network.toml"), settings)?;
        }
        Ok(company)
    }

    /// Invites a company, starts its node, and waits for its first peer.
    ///
    /// # Errors
    /// When it does not connect.
    pub fn company(&self, host: &Host, name: &str, role: &str) -> Result<(Participant, Running)> {
        let company = self.invite(host, name, role)?;
        let node = Running::start(&company)?;
        until(&format!("{name}'s first peer"), WAIT_MAX, || {
            Ok(company.ask(&["status"])?.pointer("/peers/0").map(drop))
        })
        .with_context(|| node.last_words())?;
        Ok((company, node))
    }

    /// Publishes a model with `bytes` of random weights, and waits until the customer may pull it. `access` is `public` or `request`,
    /// and is also the model's name. Returns the file of the weights, which nginx serves as `/ACCESS/weights.bin`.
    ///
    /// # Errors
    /// When a command fails.
    pub fn offer(
        &self,
        vendor: &Participant,
        customer: &Participant,
        access: &str,
        bytes: u64,
    ) -> Result<PathBuf> {
        let package = two_class_package(&self.proxies.path("files"), access)?;
        let weights = package.join("weights.bin");
        let random = blake3::Hasher::new().update(access.as_bytes()).finalize_xof();
        io::copy(&mut random.take(bytes), &mut File::create(&weights)?)?;
        let publish = ["publish", &package.to_string_lossy(), "--access", access];
        vendor.run_within(&publish, WAIT_MAX)?.success()?;
        customer.ask_until_found(&["show", access], WAIT_MAX, || Ok(()))?;
        if access == "request" {
            vendor.ask(&["access", "grant", access, &customer.identity])?;
            let request = ["access", "request", access, "--accept-license", "--wait", "120"];
            customer.run_within(&request, WAIT_MAX)?.success()?;
        }
        Ok(weights)
    }
}

/// Writes the directory of the servers. `path` is where nginx forwards to the node, and `access` ends Squid's configuration.
fn configure(path: &str, access: &str) -> Result<TempDir> {
    let folder = tempfile::tempdir()?;
    let squid = [include_str!("proxied/squid.conf"), access].concat();
    for (name, template) in [
        ("nginx.conf", include_str!("proxied/nginx.conf")),
        ("squid.conf", &squid),
    ] {
        let text = template
            .replace("@DIR@", &folder.path().to_string_lossy())
            .replace("@IDLE@", &Pilot::IDLE_TIMEOUT.as_secs().to_string())
            .replace("@PATH@", path);
        fs::write(folder.path().join(name), text)?;
    }
    let script = include_str!("proxied/credentials.sh");
    let output = Command::new("sh")
        .args(["-ec", script, "sh", Pilot::SITE, USER, PASSWORD])
        .current_dir(&folder)
        .output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cannot create certificates: {errors}");
    Ok(folder)
}

/// nginx or Squid, as one process. Squid's helpers end with it.
#[derive(Debug)]
struct Daemon(Child);

impl Daemon {
    /// Runs a command line in `folder`, and waits until it listens on `port`.
    fn start(host: &Host, folder: &Path, line: &str, port: u16) -> Result<Self> {
        // Started as root, Squid would change its user, which clears the parent-death signal.
        let unprivileged = match getuid().is_root() {
            true => "chown -R 65534 .; exec setpriv --reuid 65534 --regid 65534 --clear-groups".to_owned(),
            false => format!(
                "exec unshare --user --map-user={} --map-group={} setpriv",
                getuid(),
                getgid()
            ),
        };
        let script = format!(
            "mount -t tmpfs shm /dev/shm\necho 0 > /proc/sys/net/ipv4/ip_unprivileged_port_start\n\
             {unprivileged} --pdeathsig KILL {line}"
        );
        let log = folder.join(format!("port-{port}.log"));
        let mut command = host.command("unshare");
        command
            .args(["--mount", "sh", "-ec", &script])
            .current_dir(folder)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&log)?);
        let mut daemon = Self(command.spawn()?);
        until(&format!("`{line}` to listen"), WAIT_MAX, || {
            ensure!(
                daemon.0.try_wait()?.is_none(),
                "`{line}` ended: {}",
                fs::read_to_string(&log)?
            );
            Ok(host.sockets(&format!("-l sport = :{port}"))?.pop())
        })?;
        Ok(daemon)
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
