//! Text generators in safetensors, from a directory to a leaderboard. The models are tiny and random.
//!
//! What this guards: responses that differ from transformers' `generate`; a chat template that reads the clock; request fields
//! that are ignored; private records that run out of time.

use std::time::Duration;

use anyhow::{Result, ensure};
use fieldmark_tests::{
    COMPANIES, Consortium, Programs, prepared, transformers_script, until, with_transformers,
};
use serde_json::{Value, json};

use crate::modes::at;
use crate::modes::relay::joined;

#[test]
#[ignore = "slow: downloads Python packages"]
fn a_generator_equals_generate_for_openai_clients_and_reaches_a_leaderboard() -> Result<()> {
    let programs = with_transformers(&Programs::beside_this_test()?);
    let Some((programs, clients)) = programs.zip(prepared("FIELDMARK_CLIENTS")) else {
        return Ok(());
    };
    let (network, [isolated, trusted]) = (Consortium::with_programs(&programs, &COMPANIES)?, COMPANIES);
    let hub = network.path("hub");
    transformers_script(
        &programs,
        "compare/generators.py",
        &[&hub.to_string_lossy(), &clients.to_string_lossy()],
    )?;
    network.publish("tiny", &hub.join("chat"))?;
    network.create(
        "questions",
        "models = ['tiny']\nrecords_max = 6\nwindow_seconds = 900",
    )?;

    let join = "challenge join questions --dataset hub/questions.csv";
    let (sums, _) = joined(&network, trusted, &format!("{join} --trust-models"))?;
    ensure!(sums.values.starts_with(&[6, 4]), "{sums:?}");
    network.ask(isolated, join)?;
    let own = until("the records to be scored", Duration::from_secs(600), || {
        let own = at(
            &network.ask(isolated, "challenge show questions")?,
            "/contribution",
        )?
        .clone();
        let is_scored = own.get("counts").is_some_and(Value::is_object);
        Ok((is_scored || at(&own, "/state")? == "failed").then_some(own))
    })?;
    let models = json!([{ "model": "tiny@1.0.0", "failed": 0 }]);
    ensure!(
        at(&own, "/mode")? == "isolated" && own.pointer("/counts/models") == Some(&models),
        "{own}"
    );
    let board = network.board("questions")?;
    ensure!(at(&board, "/contributors")? == 2, "{board}");
    Ok(())
}
