//! Head campaigns with real nodes, from `campaign plan` to `campaign refit`.
//!
//! What this guards: a result that differs between the feature cache and the model's runner, or that other commands cannot use;
//! shares in blobs that a newcomer cannot get; a refitted model that is published by accident.

use std::fmt::Write as _;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    COMPANIES, Consortium, Node, NodeOptions, OPERATOR, Participant, Programs, Random, Server, answer,
    set_keys, until, user_cache,
};
use serde_json::{Value, json};

use crate::modes::{at, refused, row};

mod persons;
mod planning;
mod private_base;
pub(crate) mod relayed;

const PROJECT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const CAMPAIGN: &str = "patterns";
const RESULT: &str = "patterns@1.1.0";
const ISOLATED: &str = COMPANIES[0];
const TRUSTED: &str = COMPANIES[1];
/// With 30 features, the head has 1,984 parameters: more than fit a ledger record.
const CLASSES: usize = 64;
/// Records of each company. The result's accuracy is then 0.87 ± 0.02 from noise, and falls to 0.5 with probability below 1e-9.
const RECORDS: usize = 6 * CLASSES;
const PIXELS: usize = 64;
const LIMIT: Duration = Duration::from_secs(180);
/// The first compression installs its tools.
const COMPRESS_MAX: Duration = Duration::from_mins(20);

/// An image for the demo's CNN: the random pattern of its class, with some noise.
struct Image {
    class: usize,
    label: usize,
    pixels: Vec<u8>,
}

impl Image {
    /// Whether campaigns hold it out. This rule is part of the protocol, and never changes.
    fn is_held_out(&self) -> bool {
        let mut hasher = blake3::Hasher::new_derive_key("fieldmark/v1/records that never train");
        for pixel in &self.pixels {
            hasher.update(&f32::from(*pixel).to_le_bytes());
        }
        let mut first = [0; 8];
        hasher.finalize_xof().fill(&mut first);
        u64::from_le_bytes(first).is_multiple_of(5)
    }
}

/// Somebody's images. One label in eleven is wrong, so that no head is perfect.
fn images(owner: &str, count: usize) -> Vec<Image> {
    let mut noise = Random::new(0, owner);
    let image = |number: usize| {
        let class = number % CLASSES;
        let mut pattern = Random::new(class as u64, "pattern");
        let pixel = |_| pattern.choose(&[0_u8, 14]) + noise.choose(&[0_u8, 1, 2]);
        Image {
            class,
            label: (class + usize::from(number.is_multiple_of(11))) % CLASSES,
            pixels: (0..PIXELS).map(pixel).collect(),
        }
    };
    (0..count).map(image).collect()
}

fn csv<'a>(images: impl IntoIterator<Item = &'a Image>, has_labels: bool) -> Result<String> {
    let columns: Vec<String> = (0..PIXELS).map(|pixel| format!("x{pixel}")).collect();
    let mut table = format!(
        "id,{}{}\n",
        columns.join(","),
        if has_labels { ",label" } else { "" }
    );
    for (number, image) in images.into_iter().enumerate() {
        let pixels: Vec<String> = image.pixels.iter().map(u8::to_string).collect();
        let label = if has_labels {
            format!(",c{}", image.label)
        } else {
            String::new()
        };
        writeln!(table, "r{number},{}{label}", pixels.join(","))?;
    }
    Ok(table)
}

/// `c0,c1,…`
fn classes(count: usize) -> String {
    let names: Vec<String> = (0..count).map(|class| format!("c{class}")).collect();
    names.join(",")
}

fn number(value: &Value, pointer: &str) -> Result<f64> {
    let number = at(value, pointer)?.as_f64();
    number.with_context(|| format!("no number at {pointer} in {value}"))
}

/// Plans and creates the campaign, with class sums and two gradient rounds. `options` name the model and the author's rows.
fn create(network: &Consortium, options: &str, records: usize, keys: &[&str]) -> Result<Value> {
    let (committee, eligible) = network.identities()?;
    let line = format!(
        "campaign plan {options} --companies 2 --records {records} --epsilon 8 --committee {} --eligible {} \
         --out {CAMPAIGN}.toml",
        committee.join(","),
        eligible.join(",")
    );
    let plan = network.ask(OPERATOR, &line)?;
    let file = network.path(&format!("{CAMPAIGN}.toml"));
    let settings = [
        "rounds = 3",
        "sums_share = 0.7",
        "bounds = [0.4, 0.1, 0.1]",
        "comparison_epsilon = 4.0",
        // Isolated mode takes a tenth of this, which gives each record about 50 ms.
        "first_round_seconds = 200",
    ];
    set_keys(&file, &[&settings, keys].concat())?;
    let create = ["campaign", "create", &file.to_string_lossy()];
    network
        .people
        .named(OPERATOR)?
        .ask_until_found(&create, LIMIT, || Ok(()))?;
    Ok(plan)
}

