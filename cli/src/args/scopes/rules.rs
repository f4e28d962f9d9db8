//! When each conditional option applies. Options that a command refuses with an error need no rule.
//!
//! Clap's `requires` is not enough: it is waived when the required argument conflicts with another that is given.

use std::path::Path;

use fieldmark_protocol::PublicKey;
use fieldmark_protocol::manifest::MANIFEST_FILE;

use super::{Fact, Invocation};

/// A condition that some options need. An option applies if it meets all of its rules.
pub(super) struct Rule {
    /// Separated by commas, or [`ANY`].
    pub(super) commands: &'static str,
    /// Groups of names, separated by spaces.
    pub(super) options: &'static [&'static str],
    /// Completes "it applies only …".
    pub(super) only: &'static str,
    /// True while a fact that it depends on is unknown.
    pub(super) applies: fn(&Invocation) -> bool,
}

/// Every command that has the option.
const ANY: &str = "";
const RUNNER: &str = "--isolation --memory --threads --device --gpu-memory --context --slots";
const SERVER: &str = "--endpoint --send-data-to --api-key-env --concurrency";
const POOL: &str = "--replicas --batch-max";
const FORMAT: &str = "--sheet --encoding --decimal";
const COLUMNS: &str = "--id --label --text --text-pair";
const DATA: &str = "--target --attributes --labels --range --fill --size --channels --base --severity-of --label-map --column";
/// [`DATA`] without the options that also apply to --scores.
const RECORDS: &str = "--range --fill --size --channels --base --severity-of --column";
const WORKBOOKS: [&str; 4] = ["xlsx", "xlsm", "xls", "ods"];
const ARRAYS: [&str; 3] = ["parquet", "pq", "npz"];

