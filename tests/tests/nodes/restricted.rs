//! Restricted releases with real nodes on loopback: publishing them, and every path by which their weights could reach a stranger.
//!
//! Each refusal has a control, in which the same path delivers a public blob. Relays need routers: see `hosts/restricted.rs`.

pub(crate) mod peer;

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_protocol::RecordId;
use fieldmark_tests::{Participant, Programs, Running, two_class_package, until};
use serde_json::{Value, json};

use peer::{Address, GROUPS, NOT_OFFERED, OFFER, Peer, requests};

const LIMIT: Duration = Duration::from_secs(60);
const TOKEN: &str = "hf_0123456789abcdefghijklmnopqrstuvwxyz";
const WEIGHTS_FILE: &str = "weights.bin";

/// The weights of a model: its largest file. They are also a valid card, so that a release can list them as its README.
fn weights(model: &str) -> Vec<u8> {
    format!(
        "---\nlicense: mit\n---\n# Model\n\nA model.\n\n{}\n",
        format!("weights-of-{model} ").repeat(200)
    )
    .into_bytes()
}

/// Writes a package with the weights of a model in this file, and returns its path.
pub(crate) fn package(folder: &Path, name: &str, (file, model): (&str, &str)) -> Result<String> {
    let package = two_class_package(folder, name)?;
    fs::write(package.join(file), weights(model))?;
    Ok(package.to_string_lossy().into_owned())
}

fn publish(one: &Participant, name: &str, file: (&str, &str), flags: &[&str]) -> Result<RecordId> {
    let package = package(&one.data.with_extension("packages"), name, file)?;
    let published = one.ask(&[&["publish", &package], flags].concat())?;
    Ok(serde_json::from_value(
        published.get("release").cloned().unwrap_or_default(),
    )?)
}

fn refused(one: &Participant, words: &[&str], mentions: &str) -> Result<()> {
    let output = one.run(words)?;
    ensure!(
        output.code == Some(1) && output.stderr.contains(mentions),
        "{output:?}"
    );
    Ok(())
}

/// The status and body of a GET request.
fn get(address: &str, path: &str, token: Option<&str>) -> Result<(u16, Vec<u8>)> {
    let config = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .redirect_auth_headers(ureq::config::RedirectAuthHeaders::SameHost)
        .proxy(None);
    let mut request = config.build().new_agent().get(format!("http://{address}{path}"));
    if let Some(token) = token {
        request = request.header("authorization", format!("Bearer {token}"));
    }
    let mut response = request.call()?;
    Ok((response.status().as_u16(), response.body_mut().read_to_vec()?))
}

fn has_weights(bytes: &[u8], model: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(&format!("weights-of-{model}"))
}

/// A participant with a running node.
struct Member {
    one: Participant,
    address: Address,
    _node: Running,
}

impl Member {
    fn new(
        programs: &Programs,
        folder: &Path,
        name: &str,
        through: Option<&Self>,
        options: &[&str],
    ) -> Result<Self> {
        Self::start(
            Participant::init(programs, folder, name, &["provider"])?,
            through,
            options,
        )
    }

    fn start(one: Participant, through: Option<&Self>, options: &[&str]) -> Result<Self> {
        let mut words = vec![
            "--api",
            "127.0.0.1:0",
            "--blobs",
            "127.0.0.1:0",
            "--pages",
            "127.0.0.1:0",
        ];
        words.extend(["--listen", "/ip4/127.0.0.1/udp/0/quic-v1"]);
        let addresses = through.iter().flat_map(|other| &other.address.multiaddrs);
        words.extend(addresses.flat_map(|address| ["--bootstrap", address]));
        let node = Running::start_with(&one, &[&words, options].concat())?;
        let address = serde_json::from_value(one.ask(&["status"])?)?;
        Ok(Self {
            one,
            address,
            _node: node,
        })
    }

    /// Kills its node.
    fn stop(self) -> Participant {
        self.one
    }

    fn wait_for(&self, release: RecordId) -> Result<Value> {
        self.one
            .ask_until_found(&["show", &release.to_string()], LIMIT, || Ok(()))
    }

    fn pull(&self, release: RecordId) -> Result<Value> {
        self.wait_for(release)?;
        self.one.ask(&["pull", &release.to_string()])
    }

