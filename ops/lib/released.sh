# The programs of the releases, built once from this repository's history and cached. The upgrade tests run them beside
# the current programs. Source this file after rocksdb.sh.
# shellcheck shell=bash disable=SC2154

# Each release, followed by the programs that the tests need from it. tests/src/released.rs lists the same releases.
releases=(
  'e3b02ca gabion gabion-master gabion-chunkserver gabion-verify'
  'fba1805 gabion gabion-master gabion-chunkserver gabion-verify gabion-mount gabion-s3'
  'afcdb17 gabion gabion-master gabion-chunkserver gabion-verify gabion-mount gabion-s3'
  '887636e gabion gabion-master gabion-chunkserver gabion-verify gabion-mount gabion-s3 gabion-csi'
  'bdd8c749 gabion gabion-master gabion-chunkserver gabion-verify gabion-mount gabion-s3 gabion-csi'
)

# The Cargo profile for all releases. It optimises only the crates through which every byte passes, because the tests
# spend far less time in these programs than the compiler would. Assertions are off, as they are in the shipped programs.
released_profile=(
  'inherits="dev"' debug=false incremental=false debug-assertions=false overflow-checks=false
  package.{crc32fast,crc-fast,md-5,sha2}.opt-level=3
)

# build_release DIR COMMIT PROGRAM…: builds the programs of COMMIT into DIR/COMMIT, unless that directory exists. All
# releases share DIR/target, so their common dependencies are compiled once. The body is a subshell, which releases the
# lock when it ends.
build_release() (
  local commit=$2 dir=$1/$2 target=$1/target build=$1/build programs=("${@:3}")
  [ ! -d "$dir" ] || return 0
  # Only one release is built at a time, and another run may be building this one.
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
  rm -rf "$build" "$target"/released/{.fingerprint/gabion-*,deps/*gabion*,gabion*}
  mkdir -p "$build/source" "$build/programs" || return
  git -C "$top" archive "$commit" | tar -x -C "$build/source" || return
  # This reuses the checkout's RocksDB if the release has the same version of it.
  unset ROCKSDB_LIB_DIR
  begin_rocksdb "$build/source"
  await_rocksdb
  # Cargo takes its compiler flags from the current directory. Each release's own flags would recompile every dependency.
  cd "$top" || return
  cargo build --manifest-path "$build/source/Cargo.toml" --target-dir "$target" --locked --workspace \
    --profile released "${released_profile[@]/#/--config=profile.released.}" "${programs[@]/#/--bin=}" || return
  cp "${programs[@]/#/$target/released/}" "$build/programs/" || return
  # The directory appears atomically, with all its programs.
  mv "$build/programs" "$dir" || return
  rm -rf "$build"
)

# released_programs: builds the releases that are missing, and prints the directory that has a subdirectory of programs
# for each release. If a release cannot be built, it says why, prints nothing and fails.
released_programs() {
  local dir=$target_dir-released release words
  mkdir -p "$dir" || return
  for release in "${releases[@]}"; do
    read -ra words <<<"$release"
    build_release "$dir" "${words[@]}" >&2 || return
  done
  printf '%s\n' "$dir"
}