/// The first rule that an option fails words its warning.
#[rustfmt::skip]
pub(super) const RULES: &[Rule] = &[
    // Runs that skip a whole group of options.
    rule("evaluate", &[DATA, FORMAT, COLUMNS, "--dataset --limit --slice --task --person"],
        "when models or --scores are evaluated, or a task is saved", |run| run.has("MODEL --scores --save-task")),
    rule("evaluate", &["--html --predictions --disagreements --metric --positive --threshold", "--error-max --rows-per-person --positives-per-person --site --weight --verbose"],
        "when models or --scores are evaluated", |run| run.has("MODEL --scores")),
    rule("evaluate", &[RUNNER, SERVER, "--python --judge --repeat --price --no-cache --topics"],
        "when models are run", |run| run.has("MODEL")),
    rule("evaluate", &[RECORDS, "--text --text-pair --slice --decimal --task --save-task"],
        "to a dataset, not to --scores", |run| !run.has("--scores")),
    rule("evaluate", &["--target"], "to a dataset, unless it is class, text or value",
        |run| !run.has("--scores") || run.has_value("--target", &["class", "text", "value"])),
    rule("evaluate, explain, campaign plan", &[DATA, FORMAT, COLUMNS], "with --dataset", |run| run.has("--dataset --scores")),
    rule("campaign plan", &[RUNNER, "--slice --base --severity-of --size --channels --text-pair"],
        "with a MODEL", |run| run.has("MODEL")),
    rule("campaign plan", &["--slice"], "with --dataset", |run| run.has("--dataset")),
    rule("evaluate", &["--scale --prediction"], "with --scores", |run| run.has("--scores")),
    rule("feedback join", &["--target --attributes --labels --range --fill --size --channels --base --severity-of --column", FORMAT, COLUMNS, "--slice --person --order --distinct-persons --persons-max --rows-max --in-place --candidates --public-corpus"],
        "with --dataset", |run| run.has("--dataset")),
    rule("challenge join", &["--metric"], "with --scores", |run| run.has("--scores")),
    rule("challenge join", &[RUNNER, SERVER, "--python --no-cache"],
        "when models are run, not with --scores", |run| !run.has("--scores")),
    rule("search", &[RUNNER, DATA, FORMAT, COLUMNS, "--slice --person --weight --python --top --yes --metric --positive --threshold"],
        "with --dataset", |run| run.has("--dataset")),
    rule("import", &[RUNNER], "without --no-run", |run| !run.has("--no-run")),
    rule("bench", &[RUNNER, POOL, "--python"], "without --url", |run| !run.has("--url")),
    rule("serve", &[RUNNER, POOL, "--python --grpc --batch-delay-ms --queue-max"],
        "to models that Fieldmark runs, not to --upstream", |run| run.has("MODEL")),
    // The kind of model.
    rule("evaluate", &["--types --normaliser --language"], "to entities, speech or detection", |run| may_run(run, Fact::Structured)),
    rule("evaluate", &["--query-prompt --document-prompt"], "to embedding models in retrieval", |run| may_run(run, Fact::Embeds)),
    rule("evaluate", &["--candidates"], "to rerankers on a corpus", |run| may_run(run, Fact::Reranks)),
    rule("evaluate, explain, challenge join", &[SERVER],
        "to language models that are prompted", |run| run.may(Fact::Prompted) || run.is(Fact::Server)),
    rule("evaluate, explain, challenge join", &["--concurrency --repeat --price --save-task"],
        "to language models that are prompted", |run| run.may(Fact::Prompted) || run.command == "evaluate" && !run.has("MODEL")),
    rule("explain, challenge join", &["--no-cache"], "to language models that are prompted", |run| run.may(Fact::Prompted)),
    rule("evaluate, explain, challenge join", &["--endpoint --send-data-to"],
        "to models on a server", |run| run.may(Fact::Server)),
    rule("evaluate, explain, challenge join", &["--api-key-env"], "with --endpoint", |run| run.has("--endpoint")),
    rule(ANY, &[RUNNER, "--python"],
        "to models that this command runs, not to those on a server or the node", |run| run.may(Fact::Runner)),
    rule(ANY, &["--context"], "when a GGUF model or a text generator is run", |run| run.may(Fact::LanguageModel) && run.command != "import"),
    rule(ANY, &["--slots"], "when a GGUF model is run", |run| run.may(Fact::Gguf) && run.command != "import"),
    rule("evaluate, explain, import, check, run, infer, serve, bench, reference, challenge join", &["--python"],
        "to models that are run or converted with Python", |run| run.may(Fact::Python) || may_convert(run)),
    rule(ANY, &["--gpu-memory"], "on a GPU", |run| !run.has_value("--device", &["cpu"])),
    rule(ANY, &["--batch-max --batch-delay-ms"],
        "to models whose inputs and outputs have a batch dimension", |run| run.may(Fact::Batches)),
    rule("import", &["--columns-of"], "to tabular models", |run| run.may(Fact::Table)),
    // The kind of data.
    rule("campaign plan", &["--person --weight"], "with --dataset", |run| run.has("--dataset")),
    rule("reference, data views", &["--person --weight"],
        "to evaluations and registered datasets; this command treats records as independent", |_| false),
    rule("reference", &[DATA, FORMAT, COLUMNS, "--slice"],
        "to tables and images, not to lines of text", |run| !run.is(Fact::Lines)),
    rule(ANY, &["--sheet"],
        "to Excel and OpenDocument workbooks", |run| may_read(run, |extension| WORKBOOKS.contains(&extension))),
    rule(ANY, &["--encoding"],
        "to text files", |run| may_read(run, |extension| !WORKBOOKS.contains(&extension) && !ARRAYS.contains(&extension))),
    rule(ANY, &["--decimal"], "to text files and workbooks", |run| may_read(run, |extension| !ARRAYS.contains(&extension))),
    rule("evaluate, explain, compress", &["--decimal"], "to numeric features, not to prompts", |run| !is_only_prompted(run)),
    rule("evaluate, explain, compress", &["--label --text --text-pair"],
        "without --task, which names its own columns", |run| !(run.has("--task") && is_only_prompted(run))),
    rule("evaluate, explain, compress", &["--id --encoding"],
        "to files, because a registered dataset keeps its options", |run| !(run.is(Fact::Registered) && is_only_prompted(run))),
    rule(ANY, &["--fill"], "to tables with numeric features", |run| run.may(Fact::Table)),
    rule(ANY, &["--text --text-pair"], "to tables and texts", |run| run.may(Fact::Table) || run.may(Fact::Texts)),
    rule(ANY, &["--size --channels --range"],
        "to images and tables with numeric features", |run| run.may(Fact::Images) || run.may(Fact::Table)),
    rule("evaluate, compress, reference", &["--size --channels"],
        "to images, or with --severity-of", |run| run.may(Fact::Images) || run.has("--severity-of")),
    rule("evaluate, explain, compress, reference, run, infer, export", &["--range"],
        "to images for which the manifest specifies no preprocessing, and to tables",
        |run| run.may(Fact::RawPixels) || run.is(Fact::Table)),
    rule("run, infer", &["--range"], "to an image in --input", |run| run.has("--input")),
    rule("evaluate, compress, reference, data views", &["--base"],
        "with --slice or --severity-of", |run| run.has("--slice --severity-of")),
    rule(ANY, &["--labels"], "to class labels", |run| !run.has_value("--target", &["value", "none", "retrieval", "entities", "speech", "detection"])),
    rule(ANY, &["--label-map"], "to data with labels", |run| !run.has_value("--target", &["none"])),
    rule("challenge new", &["--threshold"], "with --positive", |run| run.has("--positive")),
    rule("data views", &["--width"], "with --severity-of", |run| run.has("--severity-of")),
    // Single commands.
    rule("evaluate", &["--disagreements"],
        "when several models or prompts are compared", |run| run.values("MODEL").count() > 1 || run.has("--task --scores")),
    rule("explain", &["--class"],
        "when single records are explained (--record, --examples or --html)", |run| run.may(Fact::Explanations)),
    rule("explain", &["--repeats"], "when permutation importance is computed", |run| run.may(Fact::Permutations)),
    rule("explain", &["--limit"],
        "to tables, or without --record", |run| !run.has("--record") || run.may(Fact::Table) || run.may(Fact::Texts)),
    rule("serve", &["--grpc"], "without --no-grpc", |run| !run.has("--no-grpc")),
    rule("serve", &["--batch-delay-ms"], "with a --batch-max above 1", |run| run.values("--batch-max").any(|size| size != "1")),
    rule("serve", &["--allow-anyone"], "without a token", |run| !run.has("--token --client-token")),
    rule("serve", &["--feedback-token"], "with --feedback-to", |run| run.has("--feedback-to")),
    rule("serve", &["--feedback-ca"],
        "with an https URL in --feedback-to", |run| run.values("--feedback-to").any(|url| url.starts_with("https"))),
    rule("serve", &["--feedback-context --feedback-field"],
        "to language models", |run| run.has("--upstream") || run.may(Fact::LanguageModel)),
    rule("bench", &["--token"], "with --url", |run| run.has("--url")),
    rule("bench", &["--seed --rate --latency-ms"],
        "to --scenario server",
        |run| run.has_value("--scenario", &["server"]) || !run.has("--scenario") && !run.is(Fact::Prompted)),
    rule("bench", &["--streams"],
        "to --scenario offline", |run| run.has_value("--scenario", &["offline"]) || !run.has("--scenario")),
    rule("export", &["--npm-packages --no-test"], "with --for web", |run| run.has_value("--for", &["web"])),
    rule("publish", &["--mirror"], "with --access request or feedback", |run| run.may(Fact::Restricted)),
    rule("challenge join", &["--accept-license"],
        "when a challenge with restricted models is joined, without --dry-run", |run| run.may(Fact::Restricted) && !run.has("--dry-run")),
    rule("challenge join, campaign join, feedback join", &["--delta --order --period"], "to a file that is not registered yet", |run| !run.is(Fact::Registered)),
    rule("challenge plan, simulate", &["--model-correlation"],
        "to challenges with several models", |run| run.may(Fact::SeveralModels)),
    rule("challenge plan, simulate", &["--view-correlation"],
        "to challenges with several slices", |run| run.may(Fact::SeveralSlices)),
    rule("campaign plan", &["--eligible --open"], "with --out", |run| run.has("--out")),
    rule("leaderboard", &["--model"],
        "with --format badge, every-eval-ever or model-index",
        |run| run.has_value("--format", &["badge", "every-eval-ever", "model-index"])),
    rule("leaderboard", &["--verbose"], "without --format or --trend", |run| !run.has("--format --trend")),
    rule("show", &["--verbose"], "with a MODEL", |run| run.has("MODEL")),
    rule("leaderboard", &["--proof-url"], "with --format model-index", |run| run.has_value("--format", &["model-index"])),
    rule("leaderboard", &["--weights --trust-policy"],
        "to scores, which --speed omits without --format or --html",
        |run| !run.has("--speed") || run.has("--format --html --proof")),
    rule("leaderboard", &["--weights"],
        "to formats with scores", |run| !run.has_value("--format", &["disclosures"]) || run.has("--html")),
    rule("simulate", &["--challenges"], "with --coverage", |run| run.has("--coverage")),
    rule("simulate", &["--seed --seeds --threads --log"], "when a simulation is run", |run| !run.has("--list --example")),
    rule("simulate", &["--out --threads"],
        "to rehearsals and challenge-level simulations", |run| !run.has("--list") && !run.is(Fact::Network)),
    rule("simulate", &["--log"], "to network scenarios", |run| run.may(Fact::Network)),
    rule("simulate", &["--seeds"],
        "to rehearsals and network scenarios", |run| run.may(Fact::Rehearsal) || run.may(Fact::Network)),
    rule("simulate", &["--partition"], "with --models", |run| run.has("--models --predictions")),
    rule("label", &["MODEL"], "with --list", |run| run.has("--list")),
    rule("feedback import", &["--label-map"], "with --label", |run| run.has("--label")),
    rule("feedback plan, feedback create", &["--no-follow"], "without --ratings", |run| !run.has("--ratings")),
    rule("feedback check", &["--positive", "--threshold", "--last"], "with --metric", |run| run.has("--metric")),
    rule("subscribe", &["--allow-private"], "with --webhook", |run| run.has("--webhook")),
    rule("subscribe", &["--history"], "to a new subscription", |run| !run.is(Fact::Registered)),
    rule("audit", &["--head"], "with --verify", |run| run.has("--verify")),
    rule("trust add", &["--challenge"],
        "to aggregators that are given by name", |run| !run.has("--vendor --models-by") && !run.values("IDENTITY").all(PublicKey::is_fingerprint)),
    rule("identity revoke", &["--reason"], "with a NODE_KEY", |run| run.has("NODE_KEY")),
    rule("node run", &["--hub-token"], "with --hub", |run| run.has("--hub")),
    rule("demo, completions, man", &["--json --progress"], "to commands with JSON results", |_| false),
    rule("demo, completions, man, verify, webhook verify, privacy epsilon, privacy calibrate, privacy check, privacy explain",
        &["--home"],
        "to commands that use the data directory", |_| false),
];

