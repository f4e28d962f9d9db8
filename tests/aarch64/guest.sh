# The first process of the aarch64 guest that run.sh starts. Its argument is the directory of the programs.
/bin/busybox --install -s /bin
export PATH="$1:/usr/bin:/bin" HOME=/tmp LC_ALL=C.UTF-8
mount -t proc none /proc
mount -t sysfs none /sys
mount -t devtmpfs none /dev
chmod 1777 /tmp
# The escape tests try to read it.
echo "root:x:0:0::/tmp:/bin/sh" >/etc/passwd
ip link set lo up
cd /test

# Compares a field of two JSON files.
same() {
    python3 -c "
import json, sys
ours, theirs = ($1 for found in (json.load(open(path)) for path in sys.argv[1:]))
print(ours, 'on x86-64:', theirs)
sys.exit(ours != theirs)" "$2" "$3"
}

scores() {
    for model in loans rents pipeline; do
        fieldmark evaluate --json $model.onnx --dataset $model.csv >found.json &&
            same "found['models'][0]['overall']" found.json $model.json || return
    done
}

# The fixture's models are cached for a week, so the clock goes back to when it was made.
campaign() {
    date -s "@$(($(stat -c %Y 151ba7ea/expected/board.json) + 3600))"
    export FIELDMARK_DATA=/test/151ba7ea/acme/node
    fieldmark node run --no-mdns --listen /ip4/127.0.0.1/tcp/0 >node.log 2>&1 &
    until fieldmark status >/dev/null 2>&1; do
        kill -0 $! || { cat node.log; return 1; }
        sleep 2
    done
    fieldmark campaign verify churn-improved --json >verified.json
    kill $! && wait $!
    unset FIELDMARK_DATA
    same "found['computed']" verified.json 151ba7ea/expected/campaign-verify.json
}

# An escape test compares this length with what prctl returns in the sandbox, which shows little on a CPU without SVE.
sve() {
    [ "$(cat /proc/sys/abi/sve_default_vector_length)" = 16 ]
}

escapes() {
    "$1"/build/fieldmark-package/*/out/escapes-* --include-ignored --test-threads 1 --nocapture
}

failed=
for check in scores campaign sve escapes; do
    echo "== $check on $(uname -m)"
    $check "$1" || failed="$failed $check"
done
[ -z "$failed" ] && echo "== guest passed" || echo "== guest failed:$failed"
reboot -f
