#!/usr/bin/env bash
# restic, whose S3 library signs each piece of a body.
export RESTIC_REPOSITORY=s3:$AWS_ENDPOINT_URL/$BUCKET/backups RESTIC_PASSWORD=secret
restic() { "$CLIENT" --no-cache "$@"; }

case $1 in
  upload)
    [ -e "$BUCKET.made" ] || { restic init && touch "$BUCKET.made"; }
    cd source && restic backup .
    ;;
  download) restic restore latest --target copy ;;
  tour)
    # Without the large file, most of its pack is unused, and prune writes the rest anew.
    (cd source && restic backup --exclude large .)
    restic forget --keep-last 1 --prune
    restic check --read-data
    restic restore latest --target pruned
    [ "$(diff -r source pruned)" = 'Only in source: large' ]
    ;;
esac
