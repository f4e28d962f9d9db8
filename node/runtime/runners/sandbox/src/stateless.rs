//! The process of a stateless graph, in which earlier records and a record's values must leave no trace: memory is zeroed when it is
//! allocated, and subnormal numbers, which can slow a CPU a hundredfold, are flushed to zero.
//!
//! glibc does the zeroing, so it covers a kernel's own buffers as well as tensors, and freed pages stay mapped. Stacks are not zeroed.
//! The graph runs on this thread alone, and forks inherit both settings.
#![expect(unsafe_code, reason = "settings of the C library and of the CPU")]

use std::hint::black_box;

use crate::{Failure, FailureCode, Options, heap};

/// glibc fills freed memory with this byte, and allocated memory with its complement.
const FREED: libc::c_int = 0xff;
/// A size for glibc's per-thread cache, which the supervisor must have turned off, and one above it.
const PROBE_BYTES: [usize; 2] = [64, 4096];

/// Puts both settings in place, and verifies them.
pub(crate) fn enter() -> Result<(), Failure> {
    heap::release();
    // SAFETY: the setting is a number.
    unsafe { libc::mallopt(libc::M_PERTURB, FREED) };
    // On x86-64, ONNX Runtime has set the flags with its first session.
    #[cfg(target_arch = "aarch64")]
    // SAFETY: sets only the flush-to-zero bit. No Rust code in a runner depends on subnormal numbers.
    unsafe {
        std::arch::asm!("mrs {0}, fpcr", "orr {0}, {0}, #0x1000000", "msr fpcr, {0}", out(reg) _);
    }
    let unsupported = |message: &str| Err(Failure::new(FailureCode::Device, message));
    if !PROBE_BYTES.into_iter().all(is_zeroed) {
        return unsupported("this C library does not zero allocated memory");
    }
    let of_subnormal = black_box(f32::from_bits(1)) * black_box(f32::MAX);
    let to_subnormal = black_box(f32::MIN_POSITIVE) * black_box(0.5_f32);
    if black_box(of_subnormal.to_bits() | to_subnormal.to_bits()) != 0 {
        return unsupported("this CPU does not flush subnormal numbers to zero");
    }
    Ok(())
}

/// The memory that shared forks get beyond the limit. Otherwise a graph could fit so tightly that a fragmented heap fails it.
pub(crate) const fn headroom_bytes(options: &Options) -> u64 {
    match options.stateless && options.private {
        true => options.memory_bytes_max,
        false => 0,
    }
}

/// Reserves the headroom without touching it, so that the graph must load and run its samples within the limit itself.
pub(crate) fn withhold_headroom(options: &Options) -> Option<Vec<u8>> {
    let mut reserved = Vec::new();
    reserved
        .try_reserve_exact(usize::try_from(headroom_bytes(options)).ok()?)
        .ok()?;
    Some(black_box(reserved))
}

/// Whether a block that was just filled and freed comes back as zeros.
fn is_zeroed(bytes: usize) -> bool {
    drop(black_box(vec![1_u8; bytes]));
    let mut block = Vec::<u8>::with_capacity(bytes);
    let start = black_box(block.as_mut_ptr());
    // SAFETY: the bytes are within the block, and the compiler must assume that `black_box` wrote them.
    (0..bytes).all(|at| unsafe { start.add(at).read_volatile() } == 0)
}
