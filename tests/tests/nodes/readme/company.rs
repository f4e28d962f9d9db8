//! A company's whole path on the README's network, from a file to an upgrade. `tests/python/company_path.py` has the steps.

use std::fs;

use anyhow::Result;
use fieldmark_tests::{Programs, prepared, user_cache};

use super::{CLONE, Network};
use crate::python::{python, succeed};

fn follow_path(interface: &str) -> Result<()> {
    let Some(packages) = prepared("FIELDMARK_MODULE") else {
        return Ok(());
    };
    let (programs, scratch) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let root = scratch.path().join("churn");
    let _network = Network(&root);
    let environments = user_cache()?.join("environments");
    fs::create_dir_all(&environments)?;
    let path = std::env::var("PATH").unwrap_or_default();
    succeed(
        python(&programs, scratch.path(), &packages)?
            .env("PATH", format!("{}:{path}", programs.path("").display()))
            .arg(format!("{CLONE}/tests/python/company_path.py"))
            .arg(interface)
            .args([&root, &environments]),
    )
}

#[test]
#[ignore = "slow: six nodes, and downloads Python packages"]
fn the_hints_lead_from_a_file_to_an_upgrade_in_at_most_14_commands() -> Result<()> {
    follow_path("commands")
}

#[test]
#[ignore = "slow: six nodes, and downloads Python packages"]
fn the_module_leads_from_a_file_to_an_upgrade() -> Result<()> {
    follow_path("module")
}
