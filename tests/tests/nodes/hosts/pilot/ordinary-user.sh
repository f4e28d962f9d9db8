# Becomes the shell of the user $1, who has no capabilities and cannot create namespaces. Needs a mount namespace of its own.
# The binaries in $2 and ONNX Runtime in $3 are laid out as in the wheel, because that user may be unable to reach them.
mkdir -p .local/bin .local/lib/fieldmark
# If the test does not run as root, its own user is the only one.
if chown -R "$1:$1" . 2>/dev/null; then
    as_user="setpriv --reuid $1 --regid $1 --clear-groups"
fi
mount --bind "$2" .local/bin
mount --bind "$3" .local/lib/fieldmark
export PATH="$PWD/.local/bin:/usr/bin:/bin"
# The limit applies only inside the new user namespace.
exec $as_user unshare --user --map-user="$1" --map-group="$1" --keep-caps sh -ec '
    echo 0 >/proc/sys/user/max_user_namespaces
    exec setpriv --no-new-privs --inh-caps=-all --ambient-caps=-all bash --noprofile --norc'
