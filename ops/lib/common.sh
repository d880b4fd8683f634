# shellcheck shell=bash
# Shared by the scripts of ops/. Sourced, never run.
# Gives: say, fail, have, top (the checkout), target_dir, use_target_dir, local_profile, binary NAME, server_binary NAME.

set -euo pipefail

# shellcheck disable=SC2034 # used by those who source this
top=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
# Outside the checkout, so that every clone on this machine shares the one slow build of RocksDB.
target_dir=${CARGO_TARGET_DIR:-$HOME/.cache/gabion-target}
case "$target_dir" in /*) ;; *) target_dir=$PWD/$target_dir ;; esac

say() { printf '%s\n' "$*" >&2; }
fail() { printf 'error: %s\n' "$1" >&2; shift; for line in "$@"; do printf '  help   %s\n' "$line" >&2; done; exit 1; }
usage_error() { printf 'error: %s\n' "$1" >&2; printf '  help   %s --help\n' "$0" >&2; exit 2; }
have() { command -v "$1" >/dev/null 2>&1; }

# Points Cargo at the target directory. Cargo compares only modification times, so it would take the build of another checkout
# for this one's if the files here are older. When the checkout changes, our own crates are therefore compiled again.
use_target_dir() {
  local record=$target_dir/checkout checkout
  export CARGO_TARGET_DIR=$target_dir RUSTC_WRAPPER=${RUSTC_WRAPPER:-$top/ops/lib/rustc-wrapper}
  checkout=$(cd "$top" && pwd -P)
  [ ! -f "$record" ] || [ "$(<"$record")" != "$checkout" ] || return 0
  if [ ! -d "$target_dir" ]; then
    mkdir -p "$target_dir"
    # This tells backup programs to skip the directory. Cargo writes it only into a directory that it creates itself.
    echo 'Signature: 8a477f597d28d172789f06886806bc55' >"$target_dir/CACHEDIR.TAG"
  fi
  # The deepest build directory is that of ops/fuzz, in fuzz/PLATFORM/PROFILE.
  find "$target_dir/" -maxdepth 5 -regex '.*/build/gabion[^/]*' -prune -exec rm -r {} +
  printf '%s\n' "$checkout" >"$record"
}

# Prints the Cargo profile of the programs that run from this checkout: the release build if there is one, and otherwise the
# trial build, which ops/quickstart makes because it compiles faster.
local_profile() { if [ -x "$target_dir/release/gabion-master" ]; then echo release; else echo trial; fi; }

# The path of one of our programs: $GABION_BIN, then the build, then PATH.
binary() {
  local name=$1 dir
  for dir in ${GABION_BIN:+"$GABION_BIN"} "$target_dir/release" "$target_dir/trial"; do
    if [ -x "$dir/$name" ]; then printf '%s\n' "$dir/$name"; return; fi
  done
  command -v "$name" || fail "$name has not been built" "build it with: $top/ops/cargo build --release --workspace --bins"
}

# Prints the path of a server that is started for real use, and warns if it comes from the trial build.
server_binary() {
  local path
  path=$(binary "$1") || return
  [ "$path" != "$target_dir/trial/$1" ] ||
    say "note: this is the slower trial build of $1; for full speed, run: $top/ops/cargo build --release --workspace --bins"
  printf '%s\n' "$path"
}