/// Creates the campaign for the patterns, from unlabelled images.
fn create_for_patterns(network: &Consortium, keys: &[&str]) -> Result<Value> {
    symlink(format!("{PROJECT}/demo/assets/cnn"), network.path("cnn"))?;
    fs::write(
        network.path("public.csv"),
        csv(&images(OPERATOR, 2 * CLASSES), false)?,
    )?;
    let options = format!(
        "./cnn --dataset public.csv --classes {} --dimension 30",
        classes(CLASSES)
    );
    create(network, &options, RECORDS, keys)
}

/// Registers `COMPANY.csv` as the dataset `own`, and joins with it.
fn join(network: &Consortium, company: &str, reading: &str, options: &str) -> Result<Value> {
    let add = format!("data add {company}.csv --name own --budget 16 --delta 1e-6 {reading}");
    network.ask(company, &add)?;
    let show = ["campaign", "show", CAMPAIGN];
    network
        .people
        .named(company)?
        .ask_until_found(&show, LIMIT, || Ok(()))?;
    let join = format!("campaign join {CAMPAIGN} --dataset own --budget 12 {options}");
    network.ask(company, &join)
}

/// The campaign as a company sees it at its end.
fn finished(network: &Consortium, company: &str) -> Result<Value> {
    let wait = ["campaign", "show", CAMPAIGN, "--wait"];
    let shown = network
        .people
        .named(company)?
        .run_within(&wait, LIMIT)?
        .success()?
        .json()?;
    ensure!(at(&shown, "/stage")? == "finished", "{shown}");
    Ok(shown)
}

/// The preview, the campaign and the budget state the same ε.
fn check_one_epsilon(network: &Consortium, company: &str) -> Result<()> {
    let total = number(&finished(network, company)?, "/epsilon_total")?;
    // The rounds cover the comparison.
    ensure!((total - 8.0).abs() < 1e-2, "{total}");
    let dry_run = format!("campaign join {CAMPAIGN} --dataset own --budget 12 --dry-run");
    for (line, pointer) in [
        (dry_run.as_str(), "/preview/reveals/epsilon"),
        ("budget own", "/budgets/0/epsilon_composed"),
    ] {
        let shown = network.ask(company, line)?;
        ensure!((number(&shown, pointer)? - total).abs() < 1e-3, "{shown}");
    }
    Ok(())
}

/// Starts a node for somebody who has no part in the campaign.
fn newcomer(network: &Consortium, programs: &Programs) -> Result<(Participant, Node)> {
    let user = Participant::init(programs, &network.path("nodes"), "newcomer", &["company"])?;
    for aggregator in network.identities()?.0 {
        user.ask(&["trust", "add", &aggregator])?;
    }
    let options = NodeOptions {
        bootstrap: network.nodes.of(OPERATOR)?.1.multiaddrs.clone(),
        ..NodeOptions::default()
    };
    let (node, _) = Node::started(&user, &network.path(""), &options)?;
    user.ask_until_found(&["campaign", "show", CAMPAIGN], LIMIT, || Ok(()))?;
    Ok((user, node))
}

#[test]
#[ignore = "slow: waits for windows"]
fn a_head_is_trained_in_both_modes_and_its_result_is_an_ordinary_release() -> Result<()> {
    let network = Consortium::start()?;
    let plan = create_for_patterns(&network, &[])?;
    ensure!(at(&plan, "/parameters")? == 1_984, "{plan}");
    for (company, options) in [(ISOLATED, ""), (TRUSTED, "--trust-models")] {
        let table = csv(&images(company, RECORDS), true)?;
        fs::write(network.path(&format!("{company}.csv")), table)?;
        // By default the size would be rounded up to 390, and sampled.
        join(&network, company, &format!("--rows-max {RECORDS}"), options)?;
    }
    for (company, mode) in [(ISOLATED, "isolated"), (TRUSTED, "trusted")] {
        check_participation(&network, company, mode)?;
    }
    check_one_epsilon(&network, TRUSTED)?;
    verified_by_a_newcomer(&network)?;
    refitted(&network, TRUSTED)?;
    refitted(&network, ISOLATED)?;
    let publish = format!("publish {ISOLATED}-refitted");
    refused(&network, ISOLATED, &publish, &["--allow-private-data"])?;
    network.ask(OPERATOR, &format!("{publish} --allow-private-data --dry-run"))?;
    served(&network)?;
    compressed_and_ranked(&network)
}

