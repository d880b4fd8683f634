# shellcheck shell=bash
# RocksDB, built as a few large translation units. Sourced, after common.sh.
# Gives: begin_rocksdb, await_rocksdb; build_workspace ARGS…, which does both around a build.
#
# The crate librocksdb-sys compiles some 350 files one by one, and each of them reads the same headers again: 40 minutes on
# two cores. The same sources, included into a few files, take an eighth of that. What is made is kept beside the target
# directory, by version, compiler and flags, and linked through ROCKSDB_LIB_DIR, which the crate knows.
#
# Rust code compiles meanwhile: the library is asked for with -lrocksdb, which matters only when a program is linked. (With
# ROCKSDB_STATIC it would be packed into a Rust library, and had to be there before.) For the same reason it holds LZ4, too:
# a linker that reads its arguments once would not find that behind it.

# The crate uses these flags for x86-64 Linux and the processors named in .cargo/config.toml. The exception is -O1, which
# compiles in a third less time than -O2. The shipped build overrides it; see shipped.sh.
rocksdb_flags=(-O1 -std=c++20 -include cstdint -fPIC -ffunction-sections -fdata-sections -w
  -march=x86-64-v2 -mpclmul -DNDEBUG=1 -DLZ4=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX
  -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT
  -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT)
# Each part reads the headers anew, for ten seconds; fewer parts would leave cores idle.
rocksdb_units=6

rocksdb_job='' rocksdb_dir=''

# crate_sources CHECKOUT NAME: where cargo keeps the sources of a crate, fetched if they are not there.
crate_sources() {
  local metadata manifest
  metadata=$(cd "$1" && cargo metadata --locked --format-version 1 --filter-platform "$(rustc -vV | sed -n 's/^host: //p')") || return 1
  manifest=$(grep -o "\"manifest_path\":\"[^\"]*/$2-[0-9][^\"]*/Cargo.toml\"" <<<"$metadata" | head -n 1)
  manifest=${manifest#*:\"}
  [ -n "$manifest" ] && printf '%s\n' "${manifest%/Cargo.toml\"}"
}

# begin_rocksdb CHECKOUT: begins to build its RocksDB in the background, unless it is kept from before, and points cargo at
# it. Where this way is not known to work it says so, and the crate builds RocksDB by itself.
begin_rocksdb() {
  local checkout=$1 sources lz4 key
  [ -z "${ROCKSDB_LIB_DIR:-}" ] || return 0
  if [ "$(uname -sm)" != "Linux x86_64" ]; then
    say "note: the fast RocksDB build is not available on $(uname -sm); the standard build takes 40 minutes on two cores the first time"
    return 0
  fi
  { sources=$(crate_sources "$checkout" librocksdb-sys) && lz4=$(crate_sources "$checkout" lz4-sys); } || fail "cargo cannot fetch the crates" "see cargo's error message above"
  key=$({ basename -a "$sources" "$lz4"; LC_ALL=C ${CXX:-c++} --version; declare -p rocksdb_flags rocksdb_units; } | cksum | cut -d ' ' -f 1)
  rocksdb_dir=$target_dir-rocksdb/${sources##*-}-$key
  if [ -f "$rocksdb_dir/failed" ]; then
    say "note: using the standard RocksDB build, because the fast build failed here before; to try the fast build again, run: rm -r $rocksdb_dir"
    return 0
  fi
  export ROCKSDB_LIB_DIR=$rocksdb_dir
  unset ROCKSDB_STATIC
  [ -f "$rocksdb_dir/librocksdb.a" ] && return 0
  build_rocksdb "$sources" "$lz4/liblz4/lib" "$rocksdb_dir" &
  rocksdb_job=$!
}

# Waits for what begin_rocksdb began.
await_rocksdb() {
  [ -n "$rocksdb_job" ] || return 0
  if ! wait "$rocksdb_job"; then
    say "note: the fast RocksDB build failed (see $rocksdb_dir/log); falling back to the standard build, which takes 40 minutes on two cores"
    touch "$rocksdb_dir/failed" || true
    unset ROCKSDB_LIB_DIR
  fi
  rocksdb_job=''
}

# build_workspace [--profile NAME] [--features LIST] ARGS…: builds what ARGS choose, by default with the release profile. With LIST,
# the libraries behind the other features of the package gabion are not compiled; what is compiled is the same either way.
build_workspace() {
  local cargo=(cargo build --locked --workspace) profile=release
  if [ "$1" = --profile ]; then profile=$2; shift 2; fi
  cargo+=(--profile "$profile")
  if [ "$1" = --features ]; then cargo+=(--no-default-features "$1" "$2"); shift 2; fi
  cd "$top"
  use_target_dir
  begin_rocksdb "$top"
  # This program is linked without RocksDB, after the libraries of all programs: they compile while RocksDB does, and no core idles.
  if [ -n "$rocksdb_job" ]; then "${cargo[@]}" --bin gabion || { await_rocksdb; return 1; }; fi
  await_rocksdb
  "${cargo[@]}" "$@"
}

# build_rocksdb SOURCES LZ4 DIR: makes DIR/librocksdb.a, whole or not at all. Each step says what happens if it fails: bash does
# not stop at a failure in what is called from a condition.
build_rocksdb() {
  local sources=$1 lz4=$2 dir=$3 began=$SECONDS number=0 names=() objects=()
  mkdir -p "$dir" || return 1
  # Of two checkouts that build at the same time, one waits for the other.
  exec 9>"$dir/lock"
  if have flock; then flock 9; fi
  [ ! -f "$dir/librocksdb.a" ] || return 0
  rm -rf "$dir/units"
  mkdir "$dir/units" || return 1
  # build_version.cc lies in the crate, filled in.
  sed -n '/^util\/build_version\.cc/d;s|^ *\([^ ]\{1,\}\) *$|#include "rocksdb/\1"|p' "$sources/rocksdb_lib_sources.txt" >"$dir/list" || return 1
  split -n "l/$rocksdb_units" -d --additional-suffix=.cc "$dir/list" "$dir/units/" || return 1
  cp "$sources/build_version.cc" "$lz4"/lz4.[ch] "$lz4"/lz4hc.[ch] "$dir/units/" || return 1
  cd "$dir/units" || return 1
  names=(*.c *.cc)
  say "RocksDB: compiling ${#names[@]} parts (first build only)"
  # At a lower priority than cargo: its crates wait for each other, these parts do not.
  while read -r _; do
    number=$((number + 1))
    say "RocksDB: compiled $number of ${#names[@]} parts after $((SECONDS - began)) s"
  done < <(
    export CC=${CC:-cc} CXX=${CXX:-c++}
    # shellcheck disable=SC2016 # the inner shell expands it
    printf '%s\0' "${names[@]}" | nice -n 5 xargs -0 -P "$(nproc)" -I{} bash -c '
      case "$1" in *.cc) compile=("$CXX" "${@:2}") ;; *) compile=("$CC" -O3 -fPIC) ;; esac
      "${compile[@]}" -c "$1" -o "$1.part" && mv "$1.part" "$1.o" && echo "$1"' \
      part {} "${rocksdb_flags[@]}" -I "$sources" -I "$sources/rocksdb" -I "$sources/rocksdb/include" -I "$lz4" 2>"$dir/log"
  )
  objects=(*.o)
  [ "${#objects[@]}" = "${#names[@]}" ] || return 1
  rm -f ../librocksdb.a.part
  ar rcs ../librocksdb.a.part "${objects[@]}" 2>>"$dir/log" || return 1
  mv ../librocksdb.a.part ../librocksdb.a || return 1
  cd ..
  rm -rf units list log
}
