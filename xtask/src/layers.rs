//! `cargo xtask layers`: who may depend on whom, checked against what cargo resolved.
//!
//! The rules are the tables below; `layers/graph.rs` holds the graph they are checked on. What is looked
//! at is the build of the whole workspace on this machine, with the features of all packages united.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Result, bail};

use crate::workspace::{FEATURES, Workspace};

mod graph;
mod kinds;
mod modules;
mod sources;
#[cfg(test)]
mod tests;
mod versions;

use graph::Graph;

/// A package of the workspace, its folder, and the workspace packages it may depend on.
struct Layer {
    package: &'static str,
    folder: &'static str,
    may_use: &'static [&'static [&'static str]],
}

const fn layer(
    package: &'static str,
    folder: &'static str,
    may_use: &'static [&'static [&'static str]],
) -> Layer {
    Layer {
        package,
        folder,
        may_use,
    }
}

const PROTO: &str = "fieldmark-proto";
const PROTOCOL: &str = "fieldmark-protocol";
const API: &str = "fieldmark-api";
const LEDGER: &str = "fieldmark-ledger";
const ROCKS: &str = "fieldmark-ledger-rocks";
const FL: &str = "fieldmark-fl";
const ACCOUNTING: &str = "fieldmark-accounting";
pub(crate) const RUNNER: &str = "fieldmark-runner";
const SANDBOX: &str = "fieldmark-sandbox";
const TOKENS: &str = "fieldmark-tokens";
const TREES: &str = "fieldmark-trees";
const PYTHON_RUNNER: &str = "fieldmark-runner-python";
const GGUF_RUNNER: &str = "fieldmark-runner-gguf";
const ONNX: &str = "fieldmark-runner-onnx";
const LAUNCHER: &str = "fieldmark-launcher";
const NODE: &str = "fieldmark-node";
const CORE: &str = "fieldmark-node-core";
const DATA: &str = "fieldmark-node-data";
const SUPERVISOR: &str = "fieldmark-supervisor";
const NET: &str = "fieldmark-libp2p";
const BLOBS: &str = "fieldmark-blobs";
const SWARM: &str = "fieldmark-swarm";
const PACKAGE: &str = "fieldmark-package";
const COMPRESS: &str = "fieldmark-compress";
const PAGES: &str = "fieldmark-pages";
const LOADGEN: &str = "fieldmark-loadgen";
const PROVIDERS: &str = "fieldmark-providers";
const SERVING: &str = "fieldmark-serving";
const SPOOL: &str = "fieldmark-spool";
const TENSORS: &str = "fieldmark-tensors";
const GPUS: &str = "fieldmark-gpus";
const IMAGES: &str = "fieldmark-images";
const DECODER: &str = "fieldmark-decoder";
const PREDICTION: &str = "fieldmark-prediction";
const EXPLAIN: &str = "fieldmark-explain";
const EXPORT: &str = "fieldmark-export";
const TABLES: &str = "fieldmark-tables";
const PROMPTS: &str = "fieldmark-prompts";
const IMPORTS: &str = "fieldmark-imports";
const SOURCES: &str = "fieldmark-sources";
const STORE: &str = "fieldmark-store";
const CARD: &str = "fieldmark-card";
const RESULTS: &str = "fieldmark-results";
const SCORERS: &str = "fieldmark-scorers";
const PIPELINE: &str = "fieldmark-pipeline";
const EVAL: &str = "fieldmark-eval";
const HTTP: &str = "fieldmark-http";
const SKIP: &str = "fieldmark-skip";
const CLI: &str = "fieldmark-cli";
const PROCESS: &str = "fieldmark-process";
const VERSION: &str = "fieldmark-version";
const SIMULATIONS: &str = "fieldmark-simulations";
const FUZZ: &str = "fieldmark-fuzz";
const DEMO: &str = "fieldmark-demo";
const TESTS: &str = "fieldmark-tests";
const XTASK: &str = "xtask";

/// What every library may use: formats, statistics and result types.
const BASE: &[&str] = &[PROTO, PROTOCOL, FL, RESULTS, SCORERS];

/// The node's state machines and what they use.
const PURE_NODE: &[&str] = &[API, LEDGER, CORE, SWARM];

/// `node/data`
const DATASETS: &[&str] = &[DATA, IMAGES, TABLES];

/// `node/runtime`, without the runners, which are started and never linked.
const RUNTIME: &[&str] = &[TENSORS, GPUS, SUPERVISOR, SERVING, SPOOL, LOADGEN];

/// `node/models`, without `export`, which is above `node/eval`.
const MODELS: &[&str] = &[STORE, CARD, PACKAGE, SOURCES, COMPRESS];

/// `node/eval`
const EVALUATION: &[&str] = &[EVAL, PREDICTION, PROMPTS, PROVIDERS, IMPORTS, EXPLAIN, PIPELINE];

/// The node's storage, network and pages.
const SHELLS: &[&str] = &[ROCKS, NET, BLOBS, HTTP, PAGES];

/// What a runner may use.
const BELOW_RUNNER: &[&[&str]] = &[&[PROTO, PROTOCOL, TENSORS, SANDBOX, TOKENS, TREES]];

/// All libraries, for the packages at the top.
const LIBRARIES: &[&[&str]] = &[
    BASE,
    PURE_NODE,
    DATASETS,
    RUNTIME,
    MODELS,
    EVALUATION,
    SHELLS,
    &[
        EXPORT,
        SANDBOX,
        ACCOUNTING,
        NODE,
        SIMULATIONS,
        DEMO,
        SKIP,
        PROCESS,
        VERSION,
    ],
];

/// Every package of the workspace. One that is not built yet is no violation; one that is not listed is.
const LAYERS: &[Layer] = &[
    layer(PROTO, "proto", &[]),
    layer(PROTOCOL, "protocol", &[&[PROTO]]),
    layer(LEDGER, "ledger", &[&[PROTO, PROTOCOL]]),
    layer(ROCKS, "ledger/rocks", &[&[PROTO, PROTOCOL, LEDGER]]),
    layer(FL, "fl", &[&[PROTO, PROTOCOL, SKIP]]),
    layer(ACCOUNTING, "fl/accounting", &[&[FL]]),
    layer(RESULTS, "node/results", &[&[PROTOCOL]]),
    layer(HTTP, "node/http", &[]),
    layer(DATA, "node/data", &[BASE, &[IMAGES]]),
    layer(IMAGES, "node/data/images", &[]),
    // Its tests run it through the dataset reader.
    layer(DECODER, "node/data/decoder", &[&[IMAGES, DATA]]),
    layer(TABLES, "node/data/tables", &[]),
    layer(TENSORS, "node/runtime/tensors", &[&[PROTO, PROTOCOL]]),
    layer(GPUS, "node/runtime/gpus", &[]),
    layer(LOADGEN, "node/runtime/loadgen", &[]),
    layer(SPOOL, "node/runtime/spool", &[&[PROTOCOL, RESULTS]]),
    layer(
        SUPERVISOR,
        "node/runtime/supervisor",
        &[&[PROTO, PROTOCOL, RESULTS, TENSORS, GPUS, SKIP]],
    ),
    layer(
        SERVING,
        "node/runtime/serving",
        &[&[PROTO, PROTOCOL, RESULTS, HTTP, TENSORS, SUPERVISOR]],
    ),
    layer(
        SANDBOX,
        "node/runtime/runners/sandbox",
        &[&[PROTO, PROTOCOL, TENSORS, GPUS]],
    ),
    layer(TOKENS, "node/runtime/runners/tokens", &[&[SANDBOX]]),
    layer(TREES, "node/runtime/runners/trees", &[&[PROTO]]),
    layer(LAUNCHER, "node/runtime/runners/launcher", &[]),
    layer(RUNNER, "node/runtime/runners/torch", BELOW_RUNNER),
    layer(ONNX, "node/runtime/runners/onnx", BELOW_RUNNER),
    layer(PYTHON_RUNNER, "node/runtime/runners/python", BELOW_RUNNER),
    layer(GGUF_RUNNER, "node/runtime/runners/gguf", BELOW_RUNNER),
    layer(STORE, "node/models/store", &[]),
    layer(CARD, "node/models/card", &[&[PROTOCOL]]),
    layer(
        PACKAGE,
        "node/models/package",
        &[BASE, DATASETS, RUNTIME, &[HTTP, STORE, PREDICTION, SKIP]],
    ),
    layer(SOURCES, "node/models/sources", &[&[PROTOCOL, HTTP, PACKAGE]]),
    // It compares variants with their original.
    layer(
        COMPRESS,
        "node/models/compress",
        &[BASE, DATASETS, RUNTIME, EVALUATION, &[PACKAGE, SKIP]],
    ),
    // An exported page carries the preprocessing of `prediction`.
    layer(
        EXPORT,
        "node/models/export",
        &[BASE, DATASETS, RUNTIME, MODELS, &[PREDICTION]],
    ),
    layer(EVAL, "node/eval", &[BASE]),
    layer(
        PIPELINE,
        "node/eval/pipeline",
        &[
            BASE,
            DATASETS,
            RUNTIME,
            &[PACKAGE, EVAL, PREDICTION, PROMPTS, PROVIDERS, IMPORTS, EXPLAIN],
        ],
    ),
    layer(SCORERS, "node/eval/scorers", &[]),
    layer(PREDICTION, "node/eval/prediction", &[BASE, DATASETS, &[TENSORS]]),
    layer(PROMPTS, "node/eval/prompts", &[DATASETS, &[RESULTS, SCORERS]]),
    layer(PROVIDERS, "node/eval/providers", &[&[HTTP, PROMPTS]]),
    layer(
        IMPORTS,
        "node/eval/imports",
        &[DATASETS, &[PROTOCOL, RESULTS, EVAL]],
    ),
    layer(
        EXPLAIN,
        "node/eval/explain",
        &[DATASETS, &[SCORERS, TENSORS, PREDICTION]],
    ),
    layer(API, "node/api", &[&[PROTO, PROTOCOL, RESULTS]]),
    layer(CORE, "node/core", &[BASE, &[API, LEDGER, EVAL]]),
    layer(NET, "node/network/libp2p", &[&[PROTOCOL, HTTP, SKIP]]),
    layer(SWARM, "node/network/swarm", &[]),
    layer(BLOBS, "node/network/blobs", &[&[STORE, NET, SWARM]]),
    layer(PAGES, "node/pages", &[BASE, PURE_NODE, &[CARD, EVAL, EXPLAIN]]),
    layer(
        NODE,
        "node",
        &[
            BASE,
            PURE_NODE,
            DATASETS,
            RUNTIME,
            MODELS,
            EVALUATION,
            SHELLS,
            &[SKIP],
        ],
    ),
    layer(SIMULATIONS, "simulations", &[BASE, PURE_NODE, &[TABLES, PAGES]]),
    layer(DEMO, "demo", &[]),
    layer(CLI, "cli", LIBRARIES),
    layer(PROCESS, "cli/process", &[&[HTTP]]),
    layer(VERSION, "cli/version", &[]),
    layer(FUZZ, "fuzz", LIBRARIES),
    layer(SKIP, "tests/skip", &[]),
    layer(TESTS, "tests", LIBRARIES),
    layer(XTASK, "xtask", &[&[DEMO, TESTS, SKIP]]),
];

/// Packages without socket, task, file, clock or thread of their own.
const PURE: &[&str] = &[
    PROTO, PROTOCOL, RESULTS, SCORERS, API, LEDGER, FL, ACCOUNTING, EVAL, CORE, SWARM,
];

/// Crates that do IO, wait or start threads.
const IO: &[&str] = &[
    "async-io",
    "async-std",
    "axum",
    "crossbeam-channel",
    "hyper",
    "librocksdb-sys",
    "libp2p",
    "mio",
    "ort",
    "quinn",
    "quinn-proto",
    "quinn-udp",
    "rayon",
    "reqwest",
    "rocksdb",
    "rustls",
    "smol",
    "socket2",
    "tch",
    "tempfile",
    "tokio",
    "torch-sys",
    "ureq",
];

/// Whom a ban concerns.
enum Scope {
    Only(&'static [&'static str]),
    AllBut(&'static [&'static str]),
}

