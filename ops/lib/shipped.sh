# shellcheck shell=bash
# The build that users get. Source this file after common.sh, setup.sh and rocksdb.sh.

toolchain=$target_dir-toolchain/conda
toolchain_triple=x86_64-conda-linux-gnu
# The version of glibc in RHEL 8.
oldest_glibc=2.28

# Succeeds if this machine can build programs for RHEL 8.
can_build_portably() { [ "$(uname -sm)" = 'Linux x86_64' ] && getconf GNU_LIBC_VERSION >/dev/null 2>&1 && have micromamba; }

# Installs conda-forge's compiler, which brings the headers and libraries of the oldest glibc.
need_toolchain() {
  install_once "${toolchain%/*}" conda gxx_impl_linux-64=14.4.0 binutils_impl_linux-64=2.46.1 "sysroot_linux-64=$oldest_glibc"
  [ -d "$toolchain" ] || fail "cannot install the compiler for portable programs" "to use this machine's compiler, run: ops/package --native"
  # The file `specs` would give every program an RPATH into the toolchain. Without libstdc++.so, the linker takes libstdc++.a.
  # The flag -static-libstdc++ has no effect here, because rustc names the library itself.
  rm -f "$toolchain/lib/gcc/$toolchain_triple"/*/{specs,libstdc++.so}
  # Profilers and debuggers identify a program by its build ID, which this compiler does not add by default.
  local gcc=$toolchain/bin/$toolchain_triple-gcc specs
  specs=$("$gcc" -dumpspecs | sed '/^\*link:$/{n;s/^/--build-id /}')
  printf '%s\n\n' "$specs" >"$(dirname "$("$gcc" -print-libgcc-file-name)")/specs"
}

use_toolchain() {
  local tools=$toolchain/bin/$toolchain_triple
  need_toolchain
  export CC=$tools-gcc CXX=$tools-g++ AR=$tools-ar CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER=$tools-gcc
}

# Builds the programs, the Python extension and the generator of the man pages, and prints their directory, which is a valid
# GABION_BIN. If a portable build is impossible, it uses this machine's compiler. The caller's variables stay unchanged.
shipped_build() (
  if can_build_portably; then use_toolchain; fi
  native_build
)

# Works like shipped_build, but with the compiler that the environment names. It has its own target directory, because its
# settings would invalidate the other builds.
native_build() (target_dir=$target_dir-shipped build_for_users)

build_for_users() {
  need_build_tools
  unset ROCKSDB_LIB_DIR
  # The compiler obeys the last of these flags.
  rocksdb_flags+=(-O2)
  cd "$top" || return
  use_target_dir
  begin_rocksdb "$top"
  await_rocksdb
  cargo build --locked --release --package gabion --package gabion-python --lib --bins --example manuals >&2 || return
  printf '%s\n' "$target_dir/release"
}

# unportable_needs FILE: prints the libraries, symbol versions and search paths that FILE needs and RHEL 8 may lack.
unportable_needs() {
  LC_ALL=C readelf --wide --dynamic --version-info "$1" | awk -v glibc_minor="${oldest_glibc#2.}" '
    /\((RPATH|RUNPATH)\)/ { print "RPATH=" $NF }
    /\(NEEDED\)/ {
      gsub(/[][]/, "", $NF)
      if ($NF !~ /^(lib(c|m|dl|rt|util|pthread|gcc_s)|ld-linux.*)\.so\./) print $NF
    }
    $2 == "Name:" {
      split($3, part, /[_.]/)
      if ($3 ~ /^GLIBC_2\./ && part[3] <= glibc_minor) next
      # The libgcc of GCC 8 has no later version than GCC_7.0.0.
      if ($3 ~ /^GCC_[0-9]/ && part[2] <= 7) next
      print $3
    }' | sort -uV | paste -sd ' '
}

# check_portable FILE…: succeeds if all these programs and libraries can be loaded on RHEL 8, and otherwise says why not.
check_portable() {
  local file needs status=0
  for file in "$@"; do
    needs=$(unportable_needs "$file") || fail "cannot read the symbol versions of $file"
    [ -z "$needs" ] || { say "${file##*/} needs $needs"; status=1; }
  done
  return "$status"
}
