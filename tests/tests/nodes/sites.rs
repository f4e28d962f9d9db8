//! Four hospitals with very different shares of positives, and a model that only recognises the hospital.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result};
use fieldmark_tests::{Consortium, OPERATOR};
use serde_json::{Value, json};

const HOSPITALS: [&str; 4] = ["north", "south", "east", "west"];
/// Each hospital's number of rows, which identifies it in this test, and its positives in every 100.
const CASES: [(u32, u32); 4] = [(3_000, 8), (3_600, 55), (4_200, 8), (4_800, 55)];

/// Publishes a model whose score is one column.
fn publish(network: &Consortium, name: &str, column: usize) -> Result<()> {
    let package = network.path(&format!("packages/{name}"));
    fs::create_dir_all(&package)?;
    let manifest = format!(
        "[model]\nname = '{name}'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\nlabels = ['no', 'yes']\n\
         [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\ncolumns = ['ward', 'marker']\n\
         [[output]]\nname = 'logits'\ndatatype = 'FP64'\nshape = [-1, 2]\n"
    );
    fs::write(package.join("fieldmark.toml"), manifest)?;
    fs::write(package.join("README.md"), "---\nlicense: mit\n---\n# Risk\n")?;
    let code = format!(
        "def predict(model, inputs):\n    return [[0.0, row[{column}]] for row in inputs['x'].tolist()]\n"
    );
    fs::write(package.join("predict.py"), code)?;
    network.publish_package(name)
}

/// `ward` follows the hospital's share of positives, and `marker` a patient's label, with an AUROC of 0.68 within each hospital.
fn register(network: &Consortium, hospital: &str, (rows, positives): (u32, u32)) -> Result<()> {
    let uniform = |at: u32, step: f64| (f64::from(at) * step).fract();
    let row = |at: u32| {
        let is_positive = at * 37 % 100 < positives;
        let ward = uniform(at, 0.618_033_989) + if positives > 50 { 0.5 } else { -3.0 };
        let marker = 5.0 * uniform(at, 0.414_213_562) + f64::from(u8::from(is_positive)) - 3.0;
        format!(
            "{hospital}{at},{},{ward:.4},{marker:.4}\n",
            if is_positive { "yes" } else { "no" }
        )
    };
    let text: String = (0..rows).map(row).collect();
    fs::write(
        network.path(&format!("{hospital}.csv")),
        format!("id,label,ward,marker\n{text}"),
    )?;
    network
        .ask(
            hospital,
            &format!("data add {hospital}.csv --name patients --budget 20"),
        )
        .map(drop)
}

fn hold(network: &Consortium, name: &str, keys: &str) -> Result<Value> {
    let keys = format!(
        "models = ['hospital', 'patient']\nmetric = 'auroc'\npositive = 'yes'\nrecords_max = 5000\nwindow_seconds = 600\n{keys}\n\
         [[class]]\nname = 'no'\n[[class]]\nname = 'yes'\nshare = [0.05, 0.15]"
    );
    network.draft(name, &keys)?;
    let file = network.path(&format!("{name}.toml"));
    fs::write(
        &file,
        fs::read_to_string(&file)?.replace("epsilon = 1.0", "epsilon = 10.0"),
    )?;
    network.create_drafted(name)?;
    for (hospital, (_, positives)) in HOSPITALS.into_iter().zip(CASES) {
        let join = format!("challenge join {name} --dataset patients --trust-models");
        let joined = network.run(hospital, &join)?.success()?;
        assert_eq!(joined.stdout.contains("55%"), positives == 55, "{joined:?}");
    }
    network.board(name)
}

fn number(value: &Value, pointer: &str) -> Result<f64> {
    value
        .pointer(pointer)
        .and_then(Value::as_f64)
        .with_context(|| format!("no {pointer} in {value}"))
}

#[test]
#[ignore = "slow: six nodes and two challenges"]
fn the_model_that_recognises_the_hospital_wins_only_when_sites_are_pooled() -> Result<()> {
    let network = Consortium::with_companies(&HOSPITALS)?;
    publish(&network, "hospital", 0)?;
    publish(&network, "patient", 1)?;
    for (hospital, case) in HOSPITALS.into_iter().zip(CASES) {
        register(&network, hospital, case)?;
    }

    // The hospitals have 240, 1,980, 336 and 2,640 positives, in 15,600 rows. Those beyond the limit still count as records.
    let pooled = hold(&network, "pooled", "positives_max = 2020")?;
    assert_eq!(
        pooled.pointer("/models/0/name"),
        Some(&json!("hospital@1.0.0")),
        "{pooled}"
    );
    assert!(
        (number(&pooled, "/records/value")? - 15_600.0).abs() < 200.0,
        "{pooled}"
    );
    assert!(
        (number(&pooled, "/class_shares/1/share/value")? - 0.333).abs() < 0.02,
        "{pooled}"
    );
    assert!(number(&pooled, "/influence")? > 0.1);
    check_reservations(&network)?;

    let within = hold(&network, "within", "per_site = true")?;
    assert_eq!(
        within.pointer("/sites/winner"),
        Some(&json!("patient@1.0.0")),
        "{within}"
    );
    assert_eq!(within.pointer("/models/0/rank"), Some(&json!([1, 1])));
    for (row, expected) in [0.68, 0.5].into_iter().enumerate() {
        assert!(
            (number(&within, &format!("/models/{row}/score"))? - expected).abs() < 0.06,
            "{within}"
        );
    }
    let text = within.to_string();
    let mut words = text.split(|letter: char| !letter.is_alphabetic());
    assert!(!words.any(|word| HOSPITALS.contains(&word)), "{within}");
    let mut own_rows = BTreeSet::new();
    for (hospital, (rows, _)) in HOSPITALS.into_iter().zip(CASES) {
        let site = own_site(&network, hospital)?;
        let records = number(&within, &format!("/sites/sites/{}/records", site - 1))?;
        assert!(
            (records - f64::from(rows)).abs() < 200.0,
            "{hospital} is not site {site}: {within}"
        );
        own_rows.insert(site);
    }
    assert_eq!(own_rows.len(), 4);

    network
        .run(OPERATOR, "leaderboard within --proof within.proof")?
        .success()?;
    let verified = network.ask(OPERATOR, "verify within.proof")?;
    assert_eq!(verified.pointer("/board/sites"), within.get("sites"));
    Ok(())
}

/// The page and the export of the pooled leaderboard carry its reservations.
fn check_reservations(network: &Consortium) -> Result<()> {
    let expected = [
        "records of different companies",
        "the data contract expects 5% to 15%",
        "only if every company was honest",
    ];
    network
        .run(OPERATOR, "leaderboard pooled --html pooled.html")?
        .success()?;
    let page = fs::read_to_string(network.path("pooled.html"))?;
    assert!(expected.iter().all(|phrase| page.contains(phrase)), "{page}");
    network
        .run(OPERATOR, "leaderboard pooled --format csv --out pooled.csv")?
        .success()?;
    let table = fs::read_to_string(network.path("pooled.csv"))?;
    assert!(
        expected[1..].iter().all(|phrase| table.contains(phrase)),
        "{table}"
    );
    Ok(())
}

/// The number of a hospital's row, once it has fetched the proof that its report was counted.
fn own_site(network: &Consortium, hospital: &str) -> Result<u64> {
    for _ in 0..600 {
        let receipt = network.ask(hospital, "challenge receipt within")?;
        if let Some(site) = receipt.pointer("/inclusion/group").and_then(Value::as_u64) {
            return Ok(site);
        }
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    anyhow::bail!("{hospital} has no proof of inclusion")
}