    fn secret_key(&self) -> Result<[u8; 32]> {
        let text = fs::read_to_string(self.one.data.join("node.key"))?;
        Ok(*text.trim().parse::<RecordId>()?.as_bytes())
    }
}

/// The vendor's releases, and those of a stranger that list the hash of the restricted weights.
struct Releases {
    /// Restricted, with a mirror.
    closed: RecordId,
    /// Public and pulled by everybody.
    open: RecordId,
    /// Public and pulled by nobody.
    lent: RecordId,
    /// The stranger's: a public copy, a public release with the weights as its README, and a restricted copy.
    forged: [RecordId; 3],
}

/// Publishes releases that list the hash of the restricted weights, and removes their files before the node meets any other.
fn forge(stranger: &Participant, mirrors: &[&str]) -> Result<[RecordId; 3]> {
    let mut restricted = vec!["--access", "feedback"];
    restricted.extend(mirrors.iter().flat_map(|mirror| ["--mirror", mirror]));
    let forged = [
        publish(stranger, "closed", (WEIGHTS_FILE, "closed"), &[])?,
        publish(stranger, "readme", ("README.md", "closed"), &[])?,
        publish(stranger, "mine", (WEIGHTS_FILE, "closed"), &restricted)?,
    ];
    // A claim to the public weights, which must not block them.
    let claim = publish(stranger, "claim", (WEIGHTS_FILE, "open"), &restricted)?;
    for id in forged.iter().chain([&claim]) {
        stranger.ask(&["rm", &id.to_string()])?;
    }
    Ok(forged)
}

impl Releases {
    /// Asks a node to fetch releases for a stranger, and then for their weights over QUIC and libp2p.
    fn check_blob_plane(&self, node: &Member, stranger: &Member) -> Result<()> {
        let (name, address) = (&node.one.name, &node.address);
        let mut peer = Peer::connect(address)?;
        // Only the publisher and its mirror admit to having it, and nobody fetches it.
        let is_provider = ["vendor", "mirror"].contains(&name.as_str());
        ensure!(
            peer.holds(address, self.closed, false)? == Some(is_provider),
            "{name}"
        );
        ensure!(
            peer.holds(address, self.closed, true)? == is_provider.then_some(true),
            "{name}"
        );
        let [copy, readme, restricted_copy] = self.forged;
        node.wait_for(readme)?;
        ensure!(peer.holds(address, restricted_copy, true)?.is_none(), "{name}");
        until(
            &format!("{name} to fetch a public release for a stranger"),
            LIMIT,
            || {
                ensure!(peer.holds(address, copy, true)? == Some(false), "{name}");
                Ok((peer.holds(address, self.lent, true)? == Some(true)).then_some(()))
            },
        )?;

        let scopes = [
            None,
            Some(self.closed),
            Some(copy),
            Some(readme),
            Some(restricted_copy),
        ];
        // A released node does not understand a scope or an inquiry.
        let (count, kinds) = if name == "old" { (1, 1) } else { (scopes.len(), 2) };
        let ask = |requests: &[Vec<u8>]| -> Result<_> {
            let certified = peer.over_quic(address, Some(stranger.secret_key()?), requests)?;
            Ok([
                peer.over_quic(address, None, requests)?,
                certified,
                peer.over_libp2p(address, requests)?,
            ])
        };
        let closed = scopes.into_iter().take(count);
        let closed: Vec<_> = closed
            .flat_map(|scope| requests(&weights("closed"), scope).into_iter().take(kinds))
            .collect();
        for answers in ask(&closed)? {
            ensure!(
                answers.iter().all(|answer| *answer == [NOT_OFFERED]),
                "{name}: {answers:?}"
            );
        }
        for model in ["open", "lent"] {
            for answers in ask(&requests(&weights(model), None))? {
                let [groups, offer] = &answers[..] else {
                    anyhow::bail!("two answers were expected")
                };
                ensure!(
                    groups.first() == Some(&GROUPS) && has_weights(groups, model),
                    "{name}: {groups:?}"
                );
                ensure!(kinds == 1 || offer.first() == Some(&OFFER), "{name}: {offer:?}");
            }
        }
        let held = node.wait_for(copy)?;
        ensure!(held.get("whole") == Some(&json!(false)), "{name}: {held}");
        Ok(())
    }

