# shellcheck shell=bash
# Shared by the scripts that run inside the cluster's namespaces. Their working directory is $HOME.
source "$(dirname "${BASH_SOURCE[0]}")/../../ops/lib/common.sh"
# shellcheck disable=SC2034 # used by those who source this
here=$top/tests/kubernetes
[ -n "${SHIELDED:-}" ] || fail "this script works only inside the test's namespaces" "run tests/kubernetes/run"
cd "$HOME" || exit

# await COMMAND…: repeats it until it succeeds. The deadline only ends a test that hangs.
await() {
  local end=$((SECONDS + 600)) output
  until output=$("$@" 2>&1); do
    [ "$SECONDS" -lt "$end" ] || fail "timed out waiting for: $*" "$output"
    sleep 2
  done
}

# on_node NUMBER COMMAND…
on_node() { nsenter --target "$(<"node$1/pid")" --net --mount --uts --wd "${@:2}"; }