/// Crates that some packages reach by no path of normal dependencies.
struct Ban {
    scope: Scope,
    crates: &'static [&'static str],
    why: &'static str,
}

const BANS: &[Ban] = &[
    Ban {
        scope: Scope::Only(PURE),
        crates: IO,
        why: "pure packages reach no IO",
    },
    Ban {
        scope: Scope::AllBut(&[RUNNER]),
        crates: &["torch-sys"],
        why: "only the runner is linked against libtorch",
    },
    Ban {
        scope: Scope::AllBut(&[ONNX]),
        crates: &["ort-sys"],
        why: "only the runner of ONNX models opens ONNX Runtime",
    },
    // Fuzz targets are linked with the shells, whose decoders they call without a socket.
    Ban {
        scope: Scope::Only(&[
            SIMULATIONS,
            DATA,
            DECODER,
            PACKAGE,
            EXPORT,
            SANDBOX,
            RUNNER,
            PYTHON_RUNNER,
            ONNX,
            LAUNCHER,
            PAGES,
        ]),
        crates: &["libp2p", "quinn", "librocksdb-sys"],
        why: "only the node's shells speak to the network and the store",
    },
    Ban {
        scope: Scope::Only(&[XTASK]),
        crates: &["libp2p", "librocksdb-sys"],
        why: "xtask runs before these can be built",
    },
];

