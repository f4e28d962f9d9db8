//! Downloads that are disturbed on the way: what has arrived stays, and the rest comes.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Host, Hosts, Line, Participant, Programs, Running, or_skip, torchscript, until};
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use super::{FOUND_MAX, invite, model, newcomer};

/// Size of the model, and how fast its provider sends: two seconds, in which something can happen.
const WEIGHTS_BYTES: usize = 24 << 20;
const MEGABITS: u32 = 100;
/// What has arrived when it does.
const DISTURBED_AT_BYTES: u64 = 8 << 20;
/// Most that a disturbed download may move: headers, and what was on its way.
const MOVED_MAX_BYTES: u64 = 30 << 20;
const PULL_MAX: Duration = Duration::from_secs(40);

/// The larger of two numbers decides the class.
const CODE: &str = "\
class Net(Module):
  __parameters__ = []
  __buffers__ = []
  def forward(self: __torch__.Net,
    x: Tensor) -> Tensor:
    return x
";

/// A package with weights that do not matter: TorchScript's archives have room for them.
fn large_model(host: &Host) -> Result<PathBuf> {
    let package = model(host.folder(), "large")?;
    torchscript(&package.join("model.pt"), CODE)?;
    let manifest = package.join("fieldmark.toml");
    let text = fs::read_to_string(&manifest)?;
    let text = text
        .replace("\"onnx\"", "\"torchscript\"")
        .replace("model.onnx", "model.pt");
    fs::write(&manifest, text)?;
    let file = File::options()
        .read(true)
        .write(true)
        .open(package.join("model.pt"))?;
    let mut archive = ZipWriter::new_append(file)?;
    let stored = SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
    archive.start_file("net/extra/weights", stored)?;
    let mut weights = vec![0; WEIGHTS_BYTES];
    blake3::Hasher::new().finalize_xof().fill(&mut weights);
    archive.write_all(&weights)?;
    archive.finish()?;
    Ok(package)
}

/// Pulls a large model from `ada` to another host, while `disturb` is done to her in the middle.
fn disturbed(disturb: impl FnOnce(&Host, &Participant, Running) -> Result<Running>) -> Result<()> {
    let Some(hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 2)) else {
        return Ok(());
    };
    let [from, to] = hosts.first()?;
    from.send_at_most(MEGABITS)?;
    let ada = from.init("ada", &["provider"])?;
    let ada_node = Running::start(&ada)?;
    let (acme, _acme_node) = newcomer(to, "acme", &["company"], &invite(&ada, &[])?)?;
    ada.ask(&["publish", &large_model(from)?.to_string_lossy()])?;
    acme.ask_until_found(&["show", "large"], FOUND_MAX, || Ok(()))?;
    let before = to.traffic()?.received;
    let moved = || -> Result<u64> { Ok(to.traffic()?.received - before) };
    thread::scope(|scope| {
        let pulling = scope.spawn(|| acme.run_within(&["pull", "large"], PULL_MAX)?.success());
        until("the middle of the download", PULL_MAX, || {
            ensure!(!pulling.is_finished(), "the download ended before its middle");
            Ok((moved()? > DISTURBED_AT_BYTES).then_some(()))
        })?;
        let _node = disturb(from, &ada, ada_node)?;
        let pulled = pulling.join().ok().context("the pull panicked")?;
        pulled.map(|_| ())
    })?;
    let moved = moved()?;
    ensure!(moved < MOVED_MAX_BYTES, "{moved} bytes were moved");
    acme.ask(&[
        "infer",
        "large",
        "--input",
        &from.folder().join("large/sample.json").to_string_lossy(),
    ])?;
    Ok(())
}

#[test]
#[ignore = "slow: several hosts"]
fn a_download_goes_on_at_the_new_address_of_its_provider() -> Result<()> {
    disturbed(|host, _, node| {
        host.move_on()?;
        Ok(node)
    })
}

#[test]
#[ignore = "slow: several hosts"]
fn a_download_goes_on_when_its_provider_is_back_from_a_power_failure() -> Result<()> {
    disturbed(|_, ada, node| {
        node.kill();
        thread::sleep(Duration::from_secs(1));
        Running::start(ada)
    })
}

#[test]
#[ignore = "slow: several hosts"]
fn a_long_line_that_loses_packets_is_used() -> Result<()> {
    // The line is a pair of TAP devices, which some machines let only root create.
    let can_tap = File::options().write(true).open("/dev/net/tun").is_ok();
    if !can_tap && fieldmark_tests::lacks_root() {
        return Ok(());
    }
    let line = Line {
        milliseconds: 30,
        lost_per_mille: 10,
    };
    let Some(hosts) = or_skip(Hosts::on_a_line(&Programs::beside_this_test()?, line)) else {
        return Ok(());
    };
    let [from, to] = hosts.first()?;
    let ada = from.init("ada", &["provider"])?;
    let _ada_node = Running::start(&ada)?;
    let (acme, _acme_node) = newcomer(to, "acme", &["company"], &invite(&ada, &[])?)?;
    ada.ask(&["publish", &large_model(from)?.to_string_lossy()])?;
    acme.ask_until_found(&["show", "large"], FOUND_MAX, || Ok(()))?;
    // Where each loss halves the speed it takes more than a minute.
    acme.run_within(&["pull", "large"], PULL_MAX)?.success()?;
    Ok(())
}