fn check_participation(network: &Consortium, company: &str, mode: &str) -> Result<()> {
    let shown = finished(network, company)?;
    let steps = at(&shown, "/steps")?.as_array().into_iter().flatten();
    let steps: Vec<Value> = steps
        .map(|step| json!([step.get("kind"), step.get("contributors")]))
        .collect();
    let expected = ["sums", "gradients", "gradients", "comparison"].map(|kind| json!([kind, 2]));
    ensure!(steps == expected && at(&shown, "/own/mode")? == mode, "{shown}");
    ensure!(at(&shown, "/verdict/outcome")? == "better", "{shown}");
    let (spent, total) = (
        number(&shown, "/own/epsilon_spent")?,
        number(&shown, "/epsilon_total")?,
    );
    ensure!((spent - total).abs() < 1e-3, "{shown}");

    let caches = fs::read_dir(network.people.named(company)?.data.join("features"))?;
    let permissions = |cache: std::io::Result<fs::DirEntry>| -> Result<u32> {
        Ok(cache?.metadata()?.permissions().mode() & 0o777)
    };
    let permissions: Vec<u32> = caches.map(permissions).collect::<Result<_>>()?;
    ensure!(
        permissions == [0o600],
        "the feature caches have the modes {permissions:?}"
    );
    Ok(())
}

/// A node that starts after the last round gets the shares from its peers.
fn verified_by_a_newcomer(network: &Consortium) -> Result<()> {
    let (user, node) = newcomer(network, &Programs::beside_this_test()?)?;
    until("the campaign to reach the newcomer", LIMIT, || {
        user.comparison(CAMPAIGN)
    })?;
    let verified = user.ask(&["campaign", "verify", CAMPAIGN])?;
    ensure!(
        at(&verified, "/computed")? == at(&verified, "/published")?
            && at(&verified, "/file")? == "fieldmark-head.safetensors"
            && at(&verified, "/rounds")? == 3,
        "{verified}"
    );
    node.stop()
}

/// `refit` scores the cached features, and `evaluate` runs the whole models. Both must agree.
fn refitted(network: &Consortium, company: &str) -> Result<()> {
    let refit =
        format!("campaign refit {CAMPAIGN} --dataset own --out {company}-refitted --against {RESULT}");
    refused(network, company, &format!("{refit} --average"), &["softmax"])?;
    let refit = network.ask(company, &refit)?;
    let mut held_out = images(company, RECORDS);
    held_out.retain(Image::is_held_out);
    ensure!(at(&refit, "/failed")? == 0, "{refit}");
    ensure!(at(&refit, "/held_out")? == held_out.len(), "{refit}");
    let accuracy = |head: &str| number(&refit, &format!("/scores/{head}/value"));
    let (base, joint) = (accuracy("base")?, accuracy("joint")?);
    ensure!(base < 0.15 && (0.5..1.0).contains(&joint), "{refit}");
    ensure!(
        accuracy("own")? == joint && accuracy("average")? == joint,
        "{refit}"
    );

    fs::write(network.path("held-out.csv"), csv(&held_out, true)?)?;
    let package = format!("./{company}-refitted");
    for (head, model) in [("joint", RESULT), ("refitted", package.as_str())] {
        let evaluated = network.ask(company, &format!("evaluate {model} --dataset held-out.csv"))?;
        let difference = number(&evaluated, "/models/0/overall/value")? - accuracy(head)?;
        ensure!(difference.abs() < 1e-4, "{head}: {evaluated}\n{refit}");
    }
    Ok(())
}

