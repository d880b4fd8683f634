# shellcheck shell=bash disable=SC2154
# MooseFS for testbed.sh: one master and three copies. The chunkservers also get the caller's `moosefs_settings`.

moosefs_server() { # PROGRAM DIRECTORY SETTING…
  printf '%s\n' WORKING_USER=root WORKING_GROUP=root "DATA_PATH=$2" "${@:3}" >"$2/settings"
  start_daemon "$1" -f -c "$2/settings" start
}

start_servers() {
  local number master=$scratch/meta1/mnt
  have mfsmaster || fail "MooseFS is not installed" "on Debian, install moosefs-master, moosefs-chunkserver and moosefs-client"
  mkdir -p "$master"
  cp /var/lib/mfs/metadata.mfs.empty "$master/metadata.mfs"
  echo '* / rw,alldirs,maproot=0' >"$master/exports"
  moosefs_server mfsmaster "$master" "EXPORTS_FILENAME=$master/exports"
  for number in $(seq "$servers"); do
    mkdir "$scratch/c$number"
    echo "$scratch/disk$number/mnt" >"$scratch/c$number/disks"
    moosefs_server mfschunkserver "$scratch/c$number" "HDD_CONF_FILENAME=$scratch/c$number/disks" \
      "MASTER_HOST=$address" "CSSERV_LISTEN_PORT=$((9422 + number))" "${moosefs_settings[@]}"
  done
}

run_mount() { exec setsid "${on_client[@]}" mfsmount "$mount" -f -H "$address" -o "mfsdelayedinit,mfsproxy=$client_address"; }

all_servers_have_joined() {
  "${on_client[@]}" mfssetgoal "$servers" "$mount" && rm -f "$mount/probe" && echo x >"$mount/probe" &&
    [[ $("${on_client[@]}" mfsfileinfo "$mount/probe") = *"copy $servers"* ]]
}

prepare_mount() {
  wait_until all_servers_have_joined
  logged "${on_client[@]}" mfssetgoal 3 "$mount"
}
