//! Static sites of nodes that other tests run: complete, without scripts, and readable from any directory.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Participant, Programs};
use serde_json::{Value, json};

mod private;

/// Checks every page and feed, and returns the paths of all files.
fn check_links(root: &Path) -> Result<Vec<String>> {
    let root = root.canonicalize()?;
    let manifest = fs::read_to_string(root.join(".fieldmark-site"))?;
    let has_links = |path: &&str| path.ends_with(".html") || path.ends_with(".atom");
    for path in manifest.lines().filter(has_links) {
        let file = root.join(path);
        let text = fs::read_to_string(&file)?;
        for unwanted in ["<script", "<form", " src=\"", "this node", "This node", "by you"] {
            ensure!(!text.contains(unwanted), "{path} contains {unwanted}");
        }
        for part in text.split(" href=\"").skip(1) {
            let (link, rest) = part.split_once('"').context("unterminated link")?;
            // Model cards may link to other sites.
            if link.starts_with("data:") || rest.starts_with(" rel=\"nofollow") {
                continue;
            }
            ensure!(!link.starts_with('/'), "{path} has the absolute link {link}");
            let (target, fragment) = link.split_once('#').unwrap_or((link, ""));
            let target = match target {
                "" => file.clone(),
                _ => file
                    .with_file_name(target)
                    .canonicalize()
                    .with_context(|| format!("{path} links to {link}"))?,
            };
            ensure!(
                target.is_file() && target.starts_with(&root),
                "{path} links to {link}"
            );
            let has_anchor =
                fragment.is_empty() || fs::read_to_string(target)?.contains(&format!(" id=\"{fragment}\""));
            ensure!(has_anchor, "{path} links to the missing anchor {link}");
        }
    }
    Ok(manifest.lines().map(str::to_owned).collect())
}

/// The site that a running demo wrote has its three models, and its table is the one that the command prints.
pub(crate) fn of_the_demo(programs: &Programs, tour: &Path) -> Result<()> {
    let root = tour.join("site");
    let files = check_links(&root)?;
    let count = |end: &str| files.iter().filter(|path| path.ends_with(end)).count();
    assert_eq!(
        [count("feed.atom"), count(".svg"), count("board.proof")],
        [3, 4, 1],
        "{files:?}"
    );
    let mut command = programs.command("fieldmark");
    command.arg("--home").arg(tour.join("nodes/northgate"));
    let table = command
        .args(["leaderboard", "digits-in-the-field", "--format", "markdown"])
        .output()?;
    assert_eq!(table.stdout, fs::read(root.join("digits-in-the-field/table.md"))?);
    check_model_index(programs, tour)
}

/// The export for the Hub has the release's task and the link to the proof, and needs that link.
fn check_model_index(programs: &Programs, tour: &Path) -> Result<()> {
    let export = |options: &[&str]| {
        let mut command = programs.command("fieldmark");
        command.arg("--home").arg(tour.join("nodes/northgate"));
        command.args([
            "leaderboard",
            "digits-in-the-field",
            "--latest",
            "--format",
            "model-index",
            "--model",
            "digits-cnn",
        ]);
        command.args(options).output()
    };
    let url = "https://example.org/digits-in-the-field/board.proof";
    let yaml = String::from_utf8(export(&["--proof-url", url])?.stdout)?;
    ensure!(
        yaml.starts_with("model-index:\n- name: \"digits-cnn@1.0.0\"\n"),
        "{yaml}"
    );
    ensure!(
        yaml.contains(url) && yaml.contains("type: \"image-classification\""),
        "{yaml}"
    );
    let refused = export(&[])?;
    ensure!(refused.stdout.is_empty() && String::from_utf8(refused.stderr)?.contains("--proof-url"));
    Ok(())
}

/// The site of a series with two released windows shows the second with the trend, and its proof covers the first.
pub(crate) fn of_a_series(operator: &Participant, root: &Path, name: &str) -> Result<()> {
    let directory = root.to_string_lossy();
    let written = operator.ask(&["site", &directory])?;
    assert_eq!(written.get("leaderboards"), Some(&json!([name])));
    check_links(root)?;
    let read = |path: &str| fs::read_to_string(root.join(name).join(path));
    let board: Value = serde_json::from_str(&read("board.json")?)?;
    assert_eq!(board.get("name"), Some(&json!(format!("{name}-w1"))));
    ensure!(read("index.html")?.contains("Trend over windows"));
    let first = read(&format!("windows/{name}/index.html"))?;
    ensure!(first.contains("This is not the latest result") && first.contains("href=\"../../board.proof\""));
    let proof = root.join(name).join("board.proof");
    operator.ask(&["verify", &proof.to_string_lossy(), "--window", name])?;
    Ok(())
}
