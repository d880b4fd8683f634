#!/usr/bin/env bash
# Installs the keys and settings in DIR on this machine, and starts its servers. Run it as root, after installing Gabion.
#   install.sh DIR
# It is safe to run again, and never replaces a file.
set -euo pipefail

# On some systems sudo leaves out this directory, into which the tarball is unpacked.
PATH=$PATH:/usr/local/bin
owner=gabion
config=/etc/gabion
from=${1:?usage: install.sh machines/HOST}
fail() { echo "error: $1" >&2; exit 4; }

servers=() files=() disks=()
[ ! -f "$from/master.toml" ] || { servers+=(master); files+=(root.key master.toml); }
[ ! -f "$from/chunkserver.toml" ] || { servers+=(chunkserver); files+=(chunkserver.key chunkserver.toml); }
[ ${#servers[@]} -gt 0 ] || fail "$from has neither master.toml nor chunkserver.toml"

# Everything is checked before anything is changed.
for server in "${servers[@]}"; do
  command -v "gabion-$server" >/dev/null || fail "gabion-$server is not installed; install the Gabion package first"
done
group=$(id -g "$owner" 2>/dev/null) || fail "there is no user $owner; run systemd-sysusers to create it"
for file in "${files[@]}"; do
  if [ -e "$config/$file" ] && [ "$(sha256sum <"$from/$file")" != "$(sha256sum <"$config/$file")" ]; then
    fail "$config/$file exists with other content; move it elsewhere if you no longer need it"
  fi
done
[ ! -f "$from/master.toml" ] || gabion-master --config "$from/master.toml" --print-config >/dev/null
if [ -f "$from/chunkserver.toml" ]; then
  settings=$(gabion-chunkserver --config "$from/chunkserver.toml" --print-config)
  mapfile -t disks < <(grep '^dirs = ' <<<"$settings" | grep -o '"[^"]*"' | tr -d '"')
fi
for disk in "${disks[@]}"; do
  [ -d "$(dirname "$disk")" ] || fail "$(dirname "$disk") does not exist; mount the disk for $disk first"
  [ ! -e "$disk" ] || [ -d "$disk" ] || fail "$disk is not a directory; mount the disk, and set a directory on it in chunkserver.toml"
  if [ -e "$disk" ] && [ -n "$(find -H "$disk" -maxdepth 1 ! -name lost+found ! -user "$owner" ! -samefile "$disk")" ]; then
    fail "$disk contains files that do not belong to Gabion; set an empty directory in chunkserver.toml"
  fi
done

[ -d "$config" ] || install -d -m 755 "$config"
for file in "${files[@]}"; do
  [ ! -e "$config/$file" ] || continue
  case $file in
    *.key) install -o "$owner" -g "$group" -m 600 "$from/$file" "$config/$file" ;;
    *) install -m 644 "$from/$file" "$config/$file" ;;
  esac
done
sync "${files[@]/#/$config/}" "$config" "$(dirname "$config")"
for disk in "${disks[@]}"; do install -d -o "$owner" -g "$group" -m 700 "$disk"; done
for server in "${servers[@]}"; do
  "gabion-$server" --config "$config/$server.toml" --check-config
  systemctl enable --now "gabion-$server"
done
