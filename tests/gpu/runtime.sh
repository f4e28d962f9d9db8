#!/bin/sh
# Builds the stand-in for NVIDIA's libraries (runtime.c), and puts it where pip puts them.
#
#   runtime.sh SITE INCLUDE [COMPILER FLAG...]
#
# SITE has onnxruntime-gpu 1.32, and INCLUDE has CUDA's driver_types.h.
set -eu
site=$1 include=$2
shift 2
provider=$site/onnxruntime/capi/libonnxruntime_providers_cuda.so lib=$site/nvidia/cu13/lib scratch=$(mktemp -d)
trap 'rm -r "$scratch"' EXIT
mkdir -p "$lib" "$site/nvidia/cudnn/lib" "$scratch/crt"

# The header needs these from a package of the compiler.
cat >"$scratch/crt/host_defines.h" <<'HEADER'
#define __device_builtin__
#define __host__
#define __device__
#define __align__(n) __attribute__((aligned(n)))
#define __builtin_align__(n) __align__(n)
#define CUDARTAPI
HEADER

# Every other function that the provider links or looks up succeeds.
objcopy -O binary -j .rodata "$provider" "$scratch/text"
{
    nm -D --undefined-only "$provider" | sed -n 's/.* \(.*\)@libcu.*/\1/p'
    strings "$scratch/text" | grep -E '^cudnn[A-Z][A-Za-z_0-9]*$'
} | sort -u | sed 's/.*/__attribute__((weak)) int &(void) { return 0; }/' >"$scratch/rest.c"
cc "$@" -w -O1 -shared -fPIC -I"$scratch" -I"$include" "$(dirname "$0")/runtime.c" "$scratch/rest.c" \
    -Wl,-soname,libimitation.so -o "$lib/libimitation.so"

# cuFFT is left out, because this provider must not need it.
for name in cudart.so.13 nvJitLink.so.13 nvrtc.so.13 cublasLt.so.13 cublas.so.13 curand.so.10 cudnn.so.9; do
    echo "lib$name {};" >"$scratch/versions"
    # shellcheck disable=SC2016
    cc -shared -x c /dev/null -Wl,--no-as-needed,-soname,lib$name,--version-script,"$scratch/versions",-rpath,'$ORIGIN/../../cu13/lib' \
        -L"$lib" -limitation -o "$lib/lib$name"
done
mv "$lib/libcudnn.so.9" "$site/nvidia/cudnn/lib"
