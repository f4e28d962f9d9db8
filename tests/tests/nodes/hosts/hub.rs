//! `node run --hub` with the real clients: Ada publishes on one host, and transformers, `llama-server` and Ollama download on
//! another, where a node is killed in the middle.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    Host, Hosts, LANGUAGE_MODELS, Participant, Programs, Running, TINY, answer, gguf, or_skip, prepared,
    python3, tiny_models, until,
};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};

use super::{FOUND_MAX, invite, newcomer, publish};
use crate::modes::at;

/// On a machine that runs other tests as well.
const WORK_MAX: Duration = Duration::from_secs(300);
/// Ada's link before the kill, on which a model of 4 MB takes half a minute, and afterwards.
const SLOW_MEGABITS: u32 = 1;
const FAST_MEGABITS: u32 = 100;
/// The default address. Each host has its own loopback, so fixed ports are free.
const HUB: &str = "127.0.0.1:8090";
const TOKEN: &str = "hf_0123456789abcdefghijklmnopqrstuvwxyz";
/// A model of two authors who are both called Ada.
const AMBIGUOUS: &str = "ada/sides";
const POST: &str = "import sys, urllib.request as r; \
                    sys.stdout.buffer.write(r.urlopen(sys.argv[1], sys.argv[2].encode()).read())";

/// Ada, who has published the model `tiny` and sends slowly, and Acme, whose node knows of it and is a hub.
struct Network<'h> {
    from: &'h Host,
    to: &'h Host,
    ada: Participant,
    acme: Participant,
    ada_node: Option<Running>,
    hub: Option<Running>,
}

impl<'h> Network<'h> {
    fn start(hosts: &'h Hosts, source: &Path, python_path: &Path) -> Result<Self> {
        let [from, to] = hosts.first()?;
        let programs = from.programs().clone().with_env("PYTHONPATH", python_path);
        let ada = Participant::init(&programs, from.folder(), "ada", &["provider"])?;
        let ada_node = Some(Running::start(&ada)?);
        let (source, package) = (source.to_string_lossy(), from.folder().join("tiny"));
        let package = package.to_string_lossy();
        let import = ["import", "--from", &source, &package];
        ada.run_within(&import, WORK_MAX)?.success()?;
        ada.run_within(&["publish", &package], WORK_MAX)?.success()?;
        publish(from, &ada, "sides")?;
        let line = invite(&ada, &[])?;

        let namesake = Participant::init(
            from.programs(),
            &from.folder().join("other"),
            "ada",
            &["provider"],
        )?;
        namesake.ask(&["join", &line])?;
        let _namesake_node = Running::start(&namesake)?;
        publish(from, &namesake, "sides")?;

        let (acme, node) = newcomer(to, "acme", &["company"], &line)?;
        for name in [
            "ada/tiny",
            &format!("{}/sides", ada.identity),
            &format!("{}/sides", namesake.identity),
        ] {
            acme.ask_until_found(&["show", name], FOUND_MAX, || Ok(()))?;
        }
        node.kill();
        let hub = Some(Running::start_with(&acme, &["--hub"])?);
        from.send_at_most(SLOW_MEGABITS)?;
        Ok(Self {
            from,
            to,
            ada,
            acme,
            ada_node,
            hub,
        })
    }

    fn restart_hub(&mut self, options: &[&str]) -> Result<()> {
        self.hub = None;
        self.from.send_at_most(FAST_MEGABITS)?;
        self.hub = Some(Running::start_with(&self.acme, options)?);
        Ok(())
    }

    fn restart_hub_with_token(&mut self) -> Result<()> {
        self.restart_hub(&["--hub", "0.0.0.0:8090", "--hub-token", TOKEN])
    }

    /// How many bytes of the model Acme's node has, and whether that is all of it.
    fn stored(&self) -> Result<(u64, bool)> {
        let shown = self.acme.ask(&["show", "ada/tiny"])?;
        let bytes = shown.get("held_bytes").and_then(Value::as_u64);
        let whole = shown.get("whole").and_then(Value::as_bool);
        bytes.zip(whole).with_context(|| shown.to_string())
    }

