//! `approval = "required"` with real nodes: each way to join waits, and only an approver's token lets it proceed.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result};
use fieldmark_tests::{COMPANIES, Consortium, Node, NodeOptions, OPERATOR, Participant, answer};
use serde_json::{Value, json};

use crate::modes::{at, refused, with_classifier};

const ACME: &str = COMPANIES[0];
const LIMIT: Duration = Duration::from_secs(60);
const KEYS: &str = "models = ['keywords']\nrecords_max = 200\nwindow_seconds = 86400";
const TRUSTED: &str = "challenge join tickets --dataset own --trust-models";

fn text<'v>(value: &'v Value, pointer: &str) -> Result<&'v str> {
    at(value, pointer)?.as_str().context("not a string")
}

pub(crate) fn post(node: &Participant, token: &str, path: &str, body: &Value) -> Result<(u16, Value)> {
    let address = fs::read_to_string(node.data.join("api-address"))?;
    let config = ureq::Agent::config_builder()
        .proxy(None)
        .http_status_as_error(false);
    let request =
        ureq::Agent::new_with_config(config.build()).post(format!("http://{}/api/v1/{path}", address.trim()));
    let mut response = request
        .header("Authorization", format!("Bearer {}", token.trim()))
        .send_json(body)?;
    Ok((response.status().as_u16(), response.body_mut().read_json()?))
}

/// The new state of the request, or the HTTP status of the refusal.
fn decide(node: &Participant, token: &str, request: &Value, action: &str) -> Result<String> {
    let body = json!({ "action": action, "digest": at(request, "/digest")?, "reason": "ticket 7" });
    Ok(
        match post(
            node,
            token,
            &format!("approvals/{}/decision", text(request, "/id")?),
            &body,
        )? {
            (200, decided) => text(&decided, "/state")?.to_owned(),
            (status, _) => status.to_string(),
        },
    )
}

/// Runs a join that has to wait, and returns its request.
fn waiting(network: &Consortium, line: &str) -> Result<Value> {
    let pending = network.ask(ACME, line)?;
    assert_eq!(at(&pending, "/approval/state")?, "waiting", "{line}");
    let page = format!("/console/requests/{}", text(&pending, "/approval/id")?);
    assert!(text(&pending, "/approval_url")?.ends_with(&page), "{pending}");
    let acme = network.people.named(ACME)?;
    let port = fs::read_to_string(acme.data.join("api-port"))?;
    let mut command = acme.programs().fieldmark();
    command.args(["consents", "--home"]).arg(&acme.data);
    let listed = answer(acme.programs(), command, LIMIT)?.success()?.stdout;
    assert!(listed.contains(&format!(":{}{page}", port.trim())), "{listed}");
    Ok(at(&pending, "/approval")?.clone())
}

/// Twenty customers with two rows each.
fn add_customers(network: &Consortium) -> Result<()> {
    let rows = (0..40).map(|row| format!("r{row},p{},Where is invoice {row}?,billing\n", row / 2));
    fs::write(
        network.path("own.csv"),
        "id,customer,text,label\n".to_owned() + &String::from_iter(rows),
    )?;
    network.ask(ACME, "data add own.csv --name own --person customer --budget 16")?;
    Ok(())
}

