# shellcheck shell=bash disable=SC2034
# A cluster on modelled disks, for ops/disks/measure and ops/compare/measure. Source this file after common.sh.
#
# The caller sets `system` and `servers`. The file systems/$system.sh defines these functions:
#   start_servers   Server N keeps its data in $scratch/diskN/mnt. Master N keeps its metadata in $scratch/metaN/mnt, which is in
#                   memory unless the caller puts a disk there.
#   run_mount       Runs the mount in the foreground, if the system has one.
#   start_s3        Sets `s3_url` and `s3_key`, if the system speaks S3.
# It may also replace prepare_mount, check_servers and stop_servers.

# MooseFS does not accept chunkservers on 127.0.0.1.
address=10.77.0.1
# The command that runs a program on the clients' side of the network, and that side's address.
on_client=() client_address=$address
mount_options=() moosefs_settings=() s3_url='' s3_key='' disks=() daemons=()

prepare_mount() { :; }
check_servers() { :; }
stop_servers() { :; }

# enter_testbed ARGUMENT…: runs the script again in namespaces of its own. There the servers can use their default ports, and no other
# process can reach them or keep their mounts busy.
enter_testbed() {
  [ "$(id -u)" = 0 ] || fail "only root can create the disks" "run this script with sudo"
  [ -n "${GABION_ISOLATED:-}" ] || GABION_ISOLATED=1 exec unshare --net --mount "$0" "$@"
  ip link set lo up
  ip address add $address/32 dev lo
  # shellcheck source=/dev/null
  source "$top/ops/lib/systems/$system.sh"
  scratch=$(mktemp -d /dev/shm/gabion-disks-XXXXXX)
  mount=$scratch/mount
  mkdir "$mount"
  trap leave_testbed EXIT
  trap 'exit 130' INT TERM
}

leave_testbed() {
  local disk
  set +e
  ! mountpoint -q "$mount" || umount --lazy "$mount"
  [ -z "${mount_process:-}" ] || { kill -KILL "$mount_process"; wait "$mount_process"; } 2>/dev/null
  stop_servers
  [ ${#daemons[@]} = 0 ] || { kill -KILL "${daemons[@]}"; wait "${daemons[@]}"; } 2>/dev/null
  for disk in "${disks[@]}"; do "$top/ops/disks/disk" down "$disk"; done
  rm -rf --one-file-system "$scratch"
}

# add_disks disk|meta COUNT hdd|ssd [PARAMETER=VALUE…]
add_disks() {
  local number
  for number in $(seq "$2"); do
    "$top/ops/disks/disk" up "$scratch/$1$number" "${@:3}"
    disks+=("$scratch/$1$number")
  done
}

# each_disk COMMAND: applies a command of ops/disks/disk to the disks that hold data.
each_disk() {
  local number
  for number in $(seq "$servers"); do "$top/ops/disks/disk" "$1" "$scratch/disk$number"; done
}

# logged COMMAND…: runs a command, and shows its output only if it fails.
logged() { "$@" &>>"$scratch/log" || fail "this command failed: $*" "$(tail "$scratch/log")"; }

# start_daemon COMMAND…: runs a command until the script ends. Linux may divide processor time between sessions, so every server and
# mount gets its own, as under gabion-local.
start_daemon() { setsid "$@" &>>"$scratch/log" & daemons+=($!); }

# Fails if a server has died, because the figures of a smaller cluster would mean nothing.
check_daemons() {
  local daemon
  for daemon in "${daemons[@]}"; do logged kill -0 "$daemon"; done
  check_servers
}

wait_until() { # COMMAND…
  local deadline=$((SECONDS + 300))
  until "$@" &>>"$scratch/log"; do
    [ $SECONDS -lt $deadline ] || fail "timed out waiting for: $*" "$(tail "$scratch/log")"
    sleep 0.2
  done
}

mount_cluster() { run_mount &>>"$scratch/log" & mount_process=$!; wait_until mountpoint -q "$mount"; }
unmount_cluster() { umount "$mount"; logged wait "$mount_process"; mount_process=''; }

# Empties the mount's caches, and drops the servers' file data from the page cache. The servers keep their metadata in memory.
drop_caches() {
  [ -z "${mount_process:-}" ] || { unmount_cluster; mount_cluster; }
  each_disk evict
}

files() { python3 "$top/ops/disks/files.py" "$1" "$mount/$2" "${@:3}"; }