/// The rules of a command's option.
pub(super) fn of(command: &str, option: &str) -> impl Iterator<Item = &'static Rule> {
    RULES.iter().filter(move |rule| {
        (rule.commands == ANY || rule.commands.split(", ").any(|name| name == command))
            && rule
                .options
                .iter()
                .flat_map(|group| group.split(' '))
                .any(|name| name == option)
    })
}

const fn rule(
    commands: &'static str,
    options: &'static [&'static str],
    only: &'static str,
    applies: fn(&Invocation) -> bool,
) -> Rule {
    Rule {
        commands,
        options,
        only,
        applies,
    }
}

/// Whether models are run without prompts, and the fact may hold for them.
fn may_run(run: &Invocation, fact: Fact) -> bool {
    run.has("MODEL") && !run.is(Fact::Prompted) && run.may(fact)
}

/// Whether the data is read for prompts, and for no other model.
fn is_only_prompted(run: &Invocation) -> bool {
    run.is(Fact::Prompted)
        && ![Fact::Table, Fact::Texts, Fact::Images]
            .into_iter()
            .any(|kind| run.is(kind))
}

fn extension(path: &Path) -> String {
    path.extension()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase()
}

/// Whether any data may have this format. Directories and registered datasets can have any.
fn may_read(run: &Invocation, is_format: fn(&str) -> bool) -> bool {
    let mut paths = run
        .values("FILE --dataset --from --scores --calibrate-on")
        .map(Path::new);
    paths.any(|path| !path.is_file() || is_format(&extension(path)))
}

/// Whether a model may have to be converted first, whichever runtime it has afterwards.
fn may_convert(run: &Invocation) -> bool {
    let mut paths = run
        .values(if run.command == "import" {
            "--from"
        } else {
            "MODEL"
        })
        .map(Path::new);
    paths.any(|path| {
        path.exists()
            && !path.join(MANIFEST_FILE).exists()
            && !["onnx", "pt", "gguf"].contains(&extension(path).as_str())
    })
}