#[test]
#[ignore = "slow: waits for nodes"]
fn every_join_waits_for_an_approver() -> Result<()> {
    let mut network = with_classifier()?;
    network.create("tickets", KEYS)?;
    let acme = network.people.named(ACME)?.clone();
    let token = text(&network.ask(ACME, "approver add dpo")?, "/token")?.to_owned();
    refused(&network, ACME, "approver add dpo", &["already"])?;
    assert!(
        !fs::read_to_string(acme.data.join("approvers.toml"))?
            .contains(token.trim_start_matches("approver-"))
    );
    fs::write(acme.data.join("policy.toml"), "approval = 'required'")?;
    add_customers(&network)?;

    let owner = fs::read_to_string(acme.data.join("api-token"))?;
    let raw = |token: &str| {
        post(
            &acme,
            token,
            "challenges/tickets/join",
            &json!({ "dataset": "own" }),
        )
    };
    assert_eq!((raw(&owner)?.0, raw(&token)?.0), (202, 403));
    let isolated = waiting(&network, "challenge join tickets --dataset own")?;
    assert_eq!(isolated, raw(&owner)?.1["approval"]);
    assert_eq!(isolated["form"]["person_column"], "customer");
    assert_eq!(isolated["form"]["preview"]["sample"]["drawn"], 20);
    let followed = waiting(
        &network,
        "challenge join tickets --dataset own --follow --budget 3",
    )?;
    assert_eq!(decide(&acme, &token, &isolated, "approve")?, "409");
    assert_eq!(decide(&acme, &owner, &followed, "approve")?, "403");
    let mixed = json!({ "id": followed["id"], "digest": isolated["digest"] });
    assert_eq!(decide(&acme, &token, &mixed, "approve")?, "409");
    network.ask(ACME, "challenge leave tickets")?;
    let untouched = network.ask(ACME, "budget")?["budgets"][0]["population"]["epsilon_largest"].as_f64();
    assert_eq!(
        decide(&acme, &token, &waiting(&network, TRUSTED)?, "decline")?,
        "declined"
    );
    let released = network.ask(ACME, "budget")?["budgets"][0]["population"]["epsilon_largest"].as_f64();
    assert_eq!([untouched, released], [Some(0.0); 2]);

    let trusted = waiting(&network, TRUSTED)?;
    let before = network.nodes.kill(ACME)?;
    let second = text(&network.ask(ACME, "approver add deputy")?, "/token")?.to_owned();
    network.nodes.restart(&acme, &before)?;
    assert_eq!(
        network.ask(ACME, "challenge show tickets")?["approvals"][0],
        trusted
    );
    assert_eq!(network.charges(ACME)?, 0);
    assert_eq!(decide(&acme, &second, &trusted, "approve")?, "approved");
    assert_eq!(network.ask(ACME, TRUSTED)?["joined"], true);
    assert_eq!(network.charges(ACME)?, 1);
    network.ask(ACME, "approver remove deputy")?;
    assert_eq!(decide(&acme, &second, &trusted, "approve")?, "401");
    let log = network.run(ACME, "audit")?.success()?.stdout;
    for phrase in [
        "approved by approver 'deputy'",
        "declined by approver 'dpo': ticket 7",
        "withdrawn by the node's owner",
        text(&trusted, "/digest")?,
    ] {
        assert!(log.contains(phrase), "{phrase}: {log}");
    }
    remote_scoring(&network, &acme, &token)?;
    standing_consents(&network, &acme, &token)?;
    restored(&network, &acme, &token)
}

/// The records are scored only after the approval.
fn remote_scoring(network: &Consortium, acme: &Participant, token: &str) -> Result<()> {
    network.create("hosted", KEYS)?;
    let line = "challenge join hosted --dataset own --trust-models --send-data-to localhost";
    let request = waiting(network, line)?;
    assert!(
        !network
            .run(ACME, "audit")?
            .success()?
            .stdout
            .contains("data-transfer")
    );
    assert_eq!(decide(acme, token, &request, "approve")?, "approved");
    assert_eq!(network.charges(ACME)?, 1);
    assert_eq!(at(&network.ask(ACME, line)?, "/joined")?, true);
    assert_eq!(network.charges(ACME)?, 2);
    aborted(network)
}

/// A request whose window is aborted holds no budget.
fn aborted(network: &Consortium) -> Result<()> {
    let spent = || {
        anyhow::Ok(
            at(
                &network.ask(ACME, "budget")?,
                "/budgets/0/population/epsilon_largest",
            )?
            .clone(),
        )
    };
    network.create("mistaken", KEYS)?;
    let before = spent()?;
    waiting(network, "challenge join mistaken --dataset own --trust-models")?;
    assert_ne!(spent()?, before);
    let datasets = network.ask(ACME, "data list")?;
    let in_use = at(&datasets, "/in_use")?.as_array().context("not an array")?;
    assert!(in_use.contains(&json!("own")), "{datasets}");
    network.ask(OPERATOR, "challenge abort mistaken --reason mistake")?;
    fieldmark_tests::until("the release of the hold", LIMIT, || {
        Ok((spent()? == before).then_some(()))
    })
}

