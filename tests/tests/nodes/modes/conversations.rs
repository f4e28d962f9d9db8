//! Stored conversations with a system prompt and tools, in `evaluate` and in a challenge.

use std::fs;

use anyhow::Result;
use fieldmark_tests::OPERATOR;
use serde_json::json;

use super::relay::joined;
use super::{ACME, GLOBEX, mentions, refused, with_classifier};
use crate::server::{Faulty, says};

const KEYS: &str = "task = 'task.toml'\nrecords_max = 100\nwindow_seconds = 600";
const NOTES: [&str; 2] = [
    "5 of 35 records have no usable conversation",
    "15 of 30 conversations define tools",
];

/// Twenty conversations end with `billing`, ten with `delivery` and five with a tool call. Every second one defines a tool.
fn conversation(id: usize) -> String {
    let tool = json!({ "type": "function", "function": { "name": "find_order" } });
    let last = match id {
        ..20 => json!({ "role": "assistant", "content": "billing" }),
        20..30 => json!({ "role": "assistant", "content": "delivery" }),
        _ => json!({ "role": "assistant", "tool_calls": [tool] }),
    };
    let system = json!({ "role": "system", "content": "Name the team that handles this support ticket." });
    let user = json!({ "role": "user", "content": format!("Ticket {id}") });
    format!(
        "{}\n",
        json!({ "id": id, "messages": [system, user, last], "tools": vec![tool; id % 2] })
    )
}

#[test]
#[ignore = "slow: waits for nodes"]
fn a_join_reads_conversations_as_evaluate_does_and_names_what_it_omits() -> Result<()> {
    let (network, server) = (with_classifier()?, Faulty::start(|_, _| says("billing")));
    fs::write(
        network.path("chats.jsonl"),
        String::from_iter((0..35).map(conversation)),
    )?;
    let options = format!("--dataset chats.jsonl --endpoint {}", server.url());
    mentions(
        &network.run(ACME, &format!("evaluate smol {options} --save-task task.toml"))?,
        &NOTES,
    )?;

    network.draft("mixed", &format!("{KEYS}\nmodels = ['keywords']"))?;
    refused(
        &network,
        OPERATOR,
        "challenge create mixed.toml",
        &["cannot continue"],
    )?;

    let keys = format!("{KEYS}\nmodels = ['external:smol']\n[[pin]]\nmodel = 'external:smol'");
    network.create("chats", &keys)?;
    let join = format!("challenge join chats --trust-models {options}");
    assert_eq!(joined(&network, ACME, &join)?.0.values[..2], [30, 20]);
    mentions(&network.run(GLOBEX, &join)?, &NOTES)?;

    let file = fs::read_to_string(network.path("chats.toml"))?;
    let costly = file
        .replace("'chats'", "'costly'")
        .replace("epsilon = 1.0", "epsilon = 20.0");
    fs::write(network.path("costly.toml"), costly)?;
    mentions(
        &network.run(OPERATOR, "challenge create costly.toml")?,
        &["raise `epsilon_max` in config.toml from its default of 10 to 20"],
    )
}
