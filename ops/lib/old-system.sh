# shellcheck shell=bash
# Installs each package beside the libraries of RHEL 8, and runs a cluster there. ops/packaging/check sources this file, and
# provides `isolated`, `manual`, the packages in $work/dist, and the path $root.
# shellcheck disable=SC2154

old_system=$target_dir-old-system

need_old_system() {
  export CONDA_OVERRIDE_GLIBC=$oldest_glibc
  install_once "$old_system/libraries" conda "sysroot_linux-64=$oldest_glibc" libgcc-ng=8.5.0
  install_once "$old_system/tools" conda python=3.12 pip bash coreutils tar gzip
  [ -d "$old_system/libraries/conda" ] && [ -d "$old_system/tools/conda" ]
}

# Creates a system with glibc, libgcc, Python and a shell. The programs find no C++ library there.
new_old_root() {
  local libraries=$old_system/libraries/conda sysroot=$old_system/libraries/conda/$toolchain_triple/sysroot
  rm -rf --one-file-system "$root"
  mkdir -p "$root"/{dev,etc,lib64,opt,proc,root,tmp,usr/bin,usr/local}
  cp -a "$sysroot"/lib64/*.so* "$libraries"/lib/libgcc_s.so.1 "$root/lib64"
  cp "$sysroot"/usr/bin/{getconf,getent} "$root/usr/bin"
  cp -al "$old_system/tools/conda" "$root/opt/tools"
  cp -a /dev/{null,urandom} "$root/dev"
  ln -s usr/bin "$root/bin"
  ln -s /opt/tools/bin/bash "$root/usr/bin/bash"
  ln -s bash "$root/usr/bin/sh"
  # This system has no useradd, so the packages must find their user.
  printf '%s\n' root:x:0:0::/root: gabion:x:999:999::/nonexistent: >"$root/etc/passwd"
  echo root:x:0: >"$root/etc/group"
  cp "$work"/dist/* "$root/root"
}

# Runs standard input on the old system.
on_old_system() {
  { echo cd; cat; } >"$root/script"
  isolated chroot "$root" /opt/tools/bin/env -i HOME=/root PATH=/root/.local/bin:/usr/local/bin:/usr/bin:/opt/tools/bin \
    bash -exo pipefail /script
}

install_tarball() { manual 'Any Linux' | on_old_system; }

# dpkg checks the dependencies against the names and versions of Debian 10, which has the same glibc.
install_deb() {
  mkdir -p "$root"/var/lib/dpkg/{info,updates}
  printf 'Package: %s\nVersion: %s\nStatus: install ok installed\nArchitecture: amd64\nMaintainer: none\nDescription: none\n\n' \
    libc6 "$oldest_glibc" libgcc1 1:8.3.0 passwd 1:4.5 >"$root/var/lib/dpkg/status"
  touch "$root"/var/lib/dpkg/info/{libc6,libgcc1,passwd}.list
  isolated dpkg --root="$root" --log=/dev/null --install "$work"/dist/*.deb
}

# Prints the capabilities of the old libraries, and those of RHEL 8 and its rpm 4.14 that the package may also require.
old_rpm_capabilities() {
  "$(rpm --eval '%{_rpmconfigdir}')/elfdeps" --provides "$root"/lib64/*.so.*
  printf '%s\n' /bin/sh /usr/sbin/useradd 'rtld(GNU_HASH)' 'rpmlib('{CompressedFileNames,FileDigests,PayloadFilesHavePrefix}')'
}

# The old system has no database of packages, so this function checks the dependencies in place of rpm.
install_rpm() {
  local required missing
  required=$(rpm --root "$root" --query --queryformat '[%{REQUIRENAME}\n]' --package "$work"/dist/*.rpm | sort -u)
  [[ $required == *'libc.so.6(GLIBC_'* ]] || fail "the .rpm does not state which glibc it needs"
  missing=$(comm -23 - <(old_rpm_capabilities | sort -u) <<<"$required")
  [ -z "$missing" ] || fail "the old system lacks these dependencies of the .rpm: $missing"
  isolated rpm --root "$root" --install --nodeps "$work"/dist/*.rpm
}

# pip refuses a wheel whose tag names a later glibc.
install_wheels() {
  on_old_system <<'SCRIPT'
ls gabion_{fs,server}-*manylinux*.whl
python -m pip install --quiet --root-user-action ignore --user --no-index --find-links . 'gabion-fs[server]'
SCRIPT
}

# The leader dies in the middle of the upload, and stays down.
try_programs() {
  on_old_system <<'SCRIPT'
for program in "$(command -v gabion)"*; do $program --version; done
gabion-local up --tls --s3 --no-restart
eval "$(gabion-local env)"
head -c 5000000 /dev/urandom >half
killed=$(gabion-local leader)
{ cat half; gabion-local kill "$killed" >&2; cat half; } | gabion upload - /survivor
[[ $(gabion list /) == *survivor* ]]
gabion download /survivor copy
[ "$(sha256sum <copy)" = "$(cat half half | sha256sum)" ]
leader=$(gabion-local leader)
[ "$leader" != "$killed" ]
SCRIPT
}

try_python() {
  on_old_system <<'SCRIPT'
python -c '
import os, gabionfs.testing
with gabionfs.testing.cluster(masters=3, chunkservers=3, tls=True) as cluster:
    fs, half = cluster.connect(), os.urandom(5_000_000)
    with fs.open("/survivor", "wb") as file:
        file.write(half)
        cluster.kill(cluster.leader())
        file.write(half)
    assert "survivor" in fs.listdir("/")
    assert fs.read_bytes("/survivor") == half + half'
SCRIPT
}

check_old_system() {
  local format
  for format in tarball deb rpm wheels; do
    say "== the $format beside glibc $oldest_glibc"
    new_old_root
    [ "$(chroot "$root" /usr/bin/getconf GNU_LIBC_VERSION)" = "glibc $oldest_glibc" ] || fail "the old system has the wrong glibc"
    "install_$format"
    try_programs
    [ "$format" != wheels ] || try_python
  done
  say "all packages work beside glibc $oldest_glibc"
}
