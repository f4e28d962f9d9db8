//! An author and the nodes that pull its models, each on a host of its own, for tests and benchmarks of transfers.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::{Hosts, Participant, Running, together};

/// How long a release may take to reach a node, and a pull to finish, on a busy machine.
const FOUND_MAX: Duration = Duration::from_secs(60);
const PULL_MAX: Duration = Duration::from_secs(180);

/// An ONNX model whose scores are its two inputs: the larger one decides the class.
const ONNX: &[u8] = b"\x08\x08:K\x0a\x15\x0a\x01x\x12\x06scores\x22\x08Identity\x12\x01gZ\x14\x0a\x01x\x12\x0f\x0a\x0d\x08\x01\x12\x09\x0a\x03\x12\x01n\x0a\x02\x08\x02b\x19\x0a\x06scores\x12\x0f\x0a\x0d\x08\x01\x12\x09\x0a\x03\x12\x01n\x0a\x02\x08\x02B\x04\x0a\x00\x10\x0d";

/// Writes a package of a classifier of two numbers.
///
/// # Errors
/// When it cannot be written.
pub fn two_class_package(folder: &Path, name: &str) -> Result<PathBuf> {
    let package = folder.join(name);
    fs::create_dir_all(&package)?;
    fs::write(package.join("model.onnx"), ONNX)?;
    let manifest = format!(
        "[model]\nname = \"{name}\"\nversion = \"1.0.0\"\nruntime = \"onnx\"\nartifact = \"model.onnx\"\n\
         labels = [\"left\", \"right\"]\n\n[[input]]\nname = \"x\"\ndatatype = \"FP32\"\nshape = [-1, 2]\n\n\
         [[output]]\nname = \"scores\"\ndatatype = \"FP32\"\nshape = [-1, 2]\n\n[sample]\nfile = \"sample.json\"\n"
    );
    fs::write(package.join("fieldmark.toml"), manifest)?;
    fs::write(package.join("sample.json"), r#"{"x": [[0.25, 0.75]]}"#)?;
    fs::write(
        package.join("README.md"),
        "---\nlicense: mit\n---\n# Sides\n\nThe larger one wins.\n",
    )?;
    Ok(package)
}

/// Running nodes with default settings. The first host has the author, through whom all others joined.
#[derive(Debug)]
pub struct Crowd {
    pub author: Participant,
    /// Those of the other hosts, in order.
    pub others: Vec<Participant>,
    folder: PathBuf,
    _nodes: Vec<Running>,
}

impl Crowd {
    /// Starts a node on every host.
    ///
    /// # Errors
    /// When one does not start.
    pub fn start(hosts: &Hosts) -> Result<Self> {
        let (first, rest) = hosts.all().split_first().context("no hosts were made")?;
        let author = first.init("ada", &["provider"])?;
        let mut nodes = vec![Running::start(&author)?];
        let invite = author.ask(&["invite"])?;
        let invite = invite
            .get("invite")
            .and_then(Value::as_str)
            .context("no invite was printed")?;
        let mut others = Vec::new();
        for (number, host) in rest.iter().enumerate() {
            let other = host.init(&format!("company{number}"), &["company"])?;
            other.ask(&["join", invite])?;
            nodes.push(Running::start(&other)?);
            others.push(other);
        }
        Ok(Self {
            author,
            others,
            folder: first.folder().to_owned(),
            _nodes: nodes,
        })
    }

    /// Publishes a version of a model, and waits until everybody knows it. Its further files are given by name, seed and size.
    ///
    /// # Errors
    /// When it cannot be published, or does not reach a node.
    pub fn publish(&self, name: &str, version: &str, files: &[(&str, u8, usize)]) -> Result<()> {
        let package = two_class_package(&self.folder, name)?;
        let manifest = package.join("fieldmark.toml");
        fs::write(
            &manifest,
            fs::read_to_string(&manifest)?.replace("1.0.0", version),
        )?;
        for (file, seed, size) in files {
            let mut bytes = vec![0; *size];
            blake3::Hasher::new()
                .update(&[*seed])
                .finalize_xof()
                .fill(&mut bytes);
            fs::write(package.join(file), bytes)?;
        }
        let publish = ["publish", &package.to_string_lossy()];
        self.author.run_within(&publish, PULL_MAX)?.success()?;
        let reference = format!("{name}@{version}");
        for other in &self.others {
            other.ask_until_found(&["show", &reference], FOUND_MAX, || Ok(()))?;
        }
        Ok(())
    }

    /// Has some nodes pull a model at the same time, and returns how long the slowest took.
    ///
    /// # Errors
    /// When a pull fails.
    pub fn pull(pullers: &[Participant], reference: &str) -> Result<Duration> {
        let started = Instant::now();
        together(pullers, |puller| {
            puller.run_within(&["pull", reference], PULL_MAX)?.success()
        })?;
        Ok(started.elapsed())
    }
}
