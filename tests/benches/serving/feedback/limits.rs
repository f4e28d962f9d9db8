//! Peak memory and disk use while many requests are recorded, each as one row of a batch.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use fieldmark_tests::until;
use serde_json::json;

use super::{CATCH_UP_MAX, Company, MODEL, PIXELS, size};
use crate::load::digits;
use crate::{Options, Row};

const BATCH: usize = 1_000;
/// The default limit of the spool, and of the stored traffic.
const LIMIT: u64 = 1 << 30;
const MEASURE_EVERY: Duration = Duration::from_millis(100);

pub(crate) fn rows(options: &Options) -> Result<Vec<Row>> {
    let company = Company::start(&[digits("logistic")?], &[])?;
    let (data, started) = (company.operator.data.as_path(), Instant::now());
    let [spool, ledger] = thread::scope(|scope| {
        let (running, ended) = mpsc::channel();
        let watch = scope.spawn(move || peak_sizes(data, &ended));
        let sent = send(&company, options.requests).and_then(|()| company.catch_up());
        drop(running);
        sent.and(
            watch
                .join()
                .map_err(|_| anyhow!("measuring the directories failed")),
        )
    })?;
    let seconds = started.elapsed().as_secs_f64();
    let mib = |bytes: u64| bytes as f64 / f64::from(1 << 20);
    let row = |name: &str, bytes| {
        Row::new(
            format!("feedback/limits-{name}"),
            mib(bytes),
            "MiB",
            mib(LIMIT),
            "limit",
        )
    };
    let rows = vec![
        row("server-memory", peak_memory(company.server.process())?),
        row("node-memory", peak_memory(company.node.process())?),
        row("spool", spool),
        row("ledger", ledger),
        company.dropped("feedback/limits-dropped")?,
        Row::new(
            "feedback/limits-stored",
            options.requests as f64 / seconds,
            "rows/s",
            1e7 / 86_400.0,
            "ten million a day",
        ),
    ];
    company.stop().map(|()| rows)
}

/// Sends random rows, which the store cannot compress away, and waits whenever the spool is over half full.
fn send(company: &Company, requests: usize) -> Result<()> {
    let url = format!("http://{}/v2/models/{MODEL}/infer", company.server.http);
    let (agent, mut random) = (ureq::agent(), blake3::Hasher::new().finalize_xof());
    for first in (0..requests).step_by(BATCH) {
        until("room in the spool", CATCH_UP_MAX, || {
            Ok((company.spool_bytes() <= LIMIT / 2).then_some(()))
        })?;
        let rows = BATCH.min(requests - first);
        let mut pixels = vec![0; rows * PIXELS];
        random.fill(&mut pixels);
        let head = json!({
            "inputs": [{
                "name": "image", "datatype": "FP32", "shape": [rows, PIXELS],
                "parameters": { "binary_data_size": 4 * pixels.len() },
            }],
            "outputs": [{ "name": "logits", "parameters": { "binary_data": true } }],
        });
        let mut body = head.to_string().into_bytes();
        let request = agent
            .post(&url)
            .header("inference-header-content-length", body.len());
        body.extend(
            pixels
                .iter()
                .flat_map(|pixel| (f32::from(*pixel) / 255.0).to_le_bytes()),
        );
        let response = request.content_type("application/octet-stream").send(body)?;
        response.into_body().read_to_vec()?;
    }
    Ok(())
}

/// The most disk space that the spool and the ledger take until the channel is closed.
fn peak_sizes(data: &Path, ended: &mpsc::Receiver<()>) -> [u64; 2] {
    let allocated = |file: &Metadata| file.blocks() * 512;
    let mut peaks = [0; 2];
    loop {
        let is_last = ended.recv_timeout(MEASURE_EVERY) != Err(RecvTimeoutError::Timeout);
        for (peak, name) in peaks.iter_mut().zip(["spool", "ledger"]) {
            *peak = size(&data.join(name), allocated).max(*peak);
        }
        if is_last {
            return peaks;
        }
    }
}

/// Peak resident memory of a process, in bytes.
pub(super) fn peak_memory(pid: u32) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kibibytes = line.and_then(|line| line.trim().strip_suffix(" kB"));
    Ok(kibibytes.context("no VmHWM")?.parse::<u64>()? << 10)
}
