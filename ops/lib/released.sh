# The programs of the previous release, built once from this repository's history and cached. The upgrade tests run them beside
# the current programs. Source this file after rocksdb.sh.
# shellcheck shell=bash disable=SC2154

# tests/src/released.rs names the same commit.
previous_release=bdd8c749
previous_programs=(gabion gabion-{master,chunkserver,verify,mount,s3,csi})

# The Cargo profile for that release. It optimises only the crates through which every byte passes, because the tests
# spend far less time in these programs than the compiler would. Assertions are off, as they are in the shipped programs.
released_profile=(
  'inherits="dev"' debug=false incremental=false debug-assertions=false overflow-checks=false
  package.{crc32fast,crc-fast,md-5,sha2}.opt-level=3
)

# build_release DIR: builds the previous release into DIR/COMMIT, unless that directory exists. The body is a subshell,
# which releases the lock when it ends.
build_release() (
  local commit=$previous_release dir=$1/$previous_release target=$1/target build=$1/build programs=("${previous_programs[@]}")
  [ ! -d "$dir" ] || return 0
  # Another run may be building it.
  exec 8>"$1/lock"
  if have flock; then flock 8; fi
  [ ! -d "$dir" ] || return 0
  if ! git -C "$top" cat-file -e "$commit^{commit}" 2>/dev/null; then
    say "note: an upgrade test needs commit $commit, which is not in this clone; fetch it with: git fetch --unshallow"
    return 1
  fi
  say "building release $commit in $target (first run only)"
  # Cargo compares only modification times, and two releases have the same version. It would take one's crates for the
  # other's, so Gabion's own crates are always compiled again.
  rm -rf "$build" "$target"/released/{build/gabion*,gabion*}
  mkdir -p "$build/source" "$build/programs" || return
  git -C "$top" archive "$commit" | tar -x -C "$build/source" || return
  # This reuses the checkout's RocksDB if the release has the same version of it.
  unset ROCKSDB_LIB_DIR
  begin_rocksdb "$build/source"
  await_rocksdb
  # Cargo takes its compiler flags from the current directory. The release's own flags would recompile every dependency.
  cd "$top" || return
  cargo build --manifest-path "$build/source/Cargo.toml" --target-dir "$target" --locked --workspace \
    --profile released "${released_profile[@]/#/--config=profile.released.}" "${programs[@]/#/--bin=}" || return
  cp "${programs[@]/#/$target/released/}" "$build/programs/" || return
  # The directory appears atomically, with all its programs.
  mv "$build/programs" "$dir" || return
  rm -rf "$build"
)

# released_programs: builds the previous release if it is missing, and prints the directory that has its programs in a
# subdirectory. If it cannot be built, this says why, prints nothing and fails.
released_programs() {
  local dir=$target_dir-released
  mkdir -p "$dir" || return
  build_release "$dir" >&2 || return
  printf '%s\n' "$dir"
}
