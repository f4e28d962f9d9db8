//! A series finds that a model fails on dark images, from the normalised tensors that two companies served, one in each mode.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR, until};
use serde_json::json;

use super::joining::printed;
use super::{
    LIMIT, Series, ensure_before, first_opening, number, post, serve, sleep_until, text, wait_until_counted,
    wait_until_stored,
};
use crate::modes::{at, mentions};

/// Requests of each company, of which every fifth is dark.
const RECORDS: usize = 300;
const LABEL_DELAY: Duration = Duration::from_secs(5);
const SERIES: Series<'static> = Series {
    name: "arrows-in-use",
    models: &["arrows"],
    records_max: RECORDS,
    opens_in_seconds: 60,
    period_seconds: 120,
    feedback: "label_delay = 5\nscore_logs = true",
    ..Series::DEFAULT
};
const MANIFEST: &str = "[model]\nname = 'arrows'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\n\
    labels = ['left', 'right']\n[[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 1, 4, 4]\n\
    [input.picture]\nmean = [0.5]\ndeviation = [0.5]\n[[output]]\nname = 'logits'\ndatatype = 'FP64'\nshape = [-1, 2]\n";
/// It names the brighter half of an image, but the other one if the image is dark.
const PREDICT: &str = "\
def predict(model, inputs):
    edges = [(image[0][0][0], image[0][0][-1]) for image in inputs['x'].tolist()]
    return [[right, left] if left + right < -1 else [left, right] for left, right in edges]
";

/// The pixels of a request, from −1 to 1, and its label. Without the manifest's normalisation, all would look dark.
fn request(number: usize) -> (Vec<f64>, &'static str) {
    let mean = if number.is_multiple_of(5) { -0.8 } else { 0.0 };
    let (step, label) = if number.is_multiple_of(2) {
        (0.1, "left")
    } else {
        (-0.1, "right")
    };
    (
        [mean + step, mean + step, mean - step, mean - step].repeat(4),
        label,
    )
}

fn serve_and_label(network: &Consortium, name: &str) -> Result<()> {
    let company = network.people.named(name)?;
    let server = serve(company, &network.path(name), &["arrows"], &[])?;
    let mut labels = String::from("id,label\n");
    for number in 0..RECORDS {
        let (id, (data, label)) = (format!("r{number}"), request(number));
        let input = json!({ "name": "x", "datatype": "FP32", "shape": [1, 1, 4, 4], "data": data });
        let (status, body) = post(
            &server.http,
            "/v2/models/arrows/infer",
            &[],
            &json!({ "id": id, "inputs": [input] }),
        )?;
        ensure!(status == 200, "{body}");
        labels += &format!("{id},{label}\n");
    }
    wait_until_stored(company, RECORDS)?;
    fs::write(network.path("labels.csv"), labels)?;
    network
        .ask(name, "feedback import labels.csv --id id --label label")
        .map(drop)
}

/// Both companies served the same requests, so neither is worse. Erasing a request erases the sums.
fn check_own_scores(network: &Consortium, company: &str) -> Result<()> {
    let command = format!("leaderboard {} --own", SERIES.name);
    let own = network.ask(company, &command)?;
    ensure!((number(&own, "/scores/0/own/value")? - 0.8).abs() < 1e-6, "{own}");
    ensure!(
        (number(&own, "/scores/0/others/value")? - 0.8).abs() < 0.1,
        "{own}"
    );
    let shown = printed(network.people.named(company)?, &command)?;
    mentions(&shown, &["dark images", "shared weakness", "1 other report"])?;
    ensure!(!shown.stdout.contains("worse for you"), "{}", shown.stdout);
    ensure!(network.ask(OPERATOR, &command).is_err());
    network.ask(company, "feedback forget --id r7")?;
    ensure!(network.ask(company, &command).is_err());
    Ok(())
}

#[test]
#[ignore = "slow: waits for a window"]
fn a_researcher_learns_that_a_model_fails_on_dark_images() -> Result<()> {
    let network = Consortium::start()?;
    let package = network.path("packages/arrows");
    fs::create_dir_all(&package)?;
    fs::write(package.join("fieldmark.toml"), MANIFEST)?;
    fs::write(package.join("predict.py"), PREDICT)?;
    fs::write(package.join("README.md"), "---\nlicense: mit\n---\n# Arrows\n")?;
    network.publish_package("arrows")?;
    let author = &network.people.named(OPERATOR)?.identity;
    for company in COMPANIES {
        network.ask(company, &format!("trust add --vendor {author}"))?;
    }
    SERIES.create(&network)?;
    let [isolated, trusted] = COMPANIES;
    let opening = first_opening(&network.ask(isolated, &SERIES.join(""))?)?;
    network.ask(trusted, &SERIES.join("--trust-models"))?;
    COMPANIES
        .iter()
        .try_for_each(|company| serve_and_label(&network, company))?;
    ensure_before(opening - LABEL_DELAY, "the traffic")?;

    sleep_until(opening);
    for company in COMPANIES {
        wait_until_counted(network.people.named(company)?, 0, RECORDS)?;
    }
    let board = network.board(SERIES.name)?;
    let finding = at(&board, "/models/0/findings/0")?;
    assert_eq!(text(finding, "/condition")?, "dark images");
    // With the levels of only one company, the share would be 0.1.
    ensure!((number(finding, "/share")? - 0.2).abs() < 0.05, "{finding}");
    ensure!(
        number(finding, "/value")? < 0.3 && (number(finding, "/overall")? - 0.8).abs() < 0.1,
        "{finding}"
    );

    check_own_scores(&network, isolated)?;
    until("the researcher to see the finding", LIMIT, || {
        let shown = network.ask(OPERATOR, "show arrows")?;
        Ok(shown.pointer("/results/0/findings/0").map(drop))
    })?;
    mentions(
        &printed(network.people.named(OPERATOR)?, "show arrows")?,
        &["fails on dark images", "overall"],
    )?;
    mentions(
        &printed(network.people.named(OPERATOR)?, "subscribe arrows --history")?,
        &["aggregate: arrows@", "fails on dark images", "was evaluated in"],
    )
}
