//! End-to-end tests of the commands that work on one machine: evaluate, serve, compress, explain, export and simulate.

mod advice;
mod clients;
mod compress;
mod evaluate;
mod evaluate_findings;
mod evaluate_groups;
mod evaluate_kinds;
mod evaluate_language_models;
mod evaluate_partly_labelled;
mod evaluate_roles;
mod evaluate_sites;
mod evaluate_weights;
mod explain;
mod export;
mod exported_programs;
mod frameworks;
mod gpus;
mod input_drift;
mod language_models;
mod last_layer;
mod many_cpus;
mod refit;
mod resume;
#[expect(dead_code, reason = "shared with the tests of providers")]
#[path = "../../../node/eval/providers/tests/faults/server.rs"]
mod server;
mod side_by_side;
mod simulate;
mod snapshots;
mod trust;
mod version;
