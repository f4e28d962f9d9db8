# Waits until the window with the prediction log is released, and saves what check.py needs from a company.
until fieldmark feedback windows | grep -E ' 5000 +counted'; do sleep 1; done
fieldmark status --json >status.json
fieldmark budget --json >budget.json
fieldmark identity show --json >identity.json
fieldmark audit --verify
fieldmark audit --json >audit.jsonl
fieldmark evaluate fraud-a fraud-b fraud-joint --dataset payments --metric auroc --positive fraud --json >evaluate.json
test "$(id -u)" != 0
grep -E '^CapEff:\s0+$' /proc/self/status
if unshare --user true || unshare --mount true; then false; fi
