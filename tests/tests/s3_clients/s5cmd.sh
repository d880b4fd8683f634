#!/usr/bin/env bash
# s5cmd, which has 256 requests under way at a time.
s5cmd() { "$CLIENT" --endpoint-url "$AWS_ENDPOINT_URL" "$@"; }
tree=s3://$BUCKET/tree

case $1 in
  upload) s5cmd cp source/ "$tree/" ;;
  download) s5cmd cp "$tree/*" copy/ ;;
  tour)
    s5cmd sync --size-only --delete source/ "$tree/" >changes
    diff /dev/null changes
    s5cmd pipe --part-size 5 "$tree/piped" <source/large
    s5cmd cat "$tree/piped" | cmp - source/large
    # More than one page of a listing, and than one request deletes.
    mkdir many
    for number in {1..1100}; do echo "$number" >"many/$number"; done
    s5cmd --log error sync many/ "s3://$BUCKET/many/"
    s5cmd --log error mv "s3://$BUCKET/many/*" "s3://$BUCKET/moved/"
    s5cmd --log error cp "s3://$BUCKET/moved/*" moved/
    diff -r many moved
    s5cmd --log error rm "s3://$BUCKET/*"
    s5cmd rb "s3://$BUCKET"
    ;;
esac