    /// The hub gives nothing without its token, and neither pages nor the API show a README that is the restricted weights.
    fn check_http(&self, node: &Member) -> Result<()> {
        let Address { hub, pages, api, .. } = &node.address;
        let (hub, pages) = (
            hub.as_ref().context("no hub")?,
            pages.as_ref().context("no pages")?,
        );
        for (model, id) in [("closed", self.closed), ("open", self.open)] {
            let shown = node.wait_for(id)?;
            let files = shown
                .get("artifacts")
                .and_then(Value::as_array)
                .context("no files")?;
            let digest = files
                .last()
                .and_then(|file| file.get("sha256")?.as_str())
                .context("no digest")?;
            for path in [
                format!("/vendor/{model}/resolve/main/{WEIGHTS_FILE}"),
                format!("/v2/vendor/{model}/blobs/sha256:{digest}"),
            ] {
                for token in [None, Some("hf_wrongwrongwrongwrongwrongwrongwrong")] {
                    let (status, body) = get(hub, &path, token)?;
                    ensure!(status == 403 && !has_weights(&body, model), "{path}: {status}");
                }
                let (status, body) = get(hub, &path, Some(TOKEN))?;
                ensure!(
                    body == weights(model),
                    "{path}: {status} {}",
                    String::from_utf8_lossy(&body)
                );
            }
        }
        let [_, readme, _] = self.forged;
        ensure!(get(api, &format!("/api/v1/releases/{}", self.closed), None)?.0 == 401);
        let (status, page) = get(pages, &format!("/models/{readme}"), None)?;
        ensure!(status == 200 && !has_weights(&page, "closed"), "{status}");
        ensure!(!has_weights(
            node.wait_for(readme)?.to_string().as_bytes(),
            "closed"
        ));
        let (_, page) = get(pages, &format!("/models/{}", self.lent), None)?;
        ensure!(has_weights(&page, "lent"), "a public README is shown");
        Ok(())
    }

    /// The wire shows that the customer's node, and only that, gets the weights from a provider.
    fn serves(&self, provider: &Member, customer: &Member) -> Result<bool> {
        let (peer, key) = (Peer::connect(&provider.address)?, Some(customer.secret_key()?));
        let answers = peer.over_quic(
            &provider.address,
            key,
            &requests(&weights("closed"), Some(self.closed)),
        )?;
        Ok(has_weights(&answers.concat(), "closed"))
    }
}

#[test]
#[ignore = "slow: waits for nodes"]
fn no_node_hands_restricted_weights_to_a_stranger() -> Result<()> {
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let (folder, hub) = (folder.path(), ["--hub", "127.0.0.1:0", "--hub-token", TOKEN]);
    let fourth = Member::new(&programs, folder, "fourth", None, &[])?;
    let join = |name| Member::new(&programs, folder, name, Some(&fourth), &hub);
    let (vendor, mirror, customer) = (join("vendor")?, join("mirror")?, join("customer")?);
    let stranger = Member::new(&programs, folder, "stranger", None, &[])?;
    let forged = forge(
        &stranger.one,
        &[&vendor, &mirror, &customer].map(|it| it.one.identity.as_str()),
    )?;
    let stranger = Member::start(stranger.stop(), Some(&fourth), &[])?;
    let terms = ["--access", "request", "--mirror", &mirror.one.identity];
    let releases = Releases {
        closed: publish(&vendor.one, "closed", (WEIGHTS_FILE, "closed"), &terms)?,
        lent: publish(
            &vendor.one,
            "lent",
            ("README.md", "lent"),
            &["--access", "public"],
        )?,
        open: publish(&vendor.one, "open", (WEIGHTS_FILE, "open"), &[])?,
        forged,
    };
    let (closed, id) = (releases.closed, releases.closed.to_string());
    let nodes = [&vendor, &mirror, &customer, &fourth];
    for node in nodes {
        node.pull(releases.open)?;
    }
    mirror.pull(closed)?;
    for node in [&customer, &fourth] {
        refused(&node.one, &["pull", &id], "fieldmark access request")?;
    }
    customer
        .one
        .ask(&["access", "request", &id, "--accept-license"])?;
    vendor
        .one
        .ask(&["access", "grant", &id, &customer.one.identity])?;
    customer
        .one
        .ask(&["access", "request", &id, "--accept-license", "--wait", "60"])?;
    customer.pull(closed)?;

    fieldmark_tests::together(&nodes, |node| releases.check_blob_plane(node, &stranger))?;
    fieldmark_tests::together(&[&vendor, &customer], |node| releases.check_http(node))?;
    ensure!(
        !releases.serves(&customer, &mirror)?,
        "a customer passes nothing on"
    );

    let customer = Member::start(customer.stop(), Some(&fourth), &hub)?;
    let card = get(
        customer.address.hub.as_ref().context("no hub")?,
        "/vendor/closed/resolve/main/README.md",
        Some(TOKEN),
    )?;
    ensure!(card.0 == 200, "the hub serves a customer's files after a restart");
    check_mirror(&releases, vendor, &mirror, &customer)
}