    /// Waits until a client has written the start of a GGUF file, which the node is still downloading.
    fn until_streaming(&self, client: &mut Process) -> Result<()> {
        client.until("the first bytes of the model", || {
            Ok(gguf_in(&self.home()).map(drop))
        })?;
        ensure!(
            !self.stored()?.1,
            "the hub sent nothing before it had the whole model"
        );
        Ok(())
    }

    /// The clients' home directory, with their caches.
    fn home(&self) -> PathBuf {
        self.to.folder().join("home")
    }

    /// A command on Acme's host, without the settings of whoever runs the tests.
    fn client(&self, mut command: Command) -> Command {
        for (name, _) in std::env::vars_os() {
            let upper = name.to_string_lossy().to_uppercase();
            let prefixes = [
                "HF_",
                "HUGGINGFACE_",
                "LLAMA_",
                "OLLAMA_",
                "XDG_",
                "MODEL_ENDPOINT",
            ];
            if upper.ends_with("_PROXY") || prefixes.iter().any(|prefix| upper.starts_with(prefix)) {
                command.env_remove(name);
            }
        }
        command
            .env("HOME", self.home())
            .env("HF_ENDPOINT", format!("http://{HUB}"));
        command
    }

    /// The line that `show` prints for a client, as a shell command.
    fn printed_line(&self, kind: &str) -> Result<Command> {
        let shown = self.acme.ask(&["show", "ada/tiny"])?;
        let mut steps = at(&shown, "/fetch/steps")?.as_array().into_iter().flatten();
        let step = steps.find(|step| step["kind"] == kind).context("no such step")?;
        let mut shell = self.client(self.to.programs().leashed(Path::new("/bin/sh")));
        shell.args(["-c", at(step, "/lines/0")?.as_str().context("no line")?]);
        shell.env_remove("HF_ENDPOINT");
        Ok(shell)
    }

    fn spawn(&self, name: &str, mut command: Command) -> Result<Process> {
        let log = self.to.folder().join(name).with_extension("log");
        let file = File::create(&log)?;
        command
            .stdin(Stdio::piped())
            .stdout(file.try_clone()?)
            .stderr(file);
        let child = command.spawn().with_context(|| format!("cannot start {name}"))?;
        Ok(Process { child, log })
    }

    /// Runs a client that must fail and print `reason`.
    fn fails(&self, command: Command, reason: &str) -> Result<()> {
        let done = answer(self.to.programs(), command, WORK_MAX)?;
        let printed = format!("{}{}", done.stdout, done.stderr);
        ensure!(
            done.code != Some(0) && printed.contains(reason),
            "{reason}: {printed}"
        );
        Ok(())
    }

    /// Sends JSON to a server on Acme's host; `None` while that fails.
    fn post(&self, url: &str, body: &Value) -> Result<Option<String>> {
        let mut python = self.client(python3(self.to.programs())?);
        python.args(["-c", POST, url, &body.to_string()]);
        let done = answer(self.to.programs(), python, WORK_MAX)?;
        Ok((done.code == Some(0)).then_some(done.stdout))
    }
}

/// A client in the background. Killed when dropped.
struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// Waits for something that happens while the process runs.
    fn until<T>(&mut self, what: &str, mut look: impl FnMut() -> Result<Option<T>>) -> Result<T> {
        let found = until(what, WORK_MAX, || {
            ensure!(
                self.child.try_wait()?.is_none(),
                "the client exited before {what}"
            );
            look()
        });
        found.with_context(|| self.output())
    }

    fn succeeds(mut self) -> Result<()> {
        drop(self.child.stdin.take());
        let status = until("the client to exit", WORK_MAX, || Ok(self.child.try_wait()?));
        ensure!(status.is_ok_and(|status| status.success()), "{}", self.output());
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            if let Some(group) = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw) {
                let _ = kill_process_group(group, Signal::KILL);
            }
            let _ = self.child.wait();
        }
    }
}

/// A file below `path` that starts as a GGUF file does.
fn gguf_in(path: &Path) -> Option<PathBuf> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().find_map(|entry| gguf_in(&entry.path()));
    }
    let mut magic = [0; 4];
    File::open(path).ok()?.read_exact(&mut magic).ok()?;
    (&magic == b"GGUF").then(|| path.to_owned())
}

