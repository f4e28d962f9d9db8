//! Locales for operators on texts.
//!
//! ONNX Runtime's `StringNormalizer`, which every TF-IDF model exported from scikit-learn has, asks for `en_US.UTF-8`.
//! Many machines lack it, and a runner has no files to load one from. All it is used for is the case of letters, which
//! is the same in every locale of UTF-8. So `C.UTF-8` is loaded before the layers, and stands in for those that are not
//! there: the C++ library makes its locales with `__newlocale`, which it finds here first, because the program exports it
//! (`build.rs`).
#![expect(unsafe_code, reason = "locales of the C library")]

use std::ffi::{CStr, c_char, c_int};
use std::ptr;

/// A locale that every system has, for which nothing has to be installed.
const PLAIN: &CStr = c"C.UTF-8";

/// Loads the locale that stands in for others. It is kept for the life of the process: what is held is found again
/// without files. A system that lacks it says so when a model needs it.
pub(crate) fn hold() {
    // SAFETY: the name ends with a zero byte, and there is no locale to start from.
    let _held = unsafe { libc::newlocale(libc::LC_ALL_MASK, PLAIN.as_ptr(), ptr::null_mut()) };
}

/// What the C++ library calls in place of the C library's function of this name.
///
/// # Safety
/// `name` ends with a zero byte, and `base` is a locale or null, as for `newlocale`.
#[unsafe(no_mangle)]
unsafe extern "C" fn __newlocale(mask: c_int, name: *const c_char, base: libc::locale_t) -> libc::locale_t {
    // SAFETY: the arguments are the caller's, who keeps what `newlocale` asks for.
    let found = unsafe { libc::newlocale(mask, name, base) };
    if !found.is_null() || name.is_null() {
        return found;
    }
    // SAFETY: a name ends with a zero byte.
    let name = unsafe { CStr::from_ptr(name) }.to_bytes().to_ascii_lowercase();
    if !name.ends_with(b".utf-8") && !name.ends_with(b".utf8") {
        return found;
    }
    // SAFETY: as above; after a failure `base` is as it was.
    unsafe { libc::newlocale(mask, PLAIN.as_ptr(), base) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(name: &CStr) -> bool {
        // SAFETY: the name ends with a zero byte, and there is no locale to start from.
        !unsafe { __newlocale(libc::LC_ALL_MASK, name.as_ptr(), ptr::null_mut()) }.is_null()
    }

    #[test]
    fn a_locale_of_utf_8_that_is_not_installed_is_stood_in_for() {
        hold();
        assert!(made(c"xx_YY.UTF-8") && made(c"C"));
        assert!(!made(c"xx_YY.ISO-8859-1"));
    }
}