/// The mirror stands in for the vendor, and both stop serving when the grant is revoked.
fn check_mirror(releases: &Releases, vendor: Member, mirror: &Member, customer: &Member) -> Result<()> {
    let (closed, id) = (releases.closed, releases.closed.to_string());
    until("the mirror to learn of the grant", LIMIT, || {
        Ok(releases.serves(mirror, customer)?.then_some(()))
    })?;
    let vendor = vendor.stop();
    customer.one.ask(&["rm", &id])?;
    customer.pull(closed)?;
    let vendor = Member::start(vendor, Some(mirror), &[])?;
    ensure!(releases.serves(&vendor, customer)?);
    vendor
        .one
        .ask(&["access", "revoke", &id, &customer.one.identity])?;
    ensure!(!releases.serves(&vendor, customer)?);
    until("the mirror to learn of the revocation", LIMIT, || {
        Ok((!releases.serves(mirror, customer)?).then_some(()))
    })
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_gated_or_restricted_model_never_becomes_public_by_default() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let vendor = Member::new(&Programs::beside_this_test()?, folder.path(), "vendor", None, &[])?;
    let (one, mirror) = (&vendor.one, "ab".repeat(32));
    let gated = package(folder.path(), "gated", (WEIGHTS_FILE, "gated"))?;
    let file = |name| Path::new(&gated).join(name);
    fs::write(
        file("README.md"),
        "---\nlicense: mit\ngated: true\n---\n# Gated\n\nA model.\n",
    )?;
    fs::write(file("LICENSE"), "For one hospital.\n")?;
    refused(one, &["publish", &gated], "its card has 'gated: true'")?;
    refused(
        one,
        &["publish", &gated, "--access", "public", "--mirror", &mirror],
        "--mirror needs",
    )?;
    assert_eq!(
        one.ask(&["publish", &gated, "--access", "public", "--dry-run"])?["access"],
        "public"
    );

    let words = ["publish", &gated, "--access", "request", "--mirror", &mirror];
    let preview = one.ask(&[&words[..], &["--dry-run"]].concat())?;
    assert_eq!(
        preview["public_files"],
        json!(["LICENSE", "README.md", "fieldmark.toml"])
    );
    assert_eq!(one.ask(&["search"])?["releases"], json!([]));
    assert_eq!(one.ask(&words)?["access"], "request");
    refused(
        one,
        &["publish", &gated, "--access", "public"],
        "different access or mirrors",
    )?;

    let manifest = fs::read_to_string(file("fieldmark.toml"))?;
    fs::write(file("fieldmark.toml"), manifest.replace("1.0.0", "2.0.0"))?;
    let next = one.ask(&["publish", &gated])?;
    assert_eq!(
        (&next["access"], &next["mirrors"]),
        (&json!("request"), &json!([mirror]))
    );
    let renamed = package(folder.path(), "renamed", (WEIGHTS_FILE, "gated"))?;
    refused(
        one,
        &["publish", &renamed],
        "weights.bin belongs to a restricted release",
    )?;

    let peer = Peer::connect(&vendor.address)?;
    for (name, is_public) in [
        ("LICENSE", true),
        ("README.md", true),
        ("sample.json", false),
        ("model.onnx", false),
        (WEIGHTS_FILE, false),
    ] {
        let answers = peer.over_quic(&vendor.address, None, &requests(&fs::read(file(name))?, None))?;
        assert_eq!(
            answers[0][0],
            if is_public { GROUPS } else { NOT_OFFERED },
            "{name}"
        );
    }
    Ok(())
}
