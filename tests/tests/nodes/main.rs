//! End-to-end tests of nodes: their commands, pages and API, alone and in networks.

mod access;
mod admission;
mod approval;
mod audit;
mod binding;
mod browser;
mod console;
mod contracts;
mod demo;
mod entering;
mod feedback;
mod generators;
mod gguf_in_use;
mod heads;
mod health;
mod hosts;
mod invite_and_identity;
mod invited;
mod issues_and_news;
mod join_over_https;
mod label_check;
mod labelling_in_a_browser;
mod later_exports;
mod leaderboard_attacks;
mod life_of_a_model;
mod live_page_in_a_browser;
mod many_labels;
mod marketplace_in_a_browser;
mod model_kinds;
mod modes;
mod neighbours;
mod overviews;
mod pages_in_a_browser;
mod persons;
mod private_network;
mod proofs;
mod public_network;
mod python;
mod readme;
mod released;
mod restricted;
mod search;
#[expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    dead_code,
    reason = "shared with the tests of providers"
)]
#[path = "../../../node/eval/providers/tests/faults/server.rs"]
mod server;
mod shards;
mod site;
mod sites;
mod sources;
mod tables;
mod texts;
mod torchscript_tokens;
mod transformers;
mod verbs;
mod web_address;