/// Grows a safetensors file by 4 MB of the white space that its header may end with.
fn pad(path: &Path) -> Result<()> {
    const PADDING: usize = 4 << 20;
    let bytes = fs::read(path)?;
    let (length, rest) = bytes.split_first_chunk().context("no header")?;
    let (header, tensors) = rest.split_at(usize::try_from(u64::from_le_bytes(*length))?);
    let length = ((header.len() + PADDING) as u64).to_le_bytes();
    Ok(fs::write(
        path,
        [&length, header, &vec![b' '; PADDING], tensors].concat(),
    )?)
}

#[test]
#[ignore = "slow: several hosts"]
fn transformers_loads_a_model_whose_provider_is_killed_in_the_middle() -> Result<()> {
    let Some(packages) = prepared("FIELDMARK_TRANSFORMERS") else {
        return Ok(());
    };
    let programs = Programs::beside_this_test()?;
    let Some(hosts) = or_skip(Hosts::new(&programs, 2)) else {
        return Ok(());
    };
    let (tests, models) = (Path::new(env!("CARGO_MANIFEST_DIR")), tempfile::tempdir()?);
    let programs = programs.with_env("PYTHONPATH", &packages);
    tiny_models(&programs, models.path(), &["text"])?;
    let original = models.path().join("text");
    pad(&original.join("model.safetensors"))?;
    let mut network = Network::start(&hosts, &original, &packages)?;

    let copy = network.to.folder().join("copy");
    let mut app = network.client(python3(network.to.programs())?);
    app.env("PYTHONPATH", &packages).arg(tests.join("clients/hub.py"));
    // The bytecode is next to the packages.
    app.env_remove("PYTHONPYCACHEPREFIX");
    app.arg("ada/tiny").args([&original, &copy]).arg(AMBIGUOUS);
    let mut app = network.spawn("app", app)?;
    app.until("the middle of the download", || {
        Ok((network.stored()?.0 > 512 << 10).then_some(()))
    })?;
    network.ada_node = None;
    ensure!(!network.stored()?.1, "the download ended before the kill");
    network.from.send_at_most(FAST_MEGABITS)?;
    network.ada_node = Some(Running::start(&network.ada)?);

    let log = app.log.clone();
    app.until("the end of the download", || {
        Ok(fs::read_to_string(&log)?.contains("downloaded\n").then_some(()))
    })?;
    network
        .acme
        .ask(&["pull", "ada/tiny", "--out", &copy.to_string_lossy()])?;
    app.succeeds()?;
    let mut printed = network.printed_line("transformers")?;
    printed.env("PYTHONPATH", &packages);
    network.spawn("printed", printed)?.succeeds()
}

/// Compiles the library that makes `llama-server` write its log before it exits.
fn log_flushing_library(folder: &Path) -> Result<PathBuf> {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/flush_llama_log.c");
    let library = folder.join("flush.so");
    let compiled = Command::new("cc")
        .args(["-shared", "-fPIC", source, "-o"])
        .arg(&library)
        .status()?;
    ensure!(compiled.success(), "cannot compile {source}");
    Ok(library)
}

