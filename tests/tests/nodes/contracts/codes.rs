//! Labels outside the data contract: challenges and campaigns refuse codes before any charge, and only warn of other labels.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR};
use serde_json::json;

use super::{create, write};
use crate::approval::post;
use crate::modes::{at, mentions, refused};

const HEADER: &str = "label,amount,channel";
const CAMPAIGN: &str = "name = 'census'\nkind = 'statistics'\nepsilon = 1.0\ndelta = 1e-6\ncompanies = 2\nrecords = 3000\n\
    class = [{ name = 'fraud' }, { name = 'legit' }]\ncolumn = [{ name = 'amount', type = 'number', min = 0, max = 1000 }]";

fn create_campaign(network: &Consortium) -> Result<()> {
    let (committee, eligible) = network.identities()?;
    let file = format!("{CAMPAIGN}\ncommittee = {committee:?}\neligible = {eligible:?}\n");
    fs::write(network.path("census.toml"), file)?;
    network.ask(OPERATOR, "campaign create census.toml")?;
    for company in COMPANIES {
        let (company, limit) = (network.people.named(company)?, Duration::from_secs(60));
        company.ask_until_found(&["campaign", "show", "census"], limit, || Ok(()))?;
    }
    Ok(())
}

#[test]
fn a_registered_dataset_with_coded_labels_joins_nothing_until_they_are_mapped() -> Result<()> {
    let (network, [acme, globex]) = (Consortium::start()?, COMPANIES);
    create(&network)?;
    create_campaign(&network)?;
    network.ask(acme, "challenge show fraud")?;
    write(
        &network,
        "a.csv",
        HEADER,
        ["1,500,web", "0,3,web", "0,5,shop", "0,7,shop"],
    )?;
    let (add, join) = (
        "data add a.csv --name own",
        "campaign join census --dataset own --budget 2",
    );
    network.ask(acme, add)?;

    let fix = [
        "no record would count",
        "--label-map 1=fraud,0=legit",
        "a.csv --name own",
    ];
    for line in [join, "challenge join fraud --dataset own --trust-models"] {
        refused(&network, acme, line, &fix)?;
        let dry_run = network.ask(acme, &format!("{line} --dry-run"))?;
        assert!(
            at(&dry_run, "/refused")?.to_string().contains(fix[0]),
            "{dry_run}"
        );
    }
    let node = network.people.named(acme)?;
    let token = fs::read_to_string(node.data.join("api-token"))?;
    for (path, body) in [
        (
            "campaigns/census/join",
            json!({ "dataset": "own", "epsilon_max": 2.0 }),
        ),
        ("challenges/fraud/join", json!({ "dataset": "own" })),
    ] {
        let (status, response) = post(node, &token, path, &body)?;
        assert!(
            status == 422 && response.to_string().contains(fix[1]),
            "{status} {response}"
        );
    }
    assert_eq!(network.charges(acme)?, 0);
    network.ask(acme, &format!("{add} --label-map 1=fraud,0=legit"))?;
    assert_eq!(at(&network.ask(acme, join)?, "/own/dataset")?, "own");

    // Refusing these would let one record with a valid label decide whether a report is sent.
    write(
        &network,
        "g.csv",
        HEADER,
        ["B,400,web", "A,2,web", "A,4,shop", "A,6,shop"],
    )?;
    network.ask(globex, "data add g.csv --name own")?;
    let joined = network.run(globex, join)?.success()?;
    mentions(
        &joined,
        &["1000 of 1000 records", "fieldmark campaign leave census"],
    )
}
