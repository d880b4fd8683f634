# shellcheck shell=bash disable=SC2154,SC2034
# SeaweedFS for testbed.sh: one master, one filer and three copies. It syncs nothing, which is its default.

s3_key=compare:compare-secret

all_servers_have_joined() { [ "$(curl -fsS "http://$address:9333/dir/status" | grep -o '"Url"' | wc -l)" = "$servers" ]; }

start_servers() {
  local number meta=$scratch/meta1/mnt master=$address:9333
  mkdir -p "$meta"/{master,filer}
  # The programs look for their settings in the current directory, and write logs to the temporary one.
  export TMPDIR=$scratch
  cd "$scratch" || return
  start_daemon weed master -ip "$address" -mdir "$meta/master" -peers none -defaultReplication 002 -volumeSizeLimitMB 1024 -telemetry=false
  for number in $(seq "$servers"); do
    start_daemon weed volume -ip "$address" -port $((8080 + number)) -dir "$scratch/disk$number/mnt" -max 40 -master "$master"
  done
  wait_until all_servers_have_joined
  printf '{"identities": [{"name": "compare", "credentials": [{"accessKey": "%s", "secretKey": "%s"}], "actions": ["Admin"]}]}\n' \
    "${s3_key%:*}" "${s3_key#*:}" >s3.json
  start_daemon weed filer -ip "$address" -master "$master" -defaultStoreDir "$meta/filer" -defaultReplicaPlacement 002 -s3 -s3.config s3.json
  wait_until curl -fsS "http://$address:8888/"
}

start_s3() { s3_url=http://$address:8333; }

run_mount() {
  rm -rf "$scratch/cache"
  mkdir "$scratch/cache"
  exec setsid "${on_client[@]}" weed mount -filer "$address:8888" -dir "$mount" -cacheDir "$scratch/cache" -replication 002
}