fn served(network: &Consortium) -> Result<()> {
    let pulled = network.ask(ISOLATED, &format!("pull {RESULT} --out result"))?;
    ensure!(
        at(&pulled, "/warning")?.to_string().contains("has a head"),
        "{pulled}"
    );
    let programs = Programs::beside_this_test()?;
    let server = Server::start(&programs, &network.path(""), &[network.path("result")], &[])?;
    let images = images("a client", CLASSES);
    let pixels: Vec<f32> = images
        .iter()
        .flat_map(|image| image.pixels.iter().copied().map(f32::from))
        .collect();
    let input = json!({ "name": "image", "datatype": "FP32", "shape": [CLASSES, PIXELS], "data": pixels });
    let agent = ureq::Agent::new_with_config(ureq::Agent::config_builder().proxy(None).build());
    let request = agent.post(format!("http://{}/v2/models/{CAMPAIGN}/infer", server.http));
    let response: Value = request
        .send_json(json!({ "inputs": [input] }))?
        .body_mut()
        .read_json()?;
    let logits: Vec<f64> = serde_json::from_value(at(&response, "/outputs/0/data")?.clone())?;
    ensure!(logits.len() == CLASSES * CLASSES, "{response}");
    let is_correct = |(image, logits): &(&Image, &[f64])| {
        let own = logits.get(image.class);
        logits.iter().filter(|logit| Some(*logit) >= own).count() == 1
    };
    let correct = images
        .iter()
        .zip(logits.chunks(CLASSES))
        .filter(is_correct)
        .count();
    ensure!(
        2 * correct > CLASSES,
        "{correct} of {CLASSES} predictions are correct"
    );
    server.stop()
}

/// The result and its compressed variant run in an ordinary challenge, in both modes.
fn compressed_and_ranked(network: &Consortium) -> Result<()> {
    let line =
        format!("model compress {RESULT} --dataset held-out.csv --method fp16 --keep-within 50 --out half");
    let mut compress = network.command(OPERATOR, &line)?;
    // The cache in which the tests of compression keep its tools.
    compress.env("XDG_CACHE_HOME", user_cache()?.join("compress"));
    answer(&Programs::beside_this_test()?, compress, COMPRESS_MAX)?.success()?;
    let head = |package: &str| fs::read(network.path(package).join("fieldmark-head.safetensors"));
    ensure!(head("half")? == head("result")?, "compression changed the head");
    network.ask(OPERATOR, "publish half")?;
    let variant = format!("{RESULT}+fp16");

    let keys = format!("models = ['{RESULT}', '{variant}']\nrecords_max = {RECORDS}\nwindow_seconds = 120");
    network.create("patterns-in-use", &keys)?;
    for (company, options) in [(ISOLATED, ""), (TRUSTED, "--trust-models")] {
        network.ask(
            company,
            &format!("challenge join patterns-in-use --dataset own {options}"),
        )?;
    }
    let board = network.board("patterns-in-use")?;
    for model in [RESULT, &variant] {
        ensure!(number(row(&board, model)?, "/score")? > 0.5, "{board}");
    }
    Ok(())
}

/// Runs a regression campaign to its end, and verifies its result.
fn train_on_rents(network: &Consortium) -> Result<()> {
    symlink(
        format!("{PROJECT}/tests/fixtures/compress/rents"),
        network.path("fixture"),
    )?;
    network.ask(OPERATOR, "import --from fixture/model.onnx rents --license mit")?;
    let table = fs::read_to_string(network.path("fixture/data.csv"))?;
    let features = table.lines().filter_map(|line| Some(line.rsplit_once(',')?.0));
    fs::write(
        network.path("public.csv"),
        features.collect::<Vec<_>>().join("\n"),
    )?;
    // Without targets, the base predicts the middle of the range.
    let options = "./rents --dataset public.csv --target value --target-range -4..8";
    create(network, options, table.lines().count() - 1, &[])?;
    for company in COMPANIES {
        fs::write(network.path(&format!("{company}.csv")), &table)?;
        join(network, company, "--target value", "--trust-models")?;
    }
    finished(network, TRUSTED)?;
    let verified = network.ask(TRUSTED, &format!("campaign verify {CAMPAIGN}"))?;
    ensure!(
        at(&verified, "/computed")? == at(&verified, "/published")?,
        "{verified}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: waits for windows"]
fn a_regression_head_lowers_the_error_of_its_base() -> Result<()> {
    let network = Consortium::start()?;
    train_on_rents(&network)?;
    network.ask(TRUSTED, &format!("pull {RESULT} --out result"))?;
    let card = fs::read_to_string(network.path("result/README.md"))?;
    ensure!(card.contains("A regression model, trained with"), "{card}");
    let refit = network.ask(
        TRUSTED,
        &format!("campaign refit {CAMPAIGN} --dataset own --against {RESULT}"),
    )?;
    ensure!(at(&refit, "/metric")? == "mean_absolute_error", "{refit}");
    let error = |head: &str| number(&refit, &format!("/scores/{head}/value"));
    let (base, joint, refitted) = (error("base")?, error("joint")?, error("refitted")?);
    // Both errors are 0.18 ± 0.003 of the base's, so noise fails this with probability below 1e-9.
    ensure!(joint < base && refitted < base / 2.0, "{refit}");
    ensure!((error("average")? - joint).abs() < 1e-3, "{refit}");
    Ok(())
}
