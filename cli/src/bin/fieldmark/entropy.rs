//! Randomness for C++ libraries. The compiler's C++ library, which is linked in, takes it from a function that the C library
//! has only since glibc 2.36; with one of the program's own, the program also starts on older systems.
#![expect(unsafe_code, reason = "C++ calls it by its name")]

/// A random number, as the C library's function of this name gives it.
#[unsafe(no_mangle)]
extern "C" fn arc4random() -> u32 {
    // The system refuses randomness only before it has started.
    getrandom::u32().unwrap_or_else(|_| std::process::abort())
}
