//! The place of ONNX Runtime's library is compiled in, so that a change of it compiles anew. And what `src/locale.rs` and the
//! sandbox's clocks offer to libraries is exported, which programs do not do by themselves.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=FIELDMARK_ONNXRUNTIME");
    for function in ["__newlocale", "clock_gettime", "gettimeofday", "time"] {
        println!("cargo::rustc-link-arg=-Wl,--export-dynamic-symbol={function}");
    }
}
