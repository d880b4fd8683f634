# shellcheck shell=bash disable=SC2154
# Starts, mounts and stops the systems that ops/disks/measure compares. Both keep three replicas, and have no trash. Only Gabion has TLS.

gabion_local() { "$(binary gabion-local)" "$@" --dir "$scratch/cluster"; }
gabion_cli() { "$(binary gabion)" "$@" &>>"$scratch/log" || fail "gabion $1 failed" "$(tail "$scratch/log")"; }
gabion_mount() { "$(binary gabion)" mount / "$mount" --foreground; }
gabion_stop() { gabion_local down &>>"$scratch/log"; }

gabion_start() {
  local number
  gabion_local create --tls --chunkservers "$servers" >>"$scratch/log"
  for number in $(seq "$servers"); do
    mkdir "$scratch/disk$number/mnt/data"
    sed -i "s#\"[^\"]*data\"#\"$scratch/disk$number/mnt/data\"#" "$scratch/cluster/c$number"/*.toml
  done
  gabion_local up --no-restart &>>"$scratch/log" || fail "cannot start the cluster" "$(tail "$scratch/log")"
  eval "$(gabion_local env)"
  gabion_cli admin config set cluster.trash 0s --apply
  mount_cluster
}

# MooseFS does not accept chunkservers on 127.0.0.1.
moosefs_address=10.77.0.1
moosefs_servers=()

moosefs_mount() { mfsmount "$mount" -f -H $moosefs_address -o mfsdelayedinit; }
moosefs_stop() { [ ${#moosefs_servers[@]} = 0 ] || { kill "${moosefs_servers[@]}"; wait "${moosefs_servers[@]}"; }; }
moosefs_is_ready() { rm -f "$mount/probe" && echo x >"$mount/probe" && [[ $(mfsfileinfo "$mount/probe") = *'copy 3'* ]]; }

moosefs_server() { # PROGRAM DIRECTORY SETTING…
  printf '%s\n' WORKING_USER=root WORKING_GROUP=root "DATA_PATH=$2" "${@:3}" >"$2/settings"
  "$1" -f -c "$2/settings" start &>>"$scratch/log" &
  moosefs_servers+=($!)
}

moosefs_start() {
  local number
  have mfsmaster || fail "MooseFS is not installed" "on Debian, install moosefs-master, moosefs-chunkserver and moosefs-client"
  ip address add $moosefs_address/32 dev lo
  mkdir "$scratch"/{master,c1,c2,c3}
  cp /var/lib/mfs/metadata.mfs.empty "$scratch/master/metadata.mfs"
  echo '* / rw,alldirs,maproot=0' >"$scratch/master/exports"
  moosefs_server mfsmaster "$scratch/master" "EXPORTS_FILENAME=$scratch/master/exports"
  for number in 1 2 3; do
    echo "$scratch/disk$number/mnt" >"$scratch/c$number/disks"
    moosefs_server mfschunkserver "$scratch/c$number" "HDD_CONF_FILENAME=$scratch/c$number/disks" HDD_FSYNC_BEFORE_CLOSE=1 \
      HDD_TEST_SPEED=0 MASTER_HOST=$moosefs_address "CSSERV_LISTEN_PORT=$((9422 + number))"
  done
  mount_cluster
  wait_until mfssetgoal 3 "$mount" >>"$scratch/log"
  mfssettrashtime 0 "$mount" >>"$scratch/log"
  wait_until moosefs_is_ready
}
