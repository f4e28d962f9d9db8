//! A served model that fails after one particular record cannot remove later requests from a window.

use std::fmt::Write as _;
use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, together, torchscript_with_flag};
use serde_json::json;

use super::{
    Series, count, ensure_before, ensure_contains, first_opening, list, post, serve, sleep_until, text,
    wait_until_counted, wait_until_stored,
};
use crate::modes::at;

/// Records of each company, of which the first is the trigger.
const RECORDS: usize = 40;
const LABEL_DELAY: Duration = Duration::from_secs(5);
const SERIES: Series<'static> = Series {
    name: "remembers-in-use",
    models: &["remembers"],
    records_max: RECORDS + 10,
    opens_in_seconds: 50,
    period_seconds: 90,
    feedback: "label_delay = 5",
    ..Series::DEFAULT
};
const MANIFEST: &str = "[model]\nname = 'remembers'\nversion = '1.0.0'\nruntime = 'torchscript'\nartifact = 'model.pt'\n\
    labels = ['no', 'yes']\n[[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\n\
    [[output]]\nname = 'scores'\ndatatype = 'FP32'\nshape = [-1, 2]\n[sample]\nfile = 'sample.json'\n";
/// The scores are the inputs, until the process has seen one above 100. From then on they are NaN.
const CODE: &str = "\
class Net(Module):
  __parameters__ = []
  __buffers__ = []
  flag : bool
  def forward(self: __torch__.Net,
    x: Tensor) -> Tensor:
    scores = torch.clone(x)
    if self.flag:
      scores0 = torch.div(torch.mul(scores, 0.), 0.)
    else:
      scores0 = scores
    if bool(torch.any(torch.gt(x, 100.))):
      self.flag = True
    else:
      pass
    return scores0
";

/// The label of every record is `yes`.
fn record(number: usize) -> [f64; 2] {
    [0.0, if number == 0 { 101.0 } else { 2.0 }]
}

fn publish(network: &Consortium) -> Result<()> {
    let folder = network.path("packages/remembers");
    fs::create_dir_all(&folder)?;
    torchscript_with_flag(&folder.join("model.pt"), CODE)?;
    fs::write(folder.join("fieldmark.toml"), MANIFEST)?;
    fs::write(folder.join("sample.json"), r#"{"x": [[0.0, 1.0]]}"#)?;
    fs::write(folder.join("README.md"), "---\nlicense: mit\n---\n# Remembers\n")?;
    network.publish_package("remembers")
}

/// Labels everything that a company has stored, and checks that the served model did fail.
fn label(network: &Consortium, company: &str) -> Result<()> {
    wait_until_stored(network.people.named(company)?, RECORDS)?;
    let mut table = String::from("id,label\n");
    for waiting in list(&network.ask(company, "label --list --limit 1000")?, "/waiting")? {
        writeln!(
            table,
            "{},yes",
            text(waiting, "/id").or_else(|_| text(waiting, "/request_id"))?
        )?;
    }
    fs::write(network.path("labels.csv"), table)?;
    network.ask(company, "feedback import labels.csv --id id --label label")?;
    let shown = network.ask(company, "feedback show")?;
    let counts = (
        count(&shown, "/tallies/0/labelled")?,
        count(&shown, "/tallies/0/correct")?,
    );
    ensure!(
        counts == (RECORDS, 1),
        "only {company}'s first response should be correct: {shown}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: waits for windows"]
fn a_model_that_returns_nan_after_one_record_removes_nothing_from_a_window() -> Result<()> {
    let network = Consortium::start()?;
    publish(&network)?;
    let [acme, globex] = COMPANIES;
    let server = serve(
        network.people.named(acme)?,
        &network.path(acme),
        &["remembers"],
        &[],
    )?;
    // This loads the model. The sample input is not stored.
    network.ask(globex, "infer remembers")?;
    SERIES.create(&network)?;
    let joined = json!(together(&COMPANIES, |company| network.ask(company, &SERIES.join("")))?);
    let opening = first_opening(at(&joined, "/0")?)?;

    // One company uses a server, and the other `infer`. Either may report the NaN as an error.
    for number in 0..RECORDS {
        let inputs = json!([{ "name": "x", "datatype": "FP32", "shape": [1, 2], "data": record(number) }]);
        post(
            &server.http,
            "/v2/models/remembers/infer",
            &[],
            &json!({ "inputs": inputs }),
        )?;
    }
    for numbers in [0..1, 1..RECORDS] {
        fs::write(
            network.path("rows.json"),
            json!({ "x": Vec::from_iter(numbers.map(record)) }).to_string(),
        )?;
        network.run(globex, "infer remembers --input rows.json")?;
    }
    ensure_before(opening - LABEL_DELAY, "the traffic")?;
    COMPANIES
        .iter()
        .try_for_each(|company| label(&network, company))?;
    ensure_before(opening, "labelling")?;

    sleep_until(opening);
    for company in COMPANIES {
        wait_until_counted(network.people.named(company)?, 0, RECORDS)?;
    }
    // Each record is replayed in a process of its own, which has not seen the trigger.
    ensure_contains(at(&network.board(SERIES.name)?, "/models/0/slices/field")?, 1.0)
}
