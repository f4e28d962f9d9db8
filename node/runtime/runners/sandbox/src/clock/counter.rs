//! The processor's own counter, which stands still as the clocks do. Numerical libraries read it by an instruction; the kernel
//! takes that away, and what they get is a zero.

use libc::{c_int, c_void, siginfo_t};
use std::io;
use std::mem::zeroed;
use std::ptr::null_mut;

/// `rdtsc`, which answers in two registers, and `rdtscp`, which answers in a third as well.
const READS: [&[u8]; 2] = [&[0x0f, 0x31], &[0x0f, 0x01, 0xf9]];
/// Longest code that the kernel maps for the C library's clocks.
const KERNEL_CODE_BYTES: u64 = 16 << 10;

/// Stops the counter for this process and its forks.
pub(super) fn stop() -> io::Result<()> {
    let handler: extern "C" fn(c_int, *mut siginfo_t, *mut c_void) = answer;
    // SAFETY: a plain structure, for which zeros are valid.
    let mut action: libc::sigaction = unsafe { zeroed() };
    action.sa_sigaction = handler as usize;
    action.sa_flags = libc::SA_SIGINFO;
    // SAFETY: `action` is complete, and its handler does nothing but look at registers and code.
    let handled = unsafe { libc::sigaction(libc::SIGSEGV, &raw const action, null_mut()) };
    // SAFETY: it changes a flag of this process; whoever reads the counter afterwards meets the handler.
    if handled != 0 || unsafe { libc::prctl(libc::PR_SET_TSC, libc::PR_TSC_SIGSEGV) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// Answers the instruction that led here, if it reads the counter; else it is met again, and ends the process. So does the code
/// that the kernel maps into every process, which would make a clock of it.
extern "C" fn answer(_signal: c_int, _about: *mut siginfo_t, context: *mut c_void) {
    // SAFETY: the kernel hands the interrupted context over, which nobody else reaches.
    let registers = unsafe { &mut (*context.cast::<libc::ucontext_t>()).uc_mcontext.gregs };
    let [instruction, a, d, c] = [libc::REG_RIP, libc::REG_RAX, libc::REG_RDX, libc::REG_RCX]
        .map(|register| usize::try_from(register).unwrap_or_default());
    let at = registers.get(instruction).map_or(0, |at| at.cast_unsigned());
    // SAFETY: it returns a number of this process's own.
    let kernel_code = unsafe { libc::getauxval(libc::AT_SYSINFO_EHDR) };
    let is_kernels = at.wrapping_sub(kernel_code) < KERNEL_CODE_BYTES;
    // SAFETY: the processor has just read the instruction there; were it gone, this process would end, as it is to.
    let reads = |code: &&[u8]| unsafe { std::slice::from_raw_parts(at as *const u8, code.len()) } == *code;
    let Some(code) = READS.iter().find(|code| reads(code)).filter(|_| !is_kernels) else {
        // SAFETY: the signal has its usual effect again.
        unsafe { libc::signal(libc::SIGSEGV, libc::SIG_DFL) };
        return;
    };
    let answered: &[usize] = if code.len() == 2 { &[a, d] } else { &[a, d, c] };
    for register in answered {
        if let Some(register) = registers.get_mut(*register) {
            *register = 0;
        }
    }
    if let Some(next) = registers.get_mut(instruction) {
        *next += i64::try_from(code.len()).unwrap_or_default();
    }
}
