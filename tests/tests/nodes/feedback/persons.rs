//! Requests that name their person, in a series that is joined with a population.

use anyhow::{Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, until};
use serde_json::json;

use super::tickets::{TRIAGE, Ticket};
use super::{
    EPSILON, LIMIT, Series, count, ensure_before, first_opening, list, post, serve, wait_until_stored,
};
use crate::modes::mentions;
use crate::persons::lacks;

const ACME: &str = COMPANIES[0];
const SERIES: Series<'static> = Series {
    opens_in_seconds: 25,
    period_seconds: 12,
    keys: "per_person = true",
    ..Series::DEFAULT
};

#[test]
#[ignore = "slow: waits for windows"]
fn a_person_has_one_request_in_a_window_and_one_budget_with_their_rows() -> Result<()> {
    let network = Consortium::start()?;
    TRIAGE.publish(&network)?;
    let acme = network.people.named(ACME)?;
    let server = serve(acme, &network.path("server"), &["triage"], &[])?;
    std::fs::write(
        network.path("orders.csv"),
        "customer,text,label\nKUNDE-1,Hello,billing\nkunde-1,Again,billing\n",
    )?;
    network.ask(
        ACME,
        &format!(
            "data add orders.csv --name orders --person customer --population customers --budget {EPSILON}"
        ),
    )?;
    SERIES.create(&network)?;
    let joined = network.ask(ACME, &SERIES.join("--trust-models"))?;
    for ticket in (0..40).map(Ticket) {
        let body = json!({ "inputs": [{ "name": "text", "datatype": "BYTES", "shape": [1], "data": [ticket.text()] }] });
        let person = format!("kunde-{}", ticket.0 % 7);
        // Every fifth request names nobody.
        let headers = Vec::from_iter((ticket.0 % 5 > 0).then_some(("X-Fieldmark-Person", person.as_str())));
        ensure!(post(&server.http, "/v2/models/triage/infer", &headers, &body)?.0 == 200);
    }
    wait_until_stored(acme, 40)?;
    ensure_before(first_opening(&joined)?, "serving")?;
    let window = until("the first window to be charged", LIMIT, || {
        let windows = acme.ask(&["feedback", "windows"])?;
        Ok(list(&windows, "/windows")?
            .first()
            .filter(|_| network.charges(ACME).is_ok_and(|charges| charges > 0))
            .cloned())
    })?;
    assert_eq!(count(&window, "/records")?, 7);
    let budgets = network.ask(ACME, "budget")?;
    assert_eq!(
        (
            list(&budgets, "/budgets")?.len(),
            count(&budgets, "/budgets/0/population/persons")?
        ),
        (1, 7)
    );
    let preview = network.run(ACME, &SERIES.join("--trust-models --dry-run"))?;
    mentions(
        &preview,
        &["7 of the 7 persons", "8 of your stored requests name no person"],
    )?;
    server.stop()?;
    crate::persons::lacks_outside_snapshots("kunde-", &network.path("nodes"))?;
    ["server", "acme.log"]
        .into_iter()
        .try_for_each(|name| lacks("kunde-", &network.path(name)))
}
