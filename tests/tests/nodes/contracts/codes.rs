//! Labels outside the data contract: a dry run names the label map to pass, and a join without it is refused.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR};
use serde_json::json;

use super::{create, write};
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
fn coded_labels_get_the_map_to_pass_and_refuse_a_join_without_it() -> Result<()> {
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

    for line in [join, "challenge join fraud --dataset own --trust-models"] {
        let dry_run = network.run(acme, &format!("{line} --dry-run"))?;
        mentions(&dry_run, &["--label-map 0=legit,1=fraud"])?;
        assert!(at(&dry_run.json()?, "/refused")?.is_null(), "{dry_run:?}");
    }
    assert_eq!(network.charges(acme)?, 0);
    let joined = network.ask(acme, &format!("{join} --label-map 0=legit,1=fraud"))?;
    assert_eq!(at(&joined, "/own/dataset")?, "own");
    assert_eq!(
        at(&joined, "/binding/labels/0/classes")?,
        &json!({ "0": ["legit"], "1": ["fraud"] })
    );

    write(
        &network,
        "g.csv",
        HEADER,
        ["B,400,web", "A,2,web", "A,4,shop", "A,6,shop"],
    )?;
    network.ask(globex, "data add g.csv --name own")?;
    for line in [join, "challenge join fraud --dataset own --trust-models"] {
        refused(
            &network,
            globex,
            line,
            &["too few records", "('A', 'B')", "--label-map"],
        )?;
    }
    Ok(())
}
