//! Freezing a module and reading the signature of its `forward`, for which `tch` has no calls: the C++ is in `module.cpp`.
#![expect(
    unsafe_code,
    reason = "calls into the C++ beside this file, with the module that `tch` holds"
)]

use std::ffi::c_void;
use std::ptr::{from_mut, from_ref};
use tch::CModule;

type Visit = unsafe extern "C" fn(*mut c_void, *const u8, usize, bool, bool);

// SAFETY: these are the functions of `module.cpp`, with their signatures.
unsafe extern "C" {
    safe fn fieldmark_loaded_version() -> u64;
    safe fn fieldmark_compiled_version() -> u64;
    fn fieldmark_freeze(module: *mut c_void) -> bool;
    fn fieldmark_arguments(module: *const c_void, context: *mut c_void, visit: Visit) -> bool;
}

/// An argument of `forward`.
#[derive(Debug)]
pub(crate) struct Argument {
    pub(crate) name: String,
    /// Whether it is a `List[str]`.
    pub(crate) is_texts: bool,
    pub(crate) has_default: bool,
}

/// Rejects a libtorch of another minor version: its C++ types may have other layouts, even if all symbols resolve.
pub(crate) fn check_version() -> Result<(), String> {
    let [loaded, compiled] = [fieldmark_loaded_version(), fieldmark_compiled_version()].map(|version| {
        let [major, minor, ..] = version.to_be_bytes();
        format!("{major}.{minor}")
    });
    if loaded == compiled {
        return Ok(());
    }
    Err(format!(
        "TorchScript models need PyTorch {compiled}, but {loaded} is installed; run `pip install torch==2.11.0`, or export the \
         model to ONNX"
    ))
}

/// Makes the weights of a module constants, so that whatever follows from them alone is computed once, and not in each fork.
/// Modules for which that is impossible stay as they are.
pub(crate) fn freeze(module: &mut CModule) {
    // SAFETY: the module is alive and exclusively borrowed for this call.
    let _ = unsafe { fieldmark_freeze(pointer(module)) };
}

/// The arguments of `forward` after `self`; `None` if the module has no such method.
pub(crate) fn arguments(module: &CModule) -> Option<Vec<Argument>> {
    let mut found: Vec<Argument> = Vec::new();
    // SAFETY: the module is alive, and `push` gets the context that it expects, only during this call.
    let has_forward = unsafe { fieldmark_arguments(pointer(module), from_mut(&mut found).cast(), push) };
    has_forward.then_some(found)
}

/// # Safety
/// `found` is an exclusive pointer to a `Vec<Argument>`, and `name` points to `length` bytes.
unsafe extern "C" fn push(
    found: *mut c_void,
    name: *const u8,
    length: usize,
    is_texts: bool,
    has_default: bool,
) {
    // SAFETY: the caller guarantees it.
    let name = unsafe { std::slice::from_raw_parts(name, length) };
    // SAFETY: the caller guarantees it.
    let found = unsafe { &mut *found.cast::<Vec<Argument>>() };
    found.push(Argument {
        name: String::from_utf8_lossy(name).into_owned(),
        is_texts,
        has_default,
    });
}

fn pointer(module: &CModule) -> *mut c_void {
    const { assert!(size_of::<CModule>() == size_of::<*mut c_void>()) };
    // SAFETY: all that a `CModule` holds is the pointer to its module, as its size says.
    unsafe { from_ref(module).cast::<*mut c_void>().read() }
}
