#!/usr/bin/env bash
# The AWS command line and curl behind a TLS proxy. The bucket refuses plain HTTP, and one address.
aws() { "$CLIENT" --endpoint-url "${AWS_ENDPOINT_URL/http/https}" --no-verify-ssl "$@"; }
status() { curl --insecure --silent --output /dev/null --write-out '%{http_code}' "$@"; }
deny() {
  printf '{"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::%s/*", "Condition": %s}' "$BUCKET" "$1"
}

case $1 in
  upload)
    plain=$(deny '{"Bool": {"aws:SecureTransport": "false"}}')
    stranger=$(deny '{"IpAddress": {"aws:SourceIp": "127.0.0.9"}}')
    aws s3api put-bucket-policy --bucket "$BUCKET" --policy "{\"Statement\": [$plain, $stranger]}"
    # By default, nginx would drop this signed header.
    aws s3 sync --only-show-errors --metadata my_name.first=ann source "s3://$BUCKET/tree"
    ;;
  download) aws s3 sync --only-show-errors "s3://$BUCKET/tree" copy ;;
  tour)
    url=$(aws s3 presign "s3://$BUCKET/tree/50%2F#~")
    [ "$(status --interface 127.0.0.8 "$url")" = 200 ]
    [ "$(status --interface 127.0.0.9 --header 'X-Forwarded-For: 127.0.0.8' "$url")" = 403 ]
    ;;
esac
