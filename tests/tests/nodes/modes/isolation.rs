//! Machines that lack isolation layers: which models run, and what commands state about the level.

use std::{env, fs, thread};

use anyhow::{Context as _, Result};
use fieldmark_tests::{Consortium, OPERATOR, Programs, until};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use serde_json::Value;

use super::{ACME, COMPANIES, EXAMPLE, FIXTURES, at, join, mentions, refused, write_tickets};

const MANIFEST: &str = "[model]\nname = 'script'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\n\
                        [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1]\n[[output]]\nname = 'y'\ndatatype = 'FP64'\nshape = [-1]\n";

/// Runs a test on a network whose processes are denied these system calls. Nobody has consented to a weak sandbox.
fn without(calls: &[libc::c_long], test: fn(&Consortium) -> Result<()>) -> Result<()> {
    let rules = calls.iter().map(|call| (*call, Vec::new())).collect();
    let missing = SeccompAction::Errno(libc::ENOSYS.unsigned_abs());
    let filter: BpfProgram = SeccompFilter::new(
        rules,
        SeccompAction::Allow,
        missing,
        env::consts::ARCH.try_into()?,
    )?
    .try_into()?;
    // A filter binds one thread, and what that thread starts.
    let confined = thread::spawn(move || {
        seccompiler::apply_filter(&filter)?;
        let programs = Programs::beside_this_test()?.with_env("FIELDMARK_ISOLATION", "");
        let network = Consortium::with_programs(&programs, &COMPANIES)?;
        write_tickets(&network, EXAMPLE)?;
        fs::create_dir(network.path("script"))?;
        for (file, text) in [
            ("fieldmark.toml", MANIFEST),
            ("predict.py", "def predict(model, inputs):\n    return [1.0]\n"),
            ("README.md", "---\nlicense: mit\n---\n# Script\n"),
        ] {
            fs::write(network.path("script").join(file), text)?;
        }
        test(&network)
    });
    confined
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// The exit code of `doctor`, and its check of this name.
fn doctor(network: &Consortium, name: &str) -> Result<(Option<i32>, Value)> {
    let output = network.run(ACME, "doctor")?;
    let report = output.json()?;
    let mut checks = at(&report, "/checks")?.as_array().into_iter().flatten();
    let check = checks
        .find(|check| check["name"] == name)
        .context("no such check")?;
    Ok((output.code, check.clone()))
}

#[test]
fn an_old_kernel_in_a_container_contributes_and_states_its_level_everywhere() -> Result<()> {
    const LEVEL: &str = "reduced-without-landlock";
    let calls = [
        libc::SYS_mount,
        libc::SYS_landlock_create_ruleset,
        libc::SYS_close_range,
        libc::SYS_pidfd_open,
    ];
    without(&calls, |network| {
        let (code, check) = doctor(network, "isolation: level")?;
        assert!(code == Some(0) && check.to_string().contains(LEVEL), "{check}");
        assert_eq!(doctor(network, "isolation: mounts")?.1["ok"], false);
        refused(
            network,
            ACME,
            "check script",
            &["Landlock", "--isolation best-effort"],
        )?;
        network.ask(ACME, "check script --isolation best-effort")?;

        network.publish("keywords", format!("{FIXTURES}/tickets").as_ref())?;
        refused(
            network,
            OPERATOR,
            "check packages/keywords --isolation full",
            &[LEVEL],
        )?;
        network.create(
            "tickets",
            "models = ['keywords']\nrecords_max = 100\nwindow_seconds = 600",
        )?;
        assert_eq!(network.ask(ACME, "ps")?["node"]["isolation"], LEVEL);
        assert_eq!(
            network.ask(ACME, &join(ACME, "tickets", "--dry-run"))?["isolation"],
            LEVEL
        );

        refused(
            network,
            ACME,
            &join(ACME, "tickets", "--isolation full"),
            &[LEVEL],
        )?;

        let policy = network.people.named(ACME)?.data.join("policy.toml");
        fs::write(&policy, "isolation = 'full'")?;
        for line in [
            "check script --isolation best-effort",
            "infer keywords",
            &join(ACME, "tickets", ""),
            &join(ACME, "tickets", "--trust-models"),
        ] {
            refused(network, ACME, line, &["`isolation = ", "policy.toml"])?;
        }
        assert_eq!(doctor(network, "isolation: level")?.0, Some(1));
        fs::write(policy, "# No rules.")?;

        for (company, mode) in COMPANIES.into_iter().zip(["", "--trust-models"]) {
            network.ask(company, &join(company, "tickets", mode))?;
            let report = until(
                "the report's audit entry",
                std::time::Duration::from_secs(120),
                || {
                    let log = network.run(company, "audit")?.stdout;
                    let mut entries = log.lines().flat_map(serde_json::from_str::<Value>);
                    Ok(entries.find(|entry| entry["action"] == "report"))
                },
            )?;
            assert_eq!(report["isolation"], LEVEL, "{report}");
        }
        Ok(())
    })
}

#[test]
fn without_seccomp_no_model_runs_without_consent() -> Result<()> {
    without(&[libc::SYS_seccomp], |network| {
        assert_eq!(doctor(network, "isolation: level")?.0, Some(1));
        let evaluate = format!("evaluate {FIXTURES}/tickets --dataset acme.csv");
        refused(
            network,
            ACME,
            &evaluate,
            &["seccomp", "FIELDMARK_ISOLATION=best-effort"],
        )?;
        let mut consenting = network.command(ACME, &evaluate)?;
        assert!(
            consenting
                .env("FIELDMARK_ISOLATION", "best-effort")
                .output()?
                .status
                .success()
        );
        mentions(&network.run(ACME, "status")?, &["\"off\""])
    })
}
