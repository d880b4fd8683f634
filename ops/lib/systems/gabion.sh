# shellcheck shell=bash disable=SC2154,SC2034
# Gabion for testbed.sh: three masters, three replicas and TLS.

gabion_local() { "$(binary gabion-local)" "$@" --dir "$scratch/cluster"; }
gabion_cli() { logged "$(binary gabion)" "$@"; }

# move_node NAME DIRECTORY: makes a node keep its data there.
move_node() {
  mkdir -p "$2/data"
  sed -i "s#\"[^\"]*data\"#\"$2/data\"#" "$scratch/cluster/$1/config.toml"
  logged grep -F "$2/data" "$scratch/cluster/$1/config.toml"
}

start_servers() {
  local number node variables addresses=()
  for node in m{1,2,3} $(seq -f c%g "$servers"); do addresses+=(--address "$node=$address"); done
  logged gabion_local create --tls --chunkservers "$servers" "${addresses[@]}"
  for number in 1 2 3; do move_node "m$number" "$scratch/meta$number/mnt"; done
  for number in $(seq "$servers"); do move_node "c$number" "$scratch/disk$number/mnt"; done
  logged gabion_local up --no-restart
  variables=$(gabion_local env)
  eval "$variables"
}

check_servers() { gabion_cli admin health; }
stop_servers() { gabion_local down &>>"$scratch/log"; }
run_mount() { exec setsid "${on_client[@]}" "$(binary gabion)" mount / "$mount" --foreground "${mount_options[@]}"; }

start_s3() {
  s3_url=http://$address:9000
  s3_key=$("$(binary gabion-s3)" keys add compare --json |
    python3 -c 'import json, sys; print("{access_key_id}:{secret_access_key}".format_map(json.load(sys.stdin)))')
  start_daemon "$(binary gabion-s3)" --listen "$address:9000" --allow-http
}