/// A rule broken.
#[derive(Debug, PartialEq, Eq)]
enum Violation {
    Unlisted {
        package: String,
        folder: String,
    },
    Misplaced {
        package: String,
        folder: String,
        expected: &'static str,
    },
    Direction {
        package: String,
        uses: String,
    },
    Reach {
        path: Vec<String>,
        why: &'static str,
    },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unlisted { package, folder } => {
                write!(
                    f,
                    "{package} ({folder}) has no layer: add it to LAYERS in xtask/src/layers.rs"
                )
            }
            Self::Misplaced {
                package,
                folder,
                expected,
            } => {
                write!(f, "{package} is in {folder}, expected in {expected}")
            }
            Self::Direction { package, uses } => {
                write!(f, "{package} → {uses}: this dependency is not allowed")
            }
            Self::Reach { path, why } => write!(f, "{}: {why}", path.join(" → ")),
        }
    }
}

/// Checks the workspace and prints every violation.
///
/// # Errors
/// When a rule is broken, or cargo cannot resolve the workspace.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    let graph = Graph::from_metadata(&workspace.metadata()?)?;
    let mut violations = modules::check(workspace.root())?;
    violations.extend(modules::check_commands(workspace.root())?);
    violations.extend(versions::check(workspace.root())?);
    violations.extend(kinds::check(workspace.root())?);
    violations.extend(check(&graph).iter().map(Violation::to_string));
    for violation in &violations {
        eprintln!("layers: {violation}");
    }
    match violations.len() {
        0 => {
            println!("layers: {} packages, no violation", graph.members().count());
            Ok(())
        }
        1 => bail!("1 violation of the layers"),
        several => bail!("{several} violations of the layers"),
    }
}

