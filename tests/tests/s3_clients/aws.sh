#!/usr/bin/env bash
# The AWS command line. Older releases do not read the endpoint from the environment.
aws() { "$CLIENT" --endpoint-url "$AWS_ENDPOINT_URL" "$@"; }
tree=s3://$BUCKET/tree

case $1 in
  upload) aws s3 sync --only-show-errors source "$tree" ;;
  download) aws s3 sync --only-show-errors "$tree" copy ;;
  tour)
    # sync merges two sorted lists: with a key out of order it would delete or send files again.
    aws s3 sync --delete --size-only --page-size 2 source "$tree" >changes
    diff /dev/null changes
    aws s3 mb s3://other
    # A large object is copied in parts.
    aws s3 mv --only-show-errors "$tree/large" s3://other/moved/large
    aws s3 cp s3://other/moved/large - | cmp - source/large
    curl --fail --silent --show-error "$(aws s3 presign "$tree/1 + 1 = 2")" | cmp - 'source/1 + 1 = 2'
    aws s3 rb --force "s3://$BUCKET"
    [ "$(aws s3 ls | cut -d' ' -f3)" = other ]
    ;;
esac
