//! Whom a company trusts after `join URL`: the default committee as a whole, and the domains that it has checked itself.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{FileServer, Participant, Running, two_class_package, until};
use serde_json::json;

use super::{LIMIT, LOOPBACK, ask, found, identity, party, printed, refused, words};
use crate::approval::post;
use crate::modes::{at, mentions};

/// The first 20 digits of an identity.
fn fingerprint(one: &Participant) -> Result<String> {
    Ok(identity(one)?.chars().take(20).collect())
}

/// Repeats a command until the records that it needs have arrived.
fn eventually(one: &Participant, line: &str) -> Result<String> {
    until(line, LIMIT, || Ok(printed(one, line).ok()))
}

#[test]
#[ignore = "slow: five nodes"]
fn one_default_aggregator_and_a_namesake_of_the_other_get_no_report() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (lab, url, mut nodes) = found(folder.path())?;
    let [north, twin, acme] = ["north", "twin", "acme"].map(|name| party(&lab, name));
    ask(&north, &format!("join {url} --yes"))?;
    ask(&acme, &format!("join {url} --yes --name acme"))?;
    ask(&twin, "init --name lab --network open-models --role aggregator")?;
    ask(&twin, &format!("join {url} --yes"))?;
    for one in [&acme, &twin] {
        nodes.push(Running::start_with(one, &words(LOOPBACK))?);
    }
    north.ask(&[
        "publish",
        &two_class_package(folder.path(), "sides")?.to_string_lossy(),
    ])?;
    let (north_key, twin_key) = (identity(&north)?, identity(&twin)?);
    let missing = format!("lacks lab ({})", fingerprint(&lab)?);
    let eligible = format!("--eligible {},{north_key}", identity(&acme)?);
    let create = format!("feedback create sides {eligible} --committee {north_key},{twin_key}");
    let created = eventually(&north, &create)?;
    ensure!(created.contains("will refuse to join"), "{created}");

    let (show, marked) = (
        "challenge show sides-in-use",
        format!("lab ({})", fingerprint(&twin)?),
    );
    let shown = until("the namesake's profile", LIMIT, || {
        let shown = ask(&acme, show)?;
        Ok((at(&shown, "/committee/1/name")? == marked.as_str()).then_some(shown))
    })?;
    ensure!(at(&shown, "/protected")? == false, "{shown}");
    ensure!(printed(&acme, show)?.contains(&missing));
    let join = "feedback join sides-in-use --trust-models";
    refused(&acme, join, "aggregator")?;
    let token = fs::read_to_string(acme.data.join("api-token"))?;
    let (status, error) = post(&acme, &token, "challenges/sides-in-use/enrol", &json!({}))?;
    ensure!(status == 422 && error.to_string().contains(&missing), "{error}");

    restores_no_default_as_its_own_choice(&acme, &north_key, folder.path())?;

    // A further member does no harm, and the owner's own choice needs no other aggregator.
    let whole = format!("{north_key},{twin_key},{}", lab.identity);
    let create = format!("feedback create sides {eligible} --name whole --committee {whole}");
    ensure!(!eventually(&north, &create)?.contains("will refuse to join"));
    eventually(&acme, "feedback join whole --trust-models")?;
    ask(&acme, &format!("trust add --alone {north_key}"))?;
    eventually(&acme, join).map(drop)
}

/// A restored node has the default aggregators only together with the defaults.
fn restores_no_default_as_its_own_choice(
    company: &Participant,
    aggregator: &str,
    folder: &Path,
) -> Result<()> {
    let secret = folder.join("secret");
    fs::write(&secret, "correct horse battery\n")?;
    let file = format!("{0}/backup --passphrase-file {0}/secret", folder.display());
    ask(company, &format!("backup {file}"))?;
    let restored = |name: &str, options: &str| {
        let again = company.with_data(&folder.join(name));
        ask(&again, &format!("restore {file} {options}"))?;
        anyhow::Ok(again)
    };
    let file_of = |one: &Participant, name: &str| fs::read_to_string(one.data.join(name));
    let whole = restored("whole", "")?;
    for name in ["trust.toml", "defaults.toml"] {
        ensure!(file_of(&whole, name)? == file_of(company, name)?, "{name}");
    }
    let bare = file_of(&restored("bare", "--identity-only")?, "trust.toml")?;
    ensure!(
        file_of(company, "trust.toml")?.contains(aggregator) && !bare.contains(aggregator),
        "{bare}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: four nodes"]
fn a_joining_node_checks_the_domains_of_the_aggregators_and_of_an_operator() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (lab, url, mut nodes) = found(folder.path())?;
    let (north, acme) = (party(&lab, "north"), party(&lab, "acme"));
    let www = folder.path().join("www");
    fs::create_dir_all(www.join(".well-known"))?;
    let (server, file) = (
        FileServer::start(&www)?,
        www.join(".well-known/fieldmark-admission.txt"),
    );
    let domain = |name: &str| {
        server
            .origin()
            .replace("http://127.0.0.1", &format!("{name}.localhost"))
    };
    let publish = |one: &Participant, name: &str| {
        let published = ask(one, &format!("admission request {} --public", domain(name)))?;
        let line = at(&published, "/file")?.as_str().context("no file")?.to_owned();
        until("the domain at the founder", LIMIT, || {
            let known = ask(&lab, "network aggregators")?.to_string();
            Ok(known.contains(&format!("\"{}\"", domain(name))).then_some(()))
        })?;
        ask(&lab, "network sign --committee lab,north --no-endorsers")?;
        anyhow::Ok(line)
    };
    let question = || acme.run(&["join", &url]);
    mentions(
        &question()?,
        &[
            "The founder chose",
            "not shown to be different",
            "has not proven a domain",
        ],
    )?;

    let first = publish(&lab, "lab")?;
    let second = publish(&north, "north.lab")?;
    fs::write(&file, &first)?;
    mentions(
        &question()?,
        &[&format!("{} (verified)", domain("lab")), "the proof failed"],
    )?;
    fs::write(&file, first + &second)?;
    mentions(&question()?, &["share the domain lab.localhost"])?;
    publish(&north, "north")?;
    let joined = ask(&acme, &format!("join {url} --yes --name acme"))?;
    let proof = json!({ "domain": domain("north"), "verified": true, "detail": "" });
    ensure!(*at(&joined, "/warnings")? == json!([]), "{joined}");
    ensure!(*at(&joined, "/committee/1/domain")? == proof, "{joined}");

    nodes.push(Running::start_with(&acme, &words(LOOPBACK))?);
    ask(&north, &format!("join {url} --yes"))?;
    north.ask(&[
        "publish",
        &two_class_package(folder.path(), "sides")?.to_string_lossy(),
    ])?;
    eventually(&north, "feedback create sides --open")?;
    let preview = until("the series", LIMIT, || {
        Ok(acme
            .ask(&words("feedback join sides-in-use --trust-models --dry-run"))
            .ok())
    })?;
    ensure!(*at(&preview, "/preview/operator_domain")? == proof, "{preview}");
    Ok(())
}
