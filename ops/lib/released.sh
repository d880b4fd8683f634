# The programs of the releases, built once from this repository's history and cached. The upgrade tests run them beside
# the current programs. Source this file after rocksdb.sh.
# shellcheck shell=bash disable=SC2154

# Each release, followed by the programs that the tests need from it. tests/src/released.rs lists the same releases.
releases=(
  'e3b02ca gabion gabion-master gabion-chunkserver gabion-verify'
  'fba1805 gabion gabion-master gabion-chunkserver gabion-verify gabion-mount gabion-s3'
  'afcdb17 gabion gabion-master gabion-chunkserver gabion-verify gabion-mount gabion-s3'
)

# build_release DIR COMMIT PROGRAM…: builds the programs of COMMIT into DIR/COMMIT, unless that directory exists. An
# interrupted build resumes where it stopped. The body is a subshell, which releases the lock when it ends.
build_release() (
  local commit=$2 dir=$1/$2 programs=("${@:3}") program
  local build=$dir.build
  # If two runs need the same release, one waits for the other.
  exec 8>"$dir.lock"
  if have flock; then flock 8; fi
  [ ! -d "$dir" ] || return 0
  if ! git -C "$top" cat-file -e "$commit^{commit}" 2>/dev/null; then
    say "note: an upgrade test needs commit $commit, which is not in this clone; fetch it with: git fetch --unshallow"
    return 1
  fi
  say "building release $commit in $build (first run only)"
  rm -rf "$build/source"
  mkdir -p "$build/source" "$build/programs" || return
  git -C "$top" archive "$commit" | tar -x -C "$build/source" || return
  # Use the RocksDB version of that release.
  unset ROCKSDB_LIB_DIR
  begin_rocksdb "$build/source"
  await_rocksdb
  (cd "$build/source" && CARGO_TARGET_DIR=$build/target cargo build --release --locked --workspace "${programs[@]/#/--bin=}") || return
  for program in "${programs[@]}"; do cp "$build/target/release/$program" "$build/programs/" || return; done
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
