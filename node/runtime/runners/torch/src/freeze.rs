//! Freezing a module, for which `tch` has no call: the C++ is in `freeze.cpp`.
#![expect(
    unsafe_code,
    reason = "a call into the C++ beside this file, with the module that `tch` holds"
)]

use std::ffi::c_void;
use std::ptr::from_mut;
use tch::CModule;

// SAFETY: this is the function of `freeze.cpp`, whose signature this is.
unsafe extern "C" {
    fn fieldmark_freeze(module: *mut c_void) -> bool;
}

/// Makes the weights of a module constants, and computes whatever follows from them alone. Modules for which that is impossible
/// stay as they are.
pub(crate) fn freeze(module: &mut CModule) {
    const { assert!(size_of::<CModule>() == size_of::<*mut c_void>()) };
    // SAFETY: all that a `CModule` holds is the pointer to its module, as its size says.
    let held = unsafe { from_mut(module).cast::<*mut c_void>().read() };
    // SAFETY: `held` is alive and borrowed for this call.
    let _ = unsafe { fieldmark_freeze(held) };
}
