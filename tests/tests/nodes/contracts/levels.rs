//! Where the levels of a series' columns come from, and when they may be published.

use anyhow::Result;
use fieldmark_tests::{Consortium, OPERATOR};

use super::{package, write};
use crate::modes::{mentions, refused};

#[test]
#[ignore = "slow: times a Python model"]
fn levels_need_the_confirmation_of_a_restricted_models_author_or_public_rows() -> Result<()> {
    let network = Consortium::with_companies(&[])?;
    package(&network)?;
    network.ask(OPERATOR, "publish packages/pay --access feedback")?;
    let committee = network.identities()?.0.join(",");
    let create = |options: &str| format!("feedback create pay --committee {committee} --open {options}");
    let says = |options: &str, phrases: &[&str]| {
        mentions(&network.run(OPERATOR, &create(options))?.success()?, phrases)
    };
    let tested = ["column amount", "column channel"];
    says(
        "--name withheld",
        &["not tested: amount, channel", "--publish-levels"],
    )?;
    says("--name confirmed --publish-levels", &tested)?;

    let rows = ["fraud,400,web", "legit,4,web", "legit,6,shop", "legit,8,shop"];
    write(&network, "rows.csv", "label,amount,channel", rows)?;
    says("--name public --public-rows rows.csv", &tested)?;
    write(&network, "other.csv", "label,age,plan", rows)?;
    let other = create("--name other --public-rows other.csv");
    let keys = "models = ['pay']\nconditions = true\npublic_rows = 'other.csv'\nrecords_max = 1000\nwindow_seconds = 600";
    network.draft("other", keys)?;
    for command in [
        other.replace("create", "plan"),
        other,
        "challenge plan other.toml".to_owned(),
    ] {
        refused(&network, OPERATOR, &command, &["lacks 2 of the 2 input columns"])?;
    }
    network.ask(OPERATOR, "data add rows.csv --name own")?;
    refused(
        &network,
        OPERATOR,
        &create("--name private --public-rows rows.csv"),
        &["private data source"],
    )
}
