//! Companies serve a refitted model, and a series scores its published release on their requests, in both modes.

use std::fmt::Write as _;
use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR, torchscript_with_flag};
use serde_json::json;

use super::{
    Series, count, ensure_before, ensure_contains, first_opening, number, post, serve, sleep_until, text,
    wait_until_counted, wait_until_stored,
};
use crate::modes::at;

const RECORDS: usize = 40;
const LABEL_DELAY: Duration = Duration::from_secs(5);
const SERIES: Series<'static> = Series {
    name: "churn-in-use",
    models: &["churn"],
    records_max: RECORDS + 10,
    opens_in_seconds: 60,
    period_seconds: 90,
    feedback: "label_delay = 5",
    ..Series::DEFAULT
};
const REFITTED: &str = "packages/churn-refitted";

/// Writes a classifier whose scores are `scores`, an expression of its input `x`. `keys` are in `[model]`.
fn write_package(network: &Consortium, path: &str, keys: &str, scores: &str) -> Result<()> {
    let folder = network.path(path);
    fs::create_dir_all(&folder)?;
    let code = format!(
        "class Net(Module):\n  __parameters__ = []\n  __buffers__ = []\n  flag : bool\n  \
         def forward(self: __torch__.Net,\n    x: Tensor) -> Tensor:\n    return {scores}\n"
    );
    torchscript_with_flag(&folder.join("model.pt"), &code)?;
    let manifest = format!(
        "[model]\nname = 'churn'\n{keys}\nruntime = 'torchscript'\nartifact = 'model.pt'\nlabels = ['no', 'yes']\n\
         [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\n\
         [[output]]\nname = 'scores'\ndatatype = 'FP32'\nshape = [-1, 2]\n[sample]\nfile = 'sample.json'\n"
    );
    fs::write(folder.join("fieldmark.toml"), manifest)?;
    fs::write(folder.join("sample.json"), r#"{"x": [[0.0, 1.0]]}"#)?;
    Ok(fs::write(
        folder.join("README.md"),
        "---\nlicense: mit\n---\n# Churn\n",
    )?)
}

/// Publishes a model that is correct on every request, and writes a refitted one that is correct on none.
fn write_models(network: &Consortium) -> Result<()> {
    write_package(network, "packages/churn", "version = '1.0.0'", "torch.clone(x)")?;
    network.publish_package("churn")?;
    let shown = network.ask(OPERATOR, "show churn")?;
    let keys = format!(
        "version = '1.0.0+refitted'\nrefitted = true\nrefitted_from = '{}'",
        text(&shown, "/id")?
    );
    write_package(network, REFITTED, &keys, "torch.mul(x, -1.)")
}

fn ensure_refused(network: &Consortium, line: &str, reason: &str) -> Result<()> {
    let output = network.run(OPERATOR, line)?;
    ensure!(
        output.code != Some(0) && output.stderr.contains(reason),
        "{output:?}"
    );
    Ok(())
}

/// Serves and labels a company's requests.
fn send(network: &Consortium, company: &str, address: &str) -> Result<()> {
    let mut labels = String::from("id,label\n");
    for request in 0..RECORDS {
        let inputs = json!([{ "name": "x", "datatype": "FP32", "shape": [1, 2], "data": [0, request + 1] }]);
        let body = json!({ "id": format!("r{request}"), "inputs": inputs });
        let (status, response) = post(address, "/v2/models/churn/infer", &[], &body)?;
        ensure!(status == 200, "{response}");
        writeln!(labels, "r{request},yes")?;
    }
    wait_until_stored(network.people.named(company)?, RECORDS)?;
    fs::write(network.path("labels.csv"), labels)?;
    network.ask(company, "feedback import labels.csv --id id --label label")?;
    Ok(())
}

/// The company itself sees the refitted model's predictions, and finds its requests under either name.
fn check_local_results(network: &Consortium, company: &str) -> Result<()> {
    let shown = network.ask(company, "feedback show")?;
    let labelled = count(&shown, "/tallies/0/labelled")?;
    ensure!(
        labelled == RECORDS && count(&shown, "/tallies/0/correct")? == 0,
        "{shown}"
    );
    for name in ["churn", "churn-refitted"] {
        let scored = network.ask(company, &format!("evaluate churn --dataset feedback:{name}"))?;
        let overall = at(&scored, "/models/0/overall")?;
        ensure!(
            number(overall, "/records")? == RECORDS as f64 && number(overall, "/value")? == 1.0,
            "{scored}"
        );
    }
    Ok(())
}

#[test]
#[ignore = "slow: waits for windows"]
fn a_series_scores_the_published_release_on_a_refitted_models_requests() -> Result<()> {
    let network = Consortium::start()?;
    write_models(&network)?;
    let package = network.path(REFITTED).to_string_lossy().into_owned();
    let mut servers = Vec::new();
    for company in COMPANIES {
        let owner = network.people.named(company)?;
        servers.push(serve(owner, &network.path(company), &[&package], &[])?);
    }
    SERIES.create(&network)?;
    let [isolated, trusted] = COMPANIES;
    let opening = first_opening(&network.ask(isolated, &SERIES.join(""))?)?;
    network.ask(trusted, &SERIES.join("--trust-models"))?;
    for (company, server) in COMPANIES.iter().zip(&servers) {
        send(&network, company, &server.http)?;
    }
    ensure_before(opening - LABEL_DELAY, "the traffic")?;
    check_local_results(&network, isolated)?;

    sleep_until(opening);
    for company in COMPANIES {
        wait_until_counted(network.people.named(company)?, 0, RECORDS)?;
    }
    ensure_contains(at(&network.board(SERIES.name)?, "/models/0/slices/field")?, 1.0)
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_refitted_model_is_published_only_on_request_and_enters_no_task() -> Result<()> {
    let network = Consortium::start()?;
    write_models(&network)?;
    let publish = format!("publish {REFITTED}");
    ensure_refused(&network, &publish, "--allow-private-data")?;
    network.ask(
        OPERATOR,
        &format!("import packages/copy --license mit --from {REFITTED}/model.pt"),
    )?;
    let copy = fs::read_to_string(network.path("packages/copy/fieldmark.toml"))?;
    ensure!(copy.contains("refitted_from"), "{copy}");

    network.ask(OPERATOR, &format!("{publish} --allow-private-data"))?;
    network.ask(OPERATOR, "pull churn@1.0.0+refitted --out pulled")?;
    ensure_refused(&network, "publish ./pulled", "--allow-private-data")?;
    let series = Series {
        models: &["churn@1.0.0+refitted"],
        ..SERIES
    };
    fs::write(network.path("series.toml"), series.text(network.identities()?))?;
    ensure_refused(
        &network,
        "challenge create series.toml",
        "no private task scores it",
    )
}
