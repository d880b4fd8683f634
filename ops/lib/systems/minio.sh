# shellcheck shell=bash disable=SC2154,SC2034
# MinIO for testbed.sh: one process with all disks. With four disks, it stores two data shards and two parity shards.

s3_key=compare:compare-secret

start_servers() {
  start_daemon env "HOME=$scratch" MINIO_UPDATE=off MINIO_BROWSER=off "MINIO_ROOT_USER=${s3_key%:*}" "MINIO_ROOT_PASSWORD=${s3_key#*:}" \
    minio server --address "$address:9000" "$scratch/disk{1...$servers}/mnt/data"
  wait_until curl -fsS "http://$address:9000/minio/health/cluster"
}

start_s3() { s3_url=http://$address:9000; }
