//! The README's first example, pasted into a shell in a clone of the repository.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Programs, answer, prepared, user_cache};

const CLONE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const EXAMPLE_MAX: Duration = Duration::from_secs(840);

/// The first block of this language under "Examples".
fn block<'r>(readme: &'r str, language: &str) -> Result<&'r str> {
    let (_, examples) = readme.split_once("\n## Examples\n").context("no examples")?;
    let mut blocks = examples.split("```").skip(1).step_by(2);
    let found = blocks.find_map(|block| block.strip_prefix(language));
    found.with_context(|| format!("no {language} block"))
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
fn the_researcher_gets_a_finding_with_four_commands() -> Result<()> {
    let Some(packages) = prepared("FIELDMARK_MODULE") else {
        return Ok(());
    };
    let readme = fs::read_to_string(format!("{CLONE}/README.md"))?;
    let (commands, printed) = (block(&readme, "sh")?, block(&readme, "text")?);
    let typed = commands.lines().filter(|line| line.starts_with("fieldmark "));
    ensure!(typed.count() == 4, "{commands}");

    let (programs, scratch) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let reviews = scratch.path().join("reviews");
    let _network = Network(&reviews);
    let environments = user_cache()?.join("environments");
    fs::create_dir_all(&environments)?;
    let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    // Only the directory and the port differ, and the converter's environment is kept between runs.
    let keep = format!("ln -s '{}' node/\nfieldmark publish", environments.display());
    let script = commands
        .replace("start ~/reviews", &format!("start ~/reviews --port {port}"))
        .replace("127.0.0.1:8080", &format!("127.0.0.1:{port}"))
        .replace("~/reviews", &reviews.to_string_lossy())
        .replace("fieldmark publish", &keep);
    let path = std::env::var("PATH").unwrap_or_default();
    let mut bash = programs.leashed(Path::new("/bin/bash"));
    bash.args(["-e", "-c", &script])
        .current_dir(CLONE)
        .env("PATH", format!("{}:{path}", programs.path("").display()))
        .env("PYTHONPATH", packages)
        .env("PYTHONPYCACHEPREFIX", user_cache()?.join("pycache"));
    let output = answer(&programs, bash, EXAMPLE_MAX)?.success()?;

    // The numbers after the condition are noisy.
    let (finding, _) = printed
        .trim()
        .split_once(" (")
        .context("the README shows no finding")?;
    ensure!(output.stdout.contains(finding), "{output:?}");
    ensure!(output.stderr.contains("listens only on loopback"), "{output:?}");
    for party in ["lab", "acme", "researcher"] {
        let mut status = programs.fieldmark();
        status
            .arg("status")
            .env("FIELDMARK_DATA", reviews.join(party).join("node"));
        ensure!(
            status.output()?.status.code() == Some(4),
            "{party} is still running"
        );
    }
    Ok(())
}
