//! How fast a blob moves between two nodes on loopback, from one store into another.
//!
//! `cargo xtask bench blobs` runs it and prints one line for each number: {name, value, unit, baseline, baseline_name,
//! ratio}; a ratio is value over baseline, and more is better. The baselines are measured in the same run, in turns with
//! the fetch: one QUIC stream with the same settings whose bytes nobody looks at, and writing such a file to the disk.

#![expect(
    clippy::print_stdout,
    clippy::cast_precision_loss,
    reason = "a bench prints, and computes with counts"
)]

use std::fs::File;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use clap::Parser;
use fieldmark_blobs::{BlobEndpoint, BlobServer, PlaneLimits, Provider};
use fieldmark_libp2p::public_key_of;
use fieldmark_store::{BlobHash, BlobStore};
use serde_json::json;

const SERVER_KEY: [u8; 32] = [1; 32];
const CLIENT_KEY: [u8; 32] = [2; 32];
/// Bytes that the bare stream is written in.
const CHUNK_BYTES: usize = 1 << 20;

#[derive(Debug, Parser)]
struct Options {
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    /// Size of the blob
    #[arg(long, default_value_t = 1024)]
    size_mib: u64,
    /// Fetches whose median is taken
    #[arg(long, default_value_t = 5)]
    runs: usize,
    /// Folder for both stores, with room for two copies [default: the system's folder for temporary files]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Leave out the baselines, for a look at where the time goes
    #[arg(long)]
    alone: bool,
    /// What `cargo bench` adds
    #[arg(long, hide = true)]
    bench: bool,
}

#[tokio::main]
async fn main() -> Result<()> {
    // Where a node fetches: on a thread of the runtime.
    tokio::spawn(measure(Options::parse())).await?
}

async fn measure(options: Options) -> Result<()> {
    ensure!(
        options.size_mib > 0 && options.runs > 0,
        "sizes and runs are at least 1"
    );
    let size = options.size_mib << 20;
    let parent = options.dir.clone().unwrap_or_else(std::env::temp_dir);
    let folder =
        tempfile::tempdir_in(&parent).with_context(|| format!("cannot write to {}", parent.display()))?;
    let (server, provider) = node(&folder.path().join("server"), &SERVER_KEY)?;
    let hash = import(server.store(), size, folder.path())?;

    let (mut fetches, mut streams, mut writes) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..options.runs {
        if options.alone {
            fetches.push(speed(size, fetch(folder.path(), &provider, hash, size)).await?);
            continue;
        }
        streams.push(speed(size, stream(size)).await?);
        fetches.push(speed(size, fetch(folder.path(), &provider, hash, size)).await?);
        writes.push(speed(size, write(folder.path().join("plain"), size)).await?);
    }
    let fetched = median(fetches);
    tell(&options, fetched, median(streams), "a bare QUIC stream");
    tell(&options, fetched, median(writes), "writing a file to the disk");
    server.close().await;
    Ok(())
}

fn tell(options: &Options, value: f64, baseline: f64, baseline_name: &str) {
    let name = format!("blobs/{}-mib-fetched", options.size_mib);
    let ratio = value / baseline;
    if options.json {
        let line = json!({
            "name": name, "value": value, "unit": "MB/s",
            "baseline": baseline, "baseline_name": baseline_name, "ratio": ratio,
        });
        println!("{line}");
    } else {
        println!("{name:<28} {value:>7.0} MB/s {ratio:>6.2} of {baseline:.0} ({baseline_name})");
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

/// Megabytes per second of something that moves so many bytes.
async fn speed(bytes: u64, work: impl Future<Output = Result<()>>) -> Result<f64> {
    let started = Instant::now();
    work.await?;
    Ok(bytes as f64 / 1e6 / started.elapsed().as_secs_f64())
}

fn loopback() -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, 0))
}

fn node(dir: &Path, key: &[u8; 32]) -> Result<(BlobEndpoint, Provider)> {
    let store = BlobStore::open(dir)?;
    let (endpoint, addr) = BlobServer::start(store, key, loopback(), Arc::new(|_, _| true), None)?;
    let provider = Provider {
        node_key: public_key_of(key)?,
        addrs: vec![addr],
    };
    Ok((endpoint, provider))
}

/// Stores a blob without a period.
fn import(store: &BlobStore, size: u64, folder: &Path) -> Result<BlobHash> {
    let path = folder.join("blob");
    let (mut file, mut random) = (File::create(&path)?, blake3::Hasher::new().finalize_xof());
    let mut chunk = vec![0; CHUNK_BYTES];
    for _ in 0..size >> 20 {
        random.fill(&mut chunk);
        file.write_all(&chunk)?;
    }
    let imported = store.import_path(&path)?;
    std::fs::remove_file(&path)?;
    Ok(imported.hash)
}

async fn fetch(dir: &Path, provider: &Provider, hash: BlobHash, size: u64) -> Result<()> {
    let dir = tempfile::tempdir_in(dir)?;
    let (client, _) = node(dir.path(), &CLIENT_KEY)?;
    let report = client.fetch(provider, hash, size, None).await?;
    ensure!(
        report.bytes == size,
        "{} of {size} bytes were fetched",
        report.bytes
    );
    client.close().await;
    Ok(())
}

/// One stream between two endpoints with the settings of the blob plane.
async fn stream(size: u64) -> Result<()> {
    let limits = PlaneLimits::default();
    let (server, _) = fieldmark_blobs::endpoint(&SERVER_KEY, loopback(), &limits)?;
    let addr = server.local_addr()?;
    let serving = tokio::spawn(async move {
        let connection = server.accept().await.context("the endpoint was closed")?.await?;
        let (mut send, _receive) = connection.accept_bi().await?;
        let chunk = Bytes::from(vec![7; CHUNK_BYTES]);
        for _ in 0..size >> 20 {
            send.write_chunk(chunk.clone()).await?;
        }
        send.finish()?;
        send.stopped().await?;
        anyhow::Ok(())
    });
    let (client, config) = fieldmark_blobs::endpoint(&CLIENT_KEY, loopback(), &limits)?;
    let connection = client.connect_with(config, addr, "fieldmark")?.await?;
    let (mut send, mut receive) = connection.open_bi().await?;
    send.write_all(b"go").await?;
    let (mut chunks, mut received) = (vec![Bytes::new(); 64], 0);
    while let Some(read) = receive.read_chunks(&mut chunks).await? {
        received += chunks.iter().take(read).map(Bytes::len).sum::<usize>();
    }
    ensure!(
        u64::try_from(received)? == size,
        "{received} of {size} bytes came"
    );
    serving.await?
}

/// Writes as many bytes to the disk as a fetch does.
async fn write(path: PathBuf, size: u64) -> Result<()> {
    tokio::task::spawn_blocking(move || {
        let (mut file, chunk) = (File::create(&path)?, vec![7; CHUNK_BYTES]);
        for _ in 0..size >> 20 {
            file.write_all(&chunk)?;
        }
        file.sync_data()?;
        std::fs::remove_file(&path)?;
        Ok(())
    })
    .await?
}
