//! What a company learns before it joins: unexpected class shares, and that its totals are published.

use std::fs;

use anyhow::Result;
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR};
use serde_json::json;

use super::{package, write};
use crate::modes::{mentions, refused};

const HEADER: &str = "label,amount,channel";

/// Creates a challenge with `per_site`, and with the shares of public rows of which a quarter are fraud.
fn create(network: &Consortium) -> Result<()> {
    package(network)?;
    network.publish_package("pay")?;
    let rows = ["fraud,400,web", "legit,4,web", "legit,6,shop", "legit,8,shop"];
    write(network, "public.csv", HEADER, rows)?;
    let committee = network.identities()?.0.join(",");
    let new = format!(
        "challenge new fraud --models pay --positive fraud --committee {committee} --public-rows public.csv"
    );
    assert_eq!(
        network.ask(OPERATOR, &new)?.get("shares"),
        Some(&json!([[0.1, 0.45], [0.55, 0.9]]))
    );
    let file = fs::read_to_string(network.path("fraud.toml"))?
        .replace("\neligible =", "\n# eligible =")
        .replace("min_batch = 3", "min_batch = 2");
    assert!(file.contains("warn of a share outside it"), "{file}");
    fs::write(
        network.path("fraud.toml"),
        format!("reports_expected = 2\nper_site = true\n{file}"),
    )?;
    network.create_drafted("fraud")?;

    network.ask(OPERATOR, "data add public.csv --name private")?;
    let private = network.ask(OPERATOR, &format!("{new} --out private.toml"))?;
    assert_eq!(private.get("shares"), Some(&json!([])));
    assert!(private.to_string().contains("private data source"), "{private}");
    Ok(())
}

#[test]
#[ignore = "slow: starts a consortium, and a Python model"]
fn inverted_labels_are_named_before_a_join_and_a_stated_map_is_not_refused() -> Result<()> {
    let (network, [acme, _]) = (Consortium::start()?, COMPANIES);
    create(&network)?;
    network.ask(acme, "challenge show fraud")?;
    write(
        &network,
        "a.csv",
        HEADER,
        ["1,500,web", "0,3,web", "0,5,shop", "0,7,shop"],
    )?;
    let check = "data check a.csv --for fraud";
    refused(&network, acme, check, &["no record has a usable label"])?;

    let sound = network.ask(acme, &format!("{check} --label-map 1=fraud,0=legit"))?;
    assert_eq!(sound["mismatches"]["warnings"], json!([]), "{sound}");
    let inverted = "--label-map 0=fraud,1=legit";
    let share = "75% of the 1000 labelled records are 'fraud', but the data contract expects 10% to 45%";
    let checked = network.run(acme, &format!("{check} {inverted}"))?.success()?;
    mentions(&checked, &[share, "the label map looks inverted"])?;

    let joined = network.ask(
        acme,
        &format!("challenge join fraud --dataset a.csv --trust-models {inverted}"),
    )?;
    let warnings = joined["warnings"].to_string();
    assert!(
        warnings.contains(share) && warnings.contains("own totals"),
        "{warnings}"
    );
    assert!(!warnings.contains("below chance"), "{warnings}");
    assert_eq!(network.charges(acme)?, 1);
    Ok(())
}
