#!/bin/sh
# Runs a command on an imitated machine with an A100 that has one MIG slice. Needs root and a C compiler.
#
#   unshare --mount sh machine.sh DIRECTORY RESULT COMMAND...
#
# DIRECTORY gets the stub driver, and the file `starts` with a line for each process that called cuInit. RESULT is what cuInit returns
# if the sandbox allows everything that it does. All mounts end with the command.
set -eu
directory=$1 result=$2
shift 2
mkdir -p "$directory/driver" "$directory/dev"
cc -shared -fPIC -pthread -DRESULT="$result" -Wl,-soname,libcuda.so.1 -o "$directory/driver/libcuda.so.1" "$(dirname "$0")/driver.c"
cat >"$directory/driver/nvidia-smi" <<'SCRIPT'
#!/bin/sh
case $1 in
-L) printf 'GPU 0: NVIDIA A100 (UUID: GPU-1111)\n  MIG 1g.10gb     Device  0: (UUID: MIG-aaaa)\n' ;;
*) echo 'GPU-1111, 81920, 81000, NVIDIA A100' ;;
esac
SCRIPT
: >"$directory/starts"
chmod 755 "$directory" "$directory/driver" "$directory"/driver/*
chmod 666 "$directory/starts"

node() { touch "$directory/dev/$1" && mount --bind "$2" "$directory/dev/$1"; }
mount -t tmpfs -o mode=755 none "$directory/dev"
for name in null zero urandom; do node $name /dev/$name; done
node nvidiactl /dev/null
node nvidia-uvm /dev/null
node nvidia0 "$directory/starts"
mount --rbind "$directory/dev" /dev

# The real CPUs, which the frameworks count, and an imitation of everything else.
umask 022
sys=$directory/sys card=devices/pci0000:00/0000:03:00.0
mkdir -p "$sys"
mount -t tmpfs -o mode=755 none "$sys"
for path in bus/pci/devices $card devices/system/cpu devices/system/memory devices/system/node module/nvidia; do
    mkdir -p "$sys/$path"
done
mount --bind /sys/devices/system/cpu "$sys/devices/system/cpu"
ln -s ../../../$card "$sys/bus/pci/devices"
echo 0x030200 >"$sys/$card/class"
echo 0x10de >"$sys/$card/vendor"
echo 0 >"$sys/$card/numa_node"
chmod 666 "$sys/$card/numa_node"
echo 0 >"$sys/devices/system/node/online"
echo 8000000 >"$sys/devices/system/memory/block_size_bytes"
echo live >"$sys/module/nvidia/initstate"
mount --rbind "$sys" /sys

PATH=$directory/driver:$PATH LD_LIBRARY_PATH=$directory/driver exec "$@"