fn standing_consents(network: &Consortium, acme: &Participant, token: &str) -> Result<()> {
    let (committee, eligible) = network.identities()?;
    let campaign = format!(
        "name = 'census'\nkind = 'statistics'\ncommittee = {committee:?}\neligible = {eligible:?}\nepsilon = 1.0\ndelta = 1e-6\n\
         companies = 2\nrecords = 3000\nclass = [{{ name = 'fraud' }}, {{ name = 'legit' }}]\n\
         [[column]]\nname = 'amount'\ntype = 'number'\nmin = 0\nmax = 100\n"
    );
    fs::write(network.path("census.toml"), campaign)?;
    fs::write(
        network.path("amounts.csv"),
        "id,amount,label\na,1.5,legit\nb,700.5,fraud\n",
    )?;
    network.ask(ACME, "data add amounts.csv --name amounts")?;
    network.ask(OPERATOR, "campaign create census.toml")?;
    network.ask(
        OPERATOR,
        &format!(
            "feedback create keywords --name live --committee {OPERATOR},two --eligible {}",
            eligible.join(",")
        ),
    )?;
    for (kind, name, options) in [
        ("campaign", "census", "--dataset amounts --budget 2"),
        ("feedback", "live", "--population persons --trust-models"),
    ] {
        acme.ask_until_found(
            &[&kind.replace("feedback", "challenge"), "show", name],
            LIMIT,
            || Ok(()),
        )?;
        let line = format!("{kind} join {name} {options}");
        let has_consent = || {
            anyhow::Ok(
                at(&network.ask(ACME, "consents")?, "/consents")?
                    .to_string()
                    .contains(&format!("\"{name}\"")),
            )
        };
        let request = waiting(network, &line)?;
        assert_eq!(
            text(&request, "/form/scope")?.contains("trains no model"),
            kind == "campaign"
        );
        assert_eq!(
            at(&request, "/form/mismatches")?
                .to_string()
                .contains("1 of 2 records have other values"),
            kind == "campaign"
        );
        assert!(!has_consent()?, "{kind}");
        assert_eq!(decide(acme, token, &request, "approve")?, "approved");
        assert!(has_consent()?, "{kind}");
        assert_eq!(network.ask(ACME, &line)?.get("approval"), None);
        assert_eq!(decide(acme, token, &request, "withdraw")?, "withdrawn");
        assert!(!has_consent()?, "{kind}");
        waiting(network, &line)?;
    }
    Ok(())
}

fn restored(network: &Consortium, acme: &Participant, token: &str) -> Result<()> {
    fs::write(network.path("secret"), "a long passphrase")?;
    network.ask(ACME, "backup acme.backup --passphrase-file secret")?;
    let request = at(&network.ask(ACME, "consents")?, "/approvals/0")?.clone();
    let copy = acme.with_data(&network.path("nodes/restored"));
    let [backup, secret] =
        ["acme.backup", "secret"].map(|name| network.path(name).to_string_lossy().into_owned());
    copy.ask(&["restore", &backup, "--passphrase-file", &secret])?;
    assert_eq!(
        copy.ask(&["approver", "list"])?,
        json!({ "approvers": ["dpo"], "required": true })
    );
    let _running = Node::started(&copy, &network.path("nodes"), &NodeOptions::default())?;
    // It keeps waiting until the budgets are reconciled.
    assert_eq!(decide(&copy, token, &request, "approve")?, "422");
    assert_eq!(decide(&copy, token, &request, "decline")?, "declined");
    Ok(())
}
