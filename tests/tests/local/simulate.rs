//! What an operator does before a challenge, in an empty folder: examples of the program, a plan, simulations and their parts.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use fieldmark_tests::Programs;
use serde_json::Value;

/// Runs the program in a folder: exit code, output, and what it said beside it.
fn run(folder: &Path, line: &str) -> Result<(i32, String, String)> {
    let programs = Programs::beside_this_test()?;
    let mut command = programs.fieldmark();
    command
        .current_dir(folder)
        .env("FIELDMARK_DATA", folder.join("none"));
    let output = command.args(line.split(' ')).output()?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ok((
        output.status.code().unwrap_or(-1),
        text(&output.stdout),
        text(&output.stderr),
    ))
}

fn done(folder: &Path, line: &str) -> Result<(String, String)> {
    let (code, output, said) = run(folder, line)?;
    ensure!(code == 0, "{line}: exit {code}: {said}");
    Ok((output, said))
}

fn refused(folder: &Path, line: &str, words: &str) -> Result<()> {
    let (code, _, said) = run(folder, line)?;
    ensure!(code != 0 && said.contains(words), "{line}: exit {code}: {said}");
    Ok(())
}

#[test]
fn an_operator_asks_in_an_empty_folder_whether_models_will_be_told_apart() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    ensure!(done(folder, "simulate --list")?.0.contains("hospitals"));
    done(folder, "simulate --example hospitals --out .")?;
    refused(folder, "simulate --example hospitals --out .", "already exists")?;
    let (plan, _) = done(
        folder,
        "challenge plan wards.toml --sites sites.csv --epsilon 1,2,4 --gap 0.007 --json",
    )?;
    let plan: Value = serde_json::from_str(&plan)?;
    let rows = plan["epsilons"].as_array().map_or(&[][..], Vec::as_slice);
    ensure!(
        rows.len() == 3 && rows.iter().all(|row| row["separable"] == false),
        "{plan}"
    );
    ensure!(
        plan["sites"]["records"] == 7_200 && plan["verdict"]["separable"] == false,
        "{plan}"
    );
    let play = "simulate --from wards.toml --sites sites.csv --gap 0.007 --windows 2";
    done(folder, &format!("{play} --seed 1 --seeds 30 --out whole"))?;
    for (at, seeds) in [("a", "--seed 21 --seeds 10"), ("b", "--seed 1 --seeds 20")] {
        done(folder, &format!("{play} {seeds} --out {at}"))?;
    }
    done(folder, "simulate merge a b --out merged")?;
    let mut files = 0;
    for file in fs::read_dir(folder.join("whole"))? {
        let name = file?.file_name();
        let read = |part: &str| fs::read(folder.join(part).join(&name));
        ensure!(read("whole")? == read("merged")?, "{} differs", name.display());
        files += 1;
    }
    ensure!(files >= 4, "{files} files");
    refused(folder, "simulate merge a a", "seed 21")
}

#[test]
#[ignore = "slow: many runs or records"]
fn options_take_effect_or_say_that_they_do_not() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    done(folder, "simulate --example field --out .")?;
    let small = fs::read_to_string(folder.join("field.toml"))?.replace("100000", "2000");
    fs::write(folder.join("field.toml"), small)?;
    let (_, said) = done(folder, "simulate field.toml --seeds 3")?;
    ensure!(said.contains("--seeds"), "{said}");
    done(folder, "simulate --example smoke --out .")?;
    let (_, said) = done(folder, "simulate smoke.toml --out report")?;
    ensure!(said.contains("--out"), "{said}");
    refused(folder, "simulate smoke", "--example smoke")?;
    refused(
        folder,
        "simulate smoke.toml --windows 2",
        "--windows applies only when rehearsing a challenge",
    )?;
    done(folder, "simulate --example hospitals --out .")?;
    refused(folder, "simulate wards.toml", "--sites")?;
    refused(folder, "simulate wards.toml --sites 80,80,200 --gap 0.4", "--gap")?;
    let (few, _) = done(folder, "challenge plan wards.toml --sites 80,200,2000 --json")?;
    ensure!(few.contains("never released: 3 sites"), "{few}");
    refused(
        folder,
        "simulate --from wards.toml --sites 80,200 --log events",
        "--log",
    )
}
