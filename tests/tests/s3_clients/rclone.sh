#!/usr/bin/env bash
# rclone. Its parts are made small, because it sends less than 200 MiB in one piece.
export RCLONE_CONFIG=rclone.conf
cat >"$RCLONE_CONFIG" <<END
[gabion]
type = s3
provider = Other
endpoint = $AWS_ENDPOINT_URL
region = $AWS_REGION
access_key_id = $AWS_ACCESS_KEY_ID
secret_access_key = $AWS_SECRET_ACCESS_KEY
upload_cutoff = 8M
END
rclone() { "$CLIENT" "$@"; }
tree=gabion:$BUCKET/tree

case $1 in
  upload) rclone sync source "$tree" ;;
  download) rclone sync "$tree" copy ;;
  tour)
    rclone check --s3-list-chunk 2 source "$tree"
    rclone check --s3-list-chunk 2 --s3-list-version 2 --fast-list source "$tree"
    cp -a source changed
    rm -r changed/a/deep
    echo more >>changed/a-b
    mv changed/large changed/a/renamed
    # A new time alone is set by copying the object onto itself.
    touch -d 2001-02-03 changed/a0
    rclone sync --track-renames changed "$tree"
    rclone check --download changed "$tree"
    diff <(rclone lsl changed | sort) <(rclone lsl "$tree" | sort)
    diff <(rclone md5sum changed | sort) <(rclone md5sum "$tree" | sort)
    rclone purge "gabion:$BUCKET"
    rclone lsd gabion: | diff /dev/null -
    ;;
  mount)
    mkdir mounted
    rclone mount --daemon "gabion:$BUCKET" mounted
    trap 'fusermount3 -uz mounted' EXIT
    cp -r source mounted/first
    diff -r source mounted/first
    # The download checks this. The mount itself may still ask for the old keys of files in subdirectories.
    mv mounted/first mounted/tree
    ;;
  versions)
    rclone backend versioning "gabion:$BUCKET" Enabled
    rclone copy source/a "$tree"
    # Older releases accept only whole seconds.
    before=$(($(date +%s) + 1))
    until [ "$(date +%s)" -gt "$before" ]; do sleep 0.1; done
    rclone copyto source/a0 "$tree/b"
    rclone copyto source/a0 "$tree/new"
    rclone deletefile "$tree/deep/c"
    rclone check --download --s3-list-chunk 1 --s3-version-at "$(date -u -d "@$before" +%FT%TZ)" source/a "$tree"
    old=$(rclone lsf --s3-versions "$tree" | grep '^b-v')
    # Before release 1.63, rclone cannot find an old version by its path.
    rclone cat --s3-versions --include "$old" "$tree" | cmp - source/a/b
    rclone backend cleanup-hidden "gabion:$BUCKET"
    [ "$(rclone lsf --s3-versions --recursive "$tree" | xargs)" = 'b new' ]
    rclone purge "gabion:$BUCKET"
    rclone lsd gabion: | diff /dev/null -
    ;;
esac
