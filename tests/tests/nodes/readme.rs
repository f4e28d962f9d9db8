//! The README's example, pasted into a shell in a clone of the repository.

mod company;
mod pages;

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fieldmark_tests::{Programs, answer, prepared, user_cache};

const CLONE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const EXAMPLE_MAX: Duration = Duration::from_secs(840);

/// Follows the output of the second `show`.
const SHOW_END: &str = "END-OF-SHOW";

/// The commands that must print at most 12 lines.
const CREATES: [&str; 2] = [
    "fieldmark feedback create churn",
    "fieldmark campaign create --improve churn",
];

/// A text model on the example's network.
const TEXT_MODEL: &str = "\
fieldmark publish polarity.joblib --license apache-2.0
fieldmark feedback create polarity --purpose 'Where does it fail?' --contact researcher@example.org
../report --model polarity
fieldmark show polarity
";

/// The code blocks of this language.
fn blocks<'p>(page: &'p str, language: &str) -> Vec<&'p str> {
    let blocks = page.split("```").skip(1).step_by(2);
    blocks.filter_map(|block| block.strip_prefix(language)).collect()
}

/// Checks that the example printed each line of output that the README shows, up to its first noisy number.
fn check_shown(readme: &str, stdout: &str) -> Result<()> {
    let [finding, gains, refit] = blocks(readme, "text\n")[..] else {
        bail!("the README should show a finding, a better version and a refit");
    };
    // The README's refit is of other data, so only its columns and rows are the same.
    for line in refit.lines().skip(2) {
        let words = Vec::from_iter(line.split_whitespace());
        let has_ends = |own: &str| {
            own.split_whitespace().next() == words.first().copied()
                && own.split_whitespace().last() == words.last().copied()
        };
        ensure!(stdout.lines().any(has_ends), "no '{line}' in {stdout}");
    }
    let (condition, _) = finding.split_once(" (").context("the README shows no finding")?;
    ensure!(stdout.contains(condition), "no '{condition}' in {stdout}");
    let (verdict, _) = gains.split_once(": ").context("the README shows no verdict")?;
    let (_, shown) = stdout
        .split_once(verdict)
        .with_context(|| format!("no '{verdict}' in {stdout}"))?;
    let (shown, _) = shown
        .split_once(SHOW_END)
        .context("the second show did not end")?;
    ensure!(shown.lines().count() <= 15, "{shown}");
    // The labels depend on the noise.
    for subject in [
        "recall of 'no'",
        "recall of 'yes'",
        "rows with another value of 'service'",
    ] {
        ensure!(
            gains.contains(subject) && shown.contains(subject),
            "no '{subject}' in {shown}"
        );
    }
    Ok(())
}

/// Stops the example's nodes, also if it fails.
struct Network<'p>(&'p Path);

impl Drop for Network<'_> {
    fn drop(&mut self) {
        let _ = std::process::Command::new(self.0.join("stop")).output();
    }
}

#[test]
#[ignore = "slow: six nodes, and downloads Python packages"]
fn the_researcher_gets_a_finding_with_four_commands_and_then_a_better_version() -> Result<()> {
    let Some(packages) = prepared("FIELDMARK_MODULE") else {
        return Ok(());
    };
    let readme = fs::read_to_string(format!("{CLONE}/README.md"))?;
    let (_, example) = readme
        .split_once("\n## Run the example\n")
        .context("no example")?;
    let commands = blocks(example, "sh").concat();
    let (until_finding, _) = commands.split_once("fieldmark campaign").context("no campaign")?;
    let typed = until_finding
        .lines()
        .filter(|line| line.starts_with("fieldmark "));
    ensure!(typed.count() == 4, "{commands}");

    let (programs, scratch) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let root = scratch.path().join("churn");
    let _network = Network(&root);
    let environments = user_cache()?.join("environments");
    fs::create_dir_all(&environments)?;
    let default_home = scratch.path().join("fieldmark");
    fs::create_dir(&default_home)?;
    std::os::unix::fs::symlink(&environments, default_home.join("environments"))?;
    let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    // The directory and the port differ, and the converter's environment is kept between runs.
    let keep = format!("ln -s '{}' node/\nfieldmark publish", environments.display());
    let script = commands
        .replace("start ~/churn", &format!("start ~/churn --port {port}"))
        .replace("127.0.0.1:8080", &format!("127.0.0.1:{port}"))
        .replace("~/churn", &root.to_string_lossy())
        .replace("fieldmark publish", &keep)
        .replace(
            CREATES[0],
            &format!("{} 2>&1 | sed 's/^/CREATED-0 /'", CREATES[0]),
        )
        .replace(
            CREATES[1],
            &format!("{} 2>&1 | sed 's/^/CREATED-1 /'", CREATES[1]),
        )
        .replace("../stop", &format!("echo {SHOW_END}\n{TEXT_MODEL}../stop"));
    let path = std::env::var("PATH").unwrap_or_default();
    let mut bash = programs.leashed(Path::new("/bin/bash"));
    bash.args(["-e", "-o", "pipefail", "-c", &script])
        .current_dir(CLONE)
        .env("PATH", format!("{}:{path}", programs.path("").display()))
        .env("XDG_DATA_HOME", scratch.path())
        .env("PYTHONPATH", packages)
        .env("PYTHONPYCACHEPREFIX", user_cache()?.join("pycache"));
    let output = answer(&programs, bash, EXAMPLE_MAX)?.success()?;

    check_shown(&readme, &output.stdout)?;
    for (mark, command) in ["CREATED-0", "CREATED-1"].into_iter().zip(CREATES) {
        let lines = output.stdout.matches(mark).count();
        ensure!(
            (1..=12).contains(&lines),
            "`{command}` printed {lines} lines: {output:?}"
        );
    }
    // Only `evaluate` states a finding's share of the records.
    for finding in ["polarity@1.0.0 fails on texts in German", "% of the records)"] {
        ensure!(output.stdout.contains(finding), "{output:?}");
    }
    ensure!(output.stderr.contains("listens only on loopback"), "{output:?}");
    for party in ["lab", "acme", "researcher"] {
        let mut status = programs.fieldmark();
        status
            .arg("status")
            .env("FIELDMARK_DATA", root.join(party).join("node"));
        ensure!(
            status.output()?.status.code() == Some(4),
            "{party} is still running"
        );
    }
    Ok(())
}
