//! The heap of a process that forks: free memory in it would be copied when a fork writes to it, while new memory is empty. A
//! fork ends soon and gives nothing back before: it would only take it anew.
#![expect(unsafe_code, reason = "calls of the C library")]

use libc::{M_MMAP_THRESHOLD, M_TRIM_THRESHOLD, c_int, mallopt};

/// Larger pieces come from the system and go back to it each time: the most that the C library takes.
const PIECE_BYTES_MAX: c_int = 32 << 20;
/// Free memory that a fork keeps.
const KEPT_BYTES_MAX: c_int = 1 << 30;

/// Gives free memory back to the system, and keeps what is freed from now on.
pub(crate) fn release() {
    // SAFETY: both settings are numbers, and free memory belongs to nobody.
    unsafe {
        mallopt(M_MMAP_THRESHOLD, PIECE_BYTES_MAX);
        mallopt(M_TRIM_THRESHOLD, KEPT_BYTES_MAX);
        libc::malloc_trim(0);
    }
}
