//! A data contract from `challenge new` to the leaderboard, with companies that name and code their data differently.

use std::fs;

use anyhow::Result;
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR};
use serde_json::json;

use crate::modes::relay::joined;
use crate::modes::{mentions, refused};

mod codes;
mod levels;
mod restricted;
mod shares;

/// Writes a model that predicts fraud for amounts above 100.
fn package(network: &Consortium) -> Result<()> {
    let package = network.path("packages/pay");
    fs::create_dir_all(&package)?;
    let manifest = "[model]\nname = 'pay'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\nlabels = ['fraud', 'legit']\n\
        [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\ncolumns = ['amount', 'channel']\ncategories = { channel = ['shop', 'web'] }\n\
        [[output]]\nname = 'logits'\ndatatype = 'FP64'\nshape = [-1, 2]\n";
    fs::write(package.join("fieldmark.toml"), manifest)?;
    fs::write(package.join("README.md"), "---\nlicense: mit\n---\n# Pay\n")?;
    let code = "def predict(model, inputs):\n    return [[row[0], 100.0] for row in inputs['x'].tolist()]\n";
    Ok(fs::write(package.join("predict.py"), code)?)
}

/// Publishes that model, and drafts a challenge for it.
fn create(network: &Consortium) -> Result<()> {
    package(network)?;
    network.publish_package("pay")?;
    let committee = network.identities()?.0.join(",");
    network.ask(
        OPERATOR,
        &format!("challenge new fraud --models pay --positive fraud --committee {committee}"),
    )?;
    let file = fs::read_to_string(network.path("fraud.toml"))?
        .replace("\neligible =", "\n# eligible =")
        .replace("min_batch = 3", "min_batch = 2")
        .replace("\"number\"", "'number'\nunit = 'EUR'\nmin = 0");
    assert!(file.contains("\nconditions = true"), "{file}");
    fs::write(
        network.path("fraud.toml"),
        format!("reports_expected = 2\n{file}"),
    )?;
    network.create_drafted("fraud")
}

/// Writes 1,000 rows that cycle through these.
pub(crate) fn write(network: &Consortium, file: &str, header: &str, rows: [&str; 4]) -> Result<()> {
    let rows = rows.iter().cycle().take(1_000).enumerate();
    let rows = Vec::from_iter(rows.map(|(at, row)| format!("r{at},{row}")));
    Ok(fs::write(
        network.path(file),
        format!("id,{header}\n{}\n", rows.join("\n")),
    )?)
}

/// A join replaces a mistaken label map, but not in a dry run or after its report.
fn join_with_corrected_map(network: &Consortium, acme: &str, join: &str, mapping: &str) -> Result<()> {
    let mistaken = mapping.replace("1=fraud", "1=legit");
    network.ask(acme, &format!("data add a.csv --name a {mistaken}"))?;
    let corrected = format!("{join} --label-map 1=fraud,2=fraud,0=legit");
    let before = network.ask(acme, "data list")?;
    mentions(
        &network.run(acme, &format!("{corrected} --dry-run"))?,
        &["'1' → 'fraud'"],
    )?;
    assert_eq!(network.ask(acme, "data list")?, before);
    // A correct prediction adds 2, an unlabelled record 1 and an incorrect prediction 0.
    assert_eq!(
        joined(network, acme, &corrected)?.0.values.first_chunk(),
        Some(&[1_000, 2 * 750 + 250])
    );
    refused(
        network,
        acme,
        &format!("{join} {mistaken}"),
        &["registered with other options"],
    )?;
    assert_eq!(network.charges(acme)?, 1);
    Ok(())
}

/// `data add --for` names the codes that have no class, and drops invalid rows alone, also in a refresh.
fn add_under_contract(network: &Consortium, who: &str) -> Result<()> {
    let (add, header) = ("data add o.csv --name o --for fraud", "label,amount,channel");
    write(
        network,
        "o.csv",
        header,
        ["1,500,web", "2,300,web", "0,5,shop", "legit,7,shop"],
    )?;
    mentions(
        &network.run(who, add)?.success()?,
        &["750 of 1000", "--label-map"],
    )?;
    for (line, invalid) in [(add, "legit,many,shop"), ("data refresh o", "legit,few,web")] {
        write(
            network,
            "o.csv",
            header,
            ["fraud,500,web", "legit,3,web", "legit,5,shop", invalid],
        )?;
        let added = network.ask(who, line)?;
        assert_eq!(added.pointer("/dataset/records"), Some(&json!(750)));
        assert!(added.to_string().contains("dropped 250 of 1000 rows"), "{added}");
    }
    let checked = network.run(who, "data check o.csv --for fraud")?;
    assert_eq!(checked.code, Some(1));
    mentions(&checked, &["dropped 250 of 1000 rows"])
}

#[test]
fn mismatches_are_listed_before_any_charge_and_mapped_labels_mean_the_same() -> Result<()> {
    let (network, [acme, globex]) = (Consortium::start()?, COMPANIES);
    create(&network)?;
    let shown = network.ask(acme, "challenge show fraud")?;
    assert_eq!(
        shown["contract"]["columns"][1]["categories"],
        json!(["shop", "web"])
    );
    write(
        &network,
        "a.csv",
        "label,betrag,kanal",
        ["1,500,web", "2,300,Web", "0,-5,shop", "9,20,shop"],
    )?;
    write(
        &network,
        "g.csv",
        "channel,amount,is_fraud",
        ["web,500,True", "web,1,False", "shop,2,False", "shop,3,False"],
    )?;

    let expected = [
        "'amount' is missing",
        "'channel' is missing",
        "is a class of the data contract",
    ];
    refused(&network, acme, "data check a.csv --for fraud", &expected)?;
    let join = "challenge join fraud --dataset a.csv --trust-models";
    refused(&network, acme, join, &expected[..2])?;
    let dry_run = network.run(acme, &format!("{join} --dry-run"))?;
    mentions(&dry_run, &expected)?;
    assert_eq!(dry_run.json()?["refused"]["code"], "refused");

    let renamed = format!("{join} --column betrag=amount,kanal=channel");
    let dry_run = network.ask(acme, &format!("{renamed} --dry-run"))?;
    assert_eq!(dry_run["binding"]["warnings"][0]["code"], "no-matching-label");

    let mapping = "--column betrag=amount,kanal=channel --label-map 1=fraud,2=fraud,0=legit";
    let checked = network
        .run(acme, &format!("data check a.csv --for fraud {mapping}"))?
        .success()?;
    mentions(
        &checked,
        &[
            "'-5'; expected: number at least 0 EUR",
            "'Web'",
            "another label ('9')",
            "250 of 1000",
        ],
    )?;
    join_with_corrected_map(&network, acme, join, mapping)?;
    add_under_contract(&network, OPERATOR)?;
    let (sums, output) = joined(&network, globex, &join.replace("a.csv", "g.csv"))?;
    assert_eq!(sums.values[..2], [1_000, 2_000]);
    mentions(&output, &["True → fraud"])?;

    let board = network.board("fraud")?;
    assert_eq!(board["contract"], shown["contract"]);
    let mut metrics = board["models"][0]["metrics"].as_array().into_iter().flatten();
    let rate = metrics
        .find(|cell| cell["metric"] == "unlabelled-rate")
        .and_then(|cell| cell["value"].as_f64());
    // The tolerance is 200 records, many standard deviations of the noise.
    assert!(rate.is_some_and(|rate| (rate - 0.125).abs() < 0.1), "{board}");
    Ok(())
}
