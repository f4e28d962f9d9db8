#!/usr/bin/env bash
# Cross-builds the committed code for aarch64 on x86-64 Debian 12, and tries it under QEMU. docs/guides/contributing.md lists the packages.
#
#   run.sh build    builds the programs and the escape tests
#   run.sh proofs   verifies proofs under qemu-user, which must print what x86-64 prints
#   run.sh system   runs guest.sh under qemu-system, whose kernel has seccomp and Landlock
#
# The last two compare with a build for this machine, which FIELDMARK names.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
work=${FIELDMARK_AARCH64:-$root/target/aarch64}
triple=aarch64-unknown-linux-gnu
built=$work/target/$triple/debug
# It has SVE with vectors of 128 bits. The architected pointer authentication is very slow to emulate.
cpu=max,sve128=on,pauth-impdef=on
packages=(busybox-static libc6 libgcc-s1 libstdc++6 python3-minimal python3.11-minimal libpython3.11-minimal libpython3.11-stdlib
    libbz2-1.0 libexpat1 libffi8 liblzma5 libssl3 zlib1g)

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

proofs() {
    local proof
    for proof in "$root"/tests/fixtures/snapshots/*.proof; do
        "${FIELDMARK:?}" verify --json "$proof" >"$work/expected.json"
        qemu-aarch64 -cpu $cpu -L /usr/aarch64-linux-gnu "$built/fieldmark" verify --json "$proof" | cmp - "$work/expected.json"
        echo "identical: ${proof##*/}"
    done
}

# Writes the guest's files. The programs and their libraries keep the paths that they were built with.
lay_out() {
    local to=$1 file model
    mkdir -p "$work/debs" "$to"/{dev,proc,sys,tmp,test}
    (cd "$work/debs" && apt-get download -qq "${packages[@]/%/:arm64}")
    for file in "$work"/debs/*.deb; do dpkg --extract "$file" "$to"; done
    for file in "$built"/fieldmark{,-launcher,-runner,-runner-onnx,-runner-python} \
        "$built"/build/fieldmark-package/*/out/escapes-????????????????; do
        mkdir -p "$to${file%/*}"
        aarch64-linux-gnu-strip -o "$to$file" "$file"
    done
    tar --create --absolute-names "$work"/cache/{onnxruntime,torch}-* "$work/main"/{docs/reference/sandbox.md,node/models/package} |
        tar --extract --directory "$to" 2>/dev/null
    cp "$root/tests/aarch64/guest.sh" "$to/test"
    tar --extract --no-same-owner --file "$root/tests/fixtures/released/151ba7ea.tar.gz" --directory "$to/test"
    cp "$root"/tests/fixtures/explain/{loans,rents}.{onnx,csv} "$to/test"
    cp "$root/tests/fixtures/frameworks/pipeline/model.onnx" "$to/test/pipeline.onnx"
    cp "$root/tests/fixtures/frameworks/pipeline/data.csv" "$to/test/pipeline.csv"
    for model in "$to"/test/{loans,rents,pipeline}; do
        "${FIELDMARK:?}" --home "$work/home" evaluate --json "$model.onnx" --dataset "$model.csv" >"$model.json"
    done
}

system() {
    local image=$work/image
    rm -rf "$image"
    lay_out "$image/files"
    # The sandbox calls pivot_root, which the initial file system does not allow.
    cp "$image/files/bin/busybox" "$image"
    cat >"$image/init" <<END
#!/busybox sh
/busybox mkdir /new && /busybox mount -t tmpfs -o mode=755 none /new && /busybox mv /files/* /new
exec /busybox switch_root /new /bin/busybox sh /test/guest.sh $built
END
    chmod +x "$image/init"
    (cd "$image" && find . | cpio --create --format newc --quiet) >"$work/initrd"
    qemu-system-aarch64 -M virt -cpu $cpu -smp 2 -m 8192 -nic none -nographic -no-reboot -initrd "$work/initrd" \
        -kernel /usr/lib/debian-installer/images/12/arm64/text/debian-installer/arm64/linux -append "console=ttyAMA0 quiet panic=-1" \
        </dev/null | tee "$work/console"
    grep --quiet '^== guest passed' "$work/console"
}

case ${1-} in
build | proofs | system) "$1" ;;
*)
    echo "usage: tests/aarch64/run.sh build|proofs|system" >&2
    exit 2
    ;;
esac
