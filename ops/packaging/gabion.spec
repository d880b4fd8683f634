# Packages the files that ops/package has staged, unchanged. The package behaves like the .deb; the scripts in debian/
# explain the reasons.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
# The rpm of RHEL 8 reads these formats, whatever the defaults of the build machine are. Algorithm 8 is SHA-256.
%global _rpmformat 4
%global _binary_payload w6.gzdio
%global _binary_filedigest_algorithm 8

Name: gabion
Version: %{gabion_version}
Release: 1
Summary: Distributed file system
License: Apache-2.0
Requires(pre): /usr/sbin/useradd
Recommends: fuse3

%description
Gabion replicates files across the disks of many machines and keeps working
when any one of them fails. This package contains the servers and tools.

%install
mkdir -p "%{buildroot}/etc/gabion" "%{buildroot}/usr/sbin"
cp -a "%{gabion_files}/." "%{buildroot}/usr"
ln -s ../bin/gabion-mount "%{buildroot}/usr/sbin/mount.gabion"
ln -s ../bin/gabion-mount "%{buildroot}/usr/sbin/mount.fuse.gabion"

%pre
if ! getent passwd gabion >/dev/null; then
  getent group gabion >/dev/null || groupadd --system gabion
  useradd --system --gid gabion --home-dir /nonexistent --shell /usr/sbin/nologin --comment 'Gabion servers' gabion
fi

%post
[ ! -d /run/systemd/system ] || systemctl daemon-reload || true
[ "$1" = 1 ] || echo "Gabion servers keep running the previous version until you restart them." \
  "Restart them one at a time; to see which one is next, run: gabion admin upgrade next"

%preun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then systemctl stop 'gabion-*.timer' 'gabion-*.service' || true; fi

%postun
[ ! -d /run/systemd/system ] || systemctl daemon-reload || true

%files
%dir /etc/gabion
/usr/bin/gabion*
/usr/sbin/mount.gabion
/usr/sbin/mount.fuse.gabion
/usr/lib/systemd/system/gabion*
/usr/lib/sysusers.d/gabion.conf
/usr/share/doc/gabion
/usr/share/*/*/*gabion*
