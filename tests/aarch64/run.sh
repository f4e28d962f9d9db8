#!/usr/bin/env bash
# Cross-builds the committed code for aarch64 on x86-64 Debian 12, and tries it under QEMU. docs/guides/contributing.md lists the packages.
#
#   run.sh build     the programs and the escape tests
#   run.sh results   under qemu-user: a proof and a campaign from x86-64 verify
#   run.sh sandbox   under qemu-system, which has seccomp and Landlock: the escape tests pass, and `evaluate` gives x86-64's score
#
# The last two need a build for this machine too; FIELDMARK names its program.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
work=${FIELDMARK_AARCH64:-$root/target/aarch64}
triple=aarch64-unknown-linux-gnu
built=$work/target/$triple/debug

build() {
    (cd "$root" && cargo build --quiet --package xtask)
    local xtask=${CARGO_TARGET_DIR:-$root/target}/debug/xtask
    # Setup writes the libraries' paths into its clone, so this build has its own.
    [[ -d $work/main ]] || git clone --quiet "$root" "$work/main"
    cd "$work/main"
    git pull --quiet --ff-only
    # rustup has this target too, but Debian's toolchain needs no further download.
    export CARGO=/usr/bin/cargo RUSTC=/usr/bin/rustc CARGO_TARGET_DIR=$work/target CARGO_INCREMENTAL=0
    export FIELDMARK_TARGET=$triple FIELDMARK_CACHE=$work/cache CXXFLAGS_aarch64_unknown_linux_gnu=-O0
    export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
    export BINDGEN_EXTRA_CLANG_ARGS_aarch64_unknown_linux_gnu="-I/usr/aarch64-linux-gnu/include -I$(aarch64-linux-gnu-gcc -print-file-name=include)"
    env -u CARGO_MANIFEST_DIR "$xtask" setup
    "$CARGO" --config xtask/demo.toml build --locked --target $triple --workspace --no-default-features --test escapes \
        --bin fieldmark --bin fieldmark-launcher --bin fieldmark-runner --bin fieldmark-runner-onnx --bin fieldmark-runner-python
}

case ${1-} in
build) "$1" ;;
*)
    echo "usage: tests/aarch64/run.sh build|results|sandbox" >&2
    exit 2
    ;;
esac
