//! A scripted join refuses unusable and inverted labels before any charge, and accepts the map that it advises.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR, until};

use crate::binding::{publish, write};
use crate::modes::{at, mentions, refused};

const LIMIT: Duration = Duration::from_secs(60);
const ROWS: usize = 1_000;
const SWAPPED: &str = "--label-map cat=dog,dog=cat";
const UNCHANGED: &str = "--label-map cat=cat,dog=dog";

fn spent_on_checks(network: &Consortium, company: &str) -> Result<f64> {
    let budgets = network.ask(company, "budget")?;
    at(&budgets, "/budgets/0/rho_label_checks")?
        .as_f64()
        .context("not a number")
}

#[test]
#[ignore = "slow: four nodes, and pads each test against chance"]
fn wrong_labels_are_refused_within_an_exact_budget_until_their_map_is_stated() -> Result<()> {
    let network = Consortium::start()?;
    let [acme, globex] = COMPANIES;
    publish(&network, "pets", "cat,dog")?;
    let (committee, eligible) = network.identities()?;
    let parties = format!(
        "--committee {} --eligible {}",
        committee.join(","),
        eligible.join(",")
    );
    network.ask(OPERATOR, &format!("feedback create pets {parties} --epsilon 2"))?;
    for company in COMPANIES {
        let node = network.people.named(company)?;
        node.ask_until_found(&["challenge", "show", "pets-in-use"], LIMIT, || Ok(()))?;
    }
    write(&network, "inverted", ROWS)?;
    write(&network, "letters", ROWS)?;

    let join = "feedback join pets-in-use --dataset inverted.csv --budget 2";
    let advice = ["significantly below chance", SWAPPED, UNCHANGED];
    mentions(
        &network.run(acme, &format!("{join} --dry-run"))?.success()?,
        &advice,
    )?;
    refused(&network, acme, join, &advice)?;
    let spent = spent_on_checks(&network, acme)?;
    ensure!((0.002..0.003).contains(&spent), "{spent}");
    refused(&network, acme, join, &advice)?;
    assert_eq!(spent_on_checks(&network, acme)?, spent);
    network.ask(acme, &format!("{join} {SWAPPED}"))?;

    let join = "feedback join pets-in-use --dataset";
    let advice = ["too few records", "--label-map"];
    refused(&network, globex, &format!("{join} letters.csv"), &advice)?;
    network.ask(globex, &format!("{join} inverted.csv {UNCHANGED}"))?;
    for company in COMPANIES {
        until("the report's charge", LIMIT, || {
            Ok((network.charges(company)? > 0).then_some(()))
        })?;
    }
    Ok(())
}
