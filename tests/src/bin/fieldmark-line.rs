//! `fieldmark-line ONE OTHER MILLISECONDS PER_MILLE`: a long line between two `tap` interfaces of the network namespace that
//! it runs in. What is sent to one leaves the other after so long, and of a thousand packets so many are lost. Few kernels
//! have `netem`, which does the same. It ends when its input does.
#![expect(
    unsafe_code,
    reason = "whoever started it reads its error output; attaching to an interface is an ioctl"
)]

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::process::ExitCode;
use std::sync::mpsc::channel;
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rustix::ioctl::{Opcode, Setter, ioctl, opcode};

/// `TUNSETIFF` of linux/if_tun.h, and its flags for whole packets of Ethernet with nothing before them.
const ATTACH: Opcode = opcode::write::<i32>(b'T', 202);
const PACKETS: u16 = 0x1002;
/// Bytes of a `struct ifreq`, and where its flags are, behind the name.
const REQUEST_BYTES: usize = 40;
const FLAGS: usize = 16;
const PACKET_BYTES_MAX: usize = 1 << 16;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [one, other, milliseconds, per_mille] = arguments.as_slice() else {
        eprintln!("usage: fieldmark-line ONE OTHER MILLISECONDS PER_MILLE");
        return ExitCode::from(2);
    };
    match run([one, other], milliseconds, per_mille) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("fieldmark-line: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run([one, other]: [&str; 2], milliseconds: &str, per_mille: &str) -> Result<()> {
    let delay = Duration::from_millis(milliseconds.parse().context("no number of milliseconds")?);
    let lost = per_mille.parse().context("no number of lost packets")?;
    let (one, other) = (attach(one)?, attach(other)?);
    carry(one.try_clone()?, other.try_clone()?, delay, lost);
    carry(other, one, delay, lost);
    tell_ready()?;
    std::io::stdin().read_to_end(&mut Vec::new())?;
    Ok(())
}

/// Says that the line is there.
fn tell_ready() -> Result<()> {
    let mut output = std::io::stdout();
    output.write_all(b"\n")?;
    Ok(output.flush()?)
}

fn attach(name: &str) -> Result<File> {
    let tap = File::options().read(true).write(true).open("/dev/net/tun");
    let tap = tap.context("cannot open /dev/net/tun")?;
    let mut request = [0; REQUEST_BYTES];
    let (start, flags) = request.split_at_mut(FLAGS);
    start
        .iter_mut()
        .zip(name.bytes())
        .for_each(|(to, byte)| *to = byte);
    flags
        .iter_mut()
        .zip(PACKETS.to_ne_bytes())
        .for_each(|(to, byte)| *to = byte);
    // SAFETY: the call reads a `struct ifreq`, which `request` has the size and content of.
    let attached = unsafe { ioctl(&tap, Setter::<ATTACH, _>::new(request)) };
    attached.with_context(|| format!("cannot attach to {name}"))?;
    Ok(tap)
}

/// Carries packets in one direction until the process ends.
fn carry(mut from: File, mut to: File, delay: Duration, lost: u64) {
    let (sender, under_way) = channel::<(Instant, Vec<u8>)>();
    spawn(move || {
        for (due, packet) in under_way {
            sleep(due.saturating_duration_since(Instant::now()));
            // An interface that is down takes nothing, as a line that is cut.
            let _ = to.write(&packet);
        }
    });
    spawn(move || {
        let (mut packet, mut random) = (vec![0; PACKET_BYTES_MAX], 0x9e37_79b9_7f4a_7c15_u64);
        while let Ok(length) = from.read(&mut packet) {
            // Xorshift, so that each run loses the same ones.
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            let bytes = packet.get(..length).unwrap_or_default().to_vec();
            if random % 1000 >= lost && sender.send((Instant::now() + delay, bytes)).is_err() {
                return;
            }
        }
    });
}
