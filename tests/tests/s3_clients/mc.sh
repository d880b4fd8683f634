#!/usr/bin/env bash
# MinIO's client, which also publishes prefixes and manages CORS and lifecycle rules.
mc() { "$CLIENT" --quiet --no-color "$@"; }
status() { curl --silent --output /dev/null --write-out '%{http_code}' "$@"; }
export MC_UPDATE=off
mc alias set gabion "$AWS_ENDPOINT_URL" "$AWS_ACCESS_KEY_ID" "$AWS_SECRET_ACCESS_KEY"
# shellcheck disable=SC2153 # the test sets BUCKET
bucket=gabion/$BUCKET url=$AWS_ENDPOINT_URL/$BUCKET

case $1 in
  upload) mc mirror source "$bucket/tree" ;;
  download) mc mirror "$bucket/tree" copy ;;
  tour)
    mc ready gabion | grep 'is ready'
    mc ping --count 1 gabion | grep 'status=ok'
    [ "$(status "$url/tree/a/b")" = 403 ]
    mc anonymous set download "$bucket/tree/a/"
    mc anonymous set upload "$bucket/inbox/"
    mc anonymous get "$bucket/tree/a/" | grep download
    curl --fail --silent --show-error "$url/tree/a/b" | cmp - source/a/b
    [ "$(status "$url?prefix=tree/a/") $(status "$url") $(status "$url/tree/a0")" = '200 403 403' ]
    [ "$(status --upload-file source/a0 "$url/inbox/k") $(status "$url/inbox/k")" = '200 403' ]
    mc anonymous set public "$bucket"
    [ "$(status "$url") $(status --request DELETE "$url/inbox/k")" = '200 204' ]
    mc anonymous set none "$bucket"
    [ "$(status "$url/tree/a0")" = 403 ]

    # This prints a curl command that sends a form.
    mc share upload --json "$bucket/shared" | python3 -c 'import json, sys; print(json.load(sys.stdin)["share"])' >form
    bash -c "$(sed 's|<FILE>|source/large --fail --silent --show-error|' form)"
    mc cat "$bucket/shared" | cmp - source/large

    mc ilm rule add --prefix tree/ --tags kind=log --size-gt 1KiB --expire-days 30 "$bucket"
    mc ilm rule add --prefix tree/a/ --expire-days 7 "$bucket"
    [ "$(mc ilm rule export "$bucket" | grep -o '"Days":[0-9]*' | xargs)" = 'Days:30 Days:7' ]
    mc stat "$bucket/tree/a/b" | grep Expiration
    echo '<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>
      </CORSConfiguration>' >cors.xml
    mc cors set "$bucket" cors.xml
    mc cors get "$bucket" | grep AllowedOrigin
    mc tag set "$bucket" team=web
    mc tag list "$bucket" | grep web
    mc rb --force "$bucket"
    [ -z "$(mc ls gabion)" ]
    ;;
  versions)
    mc version enable "$bucket"
    mc version info "$bucket" | grep enabled
    mc cp source/a0 "$bucket/d/k"
    mc cp source/large "$bucket/d/k"
    mc rm "$bucket/d/k"
    [ "$(mc ls --versions "$bucket/d/k" | grep -Eo 'DEL|PUT' | xargs)" = 'DEL PUT PUT' ]
    mc undo "$bucket/d/k"
    mc cat "$bucket/d/k" | cmp - source/large
    mc undo "$bucket/d/k"
    mc cat "$bucket/d/k" | cmp - source/a0
    mc ilm rule add --noncurrent-expire-days 7 --noncurrent-expire-newer 3 --expire-delete-marker "$bucket"
    mc version suspend "$bucket"
    mc rb --force "$bucket"

    mc mb --with-lock "$bucket"
    mc retention set --default governance 1d "$bucket"
    mc cp source/a0 "$bucket/k"
    mc retention set governance 2d "$bucket/k"
    mc retention info "$bucket/k" | grep GOVERNANCE
    (! mc rm --versions --force "$bucket/k" 2>&1) | grep retained
    mc legalhold set "$bucket/k"
    mc legalhold info "$bucket/k" | grep ON
    (! mc rm --versions --force --bypass "$bucket/k" 2>&1) | grep 'legal hold'
    mc legalhold clear "$bucket/k"
    mc retention clear "$bucket/k"
    mc rm --versions --force "$bucket/k"
    mc rb "$bucket"
    ;;
esac