/// Whether tests of these packages start the workspace's programs: end-to-end tests do, and whatever has the
/// supervisor in it.
///
/// # Errors
/// When cargo cannot resolve the workspace, or it has no such package.
pub(crate) fn starts_programs(workspace: &Workspace, packages: &[String]) -> Result<bool> {
    let graph = Graph::from_metadata(&workspace.metadata()?)?;
    if let Some(unknown) = packages.iter().find(|package| !graph.is_member(package)) {
        let names: Vec<&str> = graph.members().map(|(name, _)| name).collect();
        bail!(
            "the workspace has no package '{unknown}'; it has {}",
            names.join(", ")
        );
    }
    let supervisor = BTreeSet::from([SUPERVISOR]);
    let starts = |package: &String| {
        [TESTS, XTASK, SUPERVISOR].contains(&package.as_str())
            || !graph.reached(package, &supervisor).is_empty()
    };
    Ok(packages.iter().any(starts))
}

fn check(graph: &Graph) -> Vec<Violation> {
    let mut violations = Vec::new();
    // `FEATURES` depends on everything, and nothing may depend on it.
    for (package, folder) in graph.members().filter(|(package, _)| *package != FEATURES) {
        match LAYERS.iter().find(|layer| layer.package == package) {
            None => violations.push(Violation::Unlisted {
                package: package.into(),
                folder: folder.into(),
            }),
            Some(layer) => check_member(graph, layer, folder, &mut violations),
        }
    }
    violations
}

fn check_member(graph: &Graph, layer: &Layer, folder: &str, violations: &mut Vec<Violation>) {
    let package = layer.package;
    if folder != layer.folder {
        let expected = layer.folder;
        violations.push(Violation::Misplaced {
            package: package.into(),
            folder: folder.into(),
            expected,
        });
    }
    for uses in graph.direct(package) {
        if graph.is_member(uses) && !layer.allows(uses) {
            violations.push(Violation::Direction {
                package: package.into(),
                uses: uses.into(),
            });
        }
    }
    for ban in BANS.iter().filter(|ban| ban.concerns(package)) {
        let banned: BTreeSet<&str> = ban.crates.iter().copied().collect();
        violations.extend(
            graph
                .reached(package, &banned)
                .into_iter()
                .map(|path| Violation::Reach { path, why: ban.why }),
        );
    }
}

impl Layer {
    fn allows(&self, package: &str) -> bool {
        self.may_use.iter().any(|group| group.contains(&package))
    }
}

impl Ban {
    fn concerns(&self, package: &str) -> bool {
        match self.scope {
            Scope::Only(packages) => packages.contains(&package),
            Scope::AllBut(packages) => !packages.contains(&package),
        }
    }
}