#[test]
#[ignore = "slow: several hosts"]
fn llama_server_resumes_after_it_and_the_hub_are_killed() -> Result<()> {
    let (Some(folder), Some(weights)) = (prepared(LANGUAGE_MODELS), gguf(TINY)) else {
        return Ok(());
    };
    let Some(hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 2)) else {
        return Ok(());
    };
    let mut network = Network::start(&hosts, &weights, Path::new(""))?;
    let llama = |network: &Network<'_>, name: &str, token: &str| {
        let mut command = network.client(
            network
                .to
                .programs()
                .leashed(&folder.join("llama/bin/llama-server")),
        );
        command.args([
            "-hf",
            name,
            "--port",
            "8080",
            "--ctx-size",
            "256",
            "--threads",
            "1",
        ]);
        command.env("HF_TOKEN", token);
        command
    };
    let mut server = network.spawn("llama", llama(&network, "ada/tiny", ""))?;
    network.until_streaming(&mut server)?;
    network.hub = None;
    drop(server);
    network.restart_hub_with_token()?;

    let flush = log_flushing_library(network.to.folder())?;
    for (name, token, reason) in [
        ("ada/other", "", "token is missing"),
        (AMBIGUOUS, TOKEN, "several authors"),
        ("ada/tinny", TOKEN, "did you mean"),
    ] {
        let mut command = llama(&network, name, token);
        command.env("LD_PRELOAD", &flush);
        network.fails(command, reason)?;
    }
    let mut server = network.spawn("llama", llama(&network, "ada/tiny", TOKEN))?;
    let request = json!({"prompt": "Hello", "n_predict": 8, "temperature": 0});
    let response = server.until("a response", || {
        network.post("http://127.0.0.1:8080/completion", &request)
    })?;
    ensure!(response.contains("Paris"), "{response}");
    let cached = gguf_in(&network.home()).context("nothing is cached")?;
    ensure!(
        fs::read(cached)? == fs::read(weights)?,
        "the cached model differs"
    );
    Ok(())
}

#[test]
#[ignore = "slow: several hosts"]
fn ollama_finishes_a_pull_during_which_the_hub_is_killed() -> Result<()> {
    let (Some(folder), Some(weights)) = (prepared(LANGUAGE_MODELS), gguf(TINY)) else {
        return Ok(());
    };
    let Some(hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 2)) else {
        return Ok(());
    };
    let mut network = Network::start(&hosts, &weights, Path::new(""))?;
    let ollama = |network: &Network<'_>, words: &[&str]| {
        let mut command = network.client(network.to.programs().leashed(&folder.join("ollama/bin/ollama")));
        command.args(words).env("OLLAMA_NO_CLOUD", "1");
        command
    };
    let pull = |network: &Network<'_>, name: &str| {
        ollama(network, &["pull", "--insecure", &format!("{HUB}/{name}")])
    };
    let mut server = network.spawn("ollama", ollama(&network, &["serve"]))?;
    server.until("Ollama's start", || {
        let listed = answer(network.to.programs(), ollama(&network, &["list"]), WORK_MAX)?;
        Ok((listed.code == Some(0)).then_some(()))
    })?;
    let mut pulling = network.spawn("pull", pull(&network, "ada/tiny"))?;
    network.until_streaming(&mut pulling)?;
    network.restart_hub(&["--hub", HUB])?;
    pulling.succeeds()?;

    let model = format!("{HUB}/ada/tiny");
    let chat = "http://127.0.0.1:11434/api/chat";
    let mut request = json!({
        "model": model,
        "messages": [{"role": "user", "content": "Hello"}],
        "stream": false,
        "options": {"num_predict": 8, "temperature": 0, "num_ctx": 256, "num_thread": 1},
    });
    let response = network.post(chat, &request)?.with_context(|| server.output())?;
    ensure!(response.contains("Paris"), "{response}");
    request["_debug_render_only"] = json!(true);
    let rendered: Value = serde_json::from_str(&network.post(chat, &request)?.context("no prompt")?)?;
    let prompt = "<|im_start|>user\nHello<|im_end|>\n<|im_start|>assistant\n";
    ensure!(
        rendered["_debug_info"]["rendered_template"] == prompt,
        "{rendered}"
    );
    network.fails(pull(&network, AMBIGUOUS), "several authors")?;
    network.fails(pull(&network, "ada/tinny"), "did you mean")?;
    let mut printed = network.printed_line("ollama")?;
    printed.env("PATH", format!("{}/ollama/bin:/usr/bin:/bin", folder.display()));
    network.spawn("printed", printed)?.succeeds()?;

    network.restart_hub_with_token()?;
    network
        .spawn("rm", ollama(&network, &["rm", &model]))?
        .succeeds()?;
    network.fails(pull(&network, "ada/tiny"), "token is missing")?;
    let with_token = pull(&network, &format!("{TOKEN}-ada/tiny:1.0.0"));
    network.spawn("pull", with_token)?.succeeds()
}
