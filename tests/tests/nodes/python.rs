//! The Python module as the wheel installs it: its own tests, its examples beside a running demo, and the guide's
//! notebooks.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fieldmark_tests::{Consortium, OPERATOR, Programs, until};
use rustix::process::{Pid, Signal, kill_process};

/// Where `cargo xtask test` has put what the examples import.
const MODULE: &str = "FIELDMARK_MODULE";
const DEMO_MAX: Duration = Duration::from_secs(180);

fn here(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Python with the module as the wheel lays it out, in `folder`: its files, and beside them the programs in `bin`.
pub(crate) fn python(programs: &Programs, folder: &Path, packages: &Path) -> Result<Command> {
    let module = folder.join("site/fieldmark");
    fs::create_dir_all(&module)?;
    symlink(programs.path(""), module.join("bin"))?;
    for file in fs::read_dir(here("../python/fieldmark"))? {
        let file = file?;
        if file.file_type()?.is_file() {
            fs::copy(file.path(), module.join(file.file_name()))?;
        }
    }
    let mut python = fieldmark_tests::python3(programs)?;
    python
        .current_dir(folder)
        .env(
            "PYTHONPATH",
            std::env::join_paths([folder.join("site").as_path(), packages])?,
        )
        .env("JUPYTER_PATH", packages.join("share/jupyter"))
        .env("HOME", folder);
    Ok(python)
}

/// Runs a program to its end, which must be a good one.
pub(crate) fn succeed(command: &mut Command) -> Result<()> {
    let done = command.output().context("cannot start python3")?;
    let (said, errors) = (
        String::from_utf8_lossy(&done.stdout),
        String::from_utf8_lossy(&done.stderr),
    );
    ensure!(done.status.success(), "{said}\n{errors}");
    Ok(())
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn models_answer_as_in_python_and_interpreters_share_a_node() -> Result<()> {
    let Some(packages) = fieldmark_tests::prepared(MODULE) else {
        return Ok(());
    };
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let mut python = python(&programs, folder.path(), &packages)?;
    let tests = ["-m", "unittest", "discover", "--start-directory"];
    succeed(python.args(tests).arg(here("python")))
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn saved_models_predict_as_in_their_own_libraries() -> Result<()> {
    let Some(packages) = fieldmark_tests::prepared(MODULE) else {
        return Ok(());
    };
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    succeed(converting(&programs, folder.path(), &packages)?.arg(here("python/saved_models.py")))
}

#[test]
#[ignore = "slow: downloads Python packages, and converts dozens of models"]
fn a_sample_of_conversions_predicts_as_the_originals_on_every_route() -> Result<()> {
    differential(&["--sample=36", "--seed=1"])
}

#[test]
#[ignore = "slow: downloads Python packages, and converts a thousand models"]
fn every_conversion_predicts_as_its_original_on_every_route() -> Result<()> {
    differential(&[])
}

fn differential(options: &[&str]) -> Result<()> {
    let Some(packages) = fieldmark_tests::prepared(MODULE) else {
        return Ok(());
    };
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let mut python = converting(&programs, folder.path(), &packages)?;
    python.env("OMP_NUM_THREADS", "1");
    succeed(python.arg(here("python/differential.py")).args(options))
}

#[test]
#[ignore = "slow: downloads MLflow, and converts ten models"]
fn the_scoring_client_of_mlflow_gets_what_mlflow_predicts() -> Result<()> {
    let [Some(packages), Some(mlflow)] = [MODULE, "FIELDMARK_MLFLOW"].map(fieldmark_tests::prepared) else {
        return Ok(());
    };
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let mut python = converting(&programs, folder.path(), &packages)?;
    let path = std::env::join_paths([folder.path().join("site"), packages, mlflow])?;
    python
        .env("PYTHONPATH", path)
        .env("MLFLOW_DISABLE_TELEMETRY", "true");
    succeed(python.arg(here("mlflow/scoring.py")))
}

#[test]
#[ignore = "slow: downloads pyarrow"]
fn a_data_frame_gives_the_same_result_through_parquet_and_csv() -> Result<()> {
    let [Some(packages), Some(arrow)] = [MODULE, "FIELDMARK_ARROW"].map(fieldmark_tests::prepared) else {
        return Ok(());
    };
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let mut python = converting(&programs, folder.path(), &packages)?;
    let path = std::env::join_paths([folder.path().join("site"), packages, arrow])?;
    succeed(python.env("PYTHONPATH", path).arg(here("python/typed_frames.py")))
}

/// As [`python`]. The converter's environment is kept between runs, but its results are not.
fn converting(programs: &Programs, folder: &Path, packages: &Path) -> Result<Command> {
    let environments = fieldmark_tests::user_cache()?.join("environments");
    fs::create_dir_all(&environments)?;
    fs::create_dir_all(folder.join("cache/fieldmark"))?;
    symlink(environments, folder.join("cache/fieldmark/environments"))?;
    let mut python = python(programs, folder, packages)?;
    python.env("XDG_CACHE_HOME", folder.join("cache"));
    Ok(python)
}

#[test]
#[ignore = "slow: downloads Python packages, and converts fifteen models"]
fn a_company_finds_the_best_model_for_its_file_and_serves_it_by_column_name() -> Result<()> {
    let [Some(packages), Some(clients)] = [MODULE, "FIELDMARK_CLIENTS"].map(fieldmark_tests::prepared) else {
        return Ok(());
    };
    let tables = here("../../shared/data/tables");
    if !tables.is_dir() {
        fieldmark_tests::skip("../shared/data not found");
        return Ok(());
    }
    let (programs, network) = (
        Programs::beside_this_test()?,
        Consortium::with_companies(&["acme"])?,
    );
    let homes = [OPERATOR, "acme"].map(|name| network.path("nodes").join(name));
    let mut python = converting(&programs, &network.path("market"), &packages)?;
    succeed(
        python
            .arg(here("python/market.py"))
            .arg(tables)
            .args(homes)
            .arg(clients),
    )
}

#[test]
#[ignore = "slow: downloads Python packages, and runs six nodes"]
fn the_findings_notebook_and_all_three_roles_work_from_python() -> Result<()> {
    let Some(packages) = fieldmark_tests::prepared(MODULE) else {
        return Ok(());
    };
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let mut python = python(&programs, folder.path(), &packages)?;
    python.env("TMPDIR", folder.path());
    succeed(
        python
            .arg(here("python/drive_findings.py"))
            .arg(here("../docs/examples/findings.ipynb")),
    )
}

/// Has the demo's operator pose the challenge that the example of `join` takes part in.
fn pose_another(programs: &Programs, folder: &Path) -> Result<()> {
    let first = fs::read_to_string(folder.join("tour/digits-in-the-field.toml"))?;
    let committee = first.split_once("committee = [").context("no committee")?.1;
    let (committee, _) = committee.split_once(']').context("a committee without an end")?;
    let spec = format!(
        "name = \"digits-by-night\"\nclean_slice = \"clean\"\nmodels = [\"digits-cnn\"]\ncommittee = [{committee}]\n\
         epsilon = 2.0\ndelta = 1e-6\nrecords_max = 260\nwindow_seconds = 300\nmin_batch = 2\n[[slice]]\nname = \"clean\"\n"
    );
    let file = folder.join("digits-by-night.toml");
    fs::write(&file, spec)?;
    let posed = programs
        .command("fieldmark")
        .args(["--home", "tour/nodes/northgate", "challenge", "create"])
        .arg(file)
        .current_dir(folder)
        .output()?;
    ensure!(
        posed.status.success(),
        "{}",
        String::from_utf8_lossy(&posed.stderr)
    );
    Ok(())
}

/// Noise changes the output of the `leaderboard` example with probability below 1e-9 (11σ).
#[test]
#[ignore = "slow: downloads Python packages"]
fn every_example_and_the_notebook_work_beside_the_demo() -> Result<()> {
    let Some(packages) = fieldmark_tests::prepared(MODULE) else {
        return Ok(());
    };
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let said = folder.path().join("said");
    let mut demo = programs
        .command("fieldmark")
        .args(["demo", "--stay", "--keep", "tour"])
        .current_dir(&folder)
        .stdout(File::create(&said)?)
        .spawn()?;
    until("the demo's board", DEMO_MAX, || {
        if let Some(ended) = demo.try_wait()? {
            bail!("the demo ended: {ended}");
        }
        Ok(fs::read_to_string(&said)?.contains("serving ").then_some(()))
    })?;
    symlink("tour/nodes/atlas", folder.path().join("company"))?;
    for (company, file) in [("atlas", "till-7.csv"), ("ember", "till-9.csv")] {
        let images = folder.path().join(format!("tour/private/{company}.clean.csv"));
        fs::copy(images, folder.path().join(file))?;
    }
    crate::proofs::of_the_demo(&programs, &folder.path().join("tour"))?;
    crate::site::of_the_demo(&programs, &folder.path().join("tour"))?;
    pose_another(&programs, folder.path())?;
    let mut python = python(&programs, folder.path(), &packages)?;
    let done = succeed(
        python
            .arg(here("python/drive.py"))
            .arg(here("../docs/examples/digits.ipynb"))
            .env("FIELDMARK_DATA", folder.path().join("company")),
    );
    if let Some(demo) = i32::try_from(demo.id()).ok().and_then(Pid::from_raw) {
        kill_process(demo, Signal::INT)?;
    }
    demo.wait()?;
    done
}
